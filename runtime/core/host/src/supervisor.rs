//! Supervisors, one ractor actor per branch of the tree. They start children and report their
//! exits. The switchboard decides how to handle each exit.

use crate::actor::{Died, Envelope, Host, HostArgs};
use crate::panics::bounded;
use kernel::{Child, Exit, Incarnation};
use messages::{Address, Branch};
use platform::Locked;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

/// Builds actors for supervisors, and receives their lifecycle reports.
pub trait ActorFactory: Send + Sync {
    /// Builds the host arguments for a child.
    fn build(&self, child: &Child, incarnation: Incarnation) -> Result<HostArgs, kernel::Failure>;
    /// Called when an incarnation has started.
    fn started(&self, who: Address, incarnation: Incarnation, actor: ActorRef<Envelope>);
    /// Called when an incarnation has exited or failed to start.
    fn exited(&self, who: Address, incarnation: Incarnation, exit: Exit);
}

impl fmt::Debug for dyn ActorFactory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ActorFactory")
    }
}

/// A message to a supervisor.
#[derive(Clone, Debug)]
pub enum Supervise {
    /// Start a child in this branch, or forward it towards its own branch.
    Spawn(Arc<Child>, Incarnation),
}

/// The supervising actor.
#[derive(Debug)]
pub struct Supervisor {
    /// The branch that this supervisor manages.
    pub branch: Branch,
    /// Builds actors and receives their lifecycle reports.
    pub factory: Arc<dyn ActorFactory>,
}

type Members = Arc<Mutex<BTreeMap<ActorId, (Address, Incarnation)>>>;

/// A supervisor's state.
#[derive(Debug, Default)]
pub struct SupervisorState {
    members: Members,
    branches: BTreeMap<Branch, (ActorRef<Supervise>, Members)>,
}

impl Actor for Supervisor {
    type Msg = Supervise;
    type State = SupervisorState;
    type Arguments = Members;

    async fn pre_start(
        &self,
        _me: ActorRef<Supervise>,
        members: Members,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        Ok(SupervisorState {
            members,
            branches: BTreeMap::new(),
        })
    }

    async fn handle(
        &self,
        me: ActorRef<Supervise>,
        message: Supervise,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let Supervise::Spawn(child, incarnation) = message;
        match self.next_towards(child.at.profile().supervisor) {
            None => self.spawn(&me, &child, incarnation, state).await,
            Some(branch) => self.pass_down(&me, branch, child, incarnation, state).await,
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _me: ActorRef<Supervise>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(cell, error) => {
                // Any other error is a panic. Discard its message, which may contain user text.
                let exit = error.downcast::<Died>().map_or_else(
                    |_| Exit::Panicked("outside of a step".to_owned()),
                    |died| died.0,
                );
                self.ended(&cell, &exit, state);
            }
            SupervisionEvent::ActorTerminated(cell, _, reason) => {
                let exit = match reason.as_deref() {
                    Some("killed") => Exit::Killed,
                    Some(_) | None => Exit::Stopped,
                };
                self.ended(&cell, &exit, state);
            }
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => {}
        }
        Ok(())
    }
}

impl Supervisor {
    /// The child branch that leads to `target`, or `None` if the child should start here.
    fn next_towards(&self, target: Branch) -> Option<Branch> {
        let mut step = target;
        while step != self.branch {
            match step.parent() {
                Some(parent) if parent == self.branch => return Some(step),
                Some(parent) => step = parent,
                // The target is not below this branch, so start the child here rather than drop it.
                None => return None,
            }
        }
        None
    }

    async fn spawn(
        &self,
        me: &ActorRef<Supervise>,
        child: &Arc<Child>,
        incarnation: Incarnation,
        state: &SupervisorState,
    ) {
        let at = child.at;
        let spawned = match self.factory.build(child, incarnation) {
            Ok(args) => Host::spawn_linked(None, Host, args, me.get_cell())
                .await
                .map_err(|error| error.to_string()),
            Err(why) => Err(why.to_string()),
        };
        match spawned {
            Ok((actor, _task)) => {
                let id = actor.get_id();
                state.members.locked().insert(id, (at, incarnation));
                self.factory.started(at, incarnation, actor);
            }
            Err(why) => {
                let exit = Exit::StartFailed(bounded(why));
                self.factory.exited(at, incarnation, exit);
            }
        }
    }

    async fn pass_down(
        &self,
        me: &ActorRef<Supervise>,
        branch: Branch,
        child: Arc<Child>,
        incarnation: Incarnation,
        state: &mut SupervisorState,
    ) {
        let at = child.at;
        let message = Supervise::Spawn(child, incarnation);
        if let Some((supervisor, _)) = state.branches.get(&branch)
            && supervisor.cast(message.clone()).is_ok()
        {
            return;
        }
        let members = Members::default();
        let supervisor = Self {
            branch,
            factory: Arc::clone(&self.factory),
        };
        let spawned =
            Self::spawn_linked(None, supervisor, Arc::clone(&members), me.get_cell()).await;
        match spawned {
            Ok((supervisor, _task)) if supervisor.cast(message).is_ok() => {
                state.branches.insert(branch, (supervisor, members));
            }
            Ok(_) | Err(_) => {
                let why = format!("the supervisor {branch} could not start");
                self.factory.exited(at, incarnation, Exit::StartFailed(why));
            }
        }
    }

    fn ended(&self, cell: &ActorCell, exit: &Exit, state: &mut SupervisorState) {
        if let Some((at, incarnation)) = state.members.locked().remove(&cell.get_id()) {
            return self.factory.exited(at, incarnation, exit.clone());
        }
        // A branch died. ractor kills its children without events, so report their exits here.
        let branch = state
            .branches
            .iter()
            .find(|(_, (supervisor, _))| supervisor.get_id() == cell.get_id())
            .map(|(branch, _)| *branch);
        if let Some((_, members)) = branch.and_then(|branch| state.branches.remove(&branch)) {
            for (at, incarnation) in std::mem::take(&mut *members.locked()).into_values() {
                self.factory.exited(at, incarnation, Exit::Killed);
            }
        }
    }
}
