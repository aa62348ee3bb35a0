//! The trigger options of `task update` on a task with several schedules.
//!
//! Invariant: no schedule and no setting of one is dropped without a warning, and a time zone is never guessed.

use escapement_client::failure::Failure;
use escapement_client::screen::{json_text, note};
use escapement_client::table::visible;
use serde_json::{Value, json};

use super::definition::ZONED;

/// The settings that a new schedule inherits, with the types of triggers that have them.
const SETTINGS: [(&str, &[&str]); 6] = [
    ("timezone", &ZONED),
    ("dst", &ZONED),
    ("syntax", &["cron"]),
    ("start", &["rrule"]),
    ("anchor", &["interval"]),
    ("parameters", &["cron", "rrule", "interval"]),
];

/// The schedules of a task.
pub(super) struct SeveralSchedules(Vec<Value>);

impl SeveralSchedules {
    /// `None` for any other trigger. A file may have the list in place of the trigger.
    pub(super) fn of(trigger: Value) -> Option<Self> {
        trigger.get("schedules").unwrap_or(&trigger).as_array().cloned().map(Self)
    }

    /// A trigger of type `kind` with the settings on which the schedules agree. Warns of what is lost.
    ///
    /// # Errors
    /// [`Failure::Usage`] if their zones differ, unless the new schedule has its own.
    pub(super) fn replace_by(&self, kind: &str, has_zone: bool) -> Result<Value, Failure> {
        let listed = visible(&self.0.iter().map(summary).collect::<Vec<_>>().join("; "));
        let mut trigger = json!({ "type": kind });
        let mut differing = Vec::new();
        for (name, kinds) in SETTINGS.into_iter().filter(|(_, kinds)| kinds.contains(&kind)) {
            let mut values = self.0.iter().filter(|it| has_type(it, kinds)).map(|it| &it[name]);
            let Some(first) = values.next() else { continue };
            if values.any(|other| other != first) {
                differing.push(name);
            } else if !first.is_null() {
                trigger[name] = first.clone();
            }
        }

        if differing.contains(&"timezone") && !has_zone {
            return Err(Failure::Usage(format!(
                "the task's schedules have different time zones ({listed}); add --timezone to replace them all, \
                 or change one with `escapement task edit`"
            )));
        }
        if self.0.len() > 1 {
            note(&format!(
                "warning: the new trigger replaces all {} schedules of the task ({listed}); `escapement task edit` \
                 changes one of them",
                self.0.len()
            ));
        }
        for name in differing.into_iter().filter(|name| *name != "timezone") {
            note(&format!("warning: the schedules differ in `{name}`, so the new one does not inherit it"));
        }
        Ok(trigger)
    }

    /// The trigger with each schedule in this zone; `None` if it has only intervals.
    pub(super) fn in_zone(mut self, zone: &str) -> Option<Value> {
        self.0.iter().find(|it| has_type(it, &ZONED))?;
        self.0.iter_mut().filter(|it| has_type(it, &ZONED)).for_each(|it| it["timezone"] = zone.into());
        Some(json!({ "type": "schedules", "schedules": self.0 }))
    }
}

fn has_type(schedule: &Value, kinds: &[&str]) -> bool {
    kinds.iter().any(|kind| schedule["type"] == *kind)
}

fn summary(schedule: &Value) -> String {
    let parts = ["type", "name", "expression", "rule", "every", "timezone"].into_iter();
    parts.filter_map(|name| schedule.get(name)).map(json_text).collect::<Vec<_>>().join(" ")
}
