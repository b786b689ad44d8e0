//! Resolves the name of a model. Commands, the library and the gateway all use these rules.
//!
//! A model is meant by its own name in any case, with or without `:latest` or `.gguf`; by
//! `NAME@ID`; or by its repository, in each spelling of [`HubName`].

mod hub;
#[cfg(test)]
mod tests;

pub use hub::{HubName, Pick};

use crate::ModelId;

/// The hub that is used unless the user names another one.
pub const DEFAULT_HUB: &str = "https://huggingface.co";

/// A model that a name can mean.
pub trait Named {
    /// Its own name.
    fn name(&self) -> &str;

    /// Its first file.
    fn path(&self) -> &str;

    /// The repository from which it came: `ORG/NAME`.
    fn repo(&self) -> Option<&str> {
        None
    }

    /// Its id, if that is known.
    fn id(&self) -> Option<ModelId> {
        None
    }

    /// Whether both are known to have the same weights.
    fn is_copy_of(&self, other: &Self) -> bool {
        self.path() == other.path() || self.id().is_some() && self.id() == other.id()
    }
}

/// What a repository without a quantisation means if several of its models are there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    /// The first one: each of them answers as that model.
    Any,
    /// None of them. For commands that unload or delete.
    Named,
}

/// Why a name means no single model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unresolved {
    /// No model has it.
    NotFound,
    /// Different models have it. Holds a spelling for each that means no other.
    Ambiguous(Vec<String>),
}

/// Whether a text is a spelling of this name of a model.
#[must_use]
pub fn is_spelling_of(text: &str, name: &str) -> bool {
    let text = text.trim();
    let untagged = without_suffix(text, ":latest");
    let spellings = [text, untagged, without_suffix(untagged, ".gguf")];
    spellings.iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// The spelling of a model that no other model of its name has.
#[must_use]
pub fn with_id(name: &str, id: ModelId) -> String {
    format!("{name}@{}", id.short())
}

/// The one model that a text means. `hub` is the address of the user's hub.
///
/// # Errors
/// [`Unresolved`].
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

/// All models that a text can mean. The closest kind of match hides the others.
pub fn matching<'a, T: Named>(
    text: &str,
    hub: &str,
    models: impl Iterator<Item = &'a T> + Clone,
) -> Vec<&'a T> {
    let text = text.trim();
    let in_hub = HubName::parse(text, hub);
    let from_hub =
        |model: &T, is_exact| in_hub.as_ref().is_some_and(|it| is_of(it, model, is_exact));
    let rules: [&dyn Fn(&T) -> bool; 5] = [
        &|model| model.name() == text,
        &|model| is_spelling_of(text, model.name()),
        &|model| has_id(text, model),
        &|model| from_hub(model, true),
        &|model| from_hub(model, false),
    ];
    let mut matches = rules.iter().map(|rule| {
        let found = models.clone().filter(|model| rule(model));
        found.collect::<Vec<&T>>()
    });
    matches.find(|it| !it.is_empty()).unwrap_or_default()
}

/// `NAME@ID`, with any beginning of the id.
fn has_id(text: &str, model: &impl Named) -> bool {
    let parts = without_suffix(text, ":latest").rsplit_once('@');
    parts.zip(model.id()).is_some_and(|((name, digits), id)| {
        is_spelling_of(name, model.name())
            && id.to_string().starts_with(&digits.to_ascii_lowercase())
    })
}

/// An exact quantisation ends the name: `Q6_K` is not `Q6_K_L`.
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

/// A path is the last resort. Models with an id never need one, so clients are shown none.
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
