//! A job as a request of OpenAI's API. Pure.

use crate::models::Kind;
use data_encoding::BASE64;
use dialogue::Dialogue;
use messages::tools::RESULT_OPEN;
use messages::{
    ChatMessage, Constraint, Controls, Infill, Job, Label, Media, Output, Passage, Prompt, Refusal,
    SourceFile, Text,
};
use serde_json::{Map, Value, json};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Request {
    pub(crate) path: &'static str,
    pub(crate) body: Value,
    /// The messages in turns of the user and the model, if they come in another order: some chat
    /// templates take no other.
    pub(crate) in_turns: Option<Value>,
    /// The messages with the tools in their texts, for a server that knows no tools for this model.
    pub(crate) in_words: Option<Value>,
}

impl Request {
    /// A request that has one form only.
    pub(crate) const fn plain(path: &'static str, body: Value) -> Self {
        Self {
            path,
            body,
            in_turns: None,
            in_words: None,
        }
    }

    /// The same without a limit of the answer, if it has one: what is left of the context is.
    pub(crate) fn without_limit(&self) -> Option<Self> {
        let mut asked = self.clone();
        asked.body.as_object_mut()?.remove("max_tokens")?;
        Some(asked)
    }

    /// The same with the messages in turns.
    pub(crate) fn in_turns(&self) -> Option<Self> {
        self.with_messages(self.in_turns.clone()?, &[])
    }

    /// The same with the tools in words, if it has any.
    pub(crate) fn in_words(&self) -> Option<Self> {
        let tools = ["tools", "tool_choice", "parallel_tool_calls"];
        self.with_messages(self.in_words.clone()?, &tools)
    }

    /// The same with these messages, and without these fields.
    fn with_messages(&self, messages: Value, without: &[&str]) -> Option<Self> {
        let mut body = self.body.clone();
        let fields = body.as_object_mut()?;
        fields.retain(|name, _| !without.contains(&&**name));
        fields.insert("messages".to_owned(), messages);
        Some(Self {
            path: self.path,
            body,
            in_turns: None,
            in_words: None,
        })
    }
}

/// The job with words in the places of its pictures, for a server that turns out to see none.
/// Nothing if it has no pictures, or its question has one.
pub(crate) fn without_pictures(job: &Job) -> Option<Job> {
    let (Prompt::Chat(messages), media) = (&job.prompt, &job.options.media) else {
        return None;
    };
    let last = &messages.last()?.content;
    let is_asked = media.is_in(last) && !last.0.starts_with(RESULT_OPEN.as_bytes());
    (media.kind().is_some() && !is_asked).then(|| {
        let mut job = job.clone();
        job.prompt = std::mem::take(&mut job.options.media).unseen_in(&job.prompt);
        job
    })
}

/// Whether a server may have refused a request for its pictures. llama.cpp's calls that a failure.
pub(crate) fn is_about_pictures(refusal: &Refusal) -> bool {
    let words = ["image", "mmproj", "multimodal"];
    matches!(refusal, Refusal::Unsupported(_))
        || matches!(refusal, Refusal::EngineFailed(why) if words.iter().any(|it| why.contains(it)))
}

/// Gives each message that has marks of pictures a list of parts instead of its text. A picture is
/// sent where its mark stands first, so that no text multiplies it.
fn show_pictures(messages: &mut Value, media: &Media) {
    let mut shown = std::collections::BTreeSet::new();
    let messages = messages.as_array_mut().into_iter().flatten();
    for content in messages.filter_map(|message| message.get_mut("content")) {
        let passages = media.passages(content.as_str().unwrap_or_default());
        if passages.iter().all(|it| matches!(it, Passage::Words(_))) {
            continue;
        }
        let parts = passages.into_iter().map(|passage| match passage {
            Passage::Words(text) => json!({ "type": "text", "text": text }),
            Passage::Picture(file) if shown.insert(file.digest()) => {
                let (kind, data) = (kind_of(file.bytes()), BASE64.encode(file.bytes()));
                let url = format!("data:image/{kind};base64,{data}");
                json!({ "type": "image_url", "image_url": { "url": url } })
            }
            Passage::Picture(_) => json!({ "type": "text", "text": "[a picture from above]" }),
        });
        *content = parts.collect();
    }
}

