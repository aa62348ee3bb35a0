//! The background scrub: reads all stored data at a limited rate, so that damage is found while peers still
//! have intact copies.
//!
//! Its position is saved in the data directory, and a restart continues the pass. The readers report what
//! they find to the [repairer](escapement_node::repairer).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actix_web::web;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Clock as _;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tenants::shard::Residency;
use escapement_history::projection::{Projections, ScrubCursor, ScrubStep};
use escapement_node::assembly::Node;
use escapement_node::clock::SystemClock;
use escapement_node::recovery::publish_damage;
use escapement_node::repairs::{FileKind, Repair, Repairs};
use escapement_raft::Group;
use escapement_security::write_secret;
use escapement_store::repair_key_copies;
use escapement_telemetry::Metrics;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::config::{Config, ScrubConfig};

const PROGRESS_FILE: &str = "scrub.json";
/// Delay after startup, to let the node catch up.
const START_DELAY: Duration = Duration::from_secs(30);
/// How often the position is saved during a pass.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a step failed for another reason than damage.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// The delay of each step while a moving tenant is paused, which needs the processor more urgently.
const TRANSIT_DELAY: Duration = Duration::from_secs(10);

/// The progress that is saved across restarts.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Progress {
    /// Where the current pass continues; none between passes.
    cursor: Option<ScrubCursor>,
    completed_at: Option<Timestamp>,
}

/// The scrub of one node.
pub(super) struct Scrub {
    config: ScrubConfig,
    /// How long output is kept.
    keep_output: Duration,
    /// The data directory.
    data: PathBuf,
    replica: Arc<LocalReplica>,
    projections: Projections,
    group: Group,
    metrics: Metrics,
}

/// Restores one copy of the data keys from the other, if it needs that.
pub(super) fn repair_data_key(data: &Path) -> io::Result<()> {
    if let Some((file, reason)) = repair_key_copies(data)? {
        let outcome = "restored from the other copy".into();
        Repairs::of(data).record(Repair {
            kind: FileKind::DataKey,
            file: file.into(),
            reason: reason.into(),
            outcome,
        });
    }
    Ok(())
}

impl Scrub {
    pub(super) fn new(config: &Config, data: &Path, node: &Node, metrics: Metrics) -> Self {
        Self {
            config: config.storage.scrub,
            keep_output: config.execution.keep_output,
            data: data.to_owned(),
            replica: node.replica.clone(),
            projections: node.projections.clone(),
            group: node.group.clone(),
            metrics,
        }
    }

    /// Runs passes for the lifetime of the node.
    pub(super) async fn run(self) {
        // A damaged progress file only costs one pass.
        let saved = std::fs::read(self.data.join(PROGRESS_FILE)).ok();
        let mut progress: Progress =
            saved.and_then(|saved| serde_json::from_slice(&saved).ok()).unwrap_or_default();
        self.publish(&progress);
        if !self.config.enabled {
            return;
        }
        sleep(START_DELAY.min(self.config.interval)).await;
        loop {
            if let (None, Some(completed_at)) = (&progress.cursor, progress.completed_at) {
                let since = SystemClock.now().since(completed_at).0;
                sleep(self.config.interval.saturating_sub(Duration::from_millis(since))).await;
            }
            self.yield_to_moves().await;
            self.check_whole_files().await;
            self.check_in_steps(&mut progress).await;
            progress.completed_at = Some(SystemClock.now());
            self.save(&progress);
            self.publish(&progress);
        }
    }

    async fn yield_to_moves(&self) {
        if self.replica.read(|state| state.residencies().values().any(Residency::awaits_takeover)) {
            sleep(TRANSIT_DELAY).await;
        }
    }

    /// The checks that are quick enough to be made in one step, at the beginning of a pass and whenever it is
    /// continued. Each one sets its kind of `escapement_damaged_files`, and records what it repairs with
    /// [`Repairs`].
    async fn check_whole_files(&self) {
        let data = self.data.clone();
        let repaired = web::block(move || repair_data_key(&data))
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)));
        self.metrics.damage.set_damaged(FileKind::DataKey.name(), usize::from(repaired.is_err()));
        if let Err(error) = repaired {
            tracing::error!(%error, "cannot repair data.key; take a backup before this node is restarted");
        }
        let unrepaired = self.group.verify_storage().await;
        publish_damage(&self.group, &unrepaired, &self.metrics);
    }

    /// Verifies event files, output and read models from the saved position to the end.
    async fn check_in_steps(&self, progress: &mut Progress) {
        let mut saved_at = SystemClock.monotonic();
        let keep_output = Span(u64::try_from(self.keep_output.as_millis()).unwrap_or(u64::MAX));
        loop {
            self.yield_to_moves().await;
            let cursor = progress.cursor.clone().unwrap_or_default();
            let ScrubStep { bytes, next } =
                match self.projections.scrub(cursor, SystemClock.now().minus(keep_output)).await {
                    Ok(step) => step,
                    Err(error) => {
                        tracing::warn!(%error, "the scrub cannot read stored data; will retry");
                        sleep(RETRY_DELAY.min(self.config.interval)).await;
                        continue;
                    }
                };
            self.metrics.damage.scrubbed_bytes.inc_by(bytes);
            sleep(Duration::from_micros(bytes.saturating_mul(1_000_000) / self.config.bytes_per_second))
                .await;
            progress.cursor = next;
            if progress.cursor.is_none() {
                return;
            }
            if SystemClock.monotonic().saturating_sub(saved_at) >= SAVE_INTERVAL {
                self.save(progress);
                saved_at = SystemClock.monotonic();
            }
        }
    }

    /// Known damage is kept in memory only. While there is some, a restart starts the pass again and finds it
    /// again.
    fn save(&self, progress: &Progress) {
        let is_damaged = !self.projections.open_damage().is_empty();
        let from_the_start =
            Progress { cursor: Some(ScrubCursor::default()), completed_at: progress.completed_at };
        let bytes =
            serde_json::to_vec(if is_damaged { &from_the_start } else { progress }).map_err(io::Error::other);
        if let Err(error) = bytes.and_then(|bytes| write_secret(&self.data.join(PROGRESS_FILE), &bytes)) {
            tracing::warn!(%error, "cannot save the position of the scrub");
        }
    }

    fn publish(&self, progress: &Progress) {
        self.metrics.damage.scrub_completed.set(progress.completed_at.map_or(0, |at| at.0 / 1_000));
    }
}
