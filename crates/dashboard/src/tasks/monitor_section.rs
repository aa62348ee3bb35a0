//! The section on the page of a task that is a monitor.

use escapement_domain::monitoring::monitor::{MonitorState, PingKind};
use escapement_service::monitoring::monitors::MonitorView;

use crate::context::formatting::DisplayTime;
use crate::context::zone::Zone;

/// The state of a task's monitor.
pub(super) struct MonitorSection {
    pub(super) state: &'static str,
    /// Labelled times.
    pub(super) times: Vec<(&'static str, DisplayTime)>,
    /// Labelled settings.
    pub(super) settings: Vec<(&'static str, String)>,
}

impl MonitorSection {
    pub(super) fn of(view: &MonitorView, zone: Zone) -> Self {
        let monitor = &view.monitor;
        let state = match monitor.state {
            MonitorState::New => "New: no run has ended yet",
            MonitorState::Up => "Up",
            MonitorState::Late => "Late: a ping is overdue",
            MonitorState::Down => "Down",
            MonitorState::Paused => "Paused: no ping is expected",
        };
        let last_ping = monitor.last_ping.map(|(at, kind)| match kind {
            PingKind::Start => ("Last ping (start)", at),
            PingKind::Fail => ("Last ping (failure)", at),
            PingKind::Success | PingKind::Log => ("Last ping", at),
        });
        let times = [
            Some(("Since", monitor.state_since)),
            last_ping,
            view.expected_at.map(|at| ("Ping expected", at)),
        ];
        let settings = &monitor.settings;
        let spans = [
            ("Period", settings.period),
            ("Grace period", Some(settings.grace)),
            ("Run limit", Some(settings.run_limit)),
        ];
        Self {
            state,
            times: times.into_iter().flatten().map(|(label, at)| (label, zone.day(at))).collect(),
            settings: spans
                .into_iter()
                .filter_map(|(label, span)| Some((label, span?.to_string())))
                .collect(),
        }
    }
}
