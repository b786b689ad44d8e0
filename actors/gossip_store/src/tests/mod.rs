//! Stores that talk to each other in memory, and to a database that answers when it is told to.

mod admin;
mod agreement;
mod broadcast;
mod confirmation;
mod hostile;
mod merging;
mod offers;
mod page;
mod publishing;

use crate::GossipStore;
use crate::registers::Registers;
use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use kernel::{
    Ctx, Effect, Entropy, Exit, Incarnation, Machine, Outbox, ReturnReason, Signal, Signer,
};
use messages::gossip_store::{AdminRequest, Fact, Input, Seed, Setting};
use messages::observer::Asker;
use messages::peer_session;
use messages::ports::control::{self, Answer};
use messages::ports::store::{Asker as OfStore, Command, Item, Key, Table};
use messages::wire::latest::{Gossip, RootDigests};
use messages::{
    Accepting, Address, Credential, Grant, Kind, Label, List, Message, Micros, Mono, NetworkId,
    NodeId, Now, QueryId, Record, RecordClass, Signature, SignedGrant, SignedRecord, Stamp,
    TicketKey, Token, Wall, catalog_publisher, roster,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const NETWORK: NetworkId = NetworkId([7; 32]);
/// A wall clock that is later than every age that matters.
const WALL: u64 = 1_800_000_000_000_000;

#[derive(Debug)]
struct NodeKey(SigningKey);

fn key(n: u8) -> NodeKey {
    NodeKey(SigningKey::from_bytes(&[n + 1; 32]))
}

fn id(n: u8) -> NodeId {
    NodeId(key(n).0.verifying_key().to_bytes())
}

/// The nth node, as the roster names a member.
fn member(n: u8) -> (NodeId, Option<TicketKey>) {
    (id(n), None)
}

impl Signer for NodeKey {
    fn node(&self) -> NodeId {
        NodeId(self.0.verifying_key().to_bytes())
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        Signature::from_bytes(&self.0.sign(bytes).to_bytes())
    }
}

fn record(n: u8, id_of: &str, stamp: u64, value: Option<&str>) -> SignedRecord {
    signed(
        n,
        Record {
            network: NETWORK,
            class: RecordClass::Public,
            kind: Kind::SESSION_CATALOG,
            author: id(n),
            id: Label::truncated(id_of),
            stamp: Stamp(stamp),
            value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        },
    )
}

fn prompt_of(n: u8, id_of: &str, stamp: u64, value: Option<&str>) -> SignedRecord {
    let mut record = record(n, id_of, stamp, value).record.clone();
    (record.kind, record.class) = (Kind::PROMPT, RecordClass::OptIn);
    signed(n, record)
}

fn signed(n: u8, record: Record) -> SignedRecord {
    let signature = key(n).sign(&record.signing_bytes());
    SignedRecord::new(record, signature)
}

fn is_of(signed: &SignedRecord) -> bool {
    crate::taking::is_signed(&key(0), signed)
}

fn admin(query: u64, request: AdminRequest) -> Input {
    Input::Admin {
        query: QueryId(query),
        asker: Asker::Control,
        request: Box::new(request),
    }
}

fn fact(id: &str, value: Option<&str>) -> Fact {
    Fact {
        class: RecordClass::Public,
        kind: Kind::SESSION_CATALOG,
        id: Label::truncated(id),
        value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        after: Stamp(0),
        expects: None,
    }
}

fn row(signed: &SignedRecord) -> Item {
    let name = signed.record.key().0;
    let (key, value) = crate::writing::row(Table::Records, NETWORK, &name, Some(signed));
    (key, value.unwrap())
}

const fn store_is_down(why: Exit) -> Signal {
    Signal::down(Address::Store, why)
}

/// A write of node 0 that did not reach the database.
fn commit_of(token: Token) -> Message {
    let (asker, writes) = (OfStore::GossipStore(NETWORK), Vec::new());
    Message::Store(Command::Commit {
        asker,
        token,
        writes,
    })
}

/// Rows, each with a value or nothing.
type Writes = Vec<(Key, Option<Bytes>)>;
/// A frame, after its sender and its receiver.
type Sent = (u8, u8, Gossip);

/// One store, its database, and what others were told.
struct Node {
    on: kernel::Bench<GossipStore>,
    rows: BTreeMap<Key, Bytes>,
    /// What users were answered.
    answers: Vec<(u64, Answer)>,
    /// What the catalog publisher was told of whether members may use the node.
    accepting: Vec<Accepting>,
    /// Whether commits are answered, and how.
    disk: Option<bool>,
    commits: VecDeque<(Token, Writes)>,
}

impl Node {
    /// Whether the database names this author as confirmed.
    fn has_row(&self, author: NodeId) -> bool {
        self.rows.keys().any(|key| key.row == author.0[..])
    }
}

struct World {
    now: Now,
    nodes: Vec<Node>,
    /// Each node with each of its neighbours.
    edges: BTreeSet<(u8, u8)>,
    /// Frames on their way.
    air: VecDeque<Sent>,
    /// Frames that arrived.
    heard: Vec<Sent>,
    /// Frames for which this returns true are lost.
    loses: fn(&Gossip) -> bool,
    /// The members that each node's roster keeps, and the ticket by which each node joined.
    kept: Vec<BTreeSet<u8>>,
    tickets: BTreeMap<NodeId, u8>,
    /// Tickets that no roster takes.
    withdrawn: BTreeSet<u8>,
}

impl World {
    fn new(count: u8) -> Self {
        let mut world = Self {
            now: Now {
                mono: Mono(1_000_000),
                wall: Wall(WALL),
            },
            nodes: Vec::new(),
            edges: BTreeSet::new(),
            air: VecDeque::new(),
            heard: Vec::new(),
            loses: |_| false,
            kept: vec![(0..count).collect(); usize::from(count)],
            tickets: (0..count).map(|n| (id(n), 1)).collect(),
            withdrawn: BTreeSet::new(),
        };
        for n in 0..count {
            world.nodes.push(Node {
                on: store(n, true),
                rows: BTreeMap::new(),
                accepting: Vec::new(),
                answers: Vec::new(),
                disk: Some(true),
                commits: VecDeque::new(),
            });
            world.start(n);
            world.tell(n, Input::Members((0..count).map(member).collect()));
        }
        world
    }

    /// Two neighbours.
    fn pair() -> Self {
        let mut world = Self::new(2);
        world.connect(0, 1);
        world
    }

    /// Starts an incarnation of a store, with what its database holds.
    fn start(&mut self, n: u8) {
        self.signal(n, Signal::Started(Incarnation { boot: 1, n: 1 }));
    }

    fn restart(&mut self, n: u8) {
        let node = &mut self.nodes[usize::from(n)];
        node.on = store(n, node.on.actor.admin.shares());
        node.commits.clear();
        self.start(n);
        self.tell_members(n);
        for other in self.neighbours(n) {
            self.tell(n, Input::Active(id(other)));
        }
    }

    /// The roster of a node sends the members that it keeps.
    fn tell_members(&mut self, n: u8) {
        let kept = self.kept[usize::from(n)].iter();
        let members = kept.map(|n| member(*n)).collect();
        self.tell(n, Input::Members(members));
    }

    fn neighbours(&self, n: u8) -> Vec<u8> {
        let edges = self.edges.range((n, 0)..=(n, u8::MAX));
        edges.map(|(_, other)| *other).collect()
    }

    fn connect(&mut self, a: u8, b: u8) {
        self.edges.extend([(a, b), (b, a)]);
        self.tell(a, Input::Active(id(b)));
        self.tell(b, Input::Active(id(a)));
    }

    fn part(&mut self, a: u8, b: u8) {
        for (from, to) in [(a, b), (b, a)] {
            self.edges.remove(&(from, to));
            self.air.retain(|sent| (sent.0, sent.1) != (from, to));
            self.tell(from, Input::Gone(id(to)));
        }
    }

    fn tell(&mut self, n: u8, input: Input) -> Vec<Effect> {
        self.step(n, |store| store.tell(input))
    }

    fn signal(&mut self, n: u8, signal: Signal) -> Vec<Effect> {
        self.step(n, |store| store.signal(signal))
    }

    /// A message of a node comes back to it.
    fn returned(&mut self, n: u8, message: Message, why: ReturnReason) -> Vec<Effect> {
        self.signal(n, Signal::returned(message, why))
    }

    fn hear(&mut self, n: u8, from: u8, gossip: Gossip) -> Vec<Effect> {
        self.tell(n, Input::Heard(id(from), Box::new(gossip)))
    }

    fn wake(&mut self, n: u8) -> Vec<Effect> {
        self.step(n, kernel::Bench::wake)
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the effects that a gossip store has"
    )]
    fn step(
        &mut self,
        n: u8,
        step: impl FnOnce(&mut kernel::Bench<GossipStore>) -> Vec<Effect>,
    ) -> Vec<Effect> {
        let store = &mut self.nodes[usize::from(n)].on;
        store.now = self.now;
        let effects = step(store);
        for effect in &effects {
            match effect {
                Effect::Tell(Message::Session(
                    NETWORK,
                    peer,
                    peer_session::Input::Gossip(gossip),
                )) => {
                    let to = (0..self.nodes.len() as u8).find(|to| id(*to) == *peer);
                    let to = to.expect("somebody of the world");
                    self.air.push_back((n, to, (**gossip).clone()));
                }
                Effect::Tell(Message::Store(command)) => self.on_command(n, command),
                Effect::Tell(Message::Roster(NETWORK, asked)) => self.on_asked(n, asked),
                Effect::Tell(Message::Publisher(_, catalog_publisher::Input::Accepting(it))) => {
                    self.nodes[usize::from(n)].accepting.push(*it);
                }
                Effect::Tell(Message::Control(control::Command::Answer { query, answer })) => {
                    let answers = &mut self.nodes[usize::from(n)].answers;
                    answers.push((query.0, (**answer).clone()));
                }
                Effect::Watch(_) => {}
                other => panic!("unexpected: {other:?}"),
            }
        }
        effects
    }

    fn on_command(&mut self, n: u8, command: &Command) {
        let node = &mut self.nodes[usize::from(n)];
        match command {
            Command::Load(asker) => {
                assert_eq!(*asker, OfStore::GossipStore(NETWORK));
                let rows = node.rows.clone().into_iter().collect();
                self.tell(n, Input::Loaded(rows));
            }
            Command::Commit { token, writes, .. } => {
                node.commits.push_back((*token, writes.clone()));
                self.flush(n);
            }
        }
    }

    /// Answers commits as the disk does.
    fn flush(&mut self, n: u8) {
        while let Some(durable) = self.nodes[usize::from(n)].disk
            && !self.nodes[usize::from(n)].commits.is_empty()
        {
            self.commit(n, durable);
        }
    }

    /// Answers the next commit that waits for the disk.
    fn commit(&mut self, n: u8, durable: bool) {
        let node = &mut self.nodes[usize::from(n)];
        let (token, writes) = node.commits.pop_front().expect("a commit");
        if !durable {
            self.tell(n, Input::CommitFailed(token));
            return;
        }
        for (row, value) in writes {
            match value {
                Some(value) => node.rows.insert(row, value),
                None => node.rows.remove(&row),
            };
        }
        self.tell(n, Input::Committed(token));
    }

    /// Delivers frames until none is on its way.
    fn settle(&mut self) {
        let mut left = 1_000_000;
        while !self.air.is_empty() {
            left -= 1;
            assert!(left > 0, "they talk for ever");
            self.deliver_one();
        }
    }

    fn has(&mut self, n: u8, signed: SignedRecord) {
        let registers = &mut self.nodes[usize::from(n)].on.actor.registers;
        registers.merge(self.now.wall, signed, is_of).unwrap();
    }

    /// Delivers the first of the frames that are on their way.
    fn deliver_one(&mut self) {
        if let Some((from, to, gossip)) = self.air.pop_front()
            && self.edges.contains(&(from, to))
            && !(self.loses)(&gossip)
        {
            self.heard.push((from, to, gossip.clone()));
            self.hear(to, from, gossip);
        }
    }

    /// Lets time pass and runs deadlines; frames do not arrive.
    fn run_clock(&mut self, span: Micros) {
        let end = self.now.mono + span;
        self.keep_deadlines(end, |_| {});
    }

    /// Lets time pass and runs deadlines; frames arrive at once.
    fn run_for(&mut self, span: Micros) {
        let end = self.now.mono + span;
        self.settle();
        self.keep_deadlines(end, Self::settle);
    }

    fn keep_deadlines(&mut self, end: Mono, after: fn(&mut Self)) {
        loop {
            let due = (0..self.nodes.len() as u8).filter_map(|n| {
                let deadline = self.nodes[usize::from(n)].on.actor.deadline()?;
                Some((deadline.at, n))
            });
            let Some((at, n)) = due.min().filter(|(at, _)| *at <= end) else {
                break;
            };
            self.pass(at.max(self.now.mono));
            self.wake(n);
            after(self);
        }
        self.pass(end);
    }

    fn pass(&mut self, until: Mono) {
        let span = until.since(self.now.mono);
        self.now.wall = Wall(self.now.wall.0 + span.0);
        self.now.mono = until;
    }

    fn root_digests(&mut self, n: u8) -> RootDigests {
        self.nodes[usize::from(n)]
            .on
            .actor
            .registers
            .root_digests(true)
    }

    fn agree(&mut self) -> bool {
        let count = self.nodes.len() as u8;
        let first = self.root_digests(0);
        (1..count).all(|n| self.root_digests(n) == first)
    }

    fn registers(&self, n: u8) -> &Registers {
        &self.nodes[usize::from(n)].on.actor.registers
    }

    fn ask(&mut self, n: u8, query: u64, request: AdminRequest) -> Vec<Effect> {
        self.tell(n, admin(query, request))
    }

    fn edit(&mut self, n: u8, query: u64, facts: Vec<Fact>) {
        self.ask(n, query, AdminRequest::Publish(facts));
    }

    fn set(&mut self, n: u8, query: u64, setting: Setting) {
        self.ask(n, query, AdminRequest::Set(vec![setting]));
    }

    fn share(&mut self, n: u8, shares: bool) {
        self.set(n, 0, Setting::AutoGossip(shares));
    }

    /// How many updates arrived.
    fn updates(&self) -> usize {
        let is_update = |it: &&Sent| matches!(it, (.., Gossip::Update(_)));
        self.heard.iter().filter(is_update).count()
    }

    fn publish(&mut self, n: u8, id: &str, value: Option<&str>) {
        self.tell(n, Input::Publish(vec![fact(id, value)]));
    }

    fn value(&self, n: u8, author: u8, id_of: &str) -> Option<String> {
        let mut all = self.registers(n).all().map(|signed| &signed.record);
        let found = all.find(|of| of.author == id(author) && &*of.id == id_of);
        let value = found?.value.as_ref()?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    /// Does what a gossip store asks of its roster.
    #[expect(clippy::wildcard_enum_match_arm, reason = "what a gossip store asks")]
    fn on_asked(&mut self, n: u8, asked: &roster::Input) {
        match asked {
            roster::Input::Who { peer, authors } => {
                let kept = self.kept[usize::from(n)].iter();
                let kept = kept.map(|member| id(*member));
                let kept = kept.filter(|member| authors.contains(member));
                let shown = kept.map(|member| (member, self.proof(member)));
                let gossip = Gossip::Credentials(List::truncated(shown.collect::<Vec<_>>()));
                let to = (0..self.nodes.len() as u8).find(|to| id(*to) == *peer);
                self.air.push_back((n, to.expect("somebody"), gossip));
            }
            roster::Input::Confirm { from, shown } => {
                let (good, bad): (Vec<_>, Vec<_>) = shown
                    .iter()
                    .cloned()
                    .partition(|(author, credential)| self.belongs(*author, credential));
                if !bad.is_empty() {
                    let authors = bad.into_iter().map(|(author, _)| author).collect();
                    let from = *from;
                    self.tell(n, Input::NotConfirmed { from, authors });
                }
                if !good.is_empty() {
                    self.tell(n, Input::Confirmed(good));
                }
            }
            // Tests check in the effects what the roster was told of offers.
            roster::Input::Offers(_) => {}
            other => panic!("unexpected: {other:?}"),
        }
    }

    /// The credential of an author.
    fn proof(&self, author: NodeId) -> Credential {
        proof_by(self.tickets[&author], author, None)
    }

    fn belongs(&self, author: NodeId, credential: &Credential) -> bool {
        let of = self.tickets.get(&author);
        of.is_some_and(|ticket| {
            let expected = proof_by(*ticket, author, credential.expires());
            !self.withdrawn.contains(ticket) && *credential == expected
        })
    }
}

fn store(n: u8, shares: bool) -> kernel::Bench<GossipStore> {
    let seed = Seed {
        network: NETWORK,
        me: id(n),
        shares,
    };
    let ctx = Ctx {
        entropy: Entropy::from_number(u64::from(n)),
        signer: Arc::new(key(n)),
        tree: Some(driver_gossip::tree),
    };
    kernel::Bench::new(GossipStore::new(seed, ctx), Wall(WALL))
}

/// The credential that a ticket gives an author, in a world whose rosters know each ticket's
/// signature.
fn proof_by(ticket: u8, author: NodeId, expires: Option<Wall>) -> Credential {
    let grant = Grant {
        owner: id(0),
        label: Label::truncated("x"),
        ticket: TicketKey([ticket; 32]),
        name: Label::default(),
        issued: Wall(0),
        expires,
    };
    let signature = key(0).sign(&[]);
    let joined = key(ticket).sign(&author.0);
    let grant = SignedGrant { grant, signature };
    Credential::by_ticket(grant, joined)
}
