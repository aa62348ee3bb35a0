//! Files in memory, for tests and for nodes that need no durability.

use std::collections::BTreeMap;
use std::io;

use escapement_history::ports::{FileJob, Files};
use futures::future::BoxFuture;
use parking_lot::RwLock;

/// Files in memory. Writes need no sync.
#[derive(Debug, Default)]
pub struct MemoryFiles(RwLock<BTreeMap<String, Vec<u8>>>);

impl Files for MemoryFiles {
    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let files = self.0.read();
        let within = files.iter().filter_map(|(path, bytes)| {
            let name = path.strip_prefix(folder)?.strip_prefix('/')?;
            Some((name.to_owned(), bytes.len() as u64))
        });
        Ok(within.collect())
    }

    fn read(&self, file: &str, from: u64, most: usize) -> io::Result<Vec<u8>> {
        let files = self.0.read();
        let bytes = files.get(file).ok_or(io::ErrorKind::NotFound)?;
        let from = usize::try_from(from).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes[from..].iter().take(most).copied().collect())
    }

    fn append(&self, file: &str, at: u64, bytes: &[u8]) -> io::Result<()> {
        let mut files = self.0.write();
        let written = files.entry(file.to_owned()).or_default();
        let at = usize::try_from(at).ok().filter(|at| *at <= written.len());
        written.truncate(at.ok_or(io::ErrorKind::InvalidData)?);
        written.extend_from_slice(bytes);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.0.write();
        let bytes = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), bytes);
        Ok(())
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.0.write().remove(file);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn behind(&self, job: FileJob) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(std::future::ready(job()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_conforms() {
        super::super::files_conformance(&MemoryFiles::default());
    }
}
