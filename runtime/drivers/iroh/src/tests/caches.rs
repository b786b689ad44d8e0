//! Questions about caches between two drivers: whose questions reach a worker.

use super::world::{Event, Node, pair, visit};
use crate::shared::is_refused;
use messages::inference_worker::Input;
use messages::ports::transport::Command;
use messages::wire::cache::{Answer, CACHE_ALPN, PIECE_BYTES_MAX, Part, Piece, Question, Span};
use messages::{Address, DeviceId, Digest, Message, Token};

const DEVICE: DeviceId = DeviceId(0);
const QUESTION: Question = Question {
    device: DEVICE,
    token: Token(1),
    part: Part::Piece(Span {
        offset: 0,
        length: PIECE_BYTES_MAX,
    }),
};

async fn provider(secret: u8) -> Node {
    let mut node = Node::start(secret).await;
    node.probe(Address::Worker(DEVICE)).await;
    node
}

fn for_worker(event: &Event) -> Option<Input> {
    match event {
        Event::Message(Message::Worker(DEVICE, input)) => Some(input.clone()),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_gets_the_workers_answer_once_it_is_admitted() {
    let (mut target, mut source) = (provider(1).await, provider(2).await);
    let ask = Command::AskForCache(DEVICE, source.id, QUESTION);
    target.command(ask.clone());
    let refused = Input::Answered(source.id, QUESTION, Answer::Refused);
    assert_eq!(target.expect("a refusal", for_worker).await, refused);

    pair(&mut target, &mut source).await;
    target.command(ask);
    let asked = source.expect("a question", for_worker).await;
    assert_eq!(asked, Input::Asked(target.id, QUESTION));
    let largest = Piece(vec![7; PIECE_BYTES_MAX as usize].into());
    let piece = Answer::Piece(Digest([1; 32]), largest);
    source.command(Command::GiveCache(target.id, QUESTION, piece.clone()));
    let answered = target.expect("a piece", for_worker).await;
    assert_eq!(answered, Input::Answered(source.id, QUESTION, piece));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strangers_question_reaches_no_worker() {
    let mut source = provider(2).await;
    let (endpoint, _) = visit(&source).await;
    let conn = endpoint.connect(source.at(), CACHE_ALPN).await.unwrap();
    if let Ok((mut send, _)) = conn.open_bi().await {
        let _ = send
            .write_all(&messages::wire::files::encode(&QUESTION))
            .await;
        let _ = send.finish();
    }
    conn.closed().await;
    assert!(is_refused(&conn), "{:?}", conn.close_reason());
    assert!(!source.saw(|it| for_worker(it).is_some()));
}
