//! Reconciliation of fires: the occurrences that should have fired, and their outcomes.

use escapement_audit::fires::{Fire, FireStatus, HostException, StepHosts, Totals};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A page of occurrences, with totals for the whole range.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditedFires<Item = AuditedFire, Counts = FireTotals> {
    /// The occurrences, in order.
    #[schema(value_type = Vec<AuditedFire>)]
    pub items: Vec<Item>,
    /// Pass as `cursor` to get the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// Totals per status for the whole range.
    #[schema(value_type = FireTotals)]
    pub totals: Counts,
    /// The time as of which the result holds.
    pub as_of: String,
    /// The version of the time zone data used to evaluate the schedules.
    pub zone_data: String,
}

/// An occurrence that should have fired, and its outcome.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditedFire {
    /// The tenant.
    pub tenant: String,
    /// The task.
    pub task_id: String,
    /// The scheduled time, or the time to which the occurrence was manually moved.
    pub at: String,
    /// The original time of a moved occurrence.
    #[schema(required = true)]
    pub moved_from: Option<String>,
    /// `on_time` (timestamped at most one second after it was due), `late`, `delayed_by_overlap`, `skipped`,
    /// `missed`, `pending`, or `unexpected` (it fired although no definition scheduled it, or it should not
    /// have fired).
    pub status: String,
    /// `overlap`, `overlap_queue_full`, `too_many_open`, `owner_disabled`, `quota_reached`, `calendar`,
    /// `by_hand`, `moved`, `paused`, `made_good`, `passed_over`, `clock_ahead`, `unsettled` or `groundless`.
    /// For a task with `offline` also `lent`, `awaiting_return`, `handover`, `outcome_unknown` or `duplicate`.
    /// For a timer `cancelled`, `replaced`, `task_deleted`, `restored`, `paused`, `overdue`, `overtaken`, `early`,
    /// `never_set` or `duplicate`.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// The reason in a sentence.
    #[schema(required = true)]
    pub explanation: Option<String>,
    /// The leader's timestamp on the log entry that settled the occurrence.
    #[schema(required = true)]
    pub(crate) settled_at: Option<String>,
    /// Milliseconds from the scheduled time to that timestamp, or to `handled_at`, if the occurrence fired.
    #[schema(required = true)]
    pub lateness_ms: Option<u64>,
    /// The execution that was created or skipped.
    #[schema(required = true)]
    pub execution_id: Option<String>,
    /// The index of the log entry that settled the occurrence.
    #[schema(required = true)]
    pub log_index: Option<u64>,
    /// The `seq` of the event that settled it.
    #[schema(required = true)]
    pub seq: Option<u64>,
    /// The outcomes on its hosts, for each step that runs on each host. Absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<AuditedHosts>,
    /// The host to which the occurrence is or was lent (`offline`). Absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lent_to: Option<String>,
    /// When that host started or skipped it, which may be long before `settled_at`. Absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) handled_at: Option<String>,
    /// The key, if the occurrence is a timer. Absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer_key: Option<String>,
}

/// The outcomes of one step of an occurrence on each of its hosts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditedHosts {
    /// The step; `hosts` for a task that is not a workflow.
    pub step: String,
    /// The number of hosts that were fixed in the log; 0 if none matched.
    pub total: usize,
    /// The number of hosts on which an attempt started.
    pub ran: usize,
    /// The number of hosts on which it succeeded.
    pub succeeded: usize,
    /// Every other host, and the discrepancies of rounds before a retry.
    pub exceptions: Vec<AuditedHost>,
}

/// A host on which an occurrence has not succeeded exactly once.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditedHost {
    /// The host's name.
    pub host: String,
    /// `pending`, `failed`, `timed_out`, `lost`, `cancelled`, `skipped`, `missing` (the run ended without an
    /// outcome for the host) or `duplicate` (the host has more than one).
    pub status: String,
    /// Whether an attempt started on the host.
    pub ran: bool,
    /// Whether the log is inconsistent about the host.
    pub is_discrepancy: bool,
    /// The reason in a sentence.
    pub explanation: String,
    /// The host's latest execution.
    #[schema(required = true)]
    pub execution_id: Option<String>,
}

impl From<&StepHosts> for AuditedHosts {
    fn from(step: &StepHosts) -> Self {
        let host = |host: &HostException| AuditedHost {
            host: host.host.to_string(),
            status: host.outcome.name().into(),
            ran: host.has_run,
            is_discrepancy: host.outcome.is_discrepancy(),
            explanation: host.explanation.clone(),
            execution_id: host.execution.map(|id| id.to_string()),
        };
        Self {
            step: step.step.to_string(),
            total: step.total,
            ran: step.ran,
            succeeded: step.succeeded,
            exceptions: step.exceptions.iter().map(host).collect(),
        }
    }
}

/// The number of occurrences per status.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct FireTotals {
    pub on_time: u64,
    pub late: u64,
    pub delayed_by_overlap: u64,
    pub skipped: u64,
    pub missed: u64,
    pub pending: u64,
    pub unexpected: u64,
}

impl AuditedFire {
    /// Converts a tenant's occurrence.
    pub fn of(fire: &Fire, tenant: &str) -> Self {
        let settled = fire.settled;
        Self {
            tenant: tenant.to_owned(),
            task_id: fire.task.to_string(),
            at: fire.at.to_string(),
            moved_from: fire.moved_from.map(|from| from.to_string()),
            status: fire.status.name().into(),
            reason: fire.reason.as_ref().map(|reason| reason.name().into()),
            explanation: fire.reason.as_ref().map(|reason| reason.explanation()),
            settled_at: settled.map(|settled| settled.at.to_string()),
            lateness_ms: fire.lateness().map(|lateness| lateness.0),
            execution_id: settled.and_then(|settled| settled.execution).map(|id| id.to_string()),
            log_index: settled.map(|settled| settled.log_index),
            seq: settled.map(|settled| settled.sequence),
            hosts: fire.hosts.iter().flatten().map(AuditedHosts::from).collect(),
            lent_to: fire.lent_to.as_deref().map(str::to_owned),
            handled_at: fire.handled_at.map(|at| at.to_string()),
            timer_key: fire.timer.as_ref().map(|timer| timer.key.to_string()),
        }
    }
}

impl From<Totals> for FireTotals {
    fn from(totals: Totals) -> Self {
        Self {
            on_time: totals.count(FireStatus::OnTime),
            late: totals.count(FireStatus::Late),
            delayed_by_overlap: totals.count(FireStatus::DelayedByOverlap),
            skipped: totals.count(FireStatus::Skipped),
            missed: totals.count(FireStatus::Missed),
            pending: totals.count(FireStatus::Pending),
            unexpected: totals.count(FireStatus::Unexpected),
        }
    }
}
