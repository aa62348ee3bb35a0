//! Tells open pages when to refresh. `scripts/live.js` is the other half.
//!
//! A page refreshes at every tick, and not only after an event, because output, deadlines and the health of nodes
//! change without one. All streams share a fixed rate of ticks, which bounds the load on the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use actix_web::web::{Bytes, Data};
use actix_web::{Error, HttpResponse};
use futures::stream;

use super::frame::{Page, Visitor};

/// Ticks per second of all streams together.
const TICKS_PER_SECOND_MAX: u32 = 8;
const TICK_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The number of open streams.
#[derive(Clone, Debug, Default)]
pub struct OpenPages(Arc<AtomicU32>);

/// A page's subscription, which ends on drop.
struct OpenPage(Arc<AtomicU32>);

impl OpenPages {
    fn open(&self) -> OpenPage {
        self.0.fetch_add(1, Ordering::Relaxed);
        OpenPage(self.0.clone())
    }
}

impl Drop for OpenPage {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl OpenPage {
    fn tick_interval(&self) -> Duration {
        let open = self.0.load(Ordering::Relaxed);
        TICK_INTERVAL_MIN.max(Duration::from_secs(1) * open / TICKS_PER_SECOND_MAX)
    }
}

/// Streams ticks. Each has the milliseconds until the next one, so that a page can tell a busy node from a lost one.
pub(crate) async fn live(visitor: Visitor, open_pages: Data<OpenPages>) -> Page {
    let service = visitor.call.service.clone();
    let ticks = stream::unfold((open_pages.open(), Duration::ZERO), move |(page, pause)| {
        let service = service.clone();
        async move {
            service.audit_service().sleep_while_running(pause).await.ok()?;
            let interval = page.tick_interval();
            let tick = Bytes::from(format!("data: {}\n\n", interval.as_millis()));
            Some((Ok::<_, Error>(tick), (page, interval)))
        }
    });
    Ok(HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header(("X-Accel-Buffering", "no"))
        .streaming(ticks))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refresh_rate_is_bounded_for_any_number_of_open_pages() {
        let all = OpenPages::default();
        let only = all.open();
        assert_eq!(only.tick_interval(), TICK_INTERVAL_MIN);
        let others: Vec<OpenPage> = (1..500).map(|_| all.open()).collect();
        assert!(others.iter().chain([&only]).all(|page| page.tick_interval().as_millis() == 62_500));
        drop(others);
        assert_eq!(only.tick_interval(), TICK_INTERVAL_MIN);
    }
}
