//! The choice among providers, and the reason for it.

use crate::conversations::{Reader, of_standby};
use crate::names::Standing;
use crate::table::{Provider, Report, Table};
use kernel::Entropy;
use messages::router::{
    Because, Choice, Contact, Kept, NoRoute, OTHERS_MAX, Other, Prefill, Query, Via, Why, WhyNot,
};
use messages::{Accepting, Compute, JobLevel, Micros, ModelAdvert, ModelId, Mono, Pace};
use std::cmp::Ordering;

/// The chosen provider, or why there is none.
pub(crate) type Verdict = Result<Choice, NoRoute>;

/// Chooses a provider, and counts the choice as a job that is on its way there. Adds some of the
/// providers that it did not choose to `others`.
pub(crate) fn choose(
    table: &mut Table,
    entropy: &mut Entropy,
    now: Mono,
    query: &Query,
    others: &mut Vec<Other>,
) -> Verdict {
    let Ranked {
        best,
        second,
        beaten,
        left_out,
    } = best_of(table, now, query, others)?;
    kernel::sometimes!(best.len() > 1, "router: equal providers are drawn from");
    // A single candidate costs no draw.
    let chosen = match &best[..] {
        [only] => only,
        equals => draw(entropy, equals),
    };
    // A node may serve the model on several devices, or be met in several networks.
    let is_other = |it: &&Candidate<'_>| it.via.node() != chosen.via.node();
    for candidate in best.iter().chain(&beaten).filter(is_other) {
        add(others, candidate.via, candidate.compare_wholly(chosen).2);
    }
    if let Some((at, _)) = query.waits_at
        && (chosen.is_busy() || best.iter().any(|it| it.is_at(at)))
    {
        let retry_after_ms = RETRY_AFTER_MS;
        return Err(NoRoute::Busy { retry_after_ms });
    }
    let choice = Choice {
        level: chosen.level,
        preset: crate::preset::of(table, query, chosen.via, chosen.advert.model),
        via: chosen.via,
        advert: chosen.advert.clone(),
        why: Why {
            is_peer: chosen.remote,
            because: chosen.because(&best, second.as_ref()),
            left_out,
        },
        time: Micros(chosen.time),
        prompt_pace: chosen.pace.map_or(0, |it| it.prompt),
        kept: kept_before(table, query),
    };
    let via = chosen.via;
    table.remember_choice(via, now);
    let reader = Reader {
        via,
        model: choice.advert.model,
        tokens: query.prompt,
        kept: None,
    };
    let turn = match query.standby_for {
        Some(_) => of_standby(query.turn.this),
        None => query.turn.this,
    };
    table.conversations.remember(turn, reader);
    Ok(choice)
}

/// The cache of the turn before, if its computer is still on. That one may be paused.
fn kept_before(table: &Table, query: &Query) -> Option<Kept> {
    let kept = table.conversations.reader(query.turn.before)?.kept?;
    let provider = table.providers.get(&kept.via)?;
    let is_allowed = query.audience.includes_provider(kept.via);
    (provider.report.is_reachable && is_allowed).then_some(kept)
}

