//! Explanations for a task with too many events to read.

use escapement_domain::messages::command::Programs;
use escapement_domain::tasks::state::PauseTerms;
use escapement_formats::json;
use escapement_security::Role;

use super::{Period, condensed};
use crate::context::read_models::ExecutionQuery;
use crate::testing::{NOW, TestNode, caller};

#[actix_web::test]
async fn an_explanation_stays_the_same_when_its_task_becomes_busy() {
    let node = TestNode::newest();
    let ada = caller("ada", "acme", &[Role::Admin]);
    let tasks = node.service.task_service();
    let definition = |attempts: u32| {
        let text = format!(
            r#"{{"name":"job","trigger":{{"type":"interval","every":"1h"}},"overlap":"allow",
            "retry":{{"max_attempts":{attempts}}},"action":{{"type":"builtin","operation":"noop"}}}}"#
        );
        tasks.check_new(&ada, json::parse(text.as_bytes()).expect("JSON"), "").expect("valid")
    };
    let task = tasks.create_task(&ada, definition(2)).await.expect("created").id;
    tasks.update_task(&ada, task, None, definition(3)).await.expect("updated");
    tasks.pause_task(&ada, task, PauseTerms::NONE).await.expect("paused");
    tasks.resume_task(&ada, task).await.expect("resumed");

    node.advance(3_610_000);
    node.fire(task, None);
    node.advance(5_000);
    node.worker(Programs::Any);
    let run = node
        .service
        .execution_service()
        .executions(&ada, &ExecutionQuery::newest(1))
        .await
        .expect("listed")
        .items[0]
        .id;
    node.advance(2_000);
    node.fail(run);
    node.advance(300);

    let explain =
        async || node.service.delay_service().explain_delay(&ada, run).await.expect("explained").periods;
    let quiet = explain().await;
    assert_eq!(
        quiet.iter().map(|it| it.reason).take(4).collect::<Vec<_>>(),
        ["outage", "unknown", "running", "back_off"]
    );
    assert!(!quiet[0].notes.is_empty(), "it names the update");

    let body = format!(r#"{{"runs":[{}]}}"#, ["{}"; 550].join(","));
    for _ in 0..2 {
        tasks.start_jobs(&ada, task, json::parse(body.as_bytes()).expect("JSON")).await.expect("started");
    }
    assert_eq!(format!("{:?}", explain().await), format!("{quiet:?}"));
}

#[test]
fn a_sum_over_hosts_names_none_of_them() {
    let period = |host: i64| Period {
        step: Some(format!("patch (web-{host})")),
        ..Period::new("running", format!("ran on web-{host}"), NOW, NOW)
    };
    let sums = condensed((0..50).map(period).collect());
    assert!(sums.len() == 1 && !sums[0].text().contains("web-"), "{sums:?}");
}
