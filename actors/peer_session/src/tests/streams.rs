//! Admission and limits of job streams.

use super::*;
use messages::Refusal;
use messages::limits::JOBS_PER_PEER_MAX;

fn refusal(bench: &mut Fixture, input: Input) -> Option<Refusal> {
    bench.tell(input);
    let mut refused = kernel::told!(
        &bench.did,
        Message::Stream(_, stream::Command::Refuse(why)) => why.clone()
    );
    refused.next()
}

/// Applies an input and returns the reason why the outbound job was not sent, if any.
fn not_opened(bench: &mut Fixture, input: Input) -> Option<NotOpened> {
    bench.tell(input);
    let mut not_opened = kernel::told!(
        &bench.did,
        Message::Proxy(_, request_proxy::Input::NotOpened { why, .. }) => why.clone()
    );
    not_opened.next()
}

#[test]
fn peer_cannot_forge_another_computers_tenant() {
    let served_as = |peer: NodeId, tenant: Digest| {
        let mut bench = Fixture::in_phase(Phase::Active);
        bench.on.actor.seed.peer = peer;
        let (stream, link, mut job) = (StreamId(1), LINK, job(peer, 1));
        job.tenant = tenant;
        bench.tell(Input::Inbound { stream, link, job });
        let mut jobs = kernel::told!(
            &bench.did,
            Message::Worker(_, inference_worker::Input::Job { job, .. }) => job.tenant
        );
        jobs.next().unwrap()
    };
    let (named, forger) = (Digest([1; 32]), NodeId([5; 32]));
    let own = served_as(PEER, named);
    assert_eq!(served_as(PEER, named), own);
    assert_ne!(served_as(PEER, Digest([2; 32])), own, "its keys stay apart");
    for forged in [named, own] {
        // The provider's own tenants reach its engine unchanged, so `named` must not match either.
        assert!(![named, own].contains(&served_as(forger, forged)));
    }
}

fn is_busy(why: Option<Refusal>) -> bool {
    matches!(why, Some(Refusal::Busy { .. }))
}

#[test]
fn rejects_inbound_job_with_first_matching_reason() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let mut early = Fixture::in_phase(Phase::Judging);
    let not_admitted = Some(Refusal::NotAdmitted);
    let of_another = inbound(1, LINK, NodeId([5; 32]));
    assert_eq!(refusal(&mut bench, of_another), not_admitted);
    let on_another = inbound(1, LinkId(99), PEER);
    assert_eq!(refusal(&mut bench, on_another), not_admitted);
    assert_eq!(refusal(&mut early, inbound(1, LINK, PEER)), not_admitted);
    assert_eq!(refusal(&mut bench, inbound(1, LINK, PEER)), None);
    bench.tell(Input::Serves(Vec::new(), Accepting::Available));
    let no_model = Some(Refusal::NoModel);
    assert_eq!(refusal(&mut bench, inbound(2, LINK, PEER)), no_model);
    let last = "3; the last: this node does not serve the model";
    assert_eq!(shown_refusals(&bench), last);
}

/// The refusal summary shown in the console.
fn shown_refusals(bench: &Fixture) -> String {
    let facts = bench.on.actor.view().facts.into_iter();
    let mut refused = facts.filter(|(name, _)| *name == "jobs refused");
    refused.next().unwrap().1
}

#[test]
fn rejects_jobs_when_busy_and_flags_them_when_limited() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let serves = |accepting| Input::Serves(vec![(MODEL, DeviceId(3))], accepting);
    bench.tell(serves(Accepting::Busy));
    let busy = Refusal::Busy {
        retry_after_ms: 30_000,
    };
    assert_eq!(refusal(&mut bench, inbound(1, LINK, PEER)), Some(busy));
    assert!(
        shown_refusals(&bench).ends_with("this node's owner does not accept jobs from members")
    );
    // The router is asked to suggest other providers to the peer.
    let told = kernel::told!(
        &bench.did,
        Message::Router(router::Input::NoRoom { origin: PEER, model }) => *model
    );
    assert_eq!(told.collect::<Vec<_>>(), [MODEL]);
    for (accepting, expected) in [(Accepting::Limited, true), (Accepting::Available, false)] {
        bench.tell(serves(accepting));
        bench.tell(inbound(2, LINK, PEER));
        let limits = kernel::told!(
            &bench.did,
            Message::Worker(_, inference_worker::Input::Job { limited, .. }) => *limited
        );
        assert_eq!(limits.collect::<Vec<bool>>(), [expected]);
    }
}

