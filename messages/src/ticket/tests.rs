use super::*;
use crate::tests::{delegate, grant, longest_grant, signed};

const ALPHABET: &str = "abcdefghijklmnopqrstuvwxyz234567";

fn ticket() -> Ticket {
    Ticket {
        grant: signed(grant()),
        secret: [6; 32],
        issuer: NodeId([7; 32]),
        addrs: List::truncated(["192.0.2.1:4433".parse().unwrap()]),
        right: Right::Member,
        relays: List::new(),
    }
}

fn relay(url: &str) -> Relay {
    Relay {
        url: Label::truncated(url),
        serves: crate::Serves::MembersPinned(Digest([10; 32])),
    }
}

/// The controller and controller-issued variants of `ticket`.
fn of_other_rights(ticket: &Ticket) -> [Ticket; 2] {
    let delegate = delegate(ticket.grant.grant.clone());
    [Right::Controller, Right::Delegated(delegate.into())].map(|right| Ticket {
        right,
        ..ticket.clone()
    })
}

/// A ticket with every field at its maximum length.
fn longest() -> Ticket {
    let relay = relay(&"r".repeat(crate::limits::RELAY_URL_BYTES_MAX));
    Ticket {
        grant: signed(longest_grant()),
        addrs: List::truncated([SocketAddr::from(([0xffff; 8], u16::MAX)); ADDRS_MAX]),
        relays: List::truncated(vec![relay; RELAYS_MAX]),
        ..ticket()
    }
}

#[test]
fn ticket_round_trips_through_text() {
    let mut relayed = ticket();
    relayed.relays = List::truncated([relay("https://relay.example.org/")]);
    let all = [ticket(), relayed, longest()];
    let others = all.iter().flat_map(of_other_rights);
    for ticket in all.iter().cloned().chain(others) {
        let text = ticket.to_string();
        assert!(text.chars().all(|c| ALPHABET.contains(c)), "{text}");
        assert!(text.len() <= TICKET_BYTES_MAX * 2);
        assert_eq!(Ticket::parse(&text), Ok(ticket.clone()));
        assert_eq!(Ticket::parse(&text.to_uppercase()), Ok(ticket.clone()));
        assert_eq!(Ticket::parse(&format!(" \n{text}\t")), Ok(ticket));
    }
}

#[track_caller]
fn is_damaged(text: &str) {
    assert_eq!(Ticket::parse(text), Err(TicketError::Damaged), "{text}");
}

#[test]
fn rejects_any_mistyped_character() {
    let text = ticket().to_string();
    for at in 0..text.len() {
        for other in ALPHABET.chars().chain(['0', '-', ' ']) {
            let mut damaged = text.clone();
            damaged.replace_range(at..=at, &other.to_string());
            if damaged != text {
                is_damaged(&damaged);
            }
        }
    }
}

#[test]
fn rejects_dropped_inserted_or_swapped_character() {
    let text = ticket().to_string();
    for at in 0..text.len() {
        let mut lost = text.clone();
        lost.remove(at);
        is_damaged(&lost);
        let mut added = text.clone();
        added.insert(at, 'q');
        is_damaged(&added);
        let mut swapped = text.clone().into_bytes();
        swapped.swap(at, (at + 1) % text.len());
        let swapped = String::from_utf8(swapped).unwrap();
        if swapped != text {
            is_damaged(&swapped);
        }
    }
}

#[test]
fn rejects_truncated_ticket() {
    let text = ticket().to_string();
    for len in 0..text.len() {
        is_damaged(&text[..len]);
    }
    for not in ["é", "ééé", "ab€cd", &"a".repeat(TICKET_BYTES_MAX * 2 + 1)] {
        is_damaged(not);
    }
}

#[test]
fn distinguishes_unknown_version_from_corruption() {
    let ticket = ticket();
    let fields = (&ticket.grant, ticket.secret, ticket.issuer, &ticket.addrs);
    let body = postcard::to_stdvec(&fields).unwrap();
    let of = |version: u8, body: &[u8]| base32::encode_checked(&[&[version], body].concat());
    assert_eq!(Ticket::parse(&of(1, &body)), Ok(ticket.clone()));
    is_damaged(&of(2, &body));
    is_damaged(&of(3, &body));
    assert_eq!(Ticket::parse(&of(4, &body)), Err(TicketError::Version(4)));
    is_damaged(&of(1, &[&body[..], &[0]].concat()));
    is_damaged(&of(1, &body[1..]));
    is_damaged(&base32::encode_checked(&[]));
}

#[test]
fn signing_bytes_cover_every_grant_field() {
    let changes: [fn(&mut Grant); 6] = [
        |of| of.owner = NodeId([9; 32]),
        |of| of.label = Label::truncated("work"),
        |of| of.ticket = TicketKey([9; 32]),
        |of| of.name = Label::truncated("phone"),
        |of| of.issued = Wall(9),
        |of| of.expires = None,
    ];
    let (grant, joiner) = (grant(), NodeId([8; 32]));
    for change in changes {
        let mut other = grant.clone();
        change(&mut other);
        assert_ne!(other.signing_bytes(), grant.signing_bytes(), "{other:?}");
        assert_ne!(
            other.joining_bytes(joiner),
            grant.joining_bytes(joiner),
            "{other:?}"
        );
    }
    assert_ne!(
        grant.joining_bytes(NodeId([9; 32])),
        grant.joining_bytes(joiner)
    );
    assert_ne!(grant.joining_bytes(joiner), grant.signing_bytes());
}

#[test]
fn network_id_depends_on_owner_and_label() {
    let grant = grant();
    assert_eq!(grant.network(), network_of(NodeId([1; 32]), "home"));
    assert_ne!(grant.network(), network_of(NodeId([2; 32]), "home"));
    assert_ne!(grant.network(), network_of(NodeId([1; 32]), "work"));
}

#[test]
fn debug_output_omits_secret() {
    let secret = Ticket {
        secret: [0xab; 32],
        ..ticket()
    };
    let printed = format!("{secret:?}");
    assert!(!printed.contains("171") && !printed.contains("abab") && !printed.contains("secret"));
}

#[test]
fn ignores_stray_characters_in_pasted_ticket() {
    let text = ticket().to_string();
    let (first, rest) = text.split_at(70);
    for pasted in [
        format!("\u{200b}{text}"),
        format!("\u{feff}\u{201c}{first}\r\n  {rest}\u{201d}."),
        format!("`{first}\u{ad}{rest}`\n"),
    ] {
        assert_eq!(Ticket::parse(&pasted), Ok(ticket()), "{pasted}");
    }
}
