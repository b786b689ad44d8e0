//! The chat of `mesh-node run`. The node runs each turn as it does for the page, and stores none.

mod screen;

use super::console::login_link;
use super::run::{api_of, local_client};
use crate::cli::ChatOptions;
use crate::print;
use anyhow::{Context, Result, bail, ensure};
use reqwest::blocking::{Client, Response};
use screen::Screen;
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::path::Path;

const HELP: &str = "/clear  Start a new chat\n\
                    /think on, /think off  Let the model think first, or not\n\
                    /thoughts  Show what it thought last\n\
                    /share  Let any computer see the tool results so far\n\
                    /help   Show this list\n\
                    /bye    Quit. An empty line and Ctrl-D quit too";

pub(super) struct Chat {
    client: Client,
    /// The node's address, and what the paths of its chat begin with.
    origin: String,
    base: &'static str,
    key: Option<String>,
    /// Names this conversation to the node.
    secret: String,
    model: String,
    thinking: Option<bool>,
    tools: Option<Value>,
    messages: Vec<Value>,
    /// Whether the next answer records that the user has shared the results.
    shares_results: bool,
}

impl Chat {
    pub(super) fn new(home: &Path, model: String, options: ChatOptions) -> Result<Self> {
        let (origin, key) = api_of(home)?;
        let folder = options.folder.map(std::path::absolute).transpose()?;
        let mut chat = Self {
            // An answer may take as long as it moves, and the first word of a long one takes time.
            client: local_client().timeout(None).build()?,
            origin,
            base: "chat",
            key,
            secret: node::store::random_bytes()?
                .map(|it| format!("{it:02x}"))
                .concat(),
            model,
            thinking: options.think,
            tools: None,
            messages: Vec::new(),
            shares_results: false,
        };
        if !options.tools.is_empty() {
            let is_built_in = |it: &String| ["read_file", "write_file", "shell"].contains(&&**it);
            let has_folder = folder.is_some() || !options.tools.iter().any(is_built_in);
            ensure!(
                has_folder,
                "Choose the folder for these tools, for example with `--folder .`"
            );
            let is_of_server = |tool: &&String| {
                let server = tool.split_once('/').map(|it| it.0);
                options
                    .tools
                    .iter()
                    .any(|it| Some(&**it) == server && !is_built_in(it))
            };
            if let Some(tool) = options.tools_off.iter().find(|it| !is_of_server(it)) {
                bail!("`--tools-off {tool}`: write it as SERVER/TOOL, with a server of `--tools`");
            }
            let (names, off) = (options.tools, options.tools_off);
            let folder = folder.unwrap_or_default();
            chat.tools = Some(json!({ "names": names, "off": off, "folder": folder }));
            chat.log_in(home)?;
        }
        Ok(chat)
    }

    /// Only the node's own user may turn tools on, on the port of the page.
    fn log_in(&mut self, home: &Path) -> Result<()> {
        let link = login_link(home)?;
        let (origin, code) = link
            .split_once("/#")
            .context("Could not log in to mesh-node")?;
        (self.origin, self.base, self.key) = (origin.to_owned(), "api", None);
        let login: Value = serde_json::from_reader(self.post("login", &json!({ "link": code }))?)?;
        (self.base, self.key) = ("console/chat", login["key"].as_str().map(str::to_owned));
        Ok(())
    }

    fn post(&self, path: &str, body: &Value) -> Result<Response> {
        let request = (self
            .client
            .post(format!("{}/{}/{path}", self.origin, self.base)))
        .header("content-type", "application/json")
        .header("x-mesh-browser", &self.secret)
        .body(body.to_string());
        let request = match self.base {
            "chat" => request,
            _ => request.header("origin", &self.origin),
        };
        let request = self.key.iter().fold(request, |it, key| it.bearer_auth(key));
        let response = request.send().context("mesh-node is not responding")?;
        if !response.status().is_success() {
            let refusal: Value = serde_json::from_reader(response).unwrap_or_default();
            bail!(
                "{}",
                refusal["error"]["message"]
                    .as_str()
                    .unwrap_or("mesh-node reported an error")
            );
        }
        Ok(response)
    }

    /// Asks one question, or talks until the user ends it.
    pub(super) fn run(&mut self, question: Option<String>) -> Result<()> {
        match question {
            Some(text) if text.trim().is_empty() => return Ok(()),
            Some(text) => return self.ask(&text),
            None => {}
        }
        let model = &self.model;
        print::note(&format!(
            "Chatting with {model}. Enter /help for help, or an empty line to quit."
        ));
        loop {
            let line = prompt(">>> ")?;
            match line.trim() {
                "" | "/bye" | "/exit" => return Ok(()),
                "/clear" => {
                    self.messages.clear();
                    print::note("Started a new chat.");
                }
                "/share" => {
                    self.shares_results = true;
                    print::note("Any computer that answers may now see the tool results so far.");
                }
                "/think on" | "/think off" => self.thinking = Some(line.trim() == "/think on"),
                "/think" => print::note("Enter /think on, or /think off."),
                "/thoughts" => {
                    let last = self
                        .messages
                        .last()
                        .and_then(|it| it["notes"]["thought"].as_str());
                    print::piece(&format!(
                        "{}\n",
                        last.unwrap_or("The last answer has no thoughts.")
                    ));
                }
                "/help" | "/?" => HELP.lines().for_each(print::note),
                // A path or a sentence that begins with a slash is a message.
                word if is_command(word) => {
                    print::note(&format!(
                        "There is no command {word}. Enter /help for a list."
                    ));
                }
                text => {
                    // The conversation goes on after an error.
                    if let Err(error) = self.ask(text) {
                        print::error(&print::sentence(&error));
                    }
                }
            }
        }
    }

