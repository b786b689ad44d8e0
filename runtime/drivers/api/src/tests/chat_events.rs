//! Answers as an actor streams them.

use super::*;
use messages::ports::gateway::Command;
use messages::request_proxy::Failure;
use messages::{Chat, ChatEvent, ChatRequest, ModelError, NodeId, ToolCall};
use tokio::sync::mpsc;

fn request(script: &str) -> ChatRequest {
    ChatRequest::from(Chat::new("scripted").user(script)).tool("get", "Gets it.", "{}")
}

async fn events_of(
    front: &crate::Front,
    request: &ChatRequest,
) -> (Vec<ChatEvent>, Option<ModelError>) {
    let (sender, mut receiver) = mpsc::channel(64);
    let (ended, mut events) = {
        let (_narrowing, audience) = tokio::sync::watch::channel(messages::Audience::default());
        (
            front.stream_chat(request, sender, audience).await,
            Vec::new(),
        )
    };
    receiver.recv_many(&mut events, 64).await;
    events.retain(|it| !matches!(it, ChatEvent::Named(..) | ChatEvent::Model(..)));
    (events, ended.err())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reasoning_text_and_calls_are_told_apart() {
    let stage = Stage::new().await;
    let call = r#"<tool_call>{"name": "get", |"arguments": {"a": 1}}</tool_call>"#;
    let request = request(&format!("say <think>hm</think>|Look.|{call}"));
    let (mut events, error) = events_of(&stage.front, &request).await;
    assert_eq!(error, None);
    assert!(matches!(events.pop(), Some(ChatEvent::Done { .. })));
    let call = ToolCall {
        name: "get".into(),
        arguments: r#"{"a": 1}"#.into(),
    };
    let expected = [
        ChatEvent::SeenBy(ME),
        ChatEvent::ServedBy(ME),
        ChatEvent::Reasoning("hm".into()),
        ChatEvent::Text("Look.".into()),
        ChatEvent::Call(call),
    ];
    assert_eq!(events, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_reach_the_model_and_a_node_that_has_refused_is_named_before_the_error() {
    let (mut stage, other) = (Stage::new().await, NodeId([4; 32]));
    let call = ToolCall {
        name: "get".into(),
        arguments: "{}".into(),
    };
    let mut asked = request("The task.").result(call, "forty-two");
    asked.chat = asked.chat.user("silent");
    let front = stage.front.clone();
    let ((events, error), ()) = tokio::join!(events_of(&front, &asked), async {
        let job = stage.next_job().await;
        let said = super::probes::said(&job.prompt);
        assert!(said.iter().any(|it| it.1.contains("forty-two")), "{said:?}");
        let (request, nodes, are_helpers) = (job.id.request, vec![other], false);
        stage.tell(Command::Seen {
            request,
            nodes,
            are_helpers,
        });
        let why = Failure::Internal;
        stage.tell(Command::Failed { request, why });
    });
    let [.., seen, ChatEvent::Failed { .. }] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(*seen, ChatEvent::SeenBy(other));
    assert!(error.is_some());

    let broken = request("x").tool("bad", "", "{");
    let error = events_of(&front, &broken).await.1.unwrap();
    assert!(error.message.contains("tool bad"), "{error}");
}
