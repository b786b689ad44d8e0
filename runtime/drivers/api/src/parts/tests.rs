use super::*;

fn reader() -> Reader {
    Reader::new(["get", "put"].map(|name| (name.to_owned(), true)).to_vec())
}

/// The thoughts, and the text with its calls, of an answer that comes in pieces of `length`
/// characters.
fn read(text: &str, length: usize) -> (String, String) {
    let (mut reader, mut thoughts, mut rest) = (reader(), String::new(), String::new());
    let mut emit = |part: Part<'_>| match part {
        Part::Thoughts(text) => {
            assert!(rest.is_empty(), "{text}");
            thoughts.push_str(&text);
        }
        Part::Text(text) => rest.push_str(&text),
        Part::Arguments { .. } => panic!("this reader does not stream"),
        Part::Call(call) => rest += &format!("{}({})", call.name, call.arguments),
    };
    let characters: Vec<char> = text.chars().collect();
    for piece in characters.chunks(length) {
        reader.feed(&piece.iter().collect::<String>(), &mut emit);
    }
    reader.finish(EndReason::Stop, &mut emit);
    (thoughts, rest)
}

#[test]
fn thoughts_and_calls_come_apart_from_the_text_however_it_is_cut() {
    let get = r#"<tool_call>{"name": "get", "arguments": {"a": "ä </tool_call>"}}</tool_call>"#;
    let called = r#"get({"a": "ä </tool_call>"})"#;
    let put = "<tool_call>\n{\"name\":\"put\"}\n</tool_call>";
    let two = "<tool_call>{\"name\":\"put\"}{\"name\":\"get\"}</tool_call>";
    let bare = "{\"name\": \"get\", \"parameters\": \"{\\\"a\\\":1}\"}";
    for (text, thoughts, rest) in [
        ("<think>hm</think>\n\nHello\n", "hm", "Hello\n"),
        ("\n<think>éa < b </thin </think>x", "éa < b </thin ", "x"),
        ("<think></think>Hello", "", "Hello"),
        ("<think>cut off</th", "cut off</th", ""),
        (
            "<think>a</think>b<think>c</think>",
            "a",
            "b<think>c</think>",
        ),
        (&format!("<think>a</think>\n{put}"), "a", "put({})"),
        (get, "", called),
        (&format!("{put} done <tool"), "", "put({})done <tool"),
        (&format!("a {put} b"), "", "aput({})\nb"),
        ("<tool_call>{\"name\":\"put\"}", "", "put({})"),
        (two, "", "put({})get({})"),
        (bare, "", "get({\"a\":1})"),
        // Not the whole answer, so another call is looked for.
        (
            &format!("{{\"name\": \"get\"}} it\n{put}"),
            "",
            "{\"name\": \"get\"} itput({})",
        ),
        (
            &format!("I look.\n\n{get}\n{put}\n"),
            "",
            &format!("I look.{called}put({{}})"),
        ),
    ] {
        for length in 1..=text.chars().count() {
            let wanted = (thoughts.to_owned(), rest.to_owned());
            assert_eq!(read(text, length), wanted, "{length}");
        }
    }
    for text in [
        "",
        "Hello <b> {}\n",
        "  <thi",
        "<thinking> is a word",
        "I write <think>x</think>",
        "<tool_call>nothing",
        "a <tool_call>{\"name\":\"other\"}</tool_call> b",
        "{\"name\": \"Ann\"}",
        "{\"name\": \"get\"} it",
        "<tool_call>{\"name\":\"get\",\"arguments\":[1]}</tool_call>",
    ] {
        for length in 1..=text.chars().count().max(1) {
            assert_eq!(read(text, length), (String::new(), text.to_owned()));
        }
    }
}

/// Texts made of fragments of calls, in any order: nothing is lost, however the texts are cut.
#[test]
fn any_text_reads_the_same_in_one_piece_and_in_many() {
    const PIECES: [&str; 12] = [
        CALL_OPEN,
        CALL_CLOSE,
        "{\"name\": \"get\", \"arguments\": {}}",
        "{\"name\":\"put\"}",
        "{\"name\": \"",
        "<tool",
        "\n",
        " ",
        "text",
        "\u{e4}\u{1f310}",
        "\"",
        "}",
    ];
    let mut random = kernel::Entropy::from_seed([16; 32]);
    for _ in 0..2_000 {
        let count = random.number() % 8;
        let text: String = (0..count)
            .map(|_| PIECES[(random.number() % PIECES.len() as u64) as usize])
            .collect();
        let whole = read(&text, text.chars().count().max(1));
        let cut = read(&text, 1 + (random.number() % 5) as usize);
        assert_eq!(cut, whole, "{text}");
        if !whole.1.contains("({") {
            assert_eq!(whole.1, text);
        }
    }
}

