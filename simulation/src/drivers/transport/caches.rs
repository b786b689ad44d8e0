//! KV cache queries and replies. They share the link's queue, so they delay tokens more than in the
//! real driver, which uses a separate connection.

use super::{DriverCtx, Transport};
use crate::network::Body;
use messages::inference_worker::Input;
use messages::wire::cache::{Answer, Question};
use messages::{DeviceId, Message, NodeId};

impl Transport {
    pub(super) fn ask_for_cache(
        &mut self,
        (device, peer): (DeviceId, NodeId),
        question: Question,
        ctx: &mut DriverCtx<'_>,
    ) {
        if self.send_to_admitted(peer, Body::Cache(question, None), ctx) {
            self.cache_askers.insert((peer, question), device);
        } else {
            let refused = Input::Answered(peer, question, Answer::Refused);
            ctx.tell(Message::Worker(device, refused));
        }
    }

    /// Returns whether the peer is admitted.
    pub(super) fn send_to_admitted(
        &self,
        peer: NodeId,
        body: Body,
        ctx: &mut DriverCtx<'_>,
    ) -> bool {
        let link = (self.links.values()).rfind(|it| it.peer == peer && it.is_admitted);
        link.map(|it| self.packet_to(it.peer_index, it.connection, body, ctx))
            .is_some()
    }

    pub(super) fn cache_packet(
        &mut self,
        connection: u64,
        (question, answer): (Question, Option<Answer>),
        ctx: &mut DriverCtx<'_>,
    ) {
        let link = self.link_on(connection).filter(|(_, it)| it.is_admitted);
        let Some(peer) = link.map(|(_, it)| it.peer) else {
            return;
        };
        let Some(answer) = answer else {
            return ctx.tell(Message::Worker(
                question.device,
                Input::Asked(peer, question),
            ));
        };
        if let Some(device) = self.cache_askers.remove(&(peer, question)) {
            ctx.tell(Message::Worker(
                device,
                Input::Answered(peer, question, answer),
            ));
        }
    }
}
