//! Randomised model test: no message or watch is ever lost.

use super::*;
use crate::Entropy;

const STEPS: u64 = 10_000;

fn addresses() -> Vec<Address> {
    vec![
        Address::Router,
        Address::Session(NETWORK, node(1)),
        Address::Session(NETWORK, node(2)),
        Address::Worker(DeviceId(1)),
        Address::Worker(DeviceId(2)),
        Address::Observer,
        Address::Stream(StreamId(1)),
        Address::Stream(StreamId(2)),
    ]
}

#[test]
fn loses_nothing_in_ten_thousand_random_steps() {
    for seed in 1..=3 {
        let mut model = Model::new(seed);
        for _ in 0..STEPS {
            model.step();
        }
        for fate in ["delivered", "parked", "returned", "down", "excused"] {
            let fates = &model.fates;
            let is_common = fates.get(fate).is_some_and(|n| *n > 100);
            assert!(is_common, "{fate} is too rare: {fates:?}");
        }
        model.wind_down();
    }
}

#[derive(Debug)]
struct Sent {
    from: Source,
    message: Message,
    /// Whether it is parked.
    waits: bool,
}

impl Sent {
    /// Whether the message may stay parked.
    fn is_kept(&self, board: &Switchboard) -> bool {
        let Some(entry) = board.entries.get(&self.message.to()) else {
            return false;
        };
        let parks = may_park(&self.message.class());
        let may_wait = match entry.phase {
            Phase::Starting(_) => entry.starts == 1 || parks,
            Phase::Waiting { .. } => parks,
            Phase::Live | Phase::Failed { .. } | Phase::Stopping => false,
        };
        self.waits && may_wait
    }
}