/// Marks the candidate that has read the most of the conversation: the request's follower, the
/// provider of the turn before, or that turn's standby.
fn mark_reader(fit: &mut [Candidate<'_>], table: &Table, query: &Query) {
    let follower = query.warm.zip(query.pinned);
    let follower = follower.map(|(via, model)| (via, model, query.prompt));
    let turns = [query.turn.before, of_standby(query.turn.before)].into_iter();
    let earlier = turns.filter_map(|turn| table.conversations.reader(turn));
    let earlier = earlier.map(|it| (it.via, it.model, it.tokens));
    for (via, model, tokens) in follower.into_iter().chain(earlier) {
        let is_reader = |it: &&mut Candidate<'_>| (it.via, it.advert.model) == (via, model);
        if let Some(reader) = fit.iter_mut().find(is_reader) {
            reader.has_read = Some(tokens);
            return;
        }
    }
}

/// Keeps the candidates that may stand by for a provider. One that has the conversation stays the
/// standby, so that no further computer sees it.
fn keep_standbys(fit: &mut Vec<Candidate<'_>>, table: &Table, primary: Via) {
    let is_allowed = |via| matches!(via, Via::Peer(network, _) if table.standby.contains(&network));
    fit.retain(|it| {
        let is_whole = it.loaded && it.advert.details.split.helpers.is_empty();
        let is_other = it.via.node() != primary.node();
        let is_lent = it.remote || !table.is_held;
        is_whole && is_other && is_lent && is_allowed(if it.remote { it.via } else { primary })
    });
    // It may still be busy with its round of the turn before.
    let has_reader = fit
        .iter()
        .any(|it| it.has_read.is_some() && it.jobs <= it.sent);
    fit.retain(|it| it.jobs == 0 && it.has_read.is_some() == has_reader);
}

/// The better of two that are drawn. All nodes read the same reports, which are a moment old: if
/// each chose the best of all, they would all choose the same one.
fn draw<'a, 'b>(entropy: &mut Entropy, equals: &'b [Candidate<'a>]) -> &'b Candidate<'a> {
    let mut below = |count: usize| entropy.below(count as u64) as usize;
    let one = below(equals.len());
    let other = (one + 1 + below(equals.len() - 1)) % equals.len();
    let (one, other) = (&equals[one], &equals[other]);
    match other.compare_wholly(one).0 {
        Ordering::Less => other,
        Ordering::Equal | Ordering::Greater => one,
    }
}

/// A provider with all that its rank depends on, the most important first. Smaller is better.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    via: Via,
    advert: &'a ModelAdvert,
    /// The level of the options that it applies.
    level: JobLevel,
    other_compute: bool,
    failed_lately: bool,
    remote: bool,
    limited: bool,
    loaded: bool,
    jobs: u64,
    /// Those of this node.
    own_jobs: u64,
    /// Those of them that no report counts yet.
    sent: u64,
    slots: u64,
    rtt: u64,
    /// Tokens that it has read for the turn before; nothing where another one did.
    has_read: Option<u32>,
    pace: Option<Pace>,
    /// How long the answer is expected to take, in microseconds; zero where nothing is measured.
    time: u64,
    /// Whether that is clearly longer than elsewhere.
    is_slower: bool,
}

