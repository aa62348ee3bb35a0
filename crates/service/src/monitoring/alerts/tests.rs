//! The text of an alert follows its metric until the alert is resolved.

use escapement_actors::disk_space::Level;
use escapement_actors::ports::DiskUse;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, NodeId, TaskId};
use escapement_domain::hosts::{AgentReport, AgentRequest};
use escapement_domain::messages::command::{Programs, Request, WorkerCapabilities};
use escapement_domain::messages::event::Event;
use escapement_domain::monitoring::alert::AlertEvent;
use escapement_executor::WORKSPACES_FACT;
use escapement_formats::json;
use escapement_security::Role;

use crate::context::cluster::DiskStatus;
use crate::testing::{TestNode, caller};
use crate::{Caller, ServiceError};

/// A node with one task, and at most one rule.
struct Scene {
    node: TestNode,
    ada: Caller,
    task: TaskId,
}

impl Scene {
    async fn start() -> Self {
        let node = TestNode::newest();
        node.worker(Programs::Any);
        let ada = caller("ada", "acme", &[Role::Admin]);
        let text =
            br#"{"name":"job","trigger":{"type":"manual"},"action":{"type":"builtin","operation":"noop"}}"#;
        let checked = node.service.task_service().check_new(&ada, json::parse(text).expect("JSON"), "");
        let task =
            node.service.task_service().create_task(&ada, checked.expect("valid")).await.expect("created").id;
        Self { node, ada, task }
    }

    async fn put(&self, rule: &str) -> Result<(), ServiceError> {
        let rule = super::input::alert_rule(json::parse(rule.as_bytes()).expect("JSON")).expect("valid");
        self.node.service.alert_service().put_alert(&self.ada, "rule", rule).await.map(drop)
    }

    async fn run(&self) -> ExecutionId {
        self.node
            .service
            .task_service()
            .start_job(&self.ada, self.task, None)
            .await
            .expect("started")
            .first
            .id
    }

    async fn fold(&self) {
        self.node.projections.wait_folded(self.node.replica.applied()).await.expect("folded");
    }

    async fn check(&self) {
        self.fold().await;
        self.node.service.alert_service().check_alert("acme", "rule").await.expect("evaluated");
    }

    async fn shown(&self) -> Vec<String> {
        self.fold().await;
        let view = self.node.service.alert_service().alert(&self.ada, "rule").await.expect("it exists");
        view.raised.iter().map(|(_, finding, _)| finding.reason.to_string()).collect()
    }

    async fn settled(&self) -> Vec<String> {
        self.fold().await;
        let tenant = self.node.service.tenant_number("acme").expect("a known tenant");
        let records = self.node.projections.events(tenant, 0, 1_000, None, None).expect("intact").records;
        let reasons = records.iter().filter_map(|record| match &record.event {
            Event::Alert(AlertEvent::Settled { finding, .. }) => Some(finding.reason.to_string()),
            _ => None,
        });
        reasons.collect()
    }
}

const FAILURES: &str = r#"{"figure":"failure_rate","limit":0.4,"at_least":1}"#;

#[actix_web::test]
async fn a_rate_is_shown_and_resolved_with_its_current_value() {
    let scene = Scene::start().await;
    scene.put(FAILURES).await.expect("saved");
    scene.node.fail(scene.run().await);
    scene.node.advance(1);
    scene.check().await;
    scene.node.succeed(scene.run().await);
    scene.node.advance(1);
    assert_eq!(
        scene.shown().await,
        ["50.0 % of 2 executions failed in the last 1h; the threshold is 40.0 %"]
    );
    scene.node.advance(2 * 3_600_000);
    scene.check().await;
    assert_eq!(scene.settled().await, ["too few executions in the last 1h: 0 of the required 1"]);
}

