//! How a request's tokens are drawn and where its answer ends, by the parameter names of all
//! servers that clients know.

use super::fields::{Fields, Kind};
use super::options::Variables;
use super::{Ask, millionths};
use crate::error::ApiError;
use messages::limits::{BIASES_MAX, BREAKERS_MAX, STOP_BYTES_MAX, STOPS_MAX, TOKENS_MAX};
use messages::preset::{Parameter, Stops};
use messages::{Dry, Label, List, TokenId};
use std::collections::BTreeMap;

/// A route's own parameters, and those that every route for text takes.
macro_rules! known {
    ($own:literal) => {
        concat!(
            $own,
            " dry_allowed_length dry_base dry_multiplier dry_penalty_last_n dry_sequence_breakers \
             reasoning_budget reasoning_budget_tokens repeat_last_n thinking_budget \
             thinking_budget_tokens thinking_token_budget xtc_probability xtc_threshold"
        )
    };
}
pub(super) use known;

impl Ask {
    pub(super) fn parse_sampling(&mut self, fields: &Fields<'_>) -> Result<(), ApiError> {
        let mut given = self.given;
        let mut number = |parameter, name, least, most| {
            let number = fields.number(name, least, most)?;
            Ok::<_, ApiError>(number.inspect(|_| given.insert(parameter)))
        };
        let (options, signed) = (&mut self.options, |it: f64| (it * 1e6).round() as i32);
        if let Some(temperature) = number(Parameter::Temperature, "temperature", 0.0, 2.0)? {
            self.temperature_e6 = millionths(temperature);
        }
        if let Some(top_p) = number(Parameter::TopP, "top_p", 0.0, 1.0)? {
            // Keeping no mass at all means keeping the likeliest token.
            self.top_p_e6 = millionths(top_p).max(1);
        }
        if let Some(min_p) = number(Parameter::MinP, "min_p", 0.0, 1.0)? {
            options.min_p_e6 = Some(millionths(min_p));
        }
        if let Some(it) = number(Parameter::FrequencyPenalty, "frequency_penalty", -2.0, 2.0)? {
            options.frequency_penalty_e6 = signed(it);
        }
        if let Some(it) = number(Parameter::PresencePenalty, "presence_penalty", -2.0, 2.0)? {
            options.presence_penalty_e6 = signed(it);
        }
        for name in ["repeat_penalty", "repetition_penalty"] {
            if let Some(penalty) = number(Parameter::RepeatPenalty, name, 0.01, 10.0)? {
                let penalty = millionths(penalty);
                // Many clients always send 1, which changes nothing.
                options.repeat_penalty_e6 = if penalty == 1_000_000 { 0 } else { penalty };
            }
        }
        // Some clients send -1 for all tokens.
        if let Some(top_k) = fields.whole("top_k", -1, i32::MAX)? {
            options.top_k = top_k.max(0).unsigned_abs();
            given.insert(Parameter::TopK);
        }
        if let Some(seed) = fields.integer("seed")? {
            // llama.cpp's own spelling of -1 has 32 bits.
            let is_random =
                fields.number("seed", -1.0, -1.0).is_ok() || seed == u64::from(u32::MAX);
            self.seed = (!is_random).then_some(seed);
            given.insert(Parameter::Seed);
        }
        options.biases = biases(fields)?;
        self.given = given;
        self.parse_controls(fields);
        Ok(())
    }

    fn parse_controls(&mut self, fields: &Fields<'_>) {
        let controls = &mut self.options.controls;
        let number = |name, least, most| {
            let number = fields.lenient(name, |it, name| it.number(name, least, most));
            number.map(millionths)
        };
        if let Some(tokens) = count(fields, "repeat_last_n") {
            controls.set_repeat_last_n(tokens.into());
            self.given.insert(Parameter::RepeatLastN);
        }
        if let Some(probability) = number("xtc_probability", 0.0, 1.0) {
            controls.xtc.probability_e6 = probability;
            self.given.insert(Parameter::XtcProbability);
        }
        if let Some(threshold) = number("xtc_threshold", 0.0, 1.0) {
            controls.xtc.threshold_e6 = threshold;
            self.given.insert(Parameter::XtcThreshold);
        }
        // The defaults are llama.cpp's.
        let breakers = fields.lenient("dry_sequence_breakers", breakers);
        let breakers = breakers.unwrap_or_else(|| ["\n", ":", "\"", "*"].map(String::from).into());
        let dry = Dry {
            multiplier_e6: number("dry_multiplier", 0.0, DRY_MAX).unwrap_or(0),
            base_e6: number("dry_base", 1.0, DRY_MAX).unwrap_or(1_750_000),
            allowed_length: count(fields, "dry_allowed_length").unwrap_or(2),
            last_n: count(fields, "dry_penalty_last_n").unwrap_or(64),
            breakers: List::truncated(breakers.iter().map(|it| Label::truncated(it))),
        };
        if dry.multiplier_e6 > 0 && dry.last_n > 0 {
            controls.dry = Some(dry);
        }
    }

