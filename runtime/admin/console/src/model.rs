//! What the console knows of the node. Pure: time comes with each answer.

use messages::activity::{Activity, ActorWork, Cursor, LogLine, RequestStep, Step};
use messages::observer::Snapshot;
use messages::ports::control::TicketRow;
use messages::{Address, Kind, Micros, NetworkId, NodeId, RequestId, SignedRecord, Stamp, Wall};
use operations::{About, Error, NodeStatus};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Requests that are kept: what somebody scrolls through.
const REQUESTS_MAX: usize = 500;
const LINES_MAX: usize = 2_000;
/// Steps of one request that are kept: more than any client waits for. A peer may repeat its ids.
const STEPS_MAX: usize = 64;
/// Requests from which a provider's speed is taken: a minute of a busy one.
const TIMED_MAX: usize = 20;
/// The shortest answer that tells a provider's speed: others come in one piece.
const TIMED_TOKENS_MIN: u32 = 16;
/// Looks at one actor that are kept: those that say since when its oldest message waits.
const LOOKS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) about: Option<About>,
    pub(crate) snapshot: Snapshot,
    pub(crate) names: messages::Names,
    pub(crate) actors: BTreeMap<Address, Actor>,
    /// The tickets of the node's own network, once they were asked for.
    pub(crate) tickets: Option<Vec<TicketRow>>,
    pub(crate) records: Records,
    /// The newest last.
    pub(crate) requests: VecDeque<Request>,
    pub(crate) log: VecDeque<LogLine>,
    pub(crate) access: Vec<messages::access::Row>,
    /// The number of the log's first line here, since the node began.
    pub(crate) log_begins: u64,
    /// Events that came too fast for this console.
    pub(crate) missed: u64,
    /// Why the node does not answer.
    pub(crate) silent: Option<String>,
    /// How long its answer has been awaited.
    pub(crate) waits: Duration,
    cursor: Cursor,
    /// When the node last answered.
    looked: Duration,
}

/// The register of a record: its kind, its author, and which of the author's it is.
pub(crate) type RecordKey = (Kind, NodeId, String);

/// The versions of the records that members share, when they were read last.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// What was asked for: a network, and a peer to compare with.
    pub(crate) of: (Option<NetworkId>, Option<NodeId>),
    /// The kinds that this node has answered, and those of the peer.
    answered: [BTreeSet<Kind>; 2],
    pub(crate) own: BTreeMap<RecordKey, Stamp>,
    /// Those of a peer, once it has answered.
    pub(crate) theirs: Option<(NodeId, BTreeMap<RecordKey, Stamp>)>,
}

impl Records {
    /// Nothing yet of this network, and of this peer.
    pub(crate) fn new(of: (Option<NetworkId>, Option<NodeId>)) -> Self {
        Self {
            of,
            ..Self::default()
        }
    }

    /// Whether both sides have answered about this kind.
    pub(crate) fn has_both(&self, kind: Kind) -> bool {
        self.answered.iter().all(|kinds| kinds.contains(&kind))
    }

    /// Adds the records of a kind of this node, or of a peer.
    pub(crate) fn add(&mut self, of: Option<NodeId>, kind: Kind, records: &[SignedRecord]) {
        self.answered[usize::from(of.is_some())].insert(kind);
        let registers = match of {
            None => &mut self.own,
            Some(peer) => &mut self.theirs.get_or_insert((peer, BTreeMap::new())).1,
        };
        registers.extend(records.iter().map(|signed| {
            let record = &signed.record;
            let key = (record.kind, record.author, record.id.to_string());
            (key, record.stamp)
        }));
    }
}

#[derive(Debug)]
pub(crate) struct Actor {
    pub(crate) work: ActorWork,
    /// Messages a second between the last two looks.
    pub(crate) rate: f64,
    /// For how long at least its oldest message waits.
    pub(crate) oldest: Option<Duration>,
    /// Looks that still matter: when, and how many messages had come by then.
    looks: VecDeque<(Duration, u64)>,
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) id: RequestId,
    /// The node whose client asked; nothing where it is this one.
    pub(crate) origin: Option<NodeId>,
    pub(crate) steps: Vec<RequestStep>,
}

impl Actor {
    fn new(at: Duration, work: ActorWork) -> Self {
        Self {
            rate: 0.0,
            oldest: None,
            looks: VecDeque::from([(at, work.handled.saturating_add(work.waiting))]),
            work,
        }
    }

    /// Messages are taken in the order in which they come. So the oldest that waits had come by the
    /// first look that counted more messages than the actor has taken by now.
    fn look(&mut self, at: Duration, since: Duration, work: ActorWork) {
        let taken = work.handled.saturating_sub(self.work.handled);
        self.rate = precise(taken) / since.as_secs_f64().max(0.001);
        self.looks.retain(|(_, come)| *come > work.handled);
        let first = self.looks.front();
        self.oldest = match work.waiting {
            0 => None,
            _ => Some(first.map_or(Duration::ZERO, |(then, _)| at.saturating_sub(*then))),
        };
        if self.looks.len() < LOOKS_MAX {
            let come = work.handled.saturating_add(work.waiting);
            self.looks.push_back((at, come));
        }
        self.work = work;
    }
}

