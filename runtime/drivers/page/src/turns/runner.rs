//! One incarnation of the driver. Each order becomes a task, which reports to the actor.

use super::{Turn, Turns, blocking, calls, model, storage};
use driver_api::server::ApiError;
use driver_tools::Toolbox;
use platform::Locked;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::sleep;
use turns::{Ending, Message, Order, Report, TurnId, Work};

/// A report waits so often and so long for room in the actor's mailbox.
const TELL_TRIES: u32 = 20;
const TELL_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Runner {
    turns: Arc<Turns>,
    tasks: JoinSet<()>,
    /// The task of each turn's current step.
    steps: BTreeMap<TurnId, AbortHandle>,
    saving: Option<AbortHandle>,
}

impl Runner {
    pub(super) fn new(turns: Arc<Turns>) -> Self {
        Self {
            turns,
            tasks: JoinSet::new(),
            steps: BTreeMap::new(),
            saving: None,
        }
    }

    pub(super) fn carry_out(&mut self, order: Order) {
        while let Some(ended) = self.tasks.try_join_next() {
            // The supervisor restarts the driver, and the actor then ends all turns.
            if let Some(panic) = ended.err().and_then(|it| it.try_into_panic().ok()) {
                std::panic::resume_unwind(panic);
            }
        }
        self.steps.retain(|_, task| !task.is_finished());
        let turns = Arc::clone(&self.turns);
        match order {
            Order::Work(id, step, work) => self.begin(id, step, work),
            Order::Save if self.saving.as_ref().is_some_and(|it| !it.is_finished()) => {}
            Order::Save => self.saving = Some(self.tasks.spawn(save_all(turns))),
            Order::Recover => drop(self.tasks.spawn(recover(turns))),
            Order::Reset => {
                self.tasks.abort_all();
                let running = running(&turns);
                turns.is_ready.send_replace(true);
                self.tasks.spawn(async move {
                    for turn in running {
                        let _ = end((&turns, &turn), Ending::Interrupted).await;
                    }
                    recover(turns).await;
                });
            }
        }
    }

    fn begin(&mut self, id: TurnId, step: u32, work: Work) {
        self.steps.remove(&id).inspect(AbortHandle::abort);
        let (turns, turn) = (Arc::clone(&self.turns), self.turns.get(id));
        if let Some((turn, revoked)) = turn
            .as_ref()
            .and_then(|it| Some((it, it.revocation.take()?)))
        {
            let (turns, mut view) = (Arc::clone(&turns), turn.view.subscribe());
            self.tasks.spawn(async move {
                let is_over = async { drop(view.wait_for(|it| it.is_over).await) };
                tokio::select! {
                    () = is_over => {}
                    _ = revoked => tell(&turns, Message::Stop(id)).await,
                }
            });
        }
        let task = self.tasks.spawn(async move {
            let report = match &turn {
                Some(turn) => run((&turns, turn), step, work).await,
                None => Some(Report::Failed),
            };
            if let Some(report) = report {
                tell(&turns, Message::Report(id, step, report)).await;
            }
        });
        self.steps.insert(id, task);
    }
}

impl Drop for Runner {
    /// Ends the tools and the streams. The drafts stay for the next incarnation.
    fn drop(&mut self) {
        for turn in std::mem::take(&mut *self.turns.running.locked()).into_values() {
            turn.toolbox.locked().take();
        }
    }
}

fn running(turns: &Turns) -> Vec<Arc<Turn>> {
    turns.running.locked().values().cloned().collect()
}

async fn tell(turns: &Turns, message: Message) {
    for _ in 0..TELL_TRIES {
        if turns.tell(message).is_ok() {
            return;
        }
        sleep(TELL_PAUSE).await;
    }
}

async fn save_all(turns: Arc<Turns>) {
    for turn in running(&turns).iter().filter(|it| it.chat.is_some()) {
        // A failed write is tried again, and the user is told if the last one fails too.
        if blocking((&turns, turn), storage::save_unless_deleted).await == Ok(false) {
            tell(&turns, Message::Stop(turn.id)).await;
        }
    }
}

async fn recover(turns: Arc<Turns>) {
    let shared = Arc::clone(&turns);
    let is_done = spawn_blocking(move || storage::recover_all(&shared)).await;
    tell(&turns, Message::Recovered(is_done.unwrap_or(false))).await;
}

/// Nothing for a step that the user ends.
async fn run(of: (&Arc<Turns>, &Arc<Turn>), step: u32, work: Work) -> Option<Report> {
    let (turn, done) = (of.1, |()| Report::Done);
    if turn.view.borrow().approval.is_some() {
        turn.show(|view| view.approval = None);
    }
    let report = match work {
        Work::Open => open(of).await.map(done),
        Work::Ask => model::ask(of).await,
        Work::Check(call) => calls::check(of, call).await.map(Report::Checked),
        Work::Propose(call) => Err(calls::propose(of, call, step).err()?),
        Work::Record(call) => calls::record(of, call).await.map(done),
        Work::Run(call) => calls::run(of, call).await.map(done),
        Work::Skip(call, why) => {
            calls::skip(turn, call, why);
            Ok(Report::Done)
        }
        Work::End(ending) => return Some(end(of, ending).await),
    };
    Some(report.unwrap_or_else(|error| {
        turn.show(|view| view.error = Some(error.object()["error"].take()));
        Report::Failed
    }))
}

async fn open(of @ (turns, turn): (&Arc<Turns>, &Arc<Turn>)) -> Result<(), ApiError> {
    blocking(of, storage::open).await?;
    if let Some(choice) = &turn.request.tools {
        turn.set_status("Starting the tools…");
        let opened = Toolbox::open(&turns.tools, choice, &turns.home).await;
        let toolbox = opened.map_err(|why| ApiError::new(400, "tools_unavailable", &why))?;
        *turn.toolbox.locked() = Some(Arc::new(toolbox));
    }
    Ok(())
}

async fn end(of @ (turns, turn): (&Arc<Turns>, &Arc<Turn>), ending: Ending) -> Report {
    turn.toolbox.locked().take();
    turn.show(|view| {
        let notes = &mut view.answer.notes;
        notes.close_calls();
        if notes.ending.is_empty() {
            notes.ending = json!(ending).as_str().unwrap_or_default().to_owned();
        }
        view.error.take_if(|_| ending != Ending::Failed);
        if ending == Ending::Failed {
            let late = || json!({ "code": "timeout", "message": "This took too long. Try again." });
            let message = &view.error.get_or_insert_with(late)["message"];
            notes.error = message.as_str().unwrap_or_default().to_owned();
        }
        (view.approval, view.is_thinking, view.status) = (None, false, String::new());
    });
    let stored = blocking(of, storage::close).await;
    turns.running.locked().remove(&turn.id);
    turn.show(|view| {
        view.is_over = true;
        match &stored {
            Ok(id) => view.id = *id,
            Err(error) => view.error = Some(error.object()["error"].take()),
        }
    });
    if stored.is_ok() {
        Report::Done
    } else {
        Report::Failed
    }
}
