//! One request to the model: its prompt, and its answer as it arrives.

use super::{Opened, Turn, Turns, blocking, search};
use axum::http::HeaderMap;
use data_encoding::BASE64;
use driver_api::server::{ApiError, Lines, Principal};
use messages::{Mono, NodeId};
use platform::Locked;
use serde_json::{Value, json};
use std::sync::Arc;
use transcript::{Budget, Call, Entry, Plan, Round, Transcript, estimate};
use turns::Report;

/// For a model that is not listed yet. Its refusal corrects this.
const USUAL_CONTEXT: u32 = 32_768;
/// Of one request's answer, whose draft is written each second: more than any context holds.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// In a shorter prompt the template's own text would distort the scale.
const MEASURED_TOKENS_MIN: usize = 1_000;
/// The bounds of that scale.
const SCALES: (u32, u32) = (50, 1_600);

pub(super) fn budget(turn: &Turn, opened: &Opened) -> Budget {
    let tools = turn
        .toolbox
        .locked()
        .as_ref()
        .map(|it| json!(it.definitions()).to_string());
    let notes = &turn.view.borrow().answer.notes;
    Budget {
        context: notes.context,
        scale: notes.scale,
        // A first try with a longer context than the provider has may have left nothing out.
        left_out: notes.left_out.max(opened.left_out),
        fixed: estimate(&opened.system) + tools.map_or(0, |it| it.len() / 3),
    }
}

fn so_far(turn: &Turn) -> Entry {
    let answer = turn.view.borrow().answer.clone();
    Entry {
        is_answer: true,
        content: answer.content,
        by: answer.by,
        notes: answer.notes,
    }
}

/// The context of a model. That of `auto` is the longest one.
fn context_of(turn: &Turn, model: &str) -> u32 {
    let models = turn.gate.front.models();
    let named = models
        .iter()
        .find(|it| messages::model_name::is_spelling_of(model, &it.name));
    let longest = || {
        models
            .iter()
            .filter(|it| it.lineage.writes())
            .max_by_key(|it| it.context)
    };
    named
        .or_else(longest)
        .map_or(USUAL_CONTEXT, |it| it.context)
}

pub(super) async fn ask(of @ (turns, turn): (&Arc<Turns>, &Arc<Turn>)) -> Result<Report, ApiError> {
    let opened = turn.opened()?;
    let listed = context_of(turn, &turn.request.settings.model);
    let is_first = turn.writers.locked().providers.is_empty();
    turn.show(|view| {
        // A refusal has told the real context.
        if view.error.take().is_none() && is_first {
            view.answer.notes.context = listed;
        }
    });
    let plan = blocking(of, |_, turn| {
        let opened = turn.opened()?;
        Ok(Transcript::new(&opened.history).plan(&so_far(turn), budget(turn, opened)))
    })
    .await?;
    search::find(of, plan).await?;
    turn.show(|view| {
        (view.answer.notes.left_out, view.status) = (plan.left_out, "Finding a computer…".into());
    });
    let (request, estimated) = blocking(of, move |turns, turn| request(turns, turn, plan)).await?;
    let who = turn.principal(turns, opened);
    let on_wait = |why: &str| turn.set_status(why.split(" Try again").next().unwrap_or(why));
    let mut reader = Reader {
        turns,
        turn,
        opened,
        who: &who,
        estimated,
        calls: Vec::new(),
        bytes: 0,
        thinks_since: None,
        is_reading: false,
        is_cut: false,
    };
    let (error, exceeded) = match turn.gate.front.chat_for(&who, &request, &on_wait).await {
        Ok(lines) => match reader.read(lines).await {
            Ok(report) => return Ok(report),
            Err(error) => (error, None),
        },
        Err(error) => (error.object()["error"].take(), error.exceeded()),
    };
    Ok(on_error(turn, error, exceeded, estimated))
}

fn too_long() -> Value {
    let message = "Your message is too long for this model. Shorten it, or attach it as a file.";
    json!({ "code": "context_length_exceeded", "message": message })
}

fn on_error(turn: &Turn, error: Value, exceeded: Option<(u32, u32)>, estimated: usize) -> Report {
    let is_too_long =
        error["code"] == "context_length_exceeded" || error["code"] == "payload_too_large";
    turn.show(|view| {
        view.error = Some(if is_too_long { too_long() } else { error });
        let notes = &mut view.answer.notes;
        if let Some((context, _)) = exceeded.filter(|it| it.0 < notes.context) {
            notes.context = context;
        } else if is_too_long {
            let measured = exceeded.map_or(0, |(_, tokens)| scale_of(tokens, estimated));
            let before = if notes.scale == 0 { 100 } else { notes.scale };
            notes.scale = (measured.max(before).saturating_mul(5) / 4).min(SCALES.1);
        }
        if is_too_long {
            notes.passages.clear();
        }
    });
    if is_too_long {
        Report::TooLong
    } else {
        Report::Failed
    }
}

