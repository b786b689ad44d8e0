//! Links a request to its predecessor, whose provider has most of the conversation cached.

use messages::request_proxy::Seed;
use messages::router::Turn;
use messages::{Hasher, Prompt, Role};

/// Hashes this turn of the conversation and the one before. A follow-up request repeats the
/// previous prompt, then the answer, then the new messages.
pub(crate) fn turn(seed: &Seed) -> Turn {
    let mut hasher = Hasher::new("conversation");
    hasher.part(&seed.tenant.0);
    hasher.part(seed.model.as_bytes());
    let Prompt::Chat(messages) = &seed.prompt else {
        // A plain text prompt has no turn boundaries.
        return Turn::default();
    };
    let last = messages.iter().rposition(|it| it.role == Role::Assistant);
    let mut before = None;
    for (at, message) in messages.iter().enumerate() {
        if Some(at) == last {
            before = Some(hasher.finish().short());
        }
        hasher.part(&[message.role as u8]);
        // Skip assistant content: clients and templates strip the model's reasoning.
        if message.role != Role::Assistant {
            hasher.part(&message.content.0);
        }
    }
    Turn {
        before,
        this: Some(hasher.finish().short()),
    }
}

#[cfg(test)]
mod tests {
    use super::turn;
    use crate::tests::seed;
    use messages::request_proxy::Seed;
    use messages::{ChatMessage, Digest, List, Prompt, Role, Text};

    fn asks(texts: &[(Role, &str)]) -> Seed {
        let messages = texts.iter().map(|(role, text)| ChatMessage {
            role: *role,
            content: Text::from(*text),
        });
        Seed {
            prompt: Prompt::Chat(List::truncated(messages)),
            ..seed()
        }
    }

    #[test]
    fn follow_up_request_links_to_previous_turn() {
        use Role::{Assistant, System, Tool, User};
        let said = [
            (System, "be kind"),
            (User, "hello"),
            (Assistant, "call"),
            (Tool, "result"),
            (Assistant, "hi"),
            (User, "and?"),
        ];
        let turns = [2, 4, 6].map(|length| turn(&asks(&said[..length])));
        assert_eq!(turns[0].before, None);
        assert_eq!(turns[1].before, turns[0].this);
        assert_eq!(turns[2].before, turns[1].this);
        assert!(turns[0].this.is_some() && turns[0].this != turns[1].this);
        let other = Seed {
            tenant: Digest([9; 32]),
            ..asks(&said[..2])
        };
        assert_ne!(
            turn(&other).this,
            turns[0].this,
            "nobody meets another's cache"
        );
    }
}
