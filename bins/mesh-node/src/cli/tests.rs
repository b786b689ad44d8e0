//! What the command line promises.

#[path = "../../../manual.rs"]
mod manual;

use super::Cli;
use crate::file::File;
use clap::{Command, CommandFactory, Parser};
use manual::{commands_of, words_of};

/// The name of a command, with those of its own commands in brackets.
fn names(command: &Command) -> String {
    let own: Vec<String> = command.get_subcommands().map(names).collect();
    match own.is_empty() {
        true => command.get_name().to_owned(),
        false => format!("{} ({})", command.get_name(), own.join(" ")),
    }
}

#[test]
fn the_commands_are_those() {
    let expected = "mesh-node (open launch serve run pull list ps show rm init import ticket \
                    (new list revoke) \
                    invite join members remove co-owner leave pause resume lend-memory \
                    together limit keys \
                    (new list revoke) usage status console chat-link rewind \
                    access (list revoke keep) conversations (list \
                    show delete folder link unlink computers copies pull push) send transfers \
                    (accept decline) admin (grant list revoke) doctor \
                    models (find fit unload load keep) \
                    devices bench prompts (add edit remove list show) permissions (show set check) \
                    network (add show set) stop service (install status uninstall) update \
                    uninstall config (check show set import-mcp unset) \
                    identity (show nostr export import) backup \
                    restore state (check export import) completions man-pages \
                    reference version)";
    assert_eq!(names(&Cli::command()), expected);
}

#[test]
fn every_command_in_the_manual_is_one() {
    let commands = commands_of("mesh-node");
    let mut wrong = Vec::new();
    for (page, words) in &commands {
        if let Err(why) = Cli::try_parse_from(words) {
            let is_asked = why.exit_code() == 0;
            wrong.extend((!is_asked).then(|| format!("{page}: {words:?}: {why}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.concat());
    assert!(commands.len() > 60, "only {} commands", commands.len());
}

#[test]
fn the_manuals_model_settings_parse() {
    let models = include_str!("../../../../docs/guides/models.md");
    let (_, example) = models.split_once("```toml\n").unwrap();
    let (parsed, unknown) = File::parse(example.split("```").next().unwrap()).unwrap();
    assert_eq!(unknown, Vec::<String>::new());
    assert_eq!(parsed.llama.models.len(), 1);
}

#[test]
fn every_help_has_an_example_with_home_and_json_before_and_after_it() {
    fn check(command: &Command, words: &str) {
        let help = command.get_after_help().map(ToString::to_string);
        let help = help.unwrap_or_else(|| panic!("{words} has no example"));
        let examples = help.lines().filter(|line| line.contains("mesh-node "));
        let mut count = 0;
        for example in examples {
            count += 1;
            let at = example.find("mesh-node ").unwrap();
            let example = example[at..].replace("TICKET", "abc");
            let itself = format!("mesh-node {words}");
            assert!(example.starts_with(&itself), "{words}: {example}");
            // Every example that is shown can be typed.
            let given = words_of(&example);
            let flags = [&["--json"][..], &["--home", "/h"]].into_iter();
            let flags = flags.filter(|flag| !given.iter().any(|word| word == flag[0]));
            let flags: Vec<String> = flags.flatten().map(ToString::to_string).collect();
            let (name, rest) = given.split_at(1);
            for line in [[name, &flags, rest].concat(), [name, rest, &flags].concat()] {
                let cli = Cli::try_parse_from(&line).unwrap_or_else(|error| panic!("{error}"));
                assert!(cli.json && cli.home.is_some(), "{line:?}");
            }
        }
        assert!(count > 0, "{words} has no example");
        for sub in command.get_subcommands() {
            check(sub, format!("{words} {}", sub.get_name()).trim());
        }
    }
    check(&Cli::command(), "");
}

#[test]
fn the_help_of_serve_names_the_variables_of_the_ports() {
    let mut command = Cli::command();
    let serve = command.find_subcommand_mut("serve").unwrap();
    let help = serve.render_long_help().to_string();
    let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for said in [
        "[default: 127.0.0.1:9337, or the port in MESH_API_PORT]",
        "[default: 127.0.0.1:3131, or the port in MESH_CONSOLE_PORT]",
    ] {
        assert!(words.contains(said), "{help}");
    }
}

#[test]
fn no_other_flags_than_home_and_json_are_taken_everywhere() {
    let command = Cli::command();
    let shown = command.get_arguments().filter(|it| !it.is_hide_set());
    assert_eq!(shown.filter(|it| it.is_global_set()).count(), 2);
}

#[test]
fn a_path_behind_an_equals_sign_begins_at_the_users_folder() {
    let serve = crate::flags::read(&["--api-key-file=~/api.key".to_owned()]);
    let file = serve.api_key_file.unwrap();
    assert!(file.is_absolute() && file.ends_with("api.key"), "{file:?}");
}
