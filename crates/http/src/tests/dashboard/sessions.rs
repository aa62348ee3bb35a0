//! Signing out.

use actix_web::http::Method;
use escapement_security::Role;
use serde_json::json;

use crate::tests::{Api, ApiRequest, Reply};

fn form<'a>(path: &'a str, body: &str) -> ApiRequest<'a> {
    ApiRequest::of(Method::POST, path)
        .header("Content-Type", "application/x-www-form-urlencoded")
        .bytes(body.as_bytes().to_vec())
}

/// The value of the session cookie that a response sets.
fn cookie_in(reply: &Reply) -> Option<String> {
    Some(reply.header("set-cookie")?.strip_prefix("escapement=")?.split(';').next()?.to_owned())
}

async fn sign_in(api: &Api, token: &str) -> Option<String> {
    cookie_in(&api.send(form("/sign-in", &format!("token={token}"))).await)
}

fn with_session<'a>(request: ApiRequest<'a>, session: &str) -> ApiRequest<'a> {
    request.header("Cookie", &format!("escapement={session}"))
}

#[actix_web::test]
async fn signing_out_ends_every_use_of_that_cookie_and_nothing_else() {
    let api = Api::start();
    for token in [api.token("vera", "acme", &[Role::Viewer]), api.key("wall", json!({})).await] {
        let ended = sign_in(&api, &token).await.expect("a session");
        let other = sign_in(&api, &token).await.expect("a session");
        assert!(!ended.contains(&token[token.len() - 20..]), "the cookie reveals its token");
        assert_eq!(sign_in(&api, &ended).await, None, "a cookie began another session");
        let page = || ApiRequest::of(Method::GET, "/tasks");
        assert_eq!(api.send(with_session(page(), &ended)).await.status, 200);

        // The second click finds no session.
        for _ in 0..2 {
            let reply = api.send(with_session(form("/sign-out", ""), &ended)).await;
            assert_eq!((reply.status, cookie_in(&reply).as_deref()), (303, Some("")), "{}", reply.text);
        }

        for request in [page(), page().via_other_node()] {
            let reply = api.send(with_session(request, &ended)).await;
            assert_eq!(reply.header("location"), Some("/sign-in?next=/tasks"));
        }
        let list = || ApiRequest::of(Method::GET, "/api/scheduled-tasks");
        api.send(list().token(&ended)).await.problem(401, "unauthenticated");
        assert_eq!(api.send(list().token(&token)).await.status, 200);
        assert_eq!(api.send(with_session(page(), &other)).await.status, 200);
    }
}
