//! Passes each request to the feature that decides it.

use std::sync::Arc;

use escapement_base::limits::EXECUTIONS_CHOSEN_MAX;

use super::apply::{ApplyContext, check_limit};
use crate::executions::state::Holder;
use crate::messages::command::ExecutionSelection;
use crate::messages::command::Request::{self, JoinWorker};
use crate::messages::response::{Accepted, Rejection};
use crate::starts::{BackfillValues, FireKind, StartSource};
use crate::workflows::WorkflowRequest;

impl ApplyContext<'_> {
    pub(crate) fn execute(&mut self, request: &Request) -> Result<Accepted, Rejection> {
        match request {
            Request::CreateTasks(tasks) => self.create(tasks),
            Request::UpdateTask { task, expected_version, rules, definition, next, covers } => {
                let accepted = self.update_alone(*task, *expected_version, rules, definition, *next)?;
                self.cover(*task, covers);
                Ok(accepted)
            }
            Request::PauseTask { task, terms } => self.pause(*task, terms),
            Request::ResumeTask { task } => self.resume(*task),
            Request::ResumeSkipping { task, .. } => self.resume_skipping(*task),
            Request::DeleteTask { task, expected_version } => self.delete(*task, *expected_version),
            Request::RunTask { task } => self.run(*task, StartSource::Manual, &[None]),
            Request::ChangeOccurrence { task, at, change } => self.change_occurrence(*task, *at, *change),
            Request::CancelExecution { execution } => self.cancel(*execution),
            Request::RetryExecution(reopening) => self.retry(reopening),
            Request::Fire(items) => self.fire(items, &[], FireKind::Due),
            Request::WaitsOver(waits) => self.waits_over(waits),
            JoinWorker { node, incarnation: id, slots, offers } => self.join(*node, *id, *slots, offers),
            Request::DrainWorker { node, incarnation } => self.drain(*node, *incarnation),
            Request::LoseWorker { node, incarnation } => self.lose(*node, *incarnation),
            Request::SetNodeLease { lease, .. } => Ok(self.set_node_lease(*lease)),
            Request::Report(report) => self.report(report),
            Request::AdvanceWindow { commands, keys } => Ok(self.advance_window(*commands, *keys)),
            Request::Continue => Ok(self.continue_pending_work()),
            Request::StageTasks { bulk, part, tasks } => self.stage(*bulk, *part, tasks),
            Request::CommitStaged { bulk, parts } => self.commit_staged(*bulk, *parts),
            Request::AbandonStaged { bulk } => self.abandon_staged(*bulk),
            Request::FireMoved(items) => self.fire_moved(items),
            Request::MissMoved(items) => self.miss_moved(items),
            Request::Backfill { task, instants, concurrency } => {
                let values = BackfillValues::default();
                self.backfill(StartSource::Backfill, *task, instants, *concurrency, &values)
            }
            Request::PublishEvent { name, payload } => self.publish(name, payload),
            Request::CancelBackfill { task, backfill } => self.cancel_backfill(*task, *backfill),
            Request::PutCalendar { name, calendar } => self.put_calendar(name, calendar),
            Request::DeleteCalendar { name } => self.delete_calendar(name),
            Request::PutGate { .. }
            | Request::PutRateLimit { .. }
            | Request::PutPool { .. }
            | Request::DeleteGate { .. } => self.limit_request(request),
            Request::PauseQueue { queue, paused } => self.pause_queue(queue, *paused),
            Request::SetPriority { execution, priority } => self.set_priority(*execution, *priority),
            Request::SetBreaker { target, open } => self.set_breaker(target, *open),
            Request::BreakersDue(due) => self.breakers_due(due),
            Request::Replan(items) => self.replan(items),
            Request::AdoptZoneData { version } => Ok(self.adopt_zone_data(version)),
            Request::AdoptFormat { version, .. } => Ok(self.adopt_format(*version)),
            Request::CorrectClock { to, .. } => Ok(self.correct_clock(*to)),
            Request::SetTasksBack { items, .. } => self.rewind_tasks(items),
            Request::CancelRun { run } => self.cancel_run(*run),
            Request::RetryRun(recalled) => self.retry_run(recalled),
            Request::ChooseExecutions(selection) => choose(selection),
            Request::DrainNode { node, drained } => self.drain_node(*node, *drained),
            Request::Refuse { pointer, detail } => Err(unschedulable(pointer, detail)),
            Request::Lease { .. }
            | Request::CompleteAttempt { .. }
            | Request::CompleteWithArtifacts(..)
            | Request::ReportProgress { .. }
            | Request::HandBack { .. } => self.worker_request(request),
            Request::NoteWaits(firsts, _) => self.note_waits(firsts),
            Request::RecordTests(part, _) => self.record_tests(part),
            Request::CompleteAttempts(completions, _) => self.complete_all(completions),
            Request::EndLeases(ends) => self.end_leases(ends),
            Request::Take(claim) => self.take_one(claim),
            Request::AttendanceOver(over) => self.end_attendance(over),
            Request::Security(request) => self.apply_security_request(request),
            Request::Notification(request) => self.notify(request),
            Request::LegalHold(request) => self.hold(request),
            Request::Hook(request, _) => self.hook(request),
            Request::Timer(request, _) => self.timer(request),
            Request::Shard(request, _) => self.shard(request),
            Request::CheckShard { shard, check, .. } => Ok(self.check_shard(shard, *check)),
            Request::ExpireTasks(slots, _) => self.expire_tasks(slots),
            Request::Agent(request, _) => self.agent(request),
            Request::Alert(request) => self.alert(request),
            Request::Memory(request, _) => Ok(self.memory(*request)),
            Request::Start(request, _) => self.start_request(request),
            Request::Bulk(request, _) => self.bulk_request(request),
            Request::Exemption { change, task, .. } => self.change_exemption(*task, change),
            Request::DrainAgent { name, terms, .. } => self.drain_agent(name, Some(terms)),
            Request::Resolve { task, at, reason, .. } => self.resolve_occurrence(*task, *at, reason),
            Request::ChangeOwner { task, owner, version, .. } => self.change_owner(*task, owner, *version),
            Request::Date(request, _) => self.date_request(request),
            Request::Redefine { task, version, jobs, .. } => self.redefine(*task, *version, jobs),
            Request::Setting(change, _) => self.change_setting(change),
            Request::SkipStep { run, skip, .. } => self.skip_waiting_step(*run, skip),
            Request::EndDrains(now, _) => Ok(self.end_drains(*now)),
            Request::Quota(request) => self.put_quota(request),
            Request::DeleteTenant(request) => self.delete_tenant(&request.tenant),
            Request::TellSettings(reported) => self.record_settings(reported.node, &reported.settings),
            Request::EndPauses { items, .. } => self.end_pauses(items),
            Request::ChangeTasks(changes) => self.change_tasks(changes),
            Request::CheckDeadlines { checks, .. } => self.check_deadlines(checks),
            Request::ReportQueues { unattended, attended, .. } => self.report_queues(unattended, attended),
            Request::Monitor(request) => self.monitor(request),
            Request::Workflow(request, _) => self.workflow_request(request),
        }
    }

    fn limit_request(&mut self, request: &Request) -> Result<Accepted, Rejection> {
        match request {
            Request::PutGate { gate, capacity } => self.put_gate(gate, *capacity),
            Request::PutRateLimit { gate, capacity, rate, .. } => {
                self.put_limit(gate, *capacity, Some(*rate), false)
            }
            Request::DeleteGate { gate } => self.delete_limit(gate),
            Request::PutPool { name, capacity, members, .. } => {
                self.put_pool(name, *capacity, Some(members), None)
            }
            _ => unreachable!("`execute` passes only these requests"),
        }
    }

    fn worker_request(&mut self, request: &Request) -> Result<Accepted, Rejection> {
        match request {
            Request::Lease { queue, worker, most, lease, wait } => {
                self.lease(queue, &Holder::Outside { worker: worker.clone(), lease: *lease }, *most, *wait)
            }
            Request::CompleteAttempt { execution: id, token, outcome } => {
                self.complete(*id, *token, outcome, &[])
            }
            Request::CompleteWithArtifacts(delivery, _) => {
                let (id, token, outcome, artifacts) = &**delivery;
                self.complete(*id, *token, outcome, artifacts)
            }
            Request::ReportProgress { execution, token, percent, message, of_node } => {
                self.progress(*execution, *token, *of_node, *percent, message.clone())
            }
            Request::HandBack { execution, token, reason, .. } => {
                self.hand_back(*execution, *token, Some(reason))
            }
            _ => unreachable!("`execute` passes only these requests"),
        }
    }

    fn workflow_request(&mut self, request: &WorkflowRequest) -> Result<Accepted, Rejection> {
        match request {
            WorkflowRequest::Run { task, parameters } => {
                self.run(*task, StartSource::Manual, &[Some(parameters.clone())])
            }
            WorkflowRequest::RunMany { task, parameters, .. } => {
                self.run(*task, StartSource::Bulk, parameters)
            }
            WorkflowRequest::Decide(decision) => self.decide_approval(decision),
        }
    }
}

fn unschedulable(pointer: &Arc<str>, detail: &Arc<str>) -> Rejection {
    Rejection::Unschedulable { pointer: pointer.clone(), detail: detail.clone() }
}

/// Returns the executions bound to a client's idempotency key. The only effect is that the response is
/// remembered.
fn choose(selection: &ExecutionSelection) -> Result<Accepted, Rejection> {
    check_limit("executions in one choice", selection.executions.len(), EXECUTIONS_CHOSEN_MAX)?;
    Ok(Accepted::Chosen(selection.clone()))
}
