//! Authorizes and validates starts: the counterpart of [`escapement_domain::starts`].
//!
//! Roles come from each node's configuration, and validators differ between releases, so the replicated state evaluates
//! neither permissions nor JSON Schemas. A request is checked when it arrives. A start without a request opens
//! unchecked, and is checked before each attempt.
//!
//! Does not contain: the rights of a request, which [`Caller`](crate::Caller) checks; the check of an attempt's own values,
//! which its executor makes as it substitutes them.

mod attempts;
mod run_values;

crate::context::feature::feature_service! {
    /// Authorizes and validates starts.
    StartService, start_service
}
