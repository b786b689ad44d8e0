//! The memory for the bodies of requests, with all copies that are made of them.
//!
//! Text and files have a pool each, so that uploads never block chats. Keys and guests together get
//! a part of each pool, and the rest stays free for the owner. An account leaves as much text
//! memory free as its other bodies hold, so that no batch keeps another account's chat out.

use crate::config::HttpLimits;
use crate::error::ApiError;
use host::Locked;
use lending::Account;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of memory for each byte of a body: the body, a string that is parsed from it, that string
/// without line breaks, and the decoded file. Later copies, for the engine, replace these.
pub(crate) const COPIES: usize = 4;
/// Bytes of a body that are not counted: a usual chat message is never refused, and all connections
/// of a port together hold 32 MiB of them.
const FREE_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Budget {
    /// Bytes of a body that count as text. The rest counts as files.
    text_max: usize,
    text: Pool,
    files: Pool,
    /// Each account's KiB of text, while it holds any.
    accounts: Mutex<BTreeMap<Account, Weak<Semaphore>>>,
}

/// Its permits are KiB of bodies.
#[derive(Debug)]
struct Pool {
    kib: usize,
    all: Arc<Semaphore>,
    others: Arc<Semaphore>,
}

/// One body's part of the budget, while it is read.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    text: Held,
    files: Held,
    /// The same as `text`, from its account's count.
    counted: Option<OwnedSemaphorePermit>,
}

#[derive(Debug, Default)]
struct Held {
    all: Option<OwnedSemaphorePermit>,
    others: Option<OwnedSemaphorePermit>,
}

/// A whole body's part of the budget, which is free again once nobody holds this.
#[derive(Clone, Debug, Default)]
pub struct MemoryReservation {
    _held: Option<Arc<Claim>>,
}

impl From<Claim> for MemoryReservation {
    fn from(claim: Claim) -> Self {
        Self {
            _held: (claim.text.all.is_some() || claim.files.all.is_some()).then(|| Arc::new(claim)),
        }
    }
}

impl Budget {
    pub(crate) fn new(limits: &HttpLimits) -> Self {
        Self {
            text_max: limits.body_bytes,
            text: Pool::new(limits.text_memory),
            files: Pool::new(limits.file_memory),
            accounts: Mutex::default(),
        }
    }

    /// The largest body that ever has room.
    pub(crate) const fn body_max(&self, is_owner: bool) -> usize {
        self.text_max + share(self.files.kib, is_owner) * 1024
    }

    /// Makes a claim cover a body of so many bytes.
    pub(crate) fn grow(
        &self,
        claim: &mut Claim,
        bytes: usize,
        account: &Account,
    ) -> Result<(), ApiError> {
        let is_owner = *account == Account::Owner;
        let text = bytes.min(self.text_max);
        let counted = text.saturating_sub(FREE_BYTES);
        let grown = (self.count(&mut claim.counted, counted / 1024, account))
            .and_then(|()| self.text.grow(&mut claim.text, counted, is_owner))
            .and_then(|()| self.files.grow(&mut claim.files, bytes - text, is_owner));
        grown.ok_or_else(|| {
            ApiError::overloaded(
                "This computer is handling too many large requests. Try again in a moment.",
            )
        })
    }

    /// Counts a body's text for its account, unless that has its share already.
    fn count(
        &self,
        counted: &mut Option<OwnedSemaphorePermit>,
        kib: usize,
        account: &Account,
    ) -> Option<()> {
        if kib == 0 {
            return Some(());
        }
        let mut accounts = self.accounts.locked();
        accounts.retain(|_, it| it.strong_count() > 0);
        let known = accounts.get(account).and_then(Weak::upgrade);
        let its = known.unwrap_or_else(|| Arc::new(Semaphore::new(self.text.kib)));
        accounts.insert(account.clone(), Arc::downgrade(&its));
        drop(accounts);
        let own = counted
            .as_ref()
            .map_or(0, OwnedSemaphorePermit::num_permits);
        let others = self.text.kib - its.available_permits() - own;
        let pool = match *account == Account::Owner {
            true => &self.text.all,
            false => &self.text.others,
        };
        (others <= pool.available_permits() + own).then_some(())?;
        acquire(&its, counted, kib)
    }
}

impl Pool {
    fn new(memory: usize) -> Self {
        let kib = memory / COPIES / 1024;
        Self {
            kib,
            all: Arc::new(Semaphore::new(kib)),
            others: Arc::new(Semaphore::new(share(kib, false))),
        }
    }

    fn grow(&self, held: &mut Held, bytes: usize, is_owner: bool) -> Option<()> {
        if !is_owner {
            acquire(&self.others, &mut held.others, bytes / 1024)?;
        }
        acquire(&self.all, &mut held.all, bytes / 1024)
    }
}

/// A quarter is the owner's alone.
const fn share(kib: usize, is_owner: bool) -> usize {
    if is_owner { kib } else { kib - kib / 4 }
}

/// Makes `held` have `kib` permits, if there are enough.
fn acquire(
    from: &Arc<Semaphore>,
    held: &mut Option<OwnedSemaphorePermit>,
    kib: usize,
) -> Option<()> {
    let missing = kib.saturating_sub(held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
    if missing > 0 {
        let more = Arc::clone(from).try_acquire_many_owned(u32::try_from(missing).ok()?);
        match held {
            Some(held) => held.merge(more.ok()?),
            None => *held = Some(more.ok()?),
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn fill(budget: &Budget, bytes: usize, is_owner: bool) -> Vec<MemoryReservation> {
        let account = if is_owner {
            Account::Owner
        } else {
            Account::Guests
        };
        let next = || {
            let mut claim = Claim::default();
            budget.grow(&mut claim, bytes, &account).ok()?;
            Some(MemoryReservation::from(claim))
        };
        std::iter::from_fn(next).take(1_000).collect()
    }

    #[test]
    fn bodies_and_their_copies_fit_the_memory_of_small_and_large_computers() {
        for (memory, at_once) in [(1_024 * MIB, 1), (4_096 * MIB, 5), (65_536 * MIB, 8)] {
            let budget = Budget::new(&HttpLimits::for_memory(memory as u64));
            let (files, texts) = (fill(&budget, 63 * MIB, true), fill(&budget, 4 * MIB, true));
            assert_eq!(files.len(), at_once);
            let taken = (files.len() * 63 + texts.len() * 4) * MIB * COPIES;
            assert!(!texts.is_empty() && taken < memory / 2, "{taken}");
            assert_eq!(fill(&budget, FREE_BYTES, false).len(), 1_000);
        }
    }

    #[test]
    fn one_accounts_batch_leaves_room_for_anothers_chat() {
        let budget = Budget::new(&HttpLimits::DEFAULT);
        for is_owner in [false, true] {
            let batch = fill(&budget, 200 << 10, is_owner);
            let (mut claim, key) = (Claim::default(), Account::Key(messages::Name::new("chat")));
            assert!(batch.len() > 250 && budget.grow(&mut claim, 4 * MIB, &key).is_ok());
        }
    }

    #[test]
    fn keys_and_guests_cannot_take_the_owners_part() {
        let budget = Budget::new(&HttpLimits::DEFAULT);
        for bytes in [4 * MIB, 63 * MIB] {
            let held = fill(&budget, bytes, false);
            assert!(!held.is_empty() && !fill(&budget, bytes, true).is_empty());
        }
    }
}
