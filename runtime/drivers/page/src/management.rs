//! The management port, except for what members share: the node's health, status and work, who is
//! connected to whom, and what a browser that is logged in may have the node do.

use crate::api::{Listener, Sent, ok, reply};
use crate::commands::CommandError;
use crate::error::ApiError;
use crate::in_progress::Gate;
use crate::maintenance::Maintenance;
use crate::status::{activity_json, path_name, status_json};
use crate::visitors::LocalNetwork;
use axum::extract::{RawQuery, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use messages::catalog_publisher::Machine;
use messages::command::Command;
use messages::gossip_store::CHANGED;
use messages::observer::{self, ModelFact, ModelState, Snapshot};
use messages::ports::management::{Request, Response as Answer};
use messages::ports::transport::PathKind;
use messages::{Message, NodeId, Wall};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long a status question waits: the observer answers within microseconds, and restarts within
/// milliseconds.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(2);

/// The process answers: that is all.
pub(crate) async fn health() -> Response {
    ok(&json!({ "status": "ok" }))
}

pub(crate) async fn ready(State(at): State<Listener>) -> Response {
    match at.gate.front.config().ready.why_not() {
        None => {
            let loading = loading(&at.gate).await.into_iter();
            let loading = loading.map(|(model, text)| json!({ "model": model, "text": text }));
            ok(&json!({ "ready": true, "loading": loading.collect::<Vec<_>>() }))
        }
        Some(reason) => {
            let body = json!({ "ready": false, "reason": reason });
            reply(503, body.to_string())
        }
    }
}

/// The models that this node will serve, and how much of each is read.
pub(crate) async fn loading(gate: &Gate) -> Vec<(String, String)> {
    let snapshot = snapshot(gate).await.unwrap_or_default();
    let files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
    let files = files.filter(|file| file.state == ModelState::Loading);
    // The rest of the text may have the file's path, which is for its owner.
    let progress = |file: &ModelFact| file.text.split(';').next().map(str::to_owned);
    let files = files.map(|it| (it.name.to_string(), progress(it).unwrap_or_default()));
    files.collect()
}

pub(crate) async fn status(State(at): State<Listener>) -> Result<Response, ApiError> {
    let snapshot = snapshot(&at.gate).await?;
    let config = at.gate.front.config();
    let (version, why_not) = (&config.version, config.ready.why_not());
    let why_not = why_not.as_deref();
    let body = status_json(config.me, config.boot, version, why_not, &snapshot);
    Ok(ok(&body))
}

/// `GET /api/seen`: `seen` has the milliseconds since 1970 at which each member last had a session
/// with this node, by its id.
pub(crate) async fn seen(State(at): State<Listener>) -> Response {
    let seen = at.gate.front.config().node.last_seen().into_iter();
    let seen = seen.map(|(node, at)| (node.to_string(), at.0 / 1_000));
    ok(&json!({ "seen": seen.collect::<BTreeMap<_, _>>() }))
}

/// The work of the actors, and the steps of requests after a cursor.
pub(crate) async fn activity(
    State(at): State<Listener>,
    RawQuery(query): RawQuery,
) -> Result<Response, ApiError> {
    let after = match query.as_deref().filter(|query| !query.is_empty()) {
        None => 0,
        Some(query) => query
            .strip_prefix("after=")
            .and_then(|after| after.parse().ok())
            .ok_or_else(|| {
                let message = "use ?after=N, where N is `next` from an earlier response";
                ApiError::new(400, "invalid_query", message)
            })?,
    };
    let directory = at.gate.port.directory();
    let body = activity_json(&directory.work(true), &directory.request_steps(after));
    Ok(ok(&body))
}

pub(crate) async fn metrics(State(at): State<Listener>) -> Result<Response, ApiError> {
    let gate = &at.gate;
    let snapshot = snapshot(gate).await?;
    let (work, requests) = (gate.port.directory().work(false), gate.in_progress());
    let text = gate.front.metrics().render(&snapshot, &work, &requests);
    Ok(([(CONTENT_TYPE, OPEN_METRICS)], text).into_response())
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The node as it is. The observer itself is asked: those who watch a node see it whatever becomes
/// of its control socket.
pub(crate) async fn snapshot(gate: &Gate) -> Result<Arc<Snapshot>, ApiError> {
    let (query, asker) = (gate.front.mint_query(), observer::Asker::Gateway);
    let mut snapshots = gate.snapshots.subscribe();
    gate.port
        .tell(Message::Observer(observer::Input::Query { query, asker }));
    // The answer to a later query is newer, and so serves this one too.
    let answered = snapshots.wait_for(|(answered, _)| *answered >= query);
    match timeout(SNAPSHOT_WAIT, answered).await {
        Ok(Ok(answer)) => Ok(Arc::clone(&answer.1)),
        Ok(Err(_)) | Err(_) => Err(ApiError::overloaded(
            "The status is not available right now. Try again in a moment.",
        )),
    }
}

/// Peers that are asked whom they are connected to: as many as the page draws.
const PEERS_MAX: usize = 24;

/// The peers of a node, and how each is reached.
pub type Links = BTreeMap<NodeId, PathKind>;

/// What the management port needs of its node besides messages.
pub trait NodeAccess: fmt::Debug + Send + Sync {
    /// Whom these peers are connected to, as far as it is known now. What is old is asked again.
    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)>;

    /// Has the node carry out a request, as for a command, and waits for its answer.
    ///
    /// # Errors
    /// There is no answer.
    fn ask(&self, request: &Request) -> Result<Answer, NoAnswer>;

    /// Carries out a user's command, and waits for its answer.
    ///
    /// # Errors
    /// Why it was not carried out.
    fn run(&self, command: &Command) -> Result<serde_json::Value, CommandError>;

    /// The text of a document, of at most `most` bytes, and what it lacks.
    ///
    /// # Errors
    /// A sentence for its sender.
    fn document(&self, _file: &[u8], _most: usize) -> Result<(String, Vec<String>), String> {
        Err("This computer cannot read documents.".to_owned())
    }

    /// A picture as a JPEG.
    ///
    /// # Errors
    /// A sentence for its sender.
    fn picture(&self, _file: &[u8]) -> Result<Vec<u8>, String> {
        Err("This computer cannot convert pictures.".to_owned())
    }

    /// The networks to which this computer is attached now.
    fn local_networks(&self) -> Vec<LocalNetwork> {
        Vec::new()
    }

    /// What was stored last about phones and guests.
    ///
    /// # Errors
    /// The system's.
    fn read_visitors(&self) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }

    /// Stores that durably.
    ///
    /// # Errors
    /// The system's.
    fn write_visitors(&self, _bytes: &[u8]) -> io::Result<()> {
        Ok(())
    }

    /// The networks to which requests for the model `auto` may go. It reads the database.
    ///
    /// # Errors
    /// A sentence.
    fn auto_networks(&self) -> Result<Vec<messages::NetworkId>, String> {
        Ok(Vec::new())
    }

    /// Asks the actor that knows the owner's other computers. Nothing if the node has none.
    fn chats(&self, _request: chats::Request) -> Option<Result<chats::Answer, chats::Error>> {
        None
    }

    /// Has that actor open or move chats, and waits for the end.
    ///
    /// # Errors
    /// Why one of them has not arrived.
    fn fetch_chats(&self, _request: chats::Request) -> Result<(), chats::Error> {
        Err(chats::Error::NoLinks)
    }

    /// The folder for files that the page uploads. Nothing if the node sends no files.
    fn uploads(&self) -> Option<std::path::PathBuf> {
        None
    }

    /// Offers such a file to a computer, which is given by its id.
    ///
    /// # Errors
    /// Why it was not offered.
    fn send_file(&self, _file: &Path, _to: NodeId) -> Result<serde_json::Value, CommandError> {
        let (code, message) = (
            "not_supported",
            "This program does not send files.".to_owned(),
        );
        Err(CommandError { code, message })
    }

    /// What this node publishes about its computer.
    fn machine(&self) -> Machine {
        Machine::default()
    }

    /// What leaves, backs up and restores, and the node's folder.
    fn maintenance(&self) -> Option<(&dyn Maintenance, &Path)> {
        None
    }

    /// When each member last had a session with this node.
    fn last_seen(&self) -> BTreeMap<NodeId, Wall> {
        BTreeMap::new()
    }
}

