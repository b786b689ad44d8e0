//! Records an actor incarnation's inputs so that its last steps can be replayed.

use crate::{Exit, Incarnation, Now, StepInput};
use messages::{Address, NodeId, Seed};
use serde::{Deserialize, Serialize};

/// File header with the format version. Recordings contain full actor states, so bump the version
/// whenever one of those changes.
const HEAD: &[u8] = b"mesh-node recording 7\n";
/// Input bytes between state snapshots: hours for a roster, minutes for a busy session. The
/// previous part is kept until the current one is full.
const PART_BYTES_MAX: usize = 6 << 20;
/// Maximum snapshot size, enough for the records of a large network.
const STATE_BYTES_MAX: usize = 8 << 20;

/// The parameters needed to rebuild an incarnation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Origin {
    /// The node.
    pub node: NodeId,
    /// The actor.
    pub at: Address,
    /// The incarnation.
    pub incarnation: Incarnation,
    /// The seed from which the actor is built.
    pub seed: Seed,
    /// The initial state of its RNG.
    pub entropy: [u8; 32],
}

/// An incarnation's most recent inputs.
#[derive(Clone, Debug)]
pub struct Recording {
    origin: Origin,
    /// The part preceding `last`, if any.
    before: Option<Part>,
    last: Part,
    /// Number of dropped inputs.
    left_out: u64,
    /// The last input was too large to record, so the next one needs a fresh snapshot.
    has_hole: bool,
    /// Recording has stopped because the state is too large to snapshot.
    is_over: bool,
    end: Option<Exit>,
}

/// A state snapshot and the inputs that follow it.
#[derive(Clone, Debug, Default)]
struct Part {
    /// `None` at the start of the incarnation.
    state: Option<Vec<u8>>,
    inputs: Vec<u8>,
    count: u64,
}

/// A recording parsed from a file.
#[derive(Clone, Debug, PartialEq)]
pub struct Recorded {
    /// The parameters needed to rebuild the incarnation.
    pub origin: Origin,
    /// The state before the first input, or `None` if recorded from the start.
    pub state: Option<Vec<u8>>,
    /// Its inputs, in order.
    pub inputs: Vec<(Now, StepInput)>,
    /// Number of inputs omitted, either before these or after the state grew too large.
    pub left_out: u64,
    /// The exit reason, or `None` if it was still running.
    pub end: Option<Exit>,
}

impl Recording {
    /// Creates an empty recording.
    #[must_use]
    pub fn new(origin: Origin) -> Self {
        Self {
            origin,
            before: None,
            last: Part::default(),
            left_out: 0,
            has_hole: false,
            is_over: false,
            end: None,
        }
    }

    /// Whether a state snapshot is needed before the next input.
    #[must_use]
    pub const fn wants_state(&self) -> bool {
        !self.is_over && (self.has_hole || self.last.inputs.len() >= PART_BYTES_MAX)
    }

    /// Starts a new part from a state snapshot. Drops inputs older than the previous snapshot.
    pub fn go_on_from(&mut self, state: Vec<u8>) {
        if state.len() > STATE_BYTES_MAX {
            self.is_over = true;
            return;
        }
        let new = Part {
            state: Some(state),
            ..Part::default()
        };
        let last = std::mem::replace(&mut self.last, new);
        let has_hole = std::mem::take(&mut self.has_hole);
        // Inputs before a gap are useless for replay.
        let (kept, dropped) = if has_hole || last.count == 0 {
            (None, Some(last))
        } else {
            (Some(last), None)
        };
        let before = std::mem::replace(&mut self.before, kept);
        self.left_out += before
            .into_iter()
            .chain(dropped)
            .map(|of| of.count)
            .sum::<u64>();
    }

    /// Records an input before the actor handles it.
    pub fn push(&mut self, now: Now, input: &StepInput) {
        let encoded = postcard::to_stdvec(&(now, input)).ok();
        match encoded.filter(|it| it.len() <= PART_BYTES_MAX && !self.is_over) {
            Some(encoded) => {
                self.last.inputs.extend(encoded);
                self.last.count += 1;
            }
            None => {
                self.left_out += 1;
                self.has_hole = true;
            }
        }
    }

    /// Whether there is nothing to replay: no inputs and no snapshot.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.before.is_none() && self.last.state.is_none() && self.last.count == 0
    }

    /// Records the exit reason.
    pub fn end(&mut self, exit: Exit) {
        self.end = Some(exit);
    }

    /// Serialises the recording.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let parts = || self.before.iter().chain([&self.last]);
        let state = parts().next().and_then(|first| first.state.as_ref());
        let count: u64 = parts().map(|part| part.count).sum();
        let about = (&self.origin, state, count, self.left_out, &self.end);
        let mut bytes = [HEAD, &postcard::to_stdvec(&about).unwrap_or_default()].concat();
        for part in parts() {
            bytes.extend_from_slice(&part.inputs);
        }
        bytes
    }
}

