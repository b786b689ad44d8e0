//! Checks the effects of every input in every phase, and the documented transitions.

use super::*;
use crate::streams::BUSY;
use messages::Refusal;
use std::collections::BTreeSet;

const PHASES: [Phase; 5] = [
    Phase::Greeting,
    Phase::Judging,
    Phase::Admitting,
    Phase::Active,
    Phase::Closing,
];

// A new input does not compile until it has a row.
kernel::page_rows!(rows_of, TOLD, Input {
    Input::Link { .. } => ["Link, new", "Link, known"],
    Input::LinkDown { .. } => ["LinkDown", "LinkDown other"],
    Input::Frame { frame: ControlFrame::Hello(_), .. } => ["greeting", "answer", "Hello, foreign"],
    Input::Frame { frame: ControlFrame::Proof(_), .. } => ["Proof"],
    Input::Frame { frame: ControlFrame::Admit(()), .. } => ["Admit"],
    Input::Frame { frame: ControlFrame::Deny(_), .. } => ["Deny"],
    Input::Frame { frame: ControlFrame::Duplicate(()), .. } => ["Duplicate"],
    Input::Frame { frame: ControlFrame::Ping(_), .. } => ["Ping"],
    Input::Frame { frame: ControlFrame::Pong(_), .. } => ["Pong"],
    Input::Frame { frame: ControlFrame::Introductions(_), .. } => ["Introductions"],
    Input::Frame { frame: ControlFrame::Load(_), .. } => ["Load of peer"],
    Input::Frame { frame: ControlFrame::Revoke(_), .. } => ["Revoke of peer"],
    Input::Frame { frame: ControlFrame::Gossip(_), .. } => ["Gossip of peer"],
    Input::Frame { frame: ControlFrame::Room(_), .. } => ["Room of peer"],
    Input::Frame { frame: ControlFrame::Wake(_), .. } => ["Wake of peer"],
    Input::Frame { frame: ControlFrame::Renew(_), .. } => ["Renew of peer"],
    Input::Frame { frame: ControlFrame::Countersign(_), .. } => ["Countersign of peer"],
    Input::Frame { frame: ControlFrame::Permit(_) | ControlFrame::Link(_), .. } => [
        "Permit of peer",
    ],
    Input::Frame { frame: ControlFrame::Leave(_), .. } => ["Leave(false)", "Leave(true)"],
    Input::Frame { frame: ControlFrame::Unknown(_) | ControlFrame::NotUnderstood(_), .. } => [
        "unknown frame",
    ],
    Input::BadFrame { .. } => ["BadFrame"],
    Input::Path { .. } => ["Path"],
    Input::Inbound { .. } => ["Inbound"],
    Input::Opened { .. } => ["Opened"],
    Input::OpenFailed { .. } => ["OpenFailed"],
    Input::Verdict(Verdict::Admit { .. }) => ["Verdict Admit"],
    Input::Verdict(Verdict::Deny(_)) => ["Verdict Deny"],
    Input::Verdict(Verdict::Unknown) => ["Unknown"],
    Input::Introduce(_) => ["Introduce"],
    Input::Revoke(_) => ["Revoke"],
    Input::Renew(_) => ["Renew"],
    Input::Countersign(_) => ["Countersign"],
    Input::Credential(_) => ["Credential", "Credential, same"],
    Input::Gossip(_) => ["Gossip"],
    Input::Load(_) => ["Load"],
    Input::Room(_) => ["Room"],
    Input::Wake(_) => ["Wake"],
    Input::Permit(_) | Input::Helper(_) => ["Permit"],
    Input::Serves(..) => ["Serves"],
    Input::Offers(_) => ["Offers"],
    Input::Cut(_) => ["Cut"],
    Input::Moved => ["Moved, had dialled", "Moved, dialled to"],
    Input::Release => ["Release", "Release, busy"],
    Input::Open { .. } => ["Open"],
    Input::Leave => ["Leave"],
});

