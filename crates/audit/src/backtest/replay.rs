//! The loop of a backtest: it feeds the recorded inputs to a leader in virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::limits::CAPACITY_MAX;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::AgentReport;
use escapement_domain::messages::command::{NewTask, Request};
use escapement_domain::messages::response::Accepted;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::starts::StartRequest;
use escapement_domain::tasks::change::{Saved, Subject};
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::Trigger;

use super::engine::{Engine, TENANT, any_work};
use super::recorded_work::RecordedWork;
use super::recording::{Input, Recording, WorkKey};
use super::{Proposal, Proposed};

/// One replay and its results.
#[derive(Debug)]
pub(super) struct Replay<'a> {
    recording: &'a Recording,
    proposal: &'a Proposal,
    pub(super) engine: Engine,
    pub(super) work: RecordedWork<'a>,
    pub(super) names: BTreeMap<TaskId, String>,
    /// The capacity of each pool at the end.
    pub(super) pools: BTreeMap<Arc<str>, u32>,
    /// The tasks and settings that the state machine has refused, with the reasons.
    pub(super) refused: BTreeSet<String>,
}

impl<'a> Replay<'a> {
    pub(super) fn run(
        recording: &'a Recording,
        proposal: &'a Proposal,
        timeouts: &'a BTreeMap<WorkKey, Span>,
        assumed: Span,
    ) -> Self {
        let mut replay = Self {
            recording,
            proposal,
            engine: Engine::new(recording.from, recording.state.node_slots.max(1)),
            work: RecordedWork::new(recording, timeouts, assumed),
            names: BTreeMap::new(),
            pools: BTreeMap::new(),
            refused: BTreeSet::new(),
        };
        replay.add_hosts();
        replay.add_initial_values();
        let (mut inputs, end) = (recording.inputs.iter().peekable(), recording.state.at);
        while let Some(next) = replay.engine.step(inputs.peek().map(|(at, _)| *at), end, &mut replay.work) {
            while let Some((_, input)) = inputs.next_if(|(at, _)| *at <= next) {
                replay.take(input);
            }
        }
        let state = replay.engine.cluster.leader.state();
        replay.work.outcomes.close(end, |id| Some(state.execution(id)?.task));
        replay.engine.workers.close(end);
        let pools = state.queue().limits(TENANT).filter_map(|(limit, it)| {
            if let ConcurrencyLimit::Pool(name) = limit { Some((name.clone(), it.capacity)) } else { None }
        });
        replay.pools = pools.collect_tree();
        replay
    }

    fn add_hosts(&mut self) {
        for (name, labels, report) in &self.recording.state.hosts {
            // A stopped agent reports no slots. `Review` checks what a host allows.
            let report = AgentReport { offers: any_work(), slots: report.slots.max(1), ..report.clone() };
            if let Err(rejection) = self.engine.add_host(name, labels.clone(), report) {
                self.refused.insert(format!("host `{name}`: {rejection}"));
            }
        }
    }

    fn add_initial_values(&mut self) {
        let Recording { state, initial, .. } = self.recording;
        let subjects: BTreeSet<&Subject> =
            state.values.keys().chain(initial.keys()).chain(self.proposal.keys()).collect_tree();
        let value = |subject| initial.get(subject).map_or(state.values.get(subject), Option::as_ref);
        let (mut tasks, settings): (Vec<&Subject>, Vec<_>) =
            subjects.into_iter().partition(|it| matches!(it, Subject::Task(_)));
        // A task may have a larger share than its pool has by now, which only an existing task may.
        for subject in &settings {
            if let Subject::Limit(gate @ ConcurrencyLimit::Pool(_)) = subject {
                let _ = self
                    .engine
                    .cluster
                    .submit(Request::PutGate { gate: gate.clone(), capacity: CAPACITY_MAX });
            } else {
                self.set_or_note(subject, value(*subject));
            }
        }
        tasks.retain(|subject| value(*subject).is_some() || self.proposal.contains_key(*subject));
        // Each round creates the tasks whose predecessors exist.
        let mut count = usize::MAX;
        while std::mem::replace(&mut count, tasks.len()) > tasks.len() {
            tasks.retain(|subject| self.set(subject, value(*subject)).is_err());
        }
        tasks.into_iter().chain(settings).for_each(|subject| self.set_or_note(subject, value(subject)));
    }

    fn take(&mut self, input: &Input) {
        match input {
            Input::Set(subject, _) if self.proposal.contains_key(subject) => {}
            Input::Set(subject, value) => self.set_or_note(subject, value.as_ref()),
            Input::Request(command, request) => {
                if let (&(Request::PauseTask { task, .. } | Request::ResumeTask { task }), _)
                | (_, Some(&StartRequest::Hold { task, .. })) = (&**request, request.start_request())
                {
                    if matches!(self.proposal.get(&Subject::Task(task)), Some(Proposed::Task(_, Some(_)))) {
                        return;
                    }
                    if !matches!(**request, Request::ResumeTask { .. }) {
                        self.engine.cluster.leader.settle(TENANT, task);
                    }
                }
                // The proposal may have deleted the task, and then its starts disappear.
                let _ = self.engine.cluster.request(*command, "user", (**request).clone());
            }
        }
    }

