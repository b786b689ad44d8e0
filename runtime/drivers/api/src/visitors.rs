//! Which phones and guests may connect from the local network, and until when. Pure.
//!
//! This is also the content of `visitors.json`. It holds digests, and no key.

#[cfg(test)]
mod tests;

use crate::config::ApiKey;
use messages::{Digest, Micros, Name, NodeId, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// A phone that is unused for this long has probably been replaced or lost.
pub(crate) const UNUSED_MAX: Micros = Micros::from_secs(30 * 86_400);
/// The right to manage is short, because the phone's traffic is not encrypted.
pub(crate) const MANAGES_MAX: Micros = Micros::from_secs(86_400);
/// One person's phones and tablets, with room for browsers that have lost their login.
pub(crate) const PHONES_MAX: usize = 16;
/// A phone's last use is recorded this precisely, so that a request does not cost a write.
const USE_STEP: Micros = Micros::from_secs(600);

/// A network to which this computer is attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    /// This computer's address there.
    pub address: Ipv4Addr,
    /// The length of the subnet's prefix, in bits.
    pub prefix: u8,
    /// The hardware address of its router, if the system knows one.
    pub router: Option<[u8; 6]>,
}

impl LocalNetwork {
    /// Homes and cafés often use the same subnet, so the router has to be the same too.
    fn is_still(&self, now: &Self) -> bool {
        self.prefix == now.prefix
            && self.contains(now.address)
            && self.router.is_none_or(|router| now.router == Some(router))
    }

    fn contains(&self, address: Ipv4Addr) -> bool {
        let host_bits = 32_u32.saturating_sub(self.prefix.into());
        let subnet = |it: Ipv4Addr| it.to_bits().checked_shr(host_bits);
        subnet(self.address) == subnet(address)
    }
}

/// A link that works for a while, in the networks where it was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(crate) digest: Digest,
    pub(crate) until: Wall,
    pub(crate) networks: Vec<LocalNetwork>,
}

impl Link {
    fn opens(&self, now: Wall, given: &str) -> bool {
        now < self.until && ApiKey::known_by(self.digest).matches(given)
    }
}

/// A phone of this computer's user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Phone {
    pub(crate) id: u64,
    /// What its browser says it is.
    pub(crate) name: Name,
    digest: Digest,
    pub(crate) used: Wall,
    pub(crate) manages_until: Wall,
    networks: Vec<LocalNetwork>,
}

impl Phone {
    /// A clock that is set back does not make the right last longer than a day.
    pub(crate) fn manages(&self, now: Wall) -> bool {
        now < self.manages_until && self.manages_until.since(now) <= MANAGES_MAX
    }

    fn ends(&self) -> Wall {
        after(self.used, UNUSED_MAX)
    }
}

/// Who may connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Visitors {
    /// A restore can give the folder to another node, whose chats these phones must not read.
    pub(crate) node: Option<NodeId>,
    /// Bookmarks and a browser's storage depend on the ports, so they stay.
    pub(crate) guest_port: u16,
    pub(crate) phone_port: u16,
    pub(crate) guests: Option<Link>,
    pub(crate) phones: Vec<Phone>,
    phones_made: u64,
    /// The code on the screen, and how long its phone may manage.
    #[serde(skip)]
    pub(crate) code: Option<(Link, Micros)>,
}

impl Visitors {
    /// Forgets what has ended.
    pub(crate) fn expire(&mut self, now: Wall) {
        self.guests.take_if(|it| it.until <= now);
        self.code.take_if(|(it, _)| it.until <= now);
        self.phones.retain(|it| now < it.ends());
    }

    /// When something ends next; nothing if nobody may connect.
    pub(crate) fn next_end(&self) -> Option<Wall> {
        let links = self.guests.iter().chain(self.code.iter().map(|it| &it.0));
        let phones = self.phones.iter().map(Phone::ends);
        links.map(|it| it.until).chain(phones).min()
    }

