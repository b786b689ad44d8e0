//! Runs conversations in a real context and compares their logits with an uncached prefill.

use super::*;
use crate::forge::Home;
use crate::forge::Random;
use crate::heartbeat::Heartbeat;
use crate::job::tests::running;
use crate::llama::{BatchToken, Fault, Weights};
use crate::serve::tests::model;
use crate::stage::tests::made_up;
use std::sync::Arc;

/// Full attention, a hybrid, and a sliding window.
const KINDS: [&str; 3] = ["llama", "qwen35", "gemma3"];

struct Rig {
    llama: Llama,
    sequences: Sequences,
    /// Prefills each prompt from scratch.
    fresh: Llama,
    disk: Vec<(u64, Vec<u8>)>,
    fetched: usize,
    random: Random,
    _home: Home,
}

impl Rig {
    /// The in-memory cache holds three checkpoints plus `memory` bytes.
    fn new(kind: &str, slots: u32, memory: u64, disk_cache: u64, exact: bool) -> Self {
        Self::with_cells(kind, (slots, 1_024), memory, disk_cache, exact)
    }

    fn with_cells(
        kind: &str,
        (slots, cells): (u32, u32),
        memory: u64,
        disk_cache: u64,
        exact: bool,
    ) -> Self {
        let home = Home::new(&format!(
            "sequences-{kind}-{:?}",
            std::thread::current().id()
        ));
        let path = home.0.join("model.gguf");
        made_up::generate(
            kind,
            &[("context_length", cells), ("block_count", 8)],
            &path,
        );
        let all = Setup {
            chunk: 64,
            disk_cache,
            ..Setup::default()
        };
        let mut setup = model(&path);
        (setup.run.slots, setup.run.exact) = (slots, exact);
        (setup.rooms.all[0].context, setup.rooms.all[0].cells) = (cells, cells);
        let (_parent, pipe) = std::io::pipe().unwrap();
        let heartbeat = Arc::new(Heartbeat::new(pipe));
        let [llama, mut fresh] = [(); 2].map(|()| {
            Llama::new(Weights::read(&setup, &all, &heartbeat).unwrap(), &setup).unwrap()
        });
        fresh.decode(&places(&[0; 20], 0, 0)).unwrap();
        setup.state_cache = 3 * fresh.checkpoint(0).unwrap().bytes() as u64 + memory;
        Self {
            sequences: Sequences::new(&llama, &setup, &all, exact.then_some(64), None),
            llama,
            fresh,
            disk: Vec::new(),
            fetched: 0,
            random: Random(7),
            _home: home,
        }
    }

    /// Appends `more` random tokens to `begin`.
    fn text(&mut self, begin: &[i32], more: usize) -> Vec<i32> {
        let more = (0..more).map(|_| self.random.below(64) as i32);
        begin.iter().copied().chain(more).collect()
    }

    /// Simulates the parent's disk cache.
    fn serve_disk(&mut self) {
        for frame in std::mem::take(&mut self.sequences.swap.frames) {
            if let FromChild::Saved(saved) = frame {
                self.disk.push((saved.key(), Vec::new()));
            } else if let FromChild::State(part) = frame {
                self.disk.last_mut().unwrap().1.extend(part);
            } else if let FromChild::Fetch(key) = frame {
                assert!(self.fetched < 20, "states are fetched in a loop");
                self.fetched += 1;
                if let Some((_, state)) = self.disk.iter().find(|it| it.0 == key) {
                    self.sequences.on_part(state);
                }
                self.sequences.on_part(&[]);
            }
        }
    }

    /// Evaluates the first job's tokens, unless it must wait. Returns the last token's row.
    fn read(&mut self, jobs: &mut [&mut Running]) -> usize {
        let mut count = 1;
        while jobs[0].pending() > 0 {
            self.sequences.assign(&mut self.llama, jobs);
            self.serve_disk();
            let job = &mut *jobs[0];
            let Some(slot) = job.slot else { continue };
            count = job.prompt_part().min(64 - job.read % 64);
            match self
                .llama
                .decode(&places(&job.tokens[job.read..][..count], slot, job.read))
            {
                Err(Fault::Full) => assert!(self.sequences.evict_one(&mut self.llama)),
                result => {
                    result.unwrap();
                    job.read += count;
                    self.sequences.on_read(&mut self.llama, job);
                }
            }
        }
        count - 1
    }

