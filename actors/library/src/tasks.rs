//! Splits requests into tasks. A task runs at most one store operation, and may push follow-up
//! tasks to the front of the queue.

use crate::{Library, OPERATION_WAIT, Running, changes};
use kernel::{Outbox, sometimes};
use messages::library::{Entry, Error, Inventory, ModelInfo, Reply, Request};
use messages::limits::MODELS_MAX;
use messages::model_name::matching;
use messages::placer::CopyId;
use messages::ports::DriverError;
use messages::ports::model_store::{HomeFile, Operation, Outcome, Purpose, Rejection};
use messages::scheduler::Order;
use messages::{Mono, Token};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) goal: Goal,
    /// The request to reply to.
    pub(crate) waiter: Option<Token>,
    /// The number of attempts interrupted by a store failure.
    pub(crate) attempts: u8,
    /// Whether a client caused the task. Such a task is dropped once its request ends.
    pub(crate) is_clients: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Goal {
    Load(String),
    Unload(String),
    /// Scans the home and offers the files with this name.
    Offer(String),
    /// Replies to an offer request once these new files have been read.
    AnswerOffer {
        model: String,
        new: Vec<String>,
    },
    OfferDownloads,
    /// A request that arrived before the inventory was loaded.
    LookUp(Request),
    /// Reads a file, unless already read, and records the result in the inventory.
    Read {
        reference: String,
        intent: Intent,
        file: Option<Result<ModelInfo, DriverError>>,
    },
    Prune(Vec<String>),
    /// Retries writing the `served` file.
    Save,
}

/// The reason for reading a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Intent {
    /// Serve the file, now and after restarts.
    Add,
    /// Load a known model.
    Load,
    Offer,
    /// Replace the file's provisional id.
    Check,
    /// Follow a file that has changed.
    Refresh,
}

impl Task {
    pub(crate) const fn new(goal: Goal, waiter: Option<Token>) -> Self {
        Self {
            goal,
            waiter,
            attempts: 0,
            is_clients: false,
        }
    }

    pub(crate) const fn read(reference: String, intent: Intent, waiter: Option<Token>) -> Self {
        let goal = Goal::Read {
            reference,
            intent,
            file: None,
        };
        Self::new(goal, waiter)
    }

    pub(crate) fn with_file(mut self, result: Result<ModelInfo, DriverError>) -> Self {
        if let Goal::Read { file, .. } = &mut self.goal {
            *file = Some(result);
        }
        self
    }

    pub(crate) const fn is_load(&self) -> bool {
        let Goal::Read { intent, .. } = self.goal else {
            return false;
        };
        matches!(intent, Intent::Add | Intent::Load)
    }
}

/// A task's first action.
enum Step {
    Run(Operation),
    Apply(Inventory, Purpose),
    Continue(Task),
    Answer(Reply),
    End,
}

impl Library {
    pub(crate) fn begin(&mut self, now: Mono, task: Task, out: &mut Outbox) {
        if task.is_clients && !self.waiters.is_waiting(task.waiter) {
            return;
        }
        let mut order = Order::Replan;
        let (operation, next) = match self.first_step(&task, out) {
            Ok(Step::Run(operation)) => (operation, None),
            Ok(Step::Apply(mut next, purpose)) => {
                next.version += 1;
                if let Purpose::Load(model) = purpose {
                    order = Order::Load(model);
                }
                let inventory = Box::new(next.clone());
                (Operation::Apply { inventory, purpose }, Some(next))
            }
            Ok(Step::Continue(next)) => return self.queue.push_front(next),
            Ok(Step::Answer(reply)) => return self.answer(task.waiter, Ok(reply), out),
            Ok(Step::End) => return,
            Err(error) => return self.fail(task, error, out),
        };
        self.running = Some(Running {
            task,
            token: self.send(operation, out),
            until: now + OPERATION_WAIT,
            order,
            next,
        });
    }

