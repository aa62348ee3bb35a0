//! The form covers the reference of task fields, and applies only what was edited.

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
fn every_documented_field_and_choice_has_a_control() {
    let reference = include_str!("../../../../docs/reference/task-fields.md");
    let mut count = 0;
    for table in reference.split("\n## ").skip(1) {
        let heading: Vec<_> = table.lines().next().expect("a heading").split('`').collect();
        let object = heading.get(1).copied().unwrap_or_default();
        let kind = heading.get(3);
        let (sections, object) =
            object.strip_prefix("steps.NAME").map_or((TASK, object), |rest| (catalog::STEP, rest));
        for row in table.lines().filter_map(|line| line.strip_prefix("| `")) {
            let (name, rest) = row.split_once("` | ").expect("a name");
            let (shape, _) = rest.split_once(" | ").expect("a type");
            let path = format!("{object}.{name}");
            let path = path.trim_start_matches('.');
            count += 1;
            if name == "type" || path == "action.steps" {
                let mut kinds = sections.iter().flat_map(|section| section.kinds);
                assert!(kinds.any(|(known, _)| Some(known) == kind), "{kind:?}");
                continue;
            }
            // The form edits a script and the fields beside it as an action.
            let is_short = object.is_empty()
                && name != "env"
                && escapement_documents::tasks::SCRIPT_FIELDS.contains(&name);
            let path = if is_short { &format!("action.{name}") } else { path };
            let applies = |field: &&Field, kind| {
                field.applies_to(kind) || kind == "process" && field.applies_to("script")
            };
            let field = sections
                .iter()
                .flat_map(Section::fields)
                .filter(|field| kind.is_none_or(|kind| applies(field, *kind)))
                .find(|field| {
                    field.path == path || (shape == "object" && field.path.starts_with(&format!("{path}.")))
                })
                .unwrap_or_else(|| panic!("{path} of {kind:?} has no control"));
            // The state `finished` cannot be requested.
            for choice in shape.split('`').skip(1).step_by(2).filter(|choice| *choice != "finished") {
                let control::Control::Choice(words) = field.control else { panic!("{path} is a choice") };
                assert!(words.split(' ').any(|word| word == choice), "{path}: {choice}");
            }
            assert_eq!(
                field.path == path && field.control == control::Control::Number,
                ["integer", "number"].contains(&shape),
                "{path}"
            );
        }
    }
    assert!(count > 130, "only {count} fields were read");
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
    let styles = include_str!("../../styles/editing.css");
    let fields = TASK.iter().chain(catalog::STEP).flat_map(Section::fields);
    for kind in fields.flat_map(|field| field.kinds.split_whitespace()) {
        assert!(styles.contains(&format!("[value={kind}]:checked) .for-{kind}")), "{kind}");
    }
}

#[test]
fn a_script_is_edited_in_its_long_form_and_shown_as_yaml_in_its_short_one() {
    let step = json!({ "script": "\na \n\n\tb\n", "image": "i", "env": { "A": "1" }, "description": "x\ny" });
    let task = json!({ "env": { "B": "2" }, "steps": { "a": step } });
    let page = || draft(task.clone()).navigate("open:a");
    let as_yaml = |draft: Draft| yaml::read(&draft.navigate("view:yaml").yaml.expect("YAML")).expect("valid");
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
        let names = escapement_documents::tasks::TaskNames::new();
        escapement_documents::tasks::validate_without_cluster(task, &names, Timestamp(0))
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
    let written = yaml::read(&edited.navigate("view:yaml").yaml.expect("YAML")).expect("valid");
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
