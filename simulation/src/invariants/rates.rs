//! No period contains more grants than the rate of a label or key allows, and no key has more running executions than
//! its task allows. Users set these limits to protect a target.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::json::Json;
use escapement_base::rate::Rate;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{Event, PlacementEvent};
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::claims::Claims;

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// The claims of each execution that has any, and the name of its key.
fn claimants(evidence: &Evidence) -> BTreeMap<ExecutionId, (Arc<Claims>, String)> {
    let mut rules = OpenedRules::default();
    let opened = evidence.records.iter().filter_map(|record| {
        let claims = rules.follow(&record.event)?.claims.clone()?;
        let Event::TaskScheduled { task, execution, binding, .. } = &record.event else { return None };
        let key = claims.per_key.as_ref().and_then(|per_key| {
            let values = Json::parse(binding.as_ref()?.parameters.as_ref()?.text()?)?;
            Some(values.at(&format!("/{}", per_key.parameter))?.to_string())
        });
        Some((*execution, (claims, format!("key {} of task {task}", key.unwrap_or_default()))))
    });
    opened.collect()
}

/// Adds a start, and describes the violation if it exceeds the rate.
fn count_start(name: &str, rate: Rate, starts: &mut Vec<Timestamp>, at: Timestamp) -> Option<String> {
    starts.retain(|start| start.plus(rate.period) > at);
    starts.push(at);
    (starts.len() > rate.count as usize)
        .then(|| format!("{name} has {} starts at {at}, above its rate of {rate}", starts.len()))
}

pub(super) fn check_rates(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let claimants = claimants(evidence);
    let (mut labels, mut keys, mut found) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for record in &evidence.records {
        let (tenant, at) = (record.header.tenant, record.header.at);
        match &record.event {
            Event::Placement(PlacementEvent::GatePut {
                gate: ConcurrencyLimit::Label(label),
                rate: Some(rate),
                ..
            }) => {
                labels.entry((tenant, label)).or_insert((*rate, Vec::new())).0 = *rate;
            }
            Event::Placement(
                PlacementEvent::GatePut { gate: ConcurrencyLimit::Label(label), .. }
                | PlacementEvent::GateDeleted { gate: ConcurrencyLimit::Label(label) },
            ) => drop(labels.remove(&(tenant, label))),
            Event::TaskStarted { execution, .. } => {
                let Some((claims, key)) = claimants.get(execution) else { continue };
                for label in &claims.labels {
                    let window = labels.get_mut(&(tenant, label));
                    found.extend(window.and_then(|(rate, starts)| count_start(label, *rate, starts, at)));
                }
                let rate = claims.per_key.as_ref().and_then(|per_key| per_key.rate);
                found.extend(rate.and_then(|rate| count_start(key, rate, keys.entry(key).or_default(), at)));
            }
            _ => {}
        }
    }
    found
}

pub(super) fn check_keys(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let claimants = claimants(evidence);
    let (mut keys, mut found) = (BTreeMap::<_, BTreeSet<_>>::new(), Vec::new());
    for event in evidence.records.iter().map(|record| &record.event) {
        let claimant = event.execution().and_then(|id| claimants.get_key_value(&id));
        let Some((execution, (claims, key))) = claimant else { continue };
        let Some(most) = claims.per_key.as_ref().and_then(|per_key| per_key.max_concurrent) else { continue };
        let running = keys.entry(key).or_default();
        match event {
            Event::TaskStarted { .. } => {
                running.insert(execution);
                if running.len() > most as usize {
                    found.push(format!("with execution {execution}, {key} has more than {most} running"));
                }
            }
            Event::TaskRetry { .. }
            | Event::TaskRequeued { .. }
            | Event::TaskCompleted { .. }
            | Event::TaskFailed { .. }
            | Event::TaskTimedOut { .. }
            | Event::TaskCancelled { .. }
            | Event::TaskLost { .. } => drop(running.remove(execution)),
            _ => {}
        }
    }
    found
}
