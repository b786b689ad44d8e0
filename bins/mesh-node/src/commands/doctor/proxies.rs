//! Whether a proxy in front of this node bypasses its API keys.

use super::{Finding, ok};
use crate::commands::client;
use std::path::Path;

pub(super) fn examine(home: &Path) -> Option<Finding> {
    let is_off = client(home).rules().ok()?.rules.proxy_keys == Some(false);
    let text = "a request that a proxy forwards needs no key, because proxy-keys is off";
    is_off.then(|| ok("proxies", text))
}
