//! `tests quarantine` and `tests exclude`, their list, and their ends.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note, or_dash, short_time};
use escapement_client::table::{Narrow, Table, visible};
use escapement_client::zone::Zone;
use escapement_responses::List;
use escapement_responses::executions::Execution;
use escapement_responses::test_exemptions::TestExemption;
use escapement_responses::test_trend::{QuarantinedTest, TestTrend};
use escapement_service::runs::test_results::SPLIT_SCRIPT_VARIABLE;
use escapement_service::runs::test_results::runner_arguments::{Runner, write_plugin};
use serde_json::json;

use super::execution_of;
use super::trend::STABLE_ADVICE;
use crate::context::completion::task_names;
use crate::context::task_ref::TaskRef;
use crate::context::time_input::parse_upcoming;

const QUARANTINE_EXAMPLES: &str = "Examples:
  escapement tests quarantine nightly test_pay --until 'in 14d' --reason 'the sandbox times out'
  escapement tests quarantined nightly
  escapement tests unquarantine nightly test_pay
  pytest --junitxml report.xml $(escapement tests quarantined --for pytest)

In a step, `tests quarantined --for` is on the PATH, and needs neither a task nor a token. The quarantine applies in every step and matrix item, to attempts that start after it. Repeat the command to change its end.";

const EXCLUDE_EXAMPLES: &str = "Examples:
  escapement tests exclude nightly 86 --reason 'the database was down'
  escapement tests include nightly 86";