#[test]
fn limits_concurrent_inbound_jobs() {
    let mut bench = Fixture::in_phase(Phase::Active);
    for n in 0..JOBS_PER_PEER_MAX as u64 {
        assert_eq!(
            bench.tell(inbound(n, LINK, PEER)),
            [WorkerJob, StreamServe, Watch]
        );
    }
    assert!(is_busy(refusal(&mut bench, inbound(999, LINK, PEER))));
    assert!(
        shown_refusals(&bench).ends_with("the peer has reached its limit of jobs on this node")
    );
    bench.down(Address::Stream(StreamId(3)), Exit::Normal);
    assert_eq!(refusal(&mut bench, inbound(999, LINK, PEER)), None);
}

#[test]
fn limits_concurrent_outbound_jobs() {
    let mut bench = Fixture::in_phase(Phase::Active);
    for n in 0..JOBS_PER_PEER_MAX as u64 {
        assert_eq!(not_opened(&mut bench, open(n)), None);
    }
    assert_eq!(not_opened(&mut bench, open(999)), Some(NotOpened::Full));
    // An opened stream is not counted twice, as both requested and open.
    bench.tell(opened(1, 0));
    assert_eq!(not_opened(&mut bench, open(999)), Some(NotOpened::Full));
    bench.down(Address::Stream(StreamId(1)), Exit::Normal);
    assert_eq!(not_opened(&mut bench, open(999)), None);
    assert_eq!(
        bench.tell(open_failed(5)),
        [ProxyNotOpened(NotOpened::Unanswered)]
    );
    let is_full = Input::OpenFailed {
        request: request(6),
        attempt: 1,
        is_full: true,
    };
    assert_eq!(not_opened(&mut bench, is_full), Some(NotOpened::Full));
    assert_eq!(not_opened(&mut bench, open(1_000)), None);
}

#[test]
fn does_not_open_streams_to_silent_peer() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.steps(Micros::from_secs(3));
    assert_eq!(bench.tell(open(1)), [ProxyNotOpened(NotOpened::Unanswered)]);
}

#[test]
fn unanswered_stream_request_times_out() {
    let mut bench = Fixture::in_phase(Phase::Active);
    assert_eq!(bench.tell(open(1)), [OpenStream]);
    let steps = bench.live(12);
    let refused = steps
        .iter()
        .filter(|step| step.contains(&ProxyNotOpened(NotOpened::Unanswered)));
    assert_eq!(refused.count(), 1, "{steps:?}");
    assert_eq!(bench.on.actor.streams.ours(), 0);
}

#[test]
fn fails_pending_stream_requests_when_session_ends() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(open(1));
    bench.tell(open(2));
    let did = bench.tell(Input::Cut(Deny::Revoked));
    let mut expected = ending(Phase::Active, Ended::DeniedHere(Deny::Revoked));
    let closed = expected.iter().position(|seen| *seen == CloseLink).unwrap() + 1;
    expected.splice(
        closed..closed,
        vec![ProxyNotOpened(NotOpened::Unanswered); 2],
    );
    assert_eq!(did, expected);
}

#[test]
fn assigns_job_to_device_with_fewest_peer_jobs() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(Input::Serves(
        vec![(MODEL, DeviceId(8)), (MODEL, DeviceId(4))],
        Accepting::Available,
    ));
    let mut devices = Vec::new();
    for n in 0..4 {
        bench.tell(inbound(n, LINK, PEER));
        devices.extend(kernel::told!(&bench.did, Message::Worker(device, _) => device.0));
    }
    assert_eq!(devices, [4, 8, 4, 8]);
}

