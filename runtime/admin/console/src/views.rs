//! What each view of the console shows: plain tables, made from the model. Nothing here knows a
//! terminal.

mod access;
mod actors;
mod models;
mod peers;
pub(crate) mod records;
mod requests;
mod tickets;

use crate::link::Order;
use crate::model::Model;
use messages::gossip_store::Setting;
use messages::{Accepting, Address, Micros, NetworkId, NodeId, TicketKey};
use operations::{Disconnect, Restart, RevokeAccess, RevokeTicket, SetLoaded, Store};

/// The views, in the order of their keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum View {
    /// The supervision tree.
    Actors,
    /// Networks, the computers that this node reaches there, and their models.
    #[default]
    Peers,
    /// Models, who serves them, and the devices of this node.
    Models,
    /// The way of requests.
    Requests,
    Log,
    /// The tickets of this node's own network.
    Tickets,
    Records,
    /// Who has access to this computer.
    Access,
}

const LOG_COLUMNS: &[Column] = &[column("line", 0)];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Column {
    pub(crate) name: &'static str,
    /// Characters; 0: what the others leave.
    pub(crate) width: u16,
}

/// What a row means for its reader. It is in the row's words too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tone {
    #[default]
    Plain,
    /// A heading.
    Quiet,
    /// Worth a look.
    Slow,
    Fault,
}

/// What can be done about a row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Subject {
    #[default]
    None,
    Actor(Address),
    Peer(NetworkId, NodeId),
    Network(NetworkId, Accepting),
    Ticket(TicketKey),
    /// Its id, and who has it.
    Access(String, String),
    /// A model of this node, and whether it is in memory or on its way there.
    Model(String, bool),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    /// Tells it from the others, also after they have changed.
    pub(crate) key: String,
    pub(crate) cells: Vec<String>,
    pub(crate) tone: Tone,
    pub(crate) subject: Subject,
    /// What there is to say of it on a page of its own.
    pub(crate) details: Vec<String>,
}

impl Row {
    /// One that names those below it.
    fn heading(key: &str, cells: Vec<String>) -> Self {
        Self {
            key: key.to_owned(),
            cells,
            tone: Tone::Quiet,
            ..Self::default()
        }
    }

    /// Whether it is a thing of its own, and no heading.
    pub(crate) const fn is_one(&self) -> bool {
        !self.details.is_empty()
    }
}

type MakeRows = fn(&Model) -> Vec<Row>;

/// What an action asks of the node, and the question that its user answers first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Action {
    pub(crate) question: String,
    pub(crate) order: Order,
}

impl View {
    pub(crate) const ALL: [Self; 8] = [
        Self::Actors,
        Self::Peers,
        Self::Models,
        Self::Requests,
        Self::Log,
        Self::Tickets,
        Self::Records,
        Self::Access,
    ];

    /// Its name, its columns, and what makes its rows.
    const fn parts(self) -> (&'static str, &'static [Column], MakeRows) {
        match self {
            Self::Actors => ("actors", actors::COLUMNS, actors::rows),
            Self::Peers => ("peers", peers::COLUMNS, peers::rows),
            Self::Models => ("models", models::COLUMNS, models::rows),
            Self::Requests => ("requests", requests::COLUMNS, requests::rows),
            Self::Log => ("log", LOG_COLUMNS, log),
            Self::Tickets => ("tickets", tickets::COLUMNS, tickets::rows),
            Self::Access => ("access", access::COLUMNS, access::rows),
            Self::Records => ("records", records::COLUMNS, records::rows),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        self.parts().0
    }

    pub(crate) const fn columns(self) -> &'static [Column] {
        self.parts().1
    }

    /// Whether the newest row is the last, and in view until its reader goes elsewhere.
    pub(crate) const fn follows_end(self) -> bool {
        matches!(self, Self::Log)
    }

    /// The rows of which a cell has this text, whatever its case.
    pub(crate) fn rows(self, model: &Model, filter: &str) -> Vec<Row> {
        let mut rows = self.parts().2(model);
        let filter = filter.to_lowercase();
        if !filter.is_empty() {
            let has = |cell: &String| cell.to_lowercase().contains(&filter);
            rows.retain(|row| row.cells.iter().any(has));
        }
        rows
    }
}

