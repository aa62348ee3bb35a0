//! Retries of workflows. The state machine forgets a run that has ended, so its steps come from the read models.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::{self, Since};
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::{COMMAND_BYTES_MAX, NAME_BYTES_MAX, STEP_RESULTS_BYTES_MAX};
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::command::{Reopening, Request};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::{REASON_BYTES_MAX, StartSource};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::split::{SplitState, receipt};
use escapement_domain::workflows::{KeptStep, Plan, PlannedStep, RecalledWorkflow, RetryFrom, StepEnd};
use escapement_formats::json::{Field, read, request_body, shown, suggestion};
use utoipa::ToSchema;

use super::WorkflowService;
use super::redefined_runs::Redefinition;
use super::step_skips::recalled_end;
use super::steps::{HostsByStep, WholeRun, WorkflowStep};
use super::workspace_retries::check_workspace;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::context::task_rights::OwnedTask;
use crate::runs::executions::causes::{lacked_host, lacked_inputs};
use crate::runs::executions::corrections::CORRECTION_FIELDS;
use crate::runs::executions::retry_dates::refuse_foreign_secret;
use crate::runs::executions::service::reopening;
use crate::tasks::step_rights::StepUse;

/// Bytes of a command that a retry may take. The rest is for the client's identity and idempotency key.
const RETRY_BYTES_MAX: usize = COMMAND_BYTES_MAX - 4 * 1024;

request_body! {
    /// Where a run of a workflow continues.
    #[derive(Debug, Default, ToSchema)]
    #[schema(as = RunRetry)]
    pub struct RunRetryBody("a retry of a run") ignoring CORRECTION_FIELDS {
        /// The step to repeat, with all that follow it. Without it, the run continues from what failed.
        from: Option<String> = optional(read::line(NAME_BYTES_MAX)),
        /// Whether each step and matrix item that failed repeats only its failed test cases. Default: false.
        failed_cases: Option<bool> = optional(Field::boolean),
        /// The reason for running despite enforced calendars. It requires the role `admin`, and is recorded.
        #[schema(max_length = 1024)]
        override_calendar: Option<String> = optional(read::line(REASON_BYTES_MAX)),
    }
}

