//! Constrained decoding: samples only tokens that a schema or grammar allows.
//!
//! `llguidance` parses the grammar and bounds the cost of each step. A grammar that is too
//! expensive is rejected, up front or mid-response, without affecting other responses.

mod rules;
mod schema;

use super::llama::Vocabulary;
use super::prompt::Tokenizer;
use llguidance::api::{ParserLimits, TopLevelGrammar};
use llguidance::earley::SlicedBiasComputer;
use llguidance::toktrie::{ApproximateTokEnv, InferenceCapabilities, TokEnv, TokRxInfo, TokTrie};
use llguidance::{Matcher, ParserFactory, TokenParser};
use messages::tools::{CALL_CLOSE as CLOSE, CALL_OPEN as OPEN};
use messages::{Constraint, Label, Refusal, Text};
use rules::{Purpose, Rules, compile, literal};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Display;
use std::sync::Arc;

/// Builds constraints for one model's vocabulary.
pub(super) struct GrammarFactory {
    factory: ParserFactory,
    vocabulary: Vocabulary,
}

/// The constraint on one response.
pub(super) struct GrammarMatcher {
    matcher: Matcher,
    place: Activation,
    vocabulary: Vocabulary,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Activation {
    Inside,
    /// Activates after a call's opening marker. Holds text that may be the start of that marker.
    Before(String),
    /// Disabled because the response already violates it: another provider started it
    /// unconstrained.
    Beyond,
}

#[derive(Debug, Deserialize)]
struct Tool {
    name: String,
    parameters: Value,
}

impl GrammarFactory {
    /// Indexes the whole vocabulary, which takes a few hundred milliseconds.
    pub(super) fn new(tokenizer: &Tokenizer) -> Result<Self, String> {
        let vocabulary = tokenizer.vocabulary;
        let tokens = 0..vocabulary.count();
        let words: Vec<Vec<u8>> = tokens.clone().map(|token| word(tokenizer, token)).collect();
        let ends = tokens.filter(|token| vocabulary.ends(*token));
        let ends: Vec<u32> = ends.map(i32::unsigned_abs).collect();
        let Some(end) = ends.first() else {
            return Err("the model's vocabulary has no end-of-answer token".to_owned());
        };
        let info = TokRxInfo::new(vocabulary.count().unsigned_abs(), *end);
        let all = TokTrie::from(&info, &words).with_eos_tokens(&ends);
        let all: TokEnv = Arc::new(ApproximateTokEnv::new(all));
        let slices = SlicedBiasComputer::json_slices();
        let factory = ParserFactory::new(&all, InferenceCapabilities::default(), &slices);
        let mut factory = factory.map_err(|error| error.to_string())?;
        factory.quiet();
        *factory.limits_mut() = ParserLimits {
            max_lexer_states: LEXER_STATES_MAX,
            max_items_in_row: ROW_ITEMS_MAX,
            step_max_items: 4 * ROW_ITEMS_MAX,
            verbose_errors: false,
            ..ParserLimits::default()
        };
        Ok(Self {
            factory,
            vocabulary,
        })
    }

    pub(super) fn hold(&self, form: &Constraint) -> Result<Option<GrammarMatcher>, Refusal> {
        let calls = |tools: &Text, open: &str, several: bool| {
            let tools: Vec<Tool> = parse(tools)?;
            compile(&self.factory, Purpose::Arguments, |rules| {
                of_calls(&tools, open, several, rules)
            })
        };
        let (parser, place) = match form {
            Constraint::Free => return Ok(None),
            Constraint::Json(schema) => {
                let parser = parse(schema).and_then(|it| self.of_schema(&it, Purpose::Answer));
                (parser, Activation::Inside)
            }
            Constraint::Grammar(text) => {
                let text = String::from_utf8_lossy(&text.0).into_owned();
                let parser = self.factory.create_parser(TopLevelGrammar::from_lark(text));
                (
                    parser.map_err(|error| error.to_string()),
                    Activation::Inside,
                )
            }
            Constraint::Calls {
                tools,
                required: true,
                several,
            } => (calls(tools, OPEN, *several), Activation::Inside),
            // The constraint starts once the model has written the marker.
            Constraint::Calls { tools, several, .. } => (
                calls(tools, "", *several),
                Activation::Before(String::new()),
            ),
        };
        self.held(parser, place)
    }

    /// A constraint for a call's arguments, if their schema can be enforced.
    pub(super) fn hold_arguments(&self, schema: &Value) -> Option<GrammarMatcher> {
        let parser = self.of_schema(schema, Purpose::Arguments);
        self.held(parser, Activation::Inside).ok().flatten()
    }

    fn of_schema(&self, schema: &Value, purpose: Purpose) -> Result<TokenParser, String> {
        compile(&self.factory, purpose, |rules| rules.grammar_of(schema))
    }

    fn held(
        &self,
        parser: Result<TokenParser, String>,
        place: Activation,
    ) -> Result<Option<GrammarMatcher>, Refusal> {
        match parser {
            Ok(parser) => {
                let matcher = Matcher::new(Ok(parser));
                let mut held = GrammarMatcher {
                    matcher,
                    place,
                    vocabulary: self.vocabulary,
                };
                if held.holds() {
                    // Reject a grammar that matches nothing up front.
                    held.limit(&mut [])?;
                }
                Ok(Some(held))
            }
            // Even without a constraint, the prompt describes the call format.
            Err(_) if place != Activation::Inside => Ok(None),
            Err(why) => Err(refused(&why)),
        }
    }
}

impl GrammarMatcher {
    /// Whether it constrains the next token.
    pub(super) fn holds(&self) -> bool {
        self.place == Activation::Inside
    }

