//! Browsers, phones and guests, identified by their key digests.

use crate::{Digest, Micros, Mono, Name, NodeId, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// A phone that is unused for this long has probably been replaced or lost.
pub const UNUSED_MAX: Micros = Micros::from_secs(30 * 86_400);
/// Management rights are short-lived because phone traffic is not encrypted.
pub const MANAGES_MAX: Micros = Micros::from_secs(86_400);
/// Enough for one person's phones and tablets, plus browsers that have lost their login.
pub const PHONES_MAX: usize = 16;
/// Granularity of a phone's last-used time, to avoid a write per request.
pub const USE_STEP: Micros = Micros::from_secs(600);

/// A network to which this computer is attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    /// This computer's address on the network.
    pub address: Ipv4Addr,
    /// The subnet prefix length, in bits.
    pub prefix: u8,
    /// The router's MAC address, if known.
    pub router: Option<[u8; 6]>,
}

impl LocalNetwork {
    /// Homes and cafés often use the same subnet, so the router must match too.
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

/// An expiring link, valid only on the networks where it was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The digest of the link's secret.
    pub digest: Digest,
    pub until: Wall,
    /// The networks on which the link is valid.
    pub networks: Vec<LocalNetwork>,
}

impl Link {
    /// Whether the digest matches and the link has not expired.
    #[must_use]
    pub fn opens(&self, now: Wall, given: Digest) -> bool {
        now < self.until && self.digest == given
    }
}

/// A phone that belongs to this computer's user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Phone {
    /// The phone's number in the list.
    pub id: u64,
    /// The device name reported by the browser.
    pub name: Name,
    /// The digest of the phone's key.
    pub digest: Digest,
    /// The time of the last request.
    pub used: Wall,
    /// When management rights expire. The phone can still chat afterwards.
    pub manages_until: Wall,
    /// The networks from which the phone may connect.
    pub networks: Vec<LocalNetwork>,
}

impl Phone {
    /// Whether the phone may manage. Setting the clock back cannot extend this beyond a day.
    #[must_use]
    pub fn manages(&self, now: Wall) -> bool {
        now < self.manages_until && self.manages_until.since(now) <= MANAGES_MAX
    }

    /// When the login expires unless the phone is used again.
    #[must_use]
    pub const fn ends(&self) -> Wall {
        after(self.used, UNUSED_MAX)
    }
}

/// The clients that outlast a restart, as stored in `visitors.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Visitors {
    /// A restore can move the folder to another node, whose chats these phones must not read.
    pub node: Option<NodeId>,
    /// The guest port. Kept stable because bookmarks and browser storage depend on it.
    pub guest_port: u16,
    /// The phone port, kept stable for the same reason.
    pub phone_port: u16,
    /// The chat link.
    pub guests: Option<Link>,
    pub phones: Vec<Phone>,
    /// The most recently assigned phone id.
    pub phones_made: u64,
    /// The user's browsers, oldest first.
    pub browsers: Vec<Digest>,
}

impl Visitors {
    /// Those that a node keeps. A browser belongs to the folder's user, who may have restored it.
    #[must_use]
    pub fn for_node(self, node: Option<NodeId>) -> Self {
        match self.node == node {
            true => self,
            false => Self {
                node,
                browsers: self.browsers,
                ..Self::default()
            },
        }
    }
}

/// All logged-in clients and pending logins. Only `visitors` survives a node restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clients {
    /// Browsers, phones and guests.
    pub visitors: Visitors,
    /// The login code shown on screen, and how long its phone may manage.
    pub code: Option<(Link, Micros)>,
    /// Browser login links, with their expiry times.
    pub links: Vec<(Digest, Mono)>,
    /// Terminals and scripts that have logged in as a browser does, oldest first.
    pub browsers: Vec<Digest>,
}

impl Clients {
    /// The keys that open the management port.
    pub fn all_browsers(&self) -> impl Iterator<Item = &Digest> {
        self.visitors.browsers.iter().chain(&self.browsers)
    }

    /// The next expiry time, or `None` if no visitor may connect.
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

    /// The addresses on which to open the guest port, given the current networks.
    #[must_use]
    pub fn for_guests(&self, present: &[LocalNetwork]) -> BTreeSet<Ipv4Addr> {
        addresses(self.visitors.guests.iter().map(|it| &*it.networks), present)
    }

    /// The addresses on which to open the phone port.
    #[must_use]
    pub fn for_phones(&self, present: &[LocalNetwork]) -> BTreeSet<Ipv4Addr> {
        let code = self.code.iter().map(|(it, _)| &*it.networks);
        let phones = self.visitors.phones.iter().map(|it| &*it.networks);
        addresses(code.chain(phones), present)
    }

    /// Whether a client is nearby: in a private range (home networks, VPNs) or in a link's subnet.
    /// A computer with a public address must not expose these ports to the internet.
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

    /// Whether this key was made for a local network. It has travelled unencrypted, so the public
    /// listener must refuse it.
    #[must_use]
    pub fn is_local_only(&self, key: Digest) -> bool {
        let phones = self
            .visitors
            .phones
            .iter()
            .map(|it| (it.digest, &it.networks));
        let guests = self
            .visitors
            .guests
            .iter()
            .map(|it| (it.digest, &it.networks));
        phones
            .chain(guests)
            .any(|(digest, networks)| digest == key && !networks.is_empty())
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

/// Adds a duration to a wall-clock time, saturating.
#[must_use]
pub const fn after(now: Wall, time: Micros) -> Wall {
    Wall(now.0.saturating_add(time.0))
}

/// Includes loopback whenever the port is open, so the user can test a link locally.
fn addresses<'a>(
    made_in: impl Iterator<Item = &'a [LocalNetwork]>,
    present: &[LocalNetwork],
) -> BTreeSet<Ipv4Addr> {
    // Container bridges look alike everywhere, so only networks with a router identify the site.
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
