//! Whether a proxy in front of this node bypasses its API keys.

use super::{Finding, ok, warning};
use crate::commands::client;
use crate::file::File;
use crate::flags;
use std::path::Path;

const ABOUT: &str = "proxies";

pub(super) fn examine(home: &Path) -> Option<Finding> {
    let (rules, (file, _)) = (client(home).rules().ok()?.rules, File::read(home).ok()?);
    let flags = flags::read(&flags::of_running(home));
    let open = match flags.api_key_file.is_some() || file.api_key_file.is_some() {
        true => "a request that a proxy forwards to the management port needs no key",
        // Without keys or further host names, nothing suggests that there is a proxy.
        false if rules.keys.is_empty() && file.hosts.is_empty() && rules.proxy_keys.is_none() => {
            return None;
        }
        false => "a request that a proxy forwards needs no key",
    };
    Some(match rules.proxy_keys {
        Some(true) => ok(
            ABOUT,
            "forwarded requests need a key, if the proxy adds a header such as X-Forwarded-For",
        ),
        Some(false) => ok(ABOUT, format!("{open}, because proxy-keys is off")),
        None => warning(
            ABOUT,
            open,
            "Run `mesh-node network set proxy-keys on`, or `off` to keep it that way.",
        ),
    })
}
