//! The routes below `/chat`.

use super::{ChatError, Conversations, Entry, Whose, pictures, renaming};
use crate::turns::{Settings, Turns};
use axum::extract::{FromRequestParts, Path, Request, State};
use axum::http::Uri;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use chat_store::{Base, CHAT_BYTES_MAX, Chat, FileName, MessageId, Messages, OWNER, Saved, hex_id};
use chats::{ChatId, Location};
use driver_api::body::{self, Holds};
use driver_api::server::{
    Acknowledgement, Api, ApiError, Arrival, Listener, Named, Sent, Side, done, ok,
};
use lending::Account;
use messages::{Name, Names, NodeId, Speaker, Turn, Wall};
use platform::Locked;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(super) type Answer = Result<Response, ApiError>;

/// The secret of a browser, which its page makes and keeps.
const BROWSER: &str = "x-mesh-browser";
/// Fewer characters than this can be guessed.
const SECRET_BYTES_MIN: usize = 32;

pub(crate) fn routes() -> Api {
    type Object = Map<String, Value>;
    let chat = Api::default()
        .route("POST /messages", "Add messages, or choose a branch.", add)
        .body::<Body>()
        .reply::<Object>()
        .route("GET /pictures/{key}", "Read a picture.", pictures::read)
        .download("application/octet-stream")
        .route("PUT /pictures/{key}", "Store a picture.", pictures::keep)
        .upload("application/octet-stream")
        .reply::<Object>()
        .route("POST /title", "Rename a chat.", renaming::rename)
        .body::<renaming::Renamed>()
        .reply::<Object>()
        .route("POST /folder", "File a chat.", renaming::set_folder)
        .body::<renaming::Filed>()
        .reply::<Acknowledgement>()
        .route(
            "POST /computer",
            "Move a chat to a linked computer.",
            move_to,
        )
        .body::<Target>()
        .reply::<Acknowledgement>();
    list_route()
        .route("GET /chat/conversations/{id}", "Read a chat.", read)
        .reply::<StoredChat>()
        .route("PUT /chat/conversations/{id}", "Store a whole chat.", keep)
        .body::<Body>()
        .reply::<Object>()
        .route("DELETE /chat/conversations/{id}", "Delete a chat.", delete)
        .reply::<Object>()
        .nest("/chat/conversations/{id}", chat)
        .route("GET /chat/revision", "Poll for changes of chats.", revision)
        .reply::<Object>()
        .route("GET /chat/search/{words}", "Search the chats.", search)
        .query("limit")
        .reply::<Object>()
}

/// Guests are told that nothing is kept.
pub(crate) fn list_route() -> Api {
    Api::default()
        .route("GET /chat/conversations", "List the chats.", list)
        .query("limit")
        .reply::<ChatList>()
}

