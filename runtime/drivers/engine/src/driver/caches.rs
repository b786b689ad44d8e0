//! The commands about caches that the driver answers itself: for a conversation on the disk, and
//! for a model that has no process.

use super::LlamaEngine;
use messages::ModelId;
use messages::ports::cache::{Command, Event};
use messages::ports::{engine, processes};
use messages::wire::cache::Piece;
use tokio::task::spawn_blocking;

impl LlamaEngine {
    /// Returns the command if it is for the model's process.
    pub(super) fn on_cache(&mut self, model: ModelId, command: Command) -> Option<Command> {
        let link = self.link.clone();
        let tell = move |event| {
            let report = processes::Report::Job(engine::Event::Cache(event));
            link.tell(processes::Event::Child(model, report));
        };
        let has_process = (self.children.get(&model)).is_some_and(|it| !it.commands.is_closed());
        let disk = &self.assignment.disk_cache;
        match command {
            Command::Export(it)
                if let Some(found) = disk.snapshot((self.link.device, model), &it) =>
            {
                tell(Event::Offered(it.token, Some(found.offer)));
                self.snapshots.push_front((it.token, found));
                self.snapshots.truncate(SNAPSHOTS_MAX);
            }
            Command::Read(token, span)
                if let Some((_, found)) = self.snapshots.iter().find(|it| it.0 == token) =>
            {
                let found = found.clone();
                while self.reads.try_join_next().is_some() {}
                self.reads.spawn(self.link.port.supervise(async move {
                    let piece = spawn_blocking(move || found.read(span).ok()).await;
                    let piece = Piece(piece.ok().flatten().unwrap_or_default());
                    tell(Event::Piece(token, span, piece));
                }));
            }
            Command::Release(token) if self.snapshots.iter().any(|it| it.0 == token) => {
                self.snapshots.retain(|it| it.0 != token);
            }
            command if has_process => return Some(command),
            Command::Export(export) => tell(Event::Offered(export.token, None)),
            Command::Read(token, span) => tell(Event::Piece(token, span, Piece::default())),
            // Their jobs have ended with the process.
            Command::Release(_)
            | Command::Write { .. }
            | Command::Import(_)
            | Command::Discard(_)
            | Command::Share(..)
            | Command::Bound(..)
            | Command::Feed(..)
            | Command::Proceed(_) => {}
        }
        None
    }
}

/// As many as a worker opens at once. Those of a worker that has restarted are pushed out.
const SNAPSHOTS_MAX: usize = 2;