impl<'a> WorkflowService<'a> {
    /// Retries a run of a workflow or chain from what failed, or a workflow from the step named `from`.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn retry_whole_run(
        self,
        caller: &Caller,
        id: ExecutionId,
        from: Option<&str>,
    ) -> Result<WholeRun, ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let row = self.row_of_run(caller, id)?;
        let is_workflow = self.is_workflow(&row);
        if from.is_none() && (!is_workflow || self.chain_started_by(caller, &row).await?.is_some()) {
            self.retry_run(caller, id).await?;
            return self.changed_run(caller, id).await;
        }
        self.execution_service().may_control(caller, &row)?;
        let from = match from {
            Some(name) => Ok(Some(self.step_named(&row, name).await?)),
            None if matches!(row.status, Status::Succeeded | Status::Skipped) => {
                Err(ServiceError::Rejected(Rejection::NothingToRetry))
            }
            None => Ok(None),
        };
        let from =
            from.and_then(|from| self.execution_service().refuse_repetition(caller, &row).map(|()| from));
        let from = self.refuse_unfiltered(caller, &row).and(from);
        self.reopen_workflow(caller, &row, from, as_of).await?;
        self.changed_run(caller, id).await
    }

    /// Retries the run of a step, and returns the run's execution. The step gets a new execution there.
    pub(crate) async fn retry_step(
        self,
        caller: &Caller,
        step: &ExecutionRow,
        is_forced: bool,
        as_of: u64,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let run = self.row_of_run(caller, step.run())?;
        let mut from = self.start_of_retry(caller, &run, step, is_forced).await;
        if !is_forced {
            from =
                from.and_then(|from| self.execution_service().refuse_repetition(caller, &run).map(|()| from));
        }
        self.reopen_workflow(caller, &run, from, as_of).await
    }

    /// Where a run continues when one of its steps is retried.
    async fn start_of_retry(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        row: &ExecutionRow,
        is_forced: bool,
    ) -> Result<Option<RetryFrom>, ServiceError> {
        let Occurrence::Step { step: position, item, .. } = row.occurrence else { return Ok(None) };
        if row.status == Status::Succeeded {
            return Err(ServiceError::Rejected(Rejection::WrongStatus { status: row.status }));
        }
        let steps = self.steps_of(caller, run, None).await?;
        let step = steps.iter().find(|step| step.position == position);
        let current =
            step.and_then(|step| item.and_then(|item| step.items.get(&item)).or(step.rows().next()));
        if current.is_none_or(|current| current.id != row.id) {
            let execution = current.map_or(run.id, |current| current.id);
            return Err(ServiceError::Rejected(Rejection::Superseded { execution }));
        }
        if row.skip_reason().is_some_and(SkipReason::is_condition) && !is_forced {
            return Err(ServiceError::Rejected(Rejection::ConditionNotMet { since: Since }));
        }
        // Repeating a matrix from its start would also repeat the items that succeeded. A step that a
        // cancellation or a missing approval skipped needs the steps before it.
        let is_skipped = row.status == Status::Skipped;
        // Continuing would keep an allowed failure.
        let plan = self.plan_of(run).await?;
        let planned = plan.as_ref().and_then(|plan| plan.steps.get(usize::from(position)));
        let is_allowed = row.status.is_failure() && planned.is_some_and(|it| it.step.options.allows_failure);
        let continues = item.is_some() && !is_allowed || is_skipped && !is_forced;
        if continues {
            return Ok(None);
        }
        let step = match row.step_name().filter(|_| self.wants_latest()) {
            Some(name) => self.step_named(run, name).await?.step,
            None => position,
        };
        Ok(Some(RetryFrom { step, is_forced: is_skipped }))
    }

    pub(super) async fn step_named(self, run: &ExecutionRow, name: &str) -> Result<RetryFrom, ServiceError> {
        let invalid = |detail: String| ServiceError::invalid("/from", detail);
        if !self.is_workflow(run) {
            return Err(invalid("only a run of a workflow can be retried from a step".into()));
        }
        let (_, definition) = self.definition_of_retry(run).await?.ok_or_else(|| definition_is_gone(run))?;
        let plan = Plan::of_sealed(&definition);
        let Some(step) = plan.position(name).and_then(|position| u16::try_from(position).ok()) else {
            let names: Vec<&str> = plan.steps.iter().map(|step| &*step.name).collect();
            return Err(invalid(format!(
                "`{}` is not a step of this run; {}",
                shown(name),
                suggestion(name, &names)
            )));
        };
        Ok(RetryFrom { step, is_forced: false })
    }

    /// Reopens a workflow's execution, unless `from` is the reason to refuse that.
    async fn reopen_workflow(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        from: Result<Option<RetryFrom>, ServiceError>,
        as_of: u64,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let prepared = match from {
            _ if !run.status.is_final() => Err(ServiceError::Rejected(Rejection::RunOpen)),
            Ok(from) => self.workflow_reopening(caller, run, from, as_of).await,
            Err(refusal) => Err(refusal),
        };
        self.reopen(caller, run, prepared, as_of).await
    }

    #[boxed('a)]
    pub(crate) async fn reopen(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        prepared: Result<Reopening, ServiceError>,
        as_of: u64,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let (request, refusal) = match prepared {
            Ok(request) => (request, None),
            // A retry repeated with its idempotency key gets its original response. With a new key, the state
            // machine rejects this request for its status.
            Err(refusal) if caller.idempotency.is_some() => {
                (Reopening { status: Status::Queued, ..reopening(run, as_of)? }, Some(refusal))
            }
            Err(refusal) => return Err(refusal),
        };
        let intent = Intent::OfTask {
            task: run.task,
            request: self.with_override(Request::RetryExecution(Box::new(request))),
        };
        match (self.execute(caller, intent).await, refusal) {
            (
                Err(ServiceError::Rejected(Rejection::WrongStatus { .. } | Rejection::LostValue(..))),
                Some(refusal),
            ) => Err(refusal),
            (committed, _) => self.task_service().recorded_execution(caller, committed?.index, run.id).await,
        }
    }

    pub(super) async fn workflow_reopening(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        from: Option<RetryFrom>,
        as_of: u64,
    ) -> Result<Reopening, ServiceError> {
        if from.is_some() && run.workflow.is_none() {
            let reason = "the run never started, so it has no step to repeat. Retry its execution".into();
            return Err(ServiceError::Unprepared { reason });
        }
        let request = Reopening {
            cause: self.cause_of(run)?,
            run: self.recalled_run_of(caller, run, as_of).await?.map(Box::new),
            ..self.recalled_execution(caller, run, from, as_of).await?
        };
        check_size(codec::encode(&request).len())?;
        Ok(request)
    }

    /// A retry may run the definition with which the run started, whatever the task has become since.
    fn may_run_again(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        (version, definition): &(u32, Sealed),
    ) -> Result<(), ServiceError> {
        let Some(task) = self.find_task(caller.tenant(), run.task) else { return Ok(()) };
        let definition = definition.open_definition()?;
        let refused = self.task_service().refused_steps(caller, StepUse::Run, &task.owner, &definition, "");
        let ungranted =
            caller.may_start(StartSource::Retry, OwnedTask::written(&task.owner, &definition)).err();
        let detail = refused.first().map(|error| format!("{}: {}", error.pointer, error.detail));
        let Some(detail) = detail.or(ungranted.map(|_| "your grants do not cover its labels".into())) else {
            return Ok(());
        };
        let reason = format!(
            "a retry would run version {version} of the task, which you may not use ({detail}); start a new run"
        );
        Err(ServiceError::Forbidden { reason })
    }

    /// The retry of an execution with its values and its steps, but without its cause and its chain.
    #[boxed('a)]
    pub(crate) async fn recalled_execution(
        self,
        caller: &Caller,
        row: &ExecutionRow,
        from: Option<RetryFrom>,
        as_of: u64,
    ) -> Result<Reopening, ServiceError> {
        let plain = reopening(row, as_of)?;
        if !row.status.is_final() {
            return Ok(plain);
        }
        refuse_foreign_secret(caller, row)?;
        let Some(used) = self.definition_of_retry(row).await? else {
            return match row.workflow {
                Some(_) if self.wants_latest() => Err(ServiceError::NoSuchTask),
                Some(_) => Err(definition_is_gone(row)),
                None => Ok(plain),
            };
        };
        let corrected = self.execution_service().corrected_binding(caller, row, (used.0, &used.1)).await?;
        let workflow = self.recalled_workflow(caller, row, from, used, &corrected.changed).await?;
        let mut retry = Reopening { workflow, binding: corrected.binding, ..plain };
        if self.wants_again() {
            self.execution_service().mark_again(&mut retry);
        }
        Ok(retry)
    }

    /// The steps of an ended run, and the hosts of those that ran on each host.
    async fn complete_steps(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        plan: &Plan,
    ) -> Result<(Vec<WorkflowStep>, HostsByStep), ServiceError> {
        let Some(workflow) = &run.workflow else { return Ok(Default::default()) };
        let steps = self.steps_of(caller, run, Some(plan)).await?;
        // A round that has started decides every step before it ends.
        let is_decided = run.attempt == workflow.round;
        let was_stopped = matches!(run.status, Status::Cancelled | Status::TimedOut);
        let is_gone = |step: &&WorkflowStep| match step.status {
            None => is_decided,
            Some(status) if step.total.is_some() => {
                let may_be_cut_short = was_stopped || workflow.step(step.position).kept.is_some();
                step.not_started() > 0 && (status == Status::Succeeded || !may_be_cut_short)
            }
            Some(_) => step.rows().next().is_none(),
        };
        let has_hosts = plan.rollout().is_none() && plan.steps.iter().any(|step| step.each_host.is_some());
        let own = run.clone();
        let hosts = if has_hosts {
            self.offload(caller.tenant(), move |it| it.workflow_service().hosts_by_step(&own)).await?
        } else {
            HostsByStep::new()
        };
        // Hosts are recalled by position, so a gap would assign the successes to other hosts.
        let lacks_hosts = |step: &&WorkflowStep| {
            hosts
                .get(&step.position)
                .is_some_and(|hosts| (0..).zip(hosts.keys()).any(|(at, item)| at != *item))
        };
        if let Some(step) = steps.iter().find(|step| is_gone(step) || lacks_hosts(step)) {
            return Err(history_is_gone(step));
        }
        Ok((steps, hosts))
    }

    /// The value of [`Reopening::workflow`] for an ended execution that continues with the `used` version and definition.
    async fn recalled_workflow(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        from: Option<RetryFrom>,
        used: (u32, Sealed),
        changed: &BTreeSet<String>,
    ) -> Result<Option<Box<RecalledWorkflow>>, ServiceError> {
        let Some(workflow) = &run.workflow else { return Ok(None) };
        // The author of a call has allowed it.
        if run.calling_run().is_none() {
            self.may_run_again(caller, run, &used)?;
        }
        let (version, definition) = used;
        let plan = Plan::of_sealed(&definition);
        let mut former = None;
        if version != run.task_version {
            former = Some(Plan::of_sealed(
                &self.definition_of_run(run).await?.ok_or_else(|| definition_is_gone(run))?,
            ));
        }
        let change = Redefinition { before: former.as_ref().unwrap_or(&plan), after: &plan, changed, from };
        let (steps, mut hosts) = self.complete_steps(caller, run, change.before).await?;
        let steps = change.align(&steps)?;
        hosts.retain(|position, _| change.keeps_hosts(usize::from(*position)));

        let is_rollout = plan.rollout().is_some();
        let mut read = plan.read_by_next_run();
        if self.deps.replica.read(|state| state.is_result_awaited(run.tenant, run.task)) {
            read.extend(0..plan.steps.len());
        }
        let (mut ended, repeated) = ended_steps(run, &plan, &steps, &hosts, from, read.clone());
        // The workflows that it calls get their current definitions too.
        let renews_call =
            self.wants_latest() && repeated.iter().any(|step| plan.steps[*step].step.call().is_some());
        let has_other_subject = !changed.is_empty() || former.is_some() || renews_call;
        let renewed =
            self.renewed_approvals((run, &plan, &steps), &repeated, has_other_subject, &ended).await?;
        if !renewed.is_empty() {
            super::approvals::check_kept_readers(&plan, &renewed, &ended, &repeated)?;
            // Without the results that its condition reads, an approval would be waived.
            let approvals = renewed.iter().map(|step| &plan.steps[usize::from(*step)]);
            read.extend(approvals.flat_map(|it| it.action_reads.iter().chain(&it.decision_reads)));
            ended = ended_steps(run, &plan, &steps, &hosts, from, read).0;
            ended.iter_mut().filter(|kept| renewed.contains(&kept.step)).for_each(KeptStep::ask_again);
        }
        if is_rollout {
            ended.retain(|kept| !plan.steps[usize::from(kept.step)].is_by_host());
            let (run, plan, steps) = (run.clone(), plan.clone(), steps.clone());
            let recalled = self.offload(caller.tenant(), move |it| {
                it.workflow_service().recalled_rollout(&run, &plan, &steps, from.map(|from| from.step))
            });
            ended.extend(recalled.await?);
        }
        let is_repeated = |kept: &&mut KeptStep| {
            from.is_none() && kept.status.is_none_or(|status| !is_rollout && status != Status::Succeeded)
        };
        for kept in ended.iter_mut().filter(is_repeated).filter(|kept| change.keeps_call(kept.step.into())) {
            kept.calls = self.recalled_calls(caller, &steps[usize::from(kept.step)]).await?;
        }
        if !self.deps.replica.supports(Capability::StepSkips) {
            ended.iter_mut().for_each(|kept| kept.skip_cause = None);
        }
        self.check_members(caller, run, &ended)?;
        if plan.has_workspace() {
            check_workspace(run, &plan, &ended)?;
            ended.insert(0, self.recalled_set_up(run, &steps[0])?);
        }
        let current = self.deps.replica.read(|state| Some(state.task(run.tenant, run.task)?.version));
        let recalled = RecalledWorkflow {
            version,
            definition: (current != Some(version)).then_some(definition),
            steps: ended,
            from,
            requesters: workflow.requesters.clone(),
            skip: None,
        };
        check_size(codec::encode(&recalled).len())?;
        Ok(Some(Box::new(recalled)))
    }

    /// The executions that a step has called and that a retry continues.
    #[boxed('a)]
    async fn recalled_calls(
        self,
        caller: &Caller,
        step: &WorkflowStep,
    ) -> Result<Vec<(u32, Reopening)>, ServiceError> {
        let (mut calls, as_of) = (Vec::new(), self.await_applied_history().await?);
        for (item, row) in step.row.iter().map(|row| (&0, row)).chain(&step.items) {
            let Some(callee) = row.callee().filter(|_| row.status != Status::Succeeded) else { continue };
            let Some(callee) = self.deps.read_models.execution(row.tenant, callee)? else { continue };
            if callee.status.is_final() && callee.status != Status::Succeeded {
                calls.push((*item, self.recalled_execution(caller, &callee, None, as_of).await?));
            }
        }
        Ok(calls)
    }
}

