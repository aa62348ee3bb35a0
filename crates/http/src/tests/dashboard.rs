//! The dashboard as a browser without scripts sees it.

mod editing;
mod executions;
mod facts;
mod features;
mod forms;
mod inputs;
mod jobs;
mod ledger;
mod lists;
mod masks;
mod sessions;
mod settings;
mod sizes;
mod totals;

use actix_web::http::Method;
use escapement_base::identifier::ExecutionId;
use escapement_domain::messages::command::Programs;
use escapement_security::Role;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::{Api, ApiRequest, Reply, interval, manual, text, unique, with};

/// Gets a page as a signed-in user.
async fn get_page(api: &Api, path: &str, role: Role) -> Reply {
    let cookie = format!("escapement={}", api.token("vera", "acme", &[role]));
    api.send(ApiRequest::of(Method::GET, path).header("Cookie", &cookie)).await
}

/// Sends a form from a page of `origin`.
async fn post_form(api: &Api, path: &str, origin: &str) -> Reply {
    let cookie = format!("escapement={}", api.token("ada", "acme", &[Role::Admin]));
    let ask = ApiRequest::of(Method::POST, path).header("Cookie", &cookie).header("Host", "node.example");
    api.send(ask.header("Origin", origin)).await
}

/// Submits a form with these fields as `ada`. Unless they have a key, it is the form of a new page.
pub(super) async fn submit(api: &Api, path: &str, role: Role, fields: &[(&str, &str)]) -> Reply {
    let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    let mut body: Vec<_> =
        fields.iter().map(|(name, value)| format!("{}={}", encoded(name), encoded(value))).collect();
    if fields.iter().all(|(name, _)| *name != "form_key") {
        body.push(format!("form_key={}", unique("page")));
    }
    let request = ApiRequest::of(Method::POST, path)
        .header("Cookie", &format!("escapement={}", api.token("ada", "acme", &[role])))
        .header("Host", "node.example")
        .header("Origin", "http://node.example")
        .header("Content-Type", "application/x-www-form-urlencoded");
    api.send(request.bytes(body.join("&").into_bytes())).await
}

/// Follows a redirect with the cookie that it has set, and returns the page.
async fn follow(api: &Api, redirect: &Reply) -> String {
    let session = api.token("ada", "acme", &[Role::Admin]);
    let stored = redirect.header("set-cookie").and_then(|cookie| cookie.split(';').next());
    let page = ApiRequest::of(Method::GET, redirect.header("location").expect("a redirect"));
    api.send(page.header("Cookie", &format!("escapement={session}; {}", stored.unwrap_or_default())))
        .await
        .text
}

#[actix_web::test]
async fn an_anonymous_user_is_redirected_to_the_sign_in_page() {
    let api = Api::start();
    assert!(api.send(ApiRequest::of(Method::GET, "/")).await.text.contains("<h1>Sign in</h1>"));
    for path in [
        "/tasks",
        "/timeline",
        "/report",
        "/limits",
        "/audit",
        "/alerts",
        "/notifications",
        "/cluster",
        "/live",
    ] {
        let led = api.send(ApiRequest::of(Method::GET, path)).await;
        assert_eq!((led.status, led.header("location")), (303, Some(&*format!("/sign-in?next={path}"))));
    }
    let sign_in = |token: &str| {
        let ask = ApiRequest::of(Method::POST, "/sign-in")
            .header("Content-Type", "application/x-www-form-urlencoded");
        ask.bytes(format!("token={token}").into_bytes())
    };
    let wrong = api.send(sign_in("wrong")).await;
    assert!(wrong.status == 200 && wrong.text.contains("role=\"alert\""), "{}", wrong.text);
    let right = api.send(sign_in(&api.token("ada", "acme", &[Role::Admin]))).await;
    let cookie = right.header("set-cookie").expect("a cookie");
    assert!(cookie.contains("; HttpOnly; SameSite=Strict") && right.status == 303, "{cookie}");
    api.send(ApiRequest::of(Method::GET, "/api/scheduled-tasks").header("Cookie", cookie))
        .await
        .problem(401, "unauthenticated");
}

