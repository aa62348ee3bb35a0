//! What all forms share: their key, the way back after a mistake, and signing in.

use std::time::Duration;

use actix_web::http::Method;
use escapement_domain::messages::command::Programs;
use escapement_security::Role::{Admin, Viewer};
use escapement_service::monitoring::notifications::DeliveryFailure;
use serde_json::json;

use super::{follow, get_page, submit};
use crate::tests::{Api, ApiRequest, Reply, interval, manual, text, with};

const NAVIGATION: &str = "text/html,application/xhtml+xml";
const LIFE: Duration = Duration::from_secs(60);

fn start() -> Api {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    api
}

/// A request without a session, from a page of the dashboard.
fn from_page<'a>(method: Method, path: &'a str, page: &str) -> ApiRequest<'a> {
    ApiRequest::of(method, path)
        .header("Host", "node.example")
        .header("Origin", "http://node.example")
        .header("Accept", NAVIGATION)
        .header("Referer", &format!("http://node.example{page}"))
}

fn form<'a>(path: &'a str, page: &str, body: &str) -> ApiRequest<'a> {
    let request = from_page(Method::POST, path, page);
    request.header("Content-Type", "application/x-www-form-urlencoded").bytes(body.into())
}

async fn as_admin(api: &Api, request: ApiRequest<'_>) -> Reply {
    api.send(request.header("Cookie", &format!("escapement={}", api.token("ada", "acme", &[Admin])))).await
}

async fn executions(api: &Api) -> u64 {
    api.get("/api/executions/count").await.expect(200)["count"].as_u64().expect("a count")
}

async fn create(api: &Api, name: &str) -> String {
    text(&api.create(with(manual(name), json!({ "overlap": "allow" }))).await, "id")
}

#[track_caller]
fn assert_has(page: &str, parts: &[&str]) {
    for part in parts {
        assert!(page.contains(part), "{part} in {page}");
    }
}

#[actix_web::test]
async fn every_form_that_is_posted_has_the_key_of_its_page() {
    let api = start();
    let id = create(&api, "<form method=\"post\">").await;
    let mut keys = Vec::new();
    for path in ["/", "/tasks", "/tasks", "/tasks/new", &format!("/tasks/{id}"), "/tasks/unknown"] {
        let page = get_page(&api, path, Admin).await.text;
        let mut of_page = Vec::new();
        for form in page.split("<form").skip(1) {
            let (tag, content) = form.split_once('>').expect("a tag");
            let key = content.strip_prefix("<input type=\"hidden\" name=\"form_key\" value=\"");
            assert_eq!(key.is_some(), tag.contains("method=\"post\""), "{tag} in {path}");
            of_page.extend(key.and_then(|key| key.split('"').next()).map(str::to_owned));
        }
        of_page.dedup();
        assert!(of_page.len() == 1 && !keys.contains(&of_page[0]), "{of_page:?} in {path}");
        keys.extend(of_page);
    }
}

/// The key is added to the forms that spell their method this way.
#[test]
fn every_template_spells_the_method_of_a_form_alike() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../dashboard/templates");
    for entry in std::fs::read_dir(directory).expect("the templates") {
        let path = entry.expect("an entry").path();
        if path.extension().is_none_or(|extension| extension != "html") {
            continue;
        }
        let template = std::fs::read_to_string(&path).expect("text");
        let known = [" method=\"post\"", " method=\"dialog\""].map(|method| template.matches(method).count());
        assert_eq!(template.matches("method=").count(), known.iter().sum::<usize>(), "{}", path.display());
    }
}

#[actix_web::test]
async fn a_double_click_starts_one_run_also_on_two_nodes() {
    let api = start();
    let path = format!("/tasks/{}/run", create(&api, "nightly").await);
    let click = |key: &str| form(&path, "/tasks", &format!("form_key={key}"));

    let (first, second, elsewhere) = tokio::join!(
        as_admin(&api, click("a")),
        as_admin(&api, click("a")),
        as_admin(&api, click("a").via_other_node())
    );
    let run = first.header("location").filter(|page| page.starts_with("/executions/")).expect("a run");
    assert_eq!([second.header("location"), elsewhere.header("location")], [Some(run); 2]);
    assert_eq!(executions(&api).await, 1);

    assert_ne!(as_admin(&api, click("b")).await.header("location"), Some(run));
    assert_eq!(executions(&api).await, 2);
}

#[actix_web::test]
async fn each_command_of_a_form_takes_effect_once() {
    let api = start();
    let yaml = "{name: nightly, overlap: allow, action: {type: builtin, operation: noop}}";
    let body = format!("form_key=a&then=run&yaml={yaml}");
    let created = as_admin(&api, form("/tasks/new", "/tasks/new", &body)).await;
    let again = as_admin(&api, form("/tasks/new", "/tasks/new", &body).via_other_node()).await;
    assert_eq!((again.status, again.header("location")), (303, created.header("location")), "{}", again.text);
    assert_eq!(executions(&api).await, 1);

    let body =
        format!("form_key=b&then=run&task={}&task={}", create(&api, "a").await, create(&api, "b").await);
    as_admin(&api, form("/task-selection", "/tasks", &body)).await;
    as_admin(&api, form("/task-selection", "/tasks", &body).via_other_node()).await;
    assert_eq!(executions(&api).await, 3);
}

