//! Renders chat templates with llama.cpp's chat code, in a separate process.
//!
//! A chat template is a program written by the model's author, and llama.cpp limits neither its
//! time nor its memory. Templates therefore run in a separate worker process. A worker that exceeds
//! its limits is killed, which fails one request, and the next query starts a new one. The
//! sandboxed engine cannot spawn processes, so an intermediate keeper process does that. There are
//! two such chains: one renders prompts concurrently with inference, and the other handles short
//! queries that block the engine.

use super::calls::{Call, CallFormat, Calls};
use super::{native, sandbox};
use dialogue::{Dialogue, Message};
use messages::Wall;
use models::ENGINE_MARKER;
use models::ipc::pipes::Pipes;
use models::ipc::protocol::{Setup, receive};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::mpsc::{channel, sync_channel};
use std::time::Duration;

/// A connection to the template process.
#[derive(Debug)]
pub(super) struct Chat(Pipes);

#[derive(Debug, Serialize)]
pub(super) struct ChatQuery<'a> {
    template: &'a str,
    /// The BOS and EOS tokens.
    begin: &'a str,
    end: &'a str,
    /// Unix time in seconds.
    time: u64,
    /// With no messages, the template is only parsed.
    #[serde(flatten)]
    dialogue: &'a Dialogue,
    /// The model output to search for tool calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<&'a str>,
    /// Whether the model finished that output.
    is_whole: bool,
}

/// The reply to a query: the requested fields, or an error.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    /// Whether the worker was killed.
    takes_too_much: bool,
    error: Option<String>,
    prompt: String,
    /// Whether the template dropped a message's text.
    lacks_text: bool,
    thoughts: Option<Thoughts>,
    /// The model's native tool call format, if it has one.
    form: Option<CallFormat>,
    reads_thoughts: bool,
    calls: Vec<Call>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ChatError {
    /// The worker exceeded its time or memory limit and was killed.
    #[error("it takes too much time or memory")]
    TooMuch,
    /// An error from the template or llama.cpp. It may contain user text.
    #[error("{0}")]
    Failed(String),
}

pub(super) type Ask<'a> = &'a dyn Fn(&ChatQuery<'_>) -> Result<Answer, ChatError>;

impl Chat {
    pub(super) fn start(is_unconfined: bool) -> Result<Self, String> {
        Ok(Self(start(KEEPER, is_unconfined)?.1))
    }

    /// Runs the chat code in a thread, for tests.
    #[cfg(test)]
    pub(super) fn within() -> Self {
        let (ours, theirs) = Pipes::pair().unwrap();
        std::thread::spawn(move || answer_all(&theirs));
        Self(ours)
    }

    pub(super) fn ask(&self, question: &ChatQuery<'_>) -> Result<Answer, ChatError> {
        let time = match question.dialogue.tools.is_empty() {
            true => TIME_MAX,
            false => TIME_MAX_WITH_TOOLS,
        };
        let failed = |error: serde_json::Error| ChatError::Failed(error.to_string());
        // The query is prefixed with its timeout in milliseconds.
        let mut text = time.to_le_bytes().to_vec();
        serde_json::to_writer(&mut text, question).map_err(failed)?;
        let answer = exchange(&self.0, &text).unwrap_or_else(|why| {
            // No further query can succeed. Exit so that the node restarts the engine.
            sandbox::log(&format!("the process for chat templates is gone: {why}"));
            sandbox::end()
        });
        let answer: Answer = serde_json::from_slice(&answer).map_err(failed)?;
        match answer.error {
            _ if answer.takes_too_much => Err(ChatError::TooMuch),
            Some(error) => Err(ChatError::Failed(error)),
            None => Ok(answer),
        }
    }
}

#[derive(Debug)]
pub(super) struct Template {
    pub(super) source: String,
    /// The names of the BOS and EOS tokens.
    edges: (String, String),
    /// The markers around the model's reasoning.
    pub(super) thoughts: Option<Thoughts>,
    /// The model's native tool call format, if it has one.
    pub(super) calls: Option<CallFormat>,
    /// Whether the template has a separate field for a message's reasoning.
    pub(super) reads_thoughts: bool,
    /// Whether the model has no template and continues a plain transcript instead.
    pub(super) is_transcript: bool,
}

/// The markers around a model's reasoning.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Thoughts {
    pub(super) open: String,
    pub(super) close: String,
    /// Other markers that end reasoning but belong to the response, such as a call's opening
    /// marker.
    pub(super) others: Vec<String>,
}

