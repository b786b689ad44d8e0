//! Files between two drivers: who gets them, and until when.

use super::world::{Event, NETWORK, Node, close, pair, visit};
use crate::Library;
use crate::shared::is_refused;
use host::Locked;
use iroh::endpoint::Connection;
use messages::ports::control::{self, Answer};
use messages::ports::transport::Command;
use messages::wire::files::{FILES_ALPN, FileAnswer, FileQuestion, PieceId};
use messages::{Address, Label, Message, ModelId, NetworkId, NodeId, QueryId};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// What was asked, in the name of which networks.
#[derive(Debug, Default)]
struct Offered {
    asked: Mutex<Vec<(Vec<NetworkId>, FileQuestion)>>,
    is_answering: AtomicBool,
    /// Whether the file was sent to the peer. Otherwise it is a model.
    is_shared: AtomicBool,
    /// Questions that are answered now, and the most that were at any time.
    now: AtomicUsize,
    most: AtomicUsize,
}

impl Library for Offered {
    fn answer(&self, networks: &[NetworkId], question: FileQuestion) -> FileAnswer {
        self.asked.locked().push((networks.to_vec(), question));
        let now = self.now.fetch_add(1, Ordering::Relaxed) + 1;
        self.most.fetch_max(now, Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(20));
        self.now.fetch_sub(1, Ordering::Relaxed);
        FileAnswer::Piece(vec![7; 1 << 20].into())
    }

    fn answer_shared(&self, _: NodeId, question: FileQuestion) -> Option<FileAnswer> {
        let is_shared = self.is_shared.load(Ordering::Relaxed);
        is_shared.then(|| self.answer(&[], question))
    }

    fn is_answering(&self) -> bool {
        self.is_answering.load(Ordering::Relaxed)
    }
}

fn question(piece: u32) -> FileQuestion {
    FileQuestion::Piece(PieceId {
        model: ModelId([3; 32]),
        file: 0,
        piece,
    })
}

async fn asking() -> (Node, Node, Arc<Offered>) {
    let offered = Arc::new(Offered::default());
    let library = Arc::clone(&offered);
    let mut a = Node::start(1).await;
    let b = Node::with(2, |config| config.library = Some(library)).await;
    a.probe(Address::Control).await;
    (a, b, offered)
}

fn ask(node: &Node, peer: NodeId, piece: u32) {
    node.command(Command::Fetch {
        query: QueryId(u64::from(piece)),
        peer,
        question: question(piece),
    });
}

async fn answer(node: &mut Node) -> Answer {
    let answer = node.expect("an answer", |event| match event {
        Event::Message(Message::Control(control::Command::Answer { answer, .. })) => {
            Some(answer.clone())
        }
        _ => None,
    });
    *answer.await
}

#[tokio::test(flavor = "multi_thread")]
async fn members_get_files_until_their_session_ends() {
    let (mut a, mut b, offered) = asking().await;
    ask(&a, b.id, 0);
    assert!(matches!(answer(&mut a).await, Answer::Refused(_)));
    let (link, _) = pair(&mut a, &mut b).await;
    for piece in 1..4 {
        ask(&a, b.id, piece);
    }
    for _ in 1..4 {
        let piece = FileAnswer::Piece(vec![7; 1 << 20].into());
        assert_eq!(answer(&mut a).await, Answer::File(piece));
    }
    let asked = offered.asked.locked().clone();
    assert_eq!(asked.len(), 3);
    assert!(asked.iter().all(|(of, _)| *of == [NETWORK]), "{asked:?}");
    a.command(close(link, NETWORK));
    let is_over = |why: &Label<256>| why.contains("not connected");
    loop {
        ask(&a, b.id, 5);
        match answer(&mut a).await {
            Answer::Refused(why) if is_over(&why) => break,
            _ => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_else_gets_files() {
    let (_a, b, offered) = asking().await;
    let (endpoint, _) = visit(&b).await;
    let conn: Connection = endpoint.connect(b.at(), FILES_ALPN).await.unwrap();
    let opened = conn.open_bi().await;
    if let Ok((mut send, _)) = opened {
        let _ = send
            .write_all(&messages::wire::files::encode(&question(0)))
            .await;
        let _ = send.finish();
    }
    conn.closed().await;
    assert!(is_refused(&conn), "{:?}", conn.close_reason());
    assert!(offered.asked.locked().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn while_the_node_answers_it_gives_one_piece_at_a_time_of_a_model_or_a_sent_file() {
    let (mut a, mut b, offered) = asking().await;
    pair(&mut a, &mut b).await;
    offered.is_answering.store(true, Ordering::Relaxed);
    for is_shared in [false, true] {
        offered.is_shared.store(is_shared, Ordering::Relaxed);
        for piece in 0..4 {
            ask(&a, b.id, piece);
        }
        for _ in 0..4 {
            assert!(matches!(answer(&mut a).await, Answer::File(_)));
        }
        let asked = std::mem::take(&mut *offered.asked.locked());
        assert!(asked.iter().all(|(of, _)| of.is_empty() == is_shared));
        assert_eq!((asked.len(), offered.most.load(Ordering::Relaxed)), (4, 1));
    }
}
