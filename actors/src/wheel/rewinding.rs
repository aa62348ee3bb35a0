//! After a clock correction, rewinds tasks that were settled or changed while the clock ran ahead.
//!
//! The next occurrence depends on zone data, so it is computed here and replicated through the log. Does not
//! contain: correcting logged time, which is in upkeep.

use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::limits::REPLANS_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::{Request, SetBack};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::{self, Timetable};
use tokio::sync::watch;

use super::WheelDependencies;
use super::replanning::propose_with_retry;
use crate::ports::Leadership;

/// Delays before each scan of all tasks: immediately, and after commands stamped earlier can no longer be in
/// flight.
const SCAN_DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(5), Duration::from_secs(30)];
/// Tasks scanned before yielding.
const SCAN_BATCH: u32 = 256;

/// Scans all tasks while this node leads in `term`. Does nothing if logged time was never corrected.
pub(super) async fn set_back(
    dependencies: WheelDependencies,
    leadership: watch::Receiver<Leadership>,
    term: u64,
) {
    let leads = || {
        let present = *leadership.borrow();
        present.leading && present.term == term
    };
    if dependencies.replica.read(|state| state.corrections().count) == 0 {
        return;
    }
    let mut changed = 0;
    for pause in SCAN_DELAYS {
        tokio::time::sleep(pause).await;
        let mut from = 0;
        while let Some((items, next)) = dependencies.replica.read(|state| scan_batch(state, from)) {
            changed += items.len();
            let request = Request::SetTasksBack { items, since: Since };
            let nothing = matches!(&request, Request::SetTasksBack { items, .. } if items.is_empty());
            if !nothing && !propose_with_retry(&dependencies, &request, &leads).await {
                return;
            }
            from = next;
            tokio::task::yield_now().await;
        }
    }
    if changed > 0 {
        tracing::info!(changed, "rewound tasks that were scheduled by a clock that ran ahead");
    }
}

/// Returns the tasks of a batch that are ahead and the next slot, or `None` after the last one.
fn scan_batch(state: &ClusterState, from: u32) -> Option<(Vec<SetBack>, u32)> {
    const _: () = assert!(SCAN_BATCH as usize <= REPLANS_PER_COMMAND_MAX, "one batch fits into a command");
    if from >= state.tasks().slots() {
        return None;
    }
    let next = from.saturating_add(SCAN_BATCH);
    let now = state.logged();
    let tasks = (from..next).filter_map(|slot| state.tasks().get(slot)).filter(|task| task.is_ahead(now));
    let set_back = |task| match Timetable::of(task, state.calendars().named_by(task)) {
        Ok(timetable) => Some(item(state, task, &timetable, now)),
        Err(error) => {
            tracing::error!(task = %task.id, %error, "cannot rewind a task");
            None
        }
    };
    Some((tasks.filter_map(set_back).collect(), next))
}

fn item(
    state: &ClusterState,
    task: &escapement_domain::tasks::state::Task,
    timetable: &Timetable,
    now: Timestamp,
) -> SetBack {
    let next = plan::set_back(task, timetable, state.rewind_point(task, now));
    SetBack { slot: task.slot, revision: state.revision(task), next }
}
