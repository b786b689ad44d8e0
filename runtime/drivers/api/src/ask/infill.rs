//! Requests for a completion in the middle of code: `/infill` of llama.cpp's server, and `suffix`.

use super::fields::Fields;
use super::sampling::known;
use super::{Ask, Shape};
use crate::error::ApiError;
use messages::limits::INFILL_FILES_MAX;
use messages::{Infill, List, Prompt, SourceFile, Text};
use serde::Deserialize;

/// An entry of `input_extra`.
#[derive(Debug, Deserialize)]
struct Extra {
    filename: Option<String>,
    text: String,
}

pub(super) fn ask(fields: &Fields<'_>) -> Result<Ask, ApiError> {
    let mut ask = Ask::new(Shape::Infill, fields)?;
    ask.parse_max_tokens(fields, "max_tokens")?;
    ask.parse_max_tokens(fields, "n_predict")?;
    ask.parse_stops(fields, "stop")?;
    let required = |name| {
        let text = fields.string(name)?.map(Text::from);
        text.ok_or_else(|| fields.wrong(name, "be a string, which may be empty"))
    };
    let must = format_args!("be an array of at most {INFILL_FILES_MAX} objects with a `text`");
    let extra: Option<List<Extra, INFILL_FILES_MAX>> = fields.typed("input_extra", must)?;
    let files = extra.into_iter().flatten().map(|extra| SourceFile {
        name: extra.filename.as_deref().unwrap_or(UNNAMED).into(),
        text: extra.text.into(),
    });
    ask.ask_for(Prompt::Infill(Box::new(Infill {
        tokens: None,
        prefix: required("input_prefix")?,
        suffix: required("input_suffix")?,
        middle: fields.string("prompt")?.unwrap_or_default().into(),
        files: List::truncated(files),
    })))?;
    Ok(ask)
}

/// The code after the gap. Many clients send an empty one with every request.
pub(super) fn suffix(fields: &Fields<'_>) -> Result<Option<Text>, ApiError> {
    let suffix = fields.string("suffix")?.filter(|text| !text.is_empty());
    Ok(suffix.map(Text::from))
}

pub(super) fn between(prefix: Text, suffix: Text) -> Prompt {
    Prompt::Infill(Box::new(Infill {
        prefix,
        suffix,
        ..Infill::default()
    }))
}

/// What llama.cpp's server calls a file without a name.
const UNNAMED: &str = "tmp";
pub(super) const KNOWN: &str = known!(
    "frequency_penalty grammar ignore_eos input_extra input_prefix input_suffix json_schema \
     logit_bias max_tokens min_p model n_predict presence_penalty prompt repeat_penalty seed stop \
     stream temperature top_k top_p typical_p"
);
