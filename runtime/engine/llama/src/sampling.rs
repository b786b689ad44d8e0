//! Position-keyed sampling: the token at a position is a function of the logits, the seed and the
//! position, and does not depend on earlier draws.
//!
//! The token is the argmax over the candidates of `logit / T + Gumbel(seed, position, token)`,
//! which draws from the softmax of `logit / T` exactly. There is no generator with a state, so
//! another machine that is given the same logits at position `k` draws the same token, whatever it
//! computed before. All arithmetic is IEEE addition, multiplication and division in a fixed order:
//! the logarithm and the exponential are implemented here, because those of the platforms differ.

mod dry;
#[cfg(test)]
mod tests;

use messages::{Controls, Options, Sampling, Xtc};
use std::collections::BTreeMap;

/// The parameters of one draw: the sampling of one job at one position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Draw {
    /// How tokens are drawn.
    pub(crate) sampling: Sampling,
    /// The position in the answer, counted from 0.
    pub(crate) position: u32,
    /// The number of most likely tokens that are kept before top-p is applied; 0 keeps all.
    pub(crate) top_k: u32,
    /// The minimum probability of those tokens relative to the most likely one, in millionths.
    /// Absent: a twentieth if top-p excludes any.
    pub(crate) min_p_e6: Option<u32>,
    pub(crate) xtc: Xtc,
}

/// The token at a position; absent if no logit is a number.
pub(crate) fn sample(logits: &[f32], draw: Draw) -> Option<u32> {
    let temperature = draw.sampling.temperature_e6.min(TEMPERATURE_E6_MAX);
    // No token has this id, so the chance is independent of their noise.
    let chance = || Noise::new(draw).uniform(u32::MAX) as f64 / UNIT * f64::from(WHOLE);
    let excludes = draw.xtc.is_on() && chance() < f64::from(draw.xtc.probability_e6);
    if temperature == 0 && !excludes {
        return likeliest(logits).map(|(id, _)| id);
    }
    let scale = 1e6 / f64::from(if temperature == 0 { WHOLE } else { temperature });
    let mass = draw.sampling.top_p_e6;
    let least = match draw.min_p_e6 {
        Some(part) => f64::from(part.min(WHOLE)) / f64::from(WHOLE),
        None if mass < WHOLE => LEAST,
        None => 0.0,
    };
    let most = match draw.top_k {
        0 => usize::MAX,
        most => usize::try_from(most).unwrap_or(usize::MAX),
    };
    let mut kept = match mass >= WHOLE && least == 0.0 && most == usize::MAX {
        true if !excludes => return best(entries(logits), scale, draw),
        true => entries(logits).collect(),
        false => nucleus(logits, scale, mass, (least, most)),
    };
    if excludes {
        exclude_top_choices(&mut kept, draw.xtc.threshold_e6);
    }
    if temperature == 0 {
        keep_likeliest(&mut kept, 1);
    }
    best(kept.into_iter(), scale, draw)
}

/// XTC: of the tokens whose probability reaches the threshold, only the least likely one stays.
fn exclude_top_choices(kept: &mut Vec<(u32, f64)>, threshold_e6: u32) {
    let top = kept.iter().fold(f64::NEG_INFINITY, |top, it| top.max(it.1));
    let total: f64 = kept.iter().map(|it| exp(it.1 - top)).sum();
    let least = total * f64::from(threshold_e6) / f64::from(WHOLE);
    let above = kept.iter().filter(|it| exp(it.1 - top) >= least);
    let last = above.min_by(|one, other| one.1.total_cmp(&other.1).then(other.0.cmp(&one.0)));
    if let Some(&(id, logit)) = last {
        kept.retain(|it| it.0 == id || it.1 < logit);
    }
}

/// The tokens that top-p keeps: the most likely ones, up to and including the one that reaches the
/// mass, ties by token id; at least one. As in llama.cpp's own server, tokens that are too unlikely
/// compared with the first are excluded before: a small model gives some mass to nonsense. So only
/// a few tokens of a vocabulary of a hundred thousand must be weighed. `keep` is the minimum
/// probability relative to the first one's, and the maximum number of tokens.
fn nucleus(logits: &[f32], scale: f64, mass_e6: u32, keep: (f64, usize)) -> Vec<(u32, f64)> {
    let Some((_, top)) = likeliest(logits) else {
        return Vec::new();
    };
    let (part, most) = keep;
    let least = match part > 0.0 {
        true => top + ln(part),
        false => f64::NEG_INFINITY,
    };
    let likely = entries(logits).filter(|(_, logit)| *logit >= least);
    let mut kept: Vec<(u32, f64)> = likely.collect();
    if most < kept.len() {
        keep_likeliest(&mut kept, most);
    }
    // The weights are added by token id, unless some tokens are left out: another order rounds in
    // another way, and nodes of two releases could draw different tokens.
    let weight = |entry: &(u32, f64)| exp((entry.1 - top) * scale);
    let total: f64 = kept.iter().map(weight).sum();
    let target = total * f64::from(mass_e6.min(WHOLE)) / f64::from(WHOLE);
    keep_likeliest(&mut kept, most);
    let mut reached = 0.0;
    let enough = kept.iter().position(|entry| {
        reached += weight(entry);
        reached >= target
    });
    kept.truncate(enough.map_or(kept.len(), |last| last + 1));
    kept
}

