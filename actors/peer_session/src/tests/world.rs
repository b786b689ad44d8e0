//! A frame-level simulation of two sessions, with links that can be cut, rosters that admit every
//! node, and a virtual clock.

use super::*;
use std::collections::BTreeMap;

/// How to handle a frame that arrives while no session is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Early {
    Hold,
    Drop,
}

pub(super) struct World {
    pub(super) now: Mono,
    pub(super) sides: [Side; 2],
    pub(super) wires: Vec<Wire>,
    /// The number of frames delivered to a session.
    pub(super) frames: usize,
    pub(super) ended: usize,
    /// One-way latency, indexed by the wire's dialler and then by receiver.
    pub(super) latency: [[Micros; 2]; 2],
    queue: BTreeMap<(Mono, u64), (usize, Event)>,
    sequence: u64,
    early: Early,
}

#[derive(Default)]
pub(super) struct Side {
    pub(super) session: Option<kernel::Bench<PeerSession>>,
    pub(super) boot: u64,
    /// Whether this side has ever sent Admit.
    admits: bool,
    seed: Option<Seed>,
    held: Vec<Input>,
}

pub(super) struct Wire {
    pub(super) dialler: usize,
    pub(super) up: [bool; 2],
    /// The last arrival time at each side, which keeps frames in order.
    last: [Mono; 2],
}

enum Event {
    Input(Input),
    Announce(usize),
    Redial,
    Revive,
}

const NODES: [NodeId; 2] = [ME, PEER];

impl World {
    pub(super) fn new(early: Early) -> Self {
        let side = || Side {
            boot: 1,
            ..Side::default()
        };
        Self {
            now: Mono(1_000_000),
            sides: [side(), side()],
            wires: Vec::new(),
            frames: 0,
            ended: 0,
            latency: [[Micros::from_millis(20); 2]; 2],
            queue: BTreeMap::new(),
            sequence: 0,
            early,
        }
    }

    pub(super) fn link(wire: usize, side: usize) -> LinkId {
        LinkId((wire * 2 + side + 10) as u64)
    }

    fn wire(link: LinkId) -> usize {
        (usize::try_from(link.0).unwrap() - 10) / 2
    }

    pub(super) fn dial(&mut self, dialler: usize) {
        let wire = self.wires.len();
        self.wires.push(Wire {
            dialler,
            up: [true; 2],
            last: [self.now; 2],
        });
        let there = self.now + self.latency[dialler][1 - dialler];
        self.at(there, 1 - dialler, Event::Announce(wire));
        let back = there + self.latency[dialler][dialler];
        self.at(back, dialler, Event::Announce(wire));
    }

    /// Cuts a wire at both ends, dropping the frames in flight.
    pub(super) fn cut(&mut self, wire: usize) {
        self.wires[wire].up = [false; 2];
        for side in [0, 1] {
            let (link, why) = (Self::link(wire, side), LinkLoss::TimedOut);
            self.at(self.now, side, Event::Input(Input::LinkDown { link, why }));
            // Redial in case another dial has failed.
            let later = self.now + Micros::from_secs(1 + side as u64);
            self.at(later, side, Event::Redial);
        }
    }

    /// Crashes a session. Until it restarts, frames are dropped or held according to `Early`.
    pub(super) fn kill(&mut self, side: usize) {
        if self.sides[side].session.take().is_some() {
            self.at(self.now + Micros::from_millis(10), side, Event::Revive);
        }
    }

    /// Reboots a node without warning, leaving the other side's wires half-open.
    pub(super) fn reboot(&mut self, side: usize) {
        self.sides[side] = Side {
            boot: self.sides[side].boot + 1,
            admits: self.sides[side].admits,
            ..Side::default()
        };
        for wire in &mut self.wires {
            wire.up[side] = false;
        }
        self.dial(side);
    }

