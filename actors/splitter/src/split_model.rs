//! Drives one split model: measures this computer and turns search effects into messages.

use crate::candidates::Lookup;
use crate::connection::Connection;
use crate::search::{Effect, Input, Loss, Search};
use crate::step::Step;
use bytes::Bytes;
use messages::ports::DriverError;
use messages::ports::stage_link::Event;
use messages::ports::{engine, split_store};
use messages::splitter::{Model, Pass, Run, Update};
use messages::unserved::Unserved;
use messages::wire::stage::{FromHelper, Offer};
use messages::{Audience, Message, Micros, ModelId, Mono, NetworkId, NodeId, Token};
use serde::{Deserialize, Serialize};
use split::size;
use std::collections::BTreeMap;

/// Interval for measuring free memory until there is a plan. With GPUs this spawns a process.
const MEASURE_EVERY: Micros = Micros::from_secs(10);
/// Exceeds the store's own timeouts, so a measurement that takes this long has been lost.
const MEASURE_WAIT: Micros = Micros::from_secs(600);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Split {
    pub(crate) run: Run,
    phase: Phase,
    /// The helpers' network, as last reported to the engine.
    network: Option<NetworkId>,
    connections: BTreeMap<NodeId, Connection>,
    /// The measurement in progress.
    measurement: Option<Token>,
    /// When the next measurement starts, or `None` once there is a plan.
    measure_at: Option<Mono>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Phase {
    Measuring(Box<Model>),
    Searching(Box<Search>),
    /// The engine has been told that no helper is left.
    Over,
}

impl Split {
    pub(crate) fn new(now: Mono, run: Run, model: Box<Model>) -> Self {
        // With a plan, the engine has already loaded its layers, so free memory is irrelevant.
        let measure_at = model.plan.is_none().then_some(now);
        Self {
            run,
            network: model.plan.and_then(|plan| plan.network),
            phase: match measure_at {
                Some(_) => Phase::Measuring(model),
                None => Phase::Searching(Search::new(now, *model, Offer::default()).into()),
            },
            connections: BTreeMap::new(),
            measurement: None,
            measure_at,
        }
    }

    pub(crate) fn model(&self) -> Option<&Model> {
        match &self.phase {
            Phase::Measuring(model) => Some(model),
            Phase::Searching(search) => Some(search.model()),
            Phase::Over => None,
        }
    }

    /// The helpers that the user has named.
    pub(crate) fn named(&self) -> &[String] {
        self.model().map_or(&[], |model| &model.with)
    }

    pub(crate) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    pub(crate) fn is_helped(&self) -> bool {
        matches!(&self.phase, Phase::Searching(search) if search.is_helped())
    }

    pub(crate) fn has_link(&self, link: Token) -> bool {
        self.connections.values().any(|it| it.link == link)
    }

    fn peers(&self, such: impl Fn(&Connection) -> bool) -> Vec<NodeId> {
        let connections = self.connections.iter().filter(|(_, it)| such(it));
        connections.map(|(peer, _)| *peer).collect()
    }

    /// Runs `act` on matching connections and drops the helpers for which it fails.
    fn on_each(
        &mut self,
        such: impl Fn(&Connection) -> bool,
        step: &mut Step<'_>,
        act: impl Fn(&mut Connection, &mut Step<'_>) -> Result<(), Loss>,
    ) {
        for peer in self.peers(such) {
            if let Some(Err(loss)) = self.connections.get_mut(&peer).map(|it| act(it, step)) {
                self.feed(Input::Lost(peer, loss), step);
            }
        }
    }

    pub(crate) fn measures(&self, token: Token) -> bool {
        self.measurement == Some(token)
    }

    /// Closes all connections, which frees the helpers' memory.
    pub(crate) fn release(&mut self, step: &mut Step<'_>) {
        for connection in std::mem::take(&mut self.connections).into_values() {
            step.close(connection.link);
        }
    }

    pub(crate) fn on_pass(&mut self, pass: Pass, step: &mut Step<'_>) {
        self.feed(Input::Pass(pass), step);
    }

    pub(crate) fn narrow(&mut self, audience: Audience, step: &mut Step<'_>) {
        self.feed(Input::Narrow(audience), step);
    }

    pub(crate) fn on_lookup(&mut self, lookup: Lookup, why: Option<String>, step: &mut Step<'_>) {
        if let Some(network) = lookup.network.filter(|it| Some(*it) != self.network) {
            let has_plan = self.model().is_some_and(|model| model.plan.is_some());
            if self.network.replace(network).is_some() && has_plan {
                // New helpers would otherwise receive the old network's prompts.
                return self.give_up(Unserved::new("it is moving to another network"), step);
            }
            self.tell(Update::Network(network), step);
        }
        self.feed(Input::Unresolved(why), step);
        self.feed(Input::Candidates(lookup.candidates), step);
        self.feed(Input::Allowed(lookup.allowed), step);
    }

    pub(crate) fn on_link(&mut self, link: Token, event: Event<FromHelper>, step: &mut Step<'_>) {
        let Some((&peer, connection)) = self.connections.iter_mut().find(|it| it.1.link == link)
        else {
            return;
        };
        match event {
            Event::Frame(frame) => self.feed(Input::Frame(peer, frame), step),
            Event::Sent => connection.on_sent(step),
            Event::Closed(why) => self.feed(Input::Lost(peer, Loss::Closed(why)), step),
        }
    }

    /// Drops all helpers after the transport has lost its connections.
    pub(crate) fn on_links_lost(&mut self, why: &str, step: &mut Step<'_>) {
        self.on_each(|_| true, step, |_, _| Err(Loss::Closed(why.to_owned())));
    }

    pub(crate) fn on_length(
        &mut self,
        link: Token,
        of: &Result<u64, DriverError>,
        step: &mut Step<'_>,
    ) {
        let act = |it: &mut Connection, step: &mut Step<'_>| it.on_length(of.clone(), step);
        self.on_each(|it| it.link == link, step, act);
    }

    pub(crate) fn on_read(
        &mut self,
        link: Token,
        of: &Result<Bytes, DriverError>,
        step: &mut Step<'_>,
    ) {
        let act = |it: &mut Connection, step: &mut Step<'_>| it.on_read(of.clone(), step);
        self.on_each(|it| it.link == link, step, act);
    }

    /// Drops helpers whose pending store read is due by `by`.
    fn fail_reads(&mut self, by: Mono, why: &str, step: &mut Step<'_>) {
        let is_owed = |it: &Connection| it.read_by().is_some_and(|at| at <= by);
        self.on_each(is_owed, step, |_, _| Err(Loss::Unreadable(why.to_owned())));
    }

    pub(crate) fn on_measured(
        &mut self,
        measured: Result<Offer, DriverError>,
        step: &mut Step<'_>,
    ) {
        self.measurement = None;
        self.measure_at = self.measure_at.map(|_| step.now + MEASURE_EVERY);
        let why = match (&self.phase, measured) {
            (Phase::Measuring(model), Ok(own)) if own.speed > 0 => {
                let search = Search::new(step.now, (**model).clone(), own);
                self.phase = Phase::Searching(search.into());
                return;
            }
            (Phase::Measuring(_), Ok(own)) => {
                format!("this computer has only {} of memory for it", size(own.room))
            }
            (Phase::Measuring(_), Err(why)) => why.to_string(),
            (Phase::Searching(_), Ok(own)) => return self.feed(Input::Room(own.room), step),
            (Phase::Searching(_), Err(_)) | (Phase::Over, _) => return,
        };
        self.tell(Update::Waits(Unserved::new(&why)), step);
    }

    /// Handles the loss of all pending store requests.
    pub(crate) fn on_store_lost(&mut self, step: &mut Step<'_>) {
        if self.measurement.take().is_some() {
            self.measure_at = self.measure_at.map(|_| step.now + Micros::from_secs(1));
        }
        let why = "the driver for its files has restarted";
        self.fail_reads(Mono(u64::MAX), why, step);
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        let Phase::Searching(search) = &self.phase else {
            return self.measure_at;
        };
        let read_by = self.connections.values().filter_map(Connection::read_by);
        [search.due(), read_by.min(), self.measure_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Handles expired deadlines.
    pub(crate) fn advance(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let is_due = |at: Option<Mono>| at.is_some_and(|at| at <= now);
        if let Some(model) = self.model().filter(|_| is_due(self.measure_at)) {
            let token = step.mint();
            step.store(split_store::Command::Measure {
                token,
                model: model.name.clone(),
                sample: matches!(self.phase, Phase::Measuring(_)).then_some(model.sample),
            });
            (self.measurement, self.measure_at) = (Some(token), Some(now + MEASURE_WAIT));
        }
        self.fail_reads(now, "the disk is not responding", step);
        if matches!(&self.phase, Phase::Searching(search) if is_due(search.due())) {
            self.feed(Input::Tick, step);
        }
    }

    fn feed(&mut self, input: Input, step: &mut Step<'_>) {
        let Phase::Searching(search) = &mut self.phase else {
            return;
        };
        let model = search.model().id;
        for effect in search.handle(step.now, input) {
            self.carry_out(effect, model, step);
        }
    }

    fn carry_out(&mut self, effect: Effect, model: ModelId, step: &mut Step<'_>) {
        let links = &mut self.connections;
        match effect {
            Effect::Open(peer) => {
                links.insert(peer, Connection::open(peer, model, step));
            }
            Effect::Send(peer, frames) => {
                links.entry(peer).and_modify(|it| it.send(frames, step));
            }
            Effect::Load(peer, stage) => {
                links.entry(peer).and_modify(|it| it.load(stage, step));
            }
            Effect::SendFile(peer, from) => {
                links.entry(peer).and_modify(|it| it.send_file(from, step));
            }
            Effect::Close(peer) => links
                .remove(&peer)
                .iter()
                .for_each(|it| step.close(it.link)),
            Effect::Lost(why) => self.tell(Update::Lost(why), step),
            Effect::Planned(mut planned) => {
                (self.measure_at, planned.plan.network) = (None, self.network);
                self.tell(Update::Planned(planned.into()), step);
            }
            Effect::Helped { helpers, digest } => {
                self.tell(Update::Helped { helpers, digest }, step)
            }
            Effect::Reply(reply) => self.tell(Update::Reply(reply), step),
            Effect::Waits(why) => self.tell(Update::Waits(why), step),
            Effect::Alone(why) => self.give_up(why, step),
        }
    }

    fn give_up(&mut self, why: Unserved, step: &mut Step<'_>) {
        self.release(step);
        self.phase = Phase::Over;
        self.tell(Update::Alone(why), step);
    }

    fn tell(&self, update: Update, step: &mut Step<'_>) {
        step.out.tell(to_engine(self.run, update));
    }
}

pub(crate) const fn to_engine(run: Run, update: Update) -> Message {
    Message::Engine(run.device, engine::Command::Split(run.token, update))
}
