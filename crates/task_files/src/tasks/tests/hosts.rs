//! Validation of `hosts` and `lost_after`, and their round trip through an export.

use escapement_domain::hosts::{BatchSize, IfOffline};
use escapement_executor::ProcessPolicy;

use super::*;

fn on_hosts(hosts: Value, action: Value) -> Value {
    let mut task = with("/hosts", hosts);
    task["action"] = action;
    task
}

fn call() -> Value {
    task()["action"].take()
}

fn workflow(hosts: Value, steps: Value) -> Value {
    json!({ "name": "release", "trigger": { "type": "manual" }, "hosts": hosts, "steps": steps })
}

#[test]
fn hosts_survive_a_response_and_an_export() {
    let full = json!({ "match": { "role": "web" }, "names": ["web-1", "web-2"], "run": "each", "batch": [1, "25%"],
                       "stop_after_failures": 2, "wait": "2h" });
    let hosts = accepted(&with("/hosts", full.clone())).hosts.expect("hosts");
    assert_eq!(hosts.batch, [BatchSize::Hosts(1), BatchSize::Percent(25)]);
    assert_eq!(
        (hosts.is_each(), hosts.if_offline, hosts.wait),
        (true, IfOffline::Wait, Some(Span::hours(2)))
    );
    for hosts in [full, json!({}), json!({ "names": ["db"], "if_offline": "skip" })] {
        let mut plain = with("/hosts", hosts.clone());
        plain["lost_after"] = "5s".into();
        let steps = workflow(Value::Null, json!({ "a": { "action": call(), "hosts": hosts } }));
        for (task, pointer) in [(plain, "/hosts"), (steps, "/steps/a/hosts")] {
            let definition = accepted(&task);
            let response = definition_json(&definition);
            let export = Value::from(minimal_fields(&response, &defaults()));
            assert_eq!(export.pointer(pointer), Some(&hosts));
            assert_eq!(accepted(&response), definition);
            assert_eq!(accepted(&export), definition);
        }
    }
    let export = minimal_fields(&definition_json(&accepted(&task())), &defaults());
    assert!(!export.contains_key("hosts") && !export.contains_key("lost_after"));
}

#[test]
fn a_single_batch_size_needs_no_list() {
    let read = |batch: Value| accepted(&with("/hosts", json!({ "run": "each", "batch": batch })));
    assert_eq!(read(json!(1)), read(json!([1])));
    assert_eq!(read(json!("25%")), read(json!(["25%"])));
}

#[test]
fn each_mistake_in_hosts_names_its_field() {
    for (hosts, pointer, detail) in [
        (json!({ "names": [] }), "/hosts/names", "at least one name"),
        (json!({ "names": ["a", "a"] }), "/hosts/names/1", "listed twice"),
        (json!({ "names": ["a b"] }), "/hosts/names/0", "letters, digits"),
        (json!({ "batch": [1] }), "/hosts/batch", "`run: each`"),
        (json!({ "stop_after_failures": 1 }), "/hosts/stop_after_failures", "`run: each`"),
        (json!({ "run": "all", "batch": [1] }), "/hosts/run", "each"),
        (json!({ "run": "each", "batch": [] }), "/hosts/batch", "at least one size"),
        (json!({ "run": "each", "batch": 0 }), "/hosts/batch", "a number of hosts"),
        (json!({ "run": "each", "batch": [0] }), "/hosts/batch/0", "a number of hosts"),
        (json!({ "run": "each", "batch": [1, "101%"] }), "/hosts/batch/1", "`100%`"),
        (json!({ "run": "each", "batch": 1, "names": ["web-2", "web-10"] }), "/hosts/names", "with `web-10`"),
        (json!({ "if_offline": "skip", "wait": "1h" }), "/hosts/wait", "`if_offline: wait`"),
    ] {
        refused(&with("/hosts", hosts), pointer, detail);
    }
    refused(&with("/lost_after", json!("4s")), "/lost_after", "5s");
}

#[test]
fn hosts_need_an_action_that_a_host_can_run() {
    let queue = json!({ "type": "queue", "queue": "q" });
    refused(&on_hosts(json!({}), queue.clone()), "/hosts", "`http`, `process` or `container`");
    refused(&workflow(json!({}), json!({ "a": { "action": queue } })), "/hosts", "a step with");
    accepted(&workflow(json!({}), json!({ "a": { "action": queue }, "b": { "action": call() } })));
    let approval = json!({ "a": { "approval": {}, "hosts": {} } });
    refused(&workflow(Value::Null, approval), "/steps/a/hosts", "requires an action");
    let mut callback = call();
    callback["completion"] = "callback".into();
    refused(&on_hosts(json!({}), callback.clone()), "/action/completion", "`hosts`");
    let mut task = workflow(Value::Null, json!({ "a": { "action": callback } }));
    task["lost_after"] = "1m".into();
    refused(&task, "/steps/a/action/completion", "`lost_after`");
}

#[test]
fn a_run_on_each_host_has_the_axis_host_and_no_other() {
    let each = json!({ "run": "each" });
    let action =
        |axis: &str| json!({ "type": "http", "url": format!("https://a.example/{{{{matrix.{axis}}}}}") });
    accepted(&on_hosts(each.clone(), action("host")));
    refused(&on_hosts(each.clone(), action("os")), "/action/url", "no axis `os`");
    accepted(&workflow(each.clone(), json!({ "a": { "action": action("host") } })));
    let on_one = workflow(json!({}), json!({ "a": { "action": action("host") } }));
    refused(&on_one, "/steps/a/action/url", "`hosts.run: each`");
    let mut steps = json!({ "a": { "action": call(), "matrix": { "os": ["linux"] } } });
    refused(&workflow(each.clone(), steps.clone()), "/steps/a/matrix", "each host");
    steps["a"]["hosts"] = json!({});
    accepted(&workflow(each, steps));
}

