//! Tests that the checkers catch a prefill helper's results going astray.

use super::{caught_if, intercept};
use crate::mesh::settings::Choice;
use crate::{Ask, Mesh, millis, secs};
use messages::ports::{cache, engine, transport};
use messages::{Message, NodeId};

/// Nodes 0 and 2 share the prefill of a request that node 3 must not see.
fn check(checker: &str, sentence: &str, bug: fn(&mut Message, NodeId)) {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(4).engines(&[0, 2]).checked();
        builder.prefill = [(0, millis(7)), (2, millis(7))].into();
        let mut mesh = builder.build();
        mesh.run_for(secs(2));
        mesh.choose(1, &Choice::SharedPrefill(true));
        mesh.run_for(secs(1));
        let outsider = mesh.id(3);
        intercept(&mut mesh, move |_, _, message| {
            if planted {
                bug(message, outsider);
            }
            true
        });
        let mut ask = Ask::new(1).max_tokens(4).turn(0, 0).document(8_000);
        ask.only = Some([0, 1, 2].into());
        let client = mesh.ask(1, ask);
        assert!(mesh.run_until(secs(60), |mesh| !mesh.answer(client).is_open()));
        caught_if(planted, &mesh, checker, sentence);
    }
}

fn misdirect(message: &mut Message, outsider: NodeId) {
    if let Message::Transport(transport::Command::GiveCache(to, ..)) = message {
        *to = outsider;
    }
}

#[test]
fn catches_results_sent_to_wrong_node() {
    check("caches", "does not name", misdirect);
}

#[test]
fn catches_results_sent_outside_audience() {
    check("audience", "goes to node 3, outside", misdirect);
}

#[test]
fn catches_results_fed_to_another_request() {
    check("caches", "reach another request", |message, outsider| {
        if let Message::Engine(_, engine::Command::Cache(_, cache::Command::Feed(job, _))) = message
        {
            job.origin = outsider;
        }
    });
}
