//! `check`: validates definition files without a node, with the node's own readers.
//!
//! Invariant: what only a cluster knows (its programs, users, secrets and other definitions) is assumed to exist and
//! to be allowed, so `check` never rejects a file that `apply` can accept.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use escapement_base::collecting::{CollectTree as _, SharedSort as _};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::system;
use escapement_client::table::visible;
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_formats::json;
use escapement_schedule::calendar::Calendar;
use escapement_schedule::{DisplayedInstant, LocalClock};
use escapement_service::tasks::schedules::describe_definition;
use escapement_service::tasks::{AnonymousHook, definition_warnings, relation_errors};
use escapement_task_files::tasks::{
    Lint, TaskNames, Warning, compile_without_cluster, date_errors, no_occurrence_error, predecessor_names,
    relative_time_error, unfit_calendars,
};
use serde_json::{Value, json};

use super::apply_order::dependency_order;
use super::apply_settings::oversized_shares;
use super::export_portability::fit_to_cluster;
use super::loading::Loader;
use super::setting::{Setting, SettingKind};
use super::successors::{Successors, is_successor};
use super::{Definitions, Manifest, VariableOptions};

/// How many of a schedule's next times are shown.
const NEXT_TIMES: usize = 3;

const EXAMPLES: &str = "Examples:
  escapement check tasks.yaml
  escapement check --strict tasks/ --var-file production.yaml     in CI

It needs no node, and validates tasks and settings with the node's own code. What only a cluster knows is left to \
`apply --dry-run`: its allowed programs and users, secrets, permissions, and definitions that are not in the files.";

/// Validate definition files without a node, and show when their tasks run
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct CheckCommand {
    /// Files or directories with definitions; - for standard input
    #[arg(value_name = "FILE|DIR", required_unless_present = "file")]
    paths: Vec<PathBuf>,
    /// The same, as `apply` takes them
    #[arg(short, long, hide = true)]
    file: Vec<PathBuf>,
    #[command(flatten)]
    variables: VariableOptions,
    /// Exit with 1 if there is a warning
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "all")]
    #[arg(value_name = "WHICH", value_parser = ["all"])]
    strict: Option<String>,
}

/// The valid definitions of the files.
#[derive(Default)]
struct Valid<'a> {
    tasks: Vec<(&'a Manifest, Definition)>,
    /// The position of each task, by the id that stands in for it.
    positions: BTreeMap<TaskId, usize>,
    /// The name behind each id that stands in for a task of the cluster.
    names: BTreeMap<TaskId, String>,
    calendars: BTreeMap<&'a str, Arc<Calendar>>,
    anonymous_hooks: Vec<AnonymousHook>,
}

impl CheckCommand {
    /// Checks the files, and prints the schedules, the errors and the warnings.
    ///
    /// # Errors
    /// [`Failure`] if a file has an error, or with `--strict` a warning.
    pub fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let paths = [&self.paths[..], &self.file].concat();
        Self::report(Loader::of_paths(&paths, &self.variables)?, self.strict.is_some(), screen)
    }

    fn report(loaded: Loader, is_strict: bool, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let Loader { mut found, mut errors, mut warnings } = loaded;
        let now = system::now();
        if found.tasks.is_empty() && found.settings.is_empty() && errors.is_empty() {
            warnings.push(Lint::Syntax.warning("the input contains no tasks and no settings".into()));
        }
        for manifest in &mut found.tasks {
            fit_to_cluster(&mut manifest.task, None);
        }

        let valid = Valid::of(&found, now, &mut errors, &mut warnings);

        let has_failed = !errors.is_empty() || (is_strict && !warnings.is_empty());
        let warnings = Vec::from_iter(warnings.into_iter().map(|warning| warning.text));

        let tasks: Vec<Value> =
            valid.tasks.iter().map(|(_, definition)| valid.summary(definition, now)).collect();
        match screen.output {
            Output::Json => {
                screen.line(&json!({ "tasks": tasks, "errors": errors, "warnings": warnings }).to_string())?
            }
            Output::Table => {
                tasks.iter().try_for_each(|task| print_summary(task, screen))?;
                warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
                errors.iter().for_each(|error| note(&format!("error: {error}")));
            }
        }

        let outcome = format!("{}, {}", counted(errors.len(), "error"), counted(warnings.len(), "warning"));
        if has_failed {
            return Err(Failure::invalid(format!("the check failed: {outcome}"), &errors));
        }
        if screen.output == Output::Table {
            let checked = [counted(tasks.len(), "task"), counted(found.settings.len(), "setting")];
            screen.line(&format!("checked {}: {outcome}", checked.join(" and ")))?;
        }
        Ok(())
    }
}

