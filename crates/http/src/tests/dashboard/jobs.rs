//! The metrics and pages of queues, and the filters of bulk operations. `tests/browser` goes through an outage.

use actix_web::http::Method;
use escapement_security::Role;
use serde_json::json;

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, manual, text, with};

/// Five jobs, of which two may run at once and one does. Returns the path that starts another.
async fn fill(api: &Api) -> String {
    let fields =
        json!({ "action": { "type": "queue", "queue": "mail" }, "overlap": "allow", "max_concurrent": 2 });
    let run =
        format!("/api/scheduled-tasks/{}/run", text(&api.create(with(manual("send"), fields)).await, "id"));
    for _ in 0..5 {
        api.post(&run, &json!({})).await.expect(202);
    }
    api.post("/api/workers/mail/lease", &json!({ "worker": "w1", "max": 1 })).await.expect(200);
    api.node.advance(7_000);
    run
}

#[actix_web::test]
async fn the_api_the_page_and_prometheus_agree_on_a_queue() {
    let api = Api::start();
    fill(&api).await;

    let queue = api.get("/api/queues/mail?details=true").await.expect(200);
    for (field, expected) in
        [("waiting", 4), ("open", 5), ("ready", 1), ("demand", 2), ("oldest_age_ms", 7_000)]
    {
        assert_eq!(queue[field], expected, "{field}");
    }
    assert_eq!(queue["workers"], json!([{ "id": "w1", "running": 1 }]));

    let page = get_page(&api, "/queues/mail", Role::Viewer).await.text;
    for part in ["4 jobs are waiting in mail", "<dd>7 s", "<dd>2 slots", "5 added", ">w1<"] {
        assert!(page.contains(part) && !page.contains("Pause queue"), "{part}: {page}");
    }

    for (tenant, role, is_shown) in
        [("acme", Role::Viewer, true), ("other", Role::Admin, false), ("other", Role::ClusterAdmin, true)]
    {
        let scraped = api
            .send(ApiRequest::of(Method::GET, "/metrics").token(&api.token("p", tenant, &[role])))
            .await
            .text;
        assert_eq!(scraped.contains(r#"escapement_queue_demand{tenant="acme",queue="mail"} 2"#), is_shown);
    }
}

#[actix_web::test]
async fn a_bulk_operation_ignores_no_condition() {
    let api = Api::start();
    fill(&api).await;
    for query in ["task=unknown", "status=odd", "param=order", "cause=x", "host=web-1", "from=noon"] {
        assert_eq!(
            submit(&api, &format!("/bulk/cancel?{query}"), Role::Admin, &[]).await.status,
            422,
            "{query}"
        );
    }
    assert!(!get_page(&api, "/executions?task=send", Role::Viewer).await.text.contains("/bulk/"));
}

#[actix_web::test]
async fn a_confirmation_starts_one_operation_on_the_jobs_that_it_counted() {
    let api = Api::start();
    let run = fill(&api).await;
    let question = get_page(&api, "/bulk/cancel?task=send&status=waiting", Role::Admin).await.text;
    assert!(question.contains("Cancel 4 executions?"), "{question}");
    let action =
        question.split('"').find(|part| part.starts_with("/bulk/")).expect("a form").replace("&#38;", "&");

    api.node.advance(1_000);
    api.post(&run, &json!({})).await.expect(202);
    let key = [("form_key", "question")];
    let started = submit(&api, &action, Role::Admin, &key).await;
    let path = started.header("location").expect("a redirect");
    assert_eq!(submit(&api, &action, Role::Admin, &key).await.header("location"), Some(path));
    assert!(get_page(&api, path, Role::Admin).await.text.contains("Cancelling 4 executions: 0 done"));

    submit(&api, &format!("{path}/stop"), Role::Admin, &[]).await;
    assert!(
        get_page(&api, "/bulk-operations", Role::Admin)
            .await
            .text
            .contains("0 of 4 executions, then stopped")
    );
}
