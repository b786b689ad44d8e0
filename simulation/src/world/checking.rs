//! The records of a run: the trace, what the checkers are shown, and when they run; and why nodes
//! refuse jobs, end sessions and cannot dial, and what they show to users.

use super::World;
use crate::checkers::{Checks, EventContext, Seen};
use crate::drivers::gateway::Answer;
use crate::event::{Instance, NodeIndex, Time};
use crate::node::Boot;
use kernel::{Incarnation, Now, StepInput, Trace, TraceEvent, View};
use messages::lan::Mac;
use messages::lender::NetworkLimits;
use messages::observer::{ChildState, Fact, FactKey, Input as Observed, NetworkFact, Snapshot};
use messages::peer_session::Ended;
use messages::ports::stream::Command;
use messages::ports::transport::DialError;
use messages::ports::{access_store, control, gateway, lan};
use messages::roster::AdminRequest::{Choose, TicketNew};
use messages::roster::Input as Roster;
use messages::wire::cache::Follow;
use messages::wire::latest::{Gossip, JobReply, TreeMessage};
use messages::{Address, Message, NodeId, QueryId, RecordClass, Refusal, RequestId};
use messages::{
    NetworkView, access, gossip_store, lender, peer_session, splitter, stage_host, steward,
};
use std::collections::{BTreeMap, VecDeque};

/// About as many actors take part in one command.
const RECENT_MAX: usize = 5;

/// The changes of one event. Checkers inspect nothing else.
#[derive(Debug, Default)]
pub(crate) struct Changed {
    /// Mailboxes that accepted or released something.
    pub(crate) mailboxes: Vec<(NodeIndex, Address)>,
    /// Nodes whose drivers processed something.
    pub(crate) drivers: Vec<NodeIndex>,
}

/// The trace and the checkers.
#[derive(Default)]
pub(crate) struct Recorder {
    pub(crate) entries: Trace,
    /// The world time of the current entries.
    pub(crate) time: Time,
    /// `None` if the world has no checkers: then showing them something costs nothing.
    pub(crate) checks: Option<Box<Checks>>,
}

impl Recorder {
    /// Adds one event of one incarnation on one node.
    pub(crate) fn add(
        &mut self,
        node: NodeIndex,
        now: Now,
        instance: Instance,
        event: &TraceEvent,
    ) {
        let (who, incarnation) = instance;
        self.entries.add(now, node as u32, who, incarnation, event);
        self.show(node, now, &Seen::Step(who, incarnation, event));
    }

    /// Adds the input that a machine is about to process.
    pub(crate) fn add_step(
        &mut self,
        node: NodeIndex,
        now: Now,
        instance: Instance,
        input: &StepInput,
    ) {
        let (who, incarnation) = instance;
        self.entries
            .add_step(now, node as u32, who, incarnation, input);
        if self.checks.is_some() {
            let event = match input {
                StepInput::Message(message) => TraceEvent::Message(Box::new(message.clone())),
                StepInput::Signal(signal) => TraceEvent::Signal(signal.clone()),
                StepInput::Deadline => TraceEvent::Deadline,
            };
            self.show(node, now, &Seen::Step(who, incarnation, &event));
        }
    }

    /// Shows the checkers what is not in the trace.
    pub(crate) fn show(&mut self, node: NodeIndex, now: Now, seen: &Seen<'_>) {
        let time = self.time;
        if let Some(checks) = &mut self.checks {
            checks.see(&EventContext { time, node, now }, seen);
        }
    }
}

