//! Ranges of instants without executions: missed, paused, forbidden, or not settled yet.
//!
//! A record names only the ends of such a range, so the schedule supplies the instants in between.

use std::ops::RangeInclusive;

use escapement_base::identifier::TaskId;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::{BusinessClock, CalendarLookup, Schedule};

use super::entry::{Cause, Day, Entry, EntryOutcome, Excuse, Link};
use super::fold::Fold;
use super::successors::Reach;
use super::task::TaskRow;
use super::view::Reader;
use super::{EXCEPTIONS_MAX, LISTED_PER_DAY_MAX};
use crate::messages::event::CorrectionEvent;

/// As many as a task can make due again after a clock correction.
const GAPS_MAX: usize = 8;

/// A number of like occurrences of one day, and the last of them.
pub(super) type Stretch = (Entry, u64);

/// The instants of a task's schedule in a range. A day with very many has one item for all of them, with their number,
/// unless a pause, `now` or an occurrence that is `listed` already divides it.
fn instants(
    row: &TaskRow,
    schedule: Option<&Schedule>,
    range: RangeInclusive<Timestamp>,
    listed: &[Timestamp],
    now: Timestamp,
) -> Vec<(Timestamp, u64)> {
    let Some(schedule) = schedule else { return Vec::new() };
    let last = row.end_at.map_or(*range.end(), |end| end.min(*range.end()));
    let clock = row.clock();
    let dates = BusinessClock::new(clock, row.day_starts_at);

    let mut found = Vec::new();
    let mut next = schedule.next_after(Timestamp(range.start().0 - 1));
    while let Some(first) = next.filter(|first| *first <= last) {
        // An occurrence that a clock change has moved into the next date is not counted with that date.
        let is_on_its_date = schedule.date_of(first, row.day_starts_at) == dates.date(first);
        let end_of_day = if is_on_its_date {
            clock.next_time_of_day(row.day_starts_at, first).minus(Span(1))
        } else {
            first
        };
        let changes =
            row.pauses.iter().flat_map(|pause| [pause.after, pause.through]).chain([now, end_of_day]);
        let next_listed = listed.get(listed.partition_point(|at| *at < first));
        let changes = changes.chain(next_listed.map(|at| first.max(at.minus(Span(1)))));
        let bound = changes.filter(|change| *change >= first).fold(last, Timestamp::min);

        let overdue = schedule.overdue(first, bound);
        let end = overdue.last.unwrap_or(first);
        let listed_max = if first > now { LISTED_PER_DAY_MAX } else { EXCEPTIONS_MAX };
        if overdue.count > listed_max as u64 {
            found.push((end, overdue.count));
        } else {
            found.push((first, 1));
            found.extend(
                (end > first).then(|| schedule.between(first, end)).into_iter().flatten().map(|at| (at, 1)),
            );
        }
        next = overdue.next;
    }
    found
}

