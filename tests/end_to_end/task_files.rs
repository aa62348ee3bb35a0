//! Variables, script files and located messages in task files, and `check`, which needs no node.

use std::fs;

use serde_json::json;

use crate::harness::development::Development;
use crate::harness::program::{escapement_in, run_cli};

const DUMP: &str = r#"vars: {database: shop, version: 1.10}
tasks:
- name: "dump-{{vars.database}}"
  trigger: {type: cron, expression: "0 2 * * *", timezone: Europe/Berlin}
  env: {VERSION: "{{vars.version}}", PORT: 5432}
  script: {file: dump.sh}
"#;

const CARELESS: &str = "\
name: careless
env: {DB_PASSWORD: hunter2}
steps:
  one: {script: make}
  two: {script: make, user: somebody}
  three: {script: 'tar cf $(cat name) .'}
";

const MISMATCHED: &str = "\
name: mismatched
steps:
  one: {call: {task: dump-shop, parameters: {day: 1}}}
";

fn directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let foreign = "name: foreign\nschedule: '@daily'\nsteps:\n  a:\n    run: make\n    dependsOn: b\n";
    for (name, text) in [
        ("dump.yaml", DUMP),
        ("dump.sh", "pg_dump\n"),
        ("careless.yaml", CARELESS),
        ("mismatched.yaml", MISMATCHED),
        ("foreign.yaml", foreign),
    ] {
        fs::write(directory.path().join(name), text).expect("written");
    }
    directory
}

#[test]
fn check_shows_schedules_and_fails_on_warnings_only_if_it_is_strict() {
    let directory = directory();
    let check = |arguments: &[&str]| escapement_in(directory.path(), &[&["check"], arguments].concat());

    let clean = check(&["--strict", "dump.yaml", "--var", "database=crm"]).expect(0);
    assert!(clean.out.starts_with("dump-crm: at 02:00 every day, Berlin time\n"), "{clean:?}");
    assert_eq!((clean.out.matches(" 02:00:00 +0").count() > 1, clean.err.as_str()), (true, ""));

    check(&["dump.yaml", "careless.yaml"]).expect(0);
    let strict = check(&["--strict", "dump.yaml", "careless.yaml"]).expect(1).err;
    for part in
        ["warning: careless.yaml:2:7: ", "DB_PASSWORD: ***", "careless.yaml:6:11: ", "0 errors, 2 warnings"]
    {
        assert!(strict.contains(part), "{part}: {strict}");
    }

    let mismatched = check(&["dump.yaml", "mismatched.yaml"]).expect(1).err;
    assert!(mismatched.contains("error: mismatched.yaml:3:46: "), "{mismatched}");

    let foreign = check(&["foreign.yaml"]).expect(1).err;
    for (line, name) in [(2, "trigger"), (5, "script"), (6, "needs")] {
        let start = format!("error: foreign.yaml:{line}:");
        let suggests = |error: &str| error.starts_with(&start) && error.contains(&format!("mean `{name}`?"));
        assert!(foreign.lines().any(suggests), "{name}: {foreign}");
    }
}

#[test]
fn each_command_fills_in_a_file_and_locates_the_nodes_messages() {
    let development = Development::start();
    let api = development.api();
    let directory = directory();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let action = || api.get("/api/scheduled-tasks/by-name/dump-shop")["action"].clone();

    run_cli(&api, &["task", "create", "-f", &path("dump.yaml")], None).expect(0);
    assert_eq!(action()["script"], "pg_dump\n");
    assert_eq!(action()["env"], json!({ "VERSION": "1.10", "PORT": "5432" }));
    run_cli(&api, &["task", "update", "dump-shop", "-f", &path("dump.yaml"), "--var", "version=2.0"], None)
        .expect(0);
    assert_eq!(action()["env"]["VERSION"], "2.0");
    let secret = "version={{secrets.missing}}";
    let applied = run_cli(&api, &["apply", "-f", &path("dump.yaml"), "--var", secret], None).expect(0);
    assert!(
        applied.err.contains("dump.yaml:5:9: `dump-shop`: /env/VERSION: there is no secret"),
        "{applied:?}"
    );

    // Only the node knows that it has no such user.
    for command in [&["apply"][..], &["task", "create"]] {
        let refused = run_cli(&api, &[command, &["-f", &path("careless.yaml")]].concat(), None).expect(1);
        assert!(refused.err.contains("careless.yaml:5:23: `careless`: /steps/two/user: "), "{refused:?}");
    }
}

#[test]
fn a_warning_fails_a_strict_check_and_a_comment_silences_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let check = |text: &str, strictness: &str| {
        std::fs::write(directory.path().join("job.yaml"), text).expect("written");
        escapement_in(directory.path(), &["check", strictness, "job.yaml"])
    };
    let job =
        "name: job\nsteps:\n- name: a\n  script: |\n    ls\n    ls $(a)\n- name: b\n  script: ls $(b)\n";
    let warned = check(job, "--strict").expect(1).err;
    assert!(
        warned.contains("job.yaml:6:5: ") && warned.matches("[ignored-failure]").count() == 2,
        "{warned}"
    );

    let comment = "# escapement: ignore ignored-failure\n";
    let of_step = check(&job.replace("- name: a", &format!("{comment}- name: a")), "--strict").expect(1).err;
    assert!(of_step.contains("if `b`") && !of_step.contains("if `a`"), "{of_step}");
    check(&format!("{comment}{job}"), "--strict=all").expect(0);

    let misspelt =
        check(&format!("# escapement: ignore ignored-faliure\n{job}"), "--strict=all").expect(1).err;
    assert!(misspelt.contains("did you mean `ignored-failure`? [unknown-warning]"), "{misspelt}");
}
