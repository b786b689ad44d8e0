//! What changes in a node's network, for the program that embeds it.

use crate::handle::{Member, Model};
use driver_api::Front;
use driver_handle::{Messenger, Notice};
use std::vec::IntoIter;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::watch;

/// A change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A member has connected.
    Online(Member),
    /// A member's connection has ended.
    Offline(Member),
    /// The models that can be asked from now on.
    Models(Vec<Model>),
    /// An actor has come or gone, or a tell of the handle has failed.
    Actor(actor::Event),
    /// The reader has fallen 4,096 events behind, and has missed some. The members and actors that
    /// are there now follow, as they do at the start.
    Lagged,
}

/// The events of one node.
#[derive(Debug)]
pub struct Events {
    messenger: Messenger,
    present: IntoIter<Notice>,
    notices: broadcast::Receiver<Notice>,
    front: Front,
    model_changes: watch::Receiver<()>,
    models: Vec<Model>,
}

impl Events {
    pub(crate) fn new(messenger: Messenger, front: Front) -> Self {
        let (present, notices) = messenger.subscribe();
        let mut model_changes = front.model_changes();
        model_changes.mark_changed();
        Self {
            messenger,
            present: present.into_iter(),
            notices,
            front,
            model_changes,
            models: Vec::new(),
        }
    }

    /// The next event; nothing once the node has stopped. It can be cancelled safely.
    pub async fn next(&mut self) -> Option<Event> {
        if let Some(notice) = self.present.find(|it| !is_internal(it)) {
            return Some(event_of(notice));
        }
        loop {
            tokio::select! {
                notice = self.notices.recv() => return match notice {
                    Ok(notice) if is_internal(&notice) => continue,
                    Ok(notice) => Some(event_of(notice)),
                    Err(RecvError::Closed) => None,
                    Err(RecvError::Lagged(_)) => {
                        let (present, notices) = self.messenger.subscribe();
                        (self.present, self.notices) = (present.into_iter(), notices);
                        Some(Event::Lagged)
                    }
                },
                Ok(()) = self.model_changes.changed() => {
                    let models = Model::all(&self.front);
                    if models != self.models {
                        self.models.clone_from(&models);
                        return Some(Event::Models(models));
                    }
                }
            }
        }
    }
}

/// Whether it is about the actors behind the chat page, which the program has not registered.
fn is_internal(notice: &Notice) -> bool {
    let Notice::Actor(actor::Event::Up(id) | actor::Event::Down(id, _)) = notice else {
        return false;
    };
    [
        turns::TURNS.untyped(),
        turns::LEASE.untyped(),
        turns::STEPS.untyped(),
        turns::DRAFTS.untyped(),
        turns::MCP.untyped(),
    ]
    .contains(&id.name)
}

fn event_of(notice: Notice) -> Event {
    match notice {
        Notice::Actor(event) => Event::Actor(event),
        Notice::Member(fact) if fact.is_here => Event::Online(Member::of(&fact)),
        Notice::Member(fact) => Event::Offline(Member::of(&fact)),
    }
}
