//! Ranks providers, picks one and explains the choice.

use crate::conversations::{Affinity, of_standby};
use crate::names::Validity;
use crate::table::{Provider, Report, Table};
use kernel::Entropy;
use messages::router::{
    Because, CacheLocation, Choice, Contact, NoRoute, OTHERS_MAX, Other, Prefill, Query, Via, Why,
    WhyNot,
};
use messages::{Accepting, Compute, Micros, ModelAdvert, ModelId, Mono, Pace};
use std::cmp::Ordering;

/// The chosen provider, or why there is none.
pub(crate) type Verdict = Result<Choice, NoRoute>;

/// Chooses a provider and counts the job as in flight to it. Adds some of the rejected providers to
/// `others`.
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
    // Do not consume entropy for a single candidate.
    let chosen = match &best[..] {
        [only] => only,
        equals => draw(entropy, equals),
    };
    // A node may serve the model on several devices or in several networks.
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
    if query.background.is_none() {
        table.remember_choice(via, now);
    }
    let reader = Affinity {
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

/// The previous turn's cache, if its computer is still reachable, even if paused.
fn kept_before(table: &Table, query: &Query) -> Option<CacheLocation> {
    let kept = table.conversations.reader(query.turn.before)?.kept?;
    let provider = table.providers.get(&kept.via)?;
    let is_allowed = query.audience.includes_provider(kept.via);
    (provider.report.is_reachable && is_allowed).then_some(kept)
}

/// Marks the candidate with the most of the conversation cached: the request's follower, the
/// previous turn's provider, or that turn's standby.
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

/// Keeps the candidates eligible as a standby. An existing standby is reused, so that no additional
/// computer sees the conversation.
fn keep_standbys(fit: &mut Vec<Candidate<'_>>, table: &Table, primary: Via) {
    let is_allowed = |via| matches!(via, Via::Peer(network, _) if table.standby.contains(&network));
    fit.retain(|it| {
        let is_whole = it.loaded && it.advert.details.split.helpers.is_empty();
        let is_other = it.via.node() != primary.node();
        let is_lent = it.remote || !table.is_held;
        is_whole && is_other && is_lent && is_allowed(if it.remote { it.via } else { primary })
    });
    // The standby may still be finishing its round for the previous turn.
    let has_reader = fit
        .iter()
        .any(|it| it.has_read.is_some() && it.jobs <= it.sent);
    fit.retain(|it| it.jobs == 0 && it.has_read.is_some() == has_reader);
}

/// Power of two choices. All nodes see the same slightly stale reports, so always picking the best
/// candidate would send them all to one provider.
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

/// A provider and its ranking criteria, most important first. Smaller is better.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    via: Via,
    advert: &'a ModelAdvert,
    other_compute: bool,
    failed_lately: bool,
    remote: bool,
    limited: bool,
    loaded: bool,
    jobs: u64,
    /// Jobs from this node.
    own_jobs: u64,
    /// Jobs from this node that are not yet included in a report.
    sent: u64,
    slots: u64,
    rtt: u64,
    /// Tokens cached from the previous turn; `None` if another provider served it.
    has_read: Option<u32>,
    pace: Option<Pace>,
    /// Estimated time to answer, in microseconds; zero without measurements.
    time: u64,
    /// Whether `time` is clearly worse than the best candidate's.
    is_slower: bool,
}

