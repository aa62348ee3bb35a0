//! The footprints of stored types whose fields are public. A type with private fields has its footprint beside it.

use escapement_base::codec;

use crate::executions::bulk_operation::{BulkEnd, BulkOperation, RefusalGroup};
use crate::executions::cause::Cause;
use crate::executions::filter::ExecutionFilter;
use crate::executions::inputs::{Caller, ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Grant, Holder, Occurrence, Stage, Status};
use crate::executions::test_exemption::{Exemption, Target};
use crate::executions::test_history::TestHistoryHead;
use crate::hosts::instance::{Duplicate, Instance, LentStarts};
use crate::hosts::loan::{Lent, LentOccurrence, LentWindow, Loan};
use crate::hosts::{Agent, AgentReport, HeldAttempt, JoinToken};
use crate::messages::command::{
    NewTask, Programs, RecalledRun, RecalledSkip, RecalledStep, Reopening, WorkerCapabilities,
};
use crate::messages::event::SkipReason;
use crate::messages::record::Hash;
use crate::monitoring::alert::AlertFinding;
use crate::monitoring::deadline::Watch;
use crate::monitoring::incident::{
    Acknowledgement, ChangedIncident, Destination, Detail, Envelope, Incident, Item, MessageEntry, Policy,
    Subject, Undelivered,
};
use crate::monitoring::monitor::{Monitor, MonitorRun, MonitorSettings};
use crate::monitoring::notification::{Delivery, FailureStreak};
use crate::starts::BackfillValues;
use crate::starts::hook::{Hook, HookCredentials};
use crate::state::bytes_of_rules;
use crate::tasks::clock_skew::InstantRange;
use crate::tasks::state::{Activity, Carryover, Override, PauseTerms, Task};
use crate::tenants::legal_hold::LegalHold;
use crate::tenants::security::{ApiKey, KeyLimits, SecretScope};
use crate::timers::TimerOrigin;
use crate::workflows::split::{SplitState, TestShard};
use crate::workflows::{KeptStep, RecalledWorkflow, StepSkip};
use escapement_base::footprint;

footprint! {
    Task, 160 {
        tenant: tenant;
        heap: activity;
        flat: id, slot, version, revision, paused, settled, next, runs, failures, created_at, updated_at,
            stream;
        estimated: rules = bytes_of_rules(rules), definition = definition.size();
        free: owner = "tasks share it";
    }
    Activity, 176 {
        heap: open, overrides, clock_skew, pause, lent, moved_by, tests, carryover;
        flat: last_execution, resumed_at, last_number;
    }
    PauseTerms, 32 {
        heap: reason;
        flat: until;
    }
    Carryover, 64 {
        heap: watermarks, exemptions, open_failures;
        flat: latest_run;
    }
    LentWindow, 32 {
        heap: host;
        flat: until, is_exact;
    }
    Loan, 120 {
        heap: rules, pending;
        flat: id, task_version, revision, until, following, decided, recalled_at;
    }
    Lent, 32 {
        heap: host;
        flat: token, handled_at;
    }
    TestHistoryHead, 40 {
        heap: unrecorded;
        flat: last, parts;
    }
    Exemption, 112 {
        heap: target, reason, by;
        flat: number, until, since;
    }
    NewTask, 80 {
        heap: rules, definition;
        flat: task, created_at, next, paused;
    }
    WorkerCapabilities, 56 {
        heap: programs, images;
        flat: http, builtin;
    }
    Execution, 288 {
        tenant: tenant;
        heap: correlation_id, stage, retry_items, cause, requested_by, binding;
        flat: id, task, slot, task_version, occurrence, scheduled_at, fired_at, queued_at, log_index,
            priority, turn, attempts, failures, cancelling, losses;
        free: rules = "counted in `Sources`", definition = "counted in `Sources`";
    }
    Grant, 48 {
        heap: holder;
        flat: token, since;
    }
    ExecutionInputs, 208 {
        heap: parameters, step, matrix, requesters, host, lent, timer, title, caller, callee, retry_items,
            options;
        flat: matrix_record, is_backlog, kind;
    }
    StartOptions, 160 {
        heap: key, override_reason, hosts, rollout_host, headers, given_defaults, hand_backs, shard, members;
        flat: delay, priority, is_catch_up, is_returned, number, is_exclusive, awaits_watermarks,
            moves_watermarks, is_whole_task, overrun_token, is_corrected, dates, is_again, is_dated_step,
            predecessor;
    }
    BackfillValues, 64 {
        heap: given, of_schedules, positions;
        flat: kind, is_again;
        estimated: dates = dates.len() * size_of::<crate::starts::counting::RunDates>();
    }
    TimerOrigin, 32 {
        heap: key, set_by;
    }
    Reopening, 192 {
        heap: retry_items, cause, run, binding, workflow, skip;
        flat: execution, task, occurrence, scheduled_at, status, attempts, as_of;
    }
    RecalledSkip, 48 {
        heap: reason;
        flat: is_forced;
    }
    RecalledRun, 96 {
        heap: correlation_id, steps;
        flat: run, task, round, cancelled, as_of;
    }
    RecalledStep, 208 {
        heap: ended, result;
    }
    RecalledWorkflow, 72 {
        heap: definition, steps, requesters, skip;
        flat: version, from;
    }
    StepSkip, 40 {
        heap: name, reason;
        flat: step;
    }
    KeptStep, 168 {
        heap: succeeded, results, hosts, calls, retry_items;
        flat: step, status, items, matrix, skip_cause;
    }
    SplitState, 32 {
        heap: receipts;
        flat: history;
    }
    Agent, 224 {
        heap: labels, report, held;
        flat: key, joined_at, is_online, changed_at, is_drained, is_revoked, last_result;
    }
    AgentReport, 88 {
        heap: offers, facts;
        flat: slots;
    }
    JoinToken, 80 {
        heap: labels, names;
        flat: digest, expires_at, uses;
    }
    Instance, 64 {
        heap: description;
        flat: id, lock, origin, started;
    }
    Duplicate, 104 {
        heap: current, refused, lent_starts;
    }
    Monitor, 160 {
        heap: settings, runs;
        flat: state, state_since, created_at, expectation, last_ping, last_run_at, succeeded;
    }
    MonitorSettings, 56 {
        heap: slug;
        flat: period, grace, run_limit, is_migrated;
    }
    Detail, 128 {
        heap: event, name, reason;
        flat: at, task, execution;
    }
    Subject, 80 {
        heap: name, part;
        flat: task, kind;
    }
    Destination, 24 {
        heap: id;
        flat: step, is_pager;
    }
    Policy, 96 {
        heap: escalate_after, calendars, destinations;
        flat: version, after_failures, remind_every, reads_cluster_log;
    }
    MessageEntry, 256 {
        heap: detail, incident;
        flat: phase;
    }
    ChangedIncident, 112 {
        heap: subject;
        flat: number, since, count, is_adopted;
    }
    Incident, 208 {
        heap: detail, acknowledged;
        flat: number, since, count, reported_at, reminded_at, escalated, is_deferred, is_adopted;
    }
    Acknowledgement, 32 {
        heap: by;
        flat: until;
    }
    Envelope, 32 {
        heap: items;
        flat: number;
    }
    Undelivered, 56 {
        heap: envelope, error;
        flat: at;
    }
    AlertFinding, 64 {
        heap: reason;
        flat: about;
    }
    Hook, 104 {
        heap: event, types, sender, subjects;
        flat: verify;
    }
    HookCredentials, 48 {
        heap: encrypted;
        flat: key_digest;
    }
    LegalHold, 48 {
        heap: reason;
        flat: task;
    }
    ApiKey, 216 {
        heap: name, roles, limits, unvouched_roles;
        flat: id, digest, expires_at;
    }
    KeyLimits, 96 {
        heap: queues, labels, calls, host_labels;
    }
    SecretScope, 48 {
        heap: labels, owners;
    }
    BulkOperation, 432 {
        heap: filter, roles, groups, requested_by, correlation_id, reasons, end, correction;
        flat: id, action, counted_at, total, api_key, started_at, cursor, last_batch, done;
    }
    BulkEnd, 24 {
        heap: stop_reason;
        flat: at;
    }
    RefusalGroup, 80 {
        flat: example, count;
        estimated: refusal = codec::encode(refusal).len();
    }
    ExecutionFilter, 160 {
        heap: statuses, parameters, error;
        flat: task, from, to, cause, is_blocked;
    }
}

