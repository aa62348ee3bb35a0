//! The API for secrets and API keys, and the rate limit on invalid tokens.

use actix_web::http::Method;
use serde_json::json;

use super::{Api, ApiRequest, items, text};

#[actix_web::test]
async fn a_secret_is_put_listed_and_deleted_and_its_value_is_never_returned() {
    let api = Api::start();
    let put = |value: &str| ApiRequest::of(Method::PUT, "/api/secrets/db").json(&json!({ "value": value }));
    let made = api.send_as_admin(put("s3cret")).await;
    assert_eq!(made.header("location"), Some("/api/secrets/db"));
    assert_eq!(made.expect(201)["version"], 1);
    assert_eq!(api.send_as_admin(put("s3cret2")).await.expect(200)["version"], 2);
    let listed = api.get("/api/secrets/").await;
    let secrets = listed.expect(200);
    let only = &items(&secrets)[0];
    assert_eq!((text(only, "name"), text(only, "updated_by")), ("db".into(), "ada".into()));
    assert!(!listed.text.contains("s3cret"), "{}", listed.text);
    api.send_as_admin(ApiRequest::of(Method::DELETE, "/api/secrets/db")).await.expect(204);
    api.send_as_admin(ApiRequest::of(Method::DELETE, "/api/secrets/db")).await.problem(404, "not_found");
}

#[actix_web::test]
async fn each_validation_error_has_its_pointer() {
    let api = Api::start();
    let put = |body: serde_json::Value| ApiRequest::of(Method::PUT, "/api/secrets/db").json(&body);
    assert_eq!(
        api.send_as_admin(put(json!({ "value": "", "x": 1 }))).await.problem(422, "invalid"),
        ["/value", "/x"]
    );
    assert_eq!(api.send_as_admin(put(json!({}))).await.problem(422, "invalid"), ["/value"]);
    let wrong = json!({ "name": "a b", "roles": ["root"], "expires_in": "1s" });
    let pointers = api.post("/api/api-keys", &wrong).await.problem(422, "invalid");
    assert_eq!(pointers, ["/roles/0", "/expires_in"]);
    let unnamed = json!({ "name": "a b", "roles": ["viewer"] });
    assert_eq!(api.post("/api/api-keys", &unnamed).await.problem(422, "invalid"), ["/name"]);
}

#[actix_web::test]
async fn a_key_is_returned_once_and_expires() {
    let api = Api::start();
    let wanted = json!({ "name": "ci", "roles": ["viewer"], "expires_in": "1h" });
    let token = text(&api.post("/api/api-keys", &wanted).await.expect(201), "token");
    api.send(ApiRequest::of(Method::GET, "/api/scheduled-tasks").token(&token)).await.expect(200);
    api.send(ApiRequest::of(Method::GET, "/api/api-keys").token(&token)).await.problem(403, "forbidden");
    assert!(!api.get("/api/api-keys").await.text.contains(&token));
    api.node.advance(3_600_000);
    api.send(ApiRequest::of(Method::GET, "/api/scheduled-tasks").token(&token))
        .await
        .problem(401, "unauthenticated");
}

#[actix_web::test]
async fn invalid_tokens_are_rate_limited_and_valid_ones_still_pass() {
    let api = Api::start();
    let wrong = || api.send(ApiRequest::of(Method::GET, "/api/scheduled-tasks").token("wrong"));
    for _ in 0..60 {
        wrong().await.problem(401, "unauthenticated");
    }
    let refused = wrong().await;
    refused.problem(429, "too_often");
    assert!(matches!(refused.header("retry-after"), Some("1" | "2")), "{:?}", refused.header("retry-after"));
    api.get("/api/scheduled-tasks").await.expect(200);
    api.node.advance(2_000);
    wrong().await.problem(401, "unauthenticated");
}
