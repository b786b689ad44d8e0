//! Tests that catch a scheduler overcommitting memory or ignoring a frozen process.

use super::{caught_if, intercept, met};
use crate::drivers::processes::Health;
use crate::{Mesh, secs};
use messages::library::Request;
use messages::ports::{engine, processes};
use messages::{Message, scheduler};

fn with_two_large_models(plant: impl FnMut(&mut Message) -> bool + 'static) -> Mesh {
    let (mut builder, mut plant) = (Mesh::seed(1).nodes(1), plant);
    builder.scheduled = vec![0];
    let mut mesh = met(builder);
    intercept(&mut mesh, move |_, _, message| plant(message));
    for (weights, path) in [(1, "/models/first"), (2, "/models/second")] {
        mesh.put_model(0, path, weights, 2);
        mesh.ask_library(0, Request::Load(path.to_owned()));
        mesh.run_for(secs(15));
    }
    mesh
}

#[test]
fn catches_memory_overcommit() {
    for planted in [false, true] {
        let mesh = with_two_large_models(move |message| {
            if let Message::Scheduler(
                _,
                scheduler::Input::Driver(_, processes::Event::Plan(plan)),
            ) = message
            {
                plan.budget.free.take_if(|_| planted);
            }
            true
        });
        caught_if(planted, &mesh, "processes", "take 6 GiB of 4");
    }
}

#[test]
fn catches_frozen_process_not_replaced() {
    for planted in [false, true] {
        let mut mesh = with_two_large_models(move |message| {
            let Message::Engine(_, engine::Command::Processes(command)) = message else {
                return true;
            };
            !(planted && matches!(command, processes::Command::Kill(..)))
        });
        assert!(mesh.strike_processes(0, |_| true, Health::Frozen));
        mesh.run_for(secs(60));
        caught_if(
            planted,
            &mesh,
            "processes",
            "of second-file is not replaced",
        );
    }
}
