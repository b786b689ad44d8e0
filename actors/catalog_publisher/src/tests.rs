//! Unit tests that send messages to one publisher and check its effects.

use super::*;
use kernel::{Effect, Incarnation, Wall};
use messages::catalog_publisher::Machine as Described;
use messages::wire::Load;
use messages::{
    Accepting, Capabilities, DeviceId, Kind, Label, Lineage, ModelAdvert, ModelId, NetworkId,
    NostrKey, Pace,
};
use std::net::SocketAddr;

const NETWORK: NetworkId = NetworkId([1; 32]);
const DEVICE: DeviceId = DeviceId(0);

fn seed(devices: u16) -> Seed {
    Seed {
        network: NETWORK,
        devices: (0..devices).map(DeviceId).collect(),
        machine: Described {
            app_version: Label::truncated("1.0"),
            hardware: List::truncated(["8 cores", "32 GiB memory"].map(Label::truncated)),
            features: List::truncated([Label::truncated("splice")]),
            ram_mb: Some(32_000),
            vram_mb: None,
        },
    }
}

fn model(number: u8) -> ModelAdvert {
    kernel::scripted::plain(number, "m")
}

fn models(numbers: impl IntoIterator<Item = u8>) -> Input {
    serves(numbers.into_iter().map(model))
}

fn serves(models: impl IntoIterator<Item = ModelAdvert>) -> Input {
    Input::Models {
        device: DEVICE,
        models: List::truncated(models),
    }
}

/// Reports a device's decode time per token for model 1.
fn paces(device: u16, answer: u32) -> Input {
    let (device, prompt, other) = (DeviceId(device), 2, 3);
    let pace = Pace {
        prompt,
        answer,
        other,
    };
    Input::Paces {
        device,
        paces: List::truncated([(model(1).model, pace)]),
    }
}

fn load(device: u16, active: u32) -> Input {
    Input::Load {
        device: DeviceId(device),
        load: Load {
            active,
            queued: 1,
            slots: 2,
            queue_max: 4,
        },
    }
}

fn reached(port: u16) -> Input {
    Input::Reached {
        addrs: List::truncated([SocketAddr::from(([10, 0, 0, 1], port))]),
        relays: List::new(),
        nostr: None,
    }
}

/// Like `reached`, for a network with Nostr relays.
fn reached_by_key() -> Input {
    Input::Reached {
        addrs: List::new(),
        relays: List::new(),
        nostr: Some(NostrKey([2; 32])),
    }
}

struct Bench {
    on: kernel::Bench<CatalogPublisher>,
    sent: Vec<Effect>,
}

impl Bench {
    /// A publisher that has only the lender's report.
    fn new(seed: Seed) -> Self {
        let mut bench = Self::started(seed);
        bench.tell(Input::Held(None, None));
        bench
    }

    fn started(seed: Seed) -> Self {
        let actor = CatalogPublisher::new(seed, Ctx::seeded(1));
        let mut bench = Self {
            on: kernel::Bench::new(actor, Wall(1_700_000_000_000_000)),
            sent: Vec::new(),
        };
        bench.signal(Signal::Started(Incarnation { boot: 1, n: 1 }));
        bench
    }

    /// A publisher that has all reports and has published once.
    fn published() -> Self {
        let mut bench = Self::new(seed(1));
        bench.tell(models([1]));
        bench.tell(reached(1));
        bench.tell(Input::Accepting(Accepting::Available));
        bench.wait(DEBOUNCE);
        bench.sent.clear();
        bench
    }

    fn tell(&mut self, input: Input) {
        self.sent.extend(self.on.tell(input));
    }

    fn signal(&mut self, signal: Signal) {
        self.sent.extend(self.on.signal(signal));
    }

    fn down(&mut self, who: Address, why: Exit) {
        self.signal(Signal::down(who, why));
    }

    fn wait(&mut self, span: Micros) {
        let end = self.on.now.mono + span;
        while self.on.comes_due(end) {
            self.sent.extend(self.on.wake());
        }
    }

