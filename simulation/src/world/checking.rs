//! Instrumentation for a run: the trace, the checker hooks and per-node observations, such as job
//! refusals, session ends, dial errors and user-visible status.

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
use messages::wire::{Gossip, JobReply, TreeMessage};
use messages::{Address, Message, NodeId, QueryId, RecordClass, Refusal, RequestId};
use messages::{
    NetworkView, access, gossip_store, lender, peer_session, splitter, stage_host, steward,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Roughly the number of actors involved in one command.
const RECENT_MAX: usize = 5;

/// The state changed by one event. Checkers inspect only this.
#[derive(Debug, Default)]
pub(crate) struct Changed {
    /// Mailboxes that had mail added or removed.
    pub(crate) mailboxes: Vec<(NodeIndex, Address)>,
    /// Nodes whose drivers processed something.
    pub(crate) drivers: Vec<NodeIndex>,
}

/// The trace and the checkers.
#[derive(Default)]
pub(crate) struct Recorder {
    pub(crate) entries: Trace,
    /// The simulation time of the current entries.
    pub(crate) time: Time,
    /// `None` if checkers are disabled, which makes reporting to them free.
    pub(crate) checks: Option<Box<Checks>>,
}

impl Recorder {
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

    /// Records the input that a machine is about to process.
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

    /// Reports an event to the checkers without tracing it.
    pub(crate) fn show(&mut self, node: NodeIndex, now: Now, seen: &Seen<'_>) {
        let time = self.time;
        if let Some(checks) = &mut self.checks {
            checks.see(&EventContext { time, node, now }, seen);
        }
    }
}

/// Observations of one node, collected once a test enables them.
#[derive(Debug, Default)]
pub(crate) struct Reasons {
    /// The reasons for refusing jobs that arrived on streams.
    pub(crate) refusals: Vec<Refusal>,
    /// The peers whose sessions ended, and why.
    pub(crate) ends: Vec<(NodeId, Ended)>,
    /// The last dial error reported to the roster, by peer.
    pub(crate) dials: BTreeMap<NodeId, DialError>,
    /// The latest network fact received by the observer.
    pub(crate) network: Option<NetworkFact>,
    /// Each peer's latest program version, as received by the observer.
    pub(crate) versions: BTreeMap<NodeId, String>,
    /// Each actor's latest state, as received by the observer.
    pub(crate) children: BTreeMap<Address, ChildState>,
    /// Responses to user requests, in order.
    pub(crate) answers: Vec<control::Answer>,
    /// The latest response to `mesh-node status`.
    pub(crate) snapshot: Option<Snapshot>,
    /// The network-wide limits in the latest rules response.
    pub(crate) limits: Option<NetworkLimits>,
    /// The last view sent to each of the observer's subscribers.
    pub(crate) views: BTreeMap<Address, NetworkView>,
    /// The actors and drivers that most recently received a message, newest last.
    pub(crate) recent: VecDeque<Address>,
    /// Pending commands, with the incarnation that received each.
    pub(crate) unanswered: BTreeMap<QueryId, (Address, Option<Incarnation>)>,
    /// Messages received by each actor and driver since the mesh last settled.
    pub(crate) taken: BTreeMap<Address, u64>,
    /// The kinds of optional traffic that the node has sent.
    pub(crate) sent: Vec<Switched>,
    /// The requests that have waited for a computer to wake.
    pub(crate) waking: BTreeSet<RequestId>,
    /// Responses to commands, captured when sent because simulated nodes have no control socket.
    #[cfg(test)]
    pub(crate) printed: Vec<control::Answer>,
}

/// Traffic that a node may send only while a setting is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switched {
    Beacon,
    MagicPacket(Mac),
    Standby,
    PrefillHelper,
    OptInRecord,
}

impl Reasons {
    /// Records the response to a command.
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
            (job.options.assignment).map_or(Switched::Standby, |_| Switched::PrefillHelper)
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

    /// Records a message to the node's observer.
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
            | Observed::Next { .. }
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
    /// Reports an event to the checkers without tracing it.
    pub(crate) fn show(&mut self, node: NodeIndex, seen: &Seen<'_>) {
        if self.trace.checks.is_some() {
            let now = self.now(node);
            self.trace.time = self.time;
            self.trace.show(node, now, seen);
        }
    }

    /// Marks the node's drivers as changed.
    pub(super) fn driver_changes(&mut self, node: NodeIndex) {
        if self.trace.checks.is_some() {
            self.changed.drivers.push(node);
        }
    }

    /// Marks a mailbox as changed.
    pub(super) fn mailbox_changes(&mut self, node: NodeIndex, who: Address) {
        if self.trace.checks.is_some() {
            self.changed.mailboxes.push((node, who));
        }
    }

    /// Runs the checkers after an event on this node.
    pub(crate) fn check(&mut self, node: NodeIndex) {
        if let Some(mut checks) = self.trace.checks.take() {
            checks.after(self, node);
            self.changed.mailboxes.clear();
            self.changed.drivers.clear();
            self.trace.checks = Some(checks);
        }
    }

    /// Returns an actor's state as a console would show it.
    pub(crate) fn view(&self, node: NodeIndex, who: Address) -> Option<View> {
        let boot = self.nodes.get(node)?.boot.as_ref()?;
        let view = boot.executor.view(who);
        #[cfg(test)]
        let view = view.map(|view| self.tampered_view(node, who, view));
        view
    }

    /// Returns the response that a client has received so far.
    pub(crate) fn answer(&self, node: NodeIndex, request: RequestId) -> Option<&Answer> {
        let place = self.nodes.get(node)?;
        let boot = place.boot.as_ref();
        boot.and_then(|boot| boot.drivers.gateway.answers.get(&request))
            .or_else(|| place.past.get(&request))
    }

    /// Updates a node's observations with a message to one of its actors or drivers.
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
        } else if let Message::Roster(_, Roster::Ended { peer, why, .. }) = message {
            reasons.ends.push((*peer, why.clone()));
        } else if let Message::Roster(_, Roster::DialFailed { peer, why }) = message {
            reasons.dials.insert(*peer, why.clone());
        } else if let Message::Gateway(gateway::Command::Answer { answer, .. }) = message
            && !matches!(**answer, control::Answer::Snapshot(_))
        {
            reasons.answers.push((**answer).clone());
        } else if let Message::Gateway(gateway::Command::Interim(request, interim)) = message
            && matches!(interim, gateway::Interim::Waking { .. })
        {
            reasons.waking.insert(*request);
        } else if let Message::Stream(_, Command::Refuse(why)) = message {
            reasons.refusals.push(why.clone());
        } else if let Message::Stream(_, Command::Reply(JobReply::Refused(refused))) = message {
            reasons.refusals.push(refused.why.clone());
        }
    }
}
