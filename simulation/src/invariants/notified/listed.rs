//! The problems that no event opens or closes, so that only the list of problems can report them.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::TaskId;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::state::Phase;
use escapement_service::monitoring::notifications::Subject;

use super::describe;
use super::model::{Model, key_of, notified_records};
use crate::evidence::Evidence;
use crate::notifications::Destination;

/// How long a healthy cluster may take to open the incident of a listed problem, in ms: the interval of the list, and a margin.
const OPENED_WITHIN_MS: u64 = 15_000;
/// The kind of incident of a task that can no longer run.
const STOPPED: &str = "stopped";

/// The period in which an active join had a predecessor that had ended for good, in simulated ms.
struct StrandedJoin {
    from: u64,
    until: Option<u64>,
}

fn kind_of(subject: &Subject) -> &str {
    subject.incident.as_ref().map_or("", |incident| incident.kind)
}

/// Whether [`reported`] judges the beginning of a subject's incident.
pub(super) fn is_stopped(subject: &Subject) -> bool {
    kind_of(subject) == STOPPED
}

/// The workload changes a join only to make it a manual task, and the join's other predecessor can always run.
fn stranded_joins(evidence: &Evidence) -> BTreeMap<TaskId, StrandedJoin> {
    let time_of = |task: TaskId, is_wanted: fn(&Event) -> bool| {
        let found = evidence.records.iter().find(|it| it.event.task() == Some(task) && is_wanted(&it.event));
        found.map(|record| evidence.committed_at(record))
    };
    let is_end = |event: &Event| {
        matches!(event, Event::TaskCompleted { .. } | Event::TaskFailed { .. } | Event::TaskLost { .. })
    };

    let mut joins = BTreeMap::new();
    for record in notified_records(evidence) {
        let Event::TaskCreated { task, rules, .. } = &record.event else { continue };
        let Some(after) = rules.chained().filter(|after| after.tasks.len() > 1) else { continue };
        let predecessors = evidence.last.tasks().iter().filter(|it| after.tasks.contains(&it.id));
        let ended = predecessors.filter(|it| it.phase() == Phase::Finished);
        let Some(ended_at) = ended.filter_map(|it| time_of(it.id, is_end)).min() else { continue };

        let from = ended_at.max(evidence.committed_at(record));
        let until = time_of(*task, |event| matches!(event, Event::TaskUpdated { .. }));
        joins.insert(*task, StrandedJoin { from, until });
    }
    joins
}

/// A stranded join has exactly one incident, which names the remedy and lasts until the join is changed. The list opens
/// no incident for a problem that the workload does not have.
pub(super) fn reported(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let evidence = model.evidence;
    let joins = stranded_joins(evidence);
    let mut found = Vec::new();
    let mut incidents: BTreeMap<TaskId, BTreeSet<&str>> = BTreeMap::new();

    for receipt in model.accepted(destination) {
        for subject in receipt.subjects() {
            let join = subject.task.and_then(|task| Some((task, joins.get(&task)?)));
            let is_right = match (kind_of(subject), join) {
                (STOPPED, Some((task, join))) => {
                    incidents.entry(task).or_default().insert(key_of(subject));
                    match receipt.is_end() {
                        true => join.until.is_some_and(|until| until <= receipt.at),
                        false => join.from <= receipt.at && subject.reason.contains("escapement task edit"),
                    }
                }
                // No run is long enough for a wait of 15 minutes, unless a leader's clock has jumped.
                ("waiting", _) => subject.since.is_some_and(|since| {
                    evidence.settings.clocks_jump()
                        && evidence.disturbed(evidence.world_time(since), receipt.at.cast_signed())
                }),
                (kind, _) => ![STOPPED, "cancelled", "left_out", "expiring"].contains(&kind),
            };
            if !is_right {
                found.push(format!("{} is wrong about {}", describe(receipt), key_of(subject)));
            }
        }
    }

    for (task, join) in &joins {
        let end = join.until.unwrap_or(evidence.counts.world_ms);
        let start = end.saturating_sub(OPENED_WITHIN_MS);
        let is_due = destination.after_ms == 0
            && join.from <= start
            && !evidence.disturbed(start.cast_signed(), end.cast_signed());
        let count = incidents.get(task).map_or(0, BTreeSet::len);
        if count > 1 || count == 0 && is_due {
            found.push(format!("the join {task}, stranded at {} ms, had {count} incidents", join.from));
        }
    }
    found
}
