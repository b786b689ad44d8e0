//! The jobs of members, for programs that own a [`Lending`]. A node uses a [`crate::Meter`].

use crate::meter::{ASK_TO_MOVE_EVERY, refusal};
use crate::{Account, Demand, Lending, Tab};
use messages::wire::latest::{JobReply, Waits};
use messages::{Job, ModelId, Name, NodeId, Wall};

/// A member's job that is counted. Give it to [`Lending::close_job`] in the end.
#[derive(Debug)]
pub struct JobTab {
    tab: Tab,
    of: (ModelId, NodeId),
    /// The most tokens that its answer can have.
    answer: u64,
    may_move: bool,
    /// When its asker was last asked to move it.
    asked_to_move: Option<Wall>,
}

impl Lending {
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
        let context = self.contexts.get(&job.model).copied();
        let demand = Demand::of(&job.prompt, &job.options, job.max_tokens, context);
        let tab = self.admit(now, &Account::Person(person.folded()), demand);
        Ok(JobTab {
            tab: tab.map_err(|denial| refusal(job.id.attempt, denial))?,
            of: (job.model, peer),
            answer: demand.answer,
            may_move: false,
            asked_to_move: None,
        })
    }

    /// Counts a reply to a member's job. If the owner needs the computer, returns a further reply
    /// that asks the member to move the answer. It runs here until another provider takes it.
    pub fn follow(&mut self, now: Wall, job: &mut JobTab, reply: &JobReply) -> Option<JobReply> {
        let (model, peer) = job.of;
        if let JobReply::Accepted(accepted) = reply {
            job.may_move = accepted.compute.resumable;
            self.accept(&mut job.tab, model, peer);
            self.spend(now, &job.tab, accepted.prompt_tokens.into(), 0);
            self.reserve(&job.tab, job.answer);
        } else if let JobReply::Tokens(batch) = reply {
            self.spend(now, &job.tab, 0, batch.tokens.len() as u64);
        }
        let is_recent = |at: Wall| at <= now && now.since(at) < ASK_TO_MOVE_EVERY;
        let is_due = !job.asked_to_move.is_some_and(is_recent);
        if !(self.is_held() && job.may_move && is_due) || reply.is_last() {
            return None;
        }
        job.asked_to_move = Some(now);
        let attempt = reply.attempt();
        Some(JobReply::Waits(Waits { attempt }))
    }

    /// Ends the job of a member.
    pub fn close_job(&mut self, job: &JobTab) {
        self.close(&job.tab);
    }
}
