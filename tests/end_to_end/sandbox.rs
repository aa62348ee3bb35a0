//! `execution.sandbox`, on the kernel that runs the tests.

use std::fs;
use std::process::Command;

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use serde_json::json;

use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{execution, manual, run, script, unique, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};

const LANDLOCK_CREATE_RULESET: i64 = 444;
const UNSUPPORTED: &str = "cannot enforce execution.sandbox";

fn confined(mut command: Command, settings: &str) -> Command {
    command.env("ESCAPEMENT__EXECUTION__SANDBOX", format!("{{ {settings} }}"));
    command
}

fn succeeds(api: &Api, line: &str) -> bool {
    let mut task = with(script(&unique("job"), &manual(), line), json!({ "retry": { "max_attempts": 1 } }));
    task["action"]["program"] = "/bin/bash".into();
    let id = run(api, &api.create_id(&task));
    let status = eventually("the job ends", || {
        Some(execution(api, &id)["status"].clone())
            .filter(|status| *status == "succeeded" || *status == "failed")
    });
    status == "succeeded"
}

#[test]
fn a_node_hides_its_keys_and_data_unless_its_sandbox_is_turned_off() {
    let variables = vec![("ESCAPEMENT__EXECUTION__PROCESS_ALLOW", r#"["/bin/bash"]"#)];
    let cluster = Cluster::start_with(1, Settings { variables, ..Settings::default() });
    let api = cluster.any();
    let root = cluster.scratch_dir().display();
    let denied = [
        format!("cat {root}/jwt.key"),
        format!("cat {root}/cluster.toml"),
        format!("ls {root}/data-1/events"),
        format!("cat /proc/{}/root{root}/master.key", cluster.node(1).pid().as_raw_nonzero()),
    ];
    assert!(succeeds(&api, "true"));
    until("the first events are written", || cluster.scratch_dir().join("data-1/events").exists());
    denied.iter().for_each(|line| assert!(succeeds(&api, line), "without a sandbox: {line}"));

    let text = fs::read_to_string(cluster.configuration()).expect("readable");
    fs::write(cluster.configuration(), text.replace("sandbox = false\n", "")).expect("written");
    if format!("{:?}", run_cli(&api, &["config", "reload"], None).expect(0)).contains(UNSUPPORTED) {
        assert!(std::env::var_os("CI").is_none(), "Landlock is required in CI");
        return println!("skipped: this kernel has no Landlock");
    }
    assert!(succeeds(&api, "ls /usr/bin > $(mktemp)"));
    denied.iter().for_each(|line| assert!(!succeeds(&api, line), "{line}"));
}

#[test]
fn programs_use_only_the_listed_paths_and_no_network() {
    let mut development = Development::start();
    let (target, outside) = (Target::start(), tempfile::tempdir().expect("a temporary directory"));
    let (root, data, outside) = (development.scratch_dir(), development.data(), outside.path().display());
    fs::create_dir(root.join("out")).and_then(|()| fs::write(root.join("input"), "")).expect("written");
    let (root, data) = (root.display(), data.display());
    let address = target.url("").replace("http://", "").replace(':', "/");
    let denied = [
        format!("echo > {outside}/file"),
        format!("cat {outside}/file"),
        format!("echo > {root}/input"),
        format!("cat {data}/jwt.key"),
        format!("ln -s {data}/jwt.key key && cat key"),
        format!("exec 3<> /dev/tcp/{address}"),
        format!("exec 3<> /dev/udp/{address}"),
    ];
    denied.iter().for_each(|line| assert!(succeeds(&development.api(), line), "without a sandbox: {line}"));

    development.node.kill();
    let settings = format!(
        r#"read = ["/usr", "/bin", "/lib", "/etc", "/proc", "{root}"], write = ["{root}/out"], network = false"#
    );
    development.restart_as(|command| confined(command, &settings));
    let api = development.api();
    if development.node.printed().contains(UNSUPPORTED) {
        assert!(std::env::var_os("CI").is_none(), "Landlock is required in CI");
        return println!("skipped: this kernel has no Landlock");
    }
    let allowed = format!(
        "cat {root}/input > {root}/out/copy && mktemp > ~/name && echo 1 > $ESCAPEMENT_RESULT_FILE 2> /dev/null"
    );
    assert!(succeeds(&api, &allowed));
    assert!(!succeeds(&api, &format!("cat /proc/{}/environ", development.node.pid().as_raw_nonzero())));
    denied.iter().for_each(|line| assert!(!succeeds(&api, line), "{line}"));
}

#[test]
fn a_node_whose_kernel_has_no_landlock_says_so_and_runs_no_program() {
    // The node inherits this thread's filter, under which the call does not exist.
    let absent = SeccompAction::Errno(rustix::io::Errno::NOSYS.raw_os_error().unsigned_abs());
    let architecture = std::env::consts::ARCH.try_into().expect("supported");
    let filter = SeccompFilter::new(
        [(LANDLOCK_CREATE_RULESET, Vec::new())].into(),
        SeccompAction::Allow,
        absent,
        architecture,
    );
    seccompiler::apply_filter(&BpfProgram::try_from(filter.expect("valid")).expect("valid"))
        .expect("applied");
    let development = Development::start_as(|command| confined(command, r#"read = ["/usr"]"#));
    let api = development.api();
    assert!(development.node.printed().contains(UNSUPPORTED));
    assert!(api.get("/api/cluster/status").to_string().contains(UNSUPPORTED));
    let refused = api.post("/api/scheduled-tasks", &script("job", &manual(), "true"));
    assert_eq!(refused.status, 422);
    assert!(
        refused.body.contains(UNSUPPORTED)
            && refused.body.contains("sandbox = false")
            && !refused.body.contains("process_allow"),
        "{}",
        refused.body
    );

    let of_agent = development.scratch_dir().join("agent.toml");
    fs::write(&of_agent, "[execution]\nprocess_allow = ['/bin/sh']\nsandbox = {}").expect("written");
    for file in [of_agent, concat!(env!("CARGO_MANIFEST_DIR"), "/cluster.toml").into()] {
        let mut check = Command::new(env!("CARGO_BIN_EXE_escapement"));
        let output = check.args(["config", "check"]).arg(file).output().expect("started");
        assert_eq!(output.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&output.stderr).contains(UNSUPPORTED), "{output:?}");
    }
}
