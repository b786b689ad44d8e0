//! Parses whisper.cpp model headers: a magic number followed by eleven hyperparameters.

use super::{Cache, GgufError, Header, Shape};
use messages::limits::TOKENS_MAX;

/// The slash prevents a clash with any llama.cpp architecture name.
pub(super) const ARCHITECTURE: &str = "openai/whisper";
pub(super) const HEAD_BYTES: u64 = 48;

/// Parses a Whisper header, or returns `None` for other formats. GGML language models have the same
/// magic number but different hyperparameters.
pub(super) fn header(head: &[u8], length: u64) -> Option<Result<Header, GgufError>> {
    let (numbers, _) = head.strip_prefix(b"lmgg")?.as_chunks();
    let numbers: Vec<u32> = numbers.iter().map(|it| u32::from_le_bytes(*it)).collect();
    let [51_864..=51_866, 1_500, width, _, layers, _, _, _, _, _, _] = numbers[..] else {
        return None;
    };
    // whisper.cpp would load a file without weights and then transcribe nothing.
    if length < LENGTH_MIN {
        return Some(Err(GgufError::Truncated));
    }
    Some(Ok(Header {
        architecture: ARCHITECTURE.to_owned(),
        name: None,
        basename: Some("whisper".to_owned()),
        finetune: None,
        context_length: TOKENS_MAX as u32,
        chat_template: None,
        tensors: 0,
        shape: Shape {
            block_count: layers,
            embedding_length: width,
            ..Shape::default()
        },
        cache: Cache::default(),
        causal: true,
        reserves: false,
        pooling_type: 0,
        split: None,
        summary: super::Summary::default(),
    }))
}

/// Half the size of the smallest model at four bits per weight.
const LENGTH_MIN: u64 = 10_000_000;

#[cfg(test)]
mod tests {
    use super::super::{GgufError, read_header};

    #[test]
    fn distinguishes_whisper_from_other_ggml_files() {
        let read = |vocabulary: u32, length| {
            let sizes = [vocabulary, 1_500, 384, 6, 4, 448, 384, 6, 4, 80, 1];
            let head = [*b"lmgg"].into_iter().chain(sizes.map(u32::to_le_bytes));
            let file: Vec<u8> = head.flatten().chain([0; 1_000]).collect();
            read_header(&file[..], length).map(|header| header.hears())
        };
        assert_eq!(read(51_865, 77_000_000), Ok(true));
        assert_eq!(read(51_865, 600_000), Err(GgufError::Truncated));
        assert!(matches!(
            read(32_000, 77_000_000),
            Err(GgufError::Foreign(_))
        ));
    }
}