impl Template {
    /// Parses a template, falling back to a plain transcript if there is none.
    pub(super) fn new(
        source: Option<&str>,
        edges: (String, String),
        chat: &Chat,
    ) -> Result<Self, String> {
        let source = source.filter(|source| !source.trim().is_empty());
        let mut template = Self {
            reads_thoughts: false,
            is_transcript: source.is_none(),
            source: source.unwrap_or(TRANSCRIPT).to_owned(),
            edges,
            thoughts: None,
            calls: None,
        };
        let read = chat.ask(&template.about(&Dialogue::default(), Wall(0)));
        let read = read.map_err(|error| {
            // The last line holds the error. Earlier lines are llama.cpp's context.
            let why = error.to_string();
            let why = why.lines().last().unwrap_or_default();
            format!("the chat template cannot be read: {why}")
        })?;
        template.reads_thoughts = read.reads_thoughts;
        (template.thoughts, template.calls) = (read.thoughts, read.form);
        Ok(template)
    }

    /// Renders the prompt up to the start of the assistant's message. Also returns whether a
    /// message's text was dropped.
    pub(super) fn render(
        &self,
        dialogue: &Dialogue,
        time: Wall,
        ask: Ask<'_>,
    ) -> Result<(String, bool), ChatError> {
        let answer = ask(&self.about(dialogue, time))?;
        Ok((answer.prompt, answer.lacks_text))
    }

    /// Parses tool calls from raw model output, which includes special token names. `is_whole` is
    /// true if the model finished it.
    pub(super) fn calls_in(
        &self,
        answer: &str,
        is_whole: bool,
        calls: &Calls,
        chat: &Chat,
    ) -> Vec<Call> {
        // Pass only the tools mentioned, because llama.cpp is slow to parse many.
        let name = |tool: &Value| tool["function"]["name"].as_str().map(str::to_owned);
        let is_named = |tool: &&Value| name(tool).is_some_and(|name| answer.contains(&name));
        let tools: Vec<Value> = calls.tools.iter().filter(is_named).cloned().collect();
        let dialogue = Dialogue {
            messages: vec![Message::new("user", "Hello.")],
            tools,
            ..Dialogue::default()
        };
        let called = chat.ask(&ChatQuery {
            answer: Some(answer),
            is_whole,
            ..self.about(&dialogue, Wall(0))
        });
        called.map(|called| called.calls).unwrap_or_default()
    }

    fn about<'a>(&'a self, dialogue: &'a Dialogue, time: Wall) -> ChatQuery<'a> {
        ChatQuery {
            template: &self.source,
            begin: &self.edges.0,
            end: &self.edges.1,
            time: time.0 / 1_000_000,
            dialogue,
            answer: None,
            is_whole: false,
        }
    }
}

/// The error shown to the client. llama.cpp's own message could leak user text, so only messages
/// raised by the model's template are included.
pub(super) fn complaint(error: &ChatError) -> String {
    match error {
        ChatError::TooMuch => format!("the model's chat template failed: {error}"),
        ChatError::Failed(why) => match why.rsplit_once(RAISED) {
            Some((_, why)) => format!("the model's chat template says: {}", why.trim_end()),
            None => "the model's chat template failed".to_owned(),
        },
    }
}

/// Whether this argument selects the keeper or worker process.
pub(super) fn is_part(argument: &str) -> bool {
    [KEEPER, WORKER].contains(&argument)
}

/// Runs the keeper or worker process.
pub(super) fn run(part: &str, pipes: Pipes) -> Result<(), String> {
    match part {
        KEEPER => keep(&pipes),
        _ => work(pipes),
    }
}

/// Forwards the engine's queries to a worker until the engine disconnects.
fn keep(pipes: &Pipes) -> Result<(), String> {
    sandbox::follow_parent()?;
    let mut worker = None;
    while let Some(question) = receive(pipes, BYTES_MAX)? {
        let answer = by_worker(&mut worker, &question).unwrap_or_else(|why| {
            sandbox::log(&format!("a chat template failed: {why}"));
            // Dropping the worker kills it and aborts its query.
            worker = None;
            let answer = serde_json::json!({ "takes_too_much": true });
            answer.to_string().into_bytes()
        });
        send(pipes, &answer)?;
    }
    Ok(())
}

/// Sends a query to the worker, starting one if needed.
fn by_worker(worker: &mut Option<Worker>, question: &[u8]) -> Result<Vec<u8>, String> {
    let worker = match worker {
        Some(worker) => worker,
        None => {
            let (process, pipes) = start(WORKER, is_unconfined())?;
            worker.insert(Worker { process, pipes })
        }
    };
    let time = question.first_chunk().copied().map(u32::from_le_bytes);
    let limit = Duration::from_millis(time.unwrap_or(0).max(1).into());
    let Worker { process, pipes } = worker;
    let (sender, answer) = channel();
    std::thread::scope(|scope| {
        scope.spawn(|| sender.send(exchange(pipes, question)));
        answer.recv_timeout(limit).unwrap_or_else(|_| {
            // Killing the process unblocks the thread.
            let _ = process.kill();
            Err("it takes too much time".to_owned())
        })
    })
}