/// What a node has said since a test asked for it.
#[derive(Debug, Default)]
pub(crate) struct Reasons {
    /// Why it refused jobs that arrived on streams.
    pub(crate) refusals: Vec<Refusal>,
    /// The peers whose sessions ended, and why.
    pub(crate) ends: Vec<(NodeId, Ended)>,
    /// Why the last dial to another node failed, as its roster was told.
    pub(crate) dials: BTreeMap<NodeId, DialError>,
    /// The latest fact about its network that its observer received.
    pub(crate) network: Option<NetworkFact>,
    /// The latest version of each peer's program that its observer received.
    pub(crate) versions: BTreeMap<NodeId, String>,
    /// The latest state of each actor that its observer received.
    pub(crate) children: BTreeMap<Address, ChildState>,
    /// The answers to requests of users, in order.
    pub(crate) answers: Vec<control::Answer>,
    /// Its latest answer to `mesh-node status`.
    pub(crate) snapshot: Option<Snapshot>,
    /// The network-wide limits in its latest answer about its rules.
    pub(crate) limits: Option<NetworkLimits>,
    /// What each follower of its observer was last told.
    pub(crate) views: BTreeMap<Address, NetworkView>,
    /// The actors and drivers that have last taken a message, the latest one last.
    pub(crate) recent: VecDeque<Address>,
    /// The commands that have no answer yet, and the incarnation that has taken each.
    pub(crate) unanswered: BTreeMap<QueryId, (Address, Option<Incarnation>)>,
    /// How many messages each actor and driver has taken since the last moment of rest.
    pub(crate) taken: BTreeMap<Address, u64>,
    /// What it has sent that needs a switch to be on.
    pub(crate) sent: Vec<Switched>,
    /// The same for commands, as they are sent: no simulated node has a control socket.
    #[cfg(test)]
    pub(crate) printed: Vec<control::Answer>,
}

/// Something that a node sends only while a switch is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switched {
    Beacon,
    MagicPacket(Mac),
    Standby,
    OptInRecord,
}

impl Reasons {
    /// The node answers a command.
    pub(super) fn print(&mut self, query: QueryId, answer: &control::Answer) {
        self.unanswered.remove(&query);
        if let control::Answer::Snapshot(snapshot) = answer {
            self.snapshot = Some(snapshot.clone());
        } else if let control::Answer::Rules(status) = answer
            && let Ok(status) = &**status
        {
            self.limits = status.networks.first().map(|(_, it)| it.clone());
        }
        #[cfg(test)]
        self.printed.push(answer.clone());
    }

    fn note_command(&mut self, message: &Message, boot: Option<&Boot>) {
        let to = message.to();
        if !matches!(to, Address::Proxy(_) | Address::Stream(_)) {
            *self.taken.entry(to).or_default() += 1;
        }
        if !self.recent.contains(&to) {
            self.recent
                .drain(..usize::from(self.recent.len() == RECENT_MAX));
            self.recent.push_back(to);
        }
        if let Message::Lender(lender::Input::Admin { query, .. })
        | Message::GossipStore(_, gossip_store::Input::Admin { query, .. })
        | Message::Roster(
            _,
            Roster::Admin {
                query,
                request: TicketNew { .. } | Choose(_),
            },
        )
        | Message::Access(access::Input::Request(query, _)) = message
        {
            self.unanswered
                .insert(*query, (to, boot.and_then(|it| it.live(to))));
        } else if let Message::Gateway(gateway::Command::Answer { query, .. })
        | Message::AccessStore(access_store::Command::Answer(query, _)) = message
        {
            self.unanswered.remove(query);
        }
    }

    fn note_switched(&mut self, message: &Message) {
        let sent = if let Message::Lan(lan::Command::Beacon { .. }) = message {
            Switched::Beacon
        } else if let Message::Lan(lan::Command::Wake(_, mac)) = message {
            Switched::MagicPacket(*mac)
        } else if let Message::Session(_, _, peer_session::Input::Open { job, .. }) = message
            && job.options.transfer.follow == Some(Follow::Standby)
        {
            Switched::Standby
        } else if let Message::Session(_, _, peer_session::Input::Gossip(gossip)) = message
            && has_opt_in_record(gossip)
        {
            Switched::OptInRecord
        } else {
            return;
        };
        if !self.sent.contains(&sent) {
            self.sent.push(sent);
        }
    }

    fn note_view(&mut self, message: &Message) {
        if let Message::Splitter(splitter::Input::Network(view))
        | Message::StageHost(stage_host::Input::Network(view))
        | Message::Steward(steward::Input::Network(view))
        | Message::Lender(lender::Input::Network(view))
        | Message::Access(access::Input::Network(view)) = message
        {
            self.views.insert(message.to(), (**view).clone());
        }
    }

