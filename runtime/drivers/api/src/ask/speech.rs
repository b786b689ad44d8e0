//! Requests for the words of a recording: forms, as OpenAI's API takes them.

use super::language::whisper_code;
use super::{Ask, Shape, TranscriptForm, millionths};
use crate::error::ApiError;
use axum::body::{Body, Bytes};
use messages::limits::MEDIA_BYTES_MAX;
use messages::{Attachment, Label, Media, MediaKind, Output, Prompt, Text};
use std::collections::BTreeMap;

impl Ask {
    /// Reads a form. `translates`: its words are wanted in English.
    ///
    /// # Errors
    /// 400 with the field's name, or 413.
    pub(crate) async fn transcript(
        content_type: &str,
        body: Bytes,
        translates: bool,
    ) -> Result<Self, ApiError> {
        let (file, fields) = read_form(content_type, body).await?;
        let field = |name: &str| fields.get(name).map_or("", String::as_str);
        let word = |name: &str| field(name).to_ascii_lowercase();
        let form = form_named(&word("response_format"))?;
        let flag = |name: &str| match &*word(name) {
            "" | "false" | "0" => Ok(false),
            "true" | "1" => Ok(true),
            _ => Err(wrong(name, "true or false")),
        };
        if let Some(name) = fields.keys().find(|it| it.starts_with("known_speaker_")) {
            let message = "Known speakers are not supported. Speakers are labelled A, B and so on, \
                           in the order in which they first speak.";
            return Err(ApiError::value(name, message));
        }
        let kind = if flag("diarize")? || form == TranscriptForm::DiarizedJson {
            MediaKind::Speakers
        } else {
            MediaKind::Sound
        };
        let model =
            Label::try_from(field("model")).map_err(|_| wrong("model", "a model's name"))?;
        let mut ask = Self::plain(Shape::Transcript(form), model);
        ask.stream = flag("stream")?;
        for name in fields.keys().filter_map(|it| it.split('[').next()) {
            if KNOWN.split(' ').all(|it| it != name) {
                ask.ignored.add(name);
            }
        }
        let temperature = match field("temperature") {
            "" => Some(0.0),
            text => text.parse().ok().filter(|it| (0.0..=1.0).contains(it)),
        };
        ask.temperature_e6 = millionths(temperature.ok_or_else(|| wrong("temperature", "0 to 1"))?);
        if wants_words(&word(GRANULARITIES))? {
            if !matches!(form, TranscriptForm::Json | TranscriptForm::VerboseJson) {
                return Err(wrong(
                    "response_format",
                    "json or verbose_json for word timestamps",
                ));
            }
            ask.options.output = Output::Words;
        }
        let language = Label::try_from(whisper_code(&word("language")));
        ask.options.media = Media {
            language: language.map_err(|_| wrong("language", "a code such as en or de"))?,
            translates,
            ..Media::of([Attachment::new(kind, file)])
        };
        ask.ask_for(Prompt::Raw(Text::from(field("prompt"))))?;
        Ok(ask)
    }
}

fn form_named(name: &str) -> Result<TranscriptForm, ApiError> {
    Ok(match name {
        "" | "json" => TranscriptForm::Json,
        "text" => TranscriptForm::Text,
        "srt" => TranscriptForm::Srt,
        "vtt" => TranscriptForm::Vtt,
        "verbose_json" => TranscriptForm::VerboseJson,
        "diarized_json" => TranscriptForm::DiarizedJson,
        _ => {
            let all = "json, text, srt, vtt, verbose_json or diarized_json";
            return Err(wrong("response_format", all));
        }
    })
}

/// Whether a list of granularities has words. Some clients write it as JSON.
fn wants_words(list: &str) -> Result<bool, ApiError> {
    let names = list
        .split([',', ' ', '[', ']', '"'])
        .filter(|it| !it.is_empty());
    if names
        .clone()
        .any(|name| !["word", "segment"].contains(&name))
    {
        return Err(wrong(GRANULARITIES, "word, segment or both"));
    }
    Ok(names.into_iter().any(|name| name == "word"))
}

/// The file of a form, and its other fields.
async fn read_form(
    content_type: &str,
    body: Bytes,
) -> Result<(Bytes, BTreeMap<String, String>), ApiError> {
    let boundary = multer::parse_boundary(content_type).map_err(|_| no_form())?;
    let mut form = multer::Multipart::new(Body::from(body).into_data_stream(), boundary);
    let (mut file, mut fields) = (Bytes::new(), BTreeMap::new());
    for _ in 0..=FIELDS_MAX {
        let Some(field) = form.next_field().await.map_err(|_| no_form())? else {
            if file.is_empty() {
                return Err(wrong("file", "a recording"));
            }
            return Ok((file, fields));
        };
        let name = field.name().unwrap_or_default().to_owned();
        let value = field.bytes().await.map_err(|_| no_form())?;
        match (&*name, value.len()) {
            ("file", 0..=MEDIA_BYTES_MAX) => file = value,
            ("file", _) => {
                let message =
                    format!("The file is larger than {MEDIA_BYTES_MAX} bytes. Send it in parts.");
                return Err(ApiError::new(413, "payload_too_large", &message).about("file"));
            }
            (_, 0..=FIELD_BYTES_MAX) => {
                let value = String::from_utf8_lossy(&value);
                // A list comes as several fields, with or without brackets and indexes.
                if name.split('[').next() == Some(GRANULARITIES) {
                    let all: &mut String = fields.entry(GRANULARITIES.to_owned()).or_default();
                    all.extend([",", &value]);
                } else {
                    fields.insert(name, value.trim().to_owned());
                }
            }
            _ => {
                return Err(wrong(
                    &name,
                    &format!("at most {FIELD_BYTES_MAX} bytes long"),
                ));
            }
        }
    }
    Err(wrong(
        "body",
        &format!("a form of at most {FIELDS_MAX} fields"),
    ))
}

fn wrong(name: &str, what: &str) -> ApiError {
    ApiError::value(name, &format!("`{name}` must be {what}"))
}

pub(super) fn no_form() -> ApiError {
    let message =
        "send a complete multipart/form-data body, with the recording in the field `file`";
    ApiError::new(400, "invalid_body", message)
}

const KNOWN: &str =
    "diarize language model prompt response_format stream temperature timestamp_granularities";
const GRANULARITIES: &str = "timestamp_granularities";
/// The API has a dozen.
const FIELDS_MAX: usize = 64;
/// A hint of some pages.
const FIELD_BYTES_MAX: usize = 64 * 1024;
