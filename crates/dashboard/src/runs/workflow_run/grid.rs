//! The grid of hosts by steps on the page of a run.

use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::executions::causes::error_of;
use escapement_service::runs::workflows::host_grid::{HostGrid, HostRow};

use super::Run;
use super::steps::{explain, icon_of};
use crate::context::formatting::{StatusIcon, counted};
use crate::context::paging::Pager;

pub(super) const PAGE_PARAMETER: &str = "hosts";
/// The HTML of one page of rows, which leaves room for the steps and the log.
const GRID_BYTES_MAX: usize = 40_000;
/// The HTML of a cell, and the most that a row has besides its cells.
const CELL_BYTES: usize = 200;
const ROW_BYTES: usize = 600;

pub(super) struct Grid {
    pub(super) summary: String,
    pub(super) steps: Vec<String>,
    pub(super) rows: Vec<GridRow>,
    /// `None` in the overview of a large run, where hosts with the same outcome share a row.
    pub(super) pager: Option<Pager>,
}

pub(super) struct GridRow {
    pub(super) host: String,
    /// The number of further hosts in this row, and the page on which they begin.
    pub(super) more: Option<(usize, usize)>,
    pub(super) cells: Vec<Option<Cell>>,
    /// Why not all of its steps have succeeded.
    pub(super) detail: String,
}

pub(super) struct Cell {
    /// The query that selects it.
    pub(super) query: String,
    pub(super) icon: StatusIcon,
    pub(super) is_selected: bool,
}

impl Grid {
    /// `None` for a task without steps of its own, whose page groups the hosts by their output.
    pub(super) fn of(run: &Run<'_>, is_paged: bool) -> Option<Self> {
        if run.hosts_step().is_some() {
            return None;
        }
        let mut grid = HostGrid::of(&run.view, run.plan.as_deref())?;
        let summary = summary(run, &grid);

        let size = (GRID_BYTES_MAX / (ROW_BYTES + CELL_BYTES * grid.steps.len())).max(1);
        let pager = (is_paged || grid.hosts.len() <= size)
            .then(|| Pager::cut_with(run.visitor, PAGE_PARAMETER, &mut grid.hosts, |_| size));
        let page = pager
            .as_ref()
            .filter(|_| is_paged)
            .map(|it| format!("{PAGE_PARAMETER}={}&", it.page))
            .unwrap_or_default();
        let cell = |row: &ExecutionRow| Cell {
            query: format!("{page}select={}", row.id),
            icon: icon_of(run, row),
            is_selected: run.is_selected(row),
        };

        let mut rows = Vec::new();
        let mut position = 0;
        for group in
            grid.hosts.chunk_by(|one, other| pager.is_none() && are_alike(run, one, other)).take(size)
        {
            let host = &group[0];
            rows.push(GridRow {
                host: host.name.to_string(),
                more: (group.len() > 1).then(|| (group.len() - 1, (position + 1) / size + 1)),
                cells: host.cells.iter().map(|row| row.map(cell)).collect(),
                detail: host.cause.map(|row| explain(run, row)).unwrap_or_default(),
            });
            position += group.len();
        }
        Some(Self {
            summary,
            steps: grid.steps.iter().map(|step| step.name.to_string()).collect(),
            rows,
            pager,
        })
    }
}

fn are_alike(run: &Run<'_>, one: &HostRow<'_>, other: &HostRow<'_>) -> bool {
    let status = |cell: &Option<&ExecutionRow>| cell.map(|row| (row.status, row.is_unreachable()));
    let error = |row: &ExecutionRow| error_of(run.visitor.names(), row);
    one.cells.iter().map(status).eq(other.cells.iter().map(status))
        && one.cause.map(error) == other.cause.map(error)
}

/// Such as `40 hosts, 1 failed, 30 not started`.
fn summary(run: &Run<'_>, grid: &HostGrid<'_>) -> String {
    let causes = grid.hosts.iter().filter_map(|host| host.cause);
    let is_skipped =
        |host: &&HostRow<'_>| host.cells.iter().flatten().all(|row| row.status == Status::Skipped);
    let counts = [
        (causes.clone().filter(|row| row.status.is_failure() && !run.allows_failure(row)).count(), "failed"),
        (causes.clone().filter(|row| !row.status.is_final()).count(), "in progress"),
        (causes.filter(|row| row.status == Status::Cancelled).count(), "cancelled"),
        (grid.hosts.iter().filter(is_skipped).count(), "skipped"),
        (grid.not_started, "not started"),
    ];

    let mut text = counted(grid.hosts.len() + grid.not_started, "host", "hosts");
    for (count, label) in counts.into_iter().filter(|(count, _)| *count > 0) {
        text += &format!(", {count} {label}");
    }
    text
}
