//! Answers several questions at once, each in a child that streams its answer:
//! `answers HOME MODEL QUESTION...`.

#![expect(clippy::print_stdout, reason = "a program for the terminal")]

use node::actor::{Actor, ChatEvent, Context, Name, Outcome, Registration, Sender, StreamId};
use node::{Chat, ModelError, Node};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const DESK: Name<Desk> = Name::new("desk");
const PATIENCE: Duration = Duration::from_secs(600);

/// Spawns a child for each question.
#[derive(Default, Serialize, Deserialize)]
struct Desk;

impl Actor for Desk {
    type Message = (String, Chat);
    type Reply = ();
    type Tag = ();

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<()>, it: Self::Message) -> Outcome {
        let (key, chat) = it;
        let (text, is_done) = (String::new(), false);
        ctx.spawn(
            &key,
            &Answer {
                chat,
                text,
                is_done,
            },
        )?;
        Ok(ctx.reply(&from, &())?)
    }
}

/// Owns one answer, and replies with its text so far.
#[derive(Serialize, Deserialize)]
struct Answer {
    chat: Chat,
    text: String,
    is_done: bool,
}

impl Actor for Answer {
    type Message = ();
    type Reply = (String, bool);
    type Tag = ();

    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        ctx.stream_chat(self.chat.clone(), PATIENCE, ())?;
        Ok(())
    }

    fn on_chat_event(&mut self, _: &mut Context<Self>, _: StreamId, event: ChatEvent) -> Outcome {
        if let ChatEvent::Text(more) = event {
            self.text.push_str(&more);
        }
        Ok(())
    }

    fn on_answer(
        &mut self,
        _: &mut Context<Self>,
        (): (),
        answer: Result<String, ModelError>,
    ) -> Outcome {
        self.text = answer.unwrap_or_else(|why| format!("no answer: {why}"));
        self.is_done = true;
        Ok(())
    }

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<Self::Reply>, (): ()) -> Outcome {
        if self.is_done {
            ctx.stop();
        }
        Ok(ctx.reply(&from, &(self.text.clone(), self.is_done))?)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    node::run_engine_if_asked();
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [home, model, questions @ ..] = &arguments[..] else {
        return Err("usage: answers HOME MODEL QUESTION...".into());
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        let desk = Registration::new(DESK, Desk::default).child::<Answer>();
        let builder = Node::builder().home(home).serve(model).actor(desk);
        let node = builder.start().await?;
        for (number, question) in questions.iter().enumerate() {
            let message = (
                number.to_string(),
                Chat::new(model).user(question).max_tokens(40),
            );
            node.ask(DESK.at(node.id()), &message, PATIENCE).await?;
        }
        for number in 0..questions.len() {
            let answer = DESK.child::<Answer>(&number.to_string())?.at(node.id());
            loop {
                let (text, is_done) = node.ask(answer, &(), PATIENCE).await?;
                if is_done {
                    break println!("answer {number}: {text:?}");
                }
                println!("{} bytes of answer {number}", text.len());
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
        node.stop().await;
        Ok(())
    })
}
