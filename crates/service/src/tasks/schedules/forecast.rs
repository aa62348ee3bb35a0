//! Forecasts the number of upcoming fires, for one tenant or all.
//!
//! It is computed outside the lock, on a copy-on-write clone of the state, yielding between batches. Tenants
//! are counted one at a time, so memory does not grow with tenants times steps. All tenants share one work
//! limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::state::slots::Slots;
use escapement_domain::tasks::forecast::{Forecast, Peak, Steps};
use escapement_domain::tasks::rules::calendars::Calendars;
use escapement_security::Permission;
use parking_lot::Mutex;

use super::ScheduleService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::tasks::view::TaskState;

/// Maximum occurrences per forecast: one or two seconds of work.
const OCCURRENCES_MAX: u64 = 10_000_000;
/// Tasks processed before yielding.
const TASKS_PER_TURN: usize = 1_024;

/// How long a caller that can do without a forecast waits for one.
const WAIT_TIMEOUT: Duration = Duration::from_millis(40);
/// A forecast is cached for this multiple of its computation time, so recomputing uses at most a twentieth of
/// a core.
const CACHE_FACTOR: u32 = 20;

/// The latest forecast of each tenant.
#[derive(Default)]
pub(crate) struct Forecasts(Mutex<BTreeMap<String, CachedForecast>>);

#[derive(Default)]
struct CachedForecast {
    load: Option<Arc<Load>>,
    /// By the monotonic clock.
    valid_until: Duration,
    is_computing: bool,
}

/// The parameters of a forecast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForecastQuery {
    /// How far ahead.
    pub horizon: Span,
    /// The length of each step.
    pub step: Span,
    /// Covers all tenants instead of the caller's. Requires a cluster-admin.
    pub all: bool,
}

/// The forecast load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Load {
    /// The steps that are counted.
    pub steps: Steps,
    /// The number of fires per step.
    pub counts: Vec<u64>,
    /// How many active tasks are counted.
    pub tasks: u64,
    /// How many tasks were omitted because of the work limit.
    pub left_out: u64,
    /// The tenants with upcoming fires, by number.
    pub tenants: Vec<TenantLoad>,
}

/// One tenant's forecast load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantLoad {
    /// Its name.
    pub tenant: Arc<str>,
    /// Its total number of fires.
    pub total: u64,
    /// Its own peak.
    pub peak: Option<Peak>,
}

impl<'a> ScheduleService<'a> {
    /// Forecasts the fires of active tasks, assuming that nothing changes.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn forecast(self, caller: &Caller, query: &ForecastQuery) -> Result<Load, ServiceError> {
        caller.may(if query.all { Permission::AuditAllTenants } else { Permission::Read })?;
        self.await_readable(caller.consistency).await?;
        let (tasks, calendars, own) = self.deps.replica.read(|state| {
            let own = (!query.all).then(|| state.tenant_number(caller.tenant()));
            (state.tasks().clone(), state.calendars().clone(), own)
        });
        let now = self.now();
        let steps = Steps::from_now(now, query.horizon, query.step);
        let mut load =
            Load { steps, counts: vec![0; steps.count], tasks: 0, left_out: 0, tenants: Vec::new() };
        let mut instants_left = OCCURRENCES_MAX;
        for (tenant, slots) in active(&tasks, own).await {
            let mut forecast = Forecast::new(now, steps, instants_left);
            count(&mut forecast, &tasks, &calendars, &slots).await?;
            instants_left = forecast.instants_left();
            self.add_to_load(&mut load, tenant, &forecast)?;
        }
        Ok(load)
    }

    /// Returns the cached forecast for the caller's tenant; `None` while the first one is being computed.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn recent_forecast(
        self,
        caller: &Caller,
        query: &ForecastQuery,
    ) -> Result<Option<Arc<Load>>, ServiceError> {
        caller.may(Permission::Read)?;
        let service = self.0.clone();
        let caller = caller.clone();
        let query = *query;
        let tenant = caller.tenant().to_owned();
        {
            let mut forecasts = self.forecasts.0.lock();
            let recent = forecasts.entry(tenant.clone()).or_default();
            if recent.is_computing || self.clock().monotonic() < recent.valid_until {
                return Ok(recent.load.clone());
            }
            recent.is_computing = true;
        }
        let computation = concurrency::spawn(async move {
            let began = service.clock().monotonic();
            let result = service.schedule_service().forecast(&caller, &query).await;
            let ended = service.clock().monotonic();
            let mut forecasts = service.forecasts.0.lock();
            let recent = forecasts.entry(caller.tenant().to_owned()).or_default();
            recent.is_computing = false;
            recent.valid_until = ended + (ended - began) * CACHE_FACTOR;
            result.map(|load| recent.load = Some(Arc::new(load)))
        });
        if let Ok(Ok(result)) = tokio::time::timeout(WAIT_TIMEOUT, computation).await {
            result?;
        }
        Ok(self.forecasts.0.lock().get(&tenant).and_then(|recent| recent.load.clone()))
    }

    fn add_to_load(self, load: &mut Load, tenant: TenantId, forecast: &Forecast) -> Result<(), ServiceError> {
        load.tasks += forecast.tasks();
        load.left_out += forecast.left_out();
        load.counts.iter_mut().zip(forecast.counts()).for_each(|(sum, count)| *sum += count);
        if let peak @ Some(_) = Peak::of(&load.steps, forecast.counts()) {
            let name = self.deps.replica.read(|state| state.tenant_name(tenant).cloned());
            let name = name.ok_or_else(|| ServiceError::internal("a task of a tenant without a name"))?;
            let total = forecast.counts().iter().sum();
            load.tenants.push(TenantLoad { tenant: name, total, peak });
        }
        Ok(())
    }
}

/// The slots of active tasks by tenant: of one tenant, which may not exist, or of all.
async fn active(tasks: &Slots, only: Option<Option<TenantId>>) -> BTreeMap<TenantId, Vec<u32>> {
    let mut found = BTreeMap::<TenantId, Vec<u32>>::new();
    for (index, task) in tasks.iter().enumerate() {
        if task.phase() == TaskState::Active && only.is_none_or(|only| only == Some(task.tenant)) {
            found.entry(task.tenant).or_default().push(task.slot);
        }
        if index % TASKS_PER_TURN == TASKS_PER_TURN - 1 {
            tokio::task::yield_now().await;
        }
    }
    found
}

/// Counts the tasks of one tenant.
async fn count(
    forecast: &mut Forecast,
    tasks: &Slots,
    calendars: &Calendars,
    slots: &[u32],
) -> Result<(), ServiceError> {
    for turn in slots.chunks(TASKS_PER_TURN) {
        for task in turn.iter().filter_map(|slot| tasks.get(*slot)) {
            forecast.add(task, calendars.named_by(task))?;
            if !task.rules.calendars.is_empty() {
                tokio::task::yield_now().await;
            }
        }
        tokio::task::yield_now().await;
        while forecast.is_full() && forecast.count_some() {
            tokio::task::yield_now().await;
        }
    }
    while forecast.count_some() {
        tokio::task::yield_now().await;
    }
    Ok(())
}
