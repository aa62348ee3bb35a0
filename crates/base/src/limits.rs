//! Every maximum, with its unit, and how they relate.

use crate::timestamp::Span;

/// Bytes of one encoded command.
pub const COMMAND_BYTES_MAX: usize = 256 * 1024;
/// Bytes that an encoded event body is designed to stay below. A longer one can still be read.
pub const EVENT_BYTES_MAX: usize = 512 * 1024;
/// Bytes of one encoded definition: the limit leaves space for the rest of its command.
pub const DEFINITION_BYTES_MAX: usize = 192 * 1024;

/// Due occurrences that one fire command carries.
pub const FIRES_PER_COMMAND_MAX: usize = 2_048;
/// Tasks that one create command carries.
pub const CREATES_PER_COMMAND_MAX: usize = 512;
/// Tasks that one command creates, changes or deletes together.
pub const CHANGES_PER_COMMAND_MAX: usize = 512;
/// Results that one report carries.
pub const RESULTS_PER_COMMAND_MAX: usize = 1_024;
/// Attempts that one command may grant; the leader continues with the rest.
pub const GRANTS_PER_COMMAND_MAX: usize = 2_048;
/// Attempts of a lost worker that one command revokes; the leader continues with the rest.
pub const LOSSES_PER_COMMAND_MAX: usize = 512;
/// Tasks of a tenant that one command deletes with it.
pub const TENANT_TASKS_PER_COMMAND_MAX: usize = 10_000;
/// Open executions that one task may have.
pub const OPEN_EXECUTIONS_PER_TASK_MAX: usize = 1_000;
/// The open executions of a task up to which jobs are accepted and timers fire.
pub const JOBS_PER_TASK_MAX: usize = 1_000_000;
/// The jobs of one bulk start.
pub const STARTS_PER_COMMAND_MAX: usize = 1_000;
/// Maximum age of an occurrence that was due during a pause and still runs when its task is resumed.
pub const PAUSE_CATCH_UP_MAX: Span = Span::hours(1);
/// How far logged time may be ahead of the leader's clock before it is set back: leaders' clocks may differ
/// by less.
pub const CLOCK_AHEAD_MAX: Span = Span::seconds(5);
/// Executions whose waits end in one command.
pub const WAITS_PER_COMMAND_MAX: usize = 1_024;

/// Tasks of one bulk.
pub const BULK_TASKS_MAX: usize = 10_000;

/// Executions that may be bound to one idempotency key.
pub const EXECUTIONS_CHOSEN_MAX: usize = 1_000;
/// Nodes that may be drained at once, including nodes that were removed since.
pub const DRAINED_NODES_MAX: usize = 1_024;
/// Keys that may be set for a node.
pub const SETTINGS_MAX: usize = 4_096;
/// Concurrent attempts on one worker.
pub const SLOTS_MAX: u32 = 65_536;
/// The highest `retry.max_attempts` that a definition may have.
pub const ATTEMPTS_MAX: u32 = 1_000;
/// The highest `retry.max_losses` that a definition may have.
pub const LOSSES_MAX: u32 = 1_000;
/// The highest priority.
pub const PRIORITY_MAX: u8 = 9;
/// Tenants of one cluster.
pub const TENANTS_MAX: usize = 100_000;
/// Tasks of one cluster.
pub const TASKS_MAX: usize = 50_000_000;

