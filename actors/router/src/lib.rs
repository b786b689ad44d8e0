//! Router: the choice of a provider.
//!
//! # Role
//! Keeps what sessions and workers report about the providers of models, and answers each request
//! with one of them and the reason in words. There is one per node. It sees no prompt and no token.
//!
//! Where models share a name, the one with the smallest id keeps it and each other one is called
//! `NAME@DIGITS`, here and on every node that knows the same adverts (`names.rs`).
//!
//! It expects of each provider how long the answer takes there: by the pace that its node has
//! measured, the prompt that is new to it, the line, and the way. Where that is clearly longer than
//! elsewhere, nobody is sent. Of the others, one that has read the conversation comes first, then
//! this node, then the one with the fewest requests of this node. The load that all nodes read
//! alike only decides between two that are drawn (`choose.rs`).
//!
//! A request for `auto` first gets a model (`auto.rs`), and then a provider like any other. It
//! never goes to a network that its question does not list, not even after a failure.
//!
//! A provider that would drop some of a request's parameters is chosen only if no other can be. A
//! choice carries the model's defaults for the name that the client has used (`preset.rs`).
//!
//! The models of a sleeping member stay listed. If no computer that is awake can take a request,
//! the waker is told, and the request is told to wait (`sleepers.rs`). So is an answer that has
//! lost its provider, but it wakes no computer that has worked on it.
//!
//! # Inputs
//! `router::Input`: `Peer` and `PeerGone` from sessions, `Local` from workers, `Offered` from
//! rosters, `Route`, `Outcome` and `Kept` from requests, `Standby` from gossip stores, `Held`
//! from the lender, `Sleepers` from the waker. After `Down` of a session or a worker nothing is
//! routed to its provider until the next incarnation reports.
//!
//! # Output
//! `Proxy::Routed` for each question, exactly one; `Gateway::Models` and the Models fact when the
//! list of models changes, before the answers of the same step. A question about a prompt that is
//! being read is the exception: it gets an answer only if a provider would finish clearly sooner.
//! So is one for a standby, which gets only an idle computer that has the model in memory.
//!
//! A router is *gathering* for the first 500 ms of its incarnation, while sessions and workers
//! resend what it knew, and *routing* after that. In the table, "models" stands for both messages
//! of the list, where it was sent before or has changed; "·" stands for nothing, "later" for a step
//! that this one plans. Each effect is listed once, where it first occurs. A session or a worker is
//! absent where it ended by itself or cannot be started, a reader of the list where it does not
//! run.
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
//! Nothing is routed to a peer that has no fresh inbound traffic or leaves the pings of running
//! jobs unanswered, to a provider that the question excludes, or to another model than it pins. A
//! name means one model. At most [`PROVIDERS_MAX`] providers and [`WAITING_MAX`] waiting questions.
//! Equal tables and equal draws give equal choices.
//!
//! # Failure
//! None of its own. A question that no provider fits is answered with the reason. A returned list
//! of models is sent again, after a second to a reader without room, otherwise when its reader is
//! back. Other returned messages need nothing: a request that is gone asks no more.
//!
//! # After restart
//! The router begins empty. Sessions, workers and rosters see it go down and report again what they
//! know. Requests ask lost questions again.

mod auto;
mod choose;
mod conversations;
mod gone;
mod names;
mod preset;
mod room;
mod sleepers;
mod table;

use choose::{Verdict, choose, meant};
use kernel::{Ctx, Deadline, Entropy, Exit, Failure, Machine, Outbox, Signal, View};
use messages::observer::{Fact, FactKey};
use messages::ports::gateway;
use messages::router::{Input, NoRoute, Other, Outcome, Query};
use messages::{
    Address, List, Message, Micros, ModelAdvert, ModelId, Mono, NodeId, Now, limits::LISTED_MAX,
    observer, peer_session, request_proxy, roster, waker,
};
use room::Named;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use table::Table;

/// Providers in the table: the members of a few networks, and devices.
pub const PROVIDERS_MAX: usize = 32_768;
/// Questions that may wait for the end of the gathering: the requests of a busy half second.
pub const WAITING_MAX: usize = 1_024;

/// Chooses providers. See the crate's page.
#[derive(Debug, Serialize, Deserialize)]
pub struct Router {
    entropy: Entropy,
    table: Table,
    named: Named,
    /// When this incarnation began.
    born: Option<Mono>,
    /// Questions that no provider fits yet, in order.
    waiting: VecDeque<Query>,
    /// The list of models as its readers have it.
    told: Option<List<ModelAdvert, LISTED_MAX>>,
    /// The table's edition of it.
    told_edition: u64,
}