#[derive(Debug, Subcommand)]
pub(crate) enum ExemptionCommand {
    /// Quarantine a test case, so that `tests quarantined --for` leaves it out
    #[command(after_long_help = QUARANTINE_EXAMPLES)]
    Quarantine {
        #[command(flatten)]
        case: CaseRef,
        /// When the quarantine expires, such as 2027-03-01, mon or 'in 14d'
        #[arg(long, value_name = "TIME", value_parser = parse_upcoming)]
        until: Timestamp,
        /// The reason, for the record
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// End the quarantine of a test case
    #[command(after_long_help = QUARANTINE_EXAMPLES)]
    Unquarantine(CaseRef),
    /// List a task's quarantined cases and excluded runs, or print the arguments with which a runner leaves the cases out
    #[command(after_long_help = QUARANTINE_EXAMPLES)]
    Quarantined {
        /// The task's name or id; in a step with --for, the step's own task
        #[arg(add = task_names(), required_unless_present = "runner")]
        task: Option<TaskRef>,
        /// Print the arguments with which this runner leaves out the quarantined cases, one in each line
        #[arg(long = "for", value_name = "RUNNER", value_parser = PossibleValuesParser::new(Runner::ALL.map(|(name, _)| name)))]
        runner: Option<String>,
        /// Print the arguments that select only the quarantined cases
        #[arg(long, requires = "runner")]
        only: bool,
    },
    /// Exclude a run from flakiness, such as one in a broken environment
    #[command(after_long_help = EXCLUDE_EXAMPLES)]
    Exclude {
        #[command(flatten)]
        run: TestRunRef,
        /// The reason, for the record
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Count an excluded run towards flakiness again
    #[command(after_long_help = EXCLUDE_EXAMPLES)]
    Include(TestRunRef),
}

#[derive(Debug, Args)]
pub(crate) struct CaseRef {
    /// The task's name or id
    #[arg(add = task_names())]
    task: TaskRef,
    /// The case's full name, or its last parts if they are unique
    case: String,
}

#[derive(Debug, Args)]
pub(crate) struct TestRunRef {
    /// A task's name or id, or an execution's id
    #[arg(value_name = "TASK|ID", add = task_names())]
    named: TaskRef,
    /// The number or id of the task's run; by default its latest
    run: Option<String>,
}

impl TestRunRef {
    /// The task's id and the run.
    async fn find(&self, client: &Client) -> Result<(String, String), Failure> {
        if let Some(run) = &self.run {
            return Ok((self.named.find(client).await?.to_string(), run.clone()));
        }
        let id = execution_of(&self.named, client).await?;
        let execution: Execution = client.fetch(&Request::get(["api", "executions", &id])).await?;
        Ok((execution.task_id, id))
    }
}

impl ExemptionCommand {
    pub(super) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let (task, name) = match &self {
            Self::Quarantine { case, .. } | Self::Unquarantine(case) => {
                (case.task.find(client).await?.to_string(), case.case.clone())
            }
            Self::Exclude { run, .. } | Self::Include(run) => run.find(client).await?,
            Self::Quarantined { task: Some(task), .. } => {
                (task.find(client).await?.to_string(), String::new())
            }
            Self::Quarantined { task: None, runner, only } => {
                return Err(ask_host(runner.as_deref().unwrap_or_default(), *only));
            }
        };

        let path = ["api", "scheduled-tasks", &task, "tests", "exemptions"];
        let request = match &self {
            Self::Quarantined { runner: Some(runner), only, .. } => {
                let list: List<TestExemption> = client.fetch(&Request::get(path)).await?;
                return print_arguments(&list.items, runner, *only, screen);
            }
            Self::Quarantined { .. } => {
                let list = client.execute(&Request::get(path)).await?;
                let trend = Request::get(["api", "scheduled-tasks", &task, "tests", "trend"]).slow();
                let trend: TestTrend = client.execute(&trend).await?.parse()?;
                return screen.list(&list, |all, zone| table(all, &trend.quarantined, zone));
            }
            Self::Quarantine { until, reason, .. } => Request::post(path)
                .body(json!({ "case": name, "until": until.to_string(), "reason": reason }).to_string()),
            Self::Exclude { reason, .. } => {
                Request::post(path).body(json!({ "run": name, "reason": reason }).to_string())
            }
            Self::Unquarantine(_) => Request::delete(path).query("case", Some(&name)),
            Self::Include(_) => Request::delete(path).query("run", Some(&name)),
        };
        let response = client.execute(&request.slow().with_fresh_key()?).await?;

        match self {
            Self::Unquarantine(_) => note(&format!("ended the quarantine of {}", visible(&name))),
            Self::Include(_) => note(&format!("run {name} counts towards flakiness again")),
            _ => screen.response(&response, confirmation)?,
        }
        Ok(())
    }
}

/// Replaces this process with the script of a step. Returns only if that is impossible.
fn ask_host(runner: &str, is_only: bool) -> Failure {
    let Some(script) = std::env::var_os(SPLIT_SCRIPT_VARIABLE) else {
        return Failure::Usage(
            "name the task, because this is not a step whose script has `escapement tests quarantined --for`"
                .into(),
        );
    };
    let mut command = Command::new("/bin/sh");
    let error = command
        .arg(script)
        .args(["tests", "quarantined", "--for", runner])
        .args(is_only.then_some("--only"))
        .exec();
    Failure::stopped(format!("cannot start /bin/sh: {error}"))
}

fn print_arguments(
    all: &[TestExemption],
    runner: &str,
    is_only: bool,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let cases = Vec::from_iter(all.iter().filter(|it| !it.expired).filter_map(|it| it.case.clone()));
    let Some((_, runner)) = Runner::ALL.into_iter().find(|(name, _)| *name == runner) else { return Ok(()) };

    // pytest reads these files after this command has ended.
    let mut directory = PathBuf::new();
    if runner == Runner::Pytest && (is_only || !cases.is_empty()) {
        directory = tempfile::Builder::new().prefix("escapement-quarantine-").tempdir()?.keep();
        write_plugin(&cases, &|name, text| std::fs::write(directory.join(name), text))?;
    }
    Ok(screen.out.write_all(runner.arguments(&cases, &[], is_only, &directory).lines.as_bytes())?)
}

fn label(exemption: &TestExemption) -> String {
    match (&exemption.case, exemption.number) {
        (Some(case), _) => case.clone(),
        (None, Some(number)) => format!("run #{number}"),
        (None, None) => format!("run {}", or_dash(&exemption.execution_id)),
    }
}

fn confirmation(exemption: &TestExemption, zone: Zone) -> String {
    let label = visible(&label(exemption));
    match &exemption.until {
        Some(until) => format!("quarantined {label} until {} ({})\n", short_time(until, zone), zone.name()),
        None => format!("excluded {label} from flakiness\n"),
    }
}

fn table(exemptions: &[TestExemption], cases: &[QuarantinedTest], zone: Zone) -> String {
    if exemptions.is_empty() {
        return "no case is quarantined, and no run is excluded\n".into();
    }

    let until = format!("UNTIL ({})", zone.name());
    let mut table = Table::new(["STATE", "CASE OR RUN", &until, "BY", "REASON"])
        .narrowing(&[Narrow::Below("REASON"), Narrow::Hide("BY")]);
    for it in exemptions {
        let state = match it.case {
            None => "excluded",
            Some(_) if it.expired => "expired",
            Some(_) => "quarantined",
        };
        let is_stable = cases.iter().any(|case| case.is_stable && it.case.as_ref() == Some(&case.full_name));
        let reason = it.reason.clone() + if is_stable { STABLE_ADVICE } else { "" };
        table.row([state.into(), label(it), short_time(&it.until, zone), it.by.clone(), reason]);
    }
    table.to_string()
}
