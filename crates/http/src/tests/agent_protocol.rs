//! Joining, and what an agent's key opens.

use actix_web::http::Method;
use escapement_base::codec::VERSION;
use escapement_security::agent_credentials::AgentKey;
use serde_json::json;

use super::{Api, ApiRequest, Reply, text};

const INPUTS: &str = "/api/agent/inputs/0190d1c2-0000-7000-8000-000000000000";

fn key(name: &str, secret: &str) -> AgentKey {
    AgentKey { tenant: "acme".into(), name: name.into(), secret: secret.into() }
}

async fn single_use_token(api: &Api) -> String {
    text(&api.post("/api/agent-tokens", &json!({ "uses": 1 })).await.expect(201), "token").to_owned()
}

async fn join(api: &Api, token: &str, key: &AgentKey) -> Reply {
    let body = json!({ "token": token, "name": key.name, "key_digest": key.digest().to_string() });
    api.send(ApiRequest::of(Method::POST, "/api/agent/join").json(&body)).await
}

async fn status(api: &Api, method: Method, path: &str, key: &AgentKey) -> u16 {
    api.send(ApiRequest::of(method, path).token(&key.expose())).await.status
}

#[actix_web::test]
async fn a_join_needs_the_secret_of_its_token_and_can_be_repeated() {
    let api = Api::start_with(None);
    let (token, web) = (single_use_token(&api).await, key("web-1", "one"));
    join(&api, &format!("{token}x"), &web).await.expect(401);
    for _ in 0..2 {
        assert_eq!(join(&api, &token, &web).await.expect(200), json!({ "tenant": "acme", "name": "web-1" }));
    }
    join(&api, &token, &key("web-2", "two")).await.expect(401);
}

#[actix_web::test]
async fn an_agent_key_opens_only_the_agent_routes_and_only_until_it_is_revoked() {
    let api = Api::start_with(None);
    let web = key("web-1", "one");
    join(&api, &single_use_token(&api).await, &web).await.expect(200);
    assert_eq!(status(&api, Method::GET, INPUTS, &web).await, 404);
    assert_eq!(status(&api, Method::POST, "/api/agent/sync", &web).await, 422);
    assert_eq!(status(&api, Method::GET, "/api/agents", &web).await, 401);
    assert_eq!(status(&api, Method::GET, INPUTS, &key("web-1", "other")).await, 401);
    assert!(api.send_as_admin(ApiRequest::of(Method::DELETE, "/api/agents/web-1")).await.status < 300);
    assert_eq!(status(&api, Method::GET, INPUTS, &web).await, 401);
}

#[actix_web::test]
async fn a_request_in_a_newer_format_differs_from_a_malformed_one() {
    let api = Api::start_with(None);
    let web = key("web-1", "one");
    join(&api, &single_use_token(&api).await, &web).await.expect(200);

    let sync =
        |version| ApiRequest::of(Method::POST, "/api/agent/sync").token(&web.expose()).bytes(vec![version]);
    api.send(sync(VERSION + 1)).await.subcode(422, "invalid", "unknown_format");
    assert_eq!(api.send(sync(VERSION)).await.expect(422).get("subcode"), None);
}
