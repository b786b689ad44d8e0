//! Recruits idle computers to share a long prefill, and links them into a chain.
//!
//! Helpers never change the token log, and the provider does not depend on them. So this module
//! only tracks who is still helping: a lost helper needs no failover.

use crate::answer::Answer;
use crate::attempt::Attempt;
use crate::request::Request;
use crate::witnesses::name_helpers;
use kernel::Outbox;
use messages::ports::stream;
use messages::request_proxy::{HELPERS_FROM, Input, Seed};
use messages::router::{self, CacheLocation, Via};
use messages::shared_prefill::{Chain, HelperSearch};
use messages::wire::JobReply;
use messages::wire::cache::{self, Follow, Source, Transfer};
use messages::wire::prefill::{Assignment, Link, TOKENS_MIN};
use messages::{
    DeviceId, JobId, Message, Micros, Mono, NodeId, Refusal, inference_worker, peer_session,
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

    pub(crate) fn drop_silent(&mut self, now: Mono, out: &mut Outbox) {
        if let Some(at) = (self.chain.iter()).rposition(|it| now >= it.heard + SILENCE_MAX) {
            self.remove(at, true, out);
        }
    }

    /// Computers that have refused or failed.
    pub(crate) fn excluded(&self) -> &[Via] {
        &self.lost
    }

    /// The search for this provider's helpers, if it has some, or may get some and could use them.
    pub(crate) fn search(
        &self,
        now: Mono,
        provider: &Attempt,
        may_recruit: bool,
    ) -> Option<HelperSearch> {
        let (shares, reading) = (provider.shares?, provider.reading.as_ref()?);
        let unread = reading.unread().start.max(shares.cached)..reading.unread().end;
        let working = Vec::from_iter(self.chain.iter().map(|it| it.attempt.via));
        let is_wanted = self.chains < CHAINS_MAX
            && unread.len() >= TOKENS_MIN as usize
            && !provider.is_asked_to_move();
        (is_wanted && may_recruit || !working.is_empty()).then(|| HelperSearch {
            working,
            provider: provider.via,
            unread,
            left: reading.left(now),
        })
    }

    /// Returns the search that the router gets, if one is due.
    pub(crate) fn review(
        &mut self,
        now: Mono,
        mut search: HelperSearch,
        out: &mut Outbox,
    ) -> Option<HelperSearch> {
        if now < self.not_before {
            return None;
        }
        // In a broken chain one helper has most of the layers, so a new one is faster.
        let is_broken = search.working.len() < self.planned;
        if is_broken && self.chains < CHAINS_MAX && search.unread.len() >= REPLAN_TOKENS {
            self.release(out);
            search.working.clear();
        }
        self.not_before = now + SEARCH_EVERY;
        Some(search)
    }

    /// Sends each helper its job. The provider has read so many tokens already.
    pub(crate) fn begin(
        &mut self,
        now: Mono,
        chain: &Chain,
        (provider, tokens): (&Attempt, u32),
        (request, answer): (&mut Request, &Answer),
        out: &mut Outbox,
    ) {
        kernel::sometimes!(true, "request: helpers share its prefill");
        self.chains += 1;
        self.planned = chain.helpers.len();
        let nodes = Vec::from_iter(chain.helpers.iter().map(|it| it.0.via.node()));
        name_helpers(request.id(), &nodes, out);
        // A helper copies those tokens, because it must attend to them.
        let shares = provider.shares.filter(|_| tokens >= cache::TOKENS_MIN);
        let kept = shares.map(|it| CacheLocation {
            via: provider.via,
            device: it.device,
            model: provider.advert.model,
            request: request.id(),
            tokens,
        });
        let targets = nodes.iter().copied().chain([provider.via.node()]).skip(1);
        for ((choice, depth), target) in chain.helpers.iter().zip(targets) {
            let assignment = Assignment {
                target,
                token: request.token(),
                batch: chain.batch,
                depth: *depth,
            };
            let source = kept.and_then(|kept| request.permit(kept, choice, out));
            let mut job = request.job(choice, answer, HELPERS_FROM + self.jobs);
            let follow = Some(Follow::Standby);
            job.options.transfer = Transfer { follow, source };
            job.options.assignment = Some(assignment);
            self.jobs += 1;
            let waits = (0, request.seed().silence);
            self.chain.push(Helper {
                attempt: Attempt::begin(now, choice.clone(), job, waits, out),
                assignment,
                device: None,
                is_linked: false,
                heard: now,
            });
        }
    }

    /// Handles an input for the helper job with this attempt number.
    pub(crate) fn on_input(
        &mut self,
        now: Mono,
        (number, input): (u32, &Input),
        (seed, provider): (&Seed, Option<&Attempt>),
        out: &mut Outbox,
    ) {
        let mut all = self.chain.iter();
        let Some(at) = all.position(|it| it.attempt.number == number) else {
            if let Input::Opened { stream, .. } = input {
                out.tell(Message::Stream(*stream, stream::Command::Cancel));
            }
            return;
        };
        let helper = &mut self.chain[at];
        match input {
            Input::Opened { stream, .. } => _ = helper.attempt.open(now, *stream, out),
            Input::Reply(JobReply::End(_)) => self.remove(at, false, out),
            Input::Reply(JobReply::Refused(refused)) => {
                if matches!(refused.why, Refusal::Unsupported(_)) {
                    let (via, model) = (helper.attempt.via, helper.attempt.advert.model);
                    out.tell(Message::Router(router::Input::CannotHelp(via, model)));
                }
                self.remove(at, true, out);
            }
            Input::NotOpened { .. } | Input::StreamEnded { .. } => self.remove(at, true, out),
            Input::Reply(JobReply::Shares(shares)) => {
                helper.device = Some(shares.device);
                provider.into_iter().for_each(|it| self.link(seed, it, out));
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
    fn link(&mut self, seed: &Seed, provider: &Attempt, out: &mut Outbox) {
        let (origin, request) = (seed.me, seed.request);
        let mut next = (provider.shares).map(|it| (provider.via, provider.number, it.device));
        for helper in self.chain.iter_mut().rev() {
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
