//! The steps of a workflow, as the client defined them.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::sparse_box::SparseBox;
use escapement_base::timestamp::Span;
use escapement_base::{enum_names, sparse};
use escapement_expression::Expression;
use serde::{Deserialize, Serialize};

use super::{Exclusion, Poll, Wait, WorkspaceUse};
use crate::executions::state::Status;
use crate::hosts::Hosts;
use crate::tasks::action::Action;
use crate::tasks::definition::{Delivery, Retry};
use crate::tasks::parameters::Parameter;
use crate::tasks::retry_on::RetryOn;

/// One step of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The step's name, which is unique in the workflow.
    pub name: String,
    /// What it does.
    pub work: StepWork,
    /// The steps that must end first. All of them precede it in the workflow's list.
    pub needs: Vec<String>,
    /// Which outcomes of those steps make it run.
    pub when: When,
    /// JSON Pointers into the run's values, and the JSON text that each must equal.
    pub condition: BTreeMap<String, String>,
    /// It runs once for each combination of the values of these axes.
    pub matrix: BTreeMap<String, Axis>,
    /// How many items of its matrix may be open at once.
    pub max_parallel: Option<u32>,
    /// Replaces the task's `timeout`.
    pub timeout: Option<Span>,
    /// Replaces the task's retry policy, together with `retry_on` and `max_losses`.
    pub retry: Option<Retry>,
    /// Which failures its own retry policy covers.
    pub retry_on: Option<RetryOn>,
    /// How many lost attempts its own retry policy allows.
    pub max_losses: Option<u32>,
    /// Shares of pools that each of its executions holds, besides those that the run holds.
    pub resources: BTreeMap<String, u32>,
    /// Replaces the task's `hosts`.
    #[serde(with = "Since::<20>")]
    pub hosts: Option<Box<Hosts>>,
    /// Whether it runs after all other steps, even after an approval that was not granted. Its `when` refers to the outcome
    /// of the run.
    #[serde(with = "Since::<23>")]
    pub is_finally: bool,
    /// The settings that most steps leave out.
    #[serde(with = "Since::<24>")]
    pub options: SparseBox<StepOptions>,
}

/// The settings of a [`Step`] that most steps leave out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOptions {
    /// A human-readable description.
    pub description: String,
    /// Whether it has `when: none_failed`. Its `when` is then that of a step that does the run's regular work.
    pub is_join: bool,
    /// Whether its failure counts as a success, except for steps with `when: failed`.
    pub allows_failure: bool,
    /// The step's `if`, in place of a condition with pointers.
    pub expression: Option<Expression>,
    /// The combinations that its matrix leaves out.
    pub exclude: Vec<Exclusion>,
    /// The step's directory, if its task has a workspace.
    pub workspace: WorkspaceUse,
    /// The number of [shards](crate::workflows::split) of each combination.
    pub split: Option<u32>,
    /// What it waits for. Its `work` is then [`Wait::WORK`].
    #[serde(with = "Since::<25>")]
    pub wait: Option<Box<Wait>>,
    /// How its action is repeated.
    #[serde(with = "Since::<25>")]
    pub poll: Option<Box<Poll>>,
    /// Replaces the task's `delivery`.
    #[serde(with = "Since::<26>")]
    pub delivery: Option<Delivery>,
    /// Only in a plan: see [`StartOptions::is_whole_task`](crate::executions::inputs::StartOptions::is_whole_task).
    #[serde(skip)]
    pub is_whole_task: bool,
    /// Only in a plan: whether it refers to the run's commit.
    #[serde(skip)]
    pub reads_commit: bool,
    /// Only in a plan: the hosts of the [rollout](crate::tasks::definition::Definition::is_rollout), if each goes through it.
    #[serde(skip)]
    pub rollout: Option<Arc<Hosts>>,
}

sparse! {
    StepOptions {
        description: String::new(),
        is_join: false,
        allows_failure: false,
        expression: None,
        exclude: Vec::new(),
        workspace: WorkspaceUse::Shared,
        split: None,
        wait: None,
        poll: None,
        delivery: None,
        reads_commit: false,
        rollout: None,
        is_whole_task: false,
    }
}

