//! PeerSession: runs the protocol with one peer.
//!
//! # Role
//! Owns the protocol state for one peer in one network: the primary link, mutual admission,
//! liveness, and job streams in both directions. A session starts when a link comes up and ends
//! with its last link. It never sees tokens, and leaves admission decisions to the roster.
//!
//! # Inputs
//! `peer_session::Input`: links and membership from the roster, frames and streams from the
//! transport, jobs and permits from requests, gossip from the gossip store. `Down` of its streams
//! and of the transport, the router, the roster, the gossip store and the observer; the last four
//! are then resynced.
//!
//! # Output
//! A session starts by watching those five actors and sending `Hello`. It sends `Proof` once the
//! peer's Hello has arrived, and `Admit` once the roster admits the peer. On mutual admission it
//! notifies the roster, the gossip store and the router, in that order. When it ends, it closes
//! every link, notifies the same actors, and stops itself. Changes to the peer's adverts, load and
//! path reach the router within 100 ms. Users see only models already reported to the router, so
//! every listed model is routable. If both nodes have application actors, the session also watches
//! the exchange and reports the peer's admission to it.
//!
//! The phases refer to the primary link. A greeting is a Hello without `Hello::ANSWER`, and an
//! answer is a Hello with it. `tests/table.rs` lists the effects of every input in every phase.
//!
//! | input | in phase | next phase |
//! |---|---|---|
//! | greeting | greeting, admitting, active | judging |
//! | answer | greeting | judging |
//! | answer | active | admitting |
//! | Verdict Admit | judging | admitting |
//! | Admit | admitting | active |
//! | Credential | judging, admitting, active | greeting |
//! | Verdict Deny | judging, admitting, active | closing |
//! | Deny | greeting, judging, admitting, active | closing |
//! | Hello, foreign | greeting, judging, admitting, active | closing |
//! | BadFrame | greeting, judging, admitting, active | closing |
//! | Cut | greeting, judging, admitting, active | closing |
//! | LinkDown | greeting, judging, admitting, active | closing |
//! | Transport down | greeting, judging, admitting, active | closing |
//! | Admit Returned | greeting, judging, admitting, active | closing |
//! | Leave | greeting, judging, admitting, active | closing |
//! | Leave(true) | active | closing |
//! | Release | active | closing |
//! | 5 s of silence | greeting, judging, admitting | closing |
//! | 17.5 s of silence | greeting, judging, admitting, active | closing |
//!
//! # Invariants
//! If the wall clock shows that this computer slept, or its address changed on a link that the peer
//! dialled, an active session ends unless the peer answers a ping within 2 s.
//!
//! Until this side has admitted the peer, it serves no jobs and accepts only Hello, Proof, Admit
//! and Deny, plus Duplicate on links that it dialled. An active session implies that the peer sent
//! Admit after its last greeting. Given several links, both sides keep the same one: the link to
//! the peer's newer boot, then the one dialled by the smaller node id, then the newer one. A silent
//! primary link is replaced regardless. There are at most [`JOBS_PER_PEER_MAX`] streams each way
//! and four links.
//!
//! A restarted roster can disconnect a revoked peer only after it has seen the peer's Proof. If a
//! new handshake has discarded that Proof, the session ends.
//!
//! # Failure
//! The session itself never fails. A protocol violation either ends it with a `Deny` that gives the
//! reason, or is dropped and counted. A message lost on the way to the transport leaves a gap in an
//! ordered stream, which also ends the session unless the loss is harmless: pings and loads are
//! repeated, and records are repaired by anti-entropy.
//!
//! # After restart
//! The session repeats the handshake on the seed's link, while running job streams continue
//! unaffected. If that link is gone, the transport reports `LinkDown`, and the session continues
//! over the links that the roster re-announces, or ends. The roster resends `Serves` and the load;
//! streams of the earlier incarnation are not counted.

mod backlog;
mod effects;
mod handshake;
mod leave;
mod links;
mod liveness;
mod report;
mod streams;

