//! Every mailbox, every queue of a driver and every table that an actor shows stays within its
//! limit.
//!
//! This checker covers the messages and bytes in mailboxes. In the transport it covers what waits
//! in a stream, on a link before its session sends, and on a dial before its answer, and the closed
//! links that are remembered. It covers commits that wait for the disk, and text that waits for a
//! slow client. It covers the jobs of an engine, and the commands that reach it while it is
//! stalled. It covers the tables of [`tables`], by the figures that a console is shown.
//!
//! It does not cover what no actor shows. The machine that owns these asserts their limits after
//! every step: messages and bytes that are parked for a restart (the switchboard, whose tables
//! [`super::supervision`] has asserted); a roster's writes in flight, tickets, revocations, shares
//! of those known indirectly, contacts, and links per session; a session's ended links and what it
//! owes its roster; a worker's networks and neighbours; what a request has ruled out, its attempts,
//! its pace and the text that it holds back. A roster's handshakes have no such limit: those that
//! it begins do, and those of sessions that crash are added to them. Streams per peer and open
//! requests are limited by the real endpoint and server; the simulated ones leave that to the
//! workload.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use crate::node::{Boot, Mailbox};
use crate::world::World;
use kernel::Mail;
use messages::{Address, Class};
use std::collections::BTreeSet;

/// The jobs that an engine may hold: the slots of its worker, and as many that are cancelled while
/// the engine has not yet processed the cancellation.
const ENGINE_JOBS_MAX: usize = 2 * 16;
/// The most commands that wait for a stalled engine: what its mailbox has room for.
const COMMANDS_MAX: usize = 2 * 8_192;
/// The most commits that wait for a disk.
const COMMITS_MAX: usize = 1_024;
/// The most bytes that wait for one client: what is being sent, and what follows it.
const CLIENT_BYTES_MAX: usize = 2 * (8 << 20);
/// The most frames of a link whose session has not yet sent one, and the most packets that wait for
/// the answer to a dial.
const EARLY_MAX: usize = 16;
/// The most links that are remembered after their end.
const LINKS_GONE_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Queues {
    /// Actors that processed an input in this event.
    stepped: BTreeSet<Address>,
}

