//! Tasks that run after other tasks: in chains and joins, and by date.

pub mod by_date;
pub mod rules;
