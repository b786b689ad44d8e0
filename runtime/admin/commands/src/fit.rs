//! How the models on this disk fit this computer, and which ones to get.

use crate::advice::{ALL, Advice, for_memory};
use crate::client::Client;
use crate::error::Error;
use crate::models::ModelRow;
use crate::outcome::Outcome;
use hub::{Found, Hub, LocalModel};
use messages::Abilities;
use models::gguf::{Header, read_header};
use models::plan::{Capacity, LlamaSettings, can_split, memory_limit};
use serde::Serialize;
use std::io::BufReader;

/// What models are planned for.
#[derive(Clone, Debug)]
pub struct Computer {
    /// Its GPUs. The free main memory is read anew for each command.
    pub capacity: Capacity,
    /// How llama.cpp runs models there.
    pub settings: LlamaSettings,
}

/// The models that this computer has, and those that it could get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Fits {
    /// Those on this disk.
    pub models: Vec<ModelFit>,
    /// Those that are good today, the smallest first.
    pub advised: Vec<Advised>,
    /// The largest of them that suits this computer.
    #[serde(skip)]
    pub best: Advice,
}

/// How a model fits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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
    /// Whether it is the largest that fits.
    pub best: bool,
    /// About the size of its download, with four bits a weight.
    pub bytes: u64,
    /// What it can do.
    pub abilities: Abilities,
}

/// What the hub has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SearchResults {
    /// The most downloaded first.
    pub found: Vec<Found>,
}

/// The longest name on the hub has this many.
const SEARCH_CHARS_MAX: usize = 200;

impl Client {
    /// Plans each model on this disk by itself.
    pub fn fit(&self) -> Result<Outcome<Fits>, Error> {
        let (capacity, settings) = match self.computer.as_deref() {
            Some(it) => (it.capacity.refreshed(), it.settings.clone()),
            None => (
                Capacity::new(0, Vec::new()).refreshed(),
                LlamaSettings::default(),
            ),
        };
        let fit = |model: &LocalModel| {
            let header = header_of(model)?;
            let fit = capacity.fit(&header, model.bytes, &settings);
            Some(ModelFit {
                model: model.into(),
                context: fit.context,
                on_gpu: fit.is_on_gpu,
                can_split: can_split(&header),
                abilities: self.abilities_of(model, &header),
            })
        };
        let memory = memory_limit().min(settings.memory.unwrap_or(u64::MAX));
        let best = for_memory(memory, capacity.gpus());
        let advised = ALL.iter().map(|advice| Advised {
            name: advice.name,
            repository: advice.command.rsplit(' ').next(),
            memory_gb: advice.computer,
            gpu_gb: advice.gpu,
            fits: advice.computer <= best.computer,
            best: *advice == best,
            bytes: advice.megabytes * 1_000_000,
            abilities: Advice::ABILITIES,
        });
        Ok(Outcome::new(Fits {
            models: self
                .models_on_disk()
                .models
                .iter()
                .filter_map(fit)
                .collect(),
            advised: advised.collect(),
            best,
        }))
    }

    fn abilities_of(&self, model: &LocalModel, header: &Header) -> Abilities {
        let surveyed = models::survey(&model.reference(), &self.home);
        let vectors = header.embeds() == Ok(true);
        Abilities {
            pictures: surveyed.is_ok_and(|it| it.provisional.projector().is_some()),
            tools: !vectors && Abilities::describes_tools(header.chat_template.as_deref()),
            speech: header.hears(),
            vectors,
        }
    }

    /// Searches the hub. Nothing is asked of it unless a user searches or downloads.
    pub fn search(&self, words: &str) -> Result<Outcome<SearchResults>, Error> {
        let words = Vec::from_iter(words.split_whitespace()).join(" ");
        if words.is_empty() || words.chars().count() > SEARCH_CHARS_MAX {
            return Err(Error::InvalidSearch(SEARCH_CHARS_MAX));
        }
        let found = Hub::new(self.hub.clone())?.find(&words)?;
        Ok(Outcome::new(SearchResults { found }))
    }
}

fn header_of(model: &LocalModel) -> Option<Header> {
    let file = std::fs::File::open(&model.path).ok()?;
    let length = file.metadata().ok()?.len();
    read_header(BufReader::new(file), length).ok()
}
