//! The way of requests: the newest first, each with its steps.

use super::{Column, Row, Tone, column, span};
use crate::model::{Model, Request};
use messages::Wall;
use messages::activity::{RequestStep, Step};

pub(super) const COLUMNS: &[Column] = &[
    column("ago", 7),
    column("request", 12),
    column("provider", 10),
    column("took", 7),
    column("state", 20),
    column("model", 0),
];

pub(super) fn rows(model: &Model) -> Vec<Row> {
    let newest_first = model.requests.iter().rev();
    newest_first.map(|request| row(request, model)).collect()
}

fn row(request: &Request, model: &Model) -> Row {
    let provider = match request.provider() {
        Some(Some(peer)) => model.names.node(peer),
        Some(None) => "here".to_owned(),
        None => String::new(),
    };
    let (first, last) = request.ends();
    let mut asked = match (&first.step, request.origin) {
        (_, Some(origin)) => format!("for {}", model.names.node(origin)),
        (Step::Received { model }, None) => model.to_string(),
        (_, None) => String::new(),
    };
    for it in &request.steps {
        if let Step::Client(client) = &it.step {
            asked = format!("{asked}, {client}");
        }
    }
    let mut steps = request.steps.iter();
    let is_moved = steps.any(|it| matches!(it.step, Step::Lost { .. }));
    let (tone, about) = match (&last.step, is_moved) {
        (why @ Step::Failed { .. }, _) => (Tone::Fault, format!("{asked}: {why}")),
        (step, true) if !step.is_last() => (Tone::Slow, asked),
        _ => (Tone::Plain, asked),
    };
    let moved = if is_moved { ", moved" } else { "" };
    let details = request
        .steps
        .iter()
        .flat_map(|step| lines(step, first.at, model));
    Row {
        key: match request.origin {
            Some(origin) => format!("{}/{}", origin, request.id),
            None => request.id.to_string(),
        },
        cells: vec![
            span(model.snapshot.wall.since(first.at)),
            request.id.to_string(),
            provider,
            span(request.took(model.snapshot.wall)),
            format!("{}{moved}", last.step.name()),
            about,
        ],
        tone,
        details: details.collect(),
        ..Row::default()
    }
}

/// A step, and the providers that the router did not choose in it.
fn lines(RequestStep { at, step, .. }: &RequestStep, begun: Wall, model: &Model) -> Vec<String> {
    let node = step
        .node()
        .map(|node| model.names.node(node))
        .unwrap_or_default();
    let after = span(at.since(begun));
    let line = format!("{after:>8}  {:<20} {node:<10} {step}", step.name());
    let others = step.others().iter().map(|other| {
        let (node, why) = (model.names.node(other.provider), other.why);
        format!("{:>8}  {:<20} {node:<10} {why}", "", "  not")
    });
    std::iter::once(line.trim_end().to_owned())
        .chain(others)
        .collect()
}
