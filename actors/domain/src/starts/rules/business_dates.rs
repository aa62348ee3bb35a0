//! The business date of a run. For a run that has not recorded it, this reads time zone data, so no command may depend on it.
//!
//! Invariant: a run that another one has called or started has the date of that run.

use std::borrow::Cow;

use escapement_base::identifier::TenantId;
use escapement_base::limits::CHAIN_TASKS_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::calendar::Calendar;
use escapement_schedule::trigger::Trigger;
use escapement_schedule::{BusinessClock, LocalClock};

use crate::executions::state::{Execution, Occurrence};
use crate::starts::run_values::BusinessDates;
use crate::state::ClusterState;
use crate::tasks::definition::Definition;

/// The time that gives an occurrence its date. A manual move does not change it.
pub(crate) fn dated_time(occurrence: Occurrence, scheduled_at: Timestamp) -> Timestamp {
    if let Occurrence::Moved(original) = occurrence { original } else { scheduled_at }
}

impl ClusterState {
    /// The definition whose trigger gives a task's runs their zone and business days: its own, or that of its first predecessor.
    #[must_use]
    pub(crate) fn dating_definition<'a>(&self, tenant: TenantId, own: &'a Definition) -> Cow<'a, Definition> {
        let mut found = Cow::Borrowed(own);
        for _ in 0..CHAIN_TASKS_MAX {
            let Some(earlier) = self.first_predecessor(tenant, &found) else { break };
            found = Cow::Owned(earlier);
        }
        found
    }

    /// The clock of a task's business dates. A join by date has the latest time of its schedules, which lies within its
    /// date only on the clock whose days start last. The tasks after it have the same time.
    #[must_use]
    pub fn dating_clock(&self, tenant: TenantId, own: &Definition) -> BusinessClock {
        let mut found = Cow::Borrowed(own);
        for _ in 0..CHAIN_TASKS_MAX {
            let Trigger::After { tasks, .. } = &found.trigger else { break };
            if found.joins_by_date() {
                let roots = tasks.iter().flat_map(|task| self.roots_of(tenant, *task));
                let schedules = roots.filter_map(|root| root.definition.open_definition().ok());
                let latest = schedules.max_by_key(Definition::day_starts_at);
                return latest.as_ref().unwrap_or(&found).business_clock();
            }
            let Some(earlier) = self.first_predecessor(tenant, &found) else { break };
            found = Cow::Owned(earlier);
        }
        found.business_clock()
    }

    fn first_predecessor(&self, tenant: TenantId, definition: &Definition) -> Option<Definition> {
        let Trigger::After { tasks, .. } = &definition.trigger else { return None };
        self.task(tenant, *tasks.first()?)?.definition.open_definition().ok()
    }

    /// The clock of a task's other dates and of its deadline. A join by date takes that of its predecessors.
    #[must_use]
    pub fn clock_of(&self, tenant: TenantId, definition: &Definition) -> LocalClock {
        match definition.joins_by_date() && !definition.has_zone() {
            true => self.dating_definition(tenant, definition).clock(),
            false => definition.clock(),
        }
    }

    /// The calendar whose closed days `previous_business_date` skips.
    #[must_use]
    pub fn business_calendar(&self, tenant: TenantId, definition: &Definition) -> Option<&Calendar> {
        Some(&self.calendars.get(tenant, definition.business_calendars().next()?)?.calendar)
    }

    /// The dates of a run that has this definition.
    pub(crate) fn business_dates(&self, run: &Execution, definition: &Definition) -> Option<BusinessDates> {
        if let Some(first) = self.callers_from(run.caller()).last() {
            return Some(self.dates_of_uncalled(first, &first.definition.open_definition().ok()?));
        }
        Some(self.dates_of_uncalled(run, definition))
    }

    fn dates_of_uncalled(&self, run: &Execution, definition: &Definition) -> BusinessDates {
        let dated = |task, definition: &Definition, at: Timestamp| {
            let dating = self.dating_definition(run.tenant, definition);
            let date = self.date_at(run.tenant, task, self.dating_clock(run.tenant, definition), at);
            (date, self.business_calendar(run.tenant, &dating))
        };

        let of_join = || Some(self.origin_of_run(run)?.occurrence.date()?.into());
        if let Some(dates) = run.role().dates.or_else(of_join) {
            let own = self.dating_definition(run.tenant, definition);
            let listed =
                run.role().predecessor.and_then(|_| self.task(run.tenant, *own.trigger.awaited().first()?));
            let listed = listed.and_then(|task| task.definition.open_definition().ok());
            let dating = self.dating_definition(run.tenant, listed.as_ref().unwrap_or(&own));
            return BusinessDates::new(dates, self.business_calendar(run.tenant, &dating));
        }

        // Any other join runs at a time of its own, and works for the latest date among its predecessors.
        let causes = self.chains.run(run.run()).into_iter().flat_map(|chain| chain.causes());
        let joined = causes.filter_map(|(task, end)| {
            Some(dated(
                task,
                &self.task(run.tenant, task)?.definition.open_definition().ok()?,
                end.execution.scheduled_at(),
            ))
        });

        let (date, calendar) = joined.max_by_key(|(date, _)| *date).unwrap_or_else(|| {
            let origin = self.chains.origin_of(run.occurrence);
            let own = dated_time(run.occurrence, run.scheduled_at);
            let own = origin.map_or(own, |origin| dated_time(origin.occurrence, origin.scheduled_at));
            dated(run.task, definition, run.role().predecessor.map_or(own, |it| it.unmoved_at))
        });
        BusinessDates::new(date.into(), calendar)
    }
}
