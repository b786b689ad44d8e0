//! `mesh-node config import-mcp`: adds the servers of another program's JSON to config.toml.

use super::{LATER, edited};
use crate::file::{self, File, TEMPLATE, read_text};
use crate::print::Output;
use anyhow::{Context, Result, anyhow, bail, ensure};
use node::McpServer;
use node::operations::lock_home;
use serde_json::{Map, Value, json};
use std::io::{ErrorKind, Read};
use std::path::Path;

/// Claude Code keeps its history in the same file.
const BYTES_MAX: u64 = 16 << 20;
/// Each one rewrites the file. A node runs no more at once.
const SERVERS_MAX: usize = 64;
/// Other programs' names for `url`.
const URL_KEYS: [&str; 3] = ["url", "serverUrl", "httpUrl"];

pub(in crate::commands) fn import(home: &Path, source: &Path, replace: bool) -> Result<Output> {
    let servers = servers_in(&read(source)?)?;
    let _edit = lock_home(home)?;
    let path = home.join(platform::home::CONFIG);
    let at = || path.display().to_string();
    let mut text = match read_text(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => TEMPLATE.clone(),
        read => file::repaired(&read.with_context(at)?),
    };
    let known = File::parse(&text).with_context(at)?.0.mcp;
    let (mut added, mut lines, mut faults) = (Vec::new(), Vec::new(), Vec::new());
    for (given, fields) in servers {
        let name = plain_name(&given);
        let found = server_of(&name, fields).and_then(|(server, ignored)| {
            let is_free = replace || known.get(&name).is_none_or(|it| *it == server);
            ensure!(
                is_free,
                "config.toml has another server of this name. Use --replace"
            );
            ensure!(
                !added.contains(&name),
                "an earlier server has the same name"
            );
            Ok((
                with_server(&text, &name, &server, known.get(&name))?,
                ignored,
            ))
        });
        match found {
            Ok((new, ignored)) => {
                text = new;
                lines.push(format!("Added the MCP server {name}{LATER}."));
                let ignored =
                    Vec::from_iter(ignored.keys().map(|it| it.escape_debug().to_string()));
                if !ignored.is_empty() {
                    lines.push(format!("  mesh-node does not use: {}.", ignored.join(", ")));
                }
                added.push(name);
            }
            Err(why) => faults.push(format!("The MCP server {name} was not added: {why}.")),
        }
    }
    if !added.is_empty() {
        node::store::replace(&path, text.as_bytes()).with_context(at)?;
    }
    Ok(Output {
        is_failure: !faults.is_empty(),
        faults: faults.clone(),
        ..Output::new(json!({ "added": added, "not_added": faults }), lines)
    })
}

fn with_server(text: &str, name: &str, new: &McpServer, old: Option<&McpServer>) -> Result<String> {
    let mut file: toml_edit::DocumentMut = text.parse()?;
    if old == Some(new) {
        return Ok(text.to_owned());
    }
    // `edited` replaces a value, but not a table with a heading of its own.
    let all = file.get_mut("mcp").and_then(toml_edit::Item::as_table_mut);
    let all = all.filter(|it| it.get(name).is_some_and(toml_edit::Item::is_table));
    let text = match all.and_then(|it| it.remove(name)) {
        Some(_) => &file.to_string(),
        None => text,
    };
    edited(text, &["mcp", name], Some(&table_of(new)?))
}

fn read(source: &Path) -> Result<String> {
    let too_long = "this file is larger than 16 MiB";
    if source != "-" {
        ensure!(
            !source.metadata().is_ok_and(|it| it.len() > BYTES_MAX),
            too_long
        );
        return read_text(source).with_context(|| source.display().to_string());
    }
    let text = platform::text::text_of(std::io::stdin().take(BYTES_MAX + 1))?;
    ensure!(text.len() as u64 <= BYTES_MAX, too_long);
    Ok(text)
}

