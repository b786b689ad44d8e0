//! Quotas, eviction and dial order for indirectly known members.

use super::*;
use crate::eviction::{BY_INTRODUCER_MAX, BY_TICKET_MAX, NoRoom, SlotResult};
use crate::members::{Known, Members as Table};
use messages::limits::MEMBERS_MAX;
use std::collections::BTreeMap;

const DAY: Micros = Micros::from_secs(24 * 60 * 60);
/// An introducer that mints Sybil identities, and an honest one.
const LIAR: u8 = 10;
const HONEST: u8 = 11;

/// A node id without a key.
pub(super) fn minted(number: usize) -> NodeId {
    let mut id = [0; 32];
    id[..8].copy_from_slice(&(number as u64 + 1).to_be_bytes());
    NodeId(id)
}

/// A member table, and a template for introductions.
struct Members(Table, Introduction);

impl Members {
    fn new() -> Self {
        Self(Table::new(NodeId([ME; 32]), &[]), advert(PEER, 1))
    }

    /// An introduction with invalid signatures. The table does not verify them.
    fn entry(&self, number: usize, ticket: usize) -> Introduction {
        let mut entry = self.1.clone();
        entry.record.record.author = minted(number);
        let mut joined = entry.credential.joined().unwrap().clone();
        joined.grant.grant.ticket = TicketKey(minted(ticket).0);
        entry.credential = Credential::Ticket(joined.into());
        entry
    }

    fn hear(&mut self, number: usize, ticket: usize, from: u8) -> SlotResult {
        let (entry, from) = (self.entry(number, ticket), NodeId([from; 32]));
        let evicted = self.0.room_for(&entry, from)?;
        let (table, capabilities) = (&mut self.0, Capabilities::default());
        table.introduced(Mono(0), (&entry, from), &capabilities, evicted);
        table.invariants(NodeId([ME; 32]));
        Ok(evicted)
    }

    fn judge(&mut self, number: usize, now: Mono) -> SlotResult {
        self.judge_by(number, 0, now)
    }

    fn judge_by(&mut self, number: usize, ticket: usize, now: Mono) -> SlotResult {
        let credential = self.entry(number, ticket).credential;
        let judged = self.0.judged(now, minted(number), &credential);
        self.0.invariants(NodeId([ME; 32]));
        judged
    }

    /// Adds a member that had a lasting session at time zero.
    fn meet(&mut self, number: usize) {
        self.meet_by(number, 0, Mono(0)).unwrap();
    }

    fn meet_by(&mut self, number: usize, ticket: usize, now: Mono) -> Result<(), NoRoom> {
        self.judge_by(number, ticket, now)?;
        self.0.lasted(minted(number));
        self.0.left(now, minted(number));
        Ok(())
    }

    /// The member completes a handshake and disconnects.
    fn knock(&mut self, number: usize, ticket: usize, now: Mono) -> Result<(), NoRoom> {
        self.judge_by(number, ticket, now)?;
        self.0.left(now, minted(number));
        Ok(())
    }

    fn lost(&self, mut numbers: std::ops::Range<usize>) -> Option<usize> {
        numbers.find(|number| !self.0.knows(minted(*number)))
    }

    /// Checks the displayed reason for the last eviction.
    #[track_caller]
    fn check_reason(&self, why: &str) {
        let shown = self.0.evictions().to_string();
        assert!(shown.contains(why), "{shown}");
    }
}

#[test]
fn enforces_per_ticket_quota() {
    let mut members = Members::new();
    for number in 0..3_000 {
        let heard = members.hear(number, 0, LIAR);
        assert_eq!(heard.is_ok(), number < 1_024, "{number}");
    }
    // Members with another ticket, or from another introducer, still get a slot.
    assert_eq!(members.hear(5_000, 1, LIAR), Ok(None));
    let instead = members.hear(5_001, 0, HONEST);
    assert!(matches!(instead, Ok(Some(_))), "{instead:?}");
    members.check_reason("more members than another");
    assert_eq!(members.0.len(), BY_TICKET_MAX + 1);
    // A connected member does not count against the quota.
    members.judge(5_001, Mono(0)).unwrap();
    let instead = members.hear(5_002, 0, HONEST);
    assert_eq!(instead, Ok(None));
}