use backlog::{Backlog, retry_after};
use effects::not_opened;
use handshake::{Admission, HANDSHAKE, Phase};
use kernel::{Ctx, Deadline, Exit, Failure, Machine, Outbox, ReturnReason, Signal, View};
use leave::{Leave, Leaver};
use links::{Action, Links};
use liveness::{Liveness, Tick};
use messages::gossip_store::Input as Records;
use messages::inference_worker::{self, Sink};
use messages::limits::JOBS_PER_PEER_MAX;
use messages::peer_session::{Ended, Input, LinkLoss, Seed, Verdict};
use messages::ports::{stream, transport};
use messages::request_proxy::{self, NotOpened};
use messages::wire::cache::Permit;
use messages::wire::{ControlFrame, Deny, Load};
use messages::{
    Address, Digest, Job, Label, LinkId, Message, Mono, NetworkId, Now, Proof, Refusal, StreamId,
    Wall, roster, router,
};
use report::{Advertised, Report};
use serde::{Deserialize, Serialize};
use streams::{Attempt, BUSY, Gate, Streams};

/// Runs the protocol with one peer in one network.
#[derive(Debug, Serialize, Deserialize)]
pub struct PeerSession {
    seed: Seed,
    state: State,
    /// When the peer's membership expires.
    until: Option<Wall>,
    admitted_by: AdmittedBy,
    /// Whether a refusal may refer to an earlier proof than the seed's.
    has_changed_proof: bool,
    /// This node's load.
    load: Option<Load>,
    /// The number of frames dropped for arriving before admission or out of order.
    dropped: u64,
    links: Links,
    live: Liveness,
    streams: Streams,
    leave: Leave,
    peer: Advertised,
    report: Report,
    backlog: Backlog,
    /// The link last reported to the exchange for actor messages.
    actor_link: Option<LinkId>,
}

/// The session's state, as reported to other actors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    /// The handshake is in progress and times out at this time.
    Handshake(Mono),
    /// Both sides have admitted each other.
    Active,
    Ended(Ended),
}

/// Which incarnation of the roster last admitted the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum AdmittedBy {
    Nobody,
    CurrentRoster,
    EarlierRoster,
}

