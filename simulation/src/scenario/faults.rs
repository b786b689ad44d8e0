//! Injects faults into the world, with one match arm per schema variant.

use super::file::fault::{Actor, Bytes, Fall, Fault, Fill, PathPart, Publish, Streams};
use super::run::{Asked, Run};
use super::values::{Span, Who};
use crate::checkers::Seen;
use crate::hostile::Forged;
use crate::{ClientId, DiskFault, EngineFault, Mesh};
use kernel::Entropy;
use kernel::scripted::ANSWER_TOKENS;
use messages::gossip_store::{AdminRequest, Setting};
use messages::lending::Change;
use messages::library::Request;
use messages::{Accepting, Address, DeviceId, downloader};
use std::mem::replace;

impl Run<'_> {
    /// Injects a fault. Returns whether it had any effect.
    #[expect(clippy::too_many_lines, reason = "an arm for each fault")]
    pub(crate) fn strike(&mut self, fault: &Fault) -> bool {
        self.remember(fault);
        self.note(fault);
        self.mesh.world.show(0, &Seen::Fault);
        match fault {
            Fault::Kill(node) => self.on(node, Mesh::is_up, Mesh::kill),
            Fault::Close(node) => self.on(node, Mesh::is_up, Mesh::close),
            Fault::Start(node) => self.on(node, is_down, Mesh::start),
            Fault::Freeze(node) => self.put(node, runs, Mesh::freeze),
            Fault::Suspend(node) => self.on(node, runs, Mesh::suspend),
            Fault::Thaw(node) => self.on(node, stands_still, Mesh::thaw),
            Fault::Wedge(node) => self.wedge(node, true),
            Fault::Unwedge(node) => self.wedge(node, false),
            Fault::Unload(node) => self.on(node, has_engine, Mesh::unload),
            Fault::Loading(node) => self.on(node, has_engine, Mesh::report_loading),
            Fault::Revoke(node) => self.revoke(node),
            Fault::Remove { node, keeps } => self.remove(node, keeps),
            Fault::Busy { node, late } => self.busy(node, *late),
            Fault::Drain(node) => self.on(node, stays, Mesh::drain),
            Fault::Cut { between, and } => self.cut(between, and) | self.cut(and, between),
            Fault::CutOneWay { from, to } => self.cut(from, to),
            Fault::Clog { from, to, lasts } => self.clog(from, to, *lasts),
            Fault::Path { from, to, is } => self.path_becomes(from, to, is),
            // A node that is down boots with the new address.
            Fault::Rebind(node) => self.on(node, always, Mesh::rebind),
            Fault::Heal => self.heal(),
            Fault::Reset { between, and } => self.reset(between, and),
            Fault::StopReading { node, from } => self.read(node, from, false),
            Fault::ReadAgain { node, from } => self.read(node, from, true),
            Fault::KillActor { node, actor } => self.kill_actor(node, actor),
            Fault::Fill(fill) => self.fill(fill),
            Fault::Fall(fall) => self.fall(fall),
            Fault::HangUp(of) => self.clients(of, Mesh::hang_up),
            Fault::SlowReader { of, bytes_per_sec } => self.clients(of, |mesh, client| {
                mesh.slow_reader(client, *bytes_per_sec);
            }),
            Fault::ClockAhead { node, by } => self.jump(node, by.signed()),
            Fault::ClockBack { node, by } => self.jump(node, -by.signed()),
            Fault::Drift { node, ppm } => self.on(node, always, |mesh, at| mesh.drift(at, *ppm)),
            Fault::Disk { node, is } => self.disk(node, *is),
            Fault::Engine { node, is } => self.engine(node, *is),
            Fault::Garbage(bytes) => self.garbage(bytes),
            Fault::Streams(streams) => self.streams(streams),
            Fault::StaleMessages(node) => self.at(node, |mesh, at| mesh.stale_messages(at) > 0),
            Fault::Tokens { of, how } => self.tokens(of, *how),
            Fault::Publish(of) => self.publish(of),
            Fault::Withdraw { node, about, ids } => self.on(node, Mesh::is_up, |mesh, at| {
                mesh.publish(at, *about, 0..*ids, None);
            }),
            Fault::Share { node, on } => self.on(node, runs, |mesh, at| mesh.share(at, *on)),
            Fault::Standby { node, on } => self.on(node, runs, |mesh, at| mesh.standby(at, *on)),
            Fault::Record { from, to, of, how } => {
                self.between(from, to, |mesh, pair| mesh.forge_record(pair, *of, *how))
            }
            Fault::LoseUpdates(lost) => self.mesh.lose_updates(*lost),
            Fault::RelayGone(gone) => self.mesh.relay_gone(*gone),
            Fault::RelayRefuses(node) => self.on(node, always, Mesh::relay_refuses),
            Fault::NostrGone(gone) => self.mesh.nostr_gone(*gone),
            Fault::Introduce { from, to } => self.between(from, to, Mesh::introduce),
            Fault::FalseOffers { from, to, count } => {
                self.between(from, to, |mesh, pair| mesh.false_offers(pair, *count))
            }
            Fault::Misbehave { from, to, by } => {
                self.between(from, to, |mesh, pair| mesh.misbehave(pair, *by))
            }
            Fault::Rows { node, of } => self.on(node, is_down, |mesh, at| mesh.add_rows(at, *of)),
            Fault::Ticket(node) => self.on(node, Mesh::is_up, Mesh::ask_for_ticket),
            Fault::Accepting { node, is } => self.accept(node, *is),
            Fault::Pause(node) => self.on(node, Mesh::is_up, |mesh, at| mesh.pause(at, true)),
            Fault::Resume(node) => self.on(node, Mesh::is_up, |mesh, at| mesh.pause(at, false)),
            Fault::Limit { node, requests } => self.limit(node, *requests),
            Fault::AtOnce { node, requests } => self.change(node, Change::AtOnce(*requests)),
            Fault::Wakeable { node, on } => self.change(node, Change::Wake(*on)),
            Fault::LocalSearch { node, on } => self.change(node, Change::LocalSearch(Some(*on))),
            Fault::Set { node, to } => self.on(node, Mesh::is_up, |mesh, at| mesh.choose(at, to)),
            Fault::Input { node, ago } => self.on(node, always, |mesh, at| mesh.input(at, ago.0)),
            Fault::PutModel {
                node,
                path,
                weights,
                gib,
            } => self.at(node, |mesh, at| {
                mesh.put_model(at, path, *weights, *gib);
                true
            }),
            Fault::DeleteModel { node, path } => {
                self.at(node, |mesh, at| mesh.delete_model(at, path))
            }
            Fault::LoadModel { node, model } => {
                self.ask_library(node, Request::Load(model.clone()))
            }
            Fault::UnloadModel { node, model } => {
                self.ask_library(node, Request::Unload(model.clone()))
            }
            Fault::WantModel { node, model } => {
                self.ask_library(node, Request::Offer(model.clone()))
            }
            Fault::Process { node, model, is } => self.at(node, |mesh, at| {
                mesh.strike_processes(
                    at,
                    |it| model.as_ref().is_none_or(|name| *name == it.name),
                    *is,
                )
            }),
            Fault::User { node, does } => self.at(node, |mesh, at| mesh.act(at, does)),
            Fault::Download { node, model } => {
                self.ask_downloader(node, &downloader::Request::Start(model.clone()))
            }
            Fault::ForgetDownload { node, model } => {
                self.ask_downloader(node, &downloader::Request::Forget(model.clone()))
            }
            Fault::Hub { node, is } => self.at(node, |mesh, at| {
                replace(&mut mesh.downloads_mut(at).hub, *is) != *is
            }),
            Fault::WrongFile(node) => self.at(node, |mesh, at| {
                !replace(&mut mesh.downloads_mut(at).gives_wrong_file, true)
            }),
            Fault::LendMemory { node, gib } => {
                self.on(node, Mesh::is_up, |mesh, at| mesh.lend_memory(at, *gib))
            }
            Fault::Permit { node, tool, mode } => self.at(node, |mesh, at| {
                mesh.is_up(at) && mesh.permit(at, tool, *mode)
            }),
            Fault::Edit { node, prompt, says } => self.at(node, |mesh, at| {
                mesh.is_up(at) && mesh.edit(at, prompt, says)
            }),
            Fault::Forget(node) => self.on(node, is_down, Mesh::forget),
            Fault::Copy(node) => self.on(node, always, Mesh::copy),
            Fault::Restore(node) => self.on(node, Mesh::can_restore, Mesh::restore),
            Fault::Crowd { node, around, ids } => {
                self.on(node, Mesh::is_up, |mesh, at| mesh.crowd(at, *around, *ids))
            }
        }
    }

    /// Records the facts about a fault that affect recovery.
    fn remember(&mut self, fault: &Fault) {
        if let Fault::Rebind(node) = fault {
            self.fault_history.moved.extend(self.find(node));
        }
        if let Fault::Forget(node) = fault
            && let Some(node) = self.find(node).filter(|node| !self.mesh.is_up(*node))
        {
            let has_expiry = self.mesh.world.plan.expires.contains_key(&node);
            if self.fault_history.revoked.remove(&node) || has_expiry {
                self.fault_history.invited_again.insert(node);
            }
        }
        self.fault_history.engines_stood |= makes_engines_stand(fault);
        self.fault_history.has_rules |= matches!(
            fault,
            Fault::Pause(_)
                | Fault::Limit { .. }
                | Fault::LendMemory { .. }
                | Fault::AtOnce { .. }
                | Fault::Wakeable { .. }
                | Fault::LocalSearch { .. }
                | Fault::Set { .. }
        );
        self.fault_history.has_model_files |= matches!(fault, Fault::PutModel { .. });
        self.fault_history.has_downloads |= matches!(fault, Fault::Download { .. });
        self.fault_history.has_streams |= matches!(fault, Fault::Streams(_));
    }

    /// Applies the fault to a node, if `who` currently resolves to one.
    fn at(&mut self, who: &Who, act: impl FnOnce(&mut Mesh, usize) -> bool) -> bool {
        let node = self.find(who);
        node.is_some_and(|node| act(&mut self.mesh, node))
    }

    /// Applies the fault to a node if it meets the condition.
    fn on(
        &mut self,
        who: &Who,
        able: impl FnOnce(&Mesh, usize) -> bool,
        act: impl FnOnce(&mut Mesh, usize),
    ) -> bool {
        let node = self.find(who).filter(|node| able(&self.mesh, *node));
        if let Some(node) = node {
            act(&mut self.mesh, node);
        }
        node.is_some()
    }

    /// Sets a node's state, which also applies at boot if the node is down. Returns whether this
    /// has an immediate effect.
    fn put(
        &mut self,
        who: &Who,
        changes: impl FnOnce(&Mesh, usize) -> bool,
        act: impl FnOnce(&mut Mesh, usize),
    ) -> bool {
        let Some(node) = self.find(who) else {
            return false;
        };
        let changes = changes(&self.mesh, node);
        act(&mut self.mesh, node);
        changes
    }

    /// Applies the fault to a pair of nodes, if both currently resolve.
    fn between(
        &mut self,
        from: &Who,
        to: &Who,
        act: impl FnOnce(&mut Mesh, (usize, usize)) -> bool,
    ) -> bool {
        let pair = self.find(from).zip(self.find(to));
        pair.is_some_and(|pair| act(&mut self.mesh, pair))
    }

    fn accept(&mut self, who: &Who, is: Accepting) -> bool {
        self.on(who, Mesh::is_up, |mesh, at| {
            mesh.ask_records(at, AdminRequest::Set(vec![Setting::Accepting(is)]));
        })
    }

    fn limit(&mut self, who: &Who, requests: Option<u64>) -> bool {
        self.on(who, Mesh::is_up, |mesh, at| mesh.limit(at, requests))
    }

    fn change(&mut self, who: &Who, change: Change) -> bool {
        self.on(who, Mesh::is_up, |mesh, at| {
            mesh.change_rules(at, vec![change])
        })
    }

    fn ask_library(&mut self, who: &Who, request: Request) -> bool {
        self.on(who, Mesh::is_up, |mesh, at| {
            mesh.ask_library(at, request.clone());
        })
    }

    fn ask_downloader(&mut self, who: &Who, request: &downloader::Request) -> bool {
        self.on(who, Mesh::is_up, |mesh, at| {
            mesh.ask_downloader(at, request.clone());
        })
    }

    fn wedge(&mut self, who: &Who, wedged: bool) -> bool {
        let able = |mesh: &Mesh, node| mesh.wedged(node).any(|is| is != wedged);
        self.on(who, able, |mesh, node| mesh.wedge(node, wedged))
    }

    fn busy(&mut self, who: &Who, Span(round): Span) -> bool {
        let able = |mesh: &Mesh, node| {
            let was = mesh.world.busy.get(&node).copied().unwrap_or(0);
            mesh.is_up(node) && was != round.0
        };
        self.put(who, able, |mesh, node| mesh.busy(node, round))
    }

    /// Cuts the paths in one direction. Returns whether any was not already cut.
    fn cut(&mut self, from: &[Who], to: &[Who]) -> bool {
        let (from, to) = (self.find_all(from), self.find_all(to));
        let any = pairs(&from, &to).any(|(a, b)| !self.mesh.world.network.is_cut(a, b));
        self.mesh.cut_one_way(&from, &to);
        any
    }

    fn clog(&mut self, from: &[Who], to: &[Who], lasts: Span) -> bool {
        let (from, to) = (self.find_all(from), self.find_all(to));
        self.mesh.clog(&from, &to, lasts.0);
        pairs(&from, &to).next().is_some()
    }

    fn path_becomes(&mut self, from: &[Who], to: &[Who], is: &PathPart) -> bool {
        let (from, to) = (self.find_all(from), self.find_all(to));
        let usual = self.mesh.world.plan.net.path.latency;
        self.mesh.set_path(&from, &to, is.model(usual));
        pairs(&from, &to).next().is_some()
    }

    fn revoke(&mut self, who: &Who) -> bool {
        let node = self.find(who);
        let Some(node) = node.filter(|node| is_member(&self.mesh, *node)) else {
            return false;
        };
        self.mesh.revoke(node);
        self.fault_history.revoked.insert(node);
        // A node that forgot the network has rejoined with its own ticket.
        let shares = |node: &usize| !self.mesh.forgot.contains_key(&self.mesh.id(*node));
        if self.mesh.world.plan.one_ticket && shares(&node) {
            let all = (1..self.nodes()).filter(shares);
            self.fault_history.revoked.extend(all);
        }
        true
    }

    fn remove(&mut self, who: &Who, keeps: &[Who]) -> bool {
        let (mesh, mut keeps) = (&self.mesh, self.find_all(keeps));
        let Some(node) = self.find(who).filter(|node| is_member(mesh, *node)) else {
            return false;
        };
        let revoked = &mut self.fault_history.revoked;
        revoked.insert(node);
        keeps.retain(|kept| *kept != mesh.owner && !revoked.contains(kept));
        if mesh.world.plan.one_ticket {
            revoked.extend((1..mesh.world.plan.nodes).filter(|it| !keeps.contains(it)));
        }
        self.mesh.remove(node, &keeps);
        true
    }

    fn heal(&mut self) -> bool {
        let any = self.mesh.world.network.faults.has_cuts();
        self.mesh.heal();
        any
    }

    fn reset(&mut self, one: &[Who], two: &[Who]) -> bool {
        let (one, two) = (self.find_all(one), self.find_all(two));
        let links = pairs(&one, &two).map(|(a, b)| self.mesh.reset_links(a, b));
        links.sum::<usize>() > 0
    }

    /// The addresses on a node that match this actor selector.
    pub(super) fn actors(&self, who: &Who, actor: &Actor) -> Vec<(usize, Address)> {
        let Some(node) = self.find(who) else {
            return Vec::new();
        };
        let all = self.mesh.addresses(node).into_iter();
        all.filter(|who| self.is_meant((node, *who), actor))
            .map(|who| (node, who))
            .collect()
    }

    fn is_meant(&self, (node, who): (usize, Address), actor: &Actor) -> bool {
        match actor {
            Actor::Store => matches!(who, Address::Store),
            Actor::Transport => matches!(who, Address::Transport),
            Actor::Engine => matches!(who, Address::Engine(_)),
            Actor::Worker => matches!(who, Address::Worker(_)),
            Actor::Roster => matches!(who, Address::Roster(_)),
            Actor::Records => matches!(who, Address::GossipStore(_)),
            Actor::Publisher => matches!(who, Address::Publisher(_)),
            Actor::Signaler => matches!(who, Address::Signaler(_)),
            Actor::Nostr => matches!(who, Address::Nostr(_)),
            Actor::Session => matches!(who, Address::Session(..)),
            Actor::Router => matches!(who, Address::Router),
            Actor::Request => matches!(who, Address::Proxy(_)),
            Actor::Gateway => matches!(who, Address::Gateway),
            Actor::Observer => matches!(who, Address::Observer),
            Actor::Lender => matches!(who, Address::Lender),
            Actor::LendingStore => matches!(who, Address::LendingStore),
            Actor::Access => matches!(who, Address::Access),
            Actor::AccessStore => matches!(who, Address::AccessStore),
            Actor::IdleProbe => matches!(who, Address::IdleProbe),
            Actor::Library => matches!(who, Address::Library),
            Actor::ModelStore => matches!(who, Address::ModelStore),
            Actor::Scheduler => matches!(who, Address::Scheduler(_)),
            Actor::Exchange => matches!(who, Address::Exchange),
            Actor::App(meant) => matches!(who, Address::App(name) if name.to_string() == *meant),
            Actor::Downloader => matches!(who, Address::Downloader),
            Actor::Fetcher => matches!(who, Address::Fetcher),
            Actor::Splitter => matches!(who, Address::Splitter),
            Actor::SplitStore => matches!(who, Address::SplitStore),
            Actor::StageHost => matches!(who, Address::StageHost),
            Actor::StageRunner => matches!(who, Address::StageRunner),
            Actor::Steward => matches!(who, Address::Steward),
            Actor::Placer => matches!(who, Address::Placer),
            Actor::Waker => matches!(who, Address::Waker),
            Actor::Locator => matches!(who, Address::Locator),
            Actor::Lan => matches!(who, Address::Lan),
            Actor::Any => !matches!(who, Address::Proxy(_) | Address::Stream(_)),
            Actor::EngineOf(device) => who == Address::Engine(DeviceId(*device)),
            Actor::WorkerOf(device) => who == Address::Worker(DeviceId(*device)),
            Actor::SessionWith(other) => {
                matches!(who, Address::Session(_, peer) if peer == self.mesh.id(*other))
            }
            Actor::RequestOf(name) => {
                let client = self.first(name).map(|asked| asked.client);
                client.is_some_and(|client| {
                    (node, who) == (client.node(), Address::Proxy(client.request()))
                })
            }
        }
    }

    /// A selector for this actor that is stable across runs.
    pub(crate) fn actor_at(&self, node: usize, who: Address) -> Option<Actor> {
        Some(match who {
            Address::Store => Actor::Store,
            Address::Transport => Actor::Transport,
            Address::Gateway => Actor::Gateway,
            Address::Router => Actor::Router,
            Address::Observer => Actor::Observer,
            Address::Lender => Actor::Lender,
            Address::LendingStore => Actor::LendingStore,
            Address::Access => Actor::Access,
            Address::AccessStore => Actor::AccessStore,
            Address::IdleProbe => Actor::IdleProbe,
            Address::Library => Actor::Library,
            Address::ModelStore => Actor::ModelStore,
            Address::Downloader => Actor::Downloader,
            Address::Fetcher => Actor::Fetcher,
            Address::Splitter => Actor::Splitter,
            Address::SplitStore => Actor::SplitStore,
            Address::StageHost => Actor::StageHost,
            Address::StageRunner => Actor::StageRunner,
            Address::Steward => Actor::Steward,
            Address::Placer => Actor::Placer,
            Address::Waker => Actor::Waker,
            Address::Locator => Actor::Locator,
            Address::Lan => Actor::Lan,
            Address::Scheduler(_) => Actor::Scheduler,
            Address::Exchange => Actor::Exchange,
            Address::App(name) => Actor::App(name.to_string()),
            Address::Roster(_) => Actor::Roster,
            Address::GossipStore(_) => Actor::Records,
            Address::Publisher(_) => Actor::Publisher,
            Address::Signaler(_) => Actor::Signaler,
            Address::Nostr(_) => Actor::Nostr,
            Address::Engine(device) => Actor::EngineOf(device.0),
            Address::Worker(device) => Actor::WorkerOf(device.0),
            Address::Session(_, peer) => Actor::SessionWith(self.mesh.index(peer)?),
            Address::Proxy(request) => {
                let its = |asked: &Asked| {
                    (asked.client.node(), asked.client.request()) == (node, request)
                };
                let mut asked = self.asked.iter();
                let (name, _) = asked.find(|(_, all)| all.first().is_some_and(its))?;
                Actor::RequestOf(name.clone())
            }
            Address::Stream(_) | Address::Control | Address::Monitor => return None,
        })
    }

    fn kill_actor(&mut self, who: &Who, actor: &Actor) -> bool {
        let found = self.actors(who, actor);
        let drawn = self.draw.below(found.len().max(1) as u64);
        let victim = usize::try_from(drawn).ok().and_then(|at| found.get(at));
        victim.is_some_and(|(node, who)| self.mesh.kill_actor(*node, *who))
    }

    fn fill(&mut self, fill: &Fill) -> bool {
        let found = self.actors(&fill.node, &fill.actor).into_iter();
        let filled = found.filter(|(node, who)| {
            let before = self.mesh.waiting_for(*node, *who);
            self.mesh.fill_actor(*node, *who, !fill.leaves_reserve);
            self.mesh.waiting_for(*node, *who) > before
        });
        filled.count() > 0
    }

    fn fall(&mut self, fall: &Fall) -> bool {
        let Some(actor) = &fall.actor else {
            let act = |mesh: &mut Mesh, node| mesh.kill_after_effects(node, fall.effects);
            return self.put(&fall.node, runs, act);
        };
        if *actor == Actor::Any {
            let act = |mesh: &mut Mesh, node| {
                mesh.kill_actor_after_effects(node, fall.effects, None);
            };
            return self.put(&fall.node, runs, act);
        }
        let victim = self.actors(&fall.node, actor).first().copied();
        if let Some((node, who)) = victim {
            self.mesh
                .kill_actor_after_effects(node, fall.effects, Some(who));
        }
        victim.is_some()
    }

    fn read(&mut self, node: &Who, from: &Who, reads: bool) -> bool {
        self.between(node, from, |mesh, (node, from)| {
            let was = mesh.world.network.faults.reads(from, node);
            mesh.read(node, from, reads);
            node != from && was != reads
        })
    }

    fn jump(&mut self, who: &Who, by_us: i64) -> bool {
        let able = |_: &Mesh, _| by_us != 0;
        self.on(who, able, |mesh, node| mesh.jump_clock(node, by_us))
    }

    fn disk(&mut self, who: &Who, fault: DiskFault) -> bool {
        let able = |mesh: &Mesh, node: usize| mesh.world.nodes[node].disk.fault != fault;
        self.on(who, able, |mesh, node| mesh.disk(node, fault))
    }

    fn engine(&mut self, who: &Who, fault: EngineFault) -> bool {
        self.put(who, has_engine, |mesh, node| mesh.engine(node, fault))
    }

    /// Applies the fault to the clients of all open requests with this name.
    fn clients(&mut self, name: &str, act: impl Fn(&mut Mesh, ClientId)) -> bool {
        let asked = self.asked.get(name).into_iter().flatten();
        let open = asked.filter(|asked| !asked.is_over(&self.mesh));
        let open: Vec<ClientId> = open.map(|asked| asked.client).collect();
        open.iter().for_each(|client| act(&mut self.mesh, *client));
        !open.is_empty()
    }

    fn garbage(&mut self, of: &Bytes) -> bool {
        let Some(pair) = self.find(&of.from).zip(self.find(&of.to)) else {
            return false;
        };
        let noise = match of.noise {
            Some(seed) => Entropy::from_number(seed).bytes(),
            None => self.draw.bytes(),
        };
        self.mesh.send_garbage(pair, of.bytes, noise)
    }

    fn streams(&mut self, of: &Streams) -> bool {
        let (count, tokens) = (of.count, of.tokens);
        self.between(&of.from, &of.to, |mesh, pair| {
            mesh.send_jobs(pair, count, tokens)
        })
    }

    fn tokens(&mut self, name: &str, how: Forged) -> bool {
        let length = |it: &Asked| it.tokens.unwrap_or(ANSWER_TOKENS);
        let asked = self.first(name);
        let asked = asked.map(|it| (it.client, (it.seed, length(it))));
        asked.is_some_and(|(client, text)| self.mesh.forge(client, text, how))
    }

    fn publish(&mut self, of: &Publish) -> bool {
        let times = of.bytes.div_ceil(of.value.len().max(1)).max(1);
        let value = of.value.repeat(times);
        self.on(&of.node, Mesh::is_up, |mesh, node| {
            let ids = of.first..of.first + of.ids;
            mesh.publish(node, of.about, ids, Some(&value));
        })
    }
}

