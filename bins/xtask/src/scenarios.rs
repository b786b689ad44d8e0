//! `docs/reference/scenarios.md`, the reference of scenario files. It is made from the types that
//! read such a file and from their doc comments, so it lists exactly the keys that the simulator
//! accepts.

mod schema;
#[cfg(test)]
mod tests;

use crate::finding::{Finding, Report};
use crate::source::{is_test, words};
use crate::workspace::{File, Workspace};
use anyhow::{Result, bail, ensure};
use schema::{Field, Item, Payload, Shape, Variant, snake_case};

const PAGE: &str = "docs/reference/scenarios.md";
/// The type of a whole scenario file. The page has a section for each type that is reached from it.
const ROOT: &str = "File";
/// The folder of the types.
const FOLDER: &str = "simulation/src/";
/// The source of `Accepting`, the one type that scenario files share with the protocol.
const SHARED: &str = "messages/src/record/capabilities.rs";
const HEAD: &str = "\
# Scenario files

This page lists every key, fault and expectation of a scenario file. \
[Simulation](../internals/simulation.md) shows how to write and run one.

A word in capitals stands for a value: NUMBER is a whole number, TEXT a string, BOOL `true` or \
`false`, and the others have a section each. `[NODE]` is a list of nodes. A key with `?` may be \
left out.

`cargo run -p xtask -- scenarios --write` makes this page from the types in \
`simulation/src/scenario/file.rs` and their doc comments. Edit those, not the page.";

/// Checks that the page describes the types as they are.
pub(crate) fn run(workspace: &Workspace) -> Result<Report> {
    report(&workspace.files()?)
}

fn report(files: &[File]) -> Result<Report> {
    let is_source =
        |path: &str| path.starts_with(FOLDER) && path.ends_with(".rs") || path == SHARED;
    let sources = files
        .iter()
        .filter(|file| is_source(&file.path) && !is_test(&file.path));
    let items: Vec<Item<'_>> = sources.flat_map(schema::items).collect();
    let mut page = Page {
        items: &items,
        sections: Vec::new(),
        findings: Vec::new(),
    };
    let text = page.text()?;
    Ok(Report {
        findings: page.findings,
        summary: format!("{} sections", page.sections.len()),
        record: Some((PAGE, text)),
    })
}

/// The page while it is written.
struct Page<'a> {
    items: &'a [Item<'a>],
    /// The types that the page has named so far, in that order. Each gets a section.
    sections: Vec<&'a Item<'a>>,
    /// The keys and variants that have no doc comment.
    findings: Vec<Finding>,
}

impl<'a> Page<'a> {
    fn text(&mut self) -> Result<String> {
        self.placeholder(ROOT)?;
        let mut sections = Vec::new();
        while let Some(item) = self.sections.get(sections.len()).copied() {
            sections.push(self.section(item)?);
        }
        let contents: Vec<String> = self.sections.iter().map(|item| link(item)).collect();
        let (contents, sections) = (contents.join(", "), sections.join("\n\n"));
        Ok(format!("{HEAD}\n\nSections: {contents}.\n\n{sections}\n"))
    }

    fn section(&mut self, item: &'a Item<'a>) -> Result<String> {
        self.require_doc(item, "the type", &item.doc);
        let mut lines = vec![format!("## {}\n\n{}", title(item), item.doc)];
        match &item.shape {
            Shape::Custom => {}
            Shape::Struct(fields) => {
                lines.push("\n| key | meaning |\n|---|---|".to_owned());
                for field in fields {
                    self.require_doc(item, &format!("`{}`", field.key), &field.doc);
                    lines.push(self.key_row(field)?);
                }
            }
            Shape::Enum(variants) => {
                lines.push("\n| value | meaning |\n|---|---|".to_owned());
                for variant in variants {
                    self.require_doc(item, &format!("`{}`", variant.name), &variant.doc);
                    lines.push(self.variant_row(variant)?);
                }
            }
            Shape::Unsupported(why) => bail!("{}: `{}` {why}", item.path, item.name),
        }
        Ok(lines.join("\n"))
    }

    fn require_doc(&mut self, item: &Item<'_>, what: &str, doc: &str) {
        if doc.is_empty() {
            let what = format!("`{}`: {what} needs a doc comment for {PAGE}", item.name);
            self.findings.push(Finding::on(item.path, what));
        }
    }

