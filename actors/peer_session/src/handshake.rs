//! Hello, Proof, Admit: from a bare connection to mutual admission, separately on each link.
//!
//! Either side may start over at any moment, because its session may restart. A greeting resets
//! what its receiver knew. The side that greets sends its Proof and its Admit after the greeting,
//! in order, so both sides agree again whatever was lost before.

use messages::observer::PeerFact;
use messages::peer_session::Verdict;
use messages::wire::latest::{Deny, Hello, VERSION};
use messages::{Credential, JobLevel, Micros, Mono, Name, Now, Wall};
use serde::{Deserialize, Serialize};

/// The handshake of one link.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Handshake {
    /// When this side last sent Hello on this link.
    hello_sent_at: Option<Mono>,
    /// Nothing until the peer's Hello arrives.
    greeted: Option<Greeted>,
}

/// What has happened since the peer's Hello.
#[derive(Debug, Serialize, Deserialize)]
struct Greeted {
    hello: Hello,
    /// When the Hello came.
    at: Mono,
    /// Whether this side has sent its own Proof.
    proof_sent: bool,
    /// The peer's Proof, and how far this side is with it.
    proof: Option<(Box<Credential>, Stage)>,
    /// When to ask the roster for its verdict again.
    ask_at: Option<Mono>,
    /// Whether the peer admits this side.
    admits: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Received,
    /// The roster was asked for its verdict.
    Asked,
    /// The peer is admitted, and was told.
    Admitted,
}

/// How far the session is, over the link in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Waiting for the peer's Hello.
    Greeting,
    /// Waiting for the peer's Proof and for the verdict on it.
    Judging,
    /// The peer is admitted and was told; waiting for its own Admit.
    Admitting,
    /// Both sides admit each other.
    Active,
    Closing,
}

impl Phase {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Greeting => "greeting",
            Self::Judging => "judging",
            Self::Admitting => "admitting",
            Self::Active => PeerFact::ACTIVE,
            Self::Closing => "closing",
        }
    }
}

/// What a Hello of the peer does to the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Greeting {
    /// The handshake begins. A peer that starts over needs this side's Hello again.
    Begins { needs_answer: bool },
    /// The peer answers a second time: its Proof stands, and its Admit must come again.
    Repeated,
}

/// What follows from the roster's verdict. The times tell when the peer's membership ends.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Granted(Option<Wall>),
    /// The peer knows already that it is admitted.
    Renewed(Option<Wall>),
    Refused(Deny),
}

impl Handshake {
    /// This side's Hello, which is sent now: an answer if the peer's Hello has arrived.
    pub(crate) const fn greet(&mut self, now: Mono, boot: u64) -> Hello {
        self.hello_sent_at = Some(now);
        own_hello(boot, self.greeted.is_some())
    }

    pub(crate) const fn has_greeted(&self) -> bool {
        self.hello_sent_at.is_some()
    }

    /// When this side greets again, unless a Hello of the peer arrives.
    pub(crate) fn greet_at(&self) -> Option<Mono> {
        let greeted = self.hello_sent_at.filter(|_| self.greeted.is_none());
        greeted.map(|at| at + GREET_AGAIN)
    }

    pub(crate) fn on_hello(&mut self, now: Mono, hello: Hello) -> Greeting {
        let is_answer = hello.features & Hello::ANSWER != 0;
        if is_answer && let Some(greeted) = &mut self.greeted {
            kernel::sometimes!(true, "session: a greeting is answered twice");
            (greeted.hello, greeted.at, greeted.admits) = (hello, now, false);
            return Greeting::Repeated;
        }
        let needs_answer = self.has_greeted() && self.greeted.is_some();
        self.greeted = Some(Greeted {
            hello,
            at: now,
            proof_sent: false,
            proof: None,
            ask_at: None,
            admits: false,
        });
        Greeting::Begins { needs_answer }
    }

    /// Returns false if the Proof is dropped: it comes before the peer's Hello, or differs from the
    /// admitted one.
    pub(crate) fn on_proof(&mut self, proof: Box<Credential>) -> bool {
        match self.greeted.as_mut().map(|greeted| &mut greeted.proof) {
            None => false,
            Some(Some((admitted, Stage::Admitted))) => *admitted == proof,
            Some(known) => {
                *known = Some((proof, Stage::Received));
                true
            }
        }
    }

    /// Whether the peer's Proof has arrived since the handshake began.
    pub(crate) fn has_proof(&self) -> bool {
        self.greeted.as_ref().is_some_and(|it| it.proof.is_some())
    }

    /// Returns false if the Admit comes before the peer's Hello, and is dropped.
    pub(crate) const fn on_admit(&mut self) -> bool {
        if let Some(greeted) = &mut self.greeted {
            greeted.admits = true;
        }
        self.greeted.is_some()
    }

    /// Whether to send this side's Proof now: true once each time that the handshake begins.
    pub(crate) fn take_proof_due(&mut self) -> bool {
        let greeted = self.greeted.as_mut();
        greeted.is_some_and(|greeted| !std::mem::replace(&mut greeted.proof_sent, true))
    }

    /// The peer's credential, if the roster has not been asked about it yet. It is asked now.
    pub(crate) fn ask_first(&mut self, now: Mono) -> Option<Box<Credential>> {
        let proof = self.greeted.as_mut()?.proof.as_mut();
        proof.filter(|(_, stage)| *stage == Stage::Received)?.1 = Stage::Asked;
        self.ask(now)
    }

    /// The peer's credential, whatever the last verdict was. The roster is asked about it now.
    pub(crate) fn ask(&mut self, now: Mono) -> Option<Box<Credential>> {
        let greeted = self.greeted.as_mut()?;
        let (credential, _) = greeted.proof.as_ref()?;
        greeted.ask_at = Some(now + ASK_AGAIN);
        Some(credential.clone())
    }

