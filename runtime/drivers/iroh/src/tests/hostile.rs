//! Hostile peers that speak QUIC, and what peers can make a node hold.

use super::world::{NETWORK, Node, OTHER, hello, id_of, job, long_job, pair, raw, visit};
use crate::endpoint::STREAM_WINDOW;
use crate::links::Source;
use iroh::endpoint::{Connection, ConnectionError, RecvStream, SendStream};
use messages::limits::{
    FRAMES_WAITING_BYTES_MAX, JOB_FRAME_BYTES_MAX, REPLY_FRAME_BYTES_MAX, TOKENS_MAX,
};
use messages::peer_session::{Input, LinkLoss};
use messages::ports::stream::Command as StreamCommand;
use messages::request_proxy::Flow;
use messages::wire::{
    ALPN, ControlFrame, EXPORTER_LABEL, Frame, JobRequest, Preface, Purpose, network_tag,
};
use messages::{Address, LinkId, List, Message, NetworkId, TokenId};
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub(super) async fn stream(
    conn: &Connection,
    purpose: Purpose,
    network: NetworkId,
) -> (SendStream, RecvStream) {
    let (mut send, recv) = conn.open_bi().await.unwrap();
    let preface = Preface {
        purpose,
        tag: tag(conn, network),
    };
    send.write_all(&preface.encode()).await.unwrap();
    (send, recv)
}

fn tag(conn: &Connection, network: NetworkId) -> [u8; 32] {
    let mut exported = [0; 32];
    conn.export_keying_material(&mut exported, EXPORTER_LABEL, &[])
        .unwrap();
    network_tag(network, &exported)
}

pub(super) async fn control_stream(
    conn: &Connection,
    network: NetworkId,
) -> (SendStream, RecvStream) {
    stream(conn, Purpose::Control, network).await
}

/// Sends a frame as a peer of no driver does.
pub(super) async fn say(send: &mut SendStream, frame: ControlFrame) {
    send.write_all(&frame.encode().unwrap()).await.unwrap();
}

/// An unauthenticated peer whose control stream reached a session.
pub(super) async fn unauthenticated(
    node: &mut Node,
) -> (Connection, SendStream, RecvStream, LinkId) {
    let (endpoint, conn) = visit(node).await;
    let (send, recv) = control_stream(&conn, NETWORK).await;
    let (peer, link, dialled) = node.link_up(NETWORK).await;
    assert!(!dialled);
    node.probe(Address::Session(NETWORK, peer)).await;
    node.send(link, NETWORK, hello(2));
    // The endpoint ends with the test's runtime.
    std::mem::forget(endpoint);
    (conn, send, recv, link)
}

