//! The group that the user approved, persisted in `group.json`.

use crate::step::Step;
use messages::group::{Group, NODES_MAX};
use messages::ports::control::Answer;
use messages::ports::split_store::Command;
use messages::splitter::Model;
use messages::{Label, Micros, Mono, QueryId, Token};
use serde::{Deserialize, Serialize};

/// Retry delay for a failed write, such as on a full disk. The group still applies in memory.
const RETRY: Micros = Micros::from_secs(5);
/// Hub names are at most 193 bytes, and file names at most 255.
const NAME_BYTES_MAX: usize = 255;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Consent {
    group: Option<Group>,
    /// The last write, if unconfirmed.
    unsaved: Option<Write>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Write {
    token: Token,
    retry_at: Mono,
    /// The query waiting for this write.
    query: Option<QueryId>,
}

impl Consent {
    pub(crate) const fn group(&self) -> Option<&Group> {
        self.group.as_ref()
    }

    /// The group, if approved for this model. An engine may still run an earlier group's model.
    pub(crate) fn group_for(&self, model: &Model) -> Option<&Group> {
        (self.group()).filter(|group| group.is_for(&model.name, model.repo.as_deref()))
    }

    /// Keeps any unsaved change, which a restarted store may have missed.
    pub(crate) fn on_loaded(&mut self, stored: Option<Group>) {
        if self.unsaved.is_none() {
            self.group = stored;
        }
    }

    /// Binds a repository-wide consent to the first model from that repository.
    pub(crate) fn on_begin(&mut self, model: &Model, step: &mut Step<'_>) {
        let is_first =
            |it: &&mut Group| model.repo.as_ref().is_some_and(|repo| it.is_for_repo(repo));
        if let Some(group) = self
            .group
            .as_mut()
            .filter(is_first)
            .filter(|_| model.with.is_empty())
        {
            group.model.clone_from(&model.name);
            self.save(self.unsaved.and_then(|write| write.query), step);
        }
    }

    /// Binds the group to its computers' memberships.
    pub(crate) fn follow(&mut self, networks: &[messages::NetworkView], step: &mut Step<'_>) {
        if let Some(group) = &mut self.group
            && let Some(network) = networks.iter().find(|it| it.id == group.network)
            && group.tenures.update(&group.nodes, &network.members)
        {
            self.save(self.unsaved.and_then(|write| write.query), step);
        }
    }

    /// Applies the change immediately and replies after the write.
    pub(crate) fn agree(&mut self, query: QueryId, group: Option<Group>, step: &mut Step<'_>) {
        let is_valid = |it: &Group| {
            (1..=NODES_MAX).contains(&it.nodes.len())
                && (1..=NAME_BYTES_MAX).contains(&it.model.len())
        };
        let why = if !group.as_ref().is_none_or(is_valid) {
            format!("choose a model and 1 to {NODES_MAX} computers")
        } else if self.unsaved.is_some_and(|write| write.query.is_some()) {
            "another change is being saved. Try again in a moment".to_owned()
        } else {
            self.group = group;
            return self.save(Some(query), step);
        };
        step.answer(query, Answer::Refused(Label::truncated(&why)));
    }

    fn save(&mut self, query: Option<QueryId>, step: &mut Step<'_>) {
        let (token, retry_at) = (step.mint(), step.now + RETRY);
        step.store(Command::SaveGroup(token, self.group.clone()));
        self.unsaved = Some(Write {
            token,
            retry_at,
            query,
        });
    }

    pub(crate) fn on_saved(&mut self, token: Token, is_durable: bool, step: &mut Step<'_>) {
        let Some(write) = self.unsaved.as_mut().filter(|write| write.token == token) else {
            return;
        };
        if let Some(query) = write.query.take() {
            step.answer(
                query,
                if is_durable {
                    Answer::Done
                } else {
                    Answer::Unsaved
                },
            );
        }
        self.unsaved.take_if(|_| is_durable);
    }

    pub(crate) fn due(&self) -> Option<Mono> {
        self.unsaved.map(|write| write.retry_at)
    }

    pub(crate) fn advance(&mut self, step: &mut Step<'_>) {
        if let Some(write) = self.unsaved.filter(|write| write.retry_at <= step.now) {
            self.on_saved(write.token, false, step);
            self.save(None, step);
        }
    }
}
