//! The table of the spec page, cell by cell.

use super::*;
use peer_session::Input as ToSession;

const PHASES: [&str; 3] = ["loading", "ready", "leaving"];

kernel::page_rows!(pub(super) rows_of, TOLD, Input {
    Input::Loaded(_) => ["Loaded"],
    Input::Committed(_) => ["Committed"],
    Input::CommitFailed(_) => ["CommitFailed"],
    Input::Bound(_) => ["Bound"],
    Input::Relayed => ["Relayed"],
    Input::LinkUp { .. } => ["LinkUp", "LinkUp, second", "LinkUp, own"],
    Input::DialFailed { .. } => ["DialFailed"],
    Input::Judge { .. } => ["Judge, member", "Judge, other"],
    Input::Active { .. } => ["Active"],
    Input::Ended { .. } => ["Ended"],
    Input::Duplicate { .. } => ["Duplicate"],
    Input::InUse { .. } => ["InUse"],
    Input::Wanted { .. } => ["Wanted"],
    Input::Introduced { .. } => ["Introduced", "Introduced, bad"],
    Input::Revoked { .. } => ["Revoked", "Revoked, bad"],
    Input::Confirm { .. } => ["Confirm, member", "Confirm, other"],
    Input::Who { .. } => ["Who", "Who, unknown"],
    Input::Offers(_) => ["Offers"],
    Input::Serves(..) => ["Serves"],
    Input::Load(_) => ["Load"],
    Input::Own(_) => ["Own"],
    Input::Admin { request: AdminRequest::TicketNew { .. }, .. } => [
        "TicketNew",
        "TicketNew, owner",
    ],
    Input::Admin { request: AdminRequest::TicketList, .. } => ["TicketList", "TicketList, owner"],
    Input::Admin { request: AdminRequest::TicketRevoke { .. }, .. } => [
        "TicketRevoke",
        "TicketRevoke, owner",
    ],
    Input::Admin { request: AdminRequest::RelaysNew { .. }, .. } => [
        "RelaysNew",
        "RelaysNew, owner",
    ],
    Input::Signaler => ["Signaler"],
    Input::Called { .. } => ["Called", "Called, other"],
    Input::Unanswered(_) => ["Unanswered"],
    Input::Leave => ["Leave"],
});

kernel::page_rows!(rows_of_down, DOWN, Address {
    Address::Store => ["Store down", "Actor absent"],
    Address::Transport => ["Transport down", "Actor absent"],
    Address::Publisher(_) => ["Publisher down", "Actor absent"],
    Address::Observer => ["Observer down", "Actor absent"],
    Address::Router => ["Router down", "Actor absent"],
    Address::GossipStore(_) => ["Records down", "Actor absent"],
    Address::Session(..) => [
        "Session fails",
        "Session spent",
        "Session ends",
        "Session lost",
        "Another down",
    ],
    Address::Stream(_)
    | Address::Engine(_)
    | Address::Worker(_)
    | Address::Roster(_)
    | Address::Proxy(_)
    | Address::Gateway
    | Address::Control
    | Address::Signaler(_)
    | Address::Nostr(_) => ["Another down"],
});
kernel::page_rows!(rows_of_returned, RETURNED, Message {
    Message::Session(..) => [
        "Cut Returned",
        "Link Returned",
        "Late Link Returned",
        "Update Returned",
        "Another Returned",
    ],
    Message::Transport(_) => ["Dial Returned", "Resync Returned", "Another Returned"],
    Message::Publisher(..) | Message::GossipStore(..) | Message::Observer(_) => [
        "Resync Returned",
        "Another Returned",
    ],
    Message::Store(_) => ["Commit Returned", "Another Returned"],
    Message::Control(_)
    | Message::Signaler(..)
    | Message::Nostr(..)
    | Message::Worker(..)
    | Message::Roster(..)
    | Message::Router(_)
    | Message::Proxy(..)
    | Message::Stream(..)
    | Message::Engine(..)
    | Message::Gateway(_) => ["Another Returned"],
});
const STARTED: &[&str] = &["Started"];

pub(super) fn rows_of_signal(signal: &Signal) -> &'static [&'static str] {
    match signal {
        Signal::Started(_) => STARTED,
        Signal::Down { who, .. } => rows_of_down(who),
        Signal::Returned { message, .. } => rows_of_returned(message),
    }
}

