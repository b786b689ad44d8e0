//! Tracks which failures each fault can excuse until the mesh next settles.

use super::causes::{Harm, Request};
use crate::apps::Action;
use crate::drivers::processes::Health;
use crate::event::{NodeIndex, Time};
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::{EngineFault, Mesh};
use std::collections::{BTreeMap, BTreeSet};

/// Sessions do not treat a shorter clock gap as a sleep.
const SLEEP_US: Time = 6_000_000;

/// The requests and faults since the mesh last settled.
#[derive(Debug, Default)]
pub(super) struct SinceBaseline {
    pub(super) requests: Vec<Request>,
    /// The worst impact on each node as a provider.
    pub(super) providers: BTreeMap<NodeIndex, Harm>,
    /// The worst impact on each node as a requester, and when it was first hit.
    pub(super) askers: BTreeMap<NodeIndex, (Harm, Time)>,
    /// The paths that were cut, in both directions.
    pub(super) paths: BTreeSet<(NodeIndex, NodeIndex)>,
    /// The nodes whose users have changed a setting.
    pub(super) changed: BTreeSet<NodeIndex>,
    /// The nodes hit by any fault other than a sleep.
    pub(super) struck: BTreeSet<NodeIndex>,
    /// The nodes that were drained while connected to all others.
    pub(super) stopped: BTreeSet<NodeIndex>,
    /// Whether a roster has restarted and so forgotten which nodes had stopped.
    pub(super) forgot_stops: bool,
    /// The requesters whose crashes may have hidden a model from a new request.
    pub(super) lost_models: BTreeSet<NodeIndex>,
    /// The nodes whose lenders may have rejected an API key's request because of a crash.
    pub(super) lenders: BTreeSet<NodeIndex>,
    /// Whether a command's response may have been lost.
    pub(super) lost_answers: bool,
    /// The nodes whose users have performed a chat or file action.
    pub(super) users: BTreeSet<NodeIndex>,
    /// The nodes whose users have allowed waking.
    pub(super) wakeable: BTreeSet<NodeIndex>,
    /// The number of faults and commands.
    pub(super) faults: usize,
    /// The nodes that have resumed from sleep.
    pub(super) woken: BTreeSet<NodeIndex>,
    /// Whether there was any fault other than a crash. Crashes are detected without a timeout.
    pub(super) may_time_out: bool,
    /// Whether recovery may take longer than an actor restart.
    pub(super) is_slow: bool,
    /// Whether there was a fault that the model does not cover.
    pub(super) is_unknown: bool,
}

/// The effect of a fault on one node.
enum Effect<'a> {
    Crash(&'a Actor),
    Sleep,
    /// The node may be unable to send or serve requests indefinitely.
    Outage,
    /// The node may be unable to serve requests.
    Engine(Harm),
    Hold,
    Setting,
}

/// The node that a fault targets and its effect, if it targets a single node.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others strike no single node"
)]
fn effect_of(fault: &Fault) -> Option<(NodeIndex, Effect<'_>)> {
    let (who, effect) = match fault {
        Fault::KillActor { node, actor }
        | Fault::Fall(Fall {
            node,
            actor: Some(actor),
            ..
        }) => (node, Effect::Crash(actor)),
        Fault::Suspend(node) => (node, Effect::Sleep),
        Fault::Kill(node)
        | Fault::Close(node)
        | Fault::Drain(node)
        | Fault::Start(node)
        | Fault::Freeze(node)
        | Fault::Thaw(node)
        | Fault::Rebind(node)
        | Fault::Forget(node)
        | Fault::Revoke(node)
        | Fault::Remove { node, .. }
        | Fault::Disk { node, .. }
        | Fault::Fall(Fall { node, .. }) => (node, Effect::Outage),
        Fault::Engine {
            node,
            is: EngineFault::Crash,
        } => (node, Effect::Engine(Harm::Brief)),
        Fault::Wedge(node)
        | Fault::Unwedge(node)
        | Fault::Engine { node, .. }
        | Fault::Process { node, .. }
        | Fault::LoadModel { node, .. }
        | Fault::UnloadModel { node, .. }
        | Fault::Download { node, .. } => (node, Effect::Engine(Harm::Lasting)),
        Fault::Pause(node) | Fault::Resume(node) | Fault::Input { node, .. } => {
            (node, Effect::Hold)
        }
        Fault::Limit { node, .. }
        | Fault::AtOnce { node, .. }
        | Fault::Wakeable { node, .. }
        | Fault::LocalSearch { node, .. }
        | Fault::LendMemory { node, .. }
        | Fault::Accepting { node, .. }
        | Fault::Share { node, .. }
        | Fault::Standby { node, .. }
        | Fault::Set { node, .. } => (node, Effect::Setting),
        _ => return None,
    };
    let Who::Node(node) = who else { return None };
    Some((*node, effect))
}

