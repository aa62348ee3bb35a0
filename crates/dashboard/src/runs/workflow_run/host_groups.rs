//! The hosts of a run, grouped by outcome and output, each with its condition and its earlier results.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::{ExecutionQuery, ExecutionRow};
use escapement_service::runs::executions::causes::{error_of, pattern_of};
use escapement_service::runs::workflows::steps::WorkflowStep;
use escapement_service::workers::agents::AgentView;

use super::Run;
use super::steps::{explain, items_address};
use crate::context::formatting::{StatusIcon, counted_status};
use crate::context::frame::PageError;
use crate::context::host_state::{condition, last_contact};
use crate::context::paging::excerpt;
use crate::runs::output::pieces;

/// The hosts whose output is compared. Failures come first, and the rest is grouped by status and error alone.
const OUTPUTS_MAX: usize = 100;
const GROUPS_MAX: usize = 24;
const HOSTS_PER_GROUP_MAX: usize = 40;
/// The earlier runs that are read, as long as they have at most so many hosts together.
const EARLIER_RUNS_MAX: usize = 9;
const EARLIER_HOSTS_MAX: usize = 2_000;

/// What is known about a run's hosts from outside the run.
#[derive(Default)]
pub(super) struct HostFacts {
    /// Empty if the user may not read agents.
    pub(super) agents: BTreeMap<Arc<str>, AgentView>,
    /// The results of each host in earlier runs, from the latest.
    pub(super) earlier: BTreeMap<Arc<str>, Vec<Status>>,
}

impl HostFacts {
    pub(super) async fn read(run: &Run<'_>) -> Result<Self, PageError> {
        let Some(step) = run.hosts_step() else { return Ok(Self::default()) };
        let (service, caller, row) = (&run.visitor.call.service, &run.visitor.caller, &run.view.row);
        let mut facts = Self::default();
        let agents = service.agent_service().agents(caller).await.unwrap_or_default();
        facts.agents.extend(agents.into_iter().map(|view| (view.name.clone(), view)));
        let count = (EARLIER_HOSTS_MAX / step.items.len().max(1)).min(EARLIER_RUNS_MAX);
        let query = ExecutionQuery {
            task: Some(row.task),
            before: Some(row.id),
            ..ExecutionQuery::newest(2 * EARLIER_RUNS_MAX)
        };
        let earlier = service.execution_service().executions(caller, &query).await?.items;
        for earlier in earlier.iter().filter(|row| row.workflow.is_some()).take(count.max(1)) {
            // Retention may have removed it since.
            let view = service.workflow_service().workflow_run(caller, earlier.id).await.ok().flatten();
            for row in view.iter().flat_map(|view| &view.steps).flat_map(WorkflowStep::rows) {
                row.bound_host()
                    .into_iter()
                    .for_each(|host| facts.earlier.entry(host.clone()).or_default().push(row.status));
            }
        }
        Ok(facts)
    }

    /// A host's condition with its last contact, and whether it is online.
    pub(super) fn condition_of(&self, run: &Run<'_>, host: &str) -> Option<(String, bool)> {
        let view = self.agents.get(host)?;
        let contact = if view.agent.is_online {
            String::new()
        } else {
            format!(", last seen {}", last_contact(run.visitor, view))
        };
        Some((format!("{}{contact}", condition(view)), view.agent.is_online))
    }
}

pub(super) struct HostGroups {
    pub(super) groups: Vec<HostGroup>,
    /// The hosts that have not started or whose group is not shown, and the address of all hosts.
    pub(super) others: usize,
    pub(super) all: String,
}

pub(super) struct HostGroup {
    pub(super) icon: StatusIcon,
    /// Such as `2 failed`.
    pub(super) heading: String,
    pub(super) has_same_output: bool,
    /// The error or reason, and the last line of output.
    pub(super) reason: String,
    pub(super) last_line: String,
    pub(super) is_open: bool,
    pub(super) hosts: Vec<HostLine>,
    pub(super) count: usize,
    /// The address of the hosts with its status.
    pub(super) list: String,
}

pub(super) struct HostLine {
    pub(super) name: String,
    pub(super) page: String,
    pub(super) is_selected: bool,
    pub(super) condition: Option<(String, bool)>,
    pub(super) previous: Option<StatusIcon>,
    pub(super) duration: String,
}

