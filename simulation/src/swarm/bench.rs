//! Deterministic benchmarks of the mesh, measured in virtual time and messages.

use crate::event::NodeIndex;
use crate::mesh::About;
use crate::{Ask, ClientId, Mesh, MeshBuilder, Report, millis, secs};
use messages::{Micros, Neighbourhood};
use std::collections::BTreeMap;

/// One benchmark's metrics by name. Each name ends in its unit.
pub type Figures = BTreeMap<&'static str, u64>;

/// A benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Measurement {
    /// Its name on the command line and in the baseline.
    pub name: &'static str,
    /// Whether it is slow and therefore runs only when selected by name.
    pub long: bool,
    run: fn() -> (Figures, Report),
}

impl Measurement {
    /// Runs the benchmark. The report gives the size of the simulation.
    #[must_use]
    pub fn run(&self) -> (Figures, Report) {
        (self.run)()
    }
}

/// All benchmarks, cheapest first.
pub const MEASUREMENTS: [Measurement; 24] = [
    short("start-10", || start(10, secs(60))),
    short("failover", failover),
    short("degree6-50", || fifty(|it| crowd(it, secs(10), secs(120)))),
    short("degree6-50-bare", || {
        fifty(|it| crowd(it.bare(), secs(10), secs(120)))
    }),
    short("start-50", || start(50, secs(20))),
    short("late-join", late_join),
    short("catch-up-10", || catch_up(10)),
    short("catch-up-100", || catch_up(100)),
    short("catch-up-1000", || catch_up(1_000)),
    short("catch-up-10000", || catch_up(10_000)),
    short("start-200", || start(200, secs(2))),
    long("start-1000", || crowd(crowded(1_000), secs(60), secs(60))),
    // Uses the default neighbour watermarks.
    long("default-500", || {
        crowd(default_sized(500), secs(30), secs(20))
    }),
    long("catch-up-100000", || catch_up(100_000)),
    // Measures the simulator's own speed: joins and failures are negligible in these runs.
    long("peace-50", || {
        crowd(of_six_sessions(50).bare(), secs(10), secs(4_000))
    }),
    long("peace-1000", || {
        crowd(of_six_sessions(1_000).bare(), secs(60), secs(600))
    }),
    long("change-500", || change(crowded(500).bare())),
    // Default neighbour watermarks.
    long("change-140", || change(default_sized(140))),
    long("spread-50", || fifty(|it| spread(it.bare()))),
    long("spread-500", || spread(crowded(500).bare())),
    long("spread-2000", || spread(crowded(2_000).bare())),
    long("spread-5000", || spread(crowded(5_000).bare())),
    long("share-1000", || share(50, 20)),
    long("share-100000", || share(50, 2_000)),
];

const fn long(name: &'static str, run: fn() -> (Figures, Report)) -> Measurement {
    Measurement {
        long: true,
        ..short(name, run)
    }
}

const fn short(name: &'static str, run: fn() -> (Figures, Report)) -> Measurement {
    Measurement {
        name,
        long: false,
        run,
    }
}

const SEED: u64 = 7;
/// The number of consecutive seeds, starting at `SEED`, used for a median.
const SEEDS: u64 = 9;
/// Watermarks high enough that every benchmarked mesh is fully connected.
const FULL: Neighbourhood = match Neighbourhood::new(200, 800) {
    Ok(neighbourhood) => neighbourhood,
    Err(_) => Neighbourhood::DEFAULT,
};
/// The polling interval, and therefore the resolution of time measurements.
const POLL_INTERVAL: Micros = millis(10);
/// Time for the records published at startup to reach every node.
const SETTLED: Micros = secs(5);
const TIMEOUT: Micros = secs(300);
/// The number of provider kills when killed nodes stay down.
const KILLS: u64 = 3;
/// The number of provider kills when killed nodes restart.
const KILLS_AND_STARTS: u64 = 20;
/// Tokens per failover request.
const TOKENS: u32 = 40;
/// The number of publishing members. One extra node joins, leaves and rejoins.
const AUTHORS: usize = 25;
const LATE: NodeIndex = AUTHORS;
/// The number of records changed while the late node is down.
const CHANGED: u64 = 10;
/// The late node's downtime, and the window after its start in which all traffic is counted. The
/// window includes session setup, which costs the same each time.
const AWAY: Micros = secs(30);
const WINDOW: Micros = secs(30);
/// The value of each record, about the length of a short prompt.
const VALUE: &str = "Answer in one sentence, and say which source it is from; where there is none, \
                     say so and answer nothing. A client that asks for more is told where to look.";

