//! Checks that restart budgets are respected, no actor exits unnoticed, and none crashes unless the
//! test kills it or fails its write. No child of an application actor may outlive its parent.

use super::deadlines::Deadlines;
use super::{Checker, EventContext, Findings, Seen};
use crate::event::{Instance, NodeIndex, Time};
use crate::world::World;
use kernel::{Effect, Exit, Incarnation, Signal, TraceEvent};
use messages::{ActorName, Address, Message, Micros, Mono, Restart, app};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// After this many consecutive failures, a child is parked for a minute.
const FAILURES_MAX: u32 = 14;
/// An incarnation that runs this long resets the failure count.
const HEALTHY: Micros = Micros::from_secs(5);
/// Restart backoff: starts at 10 ms and doubles up to 2 s; a minute once the budget is spent.
const WAIT_FIRST: Micros = Micros::from_millis(10);
const WAIT_MAX: Micros = Micros::from_secs(2);
const WAIT_SPENT: Micros = Micros::from_secs(60);
/// Time allowed for a restart after the backoff expires. Covers startup cost and clock drift.
const BIRTH_US: Time = 10_000_000;
/// Slow disk operations still in flight complete within this time after the fault is cleared.
const DISK_US: Time = 10_000_000;
/// How often the actors of a node are checked.
const COUNT_US: Time = 1_000_000;

/// The error of an application actor whose load times out in the queue of a slow disk.
pub(crate) const DISK_IS_LATE: &str = "the disk has not answered for 30 s";
/// The error of a child that stops while it cannot know whether its last tells arrived.
pub(crate) const TELLS_ARE_LOST: &str = "its last messages were not delivered";

#[derive(Default)]
pub(super) struct Supervision {
    children: BTreeMap<(NodeIndex, Address), Child>,
    /// Restart deadlines of the actors that have exited.
    due: Deadlines<Address, BIRTH_US>,
    planned: BTreeSet<(NodeIndex, Address)>,
    /// Each application actor's children, and whether they restart on failure.
    families: BTreeMap<(NodeIndex, Address), BTreeMap<ActorName, bool>>,
    /// Per node, the time until which a slow disk excuses actor failures.
    slow_disks: BTreeMap<NodeIndex, Time>,
    counted: BTreeMap<NodeIndex, Time>,
}

#[derive(Debug, Default)]
struct Child {
    incarnation: Incarnation,
    alive: bool,
    failures: u32,
    /// The earliest allowed restart time. Uptime is measured from here.
    not_before: Mono,
    /// The child must not be restarted.
    stopped: bool,
    /// This incarnation has seen the exchange end, which loses the tells that it held.
    has_lost_exchange: bool,
}

impl Checker for Supervision {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        for (_, effect) in seen.effects() {
            self.done(at, effect);
        }
        if let Seen::Step(who, incarnation, TraceEvent::Start) = seen {
            self.started(at, (*who, *incarnation), found);
        } else if let Seen::Step(who, _, TraceEvent::Exit(exit)) = seen {
            self.ended(at, *who, exit, found);
        } else if let Seen::Step(who @ Address::App(_), _, TraceEvent::Signal(signal)) = seen
            && let Signal::Returned { message, .. } = signal
            && message.to() == Address::Store
            && who.as_child().is_none()
        {
            // A write rejected by a full store mailbox fails the actor, like any failed write.
            self.planned.insert((at.node, *who));
        } else if let Seen::Step(who, _, TraceEvent::Signal(Signal::Down { who: lost, .. })) = seen
            && *lost == Address::Exchange
            && let Some(child) = self.children.get_mut(&(at.node, *who))
        {
            child.has_lost_exchange = true;
        } else if let Seen::Planned(who) = seen {
            self.planned.insert((at.node, *who));
        } else if let Seen::SlowDisk(is_slow) = seen {
            let until = self.slow_disks.entry(at.node).or_default();
            *until = if *is_slow {
                Time::MAX
            } else {
                (*until).min(at.time + DISK_US)
            };
        } else if matches!(seen, Seen::Dies) {
            self.children.retain(|(node, _), _| *node != at.node);
            self.families.retain(|(node, _), _| *node != at.node);
            self.due.dies(at.node);
            self.planned.retain(|(node, _)| *node != at.node);
        } else if let Seen::Thaws(slept) = seen {
            self.due.thaws(at.time, at.node, *slept);
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        while let Some((node, who)) = self.due.over(world) {
            found.report(node, format!("{who} ended and was not started again"));
        }
        let counted = self.counted.entry(node).or_default();
        if world.time >= *counted + COUNT_US {
            *counted = world.time;
            self.count(world, node, found);
        }
    }
}

impl Supervision {
    fn started(&mut self, at: &EventContext, (who, incarnation): Instance, found: &mut Findings) {
        let earlier = self.families.remove(&(at.node, who)).into_iter().flatten();
        for name in earlier.map(|(name, _)| Address::App(name)) {
            if (self.children.get(&(at.node, name))).is_some_and(|it| it.alive) {
                found.report(at.node, format!("{name} has outlived its parent"));
            }
        }
        let child = self.children.entry((at.node, who)).or_default();
        if child.alive {
            found.report(at.node, format!("{who} was started while it lived"));
        } else if at.now.mono < child.not_before && !child.stopped {
            let (early, failures) = (child.not_before.since(at.now.mono).0, child.failures);
            let what = format!("{who} was started {early} µs early after failure {failures}");
            found.report(at.node, what);
        }
        if child.stopped {
            // A new child is reusing the address.
            *child = Child::default();
        }
        child.incarnation = incarnation;
        child.alive = true;
        child.has_lost_exchange = false;
        self.due.remove(at.node, who);
    }

