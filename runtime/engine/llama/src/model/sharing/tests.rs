//! Shares a prefill between real contexts, and compares it with one that runs alone.

mod reordering;

use super::*;
use crate::forge::{Home, Random};
use crate::job::tests::running;
use crate::serve::tests::{load, model};
use crate::stage::tests::made_up;
use messages::wire::cache::Follow;
use messages::wire::prefill::Assignment;
use messages::{NodeId, Token};
use models::gguf::CacheType;
use models::ipc::protocol::ModelSetup;

const PROMPT: usize = 200;
const BATCH: u32 = 32;
const OPEN: Bounds = Bounds {
    alone: u32::MAX - 1,
    limit: u32::MAX,
};

fn setup(home: &Home, kind: &str) -> ModelSetup {
    let path = home.0.join(format!("{kind}.gguf"));
    let mut keys = vec![("context_length", 2_048), ("block_count", 8)];
    if kind == "llama" {
        // A quantised cache needs heads of 32 values.
        let sizes = [
            "attention.key_length",
            "attention.value_length",
            "rope.dimension_count",
        ];
        keys.extend(sizes.map(|it| (it, 32)));
    }
    made_up::generate(kind, &keys, &path);
    made_up::add_vocabulary(&path);
    model(&path)
}

/// One node of a chain.
struct Stage(Model, Running);

impl Stage {
    /// A helper if it has a depth, and otherwise the provider.
    fn new(setup: &ModelSetup, depth: Option<u8>) -> Self {
        Self::of(load(setup, 64), depth)
    }

    fn of(model: Model, depth: Option<u8>) -> Self {
        let mut it = Self(model, job());
        let (target, token) = (NodeId([1; 32]), Token(1));
        it.1.assignment = depth.map(|depth| Assignment {
            target,
            token,
            batch: BATCH,
            depth,
        });
        it.1.follow = depth.map(|_| Follow::Standby);
        it.0.share(&mut it.1, BATCH).expect("the self-test passes");
        it.1.shared.as_mut().unwrap().bounds = OPEN;
        it
    }

    fn compute(&mut self) -> bool {
        self.0.compute(&mut [&mut self.1], 1, false)
    }

    /// Runs a batch, and returns its results and whether it has used the input.
    fn batch(&mut self, input: Option<Vec<u8>>) -> (Vec<u8>, bool) {
        let start = narrow(self.1.read);
        assert!(input.is_none_or(|it| self.0.feed(&mut self.1, start, it)));
        assert!(self.compute());
        let Some(Outcome::Computed(batch, results)) = self.1.outcome.take() else {
            panic!("the batch has failed")
        };
        (results, batch.saved > Micros::ZERO)
    }

    /// Prefills the rest, and returns the whole cache and the logits.
    fn finish(mut self) -> (Vec<u8>, Vec<f32>) {
        let mut start = 0;
        while self.1.read < PROMPT {
            start = self.1.read;
            assert!(self.compute());
        }
        let state = self.0.llama.save(self.1.slot.unwrap()).unwrap();
        let logits = self.0.llama.logits(PROMPT - 1 - start);
        assert!(!logits.is_empty());
        (state.as_bytes().unwrap().to_vec(), logits)
    }
}

fn job() -> Running {
    let (mut job, mut random) = (running(1, PROMPT, 0), Random(3));
    job.tokens.fill_with(|| 10 + random.below(50) as i32);
    job
}

/// Runs a chain. The provider gets only the batches for which `arrives` holds.
fn chain(setup: &ModelSetup, depths: &[u8], arrives: impl Fn(usize) -> bool) -> Stage {
    let mut helpers = Vec::from_iter(depths.iter().map(|it| Stage::new(setup, Some(*it))));
    let mut provider = Stage::new(setup, None);
    for number in 0..(PROMPT - BEGIN_OF_ANSWER).div_ceil(wide(BATCH)) {
        let results = (helpers.iter_mut()).fold(None, |input, it| Some(it.batch(input).0));
        let input = results.filter(|_| arrives(number));
        let is_fed = input.is_some();
        assert_eq!(provider.batch(input).1, is_fed);
    }
    assert!(helpers.iter_mut().all(|it| !it.compute()));
    provider
}

