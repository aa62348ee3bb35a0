//! Command-line options for the common parts of a task definition, so that most tasks need no JSON.
//!
//! Does not contain: validation, which the node does. Options are only mapped to API fields.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::Client;
use escapement_client::failure::Failure;
use escapement_client::zone::Zone;
use escapement_task_files::tasks::{SCRIPT_FIELDS, defaults, minimal_fields};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::host_options::HostOptions;
use super::several_schedules::SeveralSchedules;
use crate::context::completion::task_names;
use crate::context::parameters::parse_pair;
use crate::context::script::{is_standard_input, read_script};
use crate::context::task_ref::TaskRef;
use crate::context::time_input::parse_upcoming_in;

/// The queue for monitored jobs, which no worker serves.
const PINGS: &str = escapement_domain::monitoring::monitor::QUEUE;
/// Default time within which a monitored job must report its start.
const GRACE: &str = "10m";
/// The triggers that have a time zone.
pub(super) const ZONED: [&str; 2] = ["cron", "rrule"];

/// The trigger, the action and the most common other settings.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(crate) struct DefinitionOptions {
    /// Run on this cron schedule
    #[arg(long, value_name = "EXPRESSION", group = "trigger", help_heading = "When it runs")]
    cron: Option<String>,
    /// Run on this recurrence rule (RFC 5545), such as 'FREQ=WEEKLY;INTERVAL=2;BYDAY=FR'
    #[arg(long, value_name = "RULE", group = "trigger", help_heading = "When it runs")]
    rrule: Option<String>,
    /// Local time at which --rrule starts, such as 2027-01-01T09:00; required unless the rule has a DTSTART
    #[arg(long, value_name = "TIME", help_heading = "When it runs")]
    start: Option<String>,
    /// Run at this interval, such as 30s or 1h
    #[arg(long, value_name = "DURATION", group = "trigger", help_heading = "When it runs")]
    every: Option<String>,
    /// Run once at this time, such as 23:00, 2027-01-01, 'mon 8:00' or 'in 2h'
    #[arg(long, value_name = "TIME", group = "trigger", help_heading = "When it runs")]
    at: Option<String>,
    /// Run after this task; repeat to wait for several tasks
    #[arg(long, value_name = "TASK", group = "trigger", add = task_names(), help_heading = "When it runs")]
    after: Vec<TaskRef>,
    /// Required outcome of the --after tasks: all_succeeded (the default), all_done or any_failed
    #[arg(long, value_name = "CONDITION", help_heading = "When it runs")]
    condition: Option<String>,
    /// How to pair the outcomes of several --after tasks: date (the default) or order
    #[arg(long, value_name = "KEY", help_heading = "When it runs")]
    by: Option<String>,
    /// Run when an event with this name is published
    #[arg(long, value_name = "NAME", group = "trigger", help_heading = "When it runs")]
    on_event: Option<String>,
    /// Run for each timer that `timer set` or the API sets
    #[arg(long, group = "trigger", help_heading = "When it runs")]
    timer: bool,
    /// With --at: delete the task this long after it has finished; `none` keeps it
    #[arg(long, value_name = "DURATION")]
    delete_after: Option<String>,
    /// How long its ended executions are kept; `none` restores the nodes' setting
    #[arg(long, value_name = "DURATION")]
    keep_executions: Option<String>,
    /// IANA time zone of --cron and --rrule (UTC by default), --after (that of those tasks by default) or --at (the local zone by default)
    #[arg(long, value_name = "ZONE", help_heading = "When it runs")]
    timezone: Option<String>,
    /// Call this URL
    #[arg(long, value_name = "URL", group = "action", help_heading = "What it does")]
    url: Option<String>,
    /// HTTP method [default: GET, or POST with --data]
    #[arg(long, value_name = "METHOD", help_heading = "What it does")]
    method: Option<String>,
    /// HTTP request header; can be repeated
    #[arg(long, value_name = "NAME: VALUE", value_parser = parse_header, help_heading = "What it does")]
    header: Vec<(String, String)>,
    /// HTTP request body; anything but JSON needs a Content-Type header
    #[arg(long, value_name = "TEXT", help_heading = "What it does")]
    data: Option<String>,
    /// Run this command line with /bin/sh
    #[arg(long, value_name = "COMMAND", group = "action", help_heading = "What it does")]
    shell: Option<String>,
    /// Run this script, with bash unless it has a shebang. The task stores its text; - for standard input
    #[arg(long, value_name = "FILE", group = "action", help_heading = "What it does")]
    script: Option<PathBuf>,
    /// The user that runs the program; `none` restores the default
    #[arg(long, value_name = "USER", help_heading = "What it does")]
    user: Option<String>,
    /// Working directory of the program: an absolute path, or ~ for its home; `none` restores the temporary one
    #[arg(long, value_name = "PATH", help_heading = "What it does")]
    directory: Option<String>,
    /// An environment variable of the program, or of all steps; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair, help_heading = "What it does")]
    env: Vec<(String, String)>,
    /// Remove an environment variable of the program; can be repeated
    #[arg(long, value_name = "NAME", help_heading = "What it does")]
    unset_env: Vec<String>,
    /// Put the work in this queue for an external worker
    #[arg(long, value_name = "NAME", group = "action", help_heading = "What it does")]
    queue: Option<String>,
    /// Monitor a job that runs elsewhere and reports by calling a URL; `monitor url` shows the URL
    #[arg(long = "pinged", visible_alias = "monitor", group = "action", help_heading = "What it does")]
    pinged: bool,
    /// How late a --monitor job may ping [default: 10m]
    #[arg(long, value_name = "DURATION", help_heading = "What it does")]
    grace: Option<String>,
    /// The program to run, and its arguments
    #[arg(last = true, value_name = "PROGRAM", group = "action")]
    program: Vec<String>,
    #[command(flatten)]
    hosts: HostOptions,
    /// How long an attempt may be out of contact with the cluster; `none` restores the default [default: 10m with
    /// --on and --on-each]
    #[arg(long, value_name = "DURATION", help_heading = "Where it runs")]
    lost_after: Option<String>,
    /// How long the one agent named by --on keeps to the schedule without the cluster, from 1m to 31d; `none`
    /// removes it
    #[arg(long, value_name = "DURATION", help_heading = "Where it runs")]
    offline: Option<String>,
    /// Maximum number of attempts, including the first
    #[arg(long, value_name = "NUMBER")]
    retry: Option<u32>,
    /// End an execution as lost when this many attempts were lost with their workers [default: 10]
    #[arg(long, value_name = "NUMBER")]
    max_losses: Option<u32>,
    /// Time limit for each attempt
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// Raise TaskOverdue without a success by this time of day (09:00) or this long after the scheduled time
    /// (2h); `none` removes the deadline
    #[arg(long, value_name = "TIME|DURATION")]
    deadline: Option<String>,
    /// A label, such as team=qa; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    label: Vec<(String, String)>,
    /// Hold one share of this pool while running, or several with NAME=SHARES
    #[arg(long, value_name = "POOL", value_parser = parse_share)]
    pool: Vec<(String, u32)>,
    /// Send this notification for the task, even if its filter does not match the task
    #[arg(long, value_name = "NOTIFICATION")]
    notify: Vec<String>,
    /// A description of the task
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

