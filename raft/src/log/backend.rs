//! One type for the log in files and the log in memory.
//!
//! openraft's core is generic over its log, so each log type would compile it again. Invariant: every method
//! that either log implements is forwarded, including those for which openraft has a default.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use futures::{Stream, StreamExt};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use super::LogStore;
use crate::consensus::{Consensus, Entry, LogId, Vote};
use crate::memory::MemoryLog;

/// The log of a running group.
pub(crate) enum LogBackend {
    Files(LogStore),
    Memory(MemoryLog),
}

impl RaftLogReader<Consensus> for LogBackend {
    async fn try_get_log_entries<B>(&mut self, range: B) -> io::Result<Vec<Entry>>
    where
        B: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        match self {
            Self::Files(log) => log.try_get_log_entries(range).await,
            Self::Memory(log) => log.try_get_log_entries(range).await,
        }
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        match self {
            Self::Files(log) => log.read_vote().await,
            Self::Memory(log) => log.read_vote().await,
        }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self {
            Self::Files(log) => log.limited_get_log_entries(start, end).await,
            Self::Memory(log) => log.limited_get_log_entries(start, end).await,
        }
    }

    async fn entries_stream<B>(&mut self, range: B) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        B: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        match self {
            Self::Files(log) => log.entries_stream(range).await.left_stream(),
            Self::Memory(log) => log.entries_stream(range).await.right_stream(),
        }
    }
}

impl RaftLogStorage<Consensus> for LogBackend {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Consensus>> {
        match self {
            Self::Files(log) => log.get_log_state().await,
            Self::Memory(log) => log.get_log_state().await,
        }
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        match self {
            Self::Files(log) => Self::Files(log.get_log_reader().await),
            Self::Memory(log) => Self::Memory(log.get_log_reader().await),
        }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        match self {
            Self::Files(log) => log.save_vote(vote).await,
            Self::Memory(log) => log.save_vote(vote).await,
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        match self {
            Self::Files(log) => log.save_committed(committed).await,
            Self::Memory(log) => log.save_committed(committed).await,
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        match self {
            Self::Files(log) => log.read_committed().await,
            Self::Memory(log) => log.read_committed().await,
        }
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Consensus>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        match self {
            Self::Files(log) => log.append(entries, flushed).await,
            Self::Memory(log) => log.append(entries, flushed).await,
        }
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        match self {
            Self::Files(log) => log.truncate_after(last).await,
            Self::Memory(log) => log.truncate_after(last).await,
        }
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        match self {
            Self::Files(log) => log.purge(upto).await,
            Self::Memory(log) => log.purge(upto).await,
        }
    }
}
