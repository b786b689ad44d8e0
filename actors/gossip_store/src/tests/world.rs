//! An in-memory network of stores, each with a fake roster and a test-controlled database.

use super::*;

/// Row writes, where `None` deletes the row.
pub(super) type Writes = Vec<(Key, Option<Bytes>)>;
/// A frame as (sender, receiver, message).
pub(super) type Sent = (u8, u8, Gossip);

/// One store with its database and captured output.
pub(super) struct Node {
    pub(super) on: kernel::Bench<GossipStore>,
    pub(super) rows: BTreeMap<Key, Bytes>,
    /// Responses sent to users.
    pub(super) answers: Vec<(u64, Answer)>,
    /// The sharing settings sent to the catalog publisher.
    pub(super) accepting: Vec<Accepting>,
    /// Whether commits succeed or fail. `None` leaves them pending.
    pub(super) disk: Option<bool>,
    pub(super) commits: VecDeque<(Token, Writes)>,
}

impl Node {
    /// Whether the database has a row confirming this author.
    pub(super) fn has_row(&self, author: NodeId) -> bool {
        self.rows.keys().any(|key| key.row == author.0[..])
    }
}

pub(super) struct World {
    pub(super) now: Now,
    pub(super) nodes: Vec<Node>,
    /// Connections as (node, neighbour) pairs.
    pub(super) edges: BTreeSet<(u8, u8)>,
    /// Frames in flight.
    pub(super) air: VecDeque<Sent>,
    /// Delivered frames.
    pub(super) heard: Vec<Sent>,
    /// Frames matching this predicate are dropped.
    pub(super) loses: fn(&Gossip) -> bool,
    /// Each node's roster, and the ticket that each node joined with.
    pub(super) kept: Vec<BTreeSet<u8>>,
    pub(super) tickets: BTreeMap<NodeId, u8>,
    /// Tickets that every roster rejects.
    pub(super) withdrawn: BTreeSet<u8>,
}

