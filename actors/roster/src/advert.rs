//! This node's own record, which introduces it to its neighbours. The catalog publisher supplies
//! its value; the record is signed again only when the value has changed.

use crate::identity::Identity;
use crate::members::Addrs;
use bytes::Bytes;
use messages::wire::latest::{Introduction, Load};
use messages::{Accepting, DeviceId, Kind, ModelId, SignedRecord, Stamp, Wall, peer_session};
use serde::{Deserialize, Serialize};

/// What each device serves, and whom this node's user lets use it.
type Serves = (Vec<(ModelId, DeviceId)>, Accepting);

/// What this node offers, as the catalog publisher reports it, and the record that was signed last.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Advert {
    serves: Option<Serves>,
    /// How busy the devices are together.
    load: Load,
    addrs: Option<Addrs>,
    /// The value that the record should have; `None` until the publisher has reported.
    value: Option<Bytes>,
    /// The highest stamp that may be durable.
    stamp: Stamp,
    own: OwnRecord,
    /// Whether a record is on its way to the disk. The next one waits for it.
    is_writing: bool,
}

/// The record that was signed last.
#[derive(Debug, Default, Serialize, Deserialize)]
enum OwnRecord {
    #[default]
    None,
    /// As the disk has it. Peers do not see it: what this node offers may have changed since.
    Loaded(SignedRecord),
    /// The publisher has reported the same value in this incarnation.
    Confirmed(SignedRecord),
}

/// The next thing to do for this node's record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Publish {
    /// The stored record still holds: show it to the neighbours.
    Show,
    /// Write this new record, then call [`Advert::written`].
    Write(Box<SignedRecord>),
}

/// How this node's addresses have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    Same,
    Added,
    /// An address is gone, and links may have died with it.
    Moved,
}

impl Advert {
    /// Where this node listens; `None` until the transport has reported.
    pub(crate) fn addrs(&self) -> Option<Addrs> {
        self.addrs.clone()
    }

    pub(crate) fn bind(&mut self, addrs: &Addrs) -> Bound {
        match self.addrs.replace(addrs.clone()) {
            Some(before) if before == *addrs => Bound::Same,
            Some(before) if before.iter().any(|addr| !addrs.contains(addr)) => Bound::Moved,
            Some(_) | None => Bound::Added,
        }
    }

    /// Whether members may use this node, as far as it is known.
    pub(crate) fn accepting(&self) -> Option<Accepting> {
        self.serves.as_ref().map(|(_, accepting)| *accepting)
    }

    /// What a session is told. `None` until the user's choice is known, which may be no: until
    /// then, sessions keep what an earlier incarnation of this roster told them.
    pub(crate) fn serves(&self) -> Option<peer_session::Input> {
        let (serves, accepting) = self.serves.clone()?;
        Some(peer_session::Input::Serves(serves, accepting))
    }

    /// Returns what sessions are told, if anything has changed.
    pub(crate) fn set_serves(&mut self, serves: Serves) -> Option<peer_session::Input> {
        let before = self.serves.replace(serves);
        self.serves().filter(|_| before != self.serves)
    }

    pub(crate) const fn load(&self) -> peer_session::Input {
        peer_session::Input::Load(self.load)
    }

    /// Returns what sessions are told, if the load has changed.
    pub(crate) fn set_load(&mut self, load: Load) -> Option<peer_session::Input> {
        (std::mem::replace(&mut self.load, load) != load).then(|| self.load())
    }

    pub(crate) fn set_value(&mut self, value: Bytes) {
        self.value = Some(value);
    }

    /// Takes this node's record from the database.
    pub(crate) fn restore(&mut self, record: Option<SignedRecord>) {
        let Some(record) = record else { return };
        self.raise_stamp(record.record.stamp);
        if matches!(self.own, OwnRecord::None) {
            self.own = OwnRecord::Loaded(record);
        }
    }

    pub(crate) fn raise_stamp(&mut self, stamp: Stamp) {
        self.stamp = self.stamp.max(stamp);
    }

    /// Signs a new record if the value has changed. The stored record must have been restored.
    pub(crate) fn publish(&mut self, node: &Identity, now: Wall) -> Option<Publish> {
        let value = self.value.clone().filter(|_| !self.is_writing)?;
        let is_same = |signed: &SignedRecord| signed.record.value.as_ref() == Some(&value);
        match &self.own {
            OwnRecord::Confirmed(signed) if is_same(signed) => None,
            OwnRecord::Loaded(signed) if is_same(signed) => {
                self.own = OwnRecord::Confirmed(signed.clone());
                Some(Publish::Show)
            }
            OwnRecord::None | OwnRecord::Loaded(_) | OwnRecord::Confirmed(_) => {
                self.stamp = Stamp(now.0.max(self.stamp.0.saturating_add(1)));
                self.is_writing = true;
                let record = node.record(Kind::CAPABILITIES, "", self.stamp, value);
                Some(Publish::Write(record.into()))
            }
        }
    }

    /// The record is durable, and peers may see it.
    pub(crate) fn written(&mut self, record: SignedRecord) {
        (self.own, self.is_writing) = (OwnRecord::Confirmed(record), false);
    }

    /// This node as it is introduced to others, once its record is confirmed.
    pub(crate) fn introduction(&self, node: &Identity) -> Option<Introduction> {
        let OwnRecord::Confirmed(record) = &self.own else {
            return None;
        };
        Some(Introduction {
            record: record.clone(),
            credential: node.seed.credential.clone(),
        })
    }
}
