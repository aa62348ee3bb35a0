//! The pages of the lists of tasks and executions, and the page of a task.

use escapement_base::identifier::ExecutionId;
use escapement_domain::messages::command::Programs;
use escapement_security::Role;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::tasks::survey::TaskOrder;
use escapement_service::testing::caller;
use serde_json::json;

use super::{get_page, submit};
use crate::tests::{Api, interval, manual, text, with};

const HOUR_MILLIS: i64 = 3_600_000;

fn start() -> Api {
    let api = Api::start();
    api.node.worker(Programs::Any);
    api
}

async fn create(api: &Api, name: &str) -> String {
    api.node.advance(1);
    text(&api.create(manual(name)).await, "id")
}

async fn create_on_queue(api: &Api, name: &str) -> String {
    let fields = json!({ "action": { "type": "queue", "queue": "gpu" }, "labels": { "team": "qa" } });
    text(&api.create(with(manual(name), fields)).await, "id")
}

async fn run(api: &Api, id: &str) -> ExecutionId {
    api.node.advance(1);
    let admin = caller("ada", "acme", &[Role::Admin]);
    api.node
        .service
        .task_service()
        .start_job(&admin, id.parse().expect("an id"), None)
        .await
        .expect("started")
        .first
        .id
}

async fn page(api: &Api, path: &str) -> String {
    let page = get_page(api, path, Role::Viewer).await;
    assert_eq!(page.status, 200, "{path}: {}", page.text);
    page.text
}

/// The names in the rows of a list.
async fn names(api: &Api, path: &str) -> Vec<String> {
    let name = |row: &str| Some(row.split_once("title=\"")?.1.split_once('"')?.0.to_owned());
    page(api, path).await.split("<span class=\"name\"").skip(1).filter_map(name).collect()
}

#[actix_web::test]
async fn tasks_are_counted_filtered_and_sorted_with_failing_ones_first() {
    let api = start();
    api.create(interval("B", "1h")).await;
    run(&api, &create_on_queue(&api, "a").await).await;
    run(&api, &create(&api, "c").await).await;
    api.node.fail(run(&api, &create(&api, "d").await).await);
    for (query, expected) in [
        ("", "dcaB"),
        ("sort=name", "aBcd"),
        ("sort=next", "Bacd"),
        ("sort=last", "daBc"),
        ("show=failing", "d"),
        ("show=running", "c"),
        ("show=waiting", "a"),
        ("name=team%3Dqa", "a"),
        ("label=team&show=failing", ""),
    ] {
        assert_eq!(names(&api, &format!("/tasks?{query}")).await.concat(), expected, "{query}");
    }
    let list = page(&api, "/tasks").await;
    for chip in ["All <span>4<", "Failing <span>1<", "team=qa <span>1<"] {
        assert!(list.contains(chip), "{chip}: {list}");
    }
    assert!(!list.contains("checkbox"), "a viewer cannot act on a selection");
    assert_eq!(page(&api, "/tasks/csv?show=failing").await.lines().count(), 2);
    let home = page(&api, "/").await;
    assert!(
        home.contains("Running <span class=\"dim\">1<") && home.contains("Waiting <span class=\"dim\">1<"),
        "{home}"
    );
}

#[actix_web::test]
async fn a_truncated_survey_still_finds_failing_and_running_tasks() {
    let api = start();
    let oldest = create(&api, "oldest").await;
    create(&api, "omitted").await;
    let running = create(&api, "running").await;
    let failing = create(&api, "failing").await;
    run(&api, &running).await;
    api.node.fail(run(&api, &failing).await);
    let viewer = caller("vera", "acme", &[Role::Viewer]);
    let tasks = api.node.service.task_service();
    let survey =
        tasks.survey(&viewer, &TaskFilter::default(), TaskOrder::Attention, 1).await.expect("a survey");
    let ids: Vec<String> = survey.tasks.iter().map(|task| task.id.to_string()).collect();
    assert_eq!(ids, [failing, running, oldest]);
    assert!(survey.is_partial && !survey.omits_failing && !survey.omits_open);
    assert_eq!(survey.total, Some(4));
}

#[actix_web::test]
async fn a_task_is_marked_once_its_queue_has_gone_unserved() {
    let api = start();
    let id = create_on_queue(&api, "render").await;
    run(&api, &id).await;
    assert!(!page(&api, "/tasks").await.contains("Stuck"));
    api.node.advance(11_000);
    assert!(!page(&api, "/limits").await.contains("Nothing is blocking work"));
    for path in ["/tasks".to_owned(), "/limits".into(), format!("/tasks/{id}")] {
        assert!(
            page(&api, &path).await.contains("no worker is leasing from the queue <code>gpu</code>"),
            "{path}"
        );
    }
}

