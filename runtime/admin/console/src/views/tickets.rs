//! The tickets of this node's own network.

use super::{Column, Row, Subject, Tone, column, span};
use crate::model::Model;
use messages::Wall;
use messages::ports::control::TicketRow;

pub(super) const COLUMNS: &[Column] = &[
    column("ticket", 0),
    column("state", 10),
    column("made", 12),
    column("ends", 12),
    column("for", 10),
];

pub(super) fn rows(model: &Model) -> Vec<Row> {
    let now = model.snapshot.wall;
    // The newest first: it is the one that somebody looks for.
    let mut tickets: Vec<&TicketRow> = model.tickets.iter().flatten().collect();
    tickets.sort_by_key(|ticket| std::cmp::Reverse((ticket.issued, ticket.ticket)));
    tickets.into_iter().map(|ticket| row(ticket, now)).collect()
}

fn row(ticket: &TicketRow, now: Wall) -> Row {
    let is_over = ticket.expires.is_some_and(|end| end <= now);
    let state = match (ticket.revoked, is_over) {
        (true, _) => "revoked",
        (false, true) => "expired",
        (false, false) if ticket.closed => "closed",
        (false, false) => "valid",
    };
    let made = format!("{} ago", span(now.since(ticket.issued)));
    let ends = match ticket.expires {
        None => "never".to_owned(),
        Some(end) if is_over => format!("{} ago", span(now.since(end))),
        Some(end) => format!("in {}", span(end.since(now))),
    };
    let makes = match ticket.controls {
        true => "controller",
        false => "member",
    };
    let name = match &*ticket.name {
        "" => ticket.ticket.to_string(),
        name => name.to_owned(),
    };
    Row {
        key: ticket.ticket.to_string(),
        tone: match state {
            "valid" => Tone::Plain,
            _ => Tone::Quiet,
        },
        subject: match ticket.revoked {
            true => Subject::None,
            false => Subject::Ticket(ticket.ticket),
        },
        details: vec![
            format!("ticket   {}", ticket.ticket),
            format!("name     {}", &*ticket.name),
            format!("state    {state}"),
            format!("made     {made}"),
            format!("ends     {ends}"),
            format!("makes    a {makes}"),
        ],
        cells: vec![name, state.to_owned(), made, ends, makes.to_owned()],
    }
}
