//! The node's side of a program's artifacts: it writes those of earlier steps into the attempt's directory, and
//! stores those that the guardian sends.
//!
//! Does not contain: finding the files (see the guardian), or which steps precede an attempt.

use std::io;
use std::os::unix::fs::chown;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, ArtifactWriter, AttemptOrder};
use escapement_base::json::Json;
use escapement_domain::executions::artifact;
use escapement_domain::tasks::parameter_kinds::{FILES_DIRECTORY, ParameterKind};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use tokio::fs::{DirBuilder, OpenOptions};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};

use super::program::Program;
use super::workspace::is_set_up;
use crate::files::AttemptFiles;
use crate::launcher::{Collected, Launch};
use crate::output::Transcript;
use crate::test_plan::splitter::Splitter;
use crate::test_plan::{self, TestPlan};
use crate::user::RunAs;

/// Maximum lines about skipped files in an attempt's output.
const NOTICES_MAX: usize = 20;

/// Connects programs to the cluster's artifacts.
pub trait ArtifactExchange: Send + Sync + 'static {
    /// The artifacts of the steps that precede an attempt's step.
    ///
    /// # Errors
    /// Why they cannot be listed.
    fn inputs<'a>(&'a self, order: &'a AttemptOrder) -> BoxFuture<'a, Result<Vec<InputArtifact>, String>>;
    /// Starts storing an attempt's artifacts.
    ///
    /// # Errors
    /// Why they cannot be stored.
    fn create(&self, order: &AttemptOrder) -> Result<Box<dyn ArtifactWriter>, String>;
}

/// An artifact of an earlier step.
pub struct InputArtifact {
    /// Its path below `ESCAPEMENT_ARTIFACTS`.
    pub path: String,
    /// Whether it is executable.
    pub executable: bool,
    /// Its target, if it is a symbolic link.
    pub link: Option<String>,
    /// Whether the program starts without it if it is unavailable.
    pub is_optional: bool,
    /// Its content, which ends with an error unless it matches the digest in the log.
    pub content: BoxStream<'static, Result<Bytes, String>>,
}

impl std::fmt::Debug for InputArtifact {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("InputArtifact").field("path", &self.path).finish_non_exhaustive()
    }
}

/// What an attempt needs while its program runs, and afterwards.
pub(super) struct PreparedArtifacts {
    /// Present if it keeps any file.
    pub(super) writer: Option<Box<dyn ArtifactWriter>>,
    pub(super) splitter: Box<Splitter>,
}

/// Fetches the artifacts of earlier steps and the test plan. `delay_reason` says what it waits for.
pub(super) async fn prepare(
    exchange: Option<&Arc<dyn ArtifactExchange>>,
    program: &Program<'_>,
    transcript: &Transcript,
    delay_reason: &mut &'static str,
) -> Result<PreparedArtifacts, String> {
    let order = program.order;
    let has_files = order.values.iter().any(|it| ParameterKind::File.names(&it.parameters).next().is_some());
    let has_inputs = (order.execution.is_step() || has_files) && !is_set_up(order);
    let is_shard = test_plan::shard_of(&order.action).is_some();
    let has_plan = test_plan::is_announced(&order.action);

    let mut plan_input = None;
    if let Some(exchange) = exchange.filter(|_| has_inputs || has_plan) {
        let mut inputs = exchange.inputs(order).await?;
        plan_input = test_plan::take_input(&mut inputs);
        if has_inputs {
            add_file_names(&mut inputs, order);
            write_inputs(inputs, program.directory, program.identity.run_as, transcript).await?;
        }
    }

    let mut plan = TestPlan::default();
    if has_plan {
        *delay_reason = "the test history is still being read";
        plan = match TestPlan::read(&order.tenant, plan_input).await {
            Ok(plan) => plan,
            Err(error) if is_shard => {
                return Err(format!("cannot read the durations by which the tests are split: {error}"));
            }
            Err(error) => TestPlan::fallback(&error, transcript),
        };
    }
    if is_shard || order.action.junit().is_some() {
        transcript.watch_runner(&crate::junit::commands_of(&order.action));
    }

    let keeps_files = is_shard || program.wanted().is_some();
    let writer =
        keeps_files.then(|| exchange.ok_or("this node cannot store artifacts")?.create(order)).transpose()?;
    Ok(PreparedArtifacts {
        writer,
        splitter: Box::new(Splitter::new(plan, &order.action, program.directory)?),
    })
}

/// Puts the file of each parameter at the path that the attempt's values have for it. The cluster names only the parameter,
/// because that is where agents of earlier releases expect the file.
fn add_file_names(inputs: &mut [InputArtifact], order: &AttemptOrder) {
    let mut document = None;
    for input in inputs {
        let Some(parameter) = parameter_of(&input.path) else { continue };
        let values = document.get_or_insert_with(|| Json::parse(&order.values.as_ref()?.document));
        let value = values.as_ref().and_then(|values| values.field("parameters")?.field(parameter));
        if let Some(Json::Text(path)) = value
            && let Some((_, name)) = path.rsplit_once('/')
        {
            input.path = format!("{}/{name}", input.path);
        }
    }
}

/// The parameter whose file has this path among the artifacts.
fn parameter_of(path: &str) -> Option<&str> {
    path.strip_prefix(FILES_DIRECTORY)?.strip_prefix('/')?.split('/').next()
}