fn parse_header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once(':').ok_or("expected `Name: value`")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

fn parse_share(text: &str) -> Result<(String, u32), String> {
    let (name, shares) = text.split_once('=').unwrap_or((text, "1"));
    let shares = shares.parse().map_err(|_| "expected NAME or NAME=SHARES, such as NAME=2")?;
    Ok((name.to_owned(), shares))
}

/// A JSON object whose fields stay verbatim until they are set, which preserves the user's number formats and
/// key order.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Fields(BTreeMap<String, Box<RawValue>>);

impl Fields {
    fn set(&mut self, name: &str, value: &impl Serialize) {
        // Only strings and numbers are set, and they always serialize.
        if let Ok(value) = to_raw_value(value) {
            self.0.insert(name.to_owned(), value);
        }
    }

    /// Edits the object in a field, creating it if needed.
    fn within(&mut self, name: &str, change: impl FnOnce(&mut Self)) {
        let mut inner = self.read(name).unwrap_or_default();
        change(&mut inner);
        self.set(name, &inner);
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.0.get(name)?.get()).ok()
    }

    /// Merges fields into the existing trigger or action, or replaces it if its `type` differs.
    fn merge(&mut self, name: &str, given: &Value) {
        if self.kind(name).as_deref() != given["type"].as_str() {
            self.0.remove(name);
        }
        self.within(name, |present| {
            given.as_object().into_iter().flatten().for_each(|(field, value)| present.set(field, value));
        });
    }

    /// The `type` of the object in a field.
    fn kind(&self, name: &str) -> Option<String> {
        self.read::<Self>(name)?.read("type")
    }

    fn has_variable(&self, name: &str) -> bool {
        self.read::<Self>("env").is_some_and(|env| env.0.contains_key(name))
    }

    /// Moves a file's `script` and the fields beside it into `action`, where the options expect them.
    fn expand_script(&mut self) {
        if !self.0.contains_key("script") || self.0.contains_key("action") {
            return;
        }
        let mut action = Self::default();
        action.set("type", &if self.0.contains_key("image") { "container" } else { "process" });
        action.0.extend(SCRIPT_FIELDS.iter().filter_map(|name| self.0.remove_entry(*name)));
        self.set("action", &action);
    }
}

