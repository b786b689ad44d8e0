//! Requests in the format of Ollama's API.

use super::fields::{Fields, Kind, is_empty};
use super::options::Variables;
use super::prompt::Conversation;
use super::sampling::{count, known};
use super::{Ask, Shape, chat, context, infill, options};
use crate::error::ApiError;
use messages::preset::Parameter;
use messages::{Constraint, Prompt, Role, Text};

pub(super) fn ask(shape: Shape, fields: &Fields<'_>) -> Result<Ask, ApiError> {
    let mut ask = Ask::new(shape, fields)?;
    ask.stream = fields.flag("stream")?.unwrap_or(true);
    ask.options.form = form(fields)?.unwrap_or(ask.options.form);
    let has = |name| {
        fields
            .raw(name)
            .is_some_and(|it| !is_empty(it) && !is_nothing(it.get()))
    };
    let suffix = infill::suffix(fields)?;
    if suffix.is_some() && (shape == Shape::OllamaChat || has("images") || has("system")) {
        let message = "`suffix` needs a plain `prompt`: leave out messages, `system` and `images`";
        return Err(ApiError::unsupported("suffix", message));
    }
    if has("images") && (shape == Shape::OllamaChat || fields.flag("raw")? == Some(true)) {
        let message = "`images` belongs in a message, or with a prompt that is not `raw`";
        return Err(ApiError::unsupported("images", message));
    }
    read_options(&mut ask, fields)?;
    // A request without a prompt only loads the model, if it is not in memory.
    let asked = if shape == Shape::OllamaChat {
        fields.raw("messages").is_some_and(|all| !is_empty(all))
    } else {
        fields.raw("prompt").is_some_and(|it| !is_nothing(it.get()))
            || has("images")
            || has("suffix")
    };
    if !asked {
        // Any prompt will do where no answer is wanted.
        ask.ask_for(Prompt::Raw(Text::from(" ")))?;
        ask.max_tokens = Some(0);
        ask.given.insert(Parameter::MaxTokens);
        ask.stream = false;
        return Ok(ask);
    }
    ask.truncates = fields.flag("truncate")?.unwrap_or(true);
    ask.parse_logprobs(fields)?;
    if shape == Shape::OllamaChat {
        ask.converse(fields, chat::messages(fields)?, chat::tools(fields)?)?;
        return Ok(ask);
    }
    let prompt = fields.string("prompt")?.unwrap_or_default();
    if suffix.is_some() || fields.flag("raw")? == Some(true) {
        ask.ask_for_each(vec![prompt], suffix.as_ref())?;
        return Ok(ask);
    }
    let mut conversation = Conversation::default();
    let mut earlier = context::unpack(fields)?;
    if let Some(system) = fields.string("system")?.filter(|system| !system.is_empty()) {
        conversation.add(Role::System, system);
        earlier.retain(|(role, _)| *role != Role::System);
    }
    for (role, text) in earlier {
        conversation.add(role, text);
    }
    let marks = conversation.pictures.list(fields, true)?;
    conversation.add(Role::User, marks + &prompt);
    ask.ask_about(conversation)?;
    Ok(ask)
}

/// Reads `options`, `keep_alive` and `think`.
fn read_options(ask: &mut Ask, fields: &Fields<'_>) -> Result<(), ApiError> {
    let mut variables = Variables::default();
    ask.parse_reasoning(fields, &mut variables);
    if let Some(options) = fields.object("options", OPTIONS)? {
        options::check(ask.shape, &options)?;
        ask.parse_sampling(&options)?;
        ask.parse_max_tokens(&options, "num_predict")?;
        ask.parse_stops(&options, "stop")?;
        ask.parse_reasoning(&options, &mut variables);
    }
    ask.keep_alive = keep_alive(fields)?;
    match fields.kind("think") {
        Some(Kind::Flag) => variables.think(fields.flag("think")? == Some(true)),
        Some(Kind::Number) => ask.limit_reasoning(count(fields, "think")),
        Some(_) | None => variables.set_effort(fields, "think"),
    }
    ask.set_template_variables(variables)
}

