//! A program's environment: the variables that cron would set, the scheduler's own, and the task's.
//!
//! Does not contain: the node's environment.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use escapement_actors::ports::AttemptOrder;
use escapement_domain::starts::run_values::VARIABLE_PREFIX;
use escapement_domain::tasks::action::{Action, ProcessAction};
use escapement_domain::tasks::texts::INPUT_PREFIX;
use escapement_domain::workflows::split::{COUNT_VARIABLE, INDEX_VARIABLE};
use escapement_telemetry::traceparent;

use super::super::file_rules::{FileRules, is_within};
use super::super::launcher::Launch;
use super::super::user::UserAccount;

/// The same for every user, as in cron. A service account often has no login shell.
const SHELL: &str = "/bin/sh";
/// Names a script's private directory.
pub(super) const TEMP_VARIABLE: &str = "ESCAPEMENT_TEMP_DIR";

/// Builds a program's complete environment.
pub(super) fn environment(
    order: &AttemptOrder,
    action: &ProcessAction,
    account: &UserAccount,
    directory: &Path,
    files: &FileRules,
) -> BTreeMap<String, String> {
    let sandbox = files.sandbox.as_ref();
    let mut environment = action.env.clone();
    environment.retain(|name, _| !name.starts_with("ESCAPEMENT_"));
    // Without a home directory that it can use, `HOME` is the working directory.
    let is_visible = |home: &PathBuf| {
        sandbox.is_none_or(|sandbox| home.canonicalize().is_ok_and(|home| is_within(&home, sandbox.paths())))
    };
    let home = account.home.clone().filter(|home| home.is_dir()).filter(is_visible);
    let defaults = [
        ("PATH", files.default_path()),
        ("SHELL", SHELL.to_owned()),
        ("HOME", text(&home.unwrap_or_else(|| Launch::working_directory(directory)))),
        ("USER", account.name.clone()),
        ("LOGNAME", account.name.clone()),
    ];
    for (name, value) in defaults {
        environment.entry(name.into()).or_insert(value);
    }
    environment.extend(own_variables(order, directory));
    environment
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// The scheduler's own variables. `directory` is where the program finds the attempt's files.
pub(crate) fn own_variables(order: &AttemptOrder, directory: &Path) -> BTreeMap<String, String> {
    let own = [
        ("ESCAPEMENT_IDEMPOTENCY_KEY", order.execution.to_string()),
        ("ESCAPEMENT_TASK_ID", order.task.to_string()),
        ("ESCAPEMENT_EXECUTION_ID", order.execution.to_string()),
        ("ESCAPEMENT_ATTEMPT", order.attempt.to_string()),
        ("ESCAPEMENT_SCHEDULED_AT", order.scheduled_at.to_string()),
        ("ESCAPEMENT_FENCING_TOKEN", order.fencing_token.to_string()),
        ("ESCAPEMENT_TRACEPARENT", traceparent(&order.correlation_id, order.execution, order.attempt)),
        ("ESCAPEMENT_FAILED_ITEMS_FILE", text(&Launch::failed_items(directory))),
        ("ESCAPEMENT_RESULT_FILE", text(&Launch::result(directory))),
    ];
    let mut environment = BTreeMap::from(own.map(|(name, value)| (name.to_owned(), value)));
    environment.insert("ESCAPEMENT_OWNER".into(), order.owner.clone());
    if let Some(requester) = &order.requested_by {
        environment.insert("ESCAPEMENT_REQUESTED_BY".into(), requester.clone());
    }
    if matches!(order.action, Action::Container(..)) && order.action.script().is_some() {
        environment.insert(TEMP_VARIABLE.into(), "/tmp".into());
    }
    if order.action.setup().uses.is_some() {
        environment.insert("ESCAPEMENT_RESULT_BYTES_MAX".into(), order.result_bytes_max.to_string());
        let names = order.action.env().into_iter().flatten().map(|(name, _)| name.as_str());
        let names = names.filter(|name| !name.starts_with("ESCAPEMENT_") && !name.starts_with(INPUT_PREFIX));
        environment.insert("ESCAPEMENT_ENV_NAMES".into(), Vec::from_iter(names).join(" "));
        if let Some(grace) = order.action.kill_grace() {
            environment.insert("ESCAPEMENT_KILL_GRACE_MS".into(), grace.0.to_string());
        }
    }
    if order.execution.is_step() {
        environment.insert("ESCAPEMENT_ARTIFACTS".into(), text(&Launch::artifacts(directory)));
    }
    if let Some(items) = order.retry_items.as_ref().filter(|items| items.trim_end() != "[]") {
        environment.insert("ESCAPEMENT_RETRY_ITEMS".into(), items.trim_end().into());
    }
    let of_run = order.action.env().into_iter().flatten().filter(|(name, _)| {
        name.starts_with(VARIABLE_PREFIX) || [INDEX_VARIABLE, COUNT_VARIABLE].contains(&name.as_str())
    });
    environment.extend(of_run.map(|(name, value)| (name.clone(), value.clone())));
    environment.extend(crate::script::variables(order));
    environment
}

/// The start of a `PATH` with the directories of an action's `path`, each followed by a colon.
pub(crate) fn search_path(directories: &[String], environment: &BTreeMap<String, String>) -> String {
    let absolute = |directory: &String| match directory.strip_prefix('~') {
        Some(rest) => environment.get("HOME").map(|home| format!("{home}{rest}:")).unwrap_or_default(),
        None if directory.starts_with('/') => format!("{directory}:"),
        // A step can leave out the workspace of its task.
        None => {
            environment.get("ESCAPEMENT_WORKSPACE").map(|it| format!("{it}/{directory}:")).unwrap_or_default()
        }
    };
    directories.iter().map(absolute).collect()
}

/// The working directory that a task chose, with `~` replaced by the `HOME` of its environment.
pub(super) fn chosen_directory(
    action: &ProcessAction,
    environment: &BTreeMap<String, String>,
) -> Option<PathBuf> {
    let path = action.directory.as_deref()?;
    let in_home = path.strip_prefix('~').zip(environment.get("HOME"));
    Some(in_home.map_or_else(|| path.into(), |(rest, home)| format!("{home}{rest}").into()))
}
