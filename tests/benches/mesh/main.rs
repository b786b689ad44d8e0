//! What the mesh costs, as ratios measured in one run: `make bench`.
//!
//! The client, the nodes and what they are compared with are processes of their own on one
//! machine and share its cores, so a ratio says more than a rate. Every figure is measured in
//! several rounds, all sides in turn; the median is given.

#![expect(clippy::print_stdout, reason = "the report is what the program is for")]

mod actors;
mod bare;
mod children;
mod client;
mod conversations;
mod copy;
mod delivery;
mod figures;
mod latency;
mod machine;
mod memory;
mod pool;
mod rates;
mod records;

use anyhow::{Context, Result, bail};
use tokio::runtime::{Builder, Runtime};

/// The runtime of a client: one thread, so that it takes no core from the nodes that it can spare.
fn runtime() -> Result<Runtime> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.context("a runtime")
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    // `cargo bench` passes `--bench`, before or after the arguments that it passes on.
    let arguments = arguments.iter().map(String::as_str);
    let arguments: Vec<&str> = arguments.filter(|it| *it != "--bench").collect();
    match arguments[..] {
        [] => all(&[
            "messages", "rates", "latency", "memory", "records", "pool", "children",
        ]),
        ["bare-upstream"] => runtime()?.block_on(bare::upstream()),
        ["bare-proxy", to] => runtime()?.block_on(bare::proxy(to.to_owned())),
        ["plain-sender", file] => Runtime::new()?.block_on(copy::send(file)),
        [side, ref server @ ..] if actors::OWN.contains(&side) => {
            actors::side(side, server.first().copied())
        }
        ["flood", side, address, ref server @ ..] => {
            actors::flood(side, address.parse()?, server.first().copied())
        }
        ["spawn", side] => Runtime::new()?.block_on(children::side(side)),
        ref parts => all(parts),
    }
}

fn all(parts: &[&str]) -> Result<()> {
    println!("# mesh-node: what the mesh costs\n");
    println!("{}\n", machine::describe());
    for part in parts {
        match *part {
            "messages" => delivery::measure()?,
            "rates" => rates::measure()?,
            "latency" => latency::measure()?,
            "memory" => memory::measure()?,
            "records" => records::measure()?,
            "pool" => pool::measure()?,
            "copy" => copy::of_model()?,
            "send" => copy::of_sent_file()?,
            "actors" => actors::measure()?,
            "children" => children::measure()?,
            other => {
                bail!(
                    "no part {other}: messages, rates, latency, memory, records, pool, copy, \
                     send, actors, children"
                )
            }
        }
    }
    Ok(())
}
