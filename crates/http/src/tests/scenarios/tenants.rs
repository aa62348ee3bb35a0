//! Tenants see nothing of each other, and may use the same names.

use super::*;

/// Two tenants may use the same names for queues, pools, limits, breakers, runs and workers.
#[test]
fn named_resources_are_scoped_to_their_tenant() {
    let acme = Client::start();
    let other = acme.of_tenant("other");
    let task = acme.create_id(&queued("suite", "suites"));
    let id = run(&acme, &task);
    for path in ["/api/pools/staging", "/api/limits/queue/suites"] {
        let body =
            if path.contains("pools") { json!({ "capacity": 1 }) } else { json!({ "max_concurrent": 9 }) };
        acme.send("PUT", path, Some(&body.to_string())).expect(201);
        other.send("GET", path, None).expect(404);
        other.send("DELETE", path, None).expect(404);
    }
    acme.send("PUT", "/api/breakers/queue:suites", Some(r#"{"state": "open"}"#)).expect(200);
    assert_ne!(other.send("GET", "/api/breakers/queue:suites", None).expect(200)["state"], "open");
    acme.send("PUT", "/api/breakers/queue:suites", Some(r#"{"state": "closed"}"#)).expect(200);
    let request = json!({ "worker": "w", "max": 5 });
    assert!(lease(&other, "suites", &request).is_empty(), "queues are scoped to the tenant");
    other.post("/api/queues/suites/pause", &Value::Null).expect(200);
    let mine = lease(&acme, "suites", &request).remove(0);
    assert_eq!(mine["id"], json!(id), "pausing a queue does not affect another tenant");
    for worker in items(&other.get("/api/workers")) {
        assert!(!worker["holds"].to_string().contains(&id), "{worker}");
    }
    for list in ["pools", "limits"] {
        assert!(items(&other.get(&format!("/api/{list}"))).is_empty(), "{list}");
    }
    let failed = json!({ "lease_token": mine["lease_token"], "outcome": "failed" });
    acme.post(&format!("/api/executions/{id}/complete"), &failed).expect(200);
    assert_status(&acme, &id, "failed");
    let dead = "/api/dead-letters/";
    assert_eq!((items(&acme.get(dead)).len(), items(&other.get(dead)).len()), (1, 0));
    for (method, path) in [
        ("GET", format!("/api/runs/{id}")),
        ("POST", format!("/api/runs/{id}/cancel")),
        ("POST", format!("/api/runs/{id}/retry")),
        ("POST", format!("/api/executions/{id}/retry")),
    ] {
        other.send(method, &path, None).expect(404);
    }
    assert_eq!(acme.get(&format!("/api/executions/{id}"))["attempt"], 1);
}
