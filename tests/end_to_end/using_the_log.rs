//! `why`, `apply --backtest`, `changes` and `undo`, as the CLI shows them.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_count, await_status, event_log, executions, run};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, path};
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, millis, now_ms, until};
use crate::pipelines::{apply, assert_has, cli, shown};

fn id_of(api: &Api, name: &str) -> String {
    text(&api.get(&format!("/api/scheduled-tasks/by-name/{name}")), "id")
}

fn last_change(api: &Api) -> String {
    api.get("/api/changes?limit=1")["items"][0]["id"].to_string()
}

fn count_of(api: &Api, event: &str) -> usize {
    api.all("/api/audit/events?limit=1000").iter().filter(|it| it["type"] == event).count()
}

fn finish(api: &Api, job: &Value, outcome: &str) {
    let mut body = json!({ "lease_token": job["lease_token"], "outcome": outcome });
    if outcome == "failed" {
        body["error"] = json!("no");
    }
    api.post(&path(job, "complete"), &body).expect(200);
}

fn leased(api: &Api) -> Value {
    lease(api, "work", &json!({ "worker": "w", "wait": "20s" })).remove(0)
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn why_names_the_holder_of_a_pool_and_its_last_change() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    let tasks = |timeout: &str| {
        format!(
            "pools: [{{name: db, capacity: 1}}]\nnotifications: [{{name: late, events: [TaskLate], late_after: 1s, channel: {{type: webhook, url: '{}'}}}}]\ntasks:\n\
             - {{name: reindex, trigger: {{type: manual}}, resources: {{db: 1}}, timeout: {timeout}, action: {{type: queue, queue: work}}}}\n\
             - {{name: payroll, labels: {{team: hr}}, trigger: {{type: manual}}, resources: {{db: 1}}, deadline: 1s, action: {{type: builtin, operation: noop}}}}\n",
            target.url("/late")
        )
    };
    apply(&api, &tasks("1h"), &[], 0);
    apply(&api, &tasks("2h"), &[], 0);
    cli(&api, &["task", "run", "payroll", "--wait"], 0);
    assert_has(&cli(&api, &["why", "payroll"], 0), &["payroll#1 started on time"]);
    cli(&api, &["task", "run", "reindex"], 0);
    let job = leased(&api);
    let (notes, id, began) = (count_of(&api, "WaitNoted"), run(&api, &id_of(&api, "payroll")), now_ms());
    until("the wait is noted", || count_of(&api, "WaitNoted") > notes && now_ms() > began + 1_500);
    finish(&api, &job, "succeeded");
    let ended = await_status(&api, &id, "succeeded");
    let expected = [
        "after its scheduled time and missed its deadline by",
        "waited for the pool `db`, held by reindex#1",
        "changed its timeout",
        "(version 2)",
        "set the pool `db` to capacity 1",
    ];
    assert_has(&cli(&api, &["why", "payroll#2"], 0), &expected);
    let explained = api.get(&format!("/api/executions/{id}/why"));
    let sum: i64 = explained["periods"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|it| it["duration_ms"].as_i64())
        .sum();
    assert_eq!(sum, millis(&ended["finished_at"]) - millis(&ended["scheduled_at"]));
    assert_eq!(explained["start_delay_ms"], ended["start_delay_ms"]);
    assert!(api.get("/api/statistics")["total"]["start_delay_ms"]["max"].as_u64() >= Some(1_500));
    let is_late =
        |call: &crate::harness::target::Call| call.body.contains("first cause: waited for the pool `db`");
    until("the cause is notified", || target.calls().iter().any(is_late));

    let key = api
        .post("/api/api-keys", &json!({ "name": "hr", "roles": ["viewer"], "labels": { "team": "hr" } }))
        .expect(201);
    let hidden = cli(&api.with_token(&text(&key, "token")), &["why", &id], 0);
    assert!(hidden.contains("an execution that you cannot read") && !hidden.contains("reindex"), "{hidden}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn why_follows_the_critical_path_of_a_run() {
    let development = Development::start();
    let api = development.api();
    let tasks = "{name: release, trigger: {type: manual}, retry: {max_attempts: 2, initial_delay: 1100ms, jitter: 0}, steps: {\
        lint: {action: {type: builtin, operation: noop}}, build: {action: {type: queue, queue: work}}, gate: {needs: [lint, build], approval: {}}}}";
    apply(&api, tasks, &[], 0);
    let id = run(&api, &id_of(&api, "release"));
    let began = now_ms();
    until("the wait is noted", || count_of(&api, "WaitNoted") > 0 && now_ms() > began + 1_100);
    finish(&api, &leased(&api), "failed");
    finish(&api, &leased(&api), "succeeded");
    until("the approval has waited", || {
        cli(&api, &["why", "release"], 0).contains("s  gate: waited for an approval")
            && api.get(&format!("/api/executions/{id}/why"))["periods"]
                .as_array()
                .and_then(|it| it.last()?["duration_ms"].as_u64())
                > Some(1_000)
    });
    let periods = api.get(&format!("/api/executions/{id}/why"))["periods"].clone();
    let long = periods.as_array().into_iter().flatten().filter(|it| it["duration_ms"].as_u64() > Some(1_000));
    let waits: Vec<String> = long.map(|it| text(it, "reason")).filter(|it| it != "running").collect();
    assert_eq!(waits, ["queue", "back_off", "approval"], "{periods}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn undo_restores_pruned_tasks_and_settings_and_backfills_once() {
    let development = Development::start();
    let api = development.api();
    let kept =
        "- {name: kept, labels: {a: b}, trigger: {type: manual}, action: {type: builtin, operation: noop}}\n";
    let all = format!(
        "pools: [{{name: db, capacity: 4}}]\nhooks: [{{name: ci, verify: none, event: push}}]\ntasks:\n{kept}\
         - {{name: tick, labels: {{a: b}}, trigger: {{type: interval, every: 1s}}, overlap: allow, resources: {{db: 1}}, action: {{type: builtin, operation: noop}}}}\n\
         - {{name: next, labels: {{a: b}}, trigger: {{type: after, tasks: [tick]}}, state: paused, action: {{type: builtin, operation: noop}}}}\n\
         - {{name: job, labels: {{a: b}}, trigger: {{type: manual}}, action: {{type: queue, queue: work}}}}\n"
    );
    apply(&api, &all, &[], 0);
    let (tick, hook) = (id_of(&api, "tick"), api.get("/api/hooks/ci")["url"].clone());
    let ping = api.get(&format!("/api/scheduled-tasks/{}/ping", id_of(&api, "job")));
    await_count(&api, &tick, "succeeded", 1);
    apply(&api, &format!("pools: []\ntasks:\n{kept}"), &["--prune", "a=b", "--prune-settings"], 0);
    let (change, deleted_at) = (last_change(&api), now_ms());
    assert_has(&cli(&api, &["changes"], 0), &["deleted task tick", "and 2 more", "created task kept"]);
    assert_has(&cli(&development.user("eve", "editor"), &["undo", &change], 1), &["limits.manage"]);
    until("occurrences are suppressed", || now_ms() > deleted_at + 2_100);

    assert_has(
        &cli(&api, &["undo", &change], 0),
        &["restored pool db", "restored task tick", "is undone", "suppressed occurrences"],
    );
    assert_eq!((id_of(&api, "tick"), &api.get("/api/hooks/ci")["url"]), (tick.clone(), &hook));
    assert_eq!(api.get("/api/scheduled-tasks/by-name/next")["state"], "paused");
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{}/ping", id_of(&api, "job"))), ping);
    assert_has(&cli(&api, &["task", "history", "tick"], 0), &["\n2 ", "(created)"]);
    assert_has(&cli(&api, &["changes"], 0), &[&format!("undo of {change}: restored task")]);
    assert_has(&cli(&api, &["undo", &change, "--backfill"], 0), &["is left to undo", "now being backfilled"]);
    assert!(!cli(&api, &["undo", &change, "--backfill"], 0).contains("suppressed"));
    let restored_at = now_ms();
    let rows = eventually("the gap is closed", || {
        let rows = executions(&api, &tick);
        let times: Vec<i64> = rows.iter().map(|it| millis(&it["scheduled_at"])).collect();
        let (first, last) = (*times.iter().min()?, *times.iter().max()?);
        (last > restored_at && times.len() as i64 > (last - first) / 1_000).then_some(rows)
    });
    for field in ["scheduled_at", "number"] {
        assert_eq!(
            rows.iter().map(|it| it[field].to_string()).collect::<std::collections::BTreeSet<_>>().len(),
            rows.len(),
            "{rows:?}"
        );
    }
    let events = api.all(&format!("/api/scheduled-tasks/{tick}/events?limit=100"));
    assert_eq!(events.iter().filter(|it| it["type"] == "TaskCreated").count(), 2);
    let fires = run_cli(&api, &["audit", "fires", "--from", "1h ago", "--to", "now", "-o", "json"], None)
        .expect(0)
        .json();
    assert!(items(&fires).len() >= 2, "{fires}");
}

#[test]
fn undo_refuses_to_overwrite_a_later_change_unless_it_is_forced() {
    let development = Development::start();
    let api = development.api();
    let target = Target::start();
    let url = target.url("/");
    let settings = |n: u8| {
        format!(
            "pools: [{{name: db, capacity: {n}}}]\ncalendars: [{{name: off, days: [12-0{n}]}}]\nlimits: [{{kind: label, name: a=b, rate: {n}/s}}]\n\
             notifications: [{{name: chat, channel: {{type: slack, url: '{url}made-up-{n}'}}}}]\n\
             alerts: [{{name: slow, figure: start_delay, limit: {n}m}}]\ngrants: [{{name: ops, subject: user{n}, role: runner, labels: {{a: b}}}}]\n\
             tasks: [{{name: job, timeout: {n}h, trigger: {{type: manual}}, action: {{type: builtin, operation: noop}}}}]\n"
        )
    };
    apply(&api, &settings(1), &[], 0);
    let before = cli(&api, &["export", "--all"], 0);
    apply(&api, &settings(2), &[], 0);
    let change = last_change(&api);
    let whole = cli(&development.user("vic", "viewer"), &["changes", &change], 0);
    assert!(
        whole.contains("changed task job: timeout") && !whole.contains("made-up") && !whole.contains("user2"),
        "{whole}"
    );
    cli(&api, &["pool", "put", "db", "--capacity", "3"], 0);
    assert_eq!(cli(&api, &["changes", "--of", "pool/db"], 0).matches("pool db").count(), 3);
    assert_has(
        &cli(&api, &["undo", &change], 1),
        &["changed pool db: capacity (changed again since)", "--force"],
    );
    api.send("POST", &format!("/api/changes/{change}/undo"), &[], None).expect(409);
    cli(&api, &["undo", &change, "--only", "task/job"], 0);
    assert_eq!(
        (&api.get("/api/pools/db")["capacity"], &api.get("/api/scheduled-tasks/by-name/job")["timeout"]),
        (&json!(3), &json!("1h"))
    );
    cli(&api, &["undo", &change, "--force"], 0);
    assert_eq!(cli(&api, &["export", "--all"], 0), before);

    cli(&api, &["task", "pause", "job"], 0);
    assert_has(&cli(&api, &["undo", &last_change(&api)], 0), &["resumed task job"]);
    assert_eq!(api.get("/api/scheduled-tasks/by-name/job")["state"], "active");
    let pages: Vec<Value> = api.all("/api/changes?limit=1");
    assert_eq!((pages.len(), pages), (7, items(&api.get("/api/changes"))));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_backtest_predicts_what_a_node_then_does() {
    let tasks = |capacity: u8, overlap: &str| {
        format!(
            "pools: [{{name: db, capacity: {capacity}}}]\ntasks:\n\
             - {{name: hog, trigger: {{type: event, name: go}}, priority: 9, overlap: {overlap}, resources: {{db: 1}}, action: {{type: process, shell: sleep 7}}}}\n\
             - {{name: payroll, trigger: {{type: after, tasks: [gate]}}, resources: {{db: 1}}, deadline: 2s, action: {{type: builtin, operation: noop}}}}\n\
             - {{name: gate, trigger: {{type: manual}}, action: {{type: builtin, operation: noop}}}}\n"
        )
    };
    let work = |api: Api, tasks: String| {
        apply(&api, &tasks, &[], 0);
        (0..2).for_each(|_| drop(cli(&api, &["event", "publish", "go"], 0)));
        cli(&api, &["task", "run", "gate", "--wait"], 0);
        until("all have ended", || {
            api.all("/api/executions/").iter().filter(|it| !it["finished_at"].is_null()).count() == 4
        });
    };
    let changes = [tasks(2, "allow"), tasks(3, "skip")];
    let [recorded, changed @ ..] = [(); 3].map(|()| Development::start());
    std::thread::scope(|scope| {
        for (node, tasks) in changed.iter().zip(changes.clone()) {
            let api = node.api();
            scope.spawn(move || work(api, tasks));
        }
        work(recorded.api(), tasks(3, "allow"));
    });
    let api = recorded.api();
    let backtest = |tasks: &str, status| {
        run_cli(&api, &["apply", "-f", "-", "--backtest", "1h", "--fail-if-worse", "-o", "json"], Some(tasks))
            .expect(status)
            .json()
    };
    let same = backtest(&tasks(3, "allow"), 0);
    assert_eq!((&same["tasks"], &same["fidelity"]["same_start"]), (&json!([]), &json!(4)), "{same}");
    let worse = &backtest(&changes[0], 1)["tasks"][0];
    let missed = event_log(&changed[0].api()).iter().filter(|it| it["type"] == "TaskOverdue").count();
    assert_eq!(
        (&worse["task"], &worse["after"]["missed_deadlines"], missed),
        (&json!("payroll"), &json!(1), 1)
    );
    let waited = shown(&changed[0].api(), "payroll")["start_delay_ms"]
        .as_u64()
        .zip(worse["after"]["longest_wait_ms"].as_u64());
    assert!(waited.is_some_and(|(real, predicted)| real.abs_diff(predicted) <= 2_000), "{waited:?}");
    let skipped = changed[1].api().all("/api/executions/?status=skipped").len();
    assert_eq!((&backtest(&changes[1], 1)["tasks"][0]["after"]["skipped"], skipped), (&json!(1), 1));
    assert_has(
        &apply(&api, &changes[0], &["--backtest", "1h"], 0),
        &["`payroll` misses its deadline in 1 of 1 runs", "use of the pool `db`", "assumed: "],
    );
    assert_eq!(api.get("/api/pools/db")["capacity"], 3);
    apply(&recorded.user("eve", "editor"), &changes[0], &["--backtest", "1h"], 1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_undo_keeps_what_is_in_use_or_was_revoked_and_takes_any_number_of_tasks() {
    let development = Development::start();
    let api = development.api();
    let task = |name: &str, fields: &str| {
        let action = format!("{{type: queue, queue: work, payload: {}}}", "x".repeat(30_000));
        format!("- {{name: {name}, trigger: {{type: manual}}, {fields}, action: {action}}}\n")
    };
    let many: String = (0..10).map(|number| task(&format!("t{number}"), "labels: {a: b}")).collect();
    apply(&api, &format!("pools: [{{name: db, capacity: 1}}]\ntasks:\n{many}"), &[], 0);
    let creation = last_change(&api);
    apply(&api, &format!("tasks:\n{}", task("user", "resources: {db: 1}")), &["--prune", "a=b"], 0);
    cli(&api, &["undo", &last_change(&api), "--only", "task/t3"], 0);
    assert_has(&cli(&api, &["changes", "--of", "task/t4"], 0), &["deleted task t4"]);
    assert_has(&cli(&api, &["undo", &creation], 0), &["deleted task t3", "pool `db` is left as it is"]);
    let pruning = api.all("/api/changes?limit=100")[2]["id"].to_string();
    cli(&api, &["undo", &pruning], 0);
    assert_eq!(api.all("/api/scheduled-tasks/").len(), 10);

    cli(&api, &["hook", "put", "ci", "--verify", "none", "--event", "push"], 0);
    cli(&api, &["hook", "put", "ci", "--verify", "none", "--event", "wrong"], 0);
    let mistake = last_change(&api);
    cli(&api, &["hook", "rotate", "ci"], 0);
    let url = api.get("/api/hooks/ci")["url"].clone();
    assert_has(&cli(&api, &["undo", &mistake], 0), &["keeps its current URL"]);
    assert_eq!(
        (&api.get("/api/hooks/ci")["event"], &api.get("/api/hooks/ci")["url"]),
        (&json!("push"), &url)
    );
}

#[test]
fn what_a_task_of_the_same_name_has_run_is_not_suppressed() {
    let development = Development::start();
    let api = development.api();
    let tick = "{name: tick, trigger: {type: cron, expression: '* * * * * *'}, action: {type: builtin, operation: noop}}";
    apply(&api, tick, &[], 0);
    cli(&api, &["task", "delete", "tick"], 0);
    let change = last_change(&api);
    apply(&api, tick, &[], 0);
    await_count(&api, &id_of(&api, "tick"), "succeeded", 1);
    let ran = executions(&api, &id_of(&api, "tick")).remove(0)["scheduled_at"].to_string();
    cli(&api, &["task", "delete", "tick"], 0);
    let undone = eventually("its executions have ended", || {
        Some(api.send("POST", &format!("/api/changes/{change}/undo"), &[], None))
            .filter(|it| it.status == 200)
    });
    assert!(!undone.body.contains(&ran), "{}", undone.body);
}

#[test]
fn apply_warns_of_a_broken_caller_unless_it_corrects_it_too() {
    let development = Development::start();
    let api = development.api();
    let label = |parameters: &str| {
        format!(
            "tasks:\n- {{name: label, trigger: {{type: manual}}, parameters: {{{parameters}}}, action: {{type: queue, queue: q}}}}\n"
        )
    };
    let parcel = |values: &str| {
        format!(
            "- {{name: parcel, trigger: {{type: manual}}, steps: {{stick: {{call: {{task: label, parameters: {{{values}}}}}}}}}}}\n"
        )
    };
    apply(&api, &(label("colour: {type: string}") + &parcel("colour: green")), &[], 0);

    assert!(!apply(&api, &(label("") + &parcel("")), &[], 0).contains("breaking change"));
    let undone = cli(&api, &["undo", &last_change(&api), "--only", "task/label"], 0);
    assert_has(&undone, &["breaking change", "`parcel`"]);
    assert_has(&apply(&api, &label("size: {type: integer}"), &[], 0), &["breaking change", "`parcel`"]);
}
