//! Keeps all stages of a split model busy. While the owner reads one piece of a prompt, its helpers
//! read the next ones; and while it computes one group of answers, they compute the others.

use super::job::Running;
use super::llama::Place;
use super::partner::Partner;
use super::plan::Parts;

/// Answers of a group at least. A stage computes two almost as fast as one, and fewer answers gain
/// more from guesses.
const GROUP_LEAST: usize = 2;

/// How the pieces of a prompt are cut.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pieces {
    /// Of so many tokens.
    Even(usize),
    /// At the multiples of this, as on each computer whose results are exact.
    Exact(usize),
}

/// Leaves the answers in `parts` that have waited longest, and returns the other groups. There are
/// none unless all parts are answers, and enough for two groups.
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

/// Sends the pieces that follow these parts of prompts: one for each helper.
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
            let places = (from..to.min(end)).map(|at| Place {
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
