//! Pipelines a split model. While the owner prefills one chunk, its helpers prefill the next ones;
//! while it decodes one group of answers, they decode the others.

use super::batching::Parts;
use super::job::Running;
use super::llama::BatchToken;
use super::partner::Partner;

/// The minimum answers per group. A stage decodes two almost as fast as one, and fewer answers gain
/// more from speculation.
const GROUP_LEAST: usize = 2;

/// How a prompt is split into chunks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pieces {
    /// Chunks of this many tokens.
    Even(usize),
    /// At multiples of this size, as on every computer in exact mode.
    Exact(usize),
}

/// Leaves the longest-waiting answers in `parts` and returns the other groups. Returns none unless
/// all parts are decoding and can fill two groups.
pub(super) fn take_groups(jobs: &[&mut Running], parts: &mut Parts, helpers: usize) -> Vec<Parts> {
    let groups = (helpers + 1).min(parts.len() / GROUP_LEAST);
    if groups < 2 || !parts.iter().all(|(at, _)| jobs[*at].is_decoding()) {
        return Vec::new();
    }
    parts.sort_by_key(|(at, _)| (jobs[*at].served, jobs[*at].order));
    let size = parts.len().div_ceil(groups);
    let later = parts.split_off(size);
    later.chunks(size).map(<[_]>::to_vec).collect()
}

/// Sends the next prompt chunks after these parts, one per helper.
pub(super) fn send_prompts(
    partner: &mut Partner,
    jobs: &[&mut Running],
    parts: &Parts,
    pieces: Pieces,
) {
    for (job, part) in parts.iter().map(|(at, part)| (&jobs[*at], *part)) {
        let Some(slot) = job.slot else { continue };
        let (size, end) = match pieces {
            Pieces::Even(size) => (size, job.read + job.prompt_part()),
            Pieces::Exact(size) => {
                let end = job.read + job.prompt_part();
                (size, end.min(job.prompt.saturating_sub(1)))
            }
        };
        let enough = end.min(job.read + part + partner.count * size);
        loop {
            let from = job.read + partner.ahead(slot);
            let to = match pieces {
                Pieces::Even(_) => from + size,
                Pieces::Exact(_) => (from + 1).next_multiple_of(size),
            };
            let places = (from..to.min(end)).map(|at| BatchToken {
                token: job.tokens[at],
                slot,
                position: job.pictures.position(at),
                wanted: false,
            });
            if from >= enough || !partner.send_ahead(&Vec::from_iter(places)) {
                break;
            }
        }
    }
}
