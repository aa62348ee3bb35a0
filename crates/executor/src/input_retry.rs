//! The one loop in which nodes and agents repeat a request for the artifacts of earlier steps.

use std::fmt::Display;
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Repeats a request until it succeeds, or fails with an error that is not transient. The attempt's timeout ends that.
///
/// # Errors
/// The first error that is not transient.
pub async fn retry_input<T, E: Display, F: Future<Output = Result<T, E>>>(
    request: impl Fn() -> F,
    is_transient: impl Fn(&E) -> bool,
) -> Result<T, E> {
    loop {
        match request().await {
            Err(error) if is_transient(&error) => {
                tracing::warn!(%error, "cannot fetch the artifacts of earlier steps; will retry");
            }
            other => return other,
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
