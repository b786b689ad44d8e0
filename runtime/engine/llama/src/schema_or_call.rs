//! Constrains an answer with both a schema and tools, until its first tokens select one.

use super::calls;
use super::grammar::GrammarMatcher;
use messages::tools::CALL_OPEN;
use messages::{Constraint, Refusal};
use serde_json::Value;

/// An answer that may still become either schema output or a tool call.
pub(super) struct SchemaOrCall {
    /// `None` once the answer has diverged from the schema.
    schema: Option<GrammarMatcher>,
    /// The unmatched remainder of each tool call marker.
    marks: Vec<Vec<u8>>,
    /// The leading whitespace still allowed, in bytes. Models emit some after their reasoning.
    blanks: usize,
}

pub(super) enum Decided {
    Call,
    Schema(Option<Box<GrammarMatcher>>),
}

impl SchemaOrCall {
    /// `own` is the model's native call format, if the prompt uses it.
    pub(super) fn new(
        schema: GrammarMatcher,
        tools: &Constraint,
        own: Option<&calls::CallFormat>,
    ) -> Self {
        let mut marks = vec![CALL_OPEN.to_owned()];
        marks.extend(own.into_iter().flat_map(|it| it.starts.clone()));
        if let Constraint::Calls { tools, .. } = tools
            && own.is_some_and(|it| it.is_bare)
        {
            let tools: Vec<Value> = serde_json::from_slice(&tools.0).unwrap_or_default();
            marks.extend(tools.iter().map(|it| format!("{{\"name\": {}", it["name"])));
            marks.push(super::no_calls::BEFORE_BARE.to_owned());
        }
        let marks = marks.iter().map(|it| it.trim_start().as_bytes().to_vec());
        Self {
            schema: Some(schema),
            marks: marks.filter(|it| !it.is_empty()).collect(),
            blanks: BLANKS_MAX,
        }
    }

    /// Whether a token is allowed next. For a special token, `text` is its name.
    pub(super) fn allows(&mut self, token: i32, text: &[u8]) -> Result<bool, Refusal> {
        match self.leads_to_call(text) {
            true => Ok(true),
            false => self
                .schema
                .as_mut()
                .map_or(Ok(false), |it| it.allows(token)),
        }
    }

    /// Masks all tokens that are not allowed next.
    pub(super) fn limit(
        &mut self,
        logits: &mut [f32],
        text: impl Fn(i32) -> Vec<u8>,
    ) -> Result<(), Refusal> {
        let all = (0..).zip(logits.iter().copied()).enumerate();
        let kept = Vec::from_iter(all.filter(|(_, (token, _))| self.leads_to_call(&text(*token))));
        match &mut self.schema {
            Some(schema) => schema.limit(logits)?,
            None => logits.fill(f32::NEG_INFINITY),
        }
        for (at, (_, logit)) in kept {
            logits[at] = logit;
        }
        Ok(())
    }

    /// Adds a token to the answer.
    pub(super) fn take(&mut self, token: i32, text: &[u8]) -> Option<Decided> {
        if self.is_blank(text) {
            self.blanks -= text.len();
            return None;
        }
        let text = self.trimmed(text);
        self.blanks = 0;
        if self.marks.iter().any(|mark| text.starts_with(mark)) {
            return Some(Decided::Call);
        }
        let rest = |mark: &Vec<u8>| Some(mark.strip_prefix(text)?.to_vec());
        self.marks = self.marks.iter().filter_map(rest).collect();
        self.schema.iter_mut().for_each(|it| it.take(token, text));
        self.schema = self.schema.take().filter(GrammarMatcher::holds);
        (self.marks.is_empty()).then(|| Decided::Schema(self.schema.take().map(Box::new)))
    }

    fn leads_to_call(&self, text: &[u8]) -> bool {
        let more = self.trimmed(text);
        let fits = |mark: &Vec<u8>| mark.starts_with(more) || more.starts_with(mark);
        self.is_blank(text) || !more.is_empty() && self.marks.iter().any(fits)
    }

    fn is_blank(&self, text: &[u8]) -> bool {
        (1..=self.blanks).contains(&text.len()) && text.trim_ascii().is_empty()
    }

    /// Tokenisers that prefix each word with a space also prefix markers.
    const fn trimmed<'a>(&self, text: &'a [u8]) -> &'a [u8] {
        match self.blanks {
            0 => text,
            _ => text.trim_ascii_start(),
        }
    }
}

/// Two empty lines.
const BLANKS_MAX: usize = 4;
