//! Cache handling. End-to-end cache transfers are covered by simulator scenarios.

use super::*;
use messages::request_proxy::FOLLOWERS_FROM;
use messages::wire::Keeps;
use messages::{ChatMessage, Role};

/// A request whose provider has announced a cache.
fn keeping(seed: Seed) -> Rig {
    let mut rig = Rig::new(seed);
    rig.accepted(peer(1));
    let (attempt, device) = (1, DeviceId(0));
    rig.reply(JobReply::Keeps(Keeps { attempt, device }));
    rig
}

#[test]
fn reports_cache_location_unless_client_chose_computer() {
    let messages = [Role::User, Role::Assistant, Role::User].map(|role| {
        let content = Text::from("hi");
        ChatMessage { role, content }
    });
    for (wish, reports) in [(None, 2), ("not aaaaaaaaaa".parse().ok(), 0)] {
        let prompt = Prompt::Chat(List::truncated(messages.clone()));
        let did = keeping(Seed {
            prompt,
            wish,
            ..seed()
        })
        .end(EndReason::Stop, 0);
        let kept = kernel::told!(&did, Message::Router(ToRouter::Kept(mark, _)) => mark);
        assert_eq!(kept.count(), reports);
    }
}

#[test]
fn excludes_follower_after_refusal() {
    let mut rig = keeping(seed());
    rig.stream_tokens(0..3);
    rig.waits();
    rig.routed(Ok(choice(peer(2))));
    assert!(rig.job().options.transfer.source.is_some());
    let (attempt, why) = (FOLLOWERS_FROM, Refusal::Draining);
    rig.reply(JobReply::Refused(Refused { attempt, why }));
    rig.reply(JobReply::Waits(Waits { attempt: 1 }));
    assert!(rig.excludes(peer(2)));
    assert_eq!(rig.query.as_ref().unwrap().warm, None);
}

#[test]
fn transferred_prefill_is_not_reported_as_cached() {
    let mut rig = keeping(seed());
    rig.refused(Refusal::Draining);
    rig.routed(Ok(choice(peer(2))));
    assert!(rig.job().options.transfer.source.is_some());
    rig.accept();
    rig.reused(1);
    rig.end(EndReason::Stop, 0);
    assert_eq!(rig.finished().1.cached, 0);
}

#[test]
fn reports_follower_helpers_to_client() {
    let mut rig = keeping(seed());
    rig.stream_tokens(0..3);
    rig.waits();
    rig.routed(Ok(choice(peer(2))));
    let helper = messages::NodeId([9; 32]);
    rig.reply(JobReply::Helpers(messages::wire::Helpers {
        attempt: FOLLOWERS_FROM,
        nodes: messages::List::truncated([helper]),
    }));
    assert!(rig.seen.contains(&helper));
}