/// Instructions often show only a part of the file, without its outer braces.
fn servers_in(text: &str) -> Result<Map<String, Value>> {
    let text = text.trim().trim_end_matches(',');
    let whole = if text.starts_with('"') {
        &format!("{{{text}}}")
    } else {
        text
    };
    let all: Value = serde_json::from_str(whole).map_err(|error| {
        anyhow!("this is not valid JSON: {error}. Remove any comments, and commas before a bracket")
    })?;
    let places = ["/mcpServers", "/servers", "/mcp/servers", ""];
    let found = places
        .into_iter()
        .find_map(|it| all.pointer(it)?.as_object());
    let is_server = |it: &Value| {
        URL_KEYS
            .iter()
            .chain(&["command"])
            .any(|key| it.get(key).is_some())
    };
    let found = found.filter(|it| it.values().any(is_server)).context(
        r#"no MCP server was found. Expected {"mcpServers": {"NAME": {"command": "…"}}}"#,
    )?;
    ensure!(
        found.len() <= SERVERS_MAX,
        "at most {SERVERS_MAX} servers can be added at once"
    );
    Ok(found.clone())
}

/// Other programs allow any name, such as `github.com/owner/Brave Search`.
fn plain_name(given: &str) -> String {
    let last = given
        .trim_end_matches('/')
        .rsplit('/')
        .next()
        .unwrap_or(given);
    let parts = last.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let name = Vec::from_iter(parts.filter(|it| !it.is_empty())).join("-");
    match &name[..name.len().min(32)] {
        "" => "server".to_owned(),
        "shell" | "read_file" | "write_file" => format!("{name}-mcp"),
        short => short.to_owned(),
    }
}

/// The server, and the fields that mean nothing here.
fn server_of(name: &str, fields: Value) -> Result<(McpServer, Map<String, Value>)> {
    let Value::Object(mut fields) = fields else {
        bail!("its settings are not a JSON object");
    };
    let kinds = ["type", "transport", "transportType"].map(|it| fields.remove(it));
    ensure!(
        !kinds.contains(&Some("sse".into())),
        "it uses the older SSE transport. Use its streamable HTTP address, which usually ends in \
         /mcp, or the command `npx -y mcp-remote URL`"
    );
    ensure!(
        fields.remove("disabled") != Some(true.into()),
        "it is disabled"
    );
    let mut own = json!({});
    for key in ["command", "args", "env", "cwd", "headers"]
        .into_iter()
        .chain(URL_KEYS)
    {
        if let Some(value) = fields.remove(key).filter(|it| !it.is_null()) {
            own[if URL_KEYS.contains(&key) { "url" } else { key }] = with_texts(value);
        }
    }
    ensure!(
        !own.to_string().contains("${input:"),
        "it asks VS Code for a value. Replace ${{input:…}} with that value"
    );
    // serde would quote the value, which may be a key.
    let mut server: McpServer = serde_json::from_value(own).map_err(|_| {
        anyhow!("`args` must be a list, `env` and `headers` objects, and the other settings texts")
    })?;
    server.inherit_env = server.url.is_empty().then_some(false);
    server.check(name).map_err(|why| anyhow!(why))?;
    Ok((server, fields))
}

/// A port may be written as a number.
fn with_texts(value: Value) -> Value {
    match value {
        Value::Array(all) => all.into_iter().map(with_texts).collect(),
        Value::Object(all) => all.into_iter().map(|it| (it.0, with_texts(it.1))).collect(),
        Value::Bool(_) | Value::Number(_) => value.to_string().into(),
        Value::Null | Value::String(_) => value,
    }
}

fn table_of(server: &McpServer) -> Result<toml::Value> {
    let mut table = toml::Table::try_from(server)?;
    let empty = [
        toml::Value::from(""),
        toml::Value::Array(Vec::new()),
        toml::Table::new().into(),
    ];
    table.retain(|_, it| !empty.contains(it));
    Ok(table.into())
}