    /// Evaluates a prompt, then an answer that no later prompt repeats.
    fn begin(&mut self, prompt: &[i32], beside: Option<&mut Running>) -> Running {
        let mut job = running(1, prompt.len(), 0);
        job.tokens = prompt.to_vec();
        let mut jobs = Vec::from_iter([&mut job].into_iter().chain(beside));
        let row = self.read(&mut jobs);
        if !jobs[0].waits {
            self.compare(prompt, row);
            jobs[0].tokens = self.text(prompt, 20);
            self.read(&mut jobs);
        }
        job
    }

    fn compare(&mut self, prompt: &[i32], row: usize) {
        self.fresh.keep(0, 0);
        for (at, part) in prompt.chunks(64).enumerate() {
            self.fresh.decode(&places(part, 0, at * 64)).unwrap();
        }
        let (fresh, own) = (
            self.fresh.logits((prompt.len() - 1) % 64),
            self.llama.logits(row),
        );
        let most = fresh.iter().fold(0.0, |most, it| it.abs().max(most));
        let tolerance = self.sequences.exact.map_or(most / 50.0, |_| 0.0);
        for (fresh, own) in fresh.iter().zip(own) {
            assert!(
                (fresh - own).abs() <= tolerance,
                "{fresh} and {own} of {most}"
            );
        }
    }

    /// Returns the number of cached tokens reused.
    fn ask(&mut self, prompt: &[i32]) -> usize {
        let job = self.begin(prompt, None);
        self.sequences.release(&mut self.llama, &job);
        wide(job.reused.unwrap_or(0))
    }

    fn ask_new(&mut self, begin: &[i32], more: usize) -> Vec<i32> {
        let prompt = self.text(begin, more);
        self.ask(&prompt);
        prompt
    }

    /// Sends the next turn, whose template changes the end of the last. Returns the number of
    /// tokens prefilled again.
    fn next_turn(&mut self, prompt: &mut Vec<i32>) -> usize {
        let before = prompt.len();
        *prompt = self.text(&prompt[..before - 3], 40);
        before - self.ask(prompt)
    }
}

fn places(tokens: &[i32], slot: usize, from: usize) -> Vec<BatchToken> {
    let place = |(position, &token)| BatchToken {
        token,
        slot,
        position,
        wanted: position + 1 == from + tokens.len(),
    };
    (from..).zip(tokens).map(place).collect()
}

#[test]
fn conversation_survives_side_requests_in_every_tier() {
    for kind in KINDS {
        for (slots, memory, disk) in [(3, 0, 0), (3, 1 << 24, 0), (1, 0, 1 << 24), (1, 1 << 24, 0)]
        {
            let mut rig = Rig::new(kind, slots, memory, disk, false);
            let mut prompt = rig.ask_new(&[], 600);
            // Side requests share nothing, the system prompt, or the whole conversation.
            for shared in [0, 0, 0, 100, usize::MAX, 0] {
                rig.ask_new(&prompt[..shared.min(prompt.len())], 50);
                let again = rig.next_turn(&mut prompt);
                assert!(
                    again <= BEGIN_OF_ANSWER,
                    "{kind} {slots} {memory} {shared}: {again}"
                );
            }
            assert_eq!(rig.fetched > 0, disk > 0, "{kind}");
        }
    }
}

