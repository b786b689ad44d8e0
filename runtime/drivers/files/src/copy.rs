//! One copy from a member, until the file is whole or the member stops sending.

use crate::shares::read_piece;
use crate::{FilesConfig, id_of, not_written};
use actor::files::{Error, Remote, Reply};
use host::{Clock, Locked};
use kernel::pieces::{Pieces, Source};
use messages::downloader::MemberAnswer;
use messages::ports::fetcher::Operation;
use messages::wire::files::{FileAnswer, FileQuestion, PIECE_BYTES, PieceId, digest_of};
use messages::{Micros, Mono};
use platform::files;
use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

const PIECE: u64 = PIECE_BYTES as u64;
/// A copy that nobody has asked about for so long has lost its actor.
const ABANDONED: Micros = Micros::from_secs(10);
/// How often a copy that gets no answer checks its deadlines.
const POLL: Duration = Duration::from_millis(100);
/// Answers that wait for the disk: more than there are open questions.
const ANSWERS_MAX: usize = 16;
/// Bytes after which the disk is told to write. Otherwise it would begin when the copy is over.
const FLUSH_EVERY: u64 = 32 << 20;
/// What a file must leave free, for the node's database and the user's chats.
const DISK_RESERVE: u64 = 64 << 20;

/// The driver's end of a copy. Dropping it stops the copy.
#[derive(Debug)]
pub(crate) struct Job {
    state: Arc<Mutex<State>>,
    clock: Clock,
}

#[derive(Debug)]
struct State {
    /// Bytes at the beginning of the file that match the member's digests.
    done: u64,
    asked: Mono,
    is_stopped: bool,
    result: Option<Result<(), Error>>,
}

impl Job {
    pub(crate) fn start(
        config: &FilesConfig,
        remote: Remote,
        part: PathBuf,
        verified: u64,
    ) -> Result<Self, Error> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).open(part);
        let file = file.map_err(not_written)?;
        let written = file.metadata().map_err(not_written)?.len();
        let needed = remote.bytes.saturating_sub(written);
        if files::free_space(&config.received)
            .is_ok_and(|it| it < needed.saturating_add(DISK_RESERVE))
        {
            let why = "There is not enough free disk space for this file.";
            return Err(Error::Disk(why.to_owned()));
        }
        let state = Arc::new(Mutex::new(State {
            done: verified.min(written) / PIECE * PIECE,
            asked: config.clock.now().mono,
            is_stopped: false,
            result: None,
        }));
        let mut copy = Copier {
            config: config.clone(),
            remote,
            file,
            state: Arc::clone(&state),
        };
        spawn(move || {
            let _awake = platform::sleep::stay_awake();
            let result = copy.run();
            let Copier { file, state, .. } = copy;
            // Windows does not rename a file that is open.
            drop(file);
            state.locked().result = Some(result);
        })?;
        let clock = config.clock;
        Ok(Self { state, clock })
    }

    pub(crate) fn poll(&self) -> Result<Reply, Error> {
        let mut state = self.state.locked();
        state.asked = self.clock.now().mono;
        let result = state.result.clone();
        result.map_or(Ok(Reply::Copying(state.done)), |it| {
            it.map(|()| Reply::Copied)
        })
    }

    pub(crate) fn done(&self) -> u64 {
        self.state.locked().done
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.clock.now().mono.since(self.state.locked().asked) > ABANDONED
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.state.locked().is_stopped = true;
    }
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    let thread = thread::Builder::new().name("file-copy".to_owned());
    let failed = |error| Error::Interrupted(format!("no thread could be started ({error})"));
    thread.spawn(work).map(drop).map_err(failed)
}

struct Copier {
    config: FilesConfig,
    remote: Remote,
    file: File,
    state: Arc<Mutex<State>>,
}

impl Copier {
    fn run(&mut self) -> Result<(), Error> {
        let done = self.verify()?;
        self.file.set_len(done).map_err(not_written)?;
        self.file.seek(SeekFrom::Start(done)).map_err(not_written)?;
        let disk = self.file.try_clone().map_err(not_written)?;
        let (flush, flushes) = sync_channel(1);
        thread::scope(|scope| {
            // The system reports an error of the disk only once, so this thread's result counts.
            let flushing = scope.spawn(move || flushes.iter().try_for_each(|()| disk.sync_data()));
            let copied = self.fetch(done, &flush);
            drop(flush);
            let flushed = flushing
                .join()
                .unwrap_or_else(|_| Err(io::ErrorKind::Other.into()));
            flushed.map_err(not_written).and(copied)
        })?;
        // Some disks cannot store the date.
        let question = FileQuestion::Files(id_of(self.remote.key));
        if let FileAnswer::Modified(nanos) = (self.config.fetch)(self.remote.node, question) {
            let _ = self
                .file
                .set_modified(UNIX_EPOCH + Duration::from_nanos(nanos));
        }
        self.file.sync_all().map_err(not_written)
    }

