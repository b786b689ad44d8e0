use super::forge::{CONTEXT, Forge, Random, TEMPLATE, Tensor, Value};
use super::{Header, Shape, Split, Summary, read_header, read_part};
use std::io::Read;

/// Counts the bytes read, and panics on oversized read buffers.
struct CountingReader<'a> {
    bytes: &'a [u8],
    read: usize,
}

impl Read for CountingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        // Buffers are allocated before they are filled, so none may exceed the file size.
        assert!(buffer.len() <= self.bytes.len().max(8 * 1024));
        let take = (&self.bytes[self.read..]).read(buffer)?;
        self.read += take;
        Ok(take)
    }
}

fn read(bytes: &[u8]) -> Result<Header, String> {
    let counted = CountingReader { bytes, read: 0 };
    read_header(counted, bytes.len() as u64).map_err(|error| error.to_string())
}

type Change = fn(&mut Tensor);
const FIRST: &str = "token_embd.weight";

fn changed(change: impl FnOnce(&mut Forge)) -> Forge {
    let mut forge = Forge::tiny(1);
    change(&mut forge);
    forge
}

/// Asserts that the file is rejected with an error containing `sentence`.
fn refused(sentence: &str, forge: &Forge) {
    let why = read(&forge.bytes()).unwrap_err();
    assert!(why.contains(sentence), "expected '{sentence}' in '{why}'");
}

#[test]
fn parses_valid_header() {
    let forge = Forge::tiny(1);
    let header = read(&forge.bytes()).unwrap();
    assert_eq!(header.architecture, "llama");
    assert_eq!(header.name.as_deref(), Some("tiny"));
    assert_eq!(header.context_length, CONTEXT);
    assert_eq!(header.chat_template.as_deref(), Some(TEMPLATE));
    assert_eq!(header.tensors, forge.tensors.len());
    let older = changed(|forge| forge.version = 2);
    assert_eq!(read(&older.bytes()), Ok(header));
}

#[test]
fn rejects_invalid_metadata() {
    let text = |text: &str| Value::Text(text.to_owned());
    for (sentence, key, value) in [
        ("the wrong type", "general.architecture", Value::U32(1)),
        ("context length is 0", "llama.context_length", Value::U32(0)),
        ("alignment of 24", "general.alignment", Value::U32(24)),
        ("alignment of 0", "general.alignment", Value::U32(0)),
        ("not say which of 2 parts", "split.count", Value::U16(2)),
        ("reads images", "general.architecture", text("clip")),
        ("adapter (LoRA)", "general.type", text("adapter")),
        ("importance matrix", "general.type", text("imatrix")),
        (
            "longer than 262144",
            "tokenizer.chat_template",
            text(&"x".repeat(300_000)),
        ),
    ] {
        refused(sentence, &changed(|forge| forge.set(key, value)));
    }
    for (sentence, key) in [
        ("which architecture", "general.architecture"),
        ("no 'llama.context_length'", "llama.context_length"),
    ] {
        let without = changed(|forge| forge.pairs.retain(|pair| pair.0 != key));
        refused(sentence, &without);
    }
    let twice = changed(|forge| forge.pairs.push(forge.pairs[3].clone()));
    refused("appears twice", &twice);
    for (sentence, version) in [
        ("version is 1", 1),
        ("version is 4", 4),
        ("big-endian", 3_u32.swap_bytes()),
    ] {
        refused(sentence, &changed(|forge| forge.version = version));
    }
    let second = &Forge::tiny(1).split(3)[1];
    refused("part 2 of 3 of a model. Use the first part", second);
}

#[test]
fn rejects_invalid_tensors() {
    refused("no tensors", &changed(|forge| forge.tensors.clear()));
    let last = Forge::tiny(1).tensors.len() - 1;
    let cases: [(&str, usize, Change); 13] = [
        ("appears twice", 1, |it| it.name = FIRST.to_owned()),
        ("longer than 63", 1, |it| it.name = "x".repeat(64)),
        ("0 dimensions", 1, |it| it.shape.clear()),
        ("5 dimensions", 1, |it| it.shape = vec![1; 5]),
        ("invalid size", 1, |it| it.shape = vec![0, 4]),
        ("invalid size", 1, |it| it.shape = vec![1 << 40; 4]),
        ("unknown type 4", 1, |it| it.kind = 4),
        ("whole number of blocks", 1, |it| {
            (it.shape, it.kind) = (vec![33], 8);
        }),
        ("begins at 64", 1, |it| it.offset = Some(64)),
        ("begins at 18446744073709551584", 1, |it| {
            it.offset = Some(u64::MAX - 31);
        }),
        ("begins at 33024, not at 2199023272064", 1, |it| {
            it.shape = vec![1 << 20, 1 << 20];
        }),
        ("only 0 % of it is there", last, |it| {
            it.shape = vec![1 << 20, 1 << 20];
        }),
        ("too large for any file", last, |it| {
            (it.shape, it.kind) = (vec![(1 << 62) - 1], 0);
        }),
    ];
    for (sentence, at, change) in cases {
        refused(sentence, &changed(|forge| change(&mut forge.tensors[at])));
    }
}

