//! Executor for programs.
//!
//! The node starts a guardian (see [`super::launcher`]), never the program itself. This future holds one end
//! of the guardian's socket, so if the future is dropped or the node dies for any reason, the guardian kills
//! everything at once.
//!
//! If a program exits by itself, its leftover processes get a short grace period. After a SIGTERM, a program
//! has [`GRACE_AT_TIMEOUT`] on timeout and [`GRACE_ON_CANCEL`] on cancellation, unless it sets `kill_grace`. Then its whole process tree
//! is killed.

mod artifacts;
mod checkout;
mod cleanup;
mod commits;
mod end;
mod environment;
mod eviction;
mod fork_client;
mod pattern;
mod program;
mod rules;
mod workspace;
mod workspace_directory;

use std::io;
use std::num::NonZero;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use escapement_actors::ports::{
    AttemptEnd, AttemptOrder, Clock, Executor, Finished, OutputSink, OutputStream,
};
use escapement_domain::execution::failure::FailureClass;
use escapement_domain::task::action::Action;
use escapement_security::reloadable::Reloadable;
use futures::FutureExt as _;
use futures::future::{BoxFuture, select};
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, pipe};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::cgroups::Cgroups;
use super::files::AttemptFiles;
use super::launcher::{GuardianMessage, LAUNCH_PROCESS, Launch, Stop};
use super::output::Transcript;
use super::rules::ProcessRules;
use super::running_programs::WatchedProgram;
use super::secrets::{MaskingExecutor, SecretUse};
use super::tenant_threads::TenantShares;
use super::{ExecutorError, failed, failure};
pub use artifacts::{ArtifactExchange, InputArtifact};
use artifacts::{Prepared, receive};
use cleanup::{DirectoryGuard, remove_in_background, remove_or_warn};
use end::{Stopped, Written, end, note_move};
pub(crate) use environment::own_variables;
use eviction::UsedDirectories;
pub use eviction::{evict, is_evicted};
use fork_client::{ForkClient, GuardianProcess, IdleGuardian};
pub use pattern::ArtifactPattern;
pub(crate) use pattern::Positions;
use program::Program;
pub(super) use rules::ResolvedRules;
pub use workspace_directory::run_of_workspace;
#[doc(hidden)]
pub use workspace_directory::{WORKSPACES_FACT, execution_of_directory};

/// How long a program waits for the disk space with which it can start.
const DISK_SPACE_WAIT: Duration = Duration::from_secs(20);
const DISK_SPACE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Grace period after the SIGTERM on timeout.
const GRACE_AT_TIMEOUT: Duration = Duration::from_secs(2);
/// Grace period after the SIGTERM on cancellation.
const GRACE_ON_CANCEL: Duration = Duration::from_secs(10);
/// Extra time for the guardian before it is killed itself.
const GUARDIAN_MARGIN: Duration = Duration::from_secs(5);
/// How long artifacts may still be stored after the timeout, or after the end of a cancelled program. With the
/// grace periods above, it is shorter than the time after which the dispatcher abandons an attempt.
const GRACE_FOR_ARTIFACTS: Duration = Duration::from_secs(12);
/// Maximum concurrent program starts per CPU. A thousand simultaneous starts would starve the node until it
/// lost its lease, and all the attempts with it.
const STARTING_PER_PROCESSOR: usize = 2;

/// How to start this program's launcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LauncherCommand {
    /// Arguments between the executable's name and the launcher's own arguments.
    pub arguments: Vec<String>,
}

impl Default for LauncherCommand {
    /// `escapement launch-process`.
    fn default() -> Self {
        Self { arguments: vec![LAUNCH_PROCESS.into()] }
    }
}

/// Runs [`Action::Process`] and [`Action::Container`].
#[derive(Clone)]
pub struct ProcessExecutor(Arc<Inner>);

struct Inner {
    rules: Reloadable<ResolvedRules>,
    groups: Option<Cgroups>,
    starting: Arc<Semaphore>,
    /// Only one attempt of a tenant waits for `starting`, so that tenants take turns.
    next_to_start: TenantShares,
    work: PathBuf,
    launcher: ForkClient,
    clock: Arc<dyn Clock>,
    exchange: OnceLock<Arc<dyn ArtifactExchange>>,
}

impl std::fmt::Debug for ProcessExecutor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("ProcessExecutor")
            .field("policy", &self.0.rules.get().policy)
            .finish_non_exhaustive()
    }
}

