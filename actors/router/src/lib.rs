//! Router: selects a provider for each request.
//!
//! # Role
//! Tracks the providers that sessions and workers report, and answers each query with a provider
//! and a readable reason. There is one router per node. It never sees prompts or tokens.
//!
//! If models share a name, the smallest id keeps it and the others become `NAME@DIGITS`. Nodes with
//! the same adverts agree on these names (`names.rs`).
//!
//! It estimates each provider's completion time from measured speed, uncached prompt length, queue
//! depth and round-trip time, and skips clearly slower ones. Among the rest it prefers one with the
//! conversation cached, then this node, then the one with the fewest requests from this node.
//! Reported load is the same for all nodes, so it only decides between two random candidates
//! (`choose.rs`).
//!
//! An `auto` request is first resolved to a model (`auto.rs`), then routed as usual. It never goes
//! to a network outside its query's list, even after a failure.
//!
//! A provider that would drop some of a request's parameters is a last resort. A choice carries the
//! model's defaults for the name that the client used (`preset.rs`).
//!
//! A sleeping member's models stay listed. If no online computer can serve a request, the router
//! notifies the waker and the request waits (`sleepers.rs`). So does a response that lost its
//! provider, but it never wakes a computer that already worked on it.
//!
//! A request may also ask for idle computers to share a long prefill (`helpers.rs`).
//!
//! # Inputs
//! `router::Input`: `Peer` and `PeerGone` from sessions, `Local` from workers, `Offered` from
//! rosters, `Route`, `Outcome`, `Kept` and `CannotHelp` from requests, `Standby` and
//! `SharedPrefill` from gossip stores, `Held` from the lender, `Linked` from `chats`, `Sleepers`
//! from the waker. After `Down` of a session or a worker nothing is routed to its provider until
//! the next incarnation reports.
//!
//! # Output
//! Exactly one `Proxy::Routed` per query. When the model list changes, `Gateway::Models` and the
//! Models fact precede that step's replies. Two kinds of query may get no reply: one sent during
//! prefill is answered only if another provider would finish clearly sooner, and one for a standby
//! only if an idle computer has the model loaded. A background query is answered once there is a
//! spare slot (`background.rs`), and a search for helpers by `Proxy::Helpers`.
//!
//! The router is *gathering* for the first 500 ms of an incarnation, while sessions and workers
//! resend their state, and *routing* after that. In the table, "models" means both model list
//! messages (if the list was already sent or has changed), "·" means no effect, and "later" marks a
//! scheduled step. Each effect is listed once, at its first occurrence. A session or worker is
//! absent if it exited normally or cannot start; a subscriber is absent if it is not running.
//!
//! | input               | gathering           | routing             |
//! |---------------------|---------------------|---------------------|
//! | Started             | watch, models       | watch, models       |
//! | Peer, new models    | watch, models       | watch, models       |
//! | Peer, as before     | ·                   | ·                   |
//! | Peer, awaited       | watch, models, route | watch, models      |
//! | PeerGone            | unwatch, models     | unwatch, models     |
//! | PeerGone, unknown   | ·                   | ·                   |
//! | Local, new models   | watch, models       | watch, models       |
//! | Local, as before    | ·                   | ·                   |
//! | Offered             | models              | models              |
//! | Offered, as before  | ·                   | ·                   |
//! | Route, elsewhere    | ·                   | wanted, no route    |
//! | Route, served       | route               | route               |
//! | Route, not served   | ·                   | no route            |
//! | Route, all left out | ·                   | wanted, no route    |
//! | Outcome             | ·                   | ·                   |
//! | Kept                | ·                   | ·                   |
//! | Standby             | ·                   | ·                   |
//! | Held                | ·                   | ·                   |
//! | Sleepers            | models              | models              |
//! | NoRoom              | room                | room                |
//! | NoRoom, own         | ·                   | ·                   |
//! | Room                | ·                   | ·                   |
//! | Down of a session   | watch, models       | watch, models       |
//! | Down of a worker    | watch, models       | watch, models       |
//! | Session is absent   | models              | models              |
//! | Worker is absent    | models              | models              |
//! | Down of the gateway | watch, models       | watch, models       |
//! | Gateway is absent   | later watch, models | later watch, models |
//! | Down of the observer | watch, models      | watch, models       |
//! | Observer is absent  | later watch, models | later watch, models |
//! | Down of another     | ·                   | ·                   |
//! | List returned       | later watch, models | later watch, models |
//! | Another returned    | ·                   | ·                   |
//! | Deadline            | no route            | watch, models       |
//!
//! # Invariants
//! Nothing is routed to a peer that has no recent inbound traffic or ignores the pings of running
//! jobs, to a provider that the query excludes, or to a model other than the pinned one. A name
//! resolves to one model. There are at most [`PROVIDERS_MAX`] providers and [`WAITING_MAX`] pending
//! queries. The same table and random draws yield the same choice.
//!
//! # Failure
//! The router itself does not fail. A query with no eligible provider is answered with the reason.
//! A returned model list is resent after a second if the subscriber's mailbox was full, otherwise
//! when the subscriber is back. Other returned messages are dropped, since their request has ended.
//!
//! # After restart
//! The router starts empty. Sessions, workers and rosters see it go down and resend their state.
//! Requests retry lost queries.

