//! The model's side of KV cache transfers.

#[cfg(test)]
mod tests;

use super::Model;
use crate::job::Running;
use crate::llama::narrow;
use bytes::Bytes;
use messages::ports::cache::{Export, Wanted};
use messages::wire::cache::Offer;

impl Model {
    pub(crate) fn wanted(&self, job: &Running) -> Option<Wanted> {
        self.sequences.wanted(&self.llama, job)
    }

    pub(crate) fn snapshot(
        &mut self,
        jobs: &[&mut Running],
        export: &Export,
    ) -> Option<(Offer, Vec<Bytes>)> {
        self.sequences.snapshot(&mut self.llama, jobs, export)
    }

    /// Imports a copied cache for the job at index `at`. Returns the number of tokens reused.
    pub(crate) fn import(&mut self, jobs: &mut [&mut Running], at: usize, bytes: Vec<u8>) -> u32 {
        let job = &mut *jobs[at];
        job.expects_copy = false;
        let is_reading = job.over.is_none() && !job.is_decoding();
        let received = is_reading.then(|| self.sequences.receive(job, bytes));
        let Some(conversation) = received.flatten() else {
            return 0;
        };
        if let Some(speculator) = self.speculator.as_mut().filter(|_| job.slot.is_some()) {
            speculator.release(job);
        }
        self.sequences.adopt(&mut self.llama, job, conversation);
        // Assign immediately: a conversation outside the context may be dropped for its size.
        self.sequences.assign(&mut self.llama, jobs);
        narrow(jobs[at].read)
    }
}
