//! The ledger page: whether the work that was due was done, and the actions that close what was not.

pub(crate) mod grid;

use actix_web::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, HeaderValue};
use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_api::request::Parameters;
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::ledger::{Counts, Day, Entry, TaskDays, Verdict};
use escapement_formats::json::ValidationError;
use escapement_schedule::trigger::Trigger;
use escapement_service::tasks::ledger::{LedgerQuery, LedgerView};
use escapement_service::tasks::schedules::occurrence_input::BackfillRange;
use escapement_service::tasks::view::TaskView;
use escapement_service::{Consistency, LargeRead, ServiceError};
use serde::Deserialize;

use self::grid::{COLUMNS_MAX, GridRow, LedgerGrid, icon, today};
use crate::context::formatting::{DisplayTime, StatusIcon, grouped, grouped_count};
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded, see_other};
use crate::context::notice::Notice;
use crate::context::paging::{ROWS_MAX, excerpt, first_row, fitted, shortened};

/// The days of the default range, which ends today.
pub(crate) const DEFAULT_DAYS: i32 = 31;
/// The lists of occurrences: title, the parameter with the position, and verdicts.
const LISTS: [(&str, &str, &[Verdict]); 3] = [
    ("Not done", "not_done", &[Verdict::Failed, Verdict::Missing]),
    ("Exceptions", "exceptions", &[Verdict::Late, Verdict::Excused, Verdict::Resolved]),
    ("Expected ends", "expected", &[Verdict::Pending]),
];

