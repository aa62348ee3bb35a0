//! This process as an [instance](escapement_domain::hosts::instance) of its agent, and whether it can start work.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::limits::LABEL_BYTES_MAX;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::instance::{Instance, InstanceReport};

use super::ports::Supervisors;

/// How often the host's disk is checked, at most.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a host takes no work after a start has failed although the check passes.
const UNEXPLAINED_FAILURE_DELAY: Duration = Duration::from_secs(60);

pub(super) struct OwnInstance {
    supervisors: Arc<dyn Supervisors>,
    instance: Instance,
    /// The probe of the last response.
    pub(super) probe: u64,
    obstacle: Option<Arc<str>>,
    next_check: Duration,
}

/// The cluster accepts one short line.
fn as_line(text: &str) -> Arc<str> {
    let line = text.replace(char::is_control, " ");
    line[..line.floor_char_boundary(LABEL_BYTES_MAX)].into()
}

impl OwnInstance {
    pub(super) fn new(supervisors: Arc<dyn Supervisors>, id: u64) -> Self {
        let started = Span(u64::try_from(supervisors.now().as_millis()).unwrap_or(u64::MAX));
        let mut instance =
            Instance::new(id, supervisors.lock(), started, as_line(&supervisors.description()));
        instance.origin = supervisors.origin();
        Self { supervisors, instance, probe: 0, obstacle: None, next_check: Duration::ZERO }
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.obstacle.is_some()
    }

    pub(super) fn report(&mut self) -> InstanceReport {
        let now = self.supervisors.now();
        if now >= self.next_check {
            self.next_check = now + CHECK_INTERVAL;
            self.set_obstacle(self.supervisors.check().err().as_ref());
        }
        let mut report = InstanceReport::of(self.instance.clone());
        report.probe = self.probe;
        report.obstacle.clone_from(&self.obstacle);
        report
    }

    pub(super) fn note_failed_start(&mut self, error: &io::Error) {
        let checked = self.supervisors.check().err();
        let delay = if checked.is_some() { CHECK_INTERVAL } else { UNEXPLAINED_FAILURE_DELAY };
        self.next_check = self.supervisors.now() + delay;
        self.set_obstacle(Some(checked.as_ref().unwrap_or(error)));
    }

    fn set_obstacle(&mut self, error: Option<&io::Error>) {
        match (error, &self.obstacle) {
            (Some(error), None) => {
                tracing::error!(%error, "this host cannot start work");
                self.obstacle = Some(as_line(&error.to_string()));
            }
            (None, Some(_)) => {
                tracing::info!("this host can start work again");
                self.obstacle = None;
            }
            // Each new wording would be an event.
            (Some(_), Some(_)) | (None, None) => {}
        }
    }
}