impl Request {
    /// The first step, and the last, which says how far it is. It is known by a step.
    pub(crate) fn ends(&self) -> (&RequestStep, &RequestStep) {
        (&self.steps[0], &self.steps[self.steps.len() - 1])
    }

    /// From its first step to its last, or to this moment where others will follow.
    pub(crate) fn took(&self, now: Wall) -> Micros {
        let (first, last) = self.ends();
        let end = if last.step.is_last() {
            last.at
        } else {
            now.max(last.at)
        };
        end.since(first.at)
    }

    /// Who computes it, or did last: a peer, or this node, which has no name here.
    pub(crate) fn provider(&self) -> Option<Option<NodeId>> {
        self.steps.iter().rev().find_map(|step| {
            if let Step::Sent { provider, .. } = &step.step {
                return Some(Some(*provider));
            }
            matches!(step.step, Step::Computed { .. }).then_some(None)
        })
    }

    /// Tokens of the whole answer, and the time in which they came, where one provider made it.
    fn speed(&self) -> Option<(u32, Micros)> {
        let (_, last) = self.ends();
        let Step::Finished {
            tokens,
            providers: 1,
            ..
        } = last.step
        else {
            return None;
        };
        // Of a peer's job only its beginning is known here.
        let is_begin = |it: &&RequestStep| {
            matches!(it.step, Step::FirstText)
                || matches!(it.step, Step::Computed { .. }) && self.origin.is_some()
        };
        let begun = self.steps.iter().find(is_begin)?;
        (tokens >= TIMED_TOKENS_MIN).then(|| (tokens, last.at.since(begun.at)))
    }
}

impl Model {
    pub(crate) const fn cursor(&self) -> Cursor {
        self.cursor
    }

    /// A figure that an actor shows of itself.
    pub(crate) fn fact(&self, of: Address, name: &str) -> Option<&str> {
        let inside = self.actors.get(&of)?.work.inside.as_ref()?;
        let mut facts = inside.facts.iter();
        facts.find_map(|(known, value)| (&**known == name).then_some(&**value))
    }

    /// Tokens a second of the answers that a peer made lately; of this node where none is named.
    pub(crate) fn speed(&self, provider: Option<NodeId>) -> Option<f64> {
        let newest_first = self.requests.iter().rev();
        let own = newest_first.filter(|request| request.provider() == Some(provider));
        let timed = own.filter_map(Request::speed).take(TIMED_MAX);
        let (tokens, time) = timed.fold((0, 0), |(tokens, time), (more, took)| {
            (tokens + u64::from(more), time + took.0)
        });
        (time > 0).then(|| precise(tokens) * 1e6 / precise(time))
    }

    /// Takes an answer of the node, or why there is none.
    pub(crate) fn take(&mut self, at: Duration, answer: Result<(NodeStatus, Activity), Error>) {
        match answer {
            Ok((NodeStatus { about, snapshot }, activity)) => {
                self.silent = None;
                let boot = self.about.as_ref().map(|about| about.boot);
                let is_other = boot.is_some_and(|boot| boot != about.boot);
                if is_other {
                    *self = Self::default();
                }
                self.about = Some(about);
                self.names = snapshot.names();
                self.snapshot = snapshot;
                // The events after the old cursor are not the first ones of another process.
                if !is_other {
                    self.take_activity(at, activity);
                }
            }
            Err(error) => self.silent = Some(error.to_string()),
        }
    }

    fn take_activity(&mut self, at: Duration, activity: Activity) {
        let is_first = self.cursor == Cursor::default();
        if !is_first {
            let missed = activity.steps.missed.saturating_add(activity.log.missed);
            self.missed = self.missed.saturating_add(missed);
        }
        self.cursor = Cursor {
            steps: activity.steps.next,
            lines: activity.log.next,
        };
        let mut before = std::mem::take(&mut self.actors);
        for work in activity.actors {
            let address = work.address;
            let actor = match before.remove(&address) {
                // Fewer than before: it is another incarnation.
                Some(mut actor) if actor.work.handled <= work.handled => {
                    let since = at.saturating_sub(self.looked);
                    actor.look(at, since, work);
                    actor
                }
                Some(_) | None => Actor::new(at, work),
            };
            self.actors.insert(address, actor);
        }
        self.looked = at;
        for step in activity.steps.events {
            self.take_step(step);
        }
        self.log.extend(activity.log.events);
        let excess = self.log.len().saturating_sub(LINES_MAX);
        self.log.drain(..excess);
        self.log_begins = self.cursor.lines.saturating_sub(self.log.len() as u64);
    }

    fn take_step(&mut self, step: RequestStep) {
        let origin = step.origin;
        let mut newest_first = self.requests.iter_mut().rev();
        let known = newest_first.find(|it| it.id == step.request && it.origin == origin);
        if let Some(known) = known {
            if known.steps.len() == STEPS_MAX {
                // The first one says what was asked.
                known.steps.remove(1);
            }
            known.steps.push(step);
            return;
        }
        if self.requests.len() == REQUESTS_MAX {
            self.requests.pop_front();
        }
        self.requests.push_back(Request {
            id: step.request,
            origin,
            steps: vec![step],
        });
    }
}

/// A count as a number to divide: counts of messages are far below what it holds.
const fn precise(count: u64) -> f64 {
    count as f64
}
