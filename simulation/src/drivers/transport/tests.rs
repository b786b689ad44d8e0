//! Tests for the endpoint's backpressure and overflow handling.

use super::flow::{CONTROL_BYTES_MAX, STREAM_WINDOW};
use super::{DriverCtx, Transport};
use crate::drivers::DriverOut;
use crate::event::{Driven, Time};
use crate::network::{Body, Latency, Network, NetworkConfig, OnWire, Packet, PathModel};
use crate::node::Mailbox;
use kernel::{Effect, Entropy, Incarnation, Mail, ReturnReason, Signal};
use messages::limits::FRAMES_WAITING_BYTES_MAX;
use messages::peer_session::{Input, LinkLoss};
use messages::ports::stream;
use messages::ports::transport::Command;
use messages::request_proxy::Flow;
use messages::wire::{ControlFrame, Deny, Frame, JobReply, JobRequest, Refused};
use messages::{Address, DeviceId, LinkId, Message, Micros, NetworkId, NodeId, Refusal, StreamId};

const NETWORK: NetworkId = NetworkId([7; 32]);
const PEER: NodeId = NodeId([2; 32]);

/// A test harness: an endpoint with one active link, and its network.
struct Bench {
    transport: Transport,
    network: Network,
    connection: u64,
    link: LinkId,
}

