//! Prints the changes that `apply` makes, or would make.

use std::collections::BTreeSet;

use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::table::visible;
use serde_json::{Value, json};

use super::apply::{Change, Plan, PlannedChange};
use super::apply_settings::{FieldChange, SettingChange, SettingsPlan};
use super::setting::SettingId;
use super::setting_credentials::sends_mail;

/// Fields of a task whose values are not printed: they can hold credentials, and the output often ends up in a
/// CI log.
const UNPRINTED_FIELDS: [&str; 2] = ["action", "steps"];

pub(crate) fn print_changes(plan: &Plan, is_dry: bool, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let named = |is_selected: fn(&Change) -> bool| -> Vec<&str> {
        plan.tasks.iter().filter(|step| is_selected(&step.change)).map(|step| &*step.manifest.name).collect()
    };
    let unchanged = named(|change| matches!(change, Change::None));
    if screen.output == Output::Json {
        let mut output = json!({
            "dry_run": is_dry,
            "created": named(|change| matches!(change, Change::Create)),
            "changed": named(|change| matches!(change, Change::Replace(_))),
            "deleted": plan.deleted_tasks.iter().map(|(_, name)| name).collect::<Vec<_>>(),
            "unchanged": unchanged,
        });
        if !plan.settings.steps.is_empty() || !plan.settings.deletions.is_empty() {
            output["settings"] = settings_json(&plan.settings);
        }
        return screen.line(&output.to_string());
    }
    let mut lines = Vec::new();
    for (setting, change) in &plan.settings.steps {
        match change {
            SettingChange::Create => lines.push(format!("create  {}", setting.id)),
            SettingChange::Replace(fields) => {
                lines.push(format!("change  {}", setting.id));
                lines.extend(fields.iter().map(|field| format!("          {}", difference(field))));
            }
            SettingChange::None => {}
        }
    }
    for step in &plan.tasks {
        let name = &step.manifest.name;
        match &step.change {
            Change::Create => lines.push(format!("create  {name}")),
            Change::Replace(fields) => {
                let names: Vec<&str> = fields.iter().map(|change| &*change.field).collect();
                lines.push(format!("change  {name}: {}", names.join(", ")));
                let printed = fields.iter().filter(|change| !UNPRINTED_FIELDS.contains(&&*change.field));
                lines.extend(printed.map(|field| format!("          {}", difference(field))));
            }
            Change::None => {}
        }
    }
    lines.extend(plan.deleted_tasks.iter().map(|(_, name)| format!("delete  {name}")));
    lines.extend(plan.settings.deletions.iter().map(|id| format!("delete  {id}")));
    let unchanged_settings = plan.settings.steps.len() - plan.settings.writes().count();
    for (count, noun) in [(unchanged_settings, "setting"), (unchanged.len(), "task")] {
        match count {
            0 => {}
            1 => lines.push(format!("1 {noun} is unchanged")),
            _ => lines.push(format!("{count} {noun}s are unchanged")),
        }
    }
    if is_dry {
        lines.push("nothing was changed (--dry-run)".into());
    }
    screen.text(&lines.iter().map(|line| visible(line) + "\n").collect::<String>())
}

/// Names the tasks that stay paused although their files do not say so.
pub(crate) fn note_kept_pauses(tasks: &[PlannedChange]) {
    let paused = tasks.iter().filter(|step| step.keeps_pause);
    let names: Vec<&str> = paused.map(|step| &*step.manifest.name).collect();
    if !names.is_empty() {
        note(&visible(&format!(
            "note: a paused task stays paused unless its file has `state: active`: {}",
            names.join(", ")
        )));
    }
}

/// Reports what a dry run cannot check, because the node has no dry run for settings.
pub(crate) fn note_unchecked(settings: &SettingsPlan) {
    let changed = settings.writes().map(|setting| &setting.id).chain(&settings.deletions);
    let permissions: BTreeSet<&str> = changed.map(|id| id.kind.permission().name()).collect();
    if !permissions.is_empty() {
        note(&format!(
            "note: --dry-run does not check that this token may change settings, which requires the role admin ({})",
            permissions.into_iter().collect::<Vec<_>>().join(", ")
        ));
    }
    for setting in settings.writes().filter(|setting| sends_mail(&setting.body)) {
        note(&visible(&format!(
            "note: --dry-run does not check that the node has a mail server (email.server), which {} needs",
            setting.id
        )));
    }
}

fn difference(FieldChange { field, before, after }: &FieldChange) -> String {
    if before == after {
        return format!(
            "{field}: has a credential that cannot be compared; use {{{{secrets.NAME}}}} instead"
        );
    }
    // A calendar can have thousands of days.
    if let (Value::Array(old), Value::Array(new)) = (before, after) {
        let removed = old.iter().filter(|item| !new.contains(item)).map(|item| format!("-{item}"));
        let added = new.iter().filter(|item| !old.contains(item)).map(|item| format!("+{item}"));
        let items: Vec<String> = removed.chain(added).collect();
        if !items.is_empty() {
            return format!("{field}: {}", items.join(" "));
        }
    }
    format!("{field}: {before} -> {after}")
}

fn settings_json(plan: &SettingsPlan) -> Value {
    let entry = |id: &SettingId, change: &str| {
        let mut entry = json!({ "type": id.kind.noun(), "name": id.name, "change": change });
        if let Some(kind) = &id.limit_kind {
            entry["kind"] = json!(kind);
        }
        entry
    };
    let steps = plan.steps.iter().map(|(setting, change)| match change {
        SettingChange::Create => entry(&setting.id, "created"),
        SettingChange::None => entry(&setting.id, "unchanged"),
        SettingChange::Replace(fields) => {
            let mut changed = entry(&setting.id, "changed");
            for FieldChange { field, before, after } in fields {
                changed["fields"][field] = json!({ "before": before, "after": after });
            }
            changed
        }
    });
    steps.chain(plan.deletions.iter().map(|id| entry(id, "deleted"))).collect()
}
