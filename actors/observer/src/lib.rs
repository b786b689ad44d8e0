//! Observer: maintains a snapshot of the node's state.
//!
//! # Role
//! Stores actors' status reports and the states of supervised children, and answers queries with a
//! consistent snapshot. It also notifies its followers and the monitor of each change in a network.
//! It makes no decisions: while it is down, inference continues and followers keep their last
//! views.
//!
//! # Inputs
//! `observer::Input`: facts and their removal from any actor, child states from the switchboard,
//! queries from the gateway, the control socket and the downloader, subscriptions from followers,
//! and sharing settings from gossip stores.
//!
//! # Output
//! One reply per query: `answer` in the table. `keep`, `drop` and `count` are internal effects: an
//! entry is stored, removed, or counted as rejected. A full table accepts no new keys but still
//! updates existing ones. A follower receives a view of each network whose roster and gossip store
//! have both reported. Roster reports are forwarded to the monitor; below, only the full case has
//! any. A query for the next change is answered shortly after a fact is stored or removed.
//!
//! | input                       | empty  | known key | full, other key |
//! |-----------------------------|--------|-----------|-----------------|
//! | fact                        | keep   | keep      | count           |
//! | fact of another kind        | count  | count     | count           |
//! | forget                      | -      | drop      | -               |
//! | child runs                  | keep   | keep      | count           |
//! | child restarts              | keep   | keep      | count           |
//! | child failed                | keep   | keep      | count           |
//! | child gone                  | -      | drop      | -               |
//! | request or stream           | -      | -         | -               |
//! | query of the gateway        | answer | answer    | answer          |
//! | query of the control socket | answer | answer    | answer          |
//! | query of the downloader     | answer | answer    | answer          |
//! | query for the next change   | -      | -         | -               |
//! | follow, unfollow            | -      | -         | -               |
//! | monitor                     | -      | -         | pass on         |
//! | sharing                     | -      | -         | -               |
//! | started                     | -      | -         | -               |
//! | down                        | -      | -         | -               |
//! | returned                    | -      | -         | -               |
//!
//! # Invariants
//! At most `FACTS_MAX` facts and `CHILDREN_MAX` children; a new entry never evicts an existing one.
//! Each fact matches its key's kind. Requests and streams are not tracked as children.
//!
//! # Failure
//! The observer never fails: every report is stored or counted. A returned answer is dropped, since
//! the asker is gone or will retry. A view that bounces off a full mailbox is resent.
//!
//! # After restart
//! It starts empty. Actors watch it, and resend their facts or resubscribe; the switchboard resends
//! the state of each child.

mod followers;
#[cfg(test)]
mod tests;
mod waiting;

use followers::Followers;
use kernel::{Ctx, Deadline, Failure, Machine, Outbox, Signal, View};
use messages::observer::{Asker, ChildState, Fact, FactKey, Input, Snapshot};
use messages::placer::ModelCopies;
use messages::ports::{control, gateway, monitor};
use messages::{Address, Message, Now, QueryId, downloader};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use waiting::Waiting;

/// Holds a snapshot of the node's state.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Observer {
    facts: BTreeMap<FactKey, Fact>,
    children: BTreeMap<Address, ChildState>,
    followers: Followers,
    waiting: Waiting,
    /// Whether the monitor has subscribed to roster reports.
    has_monitor: bool,
    /// The number of facts and children rejected as invalid or over the limit.
    turned_away: u64,
    answered: u64,
}

impl Observer {
    /// Creates an empty observer. It uses no randomness and signs nothing.
    #[must_use]
    pub fn new(_ctx: Ctx) -> Self {
        Self::default()
    }

    fn on_fact(&mut self, key: FactKey, fact: Fact) {
        let fits = fits(key, &fact);
        kernel::sometimes!(!fits, "observer: a fact under a key of another kind");
        let is_kept = fits && keep(&mut self.facts, FACTS_MAX, key, fact);
        kernel::sometimes!(fits && !is_kept, "observer: too many facts");
        self.turned_away += u64::from(!is_kept);
    }

    fn on_supervised(&mut self, address: Address, state: ChildState) {
        if state == ChildState::Gone {
            self.children.remove(&address);
        } else if is_shown(address) {
            let is_kept = keep(&mut self.children, CHILDREN_MAX, address, state);
            kernel::sometimes!(!is_kept, "observer: too many children");
            self.turned_away += u64::from(!is_kept);
        }
    }

    fn tell_monitor(&self, key: FactKey, out: &mut Outbox) {
        let command = match (key, self.facts.get(&key).filter(|_| self.has_monitor)) {
            (FactKey::Network(id), Some(Fact::Network(fact))) => {
                monitor::Command::Network(id, Box::new(fact.clone()))
            }
            (FactKey::Members(id), Some(Fact::Members(fact))) => {
                monitor::Command::Members(id, Box::new(fact.clone()))
            }
            _ => return,
        };
        out.tell(Message::Monitor(command));
    }

