//! A child that computes the last layers of a split model, for as long as it has helpers.

use super::jobs::Inbox;
use super::partner::Partner;
use super::session::{Failed, Launch};
use super::{Phase, Shared};
use crate::config::Split;
use crate::protocol::{ModelSetup, ToChild};
use crate::split::owner::Splittable;
use host::Locked;
use messages::splitter::{Computed, Helper, Update};
use messages::wire::stage::Reply;
use messages::{Compute, Label, ModelId};
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;

impl Shared {
    /// Serves with one helper after another, until the child fails or is not wanted any more.
    pub(super) async fn serve_split(
        &self,
        split: &Split,
        whole: Launch,
        inbox: Inbox,
    ) -> Result<(), Failed> {
        let Inbox {
            mut commands,
            mut unwanted,
        } = inbox;
        loop {
            let prepared = tokio::select! {
                prepared = self.prepare_split(split, &whole) => prepared,
                _ = &mut unwanted => return Ok(()),
                never = self.keep_moving() => match never {},
            };
            let (partner, model) = prepared.map_err(|why| {
                tracing::warn!(engine = %self.port.address(), %why, "a model could not be split");
                Failed::Unservable(why)
            })?;
            let mut launch = Launch {
                model,
                ..whole.clone()
            };
            launch.setup.files = launch.model.files();
            if !self
                .serve_helped(&launch, partner, (&mut commands, &mut unwanted))
                .await?
            {
                return Ok(());
            }
        }
    }

    /// Serves with one child. Returns whether it has ended because nobody helps.
    async fn serve_helped(
        &self,
        launch: &Launch,
        mut partner: Partner<'_>,
        (commands, unwanted): (&mut Receiver<ToChild>, &mut oneshot::Receiver<()>),
    ) -> Result<bool, Failed> {
        let id = launch.model.id;
        if self.phase() == Phase::Refused {
            // It has waited for a helper. What was sent to an earlier child means nothing now.
            self.with_jobs(|jobs, now| jobs.reset(now, id));
            while commands.try_recv().is_ok() {}
            self.announce_coming(&self.models.locked());
        }
        // Updates are taken while the child starts and ends, too.
        let (sender, reason) = oneshot::channel();
        let helped = async {
            let _ = sender.send(self.while_helped(id, &mut partner).await);
            std::future::pending().await
        };
        let mut is_alone = false;
        let ends = async {
            tokio::select! {
                _ = unwanted => {}
                why = reason => {
                    self.wait_for_helper(id, &why.unwrap_or_default());
                    is_alone = true;
                }
            }
        };
        tokio::select! {
            ended = self.serve_until(launch, commands, ends) => ended?,
            never = helped => never,
        }
        Ok(is_alone)
    }

    /// Waits until there is a plan. Returns the owner's stage, or why the model is never split.
    async fn prepare_split(
        &self,
        split: &Split,
        whole: &Launch,
    ) -> Result<(Partner<'_>, ModelSetup), String> {
        let config = self.config();
        loop {
            let model = Splittable::read(&whole.file, &config, split).await?;
            match self.plan_split(&model, &whole.model).await {
                Ok(prepared) => return Ok(prepared),
                Err(why) => self.wait_for_helper(whole.model.id, &why),
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    async fn plan_split(
        &self,
        model: &Splittable,
        whole: &ModelSetup,
    ) -> Result<(Partner<'_>, ModelSetup), String> {
        let mut partner = self.begin_split(model.model.clone());
        let planned = loop {
            match partner.next().await {
                Update::Planned(planned) => break planned,
                Update::Waits(why) => self.wait_for_helper(whole.id, &why),
                Update::Alone(why) => return Err(why),
                Update::Network(_) | Update::Helped { .. } | Update::Lost(_) | Update::Reply(_) => {
                }
            }
        };
        tracing::info!(target: "node::models", "{}: {}", model.model.name, planned.text);
        {
            let mut models = self.models.locked();
            (models.split, models.helper) = (Some(planned.text.clone()), None);
            self.report(&models);
        }
        let stage = tokio::select! {
            stage = model.setup(&planned, whole.clone()) => stage?,
            why = self.while_helped(whole.id, &mut partner) => return Err(why),
        };
        Ok((partner, stage))
    }

    /// Passes replies on. Returns why nobody is left.
    async fn while_helped(&self, id: ModelId, partner: &mut Partner<'_>) -> String {
        let model = self.split_name();
        let mut logged = String::new();
        loop {
            match partner.next().await {
                Update::Reply(Computed { rows, end }) => {
                    let parts = rows.chunks(ROWS_BYTES).map(|it| rows.slice_ref(it));
                    for part in parts.map(Reply::Rows).chain([end]) {
                        self.with_jobs(|jobs, _| jobs.send(id, ToChild::Reply(part)));
                    }
                }
                Update::Helped { helpers, digest } => {
                    for Helper { name, span, .. } in &helpers {
                        let line = format!("{model}: {name} helps with layers {span}");
                        tracing::info!(target: "node::models", "{line}");
                    }
                    logged.clear();
                    let mut models = self.models.locked();
                    models.helper = Some((helpers, digest));
                    self.announce(&models);
                    self.report(&models);
                }
                Update::Lost(why) if why != logged => {
                    tracing::warn!(target: "node::models", "{model} cannot use the helper {why}");
                    logged = why;
                }
                Update::Alone(why) => return why,
                Update::Network(_) | Update::Lost(_) | Update::Planned(_) | Update::Waits(_) => {}
            }
        }
    }

    /// Refuses all jobs, and says why.
    fn wait_for_helper(&self, id: ModelId, why: &str) {
        let mut models = self.models.locked();
        let config = self.config();
        let Some(model) = config.model(id) else {
            // Its user has withdrawn it.
            return self.with_jobs(|jobs, _| jobs.close(id, why));
        };
        let sees = model.projector.is_some();
        let mut adverts = model.adverts(config.longest(model), Compute::coming(0), sees);
        adverts[0].details.split.waits = Label::truncated(why);
        let sentence = format!("{} is not served: {why}", model.name);
        self.refuse_for_now(&sentence, adverts.into_iter().next());
        self.with_jobs(|jobs, now| jobs.reset(now, id));
        (models.split, models.loading) = (Some(why.to_owned()), None);
        if models.placed.remove(&id).is_some() {
            models.known.insert(id);
        }
        self.report(&models);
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
            self.with_jobs(|jobs, _| jobs.moves());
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
