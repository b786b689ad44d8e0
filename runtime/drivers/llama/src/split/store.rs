//! SplitStore: the splitter's driver.

use super::blocking;
use super::files::Source;
use super::process::speed;
use crate::Engines;
use crate::plan::least;
use bytes::Bytes;
use host::{Driver, Locked, Port};
use kernel::{Failure, Signal, StepInput};
use messages::ports::split_store::{CHUNK_BYTES, Command, Event, Oversized, Resolutions};
use messages::wire::stage::{Offer, Sample};
use messages::{Message, ModelId, splitter};
use split::size;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Each split model has a measurement and a read in progress. Any others hang.
const TASKS_MAX: usize = 64;

/// Replaces a file durably.
pub type ReplaceFile = fn(&Path, &[u8]) -> io::Result<()>;

/// The driver.
#[derive(Debug)]
pub struct SplitStore {
    shared: Arc<Shared>,
    /// Loads, saves and advice, which run in order.
    ordered: mpsc::Sender<Command>,
    tasks: JoinSet<()>,
    /// Reports the oversized models.
    watcher: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    engines: Arc<Engines>,
    replace: ReplaceFile,
    port: Port,
    /// The stage of each model that was read last, and its layers. A header takes long to parse.
    stages: Mutex<BTreeMap<ModelId, (u32, Source)>>,
}

impl SplitStore {
    /// A driver for the models of these engines.
    #[must_use]
    pub fn new(engines: Arc<Engines>, replace: ReplaceFile, port: Port) -> Self {
        let shared = Arc::new(Shared {
            engines,
            replace,
            port,
            stages: Mutex::default(),
        });
        let (ordered, mut commands) = mpsc::channel(TASKS_MAX);
        let (mut tasks, lane) = (JoinSet::new(), Arc::clone(&shared));
        tasks.spawn(shared.port.supervise(async move {
            while let Some(command) = commands.recv().await {
                Arc::clone(&lane).run(command).await;
            }
        }));
        Self {
            shared,
            ordered,
            tasks,
            watcher: JoinSet::new(),
        }
    }
}

impl Driver for SplitStore {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        if matches!(&input, StepInput::Signal(Signal::Returned { why, .. }) if why.is_full()) {
            // It recovers from the end of its driver, and would wait for that event for good.
            return Err(Failure("the splitter has missed an event".to_owned()));
        }
        let StepInput::Message(Message::SplitStore(command)) = input else {
            return Ok(());
        };
        while self.tasks.try_join_next().is_some() {}
        let (shared, port) = (Arc::clone(&self.shared), &self.shared.port);
        if command == Command::Load {
            self.watcher = JoinSet::new();
            (self.watcher).spawn(port.supervise(Arc::clone(&shared).watch_models()));
        }
        let has_room = match command {
            Command::Load | Command::Save(..) | Command::Advise { .. } => {
                self.ordered.try_send(command).is_ok()
            }
            Command::Measure { .. } | Command::Read { .. } => {
                self.tasks.spawn(port.supervise(shared.run(command)));
                self.tasks.len() <= TASKS_MAX
            }
        };
        (has_room.then_some(())).ok_or_else(|| Failure("a disk does not answer".to_owned()))
    }
}

impl Shared {
    fn tell(&self, event: Event) {
        let input = splitter::Input::Store(Box::new(event));
        self.port.tell(Message::Splitter(input));
    }

    async fn run(self: Arc<Self>, command: Command) {
        let this = Arc::clone(&self);
        self.tell(match command {
            Command::Load => Event::Loaded(blocking(move || this.load()).await),
            Command::Save(token, names) => {
                Event::Saved(token, blocking(move || this.save(&names)).await.is_ok())
            }
            Command::Measure {
                token,
                model,
                sample,
            } => Event::Measured(token, this.measure(model, sample).await),
            Command::Read {
                token,
                model,
                layers,
                offset,
            } => Event::Read(
                token,
                blocking(move || this.read(model, layers, offset)).await,
            ),
            Command::Advise { model, advice } => {
                return blocking(move || this.advise(&model, advice)).await;
            }
        });
    }

    fn load(&self) -> Result<Resolutions, String> {
        let path = self.engines.home().join(platform::home::HELPERS);
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Resolutions::new()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map_err(|error| format!("{}: {error}. Delete it and restart", path.display()))
    }

    fn save(&self, names: &Resolutions) -> io::Result<()> {
        let path = self.engines.home().join(platform::home::HELPERS);
        (self.replace)(&path, &serde_json::to_vec(names)?)
    }

    async fn measure(self: Arc<Self>, model: String, of: Option<Sample>) -> Result<Offer, String> {
        let computer = blocking(move || self.engines.computer_now(&model)).await?;
        let mut offer = computer.offer();
        if let Some(sample) = of {
            offer.speed = speed(&computer, sample, ()).await?;
        }
        Ok(offer)
    }

    fn read(&self, model: ModelId, layers: u32, offset: u64) -> Result<Bytes, String> {
        let file = self.engines.file(model).ok_or("the model is not served")?;
        file.unchanged()?;
        let known = self.stages.locked().get(&model).cloned();
        let stage = match known.filter(|(cut, stage)| *cut == layers && stage.files == file.parts) {
            Some((_, stage)) => stage,
            None => {
                let (view, files) = (file.layout()?.first(layers), file.parts);
                let stage = Source { view, files };
                self.stages.locked().insert(model, (layers, stage.clone()));
                stage
            }
        };
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = stage.view.open(&stage.files).and_then(|mut reader| {
            reader.seek(SeekFrom::Start(offset))?;
            reader.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)
        });
        read.map_err(|error| error.to_string())?;
        Ok(chunk.into())
    }

    fn advise(&self, name: &str, advice: String) {
        let mut all = self.engines.too_large().into_iter();
        if let Some((model, here)) = all.find(|(model, _)| model.name == name) {
            let (needed, room) = (size(least(&model)), size(here.room));
            if self.engines.advise(name, advice.clone()) {
                tracing::warn!("{name} takes {needed}, and this computer has {room}: {advice}");
            }
        }
    }

    async fn watch_models(self: Arc<Self>) {
        let mut changes = self.engines.changes();
        loop {
            let this = Arc::clone(&self);
            self.tell(Event::Oversized(blocking(move || this.oversized()).await));
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    fn oversized(&self) -> Vec<Oversized> {
        let all = self.engines.too_large().into_iter();
        all.map(|(model, here)| Oversized {
            id: model.id(),
            costs: model.layout().map(|layout| layout.costs()),
            context: model.header.context_length,
            name: model.name,
            own: here.offer(),
        })
        .collect()
    }
}
