//! Checks for unwanted activity: packets from disabled features, sessions that end without cause,
//! and work on idle nodes.

use super::Reference;
use crate::Mesh;
use crate::event::Time;
use crate::models::Model;
use crate::world::checking::Switched;
use messages::Address;

/// The idle period, long enough for an unused model to be unloaded.
const SILENCE_US: Time = 70_000_000;

/// The message budget of an actor or driver per idle period, granted again for each lost peer.
#[expect(clippy::wildcard_enum_match_arm, reason = "most have nothing to do")]
const fn messages_in_silence(who: Address) -> u64 {
    match who {
        // Pings, heartbeats and measurements continue while idle.
        Address::Transport
        | Address::Session(..)
        | Address::Observer
        | Address::Router
        | Address::Splitter
        | Address::StageHost
        | Address::StageRunner
        | Address::Lender
        | Address::IdleProbe => 2_000,
        Address::Exchange | Address::App(_) => 150,
        Address::Roster(_)
        | Address::GossipStore(_)
        | Address::Scheduler(_)
        | Address::Engine(_) => 60,
        _ => 30,
    }
}

impl Reference {
    /// Reports unwanted traffic and session losses since the mesh last settled.
    pub(super) fn unwanted_packets(&self, mesh: &Mesh) -> Vec<String> {
        let (Some(rest), since) = (&self.rest, &self.since) else {
            return Vec::new();
        };
        let (mut failures, were_wakeable) = (Vec::new(), self.were_wakeable());
        for (node, before) in rest.nodes.iter().enumerate() {
            let Some(reasons) = mesh.reasons(node) else {
                continue;
            };
            let has_changed = since.changed.contains(&node);
            for sent in &reasons.sent {
                let is_wanted = match sent {
                    Switched::Beacon => before.searches || has_changed,
                    Switched::Standby => before.has_standby || has_changed,
                    Switched::PrefillHelper => {
                        // Linked computers help by default.
                        let linked = before.linked + mesh.chat_figure(node, "computers online");
                        before.shares_prefill || linked > 0 || has_changed
                    }
                    Switched::OptInRecord => before.gossips || has_changed,
                    Switched::MagicPacket(mac) => {
                        let mut cards = were_wakeable.iter().map(|it| mesh.world.card(*it));
                        cards.any(|it| it.mac == Some(*mac))
                    }
                };
                if !is_wanted {
                    failures.push(format!("node {node} sends [{sent:?}], which nobody wanted"));
                }
            }
            let is_isolated = before.runs && !before.gossips && !has_changed;
            let has_learned = mesh.chat_figure(node, "records") > before.chats;
            if is_isolated
                && has_learned
                && !since.users.contains(&node)
                && !since.struck.contains(&node)
            {
                failures.push(format!(
                    "node {node} hears of a chat although it is isolated"
                ));
            }
            let is_calm = |it| !since.is_unknown && !since.askers.contains_key(&it);
            for (id, why) in reasons.ends.iter().skip(before.ends) {
                let peer = mesh.index(*id).filter(|it| before.peers.contains(it));
                let peer = peer.filter(|it| is_calm(*it) && !since.paths.contains(&(node, *it)));
                if let Some(peer) = peer.filter(|_| is_calm(node)) {
                    failures.push(format!(
                        "node {node} loses node {peer} for nothing: [{why:?}]"
                    ));
                }
            }
        }
        failures
    }

    /// Reports excess work during a long period without faults or requests.
    pub(super) fn unwanted_work(&self, mesh: &Mesh) -> Vec<String> {
        let span = self.rest.as_ref().map_or(0, |it| mesh.time() - it.at);
        let is_silent = self.since.faults == 0 && self.since.requests.is_empty();
        let mut failures = Vec::new();
        for node in (mesh.running().into_iter()).filter(|_| is_silent && span >= SILENCE_US) {
            let lost = (mesh.world.nodes.len() - mesh.peers(node).len()) as u64;
            let taken = mesh.reasons(node).into_iter().flat_map(|it| &it.taken);
            // A worker polls its engine every second while the engine has no model to serve.
            let plan = &mesh.world.plan;
            let has_no_file = mesh.offers(node).iter().all(|it| Model::of(it).is_some());
            let has_no_model = plan.scheduled.contains(&node) && has_no_file
                || plan.splits.contains_key(&node) && !mesh.is_helped(node);
            for (who, count) in taken.filter(|_| !has_no_model) {
                if *count > messages_in_silence(*who) * lost * (span / SILENCE_US) {
                    failures.push(format!(
                        "[{who}] of the unused node {node} takes {count} messages"
                    ));
                }
            }
            let driver = mesh.boot(node).map(|it| &it.drivers.processes);
            let times = driver
                .iter()
                .flat_map(|it| it.all.keys().map(|id| it.idle_max(*id)));
            if times.flatten().any(|it| it.0 < SILENCE_US) {
                failures.push(format!("node {node} keeps an unused model in memory"));
            }
        }
        failures
    }
}

impl Mesh {
    pub(super) fn forget_notes(&mut self) {
        for reasons in self
            .world
            .nodes
            .iter_mut()
            .filter_map(|it| it.reasons.as_mut())
        {
            reasons.sent.clear();
            reasons.taken.clear();
            reasons.unanswered.clear();
        }
    }
}
