//! Shrinks a failing run to fewer faults, less time and fewer nodes, preserving the failure.

use super::Outcome;
use crate::Error;
use crate::scenario::Scenario;
use crate::scenario::file::expectation::Expectation;
use crate::scenario::file::fault::Fault;
use crate::scenario::file::{FaultPart, File, When};
use crate::scenario::values::{Nodes, Span, Who};
use messages::Micros;
use toml::Spanned;

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest scenario found, with its failure marked as a known bug.
    pub text: String,
    /// The failures it produces.
    pub failures: Vec<String>,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of faults and requests.
    pub acts: usize,
    /// The number of runs used.
    pub attempts: u64,
}

struct Search<'a> {
    best: File,
    fails: &'a mut dyn FnMut(&File) -> bool,
    attempts: u64,
    attempts_max: u64,
}

/// Minimises a failing run while preserving its failure, using at most `attempts_max` runs.
///
/// # Errors
/// Returns an error if the run does not fail.
pub fn shrink(outcome: &Outcome, attempts_max: u64) -> Result<Shrunk, Error> {
    let what = "the run fails only as it is drawn: this is a bug of the simulation";
    shorten(&outcome.file, &outcome.failures, attempts_max)?
        .ok_or_else(|| Error::NotReproduced(what.to_owned()))
}

/// Minimises one failing seed of a scenario.
///
/// # Errors
/// Returns an error if the scenario passes with this seed.
pub fn shrink_scenario(scenario: &Scenario, seed: u64, attempts_max: u64) -> Result<Shrunk, Error> {
    let file = scenario.with_seed(seed);
    let failures = failures_of(&file);
    let what = "the scenario fails only as it is written: this is a bug of the simulation";
    shorten(&file, &failures, attempts_max)?.ok_or_else(|| Error::NotReproduced(what.to_owned()))
}

fn shorten(file: &File, failures: &[String], attempts_max: u64) -> Result<Option<Shrunk>, Error> {
    let first = failures.first();
    let kind = kind_of(
        first.ok_or_else(|| Error::invalid("there is nothing to shrink: it does not fail"))?,
    );
    let mut fails = |file: &File| {
        let failures = failures_of(file);
        failures.iter().any(|failure| kind_of(failure) == kind)
    };
    let Some((mut file, attempts)) = search(file, attempts_max, &mut fails) else {
        return Ok(None);
    };
    let failures = failures_of(&file);
    let found = failures.iter().find(|failure| kind_of(failure) == kind);
    file.open = found.map(|failure| without_place(failure).to_owned());
    Ok(Some(Shrunk {
        text: file.text().map_err(Error::invalid)?,
        failures,
        nodes: file.mesh.nodes,
        acts: file.fault.len() + file.ask.len(),
        attempts,
    }))
}

/// Runs a single-seed scenario and returns its failures, including simulator panics.
fn failures_of(file: &File) -> Vec<String> {
    let Ok(scenario) = Scenario::of(file) else {
        return Vec::new();
    };
    let seed = scenario.seeds()[0];
    let ran = scenario.try_run(seed).map(|outcome| outcome.failures);
    ran.unwrap_or_else(|panic| vec![panic.to_string()])
}

/// Returns the smallest failing file and the run count, or `None` if `file` does not fail.
fn search(
    file: &File,
    attempts_max: u64,
    fails: &mut dyn FnMut(&File) -> bool,
) -> Option<(File, u64)> {
    let mut search = Search {
        best: file.clone(),
        fails,
        attempts: 0,
        attempts_max,
    };
    if !search.holds(file) {
        return None;
    }
    loop {
        let before = search.best.clone();
        search.fewer(|file| &mut file.fault);
        // Remove expectations first, since they pin the requests they refer to.
        search.fewer(|file| &mut file.expect);
        search.fewer(|file| &mut file.ask);
        search.smaller_requests();
        search.less_time();
        search.simpler_mesh();
        search.fewer_nodes();
        if search.best == before || search.is_spent() {
            return Some((search.best, search.attempts));
        }
    }
}

