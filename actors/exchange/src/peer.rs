//! Per-peer state: stream, directory and send queue.

use messages::app::NodeActors;
use messages::exchange::Admitted;
use messages::ports::actor_stream::{BATCH_BYTES, CONFIRMED, WINDOW};
use messages::wire::actors::{ActorFrame, Body, Directory, Envelope, Rejection};
use messages::{ActorName, Micros, Token};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum queued bytes per actor and peer: eight maximum-size messages. An actor shares its limit
/// only with its children, so a flood cannot cause rejections for other actors.
pub(crate) const QUEUED_BYTES_MAX: usize = 2 << 20;
/// Maximum queued notices and directories. The stream is closed if a peer triggers more without
/// reading them.
pub(crate) const NOTICES_MAX: usize = 32_768;
/// The first stream may arrive up to one round trip before the peer's session is active.
const FIRST_RETRY: Micros = Micros::from_millis(10);
const LAST_RETRY: Micros = Micros::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) admitted: Admitted,
    open: Option<Open>,
    /// Consecutive streams that closed before the peer was up.
    failures: u32,
}

#[derive(Debug, Serialize, Deserialize)]
struct Open {
    id: Token,
    actors: Option<NodeActors>,
    queue: VecDeque<ActorFrame>,
    bytes: BTreeMap<ActorName, usize>,
    notices: usize,
    /// (recipient, sender) pairs of the tells and asks sent. Children are recorded as their root.
    addressed: BTreeSet<(ActorName, ActorName)>,
    /// Local children that the peer watches.
    watched: BTreeSet<ActorName>,
    /// The peak size of `watched`, since all of them may exit together.
    watched_max: usize,
    /// Outgoing batches not yet acknowledged by the transport.
    unwritten: usize,
    /// Incoming batches not yet acknowledged.
    unread: usize,
}

/// The actor charged for a frame and the cost in bytes, or `None` for a notice.
fn charge(frame: &ActorFrame) -> Option<(ActorName, usize)> {
    match frame {
        ActorFrame::Envelope(it) if !matches!(it.body, Body::Rejected(..)) => {
            Some((it.from.root(), it.weight()))
        }
        ActorFrame::Envelope(_)
        | ActorFrame::Directory(_)
        | ActorFrame::Watch(_)
        | ActorFrame::Down(_) => None,
    }
}

impl Peer {
    pub(crate) const fn new(admitted: Admitted) -> Self {
        Self {
            admitted,
            open: None,
            failures: 0,
        }
    }

    pub(crate) fn stream(&self) -> Option<Token> {
        self.open.as_ref().map(|it| it.id)
    }

    /// The peer's directory, or `None` if the peer is not up.
    pub(crate) fn actors(&self) -> Option<&NodeActors> {
        self.open.as_ref()?.actors.as_ref()
    }

    pub(crate) fn begin(&mut self, id: Token) {
        self.open = Some(Open {
            id,
            actors: None,
            queue: VecDeque::new(),
            bytes: BTreeMap::new(),
            notices: 0,
            addressed: BTreeSet::new(),
            watched: BTreeSet::new(),
            watched_max: 0,
            unwritten: 0,
            unread: 0,
        });
    }

    /// Drops the stream and its queue.
    pub(crate) fn end(&mut self) -> Option<Token> {
        self.open.take().map(|it| it.id)
    }

    /// Records a failure and returns the backoff before reconnecting.
    pub(crate) fn back_off(&mut self) -> Micros {
        self.failures = self.failures.saturating_add(1);
        FIRST_RETRY.doubled(self.failures, LAST_RETRY)
    }

    /// Stores a directory. Returns the actors that have exited, or `None` if it is unchanged.
    pub(crate) fn on_directory(&mut self, actors: Directory) -> Option<Vec<ActorName>> {
        let open = self.open.as_mut()?;
        self.failures = 0;
        (open.addressed).retain(|(theirs, _)| actors.iter().any(|(name, _)| name == theirs));
        let known = open.actors.iter().flat_map(|it| &it.actors);
        let ended = known.filter(|entry| !actors.contains(entry));
        let ended = ended.map(|(name, _)| *name).collect();
        let epoch = open.id;
        let before = open.actors.replace(NodeActors { epoch, actors });
        (before != open.actors).then_some(ended)
    }

    pub(crate) fn push_directory(&mut self, actors: Directory) {
        self.push_notice(ActorFrame::Directory(actors));
    }

    pub(crate) fn push_notice(&mut self, frame: ActorFrame) {
        if let Some(open) = &mut self.open {
            open.notices += 1;
            open.queue.push_back(frame);
        }
    }

