//! Who has used how much today. It holds numbers and names, and no text of a request.

use crate::{Account, Day, Hours, Row, Rules, Used};
use messages::{ModelId, Name, NodeId, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

type Rows = BTreeMap<Option<(ModelId, NodeId)>, (Used, Hours)>;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Entry {
    /// What providers have taken.
    taken: Used,
    /// Requests that no provider has taken yet.
    waiting: u64,
    rows: Rows,
}

/// The usage of one day.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Page {
    accounts: BTreeMap<Account, Entry>,
    rows: usize,
    is_changed: bool,
    /// Whether it includes what was stored for its day.
    is_loaded: bool,
}

impl Page {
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

    fn add(&mut self, row: Row) {
        let entry = self.accounts.entry(row.account).or_default();
        entry.taken.add(row.used);
        let (used, hours) = entry.rows.entry(row.of).or_insert_with(|| {
            self.rows += 1;
            Default::default()
        });
        used.add(row.used);
        for (hour, more) in row.hours {
            hours.entry(hour).or_default().add(more);
        }
    }
}

/// The usage of the current day, and of the last few that the clock has shown.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    day: Day,
    hour: u8,
    pages: BTreeMap<Day, Page>,
    /// Whether any day may have stored usage.
    has_storage: bool,
}

impl Ledger {
    /// A ledger whose days are stored. Its owner gives it each of [`Self::days_to_load`]. Until
    /// then that day is not offered for writing, and accounts with a limit wait.
    #[must_use]
    pub fn with_storage() -> Self {
        Self {
            has_storage: true,
            ..Self::default()
        }
    }

    /// Continues from the rows of one day. No other day has any.
    #[must_use]
    pub fn restore(day: Day, rows: Vec<Row>) -> Self {
        let mut ledger = Self {
            day,
            ..Self::default()
        };
        ledger.load(day, rows);
        ledger
    }

    /// The days whose stored rows are needed. Tomorrow is among them, so nobody waits at midnight.
    pub fn days_to_load(&mut self, now: Wall) -> Vec<Day> {
        let today = self.turn_to(now);
        self.page(Day(today.0 + 1));
        let missing = self.pages.iter().filter(|(_, page)| !page.is_loaded);
        missing.map(|(day, _)| *day).collect()
    }

    /// Adds the stored rows of a day to what was counted meanwhile.
    pub fn load(&mut self, day: Day, rows: Vec<Row>) {
        let page = self.page(day);
        page.is_loaded = true;
        rows.into_iter().for_each(|row| page.add(row));
    }

