//! `schedule forecast`: shows upcoming fires as peaks and per hour.
//!
//! Does not contain: counting, which the node does.

use std::collections::BTreeMap;

use clap::Args;
use escapement_base::collecting::SharedSort as _;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, instant, note, or_dash, short_time};
use escapement_client::table::Table;
use escapement_client::zone::Zone;
use escapement_formats::duration;
use escapement_responses::schedules::forecast::{LoadForecast, TenantForecast};

/// Number of peaks listed.
const PEAKS: usize = 10;
/// Width of the longest bar, in characters.
const BAR_WIDTH: u64 = 40;

pub(crate) const EXAMPLES: &str = "Examples:
  escapement schedule forecast                         the next 24 hours, by the minute
  escapement schedule forecast --horizon 7d --step 1h
  escapement schedule forecast --all                   all tenants; requires cluster-admin
  escapement schedule forecast --output json | jq .peak

Counts the occurrences of active tasks, including jitter, within start_at, end_at and max_runs. To spread out peaks, use `H` in a cron expression, `jitter`, or an interval's `anchor`.";

/// What to forecast.
#[derive(Debug, Args)]
pub(crate) struct ForecastOptions {
    /// The length of the forecast, up to 7d
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::parse)]
    horizon: Span,
    /// The length of each time step
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    step: Span,
    /// Show every tenant, and the total
    #[arg(long)]
    all: bool,
}

impl ForecastOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let request = Request::get(["api", "schedules", "forecast"])
            .query("horizon", Some(self.horizon))
            .query("step", Some(self.step))
            .query("all", self.all.then_some(true))
            .slow();
        let response = client.execute(&request).await?;
        if !response.parse::<LoadForecast>()?.complete {
            note(
                "some tasks are left out because there are too many occurrences; use a shorter --horizon to include more",
            );
        }
        screen.response(&response, |load, zone| show(load, self.step, zone))
    }
}

/// Formats a forecast as text.
fn show(load: &LoadForecast, step: Span, zone: Zone) -> String {
    let mut output = format!("{} fires of {} tasks", load.total, load.tasks);
    if !load.complete {
        output.push_str(&format!(" ({} left out)", load.left_out));
    }
    output.push_str(&format!(", in steps of {step}\n"));
    let steps = steps(load, step);
    if steps.iter().all(|(_, fires)| *fires == 0) {
        return output;
    }
    output.push_str(&format!("\n{}", peaks(&steps, zone)));
    if load.tenants.len() > 1 {
        output.push_str(&format!("\n{}", by_tenant(&load.tenants, zone)));
    }
    output.push_str(&format!("\n{}", by_hour(&steps, zone)));
    output
}

/// The steps with their fires.
fn steps(load: &LoadForecast, step: Span) -> Vec<(Timestamp, u64)> {
    let starts = std::iter::successors(instant(&load.from), |start| Some(start.plus(step)));
    starts.zip(load.counts.iter().copied()).collect()
}

fn peaks(steps: &[(Timestamp, u64)], zone: Zone) -> Table {
    let mut highest: Vec<&(Timestamp, u64)> = steps.iter().filter(|(_, fires)| *fires > 0).collect();
    highest.shared_sort_by_key(|(begin, fires)| (std::cmp::Reverse(*fires), *begin));
    let mut table = Table::new([&format!("PEAK ({})", zone.name()), ">FIRES"]);
    for (begin, fires) in highest.into_iter().take(PEAKS) {
        table.row([zone.show(*begin), fires.to_string()]);
    }
    table
}

fn by_tenant(tenants: &[TenantForecast], zone: Zone) -> Table {
    let mut table = Table::new(["TENANT", ">FIRES", &format!("PEAK ({})", zone.name()), ">FIRES THEN"]);
    for tenant in tenants {
        let peak = tenant.peak.as_ref();
        let at = short_time(peak.map(|peak| &peak.at), zone);
        table.row([
            tenant.tenant.clone(),
            tenant.total.to_string(),
            at,
            or_dash(&peak.map(|peak| peak.fires)),
        ]);
    }
    table
}

fn by_hour(steps: &[(Timestamp, u64)], zone: Zone) -> Table {
    let mut hours = BTreeMap::<Timestamp, u64>::new();
    for (begin, fires) in steps {
        let past = begin.0.rem_euclid(3_600_000);
        *hours.entry(Timestamp(begin.0 - past)).or_default() += fires;
    }
    let most = hours.values().copied().max().unwrap_or(0).max(1);
    let mut table = Table::new([&format!("HOUR ({})", zone.name()), ">FIRES", ""]);
    for (hour, fires) in hours {
        // Round up, so that any non-zero count is visible.
        let width = (fires * BAR_WIDTH).div_ceil(most);
        table.row([zone.show(hour), fires.to_string(), "#".repeat(usize::try_from(width).unwrap_or(0))]);
    }
    table
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures::read;
    use serde_json::json;

    use super::*;

    fn load(counts: &[u64]) -> LoadForecast {
        read(json!({ "from": "2026-03-01T12:30:00.000Z", "to": "2026-03-01T13:30:00.000Z", "step": "1m",
                "total": counts.iter().sum::<u64>(), "tasks": 3, "left_out": 0,
                "complete": true, "counts": counts, "tenants": [{ "tenant": "acme", "total": 1, "peak": null }] }))
    }

    #[test]
    fn the_highest_steps_come_first_and_hours_are_drawn() {
        let mut counts = vec![0; 60];
        (counts[0], counts[29], counts[30]) = (1, 80, 20);
        let expected = "\
101 fires of 3 tasks, in steps of 1m

PEAK (UTC)           FIRES
2026-03-01 12:59:00     80
2026-03-01 13:00:00     20
2026-03-01 12:30:00      1

HOUR (UTC)           FIRES
2026-03-01 12:00:00     81  ########################################
2026-03-01 13:00:00     20  ##########
";
        assert_eq!(show(&load(&counts), Span::minutes(1), Zone(Tz::UTC)), expected);
    }

    #[test]
    fn at_most_ten_peaks_are_shown_and_none_without_fires() {
        let shown = show(&load(&[1; 60]), Span::minutes(1), Zone(Tz::UTC));
        assert_eq!(shown.matches(":00      1\n").count(), PEAKS, "{shown}");
        let mut nothing = load(&[0; 60]);
        nothing.complete = false;
        nothing.left_out = 2;
        let output = show(&nothing, Span::minutes(1), Zone(Tz::UTC));
        assert_eq!(output, "0 fires of 3 tasks (2 left out), in steps of 1m\n");
    }

    #[test]
    fn several_tenants_are_listed_separately() {
        let mut load = load(&[5]);
        let peak = json!({ "at": "2026-03-01T12:30:00.000Z", "fires": 4 });
        load.tenants =
            read(json!([{ "tenant": "acme", "total": 4, "peak": peak }, { "tenant": "other", "total": 1,
                                   "peak": { "at": "2026-03-01T12:30:00.000Z", "fires": 1 } }]));
        let shown = show(&load, Span::minutes(1), Zone(Tz::Europe__Berlin));
        assert!(shown.contains("acme        4  2026-03-01 13:30:00            4\n"), "{shown}");
    }
}
