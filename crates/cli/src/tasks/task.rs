//! `task`: creates, inspects, changes and deletes tasks.
//!
//! Does not contain: defaults and validation. Files are sent unchanged, so the node is the only authority.

use std::num::{NonZeroU32, NonZeroU64};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, note, short_time};
use escapement_client::table::visible;
use escapement_client::value_name;
use escapement_client::zone::Zone;
use escapement_domain::base::identifier::TaskId;
use escapement_domain::base::timestamp::Timestamp;
use escapement_responses::List;
use escapement_responses::received::Task;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::definition::DefinitionOptions;
use super::editing::edit;
use super::pause::PauseOptions;
use super::task_creation::CreateOptions;
use super::task_selection::{TaskOperation, TaskSelection};
use super::task_view::{
    Names, add_step_summary, periodic_monitor, ping_period, ping_schedule, recall_notice, sheet, table,
    with_hold_in_state,
};
use super::versions::VersionCommand;
use crate::context::completion::task_names;
use crate::context::listing::all_pages;
use crate::context::task_ref::TaskRef;
use crate::context::time_input::parse_instant;
use crate::monitoring::monitors::ping;
use crate::runs::backfill::BackfillCommand;
use crate::runs::task_rerun::RerunOptions;
use crate::runs::task_run::RunOptions;
use crate::tasks::document::TaskFile;
use crate::tasks::files::VariableOptions;
use crate::tasks::schedules::explanation;
use crate::tasks::schedules::occurrence::OccurrenceCommand;

/// Advice for a file with several tasks.
pub(crate) const LIST_ADVICE: &str =
    "create them one by one, or all at once with POST /api/scheduled-tasks/bulk";

const CREATE_EXAMPLES: &str = "\
Examples:
  escapement task create nightly --cron '0 2 * * *' --timezone Europe/Berlin -- /usr/local/bin/backup --all
  escapement task create ping --every 30s --url https://shop.example/health --retry 3
  escapement task create report --after nightly --shell 'report --mail ops@example.com'
  escapement task create dump --cron '0 2 * * *' --script dump.sh --env PGDATABASE=shop
  escapement task create -f task.json

