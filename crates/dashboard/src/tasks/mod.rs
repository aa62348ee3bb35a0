//! The page of one task. The submodules have the task list, the form, timers, the ledger, calendars and secrets.

pub(crate) mod calendars;
pub(crate) mod differences;
pub(crate) mod fields;
pub(crate) mod form;
pub(crate) mod history;
pub(crate) mod ledger;
pub(crate) mod list;
mod list_query;
mod monitor_section;
mod recent_executions;
mod result_charts;
mod run_grid;
pub(crate) mod secrets;
pub(crate) mod selection;
pub(crate) mod step_graph;
pub(crate) mod timers;

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION};
use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_audit::definition_json;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::deadline::{Deadline, DeadlineRule};
use escapement_domain::monitoring::ledger::{Day, Verdict};
use escapement_domain::starts::Hold;
use escapement_domain::tasks::definition::Definition;
use escapement_formats::{json, yaml};
use escapement_schedule::DisplayedInstant;
use escapement_schedule::trigger::Trigger;
use escapement_service::ServiceError;
use escapement_service::context::read_models::{ExecutionQuery, ExecutionRow};
use escapement_service::runs::executions::causes::error_of;
use escapement_service::tasks::condition::TaskCondition;
use escapement_service::tasks::redaction::conceal;
use escapement_service::tasks::schedules::occurrence_input::pause_request;
use escapement_service::tasks::view::{TaskState, TaskView};
use escapement_task_files::tasks::{defaults, lift_finally, minimal_fields, minimal_steps};
use serde::Deserialize;
use serde_json::Value;

use self::history::{VersionSummary, latest_versions};
use self::ledger::grid::{LedgerGrid, days_of, icon};
use self::ledger::{DEFAULT_DAYS, reason};
use self::monitor_section::MonitorSection;
use self::result_charts::ResultChart;
use self::run_grid::RunGrid;
use crate::context::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded, see_other};
use crate::context::paging::{count_within, cut_text, excerpt, html_bytes, shortened, shrunk};
use crate::context::zone::Zone;
use crate::runs::chain::Chain;
use crate::runs::execution_list::{parameter_values, status_icon, task_name, trigger_name};

/// Executions and upcoming fires on a task's page.
const EXECUTIONS: usize = run_grid::COLUMNS;
const FIRES: usize = 5;
/// The page is refreshed often, so it does not count the held jobs of a larger backlog.
const COUNTED_JOBS_MAX: usize = 10_000;
/// The HTML of the definition and of the labels, each.
const SECTION_BYTES_MAX: usize = 14_000;
const LINE_MARKUP_BYTES: usize = 70;
/// How far back the listed runs are looked up in the ledger.
const LATE_DAYS_MAX: i32 = 1_000;
/// The parameters of a listed run.
const PARAMETERS_SHOWN: usize = 3;

#[derive(Template)]
#[template(path = "task.html")]
struct TaskPage {
    frame: Frame,
    id: String,
    name: String,
    description: String,
    deadline: String,
    loan: String,
    icon: Option<StatusIcon>,
    state: String,
    schedule: String,
    /// Each upcoming fire, with a note.
    next: Vec<(DisplayTime, String)>,
    monitor: Option<MonitorSection>,
    graph: Option<Chain>,
    grid: Option<RunGrid>,
    ledger: Option<LedgerGrid>,
    /// Why its latest verdict makes it unhealthy, or that its verdicts are unknown.
    problem: String,
    result_charts: Vec<ResultChart>,
    usage_charts: Vec<ResultChart>,
    /// The page, the number and the cause of the last run, if it has failed.
    failure: Option<(String, String, String)>,
    version: u32,
    versions: Vec<VersionSummary>,
    runs: Vec<ExecutionListRow>,
    definition: Value,
    /// Whether that has masks. The page has them for every visitor, and a download for none.
    is_masked: bool,
    /// The lines of the definition as YAML, each split after its key.
    yaml: Vec<(String, String)>,
    is_definition_cut: bool,
    more_labels: usize,
    /// A rejected pause, and why it was rejected.
    pause: Pause,
    pause_errors: Pause,
    /// Why no worker can start its execution.
    unserved: Option<String>,
    /// Why it cannot run although it is active.
    cannot_run: Option<String>,
    /// Each label, with the path of the tasks that have it.
    labels: Vec<(String, String)>,
    can_start: bool,
    has_timers: bool,
    may_create: bool,
    may_start: bool,
    may_operate: bool,
    may_change: bool,
    has_tests: bool,
    is_paused: bool,
    is_held: bool,
    /// Whether resuming it needs a choice of definition.
    holds_older_runs: bool,
    /// Its hold, its freeze, and what its pause does to its open executions.
    holds: Vec<String>,
    /// The time that the user asked about, and its explanation.
    requested_time: String,
    explanation: String,
}