#[actix_web::test]
async fn user_input_is_escaped_on_every_page() {
    let api = Api::start();
    let id = text(&api.create(manual("<script>alert(1)</script>")).await, "id");
    for path in ["/".to_owned(), "/tasks".into(), format!("/tasks/{id}"), "/tasks?name=%3Cscript%3E".into()] {
        let page = get_page(&api, &path, Role::Viewer).await;
        assert_eq!(page.status, 200, "{path}: {}", page.text);
        assert!(!page.text.contains("<script>alert"), "{path}");
    }
    assert!(get_page(&api, "/tasks", Role::Viewer).await.text.contains("alert(1)"));
    let missing = get_page(&api, "/tasks/nonsense", Role::Viewer).await;
    assert!(
        missing.status == 404 && missing.text.contains("<h1>This page cannot be shown</h1>"),
        "{}",
        missing.text
    );
}

#[actix_web::test]
async fn each_page_has_its_headline_and_hides_forbidden_actions() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let id = text(&api.create(manual("nightly")).await, "id");
    post_form(&api, &format!("/tasks/{id}/run"), "http://node.example").await;
    for (path, expected_text) in [
        ("/timeline?range=1d", "No failures"),
        ("/report?range=1d", "No executions finished"),
        ("/report/csv?label=team=qa", "task_id,task,runs"),
        ("/limits", "Nothing is blocking work"),
        ("/alerts", "No alert rules"),
        ("/notifications", "No notifications are configured"),
        ("/audit", "events in the hash chain"),
        ("/audit?type=TaskCreated", "TaskCreated"),
    ] {
        let page = get_page(&api, path, Role::Admin).await;
        assert!(page.status == 200 && page.text.contains(expected_text), "{path}: {}", page.text);
    }
    assert!(get_page(&api, "/timeline", Role::Viewer).await.text.contains("/tasks/"), "a lane for the task");
    let limits = get_page(&api, "/limits", Role::Viewer).await.text;
    assert!(!limits.contains("/audit"), "{limits}");
    assert_eq!(get_page(&api, "/audit", Role::Viewer).await.status, 403);
}

#[actix_web::test]
async fn a_failed_execution_needs_attention_and_an_operator_can_retry_it() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let id = text(&api.create(manual("nightly")).await, "id");
    let run = post_form(&api, &format!("/tasks/{id}/run"), "http://node.example").await;
    let page = run.header("location").expect("the run's page").to_owned();
    let execution: ExecutionId = page.rsplit('/').next().and_then(|id| id.parse().ok()).expect("an id");
    api.node.fail(execution);
    let now = get_page(&api, "/", Role::Viewer).await.text;
    assert!(now.contains("One problem needs attention") && now.contains("exit code 1"), "{now}");
    assert!(!now.contains("/retry"), "a viewer is not offered what it may not do");
    assert!(get_page(&api, "/", Role::Operator).await.text.contains(&format!("formaction=\"{page}/retry\"")));
    post_form(&api, &format!("{page}/retry"), "https://evil.example").await.problem(400, "invalid_header");
    assert_eq!(
        post_form(&api, &format!("{page}/retry"), "http://node.example").await.header("location"),
        Some(&*page)
    );
    let text = get_page(&api, &page, Role::Viewer).await.text;
    assert!(text.contains("Attempt 2"));
    assert!(!text.contains("</b> :") && !text.contains("</b> ."), "{text}");
}

/// Fills a form in and sends it.
async fn fill(api: &Api, path: &str, fields: &[(&str, &str)]) -> Reply {
    let cookie = format!("escapement={}", api.token("ada", "acme", &[Role::Admin]));
    let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let form: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
    let ask = ApiRequest::of(Method::POST, path).header("Cookie", &cookie).header("Host", "node.example");
    let ask = ask.header("Origin", "http://node.example");
    let ask = ask.header("Content-Type", "application/x-www-form-urlencoded");
    api.send(ask.bytes(form.join("&").into_bytes())).await
}