In JSON a task has a name, a trigger and an action:
  { \"name\": \"nightly-regression\", \"kind\": \"test_execution\",
    \"trigger\": {\"type\": \"cron\", \"expression\": \"0 2 * * 1-5\", \"timezone\": \"Europe/Berlin\"},
    \"action\": {\"type\": \"http\", \"method\": \"POST\", \"url\": \"https://runner.example/suites/7\"},
    \"retry\": {\"max_attempts\": 5}, \"overlap\": \"skip\" }

Triggers: cron, rrule, interval (every), once (at), event, after, manual. Actions: http, process, container, queue, builtin.
Try a cron expression out first with `escapement schedule preview`.";

const LIST_EXAMPLES: &str = "\
Examples:
  escapement task list --state paused
  escapement task list --label team=qa --limit 1000
  escapement task list --all --output json | jq -r '.items[].id'";

const SHOW_EXAMPLES: &str = "\
Examples:
  escapement task show nightly
  escapement task show nightly --output json > task.json     edit it, then: escapement task update nightly -f task.json";

const UPDATE_EXAMPLES: &str = "Examples:
  escapement task update nightly --cron '0 3 * * *' --timeout 30m     other fields are unchanged
  escapement task show nightly --output json > task.json
  escapement task update nightly -f task.json
  escapement task update nightly -f task.json --if-version 3     rejected if the task has changed since

The file replaces the whole definition. Server-set fields (id, version, next_fire_at …) may stay in it.";

const RUN_EXAMPLES: &str = "Examples:
  escapement task run nightly
  escapement task run dump --param database=crm --wait
  escapement task run release --follow
  escapement task run nightly --date 2027-01-29
  escapement task run --like dump#12 --param database=shop
  escapement task run refresh --key shelf-7 --delay 30s --priority 8
  escapement task run --label team=qa --wait

The task's overlap policy also applies to manual starts: while another execution runs, the start waits, or fails if the task has `skip`.";

const NEXT_EXAMPLES: &str = "\
Examples:
  escapement task next nightly
  escapement task next nightly --count 20 --output json | jq -r '.fires[]'";

const EXPLAIN_EXAMPLES: &str = "Examples:
  escapement task explain nightly                              its schedule in English, and what it is waiting for
  escapement task explain nightly --at 2026-03-29T02:30:00+02:00
  escapement task explain nightly --at 2026-03-29T00:30:00Z --output json | jq .instant

Explains why the occurrence at a given time ran, is late, was skipped or missed, is waiting, or was never scheduled. It uses the task's events and the definition in effect at that time, and also works for deleted tasks.";

/// Commands on tasks.
#[derive(Debug, Subcommand)]
pub(crate) enum TaskCommand {
    /// Create a task
    #[command(after_long_help = CREATE_EXAMPLES)]
    Create(CreateOptions),
    /// List tasks
    #[command(after_long_help = LIST_EXAMPLES, alias = "ls")]
    List(ListOptions),
    /// Show a task
    #[command(after_long_help = SHOW_EXAMPLES, aliases = ["get", "describe"])]
    Show(TaskName),
    /// Change the given fields of a task, or replace its definition with a file
    #[command(after_long_help = UPDATE_EXAMPLES)]
    Update {
        #[command(flatten)]
        task: TaskName,
        #[command(flatten)]
        definition: Box<DefinitionOptions>,
        /// The definition in JSON, which other options override; - for standard input
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
        #[command(flatten)]
        variables: VariableOptions,
        /// Update only if the task still has this version
        #[arg(long, value_name = "VERSION")]
        if_version: Option<NonZeroU64>,
    },
    /// Edit a task in your editor (`VISUAL` or `EDITOR`)
    Edit(TaskName),
    /// Delete a task; its executions stay in the history
    #[command(alias = "rm")]
    Delete(TaskSelection),
    /// Run a task now
    #[command(after_long_help = RUN_EXAMPLES)]
    Run(RunOptions),
    /// Run a task again for a business date, with what has used its result
    #[command(after_long_help = crate::runs::task_rerun::EXAMPLES)]
    Rerun(RerunOptions),
    Pause(PauseOptions),
    /// Resume a paused task; its misfire policy decides about missed fires
    Resume {
        #[command(flatten)]
        tasks: TaskSelection,
        /// First give its waiting jobs its current definition; they keep their values
        #[arg(long)]
        latest: bool,
        /// Let its waiting jobs keep the definition with which they were started
        #[arg(long, conflicts_with = "latest")]
        keep_version: bool,
    },
    /// Show when a task fires next
    #[command(after_long_help = NEXT_EXAMPLES)]
    Next {
        #[command(flatten)]
        task: TaskName,
        /// Number of fires to show
        #[arg(long, default_value = "5")]
        count: NonZeroU32,
    },
    /// Explain a task's schedule, what it is waiting for, and why it did or did not run at a given time
    #[command(after_long_help = EXPLAIN_EXAMPLES)]
    Explain {
        #[command(flatten)]
        task: TaskName,
        /// The time to explain, past or future
        #[arg(long, value_name = "TIME", value_parser = parse_instant, allow_hyphen_values = true)]
        at: Option<Timestamp>,
        /// Number of upcoming fires to show
        #[arg(long, default_value = "5")]
        count: NonZeroU32,
    },
    /// Show the URLs that a job running elsewhere calls to report its executions
    #[command(after_long_help = ping::EXAMPLES)]
    Ping(TaskName),
    #[command(flatten)]
    Version(VersionCommand),
    #[command(flatten)]
    Occurrence(OccurrenceCommand),
    #[command(flatten)]
    Backfill(BackfillCommand),
}

/// Selects a task.
#[derive(Debug, Args)]
pub(crate) struct TaskName {
    /// The task's name, its id, or a unique part of the id
    #[arg(value_name = "TASK", add = task_names())]
    pub(crate) task: TaskRef,
}

/// A resolved task id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResolvedTask(pub(crate) TaskId);

/// Which tasks to list.
#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// Only tasks in this state
    #[arg(long, value_enum)]
    state: Option<State>,
    /// Only tasks of this kind
    #[arg(long, value_enum)]
    kind: Option<TaskKindOption>,
    /// Only tasks with this label, such as team=qa
    #[arg(long, value_name = "NAME=VALUE")]
    label: Option<String>,
    /// Only tasks with this name
    #[arg(long)]
    name: Option<String>,
    /// Only tasks whose name contains this text, ignoring case
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Only tasks that use this calendar
    #[arg(long, value_name = "NAME")]
    calendar: Option<String>,
    /// Only tasks that select this host, by its name or its labels
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Maximum number of results, up to 1000
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Continue from the cursor of the previous page
    #[arg(long)]
    cursor: Option<String>,
    /// List all results, and not only one page
    #[arg(long, conflicts_with_all = ["limit", "cursor"])]
    all: bool,
}

