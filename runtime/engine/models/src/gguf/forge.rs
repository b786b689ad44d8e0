//! Builds GGUF files for tests: a tiny random model, and variants with a single defect.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

/// A temporary home directory, removed on drop.
pub(crate) struct Home(pub(crate) PathBuf);

impl Home {
    pub(crate) fn new(name: &str) -> Self {
        // `cargo test` runs many tests in one process, and some use the same name.
        static MADE: AtomicU32 = AtomicU32::new(0);
        let (process, number) = (std::process::id(), MADE.fetch_add(1, Ordering::Relaxed));
        let path = std::env::temp_dir().join(format!("models-{name}-{process}-{number}"));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(path.join("models")).unwrap();
        Self(path)
    }

    pub(crate) fn put(&self, name: &str, seed: u64) -> PathBuf {
        let path = self.0.join("models").join(name);
        fs::write(&path, Forge::tiny(seed).bytes()).unwrap();
        path
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    U16(u16),
    U32(u32),
    I32(i32),
    F32(f32),
    Bool(bool),
    Text(String),
    Texts(Vec<String>),
    I32s(Vec<i32>),
    Bools(Vec<bool>),
}

#[derive(Clone, Debug)]
pub(crate) struct Tensor {
    pub(crate) name: String,
    pub(crate) shape: Vec<u64>,
    pub(crate) kind: u32,
    pub(crate) data: Vec<u8>,
    /// Overrides the computed offset.
    pub(crate) offset: Option<u64>,
}

/// A GGUF file builder.
#[derive(Clone, Debug)]
pub(crate) struct Forge {
    pub(crate) version: u32,
    pub(crate) pairs: Vec<(String, Value)>,
    pub(crate) tensors: Vec<Tensor>,
    pub(crate) alignment: usize,
}

/// The number of byte tokens, which precede the special tokens.
pub(crate) const BYTES: u32 = 256;
/// The end-of-message token.
pub(crate) const END: u32 = 257;
/// The context length of the tiny model, in tokens.
pub(crate) const CONTEXT: u32 = 256;
pub(crate) const TEMPLATE: &str = "{% for message in messages %}<|im_start|>{{ message.role }}\n\
    {{ message.content }}<|im_end|>\n{% endfor %}\
    {% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}";

const LAYERS: u32 = 2;
const WIDTH: u32 = 32;
const HIDDEN: u32 = 64;
const HEADS: u32 = 4;
const SPECIALS: [&str; 2] = ["<|im_start|>", "<|im_end|>"];
const VOCABULARY: u32 = BYTES + SPECIALS.len() as u32;

impl Forge {
    /// A byte-level LLaMA with random weights that llama.cpp can load.
    pub(crate) fn tiny(seed: u64) -> Self {
        let mut forge = Self {
            version: 3,
            pairs: header(),
            tensors: Vec::new(),
            alignment: 32,
        };
        let mut random = Random(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
        forge.half("token_embd.weight", &[WIDTH, VOCABULARY], &mut random, 1.0);
        forge.half("output.weight", &[WIDTH, VOCABULARY], &mut random, 0.7);
        forge.ones("output_norm.weight");
        for layer in 0..LAYERS {
            for (name, from, to) in [
                ("attn_q", WIDTH, WIDTH),
                ("attn_k", WIDTH, WIDTH),
                ("attn_v", WIDTH, WIDTH),
                ("attn_output", WIDTH, WIDTH),
                ("ffn_gate", WIDTH, HIDDEN),
                ("ffn_up", WIDTH, HIDDEN),
                ("ffn_down", HIDDEN, WIDTH),
            ] {
                let name = format!("blk.{layer}.{name}.weight");
                forge.half(&name, &[from, to], &mut random, 0.3);
            }
            forge.ones(&format!("blk.{layer}.attn_norm.weight"));
            forge.ones(&format!("blk.{layer}.ffn_norm.weight"));
        }
        forge
    }

    pub(crate) fn set(&mut self, key: &str, value: Value) {
        self.pairs.retain(|(name, _)| name != key);
        self.pairs.push((key.to_owned(), value));
    }

    /// Converts the model to use a 48-token sliding window in its first layer.
    pub(crate) fn slide(&mut self) {
        for (name, _) in &mut self.pairs {
            *name = name.replace("llama.", "cohere2.");
        }
        for (key, value) in [
            ("general.architecture", Value::Text("cohere2".to_owned())),
            ("cohere2.attention.sliding_window", Value::U32(48)),
            ("cohere2.attention.sliding_window_pattern", Value::U32(2)),
            ("cohere2.attention.layer_norm_epsilon", Value::F32(1e-5)),
            ("cohere2.logit_scale", Value::F32(1.0)),
        ] {
            self.set(key, value);
        }
        let foreign = |name: &str| name == "output.weight" || name.ends_with("ffn_norm.weight");
        self.tensors.retain(|tensor| !foreign(&tensor.name));
    }

    /// Converts the model to a recurrent (Mamba) one, with matching weights.
    pub(crate) fn recur(&mut self) {
        let (inner, state, rank, kernel) = (2 * WIDTH, 8, 4, 4);
        for (name, _) in &mut self.pairs {
            *name = name.replace("llama.", "mamba.");
        }
        for (key, value) in [
            ("general.architecture", Value::Text("mamba".to_owned())),
            ("mamba.ssm.conv_kernel", Value::U32(kernel)),
            ("mamba.ssm.inner_size", Value::U32(inner)),
            ("mamba.ssm.state_size", Value::U32(state)),
            ("mamba.ssm.time_step_rank", Value::U32(rank)),
            ("mamba.attention.head_count", Value::U32(0)),
            ("mamba.attention.head_count_kv", Value::U32(0)),
        ] {
            self.set(key, value);
        }
        let is_common = |name: &str| !name.starts_with("blk") || name.ends_with("attn_norm.weight");
        self.tensors.retain(|tensor| is_common(&tensor.name));
        let mut random = Random(7);
        for layer in 0..LAYERS {
            let name = |part: &str| format!("blk.{layer}.{part}");
            self.half(
                &name("ssm_in.weight"),
                &[WIDTH, 2 * inner],
                &mut random,
                0.5,
            );
            self.half(
                &name("ssm_x.weight"),
                &[inner, rank + 2 * state],
                &mut random,
                0.5,
            );
            self.half(&name("ssm_dt.weight"), &[rank, inner], &mut random, 0.5);
            self.half(&name("ssm_out.weight"), &[inner, WIDTH], &mut random, 0.5);
            for (part, shape, value) in [
                ("ssm_conv1d.weight", &[kernel, inner][..], 0.4_f32),
                ("ssm_conv1d.bias", &[inner], 0.1),
                ("ssm_dt.bias", &[inner], 0.1),
                ("ssm_a", &[state, inner], -0.5),
                ("ssm_d", &[inner], 1.0),
            ] {
                let count: u32 = shape.iter().product();
                let data = (0..count).flat_map(|_| value.to_le_bytes());
                self.add(&name(part), shape, 0, data.collect());
            }
        }
    }

    /// Splits the model like llama.cpp's `llama-gguf-split`. The first file has the metadata and no
    /// tensors.
    pub(crate) fn split(&self, count: u16) -> Vec<Self> {
        let per_file = self.tensors.len().div_ceil(usize::from(count) - 1);
        let mut tensors = self.tensors.chunks(per_file);
        (0..count)
            .map(|number| {
                let (pairs, tensors) = match number {
                    0 => (self.pairs.clone(), Vec::new()),
                    _ => (Vec::new(), tensors.next().unwrap().to_vec()),
                };
                let mut part = Self {
                    pairs,
                    tensors,
                    ..*self
                };
                let total = i32::try_from(self.tensors.len()).unwrap();
                part.set("split.no", Value::U16(number));
                part.set("split.count", Value::U16(count));
                part.set("split.tensors.count", Value::I32(total));
                part
            })
            .collect()
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut out = b"GGUF".to_vec();
        out.extend(self.version.to_le_bytes());
        out.extend((self.tensors.len() as u64).to_le_bytes());
        out.extend((self.pairs.len() as u64).to_le_bytes());
        for (key, value) in &self.pairs {
            out.extend(text(key));
            let (kind, bytes) = value.bytes();
            out.extend(kind.to_le_bytes());
            out.extend(bytes);
        }
        let mut offset = 0;
        for tensor in &self.tensors {
            out.extend(text(&tensor.name));
            out.extend(u32::try_from(tensor.shape.len()).unwrap().to_le_bytes());
            out.extend(tensor.shape.iter().flat_map(|size| size.to_le_bytes()));
            out.extend(tensor.kind.to_le_bytes());
            out.extend(tensor.offset.unwrap_or(offset).to_le_bytes());
            offset += tensor.data.len().next_multiple_of(self.alignment) as u64;
        }
        for tensor in &self.tensors {
            out.resize(out.len().next_multiple_of(self.alignment), 0);
            out.extend(&tensor.data);
        }
        out
    }

    fn half(&mut self, name: &str, shape: &[u32], random: &mut Random, scale: f32) {
        let count: u32 = shape.iter().product();
        let data = (0..count).flat_map(|_| random.half(scale).to_le_bytes());
        self.add(name, shape, 1, data.collect());
    }

    fn ones(&mut self, name: &str) {
        let data = (0..WIDTH).flat_map(|_| 1.0_f32.to_le_bytes());
        self.add(name, &[WIDTH], 0, data.collect());
    }

    fn add(&mut self, name: &str, shape: &[u32], kind: u32, data: Vec<u8>) {
        self.tensors.push(Tensor {
            name: name.to_owned(),
            shape: shape.iter().map(|size| u64::from(*size)).collect(),
            kind,
            data,
            offset: None,
        });
    }
}

impl Value {
    /// The type tag and the encoded value.
    fn bytes(&self) -> (u32, Vec<u8>) {
        match self {
            Self::U16(value) => (2, value.to_le_bytes().to_vec()),
            Self::U32(value) => (4, value.to_le_bytes().to_vec()),
            Self::I32(value) => (5, value.to_le_bytes().to_vec()),
            Self::F32(value) => (6, value.to_le_bytes().to_vec()),
            Self::Bool(value) => (7, vec![u8::from(*value)]),
            Self::Text(value) => (8, text(value)),
            Self::Texts(values) => (9, array(8, values, |value| text(value))),
            Self::Bools(values) => (9, array(7, values, |value| vec![u8::from(*value)])),
            Self::I32s(values) => (9, array(5, values, |value| value.to_le_bytes().to_vec())),
        }
    }
}

/// xorshift64*, which is deterministic across platforms.
#[derive(Debug)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn number(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.number() >> 33).unwrap() % end
    }

