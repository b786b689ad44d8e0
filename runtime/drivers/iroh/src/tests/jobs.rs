//! Job streams between two drivers.

use super::hostile::{member, stream as stream_for, within_patience};
use super::world::{
    Event, NETWORK, Node, OTHER, close, greet, id_of, job, long_job, pair, request,
};
use kernel::{Effect, How, ReturnReason, Signal};
use messages::inference_worker::{Input as WorkerInput, Sink};
use messages::limits::{MEDIA_BYTES_MAX, PROMPT_BYTES_MAX};
use messages::peer_session::Input;
use messages::ports::stream;
use messages::ports::transport::Command;
use messages::request_proxy::{self, Flow};
use messages::wire::{
    ARRIVING, Beacon, ControlFrame, End, Frame as _, JobReply, JobRequest, Purpose, Refused,
};
use messages::{
    Address, Attachment, DeviceId, EndReason, LinkId, List, Media, MediaKind, Message, Refusal,
    StreamId, TokenBatch, TokenId, TokenPiece,
};

const DEVICE: DeviceId = DeviceId(0);
/// What a request learns whose last reply will not arrive.
const ENDED: request_proxy::Input = request_proxy::Input::StreamEnded { attempt: 1 };

/// A stream from a request at `a` to a worker at `b`.
struct Lane {
    a: Node,
    b: Node,
    link_a: LinkId,
    ask: StreamId,
    serve: StreamId,
}

impl Lane {
    async fn open() -> Self {
        let lane = Self::asked().await;
        let session = |peer: &Node| Address::Session(NETWORK, peer.id);
        let (a, b) = (&lane.a, &lane.b);
        a.tell_as(session(b), Effect::Watch(Address::Stream(lane.ask)));
        b.tell_as(session(a), Effect::Watch(Address::Stream(lane.serve)));
        lane.decide(stream::Command::Serve(DEVICE));
        lane
    }

    /// A job that no worker has yet.
    async fn asked() -> Self {
        let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
        let (link_a, _) = pair(&mut a, &mut b).await;
        b.probe(Address::Worker(DEVICE)).await;
        a.open(link_a, b.id, job(a.id, 1, 1));
        let ask = a.opened().await;
        let (serve, arrived) = b.inbound().await;
        assert_eq!(arrived, job(a.id, 1, 1));
        Self {
            a,
            b,
            link_a,
            ask,
            serve,
        }
    }

    /// The session at `b` says what becomes of the job.
    fn decide(&self, command: stream::Command) {
        self.b.tell(Message::Stream(self.serve, command));
    }

    fn reply(&self, reply: JobReply) {
        let message = Message::Stream(self.serve, stream::Command::Reply(reply));
        self.b
            .tell_as(Address::Worker(DEVICE), Effect::Tell(message));
    }

    fn tell_ask(&self, command: stream::Command) {
        self.a.tell(Message::Stream(self.ask, command));
    }

    async fn both_down(&mut self) {
        self.a.down(Address::Stream(self.ask)).await;
        self.b.down(Address::Stream(self.serve)).await;
    }

    /// The last reply did not arrive: the request is told so.
    async fn lost(&mut self) {
        assert_eq!(proxy(&mut self.a).await, ENDED);
        self.both_down().await;
    }
}

async fn proxy(node: &mut Node) -> request_proxy::Input {
    node.expect("a message to the request", |event| match event {
        Event::Message(Message::Proxy(_, input)) => Some(input.clone()),
        _ => None,
    })
    .await
}

async fn reply(node: &mut Node) -> JobReply {
    match proxy(node).await {
        request_proxy::Input::Reply(reply) => reply,
        other => panic!("{other:?} instead of a reply"),
    }
}

/// Whether the worker got its last reply back before the marker that was sent behind it.
async fn refused(worker: &mut Node) -> bool {
    let came_back = worker
        .expect("the reply or the marker", |event| match event {
            Event::Signal(
                _,
                Signal::Returned {
                    why: ReturnReason::Busy,
                    ..
                },
            ) => Some(true),
            Event::Message(Message::Worker(_, WorkerInput::Drain)) => Some(false),
            _ => None,
        })
        .await;
    if came_back {
        let again = Box::pin(refused(worker)).await;
        assert!(!again, "one reply came back twice");
    }
    came_back
}

