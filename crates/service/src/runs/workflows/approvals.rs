//! Lists, grants and rejects approvals.
//!
//! Invariant: the digest of an approval's execution never changes. Its ancestors have ended before it exists, and
//! a retry of the run creates a new execution. So the digest can be compared before the decision is proposed. The one exception
//! is an upgrade to the format in which it also covers the artifacts of calls; a proof accepts both digests.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::collecting::{CollectTree as _, SharedSort as _};
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::{Execution, Occurrence};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Task;
use escapement_domain::workflows::approval::{CoveredArtifact, artifacts_digest};
use escapement_domain::workflows::{
    Approval, ApprovalDecision, ApprovalSubject, KeptStep, Plan, When, WorkflowRejection, WorkflowRequest,
};
use escapement_formats::json::{self, ValidationError, shown};
use escapement_security::{Permission, Role};
use escapement_task_files::tasks::approval_values;
use serde_json::value::RawValue;

use super::WorkflowService;
use super::approval_input::DecisionInput;
use crate::context::caller::Caller;
use crate::context::error::{ApprovalError, RecordedDecision, ServiceError};
use crate::context::read_models::ExecutionRow;
use crate::runs::executions::call_tree::CallTree;
use crate::runs::workflows::approvers::{has_role, vouched_roles};

const NOT_WAITING: Rejection = Rejection::Workflow(WorkflowRejection::NoApproval, Since);

impl RecordedDecision {
    /// The decision on an execution, if it is an approval that has one.
    #[must_use]
    pub fn of(row: &ExecutionRow) -> Option<Self> {
        // Any step that a worker ran can have a result of the same shape, but an approval has no attempt.
        let result = row.result_text().filter(|_| row.id.is_step() && row.attempt == 0)?;
        serde_json::from_str(result).ok()
    }

    /// Whether it has each of these values.
    fn has_values(&self, given: &RawValue) -> bool {
        let Some(Json::Object(given)) = Json::parse(given.get()) else { return false };
        let recorded = self.parameters.as_ref().and_then(|values| Json::parse(values.get()));
        recorded.is_some_and(|it| given.iter().all(|(name, value)| it.field(name) == Some(value)))
    }
}

/// An approval that waits for a decision.
#[derive(Clone, Debug)]
pub struct WaitingApproval {
    /// The step's execution.
    pub id: ExecutionId,
    /// Its run.
    pub run: ExecutionId,
    /// The workflow's task.
    pub task: TaskId,
    /// The task's name in the definition that the run uses.
    pub task_name: String,
    /// The version of that definition.
    pub task_version: u32,
    /// The step's name.
    pub step: Arc<str>,
    /// The step's description, which may be empty.
    pub description: String,
    /// The run's title.
    pub title: Option<Arc<str>>,
    /// Who may decide, and the parameters that they give.
    pub rules: Approval,
    /// Who started or retried the run.
    pub requesters: Vec<Arc<str>>,
    /// When it began to wait.
    pub requested_at: Timestamp,
    /// When it times out.
    pub expires_at: Option<Timestamp>,
    /// The run's parameters as JSON text.
    pub parameters: String,
    /// The runs that wait for its run through calls, each with its task.
    callers: Vec<(ExecutionId, TaskId)>,
    tenant: TenantId,
    stored_task: Task,
    /// The roles that count for the caller who read it.
    approver_roles: Vec<Role>,
    /// Whether that caller, or the creator of their API key, requested the run.
    is_own_request: bool,
    /// That caller, if some tasks are hidden from them.
    limited_reader: Option<Box<Caller>>,
    position: u16,
    plan: Arc<Plan>,
    /// Its digests, except for that of the artifacts.
    subject: ApprovalSubject,
}

/// An artifact that an approval covers, and where it is kept.
#[derive(Clone, Debug)]
pub struct ReviewedArtifact {
    /// The fields that the digest covers.
    pub covered: CoveredArtifact,
    /// The execution that kept it.
    pub execution: ExecutionId,
}

/// A waiting approval with everything that a decision on it covers.
#[derive(Clone, Debug)]
pub struct ApprovalReview {
    /// The approval.
    pub approval: WaitingApproval,
    /// Its run's number among the runs of the task, which only the read models have.
    pub run_number: Option<u64>,
    /// The artifacts of its ancestors and their calls, in canonical order. Those of tasks that the reader may not see
    /// are left out, but the digests cover them.
    pub artifacts: Vec<ReviewedArtifact>,
    /// The digests.
    pub subject: ApprovalSubject,
}

