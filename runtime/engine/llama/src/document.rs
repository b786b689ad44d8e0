//! A process that turns one document into text, or one picture into a JPEG. Files come from
//! anywhere, and can unpack to any size, so it has no privileges and a limit of memory. Its parent
//! limits the time.

use super::{read_pieces, sandbox};
use models::ipc::pipes::Pipes;
use models::ipc::protocol::{FromChild, Setup};

/// Reads a document of `length` bytes from the parent, and keeps at most `most` bytes of its text.
pub(super) fn read(pipes: &Pipes, length: usize, most: usize) -> Result<FromChild, String> {
    sandbox::enter(&Setup::default());
    sandbox::limit_memory(MEMORY_MAX)?;
    let read = media::read_document(&read_pieces(pipes, length)?, most).map_err(String::from);
    Ok(FromChild::Document(read.map(|it| (it.text, it.left_out))))
}

/// Reads a picture of `length` bytes from the parent.
pub(super) fn convert_picture(pipes: &Pipes, length: usize) -> Result<FromChild, String> {
    sandbox::enter(&Setup::default());
    sandbox::limit_memory(MEMORY_MAX)?;
    let jpeg = media::to_jpeg(&read_pieces(pipes, length)?, SIDE_MAX).map_err(String::from);
    Ok(FromChild::Picture(jpeg.map(Into::into)))
}

/// The page scales other photos to this size too. The JPEG then fits into one frame.
const SIDE_MAX: u32 = 2_048;
/// Thirty times the largest file that a node takes.
const MEMORY_MAX: u64 = 2 << 30;
