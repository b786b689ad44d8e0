//! Requests that rank documents for a query, as Jina's API and llama.cpp's server take them.

use super::fields::{Fields, Kind, kind};
use super::{Ask, Shape, TEXTS_MAX};
use crate::error::ApiError;
use messages::{List, Output, Prompt, Text};
use serde_json::value::RawValue;
use std::sync::Arc;

/// What the answer lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranking {
    /// Only so many of the best documents.
    pub(crate) top_n: Option<usize>,
    /// The documents, if the client wants them back.
    pub(crate) documents: Option<Arc<[Text]>>,
    /// Whether the client speaks the dialect of Hugging Face's Text Embeddings Inference.
    pub(crate) is_tei: bool,
}

pub(super) fn ask(fields: &Fields<'_>) -> Result<Ask, ApiError> {
    let mut ask = Ask::new(Shape::Rerank, fields)?;
    ask.options.output = Output::Relevance;
    let query = fields.string("query")?.filter(|text| !text.is_empty());
    let query = Text::from(query.ok_or_else(|| fields.wrong("query", "be a string"))?);
    let is_tei = fields.raw("documents").is_none() && fields.raw("texts").is_some();
    let documents = documents(fields, if is_tei { "texts" } else { "documents" })?;
    for document in documents.iter().cloned() {
        let query = query.clone();
        ask.ask_for(Prompt::Pair { query, document })?;
    }
    ask.has_several_prompts = documents.len() > 1;
    let wants_texts = fields
        .flag("return_documents")?
        .or(fields.flag("return_text")?);
    let top_n = fields.whole("top_n", 0, i32::MAX)?;
    ask.ranking = Ranking {
        // Some clients send 0 for all.
        top_n: top_n
            .and_then(|it| usize::try_from(it).ok())
            .filter(|it| *it > 0),
        documents: (wants_texts == Some(true)).then(|| documents.into()),
        is_tei,
    };
    Ok(ask)
}

fn documents(fields: &Fields<'_>, name: &str) -> Result<Vec<Text>, ApiError> {
    let must = format_args!("be an array of 1 to {TEXTS_MAX} texts, or objects with a `text`");
    let all: Option<List<&RawValue, TEXTS_MAX>> = fields.typed(name, must)?;
    let all = all.filter(|all| !all.is_empty());
    let text_of = |document: &RawValue| {
        let text = if kind(document) == Kind::Object {
            let fields = Fields::parse(document.get(), "text").ok()?;
            fields.string("text").ok()?
        } else {
            serde_json::from_str::<String>(document.get()).ok()
        };
        text.map(Text::from)
    };
    let texts = all.and_then(|all| all.into_iter().map(text_of).collect());
    texts.ok_or_else(|| fields.wrong(name, must))
}

pub(super) const KNOWN: &str = "documents model query return_documents return_text texts top_n";
