//! The conversations of the chat page: a file for each, in the home of the node.
//!
//! A browser sees those that it began itself, because several people may use one node. The node's
//! owner sees all. The owner's own conversations can also be on linked computers (`linked`).

mod driver;
mod linked;
mod pictures;
mod renaming;
mod shares;
mod storage;

use axum::Router;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use chats::store::Ancestors;
use driver_api::NodeAccess;
use driver_api::server::{ApiError, Arrival, Listener, Named, Side, Whole, ok};
use lending::Account;
use messages::{Conversation, Digest, Name, NodeId, Speaker, Turn, Wall};
use platform::Locked;
use platform::files;
use serde::{Deserialize, Serialize};
use serde_json::json;
use shares::{Full, Share, Shares};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use storage::stem_of;
use tokio::task::spawn_blocking;

/// Words of a search that count: each is looked for in every conversation.
const WORDS_MAX: usize = 8;
/// Characters of a title: a line of a list on a phone.
const TITLE_MAX: usize = 60;

/// The folder of a node's conversations. Its files are lines of JSON: title and time, then each
/// [`Turn`].
#[derive(Debug)]
pub struct Conversations {
    folder: PathBuf,
    /// Held during each write, because all of them use one temporary file.
    writing: Mutex<Option<Shares>>,
    /// Counts changes, by the first byte of a browser's name, so that open tabs can poll without
    /// reading the disk.
    revisions: [AtomicU64; 256],
    /// The way to the actor that knows the owner's other computers.
    node: Option<Arc<dyn NodeAccess>>,
}

/// A line of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    id: String,
    title: String,
    updated: Wall,
    #[serde(skip_serializing_if = "String::is_empty")]
    folder: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    branch_of: Option<String>,
    /// The id of the computer that keeps it, unless it is on this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    computer: Option<String>,
    /// Whether it is the owner's, and so can move.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    own: bool,
    /// Whether it has begun on another computer.
    #[serde(skip)]
    is_foreign: bool,
}

impl From<Entry> for Conversation {
    fn from(
        Entry {
            id, title, updated, ..
        }: Entry,
    ) -> Self {
        Self { id, title, updated }
    }
}

fn newest_first(all: &mut [Entry]) {
    all.sort_by(|a, b| (b.updated, &a.id).cmp(&(a.updated, &b.id)));
}

/// Whose conversations are meant.
#[derive(Clone, Copy, Debug)]
pub enum Whose<'a> {
    /// Those of all browsers.
    All,
    /// Those of all browsers that have begun on this node.
    BegunHere,
    /// Those of the browser with this secret.
    Browser(&'a str),
}

/// What became of a conversation that was to be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Written {
    Kept,
    NoRoom(Full),
    /// It went on in another way.
    Differs,
    /// It is on another computer and cannot be fetched.
    Unavailable,
    Deleted,
}

/// The first line of a file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Head {
    title: String,
    /// Whether its user has chosen the title.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_renamed: bool,
    updated: Wall,
    /// The system prompt.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    system: String,
    /// The named key in whose share it counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<Name>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    folder: String,
    /// The id of the computer on which it has begun, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<String>,
    /// The id of the conversation from which it has branched off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    branch_of: Option<String>,
    #[serde(default, skip_serializing_if = "Ancestors::is_empty")]
    ancestors: Ancestors,
}

