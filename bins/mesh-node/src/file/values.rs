//! Gives each value of `config.toml` the type of its key, or says what to write instead.

use super::{KEYS, MODEL_KEYS, read_collector};
use crate::{llama, units};
use node::{BATCH_MAX, BATCH_MIN};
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
pub(crate) enum Kind {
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
    PublicUrl,
    /// The table `llama`, or that of one model.
    Llama,
    /// A table for each model.
    Models,
    /// A table for each MCP server.
    Servers,
    /// A table of texts.
    Pairs,
}

pub(crate) const U16: Kind = Kind::Count(u16::MAX as u64);
pub(crate) const U32: Kind = Kind::Count(u32::MAX as u64);

/// A row of a table of settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) example: &'static str,
    pub(crate) help: &'static str,
}

pub(crate) fn find(keys: &'static [Key], name: &str) -> Option<&'static Key> {
    keys.iter().find(|key| key.name == name)
}

/// A key at the top level or in the table `llama`.
pub(crate) fn find_any(name: &str) -> Option<&'static Key> {
    find(KEYS, name).or_else(|| find(MODEL_KEYS, name))
}

pub(crate) fn flag_help(help: &str, kind: Kind) -> String {
    match kind.is_list() {
        true => format!("{help} Can be repeated"),
        false => help.trim_end_matches('.').to_owned(),
    }
}

const fn server_key(name: &'static str, kind: Kind, example: &'static str) -> Key {
    Key {
        name,
        kind,
        example,
        help: "",
    }
}

const SERVER_KEYS: [Key; 7] = [
    server_key("cwd", Kind::Text, "'~/Notes'"),
    server_key("inherit_env", Kind::Flag, "false"),
    server_key("command", Kind::Text, r#""uvx""#),
    server_key("args", Kind::Texts, r#"["PACKAGE"]"#),
    server_key("env", Kind::Pairs, r#"{ API_KEY = "…" }"#),
    server_key("url", Kind::Text, r#""http://127.0.0.1:8000/mcp""#),
    server_key("headers", Kind::Pairs, r#"{ Authorization = "Bearer …" }"#),
];

/// The known keys of a file, with values that its types deserialize.
pub(super) fn typed(file: &dyn TableLike) -> Result<Table, Fault> {
    table(file, KEYS)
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
        let unknown = keys.filter(|key| SERVER_KEYS.iter().all(|it| it.name != *key));
        unknown.map(move |key| format!("mcp.{name}.{key}"))
    });
    keys.collect()
}

/// A right line for a key.
pub(super) fn example(key: &str) -> Option<String> {
    Some(format!("{key} = {}", find_any(key)?.example))
}

fn table(given: &dyn TableLike, keys: &[Key]) -> Result<Table, Fault> {
    let mut typed = Table::new();
    for Key {
        name: key,
        kind,
        example,
        ..
    } in keys
    {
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
    pub(crate) const fn is_list(self) -> bool {
        matches!(self, Self::Texts | Self::Addresses)
    }

    /// Nothing if the item is of no use. An error is that of a key within it.
    fn read(self, item: &Item) -> Result<Option<Value>, Fault> {
        let scalar = item.as_value().and_then(text_of);
        let number = |number: Option<u64>| Some(Value::Integer(number?.try_into().ok()?));
        let address =
            |read: Result<std::net::SocketAddr, String>| Some(read.ok()?.to_string().into());
        Ok(match (self, scalar.as_deref(), item.as_table_like()) {
            (Self::Llama, _, Some(given)) => Some(table(given, MODEL_KEYS)?.into()),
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
            (Self::PublicUrl, Some(text), _) => text
                .parse::<node::PublicUrl>()
                .ok()
                .map(|it| it.to_string().into()),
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
            Self::PublicUrl => "an ASCII address without a user name, ? or #",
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
    fn every_example_parses() {
        for (prefix, keys) in [("", KEYS), ("llama.", MODEL_KEYS)] {
            for Key {
                name: key, example, ..
            } in keys
            {
                let (_, unknown) =
                    crate::file::File::parse(&format!("{prefix}{key} = {example}")).unwrap();
                assert_eq!(unknown, Vec::<String>::new());
            }
        }
    }
}
