//! Questions to the node, answered beside the screen.

use crate::Place;
use messages::activity::{Activity, Cursor};
use messages::gossip_store::Shared;
use messages::ports::control::TicketRow;
use messages::{NodeId, access};
use operations::{
    Disconnect, Error, ListAccess, Node, NodeStatus, Outcome, ReadRecords, Restart, RevokeAccess,
    RevokeTicket, SetLoaded, Stop, Store, TicketRows, View,
};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How often the node is asked what is new: a view that lags by more looks stuck.
const EVERY: Duration = Duration::from_millis(500);
/// How often another node is asked, which costs each time a connection.
const EVERY_REMOTE: Duration = Duration::from_secs(1);

/// The operations of a console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    View(Cursor),
    Access,
    Tickets,
    /// With a peer, its records and not those of the console's node.
    Records(Option<NodeId>, ReadRecords),
    Restart(Restart),
    Disconnect(Disconnect),
    Store(Store),
    RevokeAccess(RevokeAccess),
    RevokeTicket(RevokeTicket),
    SetLoaded(SetLoaded),
    Stop,
}

/// What they return.
#[derive(Debug)]
pub(crate) enum Answer {
    View(Box<Result<(NodeStatus, Activity), Error>>),
    Access(Vec<access::Row>),
    Tickets(Vec<TicketRow>),
    Records(Option<NodeId>, ReadRecords, Box<Shared>),
    /// Whether the change is still unsaved.
    Done(Result<bool, Error>),
}

impl Order {
    fn run(self, node: &Node, at: Option<NodeId>) -> Result<Answer, Error> {
        fn done<T>(outcome: &Outcome<T>) -> Answer {
            Answer::Done(Ok(outcome.is_unsaved))
        }
        Ok(match self {
            Self::View(after) => {
                Answer::View(node.run_at(at, View { after }).map(|it| it.value).into())
            }
            Self::Access => Answer::Access(node.run_at(at, ListAccess {})?.value.access),
            Self::Tickets => Answer::Tickets(node.run_at(at, TicketRows { network: None })?.value),
            Self::Records(peer, read) => {
                let shared = node.run_at(peer.or(at), read.clone())?.value;
                Answer::Records(peer, read, shared.into())
            }
            Self::Restart(it) => done(&node.run_at(at, it)?),
            Self::Disconnect(it) => done(&node.run_at(at, it)?),
            Self::Store(it) => done(&node.run_at(at, it)?),
            Self::RevokeAccess(it) => done(&node.run_at(at, it)?),
            Self::RevokeTicket(it) => done(&node.run_at(at, it)?),
            Self::SetLoaded(it) => done(&node.run_at(at, it)?),
            Self::Stop => done(&node.run_at(at, Stop {})?),
        })
    }
}

/// The way to the node. One question is on it at a time.
#[derive(Debug)]
pub(crate) struct Link {
    ask: Sender<Order>,
    answers: Receiver<Answer>,
    begun: Instant,
    /// When the node was last asked what is new; while it has not answered, `waits`.
    asked: Instant,
    waits: bool,
    every: Duration,
}

impl Link {
    pub(crate) fn new(place: &Place) -> Self {
        let (sender, orders) = channel::<Order>();
        let (answer, answers) = channel();
        let place = place.clone();
        let every = match place.node {
            Some(_) => EVERY_REMOTE,
            None => EVERY,
        };
        // It ends with the link, or when it has answered one question more.
        thread::spawn(move || {
            let node = Node::new(&place.home);
            for order in orders {
                let answered = order.run(&node, place.node);
                if answer
                    .send(answered.unwrap_or_else(|why| Answer::Done(Err(why))))
                    .is_err()
                {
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

    pub(crate) fn order(&self, order: Order) {
        // The thread lives as long as this link.
        let _ = self.ask.send(order);
    }

    /// What was answered. Asks what is new after the cursor when it is time.
    pub(crate) fn answers(&mut self, after: Cursor) -> Vec<Answer> {
        let answers: Vec<Answer> = self.answers.try_iter().collect();
        if answers.iter().any(|it| matches!(it, Answer::View(_))) {
            self.waits = false;
        } else if !self.waits && now() - self.asked >= self.every {
            self.waits = true;
            self.asked = now();
            self.order(Order::View(after));
        }
        answers
    }
}

#[expect(clippy::disallowed_methods, reason = "a console shows real time")]
fn now() -> Instant {
    Instant::now()
}
