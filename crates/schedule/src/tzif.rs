//! Parses a compiled zone file (TZif, RFC 9636): a zone's offset changes and its rule for future ones.
//!
//! Does not contain: offset abbreviations, or support for files with leap seconds, whose instants differ from
//! ours.

use super::posix::Rule;
use super::zone::{DISTANT_FUTURE, OFFSET_BOUND_SECONDS};

const MAGIC: &[u8] = b"TZif";
/// Bytes of the header after the magic, the version and the reserved bytes: six counts.
const RESERVED: usize = 15;

/// The contents of a zone file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ZoneFile {
    /// The offset before the first change, in seconds.
    pub(super) initial: i32,
    /// Instants in seconds since the epoch, each with the offset from there on.
    pub(super) changes: Vec<(i64, i32)>,
    /// The rule after the last change; `None` if the offset stays constant.
    pub(super) rule: Option<Rule>,
}

/// How many there are of each part of a block.
struct Counts {
    in_utc: usize,
    in_standard: usize,
    leaps: usize,
    times: usize,
    kinds: usize,
    letters: usize,
}

impl ZoneFile {
    /// Parses the bytes of a file.
    ///
    /// # Errors
    /// A human-readable description of the defect.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, &'static str> {
        let mut reader = Reader(bytes);
        let (version, first) = reader.header()?;
        if version < b'2' {
            return Err("it is of version 1, which ends in 2038");
        }
        // The first block says the same with 32 bits.
        reader.take(first.length(4))?;
        let (_, counts) = reader.header()?;
        if counts.leaps > 0 {
            return Err("it counts leap seconds");
        }
        let times = reader.take(counts.times * 8)?;
        let kinds_of_times = reader.take(counts.times)?;
        let kinds = reader.take(counts.kinds * 6)?;
        reader.take(counts.letters + counts.in_standard + counts.in_utc)?;
        let offset = |kind: usize| {
            let bytes = kinds.get(kind * 6..kind * 6 + 4).and_then(|bytes| bytes.try_into().ok());
            bytes.map(i32::from_be_bytes).ok_or("it refers to an undefined offset")
        };
        let changes = times.as_chunks().0.iter().zip(kinds_of_times);
        let changes = changes.map(|(at, kind)| Ok((i64::from_be_bytes(*at), offset(usize::from(*kind))?)));
        let changes: Vec<(i64, i32)> = changes.collect::<Result<_, &'static str>>()?;
        if !changes.is_sorted_by(|(earlier, _), (later, _)| earlier < later) {
            return Err("its changes are out of order");
        }
        // Offsets and calendar cycles are added to these instants.
        if changes.last().is_some_and(|(at, _)| *at >= DISTANT_FUTURE) {
            return Err("it has a change after the year 30000");
        }
        let initial = offset(0)?;
        let rule = reader.footer()?;
        let named = changes.iter().map(|(_, offset)| *offset).chain([initial]);
        if named
            .chain(rule.iter().flat_map(Rule::offsets))
            .any(|offset| i64::from(offset).abs() >= OFFSET_BOUND_SECONDS)
        {
            return Err("it has an offset that is out of range");
        }
        Ok(Self { initial, changes, rule })
    }
}

impl Counts {
    /// The length of a block, given the size of one instant.
    fn length(&self, instant: usize) -> usize {
        self.times * (instant + 1)
            + self.kinds * 6
            + self.letters
            + self.leaps * (instant + 4)
            + self.in_standard
            + self.in_utc
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or("it is truncated")?;
        self.0 = rest;
        Ok(taken)
    }

    fn header(&mut self) -> Result<(u8, Counts), &'static str> {
        if self.take(MAGIC.len())? != MAGIC {
            return Err("it is not a compiled zone file");
        }
        let version = self.take(1)?[0];
        self.take(RESERVED)?;
        let mut count = || {
            let bytes = self.take(4)?.try_into().map_err(|_| "it is truncated")?;
            usize::try_from(u32::from_be_bytes(bytes)).map_err(|_| "a count in its header is too large")
        };
        let in_utc = count()?;
        let in_standard = count()?;
        let leaps = count()?;
        let times = count()?;
        let kinds = count()?;
        let letters = count()?;
        Ok((version, Counts { in_utc, in_standard, leaps, times, kinds, letters }))
    }

    /// The rule between two line ends at the end of the file.
    fn footer(&mut self) -> Result<Option<Rule>, &'static str> {
        let text = self.0.strip_prefix(b"\n").and_then(|rest| rest.strip_suffix(b"\n"));
        let text = text.and_then(|text| std::str::from_utf8(text).ok()).ok_or("its footer is missing")?;
        if text.is_empty() {
            return Ok(None);
        }
        Rule::read(text).map(Some).ok_or("the rule at its end cannot be read")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file with these changes, each between the offsets 0 and 1, and this end.
    fn file(changes: &[(i64, u8)], footer: &str) -> Vec<u8> {
        let header = |times: usize| {
            let counts = [0, 0, 0, times, 2, 4].map(|count| u32::try_from(count).expect("few").to_be_bytes());
            [b"TZif2".as_slice(), &[0; RESERVED], counts.as_flattened()].concat()
        };
        let kinds = [[0, 0, 0, 0, 0, 0], [0, 0, 14, 16, 1, 0]].concat();
        let times: Vec<u8> = changes.iter().flat_map(|(at, _)| at.to_be_bytes()).collect();
        let of_times: Vec<u8> = changes.iter().map(|(_, kind)| *kind).collect();
        let block = [&kinds, b"ABC\0".as_slice()].concat();
        [header(0), block.clone(), header(changes.len()), times, of_times, block, footer.into()].concat()
    }

    #[test]
    fn a_file_yields_its_offset_changes_and_rule() {
        let read = ZoneFile::read(&file(&[(-5, 1), (7, 0)], "\nUTC0\n")).expect("a file");
        assert_eq!((read.initial, read.changes), (0, vec![(-5, 3_600), (7, 0)]));
        assert!(read.rule.is_some());
        assert_eq!(ZoneFile::read(&file(&[], "\n\n")).expect("a file").rule, None);
    }

    #[test]
    fn an_invalid_file_is_rejected_with_the_reason() {
        let valid = file(&[(5, 1)], "\nUTC0\n");
        for length in 0..valid.len() {
            assert!(ZoneFile::read(&valid[..length]).is_err(), "{length} bytes of {}", valid.len());
        }
        for (bytes, reason) in [
            (file(&[(5, 1), (5, 0)], "\nUTC0\n"), "out of order"),
            (file(&[(i64::MAX, 1)], "\nUTC0\n"), "after the year"),
            (file(&[(5, 2)], "\nUTC0\n"), "undefined offset"),
            (file(&[], "\nnonsense\n"), "rule"),
            (file(&[], "\nABC99\n"), "out of range"),
            (b"#!/bin/sh".to_vec(), "not a compiled zone file"),
        ] {
            let found = ZoneFile::read(&bytes).expect_err(reason);
            assert!(found.contains(reason), "{found}");
        }
    }
}