impl Candidate<'_> {
    /// Whether it is this provider, or the same node in another network.
    fn is_at(&self, at: Via) -> bool {
        match at {
            Via::Local(..) => self.via == at,
            Via::Peer(_, node) => self.remote && self.via.node() == node,
        }
    }

    /// Whether a job has to wait there, for a slot or until the model is loaded.
    const fn is_busy(&self) -> bool {
        self.jobs >= self.slots || !self.loaded
    }

    /// How many jobs share a device that computes many together, in powers of two: each of them
    /// slows the others down.
    const fn sharing_level(&self) -> u32 {
        match self.slots < SHARED_FROM {
            true => 0,
            false => u64::BITS - self.jobs.leading_zeros(),
        }
    }

    /// The same, and for another node the way there, which must be worth it.
    fn sharing_and_way(&self) -> u32 {
        self.sharing_level() + u32::from(self.remote && self.slots >= SHARED_FROM)
    }

    /// How long an answer takes there, for a device of this pace.
    fn expect(&self, pace: Pace, query: &Query) -> u64 {
        let answer = query.answer.unwrap_or(USUAL_ANSWER).min(USUAL_ANSWER);
        let beside = self.jobs.min(self.slots - 1);
        let unread = query.prompt.saturating_sub(self.has_read.unwrap_or(0));
        let one = pace.time_of(unread, answer, beside);
        // Jobs that have to end before.
        let before = (self.jobs + 1).saturating_sub(self.slots);
        let usual = pace.time_of(0, USUAL_ANSWER, beside);
        let wait = match before {
            0 => 0,
            // Answers that began together also end together.
            _ => (before.saturating_mul(usual) / self.slots).max(usual / 2),
        };
        let load = if self.loaded { 0 } else { USUAL_LOADING };
        let all = [self.rtt, one, wait, load].into_iter();
        all.fold(0, u64::saturating_add)
    }

    /// Whether it would answer in half the time of the provider that is reading the prompt, whose
    /// advertised pace is `rival`. Estimates are rough, and a move throws work away.
    fn overtakes(&self, prefill: &Prefill, rival: Option<Pace>, query: &Query) -> bool {
        let advertised = self
            .pace
            .map(|it| u64::from(it.prompt))
            .filter(|it| *it > 0);
        let seen = prefill.earlier.iter().rfind(|it| it.0 == self.via.node());
        let pace = seen
            .map(|it| it.1)
            .or(advertised)
            .unwrap_or(UNMEASURED_PROMPT);
        // A provider that this request has left did not have the conversation cached after all.
        let cached = self.has_read.filter(|_| seen.is_none());
        let work = Prefill::work(cached.unwrap_or(0)..prefill.unread.end);
        let reading = pace.saturating_mul(work).saturating_mul(self.jobs + 1);
        let left = (prefill.pace).saturating_mul(Prefill::work(prefill.unread.clone()));
        let answer = query.answer.unwrap_or(USUAL_ANSWER).min(USUAL_ANSWER);
        let (own, rivals) = self.pace.zip(rival).unwrap_or_default();
        let start = if self.loaded {
            USUAL_MOVE
        } else {
            USUAL_LOADING
        };
        let moved = [start, reading, own.time_of(0, answer, self.jobs)];
        let stayed = left.saturating_add(rivals.time_of(0, answer, 0));
        let is_free = self.jobs < self.slots && !self.is_at(prefill.at);
        is_free && moved.into_iter().fold(0, u64::saturating_add) < stayed / 2
    }

    /// The order, and what decides it: why this one would be chosen, and why it would not be.
    fn compare(&self, other: &Self) -> (Ordering, Because, WhyNot) {
        self.first_of(other, ROUGHLY)
    }

    /// The same with what tells apart those that are about as good.
    fn compare_wholly(&self, other: &Self) -> (Ordering, Because, WhyNot) {
        self.first_of(other, usize::MAX)
    }

    fn first_of(&self, other: &Self, count: usize) -> (Ordering, Because, WhyNot) {
        let own_load = u128::from(self.jobs) * u128::from(other.slots);
        let other_load = u128::from(other.jobs) * u128::from(self.slots);
        let least_load = Because::Load(self.jobs, self.slots);
        // Where as many jobs share each device, only the way tells them apart.
        let decides =
            match self.sharing_level() == other.sharing_level() && self.remote != other.remote {
                true => (Because::Local, WhyNot::Remote),
                false => (least_load, WhyNot::Crowd),
            };
        let both_measured = self.pace.is_some() && other.pace.is_some();
        let wait = match self.is_busy() && other.is_busy() {
            // The time counts it.
            _ if both_measured => Ordering::Equal,
            // Where a job waits everywhere, it waits where slots are given out less often before.
            true => (self.jobs / self.slots).cmp(&(other.jobs / other.slots)),
            false => self.is_busy().cmp(&other.is_busy()),
        };
        let least_wait = Because::Wait(self.jobs, self.slots);
        let compute = self.other_compute.cmp(&other.other_compute);
        let failure = self.failed_lately.cmp(&other.failed_lately);
        let sharing = match both_measured {
            true => Ordering::Equal,
            false => self.sharing_and_way().cmp(&other.sharing_and_way()),
        };
        let read = self.has_read.is_none().cmp(&other.has_read.is_none());
        let speed = self.is_slower.cmp(&other.is_slower);
        let fast = Because::Fast(Micros(self.time));
        let own = (self.own_jobs * other.slots).cmp(&(other.own_jobs * self.slots));
        let place = self.remote.cmp(&other.remote);
        let limit = self.limited.cmp(&other.limited);
        let rtt = self.rtt.cmp(&other.rtt);
        let traits = [
            (compute, Because::SameCompute, WhyNot::OtherCompute),
            (failure, Because::NoFailure, WhyNot::FailedLately),
            (speed, fast, WhyNot::Slower),
            (wait, least_wait, WhyNot::Wait),
            (read, Because::HasRead, WhyNot::Unread),
            (sharing, decides.0, decides.1),
            (place, Because::Local, WhyNot::Remote),
            (limit, Because::NoLimit, WhyNot::Limited),
            (own, Because::FewestOwn(self.own_jobs), WhyNot::MoreOwn),
            (own_load.cmp(&other_load), least_load, WhyNot::Load),
            (rtt, Because::Near(Micros(self.rtt)), WhyNot::Distance),
        ];
        let unequal = traits
            .into_iter()
            .take(count)
            .find(|(order, ..)| order.is_ne());
        unequal.unwrap_or((Ordering::Equal, Because::Drawn(2), WhyNot::NotDrawn))
    }

    /// Why this one was chosen from these equals, one of which it is, and before this next best.
    fn because(&self, equals: &[Self], second: Option<&Self>) -> Because {
        let other = match equals {
            [_] => second,
            [one, other] => Some(if one.via == self.via { other } else { one }),
            _ => return Because::Drawn(u32::try_from(equals.len()).unwrap_or(u32::MAX)),
        };
        other.map_or(Because::Only, |other| self.compare_wholly(other).1)
    }
}

