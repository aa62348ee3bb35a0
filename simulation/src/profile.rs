//! Fault profiles, and the time bounds that the invariants use.

use std::fmt;
use std::str::FromStr;

use escapement_base::timestamp::Span;

/// The mix of faults in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// No faults, so any lateness is a bug.
    Calm,
    /// All kinds of fault.
    Storm,
    /// Disks tear writes, flip bits, fail, fill up, stall and are lost.
    Disk,
    /// Clocks drift and jump.
    Clock,
    /// Members are added and removed.
    Membership,
    /// Many tasks are due at the same times.
    Herd,
    /// All clocks run ahead together for a while, and are then corrected.
    Ahead,
    /// Nodes are cut off for longer than a lease, while they run long jobs.
    Partition,
    /// Raft logs and snapshots are damaged, one after the other.
    Damage,
    /// All kinds of fault, while failing tasks are reported to receivers that break, too.
    Notifications,
    /// All kinds of fault, while workflows are run, approved, cancelled and retried.
    Workflows,
    /// All kinds of fault, while tasks run on agents whose hosts have faults of their own.
    Agents,
    /// All kinds of fault, while hosts run lent occurrences, and their loans are recalled and returned.
    Offline,
    /// All kinds of fault, while timers are set, replaced and cancelled, and run under rates and limits per key.
    Timers,
    /// All kinds of fault in two clusters and on their link, while tenants move back and forth.
    Shards,
    /// All kinds of fault, while the nodes are upgraded under jobs, workflows and timers.
    Upgrade,
    /// All kinds of fault, while work starts in every way under holds, enforced calendars and quotas.
    Starts,
    /// All kinds of fault, while rarely due work fails, waits and is missed, with outages of hours and days in between.
    Problems,
}

impl Profile {
    /// Every profile.
    pub const ALL: [Self; 18] = [
        Self::Calm,
        Self::Storm,
        Self::Disk,
        Self::Clock,
        Self::Membership,
        Self::Herd,
        Self::Ahead,
        Self::Partition,
        Self::Damage,
        Self::Notifications,
        Self::Workflows,
        Self::Agents,
        Self::Offline,
        Self::Timers,
        Self::Shards,
        Self::Upgrade,
        Self::Starts,
        Self::Problems,
    ];

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Calm => "calm",
            Self::Storm => "storm",
            Self::Disk => "disk",
            Self::Clock => "clock",
            Self::Membership => "membership",
            Self::Herd => "herd",
            Self::Ahead => "ahead",
            Self::Partition => "partition",
            Self::Damage => "damage",
            Self::Notifications => "notifications",
            Self::Workflows => "workflows",
            Self::Agents => "agents",
            Self::Offline => "offline",
            Self::Timers => "timers",
            Self::Shards => "shards",
            Self::Upgrade => "upgrade",
            Self::Starts => "starts",
            Self::Problems => "problems",
        }
    }

    /// Whether it has hosts with agents.
    pub(crate) fn has_agents(self) -> bool {
        matches!(self, Self::Agents | Self::Offline)
    }

    /// Whether it has the clients of workflows.
    pub(crate) fn has_workflows(self) -> bool {
        matches!(self, Self::Workflows | Self::Upgrade)
    }

    /// Whether it has the clients of timers.
    pub(crate) fn has_timers(self) -> bool {
        matches!(self, Self::Timers | Self::Upgrade)
    }

    /// The default profile of a seed.
    #[must_use]
    pub fn of_seed(seed: u64) -> Self {
        if seed % 16 == 13 {
            return Self::Notifications;
        }
        if seed % 16 == 14 {
            return Self::Workflows;
        }
        [
            Self::Storm,
            Self::Disk,
            Self::Clock,
            Self::Membership,
            Self::Herd,
            Self::Storm,
            Self::Disk,
            Self::Calm,
        ][(seed % 8) as usize]
    }

    /// The profile's settings, with an optional active duration in ms.
    #[must_use]
    pub fn settings_for(self, active_ms: Option<u64>) -> Settings {
        let settings = self.settings();
        Settings { active_ms: active_ms.unwrap_or(settings.active_ms), ..settings }
    }

    /// The profile's settings.
    #[must_use]
    pub fn settings(self) -> Settings {
        let storm = Settings {
            profile: self,
            active_ms: 120_000,
            clients: 4,
            fault_gap_ms: 4_500,
            faults: FaultWeights {
                crash: 6,
                stop: 1,
                freeze: 3,
                cut: 4,
                weather: 3,
                clock: 2,
                disk: 3,
                members: 1,
                power: 1,
            },
            aligned: false,
            pause_ms: 700,
        };
        match self {
            Self::Calm | Self::Ahead => Settings { fault_gap_ms: 0, ..storm },
            Self::Storm => storm,
            Self::Shards => Settings { clients: 0, fault_gap_ms: 12_000, ..storm },
            Self::Timers => Settings { clients: 0, ..storm },
            Self::Notifications
            | Self::Agents
            | Self::Offline
            | Self::Upgrade
            | Self::Starts
            | Self::Problems => Settings { clients: 0, fault_gap_ms: 9_000, ..storm },
            Self::Workflows => Settings { clients: 1, fault_gap_ms: 9_000, ..storm },
            Self::Disk => Settings {
                faults: FaultWeights {
                    crash: 4,
                    cut: 2,
                    weather: 1,
                    disk: 9,
                    power: 1,
                    ..FaultWeights::default()
                },
                ..storm
            },
            Self::Clock => Settings {
                faults: FaultWeights {
                    crash: 4,
                    stop: 1,
                    freeze: 2,
                    cut: 1,
                    weather: 0,
                    clock: 10,
                    disk: 0,
                    members: 0,
                    power: 1,
                },
                ..storm
            },
            Self::Membership => Settings {
                faults: FaultWeights {
                    crash: 4,
                    stop: 2,
                    freeze: 1,
                    cut: 3,
                    weather: 1,
                    clock: 0,
                    disk: 1,
                    members: 9,
                    power: 1,
                },
                ..storm
            },
            Self::Partition => Settings {
                fault_gap_ms: 12_000,
                faults: FaultWeights { cut: 1, ..FaultWeights::default() },
                ..storm
            },
            Self::Damage => Settings {
                faults: FaultWeights { crash: 1, cut: 1, disk: 8, ..FaultWeights::default() },
                ..storm
            },
            Self::Herd => {
                Settings { aligned: true, clients: 3, fault_gap_ms: 6_000, pause_ms: 1_200, ..storm }
            }
        }
    }
}

