//! Transfers conversations between two real contexts and checks that the logits match.

use super::*;
use crate::forge::{Home, Random};
use crate::job::tests::running;
use crate::serve::tests::{load, model};
use crate::stage::tests::made_up;
use messages::wire::cache::Follow;
use messages::{Digest, Token};
use models::gguf::CacheType;
use models::ipc::protocol::ModelSetup;

const PROMPT: usize = 400;

fn setup(home: &Home, kind: &str, exact: bool) -> ModelSetup {
    with_heads(home, kind, exact, 32)
}

fn with_heads(home: &Home, kind: &str, exact: bool, head: u32) -> ModelSetup {
    let path = home.0.join(format!("{kind}.gguf"));
    let mut keys = vec![("context_length", 2_048), ("block_count", 8)];
    if kind == "llama" || head > 32 {
        // A quantised cache uses blocks of 32 values, and rotates heads from 64 on.
        let sizes = [
            "attention.key_length",
            "attention.value_length",
            "rope.dimension_count",
        ];
        keys.extend(sizes.map(|it| (it, head)));
    }
    made_up::generate(kind, &keys, &path);
    made_up::add_vocabulary(&path);
    let mut setup = model(&path);
    setup.run.exact = exact;
    setup.rooms.all[0].speculates = false;
    setup
}

fn job_of(tokens: &[i32]) -> Running {
    let mut job = running(1, PROMPT, 0);
    job.tokens = tokens.to_vec();
    job
}

/// Evaluates all of a job's tokens and returns the final logits, discarding the sampled token.
fn read(model: &mut Model, job: &mut Running) -> Vec<f32> {
    let (length, mut row) = (job.tokens.len(), 0);
    while job.read < length {
        model.sequences.assign(&mut model.llama, &mut [job]);
        let before = job.read;
        assert!(model.compute(&mut [job], 1, false));
        row = job.read - before - 1;
    }
    job.tokens.truncate(length);
    (job.over, job.drawn) = (None, [].into());
    model.llama.logits(row)
}

/// A source model in mid-answer, with all tokens of the conversation.
fn source(setup: &ModelSetup) -> (Model, Running, Vec<i32>) {
    let mut random = Random(3);
    let text = Vec::from_iter((0..PROMPT + 60).map(|_| 10 + random.below(50) as i32));
    let (mut model, mut job) = (load(setup, 64), job_of(&text[..PROMPT + 20]));
    read(&mut model, &mut job);
    (model, job, text)
}

fn export(target: &Model, job: &Running) -> Export {
    Export {
        token: Token(1),
        tenant: job.tenant,
        request: job.request,
        need: target.wanted(job).unwrap().need,
    }
}

fn copy(source: &mut Model, jobs: &[&mut Running], export: &Export) -> Vec<u8> {
    let (offer, parts) = source.snapshot(jobs, export).unwrap();
    assert_eq!(offer.bytes as usize, parts.concat().len());
    parts.concat()
}

#[track_caller]
fn assert_close(own: &[f32], expected: &[f32], exact: bool, case: &str) {
    let most = expected.iter().fold(0.0, |most, it| it.abs().max(most));
    let tolerance = if exact { 0.0 } else { most / 50.0 };
    let is_close = own
        .iter()
        .zip(expected)
        .all(|(a, b)| (a - b).abs() <= tolerance);
    assert!(is_close && own.len() == expected.len(), "{case}");
}

#[test]
fn next_job_reuses_cache_imported_by_follower() {
    let home = Home::new("moves-answer");
    let kinds = [("llama", false), ("qwen35", false), ("gemma3", false)];
    for (kind, exact) in kinds.into_iter().chain([("llama", true), ("qwen35", true)]) {
        let (setup, case) = (setup(&home, kind, exact), format!("{kind}, exact: {exact}"));
        let ((mut source, mut answer, text), mut target) = (source(&setup), load(&setup, 64));
        // The source is ahead of the follower's job.
        let mut follower = job_of(&text[..PROMPT + 5]);
        (follower.follow, follower.is_held_for_copy) = (Some(Follow::Move), true);
        let bytes = copy(&mut source, &[&mut answer], &export(&target, &follower));
        assert!(
            bytes.len() as u64 <= target.wanted(&follower).unwrap().bytes_max,
            "{case}"
        );
        let copied = target.import(&mut [&mut follower], 0, bytes);
        assert_eq!(
            (copied as usize, follower.pending()),
            (PROMPT + 20, 0),
            "{case}"
        );
        target.release(&follower);

        let mut next = job_of(&text[..PROMPT + 25]);
        let logits = read(&mut target, &mut next);
        assert_eq!(next.reused, Some(narrow(PROMPT + 20)), "{case}");
        let mut unbroken = job_of(&text[..PROMPT + 25]);
        assert_close(
            &logits,
            &read(&mut load(&setup, 64), &mut unbroken),
            exact,
            &case,
        );
    }
}