fn add(others: &mut Vec<Other>, via: Via, why: WhyNot) {
    if others.len() < OTHERS_MAX {
        let provider = via.node();
        others.push(Other { provider, why });
    }
}

/// Why a provider of the right model cannot take this request; nothing where it can.
pub(crate) fn bar(
    query: &Query,
    via: Via,
    report: &Report,
    advert: &ModelAdvert,
) -> Option<WhyNot> {
    let is_unwanted = !query.allows(via, advert, report.level);
    let excluded = query.exclude.contains(&via);
    let is_withdrawn = report.standing == Standing::Withdrawn;
    let is_private = report.accepting == Accepting::Busy;
    let is_quiet = report.contact == Contact::Quiet;
    let mute = query.resumable && !advert.compute.resumable;
    let short = advert.context <= query.context_above;
    let outdated = query.level > report.level;
    let is_text_only = query.media.is_some_and(|it| !advert.lineage.takes(it));
    kernel::sometimes!(excluded, "router: a provider is excluded");
    kernel::sometimes!(!report.is_fresh(), "router: a provider is silent");
    kernel::sometimes!(is_quiet, "router: a provider does not answer its pings");
    kernel::sometimes!(mute, "router: a provider cannot go on from tokens");
    let bars = [
        (is_unwanted, WhyNot::Unwanted),
        (excluded, WhyNot::Failed),
        (is_withdrawn && is_private, WhyNot::NotShared),
        (is_withdrawn, WhyNot::Withdrawn),
        (!report.is_fresh(), WhyNot::Silent),
        (is_quiet, WhyNot::Unanswered),
        (mute, WhyNot::CannotResume),
        (short, WhyNot::ShortContext),
        (outdated, WhyNot::Outdated),
        (is_text_only, WhyNot::TextOnly),
    ];
    let first = bars.into_iter().find(|(is_barred, _)| *is_barred);
    first.map(|(_, why)| why)
}

/// Candidates in their order.
#[derive(Default)]
struct Ranked<'a> {
    /// The equally best ones.
    best: Vec<Candidate<'a>>,
    /// One of the next best.
    second: Option<Candidate<'a>>,
    /// Some of those that are worse than the best.
    beaten: Vec<Candidate<'a>>,
    /// Providers of the model that cannot take the request, or are full.
    left_out: u32,
}

impl<'a> Ranked<'a> {
    fn add(&mut self, new: Candidate<'a>) {
        let first = self.best.first();
        match first.map_or(Ordering::Less, |first| new.compare(first).0) {
            Ordering::Less => {
                let places = OTHERS_MAX.saturating_sub(self.beaten.len());
                self.beaten.extend(self.best.iter().take(places));
                self.second = self.best.pop().or(self.second);
                self.best = vec![new];
            }
            Ordering::Equal => self.best.push(new),
            Ordering::Greater => {
                if self.beaten.len() < OTHERS_MAX {
                    self.beaten.push(new);
                }
                let second = self.second.as_ref();
                if second.is_none_or(|second| new.compare(second).0.is_lt()) {
                    self.second = Some(new);
                }
            }
        }
    }
}

