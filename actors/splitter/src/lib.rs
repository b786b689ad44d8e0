//! Splitter: finds and manages helpers for this node's split models.
//!
//! # Role
//! For each split model it measures the computers, plans the stages, assigns them to helpers and
//! replaces lost helpers. It pipelines the engine's passes through the stages and validates the
//! replies. It is the sole writer of the resolved `with` names and of the user's approved group. It
//! also surveys members' free memory, for oversized models or on request.
//!
//! # Inputs
//! `splitter::Input`: runs and passes from engines, connection events from the transport, store
//! events and networks from the observer. `Down` for each of these. Requests from the control
//! socket.
//!
//! # Output
//! To an engine: the reason for waiting, one plan, each helper change, one reply per pass, and
//! `Alone` when no helper is left. To the transport: frames. To its store: measurements, stage
//! reads, names, the group and advice.
//!
//! | input         | in phase          | next phase |
//! |---------------|-------------------|------------|
//! | begin         | idle, helped      | searching  |
//! | helper loaded | searching         | helped     |
//! | helper lost   | helped            | searching  |
//! | end           | searching, helped | idle       |
//!
//! # Invariants
//! All helpers of a run are in one network. A model is sent only to its group or its named
//! computers, as of the observer's latest membership report. A pass goes only to helpers in its
//! current audience; any others are replaced first. A model has at most ten connections, each
//! buffering at most two stage chunks. With no split, oversized model or survey, the splitter
//! follows no network and has no deadline.
//!
//! # Failure
//! The splitter itself does not fail. If the transport goes down, all helpers are lost and then
//! retried. If the observer goes down, its last reports stay in effect.
//!
//! # After restart
//! Its connections are closed. Each engine resends its plan and pending passes, so responses resume
//! once helpers have loaded the stages.

mod advisor;
mod candidates;
mod connection;
mod consent;
#[cfg(test)]
mod fixtures;
mod name_file;
mod names;
mod search;
mod split_model;
mod step;
#[cfg(test)]
mod tests;

use advisor::Advisor;
use consent::Consent;
use kernel::{
    Ctx, Deadline, Exit, Failure, Machine, Outbox, ReturnReason, Signal, View, sometimes,
};
use messages::ports::stage_link::{self, End, Event, Link};
use messages::ports::{control, engine, split_store, transport};
use messages::splitter::{Input, Run, Seed, Update};
use messages::unserved::Unserved;
use messages::wire::stage::FromHelper;
use messages::{
    Address, DeviceId, Follower, Message, Mono, Names, NetworkId, NetworkView, Now, QueryId, Token,
    group, observer,
};
use name_file::NameFile;
use serde::{Deserialize, Serialize};
use split_model::{Split, to_engine};
use std::collections::{BTreeMap, BTreeSet};
use step::Step;

/// Manages a node's split models.
#[derive(Debug, Serialize, Deserialize)]
pub struct Splitter {
    state: State,
    minted: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct State {
    splits: BTreeMap<DeviceId, Split>,
    /// Runs whose engine missed an update and must be told that the run is over.
    broken: BTreeMap<DeviceId, Token>,
    names: NameFile,
    consent: Consent,
    advisor: Advisor,
    /// Networks that must report before any member lookup.
    expected: BTreeSet<NetworkId>,
    /// `None` while not subscribed to the networks.
    networks: Option<Vec<NetworkView>>,
    /// Whether to repeat the member lookup at the end of this step.
    is_outdated: bool,
}

const RECONNECTS: &str = "mesh-node is reconnecting";

impl Splitter {
    /// Creates a splitter with no models.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        let state = State {
            expected: seed.networks.into_iter().collect(),
            ..State::default()
        };
        Self { state, minted: 0 }
    }

    fn step(&mut self, now: Now, out: &mut Outbox, act: impl FnOnce(&mut State, &mut Step<'_>)) {
        let (now, minted) = (now.mono, &mut self.minted);
        let step = &mut Step { now, minted, out };
        act(&mut self.state, step);
        self.state.advance(step);
    }
}

impl State {
    fn on_input(&mut self, input: Input, step: &mut Step<'_>) {
        match input {
            Input::Begin(run, model) => {
                sometimes!(model.plan.is_some(), "splitter: a plan outlasts a restart");
                self.end(run.device, step);
                self.broken.remove(&run.device);
                self.consent.on_begin(&model, step);
                step.out.watch(Address::Engine(run.device));
                (self.splits).insert(run.device, Split::new(step.now, run, model));
                self.is_outdated = true;
            }
            Input::Pass(run, pass) => {
                if let Some(split) = self.split_of(run) {
                    split.on_pass(pass, step);
                }
            }
            Input::Narrow(run, audience) => {
                if let Some(split) = self.split_of(run) {
                    split.narrow(audience, step);
                }
            }
            Input::End(run) if self.split_of(run).is_some() => self.end(run.device, step),
            Input::End(_) => {}
            Input::Link(link, event) => self.on_link(link, event, step),
            Input::Store(event) => self.on_store(*event, step),
            Input::Network(view) => {
                if let Some(networks) = &mut self.networks {
                    // A network joined later must not delay the removal of a helper.
                    if networks.is_empty() {
                        self.expected.extend(&view.all);
                    }
                    networks.retain(|it| it.id != view.id);
                    networks.push(*view);
                    networks.sort_by_key(|it| it.id);
                    self.is_outdated = true;
                }
            }
            Input::Helpers(query) => {
                step.answer(query, control::Answer::Helpers(self.names.sentences()));
            }
            Input::Group(query, request) => self.on_request(query, *request, step),
        }
    }

