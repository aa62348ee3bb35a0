//! Delivers notifications while this node is the leader.
//!
//! Each notification has its own task, so a dead channel cannot delay the others. Does not contain: what is
//! sent and when, which the service decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_actors::ports::Leadership;
use escapement_base::collecting::CollectTree as _;
use escapement_service::Service;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// How often new notifications are picked up.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before a notification is retried after an error.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A notification's tenant and name. Its task follows changes by itself: if a new version restarted the task,
/// a message that it had already begun to send would be sent twice.
type NotificationKey = (Arc<str>, Arc<str>);

/// Runs the delivery tasks of notifications.
pub(crate) struct Notifier {
    service: Service,
    leadership: watch::Receiver<Leadership>,
}

impl Notifier {
    /// Starts the notifier in the caller's `LocalSet`.
    pub(crate) fn start(service: Service, leadership: watch::Receiver<Leadership>) {
        concurrency::spawn_local(Self { service, leadership }.run());
    }

    /// Runs one task per notification whenever this node is the leader.
    async fn run(mut self) {
        while self.leadership.wait_for(|now| now.leading).await.is_ok() {
            let mut running: BTreeMap<NotificationKey, AbortOnDropHandle<()>> = BTreeMap::new();
            while self.leadership.borrow().leading {
                let all = self.service.notification_service().all_notifications();
                let present: BTreeSet<_> =
                    all.into_iter().map(|(tenant, name, _)| (tenant, name)).collect_tree();
                running.retain(|notification, _| present.contains(notification));
                for notification in present {
                    running.entry(notification).or_insert_with_key(|(tenant, name)| {
                        let following = follow(self.service.clone(), tenant.clone(), name.clone());
                        AbortOnDropHandle::new(concurrency::spawn_local(following))
                    });
                }
                if matches!(tokio::time::timeout(POLL_INTERVAL, self.leadership.changed()).await, Ok(Err(_)))
                {
                    return;
                }
            }
        }
    }
}

async fn follow(service: Service, tenant: Arc<str>, name: Arc<str>) {
    loop {
        if let Err(error) = service.notification_service().notify_next(&tenant, &name).await {
            tracing::debug!(%tenant, notification = %name, %error, "notification processing failed; will retry");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
