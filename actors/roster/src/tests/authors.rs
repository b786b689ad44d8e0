//! Membership updates for the gossip store, which determine whose records it keeps.

use super::durable::rows;
use super::*;
use crate::eviction::BY_TICKET_MAX;
use gossip_store::Input as Records;
use messages::wire::Gossip;

pub(super) const STORE: fn() -> Address = || Address::GossipStore(network());

/// The messages to the gossip store among these effects.
pub(super) fn told(effects: &[Effect]) -> Vec<Records> {
    kernel::told!(effects, Message::GossipStore(_, input) => input.clone()).collect()
}

/// Applies an update to a model of the gossip store. It may remove a member that was never added.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the messages that a roster sends"
)]
pub(super) fn learn(known: &mut BTreeSet<NodeId>, input: Records) {
    match input {
        Records::Members(members) => {
            *known = members.into_iter().map(|(member, _)| member).collect();
        }
        // Sent again when the member's ticket changes.
        Records::Member(peer, _) => drop(known.insert(peer)),
        Records::NotMember(peer) | Records::Evicted(peer, _) => drop(known.remove(&peer)),
        // Confirmed authors are not members.
        Records::Confirmed(_)
        | Records::NotConfirmed { .. }
        | Records::Revoked(_)
        | Records::Offer(_) => {}
        other => panic!("a message that no roster sends: {other:?}"),
    }
}

/// The messages sent to the gossip store since the last call.
fn updates(bench: &mut Fixture) -> Vec<Records> {
    told(&std::mem::take(&mut bench.sent))
}

/// A full member list in which everyone joined with the default ticket.
fn members(peers: &[u8]) -> Records {
    let named = |peer: &u8| (node(*peer), Some(ticket_key(100)));
    let mut peers: Vec<_> = peers.iter().map(named).collect();
    peers.sort_unstable();
    Records::Members(peers)
}

fn member(peer: NodeId) -> Records {
    Records::Member(peer, Some(ticket_key(100)))
}

/// One message per peer, sorted by id.
fn each(what: fn(NodeId) -> Records, peers: &[u8]) -> Vec<Records> {
    let mut peers: Vec<NodeId> = peers.iter().map(|peer| node(*peer)).collect();
    peers.sort_unstable();
    peers.into_iter().map(what).collect()
}

/// A revocation followed by the removal of the ticket's members, sorted by id.
fn withdrawn(ticket: u8, peers: &[u8]) -> Vec<Records> {
    let mut told = vec![Records::Revoked(vec![ticket_key(ticket)])];
    told.extend(each(Records::NotMember, peers));
    told
}

#[test]
fn defers_member_updates_until_loaded() {
    let mut bench = Fixture::loading(seed(ME));
    bench.tell(link_up(PEER, 1));
    bench.tell(judge(PEER, credential(PEER)));
    bench.tell(introduced(OWNER, [advert(10, 1), advert(11, 1)]));
    bench.tell(introduced(OWNER, [advert_by(101, 12)]));
    bench.tell(revoked(OWNER, 101));
    assert_eq!(bench.down(STORE(), Exit::Killed), [Watch]);
    bench.wait(Micros::from_secs(20));
    assert_eq!(updates(&mut bench), []);
    bench.tell(Input::Loaded(Vec::new()));
    let withdrawn = Records::Revoked(vec![ticket_key(101)]);
    assert_eq!(updates(&mut bench), [members(&[10, 11]), withdrawn]);
    // A peer that asked during the load presents its credential again.
    bench.tell(judge(PEER, credential(PEER)));
    assert_eq!(updates(&mut bench), each(member, &[PEER]));
}

#[test]
fn confirms_author_without_adding_member() {
    let mut bench = Fixture::with(&[PEER]);
    updates(&mut bench);
    let shown = vec![(node(30), credential(30)), (node(31), credential(32))];
    let from = node(PEER);
    bench.tell(Input::Confirm { from, shown });
    let authors = vec![node(31)];
    let bad = Records::NotConfirmed { from, authors };
    let good = Records::Confirmed(vec![(node(30), credential(30))]);
    assert_eq!(updates(&mut bench), [bad, good]);
    assert!(bench.on.actor.members.credential(node(30)).is_none());
    bench.tell(revoked(OWNER, 100));
    updates(&mut bench);
    let shown = vec![(node(30), credential(30))];
    bench.tell(Input::Confirm { from, shown });
    let authors = vec![node(30)];
    let bad = Records::NotConfirmed { from, authors };
    assert_eq!(updates(&mut bench), [bad]);
}

#[test]
fn returns_own_and_member_credentials_on_request() {
    let mut bench = Fixture::with(&[PEER]);
    let end = bench.on.now.wall + Micros::from_secs(1);
    bench.tell(judge(12, join(&ticket(101, Some(end)), node(12))));
    let asked = [node(ME), node(PEER), node(12), node(40)];
    let shown = |bench: &mut Fixture| {
        bench.sent.clear();
        let (peer, authors) = (node(PEER), List::truncated(asked));
        bench.tell(Input::Who { peer, authors });
        let mut told = kernel::told!(
            &bench.sent,
            Message::Session(_, _, peer_session::Input::Gossip(gossip)) => &**gossip
        );
        let Some(Gossip::Credentials(shown)) = told.next() else {
            panic!("{:?}", bench.sent);
        };
        shown.iter().map(|(author, _)| *author).collect::<Vec<_>>()
    };
    assert_eq!(shown(&mut bench), asked[..3]);
    bench.on.now.wall = end;
    assert_eq!(shown(&mut bench), asked[..2]);
}

