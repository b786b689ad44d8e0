//! Operations between nodes: what a peer may run here, and how this node's user runs one there.

use crate::operation::{call_of, outcome_of};
use crate::{Caller, Entry, Error, Node, Operation, Outcome, Right, operations};
use bytes::Bytes;
use management::Admins;
use messages::ports::control::Answer;
use messages::ports::management::{Call, Format, ProtocolError, Reply, Role, body_of};
use messages::ports::transport::Command as Transport;
use messages::wire::files::{FileAnswer, FileQuestion};
use messages::{Message, NetworkId, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

operations! { node, asked;
    /// Send a call to another node, and return its whole reply.
    binary "forward" Forward { peer: NodeId, call: Call } -> Bytes, Local => forward(node, &asked);
}

/// Those that the macro cannot declare.
pub(crate) const OTHERS: &[Entry] = &[Entry::of::<Fetch>()];

fn forward(node: &Node, asked: &Forward) -> Result<Bytes, Error> {
    let (peer, request) = (asked.peer, asked.call.encode()?.into());
    let ask = |query| Transport::Ask {
        query,
        peer,
        request,
    };
    let Answer::Remote(reply) = node.ask(|query| Message::Transport(ask(query)))? else {
        return Err(Error::OtherAnswer);
    };
    Ok(reply)
}

impl Node {
    /// Has a peer run an operation, as far as its user has allowed that. Without one, this node.
    pub fn run_at<O>(&self, peer: Option<NodeId>, operation: O) -> Result<Outcome<O::Output>, Error>
    where
        O: Operation<Output: DeserializeOwned>,
    {
        match peer {
            Some(peer) => outcome_of(self.call_at(peer, call_of(&operation)?)?, O::decode_output),
            None => self.run(operation),
        }
    }

    pub(crate) fn call_at(&self, peer: NodeId, call: Call) -> Result<Reply, Error> {
        let reply = self.get(Forward { peer, call })?;
        let reply = body_of(&reply).and_then(|it| Reply::decode(&it));
        reply.map_err(|_| {
            Error::refused(
                "The two computers run different versions of mesh-node. Update the older one.",
            )
        })
    }

    /// Runs an operation in this process, if the caller has its right.
    pub fn run_for_caller<O: Operation>(&self, operation: O) -> Result<Outcome<O::Output>, Error> {
        let right = operation.right();
        match self.caller {
            Caller::Phone if right == Right::Local => Err(Error::NotLocal),
            Caller::Local | Caller::Phone => operation.run(self),
            Caller::Peer(peer) => {
                check_grant(self, peer, right)?;
                operation
                    .run(self)
                    .map_err(|why| match right == Right::Manager {
                        true => Error::Refused(crate::manage::without_paths(&why.to_string())),
                        false => why,
                    })
            }
        }
    }
}

fn check_grant(node: &Node, peer: NodeId, right: Right) -> Result<(), Error> {
    let wanted = match right {
        Right::Member => return Ok(()),
        Right::Owner | Right::Local => return Err(Error::NotForPeers),
        Right::Manager if grants(node).is_manager(peer) => return check_connected(node, None),
        Right::Manager => return Err(Error::NotManager("That computer".to_owned())),
        Right::Viewer => Role::Viewer,
        Right::Operator => Role::Operator,
    };
    let own = node.parts()?.front.config().me.short();
    match grants(node).role(peer) {
        Some(granted) if granted >= wanted => check_connected(node, None),
        Some(_) => Err(Error::NotGranted(format!(
            "This computer has view-only access to that one. To allow changes, run `mesh-node \
             admin grant {peer} --role operator` on {own}."
        ))),
        None => Err(Error::NotGranted(format!(
            "That computer has not given this one access. To allow it, run `mesh-node admin grant \
             {peer}` on {own}."
        ))),
    }
}

/// The grants that are in force. There are none while the actor for access is down, or until the
/// user has confirmed a restore.
fn grants(node: &Node) -> Admins {
    if platform::home::is_restored(&node.home) {
        return Admins::default();
    }
    // A restart drops the questions that are under way.
    let read = || crate::access::table(node);
    let table = read().or_else(|_| read());
    table.map(|it| it.grants.clone().into()).unwrap_or_default()
}

/// Checks that a calling peer has a session in this network, or in any. A grant outlasts no
/// membership.
pub(crate) fn check_connected(node: &Node, network: Option<NetworkId>) -> Result<(), Error> {
    let Caller::Peer(peer) = node.caller else {
        return Ok(());
    };
    let is_its = |at: NetworkId| network.is_none_or(|network| network == at);
    let is_connected = node.snapshot().is_ok_and(|status| {
        (status.snapshot.peers()).any(|(at, of, fact)| of == peer && fact.is_active() && is_its(at))
    });
    let why = || Error::refused("The two computers are not connected in that network.");
    is_connected.then_some(()).ok_or_else(why)
}

/// Ask a member for the files of a model that it serves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fetch {
    /// The member.
    pub peer: NodeId,
    /// What it is asked.
    pub question: FileQuestion,
}

/// A whole model passes here, so its pieces are not copied.
impl Operation for Fetch {
    type Output = FileAnswer;
    const NAME: &str = "fetch";
    const FORMAT: Format = Format::Postcard;

    fn right(&self) -> Right {
        Right::Local
    }

    fn run(self, node: &Node) -> Result<Outcome<FileAnswer>, Error> {
        let Self { peer, question } = self;
        let fetch = |query| Transport::Fetch {
            query,
            peer,
            question,
        };
        let Answer::File(answer) = node.ask(|query| Message::Transport(fetch(query)))? else {
            return Err(Error::OtherAnswer);
        };
        Ok(answer.into())
    }

    fn encode_output(output: FileAnswer) -> Result<[Bytes; 2], Error> {
        Ok(output.into_chunks())
    }

    fn decode_output(output: &Bytes) -> Result<FileAnswer, Error> {
        Ok(FileAnswer::from_bytes(output).ok_or(ProtocolError::Malformed)?)
    }
}

impl Node {
    /// A member's answer about a model's files. Any failure is a refusal.
    #[must_use]
    pub fn fetch(&self, peer: NodeId, question: FileQuestion) -> FileAnswer {
        let refused =
            |why: Error| FileAnswer::Refused(messages::Label::truncated(&why.to_string()));
        self.get(Fetch { peer, question }).unwrap_or_else(refused)
    }
}
