use super::*;
use messages::Wall;

const NETWORK: NetworkId = NetworkId([1; 32]);
const ME: NodeId = NodeId([2; 32]);
const OWNER: NodeId = NodeId([3; 32]);
const MEMBER: NodeId = NodeId([4; 32]);
const TODAY: Day = Day(100);

fn requests(requests: u64) -> Used {
    Used {
        requests,
        ..Used::default()
    }
}

fn limit(person: Option<&str>, chosen: u64, most: Option<u64>) -> Fact {
    let limit = most.map(|most| Limit {
        requests_per_day: Some(most),
        tokens_per_day: None,
    });
    let chosen = Wall(chosen);
    limit_fact(
        person.map(Name::new).as_ref(),
        &SharedLimit {
            chosen,
            limit,
            ..SharedLimit::default()
        },
    )
}

fn usage(person: &str, day: Day, count: u64) -> Fact {
    let used = requests(count);
    let usage = SharedUsage {
        day,
        used,
        ..SharedUsage::default()
    };
    fact(Kind::USAGE, person, usage.encode().ok())
}

fn hear(all: &mut NetworkWide, records: impl IntoIterator<Item = (NodeId, Fact)>) {
    let value = |(author, fact): (NodeId, Fact)| ((fact.kind, author, fact.id), fact.value);
    let records = Records {
        network: NETWORK,
        me: ME,
        is_all: false,
        values: records.into_iter().map(value).collect(),
    };
    all.take_records(TODAY, records);
}

fn owned_by(owners: &[NodeId]) -> NetworkWide {
    let mut all = NetworkWide::default();
    all.set_owners(NETWORK, owners.iter().copied().collect());
    all
}

/// The limit on a person's requests, and their number.
fn allowance(all: &NetworkWide, person: &str) -> (Option<u64>, u64) {
    let (limit, used) = all.allowance(NETWORK, &person.into(), TODAY);
    (limit.requests_per_day, used.requests)
}

#[test]
fn the_latest_limit_of_an_owner_applies_and_no_members() {
    let mut all = owned_by(&[ME, OWNER]);
    hear(&mut all, [(OWNER, limit(None, 1, Some(9)))]);
    hear(&mut all, [(ME, limit(Some("ben"), 2, Some(3)))]);
    hear(&mut all, [(MEMBER, limit(Some("ben"), 9, Some(1_000)))]);
    assert_eq!(allowance(&all, "ben"), (Some(3), 0));
    assert_eq!(allowance(&all, "carla"), (Some(9), 0));
    hear(&mut all, [(OWNER, limit(Some("ben"), 3, None))]);
    assert_eq!(allowance(&all, "ben"), (Some(9), 0));
    let repeated = vec![limit(None, 1, Some(9)), limit(Some("ben"), 3, None)];
    assert_eq!(all.take_facts(TODAY), [(NETWORK, repeated)]);
    let elsewhere = all.allowance(NetworkId([9; 32]), &"ben".into(), TODAY);
    assert_eq!(elsewhere, Default::default());
}

#[test]
fn todays_counts_add_up_and_only_those_of_limited_people_are_published() {
    let mut all = owned_by(&[OWNER]);
    for person in ["ben", "carla"] {
        all.count(NETWORK, person.into(), TODAY, requests(2));
    }
    assert!(!all.is_changed());
    hear(&mut all, [(OWNER, limit(Some("ben"), 1, Some(9)))]);
    hear(&mut all, [(OWNER, usage("ben", TODAY, 3))]);
    hear(&mut all, [(MEMBER, usage("ben", Day(99), 50))]);
    hear(&mut all, [(MEMBER, usage("Ben", TODAY, 50))]);
    assert_eq!(allowance(&all, "ben"), (Some(9), 5));
    let own = usage("ben", TODAY, 2);
    assert_eq!(all.take_facts(TODAY), [(NETWORK, vec![own.clone()])]);
    hear(&mut all, [(ME, own)]);
    assert_eq!(allowance(&all, "ben"), (Some(9), 5));
    all.touch(NETWORK);
    let withdrawn = vec![fact(Kind::USAGE, "ben", None)];
    assert_eq!(all.take_facts(Day(101)), [(NETWORK, withdrawn)]);
}

#[test]
fn a_restart_continues_from_the_published_count_before_the_owners_are_known() {
    let mut all = NetworkWide::default();
    all.count(NETWORK, "ben".into(), TODAY, requests(1));
    let stored = [
        (OWNER, limit(None, 1, Some(9))),
        (ME, usage("ben", TODAY, 4)),
    ];
    hear(&mut all, stored);
    let own = vec![usage("ben", TODAY, 5)];
    assert_eq!(all.take_facts(TODAY), [(NETWORK, own)]);
}

#[test]
fn made_up_names_share_one_count() {
    let mut all = owned_by(&[OWNER]);
    hear(&mut all, [(OWNER, limit(None, 1, Some(9)))]);
    for n in 0..PERSONS_MAX + 5 {
        all.count(NETWORK, Name::new(&format!("p{n}")), TODAY, requests(1));
    }
    assert_eq!(allowance(&all, "another"), (Some(9), 5));
    assert_eq!(all.take_facts(TODAY)[0].1.len(), PERSONS_MAX + 1);
}

fn key(is_valid: bool) -> Fact {
    key_fact(&"ci".into(), is_valid.then(SharedKey::default))
}

fn entry_of(owners: &[NodeId]) -> NetworkWide {
    let mut all = owned_by(owners);
    all.set_key_issuers(NETWORK, owners.iter().copied().collect());
    all.set_entry(Some(NETWORK));
    all
}

#[test]
fn only_owners_create_and_revoke_keys_and_only_entries_accept_them() {
    let mut all = entry_of(&[OWNER]);
    hear(&mut all, [(MEMBER, key(true))]);
    assert_eq!(all.keys().count(), 0);
    hear(&mut all, [(OWNER, key(true)), (MEMBER, key(false))]);
    assert_eq!(all.keys().count(), 1);
    all.set_entry(None);
    assert_eq!(all.keys().count(), 0);
}

#[test]
fn revocation_outlasts_the_owner_who_made_it() {
    let mut all = entry_of(&[OWNER, MEMBER]);
    hear(&mut all, [(MEMBER, key(false)), (OWNER, key(true))]);
    assert_eq!(all.keys().count(), 0);
    assert_eq!(all.take_facts(TODAY), [(NETWORK, vec![key(false)])]);
    hear(
        &mut all,
        [(ME, key(false)), (MEMBER, fact(Kind::KEY, "*ci", None))],
    );
    assert_eq!((all.keys().count(), all.take_facts(TODAY)), (0, Vec::new()));
}

#[test]
fn renewal_by_a_restored_owner_does_not_revive_a_key() {
    let mut all = entry_of(&[ME]);
    hear(&mut all, [(ME, key(false)), (ME, key(true))]);
    assert_eq!(all.keys().count(), 0);
    let deletion = fact(Kind::KEY, "ci", None);
    assert_eq!(all.take_facts(TODAY), [(NETWORK, vec![deletion])]);
}

#[test]
fn person_named_after_a_key_does_not_share_its_limit() {
    let mut all = entry_of(&[OWNER]);
    hear(&mut all, [(OWNER, key(true))]);
    let names = [Account::Key, Account::Person].map(|it| all.name_in(NETWORK, &it("ci".into())));
    assert_eq!(names, ["ci", Account::UNNAMED].map(Name::new));
}
