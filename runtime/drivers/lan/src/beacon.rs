//! Beacons: broadcasts that say "I am here" to members, and look like noise to everybody else.
//!
//! A beacon is a random nonce and eight slots. Each slot is for one member, under a key that only
//! the two nodes can derive, and unused slots are random. A slot is bound to the sender's address
//! and to the time, and its receiver takes each nonce once, so a copy gets no answer.

use ed25519_dalek::{SigningKey, VerifyingKey};
use messages::locator::Input;
use messages::{NodeId, Wall};
use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};

const NONCE_BYTES: usize = 16;
/// A slot: five bytes by which its receiver finds it, the encrypted port and flag, and a MAC.
const HINT_BYTES: usize = 5;
const SEALED_BYTES: usize = HINT_BYTES + 3;
const SLOT_BYTES: usize = SEALED_BYTES + 8;
const SLOTS: usize = 8;
pub(crate) const BYTES: usize = NONCE_BYTES + SLOTS * SLOT_BYTES;
/// Members' clocks agree within this time, or their records are not accepted either.
const PERIOD_SECS: u64 = 300;
/// The beacons of 64 members for as long as one is valid.
const NONCES_MAX: usize = 4_096;

/// This node's key, and the keys that it shares with the members that it listens to.
pub(crate) struct Keys {
    own: SigningKey,
    shared: BTreeMap<NodeId, [u8; 32]>,
    /// The nonces of the latest authentic beacons.
    seen: VecDeque<Vec<u8>>,
}

impl Keys {
    pub(crate) fn new(secret: &[u8; 32]) -> Self {
        Self {
            own: SigningKey::from_bytes(secret),
            shared: BTreeMap::new(),
            seen: VecDeque::new(),
        }
    }

    pub(crate) fn listen_to(&mut self, peers: &[NodeId]) {
        let shared = peers
            .iter()
            .filter_map(|peer| Some((*peer, self.shared_with(*peer)?)));
        self.shared = shared.collect();
    }

    /// X25519 of the two node keys. Anybody could compute it for a weak key, so that has none.
    fn shared_with(&self, peer: NodeId) -> Option<[u8; 32]> {
        self.shared.get(&peer).copied().or_else(|| {
            let key = VerifyingKey::from_bytes(&peer.0)
                .ok()
                .filter(|it| !it.is_weak())?;
            let point = key.to_montgomery().mul_clamped(self.own.to_scalar_bytes());
            Some(blake3::derive_key("mesh-node beacon v1", point.as_bytes()))
        })
    }

    /// The packets that tell these members where this node listens.
    pub(crate) fn seal(
        &self,
        now: Wall,
        from: SocketAddrV4,
        to: &[NodeId],
        is_answer: bool,
    ) -> Vec<Vec<u8>> {
        let me = NodeId(self.own.verifying_key().to_bytes());
        let [high, low] = from.port().to_be_bytes();
        let packet = |peers: &[NodeId]| {
            let mut packet = vec![0; BYTES];
            getrandom::fill(&mut packet).ok()?;
            let (nonce, slots) = packet.split_at_mut(NONCE_BYTES);
            let keys = peers.iter().filter_map(|peer| self.shared_with(*peer));
            for (slot, key) in slots.chunks_mut(SLOT_BYTES).zip(keys) {
                let secret = secret(&key, nonce, (me, *from.ip()), period(now));
                slot.copy_from_slice(&seal(&secret, [high, low, u8::from(is_answer)]));
            }
            Some(packet)
        };
        to.chunks(SLOTS).filter_map(packet).collect()
    }

    /// What a packet tells this node, if it is a new beacon of a member that it listens to.
    pub(crate) fn receive(&mut self, now: Wall, source: Ipv4Addr, packet: &[u8]) -> Option<Input> {
        let heard = self.open(now, source, packet)?;
        let nonce = packet[..NONCE_BYTES].to_vec();
        if self.seen.contains(&nonce) {
            return None;
        }
        self.seen.truncate(NONCES_MAX - 1);
        self.seen.push_front(nonce);
        Some(heard)
    }

    fn open(&self, now: Wall, source: Ipv4Addr, packet: &[u8]) -> Option<Input> {
        let (nonce, slots) = (packet.len() == BYTES).then(|| packet.split_at(NONCE_BYTES))?;
        let periods = period(now).saturating_sub(1)..=period(now) + 1;
        self.shared.iter().find_map(|(peer, key)| {
            let [high, low, flag] = periods.clone().find_map(|period| {
                let secret = secret(key, nonce, (*peer, source), period);
                slots
                    .chunks(SLOT_BYTES)
                    .find_map(|slot| open(&secret, slot))
            })?;
            let addr = (source, u16::from_be_bytes([high, low])).into();
            Some(Input::Heard {
                peer: *peer,
                addr,
                is_answer: flag != 0,
            })
        })
    }
}

const fn period(now: Wall) -> u64 {
    now.as_secs() / PERIOD_SECS
}

/// The secret of one slot: a hint, a pad, and the key of its MAC.
struct Secret {
    pad: [u8; SEALED_BYTES],
    mac_key: [u8; 32],
}

