//! A fault campaign: three nodes under load, an injected fault, and a verdict.
//!
//! A campaign starts a cluster and creates tasks that fall due while the test injects faults and
//! clients keep writing. It then waits until everything is settled, stops all nodes, and checks the
//! invariants.

use std::time::{Duration, Instant};

use escapement_base::identifier::TaskId;
use escapement_simulation::profile::RECOVERY_MS;
use serde_json::Value;

use crate::evidence::Case;
use crate::harness::api::{Api, items};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::all_executions;
use crate::harness::notice;
use crate::harness::target::Target;
use crate::harness::wait::{now_ms, until, within};
use crate::ledgers::LedgerDates;
use crate::load::Load;

/// Number of additional tasks that fire every second.
const RECURRING_TASKS: usize = 4;
/// Delay between creating the tasks and the first one falling due, in ms.
const LEAD_MS: i64 = 5_000;
/// How long settling may take after the faults are healed.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a node may take to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// The size of a campaign.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    /// Number of one-off tasks.
    tasks: usize,
    /// The time over which they fall due.
    seconds: i64,
}

impl Scale {
    /// For `.ci/long`.
    pub(crate) const FULL: Self = Self { tasks: 1_000, seconds: 25 };
    /// The same rate for a shorter time, for `.ci/run`.
    pub(crate) const SHORT: Self = Self { tasks: 200, seconds: 5 };
}

/// A cluster under load.
#[derive(Debug)]
pub(crate) struct Campaign {
    pub(crate) cluster: Cluster,
    pub(crate) target: Target,
    /// Intervals in which a node was frozen, in Unix milliseconds.
    pub(crate) frozen: Vec<(u64, i64, i64)>,
    name: &'static str,
    scale: Scale,
    load: Load,
    beats: Vec<TaskId>,
    epoch: i64,
    last_due: i64,
    began: Instant,
    disturbances: Vec<(i64, i64)>,
    without_quorum: Vec<(i64, i64)>,
}

impl Campaign {
    /// Starts three nodes, with tasks that fall due over `seconds`.
    #[track_caller]
    pub(crate) fn start(name: &'static str, settings: Settings, seconds: i64) -> Self {
        Self::begin(name, Cluster::start_with(3, settings), Target::start(), Scale { seconds, ..Scale::FULL })
    }

    /// Puts a running cluster under a load that calls `target`.
    #[track_caller]
    pub(crate) fn begin(name: &'static str, cluster: Cluster, target: Target, scale: Scale) -> Self {
        // The cluster formed within the last minute.
        let epoch = now_ms() - 60_000;
        let began = Instant::now();
        let load = Load::new(apis(&cluster), epoch);
        let beats = load.create_recurring(&target, RECURRING_TASKS);
        let last_due = load.create_due(&target, scale.tasks, LEAD_MS, scale.seconds * 1_000);
        let disturbances = Vec::new();
        let without_quorum = Vec::new();
        let frozen = Vec::new();
        let mut campaign = Self {
            cluster,
            target,
            frozen,
            name,
            scale,
            load,
            beats,
            epoch,
            last_due,
            began,
            disturbances,
            without_quorum,
        };
        campaign.load.start_clients(&campaign.target, Duration::from_millis(300));
        campaign.load.start_editors(&campaign.target);
        campaign
    }

    /// Whether tasks are still falling due.
    pub(crate) fn has_tasks_due(&self) -> bool {
        now_ms() < self.last_due
    }

    /// Injects and heals a fault on one node. Slight lateness during it or shortly after is tolerated. The
    /// other nodes form a quorum, so nothing may be very late.
    pub(crate) fn disturb<T>(&mut self, fault: impl FnOnce(&mut Cluster, &Target) -> T) -> T {
        let from = now_ms();
        let value = fault(&mut self.cluster, &self.target);
        eprintln!("{}: fault {} took {} ms", self.name, self.disturbances.len() + 1, now_ms() - from);
        self.disturbances.push((from, now_ms() + RECOVERY_MS.cast_signed()));
        value
    }

    /// Like [`Campaign::disturb`], for a fault during which the cluster may have no quorum.
    pub(crate) fn disturb_the_majority(&mut self, fault: impl FnOnce(&mut Cluster, &Target)) {
        self.disturb(fault);
        self.without_quorum.extend(self.disturbances.last());
    }

