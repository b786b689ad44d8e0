//! The console in a terminal: what a node's actors do, whom it reaches, and where requests go.
//!
//! ```text
//! node ═ control socket ═▶ link ─▶ model ─▶ views ─▶ draw ─▶ terminal
//!                           ▲                                   │ keys
//!                           └──────── Order ◀── screen ◀────────┘
//! ```
//!
//! It asks the node twice a second and never waits for it: a node that hangs leaves the keys alive.

mod draw;
mod link;
mod model;
mod screen;
mod views;

#[cfg(test)]
mod tests;

use driver_page::{activity_json, status_json};
use link::{Answer, Link, Order};
use messages::activity::{Activity, Cursor};
use messages::{NetworkId, NodeId};
use model::{Model, Records};
use operations::{Node, NodeStatus, ReadRecords, Restart};
use ratatui::crossterm::cursor::Show;
use ratatui::crossterm::event::{self, Event, KeyEventKind};
use ratatui::crossterm::execute;
use screen::{Outcome, Screen};
use serde_json::{Value, json};
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use views::View;
use views::records::KINDS;

/// How a console is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether it only looks.
    pub read_only: bool,
    /// Whether it may use colours. What they say is in words too.
    pub colours: bool,
}

/// Which node a console looks into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The home of a node that runs here.
    pub home: PathBuf,
    /// Another node, which has granted it to that one.
    pub node: Option<NodeId>,
}

/// Why there is no console.
#[derive(Debug, thiserror::Error)]
pub enum ConsoleError {
    /// The node does not answer, or refuses.
    #[error(transparent)]
    Node(#[from] operations::Error),
    /// There is no terminal, or it was closed.
    #[error("Could not use the terminal: {0}")]
    Terminal(#[from] io::Error),
}

impl ConsoleError {
    /// The kind of error, for scripts.
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            Self::Node(why) => why.code(),
            Self::Terminal(_) => "system_error",
        }
    }
}

/// How long the console waits for a key before it looks for an answer of the node.
const KEY_WAIT: Duration = Duration::from_millis(50);

/// Runs the console until its user leaves it.
///
/// # Errors
/// [`ConsoleError`]: no node runs at first, or the terminal is lost.
pub fn run(place: &Place, options: Options) -> Result<(), ConsoleError> {
    // One sentence on the command line serves more than an empty screen.
    let first = view(place, Cursor::default())?;
    let mut terminal = ratatui::try_init()?;
    let ended = watch(&mut terminal, place, options, first);
    ratatui::try_restore()?;
    ended
}

/// Gives the terminal back, where the process is told to end at once.
pub fn restore() {
    ratatui::restore();
    // The first frame hides it.
    let _ = execute!(io::stdout(), Show);
}

fn watch(
    terminal: &mut ratatui::DefaultTerminal,
    place: &Place,
    options: Options,
    first: (NodeStatus, Activity),
) -> Result<(), ConsoleError> {
    let mut model = Model::default();
    let mut link = Link::new(place);
    let mut screen = Screen::new(options);
    screen.is_remote = place.node.is_some();
    model.take(link.elapsed(), Ok(first));
    let mut has_changed = true;
    loop {
        if std::mem::take(&mut has_changed) {
            terminal.draw(|frame| draw::draw(frame, &model, &mut screen))?;
        }
        if event::poll(KEY_WAIT)? {
            has_changed = true;
            if let Event::Key(key) = event::read()?
                && key.kind != KeyEventKind::Release
            {
                match screen.on_key(key, &model) {
                    Outcome::Stay => {}
                    Outcome::Quit => return Ok(()),
                    Outcome::Order(order) => link.order(*order),
                    Outcome::Read(network, peer) => {
                        model.records = Records::new((network, peer));
                        read_records(&link, network, peer);
                    }
                }
            }
        }
        for answer in link.answers(model.cursor()) {
            has_changed = true;
            match answer {
                Answer::View(answer) => {
                    // Others make tickets and grants too.
                    let is_own = answer.is_ok() && !screen.is_remote;
                    if is_own && screen.view == View::Tickets {
                        link.order(Order::Tickets);
                    } else if is_own && screen.view == View::Access {
                        link.order(Order::Access);
                    }
                    model.take(link.elapsed(), *answer);
                }
                Answer::Access(rows) => model.access = rows,
                Answer::Tickets(tickets) => model.tickets = Some(tickets),
                Answer::Records(node, ReadRecords { network, kind }, shared) => {
                    // Others may have been asked for since.
                    let (wanted, peer) = model.records.of;
                    if network == wanted && (node.is_none() || node == peer) {
                        model.records.add(node, kind, &shared.records);
                    }
                }
                Answer::Done(done) => screen.on_done(&done),
            }
        }
        let waits = link.waits();
        has_changed |= waits.as_secs() != model.waits.as_secs();
        model.waits = waits;
    }
}

