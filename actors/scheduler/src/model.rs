//! The life cycle of one model.

use messages::observer::ModelState;
use messages::ports::processes::{Cause, Exit, Loaded, ModelSpec, Policy};
use messages::{Micros, ModelId, Mono, Wall};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Model {
    pub(crate) spec: ModelSpec,
    pub(crate) state: State,
    /// False once it has left the plan. It is forgotten when its process has ended.
    pub(crate) is_planned: bool,
    /// The context with which it is offered while it is not in memory, if it is offered then.
    pub(crate) offered_context: Option<u32>,
    /// Its user waits for it. The number orders such models.
    pub(crate) wished: Option<u64>,
    /// A client wants it unloaded at the next idle moment.
    pub(crate) is_released: bool,
    /// What the splitter has last said of it.
    pub(crate) split: Option<Split>,
    pub(crate) history: History,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    /// It is not offered: it has failed or was unloaded, for this reason.
    Unfit(ModelState, String),
    /// Its next request loads it.
    Resting,
    /// It is loaded as soon as it has room.
    Queued,
    /// It is queued again at this time.
    Retrying(Mono),
    /// Its process was ordered. A split model looks for helpers first.
    Starting(Child),
    /// Its process runs, and has read so many thousandths once it has begun.
    Loading(Child, Option<u16>),
    Ready(Child, Box<Loaded>),
    /// Its process takes no jobs, but has this memory until it exits. The next state has no
    /// process.
    Stopping {
        bytes: u64,
        next: Box<Self>,
    },
}

/// A process that takes jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Child {
    /// The models that it has left room for.
    pub(crate) planned_with: Vec<ModelId>,
    /// Whether its files or its GPUs are not those of the plan any more.
    pub(crate) is_outdated: bool,
    /// When it is stopped even if answers are running.
    pub(crate) cut_at: Option<Mono>,
    /// When users are told that it unloads.
    pub(crate) unloads_at: Option<Wall>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Split {
    /// What goes where, or why there is no helper.
    pub(crate) text: String,
    /// The last such reason. Members see it until a process runs again.
    pub(crate) waits: Option<String>,
}

/// What earlier requests and processes have shown.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// Greater for a later request, and 0 before the first.
    pub(crate) used: u64,
    /// Members wait a moment for such a model when its process is lost.
    pub(crate) was_loaded: bool,
    /// Its process has died once while it was loaded for a request.
    is_suspect: bool,
    pub(crate) draft_failed: bool,
    pub(crate) projector_failed: bool,
}

impl Model {
    pub(crate) fn new(spec: ModelSpec) -> Self {
        let mut model = Self {
            spec,
            state: State::Queued,
            is_planned: true,
            offered_context: None,
            wished: None,
            is_released: false,
            split: None,
            history: History::default(),
        };
        model.reset();
        model
    }

    pub(crate) const fn id(&self) -> ModelId {
        self.spec.id
    }

    pub(crate) const fn child(&self) -> Option<&Child> {
        use State::{Loading, Ready, Starting};
        let (Starting(child) | Loading(child, _) | Ready(child, _)) = &self.state else {
            return None;
        };
        Some(child)
    }

    pub(crate) const fn child_mut(&mut self) -> Option<&mut Child> {
        use State::{Loading, Ready, Starting};
        let (Starting(child) | Loading(child, _) | Ready(child, _)) = &mut self.state else {
            return None;
        };
        Some(child)
    }

    pub(crate) fn loaded(&self) -> Option<&Loaded> {
        let State::Ready(_, loaded) = &self.state else {
            return None;
        };
        Some(loaded)
    }

    /// The memory of its process, if it has one. That is not known before it has loaded.
    pub(crate) fn taken(&self) -> Option<u64> {
        match &self.state {
            State::Unfit(..) | State::Resting | State::Queued | State::Retrying(_) => None,
            State::Starting(_) | State::Loading(..) => Some(0),
            State::Ready(_, loaded) => Some(loaded.bytes),
            State::Stopping { bytes, .. } => Some(*bytes),
        }
    }

    pub(crate) const fn is_stopping(&self) -> bool {
        matches!(self.state, State::Stopping { .. })
    }

    /// Its state, or the next one if it is stopping.
    pub(crate) fn settled(&self) -> &State {
        if let State::Stopping { next, .. } = &self.state {
            next
        } else {
            &self.state
        }
    }

    /// Whether a job may name it.
    pub(crate) fn is_offered(&self) -> bool {
        self.is_planned && !matches!(self.settled(), State::Unfit(..))
    }

    /// How long it stays in memory without a job; `None` if it stays for good.
    pub(crate) fn idle_max(&self) -> Option<Micros> {
        self.is_released
            .then_some(Micros::ZERO)
            .or(self.spec.keep_loaded)
    }