#[test]
fn enforces_per_introducer_quota() {
    let mut members = Members::new();
    let mut known = 0;
    for number in 0..2 * BY_INTRODUCER_MAX {
        known += usize::from(members.hear(number, number / 100, LIAR).is_ok());
    }
    assert_eq!(known, BY_INTRODUCER_MAX);
    assert_eq!(members.hear(60_000, 0, HONEST), Ok(None));
}

#[test]
fn full_table_evicts_sybils_for_smaller_ticket() {
    let mut members = Members::new();
    for number in 0..MEMBERS_MAX {
        let (ticket, from) = (number / BY_TICKET_MAX, number / BY_INTRODUCER_MAX);
        let from = LIAR + u8::try_from(from).unwrap();
        assert_eq!(members.hear(number, ticket, from), Ok(None), "{number}");
    }
    for number in 20_000..20_100 {
        let heard = members.hear(number, 77, 99);
        assert!(matches!(heard, Ok(Some(_))), "{heard:?}");
        assert!(members.0.knows(minted(number)));
    }
    assert_eq!(members.0.len(), MEMBERS_MAX);
    // Connected members also get a slot.
    for number in 30_000..30_100 {
        assert!(matches!(members.judge(number, Mono(0)), Ok(Some(_))));
    }
}

#[test]
fn sybils_never_evict_trusted_members() {
    let mut members = Members::new();
    (0..100).for_each(|number| members.meet(number));
    // Tens of thousands of members are introduced, and then more connect.
    for number in 1_000..1_000 + 2 * MEMBERS_MAX {
        let _ = members.hear(number, number % 50, LIAR + (number % 40) as u8);
    }
    assert_eq!(members.0.len(), MEMBERS_MAX);
    for number in 50_000..50_100 + MEMBERS_MAX {
        let _ = members.judge(number, Mono(1));
    }
    assert_eq!(members.lost(0..100), None);
    assert_eq!(members.0.len(), MEMBERS_MAX);
}

#[test]
fn evicts_trusted_member_only_after_one_day_absent() {
    let mut members = Members::new();
    (0..MEMBERS_MAX).for_each(|number| members.meet(number));
    members.meet_by(7, 0, Mono(5)).unwrap();
    assert_eq!(members.hear(20_000, 1, HONEST), Err(NoRoom));
    assert_eq!(members.judge(20_000, Mono(DAY.0 - 1)), Err(NoRoom));
    for _ in 0..3 {
        let gone = members.judge(20_000, Mono(DAY.0)).unwrap();
        assert_ne!(gone, Some(minted(7)), "it was here a moment later");
    }
    members.check_reason("a connected member needed its place");
}

#[test]
fn restore_preserves_trust_and_enforces_quota() {
    let mut members = Members::new();
    members.hear(1, 0, LIAR).unwrap();
    let credential = members.entry(1, 5).credential;
    let table = &mut members.0;
    table.restore(
        Mono(0),
        minted(1),
        (None, credential.clone(), Known::Lasted),
    );
    assert!(table.is_judged(minted(1)) && table.credential(minted(1)) == Some(&credential));
    // The quota also applies to restored members.
    for number in 2..2 * BY_TICKET_MAX {
        let credential = members.entry(number, 0).credential;
        let table = &mut members.0;
        table.restore(Mono(0), minted(number), (None, credential, Known::Indirect));
    }
    members.0.invariants(NodeId([ME; 32]));
    assert_eq!(members.0.len(), 1 + BY_TICKET_MAX);
}

#[test]
fn full_roster_evicts_absent_member_for_new_peer() {
    let (mut bench, members) = (Fixture::new(seed(ME)), Members::new());
    let credential = members.entry(0, 0).credential;
    let table = &mut bench.on.actor.members;
    for number in 0..MEMBERS_MAX {
        table.restore(
            Mono(0),
            minted(number),
            (None, credential.clone(), Known::Lasted),
        );
    }
    bench.on.pass(Micros(30 * DAY.0));
    let verdict = bench.verdict(PEER, super::credential(PEER));
    assert_eq!(verdict, Verdict::Admit { until: None });
    let table = &bench.on.actor.members;
    assert!(table.knows(node(PEER)) && table.len() == MEMBERS_MAX);
}