impl ProcessExecutor {
    /// Creates a node's executor and clears stale files from `work`. Files that cannot be removed are
    /// harmless and only cause a warning.
    ///
    /// # Errors
    /// [`ExecutorError::Work`] if `work` cannot be created or read, [`ExecutorError::User`] if programs
    /// cannot run there as one of their users.
    pub fn new(
        rules: ProcessRules,
        work: PathBuf,
        launcher: LauncherCommand,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ExecutorError> {
        let work = prepare(&work).map_err(|source| ExecutorError::Work { path: work, source })?;
        let rules = Reloadable::new(ResolvedRules::new(rules, &work)?);
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let starting = Arc::new(Semaphore::new(processors * STARTING_PER_PROCESSOR));
        let (groups, exchange) = (Cgroups::take_over(), OnceLock::new());
        let launcher = ForkClient::new(launcher);
        Ok(Self(Arc::new(Inner {
            rules,
            groups,
            starting,
            next_to_start: TenantShares::new(),
            work,
            launcher,
            clock,
            exchange,
        })))
    }

    /// Lets programs keep artifacts and read those of earlier steps. Only the first call has an effect.
    pub fn use_exchange(&self, exchange: Arc<dyn ArtifactExchange>) {
        self.0.exchange.get_or_init(|| exchange);
    }

    /// Validates new rules against this machine.
    pub(crate) fn prepare(&self, rules: ProcessRules) -> Result<ResolvedRules, ExecutorError> {
        ResolvedRules::new(rules, &self.0.work)
    }

    /// Uses these rules for attempts that start from now on.
    pub(crate) fn apply(&self, rules: ResolvedRules) {
        self.0.rules.set(rules);
    }
}

fn prepare(work: &Path) -> io::Result<PathBuf> {
    std::fs::create_dir_all(work)?;
    for entry in std::fs::read_dir(work)? {
        remove_or_warn(&entry?.path());
    }
    std::fs::canonicalize(work)
}

impl Executor for ProcessExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        self.run_masked(order, SecretUse::default(), output, cancel)
    }
}

impl MaskingExecutor for ProcessExecutor {
    fn run_masked(
        &self,
        order: AttemptOrder,
        secrets: SecretUse,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let inner = Arc::clone(&self.0);
        let rules = self.0.rules.get();
        Box::pin(async move {
            let limits = match &order.action {
                Action::Process(action) => &action.limits,
                Action::Container(action, _) => &action.limits,
                _ => return failed("this executor runs programs and containers only").into(),
            };
            let transcript = Transcript::masked(
                output,
                Arc::clone(&inner.clock),
                rules.output_limit(limits),
                secrets.mask,
            );
            let context = Context { inner: &inner, rules: &rules, cancel, started: inner.clock.monotonic() };
            let work_inode = || inner.work.metadata().ok().map(|found| found.ino());
            let inode_at_start = work_inode();
            let mut finished = match order.action.workspace() {
                Some(workspace) => Box::pin(workspace::run(&context, &order, workspace, &transcript)).await,
                None => context.run(&order, None, &transcript).await,
            };
            if inode_at_start.is_some() && work_inode() != inode_at_start {
                note_move(&mut finished.end, &transcript);
            }
            finished
        })
    }
}

/// What the programs of one attempt share. A checkout makes them several.
struct Context<'a> {
    inner: &'a Inner,
    rules: &'a ResolvedRules,
    cancel: CancellationToken,
    /// When the timeout began.
    started: Duration,
}

/// A name that is unique on this host.
fn attempt_name(order: &AttemptOrder) -> String {
    format!("{}-{}-{}", order.execution, order.attempt, order.fencing_token)
}

impl Context<'_> {
    /// Runs the program or container of an order.
    async fn run(&self, order: &AttemptOrder, workspace: Option<&Path>, transcript: &Transcript) -> Finished {
        let attempt = attempt_name(order);
        let directory = self.inner.work.join(&attempt);
        let mut program = match Program::allowed(order, self.rules, &attempt, &directory) {
            Ok(program) => program,
            Err(error) => {
                transcript.system(error.clone());
                return AttemptEnd::from(failure(FailureClass::NotAllowed, error)).into();
            }
        };
        program.workspace = workspace;

        let waits_until = self.inner.clock.monotonic() + DISK_SPACE_WAIT;
        loop {
            let mut prepared = DirectoryGuard(Some(&directory));
            let end =
                self.inner.run(&program, &mut prepared, self.started, self.cancel.clone(), transcript).await;
            prepared.0 = None;
            // The guardian has removed it, unless it was killed or never started.
            if directory.exists() {
                remove_in_background(directory.clone(), program.container()).await;
            }

            let may_wait = self.inner.clock.monotonic() < waits_until;
            match end {
                Ok(end) => return end,
                // Nothing has run, so the attempt is not used up. If the node stops meanwhile, another one takes it.
                Err(error) if error.kind() == io::ErrorKind::StorageFull && may_wait => {
                    tracing::warn!(execution = %order.execution, "no disk space to start a program; will retry");
                    tokio::time::sleep(DISK_SPACE_RETRY_DELAY).await;
                }
                Err(error) => return refuse(no_guardian(error), transcript),
            }
        }
    }
}

fn refuse(error: String, transcript: &Transcript) -> Finished {
    transcript.system(error.clone());
    failed(error).into()
}

fn no_guardian(error: impl std::fmt::Display) -> String {
    format!("cannot start the program's guardian process: {error}")
}

