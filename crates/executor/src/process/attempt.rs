//! The node's side of a running program: sends the launch request to its guardian, copies its output, and stops it.
//!
//! If a program exits by itself, its leftover processes get a short grace period. After a SIGTERM, a program
//! has [`GRACE_AT_TIMEOUT`] on timeout and [`GRACE_ON_CANCEL`] on cancellation, unless it sets `kill_grace`. Then its whole process tree
//! is killed.

use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use escapement_actors::ports::{AttemptOrder, Finished, OutputStream};
use escapement_base::limits::STEP_RESULTS_BYTES_MAX;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join, select};
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, pipe};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::artifacts::{PreparedArtifacts, receive};
use super::end::{Stopped, Written, end, forbid_retry, has_done_its_work};
use super::eviction::{self, UsedDirectories};
use super::fork_client::{ForkClient, GuardianProcess, IdleGuardian, KeptGuardian};
use super::program::Program;
use super::{Inner, millis};
use crate::failed;
use crate::files::AttemptFiles;
use crate::launcher::{GuardianMessage, Launch, Stop};
use crate::output::Transcript;
use crate::running_programs::WatchedProgram;

/// Grace period after the SIGTERM on timeout.
const GRACE_AT_TIMEOUT: Duration = Duration::from_secs(2);
/// Grace period after the SIGTERM on cancellation.
const GRACE_ON_CANCEL: Duration = Duration::from_secs(10);
/// Extra time for the guardian before it is killed itself.
const GUARDIAN_MARGIN: Duration = Duration::from_secs(5);
/// How long artifacts may still be stored after the timeout, or after the end of a cancelled program. With the
/// grace periods above, it is shorter than the time after which the dispatcher abandons an attempt.
const GRACE_FOR_ARTIFACTS: Duration = Duration::from_secs(12);

/// A running attempt: its guardian and the socket to it. Dropping it makes the guardian kill everything.
pub(super) struct Attempt<'a> {
    launcher: &'a ForkClient,
    guardian: GuardianProcess,
    /// The CPU time of the guardian's earlier programs.
    earlier_cpu_ms: u64,
    /// Whether the guardian has offered to serve another attempt.
    is_reusable: bool,
    /// Whether the guardian was sent a stop request, which it would mistake for the next launch.
    was_stopped: bool,
    /// Standard output and standard error, until they are being copied.
    output: Option<(pipe::Receiver, pipe::Receiver)>,
    to_guardian: OwnedWriteHalf,
    from_guardian: Lines<BufReader<OwnedReadHalf>>,
    group: Option<Pid>,
    /// Whether the program has exited and only its leftover processes remain.
    has_exited: bool,
    kill_grace: Option<Duration>,
    /// The start permit, held until the program has started.
    start_permit: Option<OwnedSemaphorePermit>,
}

impl<'a> Attempt<'a> {
    /// Creates the attempt's directory and sends the launch request.
    pub(super) async fn begin(
        inner: &'a Inner,
        program: &Program<'_>,
        guardian: IdleGuardian,
        start_permit: Option<OwnedSemaphorePermit>,
        left: Duration,
    ) -> io::Result<Self> {
        let Program { identity, directory, .. } = *program;
        let run = Launch::working_directory(directory);
        // Synchronous, because a background task would continue after this future is dropped.
        std::fs::create_dir_all(&run)?;
        let kill_grace = program.order.action.kill_grace().map(Duration::from);
        let launch = program
            .launch(inner, left.saturating_add(kill_grace.unwrap_or(GRACE_AT_TIMEOUT) + GUARDIAN_MARGIN))?;
        // Only now, so that other programs of that user cannot redirect the writes of the scripts.
        if let Some(run_as) = identity.run_as {
            [&run, directory].into_iter().try_for_each(|directory| run_as.own(directory))?;
        }
        let (from_guardian, mut to_guardian) = guardian.socket.into_split();
        let mut line = serde_json::to_vec(&launch)?;
        line.push(b'\n');
        to_guardian.write_all(&line).await?;
        Ok(Self {
            launcher: &inner.launcher,
            guardian: guardian.process,
            earlier_cpu_ms: guardian.cpu_ms,
            is_reusable: false,
            was_stopped: false,
            output: Some((guardian.stdout, guardian.stderr)),
            to_guardian,
            from_guardian: BufReader::new(from_guardian).lines(),
            group: None,
            has_exited: false,
            kill_grace,
            start_permit,
        })
    }

