//! Stores a turn's question, and reads the chat before it and the rights of its user. It blocks.

use super::view::Answer;
use super::{Input, Opened, Turns, drafts, fault, place_of};
use crate::conversations::failed;
use crate::{Conversations, Whose};
use chat_store::{Base, FileName, MessageId, Messages, PICTURE_BYTES_MAX, hex_id};
use data_encoding::BASE64;
use driver_api::server::ApiError;
use driver_tools::{BUILT_IN, Definition, Error, Workspace};
use messages::Speaker;
use serde::Deserialize;
use serde_json::json;
use transcript::{CallState, Entry, Notes};
use turns::{Done, Fault, Fit, Place, Readers, Rights, Tool};

/// Of the line below an answer that is continued. Clients may send any.
const BY_BYTES_MAX: usize = 4 << 10;

/// The branch up to the question.
#[derive(Default)]
struct Branch {
    history: Vec<Entry>,
    /// Its ids, and the end of the chat's current branch, if it is stored.
    ids: Vec<MessageId>,
    tip: Option<MessageId>,
    system: String,
}

fn entry(role: Speaker, content: String, by: String, notes: Notes) -> Entry {
    let is_answer = role != Speaker::User;
    Entry {
        is_answer,
        content,
        by,
        notes,
    }
}

fn no_question() -> ApiError {
    ApiError::value("question", "There is no question to answer.")
}

pub(super) fn tool_of(it: Definition, server: Option<&str>) -> Tool {
    Tool {
        name: it.name,
        description: it.description,
        parameters: it.parameters.to_string(),
        server: server.map(str::to_owned),
    }
}

pub(super) fn open(turns: &Turns, input: &Input) -> Result<Done, Fault> {
    let request = &input.request;
    let (tools, workspace) = open_tools(turns, input)
        .map_err(|why| fault(ApiError::new(400, "tools_unavailable", &why.to_string())))?;
    let mut branch = match input.chat.zip(turns.kept.as_deref()) {
        Some((name, kept)) => store_question(turns, input, kept, name).map_err(fault)?,
        None => unstored(input),
    };
    let continued = branch.history.pop_if(|it| it.is_answer);
    branch.ids.truncate(branch.history.len());
    let question = branch.history.last().filter(|it| !it.is_answer);
    let question = question.ok_or_else(|| fault(no_question()))?;
    let is_continued = continued.is_some();
    let mut begun = continued.map_or_else(|| fresh_answer(&branch.history), resumed);
    if request.share_results {
        begun.notes.shared_rounds = Some(begun.notes.rounds.len());
    }
    let stored = branch.ids.last().map(|id| {
        let line = drafts::first_line(input, (*id, &question.content), branch.tip, &begun);
        (*id, line)
    });
    let (notes, system) = (&begun.notes, &branch.system);
    let opened = turns::Opened {
        tools,
        has_stored_system: request.system.is_none() && !system.is_empty(),
        fit: Fit {
            context: notes.context,
            scale: notes.scale,
            left_out: notes.left_out,
            tokens: notes.tokens,
            tool_tokens: notes.tool_tokens,
        },
        begun_by: is_continued.then(|| begun.by.clone()),
        readers: readers_of(branch.history.iter().map(|it| &it.notes).chain([notes])),
    };
    let system = format!("{}\n\n{system}", request.standing.trim());
    let _ = input.opened.set(Opened {
        history: branch.history,
        system: system.trim().to_owned(),
        begun,
        stored,
        workspace,
    });
    Ok(Done::Opened(Box::new(opened)))
}

/// The node's own tools that are on, and their folder.
fn open_tools(turns: &Turns, input: &Input) -> Result<(Vec<Tool>, Option<Workspace>), Error> {
    let Some(choice) = &input.request.tools else {
        return Ok((Vec::new(), None));
    };
    turns.tools.check_names(&choice.names)?;
    let is_on = |name: &&str| {
        let mut lists = [&choice.names].into_iter().chain(&choice.only);
        lists.all(|all| all.iter().any(|it| it == name))
    };
    let tools = BUILT_IN.into_iter().filter(is_on);
    let tools = Vec::from_iter(tools.map(|it| tool_of(driver_tools::built_in(it), None)));
    let workspace = (!tools.is_empty()).then(|| turns.tools.workspace(&choice.folder, &turns.home));
    Ok((tools, workspace.transpose()?))
}

