//! Chooses among offers, for the initial plan and to replace lost helpers.

use super::peer::Peer;
use super::{Effect, Loss, Search};
use kernel::sometimes;
use messages::splitter::{HELPERS_MAX, Planned, SplitPlan};
use messages::wire::stage::{Span, Stage};
use messages::{Micros, Mono, NodeId};
use split::{Helper, Planner, Share, Shortage, size, state_cache};

/// How long the initial plan waits for more offers, since each computer runs a benchmark.
const PLAN_WAIT: Micros = Micros::from_secs(15);
/// How long a repair waits for more offers. Responses are stalled meanwhile.
const REPAIR_WAIT: Micros = Micros::from_millis(400);
/// Speed assumed for all replacements, since there is no time to measure.
const ASSUMED_SPEED: u64 = 10 << 30;

/// The stage assigned to each computer.
type Layout = Vec<(NodeId, Stage)>;

/// Computers and their terms, in order of preference.
#[derive(Default)]
struct Offers {
    nodes: Vec<NodeId>,
    terms: Vec<Helper>,
}

impl Offers {
    fn layout(&self, shares: &[Share]) -> Layout {
        let of = |share: &Share| (self.nodes[share.helper], share.stage);
        shares.iter().map(of).collect()
    }
}

impl Search {
    /// The deadline for choosing even if offers are outstanding.
    pub(super) fn choose_at(&self) -> Option<Mono> {
        let wait = self.model.plan.map_or(PLAN_WAIT, |_| REPAIR_WAIT);
        self.news_since.map(|since| since + wait)
    }

    /// Assigns uncovered layers to computers that have made offers.
    pub(super) fn choose(&mut self, out: &mut Vec<Effect>) {
        let Some(at) = self.choose_at() else { return };
        let is_complete = at <= self.now || !self.peers.values().any(Peer::is_pending);
        let is_final = match self.model.plan {
            Some(plan) => self.repair(plan.stage, is_complete, out),
            None if is_complete => {
                self.plan(out);
                true
            }
            None => false,
        };
        self.news_since.take_if(|_| is_final);
        if is_final && !self.is_covered() {
            self.make_room(out);
        }
    }

    /// Disconnects spares too small for any chain, if other candidates are still untried.
    fn make_room(&mut self, out: &mut Vec<Effect>) {
        let is_known = |node| self.peers.contains_key(node) || self.failures.contains_key(node);
        if self.candidates.iter().all(|it| is_known(&it.node)) {
            return;
        }
        let offers = self.offers(|peer| !peer.is_pending());
        let rooms = offers.terms.iter().map(|it| it.offer.room);
        let mut by_room = Vec::from_iter(rooms.zip(offers.nodes));
        by_room.sort_by_key(|(room, _)| u64::MAX - room);
        for (_, node) in by_room.into_iter().skip(HELPERS_MAX) {
            if self.peers.get(&node).is_some_and(Peer::is_spare) {
                self.lose(node, Loss::Smallest, out);
            }
        }
    }

    fn offers(&self, such: impl Fn(&Peer) -> bool) -> Offers {
        let rank = |peer: &&Peer| {
            let mut candidates = self.candidates.iter();
            let rank = candidates.position(|it| it.node == peer.who.node);
            (peer.stage.is_none(), rank.unwrap_or(usize::MAX))
        };
        let mut peers = Vec::from_iter(self.peers.values().filter(|peer| such(peer)));
        peers.sort_by_key(rank);
        let mut offers = Offers::default();
        for peer in peers {
            let mut terms = peer.terms();
            if self.lacking.contains(&peer.who.node) {
                terms.offer.holdings.has_model = false;
            }
            if self.model.plan.is_some() {
                (terms.offer.speed, terms.trip) = (ASSUMED_SPEED, Micros::ZERO);
            }
            offers.nodes.push(peer.who.node);
            offers.terms.push(terms);
        }
        offers
    }

    fn plan(&mut self, out: &mut Vec<Effect>) {
        let (planner, offers) = (Planner(&self.model.costs), self.offers(Peer::is_spare));
        let planned = planner.plan(self.model.requirements, self.own, &offers.terms);
        let (plan, shares) = match planned {
            Ok(planned) => planned,
            Err(shortage) => return self.note_shortage(&offers, shortage),
        };
        out.push(Effect::Planned(Planned {
            plan,
            state_cache: state_cache(self.own, plan.owner),
            text: self.describe(plan, &offers, &shares),
        }));
        self.model.plan = Some(plan);
        self.adopt(offers.layout(&shares), out);
    }

    /// Replaces lost or stalling helpers. Returns false to be retried later even if nothing
    /// changes.
    fn repair(&mut self, all: Stage, is_complete: bool, out: &mut Vec<Effect>) -> bool {
        let quick = self.fill_gaps(all, |peer| !self.is_replaceable(peer), false);
        let layout = match quick {
            Some(layout) => Some(layout),
            None if !is_complete => return false,
            None => self.fill_gaps(all, |peer| !peer.is_suspect, true),
        };
        // Reassign healthy helpers only once the lost one has had time to return.
        let layout = match layout {
            Some(layout) => Some(layout),
            None if self.is_covered() => return true,
            None if self.now < self.fetch_at => return false,
            None => self.divide_anew(all),
        };
        if let Some(layout) = layout {
            self.adopt(layout, out);
        }
        true
    }