/// Why a node does not answer a request of management.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoAnswer {
    /// It does not take requests at this moment.
    Closed,
    /// It took the request, and its answer is lost.
    Lost,
}

/// Has the node carry out a request.
pub(crate) async fn ask(gate: &Gate, request: Request) -> Result<Answer, ApiError> {
    let node = Arc::clone(&gate.front.config().node);
    let Ok(turn) = Arc::clone(&gate.management).try_acquire_owned() else {
        return Err(ApiError::overloaded(
            "mesh-node is handling too many changes. Try again in a moment.",
        ));
    };
    let asked = spawn_blocking(move || {
        let answer = node.ask(&request);
        drop(turn);
        answer
    });
    match asked.await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(NoAnswer::Closed)) => {
            let why = "mesh-node cannot handle this request right now. Try again in a moment.";
            Err(ApiError::overloaded(why))
        }
        Ok(Err(NoAnswer::Lost)) => Err(ApiError::unknown_outcome()),
        Err(_) => Err(ApiError::lost()),
    }
}

/// The response where a request is to be done or refused.
pub(crate) fn done(answer: &Answer) -> Result<Response, ApiError> {
    if *answer == Answer::Done {
        Ok(ok(&json!({ "done": true })))
    } else {
        Err(unexpected(answer))
    }
}

