//! Decides whether a provider may copy the conversation's cache from another one.
//!
//! The request knows where the cache is and the target's prefill speed. Only the target can measure
//! the path between the two, so it aborts a copy that proves slower than prefill.

use messages::Micros;
use messages::router::{CacheLocation, Choice};

/// Whether the chosen provider can import this cache and would save noticeable time.
pub(crate) fn is_worth_copying(kept: &CacheLocation, to: &Choice) -> bool {
    let can_take = to.advert.compute.resumable
        && to.advert.model == kept.model
        && to.advert.details.split.helpers.is_empty();
    let reading = Micros(u64::from(to.prompt_pace) * u64::from(kept.tokens));
    let is_quick = to.prompt_pace > 0 && reading < READING_MIN;
    can_take && !is_quick && to.via.node() != kept.via.node()
}

/// Roughly the cost of a handshake, a snapshot and the first chunks of a copy.
const READING_MIN: Micros = Micros::from_millis(250);
