//! The failed executions of a task, grouped by cause.

use askama::Template;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::ExecutionQuery;
use escapement_service::runs::executions::failure_groups::{FailureGroup, FailureGroups};

use super::execution_list::filters::Filters;
use super::execution_list::{label_of, may_operate, task_name};
use crate::context::formatting::{DisplayTime, StatusIcon, bar_height, grouped, grouped_count};
use crate::context::frame::{Frame, Page, Visitor, see_other};
use crate::context::paging::{LIST_BYTES_MAX, Pager, count_within, excerpt, html_bytes};

/// The newest failures whose tasks are offered, and the most tasks.
const FAILURES_INSPECTED: usize = 200;
const TASKS_MAX: usize = 8;
const TRACEBACK_BYTES_MAX: usize = 5_000;
/// The HTML of a group without its traceback.
const GROUP_BYTES: usize = 5_500;
const BAR_HEIGHT_MAX: usize = 26;
/// The value of `range`, its label, and its minutes.
const RANGES: [(&str, &str, Option<u64>); 4] = [
    ("1h", "Hour", Some(60)),
    ("1d", "Day", Some(1_440)),
    ("7d", "Week", Some(10_080)),
    ("all", "All", None),
];

#[derive(Template)]
#[template(path = "failures.html")]
struct Failures {
    frame: Frame,
    headline: String,
    /// Selects all failures of the page.
    all: Filters,
    range: &'static str,
    /// The id and name of the tasks that failed last.
    tasks: Vec<(String, String)>,
    may_retry: bool,
    total: u64,
    other: u64,
    /// The ends of the axis that all charts share.
    axis: [String; 2],
    groups: Vec<Group>,
    pager: Pager,
}

struct Group {
    cause: String,
    pattern: String,
    icon: StatusIcon,
    count: u64,
    first: DisplayTime,
    last: DisplayTime,
    /// The place, height and title of each bar.
    bars: Vec<(usize, usize, String)>,
    columns: usize,
    example: ExecutionId,
    example_label: String,
    traceback: String,
}

impl Group {
    fn new(visitor: &Visitor, group: &FailureGroup, all: &FailureGroups) -> Self {
        let size = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        let peak = size(group.buckets.iter().copied().max().unwrap_or(0));
        let mut bars = Vec::new();
        for (place, count) in group.buckets.iter().enumerate() {
            if *count > 0 {
                let title =
                    format!("{} from {}", grouped(count), visitor.zone.day(bucket_start(all, place)).text);
                bars.push((place, bar_height(size(*count), peak, BAR_HEIGHT_MAX), title));
            }
        }

        let now = visitor.call.service.now();
        let traceback = match &group.traceback {
            Some(traceback) if traceback.contains(&group.error) => traceback.clone(),
            Some(traceback) => format!("{}\n\n{traceback}", group.error),
            None => group.error.clone(),
        };
        Self {
            cause: group.cause.to_string(),
            pattern: if group.pattern.is_empty() {
                "No error message".into()
            } else {
                excerpt(group.pattern.clone())
            },
            icon: StatusIcon::of(group.example.status),
            count: group.count,
            first: visitor.zone.relative(now, group.first_at),
            last: visitor.zone.relative(now, group.last_at),
            bars,
            columns: group.buckets.len(),
            example: group.example.id,
            example_label: label_of(&group.example),
            traceback: both_ends(traceback.trim_end()),
        }
    }
}

fn bucket_start(groups: &FailureGroups, place: usize) -> Timestamp {
    groups.chart_from.plus(Span(groups.bucket.0 * place as u64))
}

