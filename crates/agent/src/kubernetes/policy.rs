//! Decides whether the agent's configuration allows a Pod. Pure.
//!
//! The rules follow the baseline of the Pod Security Standards 1.34. Fields are allowed by name, so one that a later Kubernetes adds
//! needs `privileged`. Does not contain: the validation of types and spellings, which the API server does strictly.

use std::path::{Component, Path};

use escapement_domain::hosts::image_matches;
use escapement_executor::ContainerRules;
use escapement_formats::json::shown;
use serde_json::Value;

use super::KubernetesSettings;
use super::job::attempt_of;
use super::status::{items, text};

const POD_FIELDS: &str = "affinity automountServiceAccountToken containers dnsConfig dnsPolicy enableServiceLinks hostAliases hostUsers \
    hostname imagePullSecrets initContainers nodeSelector os readinessGates resourceClaims resources runtimeClassName schedulerName \
    schedulingGates securityContext setHostnameAsFQDN shareProcessNamespace subdomain terminationGracePeriodSeconds tolerations \
    topologySpreadConstraints volumes";
const PRIVILEGED_POD_FIELDS: &str = "hostIPC hostNetwork hostPID nodeName priorityClassName";
const VOLUME_FIELDS: &str =
    "configMap downwardAPI emptyDir ephemeral hostPath name persistentVolumeClaim projected secret";
const SECURITY_FIELDS: &str = "allowPrivilegeEscalation appArmorProfile capabilities fsGroup fsGroupChangePolicy readOnlyRootFilesystem \
    runAsGroup runAsNonRoot runAsUser seccompProfile seLinuxChangePolicy seLinuxOptions supplementalGroups supplementalGroupsPolicy \
    sysctls windowsOptions";
const SELINUX_TYPES: &str = "container_engine_t container_init_t container_kvm_t container_t";
const SYSCTLS: &str = "kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.ip_local_reserved_ports \
    net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl \
    net.ipv4.tcp_keepalive_probes net.ipv4.tcp_keepalive_time net.ipv4.tcp_rmem net.ipv4.tcp_syncookies net.ipv4.tcp_wmem";
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";

pub(super) struct Policy<'a> {
    pub(super) settings: &'a KubernetesSettings,
    pub(super) containers: &'a ContainerRules,
}

fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|it| it == word)
}

fn is_listed(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| image_matches(pattern, name))
}

/// Whether a field gives a Pod rights beyond its own containers. `parent` is the key above it, and empty in the Pod's `spec`.
fn is_privileged(parent: &str, key: &str, value: &Value) -> bool {
    match (parent, key) {
        _ if matches!(value, Value::Null | Value::Bool(false)) => false,
        _ if value == "" || value.as_array().is_some_and(Vec::is_empty) => false,
        ("", "priorityClassName") => text(value).starts_with("system-"),
        ("", _) => !is_among(POD_FIELDS, key),
        ("volumes", _) => !is_among(VOLUME_FIELDS, key),
        ("securityContext", "procMount") => value != "Default",
        ("securityContext", _) => !is_among(SECURITY_FIELDS, key),
        ("seLinuxOptions", "type") => !is_among(SELINUX_TYPES, text(value)),
        ("seLinuxOptions", _) => key != "level",
        ("sysctls", "name") => !is_among(SYSCTLS, text(value)),
        ("windowsOptions", _) => key != "runAsUserName",
        ("capabilities", "add") => items(value).iter().any(|it| !is_among(CAPABILITIES, text(it))),
        ("seccompProfile" | "appArmorProfile", "type") => value == "Unconfined",
        ("ports", "hostPort") => value != 0,
        ("httpGet" | "tcpSocket", "host") => true,
        ("annotations", _) => {
            key.starts_with("container.apparmor.security.beta.kubernetes.io/")
                && value != "runtime/default"
                && !text(value).starts_with("localhost/")
        }
        _ => false,
    }
}

impl Policy<'_> {
    /// The error names the field, and the setting that would allow it.
    pub(super) fn check(&self, template: &Value) -> Result<(), String> {
        self.check_below(&template["metadata"], "metadata", "metadata")?;
        self.check_below(&template["spec"], "", "spec")
    }

    fn check_below(&self, value: &Value, parent: &str, path: &str) -> Result<(), String> {
        for (index, item) in items(value).iter().enumerate() {
            self.check_below(item, parent, &format!("{path}[{index}]"))?;
        }
        for (key, child) in value.as_object().into_iter().flatten() {
            let path = format!("{path}.{}", shown(key));
            if let Some(remedy) = self.obstacle(parent, key, child) {
                let value = child.as_str().map(|it| format!(" (`{}`)", shown(it))).unwrap_or_default();
                return Err(format!("this agent does not allow the Pod's `{path}`{value}: {remedy}"));
            }
            self.check_below(child, if key.is_empty() { "unnamed" } else { key }, &path)?;
        }
        Ok(())
    }

    fn obstacle(&self, parent: &str, key: &str, value: &Value) -> Option<&'static str> {
        let (Self { settings, containers }, name) = (self, text(value));
        let (is_allowed, remedy) = match (parent, key) {
            ("containers" | "initContainers", "image") | ("image", "reference") => {
                (is_listed(&containers.images, name), "list it in `execution.container_images`")
            }
            ("", "serviceAccountName" | "serviceAccount") => (
                matches!(name, "" | "default") || is_listed(&settings.service_accounts, name),
                "list it in `kubernetes.service_accounts`",
            ),
            ("secret" | "secretRef" | "secretKeyRef", "name" | "secretName")
                if attempt_of(name).is_some() =>
            {
                (false, "it has the secrets of another attempt")
            }
            ("secret" | "secretRef" | "secretKeyRef", "name" | "secretName") => {
                (is_listed(&settings.secrets, name), "list it in `kubernetes.secrets`")
            }
            ("hostPath", "path") => {
                (self.allows_host_path(Path::new(name)), "list it in `execution.container_mounts`")
            }
            ("", _) if !is_among(PRIVILEGED_POD_FIELDS, key) => (
                settings.privileged || !is_privileged(parent, key, value),
                "check its spelling; a field that the agent does not know needs `kubernetes.privileged`",
            ),
            _ => (
                settings.privileged || !is_privileged(parent, key, value),
                "it needs `kubernetes.privileged`",
            ),
        };
        (!is_allowed).then_some(remedy)
    }

    /// The path is on another machine, so its symlinks cannot be resolved.
    fn allows_host_path(&self, path: &Path) -> bool {
        let covers = |entry: &Path| {
            entry
                .parent()
                .filter(|_| entry.ends_with("*"))
                .map_or(entry == path, |parent| path.starts_with(parent))
        };
        !path.components().any(|it| it == Component::ParentDir)
            && self.containers.mounts.iter().any(|entry| covers(entry))
    }
}