#[actix_web::test]
async fn the_form_previews_a_schedule_and_creates_the_task() {
    let api = Api::start();
    let fill = async |then: &str, when: &str, timezone: &str| {
        let fields = [
            ("name", "back up <orders>"),
            ("action", "http"),
            ("work", "http://orders.example/back-up"),
            ("when", when),
            ("timezone", timezone),
            ("then", then),
        ];
        fill(&api, "/tasks/new", &fields).await
    };
    let preview = fill("preview", "30 2 * * *", "Europe/Berlin").await;
    assert!(
        preview.status == 200 && preview.text.contains("02:30 every day, Berlin time"),
        "{}",
        preview.text
    );
    assert_eq!(preview.text.matches("<span>02:30</span>").count(), 5, "{}", preview.text);
    let wrong = fill("create", "30 2 * * *", "Europe/Berlim").await;
    assert!(
        wrong.status == 422 && wrong.text.contains("id=\"timezone-note\" class=\"bad\""),
        "{}",
        wrong.text
    );
    assert!(wrong.text.contains("value=\"back up &#60;orders&#62;\""), "what was typed is kept");
    let made = fill("create", "30 2 * * *", "Europe/Berlin").await;
    let page = get_page(&api, made.header("location").expect("the task's page"), Role::Viewer).await;
    assert!(page.text.contains("back up &#60;orders&#62;"), "{}", page.text);
    assert!(!get_page(&api, "/tasks", Role::Viewer).await.text.contains("/tasks/new"));
}

#[actix_web::test]
async fn the_form_edits_a_task_and_restores_an_older_version() {
    let api = Api::start();
    let action =
        json!({ "type": "queue", "queue": "suites", "payload": { "empty": "", "long": "x".repeat(20_000) } });
    let task = with(interval("nightly", "1h"), json!({ "labels": { "team": "qa" }, "action": action }));
    let id = text(&api.create(task).await, "id");
    let path = format!("/tasks/{id}/edit");
    let api_path = format!("/api/scheduled-tasks/{id}");
    let before = api.get(&api_path).await.expect(200);
    let definition = before["action"].to_string();
    let document = format!(
        r#"{{"name":"nightly","trigger":{{"type":"interval","every":"1h"}},"labels":{{"team":"qa"}},"action":{definition}}}"#
    );
    let sent = |then| [("definition", &*document), ("when", "2h"), ("version", "1"), ("then", then)];
    let preview = fill(&api, &path, &sent("preview")).await;
    assert!(preview.status == 200 && preview.text.contains("every 2h"), "{}", preview.text);
    assert_eq!(fill(&api, &path, &sent("save")).await.status, 303);
    let after = api.get(&api_path).await.expect(200);
    assert_eq!((&after["trigger"]["every"], &after["action"]), (&json!("2h"), &before["action"]));
    let late = fill(&api, &path, &sent("save")).await;
    assert!(
        late.status == 422 && late.text.contains("role=\"alert\""),
        "somebody else changed it: {}",
        late.text
    );

    let history = get_page(&api, &format!("/tasks/{id}/history"), Role::Viewer).await;
    for expected_text in ["Changed 1 time", "by ada", "<del>every 1h</del>", "<ins>every 2h</ins>"] {
        assert!(history.text.contains(expected_text), "{expected_text} in {}", history.text);
    }
    assert!(!history.text.contains("Restore version"), "a viewer may not");
    let compared = get_page(&api, &format!("/tasks/{id}/history?from=2&to=1"), Role::Admin).await;
    assert!(compared.text.contains("From version 2 to 1") && compared.text.contains("Restore version 1"));
    let old = get_page(&api, &format!("{path}?version=1"), Role::Admin).await.text;
    assert!(old.contains("value=\"1h\""), "{old}");
    assert_eq!(get_page(&api, &format!("{path}?version=3"), Role::Admin).await.status, 404);
    assert_eq!(get_page(&api, &path, Role::Viewer).await.status, 403);
}

