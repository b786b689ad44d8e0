use super::*;
use crate::tests::{delegated, joined, longest_grant, record};

fn read(text: &str) -> Result<RelayAccess, RelayError> {
    text.parse()
}

fn url(text: &str) -> String {
    read(text).unwrap().relay.url.to_string()
}

#[test]
fn canonicalises_relay_address() {
    let form = "https://relay.example.org:8443/";
    for text in [
        form,
        "https://relay.example.org:8443",
        "relay.example.org:8443",
        " HTTPS://Relay.Example.ORG:8443/\n",
    ] {
        assert_eq!(url(text), form);
    }
    assert_eq!(
        url("https://relay.example.org:443"),
        "https://relay.example.org/"
    );
    for cut in ["https://203.0.113.7:8443/", "https://localhost:8443/"] {
        assert_eq!(read(cut), Err(RelayError::Key), "{cut}");
    }
    assert_eq!(read(form).unwrap().relay.serves, Serves::Anybody);
}

#[test]
fn nostr_relay_has_no_secret() {
    let form = "wss://relay.example.org/";
    for text in [form, " WSS://Relay.example.org:443"] {
        let RelayAccess { relay, secret } = read(text).unwrap();
        assert_eq!((&*relay.url, secret), (form, None));
        assert!(relay.is_nostr() && relay.is_sound());
    }
    assert_eq!(url("wss://203.0.113.7:8443"), "wss://203.0.113.7:8443/");
    assert!(!read("relay.example.org").unwrap().relay.is_nostr());
    assert_eq!(
        read("wss://relay.example.org/#x"),
        Err(RelayError::Community)
    );
}

#[test]
fn rejects_malformed_addresses() {
    let long = format!("https://{}/", "a".repeat(RELAY_URL_BYTES_MAX));
    for text in [
        "",
        "https://",
        "http://relay.example.org/",
        "https://relay.example.org/path",
        "wss://relay.example.org/path",
        "ws://127.0.0.1:80/",
        "https://relay.example.org?x",
        "https://user@relay.example.org",
        "https://relay..org",
        "https://-relay.org",
        "https://[2001:db8::1]:8443",
        "https://relay.example.org:0",
        "https://relay.example.org:65536",
        "https://127.1:8443",
        "https://0x7f000001:8443",
        "https://2130706433:8443",
        "https://reläy.example.org",
        "public relay",
        &long,
    ] {
        assert_eq!(read(text), Err(RelayError::Address), "{text}");
    }
}

#[test]
fn peer_supplied_url_must_be_canonical() {
    let sound = |url: &str| {
        let serves = Serves::Anybody;
        let url = Label::truncated(url);
        Relay { url, serves }.is_sound()
    };
    assert!(sound("https://relay.example.org:8443/"));
    for url in ["https://relay.example.org", "http://127.0.0.1/", "x", ""] {
        assert!(!sound(url), "{url}");
    }
}

#[test]
fn relay_access_round_trips_with_secret() {
    for serves in [Serves::Members, Serves::MembersPinned(Digest([7; 32]))] {
        let access = RelayAccess {
            relay: Relay {
                url: Label::truncated("https://203.0.113.7:8443/"),
                serves,
            },
            secret: Some([9; 16]),
        };
        let text = access.to_string();
        assert_eq!(read(&text), Ok(access.clone()));
        assert_eq!(read(&text.to_uppercase()), Ok(access.clone()));
        assert!(!format!("{access:?}").contains('9'), "the secret is shown");
        for len in text.find('#').unwrap() + 1..text.len() {
            assert_eq!(read(&text[..len]), Err(RelayError::Key), "{len}");
        }
    }
    let later = format!("relay.example.org#{}", base32::encode_checked(&[2, 3]));
    assert_eq!(read(&later), Err(RelayError::Version(2)));
}

/// A pass with every field at its maximum length.
fn longest() -> Pass {
    let proof = joined(longest_grant());
    let value = postcard::to_stdvec(&(proof.grant.grant.ticket, &proof)).unwrap();
    let credential = delegated(longest_grant());
    let record = crate::Record {
        kind: crate::Kind::REVOCATION,
        id: Label::truncated(&"i".repeat(crate::limits::NAME_BYTES_MAX)),
        stamp: crate::Stamp(u64::MAX),
        value: Some(value.into()),
        ..record()
    };
    let record = SignedRecord::new(record, proof.signature);
    let countersignature = crate::Countersignature {
        signer: NodeId([5; 32]),
        credential: credential.clone(),
        signature: proof.signature,
    };
    let proof = Proof {
        credential,
        countersignatures: List::truncated(std::iter::repeat(countersignature)),
    };
    Pass {
        secret: Some([9; 16]),
        members: List::truncated(vec![(NodeId([4; 32]), proof); PASS_MEMBERS_MAX]),
        revocations: List::truncated(vec![record; PASS_REVOCATIONS_MAX]),
    }
}

#[test]
fn pass_round_trips_and_fits_in_header() {
    for pass in [Pass::default(), longest()] {
        let text = pass.to_string();
        assert!(text.len() <= TEXT_CHARS_MAX, "{}", text.len());
        assert_eq!(Pass::parse(&text), Some(pass));
        assert_eq!(Pass::parse(&text[1..]), None);
        assert_eq!(Pass::parse(&format!("{text}a")), None);
    }
    assert_eq!(Pass::parse(""), None);
    assert_eq!(Pass::parse(&"a".repeat(TEXT_CHARS_MAX + 1)), None);
    assert_eq!(Pass::parse(&base32::encode_checked(&[2, 0, 0, 0])), None);
}

#[test]
fn pass_acknowledgement_carries_relay_time() {
    let reason = Pass::read_at(Wall(1_766_226_000_999_999));
    assert_eq!(Pass::time_of_reading(&reason), Some(1_766_226_000));
    assert_eq!(Pass::time_of_reading("it serves members alone"), None);
}

#[test]
fn parses_second_port_from_rejection_reason() {
    assert_eq!(
        SecondPort::parse(&SecondPort(8_444).to_string()),
        Some(SecondPort(8_444))
    );
    for none in ["it serves members alone", "the second port is 70000", ""] {
        assert_eq!(SecondPort::parse(none), None);
    }
}

#[test]
fn stun_address_is_canonical_and_not_a_carrier() {
    let read = |text: &str| text.parse::<RelayAccess>().map(|it| it.relay);
    for text in [
        "stun:example.org",
        " STUN:Example.org:3478 ",
        "stun://example.org:3478/",
    ] {
        let relay = read(text).unwrap();
        assert_eq!(relay.stun_address(), Some("example.org:3478"), "{text}");
        assert!(relay.is_sound() && !relay.is_carrier() && relay.issuer_key().is_none());
        let key = NostrKey([7; 32]);
        assert_eq!(relay.with_issuer_key(key).issuer_key(), Some(key));
    }
    let at_443 = read("stun:192.0.2.1:443").unwrap();
    assert_eq!(at_443.stun_address(), Some("192.0.2.1:443"));
    for text in [
        "stun:",
        "stun:a.org:0",
        "stun:a.org#key",
        "stuns:a.org",
        "stun:a.org/x",
    ] {
        assert_eq!(read(text), Err(RelayError::Address), "{text}");
    }
    assert_eq!(&*url_of("stun:8443").unwrap(), "https://stun:8443/");
}
