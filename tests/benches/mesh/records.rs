//! Shared records: how soon a member has what another published, and how soon a new member has all.

use crate::figures::{aim, median, millis};
use anyhow::{Result, ensure};
use std::thread::sleep;
use std::time::Duration;
use system_tests::{Folder, Node, get, now, pair, ticket};

/// Prompts that exist before anything is measured.
const PROMPTS: usize = 100;
const ROUNDS: usize = 7;
/// The time between two checks: no figure is finer.
const LOOK: Duration = Duration::from_millis(5);
/// Far longer than anything here takes.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) fn measure() -> Result<()> {
    println!("## Records\n");
    println!("| what | median ms | most ms |");
    println!("|---|---|---|");
    let (a, b) = pair("0");
    let join = ["--join", &ticket(&a)];
    for _ in 0..PROMPTS {
        add(&a)?;
    }
    wait(&b, PROMPTS)?;
    let mut spread = Vec::new();
    for round in 1..=ROUNDS {
        add(&a)?;
        let published = now();
        wait(&b, PROMPTS + round)?;
        spread.push(millis(published.elapsed()));
    }
    let mut late = Vec::new();
    for _ in 0..ROUNDS {
        let begun = now();
        let node = Node::serve(&Folder::new(), &join);
        wait(&node, PROMPTS + ROUNDS)?;
        late.push(millis(begun.elapsed()));
    }
    let (spread_most, late_most) = (most(&spread), most(&late));
    println!(
        "| a prompt, from when it is acknowledged until a peer has it | {:.0} | {spread_most:.0} |",
        median(&spread)
    );
    println!(
        "| a node that joins, from its start until it has {} | {:.0} | {late_most:.0} |\n",
        PROMPTS + ROUNDS,
        median(&late)
    );
    aim(
        "a change is with the peers within 1 s",
        spread_most <= 1_000.0,
    );
    aim("a node that joins has all within 2 s", late_most <= 2_000.0);
    println!();
    Ok(())
}

fn add(node: &Node) -> Result<()> {
    let prompt = r#"{"name":"x","system":"You are it"}"#;
    let reply = system_tests::request_with(
        &node.console,
        ("POST", "/api/prompts"),
        ("x-api-key", node.login()),
        prompt,
    );
    ensure!(reply.status < 300, "{}", reply.text());
    Ok(())
}

fn wait(node: &Node, prompts: usize) -> Result<()> {
    let begun = now();
    loop {
        let body = get(&node.console, "/api/prompts").json();
        if body["prompts"].as_array().map_or(0, Vec::len) == prompts {
            return Ok(());
        }
        ensure!(begun.elapsed() < PATIENCE, "{prompts} prompts do not come");
        sleep(LOOK);
    }
}

fn most(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}
