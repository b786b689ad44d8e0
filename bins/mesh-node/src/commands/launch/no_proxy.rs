//! Keeps an agent's requests to the node away from the user's proxy.

use crate::cli::Agent;
use crate::file::variable;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Codex prefers the second one, and the others the first.
const NAMES: [&str; 2] = ["no_proxy", "NO_PROXY"];

/// Both variables: the user's own exceptions, and the host of this URL.
pub(super) fn variables(agent: Agent, url: &str) -> [(&'static str, String); 2] {
    let own = |name| {
        let setting = (agent == Agent::Claude).then(|| claude_setting(name));
        (setting.flatten()).or_else(|| Some(variable(name)?.to_string_lossy().into_owned()))
    };
    let [lower, upper] = with_host(NAMES.map(own), url);
    [(NAMES[0], lower), (NAMES[1], upper)]
}

fn with_host([lower, upper]: [Option<String>; 2], url: &str) -> [String; 2] {
    let address = url.trim_start_matches("http://");
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    // Codex does not recognise an IPv6 address in brackets.
    let host = host.trim_matches(['[', ']']);
    let add =
        |own: Option<&str>| own.map_or_else(|| host.to_owned(), |own| format!("{own},{host}"));
    let (lower, upper) = (lower.as_deref(), upper.as_deref());
    let first = match lower.or(upper) {
        // curl takes `*` only by itself. Codex does not apply it to addresses.
        Some("*") => "*".to_owned(),
        own => add(own),
    };
    [first, add(upper.or(lower))]
}

/// A variable in Claude Code's own settings, which those of `launch` replace.
fn claude_setting(name: &str) -> Option<String> {
    let home = variable("HOME").or_else(|| variable("USERPROFILE"));
    let user = variable("CLAUDE_CONFIG_DIR").map(PathBuf::from);
    let user = user.or_else(|| Some(Path::new(&home?).join(".claude")));
    let project = [".claude/settings.local.json", ".claude/settings.json"].map(PathBuf::from);
    let files = project
        .into_iter()
        .chain(user.map(|it| it.join("settings.json")));
    files.filter(|file| file.is_file()).find_map(|file| {
        let settings: Value = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        Some(settings["env"][name].as_str()?.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_is_added_to_the_users_own_exceptions() {
        for (own, expected) in [
            ([None, None], ["::1", "::1"]),
            ([None, Some("a")], ["a,::1", "a,::1"]),
            ([Some("a"), Some("b")], ["a,::1", "b,::1"]),
            ([Some("*"), None], ["*", "*,::1"]),
        ] {
            let own = own.map(|it| it.map(str::to_owned));
            assert_eq!(with_host(own, "http://[::1]:9337"), expected);
        }
    }
}
