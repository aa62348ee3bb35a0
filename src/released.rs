//! The public paths of release 0.1.0, whose items have since moved to other crates or were renamed.
//!
//! Nothing in the workspace uses them except `tests/released_paths.rs`.

/// `escapement::alert` of release 0.1.0.
pub mod alert {
    pub use escapement_service::alerts::{
        AlertMetric as Figure, AlertRule, BASELINE_DAYS as DAYS, BASELINE_EXECUTIONS as EARLIER, Samples,
    };
}

/// `escapement::audit` of release 0.1.0.
pub mod audit {
    pub use escapement_audit::{
        Archive, AuditError, Checkpoint, CheckpointChain as KeptChain, CheckpointError as CheckpointFault,
        ExportOptions, Exported, FetchedLogInfo as Known, Format, KnownChain, Proof,
        ProofError as ProofFault, ReplayOptions, ReplayUntil, Replayed, Verified, VerifiedTenant,
        definition_json, export, frame_blocks, replay, signed_part, unframe_blocks, verify,
        verify_against_checkpoint as hold_against,
    };

    /// `escapement::audit::fires` of release 0.1.0.
    pub mod fires {
        pub use escapement_audit::fires::{
            Fire, FireReason, FireStatus, FiresOptions, InitialTaskState as Assumed, Ledger, ON_TIME, Range,
            ReconciliationError as Unaccountable, Settled, TenantFires, Totals, archived_fires, fire_json,
            totals_json,
        };
    }

    /// `escapement::audit::json` of release 0.1.0.
    pub mod json {
        pub use escapement_audit::json::{AuditEvent, write_csv_head};
    }

    /// `escapement::audit::merkle` of release 0.1.0.
    pub mod merkle {
        pub use escapement_audit::merkle::{Tree, root_over};
    }
}

/// `escapement::backup` of release 0.1.0.
pub mod backup {
    pub use escapement_audit::backup::{
        Backup, BackupError, Contents, Events, Manifest, NewFile, RestoreError, RestoreOptions, Restored,
        Rotation, Verified, VerifiedChain, restore,
    };
}

/// `escapement::bench` of release 0.1.0.
pub mod bench {
    pub use escapement_bench::BenchCommand;
}

/// `escapement::executor` of release 0.1.0.
pub mod executor {
    pub use escapement_executor::{
        ActionRunner as Outlet, Backups, BuiltinExecutor, CallbackMessage as Said,
        CallbackResponse as Hearing, CallbackStatus as Told, Callbacks, Cidr, EgressRefused, EgressRule,
        ExecutorError, ExecutorOptions, Housekeeping, HttpExecutor, IdTokenSource, LAUNCH_PROCESS,
        LauncherCommand, LeaseToken, ProcessExecutor, ProcessPolicy, ProcessRules, ProcessUsers, ProgramUser,
        Reports, Route, SecretSource, UserError, executors, keep_files_private, launch_process,
        restore_process_defaults as give_back, take_all_descriptors, with_secrets,
    };
}

/// `escapement::http` of release 0.1.0.
pub mod http {
    #[cfg(feature = "oidc")]
    pub use escapement_http::IdentityProvider;
    pub use escapement_http::{
        OnceLink, ServeError, ServeOptions, ServerHandle, listen, serve, tasks_schema,
    };
}

/// `escapement::json` of release 0.1.0.
pub mod json {
    pub use escapement_formats::json::{
        DEPTH_MAX, JsonError, Node, Shape, ValidationError as Fault, ValidationErrors as Faults, escaped,
        parse, unknown_name_error as guess,
    };
}

/// `escapement::node` of release 0.1.0.
pub mod node {
    pub use escapement_node::{GroupLog, LeaderFinder};

    pub use crate::runtime::{DevOptions, RunError, ServerOptions, run_dev, run_server};

    /// `escapement::node::assembly` of release 0.1.0.
    pub mod assembly {
        pub use escapement_node::assembly::{
            AssemblyError, ExecutorsFactory as ExecutorsMaker, Node, NodeDependencies as Parts,
            NodeEnvironment as Surroundings,
        };
    }

    /// `escapement::node::clock` of release 0.1.0.
    pub mod clock {
        pub use escapement_node::clock::{SystemClock, SystemEntropy};
    }
}

/// `escapement::notification` of release 0.1.0.
pub mod notification {
    pub use escapement_service::notifications::{
        Channel, DeliveryError as Unsent, EVENTS, Escalation, Finding, FindingGroup as Group, Findings,
        MailServer, MailServerError, Message, Messenger, NullMessenger as Nobody, ObservedEvent as Seen,
        ProblemLink, RenderedReport as WrittenReport, Routing as Ways, Rule, Sender, Subject, TaskScope,
    };
}