/// Starts all nodes at once, then kills some providers.
fn start(nodes: usize, idle: Micros) -> (Figures, Report) {
    let builder = Mesh::seed(SEED).nodes(nodes).engines(&providers(nodes));
    let mut mesh = builder.neighbourhood(FULL).build();
    let mut figures = measured(&mut mesh, all_met, idle);
    figures.extend(killed(&mut mesh, nodes - 1, KILLS, None));
    (figures, mesh.report())
}

/// Kills each request's provider, one token later each time.
fn failover() -> (Figures, Report) {
    let mut mesh = Mesh::seed(SEED).nodes(5).engines(&[0, 2, 3, 4]).build();
    let mut figures = measured(&mut mesh, all_met, secs(4));
    figures.extend(killed(&mut mesh, 1, KILLS_AND_STARTS, Some(secs(10))));
    (figures, mesh.report())
}

/// Nodes join one by one on a shared ticket, with six neighbours each. Measures the time from the
/// last start until the mesh is connected, and the traffic while joining, while idle and while
/// providers fail.
fn crowd(builder: MeshBuilder, arrive: Micros, idle: Micros) -> (Figures, Report) {
    let nodes = builder.nodes;
    let late: Vec<_> = (1..nodes).collect();
    // Most nodes have a provider as a neighbour, and a second one to fail over to.
    let providers: Vec<_> = (1..nodes - 1).step_by(3).collect();
    let mut mesh = builder.engines(&providers).absent(&late).build();
    mesh.arrive(&late[..nodes - 2], arrive);
    mesh.start(nodes - 1);
    let is_one = |mesh: &Mesh| {
        let graph = mesh.graph();
        graph.is_connected() && graph.least() > 0
    };
    let mut figures = measured(&mut mesh, is_one, idle);
    let graph = mesh.graph();
    figures.extend([
        ("parts", graph.parts.len() as u64),
        ("sessions_least", graph.least() as u64),
        ("sessions_most", graph.most() as u64),
        (
            "sessions_of_100_nodes",
            graph.ends() as u64 * 100 / nodes as u64,
        ),
    ]);
    figures.extend(killed(&mut mesh, nodes - 1, KILLS, None));
    (figures, mesh.report())
}

/// Takes medians over several 50-node meshes. Neighbour selection is random, so any timing change
/// can shift a single seed's results beyond the tolerance.
fn fifty(measure: fn(MeshBuilder) -> (Figures, Report)) -> (Figures, Report) {
    let run = |seed| measure(Mesh::seed(seed).nodes(50).degree(6).one_ticket());
    let (mut figures, mut report) = run(SEED);
    let others = Vec::from_iter((1..SEEDS).map(|n| run(SEED + n)));
    for (name, figure) in &mut figures {
        *figure = middle(&mut Vec::from_iter(
            others.iter().map(|it| it.0[name]).chain([*figure]),
        ));
    }
    for (_, other) in others {
        report.time_us += other.time_us;
        report.events += other.events;
        report.steps += other.steps;
    }
    (figures, report)
}

/// A mesh with the default neighbour watermarks.
fn default_sized(nodes: usize) -> MeshBuilder {
    Mesh::seed(SEED).nodes(nodes).one_ticket().bare()
}

fn crowded(nodes: usize) -> MeshBuilder {
    Mesh::seed(SEED).nodes(nodes).degree(6).one_ticket()
}

/// A mesh averaging six sessions per node, counting both outbound and inbound.
fn of_six_sessions(nodes: usize) -> MeshBuilder {
    Mesh::seed(SEED).nodes(nodes).degree(4).one_ticket()
}

/// Four providers: three may be killed. The last node sends the requests.
const fn providers(nodes: usize) -> [NodeIndex; 4] {
    [1, nodes / 4, nodes / 2, nodes * 3 / 4]
}

/// One node joins an established mesh of fifty.
fn late_join() -> (Figures, Report) {
    let late = 50;
    let builder = Mesh::seed(SEED).nodes(late + 1).engines(&providers(late));
    let mut mesh = builder.absent(&[late]).build();
    mesh.run_for(secs(5));
    let before = mesh.report();
    mesh.start(late);
    let listed = time_to(&mut mesh, |mesh| !mesh.models(late).is_empty());
    let met = listed + time_to(&mut mesh, |mesh| has_met_all(mesh, late));
    let after = mesh.report();
    let mut figures = Figures::from([
        ("models_ms", listed / 1_000),
        ("converged_ms", met / 1_000),
        ("packets_of_all", after.packets - before.packets),
        ("bytes_of_all", after.bytes - before.bytes),
    ]);
    figures.extend(quiet(&mut mesh, secs(20)));
    figures.extend(killed(&mut mesh, late, KILLS, None));
    (figures, mesh.report())
}