#[test]
fn rejects_invalid_value_lengths() {
    let head = |count: u64| {
        let mut bytes = b"GGUF\x03\0\0\0".to_vec();
        bytes.extend(1_u64.to_le_bytes());
        bytes.extend(count.to_le_bytes());
        bytes.extend(1_u64.to_le_bytes());
        bytes.push(b'k');
        bytes
    };
    let with = |parts: &[&[u8]]| {
        let mut bytes = head(1);
        parts.iter().for_each(|part| bytes.extend(*part));
        bytes.resize(bytes.len() + 200, 0);
        read(&bytes).unwrap_err()
    };
    let [text, array, wide] = [8_u32, 9, 11].map(u32::to_le_bytes);
    let [huge, many] = [u64::MAX, 1 << 21].map(u64::to_le_bytes);
    assert!(with(&[&text, &huge]).contains("is longer than"));
    assert!(with(&[&text, &1_000_u64.to_le_bytes()]).contains("ends inside"));
    assert!(with(&[&array, &wide, &huge]).contains("cannot hold"));
    assert!(with(&[&array, &wide, &many]).contains("too short for 2097152 elements"));
    assert!(with(&[&array, &array, &huge]).contains("array of arrays"));
    assert!(with(&[&13_u32.to_le_bytes()]).contains("value type 13"));
    assert!(with(&[&7_u32.to_le_bytes(), &[2]]).contains("true or false"));
    for keys in [1 << 60, u64::MAX] {
        let bytes = [head(keys), vec![0; 200]].concat();
        let why = read(&bytes).unwrap_err();
        assert!(why.contains(&format!("cannot hold {keys} keys")), "{why}");
    }
    let why = read(&head(1)).unwrap_err();
    assert!(why.contains("too short for 1 tensors"), "{why}");
    assert!(read(b"").unwrap_err().contains("the file is empty"));
    assert!(read(b"GGU").unwrap_err().contains("ends inside"));
}

#[test]
fn identifies_other_formats_and_suggests_fix() {
    let checkpoint = [b"PK\x03\x04".as_slice(), &[0; 26], b"archive/data.pkl"].concat();
    let safetensors = [
        &1_000_u64.to_le_bytes()[..],
        br#"{"a":{"dtype":"F16""#,
        &[b' '; 2_000],
    ];
    let page = b"\xEF\xBB\xBF\n<!-- a site --> <!DOCTYPE HTML><title>Model</title>";
    let cut_letter = ["x".repeat(515).as_bytes(), "\u{e9}".as_bytes()].concat();
    let cases: [(&[u8], &str); 14] = [
        (
            b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 4\n",
            "run `git lfs pull`",
        ),
        (page, "is a web page. Download the file itself"),
        (b"<html>", "is a web page"),
        (b"<?xml version='1.0'?><Error/>", "is a text file. "),
        (b"Invalid username or password.", "is a text file. "),
        (&cut_letter, "is a text file. "),
        (&safetensors.concat(), "is a safetensors file"),
        (&checkpoint, "is a PyTorch file"),
        (b"\x80\x02\x8a\x0a\x6c", "is a PyTorch file"),
        (b"PK\x03\x04 and more", "is an archive. Unpack it"),
        (b"\x1f\x8b\x08\x00\x00", "is an archive. Unpack it"),
        (b"tjgg\x03\x00\x00\x00", "is a GGML file"),
        (&[0; 4_096], "nothing but zeros. Wait for its download"),
        (b"\xff\xfe\xfd\xfc\xfb", "it does not begin with GGUF"),
    ];
    for (bytes, sentence) in cases {
        let why = read(bytes).unwrap_err();
        assert!(why.starts_with("this is not a GGUF file"), "{why}");
        assert!(why.contains(sentence), "expected '{sentence}' in '{why}'");
    }
}

#[test]
fn reads_only_prefix_of_non_gguf_file() {
    let bytes = vec![b'x'; 1 << 20];
    let mut counted = CountingReader {
        bytes: &bytes,
        read: 0,
    };
    assert!(read_header(&mut counted, bytes.len() as u64).is_err());
    assert!(counted.read <= 1_024, "{} bytes read", counted.read);
}

