//! Tests for requests restricted to an audience.

use super::{caught_if, intercept};
use crate::{Ask, Mesh, millis, secs};
use messages::ports::{gateway, transport};
use messages::{Audience, Message, NodeId, router, splitter};

#[test]
fn catches_marked_text_sent_outside_audience() {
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
fn catches_unreported_provider() {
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
fn request_enforces_audience_when_router_ignores_it() {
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

/// Kills the helper during a request restricted to `only`. Node 2 is available as a replacement.
fn with_a_lost_helper(only: &[usize], sentence: &str, bug: fn(&mut Message)) {
    for planted in [false, true] {
        let mut mesh = super::splits::split();
        mesh.run_for(secs(8));
        intercept(&mut mesh, move |_, _, message| {
            if planted {
                bug(message);
            }
            true
        });
        let mut ask = Ask::new(7).max_tokens(100);
        ask.only = Some(only.iter().copied().collect());
        mesh.ask(0, ask);
        mesh.run_for(secs(1));
        mesh.kill(1);
        mesh.run_for(secs(20));
        caught_if(planted, &mesh, "audience", sentence);
    }
}

#[test]
fn catches_replacement_helper_outside_audience() {
    with_a_lost_helper(&[0, 1], "to a helper outside its audience", |message| {
        if let Message::Splitter(splitter::Input::Pass(_, pass)) = message {
            pass.audience = Audience::default();
        }
    });
}

#[test]
fn catches_replacement_helper_after_the_audience_narrows() {
    for planted in [false, true] {
        let mut mesh = super::splits::split();
        mesh.run_for(secs(8));
        mesh.lend_memory(2, 0);
        intercept(&mut mesh, move |_, _, message| {
            !(planted && matches!(message, Message::Splitter(splitter::Input::Narrow(..))))
        });
        let client = mesh.ask(0, Ask::new(7).max_tokens(100));
        mesh.run_for(secs(1));
        mesh.kill(1);
        mesh.run_for(secs(1));
        let narrow = messages::request_proxy::Input::Narrow(Audience::only([mesh.id(0)]));
        mesh.tell(0, Message::Proxy(client.request(), narrow));
        mesh.run_for(secs(1));
        mesh.lend_memory(2, 6);
        mesh.run_for(secs(20));
        caught_if(
            planted,
            &mesh,
            "audience",
            "an ended job goes to a new helper",
        );
    }
}

#[test]
fn lets_an_ended_job_return_to_a_helper_that_came_after_an_earlier_end() {
    let mut mesh = super::splits::split();
    mesh.run_for(secs(8));
    mesh.lend_memory(2, 0);
    for helper in [1, 2] {
        let client = mesh.ask(0, Ask::new(7).max_tokens(100));
        mesh.run_for(secs(1));
        mesh.kill(helper);
        mesh.run_for(secs(1));
        let narrow = messages::request_proxy::Input::Narrow(Audience::only([mesh.id(0)]));
        mesh.tell(0, Message::Proxy(client.request(), narrow));
        mesh.run_for(secs(1));
        if helper == 1 {
            mesh.run_for(secs(20));
        } else {
            mesh.start(2);
            mesh.run_for(secs(1));
        }
        mesh.lend_memory(2, 6);
        mesh.run_for(secs(60));
        assert!(mesh.is_helped(0));
    }
    mesh.assert_clean();
}

#[test]
fn catches_unreported_replacement_helper() {
    with_a_lost_helper(&[0, 1, 2], "does not name node 2", |message| {
        if let Message::Gateway(gateway::Command::Seen { nodes, .. }) = message {
            nodes.clear();
        }
    });
}

#[test]
fn catches_cache_sent_outside_audience() {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(4).engines(&[0, 2]).checked();
        builder.prefill = [(0, millis(1)), (2, millis(1))].into();
        let mut mesh = builder.build();
        mesh.run_for(secs(2));
        let outsider = mesh.id(3);
        intercept(&mut mesh, move |_, _, message| {
            if planted && let Message::Transport(transport::Command::GiveCache(to, ..)) = message {
                *to = outsider;
            }
            true
        });
        let mut ask = Ask::new(1).max_tokens(2_000).turn(0, 0).document(4_000);
        ask.only = Some([0, 1, 2].into());
        let client = mesh.ask(1, ask);
        mesh.run_for(secs(6));
        let provider = mesh.answer(client).served_by.and_then(|it| mesh.index(it));
        mesh.world.show(0, &super::super::Seen::Fault);
        mesh.pause(provider.unwrap(), true);
        mesh.run_for(secs(10));
        caught_if(planted, &mesh, "audience", "goes to node 3, outside");
    }
}
