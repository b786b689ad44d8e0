//! Speculative decoding with llama.cpp and made-up weights. It is forced, so no test depends on a
//! time.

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

/// A model that guesses whatever it costs, with a draft file or else with its own head.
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

/// The answers to prompts that are asked at once.
fn answers(model: &mut Model, prompts: &[&str], temperature_e6: u32) -> Vec<Vec<i32>> {
    answers_among(model, prompts, temperature_e6, 0)
}

/// The same with a strong bias for so many letters.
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
        // Clients read at their own pace, so that answers pause and go on in every order.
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

/// Checks that a model answers as it does without guesses: greedy and sampled, alone and beside
/// others, and when a conversation goes on. Returns the part of its guesses that was right.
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

/// Models of each kind of memory: plain, with a sliding window, and hybrids.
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
fn a_draft_that_is_the_model_itself_is_right_even_where_tokens_are_sampled() {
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
fn wrong_guesses_are_taken_back_from_every_kind_of_memory() {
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
fn a_hybrid_with_many_answers_rolls_each_back_to_its_own_state() {
    let home = Home::new("lookup-many");
    let setup = guessing(&home, &qwen35(false, false), None);
    let mut plain = setup.clone();
    plain.rooms.all[0].speculates = false;
    let (mut plain, mut guessing) = (load(&plain, 512), load(&setup, 512));
    // Answers of four letters repeat pairs all the time, and go on differently.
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
fn a_head_takes_as_many_requests_as_its_model() {
    let home = Home::new("head-slots");
    let mut setup = guessing(&home, &in_a_circle(), Some((DraftKind::Head, None)));
    setup.run.slots = 100;
    assert!(load(&setup, 512).placed().drafts);
}

#[test]
fn a_hybrid_guesses_from_its_own_text() {
    let home = Home::new("lookup-hybrid");
    assert!(right_part(&guessing(&home, &in_a_circle(), None)) > 0.9);
}

#[test]
fn a_head_gets_the_hidden_state_before_each_token_in_the_model_or_in_a_file_beside_it() {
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
fn heads_that_guess_nonsense_change_no_answer() {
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
fn a_model_is_served_without_a_draft_that_does_not_suit_it() {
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
fn a_quantised_cache_answers_with_guesses_and_keeps_smaller_states() {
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