#[test]
fn partial_download_reports_percentage() {
    let bytes = Forge::tiny(1).bytes();
    let why = read(&bytes[..bytes.len() / 2]).unwrap_err();
    assert!(why.contains("only 50 % of it is there. Wait"), "{why}");
}

#[test]
fn only_first_part_has_model_metadata() {
    let forge = Forge::tiny(1);
    let whole = read(&forge.bytes()).unwrap();
    assert_eq!(whole.split, None);
    let total = u32::try_from(forge.tensors.len()).unwrap();
    let parts = forge.split(3);
    for (number, part) in (0..).zip(&parts) {
        let bytes = part.bytes();
        let split = Some(Split {
            number,
            count: 3,
            tensors: Some(total),
        });
        let tensors = part.tensors.len();
        let read = read_part(&bytes[..], bytes.len() as u64);
        assert_eq!(read, Ok((split, tensors)));
    }
    let first = read(&parts[0].bytes()).unwrap();
    let expected = Header {
        summary: Summary {
            sampling: messages::preset::Values::default(),
            parameters: 0,
            table_parameters: 0,
            ..whole.summary.clone()
        },
        tensors: 0,
        split: first.split,
        ..whole.clone()
    };
    assert_eq!(first, expected);
    // Merged files keep the split keys.
    let joined = changed(|forge| {
        forge.set("split.no", Value::U16(0));
        forge.set("split.count", Value::U16(0));
        forge.set("split.tensors.count", Value::I32(7));
    });
    assert_eq!(read(&joined.bytes()).unwrap(), whole);
}

#[test]
fn detects_models_with_per_request_memory() {
    let [plain, mut recurrent, mut sliding] = [1; 3].map(Forge::tiny);
    recurrent.recur();
    sliding.slide();
    for (forge, reserves) in [(plain, false), (recurrent, true), (sliding, true)] {
        assert_eq!(read(&forge.bytes()).unwrap().reserves, reserves);
    }
}

#[test]
fn computes_cache_bytes_per_token_from_shape() {
    let header = read(&Forge::tiny(1).bytes()).unwrap();
    let tiny = Shape {
        block_count: 2,
        embedding_length: 32,
        head_count: 4,
        head_count_kv: Some(4),
        key_length: None,
        value_length: None,
    };
    assert_eq!(header.shape, tiny);
    assert_eq!(header.cache.bytes_per_token, 2 * (32 + 32) * 2);
}

#[test]
fn accepts_missing_and_per_layer_dimensions() {
    let heads = |value| {
        let forge = changed(|forge| forge.set("llama.attention.head_count_kv", value));
        read(&forge.bytes()).unwrap().shape.head_count_kv
    };
    assert_eq!(heads(Value::I32s(vec![1, 3, 2])), Some(3));
    assert_eq!(heads(Value::I32s(vec![0, -1])), Some(0));
    assert_eq!(heads(Value::Bools(vec![false, true])), Some(1));
    assert_eq!(heads(Value::I32s(Vec::new())), None);
    assert_eq!(heads(Value::Texts(vec!["4".into()])), None);
    assert_eq!(heads(Value::Text("4".into())), None);
    let needed = ["general.architecture", "llama.context_length"];
    let bare = changed(|forge| forge.pairs.retain(|pair| needed.contains(&&*pair.0)));
    let header = read(&bare.bytes()).unwrap();
    assert_eq!(header.shape, Shape::default());
    assert_eq!(header.embeds(), Ok(false));
}

#[test]
fn detects_model_purpose_from_header() {
    let purpose = |architecture: &str, keys: &[(&str, Value)]| {
        let forge = changed(|forge| {
            forge.set("general.architecture", Value::Text(architecture.into()));
            forge.set(&format!("{architecture}.context_length"), Value::U32(512));
            for (key, value) in keys {
                forge.set(&format!("{architecture}.{key}"), value.clone());
            }
        });
        match read(&forge.bytes()).unwrap().embeds() {
            Ok(false) => "text",
            Ok(true) => "embedding",
            Err(why) => why,
        }
    };
    let pooling = |kind| [("pooling_type", Value::U32(kind))];
    let causal = |causal| [("attention.causal", Value::Bool(causal))];
    for (architecture, keys, expected) in [
        ("llama", &[][..], "text"),
        ("qwen3", &pooling(0), "text"),
        // llama.cpp's writer uses -1 for an unset pooling type.
        ("qwen3", &pooling(u32::MAX), "text"),
        ("qwen3", &causal(true), "text"),
        ("qwen3", &pooling(3), "embedding"),
        ("qwen3", &pooling(4), "it is a ranking model"),
        ("lfm2", &causal(false), "embedding"),
        ("bert", &[], "embedding"),
        ("bert", &pooling(0), "embedding"),
        ("bert", &pooling(4), "it is a ranking model"),
        ("gemma-embedding", &[], "embedding"),
        ("t5encoder", &[], "embedding"),
        ("t5", &[], "it is an encoder-decoder model"),
        ("llada", &causal(false), "it is a diffusion model"),
        ("eagle3", &[], "it is a draft model"),
        ("wavtokenizer-dec", &[], "it is a speech model"),
    ] {
        let found = purpose(architecture, keys);
        assert!(found.starts_with(expected), "{architecture}: {found}");
    }
}