impl DefinitionOptions {
    /// Applies the given options to a task and leaves its other fields unchanged.
    ///
    /// # Errors
    /// [`Failure`] if a referenced task does not exist or an option does not apply to the task.
    pub(crate) async fn put_into(&self, task: &mut Fields, client: &Client) -> Result<(), Failure> {
        let mut after = Vec::with_capacity(self.after.len());
        for named in &self.after {
            after.push(named.find(client).await?.to_string());
        }
        self.put_trigger(task, &after)?;
        self.put_action(task)?;
        self.put_hosts(task)?;
        if let Some(attempts) = self.retry {
            task.within("retry", |retry| retry.set("max_attempts", &attempts));
        }
        if let Some(losses) = self.max_losses {
            // A `retry` without `max_attempts` means five attempts, which this option must not turn on.
            if !task.0.contains_key("retry") {
                task.within("retry", |retry| retry.set("max_attempts", &1));
            }
            task.within("retry", |retry| retry.set("max_losses", &losses));
        }
        for (name, value) in [("timeout", &self.timeout), ("description", &self.description)] {
            value.iter().for_each(|value| task.set(name, value));
        }
        self.put_durations(task);
        if !self.pool.is_empty() {
            task.within("resources", |pools| {
                self.pool.iter().for_each(|(name, shares)| pools.set(name, shares))
            });
        }
        if !self.notify.is_empty() {
            task.set("notify", &self.notify);
        }
        if !self.label.is_empty() {
            task.within("labels", |labels| {
                self.label.iter().for_each(|(name, value)| labels.set(name, value))
            });
        }
        Ok(())
    }

    fn put_durations(&self, task: &mut Fields) {
        for (name, span) in [
            ("deadline", &self.deadline),
            ("delete_after", &self.delete_after),
            ("keep_executions", &self.keep_executions),
            ("lost_after", &self.lost_after),
            ("offline", &self.offline),
        ] {
            match span.as_deref() {
                Some("none") => drop(task.0.remove(name)),
                Some(span) => task.set(name, &span),
                None => {}
            }
        }
    }

    fn put_hosts(&self, task: &mut Fields) -> Result<(), Failure> {
        if let Some(selector) = self.hosts.selector()? {
            let present = task.read("hosts").unwrap_or_default();
            task.set("hosts", &self.hosts.document(&selector, present));
        } else if self.hosts.is_given() {
            task.0.remove("hosts");
        }
        Ok(())
    }