impl Conversations {
    /// Those in this folder, which need not exist.
    #[must_use]
    pub const fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            writing: Mutex::new(None),
            revisions: [const { AtomicU64::new(0) }; 256],
            node: None,
        }
    }

    /// Has the owner's conversations follow the owner to linked computers.
    pub(crate) fn linked(self, node: Arc<dyn NodeAccess>) -> Self {
        let node = Some(node);
        Self { node, ..self }
    }

    /// The conversations, the newest first. A damaged file is left out.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn list(&self, whose: Whose<'_>) -> io::Result<Vec<Conversation>> {
        Ok(self.entries(whose)?.into_iter().map(Into::into).collect())
    }

    fn entries(&self, whose: Whose<'_>) -> io::Result<Vec<Entry>> {
        let own = match whose {
            Whose::All | Whose::BegunHere => None,
            Whose::Browser(secret) => Some(name_of(secret)),
        };
        let owner = name_of(OWNER);
        let entry = |(browser, id): (String, String)| {
            let is_meant = own.as_ref().is_none_or(|own| *own == browser);
            let path = is_meant.then(|| self.path(&browser, &id))?;
            let head = head(&mut BufReader::new(File::open(path).ok()?))?;
            Some(Entry {
                id,
                title: head.title,
                updated: head.updated,
                folder: head.folder,
                branch_of: head.branch_of,
                computer: None,
                own: browser == owner,
                is_foreign: head.origin.is_some(),
            })
        };
        let mut all = Vec::from_iter(self.files()?.into_iter().filter_map(entry));
        all.retain(|it| !(it.is_foreign && matches!(whose, Whose::BegunHere)));
        newest_first(&mut all);
        Ok(all)
    }

    /// What was said in a conversation; nothing where there is none, or it is damaged.
    #[must_use]
    pub fn read(&self, whose: Whose<'_>, id: &str) -> Option<Vec<Turn>> {
        Some(self.read_all(whose, id)?.1)
    }

    /// The conversations of a browser in which each of these words stands, in any case. Those on
    /// other computers are found by their titles.
    fn search(&self, browser: &str, words: &str) -> io::Result<Vec<Entry>> {
        let (whose, words) = (Whose::Browser(browser), words.to_lowercase());
        let mut all = self.overview(whose)?;
        all.retain(|conversation| {
            let turns = self.read(whose, &conversation.id).unwrap_or_default();
            let texts: Vec<String> = turns
                .iter()
                .map(|turn| turn.content.to_lowercase())
                .chain([conversation.title.to_lowercase()])
                .collect();
            let mut words = words.split_whitespace().take(WORDS_MAX);
            words.all(|word| texts.iter().any(|text| text.contains(word)))
        });
        Ok(all)
    }

    fn read_all(&self, whose: Whose<'_>, id: &str) -> Option<(Head, Vec<Turn>)> {
        let found = decode(&self.find(whose, id)?);
        found.filter(|(head, _)| head.origin.is_none() || !matches!(whose, Whose::BegunHere))
    }

    /// Deletes a conversation's files. Returns whether there was one.
    fn remove(&self, shares: &mut Option<Shares>, whose: Whose<'_>, id: &str) -> io::Result<bool> {
        let Some(path) = self.find(whose, id) else {
            return Ok(false);
        };
        // After a crash, a text without its pictures would pass for the newest version.
        fs::remove_file(&path)?;
        files::sync(&self.folder)?;
        self.revision(&stem_of(&path))
            .fetch_add(1, Ordering::Relaxed);
        if let Some(shares) = shares {
            shares.remove(&stem_of(&path));
        }
        self.keep_pictures(&path, &[])?;
        Ok(true)
    }

    /// Keeps a conversation in place of its earlier version, which it has to continue or to name.
    fn write(&self, client: &Client, id: &str, body: &Body, now: Wall) -> io::Result<Written> {
        let (Client { browser, share }, turns) = (client, &body.messages);
        let mut shares = self.writing.locked();
        files::make_folder(&self.folder)?;
        let shares = self.shares(&mut shares)?;
        let path = self.path(&name_of(browser), id);
        let stored = self.read_all(Whose::Browser(browser), id);
        let (earlier, known) = stored
            .map(|it| self.superseded((browser, id), it, turns))
            .unzip();
        let mut known = known.unwrap_or_default();
        let is_named = body.replaces.as_ref() == Some(&known);
        // A question without an answer may be asked in other words.
        known.pop_if(|last| last.role == Speaker::User);
        if !is_named && !turns.starts_with(&known) {
            return Ok(Written::Differs);
        }
        let earlier = earlier.unwrap_or_else(|| self.head_of_branch(browser, body));
        let head = Head {
            title: if earlier.is_renamed {
                earlier.title
            } else {
                title(turns)
            },
            updated: now,
            system: body.system.clone(),
            key: match share {
                Share::Key(name) => Some(name.clone()),
                Share::Owner | Share::Api => None,
            },
            ..earlier
        };
        let bytes = encode(&self.without_own_digest((browser, id), head, turns), turns)?;
        let stem = stem_of(&path);
        let mut stored = shares.get(&stem).map(|it| it.1).unwrap_or_default();
        (stored.conversations, stored.text_bytes) = (1, bytes.len() as u64);
        if let Err(full) = self.check_room(shares, (&stem, share), stored, bytes.len()) {
            return Ok(Written::NoRoom(full));
        }
        self.replace(&path, &bytes)?;
        self.revision(&stem).fetch_add(1, Ordering::Relaxed);
        shares.set(&stem, share.clone(), stored);
        if stored.pictures > 0 {
            (stored.pictures, stored.picture_bytes) = self.keep_pictures(&path, turns)?;
            shares.set(&stem, share.clone(), stored);
        }
        Ok(Written::Kept)
    }

    /// What a new conversation takes from the one that it branches off from.
    fn head_of_branch(&self, browser: &str, body: &Body) -> Head {
        let branch_of = body.branch_of.clone().filter(|id| is_id(id));
        let parent = branch_of
            .as_ref()
            .and_then(|id| self.read_all(Whose::Browser(browser), id));
        let parent = parent.map(|(head, _)| head).unwrap_or_default();
        Head {
            folder: parent.folder,
            origin: parent
                .origin
                .or_else(|| body.origin.map(|node| node.to_string())),
            branch_of,
            ..Head::default()
        }
    }

    /// The counter for the files whose names begin like this.
    fn revision(&self, name: &str) -> &AtomicU64 {
        let byte = name.get(..2).and_then(|it| u8::from_str_radix(it, 16).ok());
        &self.revisions[usize::from(byte.unwrap_or(0))]
    }

    /// The browser and the id of each file.
    fn files(&self) -> io::Result<Vec<(String, String)>> {
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let parts = names.filter_map(|name| {
            let (browser, id) = name.strip_suffix(SUFFIX)?.split_once('-')?;
            is_id(id).then(|| (browser.to_owned(), id.to_owned()))
        });
        Ok(parts.collect())
    }

    fn find(&self, whose: Whose<'_>, id: &str) -> Option<PathBuf> {
        match whose {
            // No other text may become a part of a path.
            _ if !is_id(id) => None,
            Whose::Browser(secret) => Some(self.path(&name_of(secret), id)),
            Whose::All | Whose::BegunHere => {
                let files = self.files().ok()?;
                let (browser, id) = files.into_iter().find(|(_, known)| known == id)?;
                Some(self.path(&browser, &id))
            }
        }
        .filter(|path| path.exists())
    }

    fn path(&self, browser: &str, id: &str) -> PathBuf {
        self.folder.join(format!("{browser}-{id}{SUFFIX}"))
    }
}

