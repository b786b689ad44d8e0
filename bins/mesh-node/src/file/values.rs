//! Gives each value of `config.toml` the type of its key, or says what to write instead.

use super::read_collector;
use crate::{llama, units};
use node::{BATCH_MAX, BATCH_MIN, CacheChoice, Kernels, Speculation};
use std::ops::Range;
use toml::{Table, Value};
use toml_edit::{Item, TableLike};

/// A value that has no meaning for its key.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) span: Option<Range<usize>>,
    pub(super) why: String,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Text,
    /// One of these words, in any case.
    Word(&'static [&'static str]),
    Texts,
    Flag,
    /// A whole number up to this one.
    Count(u64),
    Context,
    Batch,
    Size,
    /// A memory limit.
    Limit,
    Time,
    HttpAddress,
    Addresses,
    Collector,
    /// The table `llama`, or that of one model.
    Llama,
    /// A table for each model.
    Models,
    /// A table for each MCP server.
    Servers,
    /// A table of texts.
    Pairs,
}

const U16: Kind = Kind::Count(u16::MAX as u64);
const U32: Kind = Kind::Count(u32::MAX as u64);

/// A key, what it takes, and an example.
type Key = (&'static str, Kind, &'static str);

const KEYS: [Key; 23] = [
    ("name", Kind::Text, r#""desktop""#),
    ("person", Kind::Text, r#""anna""#),
    (
        "models",
        Kind::Texts,
        r#"["builtin", 'C:\models\qwen.gguf']"#,
    ),
    ("engine", Kind::Word(&["llama", "scripted"]), r#""llama""#),
    ("scripted_rate", U32, "50"),
    ("upstreams", Kind::Texts, r#"["http://127.0.0.1:11434"]"#),
    ("upstream_key_file", Kind::Text, "'upstream.key'"),
    ("api", Kind::HttpAddress, r#""127.0.0.1:9337""#),
    ("console", Kind::HttpAddress, r#""127.0.0.1:3131""#),
    ("listen", Kind::Addresses, r#"["0.0.0.0:7337"]"#),
    ("relays", Kind::Texts, r#"["public"]"#),
    ("mdns", Kind::Flag, "true"),
    ("port_mapping", Kind::Flag, "true"),
    ("neighbours_sought", U16, "64"),
    ("neighbours_kept", U16, "256"),
    ("api_key_file", Kind::Text, "'api.key'"),
    ("hosts", Kind::Texts, r#"["node.lan"]"#),
    ("origins", Kind::Texts, r#"["http://localhost:3000"]"#),
    ("log", Kind::Word(&["pretty", "json"]), r#""pretty""#),
    ("otlp", Kind::Collector, r#""http://127.0.0.1:4318""#),
    ("sandbox", Kind::Flag, "true"),
    (
        "mcp",
        Kind::Servers,
        r#"{ NAME = { command = "uvx", args = ["PACKAGE"] } }"#,
    ),
    ("llama", Kind::Llama, "{ threads = 6 }"),
];

const SERVER_KEYS: [Key; 7] = [
    ("cwd", Kind::Text, "'~/Notes'"),
    ("inherit_env", Kind::Flag, "false"),
    ("command", Kind::Text, r#""uvx""#),
    ("args", Kind::Texts, r#"["PACKAGE"]"#),
    ("env", Kind::Pairs, r#"{ API_KEY = "…" }"#),
    ("url", Kind::Text, r#""http://127.0.0.1:8000/mcp""#),
    ("headers", Kind::Pairs, r#"{ Authorization = "Bearer …" }"#),
];

const LLAMA_KEYS: [Key; 18] = [
    ("threads", U32, "6"),
    ("context", Kind::Context, "32768"),
    ("parallel", U32, "4"),
    ("gpu_layers", U32, "20"),
    ("devices", Kind::Texts, r#"["CUDA0"]"#),
    ("memory", Kind::Size, r#""6GiB""#),
    ("exact", Kind::Flag, "true"),
    ("batch", Kind::Batch, "2048"),
    ("cache_type", Kind::Word(&CacheChoice::WORDS), r#""q8_0""#),
    ("speculation", Kind::Word(&Speculation::WORDS), r#""off""#),
    ("draft", Kind::Text, r#""smollm2-135m""#),
    ("with", Kind::Texts, r#"["anna"]"#),
    ("idle_unload", Kind::Time, r#""10min""#),
    ("disk_cache", Kind::Size, r#""4GiB""#),
    ("kernels", Kind::Word(&Kernels::WORDS), r#""llama.cpp""#),
    ("gpu_memory", Kind::Limit, r#""6GiB""#),
    ("main_memory", Kind::Limit, r#""8GiB""#),
    ("models", Kind::Models, "{ NAME = { context = 8192 } }"),
];

/// The known keys of a file, with values that its types deserialize.
pub(super) fn typed(file: &dyn TableLike) -> Result<Table, Fault> {
    table(file, &KEYS)
}

/// The keys of MCP servers that mean nothing.
pub(super) fn unknown_of_servers(file: &Table) -> Vec<String> {
    let servers = file
        .get("mcp")
        .and_then(Value::as_table)
        .into_iter()
        .flatten();
    let keys = servers.flat_map(|(name, it)| {
        let keys = it.as_table().into_iter().flat_map(Table::keys);
        let unknown = keys.filter(|key| SERVER_KEYS.iter().all(|it| it.0 != *key));
        unknown.map(move |key| format!("mcp.{name}.{key}"))
    });
    keys.collect()
}

/// A right line for a key.
pub(super) fn example(key: &str) -> Option<String> {
    let (key, _, example) = KEYS.iter().chain(&LLAMA_KEYS).find(|it| it.0 == key)?;
    Some(format!("{key} = {example}"))
}

fn table(given: &dyn TableLike, keys: &[Key]) -> Result<Table, Fault> {
    let mut typed = Table::new();
    for (key, kind, example) in keys {
        let Some((name, item)) = given.get_key_value(key) else {
            continue;
        };
        let value = kind.read(item)?.ok_or_else(|| Fault {
            span: name.span().or_else(|| item.span()),
            why: format!(
                "{key} must be {}, for example {key} = {example}",
                kind.wanted()
            ),
        })?;
        typed.insert((*key).to_owned(), value);
    }
    Ok(typed)
}

impl Kind {
    /// Nothing if the item is of no use. An error is that of a key within it.
    fn read(self, item: &Item) -> Result<Option<Value>, Fault> {
        let scalar = item.as_value().and_then(text_of);
        let number = |number: Option<u64>| Some(Value::Integer(number?.try_into().ok()?));
        let address =
            |read: Result<std::net::SocketAddr, String>| Some(read.ok()?.to_string().into());
        Ok(match (self, scalar.as_deref(), item.as_table_like()) {
            (Self::Llama, _, Some(given)) => Some(table(given, &LLAMA_KEYS)?.into()),
            (Self::Models, _, Some(all)) => each(all, |it| Self::Llama.read(it))?,
            (Self::Pairs, _, Some(all)) => each(all, |it| Self::Text.read(it))?,
            (Self::Servers, _, Some(all)) => each(all, |it| {
                let server = it.as_table_like().map(|it| table(it, &SERVER_KEYS));
                Ok(server.transpose()?.map(Value::from))
            })?,
            (Self::Texts, ..) => list(item, |text| Some(text.into())),
            (Self::Addresses, ..) => list(item, |text| address(units::address(text))),
            (Self::Llama | Self::Models | Self::Servers | Self::Pairs, ..) | (_, None, _) => None,
            (Self::Text, Some(text), _) => Some(text.into()),
            (Self::Word(words), Some(text), _) => {
                let mut words = words.iter().copied();
                words
                    .find(|word| word.eq_ignore_ascii_case(text.trim()))
                    .map(Value::from)
            }
            (Self::Flag, Some(text), _) => flag(text).map(Value::from),
            (Self::Count(most), Some(text), _) => {
                number(units::count(text).ok().filter(|it| *it <= most))
            }
            (Self::Context, Some(text), _) => number(units::context(text).ok().map(u64::from)),
            (Self::Batch, Some(text), _) => number(units::batch(text).ok().map(u64::from)),
            (Self::Size, Some(text), _) => number(llama::bytes(text).ok()),
            (Self::Limit, Some(text), _) => number(llama::limit(text).ok()),
            (Self::Time, Some(text), _) => number(units::seconds(text).ok()),
            (Self::HttpAddress, Some(text), _) => address(units::http_address(text)),
            (Self::Collector, Some(text), _) => read_collector(text).ok().map(Value::from),
        })
    }

    fn wanted(self) -> String {
        match self {
            Self::Text => "text in quotes",
            Self::Word(words) => return format!("\"{}\"", words.join("\" or \"")),
            Self::Texts => "a list of values in quotes",
            Self::Flag => "true or false",
            Self::Count(most) if most < u32::MAX.into() => {
                return format!("a whole number up to {most}");
            }
            Self::Count(_) => "a whole number, zero or more",
            Self::Context => "a number of tokens",
            Self::Batch => return format!("a number of tokens from {BATCH_MIN} to {BATCH_MAX}"),
            Self::Size => "a size",
            Self::Limit => "a size with its unit",
            Self::Time => "a time",
            Self::HttpAddress => "an IP address and a port from 0 to 65535",
            Self::Addresses => "a list of IP addresses with ports from 0 to 65535",
            Self::Collector => "the address of a collector",
            Self::Llama => "a table of settings",
            Self::Models => "a table with the settings of each model",
            Self::Servers => "a table with the settings of each server",
            Self::Pairs => "a table of texts",
        }
        .to_owned()
    }
}

/// A table whose keys are the user's own.
fn each(
    given: &dyn TableLike,
    read: impl Fn(&Item) -> Result<Option<Value>, Fault>,
) -> Result<Option<Value>, Fault> {
    let entries = given
        .iter()
        .map(|(name, it)| Ok(read(it)?.map(|it| (name.to_owned(), it))));
    Ok(entries
        .collect::<Result<Option<Table>, Fault>>()?
        .map(Value::from))
}

/// A value as its author would have written it in quotes.
fn text_of(value: &toml_edit::Value) -> Option<String> {
    let text = value.as_str().map(str::to_owned);
    text.or_else(|| value.as_integer().map(|it| it.to_string()))
        .or_else(|| value.as_bool().map(|it| it.to_string()))
}

/// A list of texts, or its only entry without brackets.
fn list(item: &Item, read: impl Fn(&str) -> Option<Value>) -> Option<Value> {
    let entry = |value: &toml_edit::Value| read(value.as_str()?);
    let entries: Option<Vec<Value>> = match item.as_array() {
        Some(all) => all.iter().map(entry).collect(),
        None => Some(vec![entry(item.as_value()?)?]),
    };
    entries.map(Value::Array)
}

fn flag(text: &str) -> Option<bool> {
    match &*text.trim().to_ascii_lowercase() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_a_kind_and_an_example_that_is_right() {
        assert_eq!(KEYS.map(|it| it.0)[..], crate::file::KEYS[..]);
        assert_eq!(LLAMA_KEYS.map(|it| it.0), llama::KEYS);
        for (prefix, keys) in [("", &KEYS[..]), ("llama.", &LLAMA_KEYS)] {
            for (key, _, example) in keys {
                let (_, unknown) =
                    crate::file::File::parse(&format!("{prefix}{key} = {example}")).unwrap();
                assert_eq!(unknown, Vec::<String>::new());
            }
        }
    }
}
