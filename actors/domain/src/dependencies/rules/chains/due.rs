//! The steps of chains that are to be started or skipped, with an index by tenant.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use escapement_base::identifier::{TaskId, TenantId};

use super::runs::DueStep;
use crate::executions::state::Occurrence;
use crate::state::assertions::Asserted as _;
use crate::state::footprint::{Counted, account};

/// What a step's entry in the index counts for.
const INDEX_BYTES: usize = 112;

pub(crate) type StepKey = (Occurrence, TaskId);

/// Dereferences to the steps of all tenants.
#[derive(Clone, Debug, Default)]
pub(crate) struct DueSteps {
    all: Counted<StepKey, DueStep, INDEX_BYTES>,
    by_tenant: BTreeMap<TenantId, BTreeSet<StepKey>>,
}

account! {
    DueSteps {
        counted: all;
        free: by_tenant = "counted with `all`";
    }
}

impl Deref for DueSteps {
    type Target = BTreeMap<StepKey, DueStep>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl DueSteps {
    pub(crate) fn insert(&mut self, key: StepKey, step: DueStep) {
        // A join is keyed by a sequence number and its task, so one tenant's step can only replace its own.
        self.by_tenant.entry(step.tenant).or_default().insert(key);
        self.all.insert(key, step);
    }

    pub(crate) fn remove(&mut self, key: &StepKey) -> Option<DueStep> {
        let step = self.all.remove(key)?;
        if self.by_tenant.get_mut(&step.tenant).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
            self.by_tenant.remove(&step.tenant);
        }
        Some(step)
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        for key in self.by_tenant.remove(&tenant).unwrap_or_default() {
            self.all.remove(&key).asserted("both indexes have a due step");
        }
    }

    pub(crate) fn tenants(&self) -> Vec<TenantId> {
        self.by_tenant.keys().copied().collect()
    }

    pub(crate) fn first_of(&self, tenant: TenantId) -> Option<StepKey> {
        self.by_tenant.get(&tenant)?.first().copied()
    }
}