pub(super) fn history_is_gone(step: &WorkflowStep) -> ServiceError {
    let reason = format!(
        "cannot retry the run: this node no longer has the history of step `{}`. Start a new run",
        step.name
    );
    ServiceError::Unprepared { reason }
}

fn definition_is_gone(run: &ExecutionRow) -> ServiceError {
    let reason = format!(
        "cannot retry the run: it used version {} of its task, which is no longer in the event log. Start a new run",
        run.task_version
    );
    ServiceError::Unprepared { reason }
}

pub(super) fn check_size(bytes: usize) -> Result<(), ServiceError> {
    if bytes <= RETRY_BYTES_MAX {
        return Ok(());
    }
    let reason = format!(
        "cannot retry the run: its definition and the results that the repeated steps read take {bytes} bytes, \
         and at most {RETRY_BYTES_MAX} are allowed. Retry it from an earlier step, or start a new run"
    );
    Err(ServiceError::Unprepared { reason })
}

/// The status with which a step is recalled. One that a cancellation prevented counts as cancelled, so that it
/// runs now and keeps the items that had succeeded. So does a failure that `allow_failure` does not cover.
fn recalled_status(planned: &PlannedStep, step: &WorkflowStep, has_hosts: bool) -> Option<Status> {
    let was_prevented = step.was_stopped()
        || step.status.is_none() && (has_hosts || !step.items.is_empty())
        || planned.step.options.allows_failure && step.rows().any(|row| lacked_inputs(row));
    if was_prevented { Some(Status::Cancelled) } else { step.status }
}

