//! Constrains an answer to a form: only tokens that a schema or a grammar allows are drawn.
//!
//! `llguidance` parses the form and limits the cost of each step. A form that costs too much is
//! refused, at the beginning or in the middle of an answer, and ends no other answer.

mod rules;
mod schema;

use super::llama::Vocabulary;
use super::prompt::Tokenizer;
use llguidance::api::{ParserLimits, TopLevelGrammar};
use llguidance::earley::SlicedBiasComputer;
use llguidance::toktrie::{ApproximateTokEnv, InferenceCapabilities, TokEnv, TokRxInfo, TokTrie};
use llguidance::{Matcher, ParserFactory, TokenParser};
use messages::tools::{CALL_CLOSE as CLOSE, CALL_OPEN as OPEN};
use messages::{Form, Label, Refusal, Text};
use rules::{Purpose, Rules, compile, literal};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Display;
use std::sync::Arc;

/// The part that all forms share for the vocabulary of one model.
pub(super) struct Forms {
    factory: ParserFactory,
    vocabulary: Vocabulary,
}

/// The constraint of one answer.
pub(super) struct Held {
    matcher: Matcher,
    place: Place,
    vocabulary: Vocabulary,
}

/// Whether the constraint applies.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    Inside,
    /// It applies after a call's first mark: this text may be the beginning of the mark.
    Before(String),
    /// It does not apply, because the answer violates it: another provider began the answer
    /// without a form.
    Beyond,
}

/// A tool as a job names it.
#[derive(Debug, Deserialize)]
struct Tool {
    name: String,
    parameters: Value,
}

impl Forms {
    /// Reads the whole vocabulary, which takes tenths of a second.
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

    pub(super) fn hold(&self, form: &Form) -> Result<Option<Held>, Refusal> {
        let calls = |tools: &Text, open: &str, several: bool| {
            let tools: Vec<Tool> = parse(tools)?;
            compile(&self.factory, Purpose::Arguments, |rules| {
                of_calls(&tools, open, several, rules)
            })
        };
        let (parser, place) = match form {
            Form::Free => return Ok(None),
            Form::Json(schema) => {
                let parser = parse(schema).and_then(|it| self.of_schema(&it, Purpose::Answer));
                (parser, Place::Inside)
            }
            Form::Grammar(text) => {
                let text = String::from_utf8_lossy(&text.0).into_owned();
                let parser = self.factory.create_parser(TopLevelGrammar::from_lark(text));
                (parser.map_err(|error| error.to_string()), Place::Inside)
            }
            Form::Calls {
                tools,
                required: true,
                several,
            } => (calls(tools, OPEN, *several), Place::Inside),
            // The constraint begins after the mark that the model writes.
            Form::Calls { tools, several, .. } => {
                (calls(tools, "", *several), Place::Before(String::new()))
            }
        };
        self.held(parser, place)
    }

    /// The constraint of a call's arguments, if their schema can be enforced.
    pub(super) fn hold_arguments(&self, schema: &Value) -> Option<Held> {
        let parser = self.of_schema(schema, Purpose::Arguments);
        self.held(parser, Place::Inside).ok().flatten()
    }

    fn of_schema(&self, schema: &Value, purpose: Purpose) -> Result<TokenParser, String> {
        compile(&self.factory, purpose, |rules| rules.grammar_of(schema))
    }

    fn held(
        &self,
        parser: Result<TokenParser, String>,
        place: Place,
    ) -> Result<Option<Held>, Refusal> {
        match parser {
            Ok(parser) => {
                let matcher = Matcher::new(Ok(parser));
                let mut held = Held {
                    matcher,
                    place,
                    vocabulary: self.vocabulary,
                };
                if held.holds() {
                    // A client whose form allows no text at all is refused at once.
                    held.limit(&mut [])?;
                }
                Ok(Some(held))
            }
            // Without a constraint, the prompt still describes the format of a call.
            Err(_) if place != Place::Inside => Ok(None),
            Err(why) => Err(refused(&why)),
        }
    }
}

