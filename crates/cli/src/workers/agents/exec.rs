//! `exec`: runs a one-off command on hosts, and prints its output by host.
//!
//! The command is an ordinary task that exists only while it runs, so it is authorized and audited like any other.
//!
//! Invariant: once the task is created, every way out of this command tries to delete it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use escapement_base::collecting::{CollectTree as _, SharedSort as _};
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::system;
use escapement_client::table::visible;
use escapement_domain::hosts::HostSelector;
use escapement_responses::executions::{Execution, Status};
use escapement_responses::received::Task;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::FileType;
use serde_json::{Map, Value, json};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exec_program::resolve;
use crate::context::script::{is_standard_input, read_script};
use crate::runs::executions::logs::{ExecutionOutput, lines_of};
use crate::runs::task_run::{
    FAILED_POLLS_MAX, POLL_INTERVAL_MAX, POLL_INTERVAL_MIN, has_ended, is_transient,
};
use crate::tasks::host_options::HostOptions;
use crate::tasks::task::print_warnings;

/// How long a command waits for a free host unless `--wait` is given.
const QUEUE_TIMEOUT: &str = "1m";
/// How long a cancelled command is awaited, so that its last output can be printed.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a pipe on standard input may take to deliver its first byte before the command starts.
const INPUT_TIMEOUT: Duration = Duration::from_millis(500);
/// The exit status of a shell's command that is interrupted.
const INTERRUPTED: u8 = 130;

const EXAMPLES: &str = "Examples:
  escapement exec --on-each role=web -- sh -c uptime
  escapement exec --on db-1 -- /usr/local/bin/backup --full
  escapement exec --on-each role=web --script check.sh --user deploy
  escapement exec --on-each role=web --batch 1,25% -- /usr/local/bin/patch

Each host's allow list decides whether the program runs. A name without a path means the program of that name that the hosts allow, or else the one in /usr/bin. Standard input is not passed on, so input that is piped to it is refused. The command starts at most once on a host. Ctrl-C cancels it. The exit status is 0 only if it succeeded on every host.";

/// Run a one-off command on hosts, and print its output by host
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct ExecCommand {
    #[command(flatten)]
    hosts: HostOptions,
    /// Sizes of consecutive batches of hosts, such as 1,25%; the last size repeats
    #[arg(long, value_name = "SIZES", value_delimiter = ',', requires = "on_each", conflicts_with = "on")]
    batch: Vec<String>,
    /// Start no further host after this many have failed [default: 1 with --batch]
    #[arg(long, value_name = "NUMBER", requires = "on_each", conflicts_with = "on")]
    stop_after_failures: Option<u32>,
    /// Wait this long for a host that is offline or busy [default: an offline host fails at once, a busy one after
    /// 1m]
    #[arg(long, value_name = "DURATION")]
    wait: Option<String>,
    /// Time limit on each host [default: 6h]
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// A label of the temporary task, for an API key that is limited to labels; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = crate::context::parameters::parse_label)]
    label: Vec<(String, String)>,
    /// Run as this user, if the host allows it
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Run this script in place of a program, with bash unless it has a shebang; - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "program")]
    script: Option<PathBuf>,
    /// The program to run, and its arguments
    #[arg(last = true, required_unless_present = "script", value_name = "PROGRAM")]
    program: Vec<String>,
}

impl ExecCommand {
    pub(crate) async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let Some(selector) = self.hosts.selector()? else {
            return Err(Failure::Usage("hosts are required: --on HOSTS or --on-each HOSTS".into()));
        };
        let action = match &self.script {
            Some(file) => json!({ "type": "process", "script": read_script(file)? }),
            None => {
                let program = self.program.first().map_or("", String::as_str);
                self.program_action(&resolve(program, &selector, client).await?)
            }
        };
        let definition = self.definition(&selector, action);
        self.refuse_input(INPUT_TIMEOUT, "nothing was run")?;