fn scale_of(tokens: u32, estimated: usize) -> u32 {
    let scale = u64::from(tokens) * 100 / estimated.max(1) as u64;
    u32::try_from(scale)
        .unwrap_or(u32::MAX)
        .clamp(SCALES.0, SCALES.1)
}

/// The body of the request, and its estimated tokens.
fn request(turns: &Turns, turn: &Turn, plan: Plan) -> Result<(Value, usize), ApiError> {
    let (opened, request) = (turn.opened()?, &turn.request);
    let picture = |key: &str| {
        request.pictures.get(key).cloned().or_else(|| {
            let bytes = turns
                .kept
                .as_ref()?
                .picture(turn.chat?, chat_store::hex_id(key)?)
                .ok()?;
            Some(format!(
                "data:application/octet-stream;base64,{}",
                BASE64.encode(&bytes)
            ))
        })
    };
    let (mut messages, tokens) =
        Transcript::new(&opened.history).messages(plan, &so_far(turn), picture);
    if !opened.system.is_empty() {
        messages.insert(0, json!({ "role": "system", "content": opened.system }));
    }
    let mut body = json!({
        "model": &*request.settings.model,
        "temperature": request.settings.temperature,
        "max_tokens": request.max_tokens,
        "seed": request.seed,
        "stream": true,
        "stream_options": { "include_usage": true },
    });
    body["messages"] = messages.into();
    match request.settings.thinking {
        Some(true) => body["enable_thinking"] = true.into(),
        Some(false) => body["reasoning_effort"] = "none".into(),
        None => {}
    }
    let tools = turn.toolbox.locked().as_ref().map(|it| it.definitions());
    if let Some(tools) = tools.filter(|it| !it.is_empty()) {
        body["tools"] = tools.into();
    }
    Ok((body, tokens + budget(turn, opened).fixed))
}

pub(super) fn nodes_in<'a>(
    headers: &'a HeaderMap,
    name: &str,
) -> impl Iterator<Item = NodeId> + use<'a> {
    let text = headers.get(name).and_then(|it| it.to_str().ok());
    text.unwrap_or_default()
        .split(", ")
        .filter_map(|it| it.parse().ok())
}

struct Reader<'a> {
    turns: &'a Turns,
    turn: &'a Turn,
    opened: &'a Opened,
    who: &'a Principal,
    estimated: usize,
    calls: Vec<Call>,
    bytes: usize,
    thinks_since: Option<Mono>,
    /// Whether the status shows the progress in the prompt.
    is_reading: bool,
    is_cut: bool,
}

