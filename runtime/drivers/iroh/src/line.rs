//! The log lines of jobs between nodes.

use messages::request_proxy::FOLLOWERS_FROM;
use messages::wire::{Copied, JobReply, Reused};
use messages::{Job, JobId, ModelId, NodeId, TraceContext};

/// A job as the log identifies it, without its content.
///
/// Both nodes log one line for each job that its provider accepted, so a client's trace is found on
/// either: at the asking node with the attempt's span, at the provider with the span that it serves
/// under. A job that nobody accepted is not logged, so a peer that is refused as often as it likes
/// does not fill the disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobLine {
    id: JobId,
    model: ModelId,
    trace: TraceContext,
    /// The tokens that an earlier provider generated.
    resumed: usize,
}

impl JobLine {
    pub(crate) fn of(job: &Job) -> Self {
        Self {
            id: job.id,
            model: job.model,
            trace: job.trace,
            resumed: job.resume.len(),
        }
    }

    /// Logs a reply that this node sends to a peer. A log that follows requests also shows the
    /// first token and the end.
    pub(crate) fn replies(&self, reply: &JobReply) {
        let (request, attempt) = (self.id.request, self.id.attempt);
        // Requests of two nodes may have the same number. Only a line that is on makes its text.
        let origin = self.id.origin;
        match reply {
            JobReply::Copied(Copied { tokens, .. }) => {
                let origin = origin.short();
                tracing::debug!(target: REQUEST, %request, %origin, tokens, "copied");
            }
            _ if self.is_follower() => {}
            JobReply::Accepted(_) => self.is_served_here(),
            JobReply::Reused(Reused { tokens, .. }) => {
                let origin = origin.short();
                tracing::debug!(target: REQUEST, %request, attempt, %origin, tokens, "cached");
            }
            JobReply::Tokens(batch) if usize::try_from(batch.first) == Ok(self.resumed) => {
                tracing::debug!(
                    target: REQUEST,
                    %request,
                    attempt,
                    origin = %origin.short(),
                    "first token"
                );
            }
            JobReply::End(end) => {
                let (reason, tokens) = (&end.reason, end.tokens);
                tracing::debug!(
                    target: REQUEST,
                    %request,
                    attempt,
                    origin = %origin.short(),
                    ?reason,
                    tokens,
                    "finished"
                );
            }
            JobReply::Refused(refused) => {
                tracing::debug!(
                    target: REQUEST,
                    %request,
                    attempt,
                    origin = %origin.short(),
                    why = %refused.why,
                    "refused"
                );
            }
            JobReply::Tokens(_)
            | JobReply::Beacon(_)
            | JobReply::Usage(_)
            | JobReply::Progress(_)
            | JobReply::Preview(_)
            | JobReply::Waits(_)
            | JobReply::Keeps(_)
            | JobReply::Shares(_)
            | JobReply::Helpers(_) => {}
        }
    }

    /// A standby gets a job each second, so its jobs are not logged.
    const fn is_follower(&self) -> bool {
        self.id.attempt >= FOLLOWERS_FROM
    }

    /// Logs that a peer accepted the job.
    pub(crate) fn is_served_by(&self, provider: NodeId) {
        if self.is_follower() {
            return;
        }
        tracing::info!(
            target: JOB,
            request = %self.id.request,
            attempt = self.id.attempt,
            trace = %self.trace.trace_id(),
            span = %self.trace.parent_id(),
            provider = %provider.short(),
            model = %self.model.short(),
            "a peer serves"
        );
    }

    /// Logs that this node accepted the job for a peer.
    fn is_served_here(&self) {
        tracing::info!(
            target: JOB,
            request = %self.id.request,
            attempt = self.id.attempt,
            trace = %self.trace.trace_id(),
            parent = %self.trace.parent_id(),
            origin = %self.id.origin.short(),
            model = %self.model.short(),
            "serving a peer"
        );
    }
}

/// The log target of these lines, for filters.
const JOB: &str = "job";
/// The log target of a request's steps, which the messages between actors share.
const REQUEST: &str = "request";
