//! Bugs that can be injected to prove that the simulation detects them.
//!
//! They require the feature `planted`, which release builds do not enable; without it, [`Bug::is_planted`] is
//! `false` at compile time. With it, a bug is active on the thread that called `Bug::plant`, which the product
//! itself never calls.

/// A bug in the product code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// An occurrence that was settled before fires again when it is proposed again.
    RepeatedOccurrence,
    /// Grants depend on the iteration order of a hash map.
    HashOrder,
    /// A duplicate command is applied again.
    ForgottenCommand,
    /// A restored snapshot lacks the executions in flight.
    ForgetfulSnapshot,
    /// The wheel loses a timer when it moves a slot down a level.
    DroppedTimer,
    /// A new leader fills its wheel from now on, not from the last settled instant.
    WheelFromNow,
    /// A worker keeps running attempts after its lease has ended.
    IgnoredLease,
    /// A leader that was deposed keeps renewing leases.
    DeposedLeader,
    /// The checkpoint written before the Raft log is purged lacks the blocks of the event log.
    LostBlocks,
    /// A leader stamps although its clock is off.
    WildClock,
    /// Some steps of chains are never decided.
    ForgottenStep,
    /// A read is served from the local node's state, however stale it is.
    StaleRead,
    /// Data read from disk is trusted without verifying its checksum.
    UncheckedChecksum,
    /// An execution is granted again however many of its attempts were lost.
    UnlimitedLosses,
    /// An incident that opens while its predecessor's end is unsent is never reported.
    SwallowedReopening,
    /// The end of an incident is sent only to the first channel.
    UnclosedEscalation,
    /// An incident does not escalate while a message is being delivered.
    EscalationAwaitsDelivery,
    /// Messages are sent during quiet hours.
    IgnoredQuietHours,
    /// Every delivery attempt gives its message a new id.
    FreshMessageIds,
    /// The deadline of an execution is forgotten when the execution fails.
    ForgottenDeadline,
    /// Each ping of a monitor adds a period to its deadline.
    PingCountsAhead,
    /// A monitor's period does not count from the last ping.
    FixedPeriod,
    /// A monitor's run has no deadline.
    EndlessRun,
    /// A repeated start of a monitor's run is rejected.
    RefusedPing,
    /// A step of a workflow starts when its first need has ended.
    EarlyStep,
    /// A step with `when: always` runs although an approval before it was not granted.
    BypassedApproval,
    /// A step with `when: always` is skipped after its run was cancelled.
    SkippedCleanUp,
    /// A run succeeds although an item of a matrix failed.
    ForgottenItemFailure,
    /// A retried run repeats the items that succeeded.
    RepeatedItem,
    /// An attempt that is bound to its host is revoked when the host is silent.
    ReplacedBoundAttempt,
    /// A batch of hosts starts before the previous one has ended.
    OverlappingBatches,
    /// Hosts start although `stop_after_failures` is reached.
    IgnoredFailureLimit,
    /// A supervisor keeps an attempt running long after `lost_after`.
    LateKill,
    /// An agent skips a chunk of output when it continues an upload.
    SkippedChunk,
    /// The cluster fires an occurrence that it has lent.
    FiredLentOccurrence,
    /// An agent starts a lent occurrence without writing that to its ledger.
    UnjournaledLentStart,
    /// The occurrences that passed while a loan was being returned never fire.
    DroppedReturnedOccurrence,
    /// A cancelled timer stays pending.
    KeptCancelledTimer,
    /// A replaced timer stays pending in place of the new one.
    KeptReplacedTimer,
    /// Replacing a timer postpones it beyond `max_delay`.
    EndlessDebounce,
    /// Renewing a rate forgets starts that are still within its period.
    ForgottenStarts,
    /// The end of one attempt frees all slots of its key.
    FreedKey,
    /// The source of a move keeps firing after the handover.
    SourceKeepsFiring,
    /// Steps of workflows start although their tenant is at its quota of open executions.
    StepsBeyondQuota,
    /// The cluster serves every instance of an agent.
    ServedClone,
    /// The order of an accepted attempt is sent again.
    ResentAttempt,
    /// A host that cannot start work is offered attempts.
    IgnoredObstacle,
    /// A run that is open on one host makes all hosts skip the next occurrence.
    HostBlocksOthers,
    /// A host decides lent occurrences by its wall clock, even right after a jump.
    FollowedClockJump,
    /// The cluster leaves `timeout` to the host.
    UnenforcedTimeout,
    /// A host starts lent occurrences from a copy of its ledger.
    TrustedLedgerCopy,
    /// A busy host reports no lent start while it has results of other attempts to report.
    StarvedLoanReport,
    /// The jobs in a task's backlog outlive its deletion.
    ForgottenBacklog,
    /// A `finally` step is skipped after an approval that was not granted.
    SkippedFinally,
    /// The cancellation of a step does not reach the execution that it called.
    UncancelledCall,
    /// A called execution waits for a pool that its caller holds.
    UnsharedPool,
    /// Runs that wait for each other do so for ever.
    UndetectedDeadlock,
    /// The test results of an attempt that is not retried are not recorded.
    UnrecordedTestResults,
    /// An execution that has ended stays in its tenant's memory account.
    LeakedAccount,
    /// A tenant at its memory limit accepts new work.
    IgnoredMemoryLimit,
    /// Adopting a format forgets the responses that were remembered under the one before.
    ForgetfulUpgrade,
    /// A start that the overlap policy drops leaves no record.
    UnrecordedSkip,
    /// A call runs beside its task, whatever the overlap policy is.
    OverlappingCall,
    /// The executions of a held task begin.
    IgnoredHold,
    /// Executions begin while an enforced calendar forbids them.
    IgnoredCalendar,
    /// A start does not join the job that waits with its key.
    IgnoredJobKey,
    /// A catch-up is accepted although another has started since it was planned.
    RepeatedCatchUp,
    /// Every instant of a backfill gets the values of the first one's schedule.
    MixedUpSchedules,
    /// The result of a backfill moves its task's watermarks.
    BackfilledWatermark,
    /// A watermark stays where it was if its value was cut.
    IgnoredCut,
    /// The steps that share a workspace run on any host.
    ScatteredWorkspace,
    /// The next batch of a rollout begins when the one before has ended its first step.
    BatchesByStep,
    /// The retry of a rollout takes the other hosts before those that failed.
    PostponedFailedHost,
    /// A retry in a new workspace resolves the ref again.
    ForgottenCommit,
    /// A join passes every approval that was not granted.
    WaivedApproval,
    /// A join looks only at the steps that it needs directly.
    ShallowJoin,
    /// An allowed failure fails its run.
    CountedAllowedFailure,
    /// A matrix keeps the combinations that its step excludes.
    IgnoredExclusion,
    /// A step that reboots its host is repeated although it may have done so.
    RepeatedReboot,
    /// `if_offline: skip` applies to an agent that is only restarting.
    SkippedRestart,
    /// The end of one agent's drain also ends those that last longer.
    ShortenedDrain,
    /// A node has an incident as soon as it loses its lease.
    EarlyNodeIncident,
    /// A job that was lost twice shares its worker with others.
    SharedSuspect,
    /// A job that was handed back waits for its delay, although another worker asks for work.
    WithheldOffer,
    /// The retry of a leased attempt begins at its timeout, while it may still run.
    HastyRetry,
    /// A new cause that waits for its message is forgotten when its incident ends.
    ForgottenCause,
    /// A bulk operation completes with its first batch.
    TruncatedBulkOperation,
    /// A shard succeeds although it has divided another list than the others.
    UncomparedShards,
    /// The retry of a run keeps shards, but not what they have agreed on.
    ForgottenSplit,
    /// An update of a task drops its quarantines.
    ForgottenQuarantine,
    /// A newly failing test case is not reported if the error of its run is known.
    IgnoredNewCase,
    /// Every successful job ends the incident of a partial outage.
    UnheldRecovery,
    /// A run succeeds although all of its hosts were skipped.
    HostlessSuccess,
    /// The ledger counts a failed execution as done.
    DoneFailure,
    /// A later success hides the earlier problems of a task that is rarely due.
    ForgottenProblem,
    /// An occurrence that is skipped behind a run that never started is no problem.
    ToleratedStuckRun,
    /// The ledger leaves out the occurrences that misfired.
    ForgottenMisfire,
    /// The ledger excuses every skipped occurrence.
    ExcusedSkip,
    /// A join or a wait takes the latest success, whatever its date is.
    StaleOutcome,
    /// Each further success of a predecessor runs a join again.
    RepeatedDate,
    /// A rerun starts all of its tasks at once.
    UnorderedRerun,
    /// Any event with its name ends a wait.
    UnfilteredWait,
    /// An event is matched against only the first of the waits for its name.
    OverlookedWait,
    /// A manual retry runs beside its task, whatever the overlap policy is.
    OverlappingRetry,
    /// Queued runs with a watermark all start when their task begins to allow overlap.
    OverlappingLoads,
    /// A run goes on after an approval, whatever holds its task.
    UncheckedApproval,
    /// The automatic retries of a held task run.
    UnheldRetry,
    /// Two holders of a pool get the same member.
    SharedMember,
    /// An attempt on a silent host is given up before its timeout.
    EarlySilentTimeout,
    /// A task gets a name that another task has.
    SharedName,
    /// An event for which a filter has no value does not match.
    IgnoredFilterError,
    /// An event for a paused task leaves no record.
    UnrecordedPausedEvent,
    /// A run does not record its date, so a change of its task gives it another.
    UnrecordedDate,
    /// An extra run counts like a regular one.
    CountedExtraRun,
    /// An `after` in a list of triggers starts nothing.
    IgnoredListedAfter,
    /// A request is accepted although another one has claimed its occurrence meanwhile.
    IgnoredClaim,
    /// A rerun runs with the defaults.
    ForgottenValues,
    /// A corrected run keeps a skip whose cause is gone, and succeeds without that step.
    UnfinishedSuccess,
    /// Disabling a user misses the API keys that their keys have created.
    OverlookedKey,
    /// The replaced secret of an API key stays valid after its overlap.
    EndlessOverlap,
    /// The replaced secret of an API key stays valid after its holder is disabled.
    SurvivingSecret,
    /// In an approval, an API key counts only as the holders of its current secret.
    ForgottenHolder,
    /// The user who retries a chain replaces those who have asked for it before.
    ForgottenRequesters,
    /// The link of an invited user signs in again.
    ReusedLink,
    /// A pool or a calendar gets labels that a task which uses it lacks.
    UncheckedLabels,
}

impl Bug {
    /// Activates a bug for this thread, or clears it.
    #[cfg(feature = "planted")]
    pub fn plant(bug: Option<Self>) {
        PLANTED.set(bug);
    }

    /// Whether any bug is active.
    #[must_use]
    pub fn is_any_planted() -> bool {
        cfg_select! {
            feature = "planted" => PLANTED.get().is_some(),
            _ => false,
        }
    }

    /// Whether it is active: never, in a build without the feature.
    #[must_use]
    pub fn is_planted(self) -> bool {
        cfg_select! {
            feature = "planted" => PLANTED.get() == Some(self),
            _ => false,
        }
    }
}

#[cfg(feature = "planted")]
std::thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}
