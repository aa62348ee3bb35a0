//! `status` shows the list of problems, and `--check` turns it into an exit status.

use serde_json::{Value, json};

use crate::harness::api::{Api, text};
use crate::harness::definitions::{await_count, due_in, script, with};
use crate::harness::development::Development;
use crate::harness::metrics::await_metric;
use crate::harness::program::run_cli;

/// A key that has no role, but a grant on the tasks of a team.
fn member_of(api: &Api, team: &str) -> Api {
    let key = api.post("/api/api-keys", &json!({ "name": team, "roles": [] })).expect(201);
    let grant = json!({ "subject": format!("key:{team}"), "role": "viewer", "labels": { "team": team } });
    api.send("PUT", &format!("/api/grants/{team}"), &[], Some(&grant.to_string())).expect(201);
    api.with_token(&text(&key, "token"))
}

#[test]
fn the_check_fails_for_those_who_may_read_a_problem_until_its_remedy_has_run() {
    let development = Development::start();
    let api = development.api();
    let check = |api: &Api, code| run_cli(api, &["status", "--check"], None).expect(code).out;
    assert!(check(&api, 0).starts_with("healthy: "));

    let task = with(script("backup", &due_in(0), "exit 3"), json!({ "labels": { "team": "db" } }));
    await_count(&api, &api.create_id(&task), "failed", 1);
    for reader in [&api, &member_of(&api, "db")] {
        let shown = check(reader, 1);
        assert!(shown.starts_with("1 problem needs attention\nbackup: failed since "), "{shown}");
        assert!(shown.contains("exit code 3") && shown.contains("1 occurrence was not done"), "{shown}");
    }
    assert!(!check(&member_of(&api, "web"), 0).contains("backup"));
    await_metric(&api, "escapement_problems{kind=\"failed\"} 1");
    await_metric(&api, "escapement_unhealthy_tasks{verdict=\"failed\"} 1");

    let status: Value = run_cli(&api, &["status", "-o", "json"], None).expect(0).json();
    assert_eq!(status["health"]["unhealthy"][0]["task_name"], "backup");
    let remedies = status["problems"]["items"][0]["remedies"].as_array().expect("remedies");
    let command = text(remedies.last().expect("a remedy"), "command");
    run_cli(&api, &Vec::from_iter(command.split(' ').skip(1)), None).expect(0);
    assert!(check(&api, 0).starts_with("healthy: "));
}
