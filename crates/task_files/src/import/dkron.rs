//! Imports Dkron jobs, in the format of Dkron's API.

mod http;
mod shell;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use escapement_base::limits::TIMEOUT_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_formats::json::shown;
use serde_json::{Value, json};

use super::job_fields::{FormerNames, attempts, capped, go_duration, labels};
use super::robfig::{self, Dialect};
use super::source_tree::{Content, Entry, Node, Refusal};
use super::source_yaml::for_each_document;
use super::{Conversion, ConvertedTask, SourceFile, UNLIMITED, put};

/// Fields that Dkron computes.
const COMPUTED: [&str; 8] =
    ["id", "success_count", "error_count", "last_success", "last_error", "status", "next", "dependent_jobs"];
const HTTP_TIMEOUT: &str = "30s";
/// For each field of a schedule, the lowest value and the number of values that `~` can stand for.
const HASH_RANGES: [(u64, u64); 6] = [(0, 60), (0, 60), (0, 24), (1, 28), (1, 12), (0, 7)];

/// Converts the jobs in JSON or YAML files to tasks. `zone` is the time zone of the Dkron server.
#[must_use]
pub fn convert_dkron(files: &[SourceFile], zone: &str) -> Conversion {
    let mut conversion = Conversion::default();
    let mut importer = Importer { zone, ..Importer::default() };
    for file in files {
        importer.former_names = FormerNames::default();
        for_each_document(file, &mut conversion, |jobs, conversion| {
            importer.document(jobs, &file.path, conversion);
        });
    }
    importer.finish(conversion)
}

#[derive(Default)]
struct Importer<'a> {
    zone: &'a str,
    former_names: FormerNames,
    /// The names of the jobs that were not imported.
    refused: BTreeSet<String>,
}

impl Importer<'_> {
    fn document(&mut self, document: &Node, file: &str, conversion: &mut Conversion) {
        let jobs = match &document.content {
            Content::List(jobs) => jobs.as_slice(),
            _ => std::slice::from_ref(document),
        };
        for node in jobs {
            let name = node.entry().get("name").text().unwrap_or("job");
            match task(node.entry(), name, self.zone) {
                Ok(definition) => {
                    node.report(file, name, conversion);
                    let former_name = Some(self.former_names.assign(name));
                    conversion.add(ConvertedTask { at: node.location(file), definition, former_name });
                }
                Err(refusal) => {
                    refusal.report(file, &format!("`{}`", shown(name)), conversion);
                    self.refused.insert(name.to_owned());
                }
            }
        }
    }

    /// Removes the descendants of refused jobs, which could never run, and reports missing parents.
    fn finish(mut self, mut conversion: Conversion) -> Conversion {
        let name = |task: &ConvertedTask| task.definition["name"].as_str().unwrap_or_default().to_owned();
        let parent =
            |task: &ConvertedTask| task.definition["trigger"]["tasks"][0].as_str().map(str::to_owned);
        let imported: BTreeSet<String> = conversion.tasks.iter().map(name).collect();
        self.refused.retain(|name| !imported.contains(name));
        while let Some(index) = conversion
            .tasks
            .iter()
            .position(|task| parent(task).is_some_and(|parent| self.refused.contains(&parent)))
        {
            let orphan = conversion.tasks.remove(index);
            let text = format!("`{}` is not imported: its parent job was left out", shown(&name(&orphan)));
            conversion.not_converted(&orphan.at, text);
            self.refused.insert(name(&orphan));
        }
        let missing = conversion.tasks.iter().filter_map(|task| {
            let parent = parent(task).filter(|parent| !imported.contains(parent))?;
            let (name, parent) = (shown(&name(task)), shown(&parent));
            Some((
                task.at.clone(),
                format!("{name}: the parent job `{parent}` is not in the input, and must exist as a task"),
            ))
        });
        for (at, text) in missing.collect::<Vec<_>>() {
            conversion.advise(&at, text);
        }
        conversion
    }
}

