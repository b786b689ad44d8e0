//! Messages between actors in two processes, beside a bare iroh stream, ractor_cluster and kameo.

mod bare;
#[path = "../../../tools/bench/actors/load.rs"]
mod load;
mod own;

use crate::figures::{aim, median, ratio};
use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

const ROUNDS: usize = 5;
const FLOOD: std::time::Duration = std::time::Duration::from_secs(10);
const LARGE: usize = 64 << 10;
pub(crate) const OWN: [&str; 3] = ["mesh-node", "iroh", "iroh-bounded"];
const RIVALS: [&str; 3] = ["kameo-quic", "kameo-tcp", "ractor_cluster"];
const FIGURES: [&str; 4] = [
    "round trip, 100 B",
    "tells, 100 B",
    "round trip, 64 KiB",
    "tells, 64 KiB",
];

/// One of this program's sides: the server, or else the client of that server.
pub(crate) fn side(name: &str, server: Option<&str>) -> Result<()> {
    run(name, "127.0.0.1:0".parse()?, server, false)
}

/// The same for `tools/bench/flood.py`: the client sends large messages for [`FLOOD`], and prints
/// how many have arrived each second.
pub(crate) fn flood(name: &str, at: SocketAddr, server: Option<&str>) -> Result<()> {
    run(name, at, server, true)
}

fn run(name: &str, at: SocketAddr, server: Option<&str>, floods: bool) -> Result<()> {
    let (is_bare, is_bounded) = (name != OWN[0], name == OWN[2]);
    let server = server.map(str::to_owned);
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(runtime.spawn(async move {
        match is_bare {
            true => bare::run(at, server, is_bounded, floods).await,
            false => own::run(at, server, floods).await,
        }
    }))?
}

fn round(program: &Path, side: &str) -> Result<Vec<f64>> {
    let folder = system_tests::Folder::new();
    let command = || {
        let mut command = Command::new(program);
        command.arg(side).current_dir(folder.path());
        command
    };
    let mut server = command().stdout(Stdio::piped()).spawn()?;
    let mut address = String::new();
    let output = server.stdout.as_mut().context("the server's output")?;
    BufReader::new(output).read_line(&mut address)?;
    let client = command()
        .arg(address.trim())
        .stderr(Stdio::inherit())
        .output();
    server.kill()?;
    server.wait()?;
    let printed = String::from_utf8(client?.stdout)?;
    let figures = Vec::from_iter(printed.split_whitespace().filter_map(|it| it.parse().ok()));
    if figures.len() != FIGURES.len() {
        bail!("{side} has measured nothing");
    }
    Ok(figures)
}

pub(crate) fn measure() -> Result<()> {
    let (own, rivals) = (std::env::current_exe()?, system_tests::binary("rivals"));
    let sides = OWN.map(|it| (&own, it)).into_iter();
    let sides = Vec::from_iter(sides.chain(RIVALS.map(|it| (&rivals, it))));
    let mut all = vec![[const { Vec::new() }; FIGURES.len()]; sides.len()];
    for _ in 0..ROUNDS {
        for ((program, side), figures) in sides.iter().zip(&mut all) {
            let measured = figures.iter_mut().zip(round(program, side)?);
            measured.for_each(|(rounds, figure)| rounds.push(figure));
        }
    }
    // Above 1, the node is the faster one.
    let speed = |side: usize, figure: usize| match figure % 2 {
        0 => ratio(&all[side][figure], &all[0][figure]),
        _ => ratio(&all[0][figure], &all[side][figure]),
    };
    println!("## Messages between actors\n\nIn brackets: the node's speed ÷ that side's.\n");
    println!("| | {} |\n|---|---|---|---|---|", FIGURES.join(" | "));
    for (side, (_, name)) in sides.iter().enumerate() {
        let cell = |figure: usize| {
            let (unit, median) = (["µs", "/s"][figure % 2], median(&all[side][figure]));
            format!("{median:.0} {unit} ({:.2})", speed(side, figure))
        };
        println!("| {name} | {} |", [0, 1, 2, 3].map(cell).join(" | "));
    }
    println!();
    for (figure, name) in FIGURES.iter().enumerate() {
        aim(
            &format!("{name}: 0.8 of a bare stream"),
            speed(1, figure) >= 0.8,
        );
        let is_ahead = speed(3, figure).min(speed(4, figure)) > 1.0;
        aim(&format!("{name}: ahead of kameo"), is_ahead);
    }
    println!();
    Ok(())
}