    /// Drains the effects and returns the messages sent to the roster.
    fn told(&mut self) -> Vec<roster::Input> {
        let sent = std::mem::take(&mut self.sent);
        kernel::told!(sent, Message::Roster(_, input) => input).collect()
    }

    /// Drains the effects and returns the versions of this node's record sent to the roster.
    fn own(&mut self) -> Vec<Capabilities> {
        let sent = std::mem::take(&mut self.sent);
        let own = kernel::told!(sent, Message::Roster(_, roster::Input::Own(value)) => value);
        own.map(|value| Capabilities::decode(&value).unwrap())
            .collect()
    }

    /// The offers sent to the gossip store since the effects were last drained.
    fn offers(&self) -> Vec<Vec<Fact>> {
        let sent = self.sent.clone();
        kernel::told!(sent, Message::GossipStore(_, gossip_store::Input::Offer(it)) => it).collect()
    }
}

#[test]
fn own_record_lists_models_addresses_and_hardware() {
    let mut bench = Bench::new(seed(1));
    bench.tell(models([1]));
    bench.tell(reached(1));
    bench.tell(Input::Accepting(Accepting::Limited));
    bench.wait(DEBOUNCE);
    let own = bench.own().remove(0);
    assert_eq!((own.llms.len(), own.addrs.len()), (1, 1));
    assert_eq!(own.accepting, Accepting::Limited);
    let machine = seed(1).machine;
    assert_eq!(own.app_version, machine.app_version);
    assert_eq!(own.hardware, machine.hardware);
    assert_eq!(own.features, machine.features);
}

#[test]
fn debounces_changes_and_publishes_latest() {
    let mut bench = Bench::published();
    for number in 2..20 {
        bench.tell(models([number]));
        bench.wait(Micros::from_millis(5));
    }
    bench.sent.clear();
    bench.wait(DEBOUNCE);
    assert_eq!(bench.offers().len(), 1);
    let own = bench.own();
    assert_eq!(own.len(), 1);
    assert_eq!(own[0].llms[0].model, ModelId([19; 32]));
}

#[test]
fn does_not_republish_unchanged_state() {
    let mut bench = Bench::published();
    bench.tell(models([2]));
    bench.tell(models([1]));
    bench.tell(reached(1));
    bench.told();
    bench.wait(Micros::from_secs(1));
    assert_eq!(bench.sent, []);
}

#[test]
fn forwards_sharing_setting_immediately() {
    let mut bench = Bench::published();
    bench.tell(Input::Accepting(Accepting::Limited));
    let served = vec![(ModelId([1; 32]), DEVICE)];
    let told = roster::Input::Serves(served, Accepting::Limited);
    assert_eq!(bench.told(), [told]);
    bench.tell(Input::Accepting(Accepting::Limited));
    assert_eq!(bench.told(), [], "it is not new");
    bench.wait(DEBOUNCE);
    assert_eq!(bench.own()[0].accepting, Accepting::Limited);
}

#[test]
fn publishes_busy_after_two_seconds_without_setting() {
    let mut bench = Bench::new(seed(1));
    bench.tell(models([1]));
    bench.tell(reached(1));
    bench.wait(Micros::from_millis(1_900));
    assert_eq!(bench.told(), [], "nobody is let in");
    bench.wait(Micros::from_millis(200));
    assert_eq!(bench.offers(), [Vec::new()]);
    assert_eq!(bench.own()[0].accepting, Accepting::Busy);
    bench.tell(Input::Accepting(Accepting::Available));
    bench.wait(DEBOUNCE);
    assert_eq!(bench.own().len(), 1, "what comes later is published too");
}

#[test]
fn trims_hardware_to_fit_models() {
    let mut wordy = seed(1);
    let line = "x".repeat(100);
    wordy.machine.hardware = List::truncated([&*line; 16].map(Label::truncated));
    let mut bench = Bench::new(wordy);
    bench.tell(models(1..8));
    bench.wait(REPORT_TIMEOUT);
    let own = bench.own().remove(0);
    assert_eq!(own.llms.len(), 7);
    assert!((1..8).contains(&own.hardware.len()), "{own:?}");
}

