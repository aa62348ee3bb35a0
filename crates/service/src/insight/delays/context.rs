//! What may lie behind a long wait: holders that took longer than usual, and recent changes of tasks and settings.

use std::collections::BTreeSet;

use escapement_base::collecting::SharedSort as _;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_domain::messages::event::Event;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::change::{Saved, Subject};
use escapement_security::Permission;
use escapement_task_files::tasks::{changed_fields, definition_json};

use super::tracer::Tracer;
use super::{DELAY_MIN, Period};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

/// The longest periods, which get notes.
const NOTED_PERIODS_MAX: usize = 5;
/// How long before a period a change is recent.
const RECENT: Span = Span::hours(7 * 24);
/// The successful runs whose median is the usual duration.
const USUAL_RUNS: usize = 20;

impl Tracer<'_> {
    pub(super) fn add_context(&self, row: &ExecutionRow, periods: &mut [Period]) -> Result<(), ServiceError> {
        let mut longest: Vec<&mut Period> =
            periods.iter_mut().filter(|it| it.duration >= DELAY_MIN).collect();
        longest.shared_sort_by_key(|it| std::cmp::Reverse(it.duration));
        let mut seen = BTreeSet::new();
        for (position, period) in longest.into_iter().take(NOTED_PERIODS_MAX).enumerate() {
            let mut notes = Vec::new();
            for holder in &period.holders {
                let Some(holder) = self.readable(*holder)? else { continue };
                let run = if holder.id.is_step() { self.readable(holder.run())? } else { None };
                notes.extend(self.about(run.as_ref().unwrap_or(&holder), true)?);
            }
            notes.extend(self.change_of_limit(period)?);
            let is_running = period.reason == "running";
            if let Some(run) = period.run.filter(|_| is_running) {
                notes.extend(self.readable(run)?.map(|run| self.about(&run, true)).transpose()?.flatten());
            } else if position == 0 {
                notes.extend(self.about(row, is_running && !row.id.is_step())?);
            }
            period.notes.extend(notes.into_iter().filter(|note| seen.insert(note.clone())));
        }
        Ok(())
    }

    /// How long a run took and usually takes, and the last change of its task if that was recent.
    fn about(&self, row: &ExecutionRow, with_duration: bool) -> Result<Option<String>, ServiceError> {
        let query = ExecutionQuery {
            task: Some(row.task),
            status: Some(Status::Succeeded),
            before: Some(row.id),
            ..ExecutionQuery::newest(USUAL_RUNS)
        };
        let earlier = self.service.deps.read_models.executions(self.tenant, &query)?.items;
        let mut durations: Vec<Span> = earlier.iter().filter_map(|it| it.final_duration()).collect();
        durations.sort_unstable();
        let usual = durations
            .get(durations.len() / 2)
            .map(|usual| format!(", usually {}", usual.rough()))
            .unwrap_or_default();
        let verb = if row.status.is_final() { "took" } else { "has run for" };
        let took = row
            .duration(self.now)
            .filter(|_| with_duration)
            .map(|took| format!("{verb} {}{usual}", took.rough()));
        let head = self.task(row.task).map(|task| task.stream);
        let version =
            |number| self.service.task_service().stored_version(self.tenant, row.task, head, number);
        let is_recent = |at: Timestamp| row.fired_at.unwrap_or(at).since(at) <= RECENT;
        let change = match version(row.task_version)?.filter(|it| it.version > 1 && is_recent(it.at)) {
            Some(later) => {
                let earlier = version(later.version - 1)?.map(|it| definition_json(&it.definition));
                let fields = earlier
                    .map(|it| changed_fields(&it, &definition_json(&later.definition)))
                    .unwrap_or_default();
                let what = if fields.is_empty() { "definition".into() } else { fields.join(", ") };
                Some(format!("{} changed its {what} at {} (version {})", later.by, later.at, later.version))
            }
            None => None,
        };
        let name = if took.is_some() { self.label(row) } else { self.task_name(row.task) };
        Ok(match (took, change) {
            (Some(took), Some(change)) => Some(format!("{name} {took}; {change}")),
            (Some(took), None) => Some(format!("{name} {took}")),
            (None, change) => change.map(|change| format!("{name}: {change}")),
        })
    }

    fn change_of_limit(&self, period: &Period) -> Result<Option<String>, ServiceError> {
        let is_allowed = !self.caller.is_limited() && self.caller.may(Permission::Read).is_ok();
        let Some(limit) = period.limit.clone().filter(|_| is_allowed) else { return Ok(None) };
        let subject = Subject::Limit(limit.clone());
        let before = self.service.deps.read_models.before(self.tenant, period.end())? + 1;
        let latest = self
            .service
            .latest_change_of(self.tenant, subject, before, |event| matches!(event, Event::Placement(_)))?;
        let Some(record) = latest.filter(|it| period.from.since(it.header.at) <= RECENT) else {
            return Ok(None);
        };
        let Some((subject, Some(Saved::Limit { capacity, rate }))) = Subject::set_by(&record.event) else {
            return Ok(None);
        };
        let field = if matches!(limit, ConcurrencyLimit::Pool(_)) { "capacity" } else { "max_concurrent" };
        let value = rate
            .filter(|_| period.reason == "rate")
            .map_or(format!("{field} {capacity}"), |rate| format!("rate {rate}"));
        Ok(Some(format!(
            "{} set the {} `{}` to {value} at {}",
            record.header.actor,
            subject.kind(),
            subject.key(),
            record.header.at
        )))
    }
}
