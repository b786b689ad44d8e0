//! The links by which a browser logs in, and guests on the local network chat.

use crate::error::Error;
use crate::node::Node;
use crate::operations;
use crate::outcome::Outcome;
use data_encoding::HEXLOWER;
use driver_api::ApiKey;
use driver_iroh::local_addresses;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a chat link from the page lasts: a day's visit.
const PAGE_LINK_SECS: u64 = 12 * 3_600;

operations! { node, asked;
    /// Let guests on the local network chat, or end that.
    task "chat_link" ChatLink { open: bool } -> ChatLinks, Owner
        => if asked.open { open_chat_link(node, PAGE_LINK_SECS) } else { end_chat_link(node) };
    /// Let guests chat for so many seconds.
    json "open_chat_link" OpenChatLink { valid_secs: u64 } -> ChatLinks, Local
        => open_chat_link(node, asked.valid_secs);
    /// Make a link that logs one browser in to the management port.
    json "login" LogIn {} -> String, Local => login_link(node);
}

/// The links for guests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChatLinks {
    /// One for each network of this computer; never none.
    Links(Vec<String>),
    /// They have ended. The value is always true.
    Ended(bool),
}

/// Lets guests chat for so many seconds.
pub(crate) fn open_chat_link(node: &Node, valid_secs: u64) -> Result<Outcome<ChatLinks>, Error> {
    let (key, valid) = (secret()?, Duration::from_secs(valid_secs));
    let hashed = ApiKey::new(&key).map_err(Error::refused)?;
    let port = node.with_front(|it| Box::pin(async move { it.invite(hashed, valid).await }))?;
    let link = |ip| format!("http://{ip}:{port}/chat#{key}");
    let links = match node.parts()?.front.public_url() {
        Some(url) => vec![format!("{url}/chat#{key}")],
        None => local_addresses().into_iter().map(link).collect(),
    };
    let minutes = valid_secs.div_ceil(60);
    node.log(format_args!("lets guests chat for {minutes} min"));
    if links.is_empty() {
        let _ = end_chat_link(node);
        return Err(Error::Offline);
    }
    let rules = node.rules().unwrap_or_default().rules;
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
pub(crate) fn end_chat_link(node: &Node) -> Result<Outcome<ChatLinks>, Error> {
    if !node.with_front(|it| Box::pin(async move { it.dismiss().await }))? {
        return Err(Error::refused("There is no chat link to end."));
    }
    node.log("ends the guests' links");
    Ok(Outcome::new(ChatLinks::Ended(true)))
}

fn login_link(node: &Node) -> Result<String, Error> {
    let secret = secret()?;
    node.with_front(|it| Box::pin(async move { it.login_link(&secret).await }))
}

/// The random part of a link.
fn secret() -> Result<String, Error> {
    Ok(HEXLOWER.encode(&crate::random()?[..16]))
}
