//! Converts the first container of a pod to a `docker run` command, or to a container action.

use std::fmt::Display;

use serde_json::{Value, json};

use super::variables::Variables;
use crate::import::job_fields::{scaled, split_number};
use crate::import::put;
use crate::import::source_tree::{Entry, Refusal};

const DOCKER: &str = "/usr/bin/docker";
/// Docker's lower bounds for `--memory`, `--cpu-quota` and `--cpu-shares`.
const MEMORY_BYTES_MIN: u128 = 6 << 20;
const MILLICORES_MIN: u128 = 10;
const CPU_SHARES_MIN: u128 = 2;

struct Arguments(Vec<String>);

impl Arguments {
    fn option(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.0.extend([name.to_owned(), value.to_string()]);
        }
    }

    /// Adds `argument` if `source` is `wanted`.
    fn flag(&mut self, source: Entry<'_>, wanted: bool, argument: &str) {
        if source.boolean() == Some(wanted) {
            self.0.push(argument.to_owned());
        }
    }
}

/// The first container of a pod, and its image.
fn first_container(pod: Entry<'_>) -> Result<(Entry<'_>, &str), Refusal> {
    let mut containers = pod.get("containers").items();
    let container = containers.next().ok_or_else(|| pod.refusal("it has no container"))?;
    for other in containers.chain([pod.get("initContainers")]) {
        other.omit("a task runs only the first container");
    }
    // Docker would read a leading hyphen as an option.
    let image = container.get("image").text().filter(|image| !image.starts_with('-'));
    let image = image.ok_or_else(|| container.get("image").refusal("its container has no valid `image`"))?;
    Ok((container, image))
}

/// A container action. Settings that it has no field for stay unread, and are therefore reported.
pub(super) fn container_action(pod: Entry<'_>) -> Result<Value, Refusal> {
    let (container, image) = first_container(pod)?;
    let mut variables = Variables::read(container)?;
    let mut action = json!({ "type": "container", "image": image });
    for (key, field) in [("command", "entrypoint"), ("args", "command")] {
        let words = variables.expand_list(container.get(key), key)?;
        if !words.is_empty() {
            action[field] = json!(words);
        }
    }
    put(&mut action, "env", variables.for_container().into());
    put(&mut action, "pull", json!(pull_policy(container, image)));
    let limit = container.get("resources").get("limits").get("memory");
    if let Some(bytes) = memory(limit).and_then(|bytes| u64::try_from(bytes).ok()) {
        action["limits"] = json!({ "memory": bytes });
    }
    let mounts = host_mounts(pod, container);
    if !mounts.is_empty() {
        action["mounts"] = mounts.into();
    }
    container.get("securityContext").get("allowPrivilegeEscalation").accept_if(&["false"]);
    account_for_the_rest(pod, container);
    Ok(action)
}

/// The mounts of `hostPath` volumes.
fn host_mounts(pod: Entry<'_>, container: Entry<'_>) -> Vec<Value> {
    let mut mounts = Vec::new();
    for mount in container.get("volumeMounts").items() {
        let name = mount.get("name").peek();
        let volume = pod.get("volumes").items().find(|volume| volume.get("name").peek() == name);
        let source = volume.and_then(|volume| volume.get("hostPath").get("path").peek());
        let is_whole = !mount.get("subPath").is_set() && !mount.get("subPathExpr").is_set();
        let (Some(volume), Some(source), Some(target), true) =
            (volume, source, mount.get("mountPath").peek(), is_whole)
        else {
            mount.omit("only whole `hostPath` volumes become `mounts`");
            continue;
        };
        let host_path = volume.get("hostPath");
        for used in [mount.get("name"), mount.get("mountPath"), volume.get("name"), host_path.get("path")] {
            used.accept();
        }
        host_path.get("type").accept_if(&["", "Directory", "File"]);
        let read_only = mount.get("readOnly").boolean().unwrap_or(false);
        mounts.push(json!({ "source": source, "target": target, "read_only": read_only }));
    }
    mounts
}

/// A process action that runs Docker.
pub(super) fn action(pod: Entry<'_>) -> Result<Value, Refusal> {
    let (container, image) = first_container(pod)?;
    let mut arguments = Arguments(vec!["run".into(), "--rm".into()]);
    arguments.option("--pull", pull_policy(container, image));
    arguments.option("--workdir", container.get("workingDir").text());
    arguments.option("--hostname", pod.get("hostname").text());
    arguments.flag(pod.get("hostNetwork"), true, "--network=host");
    arguments.flag(container.get("tty"), true, "--tty");
    identity(pod.get("securityContext"), container.get("securityContext"), &mut arguments);
    privileges(container.get("securityContext"), &mut arguments);
    resources(container.get("resources"), &mut arguments);

    let mut variables = Variables::read(container)?;
    let (settings, client_environment) = variables.for_docker();
    for setting in settings {
        arguments.option("--env", Some(setting));
    }
    let mut command = variables.expand_list(container.get("command"), "command")?.into_iter();
    arguments.option("--entrypoint", command.next());
    arguments.0.push(image.to_owned());
    arguments.0.extend(command.chain(variables.expand_list(container.get("args"), "args")?));
    account_for_the_rest(pod, container);
    container.get("volumeMounts").omit("add `--volume` to the task's arguments");

    let mut action = json!({ "type": "process", "program": DOCKER, "args": arguments.0 });
    put(&mut action, "env", client_environment.into());
    Ok(action)
}