/// Checks a text like a file, but reads no file that it names.
pub(crate) fn check_text(text: &str, screen: &mut Screen<'_>) -> Result<(), Failure> {
    CheckCommand::report(Loader::of_text(text)?, false, screen)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// An id that stands in for the one that the cluster gives to the task with this name.
pub(crate) fn assumed_id(name: &str) -> TaskId {
    TaskId(u128::from_be_bytes(Hash::of(name.as_bytes()).0.first_chunk().copied().unwrap_or_default()))
}

/// The other tasks that a task names, each with the id that stands in for it.
fn assumed_names(task: json::Node<'_>) -> TaskNames {
    predecessor_names(task).into_iter().map(|name| (name.clone(), vec![assumed_id(&name)])).collect_tree()
}

/// The errors and the warnings that `check` gives for the input of `apply`.
pub(super) fn findings(mut input: Definitions) -> (Vec<String>, Vec<Warning>) {
    for manifest in &mut input.tasks {
        fit_to_cluster(&mut manifest.task, None);
    }
    let mut errors = Vec::new();
    let mut warnings = Vec::new();
    Valid::of(&input, system::now(), &mut errors, &mut warnings);
    (errors, warnings)
}

impl<'a> Valid<'a> {
    /// Validates each definition, and then checks them against each other.
    fn of(
        found: &'a Definitions,
        now: Timestamp,
        errors: &mut Vec<String>,
        warnings: &mut Vec<Warning>,
    ) -> Self {
        let mut valid = Self::default();
        for setting in &found.settings {
            valid.add_setting(setting, errors);
        }
        let successors = Successors::of(&found.tasks, now);
        for manifest in &found.tasks {
            let completed = is_successor(manifest).then(|| successors.completed(manifest));
            valid.add_task(manifest, completed.as_ref().unwrap_or(&manifest.task), now, errors, warnings);
            errors.extend_from_slice(successors.errors(&manifest.name));
        }
        errors.extend(oversized_shares(&mut found.tasks.iter(), &mut found.settings.iter()));
        errors.extend(dependency_order(&found.tasks).err().map(|cycle| cycle.to_string()));

        let find_task = |id| valid.definition(id);
        let find_calendar = |name: &str| valid.calendar(name);
        for (manifest, definition) in &valid.tasks {
            let mut unfit = unfit_calendars(definition, &find_calendar);
            // A cycle has been reported.
            unfit.extend(date_errors(None, definition, &find_task, now));
            unfit.extend(relation_errors(definition, &find_task, &find_calendar, &valid.anonymous_hooks));
            errors.extend(unfit.iter().map(|error| manifest.error(&error.pointer, &error.detail)));

            let mut own = definition_warnings(definition, None);
            // Only a warning, because `apply` accepts it for a task that exists. An import has left out such jobs, except
            // those that it ends on purpose.
            if !found.is_imported {
                own.extend(Lint::NoOccurrence.each(no_occurrence_error(definition, "", now).map(|error| {
                    format!("{}: {}; `apply` refuses this for a new task", error.pointer, error.detail)
                })));
            }
            warnings.extend(manifest.shown_warnings(own));
        }
        valid
    }

    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        self.calendars.get(name).cloned()
    }

    fn definition(&self, id: TaskId) -> Option<Definition> {
        Some(self.tasks[*self.positions.get(&id)?].1.clone())
    }

    fn add_setting(&mut self, setting: &'a Setting, errors: &mut Vec<String>) {
        if let Err(found) = setting.normalized() {
            errors.extend(found.iter().map(|error| setting.error(&error.pointer, &error.detail)));
        } else if let Some(calendar) = setting.calendar() {
            self.calendars.insert(&setting.id.name, calendar);
        } else if setting.id.kind == SettingKind::Hook && setting.body["sender"].is_null() {
            let event = setting.body["event"].as_str().unwrap_or_default().to_owned();
            self.anonymous_hooks.push(AnonymousHook { name: setting.id.name.clone(), event });
        }
    }

    fn add_task(
        &mut self,
        manifest: &'a Manifest,
        document: &Value,
        now: Timestamp,
        errors: &mut Vec<String>,
        warnings: &mut Vec<Warning>,
    ) {
        let text = document.to_string();
        let node = match json::parse(text.as_bytes()) {
            Ok(node) => node,
            Err(error) => {
                return errors.push(manifest.error(&error.pointer.unwrap_or_default(), &error.detail));
            }
        };
        if matches!(manifest.name.as_str(), "." | "..") {
            errors.push(manifest.error("/name", "a name that is only dots cannot be part of a URL"));
        }

        let names = assumed_names(node);
        self.names.extend(names.keys().map(|name| (assumed_id(name), name.clone())));
        let mut compiled = compile_without_cluster(node, &names, now);
        compiled.errors.extend(relative_time_error(node, ""));
        if !compiled.errors.is_empty() {
            warnings.extend(manifest.shown_warnings(compiled.warnings()));
        }
        match compiled.into_valid() {
            Ok(task) => {
                self.positions.insert(assumed_id(&manifest.name), self.tasks.len());
                self.tasks.push((manifest, task.definition));
            }
            Err(mut found) => {
                found.shared_sort_by_cached_key(|error| manifest.origin.start_of(&error.pointer));
                errors.extend(found.iter().map(|error| manifest.error(&error.pointer, &error.detail)))
            }
        }
    }

    /// A task's name, its trigger in words, and its next times if it were created now.
    fn summary(&self, definition: &Definition, now: Timestamp) -> Value {
        let mode = |name: &str| self.calendars.get(name).map(|calendar| calendar.mode);
        let schedule = describe_definition(definition, mode, |id| self.names.get(&id).cloned());

        let timetable = |id| Timetable::with_calendars(definition, id, now, &|name| self.calendar(name));
        let count = definition.max_runs.map_or(NEXT_TIMES, |most| NEXT_TIMES.min(most as usize));
        let times = |id| match timetable(id) {
            Ok(timetable) => timetable.allowed(Timestamp(now.0 + 1), Timestamp::MAX).take(count).collect(),
            Err(_) => Vec::new(),
        };
        let instants = times(assumed_id(definition.name.unscoped()));

        let mut notes = Vec::new();
        if [TaskId(1), TaskId(u128::MAX)].into_iter().any(|other| times(other) != instants) {
            notes.push(
                "these times are examples, because `H` depends on the id that the cluster assigns".to_owned(),
            );
        }
        for name in definition
            .calendar_names()
            .into_iter()
            .filter(|name| mode(name).is_none() && !instants.is_empty())
        {
            notes.push(format!("these times ignore the calendar `{name}`, which is not in the files"));
        }

        let clock = LocalClock::of(&definition.trigger);
        let mut next = Vec::new();
        let mut row = DisplayedInstant::row(clock, now, instants);
        timetable(assumed_id(definition.name.unscoped()))
            .iter()
            .for_each(|timetable| timetable.note_moves(&mut row));
        for DisplayedInstant { at, local, note } in row {
            next.push(
                json!({ "at": at.to_string(), "local": local, "weekday": clock.weekday(at), "note": note }),
            );
        }
        json!({ "name": definition.name, "schedule": schedule, "next": next, "notes": notes })
    }
}

fn print_summary(task: &Value, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let text = |value: &Value| visible(value.as_str().unwrap_or_default());
    screen.line(&format!("{}: {}", text(&task["name"]), text(&task["schedule"])))?;
    for time in task["next"].as_array().into_iter().flatten() {
        // The milliseconds of an interval only tell when the command ran.
        let local = text(&time["local"]).replace('T', " ");
        let (seconds, rest) = local.split_once('.').unwrap_or((&local, ""));
        let local = format!("{seconds} {}", rest.trim_start_matches(|it: char| it.is_ascii_digit()));
        screen.line(format!("  {} {local}  {}", text(&time["weekday"]), text(&time["note"])).trim_end())?;
    }
    for note in task["notes"].as_array().into_iter().flatten() {
        screen.line(&format!("  {}", text(note)))?;
    }
    Ok(())
}
