//! Tests each split model invariant under a fault that could violate it.

use super::{caught_if, intercept};
use crate::builder::SplitPlan;
use crate::{Ask, Mesh, millis, secs};
use messages::ports::stage_runner::{Command, Event, Operation, Outcome};
use messages::{Message, Token, stage_host};

/// Node 0 splits its model with node 1. Node 2 is a spare helper.
pub(super) fn split() -> Mesh {
    let mut builder = Mesh::seed(1).nodes(3).engines(&[0]).checked();
    let (with, by_name, layers) = (vec![1, 2], false, 8);
    builder.splits.insert(
        0,
        SplitPlan {
            with,
            by_name,
            layers,
        },
    );
    let mut mesh = builder.build();
    mesh.run_for(millis(100));
    (1..3).for_each(|node| mesh.lend_memory(node, 6));
    mesh
}

#[test]
fn catches_new_helper_resuming_fetch_at_wrong_offset() {
    for planted in [false, true] {
        let mut mesh = split();
        mesh.run_for(secs(8));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::StageHost(stage_host::Input::Runner(event)), true) = (message, planted)
                && let Event::Worked(_, Outcome::Opened(there)) = &mut **event
            {
                *there += 1;
            }
            true
        });
        let client = mesh.ask(0, Ask::new(7).max_tokens(100));
        mesh.run_for(secs(1));
        mesh.kill(1);
        mesh.run_for(secs(20));
        caught_if(planted, &mesh, "splits", "not those of its call");
        assert!(matches!(
            mesh.answer(client).state,
            crate::State::Finished { .. }
        ));
    }
}

#[test]
fn catches_stage_loading_before_old_stage_exits() {
    for planted in [false, true] {
        let mut mesh = split();
        mesh.run_for(secs(8));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::StageRunner(Command::End(loan)), true) = (&*message, planted) {
                let ended = stage_host::Input::Runner(Event::Ended(*loan).into());
                *message = Message::StageHost(ended);
            }
            true
        });
        mesh.kill_actor(0, messages::Address::Splitter);
        mesh.run_for(secs(10));
        caught_if(planted, &mesh, "splits", "more memory than its user lends");
    }
}

#[test]
fn catches_stage_running_while_paused() {
    for planted in [false, true] {
        let mut mesh = split();
        mesh.run_for(secs(8));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::StageRunner(Command::End(Token(loan))), true) = (&*message, planted) {
                let call = Operation::Call(messages::splitter::Pass::default());
                *message = Message::StageRunner(Command::Work(Token(*loan), call));
            }
            true
        });
        mesh.pause(1, true);
        mesh.run_for(secs(2));
        caught_if(planted, &mesh, "splits", "its user lends nothing");
    }
}