    fn put_trigger(&self, task: &mut Fields, after: &[String]) -> Result<(), Failure> {
        let at = self.at.as_deref().map(|at| self.instant(at)).transpose()?;
        let of = |option: &Option<String>, kind: &str, field: &str| {
            let value = option.as_ref()?;
            Some(json!({ "type": kind, field: value }))
        };
        let given = of(&self.cron, "cron", "expression")
            .or_else(|| of(&self.rrule, "rrule", "rule"))
            .or_else(|| of(&self.every, "interval", "every"))
            .or_else(|| of(&at, "once", "at"))
            .or_else(|| of(&self.on_event, "event", "name"))
            .or_else(|| self.timer.then(|| json!({ "type": "timer" })))
            .or_else(|| (!after.is_empty()).then(|| json!({ "type": "after", "tasks": after })));

        let mut zone = self.timezone.as_ref().filter(|_| at.is_none());
        if let Some(several) = task.read("trigger").and_then(SeveralSchedules::of) {
            if let Some(kind) = given.as_ref().and_then(|trigger| trigger["type"].as_str()) {
                let has_zone = zone.is_some() || self.rule_start().is_some_and(|start| names_zone(&start));
                task.set("trigger", &several.replace_by(kind, has_zone)?);
            } else if let Some(moved) = zone.and_then(|zone| several.in_zone(zone)) {
                task.set("trigger", &moved);
                zone = None;
            }
        }

        let mut values = None;
        if given.is_some() && task.kind("trigger").is_some() {
            task.within("trigger", |trigger| values = trigger.0.remove("parameters"));
        }
        self.prepare_zoned_trigger(task);
        given.iter().for_each(|trigger| task.merge("trigger", trigger));
        // The values outlive a change of the trigger's type. A type that takes none refuses them.
        if let Some(values) = values {
            task.within("trigger", |trigger| drop(trigger.0.insert("parameters".into(), values)));
        }

        for (value, kinds, field, misplaced) in [
            (
                zone,
                &["cron", "rrule", "after"][..],
                "timezone",
                "--timezone requires --cron, --rrule, --after or --at",
            ),
            (self.start.as_ref(), &["rrule"][..], "start", "--start requires --rrule"),
            (self.condition.as_ref(), &["after"][..], "condition", "--condition requires --after"),
            (self.by.as_ref(), &["after"][..], "by", "--by requires --after"),
        ] {
            let Some(value) = value else { continue };
            if !task.kind("trigger").is_some_and(|kind| kinds.contains(&kind.as_str())) {
                return Err(Failure::Usage(misplaced.into()));
            }
            task.within("trigger", |trigger| trigger.set(field, value));
        }
        Ok(())
    }

    /// Keeps the zone and the `dst` policy when a cron expression and a rule replace each other, and removes
    /// the fields that a new rule's `DTSTART` supersedes.
    fn prepare_zoned_trigger(&self, task: &mut Fields) {
        let kind = match (&self.cron, &self.rrule) {
            (Some(_), _) => "cron",
            (None, Some(_)) => "rrule",
            (None, None) => return,
        };
        let Some(before) = task.kind("trigger").filter(|kind| ZONED.contains(&kind.as_str())) else { return };
        let start = self.rule_start();
        task.within("trigger", |trigger| {
            trigger.0.retain(|name, _| match name.as_str() {
                "timezone" => !start.as_deref().is_some_and(names_zone),
                "start" if start.is_some() => false,
                other => other == "dst" || before == kind,
            });
            trigger.set("type", &kind);
        });
    }

    /// The `DTSTART` of `--rrule`, in upper case.
    fn rule_start(&self) -> Option<String> {
        let rule = self.rrule.as_ref()?.to_ascii_uppercase();
        rule.split_whitespace().find(|word| word.starts_with("DTSTART")).map(str::to_owned)
    }

    /// Converts `--at` to the API's format.
    fn instant(&self, typed: &str) -> Result<String, Failure> {
        let unknown = |name| {
            Failure::Usage(format!("--timezone: `{name}` is not an IANA time zone such as Europe/Berlin"))
        };
        let zone = match &self.timezone {
            Some(name) => Zone(name.parse().map_err(|_| unknown(name))?),
            None => Zone::of_terminal(),
        };
        if Timestamp::parse(typed).is_ok() {
            return Ok(typed.to_owned());
        }
        let instant = parse_upcoming_in(typed, zone).map_err(|why| Failure::Usage(format!("--at: {why}")))?;
        Ok(instant.to_string())
    }