/// A worker process. Dropping it kills the process.
#[derive(Debug)]
struct Worker {
    process: Child,
    pipes: Pipes,
}

impl Drop for Worker {
    fn drop(&mut self) {
        // This fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn work(pipes: Pipes) -> Result<(), String> {
    sandbox::follow_parent()?;
    sandbox::enter(&Setup {
        is_unconfined: is_unconfined(),
        ..Setup::default()
    });
    sandbox::limit_memory(MEMORY_MAX)?;
    let Pipes { input, output } = pipes;
    let (sender, questions) = sync_channel(1);
    // Exit when the parent does, even if a template is stuck in a loop.
    super::thread("questions", move || {
        while let Ok(Some(question)) = receive(&input, BYTES_MAX)
            && sender.send(question).is_ok()
        {}
        sandbox::end();
    })?;
    for question in questions {
        send(
            &output,
            &native::chat(question.get(4..).unwrap_or_default()),
        )?;
    }
    Ok(())
}

/// Handles queries until the connection closes.
#[cfg(test)]
fn answer_all(pipes: &Pipes) -> Result<(), String> {
    while let Some(question) = receive(pipes, BYTES_MAX)? {
        send(pipes, &native::chat(question.get(4..).unwrap_or_default()))?;
    }
    Ok(())
}

/// Whether this process was started for an unsandboxed engine.
fn is_unconfined() -> bool {
    std::env::args().any(|argument| argument == UNCONFINED)
}

/// Spawns this executable as the keeper or worker. Returns it with our end of its pipes.
fn start(part: &str, is_unconfined: bool) -> Result<(Child, Pipes), String> {
    let (ours, theirs) = Pipes::pair().map_err(|error| error.to_string())?;
    let program = match cfg!(target_os = "linux") {
        // This path works even if the binary has been replaced.
        true => PathBuf::from("/proc/self/exe"),
        false => std::env::current_exe().map_err(|error| error.to_string())?,
    };
    let arguments = [
        Some(ENGINE_MARKER),
        is_unconfined.then_some(UNCONFINED),
        Some(part),
    ];
    let child = theirs
        .give(Command::new(program).args(arguments.into_iter().flatten()))
        .spawn()
        .map_err(|error| format!("could not start the process for chat templates: {error}"))?;
    Ok((child, ours))
}

fn exchange(pipes: &Pipes, question: &[u8]) -> Result<Vec<u8>, String> {
    send(pipes, question)?;
    receive(pipes, BYTES_MAX)?.ok_or_else(|| "its process has ended".to_owned())
}

fn send(mut output: impl Write, text: &[u8]) -> Result<(), String> {
    let length = u32::try_from(text.len()).ok();
    let length = length.filter(|_| text.len() <= BYTES_MAX);
    let length = length.ok_or("a chat is too long")?;
    let frame = [&length.to_le_bytes(), text].concat();
    output.write_all(&frame).map_err(|error| error.to_string())
}

/// The prefix of an exception raised by a template.
const RAISED: &str = "Jinja Exception: ";
/// Fallback template for models without one.
const TRANSCRIPT: &str = "{% for message in messages %}{{ message.role }}: \
    {{ message.content }}\n{% endfor %}assistant:";
/// The intermediate process between the engine and the worker.
const KEEPER: &str = "chat-keeper";
/// The process that runs templates.
const WORKER: &str = "chat-worker";
/// Passed before the process name if the user has disabled the sandbox.
const UNCONFINED: &str = "unconfined";
/// The longest prompt is 960 KiB, plus six-byte JSON escapes and markers around names.
const BYTES_MAX: usize = 16 * 1024 * 1024;
/// Timeout in milliseconds: 100 times what the longest chat takes, to allow for load.
const TIME_MAX: u32 = 5_000;
/// Some templates scan all messages for every tool call. A chat that exceeds this is rendered again
/// without native tools, and the client waits for both attempts.
const TIME_MAX_WITH_TOOLS: u32 = 2_000;
/// Ten times what the longest chat needs.
const MEMORY_MAX: u64 = 1024 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn template(source: Option<&str>, chat: &Chat) -> Result<Template, String> {
        Template::new(source, ("<s>".to_owned(), "</s>".to_owned()), chat)
    }

