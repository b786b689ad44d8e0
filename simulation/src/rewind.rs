//! Replays the recorded inputs of a live actor through the same code.

use crate::Error;
use actor::Registration;
use actor::runtime::Registry;
use kernel::{Ctx, DynMachine, Entropy, Exit, Outbox, Recorded, Signed, Signer, View};
use messages::{NodeId, Now, Signature};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::vec::IntoIter;

/// An iterator that replays a recording and yields the result of each step.
pub struct Rewound {
    machine: Box<dyn DynMachine>,
    inputs: IntoIter<(Now, kernel::StepInput)>,
    view: View,
    has_failed: bool,
    /// A summary of the recording: the actor, and how many steps were kept and omitted.
    pub about: String,
    /// How the recorded incarnation exited, or `None` if it was still running.
    pub end: Option<Exit>,
}

/// One replayed step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewind {
    /// The actor's clocks.
    pub now: Now,
    /// The step's input.
    pub input: String,
    /// The step's effects, in order.
    pub effects: Vec<String>,
    /// State changes, as (name, before, after).
    pub changed: Vec<(&'static str, String, String)>,
    /// The error, if the step failed.
    pub failure: Option<String>,
}

impl Rewound {
    /// Parses a recording written by `mesh-node rewind`.
    ///
    /// # Errors
    /// If the bytes are not a recording, or come from another release.
    pub fn open(bytes: &[u8]) -> Result<Self, Error> {
        Self::read(bytes, &Registry::default()).map_err(Error::Invalid)
    }

    /// Parses an application actor's recording, to replay it through that actor's code.
    ///
    /// # Errors
    /// As for [`Self::open`], or if the recording is of a different actor.
    pub fn open_with(bytes: &[u8], actor: Registration) -> Result<Self, Error> {
        let apps = Registry::new([actor]).map_err(Error::invalid)?;
        Self::read(bytes, &apps).map_err(Error::Invalid)
    }

    fn read(bytes: &[u8], apps: &Registry) -> Result<Self, String> {
        let recorded = Recorded::parse(bytes).ok_or(
            "this is no recording of `mesh-node rewind`, or one of another release: use the \
             mesh-sim of the same source",
        )?;
        let origin = &recorded.origin;
        let ctx = Ctx {
            entropy: Entropy::from_seed(origin.entropy),
            signer: Arc::new(KeylessSigner(origin.node)),
            tree: Some(driver_gossip::tree),
        };
        let at = origin.at;
        let machine = crate::executor::build(apps, &origin.seed, ctx);
        let mut machine = machine.ok_or_else(|| match at.profile().is_driver {
            true => format!("{at} is a driver: it has no steps of its own"),
            false => format!(
                "{at} is an actor of another program: replay it there, with \
                 `simulation::Rewound::open_with`"
            ),
        })?;
        if let Some(state) = &recorded.state {
            machine.restore(state).map_err(|failure| failure.0)?;
        }
        let (steps, left_out) = (recorded.inputs.len(), recorded.left_out);
        let about = format!("{}: {steps} steps, {left_out} others left out", origin.at);
        Ok(Self {
            view: machine.view(),
            machine,
            inputs: recorded.inputs.into_iter(),
            has_failed: false,
            about,
            end: recorded.end,
        })
    }
}

impl Iterator for Rewound {
    type Item = Rewind;

    fn next(&mut self) -> Option<Rewind> {
        if self.has_failed {
            return None;
        }
        let (now, input) = self.inputs.next()?;
        let text = format!("{input:?}");
        let mut out = Outbox::new();
        // Treat a panic as a normal result: the recorded actor may have panicked too.
        let taken = catch_unwind(AssertUnwindSafe(|| {
            let result = self.machine.step(now, input, &mut out);
            if result.is_ok() {
                self.machine.invariants();
            }
            result
        }));
        let failure = match taken {
            Ok(result) => result.err().map(|failure| failure.0),
            Err(_) => Some("it panics".to_owned()),
        };
        self.has_failed = failure.is_some();
        let now_seen = match self.has_failed {
            true => self.view.clone(),
            false => self.machine.view(),
        };
        let before = std::mem::replace(&mut self.view, now_seen);
        Some(Rewind {
            now,
            input: text,
            effects: out.effects().iter().map(|it| format!("{it:?}")).collect(),
            changed: changes(&before, &self.view),
            failure,
        })
    }
}

impl std::fmt::Debug for Rewound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rewound")
            .field("about", &self.about)
            .finish_non_exhaustive()
    }
}

fn changes(before: &View, after: &View) -> Vec<(&'static str, String, String)> {
    let phase = ("phase", before.phase.to_owned(), after.phase.to_owned());
    let facts = after.facts.iter().map(|(name, value)| {
        let old = before.facts.iter().find(|(known, _)| known == name);
        let old = old.map_or_else(String::new, |(_, value)| value.clone());
        (*name, old, value.clone())
    });
    let all = std::iter::once(phase).chain(facts);
    all.filter(|(_, old, new)| old != new).collect()
}

/// Replaces the node's key, which is never recorded. Its signatures are placeholders.
#[derive(Debug)]
struct KeylessSigner(NodeId);

impl Signer for KeylessSigner {
    fn node(&self) -> NodeId {
        self.0
    }

    fn sign(&self, _bytes: &[u8]) -> Signature {
        Signature::from_bytes(&UNSIGNED)
    }

    fn verify(&self, signed: &Signed<'_>, check: fn(&Signed<'_>) -> bool) -> bool {
        let is_own = signed.key == &self.0.0 && signed.signature.to_bytes() == UNSIGNED;
        is_own || check(signed)
    }
}

const UNSIGNED: [u8; 64] = [0; 64];

#[cfg(test)]
mod tests {
    use super::Rewound;
    use kernel::{Incarnation, Now, Origin, Recording, Signal, StepInput};
    use messages::router::Input;
    use messages::{Address, Message, NodeId, RequestId, Seed};

    #[test]
    fn replays_recording_step_by_step() {
        let incarnation = Incarnation { boot: 1, n: 7 };
        let mut recording = Recording::new(Origin {
            node: NodeId([1; 32]),
            at: Address::Router,
            incarnation,
            seed: Seed::Router,
            entropy: [3; 32],
        });
        let started = StepInput::Signal(Signal::Started(incarnation));
        recording.push(Now::default(), &started);
        let query = messages::router::Query::first(RequestId { boot: 1, n: 1 }, "tiny");
        let later = Now {
            mono: messages::Mono(900_000),
            ..Now::default()
        };
        let route = Message::Router(Input::Route(Box::new(query)));
        recording.push(later, &StepInput::Message(route));
        let rewound = Rewound::open(&recording.to_bytes()).unwrap();
        assert!(rewound.about.contains("router: 2 steps"), "{rewound:?}");
        let steps: Vec<_> = rewound.collect();
        assert_eq!(steps.len(), 2);
        assert!(steps[0].effects.iter().any(|it| it.contains("Watch")));
        assert!(
            steps[1]
                .effects
                .iter()
                .any(|it| it.contains("UnknownModel"))
        );
        assert!(steps.iter().all(|step| step.failure.is_none()));
        assert!(Rewound::open(b"x").is_err());
    }
}
