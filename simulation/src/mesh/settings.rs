//! What the user of a node sets, and what its disk holds of that.

use super::Mesh;
use crate::drivers::store::Disk;
use crate::event::NodeIndex;
use lending::{Change, Key, Limit, Rules};
use messages::access::{self, Link};
use messages::gossip_store::{AdminRequest, PromptPolicy, Setting, Trusted, setting_row};
use messages::ports::store::Asker;
use messages::{
    Accepting, Digest, List, Message, Micros, Name, NetworkId, QueryId, SharedLimit, Wall,
};
use serde::{Deserialize, Serialize};

/// The person of every node but the owner.
pub(crate) const PERSON: &str = "simulated";
/// For so long after a resume, a lender cannot tell input from the resume itself.
const RESUMING_US: u64 = 6_000_000;
/// Above the ids that tests choose.
const FIRST_QUERY: u64 = 1 << 40;

/// A setting, with its new value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[doc(alias = "setting")]
pub(crate) enum Choice {
    /// The node lends only while nobody uses it: see the fault `input`.
    WhenIdle(bool),
    /// The node has an API key of this name, or revokes it.
    Key { name: String, on: bool },
    /// Forwarded requests need a key.
    ProxyKeys(bool),
    /// The node serves the members' person so many requests a day. 0 removes the limit.
    PersonLimit(u64),
    /// The same for all nodes together. Only the owner's counts.
    NetworkLimit(u64),
    /// Members may copy the node's models.
    ShareFiles(bool),
    /// Requests for `auto` may go to members.
    Auto(bool),
    /// The node uses the prompts and permissions of all members, or of none.
    TrustsAll(bool),
    /// The node prefers its own prompts.
    OwnPrompts(bool),
    /// Guests may chat by the link with this number. 0 ends that. The node needs `apps`.
    Guests(u64),
    /// Only these nodes may help with the node's split model, if its `with` is empty.
    Group(Vec<usize>),
}

impl Mesh {
    /// Names the answer to a user's command.
    pub(crate) const fn next_query(&mut self) -> QueryId {
        self.commands += 1;
        QueryId(FIRST_QUERY + self.commands)
    }

    /// The user of a running node changes a setting.
    pub(crate) fn choose(&mut self, node: NodeIndex, choice: &Choice) {
        let rule = |mesh: &mut Self, change| mesh.change_rules(node, vec![change]);
        let set = |mesh: &mut Self, it| mesh.ask_records(node, AdminRequest::Set(vec![it]));
        let person = Name::new(PERSON);
        match *choice {
            Choice::WhenIdle(on) => rule(self, Change::WhenIdle(on)),
            Choice::Key { ref name, on } => {
                let key = on.then(|| Key {
                    digest: digest_of(self.commands),
                    limit: Limit::default(),
                });
                rule(self, Change::Key(Name::new(name), key));
            }
            Choice::ProxyKeys(on) => rule(self, Change::ProxyKeys(Some(on))),
            Choice::PersonLimit(most) => rule(self, Change::Person(person, limit_of(most))),
            Choice::NetworkLimit(most) => {
                let (chosen, limit) = (Wall(self.time()), limit_of(most));
                let fact = lending::limit_fact(Some(&person), SharedLimit { chosen, limit });
                self.ask_records(node, AdminRequest::Publish(vec![fact]));
            }
            Choice::ShareFiles(on) => set(self, Setting::ShareFiles(on)),
            Choice::Auto(on) => set(self, Setting::Auto(on)),
            Choice::TrustsAll(true) => set(self, Setting::Trusted(Trusted::All)),
            Choice::TrustsAll(false) => set(self, Setting::Trusted(Trusted::Only(List::new()))),
            Choice::OwnPrompts(true) => set(self, Setting::Prompts(PromptPolicy::Own)),
            Choice::OwnPrompts(false) => set(self, Setting::Prompts(PromptPolicy::Newest)),
            Choice::Group(ref helpers) => self.agree(node, helpers),
            Choice::Guests(number) => {
                let link = (number > 0).then(|| Link {
                    digest: digest_of(number),
                    until: self.clock(node).wall + Micros::from_secs(86_400),
                    networks: Vec::new(),
                });
                let request = access::Request::Guests(link.map(|link| (link, 9_338)));
                let input = access::Input::Request(self.next_query(), request.into());
                self.tell(node, Message::Access(input));
            }
        }
    }

    /// Somebody has last used a node's keyboard so long ago.
    pub(crate) fn input(&mut self, node: NodeIndex, ago: Micros) {
        let at = self.world.time.cast_signed() - ago.0.cast_signed();
        let input = &mut self.world.nodes[node].input;
        let is_at_resume = |(resumed, cause): (i64, Cause)| {
            cause == Cause::Resume && at.abs_diff(resumed) < RESUMING_US
        };
        // The system has reset its idle time since then.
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

    /// The rules on a node's disk.
    pub(crate) fn rules(&self, node: NodeIndex) -> &Rules {
        &self.world.nodes[node].disk.lending.rules
    }

    /// Whether a node's disk has a setting with this value.
    pub(crate) fn has_set(&self, node: NodeIndex, setting: &Setting) -> bool {
        has_setting(&self.world.nodes[node].disk, self.network, setting)
    }

    /// Whom a node serves, by its disk.
    pub(crate) fn accepting(&self, node: NodeIndex) -> Accepting {
        let mut all = [Accepting::Busy, Accepting::Limited].into_iter();
        let found = all.find(|it| self.has_set(node, &Setting::Accepting(*it)));
        found.unwrap_or_default()
    }
}

/// What has reset a computer's idle time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    User,
    /// GNOME does so at each resume.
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

fn digest_of(number: u64) -> Digest {
    Digest::of("simulated secret", &[&number.to_le_bytes()])
}
