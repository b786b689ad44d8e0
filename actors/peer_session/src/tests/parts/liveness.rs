use super::ms;
use crate::liveness::{Liveness, Tick};
use messages::{Now, Wall};

const fn alive(warn: bool, ping: bool) -> Tick {
    Tick::Alive { warn, ping }
}

#[test]
fn silent_peer_is_stale_at_2500_ms_and_lost_15_s_later() {
    let mut live = Liveness::default();
    live.begin(ms(0));
    assert_eq!(live.ping(ms(0), false), 1);
    assert_eq!(live.on_deadline(ms(999)), alive(false, false));
    assert_eq!(live.on_deadline(ms(2_499)), alive(false, true));
    assert!(live.is_fresh());
    live.refresh(ms(2_500));
    assert!(!live.is_fresh());
    assert_eq!(live.on_deadline(ms(17_499)), alive(false, true));
    assert_eq!(live.on_deadline(ms(17_500)), Tick::Lost);
}

#[test]
fn warns_once_after_450_ms_of_silence() {
    let mut live = Liveness::default();
    live.ping_fast(ms(0));
    live.ping(ms(0), true);
    assert_eq!(live.on_deadline(ms(449)), alive(false, true));
    assert_eq!(live.on_deadline(ms(450)), alive(true, true));
    assert_eq!(live.on_deadline(ms(451)), alive(false, true));
    assert!(live.has_warned());
    live.heard(ms(452));
    assert!(!live.has_warned());
}

#[test]
fn probe_requires_matching_pong() {
    for (answer, expected) in [(1, Tick::Lost), (2, alive(false, true))] {
        let mut live = Liveness::default();
        assert_eq!((live.ping(ms(0), false), live.probe(ms(0), false)), (1, 2));
        live.pong(ms(1), answer);
        assert_eq!(live.on_deadline(ms(2_000)), expected);
    }
}

#[test]
fn treats_five_second_wall_clock_jump_as_sleep() {
    let mut live = Liveness::default();
    let slept = [60_000, 64_999, 69_999, 0].map(|millis| {
        let (mono, wall) = (ms(0), Wall(millis * 1_000));
        live.has_slept(Now { mono, wall })
    });
    assert_eq!(slept, [false, false, true, false]);
}

#[test]
fn only_later_ping_confirms_record_receipt() {
    let mut live = Liveness::default();
    assert_eq!(live.ping(ms(0), false), 1);
    live.await_receipt();
    assert!(!live.is_receipt_ping_due());
    live.pong(ms(1), 1);
    assert!(live.is_receipt_ping_due() && !live.is_introduced());
    assert_eq!(live.ping(ms(1), false), 2);
    assert!(!live.is_receipt_ping_due());
    live.pong(ms(2), 2);
    live.await_receipt();
    assert!(live.is_introduced() && !live.is_receipt_ping_due());
}
