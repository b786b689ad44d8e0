//! What the model is shown of long documents.

use super::{BUDGET, attached, entry, lease};
use crate::{Entry, Passage, Transcript};

fn asked(said: &str, files: &[(&str, &str)]) -> Entry {
    let files = files
        .iter()
        .map(|(name, text)| format!("\n\n<document name=\"{name}\">\n{text}\n</document>"));
    entry(false, &(said.to_owned() + &Vec::from_iter(files).concat()))
}

/// The passages, and the last message of the prompt.
fn shown(history: &[Entry]) -> (Vec<Passage>, String) {
    let (transcript, mut answer) = (Transcript::new(history), Entry::default());
    let plan = transcript.plan(&answer, BUDGET);
    answer.notes.passages = transcript.search(plan).choose(plan.passage_tokens);
    let (messages, tokens) = transcript.messages(plan, &answer, |_| None);
    assert!(tokens <= BUDGET.room());
    let last = messages.last().unwrap()["content"].as_str().unwrap();
    (answer.notes.passages, last.to_owned())
}

#[test]
fn follow_ups_keep_their_passage_and_a_new_subject_gets_its_own() {
    let text = format!("Bicycles go in the cellar.\n\n{}", lease(300));
    let mut history = vec![attached("May I keep parrots?", &text)];
    for follow_up in [
        "Which clause of the flat's order says so?",
        "Is the tenant sure?",
        "为什么？",
    ] {
        history.extend([entry(true, "Hm."), entry(false, follow_up)]);
        assert!(shown(&history).1.contains("Parrots need"), "{follow_up}");
    }
    history.extend([entry(true, "Hm."), entry(false, "Where do bicycles go?")]);
    assert!(shown(&history).1.contains("in the cellar"));
}

#[test]
fn a_summary_is_of_the_named_file_from_its_beginning_to_its_end() {
    let (report, minutes) = (
        lease(300) + " It took ten minutes.",
        "Anna spoke.\n\n".repeat(3_000),
    );
    let files = [("report.pdf", &*report), ("Minutes.txt", &*minutes)];
    for question in ["Summarise minutes.txt", "总结MINUTES.TXT"] {
        let (passages, _) = shown(&[asked(question, &files)]);
        assert!(passages.iter().all(|it| it.document == "Minutes.txt"));
        assert!(passages[0].percent == 0 && passages.last().unwrap().percent > 70);
        assert_eq!(passages[0].document_bytes, minutes.len());
    }
    let (passages, _) = shown(&[asked("Summarise both", &files)]);
    let count = passages
        .iter()
        .filter(|it| it.document == "report.pdf")
        .count();
    assert!(count.abs_diff(passages.len() / 2) <= 1);
}

#[test]
fn a_page_is_found_by_its_number() {
    let page = |at| format!("[Page {at}]\n\nSee 31 and 32.\n\n{}\n\n", lease(3));
    let text = Vec::from_iter((1..60).map(page)).concat();
    for (question, pages) in [
        ("Translate page 31", &[31][..]),
        ("Übersetze Seiten 31-32 in 3 Sätzen", &[31, 32]),
        ("Compare pp. 7 and 40.", &[7, 40]),
        ("请翻译第３１页", &[31]),
        ("ترجم الصفحة ٣١", &[31]),
    ] {
        let (passages, last) = shown(&[attached(question, &text)]);
        for page in pages {
            let own = passages.iter().filter(|it| it.page == *page);
            let own = Vec::from_iter(own.map(|it| &*it.text)).join("\n\n");
            assert!(
                own.starts_with("[Page") && own.ends_with("consent."),
                "{question}: {own}"
            );
            assert!(last.contains(&format!("lease.pdf, page {page}")));
        }
    }
    let (_, last) = shown(&[attached("Translate page 31", &lease(300))]);
    assert!(last.contains("no page numbers"));
}

#[test]
fn a_short_file_stays_whole_beside_a_long_one() {
    let files = [
        ("lease.pdf", &*lease(300)),
        ("code.txt", "The code is 4711."),
    ];
    let (passages, last) = shown(&[asked("Any pets?", &files)]);
    assert!(last.contains("code.txt\">\nThe code is 4711.\n"));
    assert!(passages.iter().all(|it| it.document == "lease.pdf"));
    assert_eq!(shown(&[asked("Summarise code.txt", &files)]).0, []);
}

#[test]
fn a_row_comes_with_its_headings() {
    let rows = |row: fn(usize) -> String| Vec::from_iter((6_000..8_000).map(row)).concat();
    let (bars, commas) = (
        rows(|it| format!("| N{it} |  | 5 |\n")),
        rows(|it| format!("N{it};;5,00\n")),
    );
    let after = lease(9);
    let sheet = format!(
        "| A |\n| --- |\n\n| Name | Debit | Credit |\n| --- | --- | --- |\n{bars}\n{after}"
    );
    for (name, text, headings) in [
        ("a.xlsx", sheet, "| Name | Debit | Credit |"),
        (
            "a.CSV",
            format!("May;;\nName;Debit;Credit\n{commas}"),
            "Name;Debit;Credit",
        ),
        (
            "export",
            format!("Name;Debit;Credit\n{commas}"),
            "Name;Debit;Credit",
        ),
    ] {
        let (passages, last) = shown(&[asked("N7777, or parrots?", &[(name, &text)])]);
        let of = |word| {
            passages
                .iter()
                .find(|it| it.text.contains(word))
                .map(|it| &*it.headings)
        };
        assert_eq!(of("N7777"), Some(headings));
        assert_eq!(of("Parrots").unwrap_or_default(), "");
        assert!(last.contains(&format!("\">\n{headings}\n")));
    }
}

#[test]
fn vectors_find_a_passage_for_a_question_in_another_language() {
    let history = [attached("宠物？", &lease(300))];
    let transcript = Transcript::new(&history);
    let mut search = transcript.search(transcript.plan(&Entry::default(), BUDGET));
    let is_near = |it: &str| it.contains("Parrots") || it.contains('宠');
    let vectors = Vec::from_iter(search.texts().map(|it| [f32::from(is_near(it)), 0.1]));
    search.add_vectors(&vectors);
    assert!(
        search
            .choose(500)
            .iter()
            .any(|it| it.text.contains("Parrots"))
    );
}