/// The metadata that precedes the inputs in a file.
type Metadata = (Origin, Option<Vec<u8>>, u64, u64, Option<Exit>);

impl Recorded {
    /// Parses a file. Returns `None` if it is malformed or has another format version.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(HEAD)?;
        let ((origin, state, count, left_out, end), mut rest) =
            postcard::take_from_bytes::<Metadata>(rest).ok()?;
        let mut inputs = Vec::new();
        for _ in 0..count {
            let (input, more) = postcard::take_from_bytes(rest).ok()?;
            inputs.push(input);
            rest = more;
        }
        rest.is_empty().then_some(Self {
            origin,
            state,
            inputs,
            left_out,
            end,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Origin, Recorded, Recording};
    use crate::{Exit, Incarnation, Mono, Now, Signal, StepInput};
    use messages::{Address, NodeId, Seed};

    fn origin() -> Origin {
        Origin {
            node: NodeId([1; 32]),
            at: Address::Router,
            incarnation: Incarnation { boot: 2, n: 3 },
            seed: Seed::Router,
            entropy: [4; 32],
        }
    }

    fn now(mono: u64) -> Now {
        Now {
            mono: Mono(mono),
            ..Now::default()
        }
    }

    #[test]
    fn round_trips_through_bytes() {
        let mut recording = Recording::new(origin());
        let started = StepInput::Signal(Signal::Started(origin().incarnation));
        recording.push(now(5), &started);
        recording.push(now(9), &StepInput::Deadline);
        recording.end(Exit::Killed);
        let bytes = recording.to_bytes();
        let recorded = Recorded::parse(&bytes).unwrap();
        let inputs = vec![(now(5), started), (now(9), StepInput::Deadline)];
        assert_eq!((recorded.origin, recorded.inputs), (origin(), inputs));
        assert_eq!((recorded.left_out, recorded.end), (0, Some(Exit::Killed)));
        assert_eq!(recorded.state, None);
        for cut in 0..bytes.len() {
            assert_eq!(Recorded::parse(&bytes[..cut]), None, "{cut} bytes");
        }
        assert_eq!(Recorded::parse(&[&bytes[..], b"x"].concat()), None);
    }

    fn long(bytes: usize) -> StepInput {
        StepInput::Signal(Signal::Down {
            who: Address::Store,
            incarnation: None,
            why: Exit::Failed("x".repeat(bytes)),
        })
    }

    /// Records inputs of the given sizes. Each snapshot holds the index of the next input.
    fn record(lengths: &[usize]) -> Recorded {
        let mut recording = Recording::new(origin());
        for (at, bytes) in (0_u8..).zip(lengths) {
            if recording.wants_state() {
                recording.go_on_from(vec![at]);
            }
            recording.push(now(at.into()), &long(*bytes));
        }
        Recorded::parse(&recording.to_bytes()).unwrap()
    }

    #[test]
    fn keeps_recent_inputs_with_preceding_snapshot() {
        let two = 2 << 20;
        let short = record(&[two; 5]);
        assert_eq!(
            (short.state, short.inputs.len(), short.left_out),
            (None, 5, 0)
        );
        for count in 7..20 {
            let all = record(&vec![two; count]);
            let first = u8::try_from(all.left_out).unwrap();
            assert_eq!(all.state, Some(vec![first]));
            assert_eq!(all.inputs.len() + usize::from(first), count);
            assert!((4..=6).contains(&all.inputs.len()), "{count}");
            assert_eq!(all.inputs[0].0, now(first.into()));
        }
    }

    #[test]
    fn oversized_input_leaves_no_gap() {
        let all = record(&[1, 1, 7 << 20, 1, 1]);
        assert_eq!(
            (all.state, all.inputs.len(), all.left_out),
            (Some(vec![3]), 2, 3)
        );
    }

    #[test]
    fn stops_recording_when_state_is_too_large() {
        let mut recording = Recording::new(origin());
        recording.push(now(1), &long(6 << 20));
        assert!(recording.wants_state());
        recording.go_on_from(vec![0; 9 << 20]);
        assert!(!recording.wants_state());
        recording.push(now(2), &StepInput::Deadline);
        assert!(!recording.wants_state());
        let recorded = Recorded::parse(&recording.to_bytes()).unwrap();
        assert_eq!((recorded.inputs.len(), recorded.left_out), (0, 2));
    }
}