impl Checker for Queues {
    fn see(&mut self, _at: &EventContext, seen: &Seen<'_>, _found: &mut Findings) {
        if let Seen::Step(who, ..) = seen {
            self.stepped.insert(*who);
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let stepped = std::mem::take(&mut self.stepped);
        for who in stepped {
            tables_hold(world, node, who, found);
        }
        for (node, who) in &world.changed.mailboxes {
            let boot = world.nodes.get(*node).and_then(|node| node.boot.as_ref());
            if let Some(mailbox) = boot.and_then(|boot| boot.mailboxes.get(who)) {
                mailbox_holds(*node, *who, mailbox, found);
            }
        }
        for node in &world.changed.drivers {
            let boot = world.nodes.get(*node).and_then(|node| node.boot.as_ref());
            if let Some(boot) = boot {
                drivers_hold(*node, boot, found);
            }
        }
    }
}

fn mailbox_holds(node: NodeIndex, who: Address, mailbox: &Mailbox, found: &mut Findings) {
    let (depth, limits) = (mailbox.depth, mailbox.limits);
    let room = limits.messages + limits.reserve;
    // Signals are accepted however full a mailbox is: each answers a watch or a message of the
    // actor's own. If a full mailbox of questions from askers that do not exist is answered in one
    // burst, as many signals return, and as many again for what was accepted meanwhile.
    if mailbox.mail.len() > room {
        let signal = |mail: &&Mail| matches!(mail, Mail::Signal(_));
        let signals = mailbox.waiting().filter(signal).count();
        let messages = mailbox.waiting().count() - signals;
        if messages > room || signals > 2 * room {
            let what = format!("{messages} messages and {signals} signals wait for {who}");
            found.report(node, what);
        }
    }
    // A message that exceeds the byte limit by itself may enter a mailbox that holds no other of
    // its class.
    let data = depth.data_bytes > limits.data_bytes;
    if data && weighing(mailbox, |class| matches!(class, Class::Data(_))) > 1 {
        found.report(node, format!("{} bytes wait for {who}", depth.data_bytes));
    }
    let frames = depth.frame_bytes > limits.frame_bytes;
    if frames && weighing(mailbox, |class| matches!(class, Class::Frame(_))) > 1 {
        let bytes = depth.frame_bytes;
        found.report(node, format!("{bytes} bytes of frames wait for {who}"));
    }
    let wait = mailbox.waiting().size_hint().0;
    if depth.messages != wait {
        let counted = depth.messages;
        let what = format!("{wait} messages wait for {who}, and {counted} are counted");
        found.report(node, what);
    }
}

/// The number of waiting messages of a class.
fn weighing(mailbox: &Mailbox, of: impl Fn(&Class) -> bool) -> usize {
    let weighs = |mail: &&Mail| match mail {
        Mail::Message(message) => of(&message.class()),
        Mail::Signal(_) => false,
    };
    mailbox.waiting().filter(weighs).count()
}

fn drivers_hold(node: NodeIndex, boot: &Boot, found: &mut Findings) {
    let transport = &boot.drivers.transport;
    let excess = transport.stream_excess();
    let (unheard, early, gone) = transport.crowds();
    let commits = boot.drivers.store.commits();
    let client = boot.drivers.gateway.waiting_max();
    let queues = [
        (excess, 0, "bytes too many wait at one end of a stream"),
        (unheard, EARLY_MAX, "frames wait for a session to speak"),
        (early, EARLY_MAX, "packets wait for the answer to a dial"),
        (gone, LINKS_GONE_MAX, "links are remembered"),
        (commits, COMMITS_MAX, "commits wait for the disk"),
        (client, CLIENT_BYTES_MAX, "bytes wait for a client"),
    ];
    let engines = boot.drivers.engines.values().flat_map(|engine| {
        [
            (engine.jobs(), ENGINE_JOBS_MAX, "jobs are at an engine"),
            (engine.untold(), COMMANDS_MAX, "commands wait for an engine"),
        ]
    });
    for (waits, most, what) in queues.into_iter().chain(engines) {
        if waits > most {
            found.report(node, format!("{waits} {what}, where {most} may"));
        }
    }
}

fn tables_hold(world: &World, node: NodeIndex, who: Address, found: &mut Findings) {
    let limits = tables(who);
    if limits.is_empty() {
        return;
    }
    let Some(view) = world.view(node, who) else {
        return;
    };
    for (table, most) in limits {
        let shown = view.facts.iter().find(|(name, _)| name == table);
        match shown.and_then(|(_, count)| count.parse::<usize>().ok()) {
            Some(count) if count <= *most => {}
            Some(count) => {
                let what = format!("{who} has {count} {table}, where {most} may be");
                found.report(node, what);
            }
            None => found.report(node, format!("{who} does not show its {table}")),
        }
    }
}

/// The tables that an actor shows, and the most entries of each.
const fn tables(who: Address) -> &'static [(&'static str, usize)] {
    match who {
        Address::Roster(_) => &[("members", 16_384), ("dials", 8)],
        Address::GossipStore(_) => &[("records", 278_528), ("neighbours", 1_024)],
        // Streams that an earlier incarnation requested may still open beside those of this one.
        Address::Session(..) => &[("links", 4), ("jobs here", 1_024), ("jobs there", 2_048)],
        // Every simulated node is configured so.
        Address::Worker(_) => &[("active", 16), ("queued", 64)],
        Address::Router => &[("providers", 32_768), ("models", 256), ("waiting", 1_024)],
        Address::Proxy(_) => &[("tokens", 131_072), ("providers", 16)],
        Address::Observer => &[("facts", 16_384), ("children", 16_384)],
        Address::Signaler(_) => &[("called", 64), ("answered", 64)],
        Address::Store
        | Address::Transport
        | Address::Stream(_)
        | Address::Engine(_)
        | Address::Scheduler(_)
        | Address::Gateway
        | Address::Control
        | Address::Publisher(_)
        | Address::Nostr(_)
        | Address::LendingStore
        | Address::IdleProbe
        | Address::AccessStore
        | Address::Fetcher
        | Address::SplitStore
        | Address::StageRunner
        | Address::Monitor
        | Address::Lan
        | Address::ModelStore => &[],
        Address::Downloader => &[("downloads", 16), ("pieces", 8 * 24)],
        Address::Splitter => &[("models", 1)],
        Address::Exchange => &[("peers", 1_024), ("monitors", 400_000)],
        Address::App(_) => &[("open", 4_096)],
        Address::Access => &[("waiting", 256), ("browsers", 64), ("phones", 16)],
        Address::Steward => &[("changes", 64)],
        Address::Waker => &[("waking", 256)],
        Address::Locator => &[("lost", 64)],
        Address::StageHost => &[("loans", 64)],
        Address::Library => &[("models", 256), ("tasks", 1_024)],
        Address::Lender => &[("waiting", 8_192)],
    }
}