#[test]
fn shared_prefill_is_bit_identical() {
    let home = Home::new("shared-identical");
    for kind in [
        "llama",
        "granitemoe",
        "qwen35",
        "qwen35moe",
        "gemma3",
        "gpt-oss",
    ] {
        let mut setup = setup(&home, kind);
        // Recurrent layers then also write snapshots for drafts.
        setup.snapshots = if kind == "qwen35" { 2 } else { 0 };
        if kind == "llama" {
            setup.rooms.all[0].cache_type = CacheType::Q8_0;
        }
        let alone = chain(&setup, &[], |_| true).finish();
        for depths in [&[128][..], &[255], &[0, 128, 128, 192]] {
            assert!(
                chain(&setup, depths, |_| true).finish() == alone,
                "{kind}, {depths:?}"
            );
        }
        let gaps = chain(&setup, &[128], |it| it % 3 == 1).finish();
        assert!(gaps == alone, "{kind}, with late batches");
    }
}

#[test]
fn helper_may_write_its_cache_in_another_order() {
    let home = Home::new("shared-order");
    for kind in ["llama", "qwen35"] {
        let setup = setup(&home, kind);
        let alone = chain(&setup, &[], |_| true).finish();
        let helper = load(&setup, 64);
        reordering::write_values_first(&helper.llama);
        let (mut helper, mut provider) = (Stage::of(helper, Some(128)), Stage::new(&setup, None));
        assert!(reordering::take_swaps() > 0, "{kind}");
        for _ in 0..(PROMPT - BEGIN_OF_ANSWER).div_ceil(wide(BATCH)) {
            assert!(provider.batch(Some(helper.batch(None).0)).1);
        }
        assert!(provider.finish() == alone, "{kind}");
    }
}

#[test]
fn unfamiliar_helper_is_used_only_if_its_first_batch_agrees() {
    let home = Home::new("shared-verified");
    for kind in ["llama", "qwen35"] {
        let setup = setup(&home, kind);
        // The unfamiliar one is first in a chain, whose last helper is like the provider.
        let start = |is_right: bool| {
            let mut all = [Some(64), Some(128), None].map(|depth| Stage::new(&setup, depth));
            all[0].0.origins = Origins::new("another back end");
            all[0].1.tokens.rotate_left(usize::from(!is_right));
            all
        };
        let [mut first, mut second, mut provider] = start(true);
        for is_used in [false, true, true] {
            let results = second.batch(Some(first.batch(None).0)).0;
            assert_eq!(provider.batch(Some(results)).1, is_used, "{kind}");
        }

        let [mut first, mut second, mut provider] = start(false);
        let results = second.batch(Some(first.batch(None).0)).0;
        assert!(provider.0.feed(&mut provider.1, 0, results) && provider.compute());
        assert!(
            matches!(provider.1.outcome, Some(Outcome::Failed)),
            "{kind}"
        );
        let mut alone = Stage::new(&setup, None);
        alone.batch(None);
        alone.1.shared = None;
        assert!(provider.finish() == alone.finish(), "{kind}");
    }
}

#[test]
fn provider_waits_only_within_its_bounds() {
    let home = Home::new("shared-bounds");
    let mut provider = Stage::new(&setup(&home, "llama"), None);
    let mut runs = |alone, limit| {
        provider.1.shared.as_mut().unwrap().bounds = Bounds { alone, limit };
        while provider.compute() {}
        provider.1.read
    };
    assert_eq!(runs(0, u32::MAX), 0);
    assert_eq!(runs(BATCH, u32::MAX), 32);
    assert_eq!(runs(4 * BATCH, 2 * BATCH), 64);
    assert!(runs(u32::MAX, u32::MAX) >= PROMPT);
}

#[test]
fn helper_leaves_no_partial_cache() {
    let home = Home::new("shared-partial");
    let setup = setup(&home, "llama");
    let mut helper = Stage::new(&setup, Some(128));
    while helper.compute() {}
    let Stage(mut model, mut partial) = helper;
    let (mut beside, mut later) = (job(), job());
    beside.order += 1;
    model.compute(&mut [&mut partial, &mut beside], 2, false);
    assert_eq!(
        (beside.reused, partial.read),
        (None, PROMPT - BEGIN_OF_ANSWER)
    );
    beside.read = 0;
    model.release(&beside);
    model.release(&partial);
    model.compute(&mut [&mut later], 3, false);
    assert_eq!(later.reused, None);
}

