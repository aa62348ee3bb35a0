//! Notifications whose channels cannot be decrypted, usually because their master key is missing.
//!
//! Invariant: this is logged as an error and recorded as a failed delivery, and no message is dropped.
//! Messages wait until the key is back or the channel is set again.

use std::time::Duration;

use escapement_domain::monitoring::rules::notifications::StoredNotification;

use super::service::place;
use super::{NotificationService, Routing};
use crate::tasks::secrets::service::decryption_error;

/// How often decryption is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Retries between two log lines.
const RETRIES_PER_LOG_LINE: u32 = 300;

impl NotificationService<'_> {
    /// The channels of a notification, or a message for its administrator.
    pub(crate) fn decrypt_channels(
        self,
        tenant: &str,
        name: &str,
        stored: &StoredNotification,
    ) -> Result<Routing, String> {
        let text = match stored.channel.text() {
            Some(text) => text.to_owned(),
            None => self.deps.vault.open(&place(tenant, name), &stored.channel).map_err(|locked| {
                let reason = decryption_error(&stored.channel, locked);
                format!(
                    "the channel cannot be decrypted: {reason}. Restore the key, or set the channel again"
                )
            })?,
        };
        // The parser's message could quote a credential.
        serde_json::from_str(&text)
            .map_err(|_| "the stored channel is not valid. Set the channel again".into())
    }

    /// Logs that the channels cannot be decrypted, until they can.
    pub(super) async fn until_decryptable(self, tenant: &str, name: &str) {
        for tries in 0_u32..u32::MAX {
            let Some(stored) = self.stored_notification(tenant, name) else { return };
            let Err(error) = self.decrypt_channels(tenant, name, &stored) else { return };
            if tries % RETRIES_PER_LOG_LINE == 0 {
                tracing::error!(tenant, notification = name, error, "notification cannot be delivered");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
