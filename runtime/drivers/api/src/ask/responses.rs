//! Requests in the format of OpenAI's newer API.

use super::fields::{Fields, Kind};
use super::options::Variables;
use super::prompt::Conversation;
use super::sampling::known;
use super::tools::{Tools, custom_arguments, qualified_name};
use super::{Ask, Shape, chat};
use crate::error::ApiError;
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
    if fields.kind("prompt") == Some(Kind::Object) {
        let message = "mesh-node does not store prompts: send the text as `instructions`";
        return Err(ApiError::unsupported("prompt", message));
    }
    ask.truncates = chat::id(fields, "truncation").as_deref() == Some("auto");
    let mut tools = Tools::default();
    tools.read_flat(fields)?;
    tools.several = fields.flag("parallel_tool_calls")?;
    chat::read_choice(fields, "tool_choice", &mut tools)?;
    ask.parse_format_object(&fields.within("text", "format")?, "format")?;
    let mut conversation = Conversation::default();
    if let Some(instructions) = fields.string("instructions")? {
        conversation.add(Role::System, instructions);
    }
    match fields.kind("input") {
        Some(Kind::Array) => {
            let items = chat::list(fields, "input", ITEM)?;
            for (at, item) in items.iter().enumerate() {
                read(item, at + 1 == items.len(), &mut conversation, &mut tools)?;
            }
        }
        Some(_) | None => {
            let text = fields.string("input")?;
            conversation.add(Role::User, text.unwrap_or_default());
        }
    }
    ask.converse(fields, conversation, tools)?;
    ask.parse_max_tokens(fields, "max_output_tokens")?;
    ask.parse_logprobs(fields)?;
    let mut variables = Variables::default();
    ask.parse_reasoning(fields, &mut variables);
    ask.set_template_variables(variables)?;
    for name in ECHOED.split(' ') {
        if let Ok(Some(value)) = fields.typed(name, "") {
            ask.echo.insert(name.to_owned(), value);
        }
    }
    Ok(ask)
}

fn read<'a>(
    item: &Fields<'a>,
    is_last: bool,
    into: &mut Conversation,
    tools: &mut Tools<'a>,
) -> Result<(), ApiError> {
    match item.string("type")?.as_deref() {
        Some("message") | None => {
            let role = chat::role(item)?;
            let text = text(item, "content", is_last, into)?;
            into.add(role, text);
        }
        Some(kind @ ("function_call" | "custom_tool_call")) => {
            let arguments = match kind {
                "function_call" => item.string("arguments")?.unwrap_or_default(),
                _ => custom_arguments(item)?,
            };
            let name = qualified_name(item)?.unwrap_or_default();
            into.call(&name, &arguments, chat::id(item, "call_id"));
        }
        Some("function_call_output" | "custom_tool_call_output") => {
            let (id, tool) = (
                chat::id(item, "call_id"),
                qualified_name(item).ok().flatten(),
            );
            let output = text(item, "output", false, into)?;
            into.result(output, id.as_deref(), tool.as_deref());
        }
        Some("additional_tools" | "tool_search_output") => tools.read_flat(item)?,
        Some("item_reference") => {
            let message = "mesh-node does not store items: send each one in full";
            return Err(ApiError::unsupported(&item.path("type"), message));
        }
        Some("reasoning") => {
            // A summary stands for the rest where a server keeps that to itself.
            for name in ["content", "summary"] {
                let parts = chat::list(&item.peek(), name, "text").unwrap_or_default();
                let texts = parts.iter().filter_map(|part| chat::id(part, "text"));
                let texts: Vec<String> = texts.collect();
                if !texts.is_empty() {
                    item.raw(name);
                    into.think(&texts.join("\n"));
                    break;
                }
            }
        }
        // Other tools run elsewhere.
        Some(other) => item.ignore_type(other),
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

/// The settings of a request that its answer repeats.
const ECHOED: &str = "instructions max_output_tokens metadata parallel_tool_calls reasoning \
    temperature text tool_choice tools top_p";
pub(super) const KNOWN: &str = known!(
    "conversation include input instructions max_output_tokens metadata model parallel_tool_calls \
     previous_response_id prompt reasoning service_tier stream temperature text tool_choice tools \
     top_logprobs top_p truncation"
);
const ITEM: &str = "arguments call_id content input name namespace output role summary tools type";
