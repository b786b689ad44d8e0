//! Basic value types in scenario files: durations, nodes, seeds and per-seed parameters.

use messages::Micros;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::ops::Range;
use toml::Value;

/// Maximum number of parameter combinations. More would make one file run for minutes.
const POINTS_MAX: usize = 2_000;
/// Maximum seeds per file: enough for every combination, plus extra random seeds.
const SEEDS_MAX: u64 = 10_000;

/// Returns the given error message unless the condition holds.
pub(crate) fn ensure(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

/// Formats the error for a value of the wrong type.
fn other(wanted: &str, value: &Value) -> String {
    format!("this takes {wanted}, not {} `{value}`", value.type_str())
}

/// A duration with a unit, up to one year: `"250us"`, `"20ms"`, `"3s"`, `"5min"`, `"1h"`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
#[doc(alias = "time")]
pub(crate) struct Span(pub(crate) Micros);

impl Span {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (number, unit) = number_and_unit(text)?;
        let us = match unit {
            "us" => 1,
            "ms" => 1_000,
            "s" => 1_000_000,
            "min" => 60_000_000,
            "h" => 3_600_000_000,
            _ => return None,
        };
        let span = number.checked_mul(us)?;
        (span <= YEAR).then_some(Self(Micros(span)))
    }

    pub(crate) fn signed(self) -> i64 {
        i64::try_from(self.0.0).unwrap_or(i64::MAX)
    }
}

/// Uses the largest unit that represents the value exactly.
impl From<Span> for String {
    fn from(Span(Micros(us)): Span) -> Self {
        match us {
            us if us % 1_000_000 == 0 => format!("{}s", us / 1_000_000),
            us if us % 1_000 == 0 => format!("{}ms", us / 1_000),
            us => format!("{us}us"),
        }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let us = self.0.0;
        match us {
            us if us % 1_000_000 == 0 => write!(f, "{} s", us / 1_000_000),
            us if us % 1_000 == 0 => write!(f, "{} ms", us / 1_000),
            us => write!(f, "{us} µs"),
        }
    }
}

/// Serde adapter for durations stored as [`Micros`].
pub(crate) mod span {
    use super::Span;
    use messages::Micros;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    pub(crate) fn serialize<S: Serializer>(span: &Micros, to: S) -> Result<S::Ok, S::Error> {
        Span(*span).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Micros, D::Error> {
        Span::deserialize(from).map(|span| span.0)
    }
}

/// The maximum duration, in microseconds.
const YEAR: u64 = 365 * 24 * 3_600_000_000;
const A_TIME: &str =
    "a time with a unit, as \"250ms\", \"3s\", \"5min\" or \"1h\", of a year at most";

impl TryFrom<Value> for Span {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let text = value.as_str().ok_or_else(|| other(A_TIME, &value))?;
        Self::parse(text).ok_or_else(|| format!("`{text}` is no time: write {A_TIME}"))
    }
}

/// A node, by number or by current role: `2`; `"server of a"`, the first provider of request `a`,
/// even if it is down; or `"busy"`, a node that is running a job and has no client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
#[doc(alias = "node")]
pub(crate) enum Who {
    Node(usize),
    /// The provider serving the named request.
    ServerOf(String),
    /// Any node that is running a job and has no clients.
    Busy,
}

const A_NODE: &str = "a node: its number, \"server of NAME\" (NAME is a request) or \"busy\"";

impl TryFrom<Value> for Who {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        if let Some(number) = value.as_integer() {
            let node = usize::try_from(number).map(Self::Node);
            return node.map_err(|_| format!("`{number}` is no node: they count from 0"));
        }
        let text = value.as_str().ok_or_else(|| other(A_NODE, &value))?;
        match text.strip_prefix("server of ") {
            Some(name) => Ok(Self::ServerOf(name.to_owned())),
            None if text == "busy" => Ok(Self::Busy),
            None => Err(format!("`{text}` is no node: write {A_NODE}")),
        }
    }
}

impl From<Who> for Value {
    fn from(who: Who) -> Self {
        match who {
            Who::Node(node) => number(node as u64),
            Who::ServerOf(name) => Self::String(format!("server of {name}")),
            Who::Busy => Self::from("busy"),
        }
    }
}

/// Converts to a TOML integer, saturating at `i64::MAX`.
fn number(number: u64) -> Value {
    Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// A list of node numbers, such as `[0, 1]`, or `"all"` for all nodes that are up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub(crate) enum Nodes {
    /// All nodes that are up.
    All,
    Of(Vec<usize>),
}

impl TryFrom<Value> for Nodes {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        match value.as_str() {
            Some("all") => Ok(Self::All),
            Some(text) => Err(format!(
                "`{text}` are no nodes: write \"all\" or a list of numbers"
            )),
            None if value.is_array() => list(value).map(Self::Of),
            None => Err(other("\"all\" or a list of nodes", &value)),
        }
    }
}

