//! A real HTTP target that records every call.
//!
//! The path selects the response: `/ok` succeeds immediately; `/fail/N` returns 500 to the first N calls with
//! the same `Idempotency-Key`, then succeeds; `/slow/MS` succeeds after MS milliseconds; `/held/MS` succeeds
//! MS milliseconds after the test releases it; `/status/CODE` always returns CODE; `/busy/SECONDS` returns
//! 429 with `Retry-After` to the first call with a key, then succeeds; `/items` returns 422 with the failed
//! items to the first call, then succeeds. The number is the last path segment, and labels may precede it:
//! `/held/label/50`. [`Target::set_status`] overrides the response of a path.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::wait::now_ms;

/// How often a held call checks whether it was released and whether its caller is still connected.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// One call, recorded when its last byte arrived.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) at_ms: i64,
    /// Whether the response was sent.
    pub(crate) answered: bool,
    /// The status of the response, once it is decided.
    pub(crate) status: Option<u16>,
    pub(crate) method: String,
    pub(crate) path: String,
    headers: BTreeMap<String, String>,
    pub(crate) body: String,
}

impl Call {
    /// Whether the call has this header.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.headers.contains_key(&name.to_lowercase())
    }

    /// Returns a header that must be present.
    #[track_caller]
    pub(crate) fn header(&self, name: &str) -> &str {
        let value = self.headers.get(&name.to_lowercase());
        value.unwrap_or_else(|| panic!("the header {name} in {self:?}"))
    }

    /// The idempotency key, which is the same for every attempt.
    #[track_caller]
    pub(crate) fn key(&self) -> String {
        self.header("Idempotency-Key").to_owned()
    }

    /// The fencing token.
    #[track_caller]
    pub(crate) fn fencing(&self) -> u64 {
        self.header("Escapement-Fencing-Token").parse().expect("a number")
    }

    /// The attempt's number.
    #[track_caller]
    pub(crate) fn attempt(&self) -> u32 {
        self.header("Escapement-Attempt").parse().expect("a number")
    }
}

/// The target; it listens until the test process ends.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    address: SocketAddr,
    log: Arc<Mutex<CallLog>>,
}

/// The target's recorded state.
#[derive(Debug, Default)]
struct CallLog {
    calls: Vec<Call>,
    /// The number of calls by path and idempotency key. Searching `calls` would hold the lock for so long that the next
    /// call on a connection is read, and timed, seconds after it has arrived.
    counts: BTreeMap<(String, Option<String>), usize>,
    open: BTreeMap<String, InFlightCalls>,
    release: bool,
    statuses: BTreeMap<String, u16>,
}

/// The in-flight calls to one path, as indexes into the recorded calls, and their peak number.
#[derive(Debug, Default)]
struct InFlightCalls {
    indexes: BTreeSet<usize>,
    peak: usize,
}

impl Target {
    /// Starts a target.
    pub(crate) fn start() -> Self {
        Self::start_at(Ipv4Addr::LOCALHOST.into())
    }