    fn on_request(&mut self, query: QueryId, request: group::Request, step: &mut Step<'_>) {
        match request {
            group::Request::Agree(group) => {
                self.is_outdated = true;
                return self.consent.agree(query, group, step);
            }
            group::Request::Survey => self.advisor.survey(step.now),
            group::Request::Show => {}
        }
        let overview = self.advisor.overview(self.consent.group().cloned());
        step.answer(query, control::Answer::Group(overview.into()));
    }

    fn split_of(&mut self, run: Run) -> Option<&mut Split> {
        self.splits.get_mut(&run.device).filter(|it| it.run == run)
    }

    fn end(&mut self, device: DeviceId, step: &mut Step<'_>) {
        if let Some(mut split) = self.splits.remove(&device) {
            split.release(step);
        }
    }

    fn on_link(&mut self, link: Token, event: Event<FromHelper>, step: &mut Step<'_>) {
        let (is_frame, is_last) = (
            matches!(event, Event::Frame(_)),
            matches!(event, Event::Closed(_)),
        );
        if let Some(split) = self.splits.values_mut().find(|it| it.has_link(link)) {
            split.on_link(link, event, step);
        } else if self.advisor.link() == Some(link) {
            self.advisor.on_link(&event, step);
        } else if !is_last {
            // An earlier `Close` may have been lost.
            return step.close(link);
        }
        if is_frame {
            (step.out).tell(stage_link::Command::Read(Link(End::Owner, link)).into());
        }
    }

    fn on_store(&mut self, event: split_store::Event, step: &mut Step<'_>) {
        let mut splits = self.splits.values_mut();
        match event {
            split_store::Event::Loaded(stored) => {
                self.names.on_loaded(stored);
                self.is_outdated = true;
            }
            split_store::Event::Group(group, room) => {
                self.consent.on_loaded(group);
                (self.advisor.room, self.is_outdated) = (room, true);
            }
            split_store::Event::Saved(token, is_durable) => {
                self.names.on_saved(token, is_durable);
                self.consent.on_saved(token, is_durable, step);
            }
            split_store::Event::Measured(token, measured) => {
                if let Some(split) = splits.find(|it| it.measures(token)) {
                    split.on_measured(measured, step);
                    self.is_outdated = true;
                }
            }
            split_store::Event::Length(link, of) => {
                splits.for_each(|it| it.on_length(link, &of, step))
            }
            split_store::Event::Read(link, of) => splits.for_each(|it| it.on_read(link, &of, step)),
            split_store::Event::Oversized(models) => self.advisor.set_models(models),
        }
    }

    /// Requests again what an actor may have forgotten.
    fn resync(&mut self, who: Address, step: &mut Step<'_>) {
        if let Address::Engine(device) = who {
            if let Some(token) = self.broken.remove(&device) {
                let why = Unserved::not_ready("this computer was overloaded");
                step.out
                    .tell(to_engine(Run { device, token }, Update::Alone(why)));
            }
            return;
        }
        if who == Address::SplitStore {
            step.store(split_store::Command::Load);
            self.advisor.repeat();
        } else if who == Address::Observer && self.networks.is_some() {
            let follow = observer::Input::Follow(Follower::Splitter);
            step.out.tell(Message::Observer(follow));
        }
    }

    fn lose(&mut self, who: Address, step: &mut Step<'_>) {
        if who == Address::Transport {
            let closed = Event::Closed(RECONNECTS.to_owned());
            self.advisor.on_link(&closed, step);
            for split in self.splits.values_mut() {
                split.on_links_lost(RECONNECTS, step);
            }
        } else if who == Address::SplitStore {
            self.on_store_lost(step);
        }
    }

    fn on_store_lost(&mut self, step: &mut Step<'_>) {
        for split in self.splits.values_mut() {
            split.on_store_lost(step);
        }
    }

    fn on_returned(&mut self, message: Message, why: ReturnReason, step: &mut Step<'_>) {
        let who = message.to();
        if let Message::Transport(transport::Command::Stage(command)) = message {
            if let Some(Link(_, link)) = command.link() {
                self.on_link(link, Event::Closed(RECONNECTS.to_owned()), step);
            }
        } else if let Message::Engine(device, engine::Command::Split(token, _)) = message {
            // An engine that missed a reply would wait forever.
            if self.split_of(Run { device, token }).is_some() {
                self.end(device, step);
            }
            if why.is_full() && !self.splits.contains_key(&device) {
                self.broken.insert(device, token);
            }
        } else if who == Address::SplitStore {
            self.on_store_lost(step);
        }
    }

