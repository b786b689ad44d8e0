//! Keeps the next free places under `at-once` for the people who were turned away.

use lending::{Account, PERSONS_MAX};
use messages::{Micros, Wall};
use serde::{Deserialize, Serialize};

/// The waiting people, longest wait first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Claims(Vec<Claim>);

#[derive(Debug, Serialize, Deserialize)]
struct Claim {
    who: Account,
    asked: Wall,
    /// A person who asked only once has probably found another provider.
    has_retried: bool,
}

impl Claims {
    /// Whether one of the `most` places is left for `account`. Waiting people come first if they
    /// hold fewer places, or as many and have waited longer. `holders` has an entry for each place
    /// in use.
    pub(crate) fn leave_room(
        &mut self,
        now: Wall,
        account: &Account,
        holders: &[&Account],
        most: u32,
    ) -> bool {
        (self.0).retain(|it| it.asked <= now && now.since(it.asked) < CLAIM_TTL);
        let free = (most as usize).saturating_sub(holders.len());
        let held = |who: &Account| holders.iter().filter(|it| **it == who).count();
        let position = self.0.iter().position(|it| it.who == *account);
        let own = (held(account), position.unwrap_or(usize::MAX));
        let claims = self.0.iter().enumerate();
        let ahead = claims.filter(|(at, it)| it.has_retried && (held(&it.who), *at) < own);
        ahead.take(free).count() < free
    }

    pub(crate) fn renew(&mut self, now: Wall, account: &Account) {
        if let Some(claim) = self.0.iter_mut().find(|it| it.who == *account) {
            (claim.asked, claim.has_retried) = (now, true);
        } else if self.0.len() < PERSONS_MAX {
            self.0.push(Claim {
                who: account.clone(),
                asked: now,
                has_retried: false,
            });
        }
    }

    pub(crate) fn remove(&mut self, account: &Account) {
        self.0.retain(|it| it.who != *account);
    }
}

/// A refused client is told to retry after a second.
const CLAIM_TTL: Micros = Micros::from_secs(2);
