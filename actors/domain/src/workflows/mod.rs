//! Workflows: tasks whose action is a graph of steps.
//!
//! The task's execution stands for the whole run, and holds the task's resources. Each step and each matrix item
//! is an execution of the same task, with the occurrence [`Step`](crate::executions::state::Occurrence::Step).
//!
//! The state of open runs is in `rules`.

pub mod approval;
mod definition;
mod matrix;
mod messages;
mod plan;
mod results;
mod rollout;
pub(crate) mod rules;
mod skips;
pub mod split;
mod waiting;
mod workspace;

pub use definition::{Approval, Axis, Call, CallAuthor, Step, StepOptions, StepWork, When};
pub(crate) use matrix::abbreviated_item;
pub use matrix::{Exclusion, Matrix, MatrixError, item_label};
pub use messages::{
    ApprovalDecision, ApprovalSubject, KeptStep, RecalledWorkflow, RetryFrom, WorkflowEvent,
    WorkflowRejection, WorkflowRequest,
};
pub use plan::{Plan, PlannedStep};
pub use results::result_of_steps;
pub use rollout::{HostOrder, KeptRollout};
pub use skips::{SkipCause, SkipRefusal, StepEnd, StepSkip};
pub use waiting::{AwaitedEvent, Poll, Wait};
pub use workspace::CheckoutOptions;
pub(crate) use workspace::add_set_up;
pub use workspace::{Workspace, WorkspaceRun, WorkspaceUse};
