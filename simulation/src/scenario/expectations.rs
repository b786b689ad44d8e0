//! Evaluates expectations against the world, with one match arm per schema variant.

use super::faults::pairs;
use super::file::expectation::{
    AtMost, CountOf, DialErrorKind, EndedWith, Expectation, FailedWith, FailureKind, FigureAt,
    Number, NumberAt, PathIs, RecordIs, RefusalKind, Refusals, Serves, Told,
};
use super::file::fault::Actor;
use super::run::{Asked, Run};
use super::values::{Nodes, Who, ensure};
use crate::checkers::Unbroken;
use crate::drivers::processes::Health;
use crate::{Answer, ClientId, Mode, Obstacle, PathClass, State};
use messages::ports::transport::DialError;
use messages::request_proxy::Failure;
use messages::{Address, Micros, Refusal};
use std::collections::{BTreeMap, BTreeSet};

/// An upper bound on admission latency: the longest round trip in any scenario.
const ADMITTED_WITHIN: Micros = Micros::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Admissions {
    /// The last time `.0` was seen admitting `.1`.
    admitted: BTreeMap<(usize, usize), u64>,
    active: BTreeSet<(usize, usize)>,
}

impl Run<'_> {
    /// Checks an expectation. The error has one line per failure.
    #[expect(clippy::too_many_lines, reason = "an arm for each expectation")]
    pub(super) fn meets(&mut self, that: &Expectation) -> Result<(), String> {
        match that {
            Expectation::Answered(name) => self.each(name, answered),
            Expectation::Failed(with) => self.each(&with.of, |answer, _| failed(answer, with)),
            Expectation::Pause(most) => self.within(most, "its longest pause", |answer, _| {
                Some(answer.pause_us_max)
            }),
            Expectation::Gap(most) => {
                self.within(most, "its longest gap", |answer, _| Some(answer.gap_us_max))
            }
            Expectation::First(most) => {
                self.within(most, "its first piece of text", |answer, _| answer.first_us)
            }
            Expectation::Took(most) => self.within(most, "it", |_, asked| {
                Some(asked.over.unwrap_or_else(|| self.mesh.time()) - asked.at)
            }),
            Expectation::ServedBy { of, node } => self.served_by(of, node),
            Expectation::EndsCleanly(name) => self.each(name, ends_cleanly),
            Expectation::Serves(serves) => self.serves(serves),
            Expectation::Providers(count) => self.providers(count),
            Expectation::Moved(count) => self.moved(count),
            Expectation::Active(nodes) => self.active(nodes),
            Expectation::Connected => self.connected(),
            Expectation::Sessions(at) => self.number("sessions", at, |node| {
                self.mesh.neighbours(node).len() as u64
            }),
            Expectation::Apart { between, and } => self.apart(between, and),
            Expectation::Admitted => self.admitted(),
            Expectation::OneLink(nodes) => self.one_link(nodes),
            Expectation::Path { from, to, is } => self.path(*from, *to, *is),
            Expectation::DialFailed { from, to, with } => self.dial_failed(*from, *to, *with),
            Expectation::Unreached { node, of, with } => self.unreached(*node, *of, *with),
            Expectation::Jobs(at) => self.number("jobs", at, |node| self.mesh.jobs(node) as u64),
            Expectation::Waiting(at) => self.number("waiting messages", at, |node| {
                self.mesh.waiting(node) as u64
            }),
            Expectation::Unsent(at) => {
                self.number("unsent bytes", at, |node| self.mesh.unsent(node) as u64)
            }
            Expectation::Unread { of, at_most } => self.unread(of, *at_most),
            Expectation::Dials(at) => self.number("dials", at, |node| self.mesh.dials(node)),
            Expectation::Drawn(number) => fits("drawn tokens", self.drawn(), number),
            Expectation::Packets(number) => fits("packets", self.mesh.report().packets, number),
            Expectation::Bytes(number) => fits("bytes", self.sent().sum(), number),
            Expectation::MostBytes(number) => {
                fits("bytes of one", self.sent().max().unwrap_or(0), number)
            }
            Expectation::Queued(at) => {
                self.number("waiting jobs", at, |node| self.mesh.queued(node))
            }
            Expectation::Refusals(refusals) => self.refusals(refusals),
            Expectation::Ended(ended) => self.ended(ended),
            Expectation::Models { node, are } => self.models(node, are),
            Expectation::Library { node, has } => self.library(node, has),
            Expectation::InMemory { node, has } => self.has(node, has, |at| {
                let working = self
                    .mesh
                    .processes(at)
                    .filter(|it| it.is_loaded() && it.health != Health::Frozen);
                working.map(|it| it.name.clone()).collect()
            }),
            Expectation::Chats { node, has } => {
                self.has(node, has, |at| self.mesh.world.plan.apps.chats(at))
            }
            Expectation::Received { node, has } => {
                self.has(node, has, |at| self.mesh.world.plan.apps.received(at))
            }
            Expectation::Downloaded { node, has } => self.downloaded(node, has),
            Expectation::FromHub(at) => self.number("MiB from the hub", at, |node| {
                self.mesh.downloads(node).bytes_from_hub.div_ceil(1 << 20)
            }),
            Expectation::Lent(at) => self.number("GiB lent", at, |node| {
                self.mesh.lent(node).div_ceil(1 << 30)
            }),
            Expectation::Stages(at) => {
                self.number("stages", at, |node| self.mesh.stages(node) as u64)
            }
            Expectation::Installed(at) => self.number("as its version", at, |node| {
                self.mesh.world.plan.apps.updates.version(node)
            }),
            Expectation::ReleaseRequests(at) => self.number("release requests", at, |node| {
                self.mesh.world.plan.apps.updates.requests(node)
            }),
            Expectation::Alive { node, actor } => self.alive(node, actor),
            Expectation::Agree(nodes) => self.agree(nodes),
            Expectation::Records(at) => {
                self.number("records", at, |node| self.figure(node, "records"))
            }
            Expectation::Record(record) => self.record(record),
            Expectation::RecordFigure(at) => self.record_figure(at),
            Expectation::Durable(who) => self.durable(who),
            Expectation::Permission { node, tool, is } => self.permission(node, tool, *is),
            Expectation::Prompt { node, prompt, is } => self.prompt(node, prompt, is.as_ref()),
            Expectation::Told(told) => self.told(told),
            Expectation::Parked { node, actor } => self.parked(node, actor),
            Expectation::Version { node, of, is } => self.version(*node, *of, is),
            Expectation::Silent { between, and } => self.silent(between, and),
            Expectation::Recovers(nodes) => self.recovers(nodes),
            Expectation::Settles => {
                let failures = self.settle();
                ensure(failures.is_empty(), || failures.join("\n"))
            }
        }
    }

    fn served_by(&self, of: &str, node: &Who) -> Result<(), String> {
        let wanted = self.find(node).map(|node| self.mesh.id(node));
        self.each(of, |answer, _| {
            ensure(answer.served_by == wanted, || {
                match answer.served_by.and_then(|by| self.mesh.index(by)) {
                    Some(node) => format!("served by node {node}"),
                    None => "served by nobody".to_owned(),
                }
            })
        })
    }

    fn active(&self, nodes: &Nodes) -> Result<(), String> {
        self.pairs(nodes, |a, b| {
            let why = || format!("node {a} has no active session with {b}");
            ensure(self.mesh.is_active(a, b), why)
        })
    }

    fn unread(&self, of: &str, at_most: u64) -> Result<(), String> {
        self.each(of, |_, asked| {
            let waiting = self.mesh.unread(asked.client) as u64;
            between("unread bytes", waiting, 0, at_most)
        })
    }

    fn providers(&self, count: &CountOf) -> Result<(), String> {
        self.each(&count.of, |answer, _| {
            let State::Finished { resumption, .. } = answer.state else {
                return Err(format!("it is not answered: {:?}", answer.state));
            };
            let (providers, most) = (u64::from(resumption.providers), count.at_most);
            between("providers", providers, count.at_least, most)
        })
    }

    fn serves(&self, serves: &Serves) -> Result<(), String> {
        let node = self.node(&serves.node)?;
        let all = self.asked.get(&serves.of).into_iter().flatten();
        let server = |it: &Asked| self.mesh.answer(it.client).served_by;
        let its = all.filter(|it| server(it) == Some(self.mesh.id(node)));
        let what = format!("requests `{}` of node {node}", serves.of);
        between(&what, its.count() as u64, serves.at_least, serves.at_most)
    }

    fn moved(&self, count: &CountOf) -> Result<(), String> {
        let mut last = BTreeMap::new();
        let mut moved = 0;
        // Requests are stored in send order.
        for asked in self.asked.get(&count.of).into_iter().flatten() {
            if let Some(server) = self.mesh.answer(asked.client).served_by {
                let before = last.insert(asked.conversation, server);
                moved += u64::from(before.is_some_and(|before| before != server));
            }
        }
        between("moved questions", moved, count.at_least, count.at_most)
    }

    fn alive(&self, node: &Who, actor: &Actor) -> Result<(), String> {
        let mut found = self.actors(node, actor).into_iter();
        let is_alive = found.any(|(node, who)| self.mesh.is_alive(node, who));
        ensure(is_alive, || format!("no {actor:?} is alive there"))
    }

    /// Reports the requests that are still open.
    pub(super) fn hanging(&self) -> Vec<String> {
        self.of_each(|answer, _| {
            ensure(!answer.is_open(), || {
                let (state, deltas) = (&answer.state, answer.deltas);
                format!("it hangs: {state:?} after {deltas} pieces")
            })
        })
    }

    /// Checks the invariants that apply to every run, regardless of its expectations.
    pub(super) fn broken_rules(&self) -> Vec<String> {
        let mut broken = self.of_each(|answer, asked| {
            let has_shed = self.mesh.has_shed(asked.client);
            is_true(answer, asked, has_shed)
        });
        let crashes = self.mesh.crashes().into_iter();
        // The supervision checker verifies that each of these was caused by a fault.
        let injected = [
            "killed",
            "its state cannot be written to the disk",
            "the store takes no commands",
            crate::checkers::DISK_IS_LATE,
            crate::checkers::TELLS_ARE_LOST,
        ];
        let unasked = crashes.filter(|crash| !injected.iter().any(|it| crash.ends_with(it)));
        broken.extend(unasked.map(|crash| format!("an actor crashed: {crash}")));
        broken
    }

    /// Applies a rule to every response and returns one message per failure.
    fn of_each(&self, rule: impl Fn(&Answer, &Asked) -> Result<(), String>) -> Vec<String> {
        let mut broken = Vec::new();
        for (name, all) in &self.asked {
            for (nth, asked) in all.iter().enumerate() {
                if let Err(why) = rule(&self.mesh.answer(asked.client), asked) {
                    broken.push(format!("{}: {why}", called(name, nth, asked)));
                }
            }
        }
        broken
    }

    fn each(
        &self,
        name: &str,
        demand: impl Fn(&Answer, &Asked) -> Result<(), String>,
    ) -> Result<(), String> {
        let Some(all) = self.asked.get(name) else {
            // The request may be sent later, but must have been sent by the end of the run.
            return ensure(self.looks_always, || format!("nobody has asked `{name}`"));
        };
        for (nth, asked) in all.iter().enumerate() {
            let answer = self.mesh.answer(asked.client);
            demand(&answer, asked).map_err(|why| format!("{}: {why}", called(name, nth, asked)))?;
        }
        Ok(())
    }

    fn within(
        &self,
        AtMost { of, at_most }: &AtMost,
        what: &str,
        span: impl Fn(&Answer, &Asked) -> Option<u64>,
    ) -> Result<(), String> {
        self.each(of, |answer, asked| {
            let us = span(answer, asked).ok_or("no text has come")?;
            ensure(us <= at_most.0.0, || {
                format!("{what} took {us} µs, and {at_most} are allowed")
            })
        })
    }

    fn pairs(
        &self,
        nodes: &Nodes,
        demand: impl Fn(usize, usize) -> Result<(), String>,
    ) -> Result<(), String> {
        let nodes: Vec<usize> = match nodes {
            Nodes::All => (0..self.nodes())
                .filter(|node| !self.mesh.addresses(*node).is_empty())
                .collect(),
            Nodes::Of(nodes) => nodes.clone(),
        };
        for a in &nodes {
            for b in nodes.iter().filter(|b| *b != a) {
                demand(*a, *b)?;
            }
        }
        Ok(())
    }

    fn one_link(&self, nodes: &Nodes) -> Result<(), String> {
        self.pairs(nodes, |a, b| {
            let (here, there) = (self.mesh.links(a, b), self.mesh.links(b, a));
            ensure(here.len() == 1 && here == there, || {
                format!("{a} has links {here:?} with {b}, which has {there:?}")
            })
        })
    }

    fn apart(&self, one: &[Who], two: &[Who]) -> Result<(), String> {
        let (one, two) = (self.find_all(one), self.find_all(two));
        let mut ways = pairs(&one, &two).flat_map(|(a, b)| [(a, b), (b, a)]);
        ways.try_for_each(|(a, b)| {
            let why = || format!("node {a} has an active session with {b}");
            ensure(!self.mesh.is_active(a, b), why)
        })
    }

    fn admitted(&mut self) -> Result<(), String> {
        let (now, network) = (self.mesh.time(), self.mesh.network());
        let all: Vec<usize> = (0..self.nodes()).collect();
        let seen = &mut self.admissions;
        let mut first_active = Vec::new();
        for (a, b) in pairs(&all, &all) {
            let session = Address::Session(network, self.mesh.id(b));
            let phase = self.mesh.phase(a, session).unwrap_or_default();
            let phase = phase.to_ascii_lowercase();
            if phase == "admitting" || phase == "active" {
                seen.admitted.insert((a, b), now);
            }
            if phase != "active" {
                seen.active.remove(&(a, b));
            } else if seen.active.insert((a, b)) {
                first_active.push((a, b));
            }
        }
        first_active.into_iter().try_for_each(|(a, b)| {
            let admitted = seen.admitted.get(&(b, a));
            ensure(
                admitted.is_some_and(|at| now - at <= ADMITTED_WITHIN.0),
                || format!("{a} is active with {b}, which has not admitted it"),
            )
        })
    }

    fn connected(&self) -> Result<(), String> {
        match self.mesh.graph().parts.as_slice() {
            [] | [_] => Ok(()),
            [_, apart @ ..] => Err(format!("not connected with the rest: {apart:?}")),
        }
    }

    fn path(&self, from: usize, to: usize, is: PathIs) -> Result<(), String> {
        let class = self.mesh.path_class(from, to);
        let wanted = match is {
            PathIs::Direct => PathClass::Direct,
            PathIs::Relayed => PathClass::Relayed,
            PathIs::SomebodyElse => PathClass::None(Some(Obstacle::SomebodyElse)),
            PathIs::Unroutable => PathClass::None(Some(Obstacle::Unroutable)),
            PathIs::NoHairpin => PathClass::None(Some(Obstacle::NoHairpin)),
            PathIs::Filtered => PathClass::None(Some(Obstacle::Filtered)),
            PathIs::UdpBlocked => PathClass::None(Some(Obstacle::UdpBlocked)),
        };
        ensure(class == wanted, || {
            format!("from {from} to {to} it is {class:?}, not {wanted:?}")
        })
    }

    fn dial_failed(&self, from: usize, to: usize, with: DialErrorKind) -> Result<(), String> {
        let said = self.mesh.dial_error(from, to);
        ensure(said == Some(&dial_error(with)), || {
            format!("of its dial to {to} node {from} was told {said:?}")
        })
    }

    fn unreached(&self, node: usize, of: usize, with: DialErrorKind) -> Result<(), String> {
        let shown = self.mesh.shown_unreached(node, of);
        let shown =
            shown.ok_or_else(|| format!("node {node} does not show {of} as not reached"))?;
        ensure(*shown == dial_error(with), || {
            format!("node {node} shows {of} as not reached: {shown:?}")
        })
    }

    fn refusals(&self, refusals: &Refusals) -> Result<(), String> {
        let node = self.node(&refusals.node)?;
        let said = self.mesh.refusals(node);
        let count = said.iter().filter(|why| refusal(why) == refusals.with);
        let what = format!("refusals of node {node} with {:?}", refusals.with);
        let count = count.count() as u64;
        between(&what, count, refusals.at_least, refusals.at_most)
            .map_err(|why| format!("{why}; it said {}", summary(&said)))
    }

    fn ended(&self, ended: &EndedWith) -> Result<(), String> {
        let EndedWith { node, with, .. } = ended;
        let ends = self.mesh.session_ends(*node, *with);
        let said = ends.iter().map(|why| format!("{why:?}"));
        let said = said.filter(|why| why.contains(&ended.saying)).count() as u64;
        let what = format!("ends of {node} with {with} for {:?}", ended.saying);
        between(&what, said, ended.at_least, ended.at_most)
            .map_err(|why| format!("{why}; it said {}", summary(&ends)))
    }

    fn models(&self, node: &Who, are: &[String]) -> Result<(), String> {
        let node = self.node(node)?;
        let shown = self.mesh.models(node);
        let shown: Vec<String> = shown.iter().map(|it| it.name.to_string()).collect();
        ensure(shown == are, || {
            format!("node {node} shows the models {shown:?}")
        })
    }

    fn has(
        &self,
        node: &Who,
        expected: &[String],
        of: impl Fn(usize) -> Vec<String>,
    ) -> Result<(), String> {
        let node = self.node(node)?;
        let mut found = of(node);
        found.sort();
        ensure(found == expected, || format!("node {node} has {found:?}"))
    }

    fn library(&self, node: &Who, has: &[String]) -> Result<(), String> {
        let node = self.node(node)?;
        let models = self.mesh.library(node);
        ensure(models == has, || {
            format!("the library of node {node} has {models:?}")
        })
    }

    fn downloaded(&self, node: &Who, has: &[String]) -> Result<(), String> {
        let node = self.node(node)?;
        let files = self.mesh.downloaded(node);
        ensure(files == has, || {
            format!("node {node} has downloaded {files:?}")
        })
    }

    /// Bytes that each node has sent since the last fault.
    fn sent(&self) -> impl Iterator<Item = u64> + '_ {
        let before = self.sent_before.iter().chain(std::iter::repeat(&0));
        let sent = self.mesh.world.network.sent_by.iter().zip(before);
        sent.map(|(now, before)| now - before)
    }

    fn number(
        &self,
        what: &str,
        at: &NumberAt,
        count: impl FnOnce(usize) -> u64,
    ) -> Result<(), String> {
        let node = self.node(&at.node)?;
        let what = format!("{what} of node {node}");
        between(&what, count(node), at.at_least, at.at_most)
    }

    fn node(&self, who: &Who) -> Result<usize, String> {
        self.find(who)
            .ok_or_else(|| format!("{who:?} is nobody now"))
    }

    fn durable(&self, who: &Who) -> Result<(), String> {
        let node = self.find(who).ok_or("no such node")?;
        match self.mesh.undurable(node).first() {
            None => Ok(()),
            Some(signed) => Err(format!(
                "others hold what node {node} published, and its own disk does not: {:?}",
                signed.record
            )),
        }
    }

    fn permission(&self, node: &Who, tool: &str, is: Mode) -> Result<(), String> {
        let node = self.find(node).ok_or("no such node")?;
        let mode = self.mesh.permission(node, tool);
        ensure(mode == is, || {
            format!("at node {node} it is {mode:?} for {tool}")
        })
    }

    fn prompt(&self, node: &Who, prompt: &str, is: Option<&String>) -> Result<(), String> {
        let node = self.find(node).ok_or("no such node")?;
        let found = self.mesh.prompt(node, prompt);
        ensure(found.as_ref() == is, || {
            format!("at node {node} the prompt {prompt} is {found:?}")
        })
    }

    fn told(&self, told: &Told) -> Result<(), String> {
        let node = self.find(&told.node).ok_or("no such node")?;
        let said = self.mesh.told(node);
        let said: Vec<String> = said.iter().map(|answer| format!("{answer:?}")).collect();
        let count = said.iter().filter(|answer| answer.contains(&told.saying));
        let what = format!("answers at node {node} with {:?}", told.saying);
        between(&what, count.count() as u64, told.at_least, told.at_most)
            .map_err(|why| format!("{why}; there were {said:?}"))
    }

    fn parked(&self, node: &Who, actor: &Actor) -> Result<(), String> {
        let mut found = self.actors(node, actor).into_iter();
        let is_shown = found.any(|(node, who)| self.mesh.shown_failed(node, who).is_some());
        ensure(is_shown, || {
            format!("no {actor:?} is shown as failed there")
        })
    }

    fn version(&self, node: usize, of: usize, is: &str) -> Result<(), String> {
        let shown = self.mesh.shown_version(node, of);
        ensure(shown == Some(is), || {
            format!("node {node} shows {shown:?} of {of}")
        })
    }

    fn silent(&self, one: &[Who], two: &[Who]) -> Result<(), String> {
        let (one, two) = (self.find_all(one), self.find_all(two));
        let ways = pairs(&one, &two).flat_map(|(a, b)| [(a, b), (b, a)]);
        let sent = ways.map(|(from, to)| (self.mesh.counted_packets(from, to), from, to));
        let (packets, from, to) = sent.max().unwrap_or_default();
        ensure(packets == 0, || {
            format!("{packets} packets from {from} to {to}")
        })
    }

    fn agree(&self, nodes: &Nodes) -> Result<(), String> {
        self.pairs(nodes, |a, b| {
            ensure(self.mesh.holds_the_same(a, b), || {
                let [one, two] = [a, b].map(|node| self.figure(node, "records"));
                format!("node {a} holds {one} records and {b} others, {two}")
            })
        })
    }

    fn record(&self, of: &RecordIs) -> Result<(), String> {
        let node = self.find(&of.node).ok_or("no such node")?;
        let found = self.mesh.record(node, of.of, of.about, of.id);
        ensure(found == of.is, || {
            format!("node {node} has {found:?} of node {}", of.of)
        })
    }

    fn record_figure(&self, at: &FigureAt) -> Result<(), String> {
        let node = self.find(&at.node).ok_or("no such node")?;
        let found = self.mesh.record_fact(node, &at.figure);
        let found = found.and_then(count_of);
        let found = found.ok_or_else(|| format!("no figure is called `{}`", at.figure))?;
        between(&at.figure, found, at.at_least, at.at_most)
    }

    /// A counter from a node's gossip store, or zero if the node is down.
    fn figure(&self, node: usize, name: &str) -> u64 {
        let found = self.mesh.record_fact(node, name);
        found.and_then(count_of).unwrap_or(0)
    }
}