/// A roster in a phase; of the owner's own node, or of a member's.
fn in_phase(phase: &str, me: u8) -> Bench {
    let mut bench = match phase {
        "loading" => Bench::loading(seed(me)),
        _ => Bench::new(seed(me)),
    };
    if phase == "leaving" {
        bench.tell(Input::Leave);
    }
    bench
}

/// What a roster does in a row of the page.
fn happen(bench: &mut Bench, row: &str) -> String {
    let input = match row {
        "Loaded" => Input::Loaded(Vec::new()),
        "Committed" => Input::Committed(Token(7)),
        "CommitFailed" => Input::CommitFailed(Token(7)),
        "Bound" => Input::Bound(addrs(ME)),
        "Relayed" => Input::Relayed,
        "LinkUp" => link_up(PEER, 1),
        "LinkUp, second" => {
            bench.tell(link_up(PEER, 1));
            link_up(PEER, 2)
        }
        "LinkUp, own" => link_up(ME, 1),
        "DialFailed" => failed(OWNER),
        "Judge, member" => judge(PEER, credential(PEER)),
        "Judge, other" => judge(PEER, credential(OWNER)),
        "Active" => active(PEER),
        "Ended" => ended(PEER, LOST),
        "Duplicate" => Input::Duplicate { peer: node(PEER) },
        "InUse" => Input::InUse { peer: node(PEER) },
        "Wanted" => wanted(1),
        "Introduced" => {
            bench.tell(active(PEER));
            introduced(4, [advert(5, 1)])
        }
        "Introduced, bad" => introduced(4, [forged(5)]),
        "Revoked" => revoked(4, 100),
        "Revoked, bad" => {
            let (from, mut record) = (node(4), Box::new(revocation(100)));
            record.record.stamp = Stamp(2);
            Input::Revoked { from, record }
        }
        "Confirm, member" => confirm(credential(9)),
        "Confirm, other" => confirm(credential(8)),
        "Who" => {
            bench.tell(judge(9, credential(9)));
            who(&[9, 10])
        }
        "Who, unknown" => who(&[10]),
        "Offers" => Input::Offers(Vec::new()),
        "Serves" => {
            bench.tell(link_up(PEER, 1));
            Input::Serves(Vec::new(), Accepting::Limited)
        }
        "Load" => {
            bench.tell(link_up(PEER, 1));
            load(1)
        }
        "Own" => Input::Own(Bytes::from_static(b"value")),
        "Signaler" => Input::Signaler,
        "Called" | "Called, other" => {
            bench.tell(introduced(OWNER, [relays::with_key(PEER)]));
            relays::called(PEER, if row == "Called" { PEER } else { ME })
        }
        "Unanswered" => Input::Unanswered(vec![node(PEER)]),
        "Leave" => Input::Leave,
        _ => match request(bench, row) {
            Some(request) => request,
            None => return happen_to_neighbour(bench, row),
        },
    };
    bench.tell(input)
}

/// A user's request; of the owner's own, where the row says so.
fn request(bench: &mut Bench, row: &str) -> Option<Input> {
    let (request, by) = row.split_once(", ").unwrap_or((row, "a member"));
    if by == "owner" {
        bench.tell(Input::Bound(addrs(OWNER)));
    }
    Some(match request {
        "TicketNew" => tickets::new_ticket("x", None),
        "TicketList" => tickets::admin(AdminRequest::TicketList),
        "TicketRevoke" if by == "owner" && !bench.on.actor.durable.is_loading() => {
            tickets::revoke(tickets::issue(bench, "x", None).key())
        }
        "TicketRevoke" => tickets::revoke(ticket_key(100)),
        "RelaysNew" => relays::new_relays("meet"),
        _ => return None,
    })
}

fn confirm(credential: Credential) -> Input {
    let (from, shown) = (node(PEER), vec![(node(9), credential)]);
    Input::Confirm { from, shown }
}

fn who(authors: &[u8]) -> Input {
    let (peer, authors) = (node(PEER), authors.iter().map(|author| node(*author)));
    let authors = List::truncated(authors);
    Input::Who { peer, authors }
}

