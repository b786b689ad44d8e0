//! Presents a range of layers as a standalone GGUF file: a synthetic header followed by ranges of
//! the model's files. llama.cpp loads it as a smaller model.

use super::layout::{
    EMBEDDINGS, Layout, MTP_LAYERS, OUTPUT, SAMPLE_LAYERS_MAX, TABLE_KIND, TABLE_ROWS, Tensor,
    WIDTH_MAX,
};
use super::view::{Piece, View};
use super::{Sample, architectures, block_of};
use crate::files::FileError;
use messages::wire::stage::{SLOTS_MAX, Span};
use std::ops::Range;

/// Keys with their encoded type tags and values.
type Pairs = Vec<(String, Piece)>;

impl Layout {
    /// Builds a helper's stage: a range of layers without a vocabulary. The first stage has the
    /// embedding table appended.
    pub fn stage(&self, span: Span) -> Result<View, FileError> {
        let table = self.tensor(EMBEDDINGS);
        let table = table.filter(|_| span.layers > 0 && span.end() < self.layers);
        let table = table.ok_or("the model has fewer layers than its part")?;
        let (mut pairs, mut tensors) = self.range(span.first..span.end());
        pairs.retain(|(key, _)| !key.starts_with("tokenizer.") && *key != self.key("vocab_size"));
        tensors.retain(|tensor| tensor.name != "output.bias");
        // For hybrid models, the token id identifies the sequence within the batch.
        let tokens = match self.architecture.is_hybrid {
            true => SLOTS_MAX as u32,
            false => UNUSED_TOKENS,
        };
        for tensor in &mut tensors {
            if [EMBEDDINGS, OUTPUT].contains(&&*tensor.name) {
                *tensor = zeros(&tensor.name, &[self.width(), tokens], F32);
            }
        }
        let is_first = span.first == 0;
        let rows = u32::try_from(table.shape[1]).unwrap_or(u32::MAX) * u32::from(is_first);
        pairs.extend(no_vocabulary(
            self.architecture.name,
            tokens,
            (table.kind, rows),
        ));
        let mut view = write(pairs, tensors);
        if is_first {
            view.push(table.data.clone());
        }
        Ok(view)
    }

    /// Builds the owner's stage: the remaining layers and all non-layer tensors.
    pub fn last(&self, cut: u32) -> View {
        let (pairs, tensors) = self.range(cut..self.layers);
        write(pairs, tensors)
    }

    /// Restricts the model to these layers, renumbered from 0.
    fn range(&self, layers: Range<u32>) -> (Pairs, Vec<Tensor>) {
        let count = layers.end - layers.start;
        let (stated, heads) = (self.stated(layers.start), self.key(MTP_LAYERS));
        let is_dropped = |key: &str| {
            let is_of_files = key.starts_with("split.") || key == "general.alignment";
            let is_of_heads = key == heads && self.layers < self.header.shape.block_count;
            let is_stated = key.starts_with("mesh.") || stated.iter().any(|it| it.0 == key);
            is_of_files || is_of_heads || is_stated
        };
        let pairs = self.pairs.iter().filter(|pair| !is_dropped(&pair.key));
        let pairs = pairs.map(|pair| {
            let value = if pair.key == self.key("block_count") {
                number(count)
            } else if let Some((kind, all)) = self.by_layer.get(&pair.key) {
                let each = all.len() / self.header.shape.block_count as usize;
                let some = &all[layers.start as usize * each..layers.end as usize * each];
                let head = [ARRAY, *kind, count, 0].map(u32::to_le_bytes).concat();
                Piece::Bytes([&head, some].concat())
            } else {
                let (file, at, length) = (0, pair.value.start, pair.value.end - pair.value.start);
                Piece::Range { file, at, length }
            };
            (pair.key.clone(), value)
        });
        let tensors = self
            .tensors
            .iter()
            .filter_map(|tensor| match tensor.layer() {
                Some((at, rest)) => layers.contains(&at).then(|| Tensor {
                    name: format!("blk.{}.{rest}", at - layers.start),
                    ..tensor.clone()
                }),
                None => Some(tensor.clone()),
            });
        (pairs.chain(stated.clone()).collect(), tensors.collect())
    }

    /// Pins the `deepseek2` settings that depend on layer numbering, which a stage changes.
    fn stated(&self, first: u32) -> Pairs {
        if self.architecture.name != "deepseek2" {
            return Vec::new();
        }
        let [dense, gating, rank] = [
            "leading_dense_block_count",
            "expert_gating_func",
            "attention.q_lora_rank",
        ];
        let of = |key| self.number(key).unwrap_or(0);
        let usual = architectures::usual_gating(self.layers, self.vocabulary());
        let values = [
            (dense, of(dense).saturating_sub(first)),
            (gating, if of(gating) > 0 { of(gating) } else { usual }),
            (rank, of(rank) * u32::from(self.compresses_queries())),
        ];
        (values.map(|(key, value)| (self.key(key), number(value)))).into()
    }
}

