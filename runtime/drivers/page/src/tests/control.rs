//! A control driver whose actors refuse whatever they are asked, and repeat it.

use super::PATIENCE;
use super::snapshot::NETWORK;
use driver_control::{Actors, ControlConfig, ControlSocket, Socket};
use host::{ActorSystem, ActorSystemConfig};
use kernel::{Child, StepInput};
use messages::ports::control::{Answer, Command};
use messages::{Address, Label, Message, gossip_store, library};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

thread_local! {
    /// Each test has its own thread.
    static ACTORS: Actors = Actors::default();
}

/// While it is set, the library does not answer about the model `held`.
pub(super) static HELD: AtomicBool = AtomicBool::new(true);

pub(super) fn node() -> operations::Node {
    operations::Node::new("no-such-home".as_ref()).within(ACTORS.with(Actors::clone), NETWORK)
}

fn answer_to(message: Message) -> Option<Command> {
    let (query, answer) =
        if let Message::Library(library::Input::Request { query, request, .. }) = message {
            let mut left = PATIENCE.as_millis();
            while request == library::Request::Unload("held".to_owned())
                && HELD.load(Ordering::Relaxed)
                && left > 0
            {
                tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(1)));
                left -= 1;
            }
            let why = library::Error::Unreadable(format!("{request:?}"));
            (query, Answer::Library(Box::new(Err(why))))
        } else if let Message::GossipStore(_, gossip_store::Input::Admin { query, request, .. }) =
            message
        {
            (
                query,
                Answer::Refused(Label::truncated(&format!("{request:?}"))),
            )
        } else {
            return None;
        };
    let answer = Box::new(answer);
    Some(Command::Answer { query, answer })
}

/// Starts it, with a library and with the records of [`NETWORK`].
pub(super) async fn start(name: &str) -> ActorSystem {
    let home = std::env::temp_dir().join(format!("mesh-page-{}-{name}", std::process::id()));
    std::fs::create_dir_all(&home).unwrap();
    let control = ControlConfig {
        socket: Arc::new(Socket::bind(&home, &home).unwrap()),
        actors: ACTORS.with(Actors::clone),
        operations: Arc::new(node()),
    };
    let config = ActorSystemConfig::for_test(
        Address::Control,
        move |port| Ok(Box::new(ControlSocket::new(control.clone(), port))),
        |port, input| {
            if let StepInput::Message(message) = input
                && let Some(answer) = answer_to(message)
            {
                port.tell(Message::Control(answer));
            }
            Ok(())
        },
    );
    let all = [
        Address::Library,
        Address::GossipStore(NETWORK),
        Address::Control,
    ];
    let system = ActorSystem::start(config, all.map(Child::driver).into())
        .await
        .unwrap();
    while all.iter().any(|it| system.directory().depth(*it).is_none()) {
        tokio::task::yield_now().await;
    }
    system
}
