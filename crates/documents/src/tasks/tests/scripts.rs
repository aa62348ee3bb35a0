//! Scripts, a task's `env`, short forms, and the warnings about text.

use super::*;

fn script(text: &str, fields: Value) -> Value {
    let mut task = json!({ "name": "job", "script": text });
    task.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    task
}

fn warned(task: &Value) -> Vec<String> {
    warnings(&accepted(task), "acme", &ProcessRules::default())
}

#[test]
fn the_program_of_a_script_is_the_interpreter_that_really_runs() {
    for (text, fields, expected) in [
        ("ls", json!({}), json!(["bash"])),
        ("\u{feff}#!/bin/sh -e -u\r\nls\r\n", json!({}), json!(["/bin/sh", "-e -u"])),
        ("#!/usr/bin/env python3\n", json!({}), json!(["python3"])),
        ("#!/usr/bin/env -S uv run --script\n", json!({}), json!(["uv", "run", "--script"])),
        ("#!/bin/sh\n", json!({ "interpreter": "env node" }), json!(["node"])),
        ("select 1", json!({ "interpreter": ["psql", "--file"] }), json!(["psql", "--file"])),
    ] {
        let definition = accepted(&script(text, fields));
        let escapement_domain::task::action::Action::Process(process) = definition.action else {
            panic!("a program")
        };
        assert_eq!(json!([vec![process.program], process.args].concat()), expected, "{text}");
    }

    refused(&script("#!/usr/bin/env -S A=1 sh\n", json!({})), "/script", "field `env`");
    refused(&script("#!./tool\n", json!({})), "/script", "absolute path");
    let only_env = ProgramsOffered::Listed(["/usr/bin/env".into()].into());
    let errors =
        checked(&script("#!/usr/bin/env perl\n", json!({})), Purpose::Create, &only_env).unwrap_err();
    assert!(errors[0].detail.contains("`perl` is not allowed"), "{errors:?}");
}

#[test]
fn short_forms_are_read_back_from_responses_and_exports() {
    let workflow = json!({
        "name": "job",
        "retry": 3,
        "env": { "PORT": 5432, "CI": true, "DAY": "{{run.date}}" },
        "steps": {
            "one": { "description": "First", "script": "ls {{.Id}}", "env": { "CI": "no" } },
            "two": { "needs": "one", "image": "alpine", "interpreter": ["sh", "-x"], "script": "ls" },
            "three": { "retry": 0, "action": { "type": "process", "program": "/bin/sh" } },
        },
    });
    let definition = accepted(&workflow);
    assert_eq!((&definition.trigger, definition.retry.max_attempts), (&Trigger::Manual, 3));
    let variables = |name: &str| {
        let step = definition.action.steps().iter().find(|step| step.name == name).unwrap();
        json!(step.action().unwrap().env())
    };
    assert_eq!(variables("one"), json!({ "PORT": "5432", "CI": "no", "DAY": "{{run.date}}" }));
    assert_eq!(variables("three")["CI"], "true");

    let http =
        json!({ "name": "job", "env": {}, "action": { "type": "http", "url": "https://h/{{run.date}}" } });
    for task in [workflow, http, script("ls", json!({ "env": { "A": "b" }, "directory": "/srv" }))] {
        let definition = accepted(&task);
        assert!(definition.has_run_references() && warned(&task).is_empty());
        let response = definition_json(&definition);
        let exported = Value::from(minimal_fields(&response, &defaults()));
        assert_eq!(exported["script"], task["script"]);
        // JSON objects do not keep the order of independent steps.
        assert_eq!(
            [response.clone(), exported].map(|it| definition_json(&accepted(&it))),
            [response.clone(), response]
        );
    }
}