/// Whether this is the id of a conversation.
fn is_id(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.len() == 16 && text.bytes().all(is_digit)
}

/// What the files of a browser begin with. It does not reveal the secret.
fn name_of(secret: &str) -> String {
    let digest = Digest::of("mesh-node browser", &[secret.as_bytes()]);
    data_encoding::HEXLOWER.encode(&digest.0[..16])
}

fn encode(head: &Head, turns: &[Turn]) -> io::Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(head)?;
    for turn in turns {
        bytes.push(b'\n');
        serde_json::to_writer(&mut bytes, turn)?;
    }
    Ok(bytes)
}

fn decode(path: &std::path::Path) -> Option<(Head, Vec<Turn>)> {
    let mut file = BufReader::new(File::open(path).ok()?);
    let head = head(&mut file)?;
    let turns = file
        .lines()
        .map(|line| serde_json::from_str(&line.ok()?).ok());
    Some((head, turns.collect::<Option<_>>()?))
}

fn head(file: &mut impl BufRead) -> Option<Head> {
    let mut line = String::new();
    file.read_line(&mut line).ok()?;
    serde_json::from_str(&line).ok()
}

fn title(turns: &[Turn]) -> String {
    let asked = turns.iter().find(|turn| turn.role == Speaker::User);
    let asked = asked.map_or("", |turn| turn.content.trim());
    let line = asked.lines().next().unwrap_or_default();
    // A question may consist of a file alone.
    let line = match line.strip_prefix("<document name=\"") {
        Some(name) => name.trim_end_matches("\">"),
        None if line.starts_with("![picture](") => "A picture",
        None => line,
    };
    match line.char_indices().nth(TITLE_MAX) {
        Some((end, _)) => format!("{}…", line[..end].trim_end()),
        None => line.trim_end().to_owned(),
    }
}