#[actix_web::test]
async fn rules_that_share_a_window_keep_their_own_tasks_and_metrics() {
    let scene = Scene::start().await;
    let alerts = scene.node.service.alert_service();
    let of_others = r#"{"figure":"failure_rate","limit":0.4,"at_least":1,"tasks":{"labels":{"team":"qa"}}}"#;
    // Rules are evaluated in the order of their names.
    let rules = [
        ("a", r#"{"figure":"duration","limit":"1s","at_least":1}"#, 0),
        ("b", of_others, 0),
        ("c", FAILURES, 1),
        ("d", of_others, 0),
    ];
    for (name, text, _) in rules {
        let rule = super::input::alert_rule(json::parse(text.as_bytes()).expect("JSON")).expect("valid");
        alerts.put_alert(&scene.ada, name, rule).await.expect("saved");
    }
    scene.node.fail(scene.run().await);
    scene.node.advance(1);
    scene.fold().await;

    alerts.check_all_alerts().await;

    scene.fold().await;
    for (name, _, raised) in rules {
        assert_eq!(alerts.alert(&scene.ada, name).await.expect("it exists").raised.len(), raised, "{name}");
    }
}

#[actix_web::test]
async fn a_running_time_grows_until_the_execution_ends() {
    let scene = Scene::start().await;
    scene.put(r#"{"figure":"running_time","limit":"1s"}"#).await.expect("saved");
    let run = scene.run().await;
    scene.node.advance(2_000);
    scene.check().await;
    scene.node.advance(3_000);
    let alerts = scene.node.service.alert_service();
    let reason = alerts.current_alert_reason("acme", "rule", Some(scene.task)).await;
    assert_eq!(reason.as_deref(), Some("ran for 5s; the threshold is 1s"));
    assert_eq!(alerts.current_alert_reason("acme", "rule", None).await, None);
    scene.node.advance(1_000);
    scene.node.succeed(run);
    scene.node.advance(9_000);
    scene.check().await;
    assert_eq!(scene.settled().await, ["ran for 6s; the threshold is 1s"]);
}

#[actix_web::test]
async fn a_running_time_leaves_out_the_wait_for_a_manual_retry() {
    let scene = Scene::start().await;
    scene.put(r#"{"figure":"running_time","limit":"5s"}"#).await.expect("saved");
    let run = scene.run().await;
    scene.node.fail(run);
    scene.node.advance(6_000);
    scene.fold().await;

    scene.node.service.execution_service().retry_execution(&scene.ada, run, false).await.expect("retried");
    scene.node.advance(1_000);
    scene.check().await;
    assert_eq!(scene.shown().await, [""; 0]);
}

#[actix_web::test]
async fn replacing_a_rule_resolves_its_alert() {
    let scene = Scene::start().await;
    scene.put(FAILURES).await.expect("saved");
    scene.node.fail(scene.run().await);
    scene.node.advance(1);
    scene.check().await;
    scene.put(FAILURES).await.expect("replaced");
    let settled = scene.settled().await;
    assert!(matches!(&settled[..], [only] if only.starts_with("the rule was replaced")), "{settled:?}");
}

#[actix_web::test]
async fn a_filling_disk_alerts_until_space_is_freed() {
    let scene = Scene::start().await;
    scene.put(r#"{"figure":"disk_full_in"}"#).await.expect("saved");
    let sample = async |free_mib: u64, level: Level| {
        let disk = DiskStatus { used: DiskUse::default(), free: Some(free_mib << 20), level };
        *scene.node.cluster.disk.lock() = Some(disk);
        scene.node.advance(60_000);
        scene.node.service.alert_service().sample_disks().await;
        scene.check().await;
    };
    for minute in 0..=180 {
        assert!(scene.shown().await.is_empty(), "too few samples in minute {minute}");
        sample(7_800 - 10 * minute, Level::Ample).await;
    }
    assert_eq!(
        scene.shown().await,
        ["the disk of node 1 will be full in 10h at 600 MiB per hour; the threshold is 1d"]
    );
    sample(100, Level::Exhausted).await;
    assert_eq!(scene.shown().await, ["the disk of node 1 is full"]);

    let offers =
        WorkerCapabilities { http: false, builtin: false, programs: Programs::Any, images: Vec::new() };
    let report = AgentReport { slots: 1, offers, facts: [(WORKSPACES_FACT.into(), "280 MiB".into())].into() };
    let host = AgentRequest::PutNode { node: NodeId(1), labels: Default::default(), report };
    scene.node.scheduler(Request::Agent(host, Since));
    sample(100, Level::Exhausted).await;
    assert_eq!(scene.shown().await, ["the disk of node 1 is full, and has 280 MiB of workspaces"]);
    sample(50_000, Level::Ample).await;
    assert_eq!(scene.settled().await, ["no disk is filling"]);
}

impl Scene {
    /// Samples a disk of 7,800 MiB with this much history, one minute later.
    async fn sample(&self, history_mib: u64) {
        let used = DiskUse { event_log: history_mib << 20, ..DiskUse::default() };
        let disk = DiskStatus { used, free: Some((7_800 - history_mib) << 20), level: Level::Ample };
        *self.node.cluster.disk.lock() = Some(disk);
        self.node.advance(60_000);
        self.fold().await;
        self.node.service.alert_service().sample_disks().await;
    }

    async fn warnings(&self, caller: &Caller) -> String {
        self.node
            .service
            .cluster_service()
            .cluster_status(caller)
            .await
            .expect("allowed")
            .warnings()
            .join("\n")
    }
}

#[actix_web::test]
async fn a_filling_disk_is_reported_without_a_rule_and_names_only_visible_tasks() {
    let scene = Scene::start().await;
    let service = &scene.node.service;
    let alerts = service.alert_service();
    alerts.watch_disks(None);
    let bob = caller("bob", "globex", &[Role::Admin]);
    for admin in [&scene.ada, &bob] {
        let text = br#"{"channel":{"type":"event","event":"trouble"}}"#;
        let input = crate::monitoring::notifications::input::notification(json::parse(text).expect("JSON"))
            .expect("valid");
        service.notification_service().put_notification(admin, "team", input).await.expect("saved");
    }
    for minute in 0..180 {
        scene.sample(10 * minute).await;
    }
    assert!(alerts.all_alerts().is_empty());
    for letter in 'a'..='h' {
        let action = serde_json::json!({ "type": "queue", "queue": "q", "payload": letter.to_string().repeat(150_000) });
        let text = format!(r#"{{"name":"job","trigger":{{"type":"manual"}},"action":{action}}}"#);
        let tasks = service.task_service();
        let checked =
            tasks.check_new(&scene.ada, json::parse(text.as_bytes()).expect("JSON"), "").expect("valid");
        tasks.update_task(&scene.ada, scene.task, None, checked).await.expect("replaced");
    }
    scene.sample(1_800).await;

    let root = caller("root", "globex", &[Role::ClusterAdmin]);
    assert!(scene.warnings(&root).await.contains("`job` of tenant acme (about 1 MiB)"));
    for (admin, sees_task) in [(&scene.ada, true), (&bob, false)] {
        alerts.check_alert(admin.tenant(), "disk-filling").await.expect("evaluated");
        let raised = alerts.find_alert(admin.tenant(), "disk-filling").expect("added").raised;
        for text in [&*raised[&None].1.reason, &scene.warnings(admin).await] {
            assert!(text.contains("full in 10h") && text.contains("`job`") == sees_task, "{text}");
        }
    }

    scene.sample(0).await;
    for (tenant, name) in alerts.all_alerts() {
        alerts.check_alert(&tenant, &name).await.expect("evaluated");
    }
    scene.sample(0).await;
    assert_eq!(scene.settled().await, ["no disk is filling"]);
    assert!(alerts.all_alerts().is_empty());
}

#[actix_web::test]
async fn growth_up_to_a_size_limit_warns_only_if_the_limit_does_not_fit() {
    for (limit_mib, warns) in [(4_000, false), (9_000, true)] {
        let scene = Scene::start().await;
        scene.node.service.alert_service().watch_disks(Some(limit_mib << 20));
        for minute in 0..=180 {
            scene.sample(10 * minute).await;
        }
        assert_eq!(scene.warnings(&scene.ada).await.contains("will be full"), warns);
    }
}
