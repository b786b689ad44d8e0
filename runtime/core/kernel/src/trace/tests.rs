//! Trace digests: step and event equivalence, and sensitivity to order.

use super::{Trace, TraceEvent};
use crate::{Incarnation, Mono, Now, Signal, StepInput, Wall};
use messages::{Address, Message, observer};

const SECOND: Incarnation = Incarnation { boot: 1, n: 2 };

fn now(at: u64) -> Now {
    Now {
        mono: Mono(at),
        wall: Wall(at),
    }
}

fn steps() -> Vec<(StepInput, TraceEvent)> {
    let message = Message::Observer(observer::Input::Forget(observer::FactKey::Models));
    vec![
        (
            StepInput::Message(message.clone()),
            TraceEvent::Message(Box::new(message)),
        ),
        (
            StepInput::Signal(Signal::Started(SECOND)),
            TraceEvent::Signal(Signal::Started(SECOND)),
        ),
        (StepInput::Deadline, TraceEvent::Deadline),
    ]
}

#[test]
fn step_and_event_have_same_digest() {
    for (input, event) in steps() {
        let (mut one, mut other) = (Trace::new(), Trace::new());
        one.add_step(now(3), 7, Address::Observer, SECOND, &input);
        other.add(now(3), 7, Address::Observer, SECOND, &event);
        assert_eq!(one.digest(), other.digest());
        assert_ne!(one.digest(), Trace::new().digest());
    }
}

#[test]
fn digest_depends_on_order_and_node_across_batches() {
    let run = |swapped: u64, node: u32| {
        let mut trace = Trace::new();
        for at in 0..20_000 {
            let at = if at / 2 == swapped { at ^ 1 } else { at };
            trace.add(now(at), node, Address::Router, SECOND, &TraceEvent::Start);
        }
        assert_eq!(trace.events(), 20_000);
        trace.digest()
    };
    let plain = run(u64::MAX, 1);
    assert_eq!(plain, run(u64::MAX, 1));
    assert_ne!(plain, run(u64::MAX, 2));
    for swapped in [0, 5_000, 9_999] {
        assert_ne!(plain, run(swapped, 1));
    }
}
