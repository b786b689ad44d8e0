//! An unfinished answer on the disk.
//!
//! A stored message cannot grow, so a running answer is a draft in a file of its own: a first line,
//! and then the lines of its journal. In the end the answer is added to the chat, and the draft is
//! deleted. A crash in between adds the same message again, which changes nothing.

use super::view::{Answer, View};
use super::{Input, Of, Turns, blocking, fault, journal};
use crate::{ChatError, Conversations};
use chat_store::{Base, FileName, MessageId, Messages};
use chats::{ChatId, Location};
use driver_api::server::ApiError;
use messages::{Digest, Speaker, Wall};
use platform::{durable, files, home};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use turns::{Done, Fault, TurnId};

/// Ends the `by` of an unfinished answer, for readers that know no notes.
const UNFINISHED: &str = "; unfinished";
/// Precedes a digest of an answer's calls in its `by`. Notes are no part of a message's id, so two
/// versions that say the same after different calls would otherwise be one.
const CALLS: &str = "; tool calls ";
/// A draft waits so long for the missing file of its chat. Nobody can see or delete it meanwhile.
const ORPHAN_WAIT: Duration = Duration::from_secs(30 * 86_400);

/// The first line. A stored draft may have no other, and lack the fields that have a default.
#[derive(Serialize, Deserialize)]
struct Draft {
    browser: String,
    chat: u64,
    question: MessageId,
    at: Wall,
    answer: Answer,
    /// The digest of the question's text.
    #[serde(default)]
    asked: u64,
    /// The end of the chat's current branch when the answer began.
    #[serde(default)]
    tip: Option<MessageId>,
}

pub(super) fn digest_of(question: &str) -> u64 {
    Digest::of("mesh-node question", &[question.as_bytes()]).short()
}

pub(super) fn without_marks(by: &str) -> &str {
    let by = by.trim_end_matches(UNFINISHED);
    by.split(CALLS).next().unwrap_or(by)
}

pub(super) fn first_line(
    input: &Input,
    (question, text): (MessageId, &str),
    tip: Option<MessageId>,
    begun: &Answer,
) -> String {
    let draft = input.chat.map(|name| Draft {
        browser: format!("{:x}", name.browser),
        chat: name.id.0,
        question,
        at: input.gate.port.now().wall,
        answer: begun.clone(),
        asked: digest_of(text),
        tip,
    });
    format!("{}\n", json!(draft))
}

/// The draft's file, and its first line.
fn file_of<'a>(turns: &Turns, input: &'a Input) -> Result<(PathBuf, &'a str), Fault> {
    let stored = input.chat.zip(input.opened()?.stored.as_ref());
    let (chat, (_, first)) = stored.ok_or_else(Fault::interrupted)?;
    let name = format!("{:016x}.{}", input.id, chat.text());
    Ok((turns.home.join(home::DRAFTS).join(name), first))
}

fn not_kept(error: impl std::fmt::Display) -> Fault {
    let message = format!("This answer could not be saved: {error}");
    fault(ApiError::new(507, "not_kept", &message))
}

/// Returns how many bytes of the journal the file has: none, if somebody has removed it. It blocks.
pub(super) fn append(turns: &Turns, input: &Input, at: u64, lines: &str) -> Result<u64, Fault> {
    let (path, first) = file_of(turns, input)?;
    let write = || -> io::Result<u64> {
        let from = first.len() as u64 + at;
        if at == 0 {
            files::make_folder(&turns.home.join(home::DRAFTS))?;
            durable::replace(&path, [first, lines].concat().as_bytes())?;
        } else if fs::metadata(&path).is_ok_and(|it| it.len() >= from) {
            // A failed write has left at most a beginning of these lines.
            let mut file = fs::OpenOptions::new().write(true).open(&path)?;
            file.seek(SeekFrom::Start(from))?;
            file.write_all(lines.as_bytes())?;
            file.sync_data()?;
        } else {
            return Ok(0);
        }
        Ok(at + lines.len() as u64)
    };
    write().map_err(not_kept)
}

/// Adds a turn's answer to its chat. If that fails, the draft stays.
pub(super) async fn close(of: Of<'_>) -> Result<Done, Fault> {
    let answer = journal::view(of).await?.into_answer();
    blocking(of, move |turns, input| {
        let (file, first) = file_of(turns, input)?;
        let draft: Draft = serde_json::from_str(first).map_err(not_kept)?;
        let (kept, at) = (turns.kept.as_deref(), input.gate.port.now().wall);
        let kept = kept.ok_or_else(Fault::interrupted)?;
        let id = add(
            kept,
            Draft {
                at,
                answer,
                ..draft
            },
            false,
        )
        .map_err(not_kept)?;
        let _ = fs::remove_file(file);
        let message = "This chat was deleted, so its answer was not saved.";
        let id = id.ok_or_else(|| fault(ApiError::new(409, "gone", message)))?;
        Ok(Done::Closed(Some(id.into())))
    })
    .await
}

