//! Helpers for changing a node's lending rules.

use super::Mesh;
use super::settings::PERSON;
use crate::event::NodeIndex;
use lending::{Change, Limit, Rules};
use messages::lender::Input;
use messages::{Message, Name};

impl Mesh {
    /// Changes a running node's rules, as its owner would.
    pub(crate) fn change_rules(&mut self, node: NodeIndex, changes: Vec<Change>) {
        let admin = Input::Admin {
            query: self.next_query(),
            changes,
            saves_usage: false,
        };
        self.tell(node, Message::Lender(admin));
    }

    /// Pauses or resumes lending, like `mesh-node pause` and `resume`.
    pub(crate) fn pause(&mut self, node: NodeIndex, is_paused: bool) {
        self.change_rules(node, vec![Change::Paused(is_paused)]);
    }

    /// Sets or removes the default daily request limit per person.
    pub(crate) fn limit(&mut self, node: NodeIndex, requests_per_day: Option<u64>) {
        let limit = Limit {
            requests_per_day,
            tokens_per_day: None,
        };
        self.change_rules(node, vec![Change::Everybody(limit)]);
    }

    /// Sets or removes the person's limit, and names the computers that have its account.
    pub(super) fn limit_person(&mut self, node: NodeIndex, limit: Option<Limit>) {
        let all = (0..self.world.nodes.len()).map(|it| self.id(it));
        let invitees = limit.map(|_| messages::lending::Invitees {
            invitation: None,
            computers: messages::List::truncated(all),
        });
        let changes = vec![
            Change::Person(Name::new(PERSON), limit),
            Change::Invitees(Name::new(PERSON), invitees),
        ];
        self.change_rules(node, changes);
    }

    /// Removes every rule that restricts members.
    pub(crate) fn lift_rules(&mut self, node: NodeIndex) {
        let changes = vec![
            Change::Paused(false),
            Change::WhenIdle(false),
            Change::Everybody(Limit::default()),
            Change::Person(Name::new(PERSON), None),
            Change::Invitees(Name::new(PERSON), None),
            Change::Memory(None),
            Change::AtOnce(None),
            Change::Wake(false),
        ];
        self.change_rules(node, changes);
    }

    /// Whether a node has no restrictive rules stored and no unsaved changes.
    pub(crate) fn has_no_rules(&self, node: NodeIndex) -> bool {
        let is_saved = (self.boot(node)).is_none_or(|it| it.drivers.lending.unsaved.is_none());
        let stored = self.rules(node);
        let lifted = Rules {
            keys: stored.keys.clone(),
            key_kinds: stored.key_kinds.clone(),
            entry: stored.entry,
            local_search: stored.local_search,
            proxy_keys: stored.proxy_keys,
            ..Rules::default()
        };
        is_saved && *stored == lifted
    }
}
