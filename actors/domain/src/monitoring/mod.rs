//! Tracks and reports whether work was done: the ledger, deadlines, monitors, alerts, incidents and notifications.

pub mod alert;
pub mod deadline;
pub mod incident;
pub mod ledger;
pub mod monitor;
pub mod notification;
pub mod rules;
