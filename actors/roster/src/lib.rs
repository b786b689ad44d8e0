//! Roster: membership of one network, and the verdict of the one gate.
//!
//! # Role
//! Decides who is a member and why, and whom to dial, and introduces this node. There is one per
//! network. It is the only actor that dials, the only one that judges a credential, and the only
//! writer of the network's rows in the database. It sees no job.
//!
//! Each part keeps its fields private and returns decisions. This file, `handlers.rs` and
//! `users.rs` call the parts, and `effects.rs` addresses the messages.
//! - `Members`: the known members, their addresses, and whom to evict.
//! - `Neighbours`: sessions, dials, and the plan that keeps their number between the watermarks.
//! - `Introductions`: the pages of revocations and members that each session is still to get.
//! - `Gate`: the verdict on peers and on this node, with the `Revocations` and the `Tickets`.
//! - `Advert`: what this node serves, and its own record.
//! - `Offers`: what other members serve, for the router.
//! - `Relays`: the network's relays, and calls through relays of Nostr.
//! - `Choices`: what the user has set for the network, and a credential that a member gave.
//! - `Naming`: the names of the members and of the network, for users.
//! - `Durable`: the requests to the store, and what waits for them.
//!
//! # Inputs
//! `roster::Input`: links and failed dials from the transport; credentials, introductions,
//! revocations and ends from sessions; what this node offers from the catalog publisher; rows and
//! confirmations from the store; a user's requests from the control socket; models that requests
//! need from the router; calls of lost members from the relay signaler; members to dial now from
//! the locator and the waker. `Down` of sessions, of all these but the last three, and of the
//! gossip store.
//!
//! # Output
//! A session that becomes active gets the revocations, then this node's own record, then those of
//! the other active members. A later update goes once to each active session except its sender's. A
//! revocation is written, then sent to the other sessions, and then cuts off the members that
//! joined by its ticket. This node's own record and a new ticket are durable before anybody sees
//! them. The gossip store hears of all members when the roster is ready and when the store
//! restarts, and of each membership in the step in which it begins or ends. The owner of a
//! community revokes a ticket that it does not know as soon as it meets a member by that ticket.
//!
//! An owner gives each invited guest of a controller a *successor*, a ticket with which the guest
//! may invite. It is durable before the guest gets it, and it ends with the guest's own ticket and
//! with the controller's. A node that takes another credential writes it, and has each session
//! present it.
//!
//! A roster is *loading* until the store has answered. A roster that is told to leave while it
//! loads is *leaving* as soon as it has loaded. `tests/table.rs` has the effects of every input in
//! every phase.
//!
//! | input  | in phase | next phase |
//! |--------|----------|------------|
//! | Loaded | loading  | ready      |
//! | Leave  | ready    | leaving    |
//!
//! # Invariants
//! The roster admits nobody before the revocations are known, and nobody by a credential that does
//! not verify, has expired, or was revoked. Once its own membership has provably ended, it keeps no
//! session. At most 8 dials and `HANDSHAKES_MAX` handshakes run at once, and a quarter of the
//! latter is reserved for known peers. No packet goes to an address that neither a user nor a
//! member named. This node signs its own record again only when its content changed, with a stamp
//! above every durable one. What others present for a member never replaces what it presented
//! itself.
//!
//! The holder of a ticket can sign any number of ids into the network. So only one thing earns
//! trust, a session that was active for 10 s, and trust survives restarts. All others are *known
//! indirectly*: such a crowd takes no places from other members (`eviction.rs`), and delays their
//! dials by a turn (`neighbours/dials.rs`).
//!
//! The mesh may be larger than a neighbourhood: then this node chooses at random whom it dials and
//! whom it releases (`neighbours/plan.rs`). It tells the router of models that no neighbour serves,
//! and on a request for one it dials a member that serves it (`offers.rs`).
//!
//! # Failure
//! The roster has no failure of its own. It skips and counts what does not verify. It tries a
//! failed write again every 5 s, except a user's, who is told; a revocation holds whether it could
//! be written or not. A session that spent its restarts is stopped and its links are closed; a
//! session that a `Cut` cannot reach is killed. When another member claims that this node was
//! revoked or has expired, only the dials of that member stop, unless the claim can be verified or
//! is the owner's: then the members that share the ticket are cut off too.
//!
//! # After restart
//! The roster reloads tickets, revocations, members (and which of them are trusted) and its last
//! stamp from the store. Publisher and transport answer its resync. Sessions keep running, and
//! their admissions hold: each presents its peer's credential again, reports again that it is
//! active, and names its peer's record; new sessions wait until all is loaded. Links that came up
//! in between are closed by their own handshakes' deadline and dialled again.

