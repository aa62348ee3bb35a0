//! An attempt's *test plan*: the durations by which its suite is split, and the cases against which its reports are judged.
//!
//! The plan reaches every kind of host as one more input artifact, which the program does not see. Does not contain: how it is
//! derived from the task's history (see the service), or the comparison of the shards' receipts (see the domain).

mod balance;
mod owners;
pub(crate) mod part;
pub mod quarantine_files;
pub mod runner_arguments;
pub(crate) mod splitter;
#[cfg(test)]
mod tests;

use std::time::Duration;

use escapement_actors::ports::AttemptOrder;
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::action::Action;
use escapement_domain::workflows::split::{COUNT_VARIABLE, INDEX_VARIABLE, names_shard};
use futures::StreamExt as _;
use serde::{Deserialize, Serialize};

use crate::junit::Expectations;
use crate::output::Transcript;
use crate::{ArtifactExchange, InputArtifact, run_for_tenant};

/// The path of the input that holds a [`TestPlan`] as JSON.
pub const PLAN_PATH: &str = ".escapement/test-plan.json";
/// The variable with the path of the script that implements `escapement tests split` for an attempt.
pub const SCRIPT_VARIABLE: &str = "ESCAPEMENT_TEST_SPLIT";
/// An order has this variable if its attempt has a plan. The program does not get it.
const ANNOUNCEMENT: &str = "ESCAPEMENT_TEST_PLAN";
/// Its value for a shard that has no other way to select its tests.
const MUST_SPLIT: &str = "split";
/// How long an HTTP call waits for its plan. Under `offline`, the cluster may be unreachable.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// What the cluster knows about an attempt's tests.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TestPlan {
    /// Those of the whole suite, also for a shard.
    pub expectations: Expectations,
    /// For a shard: the full name and the milliseconds of each case. All shards of a combination get the same.
    pub durations: Vec<(String, u64)>,
    /// The digest of the receipt of the earlier attempts. Their cases do not count for a shard that reads another list.
    pub earlier_receipt: Option<Hash>,
    /// Why the plan could not be made.
    pub problem: Option<String>,
}

impl TestPlan {
    /// Makes the executor fetch the plan of a program or container. The action must be as it was defined.
    pub fn announce(action: &mut Action, is_shard: bool) {
        let value = if is_shard && !names_shard(action) { MUST_SPLIT } else { "" };
        if let Some(env) = action.env_mut() {
            env.insert(ANNOUNCEMENT.into(), value.into());
        }
    }

    /// Its JSON.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(crate) async fn read(tenant: &str, input: Option<InputArtifact>) -> Result<Self, String> {
        let mut content = input.ok_or("the node sent no test plan")?.content;
        let mut bytes = Vec::new();
        while let Some(chunk) = content.next().await {
            bytes.extend_from_slice(&chunk?);
        }

        let plan = run_for_tenant(tenant, move || serde_json::from_slice::<Self>(&bytes)).await;
        let mut plan = plan.map_err(|error| error.to_string())?;
        plan.problem.take().map_or(Ok(plan), Err)
    }

    /// Stands in for a plan that is unavailable.
    pub(crate) fn fallback(error: &str, transcript: &Transcript) -> Self {
        transcript.system(format!(
            "warning: no quarantine applies, because the test history is unavailable: {error}"
        ));
        Self::default()
    }

    /// The plan of an HTTP call, whose attempt times out after `time_left`.
    pub(crate) async fn of_call(
        exchange: &dyn ArtifactExchange,
        order: &AttemptOrder,
        time_left: Duration,
        transcript: &Transcript,
    ) -> Self {
        let fetch = async {
            match take_input(&mut exchange.inputs(order).await?) {
                // A node sends no plan for an attempt that it does not find.
                None => Ok(Self::default()),
                input => Self::read(&order.tenant, input).await,
            }
        };
        match tokio::time::timeout(CALL_TIMEOUT.min(time_left / 2), fetch).await {
            Ok(Ok(plan)) => plan,
            Ok(Err(error)) => Self::fallback(&error, transcript),
            Err(_) => Self::fallback("the cluster did not respond in time", transcript),
        }
    }
}

/// Removes the plan from an attempt's inputs.
pub(crate) fn take_input(inputs: &mut Vec<InputArtifact>) -> Option<InputArtifact> {
    let position = inputs.iter().position(|input| input.path == PLAN_PATH)?;
    Some(inputs.remove(position))
}

fn variable<'a>(action: &'a Action, name: &str) -> Option<&'a str> {
    action.env()?.get(name).map(String::as_str)
}

pub(crate) fn is_announced(action: &Action) -> bool {
    variable(action, ANNOUNCEMENT).is_some()
}

/// Whether it is a shard that would repeat the whole suite unless it calls `tests split`.
pub(crate) fn must_split(action: &Action) -> bool {
    variable(action, ANNOUNCEMENT) == Some(MUST_SPLIT)
}

/// A shard's number, from 1, and the number of shards.
pub(crate) fn shard_of(action: &Action) -> Option<(usize, usize)> {
    let index = variable(action, INDEX_VARIABLE)?.parse().ok()?;
    let count = variable(action, COUNT_VARIABLE)?.parse().ok()?;
    (1..=count).contains(&index).then_some((index, count))
}
