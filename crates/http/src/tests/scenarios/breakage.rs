//! Warnings about the callers, pending timers and queued jobs that a change breaks.

use super::undo::{last_change, undo};
use super::*;

const APPLY: &str = "/api/scheduled-tasks/apply";

fn label(parameters: Value) -> Value {
    with(with(queued("label", "work"), qa()), json!({ "parameters": parameters }))
}

fn parcel(values: Value) -> Value {
    json!({ "name": "parcel", "trigger": manual(), "steps": { "stick": { "call": { "task": "label", "parameters": values } } } })
}

fn colour() -> Value {
    json!({ "colour": { "type": "string" } })
}

#[track_caller]
fn breakage(reply: &Reply) -> String {
    let body = reply.expect(200);
    let warnings = body["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    warnings.filter(|warning| warning.contains("breaking change")).collect()
}

#[track_caller]
fn planned(api: &Client, task: &Value) -> String {
    breakage(&api.post("/api/scheduled-tasks/by-name/label/plan", task))
}

#[test]
fn update_apply_rollback_and_undo_name_a_broken_caller() {
    let api = Client::start();
    let plain = label(json!({}));
    let task = api.create_id(&plain);
    let path = format!("/api/scheduled-tasks/{task}");
    replace(&api, &task, &label(colour()));
    api.create(&parcel(json!({ "colour": "green" })));
    let ways: [&dyn Fn() -> Reply; 4] = [
        &|| api.send("PUT", &path, Some(&plain.to_string())),
        &|| api.post(APPLY, &json!({ "tasks": [plain] })),
        &|| api.post(&format!("{path}/rollback"), &json!({ "version": 1 })),
        &|| undo(&api, &last_change(&api), ""),
    ];
    for way in ways {
        replace(&api, &task, &label(colour()));
        let found = breakage(&way());
        assert!(["`parcel`", "`stick`", "`colour`"].iter().all(|name| found.contains(name)), "{found}");
    }
}

#[test]
fn only_callers_that_break_and_may_be_read_are_named() {
    let api = Client::start();
    api.create(&label(colour()));
    api.create(&parcel(json!({ "colour": "green" })));
    for (parameters, breaks) in [
        (json!({ "colour": { "enum": ["red"] } }), true),
        (json!({ "colour": { "enum": ["green"] } }), false),
        (with(colour(), json!({ "size": { "type": "integer" } })), true),
        (with(colour(), json!({ "size": { "default": 1 } })), false),
    ] {
        assert_eq!(planned(&api, &label(parameters.clone())).contains("`parcel`"), breaks, "{parameters}");
    }

    let found = planned(&api.key("qa", "admin", qa()), &label(json!({})));
    assert!(found.contains("(1)") && !found.contains("parcel") && !found.contains("stick"), "{found}");
    let both = json!({ "tasks": [label(json!({})), parcel(json!({}))] });
    assert_eq!(breakage(&api.post(APPLY, &both)), "");
}

#[test]
fn timers_are_named_by_their_keys() {
    let api = Client::start();
    let by_timer = |parameters| with(label(parameters), json!({ "trigger": { "type": "timer" } }));
    let task = api.create_id(&by_timer(colour()));
    for key in ["red", "green"] {
        api.put(
            &format!("/api/scheduled-tasks/{task}/timers/{key}"),
            &json!({ "in": "1h", "parameters": { "colour": key } }),
        );
    }
    let found = planned(&api, &by_timer(json!({ "colour": { "enum": ["red"] } })));
    assert!(found.contains("`green`") && !found.contains("`red`"), "{found}");
    assert!(breakage(&api.post(APPLY, &json!({ "delete": [task], "force": true }))).contains("`red`"));
}

#[test]
fn an_apply_drops_no_timer_or_job_and_none_of_their_values_unless_forced() {
    for has_timer in [false, true] {
        let api = Client::start();
        let trigger = json!({ "trigger": { "type": if has_timer { "timer" } else { "manual" } } });
        let version = |parameters| with(label(parameters), trigger.clone());
        let task = api.create_id(&version(colour()));
        let path = format!("/api/scheduled-tasks/{task}");
        let values = json!({ "parameters": { "colour": "red" } });
        if has_timer {
            api.put(&format!("{path}/timers/a"), &with(values, json!({ "in": "1h" })));
        } else {
            api.post(&format!("{path}/run"), &values).expect(202);
        }

        let changes = [
            (json!({ "tasks": [version(json!({}))] }), "/tasks/0"),
            (json!({ "delete": [task] }), "/delete/0"),
        ];
        for (change, pointer) in &changes {
            for url in [format!("{APPLY}?dry_run=true"), APPLY.to_owned()] {
                let problem = api.post(&url, change).expect(409);
                assert_eq!([&problem["code"], &problem["errors"][0]["pointer"]], ["force_required", pointer]);
            }
        }
        assert_eq!(api.get(&path)["version"], 1);

        let wider = version(with(colour(), json!({ "size": { "default": 1 } })));
        api.post(APPLY, &json!({ "tasks": [wider] })).expect(200);
        for (change, _) in changes {
            assert_ne!(breakage(&api.post(APPLY, &with(change, json!({ "force": true })))), "");
        }
    }
}

#[test]
fn an_apply_removes_no_parameter_that_an_unfinished_run_passes_unless_forced() {
    let api = Client::start();
    api.create(&label(colour()));
    let caller = api.create_id(&parcel(json!({ "colour": "green" })));
    let sleep = json!({ "name": "sleep", "wait": "1h" });
    let stick = json!({ "name": "stick", "call": { "task": "label", "parameters": { "colour": "green" } } });
    replace(&api, &caller, &json!({ "name": "parcel", "trigger": manual(), "steps": [sleep, stick] }));
    run(&api, &caller);

    // The run keeps the call that its task no longer has.
    let change = json!({ "tasks": [label(json!({})), parcel(json!({}))] });
    assert_eq!(api.post(APPLY, &change).expect(409)["code"], "force_required");
    assert!(breakage(&api.post(APPLY, &with(change, json!({ "force": true })))).contains("`parcel`"));
}

#[test]
fn a_backlog_is_counted_and_only_its_first_jobs_are_checked() {
    let api = Client::start();
    let task = api.create_id(&label(json!({})));
    let first = run(&api, &task);
    api.post(&format!("/api/scheduled-tasks/{task}/runs"), &json!({ "runs": vec![json!({}); 1_000] }))
        .expect(202);

    for changed in [label(colour()), queued("label", "other")] {
        let found = planned(&api, &changed);
        assert!(found.contains(&first) && found.contains("(1001)") && found.len() < 1_000, "{found}");
    }
    assert!(planned(&api, &label(colour())).contains("not checked: 1"));
    assert_eq!(planned(&api, &with(label(json!({})), json!({ "timeout": "7m" }))), "");
}

#[test]
fn each_removed_parameter_names_the_queued_and_leased_jobs_that_may_run_without_it() {
    let api = Client::start();
    let task = api.create_id(&label(with(colour(), json!({ "size": { "type": "integer" } }))));
    let start = json!({ "parameters": { "colour": "red", "size": 2 } });
    let jobs = [(); 2].map(|()| api.post(&format!("/api/scheduled-tasks/{task}/run"), &start).expect(202));
    assert_eq!(lease(&api, "work", &json!({ "worker": "w" })).len(), 1);

    let found = planned(&api, &label(json!({})));
    for part in ["without it", text(&jobs[0], "id").as_str(), text(&jobs[1], "id").as_str()] {
        assert_eq!(found.matches(part).count(), 2, "{found}");
    }
}
