//! How the models on this disk fit this computer, and which ones to get.

use crate::advice::{ALL, Advice, expectation, for_memory, for_speeds};
use crate::error::Error;
use crate::models::ModelRow;
use crate::node::Node;
use crate::operations;
use crate::outcome::{Done, Outcome};
use crate::speed::Speeds;
use hub::{Found, Hub, LocalModel};
use messages::Abilities;
use models::ModelFile;
use models::plan::{Capacity, LlamaSettings, can_split, memory_limit};
use schemars::JsonSchema;
use serde::Serialize;

operations! { node, asked;
    /// Read how the models on this disk fit this computer, and which ones to download.
    task "fit" Fit {} -> Fits, Owner => Ok(node.fits(node.known_speeds()));
    /// Like `fit`, but first measure this computer's speed if it is unknown.
    task "measure" Measure {} -> Fits, Owner => Ok(node.fits(node.speeds()));
    /// Read a model's header on the hub, and fail if the model cannot be split.
    task "can_split" CanSplit { repository: String } -> Done, Owner
        => node.can_split(&asked.repository);
    /// Search the hub for models.
    task "search" Search { words: String } -> SearchResults, Owner => node.search(&asked.words);
}

/// What models are planned for.
#[derive(Clone, Debug)]
pub struct Computer {
    /// Its GPUs. The free main memory is read anew for each command.
    pub capacity: Capacity,
    /// How llama.cpp runs models there.
    pub settings: LlamaSettings,
}

/// The models that this computer has, and those that it could get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Fits {
    /// Those on this disk.
    pub models: Vec<ModelFit>,
    /// Those that are good today, the smallest first.
    pub advised: Vec<Advised>,
    /// The largest of them that suits this computer.
    #[serde(skip)]
    pub best: Advice,
    /// Whether the speed is known. Otherwise only the memory counts: see [`Measure`].
    pub measured: bool,
    /// Why models do not use a GPU that this computer has.
    pub unused_gpu: Option<String>,
}

/// How a model fits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ModelFit {
    /// The model.
    #[serde(flatten)]
    pub model: ModelRow,
    /// Its context in tokens; 0 if it does not fit.
    pub context: u32,
    /// Whether the GPUs hold it.
    pub on_gpu: bool,
    /// Whether several computers can run it together.
    pub can_split: bool,
    /// What it can do.
    pub abilities: Abilities,
}

/// A model to download.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Advised {
    /// Its name for people.
    pub name: &'static str,
    /// Where it is on the hub.
    pub repository: Option<&'static str>,
    /// The memory that a computer needs for it.
    pub memory_gb: u64,
    /// The same for a GPU.
    pub gpu_gb: u64,
    /// Whether this computer has either.
    pub fits: bool,
    /// Whether it is the largest that fits and is fast enough.
    pub best: bool,
    /// How fast it should write here, by the measured speed of this computer.
    pub tokens_per_second: Option<u32>,
    /// The same in words.
    pub expect: Option<String>,
    /// About the size of its download, with four bits a weight.
    pub bytes: u64,
    /// What it can do.
    pub abilities: Abilities,
}

/// What the hub has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SearchResults {
    /// The most downloaded first.
    pub found: Vec<Found>,
}

/// The longest name on the hub has this many.
const SEARCH_CHARS_MAX: usize = 200;

impl Node {
    fn fits(&self, speeds: Option<Speeds>) -> Fits {
        let ((capacity, settings), served) = (self.planned_for(), self.served());
        let local = self.models_with(&served);
        let served = local
            .models
            .iter()
            .filter(|it| served.iter().any(|own| own.name == it.name));
        let largest = served.max_by_key(|it| it.bytes).map(|it| &it.path);
        let fit = |local: &LocalModel| {
            let mut model = models::survey(&local.reference(), &self.home)
                .ok()?
                .provisional;
            let is_largest = largest == Some(&local.path);
            self.engine
                .tuning
                .apply_with_draft(&mut model, is_largest, &self.home);
            let (can_split, abilities) = (can_split(&model.header), abilities_of(&model));
            let fit = capacity.fit_file(model, &settings);
            Some(ModelFit {
                model: local.into(),
                context: fit.context,
                on_gpu: fit.is_on_gpu,
                can_split,
                abilities,
            })
        };
        let (best, advised) = self.advice(speeds.unwrap_or_default());
        Fits {
            models: self
                .models_on_disk()
                .models
                .iter()
                .filter_map(fit)
                .collect(),
            advised,
            best,
            measured: speeds.is_some(),
            unused_gpu: capacity.unused_gpu().map(str::to_owned),
        }
    }

    fn advice(&self, speeds: Speeds) -> (Advice, Vec<Advised>) {
        let (capacity, settings) = self.planned_for();
        let memory = memory_limit().min(capacity.limit_on(&[], &settings));
        let largest = for_memory(memory, capacity.gpus());
        let best = for_speeds(largest, speeds);
        let advised = ALL.iter().map(|advice| {
            let fits = advice.computer <= largest.computer;
            let tokens_per_second = advice.tokens_per_second(speeds).filter(|_| fits);
            Advised {
                name: advice.name,
                repository: advice.command.rsplit(' ').next(),
                memory_gb: advice.computer,
                gpu_gb: advice.gpu,
                fits,
                best: *advice == best,
                tokens_per_second,
                expect: tokens_per_second.map(expectation),
                bytes: advice.megabytes * 1_000_000,
                abilities: Advice::ABILITIES,
            }
        });
        (best, advised.collect())
    }

    /// The models to download, for a manager; nothing until this computer is measured. A manager's
    /// question has no time for that, so it starts in the background.
    pub(crate) fn advice_for_manager(&self) -> Option<Vec<Advised>> {
        let known = self.known_speeds();
        if known.is_none() {
            // The manager's page asks again in a second.
            let _ = self.ask_library(messages::library::Request::Measure);
        }
        known.map(|speeds| self.advice(speeds).1)
    }

    /// Reads the header of a model on the hub, and fails if the model cannot be split.
    fn can_split(&self, repository: &str) -> Result<Outcome<Done>, Error> {
        let checked = Hub::new(self.hub.clone())?.check_splittable(repository);
        checked
            .map(|()| Outcome::done())
            .map_err(|why| Error::Refused(why.to_string()))
    }

    /// Searches the hub. Nothing is asked of it unless a user searches or downloads.
    fn search(&self, words: &str) -> Result<Outcome<SearchResults>, Error> {
        let words = Vec::from_iter(words.split_whitespace()).join(" ");
        if words.is_empty() || words.chars().count() > SEARCH_CHARS_MAX {
            return Err(Error::InvalidSearch(SEARCH_CHARS_MAX));
        }
        let found = Hub::new(self.hub.clone())?.find(&words)?;
        Ok(Outcome::new(SearchResults { found }))
    }
}

fn abilities_of(model: &ModelFile) -> Abilities {
    let (header, vectors) = (&model.header, model.embeds());
    Abilities {
        pictures: model.projector().is_some(),
        tools: !vectors && Abilities::describes_tools(header.chat_template.as_deref()),
        speech: header.hears(),
        vectors,
    }
}
