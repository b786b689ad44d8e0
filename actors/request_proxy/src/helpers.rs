//! Recruits idle computers to share a long prefill, and links them into a chain.
//!
//! Helpers never change the token log, and the provider does not depend on them. So this module
//! only tracks who is still helping: a lost helper needs no failover.

use crate::attempt::Attempt;
use crate::witnesses::name_helpers;
use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::ports::stream;
use messages::request_proxy::{HELPERS_FROM, Input};
use messages::router::{self, CacheLocation, Choice, Query, Via};
use messages::shared_prefill::{Chain, HelperSearch};
use messages::wire::cache::{self, Follow, Source, Transfer};
use messages::wire::prefill::{Assignment, Link, TOKENS_MIN};
use messages::wire::{JobReply, Shares};
use messages::{
    DeviceId, JobId, List, Message, Micros, Mono, NodeId, Refusal, Token, inference_worker,
    peer_session,
};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Helpers {
    /// In layer order. They all work for the current attempt.
    chain: Vec<Helper>,
    /// The chain's original length.
    planned: usize,
    jobs: u32,
    chains: u32,
    /// The earliest time for the next search.
    not_before: Mono,
    /// Computers that refused or failed. Bounded by the chains and their length.
    lost: Vec<Via>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Helper {
    attempt: Attempt,
    assignment: Assignment,
    /// Known once the helper is ready.
    device: Option<DeviceId>,
    is_linked: bool,
    heard: Mono,
}

impl Helpers {
    pub(crate) fn release(&mut self, out: &mut Outbox) {
        self.chain.drain(..).for_each(|it| it.attempt.cancel(out));
    }

    /// The provider and the helpers that are working, or nothing if there are none.
    pub(crate) fn shared_by(&self, provider: NodeId) -> Vec<NodeId> {
        let working = self.chain.iter().filter(|it| it.is_linked);
        let all = working.map(|it| it.attempt.via.node());
        let all = Vec::from_iter([provider].into_iter().chain(all));
        if all.len() > 1 { all } else { Vec::new() }
    }

    /// Removes a helper, and those before it, whose results now lead nowhere. The next node then
    /// computes their layers too.
    fn remove(&mut self, at: usize, is_lost: bool, out: &mut Outbox) {
        kernel::sometimes!(is_lost, "request: a prefill helper is lost");
        self.lost
            .extend(is_lost.then_some(self.chain[at].attempt.via));
        self.chain
            .drain(..=at)
            .for_each(|it| it.attempt.cancel(out));
    }
}

impl RequestProxy {
    pub(crate) fn on_shares(&mut self, now: Mono, shares: Shares, out: &mut Outbox) {
        if let Phase::Serving(attempt, _) = &mut self.phase {
            attempt.shares = Some(shares);
            self.review_helpers(now, out);
        }
    }

    /// Drops silent helpers, and asks the router to confirm the others or find new ones. The
    /// provider's beacons call this, so it needs no deadline.
    pub(crate) fn review_helpers(&mut self, now: Mono, out: &mut Outbox) {
        let mut all = self.helpers.chain.iter();
        if let Some(at) = all.rposition(|it| now >= it.heard + SILENCE_MAX) {
            self.helpers.remove(at, true, out);
        }
        let is_due = now >= self.helpers.not_before;
        let Some(mut search) = self.helper_search(now).filter(|_| is_due) else {
            return;
        };
        // In a broken chain one helper has most of the layers, so a new one is faster.
        let is_broken = search.working.len() < self.helpers.planned;
        if is_broken && self.helpers.chains < CHAINS_MAX && search.unread.len() >= REPLAN_TOKENS {
            self.helpers.release(out);
            search.working.clear();
        }
        self.helpers.not_before = now + SEARCH_EVERY;
        let query = self.query(now, Some(search.provider));
        let exclude = self.helpers.lost.iter().chain(query.exclude.iter());
        let query = Query {
            attempt: self.phase.attempt().map_or(0, |it| it.number),
            exclude: List::truncated(exclude.copied()),
            resumable: true,
            helpers: Some(search),
            ..query
        };
        out.tell(Message::Router(router::Input::Route(Box::new(query))));
    }

    /// The search for helpers, if the request has some or could use some now.
    fn helper_search(&self, now: Mono) -> Option<HelperSearch> {
        let Phase::Serving(attempt, None) = &self.phase else {
            return None;
        };
        let (shares, reading) = (attempt.shares?, attempt.reading.as_ref()?);
        let unread = reading.unread().start.max(shares.cached)..reading.unread().end;
        // A local worker holds one job per request, so no other attempt may be running.
        let has_others = self.handover.is_underway() || self.stalled.is_some();
        let has_others = has_others || self.following.via().is_some();
        let working = Vec::from_iter(self.helpers.chain.iter().map(|it| it.attempt.via));
        let is_wanted = self.helpers.chains < CHAINS_MAX
            && unread.len() >= TOKENS_MIN as usize
            && self.background().is_none()
            && !attempt.is_asked_to_move();
        (is_wanted && !has_others || !working.is_empty()).then(|| HelperSearch {
            working,
            provider: attempt.via,
            unread,
            left: reading.left(now),
        })
    }

    pub(crate) fn on_chain(&mut self, now: Mono, chain: &Chain, out: &mut Outbox) {
        // The request may have changed since it asked.
        let is_fit = chain.helpers.iter().all(|it| self.will_do(now, &it.0));
        let Some(search) = self
            .helper_search(now)
            .filter(|it| is_fit && it.working.is_empty())
        else {
            return;
        };
        kernel::sometimes!(true, "request: helpers share its prefill");
        self.helpers.chains += 1;
        self.helpers.planned = chain.helpers.len();
        let nodes = Vec::from_iter(chain.helpers.iter().map(|it| it.0.via.node()));
        name_helpers(self.seed.request, &nodes, out);
        let targets = nodes
            .iter()
            .copied()
            .chain([search.provider.node()])
            .skip(1);
        for ((choice, depth), target) in chain.helpers.iter().zip(targets) {
            let assignment = Assignment {
                target,
                token: Token(self.entropy.number()),
                batch: chain.batch,
                depth: *depth,
            };
            let source = self.permit_helper(choice, search.unread.start, out);
            self.begin_helper(now, choice, (assignment, source), out);
        }
    }

    /// Lets a helper copy the tokens that the provider has already, which it needs to attend to.
    fn permit_helper(&mut self, to: &Choice, tokens: u32, out: &mut Outbox) -> Option<Source> {
        let attempt = self
            .phase
            .attempt()
            .filter(|_| tokens >= cache::TOKENS_MIN)?;
        let kept = CacheLocation {
            via: attempt.via,
            device: attempt.shares?.device,
            model: attempt.advert.model,
            request: self.seed.request,
            tokens,
        };
        self.send_permit(kept, to, out)
    }

    fn begin_helper(
        &mut self,
        now: Mono,
        choice: &Choice,
        (assignment, source): (Assignment, Option<Source>),
        out: &mut Outbox,
    ) {
        let span = self.entropy.number();
        let mut job = Box::new(self.job(choice, span));
        if self.describes_all_tools {
            job.describe_deferred_tools();
        }
        let follow = Some(Follow::Standby);
        job.options.transfer = Transfer { follow, source };
        job.options.assignment = Some(assignment);
        job.id.attempt = HELPERS_FROM + self.helpers.jobs;
        self.helpers.jobs += 1;
        self.helpers.chain.push(Helper {
            attempt: Attempt::begin(now, choice.clone(), job, (0, self.seed.silence), out),
            assignment,
            device: None,
            is_linked: false,
            heard: now,
        });
    }

    /// Handles an input for the helper job with this attempt number.
    pub(crate) fn on_helper(&mut self, now: Mono, number: u32, input: &Input, out: &mut Outbox) {
        let mut all = self.helpers.chain.iter();
        let Some(at) = all.position(|it| it.attempt.number == number) else {
            if let Input::Opened { stream, .. } = input {
                out.tell(Message::Stream(*stream, stream::Command::Cancel));
            }
            return;
        };
        let helper = &mut self.helpers.chain[at];
        match input {
            Input::Opened { stream, .. } => _ = helper.attempt.open(now, *stream, out),
            Input::Reply(JobReply::End(_)) => self.helpers.remove(at, false, out),
            Input::Reply(JobReply::Refused(refused)) => {
                if matches!(refused.why, Refusal::Unsupported(_)) {
                    let (via, model) = (helper.attempt.via, helper.attempt.advert.model);
                    out.tell(Message::Router(router::Input::CannotHelp(via, model)));
                }
                self.helpers.remove(at, true, out);
            }
            Input::NotOpened { .. } | Input::StreamEnded { .. } => {
                self.helpers.remove(at, true, out)
            }
            Input::Reply(JobReply::Shares(shares)) => {
                helper.device = Some(shares.device);
                self.link_helpers(out);
            }
            Input::Reply(_) | Input::Sending { .. } => helper.heard = now,
            Input::Routed { .. }
            | Input::Helpers { .. }
            | Input::Silent { .. }
            | Input::ClientGone
            | Input::Client(_)
            | Input::Narrow(_)
            | Input::Taken => {}
        }
    }

    /// Tells each node about the helper before it, as soon as both are ready.
    fn link_helpers(&mut self, out: &mut Outbox) {
        let Some(provider) = self.phase.attempt() else {
            return;
        };
        let (origin, request) = (self.seed.me, self.seed.request);
        let mut next = (provider.shares).map(|it| (provider.via, provider.number, it.device));
        for helper in self.helpers.chain.iter_mut().rev() {
            let (via, number) = (helper.attempt.via, helper.attempt.number);
            if let Some((own, (to, attempt, device))) = helper.device.zip(next)
                && !std::mem::replace(&mut helper.is_linked, true)
            {
                let link = Box::new(Link {
                    job: JobId {
                        origin,
                        request,
                        attempt,
                    },
                    device,
                    source: Source {
                        node: via.node(),
                        device: own,
                        token: helper.assignment.token,
                    },
                    batch: helper.assignment.batch,
                });
                out.tell(match to {
                    Via::Local(_, at) => Message::Worker(at, inference_worker::Input::Link(link)),
                    Via::Peer(network, peer) => {
                        Message::Session(network, peer, peer_session::Input::Helper(link))
                    }
                });
            }
            next = helper.device.map(|device| (via, number, device));
        }
    }
}

/// A helper sends a beacon every 500 ms, and a slow upload reports progress within this time.
const SILENCE_MAX: Micros = Micros::from_secs(6);
/// A computer that becomes idle is found within this time.
const SEARCH_EVERY: Micros = Micros::from_secs(5);
/// Each chain may show the prompt to other computers, and has to catch up first.
const CHAINS_MAX: u32 = 3;
/// A shorter rest does not repay the new helpers' copies of the cache.
const REPLAN_TOKENS: usize = 2_048;
