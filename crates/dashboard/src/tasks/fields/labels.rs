//! Where the task form shows each field, and in which words. A field that is missing here is shown with its name and its description.

use super::control::Control;
use super::control::Control::{Presence, Script, Sizes, Time, Words};

/// The words of one field.
pub(super) struct Label {
    /// The keys that lead to the field, separated by dots.
    pub(super) path: &'static str,
    pub(super) text: &'static str,
    pub(super) hint: &'static str,
    /// A more convenient control than the one for the field's type.
    pub(super) control: Option<Control>,
    /// The kinds of action or trigger that use these words, separated by spaces; empty for all that have the field.
    pub(super) kinds: &'static str,
}

const fn label(path: &'static str, text: &'static str, hint: &'static str) -> Label {
    Label { path, text, hint, control: None, kinds: "" }
}

impl Label {
    const fn of(self, kinds: &'static str) -> Self {
        Self { kinds, ..self }
    }

    const fn with(self, control: Control) -> Self {
        Self { control: Some(control), ..self }
    }
}

/// The labels of one section.
pub(super) struct Placement {
    pub(super) title: &'static str,
    /// The object whose kind is chosen here: `action`, `trigger`, or empty.
    pub(super) selector: &'static str,
    pub(super) kinds: &'static [(&'static str, &'static str)],
    pub(super) main: &'static [Label],
    pub(super) folded_title: &'static str,
    pub(super) folded: &'static [&'static [Label]],
}

