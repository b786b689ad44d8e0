//! Measures each model's speed on this device, for use by the routers of all nodes.

use messages::{Micros, ModelId, Mono, Pace, Paces};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The measured and the last reported speed of each model.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Measured {
    models: BTreeMap<ModelId, Model>,
    /// The time of the last report, and the number of reports so far.
    told: Option<(Mono, u32)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Model {
    tokens: Regression,
    /// Prefill time per token, in microseconds.
    prompt: u32,
    told: Pace,
    /// When the last token was measured.
    last: Mono,
    /// Whether it has shared a prefill. A helper reports that pace without having decoded.
    has_shared: bool,
}

impl Model {
    fn pace(&self) -> Pace {
        let (answer, other) = self.tokens.split();
        Pace {
            prompt: self.prompt,
            answer,
            other,
        }
    }
}

impl Measured {
    /// Records the inter-token latency of a job that was batched with `others` other jobs.
    pub(crate) fn add_token(&mut self, now: Mono, model: ModelId, span: Micros, others: u32) {
        let known = self.models.entry(model).or_default();
        known.last = now;
        known.tokens.add(others, micros(span));
    }

    /// Records the duration of a prefill.
    pub(crate) fn add_prompt(&mut self, model: ModelId, span: Micros, tokens: u32) {
        if tokens >= PROMPT_MIN {
            let known = self.models.entry(model).or_default();
            let new = micros(span) / tokens;
            known.prompt = match known.prompt {
                0 => new,
                old => old - old / 8 + new / 8,
            };
        }
    }

    /// Records the time that all layers would have taken for a batch of a shared prefill.
    pub(crate) fn add_batch(&mut self, now: Mono, model: ModelId, span: Micros, tokens: u32) {
        self.add_prompt(model, span, tokens);
        let known = self.models.entry(model).or_default();
        known.has_shared = true;
        if known.tokens.count < TOKENS_MIN {
            known.last = now;
        }
    }

    /// The model's prefill time per token, in microseconds; zero if unknown.
    pub(crate) fn prompt_pace(&self, model: ModelId) -> u32 {
        self.models.get(&model).map_or(0, |it| it.prompt)
    }

    /// Returns whether to report new speeds to the routers. First measurements are reported
    /// immediately, and changes with exponential backoff.
    pub(crate) fn take_news(&mut self, now: Mono) -> bool {
        let (at, times) = self.told.unwrap_or_default();
        let may_change = now >= at + PAUSE.times(1 << times.min(DOUBLINGS_MAX));
        let mut is_news = false;
        for known in self.models.values_mut() {
            let pace = known.pace();
            if (known.tokens.count >= TOKENS_MIN || known.has_shared)
                && (may_change || completes(known.told, pace))
                && differs(known.told, pace)
            {
                (known.told, is_news) = (pace, true);
            }
        }
        if is_news {
            self.told = Some((now, times.saturating_add(1)));
        }
        is_news
    }

    /// When the next measurement expires. Without expiry, a computer that was briefly slow would
    /// get no more requests, and so never be measured again.
    pub(crate) fn ends(&self) -> Option<Mono> {
        let told = self.models.values().filter(|it| it.told != Pace::default());
        told.map(|it| it.last + LIFETIME).min()
    }

    pub(crate) fn forget_old(&mut self, now: Mono) {
        self.models.retain(|_, it| now < it.last + LIFETIME);
    }

    pub(crate) fn retain(&mut self, is_served: impl Fn(ModelId) -> bool) {
        self.models.retain(|model, _| is_served(*model));
    }

    /// The last reported speeds.
    pub(crate) fn told(&self) -> Paces {
        let all = self.models.iter().map(|(model, it)| (*model, it.told));
        Paces::truncated(all.filter(|(_, told)| *told != Pace::default()))
    }
}

fn micros(span: Micros) -> u32 {
    u32::try_from(span.0).unwrap_or(u32::MAX)
}

/// An exponentially weighted linear regression of token latency on the number of other jobs in the
/// batch.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Regression {
    count: u32,
    weight: f64,
    others: f64,
    spans: f64,
    squares: f64,
    products: f64,
}

impl Regression {
    fn add(&mut self, others: u32, span: u32) {
        let (others, span) = (f64::from(others), f64::from(span));
        self.count = self.count.saturating_add(1);
        for (sum, new) in [
            (&mut self.weight, 1.0),
            (&mut self.others, others),
            (&mut self.spans, span),
            (&mut self.squares, others * others),
            (&mut self.products, others * span),
        ] {
            *sum = *sum * DECAY + new;
        }
    }

    /// Returns the latency of a token on its own, and the extra latency per concurrent job.
    fn split(&self) -> (u32, u32) {
        if self.count == 0 {
            return (0, 0);
        }
        let (others, span) = (self.others / self.weight, self.spans / self.weight);
        let spread = self.squares / self.weight - others * others;
        // A constant batch size gives no slope. Guessing one would bias routers for or against
        // devices that have not run concurrent jobs yet.
        let slope = match spread >= SPREAD_MIN {
            true => (self.products / self.weight - others * span) / spread,
            false => 0.0,
        };
        // A concurrent job never adds more than it would cost on its own.
        let other = slope.clamp(0.0, span / (others + 1.0));
        let answer = (span - other * others).max(1.0);
        (answer.round() as u32, other.round() as u32)
    }
}

