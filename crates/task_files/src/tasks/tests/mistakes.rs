//! Certain mistakes, the ways to write what can be meant, and braces that are text.

use super::*;

fn program(argument: &str) -> Value {
    with("/action", json!({ "type": "process", "program": "/bin/echo", "args": [argument] }))
}

fn argument_of(definition: &Definition) -> &str {
    let escapement_domain::tasks::action::Action::Process(process) = &definition.action else {
        panic!("a program")
    };
    &process.args[0]
}

#[test]
fn the_run_is_a_reference_in_a_task_without_a_script() {
    for argument in ["sales-{{run.month}}.csv", "{{task.name}}"] {
        let stored = accepted(&program(argument));
        assert!(stored.has_run_references());
        assert_eq!(definition_json(&stored)["action"]["args"], json!([argument]));
    }
    refused(&program("{{run.mont}}"), "/action/args/0", "did you mean `month`");
}

#[test]
fn a_name_in_braces_without_a_value_is_refused() {
    for (argument, detail) in [
        ("{{customer.name}}", "write `{{!customer.name}}`"),
        ("{{ ds }}", "write `{{! ds }}`"),
        ("{{ item | upper }}", "is not a reference"),
        ("{{secret.x}}", "`{{secrets.x}}` would be"),
        ("{{secrets.keys/a}}", "name of a secret"),
        ("{{parameters.x}}", "neither `parameters` nor `steps`"),
        ("{{vars.x}}", "declares `vars`"),
        ("{{task.title}}", "only `task.name`"),
        ("${{ run.id }}", "the spaces in the braces"),
        ("${{secrets.x}}", "remove the `$`"),
        ("{{!secrets.x}}", "cannot be text here"),
        ("{{run.id}} {{!run.id}}", "cannot be text here"),
    ] {
        refused(&program(argument), "/action/args/0", detail);
    }
    let default = json!({ "month": { "default": "{{run.url}}" } });
    refused(&with("/parameters", default), "/parameters/month/default", "a default can refer only");
    let queue = json!({ "type": "queue", "queue": "q", "payload": ["{{secrets.x}}"] });
    refused(&with("/action", queue), "/action/payload", "takes no secrets");
    refused(&json!({ "name": "job", "script": "ls {{task.name}}" }), "/script", "not a template");
}

#[test]
fn braces_that_are_text_are_stored_without_their_escape_and_printed_with_it() {
    for (written, text) in [
        ("{{!customer.name}} {{! ds }}", "{{customer.name}} {{ ds }}"),
        ("{{!!note}} {{!!secrets.x}}", "{{!note}} {{!secrets.x}}"),
        ("{{!run.date}} {{!task.name}} {{!parameters.x}}", "{{run.date}} {{task.name}} {{parameters.x}}"),
        ("{{.Id}} {{json .Config}} {{! a comment }}", "{{.Id}} {{json .Config}} {{! a comment }}"),
    ] {
        let stored = accepted(&program(written));
        assert_eq!((argument_of(&stored), stored.has_run_references()), (text, false));
        assert_eq!(definition_json(&stored)["action"]["args"], json!([written]));
    }
    assert_eq!(argument_of(&accepted(&program("${{run.id}}"))), "${{run.id}}");

    let trigger = json!({ "type": "interval", "every": "1h", "parameters": { "a": "{{!run.id}}" } });
    let parameters = json!({ "a": { "default": "{{!secrets.x}}" } });
    let stored = accepted(&json!({
        "name": "job", "trigger": trigger, "parameters": parameters, "title": "{{!run.id}} {{!a}}", "script": "ls",
    }));
    assert_eq!(stored.parameters["a"].default.as_deref(), Some(r#""{{secrets.x}}""#));
    assert_eq!(accepted(&definition_json(&stored)), stored);
}

#[test]
fn a_question_mark_beside_numbered_weekdays_needs_its_syntax() {
    let cron = |expression: &str| json!({ "type": "cron", "expression": expression });
    refused(&with("/trigger", cron("0 0 12 ? * 2-6")), "/trigger/expression", "write `*` in place of `?`");
    refused(
        &with("/trigger", json!([cron("@daily"), cron("0 12 ? * 1")])),
        "/trigger/1/expression",
        "`quartz`",
    );
    accepted(&with("/trigger", cron("0 0 12 * * 2-6")));
}

#[test]
fn triggers_with_different_values_cannot_share_a_watermark() {
    let loading = |values: Value| {
        let parameters = json!({ "since": { "default": 0, "from": "/previous/result/id" }, "region": { "default": "north" } });
        let trigger = json!([
            { "type": "cron", "expression": "0 5 * * *" },
            { "type": "cron", "expression": "0 6 * * *", "parameters": values },
        ]);
        json!({ "name": "job", "trigger": trigger, "parameters": parameters, "script": "ls" })
    };
    refused(&loading(json!({ "region": "south" })), "/trigger", "use a task for each");
    accepted(&loading(json!({ "region": "north", "since": 0 })));
}

#[test]
fn a_setting_that_cannot_work_is_refused() {
    let day =
        |format: &str| json!({ "day": { "type": "string", "format": format, "from": "/scheduled_at" } });
    refused(&with("/parameters", day("date")), "/parameters/day/from", "{{run.date}}");
    accepted(&with("/parameters", day("date-time")));

    let mut losing = with("/retry", json!({ "max_losses": 3 }));
    losing["delivery"] = "at_most_once".into();
    refused(&losing, "/retry/max_losses", "at_least_once");

    let mut late = with("/deadline", json!("5m"));
    late["jitter"] = "5m".into();
    refused(&late, "/deadline", "longer than `jitter`");
}

#[test]
fn a_definition_that_was_stored_once_can_be_restored_with_its_mistakes() {
    let mut stored = definition_json(&accepted(&program("a")));
    stored["deadline"] = "1m".into();
    stored["jitter"] = "5m".into();
    let replace = |is_restored, programs: &ProgramsOffered| {
        checked(&stored, Purpose::Replace { once_at: None, is_restored }, programs)
    };
    assert!(replace(true, &ProgramsOffered::Any).is_ok());
    assert!(replace(false, &ProgramsOffered::Any).is_err());
    assert!(
        replace(true, &ProgramsOffered::Listed(Default::default())).is_err(),
        "the cluster's rules apply"
    );
}
