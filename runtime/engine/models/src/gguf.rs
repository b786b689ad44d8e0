//! Parses and validates GGUF headers in safe Rust before llama.cpp opens the file.
//!
//! Every count, length and offset is checked against the file size before reading or allocating.
//! Passing only proves that the file is well-formed: the model may still fail in the engine
//! process, or crash it.

mod architectures;
mod cache;
mod facts;
mod foreign;
mod layout;
mod stages;
mod summary;
mod view;
mod whisper;

#[cfg(test)]
pub(crate) mod forge;
#[cfg(test)]
mod tests;

pub use architectures::ARCHITECTURES;
pub use cache::window_of;
pub use cache::{Cache, CacheType, Sequences};
pub use layout::{Layout, Table};
pub use stages::sample;
pub use summary::Summary;
pub use view::Reader;
pub use view::View;

use facts::{Metadata, Source};
use layout::{Pair, Tensor};
use messages::wire::stage::Sample;
use std::collections::BTreeSet;
use std::io::Read;
use view::Piece;

/// The metadata of a GGUF file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// `general.architecture`: the model architecture.
    pub architecture: String,
    /// `general.name`.
    pub name: Option<String>,
    /// `general.basename`: the model family.
    pub basename: Option<String>,
    /// `general.finetune`: the task that the model was fine-tuned for.
    pub finetune: Option<String>,
    /// `<architecture>.context_length`: the training context length in tokens.
    pub context_length: u32,
    /// `tokenizer.chat_template`.
    pub chat_template: Option<String>,
    /// The number of tensors.
    pub tensors: usize,
    /// The model's dimensions.
    pub shape: Shape,
    /// The memory cost of its context.
    pub cache: Cache,
    /// `<architecture>.attention.causal`: whether attention is causal. Defaults to true.
    pub causal: bool,
    /// Whether each slot reserves memory regardless of request length, for recurrent state or a
    /// sliding window.
    pub reserves: bool,
    /// `<architecture>.pooling_type`, as llama.cpp's enum value. Defaults to 0 (no pooling), or to
    /// rank pooling for an encoder with a classifier.
    pub pooling_type: u32,
    /// The file's position in a multi-part model, or `None` for a single-file model.
    pub split: Option<Split>,
    /// The details shown in model listings.
    pub summary: Summary,
}

/// A model's dimensions as declared in its file. Missing values are 0, or `None` if llama.cpp
/// derives them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shape {
    /// `<architecture>.block_count`: the number of layers.
    pub block_count: u32,
    /// `<architecture>.embedding_length`: the hidden size.
    pub embedding_length: u32,
    /// `<architecture>.attention.head_count`, the maximum over all layers.
    pub head_count: u32,
    /// `<architecture>.attention.head_count_kv`, the maximum over all layers. Defaults to the head
    /// count.
    pub head_count_kv: Option<u32>,
    /// `<architecture>.attention.key_length`: the key dimension per head. Defaults to the hidden
    /// size divided by the head count.
    pub key_length: Option<u32>,
    /// `<architecture>.attention.value_length`: the value dimension per head. Defaults to the
    /// hidden size divided by the head count.
    pub value_length: Option<u32>,
}

/// The attention shape, which determines whether a device supports flash attention.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Heads {
    /// The key dimension per head.
    pub key: u32,
    /// The value dimension per head.
    pub value: u32,
    /// The number of query heads per KV head.
    pub group: u32,
}

/// A file's position in a multi-part model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Split {
    /// `split.no`: the zero-based part index.
    pub number: u16,
    /// `split.count`: the number of parts.
    pub count: u16,
    /// `split.tensors.count`: the total number of tensors in all parts.
    pub tensors: Option<u32>,
}

