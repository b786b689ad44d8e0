//! Lending rules acknowledged to the owner are enforced, and stored usage is never lost.
//!
//! No job is admitted or left queued during an acknowledged pause, or admitted beyond an
//! acknowledged limit or cap, even after a crash or a clock rollback. Rules acknowledged as stored
//! are on disk. A day's stored usage never decreases or exceeds the requests served.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use crate::mesh::settings::PERSON;
use kernel::{Mail, TraceEvent};
use lending::{Account, Day, Rules};
use messages::lender::{AnswerId, Input, Milestone, Status, Work};
use messages::ports::lending_store::{Command, Save};
use messages::ports::{control, stream};
use messages::{Address, Message, Name};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Lending(BTreeMap<NodeIndex, Model>);

#[derive(Default)]
struct Model {
    /// The last status reported to the owner, or `None` while a command is in flight.
    confirmed: Option<Status>,
    unanswered: u64,
    /// The lender's current day, and the requests that it has counted since it started.
    day: Day,
    begun: BTreeMap<Account, u64>,
    accounts: BTreeMap<Work, Account>,
    /// Admitted jobs that have not yet started or ended.
    queued: BTreeSet<Work>,
    /// Unfinished jobs admitted for anyone other than the owner.
    capped: BTreeSet<Work>,
    /// Background jobs, which yield their places to other jobs.
    background: BTreeSet<Work>,
    /// Answers whose next attempt is not a new request.
    suspended: Vec<AnswerId>,
    /// The store's in-flight write, and its committed state.
    writing: Option<Save>,
    stored_rules: Rules,
    stored_requests: BTreeMap<Day, u64>,
    /// The total requests reported across all incarnations.
    served: u64,
}

impl Checker for Lending {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        let mut report = |sentence: Option<&str>| {
            if let Some(sentence) = sentence {
                found.report(at.node, sentence);
            }
        };
        if let Seen::Step(Address::Lender, _, event) = seen {
            let model = self.0.entry(at.node).or_default();
            model.step(Day::of(at.now.wall), event);
            (seen.told()).for_each(|(_, message)| report(model.told(message, at.node == 0)));
        } else if let Seen::Takes(_, Mail::Message(Message::LendingStore(command))) = seen {
            let model = self.0.entry(at.node).or_default();
            if let Command::Save(save) = command {
                report(model.begin_write(save));
            }
        } else if let Seen::Does(Address::LendingStore, _) = seen {
            let model = self.0.entry(at.node).or_default();
            (seen.told()).for_each(|(_, message)| model.end_write(message));
        }
    }
}

impl Model {
    fn step(&mut self, today: Day, event: &TraceEvent) {
        let input = match event {
            TraceEvent::Message(message) => Some(&**message),
            TraceEvent::Signal(kernel::Signal::Started(_)) => {
                self.confirmed.take_if(|status| status.is_unsaved);
                (self.unanswered, self.day) = (0, today);
                self.begun.clear();
                self.accounts.clear();
                self.queued.clear();
                self.capped.clear();
                self.background.clear();
                self.suspended.clear();
                None
            }
            TraceEvent::Signal(kernel::Signal::Down { who, .. }) => {
                let is_gone =
                    |it: &Work| matches!(it, Work::Job(id) if Address::Stream(*id) == *who);
                for works in [&mut self.queued, &mut self.capped] {
                    works.retain(|it| !is_gone(it) && *who != Address::Transport);
                }
                None
            }
            TraceEvent::Signal(_) | TraceEvent::Deadline => None,
            TraceEvent::Effects(_)
            | TraceEvent::Start
            | TraceEvent::Exit(_)
            | TraceEvent::Park(_)
            | TraceEvent::Shed(_) => return,
        };
        // Setting the clock back by one day does not start a new day.
        if today > self.day || today.0 + 1 < self.day.0 {
            self.day = today;
            self.begun.clear();
        }
        let Some(Message::Lender(input)) = input else {
            return;
        };
        if let Input::Admin { .. } = input {
            (self.confirmed, self.unanswered) = (None, self.unanswered + 1);
        } else if let Input::Admit(admit) = input {
            self.accounts.insert(admit.work, admit.account.clone());
            self.background.remove(&admit.work);
            self.background
                .extend(admit.is_background.then_some(admit.work));
        } else if let Input::Close(work) = input {
            self.queued.remove(work);
            self.capped.remove(work);
        } else if let Input::Report(it) = input {
            self.queued.remove(&it.work);
            self.capped.retain(|work| *work != it.work || !it.is_last);
            if let Some(Milestone::Suspended(answer, _)) = it.milestone {
                self.suspended.push(answer);
            } else if let Some(Milestone::Begun(answer)) = it.milestone
                && let Some(at) = self.suspended.iter().position(|it| *it == answer)
            {
                self.suspended.remove(at);
                return;
            }
            *self.begun.entry(it.account.clone()).or_default() += it.used.requests;
            self.served += it.used.requests;
        }
    }

