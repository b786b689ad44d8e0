//! The settings of one server.

use crate::environment::Environment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A table `[mcp.NAME]` of the settings. It has a command or a URL.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// The program to start.
    pub command: String,
    /// Its arguments.
    pub args: Vec<String>,
    /// Its additional variables.
    pub env: BTreeMap<String, String>,
    /// Where a server listens.
    pub url: String,
    /// What is sent with each request to it.
    pub headers: BTreeMap<String, String>,
    // Approvals hold a digest of the fields, so later ones are left out while they are not set.
    /// The folder in which the program starts.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cwd: String,
    /// Unless this is false, the program gets all variables of the node, and its folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inherit_env: Option<bool>,
}

impl fmt::Debug for Server {
    /// Most fields can hold a key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Server({})", self.command)
    }
}

impl Server {
    /// Checks it without starting it.
    ///
    /// # Errors
    /// What is wrong.
    pub fn check(&self, name: &str) -> Result<(), &'static str> {
        let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
        let is_http = |it: reqwest::Url| ["http", "https"].contains(&it.scheme());
        if !(1..=32).contains(&name.len()) || !name.bytes().all(is_plain) {
            Err("a server's name has up to 32 letters, digits, - and _")
        } else if crate::BUILT_IN.contains(&name) {
            Err("a built-in tool has this name, so choose another one")
        } else if self.command.is_empty() == self.url.is_empty() {
            Err("set either command or url")
        } else if !self.url.is_empty()
            && !self.url.contains("${")
            && !self.url.parse().is_ok_and(is_http)
        {
            Err("url must begin with http:// or https://")
        } else {
            Ok(())
        }
    }

    /// With the values of its variables.
    pub(super) fn expanded(&self, node: &Environment) -> Result<Self, String> {
        let expand = |from: &Environment, text: &mut String| {
            let (expanded, unset) = from.expand(text);
            let why = unset.map(|name| {
                format!("its settings use ${{{name}}}, but mesh-node has no such variable.")
            });
            *text = expanded;
            why.map_or(Ok(()), Err)
        };
        let (mut it, mut own) = (self.clone(), node.clone());
        for (name, value) in &mut it.env {
            expand(node, value)?;
            own.set(name, &*value);
        }
        let texts = [&mut it.command, &mut it.cwd, &mut it.url].into_iter();
        (texts.chain(it.headers.values_mut())).try_for_each(|it| expand(&own, it))?;
        for argument in &mut it.args {
            // It may be a script with variables of its own.
            expand(&own, argument)
                .or_else(|why| if self.inherits() { Ok(()) } else { Err(why) })?;
        }
        Ok(it)
    }

    pub(super) fn inherits(&self) -> bool {
        self.inherit_env != Some(false)
    }

    /// An error without the URL, which may hold a key.
    pub(super) fn hide(&self, error: &str) -> String {
        let Ok(url) = self.url.parse::<reqwest::Url>() else {
            return error.to_owned();
        };
        // reqwest removes the password from the URL that it reports, and servers quote the path.
        let path = Some(url.path()).filter(|it| *it != "/");
        let parts = [url.query(), url.fragment(), path, url.password()]
            .into_iter()
            .flatten();
        let secrets = parts.chain(self.headers.values().map(String::as_str));
        let text = error.replace(url.as_str(), "its address");
        secrets
            .filter(|it| !it.is_empty())
            .fold(text, |text, it| text.replace(it, "…"))
    }
}
