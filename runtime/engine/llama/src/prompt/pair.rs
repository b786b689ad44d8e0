//! Builds a reranker's prompt from a query and a document, matching llama.cpp's server.

use super::{Marks, NO_MARKS, Tokenizer};
use crate::job::Asked;
use crate::model::unsupported;
use messages::Refusal;

impl Tokenizer {
    pub(super) fn pair(&self, query: &str, document: &str) -> Result<Asked, Refusal> {
        let tokens = match self.vocabulary.rerank_template() {
            Some(template) => self.pair_in(&template, query, document)?,
            None => {
                let marks = self.vocabulary.pair_tokens();
                let mut tokens = Vec::from_iter(self.vocabulary.first());
                tokens.extend(self.vocabulary.tokenize(query, false));
                tokens.extend(marks.end.into_iter().chain(marks.separator));
                tokens.extend(self.vocabulary.tokenize(document, false));
                tokens.extend(marks.end);
                tokens
            }
        };
        Ok(Asked {
            tokens: self.ending_with_text(tokens)?,
            ..Asked::default()
        })
    }

    /// Fills in the model's own template. A document cannot end it early with a special token.
    fn pair_in(&self, template: &str, query: &str, document: &str) -> Result<Vec<i32>, Refusal> {
        let marks = Marks::absent_from(&[template, query, document]);
        let marks = marks.ok_or_else(|| unsupported(NO_MARKS))?;
        let [query, document] = [query, document].map(|text| self.specials.guard(text, marks));
        // Split first, so that placeholders inside the query or document are not expanded.
        let parts = template.split("{query}");
        let parts: Vec<String> = parts
            .map(|it| it.replace("{document}", &document))
            .collect();
        let mut tokens = Vec::new();
        for (text, is_special) in marks.cut(&parts.join(&query)) {
            if is_special {
                tokens.extend(self.vocabulary.tokenize(text, true));
            } else {
                self.plain(text, &mut tokens);
            }
        }
        Ok(tokens)
    }
}