const SUFFIX: &str = ".jsonl";
/// The ending of an unreadable file that a copy has replaced. It is deleted with its conversation.
const DAMAGED: &str = "damaged";

/// The secret of a browser, which its page makes and keeps.
const BROWSER: &str = "x-mesh-browser";
/// Fewer characters than this can be guessed.
const SECRET_BYTES_MIN: usize = 32;

/// What the node's own user has for a secret, in every browser that is logged in. It is too short
/// for any other browser.
const OWNER: &str = "owner";

pub(crate) fn routes() -> Router<Listener> {
    let one = get(read).put(keep).delete(delete);
    list_route()
        .route("/chat/conversations/{id}", one)
        .route("/chat/conversations/{id}/pictures/{key}", pictures::route())
        .route("/chat/conversations/{id}/title", post(renaming::rename))
        .route(
            "/chat/conversations/{id}/folder",
            post(renaming::set_folder),
        )
        .route("/chat/conversations/{id}/computer", post(linked::move_to))
        .route("/chat/revision", get(revision))
        .route("/chat/search/{words}", get(search))
}

/// Guests are told that nothing is kept.
pub(crate) fn list_route() -> Router<Listener> {
    Router::new().route("/chat/conversations", get(list))
}

#[derive(Debug, Default, Deserialize)]
struct Body {
    messages: Vec<Turn>,
    #[serde(default)]
    system: String,
    /// The version that its user has edited, or has had answered again.
    replaces: Option<Vec<Turn>>,
    /// The conversation of which a new one is another version.
    branch_of: Option<String>,
    /// The computer on which that one has begun.
    #[serde(skip)]
    origin: Option<NodeId>,
}

/// The conversations of the browser that asks.
#[derive(Debug)]
struct Own {
    kept: Arc<Conversations>,
    client: Client,
}

/// Who reads or writes conversations.
#[derive(Debug)]
struct Client {
    /// The secret of its browser.
    browser: String,
    share: Share,
}

impl FromRequestParts<Listener> for Own {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, at: &Listener) -> Result<Self, Response> {
        // Guests come once, and would leave their conversations to the owner.
        let kept = parts
            .extensions
            .get::<crate::WebPage>()
            .and_then(crate::WebPage::conversations);
        let Some(kept) = kept.filter(|_| at.side != Side::Guests) else {
            return Err(ok(&json!({ "conversations": null })));
        };
        let browser = parts.headers.get(BROWSER).and_then(|it| it.to_str().ok());
        let browser = browser.filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        let is_owner = matches!(at.side, Side::Console | Side::Phone);
        let browser = if is_owner { Some(OWNER) } else { browser };
        let Some(browser) = browser.map(str::to_owned) else {
            let message = format!("{BROWSER} is missing: send 32 or more random characters");
            let error = ApiError::new(400, "no_browser", &message);
            return Err(error.into_response());
        };
        let share = match parts.extensions.get::<Arrival>().map(|it| &it.account) {
            _ if is_owner => Share::Owner,
            Some(Account::Key(name)) => Share::Key(name.clone()),
            Some(_) | None => Share::Api,
        };
        let (kept, client) = (Arc::clone(kept), Client { browser, share });
        Ok(Self { kept, client })
    }
}

