//! Chat templates: llama.cpp's chat code renders them, in a process of its own.
//!
//! A chat template is a program by the model's author, and llama.cpp bounds neither its time nor
//! its memory. So templates run in a process beside the engine, the worker. A worker that takes too
//! much is killed, and the next question starts another: that costs one request. The engine's own
//! process cannot start programs once it is confined, so a third process, the keeper, stands
//! between the two. There are two such chains: one renders prompts in parallel to the computations,
//! the other answers short questions that the engine waits for.

use super::calls::{Call, Calls, Form};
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

/// The connection to the chat code.
#[derive(Debug)]
pub(super) struct Chat(Pipes);

/// A question to the chat code.
#[derive(Debug, Serialize)]
pub(super) struct Question<'a> {
    template: &'a str,
    /// The tokens that begin and end a text.
    begin: &'a str,
    end: &'a str,
    /// Seconds since 1970.
    time: u64,
    /// If it has no messages, only the template is read.
    #[serde(flatten)]
    dialogue: &'a Dialogue,
    /// The model's answer, in which calls are to be found.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<&'a str>,
    /// Whether the model has ended that answer.
    is_whole: bool,
}

/// The answer to a question: the part that it asks for, or an error.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    /// Whether the worker was killed.
    takes_too_much: bool,
    error: Option<String>,
    prompt: String,
    /// Whether the template left the text of a message out.
    lacks_text: bool,
    thoughts: Option<Thoughts>,
    /// The format in which the model calls tools; nothing if it was not trained to.
    form: Option<Form>,
    reads_thoughts: bool,
    calls: Vec<Call>,
}

/// Why a question has no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChatError {
    /// The worker was killed.
    #[error("it takes too much time or memory")]
    TooMuch,
    /// The message of the template or of llama.cpp, which may contain what a user wrote.
    #[error("{0}")]
    Failed(String),
}

