mod search;

use crate::attachments::Question;
use crate::passages::split;
use crate::ranking::{by_vectors, by_words, fuse};
use crate::*;

fn entry(is_answer: bool, content: &str) -> Entry {
    let content = content.to_owned();
    Entry {
        is_answer,
        content,
        ..Entry::default()
    }
}

const BUDGET: Budget = Budget {
    context: 8_192,
    scale: 0,
    left_out: 0,
    fixed: 100,
};

fn places(ranking: &[(usize, f64)]) -> Vec<usize> {
    ranking.iter().map(|it| it.0).collect()
}

fn lease(paragraphs: usize) -> String {
    let clause = |at| {
        format!(
            "Clause {at}. {}\n\n",
            "The tenant keeps the flat in order. ".repeat(9)
        )
    };
    (0..paragraphs).map(clause).collect::<String>() + "Parrots need the landlord's consent."
}

fn attached(said: &str, text: &str) -> Entry {
    entry(
        false,
        &format!("{said}\n\n<document name=\"lease.pdf\">\n{text}\n</document>"),
    )
}

#[test]
fn a_growing_chat_always_fits_and_its_beginning_moves_in_large_steps() {
    let (mut history, mut budget, mut moves) = (Vec::new(), BUDGET, 0);
    for turn in 0..300 {
        history.push(entry(false, &"word ".repeat(10 + turn * 7 % 90)));
        let transcript = Transcript::new(&history);
        let plan = transcript.plan(&Entry::default(), budget);
        let (messages, tokens) = transcript.messages(plan, &Entry::default(), |_| None);
        assert!(tokens <= budget.room() && plan.left_out >= budget.left_out);
        assert!(plan.left_out == 0 || tokens > budget.room() / 3, "{tokens}");
        assert_eq!(messages[0]["role"], "user");
        assert_eq!(messages.len(), history.len() - plan.left_out);
        moves += usize::from(plan.left_out != budget.left_out);
        budget.left_out = plan.left_out;
        history.push(entry(true, &"word ".repeat(100)));
    }
    assert!((10..25).contains(&moves), "{moves}");
    budget.context = 131_072;
    let plan = Transcript::new(&history).plan(&Entry::default(), budget);
    assert_eq!(plan.left_out, 0, "a larger model sees all of it again");
}

#[test]
fn many_short_messages_stay_within_the_limit_of_a_prompt() {
    let history = Vec::from_iter((0..20_001).map(|at| entry(at % 2 == 1, "a")));
    let budget = Budget {
        context: 1 << 20,
        ..BUDGET
    };
    let plan = Transcript::new(&history).plan(&Entry::default(), budget);
    assert!((500..4_096).contains(&(history.len() - plan.left_out)));
}

#[test]
fn a_document_is_shown_whole_while_it_fits_and_is_searched_otherwise() {
    let found = |history: &[Entry]| {
        let (transcript, mut answer) = (Transcript::new(history), Entry::default());
        let plan = transcript.plan(&answer, BUDGET);
        answer.notes.passages = transcript.search(plan).choose(plan.passage_tokens);
        let (messages, tokens) = transcript.messages(plan, &answer, |_| None);
        assert!(tokens <= BUDGET.room());
        let last = messages.last().unwrap()["content"].as_str().unwrap();
        (plan.passage_tokens, last.contains("Parrots need"))
    };
    let question = "May I keep a PARROT at home?";
    assert_eq!(found(&[attached(question, &lease(20))]), (0, true));
    assert_eq!(found(&[attached(question, &lease(2_000))]), (2_000, true));
    let long = entry(true, &"word ".repeat(3_000));
    let later = [
        attached("Read this.", &lease(40)),
        long,
        entry(false, question),
    ];
    assert_eq!(found(&later), (2_000, true), "its message is left out");
    let follow_up = [
        attached(question, &lease(2_000)),
        entry(true, "No."),
        entry(false, "Why?"),
    ];
    assert_eq!(found(&follow_up), (2_000, true));
}

#[test]
fn words_are_found_in_any_case_composition_and_script() {
    let texts = [
        "nothing here",
        "Die KU\u{308}NDIGUNGEN",
        "租金每月支付",
        "Договора аренды",
        "No 1234567",
    ];
    let passages = texts
        .map(|text| split(Document { name: "", text }))
        .concat();
    for (at, question) in ["Kündigung?", "租金是多少", "договор", "1234567"]
        .iter()
        .enumerate()
    {
        assert_eq!(
            places(&by_words(&passages, &[question])[0]),
            [at + 1],
            "{question}"
        );
    }
    assert!(by_words(&passages, &["1234568"])[0].is_empty());
}

#[test]
fn vectors_find_what_words_miss() {
    let vectors = [[0.0, 9.0], [2.0, 0.1], [1.0, 1.0], [0.0, 0.0]];
    let ranking = by_vectors(&vectors, &[1.0, 0.0]);
    assert_eq!(places(&ranking)[..2], [1, 2]);
    assert_eq!(places(&fuse(&[(2, 1.0)], &ranking))[..2], [2, 1]);
}

