//! Reports and alert rules on more executions than can be read individually.

use std::collections::BTreeSet;
use std::time::Instant;

use escapement_audit::fires::Range;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::Programs;
use escapement_domain::tenants::security::KeyLimits;
use escapement_formats::json;
use escapement_security::Role;

use super::compliance::EventTally;
use super::statistics::{Statistics, StatisticsQuery};
use super::{Report, ReportQuery};
use crate::Caller;
use crate::context::read_models::{ExecutionRow, RollupCollector};
use crate::testing::{NOW, TestNode, caller};

const DAY: Span = Span::hours(24);

struct Scene {
    node: TestNode,
    ada: Caller,
}

impl Scene {
    fn start() -> Self {
        let node = TestNode::newest();
        node.worker(Programs::Any);
        Self { node, ada: caller("ada", "acme", &[Role::Admin]) }
    }

    fn tenant(&self) -> TenantId {
        self.node.service.tenant_number("acme").expect("a known tenant")
    }

    async fn create(&self, name: &str, team: &str) -> TaskId {
        let text = format!(
            r#"{{"name":"{name}","labels":{{"team":"{team}"}},"trigger":{{"type":"manual"}},"action":{{"type":"builtin","operation":"noop"}}}}"#
        );
        let tasks = self.node.service.task_service();
        let checked = tasks.check_new(&self.ada, json::parse(text.as_bytes()).expect("JSON"), "");
        tasks.create_task(&self.ada, checked.expect("valid")).await.expect("created").id
    }

    async fn run(&self, task: TaskId) -> ExecutionId {
        self.node.service.task_service().start_job(&self.ada, task, None).await.expect("started").first.id
    }

    /// Two tasks with 300 executions in 10 minutes, enough for rollups. Every tenth execution fails.
    async fn run_many(&self) -> [TaskId; 2] {
        let tasks = [self.create("tests", "qa").await, self.create("backup", "ops").await];
        for place in 0..300 {
            let run = self.run(tasks[place % 2]).await;
            self.node.advance(1_000 + place as i64);
            if place % 10 == 0 { self.node.fail(run) } else { self.node.succeed(run) }
        }
        tasks
    }

    /// Asserts that rollups give the same statistics as counting each execution, and returns them.
    async fn compare(&self, label: Option<&str>) -> Statistics {
        let from = NOW.floor(DAY);
        let label = label.map(|team| ("team".to_owned(), Some(team.to_owned())));
        let step = Some(Span::hours(1));
        let query = StatisticsQuery { from, to: from.plus(DAY), step, task: None, label, tasks: None };
        let reports = self.node.service.report_service();
        let exact = reports.statistics(&self.ada, &query).await.expect("counted").expect("few");
        for pass in ["built", "stored"] {
            let summed = reports.sum_rollups(&self.ada, self.tenant(), &query, None).await.expect("summed");
            assert_eq!(summed, exact, "{pass}");
        }
        exact
    }

    /// Stores the 30 days before today, in which 100 tasks ran every second. The first task always failed.
    async fn store_a_month(&self) -> (Timestamp, Timestamp) {
        let mut tasks = Vec::new();
        for place in 0..100 {
            tasks.push(self.create(&format!("task-{place}"), if place < 10 { "qa" } else { "ops" }).await);
        }
        let run = self.run(tasks[0]).await;
        self.node.succeed(run);
        self.node.projections.wait_folded(self.node.replica.applied()).await.expect("folded");
        let model = self.node.projections.execution(self.tenant(), run).expect("memory").expect("folded");
        let mut row = ExecutionRow::clone(&model);
        let mut quarter = RollupCollector::by_task(None);
        let start = NOW.minus(DAY);
        for task in &tasks {
            row.task = *task;
            row.status = if *task == tasks[0] { Status::Failed } else { Status::Succeeded };
            for second in 0..900 {
                row.started_at = Some(start);
                row.finished_at = Some(start.plus(Span(100 + 100 * (second % 9))));
                quarter.add(&row);
            }
        }
        let month = (NOW.floor(DAY).minus(Span::hours(30 * 24)), NOW.floor(DAY));
        self.node.projections.store_synthetic_days(self.tenant(), month, &quarter).expect("memory");
        month
    }
}

#[actix_web::test]
async fn rollups_match_exact_counts_and_follow_an_execution_that_ends_later() {
    let scene = Scene::start();
    let [tests, _] = scene.run_many().await;
    let late = scene.run(tests).await;
    assert_eq!(scene.compare(None).await.total.failed(), 30);
    assert_eq!(scene.compare(Some("qa")).await.total.count(), 151);
    scene.node.fail(late);
    assert_eq!(scene.compare(None).await.total.failed(), 31);

    scene.node.projections.synced(scene.node.replica.applied()).await.expect("written");
    let models = &scene.node.service.deps.read_models;
    let has_more = |limit| {
        models.has_more_executions(scene.tenant(), &BTreeSet::from([tests]), (NOW, NOW.plus(DAY)), limit)
    };
    assert_eq!([150, 151].map(|limit| has_more(limit).expect("memory")), [true, false]);
}

