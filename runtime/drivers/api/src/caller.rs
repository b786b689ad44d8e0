//! Who has sent a request. Its answer ends as soon as that party's access does.

use crate::access::Restarting;
use crate::api::Listener;
use crate::completion::Arrival;
use crate::config::ApiKey;
use crate::error::ApiError;
use crate::front::Side;
use crate::guard;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{Extensions, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use lending::{Key, KeyKind};
use messages::access::{Input, Table, USE_STEP};
use messages::{Digest, Message, Name, Wall};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Whose key a request carries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// It has none that this port knows.
    #[default]
    Unknown,
    /// Its key cannot be checked, because the actor for access is down.
    Unchecked,
    /// The API key of the settings.
    ApiKey,
    /// An API key with a name.
    Key(Name, KeyKind),
    /// A browser of the node's user.
    Browser,
    /// A phone of that user.
    Phone {
        /// Whether it may manage at the moment.
        manages: bool,
    },
    /// Somebody with the chat link.
    Guest,
}

impl Caller {
    /// The caller of the request with these extensions.
    #[must_use]
    pub fn of(extensions: &Extensions) -> &Self {
        extensions.get().unwrap_or(&Self::Unknown)
    }

    /// Whether it is the node's own user, and may manage.
    #[must_use]
    pub const fn is_owner(&self) -> bool {
        matches!(
            self,
            Self::ApiKey | Self::Browser | Self::Phone { manages: true }
        )
    }

    /// Finds the caller by the best of a request's keys. An app may add one of its own.
    pub(crate) async fn identify(at: &Listener, request: &mut Request) -> Self {
        let keys = Vec::from_iter(guard::all_given(request.headers()).map(str::to_owned));
        let wants_metrics = request.uri().path() == "/metrics";
        let mut found = Vec::new();
        for key in &keys {
            let mut caller = Self::with_key(at, key).await;
            if caller.is_suspended(at, request, key) {
                caller = Self::Unknown;
            }
            let rank = match caller {
                Self::Unchecked => return caller,
                // A revoked key is refused even where none is needed.
                Self::Unknown => u8::from(key.starts_with(Key::PREFIX)),
                Self::Key(_, KeyKind::Metrics) if wants_metrics => 4,
                Self::Key(_, KeyKind::Metrics) => 2,
                Self::ApiKey | Self::Key(..) | Self::Browser | Self::Phone { .. } | Self::Guest => {
                    3
                }
            };
            found.push((rank, key, caller));
        }
        let best = found.into_iter().rev().max_by_key(|it| it.0);
        best.map_or(Self::Unknown, |(_, key, caller)| {
            guard::keep_only(request.headers_mut(), key);
            caller
        })
    }

    /// A backup may hold keys that were revoked or replaced since. The lender suspends a network's
    /// keys, and the owner needs the API key on this computer.
    fn is_suspended(&self, at: &Listener, request: &Request, given: &str) -> bool {
        let is_from_backup = match self {
            Self::ApiKey => !guard::is_local(request),
            Self::Key(name, _) => !messages::SharedKey::is_id(name, ApiKey::digest_of(given)),
            Self::Unknown | Self::Unchecked | Self::Browser | Self::Phone { .. } | Self::Guest => {
                false
            }
        };
        is_from_backup && at.gate.front.config().node.is_restored()
    }

    async fn with_key(at: &Listener, given: &str) -> Self {
        let front = &at.gate.front;
        // The key file's key may be guessable, and opens everything.
        let is_api_key = matches!(at.side, Side::Api | Side::Console)
            && !at.is_public
            && front.config().api_key.is_some_and(|it| it.matches(given));
        let table = match at.side {
            Side::Api if given.starts_with(Key::PREFIX) => front.table(|it| it.keys.is_some()),
            // Most clients must send some key, even where none is needed.
            Side::Api if !is_api_key => return Self::Unknown,
            Side::Api | Side::Console | Side::Guests | Side::Phone => front.table(|_| true),
        };
        let Ok((table, port)) = table.await else {
            return Self::Unchecked;
        };
        let (key, now) = (ApiKey::digest_of(given), port.now().wall);
        if at.is_public && table.clients.is_local_only(key) {
            return Self::Unknown;
        }
        if let Some(phone) = table.clients.phone(now, key)
            && now.since(phone.used) >= USE_STEP
        {
            port.tell(Message::Access(Input::Used(phone.id)));
        }
        Self::find(&table, at.side, key, now).unwrap_or(if is_api_key {
            Self::ApiKey
        } else {
            Self::Unknown
        })
    }

