//! Pings the actor of each member that comes: `ping HOME` prints a ticket, and `ping HOME TICKET`
//! joins by it.

#![expect(clippy::print_stdout, reason = "a program for the terminal")]

use node::actor::{self, Actor, Context, Name, Outcome, Registration, Sender};
use node::{Event, Node};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const PING: Name<Ping> = Name::new("ping");

#[derive(Default, Serialize, Deserialize)]
struct Ping {
    answered: u64,
}

#[derive(Serialize, Deserialize)]
struct Hello;

#[derive(Serialize, Deserialize)]
struct Pong {
    /// Who has asked, by the name in their ticket.
    person: String,
    number: u64,
}

impl Actor for Ping {
    type Message = Hello;
    type Reply = Pong;
    type Tag = ();

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<Pong>, _: Hello) -> Outcome {
        self.answered += 1;
        let (person, number) = (from.person().to_owned(), self.answered);
        Ok(ctx.reply(&from, &Pong { person, number })?)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        vec![("answered", self.answered.to_string())]
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let home = arguments.next().ok_or("usage: ping HOME [TICKET]")?;
    let ping = Registration::new(PING, Ping::default).shared();
    let builder = Node::builder().home(home).actor(ping);
    let node = match arguments.next() {
        Some(ticket) => builder.join(ticket).start().await?,
        None => {
            let node = builder.start().await?;
            println!("ticket: {}", node.invite("guest").await?.ticket);
            node
        }
    };
    let mut events = node.events();
    loop {
        let event = tokio::select! {
            () = node.stop_asked() => break,
            event = events.next() => event,
        };
        let Some(Event::Actor(event)) = event else {
            continue;
        };
        if let actor::Event::Up(peer) = event
            && peer.name == PING.untyped()
            && peer.node != node.id()
        {
            match node
                .ask(PING.at(peer.node), &Hello, Duration::from_secs(5))
                .await
            {
                Ok(Pong { person, number }) => println!("pong {number} for {person:?} from {peer}"),
                Err(why) => println!("no pong from {peer}: {why}"),
            }
        } else if let actor::Event::Down(peer, why) = event {
            println!("down: {peer}: {why}");
        }
    }
    node.stop().await;
    Ok(())
}
