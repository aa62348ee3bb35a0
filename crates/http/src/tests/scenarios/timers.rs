//! Timers that are set in bulk.

use super::*;

const TIMERS: &str = "/api/scheduled-tasks/by-name/remind/timers";

fn by_timer() -> Value {
    json!({ "type": "timer" })
}

fn with_order(task: Value) -> Value {
    with(task, json!({ "parameters": { "order": { "type": "integer" } } }))
}

fn cancel(api: &Client, key: &str) -> Reply {
    api.send("DELETE", &format!("{TIMERS}/{key}"), None)
}

#[test]
fn a_repeated_bulk_request_sets_nothing_again() {
    let api = Client::start();
    api.create(&noop("remind", &by_timer()));
    let keys = || (0..1_100).map(|number| number.to_string());
    let body =
        Value::from_iter(keys().map(|key| json!({ "key": key, "at": "2099-01-01T00:00:00Z" }))).to_string();
    let send = || api.send_with("POST", &format!("{TIMERS}/bulk"), &[("Idempotency-Key", "k")], Some(&body));
    assert_eq!(send().expect(200), json!({ "created": 1_100, "replaced": 0 }));
    assert_eq!(cancel(&api, "1099").status, 204);
    assert_eq!(send().expect(200)["created"], 1_100);
    assert!(
        api.all(&format!("{TIMERS}?consistency=local"))
            .iter()
            .map(|timer| text(timer, "key"))
            .eq(keys().take(1_099))
    );
}

#[test]
fn invalid_timers_are_named_and_none_is_set() {
    let api = Client::start();
    api.create(&with_order(noop("remind", &by_timer())));
    let good = json!({ "key": "a", "in": "1h", "parameters": { "order": 1 } });
    for (change, pointer) in [
        (json!({ "key": "a" }), "/1/key"),
        (json!({ "key": "bulk" }), "/1/key"),
        (json!({ "key": "b", "in": null }), "/1/in"),
        (json!({ "key": "b", "at": api.instant_in(0) }), "/1/at"),
        (json!({ "key": "b", "parameters": null }), "/1/parameters/order"),
        (json!({ "key": "b", "parameters": { "order": "x" } }), "/1/parameters/order"),
    ] {
        let problem =
            api.post(&format!("{TIMERS}/bulk"), &json!([good, with(good.clone(), change)])).expect(422);
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{problem}");
    }
    assert_eq!(api.get(TIMERS)["items"], json!([]));
    for ignored in [json!({ "jitter": "1s" }), json!({ "delete_after": "1s" })] {
        api.post("/api/scheduled-tasks", &with(noop("other", &by_timer()), ignored)).expect(422);
    }
}