#[derive(Template)]
#[template(path = "ledger.html")]
struct LedgerPage {
    frame: Frame,
    headline: String,
    about: String,
    from: Day,
    to: Day,
    task_filter: String,
    label: String,
    /// The filter as a query string.
    query: String,
    totals: Vec<(&'static str, String)>,
    ledger: LedgerGrid,
    notes: Vec<String>,
    more_tasks: Option<String>,
    lists: Vec<OccurrenceList>,
}

#[derive(Clone)]
struct OccurrenceList {
    title: &'static str,
    count: String,
    rows: Vec<OccurrenceRow>,
    older: Option<String>,
    parameter: &'static str,
    start: usize,
    listed: usize,
}

#[derive(Clone)]
struct OccurrenceRow {
    icon: StatusIcon,
    task: TaskId,
    name: String,
    is_deleted: bool,
    at: DisplayTime,
    /// Its execution and the text of the link, unless it has none or that was pruned.
    run: Option<(ExecutionId, String)>,
    reason: String,
    /// The label and the path of the action that runs it again.
    repeat: Option<(&'static str, String)>,
    may_resolve: bool,
}

/// Consumes a date. A form sends an empty one for a field that was left blank.
pub(crate) fn date(parameters: &mut Parameters, name: &'static str) -> Option<Day> {
    let read = |text: &str| match Day::parse(text) {
        None if !text.is_empty() => Err("a date such as 2027-01-31 is expected".to_owned()),
        day => Ok(day),
    };
    parameters.read(name, read).flatten()
}

fn read_query(visitor: &Visitor, parameters: &mut Parameters) -> LedgerQuery {
    let to = date(parameters, "to").unwrap_or_else(|| today(visitor));
    let from = date(parameters, "from").unwrap_or(Day((to.0 + 1 - DEFAULT_DAYS).max(0)));
    let mut text =
        |name| parameters.text(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
    LedgerQuery { days: from..=to, task: text("task"), label: text("label") }
}

/// The query of a request that has no other parameters.
fn only_query(visitor: &Visitor) -> Result<LedgerQuery, PageError> {
    let mut parameters = visitor.call.parameters()?;
    let query = read_query(visitor, &mut parameters);
    parameters.finish()?;
    Ok(query)
}

fn query_string(query: &LedgerQuery) -> String {
    let mut text = format!("from={}&to={}", query.days.start(), query.days.end());
    text.extend(query.task.iter().map(|task| format!("&task={}", encoded(task))));
    text.extend(query.label.iter().map(|label| format!("&label={}", encoded(label))));
    text
}

pub(crate) async fn show(mut visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let query = read_query(&visitor, &mut parameters);
    let start = first_row(&mut parameters);
    let starts =
        LISTS.map(|(_, name, _)| parameters.number(name, 0..=u64::from(u32::MAX)).unwrap_or(0) as usize);
    parameters.finish()?;

    let _turn = visitor.call.service.take_turn(&visitor.caller, LargeRead::Report).await;
    let mut view = match visitor.call.service.ledger_service().ledger(&visitor.caller, &query).await {
        Err(error @ ServiceError::NoTaskNamed { .. }) => {
            return Err(Problem::from(error).at_pointer("?task").into());
        }
        view => view?,
    };
    // The first read was linearizable, so local reads are fresh enough.
    visitor.caller.consistency = Consistency::Local;

    let totals = view.totals();
    // On a page that cannot show every task, those with problems must not be the ones left out.
    view.tasks.shared_sort_by_cached_key(|task| task.totals().problems() == 0);
    let rows = grid_rows(&visitor, &query, view.tasks.get(start..).unwrap_or_default()).await?;
    let mut lists = Vec::new();
    for (list, start) in LISTS.into_iter().zip(starts) {
        lists.push(OccurrenceList::of(&visitor, &view, &totals, list, start).await?);
    }

    let suffix = query_string(&query);
    let counts = Verdict::ALL.into_iter().filter(|verdict| *verdict != Verdict::Pending);
    let counts = counts.map(|verdict| (icon(verdict).label, grouped(totals.of(verdict))));
    let facts: Vec<_> = std::iter::once(("Due", grouped(totals.due()))).chain(counts).collect();
    let page = fitted(|limit| {
        let mut ledger = LedgerGrid::new(&query.days);
        ledger.rows = rows.iter().take(limit).cloned().collect();
        let next = start + limit;
        LedgerPage {
            frame: Frame::new("Ledger", "Ledger", &visitor),
            headline: headline(&totals),
            about: about(&query, &view),
            from: *query.days.start(),
            to: *query.days.end(),
            task_filter: query.task.clone().unwrap_or_default(),
            label: query.label.clone().unwrap_or_default(),
            query: suffix.clone(),
            totals: facts.clone(),
            ledger,
            notes: notes(&query, &view),
            more_tasks: (next < view.tasks.len()).then(|| format!("/ledger?{suffix}&start={next}")),
            lists: lists.iter().map(|list| list.cut(limit, &suffix)).collect(),
        }
    });
    Ok(visitor.show(&page))
}

fn headline(totals: &Counts) -> String {
    let not_done = totals.of(Verdict::Failed) + totals.of(Verdict::Missing);
    let late = totals.of(Verdict::Late);
    match totals.due() {
        0 => "Nothing was due".into(),
        _ if not_done > 0 => grouped_count(not_done, "occurrence was", "occurrences were") + " not done",
        _ if late > 0 => grouped_count(late, "occurrence was", "occurrences were") + " late",
        due if due == totals.of(Verdict::Done) => "Everything that was due was done".into(),
        _ => "Everything that was due was done, excused or resolved".into(),
    }
}

fn about(query: &LedgerQuery, view: &LedgerView) -> String {
    let tasks = grouped_count(view.tasks.len(), "task", "tasks");
    let label = query.label.as_ref().map(|label| format!(" with the label `{}`", shortened(label)));
    let [from, to] =
        [query.days.start(), query.days.end()].map(|day| day.date().format("%-d %B %Y").to_string());
    format!("{tasks}{}, from {from} to {to}.", label.unwrap_or_default())
}

fn notes(query: &LedgerQuery, view: &LedgerView) -> Vec<String> {
    let mut notes = Vec::new();
    if query.days.end().0 - query.days.start().0 >= COLUMNS_MAX {
        notes.push(format!(
            "The grid shows the last {COLUMNS_MAX} days. The totals and lists cover the whole range."
        ));
    }
    if view.tasks.iter().any(|task| !task.counted.is_empty()) {
        notes.push("A task that is due more than 24 times a day lists only its latest exceptions.".into());
    }
    notes
}

/// None if the task was deleted.
async fn find_task(visitor: &Visitor, id: TaskId) -> Result<Option<TaskView>, PageError> {
    match visitor.call.service.task_service().task(&visitor.caller, id).await {
        Err(ServiceError::NoSuchTask) => Ok(None),
        task => Ok(Some(task?)),
    }
}

async fn grid_rows(
    visitor: &Visitor,
    query: &LedgerQuery,
    tasks: &[TaskDays],
) -> Result<Vec<GridRow>, PageError> {
    let grid = LedgerGrid::new(&query.days);
    let mut rows = Vec::new();
    for days in tasks.iter().take(ROWS_MAX) {
        let mut row = grid.row(visitor, days);
        if let Some(task) = find_task(visitor, days.task).await? {
            let schedule =
                visitor.call.service.schedule_service().describe_schedule(&visitor.caller, &task.definition);
            row.schedule = shortened(&visitor.zone.localize(&schedule));
        }
        rows.push(row);
    }
    Ok(rows)
}

impl OccurrenceList {
    /// The newest occurrences with these verdicts, from a position.
    async fn of(
        visitor: &Visitor,
        view: &LedgerView,
        totals: &Counts,
        (title, parameter, verdicts): (&'static str, &'static str, &[Verdict]),
        start: usize,
    ) -> Result<Self, PageError> {
        let (found, listed) = view.newest(verdicts, start..start + ROWS_MAX);
        let mut rows = Vec::new();
        for (task, entry) in found {
            let mut row = OccurrenceRow::of(visitor, task, entry).await?;
            if let Some(&end) = view.expected_ends.get(&(task.task, entry.at)) {
                let deadline = entry.deadline().map(|due| {
                    format!(", {} its deadline {due}", if end > due { "after" } else { "before" })
                });
                row.reason = visitor
                    .zone
                    .localize(&format!("Expected to end at {end}{}", deadline.unwrap_or_default()));
            }
            rows.push(row);
        }
        let count = match verdicts {
            [Verdict::Pending] => grouped(listed as u64),
            _ => grouped(verdicts.iter().map(|verdict| totals.of(*verdict)).sum::<u64>()),
        };
        Ok(Self { title, count, rows, older: None, parameter, start, listed })
    }

    fn cut(&self, limit: usize, query: &str) -> Self {
        let mut list = self.clone();
        list.rows.truncate(limit);
        let next = self.start + limit;
        list.older = (next < self.listed).then(|| format!("/ledger?{query}&{}={next}", self.parameter));
        list
    }
}

impl OccurrenceRow {
    async fn of(visitor: &Visitor, days: &TaskDays, entry: &Entry) -> Result<Self, PageError> {
        let service = &visitor.call.service;
        let id = days.task;
        let task = find_task(visitor, id).await?;
        let run = match entry.execution(id) {
            Some(run) => service.execution_service().execution(&visitor.caller, run).await.ok(),
            None => None,
        };

        let is_open = matches!(entry.verdict(), Verdict::Failed | Verdict::Missing);
        let may_operate = task
            .as_ref()
            .map_or_else(|| visitor.caller.may_operate("").is_ok(), |task| visitor.may_operate(task));
        // A monitor's job runs elsewhere, and a successor has no schedule to backfill.
        let repeatable = task
            .filter(|_| is_open && may_operate && !service.monitor_service().is_monitor(&visitor.caller, id));
        let repeat = repeatable.and_then(|task| match &run {
            Some(run) if entry.verdict() == Verdict::Failed => {
                Some(("Retry", format!("/executions/{}/retry", run.id)))
            }
            _ if matches!(task.definition.trigger, Trigger::After { .. }) => None,
            _ => Some(("Run for this date", format!("/tasks/{id}/backfill"))),
        });
        Ok(Self {
            icon: icon(entry.verdict()),
            task: id,
            name: shortened(&days.name),
            is_deleted: days.is_deleted,
            at: visitor.zone.day(entry.at),
            run: run
                .map(|run| (run.id, run.number.map_or("Execution".into(), |number| format!("#{number}")))),
            reason: reason(visitor, entry),
            repeat,
            may_resolve: is_open && may_operate,
        })
    }
}

/// Explains a verdict, as a sentence.
pub(crate) fn reason(visitor: &Visitor, entry: &Entry) -> String {
    let mut reason = visitor.call.service.ledger_service().reason(&visitor.caller, entry).unwrap_or_default();
    if let Some(first) = reason.get_mut(..1) {
        first.make_ascii_uppercase();
        reason.push('.');
    }
    excerpt(reason)
}

/// The exports of `GET /api/ledger`. A page cannot link there, because the API accepts no session.
pub(crate) async fn evidence(visitor: Visitor) -> Page {
    let mut response = escapement_api::handlers::tasks::ledger::get(visitor.call).await?;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html")) {
        headers.insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment; filename=\"ledger.html\""));
    }
    Ok(response)
}

