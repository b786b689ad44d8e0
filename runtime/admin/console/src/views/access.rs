//! Who has access to this computer.

use super::{Column, Row, Subject, Tone, column, span};
use crate::model::Model;

pub(super) const COLUMNS: &[Column] = &[column("who", 0), column("rights", 20), column("ends", 32)];

pub(super) fn rows(model: &Model) -> Vec<Row> {
    let row = |it: &messages::access::Row| {
        let ends = match it.until {
            _ if it.suspended => "suspended".to_owned(),
            Some(end) => format!("in {}", span(end.since(model.snapshot.wall))),
            None if it.basis.is_empty() => "when revoked".to_owned(),
            None => format!("with {}", it.basis),
        };
        Row {
            key: it.id.clone(),
            tone: if it.suspended {
                Tone::Quiet
            } else {
                Tone::Plain
            },
            subject: Subject::Access(it.id.clone(), it.who.clone()),
            details: vec![format!("id       {}", it.id), format!("ends     {ends}")],
            cells: vec![it.who.clone(), it.rights.clone(), ends],
        }
    };
    model.access.iter().map(row).collect()
}
