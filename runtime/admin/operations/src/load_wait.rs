//! Waiting for a model to load.

use crate::{Error, Node};
use messages::library::{Reply, Request};
use messages::model_name::is_spelling_of;
use messages::observer::{ModelState, Snapshot};
use messages::wire::files::model_name;
use std::time::Duration;

/// The status may show the state before the order for a moment, so a failure must last this long.
const FAILURE_WAIT: Duration = Duration::from_secs(3);
/// Without any change in the status, as for a request that waits for its model.
const STALL_WAIT: Duration = Duration::from_secs(300);

/// How far a model is.
#[derive(PartialEq, Eq)]
struct Progress {
    is_ready: bool,
    is_loading: bool,
    /// Its own status first. It may be queued behind other models, whose progress counts too.
    texts: Vec<String>,
}

impl Progress {
    fn of(name: &str, snapshot: &Snapshot) -> Self {
        let is_it = |other: &str| is_spelling_of(name, other.split('@').next().unwrap_or(other));
        // A second file of a model is loaded under the first one's name.
        let same = snapshot.models().filter(|it| is_it(&it.name));
        let same = Vec::from_iter(same.map(|it| it.model));
        let is_alias = |other: &str| {
            (snapshot.models()).any(|it| *it.name == *other && same.contains(&it.model))
        };
        let files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
        let (own, others): (Vec<_>, Vec<_>) =
            files.partition(|it| is_it(&it.name) || is_alias(&it.name));
        let is = |state| own.iter().any(|it| it.state == state);
        let is_loading = is(ModelState::Loading);
        let watched = own.iter().chain(others.iter().filter(|_| is_loading));
        Self {
            is_ready: is(ModelState::Loaded) && snapshot.models().any(|it| is_it(&it.name)),
            is_loading,
            texts: watched.map(|it| it.text.to_string()).collect(),
        }
    }
}

/// Returns once clients can use a model that is being loaded.
pub fn wait_until_loaded(node: &Node, model: &str) -> Result<(), Error> {
    let given = models::files::named(model).map(|(name, _)| name.to_owned());
    let find_name = || {
        Ok::<_, Error>(match node.ask_library(Request::Find(model.to_owned()))? {
            Some(Ok(Reply::Found { name, .. })) => name,
            Some(_) | None => {
                (given.clone()).unwrap_or_else(|| model_name(&model.replace('\\', "/")))
            }
        })
    };
    let mut name = find_name()?;
    loop {
        let before = Progress::of(&name, &node.snapshot()?.snapshot);
        let time = match before {
            Progress { is_ready: true, .. } => return Ok(()),
            Progress {
                is_loading: true, ..
            } => STALL_WAIT,
            Progress { .. } => FAILURE_WAIT,
        };
        let changed = node.wait(time, |_, it| {
            (Progress::of(&name, it) != before).then_some(())
        })?;
        // The library may have given the file another name meanwhile.
        if std::mem::replace(&mut name, find_name()?) == name && changed.is_none() {
            let why = before.texts.first().map_or("no device has it", |it| it);
            return Err(Error::Refused(format!("{name} did not load: {why}")));
        }
    }
}
