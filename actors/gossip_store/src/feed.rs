//! Forwards records to the lender and the placer, which act on them.

use crate::registers::Registers;
use kernel::Outbox;
use messages::lender::{Records, Register};
use messages::{Address, Kind, Message, RecordKey, lender, placer};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An actor that reads some kinds of records.
pub(crate) struct Reader {
    address: Address,
    reads: fn(Kind) -> bool,
    /// The kinds without which it has nothing to do.
    needs: fn(Kind) -> bool,
    message: fn(Box<Records>) -> Message,
}

pub(crate) const LENDER: Reader = Reader {
    address: Address::Lender,
    reads: Kind::is_for_lender,
    needs: Kind::is_for_lender,
    message: |it| Message::Lender(lender::Input::Records(it)),
};

pub(crate) const PLACER: Reader = Reader {
    address: Address::Placer,
    reads: Kind::is_for_placer,
    needs: |kind| kind == Kind::TARGET,
    message: |it| Message::Placer(placer::Input::Records(it)),
};

/// Sends nothing and does not watch its reader until there is a record that the reader needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Feed {
    #[default]
    Unused,
    /// The reader has every record except the pending changes.
    InSync,
    /// The reader is down or has a full mailbox. The kernel schedules the resync.
    Waiting,
    Due,
}

impl Feed {
    pub(crate) fn advance(
        &mut self,
        reader: &Reader,
        changed: &BTreeSet<Register>,
        registers: &Registers,
        out: &mut Outbox,
    ) {
        let changed = changed.iter().filter(|it| (reader.reads)(it.0));
        let is_due = match self {
            Self::Unused => changed.clone().any(|it| (reader.needs)(it.0)),
            Self::InSync => changed.clone().next().is_some(),
            Self::Waiting => false,
            Self::Due => true,
        };
        if !is_due {
            return;
        }
        if *self == Self::Unused {
            out.watch(reader.address);
        }
        let is_all = std::mem::replace(self, Self::InSync) != Self::InSync;
        let values = if is_all {
            let all = registers.all().map(|signed| &signed.record);
            let wanted = all.filter(|it| (reader.reads)(it.kind));
            let value =
                |it: &messages::Record| ((it.kind, it.author, it.id.clone()), it.value.clone());
            wanted.map(value).collect()
        } else {
            let value = |it: &Register| {
                let signed = registers.get(&RecordKey::of(it.0, it.1, &it.2));
                (it.clone(), signed.and_then(|it| it.record.value.clone()))
            };
            changed.map(value).collect()
        };
        out.tell((reader.message)(Box::new(Records {
            network: registers.network(),
            me: registers.me(),
            is_all,
            values,
        })));
    }
}