/// Cuts the middle out of a long traceback: Python names the error last, and JavaScript first.
fn both_ends(text: &str) -> String {
    if html_bytes(text) <= TRACEBACK_BYTES_MAX {
        return text.into();
    }
    let mut kept = text.len().min(TRACEBACK_BYTES_MAX) / 2;
    loop {
        let head = &text[..text.floor_char_boundary(kept)];
        let tail = &text[text.ceil_char_boundary(text.len() - kept)..];
        if html_bytes(head) + html_bytes(tail) <= TRACEBACK_BYTES_MAX {
            return format!("{head}\n…\n{tail}");
        }
        kept = kept * 3 / 4;
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let task: Option<TaskId> = parameters.id("task");
    let range = parameters.choice("range", &RANGES.map(|(name, _, minutes)| (name, (name, minutes))));
    let (range, minutes) = range.unwrap_or(("all", None));
    let linked_cause = parameters.text("cause");
    parameters.text("page");
    parameters.finish()?;

    let service = visitor.call.service.execution_service();
    let newest = ExecutionQuery::newest(FAILURES_INSPECTED);
    let mut tasks = Vec::from_iter(task);
    for row in &service.executions_by_status(&visitor.caller, &newest, &Status::FAILURES).await?.items {
        if tasks.len() < TASKS_MAX && !tasks.contains(&row.task) {
            tasks.push(row.task);
        }
    }
    // The address names the task, so that a live page does not turn to another one.
    if let (None, Some(latest)) = (task, tasks.first()) {
        return Ok(see_other(&format!("/failures?task={latest}&range={range}")));
    }

    let mut page = Failures {
        frame: Frame::new("Failures", "Failures", &visitor),
        headline: "No failed executions".into(),
        all: Filters { status: "failures".into(), ..Filters::default() },
        range,
        tasks: tasks.iter().map(|id| (id.to_string(), task_name(&visitor, *id))).collect(),
        may_retry: may_operate(&visitor, task).await,
        total: 0,
        other: 0,
        axis: Default::default(),
        groups: Vec::new(),
        pager: Pager { parameter: "page", page: 1, pages: 1 },
    };
    if let Some(task) = task {
        let from = minutes.map(|minutes| visitor.call.service.now().minus(Span::minutes(minutes)));
        page.all.task = task.to_string();
        page.all.from = from.map(|from| from.to_string()).unwrap_or_default();
        let found = service.failure_groups(&visitor.caller, task, from, None).await?;
        page.fill(&visitor, &task_name(&visitor, task), &found, linked_cause.as_deref());
    }
    Ok(visitor.show(&page))
}

impl Failures {
    fn has_range(&self, value: &str) -> bool {
        self.range == value
    }

    fn fill(&mut self, visitor: &Visitor, name: &str, found: &FailureGroups, linked_cause: Option<&str>) {
        let executions = grouped_count(found.total, "execution", "executions");
        let causes = grouped_count(found.groups.len(), "cause", "causes");
        self.headline = match (found.total, found.other) {
            (0, _) => format!("No failed executions of {name}"),
            (_, 0) => format!("{executions} of {name} failed, with {causes}"),
            _ => format!("{executions} of {name} failed, with more than {causes}"),
        };
        self.total = found.total;
        self.other = found.other;

        for group in &found.groups {
            let group = Group::new(visitor, group, found);
            let place = if Some(&*group.cause) == linked_cause { 0 } else { self.groups.len() };
            self.groups.insert(place, group);
        }
        let columns = self.groups.first().map_or(0, |group| group.columns);
        let age = visitor.call.service.now().since(found.chart_from);
        let format = if age < Span::minutes(12 * 60) { "%H:%M:%S" } else { "%-d %b %H:%M" };
        self.axis = [0, columns].map(|place| visitor.zone.format_local(bucket_start(found, place), format));
        self.pager = Pager::cut_with(visitor, "page", &mut self.groups, |rest| {
            count_within(rest.iter().map(|group| GROUP_BYTES + html_bytes(&group.traceback)), LIST_BYTES_MAX)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_traceback_keeps_both_ends() {
        let cut = both_ends(&format!("Traceback{}KeyError", "<é".repeat(1_000)));
        assert!(cut.starts_with("Traceback") && cut.ends_with("KeyError"));
        assert!(html_bytes(&cut) <= TRACEBACK_BYTES_MAX + "\n…\n".len());
    }
}
