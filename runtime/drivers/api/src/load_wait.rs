//! Holds a request while its model is loaded for the first time. A model has no id while its file
//! is checked, so the router cannot queue such a request.

use crate::error::ApiError;
use crate::health::loading;
use crate::in_progress::Gate;
use messages::Mono;
use messages::model_name::is_spelling_of;
use std::time::Duration;
use tokio::time::timeout;

/// The list of models does not show the check of a file, so the node is asked this often.
const POLL: Duration = Duration::from_secs(1);

/// Is told how far the load is.
pub(crate) type OnWait<'a> = &'a (dyn Fn(&str) + Sync);

pub(crate) struct LoadWait {
    begun: Mono,
    advanced: Mono,
    /// The model's percentage at its best provider, and all loads of this node: it may be queued
    /// behind one of those.
    progress: (Option<u8>, Vec<(String, String)>),
}

impl LoadWait {
    pub(crate) const fn new(now: Mono) -> Self {
        Self {
            begun: now,
            advanced: now,
            progress: (None, Vec::new()),
        }
    }

    /// Returns when the load has ended, well or not. If it stalls, `error` is brought up to date
    /// and returned.
    pub(crate) async fn finish(
        &mut self,
        gate: &Gate,
        model: &str,
        mut error: ApiError,
        on_wait: OnWait<'_>,
    ) -> Result<(), ApiError> {
        let (mut changes, is_auto) = (gate.front.model_changes(), crate::auto::is_named(model));
        let limits = &gate.front.config().limits;
        loop {
            let now = gate.port.now().mono;
            let since = |then| Duration::from_micros(now.since(then).0);
            // The second limit ends the wait for a load that keeps starting over.
            if since(self.advanced) >= limits.load_time || since(self.begun) >= limits.silence_time
            {
                return Err(error);
            }
            on_wait(error.status_text());
            let has_changed = timeout(POLL, changes.changed()).await.is_ok();
            let (own, models) = (loading(gate).await, gate.front.models());
            let percent = models.percent_read(model);
            // This comes first, because a repository's name is no spelling of its model's.
            if (percent, &own) != (self.progress.0, &self.progress.1) {
                (self.progress, self.advanced) = ((percent, own.clone()), now);
            }
            let here = own
                .iter()
                .find(|(name, _)| is_auto || is_spelling_of(model, name));
            let name = here.map_or(model, |(name, _)| name);
            if let Some(why) = models.why_waiting(name) {
                return Err(ApiError::waiting(name, why));
            }
            let is_over = models.find(model).is_some()
                || is_auto && has_changed && models.iter().any(|it| it.lineage.writes());
            error = match (percent, here) {
                (Some(percent), _) if !is_over => ApiError::loading(model, &format!("{percent} %")),
                (None, Some((name, how_far))) if !is_over => ApiError::loading(name, how_far),
                _ => return Ok(()),
            };
        }
    }
}
