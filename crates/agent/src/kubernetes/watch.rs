//! Follows the objects of one kind in one namespace: a paged list, and then watches from where that has ended.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use reqwest::Method;
use serde_json::Value;

use super::api::{Api, ApiError, Backoff};
use super::status::{items, text};

const PAGE_SIZE: &str = "500";
/// The server ends a watch after these seconds, so a longer silence means that the connection is dead.
const WATCH_SECONDS: u64 = 120;
const SILENCE_MAX: Duration = Duration::from_secs(WATCH_SECONDS + 30);
/// Keeps a server that ends every watch at once from being flooded.
const WATCH_DELAY: Duration = Duration::from_millis(200);

/// What a watch has learned.
#[derive(Debug)]
pub(super) enum WatchEvent<'a> {
    Put(&'a Value),
    Deleted(&'a Value),
    /// A list is complete, and had the objects with these names. Others may have been deleted unseen.
    Listed(&'a BTreeSet<String>),
    /// Changes are not seen until the next list.
    Failed(&'a ApiError),
}

pub(super) struct Watch<'a> {
    pub(super) api: &'a Api,
    pub(super) path: &'a str,
    pub(super) selector: (&'a str, &'a str),
    pub(super) report: &'a (dyn Fn(WatchEvent<'_>) + Sync),
}

impl Watch<'_> {
    pub(super) async fn run(&self) -> Infallible {
        let mut backoff = Backoff::default();
        loop {
            let Err(error) = self.follow(&mut backoff).await;
            (self.report)(WatchEvent::Failed(&error));
            backoff.wait(&error).await;
        }
    }

    /// Returns the version at which the list was made.
    async fn list(&self) -> Result<String, ApiError> {
        let (mut names, mut next) = (BTreeSet::new(), String::new());
        loop {
            let query = [self.selector, ("limit", PAGE_SIZE), ("continue", &next)];
            let page = self.api.call(Method::GET, self.path, &query, None).await?;
            for object in items(&page["items"]) {
                names.insert(text(&object["metadata"]["name"]).to_owned());
                (self.report)(WatchEvent::Put(object));
            }
            next = text(&page["metadata"]["continue"]).to_owned();
            if next.is_empty() {
                (self.report)(WatchEvent::Listed(&names));
                return Ok(text(&page["metadata"]["resourceVersion"]).to_owned());
            }
        }
    }

    /// After any error, such as an expired version, only a new list is known to be complete.
    async fn follow(&self, backoff: &mut Backoff) -> Result<Infallible, ApiError> {
        let (mut version, seconds) = (self.list().await?, WATCH_SECONDS.to_string());
        loop {
            let query = [
                self.selector,
                ("watch", "true"),
                ("allowWatchBookmarks", "true"),
                ("timeoutSeconds", &seconds),
                ("resourceVersion", &version),
            ];
            let mut lines = self.api.stream(self.path, &query).await?;
            let silent = |_| ApiError::unanswered("a watch has gone silent");
            while let Some(line) = tokio::time::timeout(SILENCE_MAX, lines.next()).await.map_err(silent)?? {
                let event: Value =
                    serde_json::from_slice(&line).map_err(|_| ApiError::unanswered("a watch was cut off"))?;
                let object = &event["object"];
                match text(&event["type"]) {
                    "ADDED" | "MODIFIED" => (self.report)(WatchEvent::Put(object)),
                    "DELETED" => (self.report)(WatchEvent::Deleted(object)),
                    "BOOKMARK" => {}
                    _ => return Err(ApiError::unanswered(text(&object["message"]))),
                }
                version = text(&object["metadata"]["resourceVersion"]).to_owned();
                *backoff = Backoff::default();
            }
            tokio::time::sleep(WATCH_DELAY).await;
        }
    }
}
