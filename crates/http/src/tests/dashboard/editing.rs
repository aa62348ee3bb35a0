//! The pages of the task form.

use actix_web::http::Method;
use escapement_security::Role;
use serde_json::json;

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, interval, manual, text, with};

/// The value of a hidden field.
pub(super) fn hidden(page: &str, name: &str) -> String {
    let (_, rest) = page.split_once(&format!("name=\"{name}\" value=\"")).expect(name);
    rest.split('"').next().expect("a value").replace("&#34;", "\"")
}

#[actix_web::test]
async fn a_new_schedule_is_in_the_zone_of_the_viewer_and_may_be_written_in_words() {
    let api = Api::start();
    let cookie = format!("escapement={}; zone=Europe/Berlin", api.token("ada", "acme", &[Role::Admin]));
    let page = api.send(ApiRequest::of(Method::GET, "/tasks/new").header("Cookie", &cookie)).await.text;
    assert!(page.contains("02:00 every day, Berlin time") && page.len() < 100_000, "{page}");
    for (words, meaning) in [
        ("weekdays at 2:30", "<code>30 2 * * 1-5</code>"),
        ("in 30m", "as once, at"),
        ("every other day", "not understood"),
    ] {
        let page =
            submit(&api, "/tasks/new", Role::Admin, &[("when", words), ("then", "preview")]).await.text;
        assert!(page.contains(meaning) && page.contains(&format!("value=\"{words}\"")), "{page}");
    }
}

#[actix_web::test]
async fn yaml_has_errors_at_their_lines_and_is_saved_only_as_reviewed() {
    let api = Api::start();
    let id = text(&api.create(manual("a")).await, "id");
    let send = async |timeout: &str, reviewed: &str| {
        let yaml = format!(
            "name: a\ntrigger: {{type: manual}}\ntimeout: {timeout}\naction: {{type: queue, queue: q}}"
        );
        submit(&api, &format!("/tasks/{id}/edit"), Role::Admin, &[("yaml", &yaml), ("reviewed", reviewed)])
            .await
    };
    for invalid in ["soon", "a: b"] {
        let page = send(invalid, "").await;
        assert!(page.status == 422 && page.text.contains("<mark>3</mark>"), "{}", page.text);
    }
    let review = send("7m", "").await.text;
    assert!(review.contains("<del>5m</del> to <ins>7m</ins>"), "{review}");
    assert_eq!(send("8m", &hidden(&review, "reviewed")).await.status, 200);
    assert_eq!(send("7m", &hidden(&review, "reviewed")).await.status, 303);
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{id}")).await.expect(200)["timeout"], "7m");
}

#[actix_web::test]
async fn saving_does_not_pause_a_task_that_was_resumed_meanwhile() {
    let api = Api::start();
    let id = text(&api.create(with(interval("a", "1h"), json!({ "state": "paused" }))).await, "id");
    let path = format!("/tasks/{id}/edit");
    let page = get_page(&api, &path, Role::Admin).await.text;
    assert_eq!(submit(&api, &path, Role::Admin, &[("state", "active")]).await.status, 303);
    let fields =
        [("definition", &*hidden(&page, "definition")), ("loaded_state", &*hidden(&page, "loaded_state"))];
    assert_eq!(submit(&api, &path, Role::Admin, &fields).await.status, 303);
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{id}")).await.expect(200)["state"], "active");
}

#[actix_web::test]
async fn a_task_is_duplicated_and_deleted_after_confirmation() {
    let api = Api::start();
    let id = text(&api.create(with(manual("a"), json!({ "priority": 8 }))).await, "id");
    let form = get_page(&api, &format!("/tasks/new?from={id}"), Role::Admin).await.text;
    let created =
        submit(&api, "/tasks/new", Role::Admin, &[("definition", &hidden(&form, "definition"))]).await;
    let page = created.header("location").expect("the copy's page");
    let resource = page.replace("/tasks", "/api/scheduled-tasks");
    let delete = format!("{page}/delete");
    let question = submit(&api, &delete, Role::Admin, &[]).await.text;
    let copy = api.get(&resource).await.expect(200);
    assert_eq!((&copy["name"], &copy["priority"]), (&json!("a-copy"), &json!(8)));
    assert_eq!(
        submit(&api, &delete, Role::Admin, &[("version", &hidden(&question, "version"))]).await.status,
        303
    );
    assert_eq!(api.get(&resource).await.status, 404);
}

