//! Shortens a prompt that is too long, where its client allows that. Pure.

use super::Ask;
use messages::limits::MESSAGES_MAX;
use messages::tools::{RESULT_CLOSE, RESULT_OPEN};
use messages::{ChatMessage, List, Media, Output, Passage, Prompt, Role, Text};

impl Ask {
    /// The same request with a shorter prompt, where its client lets it be cut. `context` is how
    /// many tokens there is room for, and `prompt` how many it has. Nothing where too little is
    /// left.
    pub(crate) fn shortened(mut self, (context, prompt): (u32, u32)) -> Option<Self> {
        if prompt == 0 {
            return None;
        }
        // A quarter stays free for the answer, and for what was estimated too low.
        let keep = |length: usize| length * context as usize / prompt as usize * 3 / 4;
        // Of several texts the longest one is too long, and others may be.
        let longest = keep(self.prompts.iter().map(Prompt::len).max()?);
        let asked_about = self.pictures_of_last();
        for asked in &mut self.prompts {
            *asked = match asked {
                Prompt::Raw(_) => cut(asked, longest, &self.options.output)?,
                Prompt::Chat(_) | Prompt::Pair { .. } | Prompt::Infill(_) => {
                    cut(asked, keep(asked.len()), &self.options.output)?
                }
            };
        }
        if let Some(Prompt::Chat(messages)) = self.prompts.first() {
            let files = self.options.media.files.iter().cloned();
            self.options.media = Media::of(files.filter(|file| {
                let alone = Media::of([file.clone()]);
                messages.iter().any(|it| alone.is_in(&it.content))
            }));
        }
        // An answer without the picture of its question would be made up.
        (self.pictures_of_last() == asked_about).then_some(self)
    }

    fn pictures_of_last(&self) -> usize {
        let Some(Prompt::Chat(messages)) = self.prompts.first() else {
            return 0;
        };
        let text = messages.last().map_or(&[][..], |it| &it.content.0);
        let text = String::from_utf8_lossy(text);
        let passages = self.options.media.passages(&text);
        let is_picture = |it: &&Passage<'_>| matches!(it, Passage::Picture(_));
        passages.iter().filter(is_picture).count()
    }
}

/// What of a prompt fits into `most` bytes, as far as that is possible: the beginning of a text
/// that becomes a vector, and the end of one that the model continues.
pub(super) fn cut(prompt: &Prompt, most: usize, output: &Output) -> Option<Prompt> {
    match prompt {
        Prompt::Raw(text) => {
            let whole = String::from_utf8_lossy(&text.0);
            let most = most.min(whole.len());
            Some(Prompt::Raw(Text::from(match output {
                Output::Embedding | Output::Relevance => &whole[..whole.floor_char_boundary(most)],
                Output::Text | Output::Scores(_) | Output::Tokens | Output::Words => {
                    &whole[whole.ceil_char_boundary(whole.len() - most)..]
                }
            })))
        }
        Prompt::Chat(messages) => cut_chat(messages, most).map(Prompt::Chat),
        Prompt::Pair { .. } | Prompt::Infill(_) => None,
    }
}

/// Results give way first, then old messages. The system's messages stay, and the user's last
/// question is cut only if nothing else helps. Nothing if no message can be shortened.
fn cut_chat(messages: &[ChatMessage], most: usize) -> Option<List<ChatMessage, MESSAGES_MAX>> {
    let mut all = messages.to_vec();
    let excess = |all: &[ChatMessage]| length(all).saturating_sub(most);
    let mut over = excess(&all);
    // One huge result must not cost all the others.
    let (last, earlier) = all.split_last_mut()?;
    over = over.saturating_sub(cut_results(last, over, most / 2));
    for message in earlier {
        over = over.saturating_sub(cut_results(message, over, 0));
    }
    let ends_with_result = all.last().is_some_and(is_result);
    drop_oldest(&mut all, most, 1 + usize::from(ends_with_result));
    let over = excess(&all);
    cut_results(all.last_mut()?, over, most / 4);
    if all
        .iter()
        .rev()
        .nth(1)
        .is_some_and(|it| it.content.len() > most / 4)
    {
        drop_oldest(&mut all, most, 1);
    }
    let over = excess(&all);
    if let Some(question) = all.iter_mut().rfind(|it| is_question(it))
        && (1..question.content.len()).contains(&over)
    {
        let text = String::from_utf8_lossy(&question.content.0);
        question.content = Text::from(&text[text.ceil_char_boundary(over)..]);
    }
    (length(&all) < length(messages)).then(|| List::truncated(all))
}

/// Cuts `over` bytes from the middle of a message's results, but leaves it `least`. Returns the
/// bytes that it has saved.
fn cut_results(message: &mut ChatMessage, over: usize, least: usize) -> usize {
    let before = message.content.len();
    let room = before.saturating_sub(over).max(least);
    if !is_result(message) || room >= before {
        return 0;
    }
    let (open, close) = (format!("{RESULT_OPEN}\n"), format!("\n{RESULT_CLOSE}"));
    let (whole, between) = (
        String::from_utf8_lossy(&message.content.0),
        format!("{close}\n{open}"),
    );
    let inner = whole.strip_prefix(&open).unwrap_or(&whole);
    let (inner, close) = inner
        .strip_suffix(&close)
        .map_or((inner, ""), |it| (it, &close));
    let mut results = Vec::from_iter(inner.split(&between).map(str::to_owned));
    let mut room = room.saturating_sub(results.len() * between.len());
    // Short results stay whole, and leave their share to the long ones.
    let mut by_length = Vec::from_iter(&mut results);
    by_length.sort_by_key(|it| it.len());
    for (left, result) in (1..=by_length.len()).rev().zip(by_length) {
        if result.len() > (room / left).max(LEFT_OUT.len()) {
            let half = (room / left).saturating_sub(LEFT_OUT.len()) / 2;
            let middle =
                result.floor_char_boundary(half)..result.ceil_char_boundary(result.len() - half);
            result.replace_range(middle, LEFT_OUT);
        }
        room = room.saturating_sub(result.len());
    }
    message.content = format!("{open}{}{close}", results.join(&between)).into();
    before.saturating_sub(message.content.len())
}

/// Drops the oldest messages until the rest has `most` bytes, but not the `newest` ones. Results go
/// with their calls.
fn drop_oldest(all: &mut Vec<ChatMessage>, most: usize, newest: usize) {
    let (question, end) = (
        all.iter().rposition(is_question),
        all.len().saturating_sub(newest),
    );
    let (mut over, mut at, mut is_dropped) = (length(all).saturating_sub(most), 0, false);
    all.retain(|message| {
        let may_go = at < end && message.role != Role::System && Some(at) != question;
        is_dropped = may_go && (over > 0 || is_dropped && is_result(message));
        over = over.saturating_sub(usize::from(is_dropped) * message.content.len());
        at += 1;
        !is_dropped
    });
}

fn length(messages: &[ChatMessage]) -> usize {
    messages.iter().map(|it| it.content.len()).sum()
}

fn is_result(message: &ChatMessage) -> bool {
    message.content.0.starts_with(RESULT_OPEN.as_bytes())
}

fn is_question(message: &ChatMessage) -> bool {
    message.role == Role::User && !is_result(message)
}

const LEFT_OUT: &str = "\n[left out to fit the context]\n";