    /// Keeps the remaining helpers' stages and fills the gaps with spares.
    fn fill_gaps(
        &self,
        all: Stage,
        stays: impl Fn(&Peer) -> bool,
        may_fetch: bool,
    ) -> Option<Layout> {
        let stage = |span| Stage { span, ..all };
        let staying = self.helpers().into_iter().filter(|(peer, _)| stays(peer));
        let mut layout = Vec::from_iter(staying.map(|(it, span)| (it.who.node, stage(span))));
        let ends = layout.iter().map(|(_, it)| it.span.end());
        let starts = layout.iter().map(|(_, it)| it.span.first);
        let gaps = ([0].into_iter().chain(ends)).zip(starts.chain([all.span.end()]));
        let gaps = gaps.map(|(first, end)| Span::between(first, end));
        for gap in Vec::from_iter(gaps.filter(|gap| gap.layers > 0)) {
            let is_taken = |peer: &Peer| layout.iter().any(|(node, _)| *node == peer.who.node);
            let spares = self.offers(|peer| peer.is_spare() && !is_taken(peer));
            let most = HELPERS_MAX.saturating_sub(layout.len());
            let planner = Planner(&self.model.costs);
            let shares = planner.cover(stage(gap), &spares.terms, most, may_fetch)?;
            sometimes!(shares.len() > 1, "splitter: several helpers share a gap");
            layout.extend(spares.layout(&shares));
        }
        Some(layout)
    }

    /// Repartitions all layers across the remaining helpers and the spares.
    fn divide_anew(&mut self, all: Stage) -> Option<Layout> {
        let offers = self.offers(|peer| !peer.is_pending() && !peer.is_suspect);
        let planner = Planner(&self.model.costs);
        let shares = planner.cover(all, &offers.terms, HELPERS_MAX, true);
        sometimes!(shares.is_some(), "splitter: the layers are divided anew");
        if shares.is_none() {
            let is_gpu = offers.terms.iter().all(|it| it.offer.is_gpu);
            self.note_shortage(&offers, Shortage::Helpers(planner.helper(all, is_gpu)));
        }
        shares.map(|shares| offers.layout(&shares))
    }

    fn adopt(&mut self, layout: Layout, out: &mut Vec<Effect>) {
        self.shortage = None;
        let is_in = |peer: &Peer| layout.iter().any(|(node, _)| *node == peer.who.node);
        for node in self.nodes(|peer| peer.stage.is_some() && !is_in(peer)) {
            let is_suspect = self.peers.get(&node).is_some_and(|peer| peer.is_suspect);
            sometimes!(is_suspect, "splitter: a silent helper is replaced");
            let loss = if is_suspect {
                Loss::Silent
            } else {
                Loss::Outdated
            };
            self.lose(node, loss, out);
        }
        for (node, stage) in layout {
            match self.peers.get_mut(&node) {
                Some(peer) if peer.stage.is_none() => peer.load(self.now, stage, out),
                Some(peer) if peer.stage != Some(stage) => {
                    // A connection carries one stage. Reconnect to free the old stage's memory.
                    if let Some(peer) = self.close(node, out) {
                        self.open(peer.who, Some(stage), out);
                    }
                }
                Some(_) | None => {}
            }
        }
    }

    fn name_of(&self, node: NodeId) -> &str {
        self.peers.get(&node).map_or("", |peer| &peer.who.name)
    }

    fn note_shortage(&mut self, offers: &Offers, shortage: Shortage) {
        let names = Vec::from_iter(offers.nodes.iter().map(|node| self.name_of(*node)));
        let rooms = offers.terms.iter().map(|it| it.offer.room);
        let room = rooms.fold(0, u64::saturating_add);
        let why = match shortage {
            Shortage::Helpers(needed) if names.len() == 1 && needed > room => {
                Loss::HelperTooSmall { room, needed }.to_string()
            }
            Shortage::Helpers(needed) if needed > room => format!(
                "they can lend {}, but their parts need {}",
                size(room),
                size(needed)
            ),
            Shortage::Helpers(_) => {
                format!("its layers cannot be divided to fit into {}", size(room))
            }
            Shortage::Owner(needed) => format!(
                "this computer has {}, but its part needs {}",
                size(self.own.room),
                size(needed)
            ),
        };
        let reason = (names.join(", "), why);
        self.shortage = offers.nodes.first().map(|node| (*node, reason));
    }

    fn describe(&self, plan: SplitPlan, offers: &Offers, shares: &[Share]) -> String {
        let of = |share: &Share| {
            let name = self.name_of(offers.nodes[share.helper]);
            let [bytes, room] = [share.bytes, offers.terms[share.helper].offer.room].map(size);
            format!("{} on {name} ({bytes} of {room})", share.stage.span)
        };
        let theirs = Vec::from_iter(shares.iter().map(of)).join(", ");
        let (cut, all) = (plan.stage.span.end(), self.model.costs.layers.len());
        let [own, room] = [plan.owner, self.own.room].map(size);
        let tenths = 10_000_000 / plan.token.0.max(1);
        let trips: u64 = shares.iter().map(|it| offers.terms[it.helper].trip.0).sum();
        format!(
            "layers {theirs}, {} to {all} here ({own} of {room}), context {}; expect {}.{} \
             tokens/s, with {:.1} ms per token spent on the network",
            cut + 1,
            plan.stage.context,
            tenths / 10,
            tenths % 10,
            trips as f64 / 1e3,
        )
    }
}