/// Measures catch-up time and total traffic for a new node, a node that missed no changes and a
/// node that missed ten. The no-change case gives the session overhead.
fn catch_up(held: u64) -> (Figures, Report) {
    let mut mesh = Mesh::seed(SEED).nodes(AUTHORS + 1).absent(&[LATE]).build();
    let authors: Vec<_> = (0..AUTHORS).collect();
    mesh.run_for(secs(5));
    for author in &authors {
        let at = *author as u64;
        let ids = (at..held).step_by(AUTHORS);
        mesh.publish(*author, About::Session, ids, Some(VALUE));
    }
    let mut agreed = run_until_synced(&mut mesh, &authors, held);
    let all = returns(&mut mesh, held);
    // Warm-up: a node learns more about the mesh on its first rejoin than when it joins.
    away(&mut mesh, 0);
    returns(&mut mesh, held);
    away(&mut mesh, 0);
    let none = returns(&mut mesh, held);
    away(&mut mesh, CHANGED.min(held));
    let some = returns(&mut mesh, held);
    agreed &= all.2 && none.2 && some.2;
    let figures = Figures::from([
        ("agreed", u64::from(agreed)),
        ("all_ms", all.0 / 1_000),
        ("all_bytes", all.1),
        ("nothing_changed_bytes", none.1),
        ("ten_changed_ms", some.0 / 1_000),
        ("ten_changed_bytes_more", some.1.saturating_sub(none.1)),
    ]);
    (figures, mesh.report())
}

/// Every node publishes the same number of records at once. Measures time and traffic until
/// convergence, then idle traffic.
fn share(nodes: usize, each: u64) -> (Figures, Report) {
    let mut mesh = Mesh::seed(SEED).nodes(nodes).build();
    mesh.run_for(secs(5));
    published_by_all(mesh, each)
}

/// Builds a mesh whose nodes join one by one and then settle for 90 s.
fn grown(builder: MeshBuilder) -> Mesh {
    let late: Vec<_> = (1..builder.nodes).collect();
    let mut mesh = builder.absent(&late).build();
    mesh.discard_writes();
    mesh.arrive(&late, secs(60));
    mesh.run_for(secs(90));
    mesh
}

/// Each node in a large, sparsely connected mesh publishes one record.
fn spread(builder: MeshBuilder) -> (Figures, Report) {
    published_by_all(grown(builder), 1)
}

/// One node updates a record twelve times. Measures the worst propagation time and the bytes per
/// update.
fn change(builder: MeshBuilder) -> (Figures, Report) {
    // A whole minute, so that both halves have the same periodic traffic.
    const CHANGES: u64 = 12;
    let mut mesh = grown(builder);
    let all: Vec<_> = (0..mesh.world.nodes.len()).collect();
    let idle = bytes_of(&mut mesh, CHANGES, |mesh, _| mesh.run_for(secs(5)));
    let (mut agreed, mut longest) = (true, 0);
    let busy = bytes_of(&mut mesh, CHANGES, |mesh, n| {
        let begun = mesh.time();
        mesh.publish(0, About::Session, [0], Some(&format!("{VALUE} {n}")));
        let alike = |mesh: &Mesh| all.iter().all(|node| mesh.holds_the_same(0, *node));
        // It takes a few milliseconds for the change to become durable and alter the digest.
        mesh.run_for(millis(20));
        longest = longest.max(time_to(mesh, alike) / 1_000 + 20);
        agreed &= alike(mesh);
        let left = secs(5).0.saturating_sub(mesh.time() - begun);
        mesh.run_for(Micros(left));
    });
    let figures = Figures::from([
        ("agreed", u64::from(agreed)),
        ("longest_ms", longest),
        (
            "bytes_per_node_and_change",
            busy.saturating_sub(idle) / CHANGES / all.len() as u64,
        ),
    ]);
    (figures, mesh.report())
}

fn bytes_of(mesh: &mut Mesh, times: u64, mut run: impl FnMut(&mut Mesh, u64)) -> u64 {
    let before = mesh.report().bytes;
    for n in 0..times {
        run(mesh, n);
    }
    mesh.report().bytes - before
}