    fn put_action(&self, task: &mut Fields) -> Result<(), Failure> {
        let was_call = task.kind("action").as_deref() == Some("http");
        let action = self.action(task)?;
        if action.is_some() || self.has_program_settings() {
            task.expand_script();
        }
        if let Some(action) = action {
            // These say what runs, and exclude each other.
            task.within("action", |present| {
                present.0.retain(|name, _| match name.as_str() {
                    "shell" | "program" | "args" | "script" | "command" | "entrypoint" => false,
                    "interpreter" => self.script.is_some(),
                    _ => true,
                });
            });
            task.merge("action", &action);
        }
        if self.url.is_some() && !was_call {
            task.within("action", |call| call.set("method", &"GET"));
        }
        if self.method.is_some() || !self.header.is_empty() || self.data.is_some() {
            if task.kind("action").as_deref() != Some("http") {
                return Err(Failure::Usage("--method, --header and --data require --url".into()));
            }
            task.within("action", |call| self.put_into_call(call));
        }
        self.put_into_process(task)?;
        self.put_environment(task)?;
        let queue = task.read::<Fields>("action").and_then(|action| action.read::<String>("queue"));
        match &self.grace {
            Some(grace) if queue.as_deref() == Some(PINGS) => {
                // A run limit that is the grace period follows it.
                if self.timeout.is_none() && task.read::<String>("timeout") == task.read("queue_timeout") {
                    task.0.remove("timeout");
                }
                task.set("queue_timeout", grace);
            }
            Some(_) => return Err(Failure::Usage("--grace requires --monitor".into())),
            None if self.pinged && task.read::<String>("queue_timeout").is_none() => {
                task.set("queue_timeout", &GRACE);
            }
            None => {}
        }
        Ok(())
    }

    fn has_program_settings(&self) -> bool {
        self.directory.is_some() || self.user.is_some() || !self.env.is_empty() || !self.unset_env.is_empty()
    }

    fn action(&self, task: &Fields) -> Result<Option<Value>, Failure> {
        let Some(file) = &self.script else { return Ok(self.other_action()) };
        let has_image = task.kind("action").as_deref() == Some("container") || task.0.contains_key("image");
        let kind = if has_image { "container" } else { "process" };
        Ok(Some(json!({ "type": kind, "script": read_script(file)? })))
    }

    fn other_action(&self) -> Option<Value> {
        if let Some(url) = &self.url {
            return Some(json!({ "type": "http", "url": url }));
        }
        if let Some(line) = &self.shell {
            return Some(json!({ "type": "process", "shell": line }));
        }
        if let Some(queue) = &self.queue {
            return Some(json!({ "type": "queue", "queue": queue }));
        }
        if self.pinged {
            return Some(json!({ "type": "queue", "queue": PINGS }));
        }
        let (program, arguments) = self.program.split_first()?;
        Some(json!({ "type": "process", "program": program, "args": arguments }))
    }

    fn put_into_process(&self, task: &mut Fields) -> Result<(), Failure> {
        for (name, value) in [("directory", &self.directory), ("user", &self.user)] {
            let Some(value) = value else { continue };
            if task.kind("action").as_deref() != Some("process") {
                return Err(Failure::Usage(format!(
                    "--{name} requires --script, --shell or a program, and applies neither to steps nor to containers"
                )));
            }
            task.within("action", |process| match value.as_str() {
                "none" => drop(process.0.remove(name)),
                _ => process.set(name, value),
            });
        }
        Ok(())
    }

    /// A variable is changed where it is defined. A new one belongs to the program, or to a task with steps.
    fn put_environment(&self, task: &mut Fields) -> Result<(), Failure> {
        let kind = task.kind("action");
        let has_steps = task.0.contains_key("steps") || kind.as_deref() == Some("workflow");
        let has_program = matches!(kind.as_deref(), Some("process" | "container"));
        // A task's own variables can always be removed, as they must be when its last program is replaced.
        let needs_program =
            !self.env.is_empty() || self.unset_env.iter().any(|name| !task.has_variable(name));
        if needs_program && !has_steps && !has_program {
            return Err(Failure::Usage(
                "--env and --unset-env require --script, --shell, a program or steps".into(),
            ));
        }

        for name in &self.unset_env {
            if task.has_variable(name) {
                task.within("env", |env| drop(env.0.remove(name)));
            } else if has_steps {
                return Err(Failure::stopped(format!("--unset-env: the task's `env` has no `{name}`"))
                    .advise("`escapement task edit` changes the variables of a step"));
            }
            if has_program {
                task.within("action", |action| action.within("env", |env| drop(env.0.remove(name))));
            }
        }
        for (name, value) in &self.env {
            let set = |owner: &mut Fields| owner.within("env", |env| env.set(name, value));
            let is_overridden = task.read::<Fields>("action").is_some_and(|action| action.has_variable(name));
            if has_steps || task.has_variable(name) && !is_overridden {
                set(task);
            } else {
                task.within("action", set);
            }
        }
        Ok(())
    }

