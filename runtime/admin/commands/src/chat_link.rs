//! The link by which guests on the local network chat.

use crate::client::Client;
use crate::error::Error;
use crate::outcome::Outcome;
use driver_control::{Request, Response};
use driver_iroh::local_addresses;
use schemars::JsonSchema;
use serde::Serialize;

/// The links for guests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChatLinks {
    /// One for each network of this computer; never none.
    Links(Vec<String>),
    /// They have ended. The value is always true.
    Ended(bool),
}

impl Client {
    /// Lets guests chat for so many seconds.
    pub fn open_chat_link(&self, valid_secs: u64) -> Result<Outcome<ChatLinks>, Error> {
        let answer = self.ask(&Request::Guests { valid_secs })?;
        let links = if let Response::Guests { port, key } = answer {
            let link = |ip| format!("http://{ip}:{port}/chat#{key}");
            local_addresses().into_iter().map(link).collect()
        } else if let Response::Link(public) = answer {
            vec![public]
        } else {
            return Err(Error::OtherAnswer);
        };
        if links.is_empty() {
            let _ = self.end_chat_link();
            return Err(Error::Offline);
        }
        let rules = self.rules().unwrap_or_default().rules;
        let warning = if rules.is_paused {
            Some(
                "This computer is paused, so guests cannot chat yet. Run `mesh-node resume` to let \
                 them.",
            )
        } else {
            (rules.when_idle).then_some(
                "Guests can chat only while you are away from this computer. The setting \
                 `when-idle` controls this.",
            )
        };
        Ok(Outcome::new(ChatLinks::Links(links)).warn(warning.map(str::to_owned)))
    }

    /// Ends the link.
    pub fn end_chat_link(&self) -> Result<Outcome<ChatLinks>, Error> {
        self.order(&Request::Guests { valid_secs: 0 })?;
        Ok(Outcome::new(ChatLinks::Ended(true)))
    }
}