    fn key_row(&mut self, field: &Field<'a>) -> Result<String> {
        let form = self.assignment(field)?;
        Ok(self.row(&form, &field.doc))
    }

    fn variant_row(&mut self, variant: &'a Variant<'a>) -> Result<String> {
        let Variant { name, doc, payload } = variant;
        let fields = match payload {
            Payload::None => return Ok(self.row(&format!("\"{name}\""), doc)),
            Payload::Fields(fields) => fields,
            // The keys of a struct stand in the row of the variant that holds the struct.
            Payload::Type(of) => {
                if let Some(Shape::Struct(fields)) = self.item(of)?.map(|item| &item.shape) {
                    fields
                } else {
                    let form = format!("{{ {name} = {} }}", self.placeholder(of)?);
                    return Ok(self.row(&form, doc));
                }
            }
        };
        let keys = fields.iter().map(|field| self.assignment(field));
        let keys = keys.collect::<Result<Vec<_>>>()?.join(", ");
        let explained = fields.iter().filter(|field| !field.doc.is_empty());
        let mut meaning = vec![doc.clone()];
        meaning.extend(explained.map(|field| format!("`{}`: {}", field.key, field.doc)));
        Ok(self.row(&format!("{{ {name} = {{ {keys} }} }}"), &meaning.join(" ")))
    }

    /// A row of a table, with links to the tables that explain the values in it.
    fn row(&self, form: &str, meaning: &str) -> String {
        let links: Vec<String> = self
            .sections
            .iter()
            .filter(|item| !matches!(item.shape, Shape::Custom))
            .filter(|item| words(form).any(|word| word == title(item)))
            .map(|item| link(item))
            .collect();
        let mut cell = meaning.split_whitespace().collect::<Vec<_>>().join(" ");
        if !links.is_empty() {
            cell = format!("{cell} See {}.", links.join(", "));
        }
        format!("| `{form}` | {} |", cell.replace('|', "\\|"))
    }

    fn assignment(&mut self, field: &Field<'a>) -> Result<String> {
        let mark = if field.is_optional { "?" } else { "" };
        let value = self.placeholder(field.of)?;
        Ok(format!("{}{mark} = {value}", field.key))
    }

    /// What stands for a value of this Rust type. A type that is named first here gets a section.
    fn placeholder(&mut self, of: &str) -> Result<String> {
        let inside = |wrapper| of.strip_prefix(wrapper)?.strip_suffix('>');
        if let Some(element) = inside("Vec<") {
            return Ok(format!("[{}]", self.placeholder(element)?));
        }
        if let Some(value) = inside("Option<").or_else(|| inside("Spanned<")) {
            return self.placeholder(value);
        }
        match of {
            "u8" | "u16" | "u32" | "u64" | "usize" | "i32" => return Ok("NUMBER".to_owned()),
            "String" => return Ok("TEXT".to_owned()),
            "bool" => return Ok("BOOL".to_owned()),
            "IgnoredAny" => return Ok("{ … }".to_owned()),
            _ => {}
        }
        let Some(item) = self.item(of)? else {
            bail!("no type `{of}` derives Deserialize in {FOLDER} or {SHARED}");
        };
        let title_of_item = title(item);
        match self.sections.iter().find(|it| title(it) == title_of_item) {
            Some(other) => ensure!(
                other.name == item.name,
                "`{}` and `{of}` are both shown as {title_of_item}: give one a `doc(alias)`",
                other.name
            ),
            None => self.sections.push(item),
        }
        Ok(title_of_item)
    }

    fn item(&self, name: &str) -> Result<Option<&'a Item<'a>>> {
        let mut found = self.items.iter().filter(|item| item.name == name);
        let first = found.next();
        if let Some((first, second)) = first.zip(found.next()) {
            bail!("{} and {} both define `{name}`", first.path, second.path);
        }
        Ok(first)
    }
}

/// The word that stands for a type: its `doc(alias)`, or else its name without `Part`.
fn title(item: &Item<'_>) -> String {
    let name = item.name.strip_suffix("Part").unwrap_or(item.name);
    let title = item.alias.map_or_else(|| snake_case(name), str::to_owned);
    title.to_uppercase()
}

fn link(item: &Item<'_>) -> String {
    let title = title(item);
    format!("[{title}](#{})", title.to_lowercase())
}
