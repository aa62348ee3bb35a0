//! Lists monitors by urgency, with a bounded scan.

use escapement_base::identifier::TaskId;
use escapement_boxed::boxed;
use escapement_domain::monitoring::monitor::MonitorState;
use escapement_security::Permission;

use super::{MonitorService, MonitorView};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Monitors that one overview covers. The scan holds the state's read lock.
pub const OVERVIEW_MONITORS_MAX: usize = 20_000;
const BY_URGENCY: [MonitorState; 5] =
    [MonitorState::Down, MonitorState::Late, MonitorState::New, MonitorState::Up, MonitorState::Paused];

/// Selects the monitors of an overview.
#[derive(Clone, Copy, Debug)]
pub struct MonitorQuery<'a> {
    /// Where the scan begins.
    pub from: TaskId,
    /// Only those whose name contains this text, ignoring case.
    pub search: &'a str,
    /// Lists only those in this state. The others are still counted.
    pub state: Option<MonitorState>,
    /// How many matches to skip.
    pub start: usize,
    /// The page size.
    pub limit: usize,
}

/// Some monitors, the most urgent first.
#[derive(Clone, Debug, Default)]
pub struct MonitorOverview {
    /// The number of matches in each state.
    pub counts: Vec<(MonitorState, usize)>,
    /// The requested page.
    pub items: Vec<MonitorView>,
    /// The first monitor that the scan did not reach.
    pub unscanned: Option<TaskId>,
}

impl<'a> MonitorService<'a> {
    /// Counts and lists up to [`OVERVIEW_MONITORS_MAX`] monitors.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn overview(
        self,
        caller: &Caller,
        query: MonitorQuery<'_>,
    ) -> Result<MonitorOverview, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let search = query.search.to_lowercase();
        self.deps.replica.read(|cluster_state| {
            let mut overview = MonitorOverview::default();
            let Some(tenant) = cluster_state.tenant_number(caller.tenant()) else { return Ok(overview) };
            let mut monitors = cluster_state.monitors().of(tenant, query.from);
            let mut found = Vec::new();
            for (id, monitor) in monitors.by_ref().take(OVERVIEW_MONITORS_MAX) {
                let Some(task) = cluster_state.task(tenant, id).filter(|task| caller.reaches(task)) else {
                    continue;
                };
                if search.is_empty()
                    || task.definition.header()?.name_passes(|name| name.to_lowercase().contains(&search))
                {
                    found.push((monitor.state, task, monitor));
                }
            }
            overview.unscanned = monitors.next().map(|(id, _)| id);
            let in_state = |state: MonitorState| found.iter().filter(move |(own, ..)| *own == state);
            overview.counts = BY_URGENCY.map(|state| (state, in_state(state).count())).into();
            let states = BY_URGENCY.into_iter().filter(|state| query.state.is_none_or(|only| only == *state));
            for (_, task, monitor) in states.flat_map(in_state).skip(query.start).take(query.limit) {
                overview.items.push(MonitorView::of(caller, cluster_state, task, monitor)?);
            }
            Ok(overview)
        })
    }
}
