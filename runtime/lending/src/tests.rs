use crate::ledger::{ACCOUNTS_MAX, ROWS_MAX};
use crate::{Account, Day, Ledger, Lending, Limit};
use messages::{Counted, DailyLimit, ModelId, Name, NodeId, Wall};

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
