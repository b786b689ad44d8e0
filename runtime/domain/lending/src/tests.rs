use crate::ledger::{ACCOUNTS_MAX, DAYS_MAX, ROWS_MAX};
use crate::{Account, Day, Demand, Denial, Key, Ledger, Lending, Limit, Row, Rules, Tab};
use messages::{Counted, DailyLimit, Digest, ModelId, Name, NodeId, Options, Prompt, Wall};
use std::collections::BTreeMap;

const MODEL: ModelId = ModelId([1; 32]);
const LAPTOP: NodeId = NodeId([2; 32]);

/// An hour of the tenth day.
const fn at(hour: u64) -> Wall {
    Wall((10 * 24 + hour) * 3_600_000_000)
}

fn person(name: &str) -> Account {
    Account::Person(Name::new(name))
}

fn limited(requests_per_day: Option<u64>, tokens_per_day: Option<u64>) -> Lending {
    let mut lending = Lending::default();
    lending.rules.everybody = Limit {
        requests_per_day,
        tokens_per_day,
    };
    lending
}

/// A whole request of seven tokens.
fn ask(lending: &mut Lending, now: Wall, account: &Account) -> Result<(), DailyLimit> {
    let mut tab = lending.open(now, account)?;
    lending.accept(&mut tab, MODEL, LAPTOP);
    lending.spend(now, &tab, 3, 4);
    lending.close(&tab);
    Ok(())
}

#[test]
fn a_limit_holds_for_each_person_until_the_next_day_and_not_for_the_owner() {
    let mut lending = limited(Some(2), None);
    (lending.rules.persons).insert(Name::new("ben"), Limit::default());
    for account in [person("carla"), person("dora")] {
        ask(&mut lending, at(1), &account).unwrap();
        ask(&mut lending, at(2), &account).unwrap();
        let reached = DailyLimit {
            who: account.name(),
            counted: Counted::Requests,
            most: 2,
            retry_after_secs: 3_600,
        };
        assert_eq!(ask(&mut lending, at(23), &account), Err(reached));
    }
    for account in [person("ben"), Account::Owner] {
        assert!((0..5).all(|_| ask(&mut lending, at(23), &account).is_ok()));
    }
    assert!(ask(&mut lending, at(24), &person("carla")).is_ok());
    let days = lending.ledger.take_changed().into_iter();
    let days: Vec<_> = days.map(|(day, rows)| (day, rows.len())).collect();
    assert_eq!(days, [(Day(10), 4), (Day(11), 1)]);
    assert_eq!(lending.ledger.take_changed(), []);
}

#[test]
fn requests_that_come_together_pass_no_limit_and_one_that_nobody_took_is_free() {
    let (mut lending, carla) = (limited(Some(1), None), person("carla"));
    let first = lending.open(at(1), &carla).unwrap();
    assert!(lending.open(at(1), &carla).is_err());
    lending.close(&first);
    assert!(ask(&mut lending, at(1), &carla).is_ok());
}

#[test]
fn tokens_count_after_a_restart_and_when_the_clock_is_set_back() {
    let (mut lending, carla) = (limited(None, Some(14)), person("carla"));
    ask(&mut lending, at(25), &carla).unwrap();
    let (day, rows) = lending.ledger.take_changed().remove(0);
    lending.ledger = Ledger::restore(day, rows);
    ask(&mut lending, at(25), &carla).unwrap();
    for now in [at(25), at(20)] {
        let reached = ask(&mut lending, now, &carla).unwrap_err();
        assert_eq!((reached.counted, reached.most), (Counted::Tokens, 14));
    }
    assert!(ask(&mut lending, Wall(1), &carla).is_ok());
}

#[test]
fn made_up_persons_share_one_limit_and_take_bounded_room() {
    let mut lending = limited(Some(1), None);
    let mut asks = |number: &usize| ask(&mut lending, at(1), &person(&number.to_string())).is_ok();
    let served = (0..10 * ACCOUNTS_MAX).filter(&mut asks).count();
    assert_eq!(served, ACCOUNTS_MAX + 1);
    let (_, rows) = lending.ledger.take_changed().remove(0);
    assert_eq!(rows.iter().filter(|row| row.of.is_some()).count(), ROWS_MAX);
    let requests = rows.iter().map(|row| row.used.requests);
    assert_eq!(requests.sum::<u64>(), served as u64);
}

