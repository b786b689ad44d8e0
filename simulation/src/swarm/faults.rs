//! Fault kinds, and the choice of faults and targets for each round.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each draws the faults of its kind"
)]

use super::plan::{index, of, one_of};
use super::stage::Stage;
use crate::event::NodeIndex;
use crate::hostile::{Forged, Garbage};
use crate::scenario::file::fault::{Actor, Bytes, Fall, Fault, Fill, PathPart, Streams, TailPart};
use crate::scenario::values::{Span, Who};
use crate::{DiskFault, EngineFault, secs};
use kernel::Entropy;
use messages::{Address, Micros};

/// Maximum stall: longer than the request timeout, shorter than the engine's idle timeout.
const STALL_MAX: Micros = secs(20);
const PREFILL_MAX: Micros = secs(3);
/// Maximum disk latency, modelling a disk that has spun down.
const SLOW_DISK_MAX: Micros = secs(5);
/// Maximum clog duration: longer than any connection's idle timeout.
const CLOG_MAX: Micros = secs(15);
/// Maximum extra tail latency, as caused by a sleeping radio or a full queue.
const TAIL_MAX: Micros = secs(1);

/// A kind of fault or repair.
#[expect(
    missing_docs,
    reason = "the faults of scenario files say what those do"
)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    Kill,
    Close,
    Freeze,
    Suspend,
    /// The path between two nodes is cut.
    CutPair,
    /// The mesh is partitioned in two.
    Split,
    CutOneWay,
    Clog,
    /// A path gains latency, loses bandwidth, and drops, duplicates and reorders packets.
    Rough,
    Rebind,
    Wedge,
    EngineCrash,
    Stall,
    SlowPrefill,
    /// A disk fills up, tears the next write, loses synced writes or slows down.
    Disk,
    Jump,
    Drift,
    KillActor,
    KillInStep,
    KillActorInStep,
    /// A node loses power while it is busy or has a full mailbox.
    KillFull,
    /// An actor crashes while its node is busy or its mailbox is full.
    KillActorFull,
    /// An actor's mailbox fills up and rejects messages for a while.
    Flood,
    Forge,
    Revoke,
    Drain,
    StopReading,
    Reset,
    /// A node's actors are throttled to a tenth of the time.
    Busy,
    Garbage,
    Streams,
    StaleMessages,
    Start,
    Thaw,
    Heal,
    /// A wedged engine resumes.
    Unwedge,
    ReadAgain,
    /// A node's actors stop being throttled.
    Rest,
    /// Nothing happens.
    None,
}

/// Faults that a seed may disable.
pub const FAULTS: [FaultKind; 32] = [
    FaultKind::Kill,
    FaultKind::Close,
    FaultKind::Freeze,
    FaultKind::CutPair,
    FaultKind::Split,
    FaultKind::CutOneWay,
    FaultKind::Clog,
    FaultKind::Rough,
    FaultKind::Rebind,
    FaultKind::Wedge,
    FaultKind::EngineCrash,
    FaultKind::Stall,
    FaultKind::SlowPrefill,
    FaultKind::Disk,
    FaultKind::Jump,
    FaultKind::Drift,
    FaultKind::KillActor,
    FaultKind::KillInStep,
    FaultKind::KillActorInStep,
    FaultKind::KillFull,
    FaultKind::KillActorFull,
    FaultKind::Flood,
    FaultKind::Forge,
    FaultKind::Drain,
    FaultKind::StopReading,
    FaultKind::Reset,
    FaultKind::Busy,
    FaultKind::Garbage,
    FaultKind::StaleMessages,
    FaultKind::Streams,
    FaultKind::Revoke,
    FaultKind::Suspend,
];

/// Repairs available to every seed. Fault-specific repairs are enabled with their faults.
const REPAIRS: [FaultKind; 5] = [
    FaultKind::Start,
    FaultKind::Start,
    FaultKind::Thaw,
    FaultKind::Heal,
    FaultKind::Unwedge,
];

/// One seed's fault mix. A fault listed twice is twice as likely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mix {
    /// The faults to choose from in each round.
    pub faults: Vec<FaultKind>,
    /// Maximum faults per round.
    pub per_round: u64,
}

