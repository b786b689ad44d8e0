use super::*;
use messages::{
    Grant, Label, List, NodeId, Relay, Right, Serves, Signature, SignedGrant, TicketKey,
};
use node::operations::check_code;

#[test]
fn an_id_is_no_ticket_and_it_is_said_what_it_is() {
    let id = NodeId([7; 32]).to_string();
    let by_start = join_by_codes(Path::new("unused"), vec![id.clone()]).unwrap_err();
    for why in [ticket_of(&id).unwrap_err().into(), by_start] {
        let why = why.to_string();
        assert!(why.starts_with("This is a computer's id"), "{why}");
    }
}

/// The line about a ticket with this address and perhaps a relay.
fn said(addr: &str, relay: Option<&str>) -> String {
    let outside = "203.0.113.9:7337".parse().unwrap();
    where_it_works(&ticket(addr, relay), true, Some(outside))
}

fn ticket(addr: &str, relay: Option<&str>) -> Ticket {
    let grant = Grant {
        owner: NodeId([1; 32]),
        label: Label::default(),
        ticket: TicketKey([2; 32]),
        name: Label::default(),
        issued: Wall(3),
        expires: None,
    };
    let signature = Signature::from_bytes(&[5; 64]);
    let relays = relay.map(|url| Relay {
        url: Label::truncated(url),
        serves: Serves::Members,
    });
    Ticket {
        grant: SignedGrant { grant, signature },
        secret: [6; 32],
        issuer: NodeId([7; 32]),
        addrs: List::truncated([addr.parse().unwrap()]),
        right: Right::Member,
        relays: List::truncated(relays),
    }
}

#[test]
fn a_code_is_made_where_another_computer_can_use_it() {
    let check = |addr, relay| check_code(&ticket(addr, relay));
    let alone = check("127.0.0.1:7337", None).unwrap_err().to_string();
    assert!(alone.contains("only from this computer"), "{alone}");
    check("192.168.1.7:7337", None).unwrap();
    check("127.0.0.1:7337", Some("https://relay.example.org/")).unwrap();
}

#[test]
fn a_user_who_makes_a_ticket_is_told_whom_it_reaches() {
    // The last is where the relay sees it, behind a router.
    for home in [
        "192.168.1.7:7337",
        "100.64.1.2:7337",
        "[fd00::1]:7337",
        "203.0.113.9:7337",
    ] {
        let said = said(home, None);
        assert!(
            said.contains("on this local network") && said.contains("--anywhere"),
            "{said}"
        );
    }
    assert!(said("203.0.113.5:7337", None).contains("where 203.0.113.5:7337"));
    let relay = Some("https://relay.example.org/");
    assert!(said("192.168.1.7:7337", relay).contains("wherever https://relay.example.org/"));
}
