//! Who gets a connection for a stage, for how long, and how much of it an actor must hold.

use super::world::{Event, NETWORK, Node, close, pair, visit};
use messages::ports::stage_link::{self, Command, End, Link, WINDOW};
use messages::wire::stage::{FromHelper, PIECE_BYTES, STAGE_ALPN, ToHelper};
use messages::{Address, Label, Message, Token, splitter, stage_host};
use std::time::Duration;

const LINK: Token = Token(1);

async fn nodes() -> (Node, Node) {
    let (mut owner, mut helper) = (Node::start(1).await, Node::start(2).await);
    owner.probe(Address::Splitter).await;
    helper.probe(Address::StageHost).await;
    (owner, helper)
}

/// Returns the helper's name for the connection.
async fn connect(owner: &Node, helper: &mut Node, frames: Vec<ToHelper>) -> Token {
    owner.tell(Command::Connect(LINK, helper.id).into());
    owner.tell(Command::ToHelper(LINK, frames).into());
    let accepted = helper.expect("a connection", |event| match event {
        Event::Message(Message::StageHost(stage_host::Input::Accepted {
            link,
            peer,
            networks,
        })) => Some((*link, *peer, networks.clone())),
        _ => None,
    });
    let (link, peer, networks) = accepted.await;
    assert_eq!((peer, networks), (owner.id, vec![NETWORK]));
    link
}

/// The next frame or end at the owner.
async fn at_owner(owner: &mut Node) -> stage_link::Event<FromHelper> {
    let next = owner.expect("an event of the link", |event| match event {
        Event::Message(Message::Splitter(splitter::Input::Link(LINK, event))) => {
            (*event != stage_link::Event::Sent).then(|| event.clone())
        }
        _ => None,
    });
    next.await
}

fn at_helper(event: &Event) -> Option<stage_link::Event<ToHelper>> {
    match event {
        Event::Message(Message::StageHost(stage_host::Input::Link(_, event))) => {
            Some(event.clone())
        }
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_member_has_a_connection_and_only_until_its_session_ends() {
    let (mut owner, mut helper) = nodes().await;
    owner.tell(Command::Connect(LINK, helper.id).into());
    let refused = at_owner(&mut owner).await;
    assert!(matches!(refused, stage_link::Event::Closed(why) if why.contains("not connected")));
    let (endpoint, _) = visit(&helper).await;
    let unadmitted = endpoint.connect(helper.at(), STAGE_ALPN).await.unwrap();
    if let Ok((mut send, _)) = unadmitted.open_bi().await {
        let _ = send.write_all(b"x").await;
    }
    unadmitted.closed().await;
    assert!(!helper.saw(|event| matches!(event, Event::Message(Message::StageHost(_)))));

    let (session, _) = pair(&mut owner, &mut helper).await;
    connect(&owner, &mut helper, vec![ToHelper::Alive]).await;
    owner.command(close(session, NETWORK));
    assert!(matches!(
        at_owner(&mut owner).await,
        stage_link::Event::Closed(_)
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_actor_gets_one_window_of_frames_and_the_last_frame_comes_before_the_end() {
    let (mut owner, mut helper) = nodes().await;
    pair(&mut owner, &mut helper).await;
    let pieces = Vec::from_iter((0..200).map(|n| ToHelper::Piece(vec![n; PIECE_BYTES].into())));
    let link = connect(&owner, &mut helper, pieces.clone()).await;
    for (at, piece) in pieces.into_iter().enumerate() {
        if at == WINDOW {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert!(!helper.saw(|event| at_helper(event).is_some()));
        }
        if at >= WINDOW {
            helper.tell(Command::Read(Link(End::Helper, link)).into());
        }
        assert!(helper.expect("a piece", at_helper).await == stage_link::Event::Frame(piece));
    }
    let last = FromHelper::Refused(Label::truncated("enough"));
    helper.tell(Command::ToOwner(link, vec![last.clone()]).into());
    helper.tell(Command::Close(Link(End::Helper, link)).into());
    assert_eq!(at_owner(&mut owner).await, stage_link::Event::Frame(last));
    assert!(matches!(
        at_owner(&mut owner).await,
        stage_link::Event::Closed(_)
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_ends_when_its_actor_has_restarted_or_is_missing() {
    let (mut owner, mut helper) = nodes().await;
    pair(&mut owner, &mut helper).await;
    connect(&owner, &mut helper, vec![ToHelper::Alive]).await;
    helper.tell(Command::Reset(End::Helper).into());
    assert!(matches!(
        at_owner(&mut owner).await,
        stage_link::Event::Closed(_)
    ));

    helper.probe(Address::Splitter).await;
    helper.tell(Command::Connect(LINK, owner.id).into());
    helper.tell(Command::ToHelper(LINK, vec![ToHelper::Alive]).into());
    assert!(matches!(
        at_owner(&mut helper).await,
        stage_link::Event::Closed(_)
    ));
}
