//! Execution statistics.

use escapement_domain::messages::command::Programs;
use serde_json::json;

use super::{Api, manual, text, with};

/// It is noon of 1 March 2026.
#[actix_web::test]
async fn executions_are_counted_by_outcome() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let nightly =
        text(&api.create(with(manual("nightly"), json!({ "labels": { "team": "qa" } }))).await, "id");
    let other = text(&api.create(manual("other")).await, "id");
    for (task, fails) in [(&nightly, true), (&nightly, false), (&other, false)] {
        let run = api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202);
        let run = text(&run, "id").parse().expect("an id");
        if fails {
            api.node.fail(run)
        } else {
            api.node.succeed(run)
        };
    }
    let returned = api.get("/api/statistics?step=1h").await.expect(200);
    let total = &returned["total"];
    assert_eq!(
        (&total["executions"], &total["counts"]),
        (&json!(3), &json!({ "succeeded": 2, "failed": 1 }))
    );
    assert_eq!(returned["steps"].as_array().map(Vec::len), Some(25), "the last step begins now");
    let first = &returned["tasks"][0];
    assert_eq!((&first["task_name"], &first["figures"]["success_rate"]), (&json!("nightly"), &json!(0.5)));
    assert_eq!(returned["tasks"].as_array().map(Vec::len), Some(2));
    let labelled = api.get("/api/statistics?label=team%3Dqa").await.expect(200);
    assert_eq!((&labelled["total"]["executions"], &labelled["steps"]), (&json!(2), &json!([])));
    let earlier = api.get("/api/statistics?to=2026-03-01T11:00:00Z").await.expect(200);
    assert_eq!(
        (&earlier["total"]["executions"], &earlier["total"]["success_rate"]),
        (&json!(0), &json!(null))
    );
    let wrong = api.get("/api/statistics?from=2026-03-02T00:00:00Z&step=1s").await;
    wrong.problem(400, "invalid_parameter");
}
