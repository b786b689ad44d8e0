//! Compares a pool of heterogeneous machines with each machine on its own.

use super::met;
use crate::{Ask, ClientId, Mesh, Micros, millis, secs};
use kernel::Entropy;

/// Concurrent jobs per simulated device.
const SLOTS: u64 = 16;

/// A server's decode step time for one job, and the extra time per further job, in microseconds.
type Speed = (u64, u64);

/// A planned request: send time, node and token count.
type Planned = (u64, usize, u32);

/// A completed request.
struct Done {
    server: usize,
    took_us: u64,
}

/// Builds a mesh with the servers first, followed by client-only nodes.
fn pool(seed: u64, servers: &[Speed], askers: usize) -> Mesh {
    let engines: Vec<usize> = (0..servers.len()).collect();
    let nodes = servers.len() + askers;
    let mut mesh = Mesh::seed(seed).nodes(nodes).engines(&engines).untraced();
    for (node, (step, further)) in servers.iter().enumerate() {
        mesh = mesh.speed(node, Micros(*step), Micros(*further));
    }
    met(mesh)
}

/// Sends the requests on schedule and waits for all responses.
fn ask_all(mesh: &mut Mesh, plan: &[Planned]) -> Vec<Done> {
    let (begun, mut left) = (mesh.time(), plan.iter().enumerate().peekable());
    let (mut open, mut done): (Vec<(ClientId, u64)>, Vec<Done>) = (Vec::new(), Vec::new());
    while left.peek().is_some() || !open.is_empty() {
        while let Some((n, (_, node, tokens))) = left.next_if(|(_, it)| begun + it.0 <= mesh.time())
        {
            let ask = Ask::new(n as u64).max_tokens(*tokens);
            open.push((mesh.ask(*node, ask), mesh.time()));
        }
        mesh.run_for(millis(5));
        let now = mesh.time();
        open.retain(|(client, at)| {
            let answer = mesh.answer(*client);
            if !answer.is_open() {
                let server = answer.served_by.and_then(|it| mesh.index(it));
                let server = server.unwrap_or_else(|| panic!("not served: {:?}", answer.state));
                let took_us = now - at;
                done.push(Done { server, took_us });
            }
            answer.is_open()
        });
        assert!(now < begun + 600_000_000, "{} answers hang", open.len());
    }
    done
}

/// Draws machines of 4 to 100 tokens per second. Each extra job adds up to a third of a step. Even
/// with all slots in use, none is slow enough to trigger a failover.
fn uneven(draw: &mut Entropy) -> Vec<Speed> {
    let count = 3 + draw.below(4);
    let machine = |_| {
        let is_slow = draw.below(2) == 1;
        let step = if is_slow { 200_000 } else { 10_000 } + draw.below(50_000);
        (step, step * draw.below(4) / 10)
    };
    (0..count).map(machine).collect()
}

/// Returns the pool's saturated throughput as a fraction of its machines' combined throughput.
fn worth(seed: u64, servers: &[Speed]) -> f64 {
    let (mut mesh, first) = (pool(seed, servers, 4), servers.len());
    let mut asked = 0;
    let mut next = |mesh: &mut Mesh| {
        asked += 1;
        let node = first + usize::from(asked as u8 % 4);
        mesh.ask(node, Ask::new(asked).max_tokens(20))
    };
    let waiting = servers.len() as u64 * SLOTS * 7 / 4;
    let mut clients: Vec<ClientId> = (0..waiting).map(|_| next(&mut mesh)).collect();
    let mut keep_asking = |mesh: &mut Mesh, span: Micros| {
        let end = mesh.time() + span.0;
        while mesh.time() < end {
            mesh.run_for(millis(5));
            for client in &mut clients {
                if !mesh.answer(*client).is_open() {
                    *client = next(mesh);
                }
            }
        }
        (0..first).map(|it| mesh.drawn(it)).sum::<u64>()
    };
    // Warm up: the slowest machines take ten seconds per response, which is how they are measured.
    let before = keep_asking(&mut mesh, secs(30));
    let drawn = keep_asking(&mut mesh, secs(30)) - before;
    let alone = servers.iter().map(|(step, further)| {
        let all = step + further * (SLOTS - 1);
        (SLOTS * 30_000_000) as f64 / all as f64
    });
    drawn as f64 / alone.sum::<f64>()
}

#[test]
fn pool_throughput_is_near_sum_of_machines() {
    let mut least = f64::MAX;
    for seed in 0..pools() {
        let servers = uneven(&mut Entropy::from_number(seed));
        let part = worth(seed, &servers);
        least = least.min(part);
        assert!(part >= 0.9, "seed {seed}: {part:.2} of {servers:?}");
    }
    say("tokens a second beside the sum of the machines", least);
}

