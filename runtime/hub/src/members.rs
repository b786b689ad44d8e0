//! The files of a model from members of a network who serve it: several of them at once.
//!
//! Each piece is compared with the digest that the first of them names for it, so that pieces of
//! different members fit together. Whether the whole is the right model is known at its end.

use bytes::Bytes;
use messages::wire::files::{FileAnswer, FileQuestion, FileRow, PIECE_BYTES, PieceId, digest_of};
use messages::{Digest, ModelId, NodeId};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

/// Asks a member. The error is a sentence for users.
pub type Ask = dyn Fn(NodeId, FileQuestion) -> Result<FileAnswer, String> + Send + Sync;

/// Members who have the same files.
pub struct Members {
    ask: Arc<Ask>,
    model: ModelId,
    /// The model's files, in order.
    pub files: Vec<FileRow>,
    /// Who has them.
    pub nodes: Vec<NodeId>,
    transfer: Option<Transfer>,
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Members({:?})", self.nodes)
    }
}

impl Members {
    /// Asks members for the files of a model. Those who have other files than most are left out.
    ///
    /// # Errors
    /// The last member's reason, if none gives them.
    pub fn find(ask: Arc<Ask>, model: ModelId, asked: &[NodeId]) -> Result<Self, String> {
        let mut why = "no member serves it".to_owned();
        let mut found: Vec<(Vec<FileRow>, Vec<NodeId>)> = Vec::new();
        for node in asked {
            match ask(*node, FileQuestion::Files(model)) {
                Ok(FileAnswer::Files(rows)) if rows.iter().all(is_safe) && !rows.is_empty() => {
                    let lengths = |rows: &[FileRow]| {
                        let lengths = rows.iter().map(|row| row.bytes);
                        lengths.collect::<Vec<u64>>()
                    };
                    let mut known = found.iter_mut();
                    match known.find(|(files, _)| lengths(files) == lengths(&rows)) {
                        Some((_, nodes)) => nodes.push(*node),
                        None => found.push((rows.to_vec(), vec![*node])),
                    }
                }
                Ok(FileAnswer::Refused(reason)) => why = reason.to_string(),
                Ok(_) => why = "its answer is none".to_owned(),
                Err(reason) => why = reason,
            }
        }
        let largest = found.into_iter().max_by_key(|(_, nodes)| nodes.len());
        let (files, nodes) = largest.ok_or(why)?;
        Ok(Self {
            ask,
            model,
            files,
            nodes,
            transfer: None,
        })
    }

    /// The same files from one of these members alone: one of them may have named wrong digests.
    #[must_use]
    pub fn only(&self, node: NodeId) -> Self {
        Self {
            ask: Arc::clone(&self.ask),
            model: self.model,
            files: self.files.clone(),
            nodes: vec![node],
            transfer: None,
        }
    }

    /// What follows this byte of a file, up to the end of a piece. Nothing once no member gives it,
    /// or none has for this time.
    pub(crate) fn read(
        &mut self,
        file: usize,
        from: u64,
        patience: Option<Duration>,
    ) -> Option<Bytes> {
        let piece = u32::try_from(from / PIECE_BYTES as u64).ok()?;
        let is_next = |it: &&mut Transfer| it.file == file && it.next == piece;
        if self.transfer.as_mut().filter(is_next).is_none() {
            let bytes = self.files.get(file)?.bytes;
            let count = u32::try_from(bytes.div_ceil(PIECE_BYTES as u64)).ok()?;
            let first = PieceId {
                model: self.model,
                file: u16::try_from(file).ok()?,
                piece,
            };
            self.transfer = Some(Transfer::begin(&self.ask, &self.nodes, first, count));
        }
        let piece = self.transfer.as_mut()?.take(patience)?;
        let within = usize::try_from(from % PIECE_BYTES as u64).ok()?;
        (within < piece.len()).then(|| piece.slice(within..))
    }
}

/// Whether a member's name of a file can be one in this home's folder.
fn is_safe(row: &FileRow) -> bool {
    let is_plain = |c: char| !c.is_control() && !"/\\:*?\"<>|".contains(c);
    let name = &*row.name;
    name.chars().all(is_plain) && !name.starts_with('.') && name.ends_with(".gguf")
}

