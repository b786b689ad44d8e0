//! Networks and credentials. Usually all nodes share one network.

use super::Mesh;
use crate::clock::EPOCH_US;
use crate::drivers::nostr::{NostrRelay, key_of};
use crate::event::NodeIndex;
use ed25519_dalek::{Signer as _, SigningKey};
use kernel::Signer;
use messages::roster::{Contact, Input, Seed};
use messages::{
    Credential, Delegate, Delegated, Digest, Grant, Joined, Label, List, Message, NodeId, Relay,
    Serves, Signature, SignedGrant, TicketKey, Wall, network_of,
};
use std::sync::Arc;

impl Mesh {
    /// Selects a network by zero-based index for subsequent queries, records and forgeries.
    pub fn look_at(&mut self, network: usize) {
        let networks = &self.world.plan.networks;
        if let Some(owner) = networks.get(network).and_then(|of| of.first()) {
            self.owner = *owner;
            self.network = network_of(self.id(*owner), "");
        }
    }

    pub(super) fn rosters(&self, (node, boot): (NodeIndex, u64)) -> Vec<Seed> {
        if let Some(seed) = self.household.get(&node) {
            return vec![Seed {
                boot,
                ..seed.clone()
            }];
        }
        let (me, plan) = (self.id(node), &self.world.plan);
        let is_named = !plan.splits.is_empty()
            || plan.steward
            || plan.lan
            || plan.placer
            || !plan.actors.is_empty();
        let seed = |owner: NodeIndex| {
            // A ticket includes its issuer's address.
            let issuer = self.let_in_by(node).unwrap_or(owner);
            let contact = Contact {
                node: self.id(issuer),
                addrs: List::truncated([self.world.network.address(issuer)]),
            };
            // Members learn the Nostr relay from the owner's record, unless it is a community relay
            // or STUN is enabled.
            let relay = self.world.plan.nostr;
            let relay = relay.filter(|_| node == owner || self.is_community() || plan.net.stun);
            let stun = plan.net.stun.then(|| Relay {
                url: Label::truncated("stun://stun.simulated:3478/"),
                serves: Serves::Anybody,
            });
            let stun = stun.map(|it| match node == owner {
                true => it,
                false => it.with_issuer_key(key_of(contact.node)),
            });
            Seed {
                network: network_of(self.id(owner), ""),
                me,
                boot,
                owner: self.id(owner),
                label: Label::default(),
                name: Label::default(),
                credential: self.credential_by(owner, me),
                contacts: (node != owner).then_some(contact).into_iter().collect(),
                relays: List::truncated(relay.map(NostrRelay::named).into_iter().chain(stun)),
                neighbourhood: self.world.plan.neighbourhood,
                nostr: Some(key_of(me)),
                revokes_unknown: node == owner && self.is_community(),
                has_actors: false,
                computer: match is_named {
                    true => messages::Name::new(&Self::computer_name(node)),
                    false => messages::Name::default(),
                },
            }
        };
        let networks = &self.world.plan.networks;
        if networks.is_empty() {
            return vec![seed(0)];
        }
        let its = networks.iter().filter(|of| of.contains(&node));
        its.filter_map(|of| of.first().copied()).map(seed).collect()
    }

    fn is_community(&self) -> bool {
        self.world
            .plan
            .nostr
            .is_some_and(|relay| relay.is_community)
    }

    /// Registers a node's ticket with the owner before the node joins, if the owner's ticket list
    /// decides membership. With a steward, this also applies to the initial nodes.
    pub(super) fn issue_ticket(&mut self, node: NodeIndex) {
        if !(self.is_community() || self.world.plan.steward && self.world.time == 0) {
            return;
        }
        for seed in self.rosters((node, 0)) {
            let by_owner = seed.credential.by_owner();
            let Some((by_owner, owner)) = by_owner.zip(self.index(seed.owner)) else {
                continue;
            };
            let grant = &by_owner.grant.grant;
            let (key, Some(value)) = membership::ticket_row(grant) else {
                continue;
            };
            if !self.issued.insert((owner, grant.ticket)) {
                continue;
            }
            let row = (key, value);
            self.world.nodes[owner].disk.add(row.clone());
            // At time zero the roster has not loaded yet, and will find the row on disk.
            if self.world.time > 0 {
                let loaded = Input::Loaded(vec![row]);
                self.tell(owner, Message::Roster(seed.network, loaded));
            }
        }
    }