impl Reader<'_> {
    fn schedule(&self, task: TaskId, row: &TaskRow) -> Option<Schedule> {
        let find = |name: &str| Some(self.rows.calendars(self.source).get(name)?.1.clone());
        Schedule::compile_with_dates(row.trigger.as_ref()?, &row.dates, task, row.created_at?, &find).ok()
    }

    fn schedule_of(&self, task: TaskId) -> Option<Schedule> {
        self.schedule(task, &*self.row(task)?)
    }

    pub(super) fn excuse_of_calendar(&self, name: &str) -> EntryOutcome {
        let calendars = self.rows.calendars(self.source);
        let author = calendars.get(name).map(|(author, _)| author.clone()).unwrap_or_default();
        let suffix = if author.is_empty() { "" } else { ", saved" };
        Excuse::outcome(&format!("excluded by the calendar `{name}`{suffix}"), &author, None)
    }

    /// The occurrences of a task's own schedule in a range that no record has settled.
    pub(super) fn unsettled(
        &self,
        task: TaskId,
        row: &TaskRow,
        range: RangeInclusive<Timestamp>,
    ) -> Vec<Stretch> {
        let first = row.next.into_iter().chain(row.lent_from).min();
        let Some(first) = first.filter(|first| first <= range.end()) else {
            return self.moved(task, row, &range);
        };
        let all = (!row.calendars.is_empty()).then(|| self.rows.calendars(self.source));
        let named = row.calendars.iter().filter_map(|name| Some((name, all.as_ref()?.get(name)?.1.clone())));
        let (names, calendars): (Vec<_>, Vec<_>) = named.unzip();
        let zone = row.clock().zone();
        let mut lookup = CalendarLookup::default();

        let mut found = self.moved(task, row, &range);
        let start = first.max(*range.start());
        let listed = self.listed_times(task, start..=self.now.min(*range.end()));
        for (at, count) in
            instants(row, self.schedule(task, row).as_ref(), start..=*range.end(), &listed, self.now)
        {
            let calendar = lookup.forbidden_by(&calendars, at, zone).and_then(|place| names.get(place));
            let is_lent = row.next.is_none_or(|next| at < next);
            let outcome = match (calendar, row.skipped.get(&at).filter(|_| count == 1)) {
                _ if count == 1 && row.moved.contains_key(&at) => continue,
                // The cluster has recorded those that it has not lent.
                (Some(_), _) if is_lent => continue,
                (_, Some(by)) => Excuse::outcome("skipped", by, None),
                (Some(name), None) => self.excuse_of_calendar(name),
                (None, None) => self.passed_unsettled(row, at),
            };
            // The pings of a monitor with a period do not follow its schedule.
            if outcome != EntryOutcome::Awaited || !row.monitor.is_some_and(|monitor| monitor.has_period) {
                found.push((row.entry(task, at, outcome), count));
            }
        }
        found
    }

    fn moved(&self, task: TaskId, row: &TaskRow, range: &RangeInclusive<Timestamp>) -> Vec<Stretch> {
        let times =
            row.moved.iter().filter_map(|(from, to)| Some((*from, to.filter(|to| range.contains(to))?)));
        times
            .map(|(from, to)| (row.entry_on(row.day_of(task, from), to, self.passed_unsettled(row, to)), 1))
            .collect()
    }

    fn passed_unsettled(&self, row: &TaskRow, at: Timestamp) -> EntryOutcome {
        row.paused_at(at).filter(|_| at <= self.now).unwrap_or(EntryOutcome::Awaited)
    }

    /// A task's next occurrence, if it is to run and its date has had no other.
    pub(super) fn first_of_its_date(&self, task: TaskId) -> Option<Entry> {
        let row = self.row(task).filter(|row| row.monitor.is_none())?;
        let next = row.next.filter(|next| !row.moved.contains_key(next))?;
        let (entry, _) = self.unsettled(task, &row, next..=next).pop()?;

        let earlier = self.stored_days(task, &row, &(entry.day..=entry.day));
        (entry.outcome == EntryOutcome::Awaited && earlier.days().is_empty()).then_some(entry)
    }

    /// Whether a task had another occurrence after `at`, by the time `until`.
    pub(super) fn was_followed(&self, task: TaskId, at: Timestamp, until: Timestamp) -> bool {
        self.ancestors(task).into_iter().chain([task]).filter_map(|id| Some((id, self.row(id)?))).any(
            |(id, row)| {
                let next = row.next.and_then(|next| {
                    if next > at { Some(next) } else { self.schedule(id, &row)?.next_after(at) }
                });
                let is_recorded = id == task && row.newest.is_some_and(|(newest, _)| newest > at);
                is_recorded || next.is_some_and(|next| next <= until)
            },
        )
    }
}

