//! Tracing: one trace covers a request or an occurrence, through the Raft log to the target.

use std::collections::BTreeMap;

use serde_json::json;

use crate::harness::api::text;
use crate::harness::collector::{Collector, Span};
use crate::harness::definitions::{await_count, await_status, call, due_in, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, queued, succeed};
use crate::harness::target::Target;
use crate::harness::wait::eventually;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

fn traced_by(collector: &Collector) -> Development {
    Development::start_as(|mut command| {
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url());
        command
    })
}

/// Waits for `count` spans of a trace, and returns them ordered by depth and start time.
#[track_caller]
fn spans(collector: &Collector, trace: &str, count: usize) -> Vec<Span> {
    let mut found = eventually(&format!("{count} spans of {trace} are there"), || {
        Some(collector.trace(trace)).filter(|found| found.len() >= count)
    });
    assert_eq!(found.len(), count, "{found:#?}");
    let parents: BTreeMap<_, _> = found.iter().map(|span| (span.id.clone(), span.parent.clone())).collect();
    let depth =
        |span: &Span| std::iter::successors(parents.get(&span.id), |parent| parents.get(*parent)).count();
    found.sort_by_key(|span| (depth(span), span.began));
    found
}

#[test]
fn one_trace_leads_from_the_request_to_each_call_of_the_target() {
    let collector = Collector::start(200);
    let target = Target::start();
    let development = traced_by(&collector);
    let api = development.api();
    let retried = json!({ "retry": { "max_attempts": 2, "initial_delay": "10ms", "jitter": 0 } });
    let task = api.create_id(&with(call("traced", &manual(), &target.url("/fail/1")), retried));
    let parent = format!("00-{TRACE}-00f067aa0ba902b7-01");
    let path = format!("/api/scheduled-tasks/{task}/run");
    let id = text(&api.send("POST", &path, &[("traceparent", &parent)], None).expect(202), "id");
    await_status(&api, &id, "succeeded");

    let found = spans(&collector, TRACE, 7);
    let names: Vec<&str> = found.iter().map(|span| span.name.as_str()).collect();
    let request = "POST /api/scheduled-tasks/{id}/run";
    assert_eq!(names, [request, "commit", "execution", "attempt", "attempt", "POST", "POST"]);
    let parents: Vec<&str> = found.iter().map(|span| span.parent.as_str()).collect();
    let of = |place: usize| found[place].id.as_str();
    assert_eq!(parents, ["00f067aa0ba902b7", of(0), of(1), of(2), of(2), of(3), of(4)]);
    let failed: Vec<bool> = found.iter().map(|span| span.failed).collect();
    assert_eq!(failed, [false, false, false, true, false, true, false]);
    assert!(found.iter().all(|span| span.began > 0 && span.ended >= span.began), "{found:#?}");
    for (call, span) in target.calls().iter().zip([of(5), of(6)]) {
        assert_eq!(call.header("traceparent"), format!("00-{TRACE}-{span}-01"));
    }
    assert_eq!(found[2].attributes["escapement.task.name"], "traced");
    assert_eq!(found[2].attributes["escapement.execution.id"], id);
    assert_eq!(found[5].attributes["http.response.status_code"], "500");
    assert_eq!(found[0].resource["service.name"], "escapement");
    assert_eq!(found[0].resource["service.instance.id"], "node-1");
}

#[test]
fn a_scheduled_execution_has_its_own_trace_that_starts_when_it_was_due() {
    let collector = Collector::start(200);
    let development = traced_by(&collector);
    let api = development.api();
    let task = api.create_id(&script("due", &due_in(500), "exit 0"));
    let ended = await_count(&api, &task, "succeeded", 1).remove(0);
    let found = spans(&collector, &text(&ended, "id").replace('-', ""), 3);
    let names: Vec<&str> = found.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["execution", "attempt", "program"]);
    assert_eq!(found[0].parent, "");
    let due = crate::harness::wait::millis(&ended["scheduled_at"]);
    assert_eq!(i64::try_from(found[0].began / 1_000_000), Ok(due));
}

#[test]
fn an_attempt_on_an_external_worker_is_traced() {
    let collector = Collector::start(200);
    let development = traced_by(&collector);
    let api = development.api();
    let task = api.create_id(&queued("outside", "traced"));
    let id = run(&api, &task);
    let leased = lease(&api, "traced", &json!({ "worker": "w-1", "wait": "10s" })).remove(0);
    succeed(&api, &leased);
    let trace = text(&await_status(&api, &id, "succeeded"), "correlation_id");
    let found = spans(&collector, &trace, 4);
    assert_eq!(found[3].name, "attempt");
    assert_eq!(text(&leased, "traceparent"), format!("00-{trace}-{}-01", found[3].id));
    assert_eq!(found[3].attributes["escapement.worker"], "worker w-1");
}

#[test]
fn a_collector_that_rejects_spans_does_not_affect_the_node() {
    let collector = Collector::start(400);
    let development = traced_by(&collector);
    let api = development.api();
    let task = api.create_id(&script("untold", &manual(), "exit 0"));
    await_status(&api, &run(&api, &task), "succeeded");
    let dropped = eventually("the spans are dropped, and counted", || {
        let metrics = api.send("GET", "/metrics", &[], None).body;
        metrics.lines().find_map(|line| {
            line.strip_prefix("escapement_spans_total{fate=\"dropped\"} ")?.parse::<u64>().ok()
        })
    });
    assert!(dropped > 0);
}