    /// Ensures that the target's exit will be reported, by a directory or by `Down`.
    pub(crate) fn watch(&mut self, target: ActorName) -> Result<(), Rejection> {
        let open = self.open.as_ref().ok_or(Rejection::Unreachable)?;
        let mut actors = open.actors.iter().flat_map(|it| &it.actors);
        if !actors.any(|(name, _)| *name == target.root()) {
            return Err(Rejection::NoActor);
        }
        if target.is_child() {
            // Local actors must not be able to overrun the stream.
            if open.notices >= NOTICES_MAX / 2 {
                return Err(Rejection::Busy);
            }
            self.push_notice(ActorFrame::Watch(target));
        }
        Ok(())
    }

    pub(crate) fn add_watched(&mut self, child: ActorName) {
        if let Some(open) = &mut self.open {
            open.watched.insert(child);
            open.watched_max = open.watched_max.max(open.watched.len());
        }
    }

    pub(crate) fn take_watched(&mut self, child: ActorName) -> bool {
        (self.open.as_mut()).is_some_and(|it| it.watched.remove(&child))
    }

    /// Queues a message, or returns it with the rejection reason.
    pub(crate) fn push(&mut self, envelope: Envelope) -> Result<(), Box<(Envelope, Rejection)>> {
        let Some(open) = self.open.as_mut().filter(|it| it.actors.is_some()) else {
            return Err(Box::new((envelope, Rejection::Unreachable)));
        };
        if let Body::Rejected(..) = envelope.body {
            // Coalesce consecutive identical rejections.
            if matches!(open.queue.back(), Some(ActorFrame::Envelope(last)) if *last == envelope) {
                return Ok(());
            }
            open.notices += 1;
        } else {
            let bytes = open.bytes.entry(envelope.from.root()).or_default();
            if *bytes + envelope.weight() > QUEUED_BYTES_MAX {
                return Err(Box::new((envelope, Rejection::Busy)));
            }
            *bytes += envelope.weight();
            if !matches!(envelope.body, Body::Reply(..)) {
                (open.addressed).insert((envelope.to.root(), envelope.from.root()));
            }
        }
        open.queue.push_back(ActorFrame::Envelope(envelope));
        Ok(())
    }

    /// Whether the peer's reply or notice could refer to a message sent to it.
    pub(crate) fn expects(&self, answer: &Envelope) -> bool {
        let pair = (answer.from.root(), answer.to.root());
        (self.open.as_ref()).is_some_and(|it| it.addressed.contains(&pair))
    }

    /// The next batch for the transport, if the window allows.
    pub(crate) fn next_batch(&mut self) -> Option<(Token, Vec<ActorFrame>)> {
        let open = self.open.as_mut();
        let open = open.filter(|it| it.unwritten < WINDOW && !it.queue.is_empty())?;
        let (mut batch, mut size) = (Vec::new(), 0);
        while let Some(frame) = open.queue.pop_front_if(|_| size < BATCH_BYTES) {
            if let Some((from, bytes)) = charge(&frame) {
                open.bytes.entry(from).and_modify(|queued| *queued -= bytes);
                size += bytes;
            } else {
                open.notices -= 1;
                size += BATCH_BYTES / 256;
            }
            batch.push(frame);
        }
        open.unwritten += 1;
        Some((open.id, batch))
    }

    pub(crate) fn on_written(&mut self) {
        if let Some(open) = &mut self.open {
            open.unwritten = open.unwritten.saturating_sub(CONFIRMED);
        }
    }

    /// Counts an incoming batch. Returns whether an acknowledgement is due.
    pub(crate) fn on_batch(&mut self) -> bool {
        self.open.as_mut().is_some_and(|open| {
            open.unread = (open.unread + 1) % CONFIRMED;
            open.unread == 0
        })
    }

    pub(crate) fn is_overrun(&self) -> bool {
        (self.open.as_ref()).is_some_and(|it| it.notices > NOTICES_MAX + it.watched_max)
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.open.iter().flat_map(|it| it.bytes.values()).sum()
    }

    pub(crate) fn invariants(&self) {
        let Some(open) = &self.open else { return };
        assert!(
            open.unwritten <= WINDOW && !self.is_overrun(),
            "a limit is exceeded"
        );
        assert!(
            open.queue.is_empty() || open.unwritten == WINDOW,
            "a batch waits in vain"
        );
        let is_counted = open.notices + self.queued_bytes() > 0;
        assert_eq!(
            is_counted,
            !open.queue.is_empty(),
            "the queue is miscounted"
        );
    }
}
