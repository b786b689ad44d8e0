//! Children and asynchronous drivers on real nodes.

use crate::Folder;
use crate::handle::{PATIENCE, builder, guest_of};
use node::actor::{Actor, AsyncDriver, Context, Error, Item, Name, Outcome, Registration};
use node::actor::{Sender, StreamId, Task};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::sync::{Barrier, mpsc};

const BANK: Name<Bank> = Name::new("bank");

/// Opens so many accounts.
#[derive(Default, Serialize, Deserialize)]
struct Bank;

impl Actor for Bank {
    type Message = usize;
    type Reply = ();
    type Tag = ();

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<()>, count: usize) -> Outcome {
        for number in 0..count {
            ctx.spawn(&number.to_string(), &Account(0))?;
        }
        Ok(ctx.reply(&from, &())?)
    }
}

#[derive(Serialize, Deserialize)]
struct Account(u64);

impl Actor for Account {
    type Message = u64;
    type Reply = u64;
    type Tag = ();

    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        self.0 = ctx.load("sum")?.unwrap_or(0) + 1;
        Ok(ctx.save("sum", &self.0)?)
    }

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<u64>, divisor: u64) -> Outcome {
        Ok(ctx.reply(&from, &(self.0 / divisor))?)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn more_children_than_the_store_has_room_for_save_and_are_reached_by_a_member() {
    const COUNT: usize = 5_000;
    let folder = Folder::new("children");
    let bank = Registration::new(BANK, Bank::default).child::<Account>();
    let server = builder(&folder, "desk").actor(bank.shared_with_children());
    let server = server.start().await.unwrap();
    let client = guest_of(&server, &folder).await;
    let bank = BANK.at(server.id());
    let account = |number: usize| {
        let name = BANK.child::<Account>(&number.to_string());
        name.unwrap().at(server.id())
    };
    client.wait_for(bank, PATIENCE).await.unwrap();
    assert_eq!(client.watch(account(0)).await, Error::NoActor);
    client.ask(bank, &COUNT, PATIENCE).await.unwrap();
    for number in (0..COUNT).step_by(50) {
        assert_eq!(client.ask(account(number), &1, PATIENCE).await, Ok(1));
    }
    let ended =
        tokio::join!(biased; client.watch(account(0)), client.ask(account(0), &0, PATIENCE));
    assert_eq!(ended, (Error::ActorEnded, Err(Error::ActorEnded)));

    // A key is taken, so the parent fails, and its next incarnation finds all keys free.
    let ended = tokio::join!(biased; client.watch(account(50)), client.ask(bank, &1, PATIENCE));
    assert_eq!(ended, (Error::ActorEnded, Err(Error::ActorEnded)));
    client.wait_for(bank, PATIENCE).await.unwrap();
    client.ask(bank, &51, PATIENCE).await.unwrap();
    assert_eq!(client.ask(account(50), &1, PATIENCE).await, Ok(2));
    let gone = client.ask(account(100), &1, PATIENCE).await;
    assert_eq!(gone, Err(Error::NoActor));
    tokio::join!(client.stop(), server.stop());
}

const READER: Name<Reader> = Name::new("reader");
const NUMBERS: Name<AsyncDriver<(), (), u64>> = Name::new("numbers");

/// Takes the first thousand items of a stream, and replies with their sum.
#[derive(Default, Serialize, Deserialize)]
struct Reader(std::collections::BTreeMap<StreamId, u64>);

impl Actor for Reader {
    type Message = ();
    type Reply = u64;
    type Tag = Sender<u64>;

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<u64>, (): ()) -> Outcome {
        ctx.stream(NUMBERS, &(), PATIENCE, from)?;
        Ok(())
    }

    fn on_item(&mut self, ctx: &mut Context<Self>, stream: StreamId, item: Item) -> Outcome {
        let (number, sum) = (item.read::<u64>()?, self.0.entry(stream).or_default());
        *sum += number;
        if number == 1_000 {
            let asker = ctx.cancel(stream).unwrap();
            ctx.reply(&asker, sum)?;
        }
        Ok(())
    }
}

struct SendsOnDrop(mpsc::Sender<()>);

impl Drop for SendsOnDrop {
    fn drop(&mut self) {
        self.0.try_send(()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_driver_streams_to_two_asks_at_once_until_they_are_cancelled() {
    let folder = Folder::new("numbers");
    let (on_drop, mut dropped) = mpsc::channel(2);
    let driver = Registration::async_driver(NUMBERS, move || {
        let (both, on_drop) = (Arc::new(Barrier::new(2)), on_drop.clone());
        move |(), mut task: Task<u64>| {
            let (both, guard) = (Arc::clone(&both), SendsOnDrop(on_drop.clone()));
            async move {
                let _guard = guard;
                both.wait().await;
                for number in 0..u64::MAX {
                    task.send(number).await.unwrap();
                }
            }
        }
    });
    let reader = Registration::new(READER, Reader::default);
    let node = builder(&folder, "desk").actor(driver).actor(reader);
    let node = node.start().await.unwrap();
    let ask = || node.ask(READER.at(node.id()), &(), PATIENCE);
    assert_eq!(tokio::join!(ask(), ask()), (Ok(500_500), Ok(500_500)));
    for _ in 0..2 {
        let dropped = tokio::time::timeout(PATIENCE, dropped.recv());
        assert_eq!(dropped.await, Ok(Some(())));
    }
    node.stop().await;
}