impl Mix {
    /// Each fault is off, rare or frequent; one seed in ten has none at all.
    ///
    /// Disk faults require the owner to be in the core, so that nodes can recover lost peers from
    /// it.
    pub(super) fn draw(draw: &mut Entropy, with_owner: bool) -> Self {
        let mut faults = Vec::from(REPAIRS);
        if !of(draw, 100) {
            for fault in FAULTS {
                let weight = one_of(draw, &[0, 0, 1, 3]);
                if fault != FaultKind::Disk || with_owner {
                    faults.extend(std::iter::repeat_n(fault, weight));
                    faults.extend(fault.end().filter(|_| weight > 0));
                }
            }
        }
        let idle = index(draw, 10);
        faults.extend(std::iter::repeat_n(FaultKind::None, idle));
        Self {
            faults,
            per_round: 1 + draw.below(3),
        }
    }

    /// Injects one round of faults.
    pub(super) fn strike(&self, stage: &mut Stage<'_>, draw: &mut Entropy) {
        for _ in 0..=draw.below(self.per_round) {
            if let Some(fault) = self.faults.get(index(draw, self.faults.len()))
                && fault.strike(stage, draw)
            {
                stage.struck.insert(*fault);
            }
        }
    }
}

impl FaultKind {
    /// The matching repair for this fault, unless it is always available.
    const fn end(self) -> Option<Self> {
        match self {
            Self::StopReading => Some(Self::ReadAgain),
            Self::Busy => Some(Self::Rest),
            _ => None,
        }
    }

    /// Injects this fault at a random target. Returns whether it had an effect.
    pub(super) fn strike(self, stage: &mut Stage<'_>, draw: &mut Entropy) -> bool {
        let nodes = stage.plan.nodes;
        let at = index(draw, nodes);
        let node = Who::Node(at);
        let fault = match self {
            Self::Kill => Fault::Kill(node),
            Self::Close => Fault::Close(node),
            Self::Freeze => Fault::Freeze(node),
            Self::Suspend => Fault::Suspend(node),
            Self::CutPair | Self::CutOneWay | Self::Clog | Self::Rough => {
                on_path(self, (draw, &mut stage.tails), (at, nodes))
            }
            Self::Rebind => Fault::Rebind(Who::Node(one_of(draw, &stage.plan.movers))),
            Self::Wedge => Fault::Wedge(node),
            Self::EngineCrash | Self::Stall | Self::SlowPrefill => {
                // Most nodes have no engine.
                let engine = stage.plan.engines.iter().cycle().nth(at);
                let node = engine.map_or(node, |at| Who::Node(*at));
                let is = self.engine(draw);
                Fault::Engine { node, is }
            }
            Self::Disk => {
                let is = disk_fault(draw);
                Fault::Disk { node, is }
            }
            Self::Jump => jump(node, skew(draw)),
            Self::Drift => {
                let ppm = drift(draw);
                Fault::Drift { node, ppm }
            }
            Self::KillInStep => fall(node, None, draw),
            Self::KillActorInStep => {
                let actor = anybody(stage, draw, at).filter(|_| of(draw, 300));
                fall(node, actor.or(Some(Actor::Any)), draw)
            }
            Self::Reset | Self::Garbage | Self::Streams | Self::StopReading | Self::ReadAgain => {
                between(self, draw, (at, nodes))
            }
            Self::Drain => Fault::Drain(node),
            Self::Busy => {
                let late = Span(Micros(one_of(draw, &[300_000, 1_000_000, 2_000_000])));
                Fault::Busy { node, late }
            }
            Self::StaleMessages => Fault::StaleMessages(node),
            Self::Start => Fault::Start(node),
            Self::Thaw => Fault::Thaw(node),
            Self::Heal => Fault::Heal,
            Self::Unwedge => Fault::Unwedge(node),
            Self::Rest => {
                let late = Span::default();
                Fault::Busy { node, late }
            }
            Self::Split
            | Self::Revoke
            | Self::KillActor
            | Self::KillFull
            | Self::KillActorFull
            | Self::Flood
            | Self::Forge
            | Self::None => return self.strike_found(stage, draw, at),
        };
        stage.act(fault)
    }

    /// Injects a fault whose target may not exist.
    fn strike_found(self, stage: &mut Stage<'_>, draw: &mut Entropy, node: NodeIndex) -> bool {
        match self {
            Self::Split => split(stage, draw),
            Self::Revoke => revoke(stage, draw, node),
            Self::KillActor => kill_anybody(stage, draw, node),
            Self::KillFull => {
                let is_full =
                    until_busy(stage, draw, node) || flood(stage, draw, node, true).is_some();
                is_full && stage.act(Fault::Kill(Who::Node(node)))
            }
            Self::KillActorFull => kill_full(stage, draw, node),
            Self::Flood => flood(stage, draw, node, false).is_some(),
            Self::Forge => forge(stage, draw),
            _ => true,
        }
    }

