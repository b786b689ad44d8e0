//! Locates a model's metadata and tensors in its files, and computes per-layer costs.

use super::architectures::{self, Architecture};
use super::facts::Metadata;
use super::view::Piece;
use super::{Header, Parsed, Sample, block_of};
use crate::files::FileError;
use messages::splitter::{Costs, Layer};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

#[derive(Clone, Debug)]
pub(super) struct Pair {
    pub(super) key: String,
    /// The byte range of the type tag and value in the first file.
    pub(super) value: Range<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Tensor {
    pub(super) name: String,
    pub(super) shape: Vec<u64>,
    pub(super) kind: u32,
    pub(super) data: Piece,
}

impl Tensor {
    /// The layer index and the rest of the tensor's name.
    pub(super) fn layer(&self) -> Option<(u32, &str)> {
        let (layer, rest) = self.name.strip_prefix("blk.")?.split_once('.')?;
        Some((layer.parse().ok()?, rest))
    }
}

/// A model that can be split, or a stage of one.
#[derive(Debug)]
pub struct Layout {
    pub(super) header: Header,
    pub(super) architecture: Architecture,
    /// The number of layers, excluding MTP layers, which belong to no stage.
    pub(super) layers: u32,
    pub(super) pairs: Vec<Pair>,
    /// The element type and raw bytes of each per-layer array.
    pub(super) by_layer: BTreeMap<String, (u32, Vec<u8>)>,
    pub(super) tensors: Vec<Tensor>,
    facts: Metadata,
}

/// A helper's embedding table, stored after its stage's tensors. It is hidden from llama.cpp, which
/// would otherwise use it to compute logits for every token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// The offset in the file.
    pub at: u64,
    /// The tensor type.
    pub kind: u32,
    /// The number of rows, one per token.
    pub rows: u32,
    /// The row size in bytes.
    pub row_bytes: usize,
    /// The bits of the `f32` scale factor applied to each element.
    pub scale_bits: u32,
}

impl Layout {
    /// Reads and validates the headers of a model's files.
    pub fn read<R: Read + Seek>(files: &mut [R]) -> Result<Self, FileError> {
        let (mut first, mut tensors) = (None, Vec::new());
        for (index, file) in files.iter_mut().enumerate() {
            let length = file.seek(SeekFrom::End(0)).map_err(text)?;
            file.rewind().map_err(text)?;
            let mut parsed = super::read(BufReader::new(file), length).map_err(text)?;
            for tensor in &mut parsed.tensors {
                if let Piece::Range { file, .. } = &mut tensor.data {
                    *file = index;
                }
            }
            tensors.append(&mut parsed.tensors);
            first.get_or_insert(parsed);
        }
        let Parsed { facts, pairs, .. } = first.ok_or("it has no file")?;
        let header = facts.header(tensors.len()).map_err(text)?;
        let (architecture, layers) = architectures::find(&facts, &header.architecture)?;
        let mut layout = Self {
            layers,
            architecture,
            header,
            pairs,
            by_layer: BTreeMap::new(),
            tensors,
            facts,
        };
        layout.check()?;
        layout.by_layer = layout.read_by_layer(&mut files[0]).map_err(text)?;
        Ok(layout)
    }

