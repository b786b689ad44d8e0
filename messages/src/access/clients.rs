//! Browsers, phones and guests. They are known by the digests of their keys.

use crate::{Digest, Micros, Mono, Name, NodeId, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// A phone that is unused for this long has probably been replaced or lost.
pub const UNUSED_MAX: Micros = Micros::from_secs(30 * 86_400);
/// The right to manage is short, because the phone's traffic is not encrypted.
pub const MANAGES_MAX: Micros = Micros::from_secs(86_400);
/// One person's phones and tablets, with room for browsers that have lost their login.
pub const PHONES_MAX: usize = 16;
/// A phone's last use is recorded this precisely, so that a request does not cost a write.
pub const USE_STEP: Micros = Micros::from_secs(600);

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
pub struct Link {
    /// Of its secret.
    pub digest: Digest,
    /// Its end.
    pub until: Wall,
    /// Where it works.
    pub networks: Vec<LocalNetwork>,
}

impl Link {
    /// Whether it is the link with this digest, and still works.
    #[must_use]
    pub fn opens(&self, now: Wall, given: Digest) -> bool {
        now < self.until && self.digest == given
    }
}

/// A phone of this computer's user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Phone {
    /// Its number in the list.
    pub id: u64,
    /// What its browser says it is.
    pub name: Name,
    /// Of its key.
    pub digest: Digest,
    /// Its last request.
    pub used: Wall,
    /// After that it only chats.
    pub manages_until: Wall,
    /// Where it may connect.
    pub networks: Vec<LocalNetwork>,
}

impl Phone {
    /// A clock that is set back does not make the right last longer than a day.
    #[must_use]
    pub fn manages(&self, now: Wall) -> bool {
        now < self.manages_until && self.manages_until.since(now) <= MANAGES_MAX
    }

    /// When it is logged out, unless it is used before.
    #[must_use]
    pub const fn ends(&self) -> Wall {
        after(self.used, UNUSED_MAX)
    }
}

/// Who may connect from the local network: the content of `visitors.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Visitors {
    /// A restore can give the folder to another node, whose chats these phones must not read.
    pub node: Option<NodeId>,
    /// Bookmarks and a browser's storage depend on the ports, so they stay.
    pub guest_port: u16,
    /// The same for phones.
    pub phone_port: u16,
    /// The chat link.
    pub guests: Option<Link>,
    /// The phones that are logged in.
    pub phones: Vec<Phone>,
    /// The last phone's number.
    pub phones_made: u64,
}

/// All who have logged in or may do so. Only `visitors` outlasts the node's run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clients {
    /// Phones and guests.
    pub visitors: Visitors,
    /// The code on the screen, and how long its phone may manage.
    pub code: Option<(Link, Micros)>,
    /// The links that log a browser in, each with its end.
    pub links: Vec<(Digest, Mono)>,
    /// The browsers that are logged in, the oldest first.
    pub browsers: Vec<Digest>,
    /// How many were logged out on request.
    pub logouts: u64,
}

impl Clients {
    /// When something ends next; nothing if nobody may connect.
    #[must_use]
    pub fn next_end(&self) -> Option<Wall> {
        let links = self
            .visitors
            .guests
            .iter()
            .chain(self.code.iter().map(|it| &it.0));
        let phones = self.visitors.phones.iter().map(Phone::ends);
        links.map(|it| it.until).chain(phones).min()
    }

    /// The addresses at which the guests' port is open, while the computer is in these networks.
    #[must_use]
    pub fn for_guests(&self, present: &[LocalNetwork]) -> BTreeSet<Ipv4Addr> {
        addresses(self.visitors.guests.iter().map(|it| &*it.networks), present)
    }

    /// The same for the phones' port.
    #[must_use]
    pub fn for_phones(&self, present: &[LocalNetwork]) -> BTreeSet<Ipv4Addr> {
        let code = self.code.iter().map(|(it, _)| &*it.networks);
        let phones = self.visitors.phones.iter().map(|it| &*it.networks);
        addresses(code.chain(phones), present)
    }

    /// Whether a client is nearby: in a private range, as in homes and VPNs, or in the subnet of a
    /// link. A computer with a public address must not serve its ports to the internet.
    #[must_use]
    pub fn may_connect(&self, client: Ipv4Addr) -> bool {
        let links = self
            .visitors
            .guests
            .iter()
            .chain(self.code.iter().map(|it| &it.0));
        let phones = self.visitors.phones.iter().flat_map(|it| &it.networks);
        let mut networks = links.flat_map(|it| &it.networks).chain(phones);
        // 100.64.0.0/10, which Tailscale and others use.
        let is_shared = matches!(client.octets(), [100, 64..128, ..]);
        client.is_loopback()
            || client.is_private()
            || is_shared
            || networks.any(|it| it.contains(client))
    }

    /// The phone with this key.
    #[must_use]
    pub fn phone(&self, now: Wall, given: Digest) -> Option<&Phone> {
        self.visitors
            .phones
            .iter()
            .find(|it| it.digest == given && now < it.ends())
    }
}

/// The time of day after a while.
#[must_use]
pub const fn after(now: Wall, time: Micros) -> Wall {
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