#[test]
fn new_handshake_deactivates_peer_but_keeps_streams() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(inbound(1, LINK, PEER));
    bench.tell(opened(2, 1));
    assert_eq!(
        bench.hear(hello(false, 1)),
        [SendAnswer, SendProof, StoreGone, RouterPeer(Silent)]
    );
    assert_eq!(bench.on.actor.streams.count(), 2);
    let why = NotOpened::Refused(Refusal::NotAdmitted);
    assert_eq!(not_opened(&mut bench, open(2)), Some(why));
    assert_eq!(bench.tell(Input::Gossip(gossip())), []);
    assert_eq!(bench.hear(ControlFrame::Gossip(gossip())), []);
    assert_eq!(bench.tell(proof()), [RosterJudge]);
    assert_eq!(bench.tell(ADMIT), [SendAdmit]);
    assert_eq!(
        bench.hear(ControlFrame::Admit(())),
        [RosterActive, StoreActive, SendPing, RouterPeer(Fresh)]
    );
    assert_eq!(bench.on.actor.streams.count(), 2);
    assert_eq!(bench.tell(Input::Gossip(gossip())), [SendGossip]);
}

#[test]
fn leaving_node_rejects_new_jobs_and_drains() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(inbound(1, LINK, PEER));
    assert_eq!(
        bench.tell(Input::Leave),
        [SendLeave(false), RouterPeer(Silent)]
    );
    let refused = refusal(&mut bench, inbound(2, LINK, PEER));
    assert_eq!(refused, Some(Refusal::Draining));
    let why = NotOpened::Refused(Refusal::Draining);
    assert_eq!(not_opened(&mut bench, open(2)), Some(why));
    let did = bench.down(Address::Stream(StreamId(1)), Exit::Normal);
    let end = ending(Phase::Active, Ended::Left);
    assert_eq!(did, [vec![SendLeave(true)], end].concat());
}

#[test]
fn leaving_peer_gets_no_jobs_and_times_out() {
    let mut bench = Fixture::in_phase(Phase::Active);
    assert_eq!(bench.hear(ControlFrame::Leave(false)), [RouterPeer(Silent)]);
    let why = NotOpened::Refused(Refusal::Draining);
    assert_eq!(not_opened(&mut bench, open(2)), Some(why));
    let steps = bench.live(61);
    let end = ending(Phase::Active, Ended::Left);
    assert!(steps.last().unwrap().ends_with(&end), "{steps:?}");
}

#[test]
fn binds_permit_to_same_tenant_as_peer_jobs() {
    use inference_worker::Input::{Job, Permit};
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(inbound(1, LINK, PEER));
    let of_job =
        kernel::told!(&bench.did, Message::Worker(_, Job { job, .. }) => job.tenant).next();
    bench.hear(ControlFrame::Permit(permit()));
    let of_permit =
        kernel::told!(&bench.did, Message::Worker(_, Permit { permit, .. }) => permit.tenant)
            .next();
    assert!(of_job.is_some() && of_job == of_permit);
    assert_ne!(of_permit, Some(permit().tenant));
}

#[test]
fn peer_names_helpers_only_for_its_own_jobs() {
    for (origin, is_forwarded) in [(PEER, true), (ME, false)] {
        let mut bench = Fixture::in_phase(Phase::Active);
        let (source, request) = (permit().source, permit().request);
        bench.hear(ControlFrame::Link(Box::new(
            messages::wire::prefill::Link {
                job: messages::JobId {
                    origin,
                    request,
                    attempt: 1,
                },
                device: source.device,
                source,
                batch: 128,
            },
        )));
        let told = kernel::told!(&bench.did, Message::Worker(device, _) => device).count();
        assert_eq!(told, usize::from(is_forwarded));
    }
}