    /// Feeds text that the response already contains.
    pub(super) fn take_text(&mut self, text: &str) {
        for token in self.vocabulary.tokenize(text, false) {
            self.take(token, &[]);
        }
    }

    pub(super) fn allows(&mut self, token: i32) -> Result<bool, Refusal> {
        let allowed = match self.vocabulary.ends(token) {
            true if self.matcher.is_stopped() => Ok(true),
            true => self.matcher.is_accepting(),
            false => {
                let known = self.matcher.validate_tokens(&[token.unsigned_abs()]);
                known.map(|count| count == 1)
            }
        };
        self.checked(allowed)
    }

    /// Masks the logits of all tokens that may not come next.
    pub(super) fn limit(&mut self, logits: &mut [f32]) -> Result<(), Refusal> {
        // The matcher reports both causes as text only.
        let allowed = self.matcher.compute_mask_or_eos().ok();
        let allowed = allowed.filter(|it| !it.is_zero() && !self.matcher.is_error());
        let allowed = allowed.ok_or_else(|| refused(NO_TEXT))?;
        for (token, logit) in (0..).zip(logits) {
            if !allowed.is_allowed(token) {
                *logit = f32::NEG_INFINITY;
            }
        }
        Ok(())
    }

    /// Advances the constraint by one token with the given text.
    pub(super) fn take(&mut self, token: i32, text: &[u8]) {
        match &mut self.place {
            Activation::Beyond => {}
            // A grammar that is too expensive is reported when the next token is sampled.
            Activation::Inside => match self.allows(token) {
                Ok(true) => drop(self.matcher.consume_token(token.unsigned_abs())),
                Ok(false) => self.place = Activation::Beyond,
                Err(_) => {}
            },
            Activation::Before(tail) => {
                tail.push_str(&String::from_utf8_lossy(text));
                let Some(at) = tail.find(OPEN) else {
                    let from = tail.len().saturating_sub(OPEN.len());
                    *tail = tail.split_off(tail.ceil_char_boundary(from));
                    return;
                };
                // The marker may end in the middle of a token.
                let behind = tail.split_off(at + OPEN.len());
                self.place = Activation::Inside;
                self.take_text(&behind);
            }
        }
    }

    /// Rejects a step that is too expensive. It would fail on any provider.
    fn checked<T, E: Display>(&self, step: Result<T, E>) -> Result<T, Refusal> {
        match step {
            Ok(_) if self.matcher.is_error() => Err(refused("it is too complex")),
            step => step.map_err(|error| refused(&error.to_string())),
        }
    }
}

/// A token's bytes for grammar matching. Empty tokens and reasoning markers never match text.
fn word(tokenizer: &Tokenizer, token: i32) -> Vec<u8> {
    let text = tokenizer.vocabulary.piece(token, false);
    let name = String::from_utf8_lossy(&text);
    let is_mark = tokenizer.special.contains(&token) && tokenizer.marks.may_mark_thoughts(&name);
    match text.is_empty() || is_mark {
        false => text,
        true => [SPECIAL, &tokenizer.vocabulary.piece(token, true)].concat(),
    }
}

fn refused(why: &str) -> Refusal {
    let mut lines = why.lines();
    let first = lines.next().unwrap_or_default();
    // The cause of a regex error is printed after the pattern.
    let cause = lines.find_map(|line| line.trim().strip_prefix("error:"));
    let cause = cause.filter(|_| first.ends_with(':')).unwrap_or_default();
    let why = format!("the requested answer format cannot be enforced: {first}{cause}");
    Refusal::Unsupported(Label::truncated(&why))
}

/// The grammar for calls in the prompt's format. `open` precedes the first call.
fn of_calls(tools: &[Tool], open: &str, several: bool, mut rules: Rules<'_>) -> TopLevelGrammar {
    let open = match open {
        "" => String::new(),
        open => literal(open),
    };
    let more = match several {
        true => format!("(blanks? {} call)*", literal(OPEN)),
        false => String::new(),
    };
    let call = |tool: &Tool| {
        let begin = format!("{{\"name\": {}, \"arguments\": ", literal(&tool.name));
        format!("{} {} \"}}\"", literal(&begin), rules.of(&tool.parameters))
    };
    let calls = Vec::from_iter(tools.iter().map(call)).join(" | ");
    rules.finish(&format!(
        "{open} call {more} blanks?\nblanks: /[ \\n]{{1,2}}/\ncall: blanks? ({calls}) blanks? {}",
        literal(CLOSE),
    ))
}

/// The entry has written this JSON, so only its depth can break its syntax. That of tools is
/// checked only here, since a prompt can include unenforceable ones.
fn parse<T: DeserializeOwned>(json: &Text) -> Result<T, String> {
    serde_json::from_slice(&json.0).map_err(|error| match error.is_syntax() {
        true => TOO_DEEP.to_owned(),
        false => error.to_string(),
    })
}

/// Prefix that marks a token as special rather than text.
const SPECIAL: &[u8] = &[0xFF];
/// Each state takes 1 to 2 KB. Published schemas need a few thousand.
const LEXER_STATES_MAX: usize = 50_000;
/// Four items per possible next property. A 128 KiB schema has a few thousand properties.
const ROW_ITEMS_MAX: usize = 32_000;
const TOO_DEEP: &str = "a schema can be nested at most 60 objects deep";
const NO_TEXT: &str =
    "it is too complex, or no text can match it, as when a rule refers only to itself";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_includes_cause() {
        for (why, cause) in [
            (
                "invalid pattern:\n  (\nerror: unclosed group",
                "invalid pattern: unclosed group",
            ),
            ("too many rules", "too many rules"),
        ] {
            let expected = format!("the requested answer format cannot be enforced: {cause}");
            let expected = Refusal::Unsupported(Label::truncated(&expected));
            assert_eq!(refused(why), expected);
        }
    }
}
