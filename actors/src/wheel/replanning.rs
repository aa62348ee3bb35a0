//! Replans every task when this leader's time zone data is newer than the data they were planned with.
//!
//! Next occurrences are replicated through the log, so replicas with different zone data agree. Plans from
//! newer data are kept: a leader with older data only records its version, so that the next leader with newer
//! data replans what was planned in between. Does not contain: decisions, or tasks that are already due,
//! which are settled as planned.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::limits::REPLANS_PER_COMMAND_MAX;
use escapement_domain::messages::command::{Command, Origin, Replanned, Request};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::state::Task;
use tokio::sync::watch;

use super::WheelDependencies;
use crate::ports::Leadership;

/// Retry delay after a proposal without a response.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often a leader checks for changed zone data.
const VERSION_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Tasks scanned before yielding.
const SCAN_BATCH: u32 = 256;

/// Replans every task whenever this node's zone data is newer, while it leads in `term`.
pub(super) async fn keep_planned(
    dependencies: WheelDependencies,
    mut leadership: watch::Receiver<Leadership>,
    term: u64,
) {
    let leads = |present: &Leadership| present.leading && present.term == term;
    loop {
        let version = (dependencies.zone_data)();
        replan(&dependencies, &version, &|| leads(&leadership.borrow())).await;
        while (dependencies.zone_data)() == version {
            let over = leadership.wait_for(|present| !leads(present));
            if tokio::time::timeout(VERSION_POLL_INTERVAL, over).await.is_ok() {
                return;
            }
        }
    }
}

async fn replan(dependencies: &WheelDependencies, version: &Arc<str>, leads: &impl Fn() -> bool) {
    let adopted = dependencies.replica.read(|state| state.zone_data().clone());
    if adopted == *version {
        return;
    }
    let is_newer = **version > *adopted;
    let mut from = 0;
    let mut changed = 0;
    while is_newer && let Some((items, next)) = dependencies.replica.read(|state| scan_batch(state, from)) {
        changed += items.len();
        if !items.is_empty() && !propose_with_retry(dependencies, &Request::Replan(items), leads).await {
            return;
        }
        from = next;
        tokio::task::yield_now().await;
    }
    if !propose_with_retry(dependencies, &Request::AdoptZoneData { version: version.clone() }, leads).await {
        return;
    }
    if !is_newer {
        tracing::warn!(from = %adopted, to = %version, "this leader has older time zone data than the previous one");
    } else if changed > 0 || !adopted.is_empty() {
        tracing::info!(from = %adopted, to = %version, changed, "replanned tasks with newer time zone data");
    }
}

/// Returns the changes for a batch of tasks and the next slot, or `None` after the last one.
fn scan_batch(state: &ClusterState, from: u32) -> Option<(Vec<Replanned>, u32)> {
    const _: () = assert!(SCAN_BATCH as usize <= REPLANS_PER_COMMAND_MAX, "one batch fits into a command");
    if from >= state.tasks().slots() {
        return None;
    }
    let next = from.saturating_add(SCAN_BATCH);
    let tasks = (from..next).filter_map(|slot| state.tasks().get(slot));
    Some((tasks.filter_map(|task| replan_task(task, state)).collect(), next))
}

fn replan_task(task: &Task, state: &ClusterState) -> Option<Replanned> {
    let before = task.next.filter(|_| task.rules.timing == Timing::Recurring)?;
    let timetable = match Timetable::of(task, state.calendars().named_by(task)) {
        Ok(timetable) => timetable,
        Err(error) => {
            tracing::error!(task = %task.id, %error, "cannot replan a task");
            return None;
        }
    };
    let next = timetable.next_after(task.settled.max(task.updated_at));
    let slot = task.slot;
    let revision = state.revision(task);
    (next != Some(before)).then_some(Replanned { slot, revision, before, next })
}

/// Proposes until there is a response. Returns `false` if leadership is lost first.
pub(super) async fn propose_with_retry(
    dependencies: &WheelDependencies,
    request: &Request,
    leads: &impl Fn() -> bool,
) -> bool {
    while leads() {
        let logged = dependencies.replica.read(ClusterState::log_time);
        if let Ok(stamp) = dependencies.clocks.stamp(logged) {
            let command = Command { stamp, origin: Origin::Scheduler, request: request.clone() };
            if dependencies.log.propose(command.encode()).await.is_ok() {
                return true;
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    false
}