    /// When to ask the roster again. Nothing if no verdict is awaited.
    pub(crate) fn ask_at(&self) -> Option<Mono> {
        self.greeted.as_ref()?.ask_at
    }

    /// Moves the next question to the roster, if a verdict is awaited.
    pub(crate) fn ask_again_at(&mut self, at: Mono) {
        if let Some(greeted) = &mut self.greeted {
            greeted.ask_at = greeted.ask_at.map(|_| at);
        }
    }

    pub(crate) fn on_verdict(&mut self, now: Now, verdict: Verdict) -> Option<Admission> {
        let greeted = self.greeted.as_mut()?;
        let (_, stage) = greeted.proof.as_mut()?;
        match verdict {
            // The verdict belongs to an earlier handshake.
            _ if *stage == Stage::Received => None,
            Verdict::Unknown => {
                // A standing admission holds while the roster loads.
                kernel::sometimes!(true, "session: the roster cannot judge yet");
                self.ask_again_at(now.mono + UNKNOWN_AGAIN);
                None
            }
            Verdict::Deny(why) => Some(Admission::Refused(why)),
            Verdict::Admit { until: Some(until) } if until <= now.wall => {
                Some(Admission::Refused(Deny::Expired))
            }
            Verdict::Admit { until } => {
                greeted.ask_at.take()?;
                Some(match std::mem::replace(stage, Stage::Admitted) {
                    Stage::Received | Stage::Asked => Admission::Granted(until),
                    Stage::Admitted => Admission::Renewed(until),
                })
            }
        }
    }

    pub(crate) const fn phase(&self) -> Phase {
        match &self.greeted {
            None => Phase::Greeting,
            Some(greeted) => match (&greeted.proof, greeted.admits) {
                (Some((_, Stage::Admitted)), true) => Phase::Active,
                (Some((_, Stage::Admitted)), false) => Phase::Admitting,
                (Some(_) | None, _) => Phase::Judging,
            },
        }
    }

    /// The boot that the peer's Hello names, and when that Hello came.
    pub(crate) fn peer_boot(&self) -> Option<(u64, Mono)> {
        let greeted = self.greeted.as_ref()?;
        Some((greeted.hello.boot, greeted.at))
    }

    /// Whether the peer's Hello names an optional ability.
    pub(crate) fn peer_has(&self, feature: u64) -> bool {
        let greeted = self.greeted.as_ref();
        greeted.is_some_and(|greeted| greeted.hello.features & feature != 0)
    }

    /// The name in the ticket that the peer has shown.
    pub(crate) fn peer_person(&self) -> Name {
        let proof = self.greeted.as_ref().and_then(|it| it.proof.as_ref());
        proof.map(|(shown, _)| shown.person()).unwrap_or_default()
    }

    /// Which jobs the peer has announced that it takes.
    pub(crate) fn peer_level(&self) -> JobLevel {
        if !self.peer_has(Hello::OPTIONS) {
            JobLevel::Plain
        } else if self.peer_has(Hello::SCOPES) {
            JobLevel::Scopes
        } else if self.peer_has(Hello::CACHES) {
            JobLevel::Caches
        } else if self.peer_has(Hello::CONTROLS) {
            JobLevel::Controls
        } else if self.peer_has(Hello::TASKS) {
            JobLevel::Tasks
        } else {
            JobLevel::Options
        }
    }

    /// Only the link in use is judged.
    pub(crate) fn invariants(&self, is_in_use: bool) {
        let proof = self.greeted.as_ref().and_then(|it| it.proof.as_ref());
        let is_judged = proof.is_some_and(|(_, stage)| *stage != Stage::Received);
        assert!(is_in_use || !is_judged, "a spare link is judged");
        assert!(is_judged || self.ask_at().is_none(), "a verdict on nothing");
    }
}

/// Whether this node speaks a protocol version that the peer's Hello names.
pub(crate) fn is_compatible(hello: &Hello) -> bool {
    own_hello(0, true).common_version(hello).is_some()
}

const fn own_hello(boot: u64, answers: bool) -> Hello {
    Hello {
        version_min: VERSION,
        version_max: VERSION,
        features: Hello::OPTIONS
            | Hello::TREE
            | Hello::TASKS
            | Hello::PROGRESS
            | Hello::CONTROLS
            | Hello::CACHES
            | Hello::SCOPES
            | if answers { Hello::ANSWER } else { 0 },
        boot,
    }
}

/// The Hellos that a peer may still send.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct HelloBudget {
    since: Mono,
    count: u32,
}

impl HelloBudget {
    pub(crate) fn allow(&mut self, now: Mono) -> bool {
        if now.since(self.since) > HELLO_WINDOW {
            (self.since, self.count) = (now, 0);
        }
        self.count += 1;
        self.count <= HELLOS_MAX
    }
}

/// From the first Hello to mutual admission. A handshake takes two round trips; the rest is for a
/// roster that restarts meanwhile.
pub(crate) const HANDSHAKE: Micros = Micros::from_secs(5);
/// A greeting that got no Hello is repeated after this: longer than a round trip around the world.
const GREET_AGAIN: Micros = Micros::from_millis(500);
/// A roster that is loading is asked again after this.
const UNKNOWN_AGAIN: Micros = Micros::from_millis(200);
/// A roster whose answer was lost is asked again after this.
const ASK_AGAIN: Micros = Micros::from_secs(1);
/// Hellos that a peer may send within [`HELLO_WINDOW`]: each costs a verification. A session that
/// crashes until it spends its restarts sends six.
const HELLOS_MAX: u32 = 16;
/// The time in which Hellos count together.
const HELLO_WINDOW: Micros = Micros::from_secs(10);
