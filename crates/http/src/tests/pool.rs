//! What a tenant's backlog in the pool means for its requests, and for those of others.

use std::sync::{Arc, Barrier};

use actix_web::http::Method;
use escapement_actors::pool::{Lane, Pool, WAITING_MAX, threads_per_tenant};
use escapement_security::{Keys, Role};
use futures::FutureExt as _;
use futures::future::join_all;
use serde_json::json;

use super::{Api, ApiRequest, SECRET, Site, TestNode, manual, with};

#[actix_web::test]
async fn a_request_behind_its_tenants_backlog_is_refused_and_all_others_are_served() {
    let mut node = TestNode::newest();
    node.service = node.service.with_threads();
    let api = Api::on(node, Keys::from_bytes(SECRET).expect("a key"), None, Site::default());
    let create = async |tenant: &str, task| {
        let token = api.token("ada", tenant, &[Role::Admin]);
        api.send(ApiRequest::of(Method::POST, "/api/scheduled-tasks").json(&task).token(&token)).await
    };
    let with_schema =
        with(manual("schema"), json!({ "parameters": { "a": { "pattern": "b", "default": "b" } } }));

    let barrier = Arc::new(Barrier::new(threads_per_tenant() + 1));
    let mut backlog = Vec::new();
    for number in 0..threads_per_tenant() + WAITING_MAX {
        let blocking = (number < threads_per_tenant()).then(|| barrier.clone());
        let work = move || blocking.iter().for_each(|barrier| _ = barrier.wait());
        let mut piece = Pool::Threads.run(Lane::Checking, "busy", work).boxed();
        assert!((&mut piece).now_or_never().is_none());
        backlog.push(piece);
    }

    create("busy", with_schema.clone()).await.problem(503, "busy");
    create("busy", manual("small")).await.expect(201);
    create("quiet", with_schema.clone()).await.expect(201);

    barrier.wait();
    join_all(backlog).await;
    // Its name is free, so the refused request has created nothing.
    create("busy", with_schema).await.expect(201);
}
