//! Tests of export, verification and replay of offline event logs.

mod moves;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::local_replica::LocalReplica;
use escapement_base::identifier::{CommandId, Incarnation, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{
    AttemptOutcome, AttemptResult, Client, Command, Due, NewTask, Origin, Programs, Report, Request,
    WorkerCapabilities,
};
use escapement_domain::messages::record::{ChainHead, Hash};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::{Action, Completion, HttpAction};
use escapement_domain::tasks::definition::{Definition, Overlap, Retry, WorkKind};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_history::event_log::{EventLog, put_block};
use escapement_history::persistence::HashChainErrorKind;
use escapement_history::ports::{Files, Storage, Tree, Write};
use escapement_history::projection::{Projections, dump};
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use escapement_store::{DiskFiles, MemoryFiles, MemoryStorage, SledStorage, StorageOptions};
use serde_json::Value;

use super::*;

const NOW: i64 = 1_700_000_000_000;
const WORKER: (NodeId, Incarnation) = (NodeId(1), Incarnation(11));

fn definition() -> Definition {
    let trigger = Trigger::Cron {
        expression: "0 2 * * 1-5".into(),
        timezone: "Europe/Berlin".into(),
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    };
    let action = Action::Http(HttpAction {
        method: "POST".into(),
        url: "https://runner.example/suites/7".into(),
        headers: BTreeMap::new(),
        body: Some("{\"suite\":7}".into()),
        completion: Completion::Response,
        junit: false,
        secrets_in_artifacts: Vec::new(),
    });
    Definition {
        kind: WorkKind::TestExecution,
        timeout: Span::minutes(10),
        retry: Retry::DEFAULT,
        overlap: Overlap::Allow,
        ..Definition::new("nightly, \"quoted\"", trigger, action)
    }
}

/// Applies one command per second to a state machine.
struct Driver {
    replica: Arc<LocalReplica>,
    index: u64,
}

impl Driver {
    fn apply(&mut self, origin: Origin, request: Request) {
        self.index += 1;
        let at = Timestamp(NOW + 1_000 * i64::try_from(self.index).expect("few"));
        let command = Command { stamp: at.into(), origin, request };
        self.replica.apply(self.index, &[Bytes::from(command.encode())]).expect("of this version");
    }

    fn client(&mut self, tenant: &str, request: Request) {
        let client = Client {
            command: CommandId(u128::from(self.index) + 1),
            issued_at: Timestamp(NOW),
            idempotency: None,
            tenant: tenant.into(),
            subject: "ann".into(),
            correlation_id: "request-1".into(),
        };
        self.apply(Origin::Client(client), request);
    }

    fn create(&mut self, tenant: &str, id: u128, next: i64) {
        let mut definition = definition();
        // Names are unique.
        if id != 1 {
            definition.name = format!("{} {id}", definition.name.unscoped()).into();
        }
        let task = NewTask {
            task: TaskId(id),
            rules: Box::new(SchedulingRules::of(&definition)),
            definition: Sealed::definition(&definition),
            created_at: Timestamp(NOW),
            next: Some(Timestamp(NOW + next)),
            paused: false,
        };
        self.client(tenant, Request::CreateTasks(vec![task]));
    }

    fn run_through(&mut self, tenant: TenantId, id: u128) {
        let due = self.replica.read(|state| {
            let task = state.task(tenant, TaskId(id)).expect("it exists");
            let due = task.next.expect("in the future");
            let next = Some(Timestamp(due.0 + 500));
            Due {
                slot: task.slot,
                revision: task.revision,
                due,
                passed: None,
                next,
                next_allowed: next,
                dates: None,
            }
        });
        self.apply(Origin::Scheduler, Request::Fire(vec![due]));
        let open = self.replica.read(|state| state.executions().values().next().cloned());
        let Some(open) = open else { return };
        let result = AttemptResult {
            execution: open.id,
            tenant,
            token: open.grant().expect("running").token,
            started_at: Timestamp(NOW),
            finished_at: Timestamp(NOW + 5),
            outcome: AttemptOutcome::Succeeded(Some(Sealed::in_clear(b"{\"passed\":12}".to_vec()))),
            usage: None,
            artifacts: Vec::new(),
        };
        let (node, incarnation) = WORKER;
        let report = Report { node, incarnation, sequence: self.index, results: vec![result] };
        self.apply(Origin::Scheduler, Request::Report(report));
    }
}

fn run_workload(replica: Arc<LocalReplica>) {
    let mut driver = Driver { replica, index: 0 };
    let offers =
        WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs: Programs::Any };
    let (node, incarnation) = WORKER;
    driver.apply(Origin::Scheduler, Request::JoinWorker { node, incarnation, slots: 4, offers });
    driver.create("acme", 1, 100);
    driver.create("acme", 2, 1_000_000);
    driver.create("globex", 101, 100);
    for _ in 0..5 {
        driver.run_through(TenantId(1), 1);
        driver.run_through(TenantId(2), 101);
    }
    driver.client(
        "acme",
        Request::PauseTask { task: TaskId(2), terms: escapement_domain::tasks::state::PauseTerms::NONE },
    );
}