fn best_of<'a>(
    table: &'a Table,
    now: Mono,
    query: &Query,
    others: &mut Vec<Other>,
) -> Result<Ranked<'a>, NoRoute> {
    let meaning = Meaning::of(table, query);
    let (mut ranked, mut fit) = (Ranked::default(), Vec::new());
    let (mut outdated, mut unwanted, mut is_full) = (0, 0, false);
    for (via, provider) in &table.providers {
        for advert in provider.report.models.iter() {
            if !meaning.fits(advert) {
                continue;
            }
            let full = || provider.is_full(now).then_some(WhyNot::Full);
            let Some(why) = bar(query, *via, &provider.report, advert).or_else(full) else {
                let mut it = candidate(*via, provider, advert, now, query);
                if query.waits_at.is_some_and(|(at, _)| it.is_at(at)) {
                    // It does not wait for itself.
                    it.jobs = it.jobs.saturating_sub(1);
                }
                fit.push(it);
                continue;
            };
            add(others, *via, why);
            ranked.left_out += 1;
            outdated += u32::from(query.level > provider.report.level);
            unwanted += u32::from(why == WhyNot::Unwanted);
            is_full |= why == WhyNot::Full;
        }
    }
    kernel::sometimes!(is_full, "router: a provider is full");
    mark_reader(&mut fit, table, query);
    if let Some(primary) = query.standby_for {
        keep_standbys(&mut fit, table, primary);
    }
    ranked.left_out += keep_capable(&mut fit, table, query, others);
    count_others(&mut fit);
    if let Some(prefill) = &query.prefill {
        let rival = table.providers.get(&prefill.at).zip(query.pinned);
        let rival = rival.and_then(|(provider, model)| provider.pace(model));
        fit.retain(|it| it.overtakes(prefill, rival, query));
    }
    compare_times(&mut fit, query);
    fit.into_iter().for_each(|candidate| ranked.add(candidate));
    if !ranked.best.is_empty() {
        return Ok(ranked);
    }
    add_paused(table, &meaning, query, others);
    // Nodes that are no neighbours may serve the model.
    let is_elsewhere = table.elsewhere().any(|it| meaning.fits(it));
    let is_far = is_elsewhere && ranked.left_out == 0;
    kernel::sometimes!(is_far, "router: no neighbour serves a model that there is");
    Err(if is_full {
        let retry_after_ms = RETRY_AFTER_MS;
        NoRoute::Busy { retry_after_ms }
    } else if !query.is_open()
        && unwanted > 0
        && unwanted == ranked.left_out
        && !is_elsewhere
        && !table.is_part()
    {
        NoRoute::Unwanted
    } else if ranked.left_out == 0 && !is_elsewhere {
        unknown(table, &meaning, query)
    } else if outdated == ranked.left_out && !is_elsewhere {
        NoRoute::Outdated
    } else {
        NoRoute::NoneLeft
    })
}

/// Leaves out providers that would drop parameters which another candidate applies, or which the
/// provider applies that has the job already. Returns their number.
fn keep_capable(
    fit: &mut Vec<Candidate<'_>>,
    table: &Table,
    query: &Query,
    others: &mut Vec<Other>,
) -> u32 {
    let has_older = fit.iter().any(|it| it.level < JobLevel::Controls);
    let Some(newest) = fit.iter().max_by_key(|it| it.level).filter(|_| has_older) else {
        return 0;
    };
    let model = newest.advert.model;
    let preset = crate::preset::of(table, query, newest.via, model);
    let preferred = query.preferred_level.max(preset.level());
    let current = query.waits_at.map(|(at, _)| at);
    let current = current.or_else(|| query.prefill.as_ref().map(|it| it.at));
    let current = current.and_then(|at| {
        let report = &table.providers.get(&at)?.report;
        let advert = report.models.iter().find(|it| it.model == model)?;
        Some(level_of(report, advert))
    });
    let best = fit.iter().map(|it| it.level).chain(current).max();
    let least = preferred.min(best.unwrap_or_default());
    let dropping = fit.extract_if(.., |it| it.level < least);
    dropping.fold(0, |count, it| {
        add(others, it.via, WhyNot::Outdated);
        count + 1
    })
}

/// A server behind a node reports no token ids, and nobody knows which controls it applies.
fn level_of(report: &Report, advert: &ModelAdvert) -> JobLevel {
    match advert.compute.resumable {
        true => report.level,
        false => report.level.min(JobLevel::Tasks),
    }
}

