//! An archive that fails or hangs neither keeps a deleted tenant's data nor delays new events.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::erasing::{deleted, files_with_marker};
use super::pruning::fires;
use super::*;
use crate::ports::{FileJob, Files};

type UploadHook = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// Local files with an archive.
#[derive(Default)]
struct ArchivedFiles {
    local: FakeFiles,
    archive: FakeFiles,
    /// Runs before the next upload, which fails if it does.
    before_upload: Mutex<Option<UploadHook>>,
}

impl Files for ArchivedFiles {
    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let all: BTreeMap<_, _> =
            self.archive.list(folder)?.into_iter().chain(self.local.list(folder)?).collect();
        Ok(all.into_iter().collect())
    }

    fn read(&self, file: &str, from: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        self.local.read(file, from, max_bytes).or_else(|_| self.archive.read(file, from, max_bytes))
    }

    fn append(&self, file: &str, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.local.append(file, at, bytes)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.local.rename(from, to)
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.local.remove(file)
    }

    fn archive(&self, file: &str) -> io::Result<bool> {
        let hook = self.before_upload.lock().take();
        hook.map_or(Ok(()), |hook| hook())?;
        self.archive.append(file, 0, &self.local.read(file, 0, usize::MAX)?)?;
        self.local.remove(file).map(|()| true)
    }

    fn is_archived(&self, file: &str) -> bool {
        self.local.read(file, 0, 0).is_err()
    }

    fn has_archived_version(&self, file: &str) -> io::Result<bool> {
        Ok(self.archive.read(file, 0, 0).is_ok())
    }

    fn sync(&self) -> io::Result<()> {
        self.local.sync()
    }

    fn behind(&self, job: FileJob) -> BoxFuture<'static, io::Result<()>> {
        self.local.behind(job)
    }
}

fn start(world: &World) -> (Projections, Arc<ArchivedFiles>) {
    let files = Arc::<ArchivedFiles>::default();
    let started = Projections::start(world.replica.clone(), Arc::new(FakeStorage::default()), files.clone());
    (started.expect("empty"), files)
}

#[test]
fn an_erasure_whose_upload_failed_replaces_the_archived_file_when_it_is_retried() {
    local(async {
        let mut world = World::default();
        let (projections, files) = start(&world);
        let deletion = deleted(&projections, &mut world, &files.local).await;
        assert!(projections.log().archive(ACME, u64::MAX).expect("archived"));
        assert!(!files_with_marker(&files.archive).is_empty());

        *files.before_upload.lock() = Some(Box::new(|| Err(io::ErrorKind::ConnectionRefused.into())));
        projections.erase(ACME, deletion).await.expect_err("the upload fails");
        assert!(projections.erase(ACME, deletion).await.expect("erased"));
        assert_eq!(files_with_marker(&files.archive), [""; 0]);
        projections.stop().await.expect("written");
    });
}

#[test]
fn events_are_written_while_an_upload_hangs() {
    const TIMEOUT: Duration = Duration::from_secs(10);
    local(async {
        let mut world = World::default();
        let (projections, files) = start(&world);
        deleted(&projections, &mut world, &files.local).await;
        let (started, has_started) = mpsc::channel();
        let (resume, is_resumed) = mpsc::channel();
        *files.before_upload.lock() = Some(Box::new(move || {
            started.send(()).expect("the test waits");
            is_resumed.recv_timeout(TIMEOUT).map_err(io::Error::other)
        }));
        let uploading = projections.clone();
        #[expect(clippy::disallowed_methods, reason = "the upload must block a real thread")]
        let upload = std::thread::spawn(move || uploading.log().archive(ACME, u64::MAX));
        has_started.recv_timeout(TIMEOUT).expect("there is a file to archive");

        world.create("acme", 1, &world::definition());
        fires(&mut world, 1);
        projections.synced(world.replica.applied()).await.expect("written");
        resume.send(()).expect("the write did not wait for the upload to time out");
        assert!(upload.join().expect("no panic").expect("archived"));
        projections.stop().await.expect("written");
    });
}
