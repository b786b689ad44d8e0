//! Records what chosen actors are given, so that a developer can run the same steps again.

use kernel::{Exit, Origin, Recording};
use messages::Address;
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Actors that are recorded at once, each in two recordings. One has two states of 8 MiB at most,
/// and after each the inputs of 12 MiB.
const ACTORS_MAX: usize = 4;

/// The recording of an incarnation that runs. Only the actor's own thread and a user who saves the
/// file lock it.
pub type Running = Arc<Mutex<Recording>>;

/// The recordings of one node.
#[derive(Debug, Default)]
pub struct Recorder(Mutex<BTreeMap<Address, Kept>>);

/// What is kept of one actor.
#[derive(Debug, Default)]
struct Kept {
    running: Option<Running>,
    /// The last incarnation that failed: it is what somebody looks for.
    failed: Option<Running>,
}

impl Recorder {
    /// Records an actor from its next incarnation on. Says whether there is a place for it.
    pub(crate) fn begin(&self, who: Address) -> bool {
        let mut kept = self.0.locked();
        let has_place = kept.len() < ACTORS_MAX || kept.contains_key(&who);
        if has_place {
            kept.entry(who).or_default();
        }
        has_place
    }

    /// Records it no more. Says whether it was recorded.
    pub(crate) fn end(&self, who: Address) -> bool {
        self.0.locked().remove(&who).is_some()
    }

    /// The recording for an incarnation that is about to begin, if its actor is recorded.
    pub(crate) fn start(&self, who: Address, origin: impl FnOnce() -> Origin) -> Option<Running> {
        let mut kept = self.0.locked();
        let kept = kept.get_mut(&who)?;
        let running = Arc::new(Mutex::new(Recording::new(origin())));
        kept.running = Some(Arc::clone(&running));
        Some(running)
    }

    /// An incarnation ended.
    pub(crate) fn ended(&self, who: Address, exit: &Exit) {
        // A restart by the owner shows no fault.
        let is_fault = exit.is_abnormal() && *exit != Exit::Killed;
        let ended = match self.0.locked().get_mut(&who) {
            Some(kept) if is_fault => {
                // One that has not begun would hide the last failure.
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

    /// The actors that are recorded: some may be gone.
    #[must_use]
    pub fn actors(&self) -> Vec<Address> {
        self.0.locked().keys().copied().collect()
    }

    /// The file of an actor, for `mesh-sim step`: that of its last failure, else of the incarnation
    /// that runs.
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
    fn the_incarnation_that_failed_is_saved_and_not_its_successor() {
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
        // One that fails before its first step shows nothing.
        assert!(recorder.start(WHO, || origin(4)).is_some());
        recorder.ended(WHO, &Exit::Failed("at once".to_owned()));
        assert_eq!(saved(&recorder), (2, Some(fault)));
        assert!(recorder.end(WHO) && recorder.file(WHO).is_none());
    }

    #[test]
    fn a_few_actors_are_recorded_at_once() {
        let recorder = Recorder::default();
        for device in 0..ACTORS_MAX {
            let device = DeviceId(device.try_into().expect("small"));
            assert!(recorder.begin(Address::Worker(device)));
        }
        assert!(!recorder.begin(WHO));
        assert!(recorder.begin(Address::Worker(DeviceId(0))));
    }
}
