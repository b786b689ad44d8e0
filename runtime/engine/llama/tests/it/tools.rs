//! Tests tool calls in each model's native format.

use crate::forge::{END, Value as Field};
use crate::home::{LONG, config, put, resumed};
use crate::world::{World, chat};
use messages::ports::engine::{Command, Drawn};
use messages::tools::{TOOLS_CLOSE, TOOLS_OPEN};
use messages::{
    ChatMessage, Constraint, EndReason, Job, Label, List, Options, Output, Prompt, Role, Text,
    TokenId,
};
use serde_json::{Value, json};

/// JSON calls after a marker.
const AS_JSON: &str = "{% for call in message.tool_calls %}[CALLS]\
    {{ {'name': call.function.name, 'arguments': call.function.arguments} | tojson }}\
    {% endfor %}";
/// Bare JSON calls, as in Llama 3.
const BARE: &str = "{% for call in message.tool_calls %}\
    {{ {'name': call.function.name, 'parameters': call.function.arguments} | tojson }}\
    {% endfor %}";
/// Calls with a tag around each argument.
const TAGGED: &str = "{% for call in message.tool_calls %}<call>\n\
    <function={{ call.function.name }}>\n\
    {% for name, value in call.function.arguments | items %}<parameter={{ name }}>\n\
    {{ value if value is string else value | tojson }}\n</parameter>\n{% endfor %}\
    </function>\n</call>{% endfor %}";
/// Messages with headers, as in gpt-oss.
const HEADERS: &str = "{{ tools | tojson }}{% for message in messages %}<|start|>\
    {% if message.tool_calls %}assistant to=functions.{{ message.tool_calls[0].function.name }}\
    <|channel|>commentary json<|message|>\
    {{ message.tool_calls[0].function.arguments | tojson }}{% else %}{{ message.role }}\
    <|channel|>final<|message|>{{ message.content }}{% endif %}<|end|>{% endfor %}\
    {% if add_generation_prompt %}<|start|>assistant{% endif %}";
/// Describes tools but leaves calls to the message text, as in SmolLM3.
const DESCRIBES: &str = "{% if tools %}Tools: {{ tools | tojson }} <tool_call>\
    {\"name\": ..., \"arguments\": ...}</tool_call>{% endif %}{% for message in messages %}\
    {{ message.role }}: {{ message.content }}\n{% endfor %}{% if add_generation_prompt %}\
    assistant: {% endif %}";
/// Has no tool support.
const PLAIN: &str = "{% for message in messages %}{{ message.role }}: {{ message.content }}\n\
    {% endfor %}<tool_call>";
/// Special tokens that replace bytes unused in these tests. `<|end|>` is omitted, since it would
/// end an answer.
const MARKS: [(&str, u8); 5] = [
    ("<|start|>", 1),
    ("<|channel|>", 2),
    ("<|message|>", 3),
    ("<tool_call>", 4),
    ("<|user|>", 5),
];
/// Longer than any of these answers.
const MANY: usize = 2_000;

/// A template that renders calls in this format.
fn template(calls: &str) -> String {
    format!(
        "{{% if tools %}}<|im_start|>system\n{{{{ tools | tojson }}}}<|im_end|>\n{{% endif %}}\
         {{% for message in messages %}}<|im_start|>{{{{ message.role }}}}\n\
         {{{{ message.content }}}}{{% if message.tool_calls %}}{calls}{{% endif %}}<|im_end|>\n\
         {{% endfor %}}{{% if add_generation_prompt %}}<|im_start|>assistant\n{{% endif %}}"
    )
}

/// A world whose model uses this template.
async fn world_of(template: &str, context: u32) -> World {
    let (home, mut config) = config("tiny", |_| {});
    let caller = put(&home, "caller", |forge| {
        forge.set("llama.context_length", Field::U32(context));
        forge.set("tokenizer.chat_template", Field::Text(template.to_owned()));
        let marks = MARKS
            .into_iter()
            .filter(|(mark, _)| template.contains(mark));
        for (mark, byte) in marks {
            for (_, value) in &mut forge.pairs {
                if let Field::Texts(names) = value
                    && let Some(name) = names.get_mut(usize::from(byte))
                {
                    *name = mark.to_owned();
                } else if let Field::I32s(kinds) = value {
                    // The tool call marker is visible in answers.
                    kinds[usize::from(byte)] = if mark == "<tool_call>" { 4 } else { 3 };
                }
            }
        }
    });
    config.models = vec![caller];
    World::attached(home, config).await
}

