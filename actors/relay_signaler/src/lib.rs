//! RelaySignaler: reconnects members that have lost each other's addresses.
//!
//! # Role
//! Members whose addresses have all changed cannot dial each other. This actor exchanges their new
//! addresses through Nostr relays chosen by the network's owner. In a community, whose relay is one
//! of these, it also reports this node's models so that Nostr clients can discover them. There is
//! one per network that has such relays. The roster decides whether a caller is a member and which
//! peers to dial.
//!
//! # Inputs
//! `relay_signaler::Input`: relays, local addresses and unreachable members from the roster; served
//! models from the catalog publisher; calls and a community's member list from the Nostr client.
//! `Down` of that client.
//!
//! # Output
//! To the client: the relays ("relays"), a call ("call"), an answer to a call ("answer"), and the
//! served models ("report"). To the roster and the catalog publisher: requests for their current
//! state and for members that are still missing ("ask"). To the roster: a caller's addresses
//! ("called"), preceded by its introduction if it is joining.
//!
//! The signaler is *waiting* until the roster has sent relays and addresses, then *ready*, and
//! *reporting* once a community's relay is connected. "Later start" is a delayed start, with a
//! watch and the relays. "·" means no output.
//!
//! | input            | waiting            | ready              | reporting            |
//! |------------------|--------------------|--------------------|----------------------|
//! | Started          | start, watch, ask  | start, watch, ask  | start, watch, ask    |
//! | Client down      | watch              | watch, relays      | watch, relays        |
//! | Client absent    | later start        | later start        | later start          |
//! | Returned         | ·                  | ·                  | ·                    |
//! | Reached          | relays             | relays             | relays, later report |
//! | Serves           | ·                  | ·                  | later report         |
//! | NotReached       | ·                  | call               | call                 |
//! | NotReached again | ·                  | ·                  | ·                    |
//! | Confirmed        | ·                  | answer             | answer               |
//! | Confirmed again  | ·                  | ·                  | ·                    |
//! | Connected        | ·                  | ask                | ask, report          |
//! | Listed           | ·                  | ·                  | ·                    |
//! | Heard            | ·                  | called             | called               |
//! | Heard, answer    | ·                  | called             | called               |
//! | Heard, other     | ·                  | ·                  | ·                    |
//!
//! # Invariants
//! Unanswered calls are retried with exponential backoff from 20 s to an hour. The backoff is
//! skipped once when a relay reconnects or this node moves, if the member is still missing. At most
//! one call per member is answered every 5 s. An answer is accepted once, and only for the latest
//! call to its sender. At most 64 calls and 64 answers are tracked; the oldest are evicted.
//!
//! A community's relay notifies both ends of a call, so its calls are not answered. It signs calls
//! and the member list with the key that the network's owner publishes; other keys are ignored.
//! Keys missing from the list are not called. The last list stays valid until a new one arrives,
//! even while the relay is down. Model changes are batched and reported within half a second. A
//! full report follows about once a minute, with per-node jitter.
//!
//! # Failure
//! The signaler itself never fails. An undelivered call is retried when a relay connects, or after
//! the roster's next dial.
//!
//! # After restart
//! Asks the roster for the relays again. Answers to earlier calls are ignored.

#[cfg(test)]
mod tests;

use kernel::{Child, Ctx, Deadline, Failure, Machine, Outbox, Signal, View, Watched};
use messages::limits::{ADDRS_MAX, RELAYS_MAX};
use messages::ports::nostr::{Command, Lent, ServedModels, StatusReport};
use messages::relay_signaler::{Input, Seed};
use messages::wire::Introduction;
use messages::{
    Address, Attempt, Call, List, Message, Micros, Mono, NodeId, NostrKey, Now, Relay,
    catalog_publisher, roster,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// Makes and answers the calls of one network.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelaySignaler {
    seed: Seed,
    /// The number of the last call. Each incarnation starts from a higher number.
    calls: u64,
    relays: List<Relay, RELAYS_MAX>,
    /// This node's listen addresses.
    addrs: List<SocketAddr, ADDRS_MAX>,
    /// The network owner's signing key.
    owner: Option<NostrKey>,
    /// The models that this node serves to members.
    serves: ServedModels,
    lent: Lent,
    /// The community members' keys; `None` until the relay has sent the list.
    members: Option<BTreeSet<NostrKey>>,
    /// When the next report is due; `None` unless a community's relay is connected.
    report_at: Option<Mono>,
    reports: usize,
    called: BTreeMap<NodeId, Called>,
    /// When each member's call was last answered.
    answered: BTreeMap<NodeId, Mono>,
    watched: Watched,
}

/// The last call made to a member.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Called {
    /// `None` once the call is answered.
    attempt: Option<Attempt>,
    /// The earliest time for the next call.
    next: Mono,
    pause: Micros,
}

