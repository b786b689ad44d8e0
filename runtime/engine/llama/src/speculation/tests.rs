//! Tests speculative decoding on llama.cpp with synthetic weights. It is forced on, so timing does
//! not matter.

mod networks;

use crate::forge::Home;
use crate::forge::{Forge, Random};
use crate::job::{Asked, Running};
use crate::model::Model;
use crate::serve::tests::{job, load, model};
use models::config::rooms::SNAPSHOTS;
use models::files::draft::Draft;
use models::gguf::CacheType;
use models::ipc::protocol::{DraftKind, DraftSetup, ModelSetup};
use models::plan::Speculation;
use networks::{assistant, gemma4, in_a_circle, lfm2, qwen35};
use std::path::PathBuf;

const TOKENS: usize = 60;

fn write(home: &Home, name: &str, forge: &Forge) -> PathBuf {
    let path = home.0.join(format!("{name}.gguf"));
    std::fs::write(&path, forge.bytes()).unwrap();
    path
}

/// A model with forced speculation, using a draft file or else its own head.
fn guessing(home: &Home, forge: &Forge, draft: Option<(DraftKind, Option<&Forge>)>) -> ModelSetup {
    let mut setup = model(&write(home, "model", forge));
    (setup.speculation, setup.snapshots) = (Speculation::Always, SNAPSHOTS);
    setup.draft = draft.map(|(kind, forge)| DraftSetup {
        path: forge.map(|it| write(home, "draft", it).to_str().unwrap().to_owned()),
        kind,
        bytes: 0,
    });
    setup
}

/// Answers these prompts concurrently.
fn answers(model: &mut Model, prompts: &[&str], temperature_e6: u32) -> Vec<Vec<i32>> {
    answers_among(model, prompts, temperature_e6, 0)
}

/// Like `answers`, but strongly biased towards the first `letters` letters.
fn answers_among(
    model: &mut Model,
    prompts: &[&str],
    temperature_e6: u32,
    letters: u32,
) -> Vec<Vec<i32>> {
    let running = |(order, prompt): (u64, &&str)| {
        let mut job = job(messages::ModelId([0; 32]), order);
        (job.max_tokens, job.sampling.temperature_e6) = (Some(TOKENS as u32), temperature_e6);
        (job.sampling.top_p_e6, job.sampling.seed) = (1_000_000, order);
        let biases = (0..letters).map(|at| (messages::TokenId(97 + at), 50_000_000));
        job.options.biases = messages::List::truncated(biases);
        let tokens = prompt.bytes().map(i32::from).collect();
        let mut running = Running::new(
            &job,
            Asked {
                tokens,
                ..Asked::default()
            },
            order,
        );
        model.resume(&mut running, &job).unwrap();
        running
    };
    let mut jobs: Vec<Running> = (1..).zip(prompts).map(running).collect();
    let mut random = Random(9);
    while jobs.iter().any(|job| job.over.is_none()) {
        // Clients read at their own pace, so answers pause and resume in every order.
        let reading = jobs.iter_mut().filter(|_| random.below(3) == 0);
        reading.for_each(|job| job.drawn.clear());
        model.compute(&mut Vec::from_iter(&mut jobs), 1, false);
    }
    let answer = |job: &Running| {
        assert!(
            matches!(job.over, Some(messages::ports::engine::Drawn::End(_))),
            "{:?}",
            job.over
        );
        assert!(job.read + 1 >= job.tokens.len(), "it was not read again");
        model.release(job);
        job.tokens[job.prompt..].to_vec()
    };
    jobs.iter().map(answer).collect()
}

/// Checks that speculation does not change answers: greedy or sampled, alone or batched, and across
/// turns. Returns the acceptance rate.
fn right_part(setup: &ModelSetup) -> f64 {
    let mut plain = setup.clone();
    plain.rooms.all[0].speculates = false;
    let (mut plain, mut guessing) = (load(&plain, 512), load(setup, 512));
    assert_eq!(guessing.placed().drafts, setup.draft.is_some());
    let long = "abcdefgh".repeat(12);
    let longer = format!("{long}abcdefghabc");
    let cases: [&[&str]; 4] = [&["abc"], &[&long], &[&longer], &["a", "abcde", "ab", "bcd"]];
    for (prompts, temperature_e6) in cases.iter().flat_map(|it| [(it, 0), (it, 700_000)]) {
        let expected = answers(&mut plain, prompts, temperature_e6);
        let got = answers(&mut guessing, prompts, temperature_e6);
        assert_eq!(got, expected, "{prompts:?} at {temperature_e6}");
    }
    let (all, right) = guessing.guessed().unwrap();
    assert!(all > 50 && plain.guessed().is_none(), "{all} guesses");
    right as f64 / all as f64
}

