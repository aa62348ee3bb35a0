//! The charts of the numbers that alert rules watch in a task's results, and of its resources: one point per run, from the oldest.

use escapement_service::monitoring::alerts::{ResultRule, ResultSeries};

use crate::context::zone::Zone;

/// The top and the bottom of a chart, in pixels.
const TOP: f64 = 8.0;
const BOTTOM: f64 = 64.0;

pub(super) struct ResultChart {
    pub(super) subject: String,
    pub(super) latest: String,
    pub(super) alert: Option<String>,
    /// The height, the label and the class of each horizontal line.
    pub(super) lines: Vec<(i32, String, &'static str)>,
    pub(super) points: Vec<ChartPoint>,
    /// The times of the first and the last point.
    pub(super) period: [String; 2],
}

pub(super) struct ChartPoint {
    pub(super) execution: String,
    /// In per cent.
    pub(super) x: i32,
    pub(super) y: i32,
    pub(super) title: String,
    pub(super) class: &'static str,
    pub(super) has_value: bool,
}

impl ResultChart {
    pub(super) fn all(series: Vec<ResultSeries>, zone: Zone) -> Vec<Self> {
        series.into_iter().map(|series| Self::of(series, zone)).collect()
    }

    fn of(series: ResultSeries, zone: Zone) -> Self {
        // The axis includes zero, so that a small change looks small.
        let values = series.points.iter().map(|point| point.value).chain(series.limits).flatten();
        let (low, high) = values.fold((0.0_f64, 0.0_f64), |(low, high), it| (low.min(it), high.max(it)));
        let range = if high > low { high - low } else { 1.0 };
        let level = |value: f64| (BOTTOM - (value - low) / range * (BOTTOM - TOP)).round() as i32;

        // The limits come first, because a line is left out where its label would cover another.
        let [minimum, maximum] = series.limits;
        let mut lines: Vec<(i32, String, &'static str)> = Vec::new();
        for (value, name, class) in [
            (minimum, "min. ", "m-median"),
            (maximum, "max. ", "m-median"),
            (Some(high), "", "m-grid"),
            (Some(low), "", "m-grid"),
        ] {
            if let Some(value) =
                value.filter(|value| lines.iter().all(|(y, ..)| (y - level(*value)).abs() > 11))
            {
                lines.push((level(value), format!("{name}{}", ResultRule::shown(value)), class));
            }
        }

        let text = |value: Option<f64>| value.map_or_else(|| "no number".into(), ResultRule::shown);
        let gaps = series.points.len().saturating_sub(1);
        let points = series.points.iter().enumerate().map(|(position, point)| ChartPoint {
            execution: point.execution.to_string(),
            x: (2 + (position * 96).checked_div(gaps).unwrap_or(96)) as i32,
            y: level(point.value.unwrap_or(low)),
            title: format!("{}: {}", zone.day(point.scheduled_at).text, text(point.value)),
            class: match (point.value, point.is_violation) {
                (None, _) => "m-miss",
                (_, true) => "m-no",
                (_, false) => "m-ok",
            },
            has_value: point.value.is_some(),
        });
        let ends = [series.points.first().filter(|_| gaps > 0), series.points.last()];
        Self {
            latest: text(series.points.last().and_then(|point| point.value)),
            alert: series.alert.as_deref().map(str::to_owned),
            lines,
            points: points.collect(),
            period: ends
                .map(|point| point.map(|point| zone.day(point.scheduled_at).text).unwrap_or_default()),
            subject: series.subject,
        }
    }
}