    /// The controller that issued this node's ticket.
    fn let_in_by(&self, node: NodeIndex) -> Option<NodeIndex> {
        let mut all = self.world.plan.controllers.iter();
        let found = all.find(|(_, lets_in)| lets_in.contains(&node));
        found.map(|(controller, _)| *controller)
    }

    /// Builds a credential for any id, even a made-up one, as any ticket holder can.
    pub(crate) fn credential(&self, me: NodeId) -> Credential {
        self.credential_by(self.owner, me)
    }

    fn credential_by(&self, owner: NodeIndex, me: NodeId) -> Credential {
        if me == self.id(owner) {
            return Credential::Owner {
                label: Label::default(),
            };
        }
        let node = self.index(me);
        if let Some(by) = node.and_then(|node| self.let_in_by(node)) {
            let controller = self.id(by);
            let delegate = Delegate {
                controller,
                by: self.joined(owner, owner, controller, Grant::controller_bytes),
            };
            let right = delegate.by.grant.grant.ticket;
            let joined = self.joined(owner, by, me, |grant| grant.guest_bytes(right));
            return Credential::Delegated(Arc::new(Delegated { delegate, joined }));
        }
        let controls = node.is_some_and(|node| self.world.plan.controllers.contains_key(&node));
        let by_owner =
            |bytes: fn(&Grant) -> Vec<u8>| Arc::new(self.joined(owner, owner, me, bytes));
        if controls {
            Credential::Controller(by_owner(Grant::controller_bytes))
        } else {
            Credential::Ticket(by_owner(Grant::signing_bytes))
        }
    }

    /// Builds a node's grant, signed by its ticket's issuer.
    fn joined(
        &self,
        owner: NodeIndex,
        issuer: NodeIndex,
        me: NodeId,
        bytes: impl Fn(&Grant) -> Vec<u8>,
    ) -> Joined {
        let expires = &self.world.plan.expires;
        let after = self.index(me).and_then(|node| expires.get(&node));
        let secret = SigningKey::from_bytes(&self.ticket(owner, me).0);
        let grant = Grant {
            owner: self.id(owner),
            label: Label::default(),
            ticket: TicketKey(secret.verifying_key().to_bytes()),
            name: Label::truncated("simulated"),
            issued: self.forgot.get(&me).map_or(Wall(0), |(_, at)| *at),
            expires: after.map(|after| Wall(EPOCH_US + after.0)),
        };
        let joined = secret.sign(&grant.joining_bytes(me));
        let signature = self.world.nodes[issuer].signer.sign(&bytes(&grant));
        Joined {
            grant: SignedGrant { grant, signature },
            signature: Signature::from_bytes(&joined.to_bytes()),
        }
    }

    /// The key of the ticket that a member joined with.
    pub(crate) fn ticket_key(&self, node: NodeIndex) -> TicketKey {
        public_key(self.ticket(self.owner, self.id(node)))
    }

    /// The keys of the tickets that a member held before it last left the network.
    pub(crate) fn earlier_ticket_keys(&self, node: NodeIndex) -> impl Iterator<Item = TicketKey> {
        let me = self.id(node);
        (0..self.leaves(me)).map(move |times| public_key(self.ticket_after(times, self.owner, me)))
    }

    fn leaves(&self, me: NodeId) -> u64 {
        self.forgot.get(&me).map_or(0, |it| it.0)
    }

    /// The secret of a node's ticket. It changes each time the node leaves the network.
    fn ticket(&self, owner: NodeIndex, me: NodeId) -> Digest {
        self.ticket_after(self.leaves(me), owner, me)
    }

    fn ticket_after(&self, leaves: u64, owner: NodeIndex, me: NodeId) -> Digest {
        let owner_id = self.id(owner);
        let forgot = (leaves > 0).then(|| leaves.to_le_bytes());
        let provider = match forgot {
            None if self.world.plan.one_ticket => owner_id,
            None | Some(_) => me,
        };
        let mut parts = vec![&provider.0[..]];
        parts.extend(forgot.as_ref().map(|times| &times[..]));
        parts.extend((owner != 0).then_some(&owner_id.0[..]));
        Digest::of("simulated ticket", &parts)
    }
}

fn public_key(secret: Digest) -> TicketKey {
    TicketKey(SigningKey::from_bytes(&secret.0).verifying_key().to_bytes())
}
