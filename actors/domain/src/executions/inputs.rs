//! The values that are fixed when an execution is created.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::SMALL_VALUE_BYTES_MAX;
use escapement_base::sparse;
use escapement_base::sparse_box::{Sparse as _, SparseBox};
use escapement_base::timestamp::Span;
use serde::{Deserialize, Serialize};

use crate::hosts::loan::Lent;
use crate::placement::lease::HandBacks;
use crate::placement::rules::pool_members::Members;
use crate::starts::counting::{Predecessor, RunDates, RunKind};
use crate::tasks::sealed::Sealed;
use crate::timers::TimerOrigin;
use crate::workflows::abbreviated_item;

/// What distinguishes an execution from others of its task. All of its attempts and retries use the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionInputs {
    /// The values of its task's parameters as a JSON object. A step uses those of its run.
    pub parameters: Option<Sealed>,
    /// The name of its step, in a workflow.
    pub step: Option<Arc<str>>,
    /// The execution's item of the step's matrix, as a JSON object.
    pub matrix: Option<Sealed>,
    /// Who has asked for it, if it is a workflow or another task follows it; and who has joined it by its key.
    pub requesters: BTreeSet<Arc<str>>,
    /// The execution's host, in a run on each host.
    #[serde(with = "Since::<20>")]
    pub host: Option<Arc<str>>,
    /// The execution's loan, if its occurrence was lent to a host.
    #[serde(with = "Since::<20>")]
    pub lent: Option<Arc<Lent>>,
    /// The timer that started it.
    #[serde(with = "Since::<21>")]
    pub timer: Option<TimerOrigin>,
    /// Set if `matrix` is abbreviated: the sequence of the record from which the whole item can be taken.
    #[serde(with = "Since::<23>")]
    pub matrix_record: Option<u64>,
    /// Whether it is in its task's [backlog](crate::starts::rules::backlog).
    #[serde(with = "Since::<23>")]
    pub is_backlog: bool,
    /// The title of its run.
    #[serde(with = "Since::<23>")]
    pub title: Option<Arc<str>>,
    /// The step that has called it.
    #[serde(with = "Since::<23>")]
    pub caller: Option<Box<Caller>>,
    /// For a step that calls a task: the execution that it waits for.
    #[serde(with = "Since::<23>")]
    pub callee: Option<Box<ExecutionId>>,
    /// For a step that repeats only what failed in an earlier round: the retry items of its first attempt.
    #[serde(with = "Since::<23>")]
    pub retry_items: Option<Sealed>,
    /// The values that few executions have.
    #[serde(with = "Since::<24>")]
    pub options: SparseBox<StartOptions>,
    /// Whether its run is regular.
    #[serde(with = "Since::<26>")]
    pub kind: RunKind,
}