/// Runs a short workload, and leaves the files that a node would have left.
fn with_workload(storage: Arc<dyn Storage>, files: Arc<dyn Files>) -> Arc<LocalReplica> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let replica = Arc::new(LocalReplica::default());
        let projections = Projections::start(replica.clone(), storage, files).expect("empty");
        run_workload(replica.clone());
        projections.stop().await.expect("written");
        replica
    })
}

/// A node's data in the first release's layout, with the event log in rows that tests can modify.
fn in_memory() -> (Arc<LocalReplica>, Archive, Arc<MemoryStorage>) {
    let storage = Arc::new(MemoryStorage::new());
    let files = Arc::new(MemoryFiles::default());
    let replica = with_workload(storage.clone(), files.clone());
    let log = EventLog::open(files).expect("intact");
    for tenant in log.heads().into_keys() {
        let blocks = log.stored_blocks(tenant, 0, usize::MAX).expect("intact").into_iter();
        storage
            .write(blocks.map(|(first, block)| put_block(tenant, first, block)).collect())
            .expect("memory");
    }
    (replica, at_rest(&storage).expect("readable"), storage)
}

fn at_rest(storage: &Arc<MemoryStorage>) -> Result<Archive, AuditError> {
    Archive::of(storage.clone(), Arc::new(MemoryFiles::default()))
}

fn everything() -> ExportOptions {
    ExportOptions { format: Format::Jsonl, from: None, to: None, tenant: None, task: None }
}

fn exported(node: &Archive, options: &ExportOptions) -> Vec<Value> {
    let mut out = Vec::new();
    let exported = export(node, options, &mut out, &mut |_, _| {}).expect("exported");
    let text = String::from_utf8(out).expect("UTF-8");
    let events: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!(exported.events, events.len() as u64);
    events
}

