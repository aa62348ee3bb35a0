//! Command-line options for the common parts of a task definition, so that most tasks need no JSON.
//!
//! Does not contain: validation, which the node does. Options are only mapped to API fields.

use std::collections::BTreeMap;

use clap::Args;
use escapement_client::client::Client;
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::zone::Zone;
use escapement_domain::task::definition::Definition;
use escapement_domain::timestamp::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::host_options::HostOptions;
use super::task_ref::TaskRef;
use crate::arguments::completion::task_names;
use crate::arguments::time_input::parse_upcoming_in;

/// The queue for monitored jobs, which no worker serves.
const PINGS: &str = escapement_domain::monitor::QUEUE;
/// Default time within which a monitored job must report its start.
const GRACE: &str = "10m";
/// The triggers that have a time zone.
const ZONED: [&str; 2] = ["cron", "rrule"];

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
    /// IANA time zone of --cron and --rrule (UTC by default) or --at (the local zone by default)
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
    /// HTTP request body; sent as JSON if it is valid JSON
    #[arg(long, value_name = "TEXT", help_heading = "What it does")]
    data: Option<String>,
    /// Run this command line with /bin/sh
    #[arg(long, value_name = "COMMAND", group = "action", help_heading = "What it does")]
    shell: Option<String>,
    /// Working directory of the program: an absolute path, or ~ for its home; `none` restores the temporary one
    #[arg(long, value_name = "PATH", help_heading = "What it does")]
    directory: Option<String>,
    /// An environment variable of the program; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_label, help_heading = "What it does")]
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
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_label)]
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

