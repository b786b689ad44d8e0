//! The messages and tools of a chat.

use super::fields::{Fields, Kind, is_empty, kind};
use super::pictures::Pictures;
use super::prompt::{Conversation, join};
use super::tools::{Choice, Tool, Tools, custom_arguments, qualified_name};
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
        let fields = fields.parse_at(format!("messages[{at}]"), value, KNOWN)?;
        message(&fields, at + 1 == raw.len(), &mut conversation)?;
    }
    Ok(conversation)
}

/// Reads `tools`, `tool_choice` and `parallel_tool_calls`, or the older `functions` and
/// `function_call`.
pub(super) fn tools<'a>(fields: &Fields<'a>) -> Result<Tools<'a>, ApiError> {
    let mut tools = Tools::default();
    let newer = list(fields, "tools", "custom function type")?;
    for tool in &newer {
        let inner = |name| {
            let wanted = format!("a tool must have a `{name}`");
            let inner = tool.object(name, "description format name parameters strict")?;
            inner.ok_or_else(|| ApiError::value(&tool.path(name), &wanted))
        };
        match tool.string("type")?.as_deref() {
            Some("function") | None => {
                tools.add(Tool::function(&inner("function")?, "parameters")?)
            }
            Some("custom") if tool.raw("custom").is_some() => {
                tools.add(Tool::custom(&inner("custom")?)?);
            }
            // These run at the provider of the model; a model can do without them.
            Some(other) => tool.ignore_type(other),
        }
    }
    tools.several = fields.flag("parallel_tool_calls")?;
    for function in list(fields, "functions", "description name parameters strict")? {
        let Ok(tool) = Tool::function(&function, "parameters") else {
            fields.ignore("functions");
            continue;
        };
        tools.add(tool);
        if newer.is_empty() {
            // The answer has room for one call.
            (tools.has_functions, tools.several) = (true, Some(false));
        }
    }
    for name in ["function_call", "tool_choice"] {
        read_choice(fields, name, &mut tools)?;
    }
    Ok(tools)
}

/// Reads which tools the model may or must call, in the formats of both APIs of OpenAI.
pub(super) fn read_choice(
    fields: &Fields<'_>,
    name: &str,
    tools: &mut Tools<'_>,
) -> Result<(), ApiError> {
    let must = "be \"none\", \"auto\", \"required\" or a function by its name";
    let wrong = || fields.wrong(name, must);
    if fields.kind(name) == Some(Kind::Text) {
        tools.choice = match fields.string(name)?.as_deref() {
            Some("auto") => Choice::Auto,
            Some("none") => Choice::None,
            Some("required" | "any") if name == "tool_choice" => Choice::Any,
            Some(_) | None => return Err(wrong()),
        };
        return Ok(());
    }
    let Some(chosen) = fields.object(name, CHOSEN)? else {
        return Ok(());
    };
    match chosen.string("type")?.as_deref() {
        Some("allowed_tools") => {
            // The newer route has them in the choice itself.
            let inner = chosen.object("allowed_tools", CHOSEN)?;
            let inner = inner.as_ref().unwrap_or(&chosen);
            let mut names = Vec::new();
            for tool in list(inner, "tools", CHOSEN)? {
                tool.keep_quiet();
                names.extend(chosen_name(&tool)?);
            }
            tools.allowed = Some(names);
            if inner.string("mode")?.as_deref() == Some("required") {
                tools.choice = Choice::Any;
            }
        }
        Some("function" | "custom" | "tool") | None => {
            tools.choice = Choice::One(chosen_name(&chosen)?.ok_or_else(wrong)?);
        }
        Some(other) => chosen.ignore_type(other),
    }
    Ok(())
}

fn chosen_name(chosen: &Fields<'_>) -> Result<Option<String>, ApiError> {
    let inner = chosen.object("function", "name")?;
    let inner = inner.or(chosen.object("custom", "name")?);
    qualified_name(inner.as_ref().unwrap_or(chosen))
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
    raw.map(|(at, value)| fields.parse_at(format!("{path}[{at}]"), value, known))
        .collect()
}

