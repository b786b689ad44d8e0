//! Interaction with other actors: gossip forwarding, restarts, returned messages and random inputs.

use super::*;
use gossip_store::Input as Records;
use messages::wire::RootDigests;

fn root_digests(n: u8) -> Box<Gossip> {
    let (public, opt_in) = (Digest([n; 32]), None);
    Box::new(Gossip::RootDigests(RootDigests { public, opt_in }))
}

#[test]
fn notifies_gossip_store_once_after_roster() {
    let mut bench = Fixture::in_phase(Phase::Admitting);
    bench.tell(Input::Load(load(1)));
    let up = bench.hear(ControlFrame::Admit(()));
    assert_eq!(
        up,
        [
            RosterActive,
            StoreActive,
            SendLoad,
            SendPing,
            RouterPeer(Fresh)
        ]
    );
    assert_eq!(bench.hear(ControlFrame::Admit(())), []);
}

#[test]
fn forwards_gossip_unchanged_in_both_directions() {
    let mut bench = Fixture::in_phase(Phase::Active);
    for n in 0..3 {
        bench.hear(ControlFrame::Gossip(root_digests(n)));
        assert_eq!(bench.to_store(), [Records::Heard(PEER, root_digests(n))]);
        bench.tell(Input::Gossip(root_digests(n)));
        let sent = send(ControlFrame::Gossip(root_digests(n)));
        assert_eq!(bench.did, [Effect::Tell(sent)]);
    }
    assert_eq!(bench.on.actor.dropped, 0);
}

#[test]
fn drops_gossip_from_secondary_link() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let other = LinkId(11);
    bench.tell(link_up(other, false));
    bench.tell(on(other, ControlFrame::Gossip(root_digests(1))));
    assert_eq!((bench.to_store(), bench.on.actor.dropped), (vec![], 1));
}

#[test]
fn admission_survives_roster_restart() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let roster = Address::Roster(NETWORK);
    assert_eq!(
        bench.down(roster, Exit::Killed),
        [Watch, RosterJudge, RosterActive]
    );
    for _ in 0..4 {
        assert_eq!(bench.tell(Input::Verdict(Verdict::Unknown)), []);
        assert_eq!(bench.steps(Micros::from_millis(200)), [[RosterJudge]]);
    }
    assert_eq!(bench.on.actor.phase(), Phase::Active);
    assert_eq!(bench.tell(ADMIT), []);
    assert_eq!(bench.steps(Micros::from_millis(150)).len(), 0);
}

#[test]
fn ends_session_if_restarted_roster_cannot_get_proof() {
    let greet = |bench: &mut Fixture| bench.tell(Input::Credential(credential("new").into()));
    let crash = |bench: &mut Fixture| bench.down(Address::Roster(NETWORK), Exit::Killed);
    let admit = |bench: &mut Fixture| bench.tell(ADMIT);
    let phase_after = |steps: &[fn(&mut Fixture) -> Vec<Seen>]| {
        let mut bench = Fixture::in_phase(Phase::Active);
        for step in steps {
            step(&mut bench);
        }
        bench.on.actor.phase()
    };
    assert_eq!(phase_after(&[greet, crash]), Phase::Closing);
    assert_eq!(phase_after(&[crash, greet]), Phase::Closing);
    assert_eq!(phase_after(&[crash, admit, greet]), Phase::Greeting);
}

#[test]
fn resends_peer_record_after_roster_restart() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.hear(introductions(PEER, &["m"]));
    bench.steps(Micros::from_millis(100));
    bench.down(Address::Roster(NETWORK), Exit::Killed);
    bench.tell(ADMIT);
    assert_eq!(bench.steps(Micros::from_millis(200)), [[RosterIntroduced]]);
}

#[test]
fn replays_revocations_before_requesting_verdict() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let revoke = |n: u8| frame(ControlFrame::Revoke(record(NodeId([n; 32]))));
    for n in 0..70 {
        assert_eq!(bench.tell(revoke(n)), [RosterRevoked]);
        assert_eq!(
            bench.tell(revoke(n)),
            [RosterRevoked],
            "the roster knows better"
        );
    }
    let roster = Address::Roster(NETWORK);
    let told = bench.down(roster, Exit::Killed);
    let expected = [
        vec![Watch],
        vec![RosterRevoked; 64],
        vec![RosterJudge, RosterActive],
    ];
    assert_eq!(told, expected.concat());
}

