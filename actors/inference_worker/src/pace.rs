//! How fast the device computes each model. The routers of all nodes count with it.

use messages::{Micros, ModelId, Mono, Pace, Paces};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What was measured, and what was told of it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Measured {
    models: BTreeMap<ModelId, Model>,
    /// When it was told last, and how often it was.
    told: Option<(Mono, u32)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Model {
    tokens: Line,
    /// Microseconds for a token of a prompt.
    prompt: u32,
    told: Pace,
    /// When the last token was measured.
    last: Mono,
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
    /// A job's next token came this long after the one before, while so many others were computed.
    pub(crate) fn add_token(&mut self, now: Mono, model: ModelId, span: Micros, others: u32) {
        let known = self.models.entry(model).or_default();
        known.last = now;
        known.tokens.add(others, micros(span));
    }

    /// A prompt was read in this time.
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

    /// Microseconds for a token of a model's prompt; zero if that is not known.
    pub(crate) fn prompt_pace(&self, model: ModelId) -> u32 {
        self.models.get(&model).map_or(0, |it| it.prompt)
    }

    /// Whether routers count with something else than what was measured. They are to be told then:
    /// of what was not known at once, and of changes ever less often.
    pub(crate) fn take_news(&mut self, now: Mono) -> bool {
        let (at, times) = self.told.unwrap_or_default();
        let may_change = now >= at + PAUSE.times(1 << times.min(DOUBLINGS_MAX));
        let mut is_news = false;
        for known in self.models.values_mut() {
            let pace = known.pace();
            if known.tokens.count >= TOKENS_MIN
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

    /// When some of it is forgotten, unless more is measured: a computer that was slow for a while
    /// would get no request that shows how fast it is again.
    pub(crate) fn ends(&self) -> Option<Mono> {
        let told = self.models.values().filter(|it| it.told != Pace::default());
        told.map(|it| it.last + MEMORY).min()
    }

    /// Forgets what is old.
    pub(crate) fn forget_old(&mut self, now: Mono) {
        self.models.retain(|_, it| now < it.last + MEMORY);
    }

    /// Forgets the models that are not served any more.
    pub(crate) fn retain(&mut self, is_served: impl Fn(ModelId) -> bool) {
        self.models.retain(|model, _| is_served(*model));
    }

    /// What was told last.
    pub(crate) fn told(&self) -> Paces {
        let all = self.models.iter().map(|(model, it)| (*model, it.told));
        Paces::truncated(all.filter(|(_, told)| *told != Pace::default()))
    }
}

fn micros(span: Micros) -> u32 {
    u32::try_from(span.0).unwrap_or(u32::MAX)
}

/// The straight line through what tokens took beside so many other answers: sums over the last
/// ones, each of which counts a little less than the next.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Line {
    count: u32,
    weight: f64,
    others: f64,
    spans: f64,
    squares: f64,
    products: f64,
}

impl Line {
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
            *sum = *sum * MEMORY_OF_TOKENS + new;
        }
    }

    /// What a token takes alone, and what each other answer adds.
    fn split(&self) -> (u32, u32) {
        if self.count == 0 {
            return (0, 0);
        }
        let (others, span) = (self.others / self.weight, self.spans / self.weight);
        let spread = self.squares / self.weight - others * others;
        // As many others each time tell nothing of what one adds. With a guess, routers would take
        // the devices that have not met others yet for slower or faster than the rest.
        let slope = match spread >= SPREAD_MIN {
            true => (self.products / self.weight - others * span) / spread,
            false => 0.0,
        };
        // None adds more than it would take alone.
        let other = slope.clamp(0.0, span / (others + 1.0));
        let answer = (span - other * others).max(1.0);
        (answer.round() as u32, other.round() as u32)
    }
}

/// What a token counts beside the next one.
const MEMORY_OF_TOKENS: f64 = 63.0 / 64.0;
/// The variance of the number of others from which they tell something.
const SPREAD_MIN: f64 = 0.125;

/// Whether something is known now that was not.
const fn completes(told: Pace, now: Pace) -> bool {
    (told.answer == 0 && now.answer > 0)
        || (told.prompt == 0 && now.prompt > 0)
        || (told.other == 0 && now.other > now.answer / 16)
}

/// An eighth is more than a device varies by itself, and less than what matters to a router.
fn differs(told: Pace, now: Pace) -> bool {
    let differ = |told: u32, now: u32| told.abs_diff(now) > told / 8;
    // What others add counts beside the token itself.
    let others = told.other.abs_diff(now.other) > (told.answer / 16).max(told.other / 8);
    differ(told.prompt, now.prompt) || differ(told.answer, now.answer) || others
}

/// Between two reports about the same model, at first.
const PAUSE: Micros = Micros::from_secs(1);
/// Each pause is twice the one before, up to a minute: members keep the report, and pass it on.
const DOUBLINGS_MAX: u32 = 6;
/// How long what was measured holds: a game is over by then, or a battery is full.
const MEMORY: Micros = Micros::from_secs(600);
/// Tokens before anybody is told: the first ones come with what a prompt has left to do.
const TOKENS_MIN: u32 = 4;
/// A shorter prompt takes as long as a token does, whatever its length.
const PROMPT_MIN: u32 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    const MODEL: ModelId = ModelId([1; 32]);

    fn told(measured: &Measured) -> Pace {
        measured.told()[0].1
    }

    const MS: Micros = Micros::from_millis(1);

    /// Tokens of so many milliseconds each, beside these others in turn. Returns the new time.
    fn draw(measured: &mut Measured, now: Mono, span: u64, others: &[u32]) -> Mono {
        let mut now = now;
        for others in others {
            now = now + MS.times(span);
            measured.add_token(now, MODEL, MS.times(span), *others);
        }
        now
    }

    #[test]
    fn routers_are_told_what_a_token_takes_alone_and_what_others_add() {
        let mut measured = Measured::default();
        let now = draw(&mut measured, Mono(0), 20, &[0; 3]);
        assert!(!measured.take_news(now), "too few");
        let mut now = draw(&mut measured, now, 20, &[0]);
        assert!(measured.take_news(now) && !measured.take_news(now));
        assert!((19_900..=20_100).contains(&told(&measured).answer));
        // It is never alone, but with more and fewer others.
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
    fn a_device_that_slows_down_a_little_is_as_it_was_and_news_come_less_and_less_often() {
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
        assert_eq!(measured.ends(), Some(now + MEMORY));
    }

    #[test]
    fn others_add_nothing_where_each_token_takes_the_same_time() {
        let mut measured = Measured::default();
        let now = draw(&mut measured, Mono(0), 20, &[15; 400]);
        let now = draw(&mut measured, now, 20, &[14, 11, 5, 0]);
        assert!(measured.take_news(now));
        let Pace { answer, other, .. } = told(&measured);
        assert_eq!((answer, other), (20_000, 0));
    }

    #[test]
    fn no_other_answer_adds_more_than_it_takes_alone() {
        let mut measured = Measured::default();
        let now = draw(&mut measured, Mono(0), 22, &[1; 8]);
        let now = draw(&mut measured, now, 170, &[2; 4]);
        assert!(measured.take_news(now));
        let Pace { answer, other, .. } = told(&measured);
        assert!(answer >= other && answer > 10_000, "{answer}, {other}");
    }
}
