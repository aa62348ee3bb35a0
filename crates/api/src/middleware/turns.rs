//! Keeps one tenant's requests from occupying the threads that serve all tenants. Every handler runs through it.
//!
//! A handler passes long work to the [pool](escapement_actors::pool), which may refuse the request. What a handler does on this
//! thread is measured: when a tenant has used its slice, its requests pause, and then continue one at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use actix_web::{HttpMessage as _, HttpRequest};
use escapement_actors::pool::unless_refused;
use escapement_actors::ports::Clock;
use escapement_security::Principal;
use futures::future::LocalBoxFuture;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// A shorter step of a handler is not counted, so small requests never cause a pause.
const COUNTED_MIN: Duration = Duration::from_millis(1);
/// The time that a tenant may use before a pause.
const SLICE: Duration = Duration::from_millis(20);
/// Long enough for this thread to read its sockets, and to serve the small requests of other tenants.
const PAUSE: Duration = Duration::from_millis(2);

thread_local! {
    static USAGE: RefCell<ThreadUsage> = RefCell::default();
}

/// Times are on the monotonic clock.
#[derive(Default)]
struct ThreadUsage {
    /// Requests without a tenant share the empty name.
    tenants: BTreeMap<String, TenantUsage>,
    /// No tenant pauses after this time.
    paused_until: Duration,
}

#[derive(Default)]
struct TenantUsage {
    /// Since its last pause.
    used: Duration,
    paused_until: Duration,
    /// The requests that have met a pause. They keep their order, so that a long one cannot starve the others.
    line: Arc<Mutex<()>>,
}

/// Runs a handler in its tenant's turns. `None` if the pool has refused it, in which case it has changed nothing.
pub(super) async fn serve<T>(
    clock: &dyn Clock,
    request: &HttpRequest,
    handler: LocalBoxFuture<'_, T>,
) -> Option<T> {
    let mut handler = pin!(unless_refused(handler));
    loop {
        let mut began = clock.monotonic();
        let mut turn = None;
        if USAGE.with_borrow(|usage| began < usage.paused_until) {
            // Boxed, so that no other request pays for the size of this future.
            turn = Box::pin(await_turn(clock, request)).await;
            began = clock.monotonic();
        }

        let polled = futures::poll!(handler.as_mut());
        let ended = clock.monotonic();
        if ended >= began + COUNTED_MIN {
            charge(request, ended - began, ended);
        }
        drop(turn);

        match polled {
            Poll::Ready(response) => return response,
            Poll::Pending => futures::pending!(),
        }
    }
}

fn with_tenant<T>(request: &HttpRequest, access: impl FnOnce(&mut TenantUsage) -> T) -> T {
    let tenant = request.extensions().get::<Principal>().map(|principal| principal.tenant.clone());
    USAGE.with_borrow_mut(|usage| access(usage.tenants.entry(tenant.unwrap_or_default()).or_default()))
}

/// Returns at once unless the request's tenant pauses.
async fn await_turn(clock: &dyn Clock, request: &HttpRequest) -> Option<OwnedMutexGuard<()>> {
    let line = with_tenant(request, |tenant| {
        (clock.monotonic() < tenant.paused_until).then(|| tenant.line.clone())
    })?;
    let turn = line.lock_owned().await;

    // The request before it may have begun another pause.
    let left = with_tenant(request, |tenant| tenant.paused_until).saturating_sub(clock.monotonic());
    if !left.is_zero() {
        tokio::time::sleep(left.min(PAUSE)).await;
    }
    Some(turn)
}

fn charge(request: &HttpRequest, used: Duration, now: Duration) {
    let paused_until = with_tenant(request, |tenant| {
        tenant.used += used;
        if tenant.used >= SLICE {
            tenant.used = Duration::ZERO;
            tenant.paused_until = now + PAUSE;
        }
        tenant.paused_until
    });
    USAGE.with_borrow_mut(|usage| usage.paused_until = usage.paused_until.max(paused_until));
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use actix_web::test::TestRequest;
    use escapement_base::timestamp::Timestamp;
    use futures::FutureExt as _;
    use futures::future::join_all;

    use super::*;

    /// Milliseconds that only handlers advance.
    #[derive(Default)]
    struct WorkClock(AtomicU64);

    impl Clock for WorkClock {
        fn now(&self) -> Timestamp {
            Timestamp(0)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.0.load(Ordering::Relaxed))
        }
    }

    #[actix_web::test]
    async fn another_tenant_is_served_after_one_long_request_and_not_after_all() {
        let clock = WorkClock::default();
        let served = RefCell::new(Vec::new());
        let call = async |(tenant, millis): (&'static str, u64)| {
            let request = TestRequest::default().to_http_request();
            let principal =
                Principal { subject: "ada".into(), tenant: tenant.into(), roles: Vec::new(), limits: None };
            request.extensions_mut().insert(principal);
            let handler = async {
                clock.0.fetch_add(millis, Ordering::Relaxed);
                served.borrow_mut().push((tenant, millis));
            };
            serve(&clock, &request, handler.boxed_local()).await
        };

        let requests = [("busy", 30), ("busy", 31), ("busy", 0), ("busy", 32), ("quiet", 0)];
        join_all(requests.map(&call)).await;
        assert_eq!(*served.borrow(), [("busy", 30), ("quiet", 0), ("busy", 31), ("busy", 0), ("busy", 32)]);
    }
}