/// Names an occurrence by its scheduled time.
#[derive(Deserialize)]
pub(crate) struct OccurrenceForm {
    at: String,
    #[serde(default)]
    reason: String,
}

impl OccurrenceForm {
    fn scheduled_at(&self) -> Result<Timestamp, Problem> {
        let detail = "a time such as 2027-01-31T02:00:00Z is expected".to_owned();
        Timestamp::parse(&self.at)
            .map_err(|_| Problem::invalid(vec![ValidationError { pointer: "/at".into(), detail }]))
    }
}

pub(crate) async fn resolve(visitor: Visitor, form: Form<OccurrenceForm>) -> Page {
    let query = only_query(&visitor)?;
    let task = visitor.call.task()?;
    visitor
        .call
        .service
        .ledger_service()
        .resolve(&visitor.caller, task, form.scheduled_at()?, &form.reason)
        .await?;
    Ok(see_other(&format!("/ledger?{}", query_string(&query))))
}

/// Runs one past occurrence, or says why it needs no run.
pub(crate) async fn backfill(visitor: Visitor, form: Form<OccurrenceForm>) -> Page {
    let task = visitor.call.task()?;
    let service = &visitor.call.service;
    let at = form.scheduled_at()?;
    if at > service.now() {
        let detail = "must be in the past: future occurrences run on schedule".to_owned();
        return Err(Problem::invalid(vec![ValidationError { pointer: "/at".into(), detail }]).into());
    }

    let range = BackfillRange::between(at, at);
    let started = service.schedule_service().backfill(&visitor.caller, task, range, None).await?;
    let back = format!("/tasks/{task}");
    let Some(left_out) = started.left_out.first() else { return Ok(see_other(&back)) };
    let title = format!("The run for {} was not started again", left_out.date);
    let notice = Notice::new(title, vec![format!("Nothing was started, because {}.", left_out.closure)]);
    Ok(notice.show_on(&back, visitor.call.request()))
}
