//! Reading a year of 1,000 daily tasks from the rows of a ledger, and folding one occurrence into it.

use std::collections::BTreeMap;
use std::hint::black_box;

use criterion::{Criterion, Throughput};
use escapement_base::codec::CodecError;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{AttemptEnded, Event};
use escapement_domain::messages::record::{Hash, Record, RecordHeader};
use escapement_domain::monitoring::ledger::{Day, Key, Ledger, NoRows, Source, Verdict};
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::Trigger;

const TASK: TaskId = TaskId(0);
const TASKS: u128 = 1_000;
const FIRST: Day = Day(20_000);
const LAST: Day = Day(FIRST.0 + 364);

/// The rows of one task, which stand for those of every task.
struct SameRows(BTreeMap<Vec<u8>, Vec<u8>>);

impl Source for SameRows {
    fn read(&self, key: Key) -> Option<Vec<u8>> {
        let key = match key {
            Key::Task(_) => Key::Task(TASK),
            Key::Block { period: number, .. } => Key::Block { period: number, task: TASK },
            other => other,
        };
        self.0.get(&key.to_bytes()).cloned()
    }

    fn report(&self, error: CodecError) {
        panic!("{error}");
    }
}

fn record(at: Timestamp, event: Event) -> Record {
    let header = RecordHeader {
        tenant: TenantId(1),
        sequence: 1,
        log_index: 1,
        ordinal: 0,
        at,
        ahead_ms: 0,
        actor: "".into(),
        correlation_id: "".into(),
        command: None,
        stream: None,
        corrections: 0,
        origin: None,
    };
    Record::chain(header, event, Hash::default())
}

fn year_of_successes() -> Vec<Record> {
    let trigger = Trigger::Interval { every: Span::hours(24), anchor: None };
    let definition =
        Definition::new("backup", trigger, Action::Builtin { operation: Operation::Noop, parameters: None });
    let created_at = Day(FIRST.0 - 1).start();
    let created = Event::TaskCreated {
        slot: 0,
        task: TASK,
        owner: "ann".into(),
        rules: Box::new(SchedulingRules::of(&definition)),
        definition: Sealed::definition(&definition),
        created_at,
        next: Some(FIRST.start()),
        paused: false,
    };

    let mut records = vec![record(created_at, created)];
    for day in FIRST.0..=LAST.0 {
        let at = Day(day).start();
        let occurrence = Occurrence::Scheduled(at);
        let execution = occurrence.execution_id(TASK, at);
        let scheduled = Event::TaskScheduled {
            slot: 0,
            task: TASK,
            execution,
            occurrence,
            scheduled_at: at,
            task_version: 1,
            next: Some(Day(day + 1).start()),
            held: false,
            binding: None,
            number: 0,
        };
        let ended = AttemptEnded {
            token: 1,
            started_at: at,
            finished_at: at,
            failure: None,
            error: None,
            failed_items: None,
            usage: None,
            artifacts: Vec::new(),
            error_line: None,
        };
        records.push(record(at, scheduled));
        records.push(record(at, Event::TaskCompleted { task: TASK, execution, ended, result: None }));
    }
    records
}

pub(crate) fn bench(criterion: &mut Criterion) {
    let records = year_of_successes();
    let fold = || {
        let mut ledger = Ledger::default();
        records.iter().for_each(|record| ledger.fold(record, &NoRows));
        ledger.take_changes()
    };
    let rows =
        SameRows(fold().into_iter().filter_map(|(key, value)| Some((key.to_bytes(), value?))).collect());
    let ledger = Ledger::open(&rows);
    let reader = ledger.reader(&rows, LAST.start());

    let mut group = criterion.benchmark_group("ledger");
    group.sample_size(10);
    group.bench_function("read a year of 1,000 daily tasks", |bencher| {
        bencher.iter(|| {
            let tasks = (0..TASKS).filter_map(|task| reader.days(TaskId(task), FIRST..=LAST, &|_, _| true));
            assert_eq!(tasks.map(|task| task.totals().of(Verdict::Done)).sum::<u64>(), 365_000);
        });
    });
    group.throughput(Throughput::Elements(365));
    group.bench_function("fold occurrences", |bencher| bencher.iter(|| black_box(fold())));
    group.finish();
}