        // Signals are caught before the task exists, so that none can leave it behind.
        let mut interrupts = Interrupts::catch()?;
        let request = Request::post(["api", "scheduled-tasks", ""]).with_fresh_key()?.json(&definition)?;
        let created = client.execute(&request).await?;
        let task = created.parse::<Task>()?.id;
        let outcome = match print_warnings(&created, screen.output) {
            Ok(()) => run_task(&task, &mut interrupts, client, screen).await,
            Err(failure) => Err(failure),
        };
        let deleted = delete(&task, client).await;
        if deleted.is_err() {
            note(&format!(
                "the temporary task remains; `escapement task delete {task}` stops and deletes it"
            ));
        }
        // A slow program may have begun to write only now.
        outcome
            .and(deleted)
            .and_then(|()| self.refuse_input(Duration::ZERO, "the command ran without its input"))
    }

    /// Fails if standard input has data within `timeout`. The empty pipe that cron or a CI job provides passes.
    fn refuse_input(&self, timeout: Duration, effect: &str) -> Result<(), Failure> {
        if self.script.as_deref().is_some_and(is_standard_input) || !has_input(timeout) {
            return Ok(());
        }
        Err(Failure::stopped(format!("{effect}: standard input is not passed to the hosts")).advise(
            "to run it as a script, use `--script -`; if it is not meant for this command, add `< /dev/null`",
        ))
    }

    fn program_action(&self, program: &str) -> Value {
        let mut args = self.program.get(1..).unwrap_or_default().to_vec();
        // With its usual `$0` written out, the command line runs as it was typed, without the checks of a saved task.
        if escapement_task_files::tasks::is_shell_command(program, &args) {
            args.push(program.to_owned());
        }
        json!({ "type": "process", "program": program, "args": args })
    }

    /// The name of the script's file, of the program, or of the first one that a shell runs.
    fn command_name<'a>(&'a self, program: &'a str) -> &'a str {
        let name = |path: &'a str| path.rsplit('/').next().unwrap_or_default();
        let is_plain = |word: &&str| {
            word.len() <= 64 && word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it))
        };
        if let Some(file) = &self.script {
            // The shell passes `<(…)` as /dev/fd/63.
            let stem = file.file_stem().filter(|_| !is_standard_input(file) && !file.starts_with("/dev/fd"));
            return stem.and_then(|stem| stem.to_str()).filter(is_plain).unwrap_or("script");
        }
        match self.program.as_slice() {
            [_, flag, script, ..] if flag == "-c" && matches!(name(program), "sh" | "bash") => name(
                script
                    .split([' ', ';'])
                    .next()
                    .filter(|it| !it.is_empty())
                    .filter(is_plain)
                    .unwrap_or(program),
            ),
            _ => name(program),
        }
    }

    fn definition(&self, selector: &HostSelector, mut action: Value) -> Value {
        action["user"] = json!(self.user);
        let mut hosts = self.hosts.document(selector, Map::new());
        let size = |size: &String| size.parse::<u32>().map_or_else(|_| json!(size), Value::from);
        if !self.batch.is_empty() {
            hosts["batch"] = self.batch.iter().map(size).collect();
        }
        hosts["stop_after_failures"] = json!(self.stop_after_failures);
        hosts["if_offline"] = json!(if self.wait.is_some() { "wait" } else { "fail" });
        let labels: Map<String, Value> =
            self.label.iter().map(|(name, value)| (name.clone(), json!(value))).collect_tree();
        // Several people may run the same program at once, and names are unique. An ID ends in random bits.
        let suffix = system::fresh_id().0 as u32;
        json!({
            // Arguments may hold credentials, and names appear in notifications.
            "name": format!("exec-{}-{suffix:08x}", self.command_name(action["program"].as_str().unwrap_or_default())),
            "description": "A one-off command of `escapement exec`, which deletes this task when it ends.",
            "trigger": { "type": "manual" },
            "action": action,
            "hosts": hosts,
            "delivery": "at_most_once",
            "timeout": self.timeout,
            "queue_timeout": self.wait.as_deref().unwrap_or(QUEUE_TIMEOUT),
            "labels": labels,
        })
    }
}

