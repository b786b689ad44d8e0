//! Links that close after a week.

use super::successors::{invite, member};
use super::tickets::{admin, issue, issue_by, new_ticket, owner, revoke, rows};
use super::*;
use messages::peer_session::Input as ToSession;
use messages::roster::Offer;
use messages::{Countersignature, Countersignatures, Proof};

const DAY: Micros = Micros::from_secs(24 * 3_600);
const JOINER: u8 = 20;
const SIGNER: u8 = 21;
const ADMITTED: Verdict = Verdict::Admit { until: None };
const LATE: Verdict = Verdict::Deny(Deny::Expired);

fn after(days: u64, mut bench: Fixture) -> Fixture {
    bench.on.now.wall = bench.on.now.wall + Micros(days * DAY.0);
    bench
}

fn stranger_on_day_eight() -> Fixture {
    after(7, Fixture::apart_from(&[]))
}

/// Each of the signers countersigns the one before it.
fn proof(holder: (u8, Credential), signers: &[(u8, Credential)]) -> Proof {
    let signed = std::iter::once(&holder).chain(signers);
    let chain = signed
        .zip(signers)
        .map(|((of, shown), (by, credential))| Countersignature {
            signer: node(*by),
            credential: credential.clone(),
            signature: sign(*by, &shown.countersigned_bytes(network(), node(*of))),
        });
    Proof {
        countersignatures: List::truncated(chain),
        credential: holder.1,
    }
}

fn holder(ticket: &Ticket, number: u8) -> (u8, Credential) {
    (number, join(ticket, node(number)))
}

fn verdict(bench: &mut Fixture, number: u8, proof: Proof) -> Verdict {
    let (peer, proof) = (node(number), proof.into());
    bench.tell(Input::Judge { peer, proof });
    let verdicts =
        kernel::told!(&bench.sent, Message::Session(_, _, peer_session::Input::Verdict(it)) => it);
    verdicts.last().unwrap().clone()
}

fn offered(bench: &Fixture) -> Option<Countersignatures> {
    let chains =
        kernel::told!(&bench.sent, Message::Session(_, _, ToSession::Countersign(it)) => it);
    chains.last().cloned()
}

pub(super) fn countersigned(chain: Countersignatures) -> Input {
    let from = node(PEER);
    Input::Countersigned { from, chain }
}

fn give(bench: &mut Fixture, proof: &Proof) -> Proof {
    bench.tell(countersigned(proof.countersignatures.clone()));
    bench.on.actor.proof()
}

#[test]
fn link_admits_for_a_week_and_those_who_joined_stay() {
    let mut owner = owner();
    let link = invite(&mut owner, "ben");
    let mut owner = after(6, owner);
    owner.admit(JOINER, join(&link, node(JOINER)));
    let shown = Proof {
        credential: join(&link, node(JOINER)),
        countersignatures: offered(&owner).unwrap(),
    };
    let mut owner = after(1, owner);
    assert_eq!(owner.verdict(JOINER, shown.credential.clone()), ADMITTED);
    assert_eq!(owner.verdict(PEER, join(&link, node(PEER))), LATE);

    let mut other = stranger_on_day_eight();
    assert_eq!(other.verdict(JOINER, shown.credential.clone()), LATE);
    let stolen = Proof {
        credential: join(&link, node(PEER)),
        ..shown.clone()
    };
    assert_eq!(verdict(&mut other, PEER, stolen), LATE);
    assert_eq!(verdict(&mut other, JOINER, shown), ADMITTED);
}

#[test]
fn plain_tickets_and_links_with_an_expiry_do_not_close() {
    let mut owner = owner();
    let until = Some(owner.on.now.wall + Micros(30 * DAY.0));
    let (person, expires, offer) = ("ben".into(), until, Offer::Usual);
    let request = AdminRequest::Invite {
        holder: None,
        person,
        expires,
        offer,
    };
    let link = issue_by(&mut owner, admin(request));
    let plain = issue(&mut owner, "carla", None);
    let mut owner = after(29, owner);
    assert_eq!(
        owner.verdict(JOINER, join(&link, node(JOINER))),
        Verdict::Admit { until }
    );
    assert_eq!(owner.verdict(PEER, join(&plain, node(PEER))), ADMITTED);
}

#[test]
fn chain_must_end_at_a_current_member_that_needs_none() {
    let link = invite(&mut owner(), "ben");
    let (joiner, signer) = (holder(&link, JOINER), holder(&link, SIGNER));
    let root = (PEER, joined(101, PEER));
    let judged =
        |bench: &mut Fixture, signers: &[_]| verdict(bench, JOINER, proof(joiner.clone(), signers));
    let bench = &mut stranger_on_day_eight();
    assert_eq!(judged(bench, &[signer.clone(), joiner.clone()]), LATE);
    assert_eq!(judged(bench, &[(SIGNER, root.1.clone())]), LATE);
    let (from, record) = (node(OWNER), revocation(101).into());
    bench.tell(Input::Revoked { from, record });
    let chain = [signer, root];
    assert_eq!(judged(bench, &chain), LATE);
    assert_eq!(judged(&mut stranger_on_day_eight(), &chain), ADMITTED);
}

