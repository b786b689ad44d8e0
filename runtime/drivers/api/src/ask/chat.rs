//! The messages and tools of a chat.

use super::fields::{Fields, Kind, is_empty, kind};
use super::pictures::Pictures;
use super::prompt::{Choice, Conversation, Tools, join};
use crate::error::ApiError;
use messages::limits::MESSAGES_MAX;
use messages::{List, Role};
use serde_json::value::RawValue;

/// Parts of one message's content: more are a mistake.
pub(super) const PARTS_MAX: usize = 1024;

pub(super) fn messages(fields: &Fields<'_>) -> Result<Conversation, ApiError> {
    let must = format_args!("be an array of 1 to {MESSAGES_MAX} messages");
    let raw: Option<List<&RawValue, MESSAGES_MAX>> = fields.typed("messages", must)?;
    let raw = raw.unwrap_or_default();
    if raw.is_empty() {
        return Err(fields.wrong("messages", must));
    }
    let mut conversation = Conversation::default();
    for (at, value) in raw.iter().enumerate() {
        message(at, value, at + 1 == raw.len(), &mut conversation)?;
    }
    Ok(conversation)
}

/// Reads `tools`, `tool_choice` and `parallel_tool_calls`.
pub(super) fn tools<'a>(fields: &Fields<'a>) -> Result<Tools<'a>, ApiError> {
    let mut tools = Tools::default();
    for tool in list(fields, "tools", "function type")? {
        // Tools of other types run at the provider of the model; a model can do without them.
        if matches!(tool.string("type")?.as_deref(), Some("function") | None) {
            let function = tool.object("function", FUNCTION)?;
            let wanted = "a tool must have a `function`";
            let function = function.ok_or_else(|| ApiError::value(&tool.path("function"), wanted));
            tools.read(&function?, "parameters")?;
        }
    }
    tools.several = fields.flag("parallel_tool_calls")?;
    if !allowed(fields, &mut tools)? {
        tools.choice = choice(fields)?;
    }
    Ok(tools)
}

/// Reads a choice among some of the tools. Returns whether there is one.
pub(super) fn allowed(fields: &Fields<'_>, tools: &mut Tools<'_>) -> Result<bool, ApiError> {
    if fields.kind("tool_choice") != Some(Kind::Object) {
        return Ok(false);
    }
    let chosen = fields.within("tool_choice", ALLOWED)?;
    if chosen.string("type")?.as_deref() != Some("allowed_tools") {
        return Ok(false);
    }
    // The newer route has them in the choice itself.
    let inner = chosen.object("allowed_tools", ALLOWED)?;
    let inner = inner.as_ref().unwrap_or(&chosen);
    let mut names = Vec::new();
    for tool in list(inner, "tools", "function name")? {
        let function = tool.object("function", FUNCTION)?;
        names.extend(function.as_ref().unwrap_or(&tool).string("name")?);
    }
    tools.allow(names);
    if inner.string("mode")?.as_deref() == Some("required") {
        tools.choice = Choice::Any;
    }
    Ok(true)
}

/// The objects of an array: messages, tools, calls.
pub(super) fn list<'a>(
    fields: &Fields<'a>,
    name: &str,
    known: &'static str,
) -> Result<Vec<Fields<'a>>, ApiError> {
    let path = fields.path(name);
    let must = format_args!("be an array of at most {MESSAGES_MAX} objects");
    let raw: Option<List<&RawValue, MESSAGES_MAX>> = fields.typed(name, must)?;
    let raw = raw.unwrap_or_default().into_vec().into_iter().enumerate();
    raw.map(|(at, value)| Fields::parse_at(format!("{path}[{at}]"), value, known))
        .collect()
}

pub(super) fn choice(fields: &Fields<'_>) -> Result<Choice, ApiError> {
    const NAME: &str = "tool_choice";
    let wrong = || {
        let must = "be \"none\", \"auto\", \"required\" or a function by its name";
        fields.wrong(NAME, must)
    };
    match fields.kind(NAME) {
        None => Ok(Choice::Auto),
        Some(Kind::Text) => match fields.string(NAME)?.as_deref() {
            Some("auto") => Ok(Choice::Auto),
            Some("none") => Ok(Choice::None),
            Some("required" | "any") => Ok(Choice::Any),
            Some(_) | None => Err(wrong()),
        },
        Some(_) => {
            let chosen = fields.within(NAME, "function")?;
            let function = chosen.within("function", "name")?;
            function.string("name")?.map(Choice::One).ok_or_else(wrong)
        }
    }
}

