//! Locks that a panic does not spoil: what they guard is whole after each change.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A lock that is taken whether or not a task that held it has panicked.
pub trait Locked<T> {
    /// Waits for the lock.
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T> Locked<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
