//! The version history of a task: who changed what and when, comparison of two versions, and links to restore
//! one.

use askama::Template;
use escapement_api::handlers::find_version;
use escapement_base::identifier::TaskId;
use escapement_service::tasks::versions::DefinitionVersion;
use escapement_service::{Caller, Consistency};

use super::differences::{Difference, version_differences};
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, PageError, Visitor};
use crate::context::paging::{LIST_BYTES_MAX, count_within, cut_text, excerpt, html_bytes, shrunk};

/// Versions per page.
const ROWS: usize = 20;
/// Versions on the task's page.
const LATEST: usize = 3;
/// The HTML of a changed value in the list of versions. A comparison is never cut.
const VALUE_BYTES_MAX: usize = 2_000;
const CHANGE_MARKUP_BYTES: usize = 80;
const LINE_MARKUP_BYTES: usize = 13;

#[derive(Template)]
#[template(path = "task_history.html")]
struct HistoryPage {
    frame: Frame,
    id: TaskId,
    headline: String,
    /// The current version.
    present: u32,
    may_change: bool,
    /// Whether a version that it shows has masks.
    is_masked: bool,
    rows: Vec<VersionRow>,
    /// The two compared versions and their differences.
    compared: Option<(u32, u32, Vec<Difference>)>,
    older: Option<u32>,
}

struct VersionRow {
    version: u32,
    at: DisplayTime,
    by: String,
    /// The changes in this version; `None` for the oldest known version.
    changes: Option<Vec<Difference>>,
    is_cut: bool,
}

impl VersionRow {
    fn bounded(mut self) -> Self {
        let Some(changes) = &mut self.changes else { return self };
        for Difference { before, after, lines, .. } in changes.iter_mut() {
            for value in [before, after, lines].into_iter().flatten() {
                self.is_cut |= cut_text(value, VALUE_BYTES_MAX);
            }
        }
        let sizes = changes.iter().map(|change| {
            let texts = change.before.iter().chain(&change.after).chain(&change.lines).chain([&change.what]);
            let lines = change.lines.as_ref().map_or(0, |text| text.lines().count());
            CHANGE_MARKUP_BYTES
                + lines * LINE_MARKUP_BYTES
                + texts.map(|text| html_bytes(text)).sum::<usize>()
        });
        let count = count_within(sizes, LIST_BYTES_MAX / 4);
        self.is_cut |= count < changes.len();
        changes.truncate(count);
        self
    }
}

impl HistoryPage {
    /// Moves half of the versions to the next page.
    fn shrink(&mut self) -> bool {
        let moved = self.rows.drain(self.rows.len().div_ceil(2)..).next().map(|row| row.version);
        self.older = moved.or(self.older);
        moved.is_some()
    }
}

/// One of the latest versions, on the task's page.
pub(crate) struct VersionSummary {
    pub(crate) version: u32,
    pub(crate) at: DisplayTime,
    pub(crate) by: String,
    /// The names of the changed fields; `None` for the oldest known version.
    pub(crate) changes: Option<String>,
}

/// The page of the history says why versions cannot be read, if so.
pub(crate) async fn latest_versions(visitor: &Visitor, id: TaskId) -> Vec<VersionSummary> {
    let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
    let found = visitor
        .call
        .service
        .task_service()
        .definitions(&caller, id, None, LATEST + 1)
        .await
        .unwrap_or_default();
    let summary = |(place, one): (usize, &DefinitionVersion)| VersionSummary {
        version: one.version,
        at: visitor.zone.day(one.at),
        by: one.by.to_string(),
        changes: found.get(place + 1).map(|before| {
            let changes = version_differences(visitor, before, one).into_iter();
            excerpt(changes.map(|change| change.what).collect::<Vec<_>>().join(", "))
        }),
    };
    found.iter().enumerate().take(LATEST).map(summary).collect()
}

/// One version of the task that the path names.
pub(crate) async fn version(visitor: &Visitor, version: u32) -> Result<DefinitionVersion, PageError> {
    Ok(find_version(&visitor.call, &visitor.caller, version).await?)
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let mut number = |name| {
        let found = parameters.number(name, 1..=u64::from(u32::MAX));
        found.and_then(|found| u32::try_from(found).ok())
    };
    let from = number("from");
    let to = number("to");
    let newest = number("newest");
    parameters.finish()?;
    let service = &visitor.call.service;
    let caller = &visitor.caller;
    let id = visitor.call.task()?;
    let task = service.task_service().task(caller, id).await?;
    let found = service.task_service().definitions(caller, id, newest, ROWS + 1).await?;
    let row = |(place, one): (usize, &DefinitionVersion)| VersionRow {
        version: one.version,
        at: visitor.zone.day(one.at),
        by: one.by.to_string(),
        is_cut: false,
        changes: found.get(place + 1).map(|before| version_differences(&visitor, before, one)),
    };
    let mut is_masked = found.iter().any(|it| !it.concealed.is_empty());
    let compared = match (from, to) {
        (Some(from), Some(to)) => {
            let old = version(&visitor, from).await?;
            let new = version(&visitor, to).await?;
            is_masked |= !old.concealed.is_empty() || !new.concealed.is_empty();
            Some((from, to, version_differences(&visitor, &old, &new)))
        }
        _ => None,
    };
    let page = HistoryPage {
        is_masked,
        may_change: caller.may_change_task(&task).is_ok(),
        frame: Frame::new("Tasks", task.name, &visitor),
        id,
        headline: match task.version {
            1 => "No changes".into(),
            versions => format!("Changed {}", counted(versions as usize - 1, "time", "times")),
        },
        present: task.version,
        rows: found.iter().enumerate().take(ROWS).map(row).map(VersionRow::bounded).collect(),
        compared,
        older: found.get(ROWS).map(|next| next.version),
    };
    Ok(visitor.show(&shrunk(page, HistoryPage::shrink)))
}
