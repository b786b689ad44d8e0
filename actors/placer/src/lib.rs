//! Placer: keeps this node's share of the model copies that its networks' owners ask for.
//!
//! # Role
//! Every placer plans the whole network from the replicated records (`cluster.rs`, `plan.rs`), and
//! claims the missing copies that fall to it (`copies.rs`). There is no leader. It takes none
//! without a budget from its own user, and alone adds and removes copies while the node runs.
//!
//! # Inputs
//! `placer::Input`: members and the budget from the observer, records from the gossip stores,
//! holds from the lender, the inventory from the library, folders from the fetcher, and results
//! from the downloader. `Down` of all these.
//!
//! # Output
//! To the gossip stores: this node's holdings, and on an owner the latest targets. To the
//! downloader: one order at a time. To the fetcher: deletions. To the library: rescans. To the
//! observer: how far each target is met. It is *copying* from giving an order until it ends.
//!
//! | input      | in phase | next phase |
//! |------------|----------|------------|
//! | order ends | copying  | idle       |
//!
//! # Invariants
//! An order fits in the budget, and none runs while the node is held. Only a placed copy is
//! deleted, and only after enough computers have promised to keep theirs (`removal.rs`), or if its
//! user has the same model. A promise needs the digest of what is on the disk now. A copy that its
//! user has deleted is not fetched again until the budget changes or the target is set again. There
//! is no deadline unless a network has a target.
//!
//! # Failure
//! Never fails. A failed copy is published with its reason, so another computer takes it, and is
//! retried with backoff.
//!
//! # After restart
//! It continues from its own record and the disk. Missing copies get a new grace time, and nothing
//! is removed until any earlier promise has expired.

mod cluster;
mod copies;
mod network;
mod plan;
mod removal;
#[cfg(test)]
mod tests;

use kernel::{Ctx, Deadline, Entropy, Failure, Machine, Outbox, Signal, View};
use messages::library::Inventory;
use messages::observer::{self, Fact, FactKey};
use messages::placer::{Content, CopyId, Folder, Input, Listing, Order, PlacementFact, Seed};
use messages::ports::fetcher;
use messages::{
    Address, Follower, Message, Micros, Mono, NetworkId, Now, Token, downloader, gossip_store,
    lender, library,
};
use network::{Local, Network};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Changes that arrive together are planned together.
const BATCH: Micros = Micros::from_millis(200);
/// The interval between plans while a wait is running.
const TICK: Micros = Micros::from_secs(4);
/// The interval between listings of the folders, which a user may delete. It is also their timeout.
const LIST_EVERY: Micros = Micros::from_secs(60);

/// Keeps copies of models. See the crate documentation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Placer {
    seed: Seed,
    entropy: Entropy,
    networks: BTreeMap<NetworkId, Network>,
    /// Whether the node is held, and whether it sleeps. `None` until the lender has reported.
    terms: Option<(bool, bool)>,
    /// `None` until the library has reported one in which all digests are known.
    inventory: Option<Inventory>,
    disk: Listing,
    /// The token of the listing that is awaited. Nothing is decided meanwhile.
    listing: Option<Token>,
    list_at: Mono,
    /// When the last one arrived.
    listed: Mono,
    /// What the last listing had to delete. If that failed, it waits for the next one.
    deleted: Vec<Folder>,
    order: Option<Order>,
    plan_at: Option<Mono>,
    shown: BTreeMap<NetworkId, PlacementFact>,
}

impl Placer {
    /// Creates a placer that knows no network yet.
    #[must_use]
    pub fn new(seed: Seed, ctx: Ctx) -> Self {
        Self {
            seed,
            entropy: ctx.entropy,
            networks: BTreeMap::new(),
            terms: None,
            inventory: seed.holds.is_none().then(Inventory::default),
            disk: Listing::default(),
            listing: None,
            list_at: Mono(0),
            listed: Mono(0),
            deleted: Vec::new(),
            order: None,
            plan_at: None,
            shown: BTreeMap::new(),
        }
    }

    fn is_active(&self) -> bool {
        self.networks.values().any(Network::is_active)
    }

    fn plan_by(&mut self, at: Mono) {
        if self.is_active() {
            self.plan_at = Some(self.plan_at.map_or(at, |due| due.min(at)));
        }
    }

