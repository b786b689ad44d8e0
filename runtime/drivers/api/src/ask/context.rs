//! The `context` of Ollama's `/api/generate`: numbers that a client hands back to continue a
//! conversation. Pure.
//!
//! Ollama's numbers are tokens. Ours are the messages, three bytes in a number, so any provider and
//! any model can continue. A byte that UTF-8 never has begins each message and names its role.

use super::fields::Fields;
use crate::error::ApiError;
use messages::limits::MESSAGES_MAX;
use messages::{ChatMessage, Role};

/// The context after these messages and their answer.
pub(crate) fn pack(messages: &[ChatMessage], answer: &str) -> Vec<u32> {
    let all = messages.iter().map(|it| (it.role, &it.content.0[..]));
    let mut bytes = Vec::new();
    for (role, text) in all.chain([(Role::Assistant, answer.as_bytes())]) {
        bytes.extend(MARKS.iter().find(|it| it.1 == role).map(|it| it.0));
        bytes.extend(text);
    }
    bytes.resize(bytes.len().next_multiple_of(3), PADDING);
    let number = |it: &[u8]| u32::from_be_bytes([0, it[0], it[1], it[2]]);
    bytes.chunks(3).map(number).collect()
}

/// The messages in a request's context.
pub(super) fn unpack(fields: &Fields<'_>) -> Result<Vec<(Role, String)>, ApiError> {
    let must = "come from an earlier answer of mesh-node. Leave it out to begin a new conversation";
    let numbers: Vec<u32> = match fields.string("context") {
        Ok(Some(text)) if text.is_empty() => Vec::new(),
        Ok(_) | Err(_) => fields.typed("context", must)?.unwrap_or_default(),
    };
    let mut all: Vec<(Role, Vec<u8>)> = Vec::new();
    for [_, bytes @ ..] in numbers.into_iter().map(u32::to_be_bytes) {
        for byte in bytes.into_iter().filter(|it| *it != PADDING) {
            match (MARKS.iter().find(|it| it.0 == byte), all.len()) {
                (Some((_, role)), ..=MESSAGES_MAX) => all.push((*role, Vec::new())),
                // No vocabulary is so large that a token would begin with a mark.
                (Some(_), _) | (None, 0) => return Err(fields.wrong("context", must)),
                (None, count) => all[count - 1].1.push(byte),
            }
        }
    }
    let text = |(role, text): (Role, Vec<u8>)| (role, String::from_utf8_lossy(&text).into_owned());
    Ok(all.into_iter().map(text).collect())
}

const MARKS: [(u8, Role); 3] = [
    (0xFD, Role::System),
    (0xFE, Role::User),
    (0xFF, Role::Assistant),
];
const PADDING: u8 = 0xFC;
