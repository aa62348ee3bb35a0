//! The default `overlap` of a task, and the settings that would defeat `misfire: run_all`.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy, Overlap};
use escapement_formats::json::{Field, ValidationErrors};
use escapement_schedule::Schedule;
use escapement_schedule::trigger::Trigger;
use serde_json::Value;

const SAMPLED_OCCURRENCES: usize = 16;

/// A task skips only if its next occurrence does the work of the skipped one. Any other start has its own work.
pub(super) fn default(trigger: Option<&Trigger>, misfire: Option<MisfirePolicy>) -> Overlap {
    let has_only_schedules = trigger.is_some_and(|it| it.parts().iter().all(Trigger::has_schedule));
    if has_only_schedules && misfire != Some(MisfirePolicy::RunAll) {
        Overlap::Skip
    } else {
        Overlap::QueueAll
    }
}

/// Whether the [`default`] of a task is `skip`. The document is in the form of a response.
pub(super) fn skips_by_default(task: &Value) -> bool {
    let trigger = &task["trigger"];
    let parts = trigger["schedules"].as_array().map_or(std::slice::from_ref(trigger), Vec::as_slice);
    let is_schedule =
        |part: &Value| matches!(part["type"].as_str(), Some("cron" | "rrule" | "interval" | "once"));
    parts.iter().all(is_schedule) && task["misfire"]["policy"] != "run_all"
}

/// Checks `misfire: run_all`, whose missed occurrences all become due at once if they are within its window.
pub(super) fn check_catch_up(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let Definition { trigger, misfire, .. } = definition;
    if misfire.policy != MisfirePolicy::RunAll
        || !trigger.has_schedule()
        || matches!(trigger, Trigger::Once { .. })
    {
        return;
    }

    // `offline::check` names the policy that a host can follow.
    if !matches!(definition.overlap, Overlap::QueueAll | Overlap::Allow) && definition.offline.is_none() {
        errors.add(
            task.pointer_to("overlap"),
            "`misfire: run_all` starts the missed occurrences together, and this `overlap` would drop most of them; \
             remove `overlap` to queue them, or remove `misfire` to run only the latest",
        );
    }

    // The default is valid for every schedule, even for one that is due less often.
    let reach = misfire.window.max(misfire.grace);
    if reach < Misfire::of(MisfirePolicy::RunAll).window
        && shortest_gap(trigger).is_some_and(|gap| gap > reach)
    {
        errors.add(
            format!("{}/window", task.pointer_to("misfire")),
            format!(
                "`run_all` would catch up only the last {reach}, which is less than the time between two occurrences; \
                 remove `window` to run all of them, or use `policy: run_latest` to run one that is at most so late"
            ),
        );
    }
}

/// The shortest time between two of a schedule's first occurrences.
fn shortest_gap(trigger: &Trigger) -> Option<Span> {
    let schedule = Schedule::compile(trigger, TaskId(0), Timestamp(0)).ok()?;
    let instants = Vec::from_iter(schedule.between(Timestamp(0), Timestamp::MAX).take(SAMPLED_OCCURRENCES));
    instants.windows(2).map(|pair| pair[1].since(pair[0])).min()
}
