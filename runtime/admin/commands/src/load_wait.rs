//! Waiting for a model to load.

use crate::{Client, Error, Loaded, Outcome};
use messages::library::{Reply, Request};
use messages::model_name::is_spelling_of;
use messages::observer::ModelState;
use messages::wire::files::model_name;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(100);
/// The status may show the state before the order for a moment, so a failure must last this long.
const FAILED_POLLS: u32 = 30;
/// Five minutes without any change in the status, as for a request that waits for its model.
const STALLED_POLLS: u32 = 3_000;

impl Client {
    /// Loads a model, and returns once clients can use it.
    pub fn load_and_wait(&self, model: &str) -> Result<Outcome<Loaded>, Error> {
        let outcome = self.load(model, true)?;
        let (mut before, mut unchanged) = (Vec::new(), 0);
        loop {
            let name = match self.ask_library(Request::Find(model.to_owned()))? {
                Some(Ok(Reply::Found { name, .. })) => name,
                Some(_) | None => model_name(&model.replace('\\', "/")),
            };
            let is_it =
                |other: &str| is_spelling_of(&name, other.split('@').next().unwrap_or(other));
            let snapshot = self.snapshot()?.snapshot;
            let files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
            let files = Vec::from_iter(files.cloned());
            let own = || files.iter().filter(|it| is_it(&it.name));
            let is = |state| own().any(|it| it.state == state);
            if is(ModelState::Loaded) && snapshot.models().any(|it| is_it(&it.name)) {
                return Ok(outcome);
            }
            let is_loading = is(ModelState::Loading);
            // It may be queued behind another model, whose progress counts too.
            let watched = files.iter().filter(|it| is_loading || is_it(&it.name));
            let texts = Vec::from_iter(watched.map(|it| it.text.clone()));
            unchanged = if texts == before { unchanged + 1 } else { 0 };
            before = texts;
            if unchanged
                >= if is_loading {
                    STALLED_POLLS
                } else {
                    FAILED_POLLS
                }
            {
                let why = own().next().map_or("no device has it", |it| &it.text);
                return Err(Error::Refused(format!("{name} did not load: {why}")));
            }
            std::thread::sleep(POLL);
        }
    }
}