/// What a retry needs to know of each step. The state machine decides what it keeps; this anticipates that, so
/// that the command has only the results that a repeated step reads, and those of `read`. Also returns the repeated steps.
pub(super) fn ended_steps(
    run: &ExecutionRow,
    plan: &Plan,
    steps: &[WorkflowStep],
    hosts: &HostsByStep,
    from: Option<RetryFrom>,
    mut read: BTreeSet<usize>,
) -> (Vec<KeptStep>, BTreeSet<usize>) {
    let keeps_all_results = plan.rollout().is_some() || run.calling_run().is_some();
    // Keeping the skips of a run that found no host would make its retry succeed without any work.
    let awaits_hosts = from.is_none() && plan.rollout().is_none() && lacked_host(run);

    let mut repeated = BTreeSet::new();
    let mut ended = Vec::new();
    // A set-up that has not succeeded is repeated.
    let set_up =
        plan.has_workspace().then_some(Some(StepEnd { status: Status::Succeeded, skip_cause: None }));
    let mut ends = Vec::from_iter(set_up);
    for (position, (planned, step)) in
        plan.steps.iter().zip(steps).enumerate().skip(plan.has_workspace().into())
    {
        let starts_over = from
            .is_some_and(|from| from.step == step.position || from.step == 0 && plan.has_workspace())
            || planned.needs.iter().any(|need| repeated.contains(need));
        let status = if awaits_hosts && step.rows().any(|row| lacked_host(row)) {
            Some(Status::Cancelled)
        } else {
            recalled_status(planned, step, hosts.contains_key(&step.position))
        };
        ends.push(status.map(|status| recalled_end(run, step, status)));
        // Keeping a skip whose cause is gone would let the run succeed without the step.
        let is_outdated = !planned.is_by_host() && plan.is_skip_outdated(position, &|step| ends[step]);
        let status = status.filter(|_| !starts_over && !is_outdated);
        let is_kept = status.is_some_and(|status| from.is_some() || planned.step.is_settled_by(status));
        if !is_kept {
            repeated.insert(position);
            read.extend(planned.action_reads.iter().chain(&planned.decision_reads));
        }
        ended.extend(status.map(|status| (step, status, is_kept)));
    }
    let recalled = |(step, status, is_kept): (&WorkflowStep, Status, bool)| {
        let items = step.items.iter().map(|(item, row)| (*item, row));
        let own = step.row.iter().map(|row| (0, row)).filter(|_| is_kept);
        let counted = items.filter(|(_, row)| is_kept || row.status == Status::Succeeded);
        let is_read = keeps_all_results || read.contains(&usize::from(step.position));
        let hosts = hosts.get(&step.position).filter(|_| !is_kept);
        let results = results(own.chain(counted.clone()).filter(|_| is_read));
        let split = if is_kept { None } else { recalled_split(step) };
        KeptStep {
            step: step.position,
            status: Some(status),
            items: step.total,
            succeeded: counted.filter(|_| !is_kept).map(|(item, _)| item).collect(),
            results,
            hosts: hosts.into_iter().flat_map(|by_item| by_item.values().cloned()).collect(),
            calls: Vec::new(),
            retry_items: Vec::new(),
            matrix: None,
            skip_cause: recalled_end(run, step, status).skip_cause,
        }
        .with_split(split)
    };
    (ended.into_iter().map(recalled).collect(), repeated)
}