fn published_by_all(mut mesh: Mesh, each: u64) -> (Figures, Report) {
    let all: Vec<_> = (0..mesh.world.nodes.len()).collect();
    let share = all.len() as u64;
    let (begun, before) = (mesh.time(), mesh.report());
    for node in &all {
        mesh.publish(*node, About::Session, 0..each, Some(VALUE));
    }
    let agreed = run_until_synced(&mut mesh, &all, each * share);
    let (time, after) = (mesh.time() - begun, mesh.report());
    mesh.run_for(secs(60));
    let later = mesh.report();
    let figures = Figures::from([
        ("agreed", u64::from(agreed)),
        ("alike_ms", time / 1_000),
        (
            "kilobytes_per_node",
            (after.bytes - before.bytes) / share / 1_000,
        ),
        (
            "bytes_per_node_and_minute",
            (later.bytes - after.bytes) / share,
        ),
    ]);
    (figures, mesh.report())
}

/// Starts the late node. Returns its catch-up time in microseconds, the total bytes sent in the
/// window and whether it caught up.
fn returns(mesh: &mut Mesh, held: u64) -> (u64, u64, bool) {
    let (begun, before) = (mesh.time(), mesh.report().bytes);
    mesh.start(LATE);
    let agrees = run_until_synced(mesh, &[0, LATE], held);
    let alike = mesh.time() - begun;
    mesh.run_for(Micros(WINDOW.0.saturating_sub(alike)));
    (alike, mesh.report().bytes - before, agrees)
}

/// Kills the late node and changes some records while it is down.
fn away(mesh: &mut Mesh, changed: u64) {
    mesh.run_for(secs(60));
    mesh.kill(LATE);
    for id in 0..changed {
        let author = usize::try_from(id).unwrap_or(0) % AUTHORS;
        mesh.publish(author, About::Session, [id], Some("changed"));
    }
    mesh.run_for(AWAY);
}

/// Runs until these nodes have the same `held` records. Returns false on timeout.
fn run_until_synced(mesh: &mut Mesh, nodes: &[NodeIndex], held: u64) -> bool {
    let held = held.to_string();
    let alike = |mesh: &Mesh| {
        let holds = |node: &NodeIndex| {
            mesh.record_fact(*node, "records").as_deref() == Some(&*held)
                && mesh.holds_the_same(nodes[0], *node)
        };
        nodes.iter().all(holds)
    };
    mesh.look_until(TIMEOUT, millis(100), alike)
}

/// Measures the time and per-node traffic until the condition holds, then the idle traffic.
fn measured(mesh: &mut Mesh, holds: impl Fn(&Mesh) -> bool, idle: Micros) -> Figures {
    let converged = time_to(mesh, holds);
    let (share, joined) = (mesh.world.nodes.len() as u64, mesh.report());
    let mut figures = Figures::from([
        ("converged_ms", converged / 1_000),
        ("start_packets_per_node", joined.packets / share),
        ("start_bytes_per_node", joined.bytes / share),
        ("start_messages_per_node", joined.messages / share),
    ]);
    figures.extend(quiet(mesh, idle));
    figures
}

/// Measures per-node cost in an idle mesh.
fn quiet(mesh: &mut Mesh, idle: Micros) -> Figures {
    mesh.run_for(SETTLED);
    let (share, before) = (mesh.world.nodes.len() as u64, mesh.report());
    mesh.run_for(idle);
    let after = mesh.report();
    let a_minute =
        |of: fn(&Report) -> u64| (of(&after) - of(&before)) * 60_000_000 / idle.0 / share;
    Figures::from([
        ("packets_per_node_and_minute", a_minute(|it| it.packets)),
        ("bytes_per_node_and_minute", a_minute(|it| it.bytes)),
        ("messages_per_node_and_minute", a_minute(|it| it.messages)),
        ("steps_per_node_and_minute", a_minute(|it| it.steps)),
    ])
}

