//! Looking into a running node, and the actions of its console.

use crate::remote::check_connected;
use crate::{Error, Node, operations};
use bytes::Bytes;
use driver_control::ActorError;
use messages::activity::{Activity, Cursor};
use messages::observer::{Asker, Input, Snapshot};
use messages::ports::control::Answer;
use messages::ports::management::About;
use messages::{Address, Message, Micros, Mono, NetworkId, NodeId, peer_session};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// An observer that restarts forgets who waits.
const CHANGE_WAIT_MAX: Duration = Duration::from_secs(2);

operations! { node, asked;
    /// Read the node's state.
    binary "inspect" Inspect {} -> NodeStatus, Viewer => status(node);
    /// The same once it has changed since the snapshot with this uptime, or after that time.
    binary "await_change" AwaitChange { after: Mono, time: Micros } -> NodeStatus, Owner
        => await_change(node, &asked);
    /// The same with the node's activity since a console's read position.
    binary "view" View { after: Cursor } -> (NodeStatus, Activity), Viewer
        => view(node, asked.after);
    /// End an actor as if it had crashed, so that its supervisor restarts it.
    binary "restart" Restart { actor: Address } -> (), Operator => restart(node, asked.actor);
    /// Close the session with a peer. Running jobs may finish first, and the nodes may reconnect.
    binary "disconnect" Disconnect { network: NetworkId, peer: NodeId } -> (), Operator
        => disconnect(node, &asked);
    /// Record the inputs of the actor that consoles show under this name.
    binary "rewind" Rewind { actor: String, step: Recording } -> Option<Bytes>, Local
        => rewind(node, &asked.actor, asked.step);
    /// Stop the node, after the reply.
    binary "stop" Stop {} -> (), Local => stop(node);
}

/// A running node as it is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Who it is, and where it listens.
    pub about: About,
    /// What its actors report.
    pub snapshot: Snapshot,
}

/// What is done with an actor's recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recording {
    /// Start recording with a new incarnation.
    Begin {
        /// Whether the recording may contain prompts, answers and ticket secrets.
        is_private: bool,
    },
    /// Return the recording.
    Save,
    /// Stop and discard the recording.
    End,
}

fn status(node: &Node) -> Result<NodeStatus, Error> {
    let asker = Asker::Control;
    status_of(
        node,
        node.ask(|query| Message::Observer(Input::Query { query, asker }))?,
    )
}

fn status_of(node: &Node, answer: Answer) -> Result<NodeStatus, Error> {
    let Answer::Snapshot(snapshot) = answer else {
        return Err(Error::OtherAnswer);
    };
    let about = node.parts()?.about();
    Ok(NodeStatus { about, snapshot })
}

fn await_change(
    node: &Node,
    &AwaitChange { after, time }: &AwaitChange,
) -> Result<NodeStatus, Error> {
    let time = Duration::from_micros(time.0).min(CHANGE_WAIT_MAX);
    let next = |query| Message::Observer(Input::Next { query, after });
    match node.actors()?.ask_within(time, next) {
        Err(ActorError::Timeout) => status(node),
        answer => status_of(node, answer?),
    }
}

fn view(node: &Node, after: Cursor) -> Result<(NodeStatus, Activity), Error> {
    let (status, port) = (status(node)?, node.actors()?.port()?);
    let activity = Activity {
        actors: port.directory().work(true),
        steps: port.directory().request_steps(after.steps),
        log: node.parts()?.log.after(after.lines),
    };
    Ok((status, activity))
}

fn restart(node: &Node, actor: Address) -> Result<(), Error> {
    if actor == Address::Control {
        return Err(Error::refused(
            "This actor cannot be restarted from here, because the console would lose its \
             connection.",
        ));
    } else if !node.actors()?.port()?.directory().kill(actor) {
        return Err(Error::Refused(format!("The actor {actor} is not running.")));
    }
    node.log(format_args!("restarts {actor}"));
    Ok(())
}