impl Reader<'_> {
    /// An error is an error object of the API.
    async fn read(&mut self, mut lines: Lines) -> Result<Report, Value> {
        for (role, header) in [
            ("served", "x-mesh-served-by"),
            ("helped", "x-mesh-helped-by"),
        ] {
            nodes_in(&lines.headers, header).for_each(|node| self.on_node(role, node));
        }
        while let Some(line) = lines.next().await {
            let line = String::from_utf8_lossy(line.trim_ascii());
            let named = line.strip_prefix(": ").and_then(|it| it.split_once(" by "));
            if let Some(status) = line.strip_prefix(": status ") {
                self.is_reading = true;
                self.turn.set_status(status);
            } else if let Some((role, Ok(node))) = named.map(|(role, id)| (role, id.parse())) {
                self.on_node(role, node);
            } else if line == "data: [DONE]" {
                return self.finish();
            } else if let Some(Ok(chunk)) = line.strip_prefix("data: ").map(serde_json::from_str) {
                self.on_chunk(chunk)?;
            }
            if self.bytes > ANSWER_BYTES_MAX {
                return Ok(Report::Cut);
            }
        }
        Err(super::restarting().object()["error"].take())
    }

    fn on_node(&self, role: &str, node: NodeId) {
        let (turn, mut status) = (self.turn, None);
        {
            let mut writers = turn.writers.locked();
            let before = writers.providers.last().copied().filter(|it| *it != node);
            if writers.model.is_empty() {
                writers.model = turn.request.settings.model.to_string();
            }
            match role {
                "helped" if writers.helpers.contains(&node) => {}
                "helped" => writers.helpers.push(node),
                "served" => {
                    writers.providers.push(node);
                    writers.providers.dedup();
                    status = Some(match before {
                        Some(it) => format!(
                            "{} took over from {}.",
                            turn.name_of(node),
                            turn.name_of(it)
                        ),
                        None => format!("{} is answering…", turn.name_of(node)),
                    });
                }
                _ => drop(writers.witnesses.insert(node)),
            }
        }
        turn.is_own(self.turns, self.opened, self.who.tenant);
        self.show_writers(status);
    }

    fn show_writers(&self, status: Option<String>) {
        let by = self.turn.by();
        self.turn.show(|view| {
            view.answer.by = by;
            view.status = status.unwrap_or_else(|| std::mem::take(&mut view.status));
        });
    }

    fn on_chunk(&mut self, mut chunk: Value) -> Result<(), Value> {
        if let Some(error) = chunk.get_mut("error") {
            return Err(error.take());
        }
        let (turn, choice) = (self.turn, &chunk["choices"][0]);
        // That of `auto` has a name only now.
        if let Some(model) = chunk["model"]
            .as_str()
            .filter(|it| *it != turn.writers.locked().model)
        {
            model.clone_into(&mut turn.writers.locked().model);
            let context = context_of(turn, model);
            turn.show(|view| view.answer.notes.context = context);
            self.show_writers(None);
        }
        self.is_cut |= choice["finish_reason"] == "length";
        let count = |name| {
            chunk["usage"][name]
                .as_u64()
                .and_then(|it| u32::try_from(it).ok())
        };
        if let Some((prompt, answer)) = count("prompt_tokens").zip(count("completion_tokens")) {
            turn.show(|view| {
                view.answer.notes.tokens = prompt.saturating_add(answer);
                if self.estimated >= MEASURED_TOKENS_MIN {
                    view.answer.notes.scale = scale_of(prompt, self.estimated);
                }
            });
        }
        let text = |name| choice["delta"][name].as_str().unwrap_or_default();
        self.on_text(text("reasoning_content"), text("content"));
        for part in choice["delta"]["tool_calls"]
            .as_array()
            .into_iter()
            .flatten()
        {
            self.on_call(part);
        }
        Ok(())
    }

    fn on_text(&mut self, thought: &str, text: &str) {
        if thought.is_empty() && text.is_empty() {
            return;
        }
        self.bytes += thought.len() + text.len();
        let (turn, now) = (self.turn, self.turn.gate.port.now().mono);
        let provider = turn.writers.locked().providers.last().copied();
        if let Some(node) = provider.filter(|_| std::mem::take(&mut self.is_reading)) {
            turn.set_status(&format!("{} is answering…", turn.name_of(node)));
        }
        turn.view.send_modify(|view| {
            if std::mem::replace(&mut view.is_thinking, text.is_empty()) != text.is_empty() {
                view.version += 1;
            }
            if !thought.is_empty() {
                view.answer.notes.thought.push_str(thought);
                view.answer.notes.thought_ms =
                    now.since(*self.thinks_since.get_or_insert(now)).as_millis();
            }
            view.answer.content.push_str(text);
        });
    }

    fn on_call(&mut self, part: &Value) {
        if let Some(name) = part["function"]["name"]
            .as_str()
            .filter(|it| !it.is_empty())
        {
            self.calls.push(Call {
                name: name.to_owned(),
                ..Call::default()
            });
            self.bytes += 1_024 + name.len();
            self.turn.show(|view| {
                (view.is_thinking, view.status) = (false, "Writing a tool call…".into())
            });
        }
        let more = part["function"]["arguments"].as_str().unwrap_or_default();
        self.bytes += more.len();
        self.calls
            .last_mut()
            .into_iter()
            .for_each(|it| it.arguments.push_str(more));
    }

    fn finish(&mut self) -> Result<Report, Value> {
        let is_silent = self.bytes == 0 && so_far(self.turn).content.is_empty();
        if self.is_cut {
            return if self.bytes == 0 {
                Err(too_long())
            } else {
                Ok(Report::Cut)
            };
        }
        if is_silent && self.turn.view.borrow().answer.notes.rounds.is_empty() {
            return Err(json!({ "code": "no_answer", "message": "The model gave no answer." }));
        }
        let calls = u32::try_from(self.calls.len()).unwrap_or(u32::MAX);
        let is_own = self.turn.is_own(self.turns, self.opened, self.who.tenant);
        self.turn.writers.locked().is_own = is_own;
        self.turn.show(|view| {
            let (answer, take) = (&mut view.answer, std::mem::take);
            view.is_thinking = false;
            if calls > 0 {
                let round = Round {
                    thought: take(&mut answer.notes.thought),
                    thought_ms: std::mem::take(&mut answer.notes.thought_ms),
                    text: take(&mut answer.content),
                    calls: std::mem::take(&mut self.calls),
                };
                answer.notes.rounds.push(round);
            }
        });
        Ok(Report::Answered { calls, is_own })
    }
}