#[actix_web::test]
async fn digests_give_the_same_compliance_data_as_reading_every_event() {
    let scene = Scene::start();
    scene.run_many().await;
    scene.node.projections.wait_folded(scene.node.replica.applied()).await.expect("folded");
    let range = Range { from: NOW.plus(Span::seconds(50)), to: NOW.plus(Span::seconds(250)) };
    let tally = async |stride| {
        let mut tally = EventTally::new(range);
        scene
            .node
            .service
            .report_service()
            .tally_events(scene.tenant(), &mut tally, stride)
            .await
            .expect("read");
        (tally.actions, tally.chain)
    };
    let exact = tally(None).await;
    assert!(!exact.0.is_empty() && exact.1.events > 900 && exact.1.broken_at.is_none(), "{exact:?}");
    assert_eq!(tally(Some(64)).await, exact, "built");
    assert_eq!(tally(Some(64)).await, exact, "stored");
    let digest = scene.node.projections.event_digest(scene.tenant(), 64, 64).await.expect("memory");
    assert_eq!(digest.map(|digest| digest.last.sequence), Some(128));
}

#[actix_web::test]
#[allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "the manual's timings come from this test"
)]
async fn a_month_at_100_executions_a_second_is_reported_and_backtested() {
    let scene = Scene::start();
    let (from, to) = scene.store_a_month().await;
    let service = &scene.node.service;
    let query =
        ReportQuery { to, period: to.since(from), label: None, compliance: true, objective: Some(990) };
    let started = Instant::now();
    let report = Report::make(service, &scene.ada, query.clone()).await.expect("a report");
    println!("report: {:?}", started.elapsed());
    assert_eq!(report.title(), "acme: 99.0 % of 259200000 executions succeeded");
    assert!(report.text().contains("task-0: 0.0 % of 2592000 executions succeeded"), "{}", report.text());
    assert_eq!(report.table().lines().count(), 101);
    assert!(report.page().contains("8553600 succeeded, 86400 failed"));

    let mut key = scene.ada.clone();
    key.principal.limits = Some(KeyLimits { labels: vec!["team=qa".into()], ..KeyLimits::default() }.into());
    let started = Instant::now();
    let report =
        Report::make(service, &key, ReportQuery { compliance: false, ..query }).await.expect("a report");
    println!("report for a limited key: {:?}", started.elapsed());
    assert_eq!(report.title(), "acme: 90.0 % of 25920000 executions succeeded");

    for (rule, findings, reason) in [
        (r#"{"figure":"failure_rate","limit":0.005}"#, 1, "1.0 % of 360000 executions failed in the last 1h"),
        (r#"{"figure":"failure_rate","limit":0.05,"tasks":{"labels":{"team":"qa"}}}"#, 1, "10.0 % of 36000"),
        (r#"{"figure":"duration","limit":"400ms"}"#, 1, "median duration of 356400 executions was 503ms"),
        (r#"{"figure":"duration"}"#, 0, ""),
        (r#"{"figure":"running_time","limit":"800ms","tasks":{"names":["task-7"]}}"#, 30, "ran for 900ms"),
    ] {
        let parsed =
            crate::monitoring::alerts::input::alert_rule(json::parse(rule.as_bytes()).expect("JSON"))
                .expect("valid");
        let started = Instant::now();
        let range = (from.plus(Span::hours(1)), to);
        let found = service.alert_service().try_alert(&scene.ada, &parsed, range).await.expect("tested");
        println!("{rule}: {:?}", started.elapsed());
        assert_eq!(found.len(), findings, "{rule}");
        assert!(
            found.iter().all(|found| found.finding.reason.starts_with(reason)),
            "{rule}: {:?}",
            found.first()
        );
    }

    let rule = json::parse(br#"{"figure":"failure_rate","limit":0.005,"over":"24h"}"#).expect("JSON");
    let rule = crate::monitoring::alerts::input::alert_rule(rule).expect("valid");
    let alerts = service.alert_service();
    alerts.put_alert(&scene.ada, "failures", rule).await.expect("saved");
    alerts.check_alert("acme", "failures").await.expect("evaluated");
    let reason = alerts.current_alert_reason("acme", "failures", None).await.expect("raised");
    assert!(reason.starts_with("1.0 % of 4320000 executions failed"), "{reason}");
}

#[actix_web::test]
async fn two_periods_that_are_read_at_once_have_their_own_verdicts() {
    let scene = Scene::start();
    let service = &scene.node.service;
    let anchor = NOW.plus(Span::hours(1));
    let text = format!(
        r#"{{"name":"sync","overlap":"allow","trigger":{{"type":"interval","every":"6h","anchor":"{anchor}"}},"action":{{"type":"builtin","operation":"noop"}}}}"#
    );
    let checked =
        service.task_service().check_new(&scene.ada, json::parse(text.as_bytes()).expect("JSON"), "");
    service.task_service().create_task(&scene.ada, checked.expect("valid")).await.expect("created");
    // After an outage of a day, the occurrences at 1, 7 and 13 hours are missing.
    scene.node.advance(24 * 3_600_000);
    scene.node.settle();
    scene.node.projections.wait_folded(scene.node.replica.applied()).await.expect("folded");

    let reports = service.report_service();
    let previous = (NOW, NOW.plus(Span::hours(8)));
    let period = (previous.1, NOW.plus(Span::hours(16)));
    let (verdicts, before) =
        reports.compare_verdicts(&scene.ada, period, previous, None).await.expect("counted");

    assert!(before.due() > verdicts.total.due(), "{before:?} {verdicts:?}");
    assert_eq!(verdicts.tasks, reports.verdicts(&scene.ada, period, None).await.expect("counted").tasks);
    assert_eq!(before, reports.verdicts(&scene.ada, previous, None).await.expect("counted").total);
}

#[test]
fn a_report_shows_times_to_the_minute() {
    assert_eq!(crate::context::wording::format_time(Timestamp(61_234)), "1970-01-01 00:01 UTC");
}