fn parse_label(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected name=value")?;
    Ok((name.to_owned(), value.to_owned()))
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
        self.timeout_warning(task).into_iter().for_each(note);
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

    /// Warns of a monitor's `--timeout` that equals the default, which the node cannot tell from none.
    fn timeout_warning(&self, task: &Fields) -> Option<&'static str> {
        let is_default =
            |text: &str| escapement_formats::duration::parse(text).ok() == Some(Definition::TIMEOUT);
        let queue: String = task.read::<Fields>("action")?.read("queue")?;
        let grace: String = task.read("queue_timeout")?;
        (queue == PINGS && is_default(self.timeout.as_deref()?) && !is_default(&grace)).then_some(
            "warning: --timeout 5m is the default, so the grace period limits this monitor's runs; \
             use another value, such as 301s",
        )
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
        self.prepare_zoned_trigger(task);
        given.iter().for_each(|trigger| task.merge("trigger", trigger));
        let zone = self.timezone.as_ref().filter(|_| at.is_none());
        for (value, kinds, field, misplaced) in [
            (zone, &ZONED[..], "timezone", "--timezone requires --cron, --rrule or --at"),
            (self.start.as_ref(), &["rrule"][..], "start", "--start requires --rrule"),
            (self.condition.as_ref(), &["after"][..], "condition", "--condition requires --after"),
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
        let (kind, rule) = match (&self.cron, &self.rrule) {
            (Some(_), _) => ("cron", String::new()),
            (None, Some(rule)) => ("rrule", rule.to_ascii_uppercase()),
            (None, None) => return,
        };
        let Some(before) = task.kind("trigger").filter(|kind| ZONED.contains(&kind.as_str())) else { return };
        let start = rule.split_whitespace().find(|word| word.starts_with("DTSTART"));
        task.within("trigger", |trigger| {
            trigger.0.retain(|name, _| match name.as_str() {
                "timezone" => !start.is_some_and(|start| start.contains("TZID=") || start.ends_with('Z')),
                "start" if start.is_some() => false,
                other => other == "dst" || before == kind,
            });
            trigger.set("type", &kind);
        });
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
        if let Some(action) = self.action() {
            // A process action has either `shell`, or `program` and `args`.
            task.within("action", |present| {
                present.0.retain(|name, _| !matches!(name.as_str(), "shell" | "program" | "args"));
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
        if self.directory.is_some() || !self.env.is_empty() || !self.unset_env.is_empty() {
            if task.kind("action").as_deref() != Some("process") {
                return Err(Failure::Usage(
                    "--directory, --env and --unset-env require --shell or a program".into(),
                ));
            }
            task.within("action", |process| self.put_into_process(process));
        }
        let queue = task.read::<Fields>("action").and_then(|action| action.read::<String>("queue"));
        match &self.grace {
            Some(grace) if queue.as_deref() == Some(PINGS) => task.set("queue_timeout", grace),
            Some(_) => return Err(Failure::Usage("--grace requires --monitor".into())),
            None if self.pinged && task.read::<String>("queue_timeout").is_none() => {
                task.set("queue_timeout", &GRACE);
            }
            None => {}
        }
        Ok(())
    }

    fn action(&self) -> Option<Value> {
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

    fn put_into_process(&self, process: &mut Fields) {
        match self.directory.as_deref() {
            Some("none") => drop(process.0.remove("directory")),
            Some(directory) => process.set("directory", &directory),
            None => {}
        }
        if !self.env.is_empty() || !self.unset_env.is_empty() {
            process.within("env", |env| {
                env.0.retain(|name, _| !self.unset_env.contains(name));
                self.env.iter().for_each(|(name, value)| env.set(name, value));
            });
        }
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
                Ok(json) => call.set("body", &json),
                Err(_) => call.set("body", data),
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
            let missing = "an action is required: --url URL, --shell LINE, --queue NAME, --monitor, or -- PROGRAM ARGUMENTS";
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
}

fn text_of(task: &Fields) -> Result<String, Failure> {
    serde_json::to_string(task).map_err(Failure::stopped)
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;

    /// A trigger or an action after some options.
    fn changed(part: &str, present: &Value, options: &[&str]) -> Result<Value, Failure> {
        let command = DefinitionOptions::augment_args(Command::new("update").no_binary_name(true));
        let matches = command.try_get_matches_from(options).expect("understood");
        let options = DefinitionOptions::from_arg_matches(&matches).expect("understood");
        let mut task = Fields::default();
        task.set(part, present);
        options.put_trigger(&mut task, &options.after.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        options.put_action(&mut task)?;
        options.put_hosts(&mut task)?;
        options.put_durations(&mut task);
        Ok(task.read(part).unwrap_or_default())
    }

    #[track_caller]
    fn check(part: &str, present: &Value, options: &[&str], field: &str, value: Value) {
        let mut expected = present.clone();
        expected[field] = value;
        assert_eq!(changed(part, present, options).expect("accepted"), expected, "{options:?}");
    }

    #[test]
    fn an_option_changes_its_own_field_and_no_other() {
        let call =
            json!({ "type": "http", "method": "PUT", "url": "a", "headers": { "A": "1" }, "body": [1] });
        check("action", &call, &["--url", "b"], "url", json!("b"));
        check("action", &call, &["--data", "{}"], "body", json!({}));
        check("action", &call, &["--header", "B: 2"], "headers", json!({ "A": "1", "B": "2" }));
        let program =
            json!({ "type": "process", "program": "/a", "args": [], "env": { "A": "1" }, "user": "u" });
        check("action", &program, &["--", "/b"], "program", json!("/b"));
        check("action", &program, &["--unset-env", "A"], "env", json!({}));
        check("action", &program, &["--directory", "/srv"], "directory", json!("/srv"));
        check("action", &program, &["--env", "B=x=2"], "env", json!({ "A": "1", "B": "x=2" }));
        let shell = json!({ "type": "process", "shell": "b", "env": { "A": "1" }, "user": "u" });
        assert_eq!(changed("action", &program, &["--shell", "b"]).expect("accepted"), shell);
        let queue = json!({ "type": "queue", "queue": "a", "payload": 7 });
        check("action", &queue, &["--queue", "b"], "queue", json!("b"));
        let cron =
            json!({ "type": "cron", "expression": "a", "timezone": "Asia/Tokyo", "dst": { "gap": "skip" } });
        check("trigger", &cron, &["--cron", "b"], "expression", json!("b"));
        check("trigger", &cron, &["--timezone", "UTC"], "timezone", json!("UTC"));
        let event = json!({ "type": "event", "name": "a", "filter": { "/branch": "main" } });
        check("trigger", &event, &["--on-event", "b"], "name", json!("b"));
        let after = json!({ "type": "after", "tasks": ["a"], "condition": "any_failed" });
        check("trigger", &after, &["--after", "b"], "tasks", json!(["b"]));
        check("trigger", &after, &["--condition", "all_done"], "condition", json!("all_done"));
    }

    #[test]
    fn a_rule_keeps_the_zone_and_the_start_unless_it_has_its_own() {
        let rule = json!({ "type": "rrule", "rule": "a", "start": "s", "timezone": "Asia/Tokyo" });
        check("trigger", &rule, &["--rrule", "b"], "rule", json!("b"));
        check("trigger", &rule, &["--start", "t"], "start", json!("t"));
        check("trigger", &rule, &["--timezone", "UTC"], "timezone", json!("UTC"));
        let pasted = "DTSTART;TZID=Europe/Paris:20270101T090000\nRRULE:FREQ=DAILY";
        let found = changed("trigger", &rule, &["--rrule", pasted]).expect("accepted");
        assert_eq!(found, json!({ "type": "rrule", "rule": pasted }));
        let cron = changed("trigger", &rule, &["--cron", "c"]).expect("accepted");
        assert_eq!(cron, json!({ "type": "cron", "expression": "c", "timezone": "Asia/Tokyo" }));
        assert_eq!(changed("trigger", &cron, &["--rrule", "a", "--start", "s"]).expect("accepted"), rule);
        assert!(matches!(changed("trigger", &cron, &["--start", "s"]), Err(Failure::Usage(_))));
    }

    #[test]
    fn hosts_and_lost_after_are_changed_kept_and_removed() {
        let hosts = json!({ "match": {}, "names": ["a"], "run": "one", "if_offline": "skip" });
        check("hosts", &hosts, &["--on", "b"], "names", json!(["b"]));
        check("hosts", &hosts, &["--on-each", "a"], "run", json!("each"));
        assert_eq!(changed("hosts", &hosts, &["--lost-after", "1m"]).expect("accepted"), hosts);
        assert_eq!(changed("hosts", &hosts, &["--on", "none"]).expect("accepted"), Value::Null);
        for (typed, expected) in [("1m", json!("1m")), ("none", Value::Null)] {
            assert_eq!(
                changed("lost_after", &json!("5s"), &["--lost-after", typed]).expect("accepted"),
                expected
            );
        }
    }

    #[test]
    fn offline_is_changed_and_removed() {
        for (typed, expected) in [("2h", json!("2h")), ("none", Value::Null)] {
            assert_eq!(changed("offline", &json!("1h"), &["--offline", typed]).expect("accepted"), expected);
        }
    }

    #[test]
    fn an_action_of_another_type_keeps_nothing() {
        let program = json!({ "type": "process", "program": "/a", "env": {} });
        let call = changed("action", &program, &["--url", "b"]).expect("accepted");
        assert_eq!(call, json!({ "type": "http", "method": "GET", "url": "b" }));
        assert_eq!(changed("action", &call, &["--data", "1"]).expect("accepted")["method"], "POST");
    }

    #[test]
    fn a_typed_date_is_read_in_the_zone_that_is_named() {
        let manual = json!({ "type": "manual" });
        let once = changed("trigger", &manual, &["--at", "2099-01-01", "--timezone", "Asia/Tokyo"]);
        assert_eq!(once.expect("accepted"), json!({ "type": "once", "at": "2098-12-31T15:00:00.000Z" }));
        let wrong: [&[&str]; 5] = [
            &["--directory", "/"],
            &["--at", "soon"],
            &["--at", "8:00", "--timezone", "Mars"],
            &["--condition", "x"],
            &["--grace", "1m"],
        ];
        for options in wrong {
            assert!(matches!(changed("trigger", &manual, options), Err(Failure::Usage(_))), "{options:?}");
        }
    }
}