/// The switchboard under test and a model of its outstanding messages and watches.
struct Model {
    board: Switchboard,
    dice: Entropy,
    now: Now,
    /// Messages not yet delivered, returned, coalesced or legitimately dropped, in send order.
    open: BTreeMap<u64, Sent>,
    messages: u64,
    /// Incarnations that are spawned but have neither started nor exited.
    unborn: BTreeMap<Address, Incarnation>,
    /// Incarnations that are halted but have not exited.
    halted: BTreeMap<Address, Incarnation>,
    /// Started incarnations, each with the last message received from each sender.
    living: BTreeMap<(Address, Incarnation), BTreeMap<Source, u64>>,
    /// Watches awaiting a Down: (watcher, its incarnation, target).
    owed: BTreeSet<(Address, Incarnation, Address)>,
    last_incarnation: Incarnation,
    /// How often each outcome of a message or watch occurred.
    fates: BTreeMap<&'static str, u64>,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            board: Switchboard::new(7),
            dice: Entropy::from_number(seed),
            now: Now::default(),
            open: BTreeMap::new(),
            messages: 0,
            unborn: BTreeMap::new(),
            halted: BTreeMap::new(),
            living: BTreeMap::new(),
            owed: BTreeSet::new(),
            last_incarnation: Incarnation::default(),
            fates: BTreeMap::new(),
        }
    }

    fn below(&mut self, end: u64) -> usize {
        usize::try_from(self.dice.below(end)).unwrap()
    }

    /// Picks a random sender: a past or current incarnation, or the runtime.
    fn source(&mut self) -> Source {
        let all: Vec<(Address, Incarnation)> = self.living.keys().copied().collect();
        let mut live = all.clone();
        live.retain(|(who, incarnation)| self.board.live(*who) == Some(*incarnation));
        let among = if self.below(10) == 0 { &all } else { &live };
        let at = self.below(among.len() as u64 + 1);
        among.get(at).map_or(Source::World, |(who, incarnation)| {
            Source::Actor(*who, *incarnation)
        })
    }

    fn step(&mut self) {
        let all = addresses();
        let who = all[self.below(all.len() as u64)];
        match self.below(100) {
            0..=9 => {
                if !matches!(who, Address::Stream(_)) {
                    let from = self.source();
                    self.effect(from, start(who));
                }
            }
            10..=14 => self.leaf_up(who),
            15..=29 => self.begin(who),
            30..=64 => {
                let (from, sort) = (self.source(), self.below(3));
                if who != Address::Observer {
                    self.offer(from, who, sort);
                }
            }
            65..=74 => {
                let from = self.source();
                self.watch(from, who);
            }
            75..=76 => {
                let from = self.source();
                if let Source::Actor(watcher, incarnation) = from {
                    self.owed.remove(&(watcher, incarnation, who));
                }
                self.effect(from, Effect::Unwatch(who));
            }
            77..=79 => {
                let how = [How::Drain, How::Kill][self.below(2)];
                let from = self.source();
                self.effect(from, Effect::Stop(who, how));
            }
            80..=84 => {
                if let Some((who, incarnation)) = self.halted.pop_first() {
                    self.end(who, incarnation, Exit::Stopped);
                }
            }
            85..=91 => {
                let span = [1, 20, 1_000, 30_000, 60_000][self.below(5)];
                self.now.mono = self.now.mono + Micros::from_millis(span);
                let now = self.now;
                self.act(|board, out| board.on_deadline(now, out));
            }
            _ => {
                let panicked = Exit::Panicked(String::new());
                let exits = [failed(), Exit::Normal, Exit::Killed, panicked];
                let exit = exits[self.below(4)].clone();
                if let Some(incarnation) = incarnation(&self.board, who) {
                    self.end(who, incarnation, exit);
                }
            }
        }
    }

    /// Runs a switchboard operation and applies the resulting actions to the model.
    fn act(&mut self, act: impl FnOnce(&mut Switchboard, &mut Vec<Action>)) {
        let mut out = Vec::new();
        act(&mut self.board, &mut out);
        for action in out {
            match action {
                Action::Deliver {
                    to,
                    incarnation,
                    from,
                    mail,
                } => self.delivered(to, incarnation, from, mail),
                Action::Spawn { child, incarnation } => {
                    let last = std::mem::replace(&mut self.last_incarnation, incarnation);
                    assert!(incarnation > last, "{incarnation:?} after {last:?}");
                    let twice = self.unborn.insert(child.at, incarnation);
                    assert!(twice.is_none(), "{} is born twice", child.at);
                }
                Action::Halt {
                    who, incarnation, ..
                } => {
                    self.halted.insert(who, incarnation);
                }
                Action::Parked { message, .. } => self.park(&message),
            }
        }
        self.excuse();
        self.board.invariants();
    }

    fn effect(&mut self, from: Source, effect: Effect) {
        self.act(|board, out| board.apply(from, &mut vec![effect], out));
    }

    fn count(&mut self, fate: &'static str) {
        *self.fates.entry(fate).or_default() += 1;
    }

    /// Whether `source` is a live incarnation that can receive a return or a Down.
    fn is_live(&self, source: Source) -> bool {
        match source {
            Source::Actor(who, incarnation) => self.board.live(who) == Some(incarnation),
            Source::World => false,
        }
    }

    /// Sends the next message of the given kind.
    fn offer(&mut self, from: Source, to: Address, sort: usize) {
        self.messages += 1;
        let message = message(to, sort, self.messages);
        let sent = Sent {
            from,
            message: message.clone(),
            waits: false,
        };
        self.open.insert(self.messages, sent);
        self.effect(from, Effect::Tell(message));
    }

    /// The sequence number of an in-flight message, or `None` for an observer report.
    fn number_of(&self, message: &Message) -> Option<u64> {
        if message.to() == Address::Observer {
            return None;
        }
        let mut open = self.open.iter();
        let sent = open.find(|(_, sent)| sent.message == *message);
        let (n, _) = sent.unwrap_or_else(|| panic!("{message:?} is not on its way"));
        Some(*n)
    }

    fn park(&mut self, message: &Message) {
        let Some(n) = self.number_of(message) else {
            return;
        };
        self.count("parked");
        if let class @ Class::Coalesce(_) = message.class() {
            let is_same = |it: &Message| (it.to(), it.class()) == (message.to(), class.clone());
            self.open
                .retain(|other, sent| *other == n || !is_same(&sent.message));
        }
        self.open.entry(n).and_modify(|sent| sent.waits = true);
    }

    fn delivered(&mut self, to: Address, incarnation: Incarnation, from: Source, mail: Mail) {
        let live = self.board.live(to);
        assert_eq!(live, Some(incarnation), "mail for an earlier {to}");
        match mail {
            Mail::Message(message) => {
                let Some(n) = self.number_of(&message) else {
                    return;
                };
                let sent = self.open.remove(&n).map(|sent| sent.from);
                assert_eq!(
                    (sent, message.to()),
                    (Some(from), to),
                    "message {n} arrives"
                );
                let mut earlier = self.open.range(..n);
                let overtaken = earlier.find(|(_, sent)| sent.message.to() == to);
                assert!(overtaken.is_none(), "{n} overtakes {overtaken:?}");
                let heard = self.living.get_mut(&(to, incarnation));
                let last = heard.expect("the first mail is Started").insert(from, n);
                assert!(last < Some(n), "{n} after {last:?} from one sender");
                self.count("delivered");
            }
            Mail::Signal(Signal::Started(told)) => {
                assert_eq!(told, incarnation);
                let begun = self.living.insert((to, incarnation), BTreeMap::new());
                assert!(begun.is_none(), "{to} begins twice");
            }
            Mail::Signal(Signal::Down { who, .. }) => {
                let owed = self.owed.remove(&(to, incarnation, who));
                assert!(owed, "{to} learns of {who}, which it does not watch");
                self.count("down");
            }
            Mail::Signal(Signal::Returned { message, .. }) => {
                if let Some(n) = self.number_of(&message) {
                    let sent = self.open.remove(&n).map(|sent| sent.from);
                    let sender = Source::Actor(to, incarnation);
                    assert_eq!(sent, Some(sender), "message {n} comes back");
                    self.count("returned");
                }
            }
        }
    }

    /// Drops the watches of dead watchers. Asserts that any dropped message has a dead sender.
    fn excuse(&mut self) {
        let board = &self.board;
        self.owed
            .retain(|(watcher, incarnation, _)| board.live(*watcher) == Some(*incarnation));
        let gone = self.open.extract_if(.., |_, sent| !sent.is_kept(board));
        for (n, sent) in gone.collect::<Vec<_>>() {
            assert!(!self.is_live(sent.from), "message {n} vanished: {sent:?}");
            self.count("excused");
        }
    }

    fn watch(&mut self, from: Source, who: Address) {
        if let Source::Actor(watcher, incarnation) = from
            && self.is_live(from)
        {
            self.owed.insert((watcher, incarnation, who));
        }
        self.effect(from, Effect::Watch(who));
    }

    /// Registers a leaf, which receives no Started signal.
    fn leaf_up(&mut self, who: Address) {
        if matches!(who, Address::Stream(_)) && incarnation(&self.board, who).is_none() {
            let incarnation = self.board.leaf_up(who);
            assert!(incarnation > self.last_incarnation);
            self.last_incarnation = incarnation;
            self.living.insert((who, incarnation), BTreeMap::new());
        }
    }

    fn begin(&mut self, who: Address) {
        if let Some(incarnation) = self.unborn.remove(&who) {
            self.act(|board, out| board.started(who, incarnation, out));
        }
    }

    fn end(&mut self, who: Address, incarnation: Incarnation, exit: Exit) {
        for begun in [&mut self.unborn, &mut self.halted] {
            begun.retain(|at, its| (*at, *its) != (who, incarnation));
        }
        let now = self.now;
        self.act(|board, out| board.exited(now, who, incarnation, exit, out));
    }

    /// Kills all actors except one watcher and checks that nothing is outstanding.
    fn wind_down(&mut self) {
        let last = Address::Transport;
        self.effect(Source::World, start(last));
        self.begin(last);
        let watcher = Source::Actor(last, self.board.live(last).unwrap());
        for who in addresses() {
            self.watch(watcher, who);
        }
        for who in addresses() {
            self.effect(Source::World, Effect::Stop(who, How::Kill));
            if let Some(incarnation) = incarnation(&self.board, who) {
                self.end(who, incarnation, Exit::Killed);
            }
        }
        assert!(self.owed.is_empty(), "a Down is owed: {:?}", self.owed);
        assert!(self.open.is_empty(), "messages vanished: {:?}", self.open);
        let left: Vec<Address> = self.board.addresses().map(|(who, _)| who).collect();
        assert_eq!(left, [last], "only the watcher is left");
        assert_eq!(self.board.deadline(), None);
    }
}

/// Builds the `n`-th message for an address. `sort` selects control, data or update.
fn message(to: Address, sort: usize, n: u64) -> Message {
    let attempt = u32::try_from(n).unwrap();
    match (to, sort) {
        (Address::Router, 0) => control(n),
        (Address::Router, 1) => data(n),
        (Address::Router, _) => updates(n % 3, attempt),
        (Address::Session(network, peer), 0) => {
            let (link, why) = (LinkId(n), peer_session::LinkLoss::Reset);
            let input = peer_session::Input::LinkDown { link, why };
            Message::Session(network, peer, input)
        }
        (Address::Session(network, peer), _) => {
            let load = Load {
                active: attempt,
                ..Load::default()
            };
            Message::Session(network, peer, peer_session::Input::Load(load))
        }
        (Address::Stream(stream), _) => {
            let (attempt, steps) = (1, n);
            let beacon = JobReply::Beacon(Beacon { attempt, steps });
            Message::Stream(stream, ports::stream::Command::Reply(beacon))
        }
        (Address::Worker(device), _) => {
            let sink = inference_worker::Sink::Stream(StreamId(1));
            Message::Worker(device, inference_worker::Input::Cancel { sink, attempt })
        }
        (other, _) => panic!("no messages for {other}"),
    }
}
