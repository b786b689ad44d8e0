//! Manages the connections to the peer: the primary link and any competing links.
//!
//! Both sides must keep the same link without negotiating, so the choice uses only shared facts:
//! which side dialled, and the boot numbers in the Hellos.

use crate::handshake::{Greeting, HANDSHAKE, Handshake, HelloBudget};
use kernel::Deadline;
use messages::limits::REASON_BYTES_MAX;
use messages::peer_session::{Ended, LinkLoss, Seed};
use messages::ports::transport::{PathInfo, Traffic};
use messages::wire::{ControlFrame, Deny, Hello};
use messages::{Label, LinkId, Micros, Mono, Proof};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// An action for the session to perform. Order matters.
#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    Send(LinkId, ControlFrame),
    Close(LinkId, Label<REASON_BYTES_MAX>),
    /// Send this node's credential on the primary link.
    Prove,
    /// Ask the roster for a verdict on the peer's credential.
    Judge(Box<Proof>),
    /// Ping on the primary link, which is kept only if it is still alive.
    Ping,
    /// The primary link has changed.
    Switched,
    /// Notify the roster that another node is using this node's identity.
    ReportDuplicate,
    /// Count an out-of-order frame.
    Dropped,
    End(Ended),
}

#[derive(Debug, Serialize, Deserialize)]
struct Link {
    id: LinkId,
    /// Whether this side dialled. `None` if the peer's Hello arrived before the roster announced
    /// the link.
    dialled: Option<bool>,
    since: Mono,
    heard: Mono,
    path: (PathInfo, Traffic),
    handshake: Handshake,
}

