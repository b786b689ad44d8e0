//! Simulates chat turns with the real actors, user actions and fake drivers. The drivers track
//! permissions independently and report any tool call that violates them.

#[cfg(test)]
mod planted;
mod twins;

use crate::checkers::marked;
use crate::event::NodeIndex;
use crate::mesh::actors::Invariant;
use crate::{Mesh, MeshBuilder};
use actor::{Audience, Name, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use turns::{Message, Place, Question, Request, Rule, Selection, TURNS, Turn, TurnId, Turns};

/// The built-in tool, and an MCP server that has a tool of the same name.
const SHELL: &str = "shell";
const SERVER: &str = "notes";

/// A user action on chat turns, or a fault in their tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum TurnAction {
    /// Sends a prompt. The model first makes `rounds` rounds of one shell and one server call.
    Ask { chat: u64, rounds: u32 },
    /// Approves or declines the pending calls.
    Approve(bool),
    /// Stops all running turns.
    Stop,
    /// Sets all chats to "Only mine", or back to any computer.
    OnlyMine(bool),
    /// Links or unlinks the given node.
    Own { node: usize, is: bool },
    /// Sets the permission for all tools: `true` allows them and `false` denies them.
    Accept(bool),
    /// Requires approval for all tools.
    Confirm,
    /// Disables the shell in all running turns.
    Untick,
    /// Fills or frees the chat disk.
    Full(bool),
    /// The running servers stop responding.
    HangServers,
    /// The running servers expire their sessions.
    ExpireSessions,
    /// The running servers exit.
    KillServers,
}

