//! This node's own record: when it is signed, and who sees it.

use super::*;

/// This node's own records that a peer was shown.
fn own(bench: &Fixture, peer: u8) -> Vec<SignedRecord> {
    let entries = bench.frames_to(peer).into_iter().flatten();
    let mut records: Vec<SignedRecord> = entries.map(|entry| entry.record).collect();
    records.retain(|signed| signed.record.author == node(ME));
    records
}

/// The value of the record, with this many models.
pub(super) fn own_value(models: u8) -> Input {
    let value = capabilities(addrs(ME), (0..models).map(model)).encode();
    Input::Own(value.unwrap())
}

fn models(signed: &SignedRecord) -> usize {
    let value = signed.record.value.as_deref().unwrap();
    Capabilities::decode(value).unwrap().llms.len()
}

/// A roster with an active peer, whose first record is out.
fn published() -> (Fixture, SignedRecord) {
    let mut bench = Fixture::with(&[PEER]);
    bench.tell(own_value(1));
    bench.commit(true);
    let record = own(&bench, PEER).pop().unwrap();
    (bench, record)
}

#[test]
fn the_record_verifies_holds_what_it_was_given_and_is_signed_once() {
    let (mut bench, record) = published();
    let mut entry = advert(ME, 1);
    entry.record = record.clone();
    assert_eq!(fault(&entry), None);
    assert_eq!(models(&record), 1);
    assert_eq!(bench.tell(own_value(1)), []);
}

#[test]
fn nobody_sees_a_record_before_it_is_durable() {
    let mut bench = Fixture::with(&[PEER]);
    assert_eq!(bench.tell(own_value(1)), [Write]);
    bench.tell(active(PEER));
    assert_eq!(own(&bench, PEER), []);
    bench.commit(false);
    assert_eq!(own(&bench, PEER), []);
    bench.wait(Micros::from_secs(6));
    bench.commit(true);
    assert_eq!(own(&bench, PEER).len(), 1);
}

#[test]
fn a_change_during_a_write_is_the_next_record() {
    let (mut bench, first) = published();
    assert_eq!(bench.tell(own_value(2)), [Write]);
    assert_eq!(bench.tell(own_value(3)), []);
    assert_eq!(bench.tell(own_value(4)), []);
    bench.commit(true);
    bench.commit(true);
    let records = own(&bench, PEER);
    assert_eq!(models(&records[0]), 4);
    assert!(records[0].record.stamp > first.record.stamp);
}

#[test]
fn a_new_incarnation_keeps_the_record_that_still_holds_and_its_stamp() {
    let (_, record) = published();
    let stored = (Some(record.clone()), credential(ME), true);
    let key = row_key(store::Table::Members, &node(ME).0);
    let row = (key, postcard::to_stdvec(&stored).unwrap().into());
    let mut next = Fixture::loading(seed(ME));
    next.tell(Input::Loaded(vec![row.clone()]));
    next.activate(PEER);
    assert_eq!(own(&next, PEER), [], "not before it is known to hold");
    next.tell(own_value(1));
    assert_eq!(own(&next, PEER), std::slice::from_ref(&record));
    // What changed meanwhile gets a later stamp, though the clock went back. The change came before
    // the rows.
    let mut changed = Fixture::loading(seed(ME));
    changed.on.now.wall = Wall(5);
    assert_eq!(changed.tell(own_value(9)), []);
    changed.tell(Input::Loaded(vec![row]));
    changed.commit(true);
    changed.activate(PEER);
    let records = own(&changed, PEER);
    assert_eq!(records[0].record.stamp, Stamp(record.record.stamp.0 + 1));
}

#[test]
fn sessions_are_told_at_once_what_is_served_and_to_whom() {
    let (mut bench, _) = published();
    bench.sent.clear();
    let served = vec![(ModelId([1; 32]), DEVICE)];
    let serves = Input::Serves(served.clone(), Accepting::Limited);
    let bound = Input::Bound(addrs(ME));
    for (input, did) in [
        (serves, [TellServes]),
        (load(3), [TellLoad]),
        (bound, [TellPublisher]),
    ] {
        assert_eq!(bench.tell(input.clone()), did);
        assert_eq!(bench.tell(input), [], "it is not new");
    }
    let Input::Load(load) = load(3) else { panic!() };
    let serves = peer_session::Input::Serves(served, Accepting::Limited);
    assert_eq!(bench.told(PEER), [serves, peer_session::Input::Load(load)]);
}

#[test]
fn a_session_without_room_is_told_later_whom_its_owner_lets_in() {
    let (mut bench, _) = published();
    bench.tell(Input::Serves(Vec::new(), Accepting::Busy));
    let serves = bench.told(PEER).pop().unwrap();
    let serves = Message::Session(network(), node(PEER), serves);
    bench.returned(serves, ReturnReason::Busy);
    let steps = bench.wait(Micros::from_secs(1));
    assert!(steps.contains(&TellServes), "{steps:?}");
}
