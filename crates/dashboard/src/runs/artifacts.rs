//! The artifacts of an execution: their list, and downloads.

use askama::Template;
use escapement_api::handlers::runs::executions::artifacts::respond_with_file;
use escapement_base::timestamp::Timestamp;
use escapement_domain::workflows::item_label;
use escapement_service::runs::executions::artifacts::{ArtifactQuery, ArtifactView};

use crate::context::frame::{Frame, Page, Visitor, encoded};
use crate::context::paging::{ROWS_MAX, excerpt};
use crate::context::zone::Zone;

#[derive(Template)]
#[template(path = "artifacts.html")]
struct ArtifactsPage {
    frame: Frame,
    id: String,
    name: String,
    files: Vec<FileLink>,
    next: Option<String>,
    zone: Zone,
}

pub(crate) struct FileLink {
    pub(crate) path: String,
    pub(crate) address: String,
    attempt: u32,
    is_latest: bool,
    pub(crate) size: String,
    sha256: String,
    expires_at: Option<Timestamp>,
}

fn size(bytes: u64) -> String {
    match bytes {
        0..10_240 => format!("{bytes} B"),
        10_240..10_485_760 => format!("{} KiB", bytes >> 10),
        _ => crate::context::formatting::size(bytes),
    }
}

impl FileLink {
    /// Without the name of its step.
    pub(crate) fn within_step(view: &ArtifactView) -> Self {
        Self { path: view.artifact.path.to_string(), ..Self::of(view) }
    }

    fn of(view: &ArtifactView) -> Self {
        let path = encoded(&view.artifact.path);
        Self {
            path: match (&view.step, &view.matrix) {
                (Some(step), Some(item)) => {
                    format!("{step} ({}) / {}", excerpt(item_label(item)), view.artifact.path)
                }
                _ => view.path_in_run(),
            },
            address: format!(
                "/executions/{}/artifacts/content?attempt={}&path={path}",
                view.key.execution, view.attempt
            ),
            attempt: view.attempt,
            is_latest: view.is_latest,
            size: view
                .artifact
                .link
                .as_ref()
                .map_or_else(|| size(view.artifact.bytes), |target| format!("link to {target}")),
            sha256: view.artifact.sha256.to_string(),
            expires_at: view.expires_at,
        }
    }
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let after = parameters.cursor(|text| {
        let fields: Option<Vec<u32>> = text.split('.').map(|field| field.parse().ok()).collect();
        fields?.try_into().ok()
    });
    parameters.finish()?;
    let service = &visitor.call.service;
    let row = service.execution_service().execution(&visitor.caller, visitor.call.execution()?).await?;
    let query = ArtifactQuery { attempt: None, after, limit: ROWS_MAX };
    let found = service.execution_service().artifacts(&visitor.caller, row.id, query).await?;
    let name = service.visible_name(&visitor.caller, row.task);
    let name = name.unwrap_or_else(|| "A deleted task".into());
    let page = ArtifactsPage {
        frame: Frame::new("Executions", format!("Artifacts of {name}"), &visitor),
        id: row.id.to_string(),
        name,
        zone: visitor.zone,
        files: found.items.iter().map(FileLink::of).collect(),
        next: found.next.map(|next| {
            format!(
                "/executions/{}/artifacts?cursor={}",
                row.id,
                next.map(|field| field.to_string()).join(".")
            )
        }),
    };
    Ok(visitor.show(&page))
}

pub(crate) async fn download(visitor: Visitor) -> Page {
    Ok(respond_with_file(&visitor.call, &visitor.caller, visitor.call.parameters()?).await?)
}
