//! Control streams: the frames that sessions send to each other.

use crate::frames::{Ended, FrameReader, Outgoing, Unwritten};
use crate::links::{DRAIN_WAIT, End, Session};
use crate::shared::{Shared, code};
use bytes::Bytes;
use iroh::endpoint::{Connection, RecvStream, SendStream};
use messages::peer_session::{Input, LinkLoss};
use messages::wire::{ControlFrame, Frame, Purpose};
use messages::{Label, LinkId, Message, NetworkId};
use n0_future::join_all;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

impl Shared {
    /// Sends a frame; the first one opens the stream, unless the peer has opened it.
    pub(crate) fn send(self: &Arc<Self>, link: LinkId, network: NetworkId, frame: &ControlFrame) {
        let mut links = self.links();
        let Some(session) = links.session(link, network) else {
            drop(links);
            return self.no_such_link(link, network);
        };
        let Ok(bytes) = frame.encode() else {
            tracing::error!(
                kind = frame.kind(),
                "a control frame is too large: not sent"
            );
            return;
        };
        let end = session.end;
        let open = session.control.clone();
        let Some(control) = open.or_else(|| self.open_control(session)) else {
            drop(links);
            return self.lose(end, LinkLoss::Reset, "no stream for a session");
        };
        session.spoke.send_replace(true);
        if let ControlFrame::Admit(()) = frame {
            links.admit(network, end.peer, self.config.max_jobs);
        } else if let ControlFrame::Deny(_) = frame {
            links.admitted.remove(&(network, end.peer));
        }
        drop(links);
        if !control.push(Bytes::from(bytes)) {
            self.lose(end, LinkLoss::Reset, "the peer takes nothing");
        }
    }

    /// The peer opened a control stream: its network has a session here, or gets one.
    pub(crate) fn control_opened(
        self: &Arc<Self>,
        link: LinkId,
        network: NetworkId,
        mut send: SendStream,
        mut recv: RecvStream,
    ) {
        let mut links = self.links();
        let Some(at) = links.links.get(&link) else {
            return;
        };
        match at.sessions.get(&network) {
            Some(session) if session.closing => {
                return reset(&mut send, &mut recv, code::OVER);
            }
            Some(session) if !session.answered => {}
            // A second control stream: the peer ended its session and began another.
            Some(session) => {
                let end = session.end;
                drop(links.take_session(link, network));
                self.tell_link_down(end, LinkLoss::ClosedByPeer);
                self.carry(&mut links, link, network);
            }
            None => self.carry(&mut links, link, network),
        }
        let Some(session) = links.session(link, network) else {
            return;
        };
        session.answered = true;
        if session.control.is_some() {
            session.spare = Some(send);
        } else {
            self.write_control(send, session);
        }
        self.read_control(recv, session);
    }

    /// Ends the session: its frames are flushed, then its streams and, with the last session, the
    /// link are closed.
    pub(crate) fn close(self: &Arc<Self>, link: LinkId, network: NetworkId, why: &str) {
        if let Some(closing) = self.begin_close(link, network, why) {
            self.spawn(closing);
        }
    }

    /// Closes every session, each as [`Shared::close`] does. All begin at once, so a slow one does
    /// not delay the others.
    pub(crate) async fn close_all(self: &Arc<Self>, why: &str) {
        let ends = self.links().ends().into_iter();
        join_all(ends.filter_map(|end| self.begin_close(end.link, end.network, why))).await;
    }

    /// Ends a session's end of a link because the session had no room for a frame. The frames that
    /// follow would be a stream with a gap. Both sides learn why.
    pub(crate) fn overrun(&self, link: LinkId, network: NetworkId) {
        let end = self.links().session(link, network).map(|at| at.end);
        // If there is none, an earlier frame was rejected too, and has ended it already.
        if let Some(end) = end {
            self.lose_overrun(end);
        }
    }

    fn lose_overrun(&self, end: End) {
        tracing::warn!(peer = %end.peer.short(), "a peer sends too fast for its session");
        self.lose(
            end,
            LinkLoss::Overrun,
            "more control frames than there is room for",
        );
    }

    /// Stops carrying a network, and ends its sessions.
    pub(crate) fn detach(self: &Arc<Self>, network: NetworkId) {
        let mut links = self.links();
        links.attached.remove(&network);
        let ends = links.ends();
        drop(links);
        for end in ends.iter().filter(|end| end.network == network) {
            self.close(end.link, network, "this node left the network");
        }
    }

    /// Begins to close a session: it takes no more frames. The future waits until its last ones are
    /// flushed, and ends it.
    fn begin_close(
        self: &Arc<Self>,
        link: LinkId,
        network: NetworkId,
        why: &str,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        let mut links = self.links();
        let session = links.session(link, network)?;
        session.closing = true;
        let (end, control) = (session.end, session.control.clone());
        let last_replies = session.last_replies.clone();
        let (shared, why) = (Arc::clone(self), why.to_owned());
        Some(async move {
            let flushed = async {
                // The control stream ends last: the peer may close the link when it sees that.
                last_replies.closed().await;
                if let Some(control) = control {
                    control.finish();
                    control.flushed().await;
                }
            };
            let _ = timeout(FLUSH_WAIT, flushed).await;
            shared.lose(end, LinkLoss::ClosedHere, &why);
        })
    }

