//! Schedules piece requests across members, for model downloads and shared files.
//!
//! Each piece is verified against a digest supplied by one of the members, so pieces from different
//! members are consistent. The model as a whole is verified only at the end.

use crate::sometimes;
use bytes::Bytes;
use messages::downloader::MemberAnswer;
use messages::ports::fetcher::Operation;
use messages::wire::files::{FileQuestion, PIECE_BYTES, PieceId};
use messages::{Digest, Micros, ModelId, Mono, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum requests in flight per member, so that network transfer overlaps with disk I/O.
const MEMBER_REQUESTS_MAX: usize = 6;
/// The maximum requests in flight overall. `pull` sends them through the control socket, which
/// accepts 32 concurrent commands.
const REQUESTS_MAX: usize = 12;
/// The read-ahead window: the maximum number of pieces requested or buffered.
const AHEAD: u32 = 24;
/// The maximum consecutive failed rounds. One more drops the member.
const FAILURES_MAX: u32 = 3;
const PAUSE: Micros = Micros::from_secs(1);
/// A piece takes longer than this only on a slow link, or when the member is prioritising answers.
const SLOW: Micros = Micros::from_secs(3);
/// A backstop for transport crashes. The transport itself times out a request after 13 s.
pub const QUESTION_WAIT: Micros = Micros::from_secs(20);
const PIECE: u64 = PIECE_BYTES as u64;

/// The state of one file transfer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Pieces {
    /// The file and the next piece to write.
    next: PieceId,
    count: u32,
    /// The first piece that has not been requested.
    ahead: u32,
    /// Pieces to retry after a member failed to deliver them.
    again: BTreeSet<u32>,
    /// The digests of pieces that have not been written yet.
    digests: BTreeMap<u32, Digest>,
    ready: BTreeMap<u32, Bytes>,
    /// The number of pieces that the fetcher has yet to write.
    writing: u32,
    members: Vec<Member>,
    open: Vec<PendingRequest>,
    do_differ: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Member {
    node: NodeId,
    lanes: usize,
    failures: u32,
    paused_until: Option<Mono>,
}

/// An in-flight request.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct PendingRequest {
    peer: NodeId,
    about: FileQuestion,
    since: Mono,
}

/// A file that is available from members.
#[derive(Debug)]
pub struct Source<'a> {
    /// The model id, or the key of a shared file.
    pub model: ModelId,
    /// The file's index within the model.
    pub file: usize,
    /// The file size.
    pub bytes: u64,
    /// The members that have the file.
    pub nodes: &'a [NodeId],
}

impl Pieces {
    /// Starts a transfer after the first `done` bytes. Returns `None` if the file is too large to
    /// request.
    pub fn new(source: &Source<'_>, done: u64) -> Option<Self> {
        let piece = u32::try_from(done / PIECE).ok()?;
        let member = |node: &NodeId| Member {
            node: *node,
            lanes: MEMBER_REQUESTS_MAX,
            failures: 0,
            paused_until: None,
        };
        Some(Self {
            next: PieceId {
                model: source.model,
                file: u16::try_from(source.file).ok()?,
                piece,
            },
            count: u32::try_from(source.bytes.div_ceil(PIECE)).ok()?,
            ahead: piece,
            again: BTreeSet::new(),
            digests: BTreeMap::new(),
            ready: BTreeMap::new(),
            writing: 0,
            members: source.nodes.iter().map(member).collect(),
            open: Vec::new(),
            do_differ: false,
        })
    }

    /// The number of pieces in memory.
    pub fn held(&self) -> usize {
        self.ready.len() + self.writing as usize
    }

    /// Whether no members remain and all received pieces are written.
    pub fn is_exhausted(&self) -> bool {
        self.members.is_empty() && self.writing == 0
    }

    /// Whether any piece failed its digest check. Either the piece or the digest may have been
    /// wrong.
    pub const fn do_differ(&self) -> bool {
        self.do_differ
    }

    /// When [`Self::ask`] must next be called, even if no response arrives.
    pub fn due(&self) -> Option<Mono> {
        let late = self.open.iter().map(|open| open.since + QUESTION_WAIT);
        late.chain(self.members.iter().filter_map(|it| it.paused_until))
            .min()
    }

