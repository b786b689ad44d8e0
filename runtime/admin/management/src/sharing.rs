//! What members may copy: the files of the models that this node serves, unless its user keeps them
//! back.

use driver_engine::Engines;
use driver_store::Database;
use driver_store::lending::LendingFiles;
use messages::gossip_store::{Setting, setting_row};
use messages::wire::files::{
    DIGESTS_MAX, FileAnswer, FileQuestion, FileRow, PARTS_MAX, PIECE_BYTES, PieceId, digest_of,
};
use messages::{Accepting, Digest, Label, List, NetworkId};
use models::BUILTIN;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

/// Why the setting `share-files` cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    /// The database cannot be read.
    #[error(transparent)]
    Home(#[from] driver_store::HomeError),
    /// Its row is not a setting.
    #[error("The setting for sharing model files is damaged. Set `share-files` again.")]
    Damaged,
}

/// Whether members of a network may copy models of the node with this database.
pub fn shares_files(database: &Database, network: NetworkId) -> Result<bool, SettingError> {
    let (key, _) = setting_row(network, &Setting::ShareFiles(true));
    let row = database.row(&key)?;
    let Some(row) = row else {
        return Ok(true);
    };
    match messages::read_whole(&row) {
        Some(Setting::ShareFiles(is_on)) => Ok(is_on),
        _ => Err(SettingError::Damaged),
    }
}

/// Whether members of a network may use the models.
fn serves_members(database: &Database, network: NetworkId) -> bool {
    let closed = [
        Setting::Accepting(Accepting::Busy),
        Setting::Suspended(messages::Suspended::All),
    ];
    closed.iter().all(|it| {
        let (key, value) = setting_row(network, it);
        database
            .row(&key)
            .is_ok_and(|row| row.as_deref() != value.as_deref())
    })
}

/// What decides which files members get.
#[derive(Clone, Copy, Debug)]
pub struct SharedFiles<'a> {
    /// It holds the settings of each network.
    pub database: &'a Database,
    /// Whether the user lends anything now.
    pub lending: &'a LendingFiles,
    /// The models that are served.
    pub engines: Option<&'a Engines>,
}

impl SharedFiles<'_> {
    /// Answers a member that these networks have admitted.
    #[must_use]
    pub fn answer(&self, networks: &[NetworkId], question: FileQuestion) -> FileAnswer {
        // What cannot be read is not allowed.
        let shares = |network: &NetworkId| {
            let serves = serves_members(self.database, *network);
            shares_files(self.database, *network).unwrap_or(false) && serves
        };
        if self.lending.terms().is_held {
            return refused("its owner has paused sharing");
        }
        if !networks.iter().any(shares) {
            return refused("its owner does not share model files");
        }
        let (FileQuestion::Files(id)
        | FileQuestion::Digests(PieceId { model: id, .. })
        | FileQuestion::Piece(PieceId { model: id, .. })) = question;
        let model = self.engines.and_then(|engines| engines.file(id));
        let is_theirs = |model: &models::ModelFile| {
            (networks.iter()).any(|it| model.placed_for.allows(*it) && shares(it))
        };
        match model.filter(|model| model.name != BUILTIN && is_theirs(model)) {
            None => refused("it does not serve this model"),
            // Another file may have taken the place of the one that was digested.
            Some(model) => match model.unchanged() {
                Ok(()) => {
                    let files: Vec<_> = model.parts_with_lengths().collect();
                    answer((&model.name, &files), model.unchanged_projector(), question)
                }
                Err(why) => refused(&why.to_string()),
            },
        }
    }
}

/// Answers a question about a model with this name and these files, each with its length. Its
/// projector comes last.
fn answer(
    (name, parts): (&str, &[(&Path, u64)]),
    projector: Option<(&Path, u64)>,
    question: FileQuestion,
) -> FileAnswer {
    let files = &[parts, projector.as_slice()].concat();
    let answer = match question {
        FileQuestion::Files(_) => Ok(FileAnswer::Files(rows(name, files, parts.len()))),
        FileQuestion::Digests(from) => digests(files, from).map(FileAnswer::Digests),
        FileQuestion::Piece(piece) => {
            let read = pieces(files, piece).and_then(|mut pieces| pieces.next().transpose());
            read.map(|piece| FileAnswer::Piece(piece.unwrap_or_default().into()))
        }
    };
    answer.unwrap_or_else(|error| refused(&error.to_string()))
}

