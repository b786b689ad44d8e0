//! Forwards the records that define network-wide limits to the lender.

use crate::registers::Registers;
use kernel::Outbox;
use messages::lender::{Input, Records, Register};
use messages::{Address, Message, RecordKey};
use serde::{Deserialize, Serialize};

/// Sends nothing and does not watch the lender until there is such a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LenderFeed {
    #[default]
    Unused,
    /// The lender has every record except the pending changes.
    InSync,
    /// The lender is down or has a full mailbox. The kernel schedules the resync.
    Waiting,
    Due,
}

impl LenderFeed {
    pub(crate) fn advance(&mut self, registers: &mut Registers, out: &mut Outbox) {
        let changed = registers.take_for_lender();
        if *self == Self::Waiting || *self != Self::Due && changed.is_empty() {
            return;
        }
        if *self == Self::Unused {
            out.watch(Address::Lender);
        }
        let is_all = std::mem::replace(self, Self::InSync) != Self::InSync;
        let values = if is_all {
            let all = registers.all().map(|signed| &signed.record);
            let wanted = all.filter(|it| it.kind.is_for_lender());
            let value =
                |it: &messages::Record| ((it.kind, it.author, it.id.clone()), it.value.clone());
            wanted.map(value).collect()
        } else {
            let value = |it: Register| {
                let signed = registers.get(&RecordKey::of(it.0, it.1, &it.2));
                (it, signed.and_then(|signed| signed.record.value.clone()))
            };
            changed.into_iter().map(value).collect()
        };
        out.tell(Message::Lender(Input::Records(Box::new(Records {
            network: registers.network(),
            me: registers.me(),
            is_all,
            values,
        }))));
    }
}
