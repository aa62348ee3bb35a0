//! Formats verdicts for `ledger` and `status`.

use std::ops::RangeInclusive;

use escapement_base::timestamp::Timestamp;
use escapement_client::screen::{or_dash, or_empty};
use escapement_client::table::{Narrow, Table, shortened};
use escapement_domain::monitoring::ledger::{Day, Verdict};
use escapement_responses::ledger::{LedgerItem, LedgerPage, LedgerTask, legend, mark};

/// Rows of each section of `status`.
const STATUS_ROWS: usize = 20;

/// The tasks by days, the exceptions that the page lists, and the totals.
pub(super) fn tables(page: &LedgerPage, days: &RangeInclusive<Day>) -> String {
    let LedgerPage { from, to, as_of, totals, .. } = page;
    if page.tasks.is_empty() {
        return format!("nothing was due from {from} to {to}; as of {as_of}\n");
    }

    let dates = Vec::from_iter((days.start().0..=days.end().0).map(|day| Day(day).to_string()));
    let range = format!("{from} TO {to}");
    let mut grid = Table::new(["TASK", ">DUE", ">DONE", ">PROBLEMS", &range]);
    for task in &page.tasks {
        let name = shortened(&task.task_name) + if task.is_deleted { " (deleted)" } else { "" };
        let [due, done, problems] =
            [task.totals.due, task.totals.done, task.totals.problems].map(|it| it.to_string());
        grid.row([name, due, done, problems, verdict_symbols(task, &dates)]);
    }
    let mut parts = vec![format!("{grid}{}  . nothing due\n", legend())];

    let (pending, exceptions): (Vec<_>, Vec<_>) =
        page.items.iter().partition(|it| it.verdict == Verdict::Pending.name());
    parts.extend((!exceptions.is_empty()).then(|| occurrences(exceptions.iter().copied())));
    parts.extend(expected_ends(&pending, Timestamp::parse(&page.as_of).ok()));
    let unlisted = (totals.due - totals.done).saturating_sub(exceptions.len() as u64);
    if unlisted > 0 {
        parts.push(format!("{unlisted} more exceptions of frequent tasks are only counted\n"));
    }
    parts.push(format!("{}; as of {as_of}\n", totals.summary()));
    parts.join("\n")
}

/// The worst verdict of each date.
fn verdict_symbols(task: &LedgerTask, dates: &[String]) -> String {
    let mut days = task.days.iter().peekable();
    let of_date = |date: &String| match days.next_if(|day| day.date == *date) {
        Some(day) => Verdict::ALL.into_iter().find(|it| it.name() == day.verdict).map_or('*', mark),
        None => '.',
    };
    dates.iter().map(of_date).collect()
}

fn expected_ends(pending: &[&LedgerItem], now: Option<Timestamp>) -> Option<String> {
    pending.iter().find(|item| item.expected_end.is_some())?;
    let mut table = Table::new(["PENDING", "DATE", "EXPECTED END", "DEADLINE"]);
    for item in pending.iter().filter(|item| item.expected_end.is_some()) {
        let [end, due] = [&item.expected_end, &item.deadline]
            .map(|at| at.as_deref().and_then(|at| Timestamp::parse(at).ok()));
        let mark = match due {
            Some(_) if now > due => " (missed)",
            Some(_) if end > due => " (at risk)",
            _ => "",
        };
        table.row([
            shortened(&item.task_name),
            item.date.clone(),
            or_dash(&item.expected_end),
            or_dash(&item.deadline) + mark,
        ]);
    }
    Some(table.to_string())
}

fn occurrences<'a>(items: impl IntoIterator<Item = &'a LedgerItem>) -> String {
    let mut table = Table::new(["TASK", "SCHEDULED AT", "VERDICT", "EXECUTION", "REASON"])
        .narrowing(&[Narrow::Below("REASON"), Narrow::Hide("EXECUTION")]);
    for item in items {
        table.row([
            shortened(&item.task_name),
            item.scheduled_at.clone(),
            item.verdict.clone(),
            or_dash(&item.execution_id),
            or_empty(&item.reason),
        ]);
    }
    table.to_string()
}

/// A section of `status` that lists occurrences; empty if there are none.
pub(crate) fn status_section(title: &str, items: &[LedgerItem]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let more = if items.len() > STATUS_ROWS { "`escapement ledger` lists more\n" } else { "" };
    format!("{title}\n{}{more}", occurrences(items.iter().take(STATUS_ROWS)))
}