/// What it does in a row for a signal.
fn happen_to_neighbour(bench: &mut Bench, row: &str) -> String {
    let crash = |bench: &mut Bench, who| bench.down(who, Exit::Killed);
    match row {
        "Deadline" => bench.step(),
        "Started" => {
            if bench.on.actor.durable.is_loading() {
                *bench = Bench::unborn(seed(ME));
            }
            bench.start()
        }
        "Store down" => crash(bench, Address::Store),
        "Transport down" => crash(bench, Address::Transport),
        "Publisher down" => {
            bench.tell(Input::Bound(addrs(ME)));
            crash(bench, Address::Publisher(network()))
        }
        "Observer down" => crash(bench, Address::Observer),
        "Router down" => crash(bench, Address::Router),
        "Records down" => crash(bench, Address::GossipStore(network())),
        "Actor absent" => absent(bench),
        "Session fails" => session_down(bench, Exit::Panicked("a defect".to_owned())),
        "Session spent" => session_down(bench, Exit::StartFailed("spent".to_owned())),
        "Session ends" => {
            bench.tell(link_up(PEER, 1));
            bench.part(PEER, LOST)
        }
        "Session lost" => {
            bench.tell(link_up(OWNER, 1));
            let did = bench.session_down(OWNER, Exit::Normal);
            then(bench, &did, BACKOFF, "dial")
        }
        "Another down" => {
            crash(bench, Address::Session(NetworkId([9; 32]), node(PEER)));
            bench.down(Address::Stream(StreamId(1)), Exit::Normal)
        }
        _ => come_back(bench, row),
    }
}

/// What it does when a message is returned.
fn come_back(bench: &mut Bench, row: &str) -> String {
    bench.tell(link_up(PEER, 1));
    let (link, dialled) = (LinkId(2), true);
    match row {
        "Cut Returned" => returned(bench, ToSession::Cut(Deny::Revoked), ReturnReason::Busy),
        "Link Returned" => returned(bench, ToSession::Link { link, dialled }, ReturnReason::Busy),
        "Late Link Returned" => {
            let link = ToSession::Link { link, dialled };
            let did = returned(bench, link, ReturnReason::NoActor);
            let rows = bench.rows;
            let next = bench.session_down(PEER, Exit::Normal);
            bench.rows = rows;
            if did == "·" {
                format!("later {next}")
            } else {
                did
            }
        }
        "Update Returned" => {
            bench.tell(active(PEER));
            bench.tell(active(4));
            bench.tell(introduced(4, [advert(4, 1)]));
            let update = ToSession::Introduce(List::truncated([advert(4, 1)]));
            let did = returned(bench, update, ReturnReason::Busy);
            then(bench, &did, at(Micros::from_secs(1)), "introduce")
        }
        "Dial Returned" => {
            let (network, peer, addrs) = (network(), node(OWNER), addrs(OWNER));
            let dial = transport::Command::Dial {
                network,
                peer,
                addrs,
            };
            let did = bench.returned(Message::Transport(dial), ReturnReason::Busy);
            then(bench, &did, BACKOFF, "dial")
        }
        "Resync Returned" => resyncs_return(bench),
        "Commit Returned" => {
            bench.tell(revoked(4, 100));
            let mut writes = kernel::told!(&bench.sent, message => message.clone())
                .filter(|message| matches!(message, Message::Store(store::Command::Commit { .. })));
            let write = writes.next().unwrap();
            let did = bench.returned(write, ReturnReason::NoActor);
            then(bench, &did, at(Micros::from_secs(5)), "write")
        }
        "Another Returned" => others_return(bench),
        _ => panic!("no such row: {row}"),
    }
}

fn session_down(bench: &mut Bench, why: Exit) -> String {
    bench.tell(link_up(PEER, 1));
    bench.session_down(PEER, why)
}

fn returned(bench: &mut Bench, input: ToSession, why: ReturnReason) -> String {
    bench.returned(Message::Session(network(), node(PEER), input), why)
}

/// What was done, and whether a step between these times does this, too.
fn then(bench: &mut Bench, did: &str, (from, to): (Micros, Micros), what: &str) -> String {
    bench.wait(from);
    let steps = bench.wait(Micros(to.0 - from.0));
    let planned = steps.iter().any(|step| step.contains(what));
    match (did, planned) {
        (did, false) => did.to_owned(),
        ("·", true) => format!("later {what}"),
        (did, true) => format!("{did}, later {what}"),
    }
}