    fn check(&self) -> Result<(), &'static str> {
        let shape = self.header.shape;
        let is_beyond = |it: &Tensor| it.layer().is_some_and(|(at, _)| at >= shape.block_count);
        let is_table = |it: &Tensor| it.shape.len() == 2 && it.shape[0] == u64::from(self.width());
        if self.header.embeds() != Ok(false) {
            Err("only models that write text can be split")
        } else if !(1..=LAYERS_MAX).contains(&shape.block_count)
            || self.layers == 0
            || !(1..=WIDTH_MAX).contains(&self.width())
            || self.tensors.iter().any(is_beyond)
            || !self.tensor(EMBEDDINGS).is_some_and(is_table)
        {
            Err("its layers do not match its header")
        } else {
            Ok(())
        }
    }

    fn read_by_layer(
        &self,
        file: &mut (impl Read + Seek),
    ) -> std::io::Result<BTreeMap<String, (u32, Vec<u8>)>> {
        let layers = u64::from(self.header.shape.block_count);
        let mut found = BTreeMap::new();
        for Pair { key, value } in &self.pairs {
            let length = value.end - value.start;
            let is_own = key.starts_with(&self.key("")) && !key.contains(".rope.dimension");
            if !is_own || length > ARRAY_HEAD as u64 + layers * 8 {
                continue;
            }
            let mut bytes = vec![0; length as usize];
            file.seek(SeekFrom::Start(value.start))?;
            file.read_exact(&mut bytes)?;
            if let [9, 0, 0, 0, kind @ (0..=7 | 10..=12), 0, 0, 0, rest @ ..] = &bytes[..]
                && let Some(elements) = rest.strip_prefix(&layers.to_le_bytes())
            {
                found.insert(key.clone(), (u32::from(*kind), elements.to_vec()));
            }
        }
        Ok(found)
    }

    /// Prefixes a key with the architecture name.
    pub(super) fn key(&self, end: &str) -> String {
        format!("{}.{end}", self.architecture.name)
    }

    pub(super) fn number(&self, end: &str) -> Option<u32> {
        self.facts.number(&self.key(end))
    }

    pub(super) fn tensor(&self, name: &str) -> Option<&Tensor> {
        self.tensors.iter().find(|tensor| tensor.name == name)
    }

    pub(super) const fn width(&self) -> u32 {
        self.header.shape.embedding_length
    }

    pub(super) fn vocabulary(&self) -> u64 {
        self.tensor(EMBEDDINGS).map_or(0, |table| table.shape[1])
    }

    /// Whether it is a `deepseek2` with compressed queries.
    pub(super) fn compresses_queries(&self) -> bool {
        self.tensor("blk.0.attn_q_a.weight").is_some()
    }

    /// The name of its architecture.
    pub const fn architecture(&self) -> &'static str {
        self.architecture.name
    }

    /// Whether a model of this architecture can be split.
    #[must_use]
    pub fn supports(architecture: &str) -> bool {
        architectures::ARCHITECTURES
            .iter()
            .any(|it| it.name == architecture)
    }

    /// The period of the layer pattern, and each layer's sliding window.
    fn windows(&self) -> (u32, Vec<Option<u32>>) {
        let Architecture { slides, period, .. } = self.architecture;
        let layers = self.header.shape.block_count;
        let window = self.number("attention.sliding_window");
        let window = window.filter(|window| slides && *window > 0);
        if let Some((_, flags)) = self.by_layer.get(&self.key(PATTERN)) {
            let flags = flags.chunks(flags.len() / layers as usize);
            let windows = flags.map(|flag| window.filter(|_| flag[0] != 0));
            return (period, windows.collect());
        }
        let stated = match self.architecture.is_hybrid {
            true => self.number("full_attention_interval"),
            false => self.number(PATTERN).filter(|_| slides),
        };
        let period = stated.unwrap_or(period);
        let slides = |at: u32| period == 0 || at % period < period - 1;
        let windows = (0..layers).map(|at| window.filter(|_| slides(at)));
        (period.max(1), windows.collect())
    }

    /// The memory cost of each part of the model.
    pub fn costs(&self) -> Costs {
        let (period, windows) = self.windows();
        let layers = (0..self.layers).zip(windows).map(|(at, window)| {
            let (cell, state) = super::cache::of_layer(&self.facts, self.architecture.name, at);
            Layer {
                window,
                cell,
                state,
                ..Layer::default()
            }
        });
        let mut costs = Costs {
            layers: layers.collect(),
            period,
            width: self.width(),
            vocabulary: self.vocabulary(),
            ..Costs::default()
        };
        if self.compresses_queries() {
            costs.excluded_sizes = architectures::lite_sizes(costs.vocabulary);
        }
        let used = u64::from(self.number("expert_used_count").unwrap_or(1));
        for tensor in &self.tensors {
            let bytes = tensor.data.len();
            let Some((at, name)) = tensor.layer() else {
                let is_apart = tensor.name == EMBEDDINGS && self.tensor(OUTPUT).is_some();
                *(if is_apart {
                    &mut costs.table
                } else {
                    &mut costs.head
                }) += bytes;
                continue;
            };
            let experts = tensor.shape.get(2).copied().unwrap_or(1);
            let Some(layer) = costs.layers.get_mut(at as usize) else {
                continue;
            };
            // Latent attention's third dimension is heads, not experts, and all of them are active.
            let experts = if name.contains("_exps") { experts } else { 1 };
            layer.bytes += bytes;
            layer.active += bytes / experts * used.min(experts);
            if name.starts_with("ffn_down") && name.ends_with(".weight") {
                costs.widest = costs.widest.max(tensor.shape[0] * used.min(experts));
            }
        }
        costs
    }

    /// Describes benchmark layers that resemble this model's and do not fit in CPU caches.
    pub fn sample(&self) -> Sample {
        let mut kinds = BTreeMap::new();
        for tensor in self.tensors.iter().filter(|it| it.layer().is_some()) {
            *kinds.entry(tensor.kind).or_insert(0) += tensor.data.len();
        }
        let all: u64 = kinds.values().sum();
        let most = kinds.into_iter().max_by_key(|(_, bytes)| *bytes);
        let mut sample = Sample {
            kind: most.map_or(0, |(kind, _)| kind),
            width: self.width().next_multiple_of(256),
            layers: 1,
        };
        let one = super::stages::sample(sample).map_or(u64::MAX, |view| view.len());
        let layers = (all / 4).min(SAMPLE_BYTES) / one;
        sample.layers = u32::try_from(layers)
            .unwrap_or(1)
            .clamp(1, SAMPLE_LAYERS_MAX);
        sample
    }

    /// Locates the embedding table in a stage file of this length. Only the first stage has rows.
    pub fn table(&self, length: u64) -> Option<Table> {
        let (kind, rows) = (
            self.facts.number(TABLE_KIND)?,
            self.facts.number(TABLE_ROWS)?,
        );
        let (block, bytes) = block_of(kind)?;
        let width = Some(u64::from(self.width())).filter(|width| width % block == 0)?;
        let row_bytes = width / block * bytes;
        Some(Table {
            at: length.checked_sub(row_bytes * u64::from(rows))?,
            kind,
            rows,
            row_bytes: usize::try_from(row_bytes).ok()?,
            scale_bits: self.embedding_scale().to_bits(),
        })
    }

    fn embedding_scale(&self) -> f32 {
        match self.number(EMBEDDING_SCALE).map(f32::from_bits) {
            _ if self.architecture.scales => (self.width() as f32).sqrt(),
            Some(stated) if self.architecture.name == "granitemoe" && stated != 0.0 => stated,
            Some(_) | None => 1.0,
        }
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

pub(super) const EMBEDDINGS: &str = "token_embd.weight";
pub(super) const OUTPUT: &str = "output.weight";
/// The keys that describe a [`Table`].
pub(super) const TABLE_KIND: &str = "mesh.table.type";
pub(super) const TABLE_ROWS: &str = "mesh.table.rows";
/// A floating-point key, whose bits are stored as an integer.
pub(super) const EMBEDDING_SCALE: &str = "embedding_scale";
const PATTERN: &str = "attention.sliding_window_pattern";
pub(super) const MTP_LAYERS: &str = "nextn_predict_layers";
/// The size of an array's header: type tag, element type and count.
const ARRAY_HEAD: usize = 16;
/// llama.cpp's limit.
const LAYERS_MAX: u32 = 512;
/// The hidden size of the widest published model, at which one call's activations are 32 MiB.
pub(super) const WIDTH_MAX: u32 = 16_384;
/// Several times the largest cache of any consumer CPU or GPU.
const SAMPLE_BYTES: u64 = 384 << 20;
/// More layers would not improve the measurement.
pub(super) const SAMPLE_LAYERS_MAX: u32 = 16;
