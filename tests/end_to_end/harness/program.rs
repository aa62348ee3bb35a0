//! Runs the CLI to completion, and checks whether a process is alive.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

use super::api::Api;

/// The program under test, unless `PROGRAM_UNDER_TEST` names another build. Cargo names it only to the tests of its
/// own package; others find it in the same build.
pub(crate) static PROGRAM: LazyLock<String> = LazyLock::new(|| {
    if let Ok(path) = std::env::var("PROGRAM_UNDER_TEST") {
        return path;
    }
    if let Some(path) = option_env!("CARGO_BIN_EXE_escapement") {
        return path.to_owned();
    }
    let test = std::env::current_exe().expect("the test program");
    let path = test.ancestors().map(|directory| directory.join("escapement")).find(|path| path.is_file());
    path.expect("the program is missing: run `cargo test --workspace`").display().to_string()
});

/// One certificate in place of the system's hundreds, which every node would parse when it starts.
static CA_FILE: LazyLock<PathBuf> = LazyLock::new(|| {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("authority.pem");
    let certified = rcgen::generate_simple_self_signed(["unused.invalid".to_owned()]).expect("a certificate");

    // Nodes of another test process may be reading the file.
    let draft = path.with_extension(std::process::id().to_string());
    fs::write(&draft, certified.cert.pem()).and_then(|()| fs::rename(&draft, &path)).expect("written");
    path
});

/// The root of the repository, for the tests of any package.
pub(crate) fn repository() -> &'static Path {
    let mut directories = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    directories.find(|directory| directory.join("Cargo.lock").exists()).expect("the workspace")
}

/// The exit code and output of a finished command.
#[derive(Debug)]
pub(crate) struct CliOutput {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CliOutput {
    /// Asserts the exit code.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, code, "stdout: {}\nstderr: {}", self.out, self.err);
        self
    }

    /// The output as JSON.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }
}

/// A command that runs the program without the token, address and contexts of the test's environment.
pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(&*PROGRAM);
    command.args(arguments).env_remove("ESCAPEMENT_TOKEN").env_remove("ESCAPEMENT_ADDRESS");
    command.env("ESCAPEMENT_CLI_CONFIG", "/dev/null").env_remove("ESCAPEMENT_CONTEXT");
    command.env("SSL_CERT_FILE", &*CA_FILE).env_remove("SSL_CERT_DIR");
    command
}

/// Prefixes a command with a wrapper that executes it, such as `ip netns exec NAME`.
pub(crate) fn prefixed(words: &[&str], command: &Command) -> Command {
    let mut prefixed = Command::new(words[0]);
    prefixed.args(&words[1..]).arg(command.get_program()).args(command.get_args());
    with_environment_of(prefixed, command)
}

/// The same arguments and environment, run by another executable.
pub(crate) fn with_executable(program: &Path, command: &Command) -> Command {
    let mut other = Command::new(program);
    other.args(command.get_args());
    with_environment_of(other, command)
}

/// Copies the environment of `other` to a command.
fn with_environment_of(mut command: Command, other: &Command) -> Command {
    for (name, value) in other.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

/// Runs the program to completion.
pub(crate) fn escapement(arguments: &[&str]) -> CliOutput {
    run_to_completion(command(arguments), None)
}

/// Runs the program in a directory.
pub(crate) fn escapement_in(directory: &Path, arguments: &[&str]) -> CliOutput {
    let mut command = command(arguments);
    command.current_dir(directory);
    run_to_completion(command, None)
}

/// Runs the CLI against a node, with optional standard input.
pub(crate) fn run_cli(api: &Api, arguments: &[&str], input: Option<&str>) -> CliOutput {
    run_to_completion(command_to(api, arguments), input)
}

/// Runs the CLI against a node, passes each output line to `show` as it arrives, and asserts success.
#[track_caller]
pub(crate) fn watch(api: &Api, arguments: &[&str], mut show: impl FnMut(&str)) {
    let mut child = command_to(api, arguments).stdout(Stdio::piped()).spawn().expect("the program starts");
    let printed = BufReader::new(child.stdout.take().expect("piped"));
    printed.lines().for_each(|line| show(&line.expect("UTF-8")));
    assert!(child.wait().expect("waits").success(), "{arguments:?}");
}

/// A CLI command that targets a node.
pub(crate) fn command_to(api: &Api, arguments: &[&str]) -> Command {
    let mut command = command(arguments);
    command.env("ESCAPEMENT_ADDRESS", format!("http://{}", api.address));
    if let Some(token) = &api.token {
        command.env("ESCAPEMENT_TOKEN", token);
    }
    command
}

pub(crate) fn run_to_completion(mut command: Command, input: Option<&str>) -> CliOutput {
    use std::io::Write as _;
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    let mut stdin = child.stdin.take().expect("piped");
    // A program that reads no input may have closed the pipe.
    let _ = stdin.write_all(input.unwrap_or_default().as_bytes());
    drop(stdin);
    let output = child.wait_with_output().expect("the program ends");
    CliOutput {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Whether a process is still running.
pub(crate) fn is_process_alive(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // A zombie counts as exited.
    status.rsplit(") ").next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with('Z'))
}
