use super::*;
use crate::{Credential, Pass};

fn questions() -> [Meeting; 2] {
    let digits = Label::truncated("48");
    let offer = Meeting::Offer {
        digits: digits.clone(),
        node: NodeId([7; 32]),
        proof: Proof::from(Credential::Owner {
            label: Label::truncated("home"),
        }),
    };
    [offer, Meeting::Seek { digits }]
}

#[test]
fn query_round_trips_and_is_distinct_from_pass() {
    for question in questions() {
        let text = question.to_string();
        assert_eq!(Meeting::parse(&text), Some(question));
        assert_eq!(Pass::parse(&text), None);
        assert_eq!(Meeting::parse(&text[1..]), None, "cut");
    }
    assert_eq!(Meeting::parse(&Pass::default().to_string()), None);
}

#[test]
fn response_lists_offering_members() {
    let nodes = [1, 2, 3, 4].map(|of| NodeId([of; 32]));
    let found = Meeting::read_found(&Meeting::found(&nodes));
    assert_eq!(found[..], nodes[..OFFERS_NAMED_MAX]);
    assert!(Meeting::read_found("try later").is_empty());
    assert!(Meeting::read_found("offered by somebody").is_empty());
}