/// Writes the artifacts of earlier steps into an attempt's directory. The program's user cannot enter that
/// directory yet, so it cannot redirect the writes.
async fn write_inputs(
    inputs: Vec<InputArtifact>,
    directory: &Path,
    run_as: Option<RunAs>,
    transcript: &Transcript,
) -> Result<(), String> {
    let root = Launch::artifacts(directory);
    create_directories(&root, directory, run_as)
        .await
        .map_err(|error| format!("cannot create the directory for artifacts: {error}"))?;
    let mut left_out = 0_usize;
    for input in inputs {
        let (path, is_optional) = (input.path.clone(), input.is_optional);
        let Err(error) = write_input(input, &root, run_as).await else { continue };
        let file = match parameter_of(&path) {
            Some(name) => format!("the file of the parameter `{name}`"),
            None => format!("the artifact `{path}`"),
        };
        if !is_optional {
            return Err(format!("{file} is unavailable: {error}"));
        }
        left_out += 1;
        if left_out <= NOTICES_MAX {
            transcript.system(format!("warning: {file} is unavailable and left out: {error}"));
        }
    }
    if left_out > NOTICES_MAX {
        transcript.system(format!("warning: {} more artifacts are left out", left_out - NOTICES_MAX));
    }
    Ok(())
}

/// Creates `path`, and gives it and its ancestors below `top` to the program's user.
async fn create_directories(path: &Path, top: &Path, run_as: Option<RunAs>) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).await?;
    let mut below = path.ancestors().take_while(|ancestor| *ancestor != top);
    run_as.map_or(Ok(()), |run_as| below.try_for_each(|directory| run_as.own(directory)))
}

async fn write_input(mut input: InputArtifact, root: &Path, run_as: Option<RunAs>) -> io::Result<()> {
    if input.path.split('/').any(|component| !artifact::is_path(component)) {
        return Err(io::Error::other("its path is not valid"));
    }
    let path = root.join(&input.path);
    if path.ancestors().take_while(|ancestor| *ancestor != root).any(Path::is_symlink) {
        return Err(io::Error::other("its path has a symbolic link"));
    }
    create_directories(path.parent().unwrap_or(root), root, run_as).await?;
    if let Some(target) = &input.link {
        artifact::link_destination(&input.path, target)
            .ok_or_else(|| io::Error::other("its target is not valid"))?;
        return tokio::fs::symlink(target, &path).await;
    }
    let mode = if input.executable { 0o700 } else { 0o600 };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path).await?;
    if let Err(error) = copy_content(&mut input.content, &mut file).await {
        // The program may still start, and must not find an unverified part of the file.
        tokio::fs::remove_file(&path).await?;
        return Err(error);
    }
    // Closed before the program starts, because a file that is open for writing cannot be executed.
    drop(file.into_std().await);
    run_as.map_or(Ok(()), |run_as| chown(&path, Some(run_as.uid), Some(run_as.gid)))
}

async fn copy_content(
    content: &mut BoxStream<'static, Result<Bytes, String>>,
    file: &mut tokio::fs::File,
) -> io::Result<()> {
    while let Some(chunk) = content.next().await {
        file.write_all(&chunk.map_err(io::Error::other)?).await?;
    }
    file.flush().await
}

/// Stores files until the guardian has sent all, or `deadline` resolves. That interrupts only reads, because an
/// interrupted write would lose the files before it too.
pub(super) async fn receive(
    files: &mut AttemptFiles,
    guardian: &mut (impl AsyncBufRead + Unpin + Send),
    deadline: impl Future<Output = ()> + Send,
) -> Result<(), String> {
    let mut deadline = std::pin::pin!(deadline);
    loop {
        let mut line = String::new();
        before(deadline.as_mut(), guardian.read_line(&mut line)).await?;
        match serde_json::from_str(&line).map_err(|_| INTERRUPTED)? {
            Collected::End => return Ok(()),
            Collected::Missing(path) => files.missing = Some(path),
            Collected::Notice(notice) => files.note(notice),
            Collected::Error(error) => files.fail(&error),
            Collected::Link { path, target } => files.keep_link(&path, &target),
            Collected::File { path, bytes, executable, junit } => {
                let start = (&mut *guardian, deadline.as_mut(), bytes);
                let content = stream::try_unfold(start, |(guardian, mut deadline, left)| async move {
                    let length = u32::try_from(left).unwrap_or(u32::MAX).min(ARTIFACT_CHUNK_BYTES);
                    let mut chunk = vec![0; length as usize];
                    before(deadline.as_mut(), guardian.read_exact(&mut chunk)).await?;
                    Ok((length > 0).then(|| (chunk.into(), (guardian, deadline, left - u64::from(length)))))
                });
                match junit {
                    true => files.keep_report(&path, content.boxed()).await?,
                    false => files.keep(&path, executable, content.boxed()).await?,
                }
            }
        }
    }
}

/// The error if the guardian's stream ends early.
const INTERRUPTED: &str = "a file could not be read to its end, or the guardian process was killed";

async fn before<T>(
    deadline: std::pin::Pin<&mut impl Future<Output = ()>>,
    read: impl Future<Output = io::Result<T>>,
) -> Result<T, String> {
    tokio::select! {
        biased;
        () = deadline => Err("storing artifacts took too long after the attempt's timeout or cancellation".into()),
        read = read => read.map_err(|_| INTERRUPTED.into()),
    }
}