struct ExecutionListRow {
    id: String,
    icon: StatusIcon,
    at: DisplayTime,
    number: String,
    title: String,
    parameters: Vec<(String, String)>,
    by: String,
    lasted: String,
    why: String,
}

const FAILING: StatusIcon = StatusIcon { shape: "no", tone: "no", label: "Failing" };

/// The status icon of a task; none while it is healthy and idle.
fn icon_of(task: &TaskView, condition: TaskCondition) -> Option<StatusIcon> {
    match condition {
        TaskCondition { is_failing: true, .. } => Some(FAILING),
        TaskCondition { is_running: true, .. } => Some(StatusIcon::of(Status::Running)),
        TaskCondition { is_waiting: true, .. } => Some(StatusIcon::WAITING),
        _ => (task.state == TaskState::Paused).then_some(StatusIcon::PAUSED),
    }
}

/// A scheduled monitor is not started manually: it would expect a ping that its job does not send.
fn can_start(visitor: &Visitor, task: &TaskView) -> bool {
    matches!(task.definition.trigger, Trigger::Manual)
        || !visitor.call.service.monitor_service().is_monitor(&visitor.caller, task.id)
}

async fn runs(
    visitor: &Visitor,
    task: TaskId,
    count: usize,
) -> Result<Vec<std::sync::Arc<ExecutionRow>>, PageError> {
    let query = ExecutionQuery { task: Some(task), ..ExecutionQuery::newest(count) };
    Ok(visitor.call.service.execution_service().executions(&visitor.caller, &query).await?.items)
}

impl ExecutionListRow {
    fn of(visitor: &Visitor, row: &ExecutionRow, step_summary: Option<String>) -> Self {
        let service = &visitor.call.service;
        let title = row.title().unwrap_or_default();
        let parameters =
            parameter_values(row).into_iter().filter(|(_, value)| !title.contains(value.as_str()));
        let why = service
            .task_service()
            .wait_reason(&visitor.caller, row.id)
            .or(step_summary)
            .unwrap_or_else(|| error_of(visitor.names(), row));
        Self {
            id: row.id.to_string(),
            icon: status_icon(visitor, row),
            at: visitor.zone.day(row.scheduled_at),
            number: row.number.map(|number| format!("#{number}")).unwrap_or_default(),
            title: shortened(title),
            parameters: parameters.take(PARAMETERS_SHOWN).collect(),
            by: row.requested_by.as_deref().map_or_else(|| trigger_name(row).into(), shortened),
            lasted: row.duration(service.now()).map(format_duration).unwrap_or_default(),
            why: excerpt(visitor.zone.localize(&why)),
        }
    }
}

/// Splits a line of YAML after its key, if it has one.
fn split_key(line: &str) -> (String, String) {
    let key = line.split_once(": ").map(|(key, _)| key).or(line.strip_suffix(':'));
    let (key, rest) = line
        .split_at(key.filter(|key| !key.trim_start_matches([' ', '-']).contains(' ')).map_or(0, str::len));
    (key.to_owned(), rest.to_owned())
}

/// A minimal definition as people write it, with the names of the tasks that it calls.
fn written(definition: &Value, visitor: &Visitor) -> String {
    let mut fields = definition.as_object().cloned().unwrap_or_default();
    let steps = fields.get_mut("steps").and_then(Value::as_object_mut).into_iter().flatten();
    for (_, step) in steps {
        escapement_task_files::tasks::written::rename_task_of_step(step, &|id| {
            Some(task_name(visitor, id.parse().ok()?))
        });
    }
    let order = minimal_steps(definition);
    lift_finally(&mut fields);
    let lists = ["steps", "finally"].map(|key| (key, fields.remove(key)));
    let mut text = yaml::write(&fields.into());
    // A mapping would put the steps in alphabetical order.
    for (key, steps) in lists.iter().filter_map(|(key, steps)| Some((key, steps.as_ref()?))) {
        text.extend([key, ":\n"]);
        for (name, step) in order.iter().filter_map(|(name, _)| Some((name, steps.get(name)?))) {
            text.extend(
                yaml::write(&serde_json::json!({ name: step })).lines().flat_map(|line| ["  ", line, "\n"]),
            );
        }
    }
    text
}