impl WaitingApproval {
    fn of(cluster_state: &ClusterState, open: &Execution, caller: &Caller) -> Option<Self> {
        let Occurrence::Step { run, step: position, .. } = open.occurrence else { return None };
        let rules = cluster_state.approval_of(open)?.clone();
        let task = cluster_state.task(open.tenant, open.task).filter(|task| caller.reaches(task))?;
        let (state, whole) = cluster_state.workflow_run(run).zip(cluster_state.execution(run))?;
        let planned = state.plan().steps.get(usize::from(position))?;
        let subject: Arc<str> = caller.principal.subject.as_str().into();
        let granted = caller
            .grants_on(task.into())
            .filter(|grant| grant.is_vouched)
            .filter_map(|grant| grant.role.clone());
        let mut approver_roles = vouched_roles(cluster_state, &caller.principal);
        approver_roles.extend(granted);
        let holders = cluster_state.security().current_holders(open.tenant, &subject);
        if holders.iter().any(|person| cluster_state.security().is_disabled(open.tenant, person)) {
            approver_roles.clear();
        }
        Some(Self {
            id: open.id,
            run,
            task: open.task,
            task_name: caller.name_in_version(task, &whole.definition)?.to_owned(),
            task_version: whole.task_version,
            step: planned.name.clone(),
            description: planned.step.options.description.clone(),
            title: whole.binding.as_ref().and_then(|it| it.title.clone()).filter(|title| !title.is_empty()),
            requesters: state.requesters().to_vec(),
            requested_at: open.fired_at,
            expires_at: rules.expires.map(|expires| open.fired_at.plus(expires)),
            rules,
            parameters: whole.parameters().unwrap_or("{}").to_owned(),
            callers: cluster_state.callers_from(whole.caller()).map(|run| (run.id, run.task)).collect(),
            tenant: open.tenant,
            stored_task: task.clone(),
            approver_roles,
            is_own_request: cluster_state.is_requester(run, &subject),
            limited_reader: caller.is_limited().then(|| Box::new(caller.clone())),
            position,
            plan: state.plan().clone(),
            subject: cluster_state.approval_subject(open, Hash::default())?,
        })
    }

    /// Its run and those that wait for it through calls, each with its task.
    pub fn waiting_runs(&self) -> impl Iterator<Item = (ExecutionId, TaskId)> {
        std::iter::once((self.run, self.task)).chain(self.callers.iter().copied())
    }

    /// The names of the steps that run only if it is granted. A `finally` step is one only if it needs the run to succeed.
    pub fn later_steps(&self) -> impl Iterator<Item = &str> {
        let position = usize::from(self.position);
        let later = self.plan.steps.iter().filter(move |planned| planned.ancestors.contains(&position));
        later.filter(|it| !it.step.is_finally || it.step.when == When::Succeeded).map(|it| &*it.name)
    }

    /// Requires the right to reject it or, if `is_granted`, to grant it.
    ///
    /// # Errors
    /// [`ServiceError`], which says what the caller lacks.
    pub fn may_decide(&self, caller: &Caller, is_granted: bool) -> Result<(), ServiceError> {
        match &self.rules.role {
            None => caller.may_operate_task(&self.stored_task)?,
            Some(role) if has_role(&self.approver_roles, role) => {}
            Some(role) if caller.principal.roles.iter().any(|own| names_role(own, role)) => {
                let reason = format!(
                    "deciding this approval requires the role `{}`, which an API key or a grant has only from a creator \
                     who had it and is not disabled",
                    shown(role)
                );
                return Err(ServiceError::Forbidden { reason });
            }
            Some(role) => return Err(ApprovalError::RoleRequired { role: role.clone() }.into()),
        }
        if is_granted && self.rules.not_requester && self.is_own_request {
            return Err(Rejection::Workflow(WorkflowRejection::OwnRequest, Since).into());
        }
        Ok(())
    }
}

impl ApprovalReview {
    /// Whether the digests cover artifacts that the reader may not see.
    #[must_use]
    pub fn has_hidden_artifacts(&self) -> bool {
        digest_of(&self.artifacts) != self.subject.artifacts
    }
}

fn digest_of(artifacts: &[ReviewedArtifact]) -> Hash {
    artifacts_digest(&artifacts.iter().map(|artifact| artifact.covered.clone()).collect::<Vec<_>>())
}

/// The artifacts of the last attempts, in canonical order.
fn artifacts_in(tree: &CallTree) -> Vec<ReviewedArtifact> {
    let mut sorted = BTreeMap::new();
    for member in &tree.members {
        let Some(attempt) = member.row.attempts.last() else { continue };
        for artifact in &attempt.artifacts {
            // The digest counts a file twice if its attempt lists it twice.
            sorted.insert((member.path.cover(artifact), sorted.len()), member.row.id);
        }
    }
    sorted.into_iter().map(|((covered, _), execution)| ReviewedArtifact { covered, execution }).collect()
}

