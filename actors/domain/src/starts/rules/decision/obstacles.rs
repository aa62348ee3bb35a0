//! The condition of each rule that can keep an execution from opening, and how it is reported.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::limits::OPEN_EXECUTIONS_PER_TASK_MAX;
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::messages::event::SkipReason;
use crate::messages::response::Rejection;
use crate::starts::{Effect, Rule, StartRejection, StartSource};
use crate::state::ClusterState;
use crate::tasks::scheduling_rules::Timing;
use crate::tasks::state::{Phase, Task};
use crate::tenants::memory::MemoryPressure;
use crate::tenants::rules::memory_limits::OVERDRAWN_OPEN_MAX;

/// A rule whose condition holds.
pub(super) enum Obstacle {
    Paused,
    Finished,
    OwnerDisabled,
    Calendar {
        /// The calendar's name.
        name: Arc<str>,
        /// The earliest time at which it may open.
        until: Timestamp,
    },
    Quota(Box<Rejection>),
    Memory(MemoryPressure),
    Backlog {
        limit: usize,
    },
}

impl Obstacle {
    pub(super) fn rejection(self, task: &Task, now: Timestamp) -> Rejection {
        match self {
            Self::Paused => Rejection::WrongPhase { phase: "paused".into() },
            Self::Finished => Rejection::WrongPhase { phase: "finished".into() },
            Self::OwnerDisabled => Rejection::OwnerDisabled { owner: task.owner.clone(), since: Since },
            // The leader is about to plan the calendar, and the proposer repeats the request.
            Self::Calendar { until, .. } if until <= now => Rejection::Overdue { due: now },
            Self::Calendar { name, until } => StartRejection::Calendar(name, until).into(),
            Self::Quota(rejection) => *rejection,
            Self::Memory(pressure) => Rejection::MemoryFull(pressure, Since),
            Self::Backlog { limit } => {
                Rejection::TooMany { what: "open executions of one task".into(), limit: limit as u64 }
            }
        }
    }

    pub(super) fn skip_reason(self) -> SkipReason {
        match self {
            Self::Paused => SkipReason::Paused,
            Self::Finished => SkipReason::Exhausted,
            Self::OwnerDisabled => SkipReason::OwnerDisabled { since: Since },
            Self::Calendar { name: calendar, .. } => SkipReason::Forbidden { calendar },
            Self::Quota(_) => SkipReason::QuotaReached { since: Since },
            Self::Memory(_) => SkipReason::MemoryFull(Since),
            Self::Backlog { .. } => SkipReason::TooManyOpen,
        }
    }

    pub(super) fn explanation(&self) -> &'static str {
        match self {
            Self::Paused | Self::Finished => "the task is paused",
            Self::OwnerDisabled => "the task's owner is disabled",
            Self::Calendar { .. } => "an enforced calendar forbids the task",
            Self::Quota(_) => "the tenant is at its quota of open executions",
            Self::Memory(_) => "the memory limit is exceeded, so they wait for the task's open executions",
            Self::Backlog { .. } => "the task has too many open executions",
        }
    }
}

impl ClusterState {
    /// The first rule that keeps `count` executions from opening, and its effect.
    pub(super) fn obstacle(
        &self,
        task: &Task,
        source: StartSource,
        count: usize,
        overrides: bool,
    ) -> Option<(Effect, Obstacle)> {
        for &rule in Rule::ALL {
            let effect = source.effect(rule);
            if !matches!(effect, Effect::Defer | Effect::Skip | Effect::Refuse) {
                continue;
            }

            let obstacle = match rule {
                Rule::Pause => match task.phase() {
                    Phase::Paused if !self.is_held(task) => Some(Obstacle::Paused),
                    Phase::Finished => Some(Obstacle::Finished),
                    Phase::Paused | Phase::Active => None,
                },
                Rule::Hold if self.is_held(task) => Some(Obstacle::Paused),
                Rule::Owner if self.has_disabled_owner(task) => Some(Obstacle::OwnerDisabled),
                Rule::Calendar if !overrides => self
                    .closed_calendar(task)
                    .map(|(name, until)| Obstacle::Calendar { name: name.clone(), until }),
                Rule::Quota if count > 0 => {
                    self.check_open_quota(task.tenant, count).err().map(|it| Obstacle::Quota(Box::new(it)))
                }
                Rule::Memory => self.memory_obstacle(task, source),
                Rule::Backlog if count > 0 => self.backlog_obstacle(task, source, count),
                // Overlap depends on the other executions, and is decided in `turns`.
                Rule::Hold | Rule::Owner | Rule::Calendar | Rule::Quota | Rule::Backlog | Rule::Overlap => {
                    None
                }
            };
            if let Some(obstacle) = obstacle {
                return Some((effect, obstacle));
            }
        }
        None
    }

    /// One-off tasks, events and timers were accepted earlier, so they may exceed the limit.
    fn memory_obstacle(&self, task: &Task, source: StartSource) -> Option<Obstacle> {
        let pressure = self.full_account(Some(task.tenant))?;
        let applies = match source {
            StartSource::Schedule => !matches!(task.rules.timing, Timing::Once { .. }),
            StartSource::Event => self.is_overdrawn(task.tenant),
            StartSource::Timer => {
                self.is_overdrawn(task.tenant) && self.open_count(task) >= OVERDRAWN_OPEN_MAX
            }
            _ => true,
        };
        applies.then_some(Obstacle::Memory(pressure))
    }

    /// A source whose work would be lost may fill the backlog of any task. The others only fill it with jobs.
    fn backlog_obstacle(&self, task: &Task, source: StartSource, count: usize) -> Option<Obstacle> {
        let (listed, listed_max) = match source {
            StartSource::Timer => (self.timers.open_count(task), crate::timers::OPEN_PER_TASK_MAX),
            _ => (task.activity.open.len(), OPEN_EXECUTIONS_PER_TASK_MAX),
        };
        let has_room = listed + count <= listed_max;
        let uses_backlog = match source {
            StartSource::Schedule => false,
            StartSource::Manual | StartSource::Bulk => task.takes_jobs(),
            StartSource::Timer => {
                !has_room && !task.rules.is_workflow() && self.supports(Capability::Backlogs)
            }
            _ => true,
        };

        if uses_backlog {
            #[cfg(not(test))]
            let limit = escapement_base::limits::JOBS_PER_TASK_MAX;
            #[cfg(test)]
            let limit = super::OPEN_MAX.get();
            (self.open_count(task) + count > limit).then_some(Obstacle::Backlog { limit })
        } else {
            (!has_room).then_some(Obstacle::Backlog { limit: listed_max })
        }
    }
}
