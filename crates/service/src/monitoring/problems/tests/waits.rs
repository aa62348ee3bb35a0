//! Runs that do not start, or do not end in time.

use escapement_domain::tasks::state::PauseTerms;

use super::*;
use crate::workers::limits::pools::pool_definition;

#[actix_web::test]
async fn a_nightly_job_without_a_worker_is_listed_and_so_are_the_nights_that_are_skipped_behind_it() {
    let scene = Scene::start().await;
    scene.create("reindex", json!({ "trigger": cron("0 13 * * *"), "action": queue("serach") })).await;
    scene.pass(Span::hours(1));
    scene.pass(Span::minutes(14));
    assert_eq!(scene.summary().await, NOTHING);

    scene.pass(Span::minutes(1));
    let waiting = scene.problem(ProblemKind::Waiting).await;
    assert!(waiting.cause.contains("serach"), "{}", waiting.cause);
    assert_eq!(waiting.since, NOW.plus(Span::hours(1)));

    scene.pass(Span::minutes(24 * 60 - 15));
    scene.pass(DAY);
    assert_eq!(scene.summary().await, ["waiting reindex", "(missing reindex)"]);
    assert_eq!(scene.problem(ProblemKind::Missing).await.occurrences.len(), 2);
    assert_eq!(scene.problem(ProblemKind::Waiting).await.key, waiting.key);
}

#[actix_web::test]
async fn runs_that_wait_for_a_host_a_worker_and_a_pool_are_listed_with_the_offline_host() {
    let scene = Scene::start().await;
    scene.join("web-1").await;
    scene.connect("web-1", false);
    let pool = pool_definition(json::parse(br#"{"capacity":1}"#).expect("JSON")).expect("valid");
    scene.node.service.limit_service().put_pool(&scene.ada, "db", pool).await.expect("saved");
    scene.run(scene.create("holder", json!({ "resources": { "db": 1 } })).await).await;

    let mut tasks = Vec::new();
    for (name, fields) in [
        ("patch", json!({ "action": http(), "hosts": { "match": { "role": "web" } } })),
        ("resize", json!({ "action": queue("images") })),
        ("vacuum", json!({ "resources": { "db": 1 } })),
    ] {
        let task = scene.create(name, fields).await;
        scene.run(task).await;
        scene.pass(Span::hours(2));
        tasks.push(task);
    }

    assert_eq!(scene.summary().await, ["host web-1", "(waiting patch)", "waiting resize", "waiting vacuum"]);
    assert_eq!(scene.problem(ProblemKind::Host).await.tasks, tasks[..1]);
}

#[actix_web::test]
async fn jobs_that_wait_for_the_same_thing_are_one_problem() {
    let scene = Scene::start().await;
    for (name, overlap) in [("crop", "allow"), ("resize", "queue_all")] {
        let task = scene.create(name, json!({ "action": queue("images"), "overlap": overlap })).await;
        for _ in 0..3 {
            scene.run(task).await;
        }
    }
    scene.pass(Span::minutes(15));

    assert_eq!(scene.summary().await, ["waiting crop, resize"]);
    let cause = scene.problem(ProblemKind::Waiting).await.cause;
    assert!(cause.ends_with("images (6 runs)"), "{cause}");
}

#[actix_web::test]
async fn a_wait_that_somebody_chose_is_no_problem_and_neither_is_the_wait_behind_it() {
    let scene = Scene::start().await;
    scene.join("web-1").await;
    scene.manage(AgentRequest::Drain { name: "web-1".into(), drained: true }).await;
    let limits = scene.node.service.limit_service();
    limits.pause_queue(&scene.ada, "images", true).await.expect("paused");

    let steps = |step: Value| json!({ "type": "workflow", "steps": { "first": step } });
    for (name, mut fields) in [
        ("resize", json!({ "action": queue("images") })),
        ("patch", json!({ "action": http(), "hosts": { "match": { "role": "web" } } })),
        ("release", json!({ "action": steps(json!({ "approval": {} })) })),
        ("soak", json!({ "action": steps(json!({ "wait": "6h" })) })),
    ] {
        fields["overlap"] = "queue_all".into();
        let task = scene.create(name, fields).await;
        scene.run(task).await;
        scene.run(task).await;
    }
    scene.pass(Span::hours(1));
    assert_eq!(scene.summary().await, NOTHING);

    limits.pause_queue(&scene.ada, "images", false).await.expect("resumed");
    scene.pass(Span::minutes(15));
    assert_eq!(scene.summary().await, ["waiting resize"]);
}

#[actix_web::test]
async fn a_pause_does_not_hide_the_run_that_was_waiting_before_it() {
    let scene = Scene::start().await;
    let task =
        scene.create("resize", json!({ "trigger": cron("0 13 * * *"), "action": queue("images") })).await;
    scene.pass(Span::hours(1));
    scene.node.service.task_service().pause_task(&scene.ada, task, PauseTerms::NONE).await.expect("paused");
    scene.pass(DAY);
    assert_eq!(scene.summary().await, ["waiting resize"]);
}

#[actix_web::test]
async fn a_run_is_overdue_once_whether_or_not_the_ledger_judges_it() {
    for trigger in [json!({ "type": "manual" }), cron("0 13 * * *")] {
        let scene = Scene::start().await;
        let task = scene.create("export", json!({ "trigger": trigger, "deadline": "30m" })).await;
        scene.pass(Span::hours(1));
        if trigger["type"] == "manual" {
            scene.run(task).await;
        }
        scene.pass(Span::minutes(29));
        assert_eq!(scene.summary().await, NOTHING);

        scene.pass(Span::minutes(2));
        assert_eq!(scene.summary().await, ["overdue export"]);
        scene.check_deadlines();
        assert_eq!(scene.summary().await, ["overdue export"], "also after the leader has reported it");
        assert_eq!(scene.problem(ProblemKind::Overdue).await.since, NOW.plus(Span::minutes(90)));

        scene.node.succeed(scene.open_run(task));
        assert_eq!(scene.summary().await, NOTHING);
    }
}

#[actix_web::test]
async fn a_run_that_is_expected_to_miss_its_deadline_is_listed() {
    let scene = Scene::start().await;
    let fields = json!({ "deadline": "10m", "action": http(), "hosts": { "match": { "role": "web" } } });
    let task = scene.create("export", fields).await;
    scene.join("web-1").await;
    scene.run(task).await;
    scene.pass(Span::minutes(8));
    scene.succeed_on("web-1");

    scene.manage(AgentRequest::Drain { name: "web-1".into(), drained: true }).await;
    scene.run(task).await;
    scene.pass(Span::minutes(3));
    scene.check_deadlines();
    let cause = scene.problem(ProblemKind::Overdue).await.cause;
    assert!(cause.contains("not expected"), "{cause}");
}

impl Scene {
    fn check_deadlines(&self) {
        let now = self.node.service.now();
        let checks = self.node.replica.read(|state| state.deadlines().due(now));
        self.node.scheduler(Request::CheckDeadlines { checks, since: Since }).outcome.expect("accepted");
    }
}
