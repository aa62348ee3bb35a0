//! An agent's requests for the artifacts that an attempt takes as inputs.

use std::time::Duration;

use bytes::Bytes;
use escapement_base::identifier::ExecutionId;
use escapement_client::failure::with_causes;
use escapement_executor::InputArtifact;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use reqwest::Response;
use serde::Deserialize;

use super::cluster::{HttpCluster, RequestError, body_of};
use super::inputs::{InputSource, input_source, retrying};

/// Bytes of the list of an attempt's inputs.
const LIST_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a node may take to begin its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Inputs {
    items: Vec<Input>,
    links: std::collections::BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Input {
    path: String,
    executable: bool,
    optional: bool,
}

impl HttpCluster {
    pub(crate) fn input_source(&self) -> InputSource {
        let this = self.clone();
        input_source(move |execution| Box::pin(this.clone().inputs(execution)))
    }

    async fn get(&self, path: &[&str]) -> Result<Response, RequestError> {
        let request = self.nodes.send(path, |client, url| client.get(url).bearer_auth(self.key.expose()));
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, request).await;
        response.map_err(|_| RequestError::Unavailable(format!("no response within {RESPONSE_TIMEOUT:?}")))?
    }

    async fn inputs(self, execution: ExecutionId) -> Result<Vec<InputArtifact>, RequestError> {
        let response = self.get(&["inputs", &execution.to_string()]).await?;
        let body = body_of(response, LIST_BYTES_MAX).await.map_err(RequestError::Unavailable)?;
        let list: Inputs =
            serde_json::from_slice(&body).map_err(|error| RequestError::Unavailable(error.to_string()))?;

        let artifact = |(number, Input { path, executable, optional }): (usize, Input)| InputArtifact {
            path,
            executable,
            link: None,
            is_optional: optional,
            content: self.clone().content(execution, number),
        };
        let link = |(path, target)| InputArtifact {
            path,
            executable: false,
            link: Some(target),
            is_optional: false,
            content: futures::stream::empty().boxed(),
        };
        Ok(list.items.into_iter().enumerate().map(artifact).chain(list.links.into_iter().map(link)).collect())
    }

    /// The node aborts the response unless the content matches the digest in the log.
    fn content(self, execution: ExecutionId, number: usize) -> BoxStream<'static, Result<Bytes, String>> {
        let download = async move {
            let path = ["inputs", &execution.to_string(), &number.to_string()];
            let response = retrying(|| self.get(&path)).await?;
            Ok::<_, String>(response.bytes_stream().map_err(|error| with_causes(&error)))
        };
        futures::stream::once(download).try_flatten().boxed()
    }
}
