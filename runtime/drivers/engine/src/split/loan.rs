//! The operations of one loan: its file and its process.

use super::files::{self, Incoming, Source};
use super::process::{StageProcess, speed};
use super::runner::{Processes, Stages};
use super::{Computer, blocking};
use messages::NodeId;
use messages::ports::stage_runner::{Operation, Outcome};
use messages::splitter::{Computed, Pass};
use messages::wire::stage::{Ask, Holdings, Offer, Reply, Stage};
use models::files::{ModelFile, in_home, resolve};
use models::gguf::Table;
use split::size;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;

const OUT_OF_ORDER: &str = "its operations came out of order";

/// Each operation fills in what the next ones need.
pub(super) struct Loan {
    stages: Arc<Stages>,
    processes: Processes,
    asker: Option<Asker>,
    computer: Computer,
    stage: Option<Stage>,
    incoming: Option<Incoming>,
    source: Option<Source>,
    /// This computer's own copy of the model, if the stage is read from that.
    own: Option<Own>,
    table: Option<Table>,
    /// Bytes of the row of one token.
    row_bytes: usize,
    process: Option<StageProcess>,
}

#[derive(Clone)]
struct Asker {
    owner: NodeId,
    ask: Ask,
}

impl Asker {
    fn file_name(&self, stage: Stage) -> String {
        let beginning = files::fetched_from(self.owner, self.ask.model);
        beginning + &files::ending(stage.span)
    }
}

impl Loan {
    pub(super) fn new(stages: Arc<Stages>, processes: Processes) -> Self {
        Self {
            stages,
            processes,
            asker: None,
            computer: Computer::default(),
            stage: None,
            incoming: None,
            source: None,
            own: None,
            table: None,
            row_bytes: 0,
            process: None,
        }
    }

    /// Runs until the queue is closed.
    pub(super) async fn run(
        mut self,
        mut queue: mpsc::Receiver<Operation>,
        report: impl Fn(Outcome),
    ) {
        loop {
            let ended = async { Some(self.process.as_mut()?.ended().await) };
            let next = tokio::select! {
                operation = queue.recv() => Ok(operation),
                Some(why) = ended => Err(why),
            };
            let outcome = match next {
                Ok(Some(operation)) => self.perform(operation).await,
                Ok(None) => return,
                Err(why) => Err(why),
            };
            report(outcome.unwrap_or_else(|why| {
                self.process = None;
                Outcome::Failed(why)
            }));
        }
    }

    async fn perform(&mut self, operation: Operation) -> Result<Outcome, String> {
        Ok(match operation {
            Operation::Inspect(owner, ask) => self.inspect(owner, *ask).await?,
            Operation::Measure(sample, room) => {
                self.computer.room = room;
                Outcome::Measured(speed(&self.computer, sample, self.count()).await?)
            }
            Operation::Find(stage) => {
                let (stages, asker) = (Arc::clone(&self.stages), self.asker()?.clone());
                self.stage = Some(stage);
                (self.source, self.own) = blocking(move || find(&stages, &asker, stage)).await?;
                Outcome::Found(self.source.is_some())
            }
            Operation::Open => {
                let (path, length) = (self.path()?, self.stage()?.bytes);
                self.source = Some(Source::of_file(path.clone(), length));
                let incoming = blocking(move || Incoming::open(path, length)).await?;
                Outcome::Opened(self.incoming.insert(incoming).written())
            }
            Operation::Append(piece) => {
                let incoming = self.incoming.take().ok_or(OUT_OF_ORDER)?;
                self.incoming = blocking(move || incoming.append(&piece)).await?;
                Outcome::Written
            }
            Operation::Check => {
                let source = self.source.clone().ok_or(OUT_OF_ORDER)?;
                let (layout, table) = blocking(move || source.check()).await?;
                let costs = layout.costs();
                (self.table, self.row_bytes) = (Some(table), costs.width as usize * 4);
                Outcome::Checked(costs)
            }
            Operation::Load { state_cache, bytes } => self.load(state_cache, bytes).await?,
            Operation::Call(call) => {
                let _running = self.stages.calls.count();
                let computed = self.compute(call).await?;
                if let Some(own) = self.own.clone() {
                    blocking(move || own.1.not_overwritten().map_err(|why| why.to_string()))
                        .await?;
                }
                self.stages.last_call.send_replace(Some(Instant::now()));
                Outcome::Computed(computed)
            }
        })
    }

