//! A process that computes the last layers of a split model, for as long as it has helpers.

use super::failure::Failed;
use super::launch::Launch;
use super::partner::{News, Partner};
use super::session::{ForHelpers, Helped, Inbox, Session};
use crate::split::owner::Splittable;
use messages::Digest;
use messages::ports::processes::{Cause, Report};
use messages::splitter::{Audiences, Computed, Helper, Pass, Update};
use messages::unserved::Unserved;
use messages::wire::stage::Reply;
use models::Split;
use models::ipc::protocol::{ModelSetup, ToChild};
use std::convert::Infallible;
use std::pin::pin;
use tokio::sync::mpsc;

/// Bytes of rows in one frame to the process.
const ROWS_BYTES: usize = 1 << 20;
/// Frames of replies that may wait for the process: the largest reply has few.
const REPLIES_MAX: usize = 1_024;

/// Passes calls and replies between a process and the splitter.
struct Relay<'a> {
    session: &'a Session,
    partner: Partner<'a>,
    calls: mpsc::Receiver<ForHelpers>,
    replies: mpsc::Sender<ToChild>,
    helpers: Option<(Vec<Helper>, Digest)>,
    audiences: Audiences,
    /// The last warning, which is not repeated.
    logged: String,
}

impl Session {
    /// Waits for helpers, then serves with them or with those that replace them.
    pub(super) async fn serve_split(
        &self,
        split: &Split,
        mut launch: Launch,
        inbox: Inbox,
        news: mpsc::Receiver<News>,
    ) -> Result<Infallible, Failed> {
        let mut killed = pin!(async { inbox.kill.await.unwrap_or_else(|_| Failed::stopped()) });
        let model = tokio::select! {
            model = Splittable::read(&launch.file, &launch.config, split) => model,
            failed = &mut killed => return Err(failed),
        };
        let model = model.map_err(|why| Failed::new(Cause::Unservable, why))?;
        let (calls, replies) = (mpsc::channel(1), mpsc::channel(REPLIES_MAX));
        let mut relay = Relay {
            session: self,
            partner: Partner::new(self, model.model.clone(), news),
            calls: calls.1,
            replies: replies.0,
            helpers: None,
            audiences: Audiences::default(),
            logged: String::new(),
        };
        launch.model = tokio::select! {
            stage = relay.plan(&model, &launch) => stage?,
            failed = &mut killed => return Err(failed),
        };
        launch.setup.files = launch.model.files();
        let ends = async {
            tokio::select! {
                Err(failed) = relay.run(&launch, Cause::HelpersLost) => failed,
                failed = killed => failed,
            }
        };
        let helped = Helped {
            calls: calls.0,
            replies: replies.1,
        };
        self.serve(&launch, inbox.commands, Some(helped), ends)
            .await
    }
}

impl Relay<'_> {
    /// Waits until there is a plan. Returns the owner's stage.
    async fn plan(&mut self, model: &Splittable, whole: &Launch) -> Result<ModelSetup, Failed> {
        let planned = loop {
            match self.partner.next().await {
                Update::Planned(planned) => break planned,
                Update::Waits(why) => self.no_helper(whole, &why),
                Update::Alone(why) => return Err(self.give_up(whole, Cause::NoPlan, &why)),
                Update::Network(_) | Update::Helped { .. } | Update::Lost(_) | Update::Reply(_) => {
                }
            }
        };
        tracing::info!(target: "node::models", "{}: {}", whole.file.name, planned.text);
        self.session.report(Report::Planned(planned.text.clone()));
        let stage = tokio::select! {
            stage = model.setup(&planned, whole.model.clone()) => stage,
            Err(failed) = self.run(whole, Cause::NoPlan) => return Err(failed),
        };
        stage.map_err(|why| self.give_up(whole, Cause::NoPlan, &Unserved::new(&why)))
    }

    /// Fails with `alone` once no helper is left.
    async fn run(&mut self, launch: &Launch, alone: Cause) -> Result<Infallible, Failed> {
        loop {
            tokio::select! {
                update = self.partner.next() => self.on_update(launch, update, alone)?,
                Some(call) = self.calls.recv() => self.on_call(launch, call)?,
            }
        }
    }

    fn on_call(&mut self, launch: &Launch, call: ForHelpers) -> Result<(), Failed> {
        match call {
            ForHelpers::Loaded => self.session.report_loaded(launch, self.helpers.as_ref()),
            ForHelpers::Rows(rows) => self.partner.on_rows(&rows)?,
            ForHelpers::Command(command) => {
                let helpers = self.helpers.iter().flat_map(|it| &it.0).map(|it| it.node);
                if let Some(audience) = self.audiences.on_command(&command, helpers) {
                    self.partner.narrow(audience);
                }
            }
            ForHelpers::Ended => self.audiences.on_ended(),
            ForHelpers::Event(event) => self.audiences.on_event(&event),
            ForHelpers::Pass(pass) => {
                let audience = self.audiences.common();
                self.partner.on_pass(Pass { audience, ..pass })?;
            }
        }
        Ok(())
    }

    fn on_update(&mut self, launch: &Launch, update: Update, alone: Cause) -> Result<(), Failed> {
        let model = &launch.file.name;
        match update {
            Update::Reply(Computed { rows, end }) => {
                let parts = rows.chunks(ROWS_BYTES).map(|it| rows.slice_ref(it));
                for part in parts.map(Reply::Rows).chain([end]) {
                    let sent = self.replies.try_send(ToChild::Reply(part));
                    sent.map_err(|_| "the engine's process is not accepting replies")?;
                }
            }
            Update::Helped { helpers, digest } => {
                for Helper { name, span, .. } in &helpers {
                    let line = format!("{model}: {name} helps with layers {span}");
                    tracing::info!(target: "node::models", "{line}");
                }
                self.logged.clear();
                self.helpers = Some((helpers, digest));
                self.session.report_loaded(launch, self.helpers.as_ref());
            }
            Update::Lost(why) => self.warn(format!("{model} cannot use the helper {why}")),
            Update::Alone(why) => return Err(self.give_up(launch, alone, &why)),
            Update::Network(_) | Update::Planned(_) | Update::Waits(_) => {}
        }
        Ok(())
    }

    fn give_up(&mut self, launch: &Launch, cause: Cause, why: &Unserved) -> Failed {
        self.no_helper(launch, why);
        Failed::new(cause, why)
    }

    fn no_helper(&mut self, launch: &Launch, why: &Unserved) {
        self.warn(format!("{} is not served: {why}", launch.file.name));
        self.session.report(Report::NoHelper(why.clone()));
    }

    fn warn(&mut self, line: String) {
        if line != self.logged {
            tracing::warn!(target: "node::models", "{line}");
            self.logged = line;
        }
    }
}