impl PeerSession {
    /// Creates a session for a new connection.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        Self {
            links: Links::new(&seed),
            seed,
            state: State::Handshake(Mono::default()),
            until: None,
            admitted_by: AdmittedBy::Nobody,
            has_changed_proof: false,
            load: None,
            dropped: 0,
            live: Liveness::default(),
            streams: Streams::default(),
            leave: Leave::default(),
            peer: Advertised::default(),
            report: Report::default(),
            backlog: Backlog::default(),
            actor_link: None,
        }
    }

    const fn phase(&self) -> Phase {
        match self.ended() {
            Some(_) => Phase::Closing,
            None => self.links.handshake().phase(),
        }
    }

    const fn is_active(&self) -> bool {
        matches!(self.state, State::Active)
    }

    const fn ended(&self) -> Option<&Ended> {
        match &self.state {
            State::Ended(why) => Some(why),
            State::Handshake(_) | State::Active => None,
        }
    }

    fn gate(&self, is_admitted: bool) -> Gate {
        Gate {
            is_admitted,
            is_leaving: self.leave.is_leaving(),
            is_fresh: self.live.is_fresh(),
        }
    }

    fn on_started(&mut self, now: Mono, out: &mut Outbox) {
        self.state = State::Handshake(now + HANDSHAKE);
        self.live.heard(now);
        for who in watched(self.seed.network) {
            out.watch(who);
        }
        if self.seed.has_actors {
            out.watch(Address::Exchange);
        }
        if self.seed.peer == self.seed.me {
            let why = Deny::Protocol(Label::truncated("a node cannot connect to itself"));
            return self.refuse(why, out);
        }
        let hello = self.links.greet(now, self.links.in_use());
        self.apply(now, Vec::from_iter(hello), out);
    }

    fn on_link(&mut self, now: Mono, link: LinkId, dialled: bool, out: &mut Outbox) {
        let Some(ended) = self.ended() else {
            let action = self.links.on_up(now, link, dialled);
            return self.apply(now, Vec::from_iter(action), out);
        };
        kernel::sometimes!(true, "session: a link comes when it has ended");
        if let Ended::LinkLost(_) = ended {
            // A link that came up just as this session lost its last one belongs to the next
            // session.
            let peer = self.seed.peer;
            let up = roster::Input::LinkUp {
                peer,
                link,
                dialled,
            };
            self.tell_roster(up, out);
        } else {
            self.close(link, "the session has ended", out);
        }
    }

    fn on_frame(&mut self, now: Now, id: LinkId, frame: ControlFrame, out: &mut Outbox) {
        if !self.links.receive(now.mono, id, &frame) {
            self.dropped += 1;
            return;
        }
        let (is_in_use, is_active) = (id == self.links.in_use(), self.is_active());
        if is_in_use {
            self.live.heard(now.mono);
        }
        let Seed { network, peer, .. } = self.seed;
        let mut actions = Vec::new();
        match frame {
            ControlFrame::Hello(it) => actions = self.links.on_hello(now.mono, id, it, is_active),
            ControlFrame::Proof(proof) => actions = self.links.on_proof(now.mono, id, proof),
            ControlFrame::Admit(()) => actions = self.links.on_admit(id),
            ControlFrame::Deny(why) => {
                let ended = Ended::DeniedByPeer(why);
                actions = self
                    .links
                    .give_up(id, ended, "the peer refused this connection");
            }
            ControlFrame::Duplicate(()) => actions = self.links.on_duplicate(id, is_active),
            // All other frames require an admitted peer.
            _ if !is_in_use || !is_active => self.dropped += 1,
            ControlFrame::Ping(number) => {
                if peer < self.seed.me {
                    self.live.asked(now.mono, number);
                }
                self.send(ControlFrame::Pong(number), out);
                self.check_expiry(now, out);
            }
            ControlFrame::Pong(number) => self.live.pong(now.mono, number),
            ControlFrame::Introductions(entries) => {
                if let Some(own) = entries.iter().find(|it| it.record.record.author == peer) {
                    self.peer.on_own_record(network, own);
                }
                let from = peer;
                self.tell_roster(roster::Input::Introduced { from, entries }, out);
            }
            ControlFrame::Load(load) => self.peer.on_load(load),
            ControlFrame::Revoke(record) => {
                self.backlog.remember((*record).clone());
                self.tell_revoked(record, out);
            }
            ControlFrame::Leave(true) => self.end(Ended::Left, out),
            ControlFrame::Leave(false) => {
                let boot = self.links.handshake().peer_boot().map(|(boot, _)| boot);
                self.leave.begin(now.mono, Leaver::Peer(boot));
            }
            ControlFrame::Room(it) => out.tell(Message::Router(router::Input::Room(network, it))),
            ControlFrame::Renew(credential) => {
                let from = peer;
                self.tell_roster(roster::Input::Renewed { from, credential }, out);
            }
            ControlFrame::Countersign(chain) => {
                self.tell_roster(roster::Input::Countersigned { from: peer, chain }, out);
            }
            ControlFrame::Permit(permit) => self.on_permit(permit, out),
            // A member may choose helpers only for its own jobs.
            ControlFrame::Link(link) if link.job.origin == peer => {
                out.tell(Message::Worker(
                    link.device,
                    inference_worker::Input::Link(link),
                ));
            }
            ControlFrame::Unknown(kind) => self.send(ControlFrame::NotUnderstood(kind), out),
            // Every node of this wire version understands all that this one sends.
            ControlFrame::Link(_) | ControlFrame::NotUnderstood(_) => {}
            ControlFrame::Wake(it) => {
                out.tell(Message::Waker(messages::waker::Input::Asked(network, it)))
            }
            ControlFrame::Gossip(it) => self.tell_records(|peer| Records::Heard(peer, it), out),
        }
        self.apply(now.mono, actions, out);
    }

    fn on_verdict(&mut self, now: Now, verdict: Verdict, out: &mut Outbox) {
        match self.links.handshake_mut().on_verdict(now, verdict) {
            Some(Admission::Granted(until)) => {
                (self.until, self.admitted_by) = (until, AdmittedBy::CurrentRoster);
                self.send(ControlFrame::Admit(()), out);
            }
            Some(Admission::Renewed(until)) => {
                (self.until, self.admitted_by) = (until, AdmittedBy::CurrentRoster);
            }
            Some(Admission::Refused(why)) => self.refuse(why, out),
            None => {}
        }
    }

    /// Presents a changed proof through a new handshake. Running jobs continue. A peer that has
    /// admitted this node needs no countersignatures.
    fn on_credential(&mut self, now: Mono, proof: Proof) -> Vec<Action> {
        let before = std::mem::replace(&mut self.seed.proof, proof);
        let is_admitted = self.is_active() && before.credential == self.seed.proof.credential;
        if is_admitted || before == self.seed.proof {
            return Vec::new();
        }
        self.has_changed_proof = true;
        Vec::from_iter(self.links.start_over(now))
    }

    /// Opens a job stream to the peer for a local request.
    fn on_open(&mut self, now: Mono, job: Box<Job>, out: &mut Outbox) {
        let gate = self.gate(self.is_active());
        out.tell(match self.streams.request(now, &job, gate) {
            Err(why) => not_opened((job.id.request, job.id.attempt), why),
            Ok(()) => Message::Transport(transport::Command::Open {
                link: self.links.in_use(),
                network: self.seed.network,
                peer: self.seed.peer,
                request: job.id.request,
                job,
            }),
        });
    }

    fn on_opened(&mut self, now: Mono, stream: StreamId, of: Attempt, out: &mut Outbox) {
        if self.ended().is_some() {
            kernel::sometimes!(true, "session: a stream opens when it has ended");
            out.tell(Message::Stream(stream, stream::Command::Cancel));
            return out.tell(not_opened(of, NotOpened::Refused(Refusal::NotAdmitted)));
        }
        self.streams.on_opened(stream, of);
        self.live.ping_fast(now);
        out.watch(Address::Stream(stream));
        let (request, attempt) = of;
        let opened = request_proxy::Input::Opened { attempt, stream };
        out.tell(Message::Proxy(request, opened));
    }

    /// Handles a job from the peer. Only the local Admit is required: the peer's Admit travels on
    /// another stream and may still be in flight.
    fn on_inbound(&mut self, stream: StreamId, link: LinkId, mut job: Box<Job>, out: &mut Outbox) {
        let (origin, model) = (self.seed.peer, job.model);
        let admits = matches!(self.phase(), Phase::Admitting | Phase::Active);
        // Jobs are never forwarded, so the origin must be the peer itself.
        let gate = self.gate(admits && link == self.links.in_use() && job.id.origin == origin);
        match self.streams.accept(stream, model, gate) {
            Err(refusal) => {
                let is_busy = matches!(refusal, Refusal::Busy { .. });
                out.tell(Message::Stream(stream, stream::Command::Refuse(refusal)));
                if is_busy {
                    out.tell(Message::Router(router::Input::NoRoom { origin, model }));
                }
            }
            Ok(device) => {
                job.tenant = self.bind(job.tenant);
                let (sink, limited) = (Sink::Stream(stream), self.streams.is_limited());
                let network = Some(self.seed.network);
                let job = inference_worker::Input::Job {
                    sink,
                    job,
                    limited,
                    network,
                };
                out.tell(Message::Worker(device, job));
                // Send `Serve` after the job: a stream that has a worker waits for replies
                // indefinitely, and this session may crash between any two effects.
                out.tell(Message::Stream(stream, stream::Command::Serve(device)));
                out.watch(Address::Stream(stream));
            }
        }
    }

    /// Scopes a tenant to the peer, so that it cannot probe or copy another computer's cached
    /// prompts.
    fn bind(&self, tenant: Digest) -> Digest {
        let parts = [&self.seed.peer.0[..], &tenant.0];
        Digest::of("mesh-node tenant of a peer", &parts)
    }

    /// Forwards the peer's permit for another node to copy one of its KV caches. A permit is not a
    /// job, so pauses and limits do not apply.
    fn on_permit(&self, mut permit: Box<Permit>, out: &mut Outbox) {
        permit.tenant = self.bind(permit.tenant);
        let (device, session) = (
            permit.source.device,
            Some((self.seed.network, self.seed.peer)),
        );
        let input = inference_worker::Input::Permit { session, permit };
        out.tell(Message::Worker(device, input));
    }

    /// Handles a returned message. Any loss not handled here is repaired by a newer message or by
    /// the recipient's `Down`.
    fn on_returned(&mut self, now: Mono, message: Message, why: ReturnReason, out: &mut Outbox) {
        let retry_at = now + retry_after(why);
        if let Message::Transport(transport::Command::Send { frame, .. }) = message {
            kernel::sometimes!(true, "session: a frame is returned");
            if !may_be_lost(&frame) {
                self.end(Ended::LinkLost(LinkLoss::Reset), out);
            }
        } else if let Message::Transport(transport::Command::Open { job, .. }) = message {
            let of = (job.id.request, job.id.attempt);
            out.tell(not_opened(of, self.streams.on_open_failed(of, false)));
        } else if let Message::Worker(_, inference_worker::Input::Job { sink, .. }) = message
            && let Sink::Stream(stream) = sink
        {
            kernel::sometimes!(true, "session: a worker has no room for a job");
            out.tell(Message::Stream(stream, stream::Command::Refuse(BUSY)));
        } else if let Message::Proxy(_, request_proxy::Input::Opened { stream, .. }) = message {
            kernel::sometimes!(true, "session: a stream opens for a request that is over");
            out.tell(Message::Stream(stream, stream::Command::Cancel));
        } else if let Message::Router(_) = message {
            self.report.resync_router(Some(retry_at));
        } else if let Message::Roster(_, roster::Input::Judge { .. }) = message {
            self.links.handshake_mut().ask_again_at(retry_at);
        } else if let Message::Roster(_, input) = message {
            self.backlog.on_returned(now, input, why);
        }
    }

    /// Handles a deadline in an active session.
    fn on_tick(&mut self, now: Now, out: &mut Outbox) {
        let Tick::Alive { warn, ping } = self.live.on_deadline(now.mono) else {
            // Drop the connection so that a new one is dialled.
            return self.end(Ended::LinkLost(LinkLoss::TimedOut), out);
        };
        if warn {
            for (request, attempt) in self.streams.running() {
                let silent = request_proxy::Input::Silent { attempt };
                out.tell(Message::Proxy(request, silent));
            }
        }
        if ping && self.check_expiry(now, out) {
            self.ping(now.mono, out);
        }
    }

    /// Checks for an expired membership and timed-out stream requests on every ping, sent or
    /// received. Expiry has no deadline of its own, because the wall clock may jump. Returns false
    /// if the session has ended.
    fn check_expiry(&mut self, now: Now, out: &mut Outbox) -> bool {
        if self.until.is_some_and(|until| until <= now.wall) {
            kernel::sometimes!(true, "session: a membership expires");
            self.refuse(Deny::Expired, out);
            return false;
        }
        for attempt in self.streams.take_late(now.mono) {
            out.tell(not_opened(attempt, NotOpened::Unanswered));
        }
        true
    }

    /// Runs after each input: chooses the link, advances its handshake, and reports changes.
    fn settle(&mut self, now: Now, out: &mut Outbox) {
        if self.ended().is_some() {
            return;
        }
        if self.live.has_slept(now) && self.is_active() {
            kernel::sometimes!(true, "session: the machine has slept");
            self.probe(now.mono, out);
        }
        let actions = self.links.advance(now.mono, self.is_active());
        self.apply(now.mono, actions, out);
        if self.admitted_by == AdmittedBy::EarlierRoster && !self.links.handshake().has_proof() {
            return self.end(Ended::LinkLost(LinkLoss::Reset), out);
        }
        if let Some((boot, _)) = self.links.handshake().peer_boot() {
            self.leave.on_peer_boot(boot);
        }
        self.follow_handshake(now.mono, out);
        self.update_exchange(out);
        if self.is_active() {
            self.live.refresh(now.mono);
            if self.live.is_receipt_ping_due() {
                self.ping(now.mono, out);
            }
        }
        let Some(who) = self.leave.completed(now.mono, self.streams.count() > 0) else {
            return self.report(now.mono, out);
        };
        if who == Leaver::ThisNode {
            self.send(ControlFrame::Leave(true), out);
        }
        self.end(Ended::Left, out);
    }

    /// Keeps the session active exactly while admission is mutual on the primary link.
    fn follow_handshake(&mut self, now: Mono, out: &mut Outbox) {
        let (is_admitted, peer) = (self.phase() == Phase::Active, self.seed.peer);
        if is_admitted && !self.is_active() {
            self.state = State::Active;
            self.live.begin(now);
            self.tell_roster(roster::Input::Active { peer }, out);
            self.tell_records(Records::Active, out);
            if let Some(load) = self.load {
                self.send(ControlFrame::Load(load), out);
            }
            self.ping(now, out);
        } else if !is_admitted && self.is_active() {
            kernel::sometimes!(
                true,
                "session: a handshake begins again under an active session"
            );
            self.state = State::Handshake(now + HANDSHAKE);
            self.tell_records(Records::Gone, out);
        }
    }

    /// Starts a local leave: no new jobs in either direction, and the session ends with the last
    /// job.
    fn on_leave(&mut self, now: Mono, out: &mut Outbox) {
        if !self.is_active() {
            self.end(Ended::Left, out);
        } else if self.leave.begin(now, Leaver::ThisNode) && self.streams.count() > 0 {
            kernel::sometimes!(true, "session: the node leaves while jobs run");
            self.send(ControlFrame::Leave(false), out);
        }
    }
}