/// `escapement::report` of release 0.1.0.
pub mod report {
    pub use escapement_service::reports::{Report, ReportQuery};
}

/// `escapement::security` of release 0.1.0.
pub mod security {
    pub use escapement_security::{
        ApiKeyText, CertificateFiles, Claims, ClusterKey, CustomRole, CustomRoles, DataKeys, Denied,
        Identity, InvalidKey as KeyFault, InvalidMasterKeys as VaultFault, KEY_BYTES_MAX, KeyError,
        KeyRefresh as Renewal, Keys, MintError, OidcUser as Person, OidcUserError as PersonError, OpenId,
        PeerTls, Permission, Principal, Reference, Role, SUBJECT_BYTES_MAX, TenantMapping as TenantOf,
        TlsError, TokenError, TrustSettings as Trusted, Vault, VaultError as Locked, WrappedKeys,
        WrappedKeysError, api_server_config as serving, bearer, code_of, create_secret, is_code_of,
        is_secret_name, is_signed_by, random_secret, references, secrets_named, write_secret,
    };
}

/// `escapement::service` of release 0.1.0.
pub mod service {
    pub use escapement_service::{
        AlertView, ApiKeyInput as WantedApiKey, ApiKeyView, AppliedTasks, AuditedAction as Deed,
        BackfillView, BacktestFinding as PastFinding, BreakerView, BulkItem, BulkOutcome, CalendarPage,
        CalendarView, CallbackRouter as CallbackDesk, Caller, Claimant, Cluster, Configuration, Consistency,
        DefinitionVersion, DisabledUserView, EventFeed, ExplainedOccurrence as Explained, Explanation,
        ExternalWorkerView as OutsideWorkerView, FeedFilter, ForecastQuery, GateKind, GateView,
        LegalHoldView, Load, NodeWork, NotificationInput as WantedNotification, NotificationView, Outputs,
        PlannedChange, PlannedTask, Preview, ProblemView, Published, QueueView, QuotaView, ReadModels,
        RevokedTokenView, SecretView, Service, ServiceDependencies as ServiceParts, ServiceError, Signal,
        TaskChangeError as Unchanged, TaskFilter, TaskPage, TaskState, TaskView, TenantLoad, Upcoming, Wait,
        WorkerState, WorkerView, fingerprint, id_token_source, secret_source,
    };

    /// `escapement::service::audit` of release 0.1.0.
    pub mod audit {
        pub use escapement_service::audit::service::{
            HashChainHeads as Chains, HashChainRoots as ChainRoots,
        };
    }

    /// `escapement::service::backup` of release 0.1.0.
    pub mod backup {
        pub use escapement_service::cluster::backup::events_of;
    }

    /// `escapement::service::callbacks` of release 0.1.0.
    pub mod callbacks {
        pub use escapement_service::workers::callbacks::CallbackRouter as CallbackDesk;
    }

    /// `escapement::service::caller` of release 0.1.0.
    pub mod caller {
        pub use escapement_service::caller::{Caller, Consistency, fingerprint};
    }

    /// `escapement::service::cluster` of release 0.1.0.
    pub mod cluster {
        pub use escapement_service::cluster::service::{
            Cluster, ClusterError, ClusterStatus, DiskStatus, NodeStatus,
        };
    }

    /// `escapement::service::compliance` of release 0.1.0.
    pub mod compliance {
        pub use escapement_service::reports::compliance::{ChainCheck, Compliance};
    }

    /// `escapement::service::configuration` of release 0.1.0.
    pub mod configuration {
        pub use escapement_service::cluster::configuration::{Configuration, Reloaded};
    }

    /// `escapement::service::dead_letters` of release 0.1.0.
    pub mod dead_letters {
        pub use escapement_service::executions::dead_letters::Retried;
    }

    /// `escapement::service::executions` of release 0.1.0.
    pub mod executions {
        pub use escapement_service::executions::service::{
            ExecutionCounts, LogPage, LogQuery, OpenExecutionState as Standing,
        };
    }

    /// `escapement::service::failure` of release 0.1.0.
    pub mod failure {
        pub use escapement_service::error::ServiceError;
    }

    /// `escapement::service::fires` of release 0.1.0.
    pub mod fires {
        pub use escapement_service::schedules::fires::{FiresPage, FiresQuery};
    }

    /// `escapement::service::following` of release 0.1.0.
    pub mod following {
        pub use escapement_service::executions::follow::{
            OutputFollower as Following, OutputUpdate as Followed,
        };
    }

    /// `escapement::service::group` of release 0.1.0.
    pub mod group {}

