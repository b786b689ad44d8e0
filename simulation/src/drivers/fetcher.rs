//! The simulated download driver, including the hub and members' replies to file requests.
//!
//! A piece is represented by five bytes: a weights id and its index. Every provider has the
//! scripted model's file, and so does the hub. Only members have the [`Numbered`] models.

use super::DriverOut;
use super::model_store::ModelFile;
use super::store::{Disk, DiskFault};
use crate::event::{Driven, Time};
use bytes::Bytes;
use messages::downloader::{Downloaded, Failure, Input};
use messages::model_name::{DEFAULT_HUB, HubName};
use messages::placer::{self, Folder, Listing, PLACED_FOLDER, STAGING_FOLDER};
use messages::ports::fetcher::{
    Command, Disconnect, DownloadPlan, Event, MEMBERS_FOLDER, Operation, Outcome, RemoteFile,
    Resolved, Unfinished,
};
use messages::wire::files::{
    FileAnswer, FileQuestion, FileRow, PIECE_BYTES, digest_of, model_name,
};
use messages::{Address, Label, List, Message, ModelId, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PIECE: u64 = PIECE_BYTES as u64;
/// More pieces than a download can buffer, plus a partial last piece.
const FILE_BYTES: u64 = 30 * PIECE + PIECE / 2;
const SCRIPTED_FILE: &str = "scripted.gguf";
/// The weights id of a valid piece.
const VALID_WEIGHTS: u8 = 1;
/// A member's response time. Six parallel requests are twice as fast as the hub.
pub(crate) const MEMBER_US: Time = 300_000;
/// Time to fetch half a piece from the hub.
const HUB_US: Time = 50_000;
/// The number of half pieces after which a `Cutting` hub drops the connection.
const CUT_AFTER: u32 = 7;

/// The hub's behaviour as seen from one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HubIs {
    /// The hub serves 10 MB/s.
    #[default]
    Well,
    /// The hub is unreachable.
    Gone,
    /// Each connection drops after three and a half pieces.
    Cutting,
}

/// One of the models that targets name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Numbered(pub(crate) u64);

impl Numbered {
    const COUNT: u64 = 16;

    pub(crate) const fn new(number: u64) -> Self {
        Self(number % Self::COUNT)
    }

    pub(crate) fn with_id(id: ModelId) -> Option<Self> {
        (0..Self::COUNT).map(Self).find(|it| it.id() == id)
    }

    pub(crate) fn with_weights(weights: u64) -> Option<Self> {
        (0..Self::COUNT)
            .map(Self)
            .find(|it| it.weights() == weights)
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        name.strip_prefix("model-")?.parse().ok().map(Self)
    }

    pub(crate) const fn weights(self) -> u64 {
        1_000 + self.0
    }

    pub(crate) const fn bytes(self) -> u64 {
        8 * (self.0 + 1) * PIECE
    }

    pub(crate) fn id(self) -> ModelId {
        super::model_store::id_of(self.weights())
    }

    pub(crate) fn name(self) -> String {
        format!("model-{}", self.0)
    }

    pub(crate) fn file(self) -> String {
        self.name() + ".gguf"
    }

    pub(crate) fn is_on(self, disk: &Disk) -> bool {
        disk.library
            .models
            .values()
            .any(|it| it.weights == self.weights())
    }
}

/// Downloaded files and other download state that survives a reboot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub(crate) list: Vec<Unfinished>,
    /// Keyed by path relative to the downloads folder.
    pub(crate) files: BTreeMap<String, File>,
    pub(crate) hub: HubIs,
    pub(crate) bytes_from_hub: u64,
    /// Whether this node serves members a file that does not match its model.
    pub(crate) gives_wrong_file: bool,
    /// Totals of placement: the bytes received, and the copies that it has deleted.
    pub(crate) bytes_placed: u64,
    pub(crate) removed: u64,
    /// When the user has deleted or overwritten a model's file.
    pub(crate) lost_at: Vec<Time>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct File {
    done: u64,
    pub(crate) is_wrong: bool,
    /// Whether the file is complete and has its final name.
    pub(crate) is_whole: bool,
}

