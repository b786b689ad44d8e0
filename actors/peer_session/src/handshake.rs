//! The per-link handshake (Hello, Proof, Admit) that leads to mutual admission.
//!
//! Either side may start over at any time, because its session may restart. A greeting resets the
//! receiver's state. The sender then resends its Proof and Admit in order, so both sides converge
//! whatever was lost before.

use messages::observer::PeerFact;
use messages::peer_session::Verdict;
use messages::wire::{Deny, Hello, VERSION};
use messages::{Micros, Mono, Name, Now, Proof, Wall};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Handshake {
    /// When this side last sent Hello on this link.
    hello_sent_at: Option<Mono>,
    /// `None` until the peer's Hello arrives.
    greeted: Option<Greeted>,
}

/// The handshake state since the peer's Hello.
#[derive(Debug, Serialize, Deserialize)]
struct Greeted {
    hello: Hello,
    /// When the Hello arrived.
    at: Mono,
    proof_sent: bool,
    /// The peer's Proof and its verification stage.
    proof: Option<(Box<Proof>, Stage)>,
    /// When to retry the verdict request.
    ask_at: Option<Mono>,
    /// Whether the peer admits this side.
    admits: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Received,
    /// Waiting for the roster's verdict.
    Asked,
    /// The peer is admitted and Admit was sent.
    Admitted,
}

/// The session's phase on the primary link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Waiting for the peer's Hello.
    Greeting,
    /// Waiting for the peer's Proof and the roster's verdict on it.
    Judging,
    /// Admit was sent; waiting for the peer's Admit.
    Admitting,
    /// Both sides have admitted each other.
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

/// The effect of a peer's Hello on the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Greeting {
    /// The handshake starts. A peer that is starting over needs this side's Hello again.
    Begins { needs_answer: bool },
    /// A duplicate answer: the peer's Proof remains valid, but it must resend Admit.
    Repeated,
}

/// The outcome of the roster's verdict, with the expiry time of the peer's membership.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Granted(Option<Wall>),
    /// The peer was already admitted, so no Admit is needed.
    Renewed(Option<Wall>),
    Refused(Deny),
}

impl Handshake {
    /// Builds the Hello to send now. It is an answer if the peer's Hello has arrived.
    pub(crate) const fn greet(&mut self, now: Mono, boot: u64) -> Hello {
        self.hello_sent_at = Some(now);
        Hello {
            version: VERSION,
            flags: if self.greeted.is_some() {
                Hello::ANSWER
            } else {
                0
            },
            boot,
        }
    }

    pub(crate) const fn has_greeted(&self) -> bool {
        self.hello_sent_at.is_some()
    }

    /// When to resend the greeting if the peer's Hello has not arrived.
    pub(crate) fn greet_at(&self) -> Option<Mono> {
        let greeted = self.hello_sent_at.filter(|_| self.greeted.is_none());
        greeted.map(|at| at + HELLO_RETRY)
    }

    pub(crate) fn on_hello(&mut self, now: Mono, hello: Hello) -> Greeting {
        let is_answer = hello.flags & Hello::ANSWER != 0;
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

    /// Returns false if the Proof is dropped because it precedes the peer's Hello or differs from
    /// the admitted one.
    pub(crate) fn on_proof(&mut self, proof: Box<Proof>) -> bool {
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

    /// Returns false if the Admit is dropped because it precedes the peer's Hello.
    pub(crate) const fn on_admit(&mut self) -> bool {
        if let Some(greeted) = &mut self.greeted {
            greeted.admits = true;
        }
        self.greeted.is_some()
    }

    /// Whether to send this side's Proof now. Returns true once per handshake.
    pub(crate) fn take_proof_due(&mut self) -> bool {
        let greeted = self.greeted.as_mut();
        greeted.is_some_and(|greeted| !std::mem::replace(&mut greeted.proof_sent, true))
    }

    /// Returns the peer's credential to send to the roster, unless it was already sent.
    pub(crate) fn ask_first(&mut self, now: Mono) -> Option<Box<Proof>> {
        let proof = self.greeted.as_mut()?.proof.as_mut();
        proof.filter(|(_, stage)| *stage == Stage::Received)?.1 = Stage::Asked;
        self.ask(now)
    }

    /// Returns the peer's credential to send to the roster, regardless of earlier verdicts.
    pub(crate) fn ask(&mut self, now: Mono) -> Option<Box<Proof>> {
        let greeted = self.greeted.as_mut()?;
        let (credential, _) = greeted.proof.as_ref()?;
        greeted.ask_at = Some(now + VERDICT_RETRY);
        Some(credential.clone())
    }

    /// When to ask the roster again; `None` if no verdict is pending.
    pub(crate) fn ask_at(&self) -> Option<Mono> {
        self.greeted.as_ref()?.ask_at
    }

    /// Reschedules the retry, if a verdict is pending.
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
                // An existing admission stays valid while the roster loads.
                kernel::sometimes!(true, "session: the roster cannot judge yet");
                self.ask_again_at(now.mono + UNKNOWN_RETRY);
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

    /// The boot number in the peer's Hello, and when the Hello arrived.
    pub(crate) fn peer_boot(&self) -> Option<(u64, Mono)> {
        let greeted = self.greeted.as_ref()?;
        Some((greeted.hello.boot, greeted.at))
    }

    /// Whether the peer has application actors in this network.
    pub(crate) fn peer_has_actors(&self) -> bool {
        let greeted = self.greeted.as_ref();
        greeted.is_some_and(|greeted| greeted.hello.flags & Hello::ACTORS != 0)
    }

    /// The person named in the peer's ticket.
    pub(crate) fn peer_person(&self) -> Name {
        let proof = self.greeted.as_ref().and_then(|it| it.proof.as_ref());
        proof
            .map(|(shown, _)| shown.credential.person())
            .unwrap_or_default()
    }

    /// Checks that only the primary link is judged.
    pub(crate) fn invariants(&self, is_in_use: bool) {
        let proof = self.greeted.as_ref().and_then(|it| it.proof.as_ref());
        let is_judged = proof.is_some_and(|(_, stage)| *stage != Stage::Received);
        assert!(is_in_use || !is_judged, "a spare link is judged");
        assert!(is_judged || self.ask_at().is_none(), "a verdict on nothing");
    }
}

/// Rate-limits a peer's Hellos.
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

/// The timeout from the first Hello to mutual admission. A handshake takes two round trips; the
/// rest allows for a roster restart.
pub(crate) const HANDSHAKE: Micros = Micros::from_secs(5);
/// The retry interval for an unanswered greeting. Longer than an intercontinental round trip.
const HELLO_RETRY: Micros = Micros::from_millis(500);
/// The retry interval while the roster is loading.
const UNKNOWN_RETRY: Micros = Micros::from_millis(200);
/// The retry interval for a lost verdict.
const VERDICT_RETRY: Micros = Micros::from_secs(1);
/// The most Hellos that a peer may send per [`HELLO_WINDOW`], since each costs a verification. A
/// session that crashes until its restarts run out sends six.
const HELLOS_MAX: u32 = 16;
const HELLO_WINDOW: Micros = Micros::from_secs(10);