/// A picture's format, by its first bytes.
const fn kind_of(file: &[u8]) -> &'static str {
    match file {
        [0x89, ..] => "png",
        [b'G', ..] => "gif",
        [b'R', ..] => "webp",
        [b'B', ..] => "bmp",
        [0, ..] => "heic",
        _ => "jpeg",
    }
}

/// Writes a job for the model of this name there.
pub(crate) fn request(job: &Job, name: &str, kind: Kind) -> Result<Request, Refusal> {
    if !job.resume.is_empty() {
        return Err(unsupported(
            "the upstream server cannot continue another server's answer",
        ));
    }
    let (mut in_turns, mut in_words) = (None, None);
    let (path, mut body) = match (&job.options.output, &job.prompt) {
        (Output::Embedding, Prompt::Raw(text)) => {
            let body = json!({
                "model": name, "input": read(text), "encoding_format": "base64",
            });
            return Ok(Request::plain("/v1/embeddings", body));
        }
        (Output::Relevance, Prompt::Pair { query, document }) => {
            return rerank(name, query, document, kind);
        }
        (Output::Text, Prompt::Infill(infill)) if job.options.form == Constraint::Free => {
            infill_of(infill, kind)?
        }
        (Output::Text, Prompt::Raw(text)) if job.options.form == Constraint::Free => {
            ("/v1/completions", prompt_of(text))
        }
        (Output::Text, Prompt::Raw(_) | Prompt::Infill(_)) => {
            return Err(unsupported(
                "the upstream server supports an answer format only in chats",
            ));
        }
        (Output::Text, Prompt::Chat(messages)) => {
            let dialogue;
            (dialogue, in_turns, in_words) = forms_of(messages);
            let mut chat = chat(&dialogue, &job.options.form, kind)?;
            let forms = [
                chat.get_mut("messages"),
                in_turns.as_mut(),
                in_words.as_mut(),
            ];
            for messages in forms.into_iter().flatten() {
                show_pictures(messages, &job.options.media);
            }
            ("/v1/chat/completions", chat)
        }
        (_, _) => {
            return Err(unsupported(
                "the upstream server does not report single tokens",
            ));
        }
    };
    let mut set = |field: &str, value: Value| drop(body.insert(field.to_owned(), value));
    set("model", name.into());
    set("stream", true.into());
    let mut stream = json!({ "include_usage": true });
    match kind {
        // So they say at once how long the prompt is.
        Kind::LlamaCpp => set("timings_per_token", true.into()),
        Kind::Vllm => stream["continuous_usage_stats"] = true.into(),
        Kind::Ollama | Kind::LmStudio | Kind::Mesh | Kind::Other => {}
    }
    set("stream_options", stream);
    set_sampling(job, kind, &mut set);
    set_controls(&job.options.controls, kind, &mut set);
    Ok(Request {
        path,
        body: Value::Object(body),
        in_turns,
        in_words,
    })
}

fn rerank(name: &str, query: &Text, document: &Text, kind: Kind) -> Result<Request, Refusal> {
    if matches!(kind, Kind::Ollama | Kind::LmStudio) {
        return Err(unsupported("the upstream server does not rerank"));
    }
    let body = json!({ "model": name, "query": read(query), "documents": [read(document)] });
    Ok(Request::plain("/v1/rerank", body))
}

