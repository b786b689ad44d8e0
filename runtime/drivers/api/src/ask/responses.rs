//! Requests in the format of OpenAI's newer API.

use super::fields::{Fields, Kind};
use super::options::Variables;
use super::prompt::{Choice, Conversation, Tools};
use super::{Ask, Shape, chat, tokens};
use crate::error::ApiError;
use crate::render::quoted;
use messages::Role;

pub(super) fn ask(fields: &Fields<'_>) -> Result<Ask, ApiError> {
    let mut ask = Ask::new(Shape::Responses, fields)?;
    for name in ["previous_response_id", "conversation"] {
        if fields.raw(name).is_some() {
            let message = format!(
                "`{name}` is not supported: mesh-node does not store responses, so send the whole \
                 conversation as `input`"
            );
            return Err(ApiError::unsupported(name, &message));
        }
    }
    ask.parse_format_object(&fields.within("text", "format")?, "format")?;
    let mut conversation = Conversation::default();
    if let Some(instructions) = fields.string("instructions")? {
        conversation.add(Role::System, instructions);
    }
    match fields.kind("input") {
        Some(Kind::Array) => {
            let items = chat::list(fields, "input", ITEM)?;
            for (at, item) in items.iter().enumerate() {
                read(item, at + 1 == items.len(), &mut conversation)?;
            }
        }
        Some(_) | None => {
            let text = fields.string("input")?;
            conversation.add(Role::User, text.unwrap_or_default());
        }
    }
    ask.converse(conversation, tools(fields)?)?;
    ask.max_tokens = tokens(fields, "max_output_tokens")?;
    let mut variables = Variables::default();
    variables.set_effort(&fields.within("reasoning", "effort")?, "effort");
    ask.set_template_variables(variables)?;
    for name in ECHOED.split(' ') {
        if let Ok(Some(value)) = fields.typed(name, "") {
            ask.echo.insert(name.to_owned(), value);
        }
    }
    Ok(ask)
}

fn read(item: &Fields<'_>, is_last: bool, into: &mut Conversation) -> Result<(), ApiError> {
    match item.string("type")?.as_deref() {
        Some("message") | None => {
            let role = chat::role(item)?;
            let text = text(item, "content", is_last, into)?;
            into.add(role, text);
        }
        Some("function_call") => {
            let name = item.string("name")?.unwrap_or_default();
            let arguments = item.string("arguments")?.unwrap_or_default();
            into.call(&name, &arguments, chat::id(item, "call_id"));
        }
        Some("function_call_output" | "custom_tool_call_output") => {
            let id = chat::id(item, "call_id");
            let output = text(item, "output", false, into)?;
            into.result(&output, id.as_deref());
        }
        Some("custom_tool_call") => {
            let name = item.string("name")?.unwrap_or_default();
            let input = quoted(&item.string("input")?.unwrap_or_default());
            into.call(&name, &input, chat::id(item, "call_id"));
        }
        Some("item_reference") => {
            let message = "mesh-node does not store items: send each one in full";
            return Err(ApiError::unsupported(&item.path("type"), message));
        }
        Some("reasoning") => {
            // A summary stands for the rest where a server keeps that to itself.
            for name in ["content", "summary"] {
                let parts = chat::list(item, name, "text type").unwrap_or_default();
                let texts = parts.iter().filter_map(|part| chat::id(part, "text"));
                let texts: Vec<String> = texts.collect();
                if !texts.is_empty() {
                    into.think(&texts.join("\n"));
                    break;
                }
            }
        }
        // Other tools run elsewhere.
        Some(_) => {}
    }
    Ok(())
}

fn text(
    item: &Fields<'_>,
    name: &str,
    is_last: bool,
    of: &mut Conversation,
) -> Result<String, ApiError> {
    let types = &["input_text", "output_text", "text"];
    match item.kind(name) {
        Some(Kind::Array) => chat::parts(item, name, types, is_last, &mut of.pictures),
        Some(_) | None => Ok(item.string(name)?.unwrap_or_default()),
    }
}

fn tools<'a>(fields: &Fields<'a>) -> Result<Tools<'a>, ApiError> {
    let mut tools = Tools::default();
    for tool in chat::list(fields, "tools", "description name parameters type")? {
        // Tools of other types run at OpenAI, or want an answer of another form than JSON.
        if tool.string("type")?.as_deref() == Some("function") {
            tools.read(&tool, "parameters")?;
        }
    }
    tools.several = fields.flag("parallel_tool_calls")?;
    if chat::allowed(fields, &mut tools)? {
        return Ok(tools);
    }
    tools.choice = match fields.kind("tool_choice") {
        Some(Kind::Object) => {
            let chosen = fields.within("tool_choice", "name")?;
            chosen.string("name")?.map_or(Choice::Auto, Choice::One)
        }
        Some(_) | None => chat::choice(fields)?,
    };
    Ok(tools)
}

/// The settings of a request that its answer repeats.
const ECHOED: &str = "instructions max_output_tokens metadata parallel_tool_calls reasoning \
    temperature text tool_choice tools top_p";
pub(super) const KNOWN: &str = "conversation input instructions max_output_tokens metadata model \
    parallel_tool_calls previous_response_id reasoning stream temperature text tool_choice tools \
    top_p";
const ITEM: &str = "arguments call_id content input name output role summary type";