impl RelaySignaler {
    /// Creates a signaler with no relays.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        Self {
            seed,
            calls: 0,
            relays: List::new(),
            addrs: List::new(),
            owner: None,
            serves: List::new(),
            lent: Lent::default(),
            members: None,
            report_at: None,
            reports: 0,
            called: BTreeMap::new(),
            answered: BTreeMap::new(),
            watched: Watched::default(),
        }
    }

    fn is_ready(&self) -> bool {
        !self.relays.is_empty() && !self.addrs.is_empty()
    }

    fn phase(&self) -> &'static str {
        match (self.is_ready(), self.report_at) {
            (false, _) => "waiting",
            (true, None) => "ready",
            (true, Some(_)) => "reporting",
        }
    }

    fn client(&self) -> Address {
        Address::Nostr(self.seed.network)
    }

    fn start_client(&self, out: &mut Outbox) {
        out.start(Child::driver(self.client()));
        out.watch(self.client());
    }

    fn tell_client(&self, command: Command, out: &mut Outbox) {
        out.tell(Message::Nostr(self.seed.network, command));
    }

    fn tell_roster(&self, input: roster::Input, out: &mut Outbox) {
        out.tell(Message::Roster(self.seed.network, input));
    }

    fn send(
        &self,
        (peer, key): (NodeId, NostrKey),
        (attempt, answers): (Attempt, bool),
        introduction: Option<Box<Introduction>>,
        out: &mut Outbox,
    ) {
        let call = Box::new(Call {
            network: self.seed.network,
            from: self.seed.me,
            to: peer,
            attempt,
            answers,
            addrs: self.addrs.clone(),
            introduction,
        });
        self.tell_client(Command::Send { to: key, call }, out);
    }

    /// Calls a member, unless its backoff is still running.
    fn call(
        &mut self,
        now: Mono,
        (peer, key): (NodeId, NostrKey),
        introduction: Option<Box<Introduction>>,
        out: &mut Outbox,
    ) {
        let last = self.called.get(&peer);
        let is_listed = |members: &BTreeSet<_>| members.contains(&key);
        let is_member = self.members.as_ref().is_none_or(is_listed);
        if !self.is_ready() || !is_member || last.is_some_and(|last| now < last.next) {
            return;
        }
        // Reset the backoff after a long gap, since the member was reachable in between.
        let lately = last.filter(|last| now < last.next + last.pause);
        let pause = lately.map_or(BACKOFF_MIN, |last| last.pause.doubled(1, BACKOFF_MAX));
        self.calls += 1;
        let attempt = Attempt {
            boot: self.seed.boot,
            n: self.calls,
        };
        let called = Called {
            attempt: Some(attempt),
            next: now + pause,
            pause,
        };
        remember(&mut self.called, peer, called, |of| of.next);
        self.send((peer, key), (attempt, false), introduction, out);
    }

    /// Handles a relay connecting. Unanswered calls may never have been delivered, so asks the
    /// roster which of those members are still missing.
    fn on_connected(&mut self, now: Mono, out: &mut Outbox) {
        let mut peers = Vec::new();
        for (peer, called) in &mut self.called {
            if called.attempt.is_some() {
                called.next = called.next.min(now);
                peers.push(*peer);
            }
        }
        if !peers.is_empty() && self.is_ready() {
            self.tell_roster(roster::Input::Unanswered(peers), out);
        }
        if self.relays.iter().any(Relay::is_community) {
            self.report(now, out);
        }
    }

    fn report(&mut self, now: Mono, out: &mut Outbox) {
        let report = StatusReport {
            node: self.seed.me,
            addrs: self.addrs.clone(),
            models: self.serves.clone(),
            lent: self.lent.clone(),
        };
        self.tell_client(Command::Report(Box::new(report)), out);
        // Derive jitter from the node id, so that nodes do not report in lockstep.
        let id = self.seed.me.0;
        let spread = u64::from(id[self.reports % id.len()]) * REPORT_SPREAD.0 / 255;
        self.reports += 1;
        self.report_at = Some(now + REPORT_PAUSE + Micros(spread));
    }

    /// Schedules an early report after a change.
    fn change_report(&mut self, now: Mono) {
        let soon = now + REPORT_DELAY;
        self.report_at = self.report_at.map(|planned| planned.min(soon));
    }

    /// Answers a member's call, subject to a rate limit.
    fn answer(&mut self, now: Mono, to: (NodeId, NostrKey), attempt: Attempt, out: &mut Outbox) {
        let last = self.answered.get(&to.0);
        // A community's relay notifies the caller itself.
        if self.owner == Some(to.1)
            || !self.is_ready()
            || last.is_some_and(|at| now < *at + ANSWER_PAUSE)
        {
            return;
        }
        remember(&mut self.answered, to.0, now, |at| *at);
        self.send(to, (attempt, true), None, out);
    }

    fn on_heard(&mut self, key: NostrKey, call: Call, out: &mut Outbox) {
        let (me, network) = (self.seed.me, self.seed.network);
        if (call.to, call.network) != (me, network) || call.from == me || !self.is_ready() {
            return;
        }
        let attempt = match call.answers {
            false => Some(call.attempt),
            true => {
                let asked = self.called.get_mut(&call.from).map(|of| &mut of.attempt);
                let known = asked.and_then(|asked| asked.take_if(|asked| *asked == call.attempt));
                if known.is_none() {
                    kernel::sometimes!(true, "signaler: an answer belongs to no call");
                    return;
                }
                None
            }
        };
        // The roster verifies the introduction, then checks the caller's key against it.
        if let Some(own) = call
            .introduction
            .filter(|it| it.record.record.author == call.from)
        {
            kernel::sometimes!(true, "signaler: a joining node introduces itself");
            let (from, entries) = (call.from, List::truncated([*own]));
            self.tell_roster(roster::Input::Introduced { from, entries }, out);
        }
        let called = roster::Input::Called {
            peer: call.from,
            key,
            addrs: call.addrs,
            attempt,
        };
        self.tell_roster(called, out);
    }
}