    /// Runs at the end of every step.
    fn advance(&mut self, step: &mut Step<'_>) {
        let is_name_due = self.name_due().is_some_and(|at| at <= step.now);
        if std::mem::take(&mut self.is_outdated) || is_name_due {
            self.look_up(step);
        }
        for split in self.splits.values_mut() {
            split.advance(step);
        }
        self.splits.retain(|_, split| !split.is_over());
        self.advisor.advance(step);
        self.names.advance(step);
        self.consent.advance(step);
        self.follow(!self.splits.is_empty() || self.advisor.is_needed(), step);
    }

    /// Subscribes to the networks only when needed, as a community's view has a thousand members.
    fn follow(&mut self, is_needed: bool, step: &mut Step<'_>) {
        if is_needed && self.networks.is_none() {
            self.networks = Some(Vec::new());
            step.out.watch(Address::Observer);
            self.resync(Address::Observer, step);
        } else if !is_needed && self.networks.take().is_some() {
            self.names.restart_pending();
            self.advisor.forget_members(step);
            let unfollow = observer::Input::Unfollow(Follower::Splitter);
            step.out.tell(Message::Observer(unfollow));
        }
    }

    fn name_due(&self) -> Option<Mono> {
        let names = self.names.get()?;
        let due = self.splits.values().filter_map(|it| names.due(it.named()));
        due.min()
    }

    /// Updates each model's candidates once all networks have reported.
    fn look_up(&mut self, step: &mut Step<'_>) {
        let has = |all: &[NetworkView], id: &NetworkId| all.iter().any(|it| it.id == *id);
        let is_complete = |all: &&[NetworkView]| self.expected.iter().all(|id| has(all, id));
        let Some(networks) = self.networks.as_deref().filter(is_complete) else {
            return;
        };
        let labels = Names::of(networks.iter().map(|it| (it.id, &it.members)));
        self.advisor.set_members(networks, &labels);
        self.consent.follow(networks, step);
        for split in self.splits.values_mut() {
            if split.named().is_empty() {
                let group = split.model().and_then(|it| self.consent.group_for(it));
                let (lookup, why) = candidates::of_group(group, networks, &labels);
                split.on_lookup(lookup, Some(why), step);
            } else if let Some(names) = self.names.get_mut() {
                let pins = names.resolve(step.now, split.named(), networks, &labels);
                let lookup = candidates::lookup(&pins, networks, &labels);
                let suspended =
                    candidates::is_suspended(networks).then(|| candidates::SUSPENDED.to_owned());
                split.on_lookup(
                    lookup,
                    suspended.or_else(|| names.why_unresolved(split.named())),
                    step,
                );
            }
        }
    }
}

impl Machine for Splitter {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        self.step(now, out, |state, step| state.on_input(input, step));
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        self.step(now, out, |state, step| match signal {
            Signal::Started(incarnation) => {
                *step.minted = incarnation.n << 32;
                for who in [Address::Transport, Address::SplitStore] {
                    step.out.watch(who);
                    state.resync(who, step);
                }
                step.out.tell(stage_link::Command::Reset(End::Owner).into());
            }
            Signal::Down {
                who: Address::Engine(device),
                ..
            } => state.end(device, step),
            Signal::Down { .. } => {}
            Signal::Returned { message, why } => state.on_returned(*message, why, step),
        });
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        !matches!(who, Address::Engine(_))
    }

    fn resends(&self, message: &Message) -> bool {
        message.to() != Address::Control
            && !matches!(message, Message::Transport(transport::Command::Stage(_)))
    }

    fn lose(&mut self, now: Now, who: Address, _why: &Exit, out: &mut Outbox) {
        let (now, minted) = (now.mono, &mut self.minted);
        self.state.lose(who, &mut Step { now, minted, out });
    }

    fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        let (now, minted) = (now.mono, &mut self.minted);
        self.state.resync(who, &mut Step { now, minted, out });
    }

    fn deadline(&self) -> Option<Deadline> {
        let state = &self.state;
        let splits = state.splits.values().filter_map(Split::due).min();
        Deadline::earliest([
            Deadline::at(splits, "a helper or a measurement is due"),
            Deadline::at(state.name_due(), "a name has settled"),
            Deadline::at(state.names.due(), "save the names"),
            Deadline::at(state.consent.due(), "save the group"),
            Deadline::at(state.advisor.due(), "ask a member for its memory"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.step(now, out, |_, _| {});
        Ok(())
    }

    fn view(&self) -> View {
        let splits = &self.state.splits;
        let helped = splits.values().filter(|it| it.is_helped()).count();
        View {
            phase: match splits.len() - helped {
                _ if splits.is_empty() => "idle",
                0 => "helped",
                _ => "searching",
            },
            facts: vec![
                ("models", splits.len().to_string()),
                ("helped", helped.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        let state = &self.state;
        let is_needed = !state.splits.is_empty() || state.advisor.is_needed();
        assert_eq!(
            is_needed,
            state.networks.is_some(),
            "it follows when it needs to"
        );
    }
}