/// Makes sure that `others` names a paused provider of the model, if there is one. A request that
/// has reached a limit elsewhere need not wait until midnight then.
fn add_paused(table: &Table, meaning: &Meaning<'_>, query: &Query, others: &mut Vec<Other>) {
    let is_meant = |model: &ModelId| match meaning {
        Meaning::Model(meant) => model == meant,
        Meaning::Lineage(_) => Some(*model) == meant(table, query),
    };
    let paused = table.providers.iter().find(|(via, provider)| {
        let is_wanted = query.wish.iter().all(|wish| wish.allows(via.node()));
        let is_wanted = is_wanted && query.audience.includes_provider(**via);
        is_wanted && provider.report.withheld.iter().any(is_meant)
    });
    if let Some((via, _)) = paused {
        others.retain(|other| other.provider != via.node());
        others.truncate(OTHERS_MAX - 1);
        add(others, *via, WhyNot::NotShared);
    }
}

/// Why nobody serves the model: this node may have had to leave the network where it was served.
fn unknown(table: &Table, meaning: &Meaning<'_>, query: &Query) -> NoRoute {
    // A model that is not served any more has lost its name.
    let is_meant = |it: &ModelAdvert| meaning.fits(it) || *it.name == *query.model;
    let left = table.left.network_of(is_meant);
    let is_removed = || table.lately.iter().any(|(_, advert)| meaning.fits(advert));
    match left.or_else(|| table.left_alone()) {
        Some(network) => NoRoute::NotMember(network.clone()),
        // Of those that left a moment ago, none may come back.
        None if is_removed() => NoRoute::Removed,
        None => NoRoute::UnknownModel,
    }
}

/// Which model a question means, as far as that is known.
pub(crate) fn meant(table: &Table, query: &Query) -> Option<ModelId> {
    match Meaning::of(table, query) {
        Meaning::Model(model) => Some(model),
        lineage @ Meaning::Lineage(_) => {
            let providers = table.providers.values();
            let adverts = providers.flat_map(|provider| provider.report.models.iter());
            let mut known = adverts.chain(table.elsewhere());
            known.find(|it| lineage.fits(it)).map(|advert| advert.model)
        }
    }
}

/// What the text of a question means.
pub(crate) enum Meaning<'a> {
    /// The one that it names; once a request has begun with a model, only that one.
    Model(ModelId),
    /// No model has such a name: those of this family and mode.
    Lineage(&'a str),
}

impl<'a> Meaning<'a> {
    pub(crate) fn of(table: &Table, query: &'a Query) -> Self {
        let model = query.pinned.or_else(|| match &query.auto {
            Some(auto) => crate::auto::best(table, query, auto),
            None => table.names.model(&query.model),
        });
        // Names such as `llama3:8b` look like a family and a mode.
        let by_kin = model.is_none() && query.model.contains(':');
        kernel::sometimes!(by_kin, "router: a model is asked for by family and mode");
        model.map_or(Self::Lineage(&query.model), Self::Model)
    }

    pub(crate) fn fits(&self, advert: &ModelAdvert) -> bool {
        match self {
            Self::Model(model) => advert.model == *model,
            Self::Lineage(text) => advert.lineage.is_meant_by(text),
        }
    }
}