    fn told(&mut self, message: &Message, is_owner: bool) -> Option<&'static str> {
        if let Message::Stream(stream, stream::Command::Verdict(verdict)) = message {
            self.queued.remove(&Work::Job(*stream));
            self.queued
                .extend(verdict.is_ok().then_some(Work::Job(*stream)));
            let account = self.accounts.remove(&Work::Job(*stream))?;
            // A person's own requests are exempt from the cap. All members belong to one person.
            let is_member = [PERSON, "kept"]
                .map(|it| Account::Person(Name::new(it)))
                .contains(&account);
            let is_capped = verdict.is_ok() && is_owner == is_member;
            self.capped.extend(is_capped.then_some(Work::Job(*stream)));
            let rules = &self.confirmed.as_ref().filter(|_| verdict.is_ok())?.rules;
            if rules.is_paused {
                return Some("it admits a job during a pause");
            }
            let held = match self.background.contains(&Work::Job(*stream)) {
                true => self.capped.len(),
                false => self.capped.difference(&self.background).count(),
            };
            if is_capped && rules.at_once.is_some_and(|it| held > it as usize) {
                return Some("it admits more jobs at once than its owner takes");
            }
            let most = rules.limit_of(&account).requests_per_day?;
            let begun = self.begun.get(&account).copied().unwrap_or(0);
            return (begun >= most).then_some("it admits a job beyond the day's limit");
        }
        let Message::Control(control::Command::Answer { answer, .. }) = message else {
            return None;
        };
        self.unanswered = self.unanswered.saturating_sub(1);
        let control::Answer::Rules(status) = &**answer else {
            return None;
        };
        let status = status.as_ref().as_ref().ok()?;
        self.confirmed = (self.unanswered == 0).then(|| status.clone());
        if self.unanswered == 0 && status.rules.is_paused && !self.queued.is_empty() {
            return Some("it confirms a pause, and lets admitted jobs wait for their turn");
        }
        let is_false = !status.is_unsaved && status.rules != self.stored_rules;
        is_false.then_some("it confirms rules as stored that were not written")
    }

    fn begin_write(&mut self, save: &Save) -> Option<&'static str> {
        self.writing = Some(save.clone());
        let stored = |day| self.stored_requests.get(&day).copied().unwrap_or(0);
        let shrinks = requests_of(save).any(|(day, requests)| requests < stored(day));
        if requests_of(save).any(|(_, requests)| requests > self.served) {
            return Some("it counts more requests than it has served");
        }
        shrinks.then_some("it overwrites a day's usage with less")
    }

    fn end_write(&mut self, message: &Message) {
        if let Message::Lender(Input::Saved(saved)) = message
            && let Some(save) = self.writing.take()
        {
            if saved.usage.is_ok() {
                self.stored_requests.extend(requests_of(&save));
            }
            if let (Some(rules), Ok(())) = (save.rules, &saved.rules) {
                self.stored_rules = rules;
            }
        }
    }
}

fn requests_of(save: &Save) -> impl Iterator<Item = (Day, u64)> {
    let days = save.days.iter();
    days.map(|it| (it.day, it.rows.iter().map(|row| row.used.requests).sum()))
}
