//! GossipStore: replicates a network's records.
//!
//! # Role
//! Keeps one signed register per (kind, author, id) for all data that members share. New local
//! records are pushed to all neighbours immediately. If a push is lost, an anti-entropy sync
//! compares digests with a neighbour and fetches the difference. The store does not interpret
//! records, and authors them only on behalf of users and other actors.
//!
//! # Inputs
//! `gossip_store::Input`: members and revoked tickets from the roster, neighbours and their frames
//! from sessions, this node's offer from the catalog publisher, and rows and commit results from
//! the store.
//!
//! # Output
//! `Session::Gossip` to neighbours, and commits to the store. To the roster: credentials that a
//! neighbour presents for an unknown author, and a neighbour's queries about authors. To the
//! catalog publisher: whether members may use this node. To the observer, once subscribed: the
//! same, and whether members may copy files. To the lender: the records that define network-wide
//! limits, and to the placer those of targets. To the router: its two settings, once set.
//!
//! Sessions control admission: frames from a neighbour without an active session are dropped. The
//! store is *loading* until it has read its durable rows, and *open* afterwards. While loading, it
//! tracks neighbours but sends them nothing. An established store waits one to two seconds before
//! syncing with a new neighbour, by which time they usually agree.
//!
//! A network may have more members than any node meets. If a record's author is not in the roster,
//! the store *holds* the record and asks the sender for the author's credential. It accepts the
//! record once the roster confirms that credential.
//!
//! | input             | in phase | next phase |
//! |-------------------|----------|------------|
//! | Loaded            | loading  | open       |
//! | Loaded, neighbour | loading  | open       |
//!
//! # Invariants
//! A record is kept if and only if its author signed it for this network and is a member that the
//! roster lists or has confirmed, with a ticket that is neither expired nor revoked. Each register
//! keeps the record with the greatest (stamp, digest). Local records are durable before they are
//! published. The store syncs with one neighbour at a time, with one query in flight. It sends and
//! accepts opt-in records only while this node shares them.
//!
//! # Failure
//! Fails only if a database row is unreadable, because that row might deny access. Rejected records
//! are counted, and unanswered queries time out. Lost broadcasts are repaired by the next sync,
//! which runs soon after a session starts, when a neighbour announces changes, and once a minute.
//!
//! # After restart
//! Reloads its durable state. Sessions and the roster see the `Down` and resend neighbours and
//! members, and the catalog publisher republishes its values. Unwritten records are recovered by
//! syncing with neighbours.

mod admin;
mod broadcast;
mod confirmed;
mod effects;
mod feed;
mod loading;
mod neighbours;
mod offers;
mod own;
mod receive;
mod registers;

mod shares;
mod sync;
#[cfg(test)]
mod tests;
mod tree;
mod unknown;
mod writing;

use admin::{Admin, NO_ROOM, NOT_WRITTEN, Reply, refused};
use broadcast::Trees;
use confirmed::{CONFIRMED_MAX, Confirmed};
use effects::answer;
use feed::Feed;
use kernel::{Ctx, Deadline, Exit, Failure, Machine, Outbox, ReturnReason, Signal, Signer, View};
use loading::{Loading, Rows};
use messages::gossip_store::{AdminRequest, Fact, Input, Seed, Setting};
use messages::ports::control::Answer;
use messages::ports::store::{Command, Item};
use messages::wire::{Gossip, RootDigests};
use messages::{
    Address, Credential, Message, Mono, NodeId, Now, TicketKey, Token, catalog_publisher,
    peer_session, roster,
};
use neighbours::{NEIGHBOURS_MAX, Neighbours};
use offers::Offers;
use own::Own;
use receive::{Counts, Dropped};
use registers::{Ground, Registers};

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use sync::Syncs;
use unknown::UnknownAuthors;
use writing::Writing;

