//! Simulated stage connections of the transport.
//!
//! Frames bypass the packet layer. They arrive in order after the path's usual delay, are held
//! while the path is cut or the peer is frozen, and are lost when the last session between the two
//! nodes ends.

use super::DriverOut;
use crate::event::{Driven, Time};
use messages::ports::stage_link::{Command, End, Event, Link, UNSENT_MAX, WINDOW};
use messages::wire::stage::{FromHelper, ToHelper};
use messages::{Address, Message, NetworkId, NodeId, Token, splitter, stage_host};
use std::collections::{BTreeMap, VecDeque};

const ENDED: &str = "the connection has ended";

/// Identifies a connection at both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Id {
    owner_token: Token,
    opened: Time,
}

#[derive(Debug)]
enum Frame {
    ToHelper(ToHelper),
    ToOwner(FromHelper),
}

/// Frames delivered together from one end to the other.
#[derive(Debug)]
pub(crate) struct Flight {
    id: Id,
    to: End,
    frames: Vec<Frame>,
    is_first: bool,
    is_last: bool,
}

#[derive(Debug)]
struct Connection {
    id: Id,
    peer: NodeId,
    batches: Vec<Vec<Frame>>,
    /// Frames waiting for space in the actor's receive window.
    inbox: VecDeque<Frame>,
    window: usize,
    is_new: bool,
    is_flying: bool,
    is_closed_here: bool,
    is_closed_there: bool,
}

impl Connection {
    const fn new(id: Id, peer: NodeId, is_new: bool) -> Self {
        Self {
            id,
            peer,
            batches: Vec::new(),
            inbox: VecDeque::new(),
            window: WINDOW,
            is_new,
            is_flying: false,
            is_closed_here: false,
            is_closed_there: false,
        }
    }
}

/// The connections of one incarnation of the transport.
#[derive(Debug, Default)]
pub(crate) struct StageLinks {
    links: BTreeMap<Link, Connection>,
    /// The latency of a flight.
    delay: Time,
    accepted: u64,
}

impl StageLinks {
    pub(crate) const fn new(delay: Time, incarnation: u64) -> Self {
        Self {
            links: BTreeMap::new(),
            delay,
            accepted: incarnation << 32,
        }
    }

    pub(crate) fn peer(&self, link: Link) -> Option<NodeId> {
        self.links.get(&link).map(|it| it.peer)
    }

    pub(crate) fn command(&mut self, now: Time, command: Command, out: &mut DriverOut) {
        let link = command.link();
        let connection = link.and_then(|link| self.links.get_mut(&link));
        match (command, connection.filter(|it| !it.is_closed_here)) {
            (Command::Connect(owner_token, peer), _) => {
                let id = Id {
                    owner_token,
                    opened: now,
                };
                let connection = Connection::new(id, peer, true);
                self.links.insert(Link(End::Owner, owner_token), connection);
            }
            (Command::Reset(end), _) => {
                for link in Vec::from_iter(self.links.keys().copied().filter(|it| it.0 == end)) {
                    self.lose(link, out);
                }
            }
            (_, None) => {}
            (Command::ToHelper(_, frames), Some(it)) => {
                it.batches
                    .push(frames.into_iter().map(Frame::ToHelper).collect());
            }
            (Command::ToOwner(_, frames), Some(it)) => {
                it.batches
                    .push(frames.into_iter().map(Frame::ToOwner).collect());
            }
            (Command::Read(_), Some(it)) => it.window += 1,
            (Command::Close(_), Some(it)) => it.is_closed_here = true,
        }
        if let Some(link) = link {
            self.advance(link, out);
        }
    }

    /// Closes a connection and notifies its actor, unless the actor already closed it.
    pub(crate) fn lose(&mut self, link: Link, out: &mut DriverOut) {
        if let Some(connection) = self.links.get_mut(&link) {
            if !std::mem::replace(&mut connection.is_closed_here, true) {
                out.tell(Address::Transport, link.closed(ENDED));
            }
            self.advance(link, out);
        }
    }

