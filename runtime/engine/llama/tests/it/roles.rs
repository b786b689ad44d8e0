//! Tests arbitrary message orders against templates that require a fixed one.

use crate::forge::Value as Field;
use crate::home::{LONG, config, put};
use crate::world::{World, chat};
use messages::tools::{TOOLS_CLOSE, TOOLS_OPEN};
use messages::{Constraint, EndReason, Job, Output, Role, Text};

/// Like Qwen 3.5: the system message must come first, and a user message is required.
const STRICT: &str = "{% set found = namespace(question=false) %}{% for m in messages %}\
    {% if m.role == 'system' and not loop.first %}\
    {{ raise_exception('System message must be at the beginning.') }}{% endif %}\
    {% if m.role == 'user' and not m.content.startswith('<tool_response>') %}\
    {% set found.question = true %}{% endif %}{% endfor %}{% if not found.question %}\
    {{ raise_exception('No user query found in messages.') }}{% endif %}\
    {% for m in messages %}[{{ m.role }}:{{ m.content }}]{% endfor %}";
/// Like Gemma and older Mistral models: user and assistant must alternate.
const IN_TURNS: &str = "{% for m in messages if m.role != 'system' %}\
    {% if (m.role == 'user') != (loop.index0 % 2 == 0) %}\
    {{ raise_exception('Conversation roles must alternate user/assistant') }}{% endif %}\
    {% endfor %}{% for m in messages %}[{{ m.role }}:{{ m.content }}]{% endfor %}";
/// Like SmolLM3: later system messages are silently dropped.
const SILENT: &str = "{% for m in messages %}{% if loop.first or m.role != 'system' %}\
    [{{ m.role }}:{{ m.content }}]{% endif %}{% endfor %}";
/// Like Llama 3.1: text alongside a tool call is dropped.
const CALLS_ALONE: &str = "{{ tools | tojson }}{% for m in messages %}[{{ m.role }}:\
    {% if m.tool_calls %}{{ {'name': m.tool_calls[0].function.name} | tojson }}\
    {% else %}{{ m.content }}{% endif %}]{% endfor %}";
/// Like Mistral Nemo: the system message is only rendered before a final user message.
const TURNS_ALONE: &str = "{{ tools | tojson }}\
    {% set turns = messages | rejectattr('role', 'equalto', 'system') | list %}\
    {% set ns = namespace(index=0) %}{% for m in turns %}\
    {% if m.role != 'tool' and not m.tool_calls %}\
    {% if (m.role == 'user') != (ns.index % 2 == 0) %}\
    {{ raise_exception('roles must alternate') }}{% endif %}\
    {% set ns.index = ns.index + 1 %}{% endif %}{% endfor %}{% for m in turns %}[{{ m.role }}:\
    {% if loop.last and m.role == 'user' and messages[0].role == 'system' %}\
    {{ messages[0].content }}|{% endif %}\
    {% if m.tool_calls %}{{ {'name': m.tool_calls[0].function.name} | tojson }}\
    {% else %}{{ m.content }}{% endif %}]{% endfor %}";
const NEVER: &str = "{% if messages[0].role %}{{ raise_exception('not today') }}{% endif %}";

async fn world_of(template: Option<&str>) -> World {
    let (home, mut config) = config("tiny", |_| {});
    config.models = vec![put(&home, "strict", |forge| {
        forge.set("llama.context_length", Field::U32(LONG));
        match template {
            Some(template) => {
                forge.set("tokenizer.chat_template", Field::Text(template.to_owned()));
            }
            None => forge
                .pairs
                .retain(|(name, _)| name != "tokenizer.chat_template"),
        }
    })];
    World::attached(home, config).await
}

