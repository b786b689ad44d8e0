//! What a console is shown besides the snapshot: the work of the actors, the way of requests, and
//! the log.

use crate::bounded::{Label, List};
use crate::limits::{LOG_LINE_BYTES_MAX, NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::request_proxy::{Failure, GaveUp};
use crate::router::{Because, Loss, NoRoute, OTHERS_MAX, Other, Why, WhyNot};
use crate::{Address, DeviceId, EndReason, Micros, NodeId, Refusal, RequestId, Wall};
use serde::{Deserialize, Serialize};
use std::fmt;

/// How many events a console has read since the node's boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Steps of requests.
    pub steps: u64,
    /// Lines of the log.
    pub lines: u64,
}

/// The events after a cursor. A node keeps the newest: a slow console misses others, and is told
/// how many.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page<T> {
    /// The events, the oldest first.
    pub events: Vec<T>,
    /// Where the next page begins.
    pub next: u64,
    /// Events after the cursor that the node does not have any more.
    pub missed: u64,
}

/// The work of one actor since it started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorWork {
    /// Which actor.
    pub address: Address,
    /// Messages and signals that wait in its mailbox.
    pub waiting: u64,
    /// Messages and signals that it took.
    pub handled: u64,
    /// The longest time that one of them took, of those while a console is attached.
    pub slowest: Micros,
    /// When an earlier incarnation last failed, and why.
    pub failure: Option<(Wall, Label<REASON_BYTES_MAX>)>,
    /// What it is like inside; nothing before a console has looked for a moment, and for some
    /// drivers.
    pub inside: Option<Inside>,
}

/// Figures of one actor: twice as many as any has.
const FACTS_MAX: usize = 24;

/// An actor's state, as it shows it: never the text of a user, never a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inside {
    /// The phase that it is in.
    pub phase: Label<NAME_BYTES_MAX>,
    /// Its figures, by name.
    pub facts: List<(Label<NAME_BYTES_MAX>, Label<REASON_BYTES_MAX>), FACTS_MAX>,
}

/// One step of a request on its way through this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestStep {
    /// When.
    pub at: Wall,
    /// The request's id. It has the same id on every node that it passes.
    pub request: RequestId,
    /// The node whose client asked; nothing where it is this one.
    pub origin: Option<NodeId>,
    /// What happened.
    pub step: Step,
}

/// What happens to a request. Nothing of it is what was asked or answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// A client of this node asks.
    Received {
        /// The model, as the client names it.
        model: Label<NAME_BYTES_MAX>,
    },
    /// The router chose a provider.
    Routed {
        /// For which attempt.
        attempt: u32,
        /// Which node.
        provider: NodeId,
        /// Why this one.
        why: Why,
        /// Providers that were not chosen.
        others: List<Other, OTHERS_MAX>,
    },
    /// The router found no provider.
    NotRouted {
        /// For which attempt.
        attempt: u32,
        /// Why.
        why: NoRoute,
        /// Providers that cannot serve it now.
        others: List<Other, OTHERS_MAX>,
    },
    /// A peer is asked to compute it.
    Sent {
        /// In which attempt.
        attempt: u32,
        /// Which peer.
        provider: NodeId,
        /// Tokens that an earlier provider computed: the peer resumes after them.
        tokens: u64,
    },
    /// A device of this node computes it.
    Computed {
        /// In which attempt.
        attempt: u32,
        /// Which device.
        device: DeviceId,
        /// The peer whose client asked; nothing where it is a client of this node.
        origin: Option<NodeId>,
        /// Tokens that an earlier provider computed.
        tokens: u64,
    },
    /// A provider did not finish it.
    Lost {
        /// Which node.
        provider: NodeId,
        /// Why.
        why: Loss,
    },
    /// The client has the first text.
    FirstText,
    /// The answer is complete.
    Finished {
        /// Why it ended.
        reason: EndReason,
        /// Tokens of the answer.
        tokens: u32,
        /// Providers that computed them.
        providers: u32,
    },
    /// The client got an error.
    Failed {
        /// Why.
        why: Failure,
    },
    /// This node does not compute it for a peer.
    Refused {
        /// Why.
        why: Refusal,
    },
    /// Nobody waits for it any more.
    Abandoned,
    /// The same as [`Self::Routed`] where providers have been measured.
    RoutedWithTime {
        /// For which attempt.
        attempt: u32,
        /// Which node.
        provider: NodeId,
        /// Why this one.
        why: Why,
        /// How long the whole answer is expected to take.
        time: Micros,
        /// Providers that were not chosen.
        others: List<Other, OTHERS_MAX>,
    },
    /// It is answered without some of the client's fields. Consoles before version 0.5 cannot
    /// decode this step.
    Ignored {
        /// Their names.
        names: Label<REASON_BYTES_MAX>,
    },
}

impl Activity {
    /// The same for consoles of release `d298d8a`: they cannot read an answer that has a reason
    /// which they do not know.
    #[must_use]
    pub fn in_first_words(&self) -> Self {
        let mut activity = self.clone();
        for step in &mut activity.steps.events {
            step.step.use_first_words();
        }
        activity
    }
}

