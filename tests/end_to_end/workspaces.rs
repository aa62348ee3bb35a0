//! Workspaces with a real git, on an agent and on a node.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::agent::{Agent, join_token};
use crate::harness::api::{Api, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, failing_in_workspace, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::repository::{Repository, TOKEN};
use crate::harness::wait::until;

fn checkout(api: &Api, repository: &Repository) -> Value {
    run_cli(api, &["secret", "put", "git"], Some(TOKEN)).expect(0);
    json!({ "git": repository.url(), "token": "{{secrets.git}}" })
}

fn workspaces(host: &Path) -> Vec<PathBuf> {
    fs::read_dir(host.join("workspaces")).expect("a directory").flatten().map(|entry| entry.path()).collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_run_keeps_its_commit_and_never_continues_in_an_empty_directory() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let agent = Agent::join_as(&cluster, "web-1", &join_token(&api), |mut command| {
        command.args(["--allow", "/bin/bash", "--allow", "/usr/bin/git"]);
        command
    });
    let repository = Repository::start();
    let home = tempfile::tempdir().expect("a temporary directory");
    fs::write(
        home.path().join(".gitconfig"),
        "[credential]\nhelper=store\n[user]\nname=a\nemail=a@example.com\n",
    )
    .expect("written");
    let task = api.create_id(&json!({
        "name": "scrape",
        "hosts": {},
        "workspace": checkout(&api, &repository),
        "env": { "HOME": home.path() },
        "steps": [
            { "name": "fetch", "script": "env; echo 7 > prices; echo fetch >> ~/trace" },
            { "name": "apart", "workspace": "own", "script": "test ! -e prices; git log --format=%s >> ~/trace" },
            { "name": "publish", "script": "rm ~/open; git add prices; git commit -m prices; git push origin HEAD:prices" },
        ],
        "finally": { "last": { "script": "echo last $(ls) $(git log -1 --format=%s) >> ~/trace" } },
    }));

    let id = run(&api, &task);
    await_status(&api, &id, "failed");
    assert!(agent.files_containing(TOKEN).is_empty() && !home.path().join(".git-credentials").exists());
    assert!(run_cli(&api, &["logs", &id], None).out.contains("ESCAPEMENT_GIT_TOKEN=***"));

    repository.git("commit --allow-empty -m third");
    run_cli(&api, &["run", "retry", &id, "--wait"], None).expect(1);
    fs::write(home.path().join("open"), "").expect("written");
    fs::remove_dir_all(&workspaces(&agent.data())[0]).expect("a failed run's directory is kept");
    run_cli(&api, &["run", "retry", &id, "--wait"], None).expect(1);
    let error = text(&await_status(&api, &id, "failed"), "error");
    assert!(error.contains(&format!("run retry {id} --from workspace")), "{error}");

    run_cli(&api, &["run", "retry", &id, "--from", "workspace", "--wait"], None).expect(0);
    assert_eq!(repository.git("log --format=%s prices"), "prices\nsecond\nfirst");
    assert_eq!(
        fs::read_to_string(home.path().join("trace")).expect("a trace").replace('\n', ","),
        "fetch,second,last prices second,last prices second,last second,fetch,second,last prices prices,"
    );
    until("the workspace is removed", || workspaces(&agent.data()).is_empty());
    run_cli(&api, &["run", "retry", &id, "--from", "publish"], None).expect(1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_ref_is_a_branch_a_tag_or_a_commit_and_the_token_reaches_no_other_repository() {
    let development = Development::start();
    let api = development.api();
    let [repository, other] = [(); 2].map(|()| Repository::start());
    repository.git("tag -a -m one v1 HEAD~");
    let mut workspace = checkout(&api, &repository);
    workspace["ref"] = "{{parameters.ref}}".into();
    let task = api.create_id(&json!({
        "name": "build",
        "parameters": { "ref": { "type": "string" } },
        "workspace": workspace,
        "env": { "OTHER": other.url() },
        "script": r#"if git ls-remote "$OTHER"; then exit 1; fi
            echo "seen=$(git describe --all) $ESCAPEMENT_RUN_COMMIT" >> "$ESCAPEMENT_RESULT_FILE""#,
    }));
    let start = |reference: &str| {
        text(
            &api.post(
                &format!("/api/scheduled-tasks/{task}/run"),
                &json!({ "parameters": { "ref": reference } }),
            )
            .json(),
            "id",
        )
    };

    let [first, second] = ["HEAD~", "HEAD"].map(|name| repository.git(&format!("rev-parse {name}")));
    for (reference, name, commit) in [
        ("main", "heads/main", &second),
        ("v1", "tags/v1", &first),
        (&first, "tags/v1", &first),
        (&first[..7], "tags/v1", &first),
    ] {
        assert_eq!(
            await_status(&api, &start(reference), "succeeded")["result"]["seen"],
            format!("{name} {commit}")
        );
    }
    for reference in ["--upload-pack=true", "main:x", "mian"] {
        let error = text(&await_status(&api, &start(reference), "failed"), "error");
        assert!(error.contains("workspace.ref") && error.contains(reference), "{error}");
    }
    until("the workspaces are removed", || workspaces(&development.data().join("host")).is_empty());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_token_in_the_url_is_in_neither_the_error_nor_the_output() {
    let development = Development::start();
    let api = development.api();
    let repository = Repository::start();
    let url = repository.url().replace("//", "//hunter2@");
    let task = api.create_id(&json!({ "name": "build", "workspace": { "git": url }, "script": "true" }));

    let id = run(&api, &task);
    let failed = await_status(&api, &id, "failed");
    assert!(text(&failed, "error").contains("cannot check out http://***:"), "{failed}");
    let output = run_cli(&api, &["logs", &id], None);
    assert!(
        output.out.contains("Password for 'http://***") || output.err.contains("Password for 'http://***"),
        "{output:?}"
    );
    assert!(!format!("{failed} {output:?}").contains("hunter2"), "{failed} {output:?}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_task_without_steps_reads_its_previous_result() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&json!({
        "name": "count",
        "workspace": true,
        "parameters": { "n": { "type": "integer", "default": 0, "from": "/previous/result/n" } },
        "script": r#"echo "n=$((PARAM_N + 1))" >> "$ESCAPEMENT_RESULT_FILE""#,
    }));
    for expected in 1..=2 {
        assert_eq!(await_status(&api, &run(&api, &task), "succeeded")["result"]["n"], expected);
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn kept_workspaces_are_reported_and_erased_with_their_task_or_tenant() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let other = api.with_token(&cluster.mint("bob", "globex", &["admin"]));
    let agent = Agent::join(&cluster, "web-1", &join_token(&api));
    let node = cluster.data(1).join("host");
    let on_agent = json!({ "hosts": { "names": ["web-1"] } });
    let fail = |api: &Api, task: &Value| {
        let task = api.create_id(task);
        await_status(api, &run(api, &task), "failed");
        task
    };
    let deleted = [
        fail(&api, &failing_in_workspace("on-node", 1)),
        fail(&api, &with(failing_in_workspace("on-agent", 1), on_agent.clone())),
    ];
    fail(&other, &failing_in_workspace("foreign", 0));
    fail(&api, &failing_in_workspace("stays", 0));
    fail(&api, &with(failing_in_workspace("stays-on-agent", 0), on_agent));

    // An idle host would wait for its next heartbeat.
    let wakers = ["node-1", "web-1"].map(|host| {
        api.create_id(&with(script(host, &manual(), "true"), json!({ "hosts": { "names": [host] } })))
    });
    let wake = || wakers.iter().for_each(|task| drop(await_status(&api, &run(&api, task), "succeeded")));
    until("both hosts report them", || {
        wake();
        ["node-1", "web-1"]
            .iter()
            .all(|host| run_cli(&api, &["agent", "show", host], None).out.contains("workspaces=1 MiB"))
    });

    for task in deleted {
        api.send("DELETE", &format!("/api/scheduled-tasks/{task}"), &[], None).expect(204);
    }
    run_cli(&api, &["tenant", "delete", "globex", "--yes"], None).expect(0);
    until("one workspace is left on each host", || {
        wake();
        workspaces(&node).len() == 1 && workspaces(&agent.data()).len() == 1
    });
}
