//! The command-line interface: arguments, output and exit status.
//!
//! There is one file per command group. A command either calls a node over HTTP or works offline on files;
//! `dev` and `server` run a node.
//!
//! Invariants: the exit status is 0 for success, 1 for rejected or failed with the reason on standard error,
//! and 2 for a usage error; standard output carries only the result. Does not contain: task and schedule
//! rules, which are in the domain crate.

mod agent;
mod alert;
mod apply;
mod apply_order;
mod apply_report;
mod apply_settings;
mod approval;
mod artifact;
mod audit;
mod availability;
mod backfill;
mod backup;
mod breaker;
mod calendar;
mod certificates;
pub(crate) mod client;
mod cluster;
mod colour;
mod completion;
mod concurrency;
mod configuration;
pub(crate) mod connection;
mod data_source;
mod definition;
mod demo;
mod document;
mod editing;
mod event_stream;
mod events;
mod exec;
mod exec_program;
mod execution;
mod explanation;
mod export;
mod export_portability;
pub(crate) mod failure;
mod fetching;
mod fires;
mod forecast;
mod format;
mod help;
mod hook;
mod host_options;
mod import;
mod key_rotation;
mod legal_hold;
mod listing;
mod log_renderer;
mod logs;
mod manifest;
mod manifest_syntax;
mod master_key;
mod monitor;
mod monitored_job;
mod node_command;
mod notification;
mod notification_view;
mod occurrence;
mod overview;
mod pause;
mod ping;
mod problem;
pub(crate) mod progress;
mod proof;
mod publication;
mod quota;
mod recover;
mod report;
mod response;
mod restore;
mod restore_shard;
mod run;
mod schedule;
mod schema;
pub(crate) mod screen;
mod secret;
mod serve;
mod setting;
mod setting_credentials;
mod setting_hooks;
mod statistics;
mod step_logs;
mod storage;
mod synonyms;
pub(crate) mod system;
mod table;
mod task;
mod task_creation;
mod task_ref;
mod task_run;
mod task_selection;
mod task_view;
mod tenant;
mod tenant_files;
mod tenant_move;
mod terminal;
mod test_results;
mod text_style;
mod time_input;
mod timer;
mod token;
mod user;
mod vectors;
mod watching;
mod zone;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use escapement_domain::identifier::ExecutionId;

use self::client::Client;
use self::connection::{ConnectionOptions, Format, Output};
use self::failure::Failure;
use self::format::{Converter, Form};
use self::node_command::NodeCommand;
use self::screen::{OutputStyle, Screen, note};
use self::time_input::parse_instant;
use self::zone::Zone;
use crate::bench::BenchCommand;
use crate::zone_data::ZoneSources;

pub use self::serve::{DevCommand, ServerCommand};

const GETTING_STARTED: &str = "Escapement fires every task exactly once, on a Raft-replicated event log.

Start a node in one terminal:
  escapement dev

Use it from another terminal, in the same directory:
  escapement task create hello --every 10s -- /bin/echo hello
  escapement status
  escapement logs hello

Without a node:
  escapement schedule preview --cron '0 2 * * 1-5' --timezone Europe/Berlin

`escapement help` lists every command; `escapement help task create` explains one.
";

const EXAMPLES: &str = "Examples:
  escapement dev                          a node on http://127.0.0.1:7070
  escapement task create -f task.json     create a task
  escapement task list --output json      the API's response, for scripts
  escapement --address http://10.0.0.7:7070 cluster status

Exit status: 0 success, 1 rejected or failed (the reason is on standard error), 2 usage error.";

/// A scheduler that fires every task exactly once
#[derive(Debug, Parser)]
#[command(name = "escapement", version, after_long_help = EXAMPLES, max_term_width = 110)]
pub struct CommandLine {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    Dev(serve::DevArguments),
    Server(ServerCommand),
    /// Check or reload a node's configuration
    #[command(subcommand)]
    Config(configuration::ConfigCommand),
    /// Manage tokens and API keys
    #[command(subcommand)]
    Token(token::TokenCommand),
    #[command(flatten)]
    OfNode(NodeCommand),
    /// Run an agent on this host, and manage agents
    #[command(subcommand)]
    Agent(agent::AgentCommand),
    /// Monitor jobs that run elsewhere and report by pings
    #[command(subcommand)]
    Monitor(monitor::MonitorCommand),
    /// Import tasks from crontabs, systemd timers, Kubernetes and Dkron
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Preview and check schedules, and forecast the load
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Export, verify and replay the event log, and reconcile scheduled fires
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Create, verify and restore cluster backups
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    Recover(recover::RecoverCommand),
    /// Maintain the data of a stopped node
    #[command(subcommand)]
    Storage(storage::StorageCommand),
    Bench(BenchCommand),
    Schema(schema::SchemaCommand),
    Completion(completion::CompletionCommand),
    #[command(hide = true)]
    Man(completion::ManCommand),
}

