//! Requests that wait for an actor to make them. A prompt with its pictures can be hundreds of
//! times larger than an actor's message, so the actor gets only a token for it.

use crate::front::Front;
use crate::local::Principal;
use host::Locked;
use messages::{Chat, ChatRequest};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Shelf(Mutex<BTreeMap<u64, (Principal, Value)>>);

/// A request that an actor may make once, for as long as this exists.
#[derive(Debug)]
pub struct Prepared(Front, u64);

impl Shelf {
    pub(crate) fn take(&self, token: u64) -> Option<(Principal, Value)> {
        self.0.locked().remove(&token)
    }
}

impl Front {
    /// Keeps a body of `/v1/chat/completions` for an actor.
    #[must_use]
    pub fn prepare(&self, who: Principal, body: Value) -> Prepared {
        let token = self.random();
        self.prepared().0.locked().insert(token, (who, body));
        Prepared(self.clone(), token)
    }
}

impl Prepared {
    /// What the actor streams.
    pub fn request(&self) -> ChatRequest {
        let mut request = ChatRequest::from(Chat::new(""));
        request.prepared = Some(self.1);
        request
    }
}

impl Drop for Prepared {
    fn drop(&mut self) {
        self.0.prepared().take(self.1);
    }
}
