//! Salvages damaged output files. Intact parts are kept, and the rest is reported as lost until a second copy
//! replaces it.
//!
//! Invariant: intact frames keep their offsets, because rows point at them. A damaged range becomes one empty
//! frame.

use std::io;

use escapement_base::timestamp::Timestamp;

use super::super::{LineStream, OutputLine, Pack, PackKey, key_of};
use super::{FOLDER, Location, OutputFile, Packs, name, payload};
use crate::persistence::damage::{DamagedFile, is_damage, read_or_empty};
use crate::persistence::frames;
use crate::ports::{Tree, Write};

/// The line that replaces lost output.
pub(in crate::output) const LOST: &str =
    "output was lost here: its file on the node that ran this attempt is damaged or missing";
/// The offset in a row whose loss has been reported.
pub(super) const REPORTED: u64 = u64::MAX;

/// The placeholder for a lost pack.
pub(super) fn notice((_, attempt, _): PackKey, location: Location) -> Pack {
    let at = Timestamp(i64::try_from(location.file).unwrap_or(0));
    vec![OutputLine { attempt, at, stream: LineStream::System, text: LOST.into() }]
}

impl Packs {
    /// Verifies the first file whose number is at least `from`, and returns its number and length.
    pub(in crate::output) fn scrub(&self, from: u64) -> io::Result<Option<(u64, u64)>> {
        let next = self.kept.read().range(from..).next().map(|(file, kept)| (*file, kept.length));
        next.map(|(file, length)| self.salvage(file).map(|()| (file, length))).transpose()
    }

    /// Verifies a file. A damaged one is quarantined and replaced by its intact frames.
    pub(in crate::output) fn salvage(&self, file: u64) -> io::Result<()> {
        let _alone = self.write_lock.lock();
        let Some(kept) = self.kept.read().get(&file).copied() else { return Ok(()) };
        let name = name(file, &kept);
        let error = match frames::intact_prefix(&*self.files, &name, kept.length, 0) {
            Ok((_, None)) => return Ok(()),
            Ok((_, Some(error))) => error,
            Err(error) if is_damage(&error) => error,
            Err(error) => return Err(error),
        };
        self.files.quarantine(&name)?;
        let (bytes, frames) = self.intact_frames(&name, kept.length)?;
        let new = format!("{name}.salvaged");
        self.files.append(&new, 0, &bytes)?;
        self.files.sync()?;
        let mut all = self.kept.write();
        self.files.rename(&new, &name)?;
        all.insert(file, OutputFile { length: bytes.len() as u64, frames, ..kept });
        drop(all);
        self.files.sync()?;
        self.reported.lock().insert(file);
        self.damage.report_lost_output(DamagedFile::new(&name, &error));
        Ok(())
    }

    /// The bytes of a file with empty frames in the place of damaged ones, and the number of the next frame.
    fn intact_frames(&self, name: &str, length: u64) -> io::Result<(Vec<u8>, u64)> {
        let found = read_or_empty(&*self.files, name, 0, usize::try_from(length).map_err(io::Error::other)?)?;
        let nothing = payload(None, &Vec::<(PackKey, Pack)>::new());
        let mut bytes = Vec::with_capacity(found.len());
        let mut next = 0;
        for frame in frames::find_readable(&*self.files, name, &found) {
            if frame.at > bytes.len() as u64 {
                let Some(filler) = frames::filler(next, frame.at - bytes.len() as u64, &nothing) else {
                    continue;
                };
                bytes.extend(filler);
            }
            bytes.extend(frames::read_raw(&*self.files, name, &frame)?);
            next = frame.last + 1;
        }
        // Padded to its length, so that later output does not take offsets that rows still point at.
        if let Some(filler) = frames::filler(next, length.saturating_sub(bytes.len() as u64), &nothing) {
            bytes.extend(filler);
            next += 1;
        }
        Ok((bytes, next))
    }

    /// Writes the rows of the newest files again if the storage lacks them, as after a crash or when it is an
    /// older copy.
    pub(super) fn index_newest(&self) -> io::Result<()> {
        let files: Vec<u64> = self.kept.read().keys().rev().copied().collect();
        for file in files {
            if self.has_last_row(file)? {
                break;
            }
            // A process that was killed may have left packs that are not synced.
            let open = self.kept.read().get(&file).copied().filter(|kept| !kept.finished);
            if let Some(open) = open {
                self.files.append(&name(file, &open), open.length, &[])?;
                self.files.sync()?;
            }
            self.index(file)?;
        }
        Ok(())
    }

    fn has_last_row(&self, file: u64) -> io::Result<bool> {
        let Some(kept) = self.kept.read().get(&file).copied() else { return Ok(false) };
        let name = name(file, &kept);
        let last = frames::all(&*self.files, &name, kept.length, 0).and_then(|frames| {
            frames.last().map_or(Ok(Vec::new()), |frame| self.together(&name, frame.at, frame.first))
        });
        match last {
            Ok(packs) => match packs.last() {
                Some((key, _)) => Ok(self.storage.get(Tree::Output, &super::pack_key(*key))?.is_some()),
                None => Ok(false),
            },
            Err(error) if is_damage(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reports, once, the files that rows point into and that are missing or too short.
    pub(in crate::output) fn find_lost(
        &self,
        rows: &[(Vec<u8>, Vec<u8>)],
        expired: Timestamp,
    ) -> io::Result<()> {
        // A size limit prunes files before they expire, and their rows only afterwards.
        let pruned_before = || expired.0.max(self.pruned_before.load(std::sync::atomic::Ordering::Relaxed));
        let mut batch: Vec<Write> = Vec::new();
        for (key, value) in rows {
            let Some(location) = Location::read(value).filter(|location| location.at != REPORTED) else {
                continue;
            };
            let file = location.file;
            let (name, reason) = match self.kept.read().get(&file) {
                Some(kept) if location.at < kept.length => continue,
                Some(kept) => (name(file, kept), "it was truncated or replaced by an older copy"),
                None if i64::try_from(file).is_ok_and(|begun| begun < pruned_before()) => continue,
                None => (format!("{FOLDER}/{file:015}*"), "it was deleted"),
            };
            batch.push(Location { at: REPORTED, ..location }.row(key_of(key)?));
            if self.reported.lock().insert(file) {
                self.damage.report_lost_output(DamagedFile::new(&name, &reason));
            }
        }
        if batch.is_empty() { Ok(()) } else { self.storage.write(batch) }
    }
}