    /// Has the fetcher delete these folders, and list the rest.
    fn list(&mut self, now: Mono, delete: Vec<Folder>, out: &mut Outbox) {
        (self.list_at, self.deleted) = (now + LIST_EVERY, delete.clone());
        if self.seed.holds.is_some() {
            let token = *self.listing.insert(Token(self.entropy.number()));
            let files = self.inventory.iter().flat_map(Inventory::files);
            let is_targeted = |model| self.networks.values().any(|it| it.has_target(model));
            let paths = files
                .filter(|it| is_targeted(it.id))
                .map(|it| it.path.clone());
            let command = fetcher::Command::Placed(token, delete, paths.collect());
            out.tell(Message::Fetcher(command));
        }
    }

    /// Asks the library to rescan unless it has exactly the placed copies that are on disk, and
    /// knows what has become of them and of the user's files beside them.
    fn sync_library(&self, out: &mut Outbox) {
        let files = self.inventory.iter().flat_map(Inventory::files);
        let listed = BTreeSet::from_iter(files.filter_map(|it| CopyId::folder_of(&it.path)));
        let complete = self.disk.folders.iter().filter(|it| it.is_complete);
        let is_outdated = |inventory: &Inventory| {
            let mut entries = inventory.entries.iter();
            entries.any(|it| match self.disk.files.get(&it.file.path) {
                Some(Content::Missing) => inventory.has_placed(it.file.id),
                Some(content) => it.is_placed() && *content != Content::Model(it.file.id),
                None => false,
            })
        };
        if listed != complete.map(|it| &*it.name).collect()
            || self.inventory.iter().any(is_outdated)
        {
            out.tell(Message::Library(library::Input::Rescan));
        }
    }

    fn set_order(&mut self, order: Option<Order>, out: &mut Outbox) {
        self.order.clone_from(&order);
        let order = downloader::Input::Place(order.map(Box::new));
        out.tell(Message::Downloader(order));
    }

    fn show(&mut self, network: NetworkId, fact: PlacementFact, out: &mut Outbox) {
        let nothing = PlacementFact::default();
        if *self.shown.get(&network).unwrap_or(&nothing) != fact {
            self.shown.insert(network, fact.clone());
            let (key, fact) = (FactKey::Placement(network), Fact::Placement(fact));
            out.tell(Message::Observer(observer::Input::Fact(key, fact.into())));
        }
    }

    fn plan(&mut self, now: Now, out: &mut Outbox) {
        let (Some((is_held, sleeps)), Some(inventory)) = (self.terms, &self.inventory) else {
            return;
        };
        let running = self.order.as_ref().map(Order::copy);
        let local = Local {
            holds: self.seed.holds,
            is_held,
            sleeps,
            inventory,
            folders: &self.disk.folders,
            files: &self.disk.files,
            is_just_listed: now.mono.since(self.listed) <= BATCH,
            running,
        };
        let (mut orders, mut delete, mut facts, mut is_waiting) = (vec![], vec![], vec![], false);
        for (id, network) in &mut self.networks {
            let decisions = network.decide(now, *id, &local, &mut self.entropy);
            if !decisions.publish.is_empty() {
                let publish = gossip_store::Input::Publish(decisions.publish);
                out.tell(Message::GossipStore(*id, publish));
            }
            orders.extend(decisions.orders);
            delete.extend(decisions.delete);
            facts.push((*id, network.fact(decisions.targets)));
            is_waiting |= decisions.is_waiting;
        }
        for (network, fact) in facts {
            self.show(network, fact, out);
        }
        delete.retain(|it| !self.deleted.contains(it));
        let is_running = |it: &Order| Some(it.copy()) == running;
        if running.is_some() && !orders.iter().any(is_running) {
            self.set_order(None, out);
            // What it has written counts against the budget.
            self.list(now.mono, delete, out);
        } else if !delete.is_empty() {
            self.list(now.mono, delete, out);
        } else if running.is_none() && !orders.is_empty() {
            self.set_order(orders.into_iter().next(), out);
        }
        if is_waiting {
            self.plan_by(now.mono + TICK);
        }
    }

