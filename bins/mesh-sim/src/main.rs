//! `mesh-sim`: runs the simulated mesh from the command line.

#[macro_use]
mod print;
mod bench;
mod digests;
mod marks;
mod meta;
mod rewind;
mod scale;
mod scenarios;
mod shrink;
mod swarm;
#[cfg(test)]
mod tests;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Parser, Subcommand};
use simulation::{Ask, Mesh, Micros, State, Wanted, millis, secs};
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Debug, Parser)]
#[command(
    version,
    about = "Runs the mesh in virtual time: production actors, one seed"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serves a completion across a mesh, kills its provider half way, prints the trace's digest.
    ///
    /// Example: mesh-sim run --seed 7
    Run(Run),
    /// Runs many seeds, each with its own mesh, workload and faults.
    ///
    /// Example: mesh-sim swarm --seeds 0..1000 --minutes 5
    Swarm(swarm::Campaign),
    /// Runs the scenario files and some swarm seeds; fails for each mark of the sources that none
    /// of them reached.
    ///
    /// Example: mesh-sim marks
    Marks(marks::Search),
    /// Prints the trace digest of each scenario file's first seed, and of some swarm seeds. A
    /// commit that only moves code changes no line.
    ///
    /// Example: mesh-sim digests --seeds 0..200
    Digests(digests::Runs),
    /// Shortens a failing run, and writes it as a scenario, which does not depend on later draws.
    ///
    /// Examples: mesh-sim shrink --seed 58 --out short.toml,
    /// mesh-sim shrink mine.toml --out short.toml
    Shrink {
        /// A scenario that fails. By default the seed is one of `mesh-sim swarm`.
        #[arg(required_unless_present = "seed")]
        file: Option<PathBuf>,
        /// The seed that fails. By default the first one of the file that does.
        #[arg(long)]
        seed: Option<u64>,
        /// The most runs that it may take.
        #[arg(long, default_value_t = 2_000)]
        attempts: u64,
        /// The file.
        #[arg(long)]
        out: PathBuf,
    },
    /// Runs a scenario with one seed, and prints what fails and the trace, or a timeline of what is
    /// asked for.
    ///
    /// Example: mesh-sim replay seed-58.toml --find 3/1-8 --actor proxy
    Replay {
        /// The file.
        file: PathBuf,
        /// The seed. By default the file's first one.
        #[arg(long)]
        seed: Option<u64>,
        #[command(flatten)]
        timeline: Timeline,
        /// Entries of the trace that are shown whole, with a digest for each moment of the file.
        #[arg(long, value_parser = seeds, default_value = "0..0")]
        show: Range<u64>,
    },
    /// Runs what `mesh-node rewind` recorded of a live actor, and prints each step: the input, the
    /// effects, and what is different in its state afterwards.
    ///
    /// Example: mesh-sim step router.steps --show 0..50
    Step {
        /// The file.
        file: PathBuf,
        /// The steps that are printed. By default all.
        #[arg(long, value_parser = seeds)]
        show: Option<Range<u64>>,
        /// Prints inputs and effects whole.
        #[arg(long)]
        whole: bool,
    },
    /// Runs such a file as a test: it fails where the actor does.
    ///
    /// Example: mesh-sim test router.steps
    Test {
        /// The file.
        file: PathBuf,
    },
    /// Runs each seed in two processes, in both orders of simultaneous inputs, and compares byte
    /// for byte.
    ///
    /// Example: mesh-sim meta --seeds 0..20
    Meta {
        /// The first seed, and the one after the last.
        #[arg(long, value_parser = seeds)]
        seeds: Range<u64>,
    },
    /// Prints a swarm seed's trace: a digest for each round, and the entries that are asked for; or
    /// a timeline.
    ///
    /// Examples: mesh-sim trace --seed 3 --show 100..120,
    /// mesh-sim trace --seed 3 --node 2 --actor session
    Trace {
        /// The seed.
        #[arg(long)]
        seed: u64,
        /// Handles simultaneous inputs in any order.
        #[arg(long)]
        shuffled: bool,
        #[command(flatten)]
        timeline: Timeline,
        /// Entries that are shown whole.
        #[arg(long, value_parser = seeds, default_value = "0..0")]
        show: Range<u64>,
    },
    /// Measures the mesh in virtual time and messages, and compares with the committed baseline.
    ///
    /// Example: mesh-sim bench --only start-10 --only failover
    Bench {
        /// Scenarios to measure. By default all but the long ones.
        #[arg(long)]
        only: Vec<String>,
        /// The file to compare with.
        #[arg(long, default_value = "simulation/baseline.toml")]
        baseline: PathBuf,
        /// Writes the figures into the file instead.
        #[arg(long)]
        write: bool,
    },
    /// Runs one scenario file and prints what does not hold.
    ///
    /// Example: mesh-sim scenario simulation/scenarios/50_server_wedges.toml --seed 3
    Scenario {
        /// The file.
        file: PathBuf,
        /// One seed. By default the file's own seeds.
        #[arg(long, conflicts_with = "seeds")]
        seed: Option<u64>,
        /// A range of seeds, for example 0..100.
        #[arg(long, value_parser = scenarios::seeds)]
        seeds: Option<scenarios::Seeds>,
        /// Threads.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
    },
    /// Runs every scenario file of a folder with its own seeds.
    ///
    /// Example: mesh-sim scenarios
    Scenarios {
        /// The folder.
        #[arg(long, default_value = "simulation/scenarios")]
        dir: PathBuf,
        /// Threads.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
    },
}

