//! Tests how people share the places of `at-once`.

use super::*;

fn admission(number: u64, person: &str) -> Admit {
    Admit {
        network: Some(NETWORK),
        member: None,
        work: job(number),
        account: Account::Person(person.into()),
        model: Some(MODEL),
        demand: Demand::default(),
        may_wait: false,
        is_background: false,
        answer: None,
    }
}

fn admits(it: &mut Fixture, admit: Admit) -> bool {
    verdicts(&it.tell(Input::Admit(admit.into())))[0].1.is_ok()
}

/// Ben holds both places, and he and Carla have been turned away.
fn contended() -> Fixture {
    let mut it = Fixture::on(Disk::default());
    it.change(Change::AtOnce(Some(2)));
    let all = [
        (1, "ben"),
        (2, "ben"),
        (3, "ben"),
        (4, "carla"),
        (9, "carla"),
    ];
    let all = all.map(|(number, person)| admits(&mut it, admission(number, person)));
    assert_eq!(all, [true, true, false, false, false]);
    it.tell(Input::Close(job(1)));
    it
}

#[test]
fn keeps_the_next_place_for_the_person_who_has_none() {
    let mut it = contended();
    assert!(!admits(&mut it, admission(5, "ben")));
    assert!(admits(&mut it, admission(6, "carla")));
}

#[test]
fn releases_the_place_if_that_person_does_not_retry() {
    let mut it = contended();
    it.wait(Micros::from_secs(3));
    assert!(admits(&mut it, admission(5, "ben")));
}

#[test]
fn background_jobs_keep_out_only_each_other() {
    let mut it = Fixture::on(Disk::default());
    it.change(Change::AtOnce(Some(1)));
    let background = |number| Admit {
        is_background: true,
        ..admission(number, "ben")
    };
    let all = [background(1), background(2), admission(3, "carla")];
    assert_eq!(all.map(|admit| admits(&mut it, admit)), [true, false, true]);
}
