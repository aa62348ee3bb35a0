//! The responses of this node to recent submissions. They stay in memory, because one may show a new credential.

use std::collections::VecDeque;
use std::sync::Arc;

use actix_web::HttpResponse;
use actix_web::body::MessageBody as _;
use actix_web::http::StatusCode;
use actix_web::http::header::HeaderMap;
use actix_web::web::Bytes;
use escapement_base::limits::IDEMPOTENCY_WINDOW;
use escapement_base::timestamp::Timestamp;
use parking_lot::Mutex;

use crate::context::frame::Rendered;

/// Submissions that one node remembers.
const SUBMISSIONS_MAX: usize = 4_096;

/// The response to a submission. It is locked while the handler runs.
type Slot = Arc<tokio::sync::Mutex<Option<StoredResponse>>>;

/// The recent submissions, oldest first.
#[derive(Default)]
pub(crate) struct Submissions(Mutex<VecDeque<Submission>>);

struct Submission {
    digest: [u8; 32],
    expires_at: Timestamp,
    slot: Slot,
}

impl Submissions {
    /// The slot of a submission, which is empty for a new one.
    pub(super) fn slot(&self, digest: [u8; 32], now: Timestamp) -> Slot {
        let mut recent = self.0.lock();
        recent.retain(|submission| submission.expires_at > now);
        if let Some(known) = recent.iter().find(|submission| submission.digest == digest) {
            return known.slot.clone();
        }

        if recent.len() == SUBMISSIONS_MAX {
            recent.pop_front();
        }
        let slot = Slot::default();
        recent.push_back(Submission { digest, expires_at: now.plus(IDEMPOTENCY_WINDOW), slot: slot.clone() });
        slot
    }
}

/// A response that can be sent again.
pub(super) struct StoredResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
    is_page: bool,
}

impl StoredResponse {
    pub(super) fn of(response: HttpResponse) -> Self {
        let is_page = response.extensions().contains::<Rendered>();
        let (head, body) = response.into_parts();
        let body = body.try_into_bytes().unwrap_or_default();
        Self { status: head.status(), headers: head.headers().clone(), body, is_page }
    }

    pub(super) fn response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status).body(self.body.clone());
        *response.headers_mut() = self.headers.clone();
        if self.is_page {
            response.extensions_mut().insert(Rendered);
        }
        response
    }
}
