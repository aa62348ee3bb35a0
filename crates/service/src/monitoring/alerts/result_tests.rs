//! Rules on results see every success once, also across a change of the leader.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::{AttemptOutcome, Programs};
use escapement_domain::messages::event::Event;
use escapement_domain::monitoring::alert::AlertEvent;
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json;
use escapement_security::Role;
use serde_json::{Value, json};

use super::input::alert_rule;
use super::{AlertRule, ResultWatch};
use crate::Caller;
use crate::testing::{TestNode, caller};

const FULL: u64 = 4_000_000_000;
const SHRUNK: &str = "raised: `/bytes` was 20; the baseline is 4,000,000,000";
const RECOVERED: &str = "settled: `/bytes` was 4,000,000,000; the baseline is 4,000,000,000";
const NOTHING: [&str; 0] = [];

/// A node with one task and one rule.
struct Scene {
    node: TestNode,
    ada: Caller,
    task: TaskId,
    watch: ResultWatch,
    /// The alert events that the test has seen.
    seen: usize,
}

fn rule(mut fields: Value) -> AlertRule {
    fields["figure"] = "result".into();
    fields["pointer"] = "/bytes".into();
    fields["tasks"] = json!({ "names": ["dump"] });
    alert_rule(json::parse(fields.to_string().as_bytes()).expect("JSON")).expect("valid")
}

fn noop() -> Value {
    json!({ "action": { "type": "builtin", "operation": "noop" } })
}

impl Scene {
    async fn start(mut task: Value, fields: Value) -> Self {
        let node = TestNode::newest();
        node.worker(Programs::Any);
        let ada = caller("ada", "acme", &[Role::Admin]);
        task["name"] = "dump".into();
        task["trigger"] = json!({ "type": "manual" });
        let text = task.to_string();
        let tasks = node.service.task_service();
        let checked = tasks.check_new(&ada, json::parse(text.as_bytes()).expect("JSON"), "").expect("valid");
        let task = tasks.create_task(&ada, checked).await.expect("created").id;

        let scene = Self { node, ada, task, watch: ResultWatch::default(), seen: 0 };
        scene.put(fields).await;
        scene
    }

    async fn put(&self, fields: Value) {
        self.node.service.alert_service().put_alert(&self.ada, "size", rule(fields)).await.expect("saved");
    }

    async fn begin(&self) -> ExecutionId {
        self.node.advance(1_000);
        self.node
            .service
            .task_service()
            .start_job(&self.ada, self.task, None)
            .await
            .expect("started")
            .first
            .id
    }

    fn succeed(&self, execution: ExecutionId, result: &Value) {
        self.node
            .end(execution, AttemptOutcome::Succeeded(Some(Sealed::in_clear(result.to_string().into()))));
    }

    async fn dump(&self, sizes: &[u64]) {
        for bytes in sizes {
            self.succeed(self.begin().await, &json!({ "bytes": bytes }));
        }
    }

    /// Ends the running steps of a run, each with the size for its item.
    async fn end_steps(&self, run: ExecutionId, size: impl Fn(&str) -> u64) {
        self.node.service.await_applied_history().await.expect("folded");
        let tenant = self.node.service.tenant_number("acme").expect("a known tenant");
        for row in self.node.service.workflow_service().step_rows(tenant, run).expect("read") {
            if !row.status.is_final() {
                self.succeed(row.id, &json!({ "bytes": size(row.matrix_text().unwrap_or_default()) }));
            }
        }
    }

    /// Evaluates the rule, and returns the new alert events.
    async fn check(&mut self) -> Vec<String> {
        self.node.service.alert_service().check_results(&mut self.watch).await;
        self.node.service.await_applied_history().await.expect("folded");
        let tenant = self.node.service.tenant_number("acme").expect("a known tenant");
        let records = self.node.projections.events(tenant, 0, 10_000, None, None).expect("intact").records;
        let events = records.iter().filter_map(|record| match &record.event {
            Event::Alert(AlertEvent::Raised { finding, .. }) => Some(format!("raised: {}", finding.reason)),
            Event::Alert(AlertEvent::Settled { finding, .. }) => Some(format!("settled: {}", finding.reason)),
            _ => None,
        });
        let new: Vec<String> = events.skip(self.seen).collect();
        self.seen += new.len();
        new
    }

    async fn check_as_new_leader(&mut self) -> Vec<String> {
        self.watch = ResultWatch::default();
        self.check().await
    }
}