#[test]
fn an_export_contains_every_event_once_in_log_order() {
    let (replica, node, _) = in_memory();
    let events = exported(&node, &everything());
    let expected: u64 = replica.read(|state| state.tenants().iter().map(|tenant| tenant.head.sequence).sum());
    assert_eq!(events.len() as u64, expected);
    assert!(events.is_sorted_by_key(|event| event["log_index"].as_u64()));
    let first = events.iter().find(|event| event["type"] == "TaskCreated").expect("created");
    let fields: Vec<&String> = first.as_object().expect("an object").keys().collect();
    assert_eq!(
        fields,
        [
            "actor",
            "at",
            "correlation_id",
            "data",
            "hash",
            "log_index",
            "previous_hash",
            "seq",
            "tenant",
            "type"
        ]
    );
    assert_eq!((first["actor"].as_str(), first["tenant"].as_str()), (Some("ann"), Some("acme")));
    assert_eq!(first["at"], "2023-11-14T22:13:22.000Z");
    assert_eq!(first["data"]["definition"]["trigger"]["timezone"], "Europe/Berlin");
    assert_eq!(first["data"]["definition"]["timeout"], "10m");
    assert_eq!(first["data"]["definition"]["retry"]["multiplier"], 2.0);
    assert_eq!(first["data"]["definition"]["action"]["body"]["suite"], 7);
    let completed = events.iter().find(|event| event["type"] == "TaskCompleted").expect("completed");
    assert_eq!(completed["data"]["result"]["passed"], 12);
    assert_eq!((completed["actor"].as_str()), Some("scheduler"));
    assert_eq!(completed["correlation_id"], completed["data"]["execution_id"]);
    let names =
        ["CommandAnswered", "TaskPaused", "TaskScheduled", "TaskStarted", "TenantAdded", "WorkerJoined"];
    for name in names {
        assert!(events.iter().any(|event| event["type"] == name && event["data"].is_object()), "{name}");
    }
}

#[test]
fn a_chain_can_be_followed_in_an_export() {
    let (_, node, _) = in_memory();
    let events = exported(&node, &ExportOptions { tenant: Some("acme".into()), ..everything() });
    assert!(events.windows(2).all(|pair| pair[0]["hash"] == pair[1]["previous_hash"]));
    assert!(events.iter().zip(1..).all(|(event, seq)| event["seq"] == seq));
}

#[test]
fn an_export_is_narrowed_by_time_and_task() {
    let (_, node, _) = in_memory();
    let all = exported(&node, &everything());
    let from = Timestamp(NOW + 6_000);
    let to = Timestamp(NOW + 9_000);
    let some = exported(&node, &ExportOptions { from: Some(from), to: Some(to), ..everything() });
    let within = |event: &&Value| {
        let at = Timestamp::parse(event["at"].as_str().expect("an instant")).expect("RFC 3339");
        from <= at && at < to
    };
    assert!(!some.is_empty());
    assert_eq!(some, all.iter().filter(within).cloned().collect::<Vec<_>>());
    let task = TaskId(101);
    let of_task = exported(&node, &ExportOptions { task: Some(task), ..everything() });
    assert!(of_task.len() > 10 && of_task.iter().all(|event| event["data"]["task_id"] == task.to_string()));
    let unknown = ExportOptions { tenant: Some("nobody".into()), ..everything() };
    assert!(matches!(
        export(&node, &unknown, &mut Vec::new(), &mut |_, _| {}),
        Err(AuditError::NoSuchTenant { .. })
    ));
}

