//! Answers that migrate between computers under a network-wide limit of one request.

use super::invitees::{BENS, CARLAS, members};
use super::*;
use messages::lender::{AnswerId, Milestone, Records};
use messages::{Kind, Label, List, Name, SharedLimit, SharedUsage};

const ME: NodeId = NodeId([7; 32]);
const OTHER: NodeId = BENS;
const ANSWER: AnswerId = AnswerId(5);

fn carla() -> Account {
    Account::Person(Name::new("carla"))
}

/// A lender that knows `author` has served Carla's only request and lists these unfinished answers.
fn spent_by(author: NodeId, unfinished: &[AnswerId]) -> Fixture {
    let mut it = Fixture::on(Disk::default());
    let network_wide = &mut it.bench.actor.lending.network_wide;
    network_wide.set_owners(NETWORK, [OTHER].into());
    let persons = [(ME, "anna"), (OTHER, "ben"), (CARLAS, "carla")];
    network_wide.set_persons(
        NETWORK,
        persons.map(|(node, it)| (node, Name::new(it))).into(),
    );
    let limit = SharedLimit {
        chosen: NOON,
        invitees: Default::default(),
        limit: Some(Limit {
            requests_per_day: Some(1),
            tokens_per_day: None,
        }),
    };
    let usage = SharedUsage {
        day: Day::of(NOON),
        used: Used::REQUEST,
        unfinished: List::truncated(unfinished.iter().copied()),
    };
    let id = || Label::truncated("carla");
    it.tell(Input::Records(Box::new(Records {
        network: NETWORK,
        me: ME,
        is_all: true,
        values: vec![
            ((Kind::LIMIT, OTHER, id()), limit.encode().ok()),
            ((Kind::USAGE, author, id()), usage.encode().ok()),
        ],
    })));
    it
}

fn is_admitted(it: &mut Fixture, n: u64) -> bool {
    let effects = it.tell(Input::Admit(Box::new(Admit {
        work: job(n),
        account: carla(),
        network: Some(NETWORK),
        member: None,
        model: Some(MODEL),
        demand: Demand::default(),
        may_wait: false,
        is_background: false,
        answer: Some(ANSWER),
    })));
    verdicts(&effects) == [(n, Ok(()))]
}

/// Sends a report and returns the usage that the lender then publishes.
fn report(it: &mut Fixture, n: u64, milestone: Milestone) -> Option<SharedUsage> {
    let is_last = matches!(milestone, Milestone::Finished(_));
    let mut effects = it.tell(Input::Report(Box::new(Report {
        work: job(n),
        account: carla(),
        network: Some(NETWORK),
        model: MODEL,
        node: NodeId([2; 32]),
        used: if is_last {
            Used::default()
        } else {
            Used::REQUEST
        },
        is_last,
        milestone: Some(milestone),
        is_passage: false,
    })));
    effects.extend(it.wait(Micros::from_secs(3)));
    let facts =
        told!(effects, Message::GossipStore(_, messages::gossip_store::Input::Publish(it)) => it);
    SharedUsage::decode(&facts.flatten().last()?.value?).ok()
}

#[test]
fn resume_bypasses_limit_only_if_peer_lists_answer() {
    assert!(!is_admitted(&mut spent_by(OTHER, &[]), 1));
    assert!(!is_admitted(&mut spent_by(OTHER, &[AnswerId(6)]), 1));
    assert!(!is_admitted(&mut spent_by(ME, &[ANSWER]), 1));
    assert!(!is_admitted(&mut spent_by(CARLAS, &[ANSWER]), 1));
    assert!(is_admitted(&mut spent_by(OTHER, &[ANSWER]), 1));
}

#[test]
fn invitee_with_an_account_is_no_witness_for_itself() {
    let mut it = spent_by(CARLAS, &[ANSWER]);
    let network_wide = &mut it.bench.actor.lending.network_wide;
    network_wide.set_persons(NETWORK, [(CARLAS, Name::new("ben"))].into());
    network_wide.set_hosts(NETWORK, &members());
    let own = messages::lending::Invitees {
        invitation: None,
        computers: List::truncated([CARLAS]),
    };
    network_wide.set_invitees(&[(Name::new("carla"), own)].into());
    assert!(!is_admitted(&mut it, 1));
}

#[test]
fn answer_resumes_once_without_counting_as_new_request() {
    let mut it = spent_by(OTHER, &[ANSWER]);
    assert!(is_admitted(&mut it, 1));
    assert!(!is_admitted(&mut it, 2), "the first job holds the claim");
    it.tell(Input::Close(job(1)));
    assert!(is_admitted(&mut it, 3), "the first job has never begun");
    let begun = report(&mut it, 3, Milestone::Begun(ANSWER)).unwrap();
    assert_eq!(
        (begun.used.requests, &*begun.unfinished),
        (0, &[ANSWER][..])
    );
    let finished = report(&mut it, 3, Milestone::Finished(ANSWER)).unwrap();
    assert_eq!(*finished.unfinished, []);
    assert!(!is_admitted(&mut it, 4));
}

#[test]
fn stop_publishes_the_last_counts_at_once() {
    let mut it = spent_by(OTHER, &[]);
    let published = |effects: Vec<kernel::Effect>| {
        told!(effects, Message::GossipStore(_, messages::gossip_store::Input::Publish(it)) => it)
            .count()
    };
    let served = |n| {
        Input::Report(Box::new(Report {
            account: carla(),
            network: Some(NETWORK),
            ..report_of(job(n), Used::REQUEST, true)
        }))
    };
    assert_eq!(published(it.tell(served(1))), 1);
    assert_eq!(published(it.tell(served(2))), 0);
    assert_eq!(published(it.tell(Input::Flush)), 1);
}
