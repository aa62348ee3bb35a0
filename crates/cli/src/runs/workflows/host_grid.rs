//! The grid of hosts by steps in `run show`.

use escapement_client::table::{Narrow, Table, visible};
use escapement_responses::workflows::run::{HostGridRow, Run};

/// With more hosts than this, those with the same statuses share a row.
const ROWS_MAX: usize = 50;
const NAMES_IN_ROW_MAX: usize = 2;
pub(crate) const NAMES_IN_LINE_MAX: usize = 10;

/// Such as `web-1, web-2 and 38 more`.
pub(crate) fn host_names(names: &[String], shown_max: usize) -> String {
    match names.split_at(names.len().min(shown_max)) {
        (shown, []) => shown.join(", "),
        (shown, rest) => format!("{} and {} more", shown.join(", "), rest.len()),
    }
}

pub(super) fn host_grid(run: &Run) -> String {
    let id = &run.id;
    let steps: Vec<String> = run.host_steps.iter().map(|step| visible(step)).collect();
    // No step's name has a space, so none is taken for the last column.
    let headers = ["HOST"].into_iter().chain(steps.iter().map(String::as_str)).chain(["DETAIL "]);
    let mut table = Table::new(headers).narrowing(&[Narrow::Below("DETAIL ")]);

    let is_grouped = run.host_grid.iter().map(|group| group.hosts.len()).sum::<usize>() > ROWS_MAX;
    for group in &run.host_grid {
        for hosts in group.hosts.chunks(if is_grouped { usize::MAX } else { 1 }) {
            let mut cells = vec![host_names(hosts, NAMES_IN_ROW_MAX)];
            for status in &group.statuses {
                cells.push(if status == HostGridRow::NO_STATUS { "-".into() } else { status.clone() });
            }
            cells.push(group.reason.clone().unwrap_or_default());
            table.row(cells);
        }
    }
    format!("{table}`escapement run show {id} --step STEP` lists a step's hosts with their executions\n")
}

#[cfg(test)]
mod tests {
    use escapement_client::fixtures::read;
    use serde_json::json;

    use super::*;

    #[test]
    fn hosts_share_a_row_only_in_a_large_run() {
        let grid = |count: usize| {
            let hosts = Vec::from_iter((1..count).map(|number| format!("w{number}")));
            let rows = json!([{"hosts": ["w0"], "statuses": ["failed", "none"]},
                {"hosts": hosts, "statuses": ["skipped", "skipped"], "reason": "stopped"}]);
            let run = json!({"id": "ID", "task_id": "T", "status": "failed", "steps": [],
                "host_steps": ["drain", "patch"], "host_grid": rows});
            host_grid(&read(run))
        };
        let expected = "\
HOST                 drain    patch    DETAIL
w0                   failed   -
w1, w2 and 997 more  skipped  skipped  stopped
";
        assert!(grid(1_000).starts_with(expected), "{}", grid(1_000));
        assert_eq!(grid(ROWS_MAX).lines().count(), ROWS_MAX + 2);
    }
}
