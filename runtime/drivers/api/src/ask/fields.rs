//! The known fields of a JSON object, each as the text that it was written in. Nothing is kept of
//! what is not asked for, so that a small body cannot become a large tree.
//!
//! A field that nobody has read when its object is dropped is noted as ignored. So no parser can
//! lose a field in silence.

use super::ignored::{Ignored, NAMES_MAX};
use crate::error::ApiError;
use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

/// The known fields of one object. One that is `null` counts as absent.
#[derive(Debug, Default)]
pub(super) struct Fields<'a> {
    /// The object's name in errors: empty for the body itself.
    path: String,
    found: Vec<Field<'a>>,
    unknown: Vec<Cow<'a, str>>,
    /// Whether its fields are left out of `ignored`.
    is_quiet: Cell<bool>,
    /// Shared by all objects of a body.
    ignored: Rc<RefCell<Ignored>>,
}

#[derive(Clone, Debug)]
struct Field<'a> {
    name: &'static str,
    value: Option<&'a RawValue>,
    is_read: Cell<bool>,
}

impl Drop for Fields<'_> {
    fn drop(&mut self) {
        let unread = self.found.iter();
        let unread = unread.filter(|it| it.value.is_some() && !it.is_read.get());
        let names = unread.map(|it| it.name);
        if !self.is_quiet.get() {
            (names.chain(self.unknown.iter().map(|it| &**it))).for_each(|it| self.ignore(it));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Number,
    Flag,
    Array,
    Object,
}

impl<'a> Fields<'a> {
    /// Reads the fields of an object that have one of the `known` names, which spaces separate.
    pub(super) fn parse(text: &'a str, known: &'static str) -> Result<Self, serde_json::Error> {
        let mut reader = serde_json::Deserializer::from_str(text);
        let fields = reader.deserialize_map(Known(known))?;
        reader.end()?;
        Ok(fields)
    }

    /// Reads an object within this one.
    pub(super) fn parse_at(
        &self,
        path: String,
        value: &'a RawValue,
        known: &'static str,
    ) -> Result<Self, ApiError> {
        let mut fields = Self::parse(value.get(), known).map_err(|error| {
            let message = format!("`{path}` is not a valid object: {error}");
            ApiError::value(&path, &message)
        })?;
        (fields.path, fields.ignored) = (path, Rc::clone(&self.ignored));
        Ok(fields)
    }

    /// A copy for a second look, in which nothing counts as read or as ignored.
    pub(super) fn peek(&self) -> Self {
        let mut copy = Self::default();
        (copy.path, copy.found) = (self.path.clone(), self.found.clone());
        copy.keep_quiet();
        copy
    }

    /// Notes none of its fields, because they are read elsewhere.
    pub(super) fn keep_quiet(&self) {
        self.is_quiet.set(true);
    }

    /// Notes a field that has no effect, although it has been read.
    pub(super) fn ignore(&self, name: &str) {
        self.ignored.borrow_mut().add(&self.path(name));
    }

    /// Notes the whole object by its type, as in `tools[].web_search`.
    pub(super) fn ignore_type(&self, kind: &str) {
        self.ignore(kind);
        self.keep_quiet();
    }

    /// Reads a field whose wrong value is ignored, because clients rely on that.
    pub(super) fn lenient<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Self, &str) -> Result<Option<T>, ApiError>,
    ) -> Option<T> {
        read(self, name).inspect_err(|_| self.ignore(name)).ok()?
    }

    /// What has been ignored in a whole body.
    pub(super) fn finish(self) -> Ignored {
        let ignored = Rc::clone(&self.ignored);
        drop(self);
        ignored.take()
    }

    /// A field's name in errors.
    pub(super) fn path(&self, name: &str) -> String {
        match self.path.as_str() {
            "" => name.to_owned(),
            path => format!("{path}.{name}"),
        }
    }

    pub(super) fn raw(&self, name: &str) -> Option<&'a RawValue> {
        let found = self.found.iter().find(|it| it.name == name)?;
        found.is_read.set(true);
        found.value
    }

    pub(super) fn kind(&self, name: &str) -> Option<Kind> {
        self.raw(name).map(kind)
    }

    /// The error for a wrong value. `must` says what it must be.
    pub(super) fn wrong(&self, name: &str, must: impl fmt::Display) -> ApiError {
        let path = self.path(name);
        ApiError::value(&path, &format!("`{path}` must {must}"))
    }

    /// The value as a `T`. For the error, `must` says what it must be.
    pub(super) fn typed<T: Deserialize<'a>>(
        &self,
        name: &str,
        must: impl fmt::Display,
    ) -> Result<Option<T>, ApiError> {
        let value = self.raw(name);
        let typed = value.map(|value| serde_json::from_str(value.get()));
        typed.transpose().map_err(|_| self.wrong(name, must))
    }

    pub(super) fn string(&self, name: &str) -> Result<Option<String>, ApiError> {
        self.typed(name, "be a string of valid characters")
    }

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, ApiError> {
        self.typed(name, "be true or false")
    }

    /// Any integer of 64 bits, also as 256.0; negative ones count from the top.
    pub(super) fn integer(&self, name: &str) -> Result<Option<u64>, ApiError> {
        let Some(value) = self.raw(name) else {
            return Ok(None);
        };
        let text = value.get();
        let text = text.trim_end_matches('0').strip_suffix('.').unwrap_or(text);
        let signed = || text.parse().map(i64::cast_unsigned);
        let integer = text.parse().or_else(|_| signed());
        integer
            .map(Some)
            .map_err(|_| self.wrong(name, "be a 64-bit integer"))
    }

    pub(super) fn number(
        &self,
        name: &str,
        least: f64,
        most: f64,
    ) -> Result<Option<f64>, ApiError> {
        let must = format_args!("be a number from {least} to {most}");
        let number: Option<f64> = self.typed(name, must)?;
        match number {
            Some(number) if !(least..=most).contains(&number) => Err(self.wrong(name, must)),
            Some(_) | None => Ok(number),
        }
    }

    /// A whole number, also as 3.0.
    pub(super) fn whole(&self, name: &str, least: i32, most: i32) -> Result<Option<i32>, ApiError> {
        match self.number(name, least.into(), most.into())? {
            Some(number) if number.fract() != 0.0 => Err(self.wrong(name, "be a whole number")),
            // The number is in the range.
            number => Ok(number.map(|number| number as i32)),
        }
    }

    pub(super) fn object(&self, name: &str, known: &'static str) -> Result<Option<Self>, ApiError> {
        let value = self.raw(name);
        let object = value.map(|value| self.parse_at(self.path(name), value, known));
        object.transpose()
    }

    /// The same; one that is absent has no fields.
    pub(super) fn within(&self, name: &str, known: &'static str) -> Result<Self, ApiError> {
        self.object(name, known).map(Option::unwrap_or_default)
    }
}