#[test]
fn drops_lineage_to_fit_models() {
    let mut bench = Bench::published();
    let models = (1..13).map(|n| ModelAdvert {
        lineage: Lineage::new("a-family-of-models", "instruct"),
        ..model(n)
    });
    bench.tell(serves(models));
    bench.wait(DEBOUNCE);
    let own = bench.own().remove(0);
    assert_eq!(own.llms.len(), 12);
    assert!(
        own.llms
            .iter()
            .all(|model| model.lineage == Lineage::default())
    );
}

#[test]
fn publishes_one_record_per_model_with_all_names() {
    let mut bench = Bench::published();
    let mut all: Vec<ModelAdvert> = (1..60).map(model).collect();
    let name = Label::truncated("another name");
    all.push(ModelAdvert { name, ..model(7) });
    bench.tell(serves(all));
    bench.wait(DEBOUNCE);
    let (offer, own) = (bench.offers().remove(0), bench.own().remove(0));
    assert!((5..59).contains(&own.llms.len()) && !own.addrs.is_empty());
    let of = |kind| offer.iter().filter(move |fact| fact.kind == kind);
    assert_eq!(of(Kind::MODEL).count(), 59);
    assert_eq!(of(Kind::ADDRESSES).count(), 1);
    let names = of(Kind::MODEL).map(|fact| {
        let value = Capabilities::decode(fact.value.as_deref().unwrap()).unwrap();
        assert_eq!(&*fact.id, value.llms[0].model.to_string());
        value.llms.len()
    });
    assert_eq!(names.sum::<usize>(), 60);
}

#[test]
fn advertises_slowest_device_speed_per_model() {
    let mut bench = Bench::new(seed(2));
    for device in [0, 1].map(DeviceId) {
        let models = List::truncated([model(2), model(1)]);
        bench.tell(Input::Models { device, models });
    }
    bench.tell(paces(0, 20));
    bench.tell(paces(1, 50));
    bench.tell(paces(9, 90));
    bench.wait(REPORT_TIMEOUT);
    let own = bench.own().remove(0);
    let answers: Vec<u32> = own.paces.iter().map(|pace| pace.answer).collect();
    assert_eq!(answers, [0, 50]);
}

#[test]
fn reports_total_load_to_roster() {
    let mut bench = Bench::new(seed(2));
    bench.tell(load(0, 1));
    bench.sent.clear();
    bench.tell(load(1, 2));
    let sum = Load {
        active: 3,
        queued: 2,
        slots: 4,
        queue_max: 8,
    };
    assert_eq!(bench.told(), [roster::Input::Load(sum)]);
    bench.tell(load(1, 2));
    bench.tell(load(9, 9));
    assert_eq!(bench.told(), []);
}

#[test]
fn resends_load_after_roster_restart() {
    let mut bench = Bench::published();
    bench.tell(load(0, 1));
    let busy = bench.told();
    bench.down(Address::Roster(NETWORK), Exit::Killed);
    assert_eq!(bench.told()[1..], busy);
}

#[test]
fn publishes_shared_model_names_to_nostr() {
    let mut bench = Bench::published();
    let all = [("m", 1_024); 2].map(|(name, context)| (Label::truncated(name), context));
    let all = List::truncated(all);
    for (input, names) in [
        // There is no Nostr relay yet.
        (models([1, 2]), None),
        (reached_by_key(), Some(&all)),
        // The names are unchanged.
        (Input::Accepting(Accepting::Limited), None),
        (Input::Accepting(Accepting::Busy), Some(&List::new())),
        (Input::Accepting(Accepting::Available), Some(&all)),
        (Input::Signaler, Some(&all)),
    ] {
        bench.tell(input);
        bench.wait(DEBOUNCE);
        let sent = std::mem::take(&mut bench.sent);
        let told =
            kernel::told!(&sent, Message::Signaler(_, relay_signaler::Input::Serves(it, _)) => it);
        assert_eq!(told.collect::<Vec<_>>(), Vec::from_iter(names));
    }
}

