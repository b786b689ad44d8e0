//! Answers that the prompt contains. With them a whole run of an agent, tool calls included, needs
//! no capable model, and gives the same answers at every node.
//!
//! ```text
//! <answers>
//! What the first answer says.
//! ---
//! What the next one says, once there are results.
//! </answers>
//! ```
//!
//! An answer that begins with `<reads 500>` spends that many steps on its prompt first.

use bytes::Bytes;
use messages::{Prompt, Role, Text, TokenId, TokenPiece};

const OPEN: &str = "<answers>\n";
const CLOSE: &str = "\n</answers>";
const BETWEEN: &str = "\n---\n";
/// Bytes of a token: a character may be split over two tokens.
const TOKEN_BYTES: usize = 4;

/// The next answer; nothing if the prompt contains none.
pub(crate) fn answer(prompt: &Prompt) -> Option<Bytes> {
    let messages: Vec<(Role, &Text)> = match prompt {
        Prompt::Chat(messages) => messages.iter().map(|it| (it.role, &it.content)).collect(),
        Prompt::Raw(_) | Prompt::Pair { .. } | Prompt::Infill(_) => {
            let texts = prompt.texts().into_iter();
            texts.map(|text| (Role::User, text)).collect()
        }
    };
    // What the model has answered since.
    let mut given = 0;
    for (role, text) in messages.into_iter().rev() {
        let text = std::str::from_utf8(&text.0).unwrap_or_default();
        if let Some((_, behind)) = text.split_once(OPEN)
            && let Some((answers, _)) = behind.split_once(CLOSE)
        {
            let answer = answers.split(BETWEEN).nth(given).unwrap_or_default();
            return Some(Bytes::copy_from_slice(answer.as_bytes()));
        }
        given += usize::from(role == Role::Assistant);
    }
    None
}

/// Takes `<reads N>` off the start of an answer, and returns the number.
pub(crate) fn take_reading(answer: &mut Bytes) -> Option<u32> {
    let text = std::str::from_utf8(answer).ok()?;
    let (steps, rest) = text.strip_prefix("<reads ")?.split_once('>')?;
    let steps = steps.parse().ok()?;
    *answer = answer.slice_ref(rest.as_bytes());
    Some(steps)
}

/// The token at a position; nothing after the end of the text.
pub(crate) fn token(text: &Bytes, position: u32) -> Option<TokenPiece> {
    let from = usize::try_from(position).ok()?.checked_mul(TOKEN_BYTES)?;
    let to = text.len().min(from + TOKEN_BYTES);
    (from < to).then(|| TokenPiece {
        id: TokenId(position),
        bytes: text.slice(from..to),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{ChatMessage, List};

    #[test]
    fn each_answer_comes_in_its_turn() {
        let question = "Do it.\n<answers>\nOne, \u{e4}.\n---\nTwo.\n</answers>\nThanks.";
        let chat = |texts: &[(Role, &str)]| {
            let messages = texts.iter().map(|(role, text)| ChatMessage {
                role: *role,
                content: (*text).into(),
            });
            Prompt::Chat(List::truncated(messages))
        };
        let said = |texts: &[(Role, &str)]| {
            let text = answer(&chat(texts))?;
            let tokens = (0..).map_while(|at| token(&text, at));
            let bytes: Vec<u8> = tokens.flat_map(|token| token.bytes.to_vec()).collect();
            String::from_utf8(bytes).ok()
        };
        let asked = (Role::User, question);
        let answered = (Role::Assistant, "One.");
        assert_eq!(said(&[asked]).as_deref(), Some("One, \u{e4}."));
        assert_eq!(said(&[answered, asked, answered]).as_deref(), Some("Two."));
        assert_eq!(said(&[asked, answered, answered]).as_deref(), Some(""));
        assert_eq!(said(&[(Role::User, "hello")]), None);
        let raw = Prompt::Raw(question.into());
        assert_eq!(answer(&raw).as_deref(), Some("One, \u{e4}.".as_bytes()));
    }
}