impl Machine for PeerSession {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let peer = self.seed.peer;
        let mut actions = Vec::new();
        match input {
            Input::Link { link, dialled } => self.on_link(now.mono, link, dialled, out),
            Input::Inbound { stream, link, job } => self.on_inbound(stream, link, job, out),
            Input::Opened {
                stream,
                request,
                attempt,
            } => self.on_opened(now.mono, stream, (request, attempt), out),
            Input::OpenFailed {
                request,
                attempt,
                is_full,
            } => {
                let why = self.streams.on_open_failed((request, attempt), is_full);
                out.tell(not_opened((request, attempt), why));
            }
            Input::Open { job, .. } => self.on_open(now.mono, job, out),
            _ if self.ended().is_some() => {}
            Input::LinkDown { link, why } => actions = self.links.on_down(now.mono, link, why),
            Input::Frame { link, frame } => self.on_frame(now, link, frame, out),
            Input::BadFrame { link, why } => {
                let ended = Ended::DeniedHere(Deny::Protocol(Label::truncated(&why)));
                actions = self.links.give_up(link, ended, &why);
            }
            Input::Path {
                link,
                path,
                traffic,
            } => self.links.on_path(link, path, traffic),
            Input::Verdict(verdict) => self.on_verdict(now, verdict, out),
            Input::Introduce(entries) => {
                let me = self.seed.me;
                if entries.iter().any(|it| it.record.record.author == me) {
                    self.live.await_receipt();
                }
                self.pass_on(ControlFrame::Introductions(entries), out);
            }
            Input::Revoke(record) => self.pass_on(ControlFrame::Revoke(record), out),
            Input::Renew(credential) => self.pass_on(ControlFrame::Renew(credential), out),
            Input::Countersign(chain) => self.pass_on(ControlFrame::Countersign(chain), out),
            Input::Credential(proof) => actions = self.on_credential(now.mono, *proof),
            Input::Gossip(gossip) => self.pass_on(ControlFrame::Gossip(gossip), out),
            Input::Load(load) => {
                if self.load.replace(load) != Some(load) {
                    self.pass_on(ControlFrame::Load(load), out);
                }
            }
            Input::Serves(serves, accepting) => self.streams.on_serves(serves, accepting),
            Input::Offers(offers) => self.peer.on_offers(offers),
            Input::Room(room) => self.pass_on(ControlFrame::Room(room), out),
            Input::Permit(it) => self.pass_on(ControlFrame::Permit(it), out),
            Input::Helper(it) => self.pass_on(ControlFrame::Link(it), out),
            Input::Wake(sleeper) => self.pass_on(ControlFrame::Wake(sleeper), out),
            Input::Cut(why) => self.refuse(why, out),
            // A link dialled by this side survives an address change (RFC 9000, 9) and brief
            // outages.
            Input::Moved if self.is_active() && !self.links.is_dialled() => {
                kernel::sometimes!(true, "session: this node is somewhere else");
                self.probe(now.mono, out);
            }
            // The handshake has its own timeout.
            Input::Moved => {}
            Input::Release if !self.is_active() => {}
            // The session decides on a release, because the roster cannot see streams.
            Input::Release if self.streams.count() == 0 => self.refuse(Deny::Enough, out),
            Input::Release => self.tell_roster(roster::Input::InUse { peer }, out),
            Input::Leave => self.on_leave(now.mono, out),
        }
        self.apply(now.mono, actions, out);
        self.settle(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(_) => self.on_started(now.mono, out),
            Signal::Down { .. } if self.ended().is_some() => {}
            Signal::Down {
                who: Address::Stream(stream),
                ..
            } => self.streams.on_closed(stream),
            // The transport's connections died with it.
            Signal::Down {
                who: Address::Transport,
                ..
            } => self.end(Ended::LinkLost(LinkLoss::Reset), out),
            Signal::Down { .. } => {}
            Signal::Returned { message, why } => self.on_returned(now.mono, *message, why, out),
        }
        self.settle(now, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        let is_followed = watched(self.seed.network).contains(&who) || who == Address::Exchange;
        is_followed && who != Address::Transport && self.ended().is_none()
    }