#[test]
fn csv_quotes_what_must_be_quoted() {
    let (_, node, _) = in_memory();
    let mut out = Vec::new();
    let options = ExportOptions { format: Format::Csv, task: Some(TaskId(1)), ..everything() };
    export(&node, &options, &mut out, &mut |_, _| {}).expect("exported");
    let text = String::from_utf8(out).expect("UTF-8");
    let mut lines = text.split_terminator("\r\n");
    assert_eq!(
        lines.next(),
        Some("seq,log_index,at,tenant,actor,correlation_id,type,data,hash,previous_hash")
    );
    let created = lines.next().expect("an event");
    assert!(created.contains(",TaskCreated,\"{\"\"created_at\"\":"), "{created}");
    assert!(created.contains(r#"nightly, \""quoted\"""#), "{created}");
}

#[test]
fn an_intact_log_verifies_and_reports_its_heads() {
    let (replica, node, _) = in_memory();
    let mut result = (0, 0);
    let verified = verify(&node, None, &mut |done, total| result = (done, total)).expect("intact");
    assert_eq!(result.0, result.1);
    let heads = replica.read(|state| state.tenants().to_vec());
    for (verified, tenant) in verified.tenants.iter().zip(heads) {
        assert_eq!((verified.name.as_str(), verified.head), (&*tenant.name, tenant.head));
    }
    assert_eq!(verified.log_index, replica.applied());
}

/// Changes a tenant's only block.
fn tamper(storage: &MemoryStorage, tenant: u8, change: impl FnOnce(&mut Vec<u8>)) {
    let blocks = dump(storage, Tree::EventBlocks).expect("memory");
    let (key, mut block) = blocks.into_iter().find(|(key, _)| key[7] == tenant).expect("a block");
    change(&mut block);
    storage.write(vec![Write { tree: Tree::EventBlocks, key, value: Some(block) }]).expect("memory");
}

#[test]
fn a_modified_event_is_reported_with_its_tenant() {
    let (_, _, storage) = in_memory();
    tamper(&storage, 2, |block| {
        let at = block.windows(6).position(|window| window == b"Europe").expect("the definition");
        block[at] = b'e';
    });
    let node = at_rest(&storage).expect("the ends are intact");
    let error = verify(&node, None, &mut |_, _| {}).expect_err("changed");
    let AuditError::Broken { tenant, fault } = &error else { panic!("{error}") };
    assert_eq!((tenant.as_str(), fault.sequence, &fault.kind), ("globex", 1, &HashChainErrorKind::Changed));
    assert!(export(&node, &everything(), &mut Vec::new(), &mut |_, _| {}).is_err());
    assert!(replay(&node, &ReplayOptions::default(), &mut Vec::new(), &mut |_, _| {}).is_err());
}

/// Removes the last record of the second tenant's hash chain, and returns its sequence.
fn truncate_hash_chain(archive: &Archive, storage: &MemoryStorage) -> u64 {
    let last = archive.log().head(TenantId(2)).sequence;
    // Each record's end is where a shorter copy of the chain would have ended.
    let before = archive.log().record(TenantId(2), last - 1).expect("intact").expect("it exists");
    tamper(storage, 2, |block| {
        let end = block.windows(32).position(|window| window == before.hash.0).expect("the hash");
        block.truncate(end + 32);
    });
    last
}

#[test]
fn a_truncated_hash_chain_is_detected_by_the_read_model_checkpoints() {
    let (_, archive, storage) = in_memory();
    let cut = truncate_hash_chain(&archive, &storage);
    let archive = at_rest(&storage).expect("an intact end");
    let error = verify(&archive, None, &mut |_, _| {}).expect_err("cut off");
    let AuditError::Broken { tenant, fault } = &error else { panic!("{error}") };
    assert_eq!((tenant.as_str(), fault.sequence, &fault.kind), ("globex", cut, &HashChainErrorKind::Missing));
    assert!(verify(&archive, Some("acme"), &mut |_, _| {}).is_ok(), "the other hash chain is intact");
    assert!(replay(&archive, &ReplayOptions::default(), &mut Vec::new(), &mut |_, _| {}).is_err());
}

#[test]
fn without_read_models_a_truncated_hash_chain_is_identified_by_its_early_end() {
    let (_, archive, storage) = in_memory();
    let cut = truncate_hash_chain(&archive, &storage);
    storage.clear(Tree::Checkpoints).expect("memory");
    let error =
        verify(&at_rest(&storage).expect("an intact end"), None, &mut |_, _| {}).expect_err("cut off");
    let AuditError::CutOff { ends, .. } = &error else { panic!("{error}") };
    assert_eq!(ends[..], [("globex".to_owned(), cut)]);
    assert!(
        error.to_string().starts_with(&format!("record {cut} of tenant globex: it is missing")),
        "{error}"
    );
}

/// The node was killed between the writes of two tenants, and stopped again before a leader let it apply
/// those entries.
#[test]
fn an_interrupted_write_is_not_a_truncation_after_later_checkpoints() {
    let (_, archive, storage) = in_memory();
    truncate_hash_chain(&archive, &storage);
    storage.clear(Tree::Checkpoints).expect("memory");
    let files = Arc::new(MemoryFiles::default());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let projections = Projections::start(Arc::default(), storage.clone(), files.clone()).expect("opens");
        projections.wait_complete().await.expect("folded");
        projections.stop().await.expect("written");
    });
    let archive = Archive::of(storage, files).expect("readable");
    verify(&archive, None, &mut |_, _| {}).expect("nothing is lost");
    assert!(archive.incomplete_entry().is_some());
}