/// One node's chats, tools and settings, which survive its crashes.
#[derive(Clone, Debug, Default)]
pub(crate) struct TurnFixture(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(crate) struct State {
    ids: Vec<NodeId>,
    me: NodeIndex,
    linked: BTreeSet<NodeIndex>,
    is_only_mine: bool,
    rule: Option<Rule>,
    is_full: bool,
    /// The health of every session opened so far.
    pub(crate) sessions: BTreeMap<u64, Health>,
    pub(crate) turns: BTreeMap<TurnId, Record>,
    broken: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Well,
    Hung,
    /// The server rejects the session, but the connection stays open.
    Expired,
    Ended,
}

/// The fake drivers' record of a turn.
#[derive(Debug, Default)]
pub(crate) struct Record {
    rounds: u32,
    draft: Option<String>,
    /// True if the turn stored itself, false if it was recovered from its draft.
    pub(crate) stored: Option<bool>,
    /// The approved calls, numbered consecutively across rounds.
    approved: BTreeSet<usize>,
    pub(crate) ran: BTreeSet<usize>,
    /// The first call not yet issued when the shell was disabled.
    unticked_from: Option<usize>,
    /// The last permission check: the call, the rule, the user's computers and the draft length.
    checked: Option<(u64, Option<Rule>, BTreeSet<NodeIndex>, usize)>,
    /// The audience of the next prompt, based on the rights that the turn has read.
    audience: Option<BTreeSet<NodeIndex>>,
}

impl TurnFixture {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn mine(&self) -> BTreeSet<NodeIndex> {
        self.linked.iter().copied().chain([self.me]).collect()
    }

    const fn place(&self) -> Place {
        if self.is_only_mine {
            Place::Mine
        } else {
            Place::Any
        }
    }

    fn set_health(&mut self, health: Health) {
        let running = self
            .sessions
            .values_mut()
            .filter(|it| **it != Health::Ended);
        running.for_each(|it| *it = health);
    }

    fn begin(&mut self, chat: u64, rounds: u32) -> Question {
        let id = self.turns.len() as u64;
        let record = Record {
            rounds,
            ..Record::default()
        };
        self.turns.insert(id, record);
        Question {
            id,
            browser: [0; 16],
            is_owner: true,
            chat: Some(chat),
            conversation: chat,
            model: "scripted".to_owned(),
            place: self.place(),
            audience: Audience::default(),
            tools: (rounds > 0).then(|| Selection {
                built_in: vec![SHELL.to_owned()],
                servers: vec![SERVER.to_owned()],
                ..Selection::default()
            }),
        }
    }
}

impl Record {
    fn mark(&self) -> String {
        self.audience.iter().map(marked).collect()
    }
}

/// Counts the finished calls in a journal.
fn settled(journal: &str) -> usize {
    let results = journal.lines().filter(|it| it.starts_with(r#"{"result":"#));
    let ended = results.filter(|it| !it.contains(r#""running""#) && !it.contains(r#""waiting""#));
    ended.count()
}

impl MeshBuilder {
    pub(crate) fn add_turns(&mut self, nodes: &[NodeIndex]) {
        for node in nodes {
            let desk = self.apps.desks.entry(*node).or_default().clone();
            let actors = self.actors.entry(*node).or_default();
            actors.push(Turns::registration());
            actors.extend(desk.registrations());
            let check = move |_: &Mesh| desk.state().broken.clone().map_or(Ok(()), Err);
            self.invariants.push(Invariant("turns", Box::new(check)));
        }
    }
}

impl Mesh {
    pub(crate) fn running_turns(&self, node: NodeIndex) -> Vec<(TurnId, Name<Turn>)> {
        let ids = self.actor(node, TURNS).into_iter().flat_map(Turns::running);
        let named = |id| Some((id, TURNS.child(&format!("{id:016x}")).ok()?));
        ids.filter_map(named).collect()
    }

    /// Returns false if there was nothing to do.
    pub(crate) fn act_on_turns(&mut self, node: NodeIndex, action: &TurnAction) -> bool {
        let Some(desk) = self.world.plan.apps.desks.get(&node).cloned() else {
            return false;
        };
        let mut it = desk.state();
        (it.ids, it.me) = (
            (0..self.world.nodes.len()).map(|it| self.id(it)).collect(),
            node,
        );
        match *action {
            TurnAction::Ask { chat, rounds } => {
                let begin = Message::Begin(it.begin(chat, rounds).into());
                drop(it);
                return self.tell_actor(node, TURNS, &begin).is_ok();
            }
            TurnAction::OnlyMine(is) => it.is_only_mine = is,
            TurnAction::Own { node, is: true } => _ = it.linked.insert(node),
            TurnAction::Own { node, is: false } => _ = it.linked.remove(&node),
            TurnAction::Accept(is) => it.rule = Some(if is { Rule::Run } else { Rule::Refuse }),
            TurnAction::Confirm => it.rule = None,
            TurnAction::Full(is) => it.is_full = is,
            TurnAction::HangServers => it.set_health(Health::Hung),
            TurnAction::ExpireSessions => it.set_health(Health::Expired),
            TurnAction::KillServers => it.set_health(Health::Ended),
            TurnAction::Approve(_) | TurnAction::Stop | TurnAction::Untick => {}
        }
        drop(it);
        for (id, name) in self.running_turns(node) {
            let turn = self.actor(node, name);
            if let Some(request) = turn.and_then(|it| request_of(&desk, (id, it), action)) {
                // The turn may have just ended.
                let _ = self.tell_actor(node, name, &request);
            }
        }
        true
    }
}

/// The request that the web page would send to a running turn for this action.
fn request_of(
    desk: &TurnFixture,
    (id, turn): (TurnId, &Turn),
    action: &TurnAction,
) -> Option<Request> {
    let (mut state, current) = (desk.state(), settled(turn.journal()));
    let record = state.turns.get_mut(&id)?;
    if let TurnAction::Approve(is_approved) = *action {
        let step = turn.proposal()?;
        record.approved.extend(is_approved.then_some(current));
        Some(Request::Approve(step, is_approved))
    } else if *action == TurnAction::Untick {
        // The current call may already have been issued.
        let first = current + usize::from(turn.proposal().is_none());
        record.unticked_from.get_or_insert(first);
        Some(Request::Keep(vec![SERVER.to_owned()]))
    } else if *action == TurnAction::OnlyMine(true) {
        Some(Request::Narrow(Place::Mine))
    } else {
        (*action == TurnAction::Stop).then_some(Request::Stop)
    }
}