    /// Refuses to read both the script and the definition from standard input.
    pub(crate) fn check_input(&self, definition: Option<&Path>) -> Result<(), Failure> {
        if definition.is_some_and(is_standard_input) && self.script.as_deref().is_some_and(is_standard_input)
        {
            return Err(Failure::Usage("--script and --file cannot both read standard input".into()));
        }
        Ok(())
    }

    fn put_into_call(&self, call: &mut Fields) {
        if let Some(data) = &self.data {
            // As with curl, a GET that is given a body becomes a POST. Any other method was explicit and
            // stays.
            let has_body = call.0.get("body").is_some_and(|body| body.get() != "null");
            if call.read::<String>("method").as_deref() == Some("GET") && !has_body {
                call.set("method", &"POST");
            }
            match serde_json::from_str::<Box<RawValue>>(data) {
                Ok(json) if !json.get().starts_with('"') => call.set("body", &json),
                _ => call.set("body", data),
            }
        }
        self.method.iter().for_each(|method| call.set("method", method));
        if !self.header.is_empty() {
            call.within("headers", |headers| {
                self.header.iter().for_each(|(name, value)| headers.set(name, value));
            });
        }
    }

    /// Builds a new task with this name.
    ///
    /// # Errors
    /// As [`DefinitionOptions::put_into`], and if no action is given.
    pub(crate) async fn new_task(&self, name: &str, client: &Client) -> Result<String, Failure> {
        let mut task = Fields::default();
        task.set("name", &name);
        task.set("trigger", &json!({ "type": "manual" }));
        self.put_into(&mut task, client).await?;
        if task.kind("action").is_none() {
            let missing = "an action is required: --url URL, --script FILE, --shell LINE, --queue NAME, --monitor, or -- PROGRAM ARGUMENTS";
            return Err(Failure::Usage(missing.into()));
        }
        text_of(&task)
    }

    /// Applies the options and `name` to a task's JSON. Without either, the JSON is returned verbatim.
    ///
    /// # Errors
    /// As [`DefinitionOptions::put_into`].
    pub(crate) async fn changed_task(
        &self,
        task: &str,
        name: Option<&str>,
        client: &Client,
    ) -> Result<String, Failure> {
        if *self == Self::default() && name.is_none() {
            return Ok(task.to_owned());
        }
        let mut task: Fields = serde_json::from_str(task).map_err(Failure::stopped)?;
        name.iter().for_each(|name| task.set("name", name));
        self.put_into(&mut task, client).await?;
        text_of(&task)
    }

    /// Leaves out the `timeout` and `delivery` that were only the defaults of a stored task's former action or retry policy.
    ///
    /// # Errors
    /// [`Failure`] if a text is not a JSON object.
    pub(crate) fn without_former_defaults(&self, stored: &str, changed: String) -> Result<String, Failure> {
        let stored: Value = serde_json::from_str(stored).map_err(Failure::stopped)?;
        let mut task: Fields = serde_json::from_str(&changed).map_err(Failure::stopped)?;
        let has_same_action = task.kind("action").as_deref() == stored["action"]["type"].as_str();
        if has_same_action && self.retry.is_none() && self.max_losses.is_none() {
            return Ok(changed);
        }

        let chosen = minimal_fields(&stored, &defaults());
        if !chosen.contains_key("timeout") && self.timeout.is_none() {
            task.0.remove("timeout");
        }
        if !chosen.contains_key("delivery") {
            task.0.remove("delivery");
        }
        text_of(&task)
    }
}

fn names_zone(rule_start: &str) -> bool {
    rule_start.contains("TZID=") || rule_start.ends_with('Z')
}

fn text_of(task: &Fields) -> Result<String, Failure> {
    serde_json::to_string(task).map_err(Failure::stopped)
}

#[cfg(test)]
#[path = "definition_tests.rs"]
mod tests;