    /// `escapement::service::history` of release 0.1.0.
    pub mod history {
        pub use escapement_service::read_models::{
            AttemptRow, AttemptWorker, EventPage, EventQuery, ExecutionAggregates as Figures,
            ExecutionMetrics as Brief, ExecutionPage, ExecutionQuery, ExecutionRow, HistoryError, LineStream,
            Outcome, OutputCursor, OutputLine, OutputPage, OutputQuery, Outputs, Percentiles as Spread,
            QUARTER, ReadModels, Statistics, StoredBlock, StreamPage, TimeWindow as While,
        };
    }

    /// `escapement::service::leasing` of release 0.1.0.
    pub mod leasing {
        pub use escapement_service::workers::leasing::{
            LeaseExtension, LeaseRequest, LeasedExecution, ProgressReport,
        };
    }

    /// `escapement::service::runs` of release 0.1.0.
    pub mod runs {
        pub use escapement_service::workflows::runs::{RunStatus, RunView, StepView};
    }

    /// `escapement::service::statistics` of release 0.1.0.
    pub mod statistics {
        pub use escapement_service::reports::statistics::{
            EXECUTIONS_MAX, ExecutionAggregates as Figures, Percentiles as Spread, Statistics,
            StatisticsQuery,
        };
    }

    /// `escapement::service::validation` of release 0.1.0.
    pub mod validation {
        pub use escapement_documents::tasks::{
            ProgramsOffered, Purpose, RequestedState as WantedState, ValidatedTask as Checked,
            ValidationContext as Surroundings, check, warnings,
        };
        pub use escapement_formats::json::{ValidationError as Fault, ValidationErrors as Faults};
        pub use escapement_service::access::input::{
            api_key, api_key_name, secret_name, secret_value, token_to_revoke, user_to_disable,
        };
        pub use escapement_service::alerts::input::{alert, alert_name};
        pub use escapement_service::audit::legal_hold_input::{legal_hold, legal_hold_name};
        pub use escapement_service::cluster::input::{new_node, successor};
        pub use escapement_service::limits::gate_input::{
            breaker_state, capacity, limit, pool, priority, queue, target,
        };
        pub use escapement_service::limits::quota_input::{quota, quota_tenant};
        pub use escapement_service::notifications::input::{
            acknowledgement, notification, notification_name, replay,
        };
        pub use escapement_service::schedules::calendar_input::{
            CALENDAR_MODES, calendar, calendar_name, no_such_calendar,
        };
        pub use escapement_service::schedules::occurrence_input::{
            BackfillRange, backfill_range, occurrence_change, pause_terms,
        };
        pub use escapement_service::workers::input::{
            Completion, completion, heartbeat, lease_request, lease_token, progress,
        };
        pub use escapement_service::workflows::publication_input::{Publication, publication};
    }

    /// `escapement::service::view` of release 0.1.0.
    pub mod view {
        pub use escapement_service::tasks::view::{TaskState, TaskView};
    }
}

/// `escapement::store` of release 0.1.0.
pub mod store {
    pub use escapement_store::{
        ArchiveLocation as ArchivePlace, DiskFiles, ENCRYPTED_SINCE, EncryptionError, MemoryFiles,
        MemoryStorage, OpenError, RecordError as RecordFault, RewriteError, SledStorage, StorageOptions,
        conformance, decode_plain_record as open_record, encode_plain_record as seal_record, encrypt_at_rest,
        files_conformance, keys_at_rest, keys_from_recorded_master_key as keys_left_at, keys_of_node,
        mark_residual_data as leave_remains, master_key_of, quarantine_storage as put_aside,
        remove_residual_data as remove_remains,
    };
}

/// `escapement::task_document` of release 0.1.0.
pub mod task_document {
    pub use escapement_documents::tasks::{
        ProgramsOffered, Purpose, RequestedState as WantedState, TaskNames, ValidatedTask as Checked,
        ValidationContext as Surroundings, check, check_among, definition_json,
        no_occurrence_error as without_instant, warnings,
    };
}

/// `escapement::telemetry` of release 0.1.0.
pub mod telemetry {
    pub use escapement_telemetry::{
        AttributeValue as Fact, CorrelationId, HttpLabels, LogFormat, LoggingError, Metrics, Outcome,
        OutcomeLabels, RequestSpan as Asked, Span, SpanId, SpanOutcome as SpanFate, Spans, StatusClass,
        TraceId, TraceOptions, TraceSpanKind as Side, TracedExecutor, TracedLeader, Tracing, change_level,
        check_filter, start_logging, trace_executions, traceparent,
    };
}

pub(crate) mod in_config {
    #[doc(hidden)]
    pub use crate::config::ConfigFieldError as Fault;
}