#[test]
fn the_hosts_decide_on_programs_and_users_instead_of_the_nodes() {
    let program = json!({ "type": "process", "program": "/no/such/program", "user": "postgres" });
    let step = workflow(Value::Null, json!({ "a": { "action": program, "hosts": {} } }));
    let inherited = workflow(json!({}), json!({ "a": { "action": program } }));
    let rules = ProcessRules { policy: ProcessPolicy::Any, ..ProcessRules::default() };
    for task in [on_hosts(json!({}), program.clone()), step, inherited] {
        for offered in [ProgramsOffered::Any, ProgramsOffered::Listed([].into())] {
            let checked = checked(&task, Purpose::Create, &offered).expect("accepted");
            assert_eq!(warnings(&checked.definition, "acme", &rules), [] as [&str; 0]);
        }
    }
    let mixed =
        workflow(Value::Null, json!({ "a": { "action": call(), "hosts": {} }, "b": { "action": program } }));
    assert!(checked(&mixed, Purpose::Create, &ProgramsOffered::Any).is_err());
}

#[test]
fn a_rollout_keeps_its_order_and_refuses_steps_that_cannot_run_for_one_host() {
    let rollout = |order: Option<&str>, mut second: Value| {
        second["name"] = "two".into();
        let steps = json!([{ "name": "one", "script": "ls" }, second]);
        json!({ "name": "patch", "hosts": { "run": "each", "batch": [1], "order": order }, "steps": steps })
    };
    for order in [None, Some("by_step"), Some("by_host")] {
        let definition = accepted(&rollout(order, json!({ "script": "ls" })));
        assert_eq!(accepted(&definition_json(&definition)), definition);
        assert_eq!(accepted(&minimal_fields(&definition_json(&definition), &defaults()).into()), definition);
        assert_eq!(definition.is_rollout(), order != Some("by_step"));
        assert_eq!(definition.hosts.expect("hosts").stop_after_failures, Some(1));
    }

    for (field, step) in [
        ("approval", json!({ "approval": {} })),
        ("matrix", json!({ "script": "ls", "matrix": { "n": [1] } })),
        ("hosts/run", json!({ "script": "ls", "hosts": { "run": "each" } })),
    ] {
        refused(&rollout(None, step), &format!("/steps/1/{field}"), "in a rollout");
    }
}

#[test]
fn batches_that_were_stored_without_an_order_and_a_limit_keep_their_meaning() {
    let steps = json!([{ "name": "stop", "script": "ls" }, { "name": "start", "script": "ls" }]);
    let mut stored = accepted(&workflow(json!({ "run": "each", "batch": 1 }), steps));
    stored.host_order = None;
    stored.hosts.as_mut().expect("hosts").stop_after_failures = None;

    let response = definition_json(&stored);
    for document in [minimal_fields(&response, &defaults()).into(), response.clone()] {
        let saved = accepted(&document);
        assert_eq!(definition_json(&saved), response);
        assert!(!saved.is_rollout());
        assert_eq!(saved.hosts.expect("hosts").stop_after_failures, Some(10_000));
    }
}

#[test]
fn a_failure_handler_never_runs_on_hosts_where_nothing_failed() {
    let steps = json!([{ "name": "a", "script": "ls" }, { "name": "b", "when": "failed", "script": "ls" }]);
    assert!(accepted(&workflow(json!({ "run": "each", "batch": "100%" }), steps.clone())).is_rollout());
    for hosts in [json!({ "run": "each" }), json!({ "run": "each", "batch": 1, "order": "by_step" })] {
        refused(&workflow(hosts, steps.clone()), "/steps/1/when", "`when: always`");
    }
    let mut last = workflow(json!({ "run": "each" }), json!([steps[0]]));
    last["finally"] = json!([steps[1]]);
    refused(&last, "/finally/0/when", "`when: always`");

    let mut everywhere = steps.clone();
    everywhere[1]["when"] = "always".into();
    everywhere[1]["if"] = "steps.a.status != 'succeeded'".into();
    accepted(&workflow(json!({ "run": "each" }), everywhere));
    let mut elsewhere = steps;
    elsewhere[1]["hosts"] = json!({ "names": ["balancer"] });
    accepted(&workflow(json!({ "run": "each" }), elsewhere));
}

#[test]
fn batches_that_would_take_all_hosts_out_of_service_are_refused() {
    let hosts = json!({ "run": "each", "batch": 1 });
    let step = |name: &str| json!({ "name": name, "script": "ls", "hosts": hosts });
    let steps = json!([step("stop"), step("start")]);
    refused(&workflow(Value::Null, steps.clone()), "/steps/1/hosts/batch", "move `hosts` to the task");
    accepted(&workflow(json!({ "run": "each", "order": "by_step" }), steps));

    let unbatched =
        workflow(json!({ "run": "each", "order": "by_host" }), json!([{ "name": "a", "script": "ls" }]));
    refused(&unbatched, "/hosts/order", "`batch: 1`");
}
