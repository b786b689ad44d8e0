//! Job streams: who is served, and how many.

use super::*;
use messages::limits::JOBS_PER_PEER_MAX;
use messages::{Form, Refusal};

fn refusal(bench: &mut Fixture, input: Input) -> Option<Refusal> {
    bench.tell(input);
    let mut refused = kernel::told!(
        &bench.did,
        Message::Stream(_, stream::Command::Refuse(why)) => why.clone()
    );
    refused.next()
}

/// Why a job of this node is not sent to the peer.
fn not_opened(bench: &mut Fixture, input: Input) -> Option<NotOpened> {
    bench.tell(input);
    let mut not_opened = kernel::told!(
        &bench.did,
        Message::Proxy(_, request_proxy::Input::NotOpened { why, .. }) => why.clone()
    );
    not_opened.next()
}

/// The options of a job that is sent to a peer; a refusal where it is not.
fn sent(bench: &mut Fixture, options: &Options) -> Result<Options, NotOpened> {
    let (request, mut job) = (request(1), job(ME, 1));
    job.options = options.clone();
    if let Some(why) = not_opened(bench, Input::Open { request, job }) {
        return Err(why);
    }
    let mut sent = kernel::told!(
        &bench.did,
        Message::Transport(transport::Command::Open { job, .. }) => job.options.clone()
    );
    Ok(sent.next().unwrap())
}

#[test]
fn a_peer_of_the_first_release_is_sent_no_options() {
    let told = Options {
        form: Form::Calls {
            tools: Text::from("[]"),
            required: true,
            several: false,
        },
        ..Options::default()
    };
    let needed = Options {
        top_k: 5,
        ..told.clone()
    };
    let mut older = Fixture::in_phase(Phase::Active);
    assert_eq!(sent(&mut older, &told), Ok(Options::default()));
    assert_eq!(sent(&mut older, &needed), Err(NotOpened::Outdated));
    let mut bench = Fixture::in_phase(Phase::Greeting);
    let hello = hello_with(1, Hello::OPTIONS | Hello::ANSWER, 1);
    bench.hear(hello);
    bench.tell(proof());
    bench.tell(ADMIT);
    bench.hear(ControlFrame::Admit(()));
    assert_eq!(sent(&mut bench, &told), Ok(told));
    assert_eq!(sent(&mut bench, &needed), Ok(needed));
}

#[test]
fn a_peer_cannot_forge_the_tenant_of_another_computer() {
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
        // A tenant of the provider itself reaches its engine unchanged.
        assert!(![named, own].contains(&served_as(forger, forged)));
    }
}

fn is_busy(why: Option<Refusal>) -> bool {
    matches!(why, Some(Refusal::Busy { .. }))
}

#[test]
fn a_job_is_refused_by_the_first_reason_that_holds() {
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

/// What consoles show of the refused jobs.
fn shown_refusals(bench: &Fixture) -> String {
    let facts = bench.on.actor.view().facts.into_iter();
    let mut refused = facts.filter(|(name, _)| *name == "jobs refused");
    refused.next().unwrap().1
}

#[test]
fn an_owner_who_takes_no_jobs_of_members_refuses_each_and_one_who_limits_them_says_so() {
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
    // The router names others to the peer.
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
fn a_peer_has_so_many_jobs_here_and_no_more_until_one_ends() {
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
fn this_node_has_so_many_jobs_there_and_no_more_until_one_ends() {
    let mut bench = Fixture::in_phase(Phase::Active);
    for n in 0..JOBS_PER_PEER_MAX as u64 {
        assert_eq!(not_opened(&mut bench, open(n)), None);
    }
    assert_eq!(not_opened(&mut bench, open(999)), Some(NotOpened::Full));
    // A stream that opens is counted once, not both as a requested one and as an open one.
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
fn nothing_is_opened_to_a_silent_peer() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.steps(Micros::from_secs(3));
    assert_eq!(bench.tell(open(1)), [ProxyNotOpened(NotOpened::Unanswered)]);
}

#[test]
fn a_stream_that_the_transport_forgot_is_given_up() {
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
fn streams_that_were_asked_for_are_refused_at_the_end() {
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
fn a_job_goes_to_the_device_with_the_fewest_jobs_of_this_peer() {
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
fn a_handshake_that_begins_again_parts_the_peer_and_leaves_running_streams_alone() {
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
fn a_node_that_leaves_takes_no_new_job_and_ends_with_the_last_one() {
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
fn a_peer_that_leaves_gets_no_new_job_and_is_left_after_a_minute() {
    let mut bench = Fixture::in_phase(Phase::Active);
    assert_eq!(bench.hear(ControlFrame::Leave(false)), [RouterPeer(Silent)]);
    let why = NotOpened::Refused(Refusal::Draining);
    assert_eq!(not_opened(&mut bench, open(2)), Some(why));
    let steps = bench.live(61);
    let end = ending(Phase::Active, Ended::Left);
    assert!(steps.last().unwrap().ends_with(&end), "{steps:?}");
}

#[test]
fn a_permit_names_the_tenant_that_the_same_peers_jobs_have() {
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
