//! One split model: it measures this computer, and turns the decisions of its search into messages.

use crate::candidates::{Candidate, Lookup};
use crate::connection::Connection;
use crate::search::{Effect, Input, Loss, Search};
use crate::step::Step;
use bytes::Bytes;
use messages::ports::stage_link::Event;
use messages::ports::{engine, split_store};
use messages::splitter::{Model, Run, Update};
use messages::wire::stage::{Call, FromHelper, Offer, ToHelper};
use messages::{Message, Micros, Mono, Token};
use serde::{Deserialize, Serialize};
use split::size;

/// How often the free memory is measured until there is a plan. With GPUs that starts a process.
const MEASURE_EVERY: Micros = Micros::from_secs(10);
/// The store's own limits end a measurement earlier, so one that takes longer is lost.
const MEASURE_WAIT: Micros = Micros::from_secs(600);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Split {
    pub(crate) run: Run,
    phase: Phase,
    connection: Option<Connection>,
    /// The measurement in progress.
    measurement: Option<Token>,
    /// When the next one begins; `None` once there is a plan.
    measure_at: Option<Mono>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Phase {
    Measuring(Box<Model>),
    Searching(Box<Search>),
    /// The engine was told that nobody is left.
    Over,
}

impl Split {
    pub(crate) fn new(now: Mono, run: Run, model: Box<Model>) -> Self {
        // The engine has loaded its layers if there is a plan, so the free memory means nothing.
        let measure_at = model.plan.is_none().then_some(now);
        Self {
            run,
            phase: match measure_at {
                Some(_) => Phase::Measuring(model),
                None => Phase::Searching(Search::new(now, *model, Offer::default()).into()),
            },
            connection: None,
            measurement: None,
            measure_at,
        }
    }

    fn model(&self) -> Option<&Model> {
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
        self.connection.as_ref().is_some_and(|it| it.link == link)
    }

    pub(crate) fn measures(&self, token: Token) -> bool {
        self.measurement == Some(token)
    }

    /// Ends the connection, which frees the helper's memory.
    pub(crate) fn release(&mut self, step: &mut Step<'_>) {
        if let Some(connection) = self.connection.take() {
            step.close(connection.link);
        }
    }

    pub(crate) fn on_call(&mut self, call: Call, step: &mut Step<'_>) {
        self.feed(Input::Call(call), step);
    }

    pub(crate) fn on_lookup(&mut self, lookup: Lookup, why: Option<String>, step: &mut Step<'_>) {
        let peer = self.connection.as_ref().map(|it| it.peer);
        let is_helper = |it: &&Candidate| Some(it.node) == peer;
        let may_fetch = lookup
            .candidates
            .iter()
            .find(is_helper)
            .is_none_or(|it| it.may_fetch);
        self.feed(Input::Unresolved(why), step);
        self.feed(Input::Candidates(lookup.candidates), step);
        self.feed(Input::Allowed(lookup.allowed), step);
        let is_sending = |it: &Connection| Some(it.peer) == peer && it.is_sending_file();
        if !may_fetch && self.connection.as_ref().is_some_and(is_sending) {
            self.feed(Input::Lost(Loss::NotShared), step);
        }
    }

    pub(crate) fn on_link(&mut self, event: Event<FromHelper>, step: &mut Step<'_>) {
        match (event, &mut self.connection) {
            (_, None) => {}
            (Event::Frame(frame), Some(_)) => self.feed(Input::Frame(frame), step),
            (Event::Sent, Some(connection)) => connection.on_sent(step),
            (Event::Closed(why), Some(_)) => self.feed(Input::Lost(Loss::Closed(why)), step),
        }
    }

    pub(crate) fn on_read(&mut self, chunk: Result<Bytes, String>, step: &mut Step<'_>) {
        let read = self.connection.as_mut().map(|it| it.on_read(chunk, step));
        if let Some(Err(loss)) = read {
            self.feed(Input::Lost(loss), step);
        }
    }

    pub(crate) fn on_measured(&mut self, measured: Result<Offer, String>, step: &mut Step<'_>) {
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
            (Phase::Measuring(_), Err(why)) => why,
            (Phase::Searching(_), Ok(own)) => return self.feed(Input::Room(own.room), step),
            (Phase::Searching(_), Err(_)) | (Phase::Over, _) => return,
        };
        self.tell(Update::Waits(why), step);
    }

    /// The store has lost what it was asked.
    pub(crate) fn on_store_lost(&mut self, step: &mut Step<'_>) {
        if self.measurement.take().is_some() {
            self.measure_at = self.measure_at.map(|_| step.now + Micros::from_secs(1));
        }
        self.on_read(
            Err("the driver for its files has restarted".to_owned()),
            step,
        );
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        let Phase::Searching(search) = &self.phase else {
            return self.measure_at;
        };
        let read_by = self.connection.as_ref().and_then(Connection::read_by);
        [search.due(), read_by, self.measure_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Runs what is due.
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
        if is_due(self.connection.as_ref().and_then(Connection::read_by)) {
            self.on_read(Err("the disk does not answer".to_owned()), step);
        }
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
            match (effect, &mut self.connection) {
                (Effect::Open(peer), place) => *place = Some(Connection::open(peer, model, step)),
                (Effect::Send(frame), Some(it)) => it.send(frame, step),
                (Effect::Load(stage), Some(it)) => it.send(ToHelper::Load(stage), step),
                (Effect::SendFile(from), Some(it)) => it.send_file(from, step),
                (Effect::Send(_) | Effect::Load(_) | Effect::SendFile(_), None) => {}
                (Effect::Close(why), _) => {
                    self.release(step);
                    self.tell(Update::Lost(why), step);
                }
                (Effect::Planned(planned), _) => {
                    self.measure_at = None;
                    self.tell(Update::Planned(planned.into()), step);
                }
                (Effect::Helped { name, digest }, _) => {
                    self.tell(Update::Helped { name, digest }, step);
                }
                (Effect::Reply(reply), _) => self.tell(Update::Reply(reply), step),
                (Effect::Waits(why), _) => self.tell(Update::Waits(why), step),
                (Effect::Alone(why), _) => {
                    self.release(step);
                    self.phase = Phase::Over;
                    self.tell(Update::Alone(why), step);
                }
            }
        }
    }

    fn tell(&self, update: Update, step: &mut Step<'_>) {
        step.out.tell(to_engine(self.run, update));
    }
}

pub(crate) const fn to_engine(run: Run, update: Update) -> Message {
    Message::Engine(run.device, engine::Command::Split(run.token, update))
}