pub(super) fn pairs<'a>(
    one: &'a [usize],
    two: &'a [usize],
) -> impl Iterator<Item = (usize, usize)> + 'a {
    let all = one.iter().flat_map(|a| two.iter().map(|b| (*a, *b)));
    all.filter(|(a, b)| a != b)
}

const fn always(_: &Mesh, _: usize) -> bool {
    true
}

fn is_down(mesh: &Mesh, node: usize) -> bool {
    !mesh.is_up(node)
}

/// Whether the node is frozen, or will boot frozen.
fn stands_still(mesh: &Mesh, node: usize) -> bool {
    mesh.world.nodes[node].frozen.is_some()
}

fn runs(mesh: &Mesh, node: usize) -> bool {
    mesh.is_up(node) && !mesh.is_frozen(node)
}

fn stays(mesh: &Mesh, node: usize) -> bool {
    mesh.is_up(node) && !mesh.is_leaving(node)
}

fn has_engine(mesh: &Mesh, node: usize) -> bool {
    mesh.wedged(node).next().is_some()
}

/// Whether the owner can still revoke the node's ticket. Tickets reissued by a steward are not
/// tracked.
fn is_member(mesh: &Mesh, node: usize) -> bool {
    let owner = mesh.owner;
    let is_known = node != owner && !mesh.renewed.contains(&node);
    is_known && mesh.is_up(owner) && !mesh.knows_revoked(owner, node)
}

/// Whether the fault stalls an engine, which its worker only detects later.
const fn makes_engines_stand(fault: &Fault) -> bool {
    if let Fault::Engine { is, .. } = fault {
        matches!(
            is,
            EngineFault::Wedge | EngineFault::Stall(_) | EngineFault::SlowPrefill(_)
        )
    } else {
        matches!(fault, Fault::Wedge(_))
    }
}