/// Replicates a network's records. See the crate documentation.
#[derive(Debug, Serialize, Deserialize)]
pub struct GossipStore {
    #[serde(skip, default = "kernel::no_signer")]
    signer: Arc<dyn Signer>,
    /// `None` once the durable rows are loaded.
    loading: Option<Loading>,
    registers: Registers,
    confirmed: Confirmed,
    unknown: UnknownAuthors,
    neighbours: Neighbours,
    /// Skipped because the library's state is not serialisable.
    #[serde(skip)]
    trees: Trees,
    sync: Syncs,
    own: Own,
    offers: Offers,
    admin: Admin,
    lender: Feed,
    placer: Feed,
    /// The settings that the router was last sent.
    routing_told: admin::Routing,
    writing: Writing,
    /// Retry state for the database, and for a catalog publisher or observer with a full mailbox.

    /// Whether the observer has subscribed to the sharing settings.
    is_observed: bool,
    /// The next time a record or membership may expire or need renewal.
    due_at: Option<Mono>,
    /// The root digests after the last step, for display.
    digests: Option<RootDigests>,
    counts: Counts,
}

impl GossipStore {
    /// Creates a store in the loading phase.
    #[must_use]
    pub fn new(seed: Seed, mut ctx: Ctx) -> Self {
        let trees = Trees::new(seed.me, &mut ctx);
        let mut registers = Registers::new(seed.network, seed.me);
        // The roster lists only the other members.
        registers.admit(seed.me, Ground::Member, None);
        Self {
            own: Own::default(),
            signer: ctx.signer,
            loading: Some(Loading::default()),
            registers,
            confirmed: Confirmed::new(CONFIRMED_MAX),
            unknown: UnknownAuthors::default(),
            trees,
            sync: Syncs::default(),
            offers: Offers::default(),
            admin: Admin::new(seed.shares),
            lender: Feed::default(),
            placer: Feed::default(),
            routing_told: admin::Routing::UNSET,
            writing: Writing::new(ctx.entropy.number()),
            neighbours: Neighbours::new(ctx.entropy),

            is_observed: false,
            due_at: None,
            digests: None,
            counts: Counts::default(),
        }
    }

    fn on_loaded(&mut self, now: Now, items: Vec<Item>, out: &mut Outbox) -> Result<(), Failure> {
        let Some(loading) = self.loading.take() else {
            self.tell_accepting(out);
            return Ok(());
        };
        let rows = Rows::decode(items)?;
        self.apply(rows.settings);
        self.confirmed.load(rows.authors, &mut self.registers);
        self.registers.load(now.wall, rows.records);
        self.send(Trees::announce(&self.neighbours), out);
        self.tell_accepting(out);
        let (facts, offer, requests) = loading.finish();
        self.publish(now, facts);
        if let Some(offer) = offer {
            self.on_offer(now, offer);
        }
        for (reply, request) in requests {
            self.on_admin(now, reply, request, out);
        }
        Ok(())
    }

    fn apply(&mut self, settings: Vec<Setting>) {
        if self.admin.apply(settings) {
            self.neighbours.exchange_opt_in();
        }
    }

    fn on_member(&mut self, now: Now, member: NodeId, ticket: Option<TicketKey>) {
        self.registers.admit(member, Ground::Member, ticket);
        if let Some((from, held)) = self.unknown.take(member) {
            self.take_all(now, from, &held);
        }
    }

    fn on_confirmed(&mut self, now: Now, confirmed: Vec<(NodeId, Credential)>) {
        for (author, proof) in confirmed {
            let is_admitted = self.confirmed.confirm(author, proof, &mut self.registers);
            kernel::sometimes!(!is_admitted, "gossip store: an author is rejected");
            let held = self.unknown.take(author);
            if is_admitted && let Some((from, held)) = held {
                self.take_all(now, from, &held);
            }
        }
    }

    fn on_gone(&mut self, now: Mono, peer: NodeId) {
        self.neighbours.remove(peer);
        self.trees.gone(now, peer);
        self.unknown.gone(peer);
        self.sync.gone(peer);
    }

    fn publish(&mut self, now: Now, facts: Vec<Fact>) {
        for fact in facts {
            self.own
                .publish(now.wall, fact, &self.registers, &*self.signer);
        }
    }

