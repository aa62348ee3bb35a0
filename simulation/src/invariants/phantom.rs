//! Nothing runs unless it was requested, or after it was revoked. Work has external effects that no log can
//! undo.

use std::collections::BTreeMap;

use escapement_domain::executions::state::{Holder, Occurrence};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::{LoanEvent, LoanFact};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

use super::task_history::TaskHistories;
use super::task_model::TaskModels;
use crate::evidence::{ClientRequest, Evidence};
use crate::hosts::witnessed_host;
use crate::profile::LEASE_MS;
use crate::starts::StartCall;
use crate::world::external_workers::EXTERNAL_NODE;

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    let mut grants = BTreeMap::new();
    let mut lent_at = BTreeMap::new();
    let mut tasks = BTreeMap::new();
    let runs: BTreeMap<_, _> = evidence
        .operations
        .iter()
        .filter_map(|operation| match operation.wish {
            ClientRequest::Run(task)
            | ClientRequest::RunMany(task, _)
            | ClientRequest::Start(task, StartCall::Run { .. } | StartCall::Undo { backfills: true, .. })
            | ClientRequest::Backfill(task, ..) => Some((operation.number.to_string(), task)),
            _ => None,
        })
        .collect();
    let mut models = TaskModels::default();
    for record in &evidence.records {
        let at = evidence.committed_at(record);
        found.extend(fired_in_a_pause(&models, record));
        models.follow(record);
        match &record.event {
            Event::Agent(AgentEvent::Loan(LoanEvent { task, fact: LoanFact::Lent { .. }, .. }), _) => {
                lent_at.insert((*task, record.header.sequence), at);
                if models.of(record).is_none_or(|model| model.paused) {
                    found.push(format!("task {task} was lent, but is paused or does not exist"));
                }
            }
            Event::TaskStarted { task, execution, holder, .. } => {
                // The loan is the grant of a lent occurrence, which starts before this record.
                let token = holder.token(record.header.sequence);
                let granted =
                    if holder.lent().is_some() { lent_at.get(&(*task, token)).copied() } else { Some(at) };
                grants.extend(granted.map(|granted| ((*execution, token), (holder, granted))));
                let history = histories.get(&(record.header.tenant, *task));
                tasks.insert(*execution, history.and_then(|history| history.deletion_at(at)));
                if history.is_none_or(|history| history.deletion_at(at).is_some_and(|deleted| deleted < at)) {
                    found.push(format!(
                        "execution {execution} was granted, but its task is deleted or never existed"
                    ));
                }
            }
            Event::TaskScheduled {
                task,
                occurrence: occurrence @ (Occurrence::Manual(_) | Occurrence::Backfill { .. }),
                ..
            } if runs.get(&*record.header.correlation_id) != Some(task) => {
                found.push(format!("task {task} ran as {occurrence:?} without a request"));
            }
            Event::TaskScheduled { task, .. } => {
                let history = histories.get(&(record.header.tenant, *task));
                if history.is_none_or(|history| {
                    history.segments.is_empty() || history.deletion_at(at).is_some_and(|gone| gone < at)
                }) {
                    found.push(format!("task {task} fired, but does not exist"));
                }
            }
            _ => {}
        }
    }
    for attempt in &evidence.attempts {
        let execution = attempt.execution;
        let token = attempt.token;
        match grants.get(&(execution, token)) {
            Some((Holder::Node { node, .. }, at)) if *node == attempt.node && *at <= attempt.started => {}
            Some((Holder::Agent { name, .. }, at))
                if witnessed_host(attempt.node).as_ref() == Some(name) && *at <= attempt.started => {}
            Some((Holder::Outside { .. }, at)) if attempt.node == EXTERNAL_NODE && *at <= attempt.started => {
            }
            // A damaged ledger loses starts. The invariant *lent-outcome* requires that they are recorded as unknown.
            None if lent_at.iter().any(|((_, lent), at)| *lent == token && *at <= attempt.started)
                && evidence
                    .host_outages
                    .iter()
                    .any(|it| it.is_damage && it.host == attempt.node && it.from >= attempt.started) => {}
            _ => found.push(format!("execution {execution} began under token {token} without a grant")),
        }
        let deleted = tasks.get(&execution).copied().flatten();
        if let Some(deleted) = deleted.filter(|deleted| attempt.started > deleted + LEASE_MS) {
            let late = attempt.started - deleted;
            found.push(format!("execution {execution} began {late} ms after its task was deleted"));
        }
    }
    found
}

/// Only manual starts, backfills, calls, steps of open workflows and occurrences that were lent earlier may run while a task
/// is paused or has reached `max_runs`. Under a hold, events and steps of chains also open, and wait.
fn fired_in_a_pause(models: &TaskModels, record: &Record) -> Option<String> {
    let Event::TaskScheduled { task, occurrence, .. } = &record.event else { return None };
    let is_exempt = matches!(
        occurrence,
        Occurrence::Manual(_)
            | Occurrence::Backfill { .. }
            | Occurrence::Step { .. }
            | Occurrence::Called { .. }
    );
    let model = models.of(record).filter(|_| !is_exempt && record.event.lent().is_none())?;
    let waits = model.is_held
        && matches!(occurrence, Occurrence::Event(_) | Occurrence::After { .. } | Occurrence::Joined { .. });
    (model.paused && !waits || model.is_exhausted()).then(|| {
        let paused = model.paused;
        let runs = model.runs;
        format!("task {task} fired as {occurrence:?}; paused: {paused}, it had run {runs} times")
    })
}