impl Held {
    /// Whether it constrains the next token.
    pub(super) fn holds(&self) -> bool {
        self.place == Place::Inside
    }

    /// Records text that the answer has already.
    pub(super) fn take_text(&mut self, text: &str) {
        for token in self.vocabulary.tokenize(text, false) {
            self.take(token, &[]);
        }
    }

    /// Whether a token may come next.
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

    /// Excludes all tokens that may not come next.
    pub(super) fn limit(&mut self, logits: &mut [f32]) -> Result<(), Refusal> {
        let allowed = self.matcher.compute_mask_or_eos();
        let allowed = self.checked(allowed)?;
        if allowed.is_zero() {
            return Err(refused(NO_TEXT));
        }
        for (token, logit) in (0..).zip(logits) {
            if !allowed.is_allowed(token) {
                *logit = f32::NEG_INFINITY;
            }
        }
        Ok(())
    }

    /// Adds a token with this text to the answer.
    pub(super) fn take(&mut self, token: i32, text: &[u8]) {
        match &mut self.place {
            Place::Beyond => {}
            // A form that costs too much is reported when the next token is drawn.
            Place::Inside => match self.allows(token) {
                Ok(true) => drop(self.matcher.consume_token(token.unsigned_abs())),
                Ok(false) => self.place = Place::Beyond,
                Err(_) => {}
            },
            Place::Before(tail) => {
                tail.push_str(&String::from_utf8_lossy(text));
                let Some(at) = tail.find(OPEN) else {
                    let from = tail.len().saturating_sub(OPEN.len());
                    *tail = tail.split_off(tail.ceil_char_boundary(from));
                    return;
                };
                // The mark may end within a token.
                let behind = tail.split_off(at + OPEN.len());
                self.place = Place::Inside;
                self.take_text(&behind);
            }
        }
    }

    /// Refuses a step that costs too much. It would fail at any provider.
    fn checked<T, E: Display>(&self, step: Result<T, E>) -> Result<T, Refusal> {
        match step {
            Ok(_) if self.matcher.is_error() => Err(refused("it is too complex")),
            step => step.map_err(|error| refused(&error.to_string())),
        }
    }
}

/// A token's text for grammars. A token without text, or one that marks thoughts, is not part of an
/// answer.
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
    let why = match why {
        why if why.contains("NoExtension") => NO_TEXT,
        // Schemas of tools are checked here alone: a model may read any, and be held to none.
        why if why.contains("recursion limit") => TOO_DEEP,
        why => why,
    };
    let mut lines = why.lines();
    let first = lines.next().unwrap_or_default();
    // The cause of a bad pattern follows the pattern itself.
    let cause = lines.find_map(|line| line.trim().strip_prefix("error:"));
    let cause = cause.filter(|_| first.ends_with(':')).unwrap_or_default();
    let why = format!("the requested answer format cannot be enforced: {first}{cause}");
    Refusal::Unsupported(Label::truncated(&why))
}

/// The grammar of calls in the format of the prompt, the first one after `open`.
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

fn parse<T: DeserializeOwned>(json: &Text) -> Result<T, String> {
    serde_json::from_slice(&json.0).map_err(|error| error.to_string())
}

/// The prefix of a token's name if the token is not text.
const SPECIAL: &[u8] = &[0xFF];
/// Each state takes a kilobyte or two. Published schemas need some thousands.
const LEXER_STATES_MAX: usize = 50_000;
/// Four for each property that may come next: a schema of 128 KiB has some thousands.
const ROW_ITEMS_MAX: usize = 32_000;
const TOO_DEEP: &str = "a schema can be nested at most 60 objects deep";
const NO_TEXT: &str = "no text can match it. A rule may refer only to itself";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_cause() {
        for (why, cause) in [
            ("stop reason NoExtensionBias", NO_TEXT),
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
