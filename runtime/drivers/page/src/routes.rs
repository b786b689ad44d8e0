//! Which of the page's routes each listener has, and who may use them.

use crate::{
    bench, chat_options, computers, conversations, documents, downloads, maintenance, management,
    pages, records, tasks, turns, uploads,
};
use axum::Router;
use axum::extract::State;
use axum::response::Response;
use axum::routing::{get, post};
use driver_api::server::{ApiError, Listener, Named, Routes, Side, ok};

pub(crate) fn of(side: Side) -> Routes {
    let (clients, owner) = match side {
        Side::Api => (chat(), Router::new()),
        Side::Console => (
            console(),
            owners().merge(own_chat()).merge(maintenance::routes()),
        ),
        Side::Phone => (own_chat(), owners().merge(console())),
        Side::Guests => (any_chat().merge(conversations::list_route()), Router::new()),
    };
    Routes {
        open: pages::routes(side),
        clients,
        owner,
    }
}

/// What even a guest's chat needs besides models and answers.
fn any_chat() -> Router<Listener> {
    Router::new()
        .route("/names/{node}", get(name_of))
        .route("/chat/documents", post(documents::read))
        .route("/chat/pictures", post(documents::convert_picture))
        .merge(turns::routes())
        .merge(chat_options::routes())
}

fn chat() -> Router<Listener> {
    any_chat()
        .route("/chat/prompts", get(records::prompts_of_all_networks))
        .merge(conversations::routes())
}

/// The chat of the node's own user, which is all that a phone keeps.
fn own_chat() -> Router<Listener> {
    Router::new()
        .route("/api/session", post(maintenance::session))
        .nest("/console", chat())
}

fn console() -> Router<Listener> {
    records::routes().route("/api/status", get(management::status))
}

/// What the node does for whom, and the buttons of its page, are for its own user.
fn owners() -> Router<Listener> {
    Router::new()
        .route("/api/computers", get(computers::list))
        .route("/api/activity", get(management::activity))
        .route("/api/mesh", get(management::mesh))
        .route("/api/seen", get(management::seen))
        .route("/api/actions", post(management::act))
        .route("/api/bench", post(bench::run))
        .route("/api/tasks", post(tasks::run))
        .route("/api/files/{computer}/{name}", post(uploads::send))
        .route(
            "/api/downloads",
            get(downloads::list).post(downloads::change),
        )
}

/// What a node is called, for pages that show who answers.
async fn name_of(State(at): State<Listener>, node: Named) -> Result<Response, ApiError> {
    let node = node.ok().and_then(|node| node.0.parse().ok());
    let node = node.ok_or_else(|| ApiError::value("path", "use the computer's full id"))?;
    let name = at.gate.port.directory().names().node(node);
    Ok(ok(&serde_json::json!({ "name": name })))
}
