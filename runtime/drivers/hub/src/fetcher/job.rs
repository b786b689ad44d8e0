//! The operations of one download.

use super::FetcherConfig;
use super::resolve::resolve;
use crate::client::{Hub, HubError};
use crate::part::{BUFFER, Part, bytes_at, part_of};
use crate::{LocalModels, gigabytes};
use messages::downloader::{Downloaded, Failure};
use messages::placer::STAGING_FOLDER;
use messages::ports::fetcher::{Disconnect, DownloadPlan, Operation, Outcome, RemoteFile};
use messages::wire::files::{PIECE_BYTES, model_name};
use messages::{Micros, ModelId};
use platform::files;
use platform::sleep::{Awake, stay_awake};
use std::fs::{self, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// What stays free on the disk: a system without any room stops working.
const DISK_SPARE: u64 = 1 << 30;
/// A connection reports its progress after so long, or after the bytes of a piece.
const REPORT_EVERY: Duration = Duration::from_millis(200);

pub(super) struct Job {
    config: Arc<FetcherConfig>,
    hub: Option<Hub>,
    plan: Option<(DownloadPlan, Awake)>,
    open: Option<Open>,
    /// The operations that were sent after one that has failed are not run.
    has_failed: bool,
}

/// The file that is being written.
struct Open {
    file: RemoteFile,
    place: PathBuf,
    part: Part,
}

impl Job {
    pub(super) const fn new(config: Arc<FetcherConfig>) -> Self {
        Self {
            config,
            hub: None,
            plan: None,
            open: None,
            has_failed: false,
        }
    }

    pub(super) fn run(
        &mut self,
        operation: Operation,
        is_ended: &AtomicBool,
        tell: &dyn Fn(Outcome),
    ) {
        if self.has_failed {
            return;
        }
        let outcome = match operation {
            Operation::Resolve(asked) => {
                resolve(&self.config, &asked, &mut self.hub).map(Outcome::Resolved)
            }
            Operation::Begin(plan) => match self.begin(*plan) {
                Ok(()) => return,
                Err(failure) => Err(failure),
            },
            Operation::Open(file) => self.open(file),
            Operation::Append(offset, piece) => self.append(offset, &piece),
            Operation::Connect => self.connect(is_ended, tell).map(Outcome::Disconnected),
            Operation::Finish => self.finish(is_ended),
            Operation::Complete(model) => self.complete(model),
            Operation::Adopt(model) => self.adopt(model),
        };
        if outcome.is_err() {
            self.has_failed = true;
            self.close();
        }
        tell(outcome.unwrap_or_else(Outcome::Failed));
    }

    /// Releases the open file. An empty one is no unfinished download.
    fn close(&mut self) {
        if let Some(open) = self.open.take().filter(|open| open.part.done() == 0) {
            let _ = fs::remove_file(part_of(&open.place));
        }
    }

    fn folder(&self, plan: &DownloadPlan) -> PathBuf {
        LocalModels::downloads(&self.config.home).join(&plan.folder)
    }

    fn file(&self, index: usize) -> Result<(RemoteFile, PathBuf), Failure> {
        let (plan, _) = self.plan.as_ref().ok_or(Failure::Interrupted)?;
        let file = plan.files.get(index).ok_or(Failure::Interrupted)?;
        Ok((file.clone(), self.folder(plan).join(&file.path)))
    }

    /// Nothing begins that the disk cannot hold.
    fn begin(&mut self, plan: DownloadPlan) -> Result<(), Failure> {
        let folder = self.folder(&plan);
        let missing = |file: &RemoteFile| {
            file.bytes
                .saturating_sub(bytes_at(&folder.join(&file.path)))
        };
        let needed = plan.files.iter().map(missing).fold(0, u64::saturating_add);
        files::make_folder(&folder).map_err(|error| on_disk(&folder, &error))?;
        let free = files::free_space(&folder).unwrap_or(u64::MAX);
        if needed > 0 && needed.saturating_add(DISK_SPARE) > free {
            return Err(Failure::Disk(format!(
                "{} has {} free, but the download needs {}. Free up some disk space. To use \
                 another folder, pass `--home`",
                folder.display(),
                gigabytes(free),
                gigabytes(needed.saturating_add(DISK_SPARE))
            )));
        }
        self.plan = Some((plan, stay_awake()));
        Ok(())
    }

    fn open(&mut self, index: usize) -> Result<Outcome, Failure> {
        self.open = None;
        let (file, place) = self.file(index)?;
        if place.is_file() {
            return Ok(Outcome::Finished);
        }
        let underway = part_of(&place);
        let disk = |error: io::Error| on_disk(&underway, &error);
        place
            .parent()
            .map_or(Ok(()), files::make_folder)
            .map_err(disk)?;
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false);
        let locked = options.open(&underway).map_err(disk)?;
        match locked.try_lock() {
            // The name may have gone to the complete file since it was opened.
            Ok(()) if place.is_file() => {
                let _ = fs::remove_file(&underway);
                return Ok(Outcome::Finished);
            }
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(Outcome::Locked(bytes_at(&place))),
            Err(TryLockError::Error(error)) => return Err(disk(error)),
        }
        let part = Part::resume(locked, file.bytes, file.sha256.is_some()).map_err(disk)?;
        let done = part.done();
        self.open = Some(Open { file, place, part });
        Ok(Outcome::Opened(done))
    }

    fn append(&mut self, offset: u64, piece: &[u8]) -> Result<Outcome, Failure> {
        let Open { file, place, part } = self.open.as_mut().ok_or(Failure::Interrupted)?;
        let within = |position: u64| usize::try_from(position.checked_sub(offset)?).ok();
        let end = within(file.bytes).unwrap_or(usize::MAX).min(piece.len());
        if let Some(new) = within(part.done()).and_then(|from| piece.get(from..end)) {
            part.append(new)
                .map_err(|error| on_disk(&part_of(place), &error))?;
        }
        Ok(Outcome::Written(part.done()))
    }

    /// Takes what one connection brings.
    fn connect(
        &mut self,
        is_ended: &AtomicBool,
        tell: &dyn Fn(Outcome),
    ) -> Result<Disconnect, Failure> {
        let repo = self.plan.as_ref().and_then(|(plan, _)| plan.repo.as_ref());
        let (Some(hub), Some(repo), Some(open)) = (&self.hub, repo, &mut self.open) else {
            return Err(Failure::Interrupted);
        };
        let Open { file, place, part } = open;
        let disk = |error: io::Error| on_disk(&part_of(place), &error);
        // Pieces that were on their way may have completed it.
        if part.done() == file.bytes {
            return Ok(Disconnect::Ended);
        }
        let (begins, mut answer) = match hub.open(repo, &file.path, part.done()) {
            Ok(opened) => opened,
            Err(error) => return disconnect(error),
        };
        let (mut buffer, mut reported) = (vec![0; BUFFER], (part.done(), now()));
        let mut end = Disconnect::FromTheStart;
        let is_in_place = begins == part.done();
        while is_in_place && part.done() <= file.bytes {
            match answer.read(&mut buffer) {
                Ok(count @ 1..) if !is_ended.load(Ordering::Relaxed) => {
                    part.append(&buffer[..count]).map_err(disk)?;
                }
                read => {
                    end = read.map_or_else(
                        |it| Disconnect::Cut(hub.cut(&it).to_string()),
                        |_| Disconnect::Ended,
                    );
                    break;
                }
            }
            let is_due = part.done() - reported.0 >= PIECE_BYTES as u64
                || reported.1.elapsed() >= REPORT_EVERY;
            if is_due && part.done() <= file.bytes {
                reported = (part.done(), now());
                tell(Outcome::Written(part.done()));
            }
        }
        if end == Disconnect::FromTheStart {
            part.clear().map_err(disk)?;
        }
        tell(Outcome::Written(part.done()));
        Ok(end)
    }

    fn finish(&mut self, is_ended: &AtomicBool) -> Result<Outcome, Failure> {
        let Open {
            file,
            place,
            mut part,
        } = self.open.take().ok_or(Failure::Interrupted)?;
        let (underway, disk) = (part_of(&place), |error| on_disk(&place, &error));
        if part.sha256() != file.sha256 {
            fs::remove_file(&underway).map_err(disk)?;
            return Ok(Outcome::Damaged);
        }
        let digest = part.finish().map_err(disk)?;
        // The disk may have taken long, and nothing checks a copy from members after its job.
        if is_ended.load(Ordering::Relaxed) {
            return Err(Failure::Interrupted);
        }
        fs::rename(&underway, &place).map_err(disk)?;
        models::remember_digest(&place, digest, &self.config.home).map_err(disk)?;
        Ok(Outcome::Finished)
    }

    fn adopt(&self, Downloaded { name, path }: Downloaded) -> Result<Outcome, Failure> {
        let placed = Path::new(&path);
        let own = super::placed::adopt(&self.config.home, placed);
        let path = own
            .map_err(|why| on_disk(placed, &why))?
            .display()
            .to_string();
        Ok(Outcome::Complete(Downloaded { name, path }))
    }

    fn complete(&self, expected: Option<ModelId>) -> Result<Outcome, Failure> {
        for (_, place) in (0..).map_while(|index| self.file(index).ok()) {
            fs::metadata(&place).map_err(|error| on_disk(&place, &error))?;
        }
        let (file, place) = self.file(0)?;
        let mut path = place.display().to_string();
        let id = || models::resolve(&path, &self.config.home).map(|model| model.id());
        if let Some((plan, _)) = &self.plan
            && expected.is_some_and(|expected| id() != Ok(expected))
        {
            let folder = self.folder(plan);
            fs::remove_dir_all(&folder).map_err(|error| on_disk(&folder, &error))?;
            return Ok(Outcome::Damaged);
        }
        let staged = self.plan.as_ref().map(|(plan, _)| Path::new(&plan.folder));
        if let Some(name) = staged.and_then(|it| it.strip_prefix(STAGING_FOLDER).ok()?.to_str()) {
            let folder = super::placed::publish(&self.config.home, name);
            let folder = folder.map_err(|error| on_disk(&place, &error))?;
            path = folder.join(&file.path).display().to_string();
        }
        let name = match &*file.path {
            models::SPEAKERS_FILE => crate::SPEAKERS.to_owned(),
            path => model_name(path),
        };
        Ok(Outcome::Complete(Downloaded { name, path }))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.close();
    }
}

fn disconnect(error: HubError) -> Result<Disconnect, Failure> {
    let why = error.to_string();
    match error {
        HubError::Busy(_, secs) => Ok(Disconnect::Busy(
            Micros(secs.saturating_mul(1_000_000)),
            why,
        )),
        HubError::Unreached(..) => Ok(Disconnect::Cut(why)),
        HubError::Forbidden(_) | HubError::Unknown(_) | HubError::Odd(_) => Err(Failure::Hub(why)),
    }
}

fn on_disk(path: &Path, error: &io::Error) -> Failure {
    let path = path.display();
    Failure::Disk(if error.kind() == io::ErrorKind::StorageFull {
        format!("{path}: the disk is full. Free up some space, and start the download again")
    } else {
        format!("{path}: {error}")
    })
}

#[expect(
    clippy::disallowed_methods,
    reason = "a connection reports its progress by the clock"
)]
fn now() -> Instant {
    Instant::now()
}
