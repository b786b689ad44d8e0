//! The driver and network part of the main loop.

use super::World;
use super::crashes::whole;
use crate::checkers::Seen;
use crate::drivers::DriverOut;
use crate::drivers::engine::Engine;
use crate::drivers::fetcher::Fetcher;
use crate::drivers::fetcher::Numbered;
use crate::drivers::gateway::actor_chats;
use crate::drivers::nostr::key_of;
use crate::drivers::processes::DEVICE;
use crate::drivers::stage_links::StageLinks;
use crate::drivers::stages::StageRunner;
use crate::drivers::store::{Disk, Store};
use crate::drivers::transport::DriverCtx;
use crate::event::{Driven, NodeIndex, Occurrence, Time};
use crate::mesh::settings::has_setting;
use crate::network::{Liveness, Packet};
use crate::node::Drivers;
use kernel::{Exit, Incarnation, Mail, Source};
use messages::gossip_store::Setting;
use messages::ports::stage_link::Link;
use messages::ports::{engine, processes};
use messages::wire::files::FileAnswer;
use messages::wire::files::{FileQuestion, PieceId};
use messages::{Address, Call, Label, Message, Micros, NostrKey, downloader, network_of};
use std::mem::take;

/// The retry interval for stage frames while the peer is unreachable.
const RESEND_US: Time = 100_000;

impl World {
    pub(crate) fn drive_mail(&mut self, node: NodeIndex, to: Address, mail: Mail) {
        self.driver_changes(node);
        if let Mail::Message(message) = &mail {
            self.hear(node, message);
        }
        if let Mail::Message(Message::Engine(
            _,
            engine::Command::Processes(processes::Command::Restart(_)),
        )) = &mail
        {
            self.show(node, &Seen::Planned(to));
        }
        self.show(node, &Seen::Takes(to, &mail));
        if let Mail::Message(Message::Gateway(command)) = &mail
            && let Some((key, chat, streamed)) = actor_chats::asked_by(command)
        {
            let (now, place) = (self.now(node).wall, &mut self.nodes[node]);
            let seed = actor_chats::seed_of(&chat, place.next_request(), place.me, now);
            return self.with_drivers(node, |it, _, ctx| {
                it.gateway
                    .begin_chat(ctx.now, (key, streamed), seed, ctx.out);
            });
        }
        let place = &mut self.nodes[node];
        if let (Address::IdleProbe, Some((at, _)), Some(boot)) = (to, place.input, &mut place.boot)
        {
            let since = Micros(self.time.cast_signed().abs_diff(at));
            boot.drivers.lending.sample.since_input = Some(since);
        }
        if let Mail::Message(Message::Lan(command)) = mail {
            return self.drive_lan(node, command);
        }
        self.with_drivers(node, |drivers, disk, ctx| drivers.take(disk, to, mail, ctx));
    }

