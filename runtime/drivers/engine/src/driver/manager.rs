//! Starts and ends the children of a device, as its configuration, its user and its jobs ask.

use super::failure::{Cause, explain};
use super::models::{Models, Next};
use super::session::{Failed, Launch};
use super::{Phase, Shared};
use crate::config::LlamaConfig;
use crate::confinement::STOPPED_BY_SANDBOX;
use host::Locked;
use messages::{Micros, ModelId, Mono, Wall};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long running answers hold up a model that the user loads. Longer ones continue on another
/// node.
const ANSWERS_WAIT: Micros = Micros::from_secs(60);
/// How often idle times, turns and held jobs are looked at: `keep_alive` 0 ends a child at once for
/// people.
const REVIEW_EVERY: Duration = Duration::from_millis(200);
const UNLOADED: &str = "a model is being loaded or unloaded";

type Children = JoinSet<(ModelId, Result<(), Failed>)>;

impl Shared {
    /// Serves until the only child is lost, and returns the reason. A model whose child ends while
    /// it loads is left out. If no model is left, a restart is useless: the driver keeps running
    /// and reports the reason to a worker that attaches.
    pub(super) async fn run(self: &Arc<Self>) -> String {
        let (mut children, mut due) = (Children::new(), BTreeMap::new());
        let mut has_changed = true;
        loop {
            let (config, wishes) = {
                let mut models = self.models.locked();
                has_changed |= self.follow(&mut models);
                has_changed |= self.review(&mut models, &mut due, &mut children);
                if has_changed || self.config().checked.is_some() {
                    self.announce(&models);
                    self.report(&models);
                }
                (self.config(), models.wishes().clone())
            };
            has_changed = false;
            tokio::select! {
                Some(ended) = children.join_next() => {
                    let Ok((id, result)) = ended else {
                        return "a task of the engine has panicked".to_owned();
                    };
                    if let Err(why) = self.on_ended(id, result) {
                        return why;
                    }
                    has_changed = true;
                }
                () = config.replaced.wait() => {}
                () = config.unloaded.changes(&wishes) => {}
                () = self.changes.notified() => {}
                () = tokio::time::sleep(REVIEW_EVERY) => {}
            }
        }
    }

    /// Takes over the newest configuration and wishes. Returns whether they are new.
    fn follow(&self, models: &mut Models) -> bool {
        let old = self.config();
        // The node changes the configuration before it wishes for a model in it.
        let wishes = old.wishes();
        let mut new = Arc::clone(&old);
        while let Some(next) = new.replaced.next() {
            new = next;
        }
        if Arc::ptr_eq(&old, &new) && wishes == *models.wishes() {
            return false;
        }
        models.follow(&old, &new, wishes);
        (new.disk_cache).retain(self.device, |id| new.model(id).is_some());
        *self.config.locked() = new;
        true
    }

    /// Ends the children that are to end, and starts the next one. `due` has the time at which each
    /// child's answers are cut. Returns whether any model's state has changed.
    fn review(
        self: &Arc<Self>,
        models: &mut Models,
        due: &mut BTreeMap<ModelId, Mono>,
        children: &mut Children,
    ) -> bool {
        let (config, now) = (self.config(), self.port.now().mono);
        let absent = |models: &Models| (models.resting.len(), models.unfit.len());
        let (before, asked) = (absent(models), self.jobs.locked().wanted());
        let (mut leaving, mut come_back, mut is_wished) = (Vec::new(), false, false);
        let mut has_changed = false;
        match models.plan(&config, &asked) {
            Next::Nothing => {}
            Next::Load(id, together) => {
                self.start(models, id, &together, children);
                has_changed = true;
            }
            Next::MakeRoom {
                leaving: all,
                come_back: back,
                is_wished: wished,
            } => {
                (leaving, come_back, is_wished) = (all, back, wished);
            }
        }
        let open = models.processes.iter().filter(|(_, it)| !it.is_closing);
        let open: Vec<(ModelId, bool)> = open.map(|(id, it)| (*id, it.is_outdated)).collect();
        let is_urged = |id: &ModelId, is_outdated| is_outdated || is_wished && leaving.contains(id);
        due.retain(|id, _| open.iter().any(|it| it.0 == *id && is_urged(id, it.1)));
        for (id, is_outdated) in open {
            let is_late =
                is_urged(&id, is_outdated) && *due.entry(id).or_insert(now + ANSWERS_WAIT) <= now;
            let is_unwanted = is_outdated || leaving.contains(&id);
            let time = config
                .keep_loaded
                .time_of(id)
                .filter(|_| models.placed.contains_key(&id));
            // A job that comes now either keeps its child, or waits for the next one.
            let (is_closed, idle) = self.with_jobs(|jobs, now| {
                let idle = jobs.idle_time(now, id);
                let is_over = idle.zip(time).is_some_and(|(idle, time)| idle >= time);
                let closes = is_late
                    || models.unfit.contains_key(&id)
                    || (is_unwanted || is_over) && !jobs.has_jobs(id);
                if closes {
                    jobs.close(id, UNLOADED);
                }
                (closes, idle)
            });
            if is_closed {
                config.keep_loaded.is_over(id);
                models.on_closing(&config, id, is_outdated || come_back && is_unwanted);
            }
            has_changed |= self.set_unloading(models, id, time.zip(idle)) || is_closed;
        }
        self.with_jobs(|jobs, now| jobs.review(now, leaving, |id| models.is_offered(&config, id)));
        has_changed || before != absent(models)
    }

