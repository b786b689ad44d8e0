//! The handle beside an exchange that does not empty its mailbox.

use crate::{HandleDriver, Messenger};
use actor::{Actor, Context, Error, Name, Outcome, Sender};
use host::{ActorSystem, ActorSystemConfig};
use kernel::{Child, StepInput};
use messages::app::{Input, NodeActors};
use messages::{ActorName, Address, Message, NetworkId, NodeId, exchange};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

#[derive(serde::Serialize, serde::Deserialize)]
struct Sink;

impl Actor for Sink {
    type Message = String;
    type Reply = ();
    type Tag = ();

    fn handle(&mut self, _: &mut Context<Self>, _: Sender<()>, _: String) -> Outcome {
        Ok(())
    }
}

const SINK: Name<Sink> = Name::new("sink");
const NODE: NodeId = NodeId([1; 32]);
const HANDLE: Address = Address::App(ActorName::HANDLE);

#[tokio::test(flavor = "multi_thread")]
async fn a_full_exchange_refuses_the_last_tell_and_gets_all_that_were_accepted() {
    let (messenger, stuck) = (Messenger::new(0), Arc::new(Mutex::new(())));
    let (counter, mut received) = watch::channel(0);
    let (own, held) = (messenger.clone(), Arc::clone(&stuck));
    let config = ActorSystemConfig::for_test(
        HANDLE,
        move |port| {
            Ok(Box::new(HandleDriver::new(
                own.clone(),
                NetworkId([1; 32]),
                port,
            )))
        },
        move |port, input| {
            let StepInput::Message(Message::Exchange(input)) = input else {
                return Ok(());
            };
            if let exchange::Input::Send(all) = input {
                tokio::task::block_in_place(|| drop(held.blocking_lock()));
                counter.send_modify(|count| *count += all.len());
            } else {
                let actors = messages::List::truncated([(SINK.untyped(), 1)]);
                let report = Input::Node(
                    NODE,
                    Some(NodeActors {
                        epoch: messages::Token(1),
                        actors,
                    }),
                );
                for input in [report, Input::Attached(0)] {
                    port.tell(Message::App(ActorName::HANDLE, input));
                }
            }
            Ok(())
        },
    );
    let children = [Address::Exchange, HANDLE].map(Child::driver).into();
    let _system = ActorSystem::start(config, children).await.unwrap();
    messenger.attached().await;

    let (guard, text) = (stuck.lock().await, "x".repeat(1_000));
    let mut accepted = 0;
    while messenger.tell(SINK.at(NODE), &text).is_ok() {
        accepted += 1;
    }
    assert_eq!(messenger.tell(SINK.at(NODE), &text), Err(Error::Busy));
    drop(guard);
    let all = received.wait_for(|count| *count == accepted);
    assert!(
        tokio::time::timeout(Duration::from_secs(30), all)
            .await
            .is_ok()
    );
}
