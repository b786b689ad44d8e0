//! `mesh-node run`: gets a model, serves it, and opens a chat in the terminal.

use super::chat::Chat;
use super::client;
use super::pull::{Form, pull, unknown};
use super::session::Session;
use super::status::snapshot_of;
use crate::cli::ChatOptions;
use crate::error_code::Usage;
use crate::file::{self, File};
use crate::library::endpoint;
use crate::print;
use anyhow::{Result, anyhow, bail, ensure};
use hub::HubName;
use messages::model_name::{is_spelling_of, with_id};
use messages::observer::ModelState;
use messages::router::Auto;
use node::operations::{ReadTogether, is_split_by_flag};
use reqwest::blocking::ClientBuilder;
use std::io::{self, IsTerminal, Read};
use std::path::Path;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::Duration;

pub(super) fn run(
    home: &Path,
    named: &str,
    (words, options): (&[String], ChatOptions),
    as_json: bool,
) -> Result<ExitCode> {
    ensure!(
        !as_json,
        Usage("`run` opens a chat and cannot print JSON. Use the API instead.")
    );
    let question = question(words)?;
    let session = Session::open(home)?;
    let is_running = client(home).running()?.is_some();
    // Somebody in the network may serve it already.
    let is_served = is_running && serves(home, named)?;
    let own = if is_served {
        client(home).check_unambiguous(named)?;
        None
    } else {
        obtain(&session, home, named)?
    };
    session.start_node()?;
    let name = match own {
        Some(reference) => load(home, &reference)?,
        None if is_served => named.to_owned(),
        None => of_member(home, named)?,
    };
    Chat::new(home, name, options)?.run(question)?;
    Ok(ExitCode::SUCCESS)
}

/// The words of the command, with the text that is piped in. Nothing at a terminal without words.
fn question(words: &[String]) -> Result<Option<String>> {
    let mut text = words.join(" ");
    if io::stdin().is_terminal() {
        return Ok((!text.is_empty()).then_some(text));
    }
    let mut piped = Vec::new();
    io::stdin().take(PROMPT_MAX).read_to_end(&mut piped)?;
    let piped = String::from_utf8_lossy(&piped);
    if !text.is_empty() && piped.len() > DOCUMENT_BYTES_MIN {
        let inner = piped.replace("</document>", "</ document>");
        return Ok(Some(format!(
            "{text}\n\n<document name=\"input\">\n{inner}\n</document>"
        )));
    }
    if !text.is_empty() && !piped.trim().is_empty() {
        text.push_str("\n\n");
    }
    text.push_str(&piped);
    Ok(Some(text))
}

/// Whether clients can ask for this model now.
fn serves(home: &Path, named: &str) -> Result<bool> {
    let (_, snapshot) = snapshot_of(home)?;
    let mut models = snapshot.models();
    Ok(models.any(|model| is_auto(named) || is_spelling_of(named, &model.name)))
}

fn is_auto(named: &str) -> bool {
    is_spelling_of(named, Auto::NAME)
}

/// The reference of a model on this disk, which is downloaded if the hub may have it; nothing for a
/// name that only a member can know.
fn obtain(session: &Session<'_>, home: &Path, named: &str) -> Result<Option<String>> {
    if let Some(found) = client(home).reference_for_node(named)? {
        return Ok(Some(found));
    }
    if HubName::parse(named, &endpoint()).is_some() {
        // Members may have it, whom only a running node reaches.
        session.start_node()?;
        return Ok(Some(pull(home, named, Form::Text)?.path));
    }
    let is_file = named.contains(['/', '\\']) || named.to_ascii_lowercase().ends_with(".gguf");
    match node::locate(named, home) {
        Err(why) if is_file => bail!("{why}"),
        Ok(_) | Err(_) => Ok(None),
    }
}

/// A model that a member serves, once the node has met that member.
fn of_member(home: &Path, named: &str) -> Result<String> {
    for _ in 0..MEMBER_LOOKS {
        if serves(home, named)? {
            return Ok(named.to_owned());
        }
        sleep(LOOK);
    }
    let none = "No model is available. Run `mesh-node open` to get one.";
    ensure!(!is_auto(named), none);
    Err(unknown(named, Form::Text))
}