const fn folded(folded_title: &'static str, folded: &'static [&'static [Label]]) -> Placement {
    Placement { title: "", selector: "", kinds: &[], main: &[], folded_title, folded }
}

/// The kinds of actions: those of a task end before the last three, and those of a step begin after the first.
const ACTIONS: &[(&str, &str)] = &[
    ("workflow", "runs a workflow"),
    ("script", "runs a script"),
    ("shell", "runs a command"),
    ("process", "runs a program"),
    ("container", "runs a container"),
    ("http", "calls a URL"),
    ("queue", "puts work in a queue"),
    ("builtin", "built-in operation"),
    ("approval", "waits for approval"),
    ("call", "calls a task"),
    ("wait", "waits"),
];

const TRIGGERS: &[(&str, &str)] = &[
    ("cron", "cron schedule"),
    ("interval", "fixed interval"),
    ("once", "once"),
    ("rrule", "recurrence rule"),
    ("schedules", "several schedules or events"),
    ("event", "on an event"),
    ("after", "after other tasks"),
    ("timer", "on timers"),
    ("manual", "manual"),
];
const ACTION_SECTION: Placement = Placement {
    title: "Action",
    selector: "action",
    kinds: ACTIONS.split_at(ACTIONS.len() - 3).0,
    main: ACTION,
    ..folded("More action options", &[ACTION_OPTIONS])
};

pub(super) const TASK: &[Placement] = &[
    Placement { title: "Task", main: GENERAL, ..folded("", &[]) },
    ACTION_SECTION,
    Placement {
        title: "Trigger",
        selector: "trigger",
        kinds: TRIGGERS,
        main: TRIGGER,
        ..folded("More schedule options", &[TRIGGER_OPTIONS])
    },
    Placement {
        title: "On failure",
        main: FAILURE,
        ..folded("Retries, timeouts and circuit breaker", &[RETRY, FAILURE_OPTIONS])
    },
    folded("Parameters and inputs", &[PARAMETERS]),
    folded("Environment of all steps", &[ENVIRONMENT]),
    folded("Workspace", &[WORKSPACE]),
    folded("Hosts", &[HOSTS, OFFLINE]),
    folded("Priority, pools and limits", &[LIMITS]),
    folded("Labels, state and retention", &[ORGANIZATION]),
];

pub(super) const STEP: &[Placement] = &[
    Placement {
        title: "Step",
        main: &[label("description", "Step description", "").with(Script)],
        ..folded("", &[])
    },
    Placement { title: "Step action", kinds: ACTIONS.split_at(1).1, ..ACTION_SECTION },
    Placement {
        title: "Step order",
        main: STEP_ORDER,
        ..folded("Conditions, matrix and retries", &[STEP_OPTIONS, RETRY])
    },
    folded("Hosts of the step", &[HOSTS]),
];

const GENERAL: &[Label] = &[
    label("name", "Name", ""),
    label("description", "Description", "").with(Script),
    label("title", "Title of each run", "Optional, such as `{{parameters.commit}}`"),
];

const ACTION: &[Label] = &[
    label("action.shell", "Command", "Runs in `/bin/sh`").with(Script).of("shell"),
    label("action.program", "Program", "An absolute path").of("process"),
    label("action.args", "Arguments", "One per line").of("process"),
    label("action.url", "URL", ""),
    label("action.method", "Method", "Empty means POST"),
    label("action.queue", "Queue", "`pings` with a queue timeout makes a monitor"),
    label("action.payload", "Payload", "JSON or YAML"),
    label("action.image", "Image", "As in the host's allow list"),
    label("action.command", "Container command", "One argument per line; or write a script"),
    label(
        "action.script",
        "Script",
        "Runs in `bash -euo pipefail`, unless it has a shebang or an interpreter",
    )
    .with(Script)
    .of("script container"),
    label("action.uses", "Or a standard step", "`sql`, `copy`, `mail`, `ssh` or `python`")
        .of("script container"),
    label("action.with", "Inputs of that step", "YAML, such as `query: select 1`").of("script container"),
    label("action.credentials", "Inputs that are credentials", "One name per line").of("script container"),
    label("action.operation", "Operation", ""),
    label("action.parameters", "Operation settings", "YAML, such as `directory: /backups`"),
    label("call.task", "Called task", "Its name or id"),
    label("call.parameters", "Its parameters", "YAML, such as `commit: \"{{parameters.commit}}\"`"),
    label("wait.duration", "For a duration", "Such as `10m`"),
    label("wait.until", "Or until a time of day", "Such as `06:00`: the first one after the scheduled time"),
    label("wait.task", "Or for a task", "Its success for the run's business date"),
    label(
        "wait.date",
        "Date of that task",
        "Default: the run's. Without a task, `previous` waits for this one",
    ),
    label("wait.event", "Or for an event", "Its name"),
    label("wait.expression", "Condition on the event", "Such as `event.payload.day == run.business_date`"),
    label("wait.filter", "Values that the event must have", "YAML, such as `/branch: main`"),
    label("wait.within", "Fails after", "Required with a task or an event"),
    label("approval.role", "Approver's role", "Default: anyone who may operate the task"),
    label("approval.expires", "Expires after", "Default: never"),
    label("approval.parameters", "Values to ask for", "One schema each, such as `version: {type: string}`"),
    label("approval.not_requester", "The requester may not approve", ""),
];

const ACTION_OPTIONS: &[Label] = &[
    label("action.base_url", "Base URL", "Such as `{{secrets.server}}`; the URL is then a path"),
    label("action.headers", "Headers", "One `Name=value` per line"),
    label("action.body", "Body", "JSON or YAML"),
    label("action.completion", "An attempt ends with the", ""),
    label("action.heartbeat_timeout", "Heartbeat timeout", "Only with a callback"),
    label("action.env", "Environment variables", "One `NAME=value` per line"),
    label("action.interpreter", "Interpreter of the script", "Such as `python3`; one argument per line")
        .of("script container"),
    label("action.path", "First in the PATH", "One directory per line, such as `.venv/bin`"),
    label(
        "action.directory",
        "Working directory",
        "Default: a temporary one; can have `{{parameters.NAME}}`",
    ),
    label("action.result", "Result", "With `stdout`, its standard output is its result"),
    label("action.user", "Run as user", ""),
    label("action.stdin", "Standard input", "").with(Script),
    label("action.artifacts", "Artifacts", "Files to keep, one glob pattern per line"),
    label(
        "action.secrets_in_artifacts",
        "Secrets that artifacts may contain",
        "One name per line; viewers can download them",
    ),
    label("action.junit", "JUnit reports", "A path or glob pattern").of("script shell process container"),
    label("action.junit", "The target delivers a JUnit report", "").of("http"),
    label("action.entrypoint", "Entry point", "One argument per line"),
    label("action.mounts", "Mounts", "`- {source: /a, target: /b, read_only: true}`"),
    label("action.pull", "Pull policy", ""),
    label("action.kubernetes.namespace", "Kubernetes namespace", "Default: the agent's first"),
    label("action.kubernetes.resources", "Kubernetes resources", "`requests: {cpu: 500m}`"),
    label("action.kubernetes.template", "Pod template", "`spec: {nodeSelector: {pool: batch}}`"),
    label("action.kill_grace", "Time to clean up", "Between SIGTERM and SIGKILL, such as `1m`"),
    label("action.limits.cpu_time", "CPU time limit", "Such as `10m`"),
    label("action.limits.cpus", "Processors", "Such as `0.5`").of("container"),
    label("action.limits.memory", "Memory limit", "In bytes"),
    label("action.limits.open_files", "Open files limit", ""),
    label("action.limits.output", "Stored output limit", "In bytes"),
    label("action.limits.processes", "Process limit", ""),
];

const TRIGGER: &[Label] = &[
    label("trigger.expression", "Cron expression, or words", "`weekdays at 2:30`, `in 30m`").of("cron"),
    label("trigger.rule", "Recurrence rule", "Such as `FREQ=WEEKLY;INTERVAL=2;BYDAY=FR`").with(Script),
    label("trigger.start", "Rule starts at", "Such as `2027-01-01T09:00:00`"),
    label("trigger.timezone", "Time zone", "Such as Europe/Berlin").of("cron rrule"),
    label("trigger.every", "Interval", "Such as `10m` or `2 hours`"),
    label("trigger.anchor", "Counted from", "Default: the task's creation").with(Time),
    label("trigger.at", "Time", "`in 30m`, `tomorrow at 9:00` or `2027-01-31 08:00`").with(Time),
    label("trigger.if_past", "If the time has passed", ""),
    label(
        "trigger.schedules",
        "Schedules and events",
        "One per line: `- {type: cron, expression: \"0 8 * * 1-5\"}`, or `- {type: after, tasks: [NAME]}`",
    ),
    label("trigger.name", "Event name", "Such as `order.paid`"),
    label("trigger.filter", "Payload filter", "YAML, such as `/branch: main`"),
    label("trigger.expression", "Filter expression", "Such as `event.payload.ref.startsWith('v')`")
        .with(Script)
        .of("event"),
    label("trigger.tasks", "Preceding tasks", "One name or id per line"),
    label("trigger.by", "Join by", "Default: by date, once for each business date"),
    label("trigger.timezone", "Time zone of its dates", "Default: that of the preceding tasks").of("after"),
    label("trigger.condition", "Required outcome", ""),
    label("calendars", "Calendars", "Separated by commas").with(Words),
    label(
        "overlap",
        "If the previous execution still runs",
        "Default: Skip if it has only schedules, otherwise Queue all",
    ),
];

const TRIGGER_OPTIONS: &[Label] = &[
    label("trigger.parameters", "Values from this trigger", "YAML, such as `region: north`"),
    label("trigger.syntax", "Cron syntax", ""),
    label("trigger.dst.gap", "If a clock change skips the time", ""),
    label("trigger.dst.fold", "If a clock change repeats it", ""),
    label("trigger.business_days.calendar", "Calendar of business days", ""),
    label("trigger.business_days.roll", "On a closed day", ""),
    label("trigger.business_days.offset", "Then move by business days", "Default: 0"),
    label("trigger.day_starts_at", "Business date begins at", "Default: `00:00`"),
    label("start_at", "Not before", "Such as `2027-01-31 08:00`").with(Time),
    label("end_at", "Not after", "Such as `in 30d`").with(Time),
    label("max_runs", "Maximum executions", "Default: unlimited"),
    label("jitter", "Jitter", "The longest delay added to an occurrence"),
    label("misfire.policy", "Missed occurrences", ""),
    label("misfire.grace", "Counts as missed after", "Default: `1m`"),
    label("misfire.window", "Catch-up window", "Default: `366d`"),
];

const FAILURE: &[Label] = &[
    label("retry.max_attempts", "Attempts", "Default: 1"),
    label("timeout", "Attempt timeout", "Default: `6h` for a program, otherwise `5m`"),
    label("deadline", "Deadline", "Optional, such as `09:00` or `2h`"),
    label("notify", "Notifications", "Separated by commas").with(Words),
];

const RETRY: &[Label] = &[
    label("retry.initial_delay", "First retry delay", "Default: `1s`"),
    label("retry.max_delay", "Longest retry delay", "Default: `5m`"),
    label("retry.multiplier", "Delay multiplier", "Default: 2"),
    label("retry.jitter", "Delay jitter", "A fraction. Default: 0.2"),
    label(
        "retry.retry_on.exit_codes",
        "Retry on exit codes",
        "`75, 1-5`. With no condition, all are retried",
    )
    .with(Words),
    label("retry.retry_on.http_status", "Retry on HTTP statuses", "Such as `429, 5xx`").with(Words),
    label("retry.retry_on.connection", "Retry on connection failures", ""),
    label("retry.retry_on.timeout", "Retry on timeouts", ""),
    label("retry.retry_on.signal", "Retry on signals", ""),
    label("retry.retry_on.other", "Retry on other failures", ""),
    label("retry.max_losses", "Maximum lost attempts", "Default: 10"),
];

const FAILURE_OPTIONS: &[Label] = &[
    label("delivery", "If a worker is lost, run", "Default: at most once for a program with one attempt")
        .with(Control::Choice(" at_least_once at_most_once")),
    label("execution_timeout", "Execution timeout", "For all attempts together"),
    label("queue_timeout", "Queue timeout", "The longest wait for a worker, or a monitor's grace period"),
    label("lost_after", "Lost after", "Time without contact. Default on hosts: `10m`"),
    label("pause_after_failures", "Pause after failures", "Consecutive failed executions"),
    label("circuit_breaker.failure_threshold", "Circuit breaker opens after", "Consecutive failures"),
    label("circuit_breaker.open_for", "Circuit breaker stays open for", "Such as `1m`"),
];

const PARAMETERS: &[Label] = &[
    label("parameters", "Parameters", "One schema each, such as `days: {type: integer, default: 7}`"),
    label("inputs", "Inputs from the cause", "One `/target=/source` pair of JSON Pointers per line"),
];

const ENVIRONMENT: &[Label] = &[label(
    "env",
    "Shared environment variables",
    "One `NAME=value` per line. Those of an action take precedence",
)];

const WORKSPACE: &[Label] = &[
    label("workspace", "The steps of a run share a directory", "Implied by the fields below").with(Presence),
    label("workspace.git", "Repository", "The URL to check out"),
    label("workspace.ref", "Branch, tag or commit", "Default: the default branch"),
    label("workspace.token", "Repository token", "Such as `{{secrets.git}}`"),
    label("workspace.ssh_key", "SSH key", "Such as `{{secrets.deploy-key}}`"),
    label("workspace.known_hosts", "Known hosts", "Default: those of the job's user").with(Script),
    label("workspace.lfs", "Fetch the files of Git LFS", ""),
    label("workspace.submodules", "Fetch submodules", ""),
    label("workspace.depth", "Commits to fetch", "0 for all. Default: 1"),
];

const HOSTS: &[Label] = &[
    label("hosts", "Run on agents or labelled nodes", "Implied by the fields below").with(Presence),
    label("hosts.names", "Host names", "Separated by commas. Default: any").with(Words),
    label("hosts.match", "Host labels", "One `name=value` per line"),
    label("hosts.run", "Matching hosts to run on", ""),
    label("hosts.order", "Order", "By default, a batch goes through all steps before the next"),
    label("hosts.batch", "Batches", "Such as `1, 25%`. Default: all at once").with(Sizes),
    label("hosts.stop_after_failures", "Stop after failed hosts", "Default: 1 with batches"),
    label("hosts.if_offline", "If a host is offline", ""),
    label("hosts.wait", "Wait for a host", "Such as `1h`"),
];

const OFFLINE: &[Label] =
    &[label("offline", "Runs offline for", "How long its one agent continues without the cluster")];

const LIMITS: &[Label] = &[
    label("priority", "Priority", "From 0 (lowest) to 9. Default: 5"),
    label("max_concurrent", "Maximum concurrent executions", ""),
    label("resources", "Shares of pools", "One `pool: 1` per line"),
    label("per_key.parameter", "Key for limits per key", "The name of a parameter"),
    label("per_key.max_concurrent", "Concurrent executions per key", ""),
    label("per_key.rate", "Rate per key", "Such as `10/s` or `5/10m`"),
];

const ORGANIZATION: &[Label] = &[
    label("labels", "Labels", "One `name=value` per line"),
    label("kind", "Kind", ""),
    label("state", "State", ""),
    label("keep_executions", "Keep executions for", "Such as `30d`. Default: the node's setting"),
    label("keep_artifacts", "Keep artifacts for", "Default: the field above, or else the node's setting"),
    label("delete_after", "Delete the task after", "Only for a task that runs once"),
];

const STEP_ORDER: &[Label] = &[
    label("needs", "Needs", "The steps that must end first, separated by commas").with(Words),
    label("when", "Runs on their outcome", ""),
    label("finally", "Runs last, on the outcome of the run", ""),
];

const STEP_OPTIONS: &[Label] = &[
    label("expression", "Condition", "An expression, such as `parameters.target == 'production'`"),
    label(
        "if",
        "Values that must match",
        "In place of a condition. YAML, such as `/parameters/target: production`",
    ),
    label("poll.every", "Poll every", "Repeats the action until it succeeds"),
    label("poll.within", "Stop polling after", "The step then fails"),
    label("poll.until", "Poll until", "Such as `result.body.status == 'done'`"),
    label("poll.fail_if", "Stop polling if", "The step then fails"),
    label("allow_failure", "Its failure does not fail the run", ""),
    label("reboots", "Reboots its host, and succeeds when that is back", ""),
    label("workspace", "Directory in a task with a workspace", ""),
    label("matrix", "Matrix", "YAML, such as `browser: [firefox, chromium]`"),
    label("exclude", "Excluded combinations", "YAML, such as `- {os: mac, browser: edge}`"),
    label("split", "Shards", "`escapement tests split` prints the tests of each"),
    label("max_parallel", "Parallel matrix items", "Default: 1000"),
    label("timeout", "Step timeout", "Default: that of the task"),
    label("delivery", "If a worker is lost, run", "Default: as the task does"),
    label("resources", "Shares of pools", "One `pool: 1` per line"),
    label("retry.max_attempts", "Step attempts", "With no retry field set, those of the task apply"),
];
