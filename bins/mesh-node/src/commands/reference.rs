//! Generates the manual's reference of commands, settings and routes.

use crate::cli::Cli;
use crate::file;
use crate::file::values::Key;
use crate::print::Output;
use anyhow::{Context, Result};
use clap::{Arg, Command, CommandFactory};
use serde_json::Value;
use std::fmt::Write;
use std::path::Path;

/// Writes the pages, and the management port's OpenAPI document.
pub(super) fn write(folder: &Path) -> Result<Output> {
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let [_, management] = node::openapi();
    for (name, text) in pages()?
        .into_iter()
        .chain([("openapi.json", management.to_string())])
    {
        std::fs::write(folder.join(name), text).context(name)?;
    }
    Ok(Output::default())
}

fn pages() -> Result<[(&'static str, String); 3]> {
    let head = |title| format!("# {title}\n\n<!-- `make reference` generates this page. -->\n");
    let mut pages = ["Commands", "Settings", "HTTP API"].map(head);
    commands(
        &mut Cli::command().disable_help_subcommand(true),
        &mut pages[0],
    )?;
    settings(&mut pages[1])?;
    routes(&mut pages[2])?;
    let [commands, settings, routes] = pages;
    Ok([
        ("commands.md", commands),
        ("settings.md", settings),
        ("http-api.md", routes),
    ])
}

fn commands(command: &mut Command, page: &mut String) -> std::fmt::Result {
    command.build();
    let name = command.get_bin_name().unwrap_or_else(|| command.get_name());
    // Only the first help lists the flags that every command takes.
    let is_root = !name.contains(' ');
    let hide = |it: Arg| {
        let is_repeated = !is_root && ["home", "json", "help"].contains(&it.get_id().as_str());
        let is_hidden = is_repeated || it.is_hide_set();
        it.hide(is_hidden)
    };
    let help = command
        .clone()
        .mut_args(hide)
        .term_width(90)
        .render_long_help()
        .to_string();
    let lines = Vec::from_iter(help.lines().map(str::trim_end));
    writeln!(
        page,
        "\n## {name}\n\n```text\n{}\n```",
        lines.join("\n").trim()
    )?;
    let mut shown = command.get_subcommands_mut().filter(|it| !it.is_hide_set());
    shown.try_for_each(|it| commands(it, page))
}

fn settings(page: &mut String) -> std::fmt::Result {
    let cli = Cli::command();
    let flags = cli
        .find_subcommand("serve")
        .into_iter()
        .flat_map(Command::get_arguments);
    let flags = Vec::from_iter(flags.filter_map(|it| Some((it.get_id().as_str(), it.get_long()?))));
    let table = |keys: &[Key], page: &mut String| {
        page.push_str("\n| key | flag of `serve` | example | meaning |\n|---|---|---|---|\n");
        keys.iter().try_for_each(
            |Key {
                 name,
                 kind,
                 example,
                 help,
             }| {
                let flag = flags
                    .iter()
                    .find(|it| it.0 == *name && !matches!(kind, file::values::Kind::Models));
                let flag = flag.map(|it| format!("`--{}`", it.1)).unwrap_or_default();
                writeln!(page, "| `{name}` | {flag} | `{example}` | {help} |")
            },
        )
    };
    page.push_str(
        "\n## config.toml\n\nThese take effect at the next start. Paths in the file begin at the \
         node's folder. [Environment and files](environment.md) explains how to write values.\n",
    );
    table(file::KEYS, page)?;
    let per_model = file::PER_MODEL.join("`, `");
    writeln!(
        page,
        "\n## Model settings\n\nThese are keys of the table `llama`. `{per_model}` can also \
         be set for one model, in `[llama.models.\"NAME\"]`."
    )?;
    table(file::MODEL_KEYS, page)?;
    page.push_str(
        "\n## Network settings\n\nThe command `network set` changes these at once, and \
         `network show` prints them.\n\n| setting | values | meaning |\n|---|---|---|\n",
    );
    node::operations::SETTINGS.iter().try_for_each(|it| {
        writeln!(
            page,
            "| `{}` | `{}` | {} |",
            it.name,
            it.values.replace('|', "`, `"),
            it.help
        )
    })
}

fn routes(page: &mut String) -> std::fmt::Result {
    page.push_str(
        "\nEach port serves its OpenAPI document at `/openapi.json`, with the fields of requests \
         and replies. A *client* needs the API key, if the node has one. The *owner* sends that \
         key, or the one that `/api/login` returns for a link of `mesh-node open`. Some routes \
         [work only in a browser on this \
         computer](security.md).\n",
    );
    let documents = node::openapi();
    let titles = ["The API's port (9337)", "The management port (3131)"];
    let text = |value: &Value| value.as_str().unwrap_or_default().replace('\n', " ");
    for (title, document) in titles.iter().zip(&documents) {
        writeln!(
            page,
            "\n## {title}\n\n| route | who | purpose |\n|---|---|---|"
        )?;
        for (path, methods) in document["paths"].as_object().into_iter().flatten() {
            for (method, it) in methods.as_object().into_iter().flatten() {
                let (method, who) = (
                    method.to_uppercase(),
                    it["tags"][0].as_str().unwrap_or("anybody"),
                );
                writeln!(
                    page,
                    "| `{method} {path}` | {who} | {} |",
                    text(&it["summary"])
                )?;
            }
        }
    }
    page.push_str(
        "\n## Operations of /api/tasks\n\n| `task` | fields | purpose |\n|---|---|---|\n",
    );
    let body = &documents[1]["paths"]["/api/tasks"]["post"]["requestBody"]["content"];
    for it in body["application/json"]["schema"]["oneOf"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let fields = it["properties"].as_object().into_iter().flatten();
        let fields = fields
            .filter(|it| it.0 != "task")
            .map(|it| format!("`{}`", it.0));
        let (task, fields) = (
            text(&it["properties"]["task"]["const"]),
            Vec::from_iter(fields).join(", "),
        );
        writeln!(
            page,
            "| `{task}` | {fields} | {} |",
            text(&it["description"])
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_reference_is_current() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference");
        for (name, text) in super::pages().unwrap() {
            let committed = std::fs::read_to_string(format!("{folder}/{name}")).unwrap();
            assert!(
                committed == text,
                "{name} is out of date: run `make reference`"
            );
        }
    }
}
