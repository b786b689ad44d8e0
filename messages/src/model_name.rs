//! Model name resolution, shared by commands, the library and the gateway.
//!
//! A model matches its own name (case-insensitively, with optional `:latest` or `.gguf`),
//! `NAME@ID`, or its repository in any [`HubName`] format.

mod hub;
#[cfg(test)]
mod tests;

pub use hub::{HubName, Pick};

use crate::ModelId;

/// The hub used unless the user configures another.
pub const DEFAULT_HUB: &str = "https://huggingface.co";

/// A model that can be looked up by name.
pub trait Named {
    /// The canonical name.
    fn name(&self) -> &str;

    /// The path of the first file.
    fn path(&self) -> &str;

    /// The source repository, as `ORG/NAME`.
    fn repo(&self) -> Option<&str> {
        None
    }

    fn id(&self) -> Option<ModelId> {
        None
    }

    /// Whether both are known to have the same weights.
    fn is_copy_of(&self, other: &Self) -> bool {
        self.path() == other.path() || self.id().is_some() && self.id() == other.id()
    }
}

/// How to resolve a repository name without a quantisation when several of its models exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    /// Use the first match, since any of them can serve as that model.
    Any,
    /// Require an explicit quantisation. For commands that unload or delete.
    Named,
}

/// Why a name does not resolve to exactly one model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unresolved {
    NotFound,
    /// Several different models match. Holds an unambiguous name for each.
    Ambiguous(Vec<String>),
}

/// Whether `text` is an accepted spelling of the model name.
#[must_use]
pub fn is_spelling_of(text: &str, name: &str) -> bool {
    let text = text.trim();
    let untagged = without_suffix(text, ":latest");
    let spellings = [text, untagged, without_suffix(untagged, ".gguf")];
    spellings.iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// Formats `NAME@ID`, which distinguishes models with the same name.
#[must_use]
pub fn with_id(name: &str, id: ModelId) -> String {
    format!("{name}@{}", id.short())
}

/// Resolves `text` to exactly one model. `hub` is the URL of the user's hub.
pub fn resolve<'a, T: Named>(
    text: &str,
    hub: &str,
    models: impl Iterator<Item = &'a T> + Clone,
    quantization: Quantization,
) -> Result<&'a T, Unresolved> {
    let mut distinct: Vec<&T> = Vec::new();
    for model in matching(text, hub, models) {
        if !distinct.iter().any(|known| known.is_copy_of(model)) {
            distinct.push(model);
        }
    }
    let first = *distinct.first().ok_or(Unresolved::NotFound)?;
    let is_repository = HubName::parse(text, hub).is_some_and(|it| it.pick == Pick::Best)
        && !is_spelling_of(text, first.name());
    if distinct.len() == 1 || is_repository && quantization == Quantization::Any {
        return Ok(first);
    }
    let choices = distinct.iter().map(|it| unique_spelling(*it, &distinct));
    Err(Unresolved::Ambiguous(choices.collect()))
}

/// All models that match `text` under the most specific rule that has any matches.
pub fn matching<'a, T: Named>(
    text: &str,
    hub: &str,
    models: impl Iterator<Item = &'a T> + Clone,
) -> Vec<&'a T> {
    let text = text.trim();
    let in_hub = HubName::parse(text, hub);
    let from_hub =
        |model: &T, is_exact| in_hub.as_ref().is_some_and(|it| is_of(it, model, is_exact));
    // A download of a repository may have taken its files with an MTP head.
    let with_mtp = in_hub.as_ref().and_then(HubName::with_mtp);
    let rules: [&dyn Fn(&T) -> bool; 6] = [
        &|model| model.name() == text,
        &|model| is_spelling_of(text, model.name()),
        &|model| has_id(text, model),
        &|model| from_hub(model, true),
        &|model| from_hub(model, false),
        &|model| with_mtp.as_ref().is_some_and(|it| is_of(it, model, true)),
    ];
    let mut matches = rules.iter().map(|rule| {
        let found = models.clone().filter(|model| rule(model));
        found.collect::<Vec<&T>>()
    });
    matches.find(|it| !it.is_empty()).unwrap_or_default()
}

/// Matches `NAME@ID`, with any prefix of the id.
fn has_id(text: &str, model: &impl Named) -> bool {
    let parts = without_suffix(text, ":latest").rsplit_once('@');
    parts.zip(model.id()).is_some_and(|((name, digits), id)| {
        is_spelling_of(name, model.name())
            && id.to_string().starts_with(&digits.to_ascii_lowercase())
    })
}

/// An exact quantisation match must end the name: `Q6_K` does not match `Q6_K_L`.
fn is_of(named: &HubName, model: &impl Named, is_exact: bool) -> bool {
    let repo = model.repo();
    if !repo.is_some_and(|repo| repo.eq_ignore_ascii_case(&named.repo)) {
        return false;
    }
    let name = model.name().to_ascii_uppercase();
    match &named.pick {
        Pick::Best => true,
        Pick::Quant(quant) if is_exact => name.ends_with(&quant.to_ascii_uppercase()),
        Pick::Quant(quant) => name.contains(&quant.to_ascii_uppercase()),
        Pick::File(file) => {
            let path = model.path().replace('\\', "/");
            path.ends_with(&format!("/{file}"))
        }
    }
}

/// Falls back to a path only for models without an id, so clients never see one.
fn unique_spelling<T: Named>(model: &T, all: &[&T]) -> String {
    let name = model.name();
    let twins = all.iter().filter(|it| it.name() == name);
    let in_repo = twins.clone().filter(|it| it.repo() == model.repo());
    match (model.repo(), model.id()) {
        _ if twins.count() == 1 => name.to_owned(),
        (Some(repo), _) if in_repo.count() == 1 => format!("{repo}:{name}"),
        (_, Some(id)) => with_id(name, id),
        (_, None) => model.path().to_owned(),
    }
}

fn without_suffix<'a>(text: &'a str, suffix: &str) -> &'a str {
    let parts = text.split_at_checked(text.len().saturating_sub(suffix.len()));
    let parts = parts.filter(|(_, end)| end.eq_ignore_ascii_case(suffix));
    parts.map_or(text, |(start, _)| start)
}