#[test]
fn publishes_current_capacity_to_nostr() {
    let mut bench = Bench::published();
    bench.tell(load(0, 0));
    bench.tell(Input::Names("laptop".into(), messages::Title::default()));
    for (input, at_once) in [
        (reached_by_key(), 2),
        (Input::Accepting(Accepting::Limited), 1),
        (Input::Held(Some(messages::Hold::Paused), None), 0),
        (Input::Held(None, None), 1),
        (Input::Accepting(Accepting::Available), 2),
        (Input::Held(None, Some(1)), 1),
    ] {
        bench.tell(input);
        bench.wait(DEBOUNCE);
        let sent = std::mem::take(&mut bench.sent);
        let told =
            kernel::told!(sent, Message::Signaler(_, relay_signaler::Input::Serves(_, it)) => it);
        let lent = Lent {
            name: "laptop".into(),
            at_once,
            ram_mb: Some(32_000),
            vram_mb: None,
        };
        assert_eq!(told.last(), Some(lent));
    }
}

#[test]
fn first_offer_waits_for_lender() {
    let mut bench = Bench::started(seed(1));
    bench.tell(models([1]));
    bench.tell(reached(1));
    bench.tell(Input::Accepting(Accepting::Available));
    bench.wait(DEBOUNCE);
    assert!(bench.offers().is_empty());
    bench.tell(Input::Held(Some(messages::Hold::Paused), None));
    bench.wait(DEBOUNCE);
    assert_eq!(bench.offers().len(), 1);
}

fn cards() -> messages::lan::Cards {
    use messages::lan::{Card, Mac, Subnet};
    let subnet = Subnet {
        network: [192, 168, 1, 0].into(),
        prefix: 24,
    };
    List::truncated([Card {
        subnet,
        router: None,
        mac: Some(Mac([2; 6])),
    }])
}

#[test]
fn withdraws_mac_address_immediately_on_shutdown() {
    let mut bench = Bench::published();
    let mut macs_after = |input, wait| {
        bench.tell(input);
        bench.wait(wait);
        let sent = std::mem::take(&mut bench.sent);
        let own = kernel::told!(sent, Message::Roster(_, roster::Input::Own(it)) => it).last();
        let cards = messages::Capabilities::decode(&own.unwrap()).unwrap().cards;
        Vec::from_iter(cards.iter().map(|it| it.mac.is_some()))
    };
    assert_eq!(macs_after(Input::Cards(cards()), DEBOUNCE), [true]);
    assert_eq!(macs_after(Input::Leave, Micros::ZERO), [false]);
}

const PHASES: [&str; 3] = ["waiting", "publishing", "leaving"];

kernel::page_rows!(rows_of, TOLD, Input {
    Input::Models { .. } => ["Models"],
    Input::Paces { .. } => ["Paces"],
    Input::Load { .. } => ["Load"],
    Input::Accepting(_) => ["Accepting"],
    Input::Held(..) => ["Held"],
    Input::Names(..) => ["Names"],
    Input::Cards(_) => ["Cards"],
    Input::Reached { .. } => ["Reached"],
    Input::Signaler => ["Signaler"],
    Input::Leave => ["Leave"],
    Input::Depart => ["Depart"],
    Input::Unwritten(_) => ["Unwritten"],
});
const SIGNALS: &[&str] = &[
    "Started",
    "Worker down",
    "Worker absent",
    "Lender down",
    "Records down",
    "Roster down",
    "Returned",
    "Deadline",
];

fn in_phase(phase: &str) -> Bench {
    let mut bench = match phase {
        "waiting" => Bench::new(seed(1)),
        _ => Bench::published(),
    };
    if phase == "leaving" {
        bench.tell(Input::Leave);
    }
    assert_eq!(bench.on.actor.view().phase, phase);
    bench.sent.clear();
    bench
}

