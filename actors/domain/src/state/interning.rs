//! Interning of values that many tasks share: a million tasks of a few kinds share their rules.
//!
//! The cache is bounded and does not affect behaviour: colliding values evict each other, which changes only
//! memory use.
//!
//! Does not contain: reference counting of the values.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::tasks::claims::Claims;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::state::Task;

/// Cache entries per value type; at least as many as a cluster usually has kinds of tasks.
const CACHE_ENTRIES: usize = 4_096;

/// Recently used values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interned {
    owners: InternCache<str>,
    claims: InternCache<Claims>,
    rules: InternCache<SchedulingRules>,
}

impl Interned {
    /// The name of an owner, shared with the other tasks that have the same.
    pub(crate) fn owner(&mut self, owner: &Arc<str>) -> Arc<str> {
        self.owners.share(owner, || owner.clone())
    }

    /// Interns the owner and rules of a decoded task.
    pub(crate) fn share(&mut self, task: &mut Task) {
        task.owner = self.owner(&task.owner);
        task.rules = self.rules(&task.rules);
    }

    /// Interns rules. If they are new, their claims may still be shared.
    pub(crate) fn rules(&mut self, rules: &SchedulingRules) -> Arc<SchedulingRules> {
        let claims = &mut self.claims;
        self.rules.share(rules, || {
            let mut rules = rules.clone();
            if let Some(claimed) = &mut rules.claims {
                *claimed = claims.share(claimed, || claimed.clone());
            }
            Arc::new(rules)
        })
    }
}

/// Values by hash.
#[derive(Debug)]
struct InternCache<T: ?Sized>(Vec<Option<Arc<T>>>);

impl<T: ?Sized> Clone for InternCache<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: ?Sized> Default for InternCache<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Hash + Eq + ?Sized> InternCache<T> {
    /// Returns the cached value that equals this one, or caches and returns the result of `make`.
    fn share(&mut self, value: &T, make: impl FnOnce() -> Arc<T>) -> Arc<T> {
        if self.0.is_empty() {
            self.0.resize(CACHE_ENTRIES, None);
        }
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let place = &mut self.0[hasher.finish() as usize % CACHE_ENTRIES];
        match place {
            Some(kept) if **kept == *value => kept.clone(),
            _ => place.insert(make()).clone(),
        }
    }
}