#[actix_web::test]
async fn a_form_with_files_is_recognized_under_another_boundary() {
    let api = start();
    let task =
        api.create(with(manual("a"), json!({ "overlap": "allow", "parameters": { "day": {} } }))).await;
    let path = format!("/tasks/{}/run", text(&task, "id"));
    for (boundary, day, count) in [("one", "1", 1), ("two", "1", 1), ("two", "2", 2)] {
        let part = |name: &str, value: &str| {
            format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        };
        let body = format!("{}{}--{boundary}--\r\n", part("form_key", "a"), part("parameter.day", day));
        let kind = format!("multipart/form-data; boundary={boundary}");
        let request = from_page(Method::POST, &path, &path).header("Content-Type", &kind);
        let started = as_admin(&api, request.bytes(body.into())).await;
        assert_eq!((started.status, executions(&api).await), (303, count), "{}", started.text);
    }
}

#[actix_web::test]
async fn a_corrected_form_is_accepted_under_the_same_key() {
    let api = start();
    let send = async |capacity: &str| {
        let body = format!("form_key=a&name=db&capacity={capacity}");
        as_admin(&api, form("/settings/pools/new", "/settings/pools/new", &body)).await
    };
    let returned = send("many").await;
    assert_eq!(returned.status, 422);
    assert_has(&returned.text, &["value=\"many\"", "data-reload=\"/settings/pools/new\""]);
    assert_eq!(send("2").await.status, 303);
    assert_eq!(api.get("/api/pools/db").await.expect(200)["capacity"], 2);
}

#[actix_web::test]
async fn one_user_does_not_get_the_response_of_another() {
    let api = start();
    let path = format!("/tasks/{}/run", create(&api, "nightly").await);
    for subject in ["ada", "bob"] {
        let cookie = format!("escapement={}", api.token(subject, "acme", &[Admin]));
        api.send(form(&path, "/tasks", "form_key=a").header("Cookie", &cookie)).await;
    }
    assert_eq!(executions(&api).await, 2);
}

