//! Links that drop everything, temporarily or permanently, during a long call.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::campaign::skip;
use crate::harness::api::{Api, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, call, execution, manual, run, with};
use crate::harness::target::Target;
use crate::harness::wait::{now_ms, until, within};
use crate::network::Network;

/// How long the target takes, in ms.
const CALL_MS: i64 = 36_000;
/// Start and end of the outage, in ms since the call arrived. One keepalive probe is lost.
const SILENT_MS: [i64; 2] = [8_000, 22_000];
/// The time of that probe, or slightly earlier, in ms since the call arrived.
const PROBED_MS: i64 = 14_000;
/// The time by which a silent target must have been given up, in ms.
const GIVE_UP_BY_MS: i64 = 90_000;
/// The test's timeout for that wait.
const LONG_TIMEOUT: Duration = Duration::from_secs(180);

/// A node in its own network namespace, and a target that it has called.
struct CallInProgress {
    network: Arc<Network>,
    _cluster: Cluster,
    api: Api,
    target: Target,
    place: String,
    /// The execution's id, and when its call arrived, in Unix milliseconds.
    id: String,
    arrived_ms: i64,
}

/// Makes a node call a target. Returns `None` if the machine lacks network namespaces.
#[track_caller]
fn start_call(what: &str, takes_ms: i64, fields: Value) -> Option<CallInProgress> {
    let network = match Network::new(1) {
        Ok(network) => Arc::new(network),
        Err(reason) => {
            skip(what, &reason);
            return None;
        }
    };
    let target = Target::start_at(network.test());
    let settings = Settings { hosts: Some(network.clone()), ..Settings::default() };
    let cluster = Cluster::start_with(1, settings);
    let api = cluster.any();
    let place = format!("/slow/{takes_ms}");
    let id = run(&api, &api.create_id(&with(call("long", &manual(), &target.url(&place)), fields)));
    until("the call has reached the target", || !target.calls_to(&place).is_empty());
    let arrived_ms = target.calls_to(&place)[0].at_ms;
    Some(CallInProgress { network, _cluster: cluster, api, target, place, id, arrived_ms })
}

#[test]
fn a_long_call_survives_a_temporary_link_outage() {
    let Some(scene) = start_call("a silent link under a long call", CALL_MS, json!({})) else { return };
    let CallInProgress { network, api, target, place, id, arrived_ms, .. } = &scene;
    until("the outage is due to start", || now_ms() >= arrived_ms + SILENT_MS[0]);
    network.cut_from_test(1);
    assert!(now_ms() < arrived_ms + PROBED_MS, "the link was cut too late to drop the keepalive probe");
    until("the outage has lasted long enough", || now_ms() >= arrived_ms + SILENT_MS[1]);
    network.heal();
    let ended = await_status(api, id, "succeeded");
    assert_eq!((&ended["attempt"], target.calls_to(place).len()), (&json!(1), 1), "{ended}");
}

#[test]
#[ignore = "long"]
fn a_call_to_a_vanished_target_fails_with_an_unknown_outcome() {
    let once = json!({ "delivery": "at_most_once", "retry": { "max_attempts": 3 } });
    let Some(scene) = start_call("a link that is cut under a call", 600_000, once) else { return };
    let CallInProgress { network, api, id, .. } = &scene;
    network.cut_from_test(1);
    // The test's own requests are dropped too.
    let heal_at = now_ms() + GIVE_UP_BY_MS;
    within(LONG_TIMEOUT, "the target has been unreachable long enough", || {
        (now_ms() >= heal_at).then_some(())
    });
    network.heal();
    let ended = execution(api, id);
    let attempt = &ended["attempts"][0];
    assert_eq!((&ended["status"], &ended["attempt"]), (&json!("failed"), &json!(1)), "{ended}");
    assert_eq!(attempt["failure"]["class"], "connection", "{ended}");
    assert!(text(attempt, "error").starts_with("connection lost"), "{ended}");
    assert!(text(&ended, "reason").contains("the outcome of the attempt is unknown"), "{ended}");
}