#[test]
fn what_is_used_is_known_by_the_hour_also_after_a_restart() {
    let at = |hour: u64| messages::Wall((86_400 + hour * 3_600 + 59) * 1_000_000);
    let mut lending = Lending::default();
    let mut tab = lending.open(at(2), &Account::Owner).unwrap();
    lending.accept(
        &mut tab,
        messages::ModelId([1; 32]),
        messages::NodeId([2; 32]),
    );
    lending.spend(at(2), &tab, 5, 1);
    let (day, rows) = lending.ledger.take_changed().remove(0);
    lending.ledger = crate::Ledger::restore(day, rows);
    lending.spend(at(23), &tab, 0, 7);
    let hours = lending
        .ledger
        .take_changed()
        .remove(0)
        .1
        .remove(0)
        .hours
        .into_iter();
    let hours: Vec<_> = hours
        .map(|(hour, used)| (hour, used.requests, used.tokens()))
        .collect();
    assert_eq!(hours, [(2, 1, 6), (23, 0, 7)]);
}

fn admit(lending: &mut Lending, now: Wall, account: &Account, tokens: u64) -> Result<Tab, Denial> {
    let answer = tokens;
    lending.admit(
        now,
        account,
        Demand {
            tokens,
            answer,
            sound: 0,
        },
    )
}

fn check(lending: &mut Lending, now: Wall, account: &Account) -> Result<(), Denial> {
    admit(lending, now, account, 0).map(|tab| lending.close(&tab))
}

fn key() -> Key {
    Key {
        digest: Digest([7; 32]),
        limit: Limit::default(),
    }
}

#[test]
fn running_requests_reserve_tokens_and_return_what_they_do_not_use() {
    let (mut lending, carla) = (limited(None, Some(100)), person("carla"));
    let mut first = admit(&mut lending, at(1), &carla, 60).unwrap();
    let second = admit(&mut lending, at(1), &carla, 60).unwrap();
    let third = admit(&mut lending, at(1), &carla, 1);
    assert_eq!(third.unwrap_err(), Denial::Reserved);
    assert!(admit(&mut lending, at(1), &person("ben"), 60).is_ok());
    lending.accept(&mut first, MODEL, LAPTOP);
    lending.spend(at(1), &first, 5, 5);
    assert!(admit(&mut lending, at(1), &carla, 1).is_err());
    lending.close(&first);
    assert_eq!(lending.recheck(at(1), &second), Ok(()));
    assert!(admit(&mut lending, at(1), &carla, 1).is_ok());
}

#[test]
fn a_waiting_request_is_checked_again_and_a_running_one_is_never_cut() {
    let (mut lending, carla) = (limited(None, None), person("carla"));
    let [mut running, waiting] = [(); 2].map(|()| admit(&mut lending, at(1), &carla, 200).unwrap());
    lending.accept(&mut running, MODEL, LAPTOP);
    lending.rules.everybody.tokens_per_day = Some(100);
    assert_eq!(lending.recheck(at(1), &waiting), Err(Denial::Reserved));
    lending.spend(at(1), &running, 10, 90);
    let verdict = lending.recheck(at(1), &waiting);
    assert!(matches!(verdict, Err(Denial::Limit(_))), "{verdict:?}");
    lending.rules.is_paused = true;
    assert_eq!(lending.recheck(at(1), &waiting), Err(Denial::Paused));
    assert_eq!(lending.recheck(at(1), &running), Ok(()));
}

#[test]
fn a_demand_is_bounded_by_max_tokens_or_else_by_the_context() {
    let prompt = Prompt::Raw("0123456789".into());
    let demand = |max, context| Demand::of(&prompt, &Options::default(), max, context).tokens;
    assert_eq!(demand(Some(20), Some(4_096)), 38);
    assert_eq!(demand(None, Some(4_096)), 4_096);
    assert_eq!(demand(Some(u32::MAX), None), 131_072);
}

#[test]
fn guests_and_unnamed_members_have_the_default_limit_or_their_own() {
    for (account, name) in [(Account::Guests, "guests"), (person(""), "unnamed")] {
        let mut lending = limited(Some(1), None);
        ask(&mut lending, at(1), &account).unwrap();
        assert!(ask(&mut lending, at(1), &account).is_err());
        (lending.rules.persons).insert(Name::new(name), Limit::default());
        assert_eq!(check(&mut lending, at(1), &account), Ok(()));
        lending.rules.is_paused = true;
        assert_eq!(check(&mut lending, at(1), &account), Err(Denial::Paused));
    }
}

