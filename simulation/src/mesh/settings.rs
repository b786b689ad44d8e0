//! User settings: changing them on a node, and reading them back from its disk.

use super::Mesh;
use super::placement::FileChange;
use crate::drivers::fetcher::Numbered;
use crate::drivers::store::Disk;
use crate::event::NodeIndex;
use lending::{Change, Key, KeyKind, Limit, Rules};
use messages::access::{self, Link, Request};
use messages::gossip_store::{AdminRequest, PromptPolicy, Setting, Trusted, setting_row};
use messages::ports::store::Asker;
use messages::roster::{self, Choice as Shared};
use messages::router::Auto;
use messages::shared_prefill::SharedPrefill;
use messages::{
    Accepting, Digest, Label, List, Message, Micros, Name, NetworkId, QueryId, Relay, Serves,
    SharedKey, SharedLimit, Wall, library,
};
use serde::{Deserialize, Serialize};

/// The user name shared by all nodes except the owner.
pub(crate) const PERSON: &str = "simulated";
/// For this long after a resume, user input is indistinguishable from the resume itself.
const RESUMING_US: u64 = 6_000_000;
/// Higher than any query id that tests use.
const FIRST_QUERY: u64 = 1 << 40;
/// The port for guests and phones.
const PORT: u16 = 9_338;
const SECOND: Micros = Micros::from_secs(1);
const HOUR: Micros = SECOND.times(3_600);

/// A setting, with its new value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[doc(alias = "setting")]
pub(crate) enum Choice {
    /// The node lends only while it is idle: see the fault `input`.
    WhenIdle(bool),
    /// Creates or revokes a named API key with daily request and token limits. An omitted limit
    /// means unlimited.
    Key {
        name: String,
        on: bool,
        #[serde(default)]
        requests: u64,
        #[serde(default)]
        tokens: u64,
    },
    /// Proxied requests require an API key.
    ProxyKeys(bool),
    /// Makes this key a personal one.
    PersonalKey(String),
    /// `network set entry`.
    Entry(bool),
    /// Creates or revokes the network-wide key `shared-NUMBER`. Only an owner's record counts.
    NetworkKey {
        /// The number in the key's name.
        number: u64,
        /// False revokes it for good.
        on: bool,
        /// Its requests per day on all entries, or 0 for no limit.
        #[serde(default)]
        requests: u64,
    },
    /// The node's daily request limit for the members' user. 0 removes the limit.
    PersonLimit(u64),
    /// The same limit, but network-wide. Only the owner's setting applies.
    NetworkLimit(u64),
    /// Members may copy the node's models.
    ShareFiles(bool),
    /// `network set disk-budget`, in MiB.
    DiskBudget(u64),
    /// `models keep`. Only the owner's counts. Requires `placer`.
    Keep {
        /// A number below 16. Model N is named `model-N`, and has 8 × (N + 1) MiB.
        model: u64,
        copies: u8,
        /// In seconds.
        grace: u64,
    },
    /// The node's user downloads the model with this number, or deletes it.
    OwnModel { model: u64, on: bool },
    /// The node's user changes the file of the model with this number behind the node's back.
    ModelFile { model: u64, how: FileChange },
    /// The node's user starts to pull the model with this number, or interrupts that.
    Pull { model: u64, on: bool },
    /// Requests for `auto` may be routed to members.
    Auto(bool),
    /// Any member may help to prefill the node's long prompts, or else only the node itself.
    SharedPrefill(bool),
    /// The node uses the prompts and permissions of all members, or of none.
    TrustsAll(bool),
    /// The node prefers its own prompts.
    OwnPrompts(bool),
    /// Guests may chat through the link with this number; 0 disables it. Requires `apps`.
    Guests(u64),
    /// Only these nodes may help run the node's split model, if its `with` is empty.
    Group(Vec<usize>),
    /// The browser with this number logs in through a link, or logs out. Requires `apps`.
    Browser { number: u64, on: bool },
    /// A phone logs in with a code. Requires `apps`.
    NewPhone,
    /// The phone with this number, starting at 1, may manage the node for an hour.
    Manages(u64),
    /// Logs out the phone with this number. 0 logs out all phones.
    RemovePhone(u64),
    /// A `scheduled` node keeps a model loaded for this many seconds after its last request.
    KeepLoaded { model: String, secs: u64 },
    /// The idle timeout for all other models, until the node stops. 0 disables it; default 60.
    IdleUnload(u64),
    /// Renames the network. Only the owner may change this setting and the next two.
    NetworkName(String),
    /// The owner's invitations allow members to invite others.
    MembersInvite(bool),
    /// The owner sets the relay with this number; 0 means none. The relay carries no packets.
    Relay(u64),
}

