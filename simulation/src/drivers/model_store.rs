//! The library's simulated driver: model files, the `served` file and the active inventory.

use super::DriverOut;
use super::fetcher::Numbered;
use super::processes::Processes;
use super::store::{Disk, DiskFault};
use crate::event::{Driven, Time};
use messages::library::{Entry, FailedModel, Input, Inventory, ModelInfo};
use messages::placer::Content;
use messages::ports::DriverError;
use messages::ports::model_store::{
    Command, Event, HomeFile, Operation, Outcome, Purpose, Rejection,
};
use messages::{Address, Digest, Message, ModelId};
use std::collections::BTreeMap;

/// The models and downloads folders in the node's home.
const MODELS: &str = "/models/";
const DOWNLOADS: &str = "/models/hub/";
/// The duration of an operation that reads no large file.
const OPERATION_US: Time = 5_000;
/// Hashing time at hard disk speed.
const DIGEST_US_PER_GIB: Time = 5_000_000;
/// Larger models are rejected as unservable.
const SERVED_GIB_MAX: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ModelFile {
    /// Files with the same value are identical copies.
    pub(crate) weights: u64,
    /// The file size. A file of size 0 is hashed instantly.
    pub(crate) gib: u64,
    pub(crate) is_digested: bool,
}

/// The library's files on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub(crate) models: BTreeMap<String, ModelFile>,
    pub(crate) served: Vec<String>,
}

impl Files {
    fn inspect(&self, path: &str) -> Result<ModelInfo, DriverError> {
        let file = self.models.get(path);
        let file = file.ok_or_else(|| DriverError::new(format!("{path} is no file")))?;
        let is_checked = file.is_digested || file.gib == 0;
        let provisional = || Digest::of("simulated provisional model", &[path.as_bytes()]).0;
        let HomeFile { name, repo, .. } = home_file(path);
        Ok(ModelInfo {
            reference: path.to_owned(),
            name,
            path: path.to_owned(),
            repo,
            bytes: Numbered::with_weights(file.weights).map_or(file.gib << 30, Numbered::bytes),
            id: if is_checked {
                id_of(file.weights)
            } else {
                ModelId(provisional())
            },
            is_checked,
        })
    }

    pub(crate) fn content(&self, path: &str) -> Content {
        match self.inspect(path) {
            Ok(file) if file.is_checked => Content::Model(file.id),
            Ok(_) => Content::Unread,
            Err(_) => Content::Missing,
        }
    }

    /// The inventory at boot.
    fn first_inventory(&self) -> Inventory {
        let mut inventory = Inventory::default();
        for path in &self.served {
            let line = Some(path.clone());
            match self.inspect(path) {
                Ok(file) => inventory.entries.push(Entry {
                    file,
                    is_on_demand: false,
                    is_unloaded: false,
                    line,
                }),
                Err(why) => inventory.failed.push(FailedModel {
                    line,
                    ..FailedModel::new(path.clone(), why.to_string())
                }),
            }
        }
        inventory
    }
}

pub(crate) fn id_of(weights: u64) -> ModelId {
    ModelId(Digest::of("simulated model", &[&weights.to_le_bytes()]).0)
}

fn home_file(path: &str) -> HomeFile {
    let download = path.strip_prefix(DOWNLOADS);
    HomeFile {
        name: path.rsplit('/').next().unwrap_or(path).to_owned(),
        path: path.to_owned(),
        repo: download.and_then(|it| Some(it.rsplit_once('/')?.0.to_owned())),
        is_download: download.is_some(),
    }
}

/// An operation in flight. Like a thread, it outlives the driver's incarnation.
#[derive(Debug)]
pub(crate) struct Running {
    command: Command,
    epoch: u64,
}

/// Per-boot driver state.
#[derive(Debug, Default)]
pub(crate) struct ModelStore {
    /// `None` until the library first requests it.
    pub(crate) inventory: Option<Inventory>,
    epoch: u64,
    /// The number of requests sent by the node's users.
    pub(crate) requests: u64,
}

impl ModelStore {
    pub(crate) fn command(&mut self, disk: &Disk, command: Command, out: &mut DriverOut) {
        self.epoch += u64::from(command.operation == Operation::Open);
        let mut takes = OPERATION_US;
        if let Operation::Digest(path) = &command.operation {
            let unread = disk.library.models.get(path).filter(|it| !it.is_digested);
            takes += unread.map_or(0, |file| file.gib * DIGEST_US_PER_GIB);
        }
        let epoch = self.epoch;
        let running = Box::new(Running { command, epoch });
        out.later.push((takes, Driven::ModelStore(running)));
    }

    pub(crate) fn finish(
        &mut self,
        disk: &mut Disk,
        running: Running,
        engine: &mut Processes,
        out: &mut DriverOut,
    ) {
        let Running { command, epoch } = running;
        let (is_full, files) = (disk.fault == DiskFault::Full, &mut disk.library);
        let in_force = (self.inventory).get_or_insert_with(|| {
            let first = files.first_inventory();
            engine.follow(&first);
            first
        });
        let outcome = match command.operation {
            Operation::Open => Outcome::Opened {
                is_saved: in_force.lines() == files.served,
                inventory: in_force.clone(),
            },
            Operation::Scan => scan(files, in_force),
            Operation::Inspect(path) => Outcome::Read(files.inspect(&path)),
            Operation::Digest(path) => {
                (files.models.entry(path.clone())).and_modify(|file| file.is_digested = true);
                Outcome::Read(files.inspect(&path))
            }
            Operation::Apply { inventory, .. }
                if epoch != self.epoch || inventory.version != in_force.version + 1 =>
            {
                Outcome::Rejected(Rejection::Stale)
            }
            Operation::Apply { inventory, purpose } if is_too_large(&inventory, purpose) => {
                Outcome::Rejected(Rejection::Unservable("it is too large".to_owned()))
            }
            Operation::Apply { inventory, .. } => {
                engine.follow(&inventory);
                *in_force = *inventory;
                if !is_full {
                    files.served = in_force.lines();
                }
                let is_saved = in_force.lines() == files.served;
                Outcome::Applied { is_saved }
            }
        };
        let token = command.token;
        let event = Input::Store(Box::new(Event { token, outcome }));
        out.tell(Address::ModelStore, Message::Library(event));
    }
}

fn scan(files: &Files, in_force: &Inventory) -> Outcome {
    let in_home = files.models.keys().filter(|path| path.starts_with(MODELS));
    let changed = in_force.entries.iter().filter(|it| {
        let found = files.inspect(&it.file.reference).ok();
        found.is_none_or(|found| found != it.file && it.follows_its_file())
    });
    Outcome::Scanned {
        files: in_home.map(|path| home_file(path)).collect(),
        changed: changed.map(|it| it.file.reference.clone()).collect(),
    }
}

fn is_too_large(inventory: &Inventory, purpose: Purpose) -> bool {
    let (Purpose::Load(id) | Purpose::Offer(id)) = purpose else {
        return false;
    };
    (inventory.files()).any(|file| file.id == id && file.bytes > SERVED_GIB_MAX << 30)
}