#[test]
fn random_texts_lose_nothing_in_attachments_or_passages() {
    let pieces = [
        "\n",
        "\n\n",
        "<document name=\"a\">\n",
        "\n</document>",
        "ü",
        "字。",
        " ",
        ". ",
        "![picture](0123456789abcdef)",
        "![picture](",
        "\"",
        "word",
        "[Page 2]\n",
        "| --- |",
    ];
    let mut seed = 7_u64;
    for length in 0..600 {
        let mut draw = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            pieces[(seed >> 33) as usize % pieces.len()]
        };
        let text: String = (0..length).map(|_| draw()).collect();
        let it = Question::parse(&text);
        let documents = it
            .documents
            .iter()
            .map(|it| it.written().len() + 2)
            .sum::<usize>();
        assert_eq!(
            it.said.len() + documents + 30 * it.pictures.len(),
            text.len()
        );
        let passages = split(Document {
            name: "",
            text: &text,
        });
        let joined: String = passages
            .iter()
            .flat_map(|it| it.text.split_whitespace())
            .collect();
        assert_eq!(joined, text.split_whitespace().collect::<String>());
    }
}

#[test]
fn a_long_answer_with_tools_loses_its_oldest_results_and_is_continued() {
    let call = |letter: &str| Call {
        name: "read_file".into(),
        arguments: "{".into(),
        state: CallState::Running,
        result: letter.repeat(12_000),
    };
    let round = |letter| Round {
        calls: vec![call(letter)],
        ..Round::default()
    };
    let mut answer = entry(true, "So far");
    answer.notes.rounds = vec![round("a"), round("b"), round("c")];
    let history = [entry(false, "Read them.")];
    let transcript = Transcript::new(&history);
    let (all, tokens) = transcript.messages(transcript.plan(&answer, BUDGET), &answer, |_| None);
    assert!(tokens <= BUDGET.room());
    let length = |at: usize| all[at]["content"].as_str().unwrap().len();
    assert!(length(2) < 450 && length(6) == "Result of read_file:\n".len() + 12_000);
    assert_eq!(all[1]["tool_calls"][0]["id"], all[2]["tool_call_id"]);
    assert_eq!(all[1]["tool_calls"][0]["function"]["arguments"], "{}");
    assert_eq!(
        (&all[7]["content"], &all[8]["role"]),
        (&"So far".into(), &"user".into())
    );
    answer.notes.close_calls();
    assert_eq!(answer.notes.rounds[0].calls[0].state, CallState::Aborted);
}

#[test]
fn a_result_that_outgrows_the_room_keeps_its_ends_and_a_picture_is_sent_once() {
    let mut answer = entry(true, "");
    let calls = vec![Call {
        result: format!("first\n{}error", "1,2\n".repeat(9_000)),
        ..Call::default()
    }];
    answer.notes.rounds.push(Round {
        calls,
        ..Round::default()
    });
    let history = [entry(false, &"\n\n![picture](0123456789abcdef)".repeat(2))];
    let transcript = Transcript::new(&history);
    let plan = transcript.plan(&answer, BUDGET);
    let (all, tokens) = transcript.messages(plan, &answer, |key| Some(key.to_owned()));
    assert!(
        (BUDGET.room() - 150..=BUDGET.room()).contains(&tokens),
        "{tokens}"
    );
    assert_eq!(all[0]["content"].as_array().unwrap().len(), 2);
    let result = all[2]["content"].as_str().unwrap();
    assert!(result.contains(":\nfirst\n") && result.ends_with("error"));
}

fn with_call(arguments: &str, result: &str, text: &str) -> Entry {
    let calls = vec![Call {
        arguments: arguments.to_owned(),
        result: result.to_owned(),
        ..Call::default()
    }];
    let mut answer = entry(true, text);
    answer.notes.rounds.push(Round {
        calls,
        ..Round::default()
    });
    answer
}

#[test]
fn a_short_result_reaches_the_model_however_much_the_tools_take() {
    let (history, result) = ([entry(false, "What time is it?")], "12:00, ".repeat(12));
    for fixed in [2_000, 3_100, 4_000, 9_000] {
        let budget = Budget {
            context: 4_096,
            fixed,
            ..BUDGET
        };
        let (transcript, answer) = (Transcript::new(&history), with_call("{}", &result, ""));
        let (all, _) = transcript.messages(transcript.plan(&answer, budget), &answer, |_| None);
        assert!(
            all[2]["content"].as_str().unwrap().ends_with(&result),
            "{fixed}"
        );
    }
}

#[test]
fn old_results_and_arguments_are_shortened_before_a_message_is_left_out() {
    let long = "some words ".repeat(4_000);
    let arguments = serde_json::json!({ "path": "a.txt", "content": long }).to_string();
    let mut history = vec![entry(false, "Tidy up.")];
    for _ in 0..8 {
        history.push(with_call(&arguments, &long, "Shall I delete b.txt?"));
        history.push(entry(false, "Yes, do that."));
        for answer in [Entry::default(), with_call("{}", &long, "")] {
            let transcript = Transcript::new(&history);
            let plan = transcript.plan(&answer, BUDGET);
            let (all, tokens) = transcript.messages(plan, &answer, |_| None);
            assert_eq!(
                (plan.left_out, &all[3]["content"]),
                (0, &"Shall I delete b.txt?".into())
            );
            let sent =
                estimate(&Vec::from_iter(all.iter().map(|it| it["content"].to_string())).concat());
            assert!(tokens <= BUDGET.room() && sent <= tokens, "{sent} {tokens}");
            assert!(
                all[1].to_string().contains("a.txt") && all[1].to_string().len() < long.len() / 2
            );
        }
    }
}
