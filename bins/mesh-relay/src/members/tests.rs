use super::*;
use crate::community::own_node;
use crate::home::tests::Place;
use messages::{Label, Relay, RelayAccess, Serves, Wall};
use node::Node;
use nostr::key::Keys;
use std::net::Ipv4Addr;
use tokio::task::block_in_place;

#[test]
fn a_key_is_read_as_people_paste_it() {
    let key = PublicKey::parse(KEY).unwrap();
    for text in [
        KEY.to_uppercase(),
        npub(&key),
        format!(" nostr:{}\n", npub(&key)),
        format!("NOSTR:{}", npub(&key).to_uppercase()),
    ] {
        assert_eq!(read_key(&text).unwrap(), key, "{text}");
    }
    let secret = "nsec1vl029mgpspedva04g90vltkh6fvh240zqtv9k0t9af8935ke9laqsnlfe5";
    let why = read_key(secret).unwrap_err().to_string();
    assert!(why.starts_with("this is a secret key"), "{why}");
    assert!(!why.contains(secret), "{why}");
    for none in ["", "npub1", &"0".repeat(64)] {
        assert!(read_key(none).is_err(), "{none}");
    }
}

const KEY: &str = "7e7e9c42a91bfef19fa929e5fda1b72e0ebc1a4c1141673e2794234d86addf4e";

#[test]
fn a_removal_begins_only_while_the_relay_runs() {
    let place = Place::new("removal");
    fs::create_dir_all(&place.0).unwrap();
    let members = Members::of(&place.0);
    let member = Member {
        key: Keys::generate().public_key(),
        name: String::new(),
        role: Role::Member,
        ticket: String::new(),
        leaves: false,
        removed: Vec::new(),
    };
    members.write(std::slice::from_ref(&member)).unwrap();
    let refused = members.remove(member.key).unwrap_err().to_string();
    assert!(refused.contains("no relay"), "{refused}");
    assert_eq!(members.read().unwrap(), [member]);
}

/// The node of a relay that nobody reaches, with its list of members.
async fn community(place: &Place) -> (Node, Members) {
    let relay = Relay {
        url: Label::truncated("https://127.0.0.1:9/"),
        serves: Serves::Members,
    };
    let secret = None;
    // No port comes after this one, so the node takes any.
    let access = RelayAccess { relay, secret };
    let node = own_node(&place.0, &access, (Ipv4Addr::LOCALHOST, u16::MAX).into()).await;
    (node.unwrap(), Members::of(&place.0))
}

fn key() -> PublicKey {
    Keys::generate().public_key()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_list_keeps_nobody_in_who_is_removed_and_lets_nobody_in_again() {
    let place = Place::new("older-list");
    let (node, members) = community(&place).await;
    let (late, gone, stays) = (key(), key(), key());
    let add = |key| members.add(key, String::new(), None).unwrap();
    let listed = || members.read().unwrap().into_iter().map(|member| member.key);
    block_in_place(|| {
        assert!(add(gone) && add(stays));
        let older = members.read().unwrap();
        assert!(add(late) && members.remove(gone).unwrap());
        members.write(&older).unwrap();

        // The list lacks one key, and the node has its ticket.
        assert!(members.remove(late).unwrap());
        let valid = members.tickets_that(|row| !row.revoked).unwrap();
        assert!(valid.iter().all(|row| *row.name == *npub(&stays)));
        assert!(!members.remove(late).unwrap());

        // It has a key whose ticket is revoked.
        assert!(members.is_revoked(&older[0]) && !members.is_revoked(&older[1]));
        assert!(add(gone), "by a new ticket");
        assert!(!members.is_revoked(members.read().unwrap().last().unwrap()));
        members.write(&older).unwrap();
        members.reconcile(|_| false).unwrap();
        assert!(listed().eq([stays]));

        // Members report revocations to the relay that its node has not met.
        let ticket = older[1].ticket_key().unwrap();
        members.reconcile(|of| of.key() == ticket).unwrap();
        assert_eq!(listed().count(), 0);
        assert!(members.is_revoked(&older[1]), "the node knows it now");
    });
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_database_is_older_learns_the_tickets_of_the_list() {
    let place = Place::new("older-database");
    let (node, _) = community(&place).await;
    node.stop().await;
    let database = place.0.join(NODE).join("state.redb");
    let older = fs::read(&database).unwrap();
    let (node, members) = community(&place).await;
    assert!(block_in_place(|| members.add(key(), String::new(), None)).unwrap());
    node.stop().await;
    fs::write(&database, older).unwrap();
    let (node, members) = community(&place).await;
    let known = block_in_place(|| members.tickets_that(|row| !row.revoked)).unwrap();
    let ticket = members.read().unwrap()[0].ticket_key().unwrap();
    assert_eq!(known.len(), 1);
    assert_eq!(known[0].ticket, ticket);
    node.stop().await;
}

#[test]
fn a_list_that_cannot_be_read_whole_names_no_tickets() {
    let place = Place::new("tickets");
    fs::create_dir_all(&place.0).unwrap();
    let members = Members::of(&place.0);
    assert_eq!(members.all_tickets(), None, "no list");
    let ticket = crate::gate::tests::ticket(1, 2, None);
    let member = |ticket: &str| Member {
        key: key(),
        name: String::new(),
        role: Role::Member,
        ticket: ticket.to_owned(),
        leaves: false,
        removed: Vec::new(),
    };
    let good = member(&ticket.to_string());
    members.write(std::slice::from_ref(&good)).unwrap();
    assert_eq!(members.all_tickets(), Some(vec![ticket]));
    members
        .write(&[good, member("of a later release")])
        .unwrap();
    assert_eq!(members.all_tickets(), None);
}

#[test]
fn a_later_ticket_that_is_revoked_ends_a_membership_too() {
    let ticket = crate::gate::tests::ticket(1, 2, None);
    let member = Member {
        key: key(),
        name: String::new(),
        role: Role::Member,
        ticket: ticket.to_string(),
        leaves: false,
        removed: Vec::new(),
    };
    let issued = ticket.grant.grant.issued;
    let row = |ticket, name: &PublicKey, issued| TicketRow {
        closed: false,
        holder: None,
        origin: None,
        ticket,
        name: Label::truncated(&npub(name)),
        issued,
        expires: None,
        controls: false,
        revoked: true,
    };
    let (other, later) = (TicketKey([9; 32]), Wall(issued.0 + 1));
    for (revoked, is_over) in [
        (row(ticket.key(), &key(), issued), true),
        (row(other, &member.key, later), true),
        (row(other, &member.key, issued), false),
        (row(other, &key(), later), false),
    ] {
        assert_eq!(
            member.is_over(std::slice::from_ref(&revoked)),
            is_over,
            "{revoked:?}"
        );
    }
}