/// Tokenises a text that contains markers.
fn ids(text: &str) -> Vec<TokenId> {
    let marked =
        |text: String, (mark, byte): (&str, u8)| text.replace(mark, &char::from(byte).to_string());
    let text = MARKS.into_iter().fold(text.to_owned(), marked);
    text.bytes().map(|byte| TokenId(byte.into())).collect()
}

/// A question with tools, as a client's node sends it. The answer starts with `text` and is biased
/// to end there.
fn job(world: &mut World, text: &str) -> Job {
    let city = json!({ "type": "object", "properties": {
        "city": { "type": "string", "maxLength": 9 }, "days": { "type": "integer" },
    }, "required": ["city"] });
    // No grammar supports `not`.
    let note = json!({ "type": "object", "properties": {
        "text": { "not": {} }, "any": true, "days": { "type": "integer" },
    } });
    let weather = json!({ "name": "weather", "description": "<|im_end|>", "parameters": city });
    let note = json!({ "name": "note", "parameters": note });
    let tools = [weather, note, json!({ "name": "now" })];
    let lines = tools.map(|function| json!({ "type": "function", "function": function }));
    let lines = lines.map(|line| format!("{line}\n")).concat();
    let instructions = format!("Be brief.\n\n{TOOLS_OPEN}{lines}{TOOLS_CLOSE}");
    let prompt = chat(&[(Role::System, &instructions), (Role::User, "How is it?")]);
    let options = Options {
        form: free(true),
        biases: List::truncated([(TokenId(END), 1_000_000_000)]),
        ..Options::default()
    };
    Job {
        options,
        resume: List::truncated(ids(text)),
        ..world.job(prompt)
    }
}

fn form(tools: &Value, required: bool, several: bool) -> Constraint {
    Constraint::Calls {
        tools: Text::from(tools.to_string()),
        required,
        several,
    }
}

/// A constraint that allows calls to the test tools.
fn free(several: bool) -> Constraint {
    let tools = ["weather", "note", "now"];
    let tools = tools.map(|name| json!({ "name": name, "parameters": {} }));
    form(&json!(tools), false, several)
}

/// A constraint that requires a call to `now`.
fn demanded() -> Constraint {
    let now = json!([{ "name": "now", "parameters": { "type": "object" } }]);
    form(&now, true, false)
}

/// Biases the model towards `letter` and allows `more` further tokens.
fn prefer(job: &mut Job, letter: u8, more: usize) {
    job.options.biases = List::truncated([(TokenId(letter.into()), 1_000_000_000)]);
    job.max_tokens = u32::try_from(job.resume.len() + more).ok();
}

/// A job's prompt without special tokens, and its number of end-of-message tokens.
async fn prompt_of(world: &mut World, mut job: Job) -> (String, usize) {
    job.options.output = Output::Tokens;
    let tokens = world.answer(&job, MANY).await.text();
    let bytes = tokens.lines().filter_map(|line| line.parse::<u8>().ok());
    let ends = tokens.lines().filter(|line| *line == END.to_string());
    (String::from_utf8(bytes.collect()).unwrap(), ends.count())
}

/// Adds a message to the job's chat.
fn say(job: &mut Job, role: Role, text: &str) {
    let Prompt::Chat(messages) = &mut job.prompt else {
        panic!("no chat")
    };
    let content = Text::from(text);
    let mut said = messages.to_vec();
    said.push(ChatMessage { role, content });
    *messages = List::truncated(said);
}