/// It begins with what the last answer has found out about the context.
fn fresh_answer(history: &[Entry]) -> Answer {
    let mut answer = Answer::default();
    if let Some(last) = history.iter().rfind(|it| it.notes.context > 0) {
        (answer.notes.scale, answer.notes.left_out) = (last.notes.scale, last.notes.left_out);
    }
    answer
}

fn resumed(begun: Entry) -> Answer {
    let by = drafts::without_marks(&begun.by);
    let mut notes = begun.notes;
    (notes.ending, notes.error) = Default::default();
    Answer {
        content: begun.content,
        by: by[..by.floor_char_boundary(BY_BYTES_MAX)].to_owned(),
        notes,
    }
}

/// Who may see the results in a branch, if there are any that the user has not shared.
fn readers_of<'a>(branch: impl Iterator<Item = &'a Notes>) -> Option<Readers> {
    let ran = [CallState::Done, CallState::Failed, CallState::Aborted];
    let ids = |all: &[String]| {
        let ids = all.iter().filter_map(|it| it.parse().ok());
        ids.take(messages::SCOPE_MAX).collect()
    };
    branch.fold(None, |earlier, notes| {
        let earlier = earlier.filter(|_| notes.shared_rounds.is_none());
        let rounds = notes.rounds.iter().skip(notes.shared_rounds.unwrap_or(0));
        if !(rounds.flat_map(|it| &it.calls)).any(|it| ran.contains(&it.state)) {
            return earlier;
        }
        let named = Readers {
            computers: ids(&notes.readers),
            forwarders: ids(&notes.forwarders),
        };
        Some(named.within(earlier.as_ref()))
    })
}

fn unstored(input: &Input) -> Branch {
    let request = &input.request;
    let said = request.messages.iter();
    let said = said.map(|it| entry(it.role, it.content.clone(), it.by.clone(), it.notes.clone()));
    let question = request.question.iter().cloned();
    let question = question.map(|it| entry(Speaker::User, it, String::new(), Notes::default()));
    Branch {
        history: said.chain(question).collect(),
        system: request.system.clone().unwrap_or_default(),
        ..Branch::default()
    }
}

fn store_question(
    turns: &Turns,
    input: &Input,
    kept: &Conversations,
    name: FileName,
) -> Result<Branch, ApiError> {
    let request = &input.request;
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
        return Err(no_question());
    }
    // An earlier answer belongs before this question. One that cannot be added yet stays a draft.
    drafts::recover(turns, &name.text(), &[]);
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
        key: input.key.clone(),
        ..Messages::default()
    };
    let saved = kept
        .save(name, new, input.gate.port.now().wall)
        .map_err(failed)?;
    for (key, bytes) in pictures {
        kept.add_picture(name, key, bytes).map_err(failed)?;
    }
    let chat = kept
        .open(Whose::Browser(&input.browser), &name.id.to_string())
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
    Ok(Branch {
        history,
        ids,
        tip: chat.head.tip,
        system: system.to_owned(),
    })
}

pub(super) fn rights(turns: &Turns, input: &Input) -> Result<Rights, Fault> {
    let mut rights = Rights {
        mine: turns.own_computers(input.is_owner()),
        ..Rights::default()
    };
    let Some((name, kept)) = input.chat.zip(turns.kept.as_deref()) else {
        return Ok(rights);
    };
    let question = input.opened()?.history.last();
    let digest = || question.map_or(0, |it| drafts::digest_of(&it.content));
    match drafts::successor(kept, name, digest) {
        Some((name, _)) => {
            rights.chat = Some(name.id.0);
            let settings = kept.head(name).map(|it| it.settings).unwrap_or_default();
            let only = settings["only"].as_str().unwrap_or_default();
            rights.place = place_of(only).unwrap_or(Place::Mine);
        }
        None => rights.is_deleted = true,
    }
    Ok(rights)
}
