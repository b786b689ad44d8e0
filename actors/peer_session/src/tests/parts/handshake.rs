use super::ms;
use crate::handshake::{Admission, Greeting, Handshake, HelloBudget, Phase};
use crate::tests::{WALL, credential};
use messages::peer_session::Verdict;
use messages::wire::{Deny, Hello};
use messages::{Micros, Now};

const NOW: Now = Now {
    mono: ms(0),
    wall: WALL,
};
const ADMIT: Verdict = Verdict::Admit { until: None };

const fn hello(flags: u64) -> Hello {
    Hello {
        version: messages::wire::VERSION,
        flags,
        boot: 1,
    }
}

/// A handshake that is waiting for the roster's verdict.
fn asked() -> Handshake {
    let mut handshake = Handshake::default();
    handshake.greet(ms(0), 1);
    handshake.on_hello(ms(0), hello(0));
    assert!(handshake.on_proof(credential("peer").into()));
    assert_eq!(handshake.ask_first(ms(0)), Some(credential("peer").into()));
    handshake
}

fn active() -> Handshake {
    let mut handshake = asked();
    assert_eq!(
        handshake.on_verdict(NOW, ADMIT),
        Some(Admission::Granted(None))
    );
    assert_eq!(handshake.phase(), Phase::Admitting);
    assert!(handshake.on_admit());
    assert_eq!(handshake.phase(), Phase::Active);
    handshake
}

#[test]
fn ignores_everything_before_peer_hello() {
    let mut handshake = Handshake::default();
    assert_eq!(handshake.greet(ms(0), 1).flags & Hello::ANSWER, 0);
    assert!(!handshake.on_proof(credential("peer").into()));
    assert!(!handshake.on_admit() && !handshake.take_proof_due());
    assert_eq!(handshake.on_verdict(NOW, ADMIT), None);
    assert_eq!(handshake.phase(), Phase::Greeting);
    assert_eq!(handshake.greet_at(), Some(ms(500)));
}

#[test]
fn greeting_resets_but_repeated_answer_only_clears_admit() {
    let mut handshake = active();
    assert!(handshake.take_proof_due() && !handshake.take_proof_due());
    assert_eq!(
        handshake.on_hello(ms(1), hello(Hello::ANSWER)),
        Greeting::Repeated
    );
    assert_eq!(handshake.phase(), Phase::Admitting);
    let begins = Greeting::Begins { needs_answer: true };
    assert_eq!(handshake.on_hello(ms(2), hello(0)), begins);
    assert_eq!(handshake.phase(), Phase::Judging);
    assert!(handshake.take_proof_due());
    assert_eq!(handshake.on_verdict(NOW, ADMIT), None, "a late verdict");
}

#[test]
fn rejects_different_proof_after_admission() {
    let mut handshake = active();
    assert!(handshake.on_proof(credential("peer").into()));
    assert!(!handshake.on_proof(credential("other").into()));
    assert_eq!(handshake.ask(ms(0)), Some(credential("peer").into()));
}

#[test]
fn retries_roster_until_verdict() {
    let mut handshake = asked();
    assert_eq!(handshake.ask_first(ms(0)), None);
    assert_eq!(handshake.ask_at(), Some(ms(1_000)));
    assert_eq!(handshake.on_verdict(NOW, Verdict::Unknown), None);
    assert_eq!(handshake.ask_at(), Some(ms(200)));
    let expired = handshake.on_verdict(NOW, Verdict::Admit { until: Some(WALL) });
    assert_eq!(expired, Some(Admission::Refused(Deny::Expired)));
}

#[test]
fn unsolicited_verdict_does_not_renew_admission() {
    let (mut handshake, until) = (active(), Some(WALL + Micros(1)));
    assert_eq!(handshake.on_verdict(NOW, Verdict::Admit { until }), None);
    handshake.ask(ms(0));
    let renewed = handshake.on_verdict(NOW, Verdict::Admit { until });
    assert_eq!(renewed, Some(Admission::Renewed(until)));
    assert_eq!(handshake.ask_at(), None);
}

#[test]
fn allows_sixteen_hellos_per_ten_seconds() {
    let mut budget = HelloBudget::default();
    assert!((0..16).all(|_| budget.allow(ms(0))));
    assert!(!budget.allow(ms(10_000)));
    assert!(budget.allow(ms(10_001)));
}
