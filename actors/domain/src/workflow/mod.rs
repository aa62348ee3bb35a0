//! Workflows: tasks whose action is a graph of steps.
//!
//! The task's execution stands for the whole run, and holds the task's resources. Each step and each matrix item
//! is an execution of the same task, with the occurrence [`Step`](crate::execution::state::Occurrence::Step).
//!
//! Does not contain: the state of runs (see [`chains`](crate::replica::chains)).

mod definition;
mod matrix;
mod messages;
mod plan;

pub use definition::{Approval, Axis, Call, Step, StepWork, When};
pub(crate) use matrix::abbreviated_item;
pub use matrix::{Matrix, MatrixError, item_label};
pub use messages::{
    ApprovalDecision, ApprovalSubject, KeptStep, RecalledWorkflow, RetryFrom, WorkflowEvent,
    WorkflowRejection, WorkflowRequest,
};
pub use plan::{Plan, PlannedStep};

/// The format version that added workflows and parameters.
pub const FORMAT: u8 = 19;
/// The format version from which runs have numbers, and the error of a failed run names its cause.
pub const NUMBERS_FORMAT: u8 = 23;