/// One line of the node's log.
pub type LogLine = Label<LOG_LINE_BYTES_MAX>;

/// What a console is shown besides the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// The actors that run, requests in progress excepted.
    pub actors: Vec<ActorWork>,
    /// The way of requests.
    pub steps: Page<RequestStep>,
    /// The log.
    pub log: Page<LogLine>,
}

impl<T> Default for Page<T> {
    fn default() -> Self {
        Self {
            events: Vec::new(),
            next: 0,
            missed: 0,
        }
    }
}

impl Step {
    /// One or two words, as the log has them.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Received { .. } => "received",
            Self::Routed { .. } | Self::RoutedWithTime { .. } => "routed",
            Self::NotRouted { .. } => "not routed",
            Self::Sent { tokens: 0, .. } => "sent",
            Self::Sent { .. } => "resumed",
            Self::Computed {
                origin: Some(_), ..
            } => "received from a peer",
            Self::Computed { origin: None, .. } => "computed here",
            Self::Lost { .. } => "lost",
            Self::FirstText => "first text",
            Self::Finished { .. } => "finished",
            Self::Failed { .. } => "failed",
            Self::Refused { .. } => "refused",
            Self::Abandoned => "abandoned",
            Self::Ignored { .. } => "ignored",
        }
    }

    /// Gives the reasons about sleeping computers as ones that consoles without a waker know.
    pub fn forget_sleep(&mut self) {
        if let Self::NotRouted {
            why: why @ NoRoute::Asleep(_),
            ..
        } = self
        {
            *why = NoRoute::NoneLeft;
        } else if let Self::Failed {
            why: why @ Failure::NotWoken(_),
        } = self
        {
            *why = Failure::DeadlineExceeded;
        }
    }

    /// Gives each reason that came after release `d298d8a` as one that is known there, and leaves
    /// out providers without such a one.
    fn use_first_words(&mut self) {
        self.forget_sleep();
        if let Self::RoutedWithTime {
            attempt,
            provider,
            why,
            others,
            ..
        } = self
        {
            *self = Self::Routed {
                attempt: *attempt,
                provider: *provider,
                why: *why,
                others: others.clone(),
            };
        }
        match self {
            Self::Routed { why, others, .. } => {
                if let Because::HasRead | Because::Fast(_) | Because::FewestOwn(_) = why.because {
                    why.because = Because::NoFailure;
                }
                *others = known_at_first(others);
            }
            Self::NotRouted { why, others, .. } => {
                if *why == NoRoute::Removed {
                    *why = NoRoute::UnknownModel;
                } else if *why == NoRoute::Unwanted {
                    *why = NoRoute::NoneLeft;
                }
                *others = known_at_first(others);
            }
            Self::Lost { why, .. } if *why == Loss::Queued => *why = Loss::Busy(0),
            Self::Failed {
                why: Failure::ProvidersLost { why, .. },
            } if *why == GaveUp::Removed => *why = GaveUp::NoneLeft,
            Self::Failed {
                why: why @ Failure::Limited(_),
            } => *why = Failure::Busy { retry_after_ms: 0 },
            Self::Received { .. }
            | Self::Sent { .. }
            | Self::Computed { .. }
            | Self::Lost { .. }
            | Self::FirstText
            | Self::Finished { .. }
            | Self::Failed { .. }
            | Self::Refused { .. }
            | Self::RoutedWithTime { .. }
            | Self::Ignored { .. }
            | Self::Abandoned => {}
        }
    }

    /// The other node that has a part in it.
    #[must_use]
    pub const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Routed { provider, .. }
            | Self::RoutedWithTime { provider, .. }
            | Self::Sent { provider, .. }
            | Self::Lost { provider, .. } => Some(*provider),
            Self::Computed { origin, .. } => *origin,
            Self::Received { .. }
            | Self::NotRouted { .. }
            | Self::FirstText
            | Self::Finished { .. }
            | Self::Failed { .. }
            | Self::Refused { .. }
            | Self::Ignored { .. }
            | Self::Abandoned => None,
        }
    }

    /// The providers that the router did not choose.
    #[must_use]
    pub fn others(&self) -> &[Other] {
        if let Self::Routed { others, .. }
        | Self::RoutedWithTime { others, .. }
        | Self::NotRouted { others, .. } = self
        {
            return others;
        }
        &[]
    }

    /// Whether nothing follows on this node.
    #[must_use]
    pub const fn is_last(&self) -> bool {
        match self {
            Self::Finished { .. }
            | Self::Failed { .. }
            | Self::Refused { .. }
            | Self::Abandoned => true,
            Self::Received { .. }
            | Self::Routed { .. }
            | Self::RoutedWithTime { .. }
            | Self::NotRouted { .. }
            | Self::Sent { .. }
            | Self::Computed { .. }
            | Self::Lost { .. }
            | Self::Ignored { .. }
            | Self::FirstText => false,
        }
    }
}

