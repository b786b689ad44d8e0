//! Cache transfer tests: the second turn of a long conversation moves to another provider.

use super::{caught_if, intercept};
use crate::{Ask, Mesh, millis, secs};
use messages::ports::{cache, engine, transport};
use messages::{Message, NodeId, Token, peer_session};

fn check(sentence: &str, bug: fn(&mut Message)) {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(3).engines(&[0, 2]).checked();
        builder.prefill = [(0, millis(1)), (2, millis(1))].into();
        let mut mesh = builder.build();
        mesh.run_for(secs(2));
        intercept(&mut mesh, move |_, _, message| {
            if planted {
                bug(message);
            }
            true
        });
        for turn in 0..2 {
            let client = mesh.ask(1, Ask::new(1).max_tokens(4).turn(0, turn).document(4_000));
            assert!(mesh.run_until(secs(60), |mesh| !mesh.answer(client).is_open()));
            let provider = mesh.answer(client).served_by.and_then(|it| mesh.index(it));
            mesh.world.show(0, &super::super::Seen::Fault);
            mesh.pause(provider.unwrap(), true);
            mesh.run_for(secs(1));
        }
        caught_if(planted, &mesh, "caches", sentence);
    }
}

#[test]
fn catches_export_without_permit() {
    check("without a permit", |message| {
        if let Message::Engine(_, engine::Command::Cache(_, cache::Command::Export(it))) = message {
            it.token = Token(1);
        }
    });
}

#[test]
fn catches_cache_sent_to_wrong_node() {
    check("does not name", |message| {
        if let Message::Transport(transport::Command::GiveCache(to, ..)) = message {
            *to = NodeId([1; 32]);
        }
    });
}

#[test]
fn catches_cache_shared_across_tenants() {
    check("another tenant's job", |message| {
        if let Message::Session(.., peer_session::Input::Open { job, .. }) = message
            && job.options.transfer.source.is_some()
        {
            job.tenant.0[0] = 1;
        }
    });
}
