//! Builds a job from the request, applying model defaults and adapting it to the provider.

use crate::RequestProxy;
use crate::log::Log;
use crate::text::Pipeline;
use messages::Job;
use messages::limits::PROMPT_BYTES_MAX;
use messages::preset::Preset;
use messages::request_proxy::{Failure, Seed};
use messages::router::Choice;

impl RequestProxy {
    /// The request with the model's defaults applied.
    pub(crate) fn request(&self) -> &Seed {
        let resolved = self.resolved.as_ref().and_then(|(_, it)| it.as_deref());
        resolved.unwrap_or(&self.seed)
    }

    /// Adapts a job to its provider.
    pub(crate) fn adapt(&mut self, job: &mut Job, choice: &Choice) {
        // A resumed answer must use the prompt it started with.
        if self.log.is_empty() {
            self.describes_all_tools = !choice.advert.compute.resumable;
        }
        if self.describes_all_tools {
            job.describe_deferred_tools();
        }
    }

    /// Applies the choice's defaults, unless already resolved for its model. The model is fixed
    /// once a provider has accepted the job.
    pub(crate) fn resolve(&mut self, choice: &Choice) -> Result<(), Failure> {
        let model = choice.advert.model;
        if self.first.is_some() || self.resolved.as_ref().is_some_and(|it| it.0 == model) {
            return Ok(());
        }
        let filled = (choice.preset != Preset::default()).then(|| {
            let mut seed = Box::new(self.seed.clone());
            choice.preset.fill(&mut seed);
            seed
        });
        self.resolved = Some((model, filled));
        let seed = self.request();
        if seed.prompt.len() > PROMPT_BYTES_MAX {
            let (context, prompt) = (choice.advert.context, seed.prompt.estimated_tokens());
            return Err(Failure::ContextExceeded { context, prompt });
        }
        (self.log, self.text) = (Log::new(seed.max_tokens), Pipeline::of(seed));
        Ok(())
    }
}