impl Fold<'_> {
    /// Records occurrences that have no execution. One that is listed already, such as by a backfill, keeps its outcome.
    pub(super) fn put_stretch(&mut self, task: TaskId, (entry, count): &Stretch) {
        if *count > 1 {
            let block = self.rows.block_mut(self.source, task, entry.at);
            block.counted.entry(entry.day).or_default().add(entry, count - 1);
        }
        if self.get(task, entry.at).is_none_or(|known| known.outcome == EntryOutcome::Awaited) {
            self.put(task, entry.clone());
        }
    }

    /// Lists an instant from before a task existed, because a regular run was started for it. Those of a task with more than
    /// one in an hour stay out: they would only be counted, so a repetition could not be recognized.
    pub(super) fn list_earlier_instant(&mut self, task: TaskId, day: Day, at: Timestamp) {
        if !self.has_task(task) || self.task(task).created_at.is_none_or(|created_at| at >= created_at) {
            return;
        }
        let Some(schedule) = self.reader().schedule_of(task) else { return };
        let is_listable = schedule.next_after(Timestamp(at.0 - 1)) == Some(at)
            && schedule.next_after(at).is_some_and(|next| next.since(at) >= Span::hours(1));
        if is_listable && self.get(task, at).is_none() {
            let entry = self.task(task).entry_on(day, at, EntryOutcome::Awaited);
            self.put(task, entry);
        }
    }

    /// Records occurrences that began no run, also for the tasks that would have followed.
    pub(super) fn settle(&mut self, task: TaskId, stretches: &[Stretch]) {
        stretches.iter().for_each(|stretch| self.put_stretch(task, stretch));
        self.pass_on(task, stretches, Reach::Unstarted);
    }

    /// Records the last instant of a date as missing, if a new schedule has moved all of them into the past. `displaced` is
    /// the occurrence that the old schedule had on that date.
    pub(super) fn miss_displaced(&mut self, task: TaskId, displaced: &Entry, start_at: Option<Timestamp>) {
        let mut row = self.task(task).clone();
        let Some(next) = row.next.filter(|next| row.day_of(task, *next) > displaced.day) else { return };

        // Zones differ from UTC by less than a day.
        let bounds = row.created_at.map(|at| at.plus(Span(1))).into_iter().chain(start_at);
        let from = bounds.fold(Day(displaced.day.0 - 1).start(), Timestamp::max);
        let outcome = row.paused_at(displaced.at).unwrap_or(EntryOutcome::NotRun(Cause::Misfire));

        // The copy lists the new schedule's instants as if it had applied all day.
        row.next = Some(from);
        row.lent_from = None;
        row.pauses.clear();
        let passed = self.reader().unsettled(task, &row, from..=self.at).into_iter().map(|(entry, _)| entry);
        let due = passed.filter(|entry| entry.day == displaced.day && entry.outcome == EntryOutcome::Awaited);

        // A schedule that only pauses for midnight loses no work.
        if let Some(last) = due.max_by_key(|entry| entry.at)
            && next.since(last.at) >= Span::hours(1)
        {
            self.settle(task, &[(Entry { outcome, ..last }, 1)]);
        }
    }

    /// Records a range of `count` instants that did not fire.
    pub(super) fn pass(
        &mut self,
        task: TaskId,
        range: RangeInclusive<Timestamp>,
        count: u32,
        excuse: Option<&EntryOutcome>,
        next: Option<Timestamp>,
    ) {
        let (first, last) = range.clone().into_inner();
        let listed = if count > 1 { self.reader().listed_times(task, range.clone()) } else { Vec::new() };
        let schedule = (count > 1).then(|| self.reader().schedule_of(task)).flatten();
        let row = self.task(task);
        let mut found = instants(row, schedule.as_ref(), range, &listed, last);

        // The record is the authority. The definition may be gone, or the time zone data may have changed.
        let counted: u64 = found.iter().map(|(_, count)| count).sum();
        if counted < u64::from(count) {
            found = vec![(last, u64::from(count))];
        }

        let has_period = row.monitor.is_some_and(|monitor| monitor.has_period);
        let misfire = (!has_period && !Bug::ForgottenMisfire.is_planted())
            .then_some(EntryOutcome::NotRun(Cause::Misfire));
        let stretch = |(at, count)| {
            let outcome = excuse.cloned().or_else(|| row.paused_at(at)).or_else(|| misfire.clone())?;
            Some((row.entry(task, at, outcome), count))
        };
        let stretches: Vec<Stretch> = found.into_iter().filter_map(stretch).collect();

        if row.gaps.len() == GAPS_MAX {
            row.gaps.remove(0);
        }
        row.gaps.push((first, last, excuse.is_some()));
        self.settle(task, &stretches);

        self.task(task).next = next;
        for (entry, _) in &stretches {
            self.rows.block_mut(self.source, task, entry.at).count_surplus(next.unwrap_or(Timestamp::MAX));
        }
    }

    /// Records the occurrences that are due, because no record will. Those that have no outcome get `otherwise`.
    pub(super) fn settle_unsettled(&mut self, task: TaskId, otherwise: &EntryOutcome) {
        let row = self.task(task).clone();
        let mut stretches = self.reader().unsettled(task, &row, Timestamp::MIN..=self.at);
        for (entry, _) in stretches.iter_mut().filter(|(entry, _)| entry.outcome == EntryOutcome::Awaited) {
            entry.outcome = otherwise.clone();
        }
        self.settle(task, &stretches);
    }

    /// Takes back the occurrences that a clock which ran ahead has passed over, because they are due again.
    pub(super) fn rewind(&mut self, task: TaskId, next: Option<Timestamp>) {
        let to = CorrectionEvent::rewound_to(next, self.at);
        let schedule = self.reader().schedule_of(task);
        let row = self.task(task);
        row.next = next;
        for pause in &mut row.pauses {
            pause.after = pause.after.min(to);
            pause.through =
                if pause.through == Timestamp::MAX { pause.through } else { pause.through.min(to) };
        }

        let mut passed = Vec::new();
        for (first, last, is_excused) in std::mem::take(&mut row.gaps) {
            let outcome = if is_excused {
                Excuse::outcome("", &"".into(), None)
            } else {
                EntryOutcome::NotRun(Cause::Misfire)
            };
            let found = instants(row, schedule.as_ref(), first.max(to.plus(Span(1)))..=last, &[], last);
            passed.extend(found.into_iter().map(|(at, count)| (row.entry(task, at, outcome.clone()), count)));
        }

        let successors = self.reader().successors(task, Reach::Unstarted);
        for affected in successors.into_iter().map(|successor| successor.task).chain([task]) {
            passed.iter().for_each(|stretch| self.take_back(affected, stretch));
            let row = self.task(affected);
            row.latest.take_if(|latest| latest.at > to);
            row.newest = row.newest.map(|(at, day)| (at.min(to), day));
        }
    }

    fn take_back(&mut self, task: TaskId, (entry, count): &Stretch) {
        let block = self.rows.block_mut(self.source, task, entry.at);
        let is_listed = block.get(entry.at).is_some();
        block.entries.retain(|listed| listed.at != entry.at || listed.link != Link::None);
        if let Some(counts) = block.counted.get_mut(&entry.day) {
            counts.remove(entry, count - u64::from(is_listed));
        }
    }
}