#[test]
fn short_lived_members_count_against_ticket_quota() {
    let mut members = Members::new();
    (0..100).for_each(|number| members.meet(number));
    for number in 100..300 {
        members.hear(number, 1, HONEST).unwrap();
        members.hear(number + 200, 0, HONEST).unwrap();
    }
    members.knock(99_999, 0, Mono(0)).unwrap();
    for number in 1_000..1_000 + 2 * MEMBERS_MAX {
        let _ = members.knock(number, 0, Mono(1));
    }
    members.check_reason("it left early");
    for number in 500..520 {
        let heard = members.hear(number, 0, HONEST);
        assert!(matches!(heard, Ok(Some(_))), "{heard:?}");
    }
    assert_eq!(members.lost(99_999..100_000), None, "it came before them");
    assert_eq!(
        members.lost(0..520),
        None,
        "a crowd of Sybil identities took a place"
    );
    assert!(members.0.len() <= 300 + BY_TICKET_MAX);
    for number in 50_000..50_100 {
        assert_eq!(members.judge_by(number, 2, Mono(2)), Ok(None));
    }
}

#[test]
fn evicts_only_from_largest_ticket() {
    let mut members = Members::new();
    for number in 0..100 {
        members.meet_by(number, 1, Mono(0)).unwrap();
        members.hear(100 + number, 2, HONEST).unwrap();
    }
    // Each minted id stays connected long enough to become trusted.
    for number in 1_000..1_000 + 2 * MEMBERS_MAX {
        let _ = members.meet_by(number, 0, Mono(1));
    }
    assert_eq!(members.0.len(), MEMBERS_MAX);
    assert_eq!(members.judge_by(60_000, 0, Mono(2)), Err(NoRoom));
    for number in 50_000..50_100 {
        let gone = members.judge_by(number, 3, Mono(2));
        assert!(matches!(gone, Ok(Some(_))), "{gone:?}");
    }
    assert_eq!(members.lost(0..200), None, "another ticket's was evicted");
    assert_eq!(members.lost(50_000..50_100), None);
}

#[test]
fn sybil_introducers_do_not_displace_honest_one() {
    let mut members = Members::new();
    for number in 0..900 {
        members.hear(number, 0, HONEST).unwrap();
    }
    (0..450).for_each(|number| members.meet(number));
    // One ticket holder uses many Sybil introducers, and one member from each connects.
    for sybil in 0..60 {
        let from = 100 + u8::try_from(sybil).unwrap();
        for number in 0..100 {
            let _ = members.hear(1_000 + sybil * 100 + number, 0, from);
        }
        let _ = members.judge(1_000 + sybil * 100, Mono(1));
    }
    assert_eq!(members.lost(0..900), None, "an honest provenance shrank");
    // The last member to connect freed a slot in the quota.
    assert_eq!(members.0.len(), 450 + 60 + BY_TICKET_MAX - 1);
}

/// The time of each peer's first dial, in seconds. Every dial times out after five seconds.
fn first_dials(bench: &mut Fixture, span: Micros) -> BTreeMap<NodeId, u64> {
    let begin = bench.on.now.mono;
    let (mut first, mut waiting) = (BTreeMap::new(), Vec::new());
    bench.sent.clear();
    while bench.on.now.mono < begin + span {
        bench.wait(Micros::from_millis(100));
        let now = bench.on.now.mono;
        for peer in bench.dialled() {
            let after = now.since(begin).as_millis() / 1_000;
            first.entry(peer).or_insert(after);
            waiting.push((now + Micros::from_secs(5), peer));
        }
        bench.sent.clear();
        let late: Vec<_> = waiting.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, peer) in late {
            bench.tell(silent(peer));
        }
    }
    for (_, peer) in waiting {
        bench.tell(silent(peer));
    }
    first
}