    /// Starts a target at an address of this host.
    pub(crate) fn start_at(address: IpAddr) -> Self {
        let listener = TcpListener::bind((address, 0)).expect("a free port");
        let target = Self { address: listener.local_addr().expect("bound"), log: Arc::default() };
        let serving = target.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let serving = serving.clone();
                std::thread::spawn(move || serving.serve(&stream));
            }
        });
        target
    }

    /// The URL of a path on this target.
    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Every call so far.
    pub(crate) fn calls(&self) -> Vec<Call> {
        self.lock().calls.clone()
    }

    /// The calls after the first `count`.
    pub(crate) fn calls_after(&self, count: usize) -> Vec<Call> {
        self.lock().calls[count..].to_vec()
    }

    /// The calls so far to one path.
    pub(crate) fn calls_to(&self, path: &str) -> Vec<Call> {
        self.lock().calls.iter().filter(|call| call.path == path).cloned().collect()
    }

    /// The keys of the in-flight calls to a path: neither responded to nor abandoned by the caller.
    pub(crate) fn open(&self, path: &str) -> BTreeSet<String> {
        let log = self.lock();
        let indexes = log.open.get(path).into_iter().flat_map(|open| &open.indexes);
        indexes.map(|index| log.calls[*index].key()).collect()
    }

    /// The peak number of concurrent calls to a path.
    pub(crate) fn peak_concurrency(&self, path: &str) -> usize {
        self.lock().open.get(path).map_or(0, |open| open.peak)
    }

    /// Releases all held calls, and holds no more.
    pub(crate) fn release(&self) {
        self.lock().release = true;
    }

    /// Responds to later calls to a path with this status.
    pub(crate) fn set_status(&self, path: &str, status: u16) {
        self.lock().statuses.insert(path.to_owned(), status);
    }

    fn lock(&self) -> MutexGuard<'_, CallLog> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, stream: &TcpStream) {
        let Ok(mut writer) = stream.try_clone() else { return };
        let mut reader = BufReader::new(stream);
        while let Some(call) = read(&mut reader) {
            let path = call.path.clone();
            let key = call.headers.get("idempotency-key").cloned();
            let (index, earlier) = {
                let mut log = self.lock();
                let count = log.counts.entry((path.clone(), key)).or_default();
                let earlier = *count;
                *count += 1;
                log.calls.push(call);
                let index = log.calls.len() - 1;
                let open = log.open.entry(path.clone()).or_default();
                open.indexes.insert(index);
                open.peak = open.peak.max(open.indexes.len());
                (index, earlier)
            };
            let response = self.response(stream, &path, earlier);
            // Do this before responding: the response may trigger the next call before this thread continues.
            if let Some(open) = self.lock().open.get_mut(&path) {
                open.indexes.remove(&index);
            }
            let Some((status, headers)) = response else { return };
            self.lock().calls[index].status = Some(status);
            let body = match status {
                _ if path == "/report" => {
                    let failure = if earlier == 0 { "<failure/>" } else { "" };
                    format!(
                        "<testsuite><testcase name='a'>{failure}</testcase><testcase name='b'/></testsuite>"
                    )
                }
                422 => r#"{"passed":["a"],"failed_items":["b",{"case":3}]}"#.to_owned(),
                _ => format!("{{\"calls\":{}}}", earlier + 1),
            };
            let head = format!("HTTP/1.1 {status} Told\r\nContent-Type: application/json\r\n{headers}");
            let response = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
            if writer.write_all(response.as_bytes()).is_err() {
                return;
            }
            self.lock().calls[index].answered = true;
        }
    }

    /// Waits as the path specifies, and returns the status and extra headers, or `None` if the caller
    /// abandoned a held call.
    fn response(&self, stream: &TcpStream, path: &str, earlier: usize) -> Option<(u16, String)> {
        if let Some(status) = self.lock().statuses.get(path) {
            return Some((*status, String::new()));
        }
        let number = path.rsplit('/').next().and_then(|last| last.parse().ok()).unwrap_or(0);
        let status = match path.split('/').nth(1) {
            Some("fail") if (earlier as u64) < number => 500,
            Some("held") if !self.hold(stream) => return None,
            Some("slow" | "held") => {
                std::thread::sleep(Duration::from_millis(number));
                200
            }
            Some("status") => u16::try_from(number).unwrap_or(500),
            Some("busy") if earlier == 0 => return Some((429, format!("Retry-After: {number}\r\n"))),
            Some("items") if earlier == 0 => 422,
            _ => 200,
        };
        Some((status, String::new()))
    }

    /// Waits until the test releases the call. Returns whether the caller is still connected.
    fn hold(&self, stream: &TcpStream) -> bool {
        if stream.set_read_timeout(Some(POLL_INTERVAL)).is_err() {
            return false;
        }
        while !self.lock().release {
            // A waiting caller sends nothing more, so a readable socket means that it disconnected.
            match stream.peek(&mut [0]) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                _ => return false,
            }
        }
        stream.set_read_timeout(None).is_ok()
    }
}

fn read(reader: &mut BufReader<&TcpStream>) -> Option<Call> {
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|&bytes| bytes > 0)?;
    let mut parts = line.split_whitespace();
    let method = parts.next()?.to_owned();
    let path = parts.next()?.to_owned();
    let mut headers = BTreeMap::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok().filter(|&bytes| bytes > 0)?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        headers.insert(name.to_lowercase(), value.trim().to_owned());
    }
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let body = String::from_utf8_lossy(&body).into_owned();
    Some(Call { at_ms: now_ms(), answered: false, status: None, method, path, headers, body })
}
