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
#[derive(Debug)]
pub(crate) struct Queries<A = Answer>(Mutex<BTreeMap<QueryId, oneshot::Sender<A>>>);

impl<A> Default for Queries<A> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<A> Queries<A> {
    /// Has a query sent, and waits for its answer for this time at most.
    pub(crate) async fn ask(
        &self,
        query: QueryId,
        send: impl FnOnce(),
        wait: Duration,
    ) -> Option<A> {
        let (sender, receiver) = oneshot::channel();
        self.0.locked().insert(query, sender);
        let _waiting = Waiting(self, query);
        send();
        timeout(wait, receiver).await.ok()?.ok()
    }

    /// Ends all waits.
    pub(crate) fn clear(&self) {
        self.0.locked().clear();
    }

    pub(crate) fn answer(&self, query: QueryId, answer: A) {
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
struct Waiting<'a, A>(&'a Queries<A>, QueryId);

impl<A> Drop for Waiting<'_, A> {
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
    let query = gate.front.mint_query();
    gate.queries
        .ask(query, || gate.port.tell(message(query)), wait)
        .await
}
