//! Adapters for the operating system's clock and entropy. No other code reads them.

use std::io;
use std::num::NonZeroU64;
use std::time::Duration;

use escapement_actors::ports::{Clock, Entropy};
use escapement_base::timestamp::Timestamp;
use futures::future::BoxFuture;
use rand::Rng;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::net::unix::pipe::Receiver;

/// The shortest wait that uses a timerfd. Instants that are closer together are batched by tokio's coarser
/// timers, and share a log entry.
const EXACT_MIN: Duration = Duration::from_millis(3);
/// Shortens the deduplication windows. libfaketime cannot, because the monotonic clock is read without the C library.
const WINDOW_DIVISOR_VARIABLE: &str = "ESCAPEMENT_TEST_WINDOW_DIVISOR";
/// With more, commands could expire on their way to the leader.
const WINDOW_DIVISOR_MAX: u64 = 60;

/// The operating system's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

#[expect(clippy::disallowed_methods, reason = "this is the adapter behind the port")]
fn since_epoch() -> Duration {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}

/// Sleeps on a timerfd, because tokio's timers fire up to two milliseconds late. `wait` must not be zero,
/// which disarms the timer.
async fn sleep_exactly(wait: Duration) -> io::Result<()> {
    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
    let it_value = Timespec::try_from(wait).map_err(io::Error::other)?;
    let once = Itimerspec { it_interval: Timespec::default(), it_value };
    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
    // It becomes readable as a pipe does, and tokio has no other safe way to watch a descriptor.
    Receiver::from_owned_fd_unchecked(timer)?.readable().await
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        Timestamp(i64::try_from(since_epoch().as_millis()).unwrap_or(i64::MAX))
    }

    fn sleep_until(&self, instant: Timestamp) -> BoxFuture<'static, ()> {
        let instant = Duration::from_millis(u64::try_from(instant.0).unwrap_or(0));
        Box::pin(async move {
            let wait = instant.saturating_sub(since_epoch());
            // A node that is out of file descriptors must still fire.
            if wait < EXACT_MIN || sleep_exactly(wait).await.is_err() {
                tokio::time::sleep(wait).await;
            }
        })
    }

    /// `CLOCK_BOOTTIME` of clock_gettime(2). It includes suspend, so leases expire while the machine sleeps.
    fn monotonic(&self) -> Duration {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
    }

    fn window_divisor(&self) -> NonZeroU64 {
        let Ok(text) = std::env::var(WINDOW_DIVISOR_VARIABLE) else { return NonZeroU64::MIN };
        let divisor = text.parse::<NonZeroU64>().ok().filter(|it| it.get() <= WINDOW_DIVISOR_MAX);
        match divisor {
            Some(_) => tracing::warn!("{WINDOW_DIVISOR_VARIABLE} is set: idempotency keys expire early"),
            None => {
                tracing::warn!("{WINDOW_DIVISOR_VARIABLE} is ignored: it must be 1 to {WINDOW_DIVISOR_MAX}")
            }
        }
        divisor.unwrap_or(NonZeroU64::MIN)
    }
}

/// The operating system's entropy.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    #[expect(clippy::disallowed_methods, reason = "this is the adapter behind the port")]
    fn bits(&self) -> u128 {
        let mut bytes = [0_u8; 16];
        rand::rng().fill_bytes(&mut bytes);
        u128::from_be_bytes(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monotonic_time_does_not_go_back() {
        let earlier = SystemClock.monotonic();
        assert!(SystemClock.monotonic() >= earlier);
    }

    #[tokio::test]
    async fn a_sleep_ends_and_never_before_its_instant() {
        for millis in [-5, 0, 1, 2, 3, 4, 20] {
            let instant = Timestamp(SystemClock.now().0 + millis);
            let slept = tokio::time::timeout(Duration::from_secs(30), SystemClock.sleep_until(instant));
            slept.await.expect("it ends");
            assert!(SystemClock.now() >= instant, "{millis} ms ahead");
        }
    }

    #[test]
    fn entropy_differs() {
        assert_ne!(SystemEntropy.bits(), SystemEntropy.bits());
    }
}
