//! Reads the end of a ping's body, which may have any size and encoding.

use std::time::Duration;

use actix_web::web::Payload;
use escapement_service::monitoring::monitors::OutputTail;
use futures::StreamExt as _;

/// The longest wait for a body. The ping is then recorded with the part that has arrived.
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the end of a body as text. A body that breaks off or stalls does not fail the ping.
pub(super) async fn tail_of(mut payload: Payload) -> String {
    let mut tail = OutputTail::default();
    let read = async {
        while let Some(Ok(chunk)) = payload.next().await {
            tail.push(&chunk);
        }
    };
    let _ = tokio::time::timeout(BODY_TIMEOUT, read).await;
    tail.text()
}
