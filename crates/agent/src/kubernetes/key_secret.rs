//! Keeps a copy of the agent's key in a Secret, so that the agent needs no persistent disk.

use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use escapement_base::collecting::CollectTree as _;
use escapement_client::failure::Failure;
use escapement_security::write_secret;
use reqwest::Method;
use serde_json::{Map, Value, json};

use super::api::{Api, collection};
use crate::joining::{KEY_FILE, PENDING_KEY_FILE};

const FILES: [&str; 2] = [KEY_FILE, PENDING_KEY_FILE];

/// The Secret that `kubernetes.key_secret` names. The agent does not create it, so that its role can be for this name only.
pub(crate) struct KeySecret<'a> {
    api: &'a Api,
    name: &'a str,
}

impl<'a> KeySecret<'a> {
    pub(crate) fn of(api: &'a Api) -> Option<Self> {
        Some(Self { api, name: api.settings.key_secret.as_deref()? })
    }

    async fn request(&self, method: Method, body: Option<&Value>) -> Result<Value, Failure> {
        let (namespace, name) = self.name.split_once('/').unwrap_or_default();
        let report = |error: &str| {
            tracing::warn!(error, secret = self.name, "cannot use the Secret for the agent's key; will retry")
        };
        let found = self
            .api
            .insist(method, &format!("{}/{name}", collection(namespace, "secrets")), &[], body, &report)
            .await;
        found.ok_or_else(|| {
            Failure::stopped(format!("the Secret {} does not exist (`kubernetes.key_secret`)", self.name))
                .advise(format!("create it: kubectl --namespace {namespace} create secret generic {name}"))
        })
    }

    /// Makes the data directory have the Secret's key, if that has one.
    pub(crate) async fn restore(&self, data: &Path) -> Result<(), Failure> {
        let secret = self.request(Method::GET, None).await?;
        for file in FILES {
            if let Some(key) = secret["data"][file].as_str().and_then(|it| BASE64_STANDARD.decode(it).ok()) {
                write_secret(&data.join(file), &key)
                    .map_err(|error| Failure::file("write", &data.join(file), &error))?;
            }
        }
        Ok(())
    }

    /// Makes the Secret have the key of the data directory.
    pub(crate) async fn store(&self, data: &Path) -> Result<(), Failure> {
        let content = |file: &str| std::fs::read(data.join(file)).ok().map(|key| BASE64_STANDARD.encode(key));
        let files: Map<String, Value> =
            FILES.into_iter().map(|file| (file.to_owned(), content(file).into())).collect_tree();
        self.request(Method::PATCH, Some(&json!({ "data": files }))).await.map(drop)
    }
}
