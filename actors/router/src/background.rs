//! Holds background requests until a provider has a spare slot.
//!
//! Providers leave background jobs out of their load, so the router counts its own. A waiting
//! request repeats its query every second, which also restores the queue after a restart.

use crate::Router;
use crate::choose::choose;
use kernel::Outbox;
use messages::router::{Background, NoRoute, Query, Via, WhyNot};
use messages::{Address, Digest, Micros, Mono, RequestId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// This node's background requests. The gateway limits their number.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct BackgroundQueue {
    waiting: BTreeMap<RequestId, Query>,
    /// The provider and the tenant of each request that has a slot.
    placed: BTreeMap<RequestId, (Via, Digest)>,
    /// Providers that have refused a job, and when they may be tried again.
    backoff: BTreeMap<Via, Mono>,
    /// When each request last saw a provider of its model. It waits for one to return.
    seen_at: BTreeMap<RequestId, Mono>,
}

impl BackgroundQueue {
    /// The slots in use at a provider, or `None` if it has just refused a job.
    pub(crate) fn placed_at(&self, now: Mono, via: Via) -> Option<u64> {
        let is_open = self.backoff.get(&via).is_none_or(|until| *until <= now);
        is_open.then(|| self.placed.values().filter(|it| it.0 == via).count() as u64)
    }

    /// Keeps every waiting request from uploading its prompt, only to be refused in turn.
    pub(crate) fn back_off(&mut self, now: Mono, via: Via) {
        self.backoff.retain(|_, until| now < *until);
        if !self.placed.is_empty() {
            self.backoff.insert(via, now + BACKOFF);
        }
    }

    pub(crate) fn forget(&mut self, request: RequestId) {
        self.seen_at.remove(&request);
        self.remove(request);
    }

    fn remove(&mut self, request: RequestId) {
        self.waiting.remove(&request);
        self.placed.remove(&request);
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Each tenant's oldest request for each model. Tenants with fewer slots come first.
    fn heads(&self) -> Vec<RequestId> {
        let mut oldest = BTreeMap::new();
        for (request, query) in &self.waiting {
            let tenant = query.background.map(|it| it.tenant);
            oldest.entry((tenant, &*query.model)).or_insert(*request);
        }
        let held = |tenant| {
            self.placed
                .values()
                .filter(|it| Some(it.1) == tenant)
                .count()
        };
        let ranked = oldest
            .into_iter()
            .map(|((tenant, _), it)| (held(tenant), it));
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_unstable();
        ranked.into_iter().map(|(_, request)| request).collect()
    }
}

impl Router {
    pub(crate) fn route_background(
        &mut self,
        now: Mono,
        query: Query,
        it: Background,
        out: &mut Outbox,
    ) {
        // It gets no standby, and does not move just to finish sooner: a provider that looks free
        // may be just as full of other entries' background jobs.
        if query.standby_for.is_some() || query.prefill.is_some() || query.waits_at.is_some() {
            return;
        }
        let request = query.request;
        out.watch(Address::Proxy(request));
        if it.has_provider {
            self.place(now, &query, out);
            return;
        }
        self.table.background.remove(request);
        self.table.background.waiting.insert(request, query);
        self.dispatch_if_due(now, out);
        // An older request of its tenant may be waiting for one particular computer.
        self.try_waiting(now, request, out);
        // The oldest request asks for further neighbours on behalf of all.
        if let Some((_, oldest)) =
            (self.table.background.waiting.first_key_value()).filter(|it| *it.0 == request)
        {
            self.want_providers(now, oldest, true, out);
        }
    }

    pub(crate) fn dispatch_if_due(&mut self, now: Mono, out: &mut Outbox) {
        let is_due = (self.dispatched_at).is_none_or(|at| now.since(at) >= DISPATCH_EVERY);
        if is_due && self.table.background.waiting() > 0 {
            self.dispatch(now, out);
        }
    }

    /// Gives all spare slots to waiting requests.
    pub(crate) fn dispatch(&mut self, now: Mono, out: &mut Outbox) {
        self.dispatched_at = Some(now);
        loop {
            let mut heads = self.table.background.heads().into_iter();
            if !heads.any(|request| self.try_waiting(now, request, out)) {
                return;
            }
        }
    }

    fn try_waiting(&mut self, now: Mono, request: RequestId, out: &mut Outbox) -> bool {
        let Some(query) = self.table.background.waiting.remove(&request) else {
            return false;
        };
        let is_answered = self.place(now, &query, out);
        if !is_answered {
            self.table.background.waiting.insert(request, query);
        }
        is_answered
    }

    /// Answers a query and returns true, unless it has to wait.
    fn place(&mut self, now: Mono, query: &Query, out: &mut Outbox) -> bool {
        let mut others = Vec::new();
        let verdict = choose(&mut self.table, &mut self.entropy, now, query, &mut others);
        let is_paused = others.iter().any(|it| it.why == WhyNot::NotShared);
        let seen_at = &mut self.table.background.seen_at;
        if is_paused || matches!(verdict, Ok(_) | Err(NoRoute::Busy { .. })) {
            seen_at.insert(query.request, now);
        }
        let is_absent =
            |why| matches!(why, WhyNot::Silent | WhyNot::Unanswered | WhyNot::Withdrawn);
        let is_recent = (seen_at.get(&query.request)).is_some_and(|at| now.since(*at) < RESTART);
        let may_return = is_recent && others.iter().all(|it| is_absent(it.why));
        match (&verdict, query.background) {
            (Err(NoRoute::UnknownModel | NoRoute::NoneLeft), _) if may_return => return false,
            (Ok(choice), Some(it)) => {
                (self.table.background.placed).insert(query.request, (choice.via, it.tenant));
            }
            (Err(NoRoute::Busy { .. }), _) => return false,
            (Err(_), _) if is_paused || self.is_gathering(now) => return false,
            (Ok(_), None) | (Err(_), _) => {}
        }
        self.answer(now, query, verdict, others, out);
        true
    }
}

/// Long enough for the provider's load report to arrive.
const BACKOFF: Micros = Micros::from_secs(1);
/// How long a request waits for a provider that has gone. An update may drain for ten minutes, and
/// then tries the new version.
const RESTART: Micros = Micros::from_secs(20 * 60);
/// A dispatch scans the whole queue, so one for each repeated query would take quadratic time.
const DISPATCH_EVERY: Micros = Micros::from_millis(50);