fn answered(answer: &Answer, asked: &Asked) -> Result<(), String> {
    ensure(matches!(answer.state, State::Finished { .. }), || {
        format!("it is not answered: {:?}", answer.state)
    })?;
    is_unbroken(answer, asked)
}

fn ends_cleanly(answer: &Answer, asked: &Asked) -> Result<(), String> {
    match &answer.state {
        State::Failed(why) if *why != Failure::Internal => Ok(()),
        State::Finished { .. }
        | State::Failed(_)
        | State::Waiting
        | State::Streaming
        | State::Broken
        | State::Gone => answered(answer, asked),
    }
}

/// Checks that the text is a prefix of an uninterrupted run's, or equals it if finished.
fn is_unbroken(answer: &Answer, asked: &Asked) -> Result<(), String> {
    let mut unbroken = Unbroken::new(asked.seed, asked.tokens, asked.stop.clone());
    let (why, text) = (unbroken.compare(answer), &answer.text);
    why.map_err(|why| format!("{why} ({text:?})"))
}

/// Checks that everything a client has received is correct. A server that sheds a chunk must report
/// an error, not leave a gap.
pub(super) fn is_true(answer: &Answer, asked: &Asked, has_shed: bool) -> Result<(), String> {
    let ends = answer.ends;
    let is_ended = match &answer.state {
        // A slow reader may not have read the end of its response, and may never do so.
        State::Waiting | State::Streaming | State::Gone => ends <= 1,
        State::Finished { .. } | State::Failed(_) | State::Broken => ends == 1,
    };
    ensure(is_ended, || format!("it ended {ends} times"))?;
    let is_defect = answer.state == State::Failed(Failure::Internal);
    ensure(!is_defect || has_shed, || {
        "a defect of the node: its mailboxes had room".to_owned()
    })?;
    is_unbroken(answer, asked)
}