impl TaskPage {
    fn shrink(&mut self) -> bool {
        self.grid.as_mut().is_some_and(RunGrid::shrink)
            || self.runs.drain(self.runs.len().div_ceil(2)..).count() > 0
            || self.graph.take().is_some()
            || self.result_charts.pop().is_some()
    }

    /// Cuts the parts that grow with the definition.
    fn bounded(mut self, visitor: &Visitor) -> Self {
        let mut text = written(&self.definition, visitor);
        self.is_definition_cut = cut_text(&mut text, SECTION_BYTES_MAX);
        let lines = count_within(
            text.lines().map(|line| LINE_MARKUP_BYTES + html_bytes(line)),
            2 * SECTION_BYTES_MAX,
        );
        self.is_definition_cut |= lines < text.lines().count();
        self.yaml = text.lines().take(lines).map(split_key).collect();
        let sizes = self.labels.iter().map(|(label, path)| html_bytes(label) + path.len());
        let labels = count_within(sizes, SECTION_BYTES_MAX);
        self.more_labels = self.labels.drain(labels..).count();
        shrunk(self, Self::shrink)
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let requested_time = parameters.text("at").unwrap_or_default();
    let (wants_definition, wants_yaml) = (parameters.flag("definition"), parameters.flag("yaml"));
    parameters.finish()?;
    if !wants_definition && !wants_yaml {
        return Ok(visitor.show(&page(&visitor, requested_time).await?.bounded(&visitor)));
    }

    let task = visitor.call.service.task_service().task(&visitor.caller, visitor.call.task()?).await?;
    let mut definition = Value::from(minimal_fields(&definition_json(&task.definition), &defaults()));
    let mut response = HttpResponse::Ok();
    response.insert_header((CACHE_CONTROL, "no-store"));
    if wants_definition {
        // This is how a long definition is read, so it has the masks of the API, and says so as that does.
        if task.is_masked {
            definition["masked"] = true.into();
        }
        return Ok(response.content_type("application/json").body(format!("{definition:#}")));
    }

    task.require_exact()?;
    response.insert_header((CONTENT_DISPOSITION, "attachment; filename=\"task.yaml\""));
    Ok(response.content_type("application/yaml").body(written(&definition, &visitor)))
}

async fn page(visitor: &Visitor, requested_time: String) -> Result<TaskPage, PageError> {
    let service = &visitor.call.service;
    let id = visitor.call.task()?;
    let task = service.task_service().task(&visitor.caller, id).await?;
    let at = visitor.zone.read(&requested_time);
    let explained = service.schedule_service().explain(&visitor.caller, id, at, FIRES).await?;
    let last = runs(visitor, id, EXECUTIONS).await?;
    let summaries = service.workflow_service().step_summaries(&visitor.caller, &last).await?;
    let mut masked = task.definition.clone();
    let is_masked = conceal(&mut masked) || task.is_masked;
    let definition = definition_json(&masked);
    let schedule_zone = definition["trigger"]["timezone"].as_str().map(str::to_owned);
    let definition = Value::from(minimal_fields(&definition, &defaults()));
    let is_held = service.task_service().hold(&task) == Some(Hold::Paused);
    let effect =
        service.task_service().pause_effect(&task, COUNTED_JOBS_MAX).and_then(|it| it.sentence(is_held));
    let (holds, waits): (Vec<_>, Vec<_>) = explained
        .waits_for
        .iter()
        .partition(|wait| wait.execution.is_none() && ["held", "calendar"].contains(&wait.reason));
    let cannot_run = service.problem_service().why_task_cannot_run(&visitor.caller, id);
    // The schedule and the upcoming fires already show these.
    let waits =
        waits.first().filter(|wait| cannot_run.is_none() && !["instant", "due"].contains(&wait.reason));
    let waits = waits.filter(|wait| wait.reason != "trigger" || task.definition.trigger != Trigger::Manual);
    let monitor = service.monitor_service().monitor(&visitor.caller, id).await?;
    let results = service.alert_service().result_series(&visitor.caller, id).await?;
    let labels = task.definition.labels.iter().map(|(name, value)| format!("{name}={value}"));
    let mut runs: Vec<_> = last
        .iter()
        .zip(summaries)
        .map(|(row, steps)| ExecutionListRow::of(visitor, row, steps.text()))
        .collect();
    let fires = explained.next.into_iter().map(|next| fire(visitor.zone, schedule_zone.as_deref(), next));
    let late = late_runs(visitor, &last).await?;
    for (run, row) in runs.iter_mut().zip(&last) {
        if let Some(reason) = late.get(&row.id) {
            run.icon = icon(Verdict::Late);
            run.why.clone_from(reason);
        }
    }
    Ok(TaskPage {
        frame: Frame::new("Tasks", task.name.clone(), visitor),
        id: id.to_string(),
        graph: self::step_graph::graph(visitor, &task),
        grid: RunGrid::of(visitor, &task, &last, &late).await,
        result_charts: ResultChart::all(results, visitor.zone),
        usage_charts: ResultChart::all(service.alert_service().usage_series(&last).await?, visitor.zone),
        failure: last
            .iter()
            .find(|row| row.status.is_final() && row.status != Status::Skipped)
            .filter(|row| row.status.is_failure())
            .map(|row| {
                let ExecutionListRow { id, number, why, .. } = ExecutionListRow::of(visitor, row, None);
                (id, number, why)
            }),
        version: task.version,
        versions: latest_versions(visitor, id).await,
        icon: icon_of(&task, service.task_service().condition(&visitor.caller, id)),
        state: match task.pause.until.filter(|_| task.state == TaskState::Paused) {
            Some(until) => paused_until(&visitor.zone.day(until), task.pause.reason.as_deref()),
            None => waits.map_or_else(String::new, |wait| visitor.zone.localize(&wait.detail)),
        },
        schedule: visitor.zone.localize(&explained.schedule),
        next: if cannot_run.is_some() { Vec::new() } else { fires.collect() },
        cannot_run,
        unserved: service.task_service().unserved(&visitor.caller, &[id]).remove(&id),
        labels: labels.map(|label| (label.clone(), format!("/tasks?label={}", encoded(&label)))).collect(),
        can_start: can_start(visitor, &task),
        has_timers: matches!(task.definition.trigger, Trigger::Timer { .. }),
        may_create: visitor.may_create(),
        monitor: monitor.map(|view| MonitorSection::of(&view, visitor.zone)),
        ledger: LedgerGrid::of_tasks(visitor, &[id], DEFAULT_DAYS).await?,
        problem: problem(visitor, id),
        runs,
        definition,
        is_masked,
        yaml: Vec::new(),
        may_start: visitor.caller.may_start_task(&task).is_ok(),
        may_operate: visitor.may_operate(&task),
        may_change: visitor.caller.may_change_task(&task).is_ok(),
        has_tests: visitor.call.service.test_result_service().has_results(&visitor.caller, id),
        requested_time,
        explanation: explained
            .instant
            .map_or_else(String::new, |instant| visitor.zone.localize(&instant.explanation)),
        is_paused: task.state == TaskState::Paused || is_held,
        is_held,
        holds_older_runs: is_held && service.task_service().holds_older_runs(&visitor.caller, id),
        holds: holds.iter().map(|wait| visitor.zone.localize(&wait.detail)).chain(effect).collect(),
        deadline: deadline_sentence(&task.definition),
        loan: loan_sentences(&task, visitor.zone),
        description: task.definition.description,
        name: task.name,
        is_definition_cut: false,
        more_labels: 0,
        pause: Pause::default(),
        pause_errors: Pause::default(),
    })
}

/// The runs that succeeded late, with the reasons.
type LateRuns = BTreeMap<ExecutionId, String>;

async fn late_runs(visitor: &Visitor, rows: &[std::sync::Arc<ExecutionRow>]) -> Result<LateRuns, PageError> {
    let succeeded = || rows.iter().filter(|row| row.status == Status::Succeeded);
    let days = || succeeded().map(|row| Day::in_utc(row.scheduled_at).0);
    let (Some(first), Some(last)) = (days().min(), days().max()) else { return Ok(LateRuns::new()) };
    let task = rows[0].task;

    // An occurrence has the date of its trigger's zone, or of its predecessor.
    let found = match days_of(visitor, task, Day(first.max(last - LATE_DAYS_MAX) - 2)..=Day(last + 1)).await {
        Err(ServiceError::History(_)) => None,
        found => found?,
    };
    let late = found.iter().flat_map(|found| &found.entries).filter(|it| it.verdict() == Verdict::Late);
    Ok(late.filter_map(|entry| Some((entry.execution(task)?, reason(visitor, entry)))).collect_tree())
}

fn problem(visitor: &Visitor, task: TaskId) -> String {
    let Ok(standings) = visitor.call.service.ledger_service().standings(visitor.caller.tenant(), &[task])
    else {
        return "The ledger is catching up, so late and missing occurrences are not shown yet.".into();
    };
    standings.get(&task).and_then(|standing| standing.problem()).map_or_else(String::new, |entry| {
        format!(
            "{}: {}. {}",
            icon(entry.verdict()).label,
            visitor.zone.day(entry.at).text,
            reason(visitor, entry)
        )
    })
}

/// An upcoming fire in the viewer's time zone, with the schedule's local time if it differs.
fn fire(zone: Zone, schedule_zone: Option<&str>, next: DisplayedInstant) -> (DisplayTime, String) {
    let own = zone.local(next.at).map_or_else(|| next.at.to_string(), |local| local.to_rfc3339());
    let (_, time) = DisplayTime::day_and_time(&next.local);
    let differing = schedule_zone.filter(|_| !next.local.starts_with(&zone.field(next.at)));
    let notes = differing.map(|name| format!("{time} {name}")).into_iter().chain(next.note);
    (zone.by_schedule(next.at, &own), notes.collect::<Vec<_>>().join("; "))
}

fn paused_until(until: &DisplayTime, reason: Option<&str>) -> String {
    let why = reason.map_or_else(String::new, |reason| format!(": {reason}"));
    format!("paused until {}{why}", until.full)
}

fn back(id: TaskId) -> HttpResponse {
    see_other(&format!("/tasks/{id}"))
}

/// The pause form: end time, reason and hold, all optional.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Pause {
    until: String,
    reason: String,
    hold: bool,
}