/// The reason for rejecting a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GgufError {
    /// The file is empty.
    #[error("the file is empty. {DOWNLOAD_AGAIN}")]
    Empty,
    /// The file ends inside its header.
    #[error("the file ends inside its header. {DOWNLOAD_AGAIN}")]
    Truncated,
    /// Reading the file failed.
    #[error("the file cannot be read: {0}")]
    Unreadable(String),
    /// The file has an unknown format.
    #[error("this is not a GGUF file: it does not begin with GGUF")]
    NotGguf,
    /// The file has a known format other than GGUF. The text tells the user what to do.
    #[error("this is not a GGUF file: it {0}")]
    Foreign(&'static str),
    /// The file is an unsupported kind of GGUF.
    #[error("this GGUF file is not supported: {0}")]
    Unsupported(String),
    /// The file is inconsistent or violates the format.
    #[error("the GGUF file is damaged: {0}")]
    Damaged(String),
}

impl Header {
    /// Whether this is a speech-to-text model.
    #[must_use]
    pub fn hears(&self) -> bool {
        self.architecture == whisper::ARCHITECTURE
    }

    /// Whether the file has usable multi-token prediction layers.
    #[must_use]
    pub fn has_mtp_head(&self) -> bool {
        self.cache.head_bytes_per_token > 0 || self.architecture == "gemma4-assistant"
    }

    /// Whether this is a reranking model.
    #[must_use]
    pub fn reranks(&self) -> bool {
        self.pooling_type == POOLING_RANK && self.architecture != "clef"
    }

    /// Whether this is an embedding model, judging by the architecture, `attention.causal` and
    /// `pooling_type` as the pinned llama.cpp does. Unknown architectures count as generative.
    ///
    /// # Errors
    /// If the model neither embeds nor generates text, returns a description phrased to follow its
    /// name and a colon. Of these, only rerankers ([`Self::reranks`]) are served.
    pub fn embeds(&self) -> Result<bool, &'static str> {
        let embeds = match self.architecture.as_str() {
            "bert" | "modern-bert" | "nomic-bert" | "nomic-bert-moe" | "neo-bert"
            | "jina-bert-v2" | "jina-bert-v3" | "eurobert" | "t5encoder" | "gemma-embedding"
            | "llama-embed" => true,
            "clef" => return Err(RANKING),
            "dream" | "llada" | "llada-moe" | "rnd1" => return Err(DIFFUSION),
            "t5" => return Err(REWRITING),
            "wavtokenizer-dec" | "qwen3tts" | "pockettts" => return Err(SPEECH),
            "eagle3" | "dflash" | "gemma4-assistant" => return Err(DRAFTING),
            _ => false,
        };
        // Embedding and reranking models may use generative architectures, so check the pooling
        // type.
        match self.pooling_type {
            POOLING_RANK => Err(RANKING),
            POOLING_MEAN..=POOLING_LAST => Ok(true),
            _ => Ok(embeds || !self.causal),
        }
    }
}

impl Shape {
    /// The key and value dimensions per head.
    pub fn head_lengths(&self) -> (u32, u32) {
        let share = self.embedding_length.checked_div(self.head_count);
        let share = share.unwrap_or_default();
        (
            self.key_length.unwrap_or(share),
            self.value_length.unwrap_or(share),
        )
    }

    /// The attention shape.
    pub fn heads(&self) -> Heads {
        let (key, value) = self.head_lengths();
        let group = self
            .head_count_kv
            .and_then(|it| self.head_count.checked_div(it));
        Heads {
            key,
            value,
            group: group.unwrap_or(1).max(1),
        }
    }
}

