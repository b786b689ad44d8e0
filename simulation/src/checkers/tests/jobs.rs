//! Tests for the job scheduling checker.

use super::{caught_if, intercept, met};
use crate::{Mesh, millis, secs};
use messages::ports::engine::Command;
use messages::{JobId, Message};

/// Two members compete for node 0's only slot.
fn queue() -> Mesh {
    let mut builder = Mesh::seed(1).nodes(3);
    builder.slots = 1;
    let mut mesh = met(builder);
    for member in [1, 2] {
        assert!(mesh.send_jobs((member, 0), 4, Some(10)));
    }
    mesh.run_for(millis(50));
    mesh
}

#[test]
fn catches_queue_favouring_one_origin() {
    for planted in [false, true] {
        let mut mesh = queue();
        let (first, mut extra) = (mesh.job(1, 100, 1), 0..2);
        super::hands(&mut mesh, move |_, _, effect| {
            let mut effects = vec![effect];
            if let kernel::Effect::Tell(Message::Engine(device, Command::End(_))) = effects[0]
                && let Some(attempt) = extra.next().filter(|_| planted)
            {
                let mut job = Box::new(first.clone());
                job.id = JobId { attempt, ..job.id };
                let begin = Message::Engine(device, Command::Begin(job));
                effects.extend([begin.clone(), begin].map(kernel::Effect::Tell));
            }
            effects
        });
        mesh.run_for(secs(5));
        caught_if(planted, &mesh, "jobs", "two slots while another waits");
    }
}

#[test]
fn catches_job_started_on_draining_node() {
    for planted in [false, true] {
        let mut mesh = queue();
        let job = Box::new(mesh.job(1, 100, 1));
        mesh.drain(0);
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Engine(_, it @ Command::End(_)), true) = (message, planted) {
                *it = Command::Begin(job.clone());
            }
            true
        });
        mesh.run_for(secs(5));
        caught_if(planted, &mesh, "jobs", "although it leaves");
    }
}

#[test]
fn catches_background_job_that_does_not_yield() {
    for planted in [false, true] {
        let mut mesh = met(Mesh::seed(1).nodes(2));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Engine(_, Command::Begin(job)), true) = (message, planted) {
                job.options.scope.is_background = job.id.request.n % 2 == 0;
            }
            true
        });
        for seed in 0..2 {
            mesh.ask(1, crate::Ask::new(seed).max_tokens(50));
        }
        mesh.run_for(secs(5));
        caught_if(planted, &mesh, "jobs", "beside a foreground job");
    }
}
