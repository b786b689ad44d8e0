//! The reference model notices what no invariant does: something that fails to happen.

use super::intercept;
use crate::scenario::Scenario;
use messages::{Message, catalog_publisher, locator, peer_session};

const STORY: &str = r#"
guards = "an answer survives its server, and a pause is announced"
seeds = "0..1"
limit = "10min"
mesh = { nodes = 3, engines = [0, 2], lan = true }
ask = [{ name = "a", node = 1, at = "20s", tokens = 100 }]
fault = [
    { at = "21s", do = { kill = 0 } },
    { at = "60s", do = { pause = 2 } },
]
expect = [
    { at = "15s", that = "settles" },
    { at = "22s", that = "settles" },
    { at = "61s", that = "settles" },
]
"#;

/// The first failure if messages are changed so, and lost where this returns false.
fn failure(change: fn(&mut Message) -> bool) -> String {
    let scenario = Scenario::parse(STORY).unwrap();
    let outcome = scenario.run_watched(0, &mut |mesh| intercept(mesh, move |_, _, it| change(it)));
    outcome.failures.into_iter().next().unwrap_or_default()
}

#[test]
fn the_story_holds_without_a_bug() {
    assert_eq!(failure(|_| true), "");
}

#[test]
fn a_clear_error_without_a_cause_is_caught() {
    let said = failure(|it| !matches!(it, Message::Session(.., peer_session::Input::Open { .. })));
    assert!(said.contains("although node 2 could answer"), "{said}");
}

#[test]
fn a_setting_that_never_reaches_the_peers_is_caught() {
    let said = failure(|it| {
        !matches!(
            it,
            Message::Publisher(_, catalog_publisher::Input::Held(Some(_), _))
        )
    });
    assert!(said.contains("as the hold of node 2"), "{said}");
}

#[test]
fn a_beacon_without_its_switch_is_caught() {
    let said = failure(|it| {
        if let Message::Locator(locator::Input::Search(setting)) = it {
            *setting = Some(true);
        }
        true
    });
    assert!(
        said.contains("sends [Beacon], which nobody wanted"),
        "{said}"
    );
}
