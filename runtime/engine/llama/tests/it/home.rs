//! Test worlds with their own model directory.

use crate::forge::{Forge, Value};
use crate::world::{DEVICE, Home, World};
use driver_engine::{Assignment, DiskCache, LlamaEngine};
use kernel::Erased;
use messages::ports::engine::Event;
use messages::{Job, List, Refusal, TokenId};
use models::{LlamaConfig, ModelFile, resolve};
use scheduler::Scheduler;
use std::sync::atomic::{AtomicU32, Ordering};

/// The context length of the model `long`, in tokens.
pub(crate) const LONG: u32 = 8_192;
/// Distinguishes the child processes of different tests.
static WORLDS: AtomicU32 = AtomicU32::new(0);

/// A home and a configuration that serves one model. The home's name identifies the engine process.
pub(crate) fn config(model: &str, change: impl FnOnce(&mut LlamaConfig)) -> (Home, LlamaConfig) {
    let n = WORLDS.fetch_add(1, Ordering::Relaxed);
    let mark = format!("world-{}-{n}", std::process::id());
    let home = Home(std::env::temp_dir().join(&mark));
    std::fs::create_dir_all(home.0.join("models")).unwrap();
    put(&home, "tiny", |_| {});
    put(&home, "long", |forge| {
        forge.set("llama.context_length", Value::U32(LONG));
    });
    let models = vec![resolve(model, &home.0).unwrap()];
    let command = vec![env!("CARGO_BIN_EXE_llama-engine").to_owned(), mark];
    let mut config = LlamaConfig::new(DEVICE, models, command);
    // Most tests compare exact results.
    config.all.exact = true;
    config.all.slots = 1;
    change(&mut config);
    (home, config)
}

/// Adds a variant of `tiny` under this name, modified by `change`.
pub(crate) fn put(home: &Home, name: &str, change: impl FnOnce(&mut Forge)) -> ModelFile {
    let mut forge = Forge::tiny(3);
    change(&mut forge);
    std::fs::write(home.0.join(format!("models/{name}.gguf")), forge.bytes()).unwrap();
    resolve(name, &home.0).unwrap()
}

/// The job as another provider would resume it after these tokens.
pub(crate) fn resumed<'a>(job: &Job, ids: impl IntoIterator<Item = &'a TokenId>) -> Job {
    let mut job = job.clone();
    job.id.attempt += 1;
    job.resume = List::truncated(ids.into_iter().copied());
    job
}

impl World {
    /// Starts a world with this model and waits until its engine is ready.
    pub(crate) async fn ready(model: &str, change: impl FnOnce(&mut LlamaConfig)) -> Self {
        let (home, config) = config(model, change);
        Self::attached(home, config).await
    }

    /// Like `ready`, but with this configuration.
    pub(crate) async fn attached(home: Home, config: LlamaConfig) -> Self {
        let mut world = Self::start(home, config).await;
        world.attach().await;
        world
    }

    /// Asserts that the job is rejected as unsupported, and returns the reason.
    pub(crate) async fn unsupported(&mut self, job: &Job) -> String {
        let event = self.begin(job).await;
        let Event::Rejected { why, .. } = event else {
            panic!("not refused: {event:?}")
        };
        let Refusal::Unsupported(why) = why else {
            panic!("refused for another reason: {why:?}")
        };
        why.to_string()
    }

    pub(crate) async fn start(home: Home, config: LlamaConfig) -> Self {
        Self::assigned(home, config, DiskCache::default()).await.0
    }

    /// Like `start`, but also returns the handle for changing the models.
    pub(crate) async fn assigned(
        home: Home,
        config: LlamaConfig,
        disk: DiskCache,
    ) -> (Self, Assignment) {
        const SEED: messages::scheduler::Seed = messages::scheduler::Seed { device: DEVICE };
        let assignment = Assignment::new(config, disk);
        let own = assignment.clone();
        let mut world = Self::behind(
            Some(|_, ctx| Some(Box::new(Erased::new(Scheduler::new(SEED, ctx))))),
            move |port| Ok(Box::new(LlamaEngine::new(own.clone(), port))),
        )
        .await;
        world.home = Some(home);
        (world, assignment)
    }
}
