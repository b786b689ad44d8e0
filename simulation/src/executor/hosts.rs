//! Tier 2: machines in real hosts under real supervisors, one input at a time.
//!
//! The world owns the mailboxes and the clock. Each input is sent as one envelope to a real
//! `ractor` actor. A substitute [`Post`] captures its effects, and the supervisor reports exits to
//! the world.

use super::{Executor, Outcome};
use crate::event::Instance;
use actor::runtime::Registry;
use host::{ActorFactory, Body, Envelope, Gauge, HostArgs, Locked, Post, Supervise, Supervisor};
use kernel::{
    Child, Ctx, Deadline, Depth, Effect, Exit, Incarnation, Now, Source, StepInput, View,
};
use messages::{Address, Branch, Class};
use ractor::{Actor, ActorRef};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::runtime::{Builder, Runtime};

/// The mailbox weight of every envelope. The world has already enforced the byte limit.
const ONE: Depth = Depth::of(&Class::Control);

pub(crate) struct Hosts {
    runtime: Runtime,
    root: ActorRef<Supervise>,
    stage: Collector,
    incarnations: BTreeMap<Address, (Incarnation, ActorRef<Envelope>, Arc<Gauge>)>,
}

/// Collects reports from hosts and supervisors.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<CollectorState>>, Registry);

#[derive(Default)]
struct CollectorState {
    now: Now,
    unborn: BTreeMap<Incarnation, (Ctx, Arc<Gauge>)>,
    born: Option<(Incarnation, ActorRef<Envelope>)>,
    effects: Vec<Effect>,
    stepped: Option<Option<Deadline>>,
    exits: BTreeMap<Incarnation, Exit>,
}

impl Hosts {
    #[expect(
        clippy::expect_used,
        reason = "a laboratory without a runtime has no result to give"
    )]
    pub(crate) fn new(apps: Registry) -> Self {
        let runtime = Builder::new_current_thread()
            .build()
            .expect("a runtime of one thread");
        let stage = Collector(Arc::default(), apps);
        let supervisor = Supervisor {
            branch: Branch::Node,
            factory: Arc::new(stage.clone()),
        };
        let (root, _task) = runtime
            .block_on(Supervisor::spawn(None, supervisor, Arc::default()))
            .expect("a root supervisor");
        Self {
            runtime,
            root,
            stage,
            incarnations: BTreeMap::new(),
        }
    }

    /// Runs the actors until `found` returns a result.
    fn until<T>(&self, mut found: impl FnMut(&mut CollectorState) -> Option<T>) -> T {
        self.runtime.block_on(async {
            loop {
                if let Some(found) = found(&mut self.stage.0.locked()) {
                    return found;
                }
                tokio::task::yield_now().await;
            }
        })
    }
}

impl Executor for Hosts {
    fn spawn(&mut self, child: &Child, incarnation: Incarnation, ctx: Ctx) -> Result<(), Exit> {
        let gauge = Arc::new(Gauge::new(child.at.profile().mailbox));
        let args = (ctx, Arc::clone(&gauge));
        self.stage.0.locked().unborn.insert(incarnation, args);
        let spawn = Supervise::Spawn(Arc::new(child.clone()), incarnation);
        if self.root.cast(spawn).is_err() {
            return Err(Exit::StartFailed("the root is gone".to_owned()));
        }
        let actor = self.until(|scene| {
            if let Some(exit) = scene.exits.remove(&incarnation) {
                return Some(Err(exit));
            }
            let (born, actor) = scene.born.take()?;
            assert_eq!(born, incarnation, "another incarnation began");
            Some(Ok(actor))
        })?;
        self.incarnations
            .insert(child.at, (incarnation, actor, gauge));
        Ok(())
    }

    fn step(&mut self, (who, incarnation): Instance, now: Now, input: StepInput) -> Outcome {
        let Some((of, actor, gauge)) = self.incarnations.get(&who) else {
            return Ok(Default::default());
        };
        assert_eq!(*of, incarnation, "a step of an incarnation that is over");
        self.stage.0.locked().now = now;
        let envelope = match input {
            StepInput::Message(message) => {
                gauge.enter(ONE);
                Envelope::Message(message, ONE)
            }
            StepInput::Signal(signal) => {
                gauge.enter(ONE);
                Envelope::Signal(signal)
            }
            StepInput::Deadline => Envelope::Wake,
        };
        assert!(actor.cast(envelope).is_ok(), "the host of {who} is gone");
        let outcome = self.until(|scene| {
            if let Some(exit) = scene.exits.remove(&incarnation) {
                scene.effects.clear();
                return Some(Err(exit));
            }
            let deadline = scene.stepped.take()?;
            Some(Ok((std::mem::take(&mut scene.effects), deadline)))
        });
        if outcome.is_err() {
            self.incarnations.remove(&who);
        }
        outcome
    }

    fn view(&self, _who: Address) -> Option<View> {
        // A host does not expose its machine.
        None
    }

    fn halt(&mut self, (who, incarnation): Instance) {
        let found = self.incarnations.get(&who);
        if found.is_some_and(|(of, ..)| *of == incarnation)
            && let Some((_, actor, _)) = self.incarnations.remove(&who)
        {
            actor.kill();
            let _ = self.until(|scene| scene.exits.remove(&incarnation));
        }
    }
}

impl ActorFactory for Collector {
    fn build(&self, child: &Child, incarnation: Incarnation) -> Result<HostArgs, kernel::Failure> {
        let unborn = self.0.locked().unborn.remove(&incarnation);
        let (ctx, gauge) = unborn.ok_or("an incarnation without a context")?;
        let machine = super::build(&self.1, &child.seed, ctx).ok_or("no machine")?;
        Ok(HostArgs {
            body: Body::Machine(machine),
            at: child.at,
            incarnation,
            gauge,
            post: Arc::new(self.clone()),
            recording: None,
        })
    }

    fn started(&self, _who: Address, incarnation: Incarnation, actor: ActorRef<Envelope>) {
        self.0.locked().born = Some((incarnation, actor));
    }

    fn exited(&self, _who: Address, incarnation: Incarnation, exit: Exit) {
        self.0.locked().exits.insert(incarnation, exit);
    }
}

impl Post for Collector {
    fn now(&self) -> Now {
        self.0.locked().now
    }

    fn post(&self, _from: Source, effects: &mut Vec<Effect>) {
        self.0.locked().effects.append(effects);
    }

    fn arm(&self, _who: Address, _incarnation: Incarnation, _at: Deadline) {}

    fn stepped(&self, _who: Address, deadline: Option<Deadline>) {
        self.0.locked().stepped = Some(deadline);
    }
}