/// Bytes of a task's name.
pub const NAME_BYTES_MAX: usize = 256;
/// Bytes of a task's description.
pub const DESCRIPTION_BYTES_MAX: usize = 4_096;
/// Labels of one task.
pub const LABELS_MAX: usize = 64;
/// Bytes of a label's name or value.
pub const LABEL_BYTES_MAX: usize = 256;
/// Bytes of an attempt's result that are kept.
pub const RESULT_BYTES_MAX: usize = 16 * 1024;
/// Bytes of an attempt's error that are kept.
pub const ERROR_BYTES_MAX: usize = 4 * 1024;
/// Bytes of an idempotency key.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// Calendars of one tenant.
pub const CALENDARS_MAX: usize = 1_000;
/// Calendars that one task names.
pub const CALENDARS_PER_TASK_MAX: usize = 16;
/// Secrets of one tenant.
pub const SECRETS_MAX: usize = 1_000;
/// Secrets and notification channels that one command re-encrypts.
pub const REENCRYPTIONS_PER_COMMAND_MAX: usize = 128;
/// Bytes of a secret's value.
pub const SECRET_BYTES_MAX: usize = 48 * 1024;
/// Owners that the scope of one secret lists.
pub const SECRET_OWNERS_MAX: usize = 64;
/// API keys of one tenant.
pub const API_KEYS_MAX: usize = 1_000;
/// Replaced secrets of one API key that are still valid.
pub const REPLACED_SECRETS_MAX: usize = 8;
/// Unexpired sessions of one user whose sign-out is remembered individually.
pub const ENDED_SESSIONS_MAX: usize = 64;
/// Users of one tenant who have signed out of an unexpired session.
pub const SIGNED_OUT_USERS_MAX: usize = 10_000;
/// Revoked tokens of one tenant that have not expired.
pub const REVOKED_TOKENS_MAX: usize = 10_000;
/// Disabled users of one tenant, including its revoked API keys.
pub const DISABLED_USERS_MAX: usize = 10_000;
/// Bytes of the name (`jti`) of a token.
pub const TOKEN_ID_BYTES_MAX: usize = 256;
/// Activities that one command records.
pub const ACTIVITIES_PER_COMMAND_MAX: usize = 64;
/// How long a token stays revoked after it expired: the clocks of nodes differ.
pub const REVOKED_TOKEN_GRACE: Span = Span::hours(1);
/// Notifications of one tenant.
pub const NOTIFICATIONS_MAX: usize = 200;
/// Alert rules of one tenant.
pub const ALERTS_MAX: usize = 200;
/// Alerts that one rule may have raised at once.
pub const ALERTS_RAISED_MAX: usize = 1_000;
/// Legal holds of one tenant.
pub const LEGAL_HOLDS_MAX: usize = 1_000;
/// Pauses that one command ends.
pub const PAUSES_PER_COMMAND_MAX: usize = 256;
/// Notifications that one task names.
pub const NOTIFY_PER_TASK_MAX: usize = 16;
/// Open incidents that one notification tracks. Further failing tasks are notified on every failure.
pub const PROBLEMS_MAX: usize = 1_000;
/// Further incidents that are not failures of tasks, so that a storm of failures cannot hide an alert.
pub const RESERVED_INCIDENTS: usize = 200;
/// Signals that one command processes.
pub const SIGNALS_PER_COMMAND_MAX: usize = 100;
/// Bytes of the reason in a signal.
pub const SIGNAL_REASON_BYTES_MAX: usize = 1_024;
/// Notifications whose deadlines one command processes.
pub const NOTIFICATIONS_DUE_PER_COMMAND_MAX: usize = 8;
/// A message is sent after this long without a further change.
pub const MESSAGE_GATHER_PERIOD: Span = Span::seconds(1);
/// The longest delay of a message while changes keep arriving.
pub const MESSAGE_DELAY_MAX: Span = Span::seconds(10);
/// Changes in one message.
pub const MESSAGE_ITEMS_MAX: usize = PROBLEMS_MAX;
/// Up to this many causes get a message each. More are a storm, and share one.
pub const MESSAGE_CAUSES_APART_MAX: usize = 3;
/// Unsent notices of one event type in an outbox. Further ones are only counted.
pub const OUTBOX_NOTICES_MAX: usize = 100;
/// Above this many subjects, an outbox drops incidents that end before they were sent.
pub const OUTBOX_SUBJECTS_MAX: usize = 2 * PROBLEMS_MAX;
/// Changes in the undelivered messages of one destination. The oldest are dropped.
pub const UNDELIVERED_ITEMS_MAX: usize = MESSAGE_ITEMS_MAX;
/// Minimum interval between two records of an API key's use.
pub const API_KEY_USE_RECORD_INTERVAL: Span = Span::hours(1);
/// Pools of one tenant.
pub const POOLS_MAX: usize = 1_000;
/// Members of one pool.
pub const POOL_MEMBERS_MAX: usize = 100;
/// Limits of one tenant.
pub const LIMITS_MAX: usize = 1_000;
/// Pools that one task uses.
pub const RESOURCES_PER_TASK_MAX: usize = 16;
/// The highest failure threshold of a breaker.
pub const FAILURE_THRESHOLD_MAX: u32 = 1_000;
/// The highest capacity of a pool or limit.
pub const CAPACITY_MAX: u32 = 1_000_000;
/// The shortest period of a rate.
pub const RATE_PERIOD_MIN: Span = Span(100);
/// The longest period of a rate.
pub const RATE_PERIOD_MAX: Span = Span::hours(24);
/// Rate windows that one `RatesRenewed` record advances. Replaying stored records depends on this value.
pub const WINDOWS_PER_RENEWAL_MAX: usize = 1_024;
/// Tenants whose rates are renewed before one round of grants.
pub const RENEWALS_PER_ROUND_MAX: usize = 16;
/// Targets of one tenant that have breaker state.
pub const BREAKERS_MAX: usize = 10_000;
/// Queues of one tenant that are paused.
pub const PAUSED_QUEUES_MAX: usize = 10_000;
/// Days and ranges of days of one calendar.
pub const CALENDAR_DAYS_MAX: usize = 5_000;
/// Bytes of the name of a day or range in a calendar.
pub const DAY_NAME_BYTES_MAX: usize = 128;
/// Bytes of all such names in one calendar, which must fit into a command.
pub const DAY_NAMES_BYTES_MAX: usize = 128 * 1024;
/// Windows of one calendar, recurring and dated.
pub const CALENDAR_WINDOWS_MAX: usize = 200;
/// Future occurrences of one task that are manually skipped or moved.
pub const OVERRIDES_PER_TASK_MAX: usize = 1_000;
/// Bytes of definitions and values that one command reads to give jobs the current definition, apart from its first job.
pub const REDEFINED_BYTES_MAX: usize = 256 * 1024;
/// Instants of one backfill.
pub const BACKFILL_INSTANTS_MAX: usize = 10_000;
/// Concurrent executions of one backfill.
pub const BACKFILL_CONCURRENCY_MAX: u32 = 100;
/// Backfills of one task that have not ended.
pub const BACKFILLS_PER_TASK_MAX: usize = 10;
/// Dependencies of one task.
pub const AWAITED_PER_TASK_MAX: usize = 32;
/// Dependents of one task.
pub const SUCCESSORS_PER_TASK_MAX: usize = 64;
/// Tasks in one connected dependency graph.
pub const CHAIN_TASKS_MAX: usize = 256;
/// Length of the longest dependency path.
pub const CHAIN_DEPTH_MAX: usize = 64;
/// Units of one kind of work in one log entry: about one for each byte copied. The leader continues with the rest.
pub const WORK_PER_ENTRY_MAX: usize = 1024 * 1024;
/// Bytes of the definition of a task with parameters, up to which it is small, and can be started in bulk.
pub const UNMETERED_DEFINITION_BYTES_MAX: usize = 4 * 1024;
/// Bytes of the definitions that one retry of a chain reads.
pub const RETRIED_DEFINITIONS_BYTES_MAX: usize = 1024 * 1024;
/// JSON tokens in the defaults of all executions that one bulk start or one retry of a chain opens. Any one definition has fewer.
pub const DEFAULT_TOKENS_PER_COMMAND_MAX: usize = 200_000;
/// Bytes of a value that an open execution holds, up to which it is neither counted nor shared.
pub const SMALL_VALUE_BYTES_MAX: usize = 4 * 1024;
/// Bytes of larger parameter values in one tenant's open executions. Beyond them, the tenant is at its quota.
pub const OPEN_VALUES_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Bytes of one tenant's open steps, beyond which further steps wait. Each counts with its definition, and with
/// [`SMALL_VALUE_BYTES_MAX`] for everything else.
pub const OPEN_STEPS_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Names in a workflow's `hosts`, times the steps that use them: each step has its own copy.
pub const INHERITED_HOST_NAMES_MAX: usize = 100_000;
/// Steps that one command begins or skips before format 23; the leader continues with the rest.
pub const STEPS_PER_COMMAND_MAX: usize = 512;
/// Steps of one workflow.
pub const WORKFLOW_STEPS_MAX: usize = CHAIN_TASKS_MAX;
/// Items of one matrix.
pub const MATRIX_ITEMS_MAX: usize = 10_000;
/// Entries in the `exclude` of one step.
pub const EXCLUSIONS_MAX: usize = 64;
/// Approvals with an expression in one workflow. Each later step evaluates them again.
pub const CONDITIONAL_APPROVALS_MAX: usize = 8;
/// Bytes of the values of one matrix.
pub const MATRIX_BYTES_MAX: usize = 192 * 1024;
/// Items of one matrix that are open at once, also the highest `max_parallel`.
pub const MATRIX_PARALLEL_MAX: u32 = 1_000;
/// Bytes of a run's title. A longer one is shortened.
pub const TITLE_BYTES_MAX: usize = 200;
/// How many calls may be nested.
pub const CALL_DEPTH_MAX: usize = 8;
/// How many items of a matrix of calls are open at once by default.
pub const CALLS_PARALLEL: u32 = 100;
/// Schedules of one task.
pub const SCHEDULES_MAX: usize = 16;
/// Bytes of the result of a step from which a matrix comes, and of all results of a matrix that a step reads.
pub const STEP_RESULTS_BYTES_MAX: usize = 160 * 1024;
/// Bytes of the results of steps that one decision, one call or the next run reads. Parsing them cannot be split.
pub const READ_RESULTS_BYTES_MAX: usize = 4 * STEP_RESULTS_BYTES_MAX;
/// Bytes of values that the expressions of one step, or the filters of one task, compare. A value counts for each path to it.
pub const COMPARED_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Agents of one tenant.
pub const AGENTS_MAX: usize = 20_000;
/// Bytes of an agent's name.
pub const AGENT_NAME_BYTES_MAX: usize = 64;
/// Valid join tokens of one tenant.
pub const JOIN_TOKENS_MAX: usize = 1_000;
/// Agents or attempts whose condition one command changes.
pub const AGENT_CHANGES_PER_COMMAND_MAX: usize = 1_024;
/// Occurrences of one task that are lent and have no outcome.
pub const LENT_OCCURRENCES_MAX: usize = 4_096;
/// Outcomes of lent occurrences in one request of an agent.
pub const LENT_OUTCOMES_PER_REQUEST_MAX: usize = 32;
/// Bytes of the names of one run's hosts. They must fit into the command that retries the run.
pub const HOST_NAMES_BYTES_MAX: usize = 192 * 1024;
/// Parameters of one task.
pub const PARAMETERS_MAX: usize = 64;
/// Bytes of the values of one execution's parameters.
pub const PARAMETER_VALUES_BYTES_MAX: usize = 64 * 1024;
/// Bytes of an approver's comment.
pub const APPROVAL_COMMENT_BYTES_MAX: usize = 1_024;
/// Bytes of the values of an approval's parameters, as a JSON object. They are part of the step's result.
pub const APPROVAL_VALUES_BYTES_MAX: usize = RESULT_BYTES_MAX / 2;
/// Artifacts of one attempt.
pub const ARTIFACTS_MAX: usize = 500;
/// Bytes of the encoded list of one attempt's artifacts.
pub const ARTIFACT_LIST_BYTES_MAX: usize = 56 * 1024;
/// Bytes of an artifact's path, and of a pattern.
pub const ARTIFACT_PATH_BYTES_MAX: usize = 1_024;
/// Patterns in the `artifacts` of one action.
pub const ARTIFACT_PATTERNS_MAX: usize = 64;
/// Tasks that one command replans.
pub const REPLANS_PER_COMMAND_MAX: usize = 4_096;