    fn asker(&self) -> Result<&Asker, &'static str> {
        self.asker.as_ref().ok_or(OUT_OF_ORDER)
    }

    fn stage(&self) -> Result<Stage, &'static str> {
        self.stage.ok_or(OUT_OF_ORDER)
    }

    fn path(&self) -> Result<PathBuf, &'static str> {
        let name = self.asker()?.file_name(self.stage()?);
        Ok(files::path(&self.stages.home, &name))
    }

    /// Counts a process for this loan and for the node.
    fn count(&self) -> impl Send + use<> {
        [self.processes.count(), self.stages.processes.count()]
    }

    async fn inspect(&mut self, owner: NodeId, ask: Ask) -> Result<Outcome, String> {
        let engines = self.stages.engines.clone();
        let engines = engines.ok_or("it has no engine to run models")?;
        if !ask.architecture.is_empty() && !models::gguf::Layout::supports(&ask.architecture) {
            return Err("it needs a newer version of mesh-node to help with this model".to_owned());
        }
        let (home, asked) = (self.stages.home.clone(), ask.clone());
        self.asker = Some(Asker { owner, ask });
        let (computer, holdings) = blocking(move || {
            let holdings = Holdings {
                // Its name must do: the digest of a large file takes minutes.
                has_model: engines.file(asked.model).is_some()
                    || !in_home(&asked.name, &home).is_empty(),
                fetched: files::span_of(&home, &files::fetched_from(owner, asked.model)),
            };
            (engines.computer_now("", Some(asked.model)), holdings)
        })
        .await;
        self.computer = computer?;
        Ok(Outcome::Inspected(Offer {
            holdings,
            ..self.computer.offer()
        }))
    }

    async fn load(&mut self, state_cache: u64, bytes: u64) -> Result<Outcome, String> {
        let source = self.source.take().zip(self.table.take());
        let (source, stage) = (source.ok_or(OUT_OF_ORDER)?, self.stage()?);
        let loading = StageProcess::load(&self.computer, source, stage, state_cache, self.count());
        let (process, digest) = loading.await?;
        if let Some(own) = self.own.clone() {
            blocking(move || own.0.unchanged()).await?;
        }
        self.process = Some(process);
        // The model's name comes from a member. The log has names in place of ids.
        let Asker { owner, ask } = self.asker()?;
        let (owner, model) = (owner.short(), ask.name.escape_debug());
        let (bytes, layers) = (size(bytes), stage.span);
        let line = format!("{owner} borrows {bytes}: layers {layers} of {model}");
        tracing::info!(target: "node::models", "{line}");
        Ok(Outcome::Loaded(digest))
    }

    async fn compute(&mut self, call: Pass) -> Result<Computed, String> {
        let process = self.process.as_mut().ok_or(OUT_OF_ORDER)?;
        let _awake = platform::sleep::stay_awake();
        let most = call.count().saturating_mul(self.row_bytes);
        process.call(call).await?;
        let mut rows = Vec::new();
        loop {
            match process.reply().await? {
                Reply::Rows(more) if rows.len() + more.len() <= most => {
                    rows.extend_from_slice(&more)
                }
                Reply::Rows(_) => return Err("its engine returned too many rows".to_owned()),
                end @ (Reply::Done | Reply::Behind(_) | Reply::Full) => {
                    let rows = rows.into();
                    return Ok(Computed { rows, end });
                }
            }
        }
    }
}

type Own = Arc<(ModelFile, models::files::OpenFiles)>;

/// The stage from an earlier fetch, or from this node's own files of the model.
fn find(
    stages: &Stages,
    asker: &Asker,
    stage: Stage,
) -> Result<(Option<Source>, Option<Own>), String> {
    let name = asker.file_name(stage);
    let path = files::path(&stages.home, &name);
    if files::has(&path, stage.bytes) {
        return Ok((Some(Source::of_file(path, stage.bytes)), None));
    }
    let Some(model) = own_model(stages, &asker.ask) else {
        return Ok((None, None));
    };
    let (view, files) = (model.layout()?.stage(stage.span)?, model.parts.clone());
    let source = Source { view, files }.readable(&stages.home, &name)?;
    let open = model.open();
    Ok((Some(source), Some(Arc::new((model, open)))))
}

/// A served model with the id that is asked for, or one in the home that has the name too.
fn own_model(stages: &Stages, ask: &Ask) -> Option<ModelFile> {
    let served = stages.engines.as_ref()?.file(ask.model);
    let named = in_home(&ask.name, &stages.home).into_iter();
    let named = named.filter_map(|path| resolve(&path.display().to_string(), &stages.home).ok());
    let mut all = served.into_iter().chain(named);
    all.find(|model| model.id() == ask.model && model.unchanged().is_ok())
}
