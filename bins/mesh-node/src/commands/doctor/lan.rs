//! Findings on members that are lost or asleep, and on what a STUN server sees.

use super::{Finding, Own, ok, warning};
use messages::locator::Mapping;
use messages::observer::{RelayFact, Snapshot};
use messages::ports::transport::DialError;
use messages::waker::Sleep;

const NEEDS_RELAY: &str =
    "To reach members in other homes, you need a relay (see docs/guides/relay.md).";

/// The likeliest remedy for a lost member in a network without a relay, if it is not a firewall.
pub(super) fn advice(why: &DialError, own: Own, snapshot: &Snapshot) -> Option<&'static str> {
    let has_moved = [
        DialError::TimedOut,
        DialError::NoAddress,
        DialError::WrongPeer,
    ];
    if !has_moved.contains(why) {
        return None;
    }
    match snapshot.mapping() {
        Some(Mapping::ChangesPorts) => Some(NEEDS_RELAY),
        Some(Mapping::KeepsPorts(_)) => Some(
            "If that computer is on, up to date and in another home, its router probably changes \
             ports, so you need a relay (see docs/guides/relay.md). `mesh-node doctor` there \
             confirms it.",
        ),
        // A new router would have moved the others too.
        Some(Mapping::Unanswered) | None if snapshot.peers().any(|it| it.2.fresh) => {
            Some("Check that it is on, and running mesh-node. Then run `mesh-node doctor` there.")
        }
        Some(Mapping::Unanswered) | None => (!own.searches).then_some(
            "Check that it is on, and running mesh-node. If it is, its address may have changed: \
             choose \"Look for my computers\" on the page, or run `mesh-node network set \
             local-search on`.",
        ),
    }
}

pub(super) fn of_sleeper(about: String, state: Sleep) -> Finding {
    match state {
        Sleep::Asleep => ok(about, "asleep; a request for one of its models wakes it"),
        Sleep::Waking => ok(about, "being woken"),
        Sleep::OutOfReach => warning(
            about,
            "asleep or off, and no member on its last known local network is online to wake it",
            "Turn it on, or keep mesh-node running on another computer in its home.",
        ),
        Sleep::DidNotWake => warning(
            about,
            "it did not wake, so its models are no longer offered",
            "Turn it on, and run `mesh-node doctor` there to check its network card.",
        ),
        Sleep::WokenTooOften => warning(
            about,
            "it was woken too often, so it is left asleep for up to an hour",
            "Let it stay awake for longer in its power settings.",
        ),
    }
}

pub(super) fn of_mapping(mapping: Mapping, relay: Option<&RelayFact>) -> Finding {
    let (about, changes) = ("STUN", "this computer's router changes ports");
    match mapping {
        Mapping::KeepsPorts(ip) => ok(about, format!("seen at {ip}; the router keeps ports")),
        Mapping::ChangesPorts if relay.is_some_and(|it| it.connected) => {
            ok(about, format!("{changes}; the relay is used"))
        }
        Mapping::ChangesPorts => warning(about, changes, NEEDS_RELAY),
        Mapping::Unanswered => warning(
            about,
            "the STUN server does not answer",
            "Check its address, and that this network allows outgoing UDP.",
        ),
    }
}
