//! Reads the Pods of attempts directly, where a watch may be behind. Attempts that stop together share their requests.
//!
//! Invariant: a read is served by a request that is sent after the read began.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::Value;
use tokio::sync::Notify;

use super::api::{Api, ApiError, collection};
use super::job::ATTEMPT_LABEL;
use super::status::items;

/// The Jobs in one selector. Its URL stays below 8 KiB, which is a usual limit of proxies.
const JOBS_PER_LIST_MAX: usize = 100;
/// The pause after a list that was not full. Each makes the server scan the namespace.
const LIST_INTERVAL: Duration = Duration::from_millis(500);

struct Read {
    job: String,
    reply: oneshot::Sender<Result<Vec<Value>, ApiError>>,
}

/// The reads of one namespace.
#[derive(Default)]
pub(super) struct PodReader {
    waiting: Mutex<Vec<Read>>,
    added: Notify,
}

impl PodReader {
    pub(super) async fn read(&self, job: String) -> Result<Vec<Value>, ApiError> {
        let (reply, pods) = oneshot::channel();
        self.waiting.lock().push(Read { job, reply });
        self.added.notify_one();
        pods.await.unwrap_or_else(|_| Err(ApiError::unanswered("the agent is stopping")))
    }

    fn next_batch(&self) -> Vec<Read> {
        let mut waiting = self.waiting.lock();
        let length = waiting.len().min(JOBS_PER_LIST_MAX);
        let rest = waiting.split_off(length);
        std::mem::replace(&mut waiting, rest)
    }

    pub(super) async fn serve(self: Arc<Self>, api: Arc<Api>, namespace: String) {
        let path = collection(&namespace, "pods");
        loop {
            let batch = self.next_batch();
            if batch.is_empty() {
                self.added.notified().await;
                continue;
            }

            let jobs: Vec<&str> = batch.iter().map(|read| read.job.as_str()).collect();
            let selector = format!("{ATTEMPT_LABEL} in ({})", jobs.join(","));
            let list = api.call(Method::GET, &path, &[("labelSelector", &selector)], None).await;

            let is_full = batch.len() == JOBS_PER_LIST_MAX;
            for Read { job, reply } in batch {
                let is_own = |pod: &&Value| pod["metadata"]["labels"][ATTEMPT_LABEL] == job;
                // An attempt that was given up no longer waits.
                let _ = reply.send(match &list {
                    Ok(list) => Ok(items(&list["items"]).iter().filter(is_own).cloned().collect()),
                    Err(error) => Err(error.clone()),
                });
            }
            if !is_full {
                tokio::time::sleep(LIST_INTERVAL).await;
            }
        }
    }
}