    /// Each kind of key opens one port. The keys are random, so the time that a comparison of
    /// their digests takes reveals nothing.
    fn find(table: &Table, side: Side, key: Digest, now: Wall) -> Option<Self> {
        let clients = &table.clients;
        match side {
            Side::Api => table
                .keys
                .iter()
                .flatten()
                .find(|(_, it)| it.digest == key)
                .map(|(name, it)| Self::Key(name.clone(), it.kind)),
            Side::Console => clients
                .all_browsers()
                .any(|it| *it == key)
                .then_some(Self::Browser),
            Side::Phone => clients.phone(now, key).map(|it| Self::Phone {
                manages: it.manages(now),
            }),
            Side::Guests => clients
                .visitors
                .guests
                .as_ref()?
                .opens(now, key)
                .then_some(Self::Guest),
        }
    }
}

/// Ends when the caller of this request loses its access. Nothing for a caller that cannot.
pub fn revocation(
    at: &Listener,
    request: &Request,
) -> Option<impl Future<Output = Result<(), Restarting>> + Send + use<>> {
    let is_revocable = !matches!(
        Caller::of(request.extensions()),
        Caller::Unknown | Caller::Unchecked | Caller::ApiKey
    );
    let key = ApiKey::digest_of(guard::given(request.headers()).filter(|_| is_revocable)?);
    let mut changes = at.gate.front.access().published.subscribe();
    let (port, side) = (at.gate.port.clone(), at.side);
    Some(async move {
        let has_ended = |table: &Table| {
            (side != Side::Api || table.keys.is_some())
                && Caller::find(table, side, key, port.now().wall).is_none()
        };
        // While the actor is down, a revocation of a named key would go unnoticed.
        while changes
            .wait_for(|it| it.port.is_none() && side == Side::Api || has_ended(&it.table))
            .await
            .is_ok_and(|it| !has_ended(&it.table))
        {
            if timeout(OUTAGE_MAX, changes.wait_for(|it| it.port.is_some()))
                .await
                .is_err()
            {
                return Err(Restarting);
            }
        }
        Ok(())
    })
}

/// Runs a request for as long as its caller is in the table.
pub(crate) async fn while_admitted(at: &Listener, request: Request, next: Next) -> Response {
    let Some(revocation) = revocation(at, &request) else {
        return next.run(request).await;
    };
    let id = request.extensions().get::<Arrival>().map(|it| it.id);
    let (gate, side) = (Arc::clone(&at.gate), at.side);
    let mut revoked = Box::pin(async move {
        if let Err(why) = revocation.await {
            return why.into();
        }
        id.into_iter().for_each(|id| gate.revoke(id));
        sleep(GRACE).await;
        refusal(side)
    });
    tokio::select! {
        biased;
        response = next.run(request) => match response.status() {
            // The page would ask its user for an API key.
            StatusCode::UNAUTHORIZED if side != Side::Api => refusal(side).into_response(),
            _ => response.map(|body| Body::new(Revocable(Some((body, revoked))))),
        },
        why = &mut revoked => why.into_response(),
    }
}

fn refusal(side: Side) -> ApiError {
    match side {
        Side::Api | Side::Guests => {
            ApiError::new(401, "invalid_api_key", REVOKED).because(crate::error::REVOKED)
        }
        Side::Console | Side::Phone => guard::not_logged_in(side),
    }
}

const REVOKED: &str = "This key or link was revoked.";
/// Answers for named keys outlast a restart of the actor that takes less than this.
const OUTAGE_MAX: Duration = Duration::from_millis(700);
/// The time in which a completion tells its client why it ends. Then any answer is cut off.
const GRACE: Duration = Duration::from_millis(300);

/// A body that breaks off when the future ends, so that no client takes it for a whole answer.
struct Revocable<F>(Option<(Body, Pin<Box<F>>)>);

impl<F: Future> HttpBody for Revocable<F> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.0
            .take_if(|(_, revoked)| revoked.as_mut().poll(cx).is_ready());
        match &mut self.0 {
            Some((body, _)) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(Some(Err(axum::Error::new(REVOKED)))),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.0
            .as_ref()
            .map(|(body, _)| body.size_hint())
            .unwrap_or_default()
    }
}