fn happen(bench: &mut Bench, row: &str) {
    let absent = || Exit::NoActor;
    let input = match row {
        "Models" => models([2]),
        "Paces" => paces(0, 20),
        "Load" => load(0, 1),
        "Accepting" => Input::Accepting(Accepting::Limited),
        "Held" => Input::Held(Some(messages::Hold::Paused), None),
        "Cards" => Input::Cards(cards()),
        "Names" => Input::Names("laptop".into(), messages::Title::default()),
        "Reached" => reached(2),
        "Signaler" => {
            bench.tell(reached_by_key());
            if bench.on.actor.view().phase != "waiting" {
                bench.wait(DEBOUNCE);
            }
            bench.sent.clear();
            Input::Signaler
        }
        "Leave" => Input::Leave,
        "Depart" => Input::Depart,
        "Unwritten" => Input::Unwritten(Vec::new()),
        "Started" => return bench.signal(Signal::Started(Incarnation { boot: 1, n: 2 })),
        "Worker down" => return bench.down(Address::Worker(DEVICE), Exit::Killed),
        "Worker absent" => return bench.down(Address::Worker(DEVICE), absent()),
        "Lender down" => return bench.down(Address::Lender, Exit::Killed),
        "Records down" => return bench.down(Address::GossipStore(NETWORK), Exit::Killed),
        "Roster down" => return bench.down(Address::Roster(NETWORK), Exit::Killed),
        "Returned" => {
            let load = roster::Input::Load(Load::default());
            return bench.signal(Signal::returned(
                Message::Roster(NETWORK, load),
                kernel::ReturnReason::Busy,
            ));
        }
        "Deadline" => {
            if bench.on.deadline().is_none() {
                bench.tell(reached(3));
            }
            return bench.wait(REPORT_TIMEOUT);
        }
        other => panic!("no such row: {other}"),
    };
    assert!(rows_of(&input).contains(&row));
    bench.tell(input);
}

/// Formats the publisher's immediate and delayed effects as a table cell.
fn names(bench: &mut Bench, row: &str) -> String {
    let now = std::mem::take(&mut bench.sent);
    if row != "Deadline" {
        bench.wait(Micros::from_secs(2));
    }
    let now = now.iter().map(|effect| name(effect).to_owned());
    let later = |effect: &Effect| format!("later {}", name(effect));
    let later = bench.sent.iter().map(later);
    // Abbreviate to fit the table.
    shortened(&kernel::cell(&now.chain(later).collect::<Vec<_>>()))
}

/// Abbreviates a cell and groups delayed effects after a single "later".
fn shortened(all: &str) -> String {
    let all = all
        .replace("watch, ask, watch, ask, watch, ask, watch", "resync")
        .replace("later watch, later serves", "later resync")
        .replace("later watch, later ask", "later resync")
        .replace("later watch", "later resync")
        .replace("later own, later offer", "later all");
    match all.split_once("later ") {
        Some((now, later)) => format!("{now}later {}", later.replace("later ", "")),
        None => all,
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "what a publisher does")]
fn name(effect: &Effect) -> &'static str {
    match effect {
        Effect::Watch(_) => "watch",
        Effect::Tell(Message::Worker(..) | Message::Lender(_))
        | Effect::Tell(Message::GossipStore(_, gossip_store::Input::Attach)) => "ask",
        Effect::Tell(Message::GossipStore(_, gossip_store::Input::Offer(_))) => "offer",
        Effect::Tell(Message::GossipStore(_, gossip_store::Input::Withdraw)) => "withdraw",
        Effect::Tell(Message::Roster(_, roster::Input::Serves(..))) => "serves",
        Effect::Tell(Message::Roster(_, roster::Input::Load(_))) => "load",
        Effect::Tell(Message::Roster(_, roster::Input::Own(_))) => "own",
        Effect::Tell(Message::Signaler(_, relay_signaler::Input::Serves(..))) => "names",
        other => panic!("unexpected: {other:?}"),
    }
}

#[test]
fn documented_table_matches_behaviour() {
    let (page, all) = (include_str!("lib.rs"), [TOLD, SIGNALS].concat());
    kernel::check_page(page, &PHASES, &all, |phase, row| {
        let mut bench = in_phase(PHASES[phase]);
        happen(&mut bench, row);
        names(&mut bench, row)
    });
}
