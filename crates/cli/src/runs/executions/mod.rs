//! Commands on executions, their output and their artifacts.

pub(crate) mod artifact;
mod bulk;
mod cancel;
pub(crate) mod causes;
pub(crate) mod changed_task;
pub(crate) mod clean_up;
pub(crate) mod correction;
mod errors;
pub(crate) mod execution;
pub(crate) mod execution_ref;
pub(crate) mod filter;
mod list_reason;
pub(crate) mod log_renderer;
pub(crate) mod logs;
pub(crate) mod retry;
pub(crate) mod step_logs;
pub(crate) mod text_style;
pub(crate) mod why;