#[actix_web::test]
async fn every_table_is_available_as_csv_without_formulas() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let id = text(&api.create(manual("=1+1")).await, "id");
    post_form(&api, &format!("/tasks/{id}/run"), "http://node.example").await;
    for (path, row) in [
        ("/tasks/csv?name=1", "\"'=1+1\",\"active\""),
        ("/runs/csv", "\"'=1+1\",\"running\""),
        ("/timeline/week/csv", "hour,due\r\n"),
        ("/report/csv", "task_id,task,runs"),
        ("/limits/csv", "\"node\",1,"),
        ("/alerts/csv", "alert,figure,limit"),
        ("/notifications/csv", "notification,task_id"),
        ("/audit/csv?type=TaskCreated", "\"TaskCreated\""),
        ("/cluster/csv", "1,\"leader\",\"true\""),
    ] {
        let table = get_page(&api, path, Role::Admin).await;
        assert!(table.status == 200 && table.text.contains(row), "{path}: {}", table.text);
        assert!(table.header("content-type").is_some_and(|kind| kind.starts_with("text/csv")), "{path}");
    }
    assert_eq!(get_page(&api, "/audit/csv", Role::Viewer).await.status, 403);
}

#[actix_web::test]
async fn times_use_the_time_zone_in_the_cookie() {
    let api = Api::start();
    let kept = fill(&api, "/zone", &[("zone", "asia/tokyo")]).await;
    let cookie = kept.header("set-cookie").expect("a cookie");
    assert!(kept.status == 303 && cookie.starts_with("zone=Asia/Tokyo;"), "{cookie}");
    assert_eq!(fill(&api, "/zone", &[("zone", "Asia/Tokio")]).await.status, 422);
    let daily = json!({ "trigger": { "type": "cron", "expression": "0 2 * * *", "timezone": "UTC" } });
    let id = text(&api.create(with(manual("daily"), daily)).await, "id");
    let cookies = format!("zone=Asia/Tokyo; escapement={}", api.token("vera", "acme", &[Role::Viewer]));
    let path = format!("/tasks/{id}");
    let page = api.send(ApiRequest::of(Method::GET, &path).header("Cookie", &cookies)).await.text;
    assert!(page.contains(", 11:00:00</time>") && page.contains(">02:00 UTC<"), "both clocks: {page}");
}

#[actix_web::test]
async fn an_execution_shows_its_chain_with_downstream_tasks() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let build = text(&api.create(manual("build")).await, "id");
    let after = json!({ "trigger": { "type": "after", "tasks": [build] } });
    api.create(with(manual("<deploy>"), after)).await;
    let run = post_form(&api, &format!("/tasks/{build}/run"), "http://node.example").await;
    let page = get_page(&api, run.header("location").expect("the run's page"), Role::Viewer).await.text;
    let expected_text = "<title>&#60;deploy&#62;: Upcoming waiting for 1 task, after build</title>";
    assert!(page.contains("<h2>Chain</h2>") && page.contains(expected_text), "{page}");
    assert!(page.contains("<title>build: Running"), "{page}");
}

#[actix_web::test]
async fn an_active_alert_is_on_the_alerts_page_and_the_home_page() {
    let api = Api::start();
    let id = text(&api.create(manual("nightly")).await, "id");
    let rule = json!({ "figure": "queue_length", "limit": 0 });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/alerts/crowded").json(&rule)).await.expect(201);
    let calm = get_page(&api, "/alerts", Role::Viewer).await.text;
    assert!(calm.contains("All metrics are within their thresholds") && calm.contains("at most 0"), "{calm}");
    post_form(&api, &format!("/tasks/{id}/run"), "http://node.example").await;
    api.node.service.alert_service().check_alert("acme", "crowded").await.expect("checked");
    let reason = "executions waiting for a worker: 1; the threshold is 0";
    let raised = get_page(&api, "/alerts", Role::Viewer).await.text;
    assert!(raised.contains("1 of 1 alert raised") && raised.contains(reason), "{raised}");
    let now = get_page(&api, "/", Role::Viewer).await.text;
    assert!(now.contains("<h1>One problem needs attention</h1>") && now.contains(reason), "{now}");
    assert!(get_page(&api, "/alerts/csv", Role::Viewer).await.text.contains(reason));
}

