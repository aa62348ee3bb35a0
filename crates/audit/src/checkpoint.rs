//! Verifies that nothing has changed since an auditor recorded the heads of the hash chains.
//!
//! Anyone who can write to a node's disk can forge a whole hash chain. A checkpoint stored elsewhere exposes
//! that, and the cluster's signature proves that the cluster issued it.

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::Hash;
use escapement_domain::tenants::shard::{copy_name, original_of};
use escapement_formats::json;
use escapement_security::is_signed_by;
use serde::Deserialize;
use serde_json::Value;

use super::archive::{Archive, AuditError};

/// The field of a checkpoint that its signature does not cover.
const SIGNATURE: &str = "signature";

/// The heads of the hash chains at one time, as printed by `escapement audit checkpoint` or `escapement audit
/// verify --output json`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Checkpoint {
    /// Each hash chain.
    pub tenants: Vec<CheckpointChain>,
    /// When the checkpoint was made.
    pub at: Option<String>,
    /// The public key of the cluster that signed it, if one did.
    pub key: Option<String>,
    /// Its signature.
    pub signature: Option<String>,
}

/// The head of one hash chain.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct CheckpointChain {
    /// The tenant's name.
    pub tenant: String,
    /// The tenant's number, where single records can be proved.
    pub number: Option<u32>,
    /// The number of stored events at that time.
    pub events: u64,
    /// The number of events pruned by then.
    #[serde(default)]
    pub let_go: u64,
    /// The hash of the last one, in hexadecimal digits.
    pub hash: String,
    /// The Merkle root over all events.
    pub root: Option<String>,
}

/// Why a document is not a valid checkpoint.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// It is malformed or lacks required fields.
    #[error("it is not a checkpoint: {0}")]
    Malformed(#[from] serde_json::Error),
    /// It was changed since it was signed.
    #[error("its signature does not match its key: it was modified or forged")]
    Forged,
}

/// The bytes that a checkpoint's signature covers: the document without the signature, in the canonical form
/// of RFC 8785.
///
/// # Errors
/// When it is not a JSON object.
pub fn signed_part(document: &str) -> Result<String, serde_json::Error> {
    let mut fields: serde_json::Map<String, Value> = serde_json::from_str(document)?;
    fields.remove(SIGNATURE);
    let rest = Value::Object(fields).to_string();
    // JSON that was just serialized always parses.
    Ok(json::parse(rest.as_bytes()).map_or_else(|_| String::new(), json::Node::canonical))
}

impl Checkpoint {
    /// Parses a checkpoint, and verifies its signature if it has one.
    ///
    /// # Errors
    /// [`CheckpointError`].
    pub fn read(document: &str) -> Result<Self, CheckpointError> {
        let checkpoint: Self = serde_json::from_str(document)?;
        let is_valid = match (&checkpoint.key, &checkpoint.signature) {
            (Some(key), Some(signature)) => is_signed_by(key, signed_part(document)?.as_bytes(), signature),
            (None, None) => true,
            _ => false,
        };
        if is_valid { Ok(checkpoint) } else { Err(CheckpointError::Forged) }
    }
}

/// Verifies an archive's hash chains against a checkpoint, and returns how many were matched.
///
/// # Errors
/// [`AuditError::Rewritten`] when an event differs from the checkpoint or is missing.
pub fn verify_against_checkpoint(archive: &Archive, checkpoint: &Checkpoint) -> Result<usize, AuditError> {
    let mut matched = 0;
    for chain in &checkpoint.tenants {
        let name = original_of(&chain.tenant).unwrap_or(&chain.tenant);
        // A copy loses its name when the tenant is taken over or taken back.
        let activated = || archive.chains_of(name).find(|number| *copy_name(*number, name) == *chain.tenant);
        let Some(tenant) = archive.number(&chain.tenant).ok().or_else(activated) else {
            // A partial archive lacks some hash chains; skip those.
            if archive.whole() {
                return Err(chain.rewritten("no such tenant".into()));
            }
            continue;
        };
        // An import may have replaced a deleted tenant. Other copies must not vouch for the active hash chain.
        let mut others =
            archive.chains_of(name).filter(|other| archive.is_copy(tenant) || archive.is_deleted(*other));
        matched += match chain.matches(archive, tenant) {
            Err(_) if others.any(|other| matches!(chain.matches(archive, other), Ok(true))) => 1,
            outcome => usize::from(outcome? || chain.is_empty_copy()),
        };
    }
    Ok(matched)
}

impl CheckpointChain {
    /// Compares its head with a hash chain. Returns `false` if that record is no longer stored.
    fn matches(&self, archive: &Archive, tenant: TenantId) -> Result<bool, AuditError> {
        let sequence = self.events + self.let_go;
        let begin = archive.log().begin(tenant);
        let found: Option<Hash> = if sequence == begin.sequence {
            Some(begin.hash)
        } else {
            let record = archive.log().record(tenant, sequence).map_err(|error| archive.broken(error))?;
            record.map(|record| record.hash)
        };
        match found.map(|hash| hash.to_string()) {
            Some(found) if found == self.hash => Ok(true),
            Some(found) => Err(self.rewritten(found)),
            // Events pruned since then are covered by the hashes of later events.
            None if sequence < begin.sequence => Ok(false),
            None if self.is_empty_copy() => Ok(false),
            None => Err(self.rewritten("nothing".into())),
        }
    }

    /// Whether it is an arrival that has copied nothing. That has no files, and nothing to verify.
    fn is_empty_copy(&self) -> bool {
        self.events == 0 && original_of(&self.tenant).is_some()
    }

    fn rewritten(&self, found: String) -> AuditError {
        let sequence = self.events + self.let_go;
        AuditError::Rewritten { tenant: self.tenant.clone(), sequence, expected: self.hash.clone(), found }
    }
}
