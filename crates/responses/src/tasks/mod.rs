//! Response types for tasks.

pub mod apply;
pub mod bulk;
pub mod task;
pub mod uploaded_file;
pub mod version;