/// Sends requests one at a time and kills each one's provider, one token later each time. With
/// `rest`, restarts the provider after the request and waits that long.
fn killed(mesh: &mut Mesh, asks: NodeIndex, kills: u64, rest: Option<Micros>) -> Figures {
    let (mut first, mut pauses) = (Vec::new(), Vec::new());
    let mut whole = 0;
    for position in 0..kills {
        let asked = mesh.time();
        let client = mesh.ask(asks, Ask::new(position).max_tokens(TOKENS));
        reads(mesh, client, 0);
        first.push(mesh.time() - asked);
        reads(mesh, client, position);
        let server = mesh.answer(client).served_by.and_then(|id| mesh.index(id));
        let server = server.filter(|server| *server != asks);
        if let Some(server) = server {
            mesh.kill(server);
        }
        mesh.run_until(TIMEOUT, |mesh| !mesh.answer(client).is_open());
        let answer = mesh.answer(client);
        pauses.push(answer.pause_us_max);
        whole += u64::from(answer.text == crate::expected_text(position, TOKENS));
        if let Some(rest) = rest {
            server.into_iter().for_each(|server| mesh.start(server));
            mesh.run_for(rest);
        }
    }
    Figures::from([
        ("first_token_median_us", middle(&mut first)),
        ("first_token_max_us", first.last().copied().unwrap_or(0)),
        ("pause_median_us", middle(&mut pauses)),
        ("pause_max_us", pauses.last().copied().unwrap_or(0)),
        ("whole_answers", whole),
    ])
}

/// Runs until the client has read more than `pieces` deltas or its request ends.
fn reads(mesh: &mut Mesh, client: ClientId, pieces: u64) {
    mesh.run_until(TIMEOUT, |mesh| {
        let answer = mesh.answer(client);
        answer.deltas > pieces || !answer.is_open()
    });
}

/// Microseconds until the condition holds.
fn time_to(mesh: &mut Mesh, holds: impl Fn(&Mesh) -> bool) -> u64 {
    let begun = mesh.time();
    mesh.look_until(TIMEOUT, POLL_INTERVAL, holds);
    mesh.time() - begun
}

fn all_met(mesh: &Mesh) -> bool {
    (0..mesh.world.nodes.len()).all(|node| has_met_all(mesh, node))
}

fn has_met_all(mesh: &Mesh, one: NodeIndex) -> bool {
    let met = |two| one == two || mesh.is_active(one, two) && mesh.is_active(two, one);
    (0..mesh.world.nodes.len()).all(met)
}

/// Sorts the values and returns the median.
fn middle(figures: &mut [u64]) -> u64 {
    figures.sort_unstable();
    figures.get(figures.len() / 2).copied().unwrap_or(0)
}

/// Allowed deviation from the baseline, in percent. Results are deterministic until an actor
/// changes, and small shifts do not matter.
pub const TOLERANCE: u64 = 10;

/// Lists the metrics that are new, missing or outside the tolerance.
#[must_use]
pub fn differences(name: &str, figures: &Figures, baseline: &BTreeMap<String, u64>) -> Vec<String> {
    let known = figures.iter().filter_map(|(figure, now)| {
        let Some(then) = baseline.get(*figure) else {
            return Some(format!("{name}.{figure}: {now}, not in the baseline"));
        };
        let apart = now.abs_diff(*then) * 100 > then * TOLERANCE;
        apart.then(|| format!("{name}.{figure}: {now}, {then} in the baseline"))
    });
    let gone = baseline
        .keys()
        .filter(|figure| !figures.contains_key(figure.as_str()))
        .map(|figure| format!("{name}.{figure}: in the baseline alone"));
    known.chain(gone).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn benchmark_is_deterministic() {
        let one = failover();
        assert_eq!(one, failover());
        assert_eq!(one.0["whole_answers"], KILLS_AND_STARTS);
    }

    #[test]
    fn reports_metrics_outside_tolerance() {
        let figures = Figures::from([("a_ms", 109), ("b_ms", 111), ("new_ms", 1)]);
        let baseline = [("a_ms", 100), ("b_ms", 100), ("old_ms", 5)];
        let baseline = baseline.map(|(name, figure)| (name.to_owned(), figure));
        let differences = differences("x", &figures, &BTreeMap::from(baseline));
        let expected = [
            "x.b_ms: 111, 100 in the baseline",
            "x.new_ms: 1, not in the baseline",
            "x.old_ms: in the baseline alone",
        ];
        assert_eq!(differences, expected);
    }

    #[test]
    fn convergence_requires_expected_record_count() {
        let mut mesh = Mesh::seed(SEED).nodes(2).build();
        assert!(!run_until_synced(&mut mesh, &[0, 1], 1));
        mesh.publish(0, About::Session, [1], Some(VALUE));
        assert!(run_until_synced(&mut mesh, &[0, 1], 1));
    }
}