mod advert;
mod choices;
mod durable;
mod effects;
mod eviction;
mod gate;
mod handlers;
mod identity;
mod introductions;
mod members;
mod naming;
mod neighbours;
mod offers;
mod relays;
mod rows;
mod tickets;
mod users;

use advert::Advert;
use choices::Choices;
use durable::Durable;
use effects::Step;
use gate::Gate;
use identity::Identity;
use introductions::Introductions;
use kernel::{Ctx, Deadline, Entropy, Exit, Failure, Machine, Outbox, Reasons, Signal, View};
use members::Members;
use messages::observer::NetworkFact;
use messages::roster::{Input, Seed};
use messages::{Address, Message, Micros, Mono, NetworkId, Now, TicketKey};
use naming::Naming;
use neighbours::{Link, Neighbours};
use offers::Offers;
use relays::{Notify, Relays};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Membership of one network.
#[derive(Debug, Serialize, Deserialize)]
pub struct Roster {
    node: Identity,
    entropy: Entropy,
    members: Members,
    neighbours: Neighbours,
    introductions: Introductions,
    gate: Gate,
    advert: Advert,
    offers: Offers,
    relays: Relays,
    durable: Durable,
    choices: Choices,
    naming: Naming,
    /// The ticket of the credential that this node was started with.
    joined_by: Option<TicketKey>,
    /// When this node took another credential: peers may refuse the earlier one for a while.
    renewed_at: Option<Mono>,
    rejoining: users::Rejoining,
    /// When to drop expired members.
    sweep_at: Mono,
    /// Until when users are told that another node has this one's identity.
    duplicate_until: Option<Mono>,
    /// The fact that the observer was told last.
    fact: Option<NetworkFact>,
    /// Why data from peers, relays or the disk was skipped.
    skipped: Reasons,
}

impl Roster {
    /// The membership of the seed's network.
    #[must_use]
    pub fn new(seed: Seed, mut ctx: Ctx) -> Self {
        Self {
            members: Members::new(seed.me, &seed.contacts),
            neighbours: Neighbours::new(seed.me, seed.neighbourhood),
            introductions: Introductions::default(),
            gate: Gate::default(),
            advert: Advert::default(),
            offers: Offers::new(),
            relays: Relays::new(&seed),
            durable: Durable::new(seed.network, ctx.entropy.number()),
            sweep_at: Mono::default(),
            duplicate_until: None,
            fact: None,
            skipped: Reasons::default(),
            entropy: ctx.entropy,
            choices: Choices::default(),
            naming: Naming::default(),
            joined_by: seed.credential.own_ticket(),
            renewed_at: None,
            rejoining: users::Rejoining::default(),
            node: Identity::new(seed, ctx.signer),
        }
    }
}

impl Machine for Roster {
    type Input = Input;

