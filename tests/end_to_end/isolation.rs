//! Process isolation: programs that run as a separate user and under resource limits, what they can access,
//! and what they leave behind.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, cancel, execution, manual, run, script, unique, with};
use crate::harness::development::Development;
use crate::harness::notice::skip;
use crate::harness::ports::free_port;
use crate::harness::program::{command, is_process_alive, prefixed};
use crate::harness::wait::{eventually, until};

const USER: &str = "ESCAPEMENT__EXECUTION__PROCESS_USER";

/// A node that runs programs as another user, or `None` if the tests do not run as root.
fn with_user(user: &str) -> Option<Development> {
    with_users(USER, user)
}

fn with_users(variable: &str, users: &str) -> Option<Development> {
    if !rustix::process::geteuid().is_root() {
        skip("only root can run programs as another user");
        return None;
    }
    let mut development = Development::start();
    assert_eq!(development.node.terminate(std::time::Duration::from_secs(12)), Some(0));
    fs::set_permissions(development.scratch_dir(), Permissions::from_mode(0o711)).expect("set");
    development.restart_as(|mut command| {
        command.env(variable, users);
        command
    });
    Some(development)
}

#[test]
fn a_tenants_programs_run_as_its_configured_user() {
    let variable = "ESCAPEMENT__EXECUTION__PROCESS_USERS";
    let Some(mut development) = with_users(variable, r#"{ acme = ["61234:61235", "61236:61235"] }"#) else {
        return;
    };
    let inspect = script("who", &manual(), "id -u; echo $HOME; pwd");
    let (_, lines) = run_and_read_output(&development.api(), &inspect, "succeeded");
    assert_eq!(
        (&*lines[0], &lines[1]),
        ("61234", &lines[2]),
        "a user without a home directory gets the working directory"
    );
    let run_as = |user: &str| {
        let mut task = with(inspect.clone(), json!({ "name": unique("who") }));
        task["action"]["user"] = json!(user);
        task
    };
    let (_, lines) = run_and_read_output(&development.api(), &run_as("61236:61235"), "succeeded");
    assert_eq!(lines[0], "61236", "the one that the task chose");
    let refused = development.api().post("/api/scheduled-tasks/", &run_as("root")).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], "/action/user", "{refused}");
    assert!(
        text(&refused["errors"][0], "detail").contains("allows `61234:61235`, `61236:61235`"),
        "{refused}"
    );
    assert_eq!(development.node.terminate(std::time::Duration::from_secs(12)), Some(0));
    development.restart_as(|mut command| {
        command.env(variable, r#"{ globex = "61234:61235" }"#);
        command
    });
    let again = with(inspect, json!({ "name": unique("who") }));
    let (refused, lines) = run_and_read_output(&development.api(), &again, "failed");
    assert!(text(&refused, "error").contains("execution.process_users") && lines.is_empty(), "{refused}");
}

#[test]
fn a_tasks_variables_reach_the_program_but_not_its_launcher() {
    let development = Development::start();
    let api = development.api();
    let mut task = script("linked", &manual(), "echo _$_kept_; echo ${COLOUR-none}");
    task["action"]["env"] = json!({ "LD_PRELOAD": "/nowhere/library.so", "_kept_": "1", "COLOUR": "blue" });
    let (_, lines) = run_and_read_output(&api, &task, "succeeded");
    let (linker_errors, printed): (Vec<&String>, Vec<&String>) =
        lines.iter().partition(|line| line.contains("/nowhere/library.so"));
    assert_eq!(
        linker_errors.len(),
        1,
        "only the program's linker reports the library, not the launcher's: {linker_errors:?}"
    );
    assert_eq!(printed, ["_1", "blue"]);
}

/// Runs a script to completion under resource limits.
#[track_caller]
fn run_script(api: &Api, text: &str, limits: Value, status: &str) -> (Value, Vec<String>) {
    let mut task = script(&unique("isolated"), &manual(), text);
    task["action"]["limits"] = limits;
    run_and_read_output(api, &task, status)
}

/// Runs a task to completion, and returns the execution and its output lines.
#[track_caller]
fn run_and_read_output(api: &Api, task: &Value, status: &str) -> (Value, Vec<String>) {
    let id = run(api, &api.create_id(task));
    let ended = await_status(api, &id, status);
    let lines = items(&api.get(&format!("/api/executions/{id}/logs?limit=1000")));
    let written =
        |line: &Value| (line["stream"] != "system").then(|| line["text"].as_str().map(str::to_owned));
    (ended, lines.iter().filter_map(written).flatten().collect())
}

