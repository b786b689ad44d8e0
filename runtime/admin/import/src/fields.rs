//! The fields of a foreign JSON object, each judged by itself.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// What users are told of fields that are not taken.
#[derive(Debug, Default)]
pub(crate) struct Remarks {
    /// Where a value is not what it should be, and what it should be.
    pub(crate) faults: Vec<(String, String)>,
    /// Fields that have no counterpart here, without the numbers of list entries.
    pub(crate) unknown: BTreeSet<String>,
}

impl Remarks {
    pub(crate) fn fault(&mut self, at: &str, wanted: impl Into<String>) {
        self.faults.push((at.to_owned(), wanted.into()));
    }
}

/// An object whose fields are taken one by one; those that are left are named at the end.
#[derive(Debug)]
pub(crate) struct Fields {
    /// The path to it: `cloud_mesh.networks[0]`; nothing for the whole file.
    pub(crate) at: String,
    /// Sorted by name, so that all builds report them in one order.
    map: BTreeMap<String, Value>,
}

impl Fields {
    /// The object in a value; a remark if the value is not an object.
    pub(crate) fn of(at: &str, value: Value, remarks: &mut Remarks) -> Option<Self> {
        let Value::Object(map) = value else {
            remarks.fault(at, "an object is wanted");
            return None;
        };
        let at = at.to_owned();
        let map = map.into_iter().collect();
        Some(Self { at, map })
    }

    /// The path to one of its fields.
    pub(crate) fn way(&self, key: &str) -> String {
        match self.at.is_empty() {
            true => key.to_owned(),
            false => format!("{}.{key}", self.at),
        }
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.map.contains_key(key)
    }

    /// The names of all fields that were not taken.
    pub(crate) fn keys(&self) -> Vec<String> {
        self.map.keys().cloned().collect()
    }

    /// A field's value; null counts as absent.
    pub(crate) fn take(&mut self, key: &str) -> Option<Value> {
        self.map.remove(key).filter(|value| !value.is_null())
    }

    pub(crate) fn text(&mut self, key: &str, remarks: &mut Remarks) -> Option<String> {
        if let Value::String(text) = self.take(key)? {
            return Some(text);
        }
        remarks.fault(&self.way(key), "a text is wanted");
        None
    }

    pub(crate) fn number(&mut self, key: &str, remarks: &mut Remarks) -> Option<u64> {
        let number = self.take(key)?.as_u64();
        if number.is_none() {
            remarks.fault(&self.way(key), "a whole number is wanted");
        }
        number
    }

    pub(crate) fn flag(&mut self, key: &str, remarks: &mut Remarks) -> Option<bool> {
        let flag = self.take(key)?.as_bool();
        if flag.is_none() {
            remarks.fault(&self.way(key), "true or false is wanted");
        }
        flag
    }

    /// The entries of a list, each with the path to it.
    pub(crate) fn list(&mut self, key: &str, remarks: &mut Remarks) -> Vec<(String, Value)> {
        let way = self.way(key);
        match self.take(key) {
            None => Vec::new(),
            Some(Value::Array(entries)) => {
                let entries = entries.into_iter().enumerate();
                entries
                    .map(|(n, entry)| (format!("{way}[{n}]"), entry))
                    .collect()
            }
            Some(_) => {
                remarks.fault(&way, "a list is wanted");
                Vec::new()
            }
        }
    }

    pub(crate) fn object(&mut self, key: &str, remarks: &mut Remarks) -> Option<Self> {
        let way = self.way(key);
        Self::of(&way, self.take(key)?, remarks)
    }

    /// Names the fields that were not taken, except empty ones, which hold nothing that could be
    /// missed.
    pub(crate) fn close(self, remarks: &mut Remarks) {
        let is_empty = |value: &Value| match value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(entries) => entries.is_empty(),
            Value::Object(map) => map.is_empty(),
            Value::Bool(_) | Value::Number(_) => false,
        };
        let digits = |c: &char| !c.is_ascii_digit();
        for (key, value) in &self.map {
            if !is_empty(value) {
                // No field on the path has a digit in its name: only list entries do.
                let at: String = self.at.chars().filter(digits).collect();
                let at = if at.is_empty() { at } else { at + "." };
                remarks.unknown.insert(format!("{at}{key}"));
            }
        }
    }
}
