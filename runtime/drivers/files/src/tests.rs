//! Two drivers and their folders, without a network between them.

use super::*;
use host::Locked;
use messages::wire::files::{PIECE_BYTES, PieceId};
use std::sync::Mutex;
use std::time::Duration;

const SENDER: NodeId = NodeId([1; 32]);
const RECEIVER: NodeId = NodeId([2; 32]);
const KEY: Key = Key([7; 4]);

struct Pair {
    folder: PathBuf,
    sender: Files,
    receiver: Files,
    /// The pieces that were asked for.
    asked: Arc<Mutex<Vec<u32>>>,
    content: Vec<u8>,
    source: Source,
    remote: Remote,
}

impl Pair {
    fn new(name: &str, length: usize) -> Self {
        let folder = std::env::temp_dir().join(format!("mesh-files-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(folder.join("uploads/1")).unwrap();
        let content = Vec::from_iter((0..length).map(|at| u8::try_from(at % 251).unwrap()));
        let path = folder.join("uploads/1/a.bin");
        fs::write(&path, &content).unwrap();
        let (shares, asked) = (Arc::<Shares>::default(), Arc::<Mutex<Vec<_>>>::default());
        let (theirs, log) = (Arc::clone(&shares), Arc::clone(&asked));
        let fetch = move |_, question| {
            if let FileQuestion::Piece(id) = question {
                log.locked().push(id.piece);
            }
            let refused = || FileAnswer::Refused(messages::Label::truncated("not shared"));
            theirs.answer(RECEIVER, question).unwrap_or_else(refused)
        };
        let config = FilesConfig {
            received: folder.join("received"),
            uploads: folder.join("uploads"),
            shares,
            fetch: Arc::new(fetch),
            clock: Clock::start(),
        };
        let [mut sender, receiver] = [(); 2].map(|()| Files::new(config.clone()));
        let source = shares::inspect(path.to_str().unwrap()).unwrap();
        (sender.handle(Request::Share(KEY, source.clone(), RECEIVER))).unwrap();
        let remote = Remote {
            node: SENDER,
            key: KEY,
            bytes: source.bytes,
        };
        Self {
            folder,
            sender,
            receiver,
            asked,
            content,
            source,
            remote,
        }
    }

    fn copy(&mut self) -> Result<Reply, Error> {
        loop {
            match self.receiver.handle(Request::Copy(self.remote)) {
                Ok(Reply::Copying(_)) => std::thread::sleep(Duration::from_millis(5)),
                ended => return ended,
            }
        }
    }

    fn keep(&mut self, name: &str) -> PathBuf {
        let kept = (self.receiver).handle(Request::Keep(self.remote, name.to_owned()));
        let Ok(Reply::Kept(path)) = kept else {
            panic!("{kept:?}")
        };
        path.into()
    }

    fn piece(&self, peer: NodeId) -> Option<FileAnswer> {
        let (model, file, piece) = (id_of(KEY), 0, 0);
        let question = FileQuestion::Piece(PieceId { model, file, piece });
        self.sender.config.shares.answer(peer, question)
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

#[test]
fn a_file_stays_in_its_folder_replaces_nothing_and_is_kept_once() {
    for length in [0, 5, PIECE_BYTES, 2 * PIECE_BYTES + 1] {
        let mut pair = Pair::new("kept", length);
        assert_eq!(pair.copy(), Ok(Reply::Copied));
        let received = pair.folder.join("received");
        fs::write(received.join("a.txt"), "mine").unwrap();
        for _ in 0..2 {
            assert_eq!(pair.keep("../a.txt"), received.join("a (2).txt"));
        }
        assert!(fs::read(received.join("a (2).txt")).unwrap() == pair.content);
        assert_eq!(fs::read(received.join("a.txt")).unwrap(), b"mine");
        assert_eq!(fs::read_dir(received).unwrap().count(), 2);
    }
}

#[test]
fn a_copy_continues_after_the_last_good_piece() {
    let mut pair = Pair::new("resumed", 4 * PIECE_BYTES + 9);
    let mut left = pair.content[..3 * PIECE_BYTES + 5].to_vec();
    left[2 * PIECE_BYTES + 1] ^= 1;
    fs::create_dir(pair.folder.join("received")).unwrap();
    fs::write(pair.receiver.part(pair.remote), left).unwrap();
    assert_eq!(pair.copy(), Ok(Reply::Copied));
    pair.asked.locked().sort_unstable();
    assert_eq!(*pair.asked.locked(), [2, 3, 4]);
    assert!(fs::read(pair.keep("a")).unwrap() == pair.content);
}

#[test]
fn a_sender_cannot_write_more_or_less_than_it_has_offered() {
    for offered in [10, 1_000] {
        let mut pair = Pair::new("sizes", 100);
        pair.remote.bytes = offered;
        assert!(matches!(pair.copy(), Err(Error::Interrupted(_))));
        let part = pair.receiver.part(pair.remote);
        assert_eq!(fs::metadata(&part).unwrap().len(), 0);
        pair.receiver.handle(Request::Discard(pair.remote)).unwrap();
        assert!(!part.exists());
    }
    let mut pair = Pair::new("huge", 100);
    pair.remote.bytes = u64::MAX;
    assert!(matches!(pair.copy(), Err(Error::Disk(why)) if why.contains("disk space")));
}

#[test]
fn only_one_member_reads_a_file_and_only_while_it_is_shared_and_unchanged() {
    let mut pair = Pair::new("shared", 100);
    assert!(matches!(pair.piece(RECEIVER), Some(FileAnswer::Piece(_))));
    assert_eq!(pair.piece(SENDER), None);
    fs::write(&pair.source.path, "something else").unwrap();
    assert!(matches!(pair.piece(RECEIVER), Some(FileAnswer::Refused(_))));
    let again = Request::Share(KEY, pair.source.clone(), RECEIVER);
    assert_eq!(pair.sender.handle(again.clone()), Err(Error::Changed));
    fs::remove_file(&pair.source.path).unwrap();
    assert!(matches!(
        pair.sender.handle(again),
        Err(Error::Interrupted(_))
    ));
    (pair
        .sender
        .handle(Request::Unshare(KEY, pair.source.clone())))
    .unwrap();
    assert_eq!(pair.piece(RECEIVER), None);
    assert!(!pair.folder.join("uploads/1").exists());

    let own = pair.folder.join("own.txt");
    fs::write(&own, "mine").unwrap();
    let source = shares::inspect(own.to_str().unwrap()).unwrap();
    pair.sender.handle(Request::Unshare(KEY, source)).unwrap();
    assert!(own.exists(), "only uploads are deleted");
    let folder = shares::inspect(pair.folder.to_str().unwrap());
    assert!(matches!(folder, Err(Error::Disk(why)) if why.contains("is a folder")));
}
