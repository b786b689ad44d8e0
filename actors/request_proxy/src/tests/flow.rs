//! Backpressure from slow clients and gateways, and client disconnects.

use super::{LOCAL, Rig, choice, names, peer, piece, seed};
use kernel::{Effect, scripted};
use messages::inference_worker::{Input as ToWorker, Sink};
use messages::ports::stream::Command;
use messages::request_proxy::{Failure, Flow, Input};
use messages::router::NoRoute;
use messages::{DeviceId, EndReason, Message, Refusal, StreamId};

#[test]
fn pause_and_cancel_target_current_job() {
    let sink = Sink::Proxy(super::REQUEST);
    let full = |sink| ToWorker::Sink {
        sink,
        flow: Flow::Full,
    };
    let worker = |input| Effect::Tell(Message::Worker(DeviceId(0), input));
    let stream = |command| Effect::Tell(Message::Stream(StreamId(1), command));
    let cancel = ToWorker::Cancel { sink, attempt: 1 };
    for (via, pauses, cancels) in [
        (LOCAL, worker(full(sink)), worker(cancel)),
        (
            peer(1),
            stream(Command::Read(Flow::Full)),
            stream(Command::Cancel),
        ),
    ] {
        let mut rig = Rig::streaming(via, 3);
        assert_eq!(rig.flow(Flow::Full), [pauses]);
        assert!(rig.tell(Input::ClientGone).contains(&cancels));
    }
}

#[test]
fn slow_client_pauses_provider_without_penalty() {
    for via in [LOCAL, peer(1)] {
        let mut rig = Rig::streaming(via, 20);
        assert_eq!(names(&rig.flow(Flow::Full)), "flow");
        assert_eq!(names(&rig.flow(Flow::Full)), "");
        // In-flight tokens are still delivered.
        assert_eq!(names(&rig.scripted(20..22)), "text");
        assert_eq!(names(&rig.wait(60_000)), "");
        // The deadline fires while it is suspended.
        assert_eq!(names(&rig.deadline()), "");
        assert_eq!(names(&rig.flow(Flow::Ready)), "flow");
        assert_eq!(names(&rig.wait(900)), "", "the provider has its time again");
        // The minute of backpressure does not affect the provider's measured pace.
        rig.stream_tokens(22..30);
        assert_eq!(names(&rig.wait(249)), "");
        assert_eq!(names(&rig.wait(1)), "route");
        rig.scripted(30..40);
        rig.end(EndReason::Stop, 40);
        assert_eq!(rig.text, scripted::text(5, 40));
        assert_eq!(rig.attempt(), 1);
    }
}

#[test]
fn backpressure_carries_over_to_next_provider() {
    for via in [LOCAL, peer(2)] {
        let mut rig = Rig::streaming(peer(1), 4);
        rig.flow(Flow::Full);
        assert_eq!(names(&rig.stream_ended()), "route");
        let mut effects = rig.routed(Ok(choice(via)));
        effects.extend(rig.opened(2));
        assert_eq!(names(&effects), "ask flow");
        assert_eq!(names(&rig.wait(60_000)), "");
        assert_eq!(names(&rig.flow(Flow::Ready)), "flow");
        rig.accept();
        rig.stream_tokens(4..9);
        assert_eq!(rig.text, scripted::text(5, 9));
    }
}

#[test]
fn retries_too_slow_refusal_once_client_is_ready() {
    let mut rig = Rig::streaming(peer(1), 4);
    rig.flow(Flow::Full);
    rig.wait(30_000);
    assert_eq!(names(&rig.refused(Refusal::TooSlow)), "");
    assert_eq!(names(&rig.wait(60_000)), "");
    assert_eq!(names(&rig.flow(Flow::Ready)), "route");
    rig.accepted(peer(1));
    rig.stream_tokens(4..9);
    rig.end(EndReason::Stop, 9);
    assert_eq!(rig.text, scripted::text(5, 9));
    assert!(matches!(rig.ended, Some(Ok(_))));
}

#[test]
fn reports_failure_despite_backpressure() {
    let mut rig = Rig::streaming(peer(1), 4);
    rig.flow(Flow::Full);
    rig.stream_ended();
    rig.routed(Err(NoRoute::NoneLeft));
    rig.wait(10_000);
    assert!(matches!(rig.ended, Some(Err(_))));
}

/// A streaming request whose gateway is stalled.
fn behind() -> Rig {
    let mut rig = Rig::streaming(LOCAL, 0);
    rig.behind = true;
    rig
}

#[test]
fn coalesces_deltas_for_slow_gateway() {
    let mut rig = behind();
    assert_eq!(names(&rig.tokens(0, vec![piece(0, b"a")])), "text");
    for at in 1..20 {
        let effects = rig.tokens(at, vec![piece(at, b"b")]);
        assert_eq!(names(&effects), "");
    }
    assert_eq!(names(&rig.tell(Input::Taken)), "text");
    // The buffered text is sent as one delta.
    assert_eq!(rig.text, format!("a{}", "b".repeat(19)));
    assert_eq!(names(&rig.tell(Input::Taken)), "");
    assert_eq!(names(&rig.tokens(20, vec![piece(20, b"c")])), "text");
}

#[test]
fn flushes_buffered_text_before_ending() {
    let mut rig = behind();
    rig.stream_tokens(0..20);
    assert_eq!(names(&rig.end(EndReason::Stop, 20)), "text end");
    assert_eq!(rig.text, scripted::text(5, 20));
    let mut rig = behind();
    rig.stream_tokens(0..20);
    rig.on.now.mono = rig.on.now.mono + seed().silence;
    assert_eq!(names(&rig.deadline()), "cancel text fail");
    assert_eq!(rig.text, scripted::text(5, 20));
    assert_eq!(rig.ended, Some(Err(Failure::DeadlineExceeded)));
}

#[test]
fn pauses_provider_when_gateway_buffer_is_full() {
    let mut rig = behind();
    let kilobyte = [b'x'; 1 << 10];
    // One delta is in flight, and four more tokens fit in the buffer.
    for at in 0..5 {
        let effects = rig.tokens(at, vec![piece(at, &kilobyte)]);
        assert!(!names(&effects).contains("flow"), "after {at}");
    }
    assert_eq!(names(&rig.tokens(5, vec![piece(5, &kilobyte)])), "flow");
    // In-flight tokens are still accepted, and the pause does not count as provider silence.
    assert_eq!(names(&rig.tokens(6, vec![piece(6, &kilobyte)])), "");
    assert_eq!(names(&rig.wait(60_000)), "");
    // The provider stays paused while the client is also slow.
    rig.flow(Flow::Full);
    assert_eq!(names(&rig.tell(Input::Taken)), "text");
    assert_eq!(names(&rig.flow(Flow::Ready)), "flow");
    assert_eq!(rig.text.len(), 7 << 10);
}