#[actix_web::test]
async fn a_conflicting_edit_is_saved_after_a_review() {
    let api = Api::start();
    let path = format!("/tasks/{}/edit", text(&api.create(manual("a")).await, "id"));
    let save = async |timeout: &str, version: &str| {
        submit(&api, &path, Role::Admin, &[("timeout", timeout), ("version", version)]).await
    };
    save("7m", "1").await;
    let conflict = save("8m", "1").await;
    assert!(conflict.status == 422 && conflict.text.contains("<del>7m</del>"), "{}", conflict.text);
    assert_eq!(save("8m", &hidden(&conflict.text, "version")).await.status, 303);
}

#[actix_web::test]
async fn the_messages_of_the_form_suit_the_dashboard() {
    let api = Api::start();
    api.create(manual("a")).await;
    let send = async |rest: &str, then: &str| {
        let yaml = format!(
            "name: a\ntrigger: {{type: interval, every: 1h}}\naction: {{type: queue, queue: q}}\n{rest}"
        );
        submit(&api, "/tasks/new", Role::Admin, &[("yaml", &yaml), ("then", then)]).await.text
    };
    assert!(send("", "preview").await.contains("Another task is named"));
    assert!(send("", "create").await.contains("belongs to task"));
    api.send_as_admin(ApiRequest::of(Method::DELETE, "/api/scheduled-tasks/by-name/a")).await.expect(204);
    assert!(send("calendars: [nope]", "create").await.contains("under Settings, Calendars"));
    assert!(!send("name: b", "create").await.contains("DuplicateKeyPolicy"));
    let page = send("priority: 99\ntimeout: soon", "create").await;
    assert!(page.find("Line 4").expect("an error") < page.find("Line 5").expect("an error"));
}

#[actix_web::test]
async fn an_edit_is_not_shown_as_the_start_of_a_pause() {
    let api = Api::start();
    let id = text(&api.create(with(interval("a", "1h"), json!({ "state": "paused" }))).await, "id");
    assert!(get_page(&api, &format!("/tasks/{id}"), Role::Viewer).await.text.contains("paused: resume it"));
}

#[actix_web::test]
async fn a_breaking_change_in_the_form_is_saved_only_as_reviewed() {
    let api = Api::start();
    let queued = with(manual("a"), json!({ "action": { "type": "queue", "queue": "old" } }));
    let id = text(&api.create(queued).await, "id");
    let job = api.post(&format!("/api/scheduled-tasks/{id}/run"), &json!({})).await.expect(202);
    let send = async |reviewed: &str| {
        submit(
            &api,
            &format!("/tasks/{id}/edit"),
            Role::Admin,
            &[("action.queue", "new"), ("reviewed", reviewed)],
        )
        .await
    };
    let review = send("").await.text;
    assert!(review.contains(&text(&job, "id")), "{review}");
    assert_eq!(send(&hidden(&review, "reviewed")).await.status, 303);
}

#[actix_web::test]
async fn a_script_is_saved_from_the_form_and_its_history_shows_the_changed_lines() {
    let api = Api::start();
    let step = json!({ "script": "a\nb\n", "description": "Loads" });
    let task =
        json!({ "name": "a", "hosts": {}, "env": { "DB_PASSWORD": "hunter2" }, "steps": { "load": step } });
    let id = text(&api.create(task).await, "id");
    let fields = [("step", "load"), ("step.action.script", "a\r\nc <d\r\n")];
    assert_eq!(submit(&api, &format!("/tasks/{id}/edit"), Role::Admin, &fields).await.status, 303);

    let saved = api.get(&format!("/api/scheduled-tasks/{id}")).await.expect(200);
    let step = &saved["action"]["steps"]["load"];
    assert_eq!((&step["action"]["script"], &step["description"]), (&json!("a\nc <d\n"), &json!("Loads")));
    assert_eq!(saved["env"]["DB_PASSWORD"], "hunter2");
    let history = get_page(&api, &format!("/tasks/{id}/history"), Role::Admin).await.text;
    assert!(history.contains("<span>  a</span><del>- b</del><ins>+ c &#60;d</ins>"), "{history}");

    for path in [format!("/tasks/{id}"), format!("/tasks/{id}?definition")] {
        let page = get_page(&api, &path, Role::Viewer).await.text;
        assert!(page.contains("DB_PASSWORD") && !page.contains("hunter2"), "{page}");
    }
}
