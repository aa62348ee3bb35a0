//! The access to the task form.

use super::Needs::{self, NoLimits};
use super::Reads::{self, Cookie};

pub(super) const EXPECTED: &[(Reads, &str, Needs, &str)] =
    &[(Cookie, super::CHANGE, NoLimits, "GET:/tasks/{id}/delete POST:/tasks/{id}/delete")];