driver_api::replies! {
    /// A limit leaves out older chats, except those in folders. If this client cannot store chats,
    /// the reply is `{"conversations": null}`.
    struct ChatList(conversations: Vec<Entry>, status: &chats::Status, names: &Names) {
        conversations: Vec<Entry> = conversations,
        /// The owner's linked computers.
        computers: Vec<ChatComputer> =
            status.computers.iter().map(|it| ChatComputer::new(it, names)).collect(),
        copies: bool = status.copies,
    }

    struct ChatComputer((node, state): &(NodeId, chats::Reach), names: &Names) {
        id: String = node.to_string(),
        name: String = names.node(*node),
        #[schemars(with = "String")]
        state: chats::Reach = *state,
    }

    struct StoredChat(id: String, turn: Option<String>, chat: &Chat) {
        id: String = id,
        /// The turn that is answering it.
        turn: Option<String> = turn,
        /// The answers' notes, by their ids.
        notes: BTreeMap<String, Value> =
            chat.texts().filter_map(|(id, _)| Some((id.into(), chat.notes(id)?.clone()))).collect(),
        settings: Value = chat.head.settings.clone(),
        /// The current branch.
        messages: Vec<Turn> = chat.turns(),
        system: String = chat.system().to_owned(),
        ids: Vec<String> = chat.ids().into_iter().map(String::from).collect(),
        /// The messages of all other branches.
        others: Vec<OtherMessage> = chat.others().into_iter().map(OtherMessage::new).collect(),
        updated: Wall = chat.head.updated,
    }

    struct OtherMessage((id, parent, turn): (MessageId, Option<MessageId>, Turn)) {
        id: String = id.into(),
        parent: Option<String> = parent.map(String::from),
        role: Speaker = turn.role,
        content: String = turn.content,
        by: String = turn.by,
    }
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
struct Body {
    messages: Vec<Turn>,
    system: Option<String>,
    /// Those of the messages, in the same order.
    #[serde(default)]
    notes: Vec<Value>,
    settings: Option<Settings>,
    /// For new messages: the one that they follow.
    #[schemars(with = "Option<String>")]
    parent: Option<MessageId>,
    /// For a whole conversation: the version that its user has edited, or has had answered again.
    replaces: Option<Vec<Turn>>,
    /// The conversation of which a new one is another version.
    branch_of: Option<String>,
}

impl Body {
    /// Whether it may give a stored message other notes. Ids are not known yet, so messages are
    /// matched by their text.
    fn replaces_notes(&self, chat: &Chat) -> bool {
        let stored = chat
            .texts()
            .map(|(id, text)| (text, chat.notes(id).map(Value::to_string)));
        let stored = BTreeSet::from_iter(stored);
        let texts = BTreeSet::from_iter(stored.iter().map(|(text, _)| *text));
        self.messages.iter().zip(&self.notes).any(|(turn, notes)| {
            let new = (&*turn.content, Some(notes.to_string()));
            !notes.is_null() && texts.contains(new.0) && !stored.contains(&new)
        })
    }
}

/// The conversations of the browser that asks.
#[derive(Debug)]
pub(super) struct Own {
    kept: Arc<Conversations>,
    turns: Arc<Turns>,
    client: Client,
}

/// Who reads or writes conversations.
#[derive(Debug)]
pub(crate) struct Client {
    /// The secret of its browser.
    pub(crate) browser: String,
    /// The named key in whose share its conversations count.
    pub(crate) key: Option<Name>,
}

impl FromRequestParts<Listener> for Client {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, at: &Listener) -> Result<Self, ApiError> {
        let browser = parts.headers.get(BROWSER).and_then(|it| it.to_str().ok());
        let browser = browser.filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        let is_owner = matches!(at.side, Side::Console | Side::Phone);
        let browser = if is_owner { Some(OWNER) } else { browser };
        let Some(browser) = browser.map(str::to_owned) else {
            let message = format!("{BROWSER} is missing: send 32 or more random characters");
            return Err(ApiError::new(400, "no_browser", &message));
        };
        let key = match parts.extensions.get::<Arrival>().map(|it| &it.account) {
            Some(Account::Key(name)) => Some(name.clone()),
            Some(_) | None => None,
        };
        Ok(Self { browser, key })
    }
}

impl FromRequestParts<Listener> for Own {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, at: &Listener) -> Result<Self, Response> {
        // Guests come once, and would leave their conversations to the owner.
        let page = parts.extensions.get::<crate::WebPage>();
        let page = page.filter(|_| at.side != Side::Guests);
        let found = page.and_then(|it| Some((it.conversations()?.clone(), it.turns().clone())));
        let (kept, turns) = found.ok_or_else(|| ok(&json!({ "conversations": null })))?;
        let client = Client::from_request_parts(parts, at).await;
        let client = client.map_err(IntoResponse::into_response)?;
        Ok(Self {
            kept,
            turns,
            client,
        })
    }
}

impl Own {
    /// Does something that may have to wait for a disk.
    pub(super) async fn wait_for<T: Send + 'static>(
        self,
        work: impl FnOnce(&Conversations, &Client) -> super::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let done = spawn_blocking(move || work(&self.kept, &self.client)).await;
        done.map_err(|_| ApiError::lost())?.map_err(failed)
    }
}

