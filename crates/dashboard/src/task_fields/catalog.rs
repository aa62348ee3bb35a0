//! The fields and sections of the task form. A test compares them with the reference of task fields.

use super::control::Control::{
    self, Choice, Flag, Lines, Number, Pairs, Presence, Script, Sizes, Text, Time, Words, Yaml,
};

/// One field of a task or of a step.
pub(super) struct Field {
    /// The keys that lead to it, separated by dots.
    pub(super) path: &'static str,
    pub(super) control: Control,
    pub(super) label: &'static str,
    pub(super) hint: &'static str,
    /// The kinds of action or trigger that have it, separated by spaces; empty for all.
    pub(super) kinds: &'static str,
}

const fn field(path: &'static str, control: Control, label: &'static str, hint: &'static str) -> Field {
    Field { path, control, label, hint, kinds: "" }
}

impl Field {
    const fn of(self, kinds: &'static str) -> Self {
        Self { kinds, ..self }
    }

    pub(super) fn applies_to(&self, kind: &str) -> bool {
        self.kinds.is_empty() || self.kinds.split(' ').any(|known| known == kind)
    }

    /// The name of its control.
    pub(super) fn name(&self, prefix: &str) -> String {
        let name = match self.path {
            "action.shell" => "work",
            "action.junit" if self.kinds == "http" => "action.has_report",
            "trigger.expression" if self.kinds == "event" => "trigger.filter_expression",
            "trigger.expression" => "when",
            "trigger.timezone" => "timezone",
            "retry.max_attempts" => "attempts",
            path => path,
        };
        format!("{prefix}{name}")
    }

    pub(super) fn pointer(&self) -> String {
        format!("/{}", self.path.replace('.', "/"))
    }
}

/// Fields that are shown together.
pub(super) struct Section {
    pub(super) title: &'static str,
    /// The object whose kind is chosen here: `action`, `trigger`, or empty.
    pub(super) selector: &'static str,
    pub(super) kinds: &'static [(&'static str, &'static str)],
    pub(super) main: &'static [Field],
    pub(super) folded_title: &'static str,
    pub(super) folded: &'static [&'static [Field]],
}

impl Section {
    /// Its fields, without those of kinds that it does not offer.
    pub(super) fn fields(&self) -> impl Iterator<Item = &'static Field> {
        let all = self.main.iter().chain(self.folded.iter().copied().flatten());
        all.filter(|field| {
            field.kinds.is_empty() || self.kinds.iter().any(|(kind, _)| field.applies_to(kind))
        })
    }
}

