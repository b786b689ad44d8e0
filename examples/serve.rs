//! Lends a model, and prints an invitation and who comes and goes: `serve HOME MODEL`.
//!
//! `mesh-node --home HOME stop` ends it.

#![expect(clippy::print_stdout, reason = "a program for the terminal")]

use node::{Event, Node};
use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    node::run_engine_if_asked();
    tokio::runtime::Runtime::new()?.block_on(run())
}

async fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [home, model] = &arguments[..] else {
        return Err("usage: serve HOME MODEL".into());
    };
    let node = Node::builder().home(home).serve(model).start().await?;
    println!("ticket: {}", node.invite("guest").await?.ticket);
    let mut events = node.events();
    loop {
        tokio::select! {
            () = node.stop_asked() => break,
            Some(event) = events.next() => show(&event),
        }
    }
    node.stop().await;
    Ok(())
}

fn show(event: &Event) {
    if let Event::Online(member) = event {
        println!("online: {}", member.person);
    } else if let Event::Offline(member) = event {
        println!("offline: {}", member.person);
    } else if let Event::Models(models) = event {
        let names: Vec<&str> = models.iter().map(|model| &*model.name).collect();
        println!("models: {}", names.join(", "));
    }
}
