//! Removes secrets from settings before they are shown.

/// Paths that many servers have. Any other may contain a key, as those of hosted MCP servers do.
const USUAL_PATHS: [&str; 3] = ["", "mcp", "sse"];
/// Parts of the names of flags, variables and headers whose values are secret.
const SECRET_NAMES: [&str; 5] = ["auth", "key", "pass", "secret", "token"];

/// A text whose URL, if it has one, lacks its user, password, query and fragment.
pub(crate) fn url(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else {
        return text.to_owned();
    };
    let (address, query) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
    // With an unescaped character in the password or the query, either part could be the secret.
    let address = address.rsplit('@').next().filter(|_| !query.contains('@'));
    format!("{scheme}://{}", address.unwrap_or("…"))
}

/// The same, and without an unusual path.
pub(crate) fn server_url(text: &str) -> String {
    let shown = url(text);
    let path = shown
        .split_once("://")
        .and_then(|(_, rest)| rest.split_once('/'));
    match path.filter(|(_, it)| !USUAL_PATHS.contains(&it.trim_end_matches('/'))) {
        Some((_, path)) => format!("{}…", &shown[..shown.len() - path.len()]),
        None => shown,
    }
}

/// The arguments of an MCP server's command.
pub(crate) fn arguments(all: &[String]) -> Vec<String> {
    let is_secret = |name: &str| {
        SECRET_NAMES
            .iter()
            .any(|it| name.to_lowercase().contains(it))
    };
    let previous = [""].into_iter().chain(all.iter().map(String::as_str));
    let shown = |(previous, text): (&str, &String)| {
        if previous.starts_with('-') && !previous.contains('=') && is_secret(previous) {
            return "…".to_owned();
        }
        let text = server_url(text);
        let mut separators = text.match_indices(['=', ':']).map(|(at, _)| at);
        let end = separators.find(|at| is_secret(&text[..*at]));
        end.map_or_else(|| text.clone(), |at| format!("{}…", &text[..=at]))
    };
    previous.zip(all).map(shown).collect()
}

/// A line of `config.toml`, counted from 0, which may not be valid TOML. Of an MCP server's
/// settings only the key is left.
pub(crate) fn config_line(text: &str, number: usize) -> String {
    let lines = Vec::from_iter(text.lines().take(number + 1).map(str::trim));
    let line = lines.get(number).copied().unwrap_or_default();
    let table = lines.iter().rposition(|it| it.starts_with('['));
    // Before the first table, `mcp = { …` or `mcp.NAME.args = [ …` may go on over several lines.
    let openers = table.map_or(&lines[..], |at| &lines[at..=at]);
    let is_mcp = |it: &&str| it.trim_start_matches(['[', ' ', '"']).starts_with("mcp");
    if openers.iter().any(is_mcp) && table != Some(number) {
        let key = line.split_once('=').map(|(key, _)| key.trim_end());
        let key = key.filter(|it| !it.contains(['"', '\'', ':']));
        return key.map_or_else(|| "…".to_owned(), |key| format!("{key} = …"));
    }
    // The secret of a relay follows a `#`.
    url(line.split('#').next().unwrap_or_default().trim_end())
}

#[cfg(test)]
mod tests {
    #[test]
    fn secrets_are_removed_and_the_rest_stays() {
        for (given, shown) in [
            ("-y server@1.2 /tmp/a", "-y server@1.2 /tmp/a"),
            (
                "https://me:SECRET@host:1/mcp?k=SECRET",
                "https://host:1/mcp",
            ),
            ("https://host/s/SECRET/mcp", "https://host/…"),
            ("--db=postgres://me:S/E@T@host", "--db=postgres://host"),
            ("https://me:SE#T@host", "https://…"),
            (
                "--api-key SECRET a TOKEN=SECRET b",
                "--api-key … a TOKEN=… b",
            ),
            ("--env=API_KEY=SECRET", "--env=API_KEY=…"),
            ("--header Authorization:SECRET", "--header Authorization:…"),
        ] {
            let given = Vec::from_iter(given.split(' ').map(str::to_owned));
            assert_eq!(super::arguments(&given).join(" "), shown);
        }
    }
}
