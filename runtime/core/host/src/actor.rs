//! The single ractor actor type that hosts all machines and drivers.

use crate::driver::Driver;
use crate::panics::{bounded, guard};
use crate::recipient::Gauge;
use crate::recorder::Running;
use kernel::{
    Deadline, Depth, DynMachine, Effect, Exit, Incarnation, Mono, Now, Outbox, Signal, Source,
    StepInput,
};
use messages::{Address, Class, Coalesce, Message};
use platform::Locked;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use std::fmt;
use std::sync::Arc;

/// A host's only interface to the outside. The simulator substitutes its own.
pub trait Post: Send + Sync {
    /// Reads the monotonic and wall clocks.
    fn now(&self) -> Now;
    /// Applies a step's effects in order, draining the list.
    fn post(&self, from: Source, effects: &mut Vec<Effect>);
    /// Schedules an [`Envelope::Wake`] for the deadline.
    fn arm(&self, who: Address, incarnation: Incarnation, at: Deadline);
    /// Called after each step, once its effects are posted.
    fn stepped(&self, _who: Address, _deadline: Option<Deadline>) {}
}

/// The machine or driver that a host runs.
pub enum Body {
    /// A pure machine.
    Machine(Box<dyn DynMachine>),
    /// A driver, which owns an external resource.
    Driver(Box<dyn Driver>),
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Machine(_) => "Machine",
            Self::Driver(_) => "Driver",
        })
    }
}

/// An item in an actor's mailbox.
#[derive(Debug)]
pub enum Envelope {
    /// A message and its weight in the gauge.
    Message(Message, Depth),
    /// A placeholder for the newest message with this key, which the gauge holds.
    Coalesced(Coalesce),
    /// A signal.
    Signal(Signal),
    /// A deadline may have expired.
    Wake,
    /// A console requests a snapshot of the actor's state.
    Look,
    /// Starts or stops recording inputs.
    Record(Option<Running>),
    /// A driver's task reports a fatal error.
    Crash(String),
}

/// The hosting actor.
#[derive(Debug)]
pub struct Host;

/// The arguments for spawning a host.
#[derive(Debug)]
pub struct HostArgs {
    /// The machine or driver to run.
    pub body: Body,
    /// The actor's address.
    pub at: Address,
    /// The actor's incarnation.
    pub incarnation: Incarnation,
    /// Tracks the mailbox depth.
    pub gauge: Arc<Gauge>,
    /// The sink for effects.
    pub post: Arc<dyn Post>,
    /// Captures each input if the actor is being recorded.
    pub recording: Option<Running>,
}

impl fmt::Debug for dyn Post {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Post")
    }
}

/// A host's state.
#[derive(Debug)]
pub struct HostState {
    args: HostArgs,
    out: Outbox,
    armed: Option<Mono>,
}

/// Passes an exit reason to the supervisor through ractor's error type.
#[derive(Debug)]
pub(crate) struct Died(pub(crate) Exit);

impl fmt::Display for Died {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Died {}

impl Actor for Host {
    type Msg = Envelope;
    type State = HostState;
    type Arguments = HostArgs;

    async fn pre_start(
        &self,
        _me: ActorRef<Envelope>,
        args: HostArgs,
    ) -> Result<HostState, ActorProcessingErr> {
        Ok(HostState {
            args,
            out: Outbox::new(),
            armed: None,
        })
    }

    async fn handle(
        &self,
        _me: ActorRef<Envelope>,
        envelope: Envelope,
        state: &mut HostState,
    ) -> Result<(), ActorProcessingErr> {
        state
            .take(envelope)
            .map_err(|exit| Box::new(Died(exit)) as ActorProcessingErr)
    }

