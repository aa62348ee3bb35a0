//! Puts the lease request of a waiting worker into the same log entry as the start that it waits for.
//!
//! The start wakes the worker's request and waits for it briefly, so the worker's connection and credential are checked as after
//! any other wake-up. Invariant: the start is proposed first. Does not contain: workers that wait on other nodes.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use escapement_domain::messages::command::Request;
use escapement_domain::starts::StartRequest;
use escapement_domain::tasks::scheduling_rules::Requirement;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::proposing::{Proposer, is_manual_start};
use super::router::Submit;
use crate::intent::{Intent, Submission};
use crate::queue_watch::{QueueKey, QueueWatch};

/// How long a start waits for the request that it has woken.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// The starts that wait for a lease request. It is used only on the actors' thread.
#[derive(Default)]
pub(super) struct LeasePairing {
    pub(super) queues: OnceLock<QueueWatch>,
    starts: Mutex<BTreeMap<QueueKey, oneshot::Sender<Submit>>>,
}

/// The queue to which a submission adds a job, if that is empty.
fn empty_queue_of(proposer: &Proposer, Submission { client, intent }: &Submission) -> Option<QueueKey> {
    let Intent::OfTask { task, request } = intent else { return None };
    let queues_job = match request.start_request() {
        Some(StartRequest::Run { jobs, .. }) => jobs.iter().any(|job| job.delay.is_none()),
        _ => is_manual_start(request),
    };
    if !queues_job {
        return None;
    }

    proposer.replica().read(|replica| {
        let task = replica.task(replica.tenant_number(&client.tenant)?, *task)?;
        let Requirement::Queue(queue) = &task.rules.requirement else { return None };
        (replica.queue().waiting_in(task.tenant, queue) == 0).then(|| (client.tenant.clone(), queue.clone()))
    })
}

impl LeasePairing {
    /// Returns the lease request to propose right after an independent command.
    pub(super) async fn lease_for(&self, proposer: &Proposer, submission: &Submission) -> Option<Submit> {
        let key = empty_queue_of(proposer, submission)?;
        if self.starts.lock().contains_key(&key) || !self.queues.get()?.wake_one(&key) {
            return None;
        }
        let (sender, lease) = oneshot::channel();
        self.starts.lock().insert(key.clone(), sender);
        let Ok(lease) = tokio::time::timeout(WAIT_MAX, lease).await else {
            self.starts.lock().remove(&key);
            return None;
        };
        lease.ok()
    }

    /// Passes a lease request to the start that waits for one, and returns any other request.
    pub(super) fn offer(&self, submit: Submit) -> Option<Submit> {
        let Submission { client, intent: Intent::Shared(Request::Lease { queue, .. }) } = &submit.submission
        else {
            return Some(submit);
        };
        let start = self.starts.lock().remove(&(client.tenant.clone(), queue.clone()));
        match start {
            Some(start) => start.send(submit).err(),
            None => Some(submit),
        }
    }
}