mod auto;
mod background;
mod choose;
mod conversations;
mod gone;
mod helpers;
mod names;
mod preset;
mod room;
mod sleepers;
mod table;

use choose::{Verdict, choose, meant};
use kernel::{Ctx, Deadline, Entropy, Exit, Failure, Machine, Outbox, Signal, View};
use messages::observer::{Fact, FactKey};
use messages::ports::gateway;
use messages::router::{Input, Loss, NoRoute, Other, Outcome, Query, Via};
use messages::{
    Address, List, Message, Micros, ModelAdvert, ModelId, Mono, NodeId, Now, limits::LISTED_MAX,
    observer, peer_session, request_proxy, roster, waker,
};
use room::Referrals;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use table::Table;

/// Maximum number of providers: enough for the members of a few networks plus local devices.
pub const PROVIDERS_MAX: usize = 32_768;
/// Maximum number of queries queued while gathering: half a second of heavy traffic.
pub const WAITING_MAX: usize = 1_024;

/// Selects providers. See the crate documentation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Router {
    entropy: Entropy,
    table: Table,
    named: Referrals,
    /// Start time of this incarnation.
    born: Option<Mono>,
    /// Queries with no eligible provider yet, oldest first.
    waiting: VecDeque<Query>,
    /// The last model list sent to subscribers.
    told: Option<List<ModelAdvert, LISTED_MAX>>,
    /// The table edition that `told` was built from.
    told_edition: u64,
    /// When background requests were last offered the spare slots.
    dispatched_at: Option<Mono>,
}

impl Router {
    /// Creates a router with no providers.
    #[must_use]
    pub fn new(ctx: Ctx) -> Self {
        Self {
            entropy: ctx.entropy,
            table: Table::default(),
            named: Referrals::default(),
            born: None,
            waiting: VecDeque::new(),
            told: None,
            told_edition: 0,
            dispatched_at: None,
        }
    }

    /// When the gathering phase ends.
    fn gathered_at(&self) -> Option<Mono> {
        self.born.map(|born| born + GATHERING)
    }

    fn is_gathering(&self, now: Mono) -> bool {
        self.gathered_at().is_none_or(|at| now < at)
    }

    fn on_outcome(&mut self, now: Mono, via: Via, result: &Outcome) {
        let has_failed = matches!(result, Outcome::Lost(why) if why.is_failure());
        self.table.forget_choice(now, via, has_failed);
        if matches!(result, Outcome::Lost(Loss::Busy(_) | Loss::Unanswered(_))) {
            self.table.background.back_off(now, via);
        }
    }

    fn on_route(&mut self, now: Mono, query: Query, out: &mut Outbox) {
        if let Some(search) = &query.helpers {
            let chain = match search.working.is_empty() {
                true => helpers::plan(&self.table, now, &query, search).map(Box::new),
                false => match helpers::objection(&self.table, search) {
                    Some(why) => Err(why),
                    None => return,
                },
            };
            let attempt = query.attempt;
            let helpers = request_proxy::Input::Helpers { attempt, chain };
            return out.tell(Message::Proxy(query.request, helpers));
        }
        if let Some(background) = query.background {
            return self.route_background(now, query, background, out);
        }
        // A request has one query in flight at a time, so the new one replaces the old.
        if query.standby_for.is_none() {
            self.waiting.retain(|older| older.request != query.request);
        }
        self.choose_for(now, query, out);
    }