impl Link {
    fn new(id: LinkId, dialled: Option<bool>, now: Mono) -> Self {
        Self {
            id,
            dialled,
            since: now,
            heard: now,
            path: Default::default(),
            handshake: Handshake::default(),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Links {
    /// Whether this node's id is smaller than the peer's.
    is_smaller: bool,
    /// This node's boot number.
    boot: u64,
    has_actors: bool,
    primary: Link,
    others: Vec<Link>,
    /// Recently closed or lost links, whose late frames are ignored.
    gone: VecDeque<LinkId>,
    hellos: HelloBudget,
}

impl Links {
    pub(crate) fn new(seed: &Seed) -> Self {
        Self {
            is_smaller: seed.me < seed.peer,
            boot: seed.boot,
            has_actors: seed.has_actors,
            primary: Link::new(seed.link, Some(seed.dialled), Mono::default()),
            others: Vec::new(),
            gone: VecDeque::new(),
            hellos: HelloBudget::default(),
        }
    }

    pub(crate) const fn in_use(&self) -> LinkId {
        self.primary.id
    }

    /// Whether this side dialled the primary link.
    pub(crate) fn is_dialled(&self) -> bool {
        self.primary.dialled == Some(true)
    }

    /// The primary link's path and traffic counters.
    pub(crate) const fn path(&self) -> (PathInfo, Traffic) {
        self.primary.path
    }

    /// The primary link's handshake.
    pub(crate) const fn handshake(&self) -> &Handshake {
        &self.primary.handshake
    }

    pub(crate) const fn handshake_mut(&mut self) -> &mut Handshake {
        &mut self.primary.handshake
    }

    /// All link ids, starting with the primary.
    pub(crate) fn ids(&self) -> impl Iterator<Item = LinkId> {
        self.iter().map(|link| link.id)
    }

    /// Sends Hello on a link: a greeting, or an answer if the peer's Hello has arrived.
    pub(crate) fn greet(&mut self, now: Mono, id: LinkId) -> Option<Action> {
        let boot = self.boot;
        let mut hello = self.get_mut(id)?.handshake.greet(now, boot);
        if self.has_actors {
            hello.flags |= Hello::ACTORS;
        }
        Some(Action::Send(id, ControlFrame::Hello(hello)))
    }

    /// Restarts the primary link's handshake, if this side has already sent its Proof.
    pub(crate) fn start_over(&mut self, now: Mono) -> Option<Action> {
        self.primary.handshake.peer_boot()?;
        self.primary.handshake = Handshake::default();
        self.greet(now, self.primary.id)
    }

    /// Handles a link announced by the roster.
    pub(crate) fn on_up(&mut self, now: Mono, id: LinkId, dialled: bool) -> Option<Action> {
        // A closed link can reappear, because other networks may have kept the connection open.
        self.gone.retain(|gone| *gone != id);
        if let Some(link) = self.get_mut(id) {
            link.dialled = Some(dialled);
        } else if self.others.len() < OTHERS_MAX {
            self.others.push(Link::new(id, Some(dialled), now));
        } else {
            kernel::sometimes!(true, "session: too many links");
            return Some(Action::Close(id, Label::truncated("too many connections")));
        }
        if self.get_mut(id)?.handshake.has_greeted() {
            return None;
        }
        self.greet(now, id)
    }

    pub(crate) fn on_down(&mut self, now: Mono, id: LinkId, why: LinkLoss) -> Vec<Action> {
        let mut actions = Vec::new();
        if id == self.primary.id {
            // Prefer a link whose handshake has started.
            let is_silent = |at: &usize| self.others[*at].handshake.peer_boot().is_none();
            let Some(next) = (0..self.others.len()).min_by_key(is_silent) else {
                return vec![Action::End(Ended::LinkLost(why))];
            };
            kernel::sometimes!(true, "session: it goes on over its second link");
            self.switch(now, next, &mut actions);
        }
        self.forget(id);
        actions
    }

    pub(crate) fn on_path(&mut self, id: LinkId, path: PathInfo, traffic: Traffic) {
        if let Some(link) = self.get_mut(id) {
            link.path = (path, traffic);
        }
    }

    /// Records a frame's arrival. Returns false if the link is unknown and the frame must be
    /// dropped.
    pub(crate) fn receive(&mut self, now: Mono, id: LinkId, frame: &ControlFrame) -> bool {
        let is_hello = matches!(frame, ControlFrame::Hello(_));
        if let Some(link) = self.get_mut(id) {
            link.heard = now;
        } else if is_hello && !self.gone.contains(&id) && self.others.len() < OTHERS_MAX {
            // The peer's Hello arrived before the roster announced the new link.
            self.others.push(Link::new(id, None, now));
        } else {
            return false;
        }
        true
    }

    pub(crate) fn on_hello(
        &mut self,
        now: Mono,
        id: LinkId,
        hello: Hello,
        is_active: bool,
    ) -> Vec<Action> {
        if !self.hellos.allow(now) {
            kernel::sometimes!(true, "session: too many Hellos");
            let why = Deny::Protocol(Label::truncated("too many Hellos"));
            return vec![Action::End(Ended::DeniedHere(why))];
        }
        if let Some(why) = hello.mismatch() {
            kernel::sometimes!(true, "session: no version in common");
            return self.give_up(id, Ended::DeniedHere(why), "another wire version");
        }
        let mut actions = Vec::new();
        if let Some(link) = self.get_mut(id)
            && let Greeting::Begins { needs_answer } = link.handshake.on_hello(now, hello)
        {
            if needs_answer {
                actions.extend(self.greet(now, id));
            }
            if is_active && id != self.primary.id {
                kernel::sometimes!(true, "session: a Hello comes on a second link");
                actions.push(Action::Ping);
            }
        }
        actions
    }

    pub(crate) fn on_proof(&mut self, now: Mono, id: LinkId, of: Box<Proof>) -> Vec<Action> {
        let Some(Link { handshake, .. }) = self.get_mut(id) else {
            return Vec::new();
        };
        let mut actions = Vec::from_iter((!handshake.on_proof(of)).then_some(Action::Dropped));
        let is_early = handshake.peer_boot().is_none();
        kernel::sometimes!(is_early, "session: a Proof comes before its Hello");
        // The peer's Hello arrived before this session existed. Greet again to get another.
        if is_early && handshake.has_greeted() {
            actions.extend(self.greet(now, id));
        }
        actions
    }

    pub(crate) fn on_admit(&mut self, id: LinkId) -> Vec<Action> {
        let is_early = self.get_mut(id).is_some_and(|it| !it.handshake.on_admit());
        Vec::from_iter(is_early.then_some(Action::Dropped))
    }

    /// Handles the peer's report that another node has this node's identity. Any inbound peer could
    /// claim that, so users are warned only if this side dialled or has admitted the peer.
    pub(crate) fn on_duplicate(&mut self, id: LinkId, is_active: bool) -> Vec<Action> {
        let is_dialled = self.get_mut(id).is_some_and(|it| it.dialled == Some(true));
        Vec::from_iter((is_dialled || is_active).then_some(Action::ReportDuplicate))
    }

    /// Handles a fault or a Deny: ends the session if it is on the primary link, else closes the
    /// link.
    pub(crate) fn give_up(&mut self, id: LinkId, ended: Ended, why: &str) -> Vec<Action> {
        if id == self.primary.id {
            return vec![Action::End(ended)];
        }
        Vec::from_iter(self.get_mut(id).is_some().then(|| self.close(id, why)))
    }

    /// Closes competing links once the choice is clear, and advances the primary link's handshake.
    pub(crate) fn advance(&mut self, now: Mono, is_active: bool) -> Vec<Action> {
        let (mut actions, mut at) = (Vec::new(), 0);
        while let Some(other) = self.others.get(at) {
            let Some(loser) = self.loser(now, other, is_active) else {
                at += 1;
                continue;
            };
            let boots = Option::zip(self.handshake().peer_boot(), other.handshake.peer_boot());
            let since = other.since;
            if loser == self.primary.id {
                self.switch(now, at, &mut actions);
            }
            if let Some(((ours, greeted), (theirs, _))) = boots
                && ours != theirs
            {
                // Two nodes may share the peer's identity. If the old boot is dead, this frame is
                // harmless.
                actions.push(Action::Send(loser, ControlFrame::Duplicate(())));
                if theirs < ours && since >= greeted + CHOICE_WAIT {
                    // The older boot connected after the newer one, so both are running.
                    actions.push(Action::Send(self.primary.id, ControlFrame::Duplicate(())));
                }
            }
            actions.push(self.close(loser, "another connection is in use"));
        }
        let handshake = &mut self.primary.handshake;
        actions.extend(handshake.take_proof_due().then_some(Action::Prove));
        actions.extend(handshake.ask_first(now).map(Action::Judge));
        actions
    }

    /// Retries unanswered greetings and verdict requests: the peer may have had no session, or the
    /// roster may have restarted.
    pub(crate) fn on_deadline(&mut self, now: Mono) -> Vec<Action> {
        let is_due = |at: Option<Mono>| at.is_some_and(|at| now >= at);
        let late = self.iter().filter(|it| is_due(it.handshake.greet_at()));
        let mut actions = Vec::new();
        for id in late.map(|link| link.id).collect::<Vec<_>>() {
            kernel::sometimes!(true, "session: it greets again");
            actions.extend(self.greet(now, id));
        }
        if is_due(self.primary.handshake.ask_at()) {
            actions.extend(self.primary.handshake.ask(now).map(Action::Judge));
        }
        actions
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        let greet = self.iter().filter_map(|it| it.handshake.greet_at()).min();
        let choice = |link: &Link| match (link.handshake.peer_boot(), link.dialled) {
            (Some((_, at)), Some(_)) => Deadline::at(at + CHOICE_WAIT, "choose a link"),
            (Some(_) | None, _) => Deadline::at(link.since + HANDSHAKE, "a second link is silent"),
        };
        Deadline::earliest(self.others.iter().map(choice).chain([
            Deadline::at(greet, "greet again"),
            Deadline::at(self.primary.handshake.ask_at(), "ask the roster again"),
        ]))
    }

    pub(crate) fn invariants(&self) {
        assert!(self.others.len() <= OTHERS_MAX, "too many links");
        assert!(self.gone.len() <= GONE_MAX, "too many links are remembered");
        let competes = self.others.iter().any(|link| link.id == self.primary.id);
        assert!(!competes, "a link competes with itself");
        for Link { id, handshake, .. } in self.iter() {
            handshake.invariants(*id == self.primary.id);
            assert!(!self.gone.contains(id), "a link is both gone and there");
        }
    }

    /// Picks the link to close: the primary or `other`. `None` while undecided.
    fn loser(&self, now: Mono, other: &Link, is_active: bool) -> Option<LinkId> {
        let primary = &self.primary;
        let after = |at: Mono, loser| (now >= at).then_some(loser);
        let (Some((theirs, greeted)), Some(dialled)) = (other.handshake.peer_boot(), other.dialled)
        else {
            return after(other.since + HANDSHAKE, other.id);
        };
        let Some((ours, _)) = primary.handshake.peer_boot() else {
            return after(greeted + CHOICE_WAIT, primary.id);
        };
        if theirs != ours {
            // Treat the peer's older boot as dead, even if its link appears healthy.
            kernel::sometimes!(true, "session: a link of another boot competes");
            return Some(if theirs > ours { primary.id } else { other.id });
        }
        let Some(primary_dialled) = primary.dialled else {
            return after(greeted + CHOICE_WAIT, other.id);
        };
        let is_one_side = dialled == primary_dialled;
        kernel::sometimes!(is_one_side, "session: one side dialled twice");
        kernel::sometimes!(!is_one_side, "session: both sides dialled");
        if is_one_side && other.id > primary.id || !is_one_side && dialled == self.is_smaller {
            Some(primary.id)
        } else if is_active && primary.heard <= greeted {
            // The peer may have greeted on the other link because it considers the primary dead.
            // Keep the primary only if a frame arrives on it in time.
            after(greeted + CHOICE_WAIT, primary.id)
        } else {
            Some(other.id)
        }
    }

    /// Promotes another link to primary. Its handshake may be at any stage.
    fn switch(&mut self, now: Mono, at: usize, actions: &mut Vec<Action>) {
        self.primary = self.others.remove(at);
        actions.push(Action::Switched);
        if !self.primary.handshake.has_greeted() {
            actions.extend(self.greet(now, self.primary.id));
        }
    }

    fn close(&mut self, id: LinkId, why: &str) -> Action {
        self.forget(id);
        Action::Close(id, Label::truncated(why))
    }

    fn forget(&mut self, id: LinkId) {
        self.others.retain(|link| link.id != id);
        if self.gone.len() == GONE_MAX {
            kernel::sometimes!(true, "session: the oldest link that is gone is forgotten");
            self.gone.pop_front();
        }
        self.gone.push_back(id);
    }

    fn iter(&self) -> impl Iterator<Item = &Link> {
        std::iter::once(&self.primary).chain(&self.others)
    }

    fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        let mut links = std::iter::once(&mut self.primary).chain(&mut self.others);
        links.find(|link| link.id == id)
    }
}

/// The most secondary links. A simultaneous dial adds one, and a peer reboot another.
const OTHERS_MAX: usize = 3;
/// The number of closed links to remember: more than can be open at once.
const GONE_MAX: usize = 8;
/// How long the preferred link has to show liveness before the other wins: one ping interval plus a
/// round trip.
const CHOICE_WAIT: Micros = Micros::from_millis(1_500);
