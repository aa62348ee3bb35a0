//! Decides when applied entries are folded: immediately, except for a burst that no reader is waiting for.
//!
//! During a burst, attempts are due and CPU is scarce. Its records are folded slightly later in one batch,
//! which is also cheaper. Invariant: an entry that a caller is waiting for is never delayed.

use std::pin::Pin;
use std::time::Duration;

use escapement_actors::local_replica::Applied;
use tokio::sync::{mpsc, watch};
use tokio::time::{Sleep, sleep};

/// Maximum entries received before the pipeline handles other work.
const BATCH_ENTRIES_MAX: usize = 64;
/// Minimum number of simultaneous records that count as a burst.
const BURST_MIN: usize = 128;
/// Maximum number of delayed records.
const HELD_MAX: usize = 4_096;
/// Maximum delay.
const DELAY: Duration = Duration::from_millis(50);

/// See the [module](self).
pub(super) struct Intake {
    entries: mpsc::UnboundedReceiver<Applied>,
    /// The log index that a caller is waiting for.
    awaited: watch::Receiver<u64>,
    held: Vec<Applied>,
    /// Runs while something is held back.
    delay: Option<Pin<Box<Sleep>>>,
}

impl Intake {
    pub(super) fn new(entries: mpsc::UnboundedReceiver<Applied>, awaited: watch::Receiver<u64>) -> Self {
        Self { entries, awaited, held: Vec::new(), delay: None }
    }

    /// Returns the next entries to fold, in order, or `None` when the channel is closed. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Vec<Applied>> {
        if self.held.is_empty() && self.entries.recv_many(&mut self.held, BATCH_ENTRIES_MAX).await == 0 {
            return None;
        }
        while self.may_wait() {
            let delay = self.delay.get_or_insert_with(|| Box::pin(sleep(DELAY)));
            let keep_waiting = tokio::select! {
                biased;
                () = delay => false,
                changed = self.awaited.changed() => changed.is_ok(),
                count = self.entries.recv_many(&mut self.held, BATCH_ENTRIES_MAX) => count > 0,
            };
            if !keep_waiting {
                break;
            }
        }
        self.delay = None;
        Some(std::mem::take(&mut self.held))
    }

    /// Takes every entry received so far.
    pub(super) fn take_all(&mut self) -> Vec<Applied> {
        let mut all = std::mem::take(&mut self.held);
        all.extend(std::iter::from_fn(|| self.entries.try_recv().ok()));
        all
    }

    fn may_wait(&mut self) -> bool {
        let records: usize = self.held.iter().map(|applied| applied.records.len()).sum();
        let awaited = *self.awaited.borrow_and_update();
        (BURST_MIN..HELD_MAX).contains(&records)
            && self.held.len() < BATCH_ENTRIES_MAX
            && self.held.iter().all(|applied| applied.index > awaited && !applied.restored)
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::TenantId;
    use escapement_base::timestamp::Timestamp;
    use escapement_domain::messages::event::Event;
    use escapement_domain::messages::record::{Hash, Record, RecordHeader};
    use futures::FutureExt as _;
    use tokio::time::timeout;

    use super::*;

    fn entry(index: u64, records: usize) -> Applied {
        let header = RecordHeader {
            tenant: TenantId(1),
            sequence: 1,
            log_index: index,
            ordinal: 0,
            at: Timestamp(0),
            ahead_ms: 0,
            actor: "".into(),
            correlation_id: "".into(),
            command: None,
            stream: None,
            corrections: 0,
            origin: None,
        };
        let event = Event::WindowAdvanced { commands: Timestamp(0), keys: Timestamp(0) };
        let record = Record::chain(header, event, Hash::default());
        Applied { index, records: vec![record; records].into(), copied: Vec::new().into(), restored: false }
    }

    fn intake() -> (Intake, mpsc::UnboundedSender<Applied>, watch::Sender<u64>) {
        let (publish, entries) = mpsc::unbounded_channel();
        let awaited = watch::Sender::new(0);
        (Intake::new(entries, awaited.subscribe()), publish, awaited)
    }

    /// Returns the indexes of the entries that are ready without advancing time.
    fn at_once(intake: &mut Intake) -> Vec<u64> {
        intake.next().now_or_never().flatten().iter().flatten().map(|applied| applied.index).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_delayed_once_however_often_it_is_polled() {
        let (mut intake, publish, _awaited) = intake();
        publish.send(entry(1, BURST_MIN - 1)).expect("the receiver is alive");
        assert_eq!(at_once(&mut intake), [1]);
        publish.send(entry(2, BURST_MIN)).expect("the receiver is alive");
        assert!(timeout(DELAY * 3 / 4, intake.next()).await.is_err());
        publish.send(entry(3, 1)).expect("the receiver is alive");
        let held = timeout(DELAY / 2, intake.next()).await.expect("in time").expect("entries");
        assert_eq!(held.iter().map(|applied| applied.index).collect::<Vec<_>>(), [2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn awaited_or_oversized_batches_are_not_delayed() {
        let (mut intake, publish, awaited) = intake();
        publish.send(entry(1, BURST_MIN)).expect("the receiver is alive");
        assert!(at_once(&mut intake).is_empty());
        awaited.send_replace(2);
        assert_eq!(at_once(&mut intake), [1]);
        publish.send(entry(2, BURST_MIN)).expect("the receiver is alive");
        assert_eq!(at_once(&mut intake), [2], "it was awaited before it came");
        publish.send(entry(3, BURST_MIN)).expect("the receiver is alive");
        assert!(at_once(&mut intake).is_empty());
        publish.send(entry(4, HELD_MAX)).expect("the receiver is alive");
        assert_eq!(at_once(&mut intake), [3, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_entries_are_delivered_on_shutdown() {
        let (mut intake, publish, _awaited) = intake();
        publish.send(entry(1, BURST_MIN)).expect("the receiver is alive");
        assert!(at_once(&mut intake).is_empty());
        publish.send(entry(2, 1)).expect("the receiver is alive");
        assert_eq!(intake.take_all().len(), 2);
        publish.send(entry(3, BURST_MIN)).expect("the receiver is alive");
        drop(publish);
        assert_eq!(at_once(&mut intake), [3]);
        assert!(intake.next().await.is_none());
    }
}