impl Candidate<'_> {
    /// Whether this is provider `at`, or the same node in another network.
    fn is_at(&self, at: Via) -> bool {
        match at {
            Via::Local(..) => self.via == at,
            Via::Peer(_, node) => self.remote && self.via.node() == node,
        }
    }

    /// The candidate as a background request sees it, if it has no other work and a free slot.
    fn if_spare(self, table: &Table, now: Mono) -> Option<Self> {
        let jobs = table.background.placed_at(now, self.via)?;
        let own_jobs = jobs;
        // Jobs at an upstream server cannot yield, so its load includes them.
        let reported = if self.advert.compute.resumable {
            0
        } else {
            jobs
        };
        (self.jobs <= reported && jobs < self.slots).then_some(Self {
            jobs,
            own_jobs,
            ..self
        })
    }

    /// Whether a job would have to wait for a slot or for the model to load.
    const fn is_busy(&self) -> bool {
        self.jobs >= self.slots || !self.loaded
    }

    /// The number of jobs on a batching device, on a log2 scale. Each job slows the others down.
    const fn sharing_level(&self) -> u32 {
        match self.slots < SHARED_FROM {
            true => 0,
            false => u64::BITS - self.jobs.leading_zeros(),
        }
    }

    /// The sharing level, plus a penalty for the network hop to a remote batching device.
    fn sharing_and_way(&self) -> u32 {
        self.sharing_level() + u32::from(self.remote && self.slots >= SHARED_FROM)
    }

    /// Estimates the time to answer, given the device's pace.
    fn expect(&self, pace: Pace, query: &Query) -> u64 {
        let answer = query.answer.unwrap_or(USUAL_ANSWER).min(USUAL_ANSWER);
        let beside = self.jobs.min(self.slots - 1);
        let unread = query.prompt.saturating_sub(self.has_read.unwrap_or(0));
        let one = pace.time_of(unread, answer, beside);
        // Jobs that must finish first.
        let before = (self.jobs + 1).saturating_sub(self.slots);
        let usual = pace.time_of(0, USUAL_ANSWER, beside);
        let wait = match before {
            0 => 0,
            // Answers that start together also finish together.
            _ => (before.saturating_mul(usual) / self.slots).max(usual / 2),
        };
        let load = if self.loaded { 0 } else { USUAL_LOADING };
        let all = [self.rtt, one, wait, load].into_iter();
        all.fold(0, u64::saturating_add)
    }

    /// Whether it would finish in half the time of the provider now prefilling, whose advertised
    /// pace is `rival`. Estimates are rough, and a move discards work.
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
        // A provider that this request already left turned out not to have the cache.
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

    /// The ordering and its deciding criterion, phrased for both the winner and the loser.
    fn compare(&self, other: &Self) -> (Ordering, Because, WhyNot) {
        self.first_of(other, ROUGHLY)
    }

    /// Like `compare`, including the tie-breakers.
    fn compare_wholly(&self, other: &Self) -> (Ordering, Because, WhyNot) {
        self.first_of(other, usize::MAX)
    }

    fn first_of(&self, other: &Self, count: usize) -> (Ordering, Because, WhyNot) {
        let own_load = u128::from(self.jobs) * u128::from(other.slots);
        let other_load = u128::from(other.jobs) * u128::from(self.slots);
        let least_load = Because::Load(self.jobs, self.slots);
        // At equal sharing levels, only locality decides.
        let decides =
            match self.sharing_level() == other.sharing_level() && self.remote != other.remote {
                true => (Because::Local, WhyNot::Remote),
                false => (least_load, WhyNot::Crowd),
            };
        let both_measured = self.pace.is_some() && other.pace.is_some();
        let wait = match self.is_busy() && other.is_busy() {
            // The estimated time already includes the wait.
            _ if both_measured => Ordering::Equal,
            // If both are busy, prefer the one with fewer jobs per slot.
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

    /// Why this candidate was chosen from `equals`, which include it, and over the runner-up.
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

/// Why a provider of the right model cannot serve this request, or `None` if it can.
pub(crate) fn bar(
    query: &Query,
    via: Via,
    report: &Report,
    advert: &ModelAdvert,
) -> Option<WhyNot> {
    let is_unwanted = !query.allows(via, advert);
    let excluded = query.exclude.contains(&via);
    let is_withdrawn = report.standing == Validity::Withdrawn;
    let is_private = report.accepting == Accepting::Busy;
    let is_quiet = report.contact == Contact::Quiet;
    let mute = query.resumable && !advert.compute.resumable;
    let short = advert.context <= query.context_above;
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
        (is_text_only, WhyNot::TextOnly),
    ];
    let first = bars.into_iter().find(|(is_barred, _)| *is_barred);
    first.map(|(_, why)| why)
}

#[derive(Default)]
struct Ranked<'a> {
    /// The candidates tied for best.
    best: Vec<Candidate<'a>>,
    second: Option<Candidate<'a>>,
    /// A sample of the worse candidates.
    beaten: Vec<Candidate<'a>>,
    /// The number of the model's providers that are ineligible or full.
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
    let meaning = ModelSelector::of(table, query);
    let (mut ranked, mut fit) = (Ranked::default(), Vec::new());
    let (mut unwanted, mut is_full) = (0, false);
    for (via, provider) in &table.providers {
        for advert in provider.report.models.iter() {
            if !meaning.fits(advert) {
                continue;
            }
            let full = || provider.is_full(now).then_some(WhyNot::Full);
            let Some(why) = bar(query, *via, &provider.report, advert).or_else(full) else {
                let mut it = candidate(*via, provider, advert, now, query);
                if query.background.is_some() {
                    is_full = true;
                    fit.extend(it.if_spare(table, now));
                    continue;
                }
                // Among equals, prefer a provider that has nothing to suspend.
                let placed = table.background.placed_at(now, *via);
                it.own_jobs += u64::from(placed > Some(0));
                if query.waits_at.is_some_and(|(at, _)| it.is_at(at)) {
                    // Do not count the request's own queued job.
                    it.jobs = it.jobs.saturating_sub(1);
                    it.sent = it.sent.min(it.jobs);
                }
                fit.push(it);
                continue;
            };
            add(others, *via, why);
            ranked.left_out += 1;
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
    // Non-neighbours may serve the model.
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
    } else {
        NoRoute::NoneLeft
    })
}

