//! Concurrency limits across three nodes: however work is distributed and whichever node leads, no limit is
//! exceeded and all work completes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, call, execution, manual, run, unique, with, worker_of};
use crate::harness::external_worker::{lease, path, queued, succeed};
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, now_ms, until};

/// Executions under one limit. Each calls the same target path, where it is held.
struct LimitedBatch {
    /// The API token of their tenant.
    token: String,
    path: &'static str,
    /// The concurrency limit.
    most: usize,
    tasks: Vec<String>,
    ids: Vec<String>,
}

impl LimitedBatch {
    /// The number of executions queued initially.
    const SIZE: usize = 10;

    /// Queues a batch, with one task for each set of fields.
    #[track_caller]
    fn begin(
        cluster: &Cluster,
        target: &Target,
        token: &str,
        path: &'static str,
        most: usize,
        fields: &[Value],
    ) -> Self {
        let api = cluster.any().with_token(token);
        let calling =
            || with(call(&unique("work"), &manual(), &target.url(path)), json!({ "overlap": "allow" }));
        let tasks = fields.iter().map(|fields| api.create_id(&with(calling(), fields.clone())));
        let tasks: Vec<String> = tasks.collect();
        let mut batch = Self { token: token.into(), path, most, tasks, ids: Vec::new() };
        (0..Self::SIZE).for_each(|_| drop(batch.run(cluster)));
        batch
    }

    /// Queues one more execution, round-robin over the tasks and the nodes.
    #[track_caller]
    fn run(&mut self, cluster: &Cluster) -> String {
        let nodes = cluster.running();
        let number = self.ids.len();
        let api = cluster.api(nodes[number % nodes.len()]).with_token(&self.token);
        let id = run(&api, &self.tasks[number % self.tasks.len()]);
        self.ids.push(id.clone());
        id
    }

    /// Waits until the limit is reached, and returns the running executions.
    #[track_caller]
    fn await_full(&self, target: &Target) -> BTreeSet<String> {
        eventually(&format!("{} calls of {} are held", self.most, self.path), || {
            Some(target.open(self.path)).filter(|open| open.len() == self.most)
        })
    }

    /// Asserts that every node reports the limit as reached and all other executions as queued.
    #[track_caller]
    fn check_full(&self, cluster: &Cluster) {
        for node in cluster.running() {
            let api = cluster.api(node).with_token(&self.token);
            let count = |status: &str| -> usize {
                let of_task = |task: &String| {
                    let path = format!("/api/executions/?task_id={task}&status={status}&limit=1000");
                    items(&api.get(&path)).len()
                };
                self.tasks.iter().map(of_task).sum()
            };
            let reported = (count("running"), count("queued"));
            assert_eq!(reported, (self.most, self.ids.len() - self.most), "{} by node {node}", self.path);
        }
    }

    /// Waits until all executions succeed, and returns them. Asserts that peak concurrency equalled the
    /// limit.
    #[track_caller]
    fn finish(&self, cluster: &Cluster, target: &Target) -> Vec<Value> {
        let api = cluster.any().with_token(&self.token);
        let ended = self.ids.iter().map(|id| await_status(&api, id, "succeeded")).collect();
        assert_eq!(target.peak_concurrency(self.path), self.most, "calls of {} at once", self.path);
        ended
    }
}

/// Waits until all three nodes accept work.
#[track_caller]
fn await_workers(api: &Api) {
    until("three nodes take work", || {
        let workers = items(&api.get("/api/workers"));
        workers.iter().filter(|worker| worker["state"] == "ready").count() == 3
    });
}