#[actix_web::test]
async fn a_failed_test_message_redirects_and_is_sent_once() {
    let api = start();
    let channel = json!({ "channel": { "type": "webhook", "url": "https://a.example/" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/notifications/one").json(&channel)).await.expect(201);
    *api.node.messages.refuses.lock() = Some(DeliveryFailure::temporary("the pager is down"));

    for _ in 0..2 {
        let failed = submit(&api, "/notifications/one/test", Admin, &[("form_key", "a")]).await;
        assert_has(&follow(&api, &failed).await, &["<code>one</code> failed", "the pager is down"]);
    }
    assert_eq!(api.node.messages.sent.lock().len(), 1);
}

#[actix_web::test]
async fn a_blank_reason_leads_back_to_its_page_which_shows_the_error_once() {
    let api = start();
    let path = format!("/tasks/{}/resolve", text(&api.create(interval("backup", "1h")).await, "id"));
    let body = "form_key=a&reason=+&at=2026-03-01T12:00:00Z";
    let refused = as_admin(&api, form(&path, "/ledger?task=backup", body)).await;
    assert_eq!((refused.status, refused.header("location")), (303, Some("/ledger?task=backup")));
    let parts = ["Change filter", "data-form=\"refused\" data-field=\"reason\"", "reason: is required"];
    assert_has(&follow(&api, &refused).await, &parts);

    let notice = refused.header("set-cookie").and_then(|cookie| cookie.split(';').next()).expect("a notice");
    let open = async |path| as_admin(&api, ApiRequest::of(Method::GET, path).header("Cookie", notice)).await;
    let other = open("/tasks").await;
    assert!(!other.text.contains("is required") && other.header("set-cookie").is_none());
    assert!(open("/ledger").await.header("set-cookie").is_some_and(|cookie| cookie.ends_with("Max-Age=0")));
}

#[actix_web::test]
async fn a_mistake_in_a_filter_leads_back_to_the_filter() {
    let api = start();
    api.create(interval("backup", "1h")).await;
    assert_eq!(get_page(&api, "/ledger?task=backup+", Viewer).await.status, 200);

    for (path, field) in [("/ledger?task=bakcup", "task"), ("/ledger?from=soon", "from")] {
        let refused = as_admin(&api, from_page(Method::GET, path, "/ledger")).await;
        assert_eq!(refused.header("location"), Some("/ledger"));
        assert_has(&follow(&api, &refused).await, &[&format!("data-field=\"{field}\"")]);
        // A page cannot lead back to itself.
        assert_has(&as_admin(&api, from_page(Method::GET, path, path)).await.text, &["cannot be shown"]);
    }
}

#[actix_web::test]
async fn dependents_are_named_before_a_deletion_and_in_its_refusal() {
    let api = start();
    let id = create(&api, "extract").await;
    let after = json!({ "trigger": { "type": "after", "tasks": [id] } });
    let load = text(&api.create(with(manual("load"), after)).await, "id");
    let path = format!("/tasks/{id}/delete");

    let page = get_page(&api, &path, Admin).await.text;
    assert_has(&page, &["extract cannot be deleted", ">load<"]);
    assert!(!page.contains("Delete task<"), "{page}");
    let refused = as_admin(&api, form(&path, &path, "form_key=a&version=1")).await;
    assert_has(&follow(&api, &refused).await, &["depend on this task: <code>load</code>"]);

    let alone = submit(&api, "/task-selection/delete", Admin, &[("task", &id)]).await.text;
    assert_has(&alone, &["<code>extract</code> will not be deleted, because these depend on it: load."]);
    let both = submit(&api, "/task-selection/delete", Admin, &[("task", &id), ("task", &load)]).await.text;
    assert!(!both.contains("will not be deleted"), "{both}");
}

#[actix_web::test]
async fn every_error_page_has_the_menu_and_signs_out() {
    let api = start();
    for (roles, path, status) in [
        (&[Viewer][..], "/audit", 403),
        (&[Viewer], "/tasks/unknown", 404),
        (&[Viewer], "/tasks?unknown", 400),
        (&[Viewer], "/nowhere", 404),
        (&[Viewer], "/task-selection", 404),
        (&[], "/", 403),
        (&[], "/tasks", 403),
    ] {
        let token = api.keys.mint_with_groups("vera", "acme", roles, &[], LIFE, api.node.service.now());
        let cookie = format!("escapement={}", token.expect("a token"));
        let page = ApiRequest::of(Method::GET, path).header("Cookie", &cookie).header("Accept", NAVIGATION);
        let page = api.send(page).await;
        assert_eq!(page.status, status, "{path}");
        assert_has(&page.text, &["aria-label=\"Sections\"", "Sign out"]);
        assert_eq!(page.text.contains(">Activity<"), !roles.is_empty(), "{path}");
    }
}

#[actix_web::test]
async fn signing_in_leads_to_the_page_that_was_asked_for_and_never_to_another_site() {
    let api = start();
    let led = api.send(ApiRequest::of(Method::GET, "/tasks?name=a&page=2")).await;
    let page = api.send(ApiRequest::of(Method::GET, led.header("location").expect("a redirect"))).await;
    assert_has(&page.text, &["name=\"next\" value=\"/tasks?name=a&#38;page=2\""]);

    let token = api.token("ada", "acme", &[Admin]);
    for (next, expected) in [
        ("/tasks?name=a%26page=2", "/tasks?name=a&page=2"),
        ("//other.example", "/"),
        ("/%5Cother.example", "/"),
        ("/%09/other.example", "/"),
        ("https://other.example", "/"),
    ] {
        let signed_in = api.send(form("/sign-in", "/sign-in", &format!("token={token}&next={next}"))).await;
        assert_eq!(signed_in.header("location"), Some(expected));
        let again = as_admin(&api, ApiRequest::of(Method::GET, &format!("/sign-in?next={next}"))).await;
        assert_eq!(again.header("location"), Some(expected));
    }
}

#[actix_web::test]
async fn the_sign_in_page_looks_once_for_a_session_that_a_link_from_elsewhere_did_not_bring() {
    let api = start();
    for (path, relation, looks_again) in [
        ("/sign-in?next=/tasks", "cross-site", true),
        ("/", "cross-site", true),
        ("/sign-in?next=/tasks", "same-origin", false),
        ("/sign-in?again&next=/tasks", "cross-site", false),
    ] {
        let page = api.send(ApiRequest::of(Method::GET, path).header("Sec-Fetch-Site", relation)).await;
        assert_eq!(page.text.contains("http-equiv=\"refresh\""), looks_again, "{path} {relation}");
    }
}

#[actix_web::test]
async fn a_form_that_is_sent_without_a_session_returns_after_signing_in() {
    let api = start();
    let led = api.send(form("/tasks/new", "/tasks/new", "form_key=a&name=nightly")).await;
    assert_eq!(led.header("location"), Some("/sign-in?next=/tasks/new"));

    let notice = led.header("set-cookie").and_then(|cookie| cookie.split(';').next()).expect("a notice");
    let page = as_admin(&api, ApiRequest::of(Method::GET, "/tasks/new").header("Cookie", notice)).await;
    assert_has(&page.text, &["Your session had ended", "data-form=\"unsent\""]);
}
