//! Response types for runs and published events.

pub mod approval;
pub mod publication;
pub mod run;
pub mod steps;
