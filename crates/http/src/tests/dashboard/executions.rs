//! The pages of an execution and its log.

use escapement_base::identifier::ExecutionId;
use escapement_domain::messages::command::{AttemptOutcome, Programs};
use escapement_security::Role;
use serde_json::json;

use super::{get_page, submit};
use crate::tests::{Api, manual, text};

/// Starts a task as `ada`.
async fn start(api: &Api, task: &str) -> ExecutionId {
    let started = submit(api, &format!("/tasks/{task}/run"), Role::Admin, &[]).await;
    started.header("location").and_then(|page| page.rsplit('/').next()?.parse().ok()).expect("an execution")
}

/// A running execution with this many lines of output.
async fn running(lines: usize) -> (Api, ExecutionId) {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let id = start(&api, &text(&api.create(manual("nightly")).await, "id")).await;
    let output = (1..=lines).map(|number| &*format!("Row {number}.").leak());
    api.node.outputs.lines.lock().insert(1, output.collect());
    (api, id)
}

async fn view(api: &Api, id: ExecutionId, rest: &str) -> String {
    let page = get_page(api, &format!("/executions/{id}{rest}"), Role::Viewer).await;
    assert!(page.status == 200 && page.text.len() < 100_000, "{rest}: {}", page.text);
    page.text
}

fn line_numbers(page: &str) -> Vec<usize> {
    page.split("<li value=\"").skip(1).filter_map(|rest| rest.split('"').next()?.parse().ok()).collect()
}

#[actix_web::test]
async fn a_failed_attempt_opens_at_its_end_and_a_successful_one_at_its_start() {
    let (api, id) = running(60_001).await;
    assert!(view(&api, id, "").await.contains(" data-live"));
    api.node.fail(id);
    let page = view(&api, id, "").await;
    assert!(page.contains("Row 60001.") && page.contains("Row 59900.") && !page.contains(" data-live"));
    assert_eq!(line_numbers(&page).last(), Some(&60_001));
    submit(&api, &format!("/executions/{id}/retry"), Role::Admin, &[]).await;
    api.node.outputs.lines.lock().insert(2, vec!["fine"; 1_000]);
    api.node.succeed(id);
    assert_eq!(line_numbers(&view(&api, id, "").await)[0], 1);
    assert!(view(&api, id, "?attempt=1").await.contains("Row 60001."));

    api.node.outputs.lines.lock().insert(1, vec!["left after pruning"]);
    assert_eq!(line_numbers(&view(&api, id, "?attempt=1").await), [1]);
}

#[actix_web::test]
async fn paging_in_either_direction_shows_each_line_once() {
    let (api, id) = running(900).await;
    for (first, link) in [("?from=1", "rel=\"next\""), ("?end", "rel=\"prev\"")] {
        let mut seen = Vec::new();
        let mut next = Some(first.to_owned());
        while let Some(query) = next {
            let page = view(&api, id, &format!("/log{query}")).await;
            seen.extend(line_numbers(&page));
            let query = page.split_once(link).and_then(|(_, rest)| rest.split(['?', '#']).nth(1));
            next = query.map(|query| format!("?{}", query.replace("&amp;", "&")));
        }
        seen.sort_unstable();
        assert_eq!(seen, (1..=900).collect::<Vec<_>>());
    }
}

#[actix_web::test]
async fn search_links_and_download_cover_the_whole_log() {
    let (api, id) = running(45_000).await;
    assert_eq!(line_numbers(&view(&api, id, "?search=0000.").await), [10_000, 20_000, 30_000, 40_000]);
    assert!(view(&api, id, "?search=rOW").await.contains("45000 lines contain"));
    let linked = view(&api, id, "?line=40001").await;
    let line = linked.split("id=\"linked\"").nth(1).and_then(|rest| rest.split("</li>").next());
    assert!(line.expect("a linked line").contains("Row 40001.") && linked.contains("Row 39990."));
    assert!(view(&api, id, "?line=50000").await.contains("the log has 45000 lines"));
    let file = get_page(&api, &format!("/executions/{id}/log/download"), Role::Viewer).await;
    assert_eq!(file.header("content-disposition"), Some("attachment; filename=\"nightly-1-attempt-1.log\""));
    assert!(file.text.lines().eq((1..=45_000).map(|number| format!("Row {number}."))));
}

#[actix_web::test]
async fn a_linked_line_is_shown_among_lines_that_fill_the_page() {
    let (api, id) = running(0).await;
    api.node.outputs.lines.lock().insert(1, vec![&*"<".repeat(16_000).leak(); 100]);
    assert!(line_numbers(&view(&api, id, "?line=50").await).contains(&50));
}

#[actix_web::test]
async fn cancelling_asks_first_and_the_history_names_the_user() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let task = text(&api.create(manual("nightly")).await, "id");
    // More events than one read covers.
    for _ in 0..200 {
        api.node.succeed(start(&api, &task).await);
    }
    let id = start(&api, &task).await;
    let cancel = format!("/executions/{id}/cancel");
    assert!(
        get_page(&api, &cancel, Role::Operator).await.text.contains("Cancel this execution of nightly #201?")
    );
    let page = view(&api, id, "").await;
    assert!(!page.contains("<b>Cancelled") && !page.contains(&cancel), "{page}");
    submit(&api, &cancel, Role::Operator, &[]).await;
    api.node.end(id, AttemptOutcome::Cancelled);
    assert_eq!(get_page(&api, &cancel, Role::Operator).await.status, 303);
    submit(&api, &format!("/executions/{id}/retry"), Role::Operator, &[]).await;
    let page = view(&api, id, "").await;
    for action in ["Started", "Cancelled", "Retried"] {
        assert_eq!(page.matches(&format!("<b>{action}</b> by ada")).count(), 1, "{action}: {page}");
    }
}

#[actix_web::test]
async fn a_run_names_its_approver() {
    let api = Api::start();
    let task = json!({ "name": "release", "trigger": { "type": "manual" }, "steps": { "gate": { "approval": {} } } });
    let run = start(&api, &text(&api.create(task).await, "id")).await;
    let gate = text(&api.get("/api/approvals").await.expect(200)["items"][0], "id");
    api.post(&format!("/api/executions/{gate}/approve"), &json!({ "comment": "ship it" })).await.expect(200);
    let page = view(&api, run, "").await;
    assert!(page.contains("<b>Approved</b> by ada at step <code>gate</code>: ship it"), "{page}");
}

#[actix_web::test]
async fn the_bar_shows_a_running_attempt_up_to_now() {
    let (api, id) = running(0).await;
    api.node.advance(2_000);
    let page = view(&api, id, "").await;
    assert!(page.contains("<title>attempt 1 running: 2 s</title>") && page.contains("m-now"), "{page}");
}
