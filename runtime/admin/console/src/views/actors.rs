//! The supervision tree, and what waits at each actor.

use super::{Column, Row, Subject, Tone, column, span};
use crate::model::{Actor, Model};
use messages::observer::ChildState;
use messages::{Address, Micros};
use std::collections::BTreeMap;

pub(super) const COLUMNS: &[Column] = &[
    column("actor", 0),
    column("state", 10),
    column("restarts", 8),
    column("waiting", 7),
    column("oldest", 7),
    column("per s", 7),
    column("slowest", 7),
];

pub(super) fn rows(model: &Model) -> Vec<Row> {
    // A branch's name begins with that of the branch that it hangs on.
    let mut branches: BTreeMap<String, BTreeMap<Address, &ChildState>> = BTreeMap::new();
    for (address, state) in &model.snapshot.children {
        let branch = address.profile().supervisor.to_string();
        branches.entry(branch).or_default().insert(*address, state);
    }
    let rows = branches.into_iter().flat_map(|(branch, children)| {
        // The root is above all of them.
        let name = branch.strip_prefix("node/").unwrap_or(&branch);
        let heading = Row::heading(&branch, vec![name.to_owned()]);
        let children = children.into_iter();
        let children = children.map(|(address, state)| row(address, state, model));
        std::iter::once(heading).chain(children).collect::<Vec<_>>()
    });
    rows.collect()
}

fn row(address: Address, state: &ChildState, model: &Model) -> Row {
    let text = address.to_string();
    // A child's key means little without its parents.
    let parts = match address.as_child() {
        Some(_) => text.split_once('/'),
        None => text.rsplit_once('/'),
    };
    let name = match parts {
        Some((_, which)) => format!("  {} {which}", address.profile().kind),
        None => format!("  {}", address.profile().kind),
    };
    let actor = model.actors.get(&address);
    let work = |show: &dyn Fn(&Actor) -> String| actor.map(show).unwrap_or_default();
    let (state, restarts, why, tone) = match state {
        ChildState::Running { starts: 0 | 1 } => ("running", String::new(), None, Tone::Plain),
        ChildState::Running { starts } => ("running", (starts - 1).to_string(), None, Tone::Slow),
        ChildState::Restarting { why, .. } => ("restarting", String::new(), Some(why), Tone::Slow),
        ChildState::Failed { why } => ("failed", String::new(), Some(why), Tone::Fault),
        ChildState::Gone => ("gone", String::new(), None, Tone::Quiet),
    };
    let oldest = |actor: &Actor| {
        let micros = u64::try_from(actor.oldest?.as_micros());
        Some(span(Micros(micros.unwrap_or(u64::MAX))))
    };
    let slowest = |actor: &Actor| match actor.work.slowest {
        Micros::ZERO => String::new(),
        slowest => span(slowest),
    };
    let cells = vec![
        name,
        state.to_owned(),
        restarts.clone(),
        work(&|actor| actor.work.waiting.to_string()),
        work(&|actor| oldest(actor).unwrap_or_default()),
        work(&|actor| format!("{:.1}", actor.rate)),
        work(&slowest),
    ];
    let mut details = vec![
        format!("address   {text}"),
        format!("type      {}", address.profile().kind),
        format!("state     {state}"),
    ];
    details.extend(why.map(|why| format!("why       {}", &**why)));
    if !restarts.is_empty() {
        details.push(format!("restarts  {restarts} since mesh-node started"));
    }
    if let Some(actor) = actor {
        details.push(format!("handled   {} messages", actor.work.handled));
        details.push(format!("waiting   {}", actor.work.waiting));
        if let Some(inside) = &actor.work.inside {
            details.push(String::new());
            details.push(format!("{:16}{}", "phase", &*inside.phase));
            let facts = inside.facts.iter();
            details.extend(facts.map(|(name, value)| format!("{:16}{}", &**name, &**value)));
            details.push(String::new());
        }
        if let Some((at, why)) = &actor.work.failure {
            let ago = span(model.snapshot.wall.since(*at));
            details.push(format!("last end  {ago} ago: {}", &**why));
        }
    }
    Row {
        key: text,
        cells,
        tone,
        subject: actor.map_or(Subject::None, |_| Subject::Actor(address)),
        details,
    }
}