/// Strips the expectation's line number and time from a failure message.
pub(super) fn without_place(failure: &str) -> &str {
    let placed = failure.strip_prefix("expectation of line ");
    let found = placed.and_then(|placed| placed.split_once(" µs: "));
    found.map_or(failure, |(_, failure)| failure)
}

/// Classifies a failure by stripping numbers and lists from its message.
pub(crate) fn kind_of(failure: &str) -> String {
    let (mut kind, mut depth) = (String::new(), 0_usize);
    for char in without_place(failure).chars() {
        match char {
            '[' | '{' | '(' => depth += 1,
            ']' | '}' | ')' => depth = depth.saturating_sub(1),
            '0'..='9' | '.' | '-' => {}
            _ if depth == 0 => kind.push(char),
            _ => {}
        }
    }
    kind
}

/// Gaps this short, about one round trip, are not halved further.
const WAIT_MIN_US: u64 = 1_000;

impl Search<'_> {
    const fn is_spent(&self) -> bool {
        self.attempts >= self.attempts_max
    }

    fn holds(&mut self, file: &File) -> bool {
        self.attempts += 1;
        (self.fails)(file)
    }

    /// Keeps a change if the run still fails.
    fn try_out(&mut self, change: impl FnOnce(&mut File)) -> bool {
        let mut changed = self.best.clone();
        change(&mut changed);
        if self.is_spent() || changed == self.best || !self.holds(&changed) {
            return false;
        }
        self.best = changed;
        true
    }

    /// Tries removing halves of a list, then progressively smaller chunks.
    fn fewer<T>(&mut self, list: fn(&mut File) -> &mut Vec<Spanned<T>>) {
        let mut part = list(&mut self.best).len().div_ceil(2);
        while part > 0 {
            let mut at = 0;
            while at < list(&mut self.best).len() {
                let end = (at + part).min(list(&mut self.best).len());
                if !self.try_out(|file| drop(list(file).drain(at..end))) {
                    at = end;
                }
            }
            part /= 2;
        }
    }

    /// Halves each request's repeat count, turn count and response length.
    fn smaller_requests(&mut self) {
        for at in 0..self.best.ask.len() {
            while self.try_out(|file| {
                file.ask[at].get_mut().count = file.ask[at].get_ref().count.div_ceil(2)
            }) {}
            while self.try_out(|file| {
                file.ask[at].get_mut().turns = file.ask[at].get_ref().turns.div_ceil(2)
            }) {}
            while self.try_out(|file| {
                let tokens = &mut file.ask[at].get_mut().tokens;
                *tokens = tokens.map(|tokens| tokens.div_ceil(2));
            }) {}
        }
    }

    /// Halves the gaps between events.
    fn less_time(&mut self) {
        let mut from = 0;
        let after = |file: &mut File, from| {
            let times = times(file).map(|at| at.0.0);
            times.filter(|at| *at > from).min()
        };
        while let Some(next) = after(&mut self.best, from) {
            let half = (next - from) / 2;
            if next - from <= WAIT_MIN_US || !self.try_out(|file| hurry(file, from, half)) {
                from = next;
            }
        }
    }

    fn simpler_mesh(&mut self) {
        self.try_out(|file| file.mesh.costs = false);
        self.try_out(|file| file.mesh.clock.clear());
        self.try_out(|file| file.mesh.nat.clear());
        while self.try_out(|file| drop(file.mesh.nat.pop())) {}
        self.try_out(|file| file.mesh.relay = None);
        self.try_out(|file| file.mesh.reflection = false);
        self.try_out(|file| file.mesh.access.clear());
        self.try_out(|file| file.mesh.slow.clear());
        self.try_out(|file| (file.mesh.jitter, file.mesh.tail) = (None, None));
        self.try_out(|file| file.mesh.loss = 0);
        self.try_out(|file| (file.mesh.duplicates, file.mesh.reordered) = (0, 0));
        self.try_out(|file| file.mesh.bytes_per_sec = None);
        self.try_out(|file| file.mesh.degree = None);
        self.try_out(|file| file.mesh.one_ticket = false);
        self.try_out(|file| file.mesh.absent.clear());
        self.try_out(|file| file.mesh.scheduled.clear());
        self.try_out(|file| file.mesh.placer = false);
        self.try_out(|file| file.mesh.apps.clear());
        self.try_out(|file| file.mesh.turns.clear());
        self.try_out(|file| file.mesh.updaters.clear());
        self.try_out(|file| file.mesh.shuffled = false);
    }

    /// Removes the last node and all references to it.
    fn fewer_nodes(&mut self) {
        while self.best.mesh.nodes > 2 && self.try_out(without_last) {}
    }
}