/// That moment, and none before it.
const fn at(span: Micros) -> (Micros, Micros) {
    (Micros(span.0 - 1), span)
}

/// An actor is resynced after a while where it is told the same as after a crash.
fn resynced(bench: &mut Bench, who: Address, signal: Signal, after: Micros) -> String {
    bench.tell(Input::Bound(addrs(ME)));
    let resync = bench.down(who, Exit::Killed);
    bench.sent.clear();
    let did = bench.signal(signal);
    let did = then(bench, &did, at(after), &resync);
    let told = kernel::told!(&bench.sent, message => message.to()).any(|to| to == who);
    // Facts are told again.
    assert!(who != Address::Observer || told == (did != "·"));
    did.replace(&resync, "resync")
}

fn absent(bench: &mut Bench) -> String {
    distinct(crate::watched_actors(network()).map(|who| {
        let signal = Signal::down(who, Exit::NoActor);
        resynced(bench, who, signal, Micros::from_millis(250))
    }))
}

/// Resyncs come back: actors without room are resynced later, others when they are there.
fn resyncs_return(bench: &mut Bench) -> String {
    let mut all = |why| {
        let resyncs = [
            Message::Transport(transport::Command::Attach(network())),
            Message::Publisher(network(), catalog_publisher::Input::Leave),
            Message::GossipStore(network(), gossip_store::Input::Member(node(PEER), None)),
            Message::Observer(observer::Input::Forget(observer::FactKey::Models)),
        ];
        distinct(resyncs.map(|message| {
            let (who, signal) = (message.to(), Signal::returned(message, why));
            resynced(bench, who, signal, Micros::from_secs(1))
        }))
    };
    let gone = [ReturnReason::NoActor, ReturnReason::StartFailed].map(&mut all);
    assert_eq!(gone, ["·", "·"]);
    distinct([ReturnReason::Busy, ReturnReason::ParkFull].map(all))
}

fn distinct(did: impl IntoIterator<Item = String>) -> String {
    let did: BTreeSet<String> = did.into_iter().collect();
    Vec::from_iter(did).join(" or ")
}

/// Returned messages that need nothing.
fn others_return(bench: &mut Bench) -> String {
    let to_session = |input| Message::Session(network(), node(PEER), input);
    let (link, network, why) = (LinkId(1), network(), Label::default());
    let busy = [
        to_session(ToSession::Verdict(Verdict::Unknown)),
        to_session(ToSession::Serves(Vec::new(), Accepting::Available)),
        to_session(ToSession::Load(Load::default())),
        to_session(ToSession::Release),
        Message::Transport(transport::Command::Close { link, network, why }),
        Message::Store(store::Command::Load(store::Asker::Roster(network))),
    ];
    let gone = [
        to_session(ToSession::Cut(Deny::Revoked)),
        to_session(ToSession::Introduce(List::new())),
        to_session(ToSession::Revoke(revocation(100).into())),
    ];
    let busy = busy.map(|message| bench.returned(message, ReturnReason::Busy));
    let gone = gone.map(|message| bench.returned(message, ReturnReason::NoActor));
    distinct(busy.into_iter().chain(gone))
}

/// When a failed dial is tried again.
const BACKOFF: (Micros, Micros) = (Micros::from_millis(700), Micros::from_millis(1_300));

#[test]
fn every_cell_of_the_spec_page_is_what_the_roster_does() {
    let page = include_str!("../lib.rs");
    let all = [TOLD, STARTED, DOWN, RETURNED, &["Deadline"]].concat();
    kernel::check_page(page, &PHASES, &all, |phase, row| {
        let me = if row.ends_with(", owner") { OWNER } else { ME };
        let mut bench = in_phase(PHASES[phase], me);
        let did = happen(&mut bench, row);
        let is_its = row == "Deadline" || bench.rows.contains(&row);
        assert!(is_its, "{row} is another input");
        // Cells are narrow.
        did.replace("serves, busy, watch", "meet")
            .replace("watch, attach, watch, watch, watch, watch", "resync")
    });
}
