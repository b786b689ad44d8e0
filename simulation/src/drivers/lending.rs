//! The lender's simulated drivers: its store and the idle probe. Both reply immediately.

use super::DriverOut;
use super::store::{Disk, DiskFault};
use lending::{Day, Row, Rules};
use messages::lender::Input;
use messages::ports::idle_probe::Sample;
use messages::ports::lending_store::{Command, DayRows, Loaded, Save, Saved, StoreError};
use messages::{Address, Message};
use std::collections::BTreeMap;

/// The lender's files on disk. Each is replaced atomically, so writes are never torn.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub(crate) rules: Rules,
    pub(crate) usage: BTreeMap<Day, Vec<Row>>,
}

/// Per-boot state of both drivers.
#[derive(Debug, Default)]
pub(crate) struct LendingDrivers {
    /// Rules that could not be saved.
    pub(crate) unsaved: Option<Rules>,
    /// The sample that the probe reports.
    pub(crate) sample: Sample,
}

impl LendingDrivers {
    pub(crate) fn command(&mut self, disk: &mut Disk, command: Command, out: &mut DriverOut) {
        let answer = match command {
            Command::Load { token, days } => {
                let files = &disk.lending;
                let read = |day| DayRows {
                    day,
                    rows: files.usage.get(&day).cloned().unwrap_or_default(),
                };
                Input::Loaded(Box::new(Loaded {
                    token,
                    rules: Ok(self.unsaved.as_ref().unwrap_or(&files.rules).clone()),
                    is_unsaved: self.unsaved.is_some(),
                    days: days.into_iter().map(read).collect(),
                }))
            }
            Command::Save(save) => Input::Saved(Box::new(self.save(disk, *save))),
            Command::Terms(_) => return,
        };
        out.tell(Address::LendingStore, Message::Lender(answer));
    }

    fn save(&mut self, disk: &mut Disk, save: Save) -> Saved {
        let is_full = disk.fault == DiskFault::Full;
        let result = |writes: bool| match is_full && writes {
            true => Err(StoreError::Unwritten("the disk is full".to_owned())),
            false => Ok(()),
        };
        let saved = Saved {
            token: save.token,
            rules: result(save.rules.is_some()),
            usage: result(!save.days.is_empty()),
        };
        match save.rules {
            Some(rules) if is_full => self.unsaved = Some(rules),
            Some(rules) => (disk.lending.rules, self.unsaved) = (rules, None),
            None => {}
        }
        if !is_full {
            let days = save.days.into_iter().map(|it| (it.day, it.rows));
            disk.lending.usage.extend(days);
        }
        saved
    }

    pub(crate) fn measure(&self, out: &mut DriverOut) {
        let sample = Message::Lender(Input::Sample(self.sample));
        out.tell(Address::IdleProbe, sample);
    }
}