pub(crate) async fn pause(visitor: Visitor, form: Form<Pause>) -> Page {
    let id = visitor.call.task()?;
    let Pause { until, reason, hold } = form.0.clone();
    let non_blank = |text: String| Some(text).filter(|text| !text.trim().is_empty());
    let until =
        non_blank(until).map(|until| visitor.zone.read(&until).map_or(until, |until| until.to_string()));
    let text = serde_json::json!({ "until": until, "reason": non_blank(reason) }).to_string();
    let node = json::parse(text.as_bytes()).map_err(Problem::from)?;
    let terms = match pause_request(node, visitor.call.service.now()) {
        Ok((terms, _)) => terms,
        Err(errors) => return reject_pause(&visitor, form.into_inner(), Problem::invalid(errors)).await,
    };
    let tasks = visitor.call.service.task_service();
    if hold {
        tasks.hold_task(&visitor.caller, id, terms).await?;
    } else {
        tasks.pause_task(&visitor.caller, id, terms).await?;
    }
    Ok(back(id))
}

/// Shows the task's page with the input and its errors, if that page has the form.
async fn reject_pause(visitor: &Visitor, pause: Pause, problem: Problem) -> Page {
    let page = page(visitor, String::new()).await.ok().filter(|page| page.may_operate && !page.is_paused);
    let Some(page) = page else { return Err(problem.into()) };
    let mut pause_errors = Pause::default();
    for error in problem.errors() {
        let field =
            if error.pointer == "/reason" { &mut pause_errors.reason } else { &mut pause_errors.until };
        *field = visitor.zone.localize(&error.detail);
    }
    Ok(visitor.render_with_status(problem.status, &TaskPage { pause, pause_errors, ..page.bounded(visitor) }))
}

