//! Every mailbox, driver queue and table exposed by an actor stays within its limit.
//!
//! Covered: messages and bytes in mailboxes; transport buffers for streams, new links and pending
//! dials; remembered closed links; pending disk commits; text buffered for slow clients; engine
//! jobs and commands queued for a stalled engine; and the tables in [`tables`], as reported to the
//! console.
//!
//! State that actors do not expose is not covered; its owner asserts the limits after every step.
//! This includes messages and bytes parked for a restart (the switchboard, asserted via
//! [`super::supervision`]); a roster's in-flight writes, tickets, revocations, shares of indirectly
//! learned members, contacts and links per session; a session's closed links and pending roster
//! updates; a worker's networks and neighbours; and a request's exclusions, attempts, pace and
//! held-back text. A roster limits only the handshakes that it starts, not those added by crashed
//! sessions. The real endpoint and server limit streams per peer and open requests; the simulated
//! ones leave that to the workload.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use crate::node::{Boot, Mailbox};
use crate::world::World;
use kernel::Mail;
use messages::{Address, Class};
use std::collections::BTreeSet;

/// An engine's job limit: its worker's slots, plus as many jobs with pending cancellations.
const ENGINE_JOBS_MAX: usize = 2 * 16;
/// The command limit for a stalled engine: its mailbox capacity.
const COMMANDS_MAX: usize = 2 * 8_192;
/// The limit on pending disk commits.
const COMMITS_MAX: usize = 1_024;
/// The bytes buffered per client: the data in flight plus the data queued behind it.
const CLIENT_BYTES_MAX: usize = 2 * (8 << 20);
/// The limit on frames buffered before a link's session first sends, and on packets buffered for a
/// pending dial.
const EARLY_MAX: usize = 16;
/// The limit on remembered closed links.
const LINKS_GONE_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Queues {
    /// Actors that processed an input during this event.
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
    // Signals bypass the mailbox limit, since each responds to the actor's own watch or message.
    // Replying in one burst to a full mailbox of requests from dead senders yields one signal each,
    // and as many again for requests accepted in the meantime.
    if mailbox.mail.len() > room {
        let signal = |mail: &&Mail| matches!(mail, Mail::Signal(_));
        let signals = mailbox.waiting().filter(signal).count();
        let messages = mailbox.waiting().count() - signals;
        if messages > room || signals > 2 * room {
            let what = format!("{messages} messages and {signals} signals wait for {who}");
            found.report(node, what);
        }
    }
    // A single oversized message is allowed if the mailbox has no other of its class.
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

/// The number of queued messages of a class.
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

/// The tables that an actor exposes, with their size limits.
const fn tables(who: Address) -> &'static [(&'static str, usize)] {
    match who {
        Address::Roster(_) => &[("members", 16_384), ("dials", 8)],
        Address::GossipStore(_) => &[("records", 278_528), ("neighbours", 1_024)],
        // Streams requested by a previous incarnation may still open alongside the current ones.
        Address::Session(..) => &[("links", 4), ("jobs here", 1_024), ("jobs there", 2_048)],
        // All simulated nodes use these limits.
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
        Address::Downloader => &[("downloads", 16), ("pieces", 9 * 24)],
        Address::Splitter => &[("models", 1)],
        Address::Exchange => &[("peers", 1_024), ("monitors", 400_000)],
        Address::App(_) => &[("open", 4_096)],
        Address::Access => &[("waiting", 256), ("browsers", 64), ("phones", 16)],
        Address::Steward => &[("changes", 64)],
        Address::Placer => &[("targets", 48)],
        Address::Waker => &[("waking", 256)],
        Address::Locator => &[("lost", 64)],
        Address::StageHost => &[("loans", 64)],
        Address::Library => &[("models", 256), ("tasks", 1_024)],
        Address::Lender => &[("waiting", 8_192)],
    }
}