#[actix_web::test]
async fn a_watched_number_is_plotted_on_its_tasks_page() {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    let id = text(&api.create(manual("nightly")).await, "id");
    let rule =
        json!({ "figure": "result", "pointer": "/passed", "below": 10, "tasks": { "names": ["nightly"] } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/alerts/few").json(&rule)).await.expect(201);
    let run = post_form(&api, &format!("/tasks/{id}/run"), "http://node.example").await;
    let run = run.header("location").and_then(|page| page.rsplit('/').next()).expect("the run's page");
    api.node.succeed(run.parse().expect("an id"));
    api.node.service.alert_service().check_results(&mut Default::default()).await;

    let page = get_page(&api, &format!("/tasks/{id}"), Role::Viewer).await.text;
    assert!(page.contains("was 7; the minimum is 10") && page.contains("<circle class=\"m-no\""), "{page}");
    assert!(
        get_page(&api, "/alerts", Role::Viewer).await.text.contains("Result /passed (nightly): at least 10")
    );
}

#[actix_web::test]
async fn only_users_who_may_create_alert_rules_see_the_command() {
    let api = Api::start();
    assert!(get_page(&api, "/alerts", Role::Admin).await.text.contains("escapement alert put"));
    assert!(!get_page(&api, "/alerts", Role::Viewer).await.text.contains("escapement alert put"));
}

#[actix_web::test]
async fn a_large_body_is_compressed_if_the_client_accepts_gzip() {
    let api = Api::start();
    let style =
        |coding: &str| ApiRequest::of(Method::GET, "/assets/style.css").header("Accept-Encoding", coding);
    let plain = api.send(style("identity")).await;
    assert_eq!((plain.header("content-encoding"), plain.header("vary")), (None, Some("accept-encoding")));
    let packed = api.send(style("br, gzip")).await;
    assert_eq!(packed.header("content-encoding"), Some("gzip"));
    assert!(packed.text.len() < plain.text.len(), "{} of {}", packed.text.len(), plain.text.len());
    let short = get_page(&api, "/cluster", Role::Viewer).await;
    assert_eq!(short.header("content-encoding"), None);
}

#[actix_web::test]
async fn a_browser_gets_a_page_for_an_unknown_address() {
    let api = Api::start();
    let cookie = format!("escapement={}", api.token("vera", "acme", &[Role::Viewer]));
    let get =
        |path| ApiRequest::of(Method::GET, path).header("Cookie", &cookie).header("Accept", "text/html,*/*");
    let page = api.send(get("/taks")).await;
    assert!(page.status == 404 && page.text.contains("There is no page at this address"), "{}", page.text);
    api.send(get("/api/taks")).await.problem(404, "not_found");
}

#[actix_web::test]
async fn the_navigation_offers_exactly_the_pages_that_a_role_may_open() {
    let api = Api::start();
    for role in [Role::Viewer, Role::Admin] {
        for (from, to) in [
            ("/limits", "/settings/secrets"),
            ("/limits", "/settings/api-keys"),
            ("/limits", "/settings/agent-tokens"),
            ("/limits", "/settings/calendars"),
            ("/report", "/audit"),
            ("/tasks", "/timers"),
        ] {
            let is_offered =
                get_page(&api, from, role.clone()).await.text.contains(&format!("href=\"{to}\""));
            assert_eq!(is_offered, get_page(&api, to, role.clone()).await.status == 200, "{role:?} {to}");
        }
    }
}
