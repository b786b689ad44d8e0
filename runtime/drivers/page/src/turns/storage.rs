//! A turn on the disk. All of it blocks.
//!
//! A stored message cannot grow, so a running answer is a draft in a file of its own. In the end
//! the draft gets the whole answer, is added to the chat, and is deleted. A crash in between adds
//! the same message again, which changes nothing.

use super::view::Answer;
use super::{Opened, Turn, Turns};
use crate::conversations::failed;
use crate::{ChatError, Conversations, Whose};
use chat_store::{Base, FileName, MessageId, Messages, OWNER, PICTURE_BYTES_MAX, hex_id};
use chats::{ChatId, Location};
use data_encoding::BASE64;
use driver_api::server::ApiError;
use messages::{Speaker, Wall};
use platform::{Locked, durable, files, home};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::{fs, io};
use transcript::Entry;

/// Ends the `by` of an unfinished answer, for readers that know no notes.
const UNFINISHED: &str = "; unfinished";

/// Precedes a digest of an answer's calls in its `by`. Notes are no part of a message's id, so two
/// versions that say the same after different calls would otherwise be one.
const CALLS: &str = "; tool calls ";

#[derive(Debug, Default)]
pub(super) struct DraftState {
    /// The position of the view that the file has.
    saved: Option<(u64, usize, usize)>,
    /// A write that was ordered before the end must not bring the file back.
    is_closed: bool,
}

#[derive(Serialize, Deserialize)]
struct Draft {
    browser: String,
    chat: u64,
    question: MessageId,
    at: Wall,
    answer: Answer,
}

fn path_of(turns: &Turns, name: FileName) -> PathBuf {
    turns.home.join(home::DRAFTS).join(name.text())
}

fn not_kept(error: &io::Error) -> ApiError {
    ApiError::new(
        507,
        "not_kept",
        &format!("This answer could not be saved: {error}"),
    )
}

fn entry(role: Speaker, content: String, by: String, notes: transcript::Notes) -> Entry {
    let is_answer = role != Speaker::User;
    Entry {
        is_answer,
        content,
        by,
        notes,
    }
}

/// Stores the question, and reads the messages before it.
pub(super) fn open(turns: &Turns, turn: &Turn) -> Result<(), ApiError> {
    let (request, mine) = (&turn.request, turns.mine(turn.browser == OWNER));
    let only = match &*request.settings.only {
        "" => None,
        "mine" => Some(Vec::from_iter(mine.iter().copied())),
        id => {
            let wrong = |_| ApiError::value("only", "Use \"mine\", or a computer's full id.");
            Some(vec![id.parse().map_err(wrong)?])
        }
    };
    let (mut history, mut ids, system) = match turn.chat.zip(turns.kept.as_deref()) {
        Some((name, kept)) => store_question(turns, turn, kept, name)?,
        None => {
            let said = request.messages.iter();
            let said =
                said.map(|it| entry(it.role, it.content.clone(), it.by.clone(), it.notes.clone()));
            let question = request.question.iter().cloned();
            let question =
                question.map(|it| entry(Speaker::User, it, String::new(), Default::default()));
            (
                said.chain(question).collect(),
                Vec::new(),
                request.system.clone().unwrap_or_default(),
            )
        }
    };
    let mut answer = Answer::default();
    if let Some(begun) = history.pop_if(|it| it.is_answer) {
        ids.pop();
        let by = begun.by.trim_end_matches(UNFINISHED);
        by.split(CALLS)
            .next()
            .unwrap_or(by)
            .clone_into(&mut answer.by);
        (answer.content, answer.notes) = (begun.content, begun.notes);
        (answer.notes.ending, answer.notes.error) = Default::default();
    } else if let Some(last) = history.iter().rfind(|it| it.notes.context > 0) {
        (answer.notes.scale, answer.notes.left_out) = (last.notes.scale, last.notes.left_out);
    }
    if history.last().is_none_or(|it| it.is_answer) {
        return Err(ApiError::value(
            "question",
            "There is no question to answer.",
        ));
    }
    let has_stored_system = request.system.is_none() && !system.is_empty();
    let system = format!("{}\n\n{system}", request.standing.trim())
        .trim()
        .to_owned();
    let _ = turn.opened.set(Opened {
        begun_by: answer.by.clone(),
        left_out: answer.notes.left_out,
        history,
        system,
        has_stored_system,
        mine,
        only,
    });
    turn.show(|view| (view.is_open, view.question, view.answer) = (true, ids.pop(), answer));
    Ok(())
}

