use super::*;
use crate::tests::{joined, longest_grant};
use crate::{Grant, Serves, Ticket, TicketError};

fn welcome(relays: usize) -> Welcome {
    let grant = Grant {
        label: Label::default(),
        expires: None,
        ..longest_grant()
    };
    let relay = Relay {
        url: Label::truncated(&format!("https://{}/", "r".repeat(80))),
        serves: Serves::MembersPinned(crate::pin_of(b"x")),
    };
    Welcome {
        name: Label::truncated("friends"),
        credential: Credential::Ticket(joined(grant).into()),
        addrs: List::truncated((0..16).map(|port| SocketAddr::from(([0xFF; 16], port)))),
        relays: List::truncated(std::iter::repeat_n(relay, relays)),
    }
}

#[test]
fn longest_welcome_round_trips() {
    let welcome = welcome(RELAYS_MAX);
    let text = welcome.to_string();
    assert!(text.len() <= TEXT_CHARS_MAX, "{}", text.len());
    assert_eq!(Welcome::parse(&format!(" {text}\n")), Some(welcome.clone()));
    assert_eq!(Welcome::parse(&text.to_uppercase()), Some(welcome));
}

#[test]
fn rejects_malformed_text() {
    let text = welcome(1).to_string();
    for other in [
        "",
        "friends",
        &text[1..],
        &format!("{text}a"),
        &"a".repeat(9_999),
    ] {
        assert_eq!(Welcome::parse(other), None);
    }
    // It is not mistaken for a ticket.
    assert_eq!(Ticket::parse(&text), Err(TicketError::Version(VERSION)));
}
