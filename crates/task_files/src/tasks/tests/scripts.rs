//! Scripts, a task's `env`, short forms, and the checks of their text.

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
        ("ls", json!({}), json!(["bash", "-u"])),
        ("ls", json!({ "interpreter": "bash" }), json!(["bash", "-u"])),
        ("\u{feff}#!/bin/sh -e -u\r\nls\r\n", json!({}), json!(["/bin/sh", "-e -u"])),
        ("#!/usr/bin/env python3\n", json!({}), json!(["python3"])),
        ("#!/usr/bin/env -S uv run --script\n", json!({}), json!(["uv", "run", "--script"])),
        ("#!/bin/sh\n", json!({ "interpreter": "env node" }), json!(["node"])),
        ("select 1", json!({ "interpreter": ["psql", "--file"] }), json!(["psql", "--file"])),
    ] {
        let definition = accepted(&script(text, fields));
        let escapement_domain::tasks::action::Action::Process(process) = definition.action else {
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

fn shell(line: &str) -> Value {
    with("/action", json!({ "type": "process", "shell": line }))
}

#[test]
fn a_script_of_an_earlier_release_keeps_its_options_in_responses_and_exports() {
    use escapement_domain::tasks::action::Action;
    use escapement_domain::tasks::script::{InterpreterSource, Script};

    for (text, source) in [("ls\nls $UNSET", InterpreterSource::Default), ("ls", InterpreterSource::Field)] {
        for fields in [json!({}), json!({ "image": "alpine" })] {
            let mut stored = accepted(&script(text, fields));
            stored.action.change_setup(|setup| setup.script = Some(Script::new(text, source)));
            match &mut stored.action {
                Action::Process(process) => process.args.clear(),
                Action::Container(container, _) => container.entrypoint.truncate(1),
                _ => panic!("a program or a container"),
            }

            let response = definition_json(&stored);
            let exported = Value::from(minimal_fields(&response, &defaults()));
            assert_eq!([accepted(&response), accepted(&exported)], [stored.clone(), stored]);
        }
    }

    let overridden = accepted(&script("#!/bin/sh\nls\nls", json!({ "interpreter": "bash" })));
    assert_eq!(accepted(&definition_json(&overridden)), overridden);
}

#[test]
fn a_command_line_that_can_succeed_without_its_work_is_refused_unless_it_was_imported() {
    for (line, expected) in [
        ("pg_dump | gzip > dump.gz", "its pipeline can still succeed; use `script`"),
        ("set -e; pg_dump | gzip > dump.gz", "its pipeline"),
        ("#!/bin/bash\nls", "`#!`"),
        ("test -e a\nls", "line 1: if this fails"),
        ("cd /a; rm -r b", "`set -e`"),
        ("login {{secrets.pw}}", "as code"),
        ("rm -r /srv/$CUSTOMER", "nothing sets `$CUSTOMER`"),
    ] {
        refused(&shell(line), "/action/shell", expected);

        let mut imported = shell(line);
        imported["labels"] = json!({ "import-job": "crontab:" });
        imported["action"]["env"] = json!({ "PATH": "$HOME/bin:$PATH" });
        assert_eq!(warned(&imported), [""; 0]);
    }

    for line in [
        "a || b 'c|d' \"e\\\"|\" # f | g",
        "f() {\n a\n}\nf",
        "set -eu\na\nb $UNSET",
        "set +e; a | b; c",
        "echo a | b",
        "a &&\n b \\\n c\n",
        "cat <<E\nx\nE",
        "docker ps -f {{.Id}}",
    ] {
        assert_eq!(warned(&shell(line)), [""; 0], "{line}");
    }
}

#[test]
fn another_shell_must_say_whether_it_stops_where_the_default_bash_does() {
    for (text, interpreter, expected) in [
        (
            "#!/usr/bin/env bash\necho a\necho b",
            None,
            "line 2: if this fails, the shell goes on; add `set -e`",
        ),
        ("#!/bin/sh\n# set -e\nfor a in *; do b; done", None, "`set -e`"),
        ("#!/usr/bin/env zsh\nfor a (*) { b }\nif c; then", None, "`set -e`"),
        ("cd /a\nls", Some("/bin/bash"), "`set +e`"),
        ("dump | gzip", Some("bash -e"), "`set -o pipefail`"),
        ("#!/bin/bash -e\nname=$(tar cf a b; echo a)", None, "`shopt -s inherit_errexit`"),
        ("\n#!/usr/bin/env python3\npass", None, "very start"),
        ("select 1", Some("psql"), "--file"),
        ("ls @option.repo@", None, "`$PARAM_REPO`"),
    ] {
        refused(&script(text, json!({ "interpreter": interpreter })), "/script", expected);
    }

    for (text, interpreter) in [
        ("#!/bin/sh -e\na\nb=$(c; d)", None),
        ("#!/bin/bash\nset -euo pipefail\na | b\nc", None),
        ("#!/bin/bash\nset -o errexit +o pipefail\na | b\nc", None),
        ("#!/bin/bash\nset +e\na | b\nc", None),
        ("#!/bin/bash -e\nshopt -s inherit_errexit\na=$(b; c)", None),
        ("#!/bin/sh\nexec a", None),
        ("a | b\nc=$(d; e)", Some("bash")),
        ("a | b\nc", Some("bash -eo pipefail")),
        ("print(a)\nprint($b)", Some("python3")),
    ] {
        assert_eq!(warned(&script(text, json!({ "interpreter": interpreter }))), [""; 0], "{text}");
    }
}

#[test]
fn the_script_of_the_step_ssh_is_checked_too() {
    let ssh = |text: &str| {
        let with = json!({ "host": "a@b", "env": { "MODE": "a" }, "script": text });
        json!({ "name": "job", "parameters": { "mode": { "default": "a" } }, "uses": "ssh", "with": with })
    };
    refused(&ssh("#!/bin/bash\na\nb"), "/with/script", "`set -e`");
    refused(&ssh("ls ${PARAM_MOED:-}"), "/with/script", "nothing sets `$PARAM_MOED`");
    accepted(&ssh("ls $PARAM_MODE"));
    assert_eq!(warned(&ssh("a | b\nls ${MODE:-} $LANG")), [""; 0]);
}

#[test]
fn values_that_would_not_arrive_as_they_were_meant_are_refused() {
    refused(&script("ls", json!({ "env": { "PATH": "/opt/bin:$PATH" } })), "/env/PATH", "`path`");
    let program = |fields: Value| {
        let mut action = json!({ "type": "process", "program": "/bin/ls" });
        action.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        json!({ "name": "job", "parameters": { "a": { "default": "$TEXT" } }, "action": action })
    };
    refused(&program(json!({ "env": { "A": "$(date)" } })), "/action/env/A", "the `default` of a parameter");
    accepted(&program(json!({ "env": { "A": "{{parameters.a}}" } })));
    let home = json!({ "directory": "~", "env": { "HOME": "{{parameters.a}}" } });
    refused(&program(home), "/action/env/HOME", "chooses the working directory");

    let steps = json!({ "a": { "script": "ls", "resources": { "a_b": 1 } } });
    let task = json!({ "name": "job", "resources": { "a-b": 1 }, "steps": steps });
    refused(&task, "/steps/a/resources/a_b", "share the variable `ESCAPEMENT_RUN_MEMBER_A_B`");
}

#[test]
fn only_equal_scripts_share_a_breaker() {
    let target = |text| escapement_domain::tasks::claims::target(&accepted(&script(text, json!({}))).action);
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
        ("a && b\nls", Some("/bin/sh -e"), "if `a`"),
        ("if ls; then ls", None, "was not searched"),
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
        ("ping host >/dev/null && echo up; ls", Some("bash")),
    ] {
        assert_eq!(warned(&script(text, json!({ "interpreter": interpreter }))), [""; 0], "{text}");
    }
}

#[test]
fn a_variable_that_stands_for_a_parameter_is_refused() {
    let parameters =
        json!({ "DRY_RUN": { "default": "yes" }, "days": { "default": 1 }, "user": { "default": "" } });
    let fields = json!({ "parameters": parameters, "env": { "KEEP_DAYS": "1" } });
    for (text, expected) in [
        ("ls\necho ${DRY_RUN:-no}", "line 2: nothing sets `$DRY_RUN`; did you mean `$PARAM_DRY_RUN`?"),
        ("days=\"${RD_OPTION_DAYS:-}\"; echo $days", "`$PARAM_DAYS`?"),
        ("DRY_RUN=${DRY_RUN:-no}", "`$PARAM_DRY_RUN`?"),
        ("export DRY_RUN=\"${DRY_RUN-no}\"", "`$PARAM_DRY_RUN`?"),
        (": ${days:=0}", "`$PARAM_DAYS`?"),
        ("echo $DAYS", "`$PARAM_DAYS`?"),
        (". ./lib; echo ${DAYS:-0}", "`export DAYS`"),
        ("echo ${PARAM_DRYRUN:-no}", "`$PARAM_DRY_RUN`?"),
        (". ./lib; ls $MATRIX_HOST", "no such parameter or axis"),
    ] {
        refused(&script(text, fields.clone()), "/script", expected);
    }

    for text in [
        "echo $PARAM_DAYS ${KEEP_DAYS:-} $USER ${HOLIDAYS:-} ${!PARAM_@}",
        "DRY_RUN=$PARAM_DRY_RUN; DRY_RUN=${DRY_RUN:-no}",
        ". ./lib; echo $LOG_DAYS ${DB_USER:?}",
        "export LOG_DAYS PARAM_OTHER; echo ${LOG_DAYS:-} ${PARAM_OTHER:-}",
        "echo $STOPS_WHEN_IT_RUNS",
    ] {
        assert_eq!(warned(&script(text, fields.clone())), [""; 0], "{text}");
    }

    let mut line = shell("ls $PARAM_DAYS");
    line["parameters"] = parameters;
    refused(&line, "/action/shell", "pass the value in `env`");
}

#[test]
fn a_variable_that_nothing_sets_is_refused_if_the_shell_would_not_stop_at_it() {
    let fields = json!({ "interpreter": "bash -e", "env": { "TARGET": "b" } });
    for (text, expected) in [
        ("cat <<E\n$TRAGET\nE", "`$TARGET`?"),
        ("ls $ESCAPEMENT_RUN_DTAE", "`$ESCAPEMENT_RUN_DATE`?"),
        ("docker run -e OTHER image $OTHER", "set it in `env`"),
        ("ls $TMPDIR", "`$ESCAPEMENT_TEMP_DIR`"),
    ] {
        refused(&script(text, fields.clone()), "/script", expected);
    }

    for text in [
        "ls $TARGET $HOME $1 $? $BASH_SOURCE $ESCAPEMENT_RESULT_FILE '$A' \\$B",
        "ls ${A:-a} $A ${B:?} ${C+c}",
        "read -r a b; for c in 1; do ls $a $b $c; done; local d; ((e++)); f[1]=2; g+=1; ls $d $e ${f[1]} $g",
        "source ./env; ls $A",
        "export $(echo A=1); ls $A",
        "set -u; ls $A",
        "exec {lock}>file; flock $lock",
        "cat <<'E'\n$A\nE",
    ] {
        assert_eq!(warned(&script(text, fields.clone())), [""; 0], "{text}");
    }
}

#[test]
fn every_variable_in_the_manual_of_programs_is_known() {
    let page = include_str!("../../../../../docs/guides/programs.md");
    let names = page.lines().filter_map(|line| line.strip_prefix("| `ESCAPEMENT_")?.split('`').next());
    let reads = Vec::from_iter(names.map(|name| format!("$ESCAPEMENT_{name}")));
    assert!(reads.len() > 5);
    assert_eq!(warned(&script(&format!("ls {}", reads.join(" ")), json!({ "interpreter": "sh" }))), [""; 0]);
}

#[test]
fn a_shell_must_be_told_whether_to_stop_before_a_command_can_fail() {
    let bash = |text: &str| script(&format!("#!/bin/bash\n{text}"), json!({}));
    for text in [
        "cp a b\nset -e\necho done",
        "cp a b\nset +e\necho done",
        "name=$(cat a)\nset -e\nls",
        "if a; then cp a b; fi\nset -o errexit\nls",
        "(set -e; a)\ncp a b\nls",
    ] {
        refused(&bash(text), "/script", "move `set -e` or `set +e` before it");
    }

    for text in [
        "echo begin\nhere=$(dirname \"$0\")\nset -u\nset -e\na\nb",
        "f() { a; b; }\nset -e\nf\nc",
        "a || true\nset -e\nb\nc",
        "set -e\na\nset +e\nb\nc",
    ] {
        accepted(&bash(text));
    }
    accepted(&script("a\nset +e\nb\nc", json!({})));
}

#[test]
fn a_command_line_in_the_arguments_of_a_shell_is_checked_unless_it_was_imported() {
    let bash =
        |args: Value| with("/action", json!({ "type": "process", "program": "/bin/bash", "args": args }));
    refused(&bash(json!(["-c", "cp a b; echo done"])), "/action/args/1", "`set -e`");
    refused(&bash(json!(["-o", "errexit", "-lc", "a | b"])), "/action/args/3", "`set -o pipefail`");
    accepted(&bash(json!(["-ec", "cp a b; echo done"])));
    accepted(&bash(json!(["job.sh", "-c", "a; b"])));

    let mut imported = bash(json!(["-c", "cp a b; echo done"]));
    imported["labels"] = json!({ "import-job": "crontab:" });
    accepted(&imported);
}

#[test]
fn a_test_of_whether_a_variable_is_set_reads_it() {
    let task = |test: &str| {
        let parameters = json!({ "dry_run": { "type": "boolean", "default": true } });
        script(&format!("if {test}; then ls; fi"), json!({ "parameters": parameters }))
    };
    for test in ["[[ -v DRY_RUN ]]", "[[ ! -v DRY_RUN && -e a ]]", "[ -v \"DRY_RUN\" ]", "test -v DRY_RUN"] {
        refused(&task(test), "/script", "did you mean `$PARAM_DRY_RUN`");
    }
    for test in ["[[ -v PARAM_DRY_RUN ]]", "[[ -v OTHER ]]", "grep -v DRY_RUN a"] {
        accepted(&task(test));
    }
}

#[test]
fn a_script_beyond_the_parsers_budget_gets_only_the_checks_that_need_no_parser() {
    let slow = "a=(".repeat(15_000);
    let found = warned(&script(&format!("echo $UNSET\n{slow}"), json!({})));
    assert!(matches!(&found[..], [only] if only.contains("too complex to parse")), "{found:?}");

    refused(&script(&format!("#!/bin/sh\ncp a b\n{slow}"), json!({})), "/script", "the shell goes on");
    accepted(&script(&format!("#!/bin/sh\nset -e\ncp a b\n{slow}"), json!({})));
}
