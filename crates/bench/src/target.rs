//! The HTTP server that the tasks of a benchmark call.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::failure::Failure;
use escapement_client::system;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// An HTTP target on loopback that responds after a fixed delay.
pub(crate) struct Target {
    pub(crate) url: String,
    calls: Arc<Calls>,
}

/// Counters of received calls.
#[derive(Default)]
struct Calls {
    waiting: AtomicU64,
    peak: AtomicU64,
    completed: AtomicU64,
    /// Only a recording target keeps them.
    arrivals: Option<Mutex<Vec<Arrival>>>,
}

/// A call that a recording target received.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    pub(crate) scheduled_at: Timestamp,
    pub(crate) at: Timestamp,
}

impl Target {
    pub(crate) async fn start(delay: Duration) -> Result<Self, Failure> {
        Self::listen(delay, Arc::default()).await
    }

    /// Starts a target that responds at once and records each call.
    pub(crate) async fn start_recording() -> Result<Self, Failure> {
        Self::listen(Duration::ZERO, Arc::new(Calls { arrivals: Some(Mutex::default()), ..Calls::default() }))
            .await
    }

    /// The recorded calls, in the order of their arrival.
    pub(crate) fn arrivals(&self) -> Vec<Arrival> {
        let arrivals = self.calls.arrivals.as_ref();
        arrivals.map(|all| all.lock().unwrap_or_else(PoisonError::into_inner).clone()).unwrap_or_default()
    }

    async fn listen(delay: Duration, calls: Arc<Calls>) -> Result<Self, Failure> {
        let no_target =
            |error| Failure::stopped(format!("cannot start the HTTP target on loopback: {error}"));
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(no_target)?;
        let url = format!("http://{}/", listener.local_addr().map_err(no_target)?);
        let seen = calls.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let seen = seen.clone();
                // A broken connection shows up as a failed attempt.
                tokio::spawn(async move { drop(serve(stream, &seen, delay).await) });
            }
        });
        Ok(Self { url, calls })
    }

    /// The definition of a task that calls this target once.
    pub(crate) fn task(&self, name: &str, at: Timestamp) -> Value {
        json!({
            "name": name,
            "trigger": { "type": "once", "at": at.to_string() },
            "action": { "type": "http", "method": "GET", "url": self.url },
        })
    }

    /// The highest number of calls that awaited a response at the same time.
    pub(crate) fn peak(&self) -> u64 {
        self.calls.peak.load(Ordering::Relaxed)
    }

    /// The number of calls that were responded to.
    pub(crate) fn completed(&self) -> u64 {
        self.calls.completed.load(Ordering::Relaxed)
    }
}

async fn serve(stream: TcpStream, calls: &Calls, delay: Duration) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    loop {
        let mut length = 0;
        loop {
            line.clear();
            if stream.read_line(&mut line).await? == 0 {
                return Ok(());
            }
            let text = line.trim_end().to_ascii_lowercase();
            if text.is_empty() {
                break;
            }
            if let Some(arrivals) = &calls.arrivals
                && let Some(value) = text.strip_prefix("escapement-scheduled-at:")
                && let Ok(scheduled_at) = Timestamp::parse(&value.trim().to_ascii_uppercase())
            {
                let mut arrivals = arrivals.lock().unwrap_or_else(PoisonError::into_inner);
                arrivals.push(Arrival { scheduled_at, at: system::now() });
            }
            if let Some(bytes) = text.strip_prefix("content-length:") {
                length = bytes.trim().parse().unwrap_or(0);
            }
        }
        stream.read_exact(&mut vec![0; length]).await?;
        let waiting = calls.waiting.fetch_add(1, Ordering::Relaxed) + 1;
        calls.peak.fetch_max(waiting, Ordering::Relaxed);
        // Even an empty sleep lasts until the timer's next tick.
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        calls.waiting.fetch_sub(1, Ordering::Relaxed);
        calls.completed.fetch_add(1, Ordering::Relaxed);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").await?;
    }
}
