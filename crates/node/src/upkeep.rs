//! Starts the service's background loops. They read history, so they have a thread apart from the actors.

use escapement_actors::concurrency;
use escapement_actors::ports::Leadership;
use escapement_actors::thread::TaskThread;
use escapement_service::Service;
use escapement_service::runs::dates;
use escapement_service::runs::test_results::TestResultService;
use tokio::sync::watch;

use super::alerter::evaluate_alerts_periodically;
use super::bulk_operations::advance_while_leading;
use super::notifier::Notifier;

pub(crate) fn start_upkeep(thread: TaskThread, service: Service, leadership: watch::Receiver<Leadership>) {
    let tasks = move || {
        concurrency::spawn_local(TestResultService::record_history(service.clone()));
        concurrency::spawn_local(dates::recall_while_leading(service.clone()));
        concurrency::spawn_local(dates::pass_waits_while_leading(service.clone()));
        Notifier::start(service.clone(), leadership.clone());
        concurrency::spawn_local(evaluate_alerts_periodically(service.clone(), leadership.clone()));
        advance_while_leading(service, leadership)
    };
    // Like the actors, they begin when the caller yields, so a node that it still refuses has done nothing.
    concurrency::spawn_local(async move { thread.spawn(tasks) });
}
