//! Checks admission and usage accounting for API keys and guests.

use super::causes::{Baseline, Request};
use super::status::Differences;
use super::{Reference, SinceBaseline};
use crate::Mesh;
use crate::event::{NodeIndex, Time};
use lending::{Account, Rules, Used};
use std::collections::BTreeMap;

/// Time for a lender to persist its usage.
const STORED_US: Time = 6_000_000;

/// A node's accounts when the mesh settled.
#[derive(Debug)]
pub(super) struct Accounts {
    rules: Rules,
    stored: BTreeMap<Account, Used>,
    /// An upper bound on the requests that its lender has counted but not yet persisted.
    pub(super) unstored: u64,
}

impl Accounts {
    pub(super) fn new(mesh: &Mesh, reference: &Reference, node: NodeIndex) -> Self {
        let (since, rest) = (&reference.since, reference.rest.as_ref());
        let before = rest.map_or(0, |it| it.nodes[node].accounts.unstored);
        let asked = since.requests.len() as u64;
        Self {
            rules: mesh.rules(node).clone(),
            stored: mesh.stored_usage(node),
            unstored: match rest {
                // The first time, and after a crash, settling does not wait for usage to be stored.
                None => reference.early,
                _ if since.askers.contains_key(&node) => before + asked,
                // Nor for an answer that began on another provider.
                _ if !since.providers.is_empty() => before + asked,
                Some(it) if mesh.time() < it.at + STORED_US || !mesh.runs(node) => before,
                // Earlier requests on disk may have been mistaken for the latest ones.
                Some(_) => before.min(asked),
            },
        }
    }

    fn stored(&self, account: &Account) -> Used {
        self.stored.get(account).copied().unwrap_or_default()
    }
}

impl SinceBaseline {
    fn requests_of(&self, node: NodeIndex, account: &Account) -> impl Iterator<Item = &Request> {
        (self.requests.iter()).filter(move |it| it.client.node() == node && it.account == *account)
    }
}

impl Baseline {
    /// Whether the client's own node must admit a request. `None` if either outcome is valid.
    pub(super) fn admits(&self, since: &SinceBaseline, request: &Request) -> Option<bool> {
        let (node, account) = (request.client.node(), &request.account);
        let accounts = &self.nodes[node].accounts;
        let rules = &accounts.rules;
        let (limit, used) = (rules.limit_of(account), accounts.stored(account));
        let left = (limit.requests_per_day).map(|it| it.saturating_sub(used.requests));
        let tokens = (limit.tokens_per_day).map(|it| it.saturating_sub(used.tokens()));
        let asked = since.requests_of(node, account).count() as u64;
        match account {
            Account::Owner => Some(true),
            _ if since.changed.contains(&node) || !self.nodes[node].runs => None,
            Account::Guests if since.providers.contains_key(&node) => None,
            Account::Key(name) if !rules.keys.contains_key(name) => Some(false),
            Account::Guests if rules.is_paused => Some(false),
            _ if left == Some(0) || tokens == Some(0) => Some(false),
            _ if tokens.is_some() || since.lenders.contains(&node) => None,
            Account::Guests if rules.when_idle => None,
            Account::Guests | Account::Key(_) | Account::Person(_) | Account::Helping => {
                (left.is_none_or(|left| asked + accounts.unstored <= left)).then_some(true)
            }
        }
    }
}

impl Reference {
    /// Checks that each accepted key or guest request is counted on disk exactly once.
    pub(super) fn client_usage(&self, mesh: &Mesh, differences: &mut Differences<'_>) {
        let (node, since) = (differences.node, &self.since);
        let Some(rest) = (self.rest.as_ref()).filter(|_| !since.askers.contains_key(&node)) else {
            return;
        };
        let (before, now) = (&rest.nodes[node].accounts, Accounts::new(mesh, self, node));
        let accounts = since.requests.iter().map(|it| &it.account);
        for account in accounts.filter(|it| **it != Account::Owner) {
            let answers = (since.requests_of(node, account)).map(|it| mesh.answer(it.client));
            let begun = answers.filter(|it| it.served_by.is_some()).count() as u64;
            let least = before.stored(account).requests + begun;
            let stored = now.stored(account).requests;
            let expected = stored.clamp(least, least + before.unstored);
            differences.compare(&format!("the usage of [{account:?}]"), stored, expected);
        }
    }
}