fn secret(key: &[u8; 32], nonce: &[u8], (from, ip): (NodeId, Ipv4Addr), period: u64) -> Secret {
    let mut hasher = blake3::Hasher::new_keyed(key);
    hasher
        .update(nonce)
        .update(&from.0)
        .update(&ip.octets())
        .update(&period.to_be_bytes());
    let mut secret = Secret {
        pad: [0; SEALED_BYTES],
        mac_key: [0; 32],
    };
    let mut stream = hasher.finalize_xof();
    stream.fill(&mut secret.pad);
    stream.fill(&mut secret.mac_key);
    secret
}

fn seal(secret: &Secret, plain: [u8; 3]) -> Vec<u8> {
    let mut slot = secret.pad.to_vec();
    slot[HINT_BYTES..]
        .iter_mut()
        .zip(plain)
        .for_each(|(pad, byte)| *pad ^= byte);
    let mac = blake3::keyed_hash(&secret.mac_key, &slot);
    slot.extend(&mac.as_bytes()[..SLOT_BYTES - SEALED_BYTES]);
    slot
}

fn open(secret: &Secret, slot: &[u8]) -> Option<[u8; 3]> {
    if slot[..HINT_BYTES] != secret.pad[..HINT_BYTES] {
        return None;
    }
    let plain = std::array::from_fn(|at| slot[HINT_BYTES + at] ^ secret.pad[HINT_BYTES + at]);
    // Hashes are compared in constant time.
    (blake3::hash(&seal(secret, plain)) == blake3::hash(slot)).then_some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::Entropy;
    use messages::Micros;

    const NOW: Wall = Wall(1_800_000_000_000_000);
    const FROM: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(192, 168, 1, 7), 41_234);

    fn id(n: u8) -> NodeId {
        NodeId(SigningKey::from_bytes(&[n; 32]).verifying_key().to_bytes())
    }

    /// Node `n`, which listens to nodes 1 and 2.
    fn node(n: u8) -> Keys {
        let mut keys = Keys::new(&[n; 32]);
        keys.listen_to(&[id(1), id(2)]);
        keys
    }

    #[test]
    fn only_the_members_that_a_beacon_is_for_can_read_it() {
        let packets = node(1).seal(NOW, FROM, &Vec::from_iter((2..12).map(id)), true);
        assert_eq!(Vec::from_iter(packets.iter().map(Vec::len)), [BYTES; 2]);
        let heard = |n| {
            Vec::from_iter(
                packets
                    .iter()
                    .filter_map(|it| node(n).open(NOW, *FROM.ip(), it)),
            )
        };
        let expected = [Input::Heard {
            peer: id(1),
            addr: FROM.into(),
            is_answer: true,
        }];
        assert!((2..12).all(|n| heard(n) == expected));
        assert_eq!(heard(12), [], "another member");
        assert_eq!(heard(1), [], "its own, which the system loops back");
    }

    #[test]
    fn two_beacons_of_one_node_have_nothing_in_common() {
        let all = Vec::from_iter((0..64).flat_map(|_| node(1).seal(NOW, FROM, &[id(2)], false)));
        for at in 0..BYTES {
            let values = std::collections::BTreeSet::from_iter(all.iter().map(|it| it[at]));
            assert!(
                values.len() > 32,
                "byte {at} has only {} values",
                values.len()
            );
        }
    }

    #[test]
    fn a_copy_from_elsewhere_an_old_one_and_a_changed_one_are_not_read() {
        let (packet, reader) = (node(1).seal(NOW, FROM, &[id(2)], false).remove(0), node(2));
        let after = |minutes: u64| NOW + Micros::from_secs(60 * minutes);
        assert!(reader.open(after(5), *FROM.ip(), &packet).is_some());
        assert_eq!(reader.open(after(10), *FROM.ip(), &packet), None);
        assert_eq!(
            reader.open(NOW, Ipv4Addr::new(192, 168, 1, 8), &packet),
            None
        );
        for bit in 0..8 * (NONCE_BYTES + SLOT_BYTES) {
            let mut changed = packet.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(reader.open(NOW, *FROM.ip(), &changed), None, "{bit}");
        }
    }

    #[test]
    fn a_beacon_counts_once() {
        let [one, two] = [(); 2].map(|()| node(1).seal(NOW, FROM, &[id(2)], false).remove(0));
        let mut reader = node(2);
        let heard = [&one, &two, &one].map(|it| reader.receive(NOW, *FROM.ip(), it).is_some());
        assert_eq!(heard, [true, true, false]);
    }

    #[test]
    fn noise_of_any_length_is_no_beacon() {
        let (mut entropy, reader) = (Entropy::from_number(97), node(2));
        for length in (0..2 * BYTES).chain([BYTES; 500]) {
            let noise = Vec::from_iter((0..length).map(|_| entropy.bytes()[0]));
            assert_eq!(
                reader.open(Wall(entropy.number()), *FROM.ip(), &noise),
                None
            );
        }
    }
}