#[test]
fn resends_active_when_roster_mailbox_was_full() {
    let returned = |why| {
        let mut bench = Fixture::in_phase(Phase::Active);
        let active = roster::Input::Active { peer: PEER };
        assert_eq!(bench.returned(Message::Roster(NETWORK, active), why), []);
        bench.steps(Micros::from_millis(200))
    };
    for why in [ReturnReason::Busy, ReturnReason::ParkFull] {
        assert_eq!(returned(why), [[RosterActive]], "{why:?}");
    }
    // The roster's `Down` triggers a resync instead.
    for why in [ReturnReason::NoActor, ReturnReason::StartFailed] {
        assert_eq!(returned(why).len(), 0, "{why:?}");
    }
}

/// Random inputs cause no panic, invariant violation or deadline in the past.
#[test]
fn invariants_hold_under_random_inputs() {
    for number in 0..300 {
        let mut entropy = Entropy::from_number(number);
        let mut bench = Fixture::in_phase(Phase::Greeting);
        for _ in 0..200 {
            match entropy.below(12) {
                0 if bench.on.deadline().is_none() => {}
                0 => drop(bench.next_deadline()),
                1 => bench.on.pass(Micros(entropy.below(3_000_000))),
                2 => {
                    let watched = crate::watched(NETWORK);
                    let who = watched[usize::try_from(entropy.below(5)).unwrap()];
                    let why = if entropy.chance(500_000) {
                        Exit::Killed
                    } else {
                        Exit::NoActor
                    };
                    if who != Address::Transport || entropy.chance(20_000) {
                        bench.down(who, why);
                    }
                }
                _ => {
                    let input = any_input(&mut entropy);
                    bench.tell(input);
                }
            }
        }
    }
}

fn any_input(entropy: &mut Entropy) -> Input {
    let link = LinkId(10 + entropy.below(6));
    let author = NodeId([u8::try_from(entropy.below(3)).unwrap(); 32]);
    let frame = match entropy.below(17) {
        0..4 => hello(entropy.chance(500_000), entropy.below(3)),
        4..7 => ControlFrame::Proof(credential(["peer", "other"][(link.0 % 2) as usize]).into()),
        7..9 => ControlFrame::Admit(()),
        9 if entropy.chance(100_000) => ControlFrame::Deny(Deny::Full),
        10 => ControlFrame::Ping(entropy.number()),
        11 => ControlFrame::Pong(entropy.below(5)),
        12 => introductions(author, &["m", "n"]),
        13 => ControlFrame::Load(load(1)),
        14 => ControlFrame::Revoke(record(author)),
        15 => ControlFrame::Gossip(gossip()),
        _ => ControlFrame::Leave(entropy.chance(20_000)),
    };
    let stream = StreamId(entropy.below(9));
    match entropy.below(42) {
        0..24 => Input::Frame { link, frame },
        24..27 => Input::Link {
            link,
            dialled: entropy.chance(500_000),
        },
        27 => Input::LinkDown {
            link,
            why: LinkLoss::Reset,
        },
        28..32 => ADMIT,
        32 => Input::Verdict(Verdict::Unknown),
        33..35 => inbound(stream.0, link, author),
        35 => Input::Opened {
            stream,
            request: request(entropy.below(3)),
            attempt: 1,
        },
        36 => Input::Open {
            request: request(entropy.below(3)),
            job: job(ME, 1),
        },
        37 => Input::Load(load(3)),
        38 => Input::Introduce(List::truncated([introduction(author, &["m"])])),
        39..41 => Input::Gossip(gossip()),
        _ => Input::Serves(vec![(MODEL, DeviceId(1))], Accepting::Available),
    }
}

#[test]
fn bounds_backlog_for_busy_roster() {
    let mut bench = Fixture::in_phase(Phase::Active);
    for n in 0..20 {
        let entries = List::truncated([introduction(PEER, &[["a", "b"][n % 2]])]);
        let from = PEER;
        let input = roster::Input::Introduced { from, entries };
        bench.returned(Message::Roster(NETWORK, input), ReturnReason::Busy);
    }
    let told = bench.wait(Micros::from_secs(1));
    let introduced = told.iter().filter(|seen| **seen == RosterIntroduced);
    assert_eq!(introduced.count(), 16, "{told:?}");
}
