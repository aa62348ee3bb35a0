//! One long job on an agent, while the agent is killed, every node restarts and the network fails.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::campaign::skip;
use crate::harness::agent::{Agent, CountingJob, join_token, output_lines};
use crate::harness::cluster::{Cluster, Hosts as _, Settings};
use crate::harness::definitions::{execution, manual, repeatable_script, run, with};
use crate::harness::wait::{now_ms, until, within};
use crate::network::Network;

const NODES: [u64; 3] = [1, 2, 3];
/// The agent's host in the network.
const AGENT_HOST: u64 = 4;
/// How long the agent is cut off from all nodes, in ms.
const PARTITION_MS: i64 = 30_000;
/// The job prints two lines a second, so it runs for at least 60 s.
const LINES_MIN: u32 = 121;
/// Time for the rest of the job, and for a request that was sent during the partition to time out.
const END_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "long"]
fn a_job_outlives_its_agent_a_rolling_restart_and_a_partition() {
    let network = match Network::new(4) {
        Ok(network) => Arc::new(network),
        Err(reason) => return skip("a job on an agent", &reason),
    };
    let mut cluster =
        Cluster::start_with(3, Settings { hosts: Some(network.clone()), ..Settings::default() });
    let api = cluster.api(1);
    let on_its_host = |command| network.wrap_command(AGENT_HOST, command);
    let mut agent = Agent::join_as(&cluster, "web-1", &join_token(&api), on_its_host);

    // The job is not bound to its host, so the cluster would start it again if it took it for lost.
    let job = CountingJob::new();
    let hosts = json!({ "hosts": { "match": { "role": "web" } }, "timeout": "10m" });
    let id = run(
        &api,
        &api.create_id(&with(repeatable_script("backup", &manual(), &job.script("0.5", LINES_MIN)), hosts)),
    );
    let stored = || output_lines(&api, &id).map_or(0, |lines| lines.len());
    let await_upload = || {
        let printed = job.printed().len();
        until("new output reaches the cluster", || stored() > printed);
    };
    await_upload();

    agent.process.kill();
    job.await_progress();
    agent.restart_as(&cluster, on_its_host);
    await_upload();

    for node in NODES {
        assert_eq!(cluster.terminate(node), Some(0));
        job.await_progress();
        cluster.restart(node);
        cluster.await_ready();
        cluster.await_caught_up(node);
        await_upload();
    }

    for node in NODES {
        network.cut(node, AGENT_HOST);
        network.cut(AGENT_HOST, node);
    }
    let (heal_at, printed) = (now_ms() + PARTITION_MS, job.printed().len());
    until("the partition has lasted long enough", || now_ms() >= heal_at);
    job.await_progress();
    assert!(stored() <= printed, "no output passes the partition");
    assert_eq!(execution(&api, &id)["status"], "running");
    network.heal();

    job.release();
    let ended = within(END_TIMEOUT, "the job's end is recorded", || {
        Some(execution(&api, &id)).filter(|execution| execution["status"] != "running")
    });
    assert_eq!(ended["status"], "succeeded", "{ended}");
    NODES.into_iter().for_each(|node| job.assert_ran_once(&cluster.api(node), &ended));
}
