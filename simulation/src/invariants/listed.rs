//! Every due occurrence without its effect is in the list of problems within its bound, or is excused, and no work that was done
//! is in it. Users would notice "healthy" on the morning after a night that did not run.
//!
//! Each list that a node returned is compared with what [`occurrences`](super::occurrences) knows at the same record.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::hosts::RunOn;
use escapement_domain::messages::event::{Event, PlacementEvent};
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tenants::security::SecurityEvent;
use escapement_schedule::trigger::Trigger;
use escapement_service::monitoring::problems::{Problem, ProblemKind};

use super::occurrences::{Truth, Truths, WorkAhead};
use super::task_history::{TaskHistories, task_histories};
use crate::evidence::{Ended, Evidence};
use crate::hosts::witnessed_host;
use crate::profile::{LISTED_SLACK, Profile, STARTED_WITHIN};

/// A task with at most this many occurrences a day keeps its earlier problems in the list.
const RARE_PER_DAY_MAX: u64 = 4;
/// How long it keeps them, from when they were recorded.
const LISTED_FOR: Span = Span::hours(7 * 24);

/// A situation in which a list was judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    LatestUndone,
    UndoneBeforeSuccess,
    CoveredByFrequentTask,
    Expired,
    Excused,
    Resolved,
    BehindStuckRun,
    LongWait,
    ShortWait,
    ChosenWait,
    DisabledOwner,
    LeftOutHost,
}

impl Case {
    const ALL: [Self; 12] = [
        Self::LatestUndone,
        Self::UndoneBeforeSuccess,
        Self::CoveredByFrequentTask,
        Self::Expired,
        Self::Excused,
        Self::Resolved,
        Self::BehindStuckRun,
        Self::LongWait,
        Self::ShortWait,
        Self::ChosenWait,
        Self::DisabledOwner,
        Self::LeftOutHost,
    ];
}

/// What has become of a due occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Done,
    Excused,
    Resolved,
    /// It has no effect, and nobody chose that.
    Undone,
    /// It is under way, or it gave way to work that may stand in for it.
    Undecided,
}

#[derive(Default)]
struct Findings {
    violations: Vec<String>,
    cases: BTreeSet<Case>,
}

/// What operators have switched off, by tenant and name.
#[derive(Default)]
struct Switches {
    paused_queues: BTreeSet<(TenantId, Arc<str>)>,
    disabled_users: BTreeSet<(TenantId, Arc<str>)>,
}

impl Switches {
    fn take(&mut self, tenant: TenantId, event: &Event) {
        match event {
            Event::Placement(PlacementEvent::QueuePaused { queue }) => {
                self.paused_queues.insert((tenant, queue.clone()));
            }
            Event::Placement(PlacementEvent::QueueResumed { queue }) => {
                self.paused_queues.remove(&(tenant, queue.clone()));
            }
            Event::Security(SecurityEvent::UserDisabled { subject, .. }) => {
                self.disabled_users.insert((tenant, subject.clone()));
            }
            Event::Security(SecurityEvent::UserEnabled { subject, .. }) => {
                self.disabled_users.remove(&(tenant, subject.clone()));
            }
            _ => {}
        }
    }
}

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    judge(evidence, histories).violations
}

/// The cases that the profile `problems` has not reached.
pub(crate) fn shortfalls(evidence: &Evidence) -> Vec<String> {
    let cases = judge(evidence, &task_histories(evidence)).cases;
    let uncovered = Case::ALL.into_iter().filter(|case| !cases.contains(case));
    uncovered.map(|case| format!("no list was read in the case {case:?}")).collect()
}

fn judge(evidence: &Evidence, histories: &TaskHistories) -> Findings {
    let mut all = Findings::default();
    let mut truths = Truths::new(evidence, histories);
    let mut switches = Switches::default();
    let mut taken = 0;
    for list in &evidence.problem_lists {
        for record in evidence.records.iter().take(list.records).skip(taken) {
            truths.take(record);
            switches.take(record.header.tenant, &record.event);
        }
        taken = list.records;

        for (tenant, task, truth) in truths.witnessed() {
            if tenant != list.tenant || truth.is_deleted || truth.is_uncountable {
                continue;
            }
            let segments = histories.get(&(tenant, task)).map(|history| &history.segments[..]);
            let mut listing = Listing {
                tenant,
                task,
                truth,
                worked: truths.worked(truth),
                definition: if let Some([only]) = segments { Some(&only.definition) } else { None },
                problems: list.problems.iter().filter(|problem| problem.tasks.contains(&task)).collect(),
                now: list.at,
                found: Findings::default(),
            };
            listing.check_undone_is_listed();
            listing.check_listed_is_undone();
            listing.check_wait(&switches);
            listing.check_owner(&switches);
            listing.check_hosts(evidence);

            let Findings { violations, cases } = listing.found;
            all.cases.extend(cases);
            let locate = |detail| format!("task {task}, on node {} at {}: {detail}", list.node, list.at);
            all.violations.extend(violations.first().map(locate));
        }
    }
    all
}