/// A peer that has received the session's Admit.
pub(super) async fn member(node: &mut Node) -> (Connection, SendStream, RecvStream, LinkId) {
    let (conn, send, mut recv, link) = unauthenticated(node).await;
    node.send(link, NETWORK, ControlFrame::Admit(()));
    let frames = [hello(2), ControlFrame::Admit(())];
    let mut said = frames.map(|frame| frame.encode().unwrap()).concat();
    let expected = said.clone();
    recv.read_exact(&mut said).await.unwrap();
    assert_eq!(said, expected);
    (conn, send, recv, link)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_frame_is_told_to_the_session() {
    let oversize = [&(64 * 1024_u32 + 1).to_le_bytes()[..], &[0, 0]].concat();
    let ping_without_its_number = vec![2, 0, 0, 0, 5, 0];
    for garbage in [oversize, ping_without_its_number, vec![0xff; 4096]] {
        let mut node = Node::start(2).await;
        let (_conn, mut send, _recv, link) = unauthenticated(&mut node).await;
        say(&mut send, ControlFrame::Ping(1)).await;
        send.write_all(&garbage).await.unwrap();
        assert_eq!(node.frame().await, ControlFrame::Ping(1));
        match node.session("BadFrame").await {
            Input::BadFrame { link: of, why } => {
                assert_eq!(of, link);
                assert!(!why.is_empty());
            }
            other => panic!("{other:?} instead of BadFrame after {garbage:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_may_arrive_byte_by_byte_and_an_unknown_kind_is_reported() {
    let mut node = Node::start(2).await;
    let (_conn, mut send, _recv, _) = unauthenticated(&mut node).await;
    let unknown = vec![4, 0, 0, 0, 0xee, 0x7f, 1, 1];
    let ping = ControlFrame::Ping(u64::MAX).encode().unwrap();
    for byte in [unknown, ping].concat() {
        send.write_all(&[byte]).await.unwrap();
        tokio::task::yield_now().await;
    }
    assert_eq!(node.frame().await, ControlFrame::Unknown(0x7fee));
    assert_eq!(node.frame().await, ControlFrame::Ping(u64::MAX));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_network_closes_an_unauthenticated_peers_link() {
    let node = Node::start(2).await;
    let (_endpoint, conn) = visit(&node).await;
    let _streams = control_stream(&conn, OTHER).await;
    within_patience(conn.closed()).await;
    assert_eq!(node.saved.counts.tags.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn half_a_preface_closes_an_unauthenticated_peers_link() {
    let node = Node::start(2).await;
    let (_endpoint, conn) = visit(&node).await;
    let (mut send, _recv) = conn.open_bi().await.unwrap();
    send.write_all(&[1; 20]).await.unwrap();
    within_patience(conn.closed()).await;
    assert_eq!(node.saved.counts.prefaces.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_peer_is_closed() {
    let node = Node::start(2).await;
    let (_endpoint, conn) = visit(&node).await;
    within_patience(conn.closed()).await;
    assert_eq!(node.saved.counts.unauthenticated.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unauthenticated_peer_that_is_never_admitted_is_closed() {
    let mut node = Node::start(2).await;
    let (conn, mut send, _recv, _) = unauthenticated(&mut node).await;
    say(&mut send, hello(1)).await;
    within_patience(conn.closed()).await;
    assert_eq!(node.saved.counts.unauthenticated.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unauthenticated_peer_gets_few_streams() {
    let mut node = Node::start(2).await;
    let (conn, _send, _recv, _) = unauthenticated(&mut node).await;
    // Refused streams free their places, but their number is limited all the same.
    for _ in 0..64 {
        let Ok((mut send, mut recv)) = conn.open_bi().await else {
            break;
        };
        let preface = Preface {
            purpose: Purpose::Job,
            tag: tag(&conn, NETWORK),
        };
        let _ = send.write_all(&preface.encode()).await;
        assert!(recv.read_to_end(1).await.is_err());
    }
    within_patience(conn.closed()).await;
    assert_eq!(node.saved.counts.early_streams.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_members_second_link_has_a_members_room() {
    let mut node = Node::start(2).await;
    let (conn, _control, _recv, link) = member(&mut node).await;
    let (_endpoint, second) = visit(&node).await;
    let _control = control_stream(&second, NETWORK).await;
    assert!(node.link_up(NETWORK).await.1 > link);
    let mut streams = Vec::new();
    for _ in 0..32 {
        streams.push(within_patience(stream(&second, Purpose::Job, NETWORK)).await);
    }
    assert_eq!(conn.close_reason(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_members_garbage_costs_one_stream() {
    let mut node = Node::start(2).await;
    let (conn, mut control, _recv, _) = member(&mut node).await;
    let (mut send, mut recv) = stream(&conn, Purpose::Job, NETWORK).await;
    send.write_all(&[0xff; 64]).await.unwrap();
    assert!(recv.read_to_end(10).await.is_err());
    let (_send, mut recv) = control_stream(&conn, OTHER).await;
    assert!(recv.read_to_end(10).await.is_err());
    say(&mut control, ControlFrame::Ping(2)).await;
    assert_eq!(node.frame().await, ControlFrame::Ping(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_member_gets_an_actor_stream_and_its_garbage_ends_that_stream() {
    use messages::exchange::Input as Exchange;
    use messages::ports::actor_stream::Event;
    let mut node = Node::start(2).await;
    node.probe(Address::Exchange).await;
    let (conn, mut control, mut answers, link) = unauthenticated(&mut node).await;
    let (_send, mut recv) = stream(&conn, Purpose::Actors, NETWORK).await;
    let refused = within_patience(recv.received_reset()).await;
    assert_eq!(refused, Ok(Some(crate::shared::code::UNAUTHENTICATED)));
    node.send(link, NETWORK, ControlFrame::Admit(()));
    let both = hello(2).encoded_len() + ControlFrame::Admit(()).encoded_len();
    answers.read_exact(&mut vec![0; both]).await.unwrap();
    let (mut send, mut recv) = stream(&conn, Purpose::Actors, NETWORK).await;
    send.write_all(&[0xff; 64]).await.unwrap();
    let Exchange::Stream(accepted, Event::Accepted(_)) = node.exchange().await else {
        panic!("the stream is not accepted")
    };
    node.tell(accepted.command(messages::ports::actor_stream::Command::Read));
    assert!(within_patience(recv.read_to_end(10)).await.is_err());
    assert_eq!(
        node.exchange().await,
        Exchange::Stream(accepted, Event::Closed)
    );
    say(&mut control, ControlFrame::Ping(2)).await;
    assert_eq!(node.frame().await, ControlFrame::Ping(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_actor_stream_is_read_across_its_own_lanes_until_a_chunk_is_malformed() {
    use messages::exchange::Input as Exchange;
    use messages::ports::actor_stream::{Command, Event};
    use messages::wire::actors::{ActorFrame, encode_frames};
    let mut node = Node::start(2).await;
    node.probe(Address::Exchange).await;
    let (conn, _control, mut answers, link) = unauthenticated(&mut node).await;
    node.send(link, NETWORK, ControlFrame::Admit(()));
    let both = hello(2).encoded_len() + ControlFrame::Admit(()).encoded_len();
    answers.read_exact(&mut vec![0; both]).await.unwrap();
    let (mut main, _recv) = stream(&conn, Purpose::Actors, NETWORK).await;
    let Exchange::Stream(accepted, Event::Accepted(_)) = node.exchange().await else {
        panic!("the stream is not accepted")
    };
    node.tell(accepted.command(Command::Read));

    let id = u64::from(main.id());
    let head = |id: u64| [&id.to_le_bytes()[..], &[7]].concat();
    let (mut stray, mut refusal) = stream(&conn, Purpose::Lane, NETWORK).await;
    stray.write_all(&head(id + 4)).await.unwrap();
    let refused = within_patience(refusal.received_reset()).await;
    assert_eq!(refused, Ok(Some(crate::shared::code::BAD)));

    let frames = vec![ActorFrame::Watch(messages::ActorName::HANDLE)];
    let bytes = encode_frames(&frames).unwrap();
    let chunk = |part: &[u8], next: u8| [&[part.len() as u8, 0, next], part].concat();
    let (mut lane, _recv) = stream(&conn, Purpose::Lane, NETWORK).await;
    let second = [head(id), chunk(&bytes[3..5], 0)].concat();
    lane.write_all(&second).await.unwrap();
    let rest = [
        chunk(&bytes[..3], 7),
        chunk(&bytes[5..], 0),
        chunk(&[1], 24),
    ];
    main.write_all(&rest.concat()).await.unwrap();
    for event in [Event::Frames(frames), Event::Closed] {
        assert_eq!(node.exchange().await, Exchange::Stream(accepted, event));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_in_one_direction_and_datagrams_are_off() {
    let node = Node::start(2).await;
    let (_endpoint, conn) = visit(&node).await;
    let mut open = pin!(conn.open_uni());
    let polled = open.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(polled, Poll::Pending));
    assert_eq!(conn.max_datagram_size(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_peers_find_no_room_beyond_a_limit_and_members_keep_theirs() {
    let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
    let (link_a, _) = pair(&mut a, &mut b).await;
    let per_source = Source::of(LOOPBACK).most();
    let mut dials = JoinSet::new();
    for n in 0..crate::links::UNAUTHENTICATED_MAX / per_source + 1 {
        let endpoint = raw(9, ALPN, &format!("127.0.0.{}:0", n + 2)).await;
        for _ in 0..per_source {
            let (endpoint, addr) = (endpoint.clone(), b.at());
            dials.spawn(async move { endpoint.connect(addr, ALPN).await });
        }
    }
    let results = within_patience(dials.join_all()).await;
    assert!(results.iter().any(Result::is_ok));
    assert!(results.iter().any(Result::is_err));
    assert!(b.saved.counts.no_room.get() > 0);
    a.send(link_a, NETWORK, ControlFrame::Ping(1));
    assert_eq!(b.frame().await, ControlFrame::Ping(1));
}

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Pings that fill a session's mailbox.
fn pings_max() -> usize {
    FRAMES_WAITING_BYTES_MAX / ControlFrame::Ping(0).weight()
}

async fn ping(control: &mut SendStream, count: usize) {
    for n in 0..count {
        let ping = ControlFrame::Ping(n as u64).encode().unwrap();
        // The other end may have closed it by then.
        let _ = control.write_all(&ping).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn frames_beyond_a_sessions_room_end_the_link_and_both_sides_learn_why() {
    let mut node = Node::start(2).await;
    let (conn, mut control, _recv, of) = unauthenticated(&mut node).await;
    let stuck = Arc::clone(&node.stuck);
    let held = stuck.lock().await;
    within_patience(ping(&mut control, pings_max() + 100)).await;
    let error = within_patience(conn.closed()).await;
    drop(held);
    let ConnectionError::ApplicationClosed(close) = error else {
        panic!("{error:?} instead of a reason");
    };
    let why = String::from_utf8_lossy(&close.reason).into_owned();
    assert!(why.contains("more control frames"), "{why}");
    for n in 0.. {
        match node.session("a frame or the end").await {
            Input::Frame { frame, .. } => assert_eq!(frame, ControlFrame::Ping(n)),
            Input::LinkDown { link, why } => {
                assert_eq!((link, why), (of, LinkLoss::Overrun));
                break;
            }
            other => panic!("{other:?} instead of a frame or the end"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn frames_that_find_room_wait_for_a_stuck_session() {
    let mut node = Node::start(2).await;
    let (_conn, mut control, _recv, _) = unauthenticated(&mut node).await;
    let count = pings_max() / 2;
    let stuck = Arc::clone(&node.stuck);
    let held = stuck.lock().await;
    within_patience(ping(&mut control, count)).await;
    drop(held);
    for n in 0..count {
        assert_eq!(node.frame().await, ControlFrame::Ping(n as u64));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_peers_of_one_address_leave_room_for_others() {
    let node = Node::start(2).await;
    let crowd = raw(9, ALPN, "127.0.0.2:0").await;
    let mut held = Vec::new();
    for _ in 0..Source::of(LOOPBACK).most() {
        held.push(
            within_patience(crowd.connect(node.at(), ALPN))
                .await
                .unwrap(),
        );
    }
    let refused = within_patience(crowd.connect(node.at(), ALPN)).await;
    assert!(refused.is_err());
    assert_eq!(node.saved.counts.no_room.get(), 1);
    let other = raw(8, ALPN, "127.0.0.3:0").await;
    within_patience(other.connect(node.at(), ALPN))
        .await
        .unwrap();
}

#[test]
fn a_source_is_an_address_or_a_network_of_64_bits() {
    let ip = |addr: &str| addr.parse::<IpAddr>().unwrap();
    let check = |addr: &str, source: &str| {
        assert_eq!(Source::of(ip(addr)), Source::Address(ip(source)));
    };
    check("10.1.2.3", "10.1.2.3");
    check("::ffff:10.1.2.3", "10.1.2.3");
    check("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::");
}

/// The head of a frame of `len` bytes, and zeroes up to `count` bytes.
fn partial(len: usize, kind: u16, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    bytes[..4].copy_from_slice(&u32::try_from(len).unwrap().to_le_bytes());
    bytes[4..6].copy_from_slice(&kind.to_le_bytes());
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_nobody_reads_leave_a_session_room() {
    const STREAMS: u32 = 24;
    let mut node = Node::with(2, |config| config.max_jobs = STREAMS).await;
    let (conn, mut control, _recv, link) = member(&mut node).await;
    let mut streams = Vec::new();
    for n in 0..STREAMS {
        let job = job(node.id, 1, n + 1);
        node.open(link, id_of(9), job);
        let stream = node.opened().await;
        node.tell(Message::Stream(stream, StreamCommand::Read(Flow::Full)));
        streams.push(within_patience(conn.accept_bi()).await.unwrap());
    }
    let unread = partial(REPLY_FRAME_BYTES_MAX, 2, STREAM_WINDOW as usize);
    for (send, _) in &mut streams {
        within_patience(send.write_all(&unread)).await.unwrap();
    }
    // The streams take no more bytes, but the session's own stream goes on.
    within_patience(ping(&mut control, 1)).await;
    assert_eq!(node.frame().await, ControlFrame::Ping(0));
}

/// Begins as many of the largest jobs as a link may hold, with so many bytes of each.
async fn begin_large_jobs(conn: &Connection, begun: &[u8]) -> Vec<(SendStream, RecvStream)> {
    let mut held = Vec::new();
    for _ in 0..16 * 1024 * 1024 / JOB_FRAME_BYTES_MAX {
        let (mut send, recv) = stream(conn, Purpose::Job, NETWORK).await;
        within_patience(send.write_all(begun)).await.unwrap();
        held.push((send, recv));
    }
    held
}

#[tokio::test(flavor = "multi_thread")]
async fn large_jobs_that_do_not_end_hold_a_bounded_share() {
    let mut node = Node::start(2).await;
    let (conn, mut control, _recv, _) = member(&mut node).await;
    let begun = partial(JOB_FRAME_BYTES_MAX, 1, 4 * STREAM_WINDOW as usize);
    let mut held = begin_large_jobs(&conn, &begun).await;
    let (mut send, _late) = stream(&conn, Purpose::Job, NETWORK).await;
    let mut late = JoinSet::new();
    late.spawn(async move { send.write_all(&begun).await });
    // This takes long enough for the late job to be read, if it were read.
    for n in 0..100 {
        say(&mut control, ControlFrame::Ping(n)).await;
        assert_eq!(node.frame().await, ControlFrame::Ping(n));
    }
    assert!(late.try_join_next().is_none());
    let (mut first, _) = held.remove(0);
    first.reset(0_u32.into()).unwrap();
    let written = within_patience(late.join_next()).await;
    written.unwrap().unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_jobs_are_open_at_once_over_one_link() {
    const JOBS: u32 = 1_000;
    let (mut a, mut b) = (Node::start(1).await, Node::start(2).await);
    let (link, _) = pair(&mut a, &mut b).await;
    for n in 1..=JOBS {
        a.open(link, b.id, job(a.id, 1, n));
    }
    for _ in 0..JOBS {
        a.opened().await;
        b.inbound().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_job_that_waits_for_others_has_its_own_time_after_them() {
    let mut node = Node::start(2).await;
    let (conn, _control, _recv, _) = member(&mut node).await;
    let begun = partial(JOB_FRAME_BYTES_MAX, 1, STREAM_WINDOW as usize);
    let _held = begin_large_jobs(&conn, &begun).await;
    let mut whole = long_job(id_of(9));
    whole.resume = List::truncated(vec![TokenId(u32::MAX); TOKENS_MAX]);
    let (mut send, _recv) = stream(&conn, Purpose::Job, NETWORK).await;
    let mut late = JoinSet::new();
    let frame = JobRequest::from(whole).encode().unwrap();
    late.spawn(async move { send.write_all(&frame).await.map(|()| send) });
    // The other jobs never end, and are given up; then there is room.
    let (_, job) = node.inbound().await;
    assert_eq!(job.resume.len(), TOKENS_MAX);
    late.join_next().await.unwrap().unwrap().unwrap();
}

pub(super) async fn within_patience<T>(wait: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), wait)
        .await
        .expect("it did not happen")
}
