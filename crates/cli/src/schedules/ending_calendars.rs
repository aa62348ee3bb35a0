//! Warns of calendars whose list of dates is about to run out.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::system;
use escapement_client::table::visible;
use escapement_domain::ledger::Day;
use escapement_domain::schedule::calendar::Days;
use serde_json::Value;

const NOTICE_DAYS: i32 = 60;

/// The warnings; none if the caller may not read calendars.
pub(crate) async fn fetch_warnings(client: &Client) -> Result<Vec<String>, Failure> {
    let today = Day::in_utc(system::now());
    match client.fetch_all::<Value>(&Request::get(["api", "calendars", ""])).await {
        Ok(calendars) => Ok(calendars.iter().filter_map(|calendar| warning(calendar, today)).collect()),
        Err(Failure::Refused(problem)) if problem.status == 403 => Ok(Vec::new()),
        Err(failure) => Err(failure),
    }
}

/// A list of closed days counts as complete through the year in which its last entry begins. A single closure or a freeze is no
/// yearly list.
fn warning(calendar: &Value, today: Day) -> Option<String> {
    let lists_open_days = calendar["mode"] == "only";
    let days = calendar["days"].as_array().filter(|days| {
        (days.len() > 1 || lists_open_days) && calendar["tasks"] != 0 && calendar["enforce"] != true
    })?;
    let ends = days.iter().filter_map(|days| match days.as_str()?.parse().ok()? {
        Days::Dates { from, to } => Some((from.0, to)),
        Days::Yearly { .. } => None,
    });
    let ends = Vec::from_iter(ends);
    let (year, month, day) = ends.iter().map(|(_, to)| to).max()?;
    let last = Day::parse(&format!("{year}-{month}-{day}"))?;
    let end = if lists_open_days { last } else { Day::parse(&format!("{}-12-31", ends.iter().max()?.0))? };

    let name = visible(calendar["name"].as_str()?);
    (end.0 - today.0 <= NOTICE_DAYS)
        .then(|| format!("the calendar `{name}` lists no date after {last}; add the later ones"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_warning_begins_sixty_days_before_the_end_of_the_last_listed_year() {
        let mut calendar =
            json!({ "name": "bank", "tasks": 1, "days": ["Sat", "2027-03-26/2027-03-29", "12-25"] });
        let warns = |calendar: &Value, today| warning(calendar, Day::parse(today).expect("a date")).is_some();
        assert!(
            !warns(&calendar, "2027-10-31")
                && warns(&calendar, "2027-11-01")
                && warns(&calendar, "2028-06-01")
        );

        calendar["days"] = json!(["2027-03-26", "2027-12-31/2028-01-02"]);
        assert!(warns(&calendar, "2027-11-01"), "a closure over the new year lists no holidays of that year");
        assert!(warns(
            &json!({ "name": "open", "tasks": 1, "mode": "only", "days": ["2027-01-04/2027-01-29"] }),
            "2027-01-02"
        ));

        calendar["tasks"] = 0.into();
        assert!(!warns(&calendar, "2027-11-01"));
    }
}
