//! PeerSession: the protocol with one peer.
//!
//! # Role
//! Owns what is in flight with one peer in one network: which of their connections is in use, who
//! has admitted whom over it, whether the peer is alive, and the job streams both ways. A session
//! starts when a link comes up, and ends with the last link. It sees no token and judges no peer:
//! the roster does.
//!
//! # Inputs
//! `peer_session::Input`: links and membership from the roster, frames and streams from the
//! transport, jobs and permits from requests, messages about records from the gossip store. `Down`
//! of the streams that it counts, of the transport, and of the router, the roster, the gossip store
//! and the observer; these four are sent again what they knew.
//!
//! # Output
//! A session begins by watching those five actors and sending `Hello`. It sends `Proof` once the
//! peer's Hello has arrived, and `Admit` once the roster admits the peer. When both sides have
//! admitted each other, the roster, the gossip store and the router are told, in this order. At
//! the end the session closes every link, tells the same actors, and stops itself. Changes of the
//! peer's adverts, load and path reach the router within 100 ms. Users are shown only the models
//! that the router was told of, so a request finds each of them. If both nodes have application
//! actors, the session also watches the exchange, and tells it while the peer is admitted.
//!
//! Phases are those of the link in use. A greeting is a Hello without `Hello::ANSWER`, and an
//! answer is one with it. `tests/table.rs` has the effects of every input in every phase.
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
//! If the wall clock shows that this machine slept, or if this machine has another address and the
//! peer had dialled the old one, the peer of an active session answers a ping within 2 s, or the
//! session ends.
//!
//! Before this side has admitted the peer, it serves no job and reads no frame but Hello, Proof,
//! Admit and Deny, and Duplicate where this side dialled. An active session implies that the peer
//! sent Admit after its last greeting. Of several links both sides keep the same one: that of the
//! peer's newer boot; else the one dialled by the smaller node id; else the newer one. But a link
//! in use that carries nothing is replaced. There are at most [`JOBS_PER_PEER_MAX`] streams each
//! way and four links.
//!
//! A restarted roster can cut a revoked peer off only after it has seen the peer's Proof. If a new
//! handshake has discarded that Proof, the session ends.
//!
//! # Failure
//! None of its own. A fault of the peer ends the session with a `Deny` that names it, or is dropped
//! and counted. A message lost on the way to the transport leaves a gap in an ordered stream. It
//! ends the session too, unless its loss is repaired anyway: pings and loads are repeated, and
//! records are compared.
//!
//! # After restart
//! The session starts as new on the seed's link: it greets, and the peer answers and proves itself
//! again, while running job streams continue untouched. If the seed's link is gone, the transport
//! reports `LinkDown`, and the session continues over the links that the roster announces again, or
//! ends. `Serves` and the load are resent by the roster; streams of the earlier incarnation are not
//! counted.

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
use messages::wire::latest::{ControlFrame, Deny, Hello, Load};
use messages::{
    Address, Credential, Digest, Job, JobLevel, Label, LinkId, Message, Mono, NetworkId, Now,
    Refusal, StreamId, Wall, roster, router,
};
use report::{Advertised, Report};
use serde::{Deserialize, Serialize};
use streams::{Attempt, BUSY, Gate, Streams};

/// The protocol with one peer in one network.
#[derive(Debug, Serialize, Deserialize)]
pub struct PeerSession {
    seed: Seed,
    state: State,
    /// When the peer's membership ends by itself.
    until: Option<Wall>,
    admitted_by: AdmittedBy,
    /// How busy this node is.
    load: Option<Load>,
    /// Frames that came before admission, or out of order.
    dropped: u64,
    links: Links,
    live: Liveness,
    streams: Streams,
    leave: Leave,
    peer: Advertised,
    report: Report,
    backlog: Backlog,
    /// The link on which the exchange was told that actors may reach the peer.
    actor_link: Option<LinkId>,
}