/// Other servers would ignore the code after the gap, and say nothing.
fn infill_of(infill: &Infill, kind: Kind) -> Result<(&'static str, Map<String, Value>), Refusal> {
    if kind == Kind::LlamaCpp {
        let file = |it: &SourceFile| json!({ "filename": read(&it.name), "text": read(&it.text) });
        let mut body = prompt_of(&infill.middle);
        body.insert("input_prefix".to_owned(), read(&infill.prefix).into());
        body.insert("input_suffix".to_owned(), read(&infill.suffix).into());
        body.insert(
            "input_extra".to_owned(),
            infill.files.iter().map(file).collect(),
        );
        return Ok(("/infill", body));
    }
    if kind != Kind::Ollama {
        return Err(unsupported(
            "the upstream server cannot complete code in the middle",
        ));
    }
    if !infill.files.is_empty() {
        return Err(unsupported(
            "the upstream server does not support extra input. Leave out `input_extra`",
        ));
    }
    let mut body = prompt_of(&Text::from(format!(
        "{}{}",
        read(&infill.prefix),
        read(&infill.middle)
    )));
    // Ollama takes a prompt without a suffix for a chat message.
    let suffix = if infill.suffix.is_empty() {
        "\n".into()
    } else {
        read(&infill.suffix)
    };
    body.insert("suffix".to_owned(), suffix.into());
    Ok(("/v1/completions", body))
}

/// A conversation, with its messages in turns and with its tools in words where that differs.
fn forms_of(messages: &[ChatMessage]) -> (Dialogue, Option<Value>, Option<Value>) {
    let written = |dialogue: &Dialogue| serde_json::to_value(&dialogue.messages).ok();
    let (plain, with_tools) = (Dialogue::plain(messages), Dialogue::with_tools(messages));
    let in_words = with_tools.as_ref().and_then(|_| written(&plain));
    let dialogue = with_tools.unwrap_or(plain);
    let mut turns = dialogue.clone();
    turns.begin_with_user();
    let in_turns = (turns != dialogue).then(|| written(&turns)).flatten();
    (dialogue, in_turns, in_words)
}

/// Sets how tokens are drawn: as at every other provider.
fn set_sampling(job: &Job, kind: Kind, set: &mut dyn FnMut(&str, Value)) {
    set("temperature", millionths(job.sampling.temperature_e6));
    set("top_p", millionths(job.sampling.top_p_e6));
    set("seed", (job.sampling.seed % SEEDS).into());
    if let Some(most) = job.max_tokens {
        // Who wants none has the model loaded, and some servers take no request for nothing.
        set("max_tokens", most.max(1).into());
    }
    let options = &job.options;
    for (field, value) in [
        ("frequency_penalty", options.frequency_penalty_e6),
        ("presence_penalty", options.presence_penalty_e6),
    ] {
        if value != 0 {
            set(field, (f64::from(value) / 1e6).into());
        }
    }
    if options.top_k > 0 {
        set("top_k", options.top_k.into());
    }
    if let Some(min) = options.min_p_e6 {
        set("min_p", millionths(min));
    }
    if ![0, 1_000_000].contains(&options.repeat_penalty_e6) {
        let field = match kind {
            Kind::Vllm => "repetition_penalty",
            Kind::Ollama | Kind::LmStudio | Kind::LlamaCpp | Kind::Mesh | Kind::Other => {
                "repeat_penalty"
            }
        };
        set(field, millionths(options.repeat_penalty_e6));
    }
    if !options.biases.is_empty() {
        let biases = options.biases.iter();
        let biases = biases.map(|(id, by)| (id.0.to_string(), (f64::from(*by) / 1e6).into()));
        set("logit_bias", Value::Object(biases.collect()));
    }
    if let Ok(variables @ Value::Object(_)) = serde_json::from_slice(&options.variables.0) {
        set("chat_template_kwargs", variables);
    }
}

