//! The values that are fixed when an execution is created.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::agent::loan::Lent;
use crate::codec::Since;
use crate::task::sealed::Sealed;
use crate::timer::TimerOrigin;

/// What distinguishes an execution from others of its task. All of its attempts and retries use the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The values of its task's parameters as a JSON object. A step uses those of its run.
    pub parameters: Option<Sealed>,
    /// The name of its step, in a workflow.
    pub step: Option<Arc<str>>,
    /// Its item of the step's matrix, as a JSON object.
    pub matrix: Option<Sealed>,
    /// For a workflow: who started it, published its event, or started or retried the chain that led to it.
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
}