/// All paths in a directory tree, including its root, that grant any permission to group or others.
fn open_to_others(path: &Path) -> Vec<PathBuf> {
    let found = fs::symlink_metadata(path).expect("the path exists");
    let entries = found.is_dir().then(|| fs::read_dir(path).expect("a directory")).into_iter().flatten();
    let below = entries.flat_map(|entry| open_to_others(&entry.expect("an entry").path()));
    let own = (found.permissions().mode() & 0o077 != 0).then(|| path.to_path_buf());
    own.into_iter().chain(below).collect()
}

#[test]
fn node_data_is_private_and_programs_inherit_the_original_umask() {
    let mut development = Development::start();
    let api = development.api();
    let (_, lines) = run_script(&api, "umask", json!({}), "succeeded");
    let given = Command::new("/bin/sh").args(["-c", "umask"]).output().expect("runs").stdout;
    assert_eq!(lines, [String::from_utf8_lossy(&given).trim_end()]);
    assert_eq!(development.node.terminate(std::time::Duration::from_secs(12)), Some(0));
    assert_eq!(open_to_others(&development.data()), Vec::<PathBuf>::new(), "as it was made");
    let opened = Command::new("chmod").args(["-R", "go+rX"]).arg(development.data()).status();
    assert!(opened.expect("runs").success());
    development.restart();
    assert_eq!(open_to_others(&development.data()), Vec::<PathBuf>::new(), "as an earlier release made it");
}

#[test]
fn a_program_runs_as_its_own_user_and_cannot_access_node_data() {
    let Some(development) = with_user("61234:61235") else { return };
    let api = development.api();
    let token = development.data().join("admin.token");
    let inspect = format!(
        "id -u; id -g; id -G; grep -c 'NoNewPrivs:.1' /proc/self/status; pwd; echo mine > file && cat file
         echo told > /dev/stdout; cat {0} 2>/dev/null || echo refused; touch ../../mine 2>/dev/null || echo refused",
        token.display()
    );
    let (_, lines) = run_script(&api, &inspect, json!({}), "succeeded");
    let directory = lines[4].clone();
    let expected = ["61234", "61235", "61235", "1", &directory, "mine", "told", "refused", "refused"];
    assert_eq!(lines, expected);
    assert!(!fs::exists(&directory).expect("told"), "{directory} was removed");
    let (ended, _) = run_script(&api, "echo a > $ESCAPEMENT_FAILED_ITEMS_FILE; exit 1", json!({}), "failed");
    assert_eq!(ended["retry_items"], json!(["a"]));
    for stolen in ["ln -s", "ln"] {
        let steal = format!("{stolen} {} $ESCAPEMENT_FAILED_ITEMS_FILE; exit 1", token.display());
        let (ended, _) = run_script(&api, &steal, json!({}), "failed");
        assert_eq!(ended["retry_items"], Value::Null, "{stolen}");
    }
    let pretend = format!("ln -s {} ../refusal; exit 127", token.display());
    let (ended, _) = run_script(&api, &pretend, json!({}), "failed");
    assert_eq!(ended["error"], "exit code 127");
}

#[test]
fn an_error_before_the_change_of_user_is_reported() {
    let Some(mut development) = with_user("61238:61238") else { return };
    development.node.kill();
    development.restart_as(|mut command| {
        command.env(USER, "61238:61238").env("ESCAPEMENT__EXECUTION__SANDBOX", "{ read = ['/usr'] }");
        command
    });
    if development.node.printed().contains("cannot enforce") {
        return skip("this kernel has no Landlock");
    }

    let api = development.api();
    let mut task = script("outside", &manual(), "true");
    task["action"]["directory"] = "/var".into();
    let created = api.create(&task);
    assert!(created["warnings"].to_string().contains("does not list `/var`"), "{created}");
    let id = run(&api, created["id"].as_str().expect("an id"));
    let error = eventually("it fails", || execution(&api, &id)["error"].as_str().map(str::to_owned));
    assert!(error.contains("does not list the directory /var"), "{error}");

    for (line, is_denied) in [("ls /var", true), ("false", false)] {
        let id = run(&api, &api.create_id(&script(&format!("job {is_denied}"), &manual(), line)));
        until("it fails", || execution(&api, &id)["error"].is_string());
        let output = api.get(&format!("/api/executions/{id}/logs")).to_string();
        assert_eq!(output.contains("execution.sandbox"), is_denied, "{output}");
    }
}