pub(crate) async fn resume(visitor: Visitor) -> Page {
    let id = visitor.call.task()?;
    let mut parameters = visitor.call.parameters()?;
    let latest = parameters.has("latest").then(|| parameters.flag("latest"));
    parameters.finish()?;
    visitor.call.service.task_service().resume_as_chosen(&visitor.caller, id, latest).await?;
    Ok(back(id))
}

/// Describes a task's loan, and why nothing can be lent; empty without `offline` and a loan.
fn loan_sentences(task: &TaskView, zone: Zone) -> String {
    let mut sentences = Vec::new();
    if let Some(loan) = &task.loan {
        sentences.push(format!("Occurrences are lent to {} until {}.", loan.host, zone.day(loan.until).full));
        if loan.unreported > 0 {
            let due = counted(loan.unreported, "due occurrence", "due occurrences");
            sentences.push(format!("It has not reported {due}."));
        }
        if loan.is_recalled {
            sentences.push("The loan is recalled: changes take effect when the host has returned it.".into());
        }
    }
    sentences.extend(task.no_loan_reason.iter().map(|reason| format!("Nothing can be lent: {reason}.")));
    sentences.join(" ")
}

/// Describes a task's deadline; empty if it has none.
fn deadline_sentence(definition: &Definition) -> String {
    DeadlineRule::of(definition).map_or_else(String::new, |DeadlineRule { deadline, zone }| match deadline {
        Deadline::After(_) => format!("Deadline: {deadline} after the scheduled time"),
        Deadline::TimeOfDay(_) => format!("Deadline: {deadline} ({zone})"),
    })
}
