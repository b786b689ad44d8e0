//! Pages for browsers, which ask this node as any other program does: a chat at the API, and the
//! page for the node's user at the management port, which has that chat too.

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::{self, HeaderName};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use driver_api::server::{Listener, Side};

/// The name of a file, and its text.
type File = (&'static str, &'static str);

macro_rules! files {
    ($($name:literal),+) => { &[$(($name, include_str!(concat!("pages/", $name)))),+] };
}

/// What both pages load.
const BOTH: &[File] = files![
    "page.css",
    "api.js",
    "dom.js",
    "login.js",
    "attachments.js",
    "chat.js",
    "chat-answer.js",
    "chat-errors.js",
    "chat-export.js",
    "chat-keys.js",
    "chat-messages.js",
    "chat-notes.js",
    "chat-running.js",
    "chat-storage.js",
    "chat-settings.js",
    "chat-tools.js",
    "chat-turn.js",
    "typeset.js",
    "chat-list.js",
    "chat-tree.js",
    "access.js",
    "markdown.js",
    "markdown-lexer.js",
    "markdown-maths.js",
    "marked.js"
];
const VIEWS: &[File] = files![
    "welcome.js",
    "chat-host.js",
    "computers.js",
    "computer.js",
    "inventory.js",
    "phones.js",
    "linked.js",
    "files.js",
    "maintenance.js",
    "updates.js",
    "limits.js",
    "lending.js",
    "catalog.js",
    "copies.js",
    "bench.js",
    "managed.js",
    "invitations.js",
    "people.js",
    "models.js",
    "settings.js",
    "together.js",
    "usage.js",
    "helpers.js",
    "inside.js",
    "node.js"
];
/// Each page with the script that it begins with.
const CHAT: &[File] = files!["chat.html", "chat-page.js"];
const CONSOLE: &[File] = files!["console.html", "console-page.js"];
/// Libraries that a page loads when an answer first has maths or code. `tools/npm/vendor.sh` copies
/// them from their packages.
const LIBRARIES: &[File] = &[
    ("highlight.js", include_str!("../vendor/highlight.min.js")),
    ("temml.css", include_str!("../vendor/Temml-Local.css")),
    (
        "temml.js",
        concat!(
            include_str!("../vendor/temml.min.js"),
            ";export default temml;"
        ),
    ),
];
const MATHS_FONT: &[u8] = include_bytes!("../vendor/Temml.woff2");

/// The page of a listener. Nothing in it is a secret: the API refuses a client without the key.
pub(crate) fn routes(side: Side) -> Router<Listener> {
    let (path, folder, own, views) = match side {
        Side::Api | Side::Guests => ("/chat", "chat", CHAT, &[][..]),
        Side::Console | Side::Phone => ("/", "console", CONSOLE, VIEWS),
    };
    let serve = |routes: Router<Listener>, path: &str, content_type: &'static str, text| {
        let answer = async move || (HEADERS, [(header::CONTENT_TYPE, content_type)], text);
        routes.route(path, get(answer))
    };
    let files = BOTH
        .iter()
        .chain(views)
        .chain(LIBRARIES)
        .copied()
        .chain([("page.js", own[1].1)]);
    let font = async || (HEADERS, [(header::CONTENT_TYPE, "font/woff2")], MATHS_FONT);
    let routes = Router::new().route(&format!("/{folder}/Temml.woff2"), get(font));
    files.fold(
        serve(routes, path, HTML, own[0].1),
        |routes, (name, text)| {
            let content_type = if name.ends_with(".css") { CSS } else { SCRIPT };
            serve(routes, &format!("/{folder}/{name}"), content_type, text)
        },
    )
}

/// The way from a path of the chat page that ends with a slash: the page's links begin in the
/// folder that it stands in, so that another server can show it below a path of its own.
pub(crate) fn moved(side: Side, path: &str) -> Option<Response> {
    let is_moved = matches!(side, Side::Api | Side::Guests) && path == "/chat/";
    let to = [(header::LOCATION, "../chat")];
    is_moved.then(|| (StatusCode::PERMANENT_REDIRECT, to).into_response())
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The page loads nothing from elsewhere and sends nothing there, whatever a model writes, and no
/// other page shows it within itself.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; \
         font-src 'self'; connect-src 'self'; form-action 'none'; base-uri 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    // A newer program has a newer page.
    (header::CACHE_CONTROL, "no-cache"),
];
