//! Finds the sources of a download's files.

use super::transfer::Transfer;
use super::{Download, Job, Step};
use crate::members::{Group, Survey};
use kernel::Outbox;
use kernel::pieces::QUESTION_WAIT;
use messages::downloader::{Failure, Providers, Served, Wanted};
use messages::placer::{CopyId, STAGING_FOLDER};
use messages::ports::fetcher::{DownloadPlan, MEMBERS_FOLDER, Operation, Resolved};
use messages::wire::files::{FileQuestion, model_name};
use messages::{Message, Micros, Mono, observer};
use serde::{Deserialize, Serialize};

/// The observer replies within microseconds unless it crashes, but `pull` may wait five seconds for
/// a node that has just started.
const SEARCH_WAIT: Micros = Micros::from_secs(30);

/// A search for members that have the model.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Search {
    wanted: Wanted,
    /// The fallback if no member has the model: fetch from the hub, or fail.
    otherwise: Result<DownloadPlan, Failure>,
    /// Another file of the same name, which is downloaded instead if members serve it.
    alternative: Option<DownloadPlan>,
    /// Whether to query the observer again at the deadline.
    is_early: bool,
}

impl Download {
    pub(super) fn on_resolved(&mut self, now: Mono, resolved: Resolved, out: &mut Outbox) {
        let asked = self.entry.asked.clone();
        let is_from_hub =
            (self.entry.file.as_ref()).is_some_and(|it| !it.starts_with(MEMBERS_FOLDER));
        let mut alternative = None;
        let (name, of_hub, otherwise) = match resolved {
            // The network could delete it at any time.
            Resolved::OnDisk(model) if CopyId::folder_of(&model.path).is_some() => {
                let token = self.job;
                return Job { token, out }.work(Operation::Adopt(model));
            }
            Resolved::OnDisk(model) => return self.end(Ok(model), out),
            Resolved::Name => (asked.clone(), None, Err(Failure::Unknown(asked))),
            // Switching to a member's similarly named model would orphan the partial hub download.
            Resolved::Unlisted(_, why) if is_from_hub => {
                return self.fail_or_retry(now, Failure::Hub(why), out);
            }
            // A member may have the model even without internet access.
            Resolved::Unlisted(of_hub, why) => (asked, Some(of_hub), Err(Failure::Hub(why))),
            Resolved::Either(plans, note) => {
                let [first, second] = *plans;
                let name = first.files.first().map(|it| model_name(&it.path));
                self.notes.extend(note);
                alternative = Some(second);
                (name.unwrap_or(asked), None, Ok(first))
            }
            Resolved::Hub(plan, note) => {
                self.notes.extend(note);
                let mut weights = plan.files.iter().take(plan.weights);
                // Without the hub's digests, members' files cannot be verified.
                let first = plan
                    .files
                    .first()
                    .filter(|_| weights.all(|it| it.sha256.is_some()));
                let Some(first) = first else {
                    return self.begin(now, *plan, None, out);
                };
                (model_name(&first.path), None, Ok(*plan))
            }
        };
        let search = Search {
            wanted: Wanted { name, of_hub },
            otherwise,
            alternative,
            is_early: false,
        };
        self.search(now, search, out);
    }

    /// Asks exactly these members for their files.
    pub(super) fn survey_only(&mut self, now: Mono, served: Served, out: &mut Outbox) {
        let (name, of_hub) = (served.name.clone(), None);
        self.step = Step::Searching(Search {
            otherwise: Err(Failure::Unknown(name.clone())),
            wanted: Wanted { name, of_hub },
            alternative: None,
            is_early: false,
        });
        self.on_providers(now, Providers::Found(served), out);
    }

    fn search(&mut self, now: Mono, mut search: Search, out: &mut Outbox) {
        let question = observer::Input::Providers(self.job, Box::new(search.wanted.clone()));
        out.tell(Message::Observer(question));
        search.is_early = false;
        (self.step, self.until) = (Step::Searching(search), now + SEARCH_WAIT);
    }

    pub(super) fn on_search_due(&mut self, now: Mono, out: &mut Outbox) {
        if let Step::Searching(search) = &self.step
            && search.is_early
        {
            return self.search(now, search.clone(), out);
        }
        self.on_providers(now, Providers::Nobody, out);
    }

    pub(crate) fn on_providers(&mut self, now: Mono, providers: Providers, out: &mut Outbox) {
        let Step::Searching(search) = &mut self.step else {
            return;
        };
        match providers {
            Providers::NotYet(wait) => (search.is_early, self.until) = (true, now + wait),
            Providers::Nobody => match search.otherwise.clone() {
                Ok(plan) => self.begin(now, plan, None, out),
                Err(failure) => self.fail_or_retry(now, failure, out),
            },
            Providers::Found(served) => {
                if let Err(Failure::Hub(why)) = &search.otherwise {
                    self.notes
                        .push(format!("{why}. A member serves {}", served.name));
                }
                let token = self.job;
                for node in &served.nodes {
                    Job { token, out }.ask(*node, FileQuestion::Files(served.model));
                }
                self.step = Step::Surveying(search.clone(), Survey::new(served));
                self.until = now + QUESTION_WAIT;
            }
        }
    }

    pub(super) fn end_survey(&mut self, now: Mono, out: &mut Outbox) {
        let Step::Surveying(search, survey) = &self.step else {
            return;
        };
        let name = survey.served.name.clone();
        match (search.otherwise.clone(), survey.result()) {
            (Ok(plan), group) => {
                let group = group.ok();
                let is_served = |it: &DownloadPlan| {
                    group.clone().and_then(|group| group.for_plan(it)).is_some()
                };
                let plan = search.alternative.clone().filter(is_served).unwrap_or(plan);
                let group = group.and_then(|group| group.for_plan(&plan));
                self.begin(now, plan, group, out);
            }
            (Err(_), Ok(group)) => self.begin(now, group.plan(&name), Some(group), out),
            (Err(_), Err(why)) => self.fail_or_retry(now, Failure::NotShared { name, why }, out),
        }
    }

    fn begin(&mut self, now: Mono, mut plan: DownloadPlan, group: Option<Group>, out: &mut Outbox) {
        if let Some(order) = &self.order {
            plan.folder = format!("{STAGING_FOLDER}/{}", order.copy().folder());
            let bytes = (plan.files.iter()).fold(0, |sum, it| it.bytes.saturating_add(sum));
            if bytes > order.bytes_max {
                return self.end(Err(Failure::OverBudget), out);
            }
        }
        let job = &mut Job {
            token: self.job,
            out,
        };
        self.transfer = Some(Transfer::begin(now, plan, group, job));
        self.step = Step::Transferring;
    }
}
