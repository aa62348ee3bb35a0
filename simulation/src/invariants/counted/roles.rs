//! *run-role*: derives the kind and the dates of a run from its request or its origin.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::counting::{RunDates, RunKind, RunRole};

use super::{Case, Role, Run, Witness};
use crate::world::repeated_work::{Order, OrderKind};

pub(super) fn date_at(at: Timestamp, day_starts_at: u32) -> Day {
    Day::in_utc(at.minus(Span::seconds(day_starts_at.into())))
}

fn is_extra(order: Order) -> bool {
    match order.kind {
        OrderKind::Start { replace: Some(false), .. } => true,
        OrderKind::Rerun { .. } => false,
        OrderKind::SetTimer => order.shop.is_some(),
        _ => order.shop.is_some() && !order.is_regular,
    }
}

impl Witness<'_> {
    /// The role of a start, and its way. `None` if nothing explains it.
    pub(super) fn derive_role(
        &self,
        record: &Record,
        task: TaskId,
        occurrence: Occurrence,
        at: Timestamp,
        binding: Option<&ExecutionInputs>,
    ) -> Option<(Role, Case)> {
        let now = record.header.at;
        let date = date_at(at, self.definitions.get(&task)?.day_starts_at());
        let plain =
            Role { dates: date.into(), is_extra: false, is_dated: false, is_again: false, owed_since: now };

        Some(match occurrence {
            Occurrence::Scheduled(_) => (Role { is_dated: true, owed_since: at, ..plain }, Case::Fire),
            Occurrence::Event(_) => (plain, Case::Event),
            Occurrence::Monitor { .. } => (plain, Case::Ping),
            Occurrence::Timer { sequence, .. } => {
                (Role { is_extra: is_extra(*self.timers.get(&sequence)?), ..plain }, Case::Timer)
            }
            Occurrence::After { run, .. } => (self.runs.get(&run)?.role, Case::Chain),
            Occurrence::Called { .. } => {
                let caller = self.runs.get(&binding?.caller.as_ref()?.run)?;
                (Role { is_dated: false, ..caller.role }, Case::Call)
            }
            Occurrence::Joined { .. } => {
                let date = occurrence.date()?;
                let is_again = self.pending.contains_key(&(task, date));
                (Role { dates: date.into(), is_dated: true, is_again, ..plain }, Case::Join)
            }
            Occurrence::Backfill { backfill, .. }
                if let Some(&(order, since)) = self.commands.get(&backfill) =>
            {
                self.requested_role(order, task, at, binding, since)?
            }
            _ => self.requested_role(self.order_of(record)?, task, at, binding, now)?,
        })
    }

    fn requested_role(
        &self,
        order: Order,
        task: TaskId,
        at: Timestamp,
        binding: Option<&ExecutionInputs>,
        owed_since: Timestamp,
    ) -> Option<(Role, Case)> {
        // A request is dated before it is committed, so its task may have had an earlier `day_starts_at` then.
        let recorded = RunRole::of(binding).dates.map(|dates| dates.business);
        let mut possible = self.day_starts.get(&task)?.iter().map(|start| date_at(at, *start));
        let current = date_at(at, self.definitions.get(&task)?.day_starts_at());
        let of_time = possible.find(|date| Some(*date) == recorded).unwrap_or(current);

        let (date, way) = match order.kind {
            OrderKind::Start { date: None, .. } => (of_time, Case::Manual),
            OrderKind::Start { date: Some(date), replace: Some(true) } if at == owed_since => {
                (date, Case::Replacement)
            }
            OrderKind::Start { date: Some(date), .. } => (date, Case::DatedStart),
            OrderKind::BackfillDates(from, to) => (of_time.clamp(from, to), Case::Backfill),
            OrderKind::BackfillTimes(..) => (of_time, Case::Backfill),
            OrderKind::Rerun { date, .. } => (date, Case::Rerun),
            _ => return None,
        };

        let closed = self.workload.closed;
        let is_rolled = self.definitions[&task].has_business_days() && date == Day(closed.0 + 1);
        let role = Role {
            dates: RunDates { business: date, unmoved: if is_rolled { closed } else { date } },
            is_extra: is_extra(order),
            is_dated: way != Case::Manual,
            // A resolution drops the start that a rerun owes.
            is_again: if way == Case::Rerun {
                self.pending.contains_key(&(task, date))
            } else {
                order.is_again
            },
            owed_since,
        };
        Some((role, way))
    }

    /// Compares the role in a binding with the derived one.
    pub(super) fn check_role(&mut self, id: ExecutionId, run: &Run, binding: Option<&ExecutionInputs>) {
        let recorded = RunRole::of(binding);
        let expected = run.role;

        // A record leaves out the dates of UTC, unless a join reads them.
        let is_joined = self
            .definitions
            .values()
            .any(|it| it.joins_by_date() && it.tasks_by_date().any(|it| it == run.task));
        let may_lack_dates = !is_joined || self.runs.contains_key(&id);
        let implied = may_lack_dates.then(|| Day::in_utc(run.scheduled_at).into());

        let is_right = recorded.dates.or(implied) == Some(expected.dates)
            && (recorded.kind == RunKind::Extra) == expected.is_extra;
        self.require("run-role", is_right, || format!("{id} has {recorded:?} instead of {expected:?}"));
    }
}