fn message(
    at: usize,
    value: &RawValue,
    is_last: bool,
    into: &mut Conversation,
) -> Result<(), ApiError> {
    let fields = Fields::parse_at(format!("messages[{at}]"), value, KNOWN)?;
    let has_audio = fields.raw("audio").is_some_and(|value| !is_empty(value));
    if has_audio && is_last {
        return Err(ApiError::unsupported(&fields.path("audio"), NO_SOUND));
    }
    let role = role(&fields)?;
    // A picture that a tool has found ends nothing: a model that cannot see is told of it.
    let is_asked = is_last && role != Role::Tool;
    let mut content = into.pictures.list(&fields, is_asked)?;
    content += &match fields.kind("content") {
        Some(Kind::Text) => fields.string("content")?.unwrap_or_default(),
        Some(Kind::Array) => parts(&fields, "content", &["text"], is_asked, &mut into.pictures)?,
        None if matches!(role, Role::Assistant | Role::Tool) || !content.is_empty() => {
            String::new()
        }
        Some(Kind::Number | Kind::Flag | Kind::Object) | None => {
            return Err(fields.wrong("content", "be a string or an array of parts"));
        }
    };
    if has_audio {
        join(&mut content, stand_in("audio"));
    }
    if role == Role::Tool {
        into.result(&content, id(&fields, "tool_call_id").as_deref());
        return Ok(());
    }
    // Servers, and programs that go on from their answers, have names of their own for it.
    let thoughts = ["reasoning_content", "reasoning", "thinking"];
    let mut thoughts = thoughts.iter().filter_map(|name| id(&fields, name));
    into.think(&thoughts.find(|it| !it.is_empty()).unwrap_or_default());
    if fields.kind("content") == Some(Kind::Array) {
        for part in list(&fields, "content", "text thinking type").unwrap_or_default() {
            if matches!(id(&part, "type").as_deref(), Some("thinking" | "reasoning")) {
                let text = id(&part, "thinking").or_else(|| id(&part, "text"));
                let within = || {
                    parts(
                        &part,
                        "thinking",
                        &["text"],
                        false,
                        &mut Pictures::default(),
                    )
                    .ok()
                };
                into.think(&text.or_else(within).unwrap_or_default());
            }
        }
    }
    into.add(role, content);
    let mut calls = Vec::new();
    for call in list(&fields, "tool_calls", "function id")? {
        let function = call.object("function", CALL)?;
        calls.extend(function.map(|function| (function, id(&call, "id"))));
    }
    let older = fields.object("function_call", CALL)?;
    calls.extend(older.map(|function| (function, None)));
    for (call, id) in calls {
        let arguments = match call.kind("arguments") {
            Some(Kind::Text) => call.string("arguments")?,
            Some(_) | None => call.raw("arguments").map(|json| json.get().to_owned()),
        };
        let name = call.string("name")?.unwrap_or_default();
        into.call(&name, &arguments.unwrap_or_default(), id);
    }
    Ok(())
}

/// The id of a call. One that is no text counts as absent.
pub(super) fn id(fields: &Fields<'_>, name: &str) -> Option<String> {
    fields.string(name).ok().flatten()
}

pub(super) fn role(fields: &Fields<'_>) -> Result<Role, ApiError> {
    match fields.string("role")?.as_deref() {
        Some("system" | "developer") => Ok(Role::System),
        Some("user") => Ok(Role::User),
        Some("assistant") => Ok(Role::Assistant),
        Some("tool" | "function") => Ok(Role::Tool),
        Some(_) | None => {
            let wanted = "the role of a message must be system, developer, user, assistant or tool";
            Err(ApiError::value(&fields.path("role"), wanted))
        }
    }
}

/// What a model reads in place of a part of an earlier message that it cannot read: otherwise one
/// file would end every conversation that it was sent to.
pub(super) fn stand_in(kind: &str) -> &'static str {
    match kind {
        "audio" | "audio_url" | "input_audio" => "[a recording that you cannot hear]",
        "video" | "video_url" | "input_video" => "[a video that you cannot see]",
        "document" | "file" | "input_file" => "[a file that you cannot read]",
        _ => "[something that you cannot read]",
    }
}

/// The texts of all parts, each on a line of its own as llama.cpp's server has them, with the marks
/// of pictures between them. `is_last`: the model is to answer this message, so there must be
/// nothing in it that the model cannot read.
pub(super) fn parts(
    fields: &Fields<'_>,
    name: &str,
    types: &[&str],
    is_last: bool,
    pictures: &mut Pictures,
) -> Result<String, ApiError> {
    let path = fields.path(name);
    let must = format_args!("be a string or an array of at most {PARTS_MAX} parts");
    let raw: Option<List<&RawValue, PARTS_MAX>> = fields.typed(name, must)?;
    let (mut text, mut follows_picture) = (String::new(), false);
    for (at, part) in raw.iter().flat_map(|parts| parts.iter()).enumerate() {
        let path = format!("{path}[{at}]");
        if kind(part) != Kind::Object {
            return Err(fields.wrong(name, must).about(&path));
        }
        let part = Fields::parse_at(path, part, "image_url refusal source text type")?;
        let kind = part.string("type")?;
        // Output of models: reasoning, which is read apart, and refusals.
        if matches!(kind.as_deref(), Some("thinking" | "reasoning")) {
            continue;
        }
        let is_picture = matches!(kind.as_deref(), Some("image" | "image_url" | "input_image"));
        let begins_line = !std::mem::replace(&mut follows_picture, is_picture) && at > 0;
        if is_picture {
            text.push_str(&pictures.part(&part, is_last)?);
            continue;
        }
        if kind.as_deref() == Some("refusal") {
            text.push_str(&part.string("refusal")?.unwrap_or_default());
            continue;
        }
        if !kind.as_deref().is_some_and(|kind| types.contains(&kind)) {
            if let Some(kind) = kind.filter(|_| !is_last) {
                join(&mut text, stand_in(&kind));
                continue;
            }
            let message = "only text and picture parts are supported: leave out audio and files";
            return Err(ApiError::value(&part.path("type"), message));
        }
        match part.string("text")? {
            Some(more) => {
                if begins_line {
                    text.push('\n');
                }
                text.push_str(&more);
            }
            None => {
                let message = "a part of type `text` must have a `text`";
                return Err(ApiError::value(&part.path("text"), message));
            }
        }
    }
    Ok(text)
}

const KNOWN: &str = "audio content function_call images reasoning reasoning_content role thinking \
    tool_call_id tool_calls";
const NO_SOUND: &str = "`audio` in a message is not supported: use /v1/audio/transcriptions";
const FUNCTION: &str = "description name parameters";
const ALLOWED: &str = "allowed_tools mode tools type";
const CALL: &str = "arguments name";