impl Settings {
    /// Whether any clock jumps.
    #[must_use]
    pub fn clocks_jump(&self) -> bool {
        self.fault_gap_ms > 0 && self.faults.clock > 0
    }

    /// How far all clocks run ahead together in the middle of the run, in ms.
    #[must_use]
    pub fn ahead_ms(&self) -> u64 {
        if self.profile == Profile::Ahead { 6 * 3_600_000 } else { 0 }
    }

    /// The maximum error of a timestamp, in ms.
    #[must_use]
    pub fn skew_ms(&self) -> i64 {
        if self.clocks_jump() { SKEW_MS } else { SYNCED_SKEW_MS }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl FromStr for Profile {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|profile| profile.name() == text).ok_or_else(|| {
            format!("unknown profile `{text}`; expected one of: {}", Self::ALL.map(Self::name).join(", "))
        })
    }
}

/// The settings of a profile.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Which profile.
    pub profile: Profile,
    /// How long clients and faults are active, in ms.
    pub active_ms: u64,
    /// The number of clients.
    pub clients: u64,
    /// The mean time between two faults, in ms; 0 for none.
    pub fault_gap_ms: u64,
    /// The relative frequency of each kind of fault.
    pub faults: FaultWeights,
    /// Whether schedules fall due together.
    pub aligned: bool,
    /// The mean pause between a client's requests, in ms.
    pub pause_ms: u64,
}

/// Weights of the kinds of faults.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultWeights {
    /// A node crashes and restarts.
    pub crash: u64,
    /// A node shuts down gracefully and restarts.
    pub stop: u64,
    /// A node freezes for a while.
    pub freeze: u64,
    /// Links are cut.
    pub cut: u64,
    /// The network delays, drops and duplicates messages.
    pub weather: u64,
    /// A clock jumps.
    pub clock: u64,
    /// A disk fault of some kind.
    pub disk: u64,
    /// A member is added or removed, or leadership is transferred.
    pub members: u64,
    /// All nodes crash at once.
    pub power: u64,
}

/// The duration of a lease, in ms.
pub const LEASE_MS: u64 = escapement_actors::worker::LEASE.as_millis() as u64;
/// The maximum error of a timestamp, in ms: twice a leader's tolerance (at its start and at a jump), plus
/// drift.
pub const SKEW_MS: i64 = 2_500;
/// The same without clock jumps, in ms: the residual error of a time service, plus drift.
const SYNCED_SKEW_MS: i64 = 200;
/// Maximum lateness of settling an occurrence with no fault active, in ms.
pub const LATENESS_MS: i64 = 2_500;
/// Maximum lateness of settling an occurrence while a majority is healthy and connected, in ms.
pub const LATENESS_WITH_QUORUM_MS: i64 = 15_000;
/// How long a run may wait to start before it must be in the list of problems.
pub const STARTED_WITHIN: Span = Span::minutes(15);
/// The tolerance of the bounds of that list: the time of a request, and the error of a clock.
pub const LISTED_SLACK: Span = Span::seconds(10);
/// How soon a cancelled attempt must stop with no fault active, in ms.
pub const STOPPED_WITHIN_MS: u64 = 1_000;
/// Recovery time after a fault, in ms: an election, a full lease, and catching up.
pub const RECOVERY_MS: u64 = 9_000;
/// How soon after healing all due occurrences must be settled, in ms.
pub const SETTLED_WITHIN_MS: u64 = 30_000;
/// How soon after the final pause all executions must have ended, in ms. The time of executions that must run
/// in sequence is added, and so is the time in which all slots are busy with queued work.
pub const DRAINED_WITHIN_MS: u64 = 120_000;