impl Step {
    /// A step that needs no other, with defaults for all other fields.
    #[must_use]
    pub fn new(name: impl Into<String>, work: StepWork) -> Self {
        Self {
            name: name.into(),
            work,
            needs: Vec::new(),
            when: When::default(),
            condition: BTreeMap::new(),
            matrix: BTreeMap::new(),
            max_parallel: None,
            timeout: None,
            retry: None,
            retry_on: None,
            max_losses: None,
            resources: BTreeMap::new(),
            hosts: None,
            is_finally: false,
            options: SparseBox::NONE,
        }
    }

    /// The step's action, unless it is an approval or a call.
    #[must_use]
    pub fn action(&self) -> Option<&Action> {
        match &self.work {
            StepWork::Action(action) => Some(action),
            StepWork::Approval(_) | StepWork::Call(..) => None,
        }
    }

    /// The step's approval, if it is one.
    #[must_use]
    pub fn approval(&self) -> Option<&Approval> {
        match &self.work {
            StepWork::Action(_) | StepWork::Call(..) => None,
            StepWork::Approval(approval) => Some(approval),
        }
    }

    /// The step's call, if it is one.
    #[must_use]
    pub fn call(&self) -> Option<&Call> {
        match &self.work {
            StepWork::Action(_) | StepWork::Approval(_) => None,
            StepWork::Call(call, _) => Some(call),
        }
    }

    /// Whether a retry of its run keeps it after this outcome. Repeating an allowed failure would repeat all that follow it.
    #[must_use]
    pub fn is_settled_by(&self, status: Status) -> bool {
        matches!(status, Status::Succeeded | Status::Skipped)
            || status.is_failure() && self.options.allows_failure
    }

    /// Whether it runs although its run was cancelled or timed out. Nobody is asked to approve a stopped run.
    #[must_use]
    pub fn cleans_up(&self) -> bool {
        (self.is_finally || self.when == When::Always) && self.approval().is_none()
    }
}

/// What a step does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "most steps have an action")]
pub enum StepWork {
    /// It runs an action, which is not a workflow.
    Action(Action),
    /// It waits for a person.
    Approval(Approval),
    /// It starts another task, and ends with that execution.
    Call(Call, Since<23>),
}

/// The task that a step starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The task.
    pub task: TaskId,
    /// Values for its parameters, each as JSON text that may have [references](escapement_base::template).
    pub parameters: BTreeMap<String, String>,
    /// Whose rights it uses. Set by the server; a call that was saved before format 24 has none.
    #[serde(with = "Since::<24>")]
    pub author: Option<Box<CallAuthor>>,
}

/// Who wrote a call, with what only their token says about them. Grants and API keys are looked up when it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallAuthor {
    /// A user's `sub`, or `key:NAME`.
    pub subject: String,
    /// The names of a user's roles in the tenant.
    pub roles: Vec<String>,
    /// The user's groups that had a grant.
    pub groups: Vec<String>,
}

impl Call {
    /// A call with values for parameters.
    #[must_use]
    pub fn new(task: TaskId, parameters: BTreeMap<String, String>) -> Self {
        Self { task, parameters, author: None }
    }
}

/// Who may approve a step, for how long, and with which values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The least role of the approver. The service checks it, because roles are not replicated.
    pub role: Option<String>,
    /// Whether the run's requesters may not approve.
    pub not_requester: bool,
    /// The step times out if nobody has decided after this long.
    pub expires: Option<Span>,
    /// The values that the approver gives. None is secret or a file, or has a `from`.
    #[serde(with = "Since::<26>")]
    pub parameters: BTreeMap<String, Parameter>,
}

/// Which outcomes of its needs make a step run. A step is decided when all of them have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// All succeeded.
    #[default]
    Succeeded,
    /// One failed. A skip is no failure.
    Failed,
    /// Any outcome, even if the run was cancelled or timed out.
    Always,
}

enum_names!(When { "succeeded" => Succeeded, "failed" => Failed, "always" => Always });

/// The values of one axis of a matrix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Axis {
    /// JSON text of a list.
    Values(String),
    /// A JSON Pointer to a list in the run's values, such as `/steps/plan/result/shards`.
    From(String),
}