    pub(super) fn run(&mut self, span: Micros) {
        let end = self.now + span;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until this many frames have been delivered.
    pub(super) fn run_to_frame(&mut self, frames: usize) {
        let end = self.now + Micros::from_secs(5);
        while self.frames < frames && self.step(end) {}
    }

    /// The wire in use, if both sides are active on the same wire and no other is up.
    pub(super) fn settled(&self) -> Result<usize, String> {
        let used = |side: usize| {
            let session = self.sides[side].session.as_ref().ok_or("no session")?;
            let session = &session.actor;
            if session.is_active() && session.live.is_fresh() {
                Ok(Self::wire(session.links.in_use()))
            } else {
                Err(format!("side {side} is {}", session.phase().name()))
            }
        };
        let (one, other) = (used(0)?, used(1)?);
        let up = self
            .wires
            .iter()
            .filter(|wire| wire.up == [true; 2])
            .count();
        if one == other && up == 1 {
            Ok(one)
        } else {
            Err(format!("wires {one} and {other}, {up} up"))
        }
    }

    fn at(&mut self, at: Mono, side: usize, event: Event) {
        self.sequence += 1;
        self.queue
            .insert((at.max(self.now), self.sequence), (side, event));
    }

    /// Handles the next deadline or event, if it is due by `end`.
    fn step(&mut self, end: Mono) -> bool {
        let due = |side: &Side| side.session.as_ref()?.deadline().map(|due| due.at);
        let wake = [0, 1]
            .into_iter()
            .filter_map(|side| Some((due(&self.sides[side])?, side)));
        let wake = wake.min();
        let event = self.queue.first_key_value().map(|(key, _)| *key);
        match (wake, event) {
            (Some((at, side)), _) if at <= end && event.is_none_or(|event| at < event.0) => {
                self.now = self.now.max(at);
                self.drive(side, kernel::Bench::wake);
            }
            (_, Some(key)) if key.0 <= end => {
                self.now = self.now.max(key.0);
                let (side, event) = self.queue.remove(&key).unwrap();
                self.happen(side, event);
            }
            _ => return false,
        }
        true
    }

    fn happen(&mut self, side: usize, event: Event) {
        match event {
            Event::Input(input) => self.input(side, input),
            Event::Announce(wire) if !self.wires[wire].up[side] => {}
            Event::Announce(wire) => {
                let (link, dialled) = (Self::link(wire, side), self.wires[wire].dialler == side);
                if self.sides[side].seed.is_some() {
                    self.input(side, Input::Link { link, dialled });
                } else {
                    let (me, peer) = (NODES[side], NODES[1 - side]);
                    let seed = Seed {
                        boot: self.sides[side].boot,
                        ..seed(me, peer, link, dialled)
                    };
                    self.sides[side].seed = Some(seed);
                    self.start(side);
                }
            }
            Event::Redial if self.sides[side].seed.is_none() => self.dial(side),
            Event::Redial => {}
            Event::Revive => self.start(side),
        }
    }

    fn start(&mut self, side: usize) {
        let Some(seed) = self.sides[side].seed.clone() else {
            return;
        };
        let session = kernel::Bench::new(PeerSession::new(seed, ctx()), WALL);
        self.sides[side].session = Some(session);
        let incarnation = Incarnation {
            boot: 1,
            n: self.sequence,
        };
        self.drive(side, |session| session.signal(Signal::Started(incarnation)));
        // The roster re-announces its links, then held messages are delivered.
        for wire in 0..self.wires.len() {
            self.happen(side, Event::Announce(wire));
        }
        for input in std::mem::take(&mut self.sides[side].held) {
            self.input(side, input);
        }
    }

    fn input(&mut self, side: usize, input: Input) {
        if let Input::Frame { link, .. } = &input
            && !self.wires[Self::wire(*link)].up[side]
        {
            return;
        }
        if self.sides[side].session.is_none() {
            // Only frames can be lost: the roster's messages are held until the restart.
            if self.early == Early::Hold || !matches!(input, Input::Frame { .. }) {
                self.sides[side].held.push(input);
            }
            return;
        }
        if let Input::LinkDown { link, .. } = &input {
            self.wires[Self::wire(*link)].up[side] = false;
        }
        self.frames += usize::from(matches!(input, Input::Frame { .. }));
        self.drive(side, |session| session.tell(input));
    }

    fn drive(
        &mut self,
        side: usize,
        step: impl FnOnce(&mut kernel::Bench<PeerSession>) -> Vec<Effect>,
    ) {
        let Some(session) = &mut self.sides[side].session else {
            return;
        };
        session.now.mono = self.now;
        for effect in step(session) {
            self.carry_out(side, effect);
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a world without the other actors"
    )]
    fn carry_out(&mut self, side: usize, effect: Effect) {
        let message = match effect {
            Effect::Tell(message) => message,
            Effect::Stop(..) => {
                self.sides[side].session = None;
                self.sides[side].seed = None;
                return;
            }
            Effect::Watch(_) | Effect::Unwatch(_) | Effect::Start(_) => return,
        };
        match message {
            Message::Transport(transport::Command::Send { link, frame, .. }) => {
                self.sides[side].admits |= *frame == ControlFrame::Admit(());
                self.send(side, link, |link| Input::Frame {
                    link,
                    frame: *frame,
                });
            }
            Message::Transport(transport::Command::Close { link, .. }) => {
                let wire = Self::wire(link);
                if std::mem::replace(&mut self.wires[wire].up[side], false) {
                    let why = LinkLoss::ClosedByPeer;
                    self.wires[wire].up[side] = true;
                    self.send(side, link, |link| Input::LinkDown { link, why });
                    self.wires[wire].up[side] = false;
                }
            }
            Message::Roster(_, roster::Input::Judge { .. }) => {
                let soon = self.now + Micros::from_millis(1);
                self.at(soon, side, Event::Input(ADMIT));
            }
            Message::Roster(_, roster::Input::Active { .. }) => {
                let is_admitted = self.sides[1 - side].admits;
                assert!(is_admitted, "active without the peer's Admit");
            }
            Message::Roster(_, roster::Input::Ended { .. }) => {
                self.ended += 1;
                let wait = Micros::from_millis(1_000 + 300 * side as u64);
                self.at(self.now + wait, side, Event::Redial);
            }
            Message::Roster(_, roster::Input::LinkUp { link, .. }) => {
                self.at(self.now, side, Event::Announce(Self::wire(link)));
            }
            _ => {}
        }
    }

    /// Schedules a frame for in-order delivery on its wire.
    fn send(&mut self, side: usize, link: LinkId, input: impl FnOnce(LinkId) -> Input) {
        let (wire, to) = (Self::wire(link), 1 - side);
        if !self.wires[wire].up[side] {
            let down = Input::LinkDown {
                link,
                why: LinkLoss::Reset,
            };
            return self.at(self.now, side, Event::Input(down));
        }
        let input = input(Self::link(wire, to));
        if !self.wires[wire].up[to] {
            return;
        }
        let arrival = self.now + self.latency[self.wires[wire].dialler][to];
        let arrival = arrival.max(self.wires[wire].last[to]);
        self.wires[wire].last[to] = arrival;
        self.at(arrival, to, Event::Input(input));
    }
}

const FRAMES_OF_A_HANDSHAKE: usize = 12;
const BOTH: [Early; 2] = [Early::Hold, Early::Drop];

/// Asserts that both sides converge on one wire and stay active on it.
#[track_caller]
fn settles(mut world: World, what: &str) -> (World, usize) {
    world.run(Micros::from_secs(40));
    let wire = world
        .settled()
        .unwrap_or_else(|why| panic!("{what}: {why}"));
    let ended = world.ended;
    world.run(Micros::from_secs(60));
    assert_eq!(world.settled(), Ok(wire), "{what}: it does not last");
    assert_eq!(world.ended, ended, "{what}: it flaps");
    (world, wire)
}

#[test]
fn two_sessions_admit_each_other_over_one_link() {
    for early in BOTH {
        for dialler in [0, 1] {
            let mut world = World::new(early);
            world.dial(dialler);
            world.run(Micros::from_millis(800));
            assert_eq!(world.settled(), Ok(0), "{early:?}");
            let (world, _) = settles(world, "a plain dial");
            assert_eq!(world.ended, 0, "a session ended");
        }
    }
}

#[test]
fn replaces_link_lost_at_any_handshake_step() {
    for early in BOTH {
        for step in 0..FRAMES_OF_A_HANDSHAKE {
            let mut world = World::new(early);
            world.dial(0);
            world.run_to_frame(step);
            world.cut(0);
            settles(world, &format!("cut after frame {step}, {early:?}"));
        }
    }
}

#[test]
fn recovers_on_same_link_after_crash_at_any_step() {
    for early in BOTH {
        for step in 0..FRAMES_OF_A_HANDSHAKE {
            for victim in [0, 1] {
                let mut world = World::new(early);
                world.dial(0);
                world.run_to_frame(step);
                world.kill(victim);
                let what = format!("death of {victim} after frame {step}, {early:?}");
                let (world, wire) = settles(world, &what);
                // With `Early::Drop` the whole handshake may be lost, which forces a redial.
                if early == Early::Hold {
                    assert_eq!((wire, world.wires.len()), (0, 1), "{what}: a new dial");
                }
            }
        }
    }
}

#[test]
fn survives_two_crashes_at_any_steps() {
    for early in BOTH {
        for first in 0..FRAMES_OF_A_HANDSHAKE {
            for second in first..FRAMES_OF_A_HANDSHAKE + 4 {
                for (one, two) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
                    let mut world = World::new(early);
                    world.dial(0);
                    world.run_to_frame(first);
                    world.kill(one);
                    world.run_to_frame(second);
                    world.kill(two);
                    settles(world, &format!("{one} after {first}, {two} after {second}"));
                }
            }
        }
    }
}

