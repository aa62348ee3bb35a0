//! All mistakes at once, the spellings that have one meaning, and references to the run.

use super::*;

fn compiled(task: &Value) -> Compiled {
    let text = task.to_string();
    let node = escapement_formats::json::parse(text.as_bytes()).expect("JSON");
    compile_without_cluster(node, &TaskNames::from([("other".into(), vec![TaskId(7)])]), Timestamp(0))
}

pub(super) fn definition(task: &Value) -> Definition {
    compiled(task).into_valid().expect("valid").definition
}

pub(super) fn pointers(task: &Value) -> Vec<String> {
    let mut pointers = Vec::from_iter(compiled(task).errors.into_iter().map(|error| error.pointer));
    pointers.sort();
    pointers
}

fn warned(task: &Value) -> Vec<String> {
    compiled(task).warnings().iter().map(ToString::to_string).collect()
}

#[test]
fn an_invalid_field_hides_no_other_mistake() {
    let task = json!({
        "trigger": { "type": "cron" },
        "parameters": { "size": { "type": "integer", "required": true, "default": "large" } },
        "env": { "JOB": "{{task.title}}", "WHO": "{{run.user}}" },
        "steps": [
            { "name": "fetch", "action": { "type": "htp" } },
            { "name": "convert", "memory": "2GB", "if": "steps.fech.result.count > 0", "script": "ls {{parameters.size}}" },
        ],
    });
    let expected = "/env/JOB /env/WHO /name /parameters/size/default /parameters/size/required /steps/0/action/type /steps/1/if \
                    /steps/1/memory /steps/1/script /trigger/expression";
    assert_eq!(pointers(&task).join(" "), expected);
    assert!(compiled(&task).errors.iter().any(|error| error.detail.ends_with("it belongs under `limits`")));
}

#[test]
fn an_invalid_matrix_or_poll_hides_no_reference() {
    let env = json!({ "OS": "{{matrix.os}}" });
    let poll = json!({ "every": "often", "within": "1h", "until": "parameters.gone" });
    let task = json!({ "name": "job", "steps": {
        "a": { "script": "ls", "env": env, "matrix": 7 },
        "a2": { "script": "ls", "env": env, "matrx": { "os": [1] } },
        "ab": { "script": "ls", "env": env },
        "c": { "script": "ls", "poll": poll },
    } });
    let expected = "/steps/a/matrix /steps/a2/matrx /steps/ab/env/OS /steps/c/poll/every /steps/c/poll/until";
    assert_eq!(pointers(&task).join(" "), expected);
}

#[test]
fn a_missing_name_or_an_impossible_order_hides_no_mistake_in_the_steps() {
    let env = json!({ "A": "{{parameters.gone}}" });
    let unnamed = json!({ "name": "job", "finally": [{ "script": "ls", "env": env }], "steps": [
        { "script": "ls", "retry": "many", "env": env },
        { "name": "b", "script": "ls", "env": env },
    ] });
    let expected =
        "/finally/0/env/A /finally/0/name /steps/0/env/A /steps/0/name /steps/0/retry /steps/1/env/A";
    assert_eq!(pointers(&unnamed).join(" "), expected);

    let unordered = json!({ "name": "job", "finally": { "z": { "script": "ls" } }, "steps": {
        "a": { "needs": "b", "script": "ls", "env": env },
        "b": { "needs": "a", "script": "ls", "if": "steps.a.status == 'succeeded'" },
        "c": { "needs": "z", "script": "ls", "env": env },
    } });
    assert_eq!(pointers(&unordered).join(" "), "/steps/a/env/A /steps/a/needs /steps/c/env/A /steps/c/needs");
    assert_eq!(warned(&unordered), [""; 0]);
}

#[test]
fn only_a_boolean_parameter_is_a_condition() {
    for (condition, errors) in [
        ("parameters.n", 1),
        ("parameters.on && !parameters.n", 1),
        ("parameters.n || parameters.n > 1", 1),
        ("!(parameters.n > 1) && parameters.on && has(parameters.n)", 0),
    ] {
        let parameters = json!({ "n": { "type": "integer" }, "on": { "type": "boolean" } });
        let task = json!({ "name": "job", "parameters": parameters, "steps": { "a": { "script": "ls", "if": condition } } });
        assert_eq!(pointers(&task), vec!["/steps/a/if"; errors], "{condition}");
    }
}

