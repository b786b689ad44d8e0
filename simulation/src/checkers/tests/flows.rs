//! Tests for the checkers of requests, streamed text and records in transit.

use super::{caught, caught_after, hands, intercept, met};
use crate::drivers::gateway::{Answer, State};
use crate::{Ask, Costs, InputClass, Kind, Mesh, millis, secs};
use kernel::{Effect, How, scripted};
use messages::inference_worker::Input as Worker;
use messages::peer_session::Input as Session;
use messages::ports::control;
use messages::ports::gateway::Command;
use messages::ports::stream::Command as OfStream;
use messages::request_proxy::{Flow, Input as Proxy};
use messages::wire::{End, Gossip, Introduction, JobReply};
use messages::{
    Address, EndReason, List, Message, Micros, QueryId, RequestId, Signature, SignedRecord, Text,
    Usage,
};

const REQUEST: RequestId = RequestId { boot: 1, n: 1 };

/// Sends a request from node 1, rewrites all effects with `change`, and expects a violation.
fn answered(
    ask: Ask,
    mut change: impl FnMut(Effect) -> Vec<Effect> + 'static,
    checker: &str,
    sentence: &str,
) {
    let mut mesh = met(Mesh::seed(3).nodes(2));
    hands(&mut mesh, move |_, _, effect| change(effect));
    mesh.ask(1, ask);
    caught_after(&mut mesh, secs(60), checker, sentence);
}

fn short() -> Ask {
    Ask::new(1).max_tokens(24)
}

const fn is_end(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::Tell(Message::Gateway(Command::Finished { .. }))
    )
}

#[test]
fn catches_duplicate_token() {
    let mut deltas = 0;
    let twice = move |mut effect: Effect| {
        if let Effect::Tell(Message::Gateway(Command::Delta { text, .. })) = &mut effect {
            deltas += 1;
            if deltas == 5 {
                *text = Text([text.0.as_ref(), text.0.as_ref()].concat().into());
            }
        }
        vec![effect]
    };
    let what = "its text leaves the script at byte";
    answered(short(), twice, "requests end once", what);
}

#[test]
fn catches_truncated_response() {
    // The engine reports the end of the job early, and no actor notices.
    let cut = |mut effect: Effect| {
        if let Effect::Tell(Message::Proxy(_, Proxy::Reply(reply))) = &mut effect
            && let JobReply::Tokens(batch) = reply
            && batch.first >= 10
        {
            *reply = JobReply::End(End {
                attempt: batch.attempt,
                reason: EndReason::Length,
                tokens: batch.first,
            });
        }
        vec![effect]
    };
    answered(short(), cut, "requests end once", "it finished after");
}

#[test]
fn catches_wrong_usage_or_finish_reason() {
    type Change = fn(&mut EndReason, &mut Usage);
    let changes: [(Ask, Change, &str); 3] = [
        (
            short(),
            |_, usage| usage.completion += 1,
            "25 tokens were counted, where 24 were",
        ),
        (
            short(),
            |reason, _| *reason = EndReason::Stop,
            "it says that it was stopped",
        ),
        (
            Ask::new(1),
            |reason, _| *reason = EndReason::Length,
            "it says that it was cut short",
        ),
    ];
    for (ask, change, what) in changes {
        let changed = move |mut effect: Effect| {
            if let Effect::Tell(Message::Gateway(command)) = &mut effect
                && let Command::Finished { reason, usage, .. } = command
            {
                change(reason, usage);
            }
            vec![effect]
        };
        answered(ask, changed, "requests end once", what);
    }
}

#[test]
fn catches_request_finishing_twice() {
    let twice = |effect: Effect| {
        let times = if is_end(&effect) { 2 } else { 1 };
        vec![effect; times]
    };
    let what = "request 1-1 ended 2 times";
    answered(short(), twice, "requests end once", what);
}

#[test]
fn catches_text_after_finish() {
    let more = |effect: Effect| {
        let mut effects = vec![effect];
        if let Effect::Tell(Message::Gateway(Command::Finished { request, total, .. })) =
            &effects[0]
        {
            let more = Command::Delta {
                request: *request,
                offset: *total,
                text: "more".into(),
            };
            effects.push(Effect::Tell(Message::Gateway(more)));
        }
        effects
    };
    let what = "request 1-1 was sent text after its end";
    answered(short(), more, "requests end once", what);
}

#[test]
fn catches_hung_request() {
    let mut mesh = met(Mesh::seed(3).nodes(2));
    hands(&mut mesh, |_, _, effect| {
        let is_stop = matches!(effect, Effect::Stop(Address::Proxy(_), How::Drain));
        let is_lost = is_end(&effect) || is_stop;
        vec![effect; usize::from(!is_lost)]
    });
    mesh.ask(1, short());
    mesh.run_for(secs(600));
    mesh.assert_clean();
    let what = "request 1-1 is silent for too long";
    caught_after(&mut mesh, secs(6), "requests end once", what);
}

/// Runs a request for a while, then applies `change` to the client's view of the response.
fn seen(ask: Ask, change: impl FnOnce(&mut Answer)) -> Mesh {
    let mut mesh = met(Mesh::seed(3).nodes(2));
    mesh.ask(1, ask);
    mesh.run_for(secs(5));
    mesh.assert_clean();
    let boot = mesh.world.nodes[1].boot.as_mut().unwrap();
    change(boot.drivers.gateway.answers.get_mut(&REQUEST).unwrap());
    mesh
}

