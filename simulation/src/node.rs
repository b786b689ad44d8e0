//! A simulated node with its switchboard, mailboxes, machines and drivers.

use crate::clock::NodeClock;
use crate::costs::{InputClass, input_of};
use crate::drivers::engine::{Device, Engine};
use crate::drivers::fetcher::Fetcher;
use crate::drivers::gateway::{Answer, Gateway};
use crate::drivers::lending::LendingDrivers;
use crate::drivers::model_store::ModelStore;
use crate::drivers::nostr::Clients;
use crate::drivers::processes::Processes;
use crate::drivers::stages::{StageRunner, split_store};
use crate::drivers::store::{Disk, Store};
use crate::drivers::transport::{DriverCtx, Transport};
use crate::event::{Event, NodeIndex, Time};
use crate::executor::{Executor, Outlet};
use crate::mesh::settings::Cause;
use crate::world::checking::Reasons;
use ed25519_dalek::{Signer as _, SigningKey};
use kernel::{
    Depth, Directory, Incarnation, Mail, Mono, Signal, Signed, Signer, Switchboard, admit,
};
use messages::ports::engine;
use messages::{
    Address, Class, DeviceId, Digest, MailboxLimits, Message, NodeId, RequestId, Signature,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

/// A simulated node. Its key and disk persist across reboots.
pub(crate) struct Node {
    pub(crate) index: NodeIndex,
    pub(crate) me: NodeId,
    pub(crate) signer: Arc<NodeKey>,
    pub(crate) disk: Disk,
    pub(crate) boots: u64,
    /// The current boot; `None` while the node is down.
    pub(crate) boot: Option<Boot>,
    /// Events deferred while the node is frozen; `None` while it is not.
    pub(crate) frozen: Option<Vec<Event>>,
    pub(crate) engines: Vec<Device>,
    /// The model on its first device, if that model is split.
    pub(crate) split: Option<messages::splitter::Model>,
    /// The node's clocks, which keep running while it is frozen or down.
    pub(crate) clock: NodeClock,
    /// The responses that clients received during earlier boots.
    pub(crate) past: BTreeMap<RequestId, Answer>,
    /// The world time of the last keyboard input, if the OS reports it.
    pub(crate) input: Option<(i64, Cause)>,
    /// Recorded diagnostics, if a test has enabled them.
    pub(crate) reasons: Option<Reasons>,
}

impl Node {
    /// Converts a monotonic instant of the current boot to world time.
    pub(crate) fn time_of(&self, at: Mono) -> Time {
        let started = self.boot.as_ref().map_or(0, |boot| boot.started);
        self.clock.time_of(started + at.0)
    }
}

pub(crate) struct Boot {
    pub(crate) number: u64,
    /// The node's monotonic clock reading at boot.
    pub(crate) started: u64,
    /// Incarnations that are being started.
    pub(crate) starting: BTreeSet<(Address, Incarnation)>,
    pub(crate) switchboard: Switchboard,
    pub(crate) executor: Box<dyn Executor>,
    pub(crate) mailboxes: Directory<Mailbox>,
    pub(crate) requests: u64,
    pub(crate) drivers: Drivers,
    /// The node's actors, if they run outside this world.
    pub(crate) outlet: Option<Box<dyn Outlet>>,
}

impl Boot {
    pub(crate) fn live(&self, who: Address) -> Option<Incarnation> {
        match &self.outlet {
            Some(outlet) => outlet.live(who),
            None => self.switchboard.live(who),
        }
    }

    /// Makes a leaf reachable.
    pub(crate) fn leaf_up(&mut self, leaf: Address) {
        if let Some(outlet) = &mut self.outlet {
            outlet.leaf_up(leaf);
        } else {
            let incarnation = self.switchboard.leaf_up(leaf);
            self.mailboxes.insert(leaf, Mailbox::new(leaf, incarnation));
        }
    }
}

#[derive(Default)]
pub(crate) struct Drivers {
    pub(crate) transport: Transport,
    pub(crate) store: Store,
    pub(crate) gateway: Gateway,
    pub(crate) nostr: Clients,
    pub(crate) lending: LendingDrivers,
    pub(crate) access: crate::drivers::access::AccessStore,
    pub(crate) models: ModelStore,
    pub(crate) fetcher: Fetcher,
    pub(crate) stages: StageRunner,
    pub(crate) engines: BTreeMap<DeviceId, Engine>,
    pub(crate) processes: Processes,
    /// The members whose beacons the node listens for.
    pub(crate) listens_to: Vec<NodeId>,
}

#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(crate) incarnation: Incarnation,
    pub(crate) limits: MailboxLimits,
    pub(crate) depth: Depth,
    pub(crate) mail: VecDeque<Mail>,
    /// Whether the next input is already scheduled.
    pub(crate) scheduled: bool,
    /// Whether the front message or signal is being processed, and so does not count as queued.
    begun: bool,
    /// If an expired deadline is pending, the number of messages and signals ahead of it.
    pub(crate) woken: Option<usize>,
    /// The earliest scheduled wake-up.
    pub(crate) armed: Option<Mono>,
    pub(crate) deadline: Option<Mono>,
    /// Whether the incarnation exits once its mailbox is empty.
    pub(crate) draining: bool,
}