    fn engine(self, draw: &mut Entropy) -> EngineFault {
        match self {
            Self::Stall => EngineFault::Stall(Micros(draw.below(STALL_MAX.0))),
            Self::SlowPrefill => EngineFault::SlowPrefill(Micros(draw.below(PREFILL_MAX.0))),
            _ => EngineFault::Crash,
        }
    }
}

fn split(stage: &mut Stage<'_>, draw: &mut Entropy) -> bool {
    let (between, and): (Vec<_>, Vec<_>) = (0..stage.plan.nodes)
        .map(Who::Node)
        .partition(|_| of(draw, 500));
    !between.is_empty() && !and.is_empty() && stage.act(Fault::Cut { between, and })
}

/// A crash between two effects: immediately, during the current burst of work, or later.
fn fall(node: Who, actor: Option<Actor>, draw: &mut Entropy) -> Fault {
    let scale = one_of(draw, &[4, 40, 400]);
    let effects = draw.below(scale);
    Fault::Fall(Fall {
        node,
        actor,
        effects,
    })
}

fn jump(node: Who, by_us: i64) -> Fault {
    let by = Span(Micros(by_us.unsigned_abs()));
    match by_us > 0 {
        true => Fault::ClockAhead { node, by },
        false => Fault::ClockBack { node, by },
    }
}

/// Draws a fault on the path from a node to a random node.
fn on_path(
    fault: FaultKind,
    (draw, tails): (&mut Entropy, &mut Entropy),
    (from, nodes): (NodeIndex, usize),
) -> Fault {
    let (from, to) = (vec![Who::Node(from)], vec![Who::Node(index(draw, nodes))]);
    match fault {
        FaultKind::CutPair => Fault::Cut {
            between: from,
            and: to,
        },
        FaultKind::CutOneWay => Fault::CutOneWay { from, to },
        FaultKind::Clog => {
            let lasts = Span(Micros(draw.below(CLOG_MAX.0)));
            Fault::Clog { from, to, lasts }
        }
        _ => {
            let mut is = rough(draw);
            is.tail = Some(tail(tails));
            Fault::Path { from, to, is }
        }
    }
}

/// Draws a fault between two members.
fn between(fault: FaultKind, draw: &mut Entropy, (from, nodes): (NodeIndex, usize)) -> Fault {
    // Pick any other node.
    let to = Who::Node((from + 1 + index(draw, nodes - 1)) % nodes);
    let from = Who::Node(from);
    match fault {
        FaultKind::Garbage => Fault::Garbage(Bytes {
            from,
            to,
            bytes: garbage(draw),
            // TOML integers are signed, so use only 63 bits.
            noise: Some(draw.number() >> 1),
        }),
        FaultKind::Streams => Fault::Streams(Streams {
            from,
            to,
            count: one_of(draw, &[5, 50, 500]),
            tokens: one_of(draw, &[None, Some(5), Some(50)]),
        }),
        FaultKind::StopReading => Fault::StopReading { node: to, from },
        FaultKind::ReadAgain => Fault::ReadAgain { node: to, from },
        _ => Fault::Reset {
            between: vec![from],
            and: vec![to],
        },
    }
}

fn garbage(draw: &mut Entropy) -> Garbage {
    match draw.below(7) {
        0 => Garbage::Noise,
        1 => Garbage::Oversize,
        2 => Garbage::Short,
        3 => Garbage::Body,
        4 => Garbage::UnknownKind,
        5 => Garbage::Reply,
        _ => Garbage::Job,
    }
}

/// Revokes few members, and rarely a shared ticket, so that enough remain for the run.
fn revoke(stage: &mut Stage<'_>, draw: &mut Entropy, node: NodeIndex) -> bool {
    let few = stage.plan.nodes.div_ceil(4);
    let chance = if stage.plan.one_ticket { 50 } else { 300 };
    of(draw, chance)
        && stage.run.fault_history.revoked.len() < few
        && stage.act(Fault::Revoke(Who::Node(node)))
}

/// Half of the time, waits for a message backlog to build up naturally.
fn until_busy(stage: &mut Stage<'_>, draw: &mut Entropy, node: NodeIndex) -> bool {
    !of(draw, 500) && stage.await_busy(node)
}

