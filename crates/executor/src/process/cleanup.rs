//! Removes what an attempt leaves behind when its guardian does not.

use std::path::{Path, PathBuf};

use tokio::sync::oneshot;

use crate::container::ContainerHandle;
use crate::removal::remove;

/// Removes a program's working directory, and logs a warning on failure.
pub(super) fn remove_or_warn(directory: &Path) {
    if let Err(error) = remove(directory) {
        tracing::warn!(directory = %directory.display(), %error, "cannot remove a program's working directory; remove it manually");
    }
}

/// Removes a working directory and a container on a separate thread, so that nothing else is blocked.
pub(super) async fn remove_in_background(directory: PathBuf, container: Option<ContainerHandle>) {
    let (done, is_done) = oneshot::channel();
    let work = move || {
        container.iter().for_each(|container| container.remove(|problem| tracing::warn!("{problem}")));
        remove_or_warn(&directory);
        let _ = done.send(());
    };
    // If no thread can be spawned, the directory stays until the node restarts.
    if std::thread::Builder::new().spawn(work).is_ok() {
        let _ = is_done.await;
    }
}

/// Removes a directory if the attempt is dropped before the guardian has taken it over.
pub(super) struct DirectoryGuard<'a>(pub(super) Option<&'a Path>);

impl Drop for DirectoryGuard<'_> {
    fn drop(&mut self) {
        if let Some(directory) = self.0 {
            remove_or_warn(directory);
        }
    }
}