/// No simulated gateway outlives its requests, or checks a schema.
const fn kind(why: &Failure) -> Option<FailureKind> {
    Some(match why {
        Failure::UnknownModel => FailureKind::UnknownModel,
        Failure::NotMember(_) => FailureKind::NotMember,
        Failure::ContextExceeded { .. } => FailureKind::ContextExceeded,
        Failure::Busy { .. } => FailureKind::Busy,
        Failure::Limited(_) => FailureKind::Limited,
        Failure::LimitedOrPaused(_) | Failure::Paused | Failure::Reserved => FailureKind::Busy,
        Failure::KeyRevoked => FailureKind::NotMember,
        Failure::Unsupported(_) | Failure::OutsideAudience => FailureKind::Unsupported,
        Failure::ProvidersLost { .. } => FailureKind::ProvidersLost,
        Failure::DeadlineExceeded => FailureKind::DeadlineExceeded,
        Failure::NotWoken(_) => FailureKind::NotWoken,
        Failure::Internal => FailureKind::Internal,
        Failure::Stopping | Failure::BreaksSchema(_) => return None,
    })
}

const fn refusal(why: &Refusal) -> RefusalKind {
    match why {
        Refusal::Busy { .. } | Refusal::Limited(_) => RefusalKind::Busy,
        Refusal::NoModel => RefusalKind::NoModel,
        Refusal::ContextExceeded { .. } => RefusalKind::ContextExceeded,
        Refusal::PromptMismatch => RefusalKind::PromptMismatch,
        Refusal::Unsupported(_) | Refusal::NotUnderstood => RefusalKind::Unsupported,
        Refusal::NotAdmitted => RefusalKind::NotAdmitted,
        Refusal::EngineFailed(_) => RefusalKind::EngineFailed,
        Refusal::TooSlow => RefusalKind::TooSlow,
        Refusal::Draining => RefusalKind::Draining,
    }
}

