//! Collections that know how many bytes each tenant holds in them.
//!
//! They can be changed only through methods that count, so no change can be forgotten. An entry that is borrowed mutably leaves the
//! tally, and returns with its new size when another entry is changed. Several changes of one entry therefore measure it only twice.
//!
//! Invariant: the count is a function of the entries, whatever changes led to them.

use std::collections::BTreeMap;
use std::collections::btree_map::{Entry, Iter};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use escapement_base::footprint::{Footprint, tree_entry};
use escapement_base::identifier::TenantId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A part of the state that holds the items of many tenants.
pub(crate) trait Account {
    /// The bytes of one tenant, or of all.
    fn held(&self, tenant: Option<TenantId>) -> u64;

    /// Adds the bytes of each collection under its path, so that a test can tell which ones it has not filled.
    #[cfg(test)]
    fn list(&self, path: &str, collections: &mut BTreeMap<String, u64>) {
        collections.insert(path.into(), self.held(None));
    }
}

/// Implements [`Account`] for a struct. Each field is `counted` by its own account, is `flat` and therefore `Copy`, or is `free` for
/// the given reason.
macro_rules! account {
    ($type:ident {
        $(counted: $($counted:tt),+;)?
        $(flat: $($flat:ident),+;)?
        $(free: $($free:ident = $reason:literal),+;)?
    }) => {
        impl $crate::state::footprint::Account for $type {
            fn held(&self, _tenant: Option<escapement_base::identifier::TenantId>) -> u64 {
                let Self { $($($counted: _,)+)? $($($flat,)+)? $($($free: _,)+)? } = self;
                $(let _never_called = || { $(escapement_base::footprint::require_flat($flat);)+ };)?
                0 $($(+ $crate::state::footprint::Account::held(&self.$counted, _tenant))+)?
            }

            #[cfg(test)]
            fn list(&self, _path: &str, _collections: &mut std::collections::BTreeMap<String, u64>) {
                $($($crate::state::footprint::Account::list(
                    &self.$counted,
                    &format!("{_path}.{}", stringify!($counted)),
                    _collections,
                );)+)?
            }
        }
    };
}
pub(crate) use account;

/// Bytes by tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    by_tenant: BTreeMap<TenantId, u64>,
    total: u64,
}

impl Tally {
    pub(crate) fn add(&mut self, tenant: TenantId, bytes: usize) {
        self.replace(tenant, 0, bytes);
    }

    pub(crate) fn remove(&mut self, tenant: TenantId, bytes: usize) {
        self.replace(tenant, bytes, 0);
    }

    pub(crate) fn replace(&mut self, tenant: TenantId, before: usize, after: usize) {
        if before == after {
            return;
        }
        let held = self.by_tenant.entry(tenant).or_default();
        debug_assert!(*held >= before as u64, "only what was counted is removed");
        let removed = (before as u64).min(*held);
        *held = *held - removed + after as u64;
        self.total = self.total - removed + after as u64;
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.total -= self.by_tenant.remove(&tenant).unwrap_or(0);
    }

    /// The bytes of one tenant, or of all.
    pub(crate) fn of(&self, tenant: Option<TenantId>) -> u64 {
        match tenant {
            Some(tenant) => self.by_tenant.get(&tenant).copied().unwrap_or(0),
            None => self.total,
        }
    }
}

impl Account for Tally {
    fn held(&self, tenant: Option<TenantId>) -> u64 {
        self.of(tenant)
    }
}

/// The bytes of one entry, and the tenant that pays for them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charge {
    pub(crate) tenant: TenantId,
    pub(crate) bytes: usize,
}

/// The tally of a collection that lends its entries. Where a method takes `measure`, it returns the charge of the entry with a key.
#[derive(Clone, Debug)]
pub(crate) struct Meter<K> {
    /// All entries except the lent one.
    tally: Tally,
    /// The entry that was last borrowed mutably, and its charge if that has been read since.
    lent: Option<(K, OnceLock<Option<Charge>>)>,
}

impl<K> Default for Meter<K> {
    fn default() -> Self {
        Self { tally: Tally::default(), lent: None }
    }
}

impl<K> FromIterator<Charge> for Meter<K> {
    fn from_iter<T: IntoIterator<Item = Charge>>(charges: T) -> Self {
        let mut meter = Self::default();
        for Charge { tenant, bytes } in charges {
            meter.tally.add(tenant, bytes);
        }
        meter
    }
}