/// The decay factor per sample.
const DECAY: f64 = 63.0 / 64.0;
/// The minimum variance in batch size needed to estimate a slope.
const SPREAD_MIN: f64 = 0.125;

/// Whether `now` has a value that `told` lacks.
const fn completes(told: Pace, now: Pace) -> bool {
    (told.answer == 0 && now.answer > 0)
        || (told.prompt == 0 && now.prompt > 0)
        || (told.other == 0 && now.other > now.answer / 16)
}

/// A threshold of one eighth is above the device's noise and below what matters to a router.
fn differs(told: Pace, now: Pace) -> bool {
    let differ = |told: u32, now: u32| told.abs_diff(now) > told / 8;
    // The cost of a concurrent job is judged relative to the token's own latency.
    let others = told.other.abs_diff(now.other) > (told.answer / 16).max(told.other / 8);
    differ(told.prompt, now.prompt) || differ(told.answer, now.answer) || others
}

/// The initial interval between reports.
const PAUSE: Micros = Micros::from_secs(1);
/// The interval doubles up to a minute, because members store and forward each report.
const DOUBLINGS_MAX: u32 = 6;
/// The lifetime of a measurement: long enough for a game to end or a battery to charge.
const LIFETIME: Micros = Micros::from_secs(600);
/// The minimum number of samples for a report. The first tokens include leftover prefill work.
const TOKENS_MIN: u32 = 4;
/// Any shorter prompt costs about one decode step, regardless of its length.
const PROMPT_MIN: u32 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    const MODEL: ModelId = ModelId([1; 32]);

    fn told(measured: &Measured) -> Pace {
        measured.told()[0].1
    }

    const MS: Micros = Micros::from_millis(1);

    /// Adds one sample of `span` ms for each entry of `others`. Returns the new time.
    fn draw(measured: &mut Measured, now: Mono, span: u64, others: &[u32]) -> Mono {
        let mut now = now;
        for others in others {
            now = now + MS.times(span);
            measured.add_token(now, MODEL, MS.times(span), *others);
        }
        now
    }

    #[test]
    fn reports_base_latency_and_cost_per_concurrent_job() {
        let mut measured = Measured::default();
        let now = draw(&mut measured, Mono(0), 20, &[0; 3]);
        assert!(!measured.take_news(now), "too few");
        let mut now = draw(&mut measured, now, 20, &[0]);
        assert!(measured.take_news(now) && !measured.take_news(now));
        assert!((19_900..=20_100).contains(&told(&measured).answer));
        // The job never runs alone, but the batch size varies.
        for others in [3, 5, 4, 6].repeat(80) {
            now = draw(&mut measured, now, 50 + 10 * u64::from(others), &[others]);
        }
        assert!(measured.take_news(now));
        let Pace { answer, other, .. } = told(&measured);
        assert!((48_000..=52_000).contains(&answer), "{answer}");
        assert!((9_500..=10_500).contains(&other), "{other}");
        let now = now + Micros::from_secs(60);
        measured.add_prompt(MODEL, MS.times(500), 31);
        assert!(!measured.take_news(now), "too short");
        measured.add_prompt(MODEL, MS.times(500), 100);
        assert!(measured.take_news(now));
        assert_eq!(told(&measured).prompt, 5_000);
    }

    #[test]
    fn ignores_small_changes_and_backs_off_reports() {
        let (mut measured, mut now) = (Measured::default(), Mono(0));
        for (span, is_news) in [(20, true), (21, false), (30, true)] {
            now = draw(&mut measured, now, span, &[0; 300]);
            assert_eq!(measured.take_news(now), is_news, "{span} ms");
        }
        let mut times = 0;
        for span in [20, 40].repeat(30) {
            now = draw(&mut measured, now, span, &[0; 400]);
            times += u32::from(measured.take_news(now));
        }
        assert!((8..=20).contains(&times), "{times} in twelve minutes");
        assert_eq!(measured.ends(), Some(now + LIFETIME));
    }

    #[test]
    fn constant_latency_gives_zero_concurrency_cost() {
        let mut measured = Measured::default();
        let now = draw(&mut measured, Mono(0), 20, &[15; 400]);
        let now = draw(&mut measured, now, 20, &[14, 11, 5, 0]);
        assert!(measured.take_news(now));
        let Pace { answer, other, .. } = told(&measured);
        assert_eq!((answer, other), (20_000, 0));
    }

    #[test]
    fn concurrency_cost_never_exceeds_base_latency() {
        let mut measured = Measured::default();
        let now = draw(&mut measured, Mono(0), 22, &[1; 8]);
        let now = draw(&mut measured, now, 170, &[2; 4]);
        assert!(measured.take_news(now));
        let Pace { answer, other, .. } = told(&measured);
        assert!(answer >= other && answer > 10_000, "{answer}, {other}");
    }
}
