//! `result`, references in `directory`, and a task's `interpreter`.

use super::*;

#[test]
fn a_result_from_standard_output_is_stored_and_printed() {
    for image in [Value::Null, json!("alpine")] {
        let stored = accepted(&json!({ "name": "job", "script": "ls", "image": image, "result": "stdout" }));
        assert!(stored.action.setup().has_stdout_result);
        assert_eq!(definition_json(&stored)["action"]["result"], "stdout");
        assert_eq!(accepted(&definition_json(&stored)), stored);
    }
    refused(&json!({ "name": "job", "script": "ls", "result": "stderr" }), "/result", "stdout");

    let job = json!({ "name": "job", "script": "ls", "image": "alpine", "result": "stdout", "kubernetes": {},
                      "hosts": { "names": ["cluster"] } });
    refused(&job, "/result", "$ESCAPEMENT_RESULT_FILE");
}

#[test]
fn a_directory_refers_to_values_but_not_to_secrets() {
    let task = |directory: &str| {
        let parameters = json!({ "team": { "default": "ops" } });
        json!({ "name": "job", "parameters": parameters, "script": "ls", "directory": directory })
    };
    for directory in ["/srv/{{parameters.team}}/{{run.date}}", "{{parameters.team}}", "~/{{parameters.team}}"]
    {
        let stored = accepted(&task(directory));
        assert_eq!(definition_json(&stored)["action"]["directory"], directory);
    }
    refused(&task("/srv/{{parameters.tem}}"), "/directory", "no parameter");
    refused(&task("/srv/{{secrets.team}}"), "/directory", "no secrets");
    refused(&task("srv/{{parameters.team}}"), "/directory", "absolute path");
}

#[test]
fn steps_inherit_the_interpreter_unless_they_choose_one() {
    let mut task = json!({ "name": "job", "interpreter": "python3", "workspace": true, "steps": {
        "short": { "script": "print(1)" },
        "long": { "action": { "type": "process", "script": "print(1)" } },
        "own": { "script": "ls", "interpreter": "bash" },
        "shebang": { "script": "#!/bin/sh\nls" },
        "standard": { "uses": "python" },
    } });
    let stored = accepted(&task);
    let printed = definition_json(&stored);
    let interpreter = |step: &str| printed["action"]["steps"][step]["action"]["interpreter"][0].as_str();
    assert_eq!(["short", "long"].map(interpreter), [Some("python3"); 2]);
    assert_eq!(["own", "shebang", "standard"].map(interpreter), [None; 3]);

    written::expand(&mut task);
    assert_eq!(accepted(&task), stored);

    let steps = json!([{ "name": "a", "action": { "type": "builtin", "operation": "noop" } }]);
    refused(&json!({ "name": "job", "interpreter": "python3", "steps": steps }), "/interpreter", "has none");
}

#[test]
fn standard_output_is_not_compared_with_a_number() {
    let task = |condition: Value| {
        json!({ "name": "count", "steps": [{ "name": "rows", "script": "echo 42", "result": "stdout" },
                                           { "name": "load", "script": "true", "if": condition }] })
    };
    refused(&task("steps.rows.result > 10".into()), "/steps/1/if", "is a string");
    refused(&task(json!({ "/steps/rows/result": 42 })), "/steps/1/if", "is a string");
    accepted(&task("steps.rows.result == '42'".into()));
    accepted(&task("steps.rows.result.count > 10".into()));
}
