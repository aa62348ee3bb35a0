//! Decides when the reason of a wait is recorded: when a line begins to wait, and when its reason or its holders change.
//!
//! Invariant: a line that waits has a note from the last [`NOTE_RENEWAL`], so a reader need not look further back.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::placement::{Line, WaitNote};
use escapement_domain::state::{ClusterState, WAIT_NOTES_PER_COMMAND_MAX};

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter wait is never recorded.
const WAIT_MIN: Span = Span(500);
/// The time after which an unchanged reason is recorded again.
pub const NOTE_RENEWAL: Span = Span::minutes(10);
/// A line whose holders keep changing gets a burst of ten notes, and then one in this time.
const NOTE_SPACING: Span = Span::seconds(30);
const BURST: Span = Span::minutes(5);

#[derive(Debug)]
struct LastNote {
    note: WaitNote,
    at: Timestamp,
    /// When the line will have its whole burst again.
    refilled_at: Timestamp,
}

/// The last note of each line that waits.
#[derive(Debug)]
pub(super) struct WaitNotes {
    lines: BTreeMap<(TenantId, Line), LastNote>,
    next_sweep: Duration,
}

impl WaitNotes {
    pub(super) fn new(monotonic: Duration) -> Self {
        Self { lines: BTreeMap::new(), next_sweep: monotonic + SWEEP_INTERVAL }
    }

    pub(super) fn on_record(&mut self, record: &Record) {
        let Event::WaitNoted(note, _) = &record.event else { return };
        let (key, at) = ((record.header.tenant, note.line.clone()), record.header.at);
        let refilled_at = self.lines.get(&key).map_or(at, |last| last.refilled_at.max(at)).plus(NOTE_SPACING);
        self.lines.insert(key, LastNote { note: (**note).clone(), at, refilled_at });
    }

    pub(super) fn due(
        &mut self,
        state: &ClusterState,
        now: Timestamp,
        monotonic: Duration,
    ) -> Option<Request> {
        if monotonic < self.next_sweep {
            return None;
        }
        self.next_sweep = monotonic + SWEEP_INTERVAL;
        let mut waiting = BTreeMap::new();
        for (tenant, note) in state.wait_notes(now.minus(WAIT_MIN)) {
            waiting.entry((tenant, note.line.clone())).or_insert(note);
        }
        self.lines.retain(|line, _| waiting.contains_key(line));
        let is_due = |line, note: &WaitNote| {
            self.lines.get(line).is_none_or(|last| {
                let has_changed = (&last.note.reason, &last.note.holders) != (&note.reason, &note.holders);
                has_changed && last.refilled_at <= now.plus(BURST) || now.since(last.at) >= NOTE_RENEWAL
            })
        };
        let due = waiting.iter().filter(|(line, note)| is_due(line, note)).map(|(_, note)| note.first);
        let firsts: Vec<_> = due.take(WAIT_NOTES_PER_COMMAND_MAX).collect();
        (!firsts.is_empty()).then_some(Request::NoteWaits(firsts, Since))
    }
}