#[test]
fn reports_admitted_member_once_per_ticket() {
    let mut bench = Fixture::new(seed(ME));
    updates(&mut bench);
    bench.tell(link_up(PEER, 1));
    assert_eq!(updates(&mut bench), []);
    bench.tell(judge(PEER, credential(PEER)));
    assert_eq!(updates(&mut bench), each(member, &[PEER]));
    bench.tell(active(PEER));
    bench.tell(judge(PEER, credential(PEER)));
    bench.tell(introduced(PEER, [advert(PEER, 1)]));
    bench.wait(Micros::from_secs(20));
    bench.part(PEER, LOST);
    bench.tell(link_up(PEER, 2));
    bench.tell(judge(PEER, joined(101, PEER)));
    let by_another = Records::Member(node(PEER), Some(ticket_key(101)));
    assert_eq!(updates(&mut bench), [by_another]);
    bench.tell(judge(11, credential(12)));
    assert_eq!(updates(&mut bench), [], "its credential is another's");
}

#[test]
fn reports_restored_members_on_first_or_late_load() {
    let mut bench = Fixture::with(&[10]);
    bench.tell(introduced(OWNER, [advert(10, 1), advert(11, 1)]));
    bench.wait(Micros::from_secs(3));
    let rows = rows(&bench);
    let mut next = Fixture::loading(seed(ME));
    next.tell(introduced(OWNER, [advert(12, 1)]));
    next.tell(Input::Loaded(rows.clone()));
    assert_eq!(updates(&mut next), [members(&[10, 11, 12])]);
    next.tell(Input::Loaded(rows.clone()));
    assert_eq!(updates(&mut next), []);
    let mut late = Fixture::new(seed(ME));
    updates(&mut late);
    late.tell(Input::Loaded(rows));
    assert_eq!(updates(&mut late), each(member, &[10, 11]));
}

#[test]
fn reports_revoked_members_in_same_step() {
    let mut bench = Fixture::apart_from(&[PEER]);
    bench.tell(introduced(PEER, [advert(10, 1), advert_by(101, 11)]));
    updates(&mut bench);
    bench.tell(revoked(OWNER, 100));
    assert_eq!(updates(&mut bench), withdrawn(100, &[PEER, 10]));
    bench.tell(revoked(OWNER, 100));
    bench.tell(judge(PEER, credential(PEER)));
    assert_eq!(updates(&mut bench), []);
    bench.tell(revoked(OWNER, 101));
    assert_eq!(updates(&mut bench), withdrawn(101, &[11]));
    bench.tell(judge(PEER, joined(102, PEER)));
    let by_another = Records::Member(node(PEER), Some(ticket_key(102)));
    assert_eq!(updates(&mut bench), [by_another]);
}

#[test]
fn drops_expired_member_within_one_minute() {
    let mut bench = Fixture::new(seed(ME));
    let end = bench.on.now.wall + Micros::from_secs(30);
    let mut entry = advert(10, 1);
    entry.credential = join(&ticket(101, Some(end)), node(10));
    bench.tell(introduced(OWNER, [entry, advert(11, 1)]));
    bench.wait(Micros::from_secs(29));
    updates(&mut bench);
    bench.wait(Micros::from_secs(61));
    assert_eq!(updates(&mut bench), each(Records::NotMember, &[10]));
}

/// Fills the default ticket's quota with keyless node ids.
fn fill(bench: &mut Fixture, introducer: NodeId) {
    let mut entry = advert(10, 1);
    for number in 0..BY_TICKET_MAX {
        entry.record.record.author = eviction::minted(number);
        let (now, table) = (bench.on.now.mono, &mut bench.on.actor.members);
        assert_eq!(table.room_for(&entry, introducer), Ok(None), "{number}");
        table.introduced(now, (&entry, introducer), &Capabilities::default(), None);
    }
    bench.tell(Input::Committed(Token(7)));
    updates(bench);
}

#[test]
fn reports_eviction_without_ending_membership() {
    let is_eviction = |changes: &[Records]| {
        assert!(matches!(changes, [Records::Evicted(..)]), "{changes:?}");
    };
    let mut bench = Fixture::new(seed(ME));
    fill(&mut bench, node(PEER));
    bench.tell(introduced(OWNER, [advert(20, 1)]));
    let mut changes = updates(&mut bench);
    changes.retain(|change| *change != member(node(20)));
    is_eviction(&changes);
    // A connected member is exempt from the quota. Disconnecting evicts it or another member,
    // whether or not the session reports its end.
    let goes: [fn(&mut Fixture, u8); 2] = [
        |bench, peer| drop(bench.tell(ended(peer, LOST))),
        |bench, peer| drop(bench.session_down(peer, Exit::Normal)),
    ];
    for (go, peer) in goes.into_iter().zip([21, 22]) {
        bench.tell(link_up(peer, 1));
        bench.tell(judge(peer, credential(peer)));
        assert_eq!(updates(&mut bench), each(member, &[peer]));
        go(&mut bench, peer);
        is_eviction(&updates(&mut bench));
    }
}