/// Returns the branch up to the question, its ids, and the system prompt.
fn store_question(
    turns: &Turns,
    turn: &Turn,
    kept: &Conversations,
    name: FileName,
) -> Result<(Vec<Entry>, Vec<MessageId>, String), ApiError> {
    let request = &turn.request;
    let pictures = request.pictures.iter().map(|(key, url)| {
        let bytes = BASE64.decode(url.split_once(";base64,")?.1.as_bytes()).ok();
        Some((
            hex_id(key)?,
            bytes.filter(|it| it.len() <= PICTURE_BYTES_MAX)?,
        ))
    });
    let pictures: Option<Vec<_>> = pictures.collect();
    let pictures = pictures.ok_or_else(|| ApiError::value("pictures", "A picture is invalid."))?;
    if request.question.is_none() && request.parent.is_none() {
        return Err(ApiError::value(
            "question",
            "There is no question to answer.",
        ));
    }
    {
        // This turn's draft would replace the earlier one.
        let _recovering = turns.recovering.locked();
        recover(kept, &path_of(turns, name)).map_err(failed)?;
    }
    let question = request.question.iter().cloned();
    let question = question.map(|content| messages::Turn {
        role: Speaker::User,
        content,
        by: String::new(),
    });
    let new = Messages {
        base: request.parent.map_or(Base::Root, Base::Parent),
        turns: question.collect(),
        system: request.system.clone(),
        settings: json!(request.settings),
        key: turn.key.clone(),
        ..Messages::default()
    };
    let saved = kept
        .save(name, new, turn.gate.port.now().wall)
        .map_err(failed)?;
    for (key, bytes) in pictures {
        kept.add_picture(name, key, bytes).map_err(failed)?;
    }
    let chat = kept
        .open(Whose::Browser(&turn.browser), &name.id.to_string())
        .map_err(failed)?;
    let branch = chat
        .branch(saved.ids.last().copied().or(request.parent))
        .into_iter();
    let (ids, history) = branch
        .map(|(id, it)| {
            let notes = chat
                .notes(id)
                .and_then(|it| Deserialize::deserialize(it).ok());
            (
                id,
                entry(it.role, it.content, it.by, notes.unwrap_or_default()),
            )
        })
        .unzip();
    // A phone may have replaced the stored one since.
    let system = request.system.as_deref().unwrap_or_else(|| chat.system());
    Ok((history, ids, system.to_owned()))
}

/// Writes the draft if the answer has changed. Returns it, unless it has nothing to keep.
fn write(turns: &Turns, turn: &Turn, state: &mut DraftState) -> (Option<Draft>, io::Result<()>) {
    let view = turn.view.borrow();
    let (Answer { content, notes, .. }, position) = (&view.answer, view.position());
    let is_empty = content.is_empty() && notes.thought.is_empty() && notes.rounds.is_empty();
    let stored = turn
        .chat
        .zip(view.question)
        .filter(|_| !is_empty && !state.is_closed);
    let Some((name, question)) = stored.filter(|_| state.saved != Some(position)) else {
        return (None, Ok(()));
    };
    let draft = Draft {
        browser: format!("{:x}", name.browser),
        chat: name.id.0,
        question,
        at: turn.gate.port.now().wall,
        answer: view.answer.clone(),
    };
    drop(view);
    let written = files::make_folder(&turns.home.join(home::DRAFTS)).and_then(|()| {
        durable::replace(&path_of(turns, name), json!(draft).to_string().as_bytes())
    });
    state.saved = written.is_ok().then_some(position);
    (Some(draft), written)
}

