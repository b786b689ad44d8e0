//! Requests that only some nodes may see.

use super::{caught_if, intercept};
use crate::{Ask, Mesh, secs};
use messages::ports::gateway;
use messages::{Audience, Message, NodeId, router};

#[test]
fn marked_text_outside_its_audience_is_caught() {
    for planted in [false, true] {
        let mut mesh = Mesh::seed(1).nodes(3).engines(&[2]).checked().build();
        mesh.run_for(secs(2));
        let only = if planted { [0, 1] } else { [0, 2] };
        let mark = crate::checkers::marked(&only.into());
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Session(.., messages::peer_session::Input::Open { job, .. }) = message {
                let content = mark.as_str().into();
                let said = messages::ChatMessage {
                    role: messages::Role::User,
                    content,
                };
                job.prompt = messages::Prompt::Chat(messages::List::truncated([said]));
            }
            true
        });
        let client = mesh.ask(0, Ask::new(1).max_tokens(4));
        assert!(mesh.run_until(secs(60), |mesh| !mesh.answer(client).is_open()));
        caught_if(planted, &mesh, "audience", "outside its audience");
    }
}

#[test]
fn a_provider_that_is_not_named_is_caught() {
    for planted in [false, true] {
        let mut mesh = Mesh::seed(1).nodes(2).engines(&[1]).checked().build();
        mesh.run_for(secs(2));
        intercept(&mut mesh, move |_, _, message| {
            if planted
                && let Message::Gateway(gateway::Command::Started { served_by, .. }) = message
            {
                *served_by = NodeId([1; 32]);
            }
            true
        });
        let client = mesh.ask(0, Ask::new(1).max_tokens(4));
        assert!(mesh.run_until(secs(60), |mesh| !mesh.answer(client).is_open()));
        caught_if(planted, &mesh, "audience", "does not name node 1");
    }
}

#[test]
fn a_request_does_not_trust_a_router_that_ignores_its_audience() {
    let mut mesh = Mesh::seed(1).nodes(3).engines(&[2]).checked().build();
    mesh.run_for(secs(2));
    intercept(&mut mesh, |_, _, message| {
        if let Message::Router(router::Input::Route(query)) = message {
            query.audience = Audience::default();
        }
        true
    });
    let mut ask = Ask::new(1).max_tokens(4);
    ask.only = Some([0, 1].into());
    let client = mesh.ask(0, ask);
    assert!(mesh.run_until(secs(60), |mesh| !mesh.answer(client).is_open()));
    assert_eq!(mesh.answer(client).served_by, None);
}