/// The error for an answer that is not the one that was asked for.
pub(crate) fn unexpected(answer: &Answer) -> ApiError {
    let refused = |why| ApiError::new(409, "refused", why);
    if let Answer::Refused(why) = answer {
        return refused(why);
    }
    if *answer == Answer::Changed {
        refused(CHANGED)
    } else {
        ApiError::overloaded("mesh-node gave an unexpected answer. Try again.")
    }
}

/// The peers in a node's snapshot. One that it meets in several networks is one.
#[must_use]
pub fn links_of(snapshot: &Snapshot) -> Links {
    let active = snapshot.peers().filter(|(_, _, fact)| fact.is_active());
    active
        .map(|(_, peer, fact)| (peer, fact.path.kind))
        .collect()
}

/// `GET /api/mesh`: `nodes[]` (node, `peers[]` (node, path)) of the peers that let this node look
/// in. An answer has what earlier ones have asked for.
pub(crate) async fn mesh(State(at): State<Listener>) -> Result<Response, ApiError> {
    let snapshot = snapshot(&at.gate).await?;
    let peers = links_of(&snapshot).into_keys();
    let peers: Vec<NodeId> = peers.take(PEERS_MAX).collect();
    let known = at.gate.front.config().node.connections(&peers);
    let nodes = known.iter().map(|(node, links)| {
        let peers = links.iter();
        let peers =
            peers.map(|(peer, path)| json!({ "node": peer.to_string(), "path": path_name(*path) }));
        json!({ "node": node.to_string(), "peers": peers.collect::<Vec<_>>() })
    });
    Ok(ok(&json!({ "nodes": nodes.collect::<Vec<_>>() })))
}

/// What the page may ask, as it sends it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Asked {
    Restart { actor: String },
    Disconnect { network: String, node: String },
    Load { model: String, loaded: bool },
}

/// `POST /api/actions`: does one thing, and answers when it is done.
pub(crate) async fn act(
    State(at): State<Listener>,
    Sent(asked): Sent<Asked>,
) -> Result<Response, ApiError> {
    let wrong = |what: &str| {
        ApiError::value(
            what,
            "Nothing with that name or id was found on this computer.",
        )
    };
    let request = match asked {
        Asked::Restart { actor } => {
            let all = at.gate.port.directory().addresses();
            let meant = all.into_iter().find(|it| it.to_string() == actor);
            let actor = meant.ok_or_else(|| wrong("actor"))?;
            Request::Restart { actor }
        }
        Asked::Disconnect { network, node } => Request::Disconnect {
            network: network.parse().map_err(|_| wrong("network"))?,
            peer: node.parse().map_err(|_| wrong("node"))?,
        },
        Asked::Load { model, loaded } => Request::Load {
            model,
            is_loaded: loaded,
        },
    };
    done(&ask(&at.gate, request).await?)
}
