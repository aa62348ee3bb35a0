//! The queues of external workers: their depth, age, traffic and workers.

use askama::Template;
use escapement_api::middleware::forwarding::queue_details;
use escapement_api::problem::Problem;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::monitor::QUEUE as PING_QUEUE;
use escapement_domain::placement::rules::queue_counts::{QueueMetrics, Traffic};
use escapement_security::Permission;
use escapement_service::workers::limits::gate_input;

use crate::context::formatting::{bar_height, format_duration, grouped, grouped_count};
use crate::context::frame::{Frame, Page, Visitor, encoded};
use crate::context::paging::{LIST_BYTES_MAX, Pager, cut_text, html_bytes};
use crate::runs::execution_list::task_name;

const WORKERS_PER_PAGE: usize = 25;
const TASK_NAME_BYTES_MAX: usize = 60;
/// The columns of the chart, and the pixels of its tallest bar.
const MINUTES: usize = 60;
const BAR_HEIGHT_MAX: usize = 72;
/// The chart names every tenth minute.
const LABEL_INTERVAL_MS: i64 = 600_000;

#[derive(Template)]
#[template(path = "queues.html")]
struct QueueList {
    frame: Frame,
    headline: String,
    rows: Vec<Row>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "queue.html")]
struct QueuePage {
    frame: Frame,
    headline: String,
    row: Row,
    may_operate: bool,
    facts: [(&'static str, String); 9],
    chart: Chart,
    worker_count: usize,
    workers: Vec<WorkerRow>,
    pager: Pager,
}

struct Row {
    queue: QueueMetrics,
    /// Its name in a path.
    segment: String,
    age: String,
}

struct WorkerRow {
    name: String,
    running: usize,
    /// Its first jobs, each with the name of its task.
    jobs: Vec<(ExecutionId, String)>,
}

struct Chart {
    columns: Vec<Column>,
    peak: usize,
    /// The pixels above the labels.
    height: usize,
    /// When the history begins, if it is shorter than the chart.
    since: Option<String>,
}

/// One minute, with its bars in pixels.
struct Column {
    x: String,
    label: Option<String>,
    title: String,
    added: usize,
    succeeded: usize,
    failed: usize,
}

impl Row {
    fn new(queue: QueueMetrics, now: Timestamp) -> Self {
        let age = queue.depth.oldest.map_or_else(|| "–".into(), |oldest| format_duration(now.since(oldest)));
        Self { segment: encoded(&queue.name), age, queue }
    }

    fn limited(&self) -> usize {
        self.queue.depth.waiting.saturating_sub(self.queue.ready)
    }

    fn headline(&self, workers: usize) -> String {
        let QueueMetrics { name, depth, ready, is_paused, last_minute, .. } = &self.queue;
        let waiting = grouped_count(depth.waiting, "job is", "jobs are");
        // A worker that polls without waiting is invisible between its jobs.
        let is_unserved = workers == 0 && last_minute.succeeded + last_minute.failed == 0;
        match depth.waiting {
            _ if *is_paused => format!("{name} is paused, and {waiting} waiting"),
            0 if depth.running > 0 => format!("{name} is keeping up"),
            0 => format!("No job is waiting for a worker in {name}"),
            _ if *ready == 0 => format!("{waiting} held back in {name}"),
            _ if is_unserved => format!("{waiting} waiting in {name}, which has no worker"),
            _ => format!("{waiting} waiting in {name}"),
        }
    }
}

impl Chart {
    fn new(visitor: &Visitor, history: &[(Timestamp, Traffic)]) -> Self {
        let peak =
            history.iter().fold(0, |peak, (_, it)| it.added.max(it.succeeded).max(it.failed).max(peak));
        let unknown = MINUTES.saturating_sub(history.len());
        let since = history.first().filter(|_| unknown > 0).map(|(at, _)| visitor.zone.minute(*at));
        let mut chart = Self { columns: Vec::new(), peak, height: BAR_HEIGHT_MAX + 8, since };

        for (place, &(at, Traffic { added, succeeded, failed, .. })) in (unknown..).zip(history) {
            let minute = visitor.zone.minute(at);
            let title = format!("{minute}: {added} added, {succeeded} succeeded, {failed} failed");
            let [added, succeeded, failed] =
                [added, succeeded, failed].map(|count| bar_height(count, peak, BAR_HEIGHT_MAX));
            let has_label = at.0 % LABEL_INTERVAL_MS == 0 && (2..MINUTES - 1).contains(&place);
            let x = format!("{:.2}%", place as f64 * 100.0 / MINUTES as f64);
            chart.height = chart.height.max(BAR_HEIGHT_MAX + 4 + failed);
            chart.columns.push(Column {
                x,
                label: has_label.then_some(minute),
                title,
                added,
                succeeded,
                failed,
            });
        }
        chart
    }
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let service = &visitor.call.service;
    let mut rows = Vec::new();
    let mut idle = Vec::new();
    let mut waiting = 0;
    for queue in service.limit_service().all_queue_metrics(&visitor.caller).await? {
        if *queue.name != *PING_QUEUE {
            waiting += queue.depth.waiting;
            let group = if queue.depth.waiting > 0 { &mut rows } else { &mut idle };
            group.push(Row::new(queue, service.now()));
        }
    }

    let headline = match rows.len() {
        0 => "No job is waiting for a worker".into(),
        queues => format!(
            "{} waiting in {}",
            grouped_count(waiting, "job is", "jobs are"),
            grouped_count(queues, "queue", "queues")
        ),
    };
    rows.append(&mut idle);
    let pager = Pager::cut_to_bytes(&visitor, "page", &mut rows, LIST_BYTES_MAX, |row| {
        2 * html_bytes(&row.queue.name) + row.segment.len()
    });
    Ok(visitor.show(&QueueList { frame: Frame::new("Queues", "Queues", &visitor), headline, rows, pager }))
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let Visitor { call, caller, .. } = &visitor;
    let name =
        gate_input::queue(&call.text_segment("name")).map_err(|error| Problem::invalid(vec![error]))?;
    let row = Row::new(call.service.limit_service().queue_metrics(caller, &name).await?, call.service.now());
    let mut details = queue_details(call, caller, &name, true).await?;

    let worker_count = details.workers.len();
    let pager = Pager::cut(&visitor, &mut details.workers, WORKERS_PER_PAGE);
    let mut workers = Vec::new();
    for worker in &details.workers {
        let mut jobs = Vec::new();
        for (id, task) in &worker.holds {
            let mut name = task_name(&visitor, *task);
            cut_text(&mut name, TASK_NAME_BYTES_MAX);
            jobs.push((*id, name));
        }
        workers.push(WorkerRow { name: worker.name.to_string(), running: worker.running, jobs });
    }

    let depth = row.queue.depth;
    let page = QueuePage {
        frame: Frame::new("Queues", format!("Queue {name}"), &visitor),
        headline: row.headline(worker_count),
        may_operate: caller.may(Permission::ManageQueues).is_ok(),
        facts: [
            ("Waiting", grouped(depth.waiting)),
            ("Longest wait", row.age.clone()),
            ("Ready to start", grouped(row.queue.ready)),
            ("Held back", grouped(row.limited())),
            ("Running", grouped(depth.running)),
            ("Delayed", grouped(depth.delayed)),
            ("Retrying", grouped(depth.retrying)),
            ("On hold or in line", grouped(depth.held)),
            ("Demand", grouped_count(row.queue.demand(), "slot", "slots")),
        ],
        chart: Chart::new(&visitor, &details.history),
        row,
        worker_count,
        workers,
        pager,
    };
    Ok(visitor.show(&page))
}