fn disconnect(node: &Node, &Disconnect { network, peer }: &Disconnect) -> Result<(), Error> {
    check_connected(node, Some(network))?;
    if !node.has_actor(Address::Session(network, peer))? {
        return Err(Error::refused("That computer is not connected."));
    }
    let told =
        node.actors()?
            .port()?
            .offer(Message::Session(network, peer, peer_session::Input::Leave));
    told.map_err(|_| Error::refused("The connection to that computer is busy. Try again."))?;
    node.log(format_args!("ends the session with {}", peer.short()));
    Ok(())
}

fn stop(node: &Node) -> Result<(), Error> {
    node.parts()?.stop.notify_one();
    node.log("stops mesh-node");
    Ok(())
}

fn rewind(node: &Node, actor: &str, step: Recording) -> Result<Option<Bytes>, Error> {
    let port = node.actors()?.port()?;
    let (directory, refuse) = (port.directory(), |why| Err(Error::Refused(why)));
    let actors = match step {
        Recording::Begin { .. } => directory.addresses(),
        // They may be gone since.
        Recording::Save | Recording::End => directory.recorder().actors(),
    };
    // Consoles show the type; where there is one such actor, that is enough.
    let is_its_type = |it: &&Address| it.profile().kind.eq_ignore_ascii_case(actor);
    let of_type: Vec<Address> = actors.iter().filter(is_its_type).copied().collect();
    let named = actors.into_iter().find(|it| it.to_string() == actor);
    let only = of_type.first().copied().filter(|_| of_type.len() == 1);
    match (step, named.or(only)) {
        (Recording::Begin { .. }, None) => refuse(format!(
            "There is no actor {actor}. `mesh-node console` lists the actors."
        )),
        (Recording::Save | Recording::End, None) => refuse(format!(
            "{actor} is not being recorded. Start recording with `mesh-node rewind {actor} \
             --begin`."
        )),
        (Recording::Begin { is_private: false }, Some(it)) if it.profile().is_private => {
            refuse(format!(
                "{actor} receives prompts, answers or invitation secrets. Add `--private` to \
                 record them, and share the file only with people who may see them."
            ))
        }
        (Recording::Begin { .. }, Some(it)) if directory.record(it) => {
            node.log(format_args!("records {actor}"));
            Ok(None)
        }
        (Recording::Begin { .. }, Some(_)) => refuse(format!(
            "{actor} cannot be recorded: it is a driver, or four other actors are already being \
             recorded."
        )),
        (Recording::Save, Some(it)) => match directory.recorder().file(it) {
            Some(file) => Ok(Some(file.into())),
            None => refuse(format!(
                "There is no recording of {actor}: the actor ended without a failure, or its state \
                 is larger than 8 MiB."
            )),
        },
        (Recording::End, Some(it)) => {
            directory.end_recording(it);
            Ok(None)
        }
    }
}

impl Node {
    /// The running node as it is.
    pub fn snapshot(&self) -> Result<NodeStatus, Error> {
        self.get(Inspect {})
    }

    /// Like [`Self::snapshot`]; nothing where no node runs.
    pub fn running(&self) -> Result<Option<NodeStatus>, Error> {
        crate::unless_stopped(self.snapshot())
    }

    /// Follows the running node's changes until something is found, for so long at most.
    pub fn wait<T>(
        &self,
        time: Duration,
        mut find: impl FnMut(NodeId, &Snapshot) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let mut status = self.snapshot()?;
        let mut time = Micros(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
        loop {
            let found = find(status.about.node, &status.snapshot);
            if found.is_some() || time.0 == 0 {
                return Ok(found);
            }
            let after = status.snapshot.uptime;
            status = self.get(AwaitChange { after, time })?;
            time.0 = time.0.saturating_sub(status.snapshot.uptime.since(after).0);
        }
    }
}
