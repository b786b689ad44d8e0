//! A cache is transferred only under the requester's permit: once, and only from its source to its
//! target. The cache must belong to the requester's tenant and reach only that tenant's job.
//!
//! A prefill helper's results go only to its assignment's target, and only into the same request.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use messages::ports::{cache, engine, transport};
use messages::wire::cache::{Answer, Permit};
use messages::{Address, Digest, Job, JobId, Message, NodeId, RequestId, Token};
use messages::{inference_worker, peer_session};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Caches {
    permits: BTreeMap<Token, Issued>,
    /// Each job's tenant, as sent by its request.
    tenants: BTreeMap<JobId, Digest>,
    /// The permit that each job references.
    named: BTreeMap<JobId, Token>,
    /// The job and the target of each helper's assignment.
    assignments: BTreeMap<Token, (JobId, NodeId)>,
    /// The permits and assignments that each node has used.
    fetching: BTreeMap<NodeIndex, Vec<Token>>,
    /// Maps each engine-side tenant to the requester and its original tenant.
    owners: BTreeMap<(NodeIndex, Digest), Owner>,
}

type Owner = (Option<NodeIndex>, Digest);

struct Issued {
    permit: Permit,
    asker: NodeIndex,
    by: RequestId,
    is_used: bool,
}

impl Checker for Caches {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        for (who, message) in seen.told() {
            let fault = if let Address::Proxy(request) = who {
                self.on_request(at.node, request, message);
                None
            } else if let Message::Engine(_, engine::Command::Begin(job)) = message {
                self.on_begin(at.node, job, found);
                None
            } else if let Message::Engine(_, engine::Command::Cache(_, command)) = message {
                self.on_command(at.node, command, found)
            } else if let Message::Transport(transport::Command::GiveCache(to, asked, answer)) =
                message
                && let Answer::Offer(_) | Answer::Piece(..) = answer
            {
                let issued = self.permits.get(&asked.token);
                let is_named = issued.is_some_and(|it| it.permit.target == *to);
                let is_named =
                    is_named || (self.assignments.get(&asked.token)).is_some_and(|it| it.1 == *to);
                (!is_named).then_some("a cache goes to a node that its permit does not name")
            } else if let Message::Transport(transport::Command::AskForCache(_, _, asked)) = message
            {
                let tokens = self.fetching.entry(at.node).or_default();
                tokens.extend((!tokens.contains(&asked.token)).then_some(asked.token));
                None
            } else {
                None
            };
            fault.into_iter().for_each(|it| found.report(at.node, it));
        }
    }
}

impl Caches {
    fn on_request(&mut self, asker: NodeIndex, by: RequestId, message: &Message) {
        if let Message::Session(.., peer_session::Input::Permit(permit))
        | Message::Worker(_, inference_worker::Input::Permit { permit, .. }) = message
        {
            let issued = Issued {
                permit: **permit,
                asker,
                by,
                is_used: false,
            };
            self.permits.insert(permit.source.token, issued);
        } else if let Message::Session(.., peer_session::Input::Open { job, .. })
        | Message::Worker(_, inference_worker::Input::Job { job, .. }) = message
        {
            self.tenants.insert(job.id, job.tenant);
            (self.assignments).extend(
                job.options
                    .assignment
                    .map(|it| (it.token, (job.id, it.target))),
            );
        }
    }

    fn on_begin(&mut self, node: NodeIndex, job: &Job, found: &Findings) {
        if let Some(tenant) = self.tenants.get(&job.id) {
            let owner = (found.index(job.id.origin), *tenant);
            self.owners.insert((node, job.tenant), owner);
        }
        (self.named).extend(job.options.transfer.source.map(|it| (job.id, it.token)));
    }

    fn on_command(
        &mut self,
        node: NodeIndex,
        command: &cache::Command,
        found: &Findings,
    ) -> Option<&'static str> {
        if let cache::Command::Export(export) = command {
            let issued = self.permits.get_mut(&export.token);
            let Some(it) = issued.filter(|it| found.index(it.permit.source.node) == Some(node))
            else {
                return Some("a cache is exported without a permit");
            };
            let owner = self.owners.get(&(node, export.tenant));
            if owner.is_some_and(|owner| *owner != (Some(it.asker), it.permit.tenant)) {
                return Some("another tenant's cache is exported");
            }
            std::mem::replace(&mut it.is_used, true).then_some("a permit is used twice")
        } else if let cache::Command::Import(job) = command {
            let issued = self.named.get(job).and_then(|it| self.permits.get(it));
            let own = (found.index(job.origin), job.request, self.tenants.get(job));
            let is_own = |it: &Issued| own == (Some(it.asker), it.by, Some(&it.permit.tenant));
            (!issued.is_some_and(is_own)).then_some("a cache reaches another tenant's job")
        } else if let cache::Command::Feed(job, _) = command {
            let used = self.fetching.get(&node).into_iter().flatten();
            let mut helpers = used.filter_map(|it| self.assignments.get(it));
            let is_own =
                helpers.any(|(of, _)| (of.origin, of.request) == (job.origin, job.request));
            (!is_own).then_some("a helper's results reach another request")
        } else {
            None
        }
    }
}
