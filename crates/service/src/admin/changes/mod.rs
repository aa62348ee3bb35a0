//! The changes that users have made to tasks and settings, and undoing one.
//!
//! A change is one request, or the requests of one `apply` or `undo`. It is read from the event log, and its id is the
//! sequence of its first event. Invariant: an undo passes the checks of the requests that it stands for.

mod catch_up;
mod history;
mod outcomes;
mod reverting;
mod sequel;
mod successors;
mod suppressed;
mod undo;
mod values;

pub use self::history::{ChangePage, ChangePart, LoggedChange, UNDO_PREFIX};
pub use self::suppressed::SuppressedOccurrences;
pub use self::undo::{Reversal, UndoOptions, Undone};
pub use self::values::notification_json;

crate::context::feature::feature_service! {
    /// Changes of tasks and settings.
    ChangeService, change_service
}
