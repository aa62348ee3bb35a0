//! Response types for quarantined cases and excluded runs.

use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::test_exemption::Exemption;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The quarantine of a test case, or the exclusion of a run from flakiness.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TestExemption {
    /// The full name of the quarantined case.
    #[schema(required = true)]
    pub case: Option<String>,
    /// The execution of the excluded run.
    #[schema(required = true, format = "uuid")]
    pub execution_id: Option<String>,
    /// The number of that run.
    #[schema(required = true)]
    pub number: Option<u64>,
    /// When the quarantine expires.
    #[schema(required = true)]
    pub until: Option<String>,
    /// A human-readable reason.
    pub reason: String,
    /// Who last set it.
    pub by: String,
    /// When it began.
    pub since: String,
    /// Whether `until` has passed, so that the case fails runs again.
    pub expired: bool,
}

impl TestExemption {
    /// An exemption as it is at a time.
    #[must_use]
    pub fn of(exemption: &Exemption, now: Timestamp) -> Self {
        Self {
            case: exemption.target.case().map(str::to_owned),
            execution_id: exemption.target.run().map(|run| run.to_string()),
            number: exemption.number,
            until: exemption.until.map(|until| until.to_string()),
            reason: exemption.reason.to_string(),
            by: exemption.by.to_string(),
            since: exemption.since.to_string(),
            expired: !exemption.is_in_force(now),
        }
    }
}