#[test]
fn swaps_conversations_to_disk_when_both_do_not_fit() {
    for kind in KINDS {
        let mut rig = Rig::new(kind, 3, 0, 1 << 24, false);
        let mut both = [(); 2].map(|()| rig.ask_new(&[], 700));
        for at in [0, 1, 0] {
            assert!(rig.next_turn(&mut both[at]) <= BEGIN_OF_ANSWER, "{kind}");
        }
        assert_eq!(rig.fetched, 3, "{kind}");
        rig.disk.clear();
        assert!(
            rig.next_turn(&mut both[1]) > 700,
            "a lost state is read again"
        );
    }
}

#[test]
fn fetched_state_is_not_evicted_by_next_fetch() {
    let mut rig = Rig::new("llama", 2, 0, 1 << 24, false);
    let prompts = [(); 2].map(|()| rig.ask_new(&[], 400));
    rig.ask_new(&[], 900);
    let [mut late, mut early] = prompts.map(|prompt| {
        let mut job = running(1, 440, 0);
        job.tokens = rig.text(&prompt, 40);
        job
    });
    rig.sequences.assign(&mut rig.llama, &mut [&mut early]);
    for _ in 0..3 {
        rig.sequences
            .assign(&mut rig.llama, &mut [&mut late, &mut early]);
        rig.serve_disk();
    }
    assert!(early.read >= 400 && late.read >= 400);
    assert_eq!(rig.fetched, 2);
}

#[test]
fn long_cached_conversation_does_not_affect_logits() {
    for kind in KINDS {
        let mut rig = Rig::with_cells(kind, (3, 4_096), 0, 0, false);
        let mut before = rig.ask_new(&[], 100);
        rig.ask_new(&[], 2_500);
        // These cells follow the long conversation's, so the next turn has cells on both sides of
        // it.
        rig.ask_new(&[], 65);
        rig.ask_new(&[], 100);
        rig.next_turn(&mut before);
        assert!(rig.sequences.idle_cells() > 2_500, "{kind}");
    }
}

#[test]
fn turn_shares_prefix_with_running_side_request() {
    for kind in KINDS {
        let mut rig = Rig::new(kind, 2, 0, 0, false);
        let prompt = rig.ask_new(&[], 700);
        let [side, next] = [(); 2].map(|()| rig.text(&prompt, 50));
        let mut side = rig.begin(&side, None);
        assert!(
            rig.begin(&next, Some(&mut side)).reused >= Some(684),
            "{kind}"
        );
        side.tokens.push(1);
        let row = rig.read(&mut [&mut side]);
        rig.compare(&side.tokens, row);
    }
}

#[test]
fn turn_waits_for_cells_instead_of_prefilling_again() {
    for (kind, disk) in KINDS.into_iter().flat_map(|it| [(it, 0), (it, 1 << 24)]) {
        let mut rig = Rig::new(kind, 2, (1 << 24) - disk, disk, false);
        let (mut prompt, other) = (rig.ask_new(&[], 700), rig.text(&[], 700));
        let mut other = rig.begin(&other, None);
        assert!(rig.begin(&prompt, Some(&mut other)).waits, "{kind}");
        assert_eq!(
            rig.fetched, 0,
            "a state without cells would go back to the disk"
        );
        rig.sequences.release(&mut rig.llama, &other);
        assert!(rig.next_turn(&mut prompt) <= BEGIN_OF_ANSWER, "{kind}");
    }
}

#[test]
fn exact_results_are_independent_of_cache() {
    for kind in KINDS {
        let mut rig = Rig::new(kind, 2, 0, 0, true);
        let mut prompt = rig.ask_new(&[], 700);
        for shared in [0, 100, 0] {
            rig.ask_new(&prompt[..shared], 50);
            let is_cached = rig.next_turn(&mut prompt) < 64 + BEGIN_OF_ANSWER;
            assert_eq!(is_cached, kind != "gemma3", "{kind}");
        }
    }
}

#[test]
fn exact_mode_fetches_at_most_one_state_per_job() {
    let mut rig = Rig::new("llama", 1, 0, 1 << 24, true);
    let system = rig.text(&[], 200);
    for _ in 0..5 {
        rig.ask_new(&system, 500);
    }
    assert_eq!(rig.fetched, 3);
}
