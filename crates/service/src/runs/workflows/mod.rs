//! Runs of task chains, and the published events that start tasks.

pub mod approval_input;
pub mod approvals;
pub(crate) mod approvers;
pub(crate) mod cancellations;
pub mod clean_up;
mod failed_cases;
pub mod host_grid;
pub mod later_runs;
mod member_retries;
pub mod publication_input;
pub mod publications;
mod redefined_runs;
mod rollout_retries;
pub mod runs;
pub mod step_retries;
pub mod step_skips;
pub mod step_summary;
pub mod steps;
mod workspace_retries;

crate::context::feature::feature_service! {
    /// Runs of task chains, and the published events that start tasks.
    WorkflowService, workflow_service
}