/// The mailbox depth that one signal occupies.
const SIGNAL: Depth = Depth::of(&Class::Control);

impl Node {
    /// Allocates a request id that is unique within this boot.
    pub(crate) fn next_request(&mut self) -> RequestId {
        let n = self.boot.as_mut().map_or(0, |boot| {
            boot.requests += 1;
            boot.requests
        });
        RequestId {
            boot: self.boots,
            n,
        }
    }
}

impl Mailbox {
    pub(crate) fn new(who: Address, incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            limits: who.profile().mailbox,
            depth: Depth::default(),
            mail: VecDeque::new(),
            scheduled: false,
            begun: false,
            woken: None,
            armed: None,
            deadline: None,
            draining: false,
        }
    }

    /// Enqueues a message or signal. Returns the message if the mailbox is full.
    pub(crate) fn enter(&mut self, mail: Mail) -> Result<(), Box<Message>> {
        let Mail::Message(message) = mail else {
            self.depth += SIGNAL;
            self.mail.push_back(mail);
            return Ok(());
        };
        let class = message.class();
        if admit(&class, self.depth, self.limits).is_err() {
            return Err(Box::new(message));
        }
        if let Class::Coalesce(_) = &class {
            let is_older =
                |mail: &&mut Mail| matches!(mail, Mail::Message(of) if of.class() == class);
            let mut waiting = self.mail.iter_mut().skip(usize::from(self.begun));
            if let Some(older) = waiting.find(is_older) {
                *older = Mail::Message(message);
                return Ok(());
            }
        }
        self.depth += Depth::of(&class);
        self.mail.push_back(Mail::Message(message));
        Ok(())
    }

    /// The queued messages and signals, excluding the one being processed.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Mail> {
        self.mail.iter().skip(usize::from(self.begun))
    }

    pub(crate) fn has_next(&self) -> bool {
        self.woken == Some(0) || !self.mail.is_empty()
    }

    /// Starts processing the next input and returns its class. From then on it does not count as
    /// queued and cannot be coalesced.
    fn begin(&mut self) -> Option<InputClass> {
        if self.woken == Some(0) {
            return Some(InputClass::Deadline);
        }
        let mail = self.mail.front()?;
        self.begun = true;
        self.depth -= depth_of(mail);
        Some(match mail {
            Mail::Message(message) => input_of(&message.class()),
            Mail::Signal(_) => InputClass::Signal,
        })
    }

    /// Marks the next input as scheduled, unless it already is. Returns its class, which is
    /// arbitrary if steps take no time.
    pub(crate) fn call(&mut self, takes_time: bool) -> Option<InputClass> {
        if std::mem::replace(&mut self.scheduled, true) {
            return None;
        }
        let begun = if takes_time { self.begin() } else { None };
        Some(begun.unwrap_or(InputClass::Control))
    }

    /// Consumes the deadline if it is the next input, and returns whether it was.
    pub(crate) fn take_deadline(&mut self) -> bool {
        self.woken.take_if(|before| *before == 0).is_some()
    }

    pub(crate) fn take(&mut self) -> Option<Mail> {
        let mail = self.mail.pop_front()?;
        self.woken = self.woken.map(|before| before - 1);
        if !std::mem::take(&mut self.begun) {
            self.depth -= depth_of(&mail);
        }
        Some(mail)
    }

    /// Queues an expired deadline behind the pending messages and signals.
    pub(crate) fn wake(&mut self) {
        self.woken.get_or_insert(self.mail.len());
    }
}

fn depth_of(mail: &Mail) -> Depth {
    match mail {
        Mail::Message(message) => Depth::of(&message.class()),
        Mail::Signal(_) => SIGNAL,
    }
}

