//! One write of the pipeline: files first, then the rows that depend on them.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::output::OutputJob;
use crate::persistence::failure::Failure;
use crate::ports::{FileJob, Files, Storage, Write};

/// Writes and syncs the files, then writes the rows that depend on them.
pub(super) async fn write(
    files: Arc<dyn Files>,
    storage: Arc<dyn Storage>,
    records: Option<FileJob>,
    output: Option<OutputJob>,
    mut batch: Vec<Write>,
) -> Result<(), Failure> {
    if records.is_some() || output.is_some() {
        let rows = Arc::<Mutex<Vec<Write>>>::default();
        let found = rows.clone();
        let job = move || {
            records.map_or(Ok(()), |records| records())?;
            *found.lock() = output.map_or(Ok(Vec::new()), |output| output())?;
            Ok(())
        };
        files.behind(Box::new(job)).await.map_err(Failure::Files)?;
        batch.append(&mut rows.lock());
    }
    if batch.is_empty() { Ok(()) } else { storage.write_behind(batch).await.map_err(Failure::from) }
}
