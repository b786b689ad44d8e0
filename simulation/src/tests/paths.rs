//! Tests of packet loss, duplication, delay and clogging, and of NAT traversal.

use super::{TOKENS, answered, ask, check_text, finish, met};
use crate::{Ask, Latency, Mesh, Nat, Obstacle, PathClass, PathModel, Report, Tail, millis, secs};
use messages::Micros;

fn rough() -> PathModel {
    let latency = Latency {
        tail: Tail {
            permille: 20,
            extra: millis(200),
        },
        ..Latency::new(millis(10), millis(10))
    };
    PathModel {
        loss_permille: 30,
        duplicate_permille: 50,
        reorder_permille: 50,
        bytes_per_sec: Some(200_000),
        ..PathModel::new(latency)
    }
}

fn rough_run(seed: u64) -> Report {
    let mut mesh = Mesh::seed(seed)
        .nodes(6)
        .engines(&[0, 3])
        .path(rough())
        .shuffled()
        .build();
    mesh.run_for(secs(20));
    assert_eq!(mesh.crashes(), Vec::<String>::new());
    for node in 1..6 {
        answered(&mut mesh, node, seed);
    }
    assert!(mesh.network_counts().duplicates > 20);
    mesh.report()
}

#[test]
fn requests_complete_deterministically_on_lossy_paths() {
    for seed in 0..4 {
        assert_eq!(rough_run(seed), rough_run(seed), "seed {seed}");
    }
}

#[test]
fn brief_partition_only_delays_response() {
    let mut mesh = met(Mesh::seed(5).nodes(2).engines(&[0]));
    let client = ask(&mut mesh, 1, 5);
    mesh.run_for(millis(200));
    mesh.cut(&[0], &[1]);
    mesh.run_for(millis(150));
    mesh.heal();
    let answer = finish(&mut mesh, client);
    check_text(&answer, 5, TOKENS);
    let pause = answer.pause_us_max;
    assert!((150_000..600_000).contains(&pause), "{pause}");
    assert!(mesh.network_counts().held > 0);
}

#[test]
fn clog_delivers_all_packets_when_it_clears() {
    let mut mesh = met(Mesh::seed(6).nodes(2).engines(&[0]));
    let client = ask(&mut mesh, 1, 6);
    mesh.run_for(millis(200));
    mesh.clog(&[0], &[1], millis(300));
    let answer = finish(&mut mesh, client);
    check_text(&answer, 6, TOKENS);
    let pause = answer.pause_us_max;
    assert!((250_000..450_000).contains(&pause), "{pause}");
}

/// Overrides the path model for a single path.
#[test]
fn low_bandwidth_path_slows_response() {
    let pause = |rate: Option<u64>| {
        let mut mesh = met(Mesh::seed(7).nodes(2).engines(&[0]));
        let model = PathModel {
            bytes_per_sec: rate,
            ..PathModel::new(Latency::new(millis(2), Micros(0)))
        };
        mesh.set_path(&[0], &[1], model);
        let start = mesh.time();
        let client = mesh.ask(1, Ask::new(7).max_tokens(50));
        check_text(&finish(&mut mesh, client), 7, 50);
        mesh.time() - start
    };
    let (wide, narrow) = (pause(None), pause(Some(3_000)));
    assert!(narrow > wide + 250_000, "{wide} {narrow}");
}

/// Returns whether nodes 1 and 2 establish a session.
fn meet(mesh: &mut Mesh) -> bool {
    mesh.run_until(secs(20), |mesh| {
        mesh.is_active(1, 2) && mesh.is_active(2, 1)
    })
}

/// Scenario 34. The mapping expires between any two packets, so each gets a new one. The dialling
/// node is identified by its connection, not its address.
#[test]
fn session_survives_nat_mapping_expiry() {
    let nat = Nat {
        expiry: millis(30),
        ..Nat::PORT_RESTRICTED
    };
    let mut mesh = Mesh::seed(34).nodes(2).engines(&[0]).nat(1, nat).build();
    mesh.run_for(secs(30));
    assert!(mesh.is_active(0, 1) && mesh.is_active(1, 0));
    let migrations = mesh.network_counts().migrations;
    assert!(migrations > 10, "{migrations}");
}

/// QUIC lets only the dialling side migrate, so the request resumes on another provider.
#[test]
fn server_address_change_drops_connections() {
    let builder = Mesh::seed(36).nodes(3).engines(&[0, 2]).absent(&[2]);
    let mut mesh = builder.build();
    mesh.run_for(secs(2));
    let client = mesh.ask(1, Ask::new(5).max_tokens(200));
    mesh.start(2);
    assert!(mesh.run_until(secs(3), |mesh| mesh.is_active(1, 2)));
    mesh.rebind(0);
    let answer = finish(&mut mesh, client);
    check_text(&answer, 5, 200);
    assert!(mesh.drawn(2) > 0, "another one went on");
    assert_eq!(mesh.network_counts().migrations, 0);
}

/// Double NAT is as strict as its stricter layer. Nodes behind a shared NAT connect by hairpinning.
#[test]
fn double_nat_and_hairpin() {
    let strict = (Nat::FULL_CONE, Nat::SYMMETRIC);
    for (inner, outer) in [strict, (strict.1, strict.0)] {
        let builder = Mesh::seed(40).nodes(3).reflection();
        let mut mesh = builder
            .nat(1, inner)
            .nat(1, outer)
            .nat(2, Nat::SYMMETRIC)
            .build();
        assert!(!meet(&mut mesh));
        assert!(mesh.is_active(1, 0) && mesh.is_active(2, 0));
    }
    for hairpin in [false, true] {
        let outer = Nat {
            hairpin,
            ..Nat::FULL_CONE
        };
        // Each node has its own router behind a shared carrier NAT, so only hairpinning connects
        // them.
        let builder = Mesh::seed(41).nodes(3).reflection();
        let mut mesh = builder
            .nat(1, Nat::FULL_CONE)
            .nat(2, Nat::FULL_CONE)
            .nat_of(&[1, 2], outer)
            .build();
        assert_eq!(meet(&mut mesh), hairpin);
        if !hairpin {
            let why = PathClass::None(Some(Obstacle::NoHairpin));
            assert_eq!(mesh.path_class(1, 2), why);
        }
    }
}