/// What one list says about one task, and what is true.
struct Listing<'a> {
    tenant: TenantId,
    task: TaskId,
    truth: &'a Truth,
    worked: BTreeSet<Timestamp>,
    /// `None` if the task is ever changed.
    definition: Option<&'a Definition>,
    problems: Vec<&'a Problem>,
    now: Timestamp,
    found: Findings,
}

impl Listing<'_> {
    fn require(&mut self, holds: bool, detail: impl FnOnce() -> String) {
        if !holds {
            let listed = Vec::from_iter(self.problems.iter().map(|problem| (problem.kind, &problem.cause)));
            self.found.violations.push(format!("{}; the list has {listed:?}", detail()));
        }
    }

    fn cover(&mut self, case: Case, is_reached: bool) {
        if is_reached {
            self.found.cases.insert(case);
        }
    }

    fn has(&self, kind: ProblemKind) -> bool {
        self.problems.iter().any(|problem| problem.kind == kind)
    }

    fn listed(&self) -> BTreeSet<Timestamp> {
        self.problems.iter().flat_map(|problem| &problem.occurrences).map(|entry| entry.at).collect()
    }

    fn fate(&self, at: Timestamp) -> Option<Fate> {
        let truth = self.truth;
        let is_excused = *truth.due.get(&at)?;
        let is_open = || truth.open.keys().any(|id| truth.executions.get(id) == Some(&at));
        let may_be_tolerated = truth.overlaps.get(&at).is_some_and(|ahead| *ahead != WorkAhead::Stuck);
        Some(if self.worked.contains(&at) {
            Fate::Done
        } else if is_excused {
            Fate::Excused
        } else if truth.resolved.contains(&at) {
            Fate::Resolved
        } else if may_be_tolerated || is_open() {
            Fate::Undecided
        } else {
            Fate::Undone
        })
    }

    fn interval(&self) -> Option<Span> {
        match self.definition?.trigger {
            Trigger::Interval { every, .. } => Some(every),
            _ => None,
        }
    }

    fn is_rare(&self) -> bool {
        self.interval().is_some_and(|every| every.0 * RARE_PER_DAY_MAX >= Span::hours(24).0)
    }

    /// Whether a day of the last week had too many occurrences. Only an interval is sure to have the dates of UTC.
    fn is_frequent(&self) -> bool {
        let week = self.truth.due.range(self.now.minus(LISTED_FOR)..=self.now);
        let days = Vec::from_iter(week.map(|(at, _)| Day::in_utc(*at)));
        self.interval().is_some() && days.chunk_by(Day::eq).any(|day| day.len() as u64 > RARE_PER_DAY_MAX)
    }

    /// The earliest and the latest end of an occurrence's week. If it was recorded promptly, the week begins at its scheduled time.
    fn listed_until(&self, at: Timestamp) -> (Timestamp, Timestamp) {
        let end = |recorded: Timestamp| {
            let start = if recorded.since(at) > STARTED_WITHIN { recorded } else { at };
            start.plus(LISTED_FOR)
        };
        let (first, last) = self.truth.undone_at.get(&at).copied().unwrap_or((at, at));
        (end(first), end(last))
    }

    fn is_expired(&self, at: Timestamp) -> bool {
        self.now > self.listed_until(at).1.plus(LISTED_SLACK)
    }

    fn has_succeeded_after(&self, at: Timestamp) -> bool {
        self.worked.range(at.plus(Span(1))..).any(|later| self.truth.due.contains_key(later))
    }

    fn check_undone_is_listed(&mut self) {
        let listed = self.listed();
        let is_rare = self.is_rare();
        let is_frequent = self.is_frequent();
        let truth = self.truth;

        let mut is_latest = true;
        for at in truth.due.keys().rev().copied() {
            let fate = self.fate(at);
            self.cover(Case::Excused, fate == Some(Fate::Excused));
            self.cover(Case::Resolved, fate == Some(Fate::Resolved));
            if fate == Some(Fate::Undone) {
                let is_recent = self.now.plus(LISTED_SLACK) <= self.listed_until(at).0;
                let is_followed = self.has_succeeded_after(at);
                if is_rare && is_recent {
                    self.require(listed.contains(&at), || format!("the occurrence at {at} was not done"));
                } else if is_latest {
                    // A later occurrence that is undecided here may have the latest verdict.
                    let is_listed = listed.last().is_some_and(|newest| *newest >= at);
                    self.require(is_listed, || format!("the latest occurrence, at {at}, was not done"));
                }

                self.cover(Case::LatestUndone, is_latest);
                self.cover(Case::BehindStuckRun, truth.overlaps.contains_key(&at));
                self.cover(Case::UndoneBeforeSuccess, is_followed && is_rare && is_recent);
                self.cover(Case::Expired, is_followed && is_rare && self.is_expired(at));
                self.cover(Case::CoveredByFrequentTask, is_followed && is_frequent);
            }
            is_latest &= matches!(fate, Some(Fate::Excused | Fate::Undecided));
        }
    }

    fn check_listed_is_undone(&mut self) {
        let listed = self.listed();
        for at in listed.iter().copied() {
            let fate = self.fate(at);
            let is_closed = matches!(fate, Some(Fate::Done | Fate::Excused | Fate::Resolved));
            self.require(!is_closed, || format!("the occurrence at {at} is listed, but it is {fate:?}"));

            let is_covered = self.has_succeeded_after(at) && (self.is_expired(at) || self.is_frequent());
            self.require(!is_covered, || {
                format!("the occurrence at {at} is listed, but a later success covers it")
            });
        }

        let is_blamed = self.has(ProblemKind::Failed) || self.has(ProblemKind::Missing);
        let has_reason = !listed.is_empty()
            || !self.truth.failures.is_empty()
            || self.truth.cases.has_unrepeated_failure() && !self.has(ProblemKind::Missing);
        self.require(!is_blamed || has_reason, || {
            "it has no open occurrence and no unresolved failure".into()
        });
    }

    fn check_wait(&mut self, switches: &Switches) {
        let is_chosen = match self.definition.map(|definition| &definition.action) {
            Some(Action::Queue { queue, .. }) => {
                switches.paused_queues.contains(&(self.tenant, queue.as_str().into()))
            }
            _ => false,
        };
        let is_long = self.truth.has_waited(Span(STARTED_WITHIN.0 + LISTED_SLACK.0), self.now);
        let soon = self.now.plus(LISTED_SLACK);
        let may_be_long = self.truth.open.values().any(|work| soon.since(work.opened_at) >= STARTED_WITHIN);
        let is_listed = self.has(ProblemKind::Waiting);

        if is_chosen {
            self.require(!is_listed, || "it waits in a paused queue".into());
        } else if is_long {
            self.require(is_listed, || format!("a run has not started for more than {STARTED_WITHIN}"));
        } else if !may_be_long {
            self.require(!is_listed, || format!("no run has been open for {STARTED_WITHIN}"));
        }

        self.cover(Case::ChosenWait, is_long && is_chosen);
        self.cover(Case::LongWait, is_long && !is_chosen);
        self.cover(
            Case::ShortWait,
            !may_be_long && !is_chosen && self.truth.has_waited(Span::ZERO, self.now),
        );
    }

    /// No simulated task changes its owner, and nothing else blocks one that has a schedule.
    fn check_owner(&mut self, switches: &Switches) {
        let is_disabled = switches.disabled_users.contains(&(self.tenant, self.truth.creator.clone()));
        let is_listed = self.has(ProblemKind::Blocked);
        if !is_disabled {
            self.require(!is_listed, || "its owner is not disabled".into());
        } else if !self.truth.is_paused(self.now) {
            self.require(is_listed, || "its owner is disabled".into());
            self.cover(Case::DisabledOwner, true);
        }
    }

    /// Compares the named hosts with those on which the witness saw the latest run succeed. Only the profile `problems` has
    /// hosts that always exist, and runs that nobody repeats.
    fn check_hosts(&mut self, evidence: &Evidence) {
        let Some(hosts) = self.definition.and_then(|definition| definition.hosts.as_deref()) else { return };
        let Some(at) = self.truth.executions.values().max().copied() else { return };
        let applies = evidence.settings.profile == Profile::Problems && hosts.run == RunOn::Each;
        if !applies || !self.worked.contains(&at) || self.now.plus(LISTED_SLACK) > at.plus(LISTED_FOR) {
            return;
        }

        let successes = evidence.attempts.iter().filter(|attempt| attempt.how == Ended::Succeeded);
        let own = successes.filter(|attempt| attempt.task == self.task && attempt.scheduled_at == at);
        let reached = BTreeSet::from_iter(own.filter_map(|attempt| witnessed_host(attempt.node)));
        let left_out = Vec::from_iter(hosts.selector.names.iter().filter(|name| !reached.contains(*name)));
        let is_right = self.has(ProblemKind::LeftOut) != left_out.is_empty();
        self.require(is_right, || format!("its run at {at} left out {left_out:?}"));
        self.cover(Case::LeftOutHost, !left_out.is_empty());
    }
}