    /// Resets a connection because the peer does not know it or the session has ended.
    pub(crate) fn reset(&mut self, link: Link, out: &mut DriverOut) {
        if let Some(connection) = self.links.get_mut(&link) {
            connection.is_closed_there = true;
            self.advance(link, out);
        }
    }

    /// Drains a connection's outgoing frames into a flight.
    pub(crate) fn depart(&mut self, link: Link, out: &mut DriverOut) -> Option<Flight> {
        let connection = self.links.get_mut(&link)?;
        let (batches, is_last) = (
            std::mem::take(&mut connection.batches),
            connection.is_closed_here,
        );
        connection.is_flying = false;
        for _ in batches.iter().filter(|_| !is_last) {
            out.tell(Address::Transport, message(link, None));
        }
        let flight = Flight {
            id: connection.id,
            to: if link.0 == End::Owner {
                End::Helper
            } else {
                End::Owner
            },
            frames: batches.into_iter().flatten().collect(),
            is_first: std::mem::take(&mut connection.is_new),
            is_last,
        };
        if is_last {
            self.links.remove(&link);
        }
        Some(flight)
    }

    /// Delivers a flight from a peer admitted by `networks`. Returns whether its connection exists.
    pub(crate) fn arrive(
        &mut self,
        peer: NodeId,
        networks: Vec<NetworkId>,
        flight: Flight,
        out: &mut DriverOut,
    ) -> bool {
        if flight.is_first && !networks.is_empty() {
            self.accepted += 1;
            let (link, connection) = (
                Token(self.accepted),
                Connection::new(flight.id, peer, false),
            );
            self.links.insert(Link(End::Helper, link), connection);
            let accepted = stage_host::Input::Accepted {
                link,
                peer,
                networks,
            };
            out.tell(Address::Transport, Message::StageHost(accepted));
        }
        let mut all = self.links.iter_mut();
        let found = all.find(|(link, it)| (link.0, it.id, it.peer) == (flight.to, flight.id, peer));
        let Some((&link, connection)) = found else {
            return false;
        };
        connection.inbox.extend(flight.frames);
        connection.is_closed_there |= flight.is_last;
        self.advance(link, out);
        true
    }

    /// Delivers as many frames as the actor's window allows, and schedules the next flight.
    fn advance(&mut self, link: Link, out: &mut DriverOut) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        while let Some(frame) = it
            .inbox
            .pop_front_if(|_| it.window > 0 && !it.is_closed_here)
        {
            it.window -= 1;
            out.tell(Address::Transport, message(link, Some(frame)));
        }
        if it.is_closed_there && (it.inbox.is_empty() || it.is_closed_here) {
            if !it.is_closed_here {
                out.tell(Address::Transport, link.closed(ENDED));
            }
            self.links.remove(&link);
        } else if it.batches.len() > UNSENT_MAX && !it.is_closed_here {
            self.lose(link, out);
        } else if (it.is_closed_here || !it.batches.is_empty()) && !it.is_flying {
            it.is_flying = true;
            out.later.push((self.delay, Driven::StageFlight(link)));
        }
    }
}

/// Builds the message that delivers a frame, or acknowledges a batch if `frame` is `None`.
fn message(Link(end, link): Link, frame: Option<Frame>) -> Message {
    let to_owner = |event| Message::Splitter(splitter::Input::Link(link, event));
    let to_helper = |event| Message::StageHost(stage_host::Input::Link(link, event));
    match (frame, end) {
        (Some(Frame::ToOwner(frame)), _) => to_owner(Event::Frame(frame)),
        (Some(Frame::ToHelper(frame)), _) => to_helper(Event::Frame(frame)),
        (None, End::Owner) => to_owner(Event::Sent),
        (None, End::Helper) => to_helper(Event::Sent),
    }
}