    fn on_offer(&mut self, now: Now, mut facts: Vec<Fact>) {
        if let Some(loading) = &mut self.loading {
            return loading.defer_offer(facts);
        }
        self.offers
            .replace(now, &mut facts, &self.own, &self.registers);
        self.publish(now, facts);
    }

    fn withdraw_offers(&mut self, now: Now) {
        let withdrawals = self.offers.take_due(now.mono, &self.own, &self.registers);
        self.publish(now, withdrawals);
    }

    fn on_admin(&mut self, now: Now, to: Reply, request: AdminRequest, out: &mut Outbox) {
        let (own, registers, signer) = (&mut self.own, &self.registers, &*self.signer);
        let at_once = match &mut self.loading {
            Some(loading) => loading.defer_request(to, request),
            None => self
                .admin
                .request(now.wall, to, request, own, registers, signer),
        };
        if let Some(at_once) = at_once {
            answer(vec![to], &at_once, out);
        }
    }

    fn on_committed(&mut self, now: Now, token: Token, out: &mut Outbox) {
        self.writing.committed(token);
        if let Some((reply, settings)) = self.admin.end_commit(token) {
            self.apply(settings);
            self.tell_accepting(out);
            answer(Vec::from_iter(reply), &Answer::Done, out);
        }
        for (key, signed) in self.own.end_commit(token) {
            let merged = self.merge(now.wall, &signed);
            if merged == Ok(true) {
                self.own.on_durable(now.mono, key);
            }
            let stamp = signed.record.stamp;
            if merged.is_ok() {
                self.registers.mark_written(&key);
                answer(self.admin.on_durable(key, stamp), &Answer::Done, out);
            } else {
                kernel::sometimes!(true, "gossip store: an own record is rejected");
                // Marking the register as changed deletes the rejected record's row.
                self.registers.mark_changed([key]);
                answer(self.admin.on_lost(key, stamp), &refused(NO_ROOM), out);
            }
        }
    }

    /// Fails the user requests waiting on this commit and requeues the other writes.
    fn on_commit_failed(&mut self, now: Mono, token: Token, out: &mut Outbox) {
        if let Some((reply, _)) = self.admin.end_commit(token) {
            return answer(Vec::from_iter(reply), &refused(NOT_WRITTEN), out);
        }
        for (key, signed) in self.own.end_commit(token) {
            let stamp = signed.record.stamp;
            let newest = self.own.newest_pending(&key);
            if newest.is_some_and(|newest| newest.record.stamp > stamp) {
                // Requests waiting for this record now wait for the newer one.
                continue;
            }
            let waiting = self.admin.on_lost(key, stamp);
            if waiting.is_empty() {
                self.own.retry(key, signed);
            }
            answer(waiting, &refused(NOT_WRITTEN), out);
        }
        if self.writing.failed(now, token) {
            self.writing.retry(&mut self.registers, &mut self.confirmed);
        }
    }

    /// Schedules a retry of the in-flight requests that the database lost.
    fn on_store_down(&mut self, now: Mono, why: &Exit) {
        kernel::sometimes!(!why.is_crash(), "gossip store: the store is away");
        self.own.store_down();
        self.admin.store_down();
        self.writing.store_down(now);
        self.writing.retry(&mut self.registers, &mut self.confirmed);
        if let Some(loading) = &mut self.loading {
            loading.ask_later(now);
        }
    }

