//! The heat map of the next week: executions due per hour.

use std::collections::BTreeMap;

use chrono::{NaiveDate, Timelike as _};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::forecast::Peak;
use escapement_service::tasks::schedules::forecast::ForecastQuery;

use crate::context::csv::table;
use crate::context::frame::{Page, PageError, Visitor};

const HOUR: Span = Span::hours(1);
const HOURS: u32 = 24;
/// The shades span at least this multiple of the average hour, so that an even load stays pale.
const SCALE_MIN_AVERAGES: u64 = 12;
/// Each shade, and the share of the busiest hour from which it applies.
const SHADES: [(&str, f64); 4] = [("h5", 0.5), ("h4", 0.2), ("h3", 0.1), ("h2", 0.04)];

/// The week.
pub(crate) struct Week {
    /// The peak, if it stands out.
    pub(crate) finding: Option<(String, String)>,
    /// Each day's name, number and hours; past hours are empty. There are no days while the forecast is being
    /// computed.
    pub(crate) days: Vec<(String, String, Vec<Hour>)>,
}

/// An hour of the week.
pub(crate) struct Hour {
    pub(crate) shade: &'static str,
    pub(crate) title: String,
    pub(crate) text: String,
}

impl Week {
    /// The column headings.
    pub(crate) fn hours() -> impl Iterator<Item = String> {
        (0..HOURS).map(|hour| format!("{hour:02}"))
    }

    pub(crate) async fn of(visitor: &Visitor) -> Result<Self, PageError> {
        let recent =
            visitor.call.service.schedule_service().recent_forecast(&visitor.caller, &query(visitor)).await?;
        let zone = visitor.zone;
        let Some(load) = recent else {
            return Ok(Self { finding: None, days: Vec::new() });
        };
        let peak = Peak::of(&load.steps, &load.counts);
        let total: u64 = load.counts.iter().sum();
        let scale_min = total * SCALE_MIN_AVERAGES / load.counts.len().max(1) as u64;
        let most = peak.map_or(0, |peak| peak.fires).max(scale_min);
        // An hour repeated by a DST change is merged with the first.
        let mut found: BTreeMap<NaiveDate, BTreeMap<u32, (Timestamp, u64)>> = BTreeMap::new();
        for (index, count) in load.counts.iter().enumerate() {
            let at = load.steps.begin(index);
            let Some(local) = zone.local(at) else { continue };
            let hours = found.entry(local.date_naive()).or_default();
            hours.entry(local.hour()).or_insert((at, 0)).1 += count;
        }
        let day = |(date, hours): (NaiveDate, BTreeMap<u32, (Timestamp, u64)>)| {
            let hour = |hour: u32| match hours.get(&hour) {
                Some((at, count)) => Hour::of(zone.day(*at).text, *count, most),
                None => Hour { shade: "h0", title: String::new(), text: String::new() },
            };
            let hours = (0..HOURS).map(hour).collect();
            (date.format("%a").to_string(), date.format("%-d").to_string(), hours)
        };
        // An hour close to the average is not reported as a peak.
        let stands_out = peak.filter(|peak| peak.fires * 24 > total / 7 * 3 && peak.fires > 10);
        let finding = stands_out.map(|peak| (format!("{} executions", peak.fires), zone.day(peak.at).text));
        Ok(Self { finding, days: found.into_iter().map(day).collect() })
    }
}

/// Seven days, starting with the rest of today.
fn query(visitor: &Visitor) -> ForecastQuery {
    let passed = visitor.zone.local(visitor.call.service.now()).map_or(0, |now| now.hour());
    ForecastQuery { horizon: Span::hours(7 * 24 - u64::from(passed)), step: HOUR, all: false }
}

/// Exports the number of executions due in each hour.
pub(crate) async fn csv(visitor: Visitor) -> Page {
    let load = visitor.call.service.schedule_service().forecast(&visitor.caller, &query(&visitor)).await?;
    let hours = load.counts.iter().enumerate();
    let rows = hours.map(|(index, count)| vec![load.steps.begin(index).to_string(), count.to_string()]);
    Ok(table("week", "hour,due", &rows.collect()))
}

impl Hour {
    fn of(at: String, count: u64, most: u64) -> Self {
        let share = count as f64 / most.max(1) as f64;
        let shade = SHADES.iter().find(|(_, from)| share >= *from).map_or("h1", |(shade, _)| shade);
        let text = match count {
            0 => "·".to_owned(),
            1..1_000 => count.to_string(),
            1_000..1_000_000 => format!("{:.1}k", count as f64 / 1_000.0),
            _ => format!("{:.1}M", count as f64 / 1_000_000.0),
        };
        let title = format!("{at}: {count} due");
        Self { shade: if count == 0 { "h0" } else { shade }, title, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_hour_is_the_darkest() {
        let shown = |count| {
            let hour = Hour::of(String::new(), count, 1_840);
            (hour.shade, hour.text)
        };
        for (count, expected) in [
            (0, ("h0", "·")),
            (19, ("h1", "19")),
            (96, ("h2", "96")),
            (452, ("h4", "452")),
            (1_840, ("h5", "1.8k")),
        ] {
            assert_eq!(shown(count), (expected.0, expected.1.to_owned()));
        }
    }
}
