//! An execution is granted again after a lost attempt until `retry.max_losses` is reached, and then ends as
//! lost: neither earlier nor later. Attempts that a node hands back do not count, nor do losses before format
//! 16.

use std::collections::BTreeMap;

use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::event::{Event, RequeueCause};

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// The default that the manual states.
const DEFAULT_LIMIT: u32 = 10;

struct Count {
    losses: u32,
    limit: u32,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut opened = OpenedRules::default();
    let mut counts = BTreeMap::new();
    let mut is_counted = false;
    let mut found = Vec::new();
    for record in &evidence.records {
        if let Some((rules, execution)) = opened.follow(&record.event).zip(record.event.execution()) {
            counts.insert(execution, Count { losses: 0, limit: rules.max_losses.unwrap_or(DEFAULT_LIMIT) });
        }
        match &record.event {
            Event::FormatAdopted(format, _) => is_counted = Capability::CountedLosses.is_in(*format),
            Event::TaskRequeued {
                execution,
                cause: RequeueCause::WorkerLost { .. } | RequeueCause::LeaseExpired { .. },
                ..
            } if is_counted => {
                let Some(Count { losses, limit }) = counts.get_mut(execution) else { continue };
                *losses += 1;
                if *losses >= *limit {
                    found.push(format!(
                        "execution {execution} is queued again after loss {losses} of {limit}"
                    ));
                }
            }
            Event::TaskLost {
                execution, cause: RequeueCause::TooManyLosses { losses: stated, .. }, ..
            } => {
                let Some(Count { losses, limit }) = counts.remove(execution) else { continue };
                let losses = losses + 1;
                if losses != limit || *stated != limit {
                    found.push(format!(
                        "execution {execution} ends at loss {losses} of {limit}, stated as {stated}"
                    ));
                }
            }
            _ => {}
        }
    }
    found
}
