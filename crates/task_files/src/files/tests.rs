//! Tests of the forms of definition files, and of their variables.

use serde_json::{Value, json};

use super::*;

fn load(name: &str, text: &str, assignments: &[(&str, &str)]) -> Reader {
    let assignments =
        Vec::from_iter(assignments.iter().map(|(name, value)| ((*name).into(), (*value).into())));
    let setting_lists = vec!["calendars", "pools", "notifications"];
    let mut reader =
        Reader::new(Environment { setting_lists, allows_unnamed: false, ..Environment::without_files() });
    reader.set_variables(&[], &assignments).expect("no files");
    reader.add_file(&SourceFile::new(name, text.into())).expect("valid syntax");
    reader.finish();
    reader
}

#[track_caller]
fn tasks(name: &str, text: &str, assignments: &[(&str, &str)]) -> Vec<Value> {
    let loader = load(name, text, assignments);
    assert_eq!((loader.errors, loader.misreadings, loader.warnings), (Vec::new(), Vec::new(), Vec::new()));
    loader.tasks.into_iter().map(|(task, _)| task).collect()
}

#[track_caller]
fn names(name: &str, text: &str) -> Vec<Value> {
    tasks(name, text, &[]).iter().map(|task| task["name"].clone()).collect()
}

#[test]
fn tasks_are_read_in_each_form() {
    assert_eq!(names("f", "name: a\n---\n- name: b\n- name: c\n---\n"), ["a", "b", "c"]);
    assert_eq!(names("f.json", r#"{"tasks": [{"name": "a"}, {"name": "b"}]}"#), ["a", "b"]);
    assert_eq!(names("f", "$schema: s.json\nx-base: &base {name: a}\ntasks: [*base]"), ["a"]);
    let dated = tasks("f.toml", "[[tasks]]\nname = \"a\"\nstart_at = 2026-03-01T02:00:00Z\n", &[]);
    assert_eq!(dated, [json!({ "name": "a", "start_at": "2026-03-01T02:00:00Z" })]);
    let extended = tasks("f", "x-note: 1\nname: a\ncalendars: []\n---\nx-only: 1", &[]);
    assert_eq!(extended, [json!({ "name": "a", "calendars": [] })]);
}

#[test]
fn a_repeated_key_in_json_is_refused() {
    let errors = load("f.json", "{\"tasks\": [{\"name\": \"a\"}],\n\"tasks\": []}", &[]).misreadings;
    assert!(matches!(&errors[..], [only] if only.starts_with("f.json:2:") && only.contains("twice")));
}

#[test]
fn lines_of_a_script_that_yaml_joins_are_refused() {
    for (script, errors) in [
        ("\n  echo a\n  false", 1),
        (">\n  echo a\n  false\n", 1),
        ("|\n  echo a\n  false\n", 0),
        (">-\n  curl\n  --fail h &&\n  true\n", 0),
    ] {
        assert_eq!(
            load("f", &format!("name: a\nscript: {script}"), &[]).misreadings.len(),
            errors,
            "{script}"
        );
    }
}

#[test]
fn each_mistake_is_reported_once_with_its_position() {
    let doubling: String =
        (0..40).map(|n| format!("  v{}: '{{{{vars.v{n}}}}}{{{{vars.v{n}}}}}'\n", n + 1)).collect();
    for (text, expected) in [
        ("defaults: {}\ntasks: []", "f:1:1: unknown top-level key `defaults`"),
        ("task: [{name: a}]", "if `task` is meant as a top-level list, did you mean `tasks`?"),
        ("pools: {name: a}", "f:1:1: `pools` must be a list"),
        ("name: 2024", "put the name into quotes"),
        ("name: a\n---\n---\nkind: report", "f:4:1: the task has no `name`"),
        ("vars: {a: }\nname: '{{vars.a}}'", "f:1:8: the variable `a` has no value"),
        (
            "vars: {host: a}\nname: a-{{vars.hots}}",
            "f:2:9: `{{vars.hots}}` is not a variable of this file; did you mean `host`?",
        ),
        ("vars: {a: [1]}\nname: a-{{vars.a}}", "must be the whole value"),
        ("vars: {a: '{{vars.a}}'}\nname: '{{vars.a}}'", "cycle of variables"),
        ("vars: {a: 1}\n---\nvars: {a: 2}", "f:3:8: `a` has another default at f:1"),
        ("vars: [a]", "`vars` takes names"),
        (&format!("vars:\n  v0: xxxxxxxx\n{doubling}"), "more than 64 MiB"),
        ("vars: {a: 1}\nname: a\nscript: |\n  true\n  echo {{ vars.a }}\n", "f:5:8: line 2 of the script"),
        (
            "vars: {a: 1}\nname: a\nfinally: {b: {action: {script: '{{vars.a}}'}}}",
            "`env: {A: \"{{vars.a}}\"}`",
        ),
        ("name: a\nscript: {file: /nowhere}", "f:2:10: cannot read /nowhere"),
        ("name: a\nscript: {fiel: a}", "did you mean `file`?"),
    ] {
        let errors = load("f", text, &[]).errors;
        assert!(matches!(&errors[..], [error] if error.contains(expected)), "{text}: {errors:?}");
    }
    assert!(load("f", "vars: {host: a}", &[("hots", "b")]).errors[0].contains("did you mean `host`?"));
    assert!(load("f", "vars: {hosts: [a]}", &[("hosts", "b")]).errors[0].contains("must be a list"));
}

#[test]
#[cfg(target_os = "linux")]
fn nested_variables_are_refused_before_they_take_much_memory() {
    // In each of these, `@` is a reference to the previous variable.
    let files = |_: &mut escapement_cost::Generator| {
        let file = |shape: &str| {
            let line = |n| format!("  v{}: {}\n", n + 1, shape.replace('@', &format!("'{{{{vars.v{n}}}}}'")));
            format!("vars:\n  v0: 1\n{}", (0..40).map(line).collect::<String>())
        };
        ["[@, @]", "[[[@]], [[@]]]", "{a: @, b: @}", "{a: {a: @}, b: [@]}"].map(file).join("\0")
    };
    escapement_cost::check(
        escapement_cost::Budget { million_instructions: None, mebibytes: 100 },
        files,
        |files| {
            for file in files.split('\0') {
                let errors = load("f", file, &[]).errors;
                assert!(matches!(&errors[..], [error] if error.contains("more than 64 MiB")), "{errors:?}");
            }
        },
    );
}

#[test]
fn a_whole_reference_keeps_its_type_unless_the_field_takes_text() {
    let text = "
vars: {port: 80, version: 1.10, hosts: [a], tag: x, url: 'http://{{vars.tag}}:{{vars.port}}', retries: }
name: '{{vars.tag}}'
retry: '{{ vars.retries }}'
hosts: {names: '{{vars.hosts}}'}
resources: {'db-{{vars.tag}}': '{{vars.port}}'}
steps:
  script: {action: {args: ['{{vars.port}}', '{{vars.version}}'], body: {script: '{{vars.url}}', name: '{{vars.port}}'}}}
";
    let action = json!({ "args": ["81", "1.10"], "body": { "script": "http://7:81", "name": 81 } });
    let expected = json!({ "name": "7", "retry": 3, "hosts": { "names": ["b", "c"] }, "resources": { "db-7": 81 },
        "steps": { "script": { "action": action } } });
    assert_eq!(
        tasks("f", text, &[("port", "81"), ("tag", "7"), ("hosts", "[b, c]"), ("retries", "3")]),
        [expected]
    );
    assert_eq!(names("f", "name: '{{vars.a}}'"), ["{{vars.a}}"]);
    assert_eq!(names("f", "name: '{{vars.a}}'\n---\nvars: {a: b}"), ["b"]);
}

#[test]
fn variables_are_filled_into_a_list_of_steps_and_an_exclusion_has_the_types_of_its_matrix() {
    let text = r#"
vars: {n: 1}
name: a
steps:
- {name: '{{vars.n}}', if: "parameters.n == {{vars.n}}", matrix: {env: ['{{vars.n}}']}, exclude: [{env: '{{vars.n}}'}]}
"#;
    let step = json!({ "name": "1", "if": "parameters.n == 1", "matrix": { "env": [1] }, "exclude": [{ "env": 1 }] });
    assert_eq!(tasks("f", text, &[])[0]["steps"], json!([step]));
}

#[test]
fn a_number_in_env_keeps_its_spelling() {
    let expected = json!({ "A": "1.10", "B": 1, "C": true });
    for (name, text) in [
        ("f", "x-env: &env {A: 1.10, B: 1}\nname: a\nenv: {<<: *env, C: true}"),
        ("f.json", r#"{"name": "a", "env": {"A": 1.10, "B": 1, "C": true}}"#),
        ("f.toml", "name = 'a'\n[env]\nA = 1.10\nB = 1\nC = true"),
    ] {
        assert_eq!(tasks(name, text, &[])[0]["env"], expected, "{name}");
    }
    assert!(
        load("f", "name: a\npayload: {env: {A: 1.10}}", &[]).misreadings[0]
            .starts_with("f:2:20: 1.10 is read as")
    );
}

#[test]
fn a_number_for_a_built_in_step_stays_a_number_with_its_digits() {
    let text = "vars: {v: 1.10, on: true, zip: '7'}\n---\nname: a\nuses: sql\nwith:\n  parameters: \
                {a: 120.50, b: 18, c: '18', d: '{{vars.v}}', e: '{{vars.on}}', f: '{{vars.zip}}'}\n";
    assert_eq!(
        tasks("a.yaml", text, &[])[0]["with"]["parameters"],
        json!({ "a": { "number": "120.50" }, "b": 18, "c": "18", "d": { "number": "1.10" }, "e": true, "f": "7" })
    );
}

#[test]
fn an_editor_refuses_a_value_that_yaml_changes() {
    assert_eq!(read_value("a: 1\nversion: 1.10").map_err(|(line, _)| line), Err(2));
    assert_eq!(read_task("name: a\ntitle: !important b").map_err(|(line, _)| line), Err(2));
}

#[test]
fn written_values_are_read_back() {
    for text in [
        "",
        "null",
        "True",
        "1.10",
        "0x1d",
        "5m",
        "a: b",
        "a #b",
        "* *",
        "<<",
        "a\n\n b\n",
        "a\nb",
        " a\r\n",
        "\u{85}\0",
    ] {
        let value = json!({ text: [text, { "a": text, "b": [[text], {}, [], null, 1.5] }] });
        assert_eq!(read_value(&escapement_formats::yaml::write(&value)), Ok(value));
    }
}

#[test]
fn the_text_of_an_editor_keeps_its_spellings_and_reads_no_file() {
    let text = "env: {V: 1.10}\nscript: {file: Cargo.toml}";
    assert_eq!(read_task(text), Ok(json!({ "env": { "V": "1.10" }, "script": { "file": "Cargo.toml" } })));
    assert_eq!(read_task("a: 1\n---\nb: 2").map_err(|(line, _)| line), Err(3));
    assert!(read_task("a: 1\nb: * *").is_err_and(|(line, text)| line == 2 && text.contains("into quotes")));
}

#[test]
fn a_pointer_leads_to_its_line() {
    let text = "# a: 1\nb:\n  a: |\n    c: 1\n  c:\n  - x\n  - d: 1\n    /e: 2\na: {f: 1}\n";
    for (pointer, line) in [("/a/f", 9), ("/b/c", 5), ("/b/c/1/~1e", 8), ("/b/missing", 2)] {
        assert_eq!(line_in_task(text, pointer), line, "{pointer}");
    }
}

#[test]
fn a_mistake_in_the_file_of_a_step_is_shown_there_once() {
    let read = |_: &std::path::Path, _| Ok("script: ls\ninputs:\n  Text: {type: string}\n".into());
    let mut reader = Reader::new(Environment { read, allows_unnamed: false, ..Environment::without_files() });
    let tasks = "- {name: a, uses: ./say.yaml}\n- {name: b, uses: ./say.yaml}\n";
    reader.add_file(&SourceFile::new("f.yaml", tasks.into())).expect("valid syntax");

    assert!(
        matches!(&reader.errors[..], [only] if only.starts_with("./say.yaml:3:3: ")),
        "{:?}",
        reader.errors
    );
    assert!(reader.tasks.is_empty());
}

#[test]
fn an_icalendar_file_is_replaced_by_its_selected_days() {
    let read = |_: &std::path::Path, _| {
        let event = |name, date| format!("BEGIN:VEVENT\nSUMMARY:{name}\nDTSTART:{date}\nEND:VEVENT\n");
        let events = event("Fair", "20270501") + &event("Ball", "20270502");
        Ok(format!("BEGIN:VCALENDAR\n{events}END:VCALENDAR\n").into())
    };
    let load = |options: &str| {
        let setting_lists = vec!["calendars"];
        let mut reader = Reader::new(Environment { read, setting_lists, ..Environment::without_files() });
        let text = format!("calendars: [{{name: a, days: [{{file: a.ics, {options}}}, Sat]}}]");
        reader.add_file(&SourceFile::new("f.yaml", text)).expect("valid syntax");
        reader
    };

    for options in ["only: [Fair]", "except: [Ball], timezone: Europe/Berlin"] {
        assert_eq!(load(options).settings[0].1[0].0["days"], json!(["Sat", "2027-05-01 (Fair)"]));
    }
    for (options, expected) in [
        ("only: Fair", "takes a list"),
        ("timezone: CEST", "IANA"),
        ("exept: [Ball]", "did you mean `except`?"),
    ] {
        let errors = load(options).errors;
        assert!(matches!(&errors[..], [only] if only.contains(expected)), "{errors:?}");
    }
}
