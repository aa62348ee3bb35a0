//! The CPU time and the memory of a task's latest runs, as series for charts.

use std::sync::Arc;

use escapement_boxed::boxed;
use escapement_domain::executions::usage::Usage;

use super::{AlertService, ResultPoint, ResultSeries};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// The runs in a series.
const RUNS_MAX: usize = 20;
/// No older run is read once this many steps have been.
const STEPS_MAX: usize = 2_000;

fn usage_of(rows: &[Arc<ExecutionRow>]) -> Option<Usage> {
    rows.iter().filter_map(|row| row.attempts.last()?.usage).reduce(|all, one| Usage {
        cpu_ms: all.cpu_ms.saturating_add(one.cpu_ms),
        peak_memory_bytes: all.peak_memory_bytes.max(one.peak_memory_bytes),
    })
}

impl<'a> AlertService<'a> {
    /// The series of these runs, which are given from the newest. There is none unless two runs have a usage.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn usage_series(self, runs: &[Arc<ExecutionRow>]) -> Result<Vec<ResultSeries>, ServiceError> {
        let mut measured = Vec::new();
        let mut steps_read = 0;
        for run in runs.iter().filter(|run| run.status.is_final()).take(RUNS_MAX) {
            let rows = match run.workflow {
                Some(_) if steps_read > STEPS_MAX => break,
                Some(_) => self.workflow_service().read_step_rows(run.tenant, run.id).await?,
                None => vec![run.clone()],
            };
            steps_read += rows.len();
            measured.extend(usage_of(&rows).map(|usage| (run, usage)));
        }
        if measured.len() < 2 {
            return Ok(Vec::new());
        }

        let series = |subject: &str, value: fn(Usage) -> f64| {
            let point = |(run, usage): &(&Arc<ExecutionRow>, Usage)| ResultPoint {
                execution: run.id,
                scheduled_at: run.scheduled_at,
                value: Some(value(*usage)),
                is_violation: run.status.is_failure(),
            };
            let points = measured.iter().rev().map(point).collect();
            ResultSeries { subject: subject.into(), limits: [None; 2], alert: None, points }
        };
        Ok(vec![
            series("CPU time, in seconds", |usage| usage.cpu_ms as f64 / 1_000.0),
            series("peak memory, in MiB", |usage| usage.peak_memory_bytes.div_ceil(1 << 20) as f64),
        ])
    }
}
