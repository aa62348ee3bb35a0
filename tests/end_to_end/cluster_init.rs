//! `cluster init` and contexts: from an empty directory to a job, with the commands that are printed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use crate::harness::development::Development;
use crate::harness::node::Node;
use crate::harness::notice::skip;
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
    let name =
        listed.split([' ', '\n', '#']).find(|word| word.starts_with("exec-answer-")).expect("its task");
    assert!(listed.contains(&format!("{name}#1 (deleted)")), "{listed}");

    let id = run(home, "escapement execution list -q").expect(0).out;
    let shown = run(home, &format!("escapement run show {id}")).expect(0).out;
    assert!(
        shown.contains(&format!("{name}#1 (deleted)")) && shown.contains(&format!("{name} (deleted)")),
        "{shown}"
    );
    assert!(run(home, &format!("escapement logs {name}")).expect(1).err.contains("execution list"));

    let refused = run(home, "escapement exec --on web-1 -- id").expect(1);
    assert!(refused.err.contains("sh -c 'id"), "{}", refused.err);
    assert_eq!(refused.out.matches("does not allow").count(), 1, "{}", refused.out);
    assert_eq!(run(home, "escapement config reload").expect(2).err.matches("--address https").count(), 3);
}

#[test]
fn certificates_can_be_short_enough_for_safari() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    assert!(run(home, "escapement cluster init a.invalid --to long").expect(0).out.contains("Safari"));
    let short = run(home, "escapement cluster init a.invalid --to short --certificate-days 825").expect(0);
    assert!(!short.out.contains("Safari"), "{short:?}");

    if run(home, "openssl version").code != 0 {
        return skip("there is no openssl");
    }
    // It is valid from yesterday on.
    for (days, code) in [(823, 0), (824, 1)] {
        let check = format!("openssl x509 -in short/node-1/tls/node-1.pem -checkend {}", days * 86_400);
        run(home, &check).expect(code);
    }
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

#[test]
fn a_change_below_a_project_never_goes_to_the_current_context() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let mut development = Development::start_as(|mut command| {
        command.env_remove("ESCAPEMENT_CLI_CONFIG").env_remove("XDG_CONFIG_HOME").env("HOME", home);
        command
    });
    fs::create_dir_all(home.join("project/jobs")).expect("created");
    std::os::unix::fs::symlink(development.data(), home.join("project/data")).expect("linked");
    run(home, &format!("escapement context put production {} --use", development.address)).expect(0);
    let change = |directory: &str| run(home, &format!("env -C {directory} escapement cluster undrain 1"));

    assert!(change("project/jobs").expect(0).err.starts_with("using the context dev"));
    assert!(change(".").expect(1).err.starts_with("using the context production"));
    let listed = run(home, "env -C project/jobs escapement context list -o json").json();
    assert!(listed["items"][0]["current"] == false && listed["items"][1]["current"] == true, "{listed}");

    development.node.kill();
    assert!(change("project/jobs").expect(1).err.contains("nothing was changed"));
}

#[test]
fn mistakes_during_the_setup_are_named() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let port = free_port();
    let [first, second] = [1, 2].map(|id| format!("127.{}.{}.{id}:{port}", port / 256, port % 256));
    let says = |line: &str, code, expected: &str| {
        let CliOutput { out, err, .. } = run(home, &format!("escapement {line}")).expect(code);
        assert!(out.contains(expected) || err.contains(expected), "{line}: {out}{err}");
    };
    for name in ["a", "b"] {
        says(
            &format!("cluster init {first} {second} --agent web --name {name}"),
            0,
            "admin.token expires on",
        );
    }
    let readme = fs::read_to_string(home.join("a/README.txt")).expect("read");
    let renewal = readme.lines().find(|line| line.contains("token mint")).expect("a command");
    run(&home.join("a"), &renewal[1..]).expect(0);
    says("agent run --config a/agent-web/agent.toml", 1, "agent.token is empty");

    let file = home.join("a/node-1/cluster.toml");
    let text = fs::read_to_string(&file).expect("read");
    let start = shell(home, "escapement server --config a/node-1/cluster.toml --node 1");
    let _node = Node::start(start, first.parse().expect("an address"), &home.join("log"));
    says(
        &format!("context put a {first} --ca-file a/tls/ca.pem --token-file a/admin.token --use"),
        0,
        "created",
    );
    until("the node responds", || run(home, "escapement cluster status").code == 0);
    says("cluster status", 0, "waiting for node 2");
    says("agent token", 1, "No leader: the cluster has not formed");
    says("--ca-file b/tls/ca.pem status", 1, "b/tls/ca.pem is not");

    fs::write(&file, text.replace("write = [", "write = ['/no/such', ")).expect("written");
    says("config reload", 0, "warning: execution.sandbox: /no/such");
    if rustix::process::geteuid().is_root() {
        fs::write(&file, text.replace("# process_user", "process_user")).expect("written");
        says("config check a/node-1/cluster.toml", 0, "cannot enter");
    }
    says(&format!("context put a {first}"), 0, "no longer has --ca-file");
}
