//! Decides whether a provider may copy the conversation's cache from another one.
//!
//! The request knows where the cache is and the target's prefill speed. Only the target can measure
//! the path between the two, so it aborts a copy that proves slower than prefill.

use crate::RequestProxy;
use crate::attempt::Attempt;
use crate::conversation::turn;
use kernel::Outbox;
use messages::router::{self, CacheLocation, Choice, Via};
use messages::wire::cache::{Permit, Source};
use messages::{Message, Micros, Token, inference_worker, peer_session};

/// Whether the chosen provider can import this cache and would save noticeable time.
pub(crate) fn is_worth_copying(kept: &CacheLocation, to: &Choice) -> bool {
    let can_take = to.advert.compute.resumable
        && to.advert.model == kept.model
        && to.advert.details.split.helpers.is_empty();
    let reading = Micros(u64::from(to.prompt_pace) * u64::from(kept.tokens));
    let is_quick = to.prompt_pace > 0 && reading < READING_MIN;
    can_take && !is_quick && to.via.node() != kept.via.node()
}

impl RequestProxy {
    /// The attempt's cache, if its provider has announced one.
    pub(crate) fn kept_by(&self, attempt: &Attempt) -> Option<CacheLocation> {
        Some(CacheLocation {
            via: attempt.via,
            device: attempt.keeps?,
            model: attempt.advert.model,
            request: self.seed.request,
            tokens: self.length_known(),
        })
    }

    /// The current attempt's cache.
    pub(crate) fn kept(&self) -> Option<CacheLocation> {
        self.kept_by(self.phase.attempt()?)
    }

    /// Reports the cache's location to the router, for the next turn and for edits of this one.
    /// Skipped if the client chose a computer, as it may not want others to see this turn.
    pub(crate) fn report_kept(&self, out: &mut Outbox) {
        if let Some(kept) = self.kept().filter(|_| self.is_open()) {
            let turn = turn(&self.seed);
            for mark in turn.before.into_iter().chain(turn.this) {
                out.tell(Message::Router(router::Input::Kept(mark, kept)));
            }
        }
    }

    /// Lets a provider that may take over the answer copy its cache.
    pub(crate) fn permit(
        &mut self,
        kept: CacheLocation,
        to: &Choice,
        out: &mut Outbox,
    ) -> Option<Source> {
        let source = self.send_permit(kept, to, out)?;
        self.has_moved_cache |= kept.request == self.seed.request;
        Some(source)
    }

    /// Sends a permit to the cache's provider if copying is worthwhile. Returns the job's source.
    pub(crate) fn send_permit(
        &mut self,
        kept: CacheLocation,
        to: &Choice,
        out: &mut Outbox,
    ) -> Option<Source> {
        if !is_worth_copying(&kept, to) || !self.seed.audience.includes_provider(kept.via) {
            return None;
        }
        let source = Source {
            node: kept.via.node(),
            device: kept.device,
            token: Token(self.entropy.number()),
        };
        let permit = Box::new(Permit {
            source,
            target: to.via.node(),
            model: kept.model,
            tenant: self.seed.tenant,
            request: kept.request,
        });
        out.tell(match kept.via {
            Via::Local(_, device) => {
                let session = None;
                Message::Worker(device, inference_worker::Input::Permit { session, permit })
            }
            Via::Peer(network, peer) => {
                Message::Session(network, peer, peer_session::Input::Permit(permit))
            }
        });
        Some(source)
    }
}

/// Roughly the cost of a handshake, a snapshot and the first chunks of a copy.
const READING_MIN: Micros = Micros::from_millis(250);
