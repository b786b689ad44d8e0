//! Tests for full mailboxes and event fairness. The rest are in `simulation/src/tests/actors.rs`.

use super::*;
use kernel::{Bench, ReturnReason};
use messages::{ActorName, NetworkId, Wall};
use std::time::Duration;

const PEER: NodeId = NodeId([1; 32]);
const LOG: crate::Name<Log> = crate::Name::new("log");

/// Logs `e` for each event and `t` for each timer.
#[derive(Default, Serialize, Deserialize)]
struct Log(String);

impl Actor for Log {
    type Message = ();
    type Reply = ();
    type Tag = ();

    fn handle(&mut self, _: &mut Context<Self>, _: Sender<()>, (): ()) -> Outcome {
        Ok(())
    }

    fn on_event(&mut self, _: &mut Context<Self>, _: Event) -> Outcome {
        self.0.push('e');
        Ok(())
    }

    fn on_timer(&mut self, _: &mut Context<Self>, (): ()) -> Outcome {
        self.0.push('t');
        Ok(())
    }
}

fn started() -> Bench<Hosted<Log>> {
    let seed = Seed {
        name: LOG.untyped(),
        me: NodeId([2; 32]),
        network: NetworkId([7; 32]),
        person: Name::default(),
        all_networks: None,
        is_driver: false,
        is_shared: true,
        shares_children: false,
        spawned: None,
    };
    let mut hosted = Hosted::new(
        Log::default(),
        seed,
        Entropy::from_number(1),
        Arc::default(),
    );
    hosted.has_started = true;
    Bench::new(hosted, Wall(0))
}

#[test]
fn resends_rejection_when_exchange_is_busy() {
    let mut bench = started();
    let envelope = Envelope {
        from: ActorName::HANDLE,
        to: LOG.untyped(),
        body: Body::Tell(Payload(vec![0; 9].into())),
    };
    let notice = envelope.rejected(Rejection::Incompatible).unwrap();
    let send = Message::Exchange(exchange::Input::Send(vec![(PEER, notice)]));
    let delivery = Input::Deliver {
        node: PEER,
        person: Name::default(),
        envelope: envelope.into(),
    };
    assert_eq!(bench.tell(delivery), [Effect::Tell(send.clone())]);
    let returned = Signal::Returned {
        message: Box::new(send.clone()),
        why: ReturnReason::Busy,
    };
    assert_eq!(bench.signal(returned), []);
    assert!(bench.comes_due(bench.now.mono + ATTACH_AGAIN));
    assert_eq!(bench.wake(), [Effect::Tell(send)]);
    assert_eq!(bench.deadline(), None);
}

#[test]
fn interleaves_events_and_timers() {
    let mut bench = started();
    let ctx = &mut bench.actor.ctx;
    for node in 3..6 {
        ctx.tell(LOG.at(NodeId([node; 32])), &()).unwrap();
    }
    for _ in 0..2 {
        ctx.after(Duration::ZERO, ()).unwrap();
    }
    bench.wake();
    assert_eq!(bench.actor.actor.0, "etete");
}

#[test]
fn busy_store_makes_child_retry_and_root_fail() {
    let mut bench = started();
    bench.actor.ctx.seed.name = LOG.untyped().child("a").unwrap();
    let asked = bench.signal(Signal::Started(kernel::Incarnation::default()));
    let Some(Effect::Tell(load)) = asked.last() else {
        panic!("{asked:?}")
    };
    let returned = Signal::returned(load.clone(), ReturnReason::Busy);
    assert_eq!(bench.signal(returned.clone()), []);
    assert!(bench.deadline().unwrap().at <= bench.now.mono + Micros::from_secs(1));
    bench.now.mono = bench.now.mono + Micros::from_secs(1);
    assert_eq!(bench.wake().last(), asked.last());

    let mut root = started();
    let failed = root.actor.signal(root.now, returned, &mut Outbox::new());
    assert!(failed.is_err());
}
