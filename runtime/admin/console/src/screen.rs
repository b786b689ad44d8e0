//! What the user has done with the keys: the view, the selected row, the filter, the question that
//! waits for an answer. Pure.

use crate::Options;
use crate::link::Order;
use crate::model::Model;
use crate::views::{Action, Row, Subject, View};
use messages::{NetworkId, NodeId};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::widgets::TableState;

/// Rows that a page key moves by: less than a small terminal shows.
const PAGE: usize = 15;
/// The same of lines.
const PAGE_LINES: u16 = 15;
/// Characters of a filter or command: a node's id fits.
const INPUT_MAX: usize = 64;

/// What the whole screen or its last line is used for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Table,
    /// The selected row alone, from this line on.
    Details(u16),
    Help,
    /// The filter is being written.
    Filter,
    /// A command is being written.
    Command(String),
    /// An action waits for its user's yes.
    Confirm(Action),
}

/// What comes of a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Stay,
    Quit,
    /// The node is asked to do something.
    Order(Box<Order>),
    /// The records of a network are read, also those of a peer.
    Read(Option<NetworkId>, Option<NodeId>),
}

#[derive(Debug, Default)]
pub(crate) struct Screen {
    pub(crate) options: Options,
    /// Whether it shows another node, whose tickets are for its own user alone.
    pub(crate) is_remote: bool,
    pub(crate) view: View,
    pub(crate) filter: String,
    pub(crate) mode: Mode,
    /// What came of the last command or action.
    pub(crate) notice: Option<String>,
    /// How far the table is scrolled.
    pub(crate) table: TableState,
    /// The key of the selected row; nothing where it is the first, or the newest of a log.
    selected: Option<String>,
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a keyboard has more keys than a console"
)]
impl Screen {
    pub(crate) fn new(options: Options) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }

    pub(crate) fn rows(&self, model: &Model) -> Vec<Row> {
        self.view.rows(model, &self.filter)
    }

    /// The place of the selected row; of one that is gone, where a view begins.
    pub(crate) fn index(&self, rows: &[Row]) -> Option<usize> {
        let first = if self.view.follows_end() {
            rows.len().checked_sub(1)
        } else {
            rows.iter().position(Row::is_one)
        };
        self.selected_of(rows).or(first)
    }

    fn selected_of(&self, rows: &[Row]) -> Option<usize> {
        let is_selected = |row: &Row| self.selected.as_ref() == Some(&row.key);
        rows.iter().position(is_selected)
    }

    /// Shows the table again when the row whose details are shown is gone.
    pub(crate) fn leave_lost_details(&mut self, rows: &[Row]) {
        if matches!(self.mode, Mode::Details(_)) && self.selected_of(rows).is_none() {
            self.mode = Mode::Table;
            self.notice = Some("That row no longer exists.".to_owned());
        }
    }

    pub(crate) fn on_key(&mut self, mut key: KeyEvent, model: &Model) -> Outcome {
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            // As in `less`.
            key.code = match key.code {
                KeyCode::Char('c') => return Outcome::Quit,
                KeyCode::Char('d' | 'f') => KeyCode::PageDown,
                KeyCode::Char('u' | 'b') => KeyCode::PageUp,
                _ => return Outcome::Stay,
            };
        }
        match std::mem::take(&mut self.mode) {
            Mode::Table => self.in_table(key.code, model),
            Mode::Details(from) => self.in_details(key.code, from),
            // Any key leaves the help.
            Mode::Help => Outcome::Stay,
            Mode::Filter => {
                match edit(&mut self.filter, key.code) {
                    Edit::More => self.mode = Mode::Filter,
                    Edit::Done => {}
                    Edit::Left => self.filter.clear(),
                }
                Outcome::Stay
            }
            Mode::Command(mut text) => match edit(&mut text, key.code) {
                Edit::More => {
                    self.mode = Mode::Command(text);
                    Outcome::Stay
                }
                Edit::Done => self.command(text.trim()),
                Edit::Left => Outcome::Stay,
            },
            Mode::Confirm(action) => match key.code {
                KeyCode::Char('y' | 'Y') => Outcome::Order(Box::new(action.order)),
                _ => {
                    self.notice = Some("cancelled".to_owned());
                    Outcome::Stay
                }
            },
        }
    }

    /// The node has done what it was asked, or not.
    pub(crate) fn on_done(&mut self, answer: &Result<bool, operations::Error>) {
        self.notice = Some(match answer {
            Ok(false) => "done".to_owned(),
            Ok(true) => "The change is in effect, but not saved yet. Check the disk.".to_owned(),
            Err(error) => error.to_string(),
        });
    }

    fn in_table(&mut self, code: KeyCode, model: &Model) -> Outcome {
        self.notice = None;
        let rows = self.rows(model);
        let at = self.index(&rows).unwrap_or(0);
        match code {
            KeyCode::Char('q') => return Outcome::Quit,
            KeyCode::Char('?') => self.mode = Mode::Help,
            KeyCode::Char('/') => self.mode = Mode::Filter,
            KeyCode::Char(':') => self.mode = Mode::Command(String::new()),
            KeyCode::Esc => self.filter.clear(),
            KeyCode::Enter if !rows.is_empty() => {
                // Rows that come later do not take its place.
                self.selected = rows.get(at).map(|row| row.key.clone());
                self.mode = Mode::Details(0);
            }
            KeyCode::Char('j') | KeyCode::Down => self.select(&rows, at + 1, true),
            KeyCode::Char('k') | KeyCode::Up => self.select(&rows, at.saturating_sub(1), false),
            KeyCode::PageDown => self.select(&rows, at + PAGE, true),
            KeyCode::PageUp => self.select(&rows, at.saturating_sub(PAGE), false),
            KeyCode::Char('g') | KeyCode::Home => self.select(&rows, 0, true),
            KeyCode::Char('G') | KeyCode::End => self.select(&rows, usize::MAX, false),
            KeyCode::Tab | KeyCode::Right | KeyCode::Char('l') => return self.turn_to(1),
            KeyCode::BackTab | KeyCode::Left | KeyCode::Char('h') => {
                return self.turn_to(View::ALL.len() - 1);
            }
            KeyCode::Char(digit @ '1'..='8') => return self.show_number(digit),
            KeyCode::Char(letter) => {
                let subject = rows.get(at).map_or(&Subject::None, |row| &row.subject);
                if let (Subject::Peer(network, peer), 'c') = (subject, letter) {
                    return self.compare(*network, *peer);
                }
                if let Some(action) = subject.action(letter) {
                    self.ask(action);
                }
            }
            _ => {}
        }
        Outcome::Stay
    }

    fn in_details(&mut self, code: KeyCode, from: u16) -> Outcome {
        match code {
            KeyCode::Char('q') => return Outcome::Quit,
            KeyCode::Char('j') | KeyCode::Down => self.mode = Mode::Details(from.saturating_add(1)),
            KeyCode::Char('k') | KeyCode::Up => self.mode = Mode::Details(from.saturating_sub(1)),
            KeyCode::PageDown => self.mode = Mode::Details(from.saturating_add(PAGE_LINES)),
            KeyCode::PageUp => self.mode = Mode::Details(from.saturating_sub(PAGE_LINES)),
            KeyCode::Char('g') | KeyCode::Home => self.mode = Mode::Details(0),
            KeyCode::Char('G') | KeyCode::End => self.mode = Mode::Details(u16::MAX),
            KeyCode::Char('?') => self.mode = Mode::Help,
            KeyCode::Char(digit @ '1'..='8') => return self.show_number(digit),
            KeyCode::Esc | KeyCode::Enter | KeyCode::Left | KeyCode::Backspace => {}
            _ => self.mode = Mode::Details(from),
        }
        Outcome::Stay
    }

    /// Shows which records a peer has in another version, or one of the two nodes not at all.
    fn compare(&mut self, network: NetworkId, peer: NodeId) -> Outcome {
        if self.is_remote {
            self.notice =
                Some("Records can be compared only in this computer's own console.".to_owned());
            return Outcome::Stay;
        }
        let _ = self.show(View::Records);
        Outcome::Read(Some(network), Some(peer))
    }

    /// Asks the user whether it is meant.
    fn ask(&mut self, action: Action) {
        if self.options.read_only {
            self.notice = Some(
                "This console is read-only. To make changes, start it without `--read-only`."
                    .to_owned(),
            );
        } else {
            self.mode = Mode::Confirm(action);
        }
    }

    fn command(&mut self, text: &str) -> Outcome {
        let only_own = "mesh-node can be stopped only on the computer where it runs.";
        match text {
            "q" | "quit" | "exit" => return Outcome::Quit,
            "h" | "help" => self.mode = Mode::Help,
            "stop" if self.is_remote => self.notice = Some(only_own.to_owned()),
            "stop" => self.ask(Action {
                question: "stop mesh-node".to_owned(),
                order: Order::Stop,
            }),
            _ => {
                let is_meant = |view: &View| !text.is_empty() && view.name().starts_with(text);
                if let Some(view) = View::ALL.into_iter().find(is_meant) {
                    return self.show(view);
                }
                self.notice = Some(format!(
                    "There is no view or command named {text:?}. Press ? for help."
                ));
            }
        }
        Outcome::Stay
    }

    fn turn_to(&mut self, steps: usize) -> Outcome {
        let place = View::ALL.iter().position(|view| *view == self.view);
        self.show(View::ALL[(place.unwrap_or(0) + steps) % View::ALL.len()])
    }

    /// Shows the view of a key from 1 to 8.
    fn show_number(&mut self, digit: char) -> Outcome {
        let place = digit.to_digit(10).map_or(0, |digit| digit as usize - 1);
        self.show(View::ALL[place])
    }

    /// Shows a view. The node is asked for tickets only where somebody looks at them.
    fn show(&mut self, view: View) -> Outcome {
        if self.view != view {
            self.view = view;
            self.filter.clear();
            self.selected = None;
            self.table = TableState::new();
        }
        match view {
            View::Tickets if !self.is_remote => Outcome::Order(Box::new(Order::Tickets)),
            View::Access if !self.is_remote => Outcome::Order(Box::new(Order::Access)),
            View::Records => Outcome::Read(None, None),
            View::Tickets
            | View::Access
            | View::Actors
            | View::Peers
            | View::Models
            | View::Requests
            | View::Log => Outcome::Stay,
        }
    }

    /// Selects the row at a place, or the next one behind or before a heading.
    fn select(&mut self, rows: &[Row], at: usize, is_down: bool) {
        let last = rows.len().saturating_sub(1);
        let at = at.min(last);
        let behind = (at..rows.len()).find(|at| rows[*at].is_one());
        let before = (0..=at)
            .rev()
            .find(|at| rows.get(*at).is_some_and(Row::is_one));
        let found = if is_down {
            behind.or(before)
        } else {
            before.or(behind)
        };
        let is_end = self.view.follows_end() && found == Some(last);
        let row = found.filter(|_| !is_end).and_then(|at| rows.get(at));
        self.selected = row.map(|row| row.key.clone());
    }
}

/// What comes of a key while a line is written.
enum Edit {
    More,
    Done,
    Left,
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a keyboard has more keys than a console"
)]
fn edit(text: &mut String, code: KeyCode) -> Edit {
    match code {
        KeyCode::Enter => return Edit::Done,
        KeyCode::Esc => return Edit::Left,
        KeyCode::Backspace if text.pop().is_none() => return Edit::Left,
        KeyCode::Char(letter) if text.chars().count() < INPUT_MAX => text.push(letter),
        _ => {}
    }
    Edit::More
}