impl Bench {
    /// Runs `act` on the endpoint at time `now` and returns the output.
    fn with(
        &mut self,
        now: Time,
        act: impl FnOnce(&mut Transport, &mut DriverCtx<'_>),
    ) -> DriverOut {
        let mut out = DriverOut::default();
        let mut ctx = DriverCtx {
            now,
            network: &mut self.network,
            out: &mut out,
        };
        act(&mut self.transport, &mut ctx);
        out
    }

    fn arrive(&mut self, body: Body) -> DriverOut {
        let packet = packet(self.connection, body);
        self.with(0, |transport, ctx| transport.arrive(packet, ctx))
    }

    /// Sends a frame as the session.
    fn send(&mut self, now: Time, frame: ControlFrame) -> DriverOut {
        let send = Command::Send {
            link: self.link,
            network: NETWORK,
            frame: Box::new(frame),
        };
        self.with(now, |transport, ctx| transport.command(send, ctx))
    }
}

fn linked() -> Bench {
    let me = NodeId([1; 32]);
    let path = PathModel::new(Latency::new(Micros(1), Micros(0)));
    let mut network = Network::new(
        &NetworkConfig::new(path),
        vec![me, PEER],
        Entropy::from_number(1),
    );
    let mut bench = Bench {
        connection: network.begin(1),
        transport: Transport::new(0, 1),
        network,
        link: LinkId(0),
    };
    let attach = Command::Attach(NETWORK);
    bench.with(0, |transport, ctx| transport.command(attach, ctx));
    let (wanted, way) = (me, None);
    bench.arrive(Body::Dial { wanted, way });
    bench.link = bench.transport.link_of(bench.connection).unwrap();
    bench.send(0, ControlFrame::Ping(1));
    bench
}

const fn packet(connection: u64, body: Body) -> Packet {
    Packet {
        from: 1,
        to: 0,
        connection,
        body,
    }
}

/// Extracts the messages addressed to sessions.
fn told(out: DriverOut) -> Vec<Message> {
    let mut told = Vec::new();
    for (_, effect) in out.effects {
        if let Effect::Tell(message @ Message::Session(..)) = effect {
            told.push(message);
        }
    }
    told
}

#[test]
fn full_session_mailbox_closes_link_with_overrun() {
    let mut bench = linked();
    let mut session = Mailbox::new(Address::Session(NETWORK, PEER), Incarnation::default());
    let bytes = ControlFrame::Ping(2).encode().unwrap();
    let mut taken = 0;
    let returned = loop {
        let (network, frame) = (NETWORK, OnWire::Bytes(bytes.clone()));
        let out = bench.arrive(Body::Control { network, frame });
        let message = told(out).pop().unwrap();
        match session.enter(Mail::Message(message)) {
            Ok(()) => taken += 1,
            Err(message) => break message,
        }
    };
    let weight = ControlFrame::Ping(2).weight();
    assert_eq!(taken, FRAMES_WAITING_BYTES_MAX / weight);
    let (message, why) = (returned, ReturnReason::Busy);
    let returned = Signal::Returned { message, why };
    let out = bench.with(0, |transport, ctx| transport.signal(returned, ctx));
    let closed = |packet: &Packet| matches!(packet.body, Body::Close);
    assert!(out.packets.iter().any(closed));
    assert_eq!(told(out), [down(&bench, LinkLoss::Overrun)]);
    assert_eq!(bench.transport.link_of(bench.connection), None);
}

#[test]
fn taking_frames_frees_mailbox_capacity() {
    let (network, peer, link) = (NETWORK, PEER, LinkId(1));
    let mut session = Mailbox::new(Address::Session(network, peer), Incarnation::default());
    let frame = ControlFrame::Ping(1);
    for _ in 0..2 * FRAMES_WAITING_BYTES_MAX / frame.weight() {
        let frame = frame.clone();
        let message = Message::Session(network, peer, Input::Frame { link, frame });
        session.enter(Mail::Message(message)).unwrap();
        assert!(session.take().is_some());
    }
    assert_eq!(session.depth, kernel::Depth::default());
}

/// The `LinkDown` message expected by the session.
fn down(bench: &Bench, why: LinkLoss) -> Message {
    let link = bench.link;
    Message::Session(NETWORK, PEER, Input::LinkDown { link, why })
}

#[test]
fn send_on_link_from_before_restart_reports_reset() {
    let mut bench = linked();
    bench.transport = bench.transport.renewed(0, 2);
    let out = bench.send(0, ControlFrame::Ping(1));
    assert_eq!(told(out), [down(&bench, LinkLoss::Reset)]);
}

#[test]
fn drops_stalled_peer_ten_seconds_after_window_fills() {
    let mut bench = linked();
    bench.network.read(0, 0, 1, false);
    let is_full = |out: &DriverOut| matches!(out.later[..], [(10_000_000, Driven::StallCheck(_))]);
    while !is_full(&bench.send(7, ControlFrame::Ping(1))) {}
    assert!(bench.transport.unsent() > 0);
    let connection = bench.connection;
    let gone = down(&bench, LinkLoss::TimedOut);
    for (now, expected) in [(10_000_006, vec![]), (10_000_007, vec![gone])] {
        let out = bench.with(now, |transport, ctx| {
            transport.check_stalls(connection, ctx)
        });
        assert_eq!(told(out), expected);
    }
}

#[test]
fn drops_stalled_peer_when_queue_overflows() {
    let mut bench = linked();
    bench.network.read(0, 0, 1, false);
    let why = messages::Label::truncated(&"x".repeat(200));
    let frame = ControlFrame::Deny(Deny::Protocol(why));
    let (mut waited, mut heard) = (0, Vec::new());
    while heard.is_empty() {
        waited = bench.transport.unsent();
        heard = told(bench.send(0, frame.clone()));
    }
    assert_eq!(heard, [down(&bench, LinkLoss::Reset)]);
    assert!((CONTROL_BYTES_MAX - 1_000..=CONTROL_BYTES_MAX).contains(&waited));
}

#[test]
fn flushes_queue_when_peer_resumes_reading() {
    let mut bench = linked();
    bench.network.read(0, 0, 1, false);
    let size = ControlFrame::Ping(1).encode().unwrap().len();
    let mut sent = 0;
    for _ in 0..STREAM_WINDOW / size + 5 {
        sent += bench.send(0, ControlFrame::Ping(1)).packets.len();
    }
    assert_eq!(sent, STREAM_WINDOW / size);
    bench.network.read(0, 0, 1, true);
    let connection = bench.connection;
    let out = bench.with(0, |transport, ctx| transport.window(connection, ctx));
    assert_eq!(out.packets.len(), 5);
    assert_eq!(bench.transport.unsent(), 0);
}

/// Opens a job stream from the peer and admits it. Returns the stream and the resulting output.
fn opened(bench: &mut Bench) -> (StreamId, Message, DriverOut) {
    let job = crate::Mesh::seed(1).nodes(2).build().job(1, 1, 5);
    let bytes = JobRequest::from(Box::new(job)).encode().unwrap();
    let (network, stream) = (NETWORK, StreamId(1));
    let out = bench.arrive(Body::JobOpen {
        network,
        stream,
        bytes,
    });
    let [Address::Stream(stream)] = out.leaves_up[..] else {
        panic!("{:?}", out.leaves_up)
    };
    let admitted = bench.with(0, |transport, ctx| {
        transport.stream_command(stream, stream::Command::Verdict(Ok(())), ctx);
    });
    let of = |(_, effect): &(Address, Effect)| {
        let Effect::Tell(message @ Message::Session(.., Input::Inbound { stream, .. })) = effect
        else {
            return None;
        };
        Some((*stream, message.clone()))
    };
    let (stream, inbound) = admitted.effects.iter().find_map(of).unwrap();
    (stream, inbound, out)
}

/// Returns whether `JobEnd` was sent to the peer, and how many leaves exited.
fn is_over(out: &DriverOut) -> (bool, usize) {
    let ended = |packet: &Packet| matches!(packet.body, Body::JobEnd { .. });
    (out.packets.iter().any(ended), out.leaves_down.len())
}

#[test]
fn unassigned_stream_times_out_after_five_seconds() {
    for is_served in [false, true] {
        let mut bench = linked();
        let (stream, _, out) = opened(&mut bench);
        let decided = |(_, what): &&(u64, Driven)| matches!(what, Driven::Decided(_));
        let (wait, _) = out.later.iter().find(decided).unwrap();
        assert_eq!(*wait, 5_000_000);
        let out = bench.with(0, |transport, ctx| {
            if is_served {
                let serve = stream::Command::Serve(DeviceId(0));
                transport.stream_command(stream, serve, ctx);
            }
            transport.decided_late(stream, ctx);
        });
        assert_eq!(is_over(&out), (!is_served, usize::from(!is_served)));
    }
}

#[test]
fn undeliverable_job_is_refused_with_reason() {
    let busy = Refusal::Busy {
        retry_after_ms: 1_000,
    };
    let reasons = [
        (ReturnReason::Busy, busy.clone()),
        (ReturnReason::ParkFull, busy),
        (ReturnReason::NoActor, Refusal::NotAdmitted),
        (ReturnReason::StartFailed, Refusal::NotAdmitted),
    ];
    for (why, told) in reasons {
        let mut bench = linked();
        let (_, inbound, _) = opened(&mut bench);
        let message = Box::new(inbound);
        let returned = Signal::Returned { message, why };
        let out = bench.with(0, |transport, ctx| transport.signal(returned, ctx));
        let replies = out.packets.iter().filter_map(|packet| {
            let Body::JobReply { bytes, .. } = &packet.body else {
                return None;
            };
            super::decode::<JobReply>(bytes).unwrap()
        });
        let refused = Refused {
            attempt: 1,
            why: told,
        };
        assert_eq!(replies.collect::<Vec<_>>(), [JobReply::Refused(refused)]);
        assert_eq!(is_over(&out), (true, 1));
    }
}

#[test]
fn reports_replies_exceeding_stream_window() {
    let mut bench = linked();
    let job = crate::Mesh::seed(1).nodes(2).build().job(1, 1, 5);
    let (link, attempt) = (bench.link, job.id.attempt);
    bench.with(0, |transport, ctx| {
        transport.open(link, (NETWORK, PEER), job.id.request, &job, ctx);
    });
    let stream = *bench.transport.streams.keys().next().unwrap();
    // Stall the reader.
    let read = stream::Command::Read(Flow::Full);
    bench.with(0, |transport, ctx| {
        transport.stream_command(stream, read, ctx)
    });
    let why = Refusal::NotAdmitted;
    let reply = JobReply::Refused(Refused { attempt, why });
    let bytes = reply.encode().unwrap();
    // One reply may exceed the window.
    for (count, exceeds) in [(STREAM_WINDOW / bytes.len() + 1, false), (1, true)] {
        for _ in 0..count {
            let bytes = bytes.clone();
            bench.arrive(Body::JobReply { stream, bytes });
        }
        assert_eq!(bench.transport.stream_excess() > 0, exceeds);
    }
}

impl Transport {
    /// The number of pending dials.
    pub(crate) fn dialling(&self) -> usize {
        self.dials.len()
    }

    /// Injects a bug for the checkers to catch: fills each queue to the given length.
    pub(crate) fn stuff(&mut self, frames: usize, packets: usize, gone: usize) {
        let carried = self.links.values_mut().flat_map(|link| &mut link.carried);
        for (_, carried) in carried {
            carried.waiting = vec![ControlFrame::Ping(1); frames];
        }
        for dial in self.dials.values_mut() {
            dial.early = (0..packets).map(|_| packet(1, Body::Close)).collect();
        }
        let ids = (0..).map(LinkId).take(gone);
        self.gone.extend(ids.map(|link| (link, PEER)));
    }
}