/// The effects in each of [`PHASES`].
type Cells = [Vec<Seen>; 5];

/// Applies a row's input to a session and returns the effects.
type Stimulus = Box<dyn Fn(&mut Fixture) -> Vec<Seen>>;

type Row = (&'static str, Stimulus, Cells);

fn nothing() -> Cells {
    Cells::default()
}

fn only(phases: &[Phase], effects: &[Seen]) -> Cells {
    PHASES.map(|phase| {
        if phases.contains(&phase) {
            effects.to_vec()
        } else {
            Vec::new()
        }
    })
}

fn if_active(effects: &[Seen]) -> Cells {
    only(&[Phase::Active], effects)
}

fn until_closing(effects: &[Seen]) -> Cells {
    only(&PHASES[..4], effects)
}

fn always(effects: &[Seen]) -> Cells {
    only(&PHASES, effects)
}

fn ends_in(phases: &[Phase], why: &Ended) -> Cells {
    PHASES.map(|phase| {
        if phases.contains(&phase) {
            ending(phase, why.clone())
        } else {
            Vec::new()
        }
    })
}

fn ends(why: &Ended) -> Cells {
    ends_in(&PHASES[..4], why)
}

/// Overrides the cell of one phase.
fn except(mut cells: Cells, phase: Phase, effects: &[Seen]) -> Cells {
    cells[phase as usize] = effects.to_vec();
    cells
}

fn tell(row: &'static str, input: Input, cells: Cells) -> Row {
    assert!(rows_of(&input).contains(&row), "{row} is another input");
    (row, Box::new(move |bench| bench.tell(input.clone())), cells)
}

fn hear(row: &'static str, heard: ControlFrame, cells: Cells) -> Row {
    tell(row, frame(heard), cells)
}

/// Prefixes a row with a setup input whose effects are ignored.
fn after(first: Input, (row, then, cells): Row) -> Row {
    let both = move |bench: &mut Fixture| {
        bench.tell(first.clone());
        then(bench)
    };
    (row, Box::new(both), cells)
}

fn down(row: &'static str, who: Address, why: Exit, cells: Cells) -> Row {
    (row, Box::new(move |it| it.down(who, why.clone())), cells)
}

fn returned(row: &'static str, message: Message, cells: Cells) -> Row {
    let busy = move |bench: &mut Fixture| bench.returned(message.clone(), ReturnReason::Busy);
    (row, Box::new(busy), cells)
}

/// A returned message has no immediate effect; in the phases `of`, `repair` follows after `millis`.
fn repaired(row: &'static str, message: Message, millis: u64, repair: Seen, of: &[Phase]) -> Row {
    let cells = only(of, std::slice::from_ref(&repair));
    let wait = move |bench: &mut Fixture| {
        assert_eq!(bench.returned(message.clone(), ReturnReason::Busy), []);
        let mut effects = effects_after(bench, millis);
        effects.retain(|seen| *seen == repair);
        effects
    };
    (row, Box::new(wait), cells)
}

/// The effects of the deadline that fires after exactly `millis`.
fn effects_after(bench: &mut Fixture, millis: u64) -> Vec<Seen> {
    bench.wait(Micros(millis * 1_000 - 1));
    bench.wait(Micros(1))
}

const LOST: Ended = Ended::LinkLost(LinkLoss::Reset);
const REVOKED: Ended = Ended::DeniedHere(Deny::Revoked);

fn handshake_rows() -> Vec<Row> {
    use Phase::{Active, Admitting, Closing, Greeting, Judging};
    let (link, why) = (LINK, Label::truncated("oversize"));
    let bad_frame = ends(&Ended::DeniedHere(Deny::Protocol(why.clone())));
    let (path, traffic) = Default::default();
    let path = Input::Path {
        link,
        path,
        traffic,
    };
    let new_link = except(until_closing(&[SendGreeting]), Closing, &[RosterLinkUp]);
    let answered = except(
        only(&[Greeting], &[SendProof]),
        Active,
        &[StoreGone, RouterPeer(Silent)],
    );
    let mut greeted = answered.clone();
    for cell in &mut greeted[1..4] {
        cell.splice(..0, [SendAnswer, SendProof]);
    }
    let proof = ControlFrame::Proof(credential("other").into());
    let proved = except(only(&[Greeting], &[SendGreeting]), Judging, &[RosterJudge]);
    let active = only(
        &[Admitting],
        &[RosterActive, StoreActive, SendPing, RouterPeer(Fresh)],
    );
    let denied = ends(&Ended::DeniedByPeer(Deny::Revoked));
    let version = ends(&Ended::DeniedHere(Deny::SenderOutdated));
    let (duplicate, warned) = (
        ControlFrame::Duplicate(()),
        until_closing(&[RosterDuplicate]),
    );
    let deny = Input::Verdict(Verdict::Deny(Deny::Revoked));
    vec![
        tell("Link, new", link_up(LinkId(11), true), new_link),
        tell(
            "Link, known",
            link_up(LINK, true),
            only(&[Closing], &[RosterLinkUp]),
        ),
        tell("LinkDown", link_down(LINK), ends(&LOST)),
        tell("LinkDown other", link_down(LinkId(77)), nothing()),
        hear("greeting", hello(false, 1), greeted),
        hear("answer", hello(true, 1), answered),
        hear("Hello, foreign", foreign_hello(), version),
        hear("Proof", proof, proved),
        hear("Admit", ControlFrame::Admit(()), active),
        hear("Deny", ControlFrame::Deny(Deny::Revoked), denied),
        hear("Duplicate", duplicate, warned),
        tell("BadFrame", Input::BadFrame { link, why }, bad_frame),
        tell("Path", path, nothing()),
        tell("Verdict Admit", ADMIT, only(&[Judging], &[SendAdmit])),
        tell("Verdict Deny", deny, ends_in(&PHASES[1..4], &REVOKED)),
        tell("Unknown", Input::Verdict(Verdict::Unknown), nothing()),
        tell("Cut", Input::Cut(Deny::Revoked), ends(&REVOKED)),
    ]
}

/// Rows for inputs that need an active session.
fn member_rows() -> Vec<Row> {
    use ControlFrame::{Gossip, Leave, Load, Permit, Ping, Pong, Revoke, Room};
    let (members, stale) = (
        List::truncated([introduction(ME, &["m"])]),
        RouterPeer(Silent),
    );
    let (own, introduced) = (introductions(PEER, &["m"]), if_active(&[RosterIntroduced]));
    let probed = if_active(&[SendPing, stale.clone()]);
    let enough = ends_in(&[Phase::Active], &Ended::DeniedHere(Deny::Enough));
    let in_use = tell("Release, busy", Input::Release, if_active(&[RosterInUse]));
    let left = ends_in(&[Phase::Active], &Ended::Left);
    let mut leaves = ends(&Ended::Left);
    leaves[Phase::Active as usize].insert(0, SendLeave(true));
    vec![
        hear("Ping", Ping(4), if_active(&[SendPong])),
        hear("Pong", Pong(1), nothing()),
        hear("Introductions", own, introduced),
        hear("Load of peer", Load(load(1)), nothing()),
        hear(
            "Revoke of peer",
            Revoke(record(PEER)),
            if_active(&[RosterRevoked]),
        ),
        hear("Gossip of peer", Gossip(gossip()), if_active(&[StoreHeard])),
        hear("Room of peer", Room(room()), if_active(&[RouterRoom])),
        hear(
            "Wake of peer",
            ControlFrame::Wake(PEER),
            if_active(&[WakerAsked]),
        ),
        hear(
            "Permit of peer",
            Permit(permit()),
            if_active(&[WorkerPermit]),
        ),
        tell("Permit", Input::Permit(permit()), if_active(&[SendPermit])),
        hear(
            "unknown frame",
            ControlFrame::Unknown(99),
            if_active(&[SendNotUnderstood]),
        ),
        hear("Leave(false)", Leave(false), if_active(&[stale])),
        hear("Leave(true)", Leave(true), left),
        tell(
            "Introduce",
            Input::Introduce(members),
            if_active(&[SendIntroductions]),
        ),
        tell(
            "Revoke",
            Input::Revoke(record(ME)),
            if_active(&[SendRevoke]),
        ),
        tell("Gossip", Input::Gossip(gossip()), if_active(&[SendGossip])),
        tell("Room", Input::Room(room()), if_active(&[SendRoom])),
        tell("Wake", Input::Wake(PEER), if_active(&[SendWake])),
        tell("Load", Input::Load(load(2)), if_active(&[SendLoad])),
        tell("Offers", Input::Offers(List::new()), nothing()),
        tell("Moved, had dialled", Input::Moved, nothing()),
        after(
            link_up(LINK, false),
            tell("Moved, dialled to", Input::Moved, probed),
        ),
        tell("Release", Input::Release, enough),
        after(opened(1, 1), in_use),
        tell("Leave", Input::Leave, leaves),
    ]
}

fn renewal_rows() -> Vec<Row> {
    let other = || Box::new(credential("other"));
    let begins_again = except(
        only(&[Phase::Judging, Phase::Admitting], &[SendGreeting]),
        Phase::Active,
        &[SendGreeting, StoreGone, RouterPeer(Silent)],
    );
    let same = Input::Credential(credential("mine").into());
    let given = ControlFrame::Renew(other());
    vec![
        tell("Renew", Input::Renew(other()), if_active(&[SendRenew])),
        hear("Renew of peer", given, if_active(&[RosterRenewed])),
        tell(
            "Countersign",
            Input::Countersign(List::new()),
            if_active(&[SendRenew]),
        ),
        hear(
            "Countersign of peer",
            ControlFrame::Countersign(List::new()),
            if_active(&[RosterRenewed]),
        ),
        tell(
            "Credential",
            Input::Credential(credential("other").into()),
            begins_again,
        ),
        tell("Credential, same", same, nothing()),
    ]
}

fn job_rows() -> Vec<Row> {
    let (serve, refused) = ([WorkerJob, StreamServe, Watch], Refusal::NotAdmitted);
    let served = except(
        always(&[StreamRefuse(refused.clone())]),
        Phase::Admitting,
        &serve,
    );
    let not_admitted = ProxyNotOpened(NotOpened::Refused(refused));
    let too_late = [StreamCancel, not_admitted.clone()];
    let is_open = except(always(&[Watch, ProxyOpened]), Phase::Closing, &too_late);
    let opens = except(always(&[not_admitted]), Phase::Active, &[OpenStream]);
    let unanswered = always(&[ProxyNotOpened(NotOpened::Unanswered)]);
    let serves = Input::Serves(Vec::new(), Accepting::Available);
    let job = inference_worker::Input::Job {
        network: None,
        sink: inference_worker::Sink::Stream(StreamId(1)),
        job: job(PEER, 1),
        limited: false,
    };
    let job = Message::Worker(DeviceId(3), job);
    let open_returns = |bench: &mut Fixture| {
        let effects = bench.returned(send_open(1), ReturnReason::Busy);
        assert_eq!(bench.on.actor.streams.ours(), 0, "the job is not counted");
        effects
    };
    let opened_returns = |bench: &mut Fixture| {
        let (attempt, stream) = (1, StreamId(4));
        let opened = request_proxy::Input::Opened { attempt, stream };
        bench.returned(Message::Proxy(request(1), opened), ReturnReason::NoActor)
    };
    vec![
        tell(
            "Inbound",
            inbound(1, LINK, PEER),
            except(served, Phase::Active, &serve),
        ),
        tell("Open", open(1), opens),
        tell("Opened", opened(1, 1), is_open),
        tell("OpenFailed", open_failed(1), unanswered.clone()),
        tell("Serves", serves, nothing()),
        returned("job Returned", job, always(&[StreamRefuse(BUSY)])),
        after(
            open(1),
            ("open Returned", Box::new(open_returns), unanswered),
        ),
        (
            "opened Returned",
            Box::new(opened_returns),
            always(&[StreamCancel]),
        ),
    ]
}

/// Rows for `Down` signals and returned messages.
fn signal_rows() -> Vec<Row> {
    use Exit::{Killed, Normal};
    let (network, peer, from, record) = (NETWORK, PEER, PEER, record(PEER));
    let (live, active) = (&PHASES[..4], &[Phase::Active]);
    let watch_and = |effect| except(until_closing(&[Watch]), Phase::Active, &[Watch, effect]);
    let judged = except(
        until_closing(&[Watch, RosterJudge]),
        Phase::Greeting,
        &[Watch],
    );
    let judged = except(judged, Phase::Active, &[Watch, RosterJudge, RosterActive]);
    let (store, stream) = (Address::GossipStore(NETWORK), Address::Stream(StreamId(1)));
    let to_roster = |input| Message::Roster(NETWORK, input);
    let proof = credential("peer").into();
    let judge = to_roster(roster::Input::Judge { peer, proof });
    let is_active = to_roster(roster::Input::Active { peer });
    let revoked = to_roster(roster::Input::Revoked { from, record });
    let gone = Message::Router(router::Input::PeerGone {
        network,
        peer,
        is_final: false,
    });
    let neighbour = Message::GossipStore(NETWORK, gossip_store::Input::Active(PEER));
    let routed = watch_and(RouterPeer(Fresh));
    vec![
        down("Transport down", Address::Transport, Killed, ends(&LOST)),
        down("Router down", Address::Router, Killed, routed),
        down("Roster down", Address::Roster(NETWORK), Killed, judged),
        down(
            "Observer down",
            Address::Observer,
            Killed,
            until_closing(&[Watch]),
        ),
        down("Store down", store, Killed, watch_and(StoreActive)),
        down("Stream down", stream, Normal, nothing()),
        down("Another down", Address::Gateway, Killed, nothing()),
        returned("Admit Returned", send(ControlFrame::Admit(())), ends(&LOST)),
        repaired("router Returned", gone, 200, RouterPeer(Fresh), active),
        repaired("judge Returned", judge, 200, RosterJudge, &[Phase::Judging]),
        repaired("active Returned", is_active, 200, RosterActive, live),
        repaired("revoked Returned", revoked, 200, RosterRevoked, live),
        repaired("store Returned", neighbour, 1_000, StoreActive, active),
        repaired("fact Returned", forget(), 1_000, Watch, live),
    ]
}

fn forget() -> Message {
    Message::Observer(observer::Input::Forget(observer::FactKey::Peer(
        NETWORK, PEER,
    )))
}

fn rows() -> impl Iterator<Item = Row> {
    [
        handshake_rows(),
        member_rows(),
        renewal_rows(),
        job_rows(),
        signal_rows(),
    ]
    .into_iter()
    .flatten()
}

#[test]
fn every_input_has_expected_effects_in_each_phase() {
    let mut missing = BTreeSet::from_iter(TOLD);
    for (row, stimulus, cells) in rows() {
        missing.remove(&row);
        for (phase, expected) in PHASES.into_iter().zip(cells) {
            let effects = stimulus(&mut Fixture::in_phase(phase));
            assert_eq!(effects, expected, "{row} in {phase:?}");
        }
    }
    assert!(missing.is_empty(), "inputs without a row: {missing:?}");
}

#[test]
fn documented_transitions_match_behaviour() {
    let mut inputs: Vec<_> = rows().map(|(row, stimulus, _)| (row, stimulus)).collect();
    for (row, millis) in [("5 s of silence", 5_000), ("17.5 s of silence", 17_500)] {
        inputs.push((
            row,
            Box::new(move |it| it.wait(Micros::from_millis(millis))),
        ));
    }
    let page = include_str!("../lib.rs");
    kernel::check_transitions(page, &PHASES, &inputs, |phase, stimulus| {
        let mut bench = Fixture::in_phase(phase);
        stimulus(&mut bench);
        bench.on.actor.phase()
    });
}

#[test]
fn watches_five_actors_and_sends_hello_on_start() {
    let watches_and = |effects: &[Seen]| [&vec![Watch; 5], effects].concat();
    assert_eq!(
        Fixture::unstarted(ME, PEER).start(),
        watches_and(&[SendGreeting])
    );
    let active = [SendAnswer, RosterActive, StoreActive, SendPing];
    for (phase, effects) in PHASES[1..]
        .iter()
        .zip([&active[..1], &active[..1], &active, &active])
    {
        assert_eq!(
            Fixture::in_phase(*phase).start(),
            watches_and(effects),
            "{phase:?}"
        );
    }
}

#[test]
fn first_deadline_retries_or_times_out_in_each_phase() {
    let too_slow = ending(Phase::Admitting, Ended::DeniedHere(Deny::TooSlow));
    let expected = [
        vec![SendGreeting],
        vec![RosterJudge],
        too_slow,
        vec![SendPing],
    ];
    for (phase, effects) in PHASES.into_iter().zip(expected) {
        assert_eq!(
            Fixture::in_phase(phase).next_deadline(),
            effects,
            "{phase:?}"
        );
    }
    assert_eq!(Fixture::in_phase(Phase::Closing).on.deadline(), None);
}

#[test]
fn resyncs_crashed_actor_at_once_and_absent_after_250_ms() {
    for phase in PHASES {
        let mut bench = Fixture::in_phase(phase);
        let actors = crate::watched(NETWORK).into_iter();
        for who in actors.filter(|who| *who != Address::Transport) {
            let resync = bench.down(who, Exit::Killed);
            assert_eq!(bench.down(who, Exit::NoActor), [], "{who} in {phase:?}");
            assert_eq!(resync.is_empty(), phase == Phase::Closing);
            let later = effects_after(&mut bench, 250);
            let is_told = (0..=later.len()).any(|at| later[at..].starts_with(&resync));
            assert!(is_told, "{who} in {phase:?}: {later:?}, not {resync:?}");
        }
    }
}

#[test]
fn ignores_returned_messages_when_loss_is_harmless() {
    let (attempt, peer, link, dialled) = (1, PEER, LinkId(11), false);
    let (network, why) = (NETWORK, Label::default());
    let to_roster = |input| Message::Roster(NETWORK, input);
    let to_store = |input| Message::GossipStore(NETWORK, input);
    let busy = [
        send(ControlFrame::Ping(3)),
        send(ControlFrame::Pong(3)),
        send(ControlFrame::Load(load(1))),
        send(ControlFrame::Gossip(gossip())),
        to_store(gossip_store::Input::Heard(PEER, gossip())),
    ];
    let absent = [
        to_roster(roster::Input::LinkUp {
            peer,
            link,
            dialled,
        }),
        to_roster(roster::Input::InUse { peer }),
        to_roster(roster::Input::Active { peer }),
        Message::Transport(transport::Command::Close { link, network, why }),
        Message::Proxy(request(1), request_proxy::Input::Silent { attempt }),
        Message::Stream(StreamId(1), stream::Command::Cancel),
        forget(),
        to_store(gossip_store::Input::Active(PEER)),
        to_store(gossip_store::Input::Gone(PEER)),
        to_store(gossip_store::Input::Heard(PEER, gossip())),
    ];
    for phase in PHASES {
        let mut bench = Fixture::in_phase(phase);
        let busy = busy.iter().map(|it| (it, ReturnReason::Busy));
        for (message, why) in busy.chain(absent.iter().map(|it| (it, ReturnReason::NoActor))) {
            assert_eq!(
                bench.returned(message.clone(), why),
                [],
                "{message:?} in {phase:?}"
            );
        }
    }
}
