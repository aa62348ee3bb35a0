//! Grants and rejects approvals.

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_base::json::{Json, quoted};
use escapement_base::limits::{APPROVAL_COMMENT_BYTES_MAX, APPROVAL_VALUES_BYTES_MAX};

use super::moves::ended_without_worker;
use crate::encoding::capability::Capability;
use crate::executions::failure::FailureClass;
use crate::executions::state::{Execution, Occurrence, Status};
use crate::messages::event::{Event, GiveUpCause};
use crate::messages::record::Hash;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::budget::JSON_BYTE_COST;
use crate::tasks::parameters::values_and_cost;
use crate::tasks::sealed::Sealed;
use crate::workflows::{Approval, ApprovalDecision, ApprovalSubject, WorkflowEvent, WorkflowRejection};

impl ClusterState {
    /// The approval that an open execution waits for, if it is one.
    #[must_use]
    pub fn approval_of(&self, execution: &Execution) -> Option<&Approval> {
        let Occurrence::Step { run, step, .. } = execution.occurrence else { return None };
        self.workflow_run(run)?.plan.steps.get(usize::from(step))?.step.approval()
    }

    /// The open executions of a tenant that wait for an approval.
    pub fn waiting_approvals(&self, tenant: TenantId) -> impl Iterator<Item = &Execution> {
        // An approval is no `wait` step, so its run is active. That leaves out a backlog of runs that wait for events.
        let active = self.workflows.waits.active.iter().filter_map(|id| self.workflows.runs.get(id));
        let runs = active.filter(move |run| run.tenant == tenant);
        let open = runs.flat_map(|run| run.open_steps()).filter_map(|id| self.executions.get(&id));
        open.map(|open| &**open).filter(|open| self.approval_of(open).is_some())
    }

    /// What a decision on an open approval covers, given the digest of the artifacts.
    #[must_use]
    pub fn approval_subject(&self, execution: &Execution, artifacts: Hash) -> Option<ApprovalSubject> {
        let whole = self.executions.get(&execution.run())?;
        let parameters = Hash::of(whole.parameters().unwrap_or("{}").as_bytes());
        Some(ApprovalSubject { definition: whole.definition.digest(), parameters, artifacts })
    }
}

impl ApplyContext<'_> {
    pub(crate) fn decide_approval(&mut self, decision: &ApprovalDecision) -> Result<Accepted, Rejection> {
        let ApprovalDecision { execution, is_granted, comment, artifacts, parameters: _ } = decision.clone();
        check_limit(
            "bytes of a comment",
            comment.as_deref().map_or(0, str::len),
            APPROVAL_COMMENT_BYTES_MAX,
        )?;
        let not_waiting = Rejection::Workflow(WorkflowRejection::NoApproval, Since);
        let open = self.replica.executions.get(&execution).filter(|open| open.tenant == self.tenant);
        let open = open.ok_or(not_waiting.clone())?;
        let run = self.replica.workflow_run(open.run()).filter(|run| run.stopped.is_none());
        let subject = self.replica.approval_subject(open, artifacts);
        // The timer of an expired approval may not have been proposed yet.
        let has_expired = open.waits().any(|(until, _)| until <= self.at);
        let (Some(_), Some(approval), Some(subject), false) =
            (run, self.replica.approval_of(open), subject, has_expired)
        else {
            return Err(not_waiting);
        };
        let approver = self.owner();
        if is_granted && approval.not_requester && self.replica.is_requester(open.run(), &approver) {
            return Err(Rejection::Workflow(WorkflowRejection::OwnRequest, Since));
        }
        let parameters = self.values_of_approval(approval, decision)?;

        let task = open.task;
        let name = open.binding.as_ref().and_then(|binding| binding.step.clone()).unwrap_or_default();
        let result = Some(self.result_of_approval(decision, &subject, parameters.as_ref()));
        let subject = Box::new(subject);
        let decided = WorkflowEvent::ApprovalDecided {
            task,
            run: open.run(),
            execution,
            name,
            is_granted,
            comment,
            subject,
            parameters,
        };
        let (end, status) = if is_granted {
            let ended = ended_without_worker(open.fired_at, self.at, None);
            (Event::TaskCompleted { task, execution, ended, result }, Status::Succeeded)
        } else {
            let error = match &decision.comment {
                Some(comment) if self.replica.supports(Capability::RejectionComments) => {
                    format!("rejected by {approver}: {comment}")
                }
                _ => format!("rejected by {approver}"),
            };
            let failure = (FailureClass::Other, error);
            let ended = ended_without_worker(open.fired_at, self.at, Some(failure));
            let cause = GiveUpCause::Rejected { since: Since };
            (Event::TaskFailed { task, execution, ended, result, cause }, Status::Failed)
        };
        self.record(self.tenant, Event::Workflow(decided, Since));
        self.record(self.tenant, end);
        Ok(Accepted::Execution { execution, status })
    }

    /// The given values and the defaults of the others, if the decision grants an approval with parameters.
    fn values_of_approval(
        &self,
        approval: &Approval,
        decision: &ApprovalDecision,
    ) -> Result<Option<Sealed>, Rejection> {
        if !decision.is_granted || approval.parameters.is_empty() {
            return Ok(None);
        }
        let check =
            |text: &str| check_limit("bytes of an approval's values", text.len(), APPROVAL_VALUES_BYTES_MAX);
        let given = decision.parameters.as_ref().and_then(Sealed::text).unwrap_or("{}");
        check(given)?;

        let (values, bytes) =
            values_and_cost(&approval.parameters, Json::parse(given).as_ref(), &Json::null());
        self.charge(JSON_BYTE_COST * (given.len() + bytes));
        check(values.text().unwrap_or_default())?;
        Ok(Some(values))
    }

    /// The decision as JSON, for clients and for later steps. Its own event must be the next record.
    fn result_of_approval(
        &self,
        decision: &ApprovalDecision,
        subject: &ApprovalSubject,
        parameters: Option<&Sealed>,
    ) -> Sealed {
        let last = self.replica.tenants.get(self.tenant.0 as usize).map_or(0, |tenant| tenant.head.sequence);
        let parameters = parameters.and_then(Sealed::text).map(|values| format!(r#","parameters":{values}"#));
        let text = format!(
            r#"{{"decision":"{}","approver":{},"decided_at":"{}","comment":{},"digest":"{}","audit_seq":{}{}}}"#,
            if decision.is_granted { "approved" } else { "rejected" },
            quoted(&self.owner()),
            self.at,
            decision.comment.as_deref().map_or_else(|| "null".to_owned(), quoted),
            subject.digest(),
            last + 1,
            parameters.unwrap_or_default(),
        );
        Sealed::in_clear(text.into_bytes())
    }
}
