use super::*;
use crate::gate::tests::ticket;
use crate::home::tests::Place;
use crate::members::Role;
use data_encoding::BASE64;
use messages::Serves;
use node::store::replace;
use nostr::event::{FinalizeEvent, IntoEventBuilder};
use nostr::key::Keys;
use nostr::nips::nip98::HttpData;

const NODE_ID: NodeId = NodeId([7; 32]);

fn relay() -> Relay {
    Relay {
        url: Label::truncated("https://relay.example.org/"),
        serves: Serves::Members,
    }
}

/// The text that a member sends to ask for a node's membership at some time.
fn shown(keys: &Keys, relay: &Relay, node: NodeId, at: u64) -> String {
    let url = Url::parse(&relay.entrance(node)).unwrap();
    let event = HttpData::new(url, HttpMethod::GET).into_event_builder();
    let event = event.custom_created_at(Timestamp::from_secs(at));
    let event = event.finalize(keys).unwrap().as_json();
    format!("{SCHEME}{}", BASE64.encode(event.as_bytes()))
}

#[test]
fn a_members_node_is_given_what_is_worth_nothing_to_others() {
    let (home, keys, ticket) = (Place::new("members"), Keys::generate(), ticket(1, 2, None));
    std::fs::create_dir_all(&home.0).unwrap();
    let member = Member {
        key: keys.public_key(),
        name: String::new(),
        role: Role::Member,
        ticket: ticket.to_string(),
        leaves: false,
        removed: Vec::new(),
    };
    let write = |member: &Member| {
        let list = serde_json::to_vec(&[member]).unwrap();
        replace(&home.0.join("members.json"), &list).unwrap();
    };
    write(&member);
    let community = Community::new("friends".to_owned(), relay(), &home.0);
    let now = Wall(1_000_000_000);
    let admit = |node, who: &str| community.admit(node, who, now);

    let who = shown(&keys, &relay(), NODE_ID, now.as_secs());
    assert!(Community::is_asked(&who));
    let welcome = admit(NODE_ID, &who).unwrap();
    assert_eq!(welcome.credential, membership::join(&ticket, NODE_ID));
    assert_eq!(welcome.relays[..], [relay()]);

    let other = Keys::generate();
    let unknown = shown(&other, &relay(), NODE_ID, now.as_secs());
    assert_eq!(admit(NODE_ID, &unknown), Err(NotAdmitted::NoMember));
    let elsewhere = Relay {
        url: Label::truncated("https://other.example.org/"),
        ..relay()
    };
    for (node, who) in [
        // Another node shows what a member signed.
        (NodeId([8; 32]), who),
        (NODE_ID, shown(&keys, &elsewhere, NODE_ID, now.as_secs())),
        (NODE_ID, shown(&keys, &relay(), NODE_ID, now.as_secs() - 61)),
        (NODE_ID, format!("{SCHEME}e30=")),
    ] {
        let refused = admit(node, &who);
        assert!(
            matches!(refused, Err(NotAdmitted::BadRequest(_))),
            "{who}: {refused:?}"
        );
    }
    // The relay stopped while the member was being removed.
    write(&Member {
        leaves: true,
        ..member
    });
    let who = shown(&keys, &relay(), NODE_ID, now.as_secs());
    assert_eq!(admit(NODE_ID, &who), Err(NotAdmitted::NoMember));
}