impl Subject {
    /// What a key asks for: `r` restarts an actor, `d` disconnects a peer, `a` changes whether
    /// members may use this node, `x` revokes a ticket, `u` unloads a model or loads it again.
    pub(crate) fn action(&self, key: char) -> Option<Action> {
        let (question, order) = match (self.clone(), key) {
            (Self::Actor(actor), 'r') => {
                let question = match actor.profile().restart_costs {
                    "" => format!("restart {actor}"),
                    costs => format!("restart {actor} ({costs})"),
                };
                (question, Order::Restart(Restart { actor }))
            }
            (Self::Peer(network, peer), 'd') => (
                format!("end the session with {}", peer.short()),
                Order::Disconnect(Disconnect { network, peer }),
            ),
            (Self::Network(network, accepting), 'a') => {
                let next = match accepting {
                    Accepting::Available => Accepting::Limited,
                    Accepting::Limited => Accepting::Busy,
                    Accepting::Busy => Accepting::Available,
                };
                let order = Order::Store(Store {
                    network: Some(network),
                    settings: vec![Setting::Accepting(next)],
                });
                let question = format!(
                    "set accepting to {} in network {}",
                    next.name(),
                    network.short()
                );
                (question, order)
            }
            (Self::Access(id, who), 'x') => (
                format!("revoke this access: {who}"),
                Order::RevokeAccess(RevokeAccess { id }),
            ),
            (Self::Ticket(ticket), 'x') => {
                let name = ticket.to_string();
                let short = name.get(..10).unwrap_or(&name);
                let question =
                    format!("revoke invitation {short} and remove all who joined with it");
                let network = None;
                (
                    question,
                    Order::RevokeTicket(RevokeTicket { network, ticket }),
                )
            }
            (Self::Model(model, is_loaded), 'u') => {
                let question = if is_loaded {
                    format!("unload {model}")
                } else {
                    format!("load {model}")
                };
                let question = question + " (the device's other models will reload)";
                let loaded = !is_loaded;
                (question, Order::SetLoaded(SetLoaded { model, loaded }))
            }
            (
                Self::None
                | Self::Actor(_)
                | Self::Peer(..)
                | Self::Network(..)
                | Self::Ticket(_)
                | Self::Access(..)
                | Self::Model(..),
                _,
            ) => return None,
        };
        Some(Action { question, order })
    }
}

fn log(model: &Model) -> Vec<Row> {
    let row = |(at, line): (usize, &messages::activity::LogLine)| Row {
        key: (model.log_begins + at as u64).to_string(),
        cells: vec![brief(line)],
        tone: match &**line {
            line if line.contains("ERROR") => Tone::Fault,
            line if line.contains("WARN") => Tone::Slow,
            _ => Tone::Plain,
        },
        subject: Subject::None,
        details: vec![line.to_string()],
    };
    model.log.iter().enumerate().map(row).collect()
}

/// A line of the log without its date, and without the module that wrote it: those stand in its
/// details.
fn brief(line: &str) -> String {
    let mut parts = line.splitn(4, ' ').filter(|part| !part.is_empty());
    let (Some(at), Some(level), Some(rest)) = (parts.next(), parts.next(), parts.next()) else {
        return line.to_owned();
    };
    let text = line[line.find(rest).unwrap_or_default()..].split_once(": ");
    match (at.get(11..19), text) {
        (Some(time), Some((_, text))) if at.ends_with('Z') => format!("{time} {level} {text}"),
        _ => line.to_owned(),
    }
}

pub(crate) const fn column(name: &'static str, width: u16) -> Column {
    Column { name, width }
}

/// The cells of a row that says something in its first columns and in the last alone.
fn sparse<const N: usize>(columns: &[Column], first: [&str; N], last: &str) -> Vec<String> {
    let mut cells = first.map(str::to_owned).to_vec();
    cells.resize(columns.len() - 1, String::new());
    cells.push(last.to_owned());
    cells
}

/// Bytes as people say them.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        0..1_000 => format!("{bytes} B"),
        1_000..1_000_000 => format!("{} kB", bytes / 1_000),
        1_000_000..1_000_000_000 => format!("{} MB", bytes / 1_000_000),
        _ => format!("{}.{} GB", bytes / 1_000_000_000, bytes / 100_000_000 % 10),
    }
}

/// A span as people say it: two digits at least, and one unit.
pub(crate) fn span(span: Micros) -> String {
    let secs = span.0 / 1_000_000;
    match secs {
        0 if span.0 < 1_000 => format!("{} µs", span.0),
        0 => format!("{} ms", span.0 / 1_000),
        1..10 => format!("{secs}.{} s", span.0 / 100_000 % 10),
        10..120 => format!("{secs} s"),
        120..7_200 => format!("{} min", secs / 60),
        7_200..172_800 => format!("{} h", secs / 3_600),
        _ => format!("{} d", secs / 86_400),
    }
}
