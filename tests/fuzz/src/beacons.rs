//! Beacons on the local network. The input is what happens to a member's beacon on its way.

#[path = "../../../runtime/drivers/lan/src/beacon.rs"]
mod beacon;

use beacon::Keys;
use ed25519_dalek::SigningKey;
use messages::locator::Input;
use messages::{NodeId, Wall};
use std::net::{Ipv4Addr, SocketAddrV4};

const SENDER: [u8; 32] = [1; 32];
const RECEIVER: [u8; 32] = [2; 32];
/// The nonce and the receiver's slot.
const PROTECTED_BYTES: usize = 32;

pub(crate) fn run(bytes: &[u8]) -> bool {
    let Some((time, changes)) = bytes.split_first_chunk() else {
        return false;
    };
    let now = Wall(u64::from_le_bytes(*time));
    let id = |secret| NodeId(SigningKey::from_bytes(secret).verifying_key().to_bytes());
    let from = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 7), 4_000);
    let mut packet = (Keys::new(&SENDER).seal(now, from, &[id(&RECEIVER)], false)).remove(0);
    packet.resize(changes.len(), 0);
    (packet.iter_mut().zip(changes)).for_each(|(byte, change)| *byte ^= change);
    let mut keys = Keys::new(&RECEIVER);
    keys.listen_to(&[id(&SENDER)]);
    let heard = keys.receive(now, *from.ip(), &packet);
    let is_intact =
        packet.len() == beacon::BYTES && changes[..PROTECTED_BYTES].iter().all(|it| *it == 0);
    let sent = Input::Heard {
        peer: id(&SENDER),
        addr: from.into(),
        is_answer: false,
    };
    assert_eq!(heard, is_intact.then_some(sent));
    assert_eq!(keys.receive(now, *from.ip(), &packet), None, "a replay");
    is_intact
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    vec![vec![0; 8 + beacon::BYTES]]
}