/// Executes a command line and returns the exit status.
#[must_use]
pub fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let mut arguments = arguments.peekable();
    let program = arguments.next();
    if arguments.peek().is_some_and(|first| first == escapement_executor::LAUNCH_PROCESS) {
        return escapement_executor::launch_process(arguments.skip(1));
    }
    if arguments.peek().is_some_and(|first| first == crate::agent::SUPERVISE_ATTEMPT) {
        return crate::agent::supervise_attempt();
    }
    completion::complete_if_requested();
    let mut typed: Vec<OsString> = program.into_iter().chain(arguments).collect();
    let mut parsed = CommandLine::try_parse_from(&typed);
    if parsed.as_ref().is_err_and(clap::Error::use_stderr)
        && let Some(translated) = synonyms::translated(&typed)
    {
        typed = translated;
        parsed = CommandLine::try_parse_from(&typed);
    }
    let parsed = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return help::show(&typed, error),
    };
    let Some(seconds) = parsed.connection.watch else { return end(parsed.execute()) };
    let is_terminal = io::stdout().is_terminal();
    loop {
        if is_terminal {
            // If the terminal is not writable, the command itself reports that.
            let _ = io::stdout().write_all(b"\x1b[H\x1b[2J");
        }
        // Executing a command consumes it, so parse it again.
        let again = CommandLine::try_parse_from(&typed).map(CommandLine::execute);
        match again {
            Ok(Err(failure)) if matches!(failure, Failure::Usage(_) | Failure::Output(_)) => {
                return end(Err(failure));
            }
            Ok(outcome) => drop(end(outcome)),
            Err(_) => return ExitCode::from(2),
        }
        std::thread::sleep(Duration::from_secs(seconds));
    }
}

/// Prints the failure, if any, and returns the exit status.
fn end(outcome: Result<(), Failure>) -> ExitCode {
    let Err(failure) = outcome else { return ExitCode::SUCCESS };
    if let Some(text) = failure.error_text() {
        // If standard error is not writable, only the exit status remains.
        let _ = terminal::guarded(io::stderr()).write_all(text.as_bytes());
    }
    failure.exit_code()
}

impl CommandLine {
    fn execute(self) -> Result<(), Failure> {
        // These commands write YAML themselves, in a more readable field order.
        let writes_yaml =
            matches!(self.command, Some(Command::OfNode(NodeCommand::Export(_)) | Command::Import(_)));
        let form = match self.connection.output {
            _ if self.connection.quiet => Some(Form::Ids),
            Format::Name => Some(Form::Names),
            Format::Yaml if !writes_yaml => Some(Form::Yaml),
            Format::Yaml | Format::Table | Format::Wide | Format::Json => None,
        };
        if self.connection.output == Format::Table {
            table::fit_terminal();
        }
        let is_json = form.is_some() || self.connection.output == Format::Json;
        let stdout = terminal::guarded(io::stdout());
        let mut out: Box<dyn Write> = match form {
            Some(form) => Box::new(Converter::new(stdout, form)),
            None => stdout,
        };
        let mut screen = Screen {
            out: &mut *out,
            output: if is_json { Output::Json } else { Output::Table },
            zone: Zone::of_terminal(),
            style: OutputStyle {
                omits_headers: self.connection.no_headers,
                is_terminal: io::stdout().is_terminal(),
                has_colours: colour::is_enabled(),
                is_terse: matches!(form, Some(Form::Ids | Form::Names)),
            },
        };
        // A node loads zone data itself, and also searches its configuration directory.
        if !matches!(self.command, None | Some(Command::Dev(_) | Command::Server(_))) {
            ZoneSources::of_terminal().adopt_newest().iter().for_each(|unusable| note(&unusable.to_string()));
        }
        match self.command {
            None => screen.text(GETTING_STARTED),
            Some(command) => command.run(&self.connection, &mut screen),
        }
    }
}

impl Command {
    fn run(self, connection: &ConnectionOptions, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Dev(command) => command.run(),
            Self::Server(command) => command.run(),
            Self::Config(command) => command.run(connection, screen),
            Self::Token(command) => command.run(connection, screen),
            Self::OfNode(command) => with_client(connection, async |client| {
                synonyms::disambiguate(command, &client).await?.run(&client, screen).await
            }),
            Self::Agent(command) => command.run(connection, screen),
            Self::Monitor(command) => command.run(connection, screen),
            Self::Import(command) => command.run(connection, screen),
            Self::Schedule(command) => command.run(connection, screen),
            Self::Audit(command) => command.run(connection, screen),
            Self::Backup(command) => command.run(connection, screen),
            Self::Recover(command) => command.run(screen),
            Self::Storage(command) => command.run(screen),
            Self::Bench(command) => command.run(connection, screen),
            Self::Schema(command) => command.run(screen),
            Self::Completion(command) => command.run(screen),
            Self::Man(command) => command.run(),
        }
    }
}

/// Runs `work` with a client for the selected node.
fn with_client<T>(
    options: &ConnectionOptions,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let connection = options.resolve()?;
    runtime()?.block_on(async { work(Client::new(&connection)?.with_status_checks()).await })
}

/// One thread is enough for a client.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::stopped(format!("cannot start: {error}")))
}

/// A value's name on the command line and in the API.
pub(crate) fn value_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

fn parse_execution(text: &str) -> Result<ExecutionId, String> {
    text.parse().map_err(|_| "an execution's id is a UUID, as `escapement execution list` shows it".into())
}

#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod manual_tests;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod tests;