#[test]
fn events_of_an_interrupted_write_are_excluded_without_an_error() {
    let (replica, archive, storage) = in_memory();
    let cut = truncate_hash_chain(&archive, &storage);
    // The read models had reached nothing yet.
    let rows = dump(&*storage, Tree::Checkpoints).expect("memory");
    let (key, marker) = rows.into_iter().find(|(_, value)| value.len() == 1).expect("the marker");
    storage.clear(Tree::Checkpoints).expect("memory");
    storage.write(vec![Write { tree: Tree::Checkpoints, key, value: Some(marker) }]).expect("memory");
    let archive = at_rest(&storage).expect("readable");
    let verified = verify(&archive, None, &mut |_, _| {}).expect("nothing is lost");
    assert!((1..replica.applied()).contains(&verified.log_index), "{verified:?}");
    let globex = verified.tenants.iter().find(|tenant| tenant.name == "globex").expect("it exists");
    assert!((1..cut).contains(&globex.head.sequence), "{verified:?}");
    assert_eq!(exported(&archive, &everything()).len() as u64, verified.events);
}

/// Blocks as fetched from a node, with the heads from the node's state.
fn fetched(
    replica: &LocalReplica,
    storage: Arc<MemoryStorage>,
    tenants: &[u32],
    state: Option<Hash>,
) -> Archive {
    let chains: Vec<KnownChain> = replica.read(|cluster_state| {
        let known = cluster_state.tenants().iter().zip(0..).filter(|(_, number)| tenants.contains(number));
        known
            .map(|(tenant, number)| KnownChain {
                tenant: TenantId(number),
                name: tenant.name.clone(),
                begin: ChainHead::default(),
                head: tenant.head,
            })
            .collect()
    });
    let known = FetchedLogInfo { chains: &chains, whole: tenants.len() == 3, state, let_go_through: 0 };
    Archive::fetched(storage, &known, None, Box::new(()))
}

#[test]
fn fetched_blocks_are_verified_and_replayed_as_a_directory_is() {
    let (replica, archive, storage) = in_memory();
    let whole = fetched(&replica, storage.clone(), &[0, 1, 2], Some(replica.read(ClusterState::state_hash)));
    let summary = |archive: &Archive| {
        let replayed = replay(archive, &ReplayOptions::default(), &mut Vec::new(), &mut |_, _| {});
        (verify(archive, None, &mut |_, _| {}).expect("intact"), replayed.expect("intact").to_json())
    };
    assert_eq!(summary(&whole), summary(&archive));
    let other = fetched(&replica, storage.clone(), &[0, 1, 2], Some(Hash::of(b"another state")));
    let refused =
        replay(&other, &ReplayOptions::default(), &mut Vec::new(), &mut |_, _| {}).expect_err("differs");
    assert!(matches!(refused, AuditError::OtherState { .. }), "{refused}");
    let one = fetched(&replica, storage.clone(), &[1], None);
    assert_eq!(verify(&one, None, &mut |_, _| {}).expect("intact").tenants.len(), 1);
    let refused =
        replay(&one, &ReplayOptions::default(), &mut Vec::new(), &mut |_, _| {}).expect_err("one tenant");
    assert!(matches!(refused, AuditError::Partial), "{refused}");
    let cut = truncate_hash_chain(&archive, &storage);
    let error = verify(&fetched(&replica, storage, &[2], None), None, &mut |_, _| {}).expect_err("cut off");
    let AuditError::Broken { fault, .. } = &error else { panic!("{error}") };
    assert_eq!((fault.sequence, &fault.kind), (cut, &HashChainErrorKind::Missing));
}

