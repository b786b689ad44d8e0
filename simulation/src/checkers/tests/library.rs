//! Tests each library invariant under a fault that could violate it.

use super::{caught_if, hands, intercept, met};
use crate::{DiskFault, Mesh, millis, secs};
use kernel::Effect;
use messages::library::{Input, Request};
use messages::ports::model_store::{Operation, Outcome};
use messages::{Address, Message};

fn with_files() -> Mesh {
    let mut mesh = met(Mesh::seed(1).nodes(1));
    mesh.put_model(0, "/models/first", 1, 0);
    mesh.put_model(0, "/models/second", 2, 0);
    mesh
}

fn ask(mesh: &mut Mesh, request: Request) {
    mesh.ask_library(0, request);
    mesh.run_for(millis(500));
}

#[test]
fn catches_load_overwriting_earlier_entry() {
    for planted in [false, true] {
        let mut mesh = with_files();
        ask(&mut mesh, Request::Load("first".to_owned()));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::ModelStore(command), true) = (message, planted)
                && let Operation::Apply { inventory, .. } = &mut command.operation
            {
                inventory.entries.remove(0);
            }
            true
        });
        ask(&mut mesh, Request::Load("second".to_owned()));
        caught_if(planted, &mesh, "library", "/models/first is not stored");
    }
}

#[test]
fn catches_unload_acked_on_full_disk() {
    for planted in [false, true] {
        let mut mesh = with_files();
        ask(&mut mesh, Request::Load("first".to_owned()));
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Library(Input::Store(event)) = message
                && let Outcome::Applied { is_saved } = &mut event.outcome
            {
                *is_saved |= planted;
            }
            true
        });
        mesh.disk(0, DiskFault::Full);
        ask(&mut mesh, Request::Unload("first".to_owned()));
        caught_if(planted, &mesh, "library", "after its confirmed unload");
    }
}

#[test]
fn catches_unload_lost_on_library_restart() {
    for planted in [false, true] {
        let mut mesh = with_files();
        ask(&mut mesh, Request::Load("first".to_owned()));
        ask(&mut mesh, Request::Unload("first".to_owned()));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Library(Input::Store(event)), true) = (message, planted)
                && let Outcome::Opened { inventory, .. } = &mut event.outcome
            {
                inventory.entries[0].is_unloaded = false;
            }
            true
        });
        assert!(mesh.kill_actor(0, Address::Library));
        mesh.run_for(secs(1));
        ask(&mut mesh, Request::Load("second".to_owned()));
        caught_if(planted, &mesh, "library", "after its confirmed unload");
    }
}

#[test]
fn catches_duplicate_reply() {
    for planted in [false, true] {
        let mut mesh = with_files();
        hands(&mut mesh, move |_, who, effect| {
            let is_answer = matches!(effect, Effect::Tell(Message::Control(_)));
            let is_doubled = planted && who == Address::Library && is_answer;
            vec![effect; 1 + usize::from(is_doubled)]
        });
        ask(&mut mesh, Request::List);
        caught_if(planted, &mesh, "library", "answers a request twice");
    }
}