    /// Takes its entry of the next plan. `clock` orders wishes and requests.
    pub(crate) fn follow(&mut self, spec: ModelSpec, clock: u64) {
        let changes = spec.changes;
        let was_planned = std::mem::replace(&mut self.is_planned, true);
        let is_new = changes.files || !was_planned;
        let is_unloaded = spec.policy == Policy::Unloaded;
        let is_changed = is_new || is_unloaded != (self.spec.policy == Policy::Unloaded);
        let is_wanted = changes.load && !is_unloaded;
        let is_missing = spec.file_error.is_some() && self.child().is_none();
        self.spec = spec;
        self.history.projector_failed &= !changes.projector;
        self.history.draft_failed &= !is_changed && !is_wanted;
        // A release is for the present process. It must not end the next one as soon as that loads.
        let releases = |time| time == Micros::ZERO && self.child().is_some();
        self.is_released = (changes.keep_alive).map_or(self.is_released && !is_wanted, releases);
        if let Some(child) = self.child_mut() {
            child.is_outdated |= is_new;
        }
        if is_changed || is_wanted && (!self.is_offered() || is_missing) {
            self.reset();
            self.wished = (self.spec.policy == Policy::Eager && self.is_offered()).then_some(clock);
        }
        if is_wanted {
            self.history.used = clock;
            if *self.settled() == State::Resting {
                self.enter(State::Queued);
                self.wished = Some(clock);
            }
        }
    }

    /// Gives it the state with which its policy begins. A process that may stay keeps running.
    pub(crate) fn reset(&mut self) {
        (self.offered_context, self.wished, self.split) = (None, None, None);
        self.history.is_suspect = false;
        match self.spec.policy {
            Policy::Unloaded => self.leave_out(ModelState::Unloaded, UNLOADED),
            _ if let Some(why) = self.spec.file_error.clone() => {
                self.leave_out(ModelState::Failed, &why)
            }
            Policy::TooLarge => self.leave_out(ModelState::Unloaded, TOO_LARGE),
            Policy::Eager | Policy::OnDemand if self.child().is_some() => {}
            Policy::Eager => self.enter(State::Queued),
            Policy::OnDemand => self.rest(),
        }
    }

    /// It has no room now, and waits for a request.
    pub(crate) fn rest(&mut self) {
        (self.offered_context, self.wished) = (Some(self.spec.context_alone), None);
        self.enter(State::Resting);
    }

    /// Ends its process. It stays on offer, and is loaded again at once if it `comes_back`.
    pub(crate) fn stop(&mut self, comes_back: bool) {
        self.offered_context = self.loaded().map(|it| it.context).or(self.offered_context);
        self.is_released = false;
        self.enter(if comes_back {
            State::Queued
        } else {
            State::Resting
        });
    }

    pub(crate) fn on_loaded(&mut self, loaded: Box<Loaded>) {
        if let Some(child) = self.child().cloned() {
            (self.offered_context, self.wished) = (None, None);
            (self.history.was_loaded, self.history.is_suspect) = (true, false);
            self.history.projector_failed = !loaded.sees;
            self.state = State::Ready(child, loaded);
        }
    }

    /// Its process has ended, and its memory is free.
    pub(crate) fn on_exited(&mut self, now: Mono, exit: &Exit) {
        match exit.cause {
            _ if self.is_stopping() => {}
            Cause::HelpersLost => self.enter(State::Queued),
            Cause::NoPlan => self.enter(State::Retrying(now + PLAN_AGAIN)),
            // It waits for a request, which may not end the next process.
            _ if self.loaded().is_some() => self.stop(false),
            Cause::Unservable => self.leave_out(ModelState::Failed, &exit.advice),
            // Another process would fail in the same way.
            Cause::Sandbox if !self.is_reading() => {
                self.leave_out(ModelState::Failed, &exit.advice)
            }
            Cause::Stopped
            | Cause::Refused
            | Cause::Sandbox
            | Cause::Killed
            | Cause::Crashed
            | Cause::Faulty => self.on_not_loaded(exit),
        }
        self.state = self.settled().clone();
    }

    /// Whether its process has begun to read it, so that a crash may be the model's fault.
    pub(crate) const fn is_reading(&self) -> bool {
        matches!(self.state, State::Loading(_, Some(_)))
    }

    /// A model that has been in memory is tried again at its next request, when there may be room.
    /// If it kills its process, it gets one more try.
    fn on_not_loaded(&mut self, exit: &Exit) {
        let history = &mut self.history;
        let is_for_request = self.wished.is_none() && self.offered_context.is_some();
        let is_repeated = exit.cause != Cause::Refused && history.is_suspect;
        if exit.had_draft && !std::mem::replace(&mut history.draft_failed, true) {
            self.enter(State::Queued);
        } else if history.was_loaded && is_for_request && !is_repeated {
            history.is_suspect |= exit.cause != Cause::Refused;
            self.enter(State::Resting);
        } else {
            kernel::sometimes!(true, "scheduler: a model fails to load");
            self.leave_out(ModelState::Failed, &exit.advice);
        }
    }

    fn leave_out(&mut self, state: ModelState, why: &str) {
        (self.offered_context, self.wished, self.is_released) = (None, None, false);
        self.enter(State::Unfit(state, why.to_owned()));
    }

    /// Goes to a state without a process, by way of `Stopping` if it has one.
    fn enter(&mut self, next: State) {
        self.state = match self.taken() {
            Some(bytes) => State::Stopping {
                bytes,
                next: Box::new(next),
            },
            None => next,
        };
    }
}

/// When the splitter is asked again after it has given up without a plan.
const PLAN_AGAIN: Micros = Micros::from_secs(10);
const UNLOADED: &str = "it was unloaded on request";
/// The computer would do nothing but read its disk.
const TOO_LARGE: &str =
    "it needs more memory than is free. To load it anyway, run `mesh-node models load`";
