//! Tests job options.

use crate::home::resumed;
use crate::world::{Answer, World, says};
use messages::limits::TOKENS_MAX;
use messages::ports::engine::Command;
use messages::{Constraint, Dry, EndReason, Job, List, Options, Output, Prompt, Text, TokenId};
use serde_json::{Value, json};

/// Longer than any of these answers.
const MANY: usize = 400;

fn job(world: &mut World, prompt: Prompt, options: Options) -> Job {
    Job {
        options,
        ..world.job(prompt)
    }
}

/// A job that the built-in model answers with `hello` under the default options.
fn hello(world: &mut World, options: Options) -> Job {
    job(world, says("Say hello"), options)
}

/// Runs a `hello` job and returns it with its answer.
async fn answered(world: &mut World, options: Options) -> (Job, Answer) {
    let asked = hello(world, options);
    let answer = world.answer(&asked, MANY).await;
    (asked, answer)
}

fn with(change: impl FnOnce(&mut Options)) -> Options {
    let mut options = Options::default();
    change(&mut options);
    options
}

fn form(form: Constraint) -> Options {
    with(|options| options.form = form)
}

fn json(schema: &Value) -> Constraint {
    Constraint::Json(Text::from(schema.to_string()))
}

fn calls(required: bool) -> Constraint {
    let city = json!({
        "type": "object",
        "properties": { "city": { "type": "string", "maxLength": 5 } },
        "required": ["city"],
    });
    Constraint::Calls {
        tools: Text::from(json!([{ "name": "weather", "parameters": city }]).to_string()),
        required,
        several: false,
    }
}

fn called(text: &str) -> Value {
    let inside = text.trim().strip_prefix("<tool_call>");
    let inside = inside.and_then(|text| text.strip_suffix("</tool_call>"));
    let call = inside.and_then(|text| serde_json::from_str(text).ok());
    call.unwrap_or_else(|| panic!("no call: {text}"))
}

