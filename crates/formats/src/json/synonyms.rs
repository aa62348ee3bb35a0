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

/// Returns the allowed name that means the same as `found`.
pub(super) fn synonym(found: &str, allowed: &[&str]) -> Option<&'static str> {
    let word = found.to_ascii_lowercase().replace(['_', '-'], "");
    let rows = SYNONYMS.iter().filter(|(_, words)| words.contains(&word.as_str()));
    rows.flat_map(|(names, _)| *names).copied().find(|name| allowed.contains(name))
}
