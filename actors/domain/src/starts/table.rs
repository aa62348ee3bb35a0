//! What each rule does to each way of starting a task. The decisions read this table, and the manual prints it.

/// Declares an enum together with the list of its variants, so that the list cannot lack one.
macro_rules! listed {
    ($(#[$description:meta])* $name:ident { $($(#[$variant_description:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$description])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_description])* $variant,)*
        }

        impl $name {
            /// Every variant.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The name in the manual.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

listed! {
    /// The cause of a start.
    StartSource {
        /// An occurrence of a schedule, which may have been moved.
        Schedule = "schedule",
        /// A request for one execution.
        Manual = "manual start",
        /// A request for many jobs.
        Bulk = "bulk start",
        /// A manual retry of an execution or a run.
        Retry = "manual retry",
        /// A published event.
        Event = "event",
        /// A timer that is due.
        Timer = "timer",
        /// A step that calls the task.
        Call = "call",
        /// The end of a task that it runs after.
        Chain = "chain",
        /// An instant of a backfill. The request for a backfill is checked like a manual retry.
        Backfill = "backfill",
        /// An occurrence that `undo` catches up.
        CatchUp = "undo --backfill",
    }
}

listed! {
    /// A condition that can stand in the way of a start. They are checked in this order.
    Rule {
        /// The task is paused without a hold, or has reached `max_runs`.
        Pause = "paused",
        /// The task is paused with a hold.
        Hold = "held",
        /// The task's owner is disabled.
        Owner = "owner disabled",
        /// An enforced calendar forbids the present time.
        Calendar = "enforced calendar",
        /// The tenant is at its quota of open executions.
        Quota = "quota reached",
        /// The tenant or the cluster is at its memory limit.
        Memory = "memory full",
        /// The task has as many open executions as this source may give it.
        Backlog = "backlog full",
        /// The task has an open execution, and does not allow overlap.
        Overlap = "overlap",
    }
}

listed! {
    /// What a rule does to a start.
    Effect {
        /// The rule does not stop it.
        Open = "runs",
        /// It becomes an execution, which waits.
        Wait = "waits",
        /// It stays pending, and becomes an execution later.
        Defer = "deferred",
        /// It is recorded as skipped, with the reason.
        Skip = "skipped",
        /// The request is rejected, or the calling step fails.
        Refuse = "refused",
        /// It becomes an execution, which is cancelled instead of its first attempt.
        Cancel = "cancelled",
        /// The schedule does not fire it. That is decided when the occurrence is planned.
        Unfired = "not fired",
        /// The calling run opens one step at a time.
        Throttle = "throttled",
        /// The task's `overlap` decides.
        Policy = "by policy",
    }
}

impl StartSource {
    /// What a rule does to this source.
    #[must_use]
    #[rustfmt::skip]
    pub const fn effect(self, rule: Rule) -> Effect {
        use Effect::{Cancel, Defer, Open, Policy, Refuse, Skip, Throttle, Unfired, Wait};
        let row: &[Effect; Rule::ALL.len()] = match self {
            //                  Pause    Hold     Owner   Calendar Quota     Memory    Backlog Overlap
            Self::Schedule => &[Unfired, Unfired, Skip,   Unfired, Skip,     Skip,     Skip,   Policy],
            Self::Manual   => &[Open,    Wait,    Refuse, Refuse,  Refuse,   Refuse,   Refuse, Policy],
            Self::Bulk     => &[Open,    Wait,    Refuse, Refuse,  Refuse,   Refuse,   Refuse, Refuse],
            Self::Retry    => &[Open,    Wait,    Refuse, Refuse,  Refuse,   Refuse,   Open,   Wait],
            Self::Event    => &[Skip,    Wait,    Skip,   Wait,    Skip,     Refuse,   Skip,   Policy],
            Self::Timer    => &[Defer,   Defer,   Defer,  Defer,   Defer,    Defer,    Defer,  Open],
            Self::Call     => &[Open,    Wait,    Refuse, Wait,    Throttle, Throttle, Open,   Wait],
            Self::Chain    => &[Skip,    Wait,    Skip,   Wait,    Skip,     Open,     Skip,   Policy],
            Self::Backfill => &[Open,    Wait,    Cancel, Wait,    Defer,    Open,     Open,   Wait],
            Self::CatchUp  => &[Open,    Wait,    Cancel, Wait,    Defer,    Open,     Open,   Wait],
        };
        row[rule as usize]
    }
}
