//! Lets git reach the repository of a workspace, in the checkout and in the steps that follow it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use escapement_domain::tasks::action::{Action, ProcessAction};

use crate::container::TOKEN_FILE;
use crate::launcher::Launch;

/// These give git the token of a program and of a container. They ignore requests to store it.
const HELPER_OF_PROGRAM: &str =
    r#"!f() { test "$1" != get || printf 'password=%s\n' "$ESCAPEMENT_GIT_TOKEN"; }; f"#;
const HELPER_OF_CONTAINER: &str = r#"!f() { read -r t <"$ESCAPEMENT_GIT_TOKEN_FILE"; test "$1" != get || printf 'password=%s\n' "$t"; }; f"#;
/// The user name, unless the URL has one.
const TOKEN_USER: &str = "x-access-token";

/// The scheme, the user and the host with its port, of an HTTP URL.
fn origin_of(url: &str) -> (&str, &str, &str) {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or((TOKEN_USER, authority));
    (scheme, user, host)
}

/// Adds the variables of an action's workspace, which it sees at `path`.
pub(super) fn add_variables(action: &Action, path: &Path, variables: &mut BTreeMap<String, String>) {
    let Some(workspace) = action.workspace() else { return };
    let path = path.to_string_lossy().into_owned();
    variables.insert("ESCAPEMENT_WORKSPACE".into(), path.clone());
    let Some(url) = &workspace.git else { return };

    // A host may have the filters of LFS in its own configuration.
    if action.setup().checkout.as_ref().is_some_and(|it| it.lfs == Some(false)) {
        variables.insert("GIT_LFS_SKIP_SMUDGE".into(), "1".into());
    }

    // The user of an image may not be the owner of the files.
    let mut settings = vec![("safe.directory".to_owned(), path)];
    if let Some(token) = &workspace.token {
        let (variable, value, helper) = match action {
            Action::Container(..) => ("ESCAPEMENT_GIT_TOKEN_FILE", TOKEN_FILE, HELPER_OF_CONTAINER),
            _ => ("ESCAPEMENT_GIT_TOKEN", token.trim(), HELPER_OF_PROGRAM),
        };
        variables.insert(variable.into(), value.to_owned());

        // The whole host gets it, because LFS, submodules and a redirect to `.git` have other paths. Unlike a header, a
        // helper does not follow a redirect to another host. The empty one turns off those that may store the token.
        let (scheme, user, host) = origin_of(url);
        let user = percent_encoding::percent_decode_str(user).decode_utf8_lossy();
        for (key, value) in [("helper", ""), ("helper", helper), ("username", &user)] {
            settings.push((format!("credential.{scheme}://{host}.{key}"), value.to_owned()));
        }
        // Submodules are often written for SSH.
        if workspace.is_set_up && action.setup().checkout.as_ref().is_some_and(|it| it.ssh_key.is_none()) {
            let name = host.split(':').next().unwrap_or_default();
            settings.push((format!("url.{scheme}://{host}/.insteadOf"), format!("git@{name}:")));
        }
    }

    let own_count = action.env().and_then(|env| env.get("GIT_CONFIG_COUNT")?.parse::<u32>().ok());
    let mut count = u64::from(own_count.unwrap_or(0));
    for (key, value) in settings {
        variables.insert(format!("GIT_CONFIG_KEY_{count}"), key);
        variables.insert(format!("GIT_CONFIG_VALUE_{count}"), value);
        count += 1;
    }
    variables.insert("GIT_CONFIG_COUNT".into(), count.to_string());
    variables.insert("GIT_TERMINAL_PROMPT".into(), "0".into());
}

/// Writes a workspace's key and host keys into an attempt's directory, and has git use them. ssh reads them only from files.
pub(super) fn add_ssh_command(
    action: &ProcessAction,
    directory: &Path,
    seen_as: &Path,
    launch: &mut Launch,
) -> io::Result<()> {
    let has_git = action.setup.workspace.as_ref().is_some_and(|workspace| workspace.git.is_some());
    let Some(checkout) = action.setup.checkout.as_ref().filter(|_| has_git) else { return Ok(()) };

    let mut options = String::new();
    for (content, name, option, others) in [
        (&checkout.ssh_key, "ssh-key", "IdentityFile", "IdentitiesOnly=yes"),
        (&checkout.known_hosts, "known-hosts", "UserKnownHostsFile", "GlobalKnownHostsFile=/dev/null"),
    ] {
        let Some(content) = content else { continue };
        let path = directory.join(name);
        // ssh rejects a key without its last line feed, or with the line ends of Windows.
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        writeln!(file, "{}", content.trim().replace("\r\n", "\n"))?;
        launch.run_as.map_or(Ok(()), |user| user.own(&path))?;

        let seen = seen_as.join(name).to_string_lossy().replace('%', "%%").replace('\'', r"'\''");
        options += &format!(r#" -o '{option}="{seen}"' -o {others}"#);
    }

    if !options.is_empty() {
        let command = launch.env.entry("GIT_SSH_COMMAND".into()).or_insert_with(|| "ssh".into());
        *command += &format!("{options} -o BatchMode=yes -o StrictHostKeyChecking=yes -o ControlPath=none");
    }
    Ok(())
}