#[test]
fn next_turn_imports_conversation_with_checkpoints() {
    let home = Home::new("moves-turn");
    for kind in ["llama", "qwen35", "gemma3"] {
        let setup = setup(&home, kind, false);
        let ((mut source, answer, mut text), mut target) = (source(&setup), load(&setup, 64));
        source.release(&answer);
        // The template dropped the answer's reasoning.
        text[PROMPT..].fill(9);
        let mut turn = job_of(&text);
        turn.prompt = text.len();
        let bytes = copy(&mut source, &[], &export(&target, &turn));
        // Prefill has started in the meantime.
        turn.expects_copy = true;
        assert!(turn.needs_short_steps());
        target.compute(&mut [&mut turn], 1, true);
        let copied = target.import(&mut [&mut turn], 0, bytes) as usize;
        assert!(!turn.expects_copy);
        assert!((PROMPT - 16..=PROMPT).contains(&copied), "{kind}: {copied}");
        let expected = read(&mut load(&setup, 64), &mut job_of(&text));
        assert_close(&read(&mut target, &mut turn), &expected, false, kind);
    }
}

#[test]
fn source_converts_to_target_cache_type() {
    use CacheType::{F16, Q4_0, Q8_0};
    let home = Home::new("moves-types");
    for (kind, head) in [
        ("llama", 32),
        ("llama", 128),
        ("qwen35", 64),
        ("gemma3", 64),
    ] {
        let setup = with_heads(&home, kind, false, head);
        for types in [[F16, Q8_0], [Q8_0, F16], [Q4_0, Q8_0]] {
            let [from, to] = types.map(|it| {
                let mut setup = setup.clone();
                setup.rooms.all[0].cache_type = it;
                setup
            });
            let case = format!("{kind}, heads of {head}, {types:?}");
            let ((mut source, answer, mut text), mut target) = (source(&from), load(&to, 64));
            assert_eq!(target.placed().room.cache_type, types[1], "{case}");
            source.release(&answer);
            text.truncate(PROMPT + 2);
            text[PROMPT..].fill(9);
            let mut turn = job_of(&text);
            turn.prompt = text.len();
            let bytes = copy(&mut source, &[], &export(&target, &turn));
            assert!(bytes.len() as u64 <= target.wanted(&turn).unwrap().bytes_max);
            let copied = target.import(&mut [&mut turn], 0, bytes) as usize;
            assert!((PROMPT - 16..=PROMPT).contains(&copied), "{case}: {copied}");
            // It may lose as much as the two types lose by themselves, with room for chance.
            let fresh = |setup| read(&mut load(setup, 64), &mut job_of(&text));
            let exact = fresh(&setup);
            let error = |logits: Vec<f32>| {
                let squares = logits.iter().zip(&exact).map(|(a, b)| (a - b).powi(2));
                squares.sum::<f32>().sqrt()
            };
            let (own, usual) = (
                error(read(&mut target, &mut turn)),
                error(fresh(&from)) + error(fresh(&to)),
            );
            assert!(own <= 2.0 * usual, "{case}: {own}, {usual}");
        }
    }
}

#[test]
fn export_requires_matching_conversation_and_format() {
    let home = Home::new("moves-named");
    let setup = setup(&home, "llama", false);
    let (mut source, mut answer, text) = source(&setup);
    let right = export(&load(&setup, 64), &job_of(&text));
    let mut wrong = [right; 5];
    wrong[0].tenant = Digest([9; 32]);
    wrong[1].request.n += 1;
    wrong[2].need.known = narrow(PROMPT);
    let mut other = [setup.clone(), setup];
    other[0].id.0[0] ^= 1;
    other[1].run.exact = true;
    for (export, setup) in wrong[3..].iter_mut().zip(&other) {
        export.need = load(setup, 64).wanted(&job_of(&text)).unwrap().need;
    }
    for export in wrong {
        assert_eq!(source.snapshot(&[&mut answer], &export), None, "{export:?}");
    }
    assert!(source.snapshot(&[&mut answer], &right).is_some());
}

