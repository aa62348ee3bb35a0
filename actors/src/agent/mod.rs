//! The agent's loop: it exchanges heartbeats for attempts, and passes both between the cluster and supervisors.
//!
//! Invariants: an attempt starts at most once, because the cluster records its acceptance first and then never sends
//! it again. An older cluster relies on the journal, which keeps an attempt until the cluster no longer lists it.
//! A deadline counts from when an acknowledged heartbeat was sent, so it passes here before it
//! passes on the leader. Attempts of one execution never run on a host at the same time.
//!
//! Does not contain: HTTP, processes or files, which are behind [`Cluster`], [`Supervisors`] and [`LoanStore`].
//!
//! An attempt on a host:
//!
//! 1. `apply` grants the execution to an agent, in the same step as it would to a node.
//! 2. The node that holds the agent's long poll responds with the order, including its secrets.
//! 3. The agent accepts it in its next request. After the response, it journals the attempt and starts
//!    a supervisor, which runs the executor and spools the output.
//! 4. Later heartbeats upload the output and the result. The node proposes the result once it has stored all
//!    output.

mod instance;
mod loans;
mod ports;
mod session;
mod steady_time;

use std::sync::Arc;
use std::time::Duration;

use escapement_boxed::boxed;
use escapement_domain::hosts::AgentReport;
use escapement_domain::hosts::instance::Standing;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::loans::Loans;
pub use self::ports::{Cluster, LoanStore, LocalAttempt, Supervisors, SyncError};
use self::session::Session;
use crate::ports::{Clock, Entropy};

/// The fact with the users that an agent's programs may ask for, separated by spaces. Without it they are unknown.
pub const USERS_FACT: &str = "users";

/// The delay after the first failed request. It doubles up to the maximum.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(3);
/// The shortest time between two messages about one outage.
const LOG_INTERVAL: Duration = Duration::from_secs(20);
/// How long new output waits for more, so that a talkative job does not cause a request for each line.
const OUTPUT_DELAY: Duration = Duration::from_millis(200);
/// How often an instance asks whether it may replace another.
const CLAIM_INTERVAL: Duration = Duration::from_millis(500);
/// How long a stopping agent tries to tell the cluster.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(2);

/// Dependencies of an agent.
#[derive(Clone)]
pub struct AgentDependencies {
    /// The cluster.
    pub cluster: Arc<dyn Cluster>,
    /// The host's attempts.
    pub supervisors: Arc<dyn Supervisors>,
    /// The host's loans.
    pub ledger: Arc<dyn LoanStore>,
    /// The clock by which lent occurrences are due.
    pub clock: Arc<dyn Clock>,
    /// Spreads the retries of many agents.
    pub entropy: Arc<dyn Entropy>,
    /// What the agent reports about itself. A change is sent at once.
    pub report: watch::Receiver<AgentReport>,
}

impl std::fmt::Debug for AgentDependencies {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("AgentDependencies")
    }
}

/// Runs an agent until `stop` fires. Its attempts keep running, and the next start reattaches to them.
///
/// # Errors
/// The cluster's reason for rejecting the agent's key, or for refusing this instance.
#[boxed]
pub async fn run(dependencies: AgentDependencies, stop: CancellationToken) -> Result<(), String> {
    let loans = Arc::new(Loans::load(&dependencies));
    let mut session =
        Session::new(dependencies.supervisors.clone(), loans.clone(), dependencies.entropy.bits() as u64);
    let work = async {
        tokio::select! {
            biased;
            rejected = serve(&dependencies, &mut session, &loans) => rejected,
            never = loans.run() => never,
        }
    };
    if let Some(rejected) = stop.run_until_cancelled(work).await {
        return Err(rejected);
    }
    // Without slots, the agent gets no work that another host could start at once.
    let report = AgentReport { slots: 0, ..dependencies.report.borrow().clone() };
    let request = session.farewell(report);
    if !matches!(tokio::time::timeout(FAREWELL_TIMEOUT, dependencies.cluster.sync(request)).await, Ok(Ok(_)))
    {
        tracing::debug!("the cluster was not told that the agent stops");
    }
    Ok(())
}

/// Returns only if the cluster rejects the agent.
async fn serve(dependencies: &AgentDependencies, session: &mut Session, loans: &Loans) -> String {
    let supervisors = &dependencies.supervisors;
    let mut delay = None;
    let mut logged = (String::new(), Duration::ZERO);
    let mut reports = dependencies.report.clone();
    loop {
        let report = reports.borrow_and_update().clone();
        let request = session.request(report);
        let (sent, timeout) = (supervisors.now(), session.timeout_of(&request));
        let is_held = request.wait.0 > 0;
        let response = tokio::select! {
            biased;
            response = tokio::time::timeout(timeout, dependencies.cluster.sync(request)) => response,
            () = news(session, supervisors, loans), if is_held => continue,
            Ok(()) = reports.changed(), if is_held => continue,
        };
        loans.exchanged.notify_one();
        let error = match response {
            Ok(Ok(response)) => {
                if delay.take().is_some() {
                    tracing::info!(node = %response.node, "connected to the cluster again");
                }
                match session.admit(response.admission.as_ref(), sent) {
                    Standing::Refused(other) => {
                        supervisors.yield_to_other_instance();
                        return format!(
                            "it already runs as {other}, and this data directory has the same key"
                        );
                    }
                    Standing::Waiting => tokio::time::sleep(CLAIM_INTERVAL).await,
                    _ if session.apply(response, sent) => {}
                    _ => tokio::time::sleep(RETRY_DELAY_MAX / 3).await,
                }
                continue;
            }
            Ok(Err(SyncError::Rejected(reason))) => return reason,
            Ok(Err(SyncError::Unavailable(error))) => error,
            Err(_) => format!("no response within {timeout:?}"),
        };
        // The reason can change during an outage, for example when a restored cluster does not know the agent.
        if delay.is_none() || (error != logged.0 && sent >= logged.1 + LOG_INTERVAL) {
            tracing::warn!(error, "cannot reach the cluster; running attempts continue");
            logged = (error, sent);
        }
        session.lost_contact();
        let longest = RETRY_DELAY_MAX.min(session.heartbeat_interval());
        let next = delay.map_or(RETRY_DELAY_MIN, |delay: Duration| delay * 2).min(longest);
        delay = Some(next);
        let per_mille = u32::try_from(dependencies.entropy.bits() % 500).unwrap_or(0) + 500;
        tokio::time::sleep(next * per_mille / 1_000).await;
    }
}

/// Resolves when there is something to report: an end at once, and output after a short delay.
async fn news(session: &Session, supervisors: &Arc<dyn Supervisors>, loans: &Loans) {
    while !session.has_news() {
        tokio::select! {
            biased;
            () = supervisors.changed() => {}
            () = loans.decided.notified() => {}
        }
    }
    let ended = async {
        while !session.has_ended_attempt() {
            supervisors.changed().await;
        }
    };
    // Either way there is news.
    let _ = tokio::time::timeout(OUTPUT_DELAY, ended).await;
}