    /// The node's observer receives a fact.
    fn show(&mut self, shown: &Observed) {
        match shown {
            Observed::Fact(key, fact) => {
                if let (FactKey::Peer(_, peer), Fact::Peer(fact)) = (key, &**fact) {
                    let version = fact.capabilities.app_version.to_string();
                    self.versions.insert(*peer, version);
                } else if let Fact::Network(fact) = &**fact {
                    self.network = Some(fact.clone());
                }
            }
            Observed::Supervised { address, state } => {
                self.children.insert(*address, state.clone());
            }
            Observed::Forget(_)
            | Observed::Query { .. }
            | Observed::Providers(..)
            | Observed::Monitor
            | Observed::Follow(_)
            | Observed::Unfollow(_)
            | Observed::Sharing(..) => {}
        }
    }
}

fn has_opt_in_record(gossip: &Gossip) -> bool {
    let (Gossip::Update(records)
    | Gossip::Have { records, .. }
    | Gossip::Tree(_, TreeMessage::Payload { records, .. })) = gossip
    else {
        return false;
    };
    (records.iter()).any(|it| it.record.class == RecordClass::OptIn)
}

impl World {
    /// Shows the checkers what is not in the trace.
    pub(crate) fn show(&mut self, node: NodeIndex, seen: &Seen<'_>) {
        if self.trace.checks.is_some() {
            let now = self.now(node);
            self.trace.time = self.time;
            self.trace.show(node, now, seen);
        }
    }

    /// Notes that a driver of this node changes.
    pub(super) fn driver_changes(&mut self, node: NodeIndex) {
        if self.trace.checks.is_some() {
            self.changed.drivers.push(node);
        }
    }

    /// Notes that a mailbox changes.
    pub(super) fn mailbox_changes(&mut self, node: NodeIndex, who: Address) {
        if self.trace.checks.is_some() {
            self.changed.mailboxes.push((node, who));
        }
    }

    /// Runs the checkers after an event of this node.
    pub(crate) fn check(&mut self, node: NodeIndex) {
        if let Some(mut checks) = self.trace.checks.take() {
            checks.after(self, node);
            self.changed.mailboxes.clear();
            self.changed.drivers.clear();
            self.trace.checks = Some(checks);
        }
    }

    /// What a console would see of an actor.
    pub(crate) fn view(&self, node: NodeIndex, who: Address) -> Option<View> {
        let boot = self.nodes.get(node)?.boot.as_ref()?;
        let view = boot.executor.view(who);
        #[cfg(test)]
        let view = view.map(|view| self.tampered_view(node, who, view));
        view
    }

    /// What a client has seen so far.
    pub(crate) fn answer(&self, node: NodeIndex, request: RequestId) -> Option<&Answer> {
        let place = self.nodes.get(node)?;
        let boot = place.boot.as_ref();
        boot.and_then(|boot| boot.drivers.gateway.answers.get(&request))
            .or_else(|| place.past.get(&request))
    }

    /// An actor or driver of a node takes a message.
    pub(super) fn hear(&mut self, node: NodeIndex, message: &Message) {
        let place = &mut self.nodes[node];
        let Some(reasons) = &mut place.reasons else {
            return;
        };
        reasons.note_command(message, place.boot.as_ref());
        reasons.note_switched(message);
        reasons.note_view(message);
        if let Message::Observer(shown) = message {
            reasons.show(shown);
        } else if let Message::Roster(_, Roster::Ended { peer, why }) = message {
            reasons.ends.push((*peer, why.clone()));
        } else if let Message::Roster(_, Roster::DialFailed { peer, why }) = message {
            reasons.dials.insert(*peer, why.clone());
        } else if let Message::Gateway(gateway::Command::Answer { answer, .. }) = message
            && !matches!(**answer, control::Answer::Snapshot(_))
        {
            reasons.answers.push((**answer).clone());
        } else if let Message::Stream(_, Command::Refuse(why)) = message {
            reasons.refusals.push(why.clone());
        } else if let Message::Stream(_, Command::Reply(JobReply::Refused(refused))) = message {
            reasons.refusals.push(refused.why.clone());
        }
    }
}