#[test]
fn catches_request_restarting_after_finish() {
    // Make the gateway forget that the request has finished.
    let mut mesh = seen(short(), |answer| answer.state = State::Streaming);
    let started = Command::Started {
        prompt_tokens: 1,
        request: REQUEST,
        served_by: mesh.id(0),
        model: scripted::advert().into(),
    };
    mesh.tell(1, Message::Gateway(started));
    let what = "request 1-1 began again after its end";
    caught_after(&mut mesh, secs(1), "requests end once", what);
}

#[test]
fn catches_text_longer_than_script() {
    let whole = scripted::text(1, scripted::ANSWER_TOKENS);
    let mut mesh = seen(Ask::new(1), |answer| answer.text = whole + "and more");
    let what = "its text is longer than the script";
    caught_after(&mut mesh, secs(1), "requests end once", what);
}

/// Found by swarm seed 431, where the gateway had the highest possible processing cost.
#[test]
fn allows_finish_delayed_by_gateway_backlog() {
    let slow = Costs::NONE.input(Kind::Gateway, InputClass::Control, millis(8));
    let mut mesh = met(Mesh::seed(3).nodes(2).costs(slow));
    for n in 0..40 {
        mesh.ask(1, Ask::new(n).max_tokens(300).within(secs(1 + n % 8)));
    }
    mesh.run_for(millis(500));
    for n in 0..1_200 {
        let (query, answer) = (QueryId(n), Box::new(control::Answer::Done));
        mesh.tell(1, Message::Gateway(Command::Answer { query, answer }));
    }
    assert!(mesh.waiting_for(1, Address::Gateway) > 1_000);
    mesh.run_for(secs(100));
    mesh.assert_clean();
}

#[test]
fn catches_worker_ignoring_backpressure() {
    for planted in [false, true] {
        let mut mesh = met(Mesh::seed(5).nodes(2).step(Micros(50)));
        hands(&mut mesh, move |_, _, effect| {
            // Drop the backpressure signal to the worker ...
            if let Effect::Tell(Message::Worker(_, Worker::Sink { .. })) = effect {
                return vec![effect; usize::from(!planted)];
            }
            // ... and stop the requester from reading.
            let mut effects = vec![effect];
            if let Effect::Tell(Message::Session(_, _, Session::Opened { stream, .. })) = effects[0]
            {
                let full = OfStream::Read(Flow::Full);
                effects.push(Effect::Tell(Message::Stream(stream, full)));
            }
            effects
        });
        mesh.ask(1, Ask::new(1).max_tokens(100_000));
        mesh.run_for(secs(1));
        assert!(mesh.drawn(0) > 2_000, "{} tokens", mesh.drawn(0));
        // A different checker also fires, because the transport sends a message reserved for
        // requests.
        let mut found = mesh.violations().iter();
        assert_eq!(found.any(|it| it.checker == "queues"), planted);
        if planted {
            let what = "bytes too many wait at one end of a stream";
            caught(&mesh, "queues", what);
        }
    }
}

/// Node 0 introduces `author` to node 2, and the record is tampered with in transit.
fn introduced(author: usize, change: impl Fn(&mut SignedRecord) + 'static, sentence: &str) {
    let mut mesh = met(Mesh::seed(4).nodes(3));
    let author = mesh.id(author);
    intercept(&mut mesh, move |node, _, message| {
        if let Message::Session(_, _, Session::Introduce(entries)) = message
            && node == 0
        {
            let mut changed = std::mem::take(entries).into_vec();
            let of_author = |entry: &&mut Introduction| entry.record.record.author == author;
            for entry in changed.iter_mut().filter(of_author) {
                change(&mut entry.record);
            }
            *entries = List::truncated(changed);
        }
        true
    });
    mesh.close(2);
    mesh.start(2);
    caught_after(&mut mesh, secs(5), "single writer", sentence);
}

#[test]
fn catches_tampered_introduction() {
    let later = |signed: &mut SignedRecord| signed.record.stamp.0 += 1;
    let what = "it passes on a record that node 1 did not write";
    introduced(1, later, what);
    let earlier = |signed: &mut SignedRecord| signed.record.stamp.0 -= 1;
    introduced(0, earlier, "its own record went back to an earlier stamp");
    let twice = |signed: &mut SignedRecord| {
        let mut bytes = signed.signature.to_bytes();
        bytes[0] ^= 1;
        signed.signature = Signature::from_bytes(&bytes);
    };
    introduced(0, twice, "two records of node 0 have one stamp");
}

#[test]
fn catches_tampered_forwarded_record() {
    let mut mesh = met(Mesh::seed(6).nodes(3));
    let author = mesh.id(1);
    intercept(&mut mesh, move |node, _, message| {
        if let Message::Session(_, _, Session::Gossip(gossip)) = message
            && let Gossip::Have { records, .. } = &mut **gossip
            && node == 0
        {
            let mut changed = std::mem::take(records).into_vec();
            for signed in changed.iter_mut().filter(|of| of.record.author == author) {
                signed.record.stamp.0 += 1;
            }
            *records = List::truncated(changed);
        }
        true
    });
    mesh.cut(&[1], &[2]);
    mesh.publish(1, crate::About::Session, [0], Some("said"));
    let what = "it passes on a record that node 1 did not write";
    caught_after(&mut mesh, secs(5), "single writer", what);
}