    fn on_copied(
        &mut self,
        now: Mono,
        copy: CopyId,
        result: &Result<(), downloader::Failure>,
        out: &mut Outbox,
    ) {
        if self.order.as_ref().is_some_and(|it| it.copy() == copy) {
            // A repetition of the order may be on its way.
            self.set_order(None, out);
            let network = self.networks.entry(copy.network).or_default();
            network.on_copied(now, copy.model, result);
        }
        self.list(now, Vec::new(), out);
    }
}

impl Machine for Placer {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let (now, mut at) = (now.mono, now.mono + BATCH);
        match input {
            Input::Network(view) => {
                let network = self.networks.entry(view.id).or_default();
                network.on_view(now, &view);
                let targets = self.shown.get(&view.id).map(|it| it.targets.clone());
                let fact = network.fact(targets.unwrap_or_default());
                self.show(view.id, fact, out);
            }
            Input::Records(records) => {
                if records.is_all {
                    out.watch(Address::GossipStore(records.network));
                }
                let network = self.networks.entry(records.network).or_default();
                let is_first = !network.is_active();
                if network.on_records(now, *records) || is_first {
                    // A promise needs a fresh look at the disk.
                    self.list(now, Vec::new(), out);
                }
            }
            Input::Terms { is_held, sleeps } => {
                (self.terms, at) = (Some((is_held, sleeps)), now);
            }
            Input::Inventory(inventory) => {
                if inventory.files().all(|it| it.is_checked) {
                    self.inventory = Some(*inventory);
                    // The last listing may lack its new files.
                    self.list_at = now;
                }
            }
            Input::Listing(token, listing) => {
                if self.listing.take_if(|it| *it == token).is_some() {
                    (self.disk, self.listed, at) = (listing, now, now);
                    self.sync_library(out);
                }
            }
            Input::Copied(copy, result) => self.on_copied(now, copy, &result, out),
        }
        self.plan_by(at);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        if let Signal::Started(_) = signal {
            let all = [Address::Observer, Address::Lender].into_iter();
            let own = DOWNLOADING
                .into_iter()
                .filter(|_| self.seed.holds.is_some());
            for who in Vec::from_iter(all.chain(own)) {
                self.follow(now, who, out);
            }
        }
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        matches!(
            who,
            Address::Observer | Address::Lender | Address::GossipStore(_)
        ) || DOWNLOADING.contains(&who)
    }

    fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Observer {
            out.tell(Message::Observer(observer::Input::Follow(Follower::Placer)));
            self.shown.clear();
        } else if who == Address::Lender {
            out.tell(Message::Lender(lender::Input::AttachPlacer));
        } else if who == Address::Library {
            out.tell(Message::Library(library::Input::AttachPlacer));
        } else if who == Address::Downloader {
            self.set_order(self.order.clone(), out);
        } else if let Address::GossipStore(network) = who {
            self.networks.entry(network).or_default().republish();
        } else {
            self.list_at = now.mono;
        }
        self.plan_by(now.mono + BATCH);
    }

    fn deadline(&self) -> Option<Deadline> {
        let plan_at = self.plan_at.filter(|_| self.listing.is_none());
        Deadline::earliest([
            Deadline::at(plan_at, "plan the copies"),
            Deadline::at(self.is_active().then_some(self.list_at), "list the copies"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.is_active() && self.list_at <= now.mono {
            self.list(now.mono, Vec::new(), out);
            self.plan_by(now.mono);
            // Its result may have met a full mailbox.
            if self.order.is_some() {
                self.set_order(self.order.clone(), out);
            }
        }
        if self.listing.is_none() && self.plan_at.take_if(|at| *at <= now.mono).is_some() {
            self.plan(now, out);
        }
        Ok(())
    }

    fn view(&self) -> View {
        let targets = self.shown.values().flat_map(|it| &it.targets);
        let unmet = targets.clone().filter(|it| it.unmet > 0);
        View {
            phase: if self.order.is_some() {
                "copying"
            } else {
                "idle"
            },
            facts: vec![
                ("targets", targets.count().to_string()),
                ("unmet", unmet.count().to_string()),
                ("copies", self.disk.folders.len().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        assert!(
            self.order.is_none() || self.seed.holds.is_some(),
            "an order without a downloader"
        );
    }
}

/// The actors that only a node that downloads models has.
const DOWNLOADING: [Address; 3] = [Address::Library, Address::Downloader, Address::Fetcher];