impl Inner {
    /// An error means that the program has not started.
    async fn run(
        &self,
        program: &Program<'_>,
        prepared: &mut DirectoryGuard<'_>,
        started: Duration,
        cancel: CancellationToken,
        transcript: &Transcript,
    ) -> io::Result<Finished> {
        let timeout = program.order.timeout;
        let time_left =
            || Duration::from(timeout).saturating_sub(self.clock.monotonic().saturating_sub(started));
        let mut delay_reason = "the artifacts of earlier steps are still being fetched";
        let ready = async {
            let files =
                artifacts::prepare(self.exchange.get(), program, transcript, &mut delay_reason).await?;
            delay_reason = "too many programs are starting at once";
            let turn = self.next_to_start.of(&program.order.tenant, 1).acquire_owned().await;
            let start_permit = Arc::clone(&self.starting).acquire_owned().await.ok();
            drop(turn);
            delay_reason = "the program's guardian process is still starting";
            let guardian = self.launcher.guardian().await.map_err(no_guardian)?;
            Ok::<_, String>((files, start_permit, guardian))
        };
        let ready = tokio::select! {
            biased;
            () = cancel.cancelled() => {
                transcript.system("cancelled before the program was started");
                return Ok(AttemptEnd::NotStarted.into());
            }
            ready = ready => Some(ready),
            () = tokio::time::sleep(time_left()) => None,
        };
        let (files, start_permit, guardian) = match ready {
            Some(Ok(_)) if UsedDirectories::of(program).are_evicted() => {
                return Ok(eviction::killed(transcript).into());
            }
            Some(Ok(ready)) => ready,
            Some(Err(error)) => return Ok(refuse(error, transcript)),
            None => {
                transcript.system(format!("not started within {timeout}: {delay_reason}"));
                return Ok(AttemptEnd::overran(timeout).into());
            }
        };
        // Fetching artifacts and waiting for a start permit count toward the timeout.
        let left = time_left();
        let attempt = Attempt::begin(self, program, guardian, start_permit, left).await?;
        // The guardian is now responsible for the directory.
        prepared.0 = None;
        let _watched = WatchedProgram::below_guardian(attempt.guardian.id(), program.order.execution);
        Ok(attempt.supervise(left, program, cancel, transcript, files).await)
    }
}

/// A running attempt: its guardian and the socket to it. Dropping it makes the guardian kill everything.
struct Attempt {
    guardian: GuardianProcess,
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

impl Attempt {
    /// Creates the attempt's directory and sends the launch request.
    async fn begin(
        inner: &Inner,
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
            guardian: guardian.process,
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
    async fn supervise(
        mut self,
        left: Duration,
        program: &Program<'_>,
        cancel: CancellationToken,
        transcript: &Transcript,
        Prepared { writer, mut splitter }: Prepared,
    ) -> Finished {
        let order = program.order;
        let out_of_time = tokio::time::sleep(
            left.saturating_add(self.kill_grace.unwrap_or_default() + GRACE_FOR_ARTIFACTS),
        );
        let Some((stdout, stderr)) = self.output.take() else {
            return failed("the program's output is not piped").into();
        };
        let mut copying = Box::pin(futures::future::join(
            transcript.copy(OutputStream::Stdout, stdout),
            transcript.copy(OutputStream::Stderr, stderr),
        ));
        let mut copied = false;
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
                _ = &mut copying, if !copied => copied = true,
                () = &mut splitting => {}
            }
        };
        drop(splitting);
        if last.is_none() {
            self.kill();
        }
        let writer = writer.filter(|_| !is_evicted && last.as_ref().is_some_and(GuardianMessage::is_exit));
        // No process holds the pipes any more, so they reach EOF soon.
        if !copied && tokio::time::timeout(GUARDIAN_MARGIN, copying).await.is_err() {
            transcript.system("the output pipes stayed open after the program exited");
        }
        transcript.finish();
        written.note_skipped_work(&order.action, transcript);
        program.explain_exit(last.as_ref(), transcript);
        let items = written.retry_items(order);
        let mut finished =
            Finished { usage: written.usage, ..end(stopped, last, written, transcript).into() };
        splitter.note_selection(transcript);
        if let Some(writer) = writer {
            let mut files = AttemptFiles::new(writer, transcript);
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
        self.reap().await;
        finished
    }

    /// Waits for the guardian, which exits once it has sent everything or its socket is closed.
    async fn reap(self) {
        let Self { mut guardian, to_guardian, from_guardian, .. } = self;
        drop((to_guardian, from_guardian));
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

/// Parses a file that the program wrote. An error can quote a truncated part of the file, so it is derived
/// from the masked text.
pub(crate) fn parse_file<T>(
    parse: impl Fn(&str) -> Result<T, String>,
    text: String,
    transcript: &Transcript,
) -> Result<T, String> {
    parse(&text).map_err(|error| parse(&transcript.mask().text(text)).err().unwrap_or(error))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
