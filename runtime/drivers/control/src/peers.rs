//! What other nodes ask over the mesh, and what this node's user asks them.

use crate::driver::Handler;
use bytes::Bytes;
use messages::gossip_store::Trusted;
use messages::ports::management::{
    Question, RESPONSE_BYTES_MAX, Request, Response, decode, encode, length,
};
use messages::ports::transport::Command as Transport;
use messages::{Message, NetworkId, NodeId, Signature, SignedRecord};

impl Handler {
    /// Answers a question of a peer, as far as this node's owner has granted it.
    pub(crate) async fn answer_peer(self, ask: u64, peer: NodeId, request: Bytes) {
        let request: Option<Request> = body(&request).and_then(|body| decode(body).ok());
        let response = match request {
            Some(Request::Manage(_))
                if self.blocking(move |it| Ok(it.is_manager(peer))).await != Ok(true) =>
            {
                Response::NotManager
            }
            Some(mut request) => match self.may_ask(peer, &mut request).await {
                Ok(()) => without_values(self.carry_out_for(peer, request).await),
                Err(why) => Response::Refused(why),
            },
            None => Response::Refused(OTHER_RELEASE.to_owned()),
        };
        let response = encode(&response, RESPONSE_BYTES_MAX).unwrap_or_default();
        let response = response.into();
        let answer = Transport::Answer { ask, response };
        self.port.tell(Message::Transport(answer));
    }

    async fn carry_out_for(&self, peer: NodeId, request: Request) -> Response {
        if let Request::Conversations(what) = request {
            let answer = self.blocking(move |it| it.conversations_for_operator(&what));
            return answer.await.unwrap_or_else(Response::Refused);
        }
        let who = format!("node {}", peer.short());
        self.carry_out(request, &who).await
    }

    /// Checks a request, and replaces the model that it loads by that model's exact name.
    async fn may_ask(&self, peer: NodeId, request: &mut Request) -> Result<(), String> {
        if matches!(request, Request::TakeKey(_)) {
            // Only an owner has a key that the node keeps.
            return Ok(());
        }
        let (wanted, _) = request.meaning();
        let own = self.config.duties.about().node.short();
        match (self.blocking(move |it| Ok(it.role_of(peer))).await?, wanted) {
            // The caller has checked that the peer is a manager.
            _ if matches!(request, Request::Manage(_)) => {}
            (_, None) => {
                return Err("This can be done only on that computer, by its own user.".to_owned());
            }
            (None, Some(_)) => {
                return Err(format!(
                    "That computer has not given this one access. To allow it, run `mesh-node \
                     admin grant {peer}` on {own}."
                ));
            }
            (Some(granted), Some(wanted)) if granted < wanted => {
                return Err(format!(
                    "This computer has view-only access to that one. To allow changes, run \
                     `mesh-node admin grant {peer} --role operator` on {own}."
                ));
            }
            (Some(_), Some(_)) => {}
        }
        if let Request::Load { model, is_loaded } = request
            && *is_loaded
        {
            *model = self.known_name(model).await?;
        }
        // A grant outlasts no membership.
        let network = self.network_of(request);
        let is_its = |at: NetworkId| network.is_none_or(|network| network == at);
        if let Ok(Response::Status(_, snapshot)) = self.status().await
            && snapshot
                .peers()
                .any(|(at, node, fact)| node == peer && fact.is_active() && is_its(at))
        {
            return Ok(());
        }
        Err("The two computers are not connected in that network.".to_owned())
    }

    fn network_of(&self, request: &Request) -> Option<NetworkId> {
        if let Request::Records { network, .. } = request {
            return Some(network.unwrap_or(self.config.network));
        }
        if let Request::Disconnect { network, .. } = request {
            return Some(*network);
        }
        None
    }

    pub(crate) async fn stun_networks(&self) -> Result<Response, String> {
        let answer = self.status().await?;
        let Response::Status(_, snapshot) = answer else {
            return Ok(answer);
        };
        let with_stun = snapshot
            .members()
            .filter(|(_, it)| !it.places.stun.is_empty());
        Ok(Response::Networks(with_stun.map(|(id, _)| id).collect()))
    }

    pub(crate) async fn ask_node(
        &self,
        peer: NodeId,
        Question(request): Question,
    ) -> Result<Response, String> {
        let ask = |query| Transport::Ask {
            query,
            peer,
            request,
        };
        self.ask(|query| Message::Transport(ask(query))).await
    }
}

/// A console compares the versions of records. What stands in them is for members that share, and a
/// signature would tell whether a guess is right.
fn without_values(response: Response) -> Response {
    let Response::Shared(mut shared) = response else {
        return response;
    };
    for signed in &mut shared.records {
        let mut record = signed.record.clone();
        record.value = record.value.map(|_| Bytes::new());
        *signed = SignedRecord::new(record, Signature::from_bytes(&[0; 64]));
    }
    shared.settings.trusted = Trusted::All;
    Response::Shared(shared)
}

