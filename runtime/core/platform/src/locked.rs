//! Locks that ignore poisoning, for data that is consistent after every update.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Acquires a lock even if a previous holder panicked.
pub trait Locked<T> {
    /// Blocks until the lock is acquired.
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T> Locked<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
