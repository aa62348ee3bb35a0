//! Converts the `[Timer]` section: triggers, jitter, and the policies for missed and overlapping runs.

use escapement_base::collecting::SharedSort as _;
use escapement_base::limits::{INTERVAL_MIN, SPAN_MAX};
use escapement_base::timestamp::Span;
use serde_json::{Value, json};

use super::settings::{Setting, Settings};
use super::specifiers::Specifiers;
use super::syntax::{boolean, time_span};
use crate::import::{Conversion, Location, calendar_event, put};

/// The keys that start a timer. An empty value for one of them resets all.
const TRIGGER_KEYS: [&str; 6] =
    ["OnCalendar", "OnUnitActiveSec", "OnUnitInactiveSec", "OnActiveSec", "OnBootSec", "OnStartupSec"];

/// One trigger of a timer, which becomes one task.
pub(super) struct Schedule {
    pub(super) at: Location,
    /// The trigger and the other fields of the task that the timer decides.
    pub(super) fields: Value,
    /// Whether release 0.1.0 made a task of it.
    pub(super) was_supported: bool,
}

/// Returns the schedules of a timer, in the order in which their tasks are numbered.
pub(super) fn schedules(
    timer: &mut Settings,
    specifiers: Specifiers<'_>,
    zone: &str,
    conversion: &mut Conversion,
) -> Vec<Schedule> {
    let settings = timer.take_matching("Timer", |key| TRIGGER_KEYS.contains(&key));
    let is_persistent = timer.take_converted("Timer", "Persistent", conversion, boolean) == Some(true);
    let is_deferred = timer.take_converted("Timer", "DeferReactivation", conversion, boolean) == Some(true);
    let bounded = |value: &str| time_span(value).filter(|span| *span <= SPAN_MAX);
    let jitter = timer.take_converted("Timer", "RandomizedDelaySec", conversion, bounded);
    let jitter = jitter.filter(|jitter| *jitter > Span::ZERO).map(|jitter| jitter.to_string());
    // A task fires at the start of the window that `AccuracySec` allows, and is kept after its last run.
    timer.take_converted("Timer", "AccuracySec", conversion, time_span);
    timer.take_converted("Timer", "RemainAfterElapse", conversion, boolean);

    let mut schedules: Vec<Schedule> = Vec::new();
    let mut add = |setting: &Setting, trigger: Value, was_supported: bool| {
        let is_calendar = setting.key == "OnCalendar";
        // A timer that elapses while its service runs starts it again as soon as it has ended.
        let skips = if is_calendar { is_deferred } else { setting.key == "OnUnitInactiveSec" };
        let mut fields = json!({
            "trigger": trigger,
            "overlap": if skips { "skip" } else { "queue_one" },
            "misfire": { "policy": if is_persistent && is_calendar { "run_latest" } else { "skip" } },
        });
        put(&mut fields, "jitter", json!(jitter));
        if schedules.iter().all(|other| other.fields["trigger"] != fields["trigger"]) {
            schedules.push(Schedule { at: setting.at.clone(), fields, was_supported });
        }
    };
    for setting in settings.iter().filter(|setting| setting.key == "OnCalendar") {
        match specifiers.literal(&setting.value).and_then(|event| calendar_event::trigger(&event, zone)) {
            Ok(trigger) => add(setting, trigger, calendar_event::was_supported(&setting.value)),
            Err(reason) => setting.not_converted(reason, conversion),
        }
    }
    let mut has_interval = false;
    for key in ["OnUnitActiveSec", "OnUnitInactiveSec"] {
        if let Some((every, setting)) = shortest_interval(&settings, key, specifiers, conversion) {
            has_interval = true;
            add(setting, json!({ "type": "interval", "every": every.to_string() }), true);
            if key == "OnUnitInactiveSec" {
                let text =
                    format!("{setting} counts from the end of a run, but the task starts every {every}");
                conversion.not_converted(&setting.at, text);
            }
        }
    }
    for setting in settings.iter().filter(|setting| TRIGGER_KEYS[3..].contains(&setting.key.as_str())) {
        if has_interval {
            let text = format!("{setting} is left out: the interval counts from the creation of the task");
            conversion.advise(&setting.at, text);
        } else {
            setting.not_converted("a cluster does not boot, so there is no run after a start", conversion);
        }
    }
    // Tasks keep the numbers that release 0.1.0 gave them.
    schedules.shared_sort_by_key(|schedule| !schedule.was_supported);
    schedules
}

/// Each run restarts all intervals of one kind, so only the shortest ever elapses.
fn shortest_interval<'a>(
    settings: &'a [Setting],
    key: &str,
    specifiers: Specifiers<'_>,
    conversion: &mut Conversion,
) -> Option<(Span, &'a Setting)> {
    let intervals = settings.iter().filter(|setting| setting.key == key).filter_map(|setting| {
        let every = specifiers.literal(&setting.value).ok().and_then(|value| time_span(&value));
        let every = every.filter(|every| (INTERVAL_MIN..=SPAN_MAX).contains(every));
        if every.is_none() {
            setting
                .not_converted(format!("expected a time span from {INTERVAL_MIN} to {SPAN_MAX}"), conversion);
        }
        Some((every?, setting))
    });
    intervals.min_by_key(|(every, _)| *every)
}