#[actix_web::test]
async fn a_later_result_hides_no_wrong_one_and_a_new_leader_repeats_no_alert() {
    let mut scene = Scene::start(noop(), json!({})).await;
    scene.dump(&[FULL, 20, FULL]).await;
    assert_eq!(scene.check().await, [SHRUNK, RECOVERED]);
    assert_eq!(scene.check_as_new_leader().await, NOTHING);

    scene.dump(&[20]).await;
    assert_eq!(scene.check_as_new_leader().await, [SHRUNK]);
    scene.dump(&[FULL]).await;
    assert_eq!(scene.check_as_new_leader().await, [RECOVERED]);

    let alerts = scene.node.service.alert_service();
    let range = (Timestamp(0), Timestamp(scene.node.service.now().0 + 1));
    let tested = alerts.try_alert(&scene.ada, &rule(json!({})), range).await.expect("tested");
    let lengths: Vec<u64> = tested.iter().map(|found| found.to.since(found.from).0).collect();
    assert_eq!(lengths, [1_000, 1_000]);
}

#[actix_web::test]
async fn a_wrong_value_becomes_usual_only_when_it_is_accepted() {
    let mut scene = Scene::start(noop(), json!({})).await;
    scene.dump(&[FULL, 20]).await;
    assert_eq!(scene.check().await, [SHRUNK]);
    scene.dump(&[20; 25]).await;
    assert_eq!(scene.check().await, NOTHING);
    scene.dump(&[FULL]).await;
    assert_eq!(scene.check().await, [RECOVERED]);
    scene.dump(&[FULL, 20]).await;
    assert_eq!(scene.check().await, [SHRUNK]);

    scene.put(json!({ "since": scene.node.service.now().to_string() })).await;
    scene.dump(&[21]).await;
    assert_eq!(scene.check_as_new_leader().await, ["settled: the rule was replaced"]);
}

#[actix_web::test]
async fn a_success_without_the_number_alerts_and_a_failure_changes_nothing() {
    let mut scene = Scene::start(noop(), json!({ "below": 10 })).await;
    scene.succeed(scene.begin().await, &json!({ "size": 20 }));
    scene.node.fail(scene.begin().await);
    assert_eq!(scene.check().await, ["raised: `/bytes` is missing, although the execution succeeded"]);

    scene.node.service.task_service().delete_task(&scene.ada, scene.task, None).await.expect("deleted");
    assert_eq!(scene.check().await, ["settled: the task was deleted, or the rule no longer selects it"]);
}

#[actix_web::test]
async fn each_item_of_a_step_has_its_own_baseline_and_a_missing_step_alerts() {
    let mut step = noop();
    step["matrix"] = json!({ "db": ["large", "small"] });
    let mut scene = Scene::start(json!({ "steps": { "dump": step } }), json!({ "step": "dump" })).await;
    for large in [FULL, 20] {
        scene.end_steps(scene.begin().await, |item| if item.contains("large") { large } else { 20 }).await;
    }
    let expected = "raised: `/bytes` of step `dump` (db=large) was 20; the baseline is 4,000,000,000";
    assert_eq!(scene.check().await, [expected]);

    scene.put(json!({ "step": "dupm" })).await;
    scene.end_steps(scene.begin().await, |_| FULL).await;
    let expected = "raised: `/bytes` of step `dupm` is missing: the run succeeded without that step";
    assert_eq!(scene.check().await, ["settled: the rule was replaced", expected]);
}

#[actix_web::test]
async fn an_alert_about_a_long_run_hides_no_short_one() {
    let mut scene = Scene::start(noop(), json!({})).await;
    let short =
        alert_rule(json::parse(br#"{"figure": "duration", "short": true, "limit": "3m"}"#).expect("JSON"))
            .expect("valid");
    scene.node.service.alert_service().put_alert(&scene.ada, "size", short).await.expect("saved");

    for seconds in [60, 60, 60, 200, 2, 2] {
        let execution = scene.begin().await;
        scene.node.advance(seconds * 1_000);
        scene.succeed(execution, &json!({}));
    }
    let mut events = scene.check().await;
    events.retain(|event| event.starts_with("raised"));
    let raised = ["3m20s; the maximum is 3m", "2s; the baseline is 1m"];
    assert_eq!(events, raised.map(|it| format!("raised: the duration was {it}")));
    assert_eq!(scene.check_as_new_leader().await, [""; 0]);
}