impl World {
    pub(super) fn new(count: u8) -> Self {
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

    /// Two connected nodes.
    pub(super) fn pair() -> Self {
        let mut world = Self::new(2);
        world.connect(0, 1);
        world
    }

    /// Starts a store from the contents of its database.
    pub(super) fn start(&mut self, n: u8) {
        self.signal(n, Signal::Started(Incarnation { boot: 1, n: 1 }));
    }

    pub(super) fn restart(&mut self, n: u8) {
        let node = &mut self.nodes[usize::from(n)];
        node.on = store(n, node.on.actor.admin.shares());
        node.commits.clear();
        self.start(n);
        self.tell_members(n);
        for other in self.neighbours(n) {
            self.tell(n, Input::Active(id(other)));
        }
    }

    /// Sends a node its roster's member list.
    pub(super) fn tell_members(&mut self, n: u8) {
        let kept = self.kept[usize::from(n)].iter();
        let members = kept.map(|n| member(*n)).collect();
        self.tell(n, Input::Members(members));
    }

    pub(super) fn neighbours(&self, n: u8) -> Vec<u8> {
        let edges = self.edges.range((n, 0)..=(n, u8::MAX));
        edges.map(|(_, other)| *other).collect()
    }

    pub(super) fn connect(&mut self, a: u8, b: u8) {
        self.edges.extend([(a, b), (b, a)]);
        self.tell(a, Input::Active(id(b)));
        self.tell(b, Input::Active(id(a)));
    }

    pub(super) fn part(&mut self, a: u8, b: u8) {
        for (from, to) in [(a, b), (b, a)] {
            self.edges.remove(&(from, to));
            self.air.retain(|sent| (sent.0, sent.1) != (from, to));
            self.tell(from, Input::Gone(id(to)));
        }
    }

    pub(super) fn tell(&mut self, n: u8, input: Input) -> Vec<Effect> {
        self.step(n, |store| store.tell(input))
    }

    pub(super) fn signal(&mut self, n: u8, signal: Signal) -> Vec<Effect> {
        self.step(n, |store| store.signal(signal))
    }

    /// Returns a message to its sender as undeliverable.
    pub(super) fn returned(&mut self, n: u8, message: Message, why: ReturnReason) -> Vec<Effect> {
        self.signal(n, Signal::returned(message, why))
    }

    pub(super) fn hear(&mut self, n: u8, from: u8, gossip: Gossip) -> Vec<Effect> {
        self.tell(n, Input::Heard(id(from), Box::new(gossip)))
    }

    pub(super) fn wake(&mut self, n: u8) -> Vec<Effect> {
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

    /// Completes pending commits according to `disk`.
    pub(super) fn flush(&mut self, n: u8) {
        while let Some(durable) = self.nodes[usize::from(n)].disk
            && !self.nodes[usize::from(n)].commits.is_empty()
        {
            self.commit(n, durable);
        }
    }

    /// Completes the next pending commit.
    pub(super) fn commit(&mut self, n: u8, durable: bool) {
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

    /// Delivers frames until none is in flight.
    pub(super) fn settle(&mut self) {
        let mut left = 1_000_000;
        while !self.air.is_empty() {
            left -= 1;
            assert!(left > 0, "they talk for ever");
            self.deliver_one();
        }
    }

    pub(super) fn has(&mut self, n: u8, signed: SignedRecord) {
        let registers = &mut self.nodes[usize::from(n)].on.actor.registers;
        registers.merge(self.now.wall, signed, is_of).unwrap();
    }

    /// Delivers the oldest frame in flight.
    pub(super) fn deliver_one(&mut self) {
        if let Some((from, to, gossip)) = self.air.pop_front()
            && self.edges.contains(&(from, to))
            && !(self.loses)(&gossip)
        {
            self.heard.push((from, to, gossip.clone()));
            self.hear(to, from, gossip);
        }
    }

    /// Advances time and fires deadlines without delivering frames.
    pub(super) fn run_clock(&mut self, span: Micros) {
        let end = self.now.mono + span;
        self.keep_deadlines(end, |_| {});
    }

    /// Advances time and fires deadlines, delivering frames instantly.
    pub(super) fn run_for(&mut self, span: Micros) {
        let end = self.now.mono + span;
        self.settle();
        self.keep_deadlines(end, Self::settle);
    }

    fn keep_deadlines(&mut self, end: Mono, after: fn(&mut Self)) {
        loop {
            let due = (0..self.nodes.len() as u8).filter_map(|n| {
                let deadline = self.nodes[usize::from(n)].on.deadline()?;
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

    pub(super) fn root_digests(&mut self, n: u8) -> RootDigests {
        self.nodes[usize::from(n)]
            .on
            .actor
            .registers
            .root_digests(true)
    }

    pub(super) fn agree(&mut self) -> bool {
        let count = self.nodes.len() as u8;
        let first = self.root_digests(0);
        (1..count).all(|n| self.root_digests(n) == first)
    }

    pub(super) fn registers(&self, n: u8) -> &Registers {
        &self.nodes[usize::from(n)].on.actor.registers
    }

    pub(super) fn ask(&mut self, n: u8, query: u64, request: AdminRequest) -> Vec<Effect> {
        self.tell(n, admin(query, request))
    }

    pub(super) fn edit(&mut self, n: u8, query: u64, facts: Vec<Fact>) {
        self.ask(n, query, AdminRequest::Publish(facts));
    }

    pub(super) fn set(&mut self, n: u8, query: u64, setting: Setting) {
        self.ask(n, query, AdminRequest::Set(vec![setting]));
    }

    pub(super) fn share(&mut self, n: u8, shares: bool) {
        self.set(n, 0, Setting::AutoGossip(shares));
    }

    /// The number of delivered updates.
    pub(super) fn updates(&self) -> usize {
        let is_update = |it: &&Sent| matches!(it, (.., Gossip::Update(_)));
        self.heard.iter().filter(is_update).count()
    }

    pub(super) fn publish(&mut self, n: u8, id: &str, value: Option<&str>) {
        self.tell(n, Input::Publish(vec![fact(id, value)]));
    }

    pub(super) fn value(&self, n: u8, author: u8, id_of: &str) -> Option<String> {
        let mut all = self.registers(n).all().map(|signed| &signed.record);
        let found = all.find(|of| of.author == id(author) && &*of.id == id_of);
        let value = found?.value.as_ref()?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    /// Handles a store's request to its roster.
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
            // Tests check offers through the returned effects.
            roster::Input::Offers(_) => {}
            other => panic!("unexpected: {other:?}"),
        }
    }

    pub(super) fn proof(&self, author: NodeId) -> Credential {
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
