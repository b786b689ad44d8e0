//! The header of a GGUF file, checked in safe Rust before llama.cpp sees the file.
//!
//! Every count, length and offset is compared with what the file can hold before anything is read
//! or allocated for it. A file that passes is well-formed. Whether its model works is only known in
//! the engine's process, which may crash because of it.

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

use facts::{Facts, Source};
use layout::{Pair, Tensor};
use messages::wire::stage::Sample;
use std::collections::BTreeSet;
use std::io::Read;
use view::Piece;

/// The metadata of a GGUF file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// `general.architecture`: the type of the network.
    pub architecture: String,
    /// `general.name`.
    pub name: Option<String>,
    /// `general.basename`: the family of the model.
    pub basename: Option<String>,
    /// `general.finetune`: the purpose of the model.
    pub finetune: Option<String>,
    /// `<architecture>.context_length`: the number of tokens that it was trained for.
    pub context_length: u32,
    /// `tokenizer.chat_template`.
    pub chat_template: Option<String>,
    /// The number of tensors.
    pub tensors: usize,
    /// The sizes of its network.
    pub shape: Shape,
    /// The memory that its context takes.
    pub cache: Cache,
    /// `<architecture>.attention.causal`: whether a token sees only those before it. That is the
    /// default if the key is missing.
    pub causal: bool,
    /// Whether each request that may run reserves memory, however short it is: recurrent layers
    /// keep a state, and layers with a sliding window keep the window.
    pub reserves: bool,
    /// `<architecture>.pooling_type`, in llama.cpp's numbers: how the model pools a text. The
    /// default is 0, for no pooling, or that of a reranker if an encoder has a classifier.
    pub pooling_type: u32,
    /// Its place among the files of a split model; nothing if the file is a whole model.
    pub split: Option<Split>,
    /// What clients list about it.
    pub summary: Summary,
}

/// The sizes of a network, as given in its file. A size that is missing is 0, or nothing if
/// llama.cpp derives it from the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shape {
    /// `<architecture>.block_count`: the number of layers.
    pub block_count: u32,
    /// `<architecture>.embedding_length`: numbers per token between two layers.
    pub embedding_length: u32,
    /// `<architecture>.attention.head_count`, the largest of all layers.
    pub head_count: u32,
    /// `<architecture>.attention.head_count_kv`, the largest of all layers: heads that keep keys
    /// and values. If it is missing, each head does.
    pub head_count_kv: Option<u32>,
    /// `<architecture>.attention.key_length`: numbers in one head's key. If it is missing, the
    /// heads share the embedding.
    pub key_length: Option<u32>,
    /// `<architecture>.attention.value_length`: numbers in one head's value. If it is missing, the
    /// heads share the embedding.
    pub value_length: Option<u32>,
}

/// What decides whether a device has flash attention for a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Heads {
    /// The numbers in one head's key.
    pub key: u32,
    /// The numbers in its value.
    pub value: u32,
    /// The heads of queries that share one key.
    pub group: u32,
}

/// The place of a file among those of a split model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Split {
    /// `split.no`: the number of the part, counted from 0.
    pub number: u16,
    /// `split.count`: the number of parts.
    pub count: u16,
    /// `split.tensors.count`: the number of tensors of all parts together.
    pub tensors: Option<u32>,
}

/// The reason why a file is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GgufError {
    /// It is empty.
    #[error("the file is empty. {DOWNLOAD_AGAIN}")]
    Empty,
    /// It ends before its header does.
    #[error("the file ends inside its header. {DOWNLOAD_AGAIN}")]
    Truncated,
    /// It cannot be read.
    #[error("the file cannot be read: {0}")]
    Unreadable(String),
    /// It is of another format.
    #[error("this is not a GGUF file: it does not begin with GGUF")]
    NotGguf,
    /// It is of another known format; the text tells the user what to do.
    #[error("this is not a GGUF file: it {0}")]
    Foreign(&'static str),
    /// It is of an unsupported kind.
    #[error("this GGUF file is not supported: {0}")]
    Unsupported(String),
    /// It contradicts itself or the format.
    #[error("the GGUF file is damaged: {0}")]
    Damaged(String),
}