fn is_nothing(value: &str) -> bool {
    value == "\"\""
}

fn form(fields: &Fields<'_>) -> Result<Option<Constraint>, ApiError> {
    match (fields.kind("format"), fields.raw("format")) {
        (Some(Kind::Object), Some(schema)) if !is_empty(schema) => {
            options::json("format", schema).map(Some)
        }
        (Some(Kind::Text), Some(format)) if format.get() == "\"json\"" => {
            Ok(Some(options::any_object()))
        }
        (None, _) => Ok(None),
        (Some(_), Some(format)) if is_nothing(format.get()) || is_empty(format) => Ok(None),
        (Some(_), _) => {
            let message = "`format` must be \"json\" or a schema";
            Err(ApiError::value("format", message))
        }
    }
}

/// How many seconds a model stays in memory after the request: a number, or a text such as `5m`,
/// `1h30m` or `300ms`. Below zero it stays.
pub(super) fn keep_alive(fields: &Fields<'_>) -> Result<Option<u64>, ApiError> {
    let Some(raw) = fields.raw("keep_alive").filter(|raw| raw.get() != "null") else {
        return Ok(None);
    };
    let text = raw.get().trim_matches('"').trim();
    if text.starts_with('-') {
        return Ok(Some(u64::from(u32::MAX)));
    }
    let mut seconds = 0.0;
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.');
        let (number, more) = rest.split_at(end.unwrap_or(rest.len()));
        let end = more.find(|c: char| c.is_ascii_digit());
        let (unit, more) = more.split_at(end.unwrap_or(more.len()));
        let factor = match unit {
            "" | "s" => 1.0,
            "m" => 60.0,
            "h" => 3_600.0,
            "ms" => 0.001,
            _ => f64::NAN,
        };
        seconds += number.parse::<f64>().unwrap_or(f64::NAN) * factor;
        rest = more;
    }
    if seconds.is_finite() && !text.is_empty() {
        Ok(Some(seconds.ceil().min(f64::from(u32::MAX)) as u64))
    } else {
        Err(fields.wrong("keep_alive", "be a time, such as \"5m\" or 300"))
    }
}

pub(super) const KNOWN: &str = known!(
    "context format images keep_alive logprobs messages model options prompt raw stream suffix \
     system think tools top_logprobs truncate"
);
const OPTIONS: &str = known!(
    "frequency_penalty min_p num_predict presence_penalty repeat_penalty seed stop temperature \
     top_k top_p typical_p"
);

#[cfg(test)]
mod tests {
    use super::super::fields::Fields;
    use super::{KNOWN, keep_alive};

    #[test]
    fn a_time_is_read_as_ollama_writes_it() {
        for (text, expected) in [
            ("0", Some(0)),
            ("\"0\"", Some(0)),
            ("300", Some(300)),
            ("\"5m\"", Some(300)),
            ("\"1h30m\"", Some(5_400)),
            ("\"1.5s\"", Some(2)),
            ("\"300ms\"", Some(1)),
            ("-1", Some(u64::from(u32::MAX))),
            ("\"-1m\"", Some(u64::from(u32::MAX))),
            ("null", None),
        ] {
            let body = format!("{{\"keep_alive\":{text}}}");
            let fields = Fields::parse(&body, KNOWN).unwrap();
            assert_eq!(keep_alive(&fields).unwrap(), expected, "{text}");
        }
        for text in ["\"soon\"", "\"5 parsecs\"", "\"\"", "{}", "\"m\""] {
            let body = format!("{{\"keep_alive\":{text}}}");
            let fields = Fields::parse(&body, KNOWN).unwrap();
            assert!(keep_alive(&fields).is_err(), "{text}");
        }
    }
}
