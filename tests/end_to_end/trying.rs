//! `escapement try`: a task of a file in a temporary node.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::harness::development::Development;
use crate::harness::program::{CliOutput, PROGRAM, command, is_process_alive, run_cli, run_to_completion};
use crate::harness::wait::{eventually, until};

/// A working directory with `jobs.yaml`, and a `TMPDIR` of its own.
struct Project(TempDir);

impl Project {
    fn new(jobs: &str) -> Self {
        let project = Self(tempfile::tempdir().expect("a temporary directory"));
        fs::create_dir(project.path("tmp")).expect("a directory");
        fs::write(project.path("jobs.yaml"), jobs).expect("written");
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = command(&["try", "jobs.yaml"]);
        command.args(arguments.split_whitespace()).current_dir(self.0.path()).env("TMPDIR", self.path("tmp"));
        command
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> CliOutput {
        self.finish(self.command(arguments))
    }

    #[track_caller]
    fn finish(&self, command: Command) -> CliOutput {
        let output = run_to_completion(command, None);
        assert_eq!(self.temporary_files(), Vec::<PathBuf>::new());
        output
    }

    fn temporary_files(&self) -> Vec<PathBuf> {
        fs::read_dir(self.path("tmp")).expect("a directory").map(|it| it.expect("an entry").path()).collect()
    }

    /// Waits for the process id that a script writes to a file.
    fn process(&self, file: &str) -> u32 {
        eventually(file, || fs::read_to_string(self.path(file)).ok()?.trim().parse().ok())
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in:\n{text}");
    }
}

#[test]
fn a_script_gets_its_values_and_its_time_and_the_users_path_and_directory() {
    let project = Project::new(
        r#"
vars: {database: shop}
name: dump
trigger: {type: cron, expression: "* * * * * *", timezone: Asia/Tokyo}
calendars: [holidays]
notify: [ops]
resources: {database: 1}
execution_timeout: 1m
parameters: {status: {type: integer, default: 0}}
env: {NAME: "{{vars.database}}-{{run.date}}", PASSWORD: "{{secrets.db-password}}"}
script: |
  echo "$NAME $PASSWORD $ESCAPEMENT_RUN_SCHEDULED_AT $PATH"
  echo ran >> runs
  exit "$PARAM_STATUS"
"#,
    );
    let refused = project.run("").expect(1);
    assert_has(&refused.err, &["needs the secret `db-password`", "--secret db-password"]);
    assert_has(&project.run("--secret db-password").expect(1).err, &["$DB_PASSWORD is not set"]);

    let run = |arguments: &str| {
        let mut command = project.command(&format!("--secret db-password {arguments}"));
        command.envs([("DB_PASSWORD", "hunter22"), ("PATH", "/mine:/usr/bin:/bin")]);
        project.finish(command)
    };
    let past = run("--var database=crm --at 2001-02-03T16:00:00Z").expect(0);
    assert_has(&past.out, &["crm-2001-02-04 *** 2001-02-03T16:00:00.000Z /mine:/usr/bin:/bin"]);
    let future = run("--param status=3 --at 2099-01-01T00:00:00Z").expect(1);
    assert_has(&future.out, &["shop-2099-01-01"]);
    assert_has(&future.err, &["exit code 3"]);
    assert_eq!(fs::read_to_string(project.path("runs")).expect("written"), "ran\nran\n");
}

#[test]
fn called_tasks_run_but_chains_do_not_and_hosts_need_here() {
    let project = Project::new(
        r#"
- name: patch
  trigger: {type: after, tasks: [elsewhere]}
  hosts: {match: {role: web}, run: each}
  script: echo "patching $MATRIX_HOST"
- name: release
  steps: {deploy: {call: {task: patch}}}
- name: later
  trigger: {type: after, tasks: [release]}
  script: touch chained
"#,
    );
    assert_has(&project.run("").expect(1).err, &["several tasks: patch, release, later"]);
    assert_has(&project.run("release").expect(1).err, &["jobs.yaml:4", "--here"]);

    let host = fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    assert_has(&project.run("release --here").expect(0).out, &["[deploy/", &format!("patching {host}")]);
    assert!(!project.path("chained").exists());
}

#[test]
fn a_step_runs_alone_and_is_never_green_without_having_run() {
    let project = Project::new(
        r#"
name: flow
parameters: {publish: {type: boolean, default: false}}
steps:
  build: {script: touch built}
  test: {needs: build, env: {DAY: "{{run.date}}"}, script: 'echo "testing $DAY"'}
  publish: {needs: test, if: {/parameters/publish: true}, script: touch published}
  deploy: {needs: build, env: {IMAGE: "{{steps.build.result.image}}"}, script: touch deployed}
  sign: {action: {type: queue, queue: signing}}
"#,
    );
    assert_has(
        &project.run("--step test --at 2030-05-06T07:00:00Z").expect(0).out,
        &["[test] testing 2030-05-06"],
    );
    for (arguments, message) in [
        ("--step publish", "nothing ran: the step `publish` was skipped"),
        ("--step deploy", "needs the result of `build`"),
        ("--step tset", "did you mean `test`"),
        ("", "needs an external worker"),
    ] {
        assert_has(&project.run(arguments).expect(1).err, &[message]);
    }
    assert!(["built", "published", "deployed"].iter().all(|file| !project.path(file).exists()));
}

#[test]
fn secrets_and_approvals_are_asked_on_the_terminal() {
    let project = Project::new(
        r#"
name: release
steps:
  approve: {approval: {role: release-manager, not_requester: true}}
  deploy: {needs: approve, env: {KEY: "{{secrets.deploy-key}}"}, script: 'echo "$KEY" > deployed'}
"#,
    );
    let mut piped = project.command("--secret deploy-key");
    piped.env("DEPLOY_KEY", "unused");
    assert_has(&project.finish(piped).expect(1).err, &["there is no terminal"]);

    // `script` of util-linux provides a terminal.
    for (reply, status) in [("no", 1), ("yes", 0)] {
        let mut command = Command::new("script");
        let line = "\"$PROGRAM\" try jobs.yaml --secret deploy-key";
        command.args(["--quiet", "--return", "--command", line, "/dev/null"]).current_dir(project.0.path());
        command.envs([("PROGRAM", PROGRAM.as_str()), ("SHELL", "/bin/sh")]);
        run_to_completion(command, Some(&format!("typed key\n{reply}\n"))).expect(status);
        let deployed = fs::read_to_string(project.path("deployed")).ok();
        assert_eq!(deployed.as_deref(), (status == 0).then_some("typed key\n"));
    }
}

#[test]
fn an_interrupt_runs_the_clean_up_and_a_second_one_stops_at_once() {
    let project = Project::new(
        r#"
name: long
parameters: {seconds: {type: integer, default: 0}}
steps: {work: {script: 'echo $$ > work; echo working; exec sleep 300'}}
finally: {clean: {script: 'trap "" TERM; echo $$ > clean; sleep "$PARAM_SECONDS"'}}
"#,
    );
    let interrupt = |child: &Child| kill_process(Pid::from_child(child), Signal::INT).expect("it runs");
    for seconds in [0, 300] {
        let mut command = project.command(&format!("--param seconds={seconds}"));
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
        // The pipe is closed afterwards, which must not end the run.
        let first = BufReader::new(child.stdout.take().expect("piped")).lines().next();
        assert_has(&first.expect("a line").expect("UTF-8"), &["[work] working"]);
        let directory = fs::metadata(&project.temporary_files()[0]).expect("the node's directory");
        assert_eq!(directory.permissions().mode() & 0o777, 0o700);

        interrupt(&child);
        let processes = [project.process("work"), project.process("clean")];
        if seconds > 0 {
            interrupt(&child);
        }
        assert_eq!(eventually("it ends", || child.try_wait().expect("a child")).code(), Some(130));
        until("its programs have ended", || !processes.into_iter().any(is_process_alive));
        assert_eq!(project.temporary_files(), Vec::<PathBuf>::new());
        fs::remove_file(project.path("clean")).expect("written");
    }
}

#[test]
fn a_list_of_steps_succeeds_despite_an_allowed_failure_and_says_what_it_left_out() {
    let jobs = "
tasks:
- {name: build, script: echo built}
- name: release
  parameters: {target: {type: string, default: staging}}
  steps:
  - {name: build, call: {task: build}}
  - {name: lint, script: exit 3, allow_failure: true}
  - {name: approve, if: parameters.target == 'production', approval: {}}
  - {name: deploy, script: echo deployed}
  - {name: report, if: \"has(steps['lint'].result.count)\", script: echo reported}
";
    let project = Project::new(jobs);
    let summary = "succeeded (skipped steps: approve, report; allowed failure: lint)";
    assert_has(&project.run("release").expect(0).out, &["built", "deployed", "is \"staging\"", summary]);
    assert_has(&project.run("release --step deploy").expect(0).out, &["deployed"]);
    assert_has(&project.run("release --step report").expect(1).err, &["needs the result of `lint`"]);

    let missing = Project::new(&jobs.replace("task: build", "task: other"));
    assert_has(&missing.run("release").expect(1).err, &["jobs.yaml:7:", "`other` is not in this file"]);
}

#[test]
fn a_step_is_repeated_with_the_values_and_artifacts_of_a_run_in_the_cluster() {
    let jobs = r#"
name: nightly
parameters: {region: {type: string, default: north}}
steps:
  extract:
    matrix: {part: [b, a]}
    env: {KEY: "{{secrets.key}}"}
    artifacts: [rows]
    script: |
      echo "rows of $MATRIX_PART" > rows
      echo "part=$MATRIX_PART $KEY" > "$ESCAPEMENT_RESULT_FILE"
  repair: {needs: extract, when: failed, script: "true"}
  load:
    needs: [extract, repair]
    when: always
    env: {PART: "{{steps.extract.result.1.part.$masked}}", REPAIR: "{{steps.repair.status}}"}
    script: |
      echo "$PARAM_REGION, $PART, $REPAIR, $(cat "$ESCAPEMENT_ARTIFACTS/extract/0/rows"), $ESCAPEMENT_RUN_SCHEDULED_AT"
      false
"#;
    let project = Project::new(jobs);
    let development = Development::start();
    let api = development.api();
    run_cli(&api, &["secret", "put", "key"], Some("of production")).expect(0);
    run_cli(&api, &["apply", "-f", "-"], Some(jobs)).expect(0);
    let start = ["task", "run", "nightly", "--param", "region=south", "--wait", "-o", "json"];
    let failed = run_cli(&api, &start, None).expect(1).json();

    fs::write(project.path("jobs.yaml"), jobs.replace("      false\n", "")).expect("written");
    let mut command = project.command("--like nightly#1 --step load");
    command.env("ESCAPEMENT_ADDRESS", format!("http://{}", api.address));
    command.env("ESCAPEMENT_TOKEN", development.user("ada", "viewer").token.expect("a token"));
    let tried = project.finish(command).expect(0);
    let at = failed["scheduled_at"].as_str().expect("a time");
    assert_has(&tried.out, &[&format!("[load] south, a ***, skipped, rows of b, {at}")]);
    assert!(!tried.out.contains("[extract"), "{}", tried.out);
}

#[test]
fn the_items_of_a_matrix_keep_their_own_files_in_the_current_directory() {
    let jobs = r#"
name: report
steps:
- {name: scan, matrix: {repo: [a, b]}, script: echo $MATRIX_REPO > found; sleep 0.3, artifacts: [found]}
- {name: merge, script: echo merged $(cat "$ESCAPEMENT_ARTIFACTS"/scan/*/found)}
"#;
    assert_has(&Project::new(jobs).run("").expect(0).out, &["merged a b"]);
}

#[test]
fn steps_share_a_workspace_in_place_of_the_current_directory() {
    let steps = "[{name: one, script: mkdir src; echo shared-text > src/file}, {name: two, directory: src, script: cat file}]";
    let project = Project::new(&format!("{{name: job, workspace: true, steps: {steps}}}"));
    assert_has(&project.run("").expect(0).out, &["shared-text"]);
    assert!(!project.path("src").exists());
    project.run("--step two").expect(1);
}

#[test]
fn a_workspace_that_was_replaced_fails_the_run_even_if_only_finally_is_left() {
    let project = Project::new(
        "{name: job, workspace: true, steps: {one: {script: mv $PWD ../old; mkdir $PWD}}, finally: {last: {script: echo cleaned-up}}}",
    );
    let output = project.run("").expect(1);
    assert_has(&(output.out + &output.err), &["cleaned-up", "the workspace is lost"]);
}

#[test]
fn a_branch_without_the_workspace_does_not_depend_on_the_checkout() {
    let project = Project::new(
        "name: job
parameters: {migrates: {type: boolean}}
workspace: {git: /nonexistent}
steps:
  install: {if: parameters.migrates, script: ls}
  migrate: {needs: install, script: ls}
  refresh: {workspace: none, script: echo refreshed}
  announce: {needs: migrate, when: none_failed, workspace: none, script: echo announced}",
    );
    assert_has(&project.run("--param migrates=false").expect(0).out, &["refreshed", "announced"]);
    let output = project.run("--param migrates=true").expect(1).out;
    assert!(output.contains("refreshed") && !output.contains("announced"), "{output}");
}

#[test]
fn an_isolated_try_ends_as_the_same_file_does_on_a_node() {
    let development = Development::start();
    let api = development.api();
    let readers =
        ["{name: read, script: cat names}", "{name: read, script: cat $ESCAPEMENT_ARTIFACTS/write/names}"];
    let mut outcomes = Vec::new();
    for workspace in ["false", "true"] {
        for reader in readers {
            let name = format!("job{}", outcomes.len());
            let writer = "{name: write, script: ls / > names, artifacts: [names]}";
            let jobs = format!("name: {name}\nworkspace: {workspace}\nsteps: [{writer}, {reader}]\n");
            run_cli(&api, &["apply", "-f", "-"], Some(&jobs)).expect(0);

            let on_node = run_cli(&api, &["task", "run", &name, "--wait"], None).code;
            assert_eq!(Project::new(&jobs).run("--isolated").code, on_node, "{jobs}");
            outcomes.push(on_node == 0);
        }
    }
    assert_eq!(outcomes, [false, true, true, true]);
}

#[test]
fn steps_in_the_users_directory_get_a_note_and_the_ssh_agent_but_no_terminal() {
    let script = r#"read -r _ _ _ _ _ session _ </proc/self/stat; echo "$SSH_AUTH_SOCK session=$session.""#;
    let project = Project::new(&format!(
        "name: a\nsteps:\n- {{name: a, script: ls}}\n- name: b\n  script: '{script}'\n"
    ));
    let mut command = project.command("");
    command.env("SSH_AUTH_SOCK", "/run/agent");

    let output = project.finish(command).expect(0);
    assert_has(&output.err, &["share no files unless you set `workspace: true`"]);
    assert_has(&output.out, &["/run/agent session="]);

    let isolated = Project::new("name: a\nscript: echo \"path=$PATH.\"\n").run("--isolated").expect(0);
    assert_has(&isolated.out, &["path=/usr/local/bin:/usr/bin:/bin."]);
    // A terminal belongs to a session. In a container, ours can be 0, which `getsid` of rustix cannot return.
    let stat = std::fs::read_to_string("/proc/self/stat").expect("the status of this process");
    let (_, fields) = stat.rsplit_once(") ").expect("the fields after the name");
    let own = fields.split(' ').nth(3).expect("a session");
    assert!(!output.out.contains(&format!("session={own}.")), "{}", output.out);
}