impl Header {
    /// Whether the model turns speech into text.
    #[must_use]
    pub fn hears(&self) -> bool {
        self.architecture == whisper::ARCHITECTURE
    }

    /// Whether the file has layers for multi-token prediction that an engine can use.
    #[must_use]
    pub fn has_mtp_head(&self) -> bool {
        self.cache.head_bytes_per_token > 0 || self.architecture == "gemma4-assistant"
    }

    /// Whether the model scores documents for a query.
    #[must_use]
    pub fn reranks(&self) -> bool {
        self.pooling_type == POOLING_RANK && self.architecture != "clef"
    }

    /// Whether the model turns texts into vectors, and does not continue them, by its architecture
    /// and the keys `attention.causal` and `pooling_type`, as the pinned llama.cpp reads them. An
    /// unknown architecture is taken for one that continues text.
    ///
    /// # Errors
    /// Returns what a model of another purpose is, as a clause that follows the model's name and a
    /// colon. Only those for which [`Self::reranks`] holds are served.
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
        // Embedding and ranking models may also use networks that continue text: their pooling type
        // distinguishes them.
        match self.pooling_type {
            POOLING_RANK => Err(RANKING),
            POOLING_MEAN..=POOLING_LAST => Ok(true),
            _ => Ok(embeds || !self.causal),
        }
    }
}

impl Shape {
    /// An upper bound of the key/value cache for one token of context: as if all layers were alike
    /// and attended to the whole context.
    #[deprecated = "use `Header::cache`, which counts recurrent layers and sliding windows"]
    #[must_use]
    pub fn cache_bytes_per_token(&self) -> u64 {
        (self.layer_bytes_per_token()).saturating_mul(u64::from(self.block_count))
    }

    /// The numbers in one head's key, and in its value.
    pub fn head_lengths(&self) -> (u32, u32) {
        let share = self.embedding_length.checked_div(self.head_count);
        let share = share.unwrap_or_default();
        (
            self.key_length.unwrap_or(share),
            self.value_length.unwrap_or(share),
        )
    }

    /// The shape of its attention.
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

    /// Bytes of one token's keys and values in the largest layer. It is 0 if the file lacks the
    /// necessary sizes.
    pub(crate) fn layer_bytes_per_token(&self) -> u64 {
        let (key, value) = self.head_lengths();
        let (key, value) = (u64::from(key), u64::from(value));
        let heads = u64::from(self.head_count_kv.unwrap_or(self.head_count));
        // The sizes in a hostile file may have a product that overflows.
        (key + value)
            .saturating_mul(heads)
            .saturating_mul(HALF_BYTES)
    }
}

/// Reads and checks the header of a file of `length` bytes: a whole model, or the first part of a
/// split one. A model of Whisper has a format of its own, and gets a header all the same.
///
/// # Errors
/// Returns a [`GgufError`], which describes the problem in a sentence.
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
    // Without an output matrix, the embeddings serve as one too.
    let place = |name| tensors.iter().position(|it| it.name == name);
    if let Some(table) = place(layout::OUTPUT).and_then(|_| place(layout::EMBEDDINGS)) {
        header.summary.table_parameters = parameters_of(&tensors[table..=table]);
    }
    // Most files of rerankers name no pooling: llama.cpp's server is told by a flag.
    let is_classifier = |tensor: &Tensor| CLASSIFIERS.contains(&&*tensor.name);
    let names_none = !(POOLING_MEAN..=POOLING_RANK).contains(&header.pooling_type);
    if names_none && header.embeds() == Ok(true) && tensors.iter().any(is_classifier) {
        header.pooling_type = POOLING_RANK;
    }
    Ok(header)
}

fn parameters_of(tensors: &[Tensor]) -> u64 {
    let counts = tensors.iter().map(|it| it.shape.iter().product::<u64>());
    counts.fold(0, u64::saturating_add)
}

