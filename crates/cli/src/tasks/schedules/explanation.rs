//! Output of `task next` and `task explain`: upcoming fires in the task's time zone, and why an occurrence
//! ran or did not.

use escapement_client::client::Client;
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, or_empty};
use escapement_client::table::{Narrow, Sheet, Table};
use escapement_client::zone::Zone;
use escapement_responses::monitors::Monitor;
use escapement_responses::schedules::explanation::{Explanation, Fires, Occurrence};

use crate::tasks::task_view::{add_pings, periodic_monitor, ping_schedule};

/// Formats a task's next fires.
pub(crate) fn fires(next: &Fires, _: Zone) -> String {
    occurrences(&next.occurrences, &next.timezone)
}

fn occurrences(occurrences: &[Occurrence], timezone: &str) -> String {
    let mut table = Table::new(["UTC", &format!("LOCAL ({timezone})"), ""]).narrowing(&[Narrow::Below("")]);
    for occurrence in occurrences {
        table.row([occurrence.at.clone(), occurrence.local.clone(), or_empty(&occurrence.note)]);
    }
    if table.is_empty() { "not scheduled\n".into() } else { table.to_string() }
}

/// Prints an explanation.
pub(crate) async fn print(
    response: &ApiResponse,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let monitor = match screen.output {
        Output::Json => None,
        Output::Table => periodic_monitor(&response.parse::<Explanation>()?.task_id, client).await?,
    };
    screen.response(response, |explained, zone| explanation(explained, monitor.as_ref(), zone))
}

/// Formats an explanation. For a monitor with a period, its pings replace the occurrences of its trigger.
fn explanation(response: &Explanation, monitor: Option<&Monitor>, zone: Zone) -> String {
    let mut sheet = Sheet::default();
    if let Some(period) = monitor.and_then(|monitor| monitor.period.as_ref()) {
        let calendars = response.schedule.find("; ").map_or("", |start| &response.schedule[start..]);
        sheet.line("expects", ping_schedule(period) + calendars);
    } else {
        sheet.line("fires", &response.schedule);
    }
    sheet.line("state", &response.state);
    for wait in &response.waits_for {
        if monitor.is_none() || !matches!(&*wait.reason.to_string(), "instant" | "due") {
            sheet.line("now", &wait.detail);
        }
    }
    if let Some(instant) = &response.instant {
        sheet.line("scheduled", format!("{} ({})", instant.at, instant.local));
        sheet.line("outcome", &instant.status);
        sheet.line("reason", &instant.explanation);
        sheet.line("execution", or_empty(&instant.execution_id));
        sheet.line("log index", or_empty(&instant.log_index));
    }
    if let Some(monitor) = monitor {
        add_pings(&mut sheet, monitor, zone);
        return sheet.to_string();
    }
    format!("{sheet}\n{}", occurrences(&response.next, &response.timezone))
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures::read;
    use serde_json::{Value, json};

    use super::*;

    const UTC: Zone = Zone(Tz::UTC);

    fn next() -> Value {
        json!([
            {"at": "2026-03-28T01:30:00.000Z", "local": "2026-03-28T02:30:00.000+01:00", "note": null},
            {"at": "2026-03-29T01:00:00.000Z", "local": "2026-03-29T03:00:00.000+02:00",
             "note": "clocks forward 1h on Mar 29 at 02:00"}])
    }

    const TABLE: &str = "\
UTC                       LOCAL (Europe/Berlin)
2026-03-28T01:30:00.000Z  2026-03-28T02:30:00.000+01:00
2026-03-29T01:00:00.000Z  2026-03-29T03:00:00.000+02:00  clocks forward 1h on Mar 29 at 02:00
";

    #[test]
    fn upcoming_fires_are_shown_in_utc_and_the_tasks_zone() {
        assert_eq!(
            fires(&read(json!({"fires": [], "timezone": "Europe/Berlin", "occurrences": next()})), UTC),
            TABLE
        );
        assert_eq!(
            fires(&read(json!({"fires": [], "timezone": "UTC", "occurrences": []})), UTC),
            "not scheduled\n"
        );
    }

    #[test]
    fn an_explanation_shows_waits_and_the_outcome_of_an_occurrence() {
        let response = json!({
            "task_id": "t", "schedule": "at 02:30 every day, Berlin time",
            "timezone": "Europe/Berlin", "state": "active", "next": next(),
            "waits_for": [{"reason": "instant", "detail": "it waits for its next instant"},
                          {"reason": "running", "detail": "execution 7: attempt 1 runs"}],
            "instant": {"at": "2026-03-27T01:30:00.000Z", "local": "2026-03-27T02:30:00.000+01:00", "status": "skipped",
                        "explanation": "it was skipped: an earlier execution ran", "execution_id": null, "log_index": 7}});
        let expected = "\
fires      at 02:30 every day, Berlin time
state      active
now        it waits for its next instant
now        execution 7: attempt 1 runs
scheduled  2026-03-27T01:30:00.000Z (2026-03-27T02:30:00.000+01:00)
outcome    skipped
reason     it was skipped: an earlier execution ran
log index  7
";
        assert_eq!(explanation(&read(response), None, UTC), format!("{expected}\n{TABLE}"));
    }
}