#[test]
fn mistakes_around_a_script_are_refused_where_they_were_written() {
    let parameters =
        |names: &[&str]| Value::from_iter(names.iter().map(|name| (*name, json!({ "type": "string" }))));
    let home =
        json!({ "parameters": parameters(&["a"]), "directory": "~", "env": { "HOME": "{{parameters.a}}" } });
    for (text, fields, pointer, detail) in [
        (
            "ls\necho {{parameters.a-b}}",
            json!({}),
            "/script",
            "line 2 of the script has `{{parameters.a-b}}`",
        ),
        ("echo {{ run.date }}", json!({}), "/script", "$ESCAPEMENT_RUN_DATE"),
        ("echo ${{ secrets.pw }}", json!({}), "/script", "add `env: {NAME:"),
        ("ls", json!({ "parameters": parameters(&["a-b", "A_B"]) }), "/script", "both arrive in `PARAM_A_B`"),
        (
            "ls",
            json!({ "parameters": parameters(&["a"]), "env": { "PARAM_A": "" } }),
            "/env/PARAM_A",
            "another name",
        ),
        ("ls", home, "/env/HOME", "chooses the working directory"),
        ("ls", json!({ "env": { "A": "{{run.dat}}" } }), "/env/A", "did you mean `date`"),
        ("ls", json!({ "env": { "A": "{{parameters.a}}" } }), "/env/A", "no parameter `a`"),
        ("ls", json!({ "title": "{{run.url}}" }), "/title", "only an action"),
        ("ls", json!({ "args": ["-l"] }), "/args", "`script` replaces"),
        ("ls", json!({ "env": { "A": "{{secrets.keys/a}}" } }), "/env/A", "name of a secret"),
    ] {
        refused(&script(text, fields), pointer, detail);
    }

    let steps = json!({ "a": { "script": "ls" }, "b": { "script": "ls" } });
    refused(&json!({ "name": "job", "env": { "A": "{{matrix.x}}" }, "steps": steps }), "/env/A", "`matrix`");
    refused(&with("/env", json!({ "A": "b" })), "/env", "this task has none");
}

#[test]
fn a_command_line_that_can_succeed_without_its_work_gets_a_warning() {
    let shell = |line: &str| with("/action", json!({ "type": "process", "shell": line }));
    for (line, expected) in [
        ("pg_dump | gzip > dump.gz", "pipe"),
        ("#!/bin/bash\nls", "`#!`"),
        ("test -e a\nls", "line 1: if `test` fails"),
        ("login {{secrets.pw}}", "as code"),
        ("cd a || exit\nb\nc", "line 2: if `b` fails"),
        ("echo {{secrets.keys/a}}", "name of a secret"),
        ("echo {{secret.x}}", "`{{secrets.x}}`?"),
        ("echo {{params.x}}", "`{{parameters.x}}`?"),
        ("echo {{parameters.x}}", "stays text"),
        ("echo {{run.date}}", "`env: {}`"),
    ] {
        let found = warned(&shell(line));
        assert!(
            found.len() == 1 && found[0].starts_with("/action/shell: ") && found[0].contains(expected),
            "{found:?}"
        );

        let mut imported = shell(line);
        imported["labels"] = json!({ "import-job": "crontab:" });
        assert_eq!(warned(&imported), [""; 0]);
    }

    for line in [
        "a || b 'c|d' \"e\\\"|\" # f | g",
        "f() {\n a\n}\nf || exit\nb",
        "set -eu\na\nb",
        "a &&\n b \\\n c\n",
        "cat <<E\nx\nE",
        "docker ps -f {{.Id}}",
    ] {
        assert_eq!(warned(&shell(line)), [""; 0], "{line}");
    }
    let dollar = warned(&script("ls", json!({ "env": { "A": "${{ secrets.x }}" } })));
    assert!(dollar[0].starts_with("/action/env/A: the `$`"), "{dollar:?}");
}

