//! Simulated drivers for the splitter and the stage host.
//!
//! Each layer of a split model needs 1 GiB, and each computer has 6 GiB free. A stage file has 100
//! bytes per layer, each derived from its offset. A token's row encodes its position and the number
//! of layers it has passed through.

use super::DriverOut;
use super::store::{Disk, DiskFault};
use crate::event::{Driven, Time};
use bytes::Bytes;
use kernel::scripted;
use messages::group::Group;
use messages::ports::split_store::{self, Resolutions};
use messages::ports::stage_runner::{Command, Event, Operation, Outcome};
use messages::splitter::{Computed, Costs, Layer, Model, Pass, Requirements};
use messages::wire::stage::{Call, Change, Holdings, Offer, Reply, Sample, Span, Stage};
use messages::{Address, Digest, List, Message, NodeId, Token, splitter, stage_host};
use std::collections::{BTreeMap, BTreeSet};

const GIB: u64 = 1 << 30;
const LAYER_FILE_BYTES: u64 = 100;
const CHUNK_BYTES: u64 = 20;
const COMPUTER: Offer = Offer {
    room: 6 * GIB,
    is_gpu: false,
    speed: 100 * GIB,
    holdings: Holdings {
        has_model: false,
        fetched: None,
    },
};
/// A stage takes about a second to fetch.
const READ_US: Time = 50_000;
const MEASURE_US: Time = 200_000;
const LOAD_US: Time = 400_000;
const CALL_US: Time = 1_000;
/// Time for a process to exit.
const FREE_US: Time = 300_000;

/// Builds the split model with the helpers chosen by the user.
pub(crate) fn model(with: Vec<String>, layers: u32) -> Model {
    Model {
        id: scripted::advert().model,
        name: "scripted".to_owned(),
        with,
        costs: costs(layers),
        sample: Sample {
            kind: 0,
            width: 1,
            layers: 1,
        },
        requirements: Requirements {
            context: 2_048,
            keeps_context: true,
            slots: 1,
            exact: false,
            snapshots: 0,
        },
        architecture: String::new(),
        repo: None,
        plan: None,
        has_served: false,
    }
}

fn costs(layers: u32) -> Costs {
    let layer = Layer {
        bytes: GIB,
        active: GIB,
        ..Layer::default()
    };
    Costs {
        layers: vec![layer; layers as usize],
        period: 1,
        width: 1,
        ..Costs::default()
    }
}

/// The expected rows for a call's tokens after `layers` layers.
pub(crate) fn rows_of(call: &Call, layers: u32) -> Bytes {
    let rows = call.tokens.iter().map(|it| it.position * 1_000 + layers);
    rows.flat_map(|row| (row as f32).to_le_bytes()).collect()
}

fn length_of(span: Span) -> u64 {
    u64::from(span.layers) * LAYER_FILE_BYTES
}

const fn byte_at(offset: u64) -> u8 {
    (offset % 251).to_le_bytes()[0]
}

/// Split model files on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    names: Resolutions,
    pub(crate) group: Option<Group>,
    /// Stage file contents, keyed by owner and layer span.
    pub(crate) stages: BTreeMap<(NodeId, Span), Vec<u8>>,
    newest: Option<(NodeId, Span)>,
}

impl Files {
    fn owners(&self) -> BTreeSet<NodeId> {
        self.stages.keys().map(|(owner, _)| *owner).collect()
    }
}

pub(crate) fn split_store(disk: &mut Disk, command: split_store::Command, out: &mut DriverOut) {
    use split_store::{Command, Event};
    let mut tell = |after, event| {
        let message = Message::Splitter(splitter::Input::Store(Box::new(event)));
        out.later
            .push((after, Driven::Tells(Address::SplitStore, message.into())));
    };
    let has_room = disk.fault != DiskFault::Full;
    let (after, event) = match command {
        Command::Load => {
            tell(0, Event::Group(disk.splits.group.clone(), COMPUTER.room));
            (0, Event::Loaded(Ok(disk.splits.names.clone())))
        }
        Command::Save(token, names) => {
            if has_room {
                disk.splits.names = names;
            }
            (0, Event::Saved(token, has_room))
        }
        Command::SaveGroup(token, group) => {
            if has_room {
                disk.splits.group = group;
            }
            (0, Event::Saved(token, has_room))
        }
        Command::Measure { token, .. } => (MEASURE_US, Event::Measured(token, Ok(COMPUTER))),
        Command::Length { token, span, .. } => (0, Event::Length(token, Ok(length_of(span)))),
        Command::Read {
            token,
            span,
            offset,
            ..
        } => {
            let end = length_of(span).min(offset + CHUNK_BYTES);
            (
                READ_US,
                Event::Read(token, Ok((offset..end).map(byte_at).collect())),
            )
        }
        Command::Advise { .. } => return,
    };
    tell(after, event);
}

/// Per-incarnation state of the stage runner.
#[derive(Debug, Default)]
pub(crate) struct StageRunner {
    loans: BTreeMap<Token, Loan>,
    /// Memory held by each process until it exits, in bytes.
    memory: BTreeMap<Token, u64>,
}

#[derive(Debug)]
struct Loan {
    owner: NodeId,
    stage: Option<Stage>,
    /// The number of tokens in the process's KV cache.
    length: u32,
}

