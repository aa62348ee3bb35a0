//! The notification API.

use actix_web::http::Method;
use escapement_service::monitoring::notifications::DeliveryFailure;
use serde_json::{Value, json};

use super::{Api, ApiRequest, items};

fn put(notification: &Value) -> ApiRequest<'_> {
    ApiRequest::of(Method::PUT, "/api/notifications/on-call").json(notification)
}

#[actix_web::test]
async fn a_notification_is_put_read_sent_back_and_deleted_and_its_secrets_stay() {
    let api = Api::start();
    let url = "https://hooks.example/T0/B0/x";
    let made = api.send_as_admin(put(&json!({ "channel": { "type": "slack", "url": url } }))).await;
    assert_eq!(made.header("location"), Some("/api/notifications/on-call"));
    let made = made.expect(201);
    assert_eq!((&made["version"], &made["channel"]["url"]), (&json!(1), &json!("***")));
    assert_eq!(made["remind_every"], "1d");
    let mut changed = api.get("/api/notifications/on-call").await.expect(200);
    changed["after_failures"] = json!(3);
    assert_eq!(api.send_as_admin(put(&changed)).await.expect(200)["version"], 2);
    api.send_as_admin(ApiRequest::of(Method::POST, "/api/notifications/on-call/test")).await.expect(204);
    let sent = api.node.messages.sent.lock()[0].clone();
    assert_eq!(sent.title(), "Test notification from Escapement");
    assert!(sent.text().starts_with("This is a test of the notification"), "{}", sent.text());
    assert_eq!(items(&api.get("/api/notifications").await.expect(200)).len(), 1);
    api.send_as_admin(ApiRequest::of(Method::DELETE, "/api/notifications/on-call")).await.expect(204);
    api.get("/api/notifications/on-call").await.problem(404, "not_found");
}

#[actix_web::test]
async fn a_rejected_notification_reports_the_reason() {
    let api = Api::start();
    let hidden = json!({ "channel": { "type": "slack", "url": "***" } });
    assert_eq!(api.send_as_admin(put(&hidden)).await.problem(422, "invalid"), ["/channel"]);
    api.send_as_admin(put(&json!({ "channel": { "type": "email", "to": "ops@example.com" } })))
        .await
        .expect(201);
    *api.node.messages.refuses.lock() = Some(DeliveryFailure::no_mail_server());
    api.send_as_admin(ApiRequest::of(Method::POST, "/api/notifications/on-call/test")).await.subcode(
        502,
        "not_taken",
        "mail_server_setting",
    );
}