const fn dial_error(kind: DialErrorKind) -> DialError {
    match kind {
        DialErrorKind::TimedOut => DialError::TimedOut,
        DialErrorKind::WrongPeer => DialError::WrongPeer,
    }
}

/// Formats each distinct item with its count.
fn summary<T: std::fmt::Debug>(said: &[T]) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for what in said {
        *counts.entry(format!("{what:?}")).or_default() += 1;
    }
    format!("{counts:?}")
}

fn failed(answer: &Answer, failure: &FailedWith) -> Result<(), String> {
    let (with, at_most) = (failure.with, failure.retry_at_most);
    if let (State::Failed(Failure::Busy { retry_after_ms }), Some(at_most)) =
        (&answer.state, at_most)
    {
        let after = u64::from(*retry_after_ms) * 1_000;
        between("µs until it may ask again", after, 1, at_most.0.0)?;
    }
    let kind = match &answer.state {
        State::Broken => Some(FailureKind::Broken),
        State::Failed(why) => kind(why),
        State::Waiting | State::Streaming | State::Finished { .. } | State::Gone => None,
    };
    ensure(kind == Some(with), || {
        format!("it ended otherwise: {:?}", answer.state)
    })
}

/// Labels a request in failure messages, with the node and id that `mesh-sim replay` takes.
fn called(name: &str, nth: usize, asked: &Asked) -> String {
    let ClientId { node, request } = asked.client;
    let (boot, n) = (request.boot, request.n);
    format!("request `{name}` ({nth}), {node}/{boot}-{n}")
}

fn fits(what: &str, count: u64, number: &Number) -> Result<(), String> {
    between(what, count, number.at_least, number.at_most)
}

fn between(what: &str, count: u64, at_least: u64, at_most: u64) -> Result<(), String> {
    ensure((at_least..=at_most).contains(&count), || {
        format!("{count} {what}, where {at_least} to {at_most} are allowed")
    })
}

/// Parses a counter, ignoring the reason that may follow it.
fn count_of(figure: String) -> Option<u64> {
    figure.split(';').next()?.parse().ok()
}
