//! Merges the hash chains of several tenants into creation order: by log index and ordinal.

use std::collections::BTreeMap;

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::Record;

use super::{EventLog, Records};
use crate::persistence::failure::HashChainError;

/// Returns the records of all tenants in creation order.
///
/// # Errors
/// [`HashChainError`] if the first record of a hash chain is invalid. Later errors are yielded in place of the record.
pub fn merged(log: &EventLog) -> Result<Merged<Records<'_>, HashChainError>, HashChainError> {
    merged_from(log, log.heads().into_keys().map(|tenant| (tenant, 1)))
}

/// Returns the records of the given tenants, each from a sequence on, in creation order.
///
/// # Errors
/// As [`merged`].
pub fn merged_from(
    log: &EventLog,
    chains: impl IntoIterator<Item = (TenantId, u64)>,
) -> Result<Merged<Records<'_>, HashChainError>, HashChainError> {
    Merged::of(chains.into_iter().map(|(tenant, first)| (tenant, log.walk_from(tenant, first))))
}

/// The records of several tenants, merged.
#[derive(Debug)]
pub struct Merged<I, E> {
    chains: BTreeMap<TenantId, I>,
    heads: BTreeMap<(u64, u32, TenantId), Record>,
    error: Option<E>,
}

impl<I: Iterator<Item = Result<Record, E>>, E> Merged<I, E> {
    /// Merges the tenants' hash chains.
    ///
    /// # Errors
    /// If the first record of a hash chain is invalid. Later errors are yielded in place of the record.
    pub fn of(chains: impl IntoIterator<Item = (TenantId, I)>) -> Result<Self, E> {
        let mut merged = Self { chains: BTreeMap::new(), heads: BTreeMap::new(), error: None };
        for (tenant, records) in chains {
            merged.chains.insert(tenant, records);
            merged.pull(tenant)?;
        }
        Ok(merged)
    }

    fn pull(&mut self, tenant: TenantId) -> Result<(), E> {
        if let Some(record) = self.chains.get_mut(&tenant).and_then(Iterator::next).transpose()? {
            self.heads.insert((record.header.log_index, record.header.ordinal, tenant), record);
        }
        Ok(())
    }
}

impl<I: Iterator<Item = Result<Record, E>>, E> Iterator for Merged<I, E> {
    type Item = Result<Record, E>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(error) = self.error.take() {
            self.heads.clear();
            return Some(Err(error));
        }
        let ((_, _, tenant), record) = self.heads.pop_first()?;
        self.error = self.pull(tenant).err();
        Some(Ok(record))
    }
}