/// Input is never read for this, because a pipe may stay open.
fn has_input(timeout: Duration) -> bool {
    let input = std::io::stdin();
    let kind = rustix::fs::fstat(&input).map(|status| FileType::from_raw_mode(status.st_mode));
    // Terminals and /dev/null are character devices.
    if !matches!(kind, Ok(FileType::Fifo | FileType::RegularFile | FileType::Socket)) {
        return false;
    }

    // The shell starts the writer of a pipe at the same time. If the wait fails, the bytes so far decide.
    let timeout = Timespec::try_from(timeout).unwrap_or_default();
    let _ = poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(&timeout));
    rustix::io::ioctl_fionread(&input).is_ok_and(|bytes| bytes > 0)
}

async fn delete(task: &str, client: &Client) -> Result<(), Failure> {
    match client.execute(&Request::delete(["api", "scheduled-tasks", task]).with_fresh_key()?).await {
        Err(Failure::Refused(problem)) if problem.status == 404 => Ok(()),
        deleted => deleted.map(drop),
    }
}

async fn run_task(
    task: &str,
    interrupts: &mut Interrupts,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let request = Request::post(["api", "scheduled-tasks", task, "run"]).with_fresh_key()?;
    let id = client.fetch::<Execution>(&request).await?.id;
    let mut report = HostReport { run: &id, printed: BTreeSet::new(), succeeded: 0 };
    tokio::select! {
        biased;
        () = interrupts.next() => {}
        ended = report.follow(client, screen) => return report.conclude(&ended?),
    }
    note("cancelling; press Ctrl-C again to stop waiting");
    // If this is refused, the run has ended already, or the deletion of the task cancels it.
    let _ = client.execute(&Request::post(["api", "executions", &id, "cancel"]).with_fresh_key()?).await;
    tokio::select! {
        () = interrupts.next() => {}
        () = tokio::time::sleep(CANCEL_TIMEOUT) => note("some hosts have not confirmed the cancellation yet"),
        ended = report.follow(client, screen) => drop(ended?),
    }
    Err(Failure::Exited(INTERRUPTED))
}

/// The signals that ask this command to stop.
struct Interrupts([Signal; 3]);

impl Interrupts {
    fn catch() -> Result<Self, Failure> {
        let catch =
            |kind| signal(kind).map_err(|error| Failure::stopped(format!("cannot catch signals: {error}")));
        Ok(Self([
            catch(SignalKind::interrupt())?,
            catch(SignalKind::terminate())?,
            catch(SignalKind::hangup())?,
        ]))
    }

    async fn next(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}

/// Prints each host's outcome and output once, when its execution has ended.
struct HostReport<'a> {
    run: &'a str,
    /// The ids of the executions that were printed.
    printed: BTreeSet<String>,
    succeeded: usize,
}

impl HostReport<'_> {
    /// Returns the run once it has ended.
    async fn follow(&mut self, client: &Client, screen: &mut Screen<'_>) -> Result<Execution, Failure> {
        let (mut interval, mut failed_polls) = (POLL_INTERVAL_MIN, 0);
        loop {
            match self.poll(client, screen).await {
                Ok(run) if has_ended(&run) => return Ok(run),
                Ok(_) => failed_polls = 0,
                Err(failure) if is_transient(&failure) && failed_polls < FAILED_POLLS_MAX => {
                    failed_polls += 1
                }
                Err(failure) => return Err(failure),
            }
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(POLL_INTERVAL_MAX);
        }
    }

    async fn poll(&mut self, client: &Client, screen: &mut Screen<'_>) -> Result<Execution, Failure> {
        // The run is read first: if it has ended, the list after it is complete.
        let run: Execution = client.fetch(&Request::get(["api", "executions", self.run])).await?;
        if !run.is_workflow {
            self.print(&run, client, screen).await?;
            return Ok(run);
        }
        let request = Request::get(["api", "executions", ""]).query("run_id", Some(self.run));
        let mut items: Vec<Execution> = client.fetch_all(&request).await?;
        items.retain(|item| item.id != run.id);
        items.shared_sort_by(|one, other| one.host.cmp(&other.host));
        for item in &items {
            self.print(item, client, screen).await?;
        }
        Ok(run)
    }

    async fn print(
        &mut self,
        item: &Execution,
        client: &Client,
        screen: &mut Screen<'_>,
    ) -> Result<(), Failure> {
        if !has_ended(item) || self.printed.contains(&item.id) {
            return Ok(());
        }
        let (mut lines, mut pieces) = (String::new(), Vec::new());
        if item.attempt > 0 {
            let output = ExecutionOutput { execution: &item.id, attempt: None };
            let read = output.read(client, |piece| {
                lines.extend(lines_of(&piece).map(|line| format!("  {line}\n")));
                pieces.push(piece.json);
                Ok(())
            });
            // The outcome counts even if the output is restricted, or on a node that is down.
            if let Err(failure) = read.await {
                note(&visible(&format!("cannot read the output of execution {}: {failure}", item.id)));
            }
        }
        // The heading has the reason already.
        if why(item).is_some_and(|why| lines.trim() == why) {
            lines.clear();
        }
        self.printed.insert(item.id.clone());
        self.succeeded += usize::from(item.status == Status::Succeeded);
        match screen.output {
            Output::Table => screen.text(&format!("{}\n{lines}", visible(&heading(item)))),
            Output::Json => {
                let fields = json!({ "host": item.host, "execution_id": item.id, "status": item.status,
                                     "error": why(item), "output": pieces });
                screen.line(&fields.to_string())
            }
        }
    }

    fn conclude(&self, run: &Execution) -> Result<(), Failure> {
        let (all, failed) = (self.printed.len(), self.printed.len() - self.succeeded);
        match (failed, all) {
            (0, _) if run.status == Status::Succeeded => Ok(()),
            (0, _) => Err(Failure::stopped(why(run).unwrap_or_else(|| run.status.to_string()))),
            (_, 1) => Err(Failure::Reported),
            _ => Err(Failure::stopped(format!("the command did not succeed on {failed} of {all} hosts"))),
        }
    }
}