/// Sets the controls for llama.cpp's server. Others may refuse a request that has them.
fn set_controls(controls: &Controls, kind: Kind, set: &mut dyn FnMut(&str, Value)) {
    if kind != Kind::LlamaCpp {
        return;
    }
    if let Some(tokens) = controls.reasoning_budget {
        set("thinking_budget_tokens", tokens.into());
    }
    let window = |tokens: u32| messages::limits::TOKENS_MAX.min(tokens as usize).into();
    if let Some(tokens) = controls.repeat_last_n {
        set("repeat_last_n", window(tokens));
    }
    if controls.xtc.is_on() {
        set("xtc_probability", millionths(controls.xtc.probability_e6));
        set("xtc_threshold", millionths(controls.xtc.threshold_e6));
    }
    if let Some(dry) = &controls.dry {
        set("dry_multiplier", millionths(dry.multiplier_e6));
        set("dry_base", millionths(dry.base_e6));
        set("dry_allowed_length", dry.allowed_length.into());
        set("dry_penalty_last_n", window(dry.last_n));
        // It refuses an empty list.
        if !dry.breakers.is_empty() {
            let breakers = dry.breakers.iter().map(|it| &**it);
            set("dry_sequence_breakers", breakers.collect());
        }
    }
}

fn prompt_of(text: &Text) -> Map<String, Value> {
    Map::from_iter([("prompt".to_owned(), read(text).into())])
}

/// The messages, the tools and the form of the answer.
fn chat(dialogue: &Dialogue, form: &Constraint, kind: Kind) -> Result<Map<String, Value>, Refusal> {
    let mut body = Map::new();
    let messages = serde_json::to_value(&dialogue.messages).unwrap_or_default();
    body.insert("messages".to_owned(), messages);
    match form {
        // The form of a call has no room for very many tools.
        Constraint::Free if !dialogue.tools.is_empty() => {
            body.insert("tools".to_owned(), json!(dialogue.tools));
        }
        Constraint::Free => {}
        Constraint::Json(schema) => {
            let schema: Value = serde_json::from_slice(&schema.0).unwrap_or_default();
            let schema = json!({ "name": "answer", "schema": schema });
            let form = json!({ "type": "json_schema", "json_schema": schema });
            body.insert("response_format".to_owned(), form);
        }
        Constraint::Grammar(_) => {
            return Err(unsupported("the upstream server does not support grammars"));
        }
        Constraint::Calls {
            tools,
            required,
            several,
        } => {
            let callable: Vec<Value> = serde_json::from_slice(&tools.0).unwrap_or_default();
            let is_callable = |tool: &&Value| {
                callable
                    .iter()
                    .any(|it| it["name"] == tool["function"]["name"])
            };
            let tools: Vec<&Value> = dialogue.tools.iter().filter(is_callable).collect();
            if !tools.is_empty() {
                let choice = match &tools[..] {
                    // Then the model writes the arguments alone. Other servers know no names here.
                    [only] if kind == Kind::Vllm => {
                        let name = &only["function"]["name"];
                        json!({ "type": "function", "function": { "name": name } })
                    }
                    _ => "required".into(),
                };
                body.insert("tools".to_owned(), json!(tools));
                if *required {
                    body.insert("tool_choice".to_owned(), choice);
                }
                if !several {
                    body.insert("parallel_tool_calls".to_owned(), false.into());
                }
            }
        }
    }
    Ok(body)
}

fn read(text: &Text) -> String {
    String::from_utf8_lossy(&text.0).into_owned()
}

fn millionths(number: u32) -> Value {
    (f64::from(number) / 1e6).into()
}

pub(crate) fn unsupported(why: &str) -> Refusal {
    Refusal::Unsupported(Label::truncated(why))
}

/// Every server takes numbers below this as a seed.
const SEEDS: u64 = 1 << 31;

#[cfg(test)]
mod tests {
    use super::*;
    use messages::tools::{TOOLS_CLOSE, TOOLS_OPEN};
    use messages::{JobId, List, NodeId, RequestId, Role, TokenId};

    fn job(messages: &[(Role, &str)]) -> Job {
        let messages = messages.iter().map(|(role, text)| ChatMessage {
            role: *role,
            content: (*text).into(),
        });
        let id = JobId {
            origin: NodeId([1; 32]),
            request: RequestId { boot: 1, n: 1 },
            attempt: 1,
        };
        Job {
            prompt: Prompt::Chat(List::truncated(messages)),
            ..kernel::scripted::job(id)
        }
    }

