//! Summarises each line of a file on the network's workers, and loses none when they die.
//! `queue HOME TICKET MODEL` runs a worker. With `FILE` after it, it runs the queue too, and prints
//! the summaries. Run again in the same home, it continues where it stopped.

#![allow(clippy::print_stdout, reason = "a program for the terminal")]

use node::actor::{Actor, Context, Name, Outcome, Registration, Reply, Sender};
use node::{Chat, ModelError, Node, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) const QUEUE: Name<Queue> = Name::new("queue");
pub(crate) const WORKER: Name<Worker> = Name::new("worker");
const TIMEOUT: Duration = Duration::from_secs(120);
const TEXTS_PER_WORKER: usize = 4;

#[derive(Serialize, Deserialize)]
pub(crate) struct Worker(pub(crate) String);

type Summary = Result<String, ModelError>;

impl Actor for Worker {
    type Message = String;
    type Reply = Summary;
    type Tag = Sender<Summary>;

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<Summary>, text: String) -> Outcome {
        let chat = Chat::new(&self.0).system("Summarise this in one sentence.");
        Ok(ctx.chat(chat.user(text).max_tokens(40), TIMEOUT, from)?)
    }

    fn on_answer(&mut self, ctx: &mut Context<Self>, to: Self::Tag, summary: Summary) -> Outcome {
        Ok(ctx.reply(&to, &summary)?)
    }
}

/// Each text is in one place: waiting, with a worker, or done. The disk has texts and summaries.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    pub(crate) waiting: BTreeSet<u32>,
    pub(crate) running: BTreeMap<u32, NodeId>,
    pub(crate) done: BTreeSet<u32>,
}

impl Queue {
    fn dispatch(&mut self, ctx: &mut Context<Self>) -> Outcome {
        for worker in ctx.group(WORKER) {
            let busy = self.running.values().filter(|it| **it == worker.node());
            for _ in busy.count()..TEXTS_PER_WORKER {
                let Some(id) = self.waiting.pop_first() else {
                    return Ok(());
                };
                let text = ctx.load(&format!("text/{id}"))?.unwrap_or_default();
                self.running.insert(id, worker.node());
                ctx.ask(worker, &text, TIMEOUT, Some(id))?;
            }
        }
        Ok(())
    }
}

impl Actor for Queue {
    /// A text with its number. Adding it again changes nothing.
    type Message = (u32, String);
    /// Its summary, if that is done.
    type Reply = Option<String>;
    /// The number of a text, or nothing for the timer.
    type Tag = Option<u32>;

    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        let ids = |of| (ctx.keys()).filter_map(move |key| key.strip_prefix(of)?.parse().ok());
        (self.waiting, self.done) = (ids("text/").collect(), ids("summary/").collect());
        self.on_timer(ctx, None)
    }

    fn handle(
        &mut self,
        ctx: &mut Context<Self>,
        from: Sender<Self::Reply>,
        (id, text): (u32, String),
    ) -> Outcome {
        if !self.done.contains(&id) && !self.running.contains_key(&id) && self.waiting.insert(id) {
            ctx.save(&format!("text/{id}"), &text)?;
        }
        Ok(ctx.reply(&from, &ctx.load(&format!("summary/{id}"))?)?)
    }

    /// New texts and failed ones go out by the timer, so a failing worker is not asked in a loop.
    fn on_timer(&mut self, ctx: &mut Context<Self>, _: Option<u32>) -> Outcome {
        ctx.after(Duration::from_millis(500), None)?;
        self.dispatch(ctx)
    }

    fn on_reply(&mut self, ctx: &mut Context<Self>, id: Option<u32>, reply: Reply) -> Outcome {
        let id = id.unwrap_or_default();
        self.running.remove(&id);
        let Ok(Ok(summary)) = reply.read::<Worker>() else {
            self.waiting.insert(id);
            return Ok(());
        };
        ctx.save(&format!("summary/{id}"), &summary)?;
        ctx.delete(&format!("text/{id}"));
        self.done.insert(id);
        self.dispatch(ctx)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [home, ticket, model, file @ ..] = &arguments[..] else {
        return Err("usage: queue HOME TICKET MODEL [FILE]".into());
    };
    let model = model.clone();
    let worker = Registration::new(WORKER, move || Worker(model.clone())).shared();
    let node = Node::builder().home(home).join(ticket).actor(worker);
    let node = node.actor(Registration::new(QUEUE, Queue::default));
    let node = node.start().await?;
    if let Some(file) = file.first() {
        let (texts, queue) = (std::fs::read_to_string(file)?, QUEUE.at(node.id()));
        let texts: Vec<(u32, String)> = (1..).zip(texts.lines().map(str::to_owned)).collect();
        for text in &texts {
            node.ask(queue, text, TIMEOUT).await?;
        }
        for text in &texts {
            loop {
                match node.ask(queue, text, TIMEOUT).await? {
                    Some(summary) => break println!("{}: {summary:?}", text.0),
                    None => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        }
    } else {
        println!("working");
        node.stop_asked().await;
    }
    node.stop().await;
    Ok(())
}
