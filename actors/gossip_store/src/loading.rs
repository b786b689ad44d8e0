//! The loading phase: buffers inputs until the durable rows arrive, and decodes the rows.

use crate::admin::{self, Reply};
use crate::own::OWN_WAITING_MAX;
use kernel::Failure;
use messages::gossip_store::{AdminRequest, Fact, Setting};
use messages::ports::control::Answer;
use messages::ports::store::{Item, Table};
use messages::{Credential, Micros, Mono, NodeId, SignedRecord};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) const LOAD_AGAIN: Micros = Micros::from_secs(2);

/// Deferred values, the latest offer and user requests. Their stamps and replies depend on the
/// rows.
pub(crate) type Deferred = (Vec<Fact>, Option<Vec<Fact>>, Vec<(Reply, AdminRequest)>);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Loading {
    ask_at: Mono,
    facts: Vec<Fact>,
    offer: Option<Vec<Fact>>,
    requests: Vec<(Reply, AdminRequest)>,
}

impl Loading {
    /// When to retry loading the rows.
    pub(crate) const fn ask_at(&self) -> Mono {
        self.ask_at
    }

    pub(crate) fn ask_later(&mut self, now: Mono) {
        self.ask_at = now + LOAD_AGAIN;
    }

    pub(crate) fn defer_facts(&mut self, facts: Vec<Fact>) {
        kernel::sometimes!(true, "gossip store: own values come before the rows");
        self.facts.extend(facts);
        self.facts.truncate(OWN_WAITING_MAX);
    }

    pub(crate) fn defer_offer(&mut self, facts: Vec<Fact>) {
        kernel::sometimes!(true, "gossip store: an offer comes before the rows");
        self.offer = Some(facts);
    }

    /// Defers a request, or returns a refusal if too many are waiting.
    pub(crate) fn defer_request(&mut self, reply: Reply, request: AdminRequest) -> Option<Answer> {
        let refusal = admin::refuse_crowd(self.requests.len());
        if refusal.is_none() {
            kernel::sometimes!(true, "gossip store: a user asks before the rows are here");
            self.requests.push((reply, request));
        }
        refusal
    }

    pub(crate) fn finish(self) -> Deferred {
        (self.facts, self.offer, self.requests)
    }
}

/// The state persisted by an earlier incarnation.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub(crate) settings: Vec<Setting>,
    pub(crate) authors: Vec<(NodeId, Credential)>,
    pub(crate) records: Vec<SignedRecord>,
}

impl Rows {
    /// # Errors
    /// Fails if a row is unreadable. It might be a setting or permission that denies access, so the
    /// store cannot run without it. `mesh-node state check` identifies the row.
    pub(crate) fn decode(mut items: Vec<Item>) -> Result<Self, Failure> {
        let mut rows = Self::default();
        for item in items.extract_if(.., |(key, _)| key.table == Table::Settings) {
            rows.settings.push(decode(&item, "setting")?);
        }
        for item in items.extract_if(.., |(key, _)| key.table == Table::Authors) {
            let credential = decode(&item, "credential")?;
            let Ok(author) = item.0.row.as_ref().try_into() else {
                return Err(Failure(format!("row {:?} is not a node id", item.0.row)));
            };
            rows.authors.push((NodeId(author), credential));
        }
        for item in items {
            rows.records.push(decode(&item, "record")?);
        }
        Ok(rows)
    }
}

fn decode<T: DeserializeOwned>((key, value): &Item, what: &str) -> Result<T, Failure> {
    postcard::from_bytes(value).map_err(|_| Failure(format!("row {:?} is not a {what}", key.row)))
}
