//! Applies the [`messages::Controls`] that act on an answer's text instead of its logits.

use super::Model;
use crate::job::Running;
use crate::schema_or_call::{Decided, SchemaOrCall};
use messages::limits::TOKEN_BYTES_MAX;
use messages::tools::THOUGHTS_CLOSE;
use messages::{Constraint, Job};

impl Model {
    /// Sets up the controls before the first token is sampled.
    pub(crate) fn begin_controls(&self, running: &mut Running, job: &Job) {
        let (controls, form) = (&job.options.controls, &job.options.form);
        for name in &controls.stop_tokens {
            let tokens = self.vocabulary.tokenize(name, true).into_iter();
            let special = tokens.filter(|it| self.tokenizer.special.contains(it));
            running.stop_tokens.extend(special);
        }
        if !controls.schema.is_empty()
            && let Constraint::Calls {
                required: false, ..
            } = form
            // Tool calls still work if the schema can only be described in the prompt.
            && let Ok(Some(schema)) = self.hold(&Constraint::Json(controls.schema.clone()))
        {
            let own = self.tokenizer.template.calls.as_ref();
            let own = own.filter(|it| it.is_bare || running.calls.is_some());
            running.schema_or_call = Some(SchemaOrCall::new(schema, form, own));
        }
        self.close_reasoning(running);
    }

    /// Updates the controls with a new token, and amends its text for the client.
    pub(super) fn apply_controls(
        &self,
        job: &mut Running,
        token: i32,
        is_answer: bool,
        text: &mut Vec<u8>,
    ) {
        let name = || self.vocabulary.piece(token, true);
        let either = job.schema_or_call.as_mut().filter(|_| is_answer);
        if let Some(decided) = either.and_then(|it| it.take(token, &name())) {
            job.schema_or_call = None;
            if let Decided::Schema(schema) = decided {
                job.form = schema.map(|it| *it);
                // The answer may quote a tool call marker.
                job.calls.iter_mut().for_each(|it| it.form.starts.clear());
            }
        }
        let is_in_call = job.calls.as_ref().is_some_and(|it| it.begun);
        if job.stop_tokens.contains(&token) && is_answer && !is_in_call {
            let name = name();
            if !text.ends_with(&name) && text.len() + name.len() <= TOKEN_BYTES_MAX {
                text.extend(name);
            }
        }
        if let Some(budget) = &mut job.budget {
            budget.take(token, text);
            self.close_reasoning(job);
        }
    }

    /// Forces the end-of-reasoning tokens once the budget is spent.
    fn close_reasoning(&self, job: &mut Running) {
        let marks = &self.tokenizer.marks;
        let is_in_mark = job.reader.is_in_mark(marks);
        let Some(budget) = job
            .budget
            .as_mut()
            .filter(|it| it.is_spent() && !is_in_mark)
        else {
            return;
        };
        let closing = match (marks.has_headers(), &self.tokenizer.template.thoughts) {
            // Let the model choose the next channel, since it may want to call a tool.
            (true, _) if job.calls.is_some() && budget.closed == 0 => NEXT_MESSAGE.to_owned(),
            (true, _) => format!("{NEXT_MESSAGE}final<|message|>"),
            (false, Some(thoughts)) => format!("\n{}", thoughts.close),
            (false, None) => format!("\n{THOUGHTS_CLOSE}"),
        };
        let tokens = self.vocabulary.tokenize(&closing, true).into_iter();
        budget.close(tokens.filter(|it| !self.vocabulary.ends(*it)));
    }
}

/// Ends one message and opens the header of the next.
const NEXT_MESSAGE: &str = "<|end|><|start|>assistant<|channel|>";
