//! A node behind a reverse proxy that serves it under a path.

use std::collections::BTreeSet;

use actix_web::http::Method;
use escapement_domain::messages::command::Programs;
use escapement_security::Role;
use serde_json::json;

use super::{Api, ApiRequest, interval, manual, text};

const PUBLIC_URL: &str = "https://ops.example/cron";

/// The values of all attributes of a page that hold a URL.
fn urls(page: &str) -> Vec<String> {
    let after = |attribute| page.split(attribute).skip(1).filter_map(|rest: &str| rest.split('"').next());
    let found = ["href=\"", "src=\"", "action=\""].into_iter().flat_map(after);
    found.filter(|url| !url.starts_with('#')).map(|url| url.replace("&#38;", "&")).collect()
}

#[actix_web::test]
async fn every_link_of_every_page_stays_below_the_public_path() {
    let api = Api::behind(PUBLIC_URL);
    api.node.worker(Programs::Any);
    let task = api.create(interval("nightly", "1h")).await;
    let run = api.post(&format!("/api/scheduled-tasks/{}/run", text(&task, "id")), &json!({})).await;
    api.node.succeed(text(&run.expect(202), "id").parse().expect("a UUID"));
    let cookie = format!("escapement={}", api.token("ada", "acme", &[Role::Admin]));
    let mut seen = BTreeSet::new();
    let mut open = vec!["/cron/".to_owned(), "/cron/tasks/unknown".to_owned()];
    open.extend(urls(&api.send(ApiRequest::of(Method::GET, "/cron/")).await.text));
    while let Some(url) = open.pop() {
        assert!(url.starts_with("/cron/"), "{url}");
        // The timeline links to ever earlier times.
        let path = url.split(['?', '#']).next().unwrap_or_default();
        if seen.insert(path.to_owned()) && !path.ends_with("/csv") && !path.contains("/docs/") {
            let page = api.send(ApiRequest::of(Method::GET, path).header("Cookie", &cookie)).await;
            assert!(page.status != 404 || path.ends_with("unknown"), "{path}");
            open.extend(page.header("location").map(str::to_owned));
            if page.header("content-type").is_some_and(|kind| kind.starts_with("text/html")) {
                open.extend(urls(&page.text));
            }
        }
    }
    for expected in ["/executions/", "/history", "/edit", "/audit/csv", "/docs/index.html", "/sign-in"] {
        assert!(seen.iter().any(|path| path.contains(expected)), "{expected} in {seen:?}");
    }
}

/// Covers the links that only appear in states which the test above does not reach.
#[test]
fn every_link_in_a_template_starts_with_the_base_path() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../dashboard/templates");
    for entry in std::fs::read_dir(directory).expect("the templates") {
        let path = entry.expect("an entry").path();
        for url in urls(&std::fs::read_to_string(&path).expect("text")) {
            let has_base = url.starts_with("{{ crate::base() }}") || url.starts_with("{{ provider_url }}");
            assert!(has_base, "{url} in {}", path.display());
        }
    }
}

#[actix_web::test]
async fn the_api_hands_out_public_urls_whether_or_not_the_proxy_removes_the_path() {
    let api = Api::behind(PUBLIC_URL);
    for path in ["/api/scheduled-tasks", "/cron/api/scheduled-tasks", "/cron/api/v1/scheduled-tasks/"] {
        let created = api.post(path, &manual(&super::unique("one"))).await;
        let location = format!("/cron/api/scheduled-tasks/{}", text(&created.expect(201), "id"));
        assert_eq!(created.header("location"), Some(&*location));
    }
    assert_eq!(api.get("/openapi.json").await.expect(200)["servers"], json!([{ "url": "/cron" }]));
}

#[actix_web::test]
async fn changing_the_time_zone_returns_to_the_same_page() {
    let api = Api::behind(PUBLIC_URL);
    let cookie = format!("escapement={}", api.token("ada", "acme", &[Role::Admin]));
    for (page, expected) in [("/tasks?name=a", "/cron/tasks?name=a"), ("", "/cron/"), ("?a=b", "/cron/?a=b")]
    {
        let form = ApiRequest::of(Method::POST, "/zone")
            .header("Cookie", &cookie)
            .header("Origin", "https://ops.example")
            .header("Referer", &format!("{PUBLIC_URL}{page}"))
            .header("Content-Type", "application/x-www-form-urlencoded");
        let reply = api.send(form.bytes(b"zone=UTC".to_vec())).await;
        assert_eq!(reply.header("location"), Some(expected));
        assert!(reply.header("set-cookie").is_some_and(|cookie| cookie.contains("Path=/cron; Secure")));
    }
}
