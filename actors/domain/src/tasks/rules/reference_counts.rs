//! Reference counts of a tenant's named resources, rebuilt from the tasks.

use std::sync::Arc;

use escapement_base::identifier::TenantId;

use crate::state::assertions::Asserted as _;
use crate::state::footprint::{Counted, account};

/// The number of tasks that use each named resource.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageCounts(Counted<(TenantId, Arc<str>), u64>);

account! {
    UsageCounts {
        counted: 0;
    }
}

impl UsageCounts {
    /// How many tasks use a resource.
    pub(crate) fn of(&self, tenant: TenantId, add: &str) -> u64 {
        self.0.get(&(tenant, add.into())).copied().unwrap_or(0)
    }

    /// Adds a task's references.
    pub(crate) fn add<'a>(&mut self, tenant: TenantId, names: impl IntoIterator<Item = &'a Arc<str>>) {
        for add in names {
            *self.0.entry((tenant, add.clone())).or_default() += 1;
        }
    }

    /// Removes a task's references.
    pub(crate) fn release<'a>(&mut self, tenant: TenantId, names: impl IntoIterator<Item = &'a Arc<str>>) {
        for add in names {
            let key = (tenant, add.clone());
            if let Some(users) = self.0.get_mut(&key).asserted("only a counted reference is released") {
                *users -= 1;
                if *users == 0 {
                    self.0.remove(&key);
                }
            }
        }
    }
}
