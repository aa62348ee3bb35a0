//! The ledger as CSV, and as a page that needs no other file.
//!
//! Invariant: both account for every occurrence, including those that are only counted.

use std::iter::once;
use std::sync::Arc;

use escapement_domain::monitoring::ledger::{Day, TaskDays, Verdict};
use escapement_formats::csv::{self, Quoting};

use super::document::Document;
use super::{LedgerItem, LedgerTotals, Selection, is_exception, legend, mark, occurring};

const COLUMNS: [&str; 8] =
    ["task_id", "task_name", "date", "scheduled_at", "verdict", "count", "reason", "execution_id"];
const STYLE: &str = "body{font:14px/1.5 system-ui,sans-serif;margin:2rem;color:#1b1f24}\
    table{border-collapse:collapse}th,td{padding:.2rem .6rem;text-align:left;vertical-align:top;border-bottom:1px solid #ddd}\
    pre,code{font-family:ui-monospace,monospace;white-space:pre-wrap;word-break:break-all}\
    .done{color:#176b37}.late{color:#8a5700}.failed,.missing{color:#b3261e;font-weight:700}";

/// What ties a page to the event log.
pub enum Evidence {
    /// A signed checkpoint as JSON, taken after the verdicts were read.
    Checkpoint(String),
    /// A sentence that says why there is none.
    Unsigned(String),
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// A row of cells that are already escaped.
fn row(tag: &str, cells: &[&str]) -> String {
    let mut row = String::from("<tr>");
    for cell in cells {
        row.extend(["<", tag, ">", cell, "</", tag, ">"]);
    }
    row + "</tr>\n"
}

impl<'a> Selection<'a> {
    /// A task's listed occurrences with some verdicts, and its counted ones without a time, by date and with their numbers.
    fn rows(&self, task: &TaskDays, is_wanted: fn(Verdict) -> bool) -> Vec<(LedgerItem, u64)> {
        let listed = task.entries.iter().filter(|entry| is_wanted(entry.verdict()));
        let mut rows: Vec<_> = listed.map(|entry| (self.item(task, entry), 1)).collect();
        for (day, counts) in &task.counted {
            for (verdict, count) in occurring(*counts).filter(|(verdict, _)| is_wanted(*verdict)) {
                let item = LedgerItem {
                    task_id: task.task.to_string(),
                    task_name: task.name.to_string(),
                    scheduled_at: String::new(),
                    date: day.to_string(),
                    verdict: verdict.name().into(),
                    // No export has this column, and counts do not say which of them are problems.
                    is_problem: false,
                    reason: None,
                    execution_id: None,
                    expected_end: None,
                    deadline: None,
                };
                rows.push((item, count));
            }
        }
        rows.sort_by(|(one, _), (other, _)| one.date.cmp(&other.date));
        rows
    }

    /// A row for each listed occurrence, and for each date and verdict of the counted ones.
    pub fn csv(self: Arc<Self>) -> Document<'a> {
        let head = csv::line(&COLUMNS, Quoting::Minimal).into_bytes();
        Document::of(once(head).chain(self.each_task(Self::csv_rows)))
    }

    fn csv_rows(&self, task: &TaskDays) -> Vec<u8> {
        let mut text = String::new();
        for (item, count) in self.rows(task, |_| true) {
            let cells: [String; COLUMNS.len()] = [
                item.task_id,
                item.task_name,
                item.date,
                item.scheduled_at,
                item.verdict,
                count.to_string(),
                item.reason.unwrap_or_default(),
                item.execution_id.unwrap_or_default(),
            ];
            text += &csv::line(&cells, Quoting::Minimal);
        }
        text.into_bytes()
    }

    /// The page. `scope` says whose tasks it covers, so that a part cannot pass for the whole.
    pub fn html(self: Arc<Self>, scope: &str, evidence: &Evidence) -> Document<'a> {
        let title = format!("Ledger from {} to {}", self.days.start(), self.days.end());
        let evidence = match evidence {
            Evidence::Checkpoint(document) => format!(
                "<p>The cluster signed this checkpoint after the verdicts were read. The signature covers the events, not this \
                 page. Save the checkpoint as a file, check the events with <code>escapement audit verify --checkpoint FILE</code>, \
                 and compute the verdicts again with <code>escapement ledger --recompute</code>.</p>\n\
                 <pre id=\"checkpoint\">{}</pre>",
                escaped(document)
            ),
            Evidence::Unsigned(why) => {
                format!("<p>This page names no signed checkpoint. {}</p>", escaped(why))
            }
        };

        let head = format!(
            "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><title>{title}</title><style>{STYLE}</style></head>\n\
             <body><h1>{title}</h1>\n<p>{}. As of {}.</p>\n<p><strong>{}</strong></p>\n\
             <h2>Tasks</h2>\n<p>Each mark is the worst verdict of a date: {}. A dot means that nothing was due.</p>\n\
             <table>\n{}",
            escaped(scope),
            self.view.as_of,
            LedgerTotals::from(self.totals).summary(),
            legend(),
            row("th", &["Task", "Days", "Occurrences"]),
        );
        let (open, close) = if occurring(self.totals).any(|(verdict, _)| is_exception(verdict)) {
            let columns = ["Task", "Date", "Scheduled at", "Verdict", "Reason", "Execution"];
            (format!("<table>\n{}", row("th", &columns)), "</table>")
        } else {
            ("<p>None.</p>".to_owned(), "")
        };
        let middle = format!("</table>\n<h2>Exceptions</h2>\n{open}");
        let end = format!("{close}\n<h2>Evidence</h2>\n{evidence}\n</body></html>\n");

        let tasks = once(head.into_bytes()).chain(self.each_task(Self::task_row));
        let exceptions = once(middle.into_bytes()).chain(self.each_task(Self::exception_rows));
        Document::of(tasks.chain(exceptions).chain([end.into_bytes()]))
    }

    fn task_row(&self, task: &TaskDays) -> Vec<u8> {
        let days = task.days();
        let mut marks = String::from("<code class=\"done\">");
        for day in (self.days.start().0..=self.days.end().0).map(Day) {
            match days.get(&day).and_then(|counts| counts.worst()) {
                Some(verdict) if is_exception(verdict) => {
                    let name = verdict.name();
                    marks +=
                        &format!("<span class=\"{name}\" title=\"{day}: {name}\">{}</span>", mark(verdict));
                }
                verdict => marks.push(verdict.map_or('.', mark)),
            }
        }
        marks += "</code>";

        let name = escaped(&task.name) + if task.is_deleted { " (deleted)" } else { "" };
        row("td", &[&name, &marks, &LedgerTotals::from(task.totals()).summary()]).into_bytes()
    }

    fn exception_rows(&self, task: &TaskDays) -> Vec<u8> {
        let name = escaped(&task.name);
        let mut rows = String::new();
        for (item, count) in self.rows(task, is_exception) {
            let at =
                if item.scheduled_at.is_empty() { format!("{count} not listed") } else { item.scheduled_at };
            let reason = escaped(&item.reason.unwrap_or_default());
            let execution = item.execution_id.unwrap_or_default();
            rows += &row("td", &[&name, &item.date, &at, &item.verdict, &reason, &execution]);
        }
        rows.into_bytes()
    }
}

/// Says which tasks a page covers.
pub fn scope(tenant: &str, task: Option<&str>, label: Option<&str>) -> String {
    let mut parts = vec![format!("Tenant {tenant}")];
    parts.extend(task.map(|task| format!("only the task {task}")));
    parts.extend(label.map(|label| format!("only tasks with the label {label}")));
    parts.join(", ")
}
