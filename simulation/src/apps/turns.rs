//! A chat's turns in scenarios: the real actors, what their user does, and the twins of their
//! drivers. The twins keep their own account of the rights, and report each call that breaks it.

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

/// The built-in tool, and the server, whose tool has the same name.
const SHELL: &str = "shell";
const SERVER: &str = "notes";

/// What a user does with the answers of chats, or what happens to their tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum TurnAction {
    /// Asks in a chat. The model first writes so many rounds of a command and a server's call.
    Ask { chat: u64, rounds: u32 },
    /// Approves the calls that wait, or declines them.
    Approve(bool),
    /// Stops all answers.
    Stop,
    /// Sets all chats to "Only mine", or back to any computer.
    OnlyMine(bool),
    /// Links that node, or unlinks it.
    Own { node: usize, is: bool },
    /// Sets the permission of all tools: `true` accepts them, `false` denies them.
    Accept(bool),
    /// Makes all tools need an approval.
    Confirm,
    /// Turns the shell off in all running answers.
    Untick,
    /// Fills the disk of the chats, or frees it.
    Full(bool),
    /// The running servers answer nothing any more.
    HangServers,
    /// The running servers forget their sessions.
    ExpireSessions,
    /// The running servers exit.
    KillServers,
}

/// One node's chats, tools and settings. They outlast its crashes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Desk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(crate) struct State {
    ids: Vec<NodeId>,
    me: NodeIndex,
    linked: BTreeSet<NodeIndex>,
    is_only_mine: bool,
    rule: Option<Rule>,
    is_full: bool,
    /// The sessions that have been opened, and whether each is still running and answering.
    pub(crate) sessions: BTreeMap<u64, Health>,
    pub(crate) turns: BTreeMap<TurnId, Record>,
    broken: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Well,
    Hung,
    /// It refuses its session, but the connection stays open.
    Expired,
    Ended,
}

/// What the twins know of a turn.
#[derive(Debug, Default)]
pub(crate) struct Record {
    rounds: u32,
    draft: Option<String>,
    /// Whether it was stored by its turn, or else from its draft.
    pub(crate) stored: Option<bool>,
    /// Calls are counted through all rounds.
    approved: BTreeSet<usize>,
    pub(crate) ran: BTreeSet<usize>,
    /// The first call that had not been ordered when the shell was turned off.
    unticked_from: Option<usize>,
    /// The last check: its call, the permission, the user's computers, and the draft's length.
    checked: Option<(u64, Option<Rule>, BTreeSet<NodeIndex>, usize)>,
    /// Who may see the next prompt, by the rights that the turn has read.
    audience: Option<BTreeSet<NodeIndex>>,
}

impl Desk {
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

/// The calls that have ended, by the lines of a journal.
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

    /// Returns whether there was anything to do.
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

/// What the page tells a running turn for an action.
fn request_of(desk: &Desk, (id, turn): (TurnId, &Turn), action: &TurnAction) -> Option<Request> {
    let (mut state, current) = (desk.state(), settled(turn.journal()));
    let record = state.turns.get_mut(&id)?;
    if let TurnAction::Approve(is_approved) = *action {
        let step = turn.proposal()?;
        record.approved.extend(is_approved.then_some(current));
        Some(Request::Approve(step, is_approved))
    } else if *action == TurnAction::Untick {
        // The current call may have been ordered already.
        let first = current + usize::from(turn.proposal().is_none());
        record.unticked_from.get_or_insert(first);
        Some(Request::Keep(vec![SERVER.to_owned()]))
    } else if *action == TurnAction::OnlyMine(true) {
        Some(Request::Narrow(Place::Mine))
    } else {
        (*action == TurnAction::Stop).then_some(Request::Stop)
    }
}