impl Drivers {
    /// Dispatches a message or signal to a driver or a leaf.
    pub(crate) fn take(
        &mut self,
        disk: &mut Disk,
        to: Address,
        mail: Mail,
        ctx: &mut DriverCtx<'_>,
    ) {
        match mail {
            Mail::Message(Message::Transport(command)) => self.transport.command(command, ctx),
            Mail::Message(Message::Stream(stream, command)) => {
                self.transport.stream_command(stream, command, ctx);
            }
            Mail::Message(Message::Store(command)) => self.store.command(disk, command, ctx.out),
            Mail::Message(Message::Gateway(command)) => {
                self.gateway.command(ctx.now, command, ctx.out);
                self.gateway.answer_chats(ctx.out);
            }
            Mail::Message(Message::Nostr(network, command)) => {
                self.nostr.command(network, command, ctx.out);
            }
            Mail::Message(Message::Engine(_, engine::Command::Processes(command))) => {
                self.processes.command(command, ctx.out)
            }
            Mail::Message(Message::Engine(device, command)) => {
                if let Some(engine) = self.engines.get_mut(&device) {
                    engine.command(ctx.now, command, ctx.out);
                }
            }
            Mail::Message(Message::LendingStore(command)) => {
                self.lending.command(disk, command, ctx.out);
            }
            Mail::Message(Message::AccessStore(command)) => {
                self.access.command(disk, command, ctx.out)
            }
            Mail::Message(Message::IdleProbe(_)) => self.lending.measure(ctx.out),
            Mail::Message(Message::ModelStore(command)) => {
                self.models.command(disk, command, ctx.out);
            }
            Mail::Message(Message::Fetcher(command)) => {
                self.fetcher.command(disk, command, ctx.out)
            }
            Mail::Message(Message::SplitStore(command)) => split_store(disk, command, ctx.out),
            Mail::Message(Message::StageRunner(command)) => {
                self.stages.command(disk, command, ctx.out);
            }
            Mail::Message(_) => {}
            // The other drivers ignore signals.
            Mail::Signal(signal) => {
                if let Address::Stream(stream) = to {
                    self.transport.stream_signal(stream, &signal, ctx);
                } else if to == Address::Transport {
                    self.transport.signal(signal, ctx);
                } else if to == Address::Gateway {
                    self.gateway.signal(ctx.now, &signal, ctx.out);
                    if let Signal::Down {
                        who: Address::App(actor),
                        ..
                    } = signal
                    {
                        self.gateway.cancel_chats(actor, None, ctx.out);
                    }
                    self.gateway.answer_chats(ctx.out);
                } else if let Address::Engine(device) = to
                    && let Some(engine) = self.engines.get_mut(&device)
                {
                    engine.signal(&signal, ctx.out);
                }
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct NodeKey {
    pub(crate) key: SigningKey,
    /// Signature verification cache, shared because all nodes verify the same signatures.
    pub(crate) checked: Arc<Mutex<BTreeMap<Digest, bool>>>,
}

impl Signer for NodeKey {
    fn node(&self) -> NodeId {
        NodeId(self.key.verifying_key().to_bytes())
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        Signature::from_bytes(&self.key.sign(bytes).to_bytes())
    }

    /// Any node can sign with the household network's key; rosters do so only if they are owners.
    fn sign_as(&self, key: NodeId, bytes: &[u8]) -> Option<Signature> {
        if key == self.node() {
            return Some(self.sign(bytes));
        }
        let network = SigningKey::from_bytes(&HOUSEHOLD_SECRET);
        let is_its = network.verifying_key().to_bytes() == key.0;
        is_its.then(|| Signature::from_bytes(&network.sign(bytes).to_bytes()))
    }

    fn verify(&self, signed: &Signed<'_>, check: fn(&Signed<'_>) -> bool) -> bool {
        let parts: [&[u8]; 3] = [signed.key, &signed.signature.to_bytes(), signed.bytes];
        let what = Digest::of("simulated check", &parts);
        let checked = self.checked.lock();
        let mut checked = checked.unwrap_or_else(PoisonError::into_inner);
        if checked.len() >= CHECKED_MAX {
            checked.clear();
        }
        *checked.entry(what).or_insert_with(|| check(signed))
    }
}

/// The cache capacity: three entries for each of 100,000 nodes, about 30 MiB.
const CHECKED_MAX: usize = 300_000;
pub(crate) const HOUSEHOLD_SECRET: [u8; 32] = [46; 32];
