//! CatalogPublisher: advertises this node's models to a network.
//!
//! # Role
//! Collects each device's models and load, the owner's sharing setting and the node's addresses.
//! Publishes them immediately to peer sessions via the roster, and as records for all members.
//! There is one publisher per network. It also keeps the revocations that the roster cannot write,
//! and hands them to the roster's successor: a full disk and a crash must not let anyone back in.
//!
//! # Inputs
//! `catalog_publisher::Input`: models and load from workers, the owner's setting from the gossip
//! store, addresses and names from the roster, holds from the lender (which peers see as `busy`),
//! network cards from the waker, the relay signaler's startup, and an owner's departure from the
//! control socket. `Down` for all but the last three.
//!
//! # Output
//! To the roster: the model-to-device mapping ("serves"), the total load ("load") and this node's
//! own record ("own"). To the gossip store: the full offer ("offer") or its withdrawal
//! ("withdraw"). To the relay signaler, if the network has Nostr relays: the model names ("names").
//! "ask" sends `Attach` to a worker, the lender or the gossip store; "resync" asks and watches all
//! of them and the roster.
//!
//! The publisher is *waiting* until all of them have reported or two seconds have passed, then
//! *publishing*, and *leaving* once the node leaves. Outputs after "later" are batched and sent
//! shortly afterwards; "·" means no output. The table assumes one device.
//!
//! | input         | waiting                | publishing               | leaving                  |
//! |---------------|------------------------|--------------------------|--------------------------|
//! | Models        | later all              | serves, later all        | serves, later own        |
//! | Load          | load, later all        | load                     | load                     |
//! | Paces         | later all              | later own                | later own                |
//! | Accepting     | serves, later all      | serves, later own        | serves, later own        |
//! | Held          | serves, later all      | serves, later all        | serves, later own        |
//! | Names         | later all              | later own                | later own                |
//! | Cards         | later all              | later own                | ·                        |
//! | Unwritten     | later all              | ·                        | ·                        |
//! | Depart        | later all              | later own                | later own                |
//! | Reached       | later all              | later all                | later own                |
//! | Signaler      | later all, names       | later names              | ·                        |
//! | Leave         | withdraw, later own    | withdraw                 | withdraw                 |
//! | Started | resync, later all | resync, serves, later all | resync, serves, later all |
//! | Worker down   | watch, ask, later all  | watch, ask               | watch, ask               |
//! | Worker absent | later resync, all | serves, later resync, all | serves, later resync, own |
//! | Lender down   | watch, ask, later all  | watch, ask               | watch, ask               |
//! | Records down  | watch, ask, later all  | watch, ask, later offer  | watch, ask               |
//! | Roster down   | watch, later all       | watch, serves, later own | watch, serves, later own |
//! | Returned      | later resync, all      | later resync, own        | later resync, own        |
//! | Deadline      | own, offer             | own, offer               | own                      |
//!
//! # Invariants
//! Changes within 250 ms are published together. Nothing is published until the owner's setting is
//! known or the wait times out. Unchanged values are not republished.
//!
//! # Failure
//! Never fails. The models of a permanently stopped worker are withdrawn.
//!
//! # After restart
//! Resyncs all watched actors. The previous incarnation's records stay valid until then.

mod catalog;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use catalog::Catalog;
use kernel::{Ctx, Deadline, Exit, Failure, Machine, Outbox, Signal, View};
use messages::catalog_publisher::{Input, Seed};
use messages::gossip_store::Fact;
use messages::ports::nostr::{Lent, ServedModels};
use messages::{Address, List, Message, Micros, Mono, Now, SignedRecord};
use messages::{gossip_store, inference_worker, lender, relay_signaler, roster};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Advertises this node's models to one network.
#[derive(Debug, Serialize, Deserialize)]
pub struct CatalogPublisher {
    seed: Seed,
    catalog: Catalog,
    phase: Phase,
    /// When to publish pending changes.
    publish_at: Option<Mono>,
    /// The last offer sent to the gossip store, or `None` if it may not have one.
    offered: Option<Vec<Fact>>,
    /// The last version of this node's own record sent to the roster.
    own: Option<Bytes>,
    /// The last listing sent to the relay signaler.
    names: Option<(ServedModels, Lent)>,
    /// As many as the roster has room for.
    unwritten: BTreeMap<String, SignedRecord>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    /// The first publication is waiting for some actors to report.
    Waiting,
    Publishing,
    Leaving,
}