/// Whether a role has this name, in the tenant or on labels.
fn names_role(role: &Role, name: &str) -> bool {
    match role {
        Role::Granted(granted) => granted.role.as_ref().is_some_and(|role| role.name() == name),
        role => role.name() == name,
    }
}

/// The response to a decision on an execution that does not wait. Repeating one's own decision succeeds.
fn recorded_decision(
    row: &ExecutionRow,
    caller: &Caller,
    is_granted: bool,
    digest: Option<Hash>,
) -> Result<RecordedDecision, ServiceError> {
    let recorded = RecordedDecision::of(row).ok_or(NOT_WAITING)?;
    if recorded.approver != caller.principal.subject || (recorded.decision == "approved") != is_granted {
        return Err(ApprovalError::Decided(Box::new(recorded)).into());
    }
    if digest.is_some_and(|digest| digest.to_string() != recorded.digest) {
        return Err(ApprovalError::DigestMismatch.into());
    }
    Ok(recorded)
}

/// Refuses a retry that asks for an approval's values again, but keeps a step that has used the old ones.
pub(super) fn check_kept_readers(
    plan: &Plan,
    renewed: &BTreeSet<u16>,
    ended: &[KeptStep],
    repeated: &BTreeSet<usize>,
) -> Result<(), ServiceError> {
    // A repeated matrix keeps the items that have succeeded.
    let is_kept = |it: &&KeptStep| !repeated.contains(&usize::from(it.step)) || !it.succeeded.is_empty();
    for position in renewed.iter().map(|step| usize::from(*step)) {
        let approval = &plan.steps[position];
        if approval.step.approval().is_none_or(|it| it.parameters.is_empty()) {
            continue;
        }
        let mut kept = ended.iter().filter(is_kept).map(|it| &plan.steps[usize::from(it.step)]);
        if let Some(reader) =
            kept.find(|it| it.action_reads.contains(&position) || it.decision_reads.contains(&position))
        {
            let reason = format!(
                "cannot retry the run: the approval `{0}` would ask for its values again, but step `{1}` has used the old ones. Repeat both with `--from {0}`",
                approval.name, reader.name
            );
            return Err(ServiceError::Unprepared { reason });
        }
    }
    Ok(())
}

impl<'a> WorkflowService<'a> {
    /// Whether an execution is an approval that nobody has decided yet.
    #[must_use]
    pub fn awaits_approval(self, id: ExecutionId) -> bool {
        self.deps
            .replica
            .read(|state| state.execution(id).is_some_and(|open| state.approval_of(open).is_some()))
    }

