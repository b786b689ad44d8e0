//! The reference model catches what invariants cannot: expected events that never happen.

use super::intercept;
use crate::scenario::Scenario;
use messages::ports::gateway;
use messages::{Message, catalog_publisher, lender, locator, peer_session, router};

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

const SETTINGS: &str = r#"
guards = "keys, `auto`, logins and the network's name follow their settings"
seeds = "0..1"
limit = "10min"
mesh = { nodes = 2, engines = [0], apps = [0], lan = true }
ask = [
    { name = "allowed", node = 1, at = "20s", tokens = 5, key = "editor" },
    { name = "too many", node = 1, at = "40s", tokens = 5, key = "editor" },
    { name = "private", node = 1, at = "40s", tokens = 5, auto = true },
]
fault = [
    { at = "10s", do.set = { node = 1, to.key = { name = "editor", on = true, requests = 1 } } },
    { at = "10s", do = { set = { node = 1, to = { auto = false } } } },
    { at = "10s", do = { set = { node = 0, to = { network_name = "attic" } } } },
    { at = "10s", do = { set = { node = 0, to = { browser = { number = 1, on = true } } } } },
]
expect = [
    { at = "15s", that = "settles" },
    { at = "21s", that = "settles" },
    { at = "41s", that = "settles" },
]
"#;

/// Runs the scenario and returns its first failure. `change` rewrites each message, or returns
/// false to drop it.
fn failure(change: fn(&mut Message) -> bool) -> String {
    failure_in(STORY, change)
}

fn failure_in(story: &str, change: fn(&mut Message) -> bool) -> String {
    let scenario = Scenario::parse(story).unwrap();
    let outcome = scenario.run_watched(0, &mut |mesh| intercept(mesh, move |_, _, it| change(it)));
    outcome.failures.into_iter().next().unwrap_or_default()
}

#[test]
fn scenarios_pass_without_injected_bug() {
    assert_eq!(failure(|_| true), "");
    assert_eq!(failure_in(SETTINGS, |_| true), "");
}

#[test]
fn catches_failed_request_with_provider_available() {
    let said = failure(|it| !matches!(it, Message::Session(.., peer_session::Input::Open { .. })));
    assert!(said.contains("although node 2 could answer"), "{said}");
}

#[test]
fn catches_setting_not_propagated_to_peers() {
    let said = failure(|it| {
        !matches!(
            it,
            Message::Publisher(_, catalog_publisher::Input::Held(Some(_), _))
        )
    });
    assert!(said.contains("as the hold of node 2"), "{said}");
}

#[test]
fn catches_beacon_sent_while_disabled() {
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

#[test]
fn catches_api_key_served_over_limit() {
    let said = failure_in(SETTINGS, |it| {
        if let Message::Gateway(gateway::Command::Verdict { verdict, .. }) = it {
            *verdict = Ok(());
        }
        true
    });
    assert!(said.contains("against the rules of its node"), "{said}");
}

#[test]
fn catches_uncounted_api_key_request() {
    let said = failure_in(SETTINGS, |it| {
        if let Message::Lender(lender::Input::Report(report)) = it
            && matches!(report.work, lender::Work::Request(_))
        {
            report.used.requests = 0;
        }
        true
    });
    assert!(said.contains("as the usage of [Key"), "{said}");
}

#[test]
fn catches_auto_routed_remotely_while_disabled() {
    let said = failure_in(SETTINGS, |it| {
        if let Message::Router(router::Input::Route(query)) = it {
            (query.model, query.auto) = (messages::Label::truncated("scripted"), None);
        }
        true
    });
    assert!(said.contains("although `auto` is off"), "{said}");
}

#[test]
fn catches_lost_network_name_or_login() {
    let said = failure_in(SETTINGS, |it| {
        if let Message::Observer(messages::observer::Input::Fact(_, fact)) = it
            && let messages::observer::Fact::Members(members) = &mut **fact
        {
            members.name = messages::Name::new("cellar");
        }
        true
    });
    assert!(said.contains("as the network's name"), "{said}");
    let said = failure_in(SETTINGS, |it| {
        if let Message::AccessStore(messages::ports::access_store::Command::Publish(table)) = it {
            table.clients.browsers.clear();
        }
        true
    });
    assert!(said.contains("a browser being logged in"), "{said}");
}