/// Generates near-simultaneous dials from both sides, in every arrival order.
fn simultaneous(early: Early, mut each: impl FnMut(World, &str)) {
    let spans = [5, 20, 90].map(Micros::from_millis);
    for offset in [0, 1, 15, 30, 60, 200].map(Micros::from_millis) {
        for first in [0, 1] {
            for number in 0..spans.len().pow(4) {
                let span = |digit: u32| spans[number / 3_usize.pow(digit) % 3];
                let mut world = World::new(early);
                world.latency = [[span(0), span(1)], [span(2), span(3)]];
                world.dial(first);
                world.run(offset);
                world.dial(1 - first);
                each(
                    world,
                    &format!("{first} first by {offset}, latencies {number}, {early:?}"),
                );
            }
        }
    }
}

#[test]
fn simultaneous_dials_converge_on_smaller_nodes_link() {
    for early in BOTH {
        simultaneous(early, |world, what| {
            let (world, wire) = settles(world, what);
            assert_eq!(world.wires.len(), 2, "{what}: a third dial");
            assert_eq!(world.wires[wire].dialler, 0, "{what}: the wrong link");
            assert_eq!(world.ended, 0, "{what}: an end");
        });
    }
}

#[test]
fn simultaneous_dial_survives_losing_either_link() {
    simultaneous(Early::Hold, |mut world, what| {
        let step = what.len() * 7 % 14;
        world.run_to_frame(step);
        world.cut(step % 2);
        settles(world, &format!("{what}, cut after frame {step}"));
    });
}

#[test]
fn reconnects_quickly_after_unclean_reboot() {
    for early in BOTH {
        for step in 0..FRAMES_OF_A_HANDSHAKE + 4 {
            for victim in [0, 1] {
                let mut world = World::new(early);
                world.dial(0);
                world.run_to_frame(step);
                world.reboot(victim);
                world.run(Micros::from_millis(2_500));
                let what = format!("reboot of {victim} after frame {step}, {early:?}");
                assert_eq!(world.settled(), Ok(1), "{what}");
                settles(world, &what);
            }
        }
    }
}
