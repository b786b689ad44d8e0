//! Reads the structs and enums that derive `Deserialize` from a formatted source, with the names
//! that serde gives to their fields and variants.

use crate::source::words;
use crate::workspace::File;

/// Attributes of serde that change a type's form in a way that this reader does not follow.
const UNSUPPORTED: [&str; 5] = ["flatten", "untagged", "tag", "transparent", "from"];

/// A struct or an enum.
pub(super) struct Item<'a> {
    pub(super) path: &'a str,
    pub(super) name: &'a str,
    /// Its `doc(alias)`.
    pub(super) alias: Option<&'a str>,
    pub(super) doc: String,
    pub(super) shape: Shape<'a>,
}

pub(super) enum Shape<'a> {
    Struct(Vec<Field<'a>>),
    Enum(Vec<Variant<'a>>),
    /// The type parses its value itself (`try_from`), so only its doc comment describes the form.
    Custom,
    /// The form is unknown, for this reason. That is an error only if a scenario file has the type.
    Unsupported(&'static str),
}

pub(super) struct Field<'a> {
    pub(super) key: &'a str,
    /// Its type, as the source writes it.
    pub(super) of: &'a str,
    pub(super) is_optional: bool,
    pub(super) doc: String,
}

pub(super) struct Variant<'a> {
    pub(super) name: String,
    pub(super) doc: String,
    pub(super) payload: Payload<'a>,
}

pub(super) enum Payload<'a> {
    None,
    Type(&'a str),
    Fields(Vec<Field<'a>>),
}

/// The items of a source that begin after an empty line and are not indented.
pub(super) fn items(file: &File) -> Vec<Item<'_>> {
    let text = file.text.as_deref().unwrap_or_default();
    text.match_indices("\n\n")
        .map(|(at, gap)| &text[at + gap.len()..])
        .filter(|rest| !rest.starts_with(char::is_whitespace))
        .filter_map(|rest| Reader::new(rest).item(&file.path))
        .collect()
}

/// A name as `rename_all = "snake_case"` writes it.
pub(super) fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

/// The doc comment and the attributes before an item, a field or a variant.
#[derive(Default)]
struct Notes<'a> {
    doc: Vec<&'a str>,
    attributes: Vec<&'a str>,
}

impl<'a> Notes<'a> {
    /// The argument `key` of `#[attribute(…)]`: its quoted value, or an empty text if it has none.
    fn get(&self, attribute: &str, key: &str) -> Option<&'a str> {
        self.attributes
            .iter()
            .filter_map(|it| it.strip_prefix(attribute)?.strip_prefix('('))
            .flat_map(|arguments| arguments.split(','))
            .find(|argument| {
                argument
                    .split('"')
                    .next()
                    .into_iter()
                    .flat_map(words)
                    .any(|it| it == key)
            })
            .map(|argument| argument.split('"').nth(1).unwrap_or_default())
    }

    fn serde(&self, key: &str) -> Option<&'a str> {
        self.get("serde", key)
    }

    fn is_skipped(&self) -> bool {
        self.serde("skip")
            .or_else(|| self.serde("skip_deserializing"))
            .is_some()
    }

    /// The type that a file has where the source writes `of`.
    fn type_in_file(&self, of: &'a str) -> &'a str {
        if self.serde("with") == Some("span") {
            "Span"
        } else {
            of
        }
    }
}

/// A cursor in a source. Its methods return nothing where the source has another form.
struct Reader<'a> {
    rest: &'a str,
    /// Whether one of [`UNSUPPORTED`] was read.
    has_unsupported: bool,
}

impl<'a> Reader<'a> {
    const fn new(rest: &'a str) -> Self {
        Self {
            rest,
            has_unsupported: false,
        }
    }

    fn item(mut self, path: &'a str) -> Option<Item<'a>> {
        let notes = self.notes()?;
        notes.get("derive", "Deserialize")?;
        let mut head =
            words(self.until(&['{', ';'])?).skip_while(|it| !["struct", "enum"].contains(it));
        let (keyword, name) = (head.next()?, head.next()?);
        let shape = if notes.serde("try_from").is_some() {
            Some(Shape::Custom)
        } else if keyword == "struct" {
            self.fields()
                .filter(|_| notes.serde("rename_all").is_none())
                .map(Shape::Struct)
        } else {
            self.variants()
                .filter(|_| notes.serde("rename_all") == Some("snake_case"))
                .map(Shape::Enum)
        };
        let shape = if self.has_unsupported {
            Shape::Unsupported("has an attribute of serde that xtask cannot describe")
        } else {
            shape.unwrap_or(Shape::Unsupported(
                "is neither a struct with named fields nor an enum in snake_case",
            ))
        };
        Some(Item {
            path,
            name,
            alias: notes.get("doc", "alias"),
            doc: notes.doc.join("\n"),
            shape,
        })
    }

    fn fields(&mut self) -> Option<Vec<Field<'a>>> {
        self.take("{").then_some(())?;
        let mut fields = Vec::new();
        while !self.take("}") {
            let notes = self.notes()?;
            let name = words(self.until(&[':'])?).last()?;
            self.take(":");
            let of = self.until(&[',', '}'])?;
            self.take(",");
            if !notes.is_skipped() {
                fields.push(Field {
                    key: notes.serde("rename").unwrap_or(name),
                    of: notes.type_in_file(of),
                    is_optional: of.starts_with("Option<") || notes.serde("default").is_some(),
                    doc: notes.doc.join("\n"),
                });
            }
        }
        Some(fields)
    }

    fn variants(&mut self) -> Option<Vec<Variant<'a>>> {
        self.take("{").then_some(())?;
        let mut variants = Vec::new();
        while !self.take("}") {
            let notes = self.notes()?;
            let name = self.until(&['(', '{', ','])?;
            let payload = self.payload()?;
            self.take(",").then_some(())?;
            if !notes.is_skipped() {
                variants.push(Variant {
                    name: notes
                        .serde("rename")
                        .map_or_else(|| snake_case(name), str::to_owned),
                    doc: notes.doc.join("\n"),
                    payload,
                });
            }
        }
        Some(variants)
    }

    fn payload(&mut self) -> Option<Payload<'a>> {
        if self.rest.starts_with('{') {
            return self.fields().map(Payload::Fields);
        }
        if !self.take("(") {
            return Some(Payload::None);
        }
        let notes = self.notes()?;
        let of = self.until(&[')'])?;
        self.take(")");
        Some(Payload::Type(notes.type_in_file(of)))
    }

    fn notes(&mut self) -> Option<Notes<'a>> {
        let mut notes = Notes::default();
        loop {
            if self.take("///") {
                let (line, rest) = self.rest.split_once('\n')?;
                notes.doc.push(line.strip_prefix(' ').unwrap_or(line));
                self.rest = rest;
            } else if self.take("//") {
                self.until(&['\n'])?;
            } else if self.take("#[") {
                notes.attributes.push(self.until(&[']'])?);
                self.take("]");
            } else {
                self.has_unsupported |= UNSUPPORTED.iter().any(|key| notes.serde(key).is_some());
                return Some(notes);
            }
        }
    }

    /// Skips white space, and then `token` if it comes next. Returns whether it did come.
    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        let after = self.rest.strip_prefix(token);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    /// Takes the text before the first of these characters.
    fn until(&mut self, ends: &[char]) -> Option<&'a str> {
        let (text, rest) = self.rest.split_at(self.rest.find(ends)?);
        self.rest = rest;
        Some(text.trim())
    }
}
