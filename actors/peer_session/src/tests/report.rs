//! Checks that users see exactly the peer's routable models.

use super::*;
use messages::observer::{Fact, Input as ToObserver, PeerFact};
use messages::router::{Input as ToRouter, PeerState};
use messages::{Compute, Pace};

/// A session, with its latest reports to the router and the observer.
struct Known {
    bench: Fixture,
    state: Option<PeerState>,
    fact: Option<PeerFact>,
    facts: usize,
}

impl Known {
    /// An active session whose peer serves nothing.
    fn up() -> Self {
        let mut known = Self {
            bench: Fixture::in_phase(Phase::Admitting),
            state: None,
            fact: None,
            facts: 0,
        };
        known.hear(ControlFrame::Admit(()));
        known.facts = 0;
        known
    }

    /// An active session with a local job running at the peer.
    fn running() -> Self {
        let mut known = Self::up();
        known.bench.hear(ControlFrame::Pong(1));
        known.bench.tell(opened(9, 1));
        known.learn();
        known
    }

    /// Records the last step's reports in order, asserting that only routable models are shown.
    fn learn(&mut self) {
        for message in kernel::told!(&self.bench.did, message => message) {
            if let Message::Router(ToRouter::Peer(state)) = message {
                self.state = Some((**state).clone());
            } else if let Message::Observer(ToObserver::Fact(_, fact)) = message
                && let Fact::Peer(fact) = &**fact
            {
                self.fact = Some(fact.clone());
                self.facts += 1;
                let routed = self.state().models.iter();
                let routed = routed.filter(|advert| !advert.compute.is_coming());
                let shown = self.fact().models.len();
                assert_eq!(routed.count(), shown, "it cannot be routed yet");
            }
        }
    }

    fn hear(&mut self, frame: ControlFrame) {
        self.bench.hear(frame);
        self.learn();
    }

    fn wait(&mut self, millis: u64) {
        let end = self.bench.on.now.mono + Micros::from_millis(millis);
        while self.bench.on.comes_due(end) {
            self.bench.next_deadline();
            self.learn();
        }
    }

    fn state(&self) -> &PeerState {
        self.state.as_ref().unwrap()
    }

    fn fact(&self) -> &PeerFact {
        self.fact.as_ref().unwrap()
    }

    /// The number of the peer's models known to the router and to the observer.
    fn models(&self) -> (usize, usize) {
        (self.state().models.len(), self.fact().models.len())
    }

    fn is_quiet(&self) -> bool {
        self.state().contact == Contact::Quiet
    }
}

#[test]
fn shows_model_only_while_routable() {
    let mut known = Known::up();
    known.hear(introductions(PEER, &["m"]));
    known.wait(100);
    assert_eq!(known.models(), (1, 1));
    // Removal reaches both as well.
    known.hear(introductions(PEER, &[]));
    known.wait(100);
    assert_eq!(known.models(), (0, 0));
}

#[test]
fn hides_new_model_while_router_is_busy() {
    let mut known = Known::up();
    known.wait(100);
    known.hear(introductions(PEER, &["m"]));
    assert_eq!(known.models(), (1, 1), "at once");
    let state = Box::new(known.state().clone());
    let message = Message::Router(ToRouter::Peer(state));
    known.bench.returned(message, ReturnReason::Busy);
    known.learn();
    let facts = known.facts;
    known.hear(introductions(PEER, &["m", "n"]));
    assert_eq!(known.facts, facts, "it waits for the router");
    known.wait(11_000);
    assert_eq!(known.models(), (2, 2));
}

#[test]
fn throttles_model_churn_to_ten_reports_per_second() {
    let mut known = Known::up();
    for step in 0..1_000 {
        let names: &[&str] = if step % 2 == 0 { &["m"] } else { &[] };
        known.hear(introductions(PEER, names));
        known.wait(1);
    }
    assert!(known.facts <= 11, "{} facts", known.facts);
}

#[test]
fn reports_open_stream_count() {
    let mut known = Known::running();
    known.wait(1_000);
    assert_eq!(known.fact().streams, 1);
    let stream = Address::Stream(StreamId(9));
    known.bench.down(stream, Exit::Normal);
    known.learn();
    known.wait(1_000);
    assert_eq!(known.fact().streams, 0);
}