/// Which events are printed, a line each. Without one of these there is no timeline.
#[derive(Debug, Args)]
struct Timeline {
    /// Prints what happens on this node.
    #[arg(long)]
    node: Option<u32>,
    /// Prints what happens at these actors: router, proxy, session, worker, …
    #[arg(long)]
    actor: Option<String>,
    /// Prints events with this text. `1-8` finds the requests with this id, `3/1-8` that of node 3.
    #[arg(long, value_name = "TEXT")]
    find: Option<String>,
    /// Prints these events whole, and not their first 300 characters.
    #[arg(long)]
    whole: bool,
}

impl Timeline {
    fn wanted(&self) -> Option<Wanted> {
        let wanted = Wanted {
            node: self.node,
            actor: self.actor.clone(),
            text: self.find.clone(),
        };
        (wanted != Wanted::default()).then_some(wanted)
    }
}

#[derive(Debug, Args)]
struct Run {
    /// The seed from which every draw comes.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes of the mesh, at least 3.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Tokens of the answer.
    #[arg(long, default_value_t = 64)]
    tokens: u32,
    /// The token at which the serving node is killed. By default no node is killed.
    #[arg(long)]
    kill_at: Option<u64>,
    /// Checks after every step whether a rule of the mesh is broken.
    #[arg(long, conflicts_with = "bare")]
    checked: bool,
    /// Sessions per node, on average. With it, all nodes join by one ticket, and the report
    /// tells when they are one mesh, and what that costs: mesh-sim run --nodes 1000 --degree 6
    /// --arrive 60s
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=448))]
    degree: Option<u16>,
    /// The time over which the nodes arrive.
    #[arg(long, value_parser = scale::span, default_value = "60s", requires = "degree")]
    arrive: Micros,
    /// One of so many nodes serves a model.
    #[arg(long, default_value_t = 100, requires = "degree")]
    one_serves_of: usize,
    /// Takes no trace and asserts no invariants.
    #[arg(long, requires = "degree")]
    bare: bool,
}

/// `A..B`, or one seed.
fn seeds(text: &str) -> Result<Range<u64>> {
    let number = |text: &str| text.parse().context("not a seed; write A..B");
    match text.split_once("..") {
        Some((start, end)) => Ok(number(start)?..number(end)?),
        None => number(text).map(|seed| seed..seed + 1),
    }
}