    fn first_step(&mut self, task: &Task, out: &mut Outbox) -> Result<Step, Error> {
        Ok(match &task.goal {
            Goal::Load(model) if model.trim().is_empty() => {
                return Err(Error::NotFound(String::new()));
            }
            Goal::Load(model) => match self.known_to_load(model)? {
                Some(file) => {
                    let reference = file.reference.clone();
                    Step::Continue(Task::read(reference, Intent::Load, task.waiter))
                }
                None => Step::Run(Operation::Scan),
            },
            Goal::Unload(model) => {
                let references = self.to_unload(model)?;
                self.cancel_loads(model, &references, out);
                let mut next = self.inventory.clone();
                changes::unload(&mut next, &references);
                Step::Apply(next, Purpose::Update)
            }
            Goal::Offer(_) | Goal::OfferDownloads => Step::Run(Operation::Scan),
            Goal::AnswerOffer { model, new } => Step::Answer(self.answer_offer(model, new)?),
            Goal::LookUp(request) => {
                if let Some(waiter) = task.waiter {
                    self.look_up(request.clone(), waiter, out);
                }
                Step::End
            }
            Goal::Read {
                reference,
                file: None,
                ..
            } => Step::Run(Operation::Inspect(reference.clone())),
            Goal::Read {
                reference,
                intent,
                file: Some(file),
            } => self.enter(reference, *intent, file, task.waiter)?,
            Goal::Prune(changed) => {
                let mut next = self.inventory.clone();
                changes::prune(&mut next, changed);
                self.apply_if_changed(next, Purpose::Update)
            }
            Goal::Save => Step::Apply(self.inventory.clone(), Purpose::Update),
        })
    }

    fn apply_if_changed(&self, next: Inventory, purpose: Purpose) -> Step {
        if next == self.inventory {
            Step::End
        } else {
            Step::Apply(next, purpose)
        }
    }

    /// Records the result of a read in the inventory.
    fn enter(
        &self,
        reference: &str,
        intent: Intent,
        file: &Result<ModelInfo, DriverError>,
        waiter: Option<Token>,
    ) -> Result<Step, Error> {
        let mut next = self.inventory.clone();
        let mut purpose = Purpose::Update;
        match (intent, file) {
            (Intent::Add | Intent::Load, Ok(file)) => {
                changes::load(&mut next, reference, file, intent == Intent::Add)?;
                // Apply even if the inventory is unchanged, so that the engine retries a failed
                // model.
                return Ok(Step::Apply(next, Purpose::Load(file.id)));
            }
            (Intent::Add | Intent::Load, Err(why)) if self.waiters.is_waiting(waiter) => {
                return Err(Error::Unreadable(why.to_string()));
            }
            (Intent::Add | Intent::Load, Err(why)) => {
                changes::fail(&mut next, reference, &why.to_string())
            }
            (Intent::Offer, Ok(file)) => {
                changes::offer(&mut next, file)?;
                purpose = Purpose::Offer(file.id);
            }
            (Intent::Refresh, Ok(file)) => {
                let entries = next.entries.iter_mut();
                let known = entries.filter(|it| it.file.reference == reference);
                known.for_each(|it| it.file = file.clone());
                // The engines need the new stamps even if the contents are the same.
                return Ok(Step::Apply(next, purpose));
            }
            (Intent::Offer | Intent::Refresh, Err(_)) => {}
            (Intent::Check, _) => changes::check(&mut next, reference, file),
        }
        Ok(self.apply_if_changed(next, purpose))
    }

    fn cancel_loads(&mut self, model: &str, references: &[String], out: &mut Outbox) {
        for reference in references {
            for load in self.digests.cancel_loads(reference) {
                sometimes!(true, "library: an unload cancels a load");
                let cancelled = Error::Cancelled(model.trim().to_owned());
                self.answer(load.waiter, Err(cancelled), out);
            }
        }
    }

    fn answer_offer(&self, model: &str, new: &[String]) -> Result<Reply, Error> {
        let offered = self.inventory.entries.iter().filter(|it| !it.is_unloaded);
        let mut coming = offered.map(|it| &it.file).chain(self.digests.files());
        match self.find(model) {
            Ok(_) | Err(Error::NotFound(_)) if coming.any(|it| new.contains(&it.reference)) => {
                Ok(Reply::Offered)
            }
            answer => answer,
        }
    }

