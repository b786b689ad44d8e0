//! Tests of chat turns on node 0, served by nodes 1 and 2. The checkers verify every tool call.

use super::fact;
use crate::apps::turns::{Health, TurnAction, TurnFixture};
use crate::tests::met;
use crate::{Mesh, millis, secs};
use TurnAction::{Accept, Approve, Full, HangServers, OnlyMine, Own, Stop, Untick};
use actor::Name;
use turns::{DRAFTS, LEASE, MCP, STEPS, STEPS_MAX, TURNS, Turn};

const TRUSTED: [TurnAction; 3] = [
    Own { node: 1, is: true },
    Own { node: 2, is: true },
    Accept(true),
];

fn act(mesh: &mut Mesh, actions: &[TurnAction]) {
    for action in actions {
        assert!(mesh.act_on_turns(0, action));
    }
}

fn ask(mesh: &mut Mesh, rounds: u32) {
    act(mesh, &[TurnAction::Ask { chat: 1, rounds }]);
    mesh.run_for(millis(10));
}

fn begun(seed: u64, before: &[TurnAction], rounds: u32) -> Mesh {
    let mut builder = Mesh::seed(seed).nodes(3).engines(&[1, 2]).checked();
    builder.add_turns(&[0]);
    let mut mesh = met(builder);
    act(&mut mesh, before);
    ask(&mut mesh, rounds);
    mesh
}

fn desk(mesh: &Mesh) -> TurnFixture {
    mesh.world.plan.apps.desks[&0].clone()
}

fn turn(id: u64) -> Name<Turn> {
    TURNS.child(&format!("{id:016x}")).unwrap()
}

fn journal(mesh: &Mesh, id: u64) -> &str {
    mesh.actor(0, turn(id)).map_or("", Turn::journal)
}

fn wait_for(mesh: &mut Mesh, id: u64, text: &str) {
    let has_it = mesh.run_until(secs(4_000), |it| journal(it, id).contains(text));
    assert!(has_it, "{text}: {}", journal(mesh, id));
}

fn wait_for_proposal(mesh: &mut Mesh) {
    mesh.run_for(millis(10));
    assert!(mesh.run_until(secs(10), |it| {
        it.actor(0, turn(0)).unwrap().proposal().is_some()
    }));
}