/// What sort of value this is, by its first character: it is known to be valid.
pub(super) fn kind(value: &RawValue) -> Kind {
    match value.get().as_bytes().first() {
        Some(b'"') => Kind::Text,
        Some(b'{') => Kind::Object,
        Some(b'[') => Kind::Array,
        Some(b't' | b'f') => Kind::Flag,
        Some(_) | None => Kind::Number,
    }
}

pub(super) fn is_empty(value: &RawValue) -> bool {
    let text = value.get();
    let inside = text
        .strip_prefix(['[', '{'])
        .and_then(|text| text.strip_suffix([']', '}']));
    inside.is_some_and(|inside| inside.trim().is_empty())
}

/// The name of a field, which is copied only where it is written with escapes.
#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Finds a name among those that spaces separate.
fn known(names: &'static str, name: &str) -> Option<&'static str> {
    // Most names occur only once, which is quicker to find than where each name ends.
    let mut found = names.match_indices(name);
    let is_whole = |at: usize| {
        let (before, after) = (&names[..at], &names[at + name.len()..]);
        (before.is_empty() || before.ends_with(' ')) && (after.is_empty() || after.starts_with(' '))
    };
    let found = found.find(|(at, _)| is_whole(*at) && !name.contains(' '));
    found.map(|(_, name)| name)
}

/// Reads the fields with these names, and skips all others.
struct Known(&'static str);

impl<'de> Visitor<'de> for Known {
    type Value = Fields<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Fields::default();
        while let Some(Name(name)) = map.next_key()? {
            let Some(name) = known(self.0, &name) else {
                let is_set = map.next_value::<Option<IgnoredAny>>()?.is_some();
                if is_set && fields.unknown.len() <= NAMES_MAX {
                    fields.unknown.push(name);
                }
                continue;
            };
            if fields.found.iter().any(|other| other.name == name) {
                let message = format_args!("`{name}` appears twice");
                return Err(A::Error::custom(message));
            }
            fields.found.push(Field {
                name,
                value: map.next_value()?,
                is_read: Cell::new(false),
            });
        }
        Ok(fields)
    }
}