    /// Answers a query, or queues it while reports may still arrive.
    fn choose_for(&mut self, now: Mono, query: Query, out: &mut Outbox) {
        if query.standby_for.is_some() && self.table.standby.is_empty() {
            return;
        }
        let mut others = Vec::new();
        let verdict = choose(&mut self.table, &mut self.entropy, now, &query, &mut others);
        if verdict.is_err() && (query.prefill.is_some() || query.standby_for.is_some()) {
            // The request already has a provider and is not waiting for a reply.
            return;
        }
        let waits = verdict.is_err() && self.is_gathering(now);
        kernel::sometimes!(
            waits && self.waiting.len() >= WAITING_MAX,
            "router: too many questions wait"
        );
        if waits && self.waiting.len() < WAITING_MAX {
            kernel::sometimes!(true, "router: a question waits for reports");
            self.waiting.push_back(query);
        } else {
            self.answer(now, &query, verdict, others, out);
        }
    }

    /// Answers a query. If no provider is eligible, asks the rosters to find the model.
    fn answer(
        &self,
        now: Mono,
        query: &Query,
        mut verdict: Verdict,
        others: Vec<Other>,
        out: &mut Outbox,
    ) {
        if let Err(why) = &verdict {
            self.want_providers(now, query, matches!(why, NoRoute::Busy { .. }), out);
        }
        if let Err(why) = &mut verdict
            && let sleepers @ [first, ..] = &self.table.sleepers_for(query, why)[..]
        {
            kernel::sometimes!(true, "router: only a sleeping computer has the model");
            for it in sleepers {
                out.tell(Message::Waker(waker::Input::Wanted(it.network, it.node)));
            }
            *why = NoRoute::Asleep(first.name.clone());
        }
        let choice = verdict.map(Box::new);
        let routed = request_proxy::Input::Routed {
            attempt: query.attempt,
            choice,
            others: List::truncated(others),
        };
        out.tell(Message::Proxy(query.request, routed));
    }

    fn want_providers(&self, now: Mono, query: &Query, is_served: bool, out: &mut Outbox) {
        let Some(model) = meant(&self.table, query) else {
            return;
        };
        let is_allowed = |it: &_| (query.auto.iter()).all(|auto| auto.networks.contains(it));
        let is_allowed = |it: &_| is_allowed(it) && query.audience.includes_network(*it);
        for network in self.table.networks().into_iter().filter(is_allowed) {
            let named = self.named.of(now, network, model);
            let wanted = roster::Input::Wanted {
                model,
                is_served,
                named,
                wish: query.wish.clone(),
                audience: query.audience.clone(),
            };
            out.tell(Message::Roster(network, wanted));
        }
    }

    fn on_no_room(&mut self, now: Mono, origin: NodeId, model: ModelId, out: &mut Outbox) {
        for (network, room) in self.table.room_for(now, origin, model, &mut self.entropy) {
            kernel::sometimes!(true, "router: a refused member is told who has room");
            let room = peer_session::Input::Room(room);
            out.tell(Message::Session(network, origin, room));
        }
    }

    /// Retries pending queries after a table change. Once gathering ends, all are answered.
    fn on_change(&mut self, now: Mono, out: &mut Outbox) {
        self.tell_models(now, out);
        for query in std::mem::take(&mut self.waiting) {
            self.choose_for(now, query, out);
        }
        let is_left = !self.waiting.is_empty();
        kernel::sometimes!(is_left, "router: a question waits on");
    }

    fn tell_models(&mut self, now: Mono, out: &mut Outbox) {
        let edition = self.table.names.edition;
        if self.told.is_some() && self.told_edition == edition {
            return;
        }
        self.told_edition = edition;
        let names = &self.table.names;
        let models = List::truncated(names.models().into_iter().chain(names.coming().cloned()));
        // While gathering, an empty list only means that no provider has reported yet.
        let premature = models.is_empty() && self.is_gathering(now) && self.told.is_none();
        if premature || self.told.as_ref() == Some(&models) {
            return;
        }
        for reader in SUBSCRIBERS {
            tell_reader(reader, &models, out);
        }
        self.told = Some(models);
    }

    fn on_down(&mut self, now: Mono, who: Address, why: &Exit, out: &mut Outbox) {
        if let Address::Proxy(request) = who {
            self.table.background.forget(request);
            return self.dispatch(now, out);
        }
        kernel::sometimes!(why.is_crash(), "router: a provider's reporter crashes");
        let changed = match why.is_crash() {
            // Its models stay known but unroutable until the next incarnation reports.
            true => self.table.silence_reporter(who, out),
            false => self.table.remove_reporter(who, now, true),
        };
        if changed {
            self.on_change(now, out);
        }
    }
}

