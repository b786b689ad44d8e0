//! Per-address state: phase, incarnation and parked messages.

use super::may_park;
use crate::restart::History;
use crate::{Child, Depth, Incarnation, ReturnReason, Source};
use messages::observer::ChildState;
use messages::{Address, Class, Message, Mono};
use std::sync::Arc;

/// Maximum parked messages per actor. Each peer, device or network sends only a few.
const PARKED_MAX: usize = 256;
/// Maximum parked data and frame bytes per actor: four maximum-size prompts.
const PARKED_BYTES_MAX: usize = 4 << 20;

/// The actor at an address.
#[derive(Debug)]
pub(super) struct Entry {
    /// `None` for a leaf, which is unsupervised.
    pub(super) child: Option<Arc<Child>>,
    pub(super) incarnation: Incarnation,
    pub(super) phase: Phase,
    pub(super) history: History,
    pub(super) starts: u64,
    /// The last state reported to the observer.
    pub(super) shown: Option<ChildState>,
}

/// An actor's lifecycle phase.
#[derive(Debug)]
pub(super) enum Phase {
    /// Under construction; messages are parked.
    Starting(Parked),
    /// Receiving messages.
    Live,
    /// Exited and awaiting restart.
    Waiting { at: Mono, parked: Parked },
    /// The restart budget is exhausted; retried at `at`.
    Failed { at: Mono },
    /// Stopping permanently.
    Stopping,
}

impl Entry {
    pub(super) fn starting(child: Arc<Child>, incarnation: Incarnation) -> Self {
        let leaf = Self::leaf(child.at, incarnation);
        Self {
            child: Some(child),
            phase: Phase::Starting(Parked::default()),
            ..leaf
        }
    }

    pub(super) fn leaf(at: Address, incarnation: Incarnation) -> Self {
        Self {
            child: None,
            incarnation,
            phase: Phase::Live,
            history: History::of(at),
            starts: 1,
            shown: None,
        }
    }

    pub(super) fn restart(&mut self, incarnation: Incarnation, parked: Parked) {
        self.incarnation = incarnation;
        self.starts += 1;
        self.phase = Phase::Starting(parked);
    }

    /// Asserts that parked messages are bounded and data is parked only on the first start.
    pub(super) fn invariants(&self) {
        let (parked, data_may_wait) = match &self.phase {
            Phase::Starting(parked) => (parked, self.starts <= 1),
            Phase::Waiting { parked, .. } => (parked, false),
            Phase::Live | Phase::Failed { .. } | Phase::Stopping => return,
        };
        assert!(parked.0.len() <= PARKED_MAX, "too many messages wait");
        assert!(parked.bytes() <= PARKED_BYTES_MAX, "too many bytes wait");
        let is_data = |(_, message): &(Source, Message)| !may_park(&message.class());
        assert!(
            data_may_wait || !parked.0.iter().any(is_data),
            "data waits for a restart"
        );
    }

    pub(super) const fn waits_until(&self) -> Option<Mono> {
        match &self.phase {
            Phase::Waiting { at, .. } | Phase::Failed { at } => Some(*at),
            Phase::Starting(_) | Phase::Live | Phase::Stopping => None,
        }
    }
}

impl Phase {
    /// Whether an incarnation has started and not yet exited.
    pub(super) const fn is_begun(&self) -> bool {
        match self {
            Self::Live | Self::Stopping => true,
            Self::Starting(_) | Self::Waiting { .. } | Self::Failed { .. } => false,
        }
    }
}

/// Messages awaiting a restart, in arrival order.
#[derive(Debug, Default)]
pub(super) struct Parked(Vec<(Source, Message)>);

impl Parked {
    /// Parks the message, or returns it with a reason. Data is parked only on the first start,
    /// because the sender cannot know that the actor is still starting.
    pub(super) fn park(
        &mut self,
        from: Source,
        message: Message,
        first_start: bool,
    ) -> Result<Message, Box<(Message, ReturnReason)>> {
        let class = message.class();
        if !may_park(&class) && !first_start {
            crate::sometimes!(true, "kernel: data does not wait for a restart");
            return Err(Box::new((message, ReturnReason::Busy)));
        }
        if let Class::Coalesce(key) = &class {
            let key = Class::Coalesce(key.clone());
            crate::sometimes!(
                self.0.iter().any(|(_, waiting)| waiting.class() == key),
                "kernel: a waiting message is replaced"
            );
            self.0.retain(|(_, waiting)| waiting.class() != key);
        }
        let depth = Depth::of(&class);
        let bytes = self.bytes() + depth.data_bytes + depth.frame_bytes;
        if self.0.len() >= PARKED_MAX || bytes > PARKED_BYTES_MAX {
            crate::sometimes!(
                self.0.len() >= PARKED_MAX,
                "kernel: too many messages wait for a restart"
            );
            crate::sometimes!(
                bytes > PARKED_BYTES_MAX,
                "kernel: too many bytes wait for a restart"
            );
            return Err(Box::new((message, ReturnReason::ParkFull)));
        }
        self.0.push((from, message.clone()));
        Ok(message)
    }

    /// Total parked data and frame bytes.
    fn bytes(&self) -> usize {
        let each = self
            .0
            .iter()
            .map(|(_, message)| Depth::of(&message.class()));
        each.map(|depth| depth.data_bytes + depth.frame_bytes).sum()
    }

    /// Splits off the data messages, which may not stay parked across a restart.
    pub(super) fn without_data(self) -> (Self, Vec<(Source, Message)>) {
        let (waiting, data) = self
            .0
            .into_iter()
            .partition(|(_, message)| may_park(&message.class()));
        (Self(waiting), data)
    }

    pub(super) fn into_messages(self) -> impl Iterator<Item = (Source, Message)> {
        self.0.into_iter()
    }
}
