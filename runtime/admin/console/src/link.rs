//! Questions to the node, answered beside the screen.

use crate::Place;
use driver_control::{ClientError, Request, Response, ask_at};
use messages::NodeId;
use messages::activity::Cursor;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How often the node is asked what is new: a view that lags by more looks stuck.
const EVERY: Duration = Duration::from_millis(500);
/// How often another node is asked, which costs each time a connection.
const EVERY_REMOTE: Duration = Duration::from_secs(1);

/// What is asked, and of which node besides that of the console.
type Asked = (Option<NodeId>, Request);
/// What was asked, and the answer.
pub(crate) type Answered = (Asked, Result<Response, ClientError>);

/// The way to the node. One question is on it at a time.
#[derive(Debug)]
pub(crate) struct Link {
    ask: Sender<Asked>,
    answers: Receiver<Answered>,
    begun: Instant,
    /// When the node was last asked what is new; while it has not answered, `waits`.
    asked: Instant,
    waits: bool,
    every: Duration,
}

impl Link {
    pub(crate) fn new(place: &Place) -> Self {
        let (sender, requests) = channel::<Asked>();
        let (answer, answers) = channel();
        let place = place.clone();
        let every = match place.node {
            Some(_) => EVERY_REMOTE,
            None => EVERY,
        };
        // It ends with the link, or when it has answered one question more.
        thread::spawn(move || {
            for (node, request) in requests {
                let of = node.or(place.node);
                let answered = ask_at(&place.home, of, &request);
                if answer.send(((node, request), answered)).is_err() {
                    return;
                }
            }
        });
        let now = now();
        Self {
            ask: sender,
            answers,
            begun: now,
            asked: now,
            waits: false,
            every,
        }
    }

    /// The time since the console began.
    pub(crate) fn elapsed(&self) -> Duration {
        now() - self.begun
    }

    /// How long the node has not answered what is new.
    pub(crate) fn waits(&self) -> Duration {
        match self.waits {
            true => now() - self.asked,
            false => Duration::ZERO,
        }
    }

    pub(crate) fn order(&self, request: Request) {
        self.order_of(None, request);
    }

    /// Asks another node, if one is named.
    pub(crate) fn order_of(&self, node: Option<NodeId>, request: Request) {
        // The thread lives as long as this link.
        let _ = self.ask.send((node, request));
    }

    /// What was answered. Asks what is new after the cursor when it is time.
    pub(crate) fn answers(&mut self, after: Cursor) -> Vec<Answered> {
        let answers: Vec<Answered> = self.answers.try_iter().collect();
        let is_view = |((_, request), _): &Answered| matches!(request, Request::Inspect(_));
        if answers.iter().any(is_view) {
            self.waits = false;
        } else if !self.waits && now() - self.asked >= self.every {
            self.waits = true;
            self.asked = now();
            self.order(Request::Inspect(Some(after)));
        }
        answers
    }
}

#[expect(clippy::disallowed_methods, reason = "a console shows real time")]
fn now() -> Instant {
    Instant::now()
}