#[test]
fn a_script_that_can_succeed_without_its_work_gets_a_warning() {
    let repo = json!({ "parameters": { "repo": { "type": "string" } } });
    for (text, fields, expected) in [
        ("#!/bin/bash\nfalse | gzip", json!({}), "set -eo pipefail"),
        ("\n#!/usr/bin/env python3\npass", json!({}), "very start"),
        ("select 1", json!({ "interpreter": "psql" }), "--file"),
        ("ls @option.repo@", repo.clone(), "`$PARAM_REPO`"),
        ("ls {{ execution.id }}", json!({}), "`{{run.id}}`, in `env`"),
        ("ls ${PARAM_REPOS}", repo.clone(), "did you mean `$PARAM_REPO`?"),
        ("ls", json!({ "env": { "PATH": "/opt/bin:$PATH" } }), "`$` stays text"),
        ("ls", json!({ "env": { "DAY": "{{ ds }}" } }), "`{{run.date}}`"),
        ("ls", json!({ "env": { "A": "{{ secret('a') }}" } }), "`{{secrets.NAME}}`"),
        ("ls", json!({ "env": { "A": "{{ prev.result.id }}" } }), "`from: /previous/result/NAME`"),
        (
            "ls",
            json!({ "parameters": { "month": { "type": "string", "default": "{{run.url}}" } } }),
            "month/default",
        ),
    ] {
        let found = warned(&script(text, fields));
        assert!(found.len() == 1 && found[0].contains(expected), "{text}: {found:?}");
    }

    for text in [
        "#!/bin/sh -e\na\nb",
        "#!/bin/bash\nset -euo pipefail\na | b",
        "PARAM_A=1\nls $PARAM_A $PARAM_REPO ${PARAM_B:-}",
    ] {
        assert_eq!(warned(&script(text, repo.clone())), [""; 0], "{text}");
    }
}

#[test]
fn only_equal_scripts_share_a_breaker() {
    let target = |text| escapement_domain::task::claims::target(&accepted(&script(text, json!({}))).action);
    assert_eq!(&*target("abc"), "script:ba7816bf8f01");
    assert_ne!(target("ls"), target("df"));
}

#[test]
fn steps_inherit_the_directory_of_their_task() {
    let steps = json!({ "a": { "script": "ls" }, "b": { "script": "ls", "directory": "/b" } });
    let task = definition_json(&accepted(&json!({ "name": "job", "directory": "/a", "steps": steps })));
    assert_eq!(["a", "b"].map(|name| &task["action"]["steps"][name]["action"]["directory"]), ["/a", "/b"]);
    refused(&json!({ "name": "job", "directory": "a", "steps": steps }), "/directory", "absolute path");
}

#[test]
fn a_date_is_a_whole_day_in_the_zone_of_the_trigger() {
    for (zone, offset) in [("UTC", "Z"), ("Pacific/Kiritimati", "+14:00"), ("Pacific/Pago_Pago", "-11:00")] {
        let task = |start: &str, end: &str, misfire: Value| {
            let trigger = json!({ "type": "cron", "expression": "@hourly", "timezone": zone });
            accepted(&script(
                "ls",
                json!({ "trigger": trigger, "start_at": start, "end_at": end, "misfire": misfire }),
            ))
        };
        let [start, end] = ["00:00:00", "23:59:59.999"].map(|time| format!("2030-05-01T{time}{offset}"));
        assert_eq!(
            task("2030-05-01", "2030-05-01", json!("run_all")),
            task(&start, &end, json!({ "policy": "run_all" }))
        );
    }
}