    fn body(job: &Job) -> Value {
        request(job, "m", Kind::Other).unwrap().body
    }

    #[test]
    fn a_picture_goes_out_once_in_its_place_and_an_earlier_one_can_be_left_out() {
        let picture = messages::Attachment::new(messages::MediaKind::Picture, "GIF".into());
        let shown = format!("{0}What?{0}", picture.mark());
        let with = |messages: &[(Role, &str)]| {
            let mut asked = job(messages);
            asked.options.media = Media::of([picture.clone()]);
            asked
        };
        let asked = with(&[(Role::User, &shown)]);
        let parts = json!([
            { "type": "image_url", "image_url": { "url": "data:image/gif;base64,R0lG" } },
            { "type": "text", "text": "What?" },
            { "type": "text", "text": "[a picture from above]" },
        ]);
        assert_eq!(body(&asked)["messages"][0]["content"], parts);
        assert_eq!(without_pictures(&asked), None);
        let later = without_pictures(&with(&[(Role::User, &shown), (Role::User, "So?")]));
        let words = format!("{0}What?{0}", messages::Attachment::UNSEEN);
        assert_eq!(body(&later.unwrap())["messages"][0]["content"], words);
        let failed = |why| {
            is_about_pictures(&Refusal::EngineFailed(
                messages::unserved::EngineError::new(why),
            ))
        };
        assert!(failed("image input is not supported") && !failed("out of memory"));
    }

    #[test]
    fn a_chat_goes_out_with_its_settings_and_nothing_else() {
        let mut asked = job(&[(Role::System, "Be brief."), (Role::User, "Hi")]);
        asked.max_tokens = Some(9);
        asked.sampling.seed = u64::MAX;
        assert_eq!(
            body(&asked),
            json!({
                "model": "m",
                "messages": [
                    { "role": "system", "content": "Be brief." },
                    { "role": "user", "content": "Hi" },
                ],
                "stream": true, "stream_options": { "include_usage": true },
                "temperature": 0.0, "top_p": 1.0, "seed": SEEDS - 1, "max_tokens": 9,
            })
        );
        asked.max_tokens = Some(0);
        assert_eq!(body(&asked)["max_tokens"], 1, "it only loads the model");
        asked.options.top_k = 40;
        asked.options.repeat_penalty_e6 = 1_100_000;
        asked.options.frequency_penalty_e6 = -500_000;
        asked.options.variables = r#"{"enable_thinking":false}"#.into();
        asked.options.biases = List::truncated([(TokenId(7), -100_000_000)]);
        let body = body(&asked);
        assert_eq!(
            (&body["top_k"], &body["repeat_penalty"]),
            (&json!(40), &json!(1.1))
        );
        assert_eq!(body["frequency_penalty"], json!(-0.5));
        assert_eq!(
            body["chat_template_kwargs"],
            json!({ "enable_thinking": false })
        );
        assert_eq!(body["logit_bias"], json!({ "7": -100.0 }));
    }

    #[test]
    fn controls_go_to_the_servers_that_know_them() {
        let mut asked = job(&[(Role::User, "Hi")]);
        let controls = &mut asked.options.controls;
        (controls.reasoning_budget, controls.xtc.probability_e6) = (Some(9), 500_000);
        controls.set_repeat_last_n(-1);
        let llama = request(&asked, "m", Kind::LlamaCpp).unwrap().body;
        let fields = ["thinking_budget_tokens", "xtc_probability", "repeat_last_n"];
        assert_eq!(json!(fields.map(|it| &llama[it])), json!([9, 0.5, 131_072]));
        assert!(fields.iter().all(|it| body(&asked).get(it).is_none()));
    }