    /// Calls `act` on a node's drivers, if the node is up, and applies their output.
    pub(crate) fn with_drivers(
        &mut self,
        node: NodeIndex,
        act: impl FnOnce(&mut Drivers, &mut Disk, &mut DriverCtx<'_>),
    ) {
        let mut out = take(&mut self.spare.out);
        let place = &mut self.nodes[node];
        if let Some(boot) = &mut place.boot {
            let mut ctx = DriverCtx {
                now: self.time,
                network: &mut self.network,
                out: &mut out,
            };
            act(&mut boot.drivers, &mut place.disk, &mut ctx);
        }
        self.carry_out(node, out);
    }

    pub(super) fn drive(&mut self, node: NodeIndex, what: Driven) {
        self.driver_changes(node);
        if let Driven::Reads(request) = &what {
            self.show(node, &Seen::Reads(*request));
        }
        // A dead driver's pending events are dropped, like packets sent to a closed socket.
        let boot = self.nodes[node].boot.as_ref();
        if boot.is_none_or(|boot| boot.live(driver_of(&what)).is_none()) {
            return;
        }
        if let Driven::StageFlight(link) = what {
            return self.fly(node, link);
        }
        // The idle timer does not advance during suspend.
        let (clock, of_member) = (self.nodes[node].clock, self.answer_of_member(node, &what));
        self.with_drivers(node, |drivers, disk, ctx| {
            let transport = &mut drivers.transport;
            match what {
                Driven::Arrive(packet) => transport.arrive(*packet, ctx),
                Driven::Read(stream) => transport.deliver(stream, ctx),
                Driven::DialTimeout(connection) => transport.dial_again(connection, ctx),
                Driven::IdleCheck(connection) => {
                    let mut hears = ctx.network.hearing(ctx.now, connection, node);
                    if let Liveness::Nothing(since) = &mut hears {
                        *since += clock.missed(*since, ctx.now);
                    }
                    transport.check(connection, hears, ctx);
                }
                Driven::Sending(stream, until) => transport.job_arrives(stream, until, ctx),
                Driven::Decided(stream) => transport.decided_late(stream, ctx),
                Driven::StallCheck(connection) => transport.check_stalls(connection, ctx),
                Driven::Window(connection) => transport.window(connection, ctx),
                Driven::Resend(connection) => ctx.network.resend(ctx.now, connection, node),
                Driven::Punch(connection) => ctx.network.punch(ctx.now, connection),
                Driven::Path(connection) => transport.tell_path(connection, ctx),
                Driven::Engine(DEVICE, tick) => drivers.processes.tick(tick, ctx.out),
                Driven::Engine(device, tick) => {
                    if let Some(engine) = drivers.engines.get_mut(&device) {
                        engine.tick(ctx.now, tick, ctx.out);
                    }
                }
                Driven::Disk(tick) => drivers.store.tick(disk, tick, ctx.out),
                Driven::ModelStore(running) => {
                    drivers
                        .models
                        .finish(disk, *running, &mut drivers.processes, ctx.out)
                }
                Driven::Hub(job) => drivers.fetcher.receive(disk, job, ctx.out),
                Driven::MemberAnswers(question) => {
                    let refused = || FileAnswer::Refused(Label::truncated("it cannot be reached"));
                    let answer = of_member.unwrap_or_else(refused).into();
                    let answer = downloader::Input::Member(question, answer);
                    ctx.out
                        .tell(Address::Transport, Message::Downloader(answer));
                }
                Driven::StageFlight(_) => {}
                Driven::StageEnded(loan) => drivers.stages.on_ended(loan, ctx.out),
                Driven::Tells(driver, message) => ctx.out.tell(driver, *message),
                Driven::Reads(request) => drivers.gateway.reads(ctx.now, request, ctx.out),
                Driven::Called(key, call) => drivers.nostr.hear(key, call, ctx.out),
            }
        });
    }

    /// Delivers a stage link's queued frames to the peer.
    fn fly(&mut self, node: NodeIndex, link: Link) {
        let transport = self.nodes[node]
            .boot
            .as_ref()
            .map(|it| &it.drivers.transport);
        let Some((transport, id)) = transport.and_then(|it| Some((it, it.stages.peer(link)?)))
        else {
            return;
        };
        let peer = self.nodes.iter().position(|it| it.me == id);
        let mut is_taken = false;
        if let Some(peer) = peer.filter(|_| !transport.that_admit(id).is_empty()) {
            let there = &self.nodes[peer];
            let listens =
                (there.boot.as_ref()).is_some_and(|it| it.live(Address::Transport).is_some());
            let is_cut = self.network.is_cut(node, peer) || self.network.is_cut(peer, node);
            if is_cut || !listens || there.frozen.is_some() {
                return self.drive_at(self.time + RESEND_US, node, Driven::StageFlight(link));
            }
            let (me, mut flight) = (self.nodes[node].me, None);
            self.with_drivers(node, |it, _, ctx| {
                flight = it.transport.stages.depart(link, ctx.out)
            });
            self.driver_changes(peer);
            self.with_drivers(peer, |Drivers { transport, .. }, _, ctx| {
                let networks = transport.that_admit(me);
                is_taken =
                    flight.is_some_and(|it| transport.stages.arrive(me, networks, it, ctx.out));
            });
        }
        if !is_taken {
            self.with_drivers(node, |it, _, ctx| it.transport.stages.reset(link, ctx.out));
        }
    }

    /// File queries bypass the packet layer: a member replies if it is running and reachable.
    fn answer_of_member(&self, node: NodeIndex, what: &Driven) -> Option<FileAnswer> {
        let Driven::MemberAnswers(question) = what else {
            return None;
        };
        let peer = self.nodes.iter().find(|it| it.me == question.peer)?;
        let is_cut = self.network.is_cut(node, peer.index) || self.network.is_cut(peer.index, node);
        let answers = peer.boot.is_some() && peer.frozen.is_none() && !is_cut;
        let (FileQuestion::Files(id)
        | FileQuestion::Digests(PieceId { model: id, .. })
        | FileQuestion::Piece(PieceId { model: id, .. })) = question.about;
        let (model, disk) = (Numbered::with_id(id), &peer.disk);
        let shares = |model: Numbered| {
            let is_off = |network| has_setting(disk, network, &Setting::ShareFiles(false));
            let networks = peer
                .boot
                .iter()
                .flat_map(|it| it.drivers.transport.that_admit(self.nodes[node].me));
            model.is_on(disk) && !disk.lending.rules.is_paused && !networks.into_iter().all(is_off)
        };
        (answers && model.is_none_or(shares)).then(|| disk.downloads.answer(question.about, model))
    }

    /// Resets a driver's state for a new incarnation.
    pub(crate) fn renew_driver(&mut self, node: NodeIndex, at: Address, incarnation: Incarnation) {
        let place = &mut self.nodes[node];
        let Some(boot) = &mut place.boot else { return };
        let drivers = &mut boot.drivers;
        match at {
            Address::Transport => {
                self.network.renewed(self.time, node);
                drivers.transport = drivers.transport.renewed(node, incarnation.n);
                let delay = self.plan.net.path.latency.base.0;
                drivers.transport.stages = StageLinks::new(delay, incarnation.n);
            }
            Address::Fetcher => drivers.fetcher = Fetcher::default(),
            Address::Lan => drivers.listens_to.clear(),
            Address::StageRunner => drivers.stages = StageRunner::default(),
            Address::Store => drivers.store = Store::new(incarnation.n),
            // Clients keep what they have received, but their connections die with the server.
            Address::Gateway => drivers.gateway = take(&mut drivers.gateway).renewed(),
            Address::Nostr(network) => drop(drivers.nostr.0.remove(&network)),
            Address::Engine(DEVICE) => drivers.processes.renew(),
            Address::Engine(id) => {
                let device = place.engines.get(usize::from(id.0));
                let device = device.copied().unwrap_or_default();
                let loaded = self.time + self.plan.costs.of_load();
                let mut engine = Engine::new(id, device, loaded, incarnation.n);
                if let Some(model) = place.split.clone().filter(|_| id.0 == 0) {
                    engine.split(model);
                }
                drivers.engines.insert(id, engine);
            }
            Address::Stream(_)
            | Address::Control
            | Address::Steward
            | Address::Waker
            | Address::Placer
            | Address::Locator
            | Address::Exchange
            | Address::App(_)
            | Address::Monitor
            | Address::Worker(_)
            | Address::Scheduler(_)
            | Address::Roster(_)
            | Address::GossipStore(_)
            | Address::Session(..)
            | Address::Router
            | Address::Proxy(_)
            | Address::Observer
            | Address::Publisher(_)
            | Address::Signaler(_)
            | Address::Lender
            | Address::LendingStore
            | Address::IdleProbe
            | Address::Access
            | Address::AccessStore
            | Address::Library
            | Address::Downloader
            | Address::Splitter
            | Address::SplitStore
            | Address::StageHost
            | Address::ModelStore => {}
        }
    }

    pub(crate) fn carry_out(&mut self, node: NodeIndex, out: DriverOut) {
        #[cfg(test)]
        let out = self.tampered_out(node, out);
        let mut out = out;
        for leaf in out.leaves_up.drain(..) {
            self.show(node, &Seen::Leaf(leaf, true));
            if let Some(boot) = &mut self.nodes[node].boot {
                boot.leaf_up(leaf);
            }
        }
        for (from, effect) in out.effects.drain(..) {
            self.show(node, &Seen::Does(from, &effect));
            let Some(boot) = &self.nodes[node].boot else {
                return;
            };
            let (driver, number) = (whole(from), boot.number);
            let before = boot.live(driver);
            let incarnation = if driver == from {
                before
            } else {
                boot.live(from)
            };
            match incarnation {
                Some(incarnation) => {
                    let mut effects = take(&mut self.spare.effects);
                    effects.push(effect);
                    self.apply_step(node, (from, incarnation), effects);
                }
                None => self.apply_one(node, Source::World, effect),
            }
            let boot = self.nodes[node].boot.as_ref();
            let boot = boot.filter(|boot| boot.number == number);
            if before.is_some() && boot.is_none_or(|boot| boot.live(driver) != before) {
                // The driver crashed between two effects. Drop the rest, and clean up the streams
                // that it released.
                self.leaves_gone(node, out.leaves_down);
                return self.schedule_network();
            }
        }
        self.leaves_gone(node, take(&mut out.leaves_down));
        for packet in out.packets.drain(..) {
            self.show(packet.from, &Seen::Sends(&packet));
            self.network.send(self.time, packet);
        }
        for connection in out.forgotten.drain(..) {
            self.network.let_go(self.time, connection, node);
        }
        self.schedule_network();
        for (to, call) in out.calls.drain(..) {
            self.deliver_call(node, to, call);
        }
        for (after, what) in out.later.drain(..) {
            self.drive_at(self.time + after, node, what);
        }
        let power_fails = take(&mut out.power_fails);
        self.spare.out = out;
        if power_fails {
            self.lose_power(node);
        }
    }

    pub(crate) fn send(&mut self, packets: Vec<Packet>) {
        for packet in packets {
            self.show(packet.from, &Seen::Sends(&packet));
            self.network.send(self.time, packet);
        }
        self.schedule_network();
    }

    /// Schedules a packet's arrival.
    pub(crate) fn deliver(&mut self, at: Time, packet: Packet) {
        self.drive_at(at, packet.to, Driven::Arrive(Box::new(packet)));
    }

    fn drive_at(&mut self, at: Time, node: NodeIndex, what: Driven) {
        self.schedule(at, node, Occurrence::Driven(what));
    }

    pub(crate) fn schedule_network(&mut self) {
        let mut arrivals = take(&mut self.network.arrivals);
        for (at, packet) in arrivals.drain(..) {
            self.deliver(at, packet);
        }
        self.network.arrivals = arrivals;
        for (at, node, what) in take(&mut self.network.timers) {
            self.drive_at(at, node, what);
        }
    }

    /// Forwards a call through the Nostr relay, if any, to the node with this key. A community
    /// relay gives each side the other's address.
    fn deliver_call(&mut self, from: NodeIndex, to: NostrKey, call: Box<Call>) {
        let relay = self.plan.nostr.filter(|relay| !relay.is_gone);
        let receiver = self.nodes.iter().position(|node| key_of(node.me) == to);
        let (Some(relay), Some(receiver)) = (relay, receiver) else {
            return;
        };
        let at = self.time + 2 * relay.delay;
        if !relay.is_community {
            let key = key_of(self.nodes[from].me);
            return self.drive_at(at, receiver, Driven::Called(key, call));
        }
        let mut nodes = self.nodes.iter().map(|node| node.me);
        let owner = nodes.find(|node| network_of(*node, "") == call.network);
        let called = self.nodes[receiver].boot.as_ref();
        let place = called.and_then(|boot| boot.drivers.nostr.0.get(&call.network)?.clone());
        if let (Some(owner), Some(addrs)) = (owner, place) {
            let answer = Call {
                from: call.to,
                to: call.from,
                answers: true,
                addrs,
                introduction: None,
                ..*call
            };
            let key = key_of(owner);
            self.drive_at(at, receiver, Driven::Called(key, call));
            self.drive_at(at, from, Driven::Called(key, Box::new(answer)));
        }
    }

    fn leaves_gone(&mut self, node: NodeIndex, leaves: Vec<(Address, Exit)>) {
        for (leaf, exit) in leaves {
            self.show(node, &Seen::Leaf(leaf, false));
            let boot = self.nodes[node].boot.as_ref();
            let incarnation = boot.and_then(|boot| boot.live(leaf));
            if let Some(incarnation) = incarnation {
                self.exited(node, (leaf, incarnation), exit);
            }
        }
    }
}

fn driver_of(what: &Driven) -> Address {
    match what {
        Driven::Arrive(_)
        | Driven::Read(_)
        | Driven::DialTimeout(_)
        | Driven::IdleCheck(_)
        | Driven::Sending(..)
        | Driven::Decided(_)
        | Driven::StallCheck(_)
        | Driven::Window(_)
        | Driven::Resend(_)
        | Driven::Punch(_)
        | Driven::MemberAnswers(_)
        | Driven::StageFlight(_)
        | Driven::Path(_) => Address::Transport,
        Driven::Hub(_) => Address::Fetcher,
        Driven::StageEnded(_) => Address::StageRunner,
        Driven::Tells(driver, _) => *driver,
        Driven::Engine(device, _) => Address::Engine(*device),
        Driven::Disk(_) => Address::Store,
        Driven::ModelStore(_) => Address::ModelStore,
        Driven::Reads(_) => Address::Gateway,
        Driven::Called(_, call) => Address::Nostr(call.network),
    }
}
