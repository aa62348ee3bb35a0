//! The form covers the schema of a task, and applies only what was edited.

use super::layout::Layout;
use super::*;

fn draft(document: Value) -> Draft {
    let task_names = Fields::from([("7".into(), "build".into())]);
    Draft::of(document, Context { now: Timestamp(0), zone: Tz::Europe__Berlin, task_names })
}

/// Submits every control as a browser does, with some of them edited.
fn edit(draft: Draft, edits: &[(&str, &str)]) -> Draft {
    let layout = Layout::of(&draft, Vec::new());
    let sections = layout.task.into_iter().chain(layout.step);
    let controls = sections.flat_map(|section| section.main.into_iter().chain(section.folded));
    let mut posted: Fields =
        controls.map(|control| (control.name, control.text.replace('\n', "\r\n"))).collect();
    posted.extend(draft.step.clone().map(|name| ("step".into(), name)));
    posted.extend(edits.iter().map(|(name, text)| ((*name).into(), (*text).into())));
    draft.submit(posted)
}

#[test]
fn a_filter_expression_is_not_mistaken_for_a_cron_expression() {
    let task = json!({ "name": "a", "trigger": { "type": "cron", "expression": "0 2 * * *" } });
    let edits = [("trigger", "event"), ("trigger.name", "push"), ("trigger.filter_expression", "true")];
    let edited = edit(draft(task), &edits);
    assert!(edited.errors.is_empty(), "{:?}", edited.errors);
    assert_eq!(edited.document["trigger"], json!({ "type": "event", "name": "push", "expression": "true" }));
}

#[test]
fn a_declared_field_has_a_control_without_a_label() {
    let pace = json!({ "enum": ["slow", "fast"], "description": "How fast. Default: `fast`." });
    let schema = json!({ "properties": { "retry": { "properties": { "pace": pace, "max_delay": { "type": "string" } } } } });
    let sections = catalog::sections(labels::TASK, Box::leak(Box::new(schema)));

    let section = sections.iter().find(|it| it.title == "On failure").expect("a section");
    let field =
        section.fields().find(|it| it.path == "retry.pace").expect("beside the other fields of `retry`");
    assert!(field.control == control::Control::Choice("fast slow"));
    assert_eq!(field.hint, "How fast. Default: `fast`.");
}

#[test]
fn every_label_has_a_field_and_every_choice_begins_with_its_default() {
    let fields = || TASK.iter().chain(&*catalog::STEP).flat_map(Section::fields);
    for placement in labels::TASK.iter().chain(labels::STEP) {
        for label in placement.main.iter().chain(placement.folded.iter().copied().flatten()) {
            assert!(fields().any(|it| it.label == label.text && it.path == label.path), "{}", label.path);
        }
    }

    let defaults = escapement_task_files::tasks::defaults();
    let mut count = 0;
    for field in TASK.iter().flat_map(Section::fields) {
        if let (control::Control::Choice(words), Some(default)) =
            (field.control, defaults.pointer(&field.pointer()))
        {
            // The empty choice leaves a default that depends on other fields to the compiler.
            let first = words.split(' ').next();
            assert!(first == default.as_str() || first == Some(""), "{}", field.path);
            count += 1;
        }
    }
    assert!(count >= 5, "only {count} choices were compared");
}

#[test]
fn an_edit_keeps_the_other_fields_and_the_other_lines_of_its_control() {
    let mut task = json!({
        "name": " a ", "description": "\nb\r\n", "end_at": "2027-10-31T01:30:00.123Z", "hosts": {}, "retry": {},
        "trigger": { "type": "after", "tasks": ["7"] }, "labels": { "a=b": "\"c\"", "d": "", "e": " f\n" },
    });
    let page = draft(task.clone());
    let labels = control::Control::Pairs.show(&task["labels"], &page.context) + "\nnew=1";
    task["labels"]["new"] = "1".into();
    task["trigger"]["tasks"] = json!(["7", "lint"]);
    assert_eq!(edit(page, &[("labels", &labels), ("trigger.tasks", "build\nlint")]).document, task);
}