    /// Notes when a model leaves the memory, to the second. Returns whether that is news.
    fn set_unloading(
        &self,
        models: &mut Models,
        id: ModelId,
        times: Option<(Micros, Micros)>,
    ) -> bool {
        let now = self.port.now().wall.0;
        let at = times.map(|(time, idle)| Wall(now.saturating_add(time.0.saturating_sub(idle.0))));
        let Some(process) = models.processes.get_mut(&id) else {
            return false;
        };
        let is_same = match (at, process.unloads_at) {
            (Some(new), Some(old)) => new.0.abs_diff(old.0) < Micros::from_secs(1).0,
            (new, old) => new == old,
        };
        if !is_same {
            process.unloads_at = at;
        }
        !is_same
    }

    fn start(
        self: &Arc<Self>,
        models: &mut Models,
        id: ModelId,
        together: &LlamaConfig,
        children: &mut Children,
    ) {
        let mut taken = models.taken();
        taken.retain(|bytes| *bytes > 0);
        let launch = Launch::new(together, id, &taken, !models.undrafted.contains(&id));
        let has_draft = launch.as_ref().is_ok_and(|it| it.model.draft.is_some());
        (models.processes)
            .entry(id)
            .and_modify(|it| it.has_draft = has_draft);
        let inbox = self.with_jobs(|jobs, now| jobs.open(now, id));
        let shared = Arc::clone(self);
        children.spawn(async move {
            let served = async {
                let launch = launch.map_err(Failed::Refused)?;
                match &shared.config().split {
                    Some(split) => shared.serve_split(split, launch, inbox).await,
                    None => shared.serve(launch, inbox).await,
                }
            };
            (id, served.await)
        });
    }

    /// A child has ended, and its memory is free. Fails if the driver is to end with it.
    fn on_ended(&self, id: ModelId, result: Result<(), Failed>) -> Result<(), String> {
        let (config, mut models) = (self.config(), self.models.locked());
        let explained = |cause, why: &str| match config.model(id) {
            Some(model) => explain(&config, model, cause, why),
            None => why.to_owned(),
        };
        let is_closing = models.processes.get(&id).is_some_and(|it| it.is_closing);
        let is_placed = models.placed.contains_key(&id);
        let has_begun = models.loading.is_some_and(|(model, _)| model == id);
        let (engine, model) = (self.port.address(), config.model(id).map(|it| &it.name));
        let result = result.or_else(|failed| if is_closing { Ok(()) } else { Err(failed) });
        match &result {
            Ok(()) => {}
            Err(Failed::Refused(why)) => {
                tracing::warn!(%engine, model, %why, "a model could not be loaded");
                models.on_not_placed(id, explained(Cause::Refused, why));
            }
            Err(Failed::Unservable(why)) => models.on_unservable(id, why.clone()),
            // Another child would fail in the same way.
            Err(Failed::Lost(why))
                if !is_placed && !has_begun && why.contains(STOPPED_BY_SANDBOX) =>
            {
                tracing::warn!(%engine, "{why}");
                models.on_unservable(id, explained(Cause::Lost, why));
            }
            Err(Failed::Lost(why)) if !has_begun && models.processes.len() == 1 => {
                return Err(why.clone());
            }
            Err(Failed::Lost(why)) if is_placed => {
                tracing::warn!(%engine, model, %why, "the process of a model was lost");
            }
            Err(Failed::Lost(why)) => {
                models.blame(id, &explained(Cause::Lost, why));
                tracing::warn!(%engine, model, %why, "a model could not be loaded");
            }
        }
        let why = match &result {
            Ok(()) => UNLOADED,
            Err(Failed::Refused(why) | Failed::Unservable(why) | Failed::Lost(why)) => why,
        };
        self.with_jobs(|jobs, _| jobs.close(id, why));
        // A model whose process was lost waits for a request, which may not end it again.
        models.on_closing(&config, id, false);
        models.processes.remove(&id);
        Ok(())
    }

    /// Tells the worker what is offered now, if that has changed.
    pub(super) fn announce(&self, models: &Models) {
        let (config, phase) = (self.config(), self.phase());
        let all_rest = models.all_rest(&config);
        if config.checked.is_some() {
            return;
        }
        // A closing process finishes its answers first.
        let is_over = !config.is_idle() && models.processes.values().all(|it| it.is_closing);
        if let Some(why) = models.why_none(&config).filter(|_| is_over) {
            self.refuse(&why);
        } else if config.split.is_some() && phase == Phase::Refused && !all_rest {
            // A model that has lost its helper is not coming until it has one.
        } else if phase == Phase::Ready || !models.placed.is_empty() || all_rest {
            self.answer(Phase::Ready, models.offer(&config));
        } else {
            self.announce_coming(models);
        }
    }

    pub(super) fn announce_coming(&self, models: &Models) {
        let coming = models.coming(&self.config());
        if !coming.is_empty() {
            self.loads(coming);
        } else if self.phase() == Phase::Refused {
            self.answer(Phase::Starting, Vec::new());
        }
    }
}