    #[expect(clippy::too_many_lines, reason = "an arm for each input")]
    fn handle(&mut self, now: Now, input: Input, outbox: &mut Outbox) -> Result<(), Failure> {
        let step = &mut Step::new(now, self.node.seed.network, outbox);
        match input {
            Input::Loaded(items) => self.on_loaded(items, step),
            Input::Committed(token) => self.on_committed(token, step),
            Input::CommitFailed(token) => self.on_commit_failed(token, step),
            Input::Bound(addrs) => self.on_bound(&addrs, step),
            Input::Relayed => self.neighbours.relayed(now.mono, &mut self.entropy),
            Input::LinkUp {
                peer,
                link: id,
                dialled,
            } => self.decide(step, |it, cx| it.link_up(cx, peer, Link { id, dialled })),
            Input::DialFailed { peer, why } => {
                if relays::may_have_moved(&why) {
                    self.call_member(peer, step);
                }
                self.neighbours.show_away(&self.members, peer, why);
                self.decide(step, |it, cx| [it.dial_failed(cx, peer)]);
            }
            Input::Judge { peer, credential } => self.on_judge(peer, &credential, step),
            Input::Active { peer } => self.on_active(peer, step),
            Input::Ended { peer, why } => {
                let why = self.unless_renewed(peer, why, step.now);
                self.decide(step, |it, cx| it.ended(cx.now, peer, why));
            }
            Input::Renewed { from, credential } => self.on_renewed(from, *credential, step),
            Input::Duplicate { .. } => self.duplicate_until = Some(now.mono + DUPLICATE_SHOWN),
            Input::InUse { peer } => self.decide(step, |it, cx| it.in_use(cx, peer)),
            Input::Wanted {
                model,
                is_served,
                named,
                wish,
                audience,
            } => {
                let mut providers: BTreeSet<_> = self.members.serving(model).collect();
                providers.extend(self.offers.providers(model));
                providers.retain(|peer| wish.iter().all(|wish| wish.allows(*peer)));
                providers.retain(|peer| audience.includes(*peer));
                self.decide(step, |it, cx| it.wanted(cx, providers, is_served, &named));
            }
            Input::Introduced { from, entries } => self.on_introduced(from, entries, step),
            Input::Revoked { from, record } => {
                match self.gate.check_revocation(&self.node, &record) {
                    Ok(Some(ticket)) => self.revoke(ticket, &record, Some(from), step),
                    Ok(None) => {}
                    Err(why) => self.skipped.add(why),
                }
            }
            Input::Confirm { from, shown } => self.on_confirm(from, shown, step),
            Input::Who { peer, authors } => self.on_who(peer, &authors, step),
            Input::Offers(offers) => self.on_offers(offers, step),
            Input::Serves(serves, accepting) => {
                if let Some(serves) = self.advert.set_serves((serves, accepting)) {
                    step.sessions(self.neighbours.sessions().live_peers(), &serves);
                }
            }
            Input::Load(load) => {
                if let Some(load) = self.advert.set_load(load) {
                    step.sessions(self.neighbours.sessions().live_peers(), &load);
                }
            }
            Input::Own(value) => {
                self.advert.set_value(value);
                self.publish(step);
            }
            Input::Admin { query, request } => {
                if let Err(why) = self.on_admin(query, request, step) {
                    step.refuse(query, why);
                }
            }
            Input::Rejoined => self.rejoining.begin(step.now),
            Input::Signaler => self.notify([Notify::Signaler], step),
            Input::Unanswered(mut peers) => {
                peers.retain(|peer| !self.neighbours.sessions().is_live(*peer));
                for peer in peers {
                    self.call_member(peer, step);
                }
            }
            Input::Called {
                peer,
                key,
                addrs,
                attempt,
            } => self.on_called((peer, key), &addrs, attempt, step),
            Input::Seek { peer, at } => self.seek(peer, at.as_slice(), step),
            Input::Leave => self.neighbours.leave(),
        }
        self.plan_members(step.now);
        self.settle(step);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, outbox: &mut Outbox) -> Result<(), Failure> {
        let step = &mut Step::new(now, self.node.seed.network, outbox);
        match signal {
            Signal::Started(incarnation) => {
                self.sweep_at = now.mono + SWEEP;
                for who in watched_actors(step.network) {
                    step.outbox.watch(who);
                    self.resend(who, step);
                }
                if incarnation.n > 1 {
                    // The router has what an earlier incarnation told it.
                    self.offers.tell_again(now.mono + SWEEP);
                }
            }
            Signal::Down {
                who: Address::Session(network, peer),
                why,
                ..
            } if network == step.network => {
                self.decide(step, |it, cx| it.down(cx.now, peer, &why));
            }
            Signal::Down { .. } => {}
            Signal::Returned { message, why } => self.on_returned(&message, why, step),
        }
        self.settle(step);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        !matches!(who, Address::Session(..))
    }