/// Reads and checks the header of a projector. Returns the width of the model that it is for, or 0
/// if it does not say; nothing if the file is no projector for pictures.
pub(crate) fn read_projector(file: impl Read, length: u64) -> Option<u32> {
    let facts = read(file, length).ok()?.facts;
    let width = facts.number("clip.vision.projection_dim").unwrap_or(0);
    (facts.number("clip.has_vision_encoder") == Some(1)).then_some(width)
}

/// Reads and checks the header of any part of a split model, of `length` bytes: only the first part
/// describes the model. Returns its place, and the number of its tensors.
///
/// # Errors
/// Returns a [`GgufError`], which describes the problem in a sentence.
pub fn read_part(file: impl Read, length: u64) -> Result<(Option<Split>, usize), GgufError> {
    read_later_part(file, length).map(|part| (part.split, part.tensors))
}

/// What a later file of a split model adds to the first one's header.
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
    facts: Facts,
    pairs: Vec<Pair>,
    tensors: Vec<Tensor>,
}

fn read(file: impl Read, length: u64) -> Result<Parsed, GgufError> {
    if length == 0 {
        return Err(GgufError::Empty);
    }
    let mut source = Source::new(file, length);
    let magic = source.some(4)?;
    // A shorter beginning of it ends inside the header.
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
    let (mut facts, mut pairs) = (Facts::default(), Vec::new());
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
        // The first part of a split model may contain only the keys.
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

/// Checks that each tensor begins where the one before it ends, as llama.cpp demands, and that all
/// end within the file.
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

/// Reads a tensor's shape and type. Returns them with its size in bytes.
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

/// Elements and bytes of a block of a tensor type, as the ggml of the pinned llama.cpp lays them
/// out.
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

/// The advice if a file is too short.
const DOWNLOAD_AGAIN: &str = "Wait for its download to finish, or download it again";
/// The largest published models hold some thousands.
const TENSORS_MAX: u64 = 65_536;
/// Published models hold some dozens.
const PAIRS_MAX: u64 = 4_096;
/// A name's length, one letter, the number of dimensions, one of them, a type and an offset.
const TENSOR_BYTES_MIN: u64 = 8 + 1 + 4 + 8 + 4 + 8;
/// A key's length, one letter, a type and one byte.
const PAIR_BYTES_MIN: u64 = 8 + 1 + 4 + 1;
/// Published keys are under 64 bytes.
const KEY_BYTES_MAX: u64 = 256;
/// llama.cpp's own limit (`GGML_MAX_NAME`), its closing zero byte left out.
const TENSOR_NAME_BYTES_MAX: u64 = 63;
/// llama.cpp's own limit (`GGML_MAX_DIMS`).
const DIMENSIONS_MAX: u32 = 4;
/// llama.cpp counts elements in a signed number.
const ELEMENTS_MAX: u64 = 1 << 62;
/// The size of a half-precision number.
const HALF_BYTES: u64 = 2;
/// The tensors with which an encoder scores a text.
const CLASSIFIERS: [&str; 2] = ["cls.weight", "cls.output.weight"];
const RANKING: &str = "it is a ranking model, which scores texts and cannot answer chats";
const DIFFUSION: &str = "it is a diffusion model, and only models that write token by token can be \
    served";
const REWRITING: &str = "it is an encoder-decoder model, and only models that continue text can be \
    served";
const SPEECH: &str = "it is a speech model, which produces audio and cannot answer chats";
const DRAFTING: &str = "it is a draft model, which speeds up a larger one and cannot answer chats \
    alone";
/// llama.cpp's `LLAMA_POOLING_TYPE_MEAN`. `LLAMA_POOLING_TYPE_CLS` lies between it and the next.
const POOLING_MEAN: u32 = 1;
/// llama.cpp's `LLAMA_POOLING_TYPE_LAST`.
const POOLING_LAST: u32 = 3;
/// llama.cpp's `LLAMA_POOLING_TYPE_RANK`.
const POOLING_RANK: u32 = 4;