impl Mesh {
    /// Allocates the query id for a user command.
    pub(crate) const fn next_query(&mut self) -> QueryId {
        self.commands += 1;
        QueryId(FIRST_QUERY + self.commands)
    }

    /// Changes a setting on a running node.
    pub(crate) fn choose(&mut self, node: NodeIndex, choice: &Choice) {
        let rule = |mesh: &mut Self, change| mesh.change_rules(node, vec![change]);
        let set = |mesh: &mut Self, it| mesh.ask_records(node, AdminRequest::Set(vec![it]));
        let personal = |name: &str| Change::KeyKind(Name::new(name), Some(KeyKind::Personal));
        let person = Name::new(PERSON);
        match *choice {
            Choice::WhenIdle(on) => rule(self, Change::WhenIdle(on)),
            Choice::Key {
                ref name,
                on,
                requests,
                tokens,
            } => {
                let key = on.then(|| self.new_key(requests, tokens));
                rule(self, Change::Key(Name::new(name), key));
            }
            Choice::ProxyKeys(on) => rule(self, Change::ProxyKeys(Some(on))),
            Choice::PersonalKey(ref name) => rule(self, personal(name)),
            Choice::Entry(on) => rule(self, Change::Entry(on.then_some(self.network))),
            Choice::NetworkKey {
                number,
                on,
                requests,
            } => self.publish_key(node, number, on.then_some(requests)),
            Choice::PersonLimit(most) => self.limit_person(node, limit_of(most)),
            Choice::NetworkLimit(most) => {
                let mut value = SharedLimit::default();
                (value.chosen, value.limit) = (Wall(self.time()), limit_of(most));
                let fact = lending::limit_fact(Some(&person), &value);
                self.ask_records(node, AdminRequest::Publish(vec![fact]));
            }
            Choice::ShareFiles(on) => set(self, Setting::ShareFiles(on)),
            Choice::DiskBudget(mib) => self.set_disk_budget(node, mib),
            Choice::Keep {
                model,
                copies,
                grace,
            } => self.keep(node, Numbered::new(model), copies, SECOND.times(grace)),
            Choice::OwnModel { model, on } => self.set_own_model(node, Numbered::new(model), on),
            Choice::ModelFile { model, how } => self.change_model(node, Numbered::new(model), how),
            Choice::Pull { model, on } => self.pull(node, Numbered::new(model), on),
            Choice::Auto(on) => set(self, Setting::Auto(on)),
            Choice::SharedPrefill(true) => set(self, Setting::SharedPrefill(SharedPrefill::On)),
            Choice::SharedPrefill(false) => set(self, Setting::SharedPrefill(SharedPrefill::Own)),
            Choice::TrustsAll(true) => set(self, Setting::Trusted(Trusted::All)),
            Choice::TrustsAll(false) => set(self, Setting::Trusted(Trusted::Only(List::new()))),
            Choice::OwnPrompts(true) => set(self, Setting::Prompts(PromptPolicy::Own)),
            Choice::OwnPrompts(false) => set(self, Setting::Prompts(PromptPolicy::Newest)),
            Choice::Group(ref helpers) => self.agree(node, helpers),
            Choice::Guests(number) => {
                let link = (number > 0).then(|| (self.link(node, number), PORT));
                self.ask_access(node, Request::Guests(link));
            }
            Choice::Browser { number, on } => self.set_logged_in(node, digest_of(number), on),
            Choice::NewPhone => self.add_phone(node),
            Choice::Manages(id) => self.ask_access(node, Request::Manage(id, HOUR)),
            Choice::RemovePhone(id) => {
                self.ask_access(node, Request::RemovePhone((id > 0).then_some(id)));
            }
            Choice::KeepLoaded { ref model, secs } => {
                let (model, time) = (model.clone(), Micros(secs.saturating_mul(1_000_000)));
                self.ask_library(node, library::Request::KeepLoaded { model, time });
            }
            Choice::IdleUnload(secs) => self.world.with_drivers(node, |drivers, _, ctx| {
                let time = Micros(secs.saturating_mul(1_000_000));
                drivers.processes.unload_idle_after(time, ctx.out);
            }),
            Choice::NetworkName(ref name) => self.retitle(node, Shared::Name(Name::new(name))),
            Choice::MembersInvite(on) => self.retitle(node, Shared::MembersInvite(on)),
            Choice::Relay(number) => self.retitle(node, Shared::Relays(relays_of(number))),
        }
    }