/// Iterates over all event times, in no particular order.
fn times(file: &mut File) -> impl Iterator<Item = &mut Span> {
    let faults = file.fault.iter_mut().map(Spanned::get_mut);
    let faults = faults.flat_map(|part| {
        let waiting = part.when.as_mut().and_then(|when| match when {
            When::Waiting(of) => Some(&mut of.from),
            When::Tokens(_)
            | When::Pieces(_)
            | When::Served(_)
            | When::Over(_)
            | When::Packets(_) => None,
        });
        part.at.as_mut().into_iter().chain(waiting)
    });
    let asks = file
        .ask
        .iter_mut()
        .filter_map(|ask| ask.get_mut().at.as_mut());
    let expects = file.expect.iter_mut();
    let expects = expects.filter_map(|expect| expect.get_mut().at.as_mut());
    faults.chain(asks).chain(expects).chain([&mut file.lasts])
}

/// Shifts every event after `from` earlier by `by`.
fn hurry(file: &mut File, from: u64, by: u64) {
    for at in times(file).filter(|at| at.0.0 > from) {
        at.0 = Micros(at.0.0 - by);
    }
}

fn without_last(file: &mut File) {
    let mesh = &mut file.mesh;
    mesh.nodes -= 1;
    let gone = mesh.nodes;
    let boxed = mesh.nat.iter_mut().map(|nat| &mut nat.before);
    let groups = [
        &mut mesh.engines,
        &mut mesh.second,
        &mut mesh.absent,
        &mut mesh.scheduled,
        &mut mesh.apps,
        &mut mesh.turns,
        &mut mesh.updaters,
    ];
    let groups = groups.into_iter().chain(boxed).chain(&mut mesh.networks);
    for group in groups {
        group.retain(|node| *node != gone);
    }
    mesh.access.retain(|line| line.node != gone);
    mesh.prefill.retain(|it| it.node != gone);
    mesh.expires.retain(|it| it.node != gone);
    mesh.nat.retain(|nat| !nat.before.is_empty());
    mesh.clock.retain(|clock| clock.node != gone);
    for expect in &mut file.expect {
        if let Expectation::Recovers(nodes) = &mut expect.get_mut().that
            && let Nodes::Of(some) = nodes
        {
            some.retain(|node| *node != gone);
            if some.len() < 2 {
                *nodes = Nodes::All;
            }
        }
    }
    file.ask.retain(|ask| ask.get_ref().node != gone);
    let mut faults = std::mem::take(&mut file.fault);
    for fault in &mut faults {
        if let Fault::Cut { between, and } = &mut fault.get_mut().what {
            between.retain(|who| *who != Who::Node(gone));
            and.retain(|who| *who != Who::Node(gone));
        }
    }
    // Drop items that refer to a removed node or request.
    faults.retain(|fault| {
        let FaultPart { what, when, .. } = fault.get_ref();
        let mut moments = when.iter().map(|when| file.moment(None, Some(when), None));
        file.fault(what).is_ok() && moments.all(|moment| moment.is_ok())
    });
    file.fault = faults;
    let mut expects = std::mem::take(&mut file.expect);
    expects.retain(|expect| file.expectation(&expect.get_ref().that).is_ok());
    file.expect = expects;
}

#[cfg(test)]
mod tests;
