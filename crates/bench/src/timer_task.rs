//! A task with timers, for the benchmarks that set and list them.

use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::{self, Stopwatch};
use serde::Deserialize;
use serde_json::{Value, json};

use super::load::{BULK_TIMEOUT, Load, PAGE, from_now};
use super::statistics::as_f64;

/// Timers per bulk request.
const BATCH: u64 = 5_000;
/// Minimum time until timers are due.
const LEAD_MIN: Duration = Duration::from_secs(3);
/// Assumed minimum rate of setting timers in bulk.
const SETS_PER_SECOND: u64 = 15_000;

/// The parameters of a timer: 50 bytes of JSON, which differ for each number.
pub(crate) fn parameters(number: u64) -> String {
    format!(r#"{{"customer":"customer-{number:08}","order":{}}}"#, 100_000_000 + number)
}

pub(crate) struct TimerTask<'a> {
    load: &'a Load,
    pub(crate) id: String,
}

#[derive(Deserialize)]
struct Page {
    items: Vec<ListedTimer>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct ListedTimer {
    key: String,
}

impl<'a> TimerTask<'a> {
    pub(crate) async fn create(load: &'a Load, action: Value) -> Result<Self, Failure> {
        let definition = json!({
            "name": format!("bench timers {}", system::fresh_id()),
            "trigger": { "type": "timer" },
            "parameters": { "customer": { "type": "string" }, "order": { "type": "integer" } },
            "action": action,
        });
        let request = Request::post(["api", "scheduled-tasks", ""]).with_fresh_key()?;
        let task = load.client().execute(&request.body(definition.to_string())).await?.json()?;
        let id = task["id"].as_str().ok_or_else(|| Failure::stopped("the created task has no id"))?;
        Ok(Self { load, id: id.to_owned() })
    }

    pub(crate) async fn create_noop(load: &'a Load) -> Result<Self, Failure> {
        Self::create(load, json!({ "type": "builtin", "operation": "noop" })).await
    }

    /// Sets `count` timers whose keys are their numbers. Returns timers per second.
    pub(crate) async fn set_all(&self, count: u64, at: impl Fn(u64) -> Timestamp) -> Result<f64, Failure> {
        let mut progress = Progress::new("setting timers");
        let watch = Stopwatch::start();
        let timer = |number| {
            format!(r#"{{"key":"{number:012}","at":"{}","parameters":{}}}"#, at(number), parameters(number))
        };
        for batch in 0..count.div_ceil(BATCH) {
            let end = count.min((batch + 1) * BATCH);
            let timers: Vec<String> = (batch * BATCH..end).map(timer).collect();
            let request = Request::post(["api", "scheduled-tasks", &self.id, "timers", "bulk"])
                .with_fresh_key()?
                .body(format!("[{}]", timers.join(",")))
                .timeout(BULK_TIMEOUT);
            self.load.client().execute(&request).await?;
            progress.show(end, count);
        }
        Ok(as_f64(count) / watch.elapsed().as_secs_f64())
    }

    /// Sets timers that are due from an instant soon after the last is set, and returns that instant. `at`
    /// receives it with a timer's number.
    pub(crate) async fn set_due_soon(
        &self,
        count: u64,
        at: impl Fn(Timestamp, u64) -> Timestamp,
    ) -> Result<Timestamp, Failure> {
        let first = from_now(LEAD_MIN + Duration::from_secs(count / SETS_PER_SECOND));
        self.set_all(count, |number| at(first, number)).await?;
        if system::now() >= first {
            return Err(Failure::stopped(
                "the timers were not all set before the first was due; nothing was measured",
            )
            .advise("run it again on an idle machine, or with fewer timers"));
        }
        Ok(first)
    }

    /// Visits the key of each pending timer; at most about twice as many as expected.
    pub(crate) async fn for_each_key(
        &self,
        expected: u64,
        mut visit: impl FnMut(String),
    ) -> Result<(), Failure> {
        let mut progress = Progress::new("timers read");
        let mut cursor: Option<String> = None;
        for pages in 0..expected * 2 / PAGE as u64 + 10 {
            progress.show(pages * PAGE as u64, expected);
            let request = Request::get(["api", "scheduled-tasks", &self.id, "timers"])
                .query("limit", Some(PAGE))
                .query("cursor", cursor.as_ref());
            let page: Page = serde_json::from_str(&self.load.client().execute(&request).await?.body)
                .map_err(|error| Failure::stopped(format!("cannot parse the timer list: {error}")))?;
            page.items.into_iter().for_each(|timer| visit(timer.key));
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_have_50_bytes() {
        assert_eq!([0, super::super::TASKS_MAX].map(|number| parameters(number).len()), [50, 50]);
    }
}