#[actix_web::test]
async fn actions_apply_to_the_selection_and_deleting_asks_first() {
    let api = start();
    let first = create(&api, "a").await;
    api.node.advance(1);
    let second = text(&api.create(with(manual("b"), json!({ "overlap": "skip" }))).await, "id");
    create(&api, "c").await;
    let act = async |path: &str, field: (&str, &str)| {
        submit(
            &api,
            path,
            Role::Admin,
            &[("task", &first), ("task", &second), ("query", "?sort=name"), field],
        )
        .await
    };
    let paused = act("/task-selection", ("then", "pause")).await;
    assert_eq!(paused.header("location"), Some("/tasks?sort=name&paused=2"));
    assert!(page(&api, "/tasks?sort=name&paused=2").await.contains("2 tasks paused."));
    assert_eq!(names(&api, "/tasks?state=paused").await, ["a", "b"]);
    act("/task-selection", ("then", "resume")).await;
    assert!(names(&api, "/tasks?state=paused").await.is_empty());
    run(&api, &second).await;
    let overlapping = super::follow(&api, &act("/task-selection", ("then", "run")).await).await;
    assert!(
        overlapping.contains("1 of 2 tasks started") && overlapping.contains("it will not run, because"),
        "{overlapping}"
    );
    assert!(act("/task-selection/delete", ("confirmed", "")).await.text.contains("Delete 2 tasks?"));
    assert_eq!(names(&api, "/tasks?show=running").await, ["a", "b"]);
    act("/task-selection/delete", ("confirmed", "yes")).await;
    assert_eq!(names(&api, "/tasks").await, ["c"]);
    assert_eq!(submit(&api, "/task-selection", Role::Admin, &[("then", "run")]).await.status, 422);
}

#[actix_web::test]
async fn both_lists_are_paged_and_executions_are_filtered() {
    let api = start();
    let mut ids = Vec::new();
    for number in 0..51 {
        let id = create(&api, &format!("job-{number:02}")).await;
        api.node.fail(run(&api, &id).await);
        ids.push(id);
    }
    for query in ["page=2".to_owned(), "page=9".into(), format!("after={}", ids[49])] {
        assert_eq!(names(&api, &format!("/tasks?{query}")).await, ["job-50"], "{query}");
    }
    run(&api, &ids[7]).await;
    let first = page(&api, "/executions?status=failures").await;
    let cursor = &first.split_once("before=").expect("a link to older executions").1[..36];
    assert_eq!(names(&api, &format!("/executions?status=failures&before={cursor}")).await, ["job-00"]);
    assert_eq!(names(&api, "/executions?status=running&task=").await, ["job-07"]);
    assert_eq!(names(&api, "/executions?task=B-07").await, ["job-07", "job-07"]);
    assert!(page(&api, &format!("/executions?task={}", ids[7])).await.contains("value=\"job-07\""));
    assert!(names(&api, "/executions?to=2001-01-01T00:00").await.is_empty());
    for (field, value) in [("task", "job"), ("task", "unknown"), ("status", "odd"), ("from", "noon")] {
        let reply = get_page(&api, &format!("/executions?{field}={value}"), Role::Viewer).await;
        assert!(
            reply.status == 422 && reply.text.contains(&format!("id=\"{field}-note\"")),
            "{}",
            reply.text
        );
    }
}

#[actix_web::test]
async fn the_home_page_starts_at_the_range_with_data_and_counts_old_failures() {
    let api = start();
    for number in 0..10 {
        api.node.fail(run(&api, &create(&api, &format!("job-{number}")).await).await);
    }
    for (hours, period) in [(0, "the last hour"), (3, "24 hours"), (48, "7 days")] {
        api.node.advance(hours * HOUR_MILLIS);
        let home = page(&api, "/").await;
        assert!(home.contains(&format!("10 executions in {period}: 10 failed")), "{home}");
        assert!(home.contains("10 problems need attention"), "{home}");
        assert_eq!(home.matches("class=\"fail\"").count(), 10);
    }
    let hour = page(&api, "/?range=1h").await;
    assert!(hour.contains("aria-current=\"true\">Hour") && !hour.contains("10 executions"), "{hour}");
}

#[actix_web::test]
async fn a_rejected_pause_keeps_its_input() {
    let api = start();
    let path = format!("/tasks/{}/pause", create(&api, "a").await);
    let page = submit(&api, &path, Role::Admin, &[("until", "2001-01-01T10:00"), ("reason", "moving")]).await;
    for part in ["value=\"2001-01-01T10:00\"", "value=\"moving\"", "id=\"until-note\""] {
        assert!(page.status == 422 && page.text.contains(part), "{part}: {}", page.text);
    }
}

#[actix_web::test]
async fn the_home_page_shows_the_end_of_a_long_log() {
    let api = start();
    let mut lines = vec!["fine"; 20_000];
    lines.extend([&*"<".repeat(30_000).leak(), "disk full"]);
    api.node.outputs.lines.lock().insert(1, lines);
    api.node.fail(run(&api, &create(&api, "a").await).await);
    let home = page(&api, "/").await;
    assert!(home.contains("disk full") && home.len() < 100_000, "{home}");
}

#[actix_web::test]
async fn the_success_rate_counts_only_decided_executions() {
    let api = start();
    api.node.succeed(run(&api, &create(&api, "a").await).await);
    run(&api, &create(&api, "b").await).await;
    api.node.advance(1_000);
    let report = page(&api, "/report?range=1d").await;
    assert!(report.contains("% of 1 execution succeeded"), "{report}");
}