impl<K: Clone + PartialEq> Meter<K> {
    /// Must precede each change of an entry, including its insertion and its removal.
    pub(crate) fn lend(&mut self, key: &K, measure: impl Fn(&K) -> Option<Charge>) {
        if let Some((lent, charge)) = &mut self.lent
            && lent == key
        {
            *charge = OnceLock::new();
            return;
        }

        self.settle(&measure);
        if let Some(Charge { tenant, bytes }) = measure(key) {
            self.tally.remove(tenant, bytes);
        }
        self.lent = Some((key.clone(), OnceLock::new()));
    }

    /// Returns the lent entry to the tally.
    fn settle(&mut self, measure: impl Fn(&K) -> Option<Charge>) {
        let Some((key, charge)) = self.lent.take() else { return };
        if let Some(Charge { tenant, bytes }) = charge.into_inner().unwrap_or_else(|| measure(&key)) {
            self.tally.add(tenant, bytes);
        }
    }

    pub(crate) fn held(&self, tenant: Option<TenantId>, measure: impl Fn(&K) -> Option<Charge>) -> u64 {
        let mut bytes = self.tally.of(tenant);
        if let Some((key, charge)) = &self.lent
            && let Some(charge) = charge.get_or_init(|| measure(key))
            && tenant.is_none_or(|tenant| tenant == charge.tenant)
        {
            bytes += charge.bytes as u64;
        }
        bytes
    }
}

/// A map that counts its entries. It is read, compared and encoded like a `BTreeMap`.
///
/// An entry counts for the tenant that its key or its value names, or else for the cluster. `INDEX_BYTES` is added to each, for its
/// places in the collections that are declared free on its behalf.
#[derive(Clone)]
pub(crate) struct Counted<K, V, const INDEX_BYTES: usize = 0> {
    map: BTreeMap<K, V>,
    meter: Meter<K>,
}

impl<K: Footprint + Clone + Ord, V: Footprint, const INDEX_BYTES: usize> Counted<K, V, INDEX_BYTES> {
    fn charge(key: &K, value: &V) -> Charge {
        let tenant = key.tenant().or(value.tenant()).unwrap_or(TenantId::CLUSTER);
        Charge { tenant, bytes: tree_entry(K::SIZE + V::SIZE) + INDEX_BYTES + key.heap() + value.heap() }
    }

    fn measure(map: &BTreeMap<K, V>, key: &K) -> Option<Charge> {
        Some(Self::charge(key, map.get(key)?))
    }

    fn lend(&mut self, key: &K) {
        self.meter.lend(key, |key| Self::measure(&self.map, key));
    }

    fn settle(&mut self) {
        self.meter.settle(|key| Self::measure(&self.map, key));
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.lend(key);
        self.map.get_mut(key)
    }

    pub(crate) fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        self.lend(&key);
        self.map.entry(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.settle();
        let added = Self::charge(&key, &value);
        self.meter.tally.add(added.tenant, added.bytes);

        match self.map.entry(key) {
            Entry::Occupied(mut entry) => {
                let replaced = Self::charge(entry.key(), entry.get());
                self.meter.tally.remove(replaced.tenant, replaced.bytes);
                Some(entry.insert(value))
            }
            Entry::Vacant(entry) => {
                entry.insert(value);
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let value = self.map.remove(key)?;
        // A lent entry is not in the tally.
        if self.meter.lent.take_if(|(lent, _)| lent == key).is_none() {
            let Charge { tenant, bytes } = Self::charge(key, &value);
            self.meter.tally.remove(tenant, bytes);
        }
        Some(value)
    }

    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(&K, &V) -> bool) {
        self.settle();
        self.map.retain(|key, value| {
            let is_kept = is_kept(key, value);
            if !is_kept {
                let Charge { tenant, bytes } = Self::charge(key, value);
                self.meter.tally.remove(tenant, bytes);
            }
            is_kept
        });
    }

    /// Changes every value.
    pub(crate) fn change_all(&mut self, change: impl FnMut(&mut V)) {
        let mut map = std::mem::take(&mut self.map);
        map.values_mut().for_each(change);
        *self = map.into();
    }

    pub(crate) fn into_map(self) -> BTreeMap<K, V> {
        self.map
    }
}

impl<K: Footprint + Clone + Ord, V: Footprint, const I: usize> Account for Counted<K, V, I> {
    fn held(&self, tenant: Option<TenantId>) -> u64 {
        self.meter.held(tenant, |key| Self::measure(&self.map, key))
    }
}

/// Inside another value, it is counted without visiting its entries.
impl<K: Footprint + Clone + Ord, V: Footprint, const I: usize> Footprint for Counted<K, V, I> {
    const SIZE: usize = 104;

