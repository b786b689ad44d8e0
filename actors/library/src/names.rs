//! Resolves the model name in a request.

use crate::Library;
use crate::tasks::{Intent, Task};
use messages::Token;
use messages::library::{Answer, Error, ModelInfo, Reply};
use messages::model_name::{Named, Quantization, Unresolved, matching, resolve};
use messages::ports::model_store::HomeFile;

impl Library {
    fn resolve_among<'a, T: Named>(
        &self,
        text: &str,
        models: impl Iterator<Item = &'a T> + Clone,
        quantization: Quantization,
    ) -> Result<&'a T, Error> {
        let name = text.trim().to_owned();
        resolve(text, &self.hub, models, quantization).map_err(|why| match why {
            Unresolved::NotFound => Error::NotFound(name),
            Unresolved::Ambiguous(choices) => Error::Ambiguous { name, choices },
        })
    }

    /// The entries that match `text`. Served entries take precedence, so unloading one of two
    /// models with the same name leaves the name to the other.
    fn candidates(&self, text: &str) -> Vec<&ModelInfo> {
        let mut all = matching(text, &self.hub, self.inventory.files());
        let is_served = |file: &&ModelInfo| {
            let entry = self.inventory.entry(&file.reference);
            entry.is_some_and(|entry| !entry.is_unloaded)
        };
        if all.iter().any(is_served) {
            all.retain(is_served);
        }
        all
    }

    pub(crate) fn resolve(&self, text: &str, among: Quantization) -> Result<&ModelInfo, Error> {
        self.resolve_among(text, self.candidates(text).into_iter(), among)
    }

    pub(crate) fn find(&self, text: &str) -> Answer {
        let file = self.resolve(text, Quantization::Any)?;
        let (name, id) = (file.name.clone(), file.id);
        Ok(Reply::Found { name, id })
    }

    /// The inventory entry that a load request refers to, if any.
    pub(crate) fn known_to_load(&self, text: &str) -> Result<Option<&ModelInfo>, Error> {
        optional(self.resolve_among(text, self.inventory.files(), Quantization::Any))
    }

    /// Builds the task that reads a model that is not in the inventory yet.
    pub(crate) fn read_new(
        &self,
        text: &str,
        home: &[HomeFile],
        waiter: Option<Token>,
    ) -> Result<Task, Error> {
        let any = Quantization::Any;
        // A file that was missing at startup may exist now.
        let failed = optional(self.resolve_among(text, self.inventory.failed.iter(), any))?;
        let text = failed.map_or_else(|| text.trim(), |failed| &failed.reference);
        let in_home = optional(self.resolve_among(text, home.iter(), any))?;
        let reference = in_home.map_or(text, |file| &file.path).to_owned();
        Ok(Task::read(reference, Intent::Add, waiter))
    }

    /// The references to unload, from entries, files being checked and failures. A name selects all
    /// copies of a model; a path selects one file.
    pub(crate) fn to_unload(&self, text: &str) -> Result<Vec<String>, Error> {
        let text = text.trim();
        let files = self.inventory.files().chain(self.digests.loading());
        let candidates = self
            .candidates(text)
            .into_iter()
            .chain(self.digests.loading());
        let named = optional(self.resolve_among(text, candidates, Quantization::Named))?;
        let files = files.filter(|file| match named {
            Some(named) => file.is_copy_of(named),
            None => file.path == text || file.reference == text,
        });
        let failed = self.inventory.failed.iter();
        let by_name = matching(text, &self.hub, failed.clone());
        let failed = failed.filter(|it| it.reference == text || by_name.contains(it));
        let references = files.map(|file| &file.reference);
        let all = references.chain(failed.map(|it| &it.reference));
        let all: Vec<String> = all.cloned().collect();
        if all.is_empty() {
            return Err(Error::NotFound(text.to_owned()));
        }
        Ok(all)
    }
}

fn optional<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        Err(Error::NotFound(_)) => Ok(None),
        found => found.map(Some),
    }
}