/// Removes upstream servers, which may drop the job's controls, if another candidate or the job's
/// current provider applies them. Returns how many it has removed.
fn keep_capable(
    fit: &mut Vec<Candidate<'_>>,
    table: &Table,
    query: &Query,
    others: &mut Vec<Other>,
) -> u32 {
    let is_upstream = |it: &Candidate<'_>| !it.advert.compute.resumable;
    let Some(upstream) = fit.iter().find(|it| is_upstream(it)) else {
        return 0;
    };
    let capable = fit.iter().rfind(|it| !is_upstream(it));
    let (via, model) = capable.map_or((upstream.via, upstream.advert.model), |it| {
        (it.via, it.advert.model)
    });
    let current = query.waits_at.map(|(at, _)| at);
    let current = current.or_else(|| query.prefill.as_ref().map(|it| it.at));
    let current = current.and_then(|at| table.providers.get(&at));
    let mut current = current.iter().flat_map(|it| it.report.models.iter());
    let has_capable =
        capable.is_some() || current.any(|it| it.model == model && it.compute.resumable);
    if !has_capable
        || !(query.has_controls || crate::preset::of(table, query, via, model).has_controls())
    {
        return 0;
    }
    let dropping = fit.extract_if(.., |it| is_upstream(it));
    dropping.fold(0, |count, it| {
        add(others, it.via, WhyNot::Upstream);
        count + 1
    })
}

