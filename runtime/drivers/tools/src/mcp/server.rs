//! The settings of one server.

use crate::environment::Environment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Shorter values are switches and ports, which also occur by chance in an error.
const SECRET_BYTES_MIN: usize = 8;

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
    /// Whether the program gets all variables of the node, and not only the basic ones. If it is
    /// false, as after an import, the program also starts in the user's folder.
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
        let expand = |text: &mut String, may_be_unset: &dyn Fn(&str) -> bool| {
            let (expanded, unset) = node.expand(text);
            let why = unset.filter(|it| !may_be_unset(it)).map(|name| {
                format!(
                    "its settings use ${{{name}}}, but mesh-node has no such variable. A node that \
                     starts at login does not get the variables of your terminal."
                )
            });
            *text = expanded;
            why.map_or(Ok(()), Err)
        };
        let mut it = self.clone();
        let texts = [&mut it.command, &mut it.cwd, &mut it.url].into_iter();
        for text in texts
            .chain(it.headers.values_mut())
            .chain(it.env.values_mut())
        {
            expand(text, &|_| false)?;
        }
        // A script has variables of its own, and `mcp-remote` reads those of `env` itself.
        let is_own = |name: &str| !self.is_imported() || self.env.contains_key(name);
        let mut is_script = false;
        for argument in &mut it.args {
            if !is_script {
                expand(argument, &is_own)?;
            }
            is_script = !self.is_imported() && ["-c", "-lc", "-e"].contains(&&**argument);
        }
        Ok(it)
    }

    pub(super) fn is_imported(&self) -> bool {
        self.inherit_env == Some(false)
    }

    /// An error without the parts of these settings that may hold a key.
    pub(super) fn hide(&self, error: &str, written: &Self) -> String {
        let (url, mut text) = (self.url.parse::<reqwest::Url>().ok(), error.to_owned());
        let mut secrets = Vec::from_iter(self.headers.values().map(String::as_str));
        if let Some(url) = &url {
            text = text.replace(url.as_str(), "its address");
            // reqwest reports a URL without its password, and servers quote the path.
            let path = Some(url.path()).filter(|it| *it != "/");
            secrets.extend(
                [url.query(), url.fragment(), path, url.password()]
                    .into_iter()
                    .flatten(),
            );
        }
        let filled = self.args.iter().filter(|it| !written.args.contains(it));
        let values = filled.chain(self.env.values()).map(String::as_str);
        secrets.extend(values.filter(|it| it.len() >= SECRET_BYTES_MIN));
        let secrets = secrets.into_iter().filter(|it| !it.is_empty());
        secrets.fold(text, |text, it| text.replace(it, "…"))
    }
}
