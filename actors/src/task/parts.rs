//! Splits a list of tasks into parts that each fit in one command.
//!
//! The split depends only on the drafts, so a resent list is split identically.

use std::sync::Arc;

use escapement_base::codec;
use escapement_base::limits::{
    CHANGES_PER_COMMAND_MAX, COMMAND_BYTES_MAX, CREATES_PER_COMMAND_MAX, DEFINITION_BYTES_MAX,
};
use escapement_domain::messages::response::Rejection;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;

use crate::intent::{Draft, TaskChangeRequest};

/// Maximum bytes of drafts in a command, leaving space for its header.
const PART_BYTES_MAX: usize = COMMAND_BYTES_MAX - 16 * 1024;
/// Maximum size of a draft, excluding its definition and rules.
const DRAFT_BYTES: usize = 64;
/// Maximum size of an update's covers, which are added after the split.
const COVERS_BYTES: usize = 64;

const _: () = assert!(DEFINITION_BYTES_MAX < PART_BYTES_MAX, "every definition fits into a part of its own");

/// Splits drafts into non-empty parts, in order.
#[must_use]
pub fn split(drafts: Vec<Draft>) -> Vec<Vec<Draft>> {
    let mut parts: Vec<Vec<Draft>> = Vec::new();
    let mut filled = 0;
    for draft in drafts {
        let bytes = bytes_of(&draft.definition);
        match parts.last_mut() {
            Some(part) if part.len() < CREATES_PER_COMMAND_MAX && filled + bytes <= PART_BYTES_MAX => {
                filled += bytes;
                part.push(draft);
            }
            _ => {
                filled = bytes;
                parts.push(vec![draft]);
            }
        }
    }
    parts
}

/// Checks that changes fit in one command.
///
/// # Errors
/// [`Rejection::TooMany`].
pub fn fit_into_one(items: &[(Arc<str>, TaskChangeRequest)]) -> Result<(), Rejection> {
    let too_many = |what: &str, limit: usize| Rejection::TooMany { what: what.into(), limit: limit as u64 };
    if items.len() > CHANGES_PER_COMMAND_MAX {
        return Err(too_many("changes in one step", CHANGES_PER_COMMAND_MAX));
    }
    if items.iter().map(bytes_of_change).sum::<usize>() > PART_BYTES_MAX {
        return Err(too_many("bytes of changes in one step", PART_BYTES_MAX));
    }
    Ok(())
}

/// How many of the first changes fit in one command. Each fits in one of its own.
#[must_use]
pub fn count_fitting(items: &[(Arc<str>, TaskChangeRequest)]) -> usize {
    let mut filled = 0;
    let mut count = 0;
    for item in items.iter().take(CHANGES_PER_COMMAND_MAX) {
        filled += bytes_of_change(item);
        if filled > PART_BYTES_MAX && count > 0 {
            break;
        }
        count += 1;
    }
    count
}

fn bytes_of_change((place, requested): &(Arc<str>, TaskChangeRequest)) -> usize {
    let extra = match requested {
        TaskChangeRequest::Restore { lineage, .. } => codec::encode(lineage).len(),
        TaskChangeRequest::Update { .. } => COVERS_BYTES,
        TaskChangeRequest::Create(_) | TaskChangeRequest::Delete { .. } => 0,
    };
    place.len() + extra + requested.definition().map_or(DRAFT_BYTES, bytes_of)
}

fn bytes_of(definition: &Definition) -> usize {
    codec::encode(definition).len() + codec::encode(&SchedulingRules::of(definition)).len() + DRAFT_BYTES
}
