//! The routes below `/chat`.

use super::{ChatError, Conversations, Whose, pictures, renaming};
use crate::turns::{Settings, Turns};
use axum::Router;
use axum::extract::{FromRequestParts, Path, Request, State};
use axum::http::Uri;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use chat_store::{Base, CHAT_BYTES_MAX, Chat, FileName, MessageId, Messages, OWNER, Saved, hex_id};
use chats::{ChatId, Location};
use driver_api::body::{self, Holds};
use driver_api::server::{ApiError, Arrival, Listener, Named, Sent, Side, ok};
use lending::Account;
use messages::{Name, NodeId, Turn};
use platform::Locked;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(super) type Answer = Result<Response, ApiError>;

/// The secret of a browser, which its page makes and keeps.
const BROWSER: &str = "x-mesh-browser";
/// Fewer characters than this can be guessed.
const SECRET_BYTES_MIN: usize = 32;

pub(crate) fn routes() -> Router<Listener> {
    let one = get(read).put(keep).delete(delete);
    list_route()
        .route("/chat/conversations/{id}", one)
        .route("/chat/conversations/{id}/messages", post(add))
        .route("/chat/conversations/{id}/pictures/{key}", pictures::route())
        .route("/chat/conversations/{id}/title", post(renaming::rename))
        .route(
            "/chat/conversations/{id}/folder",
            post(renaming::set_folder),
        )
        .route("/chat/conversations/{id}/computer", post(move_to))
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
    system: Option<String>,
    /// Those of the messages, in the same order.
    #[serde(default)]
    notes: Vec<Value>,
    settings: Option<Settings>,
    /// For new messages: the one that they follow.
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

/// A limit leaves out older conversations, except those in folders.
/// `computers` has the owner's linked computers: `id`, `name` and `state`.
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

/// `messages` is the current branch, `ids` has their ids, and `others` all other branches.
/// `notes` has those of the answers, by their ids. `turn` is the one that is running.
async fn read(own: Own, id: Named) -> Answer {
    let id = known(id)?;
    let turn = own.turns.of(&own.client.browser).await.remove(&id);
    let found = own.wait_for(move |kept, client| {
        let chat = kept.open(Whose::Browser(&client.browser), &id)?;
        let others = chat.others().into_iter().map(|(id, parent, it)| {
            let Turn { role, content, by } = it;
            json!({ "id": id, "parent": parent, "role": role, "content": content, "by": by })
        });
        let notes = chat.texts().map(|(id, _)| id);
        let notes = notes.filter_map(|id| Some((id.into(), chat.notes(id)?.clone())));
        Ok(ok(&json!({
            "id": id,
            "turn": turn,
            "notes": Value::Object(notes.collect()),
            "settings": chat.head.settings,
            "messages": chat.turns(),
            "system": chat.system(),
            "ids": chat.ids(),
            "others": Vec::from_iter(others),
            "updated": chat.head.updated,
        })))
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

/// `PUT /chat/conversations/{id}`: a whole conversation.
async fn keep(own: Own, id: Named, State(at): State<Listener>, request: Request) -> Answer {
    let id = known(id)?;
    let base = |body: &mut Body| {
        body.system.get_or_insert_default();
        Base::Whole(body.replaces.take())
    };
    save(own, id.clone(), (&at, request), base).await?;
    Ok(ok(&json!({ "id": id })))
}

/// `POST /chat/conversations/{id}/messages`: adds messages after `parent`, or from the beginning.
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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Target {
    /// Without one: this computer.
    computer: Option<String>,
}

/// `POST /chat/conversations/{id}/computer`: moves one of the owner's conversations.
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
    moved
        .await
        .map(|()| ok(&serde_json::json!({ "done": true })))
}