#[test]
fn a_pause_spares_the_owners_keys_and_a_revoked_key_gets_nothing() {
    let (mut lending, editor) = (Lending::default(), Account::Key(Name::new("editor")));
    lending.rules.is_paused = true;
    lending.rules.keys.insert(Name::new("editor"), key());
    let waiting = admit(&mut lending, at(1), &editor, 1).unwrap();
    lending.rules.keys.clear();
    assert_eq!(lending.recheck(at(1), &waiting), Err(Denial::KeyRevoked));
}

/// Loads and writes days as a node does.
fn sync(lending: &mut Lending, now: Wall, disk: &mut BTreeMap<Day, Vec<Row>>) {
    for day in lending.ledger.days_to_load(now) {
        let rows = disk.get(&day).cloned().unwrap_or_default();
        lending.ledger.load(day, rows);
    }
    disk.extend(lending.ledger.take_changed());
}

#[test]
fn a_clock_that_jumps_back_and_forth_resets_no_limit_and_overwrites_no_usage() {
    let (mut lending, carla) = (limited(Some(1), None), person("carla"));
    let mut disk = BTreeMap::new();
    lending.ledger = Ledger::with_storage();
    // More days than stay in memory.
    let days = || (0..3 * DAYS_MAX as u64).map(|n| at(n * 5 * 24));
    for now in days() {
        sync(&mut lending, now, &mut disk);
        ask(&mut lending, now, &carla).unwrap();
    }
    for now in days() {
        assert!(admit(&mut lending, now, &carla, 1).is_err());
        ask(&mut lending, now, &Account::Owner).unwrap();
        disk.extend(lending.ledger.take_changed());
        sync(&mut lending, now, &mut disk);
        let verdict = check(&mut lending, now, &carla);
        assert!(matches!(verdict, Err(Denial::Limit(_))), "{verdict:?}");
    }
    let requests = |rows: &Vec<Row>| rows.iter().map(|row| row.used.requests).sum::<u64>();
    let all = Vec::from_iter(disk.values().map(requests));
    assert_eq!(all, [2; 3 * DAYS_MAX]);
}

#[test]
fn nobody_waits_for_the_disk_at_midnight() {
    let mut lending = limited(Some(1), None);
    lending.ledger = Ledger::with_storage();
    sync(&mut lending, at(23), &mut BTreeMap::new());
    assert!(admit(&mut lending, at(24), &person("carla"), 1).is_ok());
}

#[test]
fn changes_turn_any_rules_into_any_others() {
    let limit = |most| limited(Some(most), None).rules.everybody;
    let full = Rules {
        is_paused: true,
        when_idle: true,
        everybody: limit(1),
        persons: [(Name::new("ben"), limit(2))].into(),
        keys: [(Name::new("editor"), key())].into(),
        memory: Some(5),
        at_once: Some(2),
        wake: true,
        local_search: Some(false),
        proxy_keys: Some(true),
        key_kinds: [(Name::new("editor"), crate::KeyKind::Personal)].into(),
        entry: Some(messages::NetworkId([1; 32])),
        invitees: [(Name::new("ben"), Default::default())].into(),
    };
    let other = Rules {
        persons: [(Name::new("ben"), limit(3))].into(),
        ..full.clone()
    };
    let all = [Rules::default(), full, other];
    for before in &all {
        for after in &all {
            let (mut rules, changes) = (before.clone(), after.changes_since(before));
            assert_eq!(changes.is_empty(), before == after);
            changes.into_iter().for_each(|change| rules.apply(change));
            assert_eq!(rules, *after);
        }
    }
}

#[test]
fn a_request_that_waited_is_not_refused_for_a_later_one_that_began_first() {
    let (mut lending, carla) = (limited(None, Some(100)), person("carla"));
    let small = admit(&mut lending, at(1), &carla, 10).unwrap();
    let mut large = admit(&mut lending, at(1), &carla, 4_096).unwrap();
    lending.accept(&mut large, MODEL, LAPTOP);
    assert_eq!(lending.recheck(at(1), &small), Ok(()));
}
