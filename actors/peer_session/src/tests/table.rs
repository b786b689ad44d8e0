//! The table of the spec page, cell by cell.

use super::*;
use std::collections::BTreeSet;

const PHASES: [Phase; 5] = [
    Phase::Greeting,
    Phase::Judging,
    Phase::Admitting,
    Phase::Active,
    Phase::Closing,
];

kernel::page_rows!(pub(super) rows_of, TOLD, Input {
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
    Input::Frame { frame: ControlFrame::Leave(_), .. } => ["Leave(false)", "Leave(true)"],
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
    Input::Gossip(_) => ["Gossip"],
    Input::Load(_) => ["Load"],
    Input::Room(_) => ["Room"],
    Input::Serves(..) => ["Serves"],
    Input::Offers(_) => ["Offers"],
    Input::Cut(_) => ["Cut"],
    Input::Moved => ["Moved, had dialled", "Moved, dialled to"],
    Input::Release => ["Release", "Release, busy"],
    Input::Open { .. } => ["Open"],
    Input::Leave => ["Leave"],
});
kernel::page_rows!(pub(super) rows_of_signal, SIGNALLED, Signal {
    Signal::Started(_) => ["Started"],
    Signal::Down { .. } => [
        "Transport down", "Router down", "Roster down", "Observer down", "Records down",
        "Actor absent", "Stream down", "Another down",
    ],
    Signal::Returned { .. } => [
        "frame Returned", "ping Returned", "job Returned", "open Returned", "opened Returned",
        "router Returned", "judge Returned", "active Returned", "records Returned",
        "fact Returned", "update Returned", "Another Returned",
    ],
});

/// What a session does in a row of the page.
fn give(bench: &mut Bench, row: &str) -> String {
    let (link, why) = (LINK, Label::truncated("oversize"));
    let (path, traffic) = Default::default();
    let input = match row {
        "Link, new" => link_up(LinkId(11), true),
        "Link, known" => link_up(LINK, true),
        "LinkDown" => link_down(LINK),
        "LinkDown other" => link_down(LinkId(77)),
        "greeting" => frame(hello(false, 1)),
        "answer" => frame(hello(true, 1)),
        "Hello, foreign" => frame(foreign_hello()),
        "Proof" => frame(ControlFrame::Proof(credential("other").into())),
        "Admit" => frame(ControlFrame::Admit(())),
        "Deny" => frame(ControlFrame::Deny(Deny::Revoked)),
        "Duplicate" => frame(ControlFrame::Duplicate(())),
        "Ping" => frame(ControlFrame::Ping(4)),
        "Pong" => frame(ControlFrame::Pong(1)),
        "Introductions" => frame(introductions(PEER, &["m"])),
        "Load of peer" => frame(ControlFrame::Load(load(1))),
        "Revoke of peer" => frame(ControlFrame::Revoke(record(PEER))),
        "Gossip of peer" => frame(ControlFrame::Gossip(gossip())),
        "Room of peer" => frame(ControlFrame::Room(room())),
        "Leave(false)" => frame(ControlFrame::Leave(false)),
        "Leave(true)" => frame(ControlFrame::Leave(true)),
        "BadFrame" => Input::BadFrame { link, why },
        "Path" => Input::Path {
            link,
            path,
            traffic,
        },
        "Inbound" => inbound(1, LINK, PEER),
        "Opened" => opened(1, 1),
        "OpenFailed" => open_failed(1),
        "Verdict Admit" => ADMIT,
        "Verdict Deny" => Input::Verdict(Verdict::Deny(Deny::Revoked)),
        "Unknown" => Input::Verdict(Verdict::Unknown),
        "Introduce" => Input::Introduce(List::truncated([introduction(ME, &["m"])])),
        "Revoke" => Input::Revoke(record(ME)),
        "Gossip" => Input::Gossip(gossip()),
        "Load" => Input::Load(load(2)),
        "Room" => Input::Room(room()),
        "Serves" => Input::Serves(Vec::new(), Accepting::Available),
        "Offers" => Input::Offers(List::new()),
        "Cut" => Input::Cut(Deny::Revoked),
        "Moved, had dialled" => Input::Moved,
        "Moved, dialled to" => {
            bench.tell(link_up(LINK, false));
            Input::Moved
        }
        "Release" => Input::Release,
        "Release, busy" => {
            bench.tell(opened(1, 1));
            Input::Release
        }
        "Open" => open(1),
        "Leave" => Input::Leave,
        _ => return give_signal(bench, row),
    };
    bench.tell(input)
}

fn give_signal(bench: &mut Bench, row: &str) -> String {
    match row {
        "Started" => {
            if bench.on.actor.phase() == Phase::Greeting {
                *bench = Bench::unborn();
            }
            bench.start()
        }
        "Transport down" => bench.down(Address::Transport, Exit::Killed),
        "Router down" => bench.down(Address::Router, Exit::Killed),
        "Roster down" => bench.down(Address::Roster(NETWORK), Exit::Killed),
        "Observer down" => bench.down(Address::Observer, Exit::Killed),
        "Records down" => bench.down(Address::GossipStore(NETWORK), Exit::Killed),
        "Actor absent" => absent(bench),
        "Stream down" => bench.down(Address::Stream(StreamId(1)), Exit::Normal),
        "Another down" => bench.down(Address::Gateway, Exit::Killed),
        "Deadline" => bench.step(),
        _ => give_returned(bench, row),
    }
}