fn task(job: Entry<'_>, name: &str, zone: &str) -> Result<Value, Refusal> {
    let (executor, settings) = (job.get("executor"), job.get("executor_config"));
    let (action, default_timeout) = match executor.text() {
        Some("shell") => (shell::action(settings, name)?, UNLIMITED),
        Some("http") => (http::action(executor, settings)?, HTTP_TIMEOUT),
        Some(other) => {
            let reason = format!("executor `{}` is not supported; only `shell` and `http` are", shown(other));
            return Err(executor.refusal(reason));
        }
        None => return Err(executor.refusal("it has no `executor`")),
    };
    let overlap = job.get("concurrency").parsed("allow or forbid", |policy| match policy {
        "allow" => Some("allow"),
        "forbid" => Some("skip"),
        _ => None,
    });
    let mut task = json!({
        "name": name,
        "trigger": trigger(job, name, zone)?,
        "action": action,
        "timeout": timeout(settings.get("timeout")).unwrap_or_else(|| default_timeout.into()),
        "overlap": overlap.unwrap_or("allow"),
        // Dkron does not catch up on missed occurrences.
        "misfire": { "policy": "skip" },
        "retry": { "max_attempts": attempts(job.get("retries"), 0) },
    });
    put(&mut task, "description", json!(job.get("displayname").text()));
    let owner = Some(("owner", job.get("owner"))).filter(|(_, owner)| owner.is_set());
    put(&mut task, "labels", labels(job.get("metadata").fields().chain(owner)));
    for (key, field) in [("starts_at", "start_at"), ("expires_at", "end_at")] {
        if matches!(task["trigger"]["type"].as_str(), Some("after" | "manual")) {
            job.get(key).omit("it can limit only a task that has a schedule");
            continue;
        }
        let time = job
            .get(key)
            .parsed("an RFC 3339 time from 1970 on", |text| Timestamp::parse(text).ok().map(|_| text));
        put(&mut task, field, json!(time));
    }
    if job.get("disabled").boolean() == Some(true) {
        task["state"] = json!("paused");
    }
    for key in COMPUTED {
        job.get(key).accept();
    }
    if job.get("ephemeral").boolean() == Some(true) {
        job.get("ephemeral").omit("the task is not deleted after its first success");
    }
    job.get("tags").omit("the task runs once, on any node that can run it");
    job.get("owner_email").omit("add a notification to the task");
    if job.get("processors").is_set() {
        job.get("processors").omit("output is stored with the execution");
    }
    Ok(task)
}

/// A bare number means seconds, and zero means no limit.
fn timeout(source: Entry<'_>) -> Option<String> {
    let span =
        source.parsed("a duration", |text| go_duration(text).or_else(|| go_duration(&format!("{text}s"))))?;
    Some(if span == Span::ZERO { UNLIMITED.into() } else { capped(span, TIMEOUT_MAX, source) })
}

fn trigger(job: Entry<'_>, name: &str, server_zone: &str) -> Result<Value, Refusal> {
    let (source, time_zone) = (job.get("schedule"), job.get("timezone"));
    let (written, named) = (source.text().unwrap_or_default(), time_zone.text());
    if let Some(parent) = job.get("parent_job").text() {
        if written != "@manually" {
            source.omit_harmless("Dkron ignores the schedule of a job that has a parent");
        }
        return Ok(json!({ "type": "after", "tasks": [parent] }));
    }
    let (prefix, schedule) = robfig::split_zone(written);
    if matches!(schedule, "" | "@manually") {
        return Ok(json!({ "type": "manual" }));
    }
    if let Some(at) = schedule.strip_prefix("@at ") {
        Timestamp::parse(at).map_err(|_| source.refusal("`@at` needs an RFC 3339 time from 1970 on"))?;
        return Ok(json!({ "type": "once", "at": at }));
    }
    let is_descriptor = schedule.starts_with('@');
    let zone = prefix.or(named.filter(|_| !is_descriptor)).unwrap_or(server_zone);
    let schedule =
        if schedule == "@minutely" { "0 * * * * *".into() } else { replace_hashes(schedule, name) };
    let trigger = robfig::trigger(&schedule, zone, Dialect::Dkron, source);
    if trigger["type"] == "cron" && named.is_some_and(|named| named != zone) {
        time_zone
            .omit_harmless(&format!("Dkron ignores it for this schedule, which runs in {}", shown(zone)));
    }
    Ok(trigger)
}

/// Replaces `~` with the value that Dkron derives from the job's name, so that the job keeps its times.
fn replace_hashes(schedule: &str, name: &str) -> String {
    let hash: u64 = name.chars().map(u64::from).sum();
    let fields = schedule.split_whitespace().zip(HASH_RANGES.into_iter().cycle());
    let fields = fields.map(|(field, (low, count))| field.replace('~', &(low + hash % count).to_string()));
    fields.collect::<Vec<_>>().join(" ")
}