impl Files {
    /// Whether all files of the named model are present and valid.
    pub(crate) fn has(&self, name: &str) -> bool {
        let sound = self
            .files
            .iter()
            .filter(|(_, it)| it.is_whole && !it.is_wrong);
        let count = sound.filter(|(path, _)| model_name(path) == name).count();
        count >= if name == "other" { 2 } else { 1 }
    }

    /// The folders of placed copies. Each has one file.
    pub(crate) fn folders(&self) -> Vec<Folder> {
        let folder = |(path, file): (&String, &File)| {
            let (parent, rest) = path.split_once('/')?;
            [PLACED_FOLDER, STAGING_FOLDER]
                .contains(&parent)
                .then_some(Folder {
                    name: rest.split_once('/')?.0.to_owned(),
                    bytes: file.done,
                    is_complete: parent == PLACED_FOLDER,
                })
        };
        self.files.iter().filter_map(folder).collect()
    }

    /// Answers a member's file request.
    pub(crate) fn answer(&self, question: FileQuestion, model: Option<Numbered>) -> FileAnswer {
        let weights = VALID_WEIGHTS + u8::from(self.gives_wrong_file);
        match question {
            FileQuestion::Files(_) => FileAnswer::Files(List::truncated([FileRow {
                name: Label::truncated(&model.map_or_else(|| SCRIPTED_FILE.into(), Numbered::file)),
                bytes: model.map_or(FILE_BYTES, Numbered::bytes),
            }])),
            FileQuestion::Digests(from) => {
                let pieces = (from.piece..)
                    .take(16)
                    .map(|at| digest_of(&piece(weights, at)));
                FileAnswer::Digests(List::truncated(pieces))
            }
            FileQuestion::Piece(id) => FileAnswer::Piece(piece(weights, id.piece)),
        }
    }

    fn resolve(&self, asked: &str) -> Resolved {
        let Some(name) = HubName::parse(asked, DEFAULT_HUB) else {
            let is_it = |it: &&String| it.starts_with(PLACED_FOLDER) && model_name(it) == asked;
            let placed = self.files.keys().find(is_it).map(|it| library_path(it));
            let mut there = self.has(asked).then(|| downloaded(asked));
            if let Some((model, path)) = there.as_mut().zip(placed) {
                model.path = path;
            }
            return there.map_or(Resolved::Name, Resolved::OnDisk);
        };
        let repo = name.repo.to_ascii_lowercase();
        let paths: &[&str] = match &*repo {
            _ if self.hub == HubIs::Gone => return Resolved::Unlisted(name, GONE.to_owned()),
            "org/scripted" => &[SCRIPTED_FILE],
            "org/other" => &["other-00001-of-00002.gguf", "other-00002-of-00002.gguf"],
            _ => return Resolved::Unlisted(name, "the hub has no such model".to_owned()),
        };
        let file = |path: &&str| RemoteFile {
            path: (*path).to_owned(),
            bytes: FILE_BYTES,
            sha256: Some(String::new()),
        };
        let plan = DownloadPlan {
            title: repo.clone(),
            warning: None,
            repo: Some(repo.clone()),
            folder: repo,
            files: paths.iter().map(file).collect(),
            weights: paths.len(),
        };
        Resolved::Hub(Box::new(plan), None)
    }
}

const GONE: &str = "the hub does not answer";

fn piece(weights: u8, index: u32) -> Bytes {
    Vec::from_iter([weights].into_iter().chain(index.to_le_bytes())).into()
}

/// Whether the piece belongs at this file offset.
pub(crate) fn is_in_place(piece: &[u8], offset: u64) -> bool {
    let index = u32::try_from(offset / PIECE).unwrap_or(u32::MAX);
    offset.is_multiple_of(PIECE) && piece.get(1..) == Some(&index.to_le_bytes())
}

fn downloaded(name: &str) -> Downloaded {
    Downloaded {
        name: name.to_owned(),
        path: format!("/models/hub/{name}"),
    }
}