    /// Publishes the progress, and fails if nobody waits for the copy.
    fn report(&self, done: u64) -> Result<(), Error> {
        let mut state = self.state.locked();
        state.done = done;
        let is_abandoned = self.config.clock.now().mono.since(state.asked) > ABANDONED;
        match state.is_stopped || is_abandoned {
            true => Err(Error::Interrupted("it was stopped".to_owned())),
            false => Ok(()),
        }
    }

    /// Compares what is there with the member's digests: a power cut can leave any bytes behind.
    /// Returns the length of the good part.
    fn verify(&mut self) -> Result<u64, Error> {
        let mut done = self.state.locked().done;
        let written = self.file.metadata().map_err(not_written)?.len();
        self.file.seek(SeekFrom::Start(done)).map_err(not_written)?;
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        while done < written.min(self.remote.bytes) {
            let from = PieceId {
                model: id_of(self.remote.key),
                file: 0,
                piece: u32::try_from(done / PIECE).unwrap_or(u32::MAX),
            };
            let digests = match (self.config.fetch)(self.remote.node, FileQuestion::Digests(from)) {
                FileAnswer::Digests(all) if !all.is_empty() => all,
                FileAnswer::Refused(why) => return Err(Error::Interrupted(why.to_string())),
                FileAnswer::Digests(_)
                | FileAnswer::Files(_)
                | FileAnswer::Piece(_)
                | FileAnswer::Modified(_) => {
                    return Err(Error::Interrupted(DAMAGED.to_owned()));
                }
            };
            for digest in digests {
                let length = read_piece(&mut self.file, &mut piece).map_err(not_written)? as u64;
                if length != self.length_at(done) || digest_of(&piece) != digest {
                    return Ok(done);
                }
                done += length;
                self.report(done)?;
            }
        }
        Ok(done)
    }

    const fn length_at(&self, offset: u64) -> u64 {
        let rest = self.remote.bytes.saturating_sub(offset);
        if rest < PIECE { rest } else { PIECE }
    }

    fn fetch(&mut self, mut done: u64, flush: &SyncSender<()>) -> Result<(), Error> {
        let Remote { node, key, bytes } = self.remote;
        let source = Source {
            model: id_of(key),
            file: 0,
            bytes,
            nodes: &[node],
        };
        let too_large = || Error::Disk("The file is too large.".to_owned());
        let mut pieces = Pieces::new(&source, done).ok_or_else(too_large)?;
        let (answer, answers) = sync_channel(ANSWERS_MAX);
        let (clock, mut why) = (self.config.clock, DAMAGED.to_owned());
        while done < bytes {
            self.report(done)?;
            if pieces.is_exhausted() {
                return Err(Error::Interrupted(why));
            }
            for (_, question) in pieces.ask(clock.now().mono) {
                let (fetch, answer) = (Arc::clone(&self.config.fetch), answer.clone());
                // The digest of a piece is computed on that thread too.
                spawn(move || drop(answer.send((question, fetch(node, question).into()))))?;
            }
            if let Ok((question, answer)) = answers.recv_timeout(POLL) {
                if let MemberAnswer::Refused(reason) = &answer {
                    why = reason.to_string();
                }
                pieces.on_answer(clock.now().mono, node, question, answer);
            }
            while let Some(Operation::Append(_, piece)) = pieces.take() {
                // The member names the digests, so only this holds it to the size that it offered.
                if piece.len() as u64 != self.length_at(done) {
                    return Err(Error::Interrupted(DAMAGED.to_owned()));
                }
                self.report(done)?;
                self.file.write_all(&piece).map_err(not_written)?;
                done += piece.len() as u64;
                pieces.on_written(done, bytes);
                if done.is_multiple_of(FLUSH_EVERY) {
                    // A flush that is waiting covers these bytes too.
                    let _ = flush.try_send(());
                }
            }
        }
        self.report(done)
    }
}

const DAMAGED: &str = "the other computer sent a damaged piece";
