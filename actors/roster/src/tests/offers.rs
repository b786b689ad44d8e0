//! Offers from gossip records: router updates, and dials triggered by requests.

use super::authors::STORE;
use super::neighbourhood::{come_all, dialled, serving, small};
use super::*;
use messages::limits::LISTED_MAX;
use messages::router;

const SOON: Micros = Micros::from_secs(1);

/// The records of a member that serves these models.
fn offer(author: u8, models: &[u8]) -> (NodeId, Vec<SignedRecord>) {
    let record = |kind, of: Capabilities| {
        let value = of.encode().unwrap();
        signed(author, record(author, kind, "", 1, value))
    };
    let of_model = |number: &u8| record(Kind::MODEL, capabilities([], [model(*number)]));
    let reached = record(Kind::ADDRESSES, capabilities(addrs(author), []));
    let records = models.iter().map(of_model).chain([reached]);
    (node(author), records.collect())
}

/// The models in the latest router update since the last call, if any.
fn listed(bench: &mut Fixture) -> Option<List<ModelAdvert, LISTED_MAX>> {
    let sent = std::mem::take(&mut bench.sent);
    kernel::told!(sent, Message::Router(router::Input::Offered { models, .. }) => models).last()
}

/// Like `listed`, but returns the models' numbers.
fn told(bench: &mut Fixture) -> Option<Vec<u8>> {
    let models = listed(bench)?;
    Some(models.iter().map(|advert| advert.model.0[0]).collect())
}

/// A roster with several neighbours in a mesh larger than one neighbourhood.
fn one_of_many() -> Fixture {
    let mut bench = small(1);
    come_all(&mut bench, 30..36);
    bench.wait(SOON);
    bench
}

#[test]
fn request_dials_provider_beyond_neighbours() {
    let mut bench = one_of_many();
    bench.tell(Input::Offers(vec![offer(20, &[7]), offer(30, &[8])]));
    bench.wait(SOON);
    let far = told(&mut bench);
    assert_eq!(far, Some(vec![7]), "a neighbour speaks for itself");
    bench.tell(wanted(7));
    assert_eq!(dialled(&mut bench), [20]);
    // After a failed dial, the member's models are withdrawn from the router.
    bench.tell(failed(20));
    bench.wait(SOON);
    assert_eq!(told(&mut bench), Some(Vec::new()));
}

#[test]
fn reports_whether_mesh_exceeds_neighbourhood() {
    let is_part = |mut bench: Fixture, offers| {
        bench.tell(Input::Offers(vec![offers]));
        bench.wait(SOON);
        let told = kernel::told!(
            std::mem::take(&mut bench.sent),
            Message::Router(router::Input::Offered { is_part, .. }) => is_part
        );
        told.last().unwrap_or(false)
    };
    // Every model is served by a neighbour.
    assert!(is_part(one_of_many(), offer(30, &[8])));
    assert!(!is_part(Fixture::with(&[PEER]), offer(PEER, &[8])));
}

#[test]
fn resends_offers_after_router_restart() {
    let mut bench = one_of_many();
    bench.tell(Input::Offers(vec![offer(20, &[7])]));
    bench.wait(SOON);
    bench.sent.clear();
    bench.down(Address::Router, Exit::Killed);
    bench.wait(SOON);
    assert_eq!(told(&mut bench), Some(vec![7]));
}

#[test]
fn small_mesh_ignores_offers_from_non_neighbours() {
    let mut bench = Fixture::with(&[PEER]);
    bench.tell(Input::Offers(vec![offer(20, &[7]), offer(PEER, &[8])]));
    bench.wait(SOON);
    let offers = peer_session::Input::Offers(List::truncated([model(8)]));
    // The neighbour's session receives its offers.
    assert!(bench.told(PEER).contains(&offers));
    assert_eq!(told(&mut bench), None);
    bench.sent.clear();
    let returned = Message::Session(network(), node(PEER), offers.clone());
    bench.returned(returned, ReturnReason::Busy);
    bench.wait(SOON);
    assert!(bench.told(PEER).contains(&offers), "it had no room");
}