impl HostGroups {
    /// Halves the longest list of hosts. Returns false if all are short.
    pub(super) fn shrink(&mut self) -> bool {
        let longest = self.groups.iter_mut().map(|group| &mut group.hosts).max_by_key(|hosts| hosts.len());
        longest.filter(|hosts| hosts.len() > 2).map(|hosts| hosts.truncate(hosts.len() / 2)).is_some()
    }

    pub(super) async fn of(run: &Run<'_>, step: &WorkflowStep, facts: &HostFacts) -> Self {
        let (service, caller) = (&run.visitor.call.service, &run.visitor.caller);
        let mut rows: Vec<Arc<ExecutionRow>> = step.rows().cloned().collect();
        rows.shared_sort_by_key(|row| (!row.status.is_failure(), row.status == Status::Succeeded));
        // The page of an open run is renewed every second.
        let is_compared = |row: &&Arc<ExecutionRow>| {
            row.attempt > 0 && (row.status.is_failure() || run.view.row.status.is_final())
        };
        let compared: Vec<_> = rows.iter().filter(is_compared).take(OUTPUTS_MAX).cloned().collect();
        let lines = service.execution_service().last_lines_of(caller, &compared).await;
        let mut outputs = BTreeMap::new();
        outputs.extend(compared.iter().map(|row| row.id).zip(lines));
        let mut positions = BTreeMap::new();
        let mut groups: Vec<Vec<&Arc<ExecutionRow>>> = Vec::new();
        for row in &rows {
            // Failures differ in times and process ids. In a success, a number may be the very result.
            let output = outputs.get(&row.id).map(|lines| match row.status.is_failure() {
                true => pattern_of(lines.last().map_or("", String::as_str), row),
                false => lines.join("\n").replace(row.host().unwrap_or_default(), ""),
            });
            let key = (
                row.status.name(),
                error_of(run.visitor.names(), row).replace(row.host().unwrap_or_default(), ""),
                output,
            );
            let position = *positions.entry(key).or_insert(groups.len());
            groups.resize(groups.len().max(position + 1), Vec::new());
            groups[position].push(row);
        }
        let others = groups.iter().skip(GROUPS_MAX).map(Vec::len).sum::<usize>() + step.not_started();
        let group = |rows: &Vec<&Arc<ExecutionRow>>| {
            let last_line = outputs.get(&rows[0].id).and_then(|lines| lines.last());
            if last_line.is_some() {
                service.note_execution_read(caller, rows[0], false);
            }
            let last_line =
                last_line.into_iter().flat_map(|line| pieces(line)).map(|piece| piece.text).collect();
            HostGroup::of(run, step, facts, rows, excerpt(last_line))
        };
        Self {
            groups: groups.iter().take(GROUPS_MAX).map(group).collect(),
            others,
            all: items_address(run, step, None, 0),
        }
    }
}

impl HostGroup {
    fn of(
        run: &Run<'_>,
        step: &WorkflowStep,
        facts: &HostFacts,
        rows: &[&Arc<ExecutionRow>],
        last_line: String,
    ) -> Self {
        let status = rows[0].status;
        let line = |row: &&Arc<ExecutionRow>| {
            let name = row.host().unwrap_or_default();
            HostLine {
                name: name.to_owned(),
                page: run.selecting("", row),
                is_selected: run.is_selected(row),
                condition: facts.condition_of(run, name),
                previous: facts
                    .earlier
                    .get(name)
                    .and_then(|results| results.first())
                    .copied()
                    .map(StatusIcon::of),
                duration: run.duration(row),
            }
        };
        Self {
            icon: StatusIcon::of(status),
            heading: counted_status((status, rows.len())),
            has_same_output: rows.len() > 1 && !last_line.is_empty(),
            reason: if status == Status::Succeeded { String::new() } else { explain(run, rows[0]) },
            last_line,
            is_open: status.is_failure() || rows.iter().any(|row| run.is_selected(row)),
            hosts: rows.iter().take(HOSTS_PER_GROUP_MAX).map(line).collect(),
            count: rows.len(),
            list: items_address(run, step, Some(status), 0),
        }
    }
}
