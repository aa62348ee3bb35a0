//! The built-in backup operation.

use std::sync::Arc;

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{Clock, Entropy};
use escapement_audit::backup::{Contents, Rotation};
use escapement_executor::Backups;
use escapement_history::projection::Projections;
use escapement_security::Vault;
use escapement_service::admin::cluster::backup::events_of;
use escapement_service::runs::attempt_files::uploads_for_backup;
use escapement_service::{ReadModels, Service};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Lets a task write backups of the cluster on the node that runs it.
pub(super) fn backups(
    cluster: Arc<str>,
    replica: Arc<LocalReplica>,
    read_models: Projections,
    clock: Arc<dyn Clock>,
    vault: Vault,
    entropy: Arc<dyn Entropy>,
    service: Service,
) -> Backups {
    Arc::new(move |parameters| {
        let cluster = cluster.clone();
        let replica = replica.clone();
        let clock = clock.clone();
        let read_models = read_models.clone();
        let vault = vault.clone();
        let entropy = entropy.clone();
        let uploads = uploads_for_backup(service.clone());
        Box::pin(async move {
            let rotation: Rotation = serde_json::from_str(&parameters).map_err(|error| error.to_string())?;
            if !read_models.complete() {
                return Err("this node is still fetching its event history".into());
            }
            let events = events_of(ReadModels::new(read_models.clone()));
            let hold = read_models.log().hold();
            let contents = Contents::freeze(&cluster, clock.now(), &replica, events, hold);
            let contents = contents.encrypted(&vault, &*entropy).with_uploads(uploads);
            let folded = read_models.wait_folded(contents.manifest().log_index).await;
            folded.map_err(|failure| failure.to_string())?;
            let cancelled = CancellationToken::new();
            // Cancels the backup when the attempt is dropped.
            let _attempt = cancelled.clone().drop_guard();
            // Reading files needs the runtime's blocking threads, so this must not take one.
            let (runtime, (done, taken)) = (Handle::current(), oneshot::channel());
            let thread = std::thread::Builder::new().name("backup".into()).spawn(move || {
                let _runtime = runtime.enter();
                drop(done.send(rotation.take(contents, &cancelled)));
            });
            thread.map_err(|error| error.to_string())?;
            let taken = taken.await.map_err(|error| error.to_string())?;
            taken.map(|taken| taken.to_string()).map_err(|error| error.to_string())
        })
    })
}
