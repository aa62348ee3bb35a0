//! The pass rate and the duration of a task's runs, drawn over the columns of its grid.

use escapement_base::timestamp::Span;
use escapement_service::runs::test_results::{CaseCounts, TestRun};

use crate::context::formatting::{format_duration, format_rough_duration};
use crate::context::zone::Zone;

/// The top and the bottom of a chart, in pixels.
const TOP: f64 = 8.0;
const BOTTOM: f64 = 64.0;
/// The ranges of the pass rate's axis, in per cent below 100. The smallest that fits is used.
const RATE_RANGES: [f64; 8] = [0.1, 1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0];
/// The columns that get a label, on a wide and on a narrow screen.
const LABELS_MAX: usize = 31;
const NARROW_LABELS_MAX: usize = 5;
/// Runs from which the recent duration is taken.
const RECENT_RUNS: usize = 5;

/// A run's mark in a chart.
pub(super) struct Point {
    /// The centre of its column, in per cent.
    pub(super) x: f64,
    pub(super) y: f64,
    pub(super) title: String,
    pub(super) has_failed: bool,
}

pub(super) struct Charts {
    pub(super) rates: Vec<Point>,
    /// The labels of the axis, from the top.
    pub(super) rate_axis: [String; 3],
    pub(super) rate: String,
    pub(super) rate_note: String,
    pub(super) durations: Vec<Point>,
    /// The height and the label of the median.
    pub(super) median: (f64, String),
    pub(super) duration: String,
    pub(super) duration_note: String,
    /// The position and text of each label, and whether a narrow screen has it too.
    pub(super) labels: Vec<(f64, String, bool)>,
}

pub(super) fn date(zone: Zone, run: &TestRun) -> String {
    zone.format_local(run.scheduled_at, "%-d %b")
}

fn median(mut spans: Vec<Span>) -> Option<Span> {
    spans.sort_unstable();
    spans.get(spans.len() / 2).copied()
}

/// The share of the cases that failed, in per cent.
fn failure_rate(counts: CaseCounts) -> f64 {
    counts.failed as f64 * 100.0 / (counts.passed + counts.failed).max(1) as f64
}

/// Says whether the latest runs took clearly longer or less than the earlier ones.
fn duration_note(durations: &[Span]) -> String {
    let (earlier, recent) = durations.split_at(durations.len().saturating_sub(RECENT_RUNS));
    let (Some(earlier), Some(recent)) = (median(earlier.to_vec()), median(recent.to_vec())) else {
        return String::new();
    };
    let difference = earlier.0.abs_diff(recent.0);
    if difference * 10 < earlier.0 || difference < 1_000 {
        return "As long as usual.".into();
    }
    let direction = if recent > earlier { "slower" } else { "faster" };
    format!("About {} {direction} in the last {RECENT_RUNS} runs.", format_rough_duration(Span(difference)))
}

impl Charts {
    pub(super) fn of(runs: &[TestRun], zone: Zone) -> Self {
        let centre = |column: usize| (column as f64 + 0.5) * 100.0 / runs.len() as f64;
        let tested = || runs.iter().enumerate().filter_map(|(column, run)| Some((column, run, run.counts?)));
        let worst = tested().map(|(.., counts)| failure_rate(counts)).fold(0.0, f64::max);
        let range = RATE_RANGES.into_iter().find(|range| *range >= worst).unwrap_or(100.0);
        let point = |column, run, y, text: String, has_failed| Point {
            x: centre(column),
            y,
            title: format!("{}: {text}", date(zone, run)),
            has_failed,
        };
        let rates = tested().filter_map(|(column, run, counts)| {
            let y = TOP + failure_rate(counts) / range * (BOTTOM - TOP);
            let text =
                format!("{}{}", counts.pass_rate()?, if run.is_incomplete { ", incomplete" } else { "" });
            let first = run.first_counts.and_then(CaseCounts::pass_rate);
            let first = first.map(|rate| format!(", {rate} before a manual retry")).unwrap_or_default();
            let has_failed =
                counts.failed > 0 || run.is_incomplete || run.first_counts.is_some_and(|it| it.failed > 0);
            Some(point(column, run, y, text + &first, has_failed))
        });
        let spans: Vec<Span> = tested().filter_map(|(_, run, _)| run.duration).collect();
        let longest = spans.iter().max().map_or(1, |span| span.0.max(1));
        let level = |span: Span| BOTTOM - (span.0 as f64 / longest as f64 * (BOTTOM - TOP)).max(1.0);
        let durations = tested().filter_map(|(column, run, _)| {
            Some(point(column, run, level(run.duration?), format_duration(run.duration?), false))
        });
        let middle = median(spans.clone()).unwrap_or(Span::ZERO);
        let rate_note = match tested()
            .rfind(|(_, run, counts)| counts.failed == 0 && counts.passed > 0 && !run.is_incomplete)
        {
            Some((column, ..)) if column + 1 == runs.len() => "No case failed in the last run.".into(),
            Some((_, run, _)) => format!("The last run without a failure was on {}.", date(zone, run)),
            None => "Every run had a failure.".into(),
        };
        Self {
            rates: rates.collect(),
            rate_axis: [0.0, range / 2.0, range].map(|below| format!("{}%", 100.0 - below)),
            rate: tested().next_back().and_then(|(.., counts)| counts.pass_rate()).unwrap_or_default(),
            rate_note,
            durations: durations.collect(),
            median: (
                level(middle),
                if middle < Span::minutes(1) {
                    format_duration(middle)
                } else {
                    format_rough_duration(middle)
                },
            ),
            duration: spans.last().copied().map(format_duration).unwrap_or_default(),
            duration_note: duration_note(&spans),
            labels: labels(runs, zone)
                .map(|(column, text, is_narrow)| (centre(column), text, is_narrow))
                .collect(),
        }
    }
}

/// Days of the month if each run has its own day, and otherwise the numbers of the runs.
fn labels(runs: &[TestRun], zone: Zone) -> impl Iterator<Item = (usize, String, bool)> {
    let is_daily = runs.windows(2).all(|pair| date(zone, &pair[0]) != date(zone, &pair[1]));
    let step = runs.len().div_ceil(if is_daily { LABELS_MAX } else { LABELS_MAX / 2 }).max(1);
    let narrow_step = runs.len().div_ceil(step * NARROW_LABELS_MAX).max(1);
    runs.iter().enumerate().rev().step_by(step).enumerate().map(move |(count, (column, run))| {
        let text = match run.number {
            Some(number) if !is_daily => format!("#{number}"),
            _ => zone.format_local(run.scheduled_at, "%-d"),
        };
        (column, text, count % narrow_step == 0)
    })
}
