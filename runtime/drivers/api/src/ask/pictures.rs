//! The pictures of a conversation, as the APIs carry them. Their bytes are not looked at here: only
//! an engine's sandbox decodes them.

use super::fields::{Fields, Kind};
use crate::error::ApiError;
use data_encoding::BASE64_NOPAD;
use messages::limits::ATTACHMENTS_MAX;
use messages::{Attachment, Media, MediaKind};
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct Pictures {
    /// The newest ones, each once.
    kept: VecDeque<Attachment>,
    /// The parameter of a picture that the model must see to answer.
    pub(super) asked: Option<String>,
}

impl Pictures {
    /// Reads a part that is a picture. Returns the text that stands for it in its message.
    /// `is_asked`: the model is to answer this message. In any other, a picture that cannot be read
    /// is words, so that it does not end its conversation.
    pub(super) fn part(&mut self, part: &Fields<'_>, is_asked: bool) -> Result<String, ApiError> {
        match source(part) {
            Ok((param, text)) => self.add(&param, &text, is_asked),
            Err(error) if is_asked => Err(error),
            Err(_) => {
                part.ignore("url");
                Ok(Attachment::UNSEEN.to_owned())
            }
        }
    }

    /// Reads Ollama's `images`. Returns their marks, which go before the message's text.
    pub(super) fn list(&mut self, fields: &Fields<'_>, is_asked: bool) -> Result<String, ApiError> {
        let texts: Option<messages::List<String, { super::chat::PARTS_MAX }>> =
            match fields.typed("images", "be an array of pictures in base64") {
                _ if fields.raw("images").is_some_and(|it| it.get() == "\"\"") => None,
                Err(_) if !is_asked => return Ok(Attachment::UNSEEN.to_owned()),
                texts => texts?,
            };
        let param = fields.path("images");
        let texts = texts.unwrap_or_default().into_iter();
        texts.map(|it| self.add(&param, &it, is_asked)).collect()
    }

    fn add(&mut self, param: &str, text: &str, is_asked: bool) -> Result<String, ApiError> {
        let file = match bytes(text) {
            Ok(bytes) => Attachment::new(MediaKind::Picture, bytes.into()),
            Err(why) if is_asked => return Err(ApiError::value(param, why)),
            Err(_) => return Ok(Attachment::UNSEEN.to_owned()),
        };
        let mark = file.mark();
        self.kept.retain(|known| known.digest() != file.digest());
        self.kept.push_back(file);
        if self.kept.len() > PICTURES_MAX {
            let message =
                format!("A request can have at most {PICTURES_MAX} pictures. Leave some out.");
            return Err(ApiError::value(param, &message));
        }
        if is_asked {
            self.asked = Some(param.to_owned());
        }
        Ok(mark)
    }

    /// Those that a job has room for, and the older ones, in as many parts as they need.
    pub(super) fn split(mut self) -> (Media, Vec<Media>) {
        let newest = self
            .kept
            .split_off(self.kept.len().saturating_sub(ATTACHMENTS_MAX));
        let older = self.kept.make_contiguous().chunks(ATTACHMENTS_MAX);
        (
            Media::of(newest),
            older.map(|it| Media::of(it.to_vec())).collect(),
        )
    }
}

/// Where a part has its picture: OpenAI's two forms, and Anthropic's.
fn source(part: &Fields<'_>) -> Result<(String, String), ApiError> {
    let (fields, name) = match (part.kind("image_url"), part.kind("source")) {
        (Some(Kind::Object), _) => (Some(part.within("image_url", "url")?), "url"),
        (None, Some(Kind::Object)) => (Some(part.within("source", "data type")?), "data"),
        _ => (None, "image_url"),
    };
    let fields = fields.as_ref().unwrap_or(part);
    // The bytes tell the type.
    fields.raw("type");
    let (param, text) = (fields.path(name), fields.string(name)?);
    let text = text.ok_or_else(|| ApiError::value(&param, NOT_FETCHED))?;
    Ok((param, text))
}

/// The bytes of a data URL or of base64, in either alphabet, in lines or not.
fn bytes(text: &str) -> Result<Vec<u8>, &'static str> {
    let text = text.trim_start();
    let is_url = text
        .get(..5)
        .is_some_and(|it| it.eq_ignore_ascii_case("data:"));
    let data = match text.split_once(',') {
        Some((_, data)) if is_url => data,
        Some(_) | None if text.contains(':') => return Err(NOT_FETCHED),
        Some(_) | None => text,
    };
    let decoded = BASE64_NOPAD.decode(data.trim_end_matches('=').as_bytes());
    let decoded = decoded.or_else(|_| {
        let plain = data.bytes().filter_map(|byte| match byte {
            b'-' => Some(b'+'),
            b'_' => Some(b'/'),
            b'=' | b'\r' | b'\n' | b' ' | b'\t' => None,
            other => Some(other),
        });
        BASE64_NOPAD.decode(&plain.collect::<Vec<u8>>())
    });
    let decoded = decoded.ok().filter(|bytes| !bytes.is_empty());
    decoded.ok_or("the picture is empty, or not in base64")
}

/// An agent's long day. A model sees the newest [`ATTACHMENTS_MAX`].
const PICTURES_MAX: usize = 16 * ATTACHMENTS_MAX;
const NOT_FETCHED: &str =
    "mesh-node does not download pictures: send the picture itself, as a data URL or in base64";