/// The states of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum State {
    Active,
    Paused,
    Finished,
}

/// The kinds of tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum TaskKindOption {
    TestExecution,
    Maintenance,
    Report,
    Alert,
    Generic,
}

impl TaskName {
    /// Resolves the task's id.
    pub(crate) async fn find(&self, client: &Client) -> Result<ResolvedTask, Failure> {
        self.task.find(client).await.map(ResolvedTask)
    }
}

impl ResolvedTask {
    pub(crate) fn path(self, rest: &[&str]) -> Vec<String> {
        let mut path = vec!["api".to_owned(), "scheduled-tasks".to_owned(), self.0.to_string()];
        path.extend(rest.iter().map(|segment| (*segment).to_owned()));
        path
    }
}

impl TaskCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Create(options) => options.run(client, screen).await,
            Self::List(options) => options.run(client, screen).await,
            Self::Show(task) => show(client, screen, task.find(client).await?).await,
            Self::Update { task, definition, file, variables, if_version } => {
                definition.check_input(file.as_deref())?;
                let mut file = TaskFile::read_any(file.as_deref(), &variables)?;
                let response =
                    update(client, task.find(client).await?, &definition, file.as_mut(), if_version).await?;
                TaskFile::print_warnings(file.as_ref(), &response, screen.output)?;
                screen.response(&response, |task, zone| changed("updated", task, zone))
            }
            Self::Edit(task) => match edit(client, task.find(client).await?).await? {
                Some(response) => {
                    print_warnings(&response, screen.output)?;
                    screen.response(&response, |task, zone| changed("updated", task, zone))
                }
                None => {
                    note("nothing was changed");
                    Ok(())
                }
            },
            Self::Delete(tasks) => tasks.run(&TaskOperation::Delete, client, screen).await,
            Self::Run(options) => options.run(client, screen).await,
            Self::Pause(options) => options.run(client, screen).await,
            Self::Resume { tasks, latest, keep_version } => {
                let latest = (latest || keep_version).then_some(latest);
                tasks.run(&TaskOperation::Resume { latest }, client, screen).await
            }
            Self::Next { task, count } => {
                let response = client
                    .execute(
                        &Request::get(task.find(client).await?.path(&["next"])).query("count", Some(count)),
                    )
                    .await?;
                screen.response(&response, explanation::fires)
            }
            Self::Explain { task, at, count } => {
                let request = Request::get(task.find(client).await?.path(&["explain"]))
                    .query("at", at)
                    .query("count", Some(count));
                explanation::print(&client.execute(&request).await?, client, screen).await
            }
            Self::Ping(task) => ping::run(task.find(client).await?, client, screen).await,
            Self::Version(command) => command.run(client, screen).await,
            Self::Occurrence(command) => command.run(client, screen).await,
            Self::Rerun(options) => options.run(client, screen).await,
            Self::Backfill(command) => command.run(client, screen).await,
        }
    }
}

async fn show(client: &Client, screen: &mut Screen<'_>, task: ResolvedTask) -> Result<(), Failure> {
    let response = client.execute(&Request::get(task.path(&[]))).await?;
    let (mut names, mut monitor) = (Names::default(), None);
    if screen.output == Output::Table {
        let task: Task = response.parse()?;
        if ping_period(&task).is_some() {
            monitor = periodic_monitor(&task.id, client).await?;
        }
        names = Names::look_up(&[task], client).await?;
    }
    let mut task = with_hold_in_state(response.parse()?, Some(screen.zone));
    if screen.output == Output::Table {
        add_step_summary(&mut task, client).await;
    }

    let document: Value = response.parse()?;
    screen.response(&response, |_: &IgnoredAny, zone| sheet(&task, &document, &names, monitor.as_ref(), zone))
}

