//! Questions of clients' requests to actors.

use crate::in_progress::Gate;
use host::Locked;
use messages::ports::control::Answer;
use messages::{Message, QueryId};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The requests that wait for an actor: one for each connection at most.
#[derive(Debug, Default)]
pub(crate) struct Queries(Mutex<BTreeMap<QueryId, oneshot::Sender<Answer>>>);

impl Queries {
    pub(crate) fn answer(&self, query: QueryId, answer: Answer) {
        let waiter = self.0.locked().remove(&query);
        if let Some(waiter) = waiter {
            // A client that has left needs no answer.
            let _ = waiter.send(answer);
        }
    }

    /// Ends the wait for an answer that cannot come.
    pub(crate) fn forget(&self, query: QueryId) {
        self.0.locked().remove(&query);
    }
}

/// Forgets a query when its client leaves.
struct Waiting<'a>(&'a Queries, QueryId);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.forget(self.1);
    }
}

/// Sends a query, and waits for its answer for this time at most.
pub(crate) async fn ask(
    gate: &Gate,
    message: impl FnOnce(QueryId) -> Message,
    wait: Duration,
) -> Option<Answer> {
    let (query, (sender, receiver)) = (gate.front.mint_query(), oneshot::channel());
    gate.queries.0.locked().insert(query, sender);
    let _waiting = Waiting(&gate.queries, query);
    gate.port.tell(message(query));
    timeout(wait, receiver).await.ok()?.ok()
}
