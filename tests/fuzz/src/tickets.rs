//! What people paste, and what relays pass on: tickets, pairing codes, calls, addresses and ids.

use data_encoding::BASE32_NOPAD;
use messages::{Call, Digest, Meeting, NodeId, Pass, RelayAccess, Ticket, Welcome};
use std::fmt::{Debug, Display};

pub(crate) fn run(bytes: &[u8]) -> bool {
    parse(&String::from_utf8_lossy(bytes)) | parse(&with_checksum(bytes))
}

fn parse(text: &str) -> bool {
    let accepted = [
        round_trip(text, |it| Ticket::parse(it).ok()),
        round_trip(text, Meeting::parse),
        round_trip(text, Call::parse),
        round_trip(text, Welcome::parse),
        round_trip(text, Pass::parse),
        round_trip(text, |it| it.parse::<RelayAccess>().ok()),
        round_trip(text, |it| it.parse::<NodeId>().ok()),
        !Meeting::read_found(text).is_empty(),
    ];
    accepted.contains(&true)
}

/// What is read can be printed and read again.
fn round_trip<T: Display + PartialEq + Debug>(text: &str, parse: fn(&str) -> Option<T>) -> bool {
    let Some(value) = parse(text) else {
        return false;
    };
    assert_eq!(parse(&value.to_string()), Some(value));
    true
}

fn with_checksum(bytes: &[u8]) -> String {
    let digest = Digest::of("mesh-node id checksum", &[bytes]);
    let checksum = &BASE32_NOPAD.encode(&digest.0)[..5];
    (BASE32_NOPAD.encode(bytes) + checksum).to_ascii_lowercase()
}

/// A form's number, followed by the right number of zeros, is a value with empty fields.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let of_form = |form: u8| (0..300).map(move |zeros| [vec![form], vec![0; zeros]].concat());
    let mut seeds = Vec::from_iter((1..8).flat_map(of_form).filter(|it| run(it)));
    let is_ticket = |it: &Vec<u8>| Ticket::parse(&with_checksum(it)).is_ok();
    assert!(seeds.iter().any(is_ticket), "the checksum has changed");
    seeds.push(b"https://relay.example:8443/".to_vec());
    seeds
}