    /// Waits until the program and all its processes have ended. `left` is the remaining timeout.
    pub(super) async fn supervise(
        mut self,
        left: Duration,
        program: &Program<'_>,
        cancel: CancellationToken,
        transcript: &Transcript,
        PreparedArtifacts { writer, mut splitter }: PreparedArtifacts,
    ) -> Finished {
        let order = program.order;
        let watched =
            WatchedProgram::below_guardian(self.guardian.id(), order.execution, self.earlier_cpu_ms);
        let out_of_time = tokio::time::sleep(
            left.saturating_add(self.kill_grace.unwrap_or_default() + GRACE_FOR_ARTIFACTS),
        );
        let Some((stdout, stderr)) = self.output.take() else {
            return failed("the program's output is not piped").into();
        };
        let mut copying = copy_output(stdout, stderr, order, transcript);
        let mut copied = None;
        let mut stopped = None;
        let mut written = Written::default();
        let mut alarm = Box::pin(tokio::time::sleep(left));
        let mut splitting = Box::pin(splitter.serve(order, transcript));
        let directories = UsedDirectories::of(program);
        let mut is_evicted = false;
        let last = loop {
            tokio::select! {
                biased;
                word = self.next_message() => match word {
                    Some(GuardianMessage::Started(group)) => {
                        self.group = Pid::from_raw(group);
                        self.start_permit = None;
                    }
                    Some(GuardianMessage::Ended) => {
                        self.has_exited = true;
                        // The stop request arrived after the program had exited.
                        stopped = stopped.map(|_| Stopped::AfterExit);
                    }
                    Some(GuardianMessage::Reusable) => self.is_reusable = true,
                    other => if let ControlFlow::Break(last) = written.receive(other, order, transcript) {
                        break last;
                    },
                },
                () = cancel.cancelled(), if stopped.is_none() => {
                    alarm.set(tokio::time::sleep(self.stop(Stopped::Cancelled, &mut stopped, transcript).await));
                }
                () = &mut alarm => {
                    if stopped.is_some() {
                        break None;
                    }
                    let why = Stopped::TimedOut(order.timeout);
                    alarm.set(tokio::time::sleep(self.stop(why, &mut stopped, transcript).await));
                }
                () = directories.until_evicted(), if !is_evicted => {
                    is_evicted = true;
                    self.send_stop(Duration::ZERO).await;
                }
                kept = &mut copying, if copied.is_none() => copied = Some(kept),
                () = &mut splitting => {}
            }
        };
        drop((splitting, watched));
        if last.is_none() {
            self.kill();
        }
        let writer = writer.filter(|_| !is_evicted && last.as_ref().is_some_and(GuardianMessage::is_exit));
        // No process holds the pipes any more, so they reach EOF soon.
        if copied.is_none() {
            copied = finish_copying(copying, transcript).await;
        }
        transcript.finish();
        let is_done = has_done_its_work(order, last.as_ref());
        if is_done {
            stopped = None;
        }
        written.read_stdout(copied.as_deref(), last.as_ref(), order);
        program.explain_exit(last.as_ref(), transcript);
        let items = written.retry_items(order);
        let mut finished =
            Finished { usage: written.usage, ..end(stopped, last, written, transcript).into() };
        splitter.note_selection(transcript);
        if let Some(writer) = writer {
            let mut files = AttemptFiles::new(writer, transcript);
            files.search = program.search.clone();
            if let Some(pattern) = order.action.junit().filter(|_| !splitter.is_idle()) {
                files.expect_reports(format!("this attempt wrote no test report that matches `{pattern}`"));
            }
            let cancelled = cancel.cancelled().then(|()| tokio::time::sleep(GRACE_FOR_ARTIFACTS));
            let deadline = select(Box::pin(out_of_time), Box::pin(cancelled)).map(drop);
            if program.wanted().is_some()
                && let Err(error) = receive(&mut files, self.from_guardian.get_mut(), deadline).await
            {
                files.fail(&error);
            } else {
                splitter.complete(&mut files, &order.action, transcript).await;
            }
            files.finish(&mut finished, items).await;
        }
        splitter.judge(&mut finished.end, order, transcript);
        if is_evicted || directories.are_evicted() {
            finished.end = eviction::killed(transcript);
        }
        if is_done {
            forbid_retry(&mut finished.end, transcript);
        }
        self.release(program, finished.usage.map_or(0, |usage| usage.cpu_ms)).await;
        finished
    }

