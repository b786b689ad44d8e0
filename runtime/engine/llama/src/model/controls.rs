//! Applies the [`messages::Controls`] that act on an answer's text instead of its logits.

use super::Model;
use crate::job::Running;
use crate::schema_or_call::{Decided, SchemaOrCall};
use messages::limits::TOKEN_BYTES_MAX;
use messages::tools::THOUGHTS_CLOSE;
use messages::{Form, Job};

impl Model {
    /// Prepares them before the answer's first token.
    pub(crate) fn begin_controls(&self, running: &mut Running, job: &Job) {
        let (controls, form) = (&job.options.controls, &job.options.form);
        for name in &controls.stop_tokens {
            let tokens = self.vocabulary.tokenize(name, true).into_iter();
            let special = tokens.filter(|it| self.tokenizer.special.contains(it));
            running.stop_tokens.extend(special);
        }
        if !controls.schema.is_empty()
            && let Form::Calls {
                required: false, ..
            } = form
            // The calls are still of use if only the prompt can describe the schema.
            && let Ok(Some(schema)) = self.hold(&Form::Json(controls.schema.clone()))
        {
            let own = self.tokenizer.template.calls.as_ref();
            let own = own.filter(|it| it.is_bare || running.calls.is_some());
            running.schema_or_call = Some(SchemaOrCall::new(schema, form, own));
        }
        self.close_reasoning(running);
    }

    /// Follows a token that has been added, and completes its text for the client.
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
                // The answer may quote the mark of a call.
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

    /// Makes the model write what ends its reasoning, if the budget is spent.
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
            // The model chooses the next channel, which may be that of a call.
            (true, _) if job.calls.is_some() && budget.closed == 0 => NEXT_MESSAGE.to_owned(),
            (true, _) => format!("{NEXT_MESSAGE}final<|message|>"),
            (false, Some(thoughts)) => format!("\n{}", thoughts.close),
            (false, None) => format!("\n{THOUGHTS_CLOSE}"),
        };
        let tokens = self.vocabulary.tokenize(&closing, true).into_iter();
        budget.close(tokens.filter(|it| !self.vocabulary.ends(*it)));
    }
}

/// Ends a message with a header, and begins the next one.
const NEXT_MESSAGE: &str = "<|end|><|start|>assistant<|channel|>";