    /// Replies with the error. If the asker has stopped waiting, a failed load is shown in the
    /// status.
    pub(crate) fn fail(&mut self, task: Task, error: Error, out: &mut Outbox) {
        if self.waiters.is_waiting(task.waiter) {
            return self.answer(task.waiter, Err(error), out);
        }
        let load = match &task.goal {
            Goal::Load(model) => Task::read(model.clone(), Intent::Add, None),
            // Do not retry if recording the failure itself failed.
            Goal::Read {
                file: None | Some(Ok(_)),
                ..
            } if task.is_load() => task,
            Goal::Read { .. }
            | Goal::Unload(_)
            | Goal::Offer(_)
            | Goal::AnswerOffer { .. }
            | Goal::OfferDownloads
            | Goal::LookUp(_)
            | Goal::Prune(_)
            | Goal::Save => return,
        };
        self.queue
            .push_front(load.with_file(Err(DriverError::new(error))));
    }

    /// Continues a task with the result of its operation.
    pub(crate) fn finish(&mut self, now: Mono, it: Running, outcome: Outcome, out: &mut Outbox) {
        let Running {
            task, next, order, ..
        } = it;
        // A scan may have found another speaker model.
        if let Outcome::Applied { .. } | Outcome::Scanned { .. } = outcome {
            self.order(order, out);
        }
        match outcome {
            Outcome::Scanned { files, changed } => self.on_scanned(task, &files, changed, out),
            Outcome::Read(Ok(file)) if !file.is_checked => self.digests.add(&file, task),
            Outcome::Read(file) => self.queue.push_front(task.with_file(file)),
            Outcome::Applied { is_saved } => {
                if let Some(next) = next {
                    self.adopt(now, next, is_saved);
                }
                let reply = if is_saved {
                    Reply::Done
                } else {
                    Reply::Unsaved
                };
                self.answer(task.waiter, Ok(reply), out);
            }
            Outcome::Rejected(Rejection::Unservable(why)) => {
                self.fail(task, Error::Unservable(why), out);
            }
            Outcome::Rejected(Rejection::NeedsRestart) => self.fail(task, Error::NeedsRestart, out),
            Outcome::Rejected(Rejection::Stale) | Outcome::Opened { .. } => {
                self.reopen(now, out);
                self.retry(task, out);
            }
        }
    }

    fn on_scanned(
        &mut self,
        task: Task,
        home: &[HomeFile],
        changed: Vec<String>,
        out: &mut Outbox,
    ) {
        let files = if let Goal::Load(model) = &task.goal {
            return match self.read_new(model, home, task.waiter) {
                Ok(read) => self.queue.push_front(read),
                Err(error) => self.fail(task, error, out),
            };
        } else if let Goal::Offer(model) = &task.goal {
            matching(model, &self.hub, home.iter())
        } else {
            home.iter().filter(|file| file.is_download).collect()
        };
        let mut pruned = self.inventory.clone();
        changes::prune(&mut pruned, &changed);
        let new = files.into_iter().map(|file| file.path.clone());
        let new = new.filter(|path| pruned.entry(path).is_none());
        let new: Vec<String> = new.take(MODELS_MAX).collect();
        // A network's copy that `pull` has moved stays served. Its new folder is named by its id.
        let gone = self.inventory.entries.iter();
        let gone = gone.filter(|it| it.is_placed() && changed.contains(&it.file.reference));
        let served = Vec::from_iter(gone.filter(|it| it.line.is_some() && !it.is_unloaded));
        let moved = |entry: &Entry| {
            let is_it = |it: &&String| {
                CopyId::folder_of(it).is_none() && it.contains(&entry.file.id.to_string())
            };
            let (path, name) = (new.iter().find(is_it)?, format!("{}=", entry.file.name));
            let name = Some(name).filter(|it| entry.file.reference.starts_with(it));
            Some(Task::read(
                name.unwrap_or_default() + path,
                Intent::Add,
                None,
            ))
        };
        let offer = |path: &String| Task::read(path.clone(), Intent::Offer, None);
        let mut tasks = vec![Task::new(Goal::Prune(changed), None)];
        tasks.extend(
            new.iter()
                .map(offer)
                .chain(served.into_iter().filter_map(moved)),
        );
        if let Goal::Offer(model) = task.goal {
            tasks.push(Task::new(Goal::AnswerOffer { model, new }, task.waiter));
        }
        self.do_next(tasks);
    }
}