/// Reads and validates the header of a single-file model or first part of `length` bytes. Whisper
/// models have their own format, from which a header is synthesised.
pub fn read_header(mut file: impl Read, length: u64) -> Result<Header, GgufError> {
    let mut head = Vec::new();
    let mut beginning = file.by_ref().take(length.min(whisper::HEAD_BYTES));
    beginning.read_to_end(&mut head)?;
    if let Some(header) = whisper::header(&head, length) {
        return header;
    }
    let Parsed { facts, tensors, .. } = read(head.chain(file), length)?;
    let mut header = facts.header(tensors.len())?;
    header.summary.parameters = parameters_of(&tensors);
    // Without an output matrix, the embeddings are tied and serve as one.
    let place = |name| tensors.iter().position(|it| it.name == name);
    if let Some(table) = place(layout::OUTPUT).and_then(|_| place(layout::EMBEDDINGS)) {
        header.summary.table_parameters = parameters_of(&tensors[table..=table]);
    }
    // Most reranker files omit the pooling type, which llama.cpp's server takes from a flag.
    let is_classifier = |tensor: &Tensor| CLASSIFIERS.contains(&&*tensor.name);
    let names_none = !(POOLING_MEAN..=POOLING_RANK).contains(&header.pooling_type);
    if names_none && header.embeds() == Ok(true) && tensors.iter().any(is_classifier) {
        header.pooling_type = POOLING_RANK;
    }
    // llama.cpp's converter drops the pooler, and llama.cpp then scores without it.
    let [pooler, output] = CLASSIFIERS.map(place);
    if header.reranks() && header.architecture == "bert" && output.is_some() && pooler.is_none() {
        let why = "this reranker was converted without its pooling layer, so its scores would \
                   be wrong. Choose another one, such as bge-reranker-v2-m3";
        return Err(GgufError::Unsupported(why.to_owned()));
    }
    Ok(header)
}

fn parameters_of(tensors: &[Tensor]) -> u64 {
    let counts = tensors.iter().map(|it| it.shape.iter().product::<u64>());
    counts.fold(0, u64::saturating_add)
}

/// Validates a projector's header. Returns the target model's hidden size, 0 if unspecified, or
/// `None` if the file is not a vision projector.
pub(crate) fn read_projector(file: impl Read, length: u64) -> Option<u32> {
    let facts = read(file, length).ok()?.facts;
    let width = facts.number("clip.vision.projection_dim").unwrap_or(0);
    (facts.number("clip.has_vision_encoder") == Some(1)).then_some(width)
}

/// Validates the header of any part of a multi-part model, and returns its position and tensor
/// count. Only the first part has model metadata.
pub fn read_part(file: impl Read, length: u64) -> Result<(Option<Split>, usize), GgufError> {
    read_later_part(file, length).map(|part| (part.split, part.tensors))
}

/// The header data contributed by a later part of a multi-part model.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) split: Option<Split>,
    pub(crate) tensors: usize,
    pub(crate) parameters: u64,
}

pub(crate) fn read_later_part(file: impl Read, length: u64) -> Result<Part, GgufError> {
    let Parsed { facts, tensors, .. } = read(file, length)?;
    Ok(Part {
        split: facts.split()?,
        tensors: tensors.len(),
        parameters: parameters_of(&tensors),
    })
}

/// The header of one file.
struct Parsed {
    facts: Metadata,
    pairs: Vec<Pair>,
    tensors: Vec<Tensor>,
}

fn read(file: impl Read, length: u64) -> Result<Parsed, GgufError> {
    if length == 0 {
        return Err(GgufError::Empty);
    }
    let mut source = Source::new(file, length);
    let magic = source.some(4)?;
    // A mere prefix of the magic is reported as truncation below.
    if !b"GGUF".starts_with(&magic) {
        return Err(foreign::name(magic, &mut source)?);
    }
    match source.u32()? {
        2 | 3 => {}
        swapped if swapped & 0xFFFF == 0 => {
            return unsupported(
                "it is big-endian. Download the little-endian version. You can also convert it \
                 with `gguf-convert-endian FILE little`",
            );
        }
        version => return unsupported(&format!("its version is {version}, not 2 or 3")),
    }
    let tensors = source.count("tensors", TENSORS_MAX, TENSOR_BYTES_MIN)?;
    let count = source.count("keys", PAIRS_MAX, PAIR_BYTES_MIN)?;
    let (mut facts, mut pairs) = (Metadata::default(), Vec::new());
    let mut keys = BTreeSet::new();
    for _ in 0..count {
        let key = source.text("a key", KEY_BYTES_MAX)?;
        if key.is_empty() || !keys.insert(key.clone()) {
            return damaged(&format!("the key '{key}' is empty or appears twice"));
        }
        let start = source.position();
        facts.take(key.clone(), &mut source)?;
        let value = start..source.position();
        pairs.push(Pair { key, value });
    }
    let alignment = facts.alignment()?;
    let tensors = if tensors > 0 {
        check_tensors(&mut source, tensors, alignment)?
    } else if facts.split()?.is_some() {
        // The first part of a multi-part model may contain only metadata.
        Vec::new()
    } else {
        return damaged("it holds no tensors");
    };
    Ok(Parsed {
        facts,
        pairs,
        tensors,
    })
}