/// One model per cache type: full attention, sliding window and hybrids.
fn kinds() -> [(&'static str, Forge); 5] {
    [
        ("llama", Forge::tiny(3)),
        ("gemma4", gemma4()),
        ("qwen35", qwen35(false, false)),
        ("qwen35moe", qwen35(true, false)),
        ("lfm2", lfm2()),
    ]
}

#[test]
fn accepts_drafts_of_identical_model_even_when_sampling() {
    let home = Home::new("draft-same");
    for (name, forge) in kinds() {
        let right = right_part(&guessing(
            &home,
            &forge,
            Some((DraftKind::Model, Some(&forge))),
        ));
        assert!(right > 0.95, "{name}: {right}");
    }
}

#[test]
fn rolls_back_rejected_drafts_in_every_cache_type() {
    let home = Home::new("draft-wrong");
    for (name, forge) in kinds() {
        let mut worse = forge.clone();
        let is_it = |name: &str| name.starts_with("blk.1.ffn_down");
        (worse.tensors.iter_mut().filter(|it| is_it(&it.name))).for_each(|it| it.data.fill(0));
        let right = right_part(&guessing(
            &home,
            &forge,
            Some((DraftKind::Model, Some(&worse))),
        ));
        assert!((0.02..0.95).contains(&right), "{name}: {right}");
    }
}

#[test]
fn hybrid_rolls_back_concurrent_answers_independently() {
    let home = Home::new("lookup-many");
    let setup = guessing(&home, &qwen35(false, false), None);
    let mut plain = setup.clone();
    plain.rooms.all[0].speculates = false;
    let (mut plain, mut guessing) = (load(&plain, 512), load(&setup, 512));
    // With only four letters, pairs repeat often but continue differently.
    for round in 0..6_u8 {
        let texts = [0, 1, 2, 3].map(|job| format!("{}{}", "ab ".repeat(job), round));
        let prompts = texts.each_ref().map(|it| &**it);
        let of = |model: &mut Model| answers_among(model, &prompts, 700_000, 4);
        assert_eq!(of(&mut guessing), of(&mut plain), "{round}");
    }
    let (all, right) = guessing.guessed().unwrap();
    assert!(right > 20 && all > 2 * right, "{right} of {all}");
}

#[test]
fn mtp_head_supports_as_many_slots_as_model() {
    let home = Home::new("head-slots");
    let mut setup = guessing(&home, &in_a_circle(), Some((DraftKind::Head, None)));
    setup.run.slots = 100;
    assert!(load(&setup, 512).placed().drafts);
}

#[test]
fn hybrid_drafts_by_lookup() {
    let home = Home::new("lookup-hybrid");
    assert!(right_part(&guessing(&home, &in_a_circle(), None)) > 0.9);
}

#[test]
fn embedded_and_separate_heads_get_previous_hidden_state() {
    let (home, whole) = (Home::new("head-circle"), in_a_circle());
    assert!(right_part(&guessing(&home, &whole, Some((DraftKind::Head, None)))) > 0.95);
    let mut head = whole.clone();
    head.tensors
        .retain(|it| !it.name.starts_with("blk.") || it.name.starts_with("blk.4."));
    assert!(
        right_part(&guessing(
            &home,
            &whole,
            Some((DraftKind::Head, Some(&head)))
        )) > 0.95
    );
    write(&home, "mtp-model", &head);
    let found = models::resolve(home.0.join("model.gguf").to_str().unwrap(), &home.0).unwrap();
    assert!(
        found
            .draft
            .is_some_and(|it| it.is_head() && it.path.ends_with("mtp-model.gguf"))
    );
    let named = Draft::named(home.0.join("model.gguf").to_str().unwrap(), &home.0);
    assert!(
        !named.unwrap().is_head(),
        "a whole model with a head drafts as a model"
    );
}

#[test]
fn random_heads_do_not_change_answers() {
    let home = Home::new("head-random");
    for has_experts in [false, true] {
        let setup = guessing(
            &home,
            &qwen35(has_experts, true),
            Some((DraftKind::Head, None)),
        );
        assert!(right_part(&setup) < 0.9);
    }
    let draft = Some((DraftKind::SharingHead, Some(&assistant())));
    assert!(right_part(&guessing(&home, &gemma4(), draft)) < 0.9);
}

#[test]
fn ignores_incompatible_drafter() {
    let home = Home::new("draft-foreign");
    let mut foreign = Forge::tiny(3);
    for (key, value) in &mut foreign.pairs {
        if let ("tokenizer.ggml.tokens", crate::forge::Value::Texts(tokens)) = (&**key, value) {
            tokens[..256].reverse();
        }
    }
    let mut empty = Forge::tiny(3);
    empty.tensors.clear();
    for draft in [
        (DraftKind::Model, &foreign),
        (DraftKind::Model, &empty),
        (DraftKind::Head, &lfm2()),
    ] {
        let mut model = load(
            &guessing(&home, &Forge::tiny(3), Some((draft.0, Some(draft.1)))),
            512,
        );
        assert!(!model.placed().drafts);
        assert!(!answers(&mut model, &["abc"], 0)[0].is_empty());
    }
}

#[test]
fn quantised_cache_speculates_and_saves_smaller_states() {
    let home = Home::new("cache-types");
    let mut setup = guessing(&home, &in_a_circle(), Some((DraftKind::Head, None)));
    let sizes = [CacheType::F16, CacheType::Q8_0, CacheType::Q4_0].map(|kind| {
        setup.rooms.all[0].cache_type = kind;
        let mut model = load(&setup, 512);
        let expected = b"defghabc"
            .repeat(8)
            .into_iter()
            .take(TOKENS)
            .map(i32::from);
        assert_eq!(
            answers(&mut model, &["abc"], 0)[0],
            Vec::from_iter(expected)
        );
        assert_eq!(model.placed().room.cache_type, kind);
        crate::serve::tests::exported(&mut model).0.bytes
    });
    assert!(sizes[0] > sizes[1] && sizes[1] > sizes[2], "{sizes:?}");
}
