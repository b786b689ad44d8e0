//! Identifies non-GGUF files by their leading bytes.

use super::GgufError;
use super::facts::Source;
use std::io::Read;

/// Returns an error naming the file's format. Reads at most [`HEAD_BYTES`] after `magic`.
pub(super) fn name<R: Read>(
    magic: Vec<u8>,
    source: &mut Source<R>,
) -> Result<GgufError, GgufError> {
    let head = [magic, source.some(HEAD_BYTES)?].concat();
    // Fewer than four bytes cannot identify a format.
    let kind = kind(&head, source.length).filter(|_| head.len() >= 4);
    Ok(kind.map_or(GgufError::NotGguf, GgufError::Foreign))
}

fn kind(head: &[u8], length: u64) -> Option<&'static str> {
    if let Some((_, kind)) = MAGICS.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Some(kind);
    }
    if head.iter().all(|byte| *byte == 0) {
        return Some(
            "begins with nothing but zeros. Wait for its download to finish, or download it again",
        );
    }
    if head.starts_with(b"PK\x03\x04") {
        // A PyTorch checkpoint is a zip archive whose first entry is its pickle.
        let is_checkpoint = head.windows(8).any(|part| part == b"data.pkl");
        return Some(if is_checkpoint { PYTORCH } else { PACKED });
    }
    if is_safetensors(head, length) {
        return Some(
            "is a safetensors file. Download the model in the GGUF format. You can also convert \
             it with llama.cpp's `convert_hf_to_gguf.py`",
        );
    }
    let text = text(head)?;
    let start = text.trim_start_matches('\u{feff}').trim_start();
    let is_page = start.starts_with('<') && {
        let start = start.to_ascii_lowercase();
        start.contains("<!doctype html") || start.contains("<html")
    };
    Some(if is_page {
        "is a web page. Download the file itself: on Hugging Face, its address has /resolve/ in \
         place of /blob/"
    } else {
        "is a text file. If it was downloaded, the text may say why the server sent no model"
    })
}

/// Whether the file starts with a length-prefixed JSON header.
fn is_safetensors(head: &[u8], length: u64) -> bool {
    head.split_first_chunk()
        .is_some_and(|(size, json)| u64::from_le_bytes(*size) < length && json.starts_with(b"{"))
}

/// Decodes the bytes as text, or returns `None` if they look binary.
fn text(head: &[u8]) -> Option<&str> {
    let text = match std::str::from_utf8(head) {
        Ok(text) => text,
        // The last character may be cut off.
        Err(error) if error.error_len().is_none() => {
            std::str::from_utf8(&head[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_text = |letter: char| !letter.is_control() || letter.is_ascii_whitespace();
    text.chars().all(is_text).then_some(text)
}

/// Bytes to sniff from a non-GGUF file: enough to get past a web page's leading comments.
const HEAD_BYTES: u64 = 512;
const PYTORCH: &str = "is a PyTorch file. Download the model in the GGUF format. You can also \
    convert it with llama.cpp's `convert_hf_to_gguf.py`";
const PACKED: &str = "is an archive. Unpack it first";
const GGML: &str = "is a GGML file, the format before GGUF. Download the model in the GGUF format";
const MAGICS: [(&[u8], &str); 10] = [
    (
        b"version https://git-lfs",
        "is a Git LFS pointer. Download the file itself. You can also run `git lfs pull` in its \
         repository",
    ),
    // Pickle protocol 2, PyTorch's format before zip archives.
    (b"\x80\x02", PYTORCH),
    (b"\x1f\x8b", PACKED),
    (b"\x28\xb5\x2f\xfd", PACKED),
    (b"\xfd7zXZ", PACKED),
    (b"7z\xbc\xaf", PACKED),
    // `ggml`, `ggmf`, `ggjt` and `ggla` as little-endian 32-bit integers.
    (b"lmgg", GGML),
    (b"fmgg", GGML),
    (b"tjgg", GGML),
    (b"algg", GGML),
];