impl Machine for Router {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        self.born.get_or_insert(now);
        match input {
            Input::Peer(state) => {
                if self.table.set_peer(now, *state, out) {
                    self.on_change(now, out);
                }
            }
            Input::PeerGone {
                network,
                peer,
                is_final,
            } => {
                let who = Address::Session(network, peer);
                if self.table.remove_reporter(who, now, !is_final) {
                    out.unwatch(who);
                    self.on_change(now, out);
                }
            }
            Input::Local {
                me,
                device,
                models,
                paces,
                load,
            } => {
                let serves = (models, paces);
                if self.table.set_local(now, (me, device), serves, load, out) {
                    self.on_change(now, out);
                }
            }
            Input::Offered {
                network,
                models,
                is_part,
                left,
            } => {
                let (known, models) = match left {
                    Some(_) => (models, List::new()),
                    None => (List::new(), models),
                };
                self.table.set_part(network, is_part);
                let has_left = self.table.set_left(network, left, &known);
                if self.table.set_offered(network, models) || has_left {
                    self.on_change(now, out);
                }
            }
            Input::NoRoom { origin, model } => self.on_no_room(now, origin, model, out),
            Input::Room(network, room) => self.named.remember(now, network, room),
            Input::Route(query) => self.on_route(now, *query, out),
            Input::Kept(turn, kept) => self.table.conversations.remember(Some(turn), kept.into()),
            Input::Standby(network, true) => drop(self.table.standby.insert(network)),
            Input::Standby(network, false) => drop(self.table.standby.remove(&network)),
            Input::SharedPrefill(of, who) => drop(self.table.shared_prefill.insert(of, who)),
            Input::CannotHelp(via, model) => self.table.set_unfit(now, via, model),
            Input::Linked(linked) => self.table.linked = linked,
            Input::Held(is_held) => self.table.is_held = is_held,
            Input::Sleepers(sleepers) => {
                self.table.set_sleepers(sleepers);
                self.on_change(now, out);
            }
            Input::Outcome { via, result } => self.on_outcome(now, via, &result),
        }
        self.dispatch_if_due(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(_) => {
                self.born = Some(now.mono);
                for reader in SUBSCRIBERS {
                    self.follow(now, reader, out);
                }
            }
            Signal::Down { who, why, .. } if !self.follows(who) => {
                self.on_down(now.mono, who, &why, out)
            }
            Signal::Down { .. } | Signal::Returned { .. } => {}
        }
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        SUBSCRIBERS.contains(&who)
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if let Some(models) = &self.told {
            tell_reader(who, models, out);
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        let is_awaited = !self.waiting.is_empty() || self.told.is_none();
        let gathered = self.gathered_at().filter(|_| is_awaited);
        Deadline::earliest([
            Deadline::at(gathered, "answer without more reports"),
            Deadline::at(self.table.lately.until(), "forget a model that left"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        let Table { lately, names, .. } = &mut self.table;
        let has_forgotten = lately.forget(now.mono, names);
        if has_forgotten || !self.is_gathering(now.mono) {
            self.on_change(now.mono, out);
        }
        Ok(())
    }

    fn view(&self) -> View {
        let models = self.told.as_ref().map_or(0, |models| models.len());
        View {
            phase: if self.waiting.is_empty() {
                "routing"
            } else {
                "gathering"
            },
            facts: vec![
                ("providers", self.table.providers.len().to_string()),
                ("models", models.to_string()),
                ("waiting", self.waiting.len().to_string()),
                ("background", self.table.background.waiting().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        let providers = self.table.providers.len();
        assert!(providers <= PROVIDERS_MAX, "too many providers");
        self.table.conversations.invariants();
        assert!(self.waiting.len() <= WAITING_MAX, "too many questions wait");
    }
}

fn tell_reader(reader: Address, models: &List<ModelAdvert, LISTED_MAX>, out: &mut Outbox) {
    out.tell(if reader == Address::Gateway {
        Message::Gateway(gateway::Command::Models(models.clone()))
    } else {
        let there = models.iter().filter(|advert| !advert.compute.is_coming());
        let fact = Box::new(Fact::Models(List::truncated(there.cloned())));
        Message::Observer(observer::Input::Fact(FactKey::Models, fact))
    });
}

/// Subscribers to the model list.
const SUBSCRIBERS: [Address; 2] = [Address::Gateway, Address::Observer];
/// Time for sessions and workers to resend their state after a restart, allowing for one slow step.
const GATHERING: Micros = Micros::from_millis(500);

#[cfg(test)]
mod tests;