    /// Keeps the guardian for another attempt, or waits for it. It exits once it has sent everything or its socket is closed.
    async fn release(self, program: &Program<'_>, cpu_ms: u64) {
        let Self { mut guardian, to_guardian, from_guardian, .. } = self;
        let socket = from_guardian.into_inner().into_inner().reunite(to_guardian).ok();
        let socket = socket.filter(|_| self.is_reusable && !self.was_stopped);
        if let Some((socket, owner)) =
            socket.and_then(|socket| socket.into_std().ok()).zip(program.guardian_owner())
        {
            return self.launcher.keep(KeptGuardian { owner, socket, cpu_ms: self.earlier_cpu_ms + cpu_ms });
        }
        let _ = tokio::time::timeout(GUARDIAN_MARGIN, guardian.wait()).await;
    }

    /// Receives the guardian's next message. Returns `None` if it exited without a final one.
    async fn next_message(&mut self) -> Option<GuardianMessage> {
        let line = self.from_guardian.next_line().await.ok()??;
        serde_json::from_str(&line).ok()
    }

    /// Asks the guardian to stop the program, and returns how long that may take.
    async fn stop(
        &mut self,
        why: Stopped,
        stopped: &mut Option<Stopped>,
        transcript: &Transcript,
    ) -> Duration {
        let (why, grace) = match why {
            _ if self.has_exited => (Stopped::AfterExit, Duration::ZERO),
            Stopped::TimedOut(timeout) => {
                transcript.system(format!("timed out after {timeout}: sending SIGTERM to the program"));
                (why, self.kill_grace.unwrap_or(GRACE_AT_TIMEOUT))
            }
            _ => {
                transcript.system("cancelled: sending SIGTERM to the program");
                (why, self.kill_grace.unwrap_or(GRACE_ON_CANCEL))
            }
        };
        *stopped = Some(why);
        if why != Stopped::AfterExit {
            transcript.interrupt();
        }
        self.send_stop(grace).await;
        grace + GUARDIAN_MARGIN
    }

    async fn send_stop(&mut self, grace: Duration) {
        self.was_stopped = true;
        // If the write fails, the guardian is dead or hung. Either is detected soon.
        if let Ok(mut line) = serde_json::to_vec(&Stop { grace_ms: millis(grace) }) {
            line.push(b'\n');
            let _ = self.to_guardian.write_all(&line).await;
        }
    }

    /// Kills the process group and the guardian, if the guardian failed to clean up.
    fn kill(&self) {
        // The guardian does not reap the leader before it exits. After that, the group id stays valid while
        // the group has members, and a process with that id is unrelated.
        if let Some(group) = self.group.filter(|group| !self.has_exited || test_kill_process(*group).is_err())
        {
            let _ = kill_process_group(group, Signal::KILL);
        }
        self.guardian.kill();
    }
}

/// Copies both streams to their ends. Returns standard output, if that is the result, up to a length that shows it too long.
fn copy_output<'a>(
    stdout: pipe::Receiver,
    stderr: pipe::Receiver,
    order: &AttemptOrder,
    transcript: &'a Transcript,
) -> BoxFuture<'a, Vec<u8>> {
    let kept_bytes_max = if order.action.setup().has_stdout_result { STEP_RESULTS_BYTES_MAX + 1 } else { 0 };
    let stdout = transcript.copy(OutputStream::Stdout, stdout, kept_bytes_max);
    let stderr = transcript.copy(OutputStream::Stderr, stderr, 0);
    join(stdout, stderr).map(|(kept, _)| kept).boxed()
}

async fn finish_copying(copying: BoxFuture<'_, Vec<u8>>, transcript: &Transcript) -> Option<Vec<u8>> {
    let kept = tokio::time::timeout(GUARDIAN_MARGIN, copying).await.ok();
    if kept.is_none() {
        transcript.system("the output pipes stayed open after the program exited");
    }
    kept
}
