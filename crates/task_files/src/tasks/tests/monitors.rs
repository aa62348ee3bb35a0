//! The run limit of a monitor.

use escapement_base::timestamp::Span;
use escapement_domain::monitoring::monitor::MonitorSettings;

use super::*;

#[test]
fn any_timeout_is_the_run_limit_and_survives_a_response_and_an_export() {
    for (grace, timeout, limit) in [
        ("1h", json!(null), Span::hours(1)),
        ("1h", json!("5m"), Span::minutes(5)),
        ("1m", json!("5m"), Span::minutes(5)),
        ("1h", json!("1h"), Span::hours(1)),
        ("1h", json!("6h"), Span::hours(6)),
        ("30d", json!(null), Span::hours(30 * 24)),
    ] {
        let action = json!({ "type": "queue", "queue": "pings" });
        let stored =
            accepted(&json!({ "name": "job", "action": action, "queue_timeout": grace, "timeout": timeout }));
        let settings = MonitorSettings::of(&stored, stored.queue_timeout.expect("a grace period"), false);
        assert_eq!(settings.run_limit, limit, "{grace} and {timeout}");

        let response = definition_json(&stored);
        assert_eq!(accepted(&response), stored);
        assert_eq!(accepted(&minimal_fields(&response, &defaults()).into()), stored);
    }
}
