//! Handles frames from peers and decides which may reach an actor.

use crate::children::loss;
use crate::peer::Peer;
use crate::{Exchange, Session};
use kernel::Outbox;
use messages::Mono;
use messages::app::Loss;
use messages::ports::actor_stream::{CONFIRMED, Command, Event, Stream, WINDOW};
use messages::wire::actors::{ActorFrame, Body, Envelope, Rejection};

impl Exchange {
    pub(crate) fn on_stream(&mut self, now: Mono, stream: Stream, event: Event, out: &mut Outbox) {
        let session = (stream.network, stream.peer);
        match event {
            Event::Accepted(link) => {
                // The peer's session may become active before ours. The peer will open another
                // stream.
                if self
                    .peers
                    .get(&session)
                    .is_none_or(|it| it.admitted.link != link)
                {
                    return out.tell(stream.command(Command::Close));
                }
                self.close(session, out);
                self.begin(session, stream.id);
                for _ in 0..WINDOW / CONFIRMED {
                    out.tell(stream.command(Command::Read));
                }
            }
            Event::Closed if !self.is_current(stream) => {}
            _ if !self.is_current(stream) => out.tell(stream.command(Command::Close)),
            Event::Closed => self.lose(now, session, out),
            Event::Written => {
                self.peers.entry(session).and_modify(Peer::on_written);
                self.touched.push(session);
            }
            Event::Frames(frames) => {
                if !frames.into_iter().all(|it| self.on_frame(session, it, out)) {
                    self.lose(now, session, out);
                } else if self.peers.get_mut(&session).is_some_and(Peer::on_batch) {
                    out.tell(stream.command(Command::Read));
                }
            }
        }
    }

    /// Returns false if the peer violated the protocol.
    fn on_frame(&mut self, session: Session, frame: ActorFrame, out: &mut Outbox) -> bool {
        let Some(peer) = self.peers.get_mut(&session) else {
            return false;
        };
        let route = (session.1, Some(session.0));
        let envelope = match frame {
            ActorFrame::Directory(actors) => {
                if let Some(ended) = peer.on_directory(actors) {
                    self.report_to_all(session, out);
                    for name in ended {
                        self.report_down(route, name, Loss::Ended);
                    }
                }
                return true;
            }
            _ if peer.actors().is_none() => return false,
            ActorFrame::Watch(name) => {
                self.on_watch_frame(session, name, out);
                return true;
            }
            ActorFrame::Down((name, has_run)) => {
                self.report_down(route, name, loss(has_run));
                return true;
            }
            ActorFrame::Envelope(envelope) => envelope,
        };
        let person = peer.admitted.person.clone();
        // The two sides may send over different networks.
        let is_expected = || {
            let Envelope { from, to, body } = &envelope;
            // These notices are stored per sender, and a peer can invent child keys.
            let needs_monitor = from.is_child() && matches!(body, Body::Rejected(None, _));
            self.streams(*to, session.1).any(|((network, node), peer)| {
                let is_monitored = || self.monitors.contains(*to, (node, Some(network)), *from);
                peer.expects(&envelope) && (!needs_monitor || is_monitored())
            })
        };
        let reaches = match envelope.body {
            Body::Tell(_) | Body::Ask(..) => self.local.is_shared_with(envelope.to, session.0),
            Body::Reply(..) | Body::Rejected(..)
                if self.local.is_in(envelope.to, session.0) && is_expected() =>
            {
                true
            }
            // Drop a reply that is unsolicited or from an actor already reported down.
            Body::Reply(..) | Body::Rejected(..) => return true,
        };
        if reaches {
            self.deliver(session.1, person, envelope, out);
        } else {
            self.reject_peers(session, &envelope, Rejection::NoActor);
        }
        true
    }
}
