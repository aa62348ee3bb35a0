//! A cache of a tenant's newest events, read from the log once for all subscribers.
//!
//! It advances with the fastest subscriber. A subscriber that is far behind reads the log directly until it
//! has caught up. Does not contain: event filters.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use escapement_domain::messages::record::Record;
use parking_lot::Mutex;

use crate::context::read_models::{EventPage, HistoryError};

/// Events cached for subscribers that are slightly behind.
const CACHED_EVENTS_MAX: usize = 1_000;

/// The events that were read last.
#[derive(Debug, Default)]
pub(crate) struct EventTail(Mutex<Newest>);

#[derive(Debug, Default)]
struct Newest {
    records: VecDeque<Arc<Record>>,
    /// The sequence up to which the log was read.
    end: u64,
}

/// The tails of the tenants that have subscribers.
#[derive(Debug, Default)]
pub(crate) struct EventTails(Mutex<BTreeMap<String, Weak<EventTail>>>);

impl EventTails {
    /// Returns the tail shared by a tenant's subscribers.
    pub(crate) fn of(&self, tenant: &str) -> Arc<EventTail> {
        let mut tails = self.0.lock();
        tails.retain(|_, tail| tail.strong_count() > 0);
        let known = tails.get(tenant).and_then(Weak::upgrade);
        known.unwrap_or_else(|| {
            let tail = Arc::new(EventTail::default());
            tails.insert(tenant.to_owned(), Arc::downgrade(&tail));
            tail
        })
    }
}

impl EventTail {
    /// Returns the events after sequence number `after`, oldest first, and whether there are more. `read`
    /// fetches the next batch from the log.
    pub(crate) fn after(
        &self,
        after: u64,
        read: impl Fn(u64) -> Result<EventPage, HistoryError>,
    ) -> Result<(Vec<Arc<Record>>, bool), HistoryError> {
        let mut newest = self.0.lock();
        let begin = newest.end - newest.records.len() as u64;
        if after < begin {
            drop(newest);
            let page = read(after)?;
            return Ok((page.records.into_iter().map(Arc::new).collect(), page.next.is_some()));
        }
        if after > newest.end || newest.records.is_empty() {
            *newest = Newest { records: VecDeque::new(), end: after };
        }
        let mut has_more = true;
        if after == newest.end {
            let page = read(after)?;
            has_more = page.next.is_some();
            newest.end = page.records.last().map_or(after, |last| last.header.sequence);
            newest.records.extend(page.records.into_iter().map(Arc::new));
        }
        let passed = newest.records.partition_point(|record| record.header.sequence <= after);
        let found = newest.records.range(passed..).cloned().collect();
        let surplus = newest.records.len().saturating_sub(CACHED_EVENTS_MAX);
        newest.records.drain(..surplus);
        Ok((found, has_more))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use escapement_base::identifier::TenantId;
    use escapement_base::timestamp::Timestamp;
    use escapement_domain::messages::event::Event;
    use escapement_domain::messages::record::{Hash, RecordHeader};

    use super::*;

    fn record(sequence: u64) -> Record {
        let tenant = TenantId(0);
        let at = Timestamp(0);
        let empty: Arc<str> = "".into();
        let header = RecordHeader {
            tenant,
            sequence,
            log_index: sequence,
            ordinal: 0,
            at,
            ahead_ms: 0,
            actor: empty.clone(),
            correlation_id: empty.clone(),
            command: None,
            stream: None,
            corrections: 0,
            origin: None,
        };
        Record::chain(header, Event::TenantAdded { number: tenant, name: empty }, Hash::default())
    }

    /// The log is read once for any number of subscribers, and each one receives every event.
    #[test]
    fn the_log_is_read_once_for_all_subscribers() {
        let tail = EventTail::default();
        let reads = Cell::new(0);
        let last = Cell::new(0);
        let read = |after: u64| {
            reads.set(reads.get() + 1);
            let records: Vec<Record> = (after + 1..=last.get()).take(500).map(record).collect();
            let end = records.last().map_or(after, |last| last.header.sequence);
            Ok(EventPage { records, next: (end < last.get()).then_some(end) })
        };
        let mut followers = [0_u64; 20];
        for round in 1..=10 {
            last.set(round * 100);
            for seen in &mut followers {
                while *seen < last.get() {
                    let (records, _) = tail.after(*seen, read).expect("readable");
                    for found in records {
                        assert_eq!(found.header.sequence, *seen + 1);
                        *seen += 1;
                    }
                }
            }
        }
        assert_eq!(reads.get(), 10);
        // A subscriber that is far behind reads directly and does not delay the others.
        last.set(5_000);
        while followers[0] < 5_000 {
            followers[0] += tail.after(followers[0], read).expect("readable").0.len() as u64;
        }
        let (records, has_more) = tail.after(followers[1], read).expect("readable");
        assert_eq!((records[0].header.sequence, records.len(), has_more), (1_001, 500, true));
    }
}
