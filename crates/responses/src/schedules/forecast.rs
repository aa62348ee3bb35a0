//! Response types for the load forecast.

use escapement_domain::tasks::forecast::Peak;
use escapement_service::tasks::schedules::forecast::{Load, TenantLoad};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number of upcoming fires per time step.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LoadForecast {
    /// The start of the first step. The part that has already passed is not counted.
    pub from: String,
    /// The end of the last step.
    pub to: String,
    /// The length of a step.
    pub step: String,
    /// The total number of fires counted.
    pub total: u64,
    /// The number of active tasks counted.
    pub tasks: u64,
    /// The number of active tasks omitted because the limit on evaluated occurrences was reached. The largest
    /// groups with the same schedule are counted first.
    pub left_out: u64,
    /// Whether no task was omitted.
    pub complete: bool,
    /// The first step with the most fires; null if nothing fires.
    #[schema(required = true)]
    pub peak: Option<LoadPeak>,
    /// The fires of each step, in order.
    pub counts: Vec<u64>,
    /// The tenants that have upcoming fires.
    pub tenants: Vec<TenantForecast>,
}

/// The step with the most fires.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LoadPeak {
    /// The start time.
    pub at: String,
    /// The number of fires.
    pub fires: u64,
}

/// The forecast for one tenant.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantForecast {
    /// The name.
    pub tenant: String,
    /// The number of fires.
    pub total: u64,
    /// The first step with the most fires.
    #[schema(required = true)]
    pub peak: Option<LoadPeak>,
}

impl From<Peak> for LoadPeak {
    fn from(peak: Peak) -> Self {
        Self { at: peak.at.to_string(), fires: peak.fires }
    }
}

impl From<TenantLoad> for TenantForecast {
    fn from(load: TenantLoad) -> Self {
        Self { tenant: load.tenant.to_string(), total: load.total, peak: load.peak.map(LoadPeak::from) }
    }
}

impl From<Load> for LoadForecast {
    fn from(load: Load) -> Self {
        Self {
            from: load.steps.from.to_string(),
            to: load.steps.end().to_string(),
            step: load.steps.step.to_string(),
            total: load.counts.iter().sum(),
            tasks: load.tasks,
            left_out: load.left_out,
            complete: load.left_out == 0,
            peak: Peak::of(&load.steps, &load.counts).map(LoadPeak::from),
            counts: load.counts,
            tenants: load.tenants.into_iter().map(TenantForecast::from).collect(),
        }
    }
}
