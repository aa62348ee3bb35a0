//! Monitors: their section on a task's page, their list and their ping URLs.

pub(crate) mod list;
pub(crate) mod ping_url;

use escapement_domain::monitoring::monitor::{MonitorState, PingKind};
use escapement_service::monitoring::monitors::MonitorView;

use super::formatting::DisplayTime;
use super::zone::Zone;

/// The state of a task's monitor.
pub(crate) struct MonitorSection {
    pub(crate) state: &'static str,
    /// Labelled times.
    pub(crate) times: Vec<(&'static str, DisplayTime)>,
    /// Labelled settings.
    pub(crate) settings: Vec<(&'static str, String)>,
}

impl MonitorSection {
    pub(crate) fn of(view: &MonitorView, zone: Zone) -> Self {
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