fn is_crash(fault: &Fault) -> bool {
    let is_killed = matches!(fault, Fault::Process { is, .. } if *is == Health::Killed);
    is_killed || matches!(effect_of(fault), Some((_, Effect::Crash(_))))
}

impl SinceBaseline {
    pub(super) fn note(&mut self, fault: &Fault, mesh: &Mesh) {
        self.faults += 1;
        self.may_time_out |= !is_crash(fault);
        let Some((node, effect)) = effect_of(fault) else {
            return self.note_other(fault);
        };
        let asleep = mesh.world.nodes[node].clock.asleep_since();
        if matches!(fault, Fault::Thaw(_)) && asleep.is_some_and(|it| it + SLEEP_US < mesh.time()) {
            self.woken.insert(node);
        }
        if matches!(
            fault,
            Fault::Start(_) | Fault::Fall(Fall { actor: None, .. })
        ) || matches!(effect, Effect::Crash(Actor::Roster | Actor::Any))
        {
            self.forgot_stops = true;
        }
        if matches!(fault, Fault::Drain(_)) && mesh.hears_all(node) {
            self.stopped.insert(node);
        }
        if matches!(fault, Fault::Wakeable { on: true, .. }) {
            self.wakeable.insert(node);
        }
        if !matches!(effect, Effect::Sleep) {
            self.struck.insert(node);
        }
        match effect {
            Effect::Crash(actor) => self.note_crash(node, actor, mesh.time()),
            Effect::Sleep | Effect::Outage => {
                self.harm(node, Harm::Lasting, mesh.time());
                self.is_slow = true;
            }
            Effect::Engine(harm) => {
                self.harm_provider(node, harm);
                self.is_slow |= harm == Harm::Lasting;
            }
            Effect::Hold => self.harm_provider(node, Harm::Held),
            Effect::Setting => {
                self.harm_provider(node, Harm::Lasting);
                self.changed.insert(node);
                self.is_slow |= matches!(fault, Fault::LendMemory { .. } | Fault::Share { .. })
                    || matches!(
                        fault,
                        Fault::Set {
                            to: Choice::Group(_),
                            ..
                        }
                    );
            }
        }
    }

    fn note_crash(&mut self, node: NodeIndex, actor: &Actor, now: Time) {
        use Actor as A;
        self.harm(node, Harm::Brief, now);
        // These crashes drop the client's connection.
        if matches!(actor, A::Gateway | A::Request | A::RequestOf(_) | A::Any) {
            self.askers.insert(node, (Harm::Lasting, now));
        }
        if !matches!(actor, A::Router | A::Observer | A::Access | A::Steward) {
            self.lost_models.insert(node);
        }
        if matches!(actor, A::Lender | A::LendingStore | A::Any) {
            self.lenders.insert(node);
        }
        self.is_slow |= matches!(
            actor,
            A::Transport | A::Splitter | A::SplitStore | A::StageHost | A::StageRunner
        );
        self.lost_answers |= matches!(actor, A::Gateway | A::AccessStore | A::Any);
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "any other fault excuses everything"
    )]
    fn note_other(&mut self, fault: &Fault) {
        match fault {
            Fault::Cut { between, and } => {
                for pair in between.iter().flat_map(|a| and.iter().map(move |b| (a, b))) {
                    if let (Who::Node(one), Who::Node(two)) = pair {
                        self.paths.extend([(*one, *two), (*two, *one)]);
                    }
                }
                self.is_slow = true;
            }
            Fault::Heal | Fault::NostrGone(_) => self.is_slow = true,
            Fault::SlowReader { of, .. } => {
                let named = self.requests.iter_mut().filter(|it| it.name == *of);
                named.for_each(|it| it.is_read_slowly = true);
            }
            Fault::HangUp(_)
            | Fault::Ticket(_)
            | Fault::Publish(_)
            | Fault::Withdraw { .. }
            | Fault::Permit { .. }
            | Fault::Edit { .. }
            | Fault::PutModel { .. }
            | Fault::Hub { .. } => {}
            Fault::User {
                node: Who::Node(node),
                does,
            } => {
                self.users.insert(*node);
                self.is_slow |= *does != Action::Accept;
            }
            _ => (self.is_unknown, self.is_slow) = (true, true),
        }
    }

    fn harm_provider(&mut self, node: NodeIndex, harm: Harm) {
        let worst = self.providers.entry(node).or_insert(harm);
        *worst = harm.max(*worst);
    }

    fn harm(&mut self, node: NodeIndex, harm: Harm, now: Time) {
        self.harm_provider(node, harm);
        let (worst, _) = self.askers.entry(node).or_insert((harm, now));
        *worst = harm.max(*worst);
    }
}
