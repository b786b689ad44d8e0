//! Forwards the records that define network-wide limits to the lender.

use crate::registers::Registers;
use kernel::{Deadline, Exit, Outbox, ReturnReason, Watched};
use messages::lender::{Input, Records, Register};
use messages::{Address, Message, Mono, RecordKey};
use serde::{Deserialize, Serialize};

/// Sends nothing and does not watch the lender until there is such a record.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LenderFeed {
    /// Whether the lender has every record except the pending changes.
    is_in_sync: bool,
    /// When to retry a lender that was absent or had a full mailbox.
    watched: Watched,
    is_due: bool,
}

impl LenderFeed {
    pub(crate) fn advance(&mut self, now: Mono, registers: &mut Registers, out: &mut Outbox) {
        let changed = registers.take_for_lender();
        self.is_due |= !self.watched.take_due(now).is_empty();
        if !self.watched.is_empty() || !std::mem::take(&mut self.is_due) && changed.is_empty() {
            return;
        }
        let is_all = !std::mem::replace(&mut self.is_in_sync, true);
        let values = if is_all {
            out.watch(Address::Lender);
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

    pub(crate) fn on_down(&mut self, now: Mono, why: &Exit) {
        self.is_in_sync = false;
        self.is_due = self.watched.on_down(now, Address::Lender, why);
    }

    pub(crate) fn on_returned(&mut self, now: Mono, why: ReturnReason) {
        self.is_in_sync = false;
        self.watched.on_returned(now, Address::Lender, why);
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.watched.deadline()
    }
}