pub(crate) fn response_of(answer: &[u8]) -> Response {
    let response = body(answer).and_then(|body| decode(body).ok());
    response.unwrap_or_else(|| Response::Refused(OTHER_RELEASE.to_owned()))
}

/// A message without its length.
fn body(message: &[u8]) -> Option<&[u8]> {
    let (head, body) = message.split_first_chunk()?;
    let len = length(*head, RESPONSE_BYTES_MAX).ok()?;
    (len == body.len()).then_some(body)
}

const OTHER_RELEASE: &str =
    "The two computers run different versions of mesh-node. Update the older one.";

#[cfg(test)]
mod tests {
    use super::{body, response_of, without_values};
    use bytes::Bytes;
    use messages::gossip_store::{AdminRequest, PromptPolicy, Setting, Settings, Shared, Trusted};
    use messages::ports::management::{Kept, Question, Request, Response, Role, encode};
    use messages::{
        Accepting, Address, Kind, Label, NetworkId, NodeId, Record, RecordClass, Signature,
        SignedRecord, Stamp, TicketKey,
    };

    #[track_caller]
    fn check(request: &Request, role: Option<Role>, in_words: &str) {
        let in_words = (!in_words.is_empty()).then(|| in_words.to_owned());
        assert_eq!(request.meaning(), (role, in_words), "{request:?}");
    }

    #[test]
    fn each_request_has_its_role_and_its_words_for_the_log() {
        let (viewer, operator) = (Some(Role::Viewer), Some(Role::Operator));
        assert!(viewer < operator);
        check(&Request::Inspect(None), viewer, "");
        let of_records = |request| Request::Records {
            network: None,
            request,
        };
        let read = of_records(AdminRequest::Read(Kind::PROMPT));
        check(&read, viewer, "");
        let accepting = Setting::Accepting(Accepting::Busy);
        let set = of_records(AdminRequest::Set(vec![accepting.clone()]));
        check(&set, operator, "sets accepting busy");
        let others = vec![accepting, Setting::AutoGossip(true)];
        let set = of_records(AdminRequest::Set(others));
        check(&set, None, "sets accepting busy, auto_gossip");
        check(&of_records(AdminRequest::Set(Vec::new())), None, "");
        let actor = Address::Router;
        check(&Request::Restart { actor }, operator, "restarts router");
        let (network, peer) = (NetworkId([2; 32]), NodeId([1; 32]));
        let ends = format!("ends the session with {}", peer.short());
        check(&Request::Disconnect { network, peer }, operator, &ends);
        let (model, is_loaded) = ("smol".to_owned(), false);
        check(
            &Request::Load { model, is_loaded },
            operator,
            "unloads smol",
        );
        let read = Request::Conversations(Kept::Read("00".to_owned()));
        check(&read, operator, "");
        let delete = Request::Conversations(Kept::Delete("00".to_owned()));
        check(&delete, None, "");
        let (network, ticket) = (None, TicketKey([3; 32]));
        let revokes = format!("revokes the invitation {ticket}");
        check(&Request::TicketRevoke { network, ticket }, None, &revokes);
        let lets = "lets guests chat for 60 min";
        check(&Request::Guests { valid_secs: 3_600 }, None, lets);
        let ends = "ends the guests' links";
        check(&Request::Guests { valid_secs: 0 }, None, ends);
        let (node, question) = (peer, Question::new(&Request::Inspect(None)).unwrap());
        check(&Request::At { node, question }, None, "");
        check(&Request::Stop, None, "stops mesh-node");
    }

    #[test]
    fn a_viewer_reads_versions_of_records_and_not_what_stands_in_them() {
        let record = |value: Option<&'static [u8]>| {
            let record = Record {
                network: NetworkId([2; 32]),
                class: RecordClass::OptIn,
                kind: Kind::PROMPT,
                author: NodeId([1; 32]),
                id: Label::truncated("tutor"),
                stamp: Stamp(7),
                value: value.map(Bytes::from_static),
            };
            SignedRecord::new(record, Signature::from_bytes(&[0; 64]))
        };
        let shared = Shared {
            me: NodeId([1; 32]),
            network: NetworkId([2; 32]),
            settings: Settings {
                accepting: Accepting::Available,
                auto_gossip: true,
                trusted: Trusted::All,
                prompts: PromptPolicy::Newest,
            },
            horizon: Stamp(9),
            records: vec![record(Some(b"private")), record(None)],
            left_out: 0,
        };
        let Response::Shared(seen) = without_values(Response::Shared(Box::new(shared))) else {
            panic!("another answer")
        };
        assert_eq!(seen.records, [record(Some(b"")), record(None)]);
    }

    #[test]
    fn an_answer_is_whole_or_none() {
        let bytes = encode(&Response::Done, 64).unwrap();
        assert_eq!(response_of(&bytes), Response::Done);
        for wrong in [&bytes[..bytes.len() - 1], &[], &[1, 0, 0, 0]] {
            assert_eq!(body(wrong), None);
            assert!(matches!(response_of(wrong), Response::Refused(_)));
        }
    }
}