    /// Whether a day has changed since it was last taken.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.pages.values().any(|page| page.is_changed)
    }

    /// The loaded days that have changed since the last call, with all their rows.
    pub fn take_changed(&mut self) -> Vec<(Day, Vec<Row>)> {
        let loaded = self.pages.iter_mut().filter(|(_, page)| page.is_loaded);
        let take = |(day, page): (&Day, &mut Page)| {
            std::mem::take(&mut page.is_changed).then(|| (*day, page.all_rows()))
        };
        loaded.filter_map(take).collect()
    }

    /// Makes the next [`Self::take_changed`] return every day with usage, after a failed write.
    pub fn touch(&mut self) {
        for page in self.pages.values_mut() {
            page.is_changed = page.rows > 0;
        }
    }

    fn page(&mut self, day: Day) -> &mut Page {
        if self.pages.len() >= DAYS_MAX && !self.pages.contains_key(&day) {
            // An unchanged day can be loaded again. Among those, the most distant one goes.
            let others = self.pages.iter().filter(|(other, _)| **other != self.day);
            let cheapest = others.max_by_key(|(it, page)| (!page.is_changed, it.0.abs_diff(day.0)));
            if let Some(evicted) = cheapest.map(|(day, _)| *day) {
                self.pages.remove(&evicted);
            }
        }
        self.pages.entry(day).or_insert_with(|| Page {
            is_loaded: !self.has_storage,
            ..Page::default()
        })
    }

    /// Moves to the day of `now`. A clock that is set back by a day is ignored, so that it gives
    /// nobody more. A clock that was far ahead blocks nobody for longer than a day.
    pub fn turn_to(&mut self, now: Wall) -> Day {
        let day = Day::of(now);
        if day > self.day || day.0 + 1 < self.day.0 {
            self.day = day;
        }
        self.hour = (now.as_secs() % Day::SECS / 3_600) as u8;
        self.page(self.day);
        self.day
    }

    /// Whether all of today's usage is known.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.pages.get(&self.day).is_some_and(|page| page.is_loaded)
    }

    fn entry(&self, account: &Account) -> Option<&Entry> {
        self.pages.get(&self.day)?.accounts.get(account)
    }

    /// The account under which one is counted. A member who may invite can make up any number of
    /// persons: beyond a number they count as the one without a name.
    pub(crate) fn place_of(&self, account: Account, rules: &Rules) -> Account {
        let count = self.pages.get(&self.day).map_or(0, |it| it.accounts.len());
        let is_full = count >= ACCOUNTS_MAX && self.entry(&account).is_none();
        if is_full && matches!(&account, Account::Person(it) if !rules.persons.contains_key(it)) {
            return Account::Person(Name::default());
        }
        account
    }

    /// What providers have taken today.
    pub(crate) fn taken(&self, account: &Account) -> Used {
        self.entry(account).map(|it| it.taken).unwrap_or_default()
    }

    /// The same for each model and other computer.
    pub(crate) fn by_computer(&self, account: &Account) -> impl Iterator<Item = (NodeId, Used)> {
        let rows = self.entry(account).into_iter().flat_map(|it| &it.rows);
        rows.filter_map(|(of, (used, _))| Some((of.as_ref()?.1, *used)))
    }

    /// The day that is being counted.
    #[must_use]
    pub const fn day(&self) -> Day {
        self.day
    }

    /// The requests that wait for a provider.
    pub(crate) fn waiting(&self, account: &Account) -> u64 {
        self.entry(account).map_or(0, |entry| entry.waiting)
    }

    /// What providers have taken today, with the requests that wait for a provider.
    pub(crate) fn total(&self, account: &Account) -> Used {
        let mut total = self.taken(account);
        total.add(Used {
            requests: self.waiting(account),
            ..Used::default()
        });
        total
    }

    pub(crate) fn begin_waiting(&mut self, account: &Account) {
        let accounts = &mut self.page(self.day).accounts;
        accounts.entry(account.clone()).or_default().waiting += 1;
    }

    pub(crate) fn end_waiting(&mut self, day: Day, account: &Account) {
        let page = self.pages.get_mut(&day);
        if let Some(entry) = page.and_then(|page| page.accounts.get_mut(account)) {
            entry.waiting = entry.waiting.saturating_sub(1);
        }
    }

    /// Adds to a row of today.
    pub(crate) fn add(&mut self, account: &Account, of: (ModelId, NodeId), used: Used) {
        let (hour, entry) = (self.hour, self.entry(account));
        let has_row = entry.is_some_and(|entry| entry.rows.contains_key(&Some(of)));
        let page = self.page(self.day);
        page.is_changed = true;
        page.add(Row {
            account: account.clone(),
            of: (has_row || page.rows < ROWS_MAX).then_some(of),
            used,
            hours: [(hour, used)].into(),
        });
    }
}

/// Days in memory: today, tomorrow, and some that a full disk has not taken yet.
pub(crate) const DAYS_MAX: usize = 8;
/// Accounts of a day, besides those that the rules name: twice the largest community.
pub(crate) const ACCOUNTS_MAX: usize = 4_096;
/// Rows of a day that name a model and a computer: its file has a megabyte or two, and up to ten
/// times as much if all of them are used around the clock.
pub(crate) const ROWS_MAX: usize = 4_096;