#[test]
fn a_failure_that_the_shell_would_ignore_gets_a_warning() {
    for (text, interpreter, expected) in [
        ("cp a b && echo copied\nls", None, "line 1: if `cp` fails, the script goes on, because `&&`"),
        ("for f in *; do\n gzip $f && ls\ndone", None, "line 2: if `gzip`"),
        ("if true; then cd a && make >log 2>&1 | tee; fi; ls", None, "if `cd`"),
        (
            "ls\necho \"size=$(stat -c %s a | tr -d x)\"",
            None,
            "line 2: if `stat` fails, the script goes on, because its `$(…)`",
        ),
        ("export A=$(fetch)", None, "if `fetch`"),
        ("cd /a\nls", Some("/bin/sh"), "remove `interpreter`"),
        ("dump | gzip", Some("bash -e"), "its pipeline"),
    ] {
        let found = warned(&script(text, json!({ "interpreter": interpreter })));
        assert!(found.len() == 1 && found[0].contains(expected), "{text}: {found:?}");
    }

    for (text, interpreter) in [
        ("ls\ncp a b && echo copied", None),
        ("[ -e a ] && rm a\ngrep -q a b && ls\nmake && exit\na && b || c\nls", None),
        ("if cp a b && ls; then ls; fi\nwhile a && b; do ls; done\nls", None),
        ("a=$(fetch)\necho $a $(date +%F) $(fetch || true) $(fetch 2>/dev/null)\n[ \"$(fetch)\" = a ]", None),
        ("set +e\na && b\nls", None),
        ("# escapement: ignore ignored-failure\na && b\nls", None),
        ("a\nstatus=$?\necho $status\nb &\nwait", Some("bash")),
        ("a | b\nc", Some("bash -eo pipefail")),
        ("print(a)\nprint($b)", Some("python3")),
    ] {
        assert_eq!(warned(&script(text, json!({ "interpreter": interpreter }))), [""; 0], "{text}");
    }
}

#[test]
fn a_variable_that_nothing_sets_gets_a_warning() {
    let fields = json!({ "parameters": { "mode": { "default": "a" } }, "env": { "TARGET": "b" } });
    for (text, expected) in [
        (
            "ls\n[ \"$RD_OPTION_MODE\" = a ]",
            "line 2: `$RD_OPTION_MODE` is empty, because nothing sets it; did you mean `$PARAM_MODE`?",
        ),
        ("echo MODE=${MODE%x} $MODE", "`$PARAM_MODE`?"),
        ("file=a; ls $fiel", "`$file`?"),
        ("cat <<E\n$TRAGET\nE", "`$TARGET`?"),
        ("ls $ESCAPEMENT_RUN_DTAE", "`$ESCAPEMENT_RUN_DATE`?"),
        ("ls \"$OTHER\"", "set it in `env`"),
        ("docker run -e OTHER image $OTHER", "set it in `env`"),
        ("[ -n \"$TRAGET\" ]", "`$TARGET`?"),
        ("ls $TMPDIR", "`$ESCAPEMENT_TEMP_DIR`"),
        ("if ls $OTHER; then ls", "was not searched"),
        (". ./lib; ls $PARAM_OTHER", "`$PARAM_OTHER` is empty"),
    ] {
        let found = warned(&script(text, fields.clone()));
        assert!(found.len() == 1 && found[0].contains(expected), "{text}: {found:?}");
    }

    for text in [
        "ls $TARGET $PARAM_MODE $HOME $1 $? $BASH_SOURCE $ESCAPEMENT_RESULT_FILE '$A' \\$B",
        "ls ${A:-a} $A ${B:?} ${C+c}",
        "read -r a b; for c in 1; do ls $a $b $c; done; local d; ((e++)); f[1]=2; ls $d $e ${f[1]}",
        "source ./env; ls $A",
        "export $(echo A=1); ls $A",
        "if [ -n \"$DEBUG\" ]; then ls $DEBUG; fi",
        "exec {lock}>file; flock $lock",
        "ping host >/dev/null && echo up; ls",
        "cat <<'E'\n$A\nE",
    ] {
        assert_eq!(warned(&script(text, fields.clone())), [""; 0], "{text}");
    }

    let line = json!({ "name": "a", "parameters": fields["parameters"], "action": { "type": "process", "shell": "ls $PARAM_MODE" } });
    assert!(warned(&line)[0].contains("only a `script`"));
}

#[test]
fn every_variable_in_the_manual_of_programs_is_known() {
    let page = include_str!("../../../../../docs/guides/programs.md");
    let names = page.lines().filter_map(|line| line.strip_prefix("| `ESCAPEMENT_")?.split('`').next());
    let reads = Vec::from_iter(names.map(|name| format!("$ESCAPEMENT_{name}")));
    assert!(reads.len() > 5);
    assert_eq!(warned(&script(&format!("ls {}", reads.join(" ")), json!({}))), [""; 0]);
}