    fn resends(&self, message: &Message) -> bool {
        use messages::ports::transport::Command::{Attach, Relays, Revoked};
        matches!(
            message,
            Message::Transport(Attach(_) | Relays { .. } | Revoked { .. })
                | Message::Publisher(..)
                | Message::Observer(_)
                | Message::GossipStore(..)
        )
    }

    fn lose(&mut self, now: Now, who: Address, _why: &Exit, out: &mut Outbox) {
        if who == Address::Transport {
            let step = &mut Step::new(now, self.node.seed.network, out);
            self.decide(step, Neighbours::transport_down);
        }
    }

    fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        self.resend(who, &mut Step::new(now, self.node.seed.network, out));
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            self.neighbours.deadline(&self.members),
            self.introductions.deadline(),
            self.offers.deadline(),
            self.durable.deadline(),
            self.naming.deadline(),
            Deadline::at(
                self.duplicate_until,
                "forget the other node of this identity",
            ),
            Deadline::at(self.sweep_at, "drop members whose time is over"),
        ])
    }

    fn on_deadline(&mut self, now: Now, outbox: &mut Outbox) -> Result<(), Failure> {
        let step = &mut Step::new(now, self.node.seed.network, outbox);
        step.store(self.durable.take_due(now.mono));
        let own = self.gate.check_own(&self.node.seed, now.wall);
        self.follow_own(own, &[], step);
        let is_out = self.gate.is_out();
        self.decide(step, |it, cx| it.dial(cx, is_out));
        self.decide(step, Neighbours::trim);
        self.tell_router(step);
        if self
            .introductions
            .deadline()
            .is_some_and(|due| due.at <= now.mono)
        {
            self.catch_up(step);
        }
        if self.durable.take_members_due(now.mono) {
            step.store(self.durable.write_members(|| self.members.take_dirty()));
            self.plan_members(step.now);
        }
        self.duplicate_until.take_if(|until| *until <= now.mono);
        if self.sweep_at <= now.mono {
            self.sweep_at = now.mono + SWEEP;
            self.sweep(step);
        }
        self.settle(step);
        Ok(())
    }

    fn keep(&mut self, earlier: Self) {
        self.node.signer = earlier.node.signer;
    }

    fn view(&self) -> View {
        let phase = if self.durable.is_loading() {
            "loading"
        } else if self.neighbours.is_leaving() {
            "leaving"
        } else {
            "ready"
        };
        let neighbours = &self.neighbours;
        let facts = vec![
            ("members", self.members.len().to_string()),
            ("active", neighbours.sessions().counts().active.to_string()),
            ("dials", neighbours.in_flight().len().to_string()),
            ("skipped", self.skipped.to_string()),
            ("evicted", self.members.evictions().to_string()),
            (
                "refused for lack of room",
                neighbours.crowded_out().to_string(),
            ),
        ];
        View { phase, facts }
    }

    fn invariants(&self) {
        self.members.invariants(self.node.seed.me);
        self.neighbours.invariants();
        self.durable.invariants();
        self.gate.tickets().invariants();
        self.gate.revoked().invariants(self.durable.unwritten());
    }
}

/// The actors that a roster watches besides its sessions.
const fn watched_actors(network: NetworkId) -> [Address; 6] {
    [
        Address::Store,
        Address::Transport,
        Address::Observer,
        Address::Router,
        Address::Publisher(network),
        Address::GossipStore(network),
    ]
}

/// The time between checks for members that have expired or have earned their place. A session
/// checks its own peer's expiry each second, and the end of a session checks the place.
const SWEEP: Micros = Micros::from_secs(60);
/// A node that is rejected because another has its identity dials again each half a minute at
/// least, and both are told each time.
const DUPLICATE_SHOWN: Micros = Micros::from_secs(90);

#[cfg(test)]
mod tests;
