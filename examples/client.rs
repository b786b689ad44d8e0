//! Asks a model of the network: `client HOME TICKET MODEL QUESTION`.

#![expect(clippy::print_stdout, reason = "a program for the terminal")]

use node::{Chat, Delta, Node};
use std::io::Write;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [home, ticket, model, question] = &arguments[..] else {
        return Err("usage: client HOME TICKET MODEL QUESTION".into());
    };
    let node = Node::builder().home(home).join(ticket).start().await?;
    let chat = Chat::new(model).user(question).max_tokens(200);
    let mut answer = node.chat(chat).await?;
    while let Some(delta) = answer.next().await {
        if let Delta::Text(text) = delta? {
            print!("{text}");
            std::io::stdout().flush()?;
        }
    }
    println!();
    node.stop().await;
    Ok(())
}