/// The value of `--pull`, unless it is Docker's default.
pub(super) fn pull_policy(container: Entry<'_>, image: &str) -> Option<&'static str> {
    let written =
        container.get("imagePullPolicy").parsed("Always, IfNotPresent or Never", |policy| match policy {
            "Always" => Some("always"),
            "IfNotPresent" => Some("missing"),
            "Never" => Some("never"),
            _ => None,
        });
    let is_latest = image.ends_with(":latest") || !image.rsplit('/').next().unwrap_or(image).contains(':');
    written.or(is_latest.then_some("always")).filter(|policy| *policy != "missing")
}

/// The user and groups. The container's security context overrides the pod's.
fn identity(pod: Entry<'_>, container: Entry<'_>, arguments: &mut Arguments) {
    let effective = |key: &str| {
        if !container.get(key).is_set() {
            return pod.get(key);
        }
        pod.get(key).accept();
        container.get(key)
    };
    let user = effective("runAsUser").integer();
    let group = effective("runAsGroup");
    if let Some(user) = user {
        let group = group.integer().map(|group| format!(":{group}")).unwrap_or_default();
        arguments.option("--user", Some(format!("{user}{group}")));
    } else {
        group.omit("Docker sets a group only together with a user");
    }
    let non_root = effective("runAsNonRoot");
    if non_root.boolean() == Some(true) && user.is_none_or(|user| user == 0) {
        non_root.omit("Docker does not check the user; set `runAsUser`");
    }
    for group in pod.get("supplementalGroups").items().chain([pod.get("fsGroup")]) {
        arguments.option("--group-add", group.integer());
    }
    effective("seccompProfile").get("type").accept_if(&["RuntimeDefault"]);
}

fn privileges(context: Entry<'_>, arguments: &mut Arguments) {
    arguments.flag(context.get("privileged"), true, "--privileged");
    arguments.flag(context.get("readOnlyRootFilesystem"), true, "--read-only");
    arguments.flag(context.get("allowPrivilegeEscalation"), false, "--security-opt=no-new-privileges");
    for (key, option) in [("drop", "--cap-drop"), ("add", "--cap-add")] {
        for capability in context.get("capabilities").get(key).items() {
            arguments.option(option, capability.text());
        }
    }
}

fn quantity(source: Entry<'_>) -> Option<u128> {
    source.parsed("a quantity", thousandths).filter(|amount| *amount > 0)
}

fn memory(source: Entry<'_>) -> Option<u128> {
    let bytes = quantity(source)? / 1_000;
    if bytes < MEMORY_BYTES_MIN {
        source.omit("Docker needs at least 6Mi");
    }
    Some(bytes).filter(|bytes| *bytes >= MEMORY_BYTES_MIN)
}

fn resources(resources: Entry<'_>, arguments: &mut Arguments) {
    let (limits, requests) = (resources.get("limits"), resources.get("requests"));
    arguments.option("--memory", memory(limits.get("memory")));
    arguments.option("--memory-reservation", memory(requests.get("memory")));
    let millicores = quantity(limits.get("cpu")).map(|millicores| millicores.max(MILLICORES_MIN));
    arguments.0.extend(millicores.into_iter().flat_map(escapement_formats::container::cpu_limit_options));
    let shares = quantity(requests.get("cpu")).map(|millicores| millicores.saturating_mul(1_024) / 1_000);
    arguments.option("--cpu-shares", shares.map(|shares| shares.max(CPU_SHARES_MIN)));
}

/// A Kubernetes quantity, such as `250m`, `1.5Gi` or `129e6`, in thousandths of its unit.
fn thousandths(text: &str) -> Option<u128> {
    let (number, suffix) = split_number(text);
    let power =
        |suffixes: [&str; 6]| (1..).zip(suffixes).find(|(_, known)| *known == suffix).map(|(power, _)| power);
    let factor = if suffix == "m" {
        1
    } else if suffix.is_empty() {
        1_000
    } else if let Some(power) = power(["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]) {
        1_000 * 1_024_u128.pow(power)
    } else if let Some(power) = power(["k", "M", "G", "T", "P", "E"]) {
        1_000 * 1_000_u128.pow(power)
    } else {
        let exponent: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
        10_u128.checked_pow(u32::try_from(exponent.checked_add(3)?).ok()?)?
    };
    scaled(number, factor)
}

/// Accepts defaults, and gives reasons for the most common settings that have no equivalent.
fn account_for_the_rest(pod: Entry<'_>, container: Entry<'_>) {
    container.get("name").accept();
    container.get("terminationMessagePath").accept_if(&["/dev/termination-log"]);
    container.get("terminationMessagePolicy").accept_if(&["File", "FallbackToLogsOnError"]);
    pod.get("restartPolicy").accept_if(&["Never", "OnFailure"]);
    pod.get("dnsPolicy").accept_if(&["ClusterFirst", "Default"]);
    pod.get("schedulerName").accept_if(&["default-scheduler"]);
    pod.get("terminationGracePeriodSeconds").accept_if(&["30"]);
    for key in ["automountServiceAccountToken", "enableServiceLinks", "hostPID", "hostIPC"] {
        pod.get(key).accept_if(&["false"]);
    }
    for key in ["serviceAccountName", "serviceAccount"] {
        pod.get(key).omit("the container gets no credentials for the Kubernetes API");
    }
    pod.get("imagePullSecrets").omit("run `docker login` on the nodes");
}