/// Fills a random actor's mailbox. Unless `any` is set, skips large mailboxes when inputs take
/// time, because draining one would tie up the node for a minute.
fn flood(stage: &mut Stage<'_>, draw: &mut Entropy, node: NodeIndex, any: bool) -> Option<Actor> {
    let actor = anybody(stage, draw, node)?;
    let is_small = matches!(actor, Actor::SessionWith(_) | Actor::RequestOf(_));
    if !any && !is_small && stage.plan.costs {
        return None;
    }
    stage.act(Fault::Fill(Fill {
        node: Who::Node(node),
        actor: actor.clone(),
        leaves_reserve: !of(draw, 300),
    }));
    Some(actor)
}

/// Kills an actor with a full mailbox, either before it handles a message or after a few effects
/// from it and the rejected senders.
fn kill_full(stage: &mut Stage<'_>, draw: &mut Entropy, node: NodeIndex) -> bool {
    if until_busy(stage, draw, node) {
        return kill_anybody(stage, draw, node);
    }
    let at_once = of(draw, 500);
    let Some(actor) = flood(stage, draw, node, at_once) else {
        return false;
    };
    let node = Who::Node(node);
    stage.act(match at_once {
        true => Fault::KillActor { node, actor },
        false => fall(node, Some(actor), draw),
    })
}

fn forge(stage: &mut Stage<'_>, draw: &mut Entropy) -> bool {
    let number = draw.below(stage.asked().max(1) as u64);
    let how = match draw.below(7) {
        0 => Forged::Repeated,
        1 => Forged::Overlapping,
        2 => Forged::Lost,
        3 => Forged::OneLost,
        4 => Forged::Ended,
        5 => Forged::Changed,
        _ => Forged::Old,
    };
    let of = stage.running(number);
    of.is_some_and(|of| stage.act(Fault::Tokens { of, how }))
}

/// Draws a wall clock offset, from slight skew up to a wrong time zone.
pub(super) fn skew(draw: &mut Entropy) -> i64 {
    let most = one_of(draw, &[10_000, 1_000_000, 60_000_000, 12 * 3_600_000_000]);
    i64::try_from(draw.below(2 * most)).unwrap_or(0) - i64::try_from(most).unwrap_or(0)
}

/// Draws a clock drift in ppm, within the tolerance of cheap crystals.
pub(super) fn drift(draw: &mut Entropy) -> i32 {
    i32::try_from(draw.below(401)).unwrap_or(0) - 200
}

/// Draws path conditions no worse than a poor mobile network.
fn rough(draw: &mut Entropy) -> PathPart {
    PathPart {
        latency: Some(Span(Micros(draw.below(100_000)))),
        jitter: Some(Span(Micros(draw.below(50_000)))),
        tail: None,
        loss: one_of(draw, &[0, 5, 50]),
        duplicates: one_of(draw, &[0, 5, 50]),
        reordered: one_of(draw, &[0, 5, 50]),
        bytes_per_sec: one_of(draw, &[None, None, Some(1_000_000), Some(100_000)]),
    }
}

/// Draws latency spikes typical of Wi-Fi and mobile networks. Half of rough paths have none.
fn tail(draw: &mut Entropy) -> TailPart {
    TailPart {
        permille: one_of(draw, &[0, 0, 10, 50]),
        extra: Span(Micros(draw.below(TAIL_MAX.0))),
    }
}

/// Picks a random actor. Leaves are transport streams that exit with their endpoints, so they are
/// never killed.
pub(super) fn anybody(stage: &Stage<'_>, draw: &mut Entropy, node: NodeIndex) -> Option<Actor> {
    let mut able = stage.run.mesh.addresses(node);
    able.retain(|who| !matches!(who, Address::Stream(_)));
    let who = able.get(index(draw, able.len()))?;
    stage.run.actor_at(node, *who)
}

fn kill_anybody(stage: &mut Stage<'_>, draw: &mut Entropy, node: NodeIndex) -> bool {
    let actor = anybody(stage, draw, node);
    let node = Who::Node(node);
    actor.is_some_and(|actor| stage.act(Fault::KillActor { node, actor }))
}

fn disk_fault(draw: &mut Entropy) -> DiskFault {
    match draw.below(4) {
        0 => DiskFault::Full,
        1 => DiskFault::TornNext,
        2 => DiskFault::LoseSyncs,
        _ => DiskFault::Slow(Micros(draw.below(SLOW_DISK_MAX.0))),
    }
}
