//! A child that computes the last layers of a split model, for as long as it has a helper.

use super::Shared;
use super::models::Models;
use super::session::Ended;
use crate::protocol::{Setup, ToChild};
use crate::split::Split;
use crate::split::owner::Owner;
use host::Locked;
use messages::wire::stage::Reply;
use split::{Effect, Plan};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, channel};

impl Shared {
    /// Finds a helper, and serves with one child until that is lost or outdated, or nobody helps.
    pub(super) async fn serve_split(
        &self,
        split: &Split,
        mut setup: Setup,
        commands: &mut Receiver<ToChild>,
        models: &Mutex<Models>,
    ) -> Result<Ended, String> {
        let id = setup.models[0].id;
        let prepared = tokio::select! {
            prepared = self.prepare_split(split, &setup, models) => prepared,
            ended = self.until_outdated(models) => return Ok(ended),
            never = self.keep_moving() => match never {},
        };
        let mut owner = match prepared {
            Ok((owner, model)) => {
                setup.models = vec![model];
                owner
            }
            Err(why) => {
                tracing::warn!(engine = %self.port.address(), %why, "a model is not split");
                self.lose(&why);
                models.locked().on_not_split(id, why);
                while commands.try_recv().is_ok() {}
                return Ok(Ended::MadeRoom);
            }
        };
        if !self.state.locked().held.is_open() {
            // It has waited for a helper, and the jobs of that time were refused.
            while commands.try_recv().is_ok() {}
            self.announce(&models.locked());
            self.open(vec![id]);
        }
        let ended = tokio::select! {
            ended = self.serve(setup, commands, models) => ended,
            why = self.while_helped(&mut owner, models) => {
                self.wait_for_helper(&why, &mut models.locked());
                models.locked().on_cut();
                Ok(Ended::MadeRoom)
            }
        };
        // A reply for that child is meaningless to the next one.
        while commands.try_recv().is_ok() {}
        ended
    }

    /// Waits until there is a plan. Returns the owner's stage.
    async fn prepare_split(
        &self,
        split: &Split,
        setup: &Setup,
        models: &Mutex<Models>,
    ) -> Result<(Owner, crate::protocol::ModelSetup), String> {
        let (config, whole) = (self.config(), setup.models[0].clone());
        let file = config.model(whole.id).ok_or("its file is gone")?;
        let (sender, calls) = channel(1);
        *self.calls.locked() = Some(sender);
        let model = (file.clone(), config.run(file), config.longest(file));
        let mut owner = Owner::new(split, model, self.port.clone(), calls).await?;
        let plan: Plan = loop {
            let effect = owner.next().await;
            if let Effect::Planned(plan, text) = effect {
                tracing::info!(target: "node::models", "{}: {text}", file.name);
                let mut models = models.locked();
                (models.split, models.helper) = (Some(text), None);
                self.report(&models);
                break plan;
            } else if let Effect::Waits(why) = effect {
                self.wait_for_helper(&why, &mut models.locked());
            }
        };
        // Where the stage is written first, the helper is told meanwhile that the owner is alive.
        let stage = owner.setup(plan, whole);
        let stage = tokio::select! {
            stage = stage => stage,
            why = self.while_helped(&mut owner, models) => {
                tracing::warn!(target: "node::models", "{}: {why}", file.name);
                return Box::pin(self.prepare_split(split, setup, models)).await;
            }
        };
        Ok((owner, stage?))
    }

    /// Passes calls and replies on. Returns why nobody is left.
    async fn while_helped(&self, owner: &mut Owner, models: &Mutex<Models>) -> String {
        let name = self.split_name();
        let mut is_helped = false;
        loop {
            match owner.next().await {
                Effect::Reply(rows, last) => {
                    let parts = rows
                        .chunks(ROWS_BYTES)
                        .map(|it| Reply::Rows(rows.slice_ref(it)));
                    parts
                        .chain([last])
                        .for_each(|part| self.send_frame(ToChild::Reply(part)));
                }
                Effect::Helped(helper, digest) => {
                    tracing::info!(target: "node::models", "{name}: {helper} helps");
                    is_helped = true;
                    let mut models = models.locked();
                    models.helper = Some((helper, digest));
                    self.announce(&models);
                    self.report(&models);
                }
                Effect::Close(why) if std::mem::take(&mut is_helped) => {
                    tracing::warn!(target: "node::models", "{name} has lost its helper {why}");
                }
                Effect::Alone(why) => return why,
                Effect::Open(_)
                | Effect::Send(_)
                | Effect::Load(_)
                | Effect::SendFile(_)
                | Effect::Close(_)
                | Effect::Planned(..)
                | Effect::Waits(_) => {}
            }
        }
    }

    /// Refuses all jobs, and says why.
    fn wait_for_helper(&self, why: &str, models: &mut Models) {
        let sentence = format!("{} is not served: {why}", self.split_name());
        self.lose(&sentence);
        self.refuse(&sentence);
        models.split = Some(why.to_owned());
        models.placed.clear();
        self.report(models);
    }

    fn split_name(&self) -> String {
        let config = self.config();
        config
            .models
            .first()
            .map(|model| model.name.clone())
            .unwrap_or_default()
    }

    /// Tells the jobs that wait for a model that it comes.
    async fn keep_moving(&self) -> std::convert::Infallible {
        loop {
            self.moves();
            tokio::time::sleep(MOVES_EVERY).await;
        }
    }
}

/// Bytes of rows in one frame to the child: the largest reply has few, so the queue holds it.
const ROWS_BYTES: usize = 1 << 20;
/// Well below the time after which a request suspects its provider.
const MOVES_EVERY: Duration = Duration::from_millis(250);