#[test]
fn every_bad_reference_is_reported() {
    let task = json!({
        "name": "job",
        "trigger": { "type": "interval", "every": "1h" },
        "title": "{{flow.id}} {{item.name}}",
        "steps": [
            { "name": "a", "call": { "task": "other", "inputs": {} } },
            { "name": "b", "env": { "A": "{{parameters.x}} {{parameters.y}}" }, "script": "ls {{run.id}}\nls {{secrets.z}}" },
        ],
    });
    let expected =
        "/steps/0/call/inputs /steps/1/env/A /steps/1/env/A /steps/1/script /steps/1/script /title /title";
    assert_eq!(pointers(&task).join(" "), expected);

    let trigger = json!({ "type": "interval", "every": "1h", "parameters": { "day": "{{run.date}}" } });
    let task = json!({ "name": "job", "trigger": trigger, "parameters": { "day": {} }, "script": "ls" });
    assert_eq!(pointers(&task), ["/trigger/parameters"]);
}

#[test]
fn a_mistake_causes_no_further_errors() {
    let valid = json!({
        "name": "job",
        "trigger": { "type": "event", "name": "push" },
        "parameters": { "tag": { "from": "/event/payload/tag" } },
        "hosts": { "names": ["a"] },
        "env": { "TAG": "{{parameters.tag}}" },
        "directory": "/srv",
        "steps": {
            "a": { "script": "ls" },
            "b": { "needs": "a", "if": "event.name == 'x' && steps.a.status == 'succeeded'", "matrix": { "os": [1] },
                   "script": "ls", "env": { "A": "{{matrix.os}} {{steps.a.result.x}}" }, "reboots": true },
        },
    });
    assert_eq!(pointers(&valid), [""; 0]);

    for pointer in [
        "/trigger",
        "/parameters",
        "/parameters/tag",
        "/hosts",
        "/steps/a",
        "/steps/b/needs",
        "/steps/b/matrix",
        "/steps/b/script",
    ] {
        let mut task = valid.clone();
        *task.pointer_mut(pointer).expect("a field") = json!(7);
        assert_eq!(pointers(&task), [pointer]);
    }
}

#[test]
fn a_spelling_with_one_meaning_is_the_same_as_its_long_form() {
    let task = |step: Value, parameter: Value| {
        definition(&json!({ "name": "job", "parameters": { "list": parameter }, "steps": { "a": step } }))
    };
    for (short, long) in [
        (json!({ "call": "other" }), json!({ "call": { "task": "other" } })),
        (json!({ "script": "ls", "retry": 1 }), json!({ "script": "ls", "retry": { "max_attempts": 1 } })),
        (json!({ "script": "ls", "retry": "3" }), json!({ "script": "ls", "retry": 3 })),
        (
            json!({ "script": "ls", "limits": { "memory": "2GB" } }),
            json!({ "script": "ls", "limits": { "memory": 2_000_000_000 } }),
        ),
        (
            json!({ "script": "ls", "env": { "A": "{{parameters.list[0].a[12]}}" }, "matrix": { "b": "{{parameters.list[1]}}" } }),
            json!({ "script": "ls", "env": { "A": "{{parameters.list.0.a.12}}" }, "matrix": { "b": "{{parameters.list.1}}" } }),
        ),
    ] {
        assert_eq!(task(short, json!({ "required": true })), task(long, json!({})));
    }
}

#[test]
fn references_to_the_run_mark_a_definition_and_are_printed_as_written() {
    let call = json!({ "type": "http", "url": "https://example.com/{{task.name}}" });
    for fields in [
        json!({ "action": call }),
        json!({ "script": "ls", "title": "{{task.name}} {{run.date}}" }),
        json!({ "script": "ls", "parameters": { "day": { "type": "string", "format": "date", "default": "{{run.date}}" } } }),
        json!({ "steps": { "a": { "call": { "task": "other", "parameters": { "day": "{{run.date}}" } } } } }),
    ] {
        let mut task = fields.clone();
        task["name"] = "job".into();
        let stored = definition(&task);
        assert!(stored.offsets.is_some() && warned(&task).is_empty(), "{fields}");

        let printed = definition_json(&stored);
        assert_eq!(definition(&printed), stored);
        assert!(!printed.to_string().contains("task_name"));
    }

    let unmarked = json!({ "name": "job", "script": "ls", "env": { "DAY": "{{run.date}}" } });
    assert_eq!(definition(&unmarked).offsets, None);
}

#[test]
fn the_braces_of_other_template_languages_get_no_warning() {
    let env = json!({ "A": "{{.Id}} {{json .Config.Env}}" });
    assert_eq!(warned(&json!({ "name": "job", "env": env, "script": "ls '{{item.name}}'" })), [""; 0]);
}
