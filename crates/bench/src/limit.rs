//! Hardware baseline, measured with every run: a synced write and a loopback round trip.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use escapement_client::failure::Failure;
use escapement_client::system::Stopwatch;
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::statistics::{Samples, rounded};

/// Bytes of one synced write: about one small command.
const WRITE_BYTES: usize = 256;
/// Maximum number of synced writes.
const WRITES_MAX: usize = 500;
/// Maximum time spent writing.
const WRITE_TIME_MAX: Duration = Duration::from_secs(3);
/// Number of measured round trips.
const ROUND_TRIPS: usize = 2_000;
/// Number of warm-up round trips.
const WARM_UP: usize = 200;

/// The machine's baseline latencies.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct HardwareBaseline {
    /// A write of [`WRITE_BYTES`] and its fdatasync, in milliseconds.
    pub(crate) fsync_p50_ms: f64,
    pub(crate) fsync_p99_ms: f64,
    /// Round trip of one byte, in microseconds.
    pub(crate) loopback_round_trip_us: f64,
}

impl HardwareBaseline {
    /// Measures the disk that holds `directory`, and loopback.
    pub(crate) async fn measure(directory: &Path) -> Result<Self, Failure> {
        let file = directory.join("bench-limit.probe");
        let mut syncs =
            synced_writes(&file).map_err(|error| Failure::file("measure the disk with", &file, &error))?;
        let mut trips = round_trips()
            .await
            .map_err(|error| Failure::stopped(format!("cannot measure loopback: {error}")))?;
        let nothing = || Failure::stopped("nothing was measured");
        let (fsync_p50_ms, fsync_p99_ms) = syncs.p50_p99().ok_or_else(nothing)?;
        let (trip_ms, _) = trips.p50_p99().ok_or_else(nothing)?;
        Ok(Self {
            fsync_p50_ms: rounded(fsync_p50_ms),
            fsync_p99_ms: rounded(fsync_p99_ms),
            loopback_round_trip_us: rounded(trip_ms * 1_000.0),
        })
    }
}

/// Appends and syncs, like a log without group commit.
fn synced_writes(path: &Path) -> io::Result<Samples> {
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).open(path)?;
    let mut samples = Samples::default();
    let whole = Stopwatch::start();
    for _ in 0..WRITES_MAX {
        let one = Stopwatch::start();
        file.write_all(&[0x5a; WRITE_BYTES])?;
        file.sync_data()?;
        samples.add(one.elapsed_ms());
        if whole.elapsed() > WRITE_TIME_MAX {
            break;
        }
    }
    fs::remove_file(path)?;
    Ok(samples)
}

async fn round_trips() -> io::Result<Samples> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let echo = async {
        let (mut stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        for _ in 0..WARM_UP + ROUND_TRIPS {
            let byte = stream.read_u8().await?;
            stream.write_u8(byte).await?;
        }
        Ok::<_, io::Error>(())
    };
    let client = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut samples = Samples::default();
        for trip in 0..WARM_UP + ROUND_TRIPS {
            let one = Stopwatch::start();
            stream.write_u8(1).await?;
            stream.read_u8().await?;
            if trip >= WARM_UP {
                samples.add(one.elapsed_ms());
            }
        }
        Ok(samples)
    };
    let ((), samples) = tokio::try_join!(echo, client)?;
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn measuring_the_baseline_leaves_no_files() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let limit = HardwareBaseline::measure(directory.path()).await.expect("measured");
        assert!(limit.fsync_p50_ms <= limit.fsync_p99_ms && limit.loopback_round_trip_us > 0.0, "{limit:?}");
        assert_eq!(fs::read_dir(directory.path()).expect("directory").count(), 0);
    }
}