pub(super) fn save(turns: &Turns, turn: &Turn) -> Result<(), ApiError> {
    write(turns, turn, &mut turn.draft.locked())
        .1
        .map_err(|it| not_kept(&it))
}

/// Returns whether the chat still exists.
pub(super) fn save_unless_deleted(turns: &Turns, turn: &Turn) -> Result<bool, ApiError> {
    let stored = turn
        .chat
        .zip(turns.kept.as_deref())
        .filter(|_| turn.opened.get().is_some());
    if stored.is_some_and(|(name, kept)| kept.locate(name) == Ok(Location::Deleted)) {
        return Ok(false);
    }
    save(turns, turn).map(|()| true)
}

/// Adds the answer to its chat, and returns its id. If that fails, the draft stays.
pub(super) fn close(turns: &Turns, turn: &Turn) -> Result<Option<MessageId>, ApiError> {
    let mut state = turn.draft.locked();
    // The draft is needed even if the last tick has just written it.
    state.saved = None;
    // The chat may have room although the draft has none.
    let (draft, _) = write(turns, turn, &mut state);
    state.is_closed = true;
    let (Some(draft), Some((name, kept))) = (draft, turn.chat.zip(turns.kept.as_deref())) else {
        return Ok(None);
    };
    let id = add(kept, draft, &path_of(turns, name));
    let id = id.map_err(|why| not_kept(&io::Error::other(why)))?;
    let gone = || {
        ApiError::new(
            409,
            "gone",
            "This chat was deleted, so its answer was not saved.",
        )
    };
    id.map(Some).ok_or_else(gone)
}

/// Adds a draft to its chat, and deletes its file. Nothing if the chat is gone.
fn add(kept: &Conversations, draft: Draft, file: &Path) -> Result<Option<MessageId>, ChatError> {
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
        let digest = messages::Digest::of("mesh-node calls", &[rounds.as_bytes()]).short();
        by = format!("{by}{CALLS}{:08x}", digest >> 32);
    }
    if notes.ending != "complete" {
        by.push_str(UNFINISHED);
    }
    let new = Messages {
        base: Base::Parent(draft.question),
        turns: vec![messages::Turn {
            role: Speaker::Assistant,
            content,
            by,
        }],
        notes: vec![json!(notes)],
        ..Messages::default()
    };
    let browser = u128::from_str_radix(&draft.browser, 16).unwrap_or_default();
    let id = match kept.save(
        FileName {
            browser,
            id: ChatId(draft.chat),
        },
        new,
        draft.at,
    ) {
        Ok(saved) => saved.ids.last().copied(),
        Err(
            ChatError::Store(chat_store::Error::Changed) | ChatError::Actor(chats::Error::Deleted),
        ) => None,
        Err(why) => return Err(why),
    };
    let _ = fs::remove_file(file);
    Ok(id)
}

fn recover(kept: &Conversations, file: &Path) -> Result<(), ChatError> {
    match fs::read(file).map(|bytes| serde_json::from_slice(&bytes)) {
        Ok(Ok(draft)) => add(kept, draft, file).map(drop),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(chat_store::Error::Disk(error.to_string()).into()),
        Ok(Err(error)) => {
            tracing::warn!("the unfinished answer of a chat is damaged, and is deleted: {error}");
            let _ = fs::remove_file(file);
            Ok(())
        }
    }
}

/// Adds the drafts that no turn writes to their chats. Returns whether none is left.
pub(super) fn recover_all(turns: &Turns) -> bool {
    let files = fs::read_dir(turns.home.join(home::DRAFTS))
        .into_iter()
        .flatten()
        .flatten();
    let mut is_done = true;
    for (file, kept) in files.filter_map(|it| Some((it.path(), turns.kept.as_deref()?))) {
        let _recovering = turns.recovering.locked();
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let is_written =
            |it: &std::sync::Arc<Turn>| it.chat.is_some_and(|it| name.contains(&it.text()));
        if turns.running.locked().values().any(is_written) {
            continue;
        }
        if name.ends_with(home::UNFINISHED) {
            let _ = fs::remove_file(&file);
        } else {
            is_done &= recover(kept, &file).is_ok();
        }
    }
    is_done
}