#[test]
fn short_request_latency_is_near_fastest_machine() {
    let mut longest = 0.0_f64;
    for seed in 0..pools() {
        let servers = uneven(&mut Entropy::from_number(seed));
        let steps = servers.iter().map(|(step, _)| *step);
        let alone = 20 * steps.min().unwrap();
        let asker = |n: u64| servers.len() + usize::from(n % 2 == 1);
        let plan = (0..25 * servers.len() as u64).map(|n| (n * alone, asker(n), 20));
        let plan: Vec<Planned> = plan.collect();
        let done = ask_all(&mut pool(seed, &servers, 2), &plan);
        let mut took: Vec<u64> = done.iter().map(|it| it.took_us).collect();
        took.sort_unstable();
        let most = took[took.len() * 9 / 10] as f64 / alone as f64;
        longest = longest.max(most);
        assert!(most <= 1.5, "seed {seed}: {most:.2} on {servers:?}");
    }
    say(
        "nine of ten short answers beside the fastest machine",
        longest,
    );
}

#[test]
fn balances_burst_across_identical_servers() {
    let plan = (0..100).map(|n| (n * 5_000, 4 + n as usize % 10, 100));
    let plan: Vec<Planned> = plan.collect();
    let mut most = 0;
    for (seed, further) in (0..pools()).flat_map(|seed| [(seed, 0), (seed, 10_000)]) {
        let mut counts = [0_u32; 4];
        for done in ask_all(&mut pool(seed, &[(20_000, further); 4], 10), &plan) {
            counts[done.server] += 1;
        }
        let busiest = *counts.iter().max().unwrap();
        most = most.max(busiest);
        assert!(busiest <= 32, "seed {seed}: {counts:?}, and 25 is the mean");
    }
    say(
        "the busiest of four equal servers beside the mean",
        f64::from(most) / 25.0,
    );
}

/// Runs one turn of 25 conversations per server, from ten nodes. Returns the server of each.
fn take_turn(mesh: &mut Mesh, servers: &[Speed], turn: u32) -> Vec<usize> {
    // Load the servers to a quarter of their capacity.
    let rates = servers.iter().map(|(step, further)| {
        let all = step + further * (SLOTS - 1);
        SLOTS as f64 / all as f64
    });
    let every = 20.0 / rates.sum::<f64>() * 4.0;
    let ask = |mesh: &mut Mesh, n: u64| {
        mesh.run_for(Micros(every as u64));
        let ask = Ask::new(n).max_tokens(20).turn(n, turn);
        mesh.ask(servers.len() + n as usize % 10, ask)
    };
    let all = 0..25 * servers.len() as u64;
    let clients: Vec<ClientId> = all.map(|n| ask(mesh, n)).collect();
    let is_over = |mesh: &Mesh| clients.iter().all(|it| !mesh.answer(*it).is_open());
    assert!(mesh.look_until(secs(300), millis(50), is_over), "they hang");
    let server = |it: &ClientId| {
        let answer = mesh.answer(*it);
        let server = answer.served_by.and_then(|it| mesh.index(it));
        server.unwrap_or_else(|| panic!("not served: {:?}", answer.state))
    };
    clients.iter().map(server).collect()
}

fn count_moved(now: &[usize], before: &[usize]) -> usize {
    let both = now.iter().zip(before);
    both.filter(|(now, before)| now != before).count()
}

#[test]
fn conversation_stays_on_server_with_its_cache() {
    let mut least = f64::MAX;
    for seed in 0..pools() {
        let servers = uneven(&mut Entropy::from_number(seed));
        let mut mesh = pool(seed, &servers, 10);
        // Warm up, so that routers learn the servers' speeds.
        take_turn(&mut mesh, &servers, 0);
        let mut turns = vec![take_turn(&mut mesh, &servers, 0)];
        turns.extend((1..5).map(|turn| take_turn(&mut mesh, &servers, turn)));
        let moved = turns.windows(2).map(|two| count_moved(&two[1], &two[0]));
        let (moved, all) = (moved.sum::<usize>(), 4 * turns[0].len());
        assert!(
            20 * moved <= all,
            "seed {seed}: {moved} of {all} are read again"
        );
        least = least.min((all - moved) as f64 / all as f64);
    }
    say("turns that go where the conversation was read", least);
}

#[test]
fn server_restart_does_not_move_other_conversations() {
    for seed in 0..pools() {
        let mut draw = Entropy::from_number(seed);
        let step = 10_000 + draw.below(90_000);
        let servers = vec![(step, step * draw.below(4) / 10); 4];
        let mut mesh = pool(seed, &servers, 10);
        take_turn(&mut mesh, &servers, 0);
        let before = take_turn(&mut mesh, &servers, 1);
        mesh.kill(1);
        let during = take_turn(&mut mesh, &servers, 2);
        mesh.start(1);
        mesh.run_for(secs(5));
        let after = take_turn(&mut mesh, &servers, 3);
        let others = (0..before.len()).filter(|n| before[*n] != 1);
        let moved = others.filter(|n| [during[*n], after[*n]] != [before[*n]; 2]);
        let moved = moved.count();
        assert_eq!(moved, 0, "seed {seed}");
    }
}

/// The number of random pools to test. Set `POOLS` for more than the quick default.
#[expect(
    clippy::disallowed_methods,
    reason = "a person asks this test for more"
)]
fn pools() -> u64 {
    let wanted = std::env::var("POOLS").ok();
    wanted.and_then(|count| count.parse().ok()).unwrap_or(5)
}

/// Prints a value for the table in `docs/reference/benchmarks.md`.
fn say(what: &str, worst: f64) {
    eprintln!("{what}: {worst:.2} in the worst of {} pools", pools());
}