    /// Renders `messages` with the given template variables.
    fn render(
        source: &str,
        messages: &[(&'static str, &str)],
        variables: Value,
    ) -> Result<String, String> {
        let message = |(role, text): &(&'static str, &str)| Message::new(role, text);
        let dialogue = Dialogue {
            messages: messages.iter().map(message).collect(),
            variables: serde_json::from_value(variables).unwrap(),
            ..Dialogue::default()
        };
        let chat = Chat::within();
        let time = Wall(1_709_210_096_000_000);
        let prompt = template(Some(source), &chat)?.render(&dialogue, time, &|it| chat.ask(it));
        let prompt = prompt.map_err(|error| complaint(&error));
        prompt.map(|(prompt, _)| prompt)
    }

    #[test]
    fn rendering_matches_reference_behaviour() {
        let trims = "{{ bos_token }}{% for m in messages %}\n  {% if m.role == 'user' %}\n\
            [{{ m.content.strip() }}]{% endif %}\n{% endfor %}{{ eos_token }}";
        // The time comes from the job.
        let time = "{{ strftime_now('%A, %d %B %Y %H:%M') }}|{{ strftime_now(\"%F\") }}|\
            {{ date_string }}|{{ strftime_now is defined }}";
        // Training markers have no effect.
        let training = "a\n{%- generation -%}\n {{ messages[0].content }} {% endgeneration %}b";
        // System messages become user messages if the template rejects them.
        let no_system = "{% for m in messages %}{% if m.role == 'system' %}\
            {{ raise_exception('no system') }}{% endif %}[{{ m.role }}:{{ m.content }}]\
            {% endfor %}";
        // As in K2 Horizon, the reasoning may be empty but must be defined.
        let thinks = "{% for m in messages %}{% if m.role == 'assistant' and \
            m.reasoning_content is not defined %}{{ raise_exception('no thoughts') }}{% endif %}\
            [{{ m.content }}]{% endfor %}";
        let [system, user, assistant] = ["system", "user", "assistant"];
        for (source, turns, expected) in [
            (trims, &[(user, "  hello ")][..], "<s>[hello]</s>"),
            ("", &[(user, "hi")], "user: hi\nassistant:"),
            (
                time,
                &[(user, "")],
                "Thursday, 29 February 2024 12:34|2024-02-29|29 Feb 2024|True",
            ),
            (training, &[(user, "x")], "ax b"),
            (
                thinks,
                &[(user, "a"), (assistant, "b"), (user, "c")],
                "[a][b][c]",
            ),
            (
                no_system,
                &[
                    (system, "be brief"),
                    (system, "be kind"),
                    (user, "hi"),
                    (assistant, "yes"),
                    (system, "now end"),
                ],
                "[user:be brief\nbe kind\nhi][assistant:yes][user:now end]",
            ),
            (
                no_system,
                &[(user, "hi"), (system, "be brief"), (user, "you")],
                "[user:hi\nbe brief\nyou]",
            ),
        ] {
            assert_eq!(render(source, turns, json!({})).unwrap(), expected);
        }
    }

    #[test]
    fn template_errors_do_not_leak_user_text() {
        let user = [("user", "secret")];
        let fault = |source| render(source, &user, json!({})).unwrap_err();
        let raised = fault("{{ raise_exception('roles must alternate') }}");
        assert!(raised.ends_with(" template says: roles must alternate"));
        let failed = fault("{{ messages[0].content.absent() }}");
        assert_eq!(failed, "the model's chat template failed");
        let unread = fault("{% if %}");
        assert!(unread.contains("cannot be read: "), "{unread}");
        assert!(!unread.contains("std::exception"), "{unread}");
    }

    #[test]
    fn passes_request_variables_to_template() {
        let source = "{{ enable_thinking }}|{{ reasoning_effort }}|{{ other is defined }}\
            {% if reasoning_effort is defined and reasoning_effort not in ['low', 'high'] %}\
            {{ raise_exception('no such effort') }}{% endif %}\
            {% if other == 'bad' %}{{ raise_exception('bad') }}{% endif %}";
        let render = |variables| render(source, &[("user", "hi")], variables);
        assert_eq!(render(json!({})).unwrap(), "True||False");
        let low = json!({ "enable_thinking": false, "reasoning_effort": "low", "other": 1 });
        assert_eq!(render(low).unwrap(), "False|low|True");
        // An unknown effort is ignored, since many clients always send one.
        let medium = json!({ "enable_thinking": false, "reasoning_effort": "medium" });
        assert_eq!(render(medium).unwrap(), "False||False");
        let bad = render(json!({ "other": "bad" })).unwrap_err();
        assert!(bad.ends_with("says: bad"), "{bad}");
    }

    #[test]
    fn detects_reasoning_markers() {
        let source = "{% for m in messages %}<|{{ m.role }}|>{% if m.role == 'assistant' %}<think>\
                      {{ m.reasoning_content or '' }}</think>{% endif %}{{ m.content }}<|end|>\
                      {% endfor %}{% if add_generation_prompt %}<|assistant|><think>{% endif %}";
        let thoughts = |source| template(source, &Chat::within()).unwrap().thoughts;
        let thinks = thoughts(Some(source)).unwrap();
        assert_eq!((&*thinks.open, &*thinks.close), ("<think>", "</think>"));
        assert_eq!(thoughts(None), None);
    }
}