/// Per-incarnation driver state.
#[derive(Debug, Default)]
pub(crate) struct Fetcher(BTreeMap<Token, Job>);

#[derive(Debug, Default)]
struct Job {
    plan: Option<DownloadPlan>,
    /// The file locked by this job.
    open: Option<String>,
    /// Half pieces received on the current hub connection.
    halves: u32,
}

impl Fetcher {
    pub(crate) fn command(&mut self, disk: &mut Disk, command: Command, out: &mut DriverOut) {
        let files = &mut disk.downloads;
        match command {
            Command::Reset => self.0.clear(),
            Command::End(job) => drop(self.0.remove(&job)),
            Command::Placed(token, delete, paths) => {
                delete.iter().for_each(|it| delete_placed(disk, it));
                let look = |path: &String| (path.clone(), disk.library.content(path));
                let files = paths.iter().map(look).collect();
                let folders = disk.downloads.folders();
                let listing = placer::Input::Listing(token, Listing { folders, files });
                out.tell(Address::Fetcher, Message::Placer(listing));
            }
            Command::Work(job, Operation::Begin(plan)) => {
                self.0.entry(job).or_default().plan = Some(*plan)
            }
            Command::Load => {
                let is_there = |file: &String| files.files.contains_key(file);
                let kept = files
                    .list
                    .iter()
                    .filter(|it| it.file.as_ref().is_none_or(is_there));
                files.list = kept.cloned().collect();
                tell(Event::Loaded(files.list.clone()), out);
            }
            Command::Save(token, list) => {
                let has_room = disk.fault != DiskFault::Full;
                if has_room {
                    files.list = list;
                }
                tell(Event::Saved(token, has_room), out);
            }
            Command::Work(job, Operation::Resolve(asked)) => {
                self.0.insert(job, Job::default());
                tell(
                    Event::Worked(job, Outcome::Resolved(files.resolve(&asked))),
                    out,
                );
            }
            Command::Work(job, Operation::Adopt(model)) if self.0.contains_key(&job) => {
                tell(
                    Event::Worked(job, adopt(disk, &model).unwrap_or_else(full)),
                    out,
                );
            }
            Command::Work(job, Operation::Connect) => {
                self.0.entry(job).and_modify(|job| job.halves = 0);
                out.later.push((HUB_US, Driven::Hub(job)));
            }
            Command::Work(job, operation) => {
                if let Some(outcome) = self.work(disk, job, operation) {
                    tell(Event::Worked(job, outcome), out);
                }
            }
        }
    }

    fn work(&mut self, disk: &mut Disk, token: Token, operation: Operation) -> Option<Outcome> {
        let others = self.0.iter().filter(|(it, _)| **it != token);
        let locked: Vec<String> = others.filter_map(|(_, job)| job.open.clone()).collect();
        let (job, files) = (self.0.get_mut(&token)?, &mut disk.downloads.files);
        let path_of =
            |plan: &DownloadPlan, at: usize| format!("{}/{}", plan.folder, plan.files[at].path);
        let plan = job.plan.as_ref()?;
        let length = plan.files.first()?.bytes;
        let is_staged = plan.folder.starts_with(STAGING_FOLDER);
        Some(match operation {
            Operation::Open(at) => {
                let path = path_of(job.plan.as_ref()?, at);
                let file = files.entry(path.clone()).or_default();
                job.open = (!file.is_whole && !locked.contains(&path)).then_some(path);
                match job.open {
                    Some(_) => Outcome::Opened(file.done),
                    None if file.is_whole => Outcome::Finished,
                    None => Outcome::Locked(file.done),
                }
            }
            Operation::Append(..) if disk.fault == DiskFault::Full => full(),
            Operation::Append(offset, piece) => {
                let file = files.get_mut(job.open.as_ref()?)?;
                if (offset..offset + PIECE).contains(&file.done) {
                    file.is_wrong |=
                        piece.first() != Some(&VALID_WEIGHTS) || !is_in_place(&piece, offset);
                    file.done = length.min(offset + PIECE);
                    disk.downloads.bytes_placed += PIECE * u64::from(is_staged);
                }
                Outcome::Written(file.done)
            }
            Operation::Finish => {
                let path = job.open.take()?;
                let file = files.get_mut(&path)?;
                file.is_wrong |= file.done < length;
                if file.is_wrong && job.plan.as_ref()?.repo.is_some() {
                    files.remove(&path);
                    return Some(Outcome::Damaged);
                }
                file.is_whole = true;
                Outcome::Finished
            }
            Operation::Complete(expected) => {
                let path = path_of(job.plan.as_ref()?, 0);
                if expected.is_some() && files.get(&path).is_none_or(|file| file.is_wrong) {
                    files.remove(&path);
                    return Some(Outcome::Damaged);
                }
                let mut model = downloaded(&model_name(&path));
                let numbered = expected.and_then(Numbered::with_id);
                if is_staged {
                    let placed = path.replace(STAGING_FOLDER, PLACED_FOLDER);
                    let file = files.remove(&path)?;
                    model.path = library_path(&placed);
                    files.insert(placed, file);
                }
                let scripted = 100 + u64::from(model.name == "other");
                let file = ModelFile {
                    weights: numbered.map_or(scripted, Numbered::weights),
                    gib: 0,
                    is_digested: true,
                };
                disk.library.models.insert(model.path.clone(), file);
                Outcome::Complete(model)
            }
            Operation::Begin(_)
            | Operation::Resolve(_)
            | Operation::Connect
            | Operation::Adopt(_) => return None,
        })
    }