/// Replaces a task with the file's or its current definition, with the options applied.
async fn update(
    client: &Client,
    task: ResolvedTask,
    definition: &DefinitionOptions,
    mut file: Option<&mut TaskFile>,
    if_version: Option<NonZeroU64>,
) -> Result<ApiResponse, Failure> {
    let (text, read_version) = match &file {
        Some(file) => (file.text.clone(), None),
        None => {
            let read = client.execute(&Request::get(task.path(&[]))).await?;
            let version = NonZeroU64::new(read.parse::<Task>()?.version.into());
            (read.body, version)
        }
    };
    let mut changed = definition.changed_task(&text, None, client).await?;
    if file.is_none() {
        changed = definition.without_former_defaults(&text, changed)?;
    }
    file.iter_mut().for_each(|file| file.set_sent(&changed));
    let mut request = Request::put(task.path(&[])).with_fresh_key()?.body(changed);
    if let Some(version) = if_version.or(read_version) {
        request = request.header("if-match", &format!("\"{version}\""))?;
    }
    client.execute(&request).await.map_err(|failure| TaskFile::locate(file.as_deref(), failure))
}

/// Prints the node's warnings. JSON output already contains them.
pub(crate) fn print_warnings(response: &ApiResponse, output: Output) -> Result<(), Failure> {
    if output == Output::Table {
        let task: Task = response.parse()?;
        task.warnings.iter().for_each(|warning| note(&format!("warning: {}", visible(warning))));
    }
    Ok(())
}

pub(crate) fn changed(what: &str, task: &Task, zone: Zone) -> String {
    let next = match (&task.next_fire_at, ping_period(task)) {
        (Some(_), Some(period)) => format!("expects {}", ping_schedule(period)),
        (Some(next), None) => format!("fires next at {} ({})", short_time(next, zone), zone.name()),
        (None, _) if task.definition.trigger.kind == "timer" => "runs when a timer is due".into(),
        (None, _) => "not scheduled".into(),
    };
    let notice = recall_notice(task, zone);
    format!("{what} task {} ({}), version {}, {next}\n{notice}", task.id, task.definition.name, task.version)
}

impl ListOptions {
    async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let request = Request::get(["api", "scheduled-tasks", ""])
            .query("state", self.state.as_ref().map(value_name))
            .query("kind", self.kind.as_ref().map(value_name))
            .query("label", self.label.as_ref())
            .query("name", self.name.as_ref())
            .query("search", self.search.as_ref())
            .query("calendar", self.calendar.as_ref())
            .query("host", self.host.as_ref())
            .query("cursor", self.cursor.as_ref());
        let response = match self.all {
            true => all_pages(client, &request).await?,
            false => client.execute(&request.query("limit", Some(self.limit))).await?,
        };
        crate::workers::agents::host_work::note_unknown(self.host.as_deref(), client).await;
        let listed = match screen.output {
            Output::Json => Vec::new(),
            Output::Table => response.parse::<List<_>>()?.items,
        };
        let mut tasks = Vec::from_iter(listed.into_iter().map(|task| with_hold_in_state(task, None)));
        for task in &mut tasks {
            add_step_summary(task, client).await;
        }
        let names = Names::look_up(&tasks, client).await?;
        let filtered = self.is_filtered();
        screen.list(&response, |_: &[IgnoredAny], zone| match &tasks[..] {
            [] if filtered => "no matching tasks\n".into(),
            tasks => table(tasks, &names, self.host.is_some(), zone),
        })
    }

    fn is_filtered(&self) -> bool {
        let texts = [&self.label, &self.name, &self.search, &self.calendar, &self.host, &self.cursor];
        self.state.is_some() || self.kind.is_some() || texts.iter().any(|text| text.is_some())
    }
}

#[cfg(test)]
#[path = "task_tests.rs"]
mod tests;
