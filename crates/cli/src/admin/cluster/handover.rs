//! The first part of `cluster remove-node`: the other nodes fetch the files that only this one has.

use std::time::Duration;

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_responses::cluster::NodeHandover;

/// One request may have to copy several GiB of artifacts.
const PART_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// Hands over a node's files, and prints what its removal would lose.
pub(super) async fn hand_over(client: &Client, id: u64) -> Result<(), Failure> {
    let path = super::nodes_path(&[id.to_string(), "handover".into()]);
    let mut progress = Progress::new(format!("node {id} handing over output and artifacts"));
    let mut cursor = None;
    let mut checked = 0;
    let mut copied = 0;
    loop {
        let request = Request::post(&path).idempotent().query("cursor", cursor).timeout(PART_TIMEOUT);
        let part: NodeHandover = match client.fetch(&request).await {
            // The removal will say that there is no such member.
            Err(Failure::Refused(problem)) if problem.status == 404 => return Ok(()),
            part => part?,
        };
        checked += part.checked;
        copied += part.copied;
        cursor = part.next_cursor;
        progress.show(checked, if cursor.is_some() { part.total.max(checked + 1) } else { checked });

        if cursor.is_none() {
            progress.finish();
            if copied > 0 {
                note(&format!(
                    "files of output and artifacts that only node {id} had, and that were copied: {copied}"
                ));
            }
            part.warnings.iter().for_each(|warning| note(&visible(&format!("warning: {warning}"))));
            return Ok(());
        }
    }
}