#[test]
fn holder_of_a_closed_link_cannot_enter_as_its_own_guest() {
    let link = invite(&mut owner(), "ben");
    let mut host = member(&link);
    let guest = join(&issue(&mut host, "dora", None), node(JOINER));
    let mut owner = after(7, owner());
    assert_eq!(owner.verdict(JOINER, guest.clone()), LATE);
    assert_eq!(owner.verdict(ME, credential(ME)), ADMITTED);
    assert_eq!(owner.verdict(JOINER, guest.clone()), LATE);

    // A host that joined in time invites for as long as it is a member.
    let shown = proof(holder(&link, ME), &[(OWNER, credential(OWNER))]);
    assert_eq!(verdict(&mut owner, ME, shown), ADMITTED);
    assert_eq!(owner.verdict(JOINER, guest.clone()), ADMITTED);
    assert_eq!(after(7, host).verdict(JOINER, guest), ADMITTED);
}

#[test]
fn member_cannot_change_to_a_closed_link() {
    let link = invite(&mut owner(), "ben");
    let mut bench = after(7, Fixture::apart_from(&[PEER]));
    assert_eq!(bench.verdict(PEER, join(&link, node(PEER))), LATE);
}

#[test]
fn holder_of_a_closed_link_is_introduced_by_members_and_not_by_itself() {
    let link = invite(&mut owner(), "ben");
    let entry = Introduction {
        credential: join(&link, node(JOINER)),
        ..advert(JOINER, 1)
    };
    let mut bench = after(7, Fixture::apart_from(&[PEER]));
    for (from, expected) in [(JOINER, LATE), (PEER, ADMITTED)] {
        bench.tell(introduced(from, [entry.clone()]));
        assert_eq!(bench.verdict(JOINER, entry.credential.clone()), expected);
    }
}

#[test]
fn node_keeps_the_chain_that_should_last_longest() {
    let link = invite(&mut owner(), "ben");
    let mut bench = member(&link);
    let by = |signers: &[_]| proof(holder(&link, ME), signers);
    let (signer, founder) = (holder(&link, SIGNER), (OWNER, credential(OWNER)));
    let [first, second] = [101, 102].map(|ticket| by(&[(PEER, joined(ticket, PEER))]));
    let long = by(&[signer.clone(), founder.clone()]);
    assert_eq!(give(&mut bench, &by(&[signer])), by(&[]));
    assert_eq!(give(&mut bench, &first), first);
    assert_eq!(give(&mut bench, &second), first);
    let (from, record) = (node(OWNER), revocation(101).into());
    bench.tell(Input::Revoked { from, record });
    assert_eq!(give(&mut bench, &second), second);
    assert_eq!(give(&mut bench, &long), long);
    assert_eq!(give(&mut bench, &second), long);
    let short = by(&[founder]);
    assert_eq!(give(&mut bench, &short), short);
}

#[test]
fn latecomer_cannot_invite_and_the_list_shows_a_closed_link() {
    let mut owner = owner();
    let link = invite(&mut owner, "ben");
    assert!(!rows(&mut owner)[0].closed);
    assert!(rows(&mut after(7, owner))[0].closed);
    let mut late = after(7, member(&link));
    assert_eq!(late.tell(new_ticket("dora", None)), [Refuse]);
}

#[test]
fn relays_get_no_pass_before_the_countersignatures_are_loaded() {
    let credential = join(&invite(&mut owner(), "ben"), node(ME));
    let relays = relays::relays(&["one"]);
    let mut bench = Fixture::unborn(Seed {
        credential,
        relays,
        ..seed(ME)
    });
    assert!(!bench.start().contains(&SetRelays));
    assert!(bench.tell(Input::Loaded(Vec::new())).contains(&SetRelays));
}

#[test]
fn link_closes_after_a_week_although_the_clock_was_once_ahead() {
    let mut owner = owner();
    let today = owner.on.now.wall;
    owner.on.now.wall = today + Micros(365 * DAY.0);
    invite(&mut owner, "ben");
    owner.on.now.wall = today;
    let shown = join(&invite(&mut owner, "ben"), node(JOINER));
    assert_eq!(after(7, owner).verdict(JOINER, shown), LATE);
}

#[test]
fn signature_of_a_removed_co_owner_still_counts() {
    let mut owner = owner();
    let (person, expires, offer) = ("ben".into(), None, Offer::Controller);
    let mut key = issue_by(
        &mut owner,
        admin(AdminRequest::Invite {
            holder: None,
            person,
            expires,
            offer,
        }),
    );
    key.grant.grant.name = messages::Mark::CoOwner.name("ben");
    key.grant.signature = sign(OWNER, &key.grant.grant.controller_bytes());
    let link = invite(&mut owner, "kim");
    owner.tell(revoke(key.key()));
    owner.commit(true);
    let shown = proof(holder(&link, JOINER), &[holder(&key, SIGNER)]);
    assert_eq!(verdict(&mut after(7, owner), JOINER, shown), ADMITTED);
}

#[test]
fn latecomer_that_reaches_nobody_is_told_that_its_link_has_closed() {
    let link = invite(&mut owner(), "ben");
    for (days, is_told) in [(6, false), (7, true)] {
        let mut joiner = after(days, member(&link));
        joiner.tell(introduced(OWNER, [advert(PEER, 1)]));
        joiner.tell(failed(PEER));
        let why = joiner.on.actor.fact.clone().and_then(|fact| fact.refused);
        assert_eq!(why.is_some_and(|it| it.contains("expired")), is_told);
    }
}
