//! The parts of a wait in which a hold or an enforced calendar applied. They replace the other reasons.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use escapement_base::collecting::SharedSort as _;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::Event;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::change::Subject;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;

use super::queueing::EVENTS_PER_NOTE;
use super::tracer::Tracer;
use super::{DELAY_MIN, Period};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionRow, Mark};

/// The reason and the detail of a time in which a run had no open step.
pub(super) const BETWEEN_STEPS: (&str, &str) = ("quota", "waited to start its next step");

/// Explains a part of a wait in which no hold applied.
type ExplainRest<'f, 'a> =
    &'f dyn Fn(&mut Tracer<'a>, Timestamp, Timestamp) -> Result<Vec<Period>, ServiceError>;

impl<'a> Tracer<'a> {
    /// The periods of a wait of an execution that has not begun.
    pub(super) fn with_holds(
        &mut self,
        row: &ExecutionRow,
        rules: Option<&SchedulingRules>,
        wait: Range<Timestamp>,
        rest: ExplainRest<'_, 'a>,
    ) -> Result<Vec<Period>, ServiceError> {
        if row.id.is_step() || wait.end.since(wait.start) < DELAY_MIN {
            return rest(self, wait.start, wait.end);
        }
        let mut holds = self.holds_by(&Subject::Task(row.task), wait.clone())?;
        holds.extend(self.freezes(row, rules, wait.clone())?);
        holds.shared_sort_by_key(|hold| hold.from);

        let mut periods = Vec::new();
        let mut from = wait.start;
        for hold in holds {
            let end = hold.end();
            if hold.from > from {
                periods.extend(rest(self, from, hold.from)?);
            }
            if end > from {
                periods.push(Period::new(hold.reason, hold.detail, from.max(hold.from), end));
                from = end;
            }
        }
        if from < wait.end {
            periods.extend(rest(self, from, wait.end)?);
        }
        Ok(periods)
    }

    /// The critical path of a run, with the holds that kept its next steps from starting.
    pub(super) fn with_holds_between_steps(
        &mut self,
        run: &ExecutionRow,
        rules: Option<&SchedulingRules>,
        path: Vec<Period>,
    ) -> Result<Vec<Period>, ServiceError> {
        let mut periods = Vec::new();
        for period in path {
            if period.step.is_some() {
                periods.push(period);
                continue;
            }
            periods.extend(self.with_holds(run, rules, period.from..period.end(), &|_, from, to| {
                Ok(vec![Period::new(BETWEEN_STEPS.0, BETWEEN_STEPS.1, from, to)])
            })?);
        }
        Ok(periods)
    }

    fn freezes(
        &mut self,
        row: &ExecutionRow,
        rules: Option<&SchedulingRules>,
        mut wait: Range<Timestamp>,
    ) -> Result<Vec<Period>, ServiceError> {
        let own = BTreeSet::from_iter(rules.iter().flat_map(|it| it.calendars.iter().cloned()));
        let task = self.task(row.task);
        let current = BTreeSet::from_iter(task.iter().flat_map(|it| it.rules.calendars.iter().cloned()));
        // A calendar that was added or removed since is taken to be the task's last change.
        let changed_at = task.map_or(wait.end, |it| it.updated_at);
        if own.is_empty() && current.is_empty() {
            return Ok(Vec::new());
        }

        self.service.each_marked(
            self.tenant,
            &Mark::Override(row.id),
            0..u64::MAX,
            false,
            &mut |record| {
                wait.end = wait.end.min(record.header.at);
                Ok(ControlFlow::Break(()))
            },
        )?;

        let mut periods = Vec::new();
        for name in own.union(&current) {
            let from = if own.contains(name) { wait.start } else { wait.start.max(changed_at) };
            let to = if current.contains(name) { wait.end } else { wait.end.min(changed_at) };
            periods.extend(self.holds_by(&Subject::Calendar(name.clone()), from..to)?);
        }
        Ok(periods)
    }

    /// When a task was held or a calendar closed during a wait, latest first.
    fn holds_by(
        &mut self,
        subject: &Subject,
        mut wait: Range<Timestamp>,
    ) -> Result<Vec<Period>, ServiceError> {
        let service = self.service;
        let before = service.deps.read_models.before(self.tenant, wait.end)? + 1;
        let mut periods = Vec::new();

        service.each_marked(self.tenant, &Mark::Hold(subject.clone()), 0..before, true, &mut |record| {
            let by_calendar =
                || Some(("calendar", format!("was frozen by the calendar `{}`", subject.key())));
            let cause = match (&record.event, record.event.start_event()) {
                (_, Some(StartEvent::Held(_))) => Some((
                    "held",
                    format!("was held, because {} had paused its task with a hold", record.header.actor),
                )),
                (_, Some(StartEvent::Calendar { state, .. })) if !state.is_open => by_calendar(),
                (Event::CalendarPut { calendar, .. }, _) if calendar.is_enforced() => by_calendar(),
                _ => None,
            };
            let from = record.header.at.max(wait.start);
            if from < wait.end {
                periods.extend(cause.map(|(reason, detail)| Period::new(reason, detail, from, wait.end)));
                wait.end = from;
            }

            self.events_left = self.events_left.saturating_sub(EVENTS_PER_NOTE);
            Ok(if wait.is_empty() || self.events_left == 0 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok(periods)
    }
}