    /// Receives the next half piece from the hub, or ends the connection.
    pub(crate) fn receive(&mut self, disk: &mut Disk, token: Token, out: &mut DriverOut) {
        let (files, Some(job)) = (&mut disk.downloads, self.0.get_mut(&token)) else {
            return;
        };
        let Some(file) = job.open.as_ref().and_then(|it| files.files.get_mut(it)) else {
            return;
        };
        let is_cut =
            files.hub == HubIs::Gone || files.hub == HubIs::Cutting && job.halves >= CUT_AFTER;
        let outcome = if file.done == FILE_BYTES {
            Outcome::Disconnected(Disconnect::Ended)
        } else if is_cut {
            Outcome::Disconnected(Disconnect::Cut(GONE.to_owned()))
        } else if disk.fault == DiskFault::Full {
            full()
        } else {
            (file.done, job.halves) = (file.done + PIECE / 2, job.halves + 1);
            files.bytes_from_hub += PIECE / 2;
            out.later.push((HUB_US, Driven::Hub(token)));
            Outcome::Written(file.done)
        };
        tell(Event::Worked(token, outcome), out);
    }
}

fn library_path(path: &str) -> String {
    format!("/models/hub/{}", path.trim_end_matches(".gguf"))
}

fn adopt(disk: &mut Disk, placed: &Downloaded) -> Option<Outcome> {
    let (files, own) = (&mut disk.downloads.files, downloaded(&placed.name));
    let path = files
        .keys()
        .find(|it| library_path(it) == placed.path)?
        .clone();
    let model = disk.library.models.remove(&placed.path)?;
    let file = files.remove(&path)?;
    files.insert(
        format!("{MEMBERS_FOLDER}/{}", path.split_once('-')?.1),
        file,
    );
    disk.library.models.insert(own.path.clone(), model);
    Some(Outcome::Complete(own))
}

fn delete_placed(disk: &mut Disk, folder: &Folder) {
    let parent = if folder.is_complete {
        PLACED_FOLDER
    } else {
        STAGING_FOLDER
    };
    let prefix = format!("{parent}/{}/", folder.name);
    for (path, _) in disk
        .downloads
        .files
        .extract_if(.., |path, _| path.starts_with(&prefix))
    {
        disk.library.models.remove(&library_path(&path));
        disk.downloads.removed += u64::from(folder.is_complete);
    }
}

fn full() -> Outcome {
    Outcome::Failed(Failure::Disk("the disk is full".to_owned()))
}

fn tell(event: Event, out: &mut DriverOut) {
    let input = Input::Fetcher(Box::new(event));
    out.tell(Address::Fetcher, Message::Downloader(input));
}