/// Checks that the tensors are contiguous, as llama.cpp requires, and lie within the file.
fn check_tensors<R: Read>(
    source: &mut Source<R>,
    tensors: usize,
    alignment: u64,
) -> Result<Vec<Tensor>, GgufError> {
    let (mut names, mut found) = (BTreeSet::new(), Vec::new());
    let mut end = 0_u64;
    let mut padded = 0_u64;
    for _ in 0..tensors {
        let name = source.text("a tensor's name", TENSOR_NAME_BYTES_MAX)?;
        if name.is_empty() || !names.insert(name.clone()) {
            return damaged(&format!("the tensor '{name}' has no name or appears twice"));
        }
        let (shape, kind, bytes) = tensor_form(&name, source)?;
        let offset = source.u64()?;
        if offset != padded {
            return damaged(&format!(
                "the tensor '{name}' begins at {offset}, not at {padded}"
            ));
        }
        let sum = offset.checked_add(bytes);
        let next = sum.and_then(|sum| sum.checked_next_multiple_of(alignment));
        let (Some(sum), Some(next)) = (sum, next) else {
            return damaged(&format!("the tensor '{name}' is too large for any file"));
        };
        (end, padded) = (sum, next);
        found.push((name, shape, kind, offset, bytes));
    }
    let data = source.position().next_multiple_of(alignment);
    let whole = u128::from(data) + u128::from(end);
    let there = u128::from(source.length);
    if whole <= there {
        let tensor = |(name, shape, kind, offset, length)| {
            let (file, at) = (0, data + offset);
            let data = Piece::Range { file, at, length };
            Tensor {
                name,
                shape,
                kind,
                data,
            }
        };
        return Ok(found.into_iter().map(tensor).collect());
    }
    let percent = there * 100 / whole;
    damaged(&format!(
        "only {percent} % of it is there. {DOWNLOAD_AGAIN}"
    ))
}

/// Reads a tensor's shape and type, and computes its size in bytes.
fn tensor_form<R: Read>(
    name: &str,
    source: &mut Source<R>,
) -> Result<(Vec<u64>, u32, u64), GgufError> {
    let dimensions = source.u32()?;
    if dimensions == 0 || dimensions > DIMENSIONS_MAX {
        return damaged(&format!("the tensor '{name}' has {dimensions} dimensions"));
    }
    let mut elements = 1_u64;
    let mut shape = Vec::new();
    for _ in 0..dimensions {
        let size = source.u64()?;
        shape.push(size);
        elements = match elements.checked_mul(size) {
            Some(elements) if elements > 0 && elements < ELEMENTS_MAX => elements,
            Some(_) | None => return damaged(&format!("the tensor '{name}' has an invalid size")),
        };
    }
    let kind = source.u32()?;
    let Some((block, bytes)) = block_of(kind) else {
        return unsupported(&format!("the tensor '{name}' has the unknown type {kind}"));
    };
    if shape[0] % block != 0 {
        return damaged(&format!(
            "a row of the tensor '{name}' is not a whole number of blocks"
        ));
    }
    (elements / block).checked_mul(bytes).map_or_else(
        || damaged(&format!("the tensor '{name}' has an invalid size")),
        |bytes| Ok((shape, kind, bytes)),
    )
}

