//! Brings the artifacts of earlier steps to a supervisor, which has no access to the cluster.
//!
//! The supervisor requests them, and the agent copies them into the attempt's directory and writes their list
//! last. If the agent restarts meanwhile, the supervisor repeats its request.
//!
//! Nodes and agents differ only in how they send one request. It is repeated while the cluster is unavailable, and the
//! attempt's timeout ends that.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, ArtifactWriter, AttemptOrder};
use escapement_base::identifier::ExecutionId;
use escapement_domain::hosts::protocol::AttemptId;
use escapement_executor::{ArtifactExchange, InputArtifact, retry_input};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

use super::cluster::RequestError;
use super::journal::{AttemptFiles, PRIVATE, create_directory};
use super::spool::ArtifactSpool;

const LIST: &str = "list";

/// Lists the artifacts that an attempt takes as inputs, or says why it cannot.
pub type InputSource =
    Arc<dyn Fn(AttemptId) -> BoxFuture<'static, Result<Vec<InputArtifact>, String>> + Send + Sync>;

/// The source of a host that lists the inputs of an execution with `request`.
pub fn input_source(
    request: impl Fn(ExecutionId) -> BoxFuture<'static, Result<Vec<InputArtifact>, RequestError>>
    + Send
    + Sync
    + 'static,
) -> InputSource {
    let request = Arc::new(request);
    Arc::new(move |(execution, _)| {
        let request = request.clone();
        Box::pin(async move {
            let inputs = retrying(|| request(execution)).await;
            inputs.map_err(|reason| format!("cannot list the artifacts of earlier steps: {reason}"))
        })
    })
}

/// Repeats a request until it succeeds or is refused.
pub(crate) async fn retrying<T, F>(request: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, RequestError>>,
{
    let response = retry_input(request, |error| matches!(error, RequestError::Unavailable(_))).await;
    response.map_err(|error| error.to_string())
}

/// An artifact whose content is in the file that is named after its index in the list.
#[derive(Serialize, Deserialize)]
struct Staged {
    path: String,
    executable: bool,
    link: Option<String>,
    is_optional: bool,
    /// Why the content is unavailable.
    error: Option<String>,
}

/// Copies an attempt's inputs to its directory.
pub(crate) async fn stage(source: InputSource, id: AttemptId, directory: PathBuf) -> io::Result<()> {
    if directory.join(LIST).exists() {
        return Ok(());
    }
    create_directory(&directory, PRIVATE)?;
    let list = match source(id).await {
        Ok(inputs) => {
            let mut list = Vec::new();
            for InputArtifact { path, executable, link, is_optional, content } in inputs {
                let copied = copy(content, &directory.join(list.len().to_string())).await;
                let error = copied.err().map(|error| error.to_string());
                // The attempt fails at this file, and each further one could wait for the same node.
                let is_last = error.is_some() && !is_optional;
                list.push(Staged { path, executable, link, is_optional, error });
                if is_last {
                    break;
                }
            }
            Ok(list)
        }
        Err(error) => Err(error),
    };
    let temporary = directory.join("list.new");
    std::fs::write(&temporary, serde_json::to_vec(&list)?)?;
    std::fs::rename(temporary, directory.join(LIST))
}

async fn copy(mut content: BoxStream<'static, Result<Bytes, String>>, path: &Path) -> io::Result<()> {
    let mut file = tokio::fs::File::create(path).await?;
    while let Some(bytes) = content.next().await {
        file.write_all(&bytes.map_err(io::Error::other)?).await?;
    }
    file.flush().await
}

/// Reads a staged file once, and frees its space.
fn content_of(path: PathBuf) -> BoxStream<'static, Result<Bytes, String>> {
    let chunks = futures::stream::try_unfold((path, None), |(path, file)| async move {
        let mut file = match file {
            Some(file) => file,
            None => tokio::fs::File::open(&path).await?,
        };
        let mut bytes = Vec::with_capacity(ARTIFACT_CHUNK_BYTES as usize);
        if file.read_buf(&mut bytes).await? == 0 {
            return tokio::fs::remove_file(&path).await.map(|()| None);
        }
        Ok(Some((Bytes::from(bytes), (path, Some(file)))))
    });
    chunks.map(|chunk| chunk.map_err(|error: io::Error| error.to_string())).boxed()
}

/// A supervisor's side of artifacts.
pub(crate) struct SpooledExchange {
    pub files: AttemptFiles,
    pub(crate) artifacts: std::fs::File,
    /// Whether the supervisor waits for the agent to stage the inputs.
    pub(crate) is_waiting: watch::Sender<bool>,
}

impl ArtifactExchange for SpooledExchange {
    fn inputs<'a>(&'a self, _: &'a AttemptOrder) -> BoxFuture<'a, Result<Vec<InputArtifact>, String>> {
        Box::pin(async move {
            self.is_waiting.send_replace(true);
            // It cannot fail, because `self` has the sender.
            let _ = self.is_waiting.subscribe().wait_for(|is_waiting| !is_waiting).await.is_ok();
            staged_inputs(&self.files.inputs())
        })
    }

    fn create(&self, _: &AttemptOrder) -> Result<Box<dyn ArtifactWriter>, String> {
        let file = self.artifacts.try_clone();
        Ok(Box::new(ArtifactSpool(file.map_err(|error| format!("cannot store artifacts: {error}"))?)))
    }
}

fn staged_inputs(directory: &Path) -> Result<Vec<InputArtifact>, String> {
    let read = || -> io::Result<Result<Vec<Staged>, String>> {
        Ok(serde_json::from_slice(&std::fs::read(directory.join(LIST))?)?)
    };
    let list = read().map_err(|error| {
        format!("the agent could not store the artifacts of earlier steps (see its log): {error}")
    })??;
    let input = |(index, Staged { path, executable, link, is_optional, error }): (usize, Staged)| {
        let content = match error {
            Some(error) => futures::stream::iter([Err(error)]).boxed(),
            None => content_of(directory.join(index.to_string())),
        };
        InputArtifact { path, executable, link, is_optional, content }
    };
    Ok(list.into_iter().enumerate().map(input).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::tests::attempt;

    #[tokio::test(start_paused = true)]
    async fn a_request_for_inputs_is_repeated_until_it_is_refused() {
        let statuses = parking_lot::Mutex::new([503, 429, 500, 404].into_iter());
        let source = input_source(move |_| {
            let status = statuses.lock().next().expect("a refusal is final");
            Box::pin(std::future::ready(Err(RequestError::of(status, None, format!("status {status}")))))
        });
        let error = source(attempt(1)).await.err();
        assert_eq!(error.as_deref(), Some("cannot list the artifacts of earlier steps: status 404"));
    }

    #[tokio::test]
    async fn inputs_reach_the_supervisor_with_their_errors() {
        let directory = tempfile::tempdir().unwrap();
        let source: InputSource = Arc::new(|_| {
            let input = |content: Result<Bytes, String>| InputArtifact {
                path: "build/a".into(),
                executable: false,
                link: None,
                is_optional: false,
                content: futures::stream::iter([content]).boxed(),
            };
            let inputs = vec![input(Ok(Bytes::from("text"))), input(Err("expired".into()))];
            Box::pin(std::future::ready(Ok(inputs)))
        });
        stage(source, attempt(1), directory.path().to_owned()).await.unwrap();
        let mut found = Vec::new();
        for input in staged_inputs(directory.path()).unwrap() {
            found.extend(input.content.collect::<Vec<_>>().await);
        }
        assert_eq!(found, [Ok(Bytes::from("text")), Err("expired".to_owned())]);
    }
}
