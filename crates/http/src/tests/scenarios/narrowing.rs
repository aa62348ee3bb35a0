//! Calendars that restrict a schedule: allow-lists of days, windows in a time zone, and tenant isolation.

use super::*;

const MINUTE_MS: i64 = 60_000;

const DAY_MS: i64 = 1_440 * MINUTE_MS;

/// Creates a calendar.
#[track_caller]
fn put(api: &Client, name: &str, calendar: &Value) {
    let reply = api.send("PUT", &format!("/api/calendars/{name}"), Some(&calendar.to_string()));
    assert_eq!(reply.status, 201, "{}", reply.text);
}

/// The weekday and time of day `ms` from now, in a zone that is `ahead_ms` ahead of UTC.
fn moment(api: &Client, ms: i64, ahead_ms: i64) -> String {
    let days = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    let local = api.now_ms() + ms + ahead_ms;
    let day = usize::try_from(local / DAY_MS % 7).expect("after 1970");
    let minute = local % DAY_MS / MINUTE_MS;
    format!("{} {:02}:{:02}", days[day], minute / 60, minute % 60)
}

/// Creates a task that fires every second, restricted by these calendars.
#[track_caller]
fn within(api: &Client, calendars: &[&str]) -> String {
    api.create_id(&with(noop(&unique("beat"), &every_second()), json!({ "calendars": calendars })))
}

/// Asserts that a calendar has skipped two occurrences of a task, and that none ran.
#[track_caller]
fn assert_skips(api: &Client, task: &str, calendar: &str) {
    let path = format!("/api/scheduled-tasks/{task}");

    let events = items(&api.get(&format!("{path}/events?limit=1000")));
    let skips = events.iter().filter(|event| event["type"] == "TaskSkipped").map(|event| &event["data"]);
    let counts = skips.map(|skip| {
        assert_eq!((&skip["reason"], &skip["calendar"]), (&json!("calendar"), &json!(calendar)), "{skip}");
        skip["count"].as_u64().unwrap_or_default()
    });
    assert!(counts.sum::<u64>() >= 2, "{events:?}");
    assert!(executions(api, task).is_empty(), "an excluded occurrence does not run");
}

#[test]
fn an_occurrence_runs_only_if_every_calendar_allows_it() {
    const KOLKATA_MS: i64 = 330 * MINUTE_MS;
    let api = Client::start();
    let from = api.instant_in(0);
    let days = |from: i64, to: i64| format!("{}/{}", &api.instant_in(from)[..10], &api.instant_in(to)[..10]);
    put(&api, "open", &json!({ "mode": "only", "days": [days(-DAY_MS, DAY_MS)] }));
    put(&api, "another-day", &json!({ "mode": "only", "days": [days(5 * DAY_MS, 6 * DAY_MS)] }));
    let ten = 10 * MINUTE_MS;
    let begin = moment(&api, -ten, KOLKATA_MS);
    let end = moment(&api, ten, KOLKATA_MS);
    put(&api, "blackout", &json!({ "windows": [format!("{begin}-{end} Asia/Kolkata")] }));
    // The same window in UTC is hours away.
    put(&api, "elsewhere", &json!({ "windows": [format!("{begin}-{end}")] }));
    let runs = within(&api, &["open", "elsewhere"]);
    let [closed, blacked] = [within(&api, &["open", "another-day"]), within(&api, &["open", "blackout"])];
    work_until(&api, &runs, 3);
    assert_skips(&api, &closed, "another-day");
    assert_skips(&api, &blacked, "blackout");
    let explanation = api.get(&format!("/api/scheduled-tasks/{runs}/explain"));
    let prefix = "every 1s";
    assert!(
        text(&explanation, "schedule").starts_with(prefix)
            && text(&explanation, "schedule").contains("only on open"),
        "{explanation}"
    );
    // Reconciliation lists each occurrence as skipped by the calendar.
    let to = api.instant_in(0);
    let reconciled = items(&api.get(&format!("/api/audit/fires?from={from}&to={to}&task={blacked}")));
    let settled: Vec<&Value> = reconciled.iter().filter(|fire| fire["status"] != "pending").collect();
    assert!(settled.len() >= 2, "{reconciled:?}");
    for fire in settled {
        assert_eq!((&fire["status"], &fire["reason"]), (&json!("skipped"), &json!("calendar")), "{fire}");
    }
    let explanation =
        api.get(&format!("/api/scheduled-tasks/{blacked}/explain?at={}", text(&reconciled[0], "at")));
    assert_eq!(explanation["instant"]["status"], "skipped", "{explanation}");
    assert!(text(&explanation["instant"], "explanation").contains("`blackout`"), "{explanation}");
}

#[test]
fn a_forbidden_occurrence_can_be_moved_to_an_allowed_time_but_not_skipped() {
    let api = Client::start();
    put(&api, "closed", &json!({ "days": ["2037-03-01"], "timezone": "UTC" }));
    let daily = json!({ "type": "cron", "expression": "@daily" });
    let task =
        with(noop("daily", &daily), json!({ "calendars": ["closed"], "start_at": "2037-02-28T12:00:00Z" }));
    let path = format!("/api/scheduled-tasks/{}", api.create_id(&task));
    let change = |at: &str, action: &str, to: Option<&str>| {
        let body = json!({ "at": at, "do": action, "to": to });
        api.post(&format!("{path}/occurrences"), &body)
    };
    let refused = |at: &str, action: &str, to: Option<&str>| {
        let error = change(at, action, to).expect(422)["errors"][0].clone();
        assert!(text(&error, "detail").contains("`closed`"), "{error}");
        text(&error, "pointer")
    };
    let closed = "2037-03-01T00:00:00Z";
    let open = "2037-03-02T00:00:00Z";
    assert_eq!(refused(closed, "skip", None), "/at");
    assert_eq!(refused(open, "move", Some("2037-03-01T09:00:00Z")), "/to");
    change(closed, "move", Some("2037-03-02T09:00:00Z")).expect(200);
    let next = api.get(&format!("{path}/next?count=2"));
    assert_eq!(next["fires"], json!(["2037-03-02T00:00:00.000Z", "2037-03-02T09:00:00.000Z"]));
}

#[test]
fn calendars_are_scoped_to_their_tenant_and_each_missing_one_is_reported() {
    let acme = Client::start();
    let other = acme.user("eve", "other", Role::Admin);
    put(&acme, "closed", &json!({ "days": ["12-25"] }));
    assert_eq!(other.send("GET", "/api/calendars/closed", None).status, 404);
    put(&other, "closed", &json!({ "days": ["12-31"] }));
    assert_eq!(acme.get("/api/calendars/closed")["days"], json!(["12-25"]));
    put(&acme, "ours", &json!({ "days": ["01-01"] }));
    let task = with(noop("beat", &every_second()), json!({ "calendars": ["ours", "closed", "nights"] }));
    let problem = other.post("/api/scheduled-tasks/", &task).expect(422);
    let errors = problem["errors"].as_array().cloned().unwrap_or_default();
    let pointers: Vec<String> = errors.iter().map(|error| text(error, "pointer")).collect();
    assert_eq!(pointers, ["/calendars/0", "/calendars/2"], "{problem}");
}
