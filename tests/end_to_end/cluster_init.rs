//! `cluster init` and contexts: from an empty directory to a job, with the commands that are printed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use crate::harness::development::Development;
use crate::harness::node::Node;
use crate::harness::ports::free_port;
use crate::harness::program::{CliOutput, PROGRAM, run_to_completion};
use crate::harness::wait::until;

/// A line in the shell of a user whose home and working directory is `home`.
fn shell(home: &Path, line: &str) -> Command {
    let programs = Path::new(&*PROGRAM).parent().expect("a directory").display();
    let mut command = Command::new("env");
    command.args(["-i", "-C"]).arg(home).arg(format!("HOME={}", home.display()));
    command.args([&format!("PATH={programs}:/usr/bin:/bin"), "sh", "-c", &format!("exec {line}")]);
    command
}

fn run(home: &Path, line: &str) -> CliOutput {
    run_to_completion(shell(home, line), None)
}

#[test]
fn the_printed_commands_start_a_cluster_whose_context_survives_a_node() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    // Other tests use the peer ports only on 127.0.0.1.
    let port = free_port();
    let hosts = [1, 2, 3].map(|id| format!("127.{}.{}.{id}:{port}", port / 256, port % 256));
    let init = format!("escapement cluster init {} --agent web-1 --to \"ada's cluster\"", hosts.join(" "));
    let printed = run(home, &init).expect(0).out;

    let mut processes = Vec::new();
    let mut commands = 1;
    for line in printed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(start) = line.strip_suffix('&') {
            processes.push(Node::start(
                shell(home, start),
                hosts[0].parse().expect("an address"),
                &home.join("log"),
            ));
        } else if !line.starts_with("sleep ") {
            until(line, || run(home, line).code == 0);
            commands += 1;
        }
    }
    assert_eq!((processes.len(), commands), (4, 4), "{printed}");
    until("the agent has joined", || run(home, "escapement agent list").out.contains("online"));

    let selector = printed.split('`').find(|span| span.starts_with("hosts:")).expect("a hint");
    fs::write(home.join("task.yaml"), format!("name: a\nscript: ls\n{selector}")).expect("written");
    run(home, "escapement apply -f task.yaml").expect(0);

    let untrusted = run(home, &format!("escapement status --address https://{}", hosts[0])).expect(1).err;
    assert!(untrusted.contains("--ca-file") && !untrusted.contains("escapement dev"), "{untrusted}");

    processes[0].kill();
    fs::write(home.join("answer"), "echo answer $((6 * 7))").expect("written");
    let output = run(home, "escapement exec --on web-1 --script answer").expect(0).out;
    assert!(output.contains("answer 42"), "{output}");
    let listed = run(home, "escapement execution list").expect(0).out;
    assert!(listed.contains("exec-answer#1 (deleted)"), "{listed}");
}

#[test]
fn a_host_gets_only_its_own_keys_and_none_is_overwritten() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let init = "escapement cluster init a.invalid b.invalid fd00::3 --agent web-1 --debian";
    run(home, init).expect(0);
    let key = home.join("production/node-2/keys/master.key");
    let before = fs::read(&key).expect("a key");

    run(home, init).expect(1);
    assert_eq!(fs::read(&key).expect("a key"), before);
    assert_eq!(fs::metadata(&key).expect("a key").permissions().mode() & 0o777, 0o600);
    assert_eq!(run(home, "ls production/node-2/tls").out, "ca.pem\nnode-2.key\nnode-2.pem\n");
    assert_eq!(run(home, "ls production/agent-web-1").out, "agent.token\nagent.toml\ncluster-ca.pem\n");
    run(home, "escapement config check production/agent-web-1/agent.toml").expect(0);

    for wrong in ["a a", "a a:7170", "a localhost", "0.0.0.0", "a:65500", "a --agent ../b", "a --tenant ''"] {
        run(home, &format!("escapement cluster init {wrong} --to other")).expect(2);
        assert!(!home.join("other").exists(), "{wrong}");
    }
}

#[test]
fn a_development_node_is_found_from_another_directory_and_leaves_nothing() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let mut development = Development::start_as(|mut command| {
        command.env_remove("ESCAPEMENT_CLI_CONFIG").env_remove("XDG_CONFIG_HOME").env("HOME", home);
        command
    });
    let shown = || run(home, "escapement context show -o json").expect(0).json();

    assert_eq!(shown()["addresses"][0], format!("http://{}", development.address));
    run(home, "escapement task list").expect(0);

    development.node.kill();
    assert!(shown()["token_file"].is_null());
    assert_eq!(fs::read_dir(home).expect("a directory").count(), 0);
}