/// The chat that has a question now, and the question's id there if that has changed. A deletion
/// that was made before the question moves it to another chat. `None` if it was deleted itself.
pub(super) fn successor(
    kept: &Conversations,
    name: FileName,
    asked: impl FnOnce() -> u64,
) -> Option<(FileName, Option<MessageId>)> {
    // The file stays until its later messages have moved.
    if kept.locate(name) != Ok(Location::Deleted) || name.is_own() && kept.has_file(name) {
        return Some((name, None));
    }
    let rest = Some(FileName::own(name.id.remainder())).filter(|_| name.is_own())?;
    let (chat, asked) = (kept.read(rest).ok()?, asked());
    let questions = chat.texts().filter(|(_, text)| digest_of(text) == asked);
    Some((rest, Some(questions.last()?.0)))
}

/// Adds a draft to its chat. Nothing if the chat is deleted.
fn add(kept: &Conversations, draft: Draft, is_late: bool) -> Result<Option<MessageId>, ChatError> {
    let Answer {
        content,
        mut by,
        mut notes,
    } = draft.answer;
    notes.close_calls();
    if notes.ending.is_empty() {
        notes.ending = "interrupted".to_owned();
    }
    if !notes.rounds.is_empty() {
        let rounds = json!(notes.rounds).to_string();
        let digest = Digest::of("mesh-node calls", &[rounds.as_bytes()]).short();
        by = format!("{by}{CALLS}{:08x}", digest >> 32);
    }
    if notes.ending != "complete" {
        by.push_str(UNFINISHED);
    }
    let name = FileName {
        browser: u128::from_str_radix(&draft.browser, 16).unwrap_or_default(),
        id: ChatId(draft.chat),
    };
    let Some((name, moved)) = successor(kept, name, || draft.asked) else {
        return Ok(None);
    };
    let new = Messages {
        base: Base::Parent(moved.unwrap_or(draft.question)),
        turns: vec![messages::Turn {
            role: Speaker::Assistant,
            content,
            by,
        }],
        notes: vec![json!(notes)],
        late_after: is_late.then(|| moved.or(draft.tip).unwrap_or(draft.question)),
        ..Messages::default()
    };
    match kept.save(name, new, draft.at) {
        Ok(saved) => Ok(saved.ids.last().copied()),
        // Elsewhere a missing file is no deletion: its folder may be back later.
        Err(ChatError::Store(chat_store::Error::Changed)) if !kept.records_deletions() => Ok(None),
        Err(_) if successor(kept, name, || draft.asked).is_none() => Ok(None),
        Err(why) => Err(why),
    }
}

/// Returns whether the file is gone.
fn recover_one(kept: &Conversations, file: &Path) -> bool {
    let Ok(bytes) = fs::read(file) else {
        return !file.exists();
    };
    let text = String::from_utf8_lossy(&bytes);
    let (first, lines) = text.split_once('\n').unwrap_or((&text, ""));
    match serde_json::from_str::<Draft>(first) {
        Ok(draft) => {
            let answer = View::after(draft.answer, lines).into_answer();
            let age = fs::metadata(file).and_then(|it| it.modified()).ok();
            let is_old = age.and_then(|it| it.elapsed().ok()) > Some(ORPHAN_WAIT);
            match add(kept, Draft { answer, ..draft }, true) {
                Ok(_) => {}
                Err(ChatError::Store(chat_store::Error::Changed)) if is_old => {
                    tracing::warn!("an unfinished answer is deleted, because its chat is missing");
                }
                Err(_) => return false,
            }
        }
        Err(error) => {
            tracing::warn!("the unfinished answer of a chat is damaged, and is deleted: {error}");
        }
    }
    fs::remove_file(file).is_ok() || !file.exists()
}

/// Adds the drafts whose names have this text to their chats, except those of the running turns.
/// Returns whether no other one is left. It blocks.
pub(super) fn recover(turns: &Turns, named: &str, running: &[TurnId]) -> bool {
    let files = fs::read_dir(turns.home.join(home::DRAFTS)).into_iter();
    let files = files.flatten().flatten().map(|it| it.path());
    let mut is_done = true;
    for (file, kept) in files.filter_map(|it| Some((it, turns.kept.as_deref()?))) {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let turn = name.split('.').find_map(chat_store::hex_id);
        if !name.contains(named) || turn.is_some_and(|it| running.contains(&it)) {
            continue;
        }
        if turn.and_then(|it| turns.input(it)).is_some() {
            // It has begun since, or a write of it is still under way.
            is_done = false;
        } else if name.ends_with(home::UNFINISHED) {
            let _ = fs::remove_file(&file);
        } else {
            is_done &= recover_one(kept, &file);
        }
    }
    is_done
}