    /// The bits of a half-precision float in `[-scale, scale)`.
    fn half(&mut self, scale: f32) -> u16 {
        let unit = (self.number() >> 40) as f32 / (1_u32 << 23) as f32 - 1.0;
        let bits = (unit * scale).to_bits();
        let sign = u16::try_from(bits >> 31).unwrap() << 15;
        let exponent = i32::try_from((bits >> 23) & 0xFF).unwrap() - 127 + 15;
        let fraction = u16::try_from((bits >> 13) & 0x3FF).unwrap();
        match u16::try_from(exponent) {
            Ok(exponent) if exponent > 0 => sign | (exponent << 10) | fraction,
            _ => sign,
        }
    }
}

/// GPT-2's printable character for each byte, followed by the special tokens.
fn tokens() -> Vec<String> {
    let mut spare = 256..;
    let name = |byte: u32| match byte {
        33..=126 | 161..=172 | 174..=255 => char::from_u32(byte),
        _ => spare.next().and_then(char::from_u32),
    };
    let names = (0..BYTES).map(name);
    let mut names: Vec<String> = names.map(|name| name.unwrap().to_string()).collect();
    names.extend(SPECIALS.map(str::to_owned));
    names
}

fn header() -> Vec<(String, Value)> {
    let tokens = tokens();
    let kinds = (0..tokens.len()).map(|at| if at < 256 { 1 } else { 3 });
    let never = format!("{0}{0} {0}", tokens[0]);
    let pairs = [
        ("general.architecture", Value::Text("llama".to_owned())),
        ("general.name", Value::Text("tiny".to_owned())),
        ("general.file_type", Value::U32(1)),
        ("llama.context_length", Value::U32(CONTEXT)),
        ("llama.embedding_length", Value::U32(WIDTH)),
        ("llama.block_count", Value::U32(LAYERS)),
        ("llama.feed_forward_length", Value::U32(HIDDEN)),
        ("llama.attention.head_count", Value::U32(HEADS)),
        ("llama.attention.head_count_kv", Value::U32(HEADS)),
        ("llama.attention.layer_norm_rms_epsilon", Value::F32(1e-5)),
        ("llama.rope.dimension_count", Value::U32(WIDTH / HEADS)),
        ("llama.rope.freq_base", Value::F32(10_000.0)),
        ("llama.vocab_size", Value::U32(VOCABULARY)),
        ("tokenizer.ggml.model", Value::Text("gpt2".to_owned())),
        ("tokenizer.ggml.pre", Value::Text("gpt-2".to_owned())),
        ("tokenizer.ggml.tokens", Value::Texts(tokens)),
        ("tokenizer.ggml.token_type", Value::I32s(kinds.collect())),
        ("tokenizer.ggml.merges", Value::Texts(vec![never])),
        ("tokenizer.ggml.eos_token_id", Value::U32(END)),
        ("tokenizer.ggml.add_bos_token", Value::Bool(false)),
        ("tokenizer.chat_template", Value::Text(TEMPLATE.to_owned())),
    ];
    pairs.map(|(key, value)| (key.to_owned(), value)).into()
}

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u64).to_le_bytes()[..], text.as_bytes()].concat()
}

fn array<T>(kind: u32, values: &[T], bytes: impl Fn(&T) -> Vec<u8>) -> Vec<u8> {
    let mut out = kind.to_le_bytes().to_vec();
    out.extend((values.len() as u64).to_le_bytes());
    out.extend(values.iter().flat_map(bytes));
    out
}
