//! The command line as help and manual pages show it: `-h` of every command ends with an example.

use clap::{Command, CommandFactory as _};

use super::CommandLine;

/// Examples of the commands that need no longer help.
const BRIEF_EXAMPLES: &str = "\
escapement token list
escapement status --watch
escapement task edit nightly
escapement task delete nightly
escapement task resume nightly
escapement secret list
escapement secret delete deploy-key
escapement user enable ada
escapement user disabled
escapement legal-hold list
escapement legal-hold release case-17
escapement notification list
escapement notification show ops
escapement notification test ops
escapement notification acknowledge ops nightly
escapement notification replay ops --after 1200
escapement notification delete ops
escapement alert list
escapement alert delete slow
escapement pool show staging
escapement pool delete staging
escapement limit list
escapement limit show queue ios
escapement limit delete label team=qa
escapement quota list
escapement quota delete acme
escapement breaker list
escapement breaker show http:runner.example
escapement queue list
escapement queue resume ios
escapement execution cancel ID
escapement cluster status -o wide
escapement cluster set-address 2 --api node-2:7070 --peer node-2:7170
escapement cluster promote 4
escapement import systemd /etc/systemd/system > tasks.yaml
escapement import kubernetes cronjobs.yaml > tasks.yaml
escapement import dkron jobs.json --apply";

/// Returns all commands with their examples.
pub(super) fn command() -> Command {
    with_example(CommandLine::command(), "")
}

/// Gives a command the first example of itself in its long help, or that of its first subcommand.
fn with_example(command: Command, parents: &str) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    let command = command.mut_subcommands(|below| with_example(below, &path));
    if command.get_after_help().is_some() {
        return command;
    }
    let long = command.get_after_long_help().map(ToString::to_string).unwrap_or_default();
    let long = long.split("\\\n").map(str::trim).collect::<Vec<_>>().join(" ");
    let lines = long.lines().filter(|line| line.starts_with("  ") && !line.contains("<<"));
    let own = lines.chain(BRIEF_EXAMPLES.lines()).find_map(|line| {
        // A remark stands further to the right.
        let typed = line.trim().split("  ").next()?;
        format!("{typed} ").contains(&path).then(|| format!("Example:\n  {typed}"))
    });
    let of_first = command.get_subcommands().find_map(Command::get_after_help).map(ToString::to_string);
    match own.or(of_first) {
        Some(example) => command.after_help(example),
        None => command,
    }
}