    /// A host has no children, and the default handler would stop it on any event.
    async fn handle_supervisor_evt(
        &self,
        _me: ActorRef<Envelope>,
        _event: SupervisionEvent,
        _state: &mut HostState,
    ) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn post_stop(
        &self,
        _me: ActorRef<Envelope>,
        state: &mut HostState,
    ) -> Result<(), ActorProcessingErr> {
        if let Body::Driver(driver) = &mut state.args.body {
            driver.stop().await;
        }
        Ok(())
    }
}

/// The gauge weight of anything other than data and frames.
const ONE: Depth = Depth::of(&Class::Control);

impl HostState {
    fn take(&mut self, envelope: Envelope) -> Result<(), Exit> {
        let input = match envelope {
            Envelope::Message(message, depth) => {
                self.args.gauge.leave(depth);
                StepInput::Message(message)
            }
            Envelope::Coalesced(key) => {
                self.args.gauge.leave(ONE);
                match self.args.gauge.take_newest(&key) {
                    Some(message) => StepInput::Message(message),
                    None => return Ok(()),
                }
            }
            Envelope::Signal(signal) => {
                self.args.gauge.leave(ONE);
                StepInput::Signal(signal)
            }
            Envelope::Wake => {
                self.armed = None;
                StepInput::Deadline
            }
            Envelope::Look => {
                self.show(self.args.post.now().mono);
                return Ok(());
            }
            Envelope::Record(recording) => {
                self.args.recording = recording;
                self.record(None);
                return Ok(());
            }
            Envelope::Crash(why) => return Err(Exit::Failed(bounded(why))),
        };
        let HostArgs {
            body, post, gauge, ..
        } = &mut self.args;
        let now = post.now();
        if let Body::Machine(machine) = body
            && input == StepInput::Deadline
            && machine
                .deadline()
                .is_none_or(|deadline| deadline.at > now.mono)
        {
            // The deadline was postponed or cleared.
            self.finish_step();
            return Ok(());
        }
        let is_timed = gauge.work().begin(now.mono);
        self.record(Some((now, &input)));
        match &mut self.args.body {
            Body::Machine(machine) => step(machine.as_mut(), now, input, &mut self.out)?,
            Body::Driver(driver) => {
                guard(|| driver.on_input(input))
                    .map_err(Exit::Panicked)?
                    .map_err(|failure| Exit::Failed(bounded(failure.0)))?;
            }
        }
        self.finish_step();
        self.time(is_timed, now.mono);
        self.show(now.mono);
        Ok(())
    }

    /// Appends an input to the recording, if any, preceded by a state snapshot when one is needed.
    fn record(&self, input: Option<(Now, &StepInput)>) {
        let (Body::Machine(machine), Some(recording)) = (&self.args.body, &self.args.recording)
        else {
            return;
        };
        let mut recording = recording.locked();
        if input.is_none() || recording.wants_state() {
            recording.go_on_from(machine.save());
        }
        if let Some((now, input)) = input {
            recording.push(now, input);
        }
    }

    /// Refreshes the state shown to consoles while one is watching.
    fn show(&self, now: Mono) {
        let work = self.args.gauge.work();
        if !work.is_watched(now) || !work.is_outdated(now) {
            return;
        }
        let view = guard(|| match &self.args.body {
            Body::Machine(machine) => Some(machine.view()),
            Body::Driver(driver) => driver.view(),
        });
        // A panic in `view` must not kill the actor.
        if let Ok(Some(view)) = view {
            work.show(now, &view);
        }
    }

    fn time(&self, is_timed: bool, begun: Mono) {
        if is_timed {
            let took = self.args.post.now().mono.since(begun);
            self.args.gauge.work().took(took);
        }
    }

    /// Posts a machine's effects and arms its deadline. Drivers post their own effects.
    fn finish_step(&mut self) {
        let HostArgs {
            body,
            post,
            at,
            incarnation,
            ..
        } = &self.args;
        if !self.out.effects().is_empty() {
            post.post(Source::Actor(*at, *incarnation), self.out.effects_mut());
        }
        let Body::Machine(machine) = body else { return };
        let deadline = machine.deadline();
        if let Some(deadline) = deadline
            && self.armed.is_none_or(|armed| deadline.at < armed)
        {
            self.armed = Some(deadline.at);
            post.arm(*at, *incarnation, deadline);
        }
        post.stepped(*at, deadline);
    }
}

/// Runs one step. Effects remain in `out` only on success.
fn step(
    machine: &mut dyn DynMachine,
    now: Now,
    input: StepInput,
    out: &mut Outbox,
) -> Result<(), Exit> {
    let result = guard(|| {
        let result = machine.step(now, input, out);
        if cfg!(debug_assertions) && result.is_ok() {
            machine.invariants();
        }
        result
    });
    let exit = match result {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(failure)) => Exit::Failed(bounded(failure.0)),
        Err(place) => Exit::Panicked(place),
    };
    out.effects_mut().clear();
    Err(exit)
}