footprint! {
    match Stage, 48 {
        Self::Held | Self::Queued | Self::Retrying { until: _ } | Self::RunningSteps { since: _ } => [],
        Self::Running(grant) => [grant],
    }
}

footprint! {
    match Holder, 32 {
        Self::Node { node: _, incarnation: _ } | Self::Cluster { since: _ } => [],
        Self::Outside { worker, lease: _ } => [worker],
        Self::Agent { name, lent, since: _ } => [name, lent],
    }
}

footprint! {
    match SkipReason, 32 {
        Self::Overlap
        | Self::OverlapQueueFull
        | Self::TooManyOpen
        | Self::ByHand
        | Self::Missed
        | Self::Paused
        | Self::Exhausted
        | Self::Unsuccessful { task: _, status: _ }
        | Self::NoneFailed
        | Self::OwnerDisabled { since: _ }
        | Self::QuotaReached { since: _ }
        | Self::ValuesDiffer { since: _ }
        | Self::RunStopped { since: _ }
        | Self::HostUnavailable { since: _ }
        | Self::FailureLimit { since: _ }
        | Self::RunOutcome { has_succeeded: _, since: _ }
        | Self::MemoryFull(_)
        | Self::NoWorkspace(_)
        | Self::Closed(_) => [],
        Self::Forbidden { calendar: text }
        | Self::NeedUnsuccessful { step: text, status: _, since: _ }
        | Self::NotApproved { step: text, since: _ }
        | Self::ExpressionFalse(text, _) => [text],
    }
}

footprint! {
    match Target, 32 {
        Self::Case(name) => [name],
        Self::Run(_) => [],
    }
}

footprint! {
    match Programs, 24 {
        Self::Any => [],
        Self::Listed(programs) => [programs],
    }
}

footprint! {
    match Delivery, 24 {
        Self::Nothing | Self::Sent { messages: _ } => [],
        Self::GivenUp { messages: _, error } => [error],
    }
}

footprint! {
    flat
    Hash: 32,
    Occurrence: 32,
    Status: 1,
    Cause: 8,
    Caller: 32,
    TestShard: 32,
    Override: 16,
    InstantRange: 16,
    Watch: 64,
    HeldAttempt: 24,
    LentOccurrence: 16,
    LentStarts: 48,
    MonitorRun: 64,
    Item: 40,
    FailureStreak: 32,
}