impl CatalogPublisher {
    /// Creates a publisher with an empty catalogue.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        Self {
            catalog: Catalog::new(&seed),
            seed,
            phase: Phase::Waiting,
            publish_at: None,
            offered: None,
            own: None,
            names: None,
            unwritten: BTreeMap::new(),
        }
    }

    fn on_started(&mut self, now: Now, out: &mut Outbox) {
        self.phase = Phase::Waiting;
        self.publish_at = Some(now.mono + REPORT_TIMEOUT);
        let mut all: Vec<_> = self.catalog.devices().map(Address::Worker).collect();
        let network = self.seed.network;
        all.push(Address::Lender);
        all.extend([Address::GossipStore(network), Address::Roster(network)]);
        for who in all {
            self.follow(now, who, out);
        }
    }

    /// Schedules a publication, batching changes that arrive close together.
    fn change(&mut self, now: Mono) {
        if self.phase == Phase::Waiting {
            if !self.catalog.is_complete() {
                kernel::sometimes!(true, "publisher: a change waits for other reports");
                return;
            }
            (self.phase, self.publish_at) = (Phase::Publishing, None);
        }
        let at = now + DEBOUNCE;
        self.publish_at = Some(self.publish_at.map_or(at, |planned| planned.min(at)));
    }

    fn publish(&mut self, out: &mut Outbox) {
        let own = self.catalog.own();
        if self.own.as_ref() != Some(&own) {
            self.own = Some(own.clone());
            self.tell_roster(roster::Input::Own(own), out);
        }
        if self.phase == Phase::Leaving {
            return;
        }
        let offer = self.catalog.offer();
        if self.offered.as_ref() != Some(&offer) {
            self.offered = Some(offer.clone());
            let offer = gossip_store::Input::Offer(offer);
            out.tell(Message::GossipStore(self.seed.network, offer));
        }
        let names = self.catalog.for_programs();
        if self.names != names {
            self.names.clone_from(&names);
            let (models, lent) = names.unwrap_or_default();
            let serves = relay_signaler::Input::Serves(models, lent);
            out.tell(Message::Signaler(self.seed.network, serves));
        }
    }

    /// Sent immediately, because sessions enforce the owner's setting.
    fn tell_serves(&self, out: &mut Outbox) {
        if let Some((serves, accepting)) = self.catalog.serves() {
            self.tell_roster(roster::Input::Serves(serves, accepting), out);
        }
    }

    fn keep_unwritten(&mut self, records: Vec<SignedRecord>) {
        if records.is_empty() {
            self.unwritten.clear();
        }
        let keyed = records.into_iter().map(|it| (it.record.id.to_string(), it));
        self.unwritten.extend(keyed);
    }

    fn tell_roster(&self, input: roster::Input, out: &mut Outbox) {
        out.tell(Message::Roster(self.seed.network, input));
    }
}

impl Machine for CatalogPublisher {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        match input {
            Input::Models { device, models } => {
                if self.catalog.set_models(device, models) {
                    self.tell_serves(out);
                    self.change(now);
                }
            }
            Input::Paces { device, paces } => {
                if self.catalog.set_paces(device, paces) {
                    self.change(now);
                }
            }
            Input::Load { device, load } => {
                if self.catalog.set_load(device, load) {
                    self.tell_roster(roster::Input::Load(self.catalog.load()), out);
                }
            }
            Input::Accepting(accepting) => {
                if self.catalog.set_accepting(accepting) {
                    self.tell_serves(out);
                    self.change(now);
                }
            }
            Input::Reached {
                addrs,
                relays,
                nostr,
            } => {
                if self.catalog.set_reached((addrs, relays, nostr)) {
                    self.change(now);
                }
            }
            Input::Names(computer, title) => {
                if self.catalog.set_names((computer, title)) {
                    self.change(now);
                }
            }
            Input::Cards(cards) => {
                if self.phase != Phase::Leaving && self.catalog.set_cards(cards) {
                    self.change(now);
                }
            }
            Input::Held(hold, at_once) => {
                if self.catalog.set_held(hold, at_once) {
                    self.tell_serves(out);
                    self.change(now);
                }
            }
            Input::Unwritten(records) => self.keep_unwritten(records),
            Input::Depart => {
                self.catalog.depart();
                self.change(now);
            }
            Input::Signaler => {
                self.names = None;
                self.change(now);
            }
            Input::Leave => {
                self.phase = Phase::Leaving;
                // A stopped node cannot be woken. Publish now, before its sessions end.
                if self.catalog.withdraw_macs() {
                    self.publish(out);
                }
                let withdraw = gossip_store::Input::Withdraw;
                out.tell(Message::GossipStore(self.seed.network, withdraw));
            }
        }
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        if let Signal::Started(_) = signal {
            self.on_started(now, out);
        }
        Ok(())
    }

    fn follows(&self, _who: Address) -> bool {
        true
    }

    fn lose(&mut self, now: Now, who: Address, why: &Exit, out: &mut Outbox) {
        if let Address::Worker(device) = who
            && !why.is_crash()
            && self.catalog.set_models(device, List::new())
        {
            kernel::sometimes!(true, "publisher: a device is gone for good");
            self.tell_serves(out);
            self.change(now.mono);
        }
    }

    fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        let network = self.seed.network;
        if let Address::Worker(device) = who {
            let attach = inference_worker::Input::Attach(network);
            out.tell(Message::Worker(device, attach));
        } else if who == Address::Lender {
            out.tell(Message::Lender(lender::Input::Attach(network)));
        } else if let Address::GossipStore(_) = who {
            out.tell(Message::GossipStore(network, gossip_store::Input::Attach));
            if self.offered.take().is_some() {
                self.change(now.mono);
            }
        } else if let Address::Roster(_) = who {
            if !self.unwritten.is_empty() {
                let records = self.unwritten.values().cloned().collect();
                self.tell_roster(roster::Input::Unwritten(records), out);
            }
            self.tell_serves(out);
            let load = self.catalog.load();
            if load != messages::wire::Load::default() {
                self.tell_roster(roster::Input::Load(load), out);
            }
            if self.own.take().is_some() {
                self.change(now.mono);
            }
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.publish_at, "publish")
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        if self.publish_at.take_if(|at| *at <= now).is_some() {
            if self.phase == Phase::Waiting {
                self.phase = Phase::Publishing;
            }
            self.publish(out);
        }
        Ok(())
    }

    fn view(&self) -> View {
        let models = self.catalog.serves().map_or(0, |(serves, _)| serves.len());
        View {
            phase: match self.phase {
                Phase::Waiting => "waiting",
                Phase::Publishing => "publishing",
                Phase::Leaving => "leaving",
            },
            facts: vec![("models", models.to_string())],
        }
    }

    fn invariants(&self) {}
}

const DEBOUNCE: Micros = Micros::from_millis(250);
/// How long the first publication waits for missing reports.
const REPORT_TIMEOUT: Micros = Micros::from_secs(2);
