//! Starts and stops model processes, and handles their reports.

use crate::Scheduler;
use crate::model::{Model, Split, State};
use crate::models::{Eviction, Next};
use crate::watchdog::Watchdog;
use kernel::{Deadline, Outbox};
use messages::ports::engine::Event;
use messages::ports::processes::{Cause, Command, Exit, Report};
use messages::unserved::Unserved;
use messages::{Micros, ModelId, Mono, Now, Wall};

/// How long running jobs may delay a user-requested load. Longer jobs resume on another node.
const DRAIN_TIMEOUT: Micros = Micros::from_secs(60);
const UNLOADED: &str = "a model is being loaded or unloaded";
const OUT_OF_TURN: &str = "the engine's process sent an unexpected reply";

impl Scheduler {
    /// Starts the next process and stops any that are due to exit.
    pub(crate) fn review(&mut self, now: Now, out: &mut Outbox) {
        for model in &mut self.models.all {
            if matches!(model.state, State::Retrying(at) if at <= now.mono) {
                model.state = State::Queued;
            }
        }
        let (mut eviction, models) = (None, &self.models);
        self.jobs.expire(now.mono, |id| models.is_offered(id));
        match self.models.next(&self.jobs.wanted()) {
            Next::Nothing => {}
            Next::Load(start) => {
                self.jobs.open(now.mono, start.model);
                self.order(Command::Start(start), out);
            }
            Next::Evict(chosen) => eviction = Some(chosen),
        }
        kernel::sometimes!(
            eviction.is_some(),
            "scheduler: a model makes room for another"
        );
        let leaving = eviction.as_ref().map(|it| it.leaving.clone());
        self.jobs.release(now.mono, leaving.unwrap_or_default());
        for at in 0..self.models.all.len() {
            let id = self.models.all[at].id();
            self.stop_if_due(
                now,
                at,
                eviction.as_ref().filter(|it| it.leaving.contains(&id)),
            );
            if self.models.all[at].is_stopping() && self.jobs.is_open(id) {
                self.jobs.close(id, UNLOADED);
                self.order(Command::Stop(id), out);
            }
        }
    }

    fn stop_if_due(&mut self, now: Now, at: usize, eviction: Option<&Eviction>) {
        let model = &mut self.models.all[at];
        let (id, idle_max) = (model.id(), model.loaded().and_then(|_| model.idle_max()));
        let Some(child) = model.child_mut() else {
            return;
        };
        let is_urged = child.is_outdated || eviction.is_some_and(|it| it.is_wished);
        if is_urged && child.cut_at.is_none() {
            self.jobs.on_unloading(id);
        }
        child.cut_at = is_urged.then(|| child.cut_at.unwrap_or(now.mono + DRAIN_TIMEOUT));
        let idle = self
            .jobs
            .idle_since(id)
            .map_or(0, |since| now.mono.since(since).0);
        let left = idle_max.map(|max| max.0.saturating_sub(idle));
        let unloads_at = left.map(|left| Wall(now.wall.0.saturating_add(left)));
        // Every change triggers a report, so ignore changes under a second.
        if unloads_at
            .zip(child.unloads_at)
            .is_none_or(|(new, old)| new.0.abs_diff(old.0) >= 1_000_000)
        {
            child.unloads_at = unloads_at;
        }
        let is_unwanted = child.is_outdated || eviction.is_some() || left == Some(0);
        if is_unwanted && !self.jobs.has_jobs(id) || child.cut_at.is_some_and(|at| at <= now.mono) {
            let comes_back = child.is_outdated || eviction.is_some_and(|it| it.come_back);
            model.stop(comes_back);
        }
    }

    pub(crate) fn models_deadline(&self) -> Option<Deadline> {
        let due = |model: &Model| {
            if let State::Retrying(at) = model.state {
                return Some(at);
            }
            let idle_max = model.loaded().and_then(|_| model.idle_max());
            let idle = idle_max.and_then(|max| Some(self.jobs.idle_since(model.id())? + max));
            idle.into_iter().chain(model.child()?.cut_at).min()
        };
        Deadline::at(
            self.models.all.iter().filter_map(due).min(),
            "a model is unloaded or tried again",
        )
    }

