//! The connections to the peer: the one in use, and those that compete with it.
//!
//! Both sides must keep the same one without negotiation, so the choice depends on what both know:
//! who dialled, and the boots in the Hellos.

use crate::handshake::{Greeting, HANDSHAKE, Handshake, HelloBudget, is_compatible};
use kernel::Deadline;
use messages::limits::REASON_BYTES_MAX;
use messages::peer_session::{Ended, LinkLoss, Seed};
use messages::ports::transport::{PathInfo, Traffic};
use messages::wire::latest::{ControlFrame, Deny, Hello};
use messages::{Credential, Label, LinkId, Micros, Mono};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// What the session must do for its links, in the order given.
#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    Send(LinkId, ControlFrame),
    Close(LinkId, Label<REASON_BYTES_MAX>),
    /// Send this node's credential on the link in use.
    Prove,
    /// Ask the roster for a verdict on the peer's credential.
    Judge(Box<Credential>),
    /// Ping on the link in use: whether it still carries anything decides which link stays.
    Ping,
    /// Another link is in use from now on.
    Switched,
    /// Tell the roster that another node has this node's identity.
    ReportDuplicate,
    /// Count a frame that came out of order.
    Dropped,
    End(Ended),
}

#[derive(Debug, Serialize, Deserialize)]
struct Link {
    id: LinkId,
    /// Whether this side dialled it. `None` until the roster announces it: the peer's Hello may
    /// arrive first.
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
    /// This node's boot.
    boot: u64,
    has_actors: bool,
    primary: Link,
    others: Vec<Link>,
    /// The last links that were closed or lost: frames that still arrive from them are ignored.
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

    /// Whether this side dialled the link in use.
    pub(crate) fn is_dialled(&self) -> bool {
        self.primary.dialled == Some(true)
    }

    /// The path and the traffic of the link in use.
    pub(crate) const fn path(&self) -> (PathInfo, Traffic) {
        self.primary.path
    }

    /// The handshake of the link in use.
    pub(crate) const fn handshake(&self) -> &Handshake {
        &self.primary.handshake
    }

    pub(crate) const fn handshake_mut(&mut self) -> &mut Handshake {
        &mut self.primary.handshake
    }

    /// The link in use, and then the others.
    pub(crate) fn ids(&self) -> impl Iterator<Item = LinkId> {
        self.iter().map(|link| link.id)
    }

    /// Sends Hello on a link: a greeting, or an answer if the peer's Hello has arrived.
    pub(crate) fn greet(&mut self, now: Mono, id: LinkId) -> Option<Action> {
        let boot = self.boot;
        let mut hello = self.get_mut(id)?.handshake.greet(now, boot);
        if self.has_actors {
            hello.features |= Hello::ACTORS | Hello::CHILDREN;
        }
        Some(Action::Send(id, ControlFrame::Hello(hello)))
    }

    /// Begins the handshake of the link in use again, if the peer has this side's Proof.
    pub(crate) fn start_over(&mut self, now: Mono) -> Option<Action> {
        self.primary.handshake.peer_boot()?;
        self.primary.handshake = Handshake::default();
        self.greet(now, self.primary.id)
    }

    /// The roster announces a link.
    pub(crate) fn on_up(&mut self, now: Mono, id: LinkId, dialled: bool) -> Option<Action> {
        // A link that was gone may be there again: other networks may have kept it up.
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
            // A link whose handshake has begun comes first.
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

    /// Notes that a frame arrived. Returns false if the link is unknown, and the frame is dropped.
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
        if !is_compatible(&hello) {
            kernel::sometimes!(true, "session: no version in common");
            let ended = Ended::DeniedHere(Deny::Version);
            return self.give_up(id, ended, "no protocol version in common");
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

    pub(crate) fn on_proof(&mut self, now: Mono, id: LinkId, of: Box<Credential>) -> Vec<Action> {
        let Some(Link { handshake, .. }) = self.get_mut(id) else {
            return Vec::new();
        };
        let mut actions = Vec::from_iter((!handshake.on_proof(of)).then_some(Action::Dropped));
        let is_early = handshake.peer_boot().is_none();
        kernel::sometimes!(is_early, "session: a Proof comes before its Hello");
        // This side had no session when the peer's Hello came: a greeting asks for another.
        if is_early && handshake.has_greeted() {
            actions.extend(self.greet(now, id));
        }
        actions
    }

    pub(crate) fn on_admit(&mut self, id: LinkId) -> Vec<Action> {
        let is_early = self.get_mut(id).is_some_and(|it| !it.handshake.on_admit());
        Vec::from_iter(is_early.then_some(Action::Dropped))
    }

    /// The peer knows of another node with this one's identity. Any node that dials this one can
    /// claim that, so users are only told if this side dialled the peer or has admitted it.
    pub(crate) fn on_duplicate(&mut self, id: LinkId, is_active: bool) -> Vec<Action> {
        let is_dialled = self.get_mut(id).is_some_and(|it| it.dialled == Some(true));
        Vec::from_iter((is_dialled || is_active).then_some(Action::ReportDuplicate))
    }

    /// A fault or a Deny on the link in use ends the session. On another link it closes that link.
    pub(crate) fn give_up(&mut self, id: LinkId, ended: Ended, why: &str) -> Vec<Action> {
        if id == self.primary.id {
            return vec![Action::End(ended)];
        }
        Vec::from_iter(self.get_mut(id).is_some().then(|| self.close(id, why)))
    }

    /// Keeps one of two links as soon as the choice is clear, and advances the handshake of the
    /// link in use as far as possible.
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
                // Two nodes may have the peer's identity. A boot that is over does not read this.
                actions.push(Action::Send(loser, ControlFrame::Duplicate(())));
                if theirs < ours && since >= greeted + CHOICE_WAIT {
                    // The older boot came after the newer one, so both run.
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

    /// Repeats what got no answer in time: the peer may have had no session, and the roster may
    /// have restarted.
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

    /// Which link is closed: the one in use, or `other`. Nothing while that is not clear.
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
            // An older boot of the peer is dead, whatever its link looks like.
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
            // The peer may have greeted on the other link because this one is dead to it: a link
            // stays only if it still carries something.
            after(greeted + CHOICE_WAIT, primary.id)
        } else {
            Some(other.id)
        }
    }

    /// Continues over one of the other links, whose own handshake may be at any point.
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

/// Links besides the one in use: a simultaneous dial makes one, a reboot of the peer another.
const OTHERS_MAX: usize = 3;
/// Links to remember as gone: more than there can be at once.
const GONE_MAX: usize = 8;
/// How long the better link may take to show life before the other one wins: a ping's
/// interval and a round trip.
const CHOICE_WAIT: Micros = Micros::from_millis(1_500);