    /// Asks, writes the answer as it comes, and keeps it.
    fn ask(&mut self, question: &str) -> Result<()> {
        let body = json!({
            "messages": self.messages,
            "question": question,
            "settings": { "model": self.model, "thinking": self.thinking },
            "tools": self.tools,
            "share_results": self.shares_results,
        });
        let (mut screen, mut decided) = (Screen::default(), Value::Null);
        for line in BufReader::new(self.post("turns", &body)?).lines() {
            let line = line.ok().and_then(|it| serde_json::from_str(&it).ok());
            screen.update(line.context("Could not read the answer from mesh-node")?);
            let approval = screen.view["approval"].clone();
            if approval.is_object() && approval["step"] != decided {
                screen.end_line();
                decided = approval["step"].clone();
                let path = format!(
                    "turns/{}/approval",
                    screen.view["turn"].as_str().unwrap_or_default()
                );
                self.post(
                    &path,
                    &json!({ "step": decided, "decision": decide(&approval)? }),
                )?;
            }
        }
        screen.end_line();
        let mut answer = screen.view["answer"].take();
        let notes = answer["notes"].clone();
        if answer["content"] != "" || notes["rounds"].is_array() {
            let before = self
                .messages
                .last()
                .and_then(|it| it["notes"]["left_out"].as_u64());
            if notes["left_out"].as_u64() > Some(before.unwrap_or(0)) {
                print::note("The chat is long, so the model does not see its beginning any more.");
            }
            if let Some(percent) = share_read(&notes) {
                print::note(&format!(
                    "The text is long, so the model read {percent} % of it."
                ));
            }
            (answer["role"], self.shares_results) = ("assistant".into(), false);
            self.messages
                .extend([json!({ "role": "user", "content": question }), answer]);
        }
        Self::ending(&notes, &screen)
    }

    /// The error to show for an answer that is not whole.
    fn ending(notes: &Value, screen: &Screen) -> Result<()> {
        match notes["ending"].as_str().unwrap_or_default() {
            "complete" | "cut" => Ok(()),
            "failed"
                if notes["tool_tokens"].as_u64() > notes["context"].as_u64().map(|it| it / 2) =>
            {
                let lists = screen.view["listed"].as_object().into_iter().flatten();
                let names = lists.flat_map(|(server, all)| {
                    let all = all
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(Value::as_str);
                    all.map(move |it| screen::visible(&format!("{server}/{it}")))
                });
                let (why, names) = (notes["error"].as_str(), Vec::from_iter(names).join(","));
                bail!(
                    "{} `--tools-off` takes any of these: {names}",
                    why.unwrap_or_default()
                )
            }
            "failed" if screen.view["error"]["results_withheld"] == true => {
                let why = notes["error"].as_str().unwrap_or_default();
                bail!("{why} Enter /share to allow all.")
            }
            "failed" => bail!("{}", notes["error"].as_str().unwrap_or_default()),
            "limit" => bail!("The model has made too many tool calls, so it was stopped."),
            "unapproved" => bail!("The call was not approved within an hour."),
            _ => bail!("The answer was interrupted."),
        }
    }
}

/// The percentage of the long texts that an answer's passages cover.
fn share_read(notes: &Value) -> Option<u64> {
    let passages = notes["passages"].as_array()?;
    let texts = passages.iter().filter_map(|it| it["text"].as_str());
    let read = texts.map(|it| it.len() as u64).sum::<u64>();
    let documents = passages.chunk_by(|a, b| a["document"] == b["document"]);
    let all = documents.filter_map(|it| it[0]["document_bytes"].as_u64());
    (100 * read)
        .checked_div(all.sum())
        .map(|it| it.clamp(1, 100))
}

/// A line from the user. It is empty at the end of the input.
fn prompt(text: &str) -> io::Result<String> {
    let _ = write!(io::stderr(), "{text}");
    let mut line = String::new();
    if io::stdin().lock().read_line(&mut line)? == 0 {
        print::note("");
    }
    Ok(line)
}

/// Shows a call, and asks whether it may run.
fn decide(approval: &Value) -> Result<&'static str> {
    let text = |name| screen::visible(approval[name].as_str().unwrap_or_default());
    let (tool, place, by) = (text("tool"), text("place"), text("by"));
    print::note(&format!("The model wants to run {tool} in {place}:"));
    for (name, value) in approval["arguments"].as_object().into_iter().flatten() {
        print::note(&screen::visible(&format!("  {name}: {value}")));
    }
    print::note(&format!(
        "This call comes from {by}, which will see its result."
    ));
    if approval["is_own"] == false {
        print::note("Always covers only calls that your own computers write.");
    }
    if !io::stdin().is_terminal() {
        print::note("Declined: approving a call needs an interactive terminal.");
        return Ok("no");
    }
    let typed = print::ask("Run it? [o]nce, [a]lways for this command, or [N]o:")?;
    Ok(match &*typed.trim().to_lowercase() {
        "o" | "once" | "y" | "yes" => "once",
        "a" | "always" => "always",
        _ => "no",
    })
}

fn is_command(line: &str) -> bool {
    let word = line.strip_prefix('/');
    word.is_some_and(|word| !word.is_empty() && word.chars().all(char::is_alphabetic))
}
