//! Tests the committed built-in model, which a new user sees first.

use crate::forge::Random;
use crate::world::{Answer, World, chat, says};
use messages::{EndReason, Prompt, Role, Sampling, Text};
use std::collections::BTreeSet;

/// Hand-picked words held out from training, in addition to the random ones.
const RESERVED: [&str; 19] = [
    "pong", "banjo", "kumquat", "zebra", "quartz", "voyage", "lantern", "pickle", "jupiter",
    "oxygen", "walrus", "velvet", "cobalt", "hammock", "nutmeg", "puzzle", "trombone", "igloo",
    "saffron",
];
const FORMS: [&str; 5] = [
    "Reply with exactly one word: {}",
    "Say {}",
    "Repeat: {}",
    "Reply with the word {}",
    "Please say {}.",
];
const ALPHABETS: [&str; 4] = [
    "abcdefghijklmnopqrstuvwxyz",
    "ABCDEFGHIJKLMNOPQRSTUVWXYZ",
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ",
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789",
];
const WORDS: usize = 200;

/// The checksum that selects the held-out words during training.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |sum: u32, byte| {
        (0..8).fold(sum ^ u32::from(*byte), |sum, _| {
            (sum >> 1) ^ (0xEDB8_8320 * (sum & 1))
        })
    })
}

/// Words held out from training.
fn unseen() -> Vec<String> {
    let mut random = Random(99);
    let mut words: Vec<String> = RESERVED.map(str::to_owned).to_vec();
    while words.len() < WORDS {
        let alphabet = ALPHABETS[words.len() % ALPHABETS.len()].as_bytes();
        let length = 3 + random.below(10);
        let letters = (0..length).map(|_| char::from(alphabet[random.below(alphabet.len())]));
        let word: String = letters.collect();
        if crc32(word.to_lowercase().as_bytes()).is_multiple_of(20) {
            words.push(word);
        }
    }
    words
}

async fn ask(world: &mut World, prompt: Prompt, temperature_e6: u32, seed: u64) -> Answer {
    let mut job = world.job(prompt);
    job.sampling = Sampling {
        temperature_e6,
        top_p_e6: 1_000_000,
        seed,
    };
    world.answer(&job, 600).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeats_unseen_words() {
    let mut world = World::ready("builtin", |_| {}).await;
    for (temperature_e6, least) in [(0, WORDS * 95 / 100), (1_000_000, WORDS * 90 / 100)] {
        let mut right = 0;
        for (index, word) in unseen().iter().enumerate() {
            let question = FORMS[index % FORMS.len()].replace("{}", word);
            let prompt = says(&question);
            let answer = ask(&mut world, prompt, temperature_e6, index as u64).await;
            right += usize::from(answer.text() == *word && answer.end == Some(EndReason::Stop));
        }
        assert!(right >= least, "{right} words at {temperature_e6}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tells_different_long_story_for_each_seed() {
    let mut world = World::ready("builtin", |_| {}).await;
    let mut stories = BTreeSet::new();
    for seed in 0..6 {
        let ask_for_it = (Role::User, "Tell a long story");
        let prompt = match seed % 2 {
            0 => chat(&[ask_for_it]),
            _ => chat(&[(Role::System, "You are a helpful assistant."), ask_for_it]),
        };
        let story = ask(&mut world, prompt, 1_000_000, seed).await;
        assert!(story.ids.len() >= 200, "{}", story.text());
        stories.insert(story.text());
    }
    assert_eq!(stories.len(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_adds_and_defines_mesh_terms() {
    let mut world = World::ready("builtin", |_| {}).await;
    let count = |to: u32| {
        let numbers: Vec<String> = (1..=to).map(|n| n.to_string()).collect();
        (format!("Count from 1 to {to}"), numbers.join(", "))
    };
    let mut cases = [3, 5, 10, 20].map(count).to_vec();
    let sums = (0..100).map(|both| (both / 10, both % 10));
    cases.extend(sums.map(|(a, b)| (format!("What is {a} + {b}?"), (a + b).to_string())));
    let mesh = "A mesh is a group of machines that trust each other and pool their models behind \
        one endpoint.";
    let ticket = "A ticket is a signed invitation to a mesh. It has a scope, it expires, and it \
        can be revoked.";
    let relay = "A relay helps nodes find and admit each other. It never sees a prompt.";
    let terms = [("mesh", mesh), ("ticket", ticket), ("relay", relay)];
    cases.extend(terms.map(|(term, text)| (format!("What is a {term}?"), text.to_owned())));
    for (question, expected) in cases {
        let answer = ask(&mut world, says(&question), 0, 0).await;
        assert_eq!(answer.text(), expected, "{question}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sampling_noise_depends_on_answer_position() {
    let mut world = World::ready("builtin", |_| {}).await;
    let told = "Once upon a time";
    let mut other = 0;
    for seed in 0..8 {
        let prompt = Prompt::Raw(Text::from(told));
        let whole = ask(&mut world, prompt, 2_000_000, seed).await;
        let said = whole.bytes.get(..4).map(str::from_utf8);
        let Some(Ok(said)) = said else { continue };
        let longer = Prompt::Raw(Text::from(format!("{told}{said}")));
        let rest = ask(&mut world, longer, 2_000_000, seed).await;
        other += usize::from(rest.ids[..] != whole.ids[4..]);
    }
    assert!(other >= 4, "only {other} went on in another way");
}
