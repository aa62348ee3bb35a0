//! Recognizes a node that is older than the oldest release with which this program works.
//!
//! Since 0.5.0, a node echoes [`MEMBERS_HEADER`] in a successful response to an authenticated request, so the normal
//! path needs no further request. If a node omits the header, or refuses a request as unknown or invalid before it has
//! sent the header, its OpenAPI description has its version. Reading that needs no permission.

use std::sync::Mutex;
use std::time::Duration;

use reqwest::{Response, Url};
use serde::Deserialize;

use crate::members::MEMBERS_HEADER;
use crate::table::visible;

/// The major and minor version of the oldest release that is supported.
const OLDEST_RELEASE: (u64, u64) = (0, 5);
/// Nodes of all releases send this header, and the error page of a proxy does not.
const NODE_HEADER: &str = "x-correlation-id";
const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(5);

/// A node whose release is not supported.
#[derive(Debug, thiserror::Error)]
#[error(
    "the node runs release {version}, but this program needs {}.{}.0 or later",
    OLDEST_RELEASE.0,
    OLDEST_RELEASE.1
)]
pub struct OlderNode {
    version: String,
}

impl OlderNode {
    /// What to do about it.
    pub fn remedy(&self) -> String {
        format!("upgrade the cluster, or use the program of release {}", self.version)
    }
}

/// Remembers the nodes that need no further check. An older node is checked again, because it may have been upgraded.
#[derive(Debug, Default)]
pub struct ReleaseCheck {
    passed: Mutex<Vec<Url>>,
}

impl ReleaseCheck {
    /// Checks the node at `address`, given its response to an authenticated request that had [`MEMBERS_HEADER`].
    ///
    /// # Errors
    /// The node is too old. A node whose version cannot be read passes.
    pub async fn check(
        &self,
        http: &reqwest::Client,
        address: &Url,
        response: &Response,
    ) -> Result<(), OlderNode> {
        let status = response.status();
        let may_be_affected = status.is_success() || matches!(status.as_u16(), 400 | 404 | 405 | 422);
        let has_passed = self.passed.lock().is_ok_and(|passed| passed.contains(address));
        if has_passed || !may_be_affected || !response.headers().contains_key(NODE_HEADER) {
            return Ok(());
        }

        if !response.headers().contains_key(MEMBERS_HEADER) {
            Box::pin(check_version(http, address)).await?;
        }

        if let Ok(mut passed) = self.passed.lock() {
            passed.push(address.clone());
        }
        Ok(())
    }
}

/// Asks the node at `address` for its version.
///
/// # Errors
/// The node is too old. A node whose version cannot be read passes.
pub async fn check_version(http: &reqwest::Client, address: &Url) -> Result<(), OlderNode> {
    match version_of(http, address).await {
        Some(version) if release_of(&version).is_some_and(|release| release < OLDEST_RELEASE) => {
            Err(OlderNode { version: visible(&version) })
        }
        _ => Ok(()),
    }
}

#[derive(Deserialize)]
struct Description {
    info: DescriptionInfo,
}

#[derive(Deserialize)]
struct DescriptionInfo {
    version: String,
}

async fn version_of(http: &reqwest::Client, address: &Url) -> Option<String> {
    let mut url = address.clone();
    url.path_segments_mut().ok()?.pop_if_empty().push("openapi.json");
    let response = http.get(url).timeout(DESCRIPTION_TIMEOUT).send().await.ok()?;
    let description: Description = serde_json::from_slice(&response.bytes().await.ok()?).ok()?;
    Some(description.info.version)
}

fn release_of(version: &str) -> Option<(u64, u64)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}
