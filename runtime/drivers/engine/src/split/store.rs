//! SplitStore: the splitter's driver.

use super::blocking;
use super::files::Source;
use super::owner::costs_of;
use super::process::speed;
use crate::Engines;
use bytes::Bytes;
use host::{Driver, Locked, Port};
use kernel::{Failure, Signal, StepInput};
use messages::group::Group;
use messages::ports::DriverError;
use messages::ports::split_store::{CHUNK_BYTES, Command, Event, Oversized, Resolutions};
use messages::wire::stage::{Offer, Sample, Span};
use messages::{Message, ModelId, splitter};
use models::plan::least;
use models::{Computer, ModelFile};
use split::size;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Each split model has a measurement in progress, and a read for each helper. Any others hang.
const TASKS_MAX: usize = 64;
/// The stages of two models.
const STAGES_MAX: usize = 2 * splitter::HELPERS_MAX;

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
    port: Port,
    /// The stages that were used last. A header takes long to parse.
    stages: Mutex<VecDeque<(ModelId, Span, Source)>>,
}

impl SplitStore {
    /// A driver for the models of these engines.
    #[must_use]
    pub fn new(engines: Arc<Engines>, port: Port) -> Self {
        let shared = Arc::new(Shared {
            engines,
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
            Command::Load | Command::Save(..) | Command::SaveGroup(..) | Command::Advise { .. } => {
                self.ordered.try_send(command).is_ok()
            }
            Command::Measure { .. } | Command::Length { .. } | Command::Read { .. } => {
                self.tasks.spawn(port.supervise(shared.run(command)));
                self.tasks.len() <= TASKS_MAX
            }
        };
        (has_room.then_some(())).ok_or_else(|| Failure("a disk is not responding".to_owned()))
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
            Command::Load => {
                self.tell(Event::Group(self.engines.group(), self.engines.room()));
                Event::Loaded(
                    blocking(move || this.load())
                        .await
                        .map_err(DriverError::new),
                )
            }
            Command::SaveGroup(token, group) => Event::Saved(
                token,
                blocking(move || this.save_group(group)).await.is_ok(),
            ),
            Command::Save(token, names) => {
                Event::Saved(token, blocking(move || this.save(&names)).await.is_ok())
            }
            Command::Measure {
                token,
                model,
                sample,
            } => Event::Measured(
                token,
                this.measure(model, sample).await.map_err(DriverError::new),
            ),
            Command::Length { token, model, span } => {
                let length = move || this.stage(model, span).map(|stage| stage.view.len());
                Event::Length(token, blocking(length).await.map_err(DriverError::new))
            }
            Command::Read {
                token,
                model,
                span,
                offset,
            } => Event::Read(
                token,
                blocking(move || this.read(model, span, offset))
                    .await
                    .map_err(DriverError::new),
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
        platform::durable::replace(&path, &serde_json::to_vec(names)?)
    }

    fn save_group(&self, group: Option<Group>) -> io::Result<()> {
        let bytes = serde_json::to_vec(&group)?;
        self.engines.set_group(group);
        self.engines.replan().for_each(|it| self.port.tell(it));
        platform::durable::replace(&self.engines.home().join(platform::home::GROUP), &bytes)
    }

    async fn measure(self: Arc<Self>, model: String, of: Option<Sample>) -> Result<Offer, String> {
        let computer = blocking(move || self.engines.computer_now(&model, None)).await?;
        let mut offer = computer.offer();
        if let Some(sample) = of {
            offer.speed = speed(&computer, sample, ()).await?;
        }
        Ok(offer)
    }

    fn stage(&self, model: ModelId, span: Span) -> Result<Source, String> {
        let file = self.engines.file(model).ok_or("the model is not served")?;
        file.unchanged()?;
        let is_it =
            |it: &&(_, _, Source)| (it.0, it.1) == (model, span) && it.2.files == file.parts;
        if let Some((.., stage)) = self.stages.locked().iter().find(is_it) {
            return Ok(stage.clone());
        }
        let (view, files) = (file.layout()?.stage(span)?, file.parts);
        let (stage, mut stages) = (Source { view, files }, self.stages.locked());
        stages.truncate(STAGES_MAX - 1);
        stages.push_front((model, span, stage.clone()));
        Ok(stage)
    }

    fn read(&self, model: ModelId, span: Span, offset: u64) -> Result<Bytes, String> {
        let stage = self.stage(model, span)?;
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = stage.view.open(&stage.files).and_then(|mut reader| {
            reader.seek(SeekFrom::Start(offset))?;
            reader.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)
        });
        read.map_err(|error| error.to_string())?;
        // The file may have changed during the read, and the helper keeps what it gets.
        self.stage(model, span)?;
        Ok(chunk.into())
    }

    fn advise(&self, name: &str, advice: String) {
        let mut all = self.engines.too_large().into_iter();
        if let Some((model, here)) = all.find(|(model, _)| model.name == name) {
            let (needed, room) = (size(least(&model)), size(here.room));
            if self.engines.advise(name, advice.clone()) {
                self.engines.replan().for_each(|it| self.port.tell(it));
                tracing::warn!("{name} needs {needed}, but this computer has {room}: {advice}");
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
        let oversized = |(model, here): (ModelFile, Computer)| {
            let layout = model.layout();
            Oversized {
                costs: layout
                    .map(|layout| costs_of(&model, &layout))
                    .map_err(DriverError::new),
                context: model.header.context_length,
                name: model.name,
                own: here.offer(),
            }
        };
        all.map(oversized).collect()
    }
}

#[cfg(test)]
mod tests {
    use messages::ports::split_store::Pin;
    use messages::{NetworkId, Tenures, group::Group};
    use serde_json::{from_value, json};

    #[test]
    fn helpers_that_a_release_stored_may_have_been_removed_since() {
        let stored = json!({"model": "a", "network": NetworkId([1; 32]), "nodes": [], "holds": 0});
        let pin: Pin = from_value(stored.clone()).unwrap();
        let group: Group = from_value(stored).unwrap();
        assert_eq!(
            [pin.tenures, group.tenures],
            [(); 2].map(|()| Tenures::unknown())
        );
    }
}