    /// A limit of 0 means unlimited.
    fn new_key(&self, requests: u64, tokens: u64) -> Key {
        Key {
            digest: digest_of(self.commands),
            limit: Limit {
                requests_per_day: (requests > 0).then_some(requests),
                tokens_per_day: (tokens > 0).then_some(tokens),
            },
        }
    }

    fn link(&self, node: NodeIndex, number: u64) -> Link {
        Link {
            digest: digest_of(number),
            until: self.clock(node).wall + HOUR.times(24),
            networks: Vec::new(),
        }
    }

    fn add_phone(&mut self, node: NodeIndex) {
        let link = self.link(node, self.commands);
        let request = Request::AddPhone {
            code: link.digest,
            earlier: None,
            key: digest_of(!self.commands),
            name: Name::new("phone"),
        };
        self.ask_access(node, Request::NewCode(link, PORT, Micros::ZERO));
        self.ask_access(node, request);
    }

    fn set_logged_in(&mut self, node: NodeIndex, key: Digest, is_in: bool) {
        if !is_in {
            return self.ask_access(node, Request::LogOut(key.short()));
        }
        let link = digest_of(self.commands);
        self.ask_access(node, Request::NewLink(link));
        let stays = false;
        self.ask_access(node, Request::LogIn { link, key, stays });
    }

    fn publish_key(&mut self, node: NodeIndex, number: u64, requests: Option<u64>) {
        let (digest, kind) = (digest_of(number), KeyKind::Standard);
        let key = requests.map(|requests| SharedKey {
            key: Some(access::NamedKey { digest, kind }),
            limit: limit_of(requests).unwrap_or_default(),
        });
        let id = Name::new(&format!("shared-{number}"));
        let fact = lending::key_fact(&id, key);
        self.ask_records(node, AdminRequest::Publish(vec![fact]));
    }

    /// The keys that a node must accept, given its stored rules and records.
    pub(crate) fn expected_keys(&self, node: NodeIndex) -> access::NamedKeys {
        let (mut keys, mut revoked) = (self.rules(node).named_keys(), Vec::new());
        let is_entry = self.rules(node).entry.is_some() && self.is_member(node);
        for record in self.records(node).iter().map(|it| &it.record) {
            let value = record
                .value
                .as_ref()
                .filter(|_| is_entry && record.kind == messages::Kind::KEY);
            let key = value.and_then(|it| SharedKey::decode(it).ok());
            let (id, author) = (Name::new(&record.id), self.index(record.author));
            match key.map(|it| it.key) {
                Some(Some(key)) if author == Some(self.owner) => drop(keys.insert(id, key)),
                Some(None) if [Some(node), Some(self.owner)].contains(&author) => revoked.push(id),
                Some(_) | None => {}
            }
        }
        keys.retain(|id, _| !revoked.contains(id));
        keys
    }