#[track_caller]
fn limit(api: &Api, kind: &str, name: &str, most: usize) {
    run_cli(api, &["limit", "put", kind, name, "--max-concurrent", &most.to_string()], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn no_limit_on_a_task_a_label_or_a_tenant_is_exceeded_by_work_on_three_nodes() {
    let cluster = Cluster::start_steady();
    let target = Target::start();
    await_workers(&cluster.any());
    let [acme, rival] = ["acme", "rival"].map(|tenant| cluster.mint("bob", tenant, &["admin"]));
    limit(&cluster.any().with_token(&acme), "label", "team=qa", 4);
    limit(&cluster.any().with_token(&rival), "tenant", "rival", 5);
    let labels = json!({ "team": "qa" });
    let batches = [
        LimitedBatch::begin(&cluster, &target, &acme, "/held/task/50", 3, &[json!({ "max_concurrent": 3 })]),
        LimitedBatch::begin(
            &cluster,
            &target,
            &acme,
            "/held/label/50",
            4,
            &[json!({ "labels": labels }), json!({ "labels": labels, "priority": 9 })],
        ),
        LimitedBatch::begin(
            &cluster,
            &target,
            &rival,
            "/held/tenant/50",
            5,
            &[json!({ "priority": 2 }), json!({ "labels": labels })],
        ),
    ];
    for batch in &batches {
        batch.await_full(&target);
        batch.check_full(&cluster);
    }
    let workers = items(&cluster.any().get("/api/workers"));
    let running: Vec<u64> = workers.iter().filter_map(|worker| worker["running"].as_u64()).collect();
    assert_eq!((running.len(), running.iter().sum::<u64>()), (3, 3 + 4 + 5), "{workers:?}");
    assert!(running.iter().all(|running| *running > 0), "each node runs some attempts: {workers:?}");
    target.release();
    for batch in &batches {
        batch.finish(&cluster, &target);
    }
}

/// External workers that process a queue, and their current and peak concurrency.
#[derive(Debug, Default)]
struct WorkerGroup {
    at_once: AtomicUsize,
    most: AtomicUsize,
    done: AtomicUsize,
}

impl WorkerGroup {
    /// Leases executions one at a time until `all` are done. None is completed before concurrency has reached
    /// `together`.
    fn work(&self, api: &Api, worker: &str, all: usize, together: usize) {
        let started_ms = now_ms();
        while self.done.load(Ordering::SeqCst) < all {
            assert!(now_ms() < started_ms + 120_000, "timed out before all executions were done: {self:?}");
            for mine in lease(api, "suites", &json!({ "worker": worker, "lease": "30s", "wait": "1s" })) {
                let at_once = self.at_once.fetch_add(1, Ordering::SeqCst) + 1;
                self.most.fetch_max(at_once, Ordering::SeqCst);
                until("the other nodes also run attempts", || self.most.load(Ordering::SeqCst) >= together);
                let progress = json!({ "lease_token": mine["lease_token"], "percent": 50 });
                api.post(&path(&mine, "progress"), &progress).expect(200);
                // Decrement first: the next execution may get the slot before this response arrives.
                self.at_once.fetch_sub(1, Ordering::SeqCst);
                succeed(api, &mine);
                self.done.fetch_add(1, Ordering::SeqCst);
            }
        }
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_limit_on_a_queue_is_not_exceeded_by_workers_that_lease_from_three_nodes() {
    const MOST: usize = 3;
    const ALL: usize = 24;
    let cluster = Cluster::start_steady();
    let apis: Vec<Api> = cluster.running().into_iter().map(|node| cluster.api(node)).collect();
    limit(&apis[0], "queue", "suites", MOST);
    let task = apis[0].create_id(&queued("suite", "suites"));
    let ids: Vec<String> = (0..ALL).map(|number| run(&apis[number % 3], &task)).collect();
    let leased: Vec<Vec<Value>> = apis
        .iter()
        .map(|api| lease(api, "suites", &json!({ "worker": "first", "max": 2, "lease": "5m" })))
        .collect();
    assert_eq!(
        leased.iter().map(Vec::len).collect::<Vec<_>>(),
        [2, 1, 0],
        "the limit of three applies across nodes"
    );
    for api in &apis {
        let limit = api.get("/api/limits/queue/suites");
        assert_eq!((&limit["running"], &limit["waiting"]), (&json!(MOST), &json!(ALL - MOST)), "{limit}");
    }
    leased.iter().flatten().for_each(|mine| drop(succeed(&apis[2], mine)));
    let group = WorkerGroup::default();
    thread::scope(|scope| {
        for (number, api) in apis.iter().chain(&apis).enumerate() {
            let group = &group;
            scope.spawn(move || group.work(api, &format!("w{number}"), ALL - MOST, MOST));
        }
    });
    assert_eq!(group.most.into_inner(), MOST, "peak concurrency of the workers");
    ids.iter().for_each(|id| drop(await_status(&apis[1], id, "succeeded")));
    assert_eq!(apis[1].get("/api/limits/queue/suites")["running"], 0);
}

/// The leader dies with some of the running attempts. The others continue, and still count against the limit
/// under the next leader.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_new_leader_counts_surviving_attempts_against_limits() {
    const MOST: usize = 6;
    // Attempts survive only if the lease outlasts the election, which can take four seconds.
    let variables = vec![("ESCAPEMENT__EXECUTION__LEASE", "9s")];
    let mut cluster = Cluster::start_with(3, Settings { variables, ..Settings::slow_elections() });
    cluster.await_leases_of("9s");
    let target = Target::start();
    await_workers(&cluster.any());
    let [acme, rival] = ["acme", "rival"].map(|tenant| cluster.mint("bob", tenant, &["admin"]));
    let api = cluster.any().with_token(&acme);
    limit(&api, "label", "team=qa", MOST);
    limit(&cluster.any().with_token(&rival), "tenant", "rival", MOST);
    run_cli(&api, &["pool", "put", "staging", "--capacity", &MOST.to_string()], None).expect(0);
    let mut batches = [
        (&acme, "/held/task/50", json!({ "max_concurrent": MOST })),
        (&acme, "/held/label/50", json!({ "labels": { "team": "qa" } })),
        (&acme, "/held/pool/50", json!({ "resources": { "staging": 1 } })),
        (&rival, "/held/tenant/50", json!({})),
    ]
    .map(|(token, path, fields)| LimitedBatch::begin(&cluster, &target, token, path, MOST, &[fields]));
    let full = batches.each_ref().map(|batch| batch.await_full(&target));
    let leader = cluster.leader();
    let lost: Vec<BTreeSet<String>> = batches
        .iter()
        .zip(&full)
        .map(|(batch, full)| {
            let api = cluster.any().with_token(&batch.token);
            let has = |id: &&String| worker_of(&execution(&api, id)) == Some(leader);
            full.iter().filter(has).cloned().collect()
        })
        .collect();
    assert!(lost.iter().all(|lost| (1..MOST).contains(&lost.len())), "the leader has some of each: {lost:?}");
    cluster.kill(leader);
    cluster.leader();
    for batch in &mut batches {
        let more = batch.run(&cluster);
        let api = cluster.any().with_token(&batch.token);
        assert_eq!(execution(&api, &more)["attempt"], 0, "{}", batch.path);
    }
    for ((batch, full), lost) in batches.iter().zip(&full).zip(&lost) {
        until(&format!("the dead node's calls to {} are retried", batch.path), || {
            target.calls_to(batch.path).len() >= full.len() + lost.len()
        });
        assert_eq!(
            target.open(batch.path),
            *full,
            "the executions queued first at {} start first",
            batch.path
        );
        batch.check_full(&cluster);
    }
    let api = cluster.any().with_token(&acme);
    let label = api.get("/api/limits/label/team=qa");
    let pool = api.get("/api/pools/staging");
    assert_eq!((&label["running"], &pool["held"]), (&json!(MOST), &json!(MOST)), "{label} {pool}");
    target.release();
    for (batch, lost) in batches.iter().zip(&lost) {
        for ended in batch.finish(&cluster, &target) {
            let attempts = if lost.contains(&text(&ended, "id")) { 2 } else { 1 };
            assert_eq!(ended["attempt"], attempts, "only lost attempts are retried: {ended}");
        }
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_new_leader_counts_existing_leases_against_a_queue_limit() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let api = cluster.api(cluster.follower());
    limit(&api, "queue", "suites", 2);
    let task = api.create_id(&queued("suite", "suites"));
    let ids: Vec<String> = (0..4).map(|_| run(&api, &task)).collect();
    let take = |api: &Api| lease(api, "suites", &json!({ "worker": "w", "max": 5, "lease": "5m" }));
    let ids_of = |leased: &[Value]| leased.iter().map(|mine| text(mine, "id")).collect::<Vec<_>>();
    let held = take(&api);
    assert_eq!(ids_of(&held), ids[..2]);
    cluster.kill(leader);
    cluster.leader();
    for node in cluster.running() {
        assert!(take(&cluster.api(node)).is_empty(), "by node {node}");
    }
    let limit = api.get("/api/limits/queue/suites");
    assert_eq!((&limit["running"], &limit["waiting"]), (&json!(2), &json!(2)), "{limit}");
    succeed(&api, &held[0]);
    let next = take(&api);
    assert_eq!(ids_of(&next), ids[2..3], "one slot admits one execution");
    succeed(&api, &held[1]);
    let last = take(&api);
    assert_eq!(ids_of(&last), ids[3..]);
    next.iter().chain(&last).for_each(|mine| drop(succeed(&api, mine)));
    ids.iter().for_each(|id| drop(await_status(&api, id, "succeeded")));
}
