//! systemd notifications: ready, watchdog and stopping. Does nothing without a service manager.

use std::time::Duration;

use escapement_actors::concurrency;
use sd_notify::{NotifyState, notify, watchdog_enabled};

/// Watchdog pings per watchdog timeout.
const PINGS_PER_TIMEOUT: u32 = 3;
/// Time allowed after `execution.stop_timeout` to hand back attempts, transfer leadership and sync.
const STOP_ALLOWANCE: Duration = Duration::from_secs(30);
/// Time allowed after `execution.stop_timeout` until a node that restarts itself is ready again.
const RESTART_ALLOWANCE: Duration = Duration::from_secs(600);

fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

/// Reports readiness, then pings the watchdog from the actors' thread, so that a hung node is restarted.
pub fn notify_ready() {
    notify_systemd(NotifyState::Ready);
    let Some(watchdog_timeout) = watchdog_enabled() else { return };
    // The process may have restarted itself with a longer one.
    set_watchdog(watchdog_timeout);
    concurrency::spawn(async move {
        loop {
            notify_systemd(NotifyState::Watchdog);
            tokio::time::sleep(watchdog_timeout / PINGS_PER_TIMEOUT).await;
        }
    });
}

fn set_watchdog(timeout: Duration) {
    notify_systemd(NotifyState::Custom(&format!("WATCHDOG_USEC={}", timeout.as_micros())));
}

/// Gives the node time to stop and to execute itself again. A service that reports stopping is killed if it does not exit.
pub fn notify_restarting(stop_timeout: Duration) {
    if watchdog_enabled().is_some() {
        set_watchdog(stop_timeout + RESTART_ALLOWANCE);
    }
}

/// Reports that the node is stopping, and extends the unit's `TimeoutStopSec` to cover `stop_timeout`.
pub fn notify_stopping(stop_timeout: Duration) {
    notify_systemd(NotifyState::Stopping);
    // The crate's own variant has 32 bits, which hold only 71 minutes.
    notify_systemd(NotifyState::Custom(&format!(
        "EXTEND_TIMEOUT_USEC={}",
        (stop_timeout + STOP_ALLOWANCE).as_micros()
    )));
}