#[test]
fn a_replay_matches_the_replica_hash_and_reports_a_task() {
    let (replica, node, _) = in_memory();
    let mut out = Vec::new();
    let options = ReplayOptions { task: Some(TaskId(2)), ..ReplayOptions::default() };
    let replayed = replay(&node, &options, &mut out, &mut |_, _| {}).expect("intact");
    assert_eq!(replayed.state_hash, replica.read(ClusterState::state_hash));
    let report = replayed.to_json();
    assert_eq!(report["task"]["state"], "paused");
    assert_eq!(report["task"]["name"], "nightly, \"quoted\" 2");
    assert_eq!((report["tasks"].as_u64(), report["running"].as_u64()), (Some(3), Some(0)));
    let shown = String::from_utf8(out).expect("UTF-8");
    let types: Vec<Value> = shown
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON")["type"].clone())
        .collect();
    assert_eq!(types, ["TaskCreated", "TaskPaused"]);
}

#[test]
fn a_replay_stops_after_a_sequence_or_a_time() {
    let (_, node, _) = in_memory();
    let replayed = |options: &ReplayOptions| replay(&node, options, &mut Vec::new(), &mut |_, _| {});
    let until = Some(ReplayUntil::Instant(Timestamp(NOW + 2_000)));
    let early = replayed(&ReplayOptions { until, ..ReplayOptions::default() }).expect("intact");
    assert_eq!(early.state.tasks().len(), 1);
    let until = Some(ReplayUntil::Sequence(1));
    let which = replayed(&ReplayOptions { until, ..ReplayOptions::default() }).expect_err("two tenants");
    assert!(matches!(which, AuditError::WhichTenant { tenants: 2 }), "{which}");
    let named = ReplayOptions { until, tenant: Some("acme".into()), task: None };
    assert_eq!(replayed(&named).expect("intact").state.tasks().len(), 1);
    let by_task = ReplayOptions { until, tenant: None, task: Some(TaskId(101)) };
    let by_task = replayed(&by_task).expect("intact");
    assert_eq!(by_task.state.tasks().len(), 3);
    assert_eq!(by_task.task.expect("created")["version"], 1);
    let unknown = ReplayOptions { task: Some(TaskId(9)), ..ReplayOptions::default() };
    assert!(matches!(replayed(&unknown), Err(AuditError::NoSuchTask { .. })));
}

fn lock(data: &Path) -> std::fs::File {
    let file = std::fs::File::create(data.join("LOCK")).expect("a file");
    file.lock().expect("free");
    file
}

#[test]
fn a_stopped_nodes_directory_is_read_and_a_running_nodes_is_not() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path();
    assert!(matches!(Archive::open(data), Err(AuditError::NoData { .. })));
    let options = StorageOptions { cache_bytes: 8 * 1024 * 1024, ..StorageOptions::default() };
    let storage = SledStorage::open(&data.join("store"), &options).expect("opens");
    let replica = with_workload(Arc::new(storage), Arc::new(DiskFiles::below(data)));
    let held = lock(data);
    assert!(matches!(Archive::open(data), Err(AuditError::Running { .. })));
    held.unlock().expect("unlocked");
    let node = Archive::open(data).expect("not locked");
    assert_eq!(node.tenants().map(|(_, name)| name).collect::<Vec<_>>(), ["$cluster", "acme", "globex"]);
    let verified = verify(&node, None, &mut |_, _| {}).expect("intact");
    assert_eq!(verified.log_index, replica.applied());
    assert!(matches!(Archive::open(data), Err(AuditError::Running { .. })), "it is locked while it is read");
}
