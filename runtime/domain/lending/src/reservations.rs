//! The tokens that requests in progress may still take.

use crate::Account;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) tokens: u64,
    /// Whether a provider has begun the answer, which is never cut from then on.
    pub(crate) has_begun: bool,
}

/// One reservation for each request in progress. The gateway and the sessions bound their number.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Reservations {
    next: u64,
    by_account: BTreeMap<Account, BTreeMap<u64, Reservation>>,
}

impl Reservations {
    pub(crate) fn add(&mut self, account: &Account, tokens: u64) -> u64 {
        self.next += 1;
        let (own, has_begun) = (self.by_account.entry(account.clone()).or_default(), false);
        own.insert(self.next, Reservation { tokens, has_begun });
        self.next
    }

    pub(crate) fn get(&mut self, account: &Account, id: Option<u64>) -> Option<&mut Reservation> {
        self.by_account.get_mut(account)?.get_mut(&id?)
    }

    pub(crate) fn remove(&mut self, account: &Account, id: Option<u64>) {
        if let Some((own, id)) = self.by_account.get_mut(account).zip(id) {
            own.remove(&id);
            if own.is_empty() {
                self.by_account.remove(account);
            }
        }
    }

    /// The tokens of an account's reservations that pass a filter, which also gets their ids.
    pub(crate) fn sum(&self, account: &Account, counts: impl Fn(u64, &Reservation) -> bool) -> u64 {
        let own = self.by_account.get(account).into_iter().flatten();
        let counted = own.filter(|(id, it)| counts(**id, it));
        counted
            .map(|(_, it)| it.tokens)
            .fold(0, u64::saturating_add)
    }
}