/// The number in `?limit=`.
fn limit_of(uri: &Uri) -> Result<usize, ApiError> {
    let given = uri
        .query()
        .unwrap_or_default()
        .split('&')
        .find_map(|it| it.strip_prefix("limit="));
    given
        .map_or(Ok(usize::MAX), str::parse)
        .map_err(|_| ApiError::value("limit", "The limit must be a whole number."))
}

async fn list(own: Own, uri: Uri, State(at): State<Listener>) -> Answer {
    let (mut room, mut running) = (0..limit_of(&uri)?, own.turns.of(&own.client.browser).await);
    let listed = own.wait_for(move |kept, client| {
        let whose = Whose::Browser(&client.browser);
        let mut all = kept.overview(whose)?;
        all.retain(|it| !it.folder.is_empty() || room.next().is_some());
        all.iter_mut()
            .for_each(|it| it.turn = running.remove(&it.id));
        Ok((all, kept.status(whose)))
    });
    let ((conversations, status), names) = (listed.await?, at.gate.port.directory().names());
    Ok(ok(&ChatList::new(conversations, &status, &names)))
}

/// A text that changes whenever one of the browser's conversations does.
async fn revision(own: Own, State(at): State<Listener>) -> Answer {
    let turns = String::from_iter(own.turns.of(&own.client.browser).await.into_values());
    let turns = messages::Digest::of("mesh-node turns", &[turns.as_bytes()]).short();
    let counts = own.wait_for(|kept, client| {
        let here = kept
            .store
            .locked()
            .revision(FileName::browser(&client.browser));
        Ok((here, kept.status(Whose::Browser(&client.browser)).revision))
    });
    let (boot, (here, linked)) = (at.gate.front.config().boot, counts.await?);
    Ok(ok(
        &json!({ "revision": format!("{boot}.{here}.{linked}.{turns:x}") }),
    ))
}

async fn search(own: Own, uri: Uri, words: Named) -> Answer {
    let limit = limit_of(&uri)?;
    let Path(words) =
        words.map_err(|_| ApiError::value("path", "the search words must be UTF-8"))?;
    let found = own.wait_for(move |kept, client| kept.search(&client.browser, &words, limit));
    Ok(ok(&json!({ "conversations": found.await? })))
}

async fn read(own: Own, id: Named) -> Answer {
    let id = known(id)?;
    let turn = own.turns.of(&own.client.browser).await.remove(&id);
    let found = own.wait_for(move |kept, client| {
        let chat = kept.open(Whose::Browser(&client.browser), &id)?;
        Ok(ok(&StoredChat::new(id, turn, &chat)))
    });
    found.await
}

async fn delete(own: Own, id: Named) -> Answer {
    let id = known(id)?;
    let deleted =
        own.wait_for(
            move |kept, client| match kept.delete(Whose::Browser(&client.browser), &id) {
                Ok(()) if kept.is_unsaved() => Ok(json!({ "deleted": true, "stored": false })),
                Err(why) if why != ChatError::ABSENT => Err(why),
                done => Ok(json!({ "deleted": done.is_ok() })),
            },
        );
    Ok(ok(&deleted.await?))
}

/// A whole conversation.
async fn keep(own: Own, id: Named, State(at): State<Listener>, request: Request) -> Answer {
    let id = known(id)?;
    let base = |body: &mut Body| {
        body.system.get_or_insert_default();
        Base::Whole(body.replaces.take())
    };
    save(own, id.clone(), (&at, request), base).await?;
    Ok(ok(&json!({ "id": id })))
}

/// Adds messages after `parent`, or from the beginning.
/// Without messages it makes the branch that ends at `parent` the current one.
async fn add(own: Own, id: Named, State(at): State<Listener>, request: Request) -> Answer {
    driver_api::guard::check_json(request.method(), request.headers())?;
    let base = |body: &mut Body| body.parent.map_or(Base::Root, Base::Parent);
    let Saved { ids, updated } = save(own, known(id)?, (&at, request), base).await?;
    Ok(ok(&json!({ "ids": ids, "updated": updated })))
}

