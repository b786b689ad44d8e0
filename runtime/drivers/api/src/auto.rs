//! The model `auto`. The router chooses it, within the networks that the gateway names.

use crate::ask::{Ask, Shape};
use crate::error::ApiError;
use crate::health::{loading, snapshot};
use crate::in_progress::Gate;
use messages::model_name::is_spelling_of;
use messages::router::Auto;
use messages::{Label, ModelAdvert, ModelId, NetworkId};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(crate) fn is_named(model: &str) -> bool {
    is_spelling_of(model, Auto::NAME)
}

/// Whether a request leaves the choice of a chat model to this node.
pub(crate) fn is_asked(ask: &Ask) -> bool {
    let writes = match ask.shape {
        Shape::Chat
        | Shape::Text
        | Shape::Responses
        | Shape::Messages
        | Shape::Count
        | Shape::OllamaChat
        | Shape::OllamaText
        | Shape::Tokens => true,
        Shape::Vectors
        | Shape::OllamaVectors
        | Shape::OllamaVector
        | Shape::Rerank
        | Shape::Infill
        | Shape::Transcript(_) => false,
    };
    writes && is_named(&ask.model)
}

pub(crate) async fn prepare(gate: &Gate, ask: &mut Ask) -> Result<(), ApiError> {
    let (networks, has_tools) = (networks(gate).await?, !ask.tools.is_empty());
    ask.model = Label::truncated(Auto::NAME);
    ask.auto = Some(Auto {
        networks,
        has_tools,
    });
    // If no model sees, earlier pictures become words, and a new one is refused with the reason.
    if ask.options.media.kind().is_some() {
        let allowed = allowed_models(gate, ask.auto.iter().flat_map(|it| &it.networks)).await?;
        let models = gate.front.models();
        let chats = models.iter().filter(|it| it.lineage.writes());
        let chats = chats.filter(|it| allowed.contains(&it.model));
        if let Some(model) = chats.max_by_key(|it| it.lineage.sees) {
            ask.fit(model)?;
        }
    }
    Ok(())
}

async fn networks(gate: &Gate) -> Result<Vec<NetworkId>, ApiError> {
    let node = Arc::clone(&gate.front.config().node);
    let read = spawn_blocking(move || node.auto_networks()).await;
    (read.map_err(|_| ApiError::lost())?).map_err(|why| ApiError::overloaded(&why.to_string()))
}

async fn allowed_models(
    gate: &Gate,
    networks: impl IntoIterator<Item = &NetworkId>,
) -> Result<BTreeSet<ModelId>, ApiError> {
    let networks = BTreeSet::from_iter(networks);
    let snapshot = snapshot(gate).await?;
    let own = snapshot.devices().flat_map(|(_, it)| it.models.iter());
    let peers = snapshot.peers();
    let peers = peers.filter(|(network, _, it)| networks.contains(network) && it.is_active());
    let others = peers.flat_map(|(_, _, it)| &it.inventory.models);
    let own = own.map(|it| it.model);
    let awake: BTreeSet<_> = own.chain(others.map(|it| it.model)).collect();
    let models = gate.front.models();
    let chats = models.iter().filter(|it| it.lineage.writes());
    if chats.clone().any(|it| awake.contains(&it.model)) {
        return Ok(awake);
    }
    // Only then does `auto` wake a computer.
    Ok(chats
        .filter(|it| it.compute.is_asleep())
        .map(|it| it.model)
        .collect())
}

/// Whether this computer has a model of that name. That of a member never gets the name's requests.
pub(crate) async fn is_own_model(gate: &Gate) -> Result<bool, ApiError> {
    let snapshot = snapshot(gate).await?;
    let mut own = snapshot.devices().flat_map(|(_, it)| it.models.iter());
    Ok(own.any(|it| is_named(&it.name)))
}

pub(crate) fn only_chats() -> ApiError {
    let message = "`auto` chooses only among chat models. Name a model for this request.";
    ApiError::new(404, "model_not_found", message).about("model")
}

pub(crate) async fn no_model(gate: &Gate) -> ApiError {
    if let Some((name, how_far)) = loading(gate).await.first() {
        return ApiError::loading(name, how_far);
    }
    let message = "No chat model is available. Get one on the page or with `mesh-node pull`, or \
                   join a network that has one. `auto` uses a community only after `mesh-node \
                   network --network NAME set auto on`.";
    ApiError::new(404, "model_not_found", message).about("model")
}

/// `GET /v1/models/auto`, for a client with tools. Under `mesh`: the `models` that may answer, the
/// best first; whether they were trained for `tools`; and the longest `context` among them.
pub(crate) async fn describe(gate: &Gate) -> Result<Value, ApiError> {
    let auto = Auto {
        networks: networks(gate).await?,
        has_tools: true,
    };
    let (allowed, models) = (
        allowed_models(gate, &auto.networks).await?,
        gate.front.models(),
    );
    let chats = models.iter().filter(|it| it.lineage.writes());
    let mut chats = Vec::from_iter(chats.filter(|it| allowed.contains(&it.model)));
    chats.sort_by_key(|it| std::cmp::Reverse(auto.quality(it)));
    let Some(tools) = chats.first().map(|it| it.details.calls_tools) else {
        return Err(no_model(gate).await);
    };
    let row = |it: &&ModelAdvert| json!({ "id": it.name, "context": it.context });
    chats.retain(|it| it.details.calls_tools == tools);
    Ok(json!({
        "id": Auto::NAME,
        "object": "model",
        "created": models.since.as_secs(),
        "owned_by": "mesh",
        "mesh": {
            "models": Vec::from_iter(chats.iter().map(row)),
            "tools": tools,
            "context": chats.iter().map(|it| it.context).max(),
        },
    }))
}