#[test]
fn reports_peer_quiet_while_pings_during_job_go_unanswered() {
    let mut known = Known::running();
    known.wait(449);
    assert!(!known.is_quiet());
    known.wait(1);
    // Reported at the same time as requests are warned.
    assert!(known.is_quiet() && !known.fact().fresh);
    known.hear(ControlFrame::Pong(2));
    assert!(!known.is_quiet() && known.fact().fresh, "at once");
}

#[test]
fn shows_peer_as_silent_one_interval_after_missed_ping() {
    let mut known = Known::up();
    known.wait(1_000);
    known.hear(ControlFrame::Pong(2));
    known.wait(1_999);
    assert!(known.fact().fresh);
    known.wait(1);
    assert!(!known.fact().fresh);
    known.hear(ControlFrame::Pong(2));
    assert!(known.fact().fresh, "it was only late");
}

#[test]
fn keeps_probing_silent_peer_after_request_moves_away() {
    let mut known = Known::running();
    known.wait(250);
    let stream = Address::Stream(StreamId(9));
    known.bench.down(stream, Exit::Normal);
    known.learn();
    known.wait(200);
    assert!(known.is_quiet());
    known.hear(ControlFrame::Pong(2));
    assert!(!known.is_quiet());
    let steps = known.bench.steps(Micros::from_millis(1_000));
    let pings = steps.iter().filter(|step| **step == [SendPing]).count();
    assert_eq!(pings, 1, "there is no hurry");
}

/// A frame with the peer's record, advertising these capabilities.
fn reporting(capabilities: &Capabilities) -> ControlFrame {
    let mut own = introduction(PEER, &[]);
    own.record.record.value = Some(capabilities.encode().unwrap());
    ControlFrame::Introductions(List::truncated([own]))
}

#[test]
fn loading_model_is_routable_but_hidden() {
    let mut known = Known::up();
    let coming = ModelAdvert {
        compute: Compute::coming(0),
        ..scripted::plain(7, "m")
    };
    let llms = List::truncated([coming]);
    known.hear(reporting(&Capabilities {
        llms,
        ..Capabilities::default()
    }));
    known.wait(100);
    assert_eq!(known.models(), (1, 0));
}

#[test]
fn forwards_peer_capabilities_to_observer_and_router() {
    let label = |text: &str| Label::truncated(text);
    let mut capabilities = Capabilities {
        asr: List::truncated([label("ears")]),
        diarize: true,
        hardware: List::truncated([label("8 cores"), label("GPU X")]),
        inputs: List::truncated([label("text")]),
        outputs: List::truncated([label("audio")]),
        accepting: Accepting::Limited,
        app_version: label("0.9"),
        features: List::truncated([label("splice")]),
        ..Capabilities::default()
    };
    let pace = Pace {
        prompt: 1,
        answer: 20,
        other: 3,
    };
    let mut with_models = Capabilities {
        llms: List::truncated([scripted::plain(7, "m")]),
        paces: List::truncated([pace]),
        addrs: List::truncated(["10.0.0.1:7".parse().unwrap()]),
        ..capabilities.clone()
    };
    let mut known = Known::up();
    let mut told = |frame| {
        known.hear(frame);
        known.wait(2_000);
        let paces = &known.state().paces;
        assert_eq!(paces[..], [(scripted::plain(7, "m").model, pace)]);
        let fact = known.fact().clone();
        (
            known.models(),
            known.state().accepting,
            fact.accepting,
            *fact.capabilities,
        )
    };
    let limited = Accepting::Limited;
    let shown = told(reporting(&with_models));
    assert_eq!(shown, ((1, 1), limited, limited, capabilities.clone()));
    // A peer that reports a full queue is shown as busy.
    let full = Load {
        queued: 8,
        ..load(4)
    };
    let shown = told(ControlFrame::Load(full));
    assert_eq!(shown.2, Accepting::Busy);
    // A peer that accepts no jobs offers no models.
    capabilities.accepting = Accepting::Busy;
    with_models.accepting = Accepting::Busy;
    let shown = told(reporting(&with_models));
    assert_eq!((shown.0, shown.3), ((0, 0), capabilities));
}