/// Asks for the records of a network, kind by kind; of a peer too, which has to allow it.
fn read_records(link: &Link, network: Option<NetworkId>, peer: Option<NodeId>) {
    for node in std::iter::once(None).chain(peer.map(Some)) {
        for (kind, _) in KINDS {
            link.order(Order::Records(node, ReadRecords { network, kind }));
        }
    }
}

fn view(place: &Place, after: Cursor) -> Result<(NodeStatus, Activity), ConsoleError> {
    let node = Node::new(&place.home);
    Ok(node.run_at(place.node, operations::View { after })?.value)
}

/// The supervision tree as lines of text: each actor, its state and its restarts.
pub fn tree(place: &Place) -> Result<Vec<String>, ConsoleError> {
    let mut model = Model::default();
    model.take(Duration::ZERO, Ok(view(place, Cursor::default())?));
    let head = View::Actors.columns().iter().map(|it| it.name.to_owned());
    let rows = View::Actors.rows(&model, "").into_iter().map(|it| it.cells);
    let line = |cells: Vec<String>| match &cells[..] {
        [actor, state, restarts, ..] => format!("{actor:<36} {state:<10} {restarts}")
            .trim_end()
            .to_owned(),
        branch => branch.concat(),
    };
    Ok([head.collect()].into_iter().chain(rows).map(line).collect())
}

/// Restarts the actor with this address, as the key `r` does.
///
/// # Errors
/// [`ConsoleError`]: there is no such actor, or the node refuses.
pub fn restart(place: &Place, address: &str) -> Result<(), ConsoleError> {
    let mut model = Model::default();
    model.take(Duration::ZERO, Ok(view(place, Cursor::default())?));
    let all = || model.snapshot.children.iter().map(|(actor, _)| *actor);
    let Some(actor) = all().find(|it| it.to_string().eq_ignore_ascii_case(address)) else {
        let known = Vec::from_iter(all().map(|it| it.to_string())).join(", ");
        let why = format!("There is no actor {address}. Choose from {known}.");
        return Err(operations::Error::Refused(why).into());
    };
    Node::new(&place.home).run_at(place.node, Restart { actor })?;
    Ok(())
}

/// What the console shows, for scripts: the status of the node, and besides its keys
///
/// ```text
/// activity     as the body of `GET /api/activity`
/// log[]        lines of the node's log
/// log_missed   lines after the cursor that the node does not keep any more
/// ```
///
/// with the cursor for the next call.
pub fn look(place: &Place, after: Cursor) -> Result<(Value, Cursor), ConsoleError> {
    let (NodeStatus { about, snapshot }, activity) = view(place, after)?;
    let why_not = about.why_not.as_deref();
    let mut value = status_json(about.node, about.boot, &about.version, why_not, &snapshot);
    value["activity"] = activity_json(&activity.actors, &activity.steps);
    value["log_missed"] = json!(activity.log.missed);
    value["log"] = json!(activity.log.events);
    let next = Cursor {
        steps: activity.steps.next,
        lines: activity.log.next,
    };
    Ok((value, next))
}