    #[test]
    fn tools_calls_and_results_go_out_as_the_api_has_them() {
        let tool =
            |name| format!("{{\"type\":\"function\",\"function\":{{\"name\":\"{name}\"}}}}\n");
        let tools = format!("{TOOLS_OPEN}{}{}{TOOLS_CLOSE}", tool("sky"), tool("sea"));
        let call =
            "<tool_call>\n{\"name\": \"sky\", \"arguments\": {\"at\": \"home\"}}\n</tool_call>";
        let mut asked = job(&[
            (Role::System, &tools),
            (Role::User, "Weather?"),
            (Role::Assistant, call),
            (Role::User, "<tool_response>\nsun\n</tool_response>"),
        ]);
        asked.options.form = Constraint::Calls {
            tools: r#"[{"name":"sky","parameters":{}}]"#.into(),
            required: true,
            several: false,
        };
        let body = body(&asked);
        let names = body["tools"].as_array().unwrap().iter();
        let names: Vec<&Value> = names.map(|tool| &tool["function"]["name"]).collect();
        assert_eq!(names, ["sky"], "the client allows one of them");
        assert_eq!(body["tool_choice"], "required");
        assert_eq!(body["parallel_tool_calls"], false);
        let named = request(&asked, "m", Kind::Vllm).unwrap();
        let named = &named.body["tool_choice"];
        assert_eq!(
            named["function"]["name"], "sky",
            "it writes the arguments alone"
        );
        let messages = &body["messages"];
        let called = &messages[1]["tool_calls"][0];
        assert_eq!(called["function"]["arguments"], r#"{"at":"home"}"#);
        assert_eq!(messages[2]["role"], "tool");
        assert_eq!(messages[2]["tool_call_id"], called["id"]);
        assert_eq!(messages[2]["content"], "sun");
        let plain = request(&asked, "m", Kind::Other)
            .unwrap()
            .in_words()
            .unwrap();
        assert_eq!(plain.body["messages"][0]["content"], tools);
        assert_eq!(plain.body["messages"][2]["content"], call);
        assert!(plain.body.get("tools").is_none() && plain.body.get("tool_choice").is_none());
        asked.options.form = Constraint::Free;
        let all = request(&asked, "m", Kind::Other).unwrap().body["tools"].clone();
        assert_eq!(all.as_array().unwrap().len(), 2, "too many for a form");
    }

    #[test]
    fn forms_and_texts_have_their_own_routes_and_the_rest_is_refused() {
        let mut asked = job(&[(Role::User, "Hi")]);
        asked.options.form = Constraint::Json(r#"{"type":"object"}"#.into());
        let form = &body(&asked)["response_format"];
        assert_eq!(form["json_schema"]["schema"], json!({ "type": "object" }));
        asked.options.form = Constraint::Grammar("start: \"a\"".into());
        assert!(request(&asked, "m", Kind::Other).is_err());
        let mut raw = job(&[]);
        raw.prompt = Prompt::Raw("Once".into());
        let sent = request(&raw, "m", Kind::Vllm).unwrap();
        assert_eq!(
            (sent.path, &sent.body["prompt"]),
            ("/v1/completions", &json!("Once"))
        );
        assert_eq!(sent.body["stream_options"]["continuous_usage_stats"], true);
        raw.options.form = Constraint::Json("{}".into());
        assert!(
            request(&raw, "m", Kind::Other).is_err(),
            "its form would be lost"
        );
        raw.options.form = Constraint::Free;
        raw.options.output = Output::Embedding;
        let sent = request(&raw, "m", Kind::Other).unwrap();
        assert_eq!(
            (sent.path, &sent.body["input"]),
            ("/v1/embeddings", &json!("Once"))
        );
        raw.options.output = Output::Tokens;
        assert!(request(&raw, "m", Kind::Other).is_err());
        raw.options.output = Output::Text;
        raw.resume = List::truncated([TokenId(1)]);
        assert!(
            request(&raw, "m", Kind::Other).is_err(),
            "it knows no tokens"
        );
    }
}
