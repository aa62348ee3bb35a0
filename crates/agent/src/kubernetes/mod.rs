//! Runs container actions as Kubernetes Jobs, in place of supervisors.
//!
//! The Jobs are the journal: each is named after its attempt and says what another instance of the agent needs to follow it.
//! Invariants: an attempt has at most one Job, and an end only once its Pod has stopped. A Job is deleted only to stop it, or
//! after the cluster has its result.

mod api;
mod attempt;
mod credentials;
mod gate;
mod job;
mod key_secret;
mod logs;
mod outcome;
mod pod_reader;
mod policy;
mod status;
mod supervisors;
#[cfg(test)]
mod tests;
mod tls;
mod watch;

use std::path::PathBuf;

use serde::Deserialize;

pub(crate) use self::api::Api;
pub(crate) use self::key_secret::KeySecret;
pub(crate) use self::supervisors::JobSupervisors;

/// The `[kubernetes]` section of an agent's file.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct KubernetesSettings {
    /// The first is the default.
    pub(crate) namespaces: Vec<String>,
    pub(crate) kubeconfig: Option<PathBuf>,
    context: Option<String>,
    /// `NAMESPACE/NAME`.
    pub(crate) key_secret: Option<String>,
    service_accounts: Vec<String>,
    secrets: Vec<String>,
    privileged: bool,
}

impl KubernetesSettings {
    /// The error names the key.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_name = escapement_executor::is_kubernetes_name;
        if self.namespaces.is_empty() || !self.namespaces.iter().all(|namespace| is_name(namespace)) {
            return Err(
                "kubernetes.namespaces: must list the namespaces in which Jobs may run, such as [\"batch\"]"
                    .into(),
            );
        }
        if self.context.is_some() && self.kubeconfig.is_none() {
            return Err("kubernetes.context: requires `kubeconfig`".into());
        }
        let Some(key_secret) = &self.key_secret else { return Ok(()) };
        match key_secret
            .split_once('/')
            .filter(|(namespace, name)| is_name(namespace) && name.split('.').all(is_name))
        {
            None => Err("kubernetes.key_secret: must be NAMESPACE/NAME".into()),
            Some((namespace, _)) if self.namespaces.iter().any(|it| it == namespace) => {
                Err("kubernetes.key_secret: must not be in one of `namespaces`, where a Job might read it"
                    .into())
            }
            Some(_) => Ok(()),
        }
    }
}