#[test]
fn helper_keeps_the_conversation_that_it_continues() {
    let home = Home::new("shared-kept");
    for kind in ["llama", "qwen35"] {
        let Stage(mut model, mut partial) = Stage::new(&setup(&home, kind), Some(128));
        let mut first = running(1, 100, 0);
        first.tokens.copy_from_slice(&partial.tokens[..100]);
        while first.read < 100 {
            model.compute(&mut [&mut first], 1, false);
        }
        model.release(&first);
        while model.compute(&mut [&mut partial], 2, false) {}
        assert_eq!(partial.read, PROMPT - BEGIN_OF_ANSWER);
        model.release(&partial);
        let mut later = job();
        model.compute(&mut [&mut later], 3, false);
        assert!(later.reused >= Some(80), "{kind}: {:?}", later.reused);
    }
}

#[test]
fn batches_of_few_tokens_can_be_shared() {
    let home = Home::new("shared-tail");
    for kind in ["granitemoe", "qwen35", "qwen35moe"] {
        let setup = setup(&home, kind);
        for tail in 1..=3 {
            let mut stages = [Some(128), None].map(|depth| Stage::new(&setup, depth));
            (stages.iter_mut()).for_each(|it| it.1.shared.as_mut().unwrap().end = 32 + tail);
            let [helper, provider] = &mut stages;
            for _ in 0..2 {
                assert!(provider.batch(Some(helper.batch(None).0)).1, "{kind}");
            }
            assert_eq!(provider.1.read, 32 + tail);
        }
    }
}

#[test]
fn invalid_results_cost_no_earlier_batch() {
    let home = Home::new("shared-invalid");
    for kind in ["llama", "qwen35"] {
        let setup = setup(&home, kind);
        let (mut helper, mut provider) = (Stage::new(&setup, Some(128)), Stage::new(&setup, None));
        provider.batch(Some(helper.batch(None).0));
        let (whole, mut random) = (helper.batch(None).0, Random(5));
        for round in 0..200 {
            let (mut results, last) = (whole.clone(), whole.len() - 4);
            let at = Head::BYTES + random.below((last - Head::BYTES) / 4) * 4;
            match round % 5 {
                0 => results[at..at + 4].fill(0xff),
                1 => results.truncate(at),
                2 => results.push(0),
                3 => results[0] = [0, 3, 8, 200][round % 4],
                _ => results[last..].copy_from_slice(&1e30_f32.to_le_bytes()),
            }
            provider.0.share(&mut provider.1, BATCH).unwrap();
            assert!(
                !provider.0.feed(&mut provider.1, BATCH, results),
                "{kind}, {round}"
            );
        }
        assert!(provider.1.shared.is_none() && provider.1.read == wide(BATCH));
        while provider.compute() {}
        assert!(provider.1.tokens.len() > PROMPT, "{kind}");
    }
}

#[test]
fn exact_mode_and_short_prompts_are_not_shared() {
    let home = Home::new("shared-exact");
    let mut setup = setup(&home, "llama");
    let mut long = running(1, 600, 0);
    assert_eq!(load(&setup, 64).shareable(&long), Some(0));
    assert_eq!(load(&setup, 64).shareable(&job()), None);
    long.expects_copy = true;
    assert_eq!(load(&setup, 64).shareable(&long), None);
    (long.expects_copy, setup.run.exact) = (false, true);
    assert_eq!(load(&setup, 64).shareable(&long), None);
    assert_eq!(load(&setup, 64).share(&mut long, BATCH), None);
}

#[test]
fn nodes_agree_only_on_same_prompt_and_cache_type() {
    let home = Home::new("shared-key");
    let mut setup = setup(&home, "llama");
    let key =
        |setup: &ModelSetup, mut job: Running| load(setup, 64).share(&mut job, BATCH).unwrap().key;
    let (usual, mut other) = (key(&setup, job()), job());
    other.tokens[7] = 9;
    assert_eq!(key(&setup, job()), usual);
    assert_ne!(key(&setup, other), usual);
    setup.rooms.all[0].cache_type = CacheType::Q8_0;
    assert_ne!(key(&setup, job()), usual);
}