/// A conversation's rendered prompt.
async fn prompt_of(world: &mut World, mut job: Job) -> String {
    job.options.output = Output::Tokens;
    let tokens = world.answer(&job, 2_000).await.text();
    let bytes = tokens.lines().filter_map(|line| line.parse::<u8>().ok());
    String::from_utf8(bytes.collect()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepts_any_role_order_without_losing_text() {
    use Role::{Assistant, System, User};
    // An agent with two initial system messages and a later one.
    let agent = [
        (System, "a"),
        (System, "b"),
        (User, "c"),
        (System, "d"),
        (User, "e"),
    ];
    // The tail of a truncated history.
    let rest = [
        (System, "a"),
        (Assistant, "b"),
        (User, "<tool_response>\nc\n</tool_response>"),
    ];
    let greeted = [(Assistant, "a"), (User, "b"), (User, "c")];
    for (template, messages, expected) in [
        (STRICT, &agent[..], "[system:a\n\nb][user:c\n\nd\n\ne]"),
        (IN_TURNS, &agent, "[system:a\n\nb][user:c\n\nd\n\ne]"),
        (SILENT, &agent, "[system:a\n\nb][user:c\n\nd\n\ne]"),
        (
            STRICT,
            &rest,
            "[system:a][user:\u{2026}][assistant:b][user:<tool_response>\nc\n</tool_response>]",
        ),
        (
            IN_TURNS,
            &greeted,
            "[user:\u{2026}][assistant:a][user:b\n\nc]",
        ),
        // An order that the template accepts is left unchanged.
        (STRICT, &greeted, "[assistant:a][user:b][user:c]"),
    ] {
        let mut world = world_of(Some(template)).await;
        let job = world.job(chat(messages));
        assert_eq!(prompt_of(&mut world, job).await, expected);
    }
    let mut world = world_of(Some(NEVER)).await;
    let job = world.job(chat(&agent));
    let refused = format!("{:?}", world.begin(&job).await);
    assert!(refused.contains("not today"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_text_that_template_drops_next_to_tool_call() {
    let tool = "{\"type\":\"function\",\"function\":{\"name\":\"x\"}}\n";
    let system = format!("Be brief.{TOOLS_OPEN}{tool}{TOOLS_CLOSE}");
    let call = "I look.<tool_call>\n{\"name\": \"x\", \"arguments\": {}}\n</tool_call>";
    let messages = [
        (Role::System, &*system),
        (Role::User, "q"),
        (Role::Assistant, call),
        (Role::User, "<tool_response>\nr\n</tool_response>"),
    ];
    for (template, expected) in [
        (
            CALLS_ALONE,
            "[system:Be brief.][user:q][assistant:I look.][assistant:{\"name\": \"x\"}][tool:r]",
        ),
        (
            TURNS_ALONE,
            "[user:Be brief.\n\nq][assistant:{\"name\": \"x\"}][tool:I look.\n\nr]",
        ),
    ] {
        let mut world = world_of(Some(template)).await;
        let mut job = world.job(chat(&messages));
        job.options.form = Constraint::Calls {
            tools: Text::from("[{\"name\":\"x\",\"parameters\":{}}]"),
            required: false,
            several: false,
        };
        let prompt = prompt_of(&mut world, job.clone()).await;
        assert!(prompt.ends_with(expected), "{prompt}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn model_without_template_stops_at_end_of_turn() {
    let mut world = world_of(None).await;
    let mut job = world.job(chat(&[(Role::User, "Hi")]));
    let text = " Hello\nuser";
    job.resume = messages::List::truncated(text.bytes().map(|byte| messages::TokenId(byte.into())));
    job.options.biases =
        messages::List::truncated([(messages::TokenId(b':'.into()), 1_000_000_000)]);
    job.max_tokens = Some(100);
    let answer = world.answer(&job, 100).await;
    assert_eq!(
        (answer.text(), answer.end),
        (String::new(), Some(EndReason::Stop))
    );
    // Mid-line, the same characters are ordinary text.
    let text = "a user";
    job.resume = messages::List::truncated(text.bytes().map(|byte| messages::TokenId(byte.into())));
    job.max_tokens = Some(8);
    let answer = world.answer(&job, 100).await;
    assert_eq!(
        (&*answer.text(), answer.end),
        ("::", Some(EndReason::Length))
    );
}

/// A template that renders reasoning with its own markers.
const THINKS: &str = "{% for m in messages %}{% if m.reasoning_content %}\
    ({{ m.reasoning_content }}){% endif %}[{{ m.role }}:{{ m.content }}]{% endfor %}";
/// The same, with gpt-oss's field name.
const THINKS_IN_CHANNELS: &str = "{# <|channel|> #}{% for m in messages %}{% if m.thinking %}\
    ({{ m.thinking }}){% endif %}[{{ m.role }}:{{ m.content }}]{% endfor %}";
const PLAIN: &str = "{% for m in messages %}[{{ m.role }}:{{ m.content }}]{% endfor %}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passes_reasoning_to_template_or_keeps_it_inline() {
    use Role::{Assistant, User};
    let thought = "<think>\nb\n</think>\n\nc";
    let messages = [(User, "a"), (Assistant, thought), (User, "d")];
    for (template, expected) in [
        (THINKS, "[user:a](b)[assistant:c][user:d]".to_owned()),
        (
            THINKS_IN_CHANNELS,
            "[user:a](b)[assistant:c][user:d]".to_owned(),
        ),
        (PLAIN, format!("[user:a][assistant:{thought}][user:d]")),
    ] {
        let mut world = world_of(Some(template)).await;
        let job = world.job(chat(&messages));
        assert_eq!(prompt_of(&mut world, job).await, expected);
        // The model continues from a partial answer with reasoning.
        let begun = world.job(chat(&messages[..2]));
        assert_eq!(
            prompt_of(&mut world, begun).await,
            format!("[user:a]{thought}")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quoted_tool_description_stays_user_text() {
    let mut world = world_of(Some(PLAIN)).await;
    let tool = "{\"type\":\"function\",\"function\":{\"name\":\"x\"}}\n";
    let quoted = format!("Read: {TOOLS_OPEN}{tool}{TOOLS_CLOSE}");
    let mut job = world.job(chat(&[(Role::User, &quoted)]));
    job.options.form = Constraint::Calls {
        tools: Text::from("[]"),
        required: false,
        several: false,
    };
    let prompt = prompt_of(&mut world, job).await;
    assert_eq!(prompt, format!("[user:{quoted}]"));
}