    fn heap(&self) -> usize {
        let entry_bytes = K::SIZE + V::SIZE;
        let unused =
            escapement_base::footprint::tree(self.len(), entry_bytes) - self.len() * tree_entry(entry_bytes);
        unused + self.held(None) as usize
    }
}

impl<K: Footprint + Clone + Ord, V: Footprint, const I: usize> From<BTreeMap<K, V>> for Counted<K, V, I> {
    fn from(map: BTreeMap<K, V>) -> Self {
        let meter = map.iter().map(|(key, value)| Self::charge(key, value)).collect();
        Self { map, meter }
    }
}

impl<K: Footprint + Clone + Ord, V: Footprint, const I: usize> FromIterator<(K, V)> for Counted<K, V, I> {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(entries: T) -> Self {
        BTreeMap::from_iter(entries).into()
    }
}

impl<K: Footprint + Clone + Ord, V: Footprint, const I: usize> Extend<(K, V)> for Counted<K, V, I> {
    fn extend<T: IntoIterator<Item = (K, V)>>(&mut self, entries: T) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K, V, const I: usize> Default for Counted<K, V, I> {
    fn default() -> Self {
        Self { map: BTreeMap::new(), meter: Meter::default() }
    }
}

impl<K, V, const I: usize> Deref for Counted<K, V, I> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl<'a, K, V, const I: usize> IntoIterator for &'a Counted<K, V, I> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.map.iter()
    }
}

impl<K: PartialEq, V: PartialEq, const I: usize> PartialEq for Counted<K, V, I> {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}

impl<K: Eq, V: Eq, const I: usize> Eq for Counted<K, V, I> {}

impl<K: fmt::Debug, V: fmt::Debug, const I: usize> fmt::Debug for Counted<K, V, I> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.map.fmt(formatter)
    }
}

impl<K: Serialize, V: Serialize, const I: usize> Serialize for Counted<K, V, I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.map.serialize(serializer)
    }
}

impl<'de, K, V, const I: usize> Deserialize<'de> for Counted<K, V, I>
where
    K: Footprint + Clone + Ord + Deserialize<'de>,
    V: Footprint + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(deserializer).map(Self::from)
    }
}

/// A short list that is counted again after each change.
#[derive(Clone, Debug)]
pub(crate) struct Recounted<T> {
    items: Vec<T>,
    tally: OnceLock<Tally>,
}

impl<T: Footprint> Account for Recounted<T> {
    fn held(&self, tenant: Option<TenantId>) -> u64 {
        let count = || {
            let mut tally = Tally::default();
            for item in &self.items {
                tally.add(item.tenant().unwrap_or(TenantId::CLUSTER), T::SIZE + item.heap());
            }
            tally
        };
        self.tally.get_or_init(count).of(tenant)
    }
}

impl<T> From<Vec<T>> for Recounted<T> {
    fn from(items: Vec<T>) -> Self {
        Self { items, tally: OnceLock::new() }
    }
}

impl<T> Deref for Recounted<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.items
    }
}

impl<T> DerefMut for Recounted<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        self.tally = OnceLock::new();
        &mut self.items
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_count_depends_only_on_the_entries(
            changes in prop::collection::vec((0..6, 0..2_u32, 0..3_u32, 0..40_usize, any::<bool>()), 0..40),
        ) {
            let mut counted = Counted::<(TenantId, u32), String, 8>::default();
            for (change, tenant, number, length, is_read) in changes {
                let key = (TenantId(tenant), number);
                let text = "x".repeat(length);
                match change {
                    0 => drop(counted.insert(key, text)),
                    1 => drop(counted.remove(&key)),
                    2 => counted.entry(key).or_default().push_str(&text),
                    3 => counted.get_mut(&key).into_iter().for_each(|value| value.truncate(length)),
                    4 => counted.retain(|_, value| value.len() > length),
                    _ => counted.change_all(|value| value.push('x')),
                }

                let fresh = Counted::<_, _, 8>::from((*counted).clone());
                for tenant in [None, Some(TenantId(0)), Some(TenantId(1))].into_iter().filter(|_| is_read) {
                    prop_assert_eq!(counted.held(tenant), fresh.held(tenant));
                }
            }
        }
    }
}
