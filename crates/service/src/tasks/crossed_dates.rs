//! Warns of the occurrences that a change of a task's `business_days` repeats or loses.

use escapement_domain::tasks::date_changes::Crossing;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::state::Task;
use escapement_schedule::BusinessDays;

use super::TaskService;
use crate::context::caller::Caller;

const NAMED_MAX: usize = 10;

fn rules(definition: &Definition) -> Vec<BusinessDays> {
    definition.date_rules().into_iter().filter_map(|rules| rules.business_days).collect()
}

impl TaskService<'_> {
    pub(super) fn crossed_dates(
        self,
        caller: &Caller,
        task: &Task,
        old: &Definition,
        new: &Definition,
    ) -> Vec<String> {
        if rules(old) == rules(new) {
            return Vec::new();
        }
        let find = |name: &str| self.schedule_service().stored_calendar(caller, name);
        if let Some(name) = new.business_calendars().find(|name| find(name).is_none()) {
            return vec![format!(
                "the calendar `{name}` may repeat or lose an occurrence; save it first to see whether it does"
            )];
        }
        let timetable =
            |definition| Timetable::with_calendars(definition, task.id, task.created_at, &find).ok();
        let Some((before, after)) = timetable(old).zip(timetable(new)) else { return Vec::new() };

        let mut crossings = before.crossings(&after, new.business_clock(), task.created_at, self.now());
        let others = crossings.split_off(crossings.len().min(NAMED_MAX)).len();
        let warning = |crossing| match crossing {
            Crossing::Repeated { date, at } => format!(
                "the occurrence of {date} was already due, and the new `business_days` make it due again; to run it only once, use \
                 `task skip --at {at}`"
            ),
            Crossing::Lost { date, moved } => format!(
                "the new `business_days` move the occurrence of {date} into the past, so it will not run; use `task run --date {moved}`"
            ),
        };
        let rest =
            (others > 0).then(|| format!("the new `business_days` repeat or lose {others} more occurrences"));
        crossings.into_iter().map(warning).chain(rest).collect()
    }
}
