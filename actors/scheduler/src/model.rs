//! The lifecycle of one model.

use messages::observer::ModelState;
use messages::ports::processes::{Cause, Exit, GpuFault, Loaded, ModelSpec, Policy};
use messages::unserved::Unserved;
use messages::{Micros, ModelId, Mono, Wall};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Model {
    pub(crate) spec: ModelSpec,
    pub(crate) state: State,
    /// False once removed from the plan. The model is dropped when its process exits.
    pub(crate) is_planned: bool,
    /// The context length to advertise while unloaded, or `None` if it is not advertised then.
    pub(crate) offered_context: Option<u32>,
    /// Set while a user-requested load is pending. The value orders such loads.
    pub(crate) wished: Option<u64>,
    /// A client asked to unload it as soon as it is idle.
    pub(crate) is_released: bool,
    /// The splitter's latest status for this model.
    pub(crate) split: Option<Split>,
    pub(crate) history: History,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    /// Not offered because it failed or was unloaded, with the reason.
    Unfit(ModelState, String),
    /// Loads on the next request.
    Resting,
    /// Loads as soon as memory is available.
    Queued,
    /// Requeued at this time.
    Retrying(Mono),
    /// Its process has been requested. A split model looks for helpers first.
    Starting(Child),
    /// Its process is running. Holds the progress in thousandths once loading has begun.
    Loading(Child, Option<u16>),
    Ready(Child, Box<Loaded>),
    /// Its process accepts no jobs but holds `bytes` until it exits. `next` has no process.
    Stopping {
        bytes: u64,
        next: Box<Self>,
    },
}

/// A process that accepts jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Child {
    /// The models that it left memory for.
    pub(crate) planned_with: Vec<ModelId>,
    /// Whether its files or GPUs differ from the current plan.
    pub(crate) is_outdated: bool,
    /// Deadline for stopping it even if jobs are running.
    pub(crate) cut_at: Option<Mono>,
    /// The unload time shown to users.
    pub(crate) unloads_at: Option<Wall>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Split {
    /// Describes the layer placement, or why there is no helper.
    pub(crate) text: String,
    /// The last reason for having no helper. Shown to members until a process runs again.
    pub(crate) waits: Option<Unserved>,
}

/// State carried over from earlier requests and processes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// Logical time of the last request, or 0 if there was none.
    pub(crate) used: u64,
    /// Whether it was ever loaded. If so, members wait briefly for it when its process is lost.
    pub(crate) was_loaded: bool,
    /// Its process has already died once during an on-demand load.
    is_suspect: bool,
    pub(crate) draft_failed: bool,
    pub(crate) projector_failed: bool,
    /// Why it runs on the processor, and not on the device's GPUs.
    pub(crate) gpu_fault: Option<GpuFault>,
    /// When a GPU last failed with it.
    gpu_failed_at: Option<Mono>,
}

impl Model {
    pub(crate) fn new(spec: ModelSpec) -> Self {
        let history = History {
            gpu_fault: spec.gpu_fault.clone(),
            ..History::default()
        };
        let mut model = Self {
            spec,
            state: State::Queued,
            is_planned: true,
            offered_context: None,
            wished: None,
            is_released: false,
            split: None,
            history,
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

    /// Memory used by its process, if any. Zero until the model has loaded.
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

    /// Whether jobs may request this model.
    pub(crate) fn is_offered(&self) -> bool {
        self.is_planned && !matches!(self.settled(), State::Unfit(..))
    }

    /// Idle timeout before unloading, or `None` to stay loaded indefinitely.
    pub(crate) fn idle_max(&self) -> Option<Micros> {
        self.is_released
            .then_some(Micros::ZERO)
            .or(self.spec.keep_loaded)
    }

    /// Applies this model's entry in a new plan. `clock` orders user loads and requests.
    pub(crate) fn follow(&mut self, spec: ModelSpec, clock: u64) {
        let changes = spec.changes;
        let was_planned = std::mem::replace(&mut self.is_planned, true);
        let is_new = changes.files || !was_planned;
        let is_unloaded = spec.policy == Policy::Unloaded;
        let is_changed = is_new || is_unloaded != (self.spec.policy == Policy::Unloaded);
        let is_wanted = changes.load && !is_unloaded;
        let is_missing = spec.file_error.is_some() && self.child().is_none();
        if is_unloaded {
            self.history.gpu_fault = None;
        }
        self.spec = spec;
        self.history.projector_failed &= !changes.projector;
        self.history.draft_failed &= !is_changed && !is_wanted;
        // A release applies only to the current process. It must not unload the next one.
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

    /// Resets to the policy's initial state. A process that the policy allows keeps running.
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

    /// Defers loading until the next request.
    pub(crate) fn rest(&mut self) {
        (self.offered_context, self.wished) = (Some(self.spec.context_alone), None);
        self.enter(State::Resting);
    }

    /// Stops its process. The model stays offered, and reloads immediately if `comes_back`.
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

    /// Moves the model to the processor if its GPU is to blame for an exit. Returns whether it did.
    pub(crate) fn leave_gpu(&mut self, now: Mono, exit: &Exit) -> bool {
        // What crashes the processor too is the fault of the model or of a request.
        if exit.cause == Cause::Crashed && self.history.gpu_fault.take().is_some() {
            return false;
        }
        let Some(fault) = exit.gpu_fault.as_ref().filter(|_| self.child().is_some()) else {
            return false;
        };
        let is_loaded = self.loaded().is_some();
        // The drafter is cheaper to give up than the GPU.
        if !is_loaded && exit.had_draft && !self.history.draft_failed {
            return false;
        }
        let last = self.history.gpu_failed_at.replace(now);
        let is_repeated = last.is_some_and(|at| now.since(at) < GPU_PROBATION);
        // A GPU that was reset works again for a new process.
        let leaves = fault.is_lasting || !is_loaded || is_repeated;
        if leaves {
            self.history.gpu_fault = Some(fault.clone());
            self.stop(true);
            self.state = self.settled().clone();
        }
        leaves
    }

    /// Handles the exit of its process, which frees its memory.
    pub(crate) fn on_exited(&mut self, now: Mono, exit: &Exit) {
        match exit.cause {
            _ if self.is_stopping() => {}
            Cause::Unservable if self.child().is_some_and(|it| it.is_outdated) => self.stop(true),
            Cause::Unservable => self.leave_out(ModelState::Failed, &exit.advice),
            Cause::HelpersLost => self.enter(State::Queued),
            Cause::NoPlan => self.enter(State::Retrying(now + REPLAN_DELAY)),
            // Reload on the next request, which may not crash the new process.
            _ if self.loaded().is_some() => self.stop(false),
            // A new process would fail the same way.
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

    /// Whether the process has started loading weights, so a crash may be the model's fault.
    pub(crate) const fn is_reading(&self) -> bool {
        matches!(self.state, State::Loading(_, Some(_)))
    }

    /// Handles a failed load. A model that loaded before is retried on its next request, when
    /// memory may be free. After a crash it gets only one retry.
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

    /// Enters a state without a process, via `Stopping` if one is running.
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

/// Retry delay after the splitter fails to find a plan.
const REPLAN_DELAY: Micros = Micros::from_secs(10);
/// A second passing fault within this time moves a model to the processor.
const GPU_PROBATION: Micros = Micros::from_secs(600);
const UNLOADED: &str = "it was unloaded on request";
/// Loading such a model would make the computer thrash.
const TOO_LARGE: &str =
    "it needs more memory than is free. To load it anyway, run `mesh-node models load`";
