//! Tracks requests that are awaiting a reply.

use kernel::{Awaited, Deadline, Outbox, sometimes};
use messages::library::{ANSWER_WAIT, Answer, Error, Request};
use messages::observer::Asker;
use messages::ports::{control, gateway};
use messages::{Message, Mono, QueryId, Token};
use serde::{Deserialize, Serialize};

/// Larger than the task queue's limit.
const WAITERS_MAX: usize = 1_024;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Waiters(Awaited<Token, Waiter>);

#[derive(Debug, Serialize, Deserialize)]
struct Waiter {
    query: QueryId,
    asker: Asker,
    /// The reply to send on timeout.
    late: Error,
}

impl Waiters {
    /// Returns false if there are too many waiters.
    pub(crate) fn add(
        &mut self,
        now: Mono,
        key: Token,
        query: QueryId,
        asker: Asker,
        request: &Request,
    ) -> bool {
        if self.0.len() >= WAITERS_MAX {
            return false;
        }
        let late = match request {
            Request::Load(model) | Request::Unload(model) | Request::Offer(model) => {
                Error::Pending(model.clone())
            }
            Request::Find(_) | Request::KeepLoaded { .. } | Request::List | Request::Measure => {
                Error::Busy
            }
        };
        let waiter = Waiter { query, asker, late };
        self.0.ask(key, now + ANSWER_WAIT, waiter);
        true
    }

    pub(crate) fn is_waiting(&self, key: Option<Token>) -> bool {
        key.is_some_and(|key| self.0.has(&key))
    }

    pub(crate) fn answer(&mut self, key: Token, answer: Answer, out: &mut Outbox) {
        if let Some(waiter) = self.0.answered(&key) {
            send(waiter.query, waiter.asker, answer, out);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.0.deadline("a request needs an answer")
    }

    pub(crate) fn expire(&mut self, now: Mono, out: &mut Outbox) {
        for (_, waiter) in self.0.take_late(now) {
            sometimes!(true, "library: a request outlasts its asker");
            send(waiter.query, waiter.asker, Err(waiter.late), out);
        }
    }
}

pub(crate) fn send(query: QueryId, asker: Asker, answer: Answer, out: &mut Outbox) {
    let answer = Box::new(control::Answer::Library(Box::new(answer)));
    out.tell(match asker {
        Asker::Control => Message::Control(control::Command::Answer { query, answer }),
        Asker::Gateway => Message::Gateway(gateway::Command::Answer { query, answer }),
    });
}
