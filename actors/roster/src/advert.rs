//! This node's own record, which introduces it to its neighbours. The catalog publisher supplies
//! the value, and the record is re-signed only when that changes.

use crate::identity::Identity;
use crate::members::Addrs;
use bytes::Bytes;
use messages::wire::{Introduction, Load};
use messages::{Accepting, DeviceId, Kind, ModelId, SignedRecord, Stamp, Wall, peer_session};
use serde::{Deserialize, Serialize};

/// The models on each device, and who may use them.
type Serves = (Vec<(ModelId, DeviceId)>, Accepting);

/// This node's offer, as reported by the catalog publisher, and its latest signed record.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Advert {
    serves: Option<Serves>,
    /// The combined load of all devices.
    load: Load,
    addrs: Option<Addrs>,
    /// The desired record value; `None` until the publisher has reported.
    value: Option<Bytes>,
    /// The highest stamp that may be durable.
    stamp: Stamp,
    own: OwnRecord,
    /// Whether a record write is in flight. The next record waits for it.
    is_writing: bool,
}

/// The latest signed record.
#[derive(Debug, Default, Serialize, Deserialize)]
enum OwnRecord {
    #[default]
    None,
    /// Loaded from disk. Hidden from peers, since it may be out of date.
    Loaded(SignedRecord),
    /// The publisher has reported the same value in this incarnation.
    Confirmed(SignedRecord),
}

/// The next action for this node's record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Publish {
    /// The stored record is still current: send it to the neighbours.
    Show,
    /// Write this new record, then call [`Advert::written`].
    Write(Box<SignedRecord>),
}

/// How this node's addresses have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    Same,
    Added,
    /// An address disappeared, which may have broken links.
    Moved,
}

impl Advert {
    /// This node's listen addresses; `None` until the transport has reported.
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

    /// Whether members may use this node, if known.
    pub(crate) fn accepting(&self) -> Option<Accepting> {
        self.serves.as_ref().map(|(_, accepting)| *accepting)
    }

    /// The `Serves` message for sessions. `None` until the user's choice is known, since it may be
    /// a refusal; until then, sessions keep the value from the previous incarnation.
    pub(crate) fn serves(&self) -> Option<peer_session::Input> {
        let (serves, accepting) = self.serves.clone()?;
        Some(peer_session::Input::Serves(serves, accepting))
    }

    /// Returns the update for sessions, if anything changed.
    pub(crate) fn set_serves(&mut self, serves: Serves) -> Option<peer_session::Input> {
        let before = self.serves.replace(serves);
        self.serves().filter(|_| before != self.serves)
    }

    pub(crate) const fn load(&self) -> peer_session::Input {
        peer_session::Input::Load(self.load)
    }

    /// Returns the update for sessions, if the load changed.
    pub(crate) fn set_load(&mut self, load: Load) -> Option<peer_session::Input> {
        (std::mem::replace(&mut self.load, load) != load).then(|| self.load())
    }

    pub(crate) fn set_value(&mut self, value: Bytes) {
        self.value = Some(value);
    }

    /// Restores this node's record from the database.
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

    /// Marks the record as durable, so that peers may see it.
    pub(crate) fn written(&mut self, record: SignedRecord) {
        (self.own, self.is_writing) = (OwnRecord::Confirmed(record), false);
    }

    /// This node's introduction, once its record is confirmed.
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