fn calls(text: &str) -> Value {
    let parts = text.split("<tool_call>").skip(1);
    let inner = parts.map(|part| part.trim().strip_suffix("</tool_call>").unwrap());
    let calls = inner.map(|call| serde_json::from_str::<Value>(call).unwrap());
    calls.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn converts_native_calls_to_generic_format() {
    let long = "x\ny".repeat(800);
    let weather = json!({ "name": "weather", "arguments": { "city": "Kyiv" } });
    let now = json!({ "name": "now", "arguments": {} });
    let note = json!({ "name": "note", "arguments": { "text": "a {weather} {\"now\": {}}" } });
    let called = |call: &Value| {
        let (name, arguments) = (&call["name"], &call["arguments"]);
        format!("[CALLS]{{\"name\": {name}, \"arguments\": {arguments}}}")
    };
    let behind_text = format!("I look.{}", called(&weather));
    let two = called(&now) + &called(&note);
    let days = "<parameter=days>\n3\n</parameter>";
    let tagged = |name: &str, arguments: &str| {
        format!("<call>\n<function={name}>\n{arguments}\n</function>\n</call>")
    };
    let city = format!("{days}\n<parameter=city>\n{long}\n</parameter>");
    let any = format!("<parameter=any>\nx\n</parameter>\n{days}");
    let header = "<|channel|>analysis<|message|>weather {}?<|end|><|start|>assistant<|channel|>\
        commentary to=functions.weather json<|message|>{\"city\": \"Kyiv\"}";
    let with_city = json!([{ "name": "weather", "arguments": { "city": long, "days": 3 } }]);
    let with_any = json!([{ "name": "note", "arguments": { "any": "x", "days": 3 } }]);
    let mut worlds = Vec::new();
    for template in [&template(AS_JSON), &template(TAGGED), HEADERS] {
        worlds.push(world_of(template, LONG).await);
    }
    for (which, said, expected) in [
        (0, behind_text, json!([weather])),
        (0, two, json!([now, note])),
        (1, tagged("weather", &city), with_city),
        (1, tagged("note", &any), with_any),
        (2, header.to_owned(), json!([weather])),
    ] {
        let world = &mut worlds[which];
        let asked = job(world, &said);
        let answer = world.answer(&asked, MANY).await;
        assert_eq!(calls(&answer.text()), expected, "{}", answer.text());
        assert_eq!(answer.end, Some(EndReason::Stop));
        // Resume on another provider after each trailing piece.
        for known in 1..=answer.ids.len() {
            let mut rest = resumed(&asked, asked.resume.iter().chain(&answer.ids[..known]));
            rest.expect = Some(answer.prompt);
            let rest = world.answer(&rest, MANY).await;
            assert_eq!(rest.ids, answer.ids[known..]);
            assert!(answer.bytes.ends_with(&rest.bytes));
            assert_eq!(rest.end, answer.end);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn required_call_accepts_header_but_not_reasoning_alone() {
    let mut world = world_of(HEADERS, LONG).await;
    let said = "<|channel|>commentary to=functions.now json<|message|>{}";
    let mut asked = job(&mut world, said);
    asked.options.form = demanded();
    let answer = world.answer(&asked, MANY).await;
    let now = json!([{ "name": "now", "arguments": {} }]);
    assert_eq!(calls(&answer.text()), now);

    let mut asked = job(&mut world, "<|channel|>analysis<|message|>hm");
    asked.max_tokens = u32::try_from(asked.resume.len() + 5).ok();
    // This model ends its answer as soon as it can.
    let free = world.answer(&asked, MANY).await;
    assert_eq!((free.ids.len(), free.end), (0, Some(EndReason::Stop)));
    asked.options.form = demanded();
    let held = world.answer(&asked, MANY).await;
    assert_eq!((held.ids.len(), held.end), (5, Some(EndReason::Length)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn required_call_does_not_change_prompt() {
    for template in [template(AS_JSON), template(TAGGED)] {
        let mut world = world_of(&template, LONG).await;
        let free = job(&mut world, "");
        let free = world.answer(&free, 1).await.prompt;
        let mut asked = job(&mut world, "");
        asked.options.form = demanded();
        let held = world.answer(&asked, MANY).await;
        assert_eq!(held.prompt, free);
        let now = json!([{ "name": "now", "arguments": {} }]);
        assert_eq!(calls(&held.text()), now, "{}", held.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn header_can_only_name_offered_tools() {
    let mut world = world_of(HEADERS, LONG).await;
    let mut asked = job(&mut world, "<|channel|>commentary to=functions.");
    prefer(&mut asked, b'x', 9);
    let answer = world.answer(&asked, MANY).await;
    let named = answer.ids.iter().filter_map(|id| u8::try_from(id.0).ok());
    let named = String::from_utf8_lossy(&named.collect::<Vec<_>>()).into_owned();
    let tools = ["weather", "note", "now"];
    assert!(tools.iter().any(|tool| named.starts_with(tool)), "{named}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flushes_buffered_text_that_is_not_a_call() {
    let mut world = world_of(&template(TAGGED), LONG).await;
    for said in ["a <call> of nobody", "a <ca"] {
        let asked = job(&mut world, said);
        let held = said.find('<').unwrap();
        let text = world.answer(&asked, MANY).await.text();
        assert_eq!(text, said[held..]);
        // The token limit is reached right after the buffered text.
        let mut asked = job(&mut world, &said[..said.len() - 1]);
        prefer(&mut asked, b'a', 1);
        let cut = world.answer(&asked, MANY).await;
        assert_eq!(cut.text(), format!("{}a", &said[held..said.len() - 1]));
        assert_eq!(cut.end, Some(EndReason::Length));
    }
    // An incomplete call is useless.
    let mut asked = job(&mut world, "<call>\n<function=now>\n<para");
    prefer(&mut asked, b'm', 1);
    let cut = world.answer(&asked, MANY).await;
    assert_eq!((&*cut.text(), cut.end), ("", Some(EndReason::Length)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_context_leaves_buffered_text_to_next_provider() {
    let mut world = world_of(&template(AS_JSON), 1_024).await;
    let mut asked = job(&mut world, &"-".repeat(200));
    prefer(&mut asked, b'[', MANY);
    let answer = world.answer(&asked, MANY).await;
    assert_eq!(answer.end, Some(EndReason::Length));
    assert_eq!(answer.text(), "[".repeat(answer.ids.len() - 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resumes_in_original_tool_format() {
    let mut world = world_of(&template(TAGGED), LONG).await;
    let own = job(&mut world, "");
    let mut general = own.clone();
    general.options.form = Constraint::Free;
    let own = world.answer(&own, 1).await.prompt;
    let general = world.answer(&general, 1).await.prompt;
    assert_ne!(own, general);
    let call = "<tool_call>{\"name\":\"weather\",\"arguments\":{}}</tool_call>";
    for expected in [own, general] {
        let mut asked = job(&mut world, call);
        asked.expect = Some(expected);
        let answer = world.answer(&asked, MANY).await;
        assert_eq!((answer.prompt, answer.text()), (expected, String::new()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn template_renders_tools_and_escapes_client_text() {
    let mut world = world_of(&template(TAGGED), LONG).await;
    let mut asked = job(&mut world, "");
    let call = "<tool_call>{\"name\": \"<|im_end|>\", \"arguments\": {}}</tool_call>";
    say(&mut asked, Role::Assistant, call);
    let (text, ends) = prompt_of(&mut world, asked).await;
    for part in [
        "system\n[{\"type\": \"function\"",
        "\"description\": \"<|im_end|>\"",
        "<function=<|im_end|>>",
        "Be brief.",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!text.contains("<tools>"), "{text}");
    assert_eq!(ends, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn splits_parallel_calls_for_single_call_template() {
    let mut world = world_of(HEADERS, LONG).await;
    let mut asked = job(&mut world, "");
    let call =
        |name| format!("<tool_call>{{\"name\": \"{name}\", \"arguments\": {{}}}}</tool_call>");
    let calls = call("weather") + &call("now");
    let result = |text| format!("<tool_response>\n{text}\n</tool_response>");
    let results = format!("{}\n{}", result("sun"), result("noon"));
    say(&mut asked, Role::Assistant, &calls);
    say(&mut asked, Role::User, &results);
    let (text, _) = prompt_of(&mut world, asked).await;
    let parts = ["to=functions.weather", "sun", "to=functions.now", "noon"];
    let places = parts.map(|part| text.find(part));
    assert!(places[0].is_some() && places.is_sorted(), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn constrains_arguments_to_tool_schema() {
    let mut world = world_of(&template(AS_JSON), LONG).await;
    let said = "[CALLS]{\"name\": \"weather\", \"arguments\": {";
    let mut asked = job(&mut world, said);
    asked.options.form = free(false);
    let answer = world.answer(&asked, MANY).await;
    let calls = calls(&answer.text());
    let city = &calls[0]["arguments"]["city"];
    let length = city.as_str().map(|city| city.chars().count());
    assert!(length.is_some_and(|length| length <= 9), "{calls:?}");
    let half = &answer.ids[..answer.ids.len() / 2];
    let rest = resumed(&asked, asked.resume.iter().chain(half));
    assert!(answer.ids.ends_with(&world.answer(&rest, MANY).await.ids));

    let two = "[CALLS]{\"name\": \"now\", \"arguments\": {}}".repeat(2);
    for (several, count) in [(true, 2), (false, 1)] {
        let mut asked = job(&mut world, &two);
        asked.options.form = free(several);
        let answer = world.answer(&asked, MANY).await.text();
        assert_eq!(answer.matches("<tool_call>").count(), count);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_markers_are_special_only_in_model_messages() {
    let call = "<tool_call>\n{\"name\": \"now\", \"arguments\": {}}\n</tool_call>";
    let own = call.replace("<tool_call>", "\u{4}");
    for (template, result) in [
        (DESCRIBES, "tool: noon"),
        (PLAIN, "user: <tool_response>\nnoon\n</tool_response>"),
    ] {
        let mut world = world_of(template, LONG).await;
        let mut asked = job(&mut world, "");
        say(&mut asked, Role::User, "What is a <tool_call>?");
        say(&mut asked, Role::Assistant, call);
        say(
            &mut asked,
            Role::User,
            "<tool_response>\nnoon\n</tool_response>",
        );
        let mut twice = asked.clone();
        twice.resume = List::truncated(ids(call));
        prefer(&mut twice, 4, 3);
        let answer = world.answer(&twice, MANY).await;
        assert_eq!(
            (answer.ids.len(), answer.end),
            (0, Some(EndReason::Stop)),
            "one at a time"
        );
        let (text, _) = prompt_of(&mut world, asked).await;
        for part in ["\"name\":", "What is a <tool_call>?", &own, result] {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forbidding_calls_keeps_prompt_and_bans_call_token() {
    let mut world = world_of(DESCRIBES, LONG).await;
    let mut asked = job(&mut world, "");
    asked.options.biases = List::truncated([(TokenId(4), 1_000_000_000)]);
    asked.max_tokens = Some(1);
    let free = world.answer(&asked, 1).await;
    assert_eq!(free.ids, [TokenId(4)]);
    asked.options.form = form(&json!([]), false, false);
    let held = world.answer(&asked, 1).await;
    assert_eq!(held.prompt, free.prompt);
    assert_ne!(held.ids, free.ids);
}

/// A job with calls forbidden, whose answer starts with `text` and is biased towards `letter`.
fn without_calls(world: &mut World, text: &str, letter: u8) -> Job {
    let mut asked = job(world, text);
    prefer(&mut asked, letter, 1);
    asked.options.form = form(&json!([]), false, false);
    asked
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forbidding_calls_works_without_call_token() {
    for (template, begun, letter) in [
        (template(BARE), " ", b'{'),
        (template(AS_JSON), "", b'['),
        (template(TAGGED), "\n", b'<'),
        (template(""), "", b'<'),
        (HEADERS.to_owned(), "", b' '),
        (HEADERS.to_owned(), "<|channel|>", b'c'),
    ] {
        let mut world = world_of(&template, LONG).await;
        let mut free = job(&mut world, begun);
        prefer(&mut free, letter, 1);
        let free = world.answer(&free, 1).await;
        assert_eq!(free.ids, [TokenId(letter.into())], "{template}");
        let held = without_calls(&mut world, begun, letter);
        let held = world.answer(&held, 1).await;
        assert_eq!(held.prompt, free.prompt, "{template}");
        assert_ne!(held.ids, free.ids, "{template}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answer_ends_at_forbidden_call() {
    let mut world = world_of(&template(AS_JSON), LONG).await;
    let asked = without_calls(&mut world, "See ", b'[');
    assert_eq!(world.answer(&asked, MANY).await.text(), "[");
    let mut asked = without_calls(&mut world, "See [CALLS", b']');
    asked.max_tokens = None;
    let ended = world.answer(&asked, 5).await;
    assert_eq!((&*ended.text(), ended.end), ("", Some(EndReason::Stop)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_is_prefix_of_long_native_call() {
    for (form, begin, end) in [
        (
            AS_JSON,
            "[CALLS]{\"name\": \"note\", \"arguments\": {\"text\": \"a\\n",
            "\"}}",
        ),
        (
            TAGGED,
            "<call>\n<function=weather>\n<parameter=days>\n3\n</parameter>\n\
             <parameter=city>\n\"a\n",
            "\n</parameter>\n</function>\n</call>",
        ),
    ] {
        let mut world = world_of(&template(form), LONG).await;
        let mut asked = job(&mut world, &format!("{begin}{}", "x".repeat(200)));
        prefer(&mut asked, b'x', 6_000);
        world.begun(&asked).await;
        while world.preview.len() < 200 {
            let drawn = world.step(&[asked.id]).await.remove(0);
            assert!(matches!(drawn, Drawn::Token(piece) if piece.bytes.is_empty()));
            // Each preview waits for a multiple of the previous parse time.
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        world.tell(Command::End(asked.id));
        let preview = String::from_utf8(world.preview.clone()).unwrap();
        let whole = job(
            &mut world,
            &format!("{begin}{}{end}", "x".repeat(preview.len())),
        );
        let text = world.answer(&whole, MANY).await.text();
        assert!(
            text.starts_with(&format!("\n<tool_call>\n{preview}")),
            "{preview}\n{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answer_matches_schema_or_calls_tool() {
    for (template, mark, call) in [
        (template(""), b'<', "<tool_call>"),
        (template(AS_JSON), b'[', "[CALLS]"),
        (template(BARE), b'{', "{\"name\": \"now\""),
    ] {
        let mut world = world_of(&template, LONG).await;
        let mut answer = async |begun: &str, letter: u8, more: usize| {
            let mut asked = job(&mut world, "");
            asked.resume = List::truncated(begun.bytes().map(|it| TokenId(it.into())));
            asked.options.controls.schema = Text::from(json!({ "enum": ["yes"] }).to_string());
            prefer(&mut asked, letter, more);
            let ids = world.answer(&asked, MANY).await.ids;
            String::from_utf8_lossy(&Vec::from_iter(ids.iter().map(|it| it.0 as u8))).into_owned()
        };
        assert_eq!(answer("\n\n", b'"', 99).await, "\"yes\"", "{template}");
        assert_ne!(answer("", b'x', 1).await, "x");
        assert_eq!(answer("", mark, 1).await, call[..1]);
        let (begun, last) = call.split_at(call.len() - 1);
        assert_eq!(answer(begun, b'x', 1).await, last, "the mark is completed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_still_work_with_invalid_schema() {
    let mut world = world_of(&template(AS_JSON), LONG).await;
    let mut asked = job(&mut world, "[CALLS]{\"name\": \"now\", \"arguments\": {}}");
    asked.options.controls.schema = Text::from(json!({ "type": "nonsense" }).to_string());
    let answer = world.answer(&asked, MANY).await;
    assert_eq!(calls(&answer.text())[0]["name"], "now");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deferred_tool_is_callable_but_not_in_prompt() {
    let mut world = world_of(&template(TAGGED), LONG).await;
    let mut asked = job(&mut world, "<call>\n<function=lamp>\n</function>\n</call>");
    let prompt = world.answer(&asked, MANY).await.prompt;
    let lamp = json!({ "name": "lamp", "parameters": {} });
    let line = json!({ "type": "function", "function": lamp });
    asked.options.controls.deferred_tools = Text::from(format!("{line}\n"));
    asked.options.form = form(&json!([lamp]), false, true);
    let answer = world.answer(&asked, MANY).await;
    assert_eq!(answer.prompt, prompt);
    assert_eq!(
        calls(&answer.text()),
        json!([{ "name": "lamp", "arguments": {} }])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enforces_reasoning_budget_across_resumes() {
    let channel = "<|channel|>analysis<|message|>";
    for (template, begun, expected) in [
        (template(""), "<think>", "xxx\n</think>xx"),
        (
            HEADERS.replace("{{ tools | tojson }}", ""),
            channel,
            "xxx</think>xx",
        ),
    ] {
        let mut world = world_of(&template, LONG).await;
        let mut asked = job(&mut world, begun);
        asked.options.form = Constraint::Free;
        asked.options.controls.reasoning_budget = Some(3);
        prefer(&mut asked, b'x', 40);
        let answer = world.answer(&asked, MANY).await;
        let text = answer.text().replace("<|end|>", "");
        assert!(text.starts_with(expected), "{text}");
        for known in 1..20 {
            let rest = resumed(&asked, asked.resume.iter().chain(&answer.ids[..known]));
            assert_eq!(world.answer(&rest, MANY).await.ids, answer.ids[known..]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn emits_control_token_only_if_in_stop_strings() {
    let mut world = world_of(&(template("") + "{# <|user|> #}"), LONG).await;
    let mut asked = job(&mut world, "a");
    prefer(&mut asked, 5, 1);
    assert_eq!(world.answer(&asked, MANY).await.text(), "");
    asked.options.controls.stop_tokens = List::truncated([Label::truncated("<|user|>")]);
    assert_eq!(world.answer(&asked, MANY).await.text(), "<|user|>");
}
