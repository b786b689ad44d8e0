use super::*;
use crate::fixtures::{CLUB, FAMILY, member, networks};
use std::cell::RefCell;

/// An in-memory `helpers.json`.
#[derive(Default)]
struct Home(RefCell<Resolutions>);

impl Home {
    fn open(&self) -> HelperNames {
        HelperNames::new(Ok(self.0.borrow().clone()))
    }
}

/// Resolves `text` once per second over `secs` and returns the final matches.
fn during(
    names: &mut HelperNames,
    secs: std::ops::Range<u64>,
    text: &str,
    networks: &[NetworkView],
) -> Vec<u8> {
    let mut pins = Vec::new();
    for now in secs.map(|secs| Mono(secs * 1_000_000)) {
        pins = names.resolve(now, &[text.to_owned()], networks, &Names::default());
    }
    let nodes = pins.iter().flat_map(|pin| &pin.nodes);
    nodes.map(|node| node.0[0]).collect()
}

/// Simulates a node that starts from `home` and resolves `text` for 20 seconds.
fn after_start(home: &Home, text: &str, family: &[MemberFact], club: &[MemberFact]) -> Vec<u8> {
    let mut names = home.open();
    let nodes = during(&mut names, 0..20, text, &networks(family, club));
    if names.take_changed() {
        home.0.replace(names.resolutions());
    }
    nodes
}

#[test]
fn pinned_name_cannot_be_hijacked() {
    let home = Home::default();
    let family = [member(3, "Ben", "desktop")];
    let id = NodeId([3; 32]);
    for text in [
        "desktop",
        "BEN",
        " ben/Desktop",
        &id.short(),
        &id.to_string(),
    ] {
        assert_eq!(after_start(&home, text, &family, &[]), [3], "{text}");
        let club = [member(5, "ben", "desktop")];
        assert_eq!(after_start(&home, text, &[], &club), [3], "{text}");
    }
}

#[test]
fn name_shared_with_offline_member_stays_ambiguous() {
    let mut family = [member(3, "ben", "desktop")];
    family[0].is_here = false;
    for (text, person, computer) in [
        ("desktop", "eve", "desktop"),
        ("desktop", "desktop", "pc"),
        ("ben", "ben", "pc"),
        ("ben/desktop", "ben", "desktop"),
    ] {
        let (home, club) = (Home::default(), [member(5, person, computer)]);
        assert_eq!(after_start(&home, text, &family, &club), [0; 0], "{text}");
        assert_eq!(after_start(&home, text, &[], &club), [0; 0], "{text}");
    }
}

#[test]
fn unknown_name_stays_unknown_but_full_id_resolves_later() {
    let home = Home::default();
    let [before, after] = ["pc", "desktop"].map(|computer| [member(5, "eve", computer)]);
    let mut names = home.open();
    during(&mut names, 0..1, "desktop", &networks(&[], &before));
    assert_eq!(
        during(&mut names, 1..20, "desktop", &networks(&[], &after)),
        [0; 0]
    );
    home.0.replace(names.resolutions());
    assert_eq!(after_start(&home, "desktop", &[], &after), [0; 0]);
    let id = NodeId([5; 32]).to_string();
    assert_eq!(after_start(&home, &id, &[], &[]), [0; 0]);
    assert_eq!(after_start(&home, &id, &[], &after), [5]);
}

#[test]
fn person_resolves_to_computers_sharing_invitation() {
    let mut family = [member(3, "ben", "pc"), member(4, "ben", "mac")];
    assert_eq!(after_start(&Home::default(), "ben", &family, &[]), [0; 0]);
    family[1].basis = family[0].basis;
    assert_eq!(after_start(&Home::default(), "ben", &family, &[]), [3, 4]);
}

#[test]
fn unknown_network_or_corrupt_file_blocks_resolution() {
    let (home, club) = (Home::default(), [member(5, "eve", "desktop")]);
    let (mut names, mut all) = (home.open(), networks(&[], &club));
    all[0].standing.is_own = false;
    assert_eq!(during(&mut names, 0..60, "desktop", &all), [0; 0]);
    all[0].standing.is_refused = true;
    assert_eq!(during(&mut names, 60..62, "desktop", &all), [0; 0]);
    assert_eq!(during(&mut names, 62..63, "desktop", &all), [5]);
    let mut names = HelperNames::new(Err(messages::ports::DriverError::new(
        "helpers.json is damaged",
    )));
    assert_eq!(
        during(&mut names, 0..60, "desktop", &networks(&[], &club)),
        [0; 0]
    );
    assert!(names.sentences()[0].contains("helpers.json"));
}

#[test]
fn uses_closed_network_only_by_id_or_as_last_resort() {
    let family = [
        member(3, "ben", "pc"),
        member(4, "dora", "mac"),
        member(6, "emil", "old"),
    ];
    let club = [member(3, "ben", "pc"), member(5, "eve", "desktop")];
    let network_of = |text: &str, family| {
        let (home, mut all) = (Home::default(), networks(family, &club));
        all[1].sharing.is_open = false;
        let mut names = home.open();
        during(&mut names, 0..20, text, &all);
        let pins = names.resolve(Mono(0), &[text.to_owned()], &all, &Names::default());
        pins.first().map(|pin| pin.network)
    };
    assert_eq!(network_of("ben", &family), Some(FAMILY));
    assert_eq!(network_of("desktop", &family), None);
    assert_eq!(network_of(&NodeId([5; 32]).short(), &family), Some(CLUB));
    assert_eq!(network_of("desktop", &[]), Some(CLUB));
}

#[test]
fn keeps_pinned_network_until_node_leaves_it() {
    let (home, ben) = (Home::default(), [member(3, "ben", "pc")]);
    after_start(&home, "ben", &ben, &[]);
    let (mut names, all) = (home.open(), networks(&[], &ben));
    for (networks, expected) in [(&all[..], FAMILY), (&all[1..], CLUB)] {
        let pins = names.resolve(Mono(0), &["ben".to_owned()], networks, &Names::default());
        assert_eq!(pins[0].network, expected);
    }
}
