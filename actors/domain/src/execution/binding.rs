//! The values that are fixed when an execution is created.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::agent::loan::Lent;
use crate::codec::Since;
use crate::counting::RunKind;
use crate::extension::BindingExtension;
use crate::identifier::ExecutionId;
use crate::limits::SMALL_VALUE_BYTES_MAX;
use crate::sparse_box::SparseBox;
use crate::task::sealed::Sealed;
use crate::timer::TimerOrigin;
use crate::workflow::abbreviated_item;

/// What distinguishes an execution from others of its task. All of its attempts and retries use the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The values of its task's parameters as a JSON object. A step uses those of its run.
    pub parameters: Option<Sealed>,
    /// The name of its step, in a workflow.
    pub step: Option<Arc<str>>,
    /// Its item of the step's matrix, as a JSON object.
    pub matrix: Option<Sealed>,
    /// Who has asked for it, if it is a workflow or another task follows it; and who has joined it by its key.
    pub requesters: BTreeSet<Arc<str>>,
    /// Its host, in a run on each host.
    #[serde(with = "Since::<20>")]
    pub host: Option<Arc<str>>,
    /// Its loan, if its occurrence was lent to a host.
    #[serde(with = "Since::<20>")]
    pub lent: Option<Arc<Lent>>,
    /// The timer that started it.
    #[serde(with = "Since::<21>")]
    pub timer: Option<TimerOrigin>,
    /// Set if `matrix` is abbreviated: the sequence of the record from which the whole item can be taken.
    #[serde(with = "Since::<23>")]
    pub matrix_record: Option<u64>,
    /// Whether it is in its task's [backlog](crate::replica::backlog).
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
    /// The fields that were added after release 0.3.0.
    #[serde(with = "Since::<24>")]
    pub extension: SparseBox<BindingExtension>,
    /// Whether its run is regular.
    #[serde(with = "Since::<26>")]
    pub kind: RunKind,
}

/// The step that waits for a called execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// Its run.
    pub run: ExecutionId,
    /// Its execution.
    pub step: ExecutionId,
}

impl Binding {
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