/// The elements and bytes per block of a tensor type, as in the pinned llama.cpp's ggml.
pub const fn block_of(kind: u32) -> Option<(u64, u64)> {
    Some(match kind {
        // F32, I32.
        0 | 26 => (1, 4),
        // F16, I16, BF16.
        1 | 25 | 30 => (1, 2),
        // Q4_0, Q4_1, Q5_0, Q5_1, Q8_0, Q8_1, IQ4_NL.
        2 | 20 => (32, 18),
        3 => (32, 20),
        6 => (32, 22),
        7 => (32, 24),
        8 => (32, 34),
        9 => (32, 36),
        // Q2_K to Q8_K.
        10 => (256, 84),
        11 => (256, 110),
        12 => (256, 144),
        13 => (256, 176),
        14 => (256, 210),
        15 => (256, 292),
        // IQ2_XXS, IQ2_XS, IQ3_XXS, IQ1_S, IQ3_S, IQ2_S, IQ4_XS, IQ1_M.
        16 => (256, 66),
        17 => (256, 74),
        18 => (256, 98),
        19 => (256, 50),
        21 => (256, 110),
        22 => (256, 82),
        23 => (256, 136),
        29 => (256, 56),
        // I8.
        24 => (1, 1),
        // I64, F64.
        27 | 28 => (1, 8),
        // TQ1_0, TQ2_0.
        34 => (256, 54),
        35 => (256, 66),
        // MXFP4, NVFP4, Q1_0, Q2_0.
        39 => (32, 17),
        40 => (64, 36),
        41 => (128, 18),
        42 => (64, 18),
        _ => return None,
    })
}

fn damaged<T>(why: &str) -> Result<T, GgufError> {
    Err(GgufError::Damaged(why.to_owned()))
}

fn unsupported<T>(why: &str) -> Result<T, GgufError> {
    Err(GgufError::Unsupported(why.to_owned()))
}

/// The advice for a truncated file.
const DOWNLOAD_AGAIN: &str = "Wait for its download to finish, or download it again";
/// The largest published models have a few thousand tensors.
const TENSORS_MAX: u64 = 65_536;
/// Published models have a few dozen keys.
const PAIRS_MAX: u64 = 4_096;
/// Name length, one-byte name, dimension count, one dimension, type and offset.
const TENSOR_BYTES_MIN: u64 = 8 + 1 + 4 + 8 + 4 + 8;
/// Key length, one-byte key, type and one-byte value.
const PAIR_BYTES_MIN: u64 = 8 + 1 + 4 + 1;
/// Published keys are under 64 bytes.
const KEY_BYTES_MAX: u64 = 256;
/// llama.cpp's limit (`GGML_MAX_NAME`), excluding the NUL terminator.
const TENSOR_NAME_BYTES_MAX: u64 = 63;
/// llama.cpp's limit (`GGML_MAX_DIMS`).
const DIMENSIONS_MAX: u32 = 4;
/// llama.cpp stores element counts as signed integers.
const ELEMENTS_MAX: u64 = 1 << 62;
/// The tensors of an encoder's classification head.
const CLASSIFIERS: [&str; 2] = ["cls.weight", "cls.output.weight"];
const RANKING: &str = "it is a ranking model, which scores texts and cannot answer chats";
const DIFFUSION: &str = "it is a diffusion model, and only models that write token by token can be \
    served";
const REWRITING: &str = "it is an encoder-decoder model, and only models that continue text can be \
    served";
const SPEECH: &str = "it is a speech model, which produces audio and cannot answer chats";
const DRAFTING: &str = "it is a draft model, which speeds up a larger one and cannot answer chats \
    alone";
/// llama.cpp's `LLAMA_POOLING_TYPE_MEAN`. `LLAMA_POOLING_TYPE_CLS` is the next value.
const POOLING_MEAN: u32 = 1;
/// llama.cpp's `LLAMA_POOLING_TYPE_LAST`.
const POOLING_LAST: u32 = 3;
/// llama.cpp's `LLAMA_POOLING_TYPE_RANK`.
const POOLING_RANK: u32 = 4;
