//! The answer of a command that was carried out.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The warning for a change that the disk has not taken.
pub const UNSAVED: &str = "The change is in effect, but could not be saved yet. mesh-node will \
                           keep trying. Free some disk space before it restarts.";

/// An answer, and what its user should know besides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome<T> {
    /// The answer.
    pub value: T,
    /// Whether the change is in force, but not on the disk yet.
    pub is_unsaved: bool,
    /// Whole sentences. [`UNSAVED`] is among them if it applies.
    pub warnings: Vec<String>,
}

/// The answer of a command that has nothing else to say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Done {
    done: bool,
}

impl Outcome<Done> {
    /// Nothing else to say.
    #[must_use]
    pub const fn done() -> Self {
        Self::new(Done { done: true })
    }
}

impl<T> From<T> for Outcome<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T> Outcome<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self {
            value,
            is_unsaved: false,
            warnings: Vec::new(),
        }
    }

    /// Changes the value, and keeps the warnings.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Outcome<U> {
        Outcome {
            value: change(self.value),
            is_unsaved: self.is_unsaved,
            warnings: self.warnings,
        }
    }

    /// Warns if the change is in force, but not on the disk yet.
    #[must_use]
    pub fn unsaved(mut self, is_unsaved: bool) -> Self {
        self.is_unsaved = is_unsaved;
        self.warn(is_unsaved.then(|| UNSAVED.to_owned()))
    }

    pub(crate) fn warn(mut self, warnings: impl IntoIterator<Item = String>) -> Self {
        self.warnings.extend(warnings);
        self
    }

    /// The fields of the answer, with `warning` and `stored` where they apply. Those whose names
    /// begin with `_` are left out: they only help the command line to choose its words.
    #[must_use]
    pub fn json(&self) -> Value
    where
        T: Serialize,
    {
        let mut json = json!(self.value);
        if let Some(fields) = json.as_object_mut() {
            fields.retain(|name, _| !name.starts_with('_'));
        }
        if self.is_unsaved {
            json["stored"] = false.into();
        }
        if !self.warnings.is_empty() {
            json["warning"] = self.warnings.join(" ").into();
        }
        json
    }
}

/// An id or a ticket as users see it.
pub(crate) mod text {
    use serde::{Deserialize, Deserializer, Serializer, de};
    use std::fmt::Display;
    use std::str::FromStr;

    pub(crate) fn serialize<S: Serializer>(id: &impl Display, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(id)
    }

    pub(crate) fn deserialize<'de, D, T>(from: D) -> Result<T, D::Error>
    where
        D: Deserializer<'de>,
        T: FromStr<Err: Display>,
    {
        String::deserialize(from)?
            .parse()
            .map_err(de::Error::custom)
    }
}
