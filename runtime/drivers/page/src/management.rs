//! The management port, except for what members share: the node's status and work, who is connected
//! to whom, and what a browser that is logged in may have the node do.

use crate::WebPage;
use crate::status::{activity_json, status_json};
use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::response::Response;
use driver_api::server::{ApiError, Gate, Listener, Sent, ok, path_name, snapshot};
use driver_api::{Links, links_of};
use messages::NodeId;
use messages::ports::transport::PathKind;
use operations::{ActorError, Disconnect, Error, Node, Restart, SetLoaded};
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(crate) async fn status(State(at): State<Listener>) -> Result<Response, ApiError> {
    let snapshot = snapshot(&at.gate).await?;
    let config = at.gate.front.config();
    let (version, why_not) = (&config.version, config.ready.why_not());
    let why_not = why_not.as_deref();
    let body = status_json(config.me, config.boot, version, why_not, &snapshot);
    Ok(ok(&body))
}

driver_api::replies! {
    pub(crate) struct Seen(seen: BTreeMap<String, u64>) {
        /// Each member's last session with this node, in milliseconds since 1970.
        seen: BTreeMap<String, u64> = seen,
    }

    /// Only peers that let this node look in. A reply has what earlier requests have fetched.
    pub(crate) struct Mesh(known: &[(NodeId, Links)]) {
        nodes: Vec<MeshNode> = known.iter().map(MeshNode::new).collect(),
    }

    struct MeshNode((node, links): &(NodeId, Links)) {
        node: String = node.to_string(),
        peers: Vec<MeshLink> = links.iter().map(MeshLink::new).collect(),
    }

    struct MeshLink((node, path): (&NodeId, &PathKind)) {
        node: String = node.to_string(),
        path: &'static str = path_name(*path),
    }
}

pub(crate) async fn seen(State(at): State<Listener>) -> Response {
    let seen = at.gate.front.config().node.last_seen().into_iter();
    let seen = seen.map(|(node, at)| (node.to_string(), at.0 / 1_000));
    ok(&Seen::new(seen.collect()))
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

/// Peers that are asked whom they are connected to: as many as the page draws.
const PEERS_MAX: usize = 24;

/// Runs operations on a thread, unless too many are running.
pub(crate) async fn run<T: Send + 'static>(
    gate: &Gate,
    node: &Arc<Node>,
    work: impl FnOnce(&Node) -> T + Send + 'static,
) -> Result<T, ApiError> {
    let Ok(turn) = Arc::clone(&gate.management).try_acquire_owned() else {
        return Err(ApiError::overloaded(
            "mesh-node is handling too many changes. Try again in a moment.",
        ));
    };
    let node = Arc::clone(node);
    let done = spawn_blocking(move || (work(&node), turn).0).await;
    done.map_err(|_| ApiError::lost())
}

/// The reply of a route whose operation has failed.
pub(crate) fn failed(why: Error) -> ApiError {
    if let Error::Edit(why) = why {
        return why.into();
    }
    let message = why.to_string();
    let Error::Actor(why) = why else {
        return ApiError::new(409, "refused", &message);
    };
    match why {
        ActorError::Timeout => ApiError::unknown_outcome(),
        ActorError::Restarting | ActorError::NoNetwork => ApiError::overloaded(&message),
        ActorError::Refused(_) => ApiError::new(409, "refused", &message),
    }
}

pub(crate) async fn mesh(State(at): State<Listener>) -> Result<Response, ApiError> {
    let snapshot = snapshot(&at.gate).await?;
    let peers = links_of(&snapshot).into_keys();
    let peers: Vec<NodeId> = peers.take(PEERS_MAX).collect();
    let known = at.gate.front.config().node.connections(&peers);
    Ok(ok(&Mesh::new(&known)))
}

/// What the page may ask, as it sends it.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Asked {
    Restart { actor: String },
    Disconnect { network: String, node: String },
    Load { model: String, loaded: bool },
}

/// Does one thing, and answers when it is done.
pub(crate) async fn act(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    Sent(asked): Sent<Asked>,
) -> Result<Response, ApiError> {
    let wrong = |what: &str| {
        ApiError::value(
            what,
            "Nothing with that name or id was found on this computer.",
        )
    };
    let (gate, own) = (&at.gate, &page.node);
    let done = match asked {
        Asked::Restart { actor } => {
            let all = gate.port.directory().addresses();
            let meant = all.into_iter().find(|it| it.to_string() == actor);
            let actor = meant.ok_or_else(|| wrong("actor"))?;
            run(gate, own, move |it| it.get(Restart { actor })).await?
        }
        Asked::Disconnect { network, node } => {
            let network = network.parse().map_err(|_| wrong("network"))?;
            let peer = node.parse().map_err(|_| wrong("node"))?;
            run(gate, own, move |it| it.get(Disconnect { network, peer })).await?
        }
        Asked::Load { model, loaded } => {
            run(gate, own, move |it| it.get(SetLoaded { model, loaded })).await?
        }
    };
    done.map(|()| driver_api::server::done()).map_err(failed)
}
