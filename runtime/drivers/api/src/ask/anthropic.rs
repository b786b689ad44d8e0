//! Requests in the format of Anthropic's API.

use super::fields::{Fields, Kind};
use super::options::Variables;
use super::prompt::{Choice, Conversation, Tools};
use super::{Ask, Shape, chat, stops, tokens};
use crate::error::ApiError;
use messages::Role;

pub(super) fn ask(fields: &Fields<'_>) -> Result<Ask, ApiError> {
    let mut ask = Ask::new(Shape::Messages, fields)?;
    let mut variables = Variables::default();
    let output = fields.within("output_config", "effort format")?;
    variables.set_effort(&output, "effort");
    ask.parse_format_object(&output, "format")?;
    // The older name is at the top level.
    ask.parse_format_object(fields, "output_format")?;
    let mut conversation = Conversation::default();
    let system = text(fields, "system", true, &mut conversation)?;
    if !system.is_empty() {
        conversation.add(Role::System, system);
    }
    let messages = chat::list(fields, "messages", "content role")?;
    for (at, message) in messages.iter().enumerate() {
        read(message, at + 1 == messages.len(), &mut conversation)?;
    }
    ask.converse(conversation, tools(fields)?)?;
    ask.max_tokens = tokens(fields, "max_tokens")?;
    ask.stops = stops(fields, "stop_sequences")?;
    let thinking = fields.within("thinking", "type")?;
    match chat::id(&thinking, "type").as_deref() {
        Some("enabled") => variables.think(true),
        Some("disabled") => variables.think(false),
        // The model decides.
        Some(_) | None => {}
    }
    ask.set_template_variables(variables)?;
    Ok(ask)
}

fn read(message: &Fields<'_>, is_last: bool, into: &mut Conversation) -> Result<(), ApiError> {
    let role = match message.string("role")?.as_deref() {
        Some("user") => Role::User,
        Some("assistant") => Role::Assistant,
        Some("system") => Role::System,
        Some(_) | None => {
            let wanted = "the role of a message must be user or assistant";
            return Err(ApiError::value(&message.path("role"), wanted));
        }
    };
    if message.kind("content") != Some(Kind::Array) {
        let text = text(message, "content", is_last, into)?;
        into.add(role, text);
        return Ok(());
    }
    // Results come before the user's text about them, and text before the calls that it announces.
    let (mut said, mut calls) = (Vec::new(), Vec::new());
    for block in chat::list(message, "content", BLOCK)? {
        match block.string("type")?.as_deref() {
            Some("text") => said.push(block.string("text")?.unwrap_or_default()),
            Some("tool_use") => calls.push(block),
            Some("tool_result") => {
                let id = chat::id(&block, "tool_use_id");
                // A picture that a tool has found ends nothing, also if the model cannot see.
                let result = text(&block, "content", false, into)?;
                into.result(&result, id.as_deref());
            }
            Some("thinking") => into.think(&block.string("thinking")?.unwrap_or_default()),
            Some("search_result") => said.push(found(&block)?),
            Some("image") => said.push(into.pictures.part(&block, is_last)?),
            Some("document") if !is_last => said.push(chat::stand_in("document").to_owned()),
            Some("document") | None => {
                let message = "only text, pictures, tool calls and tool results are supported: \
                               leave out documents";
                return Err(ApiError::value(&block.path("type"), message));
            }
            // Other tools run elsewhere.
            Some(_) => {}
        }
    }
    if !said.is_empty() {
        into.add(role, said.join("\n"));
    } else if !calls.is_empty() {
        into.add(role, String::new());
    }
    for call in calls {
        let input = call.raw("input").map_or("{}", |input| input.get());
        let name = call.string("name")?.unwrap_or_default();
        into.call(&name, input, chat::id(&call, "id"));
    }
    Ok(())
}

/// A text, or the texts of a list of blocks. `is_last`: the model is to answer it.
fn text(
    fields: &Fields<'_>,
    name: &str,
    is_last: bool,
    of: &mut Conversation,
) -> Result<String, ApiError> {
    if fields.kind(name) != Some(Kind::Array) {
        return Ok(fields.string(name)?.unwrap_or_default());
    }
    let mut texts = Vec::new();
    for block in chat::list(fields, name, "content source text title type")? {
        let kind = block.string("type")?;
        texts.push(match kind.as_deref() {
            Some("text") => block.string("text")?.unwrap_or_default(),
            Some("search_result") => found(&block)?,
            Some("image") => of.pictures.part(&block, is_last)?,
            Some(kind) if !is_last => chat::stand_in(kind).to_owned(),
            Some(_) | None => {
                let message = "only blocks of the types `text` and `image` are supported here";
                return Err(ApiError::value(&block.path("type"), message));
            }
        });
    }
    Ok(texts.join("\n"))
}

/// What a program's search has found: its title, where it is from, and its text.
fn found(result: &Fields<'_>) -> Result<String, ApiError> {
    let mut lines: Vec<String> = Vec::new();
    for name in ["title", "source"] {
        lines.extend(chat::id(result, name));
    }
    for block in chat::list(result, "content", "text type")? {
        lines.extend(chat::id(&block, "text"));
    }
    Ok(lines.join("\n"))
}

fn tools<'a>(fields: &Fields<'a>) -> Result<Tools<'a>, ApiError> {
    let mut tools = Tools::default();
    for tool in chat::list(fields, "tools", "description input_schema name type")? {
        // Tools of other types run at Anthropic; a model can do without them.
        if matches!(tool.string("type")?.as_deref(), Some("custom") | None) {
            tools.read(&tool, "input_schema")?;
        }
    }
    let Some(choice) = fields.object("tool_choice", "disable_parallel_tool_use name type")? else {
        return Ok(tools);
    };
    tools.several = choice.flag("disable_parallel_tool_use")?.map(|not| !not);
    tools.choice = match choice.string("type")?.as_deref() {
        Some("auto") | None => Choice::Auto,
        Some("none") => Choice::None,
        Some("any") => Choice::Any,
        Some("tool") => Choice::One(choice.string("name")?.unwrap_or_default()),
        Some(_) => {
            let wanted = "the type of `tool_choice` must be auto, any, tool or none";
            return Err(ApiError::value("tool_choice", wanted));
        }
    };
    Ok(tools)
}

pub(super) const KNOWN: &str = "max_tokens messages model output_config output_format \
    stop_sequences stream system temperature thinking tool_choice tools top_k top_p";
const BLOCK: &str = "content id input name source text thinking title tool_use_id type";
