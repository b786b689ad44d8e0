//! A bounds-checked sequential reader, and the parser for GGUF key-value metadata.

use super::cache::{Cache, LAYERS_MAX};
use super::layout::EMBEDDING_SCALE;
use super::summary::{INFILL_KEYS, INFILL_TOKENS, Summary, quantization, sampling_parameter};
use super::{DOWNLOAD_AGAIN, GgufError, Header, Shape, Split, damaged, unsupported};
use messages::preset::Values;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Take};

/// A reader limited to the part of a file that can contain the header.
#[derive(Debug)]
pub(super) struct Source<R> {
    left: Take<R>,
    /// The length of the file.
    pub(super) length: u64,
}

impl From<io::Error> for GgufError {
    fn from(error: io::Error) -> Self {
        match error.kind() == ErrorKind::UnexpectedEof {
            true => Self::Truncated,
            false => Self::Unreadable(error.to_string()),
        }
    }
}

impl<R: Read> Source<R> {
    pub(super) fn new(file: R, length: u64) -> Self {
        Self {
            left: file.take(length.min(HEADER_BYTES_MAX)),
            length,
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.length.min(HEADER_BYTES_MAX) - self.left.limit()
    }

    pub(super) fn bytes<const N: usize>(&mut self) -> Result<[u8; N], GgufError> {
        let mut bytes = [0; N];
        self.left.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, GgufError> {
        self.bytes().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, GgufError> {
        self.bytes().map(u64::from_le_bytes)
    }

    /// Reads up to `bytes` bytes, stopping at the end of the file.
    pub(super) fn some(&mut self, bytes: u64) -> Result<Vec<u8>, GgufError> {
        self.buffer(bytes.min(self.left.limit()))
    }

    /// Reads an element count and checks that it fits in the rest of the file at `bytes_min` bytes
    /// per element.
    pub(super) fn count(
        &mut self,
        what: &str,
        max: u64,
        bytes_min: u64,
    ) -> Result<usize, GgufError> {
        let count = self.u64()?;
        if count > max {
            return damaged(&format!("it cannot hold {count} {what}"));
        }
        if count.saturating_mul(bytes_min) > self.left.limit() {
            let why = format!("it is too short for {count} {what}. {DOWNLOAD_AGAIN}");
            return damaged(&why);
        }
        Ok(usize::try_from(count).unwrap_or(usize::MAX))
    }

    /// Reads a length-prefixed string.
    pub(super) fn text(&mut self, what: &str, max: u64) -> Result<String, GgufError> {
        let length = self.length_of(what, max)?;
        let bytes = self.buffer(length)?;
        String::from_utf8(bytes).or_else(|_| damaged(&format!("{what} is not valid UTF-8")))
    }

    /// Skips a length-prefixed string.
    pub(super) fn skip_text(&mut self, what: &str, max: u64) -> Result<(), GgufError> {
        let length = self.length_of(what, max)?;
        self.skip(length)
    }

    pub(super) fn skip(&mut self, bytes: u64) -> Result<(), GgufError> {
        match io::copy(&mut self.left.by_ref().take(bytes), &mut io::sink())? == bytes {
            true => Ok(()),
            false => Err(GgufError::Truncated),
        }
    }

    fn length_of(&mut self, what: &str, max: u64) -> Result<u64, GgufError> {
        match self.u64()? {
            length if length > max => {
                damaged(&format!("{what} of {length} bytes is longer than {max}"))
            }
            length => Ok(length),
        }
    }

    fn buffer(&mut self, bytes: u64) -> Result<Vec<u8>, GgufError> {
        // Check the remaining length before allocating.
        if bytes > self.left.limit() {
            return Err(GgufError::Truncated);
        }
        let mut buffer = vec![0; usize::try_from(bytes).unwrap_or(usize::MAX)];
        self.left.read_exact(&mut buffer)?;
        Ok(buffer)
    }
}

/// Key prefixes that indicate recurrent layers or a sliding window.
const STATE_KEY_PREFIXES: [&str; 5] = [
    "ssm.",
    "wkv.",
    "kda.",
    "shortconv.",
    "attention.sliding_window",
];

#[derive(Debug, Default)]
pub(super) struct Metadata {
    /// Integer values. Arrays are stored as their maximum, and booleans as 0 or 1.
    numbers: BTreeMap<String, u32>,
    /// Arrays short enough to hold per-layer values.
    per_layer: BTreeMap<String, Vec<u32>>,
    texts: BTreeMap<String, String>,
    has_infill_token: bool,
    sampling: Values,
}

impl Metadata {
    /// Reads a key's type tag and value.
    pub(super) fn take<R: Read>(
        &mut self,
        key: String,
        source: &mut Source<R>,
    ) -> Result<(), GgufError> {
        let kind = source.u32()?;
        let wanted = match key.as_str() {
            "general.architecture" | "general.name" | "tokenizer.chat_template" => TEXT,
            "general.alignment" => U32,
            "split.count" => U16,
            key if key.ends_with(".context_length") => U32,
            _ => kind,
        };
        if kind != wanted {
            return damaged(&format!("the key '{key}' has a value of the wrong type"));
        }
        if let (Some(parameter), U32 | I32 | F32) = (sampling_parameter(&key), kind) {
            let value = match (kind, source.u32()?) {
                (F32, bits) => f32::from_bits(bits).into(),
                (_, bits) => bits.cast_signed().into(),
            };
            self.sampling.set(parameter, value);
            return Ok(());
        }
        let text = TEXTS
            .iter()
            .find(|(known, _)| kind == TEXT && *known == key);
        if let Some((_, max)) = text {
            let text = source.text(&key, *max)?;
            self.texts.insert(key, text);
            return Ok(());
        }
        let number = match kind {
            ARRAY => {
                let (largest, entries) = read_array(&key, source, &mut self.has_infill_token)?;
                self.per_layer.extend(entries.map(|it| (key.clone(), it)));
                largest
            }
            F32 if key.ends_with(EMBEDDING_SCALE) => Some(source.u32()?),
            _ => read_value(kind, &key, TEXT_BYTES_MAX, source)?,
        };
        self.numbers.extend(number.map(|number| (key, number)));
        Ok(())
    }

    pub(super) fn alignment(&self) -> Result<u64, GgufError> {
        let alignment = self.number("general.alignment");
        let alignment = alignment.map_or(ALIGNMENT_DEFAULT, u64::from);
        match alignment.is_power_of_two() && alignment <= ALIGNMENT_MAX {
            true => Ok(alignment),
            false => damaged(&format!("its alignment of {alignment} is invalid")),
        }
    }

    /// The file's position in a multi-part model, or `None` for a single-file model. Merged files
    /// have a count of 0.
    pub(super) fn split(&self) -> Result<Option<Split>, GgufError> {
        let short = |key: &str| u16::try_from(self.number(key)?).ok();
        let count = short("split.count").unwrap_or_default();
        if count <= 1 {
            return Ok(None);
        }
        let Some(number) = short("split.no").filter(|number| *number < count) else {
            return damaged(&format!("it does not say which of {count} parts it is"));
        };
        Ok(Some(Split {
            number,
            count,
            tensors: self.number("split.tensors.count"),
        }))
    }

    /// Builds the header of a single-file model or a first part.
    pub(super) fn header(&self, tensors: usize) -> Result<Header, GgufError> {
        let split = self.split()?;
        if let Some(Split { number, count, .. }) = split
            && number > 0
        {
            let part = number + 1;
            return unsupported(&format!(
                "it is part {part} of {count} of a model. Use the first part"
            ));
        }
        if let Some(why) = self.no_model() {
            return unsupported(why);
        }
        let text = |key: &str| self.text(key).map(str::to_owned);
        let Some(architecture) = text("general.architecture") else {
            return damaged("it does not say which architecture it is");
        };
        let key = |end: &str| format!("{architecture}.{end}");
        let number = |end: &str| self.number(&key(end));
        let context_length = match number("context_length") {
            None => return damaged(&format!("it has no '{}'", key("context_length"))),
            Some(0) => return damaged("its context length is 0"),
            Some(context_length) => context_length,
        };
        let shape = Shape {
            block_count: number("block_count").unwrap_or_default(),
            embedding_length: number("embedding_length").unwrap_or_default(),
            head_count: number("attention.head_count").unwrap_or_default(),
            head_count_kv: number("attention.head_count_kv"),
            key_length: number("attention.key_length"),
            value_length: number("attention.value_length"),
        };
        Ok(Header {
            context_length,
            shape,
            cache: Cache::of(self, &architecture),
            causal: number("attention.causal") != Some(0),
            reserves: self.reserves(&architecture),
            pooling_type: number("pooling_type").unwrap_or_default(),
            split,
            tensors,
            name: text("general.name"),
            basename: text("general.basename"),
            finetune: text("general.finetune"),
            chat_template: text("tokenizer.chat_template"),
            summary: self.summary(&architecture),
            architecture,
        })
    }

    fn summary(&self, architecture: &str) -> Summary {
        let number = |key: &str| self.number(&format!("{architecture}.{key}")).map(u64::from);
        let experts = number("expert_count");
        let dense_layers = number("leading_dense_block_count").unwrap_or(0);
        let sizes = [
            experts,
            number("block_count").map(|all| all.saturating_sub(dense_layers)),
            number("embedding_length"),
            number("expert_feed_forward_length").or_else(|| number("feed_forward_length")),
        ];
        let has_key = INFILL_KEYS.iter().any(|key| self.number(key).is_some());
        Summary {
            parameters: 0,
            table_parameters: 0,
            // An expert has three matrices.
            expert_parameters: sizes
                .into_iter()
                .map(Option::unwrap_or_default)
                .fold(3, u64::saturating_mul),
            is_mixture: experts > Some(1),
            split_obstacle: super::architectures::find(self, architecture).err(),
            quantization: self.number("general.file_type").and_then(quantization),
            infills: has_key || self.has_infill_token,
            sampling: self.sampling.clone(),
        }
    }

    fn reserves(&self, architecture: &str) -> bool {
        let begin = format!("{architecture}.");
        let own = self.numbers.iter();
        let mut own = own.filter_map(|(key, number)| Some((key.strip_prefix(&begin)?, number)));
        let is_state = |key: &str| {
            STATE_KEY_PREFIXES
                .iter()
                .any(|state| key.starts_with(state))
        };
        // llama.cpp ignores phi3's sliding window.
        architecture != "phi3" && own.any(|(key, number)| *number > 0 && is_state(key))
            // llama.cpp hard-codes a window for these architectures.
            || ["gemma2", "llama4"].contains(&architecture)
    }

    /// Returns an explanation if this is an auxiliary file rather than a model.
    fn no_model(&self) -> Option<&'static str> {
        match (self.text("general.type"), self.text("general.architecture")) {
            (Some("mmproj"), _) | (_, Some("clip")) => Some(
                "it is the part of a model that reads images or sound (mmproj). Use the model's \
                 main file",
            ),
            (Some("adapter"), _) => Some(
                "it is an adapter (LoRA), which only modifies a model. Use a model that has it \
                 merged in. llama.cpp's `llama-export-lora` merges the two",
            ),
            (Some("imatrix"), _) => Some(
                "it is an importance matrix, which only helps to quantize a model. Use the model \
                 itself",
            ),
            _ => None,
        }
    }

    pub(super) fn number(&self, key: &str) -> Option<u32> {
        self.numbers.get(key).copied()
    }

    pub(super) fn per_layer(&self, key: &str) -> Option<&[u32]> {
        self.per_layer.get(key).map(Vec::as_slice)
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.texts.get(key).map(String::as_str)
    }
}

/// Reads an array. Returns its largest number, if any, and all elements if it is short enough to be
/// per-layer.
fn read_array<R: Read>(
    key: &str,
    source: &mut Source<R>,
    has_infill_token: &mut bool,
) -> Result<(Option<u32>, Option<Vec<u32>>), GgufError> {
    let kind = source.u32()?;
    if kind == ARRAY {
        return unsupported(&format!("'{key}' is an array of arrays"));
    }
    let what = format!("elements of '{key}'");
    let size = bytes_min(kind)?;
    let count = source.count(&what, ELEMENTS_MAX, size)?;
    if !matches!(kind, U16 | U32 | I32 | BOOL | TEXT) {
        return source.skip(size * count as u64).map(|()| (None, None));
    }
    if kind == TEXT && key == "tokenizer.ggml.tokens" {
        for _ in 0..count {
            let length = source.length_of(key, ELEMENT_BYTES_MAX)?;
            let token = source.buffer(length)?;
            let may_be = matches!(token.last(), Some(b'>'));
            *has_infill_token |= may_be && INFILL_TOKENS.iter().any(|it| it.as_bytes() == token);
        }
        return Ok((None, None));
    }
    let mut largest = None;
    let mut entries = (kind != TEXT && count <= LAYERS_MAX as usize).then(Vec::new);
    for _ in 0..count {
        let value = read_value(kind, key, ELEMENT_BYTES_MAX, source)?;
        largest = largest.max(value);
        if let Some(entries) = &mut entries {
            entries.push(value.unwrap_or(0));
        }
    }
    Ok((largest, entries))
}

/// Reads a non-array value. Returns it only if it is a supported integer or a boolean.
fn read_value<R: Read>(
    kind: u32,
    key: &str,
    text_max: u64,
    source: &mut Source<R>,
) -> Result<Option<u32>, GgufError> {
    match kind {
        U16 => Ok(Some(u16::from_le_bytes(source.bytes()?).into())),
        U32 => source.u32().map(Some),
        // Negative values are not valid counts.
        I32 => Ok(u32::try_from(source.u32()?.cast_signed()).ok()),
        BOOL => match source.bytes::<1>()? {
            [flag @ (0 | 1)] => Ok(Some(flag.into())),
            [other] => damaged(&format!("'{key}' must be true or false, not {other}")),
        },
        TEXT => source.skip_text(key, text_max).map(|()| None),
        _ => source.skip(bytes_min(kind)?).map(|()| None),
    }
}

fn bytes_min(kind: u32) -> Result<u64, GgufError> {
    Ok(match kind {
        0 | 1 | BOOL => 1,
        U16 | 3 => 2,
        U32 | I32 | F32 => 4,
        // Strings have an 8-byte length prefix.
        TEXT | 10..=12 => 8,
        _ => return damaged(&format!("the value type {kind} is unknown")),
    })
}

// GGUF value type tags, limited to those of the keys that we read.
const U16: u32 = 2;
const U32: u32 = 4;
const I32: u32 = 5;
const F32: u32 = 6;
const BOOL: u32 = 7;
const TEXT: u32 = 8;
const ARRAY: u32 = 9;
/// The retained string keys and their length limits, sized for a word, a line or a template. The
/// longest published template is under 32 KiB.
const TEXTS: [(&str, u64); 6] = [
    ("general.architecture", 64),
    ("general.type", 4_096),
    ("general.name", 4_096),
    ("general.basename", 4_096),
    ("general.finetune", 4_096),
    ("tokenizer.chat_template", 256 * 1024),
];
/// The length limit for skipped strings, such as licences and other templates.
const TEXT_BYTES_MAX: u64 = 1024 * 1024;
/// The length limit for a token or merge.
const ELEMENT_BYTES_MAX: u64 = 64 * 1024;
/// The largest published vocabularies have 300,000 tokens and half a million merges.
const ELEMENTS_MAX: u64 = 4 * 1024 * 1024;
const ALIGNMENT_DEFAULT: u64 = 32;
/// The size of a huge page.
const ALIGNMENT_MAX: u64 = 2 << 20;
/// The maximum header length. The largest vocabularies take 20 MiB.
const HEADER_BYTES_MAX: u64 = 256 * 1024 * 1024;
