//! Which of the page's routes each listener has, and who may use them.

use crate::{
    bench, chat_options, computers, conversations, documents, downloads, maintenance, management,
    pages, records, status, tasks, turns, uploads,
};
use axum::extract::State;
use axum::response::Response;
use driver_api::server::{
    Acknowledgement, Api, ApiError, Listener, Named, Routes, Side, document, ok,
};
use serde_json::Value;

/// The OpenAPI documents of the API's port and of the management port.
#[must_use]
pub fn openapi() -> [Value; 2] {
    [Side::Api, Side::Console].map(|side| document(side, of(side)))
}

pub(crate) fn of(side: Side) -> Routes {
    let (clients, owner) = match side {
        Side::Api => (chat(), Api::default()),
        Side::Console => (
            console(),
            owners().merge(own_chat()).merge(maintenance::routes()),
        ),
        Side::Phone => (own_chat(), owners().merge(console())),
        Side::Guests => (
            any_chat().merge(conversations::list_route()),
            Api::default(),
        ),
    };
    Routes {
        open: Api::default().map(|_| pages::routes(side)),
        clients,
        owner,
    }
}

/// What even a guest's chat needs besides models and answers.
fn any_chat() -> Api {
    Api::default()
        .route("GET /names/{node}", "Read a computer's name.", name_of)
        .reply::<ComputerName>()
        .route(
            "POST /chat/documents",
            "Extract a document's text.",
            documents::read,
        )
        .upload("application/octet-stream")
        .reply::<documents::Extracted>()
        .route(
            "POST /chat/pictures",
            "Convert a picture.",
            documents::convert_picture,
        )
        .upload("application/octet-stream")
        .download("image/jpeg")
        .merge(turns::routes())
        .merge(chat_options::routes())
}

fn chat() -> Api {
    any_chat()
        .route(
            "GET /chat/prompts",
            "List the prompts of all networks.",
            records::prompts_of_all_networks,
        )
        .reply::<records::AllPrompts>()
        .merge(conversations::routes())
}

/// The chat of the node's own user, which is all that a phone keeps.
fn own_chat() -> Api {
    Api::default()
        .route(
            "POST /api/session",
            "Read this browser's rights.",
            maintenance::session,
        )
        .reply::<maintenance::Session>()
        .nest("/console", chat())
}

fn console() -> Api {
    records::routes()
        .route(
            "GET /api/status",
            "Read the node's status.",
            management::status,
        )
        .reply::<status::Status>()
}

/// What the node does for whom, and the buttons of its page, are for its own user.
fn owners() -> Api {
    Api::default()
        .route(
            "GET /api/computers",
            "List hardware and models.",
            computers::list,
        )
        .reply::<computers::Computers>()
        .route(
            "GET /api/activity",
            "Read recent activity.",
            management::activity,
        )
        .query("after")
        .reply::<status::Activity>()
        .route("GET /api/mesh", "List the peers' peers.", management::mesh)
        .reply::<management::Mesh>()
        .route(
            "GET /api/seen",
            "Read when members were online.",
            management::seen,
        )
        .reply::<management::Seen>()
        .route(
            "POST /api/actions",
            "Run a console's action.",
            management::act,
        )
        .body::<management::Asked>()
        .reply::<Acknowledgement>()
        .route("POST /api/bench", "Measure a model.", bench::run)
        .body::<bench::Wanted>()
        .lines::<bench::BenchLine>()
        .route("POST /api/tasks", "Run an operation.", tasks::run)
        .body::<operations::Task>()
        .reply::<tasks::TaskOutput>()
        .route(
            "POST /api/files/{computer}/{name}",
            "Offer a file to a member.",
            uploads::send,
        )
        .query("modified")
        .upload("application/octet-stream")
        .reply::<operations::Transfer>()
        .route("GET /api/downloads", "List the downloads.", downloads::list)
        .reply::<operations::DownloadList>()
        .route(
            "POST /api/downloads",
            "Start or forget a download.",
            downloads::change,
        )
        .body::<downloads::Wanted>()
        .reply::<operations::DownloadList>()
}

driver_api::replies! {
    struct ComputerName(name: String) {
        name: String = name,
    }
}

/// What a node is called, for pages that show who answers.
async fn name_of(State(at): State<Listener>, node: Named) -> Result<Response, ApiError> {
    let node = node.ok().and_then(|node| node.0.parse().ok());
    let node = node.ok_or_else(|| ApiError::value("path", "use the computer's full id"))?;
    let name = at.gate.port.directory().names().node(node);
    Ok(ok(&ComputerName::new(name)))
}