#[test]
fn programs_of_another_user_die_with_their_node() {
    let Some(mut development) = with_user("61236:61236") else { return };
    let api = development.api();
    let stubborn = "trap '' TERM; setsid sleep 300 & echo $$ $!; wait";
    let id = run(&api, &api.create_id(&script("stubborn", &manual(), stubborn)));
    let pids = eventually("it runs", || {
        let lines = items(&api.get(&format!("/api/executions/{id}/logs")));
        lines.iter().find(|line| line["stream"] == "stdout").map(|line| text(line, "text"))
    });
    let lives = |pid: &str| is_process_alive(pid.parse().expect("a number"));
    assert!(pids.split(' ').all(lives), "{pids}");
    development.node.kill();
    until("everything is removed", || !pids.split(' ').any(lives));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_process_limit_is_enforced() {
    let Some(development) = with_user("61237:61237") else { return };
    let api = development.api();
    let spread = "for i in 1 2 3 4 5 6 7 8; do sleep 5 & echo $i; done";
    let (_, all) = run_script(&api, spread, json!({ "processes": 30 }), "succeeded");
    assert_eq!(all.len(), 8, "{all:?}");
    let (_, some) = run_script(&api, spread, json!({ "processes": 4 }), "failed");
    assert!(some.len() < 6 && some.iter().any(|line| line.contains("fork")), "{some:?}");
}

/// Makes the node subject to file permissions: if the tests run as root, restarts it as an unprivileged user.
fn unprivileged(development: &mut Development) {
    if !rustix::process::geteuid().is_root() {
        return;
    }
    assert_eq!(development.node.terminate(std::time::Duration::from_secs(12)), Some(0));
    let given = Command::new("chown").args(["-R", "61238:61238"]).arg(development.scratch_dir()).status();
    assert!(given.expect("runs").success());
    restart_unprivileged(development);
}

fn restart_unprivileged(development: &mut Development) {
    const BECOME: [&str; 6] =
        ["setpriv", "--reuid=61238", "--regid=61238", "--clear-groups", "--pdeathsig", "KILL"];
    let is_root = rustix::process::geteuid().is_root();
    development.restart_as(|command| if is_root { prefixed(&BECOME, &command) } else { command });
}

#[test]
fn leftover_files_cannot_prevent_a_node_from_starting() {
    let mut development = Development::start();
    unprivileged(&mut development);
    let close = "pwd; mkdir -p closed/inside; echo > closed/file; chmod 000 closed; chmod 500 .";
    let (_, lines) = run_script(&development.api(), close, json!({}), "succeeded");
    assert!(!fs::exists(&lines[0]).expect("told"), "{} was removed", lines[0]);
    development.node.kill();
    let work = development.data().join("work");
    fs::create_dir(work.join("left")).expect("made");
    // Nothing can be removed from or created in the directory.
    fs::set_permissions(&work, Permissions::from_mode(0o500)).expect("set");
    restart_unprivileged(&mut development);
    let printed = development.node.printed();
    let path = work.join("left").display().to_string();
    let warning = printed.lines().find(|line| line.contains("cannot remove a program's working directory"));
    assert!(warning.is_some_and(|line| line.contains(&path)), "{printed}");
    fs::set_permissions(&work, Permissions::from_mode(0o700)).expect("set");
}

/// Starts a program that creates files that are hard to remove, and then runs `end`. Once the files exist,
/// returns the execution, the attempt's directory and its guardian process.
#[track_caller]
fn start_littering_program(api: &Api, end: &str, fields: Value) -> (String, PathBuf, Pid) {
    let litter = format!(
        "here=$(pwd); mkdir -p deep/er/still/empty shut read-only
         echo > deep/er/still/file; echo > read-only/file
         chmod 000 deep/er/still/file deep/er/still shut
         chmod 100 deep/er; chmod 300 deep; chmod 500 read-only; chmod 000 .
         echo $here $PPID; {end}"
    );
    let id = run(api, &api.create_id(&with(script(&unique("litter"), &manual(), &litter), fields)));
    let (directory, guardian) = eventually("all is left", || {
        let lines = items(&api.get(&format!("/api/executions/{id}/logs?limit=1000")));
        let first_line =
            lines.iter().find(|line| line["stream"] == "stdout").map(|line| text(line, "text"))?;
        let (directory, guardian) = first_line.split_once(' ')?;
        let guardian = Pid::from_raw(guardian.parse().ok()?)?;
        Some((Path::new(directory).parent()?.to_path_buf(), guardian))
    });
    (id, directory, guardian)
}

fn path_exists(path: &Path) -> bool {
    fs::exists(path).expect("told")
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_working_directory_is_removed_however_the_attempt_ends() {
    let mut development = Development::start();
    unprivileged(&mut development);
    let api = development.api();
    // This program is killed ten seconds after SIGTERM. The other cases run in the meantime.
    let (stubborn, longest, _) = start_littering_program(&api, "trap '' TERM; exec sleep 300", json!({}));
    assert!(path_exists(&longest), "{}", longest.display());
    api.post(&format!("/api/executions/{stubborn}/cancel"), &Value::Null).expect(202);
    for (end, status) in [
        ("exit 0", "succeeded"),
        ("exit 3", "failed"),
        ("kill -9 $PPID; exec sleep 300", "failed"),
        ("exec sleep 300", "timed_out"),
    ] {
        let fields = if status == "timed_out" { json!({ "timeout": "6s" }) } else { json!({}) };
        let (id, directory, _) = start_littering_program(&api, end, fields);
        await_status(&api, &id, status);
        assert!(!path_exists(&directory), "{end}: {} was removed", directory.display());
    }
    let (polite, directory, _) = start_littering_program(&api, "exec sleep 300", json!({}));
    assert!(path_exists(&directory), "{}", directory.display());
    cancel(&api, &polite);
    assert!(!path_exists(&directory), "{} was removed", directory.display());
    await_status(&api, &stubborn, "cancelled");
    assert!(!path_exists(&longest), "{} was removed", longest.display());
    assert_eq!(fs::read_dir(development.data().join("work")).expect("read").count(), 0);
}

/// The guardian removes the directory when its node dies. If both die at once, as in a power loss, the node
/// removes it at its next start.
#[test]
fn the_working_directory_is_removed_when_the_node_dies() {
    let mut development = Development::start();
    unprivileged(&mut development);
    let (_, directory, _) = start_littering_program(&development.api(), "exec sleep 300", json!({}));
    assert!(path_exists(&directory), "{}", directory.display());
    development.node.kill();
    until("its guardian has removed it", || !path_exists(&directory));
    restart_unprivileged(&mut development);
    let (_, directory, guardian) = start_littering_program(&development.api(), "exec sleep 300", json!({}));
    development.node.freeze();
    until("the node is frozen", || {
        let stat = fs::read_to_string(format!("/proc/{}/stat", development.node.pid())).unwrap_or_default();
        stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T'))
    });
    kill_process(guardian, Signal::KILL).expect("the signal is sent");
    development.node.kill();
    assert!(path_exists(&directory), "no process is left that could remove {}", directory.display());
    restart_unprivileged(&mut development);
    assert!(!path_exists(&directory), "{} was removed", directory.display());
}

/// The documented environment variables that a program gets if its task sets none and no items are retried.
fn documented_variables() -> Vec<&'static str> {
    let tables =
        include_str!("../../docs/guides/programs.md").lines().filter_map(|line| line.strip_prefix("| "));
    let names =
        tables.flat_map(|row| row.split(" | ").next().unwrap_or_default().split('`').skip(1).step_by(2));
    let mut names: Vec<_> = names
        .filter(|name| name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'))
        .filter(|name| !["ESCAPEMENT_RETRY_ITEMS", "ESCAPEMENT_ARTIFACTS"].contains(name))
        .collect();
    names.sort_unstable();
    names
}

#[test]
fn a_program_inherits_no_variables_or_descriptors_from_the_node() {
    let development = Development::start_as(|mut command| {
        command.env("SECRET_OF_THE_NODE", "s3cret").env("PATH", "/usr/bin:/bin:/nodes/own");
        command
    });
    let api = development.api();
    let found = |program: &str, args: &[&str]| {
        // Only a task with a schedule has a previous scheduled time.
        let mut task = script(program, &json!({ "type": "cron", "expression": "0 0 29 2 *" }), "");
        task["action"] = json!({ "type": "process", "program": program, "args": args });
        run_and_read_output(&api, &task, "succeeded").1
    };
    let mut environment = Vec::new();
    // Executions record the requester only once the new cluster has adopted the newest format.
    until("a program receives the requester", || {
        environment = found("/usr/bin/env", &[]);
        environment.iter().any(|line| line.starts_with("ESCAPEMENT_REQUESTED_BY="))
    });
    let mut names: Vec<&str> = environment.iter().filter_map(|line| Some(line.split_once('=')?.0)).collect();
    names.sort_unstable();
    assert_eq!(names, documented_variables(), "{environment:?}");
    assert!(!environment.iter().any(|line| line.contains("s3cret") || line.contains("/nodes/own")));
    // The three standard descriptors, and the directory that `ls` reads. The node may have inherited others
    // from the test runner.
    assert_eq!(found("/bin/ls", &["/proc/self/fd"]), ["0", "1", "2", "3"]);
    assert_eq!(found("/usr/bin/readlink", &["/proc/self/fd/0"]), ["/dev/null"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn memory_cpu_time_and_open_file_limits_are_enforced() {
    let development = Development::start();
    let api = development.api();
    let allocate =
        "set -e; (head -c 200000000 /dev/zero; sleep 0.5) | tail -c 200000000 >/dev/null; echo allocated";
    let open = "exec 3</dev/null 4</dev/null 5</dev/null 6</dev/null 7</dev/null; echo opened; ulimit -n";
    for (script, word, enough, too_little, class) in [
        (allocate, "allocated", json!({ "memory": "1GiB" }), json!({ "memory": "64MiB" }), "signal"),
        (open, "opened", json!({ "open_files": 64 }), json!({ "open_files": 6 }), "exit_code"),
    ] {
        let (_, written) = run_script(&api, script, enough, "succeeded");
        assert!(written.iter().any(|line| line == word), "{written:?}");
        let (ended, written) = run_script(&api, script, too_little, "failed");
        assert_eq!(ended["attempts"][0]["failure"]["class"], class, "{ended}");
        assert!(!written.iter().any(|line| line == word), "{written:?}");
    }
    let (ended, _) = run_script(&api, "while :; do :; done", json!({ "cpu_time": "1s" }), "failed");
    assert_eq!(ended["attempts"][0]["failure"], json!({ "class": "signal", "code": 24 }), "{ended}");
    assert!(text(&ended, "error").contains("SIGXCPU, CPU time limit exceeded"), "{ended}");
    let used = ended["attempts"][0]["cpu_seconds"].as_f64();
    // The kernel checks the limit in whole ticks, which other processes share on a busy machine.
    assert!(used.is_some_and(|seconds| (0.5..2.0).contains(&seconds)), "{ended}");
    // The program ignores SIGXCPU, and gets SIGKILL a second later.
    let (ended, _) =
        run_script(&api, "trap : XCPU; while :; do :; done", json!({ "cpu_time": "1s" }), "failed");
    assert_eq!(ended["attempts"][0]["failure"], json!({ "class": "signal", "code": 9 }), "{ended}");
}

#[test]
fn a_limit_that_cannot_be_enforced_is_an_error() {
    let development = Development::start();
    let api = development.api();
    if rustix::process::geteuid().is_root() {
        let (ended, _) = run_script(&api, "exit 0", json!({ "processes": 4 }), "failed");
        let error = text(&ended, "error");
        assert!(error.contains("limits.processes") && error.contains("process_user"), "{error}");
    } else {
        skip("only root is exempt from the limit on processes");
    }
    let mut task = script("wrong", &manual(), "exit 0");
    task["action"]["limits"] = json!({ "processes": 0 });
    let refused = api.post("/api/scheduled-tasks/", &task).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], "/action/limits/processes");
}

#[test]
fn a_node_with_an_unusable_process_user_refuses_to_start_and_explains_why() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::set_permissions(directory.path(), Permissions::from_mode(0o700)).expect("set");
    let data = directory.path().join("data").display().to_string();
    let address = format!("127.0.0.1:{}", free_port());
    let start = |user: &str| -> Output {
        let mut command = command(&["dev", "--listen", &address, "--data", &data]);
        command.env(USER, user).output().expect("the program starts")
    };
    let is_root = rustix::process::geteuid().is_root();
    let barred = if is_root { "chmod o+x" } else { "only a node that runs as root" };
    for (user, why) in [
        ("nobody-at-all", "user `nobody-at-all` does not exist"),
        ("61234:61235", barred),
        ("root", "not root"),
    ] {
        let ended = start(user);
        let stderr = String::from_utf8_lossy(&ended.stderr).into_owned();
        assert_eq!(ended.status.code(), Some(1), "{stderr}");
        assert!(stderr.contains("process_user") && stderr.contains(why), "{stderr}");
        assert!(!stderr.contains("panicked"), "{stderr}");
    }
}