fn give_returned(bench: &mut Bench, row: &str) -> String {
    let (network, peer, from, record) = (NETWORK, PEER, PEER, record(PEER));
    let to_roster = |input| Message::Roster(NETWORK, input);
    match row {
        "frame Returned" => bench.returned(send(ControlFrame::Admit(())), ReturnReason::Busy),
        "ping Returned" => {
            let repeated = [
                ControlFrame::Ping(3),
                ControlFrame::Pong(3),
                ControlFrame::Load(load(1)),
                ControlFrame::Gossip(gossip()),
            ];
            distinct(repeated.map(|frame| bench.returned(send(frame), ReturnReason::Busy)))
        }
        "job Returned" => {
            let job = inference_worker::Input::Job {
                sink: inference_worker::Sink::Stream(StreamId(1)),
                job: job(PEER, 1),
                limited: false,
            };
            bench.returned(Message::Worker(DeviceId(3), job), ReturnReason::Busy)
        }
        "open Returned" => {
            bench.tell(open(1));
            let did = bench.returned(send_open(1), ReturnReason::Busy);
            assert_eq!(bench.on.actor.streams.ours(), 0, "it is counted no more");
            did
        }
        "opened Returned" => {
            let (attempt, stream) = (1, StreamId(4));
            let opened = request_proxy::Input::Opened { attempt, stream };
            bench.returned(Message::Proxy(request(1), opened), ReturnReason::NoActor)
        }
        "router Returned" => {
            let message = Message::Router(router::Input::PeerGone {
                network,
                peer,
                is_final: false,
            });
            later(bench, message, 200, "fresh")
        }
        "judge Returned" => {
            let credential = credential("peer").into();
            let judge = to_roster(roster::Input::Judge { peer, credential });
            later(bench, judge, 200, "judge")
        }
        "active Returned" => {
            let active = to_roster(roster::Input::Active { peer });
            later(bench, active, 200, "active")
        }
        "update Returned" => {
            let revoked = to_roster(roster::Input::Revoked { from, record });
            later(bench, revoked, 200, "revoked")
        }
        "records Returned" => {
            let active = Message::GossipStore(NETWORK, gossip_store::Input::Active(PEER));
            later(bench, active, 1_000, "records")
        }
        "fact Returned" => {
            let forget = observer::Input::Forget(observer::FactKey::Peer(NETWORK, PEER));
            later(bench, Message::Observer(forget), 1_000, "watch")
        }
        "Another Returned" => others_return(bench),
        _ => panic!("no such row: {row}"),
    }
}

/// Returns a message for lack of room, and gives what the deadline after this time does in `what`.
fn later(bench: &mut Bench, message: Message, millis: u64, what: &str) -> String {
    let did = bench.returned(message, ReturnReason::Busy);
    match then(bench, millis, what) {
        true => format!("later {what}"),
        false => did,
    }
}

/// Whether the deadline after this time does that.
fn then(bench: &mut Bench, millis: u64, what: &str) -> bool {
    bench.wait(Micros(millis * 1_000 - 1));
    let steps = bench.wait(Micros(1));
    steps.iter().any(|step| step.contains(what))
}

/// An absent actor is told later what it is told at once after a crash.
fn absent(bench: &mut Bench) -> String {
    let others = crate::watched(NETWORK).into_iter();
    let others = others.filter(|who| *who != Address::Transport);
    distinct(others.map(|who| {
        let resync = bench.down(who, Exit::Killed);
        let did = bench.down(who, Exit::NoActor);
        match did == "·" && resync != "·" && then(bench, 250, &resync) {
            true => "later resync".to_owned(),
            false => did,
        }
    }))
}

fn distinct(did: impl IntoIterator<Item = String>) -> String {
    let did: BTreeSet<String> = did.into_iter().collect();
    Vec::from_iter(did).join(" or ")
}

/// Returns messages whose loss needs no reaction.
fn others_return(bench: &mut Bench) -> String {
    let (attempt, peer, link, dialled) = (1, PEER, LinkId(11), false);
    let (network, why) = (NETWORK, Label::default());
    let to_roster = |input| Message::Roster(NETWORK, input);
    let to_store = |input| Message::GossipStore(NETWORK, input);
    let messages = [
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
        Message::Observer(observer::Input::Forget(observer::FactKey::Peer(
            NETWORK, PEER,
        ))),
        to_store(gossip_store::Input::Active(PEER)),
        to_store(gossip_store::Input::Gone(PEER)),
        to_store(gossip_store::Input::Heard(PEER, gossip())),
    ];
    let busy = bench.returned(
        to_store(gossip_store::Input::Heard(PEER, gossip())),
        ReturnReason::Busy,
    );
    let gone = messages.map(|message| bench.returned(message, ReturnReason::NoActor));
    distinct(gone.into_iter().chain([busy]))
}

#[test]
fn every_cell_of_the_spec_page_is_what_the_session_does() {
    let all = [TOLD, SIGNALLED, &["Deadline"]].concat();
    let (page, phases) = (include_str!("../lib.rs"), PHASES.map(Phase::name));
    kernel::check_page(page, &phases, &all, |phase, row| {
        let mut bench = Bench::in_phase(PHASES[phase]);
        let did = give(&mut bench, row);
        let is_its = row == "Deadline" || bench.rows.contains(&row);
        assert!(is_its, "{row} is another input");
        did
    });
}
