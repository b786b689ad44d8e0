//! The engine's side of its conversation with the splitter.
//!
//! The engine keeps its model, the plan and the waiting passes. A splitter that has restarted is
//! sent them again, so the child never notices.

use super::{OUT_OF_TURN, Shared};
use host::Locked;
use kernel::{Effect, Exit};
use messages::splitter::{Input, Model, PASSES_MAX, Pass, Run, Update};
use messages::wire::stage::TOKENS_MAX;
use messages::{Address, Message, Token};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;

/// Updates that wait for the task that serves. Each is the end of a round trip or of a wait.
const UPDATES_MAX: usize = 1_024;
const NO_SPLITTER: &str =
    "waiting for a helper: the part of mesh-node that splits models is not running";

/// Counts over all engines and their incarnations.
static RUNS: AtomicU64 = AtomicU64::new(0);

/// The run that the splitter has, as far as this engine knows.
#[derive(Debug)]
pub(super) struct Current {
    run: Run,
    model: Model,
    passes: VecDeque<Pass>,
    /// The rows of the next pass.
    rows: Vec<u8>,
    updates: mpsc::Sender<Update>,
}

/// Dropping it ends the run, which frees the helper's memory.
pub(super) struct Partner<'a> {
    engine: &'a Shared,
    updates: mpsc::Receiver<Update>,
}

impl Partner<'_> {
    /// It may be cancelled at any time.
    pub(super) async fn next(&mut self) -> Update {
        let next = self.updates.recv().await;
        next.unwrap_or_else(|| Update::Alone(NO_SPLITTER.to_owned()))
    }
}

impl Drop for Partner<'_> {
    fn drop(&mut self) {
        let ended = self.engine.split.locked().take();
        if let Some(Current { run, .. }) = ended {
            self.engine.port.tell(Message::Splitter(Input::End(run)));
        }
    }
}

impl Shared {
    /// Has the splitter look for a helper.
    pub(super) fn begin_split(&self, model: Model) -> Partner<'_> {
        let (sender, updates) = mpsc::channel(UPDATES_MAX);
        let mut split = self.split.locked();
        self.tell_splitter(split.insert(Current {
            run: self.next_run(),
            model,
            passes: VecDeque::new(),
            rows: Vec::new(),
            updates: sender,
        }));
        Partner {
            engine: self,
            updates,
        }
    }

    fn next_run(&self) -> Run {
        Run {
            device: self.device,
            token: Token(RUNS.fetch_add(1, Ordering::Relaxed)),
        }
    }

    fn tell_splitter(&self, current: &Current) {
        let begin = Input::Begin(current.run, Box::new(current.model.clone()));
        let passes = (current.passes.iter()).map(|it| Input::Pass(current.run, it.clone()));
        let inputs = [begin].into_iter().chain(passes).map(Message::Splitter);
        let watch = Effect::Watch(Address::Splitter);
        self.port.post(
            [watch]
                .into_iter()
                .chain(inputs.map(Effect::Tell))
                .collect(),
        );
    }

    /// Hands a pass to the splitter. Only the child of a split model makes any.
    pub(super) fn on_pass(&self, mut pass: Pass) -> Result<(), &'static str> {
        let mut split = self.split.locked();
        let current = split.as_mut().filter(|it| it.passes.len() < PASSES_MAX);
        let current = current.ok_or(OUT_OF_TURN)?;
        pass.rows = std::mem::take(&mut current.rows).into();
        current.passes.push_back(pass.clone());
        (self.port).tell(Message::Splitter(Input::Pass(current.run, pass)));
        Ok(())
    }

    pub(super) fn on_rows(&self, rows: &[u8]) -> Result<(), &'static str> {
        let mut split = self.split.locked();
        let most = |it: &Current| TOKENS_MAX * 4 * it.model.costs.width as usize;
        let current = split
            .as_mut()
            .filter(|it| it.rows.len() + rows.len() <= most(it));
        current.ok_or(OUT_OF_TURN)?.rows.extend_from_slice(rows);
        Ok(())
    }

    pub(super) fn on_update(&self, token: Token, update: Update) {
        let mut split = self.split.locked();
        let Some(current) = split.as_mut().filter(|it| it.run.token == token) else {
            // The run of an earlier incarnation would keep its helper.
            let device = self.device;
            return (self.port).tell(Message::Splitter(Input::End(Run { device, token })));
        };
        match &update {
            Update::Network(network) => return self.restrict_to(*network),
            Update::Planned(planned) => current.model.plan = Some(planned.plan),
            Update::Helped { .. } => current.model.has_served = true,
            Update::Reply(_) => drop(current.passes.pop_front()),
            Update::Waits(_) | Update::Lost(_) | Update::Alone(_) => {}
        }
        if let Err(mpsc::error::TrySendError::Full(_)) = current.updates.try_send(update) {
            let why = "the engine is not accepting the splitter's updates";
            self.port.fail(why.to_owned());
        }
    }

    /// The splitter is down, or a message to it has come back.
    pub(super) fn on_splitter_lost(&self, why: Option<&Exit>) {
        let mut split = self.split.locked();
        let Some(current) = split.as_mut() else {
            return;
        };
        if why.is_some_and(Exit::is_crash) {
            // A late reply to the earlier run must not answer a repeated pass.
            current.run = self.next_run();
            self.tell_splitter(current);
        } else {
            // A full queue ends the incarnation with the next update.
            let _ = (current.updates).try_send(Update::Alone(NO_SPLITTER.to_owned()));
        }
    }
}

/// Whether the engine would wait for good if this message did not arrive.
pub(super) const fn is_vital(message: &Message) -> bool {
    matches!(
        message,
        Message::Splitter(Input::Begin(..) | Input::Pass(..))
    )
}
