//! Bugs that can be planted on purpose, to verify that the checker finds them.
//!
//! They exist only with the feature `planted`. Most are switches in the code that they break (see `planted`
//! in the domain). Some are in the disk, and one is an openraft default.

use std::fmt;
use std::str::FromStr;

use escapement_domain::planted::{Bug, Defect};

/// A bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
    /// A bug in the product code.
    Program(Bug),
    /// Likewise.
    Defect(Defect),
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
        ("waived-approval", Self::Defect(Defect::WaivedApproval)),
        ("shallow-join", Self::Defect(Defect::ShallowJoin)),
        ("counted-allowed-failure", Self::Defect(Defect::CountedAllowedFailure)),
        ("unfinished-success", Self::Defect(Defect::UnfinishedSuccess)),
        ("mixed-up-schedules", Self::Defect(Defect::MixedUpSchedules)),
        ("ignored-cut", Self::Defect(Defect::IgnoredCut)),
        ("backfilled-watermark", Self::Defect(Defect::BackfilledWatermark)),
        ("ignored-exclusion", Self::Defect(Defect::IgnoredExclusion)),
        ("uncompared-shards", Self::Defect(Defect::UncomparedShards)),
        ("forgotten-split", Self::Defect(Defect::ForgottenSplit)),
        ("skipped-clean-up", Self::Program(Bug::SkippedCleanUp)),
        ("skipped-finally", Self::Program(Bug::SkippedFinally)),
        ("uncancelled-call", Self::Program(Bug::UncancelledCall)),
        ("unshared-pool", Self::Program(Bug::UnsharedPool)),
        ("undetected-deadlock", Self::Program(Bug::UndetectedDeadlock)),
        ("forgotten-item-failure", Self::Program(Bug::ForgottenItemFailure)),
        ("repeated-item", Self::Program(Bug::RepeatedItem)),
        ("unrecorded-test-results", Self::Program(Bug::UnrecordedTestResults)),
        ("forgotten-quarantine", Self::Defect(Defect::ForgottenQuarantine)),
        ("steps-beyond-quota", Self::Program(Bug::StepsBeyondQuota)),
        ("leaked-account", Self::Defect(Defect::LeakedAccount)),
        ("ignored-memory-limit", Self::Defect(Defect::IgnoredMemoryLimit)),
        ("replaced-bound-attempt", Self::Program(Bug::ReplacedBoundAttempt)),
        ("overlapping-batches", Self::Program(Bug::OverlappingBatches)),
        ("ignored-failure-limit", Self::Program(Bug::IgnoredFailureLimit)),
        ("late-kill", Self::Program(Bug::LateKill)),
        ("skipped-chunk", Self::Program(Bug::SkippedChunk)),
        ("served-clone", Self::Program(Bug::ServedClone)),
        ("resent-attempt", Self::Program(Bug::ResentAttempt)),
        ("skipped-restart", Self::Defect(Defect::SkippedRestart)),
        ("hostless-success", Self::Defect(Defect::HostlessSuccess)),
        ("done-failure", Self::Defect(Defect::DoneFailure)),
        ("forgotten-misfire", Self::Defect(Defect::ForgottenMisfire)),
        ("excused-skip", Self::Defect(Defect::ExcusedSkip)),
        ("forgotten-problem", Self::Defect(Defect::ForgottenProblem)),
        ("tolerated-stuck-run", Self::Defect(Defect::ToleratedStuckRun)),
        ("shortened-drain", Self::Defect(Defect::ShortenedDrain)),
        ("forgotten-cause", Self::Defect(Defect::ForgottenCause)),
        ("ignored-new-case", Self::Defect(Defect::IgnoredNewCase)),
        ("unheld-recovery", Self::Defect(Defect::UnheldRecovery)),
        ("early-node-incident", Self::Defect(Defect::EarlyNodeIncident)),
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
        ("truncated-bulk-operation", Self::Defect(Defect::TruncatedBulkOperation)),
        ("batches-by-step", Self::Defect(Defect::BatchesByStep)),
        ("postponed-failed-host", Self::Defect(Defect::PostponedFailedHost)),
        ("scattered-workspace", Self::Defect(Defect::ScatteredWorkspace)),
        ("repeated-reboot", Self::Defect(Defect::RepeatedReboot)),
        ("forgotten-commit", Self::Defect(Defect::ForgottenCommit)),
        ("forgetful-upgrade", Self::Defect(Defect::ForgetfulUpgrade)),
        ("unrecorded-skip", Self::Defect(Defect::UnrecordedSkip)),
        ("ignored-filter-error", Self::Defect(Defect::IgnoredFilterError)),
        ("unrecorded-paused-event", Self::Defect(Defect::UnrecordedPausedEvent)),
        ("overlapping-call", Self::Defect(Defect::OverlappingCall)),
        ("ignored-hold", Self::Defect(Defect::IgnoredHold)),
        ("shared-name", Self::Defect(Defect::SharedName)),
        ("shared-member", Self::Defect(Defect::SharedMember)),
        ("early-silent-timeout", Self::Defect(Defect::EarlySilentTimeout)),
        ("unheld-retry", Self::Defect(Defect::UnheldRetry)),
        ("ignored-listed-after", Self::Defect(Defect::IgnoredListedAfter)),
        ("unchecked-approval", Self::Defect(Defect::UncheckedApproval)),
        ("overlapping-retry", Self::Defect(Defect::OverlappingRetry)),
        ("overlapping-loads", Self::Defect(Defect::OverlappingLoads)),
        ("ignored-calendar", Self::Defect(Defect::IgnoredCalendar)),
        ("shared-suspect", Self::Defect(Defect::SharedSuspect)),
        ("withheld-offer", Self::Defect(Defect::WithheldOffer)),
        ("hasty-retry", Self::Defect(Defect::HastyRetry)),
        ("ignored-job-key", Self::Defect(Defect::IgnoredJobKey)),
        ("repeated-catch-up", Self::Defect(Defect::RepeatedCatchUp)),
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
        escapement_domain::planted::plant(bug);
        Defect::plant(if let Some(Plant::Defect(defect)) = self.0 { Some(defect) } else { None });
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