    /// Declares that the fault affects every node for the whole campaign.
    pub(crate) fn disturb_throughout(&mut self) {
        self.disturbances.push((self.epoch, i64::MAX));
        self.without_quorum.push((self.epoch, i64::MAX));
    }

    /// Points the clients at the current members.
    pub(crate) fn point_clients_at_members(&self) {
        self.load.set_apis(apis(&self.cluster));
    }

    /// Intervals in which a node was frozen or dead.
    fn downtime(&self) -> Vec<(u64, i64, i64)> {
        let dead = self.cluster.deaths().iter().map(|(node, since)| (*node, *since, i64::MAX));
        self.frozen.iter().copied().chain(dead).collect()
    }

    /// Waits until everything is settled, stops the nodes, checks the invariants and reports the verdict.
    #[track_caller]
    pub(crate) fn finish(mut self) {
        self.cluster.await_ready();
        let operations = self.load.stop();
        let api = self.cluster.any();
        await_settled(&api, self.beats.len());
        let quiesced = now_ms() - 1;
        pause(&api, &self.beats);
        await_drained(&api);
        let drained = now_ms();
        let nodes = self.cluster.running();
        nodes.iter().for_each(|&id| self.cluster.await_caught_up(id));
        let listed: Vec<Vec<Value>> = nodes.iter().map(|&id| all_executions(&self.cluster.api(id))).collect();
        let dates = LedgerDates::between(self.epoch, drained);
        let ledgers: Vec<_> = nodes.iter().map(|&id| (id, dates.served_by(&self.cluster.api(id)))).collect();
        let ended = self.cluster.terminate_all(SHUTDOWN_TIMEOUT);
        assert!(ended.iter().all(|code| *code == Some(0)), "{ended:?}");
        let mut verdict = Case {
            epoch: self.epoch,
            quiesced,
            drained,
            data: nodes.iter().map(|&id| self.cluster.data(id)).collect(),
            operations,
            calls: self.target.calls(),
            disturbances: std::mem::take(&mut self.disturbances),
            without_quorum: std::mem::take(&mut self.without_quorum),
            frozen: self.downtime(),
        }
        .judge();
        if listed.windows(2).any(|pair| pair[0] != pair[1]) {
            verdict.violations.push("agreement: the nodes return different executions".into());
        }
        verdict.violations.extend(dates.differences(&ledgers, &self.cluster.data(nodes[0])));
        verdict.report(self.name, self.began, self.scale.tasks);
    }
}

/// Pauses tasks concurrently, because the checker knows only when the first was paused.
pub(crate) fn pause(api: &Api, tasks: &[TaskId]) {
    let pause = |task: &TaskId| {
        let path = format!("/api/scheduled-tasks/{task}/pause");
        until("a task is paused", || {
            api.try_send("POST", &path, &[], None).is_ok_and(|reply| reply.status == 200)
        });
    };
    std::thread::scope(|scope| {
        for task in tasks {
            scope.spawn(|| pause(task));
        }
    });
}

/// Reports why a test was skipped on this machine. In CI, it fails the test instead.
pub(crate) fn skip(name: &str, reason: &str) {
    notice::skip(&format!("{name}: {reason}"));
}

/// The APIs of the running nodes.
fn apis(cluster: &Cluster) -> Vec<Api> {
    cluster.running().into_iter().map(|id| cluster.api(id)).collect()
}

/// Waits for `more` further calls to the target.
#[track_caller]
pub(crate) fn await_calls(target: &Target, more: usize) {
    let goal = target.calls().len() + more;
    until(&format!("{more} more calls"), || target.calls().len() >= goal);
}

/// Waits until at most `left` tasks are still active.
#[track_caller]
fn await_settled(api: &Api, left: usize) {
    within(SETTLE_TIMEOUT, "every task has fired", || {
        let reply = api.try_send("GET", "/api/scheduled-tasks/?state=active&limit=10", &[], None).ok()?;
        (reply.status == 200 && items(&reply.json()).len() <= left).then_some(())
    });
}

/// Waits until no execution is open.
#[track_caller]
pub(crate) fn await_drained(api: &Api) {
    within(SETTLE_TIMEOUT, "every execution has ended", || {
        ["queued", "running", "retrying"]
            .iter()
            .all(|status| {
                let path = format!("/api/executions/?status={status}&limit=1");
                let reply = api.try_send("GET", &path, &[], None);
                reply.is_ok_and(|reply| reply.status == 200 && items(&reply.json()).is_empty())
            })
            .then_some(())
    });
}