/// Checks that resuming at the start, middle or end gives the same answer.
async fn resumes(world: &mut World, job: &Job, whole: &Answer) {
    for cut in [1, whole.ids.len() / 2, whole.ids.len() - 1] {
        let mut rest = resumed(job, &whole.ids[..cut]);
        rest.expect = Some(whole.prompt);
        let answer = world.answer(&rest, MANY).await;
        assert_eq!(answer.ids, whole.ids[cut..], "from {cut}");
        assert_eq!(answer.end, whole.end);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enforces_grammar_including_after_resume() {
    let mut world = World::ready("builtin", |_| {}).await;
    let schema = json!({
        "type": "object",
        "properties": {
            "word": { "type": "string", "maxLength": 6 },
            "size": { "enum": ["small", "large"] },
        },
        "required": ["word", "size"],
        "additionalProperties": false,
    });
    let wanted = form(json(&schema));
    let (asked, answer) = answered(&mut world, wanted).await;
    let body: Value = serde_json::from_str(&answer.text()).unwrap();
    assert!(body["word"].is_string(), "{body}");
    assert!(body["size"] == "small" || body["size"] == "large", "{body}");
    assert_eq!(answer.end, Some(EndReason::Stop));
    resumes(&mut world, &asked, &answer).await;

    // Clients generate schemas like this from types. Keywords that no grammar can express are left
    // to the model.
    let odd = json!({
        "type": "object",
        "properties": {
            "place": { "type": "string", "format": "path", "maxLength": 3.0 },
            "tags": { "type": "array", "items": { "enum": ["a"] }, "uniqueItems": true,
                      "maxItems": 1 },
            "id": { "type": "string", "pattern": "^(?=a)a$", "maxLength": 3 },
        },
        "required": ["place", "tags", "id"],
        "propertyNames": { "type": "string" },
        "not": {},
    });
    let (_, answer) = answered(&mut world, form(json(&odd))).await;
    let body: Value = serde_json::from_str(&answer.text()).unwrap();
    assert!(body["place"].is_string(), "{body}");
    assert!(body["id"].is_string(), "{body}");

    let grammar = Constraint::Grammar(Text::from("start: \"yes\" | \"no\""));
    let (asked, answer) = answered(&mut world, form(grammar)).await;
    assert!(["yes", "no"].contains(&&*answer.text()));
    resumes(&mut world, &asked, &answer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finishes_json_despite_whitespace_bias() {
    let mut world = World::ready("tiny", |_| {}).await;
    let schema = json!({
        "type": "object",
        "properties": { "a": { "type": "boolean" }, "b": { "type": "boolean" } },
        "required": ["a", "b"],
    });
    let blanks = [b' ', b'\n'].map(|byte| (TokenId(byte.into()), 1_000_000_000));
    let options = Options {
        biases: List::truncated(blanks),
        ..form(json(&schema))
    };
    let asked = job(&mut world, says("Hi"), options);
    let answer = world.answer(&asked, 200).await;
    assert_eq!(answer.end, Some(EndReason::Stop), "{:?}", answer.text());
    let body: Value = serde_json::from_str(&answer.text()).unwrap();
    assert!(body["a"].is_boolean() && body["b"].is_boolean(), "{body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tool_call_matches_its_schema() {
    let mut world = World::ready("builtin", |_| {}).await;
    let (asked, answer) = answered(&mut world, form(calls(true))).await;
    let call = called(&answer.text());
    assert_eq!(call["name"], "weather");
    assert!(call["arguments"]["city"].is_string(), "{call}");
    resumes(&mut world, &asked, &answer).await;

    // With optional calls, text is unconstrained, but a call is constrained once it starts.
    let (_, answer) = answered(&mut world, form(calls(false))).await;
    assert_eq!(answer.text(), "hello");
    let mut asked = hello(&mut world, form(calls(false)));
    let begun = "A call:\n<tool_call>";
    asked.resume = tokens(&mut world, begun).await;
    let answer = world.answer(&asked, MANY).await;
    let call = called(&format!("<tool_call>{}", answer.text()));
    assert_eq!(call["name"], "weather");
}

async fn tokens(world: &mut World, text: &str) -> List<TokenId, TOKENS_MAX> {
    let options = with(|options| options.output = Output::Tokens);
    let asked = job(world, Prompt::Raw(Text::from(text)), options);
    let answer = world.answer(&asked, MANY).await.text();
    let numbers = answer.lines().map(|line| TokenId(line.parse().unwrap()));
    List::truncated(numbers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_invalid_grammars_and_keeps_serving() {
    let mut world = World::ready("builtin", |_| {}).await;
    let deep = "start: ".to_owned() + &"(".repeat(60_000) + "\"x\"" + &")".repeat(60_000);
    let long = json(&json!({ "pattern": "(a|b|ab){1,3000}c{1,3000}", "type": "string" }));
    for (name, bad) in [
        ("schema", json(&json!({ "type": "nonsense" }))),
        ("no schema", Constraint::Json(Text::from("{"))),
        ("grammar", Constraint::Grammar(Text::from("start: ("))),
        ("no start", Constraint::Grammar(Text::from("a: \"x\""))),
        ("endless", Constraint::Grammar(Text::from("start: start"))),
        ("pattern", Constraint::Grammar(Text::from("start: /[0-9/"))),
        ("GBNF", Constraint::Grammar(Text::from("root ::= \"x\""))),
        ("deep", Constraint::Grammar(Text::from(deep))),
    ] {
        let asked = hello(&mut world, form(bad));
        let why = world.unsupported(&asked).await;
        assert!(why.contains("cannot be enforced"), "{name}: {why}");
        assert!(name != "pattern" || why.contains("unclosed"), "{why}");
    }
    // A potentially expensive grammar stays within the per-step limit.
    let rules = (0..30).map(|n| format!("a{n}: a{0} a{0}\n", n + 1));
    let ambiguous = "start: \"{\" a0\na30: \"x\"?\n".to_owned() + &rules.collect::<String>();
    for costly in [Constraint::Grammar(Text::from(ambiguous)), long] {
        let asked = hello(&mut world, form(costly));
        world.begin(&asked).await;
        world.step(&[asked.id]).await;
        world.tell(Command::End(asked.id));
    }
    let (_, answer) = answered(&mut world, Options::default()).await;
    assert_eq!(answer.text(), "hello");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applies_top_k_biases_and_penalties() {
    let mut world = World::ready("builtin", |_| {}).await;
    let (_, plain) = answered(&mut world, Options::default()).await;
    assert_eq!(plain.text(), "hello");

    let mut asked = hello(&mut world, with(|options| options.top_k = 1));
    asked.sampling.temperature_e6 = 2_000_000;
    let likeliest = world.answer(&asked, MANY).await;
    assert_eq!(likeliest.ids, plain.ids);

    let biases = List::truncated([(plain.ids[0], -100_000_000)]);
    let banned = with(|options| options.biases = biases);
    let (_, answer) = answered(&mut world, banned).await;
    assert!(!answer.ids.contains(&plain.ids[0]), "{}", answer.text());

    let never_again = with(|options| {
        options.presence_penalty_e6 = 2_000_000;
        options.frequency_penalty_e6 = 2_000_000;
    });
    let most = |answer: &Answer| {
        let count = |id: &TokenId| answer.ids.iter().filter(|other| *other == id).count();
        answer.ids.iter().map(count).max()
    };
    let count = says("Count from 1 to 30");
    let asked = job(&mut world, count.clone(), Options::default());
    let usual = world.answer(&asked, 60).await;
    let asked = job(&mut world, count, never_again);
    let other = world.answer(&asked, 60).await;
    assert!(most(&other) < most(&usual), "{}", other.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returns_logprobs_and_token_ids() {
    let mut world = World::ready("builtin", |_| {}).await;
    let output = |output| with(|options| options.output = output);
    let (_, plain) = answered(&mut world, Options::default()).await;
    let (asked, answer) = answered(&mut world, output(Output::Scores(2))).await;
    assert_eq!(answer.ids, plain.ids);
    let text = answer.text();
    assert_eq!(text.lines().count(), "hello".len());
    for line in text.lines() {
        let all: Vec<(&str, f64)> = line
            .split(' ')
            .map(|one| one.split_once(':').unwrap())
            .map(|(bytes, score)| (bytes, score.parse().unwrap()))
            .collect();
        // Temperature 0 picks the most likely token.
        assert_eq!((all.len(), all[0]), (3, all[1]), "{line}");
        assert!(all[1].1 <= 0.0 && all[2].1 <= all[1].1, "{line}");
    }
    resumes(&mut world, &asked, &answer).await;

    let numbers = tokens(&mut world, "ab").await;
    assert_eq!(numbers.len(), 2, "a token is a byte");
    let asked = hello(&mut world, output(Output::Embedding));
    let why = world.unsupported(&asked).await;
    assert!(why.contains("it is not an embedding model"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_xtc_and_repeat_window_apply_and_resume() {
    let mut world = World::ready("tiny", |_| {}).await;
    let dry = Dry {
        multiplier_e6: 100_000_000,
        base_e6: 1_750_000,
        allowed_length: 2,
        last_n: u32::MAX,
        breakers: List::new(),
    };
    let usual = with(|it| it.repeat_penalty_e6 = 2_000_000);
    let mut narrow = usual.clone();
    narrow.controls.repeat_last_n = Some(1);
    let xtc = |it: &mut Options| {
        (it.top_k, it.controls.xtc.probability_e6) = (4, 500_000);
        it.controls.xtc.threshold_e6 = 0;
    };
    // The bias makes the model repeat one letter.
    let repeating = with(|it| it.biases = List::truncated([(TokenId(97), 50_000_000)]));
    let mut varied = repeating.clone();
    varied.controls.dry = Some(dry);
    for (before, after) in [
        (repeating, varied),
        (usual, narrow),
        (with(|it| it.top_k = 4), with(xtc)),
    ] {
        let [mut before, mut after] = [before, after].map(|it| hello(&mut world, it));
        (before.max_tokens, after.max_tokens) = (Some(40), Some(40));
        let changed = world.answer(&after, MANY).await;
        assert_ne!(world.answer(&before, MANY).await.ids, changed.ids);
        resumes(&mut world, &after, &changed).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_tool_schema_does_not_affect_other_tools() {
    let mut world = World::ready("builtin", |_| {}).await;
    let number = json!({ "type": "integer", "maximum": 1e19 });
    let read = json!({ "required": ["file"], "properties": {
        "file": { "enum": ["a"] }, "end": number, "start": number,
    } });
    let odd = json!({ "properties": { "a": { "pattern": "(" }, "b": { "$ref": "#/none" } } });
    let tools =
        json!([{ "name": "odd", "parameters": odd }, { "name": "read", "parameters": read }]);
    let begun = "<tool_call>{\"name\": \"read\", \"arguments\": {\"start\": 1, \"end\": 2,";
    for required in [false, true] {
        let tools = Text::from(tools.to_string());
        let calls = Constraint::Calls {
            tools,
            required,
            several: false,
        };
        let mut asked = hello(&mut world, form(calls));
        asked.resume = tokens(&mut world, begun).await;
        let call = called(&(begun.to_owned() + &world.answer(&asked, MANY).await.text()));
        assert_eq!(
            call["arguments"],
            json!({ "start": 1, "end": 2, "file": "a" })
        );
    }
}