    /// The addresses at which the guests' port is open, while the computer is in these networks.
    pub(crate) fn for_guests(&self, present: &[LocalNetwork]) -> BTreeSet<Ipv4Addr> {
        addresses(self.guests.iter().map(|it| &*it.networks), present)
    }

    /// The same for the phones' port.
    pub(crate) fn for_phones(&self, present: &[LocalNetwork]) -> BTreeSet<Ipv4Addr> {
        let code = self.code.iter().map(|(it, _)| &*it.networks);
        let phones = self.phones.iter().map(|it| &*it.networks);
        addresses(code.chain(phones), present)
    }

    /// Whether a client is nearby: in a private range, as in homes and VPNs, or in the subnet of a
    /// link. A computer with a public address must not serve its ports to the internet.
    pub(crate) fn may_connect(&self, client: Ipv4Addr) -> bool {
        let links = self.guests.iter().chain(self.code.iter().map(|it| &it.0));
        let phones = self.phones.iter().flat_map(|it| &it.networks);
        let mut networks = links.flat_map(|it| &it.networks).chain(phones);
        // 100.64.0.0/10, which Tailscale and others use.
        let is_shared = matches!(client.octets(), [100, 64..128, ..]);
        client.is_loopback()
            || client.is_private()
            || is_shared
            || networks.any(|it| it.contains(client))
    }

    pub(crate) fn is_guest(&self, now: Wall, given: &str) -> bool {
        self.guests.as_ref().is_some_and(|it| it.opens(now, given))
    }

    /// Logs a phone in with the code on the screen, which works once. A phone that presents its
    /// `earlier` key keeps its place in the list.
    pub(crate) fn log_in(
        &mut self,
        now: Wall,
        (code, earlier): (&str, Option<&str>),
        (name, digest): (Name, Digest),
    ) -> bool {
        let Some((link, manages)) = self.code.take_if(|(it, _)| it.opens(now, code)) else {
            return false;
        };
        let is_it =
            |it: &Phone| earlier.is_some_and(|key| ApiKey::known_by(it.digest).matches(key));
        self.phones.retain(|it| !is_it(it));
        if self.phones.len() >= PHONES_MAX {
            return false;
        }
        self.phones_made += 1;
        self.phones.push(Phone {
            id: self.phones_made,
            name,
            digest,
            used: now,
            manages_until: after(now, manages),
            networks: link.networks,
        });
        true
    }

    /// The phone with this key, which counts as used.
    pub(crate) fn use_phone(&mut self, now: Wall, given: &str) -> Option<&Phone> {
        let given = ApiKey::digest(given);
        let is_it = |it: &&mut Phone| ApiKey::known_by(it.digest).is(&given) && now < it.ends();
        let phone = self.phones.iter_mut().find(is_it)?;
        if now.since(phone.used) >= USE_STEP {
            phone.used = now;
        }
        Some(phone)
    }
}

pub(crate) const fn after(now: Wall, time: Micros) -> Wall {
    Wall(now.0.saturating_add(time.0))
}

/// The user can try a link on this computer too, so an open port is also on loopback.
fn addresses<'a>(
    made_in: impl Iterator<Item = &'a [LocalNetwork]>,
    present: &[LocalNetwork],
) -> BTreeSet<Ipv4Addr> {
    // The bridges of containers look the same everywhere, so a network with a router decides.
    let is_there = |then: &&[LocalNetwork]| {
        let mut routed = then.iter().filter(|it| it.router.is_some()).peekable();
        routed.peek().is_none() || routed.any(|it| present.iter().any(|now| it.is_still(now)))
    };
    let made_in = made_in.filter(is_there).flatten();
    let same = made_in.flat_map(|then| present.iter().filter(|now| then.is_still(now)));
    let mut all = BTreeSet::from_iter(same.map(|it| it.address));
    if !all.is_empty() {
        all.insert(Ipv4Addr::LOCALHOST);
    }
    all
}
