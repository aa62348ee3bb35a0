//! Searching, counting and grouping the jobs of a task.

use super::*;

/// Starts the orders 1 to 12 at once. The first two time out at a gateway, and the others up to 9 are not found.
fn outage(api: &Client) -> String {
    let fields = json!({ "overlap": "allow", "parameters": { "order": { "type": "integer" }, "odd": { "type": "boolean" } } });
    let task = api.create_id(&with(queued("refund", "refunds"), fields));
    let runs = Value::from_iter(
        (1..=12).map(|order| json!({ "parameters": { "order": order, "odd": order % 2 == 1 } })),
    );
    api.post(&format!("/api/scheduled-tasks/{task}/runs"), &json!({ "runs": runs })).expect(202);

    for job in lease(api, "refunds", &json!({ "worker": "w", "max": 9 })) {
        let order = job["parameters"]["order"].as_u64().expect("a number");
        let error = if order < 3 { format!("Timeout after {order}s") } else { format!("no order {order}") };
        let failure = json!({ "lease_token": job["lease_token"], "outcome": "failed", "error": error });
        api.post(&path(&job, "complete"), &failure).expect(200);
    }
    task
}

/// The numbers on all pages of a list, whose count must agree.
fn numbers(api: &Client, filter: &str) -> Vec<Value> {
    let mut numbers = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = api.get(&format!("/api/executions?limit=5&{filter}{cursor}"));
        numbers.extend(items(&page).iter().map(|job| job["number"].clone()));
        let Some(next) = page["next_cursor"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    assert_eq!(api.get(&format!("/api/executions/count?{filter}"))["count"], numbers.len());
    numbers
}

#[test]
fn one_filter_lists_and_counts_jobs_in_the_order_of_their_numbers() {
    let api = Client::start();
    let task = outage(&api);
    assert_eq!(numbers(&api, &format!("task_id={task}")), Vec::from_iter((1..=12).rev()));
    assert_eq!(numbers(&api, "param=odd=true&param=order=1"), [1]);
    assert_eq!(numbers(&api, "param=odd=false&status=queued"), [12, 10]);
    assert_eq!(numbers(&api, "error=timeout"), [2, 1]);
    assert_eq!(api.list("/api/dead-letters?param=odd=false").len(), 4);

    let errors = api.get(&format!("/api/scheduled-tasks/{task}/errors"));
    let largest = &errors["groups"][0];
    assert_eq!([&errors["total"], &errors["other"], &largest["count"]], [9, 0, 7]);
    assert_eq!(largest["pattern"], "no order <*>");
    assert_eq!(numbers(&api, &format!("cause={}", text(largest, "cause"))), [9, 8, 7, 6, 5, 4, 3]);
}

#[test]
fn nobody_finds_or_counts_what_they_cannot_read() {
    let api = Client::start();
    let task = outage(&api);
    for stranger in [api.key("limited", "admin", qa()), api.of_tenant("other")] {
        for filter in ["param=order=1", "error=timeout", "status=failed", &format!("task_id={task}")] {
            assert!(numbers(&stranger, filter).is_empty(), "{filter}");
        }
        assert_eq!(stranger.send("GET", &format!("/api/scheduled-tasks/{task}/errors"), None).status, 404);
    }
}

#[test]
fn an_invalid_filter_is_named() {
    let api = Client::start();
    for filter in ["param=order", "param=", "param=a=1&param=a=2", "error=", "cause=7", "host=a&error=x"] {
        let refused = api.send("GET", &format!("/api/executions?{filter}"), None);
        let name = filter.split('=').next().unwrap_or_default();
        assert!(refused.status / 100 == 4 && refused.text.contains(&format!("?{name}")), "{}", refused.text);
    }
}
