//! Other words for the same thing, as in the files of other schedulers, for names that are too far apart to be
//! misspellings.

/// Names to suggest, the best first, and the words that stand for them: in lower case, without `_` and `-`.
const SYNONYMS: [(&[&str], &[&str]); 38] = [
    (
        &["script"],
        &["run", "command", "commands", "cmd", "exec", "bashcommand", "code", "sh", "bash", "shell"],
    ),
    (&["interpreter"], &["scriptinterpreter", "language"]),
    (&["needs"], &["depends", "dependson", "dependencies", "requires", "after", "upstream"]),
    (
        &["expression", "trigger", "cron"],
        &["schedule", "cron", "crontab", "scheduleinterval", "on", "triggers"],
    ),
    (&["timezone"], &["tz", "zone"]),
    (&["every"], &["interval", "period"]),
    (
        &["retry", "max_attempts"],
        &["retries", "retrypolicy", "attempts", "maxretries", "maxattempts", "tries"],
    ),
    (&["max_attempts"], &["limit", "count", "maxattempt"]),
    (&["initial_delay", "retry"], &["delay", "retrydelay", "interval", "intervalsec"]),
    (&["env"], &["environment", "envvars", "envs", "secrets"]),
    (&["vars"], &["variables"]),
    (&["parameters"], &["params", "inputs", "options", "arguments"]),
    (&["args"], &["arguments", "argv"]),
    (&["steps"], &["jobs", "tasks", "sequence", "stages"]),
    (&["tasks"], &["jobs", "dags", "flows", "workflows"]),
    (&["directory"], &["dir", "cwd", "workdir", "workingdir", "workingdirectory"]),
    (&["timeout"], &["timeoutminutes", "timeoutsec", "timeoutseconds", "executiontimeout"]),
    (&["hosts"], &["runson", "nodefilters", "nodes", "workergroup", "workerselector", "delegateto"]),
    (&["batch", "hosts"], &["serial", "threadcount"]),
    (&["stop_after_failures", "hosts"], &["maxfailpercentage", "anyerrorsfatal"]),
    (&["user"], &["become", "becomeuser", "remoteuser", "runas"]),
    (&["image"], &["container", "containerimage", "docker"]),
    (&["labels"], &["tags"]),
    (&["if"], &["condition", "precondition", "preconditions", "runif"]),
    (&["when"], &["triggerrule"]),
    (
        &["allow_failure"],
        &[
            "allowfailure",
            "allowfailures",
            "allowfailed",
            "continueonerror",
            "continueon",
            "ignoreerrors",
            "ignoreerror",
            "softfail",
        ],
    ),
    (&["matrix"], &["strategy", "foreach", "parallel"]),
    (&["split"], &["shards", "shard", "parallelism"]),
    (&["finally"], &["handleron", "errors", "errorhandler", "onfailure", "post"]),
    (&["notify", "notifications"], &["notification", "notifications", "mailon", "emailonfailure"]),
    (&["max_concurrent"], &["concurrency", "maxactiveruns"]),
    (&["misfire"], &["catchup"]),
    (&["start_at"], &["startdate"]),
    (&["end_at"], &["enddate"]),
    (&["resources"], &["pool"]),
    (&["state"], &["disabled", "enabled", "paused"]),
    (&["call"], &["subflow"]),
    (&["process"], &["shell", "script", "command", "exec"]),
];

/// Objects of a task, and those of their fields that people write beside them.
const NESTED: [(&str, &[&str]); 5] = [
    ("limits", &["memory", "cpu_time", "open_files", "processes"]),
    ("retry", &["max_attempts", "initial_delay", "max_delay", "multiplier", "retry_on", "max_losses"]),
    ("hosts", &["match", "names", "order", "batch", "stop_after_failures", "if_offline"]),
    ("trigger", &["timezone", "every", "expression", "filter"]),
    ("steps", &["needs", "if", "when", "matrix", "approval", "call", "wait", "poll", "allow_failure"]),
];

/// Returns the allowed field whose object has a field named `found`.
pub(super) fn parent(found: &str, allowed: &[&str]) -> Option<&'static str> {
    NESTED
        .iter()
        .find(|(parent, fields)| allowed.contains(parent) && fields.contains(&found))
        .map(|(parent, _)| *parent)
}

/// Returns the allowed name that means the same as `found`.
pub(super) fn synonym(found: &str, allowed: &[&str]) -> Option<&'static str> {
    let word = found.to_ascii_lowercase().replace(['_', '-'], "");
    let rows = SYNONYMS.iter().filter(|(_, words)| words.contains(&word.as_str()));
    rows.flat_map(|(names, _)| *names).copied().find(|name| allowed.contains(name))
}
