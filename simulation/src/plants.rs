//! Bugs that can be planted on purpose, to verify that the checker finds them.
//!
//! They exist only with the feature `planted`. Most are switches in the code that they break (see `planted`
//! in the domain). Some are in the disk, and one is an openraft default.

use std::fmt;
use std::str::FromStr;

use escapement_base::planted::Bug;

/// A bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
    /// A bug in the product code.
    Program(Bug),
    /// A disk reports entries as synced before they are.
    EarlyAcknowledgement,
    /// A disk acknowledges votes that it never wrote.
    ForgottenVotes,
    /// A node keeps running after a failed sync.
    IgnoredSync,
    /// A restarted leader campaigns at once even if it has lost data, which is openraft's default.
    LeaderRestore,
    /// A node treats damage to its log as a torn write.
    IgnoredDamage,
}

impl Plant {
    /// Every bug, with its command-line name.
    pub const ALL: [(&str, Self); 110] = [
        ("repeated-occurrence", Self::Program(Bug::RepeatedOccurrence)),
        ("early-acknowledgement", Self::EarlyAcknowledgement),
        ("deposed-leader", Self::Program(Bug::DeposedLeader)),
        ("ignored-lease", Self::Program(Bug::IgnoredLease)),
        ("dropped-timer", Self::Program(Bug::DroppedTimer)),
        ("forgetful-snapshot", Self::Program(Bug::ForgetfulSnapshot)),
        ("forgotten-votes", Self::ForgottenVotes),
        ("wheel-from-now", Self::Program(Bug::WheelFromNow)),
        ("hash-order", Self::Program(Bug::HashOrder)),
        ("forgotten-command", Self::Program(Bug::ForgottenCommand)),
        ("lost-blocks", Self::Program(Bug::LostBlocks)),
        ("leader-restore", Self::LeaderRestore),
        ("wild-clock", Self::Program(Bug::WildClock)),
        ("forgotten-step", Self::Program(Bug::ForgottenStep)),
        ("unlimited-losses", Self::Program(Bug::UnlimitedLosses)),
        ("forgotten-deadline", Self::Program(Bug::ForgottenDeadline)),
        ("stale-read", Self::Program(Bug::StaleRead)),
        ("unchecked-checksum", Self::Program(Bug::UncheckedChecksum)),
        ("ignored-sync", Self::IgnoredSync),
        ("swallowed-reopening", Self::Program(Bug::SwallowedReopening)),
        ("unclosed-escalation", Self::Program(Bug::UnclosedEscalation)),
        ("escalation-awaits-delivery", Self::Program(Bug::EscalationAwaitsDelivery)),
        ("ignored-quiet-hours", Self::Program(Bug::IgnoredQuietHours)),
        ("fresh-message-ids", Self::Program(Bug::FreshMessageIds)),
        ("ignored-damage", Self::IgnoredDamage),
        ("early-step", Self::Program(Bug::EarlyStep)),
        ("bypassed-approval", Self::Program(Bug::BypassedApproval)),
        ("waived-approval", Self::Program(Bug::WaivedApproval)),
        ("shallow-join", Self::Program(Bug::ShallowJoin)),
        ("counted-allowed-failure", Self::Program(Bug::CountedAllowedFailure)),
        ("unfinished-success", Self::Program(Bug::UnfinishedSuccess)),
        ("mixed-up-schedules", Self::Program(Bug::MixedUpSchedules)),
        ("ignored-cut", Self::Program(Bug::IgnoredCut)),
        ("backfilled-watermark", Self::Program(Bug::BackfilledWatermark)),
        ("ignored-exclusion", Self::Program(Bug::IgnoredExclusion)),
        ("uncompared-shards", Self::Program(Bug::UncomparedShards)),
        ("forgotten-split", Self::Program(Bug::ForgottenSplit)),
        ("skipped-clean-up", Self::Program(Bug::SkippedCleanUp)),
        ("skipped-finally", Self::Program(Bug::SkippedFinally)),
        ("uncancelled-call", Self::Program(Bug::UncancelledCall)),
        ("unshared-pool", Self::Program(Bug::UnsharedPool)),
        ("undetected-deadlock", Self::Program(Bug::UndetectedDeadlock)),
        ("forgotten-item-failure", Self::Program(Bug::ForgottenItemFailure)),
        ("repeated-item", Self::Program(Bug::RepeatedItem)),
        ("unrecorded-test-results", Self::Program(Bug::UnrecordedTestResults)),
        ("forgotten-quarantine", Self::Program(Bug::ForgottenQuarantine)),
        ("steps-beyond-quota", Self::Program(Bug::StepsBeyondQuota)),
        ("leaked-account", Self::Program(Bug::LeakedAccount)),
        ("ignored-memory-limit", Self::Program(Bug::IgnoredMemoryLimit)),
        ("replaced-bound-attempt", Self::Program(Bug::ReplacedBoundAttempt)),
        ("overlapping-batches", Self::Program(Bug::OverlappingBatches)),
        ("ignored-failure-limit", Self::Program(Bug::IgnoredFailureLimit)),
        ("late-kill", Self::Program(Bug::LateKill)),
        ("skipped-chunk", Self::Program(Bug::SkippedChunk)),
        ("served-clone", Self::Program(Bug::ServedClone)),
        ("resent-attempt", Self::Program(Bug::ResentAttempt)),
        ("skipped-restart", Self::Program(Bug::SkippedRestart)),
        ("hostless-success", Self::Program(Bug::HostlessSuccess)),
        ("done-failure", Self::Program(Bug::DoneFailure)),
        ("forgotten-misfire", Self::Program(Bug::ForgottenMisfire)),
        ("excused-skip", Self::Program(Bug::ExcusedSkip)),
        ("forgotten-problem", Self::Program(Bug::ForgottenProblem)),
        ("tolerated-stuck-run", Self::Program(Bug::ToleratedStuckRun)),
        ("shortened-drain", Self::Program(Bug::ShortenedDrain)),
        ("forgotten-cause", Self::Program(Bug::ForgottenCause)),
        ("ignored-new-case", Self::Program(Bug::IgnoredNewCase)),
        ("unheld-recovery", Self::Program(Bug::UnheldRecovery)),
        ("early-node-incident", Self::Program(Bug::EarlyNodeIncident)),
        ("ignored-obstacle", Self::Program(Bug::IgnoredObstacle)),
        ("host-blocks-others", Self::Program(Bug::HostBlocksOthers)),
        ("unenforced-timeout", Self::Program(Bug::UnenforcedTimeout)),
        ("followed-clock-jump", Self::Program(Bug::FollowedClockJump)),
        ("trusted-ledger-copy", Self::Program(Bug::TrustedLedgerCopy)),
        ("starved-loan-report", Self::Program(Bug::StarvedLoanReport)),
        ("fired-lent-occurrence", Self::Program(Bug::FiredLentOccurrence)),
        ("unjournaled-lent-start", Self::Program(Bug::UnjournaledLentStart)),
        ("dropped-returned-occurrence", Self::Program(Bug::DroppedReturnedOccurrence)),
        ("forgotten-backlog", Self::Program(Bug::ForgottenBacklog)),
        ("kept-cancelled-timer", Self::Program(Bug::KeptCancelledTimer)),
        ("kept-replaced-timer", Self::Program(Bug::KeptReplacedTimer)),
        ("endless-debounce", Self::Program(Bug::EndlessDebounce)),
        ("forgotten-starts", Self::Program(Bug::ForgottenStarts)),
        ("freed-key", Self::Program(Bug::FreedKey)),
        ("source-keeps-firing", Self::Program(Bug::SourceKeepsFiring)),
        ("truncated-bulk-operation", Self::Program(Bug::TruncatedBulkOperation)),
        ("batches-by-step", Self::Program(Bug::BatchesByStep)),
        ("postponed-failed-host", Self::Program(Bug::PostponedFailedHost)),
        ("scattered-workspace", Self::Program(Bug::ScatteredWorkspace)),
        ("repeated-reboot", Self::Program(Bug::RepeatedReboot)),
        ("forgotten-commit", Self::Program(Bug::ForgottenCommit)),
        ("forgetful-upgrade", Self::Program(Bug::ForgetfulUpgrade)),
        ("unrecorded-skip", Self::Program(Bug::UnrecordedSkip)),
        ("ignored-filter-error", Self::Program(Bug::IgnoredFilterError)),
        ("unrecorded-paused-event", Self::Program(Bug::UnrecordedPausedEvent)),
        ("overlapping-call", Self::Program(Bug::OverlappingCall)),
        ("ignored-hold", Self::Program(Bug::IgnoredHold)),
        ("shared-name", Self::Program(Bug::SharedName)),
        ("shared-member", Self::Program(Bug::SharedMember)),
        ("early-silent-timeout", Self::Program(Bug::EarlySilentTimeout)),
        ("unheld-retry", Self::Program(Bug::UnheldRetry)),
        ("ignored-listed-after", Self::Program(Bug::IgnoredListedAfter)),
        ("unchecked-approval", Self::Program(Bug::UncheckedApproval)),
        ("overlapping-retry", Self::Program(Bug::OverlappingRetry)),
        ("overlapping-loads", Self::Program(Bug::OverlappingLoads)),
        ("ignored-calendar", Self::Program(Bug::IgnoredCalendar)),
        ("shared-suspect", Self::Program(Bug::SharedSuspect)),
        ("withheld-offer", Self::Program(Bug::WithheldOffer)),
        ("hasty-retry", Self::Program(Bug::HastyRetry)),
        ("ignored-job-key", Self::Program(Bug::IgnoredJobKey)),
        ("repeated-catch-up", Self::Program(Bug::RepeatedCatchUp)),
    ];
}