#[test]
fn corrupt_cache_does_not_affect_other_jobs() {
    let home = Home::new("moves-damaged");
    for kind in ["llama", "qwen35", "gemma3"] {
        let setup = setup(&home, kind, false);
        let ((mut source, mut answer, text), mut target) = (source(&setup), load(&setup, 64));
        let whole = copy(
            &mut source,
            &[&mut answer],
            &export(&target, &job_of(&text)),
        );
        let mut other = job_of(&text[..PROMPT]);
        other.tenant = Digest([9; 32]);
        read(&mut target, &mut other);
        let (mut random, mut refused) = (Random(5), 0);
        for round in 0..120 {
            let mut bytes = whole.clone();
            // The header and the positions come first.
            let end = if round % 2 == 0 { 6_000 } else { bytes.len() };
            let at = random.below(end - 4);
            match round % 3 {
                0 => bytes[at] = random.below(256) as u8,
                1 => bytes[at..at + 4].fill(0xff),
                _ => bytes.truncate(at),
            }
            let mut job = job_of(&text[..PROMPT + 22]);
            job.tenant = Digest::of("round", &[&[round]]);
            if target.import(&mut [&mut job, &mut other], 0, bytes) == 0 {
                refused += 1;
            } else {
                other.tokens.push(9);
                target.compute(&mut [&mut job, &mut other], 1, true);
                assert_eq!(
                    other.read,
                    PROMPT + usize::from(round) + 1 - refused,
                    "{kind}"
                );
                assert!(
                    target.llama.logits(0).iter().all(|it| it.is_finite()),
                    "{kind}"
                );
                other.tokens.truncate(other.read);
                (other.over, other.drawn) = (None, [].into());
            }
            target.release(&job);
        }
        assert!((70..120).contains(&refused), "{kind}: {refused}");
    }
}

#[test]
fn follower_rejects_out_of_vocabulary_token() {
    let home = Home::new("moves-token");
    let setup = setup(&home, "llama", false);
    let ((mut source, mut answer, text), mut target) = (source(&setup), load(&setup, 64));
    let mut follower = job_of(&text[..PROMPT + 5]);
    follower.follow = Some(Follow::Move);
    answer.tokens[PROMPT + 10] = i32::MAX;
    let bytes = copy(&mut source, &[&mut answer], &export(&target, &follower));
    assert_eq!(target.import(&mut [&mut follower], 0, bytes), 0);
    assert_eq!(follower.tokens, text[..PROMPT + 5]);
}

#[test]
fn import_does_not_wait_for_shared_prefix_prefill() {
    let home = Home::new("moves-shared");
    let setup = setup(&home, "llama", false);
    let ((mut source, mut answer, text), mut target) = (source(&setup), load(&setup, 64));
    let (mut older, mut job) = (job_of(&text[..PROMPT]), job_of(&text[..PROMPT + 25]));
    job.order = older.order + 1;
    let bytes = copy(&mut source, &[&mut answer], &export(&target, &job));
    target
        .sequences
        .assign(&mut target.llama, &mut [&mut older]);
    let copied = target.import(&mut [&mut older, &mut job], 1, bytes);
    assert_eq!(copied as usize, PROMPT + 20);
}

#[test]
fn interleaved_sequence_is_read_in_few_transfers() {
    crate::llama::backend().unwrap();
    // The CPU's buffers stand in for a GPU's.
    crate::read_ahead::prepare(&[crate::native::place_of("CPU").unwrap()]);
    let home = Home::new("moves-interleaved");
    let mut model = load(&setup(&home, "llama", false), 64);
    let [mut one, mut two] = [1, 2].map(|n| running(n, 1, 0));
    two.tokens[0] = 11;
    for _ in 0..1_000 {
        let jobs = &mut [&mut one, &mut two];
        model.sequences.assign(&mut model.llama, jobs);
        assert!(model.compute(jobs, 1, false));
        for job in jobs {
            job.tokens.resize(job.read + 1, 12);
            (job.over, job.drawn) = (None, [].into());
        }
    }
    let whole = llama_cpp_2::LlamaStateSeqFlags::empty();
    let copy = || model.llama.context.copy_state(one.slot.unwrap(), whole);
    let (state, (reads, transfers)) = crate::read_ahead::during(copy);
    assert_eq!((reads, transfers), (16_000, 32));
    assert!(state.is_some() && state == copy());
}
