//! Tests each lender invariant under a fault that could violate it.

use super::{caught_if, intercept, met};
use crate::{Ask, DiskFault, Mesh, secs};
use lending::{Day, Rules};
use messages::lender::Input;
use messages::ports::{control, stream};
use messages::{Address, Message, catalog_publisher};

const DAY_US: i64 = 1_000_000 * Day::SECS.cast_signed();

/// Node 0 serves node 1.
fn pair() -> Mesh {
    met(Mesh::seed(1).nodes(2))
}

fn ask(mesh: &mut Mesh) {
    mesh.ask(1, Ask::new(7).max_tokens(5));
    mesh.run_for(secs(40));
}

/// Matches pause announcements. Dropping them lets the member's job reach the lender.
fn is_announcement(message: &Message) -> bool {
    matches!(
        message,
        Message::Publisher(_, catalog_publisher::Input::Held(..))
    )
}

#[test]
fn catches_pause_lost_on_lender_restart() {
    for planted in [false, true] {
        let mut mesh = pair();
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Lender(Input::Loaded(loaded)), true) = (&mut *message, planted) {
                loaded.rules = Ok(Rules::default());
            }
            !is_announcement(message)
        });
        mesh.ask(1, Ask::new(7).max_tokens(500));
        mesh.run_for(secs(1));
        mesh.pause(0, true);
        mesh.run_for(secs(1));
        assert!(mesh.kill_actor(0, Address::Lender));
        mesh.run_for(secs(1));
        ask(&mut mesh);
        caught_if(planted, &mesh, "lending", "admits a job during a pause");
    }
}

#[test]
fn catches_daily_limit_reset_by_clock_rollback() {
    for planted in [false, true] {
        let mut mesh = pair();
        mesh.limit(0, Some(1));
        mesh.run_for(secs(1));
        ask(&mut mesh);
        mesh.jump_clock(0, -DAY_US);
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Stream(_, stream::Command::Verdict(it)), true) = (message, planted) {
                *it = Ok(());
            }
            true
        });
        ask(&mut mesh);
        caught_if(planted, &mesh, "lending", "beyond the day's limit");
    }
}

#[test]
fn catches_usage_overwritten_after_midnight_crash() {
    for planted in [false, true] {
        let mut mesh = pair();
        ask(&mut mesh);
        ask(&mut mesh);
        // The node passes midnight, then reboots with its clock set back to the previous day.
        mesh.jump_clock(0, DAY_US);
        ask(&mut mesh);
        mesh.kill(0);
        mesh.jump_clock(0, -DAY_US);
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Lender(Input::Loaded(loaded)), true) = (message, planted) {
                loaded.days.iter_mut().for_each(|day| day.rows.clear());
            }
            true
        });
        mesh.start(0);
        mesh.run_for(secs(60));
        ask(&mut mesh);
        caught_if(planted, &mesh, "lending", "overwrites a day's usage");
        let usage = mesh.world.nodes[0].disk.lending.usage.values();
        let requests: Vec<u64> = usage.map(|rows| rows[0].used.requests).collect();
        assert_eq!(requests, [if planted { 1 } else { 3 }, 1]);
    }
}

#[test]
fn catches_pause_reported_as_saved_on_full_disk() {
    for planted in [false, true] {
        let mut mesh = pair();
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Control(control::Command::Answer { answer, .. }) = message
                && let control::Answer::Rules(status) = &mut **answer
                && let Ok(status) = &mut **status
            {
                status.is_unsaved &= !planted;
            }
            true
        });
        mesh.disk(0, DiskFault::Full);
        mesh.pause(0, true);
        mesh.run_for(secs(3));
        caught_if(planted, &mesh, "lending", "were not written");
    }
}

#[test]
fn catches_jobs_left_queued_after_pause() {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(2);
        builder.slots = 1;
        let mut mesh = met(builder);
        assert!(mesh.send_jobs((1, 0), 3, Some(200)));
        mesh.run_for(secs(1));
        intercept(&mut mesh, move |_, _, message| {
            !planted || !matches!(message, Message::Stream(_, stream::Command::Verdict(_)))
        });
        mesh.pause(0, true);
        mesh.run_for(secs(1));
        caught_if(planted, &mesh, "lending", "lets admitted jobs wait");
    }
}

#[test]
fn catches_job_over_concurrency_limit() {
    for planted in [false, true] {
        // Only named nodes pass the requester's identity to their lender.
        let mut builder = Mesh::seed(1).nodes(2);
        builder.steward = true;
        let mut mesh = met(builder);
        mesh.change_rules(0, vec![lending::Change::AtOnce(Some(1))]);
        mesh.run_for(secs(1));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Stream(_, stream::Command::Verdict(it)), true) = (message, planted) {
                *it = Ok(());
            }
            true
        });
        assert!(mesh.send_jobs((1, 0), 2, Some(20)));
        mesh.run_for(secs(2));
        caught_if(planted, &mesh, "lending", "more jobs at once");
    }
}