    /// Handles a returned message. Any not matched here is recovered by a `Down` or a retry.
    fn on_returned(&mut self, now: Mono, message: &Message, why: ReturnReason, out: &mut Outbox) {
        if let Message::Store(Command::Commit { token, .. }) = message {
            kernel::sometimes!(true, "gossip store: the store has no room for a write");
            self.on_commit_failed(now, *token, out);
        } else if let Message::Session(_, peer, input) = message {
            if why == ReturnReason::NoActor {
                // The session crashed, so it cannot report the neighbour as gone.
                self.on_gone(now, *peer);
            } else if let peer_session::Input::Gossip(gossip) = input
                && matches!(**gossip, Gossip::Update(_) | Gossip::Tree(..))
            {
                kernel::sometimes!(true, "gossip store: a session rejects an update");
                if let Some(neighbour) = self.neighbours.get_mut(*peer) {
                    neighbour.set_behind();
                }
            }
        } else if let Message::Publisher(_, catalog_publisher::Input::Accepting(_)) = message {
            // An absent publisher requests the setting when it restarts.
            kernel::sometimes!(
                why.is_full(),
                "gossip store: the publisher has no room for the owner's choice"
            );
        } else if message.to() == Address::Lender && why.is_full() {
            self.lender = Feed::Waiting;
        } else if message.to() == Address::Placer && why.is_full() {
            self.placer = Feed::Waiting;
        } else if let Message::Roster(_, roster::Input::Offers(offers)) = message
            && why.is_full()
        {
            self.offers.returned(now, offers);
        }
    }
}

fn short(digests: &RootDigests) -> String {
    let opt_in = digests.opt_in.unwrap_or_default();
    format!("{:016x} {:016x}", digests.public.short(), opt_in.short())
}