/// The pieces of one file, which threads fetch ahead.
struct Transfer {
    file: usize,
    /// The piece that is taken next.
    next: u32,
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// The piece that is asked for next.
    ahead: u32,
    /// The piece that is taken next.
    taken: u32,
    /// The number of pieces of the file.
    count: u32,
    /// Pieces that one member did not give, for another one.
    again: Vec<u32>,
    digests: BTreeMap<u32, Digest>,
    /// Whether somebody asks for digests.
    is_digesting: bool,
    ready: BTreeMap<u32, Bytes>,
    /// Threads that still fetch.
    lanes: usize,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let woken = self.changed.wait(state);
        woken.unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transfer {
    fn begin(ask: &Arc<Ask>, nodes: &[NodeId], first: PieceId, count: u32) -> Self {
        let lanes: Vec<(NodeId, usize)> = (0..LANES)
            .flat_map(|lane| nodes.iter().map(move |node| (*node, lane)))
            .take(LANES_ALL)
            .collect();
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                ahead: first.piece,
                taken: first.piece,
                count,
                again: Vec::new(),
                digests: BTreeMap::new(),
                is_digesting: false,
                ready: BTreeMap::new(),
                lanes: lanes.len(),
            }),
            changed: Condvar::new(),
        });
        for (node, lane) in lanes {
            let (shared, ask) = (Arc::clone(&shared), Arc::clone(ask));
            thread::spawn(move || {
                fetch(&shared, &*ask, (node, lane), first);
                shared.state().lanes -= 1;
                shared.changed.notify_all();
            });
        }
        Self {
            file: usize::from(first.file),
            next: first.piece,
            shared,
        }
    }

    /// The next piece, once it is there.
    fn take(&mut self, patience: Option<Duration>) -> Option<Bytes> {
        let begun = now();
        let mut state = self.shared.state();
        loop {
            if let Some(piece) = state.ready.remove(&self.next) {
                self.next += 1;
                state.taken = self.next;
                self.shared.changed.notify_all();
                return Some(piece);
            }
            if state.lanes == 0 || patience.is_some_and(|most| begun.elapsed() > most) {
                return None;
            }
            let woken = self.shared.changed.wait_timeout(state, PAUSE);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Drop for Transfer {
    /// Its threads end after their questions.
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.count = 0;
        state.again.clear();
        self.shared.changed.notify_all();
    }
}

/// Fetches pieces from one member until all are there, or it gives no more.
fn fetch(shared: &Shared, ask: &Ask, (node, lane): (NodeId, usize), first: PieceId) {
    let mut failures = 0;
    while let Some(next) = next(shared) {
        let begun = now();
        // Who names no digests holds up all others.
        let mut is_wrong = matches!(next, Next::Digests(_));
        let is_done = match next {
            Next::Digests(piece) => {
                let answer = ask(node, FileQuestion::Digests(PieceId { piece, ..first }));
                let mut state = shared.state();
                state.is_digesting = false;
                match answer {
                    Ok(FileAnswer::Digests(digests)) if !digests.is_empty() => {
                        state.digests.extend((piece..).zip(digests.iter().copied()));
                        is_wrong = false;
                        true
                    }
                    Ok(_) | Err(_) => false,
                }
            }
            Next::Piece(piece, digest) => {
                let answer = ask(node, FileQuestion::Piece(PieceId { piece, ..first }));
                match answer {
                    Ok(FileAnswer::Piece(bytes)) if digest_of(&bytes) == digest => {
                        shared.state().ready.insert(piece, bytes);
                        true
                    }
                    answer => {
                        is_wrong = matches!(answer, Ok(FileAnswer::Piece(_)));
                        shared.state().again.push(piece);
                        false
                    }
                }
            }
        };
        shared.changed.notify_all();
        failures = if is_done { 0 } else { failures + 1 };
        // Two pieces at once over a slow line would both come too late.
        let is_slow = lane > 0 && begun.elapsed() > SLOW;
        if is_wrong || failures > FAILURES_MAX || is_slow {
            return;
        }
        sleep(PAUSE * failures);
    }
}

/// What to ask for next.
enum Next {
    /// Digests from this piece on.
    Digests(u32),
    Piece(u32, Digest),
}

fn next(shared: &Shared) -> Option<Next> {
    let mut state = shared.state();
    loop {
        if state.taken >= state.count {
            return None;
        }
        // Digests are read from the member's disk, so one of the threads asks for them in time.
        let known = state
            .digests
            .last_key_value()
            .map_or(state.taken, |(last, _)| last + 1);
        if !state.is_digesting && known < state.count && known < state.ahead + AHEAD {
            state.is_digesting = true;
            return Some(Next::Digests(known));
        }
        let is_free = state.ahead < state.count && state.ahead < state.taken + AHEAD;
        let wanted = state.again.last().copied();
        let piece = wanted.or_else(|| is_free.then_some(state.ahead));
        let digest = piece.and_then(|piece| Some((piece, *state.digests.get(&piece)?)));
        if let Some((piece, digest)) = digest {
            match wanted {
                Some(_) => drop(state.again.pop()),
                None => state.ahead += 1,
            }
            return Some(Next::Piece(piece, digest));
        }
        // A member may yet fail at the pieces that others fetch.
        state = shared.wait(state);
    }
}

#[expect(clippy::disallowed_methods, reason = "a download measures its speed")]
fn now() -> Instant {
    Instant::now()
}

/// Questions to one member at a time: while one piece is on its way, others are read, compared and
/// written.
const LANES: usize = 6;
/// Questions to all members at a time: the node takes 32 commands at once.
const LANES_ALL: usize = 12;
/// Pieces in memory.
const AHEAD: u32 = 24;
/// Questions in a row that a member does not answer.
const FAILURES_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_secs(1);
/// A piece takes less unless the line is slow, or its owner's answers go first.
const SLOW: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Label, List};

    const MODEL: ModelId = ModelId([7; 32]);

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 32])
    }

    fn content() -> Vec<u8> {
        let bytes = (0..40 * PIECE_BYTES as u32 + 9).step_by(1);
        bytes.map(|at| (at / 4_093) as u8).collect()
    }

    /// Members with one file. `change` may spoil an answer of one of them.
    fn members(
        nodes: &[u8],
        change: impl Fn(u8, u32, FileAnswer) -> Result<FileAnswer, String> + Send + Sync + 'static,
    ) -> Members {
        let content = content();
        let ask = move |node: NodeId, question| {
            let row = FileRow {
                name: Label::truncated("a.gguf"),
                bytes: content.len() as u64,
            };
            let pieces = |from: u32| content.chunks(PIECE_BYTES).skip(from as usize);
            match question {
                FileQuestion::Files(_) => Ok(FileAnswer::Files(List::truncated([row]))),
                FileQuestion::Digests(at) => {
                    let digests = pieces(at.piece).take(16).map(digest_of);
                    Ok(FileAnswer::Digests(List::truncated(digests)))
                }
                FileQuestion::Piece(at) => {
                    let piece = pieces(at.piece).next().unwrap().to_vec();
                    change(node.0[0], at.piece, FileAnswer::Piece(piece.into()))
                }
            }
        };
        let nodes: Vec<NodeId> = nodes.iter().map(|byte| node(*byte)).collect();
        Members::find(Arc::new(ask), MODEL, &nodes).unwrap()
    }

    fn read_from(members: &mut Members, from: usize) -> Vec<u8> {
        let mut found = Vec::new();
        let all = content().len();
        while from + found.len() < all {
            match members.read(0, (from + found.len()) as u64, None) {
                Some(piece) => found.extend(piece),
                None => break,
            }
        }
        found
    }

    #[test]
    fn pieces_of_several_members_are_one_file_from_any_byte_on() {
        let mut members = members(&[1, 2, 3], |_, _, answer| Ok(answer));
        assert!(read_from(&mut members, 0) == content());
        let from = 3 * PIECE_BYTES + 5;
        assert!(read_from(&mut members, from) == content()[from..]);
    }

    #[test]
    fn others_go_on_for_a_member_that_gives_wrong_pieces() {
        let mut members = members(&[1, 2], |node, _, answer| {
            let wrong = FileAnswer::Piece(vec![0; 5].into());
            Ok(if node == 2 { wrong } else { answer })
        });
        assert!(read_from(&mut members, 0) == content());
    }

    #[test]
    fn what_no_member_gives_is_left_to_others() {
        let mut members = members(&[1], |_, piece, answer| match piece {
            0..20 => Ok(answer),
            _ => Ok(FileAnswer::Piece(vec![1].into())),
        });
        let found = read_from(&mut members, 0);
        assert!(found == content()[..20 * PIECE_BYTES]);
    }

    #[test]
    fn a_name_stays_in_its_folder() {
        let row = |name: &str| FileRow {
            name: Label::truncated(name),
            bytes: 1,
        };
        assert!(is_safe(&row("Qwen3 Ü-00001-of-00002.gguf")));
        for name in [
            "../a.gguf",
            "a\\b.gguf",
            "C:a.gguf",
            ".a.gguf",
            "a.exe",
            "",
            "a\n.gguf",
        ] {
            assert!(!is_safe(&row(name)), "{name}");
        }
    }

    #[test]
    fn who_gives_nothing_says_why() {
        let ask = |_, _| {
            Ok(FileAnswer::Refused(Label::truncated(
                "its user keeps its files",
            )))
        };
        let why = Members::find(Arc::new(ask), MODEL, &[node(1)]).err();
        assert_eq!(why.as_deref(), Some("its user keeps its files"));
    }
}
