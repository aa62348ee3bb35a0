//! Copies the log of a Pod's container to the output of its attempt.
//!
//! Invariant: the same log always gives the same chunks. Another instance of the agent reads whatever is left of the log, and a node
//! skips the chunks that it has, by their times. For that reason, nothing else is written before the log has ended.

use std::time::Duration;

use escapement_base::timestamp::{Span, Timestamp};
use escapement_executor::RemoteOutput;
use tokio::sync::watch::Receiver;

use super::api::{Api, ApiError, Backoff, LINE_BYTES_MAX, collection};
use super::status::Status;

/// How long the log of a Pod that has stopped may be silent, and how often its node may fail to deliver it.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const FAILURES_MAX: u32 = 8;
const NODE_SILENT: &str = "the Pod's node does not respond";
/// How long a log that has ended waits for its Pod to stop, before it is requested again. The delay doubles.
const REOPEN_DELAY_MIN: Duration = Duration::from_secs(2);
const REOPEN_DELAY_MAX: Duration = Duration::from_secs(60);

/// A place in a log. A request can only start at a whole second, so the lines of that second are counted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    second: Timestamp,
    lines: u64,
    /// The lines that the current response has yet to repeat.
    repeats: u64,
}

impl Cursor {
    /// The time at which the next request starts.
    pub(super) fn reopen(&mut self) -> String {
        self.repeats = self.lines;
        self.second.to_string()
    }

    /// Whether the next line of the response is new.
    pub(super) fn take(&mut self, at: Timestamp) -> bool {
        let second = at.floor(Span::seconds(1));
        if second > self.second {
            *self = Self { second, lines: 0, repeats: 0 };
        }
        if self.repeats > 0 {
            self.repeats -= 1;
            return false;
        }
        self.lines += u64::from(second == self.second);
        true
    }
}

pub(super) struct LogCopy<'a> {
    api: &'a Api,
    status: Receiver<Status>,
    output: &'a RemoteOutput,
    cursor: Cursor,
    /// A last line without a line feed, which may still grow.
    partial: Option<Vec<u8>>,
}

fn split_time(line: &[u8]) -> Option<(Timestamp, &[u8])> {
    let space = line.iter().position(|byte| *byte == b' ')?;
    Some((Timestamp::parse(std::str::from_utf8(&line[..space]).ok()?).ok()?, &line[space + 1..]))
}

impl<'a> LogCopy<'a> {
    pub(super) fn new(api: &'a Api, status: Receiver<Status>, output: &'a RemoteOutput) -> Self {
        Self { api, status, output, cursor: Cursor::default(), partial: None }
    }

    /// Returns once the log has ended, with the reason if its end is missing.
    pub(super) async fn run(mut self, namespace: &str) -> Option<String> {
        let pod = self.status.wait_for(|it| it.has_started() || it.has_stopped()).await.ok()?.pod.clone()?;
        let (path, container) = (format!("{}/{}/log", collection(namespace, "pods"), pod.name), pod.logged?);
        let (mut backoff, mut failures, mut delay) = (Backoff::default(), 0, REOPEN_DELAY_MIN);
        let problem = loop {
            let had_stopped = self.status.borrow().has_stopped();
            match self.read(&path, &container).await {
                Ok(()) if had_stopped => break None,
                Ok(()) => {
                    let _ = tokio::time::timeout(delay, self.status.wait_for(Status::has_stopped)).await;
                    delay = (delay * 2).min(REOPEN_DELAY_MAX);
                }
                // A response that has ended by itself had the whole log of a Pod that was deleted next.
                Err(error) if error.is_not_found() => {
                    break (delay == REOPEN_DELAY_MIN).then_some(error.message);
                }
                Err(error) => {
                    // An API server that is down or busy does not count, because the log is still there afterwards.
                    if had_stopped && self.api.is_healthy().await {
                        failures += 1;
                        if error.is_timeout {
                            break Some(NODE_SILENT.into());
                        }
                        if failures == FAILURES_MAX {
                            break Some(error.message);
                        }
                    }
                    backoff.wait(&error).await;
                }
            }
        };
        self.partial.take().into_iter().for_each(|line| self.write(&line));
        problem
    }

    fn write(&mut self, line: &[u8]) {
        if let Some((at, text)) = split_time(line).filter(|(at, _)| self.cursor.take(*at)) {
            // A line that was cut could end in a part of a secret, which would not be masked.
            self.output.line(
                at,
                if line.len() < LINE_BYTES_MAX { text } else { b"(a line of more than 4 MiB is omitted)" },
            );
        }
    }

    async fn read(&mut self, path: &str, container: &str) -> Result<(), ApiError> {
        let since = self.cursor.reopen();
        let query =
            [("container", container), ("follow", "true"), ("timestamps", "true"), ("sinceTime", &since)];
        let mut lines = self.api.stream(path, &query).await?;
        self.partial = None;
        loop {
            let silence = async {
                let _ = self.status.wait_for(Status::has_stopped).await;
                tokio::time::sleep(SILENCE_MAX).await;
            };
            let line = tokio::select! {
                biased;
                line = lines.next() => line?,
                () = silence => return Err(ApiError::timeout(NODE_SILENT)),
            };
            match line {
                None => return Ok(()),
                // A kubelet writes its own errors into the response.
                Some(line) if split_time(&line).is_none() => {
                    return Err(ApiError::unanswered("the Pod's node cannot read it"));
                }
                Some(line) if line.ends_with(b"\n") => self.write(&line),
                line => self.partial = line,
            }
        }
    }
}
