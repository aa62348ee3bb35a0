//! The list of monitors, with those that are down first.

use askama::Template;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::TaskId;
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::monitor::{MonitorState, PingKind};
use escapement_security::Permission;
use escapement_service::monitoring::monitors::{MonitorQuery, MonitorView, OVERVIEW_MONITORS_MAX};
use escapement_service::{Caller, Consistency};

use crate::context::formatting::{DisplayTime, StatusIcon, counted};
use crate::context::frame::{Frame, Page, Visitor, encoded};
use crate::context::paging::{ROWS_MAX, first_row, fitted};

#[derive(Template)]
#[template(path = "monitors.html")]
struct MonitorsPage<'a> {
    frame: Frame,
    headline: &'a str,
    search: &'a str,
    from: Option<TaskId>,
    has_monitors: bool,
    may_create: bool,
    may_read_key: bool,
    /// The label and the path of each filter, and whether it is selected.
    filters: Vec<(String, String, bool)>,
    rows: &'a [MonitorRow],
    next: Option<String>,
    /// The path of the monitors that the scan did not reach.
    unscanned: Option<String>,
    scanned_max: usize,
}

struct MonitorRow {
    task: TaskId,
    name: String,
    icon: StatusIcon,
    since: DisplayTime,
    last_ping: Option<(DisplayTime, &'static str)>,
    expected: Option<DisplayTime>,
    timing: String,
    may_operate: bool,
}

fn icon(state: MonitorState) -> StatusIcon {
    match state {
        MonitorState::Down => StatusIcon { label: "Down", ..StatusIcon::of(Status::Failed) },
        MonitorState::Late => StatusIcon { label: "Late", ..StatusIcon::of(Status::Queued) },
        MonitorState::New => StatusIcon { label: "New", ..StatusIcon::SOON },
        MonitorState::Up => StatusIcon { label: "Up", ..StatusIcon::of(Status::Succeeded) },
        MonitorState::Paused => StatusIcon::PAUSED,
    }
}

impl MonitorRow {
    async fn of(visitor: &Visitor, view: &MonitorView) -> Self {
        let service = &visitor.call.service;
        let time = |at| visitor.zone.relative(service.now(), at);
        let monitor = &view.monitor;
        // The monitor was just read linearizably, so a local read is fresh enough.
        let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
        let period = monitor.settings.period.map(|period| format!("every {period}, ")).unwrap_or_default();
        Self {
            task: view.task,
            name: view.name.clone(),
            icon: icon(monitor.state),
            since: time(monitor.state_since),
            last_ping: monitor.last_ping.map(|(at, kind)| match kind {
                PingKind::Start => (time(at), "start"),
                PingKind::Fail => (time(at), "failure"),
                PingKind::Success | PingKind::Log => (time(at), "success"),
            }),
            expected: view.expected_at.map(time),
            timing: format!("{period}grace period {}", monitor.settings.grace),
            may_operate: service.monitor_service().pingable(&caller, view.task).await.is_ok(),
        }
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let search = parameters.text("search").unwrap_or_default();
    let state = parameters.choice("state", MonitorState::NAMES);
    let from: Option<TaskId> = parameters.id("from");
    let start = first_row(&mut parameters);
    parameters.finish()?;
    let search = search.trim();
    let query = MonitorQuery { from: from.unwrap_or(TaskId(0)), search, state, start, limit: ROWS_MAX + 1 };
    let found = visitor.call.service.monitor_service().overview(&visitor.caller, query).await?;
    let path = |from: Option<TaskId>, state: Option<MonitorState>, start: usize| {
        let from = from.map(|from| format!("&from={from}")).unwrap_or_default();
        let state = state.map(|state| format!("&state={}", state.word())).unwrap_or_default();
        format!("/monitors?search={}&start={start}{from}{state}", encoded(search))
    };
    let total: usize = found.counts.iter().map(|(_, count)| count).sum();
    let mut filters = vec![(format!("All ({total})"), path(from, None, 0), state.is_none())];
    for &(own, count) in found.counts.iter().filter(|(own, count)| *count > 0 || state == Some(*own)) {
        filters.push((
            format!("{} ({count})", icon(own).label),
            path(from, Some(own), 0),
            state == Some(own),
        ));
    }
    let headline = match found.counts.iter().find(|(_, count)| *count > 0) {
        None => "No monitors".into(),
        Some(&(worst @ (MonitorState::Down | MonitorState::Late), count)) => {
            format!("{} {}", counted(count, "monitor is", "monitors are"), worst.word())
        }
        Some(_) => "No monitor is down".into(),
    };
    let mut rows = Vec::new();
    for view in &found.items {
        rows.push(MonitorRow::of(&visitor, view).await);
    }
    Ok(visitor.show(&fitted(|limit| MonitorsPage {
        frame: Frame::new("Monitors", "Monitors", &visitor),
        headline: &headline,
        search,
        from,
        has_monitors: total > 0 || !search.is_empty(),
        may_create: visitor.may_create(),
        may_read_key: visitor.caller.may(Permission::ManageTokens).is_ok(),
        filters: filters.clone(),
        rows: &rows[..limit.min(rows.len())],
        next: (rows.len() > limit).then(|| path(from, state, start + limit)),
        unscanned: found.unscanned.map(|from| path(Some(from), state, 0)),
        scanned_max: OVERVIEW_MONITORS_MAX,
    })))
}
