//! RelaySignaler: calls between members that have lost each other.
//!
//! # Role
//! Members whose addresses have all changed cannot dial each other. This actor tells each of them
//! the other's new addresses, through relays of Nostr that the network's owner names. In a
//! community, whose relay is one of them, it also reports what this node serves, so that programs
//! of Nostr find it. It runs only where there are such relays, once per network. Whether a caller
//! is a member, and whom to dial, is the roster's decision.
//!
//! # Inputs
//! `relay_signaler::Input`: relays, own addresses and members that were not reached from the
//! roster; what this node serves from the catalog publisher; calls and the list of a community's
//! members from the client of Nostr. `Down` of that client.
//!
//! # Output
//! To the client: the relays ("relays"), a call ("call"), the answer to one ("answer"), and what
//! this node serves ("report"). To the roster and the catalog publisher: questions for all that it
//! needs, and for members still missing ("ask"). To the roster: the addresses that a node reports
//! ("called"), after its introduction if it joins.
//!
//! The signaler is *waiting* until the roster has named relays and addresses, then *ready*, and
//! *reporting* once a community's relay is connected. "Later start" is a start after a while, with
//! a watch and the relays. "·" is nothing.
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
//! A member that does not answer is called again after 20 s, and after twice as long each time, up
//! to an hour; and once when a relay is back or this node has moved, if the roster still misses it.
//! One call of each member is answered in 5 s. An answer counts once, and only for the last call of
//! its sender. At most 64 calls, and as many answers, are remembered; beyond that, the oldest is
//! forgotten.
//!
//! A community's relay tells both ends of a call, so nobody answers one. It signs calls and the
//! list of members with the key that the network's owner publishes; another key counts for nothing.
//! Keys that are not on the list are not called. Until there is a list, and while the relay is
//! away, the last one holds. Changes of what this node serves are reported together within half a
//! second, and all of it each minute or so: each node at its own times.
//!
//! # Failure
//! None of its own. A call that no relay delivers is made again when one is connected, or after the
//! roster's next dial.
//!
//! # After restart
//! Asks the roster for the relays again. Answers to earlier calls are ignored.

#[cfg(test)]
mod tests;

use kernel::{Child, Ctx, Deadline, Failure, Machine, Outbox, Signal, View, Watched};
use messages::limits::{ADDRS_MAX, RELAYS_MAX};
use messages::ports::nostr::{Command, Lent, ServedModels, StatusReport};
use messages::relay_signaler::{Input, Seed};
use messages::wire::latest::Introduction;
use messages::{
    Address, Attempt, Call, List, Message, Micros, Mono, NodeId, NostrKey, Now, Relay,
    catalog_publisher, roster,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The calls of one network.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelaySignaler {
    seed: Seed,
    /// The number of the last call. Each incarnation begins with a higher one.
    calls: u64,
    relays: List<Relay, RELAYS_MAX>,
    /// Where this node listens.
    addrs: List<SocketAddr, ADDRS_MAX>,
    /// The key by which the network's owner signs.
    owner: Option<NostrKey>,
    /// What this node serves to members.
    serves: ServedModels,
    lent: Lent,
    /// The keys of the community's members; nothing until its relay has listed them.
    members: Option<BTreeSet<NostrKey>>,
    /// When this is reported next; nothing while no relay wants to know it.
    report_at: Option<Mono>,
    reports: usize,
    called: BTreeMap<NodeId, Called>,
    /// When the call of each member was answered last.
    answered: BTreeMap<NodeId, Mono>,
    watched: Watched,
}

/// The last call of a member.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Called {
    /// Nothing once it is answered.
    attempt: Option<Attempt>,
    /// It is not called again before this time.
    next: Mono,
    pause: Micros,
}

impl RelaySignaler {
    /// A signaler that knows no relay yet.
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

    /// Calls a member, unless it was called a moment ago.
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
        // A member that was reached meanwhile is called again as if for the first time.
        let lately = last.filter(|last| now < last.next + last.pause);
        let pause = lately.map_or(FIRST_PAUSE, |last| last.pause.doubled(1, LONGEST_PAUSE));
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

    /// A relay is connected: it may not have delivered the calls that nobody has answered. Some of
    /// these members may be back, or be members no more.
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
        // No two nodes have the same bytes, so they do not keep reporting at the same time.
        let id = self.seed.me.0;
        let spread = u64::from(id[self.reports % id.len()]) * REPORT_SPREAD.0 / 255;
        self.reports += 1;
        self.report_at = Some(now + REPORT_PAUSE + Micros(spread));
    }

    /// What is reported has changed.
    fn change_report(&mut self, now: Mono) {
        let soon = now + REPORT_DELAY;
        self.report_at = self.report_at.map(|planned| planned.min(soon));
    }

    /// Answers the call of a member, unless one was answered a moment ago.
    fn answer(&mut self, now: Mono, to: (NodeId, NostrKey), attempt: Attempt, out: &mut Outbox) {
        let last = self.answered.get(&to.0);
        // The relay of a community has told the caller.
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
        // The roster verifies it, and then checks the caller's key against it.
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
                // Earlier calls and answers have named other addresses.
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
            // A lost call is made again after the next dial that fails.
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

/// Remembers something about a member, and forgets the oldest entry if there are too many.
fn remember<T>(of: &mut BTreeMap<NodeId, T>, peer: NodeId, new: T, when: fn(&T) -> Mono) {
    of.insert(peer, new);
    if of.len() > REMEMBERED_MAX
        && let Some(oldest) = of.iter().min_by_key(|(_, entry)| when(entry))
    {
        let oldest = *oldest.0;
        of.remove(&oldest);
    }
}

/// Calls of one incarnation: some per second for a century.
const CALLS_BITS: u32 = 32;
/// The wait after a first call: less than between two dials of the roster.
const FIRST_PAUSE: Micros = Micros::from_secs(20);
/// The longest: most of those who do not answer are off. They call as well when they are back.
const LONGEST_PAUSE: Micros = Micros::from_secs(3_600);
/// Each answer costs a relay one event. An honest member calls less often.
const ANSWER_PAUSE: Micros = Micros::from_secs(5);
/// The longest wait before a change is reported: a relay takes five reports a second.
const REPORT_DELAY: Micros = Micros::from_millis(500);
/// The time between two reports, and how much longer it may be. A relay forgets what a node serves
/// after three minutes.
const REPORT_PAUSE: Micros = Micros::from_secs(45);
const REPORT_SPREAD: Micros = Micros::from_secs(30);
/// Calls that are remembered: a node dials eight members at once.
const REMEMBERED_MAX: usize = 64;
