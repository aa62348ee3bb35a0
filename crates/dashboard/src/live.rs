//! Notifies open pages of changes so that they refresh.
//!
//! Pages are notified in turn at a fixed total rate, which bounds the load on the node however many are open.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use actix_web::web::{Bytes, Data};
use actix_web::{Error, HttpResponse};
use futures::stream;
use tokio::time::sleep;

use super::frame::{Page, Visitor};

/// Pages notified per second.
const REFRESHES_PER_SECOND: u32 = 8;
/// Minimum interval between notifications of one page.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Interval after which a page refreshes even without a change, to update its relative times.
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(15);

/// The subscribed pages.
#[derive(Clone, Debug, Default)]
pub struct OpenPages(Arc<Count>);

#[derive(Debug, Default)]
struct Count {
    open: AtomicU32,
    opened_total: AtomicU32,
}

/// A page's subscription, which ends on drop.
struct OpenPage {
    count: Arc<Count>,
    number: u32,
}

impl OpenPages {
    fn open(&self) -> OpenPage {
        self.0.open.fetch_add(1, Ordering::Relaxed);
        let number = self.0.opened_total.fetch_add(1, Ordering::Relaxed);
        OpenPage { count: self.0.clone(), number }
    }
}

impl Drop for OpenPage {
    fn drop(&mut self) {
        self.count.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl OpenPage {
    /// Returns how long this page waits for its turn after a change, and how long it then pauses before
    /// listening again.
    fn delays(&self) -> (Duration, Duration) {
        let open = self.count.open.load(Ordering::Relaxed).max(1);
        let pace = REFRESH_INTERVAL_MIN.max(Duration::from_secs(1) * open / REFRESHES_PER_SECOND);
        let turn = pace * (self.number % open) / open;
        (turn, pace - turn)
    }
}

/// Streams a refresh event to a page after each change, and periodically without one.
pub(crate) async fn live(visitor: Visitor, open_pages: Data<OpenPages>) -> Page {
    let service = visitor.call.service.clone();
    let caller = visitor.caller;
    let begin = (open_pages.open(), service.audit_service().last_event(caller.tenant()), Duration::ZERO);
    let events = stream::unfold(begin, move |(page, seen, pause)| {
        let service = service.clone();
        let caller = caller.clone();
        async move {
            sleep(pause).await;
            service.audit_service().await_event(&caller, seen, REFRESH_INTERVAL_MAX).await.ok()?;
            let (turn, rest) = page.delays();
            sleep(turn).await;
            let seen = service.audit_service().last_event(caller.tenant());
            Some((Ok::<_, Error>(Bytes::from(format!("data: {seen}\n\n"))), (page, seen, rest)))
        }
    });
    Ok(HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header(("X-Accel-Buffering", "no"))
        .streaming(events))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A few pages are notified immediately; many take turns.
    #[test]
    fn the_refresh_rate_is_bounded_for_any_number_of_open_pages() {
        let all = OpenPages::default();
        let only = all.open();
        assert_eq!(only.delays(), (Duration::ZERO, REFRESH_INTERVAL_MIN));
        let others: Vec<OpenPage> = (1..500).map(|_| all.open()).collect();
        let pages = || others.iter().chain([&only]);
        let notified_within =
            |seconds| pages().filter(|page| page.delays().0 < Duration::from_secs(seconds)).count();
        assert_eq!([notified_within(1), notified_within(10), notified_within(25)], [8, 80, 200]);
        assert!(pages().all(|page| page.delays().0 + page.delays().1 == Duration::from_millis(62_500)));
        drop(others);
        assert_eq!(only.delays(), (Duration::ZERO, REFRESH_INTERVAL_MIN));
    }
}
