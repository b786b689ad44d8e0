//! Signing and publishing this node's own record.

use super::*;

/// This node's records that were sent to a peer.
fn own(bench: &Fixture, peer: u8) -> Vec<SignedRecord> {
    let entries = bench.frames_to(peer).into_iter().flatten();
    let mut records: Vec<SignedRecord> = entries.map(|entry| entry.record).collect();
    records.retain(|signed| signed.record.author == node(ME));
    records
}

/// A record value listing this many models.
pub(super) fn own_value(models: u8) -> Input {
    let value = capabilities(addrs(ME), (0..models).map(model)).encode();
    Input::Own(value.unwrap())
}

fn models(signed: &SignedRecord) -> usize {
    let value = signed.record.value.as_deref().unwrap();
    Capabilities::decode(value).unwrap().llms.len()
}

/// A roster that has sent its first record to an active peer.
fn published() -> (Fixture, SignedRecord) {
    let mut bench = Fixture::with(&[PEER]);
    bench.tell(own_value(1));
    bench.commit(true);
    let record = own(&bench, PEER).pop().unwrap();
    (bench, record)
}

#[test]
fn signs_valid_record_once_per_value() {
    let (mut bench, record) = published();
    let mut entry = advert(ME, 1);
    entry.record = record.clone();
    assert_eq!(fault(&entry), None);
    assert_eq!(models(&record), 1);
    assert_eq!(bench.tell(own_value(1)), []);
}

#[test]
fn withholds_record_until_durable() {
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
fn coalesces_changes_during_write() {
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
fn restart_reuses_unchanged_record_and_stamp() {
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
    // A change made before the load gets a later stamp, even though the clock went backwards.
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
fn forwards_model_and_load_changes_immediately() {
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
fn resends_serves_after_full_mailbox() {
    let (mut bench, _) = published();
    bench.tell(Input::Serves(Vec::new(), Accepting::Busy));
    let serves = bench.told(PEER).pop().unwrap();
    let serves = Message::Session(network(), node(PEER), serves);
    bench.returned(serves, ReturnReason::Busy);
    let steps = bench.wait(Micros::from_secs(1));
    assert!(steps.contains(&TellServes), "{steps:?}");
}