/// Has the running node serve a model, and waits until it does. Returns the model's name.
fn load(home: &Path, reference: &str) -> Result<String> {
    // The file is read here, so that its errors are told at once.
    let model = node::resolve(reference, home).map_err(|why| anyhow!(why))?;
    let room = client(home)
        .get(ReadTogether { survey: false })
        .map_or(u64::MAX, |it| it.room);
    if model.needs_split(room) && !is_split_by_flag(&client(home), &model.name)? {
        super::together::offer(home, (&model.name, reference), model.bytes())?;
    }
    if !client(home).set_loaded(reference, true)? {
        print::note(node::operations::UNSAVED);
    }
    // Another file may have the same name.
    let exact = with_id(&model.name, model.id());
    let (mut shown, mut looks) = (String::new(), 0_u32);
    loop {
        looks += 1;
        if looks == PATIENCE_LOOKS {
            print::note(
                "The model will load when the answers in progress finish, within a minute.",
            );
        }
        let (_, snapshot) = snapshot_of(home)?;
        let files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
        let fact = files.filter(|file| *file.name == *model.name).last();
        // A download is listed before it is loaded.
        let is_underway = fact.is_some_and(|fact| fact.state == ModelState::Loading);
        let mut awake = snapshot.models().filter(|it| !it.compute.is_asleep());
        let listed = awake.find(|it| it.model == model.id());
        if let Some(listed) = listed.filter(|it| it.compute.is_loaded() || !is_underway) {
            let twin = format!("{}@", model.name);
            let has_twin = snapshot.models().any(|it| it.name.starts_with(&twin));
            return Ok(if has_twin {
                exact
            } else {
                listed.name.to_string()
            });
        }
        if let Some(fact) = fact {
            if fact.state == ModelState::Failed {
                // The next start does not try it again.
                let _ = client(home).set_loaded(&exact, false);
                bail!("{}: {}", model.name, &*fact.text);
            }
            let line = format!("{}: {}", model.name, &*fact.text);
            if line != shown && fact.state == ModelState::Loading {
                print::note(&line);
                shown = line;
            }
        }
        sleep(LOOK);
    }
}

/// The address of the running node's API, and the key in its settings.
pub(super) fn api_of(home: &Path) -> Result<(String, Option<String>)> {
    let (about, _) = snapshot_of(home)?;
    // The node may have been started with a flag that names the key.
    let (file, flags) = (File::read(home)?.0, crate::flags::of_running(home));
    let config = file::config(home, &file, &crate::flags::read(&flags))
        .or_else(|_| file::config(home, &file, &crate::cli::Serve::default()))?;
    Ok((format!("http://{}", reachable(&about.api)), config.api_key))
}

/// A client of this computer's node. It needs no certificates, which a minimal system may lack.
pub(super) fn local_client() -> ClientBuilder {
    node::install_tls();
    ClientBuilder::new().no_proxy().tls_certs_only([])
}

/// Where this computer reaches an API that listens everywhere.
fn reachable(api: &str) -> String {
    let port = api.rsplit(':').next().unwrap_or_default();
    if api.starts_with("0.0.0.0:") || api.starts_with("[::]:") {
        format!("127.0.0.1:{port}")
    } else {
        api.to_owned()
    }
}

/// How often the node is asked how far the model is.
const LOOK: Duration = Duration::from_millis(200);
/// How long a node without a sign of the model is waited for in silence.
const PATIENCE_LOOKS: u32 = 15;
/// A node has met its neighbours by then.
const MEMBER_LOOKS: u32 = 25;
/// Bytes of a text that is piped in: more than any model reads.
const PROMPT_MAX: u64 = 4 << 20;
/// A longer text may not fit a small context, so it goes as a document, which the node can search.
const DOCUMENT_BYTES_MIN: usize = 4 << 10;