    pub(crate) fn kill_frozen(&mut self, now: Mono, out: &mut Outbox) {
        let max = self.models.plan.silence_max;
        for model in self.jobs.frozen(now, max) {
            kernel::sometimes!(true, "scheduler: a model is frozen");
            self.kill(
                model,
                format!("the engine's process did not respond for {max}"),
                out,
            );
        }
    }

    fn kill(&mut self, model: ModelId, why: String, out: &mut Outbox) {
        self.jobs.watch(model, Watchdog::Off);
        self.order(Command::Kill(model, why), out);
    }

    pub(crate) fn on_report(&mut self, now: Mono, id: ModelId, report: Report, out: &mut Outbox) {
        if let Report::Job(Event::Cache(event)) = report {
            // Cache pieces come from another thread, so they do not prove that the engine loop is
            // alive.
            return self.jobs.on_cache_event(id, event);
        }
        let Some(model) = self.models.get_mut(id) else {
            return;
        };
        match (report, &mut model.state) {
            (Report::Exited(exit), _) => self.on_exited(now, id, &exit, out),
            (Report::Paused, _) => self.order(Command::Resume(id), out),
            (_, State::Stopping { .. }) | (Report::Alive, _) => {}
            (Report::Spawned, State::Starting(child)) => {
                model.state = State::Loading(child.clone(), None);
                model.split.iter_mut().for_each(|it| it.waits = None);
                self.jobs.watch(id, Watchdog::Expecting(now));
            }
            (Report::Loading(permille), State::Loading(_, read)) => {
                *read = Some(permille);
                self.jobs.moves(now);
            }
            (Report::Spawned | Report::Loading(_), _) => self.kill(id, OUT_OF_TURN.to_owned(), out),
            (Report::Loaded(loaded), _) => {
                model.on_loaded(loaded);
                self.jobs.on_loaded(now, id);
            }
            (Report::Job(event), _) => {
                if self.jobs.on_event(now, id, event).is_err() {
                    self.kill(id, OUT_OF_TURN.to_owned(), out);
                }
            }
            (Report::WantsTurn, _) => self.jobs.on_turn(id, true),
            (Report::TurnOver, _) => self.jobs.on_turn(id, false),
            (Report::Network(network), _) => {
                let is_new = self.offer.network.replace(network) != Some(network);
                self.tell_worker(is_new.then_some(Event::Network(network)), out);
            }
            (Report::Planned(text), _) => {
                let waits = model.split.take().and_then(|it| it.waits);
                model.split = Some(Split { text, waits });
            }
            (Report::NoHelper(why), _) => self.on_no_helper(now, id, why),
        }
        self.jobs.on_sign(now, id);
    }

    /// Marks the model as waiting for a helper. The worker sees a device failure and ends its jobs.
    fn on_no_helper(&mut self, now: Mono, id: ModelId, why: Unserved) {
        let Some(model) = self.models.get_mut(id) else {
            return;
        };
        let Some(child) = model.child().filter(|it| !it.is_outdated) else {
            return model.stop(true);
        };
        model.state = State::Starting(child.clone());
        model.split = Some(Split {
            text: why.to_string(),
            waits: Some(why),
        });
        self.jobs.watch(id, Watchdog::Off);
        self.jobs.end_all(now);
    }

    fn on_exited(&mut self, now: Mono, id: ModelId, exit: &Exit, out: &mut Outbox) {
        let is_alone = self.models.running().count() == 1;
        let Some(model) = self.models.get_mut(id) else {
            return;
        };
        if model.leave_gpu(now, exit) {
            return self.jobs.close(id, &exit.why);
        }
        let is_lost = match exit.cause {
            Cause::Killed | Cause::Crashed | Cause::Faulty => {
                model.child().is_some() && !model.is_reading()
            }
            Cause::Sandbox => model.loaded().is_some(),
            Cause::Stopped
            | Cause::Refused
            | Cause::Unservable
            | Cause::HelpersLost
            | Cause::NoPlan => false,
        };
        kernel::sometimes!(
            is_lost && !is_alone,
            "scheduler: one of several models is lost"
        );
        if is_lost && is_alone {
            kernel::sometimes!(true, "scheduler: its only model is lost");
            self.lose_driver(&exit.why, out);
            return self.order(Command::Restart(exit.why.clone()), out);
        }
        model.on_exited(now, exit);
        self.models.forget_unplanned();
        self.jobs.close(id, &exit.why);
    }
}
