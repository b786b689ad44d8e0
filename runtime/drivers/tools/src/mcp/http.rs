//! Servers that speak streamable HTTP.

use super::Server;
use super::repair::{MESSAGE_BYTES_MAX, repaired};
use n0_future::boxed::BoxStream;
use n0_future::{StreamExt, stream};
use reqwest::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::redirect::{Attempt, Policy};
use rmcp::model::{ClientJsonRpcMessage, ClientRequest};
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::{
    SseError, StreamableHttpClient, StreamableHttpClientTransportConfig, StreamableHttpError,
    StreamableHttpPostResponse as Posted,
};
use sse_stream::{Sse, SseStream};
use std::error::Error;
use std::io;
use std::sync::Arc;

/// The page leaves out sentences with code in them, so this names none.
const BRIDGE: &str = "connect through the program mcp-remote, as “Tools in a chat” describes";
/// A server adds a slash, and perhaps a version.
const REDIRECTS_MAX: usize = 3;

pub(super) type Failure = StreamableHttpError<reqwest::Error>;
type Events = BoxStream<Result<Sse, SseError>>;
#[expect(clippy::disallowed_types, reason = "rmcp's trait takes it")]
type Headers = std::collections::HashMap<HeaderName, HeaderValue>;

/// rmcp's own client, except that results are repaired.
#[derive(Clone, Debug)]
pub(super) struct Client(reqwest::Client);

pub(super) fn transport(server: &Server) -> Result<StreamableHttpClientTransport<Client>, String> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Only the origin in the settings may get a call, or the headers. Other codes drop the body.
    let redirect = |it: Attempt<'_>| {
        let is_near = it
            .previous()
            .iter()
            .all(|url| url.origin() == it.url().origin());
        let keeps_body = [307, 308].contains(&it.status().as_u16());
        match is_near && keeps_body && it.previous().len() <= REDIRECTS_MAX {
            true => it.follow(),
            false => it.stop(),
        }
    };
    let client = reqwest::Client::builder().redirect(Policy::custom(redirect));
    // Loading the system's certificates fails where there are none.
    let client = match server.url.as_str().starts_with("http:") {
        true => client.tls_certs_only([]),
        false => client,
    };
    let client = client.no_proxy().build();
    let client = client.map_err(|it| it.source().unwrap_or(&it).to_string())?;
    let mut config = StreamableHttpClientTransportConfig::with_uri(server.url.as_str())
        // That would send a call again.
        .reinit_on_expired_session(false);
    for (name, value) in &server.headers {
        let header = name.parse().ok().zip(value.parse().ok());
        let (name, value) = header.ok_or_else(|| format!("its header {name} is not valid."))?;
        config.custom_headers.insert(name, value);
    }
    Ok(StreamableHttpClientTransport::with_client(
        Client(client),
        config,
    ))
}

pub(super) fn status_of(failure: &Failure) -> Option<u16> {
    let text = failure.to_string();
    text.split_once("HTTP ")?.1.get(..3)?.parse().ok()
}

/// What has happened, and what the user can do.
pub(super) fn explain(failure: &Failure) -> String {
    let needs_login = matches!(
        failure,
        Failure::AuthRequired(_) | Failure::InsufficientScope(_)
    );
    let is_other = matches!(failure, Failure::UnexpectedContentType(_));
    match (failure, status_of(failure)) {
        (Failure::Client(error), _) => {
            let causes = std::iter::successors(error.source(), |it| (*it).source());
            let cause = causes
                .last()
                .map(|it| format!(" ({it})"))
                .unwrap_or_default();
            format!("its address cannot be reached{cause}.")
        }
        (_, status) if needs_login || matches!(status, Some(401 | 403)) => format!(
            "it needs a key or a login. Put a valid key in its headers. mesh-node cannot log in \
             with OAuth itself: for that, {BRIDGE}."
        ),
        (_, Some(300..400)) => {
            "it redirects to another address. Enter that one in config.toml.".to_owned()
        }
        (_, status) if is_other || matches!(status, Some(400 | 404..=406)) => format!(
            "its address does not speak streamable HTTP. That one usually ends in /mcp. If the \
             server only has the older SSE transport, {BRIDGE}."
        ),
        (_, Some(status)) => format!("it answered with the HTTP status {status}."),
        _ => "its answer is not valid.".to_owned(),
    }
}

fn repaired_events(events: Events) -> Events {
    let repair = |it: Sse| Sse {
        data: it.data.map(|it| repaired(it.as_bytes())),
        ..it
    };
    Box::pin(events.map(move |it| it.map(repair)))
}

impl Client {
    async fn call(
        &self,
        uri: &str,
        call: &ClientJsonRpcMessage,
        session: Option<&str>,
        headers: Headers,
    ) -> Result<Posted, Failure> {
        let request = self.0.post(uri).headers(HeaderMap::from_iter(headers));
        let request = session
            .into_iter()
            .fold(request, |it, id| it.header("mcp-session-id", id));
        let request = request.header(ACCEPT, "text/event-stream, application/json");
        let response = request.json(call).send().await?;
        let kind = response.headers().get(CONTENT_TYPE);
        let is_stream = kind.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"));
        match response.status().as_u16() {
            202 | 204 => return Ok(Posted::Accepted),
            404 if session.is_some() => return Err(Failure::SessionExpired),
            _ => {}
        }
        let parts = stream::try_unfold((response, 0), async |(mut response, before)| {
            let part = response.chunk().await.map_err(io::Error::other)?;
            let all = before + part.as_ref().map_or(0, |it| it.len());
            match all > MESSAGE_BYTES_MAX {
                true => Err(io::Error::from(io::ErrorKind::FileTooLarge)),
                false => Ok(part.map(|it| (it, (response, all)))),
            }
        });
        if is_stream {
            let events = Box::pin(SseStream::from_bytes_stream(parts));
            return Ok(Posted::Sse(repaired_events(events), None));
        }
        let body: Vec<_> = Box::pin(parts).try_collect().await?;
        Ok(Posted::Json(
            serde_json::from_str(&repaired(&body.concat()))?,
            None,
        ))
    }
}

impl StreamableHttpClient for Client {
    type Error = reqwest::Error;

    async fn post_message(
        &self,
        uri: Arc<str>,
        message: ClientJsonRpcMessage,
        session: Option<Arc<str>>,
        key: Option<String>,
        headers: Headers,
    ) -> Result<Posted, Failure> {
        if let ClientJsonRpcMessage::Request(it) = &message
            && matches!(it.request, ClientRequest::CallToolRequest(_))
        {
            return self.call(&uri, &message, session.as_deref(), headers).await;
        }
        let posted = self
            .0
            .post_message(uri, message, session, key, headers)
            .await?;
        if let Posted::Sse(events, session) = posted {
            return Ok(Posted::Sse(repaired_events(events), session));
        }
        Ok(posted)
    }

    async fn delete_session(
        &self,
        uri: Arc<str>,
        session: Arc<str>,
        key: Option<String>,
        headers: Headers,
    ) -> Result<(), Failure> {
        self.0.delete_session(uri, session, key, headers).await
    }

    async fn get_stream(
        &self,
        uri: Arc<str>,
        session: Option<Arc<str>>,
        last_event: Option<String>,
        key: Option<String>,
        headers: Headers,
    ) -> Result<Events, Failure> {
        let events = self.0.get_stream(uri, session, last_event, key, headers);
        events.await.map(repaired_events)
    }
}
