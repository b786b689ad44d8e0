//! Builds fill-in-the-middle prompts. They match llama.cpp's server at its default batch size,
//! because editor plug-ins and user settings are tuned to it.

use super::{Tokenizer, lossy};
use crate::job::Asked;
use crate::llama::{InfillTokens, wide};
use crate::model::unsupported;
use messages::{Infill, Refusal};

impl Tokenizer {
    /// Lays out the other files, the prefix, the suffix and the middle token, in that order.
    pub(super) fn infill(&self, infill: &Infill) -> Result<Asked, Refusal> {
        let marks = self.vocabulary.infill_tokens();
        let marks = marks.ok_or_else(|| unsupported(NO_INFILL))?;
        let prefix = self.code(&lossy(&infill.prefix));
        let suffix = self.code(&lossy(&infill.suffix));
        let middle = self.vocabulary.tokenize(&lossy(&infill.middle), true);
        let files = self.other_files(infill, marks);
        let prefix = last(&prefix, WINDOW / 4 * 3);
        let suffix_max = (WINDOW / 4).saturating_sub(2 + middle.len());
        let first = self.vocabulary.first();
        let fixed = first.iter().len() + 3 + middle.len() + suffix.len().min(suffix_max);
        let length = infill.tokens.map(wide);
        let length = length.unwrap_or_else(|| self.length(fixed + prefix.len(), files.len()));
        let room = length.saturating_sub(fixed);

        let mut tokens = last(&files, room.saturating_sub(prefix.len())).to_vec();
        tokens.extend(first);
        tokens.push(marks.prefix);
        tokens.extend(last(prefix, room));
        tokens.extend(middle);
        tokens.push(marks.suffix);
        tokens.extend(suffix.into_iter().take(suffix_max));
        tokens.push(marks.middle);
        Ok(Asked {
            tokens,
            ..Asked::default()
        })
    }

    /// The prompt length. Where llama.cpp's server would exceed the context and reject the prompt,
    /// this truncates its start.
    fn length(&self, around_gap: usize, files: usize) -> usize {
        let context = wide(self.context);
        let length = around_gap + files.min((context + 2).saturating_sub(WINDOW));
        if length < context {
            length
        } else {
            context - ANSWER_TOKENS.min(context / 4)
        }
    }

    /// The other files in repository format, followed by the current file's name.
    fn other_files(&self, infill: &Infill, marks: InfillTokens) -> Vec<i32> {
        let titled =
            |mark: i32, title: &str| [vec![mark], self.code(&format!("{title}\n"))].concat();
        let mut tokens = Vec::new();
        tokens.extend(
            marks
                .repository
                .map(|mark| titled(mark, "myproject"))
                .unwrap_or_default(),
        );
        for file in infill.files.iter() {
            tokens.extend(match marks.file {
                Some(mark) => titled(mark, &lossy(&file.name)),
                None => self.code("\n\n--- snippet ---\n\n"),
            });
            tokens.extend(self.code(&lossy(&file.text)));
        }
        tokens.extend(
            marks
                .file
                .map(|mark| titled(mark, "filename"))
                .unwrap_or_default(),
        );
        tokens
    }

    /// Tokenises code, treating special token names as plain text.
    fn code(&self, text: &str) -> Vec<i32> {
        self.vocabulary.tokenize(text, false)
    }
}

fn last(tokens: &[i32], count: usize) -> &[i32] {
    &tokens[tokens.len().saturating_sub(count)..]
}

/// The tokens taken from around the gap, three quarters of them before it. An editor waits for
/// their prefill after each keystroke.
const WINDOW: usize = 2_048;
/// Enough for a dozen lines of code.
const ANSWER_TOKENS: usize = 256;
const NO_INFILL: &str = "this model cannot complete code in the middle. Choose one that has \
    `mesh.infills` in /v1/models";