#[test]
fn a_retry_delay_adds_no_attempts_and_a_cleared_object_is_removed() {
    let task = draft(json!({ "per_key": { "parameter": "a" } }));
    let edited = edit(task, &[("retry.max_delay", "1m"), ("per_key.parameter", "")]);
    assert_eq!(edited.document, json!({ "retry": { "max_attempts": 1, "max_delay": "1m" } }));
}

#[test]
fn another_kind_keeps_shared_fields_and_starts_in_the_zone_of_the_viewer() {
    let task = draft(json!({ "action": { "type": "process", "shell": "ls", "env": { "A": "1" } } }));
    let edited = edit(task, &[("action", "container"), ("trigger", "cron")]).document;
    assert_eq!(edited["action"], json!({ "type": "container", "env": { "A": "1" } }));
    assert_eq!(edited["trigger"]["timezone"], "Europe/Berlin");
}

#[test]
fn a_new_successor_leaves_its_zone_to_its_predecessors() {
    let task =
        draft(json!({ "trigger": { "type": "cron", "expression": "@daily", "timezone": "Europe/Berlin" } }));
    let edited = edit(task, &[("trigger", "after"), ("trigger.tasks", "lint")]).document;
    assert_eq!(edited["trigger"], json!({ "type": "after", "tasks": ["lint"] }));
}

#[test]
fn steps_are_added_renamed_and_removed() {
    let first = || draft(json!({ "steps": { "a": {}, "b": { "needs": ["a"] } } })).navigate("open:a");
    let renamed = edit(first(), &[("step.name", "c"), ("step.action", "approval")]);
    assert_eq!(renamed.document["steps"], json!({ "c": { "approval": {} }, "b": { "needs": ["c"] } }));
    assert_eq!(renamed.navigate("remove:").document["steps"], json!({ "b": { "needs": [] } }));
    assert_eq!(edit(first(), &[("step.name", "b")]).errors.len(), 1);
    let added = edit(first().navigate("add:"), &[("step.work", "ls")]);
    assert_eq!(added.document["steps"]["step3"]["action"]["shell"], "ls");
}

#[test]
fn removing_a_step_keeps_the_order_of_the_others() {
    let task = draft(json!({ "steps": { "a": {}, "b": { "needs": ["a"] }, "c": { "needs": ["b"] } } }));
    assert_eq!(task.navigate("open:b").navigate("remove:").document["steps"]["c"]["needs"], json!(["a"]));
}

#[test]
fn every_kind_shows_its_controls() {
    let styles = include_str!("../../../styles/editing.css");
    let fields = TASK.iter().chain(&*catalog::STEP).flat_map(Section::fields);
    for kind in fields.flat_map(|field| field.kinds.split_whitespace()) {
        assert!(styles.contains(&format!("[value={kind}]:checked) .for-{kind}")), "{kind}");
    }
}

#[test]
fn a_script_is_edited_in_its_long_form_and_shown_as_yaml_in_its_short_one() {
    let step = json!({ "script": "\na \n\n\tb\n", "image": "i", "env": { "A": "1" }, "description": "x\ny" });
    let task = json!({ "env": { "B": "2" }, "steps": { "a": step } });
    let page = || draft(task.clone()).navigate("open:a");
    let as_yaml =
        |draft: Draft| files::read_task(&draft.navigate("view:yaml").yaml.expect("YAML")).expect("valid");
    assert_eq!(as_yaml(edit(page(), &[])), task);
    assert_eq!(page().steps(), [("a".into(), "container".into())]);

    let edits =
        [("step.action.script", "c\r\n\r\n  d\r\n"), ("step.description", "z"), ("env", "B=007\r\nC=")];
    let step = json!({ "script": "c\n\n  d\n", "image": "i", "env": { "A": "1" }, "description": "z" });
    assert_eq!(
        as_yaml(edit(page(), &edits)),
        json!({ "env": { "B": "007", "C": "" }, "steps": { "a": step } })
    );
}

