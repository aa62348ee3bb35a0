//! Finds the path of a program that `exec` is given by name.
//!
//! No `PATH` is searched: the task gets an absolute path, which each host checks against its own allow list.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_domain::hosts::{HostSelector, Labels};
use serde::Deserialize;

/// The directory of a program that no allow list names.
const DEFAULT_DIRECTORY: &str = "/usr/bin";

/// The fields of an agent that decide which program a name means.
#[derive(Debug, Deserialize)]
struct Host {
    name: String,
    condition: String,
    labels: BTreeMap<String, String>,
    /// `None` if it allows any.
    programs: Option<Vec<String>>,
}

/// Returns the path of `program` on the selected hosts. A text with a `/` is left to the node to validate.
///
/// # Errors
/// [`Failure`] if the hosts cannot be listed, or allow several programs of that name.
pub(crate) async fn resolve(
    program: &str,
    selector: &HostSelector,
    client: &Client,
) -> Result<String, Failure> {
    if program.contains('/') {
        return Ok(program.to_owned());
    }
    match client.fetch_all(&Request::get(["api", "agents"])).await {
        Ok(hosts) => choose(program, selector, &hosts),
        Err(Failure::Refused(problem)) if problem.status == 403 => {
            note(&visible(&format!(
                "note: you may not list agents, so `{program}` is taken from {DEFAULT_DIRECTORY}"
            )));
            choose(program, selector, &[])
        }
        Err(failure) => Err(failure),
    }
}

/// The hosts must agree, so that one host's report cannot choose the program that another runs.
fn choose(name: &str, selector: &HostSelector, hosts: &[Host]) -> Result<String, Failure> {
    let default = format!("{DEFAULT_DIRECTORY}/{name}");
    let mut paths = BTreeSet::new();
    let mut shell = None;
    for host in hosts.iter().filter(|host| host.condition != "revoked") {
        let labels: Labels = host
            .labels
            .iter()
            .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
            .collect_tree();
        if !selector.matches(&host.name, &labels) {
            continue;
        }
        match host.programs.as_ref().filter(|allowed| !allowed.contains(&default)) {
            Some(allowed) => {
                shell =
                    shell.or(allowed.iter().find(|path| path.ends_with("/sh") || path.ends_with("/bash")));
                paths.extend(allowed.iter().filter(|path| path.rsplit('/').next() == Some(name)).cloned());
            }
            None => drop(paths.insert(default.clone())),
        }
    }
    if paths.len() > 1 {
        let paths = Vec::from_iter(paths).join(", ");
        let message = format!("the hosts allow several programs named `{name}`: {paths}");
        return Err(Failure::stopped(visible(&message)).advise("give the program's path"));
    }
    if let Some(shell) = shell.filter(|_| paths.is_empty()) {
        note(&visible(&format!("note: to run it in an allowed shell, use `-- {shell} -c '{name} …'`")));
    }
    Ok(paths.pop_first().unwrap_or(default))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(name: &str, programs: Option<&[&str]>) -> Host {
        let programs = programs.map(|paths| paths.iter().map(ToString::to_string).collect());
        Host { name: name.into(), condition: "online".into(), labels: BTreeMap::new(), programs }
    }

    #[test]
    fn a_name_means_the_program_on_which_the_selected_hosts_agree() {
        let hosts =
            [host("a", Some(&["/opt/patch", "/opt/dispatch"])), host("b", Some(&[])), host("c", None)];
        let chosen = |name: &str, names: &[&str]| {
            let names = names.iter().map(|name| (*name).into()).collect();
            choose(name, &HostSelector { labels: Labels::new(), names }, &hosts).ok()
        };
        assert_eq!(chosen("patch", &["a", "b"]).as_deref(), Some("/opt/patch"));
        assert_eq!(chosen("patch", &["c"]).as_deref(), Some("/usr/bin/patch"));
        assert_eq!(chosen("uptime", &["a", "b"]).as_deref(), Some("/usr/bin/uptime"));
        assert_eq!(chosen("patch", &["a", "c"]), None);
    }
}
