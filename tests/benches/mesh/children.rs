//! What 100,000 children cost to spawn and to keep, beside as many bare ractor actors.

use crate::figures::{aim, median, ratio};
use anyhow::{Context as _, Result, ensure};
use node::Node;
use node::actor::{Actor, Context, Name, Outcome, Registration, Sender};
use serde::{Deserialize, Serialize};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const COUNT: usize = 100_000;
const ROUNDS: usize = 3;
const SIDES: [&str; 3] = ["ractor", "children", "children that may save"];
const IDLE: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(120);

/// Spawns all children in one step.
#[derive(Default, Serialize, Deserialize)]
struct Parent<const BYTES: usize>;

impl<const BYTES: usize> Actor for Parent<BYTES> {
    type Message = ();
    type Reply = ();
    type Tag = ();

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<()>, (): ()) -> Outcome {
        for number in 0..COUNT {
            ctx.spawn(&number.to_string(), &Idle::<BYTES>)?;
        }
        Ok(ctx.reply(&from, &())?)
    }
}

static STARTED: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);

fn count_start(more: usize) -> usize {
    STARTED.fetch_add(more, std::sync::atomic::Ordering::Relaxed)
}

#[derive(Serialize, Deserialize)]
struct Idle<const BYTES: usize>;

impl<const BYTES: usize> Actor for Idle<BYTES> {
    type Message = ();
    type Reply = ();
    type Tag = ();
    const STORAGE_BYTES: usize = BYTES;

    fn start(&mut self, _: &mut Context<Self>) -> Outcome {
        count_start(1);
        Ok(())
    }

    fn handle(&mut self, _: &mut Context<Self>, _: Sender<()>, (): ()) -> Outcome {
        Ok(())
    }
}

struct Bare;

impl ractor::Actor for Bare {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ractor::ActorRef<()>,
        (): (),
    ) -> Result<(), ractor::ActorProcessingErr> {
        Ok(())
    }

    async fn post_start(
        &self,
        _: ractor::ActorRef<()>,
        (): &mut (),
    ) -> Result<(), ractor::ActorProcessingErr> {
        count_start(1);
        Ok(())
    }
}

/// The resident megabytes of this process, and its seconds on a processor.
fn usage() -> Result<(f64, f64)> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = Vec::from_iter(stat.rsplit(") ").next().context("a name")?.split(' '));
    let field = |at: usize| anyhow::Ok(fields.get(at).context("a field")?.parse::<f64>()?);
    Ok((field(21)? * 4_096e-6, (field(11)? + field(12)?) / 100.0))
}

/// Prints the microseconds for each spawn, those on a processor, the megabytes of all actors, and
/// the percent of a core that they take when idle.
async fn report<T>(spawn: impl Future<Output = Result<T>>) -> Result<()> {
    let (begun, before) = (Instant::now(), usage()?);
    let _actors = spawn.await?;
    while count_start(0) < COUNT {
        ensure!(begun.elapsed() < PATIENCE, "not all actors have started");
        sleep(Duration::from_millis(2)).await;
    }
    let (took, spawned) = (begun.elapsed().as_secs_f64(), usage()?);
    sleep(IDLE).await;
    let (each, idle) = (1e6 / COUNT as f64, usage()?);
    let percent = (idle.1 - spawned.1) / IDLE.as_secs_f64() * 100.0;
    let busy = (spawned.1 - before.1) * each;
    println!("{} {busy} {} {percent}", took * each, idle.0 - before.0);
    Ok(())
}

async fn children<const BYTES: usize>() -> Result<()> {
    let (name, folder) = (Name::new("parent"), system_tests::Folder::new());
    let parent = Registration::new(name, Parent::<BYTES>::default).child::<Idle<BYTES>>();
    let builder = Node::builder().listen("127.0.0.1:0".parse()?);
    let node = builder.home(folder.path()).actor(parent).start().await?;
    report(async { Ok(node.ask(name.at(node.id()), &(), PATIENCE).await?) }).await?;
    node.stop().await;
    Ok(())
}

pub(crate) async fn side(name: &str) -> Result<()> {
    let bare = async {
        let mut all = Vec::new();
        for _ in 0..COUNT {
            all.push(ractor::Actor::spawn(None, Bare, ()).await?.0);
        }
        Ok(all)
    };
    match SIDES.iter().position(|it| *it == name) {
        // On a worker's thread, as a supervisor would.
        Some(0) => JoinSet::from_iter([report(bare)])
            .join_all()
            .await
            .remove(0),
        Some(1) => children::<0>().await,
        _ => children::<1_024>().await,
    }
}

pub(crate) fn measure() -> Result<()> {
    let mut all = [const { [const { Vec::new() }; 4] }; SIDES.len()];
    for _ in 0..ROUNDS {
        for (side, figures) in SIDES.iter().zip(&mut all) {
            let mut command = Command::new(std::env::current_exe()?);
            let output = (command.args(["spawn", side]).stderr(Stdio::inherit())).output()?;
            ensure!(output.status.success(), "{side} has measured nothing");
            for (rounds, figure) in figures
                .iter_mut()
                .zip(String::from_utf8(output.stdout)?.split_whitespace())
            {
                rounds.push(figure.parse::<f64>()?);
            }
        }
    }
    println!("## {COUNT} children\n\nIn brackets: the cost ÷ that of a bare ractor actor.\n");
    println!("| | a spawn | its processor time | memory | idle |\n|---|---|---|---|---|");
    for (name, figures) in SIDES.iter().zip(&all) {
        let [time, busy] = [0, 1].map(|at| {
            let cost = ratio(&figures[at], &all[0][at]);
            format!("{:.1} µs ({cost:.1})", median(&figures[at]))
        });
        let (memory, idle) = (median(&figures[2]), median(&figures[3]));
        println!("| {name} | {time} | {busy} | {memory:.0} MB | {idle:.1} % |");
    }
    println!();
    let is_light = median(&all[2][2]) <= 1_000.0 && median(&all[2][3]) <= 1.0;
    aim("within 1 GB and 1 % of a core", is_light);
    aim(
        "a spawn costs twice ractor's at most",
        ratio(&all[1][0], &all[0][0]) <= 2.0,
    );
    println!();
    Ok(())
}