impl Router {
    /// A router that knows nobody.
    #[must_use]
    pub fn new(ctx: Ctx) -> Self {
        Self {
            entropy: ctx.entropy,
            table: Table::default(),
            named: Named::default(),
            born: None,
            waiting: VecDeque::new(),
            told: None,
            told_edition: 0,
        }
    }

    /// The instant at which it stops waiting for reports.
    fn gathered_at(&self) -> Option<Mono> {
        self.born.map(|born| born + GATHERING)
    }

    fn is_gathering(&self, now: Mono) -> bool {
        self.gathered_at().is_none_or(|at| now < at)
    }

    fn on_route(&mut self, now: Mono, query: Query, out: &mut Outbox) {
        // A request asks for one provider at a time: its newer question replaces the older one.
        if query.standby_for.is_none() {
            self.waiting.retain(|older| older.request != query.request);
        }
        self.choose_for(now, query, out);
    }

    /// Answers a question, or keeps it while reports may still come.
    fn choose_for(&mut self, now: Mono, query: Query, out: &mut Outbox) {
        if query.standby_for.is_some() && self.table.standby.is_empty() {
            return;
        }
        let mut others = Vec::new();
        let verdict = choose(&mut self.table, &mut self.entropy, now, &query, &mut others);
        if verdict.is_err() && (query.prefill.is_some() || query.standby_for.is_some()) {
            // The request has a provider, and is not waiting for an answer.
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

    /// Answers a question. Where no provider fits, the rosters are told which model is wanted.
    fn answer(
        &self,
        now: Mono,
        query: &Query,
        mut verdict: Verdict,
        others: Vec<Other>,
        out: &mut Outbox,
    ) {
        if let Err(why) = &verdict
            && let Some(model) = meant(&self.table, query)
        {
            let is_served = matches!(why, NoRoute::Busy { .. });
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
        if let Err(why) = &mut verdict
            && let Some(sleeper) = self.table.sleeper_for(query, why)
        {
            kernel::sometimes!(true, "router: only a sleeping computer has the model");
            out.tell(Message::Waker(waker::Input::Wanted(
                sleeper.network,
                sleeper.node,
            )));
            *why = NoRoute::Asleep(sleeper.name.clone());
        }
        let choice = verdict.map(Box::new);
        let routed = request_proxy::Input::Routed {
            attempt: query.attempt,
            choice,
            others: List::truncated(others),
        };
        out.tell(Message::Proxy(query.request, routed));
    }

    fn on_no_room(&mut self, now: Mono, origin: NodeId, model: ModelId, out: &mut Outbox) {
        for (network, room) in self.table.room_for(now, origin, model, &mut self.entropy) {
            kernel::sometimes!(true, "router: a refused member is told who has room");
            let room = peer_session::Input::Room(room);
            out.tell(Message::Session(network, origin, room));
        }
    }

    /// After the table changed. Answers the waiting questions that a provider fits, and after the
    /// gathering all of them.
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
        // An empty list in the first moments means only that nobody has reported yet.
        let premature = models.is_empty() && self.is_gathering(now) && self.told.is_none();
        if premature || self.told.as_ref() == Some(&models) {
            return;
        }
        for reader in READERS {
            tell_reader(reader, &models, out);
        }
        self.told = Some(models);
    }

    fn on_down(&mut self, now: Mono, who: Address, why: &Exit, out: &mut Outbox) {
        kernel::sometimes!(why.is_crash(), "router: a provider's reporter crashes");
        let changed = match why.is_crash() {
            // Until its next incarnation reports, its models are known, but without a provider.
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
            Input::Held(is_held) => self.table.is_held = is_held,
            Input::Sleepers(sleepers) => {
                self.table.set_sleepers(sleepers);
                self.on_change(now, out);
            }
            Input::Outcome { via, result } => {
                let has_failed = matches!(result, Outcome::Lost(why) if why.is_failure());
                self.table.forget_choice(now, via, has_failed);
            }
        }
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(_) => {
                self.born = Some(now.mono);
                for reader in READERS {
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
        READERS.contains(&who)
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

/// Who is told the list of models.
const READERS: [Address; 2] = [Address::Gateway, Address::Observer];
/// What sessions and workers need to resend their state to a new incarnation, with a slow step in
/// between.
const GATHERING: Micros = Micros::from_millis(500);

#[cfg(test)]
mod tests;