#[test]
fn the_beginning_of_a_call_is_not_shown_where_the_answer_was_cut() {
    let call = "<tool_call>{\"name\":\"put\",\"arguments\":{}}</tool_call>\n";
    for (before, begun) in [("", "<tool_call>{\"na"), (call, "<")] {
        for (why, shown) in [(EndReason::Length, ""), (EndReason::Stop, begun)] {
            let answer = format!("{before}{begun}");
            let whole = Whole::read(&answer, &[("put".to_owned(), true)], why);
            assert_eq!(whole.text, shown, "{answer}");
            assert_eq!(whole.calls.len(), usize::from(!before.is_empty()));
        }
    }
}

#[test]
fn a_call_that_the_client_forbids_reaches_nobody() {
    let call = "I look.\n<tool_call>{\"name\":\"put\",\"arguments\":{}}</tool_call>";
    for (answer, text) in [(call, "I look."), ("{\"name\":\"put\"}", "")] {
        let whole = Whole::read(answer, &[("put".to_owned(), false)], EndReason::Stop);
        assert_eq!((&*whole.text, whole.calls.len()), (text, 0));
    }
}

#[test]
fn arguments_that_no_program_has_a_value_for_are_an_object_all_the_same() {
    for arguments in ["{\"a\":\"\\ud83d\"}", "{\"a\":1e999}", "{\"a\":1}"] {
        let call = Call {
            name: String::new(),
            arguments: arguments.to_owned(),
        };
        assert!(call.object().is_object(), "{arguments}");
    }
}

#[test]
fn without_tools_nothing_is_held_back_but_some_blanks_at_the_beginning() {
    for first in ["<tool_call>", &" ".repeat(BLANKS_MAX)] {
        let mut reader = Reader::default();
        for text in [first, "{\"name\"", " "] {
            let mut count = 0;
            reader.feed(text, &mut |part| {
                assert_eq!(part, Part::Text(text.into()));
                count += 1;
            });
            assert_eq!(count, 1);
        }
    }
}

#[test]
fn a_long_call_is_read_in_time_that_grows_with_it() {
    let call = "{\"name\":\"put\",\"arguments\":{\"a\":\"";
    // Models that are stuck write blanks.
    for (begin, more, end) in [(call, "text", "\"}}"), ("", "    ", "{\"name\":\"put\"}")] {
        let (mut reader, mut count) = (reader(), 0);
        let mut emit = |_: Part<'_>| count += 1;
        reader.feed(&format!("<tool_call>{begin}"), &mut emit);
        for _ in 0..1_000_000 {
            reader.feed(more, &mut emit);
        }
        reader.feed(&format!("{end}</tool_call>"), &mut emit);
        assert_eq!(count, 1);
    }
}

/// The streamed arguments and the whole calls of an answer that comes a character at a time after
/// this preview, and whether it is broken.
fn stream(preview: &str, text: &str, why: EndReason) -> (String, usize, bool) {
    let (mut reader, mut sent, mut calls) = (Reader::streaming(reader().tools), String::new(), 0);
    let mut emit = |part: Part<'_>| match part {
        Part::Arguments { more, .. } => sent.push_str(more),
        Part::Call(_) => calls += 1,
        Part::Text(_) | Part::Thoughts(_) => {}
    };
    reader.preview(preview, &mut emit);
    for character in text.chars() {
        reader.feed(&character.to_string(), &mut emit);
    }
    reader.finish(why, &mut emit);
    (sent, calls, reader.is_broken())
}

fn long_call() -> (String, String) {
    let open = format!(
        r#"{{"a": {{"b": 1}}, "c": "{}""#,
        r#"ä}\"\\ </tool_call>"#.repeat(12)
    );
    (format!(r#"{{"name": "put", "arguments": {open}}}}}"#), open)
}

#[test]
fn streamed_arguments_are_never_valid_json_before_the_call_is_whole() {
    let (call, open) = long_call();
    let text = format!("<tool_call>{call}</tool_call>");
    assert_eq!(
        stream("", &text.repeat(2), EndReason::Stop),
        (open.repeat(2), 2, false)
    );
    for (cut, _) in call.char_indices() {
        let text = format!("<tool_call>{}", &call[..cut]);
        for why in [EndReason::Length, EndReason::Stop] {
            let (sent, calls, is_broken) = stream("", &text, why);
            assert!(open.starts_with(&sent) && calls == 0, "{text}");
            assert_eq!(is_broken, !sent.is_empty() && why == EndReason::Stop);
        }
    }
    let unknown = text.replace("put", "other");
    assert_eq!(
        stream("", &unknown, EndReason::Stop),
        (String::new(), 0, false)
    );
}

#[test]
fn a_preview_counts_only_if_the_same_call_follows() {
    let (call, open) = long_call();
    let text = format!("\n<tool_call>\n{call}\n</tool_call>");
    for (text, why, calls, is_broken) in [
        (text.clone(), EndReason::Stop, 1, false),
        (text.replace("put", "get"), EndReason::Stop, 0, true),
        (text.replace('1', "2"), EndReason::Stop, 0, true),
        (String::new(), EndReason::Stop, 0, true),
        ("\n".to_owned(), EndReason::Length, 0, false),
    ] {
        assert_eq!(stream(&call, &text, why), (open.clone(), calls, is_broken));
    }
}
