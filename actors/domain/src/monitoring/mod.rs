//! Whether work was done, and who is told: the ledger, deadlines, monitors, alerts, incidents and notifications.

pub mod alert;
pub mod deadline;
pub mod incident;
pub mod ledger;
pub mod monitor;
pub mod notification;
pub mod rules;