    fn ask_access(&mut self, node: NodeIndex, request: Request) {
        let input = access::Input::Request(self.next_query(), request.into());
        self.tell(node, Message::Access(input));
    }

    fn retitle(&mut self, node: NodeIndex, choice: Shared) {
        let (query, request) = (self.next_query(), roster::AdminRequest::Choose(choice));
        let input = roster::Input::Admin { query, request };
        self.tell(node, Message::Roster(self.network, input));
    }

    /// The routing policy for `auto` requests, as stored on a node's disk.
    pub(crate) fn auto(&self, node: NodeIndex) -> Auto {
        let is_on = !self.has_set(node, &Setting::Auto(false));
        Auto {
            networks: Vec::from_iter(is_on.then_some(self.network)),
            has_tools: false,
        }
    }

    /// Records keyboard input on a node, `ago` in the past.
    pub(crate) fn input(&mut self, node: NodeIndex, ago: Micros) {
        let at = self.world.time.cast_signed() - ago.0.cast_signed();
        let input = &mut self.world.nodes[node].input;
        let is_at_resume = |(resumed, cause): (i64, Cause)| {
            cause == Cause::Resume && at.abs_diff(resumed) < RESUMING_US
        };
        // A resume has since reset the system's idle time.
        let now = self.world.time.cast_signed();
        if input.is_some_and(|(resumed, cause)| {
            cause == Cause::Resume && at < resumed && now.abs_diff(resumed) < RESUMING_US
        }) {
            return;
        }
        let cause = if input.is_some_and(is_at_resume) {
            Cause::Resume
        } else {
            Cause::User
        };
        *input = Some((at, cause));
    }

    /// The lending rules stored on a node's disk.
    pub(crate) fn rules(&self, node: NodeIndex) -> &Rules {
        &self.world.nodes[node].disk.lending.rules
    }

    /// Whether this setting value is stored on a node's disk.
    pub(crate) fn has_set(&self, node: NodeIndex, setting: &Setting) -> bool {
        has_setting(&self.world.nodes[node].disk, self.network, setting)
    }

    pub(crate) fn shares_prefill(&self, node: NodeIndex) -> bool {
        self.has_set(node, &Setting::SharedPrefill(SharedPrefill::On))
    }

    /// A node's admission setting, as stored on its disk.
    pub(crate) fn accepting(&self, node: NodeIndex) -> Accepting {
        let mut all = [Accepting::Busy, Accepting::Limited].into_iter();
        let found = all.find(|it| self.has_set(node, &Setting::Accepting(*it)));
        found.unwrap_or_default()
    }
}

/// The event that last reset a computer's idle time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    User,
    /// GNOME resets the idle time on every resume.
    Resume,
}

pub(crate) fn has_setting(disk: &Disk, network: NetworkId, setting: &Setting) -> bool {
    let (key, value) = setting_row(network, setting);
    let mut rows = disk.load(Asker::GossipStore(network)).into_iter();
    rows.find_map(|(of, value)| (of == key).then_some(value)) == value
}

fn limit_of(requests: u64) -> Option<Limit> {
    (requests > 0).then_some(Limit {
        requests_per_day: Some(requests),
        tokens_per_day: None,
    })
}

pub(crate) fn relays_of(number: u64) -> List<Relay, { messages::limits::RELAYS_MAX }> {
    List::truncated((number > 0).then(|| Relay {
        url: Label::truncated(&format!("https://relay{number}.example/")),
        serves: Serves::Anybody,
    }))
}

pub(crate) fn digest_of(number: u64) -> Digest {
    Digest::of("simulated secret", &[&number.to_le_bytes()])
}
