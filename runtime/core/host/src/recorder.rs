//! Records the inputs of selected actors so that a developer can replay them.

use kernel::{Exit, Origin, Recording};
use messages::Address;
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The maximum number of actors recorded at once, with two recordings each. A recording holds two
/// snapshots of up to 8 MiB, each followed by up to 12 MiB of inputs.
const ACTORS_MAX: usize = 4;

/// A running incarnation's recording. Only the actor's thread and a user saving the file lock it.
pub type Running = Arc<Mutex<Recording>>;

/// A node's recordings.
#[derive(Debug, Default)]
pub struct Recorder(Mutex<BTreeMap<Address, ActorRecordings>>);

#[derive(Debug, Default)]
struct ActorRecordings {
    running: Option<Running>,
    /// The last failed incarnation, which is usually the one worth replaying.
    failed: Option<Running>,
}

impl Recorder {
    /// Enables recording from the actor's next incarnation. Returns false if the recorder is full.
    pub(crate) fn begin(&self, who: Address) -> bool {
        let mut kept = self.0.locked();
        let has_place = kept.len() < ACTORS_MAX || kept.contains_key(&who);
        if has_place {
            kept.entry(who).or_default();
        }
        has_place
    }

    /// Stops recording an actor. Returns whether it was being recorded.
    pub(crate) fn end(&self, who: Address) -> bool {
        self.0.locked().remove(&who).is_some()
    }

    /// Creates the recording for a new incarnation, if recording is enabled for its actor.
    pub(crate) fn start(&self, who: Address, origin: impl FnOnce() -> Origin) -> Option<Running> {
        let mut kept = self.0.locked();
        let kept = kept.get_mut(&who)?;
        let running = Arc::new(Mutex::new(Recording::new(origin())));
        kept.running = Some(Arc::clone(&running));
        Some(running)
    }

    /// Keeps an exited incarnation's recording if it failed.
    pub(crate) fn ended(&self, who: Address, exit: &Exit) {
        // A manual restart is not a fault.
        let is_fault = exit.is_abnormal() && *exit != Exit::Killed;
        let ended = match self.0.locked().get_mut(&who) {
            Some(kept) if is_fault => {
                // An empty recording must not replace the last failure.
                let running = kept.running.take().filter(|it| !it.locked().is_empty());
                kept.failed = running.clone().or_else(|| kept.failed.take());
                running
            }
            Some(_) | None => None,
        };
        if let Some(ended) = ended {
            ended.locked().end(exit.clone());
        }
    }

    /// The actors with recording enabled, some of which may have exited.
    #[must_use]
    pub fn actors(&self) -> Vec<Address> {
        self.0.locked().keys().copied().collect()
    }

    /// Serialises an actor's recording for `mesh-sim step`: the last failure if any, otherwise the
    /// running incarnation.
    #[must_use]
    pub fn file(&self, who: Address) -> Option<Vec<u8>> {
        let recording = {
            let kept = self.0.locked();
            let kept = kept.get(&who)?;
            Arc::clone(kept.failed.as_ref().or(kept.running.as_ref())?)
        };
        let recording = recording.locked();
        (!recording.is_empty()).then(|| recording.to_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::{ACTORS_MAX, Recorder};
    use kernel::{Exit, Incarnation, Now, Origin, Recorded, StepInput};
    use messages::{Address, DeviceId, NodeId, Seed};
    use platform::Locked;

    const WHO: Address = Address::Router;

    fn origin(n: u64) -> Origin {
        Origin {
            node: NodeId([1; 32]),
            at: WHO,
            incarnation: Incarnation { boot: 1, n },
            seed: Seed::Router,
            entropy: [0; 32],
        }
    }

    fn start(recorder: &Recorder, n: u64) {
        let running = recorder.start(WHO, || origin(n)).expect("it is recorded");
        running.locked().push(Now::default(), &StepInput::Deadline);
    }

    fn saved(recorder: &Recorder) -> (u64, Option<Exit>) {
        let file = recorder.file(WHO).expect("a file");
        let recorded = Recorded::parse(&file).expect("a recording");
        (recorded.origin.incarnation.n, recorded.end)
    }

    #[test]
    fn saves_failed_incarnation_over_its_successor() {
        let recorder = Recorder::default();
        assert!(recorder.begin(WHO));
        start(&recorder, 1);
        recorder.ended(WHO, &Exit::Killed);
        start(&recorder, 2);
        assert_eq!(saved(&recorder), (2, None));
        let fault = Exit::Panicked("a fault".to_owned());
        recorder.ended(WHO, &fault);
        start(&recorder, 3);
        assert_eq!(saved(&recorder), (2, Some(fault.clone())));
        // An incarnation that fails before its first step is not kept.
        assert!(recorder.start(WHO, || origin(4)).is_some());
        recorder.ended(WHO, &Exit::Failed("at once".to_owned()));
        assert_eq!(saved(&recorder), (2, Some(fault)));
        assert!(recorder.end(WHO) && recorder.file(WHO).is_none());
    }

    #[test]
    fn limits_number_of_recorded_actors() {
        let recorder = Recorder::default();
        for device in 0..ACTORS_MAX {
            let device = DeviceId(device.try_into().expect("small"));
            assert!(recorder.begin(Address::Worker(device)));
        }
        assert!(!recorder.begin(WHO));
        assert!(recorder.begin(Address::Worker(DeviceId(0))));
    }
}