#[test]
fn unreachable_sybils_do_not_starve_other_dials() {
    let crowd: Vec<Introduction> = (60..=255).map(|peer| advert_by(100, peer)).collect();
    // New peers with another ticket or introducer, both during the flood and after all its dials
    // have failed. The last case shares the flood's introducer too.
    let (new, failed) = (Micros(0), Micros::from_secs(600));
    let others: [(u8, u8, Micros); 5] = [
        (101, HONEST, new),
        (100, HONEST, new),
        (101, HONEST, failed),
        (100, HONEST, failed),
        (100, LIAR, failed),
    ];
    for (ticket, from, after) in others {
        let mut bench = Fixture::with(&[OWNER]);
        for entries in crowd.chunks(32) {
            bench.tell(introduced(LIAR, entries.iter().cloned()));
        }
        first_dials(&mut bench, after);
        let newcomers: Vec<u8> = (20..26).collect();
        let entries = newcomers.iter().map(|peer| advert_by(ticket, *peer));
        bench.tell(introduced(from, entries));
        let dials = first_dials(&mut bench, Micros::from_secs(60));
        for peer in newcomers {
            let after = dials.get(&node(peer)).copied().unwrap_or(u64::MAX);
            assert!(after <= 30, "{peer} of {ticket} by {from}: {after} s");
        }
    }
}

/// Connects the peers for `lasts`, then drops them. Their published addresses are unreachable.
fn visit(bench: &mut Fixture, peers: &[u8], lasts: Micros) {
    for peer in peers {
        bench.activate(*peer);
        bench.tell(introduced(*peer, [advert(*peer, 1)]));
    }
    first_dials(bench, lasts);
    for peer in peers {
        bench.part(*peer, LOST);
    }
}

#[test]
fn disconnected_sybils_do_not_starve_dials_or_redials() {
    let crowd: Vec<u8> = (60..=255).collect();
    // The Sybils disconnect immediately, or stay long enough to become trusted.
    for lasts in [Micros(0), Micros::from_secs(10)] {
        for ticket in [100, 101] {
            let mut bench = Fixture::with(&[OWNER]);
            visit(&mut bench, &crowd, lasts);
            first_dials(&mut bench, Micros::from_secs(600));
            visit(&mut bench, &[12, 13], Micros::from_secs(10));
            let heard: Vec<u8> = (20..26).collect();
            let entries = heard.iter().map(|peer| advert_by(ticket, *peer));
            bench.tell(introduced(HONEST, entries));
            let dials = first_dials(&mut bench, Micros::from_secs(60));
            for (peers, limit) in [(vec![12, 13], 6), (heard, 30)] {
                for peer in peers {
                    let after = dials.get(&node(peer)).copied().unwrap_or(u64::MAX);
                    assert!(after <= limit, "{peer} of {ticket}, {lasts:?}: {after} s");
                }
            }
        }
    }
}

#[test]
fn round_robins_tickets_among_unreachable_trusted_peers() {
    let mut bench = Fixture::with(&[OWNER]);
    let crowd: Vec<u8> = (60..=255).collect();
    visit(&mut bench, &crowd, Micros::from_secs(10));
    for peer in [12, 13] {
        let entry = advert_by(101, peer);
        bench.admit(peer, entry.credential.clone());
        bench.tell(introduced(peer, [entry]));
    }
    first_dials(&mut bench, Micros::from_secs(10));
    for peer in [12, 13] {
        bench.part(peer, LOST);
    }
    first_dials(&mut bench, Micros::from_secs(600));
    for minute in 0..5 {
        let dials = first_dials(&mut bench, Micros::from_secs(60));
        for peer in [12, 13] {
            assert!(dials.contains_key(&node(peer)), "{peer} in minute {minute}");
        }
    }
}

#[test]
fn dials_fifty_peers_of_one_ticket_within_seconds() {
    let mut bench = Fixture::with(&[OWNER]);
    bench.tell(introduced(OWNER, (10..42).map(|peer| advert(peer, 1))));
    bench.tell(introduced(OWNER, (42..60).map(|peer| advert(peer, 1))));
    for _ in 0..40 {
        bench.wait(Micros::from_millis(100));
        for peer in bench.on.actor.neighbours.in_flight() {
            let number = (10..60).find(|number| node(*number) == peer).unwrap();
            bench.activate(number);
        }
    }
    assert_eq!(bench.on.actor.neighbours.sessions().counts().active, 51);
}
