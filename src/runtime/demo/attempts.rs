//! The attempts of the demo's history.
//!
//! The real executor runs each script, with a `sleep` that only says how long it would take. The output and the
//! outcome are then moved into the past, and reused for equal attempts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use escapement_actors::dispatcher::outcome_of;
use escapement_actors::ports::{
    ArtifactKey, ArtifactStore, ArtifactWriter, AttemptOrder, Entropy as _, Executor as _, Finished,
    OutputChunk, OutputSink, OutputStore, OutputStream,
};
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::AttemptResult;
use escapement_domain::tasks::action::Action;
use escapement_executor::{ArtifactExchange, InputArtifact, LauncherCommand, ProcessExecutor, ProcessRules};
use escapement_node::clock::{SystemClock, SystemEntropy};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

const SLEEP: &str = "sleep() { echo \"@sleep $1\"; }\n";
/// How long a script takes that does not sleep.
const DURATION_MIN: Span = Span(40);
const MARK: &str = "demo history: this attempt was simulated when the demo was first started";

/// One real run of a script. Each line has its time since the start.
#[derive(Clone)]
struct Sample {
    finished: Finished,
    lines: Arc<[(Span, OutputStream, String)]>,
    duration: Span,
}

pub(super) struct Scripts {
    executor: ProcessExecutor,
    outputs: Arc<dyn OutputStore>,
    /// By action and attempt number.
    samples: BTreeMap<(String, u32), Sample>,
}

impl Scripts {
    pub(super) fn new(
        rules: ProcessRules,
        work: PathBuf,
        artifacts: Arc<dyn ArtifactStore>,
        outputs: Arc<dyn OutputStore>,
    ) -> Result<Self, String> {
        let executor = ProcessExecutor::new(rules, work, LauncherCommand::default(), Arc::new(SystemClock));
        let executor = executor.map_err(|error| error.to_string())?;
        executor.use_exchange(Arc::new(Exchange(artifacts)));
        Ok(Self { executor, outputs, samples: BTreeMap::new() })
    }

    /// Stores the output of an attempt that starts and must end within `period`, and returns its result.
    pub(super) async fn attempt(
        &mut self,
        order: AttemptOrder,
        tenant: TenantId,
        period: Range<Timestamp>,
    ) -> Result<AttemptResult, String> {
        let Sample { finished, lines, duration } = self.sample(order.clone()).await?;
        let percent = 85 + u64::try_from(SystemEntropy.bits() % 30).unwrap_or(0);
        let took = (duration.0 * percent / 100).min(period.end.since(period.start).0);
        let sink = self.outputs.sink(tenant, order.execution, order.attempt);
        sink.write(OutputChunk { at: period.start, stream: OutputStream::System, text: MARK.into() });
        for (after, stream, text) in lines.iter().cloned() {
            sink.write(OutputChunk {
                at: period.start.plus(Span(after.0 * took / duration.0)),
                stream,
                text,
            });
        }
        Ok(AttemptResult {
            execution: order.execution,
            tenant,
            token: order.fencing_token,
            started_at: period.start,
            finished_at: period.start.plus(Span(took)),
            outcome: outcome_of(finished.end, order.result_bytes_max),
            usage: finished.usage,
            artifacts: finished.artifacts,
        })
    }

    async fn sample(&mut self, mut order: AttemptOrder) -> Result<Sample, String> {
        let Action::Process(process) = &mut order.action else { return Err("a task has no script".into()) };
        // A node substitutes values together with secrets. The scripts refer only to their matrix item.
        let values =
            order.values.as_ref().and_then(|values| serde_json::from_str::<Value>(&values.document).ok());
        for (name, value) in values.iter().filter_map(|values| values["matrix"].as_object()).flatten() {
            let (reference, value) = (format!("{{{{matrix.{name}}}}}"), value.as_str().unwrap_or_default());
            process.env.values_mut().for_each(|text| *text = text.replace(&reference, value));
        }
        let key = (format!("{:?} {:?}", process.args, process.env), order.attempt);
        if let Some(sample) = self.samples.get(&key) {
            return Ok(sample.clone());
        }
        process.args.last_mut().into_iter().for_each(|script| script.insert_str(0, SLEEP));
        let captured = Arc::new(Captured::default());
        let finished = self.executor.run(order, captured.clone(), CancellationToken::new()).await;
        let mut chunks = std::mem::take(&mut *captured.0.lock());
        // Without the sleeps, the streams overtake each other. The scripts print their errors last.
        chunks.shared_sort_by_key(|chunk| chunk.stream as u8);
        let (mut lines, mut duration) = (Vec::new(), DURATION_MIN);
        for chunk in &chunks {
            for line in chunk.text.lines() {
                match line.strip_prefix("@sleep ").and_then(|seconds| seconds.parse().ok()) {
                    Some(seconds) => duration.0 += Span::seconds(seconds).0,
                    None => lines.push((duration, chunk.stream, line.to_owned())),
                }
            }
        }
        let sample = Sample { finished, lines: lines.into(), duration };
        // Artifacts are stored for one attempt.
        if sample.finished.artifacts.is_empty() {
            self.samples.insert(key, sample.clone());
        }
        Ok(sample)
    }
}

#[derive(Default)]
struct Captured(Mutex<Vec<OutputChunk>>);

impl OutputSink for Captured {
    fn write(&self, chunk: OutputChunk) {
        self.0.lock().push(chunk);
    }
}

/// Stores artifacts for the first tenant. No script of the history reads those of another.
struct Exchange(Arc<dyn ArtifactStore>);

impl ArtifactExchange for Exchange {
    fn inputs<'a>(&'a self, _: &'a AttemptOrder) -> BoxFuture<'a, Result<Vec<InputArtifact>, String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn create(&self, order: &AttemptOrder) -> Result<Box<dyn ArtifactWriter>, String> {
        let AttemptOrder { task, execution, fencing_token: token, .. } = *order;
        Ok(self.0.create(ArtifactKey { tenant: TenantId(1), task, execution, token }))
    }
}