impl StageRunner {
    /// Total memory held by the stage processes, in bytes.
    pub(crate) fn lent(&self) -> u64 {
        self.memory.values().sum()
    }

    pub(crate) fn command(&mut self, disk: &mut Disk, command: Command, out: &mut DriverOut) {
        let (after, event) = match command {
            Command::Reset(token) => {
                for loan in std::mem::take(&mut self.loans).into_keys() {
                    out.later.push((FREE_US, Driven::StageEnded(loan)));
                }
                let after = if self.memory.is_empty() {
                    0
                } else {
                    FREE_US + 1
                };
                (after, Event::Ready(token, disk.splits.owners()))
            }
            Command::Remove(owners) => {
                (disk.splits.stages).retain(|(owner, _), _| !owners.contains(owner));
                (0, Event::Stored(disk.splits.owners()))
            }
            Command::End(token) => {
                if self.loans.remove(&token).is_some() {
                    let after = if self.memory.contains_key(&token) {
                        FREE_US
                    } else {
                        0
                    };
                    out.later.push((after, Driven::StageEnded(token)));
                }
                return;
            }
            Command::Work(token, operation) => match self.work(disk, token, operation) {
                Some((after, outcome)) => (after, Event::Worked(token, outcome)),
                None => return,
            },
        };
        let message = to_host(event);
        match after {
            0 => out.tell(Address::StageRunner, message),
            _ => out
                .later
                .push((after, Driven::Tells(Address::StageRunner, message.into()))),
        }
    }

    pub(crate) fn on_ended(&mut self, token: Token, out: &mut DriverOut) {
        self.memory.remove(&token);
        out.tell(Address::StageRunner, to_host(Event::Ended(token)));
    }

    fn work(
        &mut self,
        disk: &mut Disk,
        token: Token,
        operation: Operation,
    ) -> Option<(Time, Outcome)> {
        if let Operation::Inspect(owner, _) = operation {
            let (stage, length) = (None, 0);
            self.loans.insert(
                token,
                Loan {
                    owner,
                    stage,
                    length,
                },
            );
        }
        let (loan, files) = (self.loans.get_mut(&token)?, &mut disk.splits.stages);
        let newest = &mut disk.splits.newest;
        let key = |loan: &Loan| loan.stage.map(|stage| (loan.owner, stage.span));
        let failed = |why: &str| Outcome::Failed(why.to_owned());
        Some(match operation {
            Operation::Inspect(..) => {
                let own = newest.filter(|it| it.0 == loan.owner && files.contains_key(it));
                let (has_model, fetched) = (false, own.map(|it| it.1));
                let holdings = Holdings { has_model, fetched };
                (
                    0,
                    Outcome::Inspected(Offer {
                        speed: 0,
                        holdings,
                        ..COMPUTER
                    }),
                )
            }
            Operation::Measure(..) => (MEASURE_US, Outcome::Measured(COMPUTER.speed)),
            Operation::Find(stage) => {
                loan.stage = Some(stage);
                let there = files.get(&key(loan)?).map(|file| file.len() as u64);
                (0, Outcome::Found(there == Some(stage.bytes)))
            }
            Operation::Open | Operation::Append(_) if disk.fault == DiskFault::Full => {
                (0, failed("its disk is full"))
            }
            Operation::Open => {
                let file = files.entry(*newest.insert(key(loan)?)).or_default();
                (0, Outcome::Opened(file.len() as u64))
            }
            Operation::Append(piece) => {
                files.entry(key(loan)?).or_default().extend(piece);
                (0, Outcome::Written)
            }
            Operation::Check => match files.get(&key(loan)?) {
                Some(_) => (0, Outcome::Checked(costs(loan.stage?.span.layers))),
                None => (0, failed("its file is gone")),
            },
            Operation::Load { bytes, .. } => {
                self.memory.insert(token, bytes);
                (LOAD_US, Outcome::Loaded(Digest([0; 32])))
            }
            Operation::Call(call) => {
                let file = files.get(&key(loan)?).into_iter().flatten();
                let is_sound = (0..)
                    .zip(file)
                    .all(|(offset, byte)| byte_at(offset) == *byte);
                (CALL_US, Outcome::Computed(loan.compute(&call, is_sound)))
            }
        })
    }
}

impl Loan {
    /// Computes a pass. A corrupt file or bad input silently yields plausible but wrong rows.
    fn compute(&mut self, pass: &Pass, is_sound: bool) -> Computed {
        let (call, span) = (&pass.call, self.stage.unwrap_or_default().span);
        let is_sound = is_sound && (span.first == 0 || pass.rows == rows_of(call, span.first));
        for change in &call.changes {
            if let Change::Keep { count, .. } = change {
                self.length = self.length.min(*count);
            }
        }
        if call
            .tokens
            .first()
            .is_some_and(|it| it.position != self.length)
        {
            let (rows, end) = (Bytes::new(), Reply::Behind(List::truncated([self.length])));
            return Computed { rows, end };
        }
        self.length = call.tokens.last().map_or(self.length, |it| it.position + 1);
        let rows = rows_of(call, span.end())
            .into_iter()
            .filter(|_| !call.is_replay)
            .map(|byte| byte ^ u8::from(!is_sound));
        Computed {
            rows: rows.collect(),
            end: Reply::Done,
        }
    }
}

fn to_host(event: Event) -> Message {
    Message::StageHost(stage_host::Input::Runner(Box::new(event)))
}