#[test]
fn a_list_of_steps_keeps_its_meaning_in_the_controls() {
    let text = "
name: a
parameters: {target: {type: string, default: staging}}
steps:
- {name: lint, script: make, allow_failure: true, matrix: {os: [a, b]}, exclude: [{os: a}], split: 1}
- {name: approve, if: parameters.target == 'production', approval: {}}
- {name: deploy, script: make}
- {name: undo, script: make, when: failed}
- {name: unlock, script: make, finally: true}
- {name: clean, script: make, finally: true}
";
    let definition = |document: &Value| {
        let text = document.to_string();
        let task = escapement_formats::json::parse(text.as_bytes()).expect("JSON");
        let names = escapement_task_files::tasks::TaskNames::new();
        escapement_task_files::tasks::validate_without_cluster(task, &names, Timestamp(0))
            .expect("valid")
            .definition
    };
    let typed = |text: &str| draft(json!({})).with_yaml(text.into());
    let expected = definition(&typed(text).document);
    for step in ["open:lint", "open:approve", "open:deploy"] {
        assert_eq!(definition(&edit(typed(text).navigate(step), &[]).document), expected);
    }

    let edited =
        edit(typed(text).navigate("open:approve"), &[("step.expression", "parameters.target != 'a'")]);
    let written = files::read_task(&edited.navigate("view:yaml").yaml.expect("YAML")).expect("valid");
    assert_eq!(written["steps"]["approve"]["if"], "parameters.target != 'a'");

    let nameless = typed("steps: [{script: make}]").navigate("view:form");
    assert!(nameless.yaml.is_some() && nameless.errors.len() == 1);
}

#[test]
fn short_forms_from_the_yaml_view_reach_their_controls() {
    let task = draft(json!({ "retry": 3, "steps": { "a": {}, "b": { "needs": "a" } } })).navigate("open:a");
    let edited = edit(task, &[("step.name", "c"), ("retry.max_delay", "1m")]).document;
    assert_eq!(edited["retry"], json!({ "max_attempts": 3, "max_delay": "1m" }));
    assert_eq!(edited["steps"]["b"]["needs"], json!(["c"]));
}

#[test]
fn a_phrase_is_refused_if_it_would_drop_a_setting_of_the_trigger() {
    let business_days = json!({ "calendar": "bank", "offset": 2 });
    let trigger = json!({ "type": "cron", "expression": "0 2 1 * *", "business_days": business_days });
    let task = || draft(json!({ "trigger": trigger }));
    for phrase in ["every 2 days", "tomorrow at 9:00"] {
        let refused = edit(task(), &[("when", phrase)]);
        assert_eq!(Vec::from_iter(refused.errors.iter().map(|it| &*it.pointer)), ["/trigger/expression"]);
        assert_eq!(refused.document["trigger"], trigger);
    }

    let monthly = edit(task(), &[("when", "monthly on the 15th at 8:00")]).document;
    assert_eq!(monthly["trigger"]["expression"], "0 8 15 * *");
    assert_eq!(monthly["trigger"]["business_days"], business_days);

    let cleared = [
        ("when", "every 2 days"),
        ("trigger.business_days.calendar", ""),
        ("trigger.business_days.offset", ""),
    ];
    assert_eq!(edit(task(), &cleared).document["trigger"], json!({ "type": "interval", "every": "2d" }));
}

#[test]
fn an_edit_keeps_the_line_breaks_of_a_field_that_usually_has_one_line() {
    let task = draft(json!({ "steps": { "a": { "wait": { "event": "e", "expression": "a // b\n&& c" } } } }));
    let edited = edit(task.navigate("open:a"), &[("step.wait.expression", "a // b\r\n&& d")]);
    assert_eq!(edited.document["steps"]["a"]["wait"]["expression"], "a // b\n&& d");
}

#[test]
fn a_result_an_interpreter_of_the_task_and_a_listed_after_survive_the_form() {
    let schedules = json!([{ "type": "event", "name": "push" }, { "type": "after", "tasks": ["7"] }]);
    let step = json!({ "script": "print(1)", "result": "stdout", "directory": "/srv/{{parameters.a}}" });
    let task = json!({ "trigger": schedules, "interpreter": "python3", "steps": { "a": step } });
    let edited = edit(draft(task).navigate("open:a"), &[("step.description", "z")]).document;

    assert_eq!(edited["trigger"]["schedules"], schedules);
    let action = &edited["steps"]["a"]["action"];
    assert_eq!([&action["result"], &action["directory"]], [&step["result"], &step["directory"]]);
    assert_eq!(action["interpreter"], json!(["python3"]));
}