impl From<Nodes> for Value {
    fn from(nodes: Nodes) -> Self {
        match nodes {
            Nodes::All => Self::from("all"),
            Nodes::Of(nodes) => {
                Self::Array(nodes.into_iter().map(|node| number(node as u64)).collect())
            }
        }
    }
}

fn list<T: DeserializeOwned>(value: Value) -> Result<Vec<T>, String> {
    value.try_into().map_err(|error| error.message().to_owned())
}

/// A range such as `"0..25"`, or a list such as `[1, 2, 3]`. `"20"` is seed 20 alone.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Seeds(pub(crate) Vec<u64>);

impl Serialize for Seeds {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0.as_slice() {
            // Too large for a TOML integer, so write it as a string.
            [seed] if i64::try_from(*seed).is_err() => to.collect_str(seed),
            seeds => seeds.serialize(to),
        }
    }
}

impl TryFrom<Value> for Seeds {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        match value.as_str() {
            Some(text) => read_seeds(text).map(Self),
            None if !value.is_array() => {
                let wanted = "seeds: a range as \"0..25\", or a list as [1, 2, 3]";
                Err(other(wanted, &value))
            }
            None => {
                let seeds = list(value)?;
                ensure(!seeds.is_empty(), || {
                    "a scenario needs at least one seed".to_owned()
                })?;
                Ok(Self(seeds))
            }
        }
    }
}

/// Parses seeds: `0..25`, `0..=24` or a single number.
///
/// # Errors
/// Returns a message describing the accepted input.
pub fn seeds_of(text: &str) -> Result<Vec<u64>, crate::Error> {
    read_seeds(text).map_err(crate::Error::Invalid)
}

fn read_seeds(text: &str) -> Result<Vec<u64>, String> {
    if let Ok(seed) = text.parse() {
        return Ok(vec![seed]);
    }
    let none = || format!("`{text}` are no seeds: write a number or a range, as \"0..25\"");
    let range = range_of(text).filter(|(_, unit)| unit.is_empty());
    let (range, _) = range.ok_or_else(none)?;
    ensure(!range.is_empty(), || format!("no seed lies in `{text}`"))?;
    let is_short = range.end - range.start <= SEEDS_MAX;
    ensure(is_short, || {
        format!("`{text}` are more than {SEEDS_MAX} seeds")
    })?;
    Ok(range.collect())
}

/// Expands one `[each]` parameter into its values, as TOML text.
pub(crate) fn each_of(value: &Value) -> Result<Vec<String>, String> {
    let values: Vec<String> = if let Some(values) = value.as_array() {
        values.iter().map(ToString::to_string).collect()
    } else {
        let ranges = value.as_str().ok_or(RANGES)?.split(", ").map(points_of);
        ranges.collect::<Result<Vec<_>, _>>()?.concat()
    };
    match values.len() {
        0 => Err("it goes through no value at all".to_owned()),
        many if many > POINTS_MAX => Err(format!("more than {POINTS_MAX} values")),
        _ => Ok(values),
    }
}

/// Syntax hint for `[each]` values.
const RANGES: &str = "write a list, or ranges as \"0..25\", \"0..=24 by 3\" or \
                      \"0ms..9ms by 1ms, 9ms..99ms by 10ms\"";

fn points_of(text: &str) -> Result<Vec<String>, String> {
    let (range, by) = text.split_once(" by ").unwrap_or((text, "1"));
    let (range, unit) = range_of(range).ok_or_else(|| format!("`{text}` is no range: {RANGES}"))?;
    let by = match number_and_unit(by) {
        Some((by, of)) if by > 0 && (of == unit || of.is_empty()) => by,
        Some(_) | None => return Err(format!("`{by}` is no step of `{text}`: {RANGES}")),
    };
    let by = usize::try_from(by).unwrap_or(usize::MAX);
    let quote = if unit.is_empty() { "" } else { "\"" };
    let numbers = range.step_by(by).take(POINTS_MAX + 1);
    Ok(numbers
        .map(|number| format!("{quote}{number}{unit}{quote}"))
        .collect())
}

/// The number of combinations, if it is within the limit.
pub(crate) fn points(sizes: impl Iterator<Item = usize>) -> Result<usize, String> {
    let many = sizes.fold(1, usize::saturating_mul);
    ensure(many <= POINTS_MAX, || {
        format!("{many} combinations, and {POINTS_MAX} are the most: vary less in one file")
    })?;
    Ok(many)
}

/// Parses `A..B` or `A..=B`. The bounds may have a common unit.
fn range_of(text: &str) -> Option<(Range<u64>, &str)> {
    let (from, to) = text.split_once("..")?;
    let (to, inclusive) = match to.strip_prefix('=') {
        Some(to) => (to, 1),
        None => (to, 0),
    };
    let (from, unit) = number_and_unit(from.trim())?;
    let (to, of) = number_and_unit(to.trim())?;
    let fits = of == unit || (from == 0 && unit.is_empty());
    fits.then_some((from..to.checked_add(inclusive)?, of))
}

fn number_and_unit(text: &str) -> Option<(u64, &str)> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    Some((number.parse().ok()?, unit))
}
