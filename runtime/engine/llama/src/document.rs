//! A process that converts one document to text, or one image to JPEG. Inputs are untrusted and can
//! decompress to any size, so it runs unprivileged with a memory limit. The parent enforces the
//! timeout.

use super::{read_pieces, sandbox};
use models::ipc::pipes::Pipes;
use models::ipc::protocol::{FromChild, Setup};

/// Reads a document of `length` bytes from the parent, and keeps at most `most` bytes of its text.
pub(super) fn read(pipes: &Pipes, length: usize, most: usize) -> Result<FromChild, String> {
    sandbox::enter(&Setup::default());
    sandbox::limit_memory(MEMORY_MAX)?;
    let read = media::read_document(&read_pieces(pipes, length)?, most);
    Ok(read.map_or_else(undecodable, |it| FromChild::Document(it.text, it.left_out)))
}

/// Reads an image of `length` bytes from the parent and converts it to JPEG.
pub(super) fn convert_picture(pipes: &Pipes, length: usize) -> Result<FromChild, String> {
    sandbox::enter(&Setup::default());
    sandbox::limit_memory(MEMORY_MAX)?;
    let jpeg = media::to_jpeg(&read_pieces(pipes, length)?, SIDE_MAX);
    Ok(jpeg.map_or_else(undecodable, |it| FromChild::Picture(it.into())))
}

fn undecodable(why: media::Error) -> FromChild {
    FromChild::Undecodable(why.into())
}

/// The web UI scales other photos to this size too. The JPEG then fits in one frame.
const SIDE_MAX: u32 = 2_048;
/// Thirty times the largest file that a node accepts.
const MEMORY_MAX: u64 = 2 << 30;
