//! The rules for what a node lends, and who has used how much. Pure.
//!
//! A request is counted where it enters the node: a member's job by the transport, a client's
//! request by the gateway. Both ask the node's one [`Lending`], so a limit holds exactly, over all
//! devices and all computers of a person. The simulator's transport asks it the same way.

mod ledger;
mod rules;
#[cfg(test)]
mod tests;

pub use ledger::{Account, Day, Hours, Ledger, Row, Used};
pub use rules::{KEYS_MAX, Key, Limit, PERSONS_MAX, Rules};

use messages::wire::latest::{JobReply, Limited, Refused};
use messages::{DailyLimit, Job, ModelId, Name, NodeId, Refusal, Wall};
use std::collections::BTreeSet;

/// What a node lends now, and what was used today.
#[derive(Debug, Default)]
pub struct Lending {
    /// What the owner has set.
    pub rules: Rules,
    /// What was used.
    pub ledger: Ledger,
    /// Whether the owner uses the computer.
    pub is_in_use: bool,
    /// The models that other members serve too.
    pub elsewhere: BTreeSet<ModelId>,
}

/// One request that is counted. It is to be given to [`Lending::close`] in the end.
#[derive(Debug)]
pub struct Tab {
    account: Account,
    day: Day,
    /// Its model and the other computer, once a provider has taken it.
    served: Option<(ModelId, NodeId)>,
}

/// The same for the job of a member.
#[derive(Debug)]
pub struct JobTab {
    tab: Tab,
    of: (ModelId, NodeId),
    may_move: bool,
}

impl Lending {
    /// Whether the owner lends nothing now.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        self.rules.is_paused || self.rules.when_idle && self.is_in_use
    }

    /// Begins a request. It counts at once, so that requests which come together pass no limit.
    ///
    /// # Errors
    /// The limit that the account has reached.
    pub fn open(&mut self, now: Wall, account: &Account) -> Result<Tab, DailyLimit> {
        let limit = self.rules.limit_of(account);
        let day = self.ledger.turn_to(now);
        let counted = self.ledger.place_of(account.clone(), &self.rules);
        if let Some((kind, most)) = limit.reached_by(self.ledger.total(&counted)) {
            return Err(DailyLimit {
                who: account.name(),
                counted: kind,
                most,
                retry_after_secs: day.secs_left(now),
            });
        }
        self.ledger.reserve(&counted);
        Ok(Tab {
            account: counted,
            day,
            served: None,
        })
    }

    /// A provider has taken a request. `node` is the other computer: the one that asked for a
    /// member's job, the one that serves a client's request.
    pub fn accept(&mut self, tab: &mut Tab, model: ModelId, node: NodeId) {
        if tab.served.is_none() {
            tab.served = Some((model, node));
            self.ledger.add(&tab.account, (model, node), Used::REQUEST);
        }
    }

    /// Counts tokens of a request that was taken.
    pub fn spend(&mut self, now: Wall, tab: &Tab, prompt: u64, answer: u64) {
        self.ledger.turn_to(now);
        let used = Used {
            requests: 0,
            prompt_tokens: prompt,
            answer_tokens: answer,
        };
        if let Some(served) = tab.served {
            self.ledger.add(&tab.account, served, used);
        }
    }

    /// Ends a request. One that no provider took has cost nothing.
    pub fn close(&mut self, tab: &Tab) {
        if tab.served.is_none() {
            self.ledger.refund(tab.day, &tab.account);
        }
    }

    /// Begins the job of a member.
    ///
    /// # Errors
    /// The replies that refuse it.
    pub fn open_job(
        &mut self,
        now: Wall,
        (peer, person): (NodeId, &Name),
        job: &Job,
    ) -> Result<JobTab, Vec<JobReply>> {
        let attempt = job.id.attempt;
        let why = Refusal::Busy {
            retry_after_ms: RETRY_AFTER_MS,
        };
        let busy = JobReply::Refused(Refused { attempt, why });
        if self.is_held() {
            return Err(vec![busy]);
        }
        match self.open(now, &Account::Person(person.folded())) {
            Ok(tab) => Ok(JobTab {
                tab,
                of: (job.model, peer),
                may_move: true,
            }),
            Err(limit) => Err(vec![JobReply::Limited(Limited { attempt, limit }), busy]),
        }
    }

    /// Counts a reply to a member's job. Returns the refusal that ends the job here, if the owner
    /// needs the computer and another member can go on.
    pub fn follow(&mut self, now: Wall, job: &mut JobTab, reply: &JobReply) -> Option<JobReply> {
        let (model, peer) = job.of;
        if let JobReply::Accepted(accepted) = reply {
            job.may_move = accepted.compute.resumable;
            self.accept(&mut job.tab, model, peer);
            self.spend(now, &job.tab, accepted.prompt_tokens.into(), 0);
        } else if let JobReply::Tokens(batch) = reply {
            self.spend(now, &job.tab, 0, batch.tokens.len() as u64);
        }
        let moves = self.is_held() && job.may_move && self.elsewhere.contains(&model);
        let (attempt, why) = (reply.attempt(), Refusal::Draining);
        (moves && !reply.is_last()).then_some(JobReply::Refused(Refused { attempt, why }))
    }

    /// Ends the job of a member.
    pub fn close_job(&mut self, job: &JobTab) {
        self.close(&job.tab);
    }
}

/// Neither an owner's mind nor the day changes each second.
const RETRY_AFTER_MS: u32 = 30_000;
