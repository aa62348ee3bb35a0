//! Work that was not done, and tasks that can no longer run.

use escapement_task_files::tasks::ValidatedTask;

use super::*;
use crate::admin::access::api_keys::ApiKeyInput;

#[actix_web::test]
async fn a_missing_run_stays_listed_for_a_week_although_the_next_one_succeeds() {
    let scene = Scene::start().await;
    let fields = json!({ "trigger": cron("0 3,12 * * *"), "misfire": { "policy": "skip" } });
    let task = scene.create("sync", fields).await;
    scene.pass(DAY);
    scene.node.succeed(scene.open_run(task));

    let missing = scene.problem(ProblemKind::Missing).await;
    assert_eq!((missing.since, missing.is_recovered), (NOW.plus(Span::hours(15)), true));
    assert_eq!(
        commands(&missing),
        [
            "escapement task backfill sync --from 2026-03-02 --to 2026-03-02",
            "escapement resolve sync --from 2026-03-02 --to 2026-03-02 --reason REASON",
        ]
    );

    for day in 1..=7 {
        assert_eq!(scene.summary().await, ["missing sync"], "day {day}");
        for hours in [15, 9] {
            scene.pass(Span::hours(hours));
            scene.node.succeed(scene.open_run(task));
        }
    }
    assert_eq!(scene.summary().await, ["missing sync"], "exactly a week after the miss was recorded");
    scene.pass(Span::seconds(1));
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_failed_occurrence_is_retried_and_no_backfill_includes_it() {
    let scene = Scene::start().await;
    let fields = json!({ "trigger": cron("0 3,12 * * *"), "misfire": { "policy": "skip" } });
    let task = scene.create("sync", fields).await;
    scene.pass(DAY);
    let run = scene.open_run(task);
    scene.node.fail(run);
    assert_eq!(scene.problem(ProblemKind::Failed).await.since, NOW.plus(DAY), "not that of the missing one");

    scene.pass(Span::hours(30));
    let missing = scene.problem(ProblemKind::Missing).await;
    assert_eq!(missing.since, NOW.plus(Span::hours(39)), "the first miss after the failure");
    let night = NOW.plus(Span::hours(15));
    assert_eq!(
        commands(&missing),
        [
            format!("escapement task backfill sync --from {night} --to {night}"),
            format!("escapement execution retry {run}"),
            "escapement task backfill sync --from 2026-03-03 --to 2026-03-03".to_owned(),
            "escapement resolve sync --from 2026-03-02 --to 2026-03-03 --reason REASON".to_owned(),
        ]
    );
}

#[actix_web::test]
async fn a_night_that_the_schedule_no_longer_has_is_run_for_its_date() {
    let scene = Scene::start().await;
    let fields = json!({ "trigger": cron("0 3 * * *"), "misfire": { "policy": "skip" } });
    let task = scene.create("backup", fields).await;
    scene.pass(Span::hours(48));

    let stored = scene.node.service.find_task("acme", task).expect("it exists");
    let mut definition = stored.definition.open_definition().expect("readable");
    definition.start_at = Some(NOW.plus(DAY));
    let changed = ValidatedTask { definition, state: None };
    scene.node.service.task_service().update_task(&scene.ada, task, None, changed).await.expect("saved");

    assert_eq!(
        commands(&scene.problem(ProblemKind::Missing).await)[..2],
        [
            "escapement task run backup --date 2026-03-02",
            "escapement task backfill backup --from 2026-03-03 --to 2026-03-03",
        ]
    );
}

/// Gives a task another trigger, and returns its next fire.
async fn reschedule(scene: &Scene, task: TaskId, trigger: Value) -> Option<Timestamp> {
    let action = json!({ "type": "builtin", "operation": "noop" });
    let text = json!({ "name": "load", "trigger": trigger, "action": action }).to_string();
    let tasks = scene.node.service.task_service();
    let changed =
        tasks.check_new(&scene.ada, json::parse(text.as_bytes()).expect("JSON"), "").expect("valid");
    tasks.update_task(&scene.ada, task, None, changed).await.expect("saved").next_fire_at
}

#[actix_web::test]
async fn a_later_daily_time_does_not_repeat_a_date_that_is_under_way_or_done() {
    let scene = Scene::start().await;
    let task = scene.create("load", json!({ "trigger": cron("0 13 * * *") })).await;
    scene.pass(Span::hours(1));
    assert_eq!(reschedule(&scene, task, cron("0 15 * * *")).await, Some(NOW.plus(Span::hours(27))));
    scene.node.succeed(scene.open_run(task));
    assert_eq!(reschedule(&scene, task, cron("0 16 * * *")).await, Some(NOW.plus(Span::hours(28))));

    scene.pass(Span::hours(4));
    assert!(scene.node.replica.read(|state| state.executions().values().next().is_none()));
    assert_eq!(scene.summary().await, NOTHING);

    scene.pass(DAY);
    scene.node.succeed(scene.open_run(task));
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_daily_time_that_is_still_to_come_can_be_moved_later() {
    let scene = Scene::start().await;
    let task = scene.create("load", json!({ "trigger": cron("0 13 * * *") })).await;
    assert_eq!(reschedule(&scene, task, cron("0 15 * * *")).await, Some(NOW.plus(Span::hours(3))));
}

#[actix_web::test]
async fn a_failed_date_keeps_its_one_occurrence_and_stays_listed() {
    let scene = Scene::start().await;
    let task = scene.create("load", json!({ "trigger": cron("0 13 * * *") })).await;
    scene.pass(Span::hours(1));
    scene.node.fail(scene.open_run(task));
    assert_eq!(reschedule(&scene, task, cron("0 15 * * *")).await, Some(NOW.plus(Span::hours(27))));

    scene.pass(Span::hours(4));
    assert!(scene.node.replica.read(|state| state.executions().values().next().is_none()));
    assert_eq!(scene.summary().await, ["failed load"]);
}

#[actix_web::test]
async fn a_new_schedule_with_several_occurrences_runs_today() {
    let scene = Scene::start().await;
    let task = scene.create("load", json!({ "trigger": cron("0 13 * * *") })).await;
    scene.pass(Span::hours(1));
    scene.node.succeed(scene.open_run(task));
    assert_eq!(reschedule(&scene, task, cron("0 15,16 * * *")).await, Some(NOW.plus(Span::hours(3))));
}

#[actix_web::test]
async fn the_next_success_of_a_frequent_task_leaves_only_a_mention() {
    let scene = Scene::start().await;
    let task = scene.create("poll", json!({ "trigger": cron("0 * * * *") })).await;
    scene.pass(Span::hours(1));
    scene.node.fail(scene.open_run(task));
    assert_eq!(scene.summary().await, ["failed poll"]);

    scene.pass(Span::hours(1));
    scene.node.succeed(scene.open_run(task));
    let list = scene.list_as(&scene.ada).await;
    assert!(list.is_healthy() && list.recently_failed.len() == 1, "{list:?}");
}

#[actix_web::test]
async fn resolving_the_newest_of_three_failures_leaves_the_older_ones_as_one_entry() {
    let scene = Scene::start().await;
    let task = scene.create("backup", json!({ "trigger": cron("0 12 * * *") })).await;
    for _ in 0..3 {
        scene.pass(DAY);
        scene.node.fail(scene.open_run(task));
    }
    let resolve = async |day: u64| {
        let at = NOW.plus(Span::hours(24 * day));
        scene.node.service.ledger_service().resolve(&scene.ada, task, at, "known").await.expect("resolved");
    };

    resolve(3).await;
    assert_eq!(scene.summary().await, ["failed backup"]);
    let failed = scene.problem(ProblemKind::Failed).await;
    assert_eq!((failed.occurrences.len(), failed.since, &*failed.cause), (2, NOW.plus(DAY), "exit code 1"));
    assert!(!failed.is_recovered);

    resolve(1).await;
    resolve(2).await;
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_task_that_has_paused_itself_is_one_problem_with_its_failure_and_its_missing_nights() {
    let scene = Scene::start().await;
    let task =
        scene.create("backup", json!({ "trigger": cron("0 12 * * *"), "pause_after_failures": 1 })).await;
    scene.pass(DAY);
    scene.node.fail(scene.open_run(task));
    scene.pass(Span::hours(49));

    assert_eq!(scene.summary().await, ["blocked backup"]);
    let blocked = scene.problem(ProblemKind::Blocked).await;
    assert_eq!((blocked.occurrences.len(), blocked.since), (3, NOW.plus(DAY)));
    assert_eq!(commands(&blocked)[0], "escapement task resume backup");
    assert!(blocked.cause.ends_with("exit code 1"), "{}", blocked.cause);
}

#[actix_web::test]
async fn a_join_is_listed_when_one_of_its_predecessors_has_ended_for_good() {
    let scene = Scene::start().await;
    let fields = json!({ "trigger": cron("0 12 * * *"), "end_at": "2026-03-02T13:00:00Z" });
    let orders = scene.create("orders", fields).await;
    let prices = scene.create("prices", json!({ "trigger": cron("0 12 * * *") })).await;
    let after = |tasks: &[&str]| json!({ "trigger": { "type": "after", "tasks": tasks } });
    let report = scene.create("report", after(&["orders", "prices"])).await;
    let archive = scene.create("archive", after(&["orders"])).await;
    assert_eq!(scene.summary().await, NOTHING);

    scene.pass(DAY);
    for task in [orders, prices, report, archive] {
        scene.node.succeed(scene.open_run(task));
        scene.node.settle();
    }
    assert_eq!(
        scene.summary().await,
        ["blocked report"],
        "a chain ends with its only predecessor, as planned"
    );
    let cause = scene.problem(ProblemKind::Blocked).await.cause;
    assert!(cause.contains("`orders`"), "{cause}");
}

#[actix_web::test]
async fn a_host_that_a_run_has_left_out_is_listed_until_the_task_runs_there() {
    let scene = Scene::start().await;
    scene.join("web-1").await;
    scene.join("web-2").await;
    scene.connect("web-2", false);
    let hosts = json!({ "match": { "role": "web" }, "run": "each", "if_offline": "skip" });
    let task = scene.create("patch", json!({ "action": http(), "hosts": hosts })).await;
    let run = scene.run(task).await;
    scene.succeed_on("web-1");
    assert_eq!(scene.summary().await, ["host web-2", "(left_out patch)"]);
    assert_eq!(scene.problem(ProblemKind::Host).await.tasks, [task]);

    scene.connect("web-2", true);
    assert_eq!(scene.summary().await, ["left_out patch"]);
    let left_out = scene.problem(ProblemKind::LeftOut).await;
    assert_eq!(commands(&left_out), [format!("escapement task run --like {run} --on web-2")]);

    scene.run(task).await;
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_run_that_has_left_out_all_of_its_hosts_is_one_problem() {
    let scene = Scene::start().await;
    let hosts = json!({ "names": ["web-9"], "run": "each", "if_offline": "skip" });
    scene.run(scene.create("patch", json!({ "action": http(), "hosts": hosts })).await).await;
    assert_eq!(scene.summary().await, ["cancelled patch"]);
}

#[actix_web::test]
async fn a_host_that_the_task_no_longer_selects_needs_no_run() {
    let scene = Scene::start().await;
    scene.join("web-1").await;
    scene.join("web-2").await;
    scene.connect("web-2", false);
    let hosts = json!({ "match": { "role": "web" }, "run": "each", "if_offline": "skip" });
    scene.run(scene.create("patch", json!({ "action": http(), "hosts": hosts })).await).await;

    scene.manage(AgentRequest::Revoke { name: "web-2".into() }).await;
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_run_that_is_cancelled_because_its_owners_key_was_revoked_stays_listed() {
    let scene = Scene::start().await;
    let access = scene.node.service.access_service();
    let key = ApiKeyInput {
        name: "ci".into(),
        roles: vec![Role::Operator],
        expires_in: None,
        limits: Default::default(),
    };
    access.create_api_key(&scene.ada, &key).await.expect("created");
    let owner = caller("key:ci", "acme", &[Role::Operator]);
    let task = scene
        .create_as(&owner, "deploy", json!({ "action": http(), "hosts": { "match": { "role": "web" } } }))
        .await;
    let run = scene.run(task).await;

    access
        .revoke_api_key(&scene.ada, "ci", crate::admin::access::api_keys::OwnedTasks::Stop)
        .await
        .expect("revoked");
    scene.join("web-1").await;
    assert_eq!(scene.summary().await, ["blocked deploy", "(cancelled deploy)"]);
    assert_eq!(scene.problem(ProblemKind::Cancelled).await.execution, Some(run));

    access.create_api_key(&scene.ada, &key).await.expect("created again");
    assert_eq!(scene.summary().await, ["cancelled deploy"]);
}

#[actix_web::test]
async fn a_run_that_a_person_cancels_is_no_problem() {
    let scene = Scene::start().await;
    let run = scene.run(scene.create("resize", json!({ "action": queue("images") })).await).await;
    scene.node.service.execution_service().cancel_execution(&scene.ada, run).await.expect("cancelled");
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn the_tasks_of_a_disabled_owner_are_one_problem_before_any_of_them_is_due() {
    let scene = Scene::start().await;
    let bob = caller("bob", "acme", &[Role::Editor]);
    scene.create_as(&bob, "backup", json!({ "trigger": cron("0 12 * * *") })).await;
    scene.create_as(&bob, "restore", json!({})).await;
    scene.node.service.access_service().disable_user(&scene.ada, "bob", Vec::new()).await.expect("disabled");
    assert_eq!(scene.summary().await, ["blocked backup, restore"]);
    assert_eq!(scene.node.service.schedule_service().upcoming(&scene.ada, 10).await.expect("listed"), []);

    scene.pass(DAY);
    assert_eq!(scene.summary().await, ["blocked backup, restore", "(missing backup)"]);
    assert_eq!(scene.problem(ProblemKind::Blocked).await.since, NOW);
}

#[actix_web::test]
async fn a_successor_is_not_offered_to_run_before_its_predecessor_is_done_or_given_up() {
    let scene = Scene::start().await;
    let load = scene.create("load", json!({ "trigger": cron("0 12 * * *") })).await;
    scene.create("report", json!({ "trigger": { "type": "after", "tasks": [load.to_string()] } })).await;
    scene.pass(DAY);
    let run = scene.open_run(load);
    scene.node.fail(run);

    assert_eq!(scene.summary().await, ["failed load", "(missing report)"]);
    let missing = scene.problem(ProblemKind::Missing).await;
    let date = missing.occurrences[0].day;
    assert_eq!(commands(&missing)[0], format!("escapement execution retry {run}"));

    let ledger = scene.node.service.ledger_service();
    ledger.resolve(&scene.ada, load, NOW.plus(DAY), "no data").await.expect("resolved");
    assert_eq!(scene.summary().await, ["missing report"]);
    let missing = scene.problem(ProblemKind::Missing).await;
    assert_eq!(commands(&missing)[0], format!("escapement task run report --date {date}"));
}

#[actix_web::test]
async fn a_join_by_date_is_offered_to_go_on_once_its_predecessor_is_given_up() {
    let scene = Scene::start().await;
    let prices = scene.create("prices", json!({ "trigger": cron("0 12 * * *") })).await;
    let trades = scene.create("trades", json!({ "trigger": cron("0 12 * * *") })).await;
    let tasks = [prices.to_string(), trades.to_string()];
    scene.create("settle", json!({ "trigger": { "type": "after", "tasks": tasks, "by": "date" } })).await;
    scene.pass(DAY);
    scene.node.succeed(scene.open_run(trades));
    let run = scene.open_run(prices);
    scene.node.fail(run);
    scene.node.settle();
    let missing = scene.problem(ProblemKind::Missing).await;
    let date = missing.occurrences[0].day;
    assert_eq!(commands(&missing)[0], format!("escapement execution retry {run}"));

    let ledger = scene.node.service.ledger_service();
    ledger.resolve(&scene.ada, prices, NOW.plus(DAY), "closed").await.expect("resolved");
    let missing = scene.problem(ProblemKind::Missing).await;
    assert_eq!(
        commands(&missing)[0],
        format!("escapement resolve prices --at {date} --reason REASON --continue")
    );
}

#[actix_web::test]
async fn a_failed_manual_run_can_be_resolved_and_the_next_failure_is_new() {
    let scene = Scene::start().await;
    let task = scene.create("release", json!({})).await;
    let run = scene.run(task).await;
    scene.node.fail(run);
    let at = run.scheduled_at();
    let failed = scene.problem(ProblemKind::Failed).await;
    assert_eq!(commands(&failed)[2], format!("escapement resolve release --at {at} --reason REASON"));

    let ledger = scene.node.service.ledger_service();
    assert!(ledger.resolve(&scene.ada, task, at.plus(Span(1)), "not today").await.is_err());
    ledger.resolve(&scene.ada, task, at, "not today").await.expect("resolved");
    assert_eq!(scene.summary().await, NOTHING);

    scene.pass(Span::seconds(1));
    scene.node.fail(scene.run(task).await);
    assert_eq!(scene.summary().await, ["failed release"]);
}

#[actix_web::test]
async fn a_failed_job_is_still_named_for_a_day_after_another_has_succeeded() {
    let scene = Scene::start().await;
    let task = scene.create("remind", json!({})).await;
    let failed = scene.run(task).await;
    scene.node.fail(failed);
    scene.node.succeed(scene.run(task).await);

    let list = scene.list_as(&scene.ada).await;
    assert!(list.is_healthy());
    assert_eq!(list.recently_failed[0].1.execution(task), Some(failed));

    scene.pass(Span::hours(25));
    assert_eq!(scene.list_as(&scene.ada).await.recently_failed, []);
}
