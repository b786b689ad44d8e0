//! Chooses the helpers of a long prefill, and divides the layers by speed.
//!
//! The estimates are rough. A wrong one costs little, because a provider computes any batch itself
//! whose results are late.

use crate::choose::bar;
use crate::table::Table;
use messages::router::{Because, Choice, Query, Via, Why};
use messages::shared_prefill::{Chain, HelperSearch, NoHelper, SharedPrefill};
use messages::wire::prefill::{BATCH_TOKENS, HELPERS_MAX};
use messages::{Micros, ModelAdvert, Mono};
use std::ops::Range;

/// A computer's part in the estimate. Times are in microseconds per token.
#[derive(Clone, Copy, Debug)]
struct Stage {
    pace: u64,
    /// The time to send one token's results.
    transfer: u64,
}

pub(crate) fn plan(
    table: &Table,
    now: Mono,
    query: &Query,
    search: &HelperSearch,
) -> Result<Chain, NoHelper> {
    let provider = (table.providers.get(&search.provider)).ok_or(NoHelper::NoneIdle)?;
    let mut idle = idle(table, now, query, search.provider);
    if idle.is_empty() {
        return Err(NoHelper::NoneIdle);
    }
    idle.retain(|(via, _)| is_allowed(table, search, *via));
    if idle.is_empty() {
        return Err(NoHelper::Setting);
    }
    if provider.jobs(now) > 1 {
        return Err(NoHelper::Busy);
    }
    // An unmeasured computer counts as equal to the others. Helping measures it.
    let measured = |via: Via| table.providers.get(&via)?.prefill_pace(query.pinned?);
    let tokens = search.unread.len().max(1) as u64;
    let own = measured(search.provider)
        .or_else(|| search.left.map(|it| (it.0 / tokens).clamp(1, PACE_MAX)))
        .or_else(|| idle.iter().filter_map(|it| measured(it.0)).min())
        .unwrap_or(UNMEASURED_PACE);
    let stage = |via: Via| Stage {
        pace: measured(via).unwrap_or(own),
        transfer: transfer_time(provider.report.rtt + table.providers[&via].report.rtt),
    };
    idle.sort_by_key(|(via, _)| (stage(*via).pace, stage(*via).transfer));

    let alone = tokens * own;
    let (mut chosen, mut together) = (Vec::<(Via, &ModelAdvert)>::new(), alone);
    for (via, advert) in idle {
        let is_new = chosen.iter().all(|it| it.0.node() != via.node());
        let stages = Vec::from_iter(chosen.iter().map(|it| it.0).chain([via]).map(stage));
        let time = estimate(own, &stages, search.unread.clone());
        let gain = together.saturating_sub(time);
        if is_new && chosen.len() < HELPERS_MAX && gain >= GAIN_MIN.max(together / GAIN_PART) {
            chosen.push((via, advert));
            together = time;
        }
    }
    if chosen.is_empty() {
        return Err(NoHelper::NoGain);
    }
    let stages = Vec::from_iter(chosen.iter().map(|it| stage(it.0)));
    let (all, mut before) = (total_rate(own, &stages), 0);
    let helpers = chosen.into_iter().map(|(via, advert)| {
        before += rate(stage(via).pace);
        let depth = u8::try_from((before * 256 + all / 2) / all).unwrap_or(u8::MAX);
        (choice(table, via, advert), depth)
    });
    Ok(Chain {
        helpers: helpers.collect(),
        batch: batch_size(own, &stages, tokens),
        alone: Micros(alone),
        together: Micros(together),
    })
}

/// Why a request's current helpers must stop, if they must. A peer enforces its own pause.
pub(crate) fn objection(table: &Table, search: &HelperSearch) -> Option<NoHelper> {
    search.working.iter().find_map(|via| match via {
        _ if !is_allowed(table, search, *via) => Some(NoHelper::Setting),
        Via::Local(..) => table.is_held.then_some(NoHelper::Held),
        Via::Peer(..) => None,
    })
}

/// The other computers that may see the request, have the whole model in memory and have no work.
fn idle<'a>(table: &'a Table, now: Mono, query: &Query, to: Via) -> Vec<(Via, &'a ModelAdvert)> {
    let all = table.providers.iter().filter_map(|(via, it)| {
        let mut models = it.report.models.iter();
        let advert = models.find(|it| Some(it.model) == query.pinned)?;
        let is_reachable = match (*via, to) {
            (Via::Peer(own, _), Via::Peer(other, _)) => own == other,
            (Via::Peer(..), Via::Local(..)) => true,
            (Via::Local(..), _) => !table.is_held,
        };
        let is_whole = advert.compute.is_loaded() && advert.details.split.helpers.is_empty();
        let is_idle = it.jobs(now) == 0 && table.background.placed_at(now, *via) == Some(0);
        let is_fit = bar(query, *via, &it.report, advert).is_none() && !it.failed_lately(now);
        let has_refused = |(model, at)| model == advert.model && now < at + REFUSAL_MEMORY;
        let is_fit = is_fit && !it.unfit.is_some_and(has_refused);
        (via.node() != to.node() && is_reachable && is_whole && is_idle && is_fit)
            .then_some((*via, advert))
    });
    all.collect()
}