/// Keeps as many of the tokens with the highest logits, in descending order, ties by token id.
fn keep_likeliest(entries: &mut Vec<(u32, f64)>, most: usize) {
    let by_likelihood =
        |one: &(u32, f64), other: &(u32, f64)| other.1.total_cmp(&one.1).then(one.0.cmp(&other.0));
    if most < entries.len() {
        entries.select_nth_unstable_by(most, by_likelihood);
        entries.truncate(most);
    }
    entries.sort_by(by_likelihood);
}

/// The minimum probability of a token relative to the most likely one: llama.cpp's default of
/// `min_p`.
const LEAST: f64 = 0.05;

/// The entry of the highest noisy score; ties go to the smaller id.
fn best(entries: impl Iterator<Item = (u32, f64)>, scale: f64, draw: Draw) -> Option<u32> {
    let noise = Noise::new(draw);
    let mut found: Option<(u32, f64)> = None;
    for (id, logit) in entries {
        let scaled = logit * scale;
        let uniform = noise.uniform(id);
        if let Some((leader, score)) = found {
            if scaled + bound(uniform) < score {
                continue;
            }
            let mine = scaled + gumbel(uniform);
            if mine > score || (mine.total_cmp(&score).is_eq() && id < leader) {
                found = Some((id, mine));
            }
        } else {
            found = Some((id, scaled + gumbel(uniform)));
        }
    }
    found.map(|(id, _)| id)
}

/// The token with the highest logit; ties go to the smaller id.
fn likeliest(logits: &[f32]) -> Option<(u32, f64)> {
    let mut found: Option<(u32, f64)> = None;
    for (id, logit) in entries(logits) {
        if found.is_none_or(|(_, highest)| logit > highest) {
            found = Some((id, logit));
        }
    }
    found
}

/// The logits that are numbers, by token id.
fn entries(logits: &[f32]) -> impl Iterator<Item = (u32, f64)> + '_ {
    (0_u32..)
        .zip(logits)
        .filter(|(_, logit)| logit.is_finite())
        .map(|(id, logit)| (id, f64::from(*logit)))
}

/// The noise of one draw, by token id.
#[derive(Clone, Copy, Debug)]
struct Noise(u64);

impl Noise {
    fn new(draw: Draw) -> Self {
        Self(mix(
            mix(draw.sampling.seed ^ DOMAIN) ^ u64::from(draw.position)
        ))
    }

    /// 52 random bits: the numerator of a number strictly between 0 and 1.
    const fn uniform(self, id: u32) -> u64 {
        mix(self.0 ^ (id as u64).wrapping_mul(SPREAD)) >> 12
    }
}

/// `-ln(-ln(u))` of `u = (bits + ½) / 2^52`.
fn gumbel(bits: u64) -> f64 {
    let uniform = (bits as f64 + 0.5) / UNIT;
    -ln(-ln(uniform))
}

/// Not below [`gumbel`], without a logarithm: `-ln(u) >= 1 - u`, so the noise is at most
/// `-ln(1 - u)`, and `1 - u` is at least 2 to minus its leading zeros minus one.
fn bound(bits: u64) -> f64 {
    let above = (1_u64 << 52) - bits;
    let zeros = (above << 11).leading_zeros() + 1;
    f64::from(zeros) * 0.693_147_180_559_946
}

/// The finaliser of SplitMix64: every bit of the input changes half of the output's.
const fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

/// The natural logarithm of a positive, finite, normal number; within 2 units in the last place.
fn ln(x: f64) -> f64 {
    let bits = x.to_bits();
    let mut exponent = ((bits >> 52) & 0x7FF) as i64 - 1_023;
    let mut mantissa = f64::from_bits((bits & ((1 << 52) - 1)) | (1_023 << 52));
    if mantissa > SQRT_2 {
        mantissa *= 0.5;
        exponent += 1;
    }
    // ln(m) = 2 atanh(s), s = (m - 1) / (m + 1), |s| <= 0.172: eleven terms reach 2^-60.
    let s = (mantissa - 1.0) / (mantissa + 1.0);
    let square = s * s;
    let mut series = 0.0;
    for odd in (0..11_i32).rev() {
        series = series * square + 1.0 / f64::from(2 * odd + 1);
    }
    exponent as f64 * LN_2 + 2.0 * s * series
}

/// e to the power of `x`, for `x` of at most 0; 0 if the result is below the normal numbers.
fn exp(x: f64) -> f64 {
    if x < -708.0 {
        return 0.0;
    }
    // x = k ln 2 + r, |r| <= 0.35: fourteen terms reach 2^-55.
    let k = (x / LN_2).round();
    let rest = x - k * LN_2;
    let mut series = 1.0;
    for part in PARTS.iter().rev() {
        series = 1.0 + series * rest * part;
    }
    let power = u64::try_from(k as i64 + 1_023).unwrap_or(0);
    series * f64::from_bits(power << 52)
}

