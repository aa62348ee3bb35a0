//! The rules that depend on the [format version](escapement_base::codec): the one table that code consults instead of comparing
//! versions.

macro_rules! capabilities {
    ($($(#[$description:meta])* $name:ident = $format:literal,)*) => {
        /// A feature or a rule that applies from a format version on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Capability {
            $($(#[$description])* $name,)*
        }

        impl Capability {
            /// The first format version that has it.
            #[must_use]
            pub const fn since(self) -> u8 {
                match self {
                    $(Self::$name => $format,)*
                }
            }
        }

        const _: () = { $(assert!($format <= escapement_base::codec::VERSION);)* };
    };
}

capabilities! {
    /// Logged time can go back when a clock that ran ahead is corrected.
    ClockCorrections = 10,
    /// The state tracks resumptions, skipped instants, the start of a retry wait, and advances of the window.
    HistoryFields = 10,
    /// Executions record who requested them.
    Requesters = 13,
    /// The log records activities.
    Activities = 13,
    /// Users can be disabled.
    DisabledUsers = 13,
    /// Data is encrypted at rest.
    Encryption = 13,
    /// A disabled owner also stops manual starts and open executions, and not only occurrences.
    OwnerEnforcement = 15,
    /// Lost attempts are counted.
    CountedLosses = 16,
    /// A known worker that joins again changes its slots and what it can run.
    WorkerReconfiguration = 16,
    /// Monitors.
    Monitors = 17,
    /// An alert is resolved with its own reason, and when its rule ends.
    AlertSettlement = 17,
    /// `QueueUnattended` means that work waits with no worker.
    UnattendedQueues = 17,
    /// Undelivered messages are resent automatically, and can be discarded.
    MessageCatchUp = 18,
    /// A task's deadline counts from the expected ping, and a manual start expects one.
    ExpectedPings = 18,
    /// Workflows and parameters.
    Workflows = 19,
    /// Runs know their origin, and a retry knows why a step was skipped.
    RunOrigins = 19,
    /// Agents and hosts.
    Agents = 20,
    /// External workers deliver output.
    WorkerOutput = 21,
    /// Timers.
    Timers = 21,
    /// Shards, and commands large enough to move a tenant.
    Shards = 22,
    /// The cluster tracks the instances of an agent, and treats the hosts of a run independently.
    AgentInstances = 23,
    /// Join tokens decide about names.
    JoinTokenNames = 23,
    /// Earlier values are recorded.
    ChangeHistory = 23,
    /// Tasks have a backlog, and a manual start beyond the limit is rejected, not skipped.
    Backlogs = 23,
    /// Work is metered, and steps count against quotas.
    Metering = 23,
    /// Fencing tokens have an offset.
    TokenOffset = 23,
    /// Moves, backfills and joins remember who caused them.
    DeferredRequesters = 23,
    /// An API key counts as its creator in approvals.
    KeyCreators = 23,
    /// Test results are recorded, and workers and targets deliver files.
    TestHistory = 23,
    /// Runs have numbers, the error of a failed run names its cause, and deadlocks of runs are detected.
    RunNumbers = 23,
    /// Memory limits, and the compact deduplication window.
    MemoryLimits = 24,
    /// Snapshots have bounded parts, and repeat neither definitions nor parameters.
    BoundedSnapshots = 24,
    /// Event blocks are stored as differences.
    CompactBlocks = 24,
    /// One table of rules for all starts; holds, enforced calendars, and the keys, delays and priorities of jobs.
    StartRules = 24,
    /// Scripts, a task's `env`, and the values of runs.
    Scripts = 24,
    /// Events in a list of triggers, and values from triggers, backfills and the previous result.
    TriggerValues = 24,
    /// The error of a rejected approval has the comment.
    RejectionComments = 24,
    /// An attempt that an older agent has no trace of is not repeated while its supervisor may run.
    UntracedAttempts = 24,
    /// `if_offline: skip` waits for an agent that may be restarting.
    AwaitedRestarts = 24,
    /// Hand-backs are recorded, a retry waits for a leased attempt that has timed out, and a job that was lost twice runs alone.
    LeaseRules = 24,
    /// A new cause of failures is reported while an incident is open.
    NewCauses = 24,
    /// Errors name the limit that the values of a call exceed, and say that a narrowed start has no host.
    StartRemedies = 24,
    /// The index of a task's executions names the records that have their parameters.
    IndexedParameters = 24,
    /// An incident stays open while a task's jobs alternate between failure and success.
    HeldRecoveries = 24,
    /// A run is cancelled if `if_offline: skip` has skipped all of its work.
    HostlessRuns = 24,
    /// An attempt on a host is overdue only when its supervisor has had the time to end it.
    TimeoutMargins = 24,
    /// A call that can overtake once the running executions of its task have ended is in no deadlock.
    DeferredOvertaking = 25,
    /// The error of an overdue reboot says that output may be missing.
    UnsentOutput = 25,
    /// The memory accounts count every collection that a tenant can fill.
    CompleteAccounts = 25,
    /// A decision reads a bounded amount of values, and all starts, retries and grants are metered.
    BoundedDecisions = 25,
    /// A task is rewound to the time of a clock correction, however much later its turn comes.
    GaplessRewinds = 25,
    /// Occurrences can be resolved, compaction snapshots have the ledger, and all missing occurrences open incidents.
    Verdicts = 25,
    /// A timed pause ends at its time, however much later that is recorded.
    PunctualPauses = 25,
    /// Defaults, titles and calls can refer to their run, and any text to its task's name.
    RunReferences = 25,
    /// Business days and dates, weekdays in calendars, and the zone of an `after` trigger.
    BusinessDays = 25,
    /// Joins by date, `wait` and `poll` steps, reruns, and deadlines that reach back.
    DateDependencies = 25,
    /// The usual duration of a workflow counts only the time in which one of its steps runs.
    BusyDurations = 25,
    /// A manual retry takes its turn and keeps its values, jobs can be corrected, and holds apply after a wait.
    RetryRules = 25,
    /// With `if_offline: fail`, an attempt on a host that is out of contact ends after its timeout.
    SilentTimeouts = 25,
    /// A restore ends the drains of nodes, and the steps of a new run wait no longer than their task would.
    FreshRestores = 25,
    /// An execution that waits for its turn also waits for a leased attempt that has timed out.
    AwaitedOverruns = 25,
    /// A condition, a matrix, a call or a parameter cannot read a value that was masked or cut.
    AlteredValues = 26,
    /// A task cannot get the name of another task of its tenant.
    UniqueNames = 26,
    /// An event fails if a task's filter has no value for it, is recorded as skipped by a paused task, and names both in its response.
    RecordedEvents = 26,
    /// A run records its date and whether it is extra, and an occurrence is repeated only on request.
    RunRoles = 26,
    /// The runs of a backfill take turns with the other executions of their task.
    BackfillTurns = 26,
    /// An occurrence that the misfire policy catches up waits for its turn, instead of being skipped for an overlap.
    CatchUpTurns = 26,
    /// A host for which a rollout has waited in vain has not begun, also if its first step would have run on it.
    UnbegunHosts = 26,
    /// An operator can skip a step, and a run fails if it keeps a skip whose cause is gone.
    StepSkips = 26,
    /// A bulk operation can tell running workflows from those whose open steps all wait.
    BlockedRunFilters = 26,
    /// A timer can be replaced on the condition that it is still pending.
    TimerChanges = 26,
    /// The cause of a program's failure includes its last line on standard error.
    ErrorLines = 26,
    /// Runs that wait, tasks that cannot run, cancelled runs, hosts that were left out and expiring things have incidents.
    ListedIncidents = 26,
    /// A failed run that is no occurrence can be resolved.
    ResolvedRuns = 26,
    /// Signing out of the dashboard ends the session.
    SignOuts = 26,
    /// The retry of a chain keeps all who have asked for its run.
    KeptRequesters = 26,
    /// API keys can be rotated, and are suspended with their user and after a restore or an import.
    KeySuspensions = 26,
    /// The days of a calendar can have names.
    DayNames = 26,
    /// Calendars, pools and notifications can have labels, and then reach only the tasks that have them.
    LabelledSettings = 26,
    /// An approval can ask for parameters.
    ApprovalParameters = 26,
    /// Scheduled backups can go to a bucket.
    BucketBackups = 26,
    /// Users can be invited.
    Invitations = 26,
    /// A resume can skip the occurrences of its pause.
    SkippingResumes = 26,
    /// A task can have built-in steps, a `delivery` for each step, and the other fields that were added with them.
    BuiltInSteps = 26,
    /// A run receives events while it is queued or its own event is undispatched, and a wait does not time out before
    /// they were matched.
    QueuedWaits = 26,
}

impl Capability {
    /// Whether a format version has it.
    #[must_use]
    pub const fn is_in(self, format: u8) -> bool {
        format >= self.since()
    }
}

/// Whether a node serves and fires in a format version. It only replays the data of older ones.
#[must_use]
pub const fn is_served(format: u8) -> bool {
    format >= escapement_base::codec::LAST_RELEASED
}