/// A way to ask.
pub(super) type Ask<'a> = &'a dyn Fn(&Question<'_>) -> Result<Answer, ChatError>;

impl Chat {
    pub(super) fn start(is_unconfined: bool) -> Result<Self, String> {
        Ok(Self(start(KEEPER, is_unconfined)?.1))
    }

    /// The chat code in a thread, for tests.
    #[cfg(test)]
    pub(super) fn within() -> Self {
        let (ours, theirs) = Pipes::pair().unwrap();
        std::thread::spawn(move || answer_all(&theirs));
        Self(ours)
    }

    /// Asks, and waits for the answer.
    pub(super) fn ask(&self, question: &Question<'_>) -> Result<Answer, ChatError> {
        let time = match question.dialogue.tools.is_empty() {
            true => TIME_MAX,
            false => TIME_MAX_WITH_TOOLS,
        };
        let failed = |error: serde_json::Error| ChatError::Failed(error.to_string());
        // The time limit of the answer in milliseconds is before the question.
        let mut text = time.to_le_bytes().to_vec();
        serde_json::to_writer(&mut text, question).map_err(failed)?;
        let answer = exchange(&self.0, &text).unwrap_or_else(|why| {
            // No question can be answered any more: the node restarts the engine.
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

/// The chat template of a model.
#[derive(Debug)]
pub(super) struct Template {
    pub(super) source: String,
    /// The names of the tokens that begin and end a text.
    edges: (String, String),
    /// The marks around the model's thoughts.
    pub(super) thoughts: Option<Thoughts>,
    /// The format in which the model calls tools; nothing if it was not trained to.
    pub(super) calls: Option<Form>,
    /// Whether it has a place of its own for the thoughts before a message.
    pub(super) reads_thoughts: bool,
    /// Whether the model has no template: it continues a transcript.
    pub(super) is_transcript: bool,
}

/// The marks around a model's thoughts.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Thoughts {
    pub(super) open: String,
    pub(super) close: String,
    /// Other texts that end thoughts and belong to the answer itself: the first mark of a call.
    pub(super) others: Vec<String>,
}

impl Template {
    /// Reads a template; without one, the model continues a plain transcript.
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
            // The last line contains the error; the lines before it describe what llama.cpp was
            // doing.
            let why = error.to_string();
            let why = why.lines().last().unwrap_or_default();
            format!("the chat template cannot be read: {why}")
        })?;
        template.reads_thoughts = read.reads_thoughts;
        (template.thoughts, template.calls) = (read.thoughts, read.form);
        Ok(template)
    }

    /// The prompt of a conversation, which ends where the assistant's message begins, and whether
    /// the text of a message is missing in it.
    pub(super) fn render(
        &self,
        dialogue: &Dialogue,
        time: Wall,
        ask: Ask<'_>,
    ) -> Result<(String, bool), ChatError> {
        let answer = ask(&self.about(dialogue, time))?;
        Ok((answer.prompt, answer.lacks_text))
    }

    /// The calls in an answer, which is the model's own text with the names of its special tokens.
    /// `is_whole`: the model has ended it.
    pub(super) fn calls_in(
        &self,
        answer: &str,
        is_whole: bool,
        calls: &Calls,
        chat: &Chat,
    ) -> Vec<Call> {
        // llama.cpp parses each tool that it is given, which takes a while for many.
        let name = |tool: &Value| tool["function"]["name"].as_str().map(str::to_owned);
        let is_named = |tool: &&Value| name(tool).is_some_and(|name| answer.contains(&name));
        let tools: Vec<Value> = calls.tools.iter().filter(is_named).cloned().collect();
        let dialogue = Dialogue {
            messages: vec![Message::new("user", "Hello.")],
            tools,
            ..Dialogue::default()
        };
        let called = chat.ask(&Question {
            answer: Some(answer),
            is_whole,
            ..self.about(&dialogue, Wall(0))
        });
        called.map(|called| called.calls).unwrap_or_default()
    }

    fn about<'a>(&'a self, dialogue: &'a Dialogue, time: Wall) -> Question<'a> {
        Question {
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

/// The error for the client. llama.cpp's own message could reveal what a user wrote; the sentence
/// that the template raises comes from the model.
pub(super) fn complaint(error: &ChatError) -> String {
    match error {
        ChatError::TooMuch => format!("the model's chat template failed: {error}"),
        ChatError::Failed(why) => match why.rsplit_once(RAISED) {
            Some((_, why)) => format!("the model's chat template says: {}", why.trim_end()),
            None => "the model's chat template failed".to_owned(),
        },
    }
}

/// Whether this argument names one of the chat's processes.
pub(super) fn is_part(argument: &str) -> bool {
    [KEEPER, WORKER].contains(&argument)
}

/// Runs one of the chat's processes.
pub(super) fn run(part: &str, pipes: Pipes) -> Result<(), String> {
    match part {
        KEEPER => keep(&pipes),
        _ => work(pipes),
    }
}

/// Answers the engine's questions through a worker, until the engine closes the connection.
fn keep(pipes: &Pipes) -> Result<(), String> {
    sandbox::follow_parent()?;
    let mut worker = None;
    while let Some(question) = receive(pipes, BYTES_MAX)? {
        let answer = by_worker(&mut worker, &question).unwrap_or_else(|why| {
            sandbox::log(&format!("a chat template failed: {why}"));
            // The worker's question ends with it.
            worker = None;
            let answer = serde_json::json!({ "takes_too_much": true });
            answer.to_string().into_bytes()
        });
        send(pipes, &answer)?;
    }
    Ok(())
}

/// Asks a worker, and starts one if there is none.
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
            // Its end wakes the thread.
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
        // This fails only if the process has ended.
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
    // If the parent goes away, a template that never ends must not stay.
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

/// Answers until the connection is closed.
#[cfg(test)]
fn answer_all(pipes: &Pipes) -> Result<(), String> {
    while let Some(question) = receive(pipes, BYTES_MAX)? {
        send(pipes, &native::chat(question.get(4..).unwrap_or_default()))?;
    }
    Ok(())
}

/// Whether this process was started for an engine without a sandbox.
fn is_unconfined() -> bool {
    std::env::args().any(|argument| argument == UNCONFINED)
}

/// Starts this program as one of the chat's processes. Returns the other end of its pipes too.
fn start(part: &str, is_unconfined: bool) -> Result<(Child, Pipes), String> {
    let (ours, theirs) = Pipes::pair().map_err(|error| error.to_string())?;
    let program = match cfg!(target_os = "linux") {
        // This path works even if the file was replaced since.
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

/// The text before the sentence of a template's own exception.
const RAISED: &str = "Jinja Exception: ";
/// The template for a model that has none.
const TRANSCRIPT: &str = "{% for message in messages %}{{ message.role }}: \
    {{ message.content }}\n{% endfor %}assistant:";
/// The process that stands between the engine and the worker.
const KEEPER: &str = "chat-keeper";
/// The process that runs templates.
const WORKER: &str = "chat-worker";
/// The argument of both, before their name, where the user has turned the sandbox off.
const UNCONFINED: &str = "unconfined";
/// The longest prompt is 960 KiB. JSON takes six bytes for some characters, and marks enclose
/// names.
const BYTES_MAX: usize = 16 * 1024 * 1024;
/// Milliseconds: a hundred times what the longest chat takes, for a machine under load.
const TIME_MAX: u32 = 5_000;
/// Some templates look at all messages for each call in them. A chat that takes longer than this is
/// rendered without tools of its own, and the client waits for both attempts.
const TIME_MAX_WITH_TOOLS: u32 = 2_000;
/// The longest chat takes a tenth of this.
const MEMORY_MAX: u64 = 1024 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn template(source: Option<&str>, chat: &Chat) -> Result<Template, String> {
        Template::new(source, ("<s>".to_owned(), "</s>".to_owned()), chat)
    }

    /// The prompt of these messages, with these variables.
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
    fn a_template_is_rendered_as_the_models_own_tools_do() {
        let trims = "{{ bos_token }}{% for m in messages %}\n  {% if m.role == 'user' %}\n\
            [{{ m.content.strip() }}]{% endif %}\n{% endfor %}{{ eos_token }}";
        // The time is that of the job.
        let time = "{{ strftime_now('%A, %d %B %Y %H:%M') }}|{{ strftime_now(\"%F\") }}|\
            {{ date_string }}|{{ strftime_now is defined }}";
        // Marks for training have no effect.
        let training = "a\n{%- generation -%}\n {{ messages[0].content }} {% endgeneration %}b";
        // Instructions go to the user where a template takes none.
        let no_system = "{% for m in messages %}{% if m.role == 'system' %}\
            {{ raise_exception('no system') }}{% endif %}[{{ m.role }}:{{ m.content }}]\
            {% endfor %}";
        // As K2 Horizon: what the model thought may be nothing, but must be said.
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
    fn a_template_that_refuses_or_fails_is_an_error_without_user_text() {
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
    fn a_template_is_told_what_the_request_sets() {
        let source = "{{ enable_thinking }}|{{ reasoning_effort }}|{{ other is defined }}\
            {% if reasoning_effort is defined and reasoning_effort not in ['low', 'high'] %}\
            {{ raise_exception('no such effort') }}{% endif %}\
            {% if other == 'bad' %}{{ raise_exception('bad') }}{% endif %}";
        let render = |variables| render(source, &[("user", "hi")], variables);
        assert_eq!(render(json!({})).unwrap(), "True||False");
        let low = json!({ "enable_thinking": false, "reasoning_effort": "low", "other": 1 });
        assert_eq!(render(low).unwrap(), "False|low|True");
        // An unknown effort counts as none: many clients always send one.
        let medium = json!({ "enable_thinking": false, "reasoning_effort": "medium" });
        assert_eq!(render(medium).unwrap(), "False||False");
        let bad = render(json!({ "other": "bad" })).unwrap_err();
        assert!(bad.ends_with("says: bad"), "{bad}");
    }

    #[test]
    fn it_is_known_what_stands_around_thoughts() {
        let source = "{% for m in messages %}<|{{ m.role }}|>{% if m.role == 'assistant' %}<think>\
                      {{ m.reasoning_content or '' }}</think>{% endif %}{{ m.content }}<|end|>\
                      {% endfor %}{% if add_generation_prompt %}<|assistant|><think>{% endif %}";
        let thoughts = |source| template(source, &Chat::within()).unwrap().thoughts;
        let thinks = thoughts(Some(source)).unwrap();
        assert_eq!((&*thinks.open, &*thinks.close), ("<think>", "</think>"));
        assert_eq!(thoughts(None), None);
    }
}