#[expect(clippy::print_stderr, reason = "why a command failed goes there")]
fn main() -> ExitCode {
    match execute(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // One line is enough: a user need not know where in this program the error was found.
            eprintln!("mesh-sim: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute(command: Command) -> Result<()> {
    match command {
        Command::Run(args) => match args.degree {
            Some(degree) => scale::run(&args, degree),
            None => run(&args),
        },
        Command::Swarm(campaign) => swarm::run(&campaign, simulation::swarm::Plan::draw),
        Command::Marks(search) => marks::run(&search),
        Command::Digests(runs) => digests::run(&runs),
        Command::Shrink {
            file,
            seed,
            attempts,
            out,
        } => shrink::run(file.as_deref(), seed, attempts, &out),
        Command::Replay {
            file,
            seed,
            timeline,
            show,
        } => match timeline.wanted() {
            Some(wanted) => shrink::follow(&file, seed, &wanted, timeline.whole),
            None => shrink::replay(&file, seed, show),
        },
        Command::Step { file, show, whole } => {
            rewind::show(&file, &show.unwrap_or(0..u64::MAX), whole)
        }
        Command::Test { file } => rewind::test(&file),
        Command::Meta { seeds } => meta::run(seeds),
        Command::Trace {
            seed,
            shuffled,
            timeline,
            show,
        } => match timeline.wanted() {
            Some(wanted) => meta::follow(seed, shuffled, &wanted, timeline.whole),
            None => meta::print_trace(seed, shuffled, show),
        },
        Command::Bench {
            only,
            baseline,
            write,
        } => bench::run(&only, &baseline, write),
        Command::Scenario {
            file,
            seed,
            seeds,
            jobs,
        } => {
            let seeds = seed.map(|seed| scenarios::Seeds(vec![seed])).or(seeds);
            scenarios::one(&file, seeds, jobs)
        }
        Command::Scenarios { dir, jobs } => scenarios::all(&dir, jobs),
    }
}

fn run(args: &Run) -> Result<()> {
    let (seed, nodes, tokens) = (args.seed, args.nodes, args.tokens);
    ensure!(
        nodes >= 3,
        "a mesh of {nodes} nodes has no second provider: use --nodes 3 or more"
    );
    let engines: Vec<usize> = (0..nodes).filter(|node| *node != 1).collect();
    let mut builder = Mesh::seed(seed).nodes(nodes).engines(&engines);
    if args.checked {
        builder = builder.checked();
    }
    let mut mesh = builder.build();
    mesh.run_for(secs(2) + millis(20).times(nodes as u64));
    let client = mesh.ask(1, Ask::new(seed).max_tokens(tokens));
    if let Some(position) = args.kill_at {
        mesh.run_until(secs(600), |mesh| {
            mesh.answer(client).served_by.is_some()
                && engines.iter().any(|node| mesh.drawn(*node) >= position)
        });
        if let Some(server) = mesh.answer(client).served_by.and_then(|id| mesh.index(id)) {
            mesh.kill(server);
        }
    }
    let over = mesh.run_until(secs(600), |mesh| {
        !matches!(mesh.answer(client).state, State::Waiting | State::Streaming)
    });
    ensure!(over, "seed {seed}: the request hangs");
    let answer = mesh.answer(client);
    let report = mesh.report();
    say!("seed {seed} nodes {nodes} tokens {tokens}");
    say!(
        "answer {:?}, {} bytes, longest pause {} µs",
        answer.state,
        answer.text.len(),
        answer.pause_us_max
    );
    say!(
        "time {} µs, steps {}, messages {}, packets {}, bytes {}, crashes {}",
        report.time_us,
        report.steps,
        report.messages,
        report.packets,
        report.bytes,
        report.crashes
    );
    for violation in mesh.violations() {
        say!("VIOLATION {violation}");
    }
    say!("trace {} ({} events)", report.trace, report.trace_events);
    let violations = mesh.violations().len();
    ensure!(violations == 0, "seed {seed}: {violations} violations");
    ensure!(
        answer.text == simulation::expected_text(seed, tokens),
        "seed {seed}: the text differs from an unbroken run"
    );
    Ok(())
}