    /// Reads whether the model reasons, and for how many tokens, as any API spells that.
    pub(super) fn parse_reasoning(&mut self, fields: &Fields<'_>, variables: &mut Variables) {
        let mut budgets = Vec::from(BUDGETS.map(|name| count(fields, name)));
        if let Some(it) = fields.lenient("thinking", |it, name| it.object(name, THINKING)) {
            variables.set_mode(&it);
            budgets.push(count(&it, "budget_tokens"));
        }
        if let Some(it) = fields.lenient("reasoning", |it, name| it.object(name, REASONING)) {
            variables.set_effort(&it, "effort");
            (it.lenient("enabled", Fields::flag).into_iter()).for_each(|on| variables.think(on));
            budgets.push(count(&it, "max_tokens"));
        }
        budgets.into_iter().for_each(|it| self.limit_reasoning(it));
    }

    /// The smallest of a request's budgets holds.
    pub(super) fn limit_reasoning(&mut self, tokens: Option<u32>) {
        let budget = &mut self.options.controls.reasoning_budget;
        *budget = tokens
            .filter(|it| *it < u32::MAX)
            .into_iter()
            .chain(*budget)
            .min();
    }

    pub(super) fn parse_max_tokens(
        &mut self,
        fields: &Fields<'_>,
        name: &str,
    ) -> Result<(), ApiError> {
        let must = "be a whole number, or -1 for as many as fit";
        // No context holds more tokens than this, so the model's context is the limit.
        let most = TOKENS_MAX as f64;
        let tokens = match fields.typed::<f64>(name, must)? {
            None => return Ok(()),
            Some(-1.0) => most,
            // In Ollama's API that is another way to say so.
            Some(-2.0) if name == "num_predict" => most,
            Some(given) if given >= 0.0 && given.fract() == 0.0 => given.min(most),
            Some(_) => return Err(fields.wrong(name, must)),
        };
        self.max_tokens = Some(tokens as u32);
        self.given.insert(Parameter::MaxTokens);
        Ok(())
    }

    pub(super) fn parse_stops(&mut self, fields: &Fields<'_>, name: &str) -> Result<(), ApiError> {
        let must = format_args!(
            "be a string or an array of at most {STOPS_MAX} strings, each of at most \
             {STOP_BYTES_MAX} bytes"
        );
        let stops: Stops = match fields.kind(name) {
            Some(Kind::Text) => List::truncated(fields.typed(name, must)?),
            Some(_) | None => fields.typed(name, must)?.unwrap_or_default(),
        };
        // Forms send an empty one for a field that their user has left blank.
        self.stops = List::truncated(stops.into_iter().filter(|it| !it.is_empty()));
        if !self.stops.is_empty() {
            self.given.insert(Parameter::Stop);
        }
        (self.options.controls).find_stop_tokens(self.stops.iter().map(|it| &**it));
        Ok(())
    }
}

/// A number of tokens. -1 means no limit, and is the largest number.
pub(super) fn count(fields: &Fields<'_>, name: &str) -> Option<u32> {
    let count = fields.lenient(name, |it, name| it.whole(name, -1, i32::MAX));
    count.map(i32::cast_unsigned)
}

/// The sequence breakers of DRY. Some clients send the array as a text.
fn breakers(fields: &Fields<'_>, name: &str) -> Result<Option<Vec<String>>, ApiError> {
    let all: Option<List<String, BREAKERS_MAX>> = match fields.string(name) {
        Ok(Some(text)) => serde_json::from_str(&text).map_err(|_| fields.wrong(name, ""))?,
        Ok(None) | Err(_) => fields.typed(name, "")?,
    };
    Ok(all.map(List::into_vec))
}

/// Tokens whose likelihood is changed: by their ids, as an object or as pairs.
fn biases(fields: &Fields<'_>) -> Result<List<(TokenId, i32), BIASES_MAX>, ApiError> {
    const NAME: &str = "logit_bias";
    let must =
        format_args!("have token ids with a bias from -100 to 100 each, {BIASES_MAX} at most");
    let pairs: Vec<(u32, f64)> = match fields.kind(NAME) {
        None => return Ok(List::new()),
        Some(Kind::Array) => fields.typed(NAME, must)?.unwrap_or_default(),
        Some(_) => {
            let given: Option<BTreeMap<u32, f64>> = fields.typed(NAME, must)?;
            given.into_iter().flatten().collect()
        }
    };
    let biased = |(id, bias): (u32, f64)| {
        let is_in_range = (-100.0..=100.0).contains(&bias);
        is_in_range.then(|| (TokenId(id), (bias * 1e6).round() as i32))
    };
    let pairs: Option<Vec<_>> = pairs.into_iter().map(biased).collect();
    let pairs = pairs.and_then(|pairs| List::try_from(pairs).ok());
    pairs.ok_or_else(|| fields.wrong(NAME, must))
}

/// The reasoning budget at llama.cpp's server, at vLLM's, and at Alibaba's.
const BUDGETS: [&str; 5] = [
    "reasoning_budget",
    "reasoning_budget_tokens",
    "thinking_budget_tokens",
    "thinking_token_budget",
    "thinking_budget",
];
/// Anthropic's object.
const THINKING: &str = "budget_tokens type";
/// OpenAI's object, with OpenRouter's fields.
const REASONING: &str = "effort enabled max_tokens";
/// Clients offer multipliers and bases up to 5. Millionths of this fit into a job.
const DRY_MAX: f64 = 1_000.0;
