//! Tests for the size limits on mailboxes, driver queues and actor tables.

use super::{caught, caught_after, met};
use crate::node::{Boot, Mailbox};
use crate::{EngineFault, Mesh, secs};
use kernel::Mail;
use messages::observer::{FactKey, Input as Observed};
use messages::peer_session::Input as Session;
use messages::ports::engine::Command as OfEngine;
use messages::ports::gateway::Command as OfGateway;
use messages::wire::ControlFrame;
use messages::{Address, DeviceId, LinkId, Message, RequestId, Text};

/// Applies `plant` to node 0 of a two-node mesh and expects a queue violation.
fn sees(sentence: &str, plant: impl FnOnce(&mut Boot)) {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    mesh.run_for(secs(1));
    mesh.assert_clean();
    let boot = mesh.world.nodes[0].boot.as_mut().unwrap();
    plant(boot);
    // Mark everything as changed, so that the checker inspects it.
    let mailboxes = boot.mailboxes.walk().map(|(who, _)| (0, who));
    mesh.world.changed.mailboxes.extend(mailboxes);
    mesh.world.changed.drivers.push(0);
    mesh.world.check(0);
    caught(&mesh, "queues", sentence);
}

/// Puts a message into a mailbox without checking its limits.
fn push(mailbox: &mut Mailbox, message: Message) {
    mailbox.depth += kernel::Depth::of(&message.class());
    mailbox.mail.push_back(Mail::Message(message));
}

fn mailbox(boot: &mut Boot, who: Address) -> &mut Mailbox {
    boot.mailboxes.get_mut(&who).unwrap()
}

fn forget() -> Message {
    Message::Observer(Observed::Forget(FactKey::Models))
}

#[test]
fn catches_mailbox_over_message_limit() {
    sees("messages and 0 signals wait for observer", |boot| {
        let mailbox = mailbox(boot, Address::Observer);
        for _ in 0..=mailbox.limits.messages + mailbox.limits.reserve {
            push(mailbox, forget());
        }
    });
}

#[test]
fn catches_mailbox_over_byte_limit() {
    sees("83886208 bytes wait for gateway", |boot| {
        let text = vec![b'x'; 40 << 20];
        for _ in 0..2 {
            let delta = OfGateway::Delta {
                request: RequestId { boot: 9, n: 9 },
                offset: 0,
                text: Text(text.clone().into()),
            };
            push(mailbox(boot, Address::Gateway), Message::Gateway(delta));
        }
    });
}

#[test]
fn catches_session_over_frame_limit() {
    sees("bytes of frames wait for session", |boot| {
        let is_session = |who: &Address| matches!(who, Address::Session(..));
        let mut all = boot.mailboxes.walk().map(|(who, _)| who);
        let session = all.find(is_session).unwrap();
        drop(all);
        let Address::Session(network, peer) = session else {
            unreachable!("only sessions were looked for")
        };
        let frame = ControlFrame::Ping(1);
        for _ in 0..=(1 << 20) / frame.weight() {
            let (link, frame) = (LinkId(1), frame.clone());
            let input = Session::Frame { link, frame };
            push(
                mailbox(boot, session),
                Message::Session(network, peer, input),
            );
        }
    });
}

#[test]
fn catches_wrong_mailbox_depth() {
    sees("wait for observer, and 0 are counted", |boot| {
        let mailbox = mailbox(boot, Address::Observer);
        mailbox.mail.push_back(Mail::Message(forget()));
    });
}

#[test]
fn catches_driver_queue_over_limit() {
    for (frames, packets, gone, sentence) in [
        (17, 0, 0, "17 frames wait for a session to speak"),
        (0, 0, 1_025, "1025 links are remembered"),
    ] {
        sees(sentence, |boot| {
            boot.drivers.transport.stuff(frames, packets, gone);
        });
    }
    sees("1025 commits wait for the disk", |boot| {
        boot.drivers.store.stuff(1_025);
    });
    let bytes = 1 + (16 << 20);
    sees("16777217 bytes wait for a client", |boot| {
        boot.drivers.gateway.stuff(bytes);
    });
}