    fn set_or_note(&mut self, subject: &Subject, recorded: Option<&Saved>) {
        if let Err(reason) = self.set(subject, recorded) {
            let name = if let Subject::Task(id) = subject { self.names.get(id).cloned() } else { None };
            self.refused.insert(format!(
                "{} `{}`: {reason}",
                subject.kind(),
                name.unwrap_or_else(|| subject.key())
            ));
        }
    }

    /// Gives a subject its proposed value, or else the recorded one.
    fn set(&mut self, subject: &Subject, recorded: Option<&Saved>) -> Result<(), String> {
        let value = match (self.proposal.get(subject), recorded) {
            (Some(proposed), _) => proposed.clone(),
            (None, recorded) => recorded.map_or(Ok(Proposed::Deleted), Proposed::of)?,
        };
        let exists = self.engine.cluster.leader.state().saved(TENANT, subject).is_some();
        let request = match (subject.clone(), value) {
            (Subject::Task(id), Proposed::Task(definition, is_paused)) => {
                return self.put_task(id, *definition, is_paused, recorded);
            }
            (Subject::Calendar(name), Proposed::Calendar(calendar)) => {
                Request::PutCalendar { name, calendar }
            }
            (Subject::Limit(gate), Proposed::Limit(capacity, None)) => Request::PutGate { gate, capacity },
            (Subject::Limit(gate), Proposed::Limit(capacity, Some(rate))) => {
                Request::PutRateLimit { gate, capacity, rate, since: Since }
            }
            (Subject::Task(task), _) if exists => {
                self.engine.cluster.leader.settle(TENANT, task);
                Request::DeleteTask { task, expected_version: None }
            }
            // The proposal may need a setting before the history has created it.
            (Subject::Calendar(name), _) if exists => {
                let _ = self.engine.cluster.submit(Request::DeleteCalendar { name });
                return Ok(());
            }
            (Subject::Limit(gate), _) if exists => {
                let _ = self.engine.cluster.submit(Request::DeleteGate { gate });
                return Ok(());
            }
            _ => return Ok(()),
        };
        self.engine.cluster.submit(request).map(drop).map_err(|rejection| rejection.to_string())
    }

    fn put_task(
        &mut self,
        task: TaskId,
        mut definition: Definition,
        is_paused: Option<bool>,
        recorded: Option<&Saved>,
    ) -> Result<(), String> {
        let (recording, now) = (self.recording, self.engine.cluster.leader.now());
        self.names.insert(task, definition.name.unscoped().to_owned());
        if recording.state.monitors.contains(&task) {
            return Ok(());
        }
        // Stored tasks may share a name, and a proposed task may have that of one which is deleted later.
        if self
            .engine
            .cluster
            .leader
            .state()
            .tasks_named(TENANT, definition.name.unscoped())
            .any(|other| other.id != task)
        {
            definition.name = task.to_string().into();
        }
        // Hosts never start work on their own here, and timers arrive as manual starts.
        definition.offline = None;
        if matches!(definition.trigger, Trigger::Timer { .. }) {
            (definition.trigger, definition.overlap) = (Trigger::Manual, Overlap::Allow);
        }
        let current = recording.state.values.get(&Subject::Task(task)).and_then(Saved::task);
        let earlier_runs = current
            .map_or(0, |it| it.lineage.runs.saturating_sub(recording.runs.get(&task).copied().unwrap_or(0)));
        definition.max_runs = definition.max_runs.map(|most| most.saturating_sub(earlier_runs));
        let saved = recorded.and_then(Saved::task);
        let present = self.engine.cluster.leader.state().task(TENANT, task).map(|it| it.created_at);
        let created_at = present
            .or(current.or(saved).map(|it| it.lineage.created_at))
            .filter(|at| at.0 > 0)
            .unwrap_or(now);
        let timetable = Timetable::compile(&definition, task, created_at, Vec::new())
            .map_err(|error| error.to_string())?;
        let (rules, sealed) = (Box::new(SchedulingRules::of(&definition)), Sealed::definition(&definition));
        let next = if created_at < recording.from {
            timetable.next_after(now)
        } else {
            timetable.first(rules.timing, now)
        };
        let request = if present.is_some() {
            self.engine.cluster.leader.settle(TENANT, task);
            Request::UpdateTask {
                task,
                expected_version: None,
                rules,
                definition: sealed,
                next,
                covers: Vec::new(),
            }
        } else {
            let was_paused = recording.was_paused.get(&task).filter(|_| now == recording.from).copied();
            let has_finished =
                next.is_none() && rules.timing != Timing::Unscheduled || definition.max_runs == Some(0);
            let paused = is_paused.or(was_paused).unwrap_or(saved.or(current).is_some_and(|it| it.is_paused))
                || has_finished;
            // A finished task can still be started manually, and be the predecessor of others.
            let next =
                next.or(
                    (rules.timing != Timing::Unscheduled).then_some(recording.state.at.plus(Span::hours(24)))
                );
            Request::CreateTasks(vec![NewTask { task, rules, definition: sealed, created_at, next, paused }])
        };
        match self.engine.cluster.submit(request) {
            Ok(Accepted::Tasks(results)) => results.into_iter().try_for_each(|result| result.map(drop)),
            outcome => outcome.map(drop),
        }
        .map_err(|rejection| rejection.to_string())
    }
}
