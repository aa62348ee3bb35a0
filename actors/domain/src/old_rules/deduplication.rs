//! The deduplication window below format 24, which keeps whole responses in maps.

use escapement_base::identifier::{CommandId, TenantId};

use crate::messages::command::Idempotency;
use crate::messages::response::CommandResponse;
use crate::state::deduplication::{CommandTimes, Keyed, Remembered, Window, binds_key};

impl Window {
    pub(crate) fn old_remember(
        &mut self,
        times: CommandTimes,
        tenant: TenantId,
        command: CommandId,
        idempotency: Option<&Idempotency>,
        response: &CommandResponse,
    ) {
        let remembered = Remembered::from(response.clone());
        if let Some(Idempotency { key, digest }) = idempotency.filter(|_| binds_key(response)) {
            self.keyed.insert((times.at, tenant, key.clone()), ());
            self.keys.insert(
                (tenant, key.clone()).into(),
                Keyed { digest: *digest, response: remembered.clone() },
            );
        }
        // Not forgotten before it would be refused as expired: the client's clock may be ahead.
        self.by_time.insert((times.at.max(times.issued_at), command), ());
        self.responses.insert(command, remembered);
    }
}