    fn ended(&mut self, at: &EventContext, who: Address, exit: &Exit, found: &mut Findings) {
        let is_late = matches!(exit, Exit::Failed(why) if why == DISK_IS_LATE);
        let is_slow = self
            .slow_disks
            .get(&at.node)
            .is_some_and(|it| at.time < *it);
        let is_cut_off = matches!(exit, Exit::Failed(why) if why == TELLS_ARE_LOST)
            && (self.children.get(&(at.node, who))).is_some_and(|it| it.has_lost_exchange);
        let planned = self.planned.remove(&(at.node, who)) || is_late && is_slow || is_cut_off;
        if exit.is_abnormal() && !planned {
            found.report(at.node, format!("{who} {exit}, which nobody had planned"));
        }
        let family = self.families.get_mut(&(at.node, who)).into_iter().flatten();
        let orphans = family.map(|(name, restarts)| {
            *restarts = false;
            Address::App(*name)
        });
        for orphan in Vec::from_iter(orphans) {
            self.stop(at.node, orphan);
        }
        let restarts = who.as_child().map_or_else(
            || comes_again(who, exit),
            |name| {
                let parent = name.parent().map(|it| (at.node, Address::App(it)));
                let family = parent.and_then(|parent| self.families.get(&parent));
                exit.is_abnormal() && family.and_then(|it| it.get(&name)) == Some(&true)
            },
        );
        let Some(child) = self.children.get_mut(&(at.node, who)) else {
            return;
        };
        child.alive = false;
        if child.stopped || !restarts {
            child.stopped = true;
            return;
        }
        let could_start = !matches!(exit, Exit::StartFailed(_));
        if could_start && at.now.mono.since(child.not_before) >= HEALTHY {
            child.failures = 0;
        }
        child.failures += 1;
        let wait = match child.failures {
            FAILURES_MAX => WAIT_SPENT,
            failures => WAIT_FIRST.times(1 << (failures - 1)).min(WAIT_MAX),
        };
        child.failures %= FAILURES_MAX;
        child.not_before = at.now.mono + wait;
        let due = at.time + wait.0 + wait.0 / 100 + BIRTH_US;
        self.due.set(due, at.node, who);
    }

    fn done(&mut self, at: &EventContext, effect: &Effect) {
        // A failed write must crash an application actor, so that it acknowledges nothing.
        if let Effect::Tell(message @ Message::App(_, app::Input::CommitFailed(_))) = effect {
            self.planned.insert((at.node, message.to()));
        }
        if let Effect::Stop(who, _) = effect {
            self.stop(at.node, *who);
        } else if let Effect::Start(child) = effect
            && let Some(name) = child.at.as_child()
            && let Some(parent) = name.parent().map(Address::App)
        {
            let family = self.families.entry((at.node, parent)).or_default();
            family.insert(name, child.restart() != Restart::Temporary);
        }
    }

    fn stop(&mut self, node: NodeIndex, who: Address) {
        if let Some(child) = self.children.get_mut(&(node, who)) {
            child.stopped = true;
            self.due.remove(node, who);
        }
    }

    /// Checks that every live actor has a mailbox, and that the switchboard's tables are
    /// consistent.
    fn count(&self, world: &World, node: NodeIndex, found: &mut Findings) {
        let Some(boot) = world.nodes.get(node).and_then(|node| node.boot.as_ref()) else {
            return;
        };
        let children = self.children.range((node, Address::Store)..);
        for ((_, who), child) in children.take_while(|((of, _), _)| *of == node) {
            let mailbox = boot.mailboxes.get(who);
            if child.alive && mailbox.is_none_or(|mailbox| mailbox.incarnation != child.incarnation)
            {
                found.report(node, format!("{who} is gone, and nobody was told"));
            }
        }
        let checked = catch_unwind(AssertUnwindSafe(|| boot.switchboard.invariants()));
        if checked.is_err() {
            found.report(node, "the switchboard's tables contradict each other");
        }
    }
}

/// Whether the actor's supervisor restarts it after this exit.
const fn comes_again(who: Address, exit: &Exit) -> bool {
    match who {
        Address::Proxy(_) | Address::Stream(_) => false,
        Address::Session(..) => exit.is_abnormal(),
        Address::Store
        | Address::Transport
        | Address::Engine(_)
        | Address::Scheduler(_)
        | Address::Worker(_)
        | Address::Roster(_)
        | Address::GossipStore(_)
        | Address::Router
        | Address::Gateway
        | Address::Control
        | Address::Observer
        | Address::Publisher(_)
        | Address::Signaler(_)
        | Address::Nostr(_)
        | Address::Lender
        | Address::LendingStore
        | Address::IdleProbe
        | Address::Access
        | Address::AccessStore
        | Address::Library
        | Address::Downloader
        | Address::Fetcher
        | Address::Splitter
        | Address::SplitStore
        | Address::StageHost
        | Address::StageRunner
        | Address::Steward
        | Address::Waker
        | Address::Placer
        | Address::Locator
        | Address::Lan
        | Address::Exchange
        | Address::App(_)
        | Address::Monitor
        | Address::ModelStore => true,
    }
}