/// The natural logarithm of a token's probability, and those of the `most` most likely tokens, in
/// descending order.
pub(crate) fn scores(logits: &[f32], token: u32, most: usize) -> (f64, Vec<(u32, f64)>) {
    let of = |id: u32| {
        let logit = usize::try_from(id).ok().and_then(|id| logits.get(id));
        logit.map_or(f64::NEG_INFINITY, |logit| f64::from(*logit))
    };
    let highest = likeliest(logits).map_or(0.0, |(_, logit)| logit);
    let sum: f64 = entries(logits).map(|(_, logit)| exp(logit - highest)).sum();
    let whole = highest + ln(sum);
    let mut all: Vec<(u32, f64)> = entries(logits).collect();
    keep_likeliest(&mut all, most);
    let all = all.into_iter().map(|(id, logit)| (id, logit - whole));
    (of(token) - whole, all.collect())
}

/// The options of a job that change logits, and the tokens of its answer so far. The logits depend
/// on nothing else, so another provider draws the same.
#[derive(Clone, Debug)]
pub(crate) struct Biases {
    options: Options,
    /// How often each token occurs in the answer.
    counts: BTreeMap<usize, f32>,
}

impl Biases {
    /// The biases of the options; nothing if they change no logit.
    pub(crate) fn new(options: &Options) -> Option<Self> {
        let is_neutral = options.frequency_penalty_e6 == 0
            && options.presence_penalty_e6 == 0
            && !options.has_repeat_penalty()
            && options.controls.dry.is_none()
            && options.biases.is_empty();
        (!is_neutral).then(|| Self {
            options: options.clone(),
            counts: BTreeMap::new(),
        })
    }

    /// Adds a token to the answer.
    pub(crate) fn count(&mut self, token: i32) {
        if let Ok(token) = usize::try_from(token) {
            *self.counts.entry(token).or_default() += 1.0;
        }
    }

    /// Changes the logits of the token after these, which include the prompt. `text` gives a
    /// token's text.
    pub(crate) fn apply(&self, logits: &mut [f32], read: &[i32], text: impl Fn(i32) -> Vec<u8>) {
        let controls = &self.options.controls;
        let part = |e6: i32| e6 as f32 / 1e6;
        let frequency = part(self.options.frequency_penalty_e6);
        let presence = part(self.options.presence_penalty_e6);
        if self.options.has_repeat_penalty() {
            let repeat = self.options.repeat_penalty_e6 as f32 / 1e6;
            let window = controls.repeat_last_n.unwrap_or(Controls::REPEAT_LAST_N);
            let mut seen = vec![false; logits.len()];
            for token in last(read, window)
                .iter()
                .flat_map(|it| usize::try_from(*it))
            {
                if let Some(logit) = logits.get_mut(token)
                    && !std::mem::replace(&mut seen[token], true)
                {
                    *logit *= match *logit > 0.0 {
                        true => 1.0 / repeat,
                        false => repeat,
                    };
                }
            }
        }
        if let Some(dry) = &controls.dry {
            dry::apply(dry, logits, last(read, dry.last_n), text);
        }
        let penalties = self.counts.iter();
        let penalties = penalties.map(|(token, times)| (*token, -(presence + frequency * times)));
        let biases = self.options.biases.iter();
        let biases = biases.filter_map(|(id, e6)| Some((usize::try_from(id.0).ok()?, part(*e6))));
        for (token, change) in penalties.chain(biases) {
            if let Some(logit) = logits.get_mut(token) {
                *logit += change;
            }
        }
    }
}

fn last(tokens: &[i32], count: u32) -> &[i32] {
    &tokens[tokens.len().saturating_sub(count as usize)..]
}

/// All of the mass, in millionths.
const WHOLE: u32 = 1_000_000;
/// The maximum that [`Sampling`] allows; a frame may contain more.
const TEMPERATURE_E6_MAX: u32 = 2_000_000;
/// 2^52: the resolution of a uniform number.
const UNIT: f64 = 4_503_599_627_370_496.0;
/// Separates these draws from others with the same seed.
const DOMAIN: u64 = 0x6D65_7368_6472_6177;
/// An odd number of random bits: neighbouring ids differ in many bits before they are mixed.
const SPREAD: u64 = 0xD6E8_FEB8_6659_FD93;
/// The reciprocals of the numbers from 1 on: a division takes as long as ten multiplications, and
/// this is needed for each token of a vocabulary.
const PARTS: [f64; 14] = {
    let mut parts = [0.0; 14];
    let mut at = 0;
    while at < parts.len() {
        parts[at] = 1.0 / (at + 1) as f64;
        at += 1;
    }
    parts
};
const LN_2: f64 = std::f64::consts::LN_2;
const SQRT_2: f64 = std::f64::consts::SQRT_2;