impl Own {
    /// Does something that may have to wait for a disk.
    async fn wait_for<T: Send + 'static>(
        self,
        work: impl FnOnce(&Conversations, &Client) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let done = spawn_blocking(move || work(&self.kept, &self.client)).await;
        done.map_err(|_| ApiError::lost())?.map_err(failed)
    }
}

/// `computers` has the owner's linked computers: `id`, `name` and `state`.
async fn list(own: Own, State(at): State<Listener>) -> Result<Response, ApiError> {
    let listed = own.wait_for(|kept, client| {
        let whose = Whose::Browser(&client.browser);
        Ok((kept.overview(whose)?, kept.status(whose)))
    });
    let ((conversations, status), names) = (listed.await?, at.gate.port.directory().names());
    let computer = |(node, state): &(NodeId, chats::Reach)| {
        let (id, name) = (node.to_string(), names.node(*node));
        json!({ "id": id, "name": name, "state": state })
    };
    let computers = Vec::from_iter(status.computers.iter().map(computer));
    Ok(ok(
        &json!({ "conversations": conversations, "computers": computers, "copies": status.copies }),
    ))
}

/// A text that changes whenever one of the browser's conversations does.
async fn revision(own: Own, State(at): State<Listener>) -> Result<Response, ApiError> {
    let counts = own.wait_for(|kept, client| {
        let here = kept
            .revision(&name_of(&client.browser))
            .load(Ordering::Relaxed);
        Ok((here, kept.status(Whose::Browser(&client.browser)).revision))
    });
    let (boot, (here, linked)) = (at.gate.front.config().boot, counts.await?);
    Ok(ok(
        &json!({ "revision": format!("{boot}.{here}.{linked}") }),
    ))
}

async fn search(own: Own, words: Named) -> Result<Response, ApiError> {
    let Path(words) =
        words.map_err(|_| ApiError::value("path", "the search words must be UTF-8"))?;
    let found = own.wait_for(move |kept, client| kept.search(&client.browser, &words));
    Ok(ok(&json!({ "conversations": found.await? })))
}

async fn read(own: Own, id: Named) -> Result<Response, ApiError> {
    let id = known(id)?;
    let found =
        own.wait_for(move |kept, client| {
            let found = kept.open_all(Whose::Browser(&client.browser), &id)?;
            Ok(found
                .map(|(head, turns)| json!({ "id": id, "messages": turns, "system": head.system })))
        });
    found.await?.map(|found| ok(&found)).ok_or_else(absent)
}

async fn delete(own: Own, id: Named) -> Result<Response, ApiError> {
    let id = known(id)?;
    let deleted =
        own.wait_for(move |kept, client| kept.delete(Whose::Browser(&client.browser), &id));
    Ok(ok(&json!({ "deleted": deleted.await? })))
}

async fn keep(
    own: Own,
    id: Named,
    State(at): State<Listener>,
    Whole(body): Whole,
) -> Result<Response, ApiError> {
    let id = known(id)?;
    let body: Body = serde_json::from_slice(&body).map_err(|error| {
        let message = format!("This is not a valid conversation: {error}");
        ApiError::new(400, "invalid_body", &message)
    })?;
    let (kept_as, now) = (id.clone(), at.gate.port.now().wall);
    let written = own.wait_for(move |kept, client| kept.save(client, &id, body, now));
    match written.await? {
        Written::Kept => Ok(ok(&json!({ "id": kept_as }))),
        Written::NoRoom(full) => Err(no_room(full)),
        Written::Differs => {
            let message =
                "This conversation was continued in another tab. Save it as a new conversation.";
            Err(ApiError::new(409, "differs", message))
        }
        Written::Unavailable => {
            let message =
                "This conversation is on a computer that is offline. Save it as a new one.";
            Err(ApiError::new(409, "differs", message).because("unavailable"))
        }
        Written::Deleted => {
            let message = "This conversation was deleted. Save any new messages as a new one.";
            Err(ApiError::new(409, "differs", message).because("deleted"))
        }
    }
}