/// Applies the setting of the network that connects a helper to the provider.
fn is_allowed(table: &Table, search: &HelperSearch, helper: Via) -> bool {
    let ((Via::Peer(network, _), _) | (_, Via::Peer(network, _))) = (helper, search.provider)
    else {
        return false;
    };
    match table
        .shared_prefill
        .get(&network)
        .copied()
        .unwrap_or_default()
    {
        SharedPrefill::On => true,
        SharedPrefill::Own => {
            matches!(helper, Via::Local(..)) || table.linked.contains(&helper.node())
        }
        SharedPrefill::Off => false,
    }
}

/// The time to prefill these positions with helpers, in microseconds.
fn estimate(own: u64, helpers: &[Stage], unread: Range<u32>) -> u64 {
    let (tokens, computing) = (unread.len() as u64, rate(total_rate(own, helpers)));
    let transfer = helpers.iter().map(|it| it.transfer).max().unwrap_or(0);
    // Helpers first need their part of the cached tokens, by copying or by computing them.
    let catching_up = u64::from(unread.start) * transfer.min(computing);
    let filling = u64::from(batch_size(own, helpers, tokens)) * helpers.len() as u64;
    START + catching_up + (tokens + filling) * computing.max(transfer)
}

/// Large batches are more efficient, but fill the pipeline later and delay a helper's own requests.
fn batch_size(own: u64, helpers: &[Stage], tokens: u64) -> u32 {
    let by_time = STEP_MAX / rate(total_rate(own, helpers)).max(1);
    let by_length = tokens / (BATCHES_PER_HELPER * helpers.len().max(1) as u64);
    let (least, most) = BATCH_TOKENS.into_inner();
    let size = u32::try_from(by_time.min(by_length)).unwrap_or(most);
    1 << size.clamp(least, most).ilog2()
}

/// Converts a pace to a rate that can be added to others, or back.
const fn rate(pace: u64) -> u64 {
    (1 << 40) / pace
}

fn total_rate(own: u64, helpers: &[Stage]) -> u64 {
    rate(own) + helpers.iter().map(|it| rate(it.pace)).sum::<u64>()
}

/// Guesses the bandwidth from the round-trip time, for 32 KiB per token: gigabit Ethernet,
/// 160 Mbit/s of Wi-Fi, or a 20 Mbit/s uplink.
const fn transfer_time(rtt: Micros) -> u64 {
    match rtt.0 {
        ..=2_500 => 300,
        2_501..=30_000 => 1_600,
        _ => 13_000,
    }
}

fn choice(table: &Table, via: Via, advert: &ModelAdvert) -> Choice {
    let provider = &table.providers[&via];
    let pace = provider.prefill_pace(advert.model).unwrap_or(0);
    Choice {
        preset: messages::preset::Preset::default(),
        via,
        advert: advert.clone(),
        why: Why {
            is_peer: matches!(via, Via::Peer(..)),
            because: Because::Only,
            left_out: 0,
        },
        time: Micros::ZERO,
        prompt_pace: u32::try_from(pace).unwrap_or(u32::MAX),
        kept: None,
    }
}

/// A computer that cannot help is not shown further prompts for this long. Its settings may change.
const REFUSAL_MEMORY: Micros = Micros::from_secs(3_600);
/// Microseconds per token for a typical CPU. Only a computer's first prompt has no measurement.
const UNMEASURED_PACE: u64 = 10_000;
/// A minute per token. Like the table's limit, it keeps the arithmetic in range.
const PACE_MAX: u64 = 60_000_000;
/// Microseconds to send a helper the prompt, tokenise it and connect.
const START: u64 = 500_000;
/// Each helper sees the prompt, so it must save two seconds and a tenth of the time.
const GAIN_MIN: u64 = 2_000_000;
const GAIN_PART: u64 = 10;
/// The most microseconds that a batch should take at one computer.
const STEP_MAX: u64 = 1_000_000;
/// Keeps the time to fill the pipeline near three percent.
const BATCHES_PER_HELPER: u64 = 32;