/// What the other actors were told of the session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    /// The peer is not admitted: the handshake must be over by then.
    Handshake(Mono),
    /// Both sides admitted each other.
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
    /// The session of a connection that came up.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        Self {
            links: Links::new(&seed),
            seed,
            state: State::Handshake(Mono::default()),
            until: None,
            admitted_by: AdmittedBy::Nobody,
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

    /// Why the session is over, if it is.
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
            level: self.links.handshake().peer_level(),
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
            // A link that came up as this session lost its own belongs to the next session.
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
            // Only an admitted peer may send the rest.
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
            ControlFrame::Permit(permit) => self.on_permit(permit, out),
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

    /// The peer learns of another credential by a new handshake. Running jobs go on meanwhile.
    fn on_credential(&mut self, now: Mono, credential: Credential) -> Vec<Action> {
        if self.seed.credential == credential {
            return Vec::new();
        }
        self.seed.credential = credential;
        Vec::from_iter(self.links.start_over(now))
    }

    /// A request asks for a job stream to the peer.
    fn on_open(&mut self, now: Mono, mut job: Box<Job>, out: &mut Outbox) {
        let gate = self.gate(self.is_active());
        out.tell(match self.streams.request(now, &mut job, gate) {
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

    /// The peer asks for a job. Only this side's Admit is required: the peer's own may still be on
    /// its way, because it travels on another stream.
    fn on_inbound(&mut self, stream: StreamId, link: LinkId, mut job: Box<Job>, out: &mut Outbox) {
        let (origin, model) = (self.seed.peer, job.model);
        let admits = matches!(self.phase(), Phase::Admitting | Phase::Active);
        // A job travels one hop: its origin is the peer itself.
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
                job.options.peer_reads_usage = gate.level >= JobLevel::Tasks;
                // The meter counts a follower by its progress.
                job.options.peer_reads_progress = job.options.transfer.follow.is_some()
                    || self.links.handshake().peer_has(Hello::PROGRESS);
                job.options.peer_moves_caches = gate.level >= JobLevel::Caches;
                job.options.peer_reads_helpers = gate.level >= JobLevel::Scopes;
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
                // `Serve` comes after the job: a stream that knows its worker waits for replies
                // without end, and this session may die between any two effects.
                out.tell(Message::Stream(stream, stream::Command::Serve(device)));
                out.watch(Address::Stream(stream));
            }
        }
    }

    /// A peer that named another computer's tenant could probe or copy its cached prompts.
    fn bind(&self, tenant: Digest) -> Digest {
        let parts = [&self.seed.peer.0[..], &tenant.0];
        Digest::of("mesh-node tenant of a peer", &parts)
    }

    /// The peer lets another node copy one of its conversations. That is no job, so a pause or a
    /// limit does not prevent it.
    fn on_permit(&self, mut permit: Box<Permit>, out: &mut Outbox) {
        permit.tenant = self.bind(permit.tenant);
        let (device, session) = (
            permit.source.device,
            Some((self.seed.network, self.seed.peer)),
        );
        let input = inference_worker::Input::Permit { session, permit };
        out.tell(Message::Worker(device, input));
    }

    /// The loss of a message that is not named here is made up for by a newer message, or by the
    /// receiver's `Down`.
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

    /// Handles a deadline of an active session.
    fn on_tick(&mut self, now: Now, out: &mut Outbox) {
        let Tick::Alive { warn, ping } = self.live.on_deadline(now.mono) else {
            // The connection is given up, so that a new one is dialled.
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

    /// Checks with each ping, of either side, whether the membership lasts, and which stream
    /// requests got no answer. The wall clock may jump, so expiry has no deadline of its own.
    /// Returns false if the session is over.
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

    /// Runs after each input: chooses the link, advances its handshake, and reports what changed.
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

    /// The session is active exactly while both sides admit each other over the link in use.
    fn follow_handshake(&mut self, now: Mono, out: &mut Outbox) {
        let (is_admitted, peer) = (self.phase() == Phase::Active, self.seed.peer);
        if is_admitted && !self.is_active() {
            self.state = State::Active;
            self.live.begin(now);
            self.tell_roster(roster::Input::Active { peer }, out);
            self.tell_records_active(out);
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

    /// This node leaves: no new jobs either way; the session ends with the last running one.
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
            Input::Credential(credential) => actions = self.on_credential(now.mono, *credential),
            Input::Gossip(gossip) => self.pass_on(ControlFrame::Gossip(gossip), out),
            Input::Load(load) => {
                if self.load.replace(load) != Some(load) {
                    self.pass_on(ControlFrame::Load(load), out);
                }
            }
            Input::Serves(serves, accepting) => self.streams.on_serves(serves, accepting),
            Input::Offers(offers) => self.peer.on_offers(offers),
            Input::Room(room) => self.pass_on(ControlFrame::Room(room), out),
            Input::Permit(permit) if self.links.handshake().peer_has(Hello::CACHES) => {
                self.pass_on(ControlFrame::Permit(permit), out);
            }
            Input::Permit(_) => {}
            Input::Wake(sleeper) => self.pass_on(ControlFrame::Wake(sleeper), out),
            Input::Cut(why) => self.refuse(why, out),
            // A link that this side dialled survives a new address (RFC 9000, 9), and outages of
            // some seconds.
            Input::Moved if self.is_active() && !self.links.is_dialled() => {
                kernel::sometimes!(true, "session: this node is somewhere else");
                self.probe(now.mono, out);
            }
            // A handshake has its own time limit.
            Input::Moved => {}
            Input::Release if !self.is_active() => {}
            // The roster asks the session to release the peer, because the roster sees no streams.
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
                Message::GossipStore(_, Records::Active(_) | Records::InTree(_))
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

/// Whether the session survives the loss of a frame. Pings, loads, warnings and renewals are
/// repeated anyway, digests reveal which records are missing, and a lost permit costs a reading.
const fn may_be_lost(frame: &ControlFrame) -> bool {
    use ControlFrame::{Duplicate, Gossip, Load, Permit, Ping, Pong, Renew, Room, Wake};
    matches!(
        frame,
        Ping(_)
            | Pong(_)
            | Load(_)
            | Gossip(_)
            | Duplicate(())
            | Room(_)
            | Renew(_)
            | Permit(_)
            | Wake(_)
    )
}

const WATCHED_MAX: usize = 5;

#[cfg(test)]
mod tests;
