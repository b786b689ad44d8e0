//! Runs two turns of a long conversation against two equally fast providers.

use super::{caught_if, intercept};
use crate::{Ask, Mesh, millis, secs};
use messages::ports::stream::Command;
use messages::wire::JobReply;
use messages::{Message, peer_session};

fn check(sentence: &str, bug: fn(&mut Message)) {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(3).engines(&[0, 2]).checked();
        builder.prefill = [(0, millis(7)), (2, millis(7))].into();
        let mut mesh = builder.build();
        mesh.run_for(secs(2));
        intercept(&mut mesh, move |_, _, message| {
            if planted {
                bug(message);
            }
            true
        });
        for turn in 0..2 {
            let ask = Ask::new(1).max_tokens(4).turn(0, turn).document(12_000);
            let client = mesh.ask(1, ask);
            assert!(mesh.run_until(secs(200), |mesh| !mesh.answer(client).is_open()));
        }
        caught_if(planted, &mesh, "wasted work", sentence);
    }
}

#[test]
fn catches_long_prefill_timing_out_early() {
    check("which is as fast", |message| {
        if let Message::Stream(_, Command::Reply(JobReply::Accepted(accepted))) = message {
            accepted.prompt_tokens = 1;
        }
    });
}

#[test]
fn catches_prompt_cache_miss() {
    check("3000 tokens read again", |message| {
        if let Message::Session(.., peer_session::Input::Open { job, .. }) = message {
            job.tenant.0[0] = job.id.request.n as u8;
        }
    });
}
