//! A child that computes the last layers of a split model, for as long as it has a helper.

use super::Shared;
use super::models::Models;
use super::partner::Partner;
use super::session::Ended;
use crate::config::Split;
use crate::protocol::{ModelSetup, Setup, ToChild};
use crate::split::owner::Splittable;
use host::Locked;
use messages::splitter::{Computed, Update};
use messages::wire::stage::Reply;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;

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
        let mut partner = match prepared {
            Ok((partner, model)) => {
                setup.models = vec![model];
                partner
            }
            Err(why) => {
                tracing::warn!(engine = %self.port.address(), %why, "a model is not split");
                self.lose(&why);
                models.locked().on_unservable(id, why);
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
        // Updates are taken while the child starts and ends, too.
        let (sender, reason) = oneshot::channel();
        let helped = async {
            let _ = sender.send(self.while_helped(&mut partner, models).await);
            std::future::pending().await
        };
        let alone = async {
            let why = reason.await.unwrap_or_default();
            self.wait_for_helper(&why, &mut models.locked());
            models.locked().on_cut();
            Ended::MadeRoom
        };
        let ended = tokio::select! {
            ended = self.serve(setup, commands, models, alone) => ended,
            never = helped => never,
        };
        // A reply for that child is meaningless to the next one.
        while commands.try_recv().is_ok() {}
        ended
    }

    /// Waits until there is a plan. Returns the owner's stage, or why the model is never split.
    async fn prepare_split(
        &self,
        split: &Split,
        setup: &Setup,
        models: &Mutex<Models>,
    ) -> Result<(Partner<'_>, ModelSetup), String> {
        let (whole, config) = (&setup.models[0], self.config());
        let file = config.model(whole.id).ok_or("its file is gone")?;
        loop {
            let model = Splittable::read(file, &config, split).await?;
            match self.plan_split(&model, whole, models).await {
                Ok(prepared) => return Ok(prepared),
                Err(why) => self.wait_for_helper(&why, &mut models.locked()),
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    async fn plan_split(
        &self,
        model: &Splittable,
        whole: &ModelSetup,
        models: &Mutex<Models>,
    ) -> Result<(Partner<'_>, ModelSetup), String> {
        let mut partner = self.begin_split(model.model.clone());
        let planned = loop {
            match partner.next().await {
                Update::Planned(planned) => break planned,
                Update::Waits(why) => self.wait_for_helper(&why, &mut models.locked()),
                Update::Alone(why) => return Err(why),
                Update::Helped { .. } | Update::Lost(_) | Update::Reply(_) => {}
            }
        };
        tracing::info!(target: "node::models", "{}: {}", model.model.name, planned.text);
        {
            let mut models = models.locked();
            (models.split, models.helper) = (Some(planned.text.clone()), None);
            self.report(&models);
        }
        let stage = tokio::select! {
            stage = model.setup(&planned, whole.clone()) => stage?,
            why = self.while_helped(&mut partner, models) => return Err(why),
        };
        Ok((partner, stage))
    }

    /// Passes replies on. Returns why nobody is left.
    async fn while_helped(&self, partner: &mut Partner<'_>, models: &Mutex<Models>) -> String {
        let model = self.split_name();
        let mut logged = String::new();
        loop {
            match partner.next().await {
                Update::Reply(Computed { rows, end }) => {
                    let parts = rows.chunks(ROWS_BYTES).map(|it| rows.slice_ref(it));
                    for part in parts.map(Reply::Rows).chain([end]) {
                        self.send_frame(ToChild::Reply(part));
                    }
                }
                Update::Helped { name, digest } => {
                    tracing::info!(target: "node::models", "{model}: {name} helps");
                    logged.clear();
                    let mut models = models.locked();
                    models.helper = Some((name, digest));
                    self.announce(&models);
                    self.report(&models);
                }
                Update::Lost(why) if why != logged => {
                    tracing::warn!(target: "node::models", "{model} is not helped by {why}");
                    logged = why;
                }
                Update::Alone(why) => return why,
                Update::Lost(_) | Update::Planned(_) | Update::Waits(_) => {}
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
/// When the splitter is asked again after it has given up without a plan.
const RETRY_AFTER: Duration = Duration::from_secs(10);
