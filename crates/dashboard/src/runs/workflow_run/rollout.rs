//! The chart of a run on each host: one box per host, in as many lanes as ran at once.

use escapement_base::collecting::SharedSort as _;
use escapement_domain::executions::state::Status;
use escapement_service::runs::workflows::steps::WorkflowStep;

use super::Run;
use super::timeline::TimeAxis;
use crate::context::formatting::{StatusIcon, format_duration};

/// A larger rollout has no chart.
const HOSTS_MAX: usize = 120;
/// In pixels. Lanes shrink until all fit, and then lose their names.
const LANE_HEIGHT: usize = 22;
const LANES_HEIGHT_MAX: usize = 264;
/// The width of a letter on a wide screen, in per cent.
const LETTER_PERCENT: f64 = 0.7;

pub(super) struct RolloutChart {
    pub(super) hosts: Vec<HostBox>,
    pub(super) lane_height: usize,
    pub(super) height: usize,
    pub(super) start: String,
    pub(super) length: String,
}

pub(super) struct HostBox {
    pub(super) name: String,
    pub(super) has_label: bool,
    pub(super) class: &'static str,
    pub(super) icon: StatusIcon,
    /// The page on which it is selected, if it has failed.
    pub(super) page: Option<String>,
    pub(super) is_selected: bool,
    pub(super) x: f64,
    pub(super) width: f64,
    pub(super) lane: usize,
}

impl RolloutChart {
    pub(super) fn of(run: &Run<'_>, step: &WorkflowStep) -> Option<Self> {
        let mut rows: Vec<_> = step.rows().filter_map(|row| Some((row.started_at?, row))).collect();
        if !(2..=HOSTS_MAX).contains(&rows.len()) {
            return None;
        }
        rows.shared_sort_by_key(|(started, _)| *started);
        let axis = TimeAxis::of(run);
        let (mut lane_ends, mut hosts) = (Vec::new(), Vec::new());
        for (started, row) in &rows {
            let is_free = |end: &Option<_>| end.is_some_and(|end| end <= *started);
            let lane = lane_ends.iter().position(is_free).unwrap_or(lane_ends.len());
            lane_ends.resize(lane_ends.len().max(lane + 1), None);
            lane_ends[lane] = row.finished_at;
            let (x, width) = axis.place(*started, row.finished_at);
            let name = row.host().unwrap_or_default().to_owned();
            hosts.push(HostBox {
                has_label: (name.len() + 4) as f64 * LETTER_PERCENT < width,
                name,
                class: match row.status {
                    Status::Succeeded => "m-pass",
                    status if status.is_failure() => "m-fail",
                    status if status.is_final() => "m-none",
                    _ => "m-next",
                },
                icon: StatusIcon::of(row.status),
                page: row.status.is_failure().then(|| run.selecting("", row)),
                is_selected: run.is_selected(row),
                x,
                width,
                lane,
            });
        }
        let lane_height = (LANES_HEIGHT_MAX / lane_ends.len()).clamp(4, LANE_HEIGHT);
        hosts.iter_mut().for_each(|host| host.has_label &= lane_height == LANE_HEIGHT);
        Some(Self {
            hosts,
            lane_height,
            height: lane_height * lane_ends.len() + 18,
            start: run.visitor.zone.clock(rows[0].0).text,
            length: format_duration(axis.length),
        })
    }
}