/// Executions that one lease command takes from a queue.
pub const LEASES_PER_COMMAND_MAX: usize = 100;
/// Leases that one command ends.
pub const LEASE_ENDS_PER_COMMAND_MAX: usize = 1_024;
/// How long a queue still counts as attended after a worker's wait ends, so that the worker can poll again.
pub const ATTENDANCE_GRACE: Span = Span::seconds(10);
/// Queues whose attendance one command ends.
pub const ATTENDANCES_PER_COMMAND_MAX: usize = 64;
/// Deadlines that one command checks.
pub const DEADLINES_PER_COMMAND_MAX: usize = 512;
/// Occurrences of one task that wait for their deadline: its open executions, and as many that have ended.
pub const WATCHES_PER_TASK_MAX: usize = 2 * OPEN_EXECUTIONS_PER_TASK_MAX;
/// The shortest lease of an external worker.
pub const LEASE_MIN: Span = Span::seconds(1);
/// The longest lease of an external worker.
pub const LEASE_MAX: Span = Span::hours(1);
/// Bytes of an external worker's name, and of a queue's name.
pub const WORKER_NAME_BYTES_MAX: usize = 128;
/// Bytes of a message about progress.
pub const PROGRESS_BYTES_MAX: usize = 1_024;
/// Breakers that one command moves to half-open.
pub const BREAKERS_PER_COMMAND_MAX: usize = 1_024;
/// Ranges of statuses, or of exit codes, that a definition may list.
pub const RETRY_ON_RANGES_MAX: usize = 32;
/// The longest retry delay that a target may request; longer ones are clamped.
pub const RETRY_AFTER_MAX: Span = Span::hours(24);
/// Bytes of the list of an attempt's failed items.
pub const FAILED_ITEMS_BYTES_MAX: usize = RESULT_BYTES_MAX;