#[test]
fn lists_model_under_all_its_names() {
    let named = |name: &str| ModelAdvert {
        name: Label::truncated(name),
        ..model(7)
    };
    let (author, mut records) = offer(20, &[7]);
    let of_model = capabilities([], ["one", "two"].map(named));
    records[0].record.value = Some(of_model.encode().unwrap());
    let mut far = one_of_many();
    far.tell(Input::Offers(vec![(author, records)]));
    far.wait(SOON);
    let models = listed(&mut far).expect("a list");
    let names: Vec<&str> = models.iter().map(|model| &*model.name).collect();
    assert_eq!(names, ["one", "two"]);
}

#[test]
fn relists_absent_member_after_update_or_timeout() {
    let mut bench = one_of_many();
    for publishes in [true, false] {
        bench.tell(Input::Offers(vec![offer(20, &[7])]));
        bench.wait(SOON);
        bench.tell(wanted(7));
        bench.tell(failed(20));
        bench.wait(SOON);
        assert_eq!(told(&mut bench), Some(Vec::new()));
        if publishes {
            bench.tell(Input::Offers(vec![offer(20, &[7])]));
            bench.wait(SOON);
        } else {
            bench.wait(Micros::from_secs(301));
        }
        assert_eq!(told(&mut bench), Some(vec![7]), "publishes: {publishes}");
    }
}

#[test]
fn restart_clears_stale_offers_in_router() {
    let mut bench = Fixture::unborn(seed(ME));
    bench.signal(Signal::Started(Incarnation { boot: 1, n: 2 }));
    bench.tell(Input::Loaded(Vec::new()));
    bench.wait(Micros::from_secs(61));
    assert_eq!(told(&mut bench), Some(Vec::new()));
}

#[test]
fn drops_offers_unconfirmed_after_gossip_store_restart() {
    let mut bench = one_of_many();
    bench.tell(Input::Offers(vec![offer(20, &[7]), offer(21, &[8])]));
    bench.down(STORE(), Exit::Killed);
    bench.tell(Input::Offers(vec![offer(21, &[8])]));
    bench.wait(Micros::from_secs(130));
    assert_eq!(told(&mut bench), Some(vec![8]));
}

#[test]
fn large_offers_do_not_crowd_out_others() {
    let mut bench = one_of_many();
    let many = |author: u8| {
        let models = (1..=64).map(|n| n + (author - 40) * 64);
        offer(author, &models.collect::<Vec<_>>())
    };
    // Three members fill most of the list, regardless of their ids.
    let crowd = (40..43).map(many);
    let all: Vec<_> = crowd
        .chain([offer(20, &[250]), offer(21, &[251])])
        .collect();
    bench.tell(Input::Offers(all));
    bench.wait(SOON);
    let listed = told(&mut bench).expect("a list");
    assert!(listed.contains(&250) && listed.contains(&251), "{listed:?}");
    // Every member's first model is listed first.
    assert!(listed[..5].contains(&250), "{listed:?}");
}

#[test]
fn ignores_records_of_model_lost_with_neighbours() {
    for released in [false, true] {
        let mut bench = one_of_many();
        bench.tell(introduced(30, [serving(30, 9, &[7])]));
        bench.tell(Input::Offers(vec![offer(20, &[7]), offer(30, &[7])]));
        bench.wait(SOON);
        bench.sent.clear();
        let why = if released {
            Ended::DeniedByPeer(Deny::Enough)
        } else {
            LOST
        };
        bench.part(30, why);
        bench.wait(SOON);
        let expected = released.then(|| vec![7]);
        assert_eq!(told(&mut bench), expected, "released: {released}");
    }
}

#[test]
fn stale_neighbour_record_does_not_hide_other_offers() {
    for withdraws_record in [false, true] {
        let mut bench = one_of_many();
        bench.tell(introduced(30, [serving(30, 9, &[7])]));
        bench.tell(Input::Offers(vec![offer(20, &[7]), offer(30, &[7])]));
        bench.wait(SOON);
        assert_eq!(told(&mut bench).unwrap_or_default(), [0; 0]);
        bench.tell(introduced(30, [serving(30, 10, &[])]));
        if withdraws_record {
            bench.tell(Input::Offers(vec![offer(30, &[])]));
        }
        bench.wait(SOON);
        assert_eq!(told(&mut bench), Some(vec![7]), "{withdraws_record}");
    }
}