async fn flow(node: &mut Node) -> Flow {
    node.expect("a turn of the flow", |event| match event {
        Event::Message(Message::Worker(
            _,
            WorkerInput::Sink {
                flow,
                sink: Sink::Stream(_),
            },
        )) => Some(*flow),
        _ => None,
    })
    .await
}

fn tokens(first: u32, count: u32, bytes: usize) -> JobReply {
    let piece = |n| TokenPiece {
        id: TokenId(n),
        bytes: vec![b'x'; bytes].into(),
    };
    JobReply::Tokens(TokenBatch {
        attempt: 1,
        first,
        tokens: List::truncated((first..first + count).map(piece)),
    })
}

fn end(tokens: u32) -> JobReply {
    JobReply::End(End {
        attempt: 1,
        reason: EndReason::Stop,
        tokens,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_arrive_in_order_and_the_last_one_ends_both_leaves() {
    let mut lane = Lane::open().await;
    for n in 0..100 {
        lane.reply(tokens(n, 1, 4));
    }
    lane.reply(end(100));
    for n in 0..100 {
        assert_eq!(reply(&mut lane.a).await, tokens(n, 1, 4));
    }
    assert_eq!(reply(&mut lane.a).await, end(100));
    lane.both_down().await;
    let ended = Event::Message(Message::Proxy(request(1), ENDED));
    assert!(!lane.a.saw(|event| *event == ended));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_ends_the_stream_at_both_ends() {
    let mut lane = Lane::open().await;
    lane.tell_ask(stream::Command::Cancel);
    lane.both_down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_dies_ends_its_stream() {
    let mut lane = Lane::open().await;
    assert!(lane.a.system.directory().kill(Address::Proxy(request(1))));
    lane.both_down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_or_a_transport_that_dies_ends_its_streams() {
    for dies in [Address::Worker(DEVICE), Address::Transport] {
        let mut lane = Lane::open().await;
        lane.reply(tokens(0, 1, 4));
        assert_eq!(reply(&mut lane.a).await, tokens(0, 1, 4));
        assert!(lane.b.system.directory().kill(dies));
        lane.lost().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_session_ends_its_streams_and_leaves_the_link_to_others() {
    let mut lane = Lane::open().await;
    for node in [&mut lane.a, &mut lane.b] {
        node.probe(Address::Roster(OTHER)).await;
        node.command(Command::Attach(OTHER));
    }
    let (link_a, _) = greet(OTHER, &mut lane.a, &mut lane.b).await;
    assert_eq!(link_a, lane.link_a);
    lane.a.command(close(lane.link_a, NETWORK));
    lane.lost().await;
    lane.a.send(link_a, OTHER, ControlFrame::Ping(1));
    let ping = |event: &Event| match event {
        Event::Message(Message::Session(OTHER, _, Input::Frame { frame, .. })) => {
            Some(frame.clone())
        }
        _ => None,
    };
    assert_eq!(lane.b.expect("a ping", ping).await, ControlFrame::Ping(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_reply_is_flushed_when_its_node_stops() {
    let lane = Lane::open().await;
    lane.tell_ask(stream::Command::Read(Flow::Full));
    for n in 0..3 {
        lane.reply(tokens(n * 256, 256, 100));
    }
    lane.reply(end(768));
    let Lane { mut a, b, ask, .. } = lane;
    let read = async {
        // Long enough for a stop to end if it waits for nothing.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        a.tell(Message::Stream(ask, stream::Command::Read(Flow::Ready)));
    };
    tokio::join!(b.system.stop(), read);
    for n in 0..3 {
        assert_eq!(reply(&mut a).await, tokens(n * 256, 256, 100));
    }
    assert_eq!(reply(&mut a).await, end(768));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_reaches_the_request() {
    let mut lane = Lane::asked().await;
    lane.decide(stream::Command::Refuse(Refusal::NoModel));
    let refused = JobReply::Refused(Refused {
        attempt: 1,
        why: Refusal::NoModel,
    });
    assert_eq!(reply(&mut lane.a).await, refused);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undecided_stream_ends_by_itself() {
    let mut lane = Lane::asked().await;
    assert_eq!(proxy(&mut lane.a).await, ENDED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_for_a_session_that_is_gone_is_refused() {
    let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
    let (link_a, _) = pair(&mut a, &mut b).await;
    let session = Address::Session(NETWORK, a.id);
    b.probe(Address::Worker(DEVICE)).await;
    b.tell_as(Address::Worker(DEVICE), Effect::Watch(session));
    b.tell_as(session, Effect::Stop(session, How::Drain));
    b.down(session).await;
    a.open(link_a, b.id, job(a.id, 1, 1));
    let refused = JobReply::Refused(Refused {
        attempt: 1,
        why: Refusal::NotAdmitted,
    });
    assert_eq!(reply(&mut a).await, refused);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_stops_fills_a_bounded_queue_and_loses_nothing() {
    let mut lane = Lane::open().await;
    lane.tell_ask(stream::Command::Read(Flow::Full));
    // A batch of 256 tokens of 40 bytes: 14 KiB. The queue takes nine, the network five or six.
    let mut taken = Vec::new();
    for n in 0..32 {
        lane.reply(tokens(n * 256, 256, 40));
        // A reply that is returned reaches the worker's mailbox before this message.
        lane.b.tell(Message::Worker(DEVICE, WorkerInput::Drain));
        if !refused(&mut lane.b).await {
            taken.push(n);
        }
    }
    assert!((9..=17).contains(&taken.len()), "{taken:?}");
    assert_eq!(flow(&mut lane.b).await, Flow::Full);
    lane.tell_ask(stream::Command::Read(Flow::Ready));
    for n in taken {
        assert_eq!(reply(&mut lane.a).await, tokens(n * 256, 256, 40));
    }
    assert_eq!(flow(&mut lane.b).await, Flow::Ready);
    lane.reply(end(0));
    assert_eq!(reply(&mut lane.a).await, end(0));
    lane.both_down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_never_comes_back_is_dropped() {
    let mut lane = Lane::open().await;
    lane.tell_ask(stream::Command::Read(Flow::Full));
    for n in 0..8 {
        lane.reply(tokens(n * 256, 256, 1_024));
    }
    lane.b.down(Address::Stream(lane.serve)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_speaks_for_its_own_try_only() {
    let mut lane = Lane::open().await;
    lane.reply(JobReply::Beacon(Beacon {
        attempt: 2,
        steps: 1,
    }));
    lane.lost().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_beyond_the_peers_limit_fails_at_once() {
    let mut a = Node::start(1).await;
    let mut b = Node::with(2, |config| config.max_jobs = 4).await;
    let (link_a, _) = pair(&mut a, &mut b).await;
    let (mut opened, mut failed) = (0, 0);
    for n in 1..=64 {
        a.open(link_a, b.id, job(a.id, 1, n));
        match a.session("an answer").await {
            Input::Opened { .. } => opened += 1,
            Input::OpenFailed {
                attempt,
                is_full: true,
                ..
            } if attempt == n => failed += 1,
            other => panic!("{other:?} instead of an answer"),
        }
    }
    // Jobs may also take the 40 streams that are meant for control, actors and lanes.
    assert!((4..=44).contains(&opened), "{opened}");
    assert_eq!(opened + failed, 64);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_opens_a_job_before_admission() {
    let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
    let (link_a, _) = greet(NETWORK, &mut a, &mut b).await;
    a.open(link_a, b.id, job(a.id, 1, 1));
    assert_eq!(proxy(&mut a).await, ENDED);
    assert_eq!(b.saved.counts.jobs.get(), 1);
    let inbound = |event: &Event| {
        matches!(
            event,
            Event::Message(Message::Session(_, _, Input::Inbound { .. }))
        )
    };
    assert!(!b.saw(inbound));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_asking_node_learns_that_its_job_arrives_and_it_is_served_however_long_that_takes() {
    let mut node = Node::start(2).await;
    let (conn, _control, _recv, _) = member(&mut node).await;
    let frame = JobRequest::from(long_job(id_of(9))).encode().unwrap();
    let (mut send, mut recv) = stream_for(&conn, Purpose::Job, NETWORK).await;
    let beacon = JobReply::Beacon(ARRIVING).encode().unwrap();
    let last = frame.len() - 1;
    // Each part is sent when the one before it was acknowledged.
    for part in frame[..last].chunks(last.div_ceil(3)) {
        within_patience(send.write_all(part)).await.unwrap();
        let mut said = vec![0; beacon.len()];
        within_patience(recv.read_exact(&mut said)).await.unwrap();
        assert_eq!(said, beacon);
    }
    within_patience(send.write_all(&frame[last..]))
        .await
        .unwrap();
    let (_, job) = node.inbound().await;
    assert_eq!(job.prompt.len(), PROMPT_BYTES_MAX);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_told_that_its_job_is_on_its_way_as_long_as_that_can_be() {
    let mut node = Node::start(2).await;
    let (conn, _control, _recv, link) = member(&mut node).await;
    let mut streams = Vec::new();
    for (attempt, is_long) in [(1, true), (2, false)] {
        let mut job = match is_long {
            true => long_job(node.id),
            false => job(node.id, 1, 1),
        };
        job.id.attempt = attempt;
        node.open(link, id_of(9), job);
        let (mut send, unread) = within_patience(conn.accept_bi()).await.unwrap();
        let beacon = JobReply::Beacon(ARRIVING).encode().unwrap();
        within_patience(send.write_all(&beacon)).await.unwrap();
        streams.push((send, unread));
        // A beacon stands for 1 KiB, which the short job does not have.
        let told = proxy(&mut node).await;
        let expected = match is_long {
            true => request_proxy::Input::Sending { attempt },
            false => request_proxy::Input::StreamEnded { attempt },
        };
        assert_eq!(told, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_prompt_crosses_from_node_to_node() {
    let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
    let (link, _) = pair(&mut a, &mut b).await;
    a.open(link, b.id, long_job(a.id));
    let (_, job) = b.inbound().await;
    assert_eq!(job, long_job(a.id));
}

fn with_pictures(mut job: Box<messages::Job>, pictures: &[bytes::Bytes]) -> Box<messages::Job> {
    let picture = |bytes: &bytes::Bytes| Attachment::new(MediaKind::Picture, bytes.clone());
    job.options.media = Media::of(pictures.iter().map(picture));
    job
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_no_frame_holds_follow_their_job() {
    let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
    let (link, _) = pair(&mut a, &mut b).await;
    let large: Vec<u8> = (0..3_000_000_u32).map(|at| (at % 251) as u8).collect();
    let sent = with_pictures(job(a.id, 1, 1), &[large.into(), "small".into()]);
    a.open(link, b.id, sent.clone());
    assert_eq!(b.inbound().await.1, sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_announces_more_files_than_its_budget_is_refused_before_they_are_read() {
    let mut node = Node::start(2).await;
    let (conn, _control, _recv, _) = member(&mut node).await;
    let part = bytes::Bytes::from(vec![0; MEDIA_BYTES_MAX / 64]);
    let largest = with_pictures(job(id_of(9), 1, 1), &vec![part; 64]);
    let frame = JobRequest::from(largest).encode().unwrap();
    let (mut streams, mut replies) = (Vec::new(), tokio::task::JoinSet::new());
    for _ in 0..3 {
        let (mut send, mut recv) = stream_for(&conn, Purpose::Job, NETWORK).await;
        within_patience(send.write_all(&frame)).await.unwrap();
        replies.spawn(async move { recv.read_to_end(100).await.ok() });
        streams.push(send);
    }
    let why = Refusal::Busy {
        retry_after_ms: 1_000,
    };
    let busy = JobReply::Refused(Refused { attempt: 1, why }).encode();
    let first = within_patience(replies.join_next()).await;
    assert_eq!(first.unwrap().unwrap(), busy.ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_that_comes_while_files_are_sent_reaches_the_request() {
    let mut node = Node::start(2).await;
    let (conn, _control, _recv, link) = member(&mut node).await;
    let sent = with_pictures(job(node.id, 1, 1), &[vec![0; 20_000_000].into()]);
    node.open(link, id_of(9), sent);
    let (mut send, _unread) = within_patience(conn.accept_bi()).await.unwrap();
    let why = Refusal::Draining;
    let refused = JobReply::Refused(Refused { attempt: 1, why });
    let frame = refused.encode().unwrap();
    within_patience(send.write_all(&frame)).await.unwrap();
    assert_eq!(reply(&mut node).await, refused);
}
