//! Checks that the swarm covers every kind of actor and setting.

use super::{Plan, meta, settings};
use crate::scenario::plan::Plan as Scenario;
use crate::scenario::run::Run;
use crate::{Mesh, millis, secs};
use kernel::{Entropy, Mail};
use messages::gossip_store::{self, AdminRequest, Setting};
use messages::{Address, Message, access, lender, library, roster};
use serde::de::{DeserializeOwned, IntoDeserializer, value};
use std::collections::BTreeSet;
use std::fmt::Debug;

/// Extracts an enum's variant names from serde's unknown-variant error.
fn variants<T: DeserializeOwned + Debug>() -> BTreeSet<String> {
    let error: value::Error = T::deserialize("?".into_deserializer()).unwrap_err();
    let text = error.to_string();
    let names = text.split('`').skip(3).step_by(2);
    let names = BTreeSet::from_iter(names.map(|it| it.replace('_', "").to_lowercase()));
    assert!(names.len() > 2, "{text}");
    names
}

fn variant(value: &impl Debug) -> String {
    let text = format!("{value:?}").to_lowercase();
    text.split(['(', ' ']).next().unwrap().to_owned()
}

fn calm_plans() -> impl Iterator<Item = Plan> {
    (0..120).map(Plan::draw).filter(Plan::is_calm)
}

fn with_run(plan: &Plan, act: impl FnOnce(&mut Run<'_>)) {
    let scenario = Scenario::new(plan.file());
    let builder = scenario.builder(Mesh::seed(plan.seed));
    let mut run = Run::new(&scenario, plan.seed, builder);
    run.mesh.run_for(secs(2));
    act(&mut run);
}

#[test]
fn seeds_can_crash_every_kind_of_actor() {
    let mut missing = variants::<Address>();
    // Proxies and streams exist only during a request. The other two are not simulated.
    for kind in ["proxy", "stream", "control", "monitor"] {
        assert!(missing.remove(kind), "{kind}");
    }
    // Each application actor is named after its crate.
    let paths = include_str!("../../../Cargo.toml").split("path = \"runtime/apps/");
    missing.extend((paths.skip(1)).filter_map(|it| Some(it.split_once('"')?.0.to_owned())));
    // This crate has no actor.
    assert!(missing.remove("chat_store"));
    // Calm seeds have no chat turns or updates, because the reference model does not track them.
    let plans = || (0..120).map(Plan::draw);
    let with_turns = plans().find(|it| !it.file().mesh.turns.is_empty());
    let with_updaters = plans().find(|it| !it.file().mesh.updaters.is_empty());
    for plan in calm_plans().chain(with_turns).chain(with_updaters) {
        with_run(&plan, |run| {
            for node in 0..plan.nodes {
                let all = run.mesh.addresses(node).into_iter();
                for who in all.filter(|it| run.actor_at(node, *it).is_some()) {
                    missing.remove(&variant(&who));
                    if let Address::App(name) = who {
                        missing.remove(name.to_string().trim_start_matches("chats."));
                    }
                }
            }
        });
    }
    assert_eq!(missing, BTreeSet::new());
}

/// Returns each setting that a message changes, with its actor.
fn settings_in(message: &Message) -> Vec<(&'static str, String)> {
    if let Message::Lender(lender::Input::Admin { changes, .. }) = message {
        return changes.iter().map(|it| ("lender", variant(it))).collect();
    }
    setting_in(message).into_iter().collect()
}

fn setting_in(message: &Message) -> Option<(&'static str, String)> {
    Some(
        if let Message::GossipStore(_, gossip_store::Input::Admin { request, .. }) = message
            && let AdminRequest::Set(all) = &**request
        {
            ("gossip store", variant(&all[0]))
        } else if let Message::Access(access::Input::Request(_, request)) = message {
            ("access", variant(request))
        } else if let Message::Library(library::Input::Request { request, .. }) = message {
            ("library", variant(request))
        } else if let Message::Roster(_, roster::Input::Admin { request, .. }) = message
            && let roster::AdminRequest::Choose(choice) = request
        {
            ("roster", variant(choice))
        } else {
            return None;
        },
    )
}

#[test]
fn calm_seeds_cover_every_setting() {
    let all = [
        ("lender", variants::<lending::Change>()),
        ("gossip store", variants::<Setting>()),
        ("access", variants::<access::Request>()),
        ("library", variants::<library::Request>()),
        ("roster", variants::<roster::Choice>()),
    ];
    let named = |(actor, all): (_, BTreeSet<_>)| all.into_iter().map(move |it| (actor, it));
    let mut missing = BTreeSet::from_iter(all.into_iter().flat_map(named));
    // Skip read-only requests and commands already covered by the workloads.
    assert!(missing.remove(&("access", "read".to_owned())));
    // No user chooses these: a restore writes the first, and the gossip store the second.
    for row in ["suspended", "trustedtenures"] {
        assert!(missing.remove(&("gossip store", row.to_owned())), "{row}");
    }
    for command in ["find", "list", "measure", "load", "unload", "offer"] {
        assert!(
            missing.remove(&("library", command.to_owned())),
            "{command}"
        );
    }
    let has_all = |it: &Plan| it.engines.contains(&0) && it.file().mesh.apps.contains(&0);
    with_run(&calm_plans().find(has_all).unwrap(), |run| {
        let draw = &mut Entropy::from_number(0);
        for kind in (0..settings::KINDS).flat_map(|kind| [kind; 40]) {
            run.strike(&settings::draw(&run.mesh, draw, 0, kind));
            let mailboxes = run.mesh.boot(0).unwrap().mailboxes.each();
            for mail in mailboxes.flat_map(|(_, it)| &it.mail) {
                if let Mail::Message(message) = mail {
                    let changed = settings_in(message);
                    missing.retain(|it| !changed.contains(it));
                }
            }
            run.mesh.run_for(millis(50));
        }
    });
    assert_eq!(missing, BTreeSet::new());
}

#[test]
fn calm_seeds_replay_and_check_most_requests() {
    let (mut asked, mut covered) = (0, 0);
    for plan in calm_plans().take(8) {
        let outcome = plan.run();
        assert_eq!(outcome.failures, Vec::<String>::new(), "seed {}", plan.seed);
        assert_eq!(meta::rerun(plan.seed), Ok(()));
        asked += outcome.tally.asked - outcome.tally.gone;
        covered += outcome.covered;
    }
    assert!(covered * 4 > asked * 3, "{covered} of {asked}");
}

#[test]
fn rough_seeds_with_application_workloads_replay() {
    let plans = || (0..120).map(Plan::draw).filter(|it| it.nodes <= 5);
    let with_turns = plans().filter(|it| !it.file().mesh.turns.is_empty());
    let with_updaters = plans().filter(|it| !it.file().mesh.updaters.is_empty());
    let chosen: Vec<_> = with_turns.take(2).chain(with_updaters.take(2)).collect();
    assert_eq!(chosen.len(), 4, "too few seeds have these workloads");
    for plan in chosen {
        assert_eq!(meta::rerun(plan.seed), Ok(()), "seed {}", plan.seed);
    }
}
