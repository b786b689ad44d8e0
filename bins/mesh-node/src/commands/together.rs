//! `mesh-node together`, and the same offer in `run` and `pull`.

use super::client;
use crate::print::{self, Output};
use anyhow::{Result, ensure};
use node::operations::{
    Agreed, Error, Lender, Operation, Outcome, Pool, ReadTogether, RunTogether, StopTogether,
    Survey, Together,
};
use node::size;
use std::io::{self, IsTerminal};
use std::path::Path;

pub(super) fn show(home: &Path) -> Result<Output> {
    let outcome = client(home).run(Survey {})?;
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
            true => output.note(
                "No connected computer is lending memory. Run `mesh-node lend-memory on` on each \
                 computer that should help.",
            ),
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
    let outcome = if with.is_empty() {
        let together = client(home).get(Survey {})?;
        let is_named = |it: &&Pool| {
            network.is_none_or(|text| it.name == text || it.network.to_string() == text)
        };
        let mut pools = together
            .pool_for(model, u64::MAX)
            .into_iter()
            .chain(&together.pools);
        let pool = pools.find(is_named).ok_or(Error::NoLender(Vec::new()))?;
        ensure!(
            can_ask(),
            "Choose which computers may read the model's prompts. For example, run {}.",
            command(model, pool)
        );
        ensure!(agrees(&together, pool)?, "Nothing was changed.");
        agree(home, model, pool)?
    } else {
        split(home, model, with.to_vec(), network.map(str::to_owned))?
    };
    let line = format!(
        "Running {}. These computers can read its prompts.",
        in_words(&outcome.value)
    );
    let next = match outcome.value.model.contains('/') {
        true => format!("Run `mesh-node run {model}` to download it."),
        false => "Run `mesh-node status` to see when it is ready.".to_owned(),
    };
    Ok(Output::of(&outcome, [line]).note(&next))
}

pub(super) fn stop(home: &Path) -> Result<Output> {
    let outcome = client(home).run(StopTogether {})?;
    Ok(Output::of(
        &outcome,
        ["No model is running together with other computers now."],
    ))
}

/// Offers to run a model of so many bytes together. `named` leads to its file or its repository.
/// Returns whether the user has agreed.
pub(super) fn offer(home: &Path, (name, named): (&str, &str), bytes: u64) -> Result<bool> {
    // The group may still have the name of the repository, which is a part of the file's path.
    let path = named.to_lowercase().replace('\\', "/");
    let is_it = |it: Agreed| {
        it.model == name || it.model.contains('/') && path.contains(&it.model.to_lowercase())
    };
    // A node that is stopped has no offer.
    if !client(home)
        .run(ReadTogether { survey: false })
        .is_ok_and(|it| !it.value.group.is_some_and(is_it))
    {
        return Ok(false);
    }
    let together = client(home).get(Survey {})?;
    let Some(pool) = together.pool_for(name, bytes) else {
        return Ok(false);
    };
    print::note(&format!("{name} is too large for this computer alone."));
    if !can_ask() {
        print::note(&format!(
            "To run it together with other computers, use {}.",
            command(named, pool)
        ));
        return Ok(false);
    }
    if !agrees(&together, pool)? {
        return Ok(false);
    }
    agree(home, named, pool)?
        .warnings
        .iter()
        .for_each(|it| print::note(it));
    Ok(true)
}

fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

fn names(pool: &Pool) -> Vec<&str> {
    pool.computers.iter().map(|it| &*it.name).collect()
}

fn command(model: &str, pool: &Pool) -> String {
    format!(
        "`mesh-node together {model} --with \"{}\"`",
        names(pool).join(",")
    )
}

fn agrees(together: &Together, pool: &Pool) -> Result<bool> {
    let replaced = together
        .group
        .as_ref()
        .map(|it| format!(" This stops {}.", it.model));
    let answer = print::ask(&format!(
        "Run it together with {}, in the network {}? They can read its prompts and \
         answers.{} [y/N]",
        names(pool).join(", "),
        pool.name,
        replaced.unwrap_or_default()
    ))?;
    Ok(answer.trim().starts_with(['y', 'Y']))
}

/// By their ids, because a name may have changed hands while the user was reading.
fn agree(home: &Path, model: &str, pool: &Pool) -> Result<Outcome<Agreed>> {
    let ids = Vec::from_iter(pool.computers.iter().map(|it| it.node.to_string()));
    split(home, model, ids, Some(pool.network.to_string()))
}

/// It runs in this process, to whose folder a path is relative.
fn split(
    home: &Path,
    model: &str,
    computers: Vec<String>,
    network: Option<String>,
) -> Result<Outcome<Agreed>> {
    let model = model.to_owned();
    Ok(RunTogether {
        model,
        computers,
        network,
    }
    .run(&client(home))?)
}