impl Machine for RelaySignaler {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Reached {
                relays,
                addrs,
                owner,
            } => {
                // Earlier calls and answers carried stale addresses, so allow new ones immediately.
                if addrs != self.addrs {
                    self.called
                        .values_mut()
                        .for_each(|it| it.next = it.next.min(now.mono));
                    self.answered.clear();
                }
                (self.relays, self.addrs, self.owner) = (relays.clone(), addrs, owner);
                self.tell_client(Command::Relays(relays), out);
                match self.relays.iter().any(Relay::is_community) {
                    true => self.change_report(now.mono),
                    false => self.report_at = None,
                }
            }
            Input::Serves(models, lent) => {
                (self.serves, self.lent) = (models, lent);
                self.change_report(now.mono);
            }
            Input::Listed { key, members } => {
                if self.owner == Some(key) {
                    self.members = Some(members.into_iter().collect());
                }
            }
            Input::NotReached {
                peer,
                key,
                introduction,
            } => self.call(now.mono, (peer, key), introduction, out),
            Input::Confirmed { peer, key, attempt } => {
                self.answer(now.mono, (peer, key), attempt, out);
            }
            Input::Connected => self.on_connected(now.mono, out),
            Input::Heard { key, call } => self.on_heard(key, *call, out),
        }
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => {
                self.calls = incarnation.n << CALLS_BITS;
                self.start_client(out);
                self.tell_roster(roster::Input::Signaler, out);
                let ask = catalog_publisher::Input::Signaler;
                out.tell(Message::Publisher(self.seed.network, ask));
            }
            Signal::Down { who, why, .. } => {
                self.report_at = None;
                if !self.watched.on_down(now.mono, who, &why) {
                    return Ok(());
                }
                out.watch(self.client());
                if !self.relays.is_empty() {
                    self.tell_client(Command::Relays(self.relays.clone()), out);
                }
            }
            // A lost call is retried after the next failed dial.
            Signal::Returned { .. } => {}
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        let report = Deadline::at(self.report_at, "report what this node serves");
        Deadline::earliest([self.watched.deadline(), report])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if !self.watched.take_due(now.mono).is_empty() {
            self.start_client(out);
            self.tell_client(Command::Relays(self.relays.clone()), out);
        }
        if self.report_at.is_some_and(|at| at <= now.mono) {
            self.report(now.mono, out);
        }
        Ok(())
    }

    fn view(&self) -> View {
        let count = |members: &BTreeSet<_>| members.len().to_string();
        let members = self.members.as_ref().map(count);
        View {
            phase: self.phase(),
            facts: vec![
                ("members", members.unwrap_or_else(|| "not known".to_owned())),
                ("called", self.called.len().to_string()),
                ("answered", self.answered.len().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        let most = self.called.len().max(self.answered.len());
        assert!(most <= REMEMBERED_MAX, "too many calls are remembered");
    }
}

/// Inserts a member's entry, evicting the oldest if the map is full.
fn remember<T>(of: &mut BTreeMap<NodeId, T>, peer: NodeId, new: T, when: fn(&T) -> Mono) {
    of.insert(peer, new);
    if of.len() > REMEMBERED_MAX
        && let Some(oldest) = of.iter().min_by_key(|(_, entry)| when(entry))
    {
        let oldest = *oldest.0;
        of.remove(&oldest);
    }
}

/// The bits of the call number that count within one incarnation.
const CALLS_BITS: u32 = 32;
/// The backoff after the first call. Shorter than the roster's dial interval.
const BACKOFF_MIN: Micros = Micros::from_secs(20);
/// The backoff limit. Most silent members are offline, and will call when they return.
const BACKOFF_MAX: Micros = Micros::from_secs(3_600);
/// Each answer costs a relay one event. Honest members call less often than this.
const ANSWER_PAUSE: Micros = Micros::from_secs(5);
/// The longest delay before reporting a change. A relay accepts five reports per second.
const REPORT_DELAY: Micros = Micros::from_millis(500);
/// The report interval and its maximum jitter. A relay expires a report after three minutes.
const REPORT_PAUSE: Micros = Micros::from_secs(45);
const REPORT_SPREAD: Micros = Micros::from_secs(30);
/// The most calls to track. A node dials eight members at a time.
const REMEMBERED_MAX: usize = 64;