    /// Returns the approvals that wait, oldest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn waiting_approvals(self, caller: &Caller) -> Result<Vec<WaitingApproval>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let mut waiting: Vec<WaitingApproval> = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            let open = tenant.into_iter().flat_map(|tenant| state.waiting_approvals(tenant));
            open.filter_map(|open| WaitingApproval::of(state, open, caller)).collect()
        });
        waiting.shared_sort_by_key(|approval| (approval.requested_at, approval.id));
        Ok(waiting)
    }

    /// Adds the numbers of their runs, the artifacts and the digests to waiting approvals.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn review_approvals(
        self,
        approvals: Vec<WaitingApproval>,
    ) -> Result<Vec<ApprovalReview>, ServiceError> {
        // The read models must have the end of every step that the state had when the approvals were read.
        self.await_applied_history().await?;
        let mut reviews = Vec::new();
        for approval in approvals {
            reviews.push(self.review(approval).await?);
        }
        Ok(reviews)
    }

    /// Returns one waiting approval.
    ///
    /// # Errors
    /// [`ServiceError`]; [`WorkflowRejection::NoApproval`] if the execution exists but does not wait for one.
    #[boxed('a)]
    pub async fn review_approval(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<ApprovalReview, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let approval = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant())?;
            WaitingApproval::of(state, state.execution(id).filter(|open| open.tenant == tenant)?, caller)
        });
        if let Some(review) = self.review_approvals(approval.into_iter().collect()).await?.pop() {
            return Ok(review);
        }
        self.execution_service().find_readable_execution(caller, id)?;
        Err(NOT_WAITING.into())
    }

    /// The parameters that give the texts of a form their types. After the decision, the recorded values stand for them, as
    /// defaults, so that the form can be sent again.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn approval_parameters(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<BTreeMap<String, Parameter>, ServiceError> {
        match self.review_approval(caller, id).await {
            Err(ServiceError::Rejected(Rejection::Workflow(WorkflowRejection::NoApproval, _))) => {}
            review => return Ok(review?.approval.rules.parameters),
        }
        let row = self.execution_service().execution(caller, id).await?;
        let result = row.result_text().and_then(Json::parse);
        let Some(Json::Object(values)) = result.as_ref().and_then(|it| it.field("parameters")) else {
            return Ok(BTreeMap::new());
        };
        let parameter =
            |value: &Json| Parameter { schema: "{}".into(), default: Some(value.to_string()), from: None };
        Ok(values.iter().map(|(name, value)| (name.clone(), parameter(value))).collect_tree())
    }

    /// Grants or rejects an approval.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn decide_approval(
        self,
        caller: &Caller,
        id: ExecutionId,
        is_granted: bool,
        input: DecisionInput,
    ) -> Result<RecordedDecision, ServiceError> {
        if !is_granted && input.parameters.is_some() {
            let detail = "a rejection has no values; leave them out".into();
            return Err(ServiceError::invalid("/parameters", detail));
        }
        let (row, is_repeated) = match self.propose_decision(caller, id, is_granted, &input).await {
            Ok(index) => (self.task_service().recorded_execution(caller, index, id).await?, false),
            Err(ServiceError::Rejected(Rejection::Workflow(WorkflowRejection::NoApproval, _))) => {
                (self.execution_service().execution(caller, id).await?, true)
            }
            Err(error) => return Err(error),
        };

        let recorded = recorded_decision(&row, caller, is_granted, input.digest)?;
        // Other values are another decision, and a success would say that the run uses them.
        if is_repeated && input.parameters.is_some_and(|given| !recorded.has_values(&given)) {
            return Err(ApprovalError::Decided(Box::new(recorded)).into());
        }
        Ok(RecordedDecision { is_repeated, ..recorded })
    }

    /// Validates the values of a grant, in the pool because a schema can have patterns.
    async fn values_of_grant(
        self,
        caller: &Caller,
        approval: Approval,
        given: Option<Box<RawValue>>,
    ) -> Result<Option<Sealed>, ServiceError> {
        if approval.parameters.is_empty() && given.is_none() {
            return Ok(None);
        }
        let checked = self.offload(caller.tenant(), move |_| {
            let given = given.as_ref().map(|given| json::parse(given.get().as_bytes())).transpose();
            let invalid = |detail| vec![ValidationError { pointer: "/parameters".into(), detail }];
            approval_values(&approval.parameters, given.map_err(|error| invalid(error.to_string()))?)
        });
        checked.await.map_err(|faults| ServiceError::Invalid { faults })
    }

    /// Returns the log index of the decision.
    async fn propose_decision(
        self,
        caller: &Caller,
        id: ExecutionId,
        is_granted: bool,
        input: &DecisionInput,
    ) -> Result<u64, ServiceError> {
        let review = self.review_approval(caller, id).await?;
        review.approval.may_decide(caller, is_granted)?;
        if is_granted {
            self.start_service().check_approval(id).await?;
        }
        if input.digest.is_some_and(|digest| digest != review.subject.digest()) {
            return Err(ApprovalError::DigestMismatch.into());
        }
        let parameters = if is_granted {
            self.values_of_grant(caller, review.approval.rules, input.parameters.clone()).await?
        } else {
            None
        };

        let comment = input.comment.as_deref().map(Arc::from);
        let decision = ApprovalDecision {
            execution: id,
            is_granted,
            comment,
            artifacts: review.subject.artifacts,
            parameters,
        };
        let request = Request::Workflow(WorkflowRequest::Decide(decision), Since);
        Ok(self.execute(caller, Intent::Shared(request)).await?.index)
    }

    async fn review(self, approval: WaitingApproval) -> Result<ApprovalReview, ServiceError> {
        let executions = self.execution_service();
        let ancestors = &approval.plan.steps[usize::from(approval.position)].ancestors;
        let is_ancestor = |position| ancestors.contains(&position);
        let tree = executions.tree_of_steps(approval.tenant, approval.run, &is_ancestor, None).await?;
        let mut artifacts = artifacts_in(&tree);
        let subject = ApprovalSubject { artifacts: digest_of(&artifacts), ..approval.subject };

        let reader = approval.limited_reader.as_deref();
        if reader.is_some() && tree.members.iter().any(|member| member.is_called) {
            artifacts = artifacts_in(
                &executions.tree_of_steps(approval.tenant, approval.run, &is_ancestor, reader).await?,
            );
        }
        let run = self.deps.read_models.execution(approval.tenant, approval.run)?;
        let run_number = run.and_then(|run| run.number).map(NonZeroU64::get);
        Ok(ApprovalReview { approval, run_number, artifacts, subject })
    }
}