/// Bytes of an event's name.
pub const EVENT_NAME_BYTES_MAX: usize = 256;
/// Bytes of an event's payload.
pub const EVENT_PAYLOAD_BYTES_MAX: usize = 16 * 1024;
/// Payload values that one filter compares.
pub const FILTER_VALUES_MAX: usize = 16;
/// Bytes of one value of a filter.
pub const FILTER_VALUE_BYTES_MAX: usize = 1_024;
/// Bytes of a JSON Pointer.
pub const POINTER_BYTES_MAX: usize = 1_024;
/// Listening tasks that one command matches an event against; the leader continues with the rest.
pub const LISTENERS_PER_COMMAND_MAX: usize = 512;
/// Events of one tenant that are being dispatched or have open executions.
pub const EVENTS_KEPT_MAX: usize = 10_000;
/// Executions of an event that are listed in the response to its publisher.
pub const EVENT_EXECUTIONS_LISTED_MAX: usize = 20;
/// Inputs that an execution takes from its cause.
pub const INPUTS_MAX: usize = 64;
/// Bytes of an action's JSON after its inputs are inserted.
pub const RESOLVED_BYTES_MAX: usize = DEFINITION_BYTES_MAX;

/// The shortest distance between two instants of an interval.
pub const INTERVAL_MIN: Span = Span::seconds(1);
/// The longest time-out of an attempt.
pub const TIMEOUT_MAX: Span = Span::hours(24 * 7);
/// The longest span that a definition may hold anywhere.
pub const SPAN_MAX: Span = Span::hours(24 * 366 * 10);
/// How long a command's outcome is remembered by the command's id.
pub const COMMAND_WINDOW: Span = Span::minutes(10);
/// How long a client's idempotency key is remembered.
pub const IDEMPOTENCY_WINDOW: Span = Span::hours(1);
/// Interval, on the monotonic clock, at which the leader advances the deduplication window.
pub const WINDOW_TICK: Span = Span::minutes(1);
/// How long the parts of an atomic bulk wait for its commit.
pub const STAGE_LIFETIME: Span = Span::minutes(2);