fn heading(item: &Execution) -> String {
    let host = item.host.as_deref().unwrap_or("(no host)");
    let status = if item.attempt == 0 { "did not run".to_owned() } else { item.status.to_string() };
    format!("{host}: {status}{}", why(item).map(|why| format!(": {why}")).unwrap_or_default())
}

fn why(execution: &Execution) -> Option<String> {
    let why = execution.error.as_ref().or(execution.reason.as_ref());
    why.filter(|_| execution.status != Status::Succeeded).cloned()
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};
    use escapement_task_files::import::validate_task;

    use super::*;

    fn definition(line: &str) -> Result<Value, clap::Error> {
        let command = ExecCommand::augment_args(Command::new("exec").no_binary_name(true));
        let command = ExecCommand::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)?;
        let selector = command.hosts.selector().expect("accepted").expect("hosts");
        let action = command.program_action(&format!("/usr/bin/{}", command.program[0]));
        let task = command.definition(&selector, action);
        assert_eq!(validate_task(&task, system::now()), Ok(()));
        Ok(task)
    }

    #[test]
    fn a_command_becomes_a_valid_task_that_starts_at_most_once() {
        let task = definition("--on-each role=web --batch 1,25% -- uptime -p").expect("understood");
        assert_eq!(task["action"]["args"], json!(["-p"]));
        assert_ne!(task["name"], definition("--on db -- uptime").expect("understood")["name"]);
        assert_eq!(
            (&task["hosts"]["batch"], &task["hosts"]["if_offline"]),
            (&json!([1, "25%"]), &json!("fail"))
        );
        assert_eq!(task["delivery"], "at_most_once");
        let task = definition("--on db --wait 1h -- uptime").expect("understood");
        assert_eq!((&task["hosts"]["if_offline"], &task["queue_timeout"]), (&json!("wait"), &json!("1h")));
    }

    #[test]
    fn a_shell_command_is_named_after_its_first_program_and_never_after_a_variable() {
        for (script, name) in [("/bin/df", "exec-df-"), ("TOKEN=x", "exec-sh-")] {
            let task = definition(&format!("--on db -- sh -c {script}")).expect("understood");
            assert!(task["name"].as_str().is_some_and(|found| found.starts_with(name)), "{task}");
        }
    }

    #[test]
    fn batches_need_each_host_and_a_command_needs_a_program() {
        assert!(definition("--on db --batch 1 -- uptime").is_err());
        assert!(definition("--on db").is_err());
        assert!(definition("--on db --script a.sh -- uptime").is_err());
    }
}
