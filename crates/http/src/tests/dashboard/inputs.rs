//! What was typed into the forms of runs, timers and tasks is stored, or refused.

use escapement_base::codec::Since;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Request;
use escapement_domain::timers::TimerRequest;
use escapement_security::Role::Admin;
use serde_json::{Value, json};

use super::{get_page, submit};
use crate::tests::{Api, manual, text, with};

/// Creates a task with these fields, and returns its id.
async fn create(api: &Api, fields: Value) -> String {
    text(&api.create(with(manual("a"), fields)).await, "id")
}

/// Sets the timer `a` through the API.
async fn set_timer(api: &Api, task: &str) {
    let timers = json!([{ "key": "a", "in": "1h" }]);
    api.post(&format!("/api/scheduled-tasks/{task}/timers/bulk"), &timers).await.expect(200);
}

/// The sequence of the timer that a form changes.
fn replaces(page: &str) -> String {
    let (_, rest) = page.split_once("name=\"replaces\" value=\"").expect("a form for a change");
    rest.split('"').next().expect("a value").to_owned()
}

#[actix_web::test]
async fn a_text_parameter_keeps_its_line_breaks_in_runs_and_timers() {
    let api = Api::start_with(None);
    let parameters = json!({ "sql": { "type": "string" }, "limit": { "type": "integer", "default": 1 } });
    let task = create(&api, json!({ "trigger": { "type": "timer" }, "parameters": parameters })).await;
    for form in ["run", "timers/new"] {
        let page = get_page(&api, &format!("/tasks/{task}/{form}"), Admin).await.text;
        assert!(page.contains("<textarea id=\"parameter.sql\""), "{page}");
        assert!(page.contains("<input id=\"parameter.limit\""), "{page}");
    }

    let path = format!("/tasks/{task}/run");
    let sql = ("parameter.sql", "\r\n-- all\r\nselect 1");
    let refused = submit(&api, &path, Admin, &[sql, ("parameter.limit", "many")]).await.text;
    assert!(refused.contains(">&#10;\n-- all\nselect 1</textarea>"), "{refused}");
    let started = submit(&api, &path, Admin, &[sql]).await;
    let run = api.get(&format!("/api{}", started.header("location").expect("a run"))).await.expect(200);
    assert_eq!(run["parameters"]["sql"], "\n-- all\nselect 1");
}

#[actix_web::test]
async fn a_run_form_that_returns_asks_for_its_secret_again() {
    let api = Api::start_with(None);
    let parameters = json!({ "token": { "type": "string", "secret": true }, "limit": { "type": "integer" } });
    let task = create(&api, json!({ "parameters": parameters })).await;
    let path = format!("/tasks/{task}/run");
    assert!(!get_page(&api, &path, Admin).await.text.contains("enter it again"));

    let fields = [("parameter.token", "hunter2"), ("parameter.limit", "many")];
    let refused = submit(&api, &path, Admin, &fields).await.text;
    assert!(refused.contains("enter it again") && !refused.contains("hunter2"), "{refused}");
}

#[actix_web::test]
async fn changing_a_timer_never_adds_a_run() {
    let api = Api::start_with(None);
    let task = create(&api, json!({ "trigger": { "type": "timer" } })).await;
    let path = format!("/tasks/{task}/timers");
    let change = format!("{path}/new?key=a");
    let save = async |key: &str, form: &str| {
        submit(&api, &path, Admin, &[("key", key), ("when", "in 2h"), ("replaces", &replaces(form))]).await
    };
    let pending = async || {
        let timers = api.get(&format!("/api/scheduled-tasks/{task}/timers")).await.expect(200);
        timers["items"].as_array().expect("a list").len()
    };
    set_timer(&api, &task).await;

    let form = get_page(&api, &change, Admin).await.text;
    assert!(form.contains(" readonly"), "{form}");
    assert_eq!(save("b", &form).await.status, 422);
    assert_eq!(pending().await, 1);

    set_timer(&api, &task).await;
    let conflict = save("a", &form).await;
    assert!(conflict.status == 422 && conflict.text.contains("set this timer again"), "{}", conflict.text);
    assert_eq!(save("a", &conflict.text).await.status, 303);

    let form = get_page(&api, &change, Admin).await.text;
    api.node.advance(3 * 3_600_000);
    let fire = Request::Timer(TimerRequest::Fire { until: Timestamp::MAX }, Since);
    api.node.scheduler(fire).outcome.expect("fired");
    let late = save("a", &form).await;
    assert!(late.status == 422 && late.text.contains("has fired"), "{}", late.text);
    assert_eq!(save("a", &late.text).await.status, 422);
    assert_eq!(get_page(&api, &change, Admin).await.status, 303);
    assert_eq!(pending().await, 0);
}

#[actix_web::test]
async fn the_task_form_previews_a_trigger_with_values() {
    let api = Api::start_with(None);
    let cron = |expression: &str, region: &str| json!({ "type": "cron", "expression": expression, "parameters": { "region": region } });
    let parameters = json!({ "region": { "type": "string" } });
    for (name, trigger) in [
        ("one", cron("0 5 * * *", "north")),
        ("two", json!([cron("0 5 * * *", "north"), cron("0 6 * * *", "south")])),
    ] {
        let task =
            api.create(with(manual(name), json!({ "trigger": trigger, "parameters": parameters }))).await;
        let page = get_page(&api, &format!("/tasks/{}/edit", text(&task, "id")), Admin).await.text;
        assert!(page.contains("05:00") && !page.contains("unknown parameter"), "{page}");
    }
}