    /// Handles the response to a request from [`Self::ask`].
    pub fn on_answer(
        &mut self,
        now: Mono,
        peer: NodeId,
        about: FileQuestion,
        answer: MemberAnswer,
    ) {
        let is_it = |open: &PendingRequest| open.peer == peer && open.about == about;
        let Some(at) = self.open.iter().position(is_it) else {
            return;
        };
        let open = self.open.remove(at);
        match (about, answer) {
            (FileQuestion::Digests(from), MemberAnswer::Digests(all)) if !all.is_empty() => {
                self.digests.extend((from.piece..self.count).zip(all));
            }
            (FileQuestion::Piece(id), MemberAnswer::Piece(bytes, digest)) => {
                if self.digests.get(&id.piece) != Some(&digest) {
                    sometimes!(true, "downloader: a member sends a wrong piece");
                    self.again.insert(id.piece);
                    self.do_differ = true;
                    return self.leave_out(peer);
                }
                self.ready.insert(id.piece, bytes);
            }
            _ => return self.on_failed(now, open),
        }
        if let Some(member) = self.members.iter_mut().find(|it| it.node == peer) {
            // Only a piece resets the count, or a member that serves only digests would be retried
            // forever.
            if matches!(about, FileQuestion::Piece(_)) {
                member.failures = 0;
            }
            // Reduce concurrency on a slow link, where parallel requests would all time out.
            if now.since(open.since) > SLOW {
                member.lanes = (member.lanes - 1).max(1);
            }
        }
    }

    fn on_failed(&mut self, now: Mono, open: PendingRequest) {
        if let FileQuestion::Piece(id) = open.about {
            self.again.insert(id.piece);
        }
        let Some(member) = self.members.iter_mut().find(|it| it.node == open.peer) else {
            return;
        };
        if now.since(open.since) > SLOW {
            member.lanes = (member.lanes - 1).max(1);
        }
        // Requests that fail together count as one failure.
        if member.paused_until.is_none() {
            member.failures += 1;
            member.paused_until = Some(now + Micros(PAUSE.0 * u64::from(member.failures)));
        }
        if member.failures > FAILURES_MAX {
            sometimes!(true, "downloader: a member stops answering");
            self.leave_out(open.peer);
        }
    }

    fn leave_out(&mut self, peer: NodeId) {
        self.members.retain(|member| member.node != peer);
        for open in self.open.extract_if(.., |open| open.peer == peer) {
            if let FileQuestion::Piece(id) = open.about {
                self.again.insert(id.piece);
            }
        }
    }

    /// Takes the write operation for the next piece, if it has arrived.
    pub fn take(&mut self) -> Option<Operation> {
        let piece = self.next.piece;
        let bytes = self.ready.remove(&piece)?;
        self.digests.remove(&piece);
        self.next.piece += 1;
        self.writing += 1;
        Some(Operation::Append(u64::from(piece) * PIECE, bytes))
    }

    /// Records a written piece. The file now holds `done` of its total `bytes`.
    pub fn on_written(&mut self, done: u64, bytes: u64) {
        self.writing = self.writing.saturating_sub(1);
        let expected = u64::from(self.next.piece - self.writing) * PIECE;
        // The piece was short yet matched its digest, so the digests are bad too.
        if done < expected.min(bytes) {
            self.members.clear();
            self.open.clear();
            self.ready.clear();
        }
    }

    /// Expires timed-out requests and returns the new ones to send.
    pub fn ask(&mut self, now: Mono) -> Vec<(NodeId, FileQuestion)> {
        let is_late = |open: &PendingRequest| open.since + QUESTION_WAIT <= now;
        while let Some(at) = self.open.iter().position(is_late) {
            let late = self.open.remove(at);
            self.on_failed(now, late);
        }
        for member in &mut self.members {
            member.paused_until.take_if(|until| *until <= now);
        }
        let mut asked = Vec::new();
        while let Some(peer) = self.least_busy()
            && let Some(about) = self.next_question()
        {
            let since = now;
            self.open.push(PendingRequest { peer, about, since });
            asked.push((peer, about));
        }
        asked
    }

    fn least_busy(&self) -> Option<NodeId> {
        let load = |it: &Member| self.open.iter().filter(|open| open.peer == it.node).count();
        let is_free = |it: &&Member| it.paused_until.is_none() && load(it) < it.lanes;
        let free = self.members.iter().filter(is_free);
        let best = free.min_by_key(|it| (it.failures, load(it)))?;
        (self.open.len() < REQUESTS_MAX).then_some(best.node)
    }

    fn next_question(&mut self) -> Option<FileQuestion> {
        let (file, last) = (self.next, self.digests.last_key_value());
        let id = |piece| PieceId { piece, ..file };
        // Request digests early, because the member must read them from disk.
        let known = last.map_or(file.piece, |(last, _)| last + 1);
        let is_digesting =
            (self.open.iter()).any(|it| matches!(it.about, FileQuestion::Digests(_)));
        if !is_digesting && known < self.count && known < self.ahead.saturating_add(AHEAD) {
            return Some(FileQuestion::Digests(id(known)));
        }
        if let Some(piece) = self.again.pop_first() {
            return Some(FileQuestion::Piece(id(piece)));
        }
        let end = (file.piece - self.writing).saturating_add(AHEAD).min(known);
        (self.ahead < end).then(|| {
            self.ahead += 1;
            FileQuestion::Piece(id(self.ahead - 1))
        })
    }
}
