//! Who has used how much today. It holds numbers and names, and no text of a request.

use crate::Rules;
use messages::{ModelId, Name, NodeId, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Who pays for a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Account {
    /// A client of this node without a named key.
    Owner,
    /// A guest of the chat page.
    Guests,
    /// A client with a named key.
    Key(Name),
    /// A member, by the name in its ticket, in lower case. All without a name are one person.
    Person(Name),
}

impl Account {
    /// What it is called.
    #[must_use]
    pub fn name(&self) -> Name {
        match self {
            Self::Owner => Name::new("you"),
            Self::Guests => Name::new("chat guests"),
            Self::Person(name) if name.is_empty() => Name::new("unnamed"),
            Self::Key(name) | Self::Person(name) => name.clone(),
        }
    }
}

/// A day in UTC, counted from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub u64);

impl Day {
    /// The seconds of each.
    pub const SECS: u64 = 86_400;

    /// The day of a moment.
    #[must_use]
    pub fn of(now: Wall) -> Self {
        Self(now.as_secs() / Self::SECS)
    }

    pub(crate) fn secs_left(self, now: Wall) -> u32 {
        let left = ((self.0 + 1) * Self::SECS).saturating_sub(now.as_secs());
        u32::try_from(left).unwrap_or(u32::MAX)
    }
}

/// An amount of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Used {
    /// Requests that a provider took.
    pub requests: u64,
    /// Tokens that it read.
    pub prompt_tokens: u64,
    /// Tokens that it wrote.
    pub answer_tokens: u64,
}

impl Used {
    pub(crate) const REQUEST: Self = Self {
        requests: 1,
        prompt_tokens: 0,
        answer_tokens: 0,
    };

    /// All tokens.
    #[must_use]
    pub const fn tokens(self) -> u64 {
        self.prompt_tokens.saturating_add(self.answer_tokens)
    }

    /// Adds another amount.
    pub const fn add(&mut self, more: Self) {
        self.requests = self.requests.saturating_add(more.requests);
        self.prompt_tokens = self.prompt_tokens.saturating_add(more.prompt_tokens);
        self.answer_tokens = self.answer_tokens.saturating_add(more.answer_tokens);
    }
}

/// What one account used of one model with one other computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Who.
    pub account: Account,
    /// The model and the computer; nothing where the day had too many rows.
    pub of: Option<(ModelId, NodeId)>,
    /// How much.
    pub used: Used,
    /// The same by the hours of the day, in UTC.
    #[serde(default)]
    pub hours: Hours,
}

/// Amounts by the hours of a day.
pub type Hours = BTreeMap<u8, Used>;

type Rows = BTreeMap<Option<(ModelId, NodeId)>, (Used, Hours)>;

#[derive(Debug, Default)]
struct Entry {
    /// With the requests that no provider has taken yet.
    total: Used,
    rows: Rows,
}

/// The usage of one day, and of the day before until that is written.
#[derive(Debug, Default)]
pub struct Ledger {
    day: Day,
    hour: u8,
    accounts: BTreeMap<Account, Entry>,
    rows: usize,
    is_changed: bool,
    past: Option<(Day, Vec<Row>)>,
}

impl Ledger {
    /// Goes on with the rows of a day.
    #[must_use]
    pub fn restore(day: Day, rows: Vec<Row>) -> Self {
        let mut ledger = Self {
            day,
            rows: rows.len(),
            ..Self::default()
        };
        for Row {
            account,
            of,
            used,
            hours,
        } in rows
        {
            let entry = ledger.accounts.entry(account).or_default();
            entry.total.add(used);
            let row = entry.rows.entry(of).or_default();
            row.0.add(used);
            row.1.extend(hours);
        }
        ledger
    }

    /// Whether [`Self::take_changed`] has something.
    #[must_use]
    pub const fn is_changed(&self) -> bool {
        self.is_changed || self.past.is_some()
    }

    /// The days that have changed since the last call, with all their rows.
    pub fn take_changed(&mut self) -> Vec<(Day, Vec<Row>)> {
        let today = std::mem::take(&mut self.is_changed).then(|| (self.day, self.all_rows()));
        self.past.take().into_iter().chain(today).collect()
    }

    /// Has the next [`Self::take_changed`] return today's rows: they were not written.
    pub const fn touch(&mut self) {
        self.is_changed = true;
    }

    fn all_rows(&self) -> Vec<Row> {
        let rows = self.accounts.iter().flat_map(|(account, entry)| {
            entry.rows.iter().map(|(of, (used, hours))| Row {
                account: account.clone(),
                of: *of,
                used: *used,
                hours: hours.clone(),
            })
        });
        rows.collect()
    }

    /// Begins the day of `now`, if it is a later one: a clock that is set back gives nobody more.
    /// One that was far ahead holds nobody up for longer than a day.
    pub(crate) fn turn_to(&mut self, now: Wall) -> Day {
        let day = Day::of(now);
        if day > self.day || day.0 + 1 < self.day.0 {
            let past = self.take_changed().pop();
            *self = Self {
                day,
                past,
                ..Self::default()
            };
        }
        self.hour = (now.as_secs() % Day::SECS / 3_600) as u8;
        self.day
    }

    /// The account under which one is counted. A member who may invite can make up any number of
    /// persons: beyond a number they count as the one without a name.
    pub(crate) fn place_of(&self, account: Account, rules: &Rules) -> Account {
        let is_full = self.accounts.len() >= ACCOUNTS_MAX && !self.accounts.contains_key(&account);
        if is_full && matches!(&account, Account::Person(it) if !rules.persons.contains_key(it)) {
            return Account::Person(Name::default());
        }
        account
    }

    pub(crate) fn total(&self, account: &Account) -> Used {
        let entry = self.accounts.get(account);
        entry.map(|entry| entry.total).unwrap_or_default()
    }

    pub(crate) fn reserve(&mut self, account: &Account) {
        let entry = self.accounts.entry(account.clone()).or_default();
        entry.total.add(Used::REQUEST);
    }

    pub(crate) fn refund(&mut self, day: Day, account: &Account) {
        if let Some(entry) = self.accounts.get_mut(account).filter(|_| day == self.day) {
            entry.total.requests = entry.total.requests.saturating_sub(1);
        }
    }

    /// Adds to a row. Its request is in the total already.
    pub(crate) fn add(&mut self, account: &Account, of: (ModelId, NodeId), used: Used) {
        let entry = self.accounts.entry(account.clone()).or_default();
        entry.total.add(Used {
            requests: 0,
            ..used
        });
        let has_place = self.rows < ROWS_MAX || entry.rows.contains_key(&Some(of));
        let row = entry
            .rows
            .entry(has_place.then_some(of))
            .or_insert_with(|| {
                self.rows += 1;
                Default::default()
            });
        row.0.add(used);
        row.1.entry(self.hour).or_default().add(used);
        self.is_changed = true;
    }
}

/// Accounts of a day, besides those that the rules name: twice the largest community.
pub(crate) const ACCOUNTS_MAX: usize = 4_096;
/// Rows of a day that name a model and a computer: its file has a megabyte or two, and up to ten
/// times as much if all of them are used around the clock.
pub(crate) const ROWS_MAX: usize = 4_096;