/// How an execution was started, and the other values of a [`ExecutionInputs`] that few executions have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartOptions {
    /// The key of a job.
    pub key: Option<Arc<str>>,
    /// The delay of a job. The state drops it when it has passed.
    pub delay: Option<Span>,
    /// The priority with which it was started, instead of its task's.
    pub priority: Option<u8>,
    /// Whether it takes turns as a catch-up: an instant of a backfill that `undo` started, or an occurrence that the misfire
    /// policy started in a task that skips overlaps.
    pub is_catch_up: bool,
    /// Why it may run despite enforced calendars. It is set after the execution has opened.
    pub override_reason: Option<Arc<str>>,
    /// Only in the state: a worker has handed it back without starting it, and it is not yet offered again.
    pub is_returned: bool,
    /// The execution's number among the runs of its task, if an attempt [may need it](crate::starts::run_values).
    pub number: Option<u64>,
    /// Whether it takes turns with its task's executions even in a backfill or a manual retry.
    pub is_exclusive: bool,
    /// The names to which its start narrowed its task's `hosts`.
    pub hosts: Option<Arc<BTreeSet<Arc<str>>>>,
    /// For a step of a rollout: the host that goes through it, even if it runs elsewhere.
    pub rollout_host: Option<Arc<str>>,
    /// Whether its start will complete its parameters from the previous result.
    pub awaits_watermarks: bool,
    /// Whether that start makes it the run whose result the next one reads.
    pub moves_watermarks: bool,
    /// Whether it is the step that stands for the action of a task with a workspace but no steps.
    pub is_whole_task: bool,
    /// The headers of its start or of its caller, as a JSON object. A step uses those of its run.
    pub headers: Option<Sealed>,
    /// The parameters that were given with their default values. Any other explicit value shows by itself.
    pub given_defaults: Option<Arc<BTreeSet<Arc<str>>>>,
    /// Only in the state: the workers that have handed it back.
    pub hand_backs: Option<Box<HandBacks>>,
    /// Only in the state: the last attempt that was kept beyond its timeout.
    pub(crate) overrun_token: Option<u64>,
    /// The execution's shard, if its step has `split`.
    pub shard: Option<Box<crate::workflows::split::TestShard>>,
    /// Whether its latest manual retry changed its values, or gave its workflow the current definition.
    #[serde(with = "Since::<25>")]
    pub is_corrected: bool,
    /// The members of pools that its latest attempt got.
    #[serde(with = "Since::<25>")]
    pub members: Option<Arc<Members>>,
    /// See [`RunRole::dates`](crate::starts::counting::RunRole::dates).
    #[serde(with = "Since::<26>")]
    pub dates: Option<RunDates>,
    /// See [`RunRole::is_dated_step`](crate::starts::counting::RunRole::is_dated_step).
    #[serde(with = "Since::<26>")]
    pub(crate) is_dated_step: bool,
    /// Whether its requester has asked to repeat work.
    #[serde(with = "Since::<26>")]
    pub is_again: bool,
    /// See [`RunRole::predecessor`](crate::starts::counting::RunRole::predecessor).
    #[serde(with = "Since::<26>")]
    pub predecessor: Option<Predecessor>,
}

sparse! {
    StartOptions {
        key: None,
        delay: None,
        priority: None,
        is_catch_up: false,
        override_reason: None,
        is_returned: false,
        number: None,
        is_exclusive: false,
        hosts: None,
        rollout_host: None,
        awaits_watermarks: false,
        moves_watermarks: false,
        headers: None,
        given_defaults: None,
        hand_backs: None,
        overrun_token: None,
        shard: None,
        is_whole_task: false,
        is_corrected: false,
        members: None,
        dates: None,
        is_again: false,
        is_dated_step: false,
        predecessor: None,
    }
}

impl StartOptions {
    /// The options of a binding, or the defaults.
    #[must_use]
    pub fn of(binding: Option<&ExecutionInputs>) -> &Self {
        match binding {
            Some(binding) => &binding.options,
            None => Self::NONE,
        }
    }
}

/// The step that waits for a called execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The calling run.
    pub run: ExecutionId,
    /// The execution of the calling step.
    pub step: ExecutionId,
}

impl ExecutionInputs {
    fn large_item(&self) -> Option<&str> {
        self.matrix.as_ref().filter(|item| item.size() > SMALL_VALUE_BYTES_MAX)?.text()
    }

    /// The binding as the state keeps it. A large item is left out, because the run has its values.
    pub(crate) fn without_large_item(self: &Arc<Self>) -> Arc<Self> {
        match self.large_item() {
            Some(_) => Arc::new(Self { matrix: None, ..(**self).clone() }),
            None => self.clone(),
        }
    }

    /// The binding in the record `sequence` as the history keeps it, with a large item abbreviated.
    #[must_use]
    pub fn abbreviated(self: &Arc<Self>, sequence: u64) -> Arc<Self> {
        let Some(item) = self.large_item().and_then(abbreviated_item) else { return self.clone() };
        let matrix = Some(Sealed::in_clear(item.into_bytes()));
        Arc::new(Self { matrix, matrix_record: Some(sequence), ..(**self).clone() })
    }
}
