//! The top-level help, which lists the commands in groups. clap has one list for all.

use super::{Cli, GROUPS};
use clap::error::ErrorKind;
use clap::{Command, CommandFactory, FromArgMatches};
use std::ffi::OsString;
use std::fmt::Write;
use std::io::{IsTerminal, stdin, stdout};

/// Parses the command line, or ends the process with its help or an error. Without a command, a
/// user at a terminal gets the page.
pub(crate) fn parse() -> Cli {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let lacks_command = |kind| {
        let empty = ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
        kind == empty || kind == ErrorKind::MissingSubcommand
    };
    let matches = grouped().try_get_matches_from(&words).or_else(|error| {
        if !lacks_command(error.kind()) || !stdin().is_terminal() || !stdout().is_terminal() {
            return Err(error);
        }
        words.push("open".into());
        // The missing command may be that of another one, as in `mesh-node ticket`.
        grouped().try_get_matches_from(&words).map_err(|_| error)
    });
    let cli = matches.and_then(|matches| Cli::from_arg_matches(&matches));
    cli.unwrap_or_else(|error| {
        let mut options = words.iter().take_while(|it| *it != "--");
        if error.use_stderr() && options.any(|it| it == "--json") {
            crate::print::failure(crate::error_code::USAGE, error.to_string().trim(), true);
            std::process::exit(error.exit_code());
        }
        error.exit()
    })
}

fn grouped() -> Command {
    let command = Cli::command();
    let (heading, literal) = (
        command.get_styles().get_header(),
        command.get_styles().get_literal(),
    );
    let mut list = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(list, "{heading}{title}:{heading:#}");
        for member in names
            .split(' ')
            .filter_map(|it| command.find_subcommand(it))
        {
            let (name, about) = (
                member.get_name(),
                member.get_about().cloned().unwrap_or_default(),
            );
            let _ = writeln!(list, "  {literal}{name:<14}{literal:#} {about}");
        }
        list.push('\n');
    }
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         {list}{heading}Options:{heading:#}\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_each_command_once_and_eight_for_newcomers_first() {
        let help = grouped().render_help().to_string();
        let rows = help.lines().take_while(|line| *line != "Options:");
        let rows = rows.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut listed = Vec::from_iter(rows);
        assert_eq!(listed[..8].join(" "), GROUPS[0].1);
        let command = Cli::command();
        let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut all = Vec::from_iter(visible.map(Command::get_name));
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }
}