impl fmt::Display for Plant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::ALL.into_iter().find(|(_, plant)| plant == self).map_or("", |(name, _)| name);
        formatter.write_str(name)
    }
}

impl FromStr for Plant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let known = || Self::ALL.map(|(name, _)| name).join(", ");
        let found = Self::ALL.into_iter().find(|(name, _)| *name == text);
        found
            .map(|(_, plant)| plant)
            .ok_or_else(|| format!("unknown bug `{text}`; expected one of: {}", known()))
    }
}

/// The bug of a run, if it has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted(Option<Plant>);

impl Planted {
    /// No bug.
    pub const NOTHING: Self = Self(None);

    /// Selects a bug. Returns `None` in a build without the feature.
    #[must_use]
    pub fn with(plant: Plant) -> Option<Self> {
        cfg!(feature = "planted").then_some(Self(Some(plant)))
    }

    /// Enables or disables the product bug for this thread.
    #[cfg(feature = "planted")]
    pub(crate) fn plant(self) {
        let bug = match self.0 {
            Some(Plant::Program(bug)) => Some(bug),
            _ => None,
        };
        Bug::plant(bug);
    }

    /// Enables the bug in a disk.
    #[cfg(feature = "planted")]
    pub(crate) fn plant_in_disk(self, disk: &escapement_raft::MemoryDisk) {
        use escapement_raft::DiskBug;
        let bug = match self.0 {
            Some(Plant::EarlyAcknowledgement) => DiskBug::EarlyAcknowledgement,
            Some(Plant::ForgottenVotes) => DiskBug::ForgottenVotes,
            Some(Plant::IgnoredSync) => DiskBug::IgnoredSync,
            Some(Plant::IgnoredDamage) => DiskBug::IgnoredDamage,
            _ => return,
        };
        disk.plant(bug);
    }

    /// Enables the bug in the Raft options.
    #[cfg(feature = "planted")]
    pub(crate) fn plant_in_options(self, options: &mut escapement_raft::Options) {
        options.leader_restore = self.0 == Some(Plant::LeaderRestore);
    }

    /// Does nothing in a build that has no bugs.
    #[cfg(not(feature = "planted"))]
    pub(crate) fn plant(self) {}

    /// Does nothing in a build that has no bugs.
    #[cfg(not(feature = "planted"))]
    pub(crate) fn plant_in_disk(self, _: &escapement_raft::MemoryDisk) {}

    /// Does nothing in a build that has no bugs.
    #[cfg(not(feature = "planted"))]
    pub(crate) fn plant_in_options(self, _: &mut escapement_raft::Options) {}
}