fn refused(why: &str) -> FileAnswer {
    FileAnswer::Refused(Label::truncated(why))
}

/// The files under names that any folder takes. They may have others here: programs such as Ollama
/// name them by their digests. The first `count` are the model's own.
fn rows(model: &str, files: &[(&Path, u64)], count: usize) -> List<FileRow, PARTS_MAX> {
    let plain = |c: char| {
        if c.is_control() || messages::wire::files::NOT_IN_FILE_NAMES.contains(c) {
            '-'
        } else {
            c
        }
    };
    let model: String = model.trim_start_matches('.').chars().map(plain).collect();
    let model: Label<STEM_BYTES_MAX> = Label::truncated(&model);
    let row = |(at, (_, bytes)): (usize, &(&Path, u64))| {
        let name = match count {
            _ if at == count => format!("mmproj-{}.gguf", &*model),
            1 => format!("{}.gguf", &*model),
            _ => format!("{}-{:05}-of-{count:05}.gguf", &*model, at + 1),
        };
        FileRow {
            name: Label::truncated(&name),
            bytes: *bytes,
        }
    };
    List::truncated(files.iter().enumerate().map(row))
}

/// A model's name in that of its file, beside the number and the ending.
const STEM_BYTES_MAX: usize = 100;

fn digests(files: &[(&Path, u64)], from: PieceId) -> io::Result<List<Digest, DIGESTS_MAX>> {
    let pieces = pieces(files, from)?.take(DIGESTS_MAX);
    let digests = pieces.map(|piece| Ok(digest_of(&piece?)));
    Ok(List::truncated(digests.collect::<io::Result<Vec<_>>>()?))
}

fn pieces(
    files: &[(&Path, u64)],
    from: PieceId,
) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>> + use<>> {
    let (path, _) = files
        .get(usize::from(from.file))
        .ok_or(io::ErrorKind::NotFound)?;
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(u64::from(from.piece) * PIECE_BYTES as u64))?;
    let next = move || {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let read = (&mut file).take(PIECE_BYTES as u64).read_to_end(&mut piece);
        match read {
            Ok(0) => None,
            Ok(_) => Some(Ok(piece)),
            Err(error) => Some(Err(error)),
        }
    };
    Ok(std::iter::from_fn(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::ModelId;

    #[test]
    fn a_file_is_given_in_pieces_with_their_digests() {
        let path = std::env::temp_dir().join(format!("mesh-sharing-{}.gguf", std::process::id()));
        let bytes: Vec<u8> = (0..PIECE_BYTES + 7).map(|at| (at % 251) as u8).collect();
        std::fs::write(&path, &bytes).unwrap();
        let files = [(&*path, bytes.len() as u64)];
        let model = ModelId([0; 32]);
        let at = |file, piece| PieceId { model, file, piece };
        let row = FileRow {
            name: Label::truncated("my-tiny-1b.gguf"),
            bytes: bytes.len() as u64,
        };
        let rows = answer(("my/tiny:1b", &files), None, FileQuestion::Files(model));
        assert_eq!(rows, FileAnswer::Files(List::truncated([row])));
        let seeing = answer(("a", &files), Some((&path, 7)), FileQuestion::Files(model));
        let rows = [("a.gguf", bytes.len() as u64), ("mmproj-a.gguf", 7)];
        let rows = rows.map(|(name, bytes)| FileRow {
            name: Label::truncated(name),
            bytes,
        });
        assert_eq!(seeing, FileAnswer::Files(List::truncated(rows)));
        let (first, second) = bytes.split_at(PIECE_BYTES);
        let digests = |from| answer(("", &files), None, FileQuestion::Digests(at(0, from)));
        let both = List::truncated([first, second].map(digest_of));
        assert_eq!(digests(0), FileAnswer::Digests(both));
        let last = List::truncated([digest_of(second)]);
        assert_eq!(digests(1), FileAnswer::Digests(last));
        let piece = |file, piece| answer(("", &files), None, FileQuestion::Piece(at(file, piece)));
        assert_eq!(piece(0, 0), FileAnswer::Piece(first.to_vec().into()));
        assert_eq!(piece(0, 1), FileAnswer::Piece(second.to_vec().into()));
        assert_eq!(piece(0, 2), FileAnswer::Piece(Vec::new().into()));
        assert!(matches!(piece(1, 0), FileAnswer::Refused(_)));
        std::fs::remove_file(&path).unwrap();
    }
}
