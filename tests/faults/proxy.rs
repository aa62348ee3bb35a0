//! A TCP proxy that simulates a slow, lossy link, as an application sees loss over TCP.
//!
//! TCP retransmits lost data, so an application sees a delay instead of a gap. A "lost" chunk arrives one
//! retransmission timeout later, the timeout doubles with each further loss, and all later data waits behind
//! it. Some losses reset the connection.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use escapement_simulation::rng::SimRng;

/// One-way latency.
const DELAY: Duration = Duration::from_millis(200);
/// Loss rate, per thousand chunks.
const LOSS: u64 = 50;
/// Connection resets, per thousand losses.
const RESETS: u64 = 50;
/// The initial retransmission timeout.
const RETRANSMISSION: Duration = Duration::from_millis(450);
/// Maximum size of a chunk.
const CHUNK_BYTES: usize = 16 << 10;

#[derive(Debug)]
struct Shared {
    to: SocketAddr,
    stop: AtomicBool,
    lost: AtomicUsize,
    reset: AtomicUsize,
    rng: Mutex<SimRng>,
    streams: Mutex<Vec<TcpStream>>,
}

/// A lossy link to one address. Stops on drop.
#[derive(Debug)]
pub(crate) struct Proxy {
    shared: Arc<Shared>,
    from: SocketAddr,
}

impl Proxy {
    /// Listens on `from` and forwards to `to`.
    pub(crate) fn start(from: SocketAddr, to: SocketAddr, seed: u64) -> Self {
        let listener = TcpListener::bind(from).expect("the address is free");
        let shared = Arc::new(Shared {
            to,
            stop: AtomicBool::default(),
            lost: AtomicUsize::default(),
            reset: AtomicUsize::default(),
            rng: Mutex::new(SimRng::new(seed)),
            streams: Mutex::default(),
        });
        let accepting = shared.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if accepting.stop.load(Ordering::Relaxed) {
                    return;
                }
                accepting.join(stream);
            }
        });
        Self { shared, from }
    }

    /// The number of lost chunks, and of connections that were reset as a result.
    pub(crate) fn losses(&self) -> (usize, usize) {
        (self.shared.lost.load(Ordering::Relaxed), self.shared.reset.load(Ordering::Relaxed))
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        let streams =
            std::mem::take(&mut *self.shared.streams.lock().unwrap_or_else(PoisonError::into_inner));
        streams.iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
        // One more connection wakes the accept loop, which then sees the stop flag.
        drop(TcpStream::connect(self.from));
    }
}

impl Shared {
    /// Connects to the destination and forwards in both directions.
    fn join(self: &Arc<Self>, near: TcpStream) {
        // If the destination is down, close the connection.
        let Ok(far) = TcpStream::connect(self.to) else { return };
        for (from, to) in [(&near, &far), (&far, &near)] {
            let (Ok(from), Ok(to)) = (from.try_clone(), to.try_clone()) else { return };
            // Disable Nagle's algorithm, so that chunks are not delayed further.
            drop(to.set_nodelay(true));
            let (sender, receiver) = channel();
            let shared = self.clone();
            std::thread::spawn(move || shared.read(from, &sender));
            std::thread::spawn(move || write(to, &receiver));
        }
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        streams.extend([near, far]);
    }

    fn read(&self, mut from: TcpStream, parts: &Sender<(Instant, Vec<u8>)>) {
        let mut arrives = Instant::now();
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let Some(repaired) = self.loss_delay() else { break };
            arrives = arrives.max(Instant::now() + DELAY + repaired);
            if parts.send((arrives, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
        // Shut down both directions, whatever ended the loop.
        drop(from.shutdown(Shutdown::Both));
    }

    /// The extra delay of a chunk due to loss, or `None` if the loss resets the connection.
    fn loss_delay(&self) -> Option<Duration> {
        let mut rng = self.rng.lock().unwrap_or_else(PoisonError::into_inner);
        let mut later = Duration::ZERO;
        let mut timeout = RETRANSMISSION;
        while rng.per_mille(LOSS) {
            self.lost.fetch_add(1, Ordering::Relaxed);
            if rng.per_mille(RESETS) {
                self.reset.fetch_add(1, Ordering::Relaxed);
                return None;
            }
            later += timeout;
            timeout *= 2;
        }
        Some(later)
    }
}

fn write(mut to: TcpStream, parts: &Receiver<(Instant, Vec<u8>)>) {
    for (arrives, part) in parts {
        std::thread::sleep(arrives.saturating_duration_since(Instant::now()));
        if to.write_all(&part).is_err() {
            break;
        }
    }
    drop(to.shutdown(Shutdown::Both));
}