/// What a user reads beside the step's name: the reason, or how much.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Received { model } => f.write_str(model),
            Self::Ignored { names } => f.write_str(names),
            Self::Routed { why, .. } => write!(f, "{why}"),
            Self::RoutedWithTime { why, time, .. } => {
                write!(f, "{why}")?;
                if let Because::Fast(_) = why.because {
                    // It says the time itself.
                    return Ok(());
                }
                write!(f, "; an answer in about {} ms", time.0 / 1_000)
            }
            Self::NotRouted { why, .. } => write!(f, "{why}"),
            Self::Sent { tokens: 0, .. } | Self::FirstText => Ok(()),
            Self::Sent { tokens, .. } => write!(f, "after {tokens} tokens"),
            Self::Computed { device, tokens, .. } => match tokens {
                0 => write!(f, "device {}", device.0),
                _ => write!(f, "device {}, after {tokens} tokens", device.0),
            },
            Self::Lost { why, .. } => write!(f, "{why}"),
            Self::Finished {
                reason,
                tokens,
                providers,
            } => {
                write!(f, "{tokens} tokens")?;
                if *providers > 1 {
                    write!(f, " by {providers} computers")?;
                }
                match reason {
                    EndReason::Stop => Ok(()),
                    EndReason::Length => f.write_str(", the most allowed"),
                }
            }
            Self::Failed { why } => write!(f, "{why}"),
            Self::Refused { why } => write!(f, "{why}"),
            Self::Abandoned => f.write_str("the client has disconnected, or needs no more text"),
        }
    }
}

/// Providers that were not chosen for a reason that release `d298d8a` knows.
fn known_at_first(others: &List<Other, OTHERS_MAX>) -> List<Other, OTHERS_MAX> {
    let is_known = |other: &&Other| {
        !matches!(
            other.why,
            WhyNot::Unwanted | WhyNot::Unread | WhyNot::Slower | WhyNot::MoreOwn | WhyNot::TextOnly
        )
    };
    List::truncated(others.iter().filter(is_known).copied())
}

#[cfg(test)]
mod tests {
    use super::Step;
    use crate::request_proxy::{Failure, GaveUp};
    use crate::router::{Because, Loss, NoRoute, Other, Why, WhyNot};
    use crate::{List, Micros, NodeId};
    use serde::Serialize;
    use serde::de::DeserializeOwned;

    /// A value of each variant, by the numbers that they have in an answer.
    fn each<T: DeserializeOwned>() -> Vec<T> {
        let value = |number| postcard::from_bytes(&[number, 0, 0, 0]).ok();
        (0..=u8::MAX).map_while(value).collect()
    }

    #[track_caller]
    fn is_known<T: Serialize>(value: &T, count: u8) {
        let number = postcard::to_allocvec(value).unwrap()[0];
        assert!(number < count, "reason {number} of {count}");
    }

    #[test]
    fn a_choice_says_the_expected_time_once() {
        let said = |because| {
            let why = Why {
                is_peer: true,
                because,
                left_out: 0,
            };
            let step = Step::RoutedWithTime {
                attempt: 1,
                provider: NodeId([1; 32]),
                why,
                time: Micros(1_300_000),
                others: List::new(),
            };
            step.to_string()
        };
        assert!(said(Because::Local).ends_with("local first; an answer in about 1300 ms"));
        assert_eq!(
            said(Because::Fast(Micros(1_300_000)))
                .matches("1300")
                .count(),
            1
        );
    }

    /// Release `d298d8a` knows 9 reasons of a choice, 18 against others, 5 of no choice, 15 of a
    /// loss and 4 to give up.
    #[test]
    fn the_first_consoles_know_every_reason_that_they_are_given() {
        let provider = NodeId([1; 32]);
        let others = |why| List::truncated([Other { provider, why }]);
        let told = |mut step: Step| {
            step.use_first_words();
            step
        };
        let (because, against) = (each::<Because>(), each::<WhyNot>());
        assert!(because.len() > 9 && against.len() > 18);
        for (because, against) in because.into_iter().cycle().zip(against) {
            let why = Why {
                is_peer: true,
                because,
                left_out: 0,
            };
            let (attempt, others) = (1, others(against));
            let Step::Routed { why, others, .. } = told(Step::RoutedWithTime {
                attempt,
                provider,
                why,
                time: Micros(5),
                others,
            }) else {
                panic!("another step")
            };
            is_known(&why.because, 9);
            others.iter().for_each(|other| is_known(&other.why, 18));
        }
        for why in each::<NoRoute>() {
            let others = others(WhyNot::Unwanted);
            let Step::NotRouted { why, others, .. } = told(Step::NotRouted {
                attempt: 1,
                why,
                others,
            }) else {
                panic!("another step")
            };
            is_known(&why, 5);
            assert!(others.is_empty());
        }
        for why in each::<Loss>() {
            let Step::Lost { why, .. } = told(Step::Lost { provider, why }) else {
                panic!("another step")
            };
            is_known(&why, 15);
        }
        for why in each::<GaveUp>() {
            let why = Failure::ProvidersLost {
                attempts: 1,
                why,
                engine_error: None,
            };
            let Step::Failed {
                why: Failure::ProvidersLost { why, .. },
            } = told(Step::Failed { why })
            else {
                panic!("another step")
            };
            is_known(&why, 4);
        }
    }
}