    fn snapshot(&self, now: Now) -> Snapshot {
        let spare = [FactKey::Engine, FactKey::Device].map(|key| key(messages::DeviceId::GROUP));
        let has_group =
            matches!(self.facts.get(&spare[0]), Some(Fact::Engine(it)) if !it.is_empty());
        let facts = (self.facts.iter()).filter(|(key, _)| has_group || !spare.contains(key));
        let facts = facts.map(|(key, fact)| (*key, fact.clone()));
        let children = self.children.iter();
        let mut snapshot = Snapshot {
            wall: now.wall,
            uptime: now.mono,
            facts: facts.collect(),
            children: children.map(|(who, state)| (*who, state.clone())).collect(),
        };
        let copies = ModelCopies::count(&snapshot);
        if !copies.is_empty() {
            snapshot.facts.push((FactKey::Copies, Fact::Copies(copies)));
        }
        snapshot
    }

    fn on_query(&mut self, now: Now, query: QueryId, asker: Asker, out: &mut Outbox) {
        kernel::sometimes!(true, "observer: somebody asks");
        self.answered += 1;
        let answer = Box::new(control::Answer::Snapshot(self.snapshot(now)));
        out.tell(match asker {
            Asker::Gateway => Message::Gateway(gateway::Command::Answer { query, answer }),
            Asker::Control => Message::Control(control::Command::Answer { query, answer }),
        });
    }
}

impl Machine for Observer {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Fact(key, fact) => {
                self.on_fact(key, *fact);
                self.waiting.on_change(now.mono);
                self.followers.on_fact(key, &self.facts, out);
                self.tell_monitor(key, out);
            }
            Input::Monitor => {
                self.has_monitor = true;
                self.facts
                    .keys()
                    .for_each(|key| self.tell_monitor(*key, out));
            }
            Input::Follow(who) => self.followers.add(who, &self.facts, out),
            Input::Unfollow(who) => self.followers.remove(who),
            Input::Sharing(network, sharing) => {
                self.followers
                    .on_sharing(network, sharing, &self.facts, out);
            }
            Input::Forget(key) => {
                self.facts.remove(&key);
                self.waiting.on_change(now.mono);
            }
            Input::Supervised { address, state } => {
                self.followers.on_supervised(address, &state, out);
                self.on_supervised(address, state);
            }
            Input::Query { query, asker } => self.on_query(now, query, asker, out),
            Input::Next { query, after } => self.waiting.add(now.mono, query, after),
            Input::Providers(job, wanted) => {
                let providers = downloader::Providers::of(&wanted, &self.snapshot(now));
                out.tell(Message::Downloader(downloader::Input::Providers(
                    job, providers,
                )));
            }
        }
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, _out: &mut Outbox) -> Result<(), Failure> {
        if let Signal::Returned { message, why } = signal {
            self.followers.on_returned(now.mono, message.to(), why);
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([self.followers.deadline(), self.waiting.deadline()])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.followers.on_deadline(now.mono, &self.facts, out);
        for query in self.waiting.take_due(now.mono) {
            self.on_query(now, query, Asker::Control, out);
        }
        Ok(())
    }

    fn view(&self) -> View {
        View {
            phase: "watching",
            facts: vec![
                ("facts", self.facts.len().to_string()),
                ("children", self.children.len().to_string()),
                ("turned away", self.turned_away.to_string()),
                ("answered", self.answered.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        assert!(self.facts.len() <= FACTS_MAX, "too many facts");
        assert!(self.children.len() <= CHILDREN_MAX, "too many children");
        for (key, fact) in &self.facts {
            assert!(fits(*key, fact), "a fact under a key of another kind");
        }
        for (address, state) in &self.children {
            assert!(is_shown(*address), "a request or stream among the children");
            assert!(*state != ChildState::Gone, "a child that is gone");
        }
    }
}

/// Stores an entry unless its key is new and the map is full. Returns whether it was stored.
fn keep<K: Ord, V>(entries: &mut BTreeMap<K, V>, most: usize, key: K, value: V) -> bool {
    let has_room = entries.len() < most || entries.contains_key(&key);
    if has_room {
        entries.insert(key, value);
    }
    has_room
}

/// Whether a fact matches its key's kind.
const fn fits(key: FactKey, fact: &Fact) -> bool {
    matches!(
        (key, fact),
        (FactKey::Network(_), Fact::Network(_))
            | (FactKey::Peer(..), Fact::Peer(_))
            | (FactKey::Device(_), Fact::Device(_))
            | (FactKey::Models, Fact::Models(_))
            | (FactKey::Relay, Fact::Relay(_))
            | (FactKey::Engine(_), Fact::Engine(_))
            | (FactKey::Members(_), Fact::Members(_))
            | (FactKey::Sleepers, Fact::Sleepers(_))
            | (FactKey::Mapping, Fact::Mapping(_))
            | (FactKey::Placement(_), Fact::Placement(_))
    )
}

/// Requests and streams are too short-lived to show.
const fn is_shown(address: Address) -> bool {
    !matches!(address, Address::Proxy(_) | Address::Stream(_))
}

/// One fact per live peer, plus a few per network and device. Sized for 10,000 members.
const FACTS_MAX: usize = 16_384;
/// One session per live peer, plus a few children per network and device.
const CHILDREN_MAX: usize = 16_384;
