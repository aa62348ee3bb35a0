//! Adds the [values of its run](RunValues) to an attempt.

use std::sync::Arc;

use escapement_actors::ports::AttemptOrder;
use escapement_domain::starts::run_values::RunValues;
use escapement_domain::state::ClusterState;

use super::StartService;

impl<'a> StartService<'a> {
    /// Sets the URL with which `{{run.url}}` begins. Only the first call has an effect.
    pub fn link_runs_to(self, site: &str) {
        self.site.get_or_init(|| site.into());
    }

    pub(crate) fn site(self) -> &'a str {
        self.0.site.get().map_or("", |site| site)
    }

    pub(crate) fn add_run_values(self, state: &ClusterState, order: &mut AttemptOrder) {
        let site = self.site();
        let attempt = state.attempt(order.execution);
        let Some(run) = attempt.and_then(|attempt| RunValues::of(attempt.state, attempt.open, site)) else {
            return;
        };

        if let Some(attempt) = state.attempt(order.execution) {
            self.test_result_service().announce_plan(attempt.state, attempt.open, &mut order.action);
        }
        run.add_variables(&mut order.action);
        if let Some(values) = run.with_references(order.values.as_deref()) {
            order.values = Some(Arc::new(values));
        }
    }
}