fn header_bytes(forge: &Forge) -> usize {
    let data = forge.tensors.iter().map(|tensor| tensor.data.len());
    forge.bytes().len() - data.sum::<usize>()
}

#[test]
fn rejects_truncation_at_any_offset() {
    let forge = Forge::tiny(1);
    let bytes = forge.bytes();
    let header = header_bytes(&forge);
    // Truncates at every header byte, but only at a sample of the tensor data.
    let ends = (0..header).chain((header..bytes.len()).step_by(61));
    for end in ends.chain([bytes.len() - 1]) {
        assert!(read(&bytes[..end]).is_err(), "{end} bytes were taken");
    }
}

#[test]
fn corrupt_headers_never_panic_or_overread() {
    let whole = Forge::tiny(1).bytes();
    let header = header_bytes(&Forge::tiny(1));
    let mut random = Random(7);
    let mut refused = 0;
    for _ in 0..20_000 {
        let mut bytes = whole.clone();
        for _ in 0..=random.below(4) {
            let at = random.below(header);
            bytes[at] = match random.below(4) {
                0 => 0xFF,
                1 => 0,
                2 => bytes[at] ^ (1 << random.below(8)),
                _ => u8::try_from(random.below(256)).unwrap(),
            };
        }
        if random.below(4) == 0 {
            bytes.truncate(random.below(bytes.len()));
        }
        refused += usize::from(read(&bytes).is_err());
    }
    assert!(refused > 5_000, "only {refused} broken files were refused");
}

#[test]
fn encoder_with_classifier_defaults_to_reranking() {
    let reranks = |pooling: Option<u32>, has_classifier| {
        let forge = changed(|forge| {
            forge.set("general.architecture", Value::Text("bert".into()));
            forge.set("bert.context_length", Value::U32(512));
            pooling.inspect(|kind| forge.set("bert.pooling_type", Value::U32(*kind)));
            if has_classifier {
                forge.tensors[0].name = "cls.output.weight".into();
                forge.tensors[1].name = "cls.weight".into();
            }
        });
        read(&forge.bytes()).unwrap().reranks()
    };
    assert!(reranks(None, true) && reranks(Some(4), false));
    assert!(!reranks(None, false) && !reranks(Some(1), true));
    let without_pooler = changed(|forge| {
        forge.set("general.architecture", Value::Text("bert".into()));
        forge.set("bert.context_length", Value::U32(512));
        forge.tensors[0].name = "cls.output.weight".into();
    });
    let why = read(&without_pooler.bytes()).unwrap_err().to_string();
    assert!(why.contains("pooling layer"), "{why}");
}

#[test]
fn detects_infill_token_by_key_or_name() {
    let infills = |key: &str, value: Value| {
        let forge = changed(|forge| forge.set(key, value));
        read(&forge.bytes()).unwrap().summary.infills
    };
    let tokens = |name: &str| Value::Texts(vec!["a".into(), name.into()]);
    assert!(infills("tokenizer.ggml.tokens", tokens("<fim_prefix>")));
    assert!(!infills("tokenizer.ggml.tokens", tokens("<fim>")));
    assert!(infills("tokenizer.ggml.fim_pre_token_id", Value::U32(3)));
}

#[test]
fn computes_query_heads_per_kv_head() {
    for (name, head_count, head_count_kv, group) in [
        ("latent attention", 20, Some(1), 20),
        ("grouped", 16, Some(2), 8),
        ("each has its own", 12, None, 1),
        ("recurrent", 0, Some(0), 1),
    ] {
        let shape = Shape {
            head_count,
            head_count_kv,
            ..Shape::default()
        };
        assert_eq!(shape.heads().group, group, "{name}");
    }
}
