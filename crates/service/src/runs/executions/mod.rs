//! Executions, their attempts and their output.

pub mod artifact_exchange;
pub mod artifact_retention;
pub mod artifacts;
pub mod bulk;
mod bulk_batches;
pub(crate) mod call_tree;
pub mod causes;
pub mod corrections;
pub mod dead_letters;
pub mod ending;
pub mod failure_groups;
pub mod follow;
mod lookup;
pub mod overrides;
pub(crate) mod parameter_files;
mod ping_output;
pub(crate) mod recent;
pub(crate) mod restricted_output;
pub(crate) mod retry_dates;
mod search;
pub mod service;
pub mod start_lookup;

crate::context::feature::feature_service! {
    /// Executions, their attempts and their output.
    ExecutionService, execution_service
}