    fn resends(&self, message: &Message) -> bool {
        self.follows(message.to())
            && matches!(
                message,
                Message::GossipStore(_, Records::Active(_))
                    | Message::Observer(_)
                    | Message::Exchange(_)
            )
    }

    fn lose(&mut self, _now: Now, who: Address, why: &Exit, _out: &mut Outbox) {
        kernel::sometimes!(!why.is_crash(), "session: a watched actor is absent");
        if matches!(who, Address::Roster(_)) && self.admitted_by != AdmittedBy::Nobody {
            self.admitted_by = AdmittedBy::EarlierRoster;
        }
    }

    fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        if self.ended().is_none() {
            self.resend(now.mono, who, out);
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        let next = match self.state {
            State::Handshake(until) => Deadline::at(until, "the handshake is too slow"),
            State::Active => self.live.deadline(),
            State::Ended(_) => return None,
        };
        Deadline::earliest([
            next,
            self.links.deadline(),
            self.report.deadline(),
            self.backlog.deadline(),
            self.leave.deadline(),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        match self.state {
            State::Handshake(until) if now.mono >= until => self.refuse(Deny::TooSlow, out),
            State::Handshake(_) => {}
            State::Active => self.on_tick(now, out),
            State::Ended(_) => return Ok(()),
        }
        if self.ended().is_none() {
            let actions = self.links.on_deadline(now.mono);
            self.apply(now.mono, actions, out);
            for input in self.backlog.take_due(now.mono) {
                self.tell_roster(input, out);
            }
        }
        self.settle(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        let (_, traffic) = self.links.path();
        let is_fresh = self.is_active() && self.live.is_fresh();
        View {
            phase: self.phase().name(),
            facts: vec![
                ("link", self.links.in_use().0.to_string()),
                ("links", self.links.ids().count().to_string()),
                ("fresh", is_fresh.to_string()),
                ("jobs there", self.streams.ours().to_string()),
                ("jobs here", self.streams.peers().to_string()),
                ("dropped", self.dropped.to_string()),
                ("jobs refused", self.streams.refusals().to_string()),
                ("bytes sent", traffic.sent.to_string()),
                ("bytes received", traffic.received.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        let phase = self.phase();
        assert_eq!(self.is_active(), phase == Phase::Active, "{phase:?}");
        assert!(self.streams.peers() <= JOBS_PER_PEER_MAX, "too many jobs");
        self.links.invariants();
        self.backlog.invariants();
    }
}

/// The actors that every session watches, besides its streams.
const fn watched(network: NetworkId) -> [Address; WATCHED_MAX] {
    [
        Address::Router,
        Address::Roster(network),
        Address::Transport,
        Address::Observer,
        Address::GossipStore(network),
    ]
}

/// Whether the session can survive losing this frame. Pings, loads, warnings and renewals are
/// repeated, digests reveal missing records, and a lost permit or link only slows a prefill.
const fn may_be_lost(frame: &ControlFrame) -> bool {
    use ControlFrame::{Duplicate, Gossip, Link, Load, Permit, Ping, Pong, Renew, Room, Wake};
    matches!(
        frame,
        Ping(_)
            | Pong(_)
            | Load(_)
            | Gossip(_)
            | Duplicate(())
            | Room(_)
            | Renew(_)
            | ControlFrame::Countersign(_)
            | Permit(_)
            | Link(_)
            | Wake(_)
            | ControlFrame::NotUnderstood(_)
    )
}

const WATCHED_MAX: usize = 5;

#[cfg(test)]
mod tests;