fn known(id: Named) -> Result<String, ApiError> {
    let id = id.ok().map(|Path(id)| id);
    id.filter(|id| is_id(id)).ok_or_else(absent)
}

fn absent() -> ApiError {
    let message = "This chat was not found.";
    ApiError::new(404, "not_found", message)
}

fn no_room(full: Full) -> ApiError {
    ApiError::new(507, "full", &full.message())
}

fn failed(error: io::Error) -> ApiError {
    if let Some(why) = error
        .get_ref()
        .and_then(|it| it.downcast_ref::<chats::Error>())
    {
        return match *why == chats::Error::NotFound {
            true => absent(),
            false => ApiError::new(503, "unavailable", &why.to_string()),
        };
    }
    let message = format!("This computer cannot save chats: {error}");
    ApiError::new(507, "not_kept", &message)
}

#[cfg(test)]
mod tests {
    use super::{Body, Client, Conversations, Full, Share, Whose, Written, title};
    use messages::{Name, Speaker, Turn, Wall};
    use std::fs;
    use std::path::PathBuf;

    pub(super) const ID: &str = "00112233445566aa";

    /// An empty folder, and what is kept in it.
    pub(super) fn kept(name: &str) -> (PathBuf, Conversations) {
        let name = format!("mesh-node-chats-{name}-{}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        let _ = fs::remove_dir_all(&folder);
        (folder.clone(), Conversations::new(folder))
    }

    pub(super) fn asked(content: &str) -> Vec<Turn> {
        vec![Turn {
            role: Speaker::User,
            content: content.to_owned(),
            by: String::new(),
        }]
    }

    pub(super) fn body(turns: &[Turn]) -> Body {
        Body {
            messages: turns.to_vec(),
            ..Body::default()
        }
    }

    pub(super) fn client(browser: &str) -> Client {
        let (browser, share) = (browser.to_owned(), Share::Api);
        Client { browser, share }
    }

    pub(super) fn with_key(name: &str) -> Client {
        Client {
            share: Share::Key(Name::new(name)),
            ..client(name)
        }
    }

    fn keep(kept: &Conversations, browser: &str, id: &str, turns: &[Turn], at: u64) {
        let written = kept
            .write(&client(browser), id, &body(turns), Wall(at))
            .unwrap();
        assert_eq!(written, Written::Kept, "{turns:?}");
    }

    #[test]
    fn a_browser_sees_its_own_conversations_and_the_owner_all() {
        let (folder, kept) = kept("own");
        assert_eq!(kept.list(Whose::All).unwrap(), []);
        let (first, second) = (asked("How?\nNow"), asked("Why?"));
        keep(&kept, "a", ID, &asked("old"), 1);
        keep(&kept, "a", ID, &first, 2);
        let other = "ffffffffffffffff";
        keep(&kept, "b", other, &second, 3);
        let titles = |whose| {
            let list = kept.list(whose).unwrap().into_iter();
            list.map(|it| it.title).collect::<Vec<_>>()
        };
        assert_eq!(titles(Whose::All), ["Why?", "How?"]);
        assert_eq!(titles(Whose::Browser("a")), ["How?"]);
        assert_eq!(kept.read(Whose::Browser("a"), ID), Some(first));
        assert_eq!(kept.read(Whose::Browser("b"), ID), None);
        assert_eq!(kept.read(Whose::All, other), Some(second));
        assert!(!kept.delete(Whose::Browser("a"), other).unwrap());
        assert!(kept.delete(Whose::All, other).unwrap());
        assert_eq!(titles(Whose::All), ["How?"]);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_damaged_file_or_a_path_is_no_conversation() {
        let (folder, kept) = kept("damaged");
        keep(&kept, "a", ID, &asked("x"), 1);
        let path = kept.find(Whose::All, ID).unwrap();
        fs::write(&path, "{").unwrap();
        assert_eq!(kept.list(Whose::All).unwrap(), []);
        assert_eq!(kept.read(Whose::All, ID), None);
        for id in [
            "",
            "../../state.redb",
            "0011223344556677/",
            "00112233445566AA",
        ] {
            assert_eq!(kept.find(Whose::Browser("a"), id), None, "{id}");
        }
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_full_share_takes_new_versions_and_nothing_new_and_blocks_no_other() {
        let (folder, kept) = kept("full");
        keep(&kept, "a", ID, &asked("x"), 1);
        let most = Share::Api.limit().conversations;
        for n in 1..most {
            fs::write(kept.path("b", &format!("{n:016x}")), "").unwrap();
        }
        let kept = Conversations::new(folder.clone());
        keep(&kept, "a", ID, &asked("yes"), 2);
        let new = |client| kept.write(&client, "ffffffffffffffff", &body(&asked("z")), Wall(3));
        let full = Written::NoRoom(Full::Conversations(most));
        assert_eq!(new(client("a")).unwrap(), full);
        assert_eq!(new(with_key("editor")).unwrap(), Written::Kept);
        fs::remove_file(kept.path("b", &format!("{:016x}", 1))).unwrap();
        assert_eq!(new(client("a")).unwrap(), Written::Kept);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_keys_bytes_still_count_after_a_restart_and_are_freed_by_a_deletion() {
        let ((folder, _), key) = (kept("bytes"), with_key("editor"));
        let most = key.share.limit().text_bytes;
        let large = body(&asked(&"x".repeat(usize::try_from(most).unwrap() / 2)));
        let write = |kept: &Conversations, id| kept.write(&key, id, &large, Wall(1)).unwrap();
        let [before, after] = [(); 2].map(|()| Conversations::new(folder.clone()));
        assert_eq!(write(&before, ID), Written::Kept);
        let other = "ffffffffffffffff";
        assert_eq!(write(&after, other), Written::NoRoom(Full::Text(most)));
        assert!(after.delete(Whose::All, ID).unwrap());
        assert_eq!(write(&after, other), Written::Kept);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_failed_write_leaves_no_file() {
        let (folder, kept) = kept("failed");
        // No file can take the name of a folder.
        fs::create_dir_all(kept.path(&super::name_of("a"), ID)).unwrap();
        let written = kept.write(&client("a"), ID, &body(&asked("x")), Wall(1));
        assert!(written.is_err());
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn what_two_tabs_made_of_one_conversation_is_not_mixed() {
        let (folder, kept) = kept("tabs");
        let answered = |answer: &str| {
            let mut turns = asked("Why?");
            turns.push(Turn {
                role: Speaker::Assistant,
                content: answer.to_owned(),
                by: "smol".to_owned(),
            });
            turns
        };
        for (turns, written) in [
            (asked("How?"), Written::Kept),
            (answered("So."), Written::Kept),
            (answered("Otherwise."), Written::Differs),
            (asked("Why?"), Written::Differs),
            ([answered("So."), asked("Really?")].concat(), Written::Kept),
        ] {
            assert_eq!(
                kept.write(&client("a"), ID, &body(&turns), Wall(1))
                    .unwrap(),
                written
            );
        }
        let stored = kept.read(Whose::All, ID);
        for (replaces, written) in [
            (Some(answered("So.")), Written::Differs),
            (stored, Written::Kept),
        ] {
            let (messages, system) = (answered("Größer."), "Be brief.".to_owned());
            let edited = Body {
                messages,
                system,
                replaces,
                ..Body::default()
            };
            assert_eq!(
                kept.write(&client("a"), ID, &edited, Wall(1)).unwrap(),
                written
            );
        }
        assert_eq!(kept.read_all(Whose::All, ID).unwrap().0.system, "Be brief.");
        let found = |browser, words| kept.search(browser, words).unwrap().len();
        assert_eq!(
            [
                found("a", "GRÖ why"),
                found("a", "why so"),
                found("b", "why")
            ],
            [1, 0, 0]
        );
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_title_is_one_short_line() {
        assert_eq!(title(&asked("\n Grüße \nyou")), "Grüße");
        let long = title(&asked(&"ä".repeat(61)));
        assert_eq!(long, format!("{}…", "ä".repeat(60)));
        assert_eq!(title(&[]), "");
    }
}
