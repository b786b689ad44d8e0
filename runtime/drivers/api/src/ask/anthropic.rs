//! Requests in the format of Anthropic's API.

use super::fields::{Fields, Kind};
use super::options::Variables;
use super::prompt::Conversation;
use super::sampling::known;
use super::tools::{Choice, Tool, Tools};
use super::{Ask, Shape, chat};
use crate::error::ApiError;
use messages::{Output, Role};

pub(super) fn ask(shape: Shape, fields: &Fields<'_>) -> Result<Ask, ApiError> {
    let mut ask = Ask::new(shape, fields)?;
    let thread = fields.peek().within("thread", "previous_message_id");
    if thread.is_ok_and(|it| it.raw("previous_message_id").is_some()) {
        let message = "mesh-node does not store threads: send the whole conversation as `messages`";
        return Err(ApiError::unsupported("thread", message));
    }
    let mut variables = Variables::default();
    let output = fields.within("output_config", "effort format")?;
    variables.set_effort(&output, "effort");
    ask.parse_format_object(&output, "format")?;
    // The older name is at the top level.
    ask.parse_format_object(fields, "output_format")?;
    let (mut conversation, tools) = (Conversation::default(), tools(fields)?);
    conversation.has_system_notes = true;
    let system = text(fields, "system", true, &mut conversation, &tools)?;
    let system = without_billing_header(&system);
    if !system.is_empty() {
        conversation.add(Role::System, system.to_owned());
    }
    let messages = chat::list(fields, "messages", "content role")?;
    for (at, message) in messages.iter().enumerate() {
        read(message, at + 1 == messages.len(), &mut conversation, &tools)?;
    }
    ask.converse(fields, conversation, tools)?;
    ask.parse_max_tokens(fields, "max_tokens")?;
    ask.parse_stops(fields, "stop_sequences")?;
    ask.parse_reasoning(fields, &mut variables);
    ask.set_template_variables(variables)?;
    if shape == Shape::Count {
        // A prompt that is longer than the context has a count too.
        (ask.max_tokens, ask.stream, ask.options.output) = (None, false, Output::Tokens);
    }
    Ok(ask)
}

/// Claude Code's first line is for Anthropic's servers. It differs between runs, so no prompt would
/// continue an earlier one.
fn without_billing_header(system: &str) -> &str {
    match system.starts_with("x-anthropic-billing-header:") {
        true => system.split_once('\n').map_or("", |(_, rest)| rest),
        false => system,
    }
}

fn read(
    message: &Fields<'_>,
    is_last: bool,
    into: &mut Conversation,
    tools: &Tools<'_>,
) -> Result<(), ApiError> {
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
        let text = text(message, "content", is_last, into, tools)?;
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
                let mut result = text(&block, "content", false, into, tools)?;
                if block.lenient("is_error", Fields::flag) == Some(true) {
                    result.insert_str(0, "Error: ");
                }
                into.result(result, id.as_deref(), None);
            }
            Some("thinking") => into.think(&block.string("thinking")?.unwrap_or_default()),
            Some("search_result") => said.push(found(&block)?),
            Some("image") => said.push(into.pictures.part(&block, is_last)?),
            Some("document") => said.push(document(&block, is_last)?),
            // The summary of messages that the client has left out.
            Some("compaction") => said.extend(chat::id(&block, "content")),
            // Other tools run elsewhere.
            Some(other) => block.ignore_type(other),
            None => return Err(block.wrong("type", "name the kind of the block")),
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
    tools: &Tools<'_>,
) -> Result<String, ApiError> {
    if fields.kind(name) != Some(Kind::Array) {
        return Ok(fields.string(name)?.unwrap_or_default());
    }
    let mut texts = Vec::new();
    for block in chat::list(fields, name, BLOCK)? {
        let kind = block.string("type")?;
        texts.push(match kind.as_deref() {
            Some("text") => block.string("text")?.unwrap_or_default(),
            Some("search_result") => found(&block)?,
            Some("image") => of.pictures.part(&block, is_last)?,
            Some("document") => document(&block, is_last)?,
            Some("tool_reference") => {
                tools.reference(&chat::id(&block, "tool_name").unwrap_or_default())
            }
            Some(kind) if !is_last => {
                block.ignore_type(kind);
                chat::stand_in(kind).to_owned()
            }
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
    lines.extend(texts(result)?);
    Ok(lines.join("\n"))
}

/// The texts of the blocks in `content`.
fn texts(fields: &Fields<'_>) -> Result<Vec<String>, ApiError> {
    let mut texts = Vec::new();
    for block in chat::list(fields, "content", "text type")? {
        match chat::id(&block, "type").as_deref() {
            Some("text") | None => texts.extend(chat::id(&block, "text")),
            Some(other) => block.ignore_type(other),
        }
    }
    Ok(texts)
}

/// A document that consists of text. Others can only be in a message that is not answered.
fn document(block: &Fields<'_>, is_last: bool) -> Result<String, ApiError> {
    let source = block.lenient("source", |it, name| it.object(name, "content data type"));
    let source = source.unwrap_or_default();
    let body = match chat::id(&source, "type").as_deref() {
        Some("text") => Vec::from_iter(chat::id(&source, "data")),
        Some("content") => {
            chat::id(&source, "content").map_or_else(|| texts(&source), |it| Ok(vec![it]))?
        }
        other if !is_last => {
            source.ignore_type(other.unwrap_or_default());
            vec![chat::stand_in("document").to_owned()]
        }
        _ => {
            let message = "only documents of plain text are supported: send the text of this one";
            return Err(ApiError::value(&block.path("type"), message));
        }
    };
    let head = ["title", "context"].map(|name| chat::id(block, name));
    Ok(Vec::from_iter(head.into_iter().flatten().chain(body)).join("\n"))
}

fn tools<'a>(fields: &Fields<'a>) -> Result<Tools<'a>, ApiError> {
    let mut tools = Tools::default();
    for tool in chat::list(fields, "tools", TOOL)? {
        match tool.string("type")?.as_deref() {
            Some("custom") | None => {
                let mut new = Tool::function(&tool, "input_schema")?;
                new.is_deferred = tool.lenient("defer_loading", Fields::flag) == Some(true);
                tools.add(new);
            }
            // These run at Anthropic, or only its models know them.
            Some(other) => tool.ignore_type(other),
        }
    }
    if !tools.has_search() {
        tools.defer_none();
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

pub(super) const KNOWN: &str = known!(
    "max_tokens messages model output_config output_format stop_sequences stream system \
     temperature thinking thread tool_choice tools top_k top_p"
);
const BLOCK: &str = "content context id input is_error name source text thinking title tool_name \
    tool_use_id type";
const TOOL: &str = "defer_loading description input_schema name strict type";