    fn open_control(self: &Arc<Self>, session: &mut Session) -> Option<Arc<Outgoing>> {
        let (send, recv) = open_now(&session.conn).ok()?;
        let control = self.write_control(send, session);
        // An empty queue has room for 33 bytes.
        control.push(session.preface(Purpose::Control));
        self.read_control(recv, session);
        Some(control)
    }

    fn write_control(self: &Arc<Self>, send: SendStream, session: &mut Session) -> Arc<Outgoing> {
        let end = session.end;
        let outgoing = Arc::new(Outgoing::default());
        session.control = Some(Arc::clone(&outgoing));
        let (shared, queue) = (Arc::clone(self), Arc::clone(&outgoing));
        let mut alive = session.alive.subscribe();
        self.spawn(async move {
            let result = tokio::select! {
                _ = alive.changed() => return,
                result = queue.run(send) => result,
            };
            match result {
                Ok(()) => {}
                Err(Unwritten::Stalled) => {
                    shared.lose(end, LinkLoss::TimedOut, "the peer takes nothing");
                }
                Err(Unwritten::Stopped) => {
                    // The reader of the other half knows the reason, and reports it in order.
                    let _ = timeout(DRAIN_WAIT, alive.changed()).await;
                    shared.lose(end, LinkLoss::Reset, "the control stream was stopped");
                }
            }
        });
        outgoing
    }

    /// Reads a control stream as long as the session's end of the link lasts.
    fn read_control(self: &Arc<Self>, recv: RecvStream, session: &Session) {
        let end = session.end;
        let spoke = session.spoke.subscribe();
        let mut alive = session.alive.subscribe();
        let reading = session.reading.subscribe();
        let shared = Arc::clone(self);
        self.spawn(async move {
            let mut reader = FrameReader::new(recv);
            let why = tokio::select! {
                // Fails when the session's end of the link is dropped.
                _ = alive.changed() => None,
                why = shared.pass_on(&mut reader, spoke, end) => Some(why),
            };
            if let Some(why) = why {
                shared.control_ended(why, end);
                drop(reading);
                // The stream stays open, unread, until the session has sent why it ends.
                let _ = alive.changed().await;
            }
            let _ = reader.into_recv().stop(code::OVER);
        });
    }

    /// Passes frames to the session once it has sent one: before that it may not exist. The wait is
    /// bounded by the time that unauthenticated peers get.
    async fn pass_on(
        &self,
        reader: &mut FrameReader<ControlFrame>,
        mut spoke: watch::Receiver<bool>,
        end: End,
    ) -> Ended {
        if spoke.wait_for(|spoke| *spoke).await.is_err() {
            return Ended::Reset;
        }
        loop {
            // No deadline: the session's own pings and the link's idle time bound the silence.
            match reader.next().await {
                Ok(frame) => {
                    let input = Input::Frame {
                        link: end.link,
                        frame,
                    };
                    let message = Message::Session(end.network, end.peer, input);
                    // Checked at once: a frame after a rejected one may be accepted.
                    if self.port.offer(message).is_err() {
                        return Ended::NoRoom;
                    }
                }
                Err(why) => return why,
            }
        }
    }

    fn control_ended(&self, why: Ended, end: End) {
        match why {
            Ended::Finished => self.lose(end, LinkLoss::ClosedByPeer, "the session is over"),
            Ended::Reset => self.lose(end, LinkLoss::Reset, "the control stream was reset"),
            Ended::NoRoom => self.lose_overrun(end),
            Ended::Bad(why) => {
                let why = Label::truncated(&why);
                let input = Input::BadFrame {
                    link: end.link,
                    why,
                };
                self.tell_session(end.network, end.peer, input);
            }
        }
    }
}

/// Opens a stream, or gives the reason why there is none at this moment.
pub(crate) fn open_now(conn: &Connection) -> Result<(SendStream, RecvStream), Unopened> {
    let mut open = pin!(conn.open_bi());
    match open.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(streams) => streams.map_err(|_| Unopened::Gone),
        Poll::Pending => Err(Unopened::Full),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unopened {
    /// The peer's limit allows no other one now.
    Full,
    /// The link is gone, or this session's part of it.
    Gone,
}

pub(crate) fn reset(send: &mut SendStream, recv: &mut RecvStream, code: iroh::endpoint::VarInt) {
    // A half that is closed already needs no reset.
    let _ = send.reset(code);
    let _ = recv.stop(code);
}

/// How long a close waits at most until the last frames of a session are flushed.
const FLUSH_WAIT: Duration = Duration::from_secs(1);