const fn folded(folded_title: &'static str, folded: &'static [&'static [Field]]) -> Section {
    Section { title: "", selector: "", kinds: &[], main: &[], folded_title, folded }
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
const ACTION_SECTION: Section = Section {
    title: "Action",
    selector: "action",
    kinds: ACTIONS.split_at(ACTIONS.len() - 3).0,
    main: ACTION,
    ..folded("More action options", &[ACTION_OPTIONS])
};

pub(super) const TASK: &[Section] = &[
    Section { title: "Task", main: GENERAL, ..folded("", &[]) },
    ACTION_SECTION,
    Section {
        title: "Trigger",
        selector: "trigger",
        kinds: TRIGGERS,
        main: TRIGGER,
        ..folded("More schedule options", &[TRIGGER_OPTIONS])
    },
    Section {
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

pub(super) const STEP: &[Section] = &[
    Section {
        title: "Step",
        main: &[field("description", Script, "Step description", "")],
        ..folded("", &[])
    },
    Section { title: "Step action", kinds: ACTIONS.split_at(1).1, ..ACTION_SECTION },
    Section {
        title: "Step order",
        main: STEP_ORDER,
        ..folded("Conditions, matrix and retries", &[STEP_OPTIONS, RETRY])
    },
    folded("Hosts of the step", &[HOSTS]),
];

const PROCESSES: &str = "script shell process";
const PROGRAMS: &str = "script shell process container";

const GENERAL: &[Field] = &[
    field("name", Text, "Name", ""),
    field("description", Script, "Description", ""),
    field("title", Text, "Title of each run", "Optional, such as `{{parameters.commit}}`"),
];

const ACTION: &[Field] = &[
    field("action.shell", Script, "Command", "Runs in `/bin/sh`").of("shell"),
    field("action.program", Text, "Program", "An absolute path").of("process"),
    field("action.args", Lines, "Arguments", "One per line").of("process"),
    field("action.url", Text, "URL", "").of("http"),
    field("action.method", Text, "Method", "Empty means POST").of("http"),
    field("action.queue", Text, "Queue", "`pings` with a queue timeout makes a monitor").of("queue"),
    field("action.payload", Yaml, "Payload", "JSON or YAML").of("queue"),
    field("action.image", Text, "Image", "As in the host's allow list").of("container"),
    field("action.command", Lines, "Container command", "One argument per line; or write a script")
        .of("container"),
    field(
        "action.script",
        Script,
        "Script",
        "Runs in `bash -eo pipefail`, unless it has a shebang or an interpreter",
    )
    .of("script container"),
    field("action.operation", Choice("noop housekeeping backup report"), "Operation", "").of("builtin"),
    field("action.parameters", Yaml, "Operation settings", "YAML, such as `directory: /backups`")
        .of("builtin"),
    field("call.task", Text, "Called task", "Its name or id").of("call"),
    field("call.parameters", Yaml, "Its parameters", "YAML, such as `commit: \"{{parameters.commit}}\"`")
        .of("call"),
    field("wait.duration", Text, "For a duration", "Such as `10m`").of("wait"),
    field("wait.until", Text, "Or until a time of day", "Such as `06:00`, on the run's business date")
        .of("wait"),
    field("wait.task", Text, "Or for a task", "Its success for the run's business date").of("wait"),
    field("wait.event", Text, "Or for an event", "Its name").of("wait"),
    field(
        "wait.expression",
        Text,
        "Condition on the event",
        "Such as `event.payload.day == run.business_date`",
    )
    .of("wait"),
    field("wait.filter", Yaml, "Values that the event must have", "YAML, such as `/branch: main`").of("wait"),
    field("wait.within", Text, "Fails after", "Required with a task or an event").of("wait"),
    field("approval.role", Text, "Approver's role", "Default: anyone who may operate the task")
        .of("approval"),
    field("approval.expires", Text, "Expires after", "Default: never").of("approval"),
    field("approval.not_requester", Flag, "The requester may not approve", "").of("approval"),
];

const ACTION_OPTIONS: &[Field] = &[
    field("action.headers", Pairs, "Headers", "One `Name=value` per line").of("http"),
    field("action.body", Yaml, "Body", "JSON or YAML").of("http"),
    field("action.completion", Choice("response callback"), "An attempt ends with the", "").of("http"),
    field("action.heartbeat_timeout", Text, "Heartbeat timeout", "Only with a callback").of("http"),
    field("action.env", Pairs, "Environment variables", "One `NAME=value` per line").of(PROGRAMS),
    field(
        "action.interpreter",
        Lines,
        "Interpreter of the script",
        "Such as `python3`; one argument per line",
    )
    .of("script container"),
    field("action.directory", Text, "Working directory", "Default: a temporary one").of(PROCESSES),
    field("action.user", Text, "Run as user", "").of(PROCESSES),
    field("action.stdin", Script, "Standard input", "").of(PROCESSES),
    field("action.artifacts", Lines, "Artifacts", "Files to keep, one glob pattern per line").of(PROGRAMS),
    field("action.junit", Text, "JUnit reports", "A path or glob pattern").of(PROGRAMS),
    field("action.junit", Flag, "The target delivers a JUnit report", "").of("http"),
    field("action.entrypoint", Lines, "Entry point", "One argument per line").of("container"),
    field("action.mounts", Yaml, "Mounts", "`- {source: /a, target: /b, read_only: true}`").of("container"),
    field("action.pull", Choice("missing always never"), "Pull policy", "").of("container"),
    field("action.kubernetes.namespace", Text, "Kubernetes namespace", "Default: the agent's first")
        .of("container"),
    field("action.kubernetes.resources", Yaml, "Kubernetes resources", "`requests: {cpu: 500m}`")
        .of("container"),
    field("action.kubernetes.template", Yaml, "Pod template", "`spec: {nodeSelector: {pool: batch}}`")
        .of("container"),
    field("action.kill_grace", Text, "Time to clean up", "Between SIGTERM and SIGKILL, such as `1m`")
        .of(PROGRAMS),
    field("action.limits.cpu_time", Text, "CPU time limit", "Such as `10m`").of(PROGRAMS),
    field("action.limits.memory", Number, "Memory limit", "In bytes").of(PROGRAMS),
    field("action.limits.open_files", Number, "Open files limit", "").of(PROGRAMS),
    field("action.limits.output", Number, "Stored output limit", "In bytes").of(PROGRAMS),
    field("action.limits.processes", Number, "Process limit", "").of(PROGRAMS),
];

const TRIGGER: &[Field] = &[
    field("trigger.expression", Text, "Cron expression, or words", "`weekdays at 2:30`, `in 30m`").of("cron"),
    field("trigger.rule", Script, "Recurrence rule", "Such as `FREQ=WEEKLY;INTERVAL=2;BYDAY=FR`").of("rrule"),
    field("trigger.start", Text, "Rule starts at", "Such as `2027-01-01T09:00:00`").of("rrule"),
    field("trigger.timezone", Text, "Time zone", "Such as Europe/Berlin").of("cron rrule after"),
    field("trigger.every", Text, "Interval", "Such as `10m` or `2 hours`").of("interval"),
    field("trigger.anchor", Time, "Counted from", "Default: the task's creation").of("interval"),
    field("trigger.at", Time, "Time", "`in 30m`, `tomorrow at 9:00` or `2027-01-31 08:00`").of("once"),
    field("trigger.if_past", Choice("refuse run"), "If the time has passed", "").of("once"),
    field(
        "trigger.schedules",
        Yaml,
        "Schedules and events",
        "One per line: `- {type: cron, expression: \"0 8 * * 1-5\"}`",
    )
    .of("schedules"),
    field("trigger.name", Text, "Event name", "Such as `order.paid`").of("event"),
    field("trigger.filter", Yaml, "Payload filter", "YAML, such as `/branch: main`").of("event"),
    field("trigger.expression", Script, "Filter expression", "Such as `event.payload.ref.startsWith('v')`")
        .of("event"),
    field("trigger.tasks", Lines, "Preceding tasks", "One name or id per line").of("after"),
    field("trigger.by", Choice(" date"), "Join by", "By date, it runs once for each business date")
        .of("after"),
    field("trigger.condition", Choice("all_succeeded all_done any_failed"), "Required outcome", "")
        .of("after"),
    field("calendars", Words, "Calendars", "Separated by commas"),
    field(
        "overlap",
        Choice("skip queue_one queue_all cancel_running allow"),
        "If the previous execution still runs",
        "",
    ),
];

const TRIGGER_OPTIONS: &[Field] = &[
    field("trigger.parameters", Yaml, "Values from this trigger", "YAML, such as `region: north`")
        .of("cron rrule interval once event"),
    field("trigger.syntax", Choice("crontab quartz"), "Cron syntax", "").of("cron"),
    field("trigger.dst.gap", Choice("cron skip shift"), "If a clock change skips the time", "")
        .of("cron rrule"),
    field("trigger.dst.fold", Choice("cron first second both"), "If a clock change repeats it", "")
        .of("cron rrule"),
    field("trigger.business_days.calendar", Text, "Calendar of business days", "").of("cron rrule"),
    field("trigger.business_days.roll", Choice("skip previous next"), "On a closed day", "").of("cron rrule"),
    field("trigger.business_days.offset", Number, "Then move by business days", "Default: 0")
        .of("cron rrule"),
    field("trigger.day_starts_at", Text, "Business date begins at", "Default: `00:00`").of("cron rrule"),
    field("start_at", Time, "Not before", "Such as `2027-01-31 08:00`"),
    field("end_at", Time, "Not after", "Such as `in 30d`"),
    field("max_runs", Number, "Maximum executions", "Default: unlimited"),
    field("jitter", Text, "Jitter", "The longest delay added to an occurrence"),
    field("misfire.policy", Choice("run_latest skip run_all"), "Missed occurrences", ""),
    field("misfire.grace", Text, "Counts as missed after", "Default: `1m`"),
    field("misfire.window", Text, "Catch-up window", "Default: `366d` with Run latest, otherwise `1h`"),
];

const FAILURE: &[Field] = &[
    field("retry.max_attempts", Number, "Attempts", "Default: 1"),
    field("timeout", Text, "Attempt timeout", "Default: `5m`"),
    field("deadline", Text, "Deadline", "Optional, such as `09:00` or `2h`"),
    field("notify", Words, "Notifications", "Separated by commas"),
];

const RETRY: &[Field] = &[
    field("retry.initial_delay", Text, "First retry delay", "Default: `1s`"),
    field("retry.max_delay", Text, "Longest retry delay", "Default: `5m`"),
    field("retry.multiplier", Number, "Delay multiplier", "Default: 2"),
    field("retry.jitter", Number, "Delay jitter", "A fraction. Default: 0.2"),
    field(
        "retry.retry_on.exit_codes",
        Words,
        "Retry on exit codes",
        "`75, 1-5`. With no condition, all are retried",
    ),
    field("retry.retry_on.http_status", Words, "Retry on HTTP statuses", "Such as `429, 5xx`"),
    field("retry.retry_on.connection", Flag, "Retry on connection failures", ""),
    field("retry.retry_on.timeout", Flag, "Retry on timeouts", ""),
    field("retry.retry_on.signal", Flag, "Retry on signals", ""),
    field("retry.retry_on.other", Flag, "Retry on other failures", ""),
    field("retry.max_losses", Number, "Maximum lost attempts", "Default: 10"),
];

const FAILURE_OPTIONS: &[Field] = &[
    field("delivery", Choice("at_least_once at_most_once"), "If a worker is lost, run", ""),
    field("execution_timeout", Text, "Execution timeout", "For all attempts together"),
    field(
        "queue_timeout",
        Text,
        "Queue timeout",
        "The longest wait for a worker, or a monitor's grace period",
    ),
    field("lost_after", Text, "Lost after", "Time without contact. Default on hosts: `10m`"),
    field("pause_after_failures", Number, "Pause after failures", "Consecutive failed executions"),
    field("circuit_breaker.failure_threshold", Number, "Circuit breaker opens after", "Consecutive failures"),
    field("circuit_breaker.open_for", Text, "Circuit breaker stays open for", "Such as `1m`"),
];

const PARAMETERS: &[Field] = &[
    field("parameters", Yaml, "Parameters", "One schema each, such as `days: {type: integer, default: 7}`"),
    field("inputs", Pairs, "Inputs from the cause", "One `/target=/source` pair of JSON Pointers per line"),
];

const ENVIRONMENT: &[Field] = &[field(
    "env",
    Pairs,
    "Shared environment variables",
    "One `NAME=value` per line. Those of an action take precedence",
)];

const WORKSPACE: &[Field] = &[
    field("workspace", Presence, "The steps of a run share a directory", "Implied by the fields below"),
    field("workspace.git", Text, "Repository", "The URL to check out"),
    field("workspace.ref", Text, "Branch, tag or commit", "Default: the default branch"),
    field("workspace.token", Text, "Repository token", "Such as `{{secrets.git}}`"),
    field("workspace.depth", Number, "Commits to fetch", "0 for all. Default: 1"),
];

const HOSTS: &[Field] = &[
    field("hosts", Presence, "Run on agents or labelled nodes", "Implied by the fields below"),
    field("hosts.names", Words, "Host names", "Separated by commas. Default: any"),
    field("hosts.match", Pairs, "Host labels", "One `name=value` per line"),
    field("hosts.run", Choice("one each"), "Matching hosts to run on", ""),
    field(
        "hosts.order",
        Choice("by_step by_host"),
        "Order",
        "`by_host` takes a batch through all steps before the next",
    ),
    field("hosts.batch", Sizes, "Batches", "Such as `1, 25%`. Default: all at once"),
    field("hosts.stop_after_failures", Number, "Stop after failed hosts", ""),
    field("hosts.if_offline", Choice("wait skip fail"), "If a host is offline", ""),
    field("hosts.wait", Text, "Wait for a host", "Such as `1h`"),
];

const OFFLINE: &[Field] =
    &[field("offline", Text, "Runs offline for", "How long its one agent continues without the cluster")];

const LIMITS: &[Field] = &[
    field("priority", Number, "Priority", "From 0 (lowest) to 9. Default: 5"),
    field("max_concurrent", Number, "Maximum concurrent executions", ""),
    field("resources", Yaml, "Shares of pools", "One `pool: 1` per line"),
    field("per_key.parameter", Text, "Key for limits per key", "The name of a parameter"),
    field("per_key.max_concurrent", Number, "Concurrent executions per key", ""),
    field("per_key.rate", Text, "Rate per key", "Such as `10/s` or `5/10m`"),
];

const ORGANIZATION: &[Field] = &[
    field("labels", Pairs, "Labels", "One `name=value` per line"),
    field("kind", Choice("generic test_execution maintenance report alert"), "Kind", ""),
    field("state", Choice("active paused"), "State", ""),
    field("keep_executions", Text, "Keep executions for", "Such as `30d`. Default: the node's setting"),
    field("delete_after", Text, "Delete the task after", "Only for a task that runs once"),
];

const STEP_ORDER: &[Field] = &[
    field("needs", Words, "Needs", "The steps that must end first, separated by commas"),
    field("when", Choice("succeeded none_failed failed always"), "Runs on their outcome", ""),
    field("finally", Flag, "Runs last, on the outcome of the run", ""),
];

const STEP_OPTIONS: &[Field] = &[
    field("expression", Text, "Condition", "An expression, such as `parameters.target == 'production'`"),
    field(
        "if",
        Yaml,
        "Values that must match",
        "In place of a condition. YAML, such as `/parameters/target: production`",
    ),
    field("poll.every", Text, "Poll every", "Repeats the action until it succeeds"),
    field("poll.within", Text, "Stop polling after", "The step then fails"),
    field("poll.until", Text, "Poll until", "Such as `result.body.status == 'done'`"),
    field("poll.fail_if", Text, "Stop polling if", "The step then fails"),
    field("allow_failure", Flag, "Its failure does not fail the run", ""),
    field("reboots", Flag, "Reboots its host, and succeeds when that is back", ""),
    field("workspace", Choice("shared own none"), "Directory in a task with a workspace", ""),
    field("matrix", Yaml, "Matrix", "YAML, such as `browser: [firefox, chromium]`"),
    field("exclude", Yaml, "Excluded combinations", "YAML, such as `- {os: mac, browser: edge}`"),
    field("split", Number, "Shards", "`escapement tests split` prints the tests of each"),
    field("max_parallel", Number, "Parallel matrix items", "Default: 1000"),
    field("timeout", Text, "Step timeout", "Default: that of the task"),
    field("resources", Yaml, "Shares of pools", "One `pool: 1` per line"),
    field("retry.max_attempts", Number, "Step attempts", "With no retry field set, those of the task apply"),
];