/// Adds the requests that others are likely to have sent since the last reports: for each of this
/// node's as many as there were before. Otherwise all nodes would choose the provider whose report
/// was the best, until its next one.
fn count_others(fit: &mut [Candidate<'_>]) {
    // What this node's own devices report is never old, and no peer counts for more than it can
    // compute.
    let peers = || fit.iter().filter(|it| it.remote);
    let reported: u64 = peers().map(|it| (it.jobs - it.sent).min(it.slots)).sum();
    let own: u64 = peers().map(|it| it.own_jobs.saturating_sub(it.sent)).sum();
    let others = (reported / own.max(1)).clamp(1, OTHERS_COUNTED) - 1;
    // A conversation goes on where it was read, whatever others choose meanwhile.
    let may_herd = |it: &&mut Candidate<'_>| it.remote && it.has_read.is_none();
    for it in fit.iter_mut().filter(may_herd) {
        it.jobs += it.sent * others;
    }
}

/// Works out how long the answer takes at each, and marks those where it takes clearly longer.
fn compare_times(fit: &mut [Candidate<'_>], query: &Query) {
    let measured = fit.iter().filter_map(|it| it.pace);
    let fastest = measured.reduce(|one, other| Pace {
        // Zero is unknown: another provider may never have read a long prompt.
        prompt: match (one.prompt, other.prompt) {
            (0, known) | (known, 0) => known,
            (one, other) => one.min(other),
        },
        answer: one.answer.min(other.answer),
        other: one.other.min(other.other),
    });
    let Some(fastest) = fastest else {
        return;
    };
    let reader = fit.iter().find_map(|it| it.has_read.zip(it.pace));
    // One that nobody has measured counts as fast, so that it gets requests and is.
    for it in &mut *fit {
        let mut pace = it.pace.unwrap_or(fastest);
        if pace.prompt == 0 {
            pace.prompt = fastest.prompt;
        }
        // A long conversation has slowed its provider's answers, and would slow any other's too.
        if let Some((tokens, slowed)) = reader {
            let at_length = pace.answer.saturating_mul(1 + tokens / WRITING_DOUBLES);
            pace.answer = slowed.answer.clamp(pace.answer, at_length);
        }
        it.time = it.expect(pace, query);
        // Nobody knows how long the answers before it are. It may wait as long again.
        let waits = query.waits_at.filter(|(at, _)| it.is_at(*at));
        it.time = it.time.max(waits.map_or(0, |(_, waited)| waited.0));
    }
    let least = fit.iter().map(|it| it.time).min().unwrap_or_default();
    for it in fit {
        // A moved conversation is read again, and takes the place of others in a cache.
        // Where its next question waits, it has time for that.
        let waits = query.waits_at.is_some_and(|(at, _)| it.is_at(at));
        let most = match it.has_read.is_some() && !waits {
            true => least.saturating_mul(3),
            false => least.saturating_add(least / 5),
        };
        it.is_slower = it.time > most.saturating_add(UNNOTICED);
    }
}

fn candidate<'a>(
    via: Via,
    provider: &Provider,
    advert: &'a ModelAdvert,
    now: Mono,
    query: &Query,
) -> Candidate<'a> {
    let is_other = |preferred: Compute| preferred.digest != advert.compute.digest;
    let failed_lately = provider.failed_lately(now);
    kernel::sometimes!(
        failed_lately,
        "router: a provider that failed lately is weighed"
    );
    Candidate {
        via,
        advert,
        level: level_of(&provider.report, advert),
        other_compute: query.resumable && query.prefer.is_some_and(is_other),
        failed_lately,
        remote: matches!(via, Via::Peer(..)),
        limited: provider.report.accepting == Accepting::Limited,
        loaded: advert.compute.is_loaded(),
        jobs: provider.jobs(now),
        own_jobs: provider.own_jobs(now),
        sent: provider.sent(now),
        // Of a limited one, a second job is refused.
        slots: match provider.report.accepting {
            Accepting::Limited => 1,
            Accepting::Available | Accepting::Busy => provider.slots(),
        },
        rtt: provider.report.rtt.0,
        has_read: None,
        pace: provider.pace(advert.model),
        time: 0,
        is_slower: false,
    }
}

/// The fewest slots of a device that computes all its requests together. A device with fewer gives
/// each slot a part of itself.
const SHARED_FROM: u64 = 32;
/// The tokens of an answer whose length nobody knows: some paragraphs.
const USUAL_ANSWER: u32 = 256;
/// How long a model takes from a disk into memory: some gigabytes.
const USUAL_LOADING: u64 = 15_000_000;
/// How long a long prompt takes to reach another provider and be turned into tokens there.
const USUAL_MOVE: u64 = 2_000_000;
/// Microseconds for a prompt token at a provider that nobody has measured. It may be as slow as the
/// current one, so it takes over only from one that reads fewer than two tokens a second.
const UNMEASURED_PROMPT: u64 = 250_000;
/// The context at which a processor writes half as fast, with a small model.
const WRITING_DOUBLES: u32 = 1_024;
/// Nobody notices so many microseconds.
const UNNOTICED: u64 = 20_000;
/// A pool with more nodes that ask at the same moment is rare, and a wrong guess costs little.
const OTHERS_COUNTED: u64 = 32;
/// Traits that come before the load that all nodes read: those that are equal in them are drawn
/// from.
const ROUGHLY: usize = 9;
/// What a client is told to wait when every provider is full: about one short answer.
const RETRY_AFTER_MS: u32 = 1_000;