impl Machine for GossipStore {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Loaded(items) => self.on_loaded(now, items, out)?,
            Input::Committed(token) => self.on_committed(now, token, out),
            Input::CommitFailed(token) => self.on_commit_failed(now.mono, token, out),
            Input::Members(members) => {
                let ids = members.iter().map(|(member, _)| *member).collect();
                self.registers.retain_members(&ids);
                for (member, ticket) in members {
                    self.on_member(now, member, ticket);
                }
            }
            Input::Member(member, ticket) => self.on_member(now, member, ticket),
            Input::Named(members) => self.admin.set_members(*members),
            Input::NotMember(member) => self.registers.withdraw(member, Ground::Member),
            Input::Evicted(id, proof) => self.confirmed.evict(id, proof, &mut self.registers),
            Input::Confirmed(confirmed) => self.on_confirmed(now, confirmed),
            Input::NotConfirmed { from, authors } => {
                let resync = self.unknown.not_confirmed(now.mono, from, &authors);
                self.neighbours.resync(resync);
            }
            Input::Revoked(tickets) => {
                let resync = self.confirmed.revoke(tickets, &mut self.registers);
                self.neighbours.resync(resync);
            }
            Input::Active(peer) => {
                if self.neighbours.add(now.mono, peer) {
                    // The peer's session may have restarted, and its store with it.
                    self.trees.gone(now.mono, peer);
                }
                let frames = self.trees.add(now.mono, peer, &mut self.neighbours);
                if self.loading.is_none() {
                    self.send(frames, out);
                }
            }
            Input::Gone(peer) => self.on_gone(now.mono, peer),
            // Safe to drop: neighbours retry queries, and the first sync recovers lost updates.
            Input::Heard(..) if self.loading.is_some() => {
                self.counts.dropped.add(Dropped::NotLoaded);
            }
            Input::Heard(peer, gossip) => self.on_heard(now, peer, *gossip, out),
            Input::Publish(facts) => match &mut self.loading {
                Some(loading) => loading.defer_facts(facts),
                None => self.publish(now, facts),
            },
            Input::Offer(facts) => self.on_offer(now, facts),
            Input::Attach => self.tell_accepting(out),
            Input::Observe => {
                self.is_observed = true;
                self.tell_sharing(out);
            }
            Input::Withdraw => {
                self.own.leave(now.mono);
                self.offers.leave(now.mono);
                self.withdraw_offers(now);
            }
            Input::Admin {
                query,
                asker,
                request,
            } => self.on_admin(now, (query, asker), *request, out),
        }
        self.settle(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(_) => {
                self.sync.plan_refresh(now.mono, &mut self.neighbours);
                out.watch(Address::Store);
                self.load(now.mono, out);
            }
            Signal::Down { .. } => {}
            Signal::Returned { message, why } => self.on_returned(now.mono, &message, why, out),
        }
        self.settle(now, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        matches!(
            who,
            Address::Store | Address::Lender | Address::Placer | Address::Router
        )
    }

    fn resends(&self, message: &Message) -> bool {
        use catalog_publisher::Input::Accepting;
        matches!(
            message.to(),
            Address::Lender | Address::Placer | Address::Router | Address::Observer
        ) || matches!(message, Message::Publisher(_, Accepting(_)))
    }

    fn lose(&mut self, now: Now, who: Address, why: &Exit, _out: &mut Outbox) {
        if who == Address::Store {
            self.on_store_down(now.mono, why);
        } else if who == Address::Lender {
            self.lender = Feed::Waiting;
        } else if who == Address::Placer {
            self.placer = Feed::Waiting;
        }
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Lender {
            self.lender = Feed::Due;
        } else if who == Address::Placer {
            self.placer = Feed::Due;
        } else if who == Address::Router {
            use messages::router::Input::{SharedPrefill, Standby};
            let (network, routing) = (self.registers.network(), self.admin.routing);
            self.routing_told = routing;
            let standby = routing.standby.map(|it| Standby(network, it));
            let shared = routing.shared_prefill.map(|it| SharedPrefill(network, it));
            for input in standby.into_iter().chain(shared) {
                out.tell(Message::Router(input));
            }
        } else if who != Address::Store {
            self.tell_accepting(out);
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        let load = self.loading.as_ref().map(Loading::ask_at);
        // Nothing is sent to neighbours until the rows are loaded.
        let neighbours = self.neighbours.deadline().filter(|_| load.is_none());
        let refresh = (self.neighbours.len() > 0).then_some(self.sync.refresh_at());
        let offers = "withdraw an offer, or tell the roster of others";
        Deadline::earliest([
            Deadline::at(load, "ask the store again"),
            Deadline::at(self.writing.deadline(), "write again"),
            Deadline::at(self.sync.answer_until(), "an answer is late"),
            Deadline::at(neighbours, "a neighbour may be told more, or a sync is due"),
            Deadline::at(self.own.deadline(), "publish what changed"),
            Deadline::at(self.offers.deadline(), offers),
            Deadline::at(self.unknown.deadline(), "ask why an author belongs"),
            Deadline::at(self.trees.deadline(), "a broadcast's time comes"),
            Deadline::at(self.due_at, "a record's time comes"),
            Deadline::at(refresh, "the periodic sync is due"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.writing.on_deadline(now.mono);
        if matches!(&self.loading, Some(loading) if loading.ask_at() <= now.mono) {
            self.load(now.mono, out);
        }
        self.trees.on_deadline(now.mono, &mut self.neighbours);
        self.sync.on_deadline(now.mono, &mut self.neighbours);
        self.withdraw_offers(now);
        self.settle(now, out);
        Ok(())
    }

    fn keep(&mut self, earlier: Self) {
        (self.signer, self.trees) = (earlier.signer, earlier.trees);
    }

    fn view(&self) -> View {
        let root = self.digests.as_ref().map_or_else(String::new, short);
        View {
            phase: self.loading.as_ref().map_or("open", |_| "loading"),
            facts: vec![
                ("records", self.registers.len().to_string()),
                ("root", root),
                ("neighbours", self.neighbours.len().to_string()),
                ("in the tree", self.trees.neighbours().to_string()),
                ("to compare with", self.neighbours.to_compare()),
                ("confirmed", self.confirmed.len().to_string()),
                ("not heard of", self.unknown.len().to_string()),
                ("unsaved settings", self.admin.unsaved().to_string()),
                ("taken", self.counts.taken.to_string()),
                ("known already", self.counts.known.to_string()),
                ("refused", self.counts.refused.to_string()),
                ("dropped", self.counts.dropped.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        self.registers.invariants();
        self.unknown.invariants();
        self.confirmed.invariants();
        let count = self.neighbours.len();
        assert!(count <= NEIGHBOURS_MAX, "too many neighbours");
    }
}