/// Builds a benchmark stage with zero weights, or returns `None` for invalid parameters.
pub fn sample(
    Sample {
        kind,
        width,
        layers,
    }: Sample,
) -> Option<View> {
    block_of(kind)?;
    let is_wide = (1..=WIDTH_MAX).contains(&width) && width % 256 == 0;
    if !is_wide || !(1..=SAMPLE_LAYERS_MAX).contains(&layers) {
        return None;
    }
    let numbers = [
        ("context_length", 256),
        ("embedding_length", width),
        ("block_count", layers),
        ("feed_forward_length", 3 * width),
        ("attention.head_count", width / 64),
        ("attention.head_count_kv", width / 256),
    ];
    let numbers = numbers.map(|(key, value)| (format!("llama.{key}"), number(value)));
    let epsilon = Piece::Bytes([FLOAT.to_le_bytes(), 1e-5_f32.to_le_bytes()].concat());
    let mut pairs = vec![
        ("general.architecture".to_owned(), text("llama")),
        ("llama.attention.layer_norm_rms_epsilon".to_owned(), epsilon),
    ];
    pairs.extend(
        numbers
            .into_iter()
            .chain(no_vocabulary("llama", UNUSED_TOKENS, (F32, 1))),
    );
    let mut tensors = vec![
        zeros(EMBEDDINGS, &[width, UNUSED_TOKENS], F32),
        zeros("output_norm.weight", &[width], F32),
    ];
    for at in 0..layers {
        let name = |name: &str| format!("blk.{at}.{name}.weight");
        tensors.extend(["attn_norm", "ffn_norm"].map(|it| zeros(&name(it), &[width], F32)));
        let matrices = [
            ("attn_q", [width, width]),
            ("attn_k", [width, width / 4]),
            ("attn_v", [width, width / 4]),
            ("attn_output", [width, width]),
            ("ffn_gate", [width, 3 * width]),
            ("ffn_up", [width, 3 * width]),
            ("ffn_down", [3 * width, width]),
        ];
        tensors.extend(matrices.map(|(it, shape)| zeros(&name(it), &shape, kind)));
    }
    let mut view = write(pairs, tensors);
    view.push(Piece::Zeros(4 * u64::from(width)));
    Some(view)
}

/// The keys for a stage without a vocabulary, given its embedding table's type and rows.
fn no_vocabulary(architecture: &str, tokens: u32, (kind, rows): (u32, u32)) -> Pairs {
    vec![
        ("tokenizer.ggml.model".to_owned(), text("none")),
        (format!("{architecture}.vocab_size"), number(tokens)),
        (TABLE_KIND.to_owned(), number(kind)),
        (TABLE_ROWS.to_owned(), number(rows)),
    ]
}

fn write(pairs: Pairs, tensors: Vec<Tensor>) -> View {
    let mut view = View::default();
    let counts = [tensors.len(), pairs.len()].map(|count| (count as u64).to_le_bytes());
    view.push(Piece::Bytes(
        [&b"GGUF\x03\0\0\0"[..], &counts.concat()].concat(),
    ));
    for (key, value) in pairs {
        view.push(Piece::Bytes(with_length(&key)));
        view.push(value);
    }
    let mut offset = 0_u64;
    for tensor in &tensors {
        let mut row = with_length(&tensor.name);
        row.extend((tensor.shape.len() as u32).to_le_bytes());
        row.extend(tensor.shape.iter().flat_map(|size| size.to_le_bytes()));
        row.extend(tensor.kind.to_le_bytes());
        row.extend(offset.to_le_bytes());
        view.push(Piece::Bytes(row));
        offset += tensor.data.len().next_multiple_of(ALIGNMENT);
    }
    for tensor in tensors {
        view.align(ALIGNMENT);
        view.push(tensor.data);
    }
    view.align(ALIGNMENT);
    view
}

fn zeros(name: &str, shape: &[u32], kind: u32) -> Tensor {
    let shape: Vec<u64> = shape.iter().copied().map(u64::from).collect();
    let (block, bytes) = block_of(kind).unwrap_or((1, 0));
    Tensor {
        name: name.to_owned(),
        data: Piece::Zeros(shape.iter().product::<u64>() / block * bytes),
        shape,
        kind,
    }
}

fn with_length(text: &str) -> Vec<u8> {
    [&(text.len() as u64).to_le_bytes(), text.as_bytes()].concat()
}

fn number(value: u32) -> Piece {
    Piece::Bytes([U32, value].map(u32::to_le_bytes).concat())
}

fn text(value: &str) -> Piece {
    Piece::Bytes([&TEXT.to_le_bytes(), &with_length(value)[..]].concat())
}

// GGUF value type tags.
const U32: u32 = 4;
const FLOAT: u32 = 6;
const TEXT: u32 = 8;
const ARRAY: u32 = 9;
/// The ggml tensor type for `f32`.
const F32: u32 = 0;
/// The format's default.
const ALIGNMENT: u64 = 32;
/// A dummy vocabulary size, since llama.cpp requires one even for a helper's stage.
const UNUSED_TOKENS: u32 = 32;