async fn save(
    own: Own,
    id: String,
    (at, request): (&Listener, Request),
    base: fn(&mut Body) -> Base,
) -> Result<Saved, ApiError> {
    // A whole conversation may come with the version that it replaces.
    let (bytes, room) = body::read(request, at, Holds::File(2 * CHAT_BYTES_MAX)).await?;
    let parsed = spawn_blocking(move || serde_json::from_slice::<Body>(&body::unmarked(bytes)));
    let mut body = parsed
        .await
        .map_err(|_| ApiError::lost())?
        .map_err(|error| {
            ApiError::new(
                400,
                "invalid_body",
                &format!("This is not a valid conversation: {error}"),
            )
        })?;
    let now = at.gate.port.now().wall;
    let is_phone = at.side == Side::Phone;
    if let Some(place) = body.settings.as_ref().and_then(|it| it.place().ok()) {
        own.turns.narrow(&own.client.browser, &id, place).await;
    }
    let saved = own.wait_for(move |kept, client| {
        let _room = room;
        let name = kept.find(Whose::Browser(&client.browser), &id)?;
        // Notes hold the results of tools, and replacing them adds no message that would turn a
        // chat's tools off.
        if is_phone
            && !body.notes.is_empty()
            && kept
                .open(Whose::Browser(&client.browser), &id)
                .is_ok_and(|it| body.replaces_notes(&it))
        {
            return Err(chat_store::Error::Changed.into());
        }
        // A new chat under a deleted one's id would inherit its tools.
        if is_phone && kept.locate(name) == Ok(Location::Deleted) {
            return Err(chats::Error::Deleted.into());
        }
        let new = Messages {
            base: base(&mut body),
            turns: body.messages,
            notes: body.notes,
            settings: json!(body.settings),
            system: body.system,
            key: client.key.clone(),
            branch_of: body.branch_of.and_then(|id| hex_id(&id)).map(ChatId),
            ..Messages::default()
        };
        kept.save(name, new, now)
    });
    saved.await
}

pub(super) fn known(id: Named) -> Result<String, ApiError> {
    let id = id.ok().map(|Path(id)| id);
    id.filter(|id| hex_id(id).is_some()).ok_or_else(absent)
}

pub(super) fn absent() -> ApiError {
    let message = "This chat was not found.";
    ApiError::new(404, "not_found", message)
}

pub(crate) fn failed(error: ChatError) -> ApiError {
    use chat_store::Error as Store;
    let (why, differs) = (error.to_string(), |why| ApiError::new(409, "differs", why));
    match error {
        ChatError::Store(Store::NotFound) | ChatError::Actor(chats::Error::NotFound) => absent(),
        ChatError::Store(Store::Changed) => differs(
            "This conversation was continued in another tab. Save it as a new conversation.",
        ),
        ChatError::Store(Store::Full(_)) => ApiError::new(507, "full", &why),
        ChatError::Store(Store::Disk(_)) => ApiError::new(507, "not_kept", &why),
        ChatError::Actor(chats::Error::Deleted) => {
            differs("This conversation was deleted. Save any new messages as a new one.")
                .because("deleted")
        }
        ChatError::Actor(_) => ApiError::new(503, "unavailable", &why),
        ChatError::Unavailable => differs(&why).because("unavailable"),
        ChatError::LongFolder(_) => ApiError::value("folder", &why),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Target {
    /// Without one: this computer.
    computer: Option<String>,
}

/// Moves one of the owner's conversations.
async fn move_to(
    own: Own,
    id: Named,
    State(at): State<Listener>,
    Sent(Target { computer }): Sent<Target>,
) -> Answer {
    let (id, me) = (known(id)?, at.gate.front.config().me);
    let to = computer.map_or(Ok(me), |text| text.parse());
    let to = to.map_err(|_| ApiError::value("computer", "Use the computer's full id."))?;
    let moved = own.wait_for(move |kept, client| {
        let name = kept.find(Whose::Browser(&client.browser), &id)?;
        let id = name.is_own().then_some(name.id).ok_or(ChatError::ABSENT)?;
        Ok(kept.node.fetch_chats(chats::Request::Move(vec![id], to))?)
    });
    moved.await.map(|()| done())
}