fn message(fields: &Fields<'_>, is_last: bool, into: &mut Conversation) -> Result<(), ApiError> {
    let has_audio = fields.raw("audio").is_some_and(|value| !is_empty(value));
    if has_audio && is_last {
        return Err(ApiError::unsupported(&fields.path("audio"), NO_SOUND));
    }
    let role = role(fields)?;
    // A picture that a tool has found ends nothing: a model that cannot see is told of it.
    let is_asked = is_last && role != Role::Tool;
    let mut content = into.pictures.list(fields, is_asked)?;
    content += &match fields.kind("content") {
        Some(Kind::Text) => fields.string("content")?.unwrap_or_default(),
        Some(Kind::Array) => parts(fields, "content", &["text"], is_asked, &mut into.pictures)?,
        None if matches!(role, Role::Assistant | Role::Tool) || !content.is_empty() => {
            String::new()
        }
        Some(Kind::Number | Kind::Flag | Kind::Object) | None => {
            return Err(fields.wrong("content", "be a string or an array of parts"));
        }
    };
    if has_audio {
        fields.ignore("audio");
        join(&mut content, stand_in("audio"));
    }
    if role == Role::Tool {
        let tool = id(fields, "tool_name").or_else(|| id(fields, "name"));
        into.result(
            content,
            id(fields, "tool_call_id").as_deref(),
            tool.as_deref(),
        );
        return Ok(());
    }
    content.extend(id(fields, "refusal"));
    read_thoughts(fields, into);
    into.add(role, content);
    read_calls(fields, into)
}

fn read_thoughts(fields: &Fields<'_>, into: &mut Conversation) {
    // Servers, and programs that go on from their answers, have names of their own for it.
    let thoughts = ["reasoning_content", "reasoning", "thinking"].map(|name| id(fields, name));
    let mut thoughts = thoughts.into_iter().flatten();
    into.think(&thoughts.find(|it| !it.is_empty()).unwrap_or_default());
    if fields.kind("content") != Some(Kind::Array) {
        return;
    }
    for part in list(&fields.peek(), "content", "text thinking type").unwrap_or_default() {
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
            };
            into.think(&text.or_else(|| within().ok()).unwrap_or_default());
        }
    }
}

fn read_calls(fields: &Fields<'_>, into: &mut Conversation) -> Result<(), ApiError> {
    let mut calls = Vec::new();
    for call in list(fields, "tool_calls", "custom function id type")? {
        // The inner object tells the type.
        call.raw("type");
        let inner = call.object("function", CALL)?;
        let inner = inner.or(call.object("custom", CALL)?);
        calls.extend(inner.map(|inner| (inner, id(&call, "id"))));
    }
    let older = fields.object("function_call", CALL)?;
    calls.extend(older.map(|function| (function, None)));
    for (call, id) in calls {
        let arguments = match call.kind("arguments") {
            Some(Kind::Text) => call.string("arguments")?,
            None if call.raw("input").is_some() => Some(custom_arguments(&call)?),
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
        let part = fields.parse_at(path, part, "image_url refusal source text type")?;
        let kind = part.string("type")?;
        // Output of models: reasoning, which is read apart, and refusals.
        if matches!(kind.as_deref(), Some("thinking" | "reasoning")) {
            part.keep_quiet();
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
                part.ignore_type(&kind);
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

const KNOWN: &str = "audio content function_call images name reasoning reasoning_content refusal \
    role thinking tool_call_id tool_calls tool_name";
const NO_SOUND: &str = "`audio` in a message is not supported: use /v1/audio/transcriptions";
const CHOSEN: &str = "allowed_tools custom function mode name namespace tools type";
const CALL: &str = "arguments input name";