#[test]
fn catches_dial_buffering_too_many_early_packets() {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    mesh.cut(&[0], &[1]);
    let dials = |mesh: &Mesh| {
        let mut boots = mesh.world.nodes.iter().flat_map(|node| &node.boot);
        boots.any(|boot| boot.drivers.transport.dialling() > 0)
    };
    assert!(mesh.run_until(secs(60), dials));
    for boot in mesh.world.nodes.iter_mut().flat_map(|node| &mut node.boot) {
        boot.drivers.transport.stuff(0, 17, 0);
    }
    let what = "17 packets wait for the answer to a dial";
    caught_after(&mut mesh, secs(1), "queues", what);
}

#[test]
fn catches_engine_over_job_or_command_limit() {
    let job = |n| Box::new(Mesh::seed(6).nodes(2).build().job(1, n, 24));
    sees("33 jobs are at an engine", |boot| {
        let engine = boot.drivers.engines.get_mut(&DeviceId(0)).unwrap();
        for n in 0..33 {
            let mut out = crate::drivers::DriverOut::default();
            engine.command(0, OfEngine::Begin(job(n)), &mut out);
        }
    });
    sees("16385 commands wait for an engine", |boot| {
        let engine = boot.drivers.engines.get_mut(&DeviceId(0)).unwrap();
        let mut out = crate::drivers::DriverOut::default();
        engine.fault(0, EngineFault::Stall(secs(9)), &mut out);
        for _ in 0..16_385 {
            engine.command(0, OfEngine::Step(Vec::new()), &mut out);
        }
    });
}

/// Fakes an actor's view so that one table is a single entry over its limit, or is missing.
#[test]
fn catches_table_over_limit() {
    let tables = [
        ("members", 16_385, "roster"),
        ("dials", 9, "roster"),
        ("links", 5, "session"),
        ("jobs here", 1_025, "session"),
        ("jobs there", 2_049, "session"),
        ("active", 17, "worker"),
        ("queued", 65, "worker"),
        ("providers", 32_769, "router"),
        ("models", 257, "router"),
        ("waiting", 1_025, "router"),
        ("tokens", 131_073, "request"),
        ("providers", 17, "request"),
        ("facts", 16_385, "observer"),
        ("children", 16_385, "observer"),
    ];
    for (table, count, who) in tables {
        let what = format!("has {count} {table}, where {} may be", count - 1);
        caught(&shown(who, table, Some(count)), "queues", &what);
        shown(who, table, Some(count - 1)).assert_clean();
    }
    let what = "router does not show its waiting";
    caught(&shown("router", "waiting", None), "queues", what);
}

/// Builds a mesh in which actors matching `name` report `count` entries for `table`.
fn shown(name: &'static str, table: &'static str, count: Option<usize>) -> Mesh {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    mesh.world.plants.mirrors = Some(Box::new(move |_, who, mut view| {
        if who.to_string().starts_with(name) {
            let place = view.facts.iter().position(|(fact, _)| *fact == table);
            view.facts.remove(place.expect("it shows the table"));
            let shown = count.map(|count| (table, count.to_string()));
            view.facts.extend(shown);
        }
        view
    }));
    mesh.ask(1, crate::Ask::new(1).max_tokens(2));
    mesh.run_for(secs(2));
    mesh
}

#[test]
fn checks_changed_mailbox_after_step() {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    mesh.run_for(secs(1));
    let boot = mesh.world.nodes[0].boot.as_mut().unwrap();
    let mailbox = mailbox(boot, Address::Observer);
    push(mailbox, forget());
    mailbox.depth = kernel::Depth::default();
    mesh.tell(0, forget());
    mesh.run_until(secs(5), |mesh| !mesh.violations().is_empty());
    caught(&mesh, "queues", "messages wait for observer, and");
}