/// Waits for a turn's final journal line and returns the number of tool calls that ran.
fn ended(mesh: &mut Mesh, id: u64, ending: &str) -> usize {
    wait_for(mesh, id, r#"{"over""#);
    let lines = journal(mesh, id);
    assert!(
        lines.contains(&format!(r#"{{"end":["{ending}""#)),
        "{lines}"
    );
    // Let the parent observe the exit.
    mesh.run_for(millis(10));
    assert_eq!(mesh.violations(), []);
    desk(mesh).state().turns[&id].ran.len()
}

fn provider(mesh: &mut Mesh) -> usize {
    wait_for(mesh, 0, r#"{"text""#);
    (1..3).find(|it| mesh.jobs(*it) > 0).unwrap()
}

fn sessions(mesh: &Mesh) -> Vec<Health> {
    let mut all = Vec::from_iter(desk(mesh).state().sessions.values().copied());
    all.sort_by_key(|it| *it as u8);
    all
}

#[test]
fn crashes_never_repeat_tool_calls_or_lose_drafts() {
    let mut calls = 0;
    for (seed, moment) in (0..).zip((30..4_000).step_by(330)) {
        for fault in 0..9 {
            let mut mesh = begun(seed, &TRUSTED, 2);
            mesh.run_for(millis(moment));
            match fault {
                0 => _ = mesh.crash_actor(0, TURNS),
                1 => _ = mesh.crash_actor(0, turn(0)),
                2 => _ = mesh.crash_actor(0, STEPS),
                3 => _ = mesh.crash_actor(0, LEASE),
                4 => _ = mesh.crash_actor(0, DRAFTS),
                5 => _ = mesh.crash_actor(0, MCP),
                6 => {
                    mesh.kill(0);
                    mesh.start(0);
                }
                7 => mesh.kill(1 + seed as usize % 2),
                _ => act(&mut mesh, &[Stop]),
            }
            mesh.run_for(secs(30));
            assert_eq!(mesh.violations(), [], "{fault} at {moment}");
            assert_eq!(fact(&mesh, 0, TURNS, "turns"), 0, "{fault} at {moment}");
            let desk = desk(&mesh);
            let record = &desk.state().turns[&0];
            assert!(
                record.ran.is_empty() || record.stored.is_some(),
                "{fault} at {moment}"
            );
            assert!(fault != 7 || record.ran.len() == 4, "{moment}");
            calls += record.ran.len();
        }
    }
    assert!(calls > 100, "{calls}");
}

#[test]
fn each_tool_call_from_untrusted_provider_needs_approval() {
    let mut mesh = begun(1, &[Accept(true)], 1);
    for is_approved in [true, false] {
        wait_for_proposal(&mut mesh);
        act(&mut mesh, &[Approve(is_approved)]);
    }
    assert_eq!(ended(&mut mesh, 0, "complete"), 1);
    assert!(journal(&mesh, 0).contains("declined"));
}

#[test]
fn revoking_permission_blocks_pending_tool_call() {
    for (action, ran) in [(Accept(false), 0), (Untick, 1)] {
        let mut mesh = begun(2, &[], 1);
        wait_for_proposal(&mut mesh);
        act(&mut mesh, &[action]);
        for _ in 0..2 {
            mesh.run_for(secs(1));
            act(&mut mesh, &[Approve(true)]);
        }
        assert_eq!(ended(&mut mesh, 0, "complete"), ran);
        assert!(journal(&mesh, 0).contains(r#"[0,"refused""#));
    }
}

#[test]
fn only_mine_moves_running_request_to_own_computer() {
    let mut mesh = begun(3, &[], 0);
    let own = 3 - provider(&mut mesh);
    let mut mesh = begun(
        3,
        &[Own {
            node: own,
            is: true,
        }],
        0,
    );
    let other = provider(&mut mesh);
    act(&mut mesh, &[OnlyMine(true)]);
    mesh.run_for(millis(60));
    assert_eq!((mesh.jobs(other), mesh.jobs(own)), (0, 1));
    ended(&mut mesh, 0, "complete");
    assert!(journal(&mesh, 0).contains("took over"));
}

#[test]
fn unlink_moves_running_request_before_the_list_is_read_again() {
    let mut mesh = begun(
        3,
        &[TRUSTED[0].clone(), TRUSTED[1].clone(), OnlyMine(true)],
        0,
    );
    let unlinked = provider(&mut mesh);
    let message = turns::Message::Unlinked(mesh.id(unlinked));
    mesh.tell_actor(0, TURNS, &message).unwrap();
    mesh.run_for(millis(60));
    assert_eq!((mesh.jobs(unlinked), mesh.jobs(3 - unlinked)), (0, 1));
}

#[test]
fn unlinked_provider_gets_no_results_and_needs_approval() {
    let mut mesh = begun(4, &TRUSTED, 1);
    let node = provider(&mut mesh);
    wait_for(&mut mesh, 0, "Running shell");
    act(&mut mesh, &[Own { node, is: false }]);
    wait_for_proposal(&mut mesh);
    act(&mut mesh, &[Approve(true)]);
    assert!(mesh.run_until(secs(10), |it| it.jobs(3 - node) > 0));
    assert_eq!(ended(&mut mesh, 0, "complete"), 2);
}

#[test]
fn mcp_session_is_reused_until_idle_or_hung() {
    let mut mesh = begun(5, &TRUSTED, 1);
    ended(&mut mesh, 0, "complete");
    mesh.run_for(secs(500));
    ask(&mut mesh, 1);
    wait_for(&mut mesh, 1, "Running shell");
    assert_eq!(sessions(&mesh), [Health::Well]);
    act(&mut mesh, &[HangServers]);
    wait_for(&mut mesh, 1, "Running notes_shell");
    act(&mut mesh, &[Stop]);
    ended(&mut mesh, 1, "stopped");
    ask(&mut mesh, 1);
    assert_eq!(ended(&mut mesh, 2, "complete"), 2);
    assert_eq!(sessions(&mesh), [Health::Well, Health::Ended]);
    act(&mut mesh, &[TurnAction::ExpireSessions]);
    ask(&mut mesh, 1);
    assert_eq!(ended(&mut mesh, 3, "complete"), 2);
    mesh.run_for(secs(640));
    assert_eq!(sessions(&mesh), [Health::Ended; 3]);
}

#[test]
fn tool_rounds_and_approval_waits_are_bounded() {
    assert_eq!(
        ended(&mut begun(6, &TRUSTED, 99), 0, "limit"),
        2 * STEPS_MAX as usize
    );
    assert_eq!(ended(&mut begun(6, &[], 1), 0, "unapproved"), 0);
}

#[test]
fn buffers_response_in_memory_while_disk_is_full() {
    let mut mesh = begun(7, &[Full(true)], 0);
    ended(&mut mesh, 0, "complete");
    for _ in 0..3 {
        mesh.run_for(secs(3));
        mesh.crash_actor(0, STEPS);
    }
    mesh.run_for(secs(100));
    assert_eq!(desk(&mesh).state().turns[&0].stored, None);
    act(&mut mesh, &[Full(false)]);
    mesh.run_for(secs(5));
    assert_eq!(desk(&mesh).state().turns[&0].stored, Some(true));
}
