//! `mesh-node together`, and the same offer in `run` and `pull`.

use super::client;
use crate::print::{self, Output};
use anyhow::Result;
use node::commands::{Agreed, Lender, Together};
use node::size;
use std::io::{self, IsTerminal};
use std::path::Path;

pub(super) fn show(home: &Path) -> Result<Output> {
    let outcome = client(home).survey()?;
    let mut all = lines(&outcome.value);
    for pool in &outcome.value.pools {
        let each = |it: &Lender| format!("{} {}", it.name, size(it.room));
        let computers = Vec::from_iter(pool.computers.iter().map(each)).join(", ");
        let (name, holds) = (&pool.name, size(pool.holds));
        all.push(format!(
            "lent       {computers}: in {name}, enough for a model of about {holds}"
        ));
    }
    let output = Output::of(&outcome, all);
    Ok(
        match outcome.value.pools.is_empty() && outcome.value.group.is_none() {
            true => output
                .note("no connected computer lends memory: run `mesh-node lend-memory on` there"),
            false => output,
        },
    )
}

/// What this computer runs together with others, as `status` shows it.
pub(super) fn lines(together: &Together) -> Vec<String> {
    let own = together
        .group
        .iter()
        .map(|it| format!("together   {}", in_words(it)));
    let helping = together.helping.iter().map(|it| {
        let (owner, model, layers, bytes) = (&it.owner, &it.model, &it.layers, size(it.bytes));
        format!("helping    {owner} with {model}: layers {layers}, {bytes}")
    });
    own.chain(helping).collect()
}

fn in_words(
    Agreed {
        model,
        computers,
        network,
    }: &Agreed,
) -> String {
    format!(
        "{model} with {}, for the network {network}",
        computers.join(", ")
    )
}

pub(super) fn run(
    home: &Path,
    model: &str,
    with: &[String],
    network: Option<&str>,
) -> Result<Output> {
    let outcome = client(home).run_together(model, with, network)?;
    let line = format!(
        "running {}. These computers can read its prompts",
        in_words(&outcome.value)
    );
    let next = match outcome.value.model.contains('/') {
        true => format!("`mesh-node run {model}` downloads it"),
        false => "`mesh-node status` shows when it is ready".to_owned(),
    };
    Ok(Output::of(&outcome, [line]).note(&next))
}

pub(super) fn stop(home: &Path) -> Result<Output> {
    let outcome = client(home).stop_together()?;
    Ok(Output::of(
        &outcome,
        ["no model runs together with other computers now"],
    ))
}

/// Offers to run a model of so many bytes together. `named` leads to its file or its repository.
/// Returns whether the user has agreed.
pub(super) fn offer(home: &Path, (name, named): (&str, &str), bytes: u64) -> Result<bool> {
    // A node that is stopped, or of an earlier release, has no offer.
    let is_needed = |it: Together| it.group.is_none_or(|group| group.model != name);
    if !client(home)
        .together(false)
        .is_ok_and(|it| is_needed(it.value))
    {
        return Ok(false);
    }
    let together = client(home).survey()?.value;
    let Some(pool) = together.pool_for(name, bytes) else {
        return Ok(false);
    };
    let names = Vec::from_iter(pool.computers.iter().map(|it| &*it.name)).join(", ");
    print::note(&format!("{name} is too large for this computer alone."));
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        print::note(&format!(
            "`mesh-node together {named}` runs it together with {names}."
        ));
        return Ok(false);
    }
    let replaced = together
        .group
        .as_ref()
        .map(|it| format!(" This stops {}.", it.model));
    print::note(&format!(
        "Run it together with {names}? They can read its prompts and answers.{} [y/N]",
        replaced.unwrap_or_default()
    ));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if !answer.trim().starts_with(['y', 'Y']) {
        return Ok(false);
    }
    let ids = Vec::from_iter(pool.computers.iter().map(|it| it.node.to_string()));
    let outcome = client(home).run_together(named, &ids, Some(&pool.network.to_string()))?;
    outcome.warnings.iter().for_each(|it| print::note(it));
    Ok(true)
}