const _: () = assert!(DEFINITION_BYTES_MAX < COMMAND_BYTES_MAX, "a definition fits into its command");
const _: () = assert!(
    EXECUTIONS_CHOSEN_MAX * 20 <= COMMAND_BYTES_MAX,
    "the executions bound to a key fit into their command"
);
const _: () = assert!(COMMAND_BYTES_MAX <= EVENT_BYTES_MAX, "a command's payload fits into an event");
const _: () =
    assert!(FIRES_PER_COMMAND_MAX * 64 <= COMMAND_BYTES_MAX, "a full fire command fits into an entry");
const _: () = assert!(
    RESULT_BYTES_MAX + ERROR_BYTES_MAX + FAILED_ITEMS_BYTES_MAX < COMMAND_BYTES_MAX / 4,
    "several results fit into a report"
);
const _: () = assert!(
    BACKFILL_INSTANTS_MAX * 10 < COMMAND_BYTES_MAX,
    "the instants of a backfill fit into its command"
);
const _: () = assert!(
    FILTER_VALUES_MAX * (FILTER_VALUE_BYTES_MAX + POINTER_BYTES_MAX) < DEFINITION_BYTES_MAX / 4,
    "a full filter fits into a definition"
);
const _: () = assert!(EVENT_PAYLOAD_BYTES_MAX < COMMAND_BYTES_MAX / 4, "a payload fits into its command");
const _: () = assert!(
    STEP_RESULTS_BYTES_MAX + ERROR_BYTES_MAX + FAILED_ITEMS_BYTES_MAX + ARTIFACT_LIST_BYTES_MAX
        < COMMAND_BYTES_MAX - 16 * 1024,
    "the largest result fits into a report with its artifacts"
);
const _: () = assert!(SECRET_BYTES_MAX < COMMAND_BYTES_MAX / 4, "a secret fits into its command");
const _: () = assert!(REPLANS_PER_COMMAND_MAX * 32 <= COMMAND_BYTES_MAX, "a full replan fits into an entry");
const _: () = assert!(COMMAND_WINDOW.0 <= IDEMPOTENCY_WINDOW.0, "a key outlives the command that it named");