/// What the shards of a step have agreed on, according to those whose work a retry may keep.
fn recalled_split(step: &WorkflowStep) -> Option<SplitState> {
    let mut split = None::<SplitState>;
    for (item, row) in &step.items {
        let shard = row.binding.as_ref()?.options.shard.as_ref()?;
        let split = split.get_or_insert_default();
        split.history = shard.history;

        if row.status == Status::Succeeded || row.retry_items.is_some() {
            let mut compared = row.attempts.iter().filter(|it| it.failure != Some(FailureClass::Inputs));
            if let Some(agreed) = shard.receipt.or_else(|| compared.find_map(|it| receipt(&it.artifacts))) {
                split.receipts.insert(item / shard.count, agreed);
            }
        }
    }
    split
}

/// The results of a step, up to the one that makes them too long. The state machine then discards them, as it did
/// before.
pub(super) fn results<'a>(rows: impl Iterator<Item = (u32, &'a Arc<ExecutionRow>)>) -> Vec<(u32, Sealed)> {
    let mut bytes = 0;
    let results = rows.filter_map(|(item, row)| Some((item, row.result.clone()?)));
    let is_needed = |(_, result): &(u32, Sealed)| {
        let before = bytes;
        bytes += result.open().map_or(0, <[u8]>::len);
        before <= STEP_RESULTS_BYTES_MAX
    };
    results.take_while(is_needed).collect()
}
