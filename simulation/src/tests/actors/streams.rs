//! Tests of streamed chats and concurrent async drivers.

use super::probe::{COUNT, Do, PROBE};
use super::{met, order, probe, with_probes};
use crate::{Mesh, millis, secs};
use actor::{ChatEvent, Error, Registration, Task};
use messages::Address;
use std::time::Duration;

async fn count(to: u64, mut task: Task<u64>) -> u64 {
    for number in 0..to {
        task.sleep(Duration::from_secs(1)).await;
        task.send(number).await.unwrap();
    }
    to
}

fn with_driver() -> Mesh {
    let driver = Registration::async_driver(COUNT, || count);
    met(with_probes(1).actor([0], driver).saved())
}

fn tasks(mesh: &Mesh) -> String {
    mesh.facts(0, Address::App(COUNT.untyped())).remove(0).1
}

#[test]
fn driver_streams_requests_concurrently_up_to_limit() {
    let mut mesh = with_driver();
    order(&mut mesh, 0, Do::All(vec![Do::Count(3), Do::Count(2)]));
    mesh.run_for(millis(3_100));
    assert_eq!(probe(&mesh, 0).items, [0, 0, 1, 1, 2]);
    assert_eq!(probe(&mesh, 0).replies, [Ok(2), Ok(3)]);

    order(&mut mesh, 0, Do::All(vec![Do::Count(1); 257]));
    mesh.run_for(millis(1_100));
    let replies = &probe(&mesh, 0).replies[2..];
    assert_eq!(replies[0], Err(Error::MailboxFull));
    assert_eq!(replies[1..], [Ok(1); 256]);
    mesh.assert_clean();
}

#[test]
fn task_ends_on_cancel_timeout_or_crash() {
    let mut mesh = with_driver();
    let ends: [fn(&mut Mesh); 4] = [
        |mesh| assert!(mesh.crash_actor(0, PROBE)),
        |mesh| order(mesh, 0, Do::Cancel),
        |mesh| mesh.run_for(secs(29)),
        |mesh| assert!(mesh.kill_actor(0, Address::Exchange)),
    ];
    for end in ends {
        order(&mut mesh, 0, Do::Count(100));
        mesh.run_for(millis(1_100));
        assert_eq!(tasks(&mesh), "1");
        end(&mut mesh);
        mesh.run_for(millis(200));
        assert_eq!(tasks(&mesh), "0");
    }
    order(&mut mesh, 0, Do::All(vec![Do::Count(100), Do::Cancel]));
    mesh.run_for(millis(200));
    assert_eq!(tasks(&mesh), "0");
    let replies = [Err(Error::Timeout), Err(Error::NodeLost)];
    assert_eq!(probe(&mesh, 0).replies, replies);
    mesh.assert_clean();
}

#[test]
fn task_ends_if_caller_fails_before_it_starts() {
    let mut mesh = with_driver();
    let fail = Do::Fail(super::at(&mesh, 0));
    order(&mut mesh, 0, Do::Count(100));
    order(&mut mesh, 0, fail);
    mesh.run_for(millis(200));
    assert_eq!(tasks(&mesh), "0");
}

#[test]
fn streamed_chat_reports_failover_and_can_be_cancelled() {
    let mut mesh = met(with_probes(3).engines(&[1, 2]));
    order(&mut mesh, 0, Do::StreamChat);
    mesh.run_for(millis(500));
    let (first, second) = if mesh.jobs(1) > 0 { (1, 2) } else { (2, 1) };
    assert!(probe(&mesh, 0).chat_events.len() > 2);
    mesh.kill(first);
    mesh.run_for(secs(20));
    let (mut text, mut servers) = (String::new(), Vec::new());
    for event in &probe(&mesh, 0).chat_events {
        if let ChatEvent::Text(more) = event {
            text.push_str(more);
        } else if let ChatEvent::ServedBy(node) = event {
            servers.push(*node);
        }
    }
    assert_eq!(servers, [mesh.id(first), mesh.id(second)]);
    assert_eq!(text, crate::expected_text(7, 200));
    let last = probe(&mesh, 0).chat_events.last();
    assert!(matches!(last, Some(ChatEvent::Done { .. })));

    order(&mut mesh, 0, Do::StreamChat);
    mesh.run_for(millis(500));
    assert_eq!(mesh.jobs(second), 1);
    order(&mut mesh, 0, Do::Cancel);
    mesh.run_for(millis(500));
    assert_eq!(mesh.jobs(second), 0);
    mesh.run_for(secs(40));
    assert_eq!(probe(&mesh, 0).answers, [Ok(text)]);
    mesh.assert_clean();
}

#[test]
fn reports_unresponsive_provider_before_first_text() {
    let mut named = 0;
    for silent in [1, 2] {
        let mut mesh = met(with_probes(3).engines(&[1, 2]));
        mesh.cut(&[0], &[silent]);
        order(&mut mesh, 0, Do::StreamChat);
        mesh.run_for(secs(25));
        let events = &probe(&mesh, 0).chat_events;
        let seen = ChatEvent::SeenBy(mesh.id(silent));
        let text = events
            .iter()
            .position(|it| matches!(it, ChatEvent::Text(_)));
        let (before, after) = events.split_at(text.unwrap());
        assert!(!after.contains(&seen));
        named += usize::from(before.contains(&seen));
    }
    assert!(named > 0);
}