/// Ensures that `others` includes a paused provider of the model, if any, so that a request that
/// hit a daily limit elsewhere is not told to wait until midnight.
fn add_paused(table: &Table, meaning: &ModelSelector<'_>, query: &Query, others: &mut Vec<Other>) {
    let is_meant = |model: &ModelId| match meaning {
        ModelSelector::Model(meant) => model == meant,
        ModelSelector::Lineage(_) => Some(*model) == meant(table, query),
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

/// Why the model has no provider. This node may have lost its membership of the network that served
/// it.
fn unknown(table: &Table, meaning: &ModelSelector<'_>, query: &Query) -> NoRoute {
    // A model that is not served has no entry in the name table, so compare names directly.
    let is_meant = |it: &ModelAdvert| meaning.fits(it) || *it.name == *query.model;
    let left = table.left.network_of(is_meant);
    let is_removed = || table.lately.iter().any(|(_, advert)| meaning.fits(advert));
    match left.or_else(|| table.left_alone()) {
        Some(network) => NoRoute::NotMember(network.clone()),
        // The model's recent providers are all gone for good.
        None if is_removed() => NoRoute::Removed,
        None => NoRoute::UnknownModel,
    }
}

/// The model that a query refers to, if known.
pub(crate) fn meant(table: &Table, query: &Query) -> Option<ModelId> {
    match ModelSelector::of(table, query) {
        ModelSelector::Model(model) => Some(model),
        lineage @ ModelSelector::Lineage(_) => {
            let providers = table.providers.values();
            let adverts = providers.flat_map(|provider| provider.report.models.iter());
            let mut known = adverts.chain(table.elsewhere());
            known.find(|it| lineage.fits(it)).map(|advert| advert.model)
        }
    }
}

/// The interpretation of a query's model name.
pub(crate) enum ModelSelector<'a> {
    /// A specific model. Once a request has started, it is pinned to that model.
    Model(ModelId),
    /// No model has this name, so match by family and mode.
    Lineage(&'a str),
}

impl<'a> ModelSelector<'a> {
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

/// Estimates the jobs that other nodes sent since the last reports, by scaling this node's
/// unreported jobs by the observed ratio. Otherwise all nodes would pick the provider with the best
/// report until its next one.
fn count_others(fit: &mut [Candidate<'_>]) {
    // Local reports are never stale, and a peer's jobs count only up to its slots.
    let peers = || fit.iter().filter(|it| it.remote);
    let reported: u64 = peers().map(|it| (it.jobs - it.sent).min(it.slots)).sum();
    let own: u64 = peers().map(|it| it.own_jobs.saturating_sub(it.sent)).sum();
    let others = (reported / own.max(1)).clamp(1, OTHERS_COUNTED) - 1;
    // A conversation stays with its cache, regardless of other nodes' choices.
    let may_herd = |it: &&mut Candidate<'_>| it.remote && it.has_read.is_none();
    for it in fit.iter_mut().filter(may_herd) {
        it.jobs += it.sent * others;
    }
}

/// Estimates each candidate's time to answer, and marks those that are clearly slower.
fn compare_times(fit: &mut [Candidate<'_>], query: &Query) {
    let measured = fit.iter().filter_map(|it| it.pace);
    let fastest = measured.reduce(|one, other| Pace {
        // Zero means unknown: a provider may never have prefilled a long prompt.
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
    // Assume that an unmeasured provider is fast, so that it gets requests and is measured.
    for it in &mut *fit {
        let mut pace = it.pace.unwrap_or(fastest);
        if pace.prompt == 0 {
            pace.prompt = fastest.prompt;
        }
        // A long context has slowed its provider's decoding, and would slow any other's too.
        if let Some((tokens, slowed)) = reader {
            let at_length = pace.answer.saturating_mul(1 + tokens / WRITING_DOUBLES);
            pace.answer = slowed.answer.clamp(pace.answer, at_length);
        }
        it.time = it.expect(pace, query);
        // The answers ahead in the queue have unknown length, so expect to wait as long again.
        let waits = query.waits_at.filter(|(at, _)| it.is_at(*at));
        it.time = it.time.max(waits.map_or(0, |(_, waited)| waited.0));
    }
    let least = fit.iter().map(|it| it.time).min().unwrap_or_default();
    for it in fit {
        // Moving a conversation repeats its prefill and evicts other cache entries. That is
        // acceptable if its next turn is queued anyway.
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
        other_compute: query.resumable && query.prefer.is_some_and(is_other),
        failed_lately,
        remote: matches!(via, Via::Peer(..)),
        limited: provider.report.accepting == Accepting::Limited,
        loaded: advert.compute.is_loaded(),
        jobs: provider.jobs(now),
        own_jobs: provider.own_jobs(now),
        sent: provider.sent(now),
        // A limited provider refuses a second job.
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

/// The minimum slot count of a device that batches all its requests. A device with fewer is
/// partitioned among its slots.
const SHARED_FROM: u64 = 32;
/// Assumed answer length in tokens: a few paragraphs.
const USUAL_ANSWER: u32 = 256;
/// Assumed time in microseconds to load a model of several gigabytes from disk.
const USUAL_LOADING: u64 = 15_000_000;
/// Assumed time in microseconds to transfer a long prompt to another provider and tokenise it.
const USUAL_MOVE: u64 = 2_000_000;
/// Assumed microseconds per prompt token for an unmeasured provider. It may be as slow as the
/// current one, so it only takes over from one that prefills under two tokens per second.
const UNMEASURED_PROMPT: u64 = 250_000;
/// The context length at which a small model decodes at half speed on a CPU.
const WRITING_DOUBLES: u32 = 1_024;
/// Time differences below this many microseconds are ignored.
const UNNOTICED: u64 = 20_000;
/// Cap on the assumed number of concurrent requesters. More is rare, and a wrong guess costs
/// little.
const OTHERS_COUNTED: u64 = 32;
/// The number of criteria before the shared load reports. Ties on these are broken by a random
/// draw.
const ROUGHLY: usize = 9;
/// Retry delay for clients when every provider is full: about one short answer.
const RETRY_AFTER_MS: u32 = 1_000;
